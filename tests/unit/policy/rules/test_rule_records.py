"""Audit records of rules."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.api.auditrecord import AuditRecord, record_name
from lockflight.api.common import CREATOR_ANNOTATION, EDITORS_ANNOTATION, Meta
from lockflight.api.freezewindow import FreezeWindow
from lockflight.policy.audit.chain import genesis, next_record
from lockflight.policy.audit.rule_edits import json_differences, rule_changed, rule_deleted, rules_in_force
from tests.unit.policy.audit.test_audit import NOW, json_values

objects = st.dictionaries(st.text(max_size=3), json_values, max_size=4)


def freeze(reason: str = "Year end", generation: int = 1, editors: str = "", creator: str = "gov") -> FreezeWindow:
    annotations = {CREATOR_ANNOTATION: creator, EDITORS_ANNOTATION: editors}
    meta = Meta(name="f", namespace="payments", uid="u1", generation=generation, annotations=annotations)
    spec = {"reason": reason, "timeZone": "UTC", "start": "2026-12-18T18:00:00"}
    return FreezeWindow.model_validate({"metadata": meta.model_dump(by_alias=True), "spec": spec})


def sealed(rule: FreezeWindow) -> AuditRecord:
    spec = next_record("payments", genesis("payments"), rule_changed(rule, None, key=b""), NOW)
    return AuditRecord(metadata=Meta(name=record_name("payments", 1), namespace="root"), spec=spec)


def patched(old: Any, rows: list[dict[str, Any]]) -> Any:
    """The differences, carried out."""
    for row in rows:
        if row["path"] == "":
            return row["to"]
        *way, last = [s.replace("~1", "/").replace("~0", "~") for s in row["path"].split("/")[1:]]
        place = old
        for step in way:
            place = place[step]
        if "to" in row:
            place[last] = row["to"]
        else:
            del place[last]
    return old


@given(old=objects, new=objects)
def test_applying_the_differences_gives_the_new_rule(old: dict[str, Any], new: dict[str, Any]) -> None:
    rows = list(json_differences(old, new))
    assert patched(old, rows) == new


@given(objects)
def test_identical_rules_have_no_differences(same: dict[str, Any]) -> None:
    assert list(json_differences(same, same)) == []


@pytest.mark.parametrize(
    ("now", "by"),
    [
        (freeze("x", 2), "gov"),
        (freeze("x", 2, "petra"), "petra"),
        (freeze("x", 3, "petra"), None),
        (freeze("x", 2, "petra\nmallory"), None),
    ],
    ids=["its creator", "the first new editor", "one of several edits", "one of two"],
)
def test_the_editor_is_only_named_if_unambiguous(now: FreezeWindow, by: str | None) -> None:
    entry = rule_changed(now, sealed(freeze()), key=b"")
    assert entry.by == by
    assert entry.facts["diff"] == [{"path": "/reason", "from": "Year end", "to": "x"}]


def test_earlier_editors_are_possible_editors() -> None:
    entry = rule_changed(freeze("x", 2, "petra"), sealed(freeze(editors="petra")), key=b"")
    assert entry.by is None
    assert entry.facts["editors"] == ["petra"]


def test_a_deleted_rule_is_recorded_with_its_content() -> None:
    before = sealed(freeze())
    entry = rule_deleted(before, key=b"")
    assert entry.facts == {
        "digest": before.spec.facts["digest"],
        "spec": before.spec.facts["spec"],
        "deleted": True,
    }


def test_an_edit_has_its_own_difference_although_the_record_before_it_is_damaged() -> None:
    before = sealed(freeze())
    before = before.with_fields(spec=before.spec.with_fields(facts=before.spec.facts | {"creator": {"name": "x"}}))
    edit = rule_changed(freeze("Audit", 2), before, b"k" * 32)
    assert [row["path"] for row in edit.facts["diff"]] == ["/reason"]


def test_rules_in_force_are_recorded_by_digest() -> None:
    (row,) = rules_in_force([freeze()])
    assert row.dump() == {
        "kind": "FreezeWindow",
        "namespace": "payments",
        "name": "f",
        "uid": "u1",
        "generation": 1,
        "digest": sealed(freeze()).spec.facts["digest"],
    }
