"""What status says about objects and audit records that the operator cannot read."""

from typing import Any

import pytest

from lockflight.api.auditrecord import record_name
from lockflight.api.common import condition
from lockflight.ports.errors import ConflictError
from lockflight.workflow.runtime.keys import Key, key_of
from lockflight.workflow.runtime.store import LiveStore, UnreadableStatus
from lockflight.workflow.runtime.unreadable import is_marked, mark, trail_condition, unmark
from tests.fakes import FakeCluster
from tests.unit.policy.builders import NOW, ROOT, STACK, environment
from tests.unit.workflow.deps import make_deps

READY = {"type": "Ready", "status": "True", "reason": "Valid", "message": ""}
OTHER = {**READY, "type": "Other"}


class Broken:
    """An object without a spec, in the cluster and in the store."""

    def __init__(self, kind: str, conditions: list[dict[str, Any]] | None, version: str = "7") -> None:
        self.key, self.cluster = Key(kind, STACK, "odd"), FakeCluster()
        self.deps = make_deps(cluster=self.cluster, store=LiveStore())
        metadata = {"namespace": STACK, "name": "odd", "resourceVersion": "7"}
        self.cluster.break_raw({"kind": kind, "metadata": metadata, "status": {"conditions": conditions}})
        self.deps.store.put_broken(self.key, "no spec", UnreadableStatus(version, 3, conditions))

    @property
    def conditions(self) -> list[dict[str, Any]]:
        return self.cluster.raw(self.key.kind, STACK, "odd")["status"]["conditions"] or []


@pytest.mark.parametrize(
    ("kind", "before", "after"),
    [
        ("Environment", [READY, OTHER], [("Other", "True"), ("Readable", "False"), ("Ready", "False")]),
        ("Environment", None, [("Readable", "False"), ("Ready", "False")]),
        ("Promotion", [READY], [("Ready", "True"), ("Readable", "False")]),
        ("ChangeRequest", [READY], [("Ready", "True"), ("Readable", "False")]),
        ("Delegation", [READY], [("Ready", "True"), ("Readable", "False")]),
        ("Promotion", None, []),
        ("AuditRecord", [], []),
    ],
)
async def test_an_object_is_marked_without_losing_how_it_ended(kind: str, before: Any, after: Any) -> None:
    broken = Broken(kind, before)
    assert await mark(broken.deps, broken.key) is None
    assert [(each["type"], each["status"]) for each in broken.conditions] == after


async def test_marks_are_written_again_only_if_one_is_missing() -> None:
    first = Broken("Environment", [])
    await mark(first.deps, first.key)
    assert all("no spec" in each["message"] for each in first.conditions)
    for conditions, writes in ((first.conditions, 0), (first.conditions[:1], 1)):
        again = Broken("Environment", conditions)
        await mark(again.deps, again.key)
        assert len(again.cluster.writes) == writes


async def test_an_object_that_has_changed_meanwhile_is_tried_again_and_one_that_is_gone_is_not() -> None:
    broken = Broken("Environment", [READY], version="6")
    retry_at = await mark(broken.deps, broken.key)
    assert (retry_at > broken.deps.now(), broken.conditions) == (True, [READY])
    broken.deps.store.remove(broken.key)
    assert await mark(broken.deps, broken.key) is None


async def test_a_corrected_object_loses_its_marks_unless_it_has_changed_meanwhile() -> None:
    cluster, made = FakeCluster(), environment()
    deps = make_deps(cluster=cluster)
    mine, other = (
        condition(name, False, reason, "", generation=1, now=NOW)
        for name, reason in (("Readable", "ObjectUnreadable"), ("Other", "Valid"))
    )
    marked = cluster.put(made.with_fields(status=made.status.with_fields(conditions=(mine, other))))
    assert is_marked(marked)
    clean = await unmark(deps, marked)
    assert (clean.status.conditions, is_marked(clean), deps.store.find(key_of(made))) == ((other,), False, clean)
    assert await unmark(deps, clean) is clean
    with pytest.raises(ConflictError):
        await unmark(deps, marked)


def test_an_environment_shows_the_first_unreadable_record_of_its_own_stack() -> None:
    deps, made = make_deps(store=LiveStore()), environment()
    deps.store.put_broken(Key("AuditRecord", ROOT, record_name("shop", 1)), "bad", status=None)
    assert trail_condition(deps, made, (), unreadable_facts=()) is None
    keys = [Key("AuditRecord", ROOT, record_name(STACK, number)) for number in (5, 4)]
    for key in keys:
        deps.store.put_broken(key, "bad", status=None)
    broken = trail_condition(deps, made, (), unreadable_facts=())
    assert (broken.status, broken.reason, keys[1].name in broken.message) == ("False", "RecordUnreadable", True)
    for key in keys:
        deps.store.remove(key)
    mended = trail_condition(deps, made, [broken], unreadable_facts=())
    assert (mended.status, mended.reason) == ("True", "Valid")
    assert trail_condition(deps, made, (), ["a fact is unknown"]).status == "False"
