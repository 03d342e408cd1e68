"""Tickets that people edit, share, or return to."""

import pytest

from lockflight.api.auditrecord import AuditAction
from tests.ticket_stand_ins import is_jira
from tests.workflow import test_standard

only_jira = pytest.mark.parametrize("rig", ["Jira"], indirect=True)
only_service_now = pytest.mark.parametrize("rig", ["ServiceNow"], indirect=True)


async def taken_over(rig, **spec):
    number = rig.people.raise_ticket("by hand", "bob")
    await rig.request(ticket=number, **spec)
    await rig.until(lambda: "reading" in rig.record)
    return number


async def test_a_ticket_whose_plan_was_replaced_opens_nothing(rig):
    number = await rig.submitted()
    ((name, _),) = rig.people.attachments(number)
    if is_jira(rig.server):
        rig.people.issue(number)["attachments"].clear()
        rig.people.attach(rig.people.issue(number), name, "text/plain", b"harmless")
    else:
        rig.people.tables["sys_attachment"].clear()
        rig.people.attach("change_request", rig.record["id"], name, "text/plain", b"harmless")
    rig.people.approve(number, "alice")
    assert "removed or replaced" in await rig.held_by("TicketUnreadable")
    await rig.run(25)
    await rig.held_by("TicketUnreadable")


@only_service_now
async def test_an_approval_that_somebody_else_edits_is_not_recorded_as_taken_back(rig):
    rig.people.approve(await rig.submitted(promote=False), "alice")
    await rig.until(lambda: rig.decisions)
    rig.people.find("sysapproval_approver", state="approved")[0]["sys_updated_by"] = "admin"
    await rig.until(lambda: len(rig.decisions) == 2)
    assert "was entered by admin" in rig.change["approvals"][-1]["comment"]


@only_jira
async def test_declining_a_ticket_that_was_taken_over_rejects_the_change(rig):
    rig.people.set_state(await taken_over(rig, emergency=True), "Declined")
    await rig.run(25)
    assert rig.change["phase"] == "Rejected"


async def test_a_rejection_before_the_plan_does_not_reject_the_change(rig):
    number = rig.people.raise_ticket("by hand", "bob")
    rig.people.reject(number, "alice")
    await rig.request(ticket=number)
    await rig.run(35)
    assert (rig.change["phase"], rig.record["reading"]["approval"]) == ("Authorize", "Pending")


@only_service_now
async def test_a_change_takes_over_its_own_ticket_however_it_is_spelled(rig):
    number = await rig.submitted(promote=False)
    await rig.fake.edit("ChangeRequest", "chg-1", ticket=number.lower())
    await rig.run(20)
    assert (rig.record["number"], rig.people.state(number)) == (number, "Authorize")


@only_service_now
async def test_two_change_systems_for_one_instance_do_not_share_a_ticket(rig):
    number = await taken_over(rig, promote=False)
    raw = rig.fake.cluster.raw("ChangeRequest", "payments", "chg-1")
    raw["status"]["tickets"][0]["system"] = "other"
    raw["spec"]["hold"] = {"reason": "later"}
    await rig.fake.write(raw)
    await rig.fake.change("chg-2", await rig.fake.release("1.1.0"), ticket=number)
    await rig.run(10)
    second = await rig.fake.status("ChangeRequest", "chg-2")
    assert "stands for change payments/chg-1" in second["tickets"][-1].get("problem", {}).get("message", "")


@only_service_now
async def test_a_plan_that_comes_back_gets_a_third_ticket(rig):
    rig.people.approve(await rig.submitted(promote=False), "alice")
    await rig.until(lambda: rig.decisions)
    for values in ({"replicas": 3}, {}):
        await rig.fake.edit("Environment", "production", values=values)
        await rig.run(20)
    assert [rig.people.state(each) for each in rig.people.numbers()] == ["Canceled", "Canceled", "Authorize"]
    assert rig.change["phase"] == "Authorize"


@only_service_now
async def test_closing_a_ticket_does_not_take_its_cancellation_back(rig):
    number = await rig.submitted()
    for state in ("Canceled", "Closed"):
        rig.people.set_state(number, state)
        await rig.until(lambda state=state: rig.record["reading"]["state"] == state)
    await rig.held_by("TicketCanceled")


@only_jira
async def test_a_standard_ticket_that_is_canceled_was_not_approved(rig):
    fake = rig.fake
    await test_standard.stack(fake)
    control = test_standard.CONTROLLED["changeControl"] | {"changeSystemRef": {"name": "itsm"}}
    await fake.edit("Environment", "production", changeControl=control)
    await fake.change(
        "chg-2", await fake.release("1.0.1"), "HelmRollback", type="Standard", standardChangeRef={"name": "patch"}
    )
    await rig.step()
    rig.people.set_state(rig.people.numbers()[-1], "Canceled")
    await rig.run(20)
    reading = (await fake.status("ChangeRequest", "chg-2"))["tickets"][-1]["reading"]
    assert (reading["stage"], reading["approval"]) == ("Canceled", "Pending")
    assert [each.spec.facts["event"] for each in fake.records(AuditAction.TICKET_UPDATED)] == ["Opened", "Canceled"]
