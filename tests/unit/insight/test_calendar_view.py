from datetime import datetime
from zoneinfo import ZoneInfo

import pytest

from lockflight.insight.calendar.month import row
from lockflight.policy.calendar.schedule import Entry, EntryKind

BERLIN = ZoneInfo("Europe/Berlin")


@pytest.mark.parametrize(
    ("first", "after", "last"),
    [
        ("2027-03-15", "2027-03-29", "Sun 2027-03-28"),
        ("2027-10-18", "2027-11-01", "Sun 2027-10-31"),
        ("2027-03-28", "2027-03-29", "Sun 2027-03-28"),
    ],
    ids=["ends on the short day", "ends on the long day", "is only the short day"],
)
def test_whole_days_end_on_their_last_day_when_clocks_change(first: str, after: str, last: str) -> None:
    start, end = (datetime.fromisoformat(day).replace(tzinfo=BERLIN) for day in (first, after))
    entry = Entry(EntryKind.SPRINT, "s", "Sprint 7", start, end, all_day=True)
    assert row(entry, BERLIN)[1] == last
