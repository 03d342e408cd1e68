"""Gate Ticket: what the last reading says, how old it may be, and what happens during an outage."""

import pytest

from lockflight.api import reasons
from lockflight.api.changesystem import ChangeSystem
from lockflight.api.common import condition
from lockflight.api.tickets import ChangeSystemUse, ConnectorProblem, TicketApprover
from lockflight.policy.changes.account.request import request_statements
from lockflight.policy.gates.ticket import last_reading, needs_reading
from lockflight.policy.promotions.gate_input import Assumption
from lockflight.policy.rules.approved_versions import rule_digest
from tests.unit.policy.builders import NOW, ROOT, approval, change, environment, hours, meta, promotion, world
from tests.unit.policy.tables.cases import (
    CONNECTOR,
    NORMAL,
    SECOND,
    ago,
    controlled,
    judge,
    needs,
    reading,
    ticket,
    with_status,
    with_tickets,
)

ITSM = controlled(changeSystemRef={"name": "itsm"})
MINUTE = 60 * SECOND
LATER = NOW + hours(1)


def system(*failing, healthy=(), **spec):
    full = {"type": "ServiceNow", "url": "https://itsm.example", "secretRef": {"name": "itsm"}, **spec}
    states = {**dict.fromkeys(healthy, True), **dict.fromkeys(failing, False)}
    conditions = tuple(
        condition(kind, state, "Tried", "no answer", generation=1, now=NOW) for kind, state in states.items()
    )
    return with_status(
        ChangeSystem.model_validate({"metadata": meta("itsm", ROOT), "spec": full}), conditions=conditions
    )


def read(**given):
    return ticket(reading=reading(**given))


def scene(last=None, made=None, **given):
    changes = (with_tickets(made or change(), last or ticket()),)
    return world(**{"environment": ITSM, "changes": changes, "change_system": system(), **given})


PROBLEM = ConnectorProblem(reason="Forbidden", message="no access")


@pytest.mark.parametrize(
    ("last", "reason", "retry_at"),
    [
        (ticket(), reasons.PASSED, None),
        (read(stage="Implementing"), reasons.PASSED, None),
        (ticket(generation=2), reasons.TICKET_MISSING, None),
        (ticket(by=None), reasons.TICKET_MISSING, None),
        (ticket(id=None), reasons.TICKET_MISSING, None),
        (ticket(reading=None), reasons.TICKET_MISSING, None),
        (ticket(problem=PROBLEM), "TicketUnreadable", None),
        (read(approval="Rejected").with_fields(problem=PROBLEM), "TicketRejected", None),
        (read(stage="Canceled"), "TicketCanceled", None),
        (read(on_hold=True), reasons.TICKET_ON_HOLD, None),
        (read(stage="Unknown"), "TicketStateUnknown", None),
        (read(stage="Done"), "TicketClosed", None),
        (read(approval="Pending"), "TicketNotApproved", None),
        (read(stage="Open"), "TicketNotReady", None),
        (read(planned_start=NOW, planned_end=LATER), reasons.PASSED, LATER),
        (read(planned_end=LATER), reasons.PASSED, LATER),
        (read(planned_start=NOW + SECOND), reasons.TICKET_NOT_DUE, NOW + SECOND),
        (read(planned_end=NOW), "TicketDatesInvalid", None),
        (read(planned_start=LATER, planned_end=LATER), "TicketDatesInvalid", None),
    ],
)
def test_the_ticket_has_to_be_approved_ready_and_within_its_dates(last, reason, retry_at):
    verdict = last_reading(world().request, with_tickets(change(), last), "itsm", NOW)
    assert (verdict.reason, verdict.retry_at) == (reason, retry_at)


def test_a_ticket_in_another_system_is_none():
    assert last_reading(world().request, with_tickets(change(), ticket()), "jira", NOW).reason == reasons.TICKET_MISSING


@pytest.mark.parametrize(("start", "end"), [(None, LATER), (NOW, None), (NOW, LATER)])
def test_the_ticket_of_a_scheduled_change_needs_both_dates(start, end):
    made = with_tickets(change(schedule={"start": NOW, "end": LATER}), read(planned_start=start, planned_end=end))
    assert last_reading(world().request, made, "itsm", NOW).open is (None not in (start, end))


APPROVED_SYSTEM = with_status(system(), approvals=(approval("alice", plan_digest=rule_digest(system())),))
OLD = read(answers=ago(1))
ROLLBACK = {"promotion": promotion(action="Rollback")}
DOWN = {"change_system": system(reasons.CONNECTED)}
GOVERNED = environment(
    changeControl={"normal": NORMAL, "changeSystemRef": {"name": "itsm"}}, governance={"approvals": [{"role": "cab"}]}
)


@pytest.mark.parametrize(
    ("last", "given", "reason"),
    [
        (ticket(), {}, reasons.PASSED),
        (ticket(), DOWN, reasons.PASSED),
        (ticket(), {"environment": environment()}, reasons.NOT_APPLICABLE),
        (ticket(), {"changes": ()}, reasons.NO_MATCHING_CHANGE),
        (ticket(), {"change_system": None}, reasons.CHANGE_SYSTEM_UNAVAILABLE),
        (ticket(), {"environment": GOVERNED}, reasons.CHANGE_SYSTEM_UNAVAILABLE),
        (ticket(), {"environment": GOVERNED, "change_system": APPROVED_SYSTEM}, reasons.PASSED),
        (read(system_generation=0), {}, reasons.TICKET_READING_DUE),
        (read(stage="Open"), {}, "TicketNotReady"),
        (ticket(reading=None), {}, reasons.TICKET_MISSING),
        (ticket(generation=2), {}, reasons.TICKET_MISSING),
        (OLD, {}, reasons.TICKET_READING_DUE),
        (OLD, {"assumed": Assumption.LAST_READING}, reasons.PASSED),
        (OLD, DOWN, reasons.CHANGE_SYSTEM_UNAVAILABLE),
        (OLD, {"change_system": system(reasons.READY)}, reasons.CHANGE_SYSTEM_UNAVAILABLE),
        (OLD, {"change_system": system(healthy=[reasons.READY])}, reasons.TICKET_READING_DUE),
        (OLD, ROLLBACK, reasons.TICKET_READING_DUE),
        (OLD, DOWN | ROLLBACK, reasons.ROLLBACK_WITHOUT_TICKET),
        (OLD, DOWN | {"promotion": promotion(action="Remove")}, reasons.CHANGE_SYSTEM_UNAVAILABLE),
        (read(answers=ago(1), approval="Rejected"), DOWN | ROLLBACK, "TicketRejected"),
    ],
)
def test_only_a_recent_reading_opens_the_gate_and_only_a_rollback_passes_an_outage(last, given, reason):
    assert judge(reasons.TICKET, scene(last, **given)).reason == reason


@pytest.mark.parametrize(("end", "until"), [(None, NOW + MINUTE), (LATER, NOW + MINUTE), (NOW + SECOND, NOW + SECOND)])
def test_the_gate_closes_with_the_reading_or_the_planned_end(end, until):
    assert judge(reasons.TICKET, scene(read(planned_end=end))).retry_at == until


@pytest.mark.parametrize(
    ("last", "given", "until", "is_needed"),
    [
        (ticket(), {}, None, False),
        (ticket(), {}, NOW + MINUTE - SECOND, False),
        (ticket(), {}, NOW + MINUTE, True),
        (OLD, {}, None, True),
        (read(answers=ago(1), stage="Open"), {}, None, False),
        (OLD, {"changes": ()}, None, False),
        (OLD, {"effective": None}, None, False),
    ],
)
def test_a_ticket_that_allowed_a_start_is_read_again_in_time(last, given, until, is_needed):
    assert needs_reading(scene(last, **given), NOW, until) is is_needed


def approver(basis):
    return TicketApprover(decision="1", account="alice", role="cab", basis=basis)


RELAYED = change(
    approvals=(approval(CONNECTOR, on_behalf_of="alice").with_fields(ticket=ticket().key), approval("bob"))
)
NEEDS_CAB = with_status(change(), required_approvals=needs(cab=2))


@pytest.mark.parametrize(
    ("made", "last", "given", "reason"),
    [
        (change(), ticket(), {}, reasons.PASSED),
        (NEEDS_CAB, ticket(), {}, reasons.TICKET_ROLES_UNPROVABLE),
        (NEEDS_CAB, ticket(reading=None), {}, reasons.TICKET_ROLES_UNPROVABLE),
        (NEEDS_CAB, ticket(generation=2), {}, reasons.TICKET_ROLES_UNPROVABLE),
        (NEEDS_CAB, ticket(), ROLLBACK, reasons.ROLLBACK_WITHOUT_TICKET),
        (NEEDS_CAB, ticket(), {"promotion": promotion(action="Remove")}, reasons.TICKET_ROLES_UNPROVABLE),
        (RELAYED, ticket(), ROLLBACK, "TicketApprovalsUnchecked"),
        (RELAYED, read(approvers=(approver("List"), approver("Unchecked"))), {}, "TicketApprovalsUnchecked"),
        (RELAYED, read(approvers=(approver("NotAMember"),)), {}, reasons.TICKET_ROLES_UNPROVABLE),
    ],
)
def test_a_role_that_anybody_could_claim_closes_the_gate(made, last, given, reason):
    anybody = system(type="Jira", defaultRole="cab")
    assert judge(reasons.TICKET, scene(last, made, change_system=anybody, **given)).reason == reason


def test_the_account_of_a_change_names_a_ticket_that_only_its_status_knows():
    made = with_status(change(), change_system=ChangeSystemUse(name="itsm", ticket="CHG0030001"))
    assert "CHG0030001 in itsm" in [each.text for each in request_statements(made, None, None)]
