"""A long audit trail is never in the operator's memory at once."""

import asyncio
import gzip
import tracemalloc
import weakref
from collections.abc import AsyncIterator
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditSubject, record_name
from lockflight.api.models import AnyObject
from lockflight.policy.audit.backup.format import Backup, ChainRange, pack, unpack
from lockflight.policy.audit.backup.serialized import Serialized
from lockflight.policy.audit.chain import AuditEntry
from lockflight.ports.errors import UnreachableError
from lockflight.workflow.audit import archive
from lockflight.workflow.audit.helm_comparison import RecordComparer
from tests.fakes.manifests import FakeKey
from tests.trails import divide
from tests.unit.policy.builders import NOW, release
from tests.waiting import MAX_WAIT
from tests.workflow.audit.test_archiving import STACK, Kept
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


async def test_a_chain_is_continued_while_later_ones_are_read_and_after_that_has_failed(
    long: LongTrail, monkeypatch: pytest.MonkeyPatch
) -> None:
    subject = AuditSubject(kind="Promotion", namespace="early", name="p", uid="uid-p")
    await long.trail.seal("early", AuditEntry(AuditAction.APPLIED, subject))
    stream, fails = long.world.cluster.stream, asyncio.Event()

    async def failing(*args: Any) -> AsyncIterator[AnyObject]:
        async for record in stream(*args):
            if record.metadata.name == record_name(STACK, 5):
                await fails.wait()
                raise UnreachableError("no answer")
            yield record

    monkeypatch.setattr(long.world.cluster, "stream", failing)
    long.restart()
    spans = asyncio.create_task(long.trail.spans())

    async with asyncio.timeout(MAX_WAIT):
        await asyncio.create_task(long.trail.seal("early", AuditEntry(AuditAction.FINISHED, subject)))

    assert (long.trail.is_being_read("early"), long.trail.is_being_read(STACK)) == (False, True)
    fails.set()
    with pytest.raises(UnreachableError):
        await spans
    assert not long.trail.is_being_read(STACK)
    monkeypatch.setattr(long.world.cluster, "stream", stream)
    heads = {stack: span.head.sequence for stack, span in (await long.trail.spans()).items()}
    assert heads == {"early": 2, STACK: 2 * PROMOTIONS}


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


def test_a_backup_is_never_unpacked_as_a_whole() -> None:
    manifests, key = [release(f"1.0.{n}").dump() | {"note": "the same words " * 2000} for n in range(600)], FakeKey()
    tracemalloc.start()
    try:
        packed = pack(Backup("b", NOW, ROOT, {}, manifests), key.sign)
        objects = unpack("b", packed, key.is_signed).objects
        is_same = all(objects[index] == manifest for index, manifest in enumerate(manifests))
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()

    assert is_same
    assert objects == objects[:] == manifests
    unpacked = gzip.decompress(packed).split(b"\n", 2)[2]
    assert Serialized(objects).unpacked_size == len(unpacked) > 5 * peak


async def test_a_restore_keeps_only_the_records_that_its_objects_need(long: LongTrail) -> None:
    chains = {STACK: ChainRange(1, (await long.trail.spans())[STACK].head)}

    trail = divide(Backup("b", NOW, ROOT, chains, ()), {STACK: long.records})

    assert (trail.signed, trail.starts, len(trail.started)) == ({}, {}, PROMOTIONS)
