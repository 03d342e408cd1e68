"""Changes that are approved in a change system."""

from datetime import timedelta
from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import find
from lockflight.api.environment import Environment
from lockflight.insight.audit import rows as audit_view
from lockflight.insight.audit.population import recorded_changes, unused_tickets
from lockflight.insight.changes import view as change_view
from lockflight.policy.audit.backup.orders import OrderState
from lockflight.policy.changes.tickets import checked_url
from lockflight.policy.changes.unauthorized import UnauthorizedWrite
from lockflight.policy.notifications.news import news_item
from lockflight.workflow.targets.access.unauthorized import record_findings
from tests.asking import requests_of
from tests.workflow.audit.test_figures import gauges
from tests.workflow.changes import test_activity, test_bulk
from tests.workflow.gates import test_forecast
from tests.workflow.hubs import backed_up_hub
from tests.workflow.played_once import played_once
from tests.workflow.promotions import test_waves
from tests.workflow.reader import facts
from tests.workflow.rules import test_governance
from tests.workflow.test_notifications import notifier
from tests.workflow.tickets import CONTROL, READY, TICKETED, URL, Connector, waiting_for_ticket
from tests.workflow.world import PRODUCTION, ROOT, FakeWorld

PAST, FUTURE = "2026-11-30T00:00:00Z", "2026-12-01T12:00:00Z"


def authorized(connector: Connector) -> str:
    return str(next(each["reason"] for each in connector.status["conditions"] if each["type"] == "Authorized"))


@played_once
async def with_approved_ticket(fake: FakeWorld) -> Connector:
    """Promotion p only waits for a new reading of its ticket."""
    connector = await waiting_for_ticket(fake)
    await connector.approve()
    return connector


async def test_a_release_starts_only_after_a_reading_that_the_operator_asked_for(fake: FakeWorld) -> None:
    connector = await waiting_for_ticket(fake)
    assert await fake.gate("p", "Ticket") == reasons.TICKET_MISSING
    await connector.open()
    assert await fake.gate("p", "Ticket") == "TicketNotApproved"
    await connector.read(**READY)
    assert "readingRequestedAt" not in connector.status["changeSystem"], "the approvals are still missing"
    await connector.relay()
    assert (await fake.phase("p"), await fake.gate("p", "Ticket")) == ("Waiting", reasons.TICKET_READING_DUE)
    await connector.answer()
    assert await fake.phase("p") == "Succeeded"
    assert connector.status["changeSystem"]["url"] == f"{URL}/change/CHG1"


async def test_an_answer_that_took_too_long_does_not_count(fake: FakeWorld) -> None:
    connector = await with_approved_ticket(fake)
    await fake.advance(seconds=60)
    await connector.answer()
    assert await fake.gate("p", "Ticket") == reasons.TICKET_READING_DUE
    await fake.advance(seconds=45)
    await connector.answer()
    assert await fake.phase("p") == "Succeeded"


async def test_a_reading_with_an_earlier_version_of_the_system_does_not_count(fake: FakeWorld) -> None:
    connector = await with_approved_ticket(fake)
    connector.note_answer()
    await connector.install(defaultRole="cab")
    assert await fake.gate("p", "Ticket") == reasons.TICKET_READING_DUE
    await connector.answer()
    assert await fake.phase("p") == "Succeeded"


async def test_what_the_ticket_says_closes_the_gate_until_it_is_corrected(fake: FakeWorld) -> None:
    connector = await with_approved_ticket(fake)
    fine = READY | {"onHold": False, "plannedStart": PAST, "plannedEnd": "2027-01-01T00:00:00Z"}
    for reading, reason in (
        ({"onHold": True}, reasons.TICKET_ON_HOLD),
        ({"stage": "Canceled"}, "TicketCanceled"),
        ({"stage": "Unknown"}, "TicketStateUnknown"),
        ({"stage": "Done"}, "TicketClosed"),
        ({"stage": "Open"}, "TicketNotReady"),
        ({"approval": "Pending"}, "TicketNotApproved"),
        ({"plannedEnd": "2026-12-01T09:00:00Z"}, "TicketDatesInvalid"),
        ({"plannedStart": FUTURE}, reasons.TICKET_NOT_DUE),
    ):
        connector.note_answer()
        await connector.read(**fine | reading)
        assert (await fake.phase("p"), await fake.gate("p", "Ticket"), authorized(connector)) == (
            "Waiting",
            reason,
            reason,
        )
    assert (await fake.status("Promotion", "p"))["forecast"]["earliestStart"] == FUTURE
    await connector.read(**fine)
    assert await fake.phase("p") == "Succeeded"


async def test_a_scheduled_change_needs_dates_in_its_ticket(fake: FakeWorld) -> None:
    connector = await waiting_for_ticket(fake, schedule={"start": PAST, "end": FUTURE})
    await connector.approve()
    assert await fake.gate("p", "Ticket") == "TicketDatesInvalid"


@pytest.mark.parametrize(
    ("record", "reason"),
    [({"problem": {"reason": "Gone", "message": "deleted"}}, "TicketUnreadable"), ({"by": None}, "TicketMissing")],
)
async def test_a_record_with_a_problem_opens_nothing(fake: FakeWorld, record: dict[str, Any], reason: str) -> None:
    connector = await waiting_for_ticket(fake)
    await connector.open(**record)
    await fake.approve("chg-1")
    await connector.read(**READY, answers="2026-12-01T09:00:00Z")
    assert await fake.gate("p", "Ticket") == reason


async def test_open_changes_cause_no_writes_while_they_wait_or_during_an_outage(fake: FakeWorld) -> None:
    connector = await with_approved_ticket(fake)
    await fake.change("idle", await fake.release("1.1.0"))
    await fake.settle()
    idle = Connector(fake, "idle")
    await idle.approve()
    for silent in (False, True):
        await fake.advance(minutes=1)
        await connector.report()
        await fake.advance(minutes=4 if silent else 0)
        await fake.advance(minutes=2 if silent else 0)
        assert authorized(idle) == (reasons.CHANGE_SYSTEM_UNAVAILABLE if silent else reasons.AUTHORIZED)
        fake.cluster.requests.clear()
        for _ in range(5):
            await fake.advance(minutes=1)
            await (fake.settle() if silent else connector.report())
        assert {kind for _, kind, _, _ in fake.cluster.writes} == (set() if silent else {"ChangeSystem"})
    assert "does not answer" in await fake.succeeded_message("p")
    await connector.report()
    await connector.answer()
    await connector.answer()
    assert await fake.phase("p") == "Succeeded"


async def test_a_new_plan_needs_a_new_ticket_and_a_new_approval(fake: FakeWorld) -> None:
    connector = await with_approved_ticket(fake)
    connector.note_answer()
    await fake.edit("Environment", "production", values={"app": {"replicas": 9}})
    await fake.settle()
    assert (await fake.gate("p", "Ticket"), connector.status["changeSystem"].get("ticket")) == ("TicketMissing", None)
    await connector.open()
    await connector.relay(ticket="chg-1-CHG1")
    assert await fake.gate("p", "ChangeControl") == reasons.APPROVALS_MISSING
    await connector.relay()
    assert await fake.gate("p", "ChangeControl") == reasons.PASSED


async def test_a_plan_that_comes_back_does_not_revive_its_ticket(fake: FakeWorld) -> None:
    connector = await with_approved_ticket(fake)
    connector.note_answer()
    await fake.edit("Environment", "production", values={"app": {"replicas": 9}})
    await fake.settle()
    await connector.open()
    await fake.edit("Environment", "production", values={})
    await fake.settle()
    assert connector.status["planDigest"] == connector.status["tickets"][0]["planDigest"]
    assert (await fake.phase("p"), connector.status["phase"]) == ("Waiting", "Authorize")
    assert await fake.gate("p", "Ticket") == reasons.TICKET_MISSING


async def test_quorum_and_duties_apply_to_relayed_approvals(fake: FakeWorld) -> None:
    connector = await waiting_for_ticket(fake, {"normal": {"approvals": [{"role": "cab", "count": 2}]}})
    await connector.approve()
    await connector.relay("jo")
    await connector.relay("bob", role="security")
    await connector.relay("carla", ticket=None)
    await fake.approve("chg-1", "alice")
    await fake.settle()
    assert connector.status["approvalsSummary"] == "1/2 cab"
    await connector.relay("bob")
    await connector.answer()
    assert await fake.phase("p") == "Succeeded"


@pytest.mark.parametrize("named", [True, False])
async def test_a_rejection_in_the_ticket_rejects_the_change(fake: FakeWorld, named: bool) -> None:
    connector = await waiting_for_ticket(fake)
    await connector.open()
    await (connector.relay(decision="Rejected") if named else connector.read(approval="Rejected"))
    assert (connector.status["phase"], await fake.phase("p")) == ("Rejected", "Rejected")
    assert connector.status["changeSystem"]["needsTicket"] is False


@pytest.mark.parametrize(
    ("reading", "stops"),
    [({"stage": "Implementing"}, False), ({"plannedEnd": PAST}, False), ({"stage": "Canceled"}, True)],
)
async def test_only_people_stop_a_running_deployment(fake: FakeWorld, reading: dict[str, Any], stops: bool) -> None:
    connector = await with_approved_ticket(fake)
    connector.note_answer()
    await fake.until_hanging()
    connector.note(**reading)
    fake.clock.advance(timedelta(minutes=5))
    fake.may_continue.set()
    await fake.task
    await fake.settle()
    assert await fake.running("production") == ({} if stops else {"app": "1.0.0", "worker": "1.0.0"})
    assert ("is canceled" in await fake.succeeded_message("p")) is stops


async def test_each_cluster_needs_a_reading_of_its_own(fake: FakeWorld) -> None:
    connector = Connector(fake, "chg-1.0.0")
    await connector.install()
    await test_waves.regions(fake, TICKETED)
    promotion = await test_waves.approved(fake)
    await connector.approve()
    await connector.answer()
    await fake.advance(hours=2)
    await connector.report()
    await connector.read(stage="Implementing")
    assert (test_waves.versions(fake), await fake.phase(promotion)) == ({"eu": "1.0.0"}, "Waiting")
    await connector.answer()
    assert test_waves.versions(fake) == {"eu": "1.0.0", "us": "1.0.0"}


async def test_an_emergency_skips_the_ticket_and_owes_it(fake: FakeWorld) -> None:
    connector = await waiting_for_ticket(fake, emergency=True)
    await connector.report("maintenance")
    await fake.approve("chg-1", "erin", role="ecab")
    await fake.advance(seconds=10)
    await fake.advance(seconds=10)
    assert (await fake.phase("p"), await fake.gate("p", "Ticket")) == ("Succeeded", reasons.BYPASSED)
    await connector.open()
    assert "Ticket" in [debt["gate"] for debt in connector.status["debts"] if "settledBy" not in debt]
    await connector.relay()
    await connector.read(**READY)
    assert [debt["gate"] for debt in connector.status["debts"] if "settledBy" not in debt] == ["Review"]


async def test_the_connector_relays_both_an_emergency_and_its_ratification(fake: FakeWorld) -> None:
    connector = await waiting_for_ticket(fake, emergency=True)
    await connector.open()
    await connector.relay("erin", role="ecab")
    await fake.advance(seconds=10)
    for person, is_ratified in (("erin", False), ("alice", True)):
        await connector.relay(person)
        debt = next(each for each in connector.status["debts"] if each["gate"] == "Ratification")
        assert ("settledBy" in debt) is is_ratified


@pytest.mark.parametrize(("bypass", "stage"), [([], "Open"), (["Ticket"], "Canceled")])
async def test_an_emergency_skips_no_more_than_it_may(fake: FakeWorld, bypass: list[str], stage: str) -> None:
    control = {"emergency": {"approvals": [{"role": "ecab"}], "bypass": bypass}}
    connector = await waiting_for_ticket(fake, control, emergency=True)
    await connector.open()
    await connector.read(stage=stage)
    await connector.relay("erin", role="ecab")
    assert (await fake.phase("p"), await fake.gate("p", "ChangeControl")) == ("Waiting", reasons.PASSED)


@played_once
async def two_deployments(fake: FakeWorld) -> Connector:
    """1.0.0, then 1.1.0 under the change chg-2."""
    first = await with_approved_ticket(fake)
    await first.answer()
    release = await fake.release("1.1.0", values={"app": {}, "worker": {}})
    await fake.change("chg-2", release, "HelmRollback")
    await fake.promote(release, "production")
    await fake.advance(seconds=20)
    second = Connector(fake, "chg-2")
    await second.approve()
    await second.answer()
    await fake.advance(seconds=20)
    return second


async def test_a_back_out_needs_no_ticket(fake: FakeWorld) -> None:
    connector = await two_deployments(fake)
    await connector.read(stage="Done")
    await connector.report("maintenance")
    await fake.promote(
        "payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "chg-2"}
    )
    await fake.settle()
    assert (await fake.phase("back"), await fake.gate("back", "Ticket")) == ("Succeeded", reasons.NOT_APPLICABLE)


async def test_a_rollback_does_not_wait_for_a_change_system_that_is_down(fake: FakeWorld) -> None:
    await two_deployments(fake)
    await fake.change("chg-3", "payments-1.0.0", "HelmRollback")
    await fake.promote(
        "payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "chg-3"}
    )
    await fake.settle()
    await fake.approve("chg-3")
    await fake.settle()
    assert await fake.gate("back", "Ticket") == reasons.TICKET_MISSING
    connector = Connector(fake, "chg-3")
    await connector.report("maintenance")
    await fake.advance(seconds=20)
    assert (await fake.phase("back"), await fake.gate("back", "Ticket")) == ("Succeeded", "RollbackWithoutTicket")
    assert (connector.status["phase"], connector.status["changeSystem"]["needsTicket"]) == ("Review", True)


async def test_a_rollback_does_not_wait_for_the_members_of_a_role(fake: FakeWorld) -> None:
    connector = await two_deployments(fake)
    await connector.install(roles=[{"group": "eCAB Approval", "role": "ecab"}], defaultRole="cab")
    await fake.change("chg-3", "payments-1.0.0", "HelmRollback")
    await fake.promote(
        "payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "chg-3"}
    )
    await fake.settle()
    await fake.approve("chg-3")
    await fake.settle()
    assert (await fake.phase("back"), await fake.gate("back", "Ticket")) == ("Succeeded", "RollbackWithoutTicket")


async def test_an_activity_stays_authorized_only_while_its_ticket_is_read(fake: FakeWorld) -> None:
    connector = Connector(fake)
    await connector.install()
    await test_activity.raised(fake, start=0)
    await fake.environment("production", TICKETED)
    await fake.settle()
    await connector.approve(plannedStart=PAST, plannedEnd=FUTURE)
    assert authorized(connector) == reasons.TICKET_READING_DUE
    for _ in range(3):
        await connector.answer()
        await fake.advance(seconds=35)
        assert authorized(connector) == reasons.AUTHORIZED
    await fake.advance(seconds=25)
    assert authorized(connector) == reasons.TICKET_READING_DUE


@pytest.mark.parametrize(("loans", "phase"), [(TICKETED, "Succeeded"), (PRODUCTION, "Waiting")])
async def test_a_bulk_change_has_one_ticket_if_all_stacks_accept_it(
    fake: FakeWorld, loans: dict[str, Any], phase: str
) -> None:
    connector = Connector(fake, "cve", ROOT)
    await connector.install()
    test_bulk.stack(fake, "cards", TICKETED)
    test_bulk.stack(fake, "loans", loans)
    test_bulk.raised(fake, "cards", "loans")
    test_bulk.promote(fake, "cards")
    await fake.settle()
    await connector.approve()
    if "readingRequestedAt" in connector.status["changeSystem"]:
        await connector.answer()
    assert fake.cluster.raw("Promotion", "cards", "go")["status"]["phase"] == phase


async def test_an_unauthorized_change_has_one_ticket_whose_approval_does_not_end_it(fake: FakeWorld) -> None:
    await Connector(fake).install()
    await fake.environment("production", TICKETED)
    await fake.settle()
    environment = fake.process.store.get(Environment, fake.stack, "production")
    assert environment is not None
    await record_findings(
        fake.process.deps, environment, "payments", [UnauthorizedWrite("Deployment/app", "image", "eve")]
    )
    await fake.settle()
    (change,) = (each for each in await fake.objects() if isinstance(each, ChangeRequest))
    connector = Connector(fake, change.metadata.name)
    await connector.open()
    await record_findings(
        fake.process.deps, environment, "payments", [UnauthorizedWrite("Deployment/app", "replicas", "eve")]
    )
    await connector.read(**READY)
    assert (connector.status["phase"], len(connector.status["findings"])) == ("Review", 2)
    assert connector.status["tickets"][0]["generation"] == fake.cluster.raw(*connector.place)["metadata"]["generation"]
    assert connector.status["changeSystem"]["ticket"] == "CHG1"


async def test_lockflight_plan_agrees_about_the_ticket(fake: FakeWorld) -> None:
    async def told() -> str:
        return (await test_forecast.told_the_same(fake, "payments-1.0.0", "p"))["Ticket"][1]

    connector = await waiting_for_ticket(fake)
    assert await told() == reasons.TICKET_MISSING
    await connector.open()
    assert await told() == "TicketNotApproved"
    await connector.read(**READY, plannedStart=FUTURE)
    assert await told() == reasons.TICKET_NOT_DUE


async def test_a_restored_change_keeps_its_ticket_and_needs_a_new_reading() -> None:
    old = await backed_up_hub()
    connector = Connector(old, "chg-1.1.0")
    await connector.install()
    await old.edit("Environment", "production", changeControl=CONTROL)
    await old.settle()
    await connector.approve()
    await old.advance(minutes=1)
    await old.back_up()
    new = await old.lose()
    await new.edit("Environment", "production", changeControl=CONTROL)
    assert (await new.restore("latest")).state is OrderState.DONE
    await new.resume()
    connector = Connector(new, "chg-1.1.0")
    await connector.report()
    await new.promote("payments-1.1.0", "production", name="p")
    await new.settle()
    assert await new.gate("p", "Ticket") == reasons.TICKET_READING_DUE
    await connector.answer()
    assert await new.phase("p") == "Succeeded"


@pytest.mark.parametrize("read_with", [1, 2])
async def test_only_readings_with_the_approved_change_system_count(fake: FakeWorld, read_with: int) -> None:
    place = ("ChangeSystem", ROOT, "snow")
    test_governance._put(fake, test_governance.BASE, {"tier": "Production", "governance": test_governance.BOARD})
    connector = await waiting_for_ticket(fake)
    for rule in (test_governance.BASE, test_governance.HERE, place):
        test_governance._decide(fake, rule, "berta", "bill")
        await fake.settle()
    await connector.approve()
    await connector.install(url="https://mine.example")
    connector.note(answers=connector.status["changeSystem"]["readingRequestedAt"], systemGeneration=read_with)
    await fake.settle()
    system = next(each for each in await fake.objects() if each.kind == "ChangeSystem")
    ready = find(system.status.conditions, "Ready")
    assert ready is not None
    assert (ready.status, ready.observed_generation) == ("True", 1)
    if read_with == 2:
        assert await fake.gate("p", "Ticket") == reasons.TICKET_READING_DUE
        test_governance._decide(fake, place, "berta", "bill")
        await fake.settle()
    assert await fake.phase("p") == "Succeeded"
    rules = fake.records(AuditAction.APPLIED)[0].spec.facts["rules"]
    assert [rule["generation"] for rule in rules if rule["kind"] == "ChangeSystem"] == [read_with]


async def test_a_stack_without_a_change_system_has_nothing_of_it(fake: FakeWorld) -> None:
    promotion = await fake.approved()
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"
    assert not {"changeSystem", "tickets"} & (await fake.status("ChangeRequest", "chg-1")).keys()
    assert "ChangeSystem" not in {kind for _, kind, _, _ in fake.cluster.requests}
    await fake.advance(seconds=20)
    await Connector(fake).install()
    await fake.environment("production", TICKETED)
    await fake.settle()
    assert "changeSystem" not in await fake.status("ChangeRequest", "chg-1"), "it was carried out before"


@pytest.mark.parametrize(
    "url",
    [
        "https://bank.example.evil.example/snow/x",
        "https://bank.example@evil.example/snow/x",
        "http://bank.example/snow/x",
        "https://bank.example/snowdrift",
        "https://bank.example/snow/%2e%2e/redirect",
        "https://bank.example/snow/\\..\\redirect",
        "https://bank.example/snow/x|<!channel>",
        "https://bank.example/snow/\u202egnp",
    ],
)
def test_only_links_into_the_change_system_are_shown(url: str) -> None:
    usual = "https://bank.example/snow/nav_to.do?uri=change_request.do%3Fsys_id%3D1"
    assert [checked_url(each, "https://bank.example/snow") for each in (url, usual)] == [None, usual]


async def test_people_see_the_ticket_and_which_approvals_were_relayed(fake: FakeWorld) -> None:
    connector = await waiting_for_ticket(fake, {"normal": {"approvals": [{"role": "cab", "count": 2}]}})

    def change() -> ChangeRequest:
        return ChangeRequest.model_validate(fake.cluster.raw(*connector.place))

    assert not list(requests_of(change())), "the request waits for the link"
    await connector.approve()
    assert f"Ticket CHG1 in snow {URL}/change/CHG1" in next(requests_of(change())).details
    await fake.approve("chg-1", "bob")
    await fake.settle()
    found = change_view.ChangeDiff(change(), None, (), {})
    assert list(change_view.approvals(found)) == [
        "cab: Approved by alice, relayed from ticket CHG1",
        "cab: Approved by bob",
    ]
    assert [fact.url for fact in facts(found) if fact.url] == [f"{URL}/change/CHG1"]
    news = news_item(fake.records(AuditAction.APPROVED)[0].spec)
    assert news is not None
    assert (news.title, news.details) == (
        "alice approved chg-1 as cab",
        (f"Relayed from ticket CHG1 {URL}/change/CHG1",),
    )


async def test_the_population_matches_deployments_with_tickets(fake: FakeWorld) -> None:
    second = await two_deployments(fake)
    for _ in range(3):
        await second.read(state="Implement", stage="Implementing")
    await fake.change("unused", await fake.release("1.2.0"), "HelmRollback")
    await fake.emergency("urgent", await fake.release("1.3.0"), "HelmRollback")
    await fake.promote("payments-1.3.0", "production")
    await fake.settle()
    await Connector(fake, "unused").approve()
    await fake.approve("urgent", "erin", role="ecab")
    await fake.advance(seconds=20)
    await fake.advance(seconds=20)
    period = fake.clock.now() - timedelta(days=1), fake.clock.now() + timedelta(days=1), "Production"

    def exceptions() -> list[str]:
        changes, unused = recorded_changes(fake.records(), *period), unused_tickets(fake.records(), *period)
        return [line.rpartition(" (")[0] for line in audit_view.ticket_exceptions(changes, unused)]

    unused = "Approved ticket without a deployment: CHG1 of change payments/unused"
    lacking = "Deployment without an approved ticket: payments version 1.3.0 in payments/production; there is no ticket"
    assert exceptions() == [lacking, unused]
    await Connector(fake, "urgent").approve()
    assert exceptions() == [unused]
    headers, rows = audit_view.population_table(recorded_changes(fake.records(), *period))
    assert (headers[-1], [row[-1] for row in rows]) == ("Ticket", ["CHG1"] * 3)
    assert rows[0][headers.index("Approved by")] == "alice (cab, relayed from the ticket)"
    assert [r.spec.facts["event"] for r in fake.records(AuditAction.TICKET_UPDATED)] == ["Opened", "Approved"] * 4


async def test_news_about_a_deployment_links_to_its_ticket(fake: FakeWorld) -> None:
    post = await notifier(fake, news=["Deployed"])
    connector = await with_approved_ticket(fake)
    await connector.answer()
    await post.later(seconds=1)
    await post.later(seconds=61)
    ((_, sent),) = fake.notify.posts
    assert f"Ticket CHG1 in snow {URL}/change/CHG1".encode() in sent.body


async def test_a_gauge_says_whether_tickets_are_read_even_if_the_connector_is_gone(fake: FakeWorld) -> None:
    connector = Connector(fake)
    await connector.install()
    assert (await gauges(fake))["change_system_connected"] == [(1, {"system": "snow"})]
    await connector.report("the login was refused")
    assert (await gauges(fake))["change_system_connected"] == [(0, {"system": "snow"})]
    await connector.report()
    await fake.advance(minutes=1)
    await fake.advance(minutes=2)
    assert (await gauges(fake))["change_system_connected"] == [(0, {"system": "snow"})]
