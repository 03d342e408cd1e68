"""Gate StandardPattern: a standard change stays within its pre-approved pattern.

A StandardChange describes a kind of change that is approved once, such as patch versions of one application. A change
request that refers to it needs no approvals of its own. This gate gathers what the deployment would really change, and
``check_pattern`` compares that with the pattern.
"""

from dataclasses import replace
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.common import ChangeType
from lockflight.api.in_force import as_written
from lockflight.api.standardchange import StandardChange
from lockflight.policy.approvals.decisions import pattern_approvals
from lockflight.policy.changes.adverse_events import standard_objection
from lockflight.policy.changes.dead_end_steps import needs_normal_change
from lockflight.policy.changes.risk import target_difference, target_risk
from lockflight.policy.changes.standard import PatternTarget, check_pattern
from lockflight.policy.common.verdicts import Verdict, not_applicable
from lockflight.policy.gates.gate import UNLESS_BACK_OUT, Bearing, Gate
from lockflight.policy.gates.unknown import plan_missing, unless_for_another_release
from lockflight.policy.plans.model import Plan
from lockflight.policy.plans.pattern_fields import chart_effects
from lockflight.policy.promotions.gate_input import GateInput
from lockflight.policy.promotions.observed import if_read
from lockflight.policy.rules.edits import has_open_edit


def evaluate(inputs: GateInput, now: datetime) -> Verdict:
    """See docs/gates/standardpattern.md."""
    return unless_for_another_release(_judge(inputs, now), inputs)


def _judge(inputs: GateInput, now: datetime) -> Verdict:
    change, control = inputs.change, inputs.effective.spec.change_control
    if control is None or change is None or change.spec.type is not ChangeType.STANDARD:
        return not_applicable("applies only to standard changes")
    if inputs.removal:
        return needs_normal_change(
            change, reasons.PATTERN_EXCEEDED, "a standard change cannot permit a removal: create a normal change"
        )
    ref, standard = change.spec.standard_change_ref, inputs.objects.standard_change
    if ref is None or standard is None or control.standard is None:
        return needs_normal_change(
            change,
            reasons.STANDARD_CHANGE_MISSING,
            f"spec.standardChangeRef of change {change.metadata.name}: standard change {ref.name if ref else '?'} does "
            f"not exist in {inputs.stack} or in the operator's namespace: create it, or create a normal "
            "change",
        )
    if rejected := if_read(inputs.observed.rejected_changes, ()):
        return needs_normal_change(
            change,
            reasons.PATTERN_EXCEEDED,
            f"change {rejected[0]} for this release was rejected, so people have to decide: create a normal change",
        )
    if not isinstance(inputs.observed.plan, Plan):
        return plan_missing(inputs)
    risk, difference = target_risk(inputs), target_difference(inputs)
    running = inputs.observed.running_footprints
    target = PatternTarget(
        inputs.effective.name,
        inputs.release.spec.application,
        difference,
        risk.level,
        risk.unhealthy,
        risk.deleted_data,
        standard_objection(
            inputs.observed.adverse_events,
            inputs.release,
            inputs.effective,
            change,
            inputs.objects.releases_by_name,
        ),
        chart_effects(running if isinstance(running, tuple) else (), inputs.observed.plan),
    )
    approvals = pattern_approvals(standard, control.standard.catalog, inputs.stack, inputs.effective)
    count, uses, rule = approvals.count(inputs.observed.rights), inputs.objects.standard_uses, control.standard

    def judged(pattern: StandardChange) -> Verdict:
        asking = next(iter(inputs.request.own_uids), "")
        return check_pattern(change, pattern, rule, count, uses, target, now, asking=asking)

    verdict = judged(standard)
    if not verdict.open and has_open_edit(standard) and judged(as_written(standard)).open:
        message = f"{verdict.message}; an edit of {standard.metadata.name} would cover it, and waits for approval"
        return replace(verdict, message=message).behind(standard)
    return verdict


GATE: Final = Gate(
    reasons.STANDARD_PATTERN,
    evaluate,
    kinds=UNLESS_BACK_OUT,
    may_open_during_tests=False,
    bearings={reasons.PATTERN_EXCEEDED: Bearing.CHANGES_ITS_TIME},
)
