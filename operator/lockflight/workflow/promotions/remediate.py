"""Backs out a failed or aborted promotion, and reports what runs afterward.

It chooses a remediation: roll back to the last verified revisions, uninstall a first deployment, or hold everything for
a person. That choice is written to the status first, so that another process can continue after a crash.
"""

from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from typing import Final, Literal

from lockflight.api import reasons
from lockflight.api.common import STACK_LABEL, Tier, find
from lockflight.api.promotion import Action, ComponentStatus, Phase
from lockflight.api.running import RunningComponent
from lockflight.memory.places import current_work
from lockflight.policy.audit.due_entries import rollback_entry
from lockflight.policy.gates.start_decision import remediation
from lockflight.policy.history.revisions import helm_lock_message, newest_revision
from lockflight.policy.history.running_revisions import settled_revision
from lockflight.policy.history.targets import is_mixed
from lockflight.policy.history.way_back import WayBack, way_back
from lockflight.policy.plans.model import Plan, Revision, short_digest
from lockflight.policy.plans.one_way import describe_kept_fields
from lockflight.policy.promotions.canaries.progress import Goal
from lockflight.policy.promotions.progress import clusters_with_release
from lockflight.policy.promotions.pruning import describe_kept
from lockflight.policy.promotions.status_text import describe_components, join_names
from lockflight.policy.promotions.waves import describe_waves, end_waves, reopen_only_wave
from lockflight.ports.errors import RefusedError
from lockflight.ports.helm import HelmResult
from lockflight.workflow.promotions import canaries, external
from lockflight.workflow.promotions.failure_log import keep_failure_log
from lockflight.workflow.promotions.phases import end_run, progress_conditions
from lockflight.workflow.targets.deployers.deployers import deploy, halt_tools
from lockflight.workflow.targets.deployers.go_back import with_kept_fields
from lockflight.workflow.targets.deployers.interrupted import (
    expect_revision,
    find_interrupted,
    record_repeated_hooks,
    resuming,
    stop_hooks,
)
from lockflight.workflow.targets.deployers.prepare import reclaim_fields
from lockflight.workflow.targets.deployers.pruning import (
    find_donors,
    find_leftovers,
    plan_transfer,
    settle,
    takes_workloads,
    uninstall_component,
)
from lockflight.workflow.targets.deployers.replace import replace_for_rollback
from lockflight.workflow.targets.deployers.run import Failure, PlannedRun, Run, succeeded, with_causes
from lockflight.workflow.targets.deployers.start_problems import Awaited
from lockflight.workflow.targets.deployers.take_over import why_not_uninstall
from lockflight.workflow.targets.drift.what_runs import describe_what_runs, with_live_versions

Remediation = Literal["None", "Rollback", "Uninstall", "Hold"]
_OUTCOMES: Final[dict[Remediation, str]] = {
    "None": "nothing was changed",
    "Rollback": "every component is back at its last verified revision",
    "Uninstall": "uninstalled, because it was the first deployment",
    "Hold": "left as it is: a person has to decide",
}
_HELM_REMEDIATIONS: Final[tuple[Remediation, ...]] = ("Rollback", "Uninstall")
"""The remediations that run Helm."""
_HANDED_OVER: Final = "HandedOver"
"""The state of a component that was not applied, but has to get its objects back from another one."""


async def remediate(run: Run, failure: Failure | None) -> None:
    """Back out because of ``failure``, which is None if another process has begun the back-out.

    If the target namespace was deleted or does not belong to the stack anymore, nothing in it is changed. Raises
    PortError.
    """
    namespace = await run.deps.target.namespace(run.namespace)
    is_bound = namespace is not None and namespace.labels.get(STACK_LABEL) == run.promotion.metadata.namespace
    deleted = namespace is None or namespace.terminating
    failure = failure or _recorded_failure(run)
    if deleted:
        is_bound = False
        # What Helm or the plan say then is only a consequence.
        failure = Failure(_namespace_deleted_message(run), failure.aborted, "The target namespace was deleted")
    if is_bound:
        run.revisions = await run.history()
    remediation = run.status.execution.remediation if run.status.execution else None
    if remediation is None:
        remediation, failure = await _decide_and_record(run, failure, is_bound=is_bound)
    if not is_bound:
        # If another process had begun to back out, it is unknown how far it got.
        remediation = "Hold" if remediation in _HELM_REMEDIATIONS else remediation
        await _finish_remediation(run, failure, remediation, [], deleted=deleted, kept=describe_kept([]))
        return
    if remediation in _HELM_REMEDIATIONS:
        entry = rollback_entry(run.promotion, remediation, failure.message)
        await run.deps.audit.seal(run.promotion.metadata.namespace, entry)
    kept: list[str] = []
    problems = await _carry_out(run, remediation, kept)
    # An urgent promotion must not wait for a pod on a lost node. Its own hooks wait for their earlier runs.
    if failure.aborted and not _gives_way(run, failure):
        await stop_hooks(run)
    if problems and await _is_namespace_deleted(run):
        deleted, problems = True, [_namespace_deleted_message(run)]
    elif remediation != "None":
        problems += await _note_what_is_left(run, remediation, has_problems=bool(problems))
    await _finish_remediation(run, failure, remediation, problems, deleted=deleted, kept=describe_kept(kept))


async def _decide_and_record(run: Run, failure: Failure, *, is_bound: bool) -> tuple[Remediation, Failure]:
    """Choose the remediation, and write that intent. The failure that is returned says if there is no way back."""
    if is_bound and not _gives_way(run, failure):
        await keep_failure_log(run)
    way = way_back(run.target_history, undoing={run.promotion.metadata.uid})
    remediation: Remediation = "Hold"
    if is_bound and not _gives_way(run, failure):
        components = await _with_donors(run, way)
        remediation = _choose_remediation(run, way, components)
        if remediation == "Rollback":
            run.status = run.status.with_fields(components=components)
    is_about_others = run.release is not None and way.irreversible != run.release.metadata.name
    if remediation == "Hold" and way.obstacle and is_about_others and run.promotion.spec.action is Action.DEPLOY:
        no_way = f"there is no way back to what was last verified: {way.obstacle}"
        failure = replace(failure, message=f"{failure.message}; {no_way}")
    if remediation in _HELM_REMEDIATIONS:
        run.status = run.status.with_fields(waves=reopen_only_wave(run.status.waves))
    await _write_intent(run, failure, remediation)
    return remediation, failure


async def _carry_out(run: Run, remediation: Remediation, kept: list[str]) -> list[str]:
    """Change the target namespace. Returns the problems, and adds the objects that keep their data to ``kept``."""
    if remediation == "Rollback":
        await canaries.begin_to_stop(run)
    if run.effective is None or run.effective.spec.tier is Tier.PRODUCTION:
        # The way back from a failure in production is an incident, too.
        current_work().hurry()
    async with run.slot() if remediation in _HELM_REMEDIATIONS else nullcontext():
        problems = await _remediate_components(run, remediation, kept)
    if remediation == "Hold" or problems:
        problems += await _halt_tools(run, remediation)
        problems += await canaries.settle(run, Goal.STOP)
    elif remediation == "Rollback":
        problems = await canaries.settle(run, Goal.RETURN)
    problems += await _settle_objects(run, kept, is_back=remediation in _HELM_REMEDIATIONS and not problems)
    return problems


async def _is_namespace_deleted(run: Run) -> bool:
    namespace = await run.deps.target.namespace(run.namespace)
    return namespace is None or namespace.terminating


async def _note_what_is_left(run: Run, remediation: Remediation, *, has_problems: bool) -> list[str]:
    """Put what runs now into the status. Returns what people have to know about it."""
    is_whole = run.status.deployed_at is not None if remediation == "Hold" else not has_problems
    left = tuple([await with_live_versions(run, each) for each in await _read_what_is_left(run, is_whole=is_whole)])
    run.status = run.status.with_fields(left=left or None)
    has_failed_to_return = has_problems or run.promotion.spec.action is Action.ROLLBACK
    notes = [*await _describe_what_is_left(run, left, in_any_case=has_failed_to_return)]
    if remediation == "Hold" and (leftovers := await find_leftovers(run)):
        notes.append(f"still there from an earlier release: {join_names(leftovers, 6)}")
    return notes


async def _with_donors(run: Run, way: WayBack) -> tuple[ComponentStatus, ...]:
    """Return the components, plus the Helm releases from which one of them has taken over objects."""
    rows = {row.helm_release: row for row in run.status.components}
    for donor in await find_donors(run, way.revisions):
        name = donor.helm_release
        if name not in rows:
            # A component may have kept its name, and got another Helm release.
            label = f"former-{name}" if any(row.name == name for row in rows.values()) else name
            rows[name] = ComponentStatus(
                name=label, helm_release=name, previous_revision=donor.revision, state="Pending"
            )
        if not any(_made_by_this_promotion(run, each) for each in run.revisions if each.helm_release == name):
            rows[name] = rows[name].with_fields(state=_HANDED_OVER)
    return tuple(rows.values())


async def _settle_objects(run: Run, kept: list[str], *, is_back: bool) -> list[str]:
    """Delete what only the failed release had, if the earlier release ``is_back``. Returns the problems."""
    try:
        kept += await settle(run, deletes=is_back)
    except RefusedError as error:
        return [run.shown(f"could not delete what only this release has: {error}")] if is_back else []
    return []


async def _read_what_is_left(run: Run, *, is_whole: bool) -> tuple[RunningComponent, ...]:
    """What runs now. Beside a release that ``is_whole``, verified components that are not planned do not count."""
    run.revisions = await run.history()
    planned = {each.helm_release for each in run.status.components}
    running = run.target_history.running(unverified={run.promotion.metadata.uid})
    left = tuple(each for each in running if each.helm_release in planned or not (each.verified and is_whole))
    environment = run.gate_input.environment if run.gate_input is not None else None
    handovers = environment.handovers_in(run.namespace) if environment is not None else ()
    kept = {each.helm_release for handover in handovers for each in handover.kept_running or ()}
    # What has returned to how it was handed over is still not managed here.
    return tuple(each for each in left if not (each.verified and each.helm_release in kept))


async def _describe_what_is_left(run: Run, left: tuple[RunningComponent, ...], *, in_any_case: bool) -> list[str]:
    """What runs of each component, if they differ or if the way back has failed."""
    account = await describe_what_runs(run) if in_any_case else describe_components(left)
    if is_mixed(left):
        return [f"different releases run now: {account}"]
    return [f"what runs now: {account}"] if in_any_case else []


def _gives_way(run: Run, failure: Failure) -> bool:
    """Whether the promotion only ends because an urgent one is about to replace its release."""
    return failure.aborted and bool(run.running.gives_way_to) and not run.promotion.spec.abort


def _namespace_deleted_message(run: Run) -> str:
    return (
        f"the target namespace {run.namespace} was deleted during the deployment: have the platform team create "
        "it again, then promote the release again"
    )


def _recorded_failure(run: Run) -> Failure:
    """The failure that another process wrote before it began to back out."""
    succeeded = find(run.status.conditions, reasons.SUCCEEDED)
    if succeeded is None:
        return Failure("the operator was restarted during the rollback")
    return Failure(succeeded.message, aborted=succeeded.reason == reasons.ABORTING)


def _choose_remediation(run: Run, way: WayBack, rows: Sequence[ComponentStatus]) -> Remediation:
    if len(clusters_with_release(run.status.waves)) == len(run.status.waves) > 1:
        # A verification by others failed. It is about all clusters, so a person decides about all of them.
        return "Hold"
    if any(row.authorized_at is not None for row in run.status.steps):
        # Helm cannot undo external steps, and half of a bundle must not be rolled back.
        return "Hold"
    has_replaced = any(component.replaced for component in run.status.components)
    if not has_replaced and not any(_made_by_this_promotion(run, r) or _is_own_rollback(run, r) for r in run.revisions):
        return "None"
    if run.promotion.spec.action is Action.ROLLBACK:
        # After a failed rollback, a person decides.
        return "Hold"
    if isinstance(run, PlannedRun):
        return remediation(run.change, run.effective, run.planned.plan, rows, way)
    if run.release is None or run.effective is None:
        # Without them, it is unknown whether the release is reversible.
        return "Hold"
    if run.release.spec.irreversible():
        return "Hold"
    return remediation(run.change, run.effective, Plan(run.namespace, (), ""), rows, way)


def _made_by_this_promotion(run: Run, revision: Revision) -> bool:
    """Whether this promotion created the revision under its current plan."""
    plan = run.promotion.status.plan
    return (
        revision.promotion_uid == run.promotion.metadata.uid
        and plan is not None
        and revision.plan == short_digest(plan.digest)
    )


def _is_own_rollback(run: Run, revision: Revision) -> bool:
    """Whether this promotion created the revision by a rollback, which copies the labels of an earlier promotion."""
    return (
        run.promotion.spec.action is Action.ROLLBACK
        and bool(revision.promotion_uid)
        and any(
            c.helm_release == revision.helm_release and revision.revision in c.numbers for c in run.status.components
        )
    )


async def _halt_tools(run: Run, remediation: Remediation) -> list[str]:
    """Keep Argo CD and Flux from applying later what is about to be recorded as failed. Returns what was done."""
    if not any(revision.tool for revision in run.revisions):
        return []
    run.revisions = await run.history()
    messages = []
    for each in run.status.components:
        await run.fence()
        returns_to = each.previous_revision if remediation == "Rollback" else 0
        messages.append(await halt_tools(run.deps, run.component(each.helm_release), returns_to))
    return list(filter(None, messages))


async def _write_intent(run: Run, failure: Failure, remediation: Remediation) -> None:
    """Write what is about to be done and why, so that another process can continue."""
    status, generation = run.status, run.promotion.metadata.generation
    reason, now = reasons.ABORTING if failure.aborted else reasons.ROLLING_BACK, run.deps.clock.now()
    execution = (
        status.execution.with_fields(remediation=remediation, failure=failure.summary) if status.execution else None
    )
    status = external.close_open_step(status, failure.message, now, generation=generation)
    conditions = progress_conditions(status, None, reason, failure.message, generation=generation, now=now)
    await run.save(status.with_fields(execution=execution, conditions=conditions))


async def _remediate_components(run: Run, remediation: Remediation, kept: list[str]) -> list[str]:
    """Back out all components, the last first, and clear locks of interrupted Helm actions. Returns the problems."""
    problems: list[str] = []
    rows = list(reversed(run.status.components))
    if remediation == "Rollback":
        # The pods of a workload that goes back to another component use the new one's objects until then.
        last = [row for row in rows if not row.previous_revision and await takes_workloads(run, row.helm_release)]
        rows.sort(key=lambda row: row in last)
    for row in rows:
        last_revision = newest_revision(run.revisions, row.helm_release)
        if last_revision is not None and last_revision.status.pending and last_revision.promotion_uid:
            await run.clear_lock(last_revision)
        if remediation in _HELM_REMEDIATIONS and last_revision is not None:
            problem = await _remediate_component(run, row, last_revision, kept)
            problems += [problem] if problem else []
        elif remediation in _HELM_REMEDIATIONS and row.revision and not row.previous_revision:
            # Another process has uninstalled it, and was stopped before it could write that.
            run.note(row.name, "RolledBack", revision=0, message="")
    return problems


async def _remediate_component(run: Run, row: ComponentStatus, last_revision: Revision, kept: list[str]) -> str | None:
    """Back out one component. Returns the problem, or None."""
    revisions = [r for r in run.revisions if r.helm_release == row.helm_release]
    is_earlier_release = bool(last_revision.promotion_uid) and not _made_by_this_promotion(run, last_revision)
    is_back = is_earlier_release and settled_revision(revisions, row.helm_release) is not None
    if is_back and last_revision.revision in row.numbers:
        if row.state != "RolledBack":
            # Another process has rolled it back, and was stopped before it could write that.
            run.note(row.name, "RolledBack", revision=last_revision.revision, message="")
        return None
    has_applied = any(_made_by_this_promotion(run, r) for r in revisions)
    is_touched = has_applied or bool(row.replaced) or row.state == _HANDED_OVER
    if not is_touched and not _is_left_from_earlier_failure(row, revisions, last_revision):
        # The promotion did not get to this component.
        return None
    if not last_revision.promotion_uid:
        if last_revision.status.pending:
            return helm_lock_message(last_revision, run.namespace)
        return (
            f"revision {last_revision.revision} of {row.helm_release} was not created by Lockflight and is left as "
            "it is"
        )
    if has_applied and is_back:
        # An older operator, which did not record the number, has rolled it back.
        return None
    if row.previous_revision == 0 and not all(_made_by_this_promotion(run, r) for r in revisions):
        return f"{row.helm_release} has no verified revision to roll back to and is left as it is"
    if row.previous_revision == 0 and (reason := await why_not_uninstall(run, revisions)):
        return reason
    return await _undo_component(run, row, kept)


async def _undo_component(run: Run, row: ComponentStatus, kept: list[str]) -> str | None:
    """Roll it back, or uninstall it if it has no earlier revision. Returns the problem, or None."""
    clock = run.deps.clock
    await run.fence()
    started_at = clock.now()
    if row.previous_revision == 0:
        action, description = "uninstall", f"uninstall of {row.helm_release}"
        removal = uninstall_component(run, run.component(row.helm_release), kept)
        result = await with_causes(run, Awaited(run.namespace, row.helm_release, "delete"), removal)
        await record_repeated_hooks(run, row.helm_release, result.repeated_hooks)
    else:
        action, description = "rollback", f"rollback of {row.helm_release} to revision {row.previous_revision}"
        await reclaim_fields(
            run.deps, run.namespace, row.helm_release, run.revisions, run.effective, keeps_secrets=True
        )
        result = await _roll_back(run, row)
    result = run.timed(action, result, (clock.now() - started_at).total_seconds())
    is_done = succeeded(result)
    run.note(row.name, "RolledBack" if is_done else "Failed", revision=result.revision, message=result.message)
    return None if is_done else f"{description} failed: {result.message}"


def _is_left_from_earlier_failure(row: ComponentStatus, revisions: list[Revision], last_revision: Revision) -> bool:
    """Whether an earlier promotion left this component unverified. It goes back too, so that the bundle is whole."""
    verified = next((each for each in revisions if each.revision == row.previous_revision), None)
    if verified is None or not last_revision.promotion_uid:
        return False
    settled = settled_revision(revisions, row.helm_release)
    # A rollback copies the labels of the revision that it returns to.
    return settled is None or settled.promotion_uid != verified.promotion_uid


async def _roll_back(run: Run, status: ComponentStatus) -> HelmResult:
    rows = run.status.components
    targets = {row.helm_release: run.component(row.helm_release).revision(row.previous_revision) for row in rows}
    rollback = await with_kept_fields(run, status.helm_release, run.rollback_to(targets[status.helm_release]))
    interrupted = await find_interrupted(run, status.helm_release, rollback.revision)
    if interrupted is not None:
        rollback = await resuming(run, interrupted, rollback) or rollback
    await expect_revision(run, status.helm_release, rollback, interrupted)
    if not_replaced := await replace_for_rollback(run, status.helm_release, status.previous_revision):
        return not_replaced
    component = await plan_transfer(run, status.helm_release, rollback, targets.values())
    if isinstance(component, HelmResult):
        return component
    action = deploy(run.deps, component, run.effective, rollback, partial(run.record_tool, status.helm_release))
    result = await with_causes(run, Awaited(run.namespace, status.helm_release, "rollback"), action)
    await record_repeated_hooks(run, status.helm_release, result.repeated_hooks)
    return result


async def _finish_remediation(
    run: Run, failure: Failure, remediation: Remediation, problems: list[str], *, deleted: bool, kept: str
) -> None:
    taken_back = remediation != "Hold" and not problems
    # If clusters before this one keep the release, the promotion as a whole was not rolled back.
    waves = end_waves(run.status.waves, taken_back=taken_back)
    ended = Phase.ROLLED_BACK if taken_back and not clusters_with_release(waves) else Phase.FAILED
    phase = Phase.ABORTED if failure.aborted else ended
    # The message about a deleted namespace says what to do.
    outcome = "" if deleted else _OUTCOMES["Hold" if problems else remediation]
    if outcome == _OUTCOMES["Uninstall"] and (earlier := run.target_history.running()):
        outcome = f"the new components are uninstalled, and the earlier ones still run: {describe_components(earlier)}"
    clusters = describe_waves(run.promotion, waves)
    if remediation == "Hold" and _gives_way(run, failure):
        phase, outcome, clusters = Phase.SUPERSEDED, "the release stays deployed, but is not verified", ""
    kept_fields = describe_kept_fields(run.status)
    message = "; ".join(filter(None, [failure.message, *problems, outcome, kept, kept_fields, clusters]))
    run.status = run.status.with_fields(waves=waves)
    await end_run(run, phase, message)
