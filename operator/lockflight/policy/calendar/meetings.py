"""Computes the meetings of the change advisory board (CAB), and by when a change has to be raised.

Two deadlines apply: that for a meeting's agenda, and the "lead time", for which a change must exist before it starts.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import lru_cache
from typing import Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ChangeType
from lockflight.api.releasecalendar import CabMeeting, ReleaseCalendar
from lockflight.policy.calendar.recurrence import Recurrence, recurrence
from lockflight.policy.calendar.times import add_time_span, apply_offset
from lockflight.policy.calendar.trains import Trains, trains

MEETING_LENGTH: Final = timedelta(hours=1)
"""How long a meeting is shown to last."""
_NEAR: Final = timedelta(days=21)
"""Most boards meet within this time, so it is searched first."""
_FAR: Final = timedelta(days=1500)
"""How far ahead meetings are searched. Four years are enough to find one that only takes place on 29 February."""

_STEP: Final = timedelta(hours=1)


@dataclass(frozen=True, slots=True)
class Meeting:
    name: str
    at: datetime
    submit_by: datetime
    """Changes raised before then are on its agenda."""


def meetings(calendar: ReleaseCalendar, since: datetime, until: datetime) -> list[Meeting]:
    """The meetings that begin in [since, until), the earliest first. Raises InvalidTime."""
    calendar_trains = trains(calendar)
    all_meetings = [
        _meeting(calendar_trains, rule, span.start)
        for rule in _rules(calendar)
        for span in _recurrence(calendar, rule).between(since, until)
    ]
    return sorted(all_meetings, key=lambda m: (m.at, m.name))


def next_meeting(calendar: ReleaseCalendar, now: datetime) -> Meeting | None:
    """The first meeting that begins after ``now``; None if there is none for years. Raises InvalidTime."""
    calendar_trains = trains(calendar)
    upcoming = [
        _meeting(calendar_trains, rule, span.start)
        for rule in _rules(calendar)
        if (span := _recurrence(calendar, rule).around(now).next) is not None and span.start < now + _FAR
    ]
    return min(upcoming, key=lambda m: (m.at, m.name), default=None)


def meeting_for(calendar: ReleaseCalendar, raised: datetime) -> Meeting | None:
    """The first meeting that has a change on its agenda if that was created at ``raised``. Raises InvalidTime."""
    coming = (m for period in (_NEAR, _FAR) for m in meetings(calendar, raised, raised + period))
    return next((m for m in coming if raised < m.submit_by), None)


def end_of_lead_time(calendar: ReleaseCalendar, change: ChangeRequest) -> datetime | None:
    """The earliest start of a change; None if no lead time applies to it. Raises InvalidTime."""
    created = change.metadata.creation_timestamp
    return after_lead_time(calendar, change.spec.type, created) if created else None


def after_lead_time(calendar: ReleaseCalendar, kind: ChangeType, raised: datetime) -> datetime | None:
    """Return the earliest start of a change of that type if it is ``raised`` then; None without a lead time."""
    cab = calendar.spec.cab
    if cab is None or (lead_time := cab.min_lead_time.get(kind)) is None:
        return None
    calendar_trains = trains(calendar)
    return add_time_span(raised, lead_time, calendar_trains.zone, calendar_trains.is_business_day)


def latest_to_raise(calendar: ReleaseCalendar, kind: ChangeType, start: datetime) -> datetime:
    """When a change has to be raised at the latest so that its lead time is over at ``start``. Raises InvalidTime."""
    cab, calendar_trains = calendar.spec.cab, trains(calendar)
    lead_time = cab.min_lead_time.get(kind) if cab else None
    return start if lead_time is None else _latest_before(calendar_trains, lead_time, start)


@lru_cache(maxsize=256)
def _latest_before(calendar_trains: Trains, lead_time: str, start: datetime) -> datetime:
    """Search backward for the deadline. It is cached, because all releases of a train ask at each of their steps.

    On a day off, the lead time counts from the same time of the next business day. So Monday morning can be in time
    although Sunday evening is not, and the deadline is then the end of Friday.
    """
    zone, raised = calendar_trains.zone, start

    def is_late(time: datetime) -> bool:
        return add_time_span(time, lead_time, zone, calendar_trains.is_business_day) > start

    while is_late(raised):
        raised -= _STEP
    evening = raised.astimezone(zone).replace(hour=23, minute=59) - timedelta(days=1)
    while is_late(evening):
        evening -= timedelta(days=1)
        raised = evening.astimezone(start.tzinfo)
    return raised


def changes_due(calendar: ReleaseCalendar, end: datetime, before: Sequence[Meeting]) -> datetime:
    """When a change has to be raised for the lead time, and for the last of the meetings ``before`` the ``end``."""
    # At ``end`` itself, the train has left.
    for_lead_time = latest_to_raise(calendar, ChangeType.NORMAL, end - timedelta(minutes=1))
    return min([for_lead_time, *(each.submit_by for each in before[-1:])])


def _rules(calendar: ReleaseCalendar) -> tuple[CabMeeting, ...]:
    return calendar.spec.cab.meetings if calendar.spec.cab else ()


def _recurrence(calendar: ReleaseCalendar, rule: CabMeeting) -> Recurrence:
    start = f"{calendar.spec.first_day}T{rule.at}:00"
    return recurrence(rule.rrule, start, calendar.spec.time_zone, MEETING_LENGTH, f"spec.cab.meetings[{rule.name}]")


def _meeting(calendar_trains: Trains, rule: CabMeeting, start: datetime) -> Meeting:
    day = calendar_trains.day_of(start)
    submit_by = (
        apply_offset(rule.submit_by, day, calendar_trains.zone, calendar_trains.is_business_day)
        if rule.submit_by
        else start
    )
    return Meeting(rule.name, start, min(submit_by, start))
