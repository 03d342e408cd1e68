"""Builds the closed verdicts that gates share for when their input is missing: the plan, the target, or the change.

Such a verdict is marked as a consequence of gate Binding or ChangeControl, which tells the cause, so that people see it
once.
"""

from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.next_steps import NextStep
from lockflight.policy.common.gate_steps import READING_AGAIN, in_progress, raise_change, repair
from lockflight.policy.common.verdicts import Verdict, waiting
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.promotions.gate_input import GateInput
from lockflight.policy.targets.clusters.outage import CLUSTER_PROBLEMS

_NO_PLAN: Final = "it is not known yet what would be applied: see gate Binding"
PLANNING: Final = "the operator to plan it"


def plan_missing(inputs: GateInput, message: str = _NO_PLAN, *, follows_from: str = reasons.BINDING) -> Verdict:
    """Return the verdict of a gate that needs the rendered charts, or whatever gate ``follows_from`` lacks."""
    return waiting(reasons.PLAN_MISSING, message, in_progress(inputs.request, PLANNING)).consequence_of(follows_from)


def unreadable(inputs: GateInput, what: str, problem: PlanProblem, retry_at: datetime) -> Verdict:
    """Return the verdict for something that could not be read. ``what`` begins the message."""
    advice = problem.advice
    step = repair(inputs.request, advice.who, advice.what, advice.command) if advice else None
    return not_read(inputs, f"{what}: {problem.cause}", step, retry_at=retry_at)


def not_read(
    inputs: GateInput, message: str, own: NextStep | None = None, *, retry_at: datetime | None = None
) -> Verdict:
    """Something could not be read from the target. Without an ``own`` step, the operator only has to try again.

    Nobody is asked for anything while the whole cluster is down.
    """
    step = own or in_progress(inputs.request, READING_AGAIN)
    verdict, plan = waiting(reasons.CANNOT_EVALUATE, message, step, retry_at=retry_at), inputs.observed.plan
    is_down = isinstance(plan, PlanProblem) and plan.reason in CLUSTER_PROBLEMS
    return verdict.consequence_of(reasons.BINDING) if own is None or is_down else verdict


# For the gates that judge a change, while there is none, or only one that gate ChangeControl refuses.


def no_change_yet(inputs: GateInput, problem: str) -> Verdict:
    """Return the verdict of a gate that has nothing to judge before there is a change."""
    raising = raise_change(inputs.request, inputs.release.spec.application)
    closed = waiting(reasons.NO_MATCHING_CHANGE, f"{problem}: see gate ChangeControl", raising)
    return closed.consequence_of(reasons.CHANGE_CONTROL)


def unless_for_another_release(verdict: Verdict, inputs: GateInput) -> Verdict:
    """Blame gate ChangeControl if the change is that of another release, so that nobody is asked to correct it."""
    change = inputs.change
    if verdict.open or change is None or change.spec.release in ("", inputs.release.metadata.name):
        return verdict
    return verdict.consequence_of(*verdict.follows_from, reasons.CHANGE_CONTROL)
