"""A new process is valid on every day, and can be rehearsed at once. The place changes every three weeks."""

from datetime import UTC, date, datetime, timedelta

import pytest

from lockflight.builders.process_template import default_first_release
from tests.unit.cli.process_days import PLACES, check_rehearsal, check_trains_run, instants, new_calendar


def test_every_day_of_a_year() -> None:
    calendars = {}
    for day, now in enumerate(instants()):
        zone, country = PLACES[day // 21 % len(PLACES)]
        # The files of the days of one week differ only in the date until which standard changes are valid.
        key = (zone, default_first_release(now, zone, country, None))
        if key not in calendars:
            calendars[key] = new_calendar(now, zone, country)
            check_trains_run(calendars[key], now)
        check_rehearsal(calendars[key], now)


@pytest.mark.parametrize("now", ["2027-03-28T01:00:00", "2027-10-31T00:30:00", "2027-10-31T01:00:00"])
@pytest.mark.parametrize("days_until_release", [2, 30])
def test_while_clocks_change(now: str, days_until_release: int) -> None:
    instant = datetime.fromisoformat(now).replace(tzinfo=UTC)
    first_release = instant.date() + timedelta(days=days_until_release)
    check_rehearsal(new_calendar(instant, "Europe/Berlin", None, first_release), instant)


@pytest.mark.parametrize("first_release", ["2026-01-06", "2026-12-22", "2026-12-29", "2027-01-05", "2027-12-14"])
def test_trains_that_have_not_left_go_before_the_rehearsed_one(first_release: str) -> None:
    now = datetime(2026, 12, 27, 9, tzinfo=UTC)
    check_rehearsal(new_calendar(now, "Europe/Berlin", "DE", date.fromisoformat(first_release)), now)
