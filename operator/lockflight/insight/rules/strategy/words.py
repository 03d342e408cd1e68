"""Defines the statements of which the process document consists, and puts durations, roles, and dates into words."""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import date, datetime, timedelta
from enum import Enum, auto
from typing import Final

from lockflight.api.common import RoleCount, counted, parse_duration
from lockflight.policy.calendar.rrule import Frequency, Rule, parse_rule, wall_times
from lockflight.policy.calendar.times import InvalidTime, parse_wall_time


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
    return (
        f"at {clock}, {time_after(distance[1:], day) if distance[0] == '+' else f'{span(distance[1:])} before {day}'}"
    )


def time_after(length: str, event: str) -> str:
    """Such as "3 days after it was raised". The gates do not count the first business day after a day off."""
    day_off = " (on a day off, the count starts from the next business day)" if length.endswith("bd") else ""
    return f"{span(length)} after {event}{day_off}"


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


_WEEKDAYS: Final = ("Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday")
_PERIODS: Final = {"DAILY": "day", "WEEKLY": "week", "MONTHLY": "month", "YEARLY": "year"}
_ORDINALS: Final = {1: "first", 2: "second", 3: "third", 4: "fourth", 5: "fifth", -1: "last", -2: "second to last"}
_PARTS_WITH_WORDS: Final = {"FREQ", "INTERVAL", "BYMONTH", "BYMONTHDAY", "BYDAY", "BYHOUR", "BYMINUTE", "BYSECOND"}


def recurrence(rrule: str, start: str) -> str:
    """Such as "every week on Tuesday and Thursday at 09:00". A rule with rarer parts is quoted as a whole.

    The words come from the rule as the gates parse it, with all that it takes from ``start``, its local first moment.
    """
    as_written = f"by the recurrence rule {rrule}, counted from {written_time(start)}"
    try:
        origin = parse_wall_time(start)
        rule = parse_rule(rrule, origin)
        words, first = " ".join(_recurrence(rule)), next(wall_times(rule, origin, origin))
    except InvalidTime, KeyError, StopIteration:
        return as_written
    if not _PARTS_WITH_WORDS.issuperset(part.partition("=")[0] for part in rrule.split(";")):
        return as_written
    return words if rule.interval == 1 else f"{words}, first on {long_date(first)}"


def _recurrence(rule: Rule) -> Iterator[str]:
    """Yield the parts of a recurrence rule in words. Raises KeyError for a part that has none."""
    yield f"every {counted(rule.interval, _PERIODS[rule.frequency]).removeprefix('1 ')}"
    if rule.months:
        yield "in " + series(f"{date(2000, month, 1):%B}" for month in sorted(rule.months))
    elif rule.month_days and rule.frequency is Frequency.YEARLY:
        yield "in each month"
    if days := sorted(rule.month_days):
        yield "on " + series(f"day {day}" if day > 0 else f"the {_ORDINALS[day]} day" for day in days)
    is_yearly = rule.frequency is Frequency.YEARLY and not rule.months
    each = "each " if rule.frequency in (Frequency.MONTHLY, Frequency.YEARLY) and not days else ""
    weekdays = [f"{each}{_WEEKDAYS[day]}" for day in sorted(rule.weekdays)]
    weekdays += [
        f"the {_ORDINALS[position]} {_WEEKDAYS[day]}{' of the year' * is_yearly}"
        for position, day in sorted(rule.nth_weekdays)
    ]
    if weekdays:
        yield f"if that is {series(weekdays, 'or')}" if days else f"on {series(weekdays)}"
    yield "at " + series(time.isoformat().removesuffix(":00") for time in rule.times)


def quoted(text: str) -> str:
    return f"“{text}”"


def spelled_out(name: str) -> str:
    """Such as "system test" for SystemTest."""
    return re.sub(r"(?<=[a-z])(?=[A-Z])", " ", name).lower()
