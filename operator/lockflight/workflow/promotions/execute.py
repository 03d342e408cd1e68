"""Executes a promotion whose gates are open: applies the components in order, verifies them, and finishes.

The status says in which ``Stage`` it is. A stage ends with a Failure, which is backed out; with a Pause, after which
the promotion is reconciled again; or with None, when the promotion has ended. After a crash, another process calls
``execute`` again, which continues from the status and from Helm's storage. ``run`` holds the state of one pass.
"""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from enum import StrEnum
from functools import partial

from lockflight.api import reasons
from lockflight.api.address import cluster_of, namespace_in
from lockflight.api.common import STACK_LABEL, parse_duration
from lockflight.api.deployer import tool_in
from lockflight.api.promotion import Action, Phase, Promotion, PromotionStatus
from lockflight.api.release import Release
from lockflight.memory.places import current_work
from lockflight.policy.common.commands import create_release_command
from lockflight.policy.history.revisions import (
    earlier_revisions,
    helm_lock_message,
    newest_revision,
    revision_for_charts,
    rollback_targets,
)
from lockflight.policy.history.running_revisions import settled_revision
from lockflight.policy.history.starting_point import describe_loss
from lockflight.policy.history.target_status import obsolete_helm_releases
from lockflight.policy.plans.approved_objects import DifferenceFromPlan
from lockflight.policy.plans.data_objects import allowed_deletions
from lockflight.policy.plans.model import PlannedComponent, Revision, short_digest
from lockflight.policy.plans.one_way import describe_kept_fields
from lockflight.policy.promotions.expected_duration import DEFAULT_TIMEOUT
from lockflight.policy.promotions.external_steps import external_verifications_passed, failed_verification
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, PartialInput, with_observed
from lockflight.policy.promotions.pause_between_clusters import may_skip_pause
from lockflight.policy.promotions.pruning import describe_kept
from lockflight.policy.promotions.status_text import no_tests_in
from lockflight.policy.promotions.waves import next_wave
from lockflight.policy.targets.drift.manifest_comparison import Drift
from lockflight.ports.deployer import Deployer, Rollback
from lockflight.ports.errors import RefusedError
from lockflight.ports.helm import HelmJob, HelmOutcome, HelmResult
from lockflight.ports.operator import Severity
from lockflight.workflow.audit import trail
from lockflight.workflow.gates.gatherer import Gathered
from lockflight.workflow.plans.rendering import comparable_objects
from lockflight.workflow.plans.rollback import unplanned_images
from lockflight.workflow.promotions import canaries, external, metrics
from lockflight.workflow.promotions.adopt import adopt
from lockflight.workflow.promotions.external import Pause
from lockflight.workflow.promotions.monitor import begin_watch, begin_watch_of_cluster
from lockflight.workflow.promotions.phases import enter_phase, finished_status, permission_revoked
from lockflight.workflow.promotions.remediate import remediate
from lockflight.workflow.promotions.remove import remove
from lockflight.workflow.promotions.verify import verification_rows, verify
from lockflight.workflow.promotions.waves import finish_cluster
from lockflight.workflow.releases.related_applications import verified_alongside
from lockflight.workflow.runtime.caches import helm_job
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.slots import LONG_SECONDS
from lockflight.workflow.runtime.state import RunningPromotion
from lockflight.workflow.targets.deployers.deployers import deployer_for
from lockflight.workflow.targets.deployers.go_back import with_kept_fields
from lockflight.workflow.targets.deployers.interrupted import (
    Interrupted,
    expect_revision,
    find_interrupted,
    record_repeated_hooks,
    resuming,
)
from lockflight.workflow.targets.deployers.prepare import approve_component, limit_secrets, reclaim_fields
from lockflight.workflow.targets.deployers.pruning import has_lost_objects, plan_transfer, prune, uninstall_component
from lockflight.workflow.targets.deployers.replace import (
    replace_for_rollback,
    replace_for_upgrade,
    replace_unbound_claims,
)
from lockflight.workflow.targets.deployers.run import (
    Failure,
    PlannedRun,
    Run,
    apply_options,
    seal_intent,
    stopped_before,
    succeeded,
    with_causes,
)
from lockflight.workflow.targets.deployers.start_problems import Awaited, awaited_refs
from lockflight.workflow.targets.deployers.take_over import take_over_objects
from lockflight.workflow.targets.drift.compare import compare_applied
from lockflight.workflow.targets.drift.replaced import find_replacement

_FIRST_INSTALLATION = 1


class Stage(StrEnum):
    """Where the execution of a promotion is."""

    REMOVING = "Removing"
    ADOPTING = "Adopting"
    BACKING_OUT = "BackingOut"
    APPLYING = "Applying"
    """The components in order, with the external steps between them."""
    FOLLOWING_CANARIES = "FollowingCanaries"
    TESTING = "Testing"
    """Helm tests and Jobs."""
    MEASURING = "Measuring"
    MEASURED = "Measured"
    """The verifications by metrics have a result."""
    REPORTED = "Reported"
    """The external verifications have a result."""


def stage_of(status: PromotionStatus) -> Stage:
    """The stage of a promotion in phase Deploying or Verifying."""
    if status.plan is not None and status.plan.removes:
        return Stage.REMOVING
    if status.adoption:
        return Stage.ADOPTING
    if status.execution is not None and status.execution.remediation is not None:
        return Stage.BACKING_OUT
    if status.phase is not Phase.VERIFYING:
        deployed = {each.name for each in status.components if each.state == "Deployed"}
        has_canary = any(each.component in deployed and not each.state.ended for each in status.canaries or ())
        return Stage.FOLLOWING_CANARIES if has_canary else Stage.APPLYING
    if failed_verification(status) is not None or external_verifications_passed(status):
        return Stage.REPORTED
    if metrics.has_analyses(status):
        return Stage.MEASURING if metrics.is_measuring(status) else Stage.MEASURED
    return Stage.TESTING


async def execute(
    deps: Deps, gathered: Gathered, promotion: Promotion, running: RunningPromotion, *, resumed: bool
) -> datetime | None:
    """Execute a promotion whose intent is written. ``resumed``: another process or pass began it.

    Returns when to continue at the latest if others have to act in between, else None. Raises PortError if the
    cluster does not answer; the execution is resumed later then.
    """
    return await _advance(_new_run(deps, gathered, promotion, running), gathered, resumed=resumed)


async def _advance(run: Run, gathered: Gathered, *, resumed: bool) -> datetime | None:
    result = await _run_stage(run, gathered, resumed=resumed)
    if isinstance(result, Failure):
        await remediate(run, result)
    elif result is not None:
        if (execution := run.status.execution) is not None and execution.interrupted_at is not None:
            # It has got past the error, so a later one gets the whole timeout again.
            await run.save(run.status.with_fields(execution=execution.with_fields(interrupted_at=None)))
        if isinstance(run, PlannedRun) and run.canary_rounds is not None:
            # A canary is looked at every few seconds, which is too often to read and plan everything again.
            run.running.continuation = partial(_continue, run, gathered)
        return result.until
    return None


async def _continue(run: PlannedRun, gathered: Gathered, promotion: Promotion) -> datetime | None:
    if promotion.status.execution != run.status.execution:
        # Another operator has led meanwhile. The next pass reads everything again.
        return run.deps.clock.now()
    run.promotion, run.status, run.revisions_are_old = promotion, promotion.status, True
    return await _advance(run, gathered, resumed=True)


async def _run_stage(run: Run, gathered: Gathered, *, resumed: bool) -> Failure | Pause | None:
    """Continue from the current stage for as long as nobody else has to act."""
    s = gathered.gate_input
    match stage_of(run.status):
        case Stage.REMOVING:
            return _pause(await remove(run, gathered, is_bound=await _namespace_is_bound(run), resumed=resumed))
        case Stage.ADOPTING:
            return _pause(await adopt(run, gathered, resumed=resumed))
        case Stage.BACKING_OUT:
            await remediate(run, None)
            return None
        case Stage.FOLLOWING_CANARIES if isinstance(run, PlannedRun):
            return await _follow_canaries(run) or await _apply_and_test(run, gathered, resumed=resumed)
        case Stage.APPLYING | Stage.TESTING if isinstance(run, PlannedRun):
            return await _apply_and_test(run, gathered, resumed=resumed)
        # From here on everything is applied, so it does not matter anymore whether the plan has changed since.
        case Stage.MEASURING | Stage.MEASURED if run.release and run.effective:
            return metrics.measured_result(run, s) or await _finish(run, s, run.release, run.effective)
        case Stage.REPORTED if failed := failed_verification(run.status):
            return Failure(f"verification {failed.name} failed: {failed.message}")
        case Stage.REPORTED if run.release and run.effective:
            # Others have verified it in all clusters.
            clusters = [wave.cluster for wave in run.status.waves] or [cluster_of(run.namespace)]
            failure = await canaries.check_images(run) or await _check_that_it_ran(run, s, clusters)
            if failure is None:
                await _complete(run, s, run.release, run.effective)
            return failure
        case _:
            is_aborted = run.promotion.spec.abort
            message = "aborted" if is_aborted else _why_it_cannot_continue(s)
            return Failure(message, is_aborted, "It could not be resumed after an interruption")


def _pause(until: datetime | None) -> Pause | None:
    return Pause(until) if until is not None else None


def _refused(run: Run, error: RefusedError) -> Failure:
    """Turn a refusal by the API server into a Failure, because trying again would not help."""
    return Failure(run.shown(f"the API server refused a request: {error}"), summary="A request was refused")


async def _follow_canaries(run: PlannedRun) -> Failure | Pause | None:
    try:
        return await canaries.follow(run, sum(each.state == "Deployed" for each in run.status.components))
    except RefusedError as error:
        return _refused(run, error)


async def _apply_and_test(run: PlannedRun, gathered: Gathered, *, resumed: bool) -> Failure | Pause | None:
    """Apply what Helm's storage does not show as deployed, run the tests that have not passed, and go on from there."""
    s = gathered.gate_input
    if run.revisions_are_old:
        run.revisions = await run.history()
        run.revisions, run.revisions_are_old = run.target_history.revisions, False
    targets = rollback_targets(with_observed(s, revisions=run.revisions, plan=run.planned.plan))
    await _note_artifacts(run, targets)
    await seal_intent(run, gathered, _obsolete(s, run.release))
    await canaries.expect(run, s, resumed=resumed)
    try:
        stopped = (
            await _apply_components(run, targets, resumed=resumed) or await compare_applied(run) or await verify(run)
        )
    except RefusedError as error:
        return _refused(run, error)
    return stopped or _pause(await metrics.begin_measuring(run, s)) or await _finish(run, s, run.release, run.effective)


async def _finish(
    run: Run, s: PartialInput, release: Release, effective: EffectiveEnvironment
) -> Failure | Pause | None:
    """After the operator's own verifications in one cluster, go on to the next, to external ones, or to the end."""
    if failure := await canaries.check_images(run) or await _check_that_it_ran(run, s, [cluster_of(run.namespace)]):
        return failure
    watch = None
    if next_wave(run.status) is not None:
        await _remove_what_is_gone(run, s, release)
        watch = begin_watch_of_cluster(run, s, release, effective)
    follows_at = await finish_cluster(run, s.environment, watch, skips_pause=may_skip_pause(s))
    pause = _pause(follows_at or await external.begin_verification(run))
    if pause is None:
        await _complete(run, s, release, effective)
    return pause


async def _check_that_it_ran(run: Run, s: PartialInput, clusters: Sequence[str]) -> Failure | None:
    """Return a Failure if something else replaced the release while it was verified. Raises PortError."""
    if s.environment is None or s.effective is None or not (run.status.verification or run.status.canaries):
        return None
    promotion = run.promotion.with_fields(status=run.status)
    found = await find_replacement(run.deps, promotion, s.environment, s.effective, clusters)
    if found is None:
        return None
    return Failure(run.shown(f"it is not verified, because {found}"), summary="It was replaced during its verification")


def _new_run(deps: Deps, gathered: Gathered, promotion: Promotion, running: RunningPromotion) -> Run:
    """The state of this execution; a PlannedRun if the promotion can continue as planned."""
    s, planned = gathered.gate_input, gathered.planned
    plan = promotion.status.plan
    timeout = parse_duration((s.effective.spec.timeout if s.effective else None) or DEFAULT_TIMEOUT)
    application = promotion.application
    namespace = plan.namespace if plan is not None else ""
    if s.release is None or s.effective is None or planned is None:
        return Run(
            deps=deps,
            promotion=promotion,
            status=promotion.status,
            running=running,
            namespace=namespace,
            application=application,
            timeout=timeout,
            revisions=(),
            release=s.release,
            effective=s.effective,
            change=s.change,
            gate_input=s,
        )
    return PlannedRun(
        deps=deps,
        promotion=promotion,
        status=promotion.status,
        running=running,
        namespace=namespace,
        application=application,
        timeout=timeout,
        release=s.release,
        effective=s.effective,
        change=s.change,
        gate_input=s,
        planned=planned,
        revisions=s.observed.revisions,
        drifted=not isinstance(s.observed.drift, Drift) or bool(s.observed.drift.digest or s.observed.drift.unfinished),
    )


async def _namespace_is_bound(run: Run) -> bool:
    """Whether the target namespace still belongs to the stack."""
    namespace = await run.deps.target.namespace(run.namespace)
    return namespace is not None and namespace.labels.get(STACK_LABEL) == run.promotion.metadata.namespace


def _why_it_cannot_continue(s: PartialInput) -> str:
    if s.release is None:
        return f"release {s.request.release} was deleted during the deployment"
    if s.effective is None:
        return f"environment {s.request.environment} was deleted during the deployment"
    detail = getattr(s.observed.plan, "message", "") or "what would be applied now is not what was approved"
    return f"the deployment cannot continue as planned: {detail}"


async def _note_artifacts(run: PlannedRun, targets: Mapping[str, Revision | None]) -> None:
    """Write what Argo CD or Flux will be told to deploy, so that the audit trail has it before that happens."""
    if tool_in(run.effective.spec.deployer, cluster_of(run.namespace)) is None:
        return
    for component in run.planned.plan.components:
        if not _is_deployed(run, component, targets):
            name, target = component.helm_release, targets.get(component.helm_release)
            action = await _action_for(run, component, target, await find_interrupted(run, name, target))
            if not isinstance(action, str):
                deployer = await deployer_for(run.deps, run.component(name), run.effective, action)
                await run.record_tool(name, await deployer.intent(action))


async def _apply_components(
    run: PlannedRun, targets: Mapping[str, Revision | None], *, resumed: bool
) -> Failure | Pause | None:
    """Apply the components that are not deployed yet, in order, and wait for canaries and external steps."""
    for index, component in enumerate(run.planned.plan.components):
        stopped = await canaries.follow(run, index) or await _run_external_steps(run, index)
        if stopped is not None:
            return stopped
        if run.running.aborted.is_set():
            return Failure(run.running.abort_message, aborted=True)
        target = targets.get(component.helm_release)
        if _is_deployed(run, component, targets) and not (target and await _needs_repair(run, target)):
            last_revision = newest_revision(run.revisions, component.helm_release)
            unplanned = await _note_deployed(run, component, last_revision.revision if last_revision else 0)
            if unplanned is not None:
                return unplanned
            continue
        result = await _apply_in_turn(run, component, targets, asks_gates=resumed or index > 0)
        if isinstance(result, Failure):
            return result
        if not succeeded(result):
            aborted = run.running.aborted.is_set()
            state, problem = "Failed", "could not apply"
            if aborted:
                state, problem = "Aborted", f"{run.running.abort_message} while applying"
            run.note(component.name, state, revision=result.revision, message=result.message)
            what = f"{problem} component {component.name}"
            message = result.message if aborted else result.message + _other_way_back(run, component)
            return Failure(f"{what}: {message}", aborted, None if aborted else f"{_deployer_name(run)} {what}")
        unplanned = await _note_deployed(run, component, result.revision, result.message)
        if unplanned is not None:
            return unplanned
    applied = len(run.planned.plan.components)
    stopped = await canaries.follow(run, applied) or await _run_external_steps(run, applied) or await _last_stop(run)
    if stopped is not None:
        return stopped
    # The verification has to see what will run. Data waits for its result, because no rollback brings that back.
    with suppress(RefusedError):
        # A refusal is no fault of the release. It is reported when this is tried again, after the verification.
        await prune(run)
    await _begin_verification(run)
    return None


async def _apply_in_turn(
    run: PlannedRun, component: PlannedComponent, targets: Mapping[str, Revision | None], *, asks_gates: bool
) -> HelmResult | Failure:
    """Wait for a deployment slot, evaluate the gates again if ``asks_gates``, and apply the component."""
    async with run.slot(unless_aborted=True):
        if run.running.aborted.is_set():
            return Failure(run.running.abort_message, aborted=True)
        if asks_gates and (stopped := await _stopped_by_gates(run, component)):
            return stopped
        return await _apply_component(run, component, targets)


async def _stopped_by_gates(run: PlannedRun, component: PlannedComponent) -> Failure | None:
    run.waited_at_gates = current_work().waited
    revoked = await permission_revoked(run.deps, run.promotion)
    return stopped_before(f"component {component.name}", revoked) if revoked is not None else None


def _other_way_back(run: PlannedRun, component: PlannedComponent) -> str:
    """Advice for a rollback that has failed to apply a chart, but could restore a revision."""
    way, name = run.planned.plan.rollback, component.helm_release
    if (
        way is None
        or name not in way.rendered
        or run.gate_input is None
        or not earlier_revisions(run.gate_input).get(name)
    ):
        return ""
    return "; to restore the earlier revision instead, with its secret values, roll back with --earlier-secrets"


async def _last_stop(run: PlannedRun) -> Failure | None:
    """After the last component, return a Failure if the promotion was aborted or a gate has closed meanwhile."""
    asks_gates = run.status.phase is not Phase.VERIFYING and not run.running.aborted.is_set()
    revoked = await permission_revoked(run.deps, run.promotion) if asks_gates else None
    if run.running.aborted.is_set():
        return Failure(run.running.abort_message, aborted=True)
    summary = "A gate closed during the deployment"
    return Failure(f"during the deployment: {revoked}", summary=summary) if revoked is not None else None


async def _needs_repair(run: PlannedRun, target: Revision) -> bool:
    """Whether a rollback has to apply the revision that runs. Nothing else removes the drift of an adopted release."""
    drift = run.gate_input.observed.drift if run.gate_input is not None and run.release.spec.adopts else None
    return (isinstance(drift, Drift) and bool(drift.digest)) or await has_lost_objects(run, target)


def _deployer_name(run: PlannedRun) -> str:
    tool = tool_in(run.effective.spec.deployer, cluster_of(run.namespace))
    return tool.type.product if tool is not None else "Helm"


def _is_deployed(run: PlannedRun, component: PlannedComponent, targets: Mapping[str, Revision | None]) -> bool:
    """Whether Helm's storage shows the wanted revision as deployed."""
    last_revision = settled_revision(run.revisions, component.helm_release)
    if last_revision is None:
        return False
    if run.promotion.spec.action is Action.ROLLBACK:
        target = targets.get(component.helm_release)
        if target is not None:
            return target.revision == last_revision.revision
    return last_revision.promotion_uid == run.promotion.metadata.uid and last_revision.plan == short_digest(
        run.planned.plan.digest
    )


async def _note_deployed(
    run: PlannedRun, component: PlannedComponent, revision: int, message: str = ""
) -> Failure | None:
    """Note the digest of what Helm stored, which is checked before anything rolls back to that revision.

    Returns a Failure if the stored objects differ from the approved plan.
    """
    recorded = await run.deps.helm.recorded(run.namespace, component.helm_release, revision)
    contents = recorded.contents if recorded is not None else None
    run.note(component.name, "Deployed", revision=revision, message=message, contents=contents)
    summary = f"Component {component.name} is not as planned"
    if recorded is None:
        unread = f"revision {revision} of {component.helm_release} cannot be read, so its images are not known"
        return Failure(f"component {component.name}: {unread}", summary=summary)
    run.deps.revision_cache.keep(run.namespace, component.helm_release, revision, recorded)
    run.applied[component.name] = comparable_objects(recorded.applied)
    if run.promotion.spec.action is Action.ROLLBACK:
        row = next(each for each in run.status.components if each.name == component.name)
        staying = (*(field.object for field in row.kept or ()), *(row.left_out or ()))
        images = await asyncio.to_thread(unplanned_images, run.planned, component.name, recorded.objects, staying)
        problem = f"revision {revision} and the plan differ in these images: {', '.join(images)}"
        advice = "promote the release that should run"
        return (
            Failure(run.shown(f"component {component.name}: {problem}; {advice}"), summary=summary) if images else None
        )
    approval = run.planned.approved[component.name]

    def difference_from(number: int) -> DifferenceFromPlan | None:
        # With secret values, all fields were compared before they were applied.
        approved = replace(approval.of(number), all_fields=not run.planned.stand_ins)
        return approved.find_difference(recorded.objects, namespace_in(run.namespace), revision)

    difference = await asyncio.to_thread(difference_from, revision)
    if difference is None:
        return None
    # The renderings for an installation and for an upgrade are both approved, so either is enough.
    if await asyncio.to_thread(difference_from, _FIRST_INSTALLATION) is None:
        return None
    return Failure(f"component {component.name}: {difference}", summary=summary)


async def _apply_component(
    run: PlannedRun, component: PlannedComponent, targets: Mapping[str, Revision | None]
) -> HelmResult | Failure:
    last_revision = newest_revision(run.revisions, component.helm_release)
    if last_revision is not None and last_revision.status.pending:
        if not last_revision.promotion_uid:
            return HelmResult(HelmOutcome.FAILED, helm_lock_message(last_revision, run.namespace))
        await run.clear_lock(last_revision)
    target = targets.get(component.helm_release) if run.promotion.spec.action is Action.ROLLBACK else None
    interrupted = await find_interrupted(run, component.helm_release, target)
    action = await _action_for(run, component, target, interrupted)
    if isinstance(action, str):
        return HelmResult(HelmOutcome.FAILED, action)
    # With secret values, the chart was rendered again, and may have waited for that.
    has_waited = current_work().waited > run.waited_at_gates + LONG_SECONDS
    if has_waited and (stopped := await _stopped_by_gates(run, component)):
        return stopped
    await expect_revision(run, component.helm_release, action, interrupted)
    if isinstance(action, HelmJob):
        not_replaced = await replace_for_upgrade(run, component, action)
    else:
        not_replaced = await replace_for_rollback(run, component.helm_release, action.revision.revision)
    if not_replaced is not None:
        return replace(not_replaced, message=run.helm_message(not_replaced))
    site = await plan_transfer(run, component.helm_release, action, filter(None, targets.values()))
    if isinstance(site, HelmResult):
        return site
    await run.fence()
    if isinstance(action, HelmJob):
        if not_replaced := await replace_unbound_claims(run, action, site.transfer.taken):
            return not_replaced
        await take_over_objects(run, action)
    if run.drifted:
        await reclaim_fields(run.deps, run.namespace, component.helm_release, run.revisions, run.effective)
    deployer = await deployer_for(run.deps, site, run.effective, action)
    if run.running.aborted.is_set():
        return HelmResult(HelmOutcome.CANCELED, "aborted before it started")
    return await _run_deployer(run, component, deployer, action)


async def _action_for(
    run: PlannedRun, component: PlannedComponent, target: Revision | None, interrupted: Interrupted | None
) -> HelmJob | Rollback | str:
    """Return the Helm action that restores the revision ``target`` or, without one, applies the plan.

    A text instead says why that would not be what was approved. An ``interrupted`` attempt is resumed if possible.
    """
    if interrupted is not None:
        earlier = tuple(each for each in run.revisions if each != interrupted.revision)
        first_attempt = await _action_after(run, component, target, earlier)
        if not isinstance(first_attempt, str) and (resumed := await resuming(run, interrupted, first_attempt)):
            return resumed
    return await _action_after(run, component, target, run.revisions)


async def _action_after(
    run: PlannedRun, component: PlannedComponent, target: Revision | None, revisions: tuple[Revision, ...]
) -> HelmJob | Rollback | str:
    number = revision_for_charts(revisions, component.helm_release)
    action = run.rollback_to(target) if target is not None else await _upgrade_job(run, component, number)
    if isinstance(action, str) or run.promotion.spec.action is not Action.ROLLBACK:
        return action
    return await with_kept_fields(run, component.helm_release, action)


async def _upgrade_job(run: PlannedRun, component: PlannedComponent, revision: int) -> HelmJob | str:
    """How to install or upgrade a component, or why that would not be what was approved."""
    if run.release.spec.adopts is not None:
        command = create_release_command(run.release.metadata.namespace, run.release.spec.application)
        return f"{describe_loss(run.release)}: deploy a new version, which begins with {command}"
    if component.name not in run.planned.charts:
        return f"Helm's history no longer has the revision of {component.helm_release} in the plan: roll back again"
    approved = await approve_component(run, component, revision)
    if isinstance(approved, str):
        return approved
    approved = await limit_secrets(run, component, approved)
    planned, release, promotion = run.planned, run.release, run.promotion
    job = helm_job(planned, component, release, promotion, run.timeout, revision=revision, approved=approved)
    may_delete = tuple(sorted(allowed_deletions(release, promotion.spec.action)))
    options = replace(apply_options(run.effective), may_delete=may_delete)
    job = replace(job, options=options, keep_definitions=promotion.spec.action is Action.ROLLBACK)
    return replace(job, as_rollback=component.name in planned.keeping_secrets)


async def _run_deployer(
    run: PlannedRun, component: PlannedComponent, deployer: Deployer, action: HelmJob | Rollback
) -> HelmResult:
    """Upgrade, or roll back to a revision.

    An abort cancels the running action, so nothing else may be awaited before it starts.
    """
    clock, name = run.deps.clock, component.helm_release
    started_at = clock.now()
    awaited = Awaited(run.namespace, name, "rollback")
    if isinstance(action, HelmJob):
        hooks_of = "rollback" if action.as_rollback else "upgrade"
        refs = awaited_refs(action.approved.planned, hooks_of, run.namespace, action.approved.planned_again)
        awaited = Awaited(run.namespace, name, refs=refs)
    run.running.helm_release = (run.namespace, name)
    try:
        result = await with_causes(run, awaited, deployer.apply(action, partial(run.seal_tool, name)))
    finally:
        run.running.helm_release = None
    await record_repeated_hooks(run, name, result.repeated_hooks)
    if isinstance(action, HelmJob) and result.difference and result.summary:
        located = run.planned.approved[component.name].of(action.revision).locate(result.difference)
        if located:
            # The summary is shown if the message may quote secret values.
            result = replace(result, summary=f"{located}: {result.summary}")
    verb = "upgrade" if isinstance(action, HelmJob) else "rollback"
    return run.timed(verb, result, (clock.now() - started_at).total_seconds())


async def _run_external_steps(run: PlannedRun, after: int) -> Failure | Pause | None:
    """Run the external steps that come after the given number of components, one after the other."""
    for step in run.planned.plan.steps:
        stopped = await external.run_step(run, step) if step.after == after else None
        if stopped is not None:
            return stopped
    return None


async def _begin_verification(run: PlannedRun) -> None:
    """Record that everything is applied, and enter phase Verifying if there is anything to verify."""
    run.deps.deployment_slots.give_back(run.promotion.metadata.uid)
    now, status = run.deps.clock.now(), run.status
    if status.deployed_at is None:
        status = status.with_fields(deployed_at=now)
        _observe_approval_to_applied(run, now)
    run.status = status
    rows = verification_rows(run, now)
    if rows:
        # A resumed promotion keeps its ``waitsFor``. Otherwise, each attempt's write would cause the next at once.
        waits_for = status.waits_for if status.phase is Phase.VERIFYING else None
        status = enter_phase(status, Phase.VERIFYING, now, "applied; verifying")
        await run.save(status.with_fields(verification=rows, waits_for=waits_for))


def _observe_approval_to_applied(run: PlannedRun, now: datetime) -> None:
    decided = [o.at for o in run.change.status.observed] if run.change is not None else []
    if decided:
        run.deps.metrics.observe("approval_to_applied_seconds", (now - max(decided)).total_seconds())


async def _complete(run: Run, s: PartialInput, release: Release, effective: EffectiveEnvironment) -> None:
    """Remove what the release no longer has, then enter AwaitingSignOff or Succeeded."""
    kept = await _remove_what_is_gone(run, s, release)
    now = run.deps.clock.now()
    stack, environment = run.promotion.metadata.namespace, effective.name
    deployed_at = run.status.deployed_at or now
    verified_with = verified_alongside(run.deps, stack, environment, release.spec.application, deployed_at)
    status = run.status.with_fields(
        verified_at=now, beside=verified_with, watch=begin_watch(run, s, release, effective)
    )
    verified = " and verified" if status.is_checked else ""
    if status.without_tests:
        verified = f" and had {no_tests_in(status.without_tests)}"
    if effective.spec.exit and effective.spec.exit.sign_offs and run.promotion.spec.action is Action.DEPLOY:
        status = enter_phase(status, Phase.AWAITING_SIGN_OFF, now, f"applied{verified}; waiting for sign-off")
        message = "; ".join(filter(None, (f"applied{verified}; waiting for sign-off", kept)))
    else:
        where = ", ".join(wave.cluster for wave in run.status.waves) or run.namespace
        # The message stays when another release has long taken its place.
        is_adopted = release.spec.adopts and run.promotion.spec.action is Action.DEPLOY
        how = f"was adopted in {where}" if is_adopted else f"was deployed to {where}"
        result = f"{release.metadata.name} {how}{' as it ran' if release.spec.adopts else verified}"
        if run.promotion.spec.action is Action.ROLLBACK:
            result = f"as a rollback, {result}"
        if returning := status.returning_values and status.returning_values.without_secrets():
            result += f", with its earlier values of {returning}"
        secrets = way.describe() if (way := status.rollback_way) else ""
        message = "; ".join(filter(None, (result, secrets and f"it {secrets}", kept, describe_kept_fields(status))))
        generation = run.promotion.metadata.generation
        status = finished_status(status, Phase.SUCCEEDED, reasons.SUCCEEDED, message, now, generation=generation)
    await run.save(status)
    run.announce(status.phase or Phase.SUCCEEDED, message)
    await trail.seal_promotion(run.deps, run.promotion)


def _obsolete(s: PartialInput, release: Release) -> tuple[str, ...]:
    planned = release.spec.helm_releases(s.request.environment)
    return obsolete_helm_releases(s.observed.revisions, release, s.objects.releases_by_name, planned)


async def _remove_what_is_gone(run: Run, s: PartialInput, release: Release) -> str:
    """Delete the components and the data that this release no longer has, once it is verified. Says what is left."""
    may_delete, problems = allowed_deletions(release, run.promotion.spec.action), []
    kept: list[str] = []
    for name in _obsolete(s, release):
        async with run.slot():
            await run.fence()
            result = await uninstall_component(
                run, replace(run.component(name), revisions=s.observed.revisions), kept, may_delete
            )
        if not succeeded(result):
            cause = run.helm_message(result)
            problems.append(f"could not uninstall {name}, which is no longer part of the release: {cause}")
    try:
        kept += await prune(run, may_delete)
    except RefusedError as error:
        problems.append(run.shown(f"could not delete what is no longer part of the release: {error}"))
    for message in problems:
        run.deps.events.emit(run.promotion, Severity.WARNING, reasons.REMOVAL_FAILED, message)
    return "; ".join(filter(None, (*problems, describe_kept(kept))))
