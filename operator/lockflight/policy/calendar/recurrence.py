"""Occurrences of a recurrence rule as half-open spans of time. They start at a local time and have a fixed duration."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from itertools import islice, takewhile
from typing import Final, NamedTuple
from zoneinfo import ZoneInfo

from lockflight.policy.calendar.rrule import Rule, horizon, parse_rule, wall_times
from lockflight.policy.calendar.times import InvalidTime, load_time_zone, parse_wall_time, wall_time_to_instant

LONGEST: Final = timedelta(days=366)
"""The longest that one occurrence may last."""
_SHIFT: Final = timedelta(days=2)
"""More than a clock is ever off UTC or put forward; Samoa skipped a whole day in 2011."""


class Span(NamedTuple):
    """A span of time: includes its start, excludes its end."""

    start: datetime
    end: datetime

    def covers(self, now: datetime) -> bool:
        """Whether ``now`` lies in the span."""
        return self.start <= now < self.end


class NearestSpans(NamedTuple):
    """The occurrences nearest to an instant."""

    current: Span | None
    """The occurrence that covers the instant. If there are several, the one that ends last."""
    next: Span | None
    """The first occurrence that starts after the instant; None if there is none."""


@dataclass(slots=True)
class _QuietPeriod:
    """A period without starts, in which the nearest occurrences stay the same."""

    since: datetime
    until: datetime
    last: datetime | None
    next: datetime | None


class Recurrence:
    """A recurring span of time. Create it with ``recurrence``, which validates the rule."""

    __slots__ = ("_counted", "_known", "_rule", "_start", "duration", "where")

    def __init__(self, rule: Rule, start: datetime, zone: ZoneInfo, duration: timedelta) -> None:
        self.duration = duration
        self.where = zone
        self._rule = rule
        self._start = start
        self._known: _QuietPeriod | None = None
        self._counted: tuple[datetime, ...] | None = None
        if rule.count is not None:
            self._counted = tuple(sorted(set(map(self._instant, islice(wall_times(rule, start, start), rule.count)))))

    def around(self, now: datetime) -> NearestSpans:
        """The occurrence that covers ``now`` and the one that follows."""
        cached = self._known
        if cached is None or not cached.since <= now < cached.until:
            cached = self._known = self._quiet_period(now)
        current = self._span(cached.last) if cached.last is not None else None
        return NearestSpans(
            current if current is not None and current.covers(now) else None,
            self._span(cached.next) if cached.next is not None else None,
        )

    def between(self, after: datetime, before: datetime) -> Iterator[Span]:
        """The occurrences that start in [after, before), in order."""
        for start in takewhile(lambda s: s < before, self._starts_from(after)):
            yield self._span(start)

    def overlapping(self, period: Span) -> Iterator[Span]:
        """The occurrences that lie in ``period``, at least in part, in order."""
        return (span for span in self.between(period.start - self.duration, period.end) if span.end > period.start)

    def _span(self, start: datetime) -> Span:
        return Span(start, start + self.duration)

    def _quiet_period(self, now: datetime) -> _QuietPeriod:
        last_start, next_start = None, None
        for start in self._starts_from(now - self.duration):
            if start > now:
                next_start = start
                break
            last_start = start
        end = datetime.max.replace(tzinfo=UTC)
        return _QuietPeriod(last_start or now, next_start or end, last_start, next_start)

    def _starts_from(self, after: datetime) -> Iterator[datetime]:
        """The starts from ``after`` on, in order and without duplicates."""
        if self._counted is not None:
            yield from self._counted[bisect_left(self._counted, after) :]
            return
        # A "reading" is a local time. When clocks go forward, a later reading can be an earlier instant, so starts are
        # held back and sorted.
        waiting: list[datetime] = []
        for reading in self._wall_times(after):
            start = self._instant(reading)
            if start >= after and self._in_time(reading, start) and start not in waiting:
                waiting.insert(bisect_right(waiting, start), start)
            while waiting and waiting[0] < self._instant(reading - _SHIFT):
                yield waiting.pop(0)
        yield from waiting

    def _wall_times(self, after: datetime) -> Iterator[datetime]:
        naive = after.astimezone(UTC).replace(tzinfo=None)
        since = naive - _SHIFT if naive > self._start else self._start
        readings, until = wall_times(self._rule, self._start, since), self._rule.until
        if until is None:
            return readings
        # From then on, no later start can be before UNTIL.
        return takewhile(lambda reading: reading <= until.replace(tzinfo=None) + _SHIFT, readings)

    def _in_time(self, reading: datetime, start: datetime) -> bool:
        until = self._rule.until
        if until is None:
            return True
        return start <= until if until.tzinfo is not None else reading <= until

    def _instant(self, reading: datetime) -> datetime:
        return wall_time_to_instant(reading, self.where)


def recurrence(
    rrule: str, start: str, time_zone: str, duration: timedelta, field: str = "spec.recurrence"
) -> Recurrence:
    """The occurrences of ``rrule`` from the local time ``start`` on. Raises InvalidTime.

    Returns the same object for the same arguments, because it caches results.
    """
    result = _recurrence(rrule, start, time_zone, duration, field)
    if isinstance(result, str):
        raise InvalidTime(result)
    return result


@lru_cache(maxsize=8192)
def _recurrence(rrule: str, start: str, time_zone: str, duration: timedelta, field: str) -> Recurrence | str:
    """The recurrence, or its problem. A cached exception would keep every caller that it ever reached in memory."""
    if not timedelta(0) < duration <= LONGEST:
        return f"{field}.duration is {duration}: allowed is longer than nothing, up to {LONGEST.days}d"
    try:
        first = parse_wall_time(start, "spec.start")
        result = Recurrence(parse_rule(rrule, first, f"{field}.rrule"), first, load_time_zone(time_zone), duration)
    except InvalidTime as error:
        return str(error)
    if next(result.between(datetime.min.replace(tzinfo=UTC), datetime.max.replace(tzinfo=UTC)), None) is None:
        return f"{field}.rrule {rrule} matches no day from {start} to {horizon(first)}: write one that does"
    return result
