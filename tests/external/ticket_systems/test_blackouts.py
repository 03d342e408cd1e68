"""Blackouts that lie in other schedules, or cannot be read."""

from datetime import datetime, timedelta

import pytest

from lockflight.insight.upgrade import findings as upgrade
from lockflight.ports.errors import RefusedError, UnreachableError
from tests.external.ticket_systems.rig import approved
from tests.fakes.clock import START
from tests.workflow.test_standard import PATTERN
from tests.workflow.world import ROOT

pytestmark = pytest.mark.parametrize("rig", ["ServiceNow"], indirect=True)
DAY = timedelta(days=1)


def freezes(rig):
    return [raw for raw in rig.fake.cluster.all_raw() if raw["kind"] == "FreezeWindow"]


async def next_import(rig):
    await rig.step(301)
    await rig.step()


@pytest.mark.parametrize("table", ["cmn_schedule_blackout", "cmn_schedule_span", "cmn_other_schedule"])
async def test_unreadable_blackouts_close_the_gate_until_they_are_read(rig, table):
    rig.people.add_blackout("Last year", START - 300 * DAY, START - 299 * DAY)
    rig.people.unreadable.add(table)
    await rig.install(serviceNow={"blackouts": {}})
    await approved(rig)
    await rig.promote()
    await rig.run(10)
    assert table in rig.closed_gates["Freeze"][1]
    rig.people.unreadable.clear()
    await rig.deployed()
    assert freezes(rig) == []


async def test_what_is_exempt_from_blackouts_is_exempt_from_unreadable_ones(rig):
    rig.people.unreadable.add("cmn_schedule_blackout")
    await rig.install(serviceNow={"blackouts": {"exempt": {"changeTypes": ["Emergency"]}}})
    await rig.request(emergency=True)
    await rig.step()
    await rig.fake.approve("chg-1", "erin", role="ecab")
    await rig.deployed()
    assert len(freezes(rig)) == 1
    await rig.install()
    await rig.run(10)
    assert freezes(rig) == []


async def test_a_lifted_freeze_only_comes_back_with_the_next_failure(rig):
    rig.people.unreadable.add("cmn_schedule_blackout")
    await rig.install(serviceNow={"blackouts": {}})
    await rig.step()
    await rig.restart()
    await next_import(rig)
    (freeze,) = freezes(rig)
    await rig.fake.write(freeze | {"spec": freeze["spec"] | {"lift": {"reason": "I have looked"}}})
    await next_import(rig)
    assert len(freezes(rig)) == 1
    for unreadable in (set(), {"cmn_schedule_blackout"}):
        rig.people.unreadable = unreadable
        await next_import(rig)
    assert sorted("lift" in each["spec"] for each in freezes(rig)) == [False, True]


async def test_upgrade_check_says_what_will_close(rig):
    def found():
        installation = upgrade.InstalledVersion(
            root=ROOT, stored=[(each.dump(), each) for each in rig.fake.cluster.everything()]
        )
        findings = upgrade.findings(installation, "1.0.0", START)
        return {each.reason: each.level for each in findings if each.reason.startswith(("Blackouts", "Standard"))}

    assert found() == {}
    await rig.install(serviceNow={"blackouts": {}})
    assert found() == {"BlackoutsNotImported": "Info"}
    rig.people.unreadable.add("cmn_schedule_span")
    rig.people.add_blackout("Year end", START, START + DAY)
    spec = {"title": "Patch", "pattern": PATTERN, "securityImpact": "none", "validUntil": "2099-12-31"}
    await rig.fake.create("StandardChange", "patch", spec)
    await rig.step()
    assert found() == {"BlackoutsNotImported": "Attention", "StandardTemplateMissing": "Attention"}


async def test_a_hidden_schedule_that_is_not_chosen_closes_nothing(rig):
    rig.people.add_blackout("Ours", START + 9 * DAY, START + 10 * DAY)
    rig.people.unreadable.add(rig.people.add_blackout("Theirs", START, START + DAY)["sys_id"])
    await rig.install(serviceNow={"blackouts": {"names": ["Ours"]}})
    await rig.run(10)
    assert [each["spec"]["reason"] for each in freezes(rig)] == ["Blackout in ServiceNow: Ours"]
    assert "warning" not in rig.fake.cluster.raw("ChangeSystem", ROOT, "itsm")["status"]["connector"]


@pytest.mark.parametrize(("is_readable", "days"), [(True, ["5FR"]), (False, ["-1FR", "1FR"])])
async def test_without_the_property_for_fifth_weekdays_every_day_that_it_could_mean_is_frozen(rig, is_readable, days):
    friday = datetime.fromisoformat("2026-10-30T09:00")
    rig.people.add_blackout("Month end", friday, friday + timedelta(hours=1), repeat_type="monthly", monthly_type="nth")
    rig.people.add("sys_properties", {"name": "glide.schedules.fifth", "value": "strict"})
    rig.people.unreadable = set() if is_readable else {"sys_properties"}
    await rig.install(serviceNow={"blackouts": {}})
    await rig.step()
    rules = sorted(each["spec"]["recurrence"]["rrule"] for each in freezes(rig))
    assert rules == [f"FREQ=MONTHLY;BYDAY={each}" for each in days]


async def test_parents_and_children_count_even_in_a_circle(rig):
    people = rig.people
    own = people.add_blackout("Own", START + 9 * DAY, START + 10 * DAY, "Asia/Tokyo")
    others = {
        name: people.add("cmn_schedule", {"name": name}) for name in ("Parent", "Child", "Grandchild", "Excluded")
    }
    for schedule in others.values():
        times = {"start_date_time": "20270301T000000", "end_date_time": "20270301T235959"}
        people.add("cmn_schedule_span", {"schedule": schedule["sys_id"], **times})
    own["parent"] = others["Parent"]["sys_id"]
    for schedule, child, kind in (
        (own, others["Child"], "include"),
        (others["Child"], others["Grandchild"], "include"),
        (others["Grandchild"], own, "include"),
        (own, others["Excluded"], "exclude"),
    ):
        people.add(
            "cmn_other_schedule", {"schedule": schedule["sys_id"], "child_schedule": child["sys_id"], "type": kind}
        )
    await rig.install(serviceNow={"blackouts": {}})
    await rig.step()
    found = sorted((each["spec"]["reason"].split()[-1], each["spec"]["timeZone"]) for each in freezes(rig))
    assert found == [(name, "Asia/Tokyo") for name in ("Child", "Grandchild", "Own", "Parent")]


async def test_a_restart_does_not_replace_a_lifted_freeze(rig):
    rig.people.unreadable.add("cmn_schedule_blackout")
    await rig.install(serviceNow={"blackouts": {}})
    await rig.step()
    (freeze,) = freezes(rig)
    await rig.fake.write(freeze | {"spec": freeze["spec"] | {"lift": {"reason": "I have looked"}}})
    await rig.restart()
    await next_import(rig)
    assert len(freezes(rig)) == 1
    rig.people.unreadable.clear()
    await next_import(rig)
    await rig.restart()
    rig.people.unreadable.add("cmn_schedule_blackout")
    await rig.step()
    assert len(freezes(rig)) == 2


def fail_to_create_freezes(rig, error):
    def around(what, write):
        if isinstance(what, dict) and what.get("kind") == "FreezeWindow":
            raise error
        return write()

    rig.hub.around = around


@pytest.mark.parametrize("error", [RefusedError("exceeded quota"), UnreachableError("the webhook does not answer")])
async def test_a_blackout_whose_freeze_cannot_be_created_closes_the_gate(rig, error):
    number = await approved(rig)
    fail_to_create_freezes(rig, error)
    rig.people.add_blackout("Today", START - DAY, START + DAY)
    await rig.install(serviceNow={"blackouts": {}})
    await rig.promote()
    assert str(error) in await rig.held_by("TicketUnreadable")
    rig.people.hold(number)
    await rig.held_by("TicketOnHold")
    rig.people.hold(number, held=False)
    rig.people.tables["cmn_schedule_span"].clear()
    await rig.deployed()


async def test_a_freeze_that_cannot_be_created_closes_nothing_long_before_it_starts(rig):
    fail_to_create_freezes(rig, RefusedError("exceeded quota"))
    rig.people.add_blackout("Next week", START + 7 * DAY, START + 8 * DAY)
    await rig.install(serviceNow={"blackouts": {}})
    await approved(rig)
    await rig.promote()
    await rig.deployed()
    assert "exceeded quota" in rig.system["status"]["connector"]["warning"]["message"]


async def test_a_freeze_that_cannot_be_deleted_keeps_no_other(rig):
    for name in ("First", "Second"):
        rig.people.add_blackout(name, START + 7 * DAY, START + 8 * DAY)
    await rig.install(serviceNow={"blackouts": {}})
    await rig.step()
    refused = []

    def around(what, write):
        if isinstance(what, tuple) and refused in ([], [what]):
            refused[:] = [what]
            raise RefusedError(what)
        return write()

    rig.hub.around = around
    rig.people.tables["cmn_schedule_span"].clear()
    await next_import(rig)
    assert len(freezes(rig)) == 1
