"""Parses recurrence rules (RFC 5545, section 3.3.10) and computes the times that they match.

Rules are bounded so that none can stop the operator: at most 24 starts per day, and 1000 with COUNT. What the RFC
leaves undefined is refused. ``dateutil`` is not used: it starts from the rule's first day on every call and searches up
to the year 9999 if nothing matches. The tests check that both give the same times.
"""

import calendar
import itertools
import re
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta
from enum import StrEnum
from typing import Final

from lockflight.policy.calendar.times import InvalidTime

MOST_STARTS_A_DAY: Final = 24
MOST_COUNTED: Final = 1000
MOST_INTERVAL: Final = 1000
WEEKDAYS: Final = ("MO", "TU", "WE", "TH", "FR", "SA", "SU")


class Frequency(StrEnum):
    """The supported frequencies. Higher ones are refused."""

    HOURLY = "HOURLY"
    DAILY = "DAILY"
    WEEKLY = "WEEKLY"
    MONTHLY = "MONTHLY"
    YEARLY = "YEARLY"


@dataclass(frozen=True, slots=True)
class Rule:
    """A parsed rule. Missing parts are taken from its start; an empty set allows any value."""

    frequency: Frequency
    interval: int
    times: tuple[time, ...]
    """Times of day, in order. For HOURLY those that may be met."""
    months: frozenset[int] = frozenset()
    month_days: frozenset[int] = frozenset()
    """Negative numbers count from the end, so -1 is the last. The same holds for the next three fields."""
    year_days: frozenset[int] = frozenset()
    weeks: frozenset[int] = frozenset()
    nth_weekdays: frozenset[tuple[int, int]] = frozenset()
    """(n, weekday), the weekday counted from Monday, 0."""
    weekdays: frozenset[int] = frozenset()
    positions: tuple[int, ...] = ()
    week_start: int = 0
    count: int | None = None
    until: datetime | None = None
    """The last possible start: naive on the wall clock, aware as an instant."""


_PARTS: Final = {
    "FREQ",
    "INTERVAL",
    "COUNT",
    "UNTIL",
    "BYMONTH",
    "BYMONTHDAY",
    "BYYEARDAY",
    "BYWEEKNO",
    "BYDAY",
    "BYHOUR",
    "BYMINUTE",
    "BYSECOND",
    "BYSETPOS",
    "WKST",
}

_ONLY_WITH: Final = {
    "BYMONTHDAY": ("HOURLY", "DAILY", "MONTHLY", "YEARLY"),
    "BYYEARDAY": ("HOURLY", "YEARLY"),
    "BYWEEKNO": ("YEARLY",),
    "BYSETPOS": ("DAILY", "WEEKLY", "MONTHLY", "YEARLY"),
}
"""The frequencies that allow each part, from the table in the RFC."""


def parse_rule(text: str, start: datetime, field: str = "spec.recurrence.rrule") -> Rule:
    """Parse the rule ``text``, which begins at the local time ``start``. Raises InvalidTime."""
    return _Parser(text, start, field).rule()


class _Parser:
    def __init__(self, text: str, start: datetime, field: str) -> None:
        self._field = field
        self._start = start
        self._parts: dict[str, str] = {}
        for part in text.split(";"):
            key, equals, value = part.partition("=")
            if not equals or not value or key not in _PARTS:
                raise self._wrong(f"has {part!r}", f"parts such as FREQ=WEEKLY, from {', '.join(sorted(_PARTS))}")
            if key in self._parts:
                raise self._wrong(f"says {key} twice", "each part once")
            self._parts[key] = value

    def rule(self) -> Rule:
        frequency = self._frequency()
        for part, frequencies in _ONLY_WITH.items():
            if part in self._parts and frequency not in frequencies:
                raise self._wrong(f"has {part} with FREQ={frequency}", f"{part} with FREQ {' or '.join(frequencies)}")
        if {"COUNT", "UNTIL"} <= self._parts.keys():
            raise self._wrong("has COUNT and UNTIL", "one of them")
        nth, weekdays = self._days(frequency)
        months, month_days = self._numbers("BYMONTH", 1, 12), self._numbers("BYMONTHDAY", 1, 31, signed=True)
        year_days, weeks = (
            self._numbers("BYYEARDAY", 1, 366, signed=True),
            self._numbers("BYWEEKNO", 1, 53, signed=True),
        )
        if weeks and not weekdays:
            raise self._wrong("has BYWEEKNO without BYDAY", "the days of that week too, such as BYDAY=MO")
        if not (nth or weekdays or month_days or year_days):
            match frequency:
                case Frequency.YEARLY:
                    months, month_days = months or frozenset({self._start.month}), frozenset({self._start.day})
                case Frequency.MONTHLY:
                    month_days = frozenset({self._start.day})
                case Frequency.WEEKLY:
                    weekdays = frozenset({self._start.weekday()})
                case _:
                    pass
        return Rule(
            frequency=frequency,
            interval=self._number("INTERVAL", MOST_INTERVAL) or 1,
            times=self._times(frequency),
            months=months,
            month_days=month_days,
            year_days=year_days,
            weeks=weeks,
            nth_weekdays=nth,
            weekdays=weekdays,
            positions=self._positions(),
            week_start=self._weekday(self._parts.get("WKST", "MO"), "WKST"),
            count=self._number("COUNT", MOST_COUNTED),
            until=self._until(),
        )

    def _frequency(self) -> Frequency:
        text = self._parts.get("FREQ")
        try:
            return Frequency(text or "")
        except ValueError:
            raise self._wrong(f"has FREQ={text}" if text else "has no FREQ", ", ".join(Frequency)) from None

    def _days(self, frequency: Frequency) -> tuple[frozenset[tuple[int, int]], frozenset[int]]:
        nth, weekdays = set(), set()
        for item in self._items("BYDAY"):
            match = re.fullmatch(r"([+-]?[0-9]{1,2})?([A-Z]{2})", item)
            if match is None:
                raise self._wrong(f"has BYDAY={item}", "days such as FR or -1FR")
            weekday = self._weekday(match[2], "BYDAY")
            if match[1] is None:
                weekdays.add(weekday)
                continue
            n, maximum = int(match[1]), 53 if frequency is Frequency.YEARLY else 5
            if frequency not in (Frequency.MONTHLY, Frequency.YEARLY) or "BYWEEKNO" in self._parts:
                raise self._wrong(f"has BYDAY={item}", "a numbered day with FREQ=MONTHLY or YEARLY, without BYWEEKNO")
            if not 1 <= abs(n) <= maximum:
                raise self._wrong(f"has BYDAY={item}", f"numbers from 1 to {maximum}, or negative from the end")
            nth.add((n, weekday))
        return frozenset(nth), frozenset(weekdays)

    def _times(self, frequency: Frequency) -> tuple[time, ...]:
        start = self._start
        allowed_hours = range(24) if frequency is Frequency.HOURLY else [start.hour]
        hours = self._numbers("BYHOUR", 0, 23) or allowed_hours
        minutes = self._numbers("BYMINUTE", 0, 59) or [start.minute]
        seconds = self._numbers("BYSECOND", 0, 59) or [start.second]
        starts_per_day = len(hours) * len(minutes) * len(seconds)
        if starts_per_day > MOST_STARTS_A_DAY:
            raise self._wrong(
                f"starts up to {starts_per_day} times a day by BYHOUR, BYMINUTE and BYSECOND",
                f"at most {MOST_STARTS_A_DAY}",
            )
        return tuple(sorted(time(h, m, s) for h in hours for m in minutes for s in seconds))

    def _positions(self) -> tuple[int, ...]:
        positions = self._numbers("BYSETPOS", 1, 366, signed=True)
        if positions and not any(k.startswith("BY") and k != "BYSETPOS" for k in self._parts):
            raise self._wrong("has BYSETPOS alone", "it together with another BY part, of whose days it picks some")
        return tuple(positions)

    def _until(self) -> datetime | None:
        text = self._parts.get("UNTIL")
        if text is None:
            return None
        try:
            if not re.fullmatch(r"[0-9]{8}T[0-9]{6}Z?", text):
                raise ValueError(text)
            until = datetime.strptime(text.rstrip("Z"), "%Y%m%dT%H%M%S")  # noqa: DTZ007
        except ValueError:
            # A bare date would leave open whether that day is still in.
            raise self._wrong(f"has UNTIL={text}", "a date and time such as 20271231T235959, with Z for UTC") from None
        return until.replace(tzinfo=UTC) if text.endswith("Z") else until

    def _number(self, part: str, maximum: int) -> int | None:
        numbers = self._numbers(part, 1, maximum)
        if len(numbers) > 1:
            raise self._wrong(f"has several numbers for {part}", "one")
        return next(iter(numbers), None)

    def _numbers(self, part: str, least: int, maximum: int, *, signed: bool = False) -> frozenset[int]:
        def number(item: str) -> int:
            if not re.fullmatch(r"[+-]?[0-9]{1,6}" if signed else r"[0-9]{1,6}", item):
                raise self._wrong(f"has {part}={item}", "whole numbers")
            n = int(item)
            if not least <= (abs(n) if signed else n) <= maximum:
                allowed = f"{least} to {maximum}" + (f", or -{least} to -{maximum} from the end" if signed else "")
                raise self._wrong(f"has {part}={item}", allowed)
            return n

        return frozenset(map(number, self._items(part)))

    def _items(self, part: str) -> list[str]:
        return self._parts[part].split(",") if part in self._parts else []

    def _weekday(self, name: str, part: str) -> int:
        if name not in WEEKDAYS:
            raise self._wrong(f"has {part}={name}", ", ".join(WEEKDAYS))
        return WEEKDAYS.index(name)

    def _wrong(self, value: str, allowed: str) -> InvalidTime:
        return InvalidTime(f"{self._field} {value}: allowed is {allowed}")


HORIZON_YEARS: Final = 100
"""How many years after its start a rule is evaluated."""
DAY: Final = timedelta(days=1)


def wall_times(rule: Rule, start: datetime, since: datetime) -> Iterator[datetime]:
    """Local times that match the rule, in order, from ``start`` and ``since`` on. Ignores COUNT."""
    end = horizon(start)
    for first, last in _periods(rule, start.date(), max(start, since).date()):
        if first > end:
            return
        for reading in _matching_times(rule, start, first, last):
            if reading >= start and reading >= since and reading.date() <= end:
                yield reading


def horizon(start: datetime) -> date:
    """The last day for which a rule that begins at ``start`` is evaluated."""
    return date(min(start.year + HORIZON_YEARS, date.max.year - 1), 12, 31)


def _periods(rule: Rule, anchor: date, since: date) -> Iterator[tuple[date, date]]:
    """Yield first and last day of every period of the rule, endlessly, from the one that contains ``since``."""
    match rule.frequency:
        case Frequency.YEARLY:
            for year in _aligned(anchor.year, since.year, rule.interval):
                yield date(year, 1, 1), date(year, 12, 31)
        case Frequency.MONTHLY:
            for month in _aligned(_month(anchor), _month(since), rule.interval):
                year, index = divmod(month, 12)
                yield date(year, index + 1, 1), date(year, index + 1, calendar.monthrange(year, index + 1)[1])
        case Frequency.WEEKLY:
            first, current = (_week_of(each, rule.week_start).toordinal() for each in (anchor, since))
            for day in _aligned(first, current, 7 * rule.interval):
                yield date.fromordinal(day), date.fromordinal(day + 6)
        case Frequency.DAILY:
            for day in _aligned(anchor.toordinal(), since.toordinal(), rule.interval):
                yield date.fromordinal(day), date.fromordinal(day)
        case Frequency.HOURLY:
            for day in range(since.toordinal(), date.max.toordinal()):
                yield date.fromordinal(day), date.fromordinal(day)


def _aligned(anchor: int, since: int, step: int) -> Iterator[int]:
    """Count anchor, anchor + step, …, from the last one that is not after ``since``; at least from the anchor."""
    return itertools.count(anchor + max(0, (since - anchor) // step) * step, step)


def _month(day: date) -> int:
    return day.year * 12 + day.month - 1


def _week_of(day: date, week_start: int) -> date:
    return day - timedelta(days=(day.weekday() - week_start) % 7)


def _matching_times(rule: Rule, start: datetime, first: date, last: date) -> list[datetime]:
    """The matching times in one period."""
    day, days = first, []
    while day <= last:
        if rule.months and day.month not in rule.months:
            # Skip whole months that the rule excludes, so that a yearly rule checks only a few days.
            day = min(last, day.replace(day=calendar.monthrange(day.year, day.month)[1])) + DAY
            continue
        if _day_matches(rule, day):
            days += [datetime.combine(day, t) for t in rule.times]
        day += DAY
    if rule.frequency is Frequency.HOURLY:
        hour = start.replace(minute=0, second=0)
        return [r for r in days if (r.replace(minute=0, second=0) - hour) // timedelta(hours=1) % rule.interval == 0]
    if rule.positions:
        n = len(days)
        positions = {p - 1 if p > 0 else n + p for p in rule.positions}
        return [days[position] for position in sorted(positions) if 0 <= position < n]
    return days


def _day_matches(rule: Rule, day: date) -> bool:
    """Whether ``day`` matches all parts of the rule except BYMONTH, which is checked before."""
    if rule.month_days and not _is_listed(rule.month_days, *_in_month(day)):
        return False
    if rule.year_days and not _is_listed(rule.year_days, *_in_year(day)):
        return False
    if rule.weeks and not _is_listed(rule.weeks, *_week_number(day, rule.week_start)):
        return False
    if rule.weekdays or rule.nth_weekdays:
        return day.weekday() in rule.weekdays or _nth_weekday_matches(rule, day)
    return True


def _is_listed(numbers: frozenset[int], number: int, length: int) -> bool:
    return number in numbers or number - length - 1 in numbers


def _in_month(day: date) -> tuple[int, int]:
    return day.day, calendar.monthrange(day.year, day.month)[1]


def _in_year(day: date) -> tuple[int, int]:
    return day.timetuple().tm_yday, 366 if calendar.isleap(day.year) else 365


def _nth_weekday_matches(rule: Rule, day: date) -> bool:
    """Whether ``day`` is the nth such weekday of the month, or of the year for yearly rules without months."""
    if not rule.nth_weekdays:
        return False
    number, length = _in_year(day) if rule.frequency is Frequency.YEARLY and not rule.months else _in_month(day)
    from_start, from_end = (number - 1) // 7 + 1, -((length - number) // 7) - 1
    return any((nth, day.weekday()) in rule.nth_weekdays for nth in (from_start, from_end))


def _week_number(day: date, week_start: int) -> tuple[int, int]:
    """Return the number of the day's week, and how many weeks its year has. Week 1 is the one with 4 January."""
    week = _week_of(day, week_start)
    year = (week + timedelta(days=3)).year
    first, after = _first_week(year, week_start), _first_week(year + 1, week_start)
    return (week - first).days // 7 + 1, (after - first).days // 7


def _first_week(year: int, week_start: int) -> date:
    return _week_of(date(year, 1, 4), week_start)
