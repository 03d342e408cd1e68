"""Gate Risk: a change states its risk and its impact on security, and keeps the analyses of its canaries.

A "change" is a ChangeRequest. Its risk is the higher of what the requester declares and what is computed from the
difference to what runs. A high risk needs more approvals, which gate ChangeControl counts. Only an emergency may drop
the analysis that Argo Rollouts or Flagger runs on a canary.
"""

from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.common import ChangeType, Tier
from lockflight.policy.changes.edit_steps import field_step, until_edited
from lockflight.policy.changes.risk import (
    declared_risk,
    effective_risk,
    security_impact_advice,
    target_difference,
    target_risk,
)
from lockflight.policy.common.gate_steps import READING_AGAIN, in_progress, team_repairs
from lockflight.policy.common.verdicts import Verdict, not_applicable, passed, waiting
from lockflight.policy.gates.assumed_change import assume_complete
from lockflight.policy.gates.gate import UNLESS_BACK_OUT, Gate
from lockflight.policy.gates.unknown import plan_missing
from lockflight.policy.history.revisions import is_deployed
from lockflight.policy.plans.canary_problems import dropped_analyses
from lockflight.policy.plans.model import Plan
from lockflight.policy.promotions.gate_input import GateInput
from lockflight.policy.promotions.status_text import join_names


def evaluate(inputs: GateInput, _now: datetime) -> Verdict:
    """See docs/gates/risk.md."""
    change = inputs.change
    if inputs.effective.spec.change_control is None or change is None:
        return not_applicable("applies only to changes")
    if inputs.effective.spec.tier is Tier.PRODUCTION and change.lacks_security_impact:
        return until_edited(
            change,
            reasons.SECURITY_IMPACT_MISSING,
            f"change {change.metadata.name} does not state its impact on security: {security_impact_advice(change)}",
            field_step(change, "spec.impact.security"),
        )
    if not change.is_emergency and (dropped := _dropped_analyses(inputs)):
        release, environment = inputs.release.metadata.name, inputs.effective.name
        return waiting(
            reasons.ANALYSIS_SKIPPED,
            f"{join_names(dropped, 5)}, and skipping an analysis needs an emergency: restore it in the chart or its "
            "values. To do without it for good, the platform team names the canary in "
            f"spec.helm.noWaitFor of {environment}. In an incident, abort this promotion and run lockflight -n "
            f"{inputs.stack} emergency deploy {release} --env {environment} --incident INCIDENT",
            team_repairs(inputs.request, f"restore the analysis, in the values for {environment} or in a new version"),
        )
    if change.spec.type is not ChangeType.NORMAL:
        return not_applicable("applies only to normal changes")
    name, assessed = change.metadata.name, change.spec.risk
    if assessed is None or not (assessed.assessment or "").strip():
        return until_edited(
            change,
            reasons.ASSESSMENT_MISSING,
            f"change {name} has no risk assessment: describe in spec.risk.assessment what can go wrong, and how you "
            "checked",
            field_step(change, "spec.risk.assessment"),
        )
    if not isinstance(inputs.observed.plan, Plan):
        return plan_missing(inputs)
    changes = target_difference(inputs)
    if isinstance(changes, str):
        return waiting(
            reasons.CANNOT_EVALUATE,
            f"the risk cannot be computed: {changes}",
            in_progress(inputs.request, READING_AGAIN),
        )
    computed = target_risk(inputs)
    level = effective_risk(change, {inputs.effective.name: computed.level})
    declared_level = declared_risk(assessed)
    parts = [
        f"computed {computed.level} here",
        *([f"declared {declared_level}"] if declared_level else []),
        *computed.reasons,
    ]
    return passed(f"risk {level}: {'; '.join(parts)}")


def _dropped_analyses(inputs: GateInput) -> list[str]:
    """Return the analyses that the plan drops. If what runs is unknown, this gate or StandardPattern says so."""
    if (
        inputs.rollback
        or not isinstance(inputs.observed.plan, Plan)
        or not isinstance(inputs.observed.running_footprints, tuple)
    ):
        return []
    if is_deployed(inputs.observed.plan, inputs.observed.revisions):
        return []
    return list(dropped_analyses(inputs.observed.running_footprints, inputs.observed.plan, inputs.effective.spec))


GATE: Final = Gate(
    reasons.RISK,
    evaluate,
    kinds=UNLESS_BACK_OUT,
    may_open_during_tests=False,
    assume_done=assume_complete,
)
