"""Converts the entries of ServiceNow's blackout schedules (table cmn_schedule_span) into periods with an RRULE."""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime, time, timedelta
from math import ceil
from typing import Final
from zoneinfo import ZoneInfo

from lockflight.ports.tickets import Blackout, UnclearBlackout

FIELDS: Final = (
    *("sys_id", "schedule", "name", "type", "start_date_time", "end_date_time", "all_day", "repeat_type"),
    *(
        "repeat_count",
        "repeat_until",
        "days_of_week",
        "monthly_type",
        "yearly_type",
        "float_week",
        "float_day",
        "month",
    ),
)
_DAYS: Final = {"1": "MO", "2": "TU", "3": "WE", "4": "TH", "5": "FR", "6": "SA", "7": "SU"}
_FLOAT_DAYS: Final = {"1": "SU", "2": "MO", "3": "TU", "4": "WE", "5": "TH", "6": "FR", "7": "SA"}
"""Unlike days_of_week, float_day counts from Sunday."""
_FLOAT_WEEKS: Final = {"1": 1, "2": 2, "3": 3, "4": 4, "5": -1, "last": -1}
_FIXED_DAYS: Final = {"weekdays": "12345", "weekends": "67", "weekMWF": "135", "weekTT": "24"}
_ONCE: Final = ("", "NULL_OVERRIDE")
_FIFTH: Final = "glide.schedules.fifth"
_NTH: Final = "glide.schedules.repeat_nth"
PROPERTIES: Final = (_FIFTH, _NTH)
"""The system properties that decide on which day "the nth weekday of the month" falls."""
HIDDEN: Final = "(hidden)"
"""The value of a property that the account may not read."""
_WEEKS_IN_EVERY_MONTH: Final = 4
_LAST_SECOND: Final = time(23, 59, 59)
_NEVER: Final = 3000
"""People write a year from this one on to say that something has no end."""
_DAY: Final = timedelta(days=1)
_NOT_UNDERSTOOD: Final = (ValueError, KeyError, OSError, OverflowError)

_Record = Mapping[str, str]


def periods(
    schedule: _Record, entries: Sequence[_Record], properties: _Record, default_zone: str | None
) -> Iterator[Blackout | UnclearBlackout]:
    """The periods of a schedule. An excluded entry only counts if neither it nor the blackout repeats, so that a
    freeze is never too short."""
    excluded: list[Blackout] = []
    for entry in entries:
        if entry.get("type") == "exclude" and entry.get("repeat_type") in _ONCE:
            with suppress(*_NOT_UNDERSTOOD):
                excluded.append(blackout(schedule, entry, properties, default_zone))
    for entry in (each for each in entries if each.get("type") != "exclude"):
        try:
            period = blackout(schedule, entry, properties, default_zone)
            parts = [period, *_in_next_month(period, entry, properties)]
        except _NOT_UNDERSTOOD as error:
            yield _unclear(schedule, entry, error)
            continue
        for gap in excluded:
            parts = [rest for part in parts for rest in _without(part, gap)]
        yield from parts


def blackout(schedule: _Record, entry: _Record, properties: _Record | None, default_zone: str | None) -> Blackout:
    """The period of an entry. Raises ValueError and KeyError if it cannot be understood."""
    start, end = (_local_time(entry[name]) for name in ("start_date_time", "end_date_time"))
    zone, is_all_day = schedule.get("time_zone") or None, entry["all_day"] == "true"
    if entry["start_date_time"].endswith("Z"):
        # Days, and the time at which it repeats, are local ones.
        is_local = is_all_day or entry["repeat_type"] not in _ONCE
        zone = zone or (default_zone if is_local else None) or "UTC"
        local = [each.replace(tzinfo=UTC).astimezone(ZoneInfo(zone)).replace(tzinfo=None) for each in (start, end)]
        if is_local or not any(each.fold for each in local):
            start, end = local
        else:
            # A local time cannot name the second run of the hour in which clocks go back.
            zone = "UTC"
    if is_all_day:
        start, end = datetime.combine(start, time()), datetime.combine(end, _LAST_SECOND)
    if end.time() == _LAST_SECOND:
        end += timedelta(seconds=1)
    if end <= start:
        msg = "it ends before it starts"
        raise ValueError(msg)
    rule = _rrule(entry, start, properties or {})
    until = _until(entry) if rule else None
    return Blackout(
        id=entry["sys_id"],
        name=_name(schedule, entry),
        zone=zone,
        start=start,
        duration=end - start,
        rrule=f"{rule};UNTIL={until:%Y%m%dT%H%M%S}" if until else rule,
        until=until,
    )


def _name(schedule: _Record, entry: _Record) -> str:
    return ": ".join(dict.fromkeys(filter(None, (schedule.get("name"), entry.get("name")))))


def _without(period: Blackout, gap: Blackout) -> Iterator[Blackout]:
    end, gap_end = period.start + period.duration, gap.start + gap.duration
    if period.rrule or period.zone != gap.zone or gap_end <= period.start or end <= gap.start:
        yield period
        return
    if period.start < gap.start:
        yield replace(period, duration=gap.start - period.start)
    if gap_end < end:
        yield replace(period, start=gap_end, duration=end - gap_end)


def _unclear(schedule: _Record, entry: _Record, error: Exception) -> UnclearBlackout:
    """The whole days in which the entry may apply."""
    first = last = None
    with suppress(*_NOT_UNDERSTOOD):
        first = datetime.combine(_local_time(entry["start_date_time"]), time())
    with suppress(*_NOT_UNDERSTOOD):
        end_day = datetime.combine(_local_time(entry["end_date_time"]), time())
        if first is not None and end_day < first:
            first, end_day = end_day, first
        if entry.get("repeat_type") in _ONCE:
            last = end_day + _DAY
        elif first is not None and "repeat_type" in entry and (until := _until(entry)):
            last = max(until, first) + (end_day - first) + _DAY
    cause = f"{error} is hidden or unknown" if isinstance(error, KeyError) else str(error)
    return UnclearBlackout(id=entry["sys_id"], name=_name(schedule, entry), cause=cause, start=first, end=last)


def _local_time(text: str) -> datetime:
    """Schedules store 20261218T180000, with a Z if that is UTC."""
    parsed = datetime.fromisoformat(text.removesuffix("Z"))
    if parsed.tzinfo is not None:
        msg = f"{text} is not a time of a schedule"
        raise ValueError(msg)
    return parsed


def _until(entry: _Record) -> datetime | None:
    text = entry.get("repeat_until", "").replace("-", "")
    until = datetime.combine(datetime.fromisoformat(text), _LAST_SECOND) if text.strip("0") else None
    return until if until is not None and until.year < _NEVER else None


def _rrule(entry: _Record, start: datetime, properties: _Record) -> str | None:
    repeat, weekday = entry["repeat_type"], str(start.isoweekday())
    if repeat in _ONCE:
        return None
    if repeat in _FIXED_DAYS:
        return f"FREQ=WEEKLY;BYDAY={_days(_FIXED_DAYS[repeat])}"
    interval = int(entry.get("repeat_count") or 1)
    if repeat == "daily":
        rule = "FREQ=DAILY"
    elif repeat == "weekly":
        rule = f"FREQ=WEEKLY;BYDAY={_days(entry['days_of_week'] or weekday)}"
    elif repeat == "monthly" and entry["monthly_type"] == "nth":
        rule = f"FREQ=MONTHLY;BYDAY={_nth_weekday(start, properties)}"
    elif repeat == "monthly":
        rule = f"FREQ=MONTHLY;{_day_of_month(entry['monthly_type'], start)}"
    elif repeat == "yearly" and entry["yearly_type"] == "float":
        day = f"{_FLOAT_WEEKS[entry['float_week']]}{_FLOAT_DAYS[entry['float_day']]}"
        rule = f"FREQ=YEARLY;BYMONTH={int(entry['month'])};BYDAY={day}"
    elif repeat == "yearly" and entry["yearly_type"] in ("", "doy"):
        rule = "FREQ=YEARLY"
    else:
        msg = f"it repeats as {repeat!r} in an unknown way"
        raise ValueError(msg)
    return f"{rule};INTERVAL={interval}" if interval > 1 else rule


def _days(numbers: str) -> str:
    return ",".join(_DAYS[number] for number in numbers)


def _day_of_month(kind: str, start: datetime) -> str:
    day = _DAYS[str(start.isoweekday())]
    return {"dom": f"BYMONTHDAY={start.day}", "ldom": "BYMONTHDAY=-1", "lwdom": f"BYDAY=-1{day}"}[kind or "dom"]


def _nth_weekday(start: datetime, properties: _Record) -> str:
    """Return the rule for "the nth weekday of the month". A system property says what a missing fifth becomes."""
    day, week = _DAYS[str(start.isoweekday())], ceil(start.day / 7)
    method, fifth = properties.get(_NTH) or "day", properties.get(_FIFTH) or "last"
    # The other method is only there for old instances with their own logic for schedules.
    if method not in ("day", HIDDEN):
        msg = f"{_NTH} is {method!r}"
        raise ValueError(msg)
    if week <= _WEEKS_IN_EVERY_MONTH or fifth in ("strict", "next"):
        return f"{week}{day}"
    if fifth in ("last", HIDDEN):
        return f"-1{day}"
    msg = f"{_FIFTH} is {fifth!r}"
    raise ValueError(msg)


def _in_next_month(period: Blackout, entry: _Record, properties: _Record) -> Iterator[Blackout]:
    """Where a missing fifth weekday may move. No rule can leave out the first one after a month that had five.

    It is a period of its own, so that people who know the hidden property can lift it.
    """
    is_nth = (entry["repeat_type"], entry.get("monthly_type")) == ("monthly", "nth")
    is_fifth = is_nth and ceil(period.start.day / 7) > _WEEKS_IN_EVERY_MONTH
    if not is_fifth or period.rrule is None or properties.get(_FIFTH) not in ("next", HIDDEN):
        return
    start = period.start + 7 * _DAY
    doubt = f"only if {_FIFTH}, which the account cannot read, is next: " if properties[_FIFTH] == HIDDEN else ""
    if period.until is None or start <= period.until:
        rule = re.sub(r"BYDAY=(5|-1)", "BYDAY=1", period.rrule)
        yield replace(period, name=doubt + period.name, start=start, rrule=rule)
