"""Trains, business days, change windows, and the year-end freeze, as docs/process.md describes them."""

from collections.abc import Iterator, Mapping
from datetime import date, datetime, time, timedelta
from typing import Any, NamedTuple
from zoneinfo import ZoneInfo

_DAY = timedelta(days=1)
_SPRINT = timedelta(weeks=2)
_EASTER = {2027: date(2027, 3, 28), 2028: date(2028, 4, 16), 2029: date(2029, 4, 1), 2030: date(2030, 4, 21)}
_GERMAN_DATES = ((1, 1), (5, 1), (10, 3), (12, 25), (12, 26))
_GERMAN_DAYS_AFTER_EASTER = (-2, 1, 39, 50)
_WINDOW_DAYS = (1, 3)
"""Tuesday and Thursday."""


class Train(NamedTuple):
    name: str
    cut_off: datetime
    candidate: datetime
    production: datetime
    until: datetime


class Calendar:
    """Of a calendar's ``spec``, it reads only what people edit: holidays, critical dates, and the times of trains.

    The number of a train counts the sprints since the first one, so it stays the same when the cadence changes.
    """

    def __init__(self, first_release: date, time_zone: str, country: str, spec: Mapping[str, Any]) -> None:
        self.zone, self._first, self._is_german = ZoneInfo(time_zone), first_release, country == "DE"
        self._holidays = {date.fromisoformat(each) for each in spec["holidays"]["dates"]}
        self._moves = {each["name"]: datetime.fromisoformat(each["production"]) for each in spec["movedTrains"]}
        self.sprints: int = spec["train"]["sprints"]
        self.hour = int(spec["train"]["production"][-5:-3])
        """At which a train leaves."""
        self.critical_dates = {date.fromisoformat(each["date"]) for each in spec["criticalDates"][1:]}
        """Apart from the year's end, which comes first. Each freezes production for that day."""
        self._trains: dict[int, Train] = {}

    def is_business_day(self, day: date) -> bool:
        is_german_holiday = (day.month, day.day) in _GERMAN_DATES or (
            (day - _EASTER[day.year]).days in _GERMAN_DAYS_AFTER_EASTER
        )
        return day.weekday() < 5 and day not in self._holidays and not (self._is_german and is_german_holiday)

    def business_days_from(self, day: date, count: int) -> date:
        for _ in range(abs(count)):
            day += _DAY if count > 0 else -_DAY
            while not self.is_business_day(day):
                day += _DAY if count > 0 else -_DAY
        return day

    def at(self, day: date, hour: int = 0) -> datetime:
        return datetime.combine(day, time(hour), self.zone).astimezone(ZoneInfo("UTC"))

    def day_of(self, instant: datetime) -> date:
        return instant.astimezone(self.zone).date()

    def train(self, number: int) -> Train:
        """The first one has the number 0."""
        if number not in self._trains:
            day = self._first + number * _SPRINT
            year = (day - _DAY).year
            earlier = sum((day - _DAY - n * self.sprints * _SPRINT).year == year for n in range(1, 27))
            name, production = f"{year}.{earlier + 1:02}", self.business_days_from(day - _DAY, 1)
            shift = self._moves[name].date() - production if name in self._moves else timedelta()
            self._trains[number] = Train(
                name,
                self.at(self.business_days_from(day, -6) + shift, 17),
                self.at(self.business_days_from(day, -5) + shift, 9),
                self.at(production + shift, self.hour),
                self.at(self.business_days_from(production + shift, 2), self.hour),
            )
        return self._trains[number]

    def numbers(self, first: int = 0) -> Iterator[int]:
        """Of the trains from that one on."""
        return (number for number in range(first, 200) if number % self.sprints == 0)

    def number_of(self, name: str) -> int:
        return next(number for number in self.numbers() if self.train(number).name == name)

    def misnames_a_train(self, now: datetime) -> bool:
        """Whether a move to a day that is yet to come names no train."""
        names = {name for name, to in self._moves.items() if to.date() > self.day_of(now)}
        return any(all(self.train(number).name != name for number in range(0, 52, self.sprints)) for name in names)

    def boarded(self, created: datetime) -> int:
        """The first train whose cut-off follows."""
        return next(number for number in self.numbers() if created < self.train(number).cut_off)

    def not_missed(self, first: int, now: datetime) -> int:
        """That train, or the first later one whose time is not over."""
        return next(number for number in self.numbers(first) if now < self.train(number).until)

    def end_of_lead_time(self, created: datetime) -> datetime:
        """On a day off, it counts from the same time of the next business day."""
        local = created.astimezone(self.zone)
        day = self.business_days_from(local.date(), 3 if self.is_business_day(local.date()) else 4)
        return datetime.combine(day, local.time(), self.zone).astimezone(created.tzinfo)

    def windows(self, now: datetime, days: int = 28) -> Iterator[tuple[datetime, datetime]]:
        """For standard changes, from today on."""
        for day in (self.day_of(now) + n * _DAY for n in range(days)):
            if day.weekday() in _WINDOW_DAYS and self.is_business_day(day):
                yield self.at(day, 9), self.at(day, 15)

    def whole_day(self, day: date) -> tuple[datetime, datetime]:
        return self.at(day), self.at(day + _DAY)

    def year_end(self, now: datetime) -> tuple[datetime, datetime]:
        """The freeze that is in force or comes next: December 20 through January 3."""
        year = (self.day_of(now) - 3 * _DAY).year
        return self.at(date(year, 12, 20)), self.at(date(year + 1, 1, 4))
