"""Gate RollbackPlan: the change says how to roll back, and this is possible.

A "change" is a ChangeRequest, and its rollback plan names a strategy. HelmRollback is refused for a release with an
irreversible migration, for example. For a promotion that is itself a rollback, the gate checks instead that nothing
irreversible lies between the two versions, and that no fix is undone without somebody accepting that.
"""

from dataclasses import replace
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest, RollbackPlan, Strategy
from lockflight.api.next_steps import NextStep
from lockflight.api.promotion import Action
from lockflight.api.reasons import Awaits, Reason
from lockflight.policy.audit.facts import UPGRADE_ADVICE
from lockflight.policy.changes.covered_rollback import back_out, is_covered
from lockflight.policy.changes.edit_steps import field_step, until_edited
from lockflight.policy.changes.rollback_strategies import advised_strategy, refuse_strategy, reversal_of
from lockflight.policy.common.gate_steps import ask_again, edit_change, new_version, platform_repairs, team_repairs
from lockflight.policy.common.verdicts import RECHECK_INTERVAL, Verdict, denied, not_applicable, passed, waiting
from lockflight.policy.gates.assumed_change import assume_complete
from lockflight.policy.gates.gate import Bearing, Cause, Gate
from lockflight.policy.gates.unknown import no_change_yet, plan_missing, unless_for_another_release
from lockflight.policy.gates.version import unaccepted_losses
from lockflight.policy.history.helm import target_history
from lockflight.policy.history.way_back import way_back
from lockflight.policy.plans.canary_problems import irreversible_canaries
from lockflight.policy.plans.model import Plan
from lockflight.policy.promotions.gate_input import GateInput
from lockflight.policy.promotions.observed import if_read
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.promotions.urgency import serves_emergency

STEPS_MISSING = Reason("StepsMissing", "Needs rollback steps", Awaits.PEOPLE)
NOT_A_ROLLBACK = Reason("NotARollback", "Higher version, no rollback", Awaits.PEOPLE)


def evaluate(inputs: GateInput, now: datetime) -> Verdict:
    """See docs/gates/rollbackplan.md."""
    if inputs.rollback:
        blocked = _blocked_rollback(inputs, now) or unaccepted_losses(inputs, now)
        if blocked is not None or inputs.effective.spec.change_control is None or is_covered(inputs, now):
            return blocked or passed("everything that was applied since then can be rolled back")
    if inputs.removal and (permission := back_out(inputs, now)) is not None:
        if permission.covered:
            return passed("it uninstalls only what its change has installed")
        return no_change_yet(inputs, "its change does not cover this removal")
    if inputs.effective.spec.change_control is None:
        return not_applicable("applies only under change control")
    change = inputs.change
    if change is None:
        return no_change_yet(inputs, "there is no change yet, and it contains the rollback plan")
    plan, field = change.spec.rollback_plan, f"spec.rollbackPlan of change {change.metadata.name}"
    if plan is None:
        message = f"{field} is missing: describe how to roll back"
        return until_edited(change, reasons.NO_ROLLBACK_PLAN, message, _strategy_step(inputs, change))
    if not isinstance(inputs.observed.plan, Plan):
        return plan_missing(inputs)
    return unless_for_another_release(_check_strategy(inputs, change, plan, field), inputs)


def _check_strategy(inputs: GateInput, change: ChangeRequest, plan: RollbackPlan, field: str) -> Verdict:
    """Whether the strategy can take back this deployment. ``field`` names the rollback plan in messages."""
    if plan.strategy not in (Strategy.HELM_ROLLBACK, Strategy.UNINSTALL) and not plan.steps:
        message = f"{field} has no steps: describe in its field steps what people have to do for {plan.strategy}"
        edit = edit_change(
            change, "describe the steps of the rollback", "--step HOW", {"rollbackPlan": {"steps": ["HOW"]}}
        )
        return until_edited(change, STEPS_MISSING, message, edit)
    others = map(reversal_of, inputs.other_clusters)
    if (refusal := refuse_strategy(plan.strategy, field, reversal_of(inputs), others)) is not None:
        return until_edited(change, refusal.reason, refusal.message, _strategy_step(inputs, change))
    if plan.strategy is Strategy.HELM_ROLLBACK and (canaries := _irreversible_canaries(inputs)):
        message = (
            f"{field} has strategy {plan.strategy}, which would delete {join_names(canaries, 5)} and leave no pods: "
            "build a new version that sets revertOnDeletion: true there, or use RollForward, Restore, or Manual"
        )
        edit = field_step(change, "spec.rollbackPlan", Strategy.MANUAL)
        return until_edited(change, reasons.NO_ROLLBACK_TARGET, message, edit)
    return passed(f"{plan.strategy}")


def _strategy_step(inputs: GateInput, change: ChangeRequest) -> NextStep:
    """Return the step that edits the change to a possible strategy. Only the first cluster knows of the others."""
    if not isinstance(inputs.observed.plan, Plan):
        # Helm's history may not have been read.
        return field_step(change, "spec.rollbackPlan")
    knows_all = len(inputs.environment.clusters) <= 1 + len(inputs.other_clusters)
    strategy = (
        advised_strategy([reversal_of(each) for each in inputs.in_each_cluster]) if knows_all else Strategy.MANUAL
    )
    return field_step(change, "spec.rollbackPlan", strategy)


def _irreversible_canaries(inputs: GateInput) -> list[str]:
    if (
        not isinstance(inputs.observed.plan, Plan)
        or not isinstance(inputs.observed.running_footprints, tuple)
        or serves_emergency(inputs)
    ):
        return []
    return irreversible_canaries(inputs.observed.running_footprints, inputs.observed.plan)


def _blocked_rollback(inputs: GateInput, now: datetime) -> Verdict | None:
    """Return a verdict if the target may not return to the release."""
    way, name = way_back(target_history(inputs), inputs.release), inputs.release.metadata.name
    request, application = inputs.request, inputs.release.spec.application
    if way.irreversible is not None:
        forward = new_version(request, application, "undo the fault")
        return denied(reasons.IRREVERSIBLE, f"{way.obstacle}: deploy a new version instead", forward)
    if way.unreadable is not None:
        message = f"{way.obstacle}: {UPGRADE_ADVICE}, or else deploy a new version"
        upgrade = platform_repairs(request, "upgrade the operator, so that it can read the audit record")
        return waiting(reasons.RECORD_UNREADABLE, message, upgrade)
    if way.has_gap:
        message = f"{way.obstacle}: create it again as it was, or deploy a new version instead"
        return waiting(reasons.CANNOT_EVALUATE, message, team_repairs(request, "create the deleted release again"))
    if way.higher_than is not None:
        deployment = replace(request, action=Action.DEPLOY, promotion=None)
        promoting = ask_again(deployment, application, f"promote {name} instead", has_change=False)
        return denied(NOT_A_ROLLBACK, f"{name}: {way.obstacle}", promoting)
    if request.current_values and inputs.release.spec.adopts is not None:
        message = f"{name} was adopted, so it only returns with its own values: roll back without currentValues"
        what = f"roll back to {name} with its own values"
        again = ask_again(replace(request, promotion=None), application, what, has_change=False)
        return denied(reasons.NO_ROLLBACK_TARGET, message, again)
    found = (if_read(each.observed.cannot_return, None) for each in inputs.in_each_cluster)
    if obstacles := [each for each in found if each]:
        message = f"{name} cannot return, because {obstacles[0]}: install its CRD again, or deploy a new version"
        installing = platform_repairs(request, f"install the CRD that {name} needs in {request.environment} again")
        return waiting(reasons.NO_ROLLBACK_TARGET, message, installing, retry_at=now + RECHECK_INTERVAL)
    return None


GATE: Final = Gate(
    reasons.ROLLBACK_PLAN,
    evaluate,
    refuses_beforehand=Cause.TARGET,
    may_open_during_tests=False,
    assume_done=assume_complete,
    bearings={reasons.NO_ROLLBACK_TARGET: Bearing.DEPENDS_ON_WHAT_RUNS},
    asks_for=lambda spec: ("a rollback plan", "whoever requests the change") if spec.change_control else None,
)
