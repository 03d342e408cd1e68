"""Every day of a year in two places, with the whole check, and for a process that was written months ago."""

from datetime import datetime, timedelta

import pytest

from tests.unit.cli.process_days import PLACES, check_no_conflicts, check_rehearsal, instants, new_calendar

pytestmark = pytest.mark.parametrize(
    ("zone", "country", "days"),
    [pytest.param(*place, instants()[number % 3 :: 3], id=place[0]) for number, place in enumerate(PLACES)],
)


def test_a_process_in_use_can_be_rehearsed(zone: str, country: str | None, days: list[datetime]) -> None:
    calendar = new_calendar(days[0] + timedelta(days=7), zone, country)
    for now in days:
        check_rehearsal(calendar, now)


def test_a_new_process_has_no_conflict(zone: str, country: str | None, days: list[datetime]) -> None:
    for now in days:
        calendar = new_calendar(now, zone, country)
        check_no_conflicts(calendar, now)
        check_rehearsal(calendar, now)
