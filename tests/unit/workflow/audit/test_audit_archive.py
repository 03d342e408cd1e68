"""Records leave the cluster only after the archive has them, and a chain continues only from the right head."""

import json
from datetime import timedelta
from typing import Any
from unittest.mock import AsyncMock

import pytest

from lockflight.api import reasons
from lockflight.api.auditrecord import AuditAction
from lockflight.api.common import Tier, find
from lockflight.api.release_record import PrunedVersion
from lockflight.policy.audit import release_records
from lockflight.policy.audit.archive import RESTORE_PREFIX, record_path, restore_order
from lockflight.policy.audit.chain import Head, head_of
from lockflight.policy.audit.losses import file_number
from lockflight.policy.audit.retention.archived import ArchivedObjects, pruned_record
from lockflight.policy.audit.retention.plan import Leaving
from lockflight.ports.errors import UnreachableError
from lockflight.workflow.audit import archive, continuity
from lockflight.workflow.audit.archive import (
    Archiver,
    CheckpointPoster,
    keep_archiving,
    keep_posting,
)
from lockflight.workflow.audit.continuity import ContinuityCheck, find_gaps
from tests.unit.policy.builders import NOW, ROOT, STACK, digest
from tests.unit.policy.retained import build, change_for, named, place, ran
from tests.unit.workflow.archived_hub import ArchivedHub, after_first_call, entry

UAT = place("uat")
HOUR, DAY = timedelta(hours=1), timedelta(days=1)


async def hub_with(records: int, *objects: Any) -> ArchivedHub:
    hub = ArchivedHub(UAT, *objects)
    await hub.seal(records)
    return hub


def archiver(hub: ArchivedHub, **given: Any) -> Archiver:
    return Archiver(hub.deps, hub.trail, hub.archive, **given)


def numbers(hub: ArchivedHub) -> list[int]:
    return [each.sequence for each in hub.specs()]


def paths(*sequences: int) -> list[str]:
    return [record_path(STACK, each) for each in sequences]


def problem(hub: ArchivedHub) -> str:
    """What the environment says about the archive."""
    archived = find(hub.current(UAT).status.conditions, reasons.ARCHIVED)
    assert archived is None or archived.status == "False"
    return archived.message if archived else ""


async def test_each_record_is_archived_once_and_for_seven_years() -> None:
    hub = await hub_with(2)
    await hub.run_for(keep_archiving(archiver(hub), HOUR), HOUR)
    assert hub.archive.puts == paths(1, 2)
    await hub.seal()
    await archiver(hub).round()
    assert hub.archive.puts == paths(1, 2, 3)
    assert hub.archive.until[record_path(STACK, 1)] == NOW.replace(year=NOW.year + 7)
    assert (problem(hub), hub.gauge("audit_archive_failing"), hub.gauge("audit_archive_behind")) == ("", 0, 0)


async def test_a_new_process_fills_a_gap_in_the_archive() -> None:
    hub = await hub_with(4)
    hub.copy_to_archive()
    del hub.archive.contents[record_path(STACK, 2)]
    await archiver(hub).round()
    assert hub.archive.puts == paths(2, 3, 4)


@pytest.mark.parametrize("is_in_cluster", [True, False])
async def test_a_record_that_the_archive_loses_is_copied_again_if_the_cluster_has_it(is_in_cluster: bool) -> None:
    hub = await hub_with(4)
    await (running := archiver(hub)).round()
    del hub.archive.contents[record_path(STACK, 2)]
    if not is_in_cluster:
        hub.cluster.delete("AuditRecord", ROOT, f"{STACK}-0000000002")
    await running.round(check_now=True)
    assert (record_path(STACK, 2) in hub.archive.contents) is is_in_cluster
    assert ("the archive lacks audit record" in problem(hub)) is not is_in_cluster


@pytest.mark.parametrize("number", [1, 5], ids=["the first", "the last"])
async def test_every_check_reads_both_ends_of_the_archive(monkeypatch: pytest.MonkeyPatch, number: int) -> None:
    monkeypatch.setattr(continuity, "_PART", 1)
    hub = await hub_with(5)
    hub.copy_to_archive()
    hub.archive.contents[record_path(STACK, number)] = b"overwritten"
    span = (await hub.trail.spans())[STACK]
    # The time of the first check decides with which part it begins.
    for second in range(5):
        check = ContinuityCheck(hub.archive, STACK, AsyncMock(return_value=False))
        await check.run(span, span.head, NOW + timedelta(seconds=second))
        assert "the archive is damaged" in check.problem


@pytest.mark.parametrize(("lost", "expected"), [((), [(1, 3)]), ((2,), [(1, 1), (3, 3)])])
async def test_missing_files_form_one_gap_unless_a_record_between_them_is_lost(
    lost: tuple[int, ...], expected: list[tuple[int, int]]
) -> None:
    hub = ArchivedHub()
    for number in (1, 2, 3):
        version = PrunedVersion(application="payments", version=f"{number}.0.0", digest=digest("1"), tier=Tier.UAT)
        leaving = Leaving(named(number), ArchivedObjects(release=build(number)), version)
        await hub.trail.seal(STACK, pruned_record(STACK, [leaving.entry(digest(f"file {number}"))]))
    spans = await hub.trail.spans()
    hub.lose_records(*lost)
    gaps = (await find_gaps(hub.deps, hub.archive, spans))[STACK]
    found = [(each.first, each.last) for each in gaps if each.files]
    assert found == [(file_number(first, 0), file_number(last, 0)) for first, last in expected]


async def test_records_that_only_the_archive_has_hold_up_nothing() -> None:
    hub = await hub_with(3)
    hub.copy_to_archive()
    hub.lose_records(3)
    await archiver(hub).round()
    assert (hub.archive.puts, hub.gauge("audit_archive_behind")) == ([], 0)


async def test_nothing_is_deleted_before_a_backlog_is_archived() -> None:
    hub = await hub_with(3)
    hub.clock.advance(100 * DAY)
    await archiver(hub, at_once=2).round()
    assert (hub.archive.puts, numbers(hub), hub.gauge("audit_archive_behind")) == (paths(1, 2), [1, 2, 3], 1)


@pytest.mark.parametrize("records", [0, 1], ids=["a new stack", "one with records"])
async def test_environments_show_that_the_archive_fails_for_as_long_as_it_does(records: int) -> None:
    hub = await hub_with(records)
    hub.archive.problem = UnreachableError("no answer")
    await archiver(hub).round()
    assert "no answer" in problem(hub)
    assert hub.gauge("audit_archive_failing") == 1
    hub.archive.problem = None
    await archiver(hub).round()
    assert not hub.current(UAT).status.conditions


async def test_that_condition_does_not_replace_newer_ones() -> None:
    ready = {"type": "Ready", "status": "True", "reason": "Ready", "last_transition_time": NOW}
    hub = await hub_with(1)
    hub.cluster.put(place("uat", status={"conditions": [ready]}))
    hub.archive.problem = UnreachableError("no answer")
    await archiver(hub).round()
    assert [each.type for each in hub.current(UAT).status.conditions] == ["Ready"]
    hub.put(hub.current(UAT))
    hub.archive.problem = None
    await archiver(hub).round()
    assert [each.type for each in hub.current(UAT).status.conditions] == ["Ready"]


@pytest.mark.parametrize(
    ("damage", "phrase", "archived"),
    [
        (lambda hub: hub.spoil_record(2, by="eve"), "was modified", [1]),
        (lambda hub: hub.lose_records(2), "0000000002 is missing", [1]),
        (lambda hub: hub.lose_records(1), "missing and were not archived", []),
    ],
    ids=["an edit", "a gap", "no beginning"],
)
async def test_a_broken_chain_is_archived_only_up_to_the_break(damage: Any, phrase: str, archived: list[int]) -> None:
    hub = await hub_with(3)
    damage(hub)
    await archiver(hub).round()
    assert phrase in problem(hub)
    assert hub.archive.puts == paths(*archived)


@pytest.mark.parametrize(("age", "left"), [(91 * DAY - HOUR, [1, 2, 3]), (91 * DAY, [3, 4])])
async def test_records_leave_the_day_after_their_90_days_except_the_last(age: timedelta, left: list[int]) -> None:
    hub = await hub_with(3)
    hub.clock.advance(age)
    await archiver(hub).round()
    assert numbers(hub) == left
    assert (await hub.trail.spans())[STACK].first == left[0]


async def test_younger_records_stay() -> None:
    hub = await hub_with(1)
    hub.clock.advance(2 * DAY)
    await hub.seal(2)
    hub.clock.advance(89 * DAY)
    await archiver(hub).round()
    assert (numbers(hub), hub.specs()[-1].facts["upTo"]["sequence"]) == ([2, 3, 4], 1)


async def test_the_only_record_of_a_chain_stays() -> None:
    hub = await hub_with(1)
    hub.clock.advance(100 * DAY)
    await archiver(hub).round()
    assert (numbers(hub), problem(hub)) == ([1], "")


async def test_an_interrupted_deletion_is_finished_at_once_without_another_record() -> None:
    hub = await hub_with(4)
    hub.clock.advance(91 * DAY)
    after_first_call(hub.cluster, "remove", lambda: hub.cluster.problems.append(UnreachableError("no answer")))
    await archiver(hub).round()
    assert numbers(hub) == [2, 3, 4, 5]
    hub.lose_records(2)
    await archiver(hub, retention=archive.Retention(cluster=91 * DAY - HOUR)).round()
    assert (numbers(hub), problem(hub)) == ([4, 5], "")


@pytest.mark.parametrize(("lost", "is_refused"), [((), False), ((3,), True)])
async def test_a_new_archive_begins_only_where_a_record_says_that_the_old_one_ends(lost: Any, is_refused: bool) -> None:
    hub = await hub_with(3)
    hub.clock.advance(91 * DAY)
    await archiver(hub).round()
    hub.archive.contents.clear()
    hub.lose_records(*lost)
    await archiver(hub, retention=archive.Retention(cluster=999 * DAY)).round()
    assert ("were not archived" in problem(hub)) is is_refused
    assert sorted(hub.archive.contents) == ([] if is_refused else paths(3, 4))


async def test_records_are_kept_if_the_archive_has_other_content() -> None:
    hub = await hub_with(3)
    hub.copy_to_archive()
    hub.archive.contents[record_path(STACK, 2)] = b"{}"
    hub.clock.advance(100 * DAY)
    await archiver(hub).round()
    assert f"is damaged: {record_path(STACK, 2)}" in problem(hub)
    assert numbers(hub) == [1, 2, 3]


async def test_no_more_records_leave_than_fit_into_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(archive, "_MAX_LEAVING", 2)
    hub = await hub_with(5)
    hub.clock.advance(100 * DAY)
    await archiver(hub).round()
    assert numbers(hub) == [3, 4, 5, 6]


async def test_large_records_leave_in_several_rounds(monkeypatch: pytest.MonkeyPatch) -> None:
    hub = await hub_with(5)
    size = len(json.dumps(hub.specs()[1].dump()))
    monkeypatch.setattr(archive, "_MAX_LEAVING_BYTES", 3 * size)
    hub.clock.advance(100 * DAY)
    await archiver(hub).round()
    assert 1 < numbers(hub)[0] < 5
    for _ in range(4):
        await archiver(hub).round()
    assert numbers(hub)[0] > 5


@pytest.mark.parametrize(("before", "first_left"), [(0, 2), (2, 4)])
async def test_no_more_records_leave_than_the_link_can_speak_for(
    monkeypatch: pytest.MonkeyPatch, before: int, first_left: int
) -> None:
    monkeypatch.setattr(release_records, "MAX_LINKED", 1)
    hub = await hub_with(before)
    for _ in range(3):
        await hub.trail.seal(STACK, entry(AuditAction.EVIDENCE_FAILED))
    hub.clock.advance(100 * DAY)
    await archiver(hub).round()
    assert numbers(hub)[0] == first_left


async def test_what_was_recorded_about_an_open_object_is_remembered_when_the_records_leave() -> None:
    hub = await hub_with(0, ran(1, finished=None, phase=None), ran(2))
    for uid in ("uid-1-integration", "uid-2-integration", UAT.metadata.uid, "uid-last"):
        await hub.trail.seal(STACK, entry(uid=uid))
    hub.clock.advance(100 * DAY)
    await archiver(hub).round()
    assert hub.specs()[-1].facts["kept"].keys() == {"uid-1-integration", UAT.metadata.uid}


@pytest.mark.parametrize(("held", "recorded_in"), [(STACK, STACK), ("all.stacks", ROOT)])
async def test_a_legal_hold_is_recorded_and_keeps_the_records(held: str, recorded_in: str) -> None:
    hub = await hub_with(2)
    await hub.seal(stack=ROOT)
    hub.clock.advance(100 * DAY)
    hub.hold(held)
    for _ in range(2):
        await archiver(hub).round()
    assert numbers(hub)[0] == 1
    assert [each.spec.stack for each in hub.cluster.records() if each.spec.action is AuditAction.HELD] == [recorded_in]
    hub.cluster.annotations.clear()
    await archiver(hub).round()
    assert hub.specs(AuditAction.RELEASED, recorded_in)


def order_restore(hub: ArchivedHub, head: Head) -> None:
    hub.cluster.annotations[ROOT] = {RESTORE_PREFIX + STACK: restore_order("petra", head)}


async def after_loss(*lost: int, last: Any = None) -> ArchivedHub:
    """Three records are in the archive, and somebody has asked to continue after them."""
    hub = await hub_with(1)
    hub.clock.advance(HOUR)
    await hub.seal()
    await hub.trail.seal(STACK, last or entry())
    hub.copy_to_archive()
    order_restore(hub, head_of(hub.specs()[-1]))
    hub.lose_records(*lost)
    return hub


@pytest.mark.parametrize("lost", [(1, 2, 3), (3,)], ids=["a new cluster", "a snapshot"])
async def test_a_chain_continues_once_from_the_head_that_was_ordered(lost: tuple[int, ...]) -> None:
    hub = await after_loss(*lost)
    await archiver(hub).round()
    await hub.seal()
    hub.restart()
    await archiver(hub).round()
    (imported,) = hub.specs(AuditAction.IMPORTED)
    assert (imported.sequence, imported.by, imported.facts["began"]) == (4, "petra", f"{NOW:%Y-%m-%dT%H:%M:%SZ}")
    assert (numbers(hub)[-1], problem(hub)) == (5, "")


async def test_the_records_of_a_snapshot_leave_although_those_after_them_are_only_in_the_archive() -> None:
    hub = await after_loss(3)
    await archiver(hub).round()
    await hub.seal()
    hub.clock.advance(100 * DAY)
    for _ in range(2):
        await archiver(hub).round()
    assert (problem(hub), numbers(hub)) == ("", [5, 6])


@pytest.mark.parametrize("has_left", [False, True])
async def test_an_order_for_a_head_that_the_cluster_has_had_imports_nothing(has_left: bool) -> None:
    hub = await after_loss()
    if has_left:
        await hub.seal()
        hub.clock.advance(100 * DAY)
    await archiver(hub).round()
    assert numbers(hub)[0] == (4 if has_left else 1)
    hub.archive.contents.pop(record_path(STACK, 1))
    await archiver(hub).round()
    assert hub.specs(AuditAction.IMPORTED) == []
    assert "lacks audit record payments-0000000001" in problem(hub) if has_left else not problem(hub)


async def test_an_import_of_several_records_is_finished_after_an_interruption(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(release_records, "MAX_LINKED", 1)
    hub = await hub_with(0)
    for _ in range(3):
        await hub.trail.seal(STACK, entry(AuditAction.EVIDENCE_FAILED))
    hub.copy_to_archive()
    order_restore(hub, head_of(hub.specs()[-1]))
    hub.lose_records(1, 2, 3)
    after_first_call(hub.cluster, "create", lambda: hub.cluster.problems.append(UnreachableError("no answer")))
    await archiver(hub).round()
    with pytest.raises(UnreachableError, match="still being continued"):
        await hub.trail.release_records(STACK)
    await archiver(hub).round()
    assert hub.actions() == ["Imported"] * 3
    assert await hub.trail.release_records(STACK)


async def test_an_order_for_an_earlier_head_than_that_of_the_archive_is_refused() -> None:
    hub = await after_loss()
    order_restore(hub, head_of(hub.specs()[1]))
    hub.lose_records(2, 3)
    await archiver(hub).round()
    assert "the archive ends with 3" in problem(hub)


async def forked(hub: ArchivedHub) -> None:
    archived, hub.archive.contents = hub.archive.contents, {}
    hub.lose_records(2)
    await hub.seal()
    hub.archive.contents = archived


async def with_foreign_record(hub: ArchivedHub) -> None:
    await hub.seal(stack="ledger")
    hub.copy_to_archive()
    hub.archive.contents[record_path(STACK, 3)] = hub.archive.contents[record_path("ledger", 1)]


async def with_another_head(hub: ArchivedHub) -> None:
    order_restore(hub, Head(3, digest("other")))


async def with_a_vanishing_record(hub: ArchivedHub) -> None:
    after_first_call(hub.archive, "names", lambda: hub.archive.contents.pop(record_path(STACK, 3)))


@pytest.mark.parametrize(
    ("damage", "phrase"),
    [
        (forked, "in the cluster differs"),
        (with_foreign_record, "belongs to stack ledger"),
        (with_another_head, "was requested"),
        (with_a_vanishing_record, "has disappeared"),
    ],
)
async def test_a_chain_is_not_continued_from_the_wrong_archive(damage: Any, phrase: str) -> None:
    hub = await after_loss(3)
    await damage(hub)
    await archiver(hub).round()
    assert phrase in problem(hub)
    assert not hub.specs(AuditAction.IMPORTED)


@pytest.mark.parametrize(("is_later", "is_refused"), [(True, True), (False, False)])
async def test_a_snapshot_must_not_bring_back_a_withdrawn_approval(is_later: bool, is_refused: bool) -> None:
    hub = await after_loss(last=entry(AuditAction.WITHDRAWN, "uid-chg-1"))
    hub.put(change_for(1))
    await hub.seal()
    hub.copy_to_archive()
    order_restore(hub, head_of(hub.specs()[-1]))
    hub.lose_records(*((3, 4) if is_later else (4,)))
    await archiver(hub).round()
    assert ("restore --snapshot" in problem(hub)) is is_refused
    assert bool(hub.specs(AuditAction.IMPORTED)) is not is_refused


class Receiver:
    def __init__(self) -> None:
        self.heads: list[int] = []
        self.is_down = False

    async def post(self, content: Any) -> None:
        if self.is_down:
            raise UnreachableError("no answer")
        self.heads += [each["sequence"] for each in content["chains"]] or [0]


async def test_a_checkpoint_is_posted_for_each_new_head_every_hour_and_after_a_failure() -> None:
    hub, receiver = await hub_with(0), Receiver()
    poster = CheckpointPoster(hub.deps, hub.trail, receiver)
    await poster.round()
    await hub.seal()
    await hub.run_for(keep_posting(poster, HOUR / 2), HOUR / 2, HOUR / 2)
    assert receiver.heads == [1, 1]
    await hub.seal()
    for receiver.is_down in (True, False):
        await poster.round()
        assert hub.gauge("audit_checkpoint_failing") == receiver.is_down
    assert receiver.heads == [1, 1, 2]
