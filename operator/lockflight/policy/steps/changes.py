"""Builds the next steps that people take on a change, from its status.

For example, the requester has to add a rollback plan, the CAB has to approve, or a failed rollback has to be repeated.
"""

from collections.abc import Iterator, Sequence
from datetime import datetime

from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.consequences import ConsequenceKind
from lockflight.api.health import InterruptionCause
from lockflight.api.next_steps import DELIVERY_TEAM, NextStep, StepAction
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.policy.approvals.asked import asked_to_accept, asked_to_approve, asked_to_confirm
from lockflight.policy.approvals.asked_roles import DecisionRequest, roles_for_next_start, why_not_ready
from lockflight.policy.approvals.decision_steps import acceptance_step, approval_step, confirmation_step
from lockflight.policy.approvals.pauses import answer_steps, inherited_hold_steps, is_planned_work, unhold_step
from lockflight.policy.approvals.standing_rejections import standing_rejections
from lockflight.policy.changes.approval_reasons import steps_to_complete
from lockflight.policy.changes.covered_rollback import review_waits_until
from lockflight.policy.changes.dead_end_steps import cancel_step
from lockflight.policy.changes.edit_steps import (
    planning_step,
)
from lockflight.policy.changes.emergency_debts import (
    describe_refusal,
    environments_to_roll_back,
    owes_ratification,
    ratification_refused_by,
)
from lockflight.policy.changes.revisions import FAILURES, revisions_of
from lockflight.policy.common.commands import create_release_command
from lockflight.policy.common.steps import (
    step,
    under_way,
)
from lockflight.policy.history.helm import target_history
from lockflight.policy.history.soak_time import current_interruption
from lockflight.policy.promotions.progress import is_in_all_clusters
from lockflight.policy.releases.failed_evidence import failed_evidence
from lockflight.policy.releases.fixes.undone_text import (
    awaiting_acceptance,
    describe_undone,
)
from lockflight.policy.releases.routes.automatic import ReleaseInStack
from lockflight.policy.steps.deadlines import train_missed_by
from lockflight.policy.steps.destinations import own_changes, plans_what_runs, unused_in
from lockflight.policy.steps.objects import Objects


def steps_to_authorize(
    change: ChangeRequest, release: Release | None, promotions: Sequence[Promotion] = ()
) -> Iterator[NextStep]:
    """What the requester has to complete, and then the decisions that the change waits for."""
    status, name = change.status, change.metadata.name
    if status.observed_generation != change.metadata.generation or status.phase is None:
        yield planning_step(change)
        return
    if status.used_by and status.phase not in (ChangePhase.IMPLEMENT, ChangePhase.REVIEW):
        # A promotion records its use at once. For a few seconds, the rest of the status is from before its approval.
        yield under_way(f"the operator to record that change {name} is in use", change)
        return
    if release is None and change.spec.release and not (status.plan_digest or status.used_by):
        cancel = cancel_step(change, status.waits_for)
        yield cancel.with_fields(action=StepAction.REPAIR, what=f"create {change.spec.release}, or else {cancel.what}")
        return
    if change.spec.hold is not None and change.spec.cancel is None:
        yield unhold_step(change, f"it is on hold: {change.spec.hold.reason}")
    yield from steps_to_complete(change, promotions)
    if status.phase is not ChangePhase.REVIEW:
        yield from _pauses(change)
    yield from _decisions(change, release)
    yield from _rollbacks_after_refusal(change, release)
    if change.spec.activity is not None and change.spec.schedule is not None and status.phase is ChangePhase.SCHEDULED:
        what, start = f"the schedule of change {name}", change.spec.schedule.start
        yield step(StepAction.WAIT, None, what, change, why=status.waits_for, at=start)


def unused_twins(in_stack: ReleaseInStack, unused: Sequence[ChangeRequest]) -> list[NextStep]:
    """Return steps to cancel the ``unused`` changes whose release went live under another, such as an emergency."""
    why = f"{in_stack.release.metadata.name} has gone live under another change, so this one has nothing left to do"
    return [
        cancel_step(each, why)
        for each in own_changes(in_stack.release, unused)
        if all(_was_forestalled(each, name, in_stack) for name in unused_in(each))
    ]


def _was_forestalled(change: ChangeRequest, environment: str, in_stack: ReleaseInStack) -> bool:
    """Whether another change has already deployed this change's plan to the environment.

    A change that is younger than the deployment, or has another plan, is for new values, and still has work to do.
    """
    deployment_record = next((each for each in in_stack.release.status.environments if each.name == environment), None)
    created = change.metadata.creation_timestamp
    if (
        deployment_record is None
        or deployment_record.running_since is None
        or created is None
        or deployment_record.running_since <= created
    ):
        return False
    if any(use.promotion_uid == deployment_record.promotion_uid for use in change.status.used_by):
        return False
    return plans_what_runs(change, environment, in_stack)


def _pauses(change: ChangeRequest) -> Iterator[NextStep]:
    """Yield the steps that end holds and answer deferrals. An emergency only needs those while it lacks approvals."""
    if is_planned_work(change):
        yield from inherited_hold_steps(change)
    if is_planned_work(change) or change.status.roles_asked:
        yield from answer_steps(change)


def _decisions(change: ChangeRequest, release: Release | None) -> Iterator[NextStep]:
    status, not_ready = change.status, why_not_ready(change)
    # The end of a hold is an edit, which voids all that was decided meanwhile.
    would_be_void = bool(not_ready and change.spec.hold) or None

    def asked(decision: NextStep, request: DecisionRequest, **more: object) -> NextStep:
        return decision.with_fields(count=request.missing, barred=request.excluded, by=request.by, **more)

    confirmations = {each.role: each for each in asked_to_confirm(change, release)}
    for request in asked_to_approve(change, release):
        # Confirming a condition also approves. If that gives the one missing approval, no second step is needed.
        if request.role in confirmations and request.missing == 1 and not request.decided:
            continue
        ratifies = owes_ratification(change) and request.role not in roles_for_next_start(change)
        approval = approval_step(change, request.role, request.missing, ratifies=ratifies)
        why = approval.why or not_ready or _why_again(change, request) or status.waits_for
        if (missed := train_missed_by(change, release)) is not None:
            why = f"{why}; it is for a later train, because its lead time or its schedule rules out {missed.name}"
        yield asked(approval, request, why=why, later=bool(not_ready) or None)
    if status.train is not None and status.train.approve_from is not None:
        for need in status.roles_required:
            # An approval that is given now would expire, so the step has no command yet.
            yield approval_step(change, need.role, need.count).with_fields(
                why=status.waits_for,
                at=status.train.approve_from,
                later=bool(not_ready) or None,
                command=None,
                kubectl=None,
            )
    for request in confirmations.values():
        yield asked(
            confirmation_step(change, request.role, status.unmet_conditions or ()), request, later=would_be_void
        )
    losses = awaiting_acceptance(change)
    for request in asked_to_accept(change, release):
        why = f"{'; '.join(map(describe_undone, losses))}; otherwise, the team replaces the release"
        decision = acceptance_step(change, losses, request.role)
        yield asked(decision, request, why=why, kubectl=status.how_to_accept_loss, later=would_be_void)


def _why_again(change: ChangeRequest, request: DecisionRequest) -> str | None:
    """Return why the role has to approve again, if a new plan has voided all the approvals that do not count."""
    status = change.status
    void = [status.approvals[each.index] for each in status.uncounted_approvals or ()]
    plans = {each.former_plan: each.causes for each in revisions_of(change) if each.causes}
    if not void or any(each.plan_digest not in plans or each.plan_digest == status.plan_digest for each in void):
        return None
    causes = dict.fromkeys(cause for each in void for cause in plans[each.plan_digest])
    settings = ", ".join(each for each in causes if each != FAILURES)
    events = ["a failure or a rejection was reported for its release"] * (FAILURES in causes)
    events += [f"the settings of its environment changed ({settings})"] * bool(settings)
    people = ", ".join(dict.fromkeys(str(each.on_behalf_of or each.by) for each in void))
    return f"needs {request.missing} of {request.role} again: {' and '.join(events)} after the approval of {people}"


def with_news(why: str, release: Release | None) -> str:
    """Return ``why`` with the rejections and failed evidence of a release that is still live."""
    if release is None or any(each.rolled_back_at for each in release.status.environments):
        return why
    news = [each.with_reason for each in standing_rejections(release)]
    news += dict.fromkeys(f"evidence {each.type} has failed" for each in failed_evidence(release))
    ways = "if the release is at fault, the team rolls it back or releases a fix"
    return f"{why}; {'; '.join(news)}: {ways}" if news else why


def _rollbacks_after_refusal(change: ChangeRequest, release: Release | None) -> Iterator[NextStep]:
    """Yield the steps to roll back an emergency whose ratification, the approval afterward, was refused."""
    if release is None or (person := ratification_refused_by(change)) is None:
        return
    stack, application = release.metadata.namespace, release.spec.application
    for name in environments_to_roll_back(change, release):
        yield step(
            StepAction.REPAIR,
            DELIVERY_TEAM,
            f"roll back {release.metadata.name} in {name}, because its ratification was refused",
            change,
            why=describe_refusal(person, can_roll_back=True),
            command=f"lockflight -n {stack} rollback {application} --env {name} --reason WHY --assessment RISK",
        )


def after_crashes(change: ChangeRequest, release: Release) -> Iterator[NextStep]:
    """Yield the way back from a release that keeps crashing where the change has deployed it."""
    stack, name, application = release.metadata.namespace, release.metadata.name, release.spec.application
    deployed = {use.promotion_uid for use in change.status.used_by if not use.rollback}
    for record in (each for each in release.status.environments if each.running_since):
        interruption = current_interruption(record) if record.promotion_uid in deployed else None
        if interruption is None or interruption.cause is not InterruptionCause.CRASHING:
            continue
        what, command = f"release a fixed version of {application}", create_release_command(stack, application)
        if not release.spec.irreversible():
            what = f"roll back {name} in {record.name}, or {what}"
            command = f"lockflight -n {stack} rollback {application} --env {record.name} --reason WHY --assessment RISK"
        why = f"{name} keeps crashing in {record.name}; first find out whether the release is at fault"
        yield step(StepAction.REPAIR, DELIVERY_TEAM, what, change, why=why, command=command)


def rollbacks_to_repeat(change: ChangeRequest, release: Release, objects: Objects, now: datetime) -> Iterator[NextStep]:
    """Yield a step to repeat each failed rollback, while the change in Review still covers one."""
    until = review_waits_until(change)
    if until is None or now >= until:
        return
    deployed_to = {use.environment for use in change.status.used_by if not use.rollback}
    for use in (each for each in change.status.used_by if each.rollback and not each.finished):
        inputs = objects.planned(release, use.environment) if use.environment in deployed_to else None
        last = target_history(inputs).last_change() if inputs else None
        if last is None or last.metadata.uid != use.promotion_uid:
            continue
        # One that has only failed its verification has left nothing to roll back.
        if last.status.deployed_at is None or not is_in_all_clusters(last.status):
            yield step(
                StepAction.REPAIR,
                DELIVERY_TEAM,
                f"remove the cause of the failure, and roll back {release.metadata.name} in {use.environment} again",
                change,
                why=f"promotion {last.metadata.name} ended {last.status.phase}; the change still covers a rollback",
                command=_command_to_repeat(last, release, change),
            )


def rollbacks_elsewhere(change: ChangeRequest, now: datetime) -> list[NextStep]:
    """Return steps to roll back where the release still runs, after it was rolled back in another region."""
    until = review_waits_until(change)
    if until is None or now >= until:
        return []
    return [
        step(
            StepAction.REPAIR,
            DELIVERY_TEAM,
            f"roll back {each.release} in {each.environment}, too, if it has the same fault there",
            change,
            why=f"{each.message}; change {change.metadata.name} still covers that rollback",
            command=each.command,
            by=until,
        )
        for each in change.status.consequences or ()
        if each.kind is ConsequenceKind.STILL_RUNS
    ]


def unless_harmful(review: NextStep, rollbacks: Sequence[NextStep]) -> list[NextStep]:
    """Return the review step, postponed or dropped while ``rollbacks`` are pending, which a review would block."""
    if not rollbacks:
        return [review]
    return [review.with_fields(later=True)] if review.at is None else []


def _command_to_repeat(rollback: Promotion, release: Release, change: ChangeRequest) -> str:
    """Return the command that repeats a rollback. It names the release, because a part may be back already."""
    spec, stack, application = rollback.spec, release.metadata.namespace, release.spec.application
    command = f"lockflight -n {stack} rollback {application} --env {spec.environment_ref.name} --reason WHY"
    if spec.action is Action.ROLLBACK:
        command += f" --to {spec.release_ref.name} --change {change.metadata.name}"
    command += " --earlier-secrets" if spec.earlier_secrets else ""
    return f"{command} --current-values" if spec.current_values else command
