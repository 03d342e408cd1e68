"""Builds the next steps that ask people to approve, ratify, confirm a condition of, or review a change.

Each step names the role and has the command. The status of a change and the gates ask for the same ones.
"""

from collections.abc import Sequence
from datetime import datetime

from lockflight.api.approval_conditions import ApprovalCondition
from lockflight.api.change_records import ReviewOutcome
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment_rules import RATIFICATION, REVIEW, Debt
from lockflight.api.fixes import UndoneFix
from lockflight.api.next_steps import PLATFORM_TEAM, NextStep, StepAction
from lockflight.api.release import Release
from lockflight.policy.approvals.conditions import how_to_confirm, list_conditions
from lockflight.policy.approvals.decisions import how_to_review
from lockflight.policy.approvals.separation_of_duties import barred_from_reviewing
from lockflight.policy.changes.covered_rollback import review_waits_until
from lockflight.policy.changes.debts import SETTLED_BY_REVIEW, acceptance, debt_title, lost_release_digest, open_debts
from lockflight.policy.changes.emergency_debts import (
    Ratification,
    describe_refusal,
    environments_to_roll_back,
    ratification_refused_by,
)
from lockflight.policy.changes.outcome import actual_outcome
from lockflight.policy.changes.review import owes_security_impact, review_command_for
from lockflight.policy.common.kubectl import approve_command, confirm_command, how_to_approve
from lockflight.policy.common.steps import step
from lockflight.policy.releases.fixes.undone_text import accept_command, how_to_accept, what_it_would_do


def approval_step(change: ChangeRequest, role: str, count: int, *, ratifies: bool = False) -> NextStep:
    """Return the step in which ``count`` more people approve the current plan in this role."""
    return step(
        StepAction.RATIFY if ratifies else StepAction.APPROVE,
        role,
        f"{'ratify' if ratifies else 'approve'} change {change.metadata.name}",
        change,
        why="it was carried out as an emergency, which the CAB has to approve afterward" if ratifies else None,
        count=count,
        command=approve_command(change, f"--role {role}"),
        kubectl=how_to_approve(change, role, change.status.plan_digest),
    )


def confirmation_step(change: ChangeRequest, role: str, unmet: Sequence[ApprovalCondition]) -> NextStep:
    """Return the step that confirms those of the ``unmet`` conditions that were set in this role."""
    own = [each for each in unmet if each.role == role]
    return step(
        StepAction.CONFIRM,
        role,
        f"confirm the condition of change {change.metadata.name}, once it is met",
        change,
        why=f"it is approved under the condition {list_conditions(own)}",
        command=confirm_command(change, role),
        kubectl=how_to_confirm(change, own[0]),
    )


def acceptance_step(change: ChangeRequest, undone: Sequence[UndoneFix], role: str = "") -> NextStep:
    """Return the step that accepts those losses that wait for it, by default in the first role that may."""
    asked = [each for each in undone if each.roles]
    role = role or next(role for each in asked for role in each.roles or ())
    return step(
        StepAction.ACCEPT_LOSS,
        role,
        f"decide whether change {change.metadata.name} may {what_it_would_do(undone)}",
        change,
        command=accept_command(change, asked, role),
        kubectl=how_to_accept(change, undone),
    )


def review_step(
    change: ChangeRequest, release: Release | None, role: str, accepted: Sequence[Debt], now: datetime
) -> NextStep:
    """Return the step that reviews the change, and accepts the debts ``accepted``, which cannot be made up for.

    A review ends the time in which the change covers a rollback, so the step waits for that, unless a debt is due
    earlier.
    """
    owed = [each for each in open_debts(change) if each.gate != RATIFICATION]
    by = min((each.due_by for each in owed), default=None)
    covered_until = review_waits_until(change)
    titles, why = ", ".join(debt_title(each) for each in accepted), "somebody who was not involved has to close it"
    outcome = actual_outcome(change)
    if (person := ratification_refused_by(change)) is not None:
        why = describe_refusal(person, can_roll_back=bool(environments_to_roll_back(change, release)))
        outcome = outcome if outcome is ReviewOutcome.BACKED_OUT else ReviewOutcome.FAILED
    if covered_until is not None and now < covered_until:
        why += "; a review ends the time in which it covers a rollback"
    review = how_to_review(
        change,
        role,
        outcome,
        with_security_impact=owes_security_impact(change),
        accepts=[each.gate for each in accepted],
    )
    what = f"review change {change.metadata.name}{f', and accept that it has skipped {titles}' if titles else ''}"
    if accepted and (digest := lost_release_digest(change, change.spec.release, release)):
        what += f", unless the team can create {change.spec.release} again with digest {digest}, and test it"
    return step(
        StepAction.REVIEW,
        role,
        what,
        change,
        why=why,
        barred=tuple(barred_from_reviewing(change, release)) or None,
        at=covered_until if by is None or (covered_until is not None and covered_until < by) else None,
        by=by,
        command=review_command_for(change, role) + acceptance(accepted),
        kubectl=review,
    )


def deciding_step(
    debt: Debt, change: ChangeRequest, release: Release | None, ratified: Ratification | None, role: str, now: datetime
) -> NextStep:
    """The ratification or the review that settles a debt for which nothing makes up. ``role`` is that which reviews."""
    if debt.gate == RATIFICATION and ratified is None:
        what, command = "set changeControl.emergency.ratify", f"kubectl -n {change.metadata.namespace} get lfenv"
        return step(StepAction.REPAIR, PLATFORM_TEAM, f"{what}, as no role may ratify it", change, command=command)
    if debt.gate == RATIFICATION and ratified is not None and not ratified.count.rejected_by:
        need = next(iter(ratified.count.lacking), None)
        return approval_step(change, need.role if need else role, need.count if need else 1, ratifies=True)
    return review_step(change, release, role, () if is_settled_by_decisions(debt) else (debt,), now)


def is_settled_by_decisions(debt: Debt) -> bool:
    """Whether the ratification or the review settles an emergency's debt, so that it needs no step of its own."""
    return debt.gate in (RATIFICATION, REVIEW, *SETTLED_BY_REVIEW)
