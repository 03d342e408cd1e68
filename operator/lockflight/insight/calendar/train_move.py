"""Previews the move of a train to another day: its old and new dates, conflicts, and the YAML for the calendar."""

import json
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, tzinfo
from typing import Final

from lockflight.api.common import ChangeType
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.in_force import as_written
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.insight.calendar.train_dates import TrainEvent, milestones
from lockflight.insight.common.wording import at
from lockflight.policy.calendar.freezes import freezes_of_trains, uncovered_periods
from lockflight.policy.calendar.recurrence import Span
from lockflight.policy.calendar.times import InvalidTime, parse_wall_time, wall_time_to_instant
from lockflight.policy.calendar.trains import train_status, trains
from lockflight.policy.calendar.windows import change_window_times

_IF_PASSED: Final = {
    TrainEvent.CUT_OFF: "its cut-off would have passed, so releases that are built from now on take the next train",
    TrainEvent.UAT: "UAT would open at once, so the promotions that wait for it start",
    TrainEvent.CHANGES_DUE: "changes would have been due already, so one that is raised from now on may miss the train",
    TrainEvent.MEETING: "no CAB meeting would be left before it, so missing approvals have to be given outside of one",
}


@dataclass(frozen=True, slots=True)
class MovedDate:
    """One date of the train. None if it has no such date."""

    event: TrainEvent
    before: datetime | None
    after: datetime | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Move:
    """The consequences of moving one train."""

    train: str
    zone: tzinfo
    dates: tuple[MovedDate, ...]
    period: Span
    """Its new time in production."""
    conflicts: tuple[str, ...]
    yaml: str
    """``spec.movedTrains`` of the calendar after the move."""

    def date_lines(self) -> Iterator[str]:
        """The dates for a terminal."""
        width = max(len(each.event) for each in self.dates) + 1
        for each in self.dates:
            before, after = (at(time, self.zone) if time else "none" for time in (each.before, each.after))
            yield f"{each.event + ':':{width}} {after} ({'stays' if before == after else f'was {before}'})"


def preview_move(
    before: ReleaseCalendar, after: ReleaseCalendar, name: str, freezes: Sequence[FreezeWindow], now: datetime
) -> Move | None:
    """Compare a train in two calendars; None if one lacks it, or neither moves it. Raises InvalidTime."""
    old_trains, new_trains = trains(before), trains(after)
    entry = new_trains.moved_to(name) or old_trains.moved_to(name)
    if entry is None or not (old_trains and new_trains):
        return None
    near = wall_time_to_instant(parse_wall_time(entry.production), new_trains.zone)
    old, new = old_trains.find_train(name, near), new_trains.find_train(name, near)
    if old is None or new is None:
        return None
    was = {each.event: each.at for each in milestones(before, train_status(old))}
    will_be = {each.event: each.at for each in milestones(after, train_status(new))}
    dates = tuple(MovedDate(event, was.get(event), will_be.get(event)) for event in {**will_be, **was})
    period = Span(new.production, new.until)
    conflicts = (*_frozen(after, period, freezes), *_closed(after, period, old.production), *_passed(dates, now))
    return Move(
        train=name,
        zone=new_trains.zone,
        dates=dates,
        period=period,
        conflicts=conflicts if new.until > now else (),
        yaml=_as_yaml(after),
    )


def pending_moves(calendar: ReleaseCalendar, freezes: Sequence[FreezeWindow], now: datetime) -> list[Move]:
    """The moves in an edit that waits for approval, and those that it takes back."""
    edited, moves = as_written(calendar), []
    for name in sorted({each.name for each in set(calendar.spec.moved_trains) ^ set(edited.spec.moved_trains)}):
        # The status of the calendar says what is wrong with the edit.
        with suppress(InvalidTime):
            moves.append(preview_move(calendar, edited, name, freezes, now))
    return [each for each in moves if each is not None and each.period.end > now]


def _frozen(calendar: ReleaseCalendar, period: Span, freezes: Sequence[FreezeWindow]) -> Iterator[str]:
    zone = trains(calendar).zone
    for time in freezes_of_trains(calendar, freezes, period):
        share = "a part" if uncovered_periods(period, [time.span]) else "all"
        spec = time.freeze.spec
        names = (*(spec.environments.names if spec.environments else ()), *spec.applications)
        yield (
            f"freeze {time.name} ({spec.reason}) covers {share} of its time in production"
            f"{' for ' + ', '.join(names) if names else ''}: {at(time.span.start, zone)} to {at(time.span.end, zone)}"
        )


def _closed(calendar: ReleaseCalendar, period: Span, old_start: datetime) -> Iterator[str]:
    windows = [each for each in calendar.spec.change_windows if ChangeType.NORMAL in each.types]
    if windows and not any(any(change_window_times(calendar, each, *period)) for each in windows):
        yield "no change window for normal changes opens during its time in production"
    calendar_trains = trains(calendar)
    old_day, day = (each.astimezone(calendar_trains.zone).date() for each in (old_start, period.start))
    # Some companies release on weekends.
    if calendar_trains.is_business_day(old_day) and not calendar_trains.is_business_day(day):
        yield f"{day:%a %Y-%m-%d} is not a business day"


def _passed(dates: Sequence[MovedDate], now: datetime) -> Iterator[str]:
    for each in dates:
        if each.event in _IF_PASSED and each.before and each.after and each.after <= now < each.before:
            yield _IF_PASSED[each.event]


def _as_yaml(calendar: ReleaseCalendar) -> str:
    """Return ``movedTrains`` as YAML, indented for the calendar's ``spec``. JSON strings are valid YAML."""
    lines = ["  movedTrains:"]
    for move in calendar.spec.moved_trains:
        for number, (key, value) in enumerate(move.dump().items()):
            lines.append(f"    {' ' if number else '-'} {key}: {json.dumps(value, ensure_ascii=False)}")
    return "\n".join(lines)
