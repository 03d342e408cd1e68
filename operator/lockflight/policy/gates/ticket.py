"""Gate Ticket: a recent reading says that the ticket for this plan is approved and may be implemented now.

The ticket is the copy of a ChangeRequest in a system such as ServiceNow. The operator never asks that system. A
separate process, the connector, writes what it last saw into the change's status: that is the "reading". A promotion
starts only on a fresh one. If the system is down, a rollback goes on without it.
"""

from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.change_records import Bypass
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.changesystem import ChangeSystem
from lockflight.api.common import find
from lockflight.api.in_force import generation_in_force
from lockflight.api.next_steps import NextStep
from lockflight.api.promotion import Action
from lockflight.api.reasons import Awaits, Reason
from lockflight.api.tickets import RoleBasis, TicketApproval, TicketReading, TicketRecord, TicketStage
from lockflight.policy.approvals.required import required_rule_approvals
from lockflight.policy.changes.dead_end_steps import make_way
from lockflight.policy.changes.ticket_roles import how_to_name_members, unprovable_roles
from lockflight.policy.changes.tickets import current_ticket, describe_ticket, fresh_until, required_system
from lockflight.policy.common.gate_steps import in_progress, platform_repairs, raise_change, repair, wait_until
from lockflight.policy.common.kubectl import edit_command
from lockflight.policy.common.request import Request
from lockflight.policy.common.verdicts import (
    RECHECK_INTERVAL,
    Verdict,
    denied,
    format_utc,
    not_applicable,
    passed,
    waiting,
)
from lockflight.policy.gates.gate import UNLESS_BACK_OUT, Cause, Gate, Skip
from lockflight.policy.gates.unknown import no_change_yet
from lockflight.policy.promotions.gate_input import Assumption, GateInput, PartialInput
from lockflight.policy.rules.approved_versions import rule_status
from lockflight.policy.rules.repairs import repair_of

TICKET_CANCELED = Reason("TicketCanceled", "Ticket canceled")
TICKET_CLOSED = Reason("TicketClosed", "Ticket already closed")
TICKET_DATES_INVALID = Reason("TicketDatesInvalid", "Ticket needs new dates", Awaits.PEOPLE)
TICKET_NOT_APPROVED = Reason("TicketNotApproved", "Ticket needs approval", Awaits.PEOPLE)
TICKET_NOT_READY = Reason("TicketNotReady", "Ticket is not ready", Awaits.PEOPLE)
TICKET_REJECTED = Reason("TicketRejected", "Ticket rejected")
TICKET_APPROVALS_UNCHECKED = Reason("TicketApprovalsUnchecked", "Ticket roles not set up")
TICKET_STATE_UNKNOWN = Reason("TicketStateUnknown", "Ticket state unknown")
TICKET_UNREADABLE = Reason("TicketUnreadable", "Ticket unreadable")

_STOPPING_REASONS = (TICKET_REJECTED, TICKET_CANCELED, reasons.TICKET_ON_HOLD)
"""People have said no. Nothing skips that, and it stops a deployment that has begun."""


def evaluate(inputs: GateInput, now: datetime) -> Verdict:
    """See docs/gates/ticket.md."""
    system = required_system(inputs.effective)
    if system is None:
        return not_applicable("this environment has no change system")
    if inputs.change is None:
        return no_change_yet(inputs, "a ticket is opened for a change")
    request = inputs.request
    verdict = last_reading(request, inputs.change, system, now)
    if verdict.reason in _STOPPING_REASONS:
        return verdict
    if unprovable := _unprovable(request, inputs.change, inputs.objects.change_system):
        return unprovable
    if Assumption.LAST_READING in inputs.assumed:
        return verdict
    unusable, until = _why_unusable(inputs, system, now), reading_valid_until(inputs, now)
    if verdict.open and until is not None and unusable is None:
        return passed(verdict.message, retry_at=min(until, verdict.retry_at or until))
    outage = unusable or _outage(request, inputs, system)
    if outage is not None and inputs.rollback:
        return passed(
            f"a rollback does not wait for its ticket while {outage.message}", reasons.ROLLBACK_WITHOUT_TICKET
        )
    if outage is not None:
        return outage
    if not verdict.open:
        return verdict
    message = f"{verdict.message}; it is read again as soon as all other gates are open"
    reading = in_progress(request, "the connector to read the ticket again")
    return waiting(reasons.TICKET_READING_DUE, message, reading, retry_at=now + RECHECK_INTERVAL)


def reading_valid_until(s: PartialInput, now: datetime) -> datetime | None:
    """Until when the last reading counts; None if it is too old, or was made with another version of the system."""
    ticket, system = current_ticket(s.change) if s.change else None, s.objects.change_system
    if ticket is None or ticket.reading is None or system is None:
        return None
    return fresh_until(ticket, now) if ticket.reading.system_generation == generation_in_force(system) else None


def needs_reading(s: PartialInput, now: datetime, until: datetime | None = None) -> bool:
    """Whether the ticket allowed a start when it was last read, but that no longer counts, or will not at ``until``."""
    system = required_system(s.effective) if s.effective else None
    if system is None or s.change is None or not last_reading(s.request, s.change, system, now).open:
        return False
    valid_until = reading_valid_until(s, now)
    return valid_until is None or valid_until <= (until or now)


def last_reading(request: Request, change: ChangeRequest, system: str, now: datetime) -> Verdict:
    """The verdict if the ticket still says what it said when it was last read."""
    ticket, name = current_ticket(change), change.metadata.name
    if ticket is None or ticket.system != system or ticket.by is None:
        return _no_ticket(request, change, system)
    stopped = _stopped(request, ticket, ticket.reading) if ticket.reading is not None else None
    if stopped is not None:
        return stopped
    if ticket.problem is not None:
        what = describe_ticket(ticket) if ticket.id else f"the ticket for change {name}"
        settling = _in_system(request, f"remove what keeps the connector from using {what} in {system}")
        return waiting(TICKET_UNREADABLE, f"{what} in {system}: {ticket.problem.message}", settling)
    if ticket.id is None or ticket.reading is None:
        return _no_ticket(request, change, system)
    return _not_ready(request, ticket, ticket.reading) or _within_dates(request, change, ticket, ticket.reading, now)


def _in_system(request: Request, what: str, who: str = "change manager") -> NextStep:
    """Return a step that people take in the change system, so it has no command."""
    return repair(request, who, what)


def _unprovable(request: Request, change: ChangeRequest, system: ChangeSystem | None) -> Verdict | None:
    """Return a verdict if the change needs a role whose members the ChangeSystem does not list.

    Anybody could then approve its ticket. Rollbacks and emergencies go on as in an outage, unless such an unchecked
    approval already counts for the change.
    """
    if system is None:
        return None
    status, meta, unprovable = change.status, system.metadata, unprovable_roles(system.spec)
    relayed = {entry.role for entry in status.approvals if entry.ticket}
    if relayed.union(need.role for need in status.required_approvals or ()).isdisjoint(unprovable):
        return None
    cause = f"ChangeSystem {meta.name} does not say who holds the role {' or '.join(unprovable)}"
    is_unchecked = _has_unchecked_approvals(change)
    if request.action is Action.ROLLBACK and not is_unchecked:
        return passed(f"a rollback does not wait for its ticket while {cause}", reasons.ROLLBACK_WITHOUT_TICKET)
    return waiting(
        TICKET_APPROVALS_UNCHECKED if is_unchecked else reasons.TICKET_ROLES_UNPROVABLE,
        f"{cause}, so anybody could approve its tickets: {how_to_name_members(system.spec, unprovable)}",
        platform_repairs(request, f"set spec.members of {meta.name}", edit_command(system)),
    )


def _has_unchecked_approvals(change: ChangeRequest) -> bool:
    """Whether an approval counts that was relayed while no proof of the role was required."""
    ticket = current_ticket(change)
    if ticket is None or ticket.reading is None:
        return False
    if ticket.reading.approvers is None:
        return any(entry.ticket == ticket.key for entry in change.status.approvals)
    return any(each.basis is RoleBasis.UNCHECKED for each in ticket.reading.approvers)


def _no_ticket(request: Request, change: ChangeRequest, system: str) -> Verdict:
    use, name = change.status.change_system, change.metadata.name
    problem = f"change {name} has no ticket in {system} for its current plan"
    opening = in_progress(request, f"the connector to open a ticket for change {name}")
    if use is None and change.status.observed_generation == change.metadata.generation:
        message = f"{problem}; its environments must all have the same change system: create one change for each"
        has_several = len(change.spec.environments) > 1 or change.metadata.namespace != request.stack
        return waiting(reasons.TICKET_MISSING, message, make_way(change, message) if has_several else opening)
    if use is not None and use.needs_ticket:
        return waiting(reasons.TICKET_MISSING, f"{problem}; the connector opens one", opening)
    return waiting(reasons.TICKET_MISSING, f"{problem}; it gets one when it is complete", opening).behind(change)


def _stopped(request: Request, ticket: TicketRecord, reading: TicketReading) -> Verdict | None:
    name = f"{describe_ticket(ticket)} in {ticket.system}"
    if reading.approval is TicketApproval.REJECTED:
        message = f"{name} was rejected: create another change that answers the objection"
        return denied(TICKET_REJECTED, message, raise_change(request, "APPLICATION"))
    if reading.stage is TicketStage.CANCELED:
        message = f"{name} is canceled: reopen it there, or create another change"
        return waiting(TICKET_CANCELED, message, _in_system(request, f"reopen {name}, if that was a mistake"))
    if reading.on_hold:
        resuming = _in_system(request, f"end the hold of {name}, once its cause is settled")
        return waiting(reasons.TICKET_ON_HOLD, f"{name} is on hold: end the hold there", resuming)
    return None


def _not_ready(request: Request, ticket: TicketRecord, reading: TicketReading) -> Verdict | None:
    name = f"{describe_ticket(ticket)} in {ticket.system}"
    if reading.stage is TicketStage.UNKNOWN:
        message = (
            f"{name} has the unknown state {reading.state!r}: move it to a known one, or have the platform team add "
            "that state to spec.states of the ChangeSystem"
        )
        return waiting(TICKET_STATE_UNKNOWN, message, _in_system(request, f"move {name} to a known state"))
    if reading.stage is TicketStage.DONE:
        message = f"{name} is already in state {reading.state}: reopen it there, or create another change"
        return waiting(TICKET_CLOSED, message, _in_system(request, f"reopen {name}, if that was a mistake"))
    warning = f"; {ticket.warning.message}" if ticket.warning else ""
    if reading.approval is not TicketApproval.APPROVED:
        when = " after the plan was attached" if ticket.taken_over else ""
        message = f"{name} is in state {reading.state}: it has to be approved there{when}{warning}"
        return waiting(TICKET_NOT_APPROVED, message, _in_system(request, f"approve {name}", "change board"))
    if reading.stage not in (TicketStage.READY, TicketStage.IMPLEMENTING):
        message = f"{name} is approved, but in state {reading.state}: move it on until it is ready to implement"
        moving = _in_system(request, f"move {name} on until it is ready to implement")
        return waiting(TICKET_NOT_READY, message + warning, moving)
    return None


def _within_dates(
    request: Request, change: ChangeRequest, ticket: TicketRecord, reading: TicketReading, now: datetime
) -> Verdict:
    name, start, end = f"{describe_ticket(ticket)} in {ticket.system}", reading.planned_start, reading.planned_end
    if change.spec.schedule is not None and (start is None or end is None):
        message = f"{name} has no planned dates, although the change has a schedule: enter them there"
        return waiting(TICKET_DATES_INVALID, message, _in_system(request, f"enter the planned dates of {name}"))
    if end is not None and (now >= end or (start is not None and start >= end)):
        message = f"the planned dates of {name} end at {format_utc(end)}, which leaves no time: change them there"
        return waiting(TICKET_DATES_INVALID, message, _in_system(request, f"move the planned dates of {name}"))
    if start is not None and now < start:
        wait = wait_until(request, "the planned start in the ticket", start)
        return waiting(reasons.TICKET_NOT_DUE, f"{name} is planned for {format_utc(start)}", wait, retry_at=start)

    planned = f", planned until {format_utc(end)}" if end else ""
    # It explains why gate ChangeControl lacks approvals that the ticket has.
    left_out = ticket.warning if ticket.warning and ticket.warning.reason == reasons.DECISION_NOT_RELAYED else None
    note = f"; {left_out.message}" if left_out else ""
    return passed(f"{name} is approved and in state {reading.state}{planned}{note}", retry_at=end)


def _why_unusable(inputs: GateInput, name: str, now: datetime) -> Verdict | None:
    """Return a closed verdict if the ChangeSystem is missing or unapproved, so that no reading counts."""
    system = inputs.objects.change_system
    if system is None:
        message = (
            f"ChangeSystem {name} does not exist in the operator's namespace, or cannot be read: the platform team "
            "creates it, or removes spec.changeControl.changeSystemRef"
        )
        creating = platform_repairs(inputs.request, f"create ChangeSystem {name}, or correct changeSystemRef")
        return waiting(reasons.CHANGE_SYSTEM_UNAVAILABLE, message, creating)
    if not required_rule_approvals(inputs.effective):
        return None
    status = rule_status(inputs, inputs.effective, system, repair_of(inputs, now))
    if status.approved:
        return None
    approving = platform_repairs(inputs.request, f"have ChangeSystem {name} approved")
    return waiting(reasons.CHANGE_SYSTEM_UNAVAILABLE, status.missing, approving).behind(system)


def _outage(request: Request, s: GateInput, name: str) -> Verdict | None:
    system = s.objects.change_system
    failing = (find(system.status.conditions, kind) for kind in (reasons.READY, reasons.CONNECTED)) if system else ()
    cause = next((each for each in failing if each is not None and each.status == "False"), None)
    if system is None or cause is None:
        return None
    show = f"kubectl -n {system.metadata.namespace} get lfcs {name} -o wide"
    restoring = platform_repairs(request, f"restore the connection to {name}", show)
    return waiting(
        reasons.CHANGE_SYSTEM_UNAVAILABLE, f"change system {name} is unavailable: {cause.message}", restoring
    )


GATE: Final = Gate(
    reasons.TICKET,
    evaluate,
    kinds=UNLESS_BACK_OUT,
    guards_activities=True,
    guards_authorized=True,
    refuses_beforehand=Cause.CHANGE,
    skip=Skip(
        owed_as=Bypass.TICKET,
        reasons=frozenset(
            {
                reasons.CHANGE_SYSTEM_UNAVAILABLE,
                TICKET_DATES_INVALID,
                reasons.TICKET_MISSING,
                TICKET_NOT_APPROVED,
                reasons.TICKET_NOT_DUE,
                TICKET_NOT_READY,
                reasons.TICKET_READING_DUE,
                reasons.TICKET_ROLES_UNPROVABLE,
                TICKET_STATE_UNKNOWN,
                TICKET_UNREADABLE,
            }
        ),
    ),
    no_obstacles=frozenset({reasons.TICKET_READING_DUE}),
    forecasts_from_status=True,
    revocations=frozenset(_STOPPING_REASONS),
)
