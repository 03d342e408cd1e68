"""Assigns each release to a release train: the first one whose cut-off it makes, or a later one on request.

The result is a ``Boarded`` entry ("row") in the release's status. A release keeps that train until it has left, even if
people move it or change the calendar's cadence, and then takes the next. The times come from the calendar, and only
``with_current_times`` derives them. The status repeats them for those who read it.
"""

from dataclasses import dataclass
from datetime import date, datetime
from itertools import takewhile
from typing import Final

from lockflight.api.release import Boarded, Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.routes import Replacement
from lockflight.policy.calendar.trains import Train, Trains, trains
from lockflight.policy.common.same_objects import once_per_objects

_FAR: Final = 150
"""How many trains ahead a release may name."""
_MISSED: Final = 16


class UnknownTrain(ValueError):  # noqa: N818
    """A release names a train that the calendar does not have; the message says what is allowed."""


@dataclass(frozen=True, slots=True)
class TrainAssignment:
    """The train of a release in one calendar, with notes for its owner."""

    row: Boarded
    late_for: Train | None = None
    """A train that has not left for good, whose cut-off the release did not make."""
    ignored: str | None = None
    """The value of spec.train, if that is an earlier train and therefore ignored."""


def calendar_key(calendar: ReleaseCalendar) -> str:
    """The name of a calendar in a release's status."""
    return f"{calendar.metadata.namespace}/{calendar.metadata.name}"


def assign_train(release: Release, calendar: ReleaseCalendar, now: datetime) -> TrainAssignment:
    """The train of ``release`` at ``now``. A train in its status is kept until it has left.

    Raises InvalidTime, and UnknownTrain if spec.train does not exist.
    """
    calendar_trains, created = trains(calendar), release.metadata.creation_timestamp or now
    assigned = next((row for row in release.status.trains if row.calendar == calendar_key(calendar)), None)
    ignored = None
    if assigned is None:
        train, ignored = _requested_train(
            calendar_trains, release.spec.train, _first_train_for(calendar_trains, created)
        )
        assigned = _row(calendar, train)
    else:
        assigned = kept_train(calendar, assigned, now)
    if now >= assigned.production_until:
        next_train = next(t for t in calendar_trains.since(calendar_trains.day_of(now)) if now < t.until)
        missed_at = max(assigned.production_until, _end_of_previous(calendar_trains, next_train, now))
        assigned = _row(calendar, next_train, (*assigned.missed, assigned.name)[-_MISSED:], missed_at)
    late_for = _late_for(calendar_trains, created, now)
    # A release keeps its train when the cut-off is moved to before its creation.
    is_earlier = late_for is not None and late_for.name != assigned.name and late_for.until < assigned.production_until
    return TrainAssignment(assigned, late_for if is_earlier else None, ignored)


def kept_train(calendar: ReleaseCalendar, row: Boarded, now: datetime) -> Boarded:
    """Return the train of ``row`` with today's times, or the last missed train if that was delayed and has not left.

    Raises InvalidTime.
    """
    calendar_trains, row = trains(calendar), with_current_times(calendar, row)
    # Earlier versions wrote no missedAt. Their releases stay where they are, so that an upgrade starts nothing.
    if not row.missed or row.missed_at is None:
        return row
    train, missed = calendar_trains.find_train(row.missed[-1], row.production), row.missed[:-1]
    if train is None or now >= train.until or train.production >= row.production:
        return row
    # After a change of the cadence (the length of sprints or trains), the name may mean a later train.
    if calendar_trains.moved_to(train.name) is None and train.end > calendar_trains.day_of(row.missed_at):
        return row
    return _row(calendar, train, missed, _end_of_previous(calendar_trains, train, now) if missed else None)


def _end_of_previous(calendar_trains: Trains, train: Train, now: datetime) -> datetime:
    return min(calendar_trains.train(train.index - 1).until, now)


@once_per_objects
def with_current_times(calendar: ReleaseCalendar, row: Boarded) -> Boarded:
    """``row`` with the times that the holidays, offsets, and moves of ``calendar`` give it. Raises InvalidTime."""
    calendar_trains, train = trains(calendar), train_in(calendar, row)
    if train is None and not row.moved and (days := _sprint_days(row)) is not None:
        train = calendar_trains.former(row.name, *days)
        return _row(calendar, train, row.missed, row.missed_at).with_fields(moved=None, replaces=row.replaces)
    if train is None:
        return row
    current = _row(calendar, train, row.missed, row.missed_at)
    # The release keeps the train's name from when it boarded, unless somebody has moved the train by its new name.
    return current.with_fields(name=current.name if row.moved or current.moved else row.name, replaces=row.replaces)


def train_in(calendar: ReleaseCalendar, row: Boarded) -> Train | None:
    """The calendar's train that ``row`` stands for; None if a new cadence has left it out. Raises InvalidTime."""
    calendar_trains, days = trains(calendar), _sprint_days(row)
    if days is not None and (train := calendar_trains.with_sprints(row.name, *days)) is not None:
        return train
    train = calendar_trains.identify(row.name, calendar_trains.day_of(row.production))
    # A moved train is matched by name, because that is the only way to move one that a new cadence has left out.
    if train is None or row.moved or calendar_trains.moved_to(train.name):
        return train
    # Earlier versions did not record the sprints, so only the times tell that it is the same train.
    times = ((row.cut_off, train.cut_off), (row.production, train.production))
    is_close = any(calendar_trains.is_close(then.date(), today.date()) for then, today in times)
    return train if days is None and is_close else None


def _sprint_days(row: Boarded) -> tuple[date, date] | None:
    if row.first_day is None or row.last_day is None:
        return None
    return date.fromisoformat(row.first_day), date.fromisoformat(row.last_day)


def _first_train_for(calendar_trains: Trains, created: datetime) -> Train:
    """The first train whose cut-off lies after ``created``."""
    return next(train for train in calendar_trains.since(calendar_trains.day_of(created)) if created < train.cut_off)


def board_late(
    calendar: ReleaseCalendar, replacement: Replacement, now: datetime, release: Release | None
) -> Boarded | None:
    """Return the entry with which a late fix takes another release's train; None without that train.

    If ``release`` has taken that place, it keeps it when a new cadence gives the name to another train. Raises
    InvalidTime.
    """
    if calendar.spec.sprint is None:
        return None
    wanted, rows = (
        (calendar_key(calendar), replacement.train, replacement.release),
        release.status.trains if release else (),
    )
    if taken := next((row for row in rows if (row.calendar, row.name, row.replaces) == wanted), None):
        return with_current_times(calendar, taken).with_fields(name=taken.name, replaces=taken.replaces)
    train = trains(calendar).find_train(replacement.train, now)
    return _row(calendar, train).with_fields(replaces=replacement.release) if train is not None else None


def _requested_train(calendar_trains: Trains, requested: str | None, first_train: Train) -> tuple[Train, str | None]:
    """The requested train, or ``first_train`` if that is later, with the name that was ignored."""
    if requested is None:
        return first_train, None
    for train in map(calendar_trains.train, range(first_train.index, first_train.index + _FAR)):
        if train.name == requested:
            return train, None
    earlier = takewhile(lambda t: t.index < first_train.index, calendar_trains.since(calendar_trains.first_day))
    if any(train.name == requested for train in earlier):
        return first_train, requested
    names = ", ".join(calendar_trains.train(first_train.index + n).name for n in range(6))
    msg = f"spec.train {requested} is not a train of this calendar: allowed are {names} and later ones"
    raise UnknownTrain(msg)


def _late_for(calendar_trains: Trains, created: datetime, now: datetime) -> Train | None:
    """Return the train that has not left yet, but whose cut-off had passed when the release was ``created``."""
    running = takewhile(lambda t: t.cut_off <= created, calendar_trains.since(calendar_trains.day_of(now)))
    return next((train for train in running if now < train.until), None)


def _row(
    calendar: ReleaseCalendar, train: Train, missed: tuple[str, ...] = (), missed_at: datetime | None = None
) -> Boarded:
    moved = trains(calendar).moved_to(train.name) is not None
    return Boarded(
        calendar=calendar_key(calendar),
        name=train.name,
        first_day=train.start.isoformat(),
        last_day=train.end.isoformat(),
        cut_off=train.cut_off,
        candidate=train.candidate,
        production=train.production,
        production_until=train.until,
        missed=missed,
        moved=moved or None,
        missed_at=missed_at,
    )
