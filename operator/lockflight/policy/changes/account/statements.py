"""Defines the account of a change: the labeled statements that describe it to people, such as "Risk: Low".

Each statement has a ``Part``, which is its subject, and a ``Weight``, which says how prominent it is. A channel (a
command, a page, a mail, or a ticket) selects statements by these two, and shortens them with the functions here.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, tzinfo
from enum import StrEnum
from itertools import groupby
from typing import Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.history import StageResult
from lockflight.policy.changes.background.text import Story

HISTORY: Final = "History"


class Part(StrEnum):
    """What a statement is about."""

    OUTCOME = "Outcome"
    """What was done under the change."""
    REQUEST = "Request"
    """What it asks for, why, and what its approval permits."""
    CONTENT = "Content"
    """The releases, commits, and work items that it brings."""
    WAY = "Way"
    """The tests, sign-offs, and setbacks of its releases."""
    RISK = "Risk"
    IMPACT = "Impact"
    WAY_BACK = "WayBack"
    TIME = "Time"
    PEOPLE = "People"
    """Who has built its release, and who has raised, edited, and submitted it."""
    PLAN = "Plan"
    """The operator's summary of the difference. It may contain values, so it stays out of notifications."""


class Weight(StrEnum):
    """How early a reader has to see a statement."""

    UNUSUAL = "Unusual"
    """Most changes have none. Nobody may decide without having seen it, and auditors call it an exception."""
    KEY = "Key"
    DETAIL = "Detail"


class Basic(StrEnum):
    """A statement that some channels leave out, because they have a place of their own for it."""

    SUBJECT = "Subject"
    REASON = "Reason"
    TICKET = "Ticket"


@dataclass(frozen=True, slots=True)
class Statement:
    """One thing that is true of a change. Its texts may be anybody's, so a channel has to escape them."""

    part: Part
    weight: Weight
    label: str
    text: str
    more: tuple[str, ...] = ()
    """Lines that explain it, such as the steps of a rollback plan."""
    url: str | None = None
    topics: tuple[str, ...] = ()
    """Why the change has to be discussed instead of being approved in bulk, each in a few words."""
    result: str | None = None
    """For a line of the checklist: the result of its stage."""
    basic: Basic | None = None

    @property
    def whole(self) -> str:
        """The text, URL, and further lines on one line, so that no part can pass for another statement."""
        first = f"{self.text} {self.url}" if self.url else self.text
        return " ".join("; ".join((first, *self.more)).split())

    @property
    def line(self) -> str:
        """``whole`` after the label. An event of the history needs no label."""
        return self.whole if self.label == HISTORY else f"{self.label}: {self.whole}"


@dataclass(frozen=True, slots=True)
class Account:
    """All that there is to know about a change, except for the changed fields and the decisions on it."""

    change: ChangeRequest
    statements: tuple[Statement, ...]
    story: Story
    stages: tuple[StageResult, ...]
    risk: str
    """The level, with what its points do not express, such as "Low, but it skips uat"."""
    risk_caveat: str

    def of(self, *parts: Part) -> list[Statement]:
        """The statements of these parts, in the order of the parts."""
        return [each for part in parts for each in self.statements if each.part is part]

    def key(self, *parts: Part) -> list[Statement]:
        """Return the statements of these parts that belong on the first screen of every change."""
        return [each for each in self.of(*parts) if each.weight is Weight.KEY]

    @property
    def unusual(self) -> list[Statement]:
        """The statements that set this change apart from an ordinary one."""
        return [each for each in self.statements if each.weight is Weight.UNUSUAL]

    @property
    def summary(self) -> list[Statement]:
        """What somebody needs for a decision, in the order in which they need it. What has happened comes first."""
        first = self.key(Part.OUTCOME, Part.REQUEST, Part.CONTENT)
        return [*first, *self.unusual, *self.key(Part.WAY, Part.RISK, Part.IMPACT, Part.WAY_BACK, Part.TIME)]

    @property
    def details(self) -> list[Statement]:
        """All that is not in the ``summary``."""
        return [each for each in self.of(*Part) if each.weight is Weight.DETAIL]

    @property
    def topics(self) -> tuple[str, ...]:
        """The reasons to discuss the change instead of approving it together with others; empty for most."""
        history_last = sorted(self.statements, key=lambda each: each.label == HISTORY)
        return tuple(dict.fromkeys(topic for each in history_last for topic in each.topics))

    def with_short_history(self, max_concerns: int, max_comment: int) -> Account:
        """The account for a message of limited length. Its history says how much it leaves out."""
        history = [unusual(Part.WAY, HISTORY, line) for line in self.story.shortened(max_concerns, max_comment)]
        others = [each for each in self.statements if each.label != HISTORY]
        place = next((index for index, each in enumerate(self.statements) if each.label == HISTORY), 0)
        return replace(self, statements=(*others[:place], *history, *others[place:]))


def unusual(part: Part, label: str, text: str, *topics: str) -> Statement:
    """A statement that nobody may overlook."""
    return Statement(part, Weight.UNUSUAL, label, text, topics=topics)


def key(part: Part, label: str, text: str, more: Iterable[str] = ()) -> Statement:
    """A statement for the first screen."""
    return Statement(part, Weight.KEY, label, text, tuple(more))


def detail(part: Part, label: str, text: str, more: Iterable[str] = (), url: str | None = None) -> Statement:
    """A statement for those who read on."""
    return Statement(part, Weight.DETAIL, label, text, tuple(more), url)


def by_label(statements: Iterable[Statement]) -> list[Statement]:
    """The statements, with those that follow each other under one label joined into one."""
    joined = []
    for _, group in groupby(statements, key=lambda each: each.label):
        first, *others = group
        joined.append(replace(first, more=(*first.more, *(each.whole for each in others))))
    return joined


def within(statements: Sequence[Statement], max_lines: int) -> tuple[list[Statement], list[Statement]]:
    """Return the statements cut to about ``max_lines`` lines and, as a second list, those that were cut, in full.

    No statement is left out: the longest ones lose their last lines, and say so.
    """
    limit = max((len(each.more) for each in statements), default=0)
    while limit and sum(1 + min(len(each.more), limit) for each in statements) > max_lines:
        limit -= 1

    def shortened(each: Statement) -> Statement:
        if len(each.more) <= limit:
            return each
        if not limit:
            return replace(each, text=f"{each.text} (and {len(each.more)} more, see below)", more=())
        return replace(each, more=(*each.more[: limit - 1], f"and {len(each.more) - limit + 1} more, see below"))

    return list(map(shortened, statements)), [each for each in statements if len(each.more) > limit]


def moment(instant: datetime, zone: tzinfo | None) -> str:
    """Format a time in a time zone. None is the local one."""
    return f"{instant.astimezone(zone):%Y-%m-%d %H:%M %Z}"
