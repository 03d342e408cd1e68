"""Which train a release gets."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

from lockflight.api.promotion import Phase
from lockflight.workflow.rules import approvals
from tests.unit.policy import builders as b
from tests.unit.workflow.gather.installation import NEW, cases, with_meta, with_status
from tests.unit.workflow.gather.test_rule_objects import BASELINE, CALENDAR, Rules

FRESH = with_meta(NEW, creation_timestamp=b.NOW)
KNOWN, WAITING = with_status(FRESH, observed_generation=1), [b.promotion()]


async def trains(site: Rules, release: Any, promotions: Any = ()) -> Any:
    environments = {"production": site.effective(), "second": replace(site.effective(), name="second")}
    return await approvals.assign_trains(site.deps, release, promotions, environments)


@cases(
    "release, promotions, calendar, gets_one",
    {
        "a new release": (FRESH, [], {}, True),
        "one from before the calendar": (KNOWN, [], {}, False),
        "which is promoted": (KNOWN, WAITING, {}, True),
        "whose promotion has ended": (KNOWN, [b.promotion(phase=Phase.ABORTED)], {}, False),
        "which is promoted where there is no calendar": (KNOWN, [b.promotion(to="local")], {}, False),
        "an adoption": (b.release(adopts="production"), WAITING, {}, False),
        "a calendar without sprints": (FRESH, [], {"sprint": None}, False),
        "an invalid calendar": (FRESH, [], {"timeZone": "Mars/Olympus"}, False),
    },
)
async def test_who_gets_a_train(release: Any, promotions: Any, calendar: Any, gets_one: bool) -> None:
    rows, again = await trains(Rules(b.environment(**CALENDAR), b.calendar(**calendar)), release, promotions)
    assert len(rows) == gets_one
    assert again == (rows[0].production_until if gets_one and promotions else None)


@cases(
    "seconds, promotions, given, moves",
    {
        "before its train departs": (-1, WAITING, {}, False),
        "it departs while a promotion waits": (0, WAITING, {}, True),
        "nobody waits": (0, [], {}, False),
        "its place is that of a release which it replaces": (0, WAITING, {"replaces": "payments-2.3.9"}, False),
    },
)
async def test_a_release_moves_to_the_next_train(seconds: int, promotions: Any, given: Any, moves: bool) -> None:
    site = Rules(b.environment(**CALENDAR), b.calendar())
    (first,), _ = await trains(site, FRESH)
    site.clock.move_to(first.production_until + timedelta(seconds=seconds))
    (row,), _ = await trains(site, with_status(KNOWN, trains=[first.with_fields(**given)]), promotions)
    assert row.missed == ((first.name,) if moves else ())


async def test_only_an_approved_calendar_assigns_trains_and_then_also_to_releases_that_were_new_before() -> None:
    site = Rules(BASELINE, b.environment(**CALENDAR), b.calendar())
    assert await trains(site, FRESH) == ((), None)
    await site.decide(b.calendar(), "jo@example")
    assert await trains(site, FRESH) == ((), b.NOW + site.deps.options.plan_retry)
    await site.decide(b.calendar())
    (first,), _ = await trains(site, KNOWN)
    site.clock.move_to(first.production_until)
    assert await trains(site, KNOWN) == ((), None), "its train has left, and nobody asks for it"
    assert (await trains(site, FRESH))[0]


async def test_a_waiting_release_follows_its_train_when_that_is_moved_and_moved_back() -> None:
    site = Rules(b.environment(**CALENDAR), b.calendar())
    (first,), _ = await trains(site, FRESH)
    later = f"{first.production + timedelta(days=2):%Y-%m-%dT%H:%M:%S}"
    site.put(b.calendar(movedTrains=[{"name": first.name, "production": later, "reason": "a holiday"}]))
    (moved,), _ = await trains(site, with_status(KNOWN, trains=[first]), WAITING)
    site.put(b.calendar())
    (back,), _ = await trains(site, with_status(KNOWN, trains=[moved]), WAITING)
    assert (moved.production > first.production, back) == (True, first)


@cases("passed, follows", {"nobody promotes it": ((), True), "it was in production": (("production",), False)})
async def test_a_release_follows_the_times_of_its_train_until_it_goes_live(passed: Any, follows: bool) -> None:
    site = Rules(b.environment(**CALENDAR), b.calendar())
    (first,), _ = await trains(site, FRESH)
    site.put(b.calendar(train={"production": "+1bd 20:00"}))
    known = with_status(KNOWN, trains=[first], environments=[b.deployment_record(name) for name in passed])
    (row,), again = await trains(site, known)
    assert (row.production - first.production, again) == (timedelta(hours=11 if follows else 0), None)


async def test_with_two_calendars_the_first_departure_is_awaited() -> None:
    site = Rules(b.environment(**CALENDAR), b.calendar(), b.calendar("other", sprint={"start": "2026-11-09"}))
    other = b.environment("second", calendarRef={"name": "other"})
    environments = {"production": site.effective(), "second": site.effective(site.put(other))}
    rows, again = await approvals.assign_trains(site.deps, FRESH, [*WAITING, b.promotion(to="second")], environments)
    assert again == min(each.production_until for each in rows) < max(each.production_until for each in rows)
