"""Remembers the time zones that a calendar has had, so that a new one does not move the days of past minutes."""

from collections.abc import Iterable
from datetime import date, datetime
from zoneinfo import ZoneInfo

from lockflight.api.releasecalendar import MAX_TIME_ZONES, ReleaseCalendar, TimeZoneUse
from lockflight.policy.calendar.times import InvalidTime, load_time_zone


def time_zones(calendar: ReleaseCalendar, now: datetime) -> tuple[TimeZoneUse, ...]:
    """Return ``status.timeZones``, which ends with the zone in force. One that does not exist is left out."""
    known, name = calendar.status.time_zones, calendar.spec.time_zone
    if (known and known[-1].name == name) or _zone(name) is None:
        return known
    ended = (each.with_fields(until=each.until or now) for each in known)
    return (*ended, TimeZoneUse(name=name))[-MAX_TIME_ZONES:]


def zones_of_day(calendars: Iterable[ReleaseCalendar], day: date, zone: ZoneInfo) -> tuple[ZoneInfo, ZoneInfo]:
    """Return the time zones of the day before ``day`` and of ``day``, by the first calendar that has ``zone`` now.

    A zone lasts until the end of the day on which it was replaced.
    """
    uses = next((each.status.time_zones for each in calendars if each.spec.time_zone == zone.key), ())
    days_since = [
        (former, (day - each.until.astimezone(former).date()).days)
        for each in uses
        if each.until and (former := _zone(each.name))
    ]
    before, own = (next((former for former, days in days_since if days <= most), zone) for most in (1, 0))
    return before, own


def _zone(name: str) -> ZoneInfo | None:
    try:
        return load_time_zone(name)
    except InvalidTime:
        return None
