"""Each fault closes the gate with a reason, loses nothing, and ends without anybody touching the cluster."""

import copy
from datetime import timedelta

import pytest

from lockflight.connector.writer import UNDER_WAY
from tests.external.ticket_systems.rig import approved
from tests.fakes.clock import START
from tests.ticket_stand_ins import HOSTILE, LOGIN, is_jira

HOUR = timedelta(hours=1)


async def recovers(rig, number):
    await rig.deployed()
    assert (rig.people.numbers()[0], len(rig.change["tickets"]), len(rig.decisions)) == (number, 1, 1)


OUTAGES = {
    "expired credentials": ("expired", True, "renew them in the Secret"),
    "status 429": ("limited_until", START + timedelta(minutes=3), "rate limit"),
    "login page": ("html_status", 200, "web page"),
    "maintenance page": ("html_status", 503, "web page"),
}


@pytest.mark.parametrize("outage", OUTAGES)
async def test_an_outage_after_the_approval(rig, outage):
    fault, value, message = OUTAGES[outage]
    number, before = await approved(rig), getattr(rig.faults, fault)
    setattr(rig.faults, fault, value)
    await rig.promote()
    assert message in await rig.held_by("ChangeSystemUnavailable")
    setattr(rig.faults, fault, before)
    await recovers(rig, number)


@pytest.mark.parametrize("outage", OUTAGES)
async def test_an_outage_before_the_ticket_exists(rig, outage):
    fault, value, message = OUTAGES[outage]
    before = getattr(rig.faults, fault)
    await rig.step()
    setattr(rig.faults, fault, value)
    await rig.request()
    assert message in await rig.held_by("ChangeSystemUnavailable")
    setattr(rig.faults, fault, before)
    await rig.until(lambda: "submitted" in rig.record.get("reported", ()), UNDER_WAY * 2)
    (number,) = rig.people.numbers()
    rig.people.approve(number, "alice")
    await recovers(rig, number)


async def test_a_missing_secret_and_a_renewed_one(rig):
    number = await approved(rig)
    rig.hub.login = None
    await rig.run(65)
    await rig.promote()
    assert "connector.secretNames" in await rig.held_by("ChangeSystemUnavailable")
    rig.hub.login = LOGIN | {"password": b"old"}
    await rig.run(20)
    assert "renew them" in rig.system["status"]["connector"]["problem"]["message"]
    rig.hub.login = LOGIN
    await recovers(rig, number)


async def test_short_and_empty_pages(rig):
    rig.faults.max_page, rig.faults.empty_pages, rig.people.approvals_needed = 1, True, 2
    number = await rig.submitted()
    for person in ("alice", "bob"):
        rig.people.approve(number, person)
    await rig.deployed()
    assert len(rig.decisions) == 2


async def test_an_ignored_filter_relays_no_foreign_approval(rig):
    number = await rig.submitted()
    rig.people.approve(rig.people.raise_ticket("somebody else's", "bob"), "bob")
    rig.faults.ignored_filters = {"*"}
    message = await rig.held_by("ChangeSystemUnavailable")
    assert ("do not match" if is_jira(rig.server) else "ignores a filter") in message
    assert rig.decisions == []
    rig.faults.ignored_filters = set()
    rig.people.approve(number, "alice")
    await recovers(rig, number)


async def test_dropped_fields(rig):
    field = "customfield_10050" if is_jira(rig.server) else "backout_plan"
    rig.faults.dropped_fields = {field}
    await rig.request()
    assert field in await rig.held_by("TicketUnreadable")
    await rig.run(60)
    rig.faults.dropped_fields = set()
    await rig.until(lambda: "submitted" in rig.record.get("reported", ()))
    (number,) = rig.people.numbers()
    rig.people.approve(number, "alice")
    await recovers(rig, number)


async def test_an_approver_without_a_known_name(rig):
    number = await rig.submitted()
    rig.people.approve(number, "nemo")
    await rig.until(lambda: "warning" in rig.record)
    await rig.run(60)
    assert (rig.decisions, await rig.fake.running("production")) == ([], {})
    message = " ".join(message for _, message in rig.closed_gates.values())
    assert "name its person in spec.people" in message
    account = rig.record["warning"]["message"].split()[2]
    await rig.install(people=[{"account": account, "person": "nemo@bank.example"}])
    await recovers(rig, number)


EDITS = {
    "unknown state": ("TicketStateUnknown", lambda people, number: people.set_state(number, "Legal review")),
    "deleted": ("TicketUnreadable", lambda people, number: people.delete(number)),
    "canceled": ("TicketCanceled", lambda people, number: people.cancel(number)),
    "on hold": ("TicketOnHold", lambda people, number: people.hold(number)),
    "postponed": ("TicketNotDue", lambda people, number: people.reschedule(number, START + HOUR, START + 2 * HOUR)),
    "over": ("TicketDatesInvalid", lambda people, number: people.reschedule(number, START - 2 * HOUR, START - HOUR)),
}


@pytest.mark.parametrize("edit", EDITS)
async def test_a_ticket_that_is_edited_right_before_the_promotion(rig, edit):
    reason, change = EDITS[edit]
    number = await approved(rig)
    before = copy.deepcopy(rig.people.stored())
    rig.people.search_lag = HOUR
    change(rig.people, number)
    await rig.promote()
    await rig.held_by(reason)
    for name, records in rig.people.stored().items():
        if isinstance(records, dict):
            records.update(before[name])
    await recovers(rig, number)


@pytest.mark.parametrize("rig", ["Jira"], indirect=True)
async def test_a_ticket_that_is_moved_to_another_project(rig):
    number = await approved(rig)
    rig.people.move(number, "HR")
    await rig.promote()
    assert "not in the service project ITSM" in await rig.held_by("TicketUnreadable")
    rig.people.move(number, "ITSM")
    await rig.deployed()


async def test_a_lost_answer_creates_no_second_ticket(rig):
    rig.people.search_lag, rig.faults.lost_answers = HOUR, 1
    number = await rig.submitted()
    assert rig.people.numbers() == [number]


async def test_results_wait_until_they_can_be_written(rig):
    number = await approved(rig)
    rig.faults.read_only = True
    await rig.promote()
    await rig.deployed()
    await rig.run(30)
    assert rig.record["warning"]["reason"] == "NotWrittenBack"
    rig.faults.read_only = False
    await rig.until(lambda: len(rig.comments(number)) == 2)


async def test_titles_stay_text(rig):
    number = await rig.submitted(title=HOSTILE, reason=f"{HOSTILE}\nPlan: another")
    assert rig.people.title(number).startswith("x^ORactive=true")
    assert not is_jira(rig.server) or not rig.people.active_markup(number)
    rig.people.approve(number, "alice")
    await recovers(rig, number)
