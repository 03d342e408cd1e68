"""Check the health of what runs, and write it to the Environment's status when it changes."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress

from lockflight.api import reasons
from lockflight.api.common import STACK_LABEL, Tier, parse_duration
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.health import HealthState, TargetHealth
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.policy.targets.drift.expected import ExpectedObject
from lockflight.policy.targets.health.judgment import (
    Workloads,
    gone,
    needs_events,
    observed_health,
    unknown,
    workloads_among,
)
from lockflight.policy.targets.health.text import describe_health
from lockflight.ports.errors import PortError, RefusedError
from lockflight.ports.kubernetes import Live
from lockflight.ports.operator import Severity
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.status import write_status
from lockflight.workflow.targets.clusters.readiness import problem_with_cluster
from lockflight.workflow.targets.deployers.start_problems import read_warnings
from lockflight.workflow.targets.drift.live_objects import read_application_revisions
from lockflight.workflow.targets.drift.own_work import read_expected, work_stamp

_WARNINGS = {
    HealthState.GONE: reasons.WORKLOADS_GONE,
    HealthState.CRASHING: reasons.CRASHING,
    HealthState.DEGRADED: reasons.DEGRADED,
}


async def check_health(
    deps: Deps,
    environment: Environment,
    targets: Sequence[TargetStatus],
    read: Mapping[tuple[str, str, str], Live],
    recording: Callable[[TargetStatus], AbstractContextManager[object]] = nullcontext,
) -> Environment:
    """Check those of ``targets`` that are not being deployed. Returns the environment as it is afterwards.

    ``read`` has what was just read, by namespace, application, and work stamp. Raises PortError if it cannot write.
    """
    checked: dict[tuple[str, str], TargetHealth] = {}
    for target in targets:
        if (stamp := work_stamp(deps, environment, target)) is None:
            continue
        live = read.get((target.namespace, target.application, stamp))
        with recording(target):
            health = await _health(deps, environment.in_cluster_of(target), target, stamp, live)
        if work_stamp(deps, environment, target) == stamp:
            checked[target.namespace, target.application] = health
    before = {(each.namespace, each.application): each for each in environment.status.health or ()}
    latest = deps.store.get(Environment, environment.metadata.namespace, environment.metadata.name)
    if latest is not None and latest.metadata.uid == environment.metadata.uid:
        environment = latest
    stored = {(each.namespace, each.application): each for each in environment.status.health or ()}
    # Another check may have ended meanwhile.
    checked = {place: health for place, health in checked.items() if stored.get(place) == before.get(place)}
    places = ((each.namespace, each.application) for each in environment.status.targets)
    rows = tuple(filter(None, (checked.get(place) or stored.get(place) for place in places)))
    written = await write_status(deps, environment, environment.status.with_fields(health=rows or None), guarded=True)
    for target in written.status.targets:
        place = target.namespace, target.application
        health_now, was = checked.get(place), stored[place].state if place in stored else None
        if health_now is not None and health_now.state in _WARNINGS and health_now.state is not was:
            message = f"{written.describe_target(target)} {target.shown_version}: {describe_health(health_now)}"
            deps.events.emit(written, Severity.WARNING, _WARNINGS[health_now.state], message)
    return written


async def check_health_before_start(deps: Deps, promotion: Promotion, *, is_urgent: bool) -> None:
    """Check the health of the upstream targets that the promotion relies on, and of the one whose soak it ends.

    The regular check can be a minute old, and after a restart as old as the last operator. Raises PortError only for
    the upstream targets.
    """
    stack, name = promotion.metadata.namespace, promotion.spec.environment_ref.name
    release = deps.store.get(Release, stack, promotion.spec.release_ref.name)
    if release is None or promotion.status.execution is not None:
        return
    environments = tuple(deps.store.list(Environment, stack))
    rules = [effective_environment(deps, each) for each in environments]
    soaks_in = {each.name: each.promotes_from for each in rules if parse_duration(each.spec.soak or "0s")}
    # Crashes keep planned work out of production even without a soak.
    minds_crashes = not is_urgent and any(each.name == name and each.spec.tier is Tier.PRODUCTION for each in rules)
    relies_on_health = (name in soaks_in or minds_crashes) and promotion.spec.action is Action.DEPLOY
    # A route may skip the environments that are directly upstream.
    upstream = _upstream_of(deps, name, environments) if relies_on_health else set()
    for environment in environments:
        targets = environment.targets_of(release.spec.application)
        if environment.metadata.name in upstream:
            if own := [each for each in targets if each.digest == release.status.digest]:
                await check_health(deps, environment, own, {})
        elif environment.metadata.name == name and any(name in each for each in soaks_in.values()):
            seen = deps.comparisons.workloads
            if unseen := [t for t in targets if (work_stamp(deps, environment, t), t.namespace) not in seen]:
                with suppress(PortError):
                    await check_health(deps, environment, unseen, {})


def _upstream_of(deps: Deps, name: str, environments: Sequence[Environment]) -> set[str]:
    direct = {each.metadata.name: effective_environment(deps, each).promotes_from for each in environments}
    found, remaining = set[str](), list(direct.get(name, ()))
    while remaining:
        if (each := remaining.pop()) not in found:
            found.add(each)
            remaining += direct.get(each, ())
    return found


async def _health(
    deps: Deps, environment: Environment, target: TargetStatus, stamp: str, live: Live | None
) -> TargetHealth:
    previous, now = environment.health_of(target), deps.clock.now().replace(microsecond=0)
    if (problem := problem_with_cluster(deps, environment)) is not None:
        return unknown(target, previous, problem.message, now)
    try:
        # The store has no namespaces of a cluster that this process has not contacted yet.
        namespace = deps.store.namespace(target.namespace) or await deps.target.namespace(target.namespace)
        if namespace is None or namespace.terminating:
            return gone(target, previous, f"namespace {target.namespace} was deleted", now)
        if namespace.labels.get(STACK_LABEL) != environment.metadata.namespace:
            return unknown(target, previous, f"namespace {target.namespace} does not belong to this stack", now)
        workloads = await _workloads(deps, environment, target, stamp)
        if workloads is None:
            return gone(target, previous, f"it is not installed in {target.namespace}", now)
        if live is None:
            live = await deps.target.live(target.namespace, workloads.refs, pods=True) if workloads.refs else Live({})
        events = await read_warnings(deps, target.namespace) if needs_events(target, workloads, live.pods, now) else ()
    except PortError as error:
        return unknown(target, previous, str(error), now)
    return observed_health(target, previous, workloads, live.objects, live.pods, now, events)


async def _workloads(deps: Deps, environment: Environment, target: TargetStatus, stamp: str) -> Workloads | None:
    """Return the workloads that should run; None if somebody has uninstalled the release. Raises PortError."""
    known, key = deps.comparisons.workloads, (stamp, target.namespace)
    if key not in known:
        try:
            known[key] = workloads_among(await _expected(deps, environment, target, stamp), target.namespace)
        except RefusedError:
            if await read_application_revisions(deps, environment, target.application, target.release):
                raise
            return None
    return known[key]


async def _expected(deps: Deps, environment: Environment, target: TargetStatus, stamp: str) -> Sequence[ExpectedObject]:
    promotion = deps.store.promotion(target.promotion_uid)
    if promotion is not None:
        return await deps.comparisons.applied(
            stamp, target.namespace, lambda: read_expected(deps, environment, target, promotion)
        )
    # The promotion was deleted. The target also lists the revisions of components that were uninstalled since.
    records = [await deps.helm.recorded(target.namespace, r.helm_release, r.revision) for r in target.revisions]
    if target.revisions and not any(records):
        msg = f"Helm's records of {target.application} in {target.namespace} are missing or unreadable"
        raise RefusedError(msg)
    return [ExpectedObject((obj,)) for recorded in records if recorded for obj in recorded.objects]
