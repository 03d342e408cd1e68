"""Lays out the entries of a release calendar as a month: as a grid of weeks, as rows of a list, and as data."""

import calendar as months
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, date, datetime, time, timedelta
from typing import Final
from zoneinfo import ZoneInfo

from lockflight.api.changerequest import ChangeRequest
from lockflight.insight.common.wording import timestamp
from lockflight.policy.calendar.schedule import Entry, EntryKind, Schedule, change_uid
from lockflight.policy.history.outcomes import Outcomes

MARKS: Final = {
    EntryKind.CUT_OFF: "C",
    EntryKind.CANDIDATE: "U",
    EntryKind.PRODUCTION: "P",
    EntryKind.MEETING: "M",
    EntryKind.WINDOW: "W",
    EntryKind.FREEZE: "F",
    EntryKind.CRITICAL: "!",
    EntryKind.CHANGE: "*",
}
LEGEND: Final = (
    "C cut-off, U to UAT, P to production, M CAB meeting, W change window, F freeze, ! critical date, * planned change"
)
HEADERS: Final = ("from", "until", "what", "title")
"""The columns of ``row``."""


@dataclass(frozen=True, slots=True)
class Day:
    """A day with the entries that touch it, the earliest first."""

    day: date
    entries: tuple[Entry, ...]

    @property
    def marks(self) -> str:
        """One letter for each sort of entry, as in ``LEGEND``."""
        touching = {MARKS[e.kind] for e in self.entries if e.kind in MARKS}
        return "".join(marker for marker in MARKS.values() if marker in touching)


def with_setbacks(schedule: Schedule, changes: Iterable[ChangeRequest], outcomes: Outcomes, zone: ZoneInfo) -> Schedule:
    """The schedule, in which the title of a change says so if its release was rolled back or removed."""
    by_uid = {change_uid(change): change for change in changes}

    def told(entry: Entry) -> Entry:
        deployed = outcomes.of_change(by_uid[entry.uid]) if entry.uid in by_uid else ()
        setbacks = [
            f"{outcome.release} in {outcome.environment}: {outcome.describe(zone)}"
            if len(deployed) > 1
            else outcome.describe(zone)
            for outcome in deployed
            if outcome.is_taken_back
        ]
        return replace(entry, title=f"{entry.title} ({'; '.join(setbacks)})") if setbacks else entry

    return replace(schedule, entries=tuple(map(told, schedule.entries)))


def weeks(entries: Sequence[Entry], zone: ZoneInfo, month: date) -> list[list[Day | None]]:
    """The weeks of a month from Monday to Sunday, with None for days of other months."""
    return [
        [_day(entries, zone, day) if day.month == month.month else None for day in week]
        for week in months.Calendar().monthdatescalendar(month.year, month.month)
    ]


def _day(entries: Sequence[Entry], zone: ZoneInfo, day: date) -> Day:
    since, until = midnight(day, zone), midnight(day + timedelta(days=1), zone)
    return Day(day, tuple(e for e in entries if e.within(since, until)))


def month_after(first: date, count: int = 1) -> date:
    """The first day of the month ``count`` months later."""
    index = first.year * 12 + first.month - 1 + count
    return date(index // 12, index % 12 + 1, 1)


def midnight(day: date, zone: ZoneInfo) -> datetime:
    """When a day begins in a time zone."""
    return datetime.combine(day, time(0), tzinfo=zone).astimezone(UTC)


def row(entry: Entry, zone: ZoneInfo) -> tuple[str, str, str, str]:
    """An entry in a list."""
    return _at(entry.start, zone, days=entry.all_day), _until(entry, zone), entry.kind.value, entry.title


def _at(when: datetime, zone: ZoneInfo, *, days: bool) -> str:
    return f"{when.astimezone(zone):{'%a %Y-%m-%d' if days else '%a %Y-%m-%d %H:%M %Z'}}"


def _until(entry: Entry, zone: ZoneInfo) -> str:
    if entry.end is None:
        return "lifted" if entry.kind is EntryKind.FREEZE else "-"
    if entry.all_day:
        # Show the last day, because the end is exclusive. Not 24 hours before it, because days can have 23 or 25.
        return f"{entry.end.astimezone(zone).date() - timedelta(days=1):%a %Y-%m-%d}"
    return _at(entry.end, zone, days=False)


def dump(entry: Entry) -> dict[str, object]:
    """An entry as data for programs."""
    return {
        "what": entry.kind.value,
        "title": entry.title,
        "start": timestamp(entry.start),
        "end": timestamp(entry.end),
        "detail": entry.detail,
        "uid": entry.uid,
    }
