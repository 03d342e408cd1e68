"""Says which release train a release is on, and whether people have held that train or dropped the application from it.

Gates, forecasts, commands, and pages all ask ``place_of``. Holds and drops ("stops") are FreezeWindows with
``spec.train``: a hold on each release would miss what joins later, and a list in the calendar would need the CAB's
approval. Trains can be moved or renamed, so compare them with ``is_same_train``. A "service" is an application under
all of its names.
"""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from datetime import date, datetime
from functools import cached_property

from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.release import Boarded, Release
from lockflight.api.releasecalendar import ReleaseCalendar, TrainStatus
from lockflight.policy.calendar.boarding import TrainAssignment, assign_train, calendar_key, train_in
from lockflight.policy.calendar.trains import Train, trains

AnyTrain = Boarded | TrainStatus | FreezeWindow
"""What names a train, with the name and the day that it had then. A FreezeWindow is a hold or a drop."""


@dataclass(frozen=True, kw_only=True)
class Place:
    """A release's train in one calendar, with the holds and drops that affect it.

    Methods raise like ``assign_train``.
    """

    release: Release
    calendar: ReleaseCalendar
    now: datetime
    stops: tuple[FreezeWindow, ...]
    """The holds and drops of its service, for any train."""

    @cached_property
    def assignment(self) -> TrainAssignment:
        """The release's train, with notes for its owner."""
        return assign_train(self.release, self.calendar, self.now)

    @property
    def train(self) -> Boarded:
        """The train with which it would leave now."""
        return self.assignment.row

    @property
    def train_name(self) -> str:
        """The name that its train has today, which a new cadence changes."""
        return (train_in(self.calendar, self.train) or self.train).name

    @cached_property
    def recorded(self) -> Boarded | None:
        """The train in the release's status. That is only updated while a promotion waits, so it is the one it took."""
        return next((row for row in self.release.status.trains if row.calendar == calendar_key(self.calendar)), None)

    @cached_property
    def holds(self) -> tuple[FreezeWindow, ...]:
        """The holds of its train, and of trains that it has missed: a hold does not end by waiting."""
        holds = (each for each in self.stops if not is_drop(each))
        return tuple(each for each in holds if self.is_on(each) or self._has_missed(self.train, each))

    def drop_from(self, train: AnyTrain) -> FreezeWindow | None:
        """Return the FreezeWindow that drops the release's application from that train, if there is one."""
        return next((each for each in self.stops if is_drop(each) and is_same_train(self.calendar, each, train)), None)

    def is_on(self, train: AnyTrain) -> bool:
        """Whether that is its train now, even if its service was dropped from it."""
        return is_same_train(self.calendar, self.train, train)

    def is_offered_for(self, train: TrainStatus) -> bool:
        """Whether the release can take that train: it is its own, or the next after those from which it was dropped."""
        row = self.train
        while not is_same_train(self.calendar, row, train):
            if self.drop_from(row) is None:
                return False
            row = assign_train(self.release, self.calendar, row.production_until).row
        return True

    def has_boarded(self, train: TrainStatus) -> bool:
        """Whether that is the train in its status."""
        return self.recorded is not None and is_same_train(self.calendar, self.recorded, train)

    def has_missed(self, train: TrainStatus) -> bool:
        """Whether that train has left without it, according to its status."""
        return self.recorded is not None and self._has_missed(self.recorded, train)

    def _has_missed(self, row: Boarded, train: TrainStatus | FreezeWindow) -> bool:
        name, day = _name_and_day(self.calendar, train)
        if not row.missed or day >= _day_of(self.calendar, row) or is_same_train(self.calendar, row, train):
            return False
        if name in row.missed:
            return True
        # The train may have another name by now, and a train for which no promotion waited is not listed.
        known, created = identify(self.calendar, train), self.release.metadata.creation_timestamp
        return known is not None and created is not None and created < known.cut_off and not self.release.spec.train


def place_of(
    release: Release,
    calendar: ReleaseCalendar,
    now: datetime,
    freezes: Iterable[FreezeWindow] = (),
    names: Collection[str] = (),
) -> Place:
    """The place of a release. ``freezes`` are those of its stack and for all stacks, ``names`` all of its service."""
    service = {release.spec.application, *names}
    stops = tuple(each for each in stops_in_force(freezes) if concerns(each, service))
    return Place(release=release, calendar=calendar, now=now, stops=stops)


def stops_in_force(freezes: Iterable[FreezeWindow]) -> Iterator[FreezeWindow]:
    """The holds of trains, and the drops, that nobody has lifted."""
    return (each for each in freezes if each.spec.train is not None and each.spec.lift is None)


def concerns(stop: FreezeWindow, service: set[str]) -> bool:
    """Whether a hold or a drop is for the service with these names."""
    excluded = (stop.spec.train.excluded if stop.spec.train else None) or ()
    return service.isdisjoint(excluded) and not (stop.spec.applications and service.isdisjoint(stop.spec.applications))


def is_drop(stop: FreezeWindow) -> bool:
    """Whether it takes services off a train, instead of holding it."""
    return stop.spec.train is not None and bool(stop.spec.train.drop)


def describe_stop(stop: FreezeWindow) -> str:
    """Who has held which train, or dropped something from it, and why."""
    spec, person = stop.spec, stop.metadata.creator or "somebody"
    train, applications = f"train {spec.train.name if spec.train else ''}", ", ".join(spec.applications)
    if is_drop(stop):
        return f"{person} dropped {applications} from {train}: {spec.reason}"
    return f"{person} put {f'{applications} on ' if applications else ''}{train} on hold: {spec.reason}"


def lift_command(stop: FreezeWindow) -> str:
    """The command that ends a hold, or takes a drop back."""
    return f"lockflight -n {stop.metadata.namespace} freeze lift {stop.metadata.name} --reason WHY"


def identify(calendar: ReleaseCalendar, train: AnyTrain) -> Train | None:
    """The calendar's train that is meant; None if a change of the cadence has left none. Raises InvalidTime."""
    known = train_in(calendar, train) if isinstance(train, Boarded) else None
    return known or trains(calendar).identify(*_name_and_day(calendar, train))


def is_same_train(calendar: ReleaseCalendar, one: AnyTrain, other: AnyTrain) -> bool:
    """Whether both mean one train, although it may have been moved or renamed in between. Raises InvalidTime."""
    (name, day), (other_name, other_day) = _name_and_day(calendar, one), _name_and_day(calendar, other)
    if name == other_name and abs((day - other_day).days) < trains(calendar).sprint_days:
        # New holidays or offsets may have put another train, or none, on the day that a hold names.
        return True
    known = identify(calendar, one)
    if known is not None and (other_known := identify(calendar, other)) is not None:
        return known.index == other_known.index
    return day == other_day


def former_trains(calendar: ReleaseCalendar, releases: Iterable[Release]) -> list[TrainStatus]:
    """The trains that releases keep, although the calendar has none on that day anymore. Raises InvalidTime."""
    key, found = calendar_key(calendar), dict[datetime, TrainStatus]()
    for row in (row for release in releases for row in release.status.trains if row.calendar == key):
        if train_in(calendar, row) is None:
            found[row.production] = TrainStatus.model_validate(row.dump(), extra="ignore")
    return list(found.values())


def _day_of(calendar: ReleaseCalendar, train: Boarded | TrainStatus | Train) -> date:
    return trains(calendar).day_of(train.production)


def _name_and_day(calendar: ReleaseCalendar, train: AnyTrain) -> tuple[str, date]:
    if isinstance(train, FreezeWindow):
        return train.spec.train.name if train.spec.train else "", datetime.fromisoformat(train.spec.start).date()
    return train.name, _day_of(calendar, train)
