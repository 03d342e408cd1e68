"""Decides whether a change needs a ticket in ServiceNow or Jira, which ticket is current, and which link may be shown.

The connector, another process, opens tickets and copies their state into the change's status as a "reading". A start
needs a recent one. The operator asks for it by writing its own time, which the connector copies into the reading, so
the age is measured on one clock, and waiting costs no writes. With one heartbeat for all tickets instead, an unreadable
ticket would either close all gates or be vouched for wrongly.
"""

from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Final
from urllib.parse import unquote, urlsplit

from lockflight.api.change_records import Bypass
from lockflight.api.changerequest import BEGUN, Approval, ChangePhase, ChangeRequest, ChangeRequestStatus
from lockflight.api.changesystem import ChangeSystem
from lockflight.api.common import RoleCount
from lockflight.api.tickets import ChangeSystemUse, TicketApproval, TicketRecord, TicketStage
from lockflight.policy.promotions.gate_input import EffectiveEnvironment

MAX_READING_AGE: Final = timedelta(seconds=60)


def required_system(effective: EffectiveEnvironment) -> str | None:
    """The name of the ChangeSystem that the environment requires."""
    control = effective.spec.change_control
    return control.change_system_ref.name if control is not None and control.change_system_ref else None


def required_systems(environments: Iterable[EffectiveEnvironment]) -> tuple[str, ...]:
    """The different systems that these environments require."""
    return tuple(sorted(set(filter(None, map(required_system, environments)))))


def current_ticket(change: ChangeRequest) -> TicketRecord | None:
    """Return the ticket's record for the current generation and plan. It has no ``id`` while it is being created.

    Only the last record counts, even if an earlier plan comes back: the connector cancels the tickets of the others.
    """
    use = change.status.change_system
    if use is None:
        return None
    wanted = use.name, change.metadata.generation, change.status.plan_digest
    return next((t for t in change.status.tickets[-1:] if (t.system, t.generation, t.plan_digest) == wanted), None)


def reading_is_requested(change: ChangeRequest) -> bool:
    """Whether the operator waits for the connector to read the current ticket."""
    use, ticket = change.status.change_system, current_ticket(change)
    if use is None or use.reading_requested_at is None or ticket is None:
        return False
    return ticket.reading is None or ticket.reading.answers != use.reading_requested_at


def fresh_until(ticket: TicketRecord, now: datetime) -> datetime | None:
    """Until when the last reading is recent enough; None if it no longer is."""
    asked = ticket.reading.answers if ticket.reading else None
    return asked + MAX_READING_AGE if asked is not None and asked <= now < asked + MAX_READING_AGE else None


def checked_url(url: str | None, system_url: str) -> str | None:
    """``url`` if it leads to the change system at ``system_url``, and to nowhere else."""
    base = system_url.rstrip("/") + "/"
    if url is None or not url.startswith(base) or not url.isascii() or not url.isprintable():
        return None
    is_plain = not any(sign in url for sign in ' \\<>"`|') and ".." not in unquote(urlsplit(url).path).split("/")
    return url if is_plain else None


def shown_ticket(change: ChangeRequest) -> TicketRecord | None:
    """The ticket that people are shown: the current one or, if no other will be opened, the last one."""
    current, use = current_ticket(change), change.status.change_system
    if current is not None and current.id is not None:
        return current
    opened = [ticket for ticket in change.status.tickets if ticket.id is not None]
    return opened[-1] if opened and use is not None and not use.needs_ticket else None


def describe_ticket(ticket: TicketRecord) -> str:
    """The ticket in a sentence, such as ``ticket CHG0030001``."""
    return f"ticket {ticket.number or ticket.id or ticket.key}"


def relayed_from(change: ChangeRequest, entry: Approval) -> str | None:
    """Such as ``relayed from ticket CHG0030001``, if the decision rests on the connector's word."""
    ticket = next((each for each in change.status.tickets if each.key == entry.ticket), None)
    return f"relayed from {describe_ticket(ticket) if ticket else 'an earlier ticket'}" if entry.ticket else None


def with_change_system(
    change: ChangeRequest, required: Sequence[str], systems: Mapping[str, ChangeSystem], *, is_new: bool
) -> ChangeRequestStatus:
    """The status, otherwise current, with what the connector has to do and the ticket to show.

    ``required`` are the systems that its environments name. ``is_new``: the operator has not seen the change before.
    """
    status, before = change.status, change.status.change_system
    name = required[0] if len(required) == 1 else None
    if status.is_over and not is_new:
        # What was carried out before a system was required gets no ticket afterwards.
        use = before
    elif name is not None:
        use = before if before is not None and before.name == name else ChangeSystemUse(name=name)
    else:
        use = before if status.used_by else None
    if use is None:
        return status.with_fields(change_system=None)
    status = status.with_fields(change_system=use)
    is_needed = (use.name == name or _owes_ticket(change)) and _needs_ticket(change.with_fields(status=status))
    use = use.with_fields(needs_ticket=is_needed)
    ticket, system = (
        shown_ticket(change.with_fields(status=status.with_fields(change_system=use))),
        systems.get(use.name),
    )
    url = checked_url(ticket.url, system.spec.url) if ticket is not None and system is not None else None
    return status.with_fields(change_system=use.with_fields(ticket=ticket.number if ticket else None, url=url))


def _owes_ticket(change: ChangeRequest) -> bool:
    return any(debt.gate == Bypass.TICKET and debt.settled_by is None for debt in change.status.debts)


def _needs_ticket(change: ChangeRequest) -> bool:
    spec, status = change.spec, change.status
    if status.plan_digest is None and spec.unauthorized is None:
        return False
    if status.phase in BEGUN and (_owes_ticket(change) or not any(ticket.id for ticket in status.tickets)):
        return True
    if status.phase is ChangePhase.REVIEW:
        return current_ticket(change) is not None
    # Both ending a hold and canceling are edits, so a ticket for this generation would never be used.
    is_active = status.phase in (ChangePhase.AUTHORIZE, ChangePhase.SCHEDULED, ChangePhase.IMPLEMENT)
    return is_active and spec.hold is None and spec.cancel is None


def with_reading_requested(change: ChangeRequest, now: datetime, *, renews: bool = False) -> ChangeRequestStatus:
    """The status with a request to read the ticket. An unanswered one stands, so an outage causes no writes.

    With ``renews``, it is repeated once its answer would be too old to count, at the cost of a write each minute.
    """
    use = change.status.change_system
    if use is None:
        return change.status
    asked_at = use.reading_requested_at or now
    is_outdated = now < asked_at or (renews and now >= asked_at + MAX_READING_AGE)
    if reading_is_requested(change) and not is_outdated:
        return change.status
    return change.status.with_fields(change_system=use.with_fields(reading_requested_at=now.replace(microsecond=0)))


def why_ticket_falls_short(change: ChangeRequest, lacking: Sequence[RoleCount]) -> str:
    """The end of a message about missing approvals, if the ticket will bring no more. ``lacking`` are the quorums."""
    ticket = approved_ticket(change)
    if not lacking or ticket is None or ticket.reading is None or ticket.reading.stage is TicketStage.OPEN:
        return ""
    quorums = " and ".join(f"{need.count} from {need.role}" for need in lacking)
    return (
        f"; {describe_ticket(ticket)} is approved and asks nobody else: approve the change in Lockflight, or "
        f"have the approval rule in {ticket.system} wait for {quorums} at this risk, and request approval there again"
    )


def approved_ticket(change: ChangeRequest) -> TicketRecord | None:
    """The current ticket if it is approved, whether or not it was closed since."""
    ticket = current_ticket(change)
    if ticket is None or ticket.id is None or ticket.problem is not None or ticket.reading is None:
        return None
    is_void = ticket.reading.stage in (TicketStage.CANCELED, TicketStage.UNKNOWN)
    return ticket if ticket.reading.approval is TicketApproval.APPROVED and not is_void else None
