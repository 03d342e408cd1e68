"""Reads the reason in a change's status condition Approved, and turns it into the steps that people have to take.

For example, a standard change with the reason PatternExceeded has to become a normal change, and one with NoPlan needs
the repair that lets the operator plan it.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import ChangeType, find
from lockflight.api.next_steps import DELIVERY_TEAM, NextStep, StepAction
from lockflight.api.promotion import GateStatus, Promotion
from lockflight.policy.changes.dead_end_steps import cancel_step, make_way, normal_change_step
from lockflight.policy.changes.edit_steps import (
    completing_step,
    incident_time_step,
    planning_step,
    submit_step,
    unless_too_late,
)
from lockflight.policy.common.gate_steps import READING_AGAIN
from lockflight.policy.common.steps import (
    step,
    under_way,
)

_NEEDS_NORMAL_CHANGE: Final = (
    reasons.PATTERN_EXCEEDED,
    reasons.NO_RUNNING_RELEASE,
    reasons.RUNNING_CHART_UNAVAILABLE,
    reasons.STANDARD_CHANGE_MISSING,
    reasons.STANDARD_CHANGE_EXPIRED,
    reasons.STANDARD_CHANGE_SUSPENDED,
    reasons.CATALOG_REJECTED,
    reasons.CHANGE_TYPE_NOT_ALLOWED,
)
_NO_EMERGENCY: Final = (reasons.CHANGE_TYPE_NOT_ALLOWED, reasons.SEVERITY_NOT_ALLOWED)
_OF_BINDING: Final = (StepAction.REPAIR, StepAction.UNDER_WAY)


def is_refused_emergency(change: ChangeRequest) -> bool:
    """Whether the change is an emergency that its environments refuse, so that a normal one has to replace it."""
    return change.is_emergency and _said(change)[0] in _NO_EMERGENCY


def is_beyond_its_pattern(change: ChangeRequest, gates: Sequence[GateStatus] = ()) -> bool:
    """Whether a standard change cannot use its pattern, and has to become, or be replaced by, a normal one.

    While the change is on hold, only the ``gates`` of its promotion show that.
    """
    found = {_said(change)[0], *(each.reason for each in gates if change.spec.hold)}
    return change.spec.type is ChangeType.STANDARD and not found.isdisjoint(_NEEDS_NORMAL_CHANGE)


def has_outlived_its_schedule(change: ChangeRequest) -> bool:
    """Whether the change's schedule ended before it was used, so that it needs a new one."""
    return _said(change)[0] == reasons.SCHEDULE_ENDED


def owes_only_debts(change: ChangeRequest) -> bool:
    """Whether the change has been reviewed, and stays in phase Review only for its open debts."""
    return _said(change)[0] == reasons.REVIEW_OUTSTANDING


def why_pattern_waits(change: ChangeRequest) -> str | None:
    """Return which approvals the change's StandardChange lacks; None if the change does not wait for those."""
    reason, message = _said(change)
    return message if reason == reasons.CATALOG_APPROVALS_MISSING else None


def _said(change: ChangeRequest) -> tuple[str, str]:
    """Return the reason and the message of the change's condition Approved; empty if it has none."""
    approved = find(change.status.conditions, reasons.APPROVED)
    return (approved.reason, approved.message) if approved else ("", "")


def _step_to_normal_change(change: ChangeRequest, reason: str, why: str) -> NextStep | None:
    """The way from a standard or emergency change to a normal one; None if it can keep its type despite ``reason``."""
    if change.is_emergency and reason in _NO_EMERGENCY:
        return make_way(change, why)
    return normal_change_step(change, why) if reason in _NEEDS_NORMAL_CHANGE else None


def steps_to_complete(change: ChangeRequest, promotions: Sequence[Promotion]) -> Iterator[NextStep]:
    """Yield the steps that complete a change. An edit voids approvals, so one step asks for all missing fields."""
    status = change.status
    statements = {each.field: each for each in status.missing_statements or ()}
    submission, (reason, message) = statements.pop("status.submissions", None), _said(change)
    if overtaken := statements.get("spec.releaseRef"):
        yield cancel_step(change, overtaken.message)
        return
    problems: list[NextStep] = []
    if leaving := _step_to_normal_change(change, reason, message):
        yield leaving
    else:
        problems = _steps_to_plan(change, promotions) if reason == reasons.NO_PLAN else []
        problems = problems or list(_unfit(change, reason, message, is_submitted=submission is None))
        yield from problems
        if statements:
            yield unless_too_late(completing_step(change, list(statements.values())), change)
    if submission is not None:
        yield submit_step(change).with_fields(later=any(not each.later for each in problems) or None)


def _steps_to_plan(change: ChangeRequest, promotions: Sequence[Promotion]) -> list[NextStep]:
    """Return the repairs that let the change be planned, as gate Binding names them in the release's ``promotions``."""
    waiting = (each for each in promotions if not (each.status.execution or each.status.has_ended))
    own = (each for each in waiting if each.spec.environment_ref.name in change.spec.environments)
    gates = (gate for each in own for gate in each.status.gates if gate.name == reasons.BINDING)
    repairs = ((gate, each) for gate in gates for each in gate.steps or () if each.action in _OF_BINDING)
    return [each.with_fields(why=each.why or gate.message) for gate, each in repairs]


def _unfit(change: ChangeRequest, reason: str, message: str, *, is_submitted: bool) -> Iterator[NextStep]:
    """The step for a change that has no plan, or that its environments do not accept."""
    name, status = change.metadata.name, change.status
    if reason == reasons.NO_APPROVAL_RULE:
        yield cancel_step(change, message)
    elif reason == reasons.NO_PLAN and status.phase is ChangePhase.NEW and is_submitted:
        yield planning_step(change)
    elif reason == reasons.NO_PLAN:
        # Secrets are only read for a release that has passed its tests.
        what, is_later = f"remove what keeps change {name} from being planned", bool(status.not_passed)
        yield step(StepAction.REPAIR, DELIVERY_TEAM, what, change, why=message, later=is_later or None)
    elif reason == reasons.INCIDENT_IN_FUTURE:
        yield incident_time_step(change).with_fields(why=message)
    elif reason == reasons.CANNOT_EVALUATE:
        yield under_way(READING_AGAIN, change, message)
