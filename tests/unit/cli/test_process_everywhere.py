"""Every day of a year in every place, with the whole check, and for a process that was written months ago."""

from datetime import timedelta

import pytest

from tests.unit.cli.process_days import PLACES, check_no_conflicts, check_rehearsal, instants, new_calendar


@pytest.mark.parametrize(("zone", "country"), PLACES)
def test_a_new_process_has_no_conflict_and_can_be_rehearsed(zone: str, country: str | None) -> None:
    for now in instants():
        calendar = new_calendar(now, zone, country)
        check_no_conflicts(calendar, now)
        check_rehearsal(calendar, now)


@pytest.mark.parametrize(("zone", "country"), PLACES)
def test_a_process_in_use_can_be_rehearsed(zone: str, country: str | None) -> None:
    calendar = new_calendar(instants()[0] + timedelta(days=7), zone, country)
    for now in instants():
        check_rehearsal(calendar, now)
