"""Computes the dates of a release train, from its cut-off for new releases to the end of its time in production."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta, tzinfo
from enum import StrEnum
from typing import Final

from lockflight.api.common import ChangeType
from lockflight.api.releasecalendar import ReleaseCalendar, TrainStatus
from lockflight.policy.calendar.meetings import changes_due, meetings
from lockflight.policy.calendar.times import InvalidTime, add_business_days, instant_at, load_time_zone
from lockflight.policy.calendar.trains import business_days

_MEETINGS_WITHIN: Final = timedelta(days=100)
_DAYS_TO_SPARE: Final = 2
_NAME_IS_UNIQUE: Final = timedelta(days=180)


class TrainEvent(StrEnum):
    """What happens on a date of a train."""

    CUT_OFF = "Cut-off"
    UAT = "UAT opens"
    CHANGES_DUE = "Changes due"
    MEETING = "Last CAB meeting"
    PRODUCTION = "Production opens"
    END = "Production closes"


@dataclass(frozen=True, slots=True)
class Milestone:
    """One date of a train."""

    event: TrainEvent
    at: datetime


def milestones(calendar: ReleaseCalendar, train: TrainStatus) -> tuple[Milestone, ...]:
    """All dates, the earliest first."""
    dates = [Milestone(TrainEvent.CUT_OFF, train.cut_off), Milestone(TrainEvent.UAT, train.candidate)]
    # The status of the calendar says what is wrong with its meetings.
    with suppress(InvalidTime):
        dates += _dates_of_board(calendar, train.production_until)
    dates += Milestone(TrainEvent.PRODUCTION, train.production), Milestone(TrainEvent.END, train.production_until)
    return tuple(sorted(dates, key=lambda each: each.at))


def _dates_of_board(calendar: ReleaseCalendar, end: datetime) -> Iterator[Milestone]:
    cab, before = calendar.spec.cab, meetings(calendar, end - _MEETINGS_WITHIN, end)
    if before or (cab is not None and ChangeType.NORMAL in cab.min_lead_time):
        yield Milestone(TrainEvent.CHANGES_DUE, changes_due(calendar, end, before))
    if before:
        yield Milestone(TrainEvent.MEETING, before[-1].at)


def shortly_before(calendar: ReleaseCalendar, train: TrainStatus) -> datetime:
    """Two business days before production opens. Whatever is still missing then puts a release at risk."""
    zone = load_time_zone(calendar.spec.time_zone)
    local = train.production.astimezone(zone)
    day = add_business_days(local.date(), -_DAYS_TO_SPARE, business_days(calendar).is_business_day)
    return instant_at(day, local.time(), zone)


def name_or_day(train: TrainStatus, now: datetime, zone: tzinfo) -> str:
    """What finds this train again. Two trains may share a day, and a name may come again in another year."""
    is_near = abs(train.production - now) < _NAME_IS_UNIQUE
    return train.name if is_near else f"{train.production.astimezone(zone):%Y-%m-%d}"
