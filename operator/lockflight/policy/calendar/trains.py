"""Computes the sprints and release trains of a ReleaseCalendar, with their names and times.

A train collects some sprints, and has three times: the cut-off, before which a release has to exist; the "candidate"
time, from which it may enter UAT; and the start of production. They are offsets, such as ``-3bd 17:00`` (three business
days before), from the day after its last sprint. A sprint lasts whole days, and ends at midnight after its last day.
"""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from datetime import date, datetime, time, timedelta
from functools import lru_cache
from itertools import count, islice, takewhile
from typing import Final
from zoneinfo import ZoneInfo

from lockflight.api import releasecalendar as api
from lockflight.api.in_force import as_written
from lockflight.api.releasecalendar import Every, HolidayRule, MovedTrain, ReleaseCalendar, TrainRule, TrainStatus
from lockflight.policy.calendar.times import (
    BusinessDay,
    Holidays,
    InvalidTime,
    add_time_span,
    apply_offset,
    holidays,
    instant_at,
    load_time_zone,
    local_and_utc,
    parse_date,
    parse_wall_time,
    wall_time_to_instant,
)
from lockflight.policy.common.same_objects import once_per_objects
from lockflight.policy.rules.edits import has_stopping_edit

_MONTHS: Final = {Every.MONTH: 1, Every.QUARTER: 3}


@dataclass(frozen=True, slots=True)
class Sprint:
    """One sprint. Number 0 begins at spec.sprint.start."""

    index: int
    start: date
    end: date


@dataclass(frozen=True, slots=True)
class Train:
    """One train. Its releases may enter production in [production, until)."""

    index: int
    name: str
    start: date
    """First day of its first sprint."""
    end: date
    """Last day of its last sprint."""
    cut_off: datetime
    candidate: datetime
    production: datetime
    until: datetime


@dataclass(frozen=True, slots=True)
class Trains:
    """The sprints and trains of a calendar. A calendar without sprints has no trains, only a time zone and holidays."""

    sprints: api.Sprint | None
    rule: TrainRule
    zone: ZoneInfo
    is_business_day: BusinessDay
    moved: tuple[MovedTrain, ...] = ()
    """Trains at other times than the rule says."""
    _cached_trains: dict[int, Train] = field(default_factory=dict, compare=False, repr=False)
    """Trains that were asked for before: gates ask for the same few again and again."""

    _identified: dict[tuple[str, date], Train | None] = field(default_factory=dict, compare=False, repr=False)

    def __bool__(self) -> bool:
        """Whether there are any trains."""
        return self.sprints is not None

    @property
    def _sprints(self) -> api.Sprint:
        if self.sprints is None:
            msg = "the calendar has no release trains: set spec.sprint"
            raise InvalidTime(msg)
        return self.sprints

    @property
    def first_day(self) -> date:
        """The day on which the first sprint begins."""
        return date.fromisoformat(self._sprints.start)

    @property
    def sprint_days(self) -> int:
        text = self._sprints.length or api.DEFAULT_LENGTH
        return int(text[:-1]) * (7 if text[-1] == "w" else 1)

    def day_of(self, instant: datetime) -> date:
        """The calendar's date at that instant."""
        return instant.astimezone(self.zone).date()

    def sprint(self, day: date) -> Sprint:
        """The sprint that contains ``day``. Sprints before the first one have negative numbers."""
        index = (day - self.first_day).days // self.sprint_days
        start = self.first_day + timedelta(days=index * self.sprint_days)
        return Sprint(index, start, start + timedelta(days=self.sprint_days - 1))

    def of_sprint(self, sprint: Sprint) -> int:
        """The index of the train that collects ``sprint``."""
        months = _MONTHS.get(self.rule.every) if self.rule.every else None
        if months is None:
            return sprint.index // (self.rule.sprints or api.DEFAULT_SPRINTS)
        return (sprint.end.year * 12 + sprint.end.month - 1) // months

    def train(self, index: int) -> Train:
        """The train with that index. Raises InvalidTime if its times are out of order."""
        cached = self._cached_trains.get(index)
        if cached is not None:
            return cached
        train = self._in_order(self._times(index))
        if self.moved_to(train.name) is not None:
            self._check_neighbors(train)
        self._cached_trains[index] = train
        return train

    def _in_order(self, train: Train) -> Train:
        if not train.cut_off <= train.candidate <= train.production < train.until:
            raise InvalidTime(self._order_problem(train))
        return train

    def with_sprints(self, name: str, start: date, end: date) -> Train | None:
        """Return today's train for one that had this name and these days before the calendar changed.

        That is the train whose last sprint ends on the same day, whatever it is called now. If the sprints were shifted
        by some days, it is the nearest one of the same length. None if a new cadence (another length of sprints or
        trains) has left no such train. Raises InvalidTime.
        """
        sprint = self.sprint(end)
        index = self.of_sprint(sprint)
        if sprint.end == end:
            return self.train(index) if self._days(index)[1] == end else None
        days = {each: self._days(each) for each in (index, index - 1)}
        shifted = [each for each, (first, last) in days.items() if last - first == end - start]
        nearest = min(
            shifted, key=lambda each: (abs(days[each][1] - end), self._name(days[each][1]) != name), default=None
        )
        return self.train(nearest) if nearest is not None else None

    def former(self, name: str, start: date, end: date) -> Train:
        """The times for a train that a new cadence has left out, and that releases keep. Raises InvalidTime."""
        return self._in_order(self._times_of(self.of_sprint(self.sprint(end)), name, (start, end), None))

    def is_close(self, one: date, other: date) -> bool:
        """Whether two days are less than half a sprint apart, so that holidays or offsets explain the difference.

        A new cadence shifts trains by whole sprints.
        """
        return 2 * abs((one - other).days) < self.sprint_days

    def moved_to(self, name: str) -> MovedTrain | None:
        """The new times of the train with that name; None if it was not moved."""
        return next((row for row in self.moved if row.name == name), None)

    def is_moved_beyond(self, name: str, now: datetime) -> bool:
        """Whether a train was moved to a time after ``now``."""
        new_times = self.moved_to(name)
        return new_times is not None and self._instant(new_times.production) > now

    def find_train(self, name: str, near: datetime) -> Train | None:
        """The train of that name with a time around ``near``. Raises InvalidTime."""
        index = self._named(name, self.day_of(near))
        return self.train(index) if index is not None else None

    def _named(self, name: str, near: date) -> int | None:
        return next((index for index in self._nearby(near) if self._name(self._days(index)[1]) == name), None)

    def identify(self, name: str, day: date) -> Train | None:
        """Return the train that had this name when it was due on that day. Raises InvalidTime.

        A move changes the day, and a new cadence the name. So a train that is due on that day is tried first. Next is
        the train with that name, if the day lies between its neighbors, which no move can overtake. Last is a train
        that is planned close to that day.
        """
        if (name, day) not in self._identified:
            self._identified[name, day] = self._identify(name, day)
        return self._identified[name, day]

    def _identify(self, name: str, day: date) -> Train | None:
        def is_due(index: int) -> bool:
            return day in (self.day_of(self.planned_start(index)), self.day_of(self._times(index).production))

        nearby, named = self._nearby(day), self._named(name, day)
        found = named if named is not None and is_due(named) else next(filter(is_due, nearby), None)
        if found is None and named is not None:
            before, after = (self.day_of(self._times(index).production) for index in (named - 1, named + 1))
            found = named if before <= day <= after else None
        if found is None:
            found = next(
                (index for index in nearby if self.is_close(day, self.day_of(self.planned_start(index)))), None
            )
        return self.train(found) if found is not None else None

    def planned_start(self, index: int) -> datetime:
        """When a train goes to production unless it is moved."""
        return self._at(self.rule.production or api.DEFAULT_PRODUCTION, self._days(index)[1] + timedelta(days=1))

    def _nearby(self, day: date) -> list[int]:
        """Return the indexes of the trains around that day, nearest first, because a train may have been moved."""
        index = self.of_sprint(self.sprint(day))
        return sorted(range(index - _NEARBY, index + _NEARBY + 1), key=lambda neighbor: abs(neighbor - index))

    def unknown_moves(self, now: datetime) -> dict[MovedTrain, datetime]:
        """The moves to a time after ``now`` whose name no train has, each with that time. Raises InvalidTime."""
        coming = ((row, time) for row in self.moved if (time := self._instant(row.production)) > now)
        return {row: time for row, time in coming if self._named(row.name, self.day_of(time)) is None}

    def check_moves(self) -> None:
        """Raise InvalidTime if a moved train has times that are not possible, however far away it is."""
        for row in self.moved:
            self.find_train(row.name, self._instant(row.production))

    def _times(self, index: int) -> Train:
        """The train with that index. Its times may be out of order."""
        days = self._days(index)
        name = self._name(days[1])
        return self._times_of(index, name, days, self.moved_to(name))

    def _times_of(self, index: int, name: str, days: tuple[date, date], new_times: MovedTrain | None) -> Train:
        rule, (start, end) = self.rule, days
        day = end + timedelta(days=1)
        production = self._at(rule.production or api.DEFAULT_PRODUCTION, day)
        if new_times is not None:
            # Cut-off and candidate move by as many days.
            planned, production = production, self._instant(new_times.production)
            day += self.day_of(production) - self.day_of(planned)
        cut_off, candidate = new_times.cut_off if new_times else None, new_times.candidate if new_times else None
        return Train(
            index=index,
            name=name,
            start=start,
            end=end,
            cut_off=self._instant(cut_off) if cut_off else self._at(rule.cut_off or api.DEFAULT_CUT_OFF, day),
            candidate=self._instant(candidate) if candidate else self._at(rule.candidate or api.DEFAULT_CANDIDATE, day),
            production=production,
            until=add_time_span(
                production, rule.production_for or api.DEFAULT_PRODUCTION_FOR, self.zone, self.is_business_day
            ),
        )

    def _instant(self, reading: str) -> datetime:
        return wall_time_to_instant(parse_wall_time(reading, "spec.movedTrains"), self.zone)

    def _check_neighbors(self, train: Train) -> None:
        """Raise InvalidTime if a moved train overtakes another one."""
        before, after = self._times(train.index - 1), self._times(train.index + 1)
        if before.cut_off < train.cut_off < after.cut_off and before.production < train.production < after.production:
            return
        earliest = max(before.production, before.cut_off + (train.production - train.cut_off))
        latest = min(after.production, after.cut_off + (train.production - train.cut_off))
        msg = (
            f"spec.movedTrains: train {train.name} would overtake {before.name} or {after.name}: allowed is a "
            f"production time between {local_and_utc(earliest, self.zone)} and {local_and_utc(latest, self.zone)}, "
            f"because its last sprint ends on {train.end}; if you mean another train, as after a change of the "
            "cadence, correct the name"
        )
        raise InvalidTime(msg)

    def begins(self, sprint: Sprint) -> datetime:
        """The instant at which ``sprint`` begins."""
        return instant_at(sprint.start, time(0), self.zone)

    def since(self, day: date) -> Iterator[Train]:
        """Yield all trains, endlessly, from the first that may have a time on or after ``day``.

        Raises InvalidTime.
        """
        for index in count(self.of_sprint(self.sprint(max(self.first_day, day - self._days_until_last_time())))):
            yield self.train(index)

    def _days_until_last_time(self) -> timedelta:
        """Return an upper limit for the time from the end of a train's sprints to the end of its production time."""
        if self.moved:
            return timedelta(days=_FURTHEST_MOVE)
        texts = (self.rule.production or api.DEFAULT_PRODUCTION, self.rule.production_for or api.DEFAULT_PRODUCTION_FOR)
        matches = [re.match(r"[+-]?([0-9]+)(bd|d|h)", text) for text in texts]
        days = sum(int(part[1]) // (24 if part[2] == "h" else 1) for part in matches if part)
        return timedelta(days=2 * days + 30)

    def _days(self, index: int) -> tuple[date, date]:
        months = _MONTHS.get(self.rule.every) if self.rule.every else None
        if months is None:
            length = (self.rule.sprints or api.DEFAULT_SPRINTS) * self.sprint_days
            start = self.first_day + timedelta(days=index * length)
            return start, start + timedelta(days=length - 1)
        opens, closes = _month(index * months), _month((index + 1) * months)
        first, last = self.sprint(opens), self.sprint(closes)
        return first.start, last.start - timedelta(days=1)

    def _name(self, last: date) -> str:
        sprints_per_train = self.rule.every
        if sprints_per_train is None:
            length = (self.rule.sprints or api.DEFAULT_SPRINTS) * self.sprint_days
            number = (last.timetuple().tm_yday - 1) // length + 1
        else:
            number = (last.month - 1) // _MONTHS[sprints_per_train] + 1
        pattern = self.rule.name or "{year}.{number}"
        values = {"year": last.year, "number": number, "month": last.month, "quarter": (last.month - 1) // 3 + 1}
        for key, value in values.items():
            pattern = pattern.replace("{" + key + "}", f"{value:02d}")
        return pattern

    def _at(self, text: str, day: date) -> datetime:
        return apply_offset(text, day, self.zone, self.is_business_day)

    def _order_problem(self, train: Train) -> str:
        times = {
            "cutOff": train.cut_off,
            "candidate": train.candidate,
            "production": train.production,
            "end of production": train.until,
        }
        listed = ", ".join(f"{name} {local_and_utc(instant, self.zone)}" for name, instant in times.items())
        return (
            f"spec.train: the times of train {train.name} do not follow one another ({listed}): "
            "allowed is cutOff before candidate before production"
        )


_FURTHEST_MOVE: Final = 180
"""How many days after its last sprint a moved train may lie."""
_NEARBY: Final = 26


def _month(index: int) -> date:
    return date(index // 12, index % 12 + 1, 1)


@once_per_objects
def trains(calendar: ReleaseCalendar) -> Trains:
    """The trains of ``calendar``. Raises InvalidTime.

    Returns the same object for the same rules, because it caches trains.
    """
    spec = calendar.spec
    free, rule = spec.holidays or HolidayRule(), spec.train or TrainRule()
    return _trains(spec.time_zone, spec.sprint, rule, free, spec.moved_trains)


@lru_cache(maxsize=1024)
def _trains(
    time_zone: str, sprint: api.Sprint | None, train: TrainRule, free: HolidayRule, moved: tuple[MovedTrain, ...]
) -> Trains:
    days = holidays(free.country, free.subdivision, free.dates)
    if sprint is not None:
        parse_date(sprint.start, "spec.sprint.start")
    return Trains(sprint, train, load_time_zone(time_zone), days.is_business_day, moved)


def describe_unknown_moves(moves: Iterable[MovedTrain]) -> str:
    """What is wrong with these entries, and what follows from it."""
    names = ", ".join(each.name for each in moves)
    return f"spec.movedTrains names {names}, which no train is called, so no train leaves until that is corrected"


def business_days(calendar: ReleaseCalendar) -> Holidays:
    """The business days of ``calendar``. Raises InvalidTime."""
    free = calendar.spec.holidays or HolidayRule()
    return holidays(free.country, free.subdivision, free.dates)


TRAINS_SHOWN = 6
"""How many trains are shown."""


@dataclass(frozen=True, slots=True)
class CalendarState:
    """The state of a calendar at an instant."""

    sprint: Sprint | None
    """The sprint that is on; None before the first."""
    sprint_number: int
    """Its number in its train, from 1."""
    sprint_train: Train | None
    """The train it works for."""
    boarding: Train
    """The train that a release made now would be on."""
    upcoming: tuple[Train, ...]
    """The next trains that have not left for good, the earliest first."""
    changes_at: datetime
    """When any of this will be different."""


def calendar_state(trains: Trains, now: datetime) -> CalendarState:
    """The state of ``trains`` at ``now``. Raises InvalidTime."""
    today = trains.day_of(now)
    upcoming = tuple(islice((t for t in trains.since(today) if now < t.until), TRAINS_SHOWN))
    boarding = next(t for t in trains.since(today) if now < t.cut_off)
    sprint = trains.sprint(today) if today >= trains.first_day else None
    train = trains.train(trains.of_sprint(sprint)) if sprint else None
    number = (sprint.start - train.start).days // trains.sprint_days + 1 if sprint and train else 0
    next_sprint = trains.sprint(sprint.end + timedelta(days=1) if sprint else trains.first_day)
    return CalendarState(
        sprint=sprint,
        sprint_number=number,
        sprint_train=train,
        boarding=boarding,
        upcoming=upcoming,
        changes_at=min(boarding.cut_off, upcoming[0].until, trains.begins(next_sprint)),
    )


# Past trains keep their names


PAST_TRAINS: Final = 53
"""How many past trains a calendar remembers."""


def train_status(train: Train) -> TrainStatus:
    """The times of a train as they are shown."""
    return TrainStatus(
        name=train.name,
        cut_off=train.cut_off,
        candidate=train.candidate,
        production=train.production,
        production_until=train.until,
    )


def past_trains(calendar: ReleaseCalendar, now: datetime) -> tuple[TrainStatus, ...]:
    """Return the trains whose production time has begun, the oldest first. Raises InvalidTime.

    Recorded trains keep their names and times, even if the calendar has changed since. The exception is a train that is
    ``postponed`` by a waiting edit: it has not left, and gets the times that are in force after the decision.
    """
    calendar_trains, past, upcoming = trains(calendar), calendar.status.past_trains, calendar.status.trains
    last_production = past[-1].production if past else None
    # Upcoming trains of the last status that have begun since keep the times that were shown then.
    rows = [
        *past,
        *(
            row.with_fields(postponed=is_postponed(calendar, row) or None)
            for row in upcoming
            if row.production <= now and (last_production is None or row.production > last_production)
        ),
    ]
    if calendar_trains:
        after = max((row.production for row in (*rows, *upcoming)), default=None)
        day = calendar_trains.first_day if after is None else calendar_trains.day_of(after)
        computed = takewhile(lambda train: train.production <= now, calendar_trains.since(day))
        rows += [train_status(train) for train in computed if after is None or train.production > after]
    rows = [_once_decided(calendar, row) if row.postponed else row for row in rows]
    begun = (row for row in rows if row.production <= now and not calendar_trains.is_moved_beyond(row.name, now))
    return tuple(begun)[-PAST_TRAINS:]


def _once_decided(calendar: ReleaseCalendar, row: TrainStatus) -> TrainStatus:
    if is_postponed(calendar, row):
        return row
    train = _today(trains(calendar), row)
    return train_status(train) if train is not None else row.with_fields(postponed=None)


def _today(calendar_trains: Trains, row: TrainStatus) -> Train | None:
    return calendar_trains.identify(row.name, calendar_trains.day_of(row.production)) if calendar_trains else None


def is_postponed(calendar: ReleaseCalendar, row: TrainStatus) -> bool:
    """Whether an open edit would delay this train to production, or leaves it no valid times. Raises InvalidTime."""
    train = _today(trains(calendar), row) if has_stopping_edit(calendar) else None
    if train is None:
        return False
    try:
        edited = trains(as_written(calendar))
        later = edited.with_sprints(train.name, train.start, train.end) if edited else None
    except InvalidTime:
        return True
    return later is not None and later.production > train.production


def all_trains(calendar: ReleaseCalendar, since: datetime, now: datetime) -> Iterator[TrainStatus]:
    """Yield past and future trains whose production time ends after ``since``, endlessly. Raises InvalidTime.

    Past ones have the names and times that they had, whatever the rules are now.
    """
    past, calendar_trains = past_trains(calendar, now), trains(calendar)
    first = past[0].production if past else now
    if calendar_trains and since < first and len(past) == PAST_TRAINS:
        earlier = takewhile(lambda t: t.production < first, calendar_trains.since(calendar_trains.day_of(since)))
        yield from (train_status(train) for train in earlier if train.until > since)
    yield from (row for row in past if row.production_until > since)
    if calendar_trains:
        last_production = max([now, *(row.production for row in past[-1:])])
        day = calendar_trains.day_of(max(since, last_production))
        yield from (
            train_status(t) for t in calendar_trains.since(day) if t.production > last_production and t.until > since
        )
