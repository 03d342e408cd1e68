"""Correct drift: the deployer applies the drifted objects again, after the intent is written and sealed.

Applying all objects would run finished Jobs again, and undo permitted scaling. Patching without Helm would not replace
a revision that somebody made by hand.
"""

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from datetime import timedelta

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Manifest, parse_duration
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.environment_rules import DriftRevert, DriftStatus
from lockflight.api.promotion import Promotion
from lockflight.policy.gates.revert_decision import (
    closed_gates,
    redeploy_command,
    revert_is_requested,
    revert_record,
    why_not_restorable,
    why_not_reverted,
)
from lockflight.policy.history.revisions import (
    helm_lock_message,
    newest_revision,
    next_revision,
    revision_for_charts,
)
from lockflight.policy.history.starting_point import has_withheld_secrets
from lockflight.policy.history.targets import with_newest_revisions
from lockflight.policy.plans.data_objects import object_name
from lockflight.policy.plans.hooks import is_hook
from lockflight.policy.plans.model import Ref, Revision
from lockflight.policy.plans.one_way import with_kept
from lockflight.policy.plans.removals import volumes_lost_by_revert
from lockflight.policy.plans.repair import DriftRepair, spared_values
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.rules.tightening import drift_interval, drift_mode
from lockflight.policy.targets.deployers.outside import runs_once
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.drift.manifest_comparison import Drift, describe_differences
from lockflight.ports.deployer import Rollback
from lockflight.ports.errors import PortError
from lockflight.ports.helm import HelmJob
from lockflight.ports.operator import Severity
from lockflight.workflow.gates import gatherer
from lockflight.workflow.plans.rendering import redact
from lockflight.workflow.plans.writers import ignored_in, writers_in
from lockflight.workflow.runtime.caches import helm_job
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index
from lockflight.workflow.runtime.status import write_status
from lockflight.workflow.targets.access.unauthorized import newest_record
from lockflight.workflow.targets.deployers.deployers import deploy
from lockflight.workflow.targets.deployers.pin import Component
from lockflight.workflow.targets.deployers.prepare import reclaim_fields
from lockflight.workflow.targets.deployers.run import apply_options, lock_cleared_message, succeeded
from lockflight.workflow.targets.deployers.start_problems import Awaited, message_with_causes
from lockflight.workflow.targets.drift import live_objects
from lockflight.workflow.targets.drift.live_objects import recorded_revisions


async def revert_drift(
    deps: Deps, environment: Environment, effective: EffectiveEnvironment, target: TargetStatus, drift: Drift
) -> Environment:
    """Revert the drift of one target if wanted and possible. Returns the environment as it was written.

    Raises PortError; the next round tries again then, as often as the rules allow.
    """
    row = environment.drift_of(target.application)
    record = newest_record(deps, environment, target.application)
    if row is None or row.digest != drift.digest or not revert_is_requested(drift_mode(effective.spec), row, record):
        return environment
    now, interval = deps.clock.now(), drift_interval(effective.spec)
    namespace = deps.store.namespace(target.namespace)
    break_glass = namespace is not None and namespace.break_glass is not None
    reason = why_not_reverted(row, target, drift, interval, now, environment=environment, break_glass=break_glass)
    if reason is not None:
        return await _report_not_reverted(deps, environment, row, target, reason) if reason else environment
    async with _exclusive_target(deps, environment, target) as exclusive:
        if not exclusive:
            return environment
        uid, stack = environment.metadata.uid, environment.metadata.namespace
        holder = f"drift {uid} {target.namespace} {target.application}"
        size = deps.large_work.size_in(target.namespace)
        async with deps.deployment_slots.slot(holder, stack, cluster_of(target.namespace), size=size):
            return await _revert_if_allowed(deps, environment, effective, target, drift, row, record)


@asynccontextmanager
async def _exclusive_target(deps: Deps, environment: Environment, target: TargetStatus) -> AsyncIterator[bool]:
    """Reserve the target. Yields False if something else starts or executes there."""
    stack, name = environment.metadata.namespace, environment.metadata.name
    executing = any(
        promotion.application == target.application
        for promotion in deps.store.by_index(Promotion, Index.EXECUTING_IN, stack, name)
    )
    if executing:
        yield False
        return
    with deps.executions.reserve(target.namespace, target.application, f"drift {environment.metadata.uid}") as reserved:
        yield reserved


async def _revert_if_allowed(  # noqa: PLR0913
    deps: Deps,
    environment: Environment,
    effective: EffectiveEnvironment,
    target: TargetStatus,
    drift: Drift,
    row: DriftStatus,
    record: ChangeRequest | None,
) -> Environment:
    """Evaluate the gates from fresh reads, write the intent, seal it, then run Helm."""
    promotion = deps.store.promotion(target.promotion_uid)
    if promotion is None:
        deleted_message = f"promotion {target.promotion} was deleted: {redeploy_command(target, environment)}"
        return await _report_not_reverted(deps, environment, row, target, deleted_message)
    read = await gatherer.gather_fresh(deps, promotion, cluster_of(target.namespace))
    closed = closed_gates(read.gate_input, deps.clock.now())
    if closed:
        return await _report_not_reverted(
            deps, environment, row, target, f"these gates are closed: {'; '.join(closed)}"
        )
    current_drift = read.gate_input.observed.drift
    if not isinstance(current_drift, Drift) or current_drift.digest != drift.digest:
        # The drift has changed meanwhile. The next round checks again.
        return environment
    if unverified := why_not_restorable(read.gate_input, target, current_drift):
        message = f"{unverified}: {redeploy_command(target, environment)}"
        return await _report_not_reverted(deps, environment, row, target, message)
    revisions = read.gate_input.observed.revisions
    repairs = await _plan_repairs(deps, environment, effective, target, current_drift, revisions)
    if isinstance(repairs, str):
        return await _report_not_reverted(deps, environment, row, target, repairs)
    await deps.fence()
    reinstall_jobs = _reinstall_jobs(read, target, current_drift.to_reinstall)
    if isinstance(reinstall_jobs, str):
        return await _report_not_reverted(
            deps, environment, row, target, f"{reinstall_jobs}: {redeploy_command(target, environment)}"
        )
    last_revert = row.revert
    tries = last_revert.tries if last_revert is not None and last_revert.promotion_uid == target.promotion_uid else 0
    intent = DriftRevert(
        tries=tries + 1,
        promotion_uid=target.promotion_uid,
        last_at=deps.clock.now(),
        message="reverting",
    )
    new_revisions = {
        name: next_revision(revisions, name)
        for name in (*(name for name, _ in current_drift.to_roll_back), *current_drift.to_reinstall)
    }
    row = row.with_fields(revert=intent)
    # Write the revisions that Helm will create first, so that they are recognized as Lockflight's own.
    environment = await _save(deps, environment, row, new_revisions)
    await deps.audit.seal(
        environment.metadata.namespace, revert_record(environment, row, drift, target, record, new_revisions)
    )
    timeout = parse_duration(effective.spec.timeout or "10m")
    problems = await _roll_back_drifted(deps, environment, effective, target, repairs, revisions, timeout)
    for job in reinstall_jobs:
        await deps.fence()
        result = await deploy(
            deps,
            _component(environment, target, job.helm_release, revisions),
            effective,
            replace(job, timeout=timeout, options=apply_options(effective), keep_definitions=True),
        )
        if not succeeded(result):
            message = await message_with_causes(deps, Awaited(target.namespace, job.helm_release), result, effective)
            problems.append(f"{job.helm_release}: {redact(message, read.planned.secrets if read.planned else ())}")
    deps.metrics.count(
        "drift_corrections_total",
        stack=environment.metadata.namespace,
        environment=environment.metadata.name,
        result="Failed" if problems else "Succeeded",
    )
    deps.drift.invalidate(environment.target_key(target.application))
    if problems:
        message = f"could not be reverted: {'; '.join(problems)}"
    else:
        remaining = await _remaining_drift(deps, environment, effective, target)
        message = f"restored to {target.shown_release}"
        if remaining:
            problems = [remaining]
            message = f"{target.shown_release} was applied again, but these fields still differ: {remaining}"
    severity = Severity.WARNING if problems else Severity.NORMAL
    deps.events.emit(environment, severity, reasons.DRIFT_CORRECTION, f"{target.application}: {message}")
    return await _save(deps, environment, row.with_fields(revert=intent.with_fields(message=message[:1024])))


async def _plan_repairs(
    deps: Deps,
    environment: Environment,
    effective: EffectiveEnvironment,
    target: TargetStatus,
    drift: Drift,
    revisions: tuple[Revision, ...],
) -> Mapping[tuple[str, int], DriftRepair] | str:
    """Return which objects to apply of each revision in ``drift.to_roll_back``.

    A text instead says why that would do more than revert the drift, such as run a Job again or delete data.
    """
    namespace, has_engine, repairs = target.namespace, not deps.options.helm_program, {}
    drifted = {each.ref for each in drift.differences}
    for name, number in drift.to_roll_back:
        recorded = await deps.helm.recorded(namespace, name, number)
        objects = [obj for obj in (recorded.objects if recorded else ()) if not is_hook(obj)]
        by_tool = _component(environment, target, name, revisions).revision(number).tool is not None
        if not (has_engine or by_tool) and (once := next(filter(runs_once, objects), None)):
            problem = f"without the Helm engine, that would also run {ref_of(once, namespace)} again"
            return f"{problem}: undo it by hand, or run {redeploy_command(target, environment)}"
        is_limited = has_engine and not by_tool
        # After somebody's ``helm upgrade``, apply all objects, not only the drifted ones: that revision may differ in
        # fields that no comparison counts.
        is_whole = not is_limited or live_objects.helm_release_ref(name) in drifted
        lasting = {ref_of(obj, namespace): obj for obj in objects if not runs_once(obj)}
        touched = {ref: obj for ref, obj in lasting.items() if is_whole or ref in drifted}
        live = (await deps.target.live(namespace, tuple(touched), pods=False)).objects if touched else {}
        ignored, writers = ignored_in(effective.spec), writers_in(deps, namespace, effective.spec, objects)
        spared = (each for ref, obj in live.items() for each in spared_values(touched[ref], obj, ignored, writers))
        names = tuple(object_name(obj, namespace) for obj in touched.values())
        repair = repairs[name, number] = DriftRepair(names, tuple(spared) if is_limited else ())
        applied = {ref: with_kept(obj, repair.spared) for ref, obj in touched.items()}
        if data_loss := _describe_data_loss(applied, live, namespace, has_engine=has_engine):
            return data_loss
    return repairs


def _describe_data_loss(
    applied: Mapping[Ref, Manifest], live: Mapping[Ref, Manifest], namespace: str, *, has_engine: bool
) -> str:
    """Why the revert would delete data, which nobody has approved; empty if it would not."""
    for ref, obj in live.items():
        if volumes := volumes_lost_by_revert(applied[ref], obj, has_engine=has_engine):
            return (
                f"it would shrink {ref}, and delete {volumes}: scale it back by hand, or deploy a release that "
                f"keeps the pods or has --delete-data {object_name(applied[ref], namespace)}"
            )
    return ""


def _reinstall_jobs(
    read: gatherer.Gathered, target: TargetStatus, helm_releases: Sequence[str]
) -> Sequence[HelmJob] | str:
    """Return the jobs that reinstall uninstalled Helm releases, or why they would not be what was approved."""
    if not helm_releases:
        return ()
    names, planned, release = ", ".join(helm_releases), read.planned, read.gate_input.release
    if target.components:
        return f"{names} was uninstalled, and a failure had left {target.shown_version} there"
    if release is not None and release.spec.adopts is not None:
        return f"{names} was uninstalled, and the chart of an adopted release is never applied"
    if planned is None or release is None or planned.plan.digest != target.plan_digest or not planned.charts:
        return f"{names} was uninstalled, and the current configuration differs from the approved one"
    components = {c.helm_release: c for c in planned.plan.components if c.name in planned.charts}
    if not set(helm_releases) <= components.keys():
        return f"{names} was uninstalled and is not part of the current plan"
    revisions, jobs = read.gate_input.observed.revisions, []
    for name in helm_releases:
        component, revision = components[name], revision_for_charts(revisions, name)
        approved = planned.approved[component.name].of(revision)
        if planned.stand_ins:
            # The plan has no secret values to compare with.
            approved = replace(approved, all_fields=False)
        promotion = read.gate_input.request.actual_promotion
        jobs.append(helm_job(planned, component, release, promotion, timedelta(), revision=revision, approved=approved))
    return jobs


async def _save(
    deps: Deps, environment: Environment, row: DriftStatus, new_revisions: Mapping[str, int] | None = None
) -> Environment:
    """Write the target's row. Raises ConflictError if the status was changed meanwhile; nothing was started then."""
    rows = tuple(row if environment.drift_of(row.application) is r else r for r in environment.status.drift)
    status = environment.status.with_fields(drift=rows)
    if new_revisions:
        own = environment.target_of(row.application)
        targets = tuple(with_newest_revisions(t, new_revisions) if t is own else t for t in status.targets)
        status = status.with_fields(targets=targets)
    written = await write_status(deps, environment, status, guarded=True)
    return written.in_cluster(environment.cluster)


async def _remaining_drift(
    deps: Deps, environment: Environment, effective: EffectiveEnvironment, target: TargetStatus
) -> str:
    """Describe the fields that still differ after the revert; empty if none does, or if they cannot be read."""
    try:
        revisions = await live_objects.read_application_revisions(deps, environment, target.application, target.release)
        drift = await live_objects.compare_target(deps, environment, effective, target.application, revisions)
    except PortError:
        return ""
    return describe_differences(drift.differences, drift.count) if isinstance(drift, Drift) else ""


async def _roll_back_drifted(  # noqa: PLR0913
    deps: Deps,
    environment: Environment,
    effective: EffectiveEnvironment,
    target: TargetStatus,
    repairs: Mapping[tuple[str, int], DriftRepair],
    revisions: tuple[Revision, ...],
    timeout: timedelta,
) -> list[str]:
    """Roll each drifted Helm release back to its recorded revision, without hooks. Returns the problems."""
    problems, meta = [], environment.metadata
    ledger = recorded_revisions(deps, meta.namespace, meta.name, target.namespace, (name for name, _ in repairs))
    for (name, revision), repair in repairs.items():
        await deps.fence()
        last_revision = newest_revision(revisions, name)
        if last_revision is not None and last_revision.status.pending:
            if not last_revision.promotion_uid:
                problems.append(helm_lock_message(last_revision, target.namespace))
                continue
            await deps.helm.unlock(target.namespace, name, last_revision.revision)
            deps.events.emit(
                environment,
                Severity.WARNING,
                reasons.HELM_LOCK_CLEARED,
                lock_cleared_message(target.namespace, last_revision),
            )
        options = replace(apply_options(effective), repair=None if deps.options.helm_program else repair)
        await reclaim_fields(deps, target.namespace, name, revisions, effective)
        contents = ledger.contents.get((name, revision), "")
        component = _component(environment, target, name, revisions)
        action = Rollback(component.revision(revision), timeout, contents, hooks=False, options=options)
        result = await deploy(deps, component, effective, action)
        if not succeeded(result):
            awaited = Awaited(target.namespace, name, "rollback")
            releases = deps.store.siblings(environment.metadata.namespace, target.application)
            has_secrets = has_withheld_secrets(revisions, releases)
            message = await message_with_causes(deps, awaited, result, effective, has_secrets=has_secrets)
            problems.append(f"{name}: {message}")
    return problems


def _component(environment: Environment, target: TargetStatus, name: str, revisions: tuple[Revision, ...]) -> Component:
    return Component(environment.metadata.namespace, environment.metadata.name, target.namespace, name, revisions)


async def _report_not_reverted(
    deps: Deps, environment: Environment, row: DriftStatus, target: TargetStatus, reason: str
) -> Environment:
    """Report once why the drift is not reverted."""
    last_revert = row.revert or DriftRevert(tries=0, promotion_uid=target.promotion_uid, last_at=deps.clock.now())
    if last_revert.message == reason[:1024]:
        return environment
    deps.events.emit(
        environment,
        Severity.WARNING,
        reasons.DRIFT_CORRECTION,
        f"{target.application}: drift is not reverted: {reason}",
    )
    put = last_revert.with_fields(message=reason[:1024])
    return await _save(deps, environment, row.with_fields(revert=put))


def open_record(deps: Deps, environment: Environment, application: str) -> ChangeRequest | None:
    """The open ChangeRequest that records the target's unauthorized changes, or None."""
    record = newest_record(deps, environment, application)
    ended = record is not None and record.status.has_ended
    return None if ended else record
