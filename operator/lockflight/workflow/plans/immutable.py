"""Finds the objects of a plan that cannot be updated, such as a Deployment with a new selector.

It applies them as a dry run with the deployer's rights, so that people learn of this before the deployment fails.
"""

import asyncio
import re
from collections.abc import AsyncIterator, Sequence
from datetime import timedelta
from typing import Final

import structlog

from lockflight.api.common import Manifest, shown
from lockflight.api.release import Release
from lockflight.api.replacing import MAX_FIELDS, ImmutableChange, ReplacementPolicy
from lockflight.policy.history.revisions import revision_for_charts
from lockflight.policy.history.target_status import obsolete_helm_releases
from lockflight.policy.plans.approved_objects import Objects, PackedApproval
from lockflight.policy.plans.data_objects import data_finalizers, is_data
from lockflight.policy.plans.immutable import (
    Candidate,
    allowed_replacements,
    candidates,
    expected_objects,
    immutable_change,
    kind_and_name,
    revisions_in_place,
)
from lockflight.policy.plans.model import PlannedComponent, Revision
from lockflight.policy.plans.one_way import KeptValue, is_replaced_to_return, values_to_keep, with_kept
from lockflight.policy.plans.values.stand_ins import SecretsRepeatedError, StandIns, restore_secrets
from lockflight.policy.promotions.pruning import Identity, by_identity
from lockflight.policy.targets.drift.manifest_comparison import as_helm_applies
from lockflight.ports.errors import GoneError, PortError, RefusedError
from lockflight.ports.kubernetes import RefusedUpdate
from lockflight.workflow.plans.generated import render_in_place
from lockflight.workflow.plans.rendering import redact
from lockflight.workflow.runtime.caches import ImmutableCheck, Planned
from lockflight.workflow.runtime.deps import Deps

log = structlog.get_logger()
_CACHE_FOR: Final = timedelta(seconds=30)
"""How long the answer of a dry run is used, because somebody may delete the object meanwhile."""
_NUMBER: Final = re.compile(r"\d")
_NO_OBSTACLE: Final = (ReplacementPolicy.ALLOWED, ReplacementPolicy.KEPT)


async def find_immutable_changes(
    deps: Deps,
    release: Release,
    planned: Planned,
    revisions: Sequence[Revision],
    *,
    fresh: bool,
    rollback: bool = False,
) -> tuple[ImmutableChange, ...]:
    """Return the objects that would have to be deleted and created again, first those for which that is not allowed.

    For a ``rollback``, the result also has the objects that keep their live value of an immutable field instead. An
    object is not reported if the API server does not answer, or refuses it for another reason.
    """
    found = await asyncio.gather(
        *(
            _check_component(deps, release, planned, component, revisions, fresh=fresh, rollback=rollback)
            for component in planned.plan.components
            if component.name in planned.approved
        )
    )
    changes = (change for of_component in found for change in of_component)
    return tuple(sorted(changes, key=lambda change: change.replacement in _NO_OBSTACLE))


async def _check_component(  # noqa: PLR0913
    deps: Deps,
    release: Release,
    planned: Planned,
    component: PlannedComponent,
    revisions: Sequence[Revision],
    *,
    fresh: bool,
    rollback: bool,
) -> tuple[ImmutableChange, ...]:
    releases = deps.store.siblings(release.metadata.namespace, release.spec.application)
    applied = planned.plan.helm_releases
    names = {*applied, *obsolete_helm_releases(revisions, release, releases, applied)}
    own = revisions_in_place(revisions, component.helm_release)
    others = [each for name in sorted(names - {component.helm_release}) for each in revisions_in_place(revisions, name)]
    in_place, now = (*own, *others), deps.clock.now()
    if not in_place:
        return ()
    key = f"{component.name}/rollback" if rollback else component.name
    last = planned.immutable_checks.get(key)
    if last is not None and last.revisions == in_place and (last.until is None or (not fresh and now < last.until)):
        return last.changes
    namespace, approval = planned.plan.namespace, planned.approved[component.name]
    try:
        recorded = [each async for each in _read_objects(deps, namespace, own)]
        # An object that is new to this component may already exist, because it moves here from another component.
        new = await asyncio.to_thread(_new_objects, approval, recorded, namespace) if others else set()
        moved = [
            tuple(obj for key, obj in by_identity(objects, namespace).items() if key in new)
            async for objects in _read_objects(deps, namespace, others if new else ())
        ]
        suspects = await asyncio.to_thread(_candidates, approval, planned.stand_ins, recorded, moved, namespace)
    except PortError, SecretsRepeatedError:
        # The gates report storage that cannot be read, and the deployment such a chart.
        return ()
    allowed = allowed_replacements(release, revisions, releases.by_digest)
    results = await asyncio.gather(
        *(_dry_run(deps, planned, component, suspect, allowed, rollback=rollback) for suspect in suspects)
    )
    revision = revision_for_charts(tuple(revisions), component.helm_release)
    changes = await _without_renamed(deps, planned, component, revision, [each for each in results if each is not None])
    planned.immutable_checks[key] = ImmutableCheck(in_place, changes, now + _CACHE_FOR if suspects else None)
    return changes


async def _read_objects(deps: Deps, namespace: str, revisions: Sequence[Revision]) -> AsyncIterator[Objects]:
    for revision in revisions:
        if (recorded := await deps.revision_cache.recorded(deps.helm, namespace, revision)) is not None:
            yield recorded.objects


def _new_objects(approval: PackedApproval, recorded: Sequence[Objects], target: str) -> set[Identity]:
    running = by_identity(recorded[0] if recorded else (), target)
    return by_identity(approval.of(2).planned, target).keys() - running.keys()


def _candidates(
    approval: PackedApproval, stand_ins: StandIns, recorded: Sequence[Objects], moved: Sequence[Objects], target: str
) -> tuple[Candidate, ...]:
    """Return the planned objects that need a dry run. ``moved`` are those that come from another component."""
    if not recorded and not any(moved):
        return ()
    upgrade = approval.of(2)
    objects = restore_secrets(upgrade.planned, stand_ins)
    running = tuple(obj for each in (*moved, *recorded[:1]) for obj in each)
    expected = expected_objects(objects, upgrade, running, target, checksums=not stand_ins)
    return candidates(expected, (*recorded, *moved), target)


async def _without_renamed(
    deps: Deps, planned: Planned, component: PlannedComponent, revision: int, changes: Sequence[ImmutableChange]
) -> tuple[ImmutableChange, ...]:
    """Leave out the objects whose name contains the revision number, because Helm creates new ones instead.

    Plans use the number 1 even for an upgrade, so that their digests do not depend on what runs. A stored
    revision that a rollback restores has no chart, and keeps its names.
    """
    if component.name not in planned.charts or not any(_NUMBER.search(change.object) for change in changes):
        return tuple(changes)
    try:
        installed = await asyncio.to_thread(lambda: planned.approved[component.name].of(1).planned)
        rendered = await render_in_place(deps, planned, component, revision, installed)
    except PortError:
        return tuple(changes)
    names = set(map(kind_and_name, rendered.objects))
    return tuple(change for change in changes if change.object in names or not _NUMBER.search(change.object))


async def _dry_run(
    deps: Deps,
    planned: Planned,
    component: PlannedComponent,
    candidate: Candidate,
    allowed: frozenset[str],
    *,
    rollback: bool,
) -> ImmutableChange | None:
    namespace = planned.plan.namespace
    obj = as_helm_applies(candidate.obj, component.helm_release, namespace)
    try:
        refusal = await deps.target.refused_update(namespace, obj)
        if refusal is None:
            return None
        has_data = is_data(obj, refusal.live, deps.options.stateless_kinds)
        change = immutable_change(candidate, refusal.fields, allowed, is_data=has_data)
        if rollback and change.replacement is not ReplacementPolicy.ALLOWED:
            change = await _in_rollback(deps, namespace, obj, refusal, change)
    except PortError as error:
        # The message may quote secret values.
        log.info("a dry run failed", namespace=namespace, kind=obj.get("kind"), error=type(error).__name__)
        return None
    return change.with_fields(fields=tuple(redact(field, planned.secrets) for field in change.fields))


async def _in_rollback(
    deps: Deps, namespace: str, obj: Manifest, refusal: RefusedUpdate, change: ImmutableChange
) -> ImmutableChange:
    """Decide whether a rollback keeps the refused fields, or replaces the object anyway. Raises PortError."""
    kept = () if deps.options.helm_program else await find_kept_values(deps, namespace, obj, refusal)
    if kept:
        fields = shown((each.status.field for each in kept), MAX_FIELDS)
        return change.with_fields(fields=fields, replacement=ReplacementPolicy.KEPT)
    return change.with_fields(replacement=ReplacementPolicy.ALLOWED) if is_replaced_to_return(refusal.live) else change


# Dry runs also show which fields of an object a rollback has to leave as they are.


async def find_kept_values(deps: Deps, namespace: str, obj: Manifest, refusal: RefusedUpdate) -> Sequence[KeptValue]:
    """Return the fewest live values that ``obj`` must keep to be accepted; empty if none will do. Raises PortError.

    For example, a volume claim has grown to 20Gi and cannot shrink, so a rollback to 10Gi leaves the size as it is.
    """

    async def is_accepted(values: Sequence[KeptValue]) -> bool:
        try:
            await deps.target.reapplied(namespace, with_kept(obj, values))
        except RefusedError, GoneError:
            return False
        return True

    has_data = bool(data_finalizers(obj, refusal.live, deps.options.stateless_kinds))
    kept = values_to_keep(obj, refusal.live, refusal.fields, is_data=has_data)
    if not kept or not await is_accepted(kept):
        return ()
    for value in tuple(kept):
        others = [each for each in kept if each is not value]
        if others and await is_accepted(others):
            kept = others
    return kept
