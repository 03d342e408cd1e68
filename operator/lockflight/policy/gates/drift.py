"""Gate Drift: what runs in the target is what was last promoted, or the change accepts the difference.

Drift is a difference between the live objects and the deployed ones, such as after ``kubectl edit``. A deployment would
silently overwrite it, so somebody first has to revert it, or accept its digest in the change request.
"""

from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment_rules import DriftMode
from lockflight.api.next_steps import NextStep
from lockflight.api.promotion import Action
from lockflight.policy.changes.covered_rollback import back_out
from lockflight.policy.changes.edit_steps import unless_too_late
from lockflight.policy.common.gate_steps import abort_step, edit_change, in_progress, raise_change, team_repairs
from lockflight.policy.common.verdicts import RECHECK_INTERVAL, Verdict, not_applicable, passed, waiting
from lockflight.policy.gates.gate import UNLESS_REMOVE, Bearing, Gate
from lockflight.policy.gates.unknown import unreadable
from lockflight.policy.history.helm import redeploys_current_release
from lockflight.policy.history.replaced import replacements_by_hand
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.promotions.gate_input import GateInput
from lockflight.policy.promotions.waves import is_between_clusters
from lockflight.policy.rules.tightening import drift_mode
from lockflight.policy.targets.absence import is_from_before, service_in
from lockflight.policy.targets.drift.manifest_comparison import Drift, describe_differences
from lockflight.policy.targets.handovers import is_unwatched


def evaluate(inputs: GateInput, now: datetime) -> Verdict:
    """See docs/gates/drift.md."""
    name = inputs.effective.name
    if drift_mode(inputs.effective.spec) is DriftMode.OFF:
        return not_applicable(f"drift detection is off in {name} (spec.drift.mode)")
    left = service.retirement if (service := service_in(inputs)) is not None else None
    if left is not None and not inputs.observed.revisions and is_from_before(inputs.request.promotion, left.left_at):
        # The environment may still list what the removal has just uninstalled.
        return passed("not compared, because it was removed")
    if (replaced := _replaced_in_earlier_cluster(inputs, now)) is not None:
        return replaced
    drift = inputs.observed.drift
    if not isinstance(drift, Drift):
        problem = drift or PlanProblem(reasons.CANNOT_EVALUATE, "its namespace or Helm's storage has not been read yet")
        what = f"what runs in {name} could not be compared with what was last promoted"
        return unreadable(inputs, what, problem, now + RECHECK_INTERVAL)
    if not drift.digest:
        if drift.unfinished:
            return passed(f"not compared, because the last Helm action did not succeed: {', '.join(drift.unfinished)}")
        nothing = (
            "not compared, because it was handed over or left behind"
            if is_unwatched(inputs)
            else "nothing has been promoted here yet"
        )
        return passed("what runs is what was last promoted" if drift.revisions else nothing)
    return _drifted(inputs, drift, now)


def _replaced_in_earlier_cluster(inputs: GateInput, now: datetime) -> Verdict | None:
    """Wait if somebody has replaced the release by hand in an earlier cluster: it should not go to the next."""
    name, promotion = inputs.effective.name, inputs.request.promotion
    if promotion is None or inputs.request.action is not Action.DEPLOY or not is_between_clusters(promotion):
        return None
    meta = promotion.metadata
    replacements = replacements_by_hand(inputs.environment, meta.uid)
    drift = next((each for each in replacements if each.digest not in _accepted(inputs)), None)
    if drift is None:
        return None
    message = (
        f"somebody has replaced {inputs.release.metadata.name} in {drift.namespace} without a promotion, so no further "
        "cluster follows"
    )
    what = f"abort {meta.name} if that was meant, or else undo it with drift revert --env {name}"
    aborting = abort_step(inputs.request, meta.name, what)
    return waiting(reasons.DRIFT_DETECTED, message, aborting, retry_at=now + RECHECK_INTERVAL)


def _accepted(inputs: GateInput) -> list[str]:
    """The digests of the drift that the change accepts here."""
    rows = (row for change in inputs.objects.changes for row in change.spec.accept_drift)
    return [row.drift for row in rows if row.environment == inputs.effective.name]


def _drifted(inputs: GateInput, drift: Drift, now: datetime) -> Verdict:
    name, differences = inputs.effective.name, describe_differences(drift.differences, drift.count)
    if redeploys_current_release(inputs):
        return passed(
            f"redeploys the release that is already running, which removes the drift: {differences}",
            reasons.REDEPLOY_REMOVES_DRIFT,
        )
    accepted = _accepted(inputs)
    if drift.digest in accepted:
        return passed(f"the change accepts this drift: {differences}", reasons.DRIFT_ACCEPTED)
    rollback = back_out(inputs, now)
    if rollback is not None and rollback.covered:
        return passed(
            f"a rollback that the original change covers replaces this drift: {differences}", reasons.BACK_OUT
        )
    request, change, recheck_at = inputs.request, inputs.change, now + RECHECK_INTERVAL
    application = inputs.release.spec.application
    if inputs.environment.is_unknown(application):
        # The Environment does not list this drift, and there is nothing to revert it to.
        message = f"{name} differs from Helm's storage, and it is not known what was last promoted: {differences}"
        step = raise_change(request, application)
        if change is not None:
            step = unless_too_late(_accepting(inputs, change, drift, is_listed=False), change)
        return waiting(reasons.DRIFT_DETECTED, f"{message}: accept it in a change", step, retry_at=recheck_at)
    reverting = _reverting(inputs, drift)
    if accepted:
        return waiting(
            reasons.DRIFT_CHANGED,
            f"{name} has drifted further since the change accepted the drift: {differences}; accepting it again needs "
            "new approvals",
            _accepting(inputs, change, drift) if change and not change.status.used_by else reverting,
            retry_at=recheck_at,
        )
    # Accepting the drift voids the change's approvals, so it is only mentioned, and the step is the revert.
    accept = f", or accept it in the change with {_accepting(inputs, change, drift).command}" if change else ""
    message = f"{name} differs from what was last promoted: {differences}: revert it{accept}"
    return waiting(reasons.DRIFT_DETECTED, message, reverting, retry_at=recheck_at)


def _reverting(inputs: GateInput, drift: Drift) -> NextStep:
    """Return the step that reverts the drift: ask for the revert or, if somebody has, wait or remove its obstacle."""
    request, name, application = inputs.request, inputs.effective.name, inputs.release.spec.application
    asked = (each.spec.revert_drift for each in inputs.objects.changes_with_debts)
    if all(each is None or each.drift != drift.digest for each in asked):
        command = f"lockflight -n {request.stack} drift revert --env {name} {application}"
        return team_repairs(request, f"look at the drift in {name} with drift show, and revert it", command)
    row = inputs.environment.drift_of(application)
    # With no tries, something blocks the revert. With several, somebody keeps undoing it.
    if row is not None and row.revert is not None and row.revert.tries != 1:
        removing = team_repairs(request, f"remove what keeps the operator from reverting the drift in {name}")
        return removing.with_fields(why=f"somebody has asked for the revert: {row.revert.message}")
    reverting = in_progress(request, f"the operator to revert the drift in {name}, and to compare again")
    return reverting.with_fields(why="somebody has asked for the revert")


def _accepting(inputs: GateInput, change: ChangeRequest, drift: Drift, *, is_listed: bool = True) -> NextStep:
    """Return the step that accepts the drift in the change. It names the digest unless the Environment lists it."""
    name, meta = inputs.effective.name, change.metadata
    command = f"lockflight -n {inputs.request.stack} drift accept --env {name} --change {meta.name}"
    rows = [*(each.dump() for each in change.spec.accept_drift), {"environment": name, "drift": drift.digest}]
    editing = edit_change(change, f"check the drift in {name}, and accept it", "", {"acceptDrift": rows})
    return editing.with_fields(command=command if is_listed else f"{command} --digest {drift.digest}")


GATE: Final = Gate(
    reasons.DRIFT,
    evaluate,
    kinds=UNLESS_REMOVE,
    guards_adoptions=False,
    bearings=dict.fromkeys((reasons.DRIFT_DETECTED, reasons.DRIFT_CHANGED), Bearing.HIDES_WHAT_RUNS),
    asks_for=lambda spec: None if drift_mode(spec) is DriftMode.OFF else ("no drift", "whoever changed it by hand"),
)
