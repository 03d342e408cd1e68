"""Wall clock times in a time zone, business days, holidays, and offsets such as ``-3bd 17:00``."""

import re
from collections.abc import Callable, Sequence
from datetime import UTC, date, datetime, time, timedelta
from functools import lru_cache
from typing import TYPE_CHECKING, Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

lazy from holidays import country_holidays
lazy from holidays.registry import COUNTRIES

if TYPE_CHECKING:
    from holidays import HolidayBase

_MACHINE_SPECIFIC: Final = ("localtime", "posixrules", "Factory")
"""Names that mean a different zone on each machine."""


class InvalidTime(ValueError):  # noqa: N818
    """A time or calendar that cannot be evaluated. The message names the field, its value, and the allowed values."""


@lru_cache(maxsize=1024)
def load_time_zone(name: str, field: str = "spec.timeZone") -> ZoneInfo:
    """An IANA time zone. Raises InvalidTime if it does not exist."""
    try:
        if name in _MACHINE_SPECIFIC:
            raise ZoneInfoNotFoundError(name)
        return ZoneInfo(name)
    except (ZoneInfoNotFoundError, ValueError, OSError) as error:
        msg = f"{field} {name!r} is not an IANA time zone: write one such as Europe/Berlin"
        raise InvalidTime(msg) from error


def parse_wall_time(text: str, field: str = "the time") -> datetime:
    """A local time without a time zone. Raises InvalidTime for a day or time that does not exist."""
    try:
        wall_time = datetime.fromisoformat(text)
        if wall_time.tzinfo is not None:
            raise ValueError(text)
    except ValueError as error:
        msg = f"{field} {text!r} is not a date and time: write one such as 2026-12-18T18:00:00"
        raise InvalidTime(msg) from error
    return wall_time


def parse_date(text: str, field: str) -> date:
    """A calendar date. Raises InvalidTime for one that does not exist."""
    try:
        return date.fromisoformat(text)
    except ValueError as error:
        msg = f"{field} {text!r} is not a date: write one such as 2026-11-02"
        raise InvalidTime(msg) from error


YEARS: Final = range(1000, 3000)
"""The years that the CRDs accept. Within them, adding time or changing the zone cannot overflow."""


def read_day(text: str) -> date:
    """A date that a person typed. Raises ValueError, also for a year outside of ``YEARS``."""
    day = date.fromisoformat(text)
    if day.year not in YEARS:
        msg = f"the year {day.year} is not between {YEARS[0]} and {YEARS[-1]}"
        raise ValueError(msg)
    return day


def wall_time_to_instant(reading: datetime, zone: ZoneInfo) -> datetime:
    """The first instant, in UTC, at which the local time in ``zone`` is ``reading``."""
    # fold=0: zoneinfo takes the first of a repeated hour, and the offset before a gap, which shifts forward by the gap.
    return reading.replace(tzinfo=zone, fold=0).astimezone(UTC)


def local_and_utc(when: datetime, zone: ZoneInfo) -> str:
    """The instant as text, in the given zone and in UTC; only once if the zone is UTC."""
    local, utc = when.astimezone(zone), f"{when.astimezone(UTC):%Y-%m-%d %H:%MZ}"
    return utc if local.tzname() == "UTC" else f"{local:%Y-%m-%d %H:%M %Z} ({utc})"


def local_or_utc(when: datetime, zone_name: str | None) -> str:
    """The instant as text, in the zone of a calendar and in UTC; only in UTC if there is no calendar."""
    try:
        return local_and_utc(when, load_time_zone(zone_name) if zone_name else ZoneInfo("UTC"))
    except InvalidTime:
        # The calendar's own status says so.
        return local_and_utc(when, ZoneInfo("UTC"))


_WEEKEND: Final = frozenset({5, 6})


class Holidays:
    """Business days of a country. Create it with ``holidays``, which validates the country."""

    __slots__ = ("_country", "_named", "_weekend")

    def __init__(self, country: HolidayBase | None, dates: Sequence[date]) -> None:
        self._country = country
        self._named = frozenset(dates)
        self._weekend = frozenset(country.weekend) if country is not None else _WEEKEND

    def holiday_name(self, day: date) -> str | None:
        """The name of the holiday on ``day``; None if there is none. Weekends are not holidays."""
        if day in self._named:
            return "holiday"
        return self._country.get(day) if self._country is not None else None

    def is_business_day(self, day: date) -> bool:
        """Whether ``day`` is neither on a weekend nor a holiday."""
        return day.weekday() not in self._weekend and self.holiday_name(day) is None


def holidays(
    country: str | None = None,
    subdivision: str | None = None,
    dates: Sequence[str] = (),
    field: str = "spec.holidays",
) -> Holidays:
    """The business days of a country (ISO 3166-1, two letters) and subdivision (ISO 3166-2, without the country).

    Without a country the weekend is Saturday and Sunday. Raises InvalidTime.
    """
    return _holidays(country, subdivision, tuple(dates), field)


@lru_cache(maxsize=1024)
def _holidays(country: str | None, subdivision: str | None, dates: tuple[str, ...], field: str) -> Holidays:
    days: list[date] = []
    for text in dates:
        try:
            days.append(date.fromisoformat(text))
        except ValueError:
            msg = f"{field}.dates has {text!r}: write days such as 2026-12-24"
            raise InvalidTime(msg) from None
    if country is None and subdivision is not None:
        msg = f"{field}.subdivision is {subdivision}: give its country too"
        raise InvalidTime(msg)
    return Holidays(None if country is None else _of_country(country, subdivision, field), days)


def _countries() -> list[str]:
    return sorted({codes[1] for codes in COUNTRIES.values()})


def _of_country(country: str, subdivision: str | None, field: str) -> HolidayBase:
    if country not in _countries():
        msg = f"{field}.country is {country!r}: allowed are the ISO codes {', '.join(_countries())}"
        raise InvalidTime(msg)
    try:
        return country_holidays(country, subdiv=subdivision, language="en_US")
    except NotImplementedError:
        parts = ", ".join(country_holidays(country).subdivisions) or "none"
        msg = f"{field}.subdivision is {subdivision!r}: {country} has {parts}"
        raise InvalidTime(msg) from None


@lru_cache(maxsize=64)
def regions_with_more_holidays(country: str, year: int) -> tuple[str, ...]:
    """The subdivisions of a country that have days off which the country alone lacks."""
    if country not in _countries():
        return ()
    shared = country_holidays(country, years=year)
    return tuple(
        region
        for region in shared.subdivisions
        if any(
            day not in shared and day.weekday() not in shared.weekend
            for day in country_holidays(country, subdiv=region, years=year)
        )
    )


BusinessDay = Callable[[date], bool]
"""Whether people work on that day."""

_MAX_IDLE_DAYS: Final = 400
"""More days without a business day between them are a calendar without any."""


def instant_at(day: date, clock: time, zone: ZoneInfo) -> datetime:
    """The instant, in UTC, of a local time.

    Inside the gap of a clock change it moves forward by the gap; in the repeated hour it is the first one
    (RFC 5545, section 3.3.5).
    """
    return datetime.combine(day, clock, tzinfo=zone).astimezone(UTC)


def add_business_days(day: date, count: int, is_business_day: BusinessDay) -> date:
    """``count`` business days from ``day``.

    0 means ``day`` itself or the next business day, 1 the one after that, and -1 the last one before ``day``.
    Raises InvalidTime where there is none for more than a year.
    """
    step = timedelta(days=-1 if count < 0 else 1)
    remaining, result, idle = abs(count), day, 0
    if count < 0:
        result += step
        remaining -= 1
    while True:
        if is_business_day(result):
            if remaining == 0:
                return result
            remaining, idle = remaining - 1, 0
        else:
            idle += 1
            if idle > _MAX_IDLE_DAYS:
                msg = f"spec.holidays leave no business day around {day}: leave some out"
                raise InvalidTime(msg)
        result += step


def apply_offset(text: str, day: date, zone: ZoneInfo, is_business_day: BusinessDay) -> datetime:
    """The instant at the offset ``text`` (such as ``-3bd 17:00``) from ``day``. Raises InvalidTime."""
    match = re.fullmatch(r"([+-][0-9]+)(bd|d) ([0-9]{2}):([0-9]{2})", text)
    if match is None:
        msg = f"{text!r} is not an offset: write one such as -3bd 17:00 or +1d 09:00"
        raise InvalidTime(msg)
    count, unit, hour, minute = int(match[1]), match[2], int(match[3]), int(match[4])
    target_day = add_business_days(day, count, is_business_day) if unit == "bd" else day + timedelta(days=count)
    return instant_at(target_day, time(hour, minute), zone)


def add_time_span(start: datetime, span: str, zone: ZoneInfo, is_business_day: BusinessDay) -> datetime:
    """``start`` plus ``span`` (``2bd``, ``3d``, ``48h``). Days keep the time of day."""
    match = re.fullmatch(r"([0-9]+)(bd|d|h)", span)
    if match is None:
        msg = f"{span!r} is not a time span: write one such as 2bd, 3d or 48h"
        raise InvalidTime(msg)
    count, unit = int(match[1]), match[2]
    if unit == "h":
        return start + timedelta(hours=count)
    local = start.astimezone(zone)
    if unit == "d":
        return instant_at(local.date() + timedelta(days=count), local.time(), zone)
    return instant_at(add_business_days(local.date(), count, is_business_day), local.time(), zone)
