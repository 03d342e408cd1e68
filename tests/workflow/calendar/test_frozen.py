"""Trains and schedules inside freezes, and freezes without effect, are reported."""

from datetime import timedelta
from typing import Any

from tests.workflow.bank import Bank
from tests.workflow.world import PRODUCTION, FakeWorld

FOUR_WEEKLY = {"timeZone": "Europe/Berlin", "sprint": {"start": "2026-11-02"}}
YEAR_END = {
    "reason": "Year end",
    "timeZone": "Europe/Berlin",
    "start": "2026-12-18T18:00:00",
    "end": "2027-01-05T00:00:00",
}
MOVED = {"movedTrains": [{"name": "2026.13", "production": "2027-01-07T09:00:00", "reason": "year end"}]}


async def condition(world: FakeWorld, kind: str, name: str, wanted: str) -> dict[str, Any]:
    rows = (await world.status(kind, name))["conditions"]
    found: dict[str, Any] = next((row for row in rows if row["type"] == wanted), {})
    return found


async def test_a_train_inside_a_freeze_is_reported_on_both_until_it_is_moved(fake: FakeWorld) -> None:
    await fake.environment("production", {**PRODUCTION, "calendarRef": {"name": "four-weekly"}})
    await fake.create("ReleaseCalendar", "four-weekly", FOUR_WEEKLY)
    await fake.settle()
    assert await condition(fake, "ReleaseCalendar", "four-weekly", "TrainsFrozen") == {}
    await fake.create("FreezeWindow", "year-end", YEAR_END)
    await fake.settle()
    for kind, name in (("ReleaseCalendar", "four-weekly"), ("FreezeWindow", "year-end")):
        found = await condition(fake, kind, name, "TrainsFrozen")
        assert found["status"] == "True"
        assert "train 2026.13 (production from 2026-12-29 09:00 to" in found["message"]
        assert "lies inside freeze payments/year-end" in found["message"]
    assert "TrainInsideFreeze" in fake.events.reasons
    await fake.edit("ReleaseCalendar", "four-weekly", **MOVED)
    await fake.settle()
    for kind, name in (("ReleaseCalendar", "four-weekly"), ("FreezeWindow", "year-end")):
        assert (await condition(fake, kind, name, "TrainsFrozen"))["status"] == "False"


async def test_a_freeze_of_an_unknown_environment_is_not_ready(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    await fake.create("FreezeWindow", "typo", {**YEAR_END, "environments": {"names": ["productoin"]}})
    await fake.settle()
    found = await condition(fake, "FreezeWindow", "typo", "Ready")
    assert (found["status"], found["reason"]) == ("False", "EnvironmentUnknown")
    assert "there is no environment productoin" in found["message"]
    assert "did you mean production?" in found["message"]
    await fake.environment("productoin", {**PRODUCTION, "promotesFrom": []})
    await fake.settle()
    assert (await condition(fake, "FreezeWindow", "typo", "Ready"))["status"] == "True"


async def test_a_schedule_inside_a_freeze_is_reported_before_it_begins(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    await fake.create("FreezeWindow", "year-end", YEAR_END)
    await fake.settle()
    release = await fake.release("1.0.0")
    inside = {"start": "2026-12-20T09:00:00Z", "end": "2026-12-20T12:00:00Z"}
    across = {"start": "2027-01-04T09:00:00Z", "end": "2027-01-06T12:00:00Z"}
    await fake.change("inside", release, schedule=inside)
    await fake.change("across", release, schedule=across)
    await fake.settle()
    status = await fake.status("ChangeRequest", "inside")
    (row,) = status["freezes"]
    assert (row["freeze"], row["environment"], row["closesSchedule"]) == ("payments/year-end", "production", True)
    assert "its schedule lies inside freeze payments/year-end for production: move spec.schedule" in status["waitsFor"]
    await fake.approve("inside")
    await fake.settle()
    assert "lies inside freeze" in (await fake.status("ChangeRequest", "inside"))["waitsFor"]
    other = await fake.status("ChangeRequest", "across")
    assert [row["closesSchedule"] for row in other["freezes"]] == [False]
    assert "lies inside" not in other["waitsFor"]


async def test_a_schedule_before_the_end_of_the_lead_time_is_reported_at_once(fake: FakeWorld) -> None:
    await fake.create(
        "ReleaseCalendar", "board", {"timeZone": "Europe/Berlin", "cab": {"minLeadTime": {"Normal": "3d"}}}
    )
    await fake.environment("production", {**PRODUCTION, "calendarRef": {"name": "board"}})
    release, start = await fake.release("1.0.0"), fake.clock.now()
    for name, days in (("early", 2), ("late", 4)):
        schedule = {"start": f"{start:%Y-%m-%dT%H:%M:%SZ}", "end": f"{start + timedelta(days=days):%Y-%m-%dT%H:%M:%SZ}"}
        await fake.change(name, release, schedule=schedule)
    await fake.settle()
    words = "its schedule ends before the lead time of production does, "
    assert words in (await fake.status("ChangeRequest", "early"))["waitsFor"]
    assert words not in (await fake.status("ChangeRequest", "late"))["waitsFor"]


async def test_a_release_follows_its_moved_train(fake: FakeWorld) -> None:
    await fake.create("ReleaseCalendar", "four-weekly", FOUR_WEEKLY)
    await fake.environment("production", {**PRODUCTION, "calendarRef": {"name": "four-weekly"}})
    promotion = await fake.promote(await fake.release("1.0.0"), "production")
    await fake.settle()
    await fake.edit("ReleaseCalendar", "four-weekly", **MOVED)
    await fake.settle()
    (row,) = (await fake.status("Release", "payments-1.0.0"))["trains"]
    assert (row["name"], row["production"], row["moved"]) == ("2026.13", "2027-01-07T08:00:00Z", True)
    await fake.advance(days=28)
    assert await fake.gate(promotion, "Cadence") == "TrainNotDue"
    await fake.advance(days=9)
    assert await fake.gate(promotion, "Cadence") == "Passed"


async def test_a_calendar_without_sprints_lets_releases_start_without_a_train(fake: FakeWorld) -> None:
    window = {"name": "days", "types": ["Normal"], "rrule": "FREQ=DAILY;BYHOUR=8", "duration": "10h"}
    await fake.create("ReleaseCalendar", "windows", {"timeZone": "Europe/Berlin", "changeWindows": [window]})
    await fake.environment("production", {**PRODUCTION, "calendarRef": {"name": "windows"}})
    release = await fake.release("1.0.0")
    await fake.change("chg", release)
    promotion = await fake.promote(release, "production")
    await fake.settle()
    assert await fake.gate(promotion, "Cadence") == "NotApplicable"
    status = await fake.status("ReleaseCalendar", "windows")
    assert "trains" not in status
    await fake.approve("chg")
    await fake.settle()
    assert await fake.running("production") == {"app": "1.0.0"}


async def test_the_next_free_slot_after_a_conflict_is_outside_freezes(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    await fake.create("FreezeWindow", "year-end", YEAR_END)
    release = await fake.release("1.0.0")
    for name in ("one", "two"):
        await fake.change(name, release, schedule={"start": "2026-12-18T14:00:00Z", "end": "2026-12-18T17:00:00Z"})
    await fake.settle()
    for name in ("one", "two"):
        slot = (await fake.status("ChangeRequest", name))["nextFreeSlot"]
        assert slot == {"start": "2027-01-04T23:00:00Z", "end": "2027-01-05T02:00:00Z"}, "when the freeze has ended"


async def test_the_freeze_of_a_stack_says_so_when_a_train_is_moved_into_it() -> None:
    bank = Bank()
    await bank.settle()
    audit = {
        "reason": "Audit",
        "timeZone": "Europe/Berlin",
        "start": "2027-02-01T00:00:00",
        "end": "2027-02-06T00:00:00",
    }
    await bank.create("FreezeWindow", "audit", {**audit, "environments": {"names": ["production"]}})
    await bank.settle()
    assert await condition(bank, "FreezeWindow", "audit", "TrainsFrozen") == {}
    moved = {"name": "2027.01", "production": "2027-02-02T09:00:00", "reason": "Test"}
    await bank.edit_rule("ReleaseCalendar", "four-weekly", movedTrains=[moved])
    found = await condition(bank, "FreezeWindow", "audit", "TrainsFrozen")
    assert found["status"] == "True"
    assert "train 2027.01" in found["message"]
    assert "! train 2027.01" in bank.read("train", "2027.01").stdout
