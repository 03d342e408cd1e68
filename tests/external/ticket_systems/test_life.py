"""From the submission of a change to the closing of its ticket."""

from datetime import datetime, timedelta

import pytest

from lockflight.api.environment import Environment
from lockflight.policy.changes.unauthorized import UnauthorizedWrite
from lockflight.ports.errors import ConflictError, RefusedError
from lockflight.workflow.targets.access.unauthorized import record_findings
from tests.external.ticket_systems.rig import CONTROL, PRODUCTION
from tests.ticket_stand_ins import for_standard_changes, is_jira
from tests.workflow import test_standard
from tests.workflow.world import ROOT

ALICE = ("alice@bank.example", "cab", "Approved")
only_service_now = pytest.mark.parametrize("rig", ["ServiceNow"], indirect=True)


async def finished(rig):
    await rig.until(lambda: "finished" in rig.record.get("reported", ()))


async def test_a_release_reaches_production_and_its_ticket_is_closed(rig):
    number = await rig.submitted()
    assert "PAY-7" in rig.description(number)
    ((_, plan),) = rig.people.attachments(number)
    assert rig.change["planDigest"] in plan.decode()
    assert "Deployment" in plan.decode()
    await rig.held_by("TicketNotApproved")
    rig.people.approve(number, "alice")
    await rig.deployed()
    assert rig.decisions == [ALICE]
    assert rig.change["approvals"][0]["planDigest"] == rig.change["planDigest"]
    await rig.run(20)
    await rig.fake.review("chg-1")
    await finished(rig)
    assert rig.people.state(number) == ("Completed" if is_jira(rig.server) else "Closed")
    started, result, closed = rig.comments(number)
    assert ("started" in started, "succeeded" in result, "Closed" in closed) == (True, True, True)
    name, record = rig.people.attachments(number)[-1]
    assert (name.endswith("final-record.html"), b"alice@bank.example" in record) == (True, True)
    assert (rig.people.numbers(), rig.record.get("warning")) == ([number], None)
    await rig.run(10)
    assert rig.cluster.changes == {}


async def test_a_rollback_is_possible_and_written_back(rig):
    fake = rig.fake
    rig.people.approve(await rig.submitted(), "alice")
    await rig.deployed()
    await fake.change("chg-2", await fake.release("1.1.0"), "HelmRollback")
    await fake.promote("payments-1.1.0", "production")
    await rig.run(30)
    number = rig.people.numbers()[-1]
    rig.people.approve(number, "bob")
    await rig.run(90)
    assert await fake.running("production") == {"app": "1.1.0"}
    await fake.promote(
        "payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "chg-2"}
    )
    await rig.run(60)
    assert await fake.running("production") == {"app": "1.0.0"}
    assert "Rollback in production (release payments-1.0.0) succeeded" in rig.comments(number)[-1]
    await fake.review("chg-2", outcome="BackedOut")
    await rig.run(30)
    assert rig.people.state(number) == ("Failed" if is_jira(rig.server) else "Closed")


async def test_quorum_and_segregation_of_duties_apply(rig):
    control = CONTROL | {"normal": {"approvals": [{"role": "cab", "count": 2}]}}
    await rig.fake.edit("Environment", "production", changeControl=control)
    rig.people.add_person("jo", groups=["CAB Approval"], email="jo")
    rig.people.approvals_needed = 2
    number = await rig.submitted()
    for person in ("alice", "jo"):
        rig.people.approve(number, person)
    await rig.run(60)
    assert rig.record["reading"]["approval"] == "Approved"
    assert ("ChangeControl" in rig.closed_gates, await rig.fake.running("production")) == (True, {})


@pytest.mark.parametrize("person", ["bob", "nemo"])
async def test_a_rejection_rejects_the_change(rig, person):
    rig.people.reject(await rig.submitted(), person)
    await finished(rig)
    assert rig.change["phase"] == "Rejected"
    assert rig.decisions == ([("bob@bank.example", "cab", "Rejected")] if person == "bob" else [])


async def test_an_approval_that_is_taken_back_is_withdrawn(rig):
    number = await rig.submitted(promote=False)
    rig.people.approve(number, "alice")
    await rig.until(lambda: rig.decisions)
    rig.people.request_approval(number)
    if not is_jira(rig.server):
        rig.people.find("sysapproval_approver", state="approved")[0]["state"] = "requested"
    await rig.promote()
    await rig.held_by("TicketNotApproved")
    rig.people.approve(number, "bob")
    await rig.deployed()
    assert rig.decisions == [ALICE, (*ALICE[:2], "Withdrawn"), ("bob@bank.example", "cab", "Approved")]


async def test_a_new_plan_needs_a_new_ticket(rig):
    first = await rig.submitted(promote=False)
    rig.people.approve(first, "alice")
    await rig.until(lambda: rig.decisions)
    await rig.fake.edit("Environment", "production", values={"replicas": 3})
    await rig.promote()
    await rig.held_by("TicketNotApproved")
    await rig.run(10)
    assert rig.people.numbers() == [first, rig.record["number"]]
    assert rig.people.state(first) == "Canceled"
    rig.people.approve(rig.record["number"], "alice")
    await rig.deployed()


async def test_canceling_the_change_cancels_its_ticket(rig):
    number = await rig.submitted(promote=False)
    await rig.fake.edit("ChangeRequest", "chg-1", cancel={"reason": "not needed"})
    await finished(rig)
    assert (rig.people.numbers(), rig.people.state(number)) == ([number], "Canceled")


async def test_a_ticket_that_is_taken_over_needs_an_approval_after_the_plan(rig):
    number = rig.people.raise_ticket("by hand", "bob")
    rig.people.approve(number, "alice")
    await rig.request(ticket=number, schedule=None)
    await rig.until(lambda: "warning" in rig.record)
    assert "decided before the plan was attached" in await rig.held_by("TicketNotApproved")
    assert (rig.decisions, len(rig.people.attachments(number))) == ([], 1)
    rig.people.request_approval(number)
    await rig.run(20)
    rig.people.approve(number, "alice")
    await rig.deployed()
    assert rig.people.numbers() == [number]


async def test_a_pending_ticket_can_be_taken_over_by_one_change_only(rig):
    number = rig.people.raise_ticket("by hand", "bob")
    await rig.request(ticket=number, schedule=None)
    await rig.until(lambda: "reading" in rig.record)
    await rig.fake.change("chg-2", await rig.fake.release("1.1.0"), ticket=number)
    rig.people.approve(number, "alice")
    await rig.deployed()
    other = await rig.fake.status("ChangeRequest", "chg-2")
    assert "stands for change payments/chg-1" in other["tickets"][-1]["problem"]["message"]
    assert not other.get("approvals")


async def test_an_emergency_owes_its_ticket(rig):
    rig.faults.html_status = 503
    await rig.request(emergency=True)
    await rig.step()
    await rig.fake.approve("chg-1", "erin", role="ecab")
    await rig.deployed()
    rig.faults.html_status = None
    await rig.until(lambda: any(name.startswith("result") for name in rig.record.get("reported", ())))
    (number,) = rig.people.numbers()
    assert "succeeded" in rig.comments(number)[-1]
    rig.people.approve(number, "alice")
    await rig.until(lambda: any(debt["gate"] == "Ticket" and "settledBy" in debt for debt in rig.change["debts"]))


async def test_an_unauthorized_change_opens_a_ticket(rig):
    await rig.step()
    environment = rig.fake.process.store.get(Environment, "payments", "production")
    for what in ("image differs", "replicas differ"):
        await record_findings(
            rig.fake.process.deps, environment, "payments", [UnauthorizedWrite("Deployment/app", what, "eve")]
        )
        await rig.run(20)
    (number,) = rig.people.numbers()
    assert "image differs" in rig.description(number)
    assert "by eve" in rig.comments(number)[-1]
    assert "replicas differ" in rig.comments(number)[-1]


async def test_a_standard_change_needs_nobody(rig):
    fake = rig.fake
    await test_standard.stack(fake)
    control = test_standard.CONTROLLED["changeControl"] | {"changeSystemRef": {"name": "itsm"}}
    await fake.edit("Environment", "production", changeControl=PRODUCTION["changeControl"] | control)
    await rig.install(**for_standard_changes(rig.server))
    release = await fake.release("1.0.1")
    await fake.change("chg-2", release, "HelmRollback", type="Standard", standardChangeRef={"name": "patch"})
    await fake.promote(release, "production", name="p")
    await rig.deployed()


@only_service_now
async def test_blackouts_become_freezes_that_no_outage_lifts(rig):
    def freezes():
        return [raw["spec"] for raw in rig.fake.cluster.all_raw() if raw["kind"] == "FreezeWindow"]

    async def next_import():
        await rig.step(301)
        await rig.step()

    start = datetime.fromisoformat("2026-11-24T09:00")
    schedule = rig.people.add_blackout(
        "Tuesdays", start, start + timedelta(hours=4), "Europe/Berlin", repeat_type="weekly", days_of_week="2"
    )
    await rig.install(serviceNow={"blackouts": {}})
    rig.people.approve(await rig.submitted(), "alice")
    await rig.until(lambda: "Freeze" in rig.closed_gates)
    before = freezes()
    assert before[0]["recurrence"] == {"rrule": "FREQ=WEEKLY;BYDAY=TU", "duration": "240m"}
    rig.faults.html_status = 503
    await next_import()
    assert freezes() == before
    rig.faults.html_status = None
    rig.people.unreadable.add(schedule["sys_id"])
    await next_import()
    assert [each for each in freezes() if "recurrence" in each] == before
    assert "hidden" in rig.fake.cluster.raw("ChangeSystem", ROOT, "itsm")["status"]["connector"]["warning"]["message"]
    rig.people.unreadable.clear()
    del rig.people.tables["cmn_schedule_blackout"][schedule["sys_id"]]
    await next_import()
    assert freezes() == []


@only_service_now
async def test_a_decision_is_relayed_once_after_several_conflicts(rig):
    number = await rig.submitted(promote=False)
    append, conflicts, attempts = rig.hub.append_approval, [ConflictError("chg-1")] * 4, []

    async def conflicting(change, approval):
        attempts.append(rig.fake.clock.now())
        if conflicts:
            raise conflicts.pop()
        return await append(change, approval)

    rig.hub.append_approval = conflicting
    rig.people.approve(number, "alice")
    await rig.until(lambda: rig.decisions)
    assert rig.decisions == [ALICE]
    assert attempts == [attempts[0]] * 5, "without waiting for the next reading"


@only_service_now
async def test_a_decision_that_the_api_server_refuses_is_reported_and_not_repeated_at_once(rig):
    number = await rig.submitted()
    attempts = []

    async def refusing(_change, approval):
        attempts.append(approval)
        raise RefusedError("denied request: an author cannot approve")

    rig.hub.append_approval = refusing
    rig.people.approve(number, "alice")
    await rig.until(lambda: "warning" in rig.record)
    await rig.run(30)
    assert "alice@bank.example as cab is refused: an author cannot approve" in rig.record["warning"]["message"]
    assert (len(attempts), rig.decisions, await rig.fake.running("production")) == (1, [], {})
