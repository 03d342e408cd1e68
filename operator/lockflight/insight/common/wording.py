"""Formats times, digests, and other people's texts for commands and pages."""

import re
from dataclasses import dataclass
from datetime import UTC, datetime, tzinfo
from zoneinfo import ZoneInfo

_CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]")


@dataclass(frozen=True, slots=True)
class Fact:
    """One thing to know about an object: a label, a text, and more lines that explain it."""

    label: str
    text: str
    more: tuple[str, ...] = ()
    url: str | None = None


class PageZone(ZoneInfo):
    """The one time zone of a page, which names it. Its times are not repeated in UTC."""


def printable(text: str) -> str:
    """``text`` without control and direction characters, which could be used to fake output. Lines stay."""
    return _CONTROL.sub(" ", text)


def one_line(text: str) -> str:
    """The ``printable`` text on one line."""
    return printable(text.replace("\n", " "))


def capitalized(text: str) -> str:
    """Unlike ``str.capitalize``, this keeps the case of the other letters."""
    return text[:1].upper() + text[1:]


def short(digest: str | None) -> str:
    """The first characters of a digest."""
    return digest.removeprefix("sha256:")[:12] if digest else "-"


def when(instant: datetime, zone: tzinfo | None = None) -> str:
    """A time, in a time zone and in UTC. The default is the local time zone."""
    local, utc = instant.astimezone(zone), instant.astimezone(UTC)
    if local.utcoffset() == utc.utcoffset():
        return f"{utc:%Y-%m-%d %H:%M} UTC"
    if isinstance(zone, PageZone):
        return f"{local:%Y-%m-%d %H:%M %Z}"
    return f"{local:%Y-%m-%d %H:%M %Z} ({utc:%Y-%m-%d %H:%M} UTC)"


def at(instant: datetime, zone: tzinfo) -> str:
    """A time in the time zone of a calendar, with its weekday."""
    return f"{instant.astimezone(zone):%a %Y-%m-%d %H:%M %Z}"


def timestamp(instant: datetime | None) -> str | None:
    """A time for programs, such as 2026-12-01T09:00:00Z."""
    return f"{instant.astimezone(UTC):%Y-%m-%dT%H:%M:%SZ}" if instant else None


def age(since: datetime | None, now: datetime) -> str:
    """The time since ``since`` in its largest unit, such as 3d."""
    if since is None:
        return "-"
    seconds = max(0, int((now - since).total_seconds()))
    for unit, size in (("d", 86400), ("h", 3600), ("m", 60)):
        if seconds >= size:
            return f"{seconds // size}{unit}"
    return f"{seconds}s"
