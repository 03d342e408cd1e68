"""Parses and evaluates the cron schedules and durations of Argo CD's sync windows, exactly as Argo CD does.

That means robfig/cron with five fields, and Go's ParseDuration.
"""

import re
from bisect import bisect_right
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta
from typing import Final

_MONTHS: Final = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_WEEKDAYS: Final = ("sun", "mon", "tue", "wed", "thu", "fri", "sat")
_RANGE: Final = re.compile(r"([*?]|[0-9]{1,9}|[a-z]+)(?:-([0-9]{1,9}|[a-z]+))?(?:/([0-9]{1,9}))?")
_DURATION_PART: Final = re.compile(r"([0-9]{1,18}(?:\.[0-9]*)?|\.[0-9]+)(ns|us|µs|μs|ms|s|m|h)")
_SECONDS: Final = {"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "μs": 1e-6, "ms": 1e-3, "s": 1, "m": 60, "h": 3600}
_MAX_SECONDS: Final = 2**63 / 1e9
_MAX_DAYS: Final = 5 * 366
"""How far the library looks for the next start."""
_BEFORE_A_LEAP_YEAR: Final = datetime.combine(date(1999, 12, 31), time.max)


@dataclass(frozen=True, slots=True)
class CronSchedule:
    """When something starts. All times are readings of a clock, without a time zone."""

    times: tuple[time, ...]
    days: frozenset[int]
    months: frozenset[int]
    weekdays: frozenset[int]
    needs_both_days: bool
    """Whether a day must match both ``days`` and ``weekdays``. If both are restricted, one match is enough."""

    @property
    def never_starts(self) -> bool:
        """Whether no day matches, as with February 30."""
        return self.next_start(_BEFORE_A_LEAP_YEAR) is None

    def next_start(self, after: datetime) -> datetime | None:
        """The first start after a time; None if there is none."""
        for day in self._days(after.date(), 1, _MAX_DAYS):
            position = bisect_right(self.times, after.time()) if day == after.date() else 0
            if position < len(self.times):
                return datetime.combine(day, self.times[position])
        return None

    def last_start(self, until: datetime, within: timedelta) -> datetime | None:
        """The last start up to a time; None unless it is less than ``within`` before."""
        for day in self._days(until.date(), -1, min(within.days + 2, _MAX_DAYS)):
            latest = until.time() if day == until.date() else time.max
            if position := bisect_right(self.times, latest):
                start = datetime.combine(day, self.times[position - 1])
                return start if until - start < within else None
        return None

    def _days(self, first: date, step: int, count: int) -> Iterator[date]:
        for day in (first + timedelta(days=step * number) for number in range(count)):
            hits = day.day in self.days, day.isoweekday() % 7 in self.weekdays
            if day.month in self.months and (all(hits) if self.needs_both_days else any(hits)):
                yield day


def parse_schedule(text: str) -> CronSchedule:
    """Parse a cron schedule with five fields. Raises ValueError."""
    match text.lower().split():
        case [minute, hour, day, month, weekday]:
            minutes, hours = sorted(_values(minute, 0, 59)), sorted(_values(hour, 0, 23))
            return CronSchedule(
                times=tuple(time(each_hour, each_minute) for each_hour in hours for each_minute in minutes),
                days=_values(day, 1, 31),
                months=_values(month, 1, 12, _MONTHS),
                weekdays=_values(weekday, 0, 6, _WEEKDAYS),
                needs_both_days=bool({"*", "?", "*/1", "?/1"} & {*day.split(","), *weekday.split(",")}),
            )
    msg = f"the schedule {text!r} does not have five fields"
    raise ValueError(msg)


def parse_go_duration(text: str) -> timedelta:
    """Such as 1h30m or 1.5h. A negative one is as good as none. Raises ValueError."""
    unsigned = text[1:] if text.startswith(("+", "-")) else text
    parts = _DURATION_PART.findall(unsigned)
    seconds = sum(float(number) * _SECONDS[unit] for number, unit in parts)
    is_complete = unsigned == "0" or (parts and "".join(number + unit for number, unit in parts) == unsigned)
    if not is_complete or seconds > _MAX_SECONDS:
        msg = f"{text!r} is no duration such as 1h30m"
        raise ValueError(msg)
    return timedelta(seconds=0 if text.startswith("-") else seconds)


def _values(field: str, lowest: int, highest: int, names: tuple[str, ...] = ()) -> frozenset[int]:
    def number(text: str) -> int:
        if text in names:
            return lowest + names.index(text)
        return int(text) if text.isdigit() else -1

    values: set[int] = set()
    for part in filter(None, field.split(",")):
        parsed = _RANGE.fullmatch(part)
        first, last, step = parsed.groups("") if parsed else ("", "", "")
        if first in ("*", "?"):
            start, end = lowest, highest
        else:
            start, end = number(first), highest if step and not last else number(last or first)
        if not lowest <= start <= end <= highest or int(step or 1) == 0:
            msg = f"{part!r} in the schedule is no value or range from {lowest} to {highest}"
            raise ValueError(msg)
        values.update(range(start, end + 1, int(step or 1)))
    return frozenset(values)
