"""Computes when freezes and change windows take place, and the freezes around a calendar's critical dates.

A freeze forbids deployments, and a change window is a time in which changes of some type may start. A critical date,
such as the year's end, is turned into a FreezeWindow that only exists in memory.
"""

import calendar as months
from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from functools import lru_cache
from typing import Final, NamedTuple

from lockflight.api.common import ChangeType, Meta, Tier, parse_duration
from lockflight.api.environment import Environment, EnvironmentSpec
from lockflight.api.freezewindow import FreezeWindow, FreezeWindowSpec, Selector
from lockflight.api.in_force import as_written
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ChangeWindow, CriticalDate, OnHolidays, ReleaseCalendar
from lockflight.policy.calendar.recurrence import NearestSpans, Recurrence, Span, recurrence
from lockflight.policy.calendar.times import (
    Holidays,
    InvalidTime,
    add_business_days,
    load_time_zone,
    parse_wall_time,
    wall_time_to_instant,
)
from lockflight.policy.calendar.trains import business_days
from lockflight.policy.releases.services import service_of
from lockflight.policy.rules.edits import has_stopping_edit

FOREVER: Final = datetime.max.replace(tzinfo=UTC)
"""The end of a freeze that lasts until a person lifts it."""
_EARLIEST_START: Final = "2000-01-01T00:00:00"
_LATEST_END: Final = "2999-12-31T23:59:59"
"""The limits of a FreezeWindow, which the days around a critical date may exceed."""


@dataclass(frozen=True, slots=True)
class SingleOccurrence:
    """A freeze that takes place once."""

    span: Span

    def around(self, now: datetime) -> NearestSpans:
        """As ``Recurrence.around``."""
        return NearestSpans(self.span if self.span.covers(now) else None, self.span if now < self.span.start else None)

    def overlapping(self, period: Span) -> Iterator[Span]:
        """As ``Recurrence.overlapping``."""
        if self.span.start < period.end and period.start < self.span.end:
            yield self.span


FreezeOccurrences = SingleOccurrence | Recurrence


@dataclass(frozen=True, slots=True)
class Target:
    """One application in one environment, as selected by windows and freezes."""

    environment: str
    tier: Tier
    application: str
    other_names: tuple[str, ...] = ()
    """The earlier and later names of the application."""

    @classmethod
    def of(cls, environment: Environment, subject: Release | str) -> Target:
        """The service of a release or an application there, with all its names."""
        own_name, *others = service_of(environment, subject).names
        return cls(environment.metadata.name, environment.spec.tier, own_name, tuple(others))


def freeze_occurrences(freeze: FreezeWindow) -> FreezeOccurrences:
    """When the freeze is in force, whether or not it was lifted. Raises InvalidTime."""
    spec: FreezeWindowSpec = freeze.spec
    if spec.recurrence is not None:
        duration = parse_duration(spec.recurrence.duration)
        return recurrence(spec.recurrence.rrule, spec.start, spec.time_zone, duration)
    return SingleOccurrence(_span(spec.start, spec.end, spec.time_zone))


@lru_cache(maxsize=8192)
def _span(start: str, end: str | None, time_zone: str) -> Span:
    zone = load_time_zone(time_zone)
    begins = wall_time_to_instant(parse_wall_time(start, "spec.start"), zone)
    ends = wall_time_to_instant(parse_wall_time(end, "spec.end"), zone) if end else FOREVER
    if ends <= begins:
        msg = f"spec.end {end} does not lie after spec.start {start}"
        raise InvalidTime(msg)
    return Span(begins, ends)


def freeze_selects(freeze: FreezeWindow, target: Target) -> bool:
    """Whether the freeze covers the target. All selectors have to match; an empty selector matches everything."""
    if freeze.spec.train is not None:
        # It concerns releases by their train, not targets: see policy.calendar.on_train.
        return False
    selector = freeze.spec.environments
    if selector is not None and selector.tiers and target.tier not in selector.tiers:
        return False
    if selector is not None and selector.names and target.environment not in selector.names:
        return False
    selected = freeze.spec.applications
    return not selected or any(name in selected for name in (target.application, *target.other_names))


# Change windows


_LOOKED_AT: Final = 64
"""The search for the next time of a window ends after this many holidays in a row."""
_FAR: Final = timedelta(days=366 * 5)
_MOMENT: Final = timedelta(microseconds=1)


@dataclass(frozen=True, slots=True)
class OpenWindow:
    """A window by name, and one of its times."""

    name: str
    span: Span


@dataclass(frozen=True, slots=True)
class ChangeWindows:
    """The change windows for one type of change. Any of them is enough."""

    names: tuple[str, ...]
    current: OpenWindow | None
    """The window that is open now. It ends when the last of the windows that follow without a gap ends."""
    next: OpenWindow | None


def windows_for(calendar: ReleaseCalendar, kind: ChangeType, now: datetime) -> ChangeWindows:
    """The state of the windows for changes of type ``kind`` at ``now``. Raises InvalidTime."""
    listed = [window for window in calendar.spec.change_windows if kind in window.types]
    nearest = [(window.name, change_window_around(calendar, window, now)) for window in listed]
    current = max(
        (OpenWindow(name, each.current) for name, each in nearest if each.current),
        key=lambda o: o.span.end,
        default=None,
    )
    upcoming = sorted((OpenWindow(name, each.next) for name, each in nearest if each.next), key=lambda o: o.span.start)
    for upcoming_window in upcoming:
        if current is not None and upcoming_window.span.start <= current.span.end < upcoming_window.span.end:
            current = OpenWindow(current.name, Span(current.span.start, upcoming_window.span.end))
    return ChangeWindows(tuple(window.name for window in listed), current, upcoming[0] if upcoming else None)


def change_window_around(calendar: ReleaseCalendar, window: ChangeWindow, now: datetime) -> NearestSpans:
    """When ``window`` is open around ``now``. Raises InvalidTime."""
    times = _window_recurrence(calendar, window)
    if window.on_holidays is not OnHolidays.CLOSED:
        return times.around(now)
    closed = business_days(calendar).holiday_name
    current = change_window_times(calendar, window, now, now + _MOMENT)
    return NearestSpans(max(current, key=lambda span: span.end, default=None), _following(times, now, closed))


def change_window_times(
    calendar: ReleaseCalendar, window: ChangeWindow, since: datetime, until: datetime
) -> Iterator[Span]:
    """The times of ``window`` that overlap [since, until), in order. Raises InvalidTime."""
    times = _window_recurrence(calendar, window)
    closed = business_days(calendar) if window.on_holidays is OnHolidays.CLOSED else None
    for span in times.overlapping(Span(since, until)):
        if closed is None or closed.holiday_name(span.start.astimezone(times.where).date()) is None:
            yield span


def _following(times: Recurrence, now: datetime, closed: Callable[[date], str | None]) -> Span | None:
    """The first time after ``now`` on a day that is not a holiday."""
    missed: set[date] = set()
    for span in times.between(now + _MOMENT, now + _FAR):
        day = span.start.astimezone(times.where).date()
        if closed(day) is None:
            return span
        missed.add(day)
        if len(missed) > _LOOKED_AT:
            return None
    return None


def _window_recurrence(calendar: ReleaseCalendar, window: ChangeWindow) -> Recurrence:
    spec, field = calendar.spec, f"spec.changeWindows[{window.name}]"
    start = f"{spec.first_day}T00:00:00"
    try:
        return recurrence(window.rrule, start, spec.time_zone, parse_duration(window.duration), field)
    except InvalidTime as error:
        msg = f"calendar {calendar.metadata.namespace}/{calendar.metadata.name}: {error}"
        raise InvalidTime(msg) from error


# Freezes around critical dates


_DAY: Final = timedelta(days=1)
_CACHE: OrderedDict[tuple[int, int, bool], tuple[ReleaseCalendar, tuple[FreezeWindow, ...]]] = OrderedDict()
"""By id of the calendar, which is kept so that its id is not given to another, and the other arguments."""
_MAX_CACHED: Final = 256


class CriticalDay(NamedTuple):
    """One day of a critical date, and the freeze around it."""

    critical: CriticalDate
    day: date
    freeze: FreezeWindow
    is_edit: bool = False


def critical_freezes(calendar: ReleaseCalendar, now: datetime, *, only_tiers: bool = False) -> tuple[FreezeWindow, ...]:
    """The freezes around the critical dates of the last, the current, and the next year. Cached by year.

    Each has the name of its date. ``only_tiers`` leaves out the dates that name no tier, for environments that do not
    follow the calendar. Raises InvalidTime if the time zone or holidays do not exist.
    """
    # A change may be scheduled for the year 1000, but a FreezeWindow begins and ends between 2000 and 2999.
    year = min(max(now.year, 2002), 2997)
    key = id(calendar), year, only_tiers
    cached = _CACHE.get(key)
    if cached is None or cached[0] is not calendar:
        days = critical_days(calendar, range(year - 1, year + 2))
        cached = _CACHE[key] = calendar, tuple(each.freeze for each in days if each.critical.tiers or not only_tiers)
        while len(_CACHE) > _MAX_CACHED:
            _CACHE.popitem(last=False)
    return cached[1]


def critical_days(calendar: ReleaseCalendar, years: range) -> list[CriticalDay]:
    """The days of the critical dates in ``years``. Dates with a year are always included. Raises InvalidTime.

    Those of an edit that waits are added, so a new or wider date counts at once, and a narrower one does not.
    """
    approved, edit = _critical_days(calendar, years), _waiting_edit(calendar)
    if edit is None:
        return approved
    try:
        edited = _critical_days(edit, years)
    except InvalidTime:
        # A mistake in its time zone or holidays must not undo its dates.
        with_dates = calendar.spec.with_fields(critical_dates=edit.spec.critical_dates)
        edited = _critical_days(edit.with_fields(spec=with_dates), years)
    known = {(each.freeze.metadata.name, each.freeze.spec) for each in approved}
    added = (each for each in edited if (each.freeze.metadata.name, each.freeze.spec) not in known)
    return [*approved, *(each._replace(freeze=_as_edited(each.freeze), is_edit=True) for each in added)]


def calendars_for_tier(environment: EnvironmentSpec, calendars: Iterable[ReleaseCalendar]) -> list[ReleaseCalendar]:
    """For an environment without a calendar, return those with a critical date for its tier, even in a waiting edit."""

    def has_date(calendar: ReleaseCalendar | None) -> bool:
        return calendar is not None and any(environment.tier in each.tiers for each in calendar.spec.critical_dates)

    candidates = calendars if environment.calendar_ref is None else ()
    return [each for each in candidates if has_date(each) or has_date(_waiting_edit(each))]


def _waiting_edit(calendar: ReleaseCalendar) -> ReleaseCalendar | None:
    return as_written(calendar) if has_stopping_edit(calendar) else None


def _as_edited(freeze: FreezeWindow) -> FreezeWindow:
    reason = f"{freeze.spec.reason}, in an edit that waits for approval"
    return freeze.with_fields(spec=freeze.spec.with_fields(reason=reason))


def _critical_days(calendar: ReleaseCalendar, years: range) -> list[CriticalDay]:
    load_time_zone(calendar.spec.time_zone)
    return [
        CriticalDay(critical, day, freeze_for_critical_date(calendar, critical, day))
        for critical in calendar.spec.critical_dates
        for day in _days(critical.date, years)
    ]


def _days(text: str, years: Iterable[int]) -> list[date]:
    """The days for ``12-31`` or ``2027-03-15``. 29 February exists only in leap years."""
    if len(text) > 5:
        years, (month, day) = [int(text[:4])], map(int, text[5:].split("-"))
    else:
        month, day = map(int, text.split("-"))
    return [date(y, month, day) for y in years if day <= months.monthrange(y, month)[1]]


def freeze_for_critical_date(calendar: ReleaseCalendar, critical: CriticalDate, day: date) -> FreezeWindow:
    """The freeze around ``day`` for ``critical``. Raises InvalidTime if the holidays do not exist."""
    business_day_rules = business_days(calendar)
    first = _moved(day, critical.freeze.before, -1, business_day_rules)
    last_day = _moved(day, critical.freeze.after, 1, business_day_rules)
    meta = calendar.metadata
    return FreezeWindow(
        metadata=Meta(name=critical.name, namespace=meta.namespace, uid=f"{meta.uid}/{critical.name}/{day}"),
        spec=FreezeWindowSpec(
            reason=f"critical date {day} of calendar {meta.name}",
            time_zone=calendar.spec.time_zone,
            start=max(f"{first}T00:00:00", _EARLIEST_START),
            end=min(f"{last_day + _DAY}T00:00:00", _LATEST_END),
            environments=Selector(tiers=critical.tiers) if critical.tiers else None,
            exempt=critical.exempt,
            override=critical.override,
        ),
    )


def _moved(day: date, span: str | None, sign: int, business_day_rules: Holidays) -> date:
    if span is None:
        return day
    if span.endswith("bd"):
        count, is_business_day = int(span[:-2]), business_day_rules.is_business_day
        # Even after a day off, the next business day is the first one that is frozen.
        start, count = (day, -count) if sign < 0 else (day + _DAY, count - 1)
        return add_business_days(start, count, is_business_day)
    return day + sign * int(span[:-1]) * _DAY


def zone_name(calendar: ReleaseCalendar | None) -> str | None:
    """The time zone in which messages name times; None, which means UTC, without a calendar."""
    return calendar.spec.time_zone if calendar is not None else None
