"""Statements about rules, and the words for their durations, roles, and dates."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import date, datetime, timedelta
from enum import Enum, auto
from typing import Final

from lockflight.api.common import RoleCount, parse_duration


class Topic(Enum):
    """Where a statement belongs in the document."""

    PLACE = auto()
    ENTRY = auto()
    EXIT = auto()
    CADENCE = auto()
    FREEZE = auto()
    HOTFIX = auto()
    CHANGES = auto()
    NORMAL = auto()
    STANDARD = auto()
    EMERGENCY = auto()
    GOVERNANCE = auto()
    DEPLOYMENT = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class Statement:
    """What a rule says about one subject, in whole sentences."""

    topic: Topic
    subject: str
    text: str


Sentences = Iterable[tuple[str, str]]
"""Each with its subject."""


def statements(topic: Topic, sentences: Sentences) -> Iterator[Statement]:
    """The sentences as statements on a topic."""
    return (Statement(topic=topic, subject=subject, text=text) for subject, text in sentences)


def series(words: Iterable[object], conjunction: str = "and") -> str:
    """Such as "a, b, and c"."""
    items = [str(word) for word in words]
    if len(items) <= 2:
        return f" {conjunction} ".join(items)
    return f"{', '.join(items[:-1])}, {conjunction} {items[-1]}"


def counted(number: int, noun: str) -> str:
    """Such as "2 approvals"."""
    return f"{number} {noun}{'' if number == 1 else 's'}"


def people(needs: Sequence[RoleCount], decision: str = "approval") -> str:
    """Such as "2 approvals from role cab"."""
    return series(f"{counted(need.count, decision)} from role {need.role}" for need in needs)


def duration(text: str) -> str:
    """Elapsed time, such as "8 days" for 192h."""
    left, parts = parse_duration(text), []
    units = {"day": 86400, "hour": 3600, "minute": 60, "second": 1}
    if left < timedelta(days=2):
        del units["day"]
    for unit, seconds in units.items():
        number, left = divmod(left, timedelta(seconds=seconds))
        parts += [counted(number, unit)] if number else []
    return series(parts) or "0 seconds"


_SPAN_UNITS: Final = {"bd": "business day", "d": "day", "h": "hour", "w": "week"}


def span(text: str) -> str:
    """A length in a calendar, such as "3 business days" for 3bd."""
    unit = text.lstrip("0123456789")
    return counted(int(text.removesuffix(unit)), _SPAN_UNITS[unit])


def offset(text: str, day: str) -> str:
    """A time relative to ``day``, such as "at 17:00, 3 business days before the meeting"."""
    distance, clock = text.split()
    if distance == "+0d":
        return f"at {clock} on {day}"
    if distance == "+0bd":
        return f"at {clock} on {day} (if that is not a business day, on the next one)"
    return f"at {clock}, {span(distance[1:])} {'before' if distance[0] == '-' else 'after'} {day}"


def long_date(day: date) -> str:
    """Such as "March 5, 2027"."""
    return f"{day:%B} {day.day}, {day.year}"


def written_time(text: str) -> str:
    """A day, or a local time, of a rule. One that does not exist stays as it is written."""
    try:
        when = datetime.fromisoformat(text)
    except ValueError:
        return text
    return long_date(when) + (f" at {text[11:].removesuffix(':00')}" if "T" in text else "")


_WEEKDAYS: Final = {
    name[:2].upper(): name for name in ("Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday")
}
_PERIODS: Final = {"HOURLY": "hour", "DAILY": "day", "WEEKLY": "week", "MONTHLY": "month", "YEARLY": "year"}
_ORDINALS: Final = {1: "first", 2: "second", 3: "third", 4: "fourth", 5: "fifth", -1: "last", -2: "second to last"}


def recurrence(rrule: str) -> str:
    """Such as "every week on Tuesday and Thursday at 09:00". A rule with rarer parts is quoted as a whole."""
    pairs = [part.partition("=") for part in rrule.split(";")]
    parts = {name: value.split(",") for name, _, value in pairs}
    try:
        words = " ".join(_recurrence(parts))
    except (KeyError, ValueError):
        words = ""
    is_complete = parts.keys() <= {"FREQ", "INTERVAL", "BYMONTH", "BYMONTHDAY", "BYDAY", "BYHOUR", "BYMINUTE"}
    return words if words and is_complete and len(parts) == len(pairs) else f"by the recurrence rule {rrule}"


def _recurrence(parts: Mapping[str, Sequence[str]]) -> Iterator[str]:
    """Raises KeyError or ValueError for what has no words."""
    (frequency,), (interval,) = parts["FREQ"], parts.get("INTERVAL", ["1"])
    yield f"every {counted(int(interval), _PERIODS[frequency]).removeprefix('1 ')}"
    if months := parts.get("BYMONTH"):
        yield "in " + series(f"{date(2000, int(month), 1):%B}" for month in months)
    if days := parts.get("BYMONTHDAY"):
        yield "on " + series(f"day {day}" if int(day) > 0 else f"the {_ORDINALS[int(day)]} day" for day in days)
    if weekdays := parts.get("BYDAY"):
        yield f"if that is {series(map(_weekday, weekdays), 'or')}" if days else f"on {series(map(_weekday, weekdays))}"
    if "BYHOUR" in parts or "BYMINUTE" in parts:
        minutes = parts.get("BYMINUTE", ["0"])
        yield "at " + series(f"{int(hour):02}:{int(minute):02}" for hour in parts["BYHOUR"] for minute in minutes)


def _weekday(text: str) -> str:
    position, name = text[:-2], _WEEKDAYS[text[-2:]]
    return f"the {_ORDINALS[int(position)]} {name}" if position else name


def quoted(text: str) -> str:
    """Text that somebody wrote."""
    return f"“{text}”"


def spelled_out(name: str) -> str:
    """Such as "system test" for SystemTest."""
    return re.sub(r"(?<=[a-z])(?=[A-Z])", " ", name).lower()
