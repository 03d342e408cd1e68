"""A critical date counts before it is approved, and where no calendar is followed, but only for planned work."""

import pytest

from tests.workflow.calendar.test_unplaced_stops import PROMOTION, before_upgrade, put, say, ship
from tests.workflow.company import live
from tests.workflow.fixes import candidate_approved, emergency_is_live
from tests.workflow.world import PRODUCTION, ROOT, FakeWorld

CLOSING = {"name": "closing", "date": "12-01", "tiers": ["Production"], "freeze": {"before": "2d", "after": "2d"}}
AUDIT = {"name": "audit", "date": "2027-02-23"}


def calendar(*dates):
    return {"timeZone": "UTC", "criticalDates": list(dates)}


@pytest.fixture
async def world():
    world = FakeWorld()
    await world.environment("production", PRODUCTION)
    await world.release("1.0.0")
    await world.settle()
    return world


@pytest.mark.parametrize("namespace", [ROOT, "payments"])
async def test_a_date_for_a_tier_freezes_an_environment_that_follows_no_calendar(world, namespace):
    await put(world, "ReleaseCalendar", namespace, "company", calendar(CLOSING))
    assert not await ship(world)
    assert await world.gate(PROMOTION, "Freeze") == "FreezeActive"
    assert "Freeze: closing" in (await say(world, "calendar")).output
    await world.advance(days=3)
    assert await world.running("production") == {"app": "1.0.0"}


@pytest.mark.parametrize(
    ("namespace", "dates"),
    [
        ("cards", [CLOSING]),
        (ROOT, [CLOSING | {"tiers": ["UAT"]}]),
        (ROOT, [CLOSING | {"tiers": []}, CLOSING | {"name": "summer", "date": "07-01"}]),
    ],
)
async def test_a_date_of_another_stack_of_another_tier_or_without_tiers_does_not(world, namespace, dates):
    await put(world, "ReleaseCalendar", namespace, "company", calendar(*dates))
    assert await ship(world)


async def test_an_environment_that_follows_a_calendar_gets_only_its_dates(world):
    await put(world, "ReleaseCalendar", ROOT, "company", calendar(CLOSING))
    await put(world, "ReleaseCalendar", ROOT, "own", calendar())
    await world.edit("Environment", "production", calendarRef={"name": "own"})
    assert await ship(world)


async def test_a_date_counts_before_the_watch_reports_it(world):
    await world.change("chg", "payments-1.0.0")
    await world.promote("payments-1.0.0", "production")
    await world.settle()
    await world.approve("chg")
    await world.watch()
    world.cluster.put(
        {"kind": "ReleaseCalendar", "metadata": {"name": "c", "namespace": ROOT}, "spec": calendar(CLOSING)}
    )
    await world.process.settle()
    assert await world.running("production") == {}


async def add_dates(company, *dates, **more):
    stored = company.cluster.raw("ReleaseCalendar", ROOT, "releases")["spec"]["criticalDates"]
    others = [each for each in stored if each["name"] != "audit"]
    await company.edit_rule("ReleaseCalendar", "releases", criticalDates=[*others, *dates], **more)


@pytest.mark.parametrize(
    ("approved", "edited", "more"),
    [
        pytest.param([], [AUDIT], {}, id="new"),
        pytest.param([], [AUDIT], {"timeZone": "Nowhere/Land"}, id="in an invalid edit"),
        pytest.param(
            [AUDIT | {"date": "2027-02-22"}],
            [AUDIT | {"date": "2027-02-22", "freeze": {"after": "1d"}}],
            {},
            id="wider",
        ),
        pytest.param([AUDIT], [AUDIT | {"exempt": {"changeTypes": ["Normal"]}}], {}, id="narrower"),
        pytest.param([AUDIT], [], {}, id="removed"),
    ],
)
async def test_the_dates_of_both_versions_count_while_an_edit_waits(tmp_path, approved, edited, more):
    company = await live(tmp_path)
    await candidate_approved(company)
    await add_dates(company, *approved)
    await company.approve_rules()
    await add_dates(company, *edited, **more)
    await company.until("2027-02-23")
    assert await company.gate("payments-1.1.0-production", "Freeze") == "FreezeActive"
    assert "Freeze: audit" in await company.run("jo", "calendar")


async def test_a_new_date_ends_with_the_rejection_of_its_edit(tmp_path):
    company = await live(tmp_path)
    await candidate_approved(company)
    await add_dates(company, AUDIT)
    await company.until("2027-02-23")
    assert "in an edit that waits for approval" in await company.run("jo", "why payments-1.1.0-production")
    await company.run("carl", f"-n {ROOT} rule reject lfcal/releases --role cab --comment 'No audit'")
    await company.advance(minutes=5)
    assert await company.running("production") == {"app": "1.1.0"}


async def test_a_date_that_waits_for_approval_stops_no_emergency(tmp_path):
    company = await live(tmp_path)
    await add_dates(company, AUDIT | {"date": "2027-02-01"})
    await emergency_is_live(company)


@pytest.mark.parametrize(("date", "count"), [(CLOSING, 1), (CLOSING | {"date": "2026-03-01"}, 0), (AUDIT, 0)])
async def test_an_upgrade_lists_the_environments_that_will_get_a_date(world, date, count):
    await put(world, "ReleaseCalendar", ROOT, "company", calendar(date))
    for options in ((), ("-n", "payments")):
        found = [each["subject"] for each in await before_upgrade(world, *options) if "(closing)" in each["message"]]
        assert found == ["Environment production"] * count


async def test_an_upgrade_lists_a_date_that_waits_for_approval(tmp_path):
    company = await live(tmp_path)
    await add_dates(company, AUDIT | {"tiers": ["Production"]})
    (finding,) = (each for each in await before_upgrade(company) if each["reason"] == "FreezeActive")
    assert "(audit) will stop planned work in it, although their edit is not approved" in finding["message"]
    await company.approve_rules()
    assert not [each for each in await before_upgrade(company) if each["reason"] == "FreezeActive"]
