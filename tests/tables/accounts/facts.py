"""What has happened, what somebody has read, and whether the two agree."""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import date, datetime
from enum import StrEnum

from tests.tables.accounts.table import HIDES, NAMES, ROWS, SHOWS, Channel

_ENVIRONMENTS = re.compile(r"(?<![-\w])(?:local|integration|system-test|uat|production)(?![-\w])", re.IGNORECASE)
_UNITS = {"m": "m|min", "h": "h|hours"}


@dataclass(frozen=True)
class Fact:
    row: str
    about: str
    """The name of a change or a release."""
    text: str
    """For whoever reads a failure."""
    statements: tuple[tuple[str, ...], ...]
    """A channel shows the fact if, for each of these, one of its passages has all the patterns."""
    day: date | None = None
    """For a decision of the board: the day whose minutes have it."""
    environment: str = ""
    outside: str = ""
    """The change in which it happened, and which has it as a decision of its own."""
    reason_for: str = ""
    """The row of the event for which somebody has written this."""
    denial: str = ""
    """What contradicts just this fact."""


@dataclass(frozen=True)
class Reading:
    change: str
    channel: Channel
    at: datetime
    text: str
    passages: Sequence[str]
    facts: Sequence[Fact]
    """All that had happened by then."""


class Flaw(StrEnum):
    MISSING = "does not show"
    UNNAMED = "does not even name"
    DENIED = "denies"
    REVEALED = "reveals"


@dataclass(frozen=True)
class Cell:
    change: str
    channel: Channel
    fact: Fact
    flaw: Flaw | None
    quote: str = ""

    def __str__(self) -> str:
        quote = f': "{self.quote[:200]}"' if self.quote else ""
        return f"{self.change}: {self.channel} {self.flaw} [{self.fact.row}] {self.fact.text}{quote}"


def pattern_of(value: str) -> str:
    """Matches a name, a mark, a time in UTC or Berlin, a duration, or a digest, also in its usual other forms."""
    if time := re.fullmatch(r"\d{4}-\d\d-\d\dT(\d\d):(\d\d):00Z", value):
        return rf"(?<![\d:])0?(?:{int(time[1])}|{int(time[1]) + 1}):{time[2]}"
    if duration := re.fullmatch(r"(\d+)([mh])", value):
        return rf"\b{duration[1]} ?(?:{_UNITS[duration[2]]})"
    if value.startswith("sha256:"):
        return value.removeprefix("sha256:")[:8]
    if release := re.fullmatch(r"[a-z]+-(\d+\.\d+\.\d+)", value):
        # The name of its change or promotion does not count. After the application, the version is enough.
        return rf"(?<![\d.]){re.escape(release[1])}(?![-\w])"
    # An environment in the name of a change or a promotion does not count either.
    return rf"(?<![a-z0-9])(?<!\d-){re.escape(value)}(?![a-z0-9])"


def cells_of(readings: Iterable[Reading]) -> list[Cell]:
    """One for each change, channel, and fact. It is wrong if it was wrong at any reading."""
    cells = {}
    for reading in readings:
        for fact in reading.facts:
            key = reading.change, reading.channel, fact
            if key not in cells or cells[key].flaw is None:
                cells[key] = Cell(*key, *_judge(fact, reading))
    return list(cells.values())


def _judge(fact: Fact, reading: Reading) -> tuple[Flaw | None, str]:
    row = ROWS[fact.row]
    duty, passages = row.duties[reading.channel], reading.passages
    false = fact.denial or row.denial
    if denial := false and _find([each for each in passages if _may_be_about(each, fact)], false):
        return Flaw.DENIED, denial
    if duty is HIDES:
        # Also where no reader would see it, such as in an attribute.
        quote = _find(reading.text.splitlines(), *fact.statements[0])
        return Flaw.REVEALED if quote else None, quote
    is_shown = all(_find(passages, *patterns) for patterns in fact.statements)
    if duty is SHOWS and not is_shown:
        return Flaw.MISSING, ""
    if duty is NAMES and not is_shown and not _find(passages, row.kind or row.near):
        return Flaw.UNNAMED, ""
    return None, ""


def _may_be_about(passage: str, fact: Fact) -> bool:
    """That uat has no sign-off does not deny the one in system-test."""
    named = {each.lower() for each in _ENVIRONMENTS.findall(passage)}
    return not fact.environment or not named or fact.environment in named


def _find(passages: Iterable[str], *patterns: str) -> str:
    """The first passage that has all patterns; empty if there is none."""
    for pattern in patterns:
        passages = filter(re.compile(pattern, re.IGNORECASE).search, passages)
    return next(iter(passages), "")
