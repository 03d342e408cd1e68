"""Archiving the audit trail, and deleting archived records from the cluster."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditSubject
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.promotion import Promotion
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.audit.archive import (
    LEGAL_HOLD_PREFIX,
    RESTORE_PREFIX,
    LegalHold,
    link_of,
    read_record,
    record_path,
    restore_order,
    start_of,
)
from lockflight.policy.audit.chain import AuditEntry, Flaw, Head, genesis, head_of
from lockflight.policy.audit.record_comparison import ActualState, Deployed, compare
from lockflight.ports.errors import UnreachableError
from lockflight.workflow.audit.archive import Archiver, Retention
from lockflight.workflow.audit.trail import AuditTrail
from tests.fakes import FakeArchive
from tests.trails import verify_records
from tests.workflow.audit.test_sealing import SIGNED
from tests.workflow.world import PRODUCTION, ROOT, FakeWorld

STACK = "payments"
DAYS = timedelta(days=1)


class Kept:
    """A world with an archive."""

    def __init__(self, world: FakeWorld | None = None, archive: FakeArchive | None = None) -> None:
        self.world = world or FakeWorld()
        self.archive = archive or FakeArchive()
        self.restart()

    def restart(self) -> None:
        """Start a new process, which only knows what is in the cluster and in the archive."""
        world = self.world
        self.trail = AuditTrail(world.cluster, world.clock, ROOT, self.archive, persons=BUILT_IN)
        world.process.deps.audit = self.trail
        self.archiver = Archiver(world.process.deps, self.trail, self.archive, Retention())

    async def round(self) -> None:
        await self.archiver.round()

    async def seal(self, name: str, uid: str = "", action: AuditAction = AuditAction.FINISHED) -> None:
        subject = AuditSubject(kind="Promotion", namespace=STACK, name=name, uid=uid or f"uid-{name}")
        facts = {"phase": "Rejected"} if action is AuditAction.FINISHED else {}
        await self.trail.seal(STACK, AuditEntry(action, subject, facts=facts))

    def pass_days(self, days: int) -> None:
        self.world.clock.advance(days * DAYS)

    @property
    def records(self) -> list[AuditRecord]:
        return [record for record in self.world.cluster.records() if record.spec.stack == STACK]

    @property
    def numbers(self) -> list[int]:
        return [record.spec.sequence for record in self.records]

    @property
    def archived(self) -> list[AuditRecord]:
        return [read_record(name, self.archive.contents[name]) for name in sorted(self.archive.contents)]

    @property
    def failing(self) -> float:
        return self.world.metrics.of("audit_archive_failing", stack=STACK)[-1]

    def whole(self) -> None:
        """What is in the cluster is whole by itself, and with the archive from the very first record on."""
        records = self.records
        assert verify_records(STACK, records, after=start_of(STACK, records)) == ()
        first = records[0].spec.sequence
        everything = [*(r for r in self.archived if r.spec.sequence < first), *records]
        assert verify_records(STACK, everything) == ()


@pytest.fixture
async def kept() -> Kept:
    """Three records, archived, of which two are older than ninety days."""
    made = Kept()
    await made.seal("p1")
    await made.seal("p2")
    await made.round()
    made.pass_days(91)
    await made.seal("p3")
    return made


async def test_every_record_is_archived_once_and_unchanged() -> None:
    kept = Kept()
    for name in ("p1", "p2"):
        await kept.seal(name)
        await kept.round()
    await kept.round()
    assert kept.archive.puts == [record_path(STACK, 1), record_path(STACK, 2)]
    assert [r.spec for r in kept.archived] == [r.spec for r in kept.records]
    assert kept.archive.until[record_path(STACK, 1)] == kept.records[0].spec.instant + timedelta(days=2557)
    assert kept.world.metrics.of("audit_archive_behind", stack=STACK)[-1] == 0


async def test_a_long_chain_takes_several_rounds_and_loses_nothing_meanwhile() -> None:
    kept = Kept()
    for number in range(5):
        await kept.seal(f"p{number}")
    kept.pass_days(95)
    await kept.seal("p5")
    kept.archiver.at_once = 2
    for round_ in (1, 2):
        await kept.round()
        assert len(kept.archive.contents) == 2 * round_
        assert kept.numbers == [1, 2, 3, 4, 5, 6]
    await kept.round()
    assert kept.numbers == [6, 7]


async def test_the_next_process_continues_archiving(kept: Kept) -> None:
    kept.archive.puts.clear()
    kept.restart()
    await kept.round()
    assert record_path(STACK, 1) not in kept.archive.puts
    assert record_path(STACK, 3) in kept.archive.puts


async def test_old_records_are_deleted_and_the_chain_refers_to_the_archive(kept: Kept) -> None:
    kept.pass_days(1)
    await kept.round()
    assert kept.numbers == [3, 4]
    link = link_of(kept.records[-1].spec)
    assert kept.records[-1].spec.action is AuditAction.ARCHIVED
    assert link is not None
    assert link.up_to == head_of(kept.archived[1].spec)
    await kept.round()
    kept.whole()


async def test_recent_records_stay_in_the_cluster() -> None:
    kept = Kept()
    await kept.seal("p1")
    await kept.seal("p2")
    kept.pass_days(90)
    await kept.round()
    assert kept.numbers == [1, 2]


async def test_the_last_record_always_stays_in_the_cluster(kept: Kept) -> None:
    kept.pass_days(400)
    await kept.round()
    assert kept.numbers == [3, 4], "the one before it says that they left"
    for _ in range(4):
        kept.pass_days(400)
        await kept.round()
    kept.whole()


async def test_nothing_is_deleted_while_the_archive_is_unavailable(kept: Kept) -> None:
    kept.pass_days(1)
    kept.archive.problem = UnreachableError("no answer")
    await kept.round()
    assert kept.numbers == [1, 2, 3]
    assert kept.failing == 1
    kept.archive.problem = None
    await kept.round()
    assert kept.numbers == [3, 4]
    assert kept.failing == 0


async def test_a_record_that_is_gone_is_archived_again_before_it_is_deleted(kept: Kept) -> None:
    kept.pass_days(1)
    content = kept.archive.contents.pop(record_path(STACK, 1))
    await kept.round()
    assert (kept.numbers, kept.archive.contents[record_path(STACK, 1)]) == ([3, 4], content)


async def test_a_record_that_differs_in_the_archive_is_not_deleted(kept: Kept) -> None:
    kept.pass_days(1)
    kept.archive.contents[record_path(STACK, 1)] = kept.archive.contents[record_path(STACK, 1)].replace(b"p1", b"p9")
    await kept.round()
    assert kept.numbers == [1, 2, 3]
    assert kept.failing == 1


async def test_a_broken_chain_is_not_archived() -> None:
    kept = Kept()
    await kept.seal("p1")
    await kept.seal("p2")
    raw = kept.world.cluster.raw("AuditRecord", ROOT, "payments-0000000002")
    kept.world.cluster.break_raw({**raw, "spec": {**raw["spec"], "by": "mallory"}})
    kept.restart()
    await kept.round()
    assert kept.archive.puts == [record_path(STACK, 1)]
    assert kept.failing == 1


async def test_a_chain_with_a_missing_start_is_not_archived(kept: Kept) -> None:
    for number in (1, 2):
        kept.world.cluster.delete("AuditRecord", ROOT, f"payments-{number:010}")
    kept.archive.contents.clear()
    kept.restart()
    await kept.round()
    assert kept.archive.contents == {}
    assert kept.failing == 1
    records = kept.records
    (gap,) = verify_records(STACK, records, after=start_of(STACK, records))
    assert gap.flaw is Flaw.GAP


@pytest.mark.parametrize("what", [STACK, "all.stacks"])
async def test_a_legal_hold_keeps_records_in_the_cluster(kept: Kept, what: str) -> None:
    kept.pass_days(1)
    holds = kept.world.cluster.annotations[ROOT] = {LEGAL_HOLD_PREFIX + what: "lena: case 7"}
    await kept.round()
    assert kept.numbers[:3] == [1, 2, 3]
    assert kept.failing == 0
    holds.clear()
    await kept.round()
    await kept.round()
    assert kept.numbers[0] == 3


async def test_a_legal_hold_and_its_end_are_recorded_across_the_archive(kept: Kept) -> None:
    holds = kept.world.cluster.annotations[ROOT] = {LEGAL_HOLD_PREFIX + STACK: "lena: case 7"}
    for _ in range(2):
        await kept.round()
        kept.restart()
    del holds[LEGAL_HOLD_PREFIX + STACK]
    await kept.round()
    holds[LEGAL_HOLD_PREFIX + STACK] = "lena: case 7"
    await kept.round()
    said = [(r.spec.action.value, r.spec.by) for r in kept.records if r.spec.subject.kind == "Namespace"]
    assert said == [("Held", "lena"), ("Released", None), ("Held", "lena")]
    kept.pass_days(200)
    await kept.seal("p9")
    del holds[LEGAL_HOLD_PREFIX + STACK]
    for _ in range(3):
        await kept.round()
        kept.restart()
    kept.whole()
    assert [r.spec.action.value for r in kept.records] == ["Finished", "Released", "Archived"]
    holds[LEGAL_HOLD_PREFIX + STACK] = "lena: case 9"
    await kept.round()
    kept.restart()
    await kept.round()
    assert [r.spec.action.value for r in kept.records][3:] == ["Held"]


async def test_a_legal_hold_on_another_stack_has_no_effect(kept: Kept) -> None:
    kept.pass_days(1)
    kept.world.cluster.annotations[ROOT] = {LEGAL_HOLD_PREFIX + "ledger": "lena: case 7"}
    await kept.round()
    assert kept.numbers == [3, 4]


@pytest.mark.parametrize("after", range(1, 6))
async def test_a_crash_at_any_write_leaves_a_complete_chain(kept: Kept, after: int) -> None:
    kept.pass_days(1)
    for name in ("p4", "p5"):
        await kept.seal(name)
    await kept.round()
    kept.pass_days(95)
    await kept.seal("p6")
    cluster, writes = kept.world.cluster, len(kept.world.cluster.writes)

    def strike() -> bool:
        return len(cluster.writes) - writes >= after

    original = cluster._check_request

    def asked(verb: str, *what: Any) -> None:
        if strike() and verb in ("create", "delete"):
            raise UnreachableError("the process is no more")
        original(verb, *what)

    cluster._check_request = asked  # type: ignore[method-assign]
    await kept.round()
    cluster._check_request = original  # type: ignore[method-assign]
    kept.restart()
    await kept.round()
    await kept.round()
    kept.whole()
    assert kept.numbers[0] > 5


async def test_the_next_process_does_not_repeat_archived_entries() -> None:
    kept = Kept()
    world = kept.world
    await world.environment("production", PRODUCTION)
    await world.change("chg-1", await world.release("1.0.0"))
    await world.settle()
    await world.approve("chg-1")
    await world.settle()
    await kept.round()
    kept.pass_days(95)
    await kept.seal("other")
    await kept.round()
    assert [r.spec.action for r in kept.records] == [AuditAction.FINISHED, AuditAction.ARCHIVED]
    before = kept.numbers
    await world.restart()
    kept.restart()
    await world.settle()
    added = [r for r in kept.records if r.spec.sequence > before[-1]]
    assert [r.spec.action for r in added if r.spec.action in (AuditAction.APPROVED, AuditAction.RULES_CHANGED)] == []
    await kept.round()
    kept.whole()


async def test_a_rule_keeps_its_history_after_its_last_version_was_archived() -> None:
    kept = Kept()
    await kept.world.environment("production", {**PRODUCTION, "soak": "24h"})
    await kept.world.settle()
    await kept.round()
    kept.pass_days(95)
    await kept.seal("other")
    await kept.round()
    await kept.world.restart()
    kept.restart()
    await kept.world.edit("Environment", "production", soak="1h")
    await kept.world.settle()
    (edited,) = (r for r in kept.records if r.spec.action is AuditAction.RULES_CHANGED)
    assert edited.spec.facts["diff"] == [{"path": "/soak", "from": "24h", "to": "1h"}]


@pytest.mark.parametrize("days", [1, 60, 95])
async def test_deployments_match_the_chain_after_its_start_was_archived(days: int) -> None:
    kept = Kept()
    world = kept.world
    await world.environment("production", {**PRODUCTION, "exit": SIGNED})
    deployed: list[Deployed] = []
    for number, strategy in ((0, "Uninstall"), (1, "HelmRollback"), (2, "HelmRollback")):
        release = await world.release(f"1.{number}.0")
        await world.change(f"chg-{number}", release, strategy)
        await world.settle()
        await world.approve(f"chg-{number}")
        promotion = await world.promote(release, "production")
        await world.settle()
        found = await world.helm.revisions("payments-production", "payments")
        newest = max(revision.revision for revision in found)
        deployed += [Deployed("payments-production", r, world.clock.now()) for r in found if r.revision == newest]
        if number < 2:
            await world.sign_off(promotion, "carol")
            await world.settle()
        await kept.round()
        kept.pass_days(days)
    await kept.seal("other")
    await kept.round()
    kept.pass_days(1)
    await kept.round()
    now = {r.revision: r for r in await world.helm.revisions("payments-production", "payments")}
    seen = ActualState(
        deployed=[replace(one, revision=now[one.revision.revision]) for one in deployed],
        namespaces=frozenset({"payments-production"}),
        promotions=[o for o in await world.objects() if isinstance(o, Promotion)],
        changes=[o for o in await world.objects() if isinstance(o, ChangeRequest)],
    )
    assert compare(kept.records, seen) == ()
    first = kept.records[0].spec.sequence
    assert (first > 1) is (days > 1)
    assert compare([*(r for r in kept.archived if r.spec.sequence < first), *kept.records], seen) == ()
    kept.whole()


# A cluster that is lost.


async def lost(kept: Kept) -> Kept:
    """A new cluster beside the old archive."""
    await kept.round()
    made = Kept(FakeWorld(), kept.archive)
    made.world.clock.move_to(kept.world.clock.now())
    return made


def head(kept: Kept) -> Head:
    return head_of(kept.archived[-1].spec)


async def test_a_new_cluster_does_not_fork_an_archived_chain(kept: Kept) -> None:
    new = await lost(kept)
    with pytest.raises(UnreachableError, match="continue from the archive with lockflight audit restore payments"):
        await new.seal("q1")
    assert new.records == []


async def test_no_chain_is_started_while_the_archive_is_unavailable() -> None:
    kept = Kept()
    kept.archive.problem = UnreachableError("no answer")
    with pytest.raises(UnreachableError, match="cannot start an audit trail"):
        await kept.seal("p1")


async def test_an_existing_chain_continues_while_the_archive_is_unavailable(kept: Kept) -> None:
    kept.restart()
    kept.archive.problem = UnreachableError("no answer")
    await kept.seal("p4")
    assert kept.numbers[-1] == 4


async def test_a_chain_continues_from_the_requested_head(kept: Kept) -> None:
    new = await lost(kept)
    end = head(kept)
    new.world.cluster.annotations[ROOT] = {RESTORE_PREFIX + STACK: restore_order("rita", end)}
    await new.round()
    (first,) = new.records
    assert (first.spec.action, first.spec.sequence, first.spec.previous) == (
        AuditAction.IMPORTED,
        end.sequence + 1,
        end.hash,
    )
    assert first.spec.by == "rita"
    await new.seal("q1")
    await new.round()
    await new.round()
    assert new.failing == 0
    new.whole()
    assert [r.spec.sequence for r in new.archived] == list(range(1, end.sequence + 3))


async def test_a_restore_request_is_executed_once(kept: Kept) -> None:
    new = await lost(kept)
    new.world.cluster.annotations[ROOT] = {RESTORE_PREFIX + STACK: restore_order("rita", head(kept))}
    for _ in range(2):
        await new.round()
        new.restart()
    assert len(new.records) == 1


@pytest.mark.parametrize(
    "how", ["another hash", "an earlier head", "edited", "cut in the middle", "of another stack", "nonsense"]
)
async def test_a_chain_does_not_continue_from_an_archive_with_another_head(kept: Kept, how: str) -> None:
    new = await lost(kept)
    end, archive = head(kept), new.archive.contents
    text = restore_order("rita", end)
    if how == "another hash":
        text = restore_order("rita", Head(end.sequence, genesis("payments").hash))
    elif how == "an earlier head":
        text = restore_order("rita", head_of(kept.archived[1].spec))
    elif how == "edited":
        archive[record_path(STACK, 1)] = archive[record_path(STACK, 1)].replace(b"p1", b"p9")
    elif how == "cut in the middle":
        del archive[record_path(STACK, 2)]
    elif how == "of another stack":
        archive[record_path(STACK, 1)] = archive[record_path(STACK, 1)].replace(
            b'"stack":"payments"', b'"stack":"ledger"'
        )
    else:
        text = "rita: everything"
    new.world.cluster.annotations[ROOT] = {RESTORE_PREFIX + STACK: text}
    await new.round()
    assert new.records == []
    assert new.failing == 1


async def test_a_cluster_restored_from_a_snapshot_continues_after_the_archive() -> None:
    kept = Kept()
    for name in ("p1", "p2", "p3"):
        await kept.seal(name)
    await kept.round()
    end = head(kept)
    for number in range(2, end.sequence + 1):
        kept.world.cluster.delete("AuditRecord", ROOT, f"payments-{number:010}")
    kept.restart()
    with pytest.raises(UnreachableError, match=f"up to number {end.sequence}, the cluster only up to 1"):
        await kept.seal("q1")
    kept.world.cluster.annotations[ROOT] = {RESTORE_PREFIX + STACK: restore_order("rita", end)}
    await kept.round()
    assert kept.numbers == [1, end.sequence + 1]
    records = kept.records
    assert verify_records(STACK, records, after=start_of(STACK, records), partial=True) == ()
    await kept.round()
    assert kept.failing == 0


async def archive_condition(kept: Kept) -> tuple[str, str] | None:
    rows = (await kept.world.status("Environment", "integration"))["conditions"]
    return next(((row["status"], row["message"]) for row in rows if row["type"] == "Archived"), None)


@pytest.mark.parametrize("has_records", [True, False])
async def test_a_failing_archive_shows_on_the_environments_until_it_works(has_records: bool) -> None:
    kept = Kept()
    kept.archive.problem = None if has_records else UnreachableError("no answer")
    await kept.world.environment("integration", {"tier": "Integration"})
    await kept.world.settle()
    assert bool(kept.records) is has_records

    kept.archive.problem = UnreachableError("s3.example refuses: check archive.s3.secretName")
    await kept.round()
    await kept.world.settle()
    status, message = await archive_condition(kept)
    assert status == "False"
    assert "s3.example refuses: check archive.s3.secretName" in message

    kept.archive.problem = None
    await kept.round()
    assert await archive_condition(kept) is None


async def test_an_operator_without_an_archive_removes_the_condition() -> None:
    kept = Kept()
    await kept.world.environment("integration", {"tier": "Integration"})
    await kept.world.settle()
    kept.archive.problem = UnreachableError("no answer")
    await kept.round()
    assert await archive_condition(kept)
    await kept.world.restart()
    await kept.world.settle()
    assert await archive_condition(kept) is None


async def test_records_that_another_process_has_archived_meanwhile_are_continued() -> None:
    kept = Kept()
    late = AuditTrail(kept.world.cluster, kept.world.clock, ROOT, kept.archive, persons=BUILT_IN)
    assert await late.began(STACK) is None
    await kept.seal("p1")
    await kept.round()
    kept.trail = late
    await kept.seal("p2")
    assert [record.spec.subject.name for record in kept.records] == ["p1", "p2"]
    kept.whole()


async def test_a_legal_hold_that_is_only_in_the_archive_still_applies() -> None:
    kept, head = Kept(), Head(7, "sha256:" + "a" * 64)
    facts = {
        "upTo": {"sequence": head.sequence, "hash": head.hash},
        "began": "2026-01-01T00:00:00Z",
        "hold": {"sequence": 5, "text": "case 12"},
    }
    subject = AuditSubject(kind="Namespace", namespace=STACK, name=STACK, uid="uid")
    assert await kept.trail.resume(STACK, head, AuditEntry(AuditAction.IMPORTED, subject, facts=facts))
    kept.restart()
    assert (await kept.trail.spans())[STACK].hold == LegalHold(5, "case 12")


async def test_an_unreadable_record_of_a_hold_in_the_archive_is_an_error() -> None:
    kept, subject = Kept(), AuditSubject(kind="Release", namespace=STACK, name="held", uid="held")
    await kept.trail.seal(STACK, AuditEntry(AuditAction.PUT_ON_HOLD, subject))
    await kept.round()
    meta = kept.records[0].metadata
    await kept.world.cluster.remove("AuditRecord", ROOT, meta.name, meta.uid)
    kept.archive.contents[record_path(STACK, 1)] = b"damaged"
    with pytest.raises(UnreachableError):
        await kept.trail.rule("Release", STACK, "held")
