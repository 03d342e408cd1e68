"""Compares live objects with what was deployed: after each apply, and every minute in UAT and Production.

The loop (``keep_comparing``) also starts the checks of health and of drift. A "work stamp" (``own_work.py``) changes
whenever Lockflight changes a target, so a comparison that overlaps a deployment is discarded.
"""

import asyncio
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Final

import structlog

from lockflight.api import reasons
from lockflight.api.common import ENVIRONMENT_LABEL, STACK_LABEL, Tier, condition, find, merge
from lockflight.api.deployer import tool_in
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.promotion import Promotion
from lockflight.memory.places import working_for
from lockflight.policy.common.internal_errors import describe_exception
from lockflight.policy.history.history import History
from lockflight.policy.history.replaced import is_image
from lockflight.policy.plans.hooks import is_hook
from lockflight.policy.plans.model import Ref
from lockflight.policy.plans.writers import with_keys
from lockflight.policy.promotions.canaries.following import allowed_images, foreign_images
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.rules.tightening import image_registries
from lockflight.policy.targets.access.guard import BreakGlassSession, TargetNamespace
from lockflight.policy.targets.drift.canary_objects import is_canary
from lockflight.policy.targets.drift.expected import ExpectedObject, closest_manifests
from lockflight.policy.targets.drift.facts import has_pods, ref_of
from lockflight.policy.targets.drift.manifest_comparison import Difference, affects_pods, break_glass_writes
from lockflight.policy.targets.health.judgment import runs_always
from lockflight.ports.errors import ConflictError, PortError, RefusedError
from lockflight.ports.kubernetes import Live
from lockflight.ports.operator import Severity
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.plans.writers import writers_in
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index, Key, key_of, target_value
from lockflight.workflow.runtime.status import write_status
from lockflight.workflow.targets.access.routine import record_routine_work
from lockflight.workflow.targets.deployers.run import Failure, PlannedRun
from lockflight.workflow.targets.deployers.tool_conditions import refresh_tool_conditions
from lockflight.workflow.targets.drift.detect import check_and_revert_drift, record_differences, unreported_drift
from lockflight.workflow.targets.drift.idle import IdleTargets
from lockflight.workflow.targets.drift.live_objects import compare_pins, read_application_revisions
from lockflight.workflow.targets.drift.own_work import read_expected, work_stamp
from lockflight.workflow.targets.drift.pending_values import refresh_configuration_pending
from lockflight.workflow.targets.drift.workloads import describe_with_remedy, read_workloads, workload_differences
from lockflight.workflow.targets.health import check_health

log = structlog.get_logger()

COMPARE_INTERVAL: Final = timedelta(minutes=1)
_MIN_SLEEP: Final = timedelta(seconds=1)
"""Many environments are compared in batches, because waking up for each one costs more processor time."""
_MAX_TOGETHER: Final = 8
"""How many environments are compared at the same time if their turns are due."""
_ATTEMPTS: Final = 3


async def compare_applied(run: PlannedRun) -> Failure | None:
    """Compare the live objects with what was just applied, before the verification. Raises PortError."""
    try:
        applied = await _applied_objects(run)
        live = await read_workloads(run.deps, run.namespace, applied)
    except RefusedError as refusal:
        return Failure(run.shown(f"could not compare what was applied with the rendered manifests: {refusal}"))
    # What the deployment has left on purpose does not fail it, even if it is drift.
    writers, expected = writers_in(run.deps, run.namespace, run.effective.spec, applied), []
    for obj in applied:
        found = live.objects.get(ref_of(obj, run.namespace), {})
        expected.append(with_keys(obj, found, writers.kept_keys(obj, found)))
    differences = workload_differences(run.deps, expected, live, run.effective, run.namespace)
    if not differences:
        return None
    stack = run.promotion.metadata.namespace
    run.deps.metrics.count("applied_otherwise_total", stack=stack, environment=run.effective.name)
    return Failure(
        run.shown(
            f"live objects in {run.namespace} differ from the rendered manifests: {describe_with_remedy(differences)}"
        )
    )


async def compare_what_runs(
    deps: Deps, effective: EffectiveEnvironment, namespace: str, applied: Iterable[Mapping[str, Any]]
) -> tuple[Difference, ...]:
    """The images that are not those that were applied, and the missing workloads that should run. Raises PortError."""
    workloads = [obj for obj in applied if has_pods(obj) and not is_hook(obj)]
    if not workloads:
        return ()
    live = await deps.target.live(namespace, tuple(ref_of(obj, namespace) for obj in workloads), pods=False)
    deleted = {ref_of(obj, namespace) for obj in workloads if runs_always(obj)} - set(live.objects)
    differences = workload_differences(deps, workloads, live, effective, namespace)
    return tuple(each for each in differences if is_image(each.path) or each.ref in deleted)


async def _applied_objects(run: PlannedRun) -> tuple[Mapping[str, Any], ...]:
    """What Helm recorded for each component, which was compared with the plan before."""
    unread = {row.helm_release: row.revision for row in run.status.components if row.name not in run.applied}
    applied = [obj for objects in run.applied.values() for obj in objects]
    return (*applied, *await _recorded_manifests(run.deps, run.namespace, unread))


async def _recorded_manifests(
    deps: Deps, namespace: str, revisions: Mapping[str, int]
) -> tuple[Mapping[str, Any], ...]:
    records = await asyncio.gather(*(deps.helm.recorded(namespace, *each) for each in revisions.items()))
    missing = [
        f"{name} {number}" for (name, number), recorded in zip(revisions.items(), records, strict=True) if not recorded
    ]
    if missing:
        msg = f"Helm's record is missing or unreadable: {', '.join(missing)} in {namespace}"
        raise RefusedError(msg)
    return tuple(obj for recorded in records if recorded for obj in recorded.applied if affects_pods(obj))


async def keep_comparing(deps: Deps) -> None:
    """Compare each environment every minute, forever, in turn. Each round begins with the new ones.

    While many promotions wait for a deployment slot, it is every two minutes. Gate Drift makes its own comparison.
    """
    this_round: list[Key] = []
    remaining: list[Key] = []
    turn, pause = deps.clock.now(), COMPARE_INTERVAL / max(1, len(_environments_to_compare(deps)))
    while True:
        turn = await _wait_for_turn(deps, turn, pause)
        if deps.deployment_slots.crowded:
            turn = await _wait_for_turn(deps, turn, pause)
        if not remaining:
            environments = _environments_to_compare(deps)
            _forget_replaced_deployments(deps, environments)
            position = {key: number for number, key in enumerate(this_round)}
            this_round = sorted(map(key_of, environments), key=lambda key: position.get(key, -1))
            remaining, pause = list(this_round), COMPARE_INTERVAL / max(1, len(this_round))
        overdue = 0 if deps.deployment_slots.crowded else max(0, int((deps.clock.now() - turn) / pause))
        due = remaining[: min(1 + overdue, _MAX_TOGETHER)]
        remaining, turn = remaining[len(due) :], turn + max(0, len(due) - 1) * pause
        found = (deps.store.find(key) for key in due)
        await asyncio.gather(*(_compare_in_background(deps, each) for each in found if isinstance(each, Environment)))


async def _wait_for_turn(deps: Deps, last_turn: datetime, pause: timedelta) -> datetime:
    """Compare only requested namespaces until the next turn. Returns when that was due.

    The pause counts from when the last turn was due, so that the time for comparing does not make a round longer.
    """
    turn = max(last_turn + pause, deps.clock.now() - COMPARE_INTERVAL)
    await asyncio.sleep(0)
    while True:
        for namespace in deps.comparisons.take_requests():
            await compare_namespace(deps, namespace)
        now = deps.clock.now()
        # The clock may have been set back.
        turn = min(turn, now + pause)
        if turn <= now:
            return turn
        await deps.sleep_unless(deps.comparisons.requested, max(turn - now, _MIN_SLEEP))


def compare_soon(deps: Deps, namespace: TargetNamespace) -> None:
    """Look for drift in a namespace without waiting for its turn, because somebody had break-glass access."""
    deps.comparisons.request(namespace)


async def compare_namespace(deps: Deps, namespace: TargetNamespace) -> None:
    """Compare the namespace's environment, and check the namespace for drift even if that is not due."""
    labels = namespace.labels
    environment = deps.store.get(Environment, labels.get(STACK_LABEL, ""), labels.get(ENVIRONMENT_LABEL, ""))
    if environment is None or not environment.status.targets:
        return
    for row in environment.status.targets:
        if row.namespace == namespace.name:
            deps.drift.invalidate(environment.in_cluster_of(row).target_key(row.application))
            deps.comparisons.idle.pop((work_stamp(deps, environment, row) or "", row.namespace), None)
    await _compare_in_background(deps, environment)


async def _compare_in_background(deps: Deps, environment: Environment) -> None:
    """Compare the environment, and report any exception instead of letting it end the operator."""
    try:
        await _compare_safely(deps, environment)
    except Exception as error:
        log.error("unexpected error while comparing an environment", key=str(key_of(environment)), exc_info=error)
        deps.metrics.count("reconcile_errors_total", kind=environment.kind)
        message = f"an internal error ({describe_exception(error)}) keeps it from being compared with what runs"
        deps.events.emit(environment, Severity.WARNING, reasons.INTERNAL_ERROR, message)


def _forget_replaced_deployments(deps: Deps, environments: Sequence[Environment]) -> None:
    """Drop what is cached under outdated work stamps, such as the expected objects of a replaced release."""
    running = {(stamp, row.namespace) for each in environments for row, stamp in _free_targets(deps, each)}
    deps.comparisons.keep_only(running)


async def _compare_safely(deps: Deps, environment: Environment) -> None:
    try:
        with working_for(environment.metadata.namespace):
            await _compare_with_retries(deps, environment)
    except PortError as error:
        log.warning("could not compare an environment", name=environment.metadata.name, problem=str(error))


@dataclass(frozen=True, slots=True)
class _Comparison:
    """How a target differs from what was applied, and the live objects that were read for that."""

    differences: tuple[Difference, ...]
    live: Mapping[Ref, Mapping[str, Any]]
    unread: str = ""
    """Why the objects of Argo CD or Flux were not compared."""
    pods: Sequence[Mapping[str, Any]] | None = None
    """None if nothing was read."""
    session: BreakGlassSession | None = None
    """The break-glass access to the namespace that had begun before the objects were read, if any."""


_Compared = dict[tuple[str, str, str], _Comparison]
"""By namespace, application, and work stamp."""


async def _compare_with_retries(deps: Deps, environment: Environment) -> None:
    """Compare an environment. If its status was changed meanwhile, only compare what runs there since."""
    compared: _Compared = {}
    for _ in range(_ATTEMPTS):
        try:
            return await _compare_environment(deps, environment, compared)
        except ConflictError:
            meta = environment.metadata
            current = await deps.hub.get("Environment", meta.namespace, meta.name)
            if not isinstance(current, Environment) or current.metadata.uid != meta.uid:
                return None
            deps.store.put(current)
            environment = current
    return await _compare_environment(deps, environment, compared)


def _environments_to_compare(deps: Deps) -> tuple[Environment, ...]:
    root = deps.options.root_namespace
    return tuple(e for e in deps.store.list(Environment) if e.metadata.namespace != root and e.status.targets)


async def _compare_environment(deps: Deps, environment: Environment, compared: _Compared) -> None:
    idle, reuses_reads = IdleTargets(deps, environment), bool(compared)
    await idle.find()
    environment, complete = await _compare_unless_idle(deps, environment, compared, idle)
    if environment.spec.tier.rank >= Tier.UAT.rank:
        meta = environment.metadata
        for _ in range(len(idle) + len(complete)):
            deps.metrics.count("comparisons_total", stack=meta.namespace, environment=meta.name)
    for target in () if reuses_reads else complete:
        await idle.watch(target, environment)


async def _compare_unless_idle(
    deps: Deps, environment: Environment, compared: _Compared, idle: IdleTargets
) -> tuple[Environment, Sequence[TargetStatus]]:
    """Check differences, health, and drift in each target that is not "idle", or unchanged since its last check.

    Returns the environment as it was written, and the targets that were completely compared.
    """
    is_recorded = environment.spec.tier.rank >= Tier.UAT.rank
    if is_recorded:
        environment = await _compare_targets(deps, environment, compared, idle)
    read = {key: Live(found.live, tuple(found.pods)) for key, found in compared.items() if found.pods is not None}
    active = [row for row in environment.status.targets if row not in idle]
    environment = await check_health(deps, environment, active, read, idle.recording)
    effective, free = effective_environment(deps, environment), _free_targets(deps, environment, idle)
    stamps = {(row.namespace, row.application): stamp for row, stamp in free}
    differing: dict[tuple[str, str], tuple[Difference, ...]] = {}
    live: dict[tuple[str, str], Mapping[Ref, Mapping[str, Any]]] = {}
    unread: dict[tuple[str, str], str] = {}
    if is_recorded:
        for row, stamp in free:
            place = row.namespace, row.application
            if (found := compared.get((*place, stamp))) is not None:
                differing[place], live[place] = found.differences, found.live
                key = environment.in_cluster_of(row).target_key(row.application)
                deps.drift.record_differences(key, found.differences)
                if found.unread:
                    unread[place] = f"{environment.describe_target(row)}: {found.unread}"
        environment = await _write_condition(deps, environment, _describe_targets(deps, environment), unread.values())
    earlier_drift, targets = environment.status.drift, [row for row, _ in free]
    environment = await check_and_revert_drift(
        deps, environment, effective, targets, live, stamps, idle.recording_drift
    )
    environment = await refresh_configuration_pending(deps, environment, effective)
    complete = [] if is_recorded else targets
    for row in targets if is_recorded else ():
        selected, applied = environment.in_cluster_of(row), differing.get((row.namespace, row.application))
        differences = (*(applied or ()), *unreported_drift(deps, selected, row.application, applied or ()))
        is_complete = applied is not None and (row.namespace, row.application) not in unread
        await record_differences(deps, selected, row.application, differences, complete=is_complete)
        if is_complete:
            complete.append(row)
    if is_recorded:
        environment = await record_routine_work(deps, environment, effective, live, stamps, earlier_drift)
        deps.comparisons.sessions |= {
            (stamp, namespace): found.session for (namespace, _, stamp), found in compared.items() if found.session
        }
    return await refresh_tool_conditions(deps, environment, effective), complete


def _free_targets(
    deps: Deps, environment: Environment, left_out: IdleTargets | tuple[()] = ()
) -> list[tuple[TargetStatus, str]]:
    """The targets in which nothing is being deployed or removed, with their work stamps."""
    stamped = ((row, work_stamp(deps, environment, row)) for row in environment.status.targets if row not in left_out)
    return [(row, stamp) for row, stamp in stamped if stamp is not None]


async def _compare_targets(deps: Deps, environment: Environment, compared: _Compared, idle: IdleTargets) -> Environment:
    """Add what is missing in ``compared``. Returns the environment as it is afterwards."""
    effective = effective_environment(deps, environment)
    for row in environment.status.targets:
        stamp = None if row in idle else work_stamp(deps, environment, row)
        if stamp is None or (row.namespace, row.application, stamp) in compared:
            continue
        try:
            with idle.recording(row):
                found = await _compare_target(deps, environment.in_cluster_of(row), effective, row, stamp)
        except PortError as error:
            # Compare the others, and look for drift with what Helm's storage still has.
            log.warning("could not compare a target", name=row.application, problem=str(error))
            continue
        if work_stamp(deps, environment, row) == stamp:
            compared[row.namespace, row.application, stamp] = found
    # Comparing takes long if there are many targets, and promotions that end meanwhile change the status.
    latest = deps.store.get(Environment, environment.metadata.namespace, environment.metadata.name)
    return latest if latest is not None and latest.metadata.uid == environment.metadata.uid else environment


def _describe_targets(deps: Deps, environment: Environment) -> Sequence[str]:
    """One message per target that differs. A target that is being deployed counts as it was last compared."""
    last_results = {
        environment.describe_target(row): (
            deps.drift.differences(environment.in_cluster_of(row).target_key(row.application))
        )
        for row in environment.status.targets
    }
    return [f"{name}: {describe_with_remedy(differences)}" for name, differences in last_results.items() if differences]


async def _compare_target(
    deps: Deps, environment: Environment, effective: EffectiveEnvironment, row: TargetStatus, stamp: str
) -> _Comparison:
    promotion = deps.store.promotion(row.promotion_uid)
    if promotion is None:
        # The promotion was pruned, so its revisions are unknown.
        return _Comparison((), {})
    expected = await deps.comparisons.applied(
        stamp, row.namespace, lambda: read_expected(deps, environment, row, promotion)
    )
    namespace = deps.store.namespace(row.namespace)
    session = namespace.break_glass if namespace is not None else None
    read = await read_workloads(deps, row.namespace, [obj.manifests[0] for obj in expected])
    differences = _differences_unless_unchanged(deps, expected, read, effective, row.namespace, stamp)
    foreign = _foreign_images(deps, environment, effective, promotion, read)
    try:
        unpinned, unread = await find_foreign_revisions(deps, environment, effective, row, promotion), ""
    except RefusedError as error:
        unpinned, unread = (), str(error)
    return _Comparison(
        (*differences, *foreign, *unpinned, *break_glass_writes(read.objects)), read.objects, unread, read.pods, session
    )


def _differences_unless_unchanged(
    deps: Deps,
    expected: Sequence[ExpectedObject],
    live: Live,
    effective: EffectiveEnvironment,
    namespace: str,
    stamp: str,
) -> tuple[Difference, ...]:
    """Return the differences. Objects that have matched before, in the same versions and rules, are skipped."""
    metadata = [obj.get("metadata") or {} for obj in (*live.objects.values(), *live.pods)]
    versions = tuple((meta.get("uid"), meta.get("resourceVersion")) for meta in metadata)
    inputs = (versions, effective.spec, deps.store.namespace(namespace))
    if deps.comparisons.matches.get((stamp, namespace)) == inputs:
        return ()
    applied = closest_manifests(
        expected, lambda manifest: workload_differences(deps, [manifest], live, effective, namespace)
    )
    differences = workload_differences(deps, tuple(applied), live, effective, namespace)
    if not differences and versions and all(map(all, versions)):
        deps.comparisons.matches[stamp, namespace] = inputs
    return differences


def _foreign_images(
    deps: Deps, environment: Environment, effective: EffectiveEnvironment, promotion: Promotion, live: Live
) -> Sequence[Difference]:
    """Return the first unknown image in a canary's pods. Those of older versions have no template to compare with."""
    if not any(map(is_canary, live.objects.values())):
        return ()
    place = target_value(promotion.application, environment.metadata.name)
    others = deps.store.by_index(Promotion, Index.PROMOTIONS_INTO_TARGET, environment.metadata.namespace, place)
    allowed = allowed_images(promotion, History(environment, others), effective.spec)
    if allowed is None:
        return ()
    return tuple(foreign_images(live.objects.values(), live.pods, allowed, None, image_registries(effective.spec)))[:1]


async def _write_condition(
    deps: Deps, environment: Environment, problems: Sequence[str], unread: Collection[str]
) -> Environment:
    generation, now = environment.metadata.generation, deps.clock.now()
    matches = condition(
        reasons.LIVE_OBJECTS_MATCH,
        False if problems else None if unread else True,
        reasons.CHANGED if problems else reasons.CANNOT_EVALUATE if unread else reasons.UNCHANGED,
        "; ".join(problems or unread),
        generation=generation,
        now=now,
    )
    before = find(environment.status.conditions, matches.type)
    if before is not None and (before.status, before.message) == (matches.status, matches.message):
        return environment
    conditions = merge(environment.status.conditions, [matches])
    status = environment.status.with_fields(conditions=conditions)
    environment = await write_status(deps, environment, status, guarded=True)
    if unread and not problems:
        deps.events.emit(environment, Severity.WARNING, matches.reason, matches.message)
    if problems:
        # The warning is the event about the finding, which is emitted only once.
        deps.events.emit(environment, Severity.NORMAL, matches.reason, matches.message)
    return environment


# Find revisions in the objects of Argo CD and Flux that Lockflight did not pin, whatever the drift mode is.


async def find_foreign_revisions(
    deps: Deps, environment: Environment, effective: EffectiveEnvironment, target: TargetStatus, promotion: Promotion
) -> Sequence[Difference]:
    """Compare the tool's objects of a target with Helm's storage. No request is made for Helm. Raises PortError."""
    chosen = tool_in(effective.spec.deployer, environment.cluster)
    if chosen is None and not any(component.tool for component in promotion.status.components):
        return ()
    revisions = await read_application_revisions(deps, environment, target.application, target.release)
    found = await compare_pins(deps, environment, effective, target.namespace, revisions)
    return [each for differences in found.values() for each in differences]
