"""Whoever decides on a change learns what happened to its release before, from the change alone."""

from datetime import timedelta
from typing import Any
from zoneinfo import ZoneInfo

import pytest

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.tickets import TicketRecord
from lockflight.connector import content
from lockflight.connector.tasks import MAX_REPORTED_HISTORIES, Report, tasks
from lockflight.insight.approvals.agenda import agenda_facts, to_discuss
from lockflight.insight.approvals.decisions import comment_with_condition
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.changes.background.text import story_of
from lockflight.policy.notifications.requests import review_requests
from lockflight.ports.errors import UnreachableError
from lockflight.workflow.audit.trail import seal_change
from lockflight.workflow.gates.stored_input import effective_environment
from tests.asking import requests_of
from tests.workflow.bank import BOARD, Bank
from tests.workflow.tickets import waiting_for_ticket
from tests.workflow.world import PRODUCTION, ROOT, FakeWorld, World

TWO = {**PRODUCTION, "changeControl": {"normal": {"approvals": [{"role": "cab", "count": 2}]}}}
REJECTED = "Rejected by alice: no load test (the same plan, in change first, "


async def read(fake: FakeWorld, name: str, namespace: str | None = None) -> ChangeRequest:
    await fake.settle()
    return ChangeRequest.model_validate(fake.cluster.raw("ChangeRequest", namespace or fake.stack, name))


async def told(fake: FakeWorld, name: str) -> tuple[str, ...]:
    story = story_of(await read(fake, name))
    return (*story.warnings(), *story.sign_offs)


async def raised(fake: FakeWorld, rules: Any = PRODUCTION) -> str:
    """A release with the change "first", which waits for the board."""
    await fake.environment("production", rules)
    release = await fake.release("1.0.0")
    await fake.change("first", release)
    await fake.settle()
    return release


async def rejected(fake: FakeWorld) -> str:
    release = await raised(fake)
    await fake.approve("first", "alice", "Rejected", comment="no load test")
    await fake.settle()
    return release


async def deployed(fake: FakeWorld, version: str, strategy: str = "HelmRollback") -> str:
    release = await fake.release(version)
    await fake.change(f"chg-{version}", release, strategy)
    await fake.promote(release, "production")
    await fake.settle()
    await fake.approve(f"chg-{version}")
    await fake.settle()
    return release


async def test_a_rejected_plan_comes_back_with_its_rejection_everywhere(fake: FakeWorld) -> None:
    await fake.change("second", await rejected(fake))
    change = await read(fake, "second")

    (topic,) = to_discuss(change)
    assert topic.startswith(REJECTED)
    (request,) = requests_of(change)
    assert topic in request.details
    assert f"History: {topic}" in content.draft(change, "key", pages_url=None).description
    assert f"History: {topic}".encode() in content.plan_attachment(change, "key").content


@pytest.mark.parametrize("name", ["payments-1.0.0", "payments-again"])
async def test_a_rejection_outlives_its_change_its_release_and_the_operator(fake: FakeWorld, name: str) -> None:
    release = await rejected(fake)
    spec = (await fake.raw("Release", release))["spec"]
    await fake.delete("ChangeRequest", "first")
    await fake.delete("Release", release)
    await fake.restart()
    await fake.create("Release", name, spec)
    await fake.change("first", name)

    (line,) = await told(fake, "first")
    assert line.startswith("Rejected by alice: no load test (")
    assert "in an earlier change of this name" in line


async def test_each_of_several_deleted_rejections_is_told_once(fake: FakeWorld) -> None:
    release = await rejected(fake)
    await fake.change("second", release)
    await fake.settle()
    await fake.approve("second", "bob", "Rejected", comment="still none")
    await fake.settle()
    await fake.delete("ChangeRequest", "second")
    await fake.change("third", release)

    assert [line.partition(" (")[0] for line in await told(fake, "third")] == [
        "Rejected by alice: no load test",
        "Rejected by bob: still none",
    ]


async def test_another_release_is_not_blamed(fake: FakeWorld) -> None:
    await rejected(fake)
    await fake.change("second", await fake.release("0.9.0"))
    assert to_discuss(await read(fake, "second")) == ()


async def test_a_waiting_change_learns_of_a_later_rejection_and_loses_its_approval(fake: FakeWorld) -> None:
    release = await raised(fake, TWO)
    await fake.approve("first", "bob")
    await fake.change("other", release)
    before = await read(fake, "first")
    await fake.approve("other", "alice", "Rejected", comment="no")

    after = await read(fake, "first")
    assert to_discuss(after)[-1].startswith("Rejected by alice: no")
    assert (before.status.approvals_summary, after.status.approvals_summary) == ("1/2 cab", "0/2 cab")


async def test_a_waiting_change_learns_of_a_rejection_that_was_deleted_at_once(fake: FakeWorld) -> None:
    await fake.change("other", await raised(fake))
    await fake.settle()
    await fake.approve("other", "alice", "Rejected", comment="no")
    await fake.watch()
    await seal_change(fake.process.deps, ChangeRequest.model_validate(await fake.raw("ChangeRequest", "other")))
    await fake.delete("ChangeRequest", "other")
    await fake.restart()
    assert (await told(fake, "first"))[0].startswith("Rejected by alice: no (in change other")


async def test_the_api_server_stores_the_history(world: World) -> None:
    await world.environment("production", PRODUCTION)
    release = await world.release("1.0.0")
    await world.change("first", release)
    await world.settle()
    await world.approve("first", "alice", "Rejected", comment="no")
    await world.settle()
    await world.change("second", release)
    await world.settle()
    (event,) = (await world.status("ChangeRequest", "second"))["history"]["events"]
    assert (event["type"], event["by"], event["comment"], event["change"]) == ("Rejected", "alice", "no", "first")


async def test_a_condition_is_told_while_open_once_confirmed_and_in_the_next_change(fake: FakeWorld) -> None:
    release = await raised(fake, TWO)
    await fake.approve("first", "alice", comment=comment_with_condition("backup; then tell ops", "fine"))
    assert (await told(fake, "first"))[0].startswith("Condition of alice: backup; then tell ops (not confirmed yet, ")
    await fake.approve("first", "bob", confirms=[0])
    assert "(confirmed by bob, " in to_discuss(await read(fake, "first"))[0]

    await fake.change("second", release)
    await fake.settle()
    await fake.delete("ChangeRequest", "first")
    (line,) = await told(fake, "second")
    assert line.startswith(
        "Condition of alice: backup; then tell ops (the same plan, in change first, confirmed by bob"
    )


async def test_a_rollback_is_told_to_the_reviewer_and_to_the_next_board(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    first, second = await deployed(fake, "1.0.0", "Uninstall"), await deployed(fake, "1.1.0")
    await fake.advance(minutes=5)
    await fake.promote(
        first, "production", name="back", action="Rollback", reason="errors", changeRequestRef={"name": "chg-1.1.0"}
    )
    await fake.settle()
    await fake.advance(days=2)
    await fake.change("again", second, "HelmRollback")

    for name in ("chg-1.1.0", "again"):
        (line,) = await told(fake, name)
        assert line.startswith("Rolled back ")
        assert line.endswith(": errors (in production)")
    assert await told(fake, "chg-1.0.0") == ()
    deps = fake.process.deps
    effective = [effective_environment(deps, each) for each in await fake.objects() if each.kind == "Environment"]
    (request,) = review_requests(await read(fake, "chg-1.1.0"), None, effective, fake.clock.now(), persons=BUILT_IN)
    assert line in request.details


async def test_a_failed_attempt_stays_after_its_promotion_was_deleted(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    await deployed(fake, "1.0.0", "Uninstall")
    fake.helm.fail("payments-app")
    release = await deployed(fake, "1.1.0")
    waits_for = (await read(fake, "chg-1.1.0")).status.waits_for
    assert waits_for == f"in implementation; promotion {release}-production was backed out in production"
    await fake.delete("Promotion", f"{release}-production")
    await fake.change("again", release, "HelmRollback")

    (line,) = await told(fake, "again")
    assert line.startswith("Rolled back after a failure on ")


async def test_a_hold_is_told_after_it_has_ended(fake: FakeWorld) -> None:
    release = await raised(fake)
    await fake.edit("Release", release, hold={"reason": "CVE-1"})
    await fake.settle()
    await fake.edit("Release", release, hold=None)
    assert await told(fake, "first") == ("No longer on hold. Put on hold: CVE-1",)
    assert to_discuss(await read(fake, "first"))

    await fake.edit("Release", release, hold={"reason": "CVE-1"})
    assert await told(fake, "first") == ("Put on hold: CVE-1",)


@pytest.mark.parametrize("when", ["before", "afterward", "and deleted"])
async def test_the_rejection_of_a_release_that_it_contains_is_told(fake: FakeWorld, when: str) -> None:
    await raised(fake)
    if when == "afterward":
        await fake.change("second", await fake.release("1.1.0"))
        assert await told(fake, "second") == ()
    await fake.approve("first", "alice", "Rejected", comment="Pen test open")
    await fake.settle()
    if when == "and deleted":
        await fake.delete("ChangeRequest", "first")
    if when != "afterward":
        await fake.change("second", await fake.release("1.1.0"))

    (topic,) = to_discuss(await read(fake, "second"))
    assert topic.startswith("Contains payments-1.0.0, which was rejected by alice: Pen test open (in change first, ")


async def test_a_hold_from_before_the_change_is_told(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    release = await fake.release("1.0.0", hold={"reason": "CVE-1"})
    await fake.settle()
    await fake.change("first", release)
    assert (await told(fake, "first"))[0].endswith(": CVE-1")

    await fake.delete("ChangeRequest", "first")
    await fake.edit("Release", release, hold=None)
    await fake.settle()
    await fake.change("second", release)
    (line,) = await told(fake, "second")
    assert line.startswith("Was on hold, and was resumed")


async def test_an_unreadable_trail_is_told_holds_nothing_up_and_is_read_later(
    fake: FakeWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    release = await rejected(fake)
    await fake.delete("ChangeRequest", "first")

    async def unreachable(*_: object) -> None:
        raise UnreachableError("the archive is down")

    with monkeypatch.context() as patch:
        patch.setattr("lockflight.workflow.changes.background.records_of", unreachable)
        await fake.change("second", release)
        change = await read(fake, "second")
    assert change.status.phase == "Authorize"
    assert to_discuss(change)[-1] == "The history is incomplete: the audit trail cannot be read: the archive is down"
    await fake.advance(minutes=10)
    (line,) = await told(fake, "second")
    assert line.startswith(REJECTED)


async def test_a_bulk_change_and_a_change_of_the_stack_know_of_each_other(fake: FakeWorld) -> None:
    release = await rejected(fake)
    spec = {
        key: value for key, value in (await fake.raw("ChangeRequest", "first"))["spec"].items() if key != "releaseRef"
    }
    for namespace in (ROOT, "elsewhere"):
        metadata = {"name": "bulk", "namespace": namespace, "annotations": {"lockflight.dev/creator": "jo"}}
        releases = [{"stack": fake.stack, "name": release}]
        await fake.write({"kind": "ChangeRequest", "metadata": metadata, "spec": {**spec, "releases": releases}})

    bulk = await read(fake, "bulk", ROOT)
    assert to_discuss(bulk)[0].startswith("Rejected by alice: no load test (payments/payments-1.0.0, in change first")
    of_another = story_of(bulk, "another-stack")
    assert (of_another.warnings(), of_another.sign_offs) == ((), ())
    assert (await read(fake, "bulk", "elsewhere")).status.history is None

    raw = fake.cluster.raw("ChangeRequest", ROOT, "bulk")
    entry = {"role": "cab", "decision": "Withdrawn", "deferred": True, "by": "bob", "comment": "later"}
    await fake.change("second", release)
    await fake.settle()
    fake.cluster.put({**raw, "status": {**raw["status"], "approvals": [entry]}})
    assert (await told(fake, "second"))[-1].startswith("Deferred by bob: later (in change bulk")


async def test_the_ticket_gets_a_comment_for_what_happens_later_and_never_another_plan(fake: FakeWorld) -> None:
    connector = await waiting_for_ticket(fake)
    await connector.open(attachedAt="2026-12-01T08:00:00Z")
    before = await read(fake, "chg-1")
    await fake.edit("Release", before.spec.release, hold={"reason": "CVE-1"})
    change = await read(fake, "chg-1")
    (record,) = change.status.tickets

    def due(record: TicketRecord) -> list[Any]:
        with_record = change.with_fields(status=change.status.with_fields(tickets=(record,)))
        return [task for task in tasks(with_record, record.system, {}) if task.name != "submitted"]

    (report,) = due(record)
    assert change.status.plan_digest == before.status.plan_digest
    assert report == Report(record.key, report.name, report.comment, for_approvers=True)
    assert "Put on hold: CVE-1" in report.comment
    assert due(record.with_fields(reported=(report.name,))) == []
    assert due(record.with_fields(reported=tuple(f"history-{n}" for n in range(MAX_REPORTED_HISTORIES)))) == []


async def test_the_ticket_is_not_told_again_when_an_event_gets_its_time(fake: FakeWorld) -> None:
    release = await raised(fake)
    await fake.approve("first", "alice", comment=comment_with_condition("after the backup", ""))
    await fake.edit("Release", release, hold={"reason": "CVE-1"})
    change = await read(fake, "first")
    held = change.status.history.events[0].with_fields(at=fake.clock.now() + timedelta(hours=1))
    dated = change.status.with_fields(history=change.status.history.with_fields(events=(held,)))
    names = {content.history_name(change.with_fields(status=each)) for each in (dated, dated.with_fields(observed=()))}
    assert len(names) == 1


async def test_the_board_reads_sign_offs_the_train_and_a_not_yet() -> None:
    bank = Bank()
    await bank.settle()
    await bank.approve_rules()
    release = await bank.build("payments", "1.0.0")
    await bank.pass_system_test(release)
    await bank.ask("chg-1", release)
    change = await read(bank, "chg-1")
    facts = dict(agenda_facts(change, ZoneInfo("Europe/Berlin")))
    assert any("quinn" in text for label, text in facts.items() if "system-test" in label.lower()), facts
    assert facts["Schedule"].startswith(f"with train {(await bank.status('Release', release))['train']}, from ")
    assert facts["Rollback"] == "Uninstall the application (Uninstall)"
    assert "History" not in facts

    other = await bank.build("cards", "1.0.0")
    await bank.ask("chg-2", other)
    raw = await bank.raw("Promotion", f"{other}-system-test")
    entry = {"role": "qa", "decision": "Withdrawn", "deferred": True, "by": "quinn", "comment": "search\nis slow"}
    await bank._append(raw, "signOffs", {**entry, "planDigest": raw["status"]["plan"]["digest"]})
    await bank.settle()
    for arguments in (("cab", "agenda"), ("diff", "chg-2")):
        assert '"Not yet" by quinn: search is slow (in system-test)' in bank.read(*arguments).stdout


async def test_the_minutes_say_who_decided_and_keep_comment_and_condition_apart() -> None:
    bank = Bank()
    await bank.settle()
    await bank.approve_rules()
    await bank.ask("chg-1", await bank.build("payments", "1.0.0"))
    await bank.until("2026-12-29", 15)
    bank.decide(
        "ChangeRequest", "payments", "chg-1", BOARD[0], comment=comment_with_condition("after the backup", "fine")
    )
    await bank.settle()

    minutes = bank.read("cab", "minutes").stdout
    assert "Present" not in minutes
    assert "| carl | cab | 1 | 0 |" in minutes.partition("## Decided on this day")[2]
    assert "| Approved | carl | fine |" in minutes
    assert "| chg-1 | after the backup | carl |" in minutes
