"""Gate ChangeControl: an approved change of an accepted type permits this release in this environment.

A "change" is a ChangeRequest. The gate finds the one for the promotion, checks that it has neither ended nor been used
up by earlier promotions, and counts its approvals. They count only for the "plan" that the approvers saw, the rendered
objects. A standard change is pre-approved. A rollback needs no change of its own while the change of the deployment
still "covers" it. A "pause" is somebody's "not yet": a deferral, a hold, or an approval whose condition is not met.
"""

from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangePhase, ChangePlan, ChangeRequest
from lockflight.api.common import ChangeType, RoleCount
from lockflight.api.environment import ChangeControl, NormalChange
from lockflight.api.next_steps import REQUESTER, NextStep, StepAction, StepObject
from lockflight.api.promotion import Action
from lockflight.api.reasons import Awaits, Reason
from lockflight.policy.approvals.answers import quoted_objection, rejecting_entry
from lockflight.policy.approvals.asked_roles import is_too_early, why_approval_is_useless
from lockflight.policy.approvals.conditions import condition_of, list_conditions
from lockflight.policy.approvals.decision_steps import approval_step, confirmation_step
from lockflight.policy.approvals.decisions import change_approvals_for_target
from lockflight.policy.approvals.pauses import as_it_stops, held_or_deferred, without_inherited_pauses
from lockflight.policy.approvals.required import Count, merge_role_counts
from lockflight.policy.approvals.separation_of_duties import lacks_submission
from lockflight.policy.calendar.times import local_or_utc
from lockflight.policy.calendar.windows import zone_name
from lockflight.policy.changes.approval_reasons import has_outlived_its_schedule
from lockflight.policy.changes.bulk import why_not_approved
from lockflight.policy.changes.covered_rollback import BackOut, back_out
from lockflight.policy.changes.dead_end_steps import cancel_step
from lockflight.policy.changes.edit_steps import (
    field_step,
    patching_step,
    planning_step,
    reschedule_step,
    submit_step,
    until_edited,
)
from lockflight.policy.changes.emergency import refuse_emergency
from lockflight.policy.changes.emergency_debts import count_without_ratifiers
from lockflight.policy.changes.risk import effective_risk, running_base, target_risk, used_environments
from lockflight.policy.changes.rollback_strategies import advised_strategy, reversal_of
from lockflight.policy.changes.status import current_uses, observed_approvals
from lockflight.policy.changes.tickets import why_ticket_falls_short
from lockflight.policy.common.commands import edit_environment_command
from lockflight.policy.common.digests import change_base, change_digest
from lockflight.policy.common.gate_steps import abort_step, platform_repairs, raise_change
from lockflight.policy.common.request import Request
from lockflight.policy.common.steps import create_change, step
from lockflight.policy.common.verdicts import Verdict, denied, not_applicable, passed, waiting
from lockflight.policy.gates.assumed_change import assume_approved
from lockflight.policy.gates.gate import Bearing, Cause, Gate, Opening
from lockflight.policy.gates.unknown import plan_missing
from lockflight.policy.plans.model import Plan, PlanProblem
from lockflight.policy.promotions.gate_input import GateInput, PartialInput
from lockflight.policy.releases.routes.advice import change_command
from lockflight.policy.releases.routes.hotfix import hotfix_approvals
from lockflight.policy.releases.routes.route import replacement_approvals
from lockflight.policy.rules.effective import accepted_change_types, allowed_attempts, normal_change_approvals
from lockflight.policy.rules.tightening import EmergencyTerms, emergency_terms
from lockflight.policy.targets.absence import service_in, why_change_has_ended

BACK_OUT_NOT_COVERED = Reason("BackOutNotCovered", "Rollback needs a change", Awaits.PEOPLE)
CHANGE_FOR_ANOTHER_RELEASE = Reason("ChangeForAnotherRelease", "Change for another release")
CHANGE_FOR_ANOTHER_ACTION = Reason("ChangeForAnotherAction", "Change for another action")
CHANGE_FOR_OTHER_ENVIRONMENTS = Reason("ChangeForOtherEnvironments", "Not covered by its change", Awaits.PEOPLE)
CHANGE_ENDED = Reason("ChangeEnded", "Change has ended")
ATTEMPTS_EXHAUSTED = Reason("AttemptsExhausted", "No attempts left")


def evaluate(inputs: GateInput, now: datetime) -> Verdict:
    """See docs/gates/changecontrol.md."""
    return _followed_change_ended(inputs) or _has_only_debts(inputs) or _under_change(inputs, now)


def _has_only_debts(inputs: GateInput) -> Verdict | None:
    """Deny a change that was restored only for its debts, also where none is required: it could skip a freeze."""
    change = inputs.change
    if change is None or change.debts_only is None:
        return None
    return _refused(inputs, reasons.APPROVAL_USED, f"change {change.metadata.name} was only restored for what it owes")


def _refused(inputs: GateInput, reason: str, problem: str, advice: str = "create another change") -> Verdict:
    """Return a denial, with the step to raise another change."""
    return denied(reason, f"{problem}: {advice}", _raising(inputs))


def _raising(inputs: GateInput) -> NextStep:
    """Return the step to raise a change: for this environment or, if it needs none, for the one that this leads to."""
    request = inputs.request
    if inputs.effective.spec.change_control is None:
        named = (
            inputs.objects.followed_change.spec.environments
            if inputs.objects.followed_change
            else sorted(inputs.objects.production_environments)
        )
        request = replace(request, environment=next(iter(named), "ENVIRONMENT"))
    raising = raise_change(request, inputs.release.spec.application)
    if inputs.removal:
        return raising
    # Each cluster is judged alone, and without a plan, Helm's history may not have been read.
    is_here = request.environment == inputs.effective.name
    is_known = is_here and not inputs.environment.clusters and isinstance(inputs.observed.plan, Plan)
    strategy = advised_strategy([reversal_of(inputs)]) if is_known else None
    return raising.with_fields(command=change_command(inputs.release, request.environment, strategy))


def not_covered(s: PartialInput, cover: BackOut) -> Verdict:
    """Return the verdict on a rollback or an uninstall that the change of the deployment does not cover."""
    request, application = s.request, s.release.spec.application if s.release else "APPLICATION"
    if request.action is Action.REMOVE or request.change is None:
        return waiting(BACK_OUT_NOT_COVERED, cover.message, raise_change(request, application))
    # A promotion keeps the change that it names, so another change needs another promotion, too.
    with_secrets = request.promotion is not None and request.promotion.spec.earlier_secrets
    values = " --current-values" if request.current_values else " --earlier-secrets" if with_secrets else ""
    again = step(
        StepAction.RAISE_CHANGE,
        REQUESTER,
        f"order the rollback to {request.release} in {request.environment} again, with a change of its own",
        request.subject,
        command=(
            f"lockflight -n {request.stack} rollback {application} --env {request.environment} --to {request.release}"
            f"{values} --reason WHY --assessment RISK --security-impact IMPACT"
        ),
    )
    return waiting(BACK_OUT_NOT_COVERED, cover.message, again)


def _under_change(inputs: GateInput, now: datetime) -> Verdict:
    control = inputs.effective.spec.change_control
    if control is None:
        return not_applicable("this environment does not require a change")
    changes = inputs.objects.changes
    if not changes:
        return _no_change(inputs)
    if len(changes) > 1:
        return _ambiguous(inputs.request, changes)
    change = changes[0]
    if not inputs.removal and (left := why_change_has_ended(change, service_in(inputs), inputs.effective.name)):
        return _refused(inputs, CHANGE_ENDED, left, "to bring it back, create another change")
    rollback = back_out(inputs, now)
    if rollback is not None and rollback.covered:
        return passed(rollback.message, reasons.BACK_OUT, rollback.until)
    wrong_change = _wrong_change(inputs, change, control)
    if wrong_change is not None and rollback is not None:
        return not_covered(inputs, rollback)
    if wrong_change is not None:
        is_foreign = wrong_change.reason == CHANGE_FOR_ANOTHER_RELEASE and _is_only_tried(inputs, change)
        return _no_change(inputs) if is_foreign else wrong_change
    used_up = _used_up(inputs, change, allowed_attempts(control))
    if used_up is not None:
        return _no_change(inputs) if _is_only_tried(inputs, change) else used_up
    change = _with_its_pauses(inputs, change)
    if change.spec.type is ChangeType.STANDARD:
        return _pre_approved(inputs, change, now)
    if control.normal is None:
        name = inputs.effective.name
        message = f"environment {name} does not accept normal changes: its spec.changeControl.normal is not set"
        edit = edit_environment_command(inputs.stack, name)
        repair = platform_repairs(inputs.request, f"say who approves normal changes in {name}", edit)
        return denied(reasons.CHANGE_TYPE_NOT_ALLOWED, message, repair)
    emergency = emergency_terms(control) if change.is_emergency else None
    refusal = refuse_emergency(change, inputs.effective.name, emergency, now) if emergency is not None else None
    return refusal or _approved(inputs, change, control.normal, now, emergency)


def _with_its_pauses(inputs: GateInput, change: ChangeRequest) -> ChangeRequest:
    if not _is_planned_work(inputs, change):
        return without_inherited_pauses(change)
    return as_it_stops(change, inputs.stack, inputs.effective.name, inputs.observed.adverse_events)


def _is_planned_work(inputs: GateInput, change: ChangeRequest) -> bool:
    return not inputs.rollback and not change.is_emergency


def _is_only_tried(inputs: GateInput, change: ChangeRequest) -> bool:
    """Whether the promotion is a rollback that names no change, and ``change`` is that of an earlier deployment.

    The operator has only chosen it because it might cover the rollback. If it does not, the rollback waits for a change
    of its own, and is not denied.
    """
    names_change = inputs.request.change is not None or inputs.request.status.change is not None
    is_used = inputs.effective.name in used_environments(change)
    return inputs.rollback and is_used and not names_change and inputs.request.promotion is not None


def _followed_change_ended(inputs: GateInput) -> Verdict | None:
    """End an automatic promotion to a test environment if the change that set it off has ended."""
    promotion, change = inputs.request.promotion, inputs.objects.followed_change
    follows = promotion.spec.follows if promotion and inputs.request.only_follows else None
    if follows is None or inputs.request.change or inputs.request.has_begun:
        return None
    if change is None or change.spec.cancel is not None or change.metadata.deletion_timestamp is not None:
        problem = f"it follows change {follows.change}, which was canceled or deleted"
        return _refused(inputs, CHANGE_ENDED, problem)
    return _ended(inputs, change)


def _no_change(inputs: GateInput) -> Verdict:
    request = inputs.request
    if request.change is None:
        message = f"there is no open change for {request.release} in {request.environment}"
        return waiting(reasons.NO_MATCHING_CHANGE, message, _raising(inputs))
    name, stack = request.change.name, request.stack
    message = f"spec.changeRequestRef: change {name} does not exist in {stack}: create it, or promote under another"
    if request.promotion is None:
        return waiting(reasons.CHANGE_MISSING, message, _raising(inputs))
    # It is no dead end, because a GitOps tool may create the change after its promotion.
    promotion = request.subject
    if request.action is Action.DEPLOY and request.change.namespace in (None, stack):
        raising = _raising(inputs)
        named = raising.with_fields(
            what=f"raise change {name}, or else abort {promotion.name}",
            command=f"{raising.command} --name {name}",
            kubectl=create_change(stack, request.release, request.environment, {}, name=name),
        )
        return waiting(reasons.CHANGE_MISSING, message, named)
    repair = abort_step(request, promotion.name, f"create change {name}, or else abort {promotion.name}")
    return waiting(reasons.CHANGE_MISSING, message, repair)


def _ambiguous(request: Request, changes: Sequence[ChangeRequest]) -> Verdict:
    names = ", ".join(sorted(change.metadata.name for change in changes))
    message = f"several changes match ({names}): cancel all but one, or promote again with --change CHANGE"
    any_change = StepObject.model_construct(kind="ChangeRequest", namespace=request.stack, name="CHANGE")
    cancel = cancel_step(any_change, None)
    choice = cancel.with_fields(what="cancel the changes that do not apply", object=request.subject)
    return waiting(reasons.AMBIGUOUS_CHANGE, message, choice)


def _wrong_change(inputs: GateInput, change: ChangeRequest, control: ChangeControl) -> Verdict | None:
    """Return a verdict if this change cannot permit the promotion, regardless of its approvals."""
    name, environment, spec = change.metadata.name, inputs.effective.name, change.spec
    if spec.release != inputs.release.metadata.name:
        problem = f"change {name} is for {spec.release or 'no release'}, not for {inputs.release.metadata.name}"
        return _refused(inputs, CHANGE_FOR_ANOTHER_RELEASE, problem)
    if spec.removes is not inputs.removal:
        mismatch = "only permits a removal" if spec.removes else "does not permit a removal (action: Remove)"
        return _refused(inputs, CHANGE_FOR_ANOTHER_ACTION, f"change {name} {mismatch}")
    if spec.removal != inputs.request.removal:
        problem = f"change {name} permits another kind of removal (spec.removal)"
        return _refused(inputs, CHANGE_FOR_ANOTHER_ACTION, problem)
    if environment not in spec.environments:
        return _for_other_environments(inputs, change)
    is_ordinary = spec.type is ChangeType.NORMAL and spec.hotfix is None and spec.replaces is None
    if inputs.adopts and not is_ordinary:
        problem = f"an adoption needs an ordinary normal change, which {name} is not"
        return _refused(inputs, reasons.CHANGE_TYPE_NOT_ALLOWED, problem)
    accepted = accepted_change_types(control)
    if spec.type not in accepted:
        allowed = ", ".join(accepted) or "none, because its spec.changeControl has no approvals"
        problem = f"change {name} has type {spec.type}, but {environment} accepts {allowed}"
        return _refused(inputs, reasons.CHANGE_TYPE_NOT_ALLOWED, problem)
    if spec.cancel is not None:
        return _refused(inputs, CHANGE_ENDED, f"change {name} was canceled ({spec.cancel.reason})")
    if change.metadata.deletion_timestamp is not None:
        return _refused(inputs, CHANGE_ENDED, f"change {name} is being deleted")
    ended = _ended(inputs, change)
    if ended is not None:
        return ended
    if change.metadata.creator is None:
        # Without the creator, nobody can tell whether the approvers are independent.
        message = (
            f"it was not recorded who created change {name}: the platform team installs the admission policies, then "
            "create the change again"
        )
        what = "install the admission policies, after which the change is raised again"
        return waiting(reasons.CREATOR_UNKNOWN, message, platform_repairs(inputs.request, what))
    if lacks_submission(change, inputs.observed.rights.persons):
        # Also required for standard changes: a person has to be responsible.
        message = (
            f"change {name} was created by {change.metadata.creator}, which may be a program: a person has to submit it"
        )
        return waiting(reasons.NOT_SUBMITTED, message, submit_step(change)).behind(change)
    return None


def _for_other_environments(inputs: GateInput, change: ChangeRequest) -> Verdict:
    """Wait for a change that names this environment. A used one is not edited, which would void its approvals."""
    environment, named = inputs.effective.name, change.spec.environments
    message = (
        f"change {change.metadata.name} is for {', '.join(named)}: add {environment} to its spec.environments, or "
        "create another change"
    )
    adding = patching_step(change, f"add {environment} to spec.environments", {"environments": [*named, environment]})
    return waiting(CHANGE_FOR_OTHER_ENVIRONMENTS, message, _raising(inputs) if change.status.used_by else adding)


def _pre_approved(inputs: GateInput, change: ChangeRequest, now: datetime) -> Verdict:
    """Accept a standard change unless somebody objects. Gate StandardPattern checks it against its pattern."""
    name = change.metadata.name
    ballot = change_approvals_for_target(inputs, change, (), change.status.plan_digest)
    count = ballot.count(inputs.observed.rights, now)
    if count.rejected_by:
        return _rejected(inputs, change, count.rejected_by)
    if (paused := _paused(inputs, change, count)) is not None:
        return paused
    ref = change.spec.standard_change_ref
    verdict = passed(
        f"change {name} is pre-approved by standard change {ref.name if ref else '?'}: see gate StandardPattern"
    )
    return replace(verdict, conditions=count.conditions)


def _rejected(inputs: GateInput, change: ChangeRequest, by: str) -> Verdict:
    rejection = f"change {change.metadata.name} was rejected by {by}{quoted_objection(change)}"
    return _refused(inputs, reasons.CHANGE_REJECTED, rejection, "create another change that answers the objection")


def _paused(inputs: GateInput, change: ChangeRequest, count: Count) -> Verdict | None:
    """Return a verdict if somebody has said "not yet" to a change that has its approvals, or to another one."""
    if count.unmet:
        return _condition_unmet(change, count)
    return held_or_deferred(change) if _is_planned_work(inputs, change) else None


def _condition_unmet(change: ChangeRequest, count: Count) -> Verdict:
    name, roles = change.metadata.name, dict.fromkeys(each.role for each in count.unmet)
    if (obstacle := why_approval_is_useless(change)) is not None:
        message = f"the condition {list_conditions(count.unmet)} of change {name} cannot be confirmed yet: {obstacle}"
        field = "spec.schedule" if is_too_early(change.status) else "spec.rollbackPlan"
        proposal = next((each.proposal for each in change.status.missing_statements or () if each.proposal), None)
        return until_edited(change, reasons.CONDITION_UNMET, message, field_step(change, field, proposal)).behind(
            change
        )
    message = f"change {name} is approved under the condition {list_conditions(count.unmet)}"
    confirmations = (confirmation_step(change, role, count.unmet) for role in roles)
    return waiting(reasons.CONDITION_UNMET, message, *confirmations).behind(change)


def _ended(inputs: GateInput, change: ChangeRequest) -> Verdict | None:
    phase, name = change.status.phase, change.metadata.name
    if phase is None or not phase.ended:
        return None
    if phase is ChangePhase.EXPIRED and change.status.observed_generation != change.metadata.generation:
        # It has been edited since, so the operator will evaluate it again.
        return None
    if phase is ChangePhase.REJECTED and (entry := rejecting_entry(change)) and entry.by:
        return _rejected(inputs, change, f"{entry.by} for {entry.on_behalf_of}" if entry.on_behalf_of else entry.by)
    reason = {
        ChangePhase.REJECTED: reasons.CHANGE_REJECTED,
        ChangePhase.EXPIRED: reasons.APPROVAL_EXPIRED,
    }.get(phase, CHANGE_ENDED)
    refusal = _refused(inputs, reason, f"change {name} is {phase}")
    return refusal.opened_by(reschedule_step(change)) if has_outlived_its_schedule(change) else refusal


def _used_up(inputs: GateInput, change: ChangeRequest, attempts: int) -> Verdict | None:
    environment, own = inputs.effective.name, inputs.request.own_uids
    uses = current_uses(change, inputs.objects.upstream_promotions)
    other_uses = [u for u in uses if u.environment == environment and u.promotion_uid not in own]
    name = change.metadata.name
    if any(use.finished for use in other_uses):
        problem = f"another promotion to {environment} already succeeded under change {name}"
        return _refused(inputs, reasons.APPROVAL_USED, problem)
    if not inputs.rollback and not inputs.removal and any(use.unhealthy for use in other_uses):
        problem = f"the release failed its watch period in {environment} under change {name}"
        return _refused(inputs, reasons.APPROVAL_USED, problem)
    if len(other_uses) >= attempts:
        problem = f"change {name} has been used for {len(other_uses)} promotions, and {attempts} are allowed"
        return _refused(inputs, ATTEMPTS_EXHAUSTED, problem)
    return None


def _approved(
    inputs: GateInput,
    change: ChangeRequest,
    rule: NormalChange,
    now: datetime,
    emergency: EmergencyTerms | None,
) -> Verdict:
    name, status, plan = change.metadata.name, change.status, inputs.observed.plan
    environment = inputs.effective.name
    needs_risk = emergency is None and inputs.request.action is not Action.REMOVE
    if not isinstance(plan, Plan) or (needs_risk and isinstance(inputs.observed.running_footprints, PlanProblem)):
        unknown, cause = "it is not known what runs there, so the risk is unknown", reasons.RISK
        if not isinstance(plan, Plan):
            unknown, cause = "there is no plan that people could approve", reasons.BINDING
        missing = plan_missing(inputs, f"{unknown}: see gate {cause}", follows_from=cause)
        return _taken_back(inputs, change, rule, emergency, now) or missing
    if any(each.environment == environment and each.base is not None for each in status.plans):
        # An approval that the operator has not seen yet was given for the risk in the status, too.
        change = change.with_fields(status=status.with_fields(observed=observed_approvals(change, now)))
    # Approvals count only if the plan that people saw is what would be applied now.
    plans = {each.environment: each for each in status.plans}
    whole_change = inputs.objects.bulk_change or change
    is_whole = status.plan_digest == change_digest(whole_change.status.plans)
    is_current = is_whole and _is_current(plans.get(environment), plan, inputs)
    count = _count_approvals(inputs, change, rule, emergency, status.plan_digest if is_current else None, now)
    if count.rejected_by:
        return _rejected(inputs, change, count.rejected_by)
    if _only_plan_has_changed(inputs, change, is_current=is_current):
        return _plan_changed(change, count, is_planned=status.plan_digest is not None and environment in plans)
    lacking = _lacks_approvals(inputs, change, count) or _lacks_approvals_elsewhere(inputs, change)
    if (closed := lacking or _paused(inputs, change, count)) is not None:
        return closed
    until = f", until {local_or_utc(count.until, zone_name(inputs.objects.calendar))}" if count.until else ""
    verdict = passed(f"change {name} is approved by {', '.join(count.people)}{until}", retry_at=count.until)
    return replace(verdict, approvals=count.counted, conditions=count.conditions)


def _only_plan_has_changed(inputs: GateInput, change: ChangeRequest, *, is_current: bool) -> bool:
    """Whether the approvals are for another plan, and nobody has objected to a deployment that is under way.

    The difference matters once a deployment has begun: a new plan does not revoke it, but an objection does.
    """
    last = _last_approval_of_start(inputs)
    if last is None:
        return not is_current
    if _has_objection_since(change, last):
        return False
    return not is_current or change.status.approvals[last].plan_digest != change.status.plan_digest


def _taken_back(
    inputs: GateInput, change: ChangeRequest, rule: NormalChange, emergency: EmergencyTerms | None, now: datetime
) -> Verdict | None:
    """Return a verdict if an objection revokes a deployment that is under way, while no new plan can be made."""
    last, entries = _last_approval_of_start(inputs), change.status.approvals
    if last is None or not _has_objection_since(change, last):
        return None
    began_with = entries[last].plan_digest if last < len(entries) else None
    count = _count_approvals(inputs, change, rule, emergency, change.status.plan_digest or began_with, now)
    if count.rejected_by:
        return _rejected(inputs, change, count.rejected_by)
    return _lacks_approvals(inputs, change, count) or _paused(inputs, change, count)


def _last_approval_of_start(inputs: GateInput) -> int | None:
    """The index of the last approval that has permitted the deployment, if that is under way."""
    status = inputs.request.status
    counted = status.authorization.approvals if status.authorization else None
    return max(each.index for each in counted) if counted and status.is_executing else None


def _has_objection_since(change: ChangeRequest, index: int) -> bool:
    """Whether somebody has edited the change after that approval, or has written anything but a plain approval."""
    entries = change.status.approvals
    is_edited = index >= len(entries) or entries[index].generation != change.metadata.generation
    return is_edited or any(each.decision != "Approved" or condition_of(each) for each in entries[index + 1 :])


def _count_approvals(
    inputs: GateInput,
    change: ChangeRequest,
    rule: NormalChange,
    emergency: EmergencyTerms | None,
    plan_digest: str | None,
    now: datetime,
) -> Count:
    """Count against today's risk in this environment, unless the change was used here already."""
    environment = inputs.effective.name
    already_used = environment in used_environments(change)
    risk = effective_risk(change, {} if already_used else {environment: target_risk(inputs).level})
    normal = merge_role_counts(
        [
            normal_change_approvals(rule, risk),
            hotfix_approvals(change, [inputs.objects.calendar]),
            replacement_approvals(change, [inputs.effective]),
        ]
    )
    ballot = change_approvals_for_target(
        inputs,
        change,
        emergency.approvals if emergency is not None else normal,
        plan_digest,
        risk=risk,
        base=change_base(change.status.plans, {} if already_used else {environment: running_base(inputs)}),
        now=now,
    )
    return count_without_ratifiers(change, ballot, inputs.observed.rights, now)


def _not_counted(count: Count) -> str:
    return f"; not counted: {', '.join(count.ignored)}" if count.ignored else ""


def _plan_changed(change: ChangeRequest, count: Count, *, is_planned: bool) -> Verdict:
    name = change.metadata.name
    message = (
        f"what would be applied has changed since change {name} was last planned, or its rules have, or a check "
        f"has failed: wait until the operator has updated its plan, then approve it again{_not_counted(count)}"
    )
    if change.status.approvals and not is_planned:
        message = (
            f"change {name} has no current plan: wait until the operator has planned it again; if the plan is the "
            "same, its approvals still count"
        )
    return waiting(reasons.PLAN_CHANGED, message, planning_step(change)).behind(change)


def _lacks_approvals(inputs: GateInput, change: ChangeRequest, count: Count) -> Verdict | None:
    name = change.metadata.name
    if count.expired:
        problem = f"the approvals of change {name} have expired{_not_counted(count)}"
        return _refused(inputs, reasons.APPROVAL_EXPIRED, problem)
    if count.lacks_only_conditions:
        return _condition_unmet(change, count)
    if count.complete:
        return None
    message = f"change {name} {count.shortfall}{why_ticket_falls_short(change, count.lacking)}"
    closed = _until_approved(inputs.objects.bulk_change or change, message, count.missing_counts())
    return replace(closed, roles=tuple(need.role for need in count.lacking))


def _until_approved(change: ChangeRequest, message: str, missing: Sequence[RoleCount]) -> Verdict:
    steps = [approval_step(change, need.role, need.count) for need in missing] or [planning_step(change)]
    return waiting(reasons.APPROVALS_MISSING, message, *steps).behind(change)


def _lacks_approvals_elsewhere(inputs: GateInput, change: ChangeRequest) -> Verdict | None:
    """A change for several stacks or environments is approved for all of them, or for none."""
    name, bulk_change = change.metadata.name, inputs.objects.bulk_change
    if bulk_change is not None:
        scope = f"bulk change {name} is not approved for all its stacks"
    elif len(change.spec.environments) > 1:
        scope = f"change {name} is not approved for all its environments"
    else:
        return None
    whole = bulk_change or change
    cause = why_not_approved(whole)
    return _until_approved(whole, f"{scope}: {cause}", whole.status.roles_asked) if cause is not None else None


def _is_current(approved: ChangePlan | None, plan: Plan, s: GateInput) -> bool:
    """Whether the change was planned with these objects, and in today's context: the rules and results of checks."""
    if approved is None or approved.digest != plan.digest:
        return False
    # A deployment that an earlier version began does not wait until its change has a context.
    began_without = approved.context is None and s.request.has_begun
    return began_without or s.observed.context in (None, approved.context)


GATE: Final = Gate(
    reasons.CHANGE_CONTROL,
    evaluate,
    stops_deployment=True,
    refuses_beforehand=Cause.CHANGE,
    no_obstacles=frozenset({reasons.APPROVALS_MISSING, reasons.PLAN_CHANGED, reasons.PLAN_MISSING}),
    opens_by=Opening.TIME_OR_PEOPLE,
    forecasts_from_status=True,
    may_open_during_tests=False,
    assume_done=assume_approved,
    bearings={reasons.CHANGE_REJECTED: Bearing.VOIDS_CHANGE},
)
