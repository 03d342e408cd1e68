"""A single train can be moved, past trains keep their names, and freezes that swallow a train are found."""

from datetime import UTC, date, datetime, timedelta
from typing import Any

import pytest

from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.policy.calendar.boarding import assign_train
from lockflight.policy.calendar.freezes import describe_frozen_train, frozen_trains
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.calendar.trains import all_trains, calendar_state, past_trains, train_status, trains
from lockflight.policy.calendar.windows import freeze_for_critical_date
from tests.unit.policy.builders import release

NOW = datetime(2026, 12, 1, 9, tzinfo=UTC)
WEEK = timedelta(weeks=1)


def calendar(status: Any = None, **spec: Any) -> ReleaseCalendar:
    full = {"timeZone": "Europe/Berlin", "sprint": {"start": "2026-11-02"}, **spec}
    made = {"metadata": {"name": "four-weekly", "namespace": "payments", "uid": "cal"}, "spec": full}
    found = ReleaseCalendar.model_validate(made)
    return found.with_fields(status=status) if status is not None else found


def freeze(name: str, start: str, end: str, **spec: Any) -> FreezeWindow:
    given = {"reason": "closing", "timeZone": "Europe/Berlin", "start": start, "end": end, **spec}
    return FreezeWindow.model_validate({"metadata": {"name": name, "namespace": "root"}, "spec": given})


def moved(name: str = "2026.13", production: str = "2027-01-07T09:00:00", **more: str) -> dict[str, Any]:
    return {"movedTrains": [{"name": name, "production": production, "reason": "year end", **more}]}


def test_a_moved_train_takes_cut_off_and_candidate_with_it() -> None:
    plain, late = (trains(calendar(**given)).train(1) for given in ({}, moved()))
    assert plain.production == datetime(2026, 12, 29, 8, tzinfo=UTC)
    assert late.production == datetime(2027, 1, 7, 8, tzinfo=UTC)
    assert late.candidate - plain.candidate == timedelta(days=9)
    assert late.cut_off > plain.cut_off
    assert trains(calendar(**moved())).train(2) == trains(calendar()).train(2)


def test_cut_off_and_candidate_can_be_given() -> None:
    given = moved(cutOff="2026-12-18T12:00:00", candidate="2026-12-21T09:00:00")
    train = trains(calendar(**given)).train(1)
    assert (train.cut_off, train.candidate) == (
        datetime(2026, 12, 18, 11, tzinfo=UTC),
        datetime(2026, 12, 21, 8, tzinfo=UTC),
    )


def test_a_train_cannot_overtake_another_one() -> None:
    with pytest.raises(InvalidTime, match=r"train 2026\.13 would overtake 2026\.12 or 2027\.01"):
        trains(calendar(**moved(production="2027-02-01T09:00:00"))).train(1)


def test_a_name_that_no_train_has_is_reported_until_its_time_and_moves_nothing() -> None:
    found = trains(calendar(**moved("2026.31")))
    ((move, time),) = found.unknown_moves(NOW).items()
    assert (move.name, found.unknown_moves(time)) == ("2026.31", {})
    assert found.train(1) == trains(calendar()).train(1)


def test_a_release_moves_with_its_train_and_back() -> None:
    before = calendar()
    mine = release("1.0.0")
    first = assign_train(mine, before, NOW).row
    boarded = mine.with_fields(status=mine.status.with_fields(trains=(first,)))
    late = assign_train(boarded, calendar(**moved()), NOW).row
    assert (first.name, late.name, late.moved) == ("2026.13", "2026.13", True)
    assert late.production == datetime(2027, 1, 7, 8, tzinfo=UTC)
    again = boarded.with_fields(status=boarded.status.with_fields(trains=(late,)))
    assert assign_train(again, before, NOW).row == first


def test_a_train_that_is_moved_after_its_time_gets_back_only_what_missed_it() -> None:
    mine, after = release("1.0.0"), datetime(2027, 1, 4, tzinfo=UTC)
    first = assign_train(mine, calendar(), NOW).row
    mine = mine.with_fields(status=mine.status.with_fields(trains=(first,)))
    missed = assign_train(mine, calendar(), after).row
    assert (missed.name, missed.missed_at) == ("2027.01", first.production_until)
    left = mine.with_fields(status=mine.status.with_fields(trains=(missed,)))
    back = assign_train(left, calendar(**moved()), after).row
    assert (back.name, back.missed, back.missed_at) == ("2026.13", (), None)
    assert assign_train(left, calendar(**moved()), back.production_until).row.name == "2027.01"
    later = mine.with_fields(status=mine.status.with_fields(trains=(missed.with_fields(missed=()),)))
    assert assign_train(later, calendar(**moved()), after).row.name == "2027.01"
    before_upgrade = mine.with_fields(status=mine.status.with_fields(trains=(missed.with_fields(missed_at=None),)))
    assert assign_train(before_upgrade, calendar(**moved()), after).row.name == "2027.01"


def test_past_trains_keep_their_names_when_the_cadence_changes() -> None:
    old = calendar()
    march = datetime(2027, 3, 5, tzinfo=UTC)
    seen = calendar_state(trains(old), march)
    status = old.status.with_fields(
        past_trains=past_trains(old, march), trains=tuple(map(train_status, seen.upcoming)), observed_generation=1
    )
    new = calendar(status, train={"sprints": 1})
    names = [row.name for row in past_trains(new, march)]
    assert names == ["2026.12", "2026.13", "2027.01", "2027.02"]
    assert trains(new).train(7).name == "2027.04", "what the new rules would call the train of 23 February"
    # The trains of the new cadence follow them, each once.
    following = [row for row, _ in zip(all_trains(new, NOW - 8 * WEEK, march), range(8), strict=False)]
    assert [row.name for row in following][:4] == names
    times = [row.production for row in following]
    assert times == sorted(set(times))


def test_a_train_inside_freezes_is_found_even_if_it_takes_several() -> None:
    one = freeze("one", "2026-12-28T00:00:00", "2026-12-30T12:00:00")
    two = freeze("two", "2026-12-30T12:00:00", "2027-01-05T00:00:00")
    assert frozen_trains(calendar(), [one], NOW) == ()
    (found,) = frozen_trains(calendar(), [one, two], NOW)
    assert (found.name, found.freezes) == ("2026.13", ("root/one", "root/two"))
    words = describe_frozen_train(found, calendar())
    assert "train 2026.13 (production from 2026-12-29 09:00 to" in words
    assert "movedTrains" in words


@pytest.mark.parametrize(
    "spec",
    [
        {"environments": {"tiers": ["UAT"]}},
        {"exempt": {"changeTypes": ["Normal"]}},
        {"lift": {"reason": "over"}},
    ],
    ids=["another tier", "normal changes are exempt", "lifted"],
)
def test_a_freeze_that_lets_the_train_through_is_not_reported(spec: dict[str, Any]) -> None:
    whole = freeze("all", "2026-12-20T00:00:00", "2027-01-08T00:00:00", **spec)
    assert frozen_trains(calendar(), [whole], NOW) == ()


def test_a_freeze_of_one_application_says_so() -> None:
    whole = freeze("one-app", "2026-12-20T00:00:00", "2027-01-08T00:00:00", applications=["cards"])
    (found,) = frozen_trains(calendar(), [whole], NOW)
    assert found.scope == "application cards"


def test_critical_dates_of_the_calendar_count() -> None:
    year_end = {"name": "year-end", "date": "12-31", "freeze": {"before": "8bd", "after": "2bd"}}
    (found,) = frozen_trains(calendar(criticalDates=[year_end]), [], NOW)
    assert found.name == "2026.13"
    assert frozen_trains(calendar(criticalDates=[year_end], **moved()), [], NOW) == ()


@pytest.mark.parametrize(
    ("day", "first", "after_last"), [(27, "11-26", "12-01"), (28, "11-27", "12-01"), (30, "11-27", "12-02")]
)
def test_a_critical_date_freezes_as_many_business_days_even_if_it_is_a_day_off(
    day: int, first: str, after_last: str
) -> None:
    own = calendar(
        criticalDates=[{"name": "closing", "date": f"11-{day}", "freeze": {"before": "1bd", "after": "1bd"}}]
    )
    spec = freeze_for_critical_date(own, own.spec.critical_dates[0], date(2026, 11, day)).spec
    assert (spec.start, spec.end) == (f"2026-{first}T00:00:00", f"2026-{after_last}T00:00:00")


def test_a_calendar_without_sprints_has_no_trains_but_windows() -> None:
    plain = calendar(sprint=None)
    assert not trains(plain)
    assert frozen_trains(plain, [], NOW) == ()
    assert past_trains(plain, NOW) == ()
