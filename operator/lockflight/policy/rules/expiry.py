"""Finds what in a rule runs out within a year, so that its owner is warned: a StandardChange, or a calendar's dates.

A delegation, a waiver, or a freeze is meant to end, and is not reported.
"""

from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta
from typing import Final

from lockflight.api.models import Rule
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.standardchange import StandardChange
from lockflight.policy.audit.limits.report import RuleEnd
from lockflight.policy.calendar.freezes import LOOK_AHEAD
from lockflight.policy.calendar.meetings import meetings, next_meeting
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.calendar.windows import change_window_around, change_window_times

_RECENT: Final = timedelta(days=28)

_End = tuple[date, str, str]


def rule_ends(rule: Rule, now: datetime) -> list[RuleEnd]:
    """What still works, but runs out within twelve months, the earliest first."""
    ends: list[_End] = []
    if isinstance(rule, StandardChange):
        ends += _of_standard_change(rule, now)
    elif isinstance(rule, ReleaseCalendar):
        # Its condition Ready reports an invalid calendar.
        with suppress(InvalidTime):
            ends += _of_calendar(rule, now)
    meta, today = rule.metadata, now.astimezone(UTC).date()
    return [
        RuleEnd(kind=rule.kind, namespace=meta.namespace, name=meta.name, day=day, what=what, fix=fix)
        for day, what, fix in sorted(ends)
        if today <= day < today + LOOK_AHEAD
    ]


def _of_standard_change(standard: StandardChange, now: datetime) -> Iterator[_End]:
    spec, uses = standard.spec, standard.status.uses
    yield spec.valid_until, f"expires after {spec.valid_until}", "extend spec.validUntil, and have that approved"
    recent = sum(now - use.at < _RECENT for use in uses)
    if spec.max_uses is not None and len(uses) < spec.max_uses and recent:
        day = (now + _RECENT * (spec.max_uses - len(uses)) / recent).date()
        if day < spec.valid_until:
            yield day, f"is used up around {day}", "raise or remove spec.maxUses, and have that approved"


def _of_calendar(calendar: ReleaseCalendar, now: datetime) -> Iterator[_End]:
    """Yield when holidays, change windows, or meetings run out. One series may end, as long as others go on."""
    spec, later = calendar.spec, now + LOOK_AHEAD
    if spec.holidays is not None and spec.holidays.dates and spec.holidays.country is None:
        day = date.fromisoformat(str(max(spec.holidays.dates)))
        yield day, f"has no holidays after {day}", "add the next ones to spec.holidays.dates, or set a country there"
    if not any(change_window_around(calendar, window, later).next for window in spec.change_windows):
        times = (span for each in spec.change_windows for span in change_window_times(calendar, each, now, later))
        if last := max((span.start.date() for span in times), default=None):
            yield last, f"has no change window after {last}", "extend an rrule in spec.changeWindows"
    if next_meeting(calendar, later) is None and (coming := meetings(calendar, now, later)):
        last = coming[-1].at.date()
        yield last, f"has no meeting of the CAB after {last}", "extend an rrule in spec.cab.meetings"
