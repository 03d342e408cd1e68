"""Writing the audit trail."""

import asyncio
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction, AuditSubject
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.audit.chain import AuditEntry, Head, genesis, head_of
from lockflight.ports.errors import UnreachableError
from lockflight.workflow.audit.trail import AuditTrail, _Chain
from tests.fakes import FakeClock, FakeCluster
from tests.trails import verify_records

ROOT = "lockflight-system"


def entry(name: str, **facts: Any) -> AuditEntry:
    subject = AuditSubject(kind="Promotion", namespace="payments", name=name, uid=f"uid-{name}")
    return AuditEntry(AuditAction.APPLIED, subject, facts=facts)


def subjects(cluster: FakeCluster) -> list[str]:
    return [one.spec.subject.name for one in cluster.records()]


@pytest.fixture
def cluster() -> FakeCluster:
    return FakeCluster()


def trail(cluster: FakeCluster) -> AuditTrail:
    return AuditTrail(cluster, FakeClock(), ROOT, persons=BUILT_IN)


async def test_a_repeated_entry_is_recorded_once(cluster: FakeCluster) -> None:
    mine = trail(cluster)
    for _ in range(3):
        await mine.seal("payments", entry("p1"))
    assert [one.metadata.name for one in cluster.records()] == ["payments-0000000001"]
    assert [verb for verb, *_ in cluster.requests] == ["list", "create"]


async def test_another_process_continues_the_chain(cluster: FakeCluster) -> None:
    await trail(cluster).seal("payments", entry("p1"))
    other = trail(cluster)
    await other.seal("payments", entry("p1"))
    await other.seal("payments", entry("p2"))
    assert subjects(cluster) == ["p1", "p2"]
    assert verify_records("payments", cluster.records()) == ()


async def test_concurrent_writers_do_not_fork_the_chain(cluster: FakeCluster) -> None:
    first, second = trail(cluster), trail(cluster)
    # Both know an empty chain.
    await first.sealed("payments", "nobody", AuditAction.APPLIED)
    await second.sealed("payments", "nobody", AuditAction.APPLIED)
    names = [f"p{number}" for number in range(8)]
    await asyncio.gather(*(w.seal("payments", entry(name)) for name in names for w in (first, second)))
    assert sorted(subjects(cluster)) == names
    assert verify_records("payments", cluster.records()) == ()


async def test_every_stack_has_its_own_chain(cluster: FakeCluster) -> None:
    mine = trail(cluster)
    await mine.seal("payments", entry("p1"))
    await mine.seal("ledger", entry("l1"))
    assert [one.metadata.name for one in cluster.records()] == ["ledger-0000000001", "payments-0000000001"]


async def test_a_failed_record_is_an_error_and_retried(cluster: FakeCluster) -> None:
    mine = trail(cluster)
    await mine.seal("payments", entry("p1"))
    cluster.problems.append(UnreachableError("no answer"))
    with pytest.raises(UnreachableError):
        await mine.seal("payments", entry("p2"))
    await mine.seal("payments", entry("p2"))
    assert subjects(cluster) == ["p1", "p2"]


async def test_a_lost_answer_does_not_duplicate_a_record(cluster: FakeCluster) -> None:
    mine = trail(cluster)
    await mine.sealed("payments", "nobody", AuditAction.APPLIED)
    await trail(cluster).seal("payments", entry("p1"))
    await mine.seal("payments", entry("p1"))
    await mine.seal("payments", entry("p2"))
    assert subjects(cluster) == ["p1", "p2"]


async def test_a_chain_with_an_unreadable_record_is_not_continued(cluster: FakeCluster) -> None:
    await trail(cluster).seal("payments", entry("p1"))
    raw = cluster.raw("AuditRecord", ROOT, "payments-0000000001")
    cluster.break_raw({**raw, "spec": {**raw["spec"], "action": "Nonsense"}})
    with pytest.raises(UnreachableError, match="is unreadable"):
        await trail(cluster).seal("payments", entry("p2"))


async def test_a_chain_is_not_resumed_at_a_head_that_it_has_reached(cluster: FakeCluster) -> None:
    mine = trail(cluster)
    await mine.seal("payments", entry("p1"))
    assert not await mine.resume("payments", head_of(cluster.records()[0].spec), entry("import"))
    assert subjects(cluster) == ["p1"]


async def test_no_other_entry_follows_a_head_that_could_not_be_resumed(cluster: FakeCluster) -> None:
    mine = trail(cluster)
    await mine.seal("payments", entry("p1"))
    cluster.problems.append(UnreachableError("no answer"))
    with pytest.raises(UnreachableError):
        await mine.resume("payments", Head(7, "sha256:" + "a" * 64), entry("import"))
    await mine.seal("payments", entry("p2"))
    assert [one.spec.sequence for one in cluster.records()] == [1, 2]
    assert verify_records("payments", cluster.records()) == ()


async def test_the_position_of_a_record_that_was_just_deleted_is_not_passed_over(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def exists_already(_: object) -> None:
        return None

    monkeypatch.setattr(cluster, "create", exists_already)
    with pytest.raises(UnreachableError, match="payments-0000000001 was deleted"):
        await trail(cluster).seal("payments", entry("p1"))


async def test_a_record_that_is_seen_late_does_not_move_the_head_back(cluster: FakeCluster) -> None:
    for name in ("p1", "p2"):
        await trail(cluster).seal("payments", entry(name))
    first, second = (one.spec for one in cluster.records())
    chain = _Chain(genesis("payments"))
    chain.add(second)
    chain.add(first)
    assert (chain.first, chain.head) == (1, head_of(second))
