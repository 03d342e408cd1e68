"""Lays out the next twelve months of a release calendar for the process document, as a year planner and as tables."""

from collections.abc import Iterator, Sequence
from datetime import date, datetime, timedelta
from typing import Final
from zoneinfo import ZoneInfo

from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.insight.calendar.month import MARKS, midnight, month_after
from lockflight.insight.common.document import Block, Heading, Planner, table, text
from lockflight.insight.rules.strategy.words import series
from lockflight.policy.calendar.freezes import frozen_trains
from lockflight.policy.calendar.schedule import Entry, EntryKind, build_schedule
from lockflight.policy.calendar.times import Holidays, InvalidTime, load_time_zone
from lockflight.policy.calendar.trains import all_trains, business_days, trains

_LEGEND: Final = {
    EntryKind.FREEZE: "a freeze, for all or part of the day",
    EntryKind.PRODUCTION: "a train enters production",
    EntryKind.CANDIDATE: "a train may enter UAT",
    EntryKind.CUT_OFF: "the cut-off of a train",
    EntryKind.MEETING: "the CAB meets",
    EntryKind.WINDOW: "a change window",
}
_DAY_OFF: Final = "·"
_MAX_FREEZES: Final = 30


def end_of_year(today: date) -> date:
    """The first day after the twelve months that begin today."""
    return month_after(today.replace(day=1), 12) + timedelta(days=today.day - 1)


def describe_year(calendar: ReleaseCalendar, freezes: Sequence[FreezeWindow], now: datetime) -> Iterator[Block]:
    """The dates from today on, or why they cannot be calculated."""
    yield Heading(text="The next twelve months")
    try:
        yield from list(_year(calendar, freezes, now))
    except InvalidTime as error:
        yield text(f"The calendar is invalid, so its environments are closed: {error}.")


def _year(calendar: ReleaseCalendar, freezes: Sequence[FreezeWindow], now: datetime) -> Iterator[Block]:
    zone = load_time_zone(calendar.spec.time_zone)
    today = now.astimezone(zone).date()
    since, until = midnight(today, zone), midnight(end_of_year(today), zone)
    schedule = build_schedule([calendar], freezes, (), since, until, now)
    yield _planner(schedule.entries, business_days(calendar), zone, today)
    yield from (text(f"Dates are missing because of an invalid {problem}.") for problem in schedule.problems)

    def at(when: datetime) -> str:
        return f"{when.astimezone(zone):%a %Y-%m-%d %H:%M}"

    if trains(calendar):
        rows = []
        for train in all_trains(calendar, now, now):
            if train.cut_off >= until:
                break
            rows.append(
                (train.name, *map(at, (train.cut_off, train.candidate, train.production, train.production_until)))
            )
        yield Heading(text="Trains")
        yield table(("Train", "Cut-off", "UAT from", "Production from", "Production until"), rows, "No train leaves.")
        for frozen in frozen_trains(calendar, freezes, now):
            scope = f" for {frozen.scope}" if frozen.scope else ""
            yield text(f"Train {frozen.name} lies inside the freeze {series(frozen.freezes)}{scope}, and cannot leave.")
    periods = [
        (entry.reason, at(entry.start), at(entry.end) if entry.end else "it is lifted")
        for entry in schedule.entries
        if entry.kind is EntryKind.FREEZE
    ]
    yield Heading(text="Frozen periods")
    yield table(("Freeze", "From", "Until"), periods[:_MAX_FREEZES], "Nothing is frozen in these months.")
    if later := len(periods[_MAX_FREEZES:]):
        yield text(f"The planner above also shows the {later} later periods.")


def _planner(entries: Sequence[Entry], holidays: Holidays, zone: ZoneInfo, today: date) -> Planner:
    end = end_of_year(today)
    kinds: dict[date, set[EntryKind]] = {today + timedelta(days=n): set() for n in range((end - today).days)}
    for entry in entries:
        first = max(entry.start.astimezone(zone).date(), today)
        if entry.end is not None:
            last = min((entry.end - timedelta(seconds=1)).astimezone(zone).date(), end)
        else:
            last = end if entry.kind is EntryKind.FREEZE else first
        for number in range((last - first).days + 1):
            kinds.get(first + timedelta(days=number), set()).add(entry.kind)
    months: dict[str, list[str | None]] = {}
    for day, of_day in kinds.items():
        marks = "".join(MARKS[kind] for kind in _LEGEND if kind in of_day)
        unmarked = "" if holidays.is_business_day(day) else _DAY_OFF
        months.setdefault(f"{day:%b %Y}", [None] * 31)[day.day - 1] = marks or unmarked
    legend = (*((MARKS[kind], meaning) for kind, meaning in _LEGEND.items()), (_DAY_OFF, "not a business day"))
    return Planner(months=tuple((name, tuple(days)) for name, days in months.items()), legend=legend)
