"""The types of audit records."""

from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction, AuditRecordSpec, AuditSubject
from lockflight.policy.audit.chain import AuditEntry, genesis, hash_of, next_record
from lockflight.policy.audit.events import TYPES, Applied, Reviewed, Unreadable, read
from lockflight.policy.audit.release_records import ReleaseRecords
from lockflight.policy.notifications.news import news_item
from tests.unit.policy.audit.test_audit import NOW

DIGEST = f"sha256:{'a' * 64}"
START = {"action": "Deploy", "application": "shop", "environment": "uat", "namespace": "shop-uat"}
START |= {"release": "shop-1.0.0", "releaseDigest": DIGEST, "version": "1.0.0"}


def record(action: AuditAction, /, **facts: Any) -> AuditRecordSpec:
    subject = AuditSubject(kind="Promotion", namespace="shop", name="shop-1.0.0-uat", uid="uid")
    return next_record("shop", genesis("shop"), AuditEntry(action, subject, facts=facts), NOW)


def test_every_action_has_a_type() -> None:
    assert TYPES.keys() == set(AuditAction)


def test_the_facts_of_a_newer_version_are_ignored() -> None:
    start = read(record(AuditAction.APPLIED, **START, weather="fine", change={"uid": "chg", "mood": 1}))
    assert isinstance(start, Applied)
    assert (start.version, start.under.uid) == ("1.0.0", "chg")


def test_a_review_names_the_drift_that_it_asks_to_revert() -> None:
    assert isinstance(read(record(AuditAction.REVIEWED, outcome="Failed", revertDrift=DIGEST)), Reviewed)


@pytest.mark.parametrize(
    ("damage", "cause", "gates_rely_on_it"),
    [
        ({"change": {"approvals": [{"role": 1}]}}, "change.approvals.role is invalid", False),
        ({"scans": []}, "scans is invalid", False),
        ({"change": {"type": "Urgent"}}, "change.type is invalid", True),
        ({"action": None}, "action is missing", True),
    ],
)
def test_a_damaged_fact_is_named_and_counts_for_gates_only_if_they_use_it(damage, cause, gates_rely_on_it) -> None:
    spec = record(AuditAction.APPLIED, **START | damage)
    problem = f"audit record shop-0000000001 cannot be read ({cause})"
    assert read(spec) == Unreadable(spec, problem)
    (promotion,) = ReleaseRecords([spec]).promotions("shop", "uat")
    assert promotion.unreadable == (problem if gates_rely_on_it else None)


def test_salvaging_leaves_out_only_what_is_damaged() -> None:
    damage = {"fencing": "x", "removes": ["a", 1], "change": {"uid": "chg", "type": "Newer"}}
    rest = Applied.of(record(AuditAction.APPLIED, **START | damage)).salvaged()
    assert rest.dump() == START | {"removes": ["a"], "change": {"uid": "chg"}}


def test_a_removal_counts_whatever_else_its_authorization_says() -> None:
    start = record(AuditAction.APPLIED, **START | {"action": "Remove", "authorization": {"changeType": "Newer"}})
    assert len(ReleaseRecords([start, record(AuditAction.FINISHED, phase="Succeeded")]).removals("uat")) == 1


def test_news_that_cannot_be_read_is_still_reported() -> None:
    item = news_item(record(AuditAction.FINISHED, phase="Exploded"))
    assert item is not None
    assert item.title == "Finished: audit record shop-0000000001 cannot be read (phase is invalid)"


def test_the_quick_check_of_a_hash_accepts_no_edit() -> None:
    spec = record(AuditAction.APPLIED, **START, why='caf\u00e9 "<\x01>\n\U0001f680')
    assert spec.has_hash_as_it_is()
    edits = {"stack": "x", "sequence": 2, "at": "2001-01-01T00:00:00Z", "action": AuditAction.STARTED, "key": "x"}
    edits |= {"subject": spec.subject.with_fields(uid="x"), "by": "x", "groups": ("x",), "facts": START}
    edits |= {"previous": DIGEST, "hash": DIGEST}
    assert edits.keys() == AuditRecordSpec.model_fields.keys()
    assert [name for name, value in edits.items() if spec.with_fields(**{name: value}).has_hash_as_it_is()] == []
    unsorted = spec.with_fields(facts=dict(reversed(spec.facts.items())))
    assert (unsorted.has_hash_as_it_is(), hash_of(unsorted)) == (False, spec.hash)
