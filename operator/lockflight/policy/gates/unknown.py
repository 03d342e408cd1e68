"""The verdicts of gates that lack their input. Gate Binding tells why there is no plan, or why nothing can be read."""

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
    """The gate needs the plan, or what another gate lacks, too."""
    return waiting(reasons.PLAN_MISSING, message, in_progress(inputs.request, PLANNING)).consequence_of(follows_from)


def unreadable(inputs: GateInput, what: str, problem: PlanProblem, retry_at: datetime) -> Verdict:
    """Reading has failed. ``what`` begins the message."""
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
    """The gate cannot judge anything before there is a change."""
    raising = raise_change(inputs.request, inputs.release.spec.application)
    closed = waiting(reasons.NO_MATCHING_CHANGE, f"{problem}: see gate ChangeControl", raising)
    return closed.consequence_of(reasons.CHANGE_CONTROL)


def unless_for_another_release(verdict: Verdict, inputs: GateInput) -> Verdict:
    """Nobody has to correct the change of another release, such as one that no longer covers its rollback."""
    change = inputs.change
    if verdict.open or change is None or change.spec.release in ("", inputs.release.metadata.name):
        return verdict
    return verdict.consequence_of(*verdict.follows_from, reasons.CHANGE_CONTROL)
