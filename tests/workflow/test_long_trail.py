"""A long audit trail is never in the operator's memory at once."""

import tracemalloc
import weakref
from collections.abc import AsyncIterator
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditSubject
from lockflight.api.kinds import AnyObject
from lockflight.policy.audit.chain import AuditEntry
from lockflight.policy.backup.format import Backup, Serialized, pack, unpack
from lockflight.workflow.audit import archive
from lockflight.workflow.audit.helm_comparison import RecordComparer
from tests.fakes.manifests import FakeKey
from tests.unit.policy.builders import NOW, release
from tests.workflow.test_archiving import STACK, Kept
from tests.workflow.world import ROOT

PROMOTIONS = 20
FEW = 8


class LongTrail(Kept):
    """Counts how many of the listed records are in memory at the same time."""

    most_held = 0

    def count_held(self, monkeypatch: pytest.MonkeyPatch) -> None:
        stream, listed = self.world.cluster.stream, list[Any]()

        async def counting(*args: Any) -> AsyncIterator[AnyObject]:
            async for obj in stream(*args):
                assert isinstance(obj, AuditRecord)
                spec = obj.spec.model_copy()
                listed.append(weakref.ref(spec))
                self.most_held = max(self.most_held, sum(each() is not None for each in listed))
                yield obj.with_fields(spec=spec)

        monkeypatch.setattr(self.world.cluster, "stream", counting)


@pytest.fixture
async def long(monkeypatch: pytest.MonkeyPatch) -> LongTrail:
    made = LongTrail()
    for number in range(PROMOTIONS):
        await made.seal(f"p{number}", action=AuditAction.APPLIED)
        await made.seal(f"p{number}")
    made.count_held(monkeypatch)
    return made


async def test_the_start_continues_chains_whose_names_interleave(long: LongTrail) -> None:
    other = f"{STACK}-0000000002"
    subject = AuditSubject(kind="Promotion", namespace=other, name="p", uid="uid-p")
    for action in (AuditAction.APPLIED, AuditAction.FINISHED):
        await long.trail.seal(other, AuditEntry(action, subject))
    assert [record.spec.stack for record in long.world.cluster.records()[1:5]] == [STACK, other, other, STACK]
    spans = await long.trail.spans()

    long.restart()

    assert await long.trail.spans() == spans
    assert 0 < long.most_held <= FEW


async def test_a_comparison_forgets_the_records_of_finished_promotions(long: LongTrail) -> None:
    await RecordComparer(long.world.process.deps, long.trail).compare(STACK)

    assert long.records[-1].spec.action is AuditAction.COMPARED
    assert 0 < long.most_held <= FEW


async def test_a_backlog_leaves_the_cluster_in_parts(long: LongTrail, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(archive, "_MAX_LEAVING", 5)
    long.pass_days(100)
    await long.seal("p0", action=AuditAction.SIGNED_OFF)

    for _ in range(2 * PROMOTIONS // 5):
        await long.round()
        long.whole()

    assert long.numbers[0] == 2 * PROMOTIONS + 1
    assert 0 < long.most_held <= FEW
    # Its later record was never among the first ones, but it keeps its earlier entries from being sealed again.
    long.restart()
    assert await long.trail.sealed(STACK, "uid-p0", AuditAction.FINISHED)
    assert not await long.trail.sealed(STACK, "uid-p1", AuditAction.FINISHED)


async def test_archiving_lists_only_the_stack_whose_records_leave(long: LongTrail) -> None:
    subject = AuditSubject(kind="Promotion", namespace="other", name="p", uid="uid-p")
    long.pass_days(100)
    for number in range(PROMOTIONS):
        await long.trail.seal("other", AuditEntry(AuditAction.FINISHED, subject, key=str(number)))

    await long.round()

    assert long.most_held == 2 * PROMOTIONS


def test_a_backup_does_not_hold_its_content_twice() -> None:
    manifest, key = release("1.0.0").dump() | {"note": "the same words " * 1000}, FakeKey()
    tracemalloc.start()
    try:
        objects = Serialized([manifest] * 300)
        packed = pack(Backup("b", NOW, ROOT, {}, objects), key.sign)
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()

    assert peak < 1.5 * sum(map(len, objects.texts))
    assert unpack("b", packed, key.is_signed).objects == objects[:] == [manifest] * 300
