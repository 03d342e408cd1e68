"""Finds out whether an environment's Helm values have changed since the last deployment.

An edit of the values, or of a ConfigMap in ``valuesFrom``, only takes effect with the next promotion. Until then, the
condition ConfigurationPending says so. This file also finds the old values that a rollback would bring back.
"""

import hashlib
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.common import find, merge
from lockflight.api.configuration import (
    CHECK_CONFIGURATION_ANNOTATION,
    MAX_REQUEST,
    MAX_RETURNING,
    ConfigurationState,
    ConfigurationStatus,
    ReturningValues,
)
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.policy.history.helm import HelmHistory
from lockflight.policy.history.running_revisions import running_revisions
from lockflight.policy.history.way_back import way_back
from lockflight.policy.plans.difference import compare_with_plan
from lockflight.policy.plans.model import Footprint, PlanProblem, short_digest
from lockflight.policy.plans.values.merging import ValuesSourceError
from lockflight.policy.plans.values.pending import (
    ValuesOutcome,
    ValuesOverTime,
    changed_deployer,
    changed_values,
    configuration_status,
    deployed_these,
    pending_condition,
    returning_values,
)
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, TargetPromotions
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.promotions.waves import promotion_in, promotions_at
from lockflight.ports.errors import PortError
from lockflight.ports.operator import Severity
from lockflight.workflow.plans.definitions import running_with_definitions
from lockflight.workflow.plans.planning import plan_for
from lockflight.workflow.plans.rendering import Source, read_list
from lockflight.workflow.plans.returning_values import by_component, current_values, read_values_over_time
from lockflight.workflow.runtime.caches import Planned
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index, target_value
from lockflight.workflow.runtime.status import write_status
from lockflight.workflow.targets.drift import live_objects

SOURCES_INTERVAL: Final = timedelta(seconds=30)
"""How often to read ConfigMaps and Secrets, which are not watched, and to repeat a comparison that failed."""

Statuses = tuple[ConfigurationStatus, ...]


@dataclass(frozen=True, slots=True)
class _Check:
    """The last result for an environment, with what it was computed from."""

    inputs: object
    sources: bytes
    """A keyed digest of the values in ConfigMaps and Secrets."""
    statuses: Statuses
    returning: tuple[ReturningValues, ...]
    is_complete: bool


@dataclass(frozen=True, slots=True)
class _Sources:
    """The values from ConfigMaps and Secrets, by ``valuesFrom`` list. An unreadable list has its error instead."""

    by_path: Mapping[str, Sequence[Source] | ValuesOutcome]

    def of(self, effective: EffectiveEnvironment, application: str) -> Sequence[Source] | ValuesOutcome:
        """What an application gets in the selected cluster."""
        sources: list[Source] = []
        for read in (self.by_path.get(entry.path, ()) for entry in effective.spec.entries(application)):
            if isinstance(read, ValuesOutcome):
                return read
            sources += read
        return sources


async def check_configuration(
    deps: Deps, environment: Environment, effective: EffectiveEnvironment, targets: Sequence[TargetStatus]
) -> Statuses:
    """The applications whose values have changed or could not be compared, and those that somebody asked about.

    They are only compared again if values, targets, or requests have changed.
    """
    if not targets:
        deps.checked.record_configuration(environment.metadata.uid, None)
        return ()
    meta, baseline = environment.metadata, effective.baseline
    requests = {target.application: _request(deps, target) for target in targets}
    inputs = (
        (meta.generation, environment.status.in_force),
        (baseline.metadata.uid, baseline.metadata.generation, baseline.status.in_force)
        if baseline is not None
        else None,
        [(target.namespace, target.promotion_uid) for target in targets],
        requests,
    )
    last = deps.checked.configuration(meta.uid)
    last = last if isinstance(last, _Check) and last.inputs == inputs else None
    is_due = deps.checked.start_reading_sources(meta.uid, deps.clock.now(), SOURCES_INTERVAL)
    if last is not None and not is_due:
        return last.statuses
    sources = await _read_sources(deps, meta.namespace, effective, targets)
    digest = hashlib.blake2b(ascii(sources).encode(), key=deps.process_key).digest()
    if last is not None and last.sources == digest and last.is_complete:
        return last.statuses
    outcomes: dict[str, dict[str, ValuesOutcome]] = defaultdict(dict)
    for target in targets:
        there = environment.in_cluster_of(target)
        selected = effective.in_cluster(there.cluster)
        outcome = sources.of(selected, target.application)
        if not isinstance(outcome, ValuesOutcome):
            outcome = await _compare(deps, there, selected, target, outcome)
        outcomes[target.application][cluster_of(target.namespace)] = outcome
    found = (configuration_status(name, outcomes[name], requests[name]) for name in sorted(outcomes))
    statuses = tuple(status for status in found if status is not None)
    returning, is_complete = await _find_returning(deps, environment, effective, targets, sources)
    check = _Check(inputs, digest, statuses, returning, is_complete and not _has_unknown(statuses))
    deps.checked.record_configuration(meta.uid, check)
    return statuses


def last_returning_values(deps: Deps, environment: Environment) -> tuple[ReturningValues, ...] | None:
    """``status.returningValues`` according to the last call of ``check_configuration``."""
    last = deps.checked.configuration(environment.metadata.uid)
    return (last.returning or None) if isinstance(last, _Check) else None


def next_configuration_check(deps: Deps, environment: Environment, effective: EffectiveEnvironment) -> datetime | None:
    """When to check again although no event arrives; None if that is not needed."""
    status, last = environment.status, deps.checked.configuration(environment.metadata.uid)
    has_failed = _has_unknown(status.configuration) or (isinstance(last, _Check) and not last.is_complete)
    is_needed = status.targets and (effective.spec.all_sources() or has_failed)
    return deps.checked.sources_due(environment.metadata.uid, SOURCES_INTERVAL) if is_needed else None


async def refresh_configuration_pending(
    deps: Deps, environment: Environment, effective: EffectiveEnvironment
) -> Environment:
    """Update the condition ConfigurationPending outside of the work queue, in which promotions go first.

    Returns the environment as it was written. Raises PortError.
    """
    if not effective.spec.all_sources():
        return environment
    statuses = await check_configuration(deps, environment, effective, environment.status.targets)
    returning = last_returning_values(deps, environment)
    if (statuses, returning) == (environment.status.configuration, environment.status.returning_values):
        return environment
    pending = pending_condition(statuses, environment.metadata.generation, deps.clock.now())
    conditions = merge(environment.status.conditions, [pending])
    status = environment.status.with_fields(configuration=statuses, returning_values=returning, conditions=conditions)
    written = await write_status(deps, environment, status, guarded=True)
    report_pending_values(deps, environment, written)
    return written


def report_pending_values(deps: Deps, before: Environment, after: Environment) -> None:
    """Emit an event when values begin to wait for a promotion, and when none waits anymore."""
    old, new = (
        {(row.application, row.message) for row in each.status.configuration if row.state is ConfigurationState.PENDING}
        for each in (before, after)
    )
    pending = find(after.status.conditions, reasons.CONFIGURATION_PENDING)
    if pending is not None and (new - old or (old and pending.status == "False")):
        deps.events.emit(after, Severity.NORMAL, pending.reason, pending.message or "no values wait for a promotion")


def _has_unknown(statuses: Statuses) -> bool:
    return any(status.state is ConfigurationState.UNKNOWN for status in statuses)


def _request(deps: Deps, target: TargetStatus) -> str:
    """Return the annotation with which somebody has asked to compare the target's values again; empty if none."""
    promotion = deps.store.promotion(target.promotion_uid)
    annotations: Mapping[str, str] = promotion.metadata.annotations if promotion is not None else {}
    return annotations.get(CHECK_CONFIGURATION_ANNOTATION, "")[:MAX_REQUEST]


async def _read_sources(
    deps: Deps, stack: str, effective: EffectiveEnvironment, targets: Sequence[TargetStatus]
) -> _Sources:
    """Read the ConfigMaps and Secrets. That is allowed, because only releases that already run get them."""
    # A rollback can return to a release with a former name.
    entries = {
        entry.path: entry.sources
        for target in targets
        for name in effective.names_of(target.application)
        for entry in effective.spec.in_cluster(cluster_of(target.namespace)).entries(name)
    }
    return _Sources(
        {
            path: await _or_outcome(read_list(deps, stack, effective.name, path, entries[path]))
            for path in sorted(entries)
        }
    )


async def _or_outcome(reading: Awaitable[Sequence[Source]]) -> Sequence[Source] | ValuesOutcome:
    try:
        return await reading
    except ValuesSourceError as error:
        return ValuesOutcome(ConfigurationState.PENDING, f"the new values cannot be used: {error.problem.message}")
    except PortError as error:
        return ValuesOutcome(ConfigurationState.UNKNOWN, f"valuesFrom cannot be read: {error}")


async def _compare(
    deps: Deps,
    environment: Environment,
    effective: EffectiveEnvironment,
    target: TargetStatus,
    sources: Sequence[Source],
) -> ValuesOutcome:
    """Return whether today's values, or the deployer, differ from those with which the target was deployed.

    For example, ``replicas`` was raised in a ConfigMap since: the outcome is Pending, and names the value. ``real`` are
    today's values, and ``public`` the same with secret values masked.
    """
    release = deps.store.get(Release, environment.metadata.namespace, target.release)
    if release is None or release.spec.adopts is not None:
        return ValuesOutcome()
    promotion = deps.store.promotion(target.promotion_uid)
    if promotion is not None and (switch := changed_deployer(promotion_in(environment, promotion), effective, target)):
        return ValuesOutcome(ConfigurationState.PENDING, switch)
    parts = release.spec.parts(environment.metadata.name)
    real, public = current_values(release, effective, sources)
    as_planned = promotion is not None and deployed_these(promotion_in(environment, promotion), public)
    if as_planned and real == public and not _request(deps, target):
        return ValuesOutcome()
    # Only Helm's storage has the values from Secrets. It also shows whether the release still runs.
    running = await _read_running(deps, environment, target, release)
    if isinstance(running, str):
        return ValuesOutcome(ConfigurationState.UNKNOWN, running)
    changed = changed_values(
        (running[part.helm_release(target.application)], real[part.name], public[part.name]) for part in parts
    )
    if not (changed.secret if as_planned else changed):
        return ValuesOutcome()
    objects = await _changed_objects(deps, environment, effective, target, release, tuple(running.values()))
    return ValuesOutcome(ConfigurationState.PENDING, f"{changed}; objects {objects}" if objects else str(changed))


async def _read_running(
    deps: Deps, environment: Environment, target: TargetStatus, release: Release
) -> Mapping[str, Footprint] | str:
    """The deployed revision of each component by its Helm release, or why that cannot be compared."""
    try:
        revisions = await live_objects.read_application_revisions(deps, environment, target.application, target.release)
    except PortError as error:
        return f"Helm's storage in {target.namespace}: {error}"
    digest = short_digest(target.digest)
    deployed = [r for r in running_revisions(revisions) if r.release_digest == digest]
    names = release.spec.helm_releases(environment.metadata.name)
    missing = sorted(names - {revision.helm_release for revision in deployed})
    if missing:
        return f"Helm release {join_names(missing)} in {target.namespace} is not what {target.promotion} deployed"
    running = await deps.revision_cache.running(deps.helm, deps.store, target.namespace, deployed)
    return running.message if isinstance(running, PlanProblem) else {part.name: part for part in running}


async def _changed_objects(
    deps: Deps,
    environment: Environment,
    effective: EffectiveEnvironment,
    target: TargetStatus,
    release: Release,
    running: tuple[Footprint, ...],
) -> str:
    """The objects that the new values would change; empty if there are none, or if that is not known."""
    stack = environment.metadata.namespace
    try:
        planned = await plan_for(deps, stack, release, environment, effective, target.namespace, secrets=True)
    except PortError:
        return ""
    if not isinstance(planned, Planned):
        return ""
    before = await running_with_definitions(deps, running, planned.plan, rollback=True)
    if isinstance(before, PlanProblem):
        return ""
    difference = compare_with_plan(before, planned.plan, before=target.version, after=target.version)
    return join_names(map(str, difference.objects))


async def _find_returning(
    deps: Deps,
    environment: Environment,
    effective: EffectiveEnvironment,
    targets: Sequence[TargetStatus],
    sources: _Sources,
) -> tuple[tuple[ReturningValues, ...], bool]:
    """What rollbacks would bring back, and whether all targets could be read. People cannot read Helm's storage."""
    found: dict[str, tuple[Release, list[ValuesOverTime]]] = {}
    unread: set[str] = set()
    is_complete = True
    for target in targets:
        try:
            async for release, values in _earlier_values(
                deps, environment.in_cluster_of(target), effective, target, sources
            ):
                if values is None:
                    unread.add(release.metadata.name)
                else:
                    found.setdefault(release.metadata.name, (release, []))[1].extend(values)
        except PortError:
            is_complete = False
    kept = (each for each in environment.status.returning_values or () if each.release in unread)
    return (*filter(None, (returning_values(*each) for each in found.values())), *kept)[:MAX_RETURNING], is_complete


async def _earlier_values(
    deps: Deps,
    environment: Environment,
    effective: EffectiveEnvironment,
    target: TargetStatus,
    sources: _Sources,
) -> AsyncIterator[tuple[Release, Sequence[ValuesOverTime] | None]]:
    """Yield each recent release with the values that it had, unless those were today's. Raises PortError.

    A release whose sources cannot be read has None.
    """
    meta, application, effective = environment.metadata, target.application, effective.in_cluster(environment.cluster)
    with deps.store.without_tracking():
        place = target_value(application, meta.name)
        promotions = deps.store.by_index(Promotion, Index.PROMOTIONS_INTO_TARGET, meta.namespace, place)
        releases = deps.store.siblings(meta.namespace, application)
    history = HelmHistory(environment, TargetPromotions(promotions_at(target.namespace, promotions)), releases)
    for release in history.recent_releases(target):
        if isinstance(todays := sources.of(effective, release.spec.application), ValuesOutcome):
            yield release, None
            continue
        real, public = current = current_values(release, effective, todays)
        verified = [
            p for p in history.promotions if p.spec.release_ref.name == release.metadata.name and p.status.verified_at
        ]
        if real == public and verified and all(deployed_these(each, public) for each in verified):
            continue
        if not history.revisions:
            revisions = await live_objects.read_application_revisions(deps, environment, application, target.release)
            history = replace(history, revisions=tuple(revisions))
        restored = by_component(release, meta.name, way_back(history, release).revisions)
        yield release, await read_values_over_time(deps, target.namespace, restored, history.revisions, current)
