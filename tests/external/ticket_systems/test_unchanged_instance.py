"""The defaults work with a change system as it is delivered, or a message names the cause."""

from datetime import timedelta

import pytest

from lockflight.api.environment import Environment
from lockflight.policy.changes.unauthorized import UnauthorizedWrite
from lockflight.workflow.targets.access.unauthorized import record_findings
from tests.external.ticket_systems.rig import CONTROL, approved
from tests.external.ticket_systems.test_life import finished
from tests.workflow import test_standard

only_service_now = pytest.mark.parametrize("rig", ["ServiceNow"], indirect=True)
GERMAN = {"New": "Neu", "Assess": "Bewerten", "Authorize": "Scheduled", "Scheduled": "Geplant", "Closed": "Geschlossen"}
"""One label is the English one of another state."""


async def patch_release(rig, **spec):
    """A change of low risk: 1.0.1 follows 1.0.0."""
    fake = rig.fake
    await test_standard.stack(fake)
    control = CONTROL | test_standard.CONTROLLED["changeControl"] | {"normal": CONTROL["normal"]}
    await fake.edit("Environment", "production", changeControl=control)
    release = await fake.release("1.0.1")
    await fake.change("chg-low", release, "HelmRollback", **spec)
    await fake.promote(release, "production", name="p")
    await rig.run(15)


def requests(rig):
    return sum(each.writes or "nextstates" in each.path for each in rig.server.exchanges)


@only_service_now
async def test_a_patch_release_reaches_the_board_in_any_language_and_says_its_true_risk(rig):
    rig.people.translations = GERMAN
    await patch_release(rig)
    (number,) = rig.people.numbers()
    assert (await rig.fake.status("ChangeRequest", "chg-low"))["risk"]["effective"] == "Low"
    assert "alice" in rig.people.asked(number)
    assert "Lockflight rates the risk as Low" in rig.description(number)
    rig.people.approve(number, "alice")
    await rig.deployed()


@only_service_now
async def test_the_gate_says_that_only_a_manager_was_asked(rig):
    rig.people.add_person("mia", email="mia@bank.example")
    rig.people.set_manager("Change Management", "mia")
    await rig.install(serviceNow={"risks": {"low": "4"}})
    await patch_release(rig)
    (number,) = rig.people.numbers()
    assert rig.people.asked(number) == ["mia"]
    rig.people.approve(number, "mia")
    await rig.run(20)
    assert f"ticket {number} is approved and asks nobody else" in rig.closed_gates["ChangeControl"][1]


async def test_the_gate_says_that_the_ticket_has_not_waited_for_the_quorum(rig):
    control = CONTROL | {"normal": {"approvals": [{"role": "cab", "count": 2}]}}
    await rig.fake.edit("Environment", "production", changeControl=control)
    number = await rig.submitted()
    assert "asks nobody else" not in rig.closed_gates["ChangeControl"][1]
    rig.people.approve(number, "alice")
    await rig.run(20)
    (condition,) = [each for each in rig.change["conditions"] if each["type"] == "Approved"]
    for message in (rig.closed_gates["ChangeControl"][1], condition["message"]):
        assert "approve the change in Lockflight" in message
        assert "wait for 2 from cab" in message
    assert "lockflight -n payments approve chg-1 --role cab" in rig.change["nextSteps"][0]["command"]
    await rig.fake.approve("chg-1", "bob")
    await rig.deployed()


@only_service_now
async def test_approvers_without_a_license_see_the_difference(rig):
    await rig.install(pagesUrl="https://lockflight.bank.example/")
    seen = rig.people.seen_by_approvers(await rig.submitted())
    assert "Deployment" in seen["implementation_plan"]
    assert rig.change["plans"][0]["digest"] in seen["implementation_plan"]
    assert "https://lockflight.bank.example/changes/payments/chg-1" in seen["description"]


@only_service_now
async def test_an_account_that_may_not_write_the_implementation_plan_keeps_working(rig):
    rig.faults.dropped_fields = {"implementation_plan"}
    await approved(rig)


@only_service_now
async def test_a_slow_flow_does_not_cost_the_technical_approval(rig):
    rig.people.flow_delay = timedelta(seconds=20)
    rig.people.add_person("tess", groups=["Change Management"], email="tess@bank.example")
    number = await rig.submitted()
    assert (rig.people.state(number), rig.people.asked(number)) == ("Assess", ["tess"])


@only_service_now
async def test_a_standard_change_needs_a_template_and_waits_for_its_flow(rig):
    rig.people.flow_delay = timedelta(seconds=20)
    await patch_release(rig, type="Standard", standardChangeRef={"name": "patch"})
    assert ("serviceNow.standardTemplate" in rig.closed_gates["Ticket"][1], rig.people.numbers()) == (True, [])
    await rig.install(serviceNow={"standardTemplate": rig.people.template})
    await rig.run(15)
    assert [change["state"] for change in rig.people.tables["change_request"].values()] == ["-5"]
    await rig.deployed()


@only_service_now
@pytest.mark.parametrize("tells_conditions", [True, False])
async def test_an_open_task_is_named_once(rig, tells_conditions):
    rig.people.tells_conditions = tells_conditions
    number = await rig.submitted()
    task = rig.people.add_task(number, "Tell the help desk")
    rig.people.approve(number, "alice")
    await rig.deployed()
    await rig.run(10)
    await rig.fake.review("chg-1")
    await finished(rig)
    assert (rig.people.state(number), task["number"] in rig.record["warning"]["message"]) == ("Review", True)
    before = requests(rig)
    await rig.step(600)
    await rig.step()
    assert requests(rig) == before


@only_service_now
async def test_the_ticket_of_an_unauthorized_change_is_approved_into_its_review(rig):
    await rig.step()
    environment = rig.fake.process.store.get(Environment, "payments", "production")
    await record_findings(
        rig.fake.process.deps, environment, "payments", [UnauthorizedWrite("Deployment/app", "image", "eve")]
    )
    await rig.run(10)
    (number,) = rig.people.numbers()
    rig.people.approve(number, "alice")
    await rig.run(20)
    ((record,),) = [change.status.tickets for change in rig.cluster.changes.values()]
    assert (record.reading.state, record.reading.approval, rig.worker.failing_tasks) == ("Review", "Approved", 0)


@only_service_now
async def test_a_canceled_ticket_that_takes_no_notes_is_given_up(rig):
    number = await rig.submitted(promote=False)
    rig.people.cancel(number)
    await rig.fake.edit("ChangeRequest", "chg-1", cancel={"reason": "not needed"})
    await finished(rig)
    assert f"{number} is in state Canceled" in rig.record["warning"]["message"]


@only_service_now
async def test_the_last_report_waits_for_a_right_that_is_missing(rig):
    number = await rig.submitted(promote=False)
    rig.faults.read_only = True
    await rig.fake.edit("ChangeRequest", "chg-1", cancel={"reason": "not needed"})
    await rig.run(15)
    rig.faults.read_only = False
    await finished(rig)
    assert (rig.people.state(number), rig.record.get("warning")) == ("Canceled", None)


@pytest.mark.parametrize("was_deployed", [False, True])
async def test_a_deleted_ticket_is_given_up_when_its_change_has_ended(rig, was_deployed):
    number = await approved(rig)
    if was_deployed:
        await rig.promote()
        await rig.deployed()
    rig.people.delete(number)
    await rig.run(20)
    assert "finished" not in rig.record["reported"]
    if was_deployed:
        await rig.fake.review("chg-1")
    else:
        await rig.fake.edit("ChangeRequest", "chg-1", cancel={"reason": "not needed"})
    await finished(rig)
    await rig.step()
    assert ("does not have the ticket" in rig.record["warning"]["message"], rig.worker.failing_tasks) == (True, 0)


@only_service_now
async def test_a_draft_may_be_named_by_its_label(rig):
    await rig.install(states={"draft": ["New"]})
    assert "alice" in rig.people.asked(await rig.submitted())
