"""The calendar as an iCalendar file (RFC 5545), for calendar programs."""

import re
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime, timedelta
from typing import Final
from urllib.parse import quote
from zoneinfo import ZoneInfo

from lockflight.policy.calendar.schedule import Entry, EntryKind

_WIDTH: Final = 75
"""Maximum length of a line in octets, without the line break (RFC 5545, section 3.1)."""
_UNWANTED: Final = re.compile(r"[\x00-\x08\x0b-\x1f\x7f]")
_BUSY: Final = (EntryKind.FREEZE,)
"""Entries that calendar programs should show as busy."""


def icalendar(  # noqa: PLR0913
    entries: Iterable[Entry],
    name: str,
    now: datetime,
    until: datetime,
    zone: ZoneInfo,
    method: str | None = None,
    organizer: str = "",
) -> str:
    """Entries as an iCalendar file. A freeze without end lasts until ``until``. ``zone`` is the time zone of days.

    ``method`` is for mails, whose receivers otherwise do not offer to add the entries. With a method, each entry
    needs the address of an ``organizer`` (RFC 5546, section 3.2.1).
    """
    lines = [
        "BEGIN:VCALENDAR",
        "VERSION:2.0",
        "PRODID:-//Lockflight//lockflight calendar//EN",
        "CALSCALE:GREGORIAN",
        *([f"METHOD:{method}"] if method else []),
        f"NAME:{escaped(name)}",
        f"X-WR-CALNAME:{escaped(name)}",
        "REFRESH-INTERVAL;VALUE=DURATION:PT1H",
        "X-PUBLISHED-TTL:PT1H",
    ]
    for entry in entries:
        lines += _event(entry, now, until, zone, organizer)
    lines.append("END:VCALENDAR")
    return "".join(f"{folded(line)}\r\n" for line in lines)


def _event(entry: Entry, now: datetime, until: datetime, zone: ZoneInfo, organizer: str) -> Iterator[str]:
    yield "BEGIN:VEVENT"
    yield f"UID:{escaped(entry.uid)}@lockflight.dev"
    yield f"DTSTAMP:{_utc(now)}"
    if organizer:
        yield f"ORGANIZER:mailto:{quote(organizer, safe='@+')}"
    if entry.all_day and entry.end is not None:
        yield f"DTSTART;VALUE=DATE:{entry.start.astimezone(zone):%Y%m%d}"
        # DTEND is exclusive: the day after the last one.
        yield f"DTEND;VALUE=DATE:{entry.end.astimezone(zone):%Y%m%d}"
    else:
        yield f"DTSTART:{_utc(entry.start)}"
        if entry.end is not None:
            yield f"DTEND:{_utc(entry.end)}"
        elif entry.kind is EntryKind.FREEZE:
            yield f"DTEND:{_utc(max(until, entry.start + timedelta(minutes=1)))}"
    open_end = entry.kind is EntryKind.FREEZE and entry.end is None
    yield f"SUMMARY:{escaped(entry.title + (' (until lifted)' if open_end else ''))}"
    if entry.detail:
        yield f"DESCRIPTION:{escaped(entry.detail)}"
    yield f"CATEGORIES:{escaped(entry.kind)}"
    yield f"TRANSP:{'OPAQUE' if entry.kind in _BUSY else 'TRANSPARENT'}"
    yield "END:VEVENT"


def escaped(value: str) -> str:
    """Escape a TEXT value (RFC 5545, section 3.3.11). Control characters become spaces."""
    plain_text = _UNWANTED.sub(" ", value.replace("\r\n", "\n"))
    return plain_text.replace("\\", "\\\\").replace(";", "\\;").replace(",", "\\,").replace("\n", "\\n")


def folded(line: str) -> str:
    """Fold a line after at most 75 octets, but not within a character (RFC 5545, section 3.1)."""
    pieces, piece, size = [], "", 0
    for character in line:
        octets = len(character.encode())
        if size + octets > _WIDTH:
            pieces.append(piece)
            # The space at the beginning of a continuation line counts.
            piece, size = "", 1
        piece += character
        size += octets
    return "\r\n ".join([*pieces, piece])


def _utc(when: datetime) -> str:
    return f"{when.astimezone(UTC):%Y%m%dT%H%M%SZ}"
