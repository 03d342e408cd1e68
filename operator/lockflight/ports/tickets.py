"""Defines the port for a change system, such as ServiceNow or Jira Service Management.

The connector creates a ticket there for each change, and reads the approvals that people give in it.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from enum import StrEnum
from typing import Final, Protocol, runtime_checkable

from lockflight.api.change_records import ReviewOutcome
from lockflight.api.common import ChangeType, RiskLevel
from lockflight.api.tickets import TicketApproval, TicketStage
from lockflight.ports.errors import PortError, RefusedError

KEY_PREFIX: Final = "lockflight-"


def key_in(summary: str) -> str | None:
    """The key in the summary of a ticket that a connector has created."""
    match = re.search(rf"\[({KEY_PREFIX}[0-9a-f]+)\]", summary)
    return match[1] if match else None


class LoginError(RefusedError):
    """The credentials are missing, wrong, or expired."""


class FieldsError(RefusedError):
    """The system lacks fields, or does not keep what is written to them."""


class DifferenceDroppedError(FieldsError):
    """The ticket has all its fields, except the one that shows the difference to approvers who get no attachments."""


class ClosedError(RefusedError):
    """The ticket has ended, and takes nothing more."""


class NotYetError(RefusedError):
    """The system's own automation has to act first, which usually takes seconds."""


class FilterIgnoredError(PortError):
    """The system answered a query with records that do not match it, so the answer proves nothing."""


class MovedError(PortError):
    """The ticket is no longer in the project whose rules were agreed on."""


class Step(StrEnum):
    """How far the connector moves a ticket."""

    SUBMIT = "submit"
    START = "start"
    FINISH = "finish"
    CLOSE = "close"
    CANCEL = "cancel"


@dataclass(frozen=True, slots=True, kw_only=True)
class Draft:
    """The content of a ticket. All text is plain; adapters escape it."""

    key: str
    """KEY_PREFIX and hexadecimal digits. It is written into the ticket, so that it can be found again."""
    type: ChangeType
    title: str
    description: str
    reason: str = ""
    risk: RiskLevel | None = None
    start: datetime | None = None
    end: datetime | None = None
    rollback_plan: str = ""
    unauthorized: bool = False
    roles: tuple[str, ...] | None = None
    """The roles whose approvals the change requires. None if that is not known."""
    difference: str = ""
    """What would change in each environment, for approvers who cannot open attachments."""
    where: str = ""
    """The beginning of ``description``, which only says where the plan is."""

    def summary(self, limit: int) -> str:
        """The title on one line, followed by the key."""
        suffix = f" [{self.key}]"
        return " ".join(self.title.split())[: limit - len(suffix)] + suffix


@dataclass(frozen=True, slots=True)
class Ticket:
    """``id`` never changes; ``number`` is what people call it."""

    id: str
    number: str
    url: str
    key: str | None = field(default=None, compare=False)
    """From ``lookup``: the key for which a connector has created it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Vote:
    """One person's decision in a ticket."""

    id: str
    approves: bool
    account: str
    """The user name in ServiceNow, or the account ID in Jira. Empty if it cannot be read."""
    email: str = ""
    group: str = ""
    """The group that was asked in ServiceNow, or the name of the approval in Jira."""
    at: datetime | None = None
    """The decision was not made after this time, on the system's clock."""
    entered_by: str | None = None
    """Who entered the decision, if that was not the person. Empty if it cannot be read."""
    is_active: bool = True
    """False if the account is deactivated."""
    may_have_chosen_email: bool = False
    """Whether the person was the last to edit their own profile, or shares the address with another member."""
    member_of: tuple[str, ...] | None = None
    """Groups in which the connector has found the account. None until it has looked."""


@dataclass(frozen=True, slots=True)
class Members:
    """The active members of a group."""

    emails: Mapping[str, str]
    """By account; both are casefolded. An address is empty unless people can choose theirs."""
    is_complete: bool = True
    """False if the system may have hidden some."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Reading:
    """A ticket as it is now."""

    ticket: Ticket
    state: str
    stage: TicketStage
    approval: TicketApproval | None
    """The system's own summary; None if nobody was asked."""
    on_hold: bool = False
    start: datetime | None = None
    end: datetime | None = None
    votes: tuple[Vote, ...] = ()
    """Oldest first."""
    has_all_votes: bool = True
    """False if the system may have hidden some."""
    hold_unreadable: str | None = None
    """Why the ticket may be on hold although ``on_hold`` is false, and what to do."""


@dataclass(frozen=True, slots=True)
class Attachment:
    """A file for a ticket."""

    name: str
    content_type: str
    content: bytes
    for_approvers: bool = False
    """Whether approvers without a license have to see it, where the system can do that."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Blackout:
    """A period without changes. Times are local, in ``zone``."""

    id: str
    name: str
    zone: str | None
    """None if the schedule has no time zone."""
    start: datetime
    duration: timedelta
    rrule: str | None = None
    until: datetime | None = None
    """No repetition starts after this time. It is also in ``rrule``."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UnclearBlackout:
    """A blackout whose times are not understood. It lies between the local times ``start`` and ``end``, if known."""

    id: str
    name: str
    cause: str
    start: datetime | None = None
    end: datetime | None = None


@dataclass(frozen=True, slots=True)
class BlackoutList:
    """The periods that could be read."""

    periods: tuple[Blackout, ...]
    problem: str | None = None
    """Why there may be others."""
    unclear: tuple[UnclearBlackout, ...] = ()


class TicketSystem(Protocol):
    """Every method raises PortError or a subclass. All but ``create`` can be repeated without a second effect."""

    @property
    def batch_size(self) -> int:
        """How many tickets ``read`` takes at once."""
        ...

    async def ping(self) -> None:
        """Make sure that the system answers and accepts the login."""
        ...

    async def create(self, draft: Draft) -> Ticket:
        """Create a ticket. After any error but RefusedError, BusyError, and NotSentError, it may exist."""
        ...

    async def find(self, key: str, since: datetime) -> Ticket | None:
        """The ticket that was created for this key at ``since`` or later. None only if there is none."""
        ...

    async def lookup(self, number: str) -> Ticket | None:
        """The ticket that people call ``number``."""
        ...

    async def fill(self, ticket: Ticket, draft: Draft) -> None:
        """Write the fields that the ticket lacks. Raises FieldsError if they are not kept."""
        ...

    async def attach(self, ticket: Ticket, attachment: Attachment) -> datetime:
        """Attach a file, unless there is one of that name. Returns when, on the system's clock."""
        ...

    async def attachment_times(self, ticket: Ticket, name: str) -> Sequence[datetime]:
        """When each of the ticket's files of that name was attached, on the system's clock."""
        ...

    async def comment(self, ticket: Ticket, key: str, text: str) -> None:
        """Add a comment that ends with ``key``, unless there is one."""
        ...

    async def move(self, ticket: Ticket, step: Step, outcome: ReviewOutcome | None = None, notes: str = "") -> bool:
        """Move the ticket forward, as far as the workflow allows. Returns whether it has taken the step.

        Raises RefusedError if the system says what is in the way.

        It never leaves a state in which people are asked to approve, except to cancel the ticket.
        """
        ...

    async def read(self, ids: Sequence[str]) -> Mapping[str, Reading | PortError]:
        """Each of the tickets, not from a cache or an index, or why it cannot be read: GoneError if it is missing."""
        ...

    async def blackouts(self) -> BlackoutList:
        """The periods of the blackout schedules that are to be imported."""
        ...

    async def close(self) -> None:
        """Close the connections."""
        ...


@runtime_checkable
class HasGroups(Protocol):
    """A TicketSystem in which a group can hold a role."""

    async def members(self, group: str) -> Members:
        """Return the current members of the group with this name or ID. Raises GoneError if there is none."""
        ...


@runtime_checkable
class HasPublicComments(Protocol):
    """A TicketSystem in which approvers without a license see only some comments."""

    async def comment_for_approvers(self, ticket: Ticket, key: str, text: str) -> None:
        """Like ``comment``, so that they see it."""
        ...
