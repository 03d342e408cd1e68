"""What a process knows of a chain after reading it, and which records are due for an object."""

import asyncio
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction, AuditSubject
from lockflight.api.changerequest import ChangePhase
from lockflight.api.promotion import Phase
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.audit.archive import LegalHold, archived_entry, legal_hold_entry, record_path
from lockflight.policy.audit.chain import Head, head_of
from lockflight.policy.audit.rule_edits import DELETED_RULE_KEY, rule_changed
from lockflight.policy.releases.lasting_record import RELEASE_DIGEST_KIND
from lockflight.ports.errors import UnreachableError
from lockflight.workflow.audit import trail
from lockflight.workflow.audit.trail import AuditTrail
from lockflight.workflow.audit.unsealed import unsealed_entries
from lockflight.workflow.runtime.keys import Key, key_of
from tests.unit.policy.builders import NOW, ROOT, STACK, approval, digest
from tests.unit.policy.retained import ago, build, change_for, named, place, ran, refused, with_meta
from tests.unit.workflow.archived_hub import ArchivedHub, entry

UAT = place("uat")
RULE = ("Environment", STACK, "uat")


async def span(hub: ArchivedHub) -> Any:
    return (await hub.trail.spans())[STACK]


async def link(hub: ArchivedHub, up_to: int, living: Any = ()) -> None:
    """Seal that the records up to this number leave."""
    records = hub.cluster.records()
    await hub.trail.seal(
        STACK, archived_entry(records, records[:up_to], dict.fromkeys(living), summary=None, late_decisions=None)
    )


async def test_a_chain_began_with_its_oldest_record_and_an_empty_one_has_no_span() -> None:
    hub = ArchivedHub()
    assert (await hub.trail.began(STACK), await hub.trail.spans()) == (None, {})
    for _ in range(2):
        await hub.seal()
        hub.clock.advance(timedelta(days=1))
    assert (await hub.trail.began(STACK), (await span(hub)).first, await hub.trail.problems()) == (NOW, 1, {})


async def test_a_link_stands_in_for_the_records_that_have_left() -> None:
    hub, decision = ArchivedHub(), entry(uid="uid-open")
    await trail.seal_rule(hub.deps, UAT)
    for each in (decision, legal_hold_entry(ROOT, LegalHold(), "lena: case 118"), entry()):
        await hub.trail.seal(STACK, each)
    await link(hub, 3, ["uid-open"])
    hub.copy_to_archive()
    hub.lose_records(1, 2, 3)
    await hub.trail.seal(STACK, decision)
    assert hub.actions() == ["Started", "Archived"]
    assert (await span(hub)).hold.text == "lena: case 118"
    assert (await hub.trail.rule(*RULE)).spec.sequence == 1

    assert await AuditTrail(hub.cluster, hub.clock, ROOT, persons=BUILT_IN).rule(*RULE) is None
    hub.archive.contents[record_path(STACK, 1)] = b"{}"
    assert (await hub.trail.rule(*RULE)).spec.key == "lost"
    hub.archive.contents.clear()
    assert (await hub.trail.rule(*RULE)).spec.key == "lost"


async def test_a_link_does_not_undo_what_later_records_say() -> None:
    hub = ArchivedHub()
    for generation, text in ((1, "lena: case 118"), (2, "")):
        await trail.seal_rule(hub.deps, with_meta(UAT, generation=generation))
        await hub.trail.seal(STACK, legal_hold_entry(ROOT, (await span(hub)).hold, text))
    await link(hub, 2)
    await link(hub, 1)
    found = await span(hub)
    assert (found.hold.text, found.link.up_to.sequence) == ("", 2)
    assert (await hub.trail.rule(*RULE)).spec.sequence == 3
    await link(hub, 3)
    assert (await span(hub)).link.up_to.sequence == 3


async def test_a_later_link_has_the_later_version_of_a_rule() -> None:
    hub = ArchivedHub()
    for generation in (1, 2):
        await trail.seal_rule(hub.deps, with_meta(UAT, generation=generation))
    await hub.seal()
    for up_to in (1, 2):
        await link(hub, up_to)
    hub.lose_records(1, 2)
    assert [each.key for each in await hub.trail.rules(STACK)] == ["generation/2"]


async def test_a_chain_with_an_invalid_link_is_not_continued() -> None:
    hub = ArchivedHub()
    await hub.trail.seal(STACK, entry(AuditAction.ARCHIVED))
    hub.restart()
    assert (list(await hub.trail.problems()), await hub.trail.spans()) == ([STACK], {})
    with pytest.raises(UnreachableError, match="up to where the chain is archived"):
        await hub.seal()


@pytest.mark.parametrize(("covered", "up_to"), [(2, 3), (1, 1)], ids=["all", "one came meanwhile"])
async def test_a_comparison_covers_itself_but_no_record_that_came_meanwhile(covered: int, up_to: int) -> None:
    hub = ArchivedHub()
    await hub.seal(2)
    facts = {"upTo": {"sequence": covered, "hash": ""}, "notCompared": [{"namespace": "east/payments"}]}
    facts["findings"] = [{"flaw": "Gap", "record": "", "message": ""}]
    await hub.trail.seal(STACK, entry(AuditAction.COMPARED, **facts))
    await trail.seal_rule(hub.deps, UAT)
    hub.restart()
    assert [each.name for each in await hub.trail.rules()] == ["uat"]
    found = await span(hub)
    assert (found.compared_at, found.compared_up_to, found.findings, found.unread) == (NOW, up_to, 2, {"east/payments"})


async def test_a_record_that_cannot_be_read_speaks_against_releases_but_an_archived_one_does_not() -> None:
    hub = ArchivedHub()
    await hub.seal(7)
    for number in (1, 3, 4, 6):
        hub.spoil_record(number)
    hub.lose_records(2)
    events = (await hub.trail.release_records(STACK)).adverse_events("payments")
    assert events.keys() == {"unreadable-3", "unreadable-4", "unreadable-6"}


async def test_the_problems_of_records_end_when_these_leave() -> None:
    hub = ArchivedHub()
    for _ in range(2):
        await hub.trail.seal(STACK, entry(AuditAction.APPLIED))
    await hub.trail.pruned(STACK, 2)
    assert (await hub.trail.release_records(STACK)).problems.keys() == {2}


async def test_failed_evidence_is_found_by_its_digest_after_its_record_has_left() -> None:
    hub, subject = ArchivedHub(), AuditSubject(kind=RELEASE_DIGEST_KIND, namespace=STACK, name="uat", uid="uid")
    await hub.trail.seal(STACK, replace(entry(AuditAction.EVIDENCE_FAILED), subject=subject))
    await hub.seal()
    await link(hub, 1)
    hub.copy_to_archive()
    hub.lose_records(1)
    assert (await hub.trail.rule(RELEASE_DIGEST_KIND, STACK, "uat")).spec.sequence == 1
    assert await hub.trail.rule(*RULE) is None


async def test_only_a_chain_that_has_begun_goes_on_without_the_archive() -> None:
    hub = ArchivedHub()
    await hub.seal()
    hub.restart()
    hub.archive.problem = UnreachableError("no answer")
    await hub.seal()
    with pytest.raises(UnreachableError, match="cannot start an audit trail"):
        await hub.seal(stack="ledger")


async def test_a_chain_does_not_fork_from_the_archive() -> None:
    hub, first = ArchivedHub(), entry()
    await hub.trail.seal(STACK, first)
    await hub.seal(2)
    hub.copy_to_archive()
    head = head_of(hub.specs()[-1])
    hub.lose_records(2, 3)
    await hub.trail.seal(STACK, first)
    with pytest.raises(UnreachableError, match="up to number 3, the cluster only up to 1"):
        await hub.seal()
    assert await hub.trail.resume(STACK, head, entry())
    assert not await hub.trail.resume(STACK, Head(2, digest("older")), entry())
    assert [(each.sequence, each.previous) for each in hub.specs()[1:]] == [(4, head.hash)]


async def test_what_another_process_has_added_and_archived_is_no_fork() -> None:
    hub = ArchivedHub()
    await hub.trail.spans()
    await hub.new_trail().seal(STACK, entry())
    hub.copy_to_archive()
    await hub.seal()
    assert [each.sequence for each in hub.specs()] == [1, 2]


async def test_the_archive_is_asked_only_before_the_first_record() -> None:
    hub = ArchivedHub()
    await hub.seal()
    await hub.trail.resume("ledger", Head(2, digest("head")), entry())
    hub.archive.names = None
    await hub.seal()
    await hub.seal(stack="ledger")


async def test_a_chain_can_be_used_as_soon_as_the_list_has_passed_it() -> None:
    hub, goes_on, told = ArchivedHub(), asyncio.Event(), []
    for stack in ("ledger", STACK):
        await hub.seal(2, stack)
    hub.restart()
    stream = hub.cluster.stream

    async def slow(*arguments: Any) -> Any:
        async for record in stream(*arguments):
            await (goes_on.wait() if record.metadata.name == "payments-0000000002" else asyncio.sleep(0))
            yield record

    hub.cluster.stream = slow
    hub.trail.on_read = lambda: told.append((hub.trail.is_being_read("ledger"), hub.trail.is_being_read(STACK)))
    assert not hub.trail.is_being_read(STACK)
    spans, first, second = map(asyncio.ensure_future, (hub.trail.spans(), *map(hub.trail.began, ("ledger", STACK))))
    for _ in range(10):
        await asyncio.sleep(0)
    assert (first.result(), second.done(), told) == (NOW, False, [(False, True)])
    goes_on.set()
    assert [each.head.sequence for each in (await spans).values()] == [2, 2]
    assert (await second, told[-1]) == (NOW, (False, False))


async def test_a_list_that_broke_off_is_read_again_without_losing_what_was_added_since() -> None:
    hub = ArchivedHub()
    for stack in ("ledger", STACK):
        await hub.seal(2, stack)
    hub.restart()
    stream, listed = hub.cluster.stream, hub.cluster.records()

    async def stale(*_: Any) -> Any:
        for record in listed:
            yield record
        if hub.cluster.stream is not stream and len(hub.cluster.records()) == len(listed):
            raise UnreachableError("no answer")

    hub.cluster.stream = stale
    with pytest.raises(UnreachableError):
        await hub.trail.spans()
    await hub.seal(stack="ledger")
    assert {stack: each.head.sequence for stack, each in (await hub.trail.spans()).items()} == {"ledger": 3, STACK: 2}


async def test_each_version_of_a_rule_is_recorded_once_and_so_is_its_deletion() -> None:
    hub, edited = ArchivedHub(), with_meta(place("uat", autoPromote=False), generation=2)
    for each in (UAT, UAT, edited, with_meta(UAT, uid="uid-again"), build(1)):
        await trail.seal_rule(hub.deps, each)
    hub.deps.store.unreadable_objects[key_of(UAT)] = "it has no spec"
    await trail.seal_deleted_rule(hub.deps, key_of(UAT))
    assert [(each.key, bool(each.facts.get("diff"))) for each in hub.specs()] == [
        ("generation/1", False),
        ("generation/2", True),
        (DELETED_RULE_KEY, False),
        ("generation/1", False),
    ]
    assert "diff" not in hub.specs()[-1].facts
    hub.deps.store.unreadable_objects.clear()
    await hub.trail.seal(STACK, rule_changed(build(1), None, key=b""))
    for key in (key_of(UAT), key_of(UAT), key_of(build(1)), Key("Environment", STACK, "never")):
        await trail.seal_deleted_rule(hub.deps, key)
    assert [(each.subject.uid, each.key) for each in hub.specs()[5:]] == [("uid-again", DELETED_RULE_KEY)]


async def test_the_approvals_of_a_rule_are_recorded_with_it() -> None:
    hub = ArchivedHub()
    await trail.seal_rule(hub.deps, place("uat", status={"approvals": [approval("alice@example")]}))
    assert hub.actions() == ["RulesChanged", "Approved"]


@pytest.mark.parametrize(
    ("promotion", "is_due"),
    [
        pytest.param(refused(1, days=0), True, id="it ended as the trail began"),
        pytest.param(refused(1, days=1), False, id="it ended before"),
        pytest.param(ran(1, phase=Phase.WAITING, finished=None), False, id="it is open"),
    ],
)
async def test_the_end_of_a_promotion_is_recorded_after_a_crash(promotion: Any, is_due: bool) -> None:
    hub = ArchivedHub(promotion)
    assert not await unsealed_entries(hub.deps, promotion)
    await hub.seal()
    assert bool(await unsealed_entries(hub.deps, promotion)) is is_due
    await trail.seal_finished_promotion(hub.deps, promotion)
    assert bool(hub.specs(AuditAction.FINISHED)) is is_due
    assert not await unsealed_entries(hub.deps, promotion)


@pytest.mark.parametrize("others", [(), (with_meta(refused(1, days=0), uid="uid-again"),)], ids=["gone", "replaced"])
async def test_no_end_is_made_up_for_a_deleted_promotion(others: Any) -> None:
    hub = ArchivedHub(*others)
    await hub.seal()
    await trail.seal_finished_promotion(hub.deps, refused(1, days=0))
    assert not hub.specs(AuditAction.FINISHED)


async def test_an_abort_is_recorded_before_the_end() -> None:
    hub = ArchivedHub()
    await trail.seal_promotion(hub.deps, refused(1, phase=Phase.ABORTED, abort=True))
    assert hub.actions() == ["Aborted", "Finished"]


async def test_a_new_process_queues_what_was_not_recorded() -> None:
    missed = [refused(1, days=0), change_for(1, days=0)]
    hub = ArchivedHub(*missed, done := refused(2, days=0), closed := change_for(2, days=0), UAT)
    await trail.seal_promotion(hub.deps, done)
    await trail.seal_change(hub.deps, closed)
    for rule in (UAT, gone := place("production"), noted := place("integration")):
        await trail.seal_rule(hub.deps, rule)
    await trail.seal_deleted_rule(hub.deps, key_of(noted))
    await hub.trail.seal(STACK, entry(AuditAction.PUT_ON_HOLD))
    hub.restart()
    queued: list[Key] = []
    await trail.queue_unsealed(hub.deps, queued.append)
    assert queued == [*map(key_of, (*missed, gone))]
    assert await hub.trail.rules("ledger") == []


def rejected(number: int | None = 1, namespace: str = STACK, decision: str = "Rejected", **spec: Any) -> Any:
    decided = {"approvals": [approval("alice@example", decision=decision)], "observed": [{"index": 0, "at": ago(1)}]}
    return with_meta(change_for(number, ChangePhase.REJECTED, status=decided, **spec), namespace=namespace)


LISTED = [{"stack": STACK, "name": named(1)}]


@pytest.mark.parametrize(
    ("change", "environments"),
    [
        pytest.param(rejected(environments=["uat", "production"]), ["uat", "production"], id="a change"),
        pytest.param(rejected(None, ROOT, releases=LISTED), ["production"], id="a bulk change"),
        pytest.param(rejected(None, "ledger", releases=LISTED), [], id="one of another stack"),
        pytest.param(rejected(action="Remove"), [], id="a removal"),
        pytest.param(rejected(decision="Approved"), [], id="an approval"),
        pytest.param(rejected(2), [], id="an unresolved release"),
        pytest.param(rejected(3), [], id="a deleted release"),
    ],
)
async def test_a_rejection_is_recorded_for_the_content_that_was_rejected(change: Any, environments: list[str]) -> None:
    hub = ArchivedHub(build(1), build(2, status={"digest": None}), change)
    await trail.seal_change(hub.deps, change)
    if environments:
        assert hub.actions()[0] == "AdverseEvent"
    hub.put(build(1, status={"digest": digest("other content")}))
    await trail.seal_change(hub.deps, change)
    assert [each.facts["environment"] for each in hub.specs(AuditAction.RELEASE_REJECTED)] == environments
    assert hub.actions(change.metadata.namespace)[-1] == "Finished"
