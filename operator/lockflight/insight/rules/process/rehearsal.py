"""Rewrites rules for a rehearsal, so that people can try a release train on any day without waiting for its dates.

The train moves, not the clock: another clock would disagree with the API server, whose timestamps decide trains and
lead times. The result is only printed, so that its dates do not end up in Git.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from itertools import count, islice
from typing import Final
from zoneinfo import ZoneInfo

from lockflight.api.environment import Environment
from lockflight.api.releasecalendar import MovedTrain, ReleaseCalendar
from lockflight.insight.rules.process.rules import Rule
from lockflight.policy.calendar.freezes import freeze_times
from lockflight.policy.calendar.recurrence import Span
from lockflight.policy.calendar.times import InvalidTime, wall_time_to_instant
from lockflight.policy.calendar.trains import Train, Trains, calendar_state, trains
from lockflight.policy.calendar.windows import critical_freezes

_REASON: Final = "Rehearsal"
_MAX_TRAINS: Final = 26
"""How many trains can be moved; gates look no further for a moved one."""


@dataclass(frozen=True, slots=True)
class Rehearsal:
    """A rule as it is during the rehearsal."""

    rule: Rule
    differences: Sequence[str]


def rehearse(rule: Rule, now: datetime, train_name: str | None, applied: ReleaseCalendar | None) -> Rehearsal | None:
    """The rule without anything to wait for; None if it stays as it is. Raises InvalidTime.

    Approvals, sign-offs, and evidence are never changed. Without ``train_name``, the train that takes new releases
    leaves now. After an earlier rehearsal, only ``applied``, the calendar in the cluster, tells which one that is.
    """
    rehearsal = None
    if isinstance(rule, ReleaseCalendar):
        rehearsal = _calendar(_with_departures(rule, applied), now, train_name or _next_after_rehearsal(applied, now))
    elif isinstance(rule, Environment):
        rehearsal = _environment(rule)
    return rehearsal if rehearsal is not None and rehearsal.differences else None


def _with_departures(calendar: ReleaseCalendar, applied: ReleaseCalendar | None) -> ReleaseCalendar:
    """Add the train moves of earlier rehearsals to the calendar, so that those trains are not recorded twice."""
    departures = [each for each in applied.spec.moved_trains if each.reason == _REASON] if applied else []
    return _with_moves(calendar, departures) if departures else calendar


def _with_moves(calendar: ReleaseCalendar, moves: Sequence[MovedTrain]) -> ReleaseCalendar:
    kept = [each for each in calendar.spec.moved_trains if each.name not in {move.name for move in moves}]
    return calendar.with_fields(spec=calendar.spec.with_fields(moved_trains=(*kept, *moves)))


def _next_after_rehearsal(applied: ReleaseCalendar | None, now: datetime) -> str | None:
    if applied is None or not any(each.reason == _REASON for each in applied.spec.moved_trains):
        return None
    return calendar_state(trains(applied), now).boarding.name


def _environment(environment: Environment) -> Rehearsal:
    spec, differences = environment.spec, []
    if spec.soak:
        differences.append(f"no soak of {spec.soak}")
        spec = spec.with_fields(soak=None, soak_metrics=None)
    if spec.entry is not None and spec.entry.require_window:
        differences.append("no change window is required")
        spec = spec.with_fields(entry=spec.entry.with_fields(require_window=None))
    return Rehearsal(environment.with_fields(spec=spec), differences)


def _calendar(calendar: ReleaseCalendar, now: datetime, train_name: str | None) -> Rehearsal:
    spec, schedule, differences = calendar.spec, trains(calendar), []
    period = Span(now, now + timedelta(days=1))
    if schedule:
        train = _train_to_move(schedule, now, train_name)
        moved = _with_moves(calendar, _moves(schedule, train, now))
        spec, period = moved.spec, Span(now, trains(moved).train(train.index).until)
        until = period.end.astimezone(schedule.zone)
        differences.append(f"train {train.name} may enter UAT and production from now until {until:%Y-%m-%d %H:%M %Z}")
        differences.append(f"later releases take train {schedule.train(train.index + 1).name}: rehearse again for them")
    in_the_way = {each.metadata.name for each in critical_freezes(calendar, now) if any(freeze_times(each, period))}
    if in_the_way:
        differences.append(f"no freeze {', '.join(sorted(in_the_way))}, which would cover the rehearsal")
        spec = spec.with_fields(
            critical_dates=tuple(each for each in spec.critical_dates if each.name not in in_the_way)
        )
    if spec.cab is not None and spec.cab.min_lead_time:
        differences.append("no lead time")
        spec = spec.with_fields(cab=spec.cab.with_fields(min_lead_time={}))
    if spec.change_windows:
        differences.append("standard changes need no change window")
        spec = spec.with_fields(change_windows=())
    return Rehearsal(calendar.with_fields(spec=spec), differences)


def _train_to_move(schedule: Trains, now: datetime, name: str | None) -> Train:
    if name is None:
        return calendar_state(schedule, now).boarding
    coming = list(islice((train for train in schedule.since(now.date()) if now < train.until), _MAX_TRAINS))
    train = next((each for each in coming if each.name == name), None)
    if train is None:
        msg = f"there is no train {name} to come: the next ones are {', '.join(each.name for each in coming[:3])}"
        raise InvalidTime(msg)
    return train


def _moves(schedule: Trains, train: Train, now: datetime) -> list[MovedTrain]:
    """Move ``train`` to now. No train may overtake another one, so those before it that have not left go first."""
    moves: list[MovedTrain] = []
    departure = _wall_time(now, schedule.zone)
    for index in count(train.index, -1):
        each, instant = schedule.train(index), wall_time_to_instant(departure, schedule.zone)
        if moves and each.production <= instant:
            break
        if len(moves) == _MAX_TRAINS:
            msg = f"train {train.name} is more than {_MAX_TRAINS} trains away: set an earlier spec.sprint.start"
            raise InvalidTime(msg)
        cut_off = min(departure, _wall_time(each.cut_off, schedule.zone)) if moves else departure
        moves.insert(
            0,
            MovedTrain(
                name=each.name,
                cut_off=cut_off.isoformat(),
                candidate=departure.isoformat(),
                production=departure.isoformat(),
                reason=_REASON,
            ),
        )
        departure = _wall_time(instant - timedelta(seconds=1), schedule.zone)
    return moves


def _wall_time(instant: datetime, zone: ZoneInfo) -> datetime:
    """What a clock in ``zone`` shows. In the hour that is repeated in autumn, a calendar means the first one."""
    return instant.astimezone(zone).replace(tzinfo=None, microsecond=0, fold=0)
