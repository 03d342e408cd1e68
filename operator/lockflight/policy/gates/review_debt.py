"""Gate ReviewDebt: no debt of an earlier emergency, and no review of an unauthorized change, is overdue here.

A "debt" is something that an emergency change skipped and has to make up for, such as a test or its review. Once one is
overdue, further changes to the same target wait, except for emergencies and those that help to settle it.
"""

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.change_records import Bypass
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment_rules import Debt
from lockflight.api.next_steps import NextStep
from lockflight.api.reasons import Awaits, Reason
from lockflight.policy.approvals.decision_steps import approval_step, is_settled_by_decisions, review_step
from lockflight.policy.changes.debts import describe_debt, open_debts
from lockflight.policy.changes.emergency_debts import next_due_date, overdue_debts, owes_ratification
from lockflight.policy.changes.lapsed_debts import is_step_to_settle
from lockflight.policy.changes.review import reviewing_role
from lockflight.policy.common.verdicts import Verdict, not_applicable, passed, waiting
from lockflight.policy.gates.gate import UNLESS_BACK_OUT, Gate, Opening, Skip
from lockflight.policy.promotions.gate_input import GateInput, PartialInput, with_objects
from lockflight.policy.releases.routes.expected import SOMEBODY
from lockflight.policy.rules.tightening import emergency_terms

DEBT_OVERDUE = Reason("DebtOverdue", "Follow-up overdue", Awaits.PEOPLE)


def evaluate(inputs: GateInput, now: datetime) -> Verdict:
    """See docs/gates/reviewdebt.md."""
    change, rule = inputs.change, emergency_terms(inputs.effective.spec.change_control)
    if change is not None and change.is_emergency and rule is not None and Bypass.REVIEW_DEBT not in rule.bypass:
        return not_applicable("overdue reviews do not block emergency changes")
    other_changes = [
        c for c in inputs.objects.changes_with_debts if change is None or c.metadata.uid != change.metadata.uid
    ]
    # All open debts block a handover, even those not yet due, because afterward no gate would ask for them.
    hands_over = inputs.request.hands_over
    due = {
        c.metadata.name: debts
        for c in other_changes
        if (debts := open_debts(c) if hands_over else _blocking_debts(inputs, c, now))
    }
    if due:
        return _overdue(inputs, [c for c in other_changes if c.metadata.name in due], due, now)
    times = [due_at for c in other_changes if (due_at := next_due_date(c, now)) is not None]
    late = ", ".join(c.metadata.name for c in other_changes if overdue_debts(c, now))
    message = (
        f"what is overdue from {late} does not stop what helps to settle it"
        if late
        else "no reviews or other debts are overdue"
    )
    return passed(message, retry_at=min(times, default=None))


def _blocking_debts(s: GateInput, change: ChangeRequest, now: datetime) -> tuple[Debt, ...]:
    """Return the overdue debts that block. One for skipping this very gate does not, or two could deadlock."""
    overdue = (debt for debt in overdue_debts(change, now) if debt.gate != Bypass.REVIEW_DEBT)
    return tuple(debt for debt in overdue if not is_step_to_settle(s, change, debt))


def _overdue(
    inputs: GateInput, changes: Sequence[ChangeRequest], overdue: Mapping[str, Sequence[Debt]], now: datetime
) -> Verdict:
    """Return the closed verdict. Its steps are only ratifications and reviews, and not the tests that are owed."""
    owed = "; ".join(
        f"change {name} still owes {', '.join(describe_debt(debt, now) for debt in debts)}"
        for name, debts in overdue.items()
    )
    role, steps = reviewing_role([inputs.effective]) or "ROLE", list[NextStep]()
    for change in changes:
        if owes_ratification(change):
            steps += (approval_step(change, need.role, need.count, ratifies=True) for need in change.status.roles_asked)
        accepted = [debt for debt in overdue[change.metadata.name] if not is_settled_by_decisions(debt)]
        steps.append(review_step(change, inputs.objects.releases_by_name.get(change.spec.release), role, accepted, now))
    return waiting(DEBT_OVERDUE, owed, *steps).behind(*changes)


def _assume_done(s: PartialInput, _verdict: Verdict, _at: datetime, now: datetime) -> PartialInput:
    """For forecasts: assume that all overdue debts are settled."""
    return with_objects(s, changes_with_debts=tuple(_without_debts(c, now) for c in s.objects.changes_with_debts))


def _without_debts(change: ChangeRequest, now: datetime) -> ChangeRequest:
    debts = tuple(
        row if row.settled_by is not None or row.due_by > now else row.with_fields(settled_by=SOMEBODY)
        for row in change.status.debts
    )
    return change.with_fields(status=change.status.with_fields(debts=debts))


GATE: Final = Gate(
    reasons.REVIEW_DEBT,
    evaluate,
    kinds=UNLESS_BACK_OUT,
    guards_activities=True,
    skip=Skip(owed_as=Bypass.REVIEW_DEBT, reasons=frozenset({DEBT_OVERDUE}), is_settled_once_open=True),
    opens_by=Opening.TIME_OR_PEOPLE,
    may_open_during_tests=False,
    is_told_ahead=True,
    assume_done=_assume_done,
    asks_for=lambda spec: (
        ("no overdue review for this target", "whoever owes the review") if spec.change_control else None
    ),
)
