"""Finds the objects and data that a promotion would delete, such as a PersistentVolumeClaim that the new chart lacks.

It compares the plan with Helm's records, and reads a live object only if that may hold data.
"""

import asyncio
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from datetime import timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.common import Manifest
from lockflight.api.promotion import Action
from lockflight.api.release import Release
from lockflight.api.removals import Removal
from lockflight.policy.history.revisions import revision_for_charts
from lockflight.policy.history.running_revisions import running_revisions
from lockflight.policy.history.target_status import obsolete_helm_releases
from lockflight.policy.plans.approved_objects import Objects
from lockflight.policy.plans.data_objects import KINDS_WITH_DATA, allowed_deletions, object_name
from lockflight.policy.plans.immutable import revisions_in_place
from lockflight.policy.plans.model import HelmStatus, PlanProblem, Ref, Revision
from lockflight.policy.plans.removals import ANY_OBJECT, InPlace, LiveData, ToApply, Transition, owning_stateful_sets
from lockflight.policy.targets.deployers.handover import revisions_in_effect
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.ports.errors import PortError, RefusedError
from lockflight.workflow.plans.generated import find_outcomes, keys_of_revision
from lockflight.workflow.runtime.caches import Planned, RemovalCheck
from lockflight.workflow.runtime.deps import Deps

_CACHE_FOR: Final = timedelta(seconds=30)
"""How long a result is used that depends on live objects."""


async def find_removals(  # noqa: PLR0913
    deps: Deps,
    release: Release,
    planned: Planned,
    revisions: tuple[Revision, ...],
    action: Action,
    *,
    fresh: bool,
    own_promotions: Collection[str] = (),
) -> tuple[Removal, ...] | PlanProblem:
    """Return what the promotion and its rollback delete. Only a deployment has to wait if that cannot be found out.

    ``own_promotions`` are the UIDs of the promotions that carry out the plan. A value that one of them has just
    generated does not count as lost, or it would stop halfway.
    """
    if planned.plan.hands_over:
        return ()
    if any(component.name not in planned.approved for component in planned.plan.components):
        return ()
    in_place, now = _revisions_to_compare(deps, release, planned, revisions), deps.clock.now()
    last = planned.removal_checks.get(action)
    has_begun = any(each.promotion_uid in own_promotions for each in revisions)
    is_recent = last is not None and last.until is not None and now < last.until and last.has_begun == has_begun
    if last is not None and last.revisions == in_place and (last.until is None or (is_recent and not fresh)):
        return last.removals
    target = planned.plan.namespace
    try:
        running = await _read_records(deps, release, target, in_place)
        to_apply = await asyncio.to_thread(_to_apply, planned, revisions)
        allowed, options = allowed_deletions(release, action), deps.options
        transition = Transition(
            target,
            action,
            running,
            to_apply,
            allowed,
            has_engine=not options.helm_program,
            stateless=options.stateless_kinds,
        )
        outcomes = await find_outcomes(deps, planned, revisions) if action is Action.DEPLOY else None
        lost = {} if outcomes is None or has_begun else outcomes.lost
        live = await _read_live(deps, transition, {each.helm_release for each in in_place})
        removals = transition.removals(replace(live, lost=lost))
    except PortError as error:
        message = f"it is not known whether the release deletes data in {target}: {error}"
        return PlanProblem(reasons.CANNOT_EVALUATE, message) if action is Action.DEPLOY else ()
    depends_on_live = transition.suspects or transition.drops_custom_resources or outcomes is not None
    until = now + _CACHE_FOR if depends_on_live else None
    planned.removal_checks[action] = RemovalCheck(in_place, removals, until, has_begun)
    return removals


async def read_uninstallation(
    deps: Deps, release: Release, target: str, in_place: Sequence[Revision], leaving: Collection[str]
) -> tuple[Transition, LiveData]:
    """Read the recorded and live objects of one of the Helm releases that are ``leaving``. Raises PortError."""
    running = await _read_records(deps, release, target, in_place)
    transition = Transition(target, Action.REMOVE, running, (), (), stateless=deps.options.stateless_kinds)
    return transition, await _read_live(deps, transition, leaving)


async def objects_by_helm_release(deps: Deps, target: str, without: Collection[str]) -> dict[str, set[str]]:
    """The names of the objects and hooks that the other Helm releases in a namespace have. Raises PortError."""
    revisions, found = await deps.helm.revisions(target, None), defaultdict[str, set[str]](set)
    for name in {each.helm_release for each in revisions}.difference(without):
        for revision in revisions_in_effect(revisions, name):
            recorded = await deps.revision_cache.recorded(deps.helm, target, revision)
            found[name].update([object_name(obj, target) for obj in recorded.objects] if recorded else [ANY_OBJECT])
    return dict(found)


def _revisions_to_compare(
    deps: Deps, release: Release, planned: Planned, revisions: Sequence[Revision]
) -> tuple[Revision, ...]:
    """Return the revisions that may be live, of the Helm releases that the promotion changes or uninstalls."""
    releases = deps.store.siblings(release.metadata.namespace, release.spec.application)
    names = [each.helm_release for each in planned.plan.removes] or [
        *(each.helm_release for each in planned.plan.components),
        *obsolete_helm_releases(revisions, release, releases, planned.plan.helm_releases),
    ]
    in_place = (revision for name in names for revision in revisions_in_place(revisions, name))
    return tuple(revision for revision in in_place if revision.status is not HelmStatus.UNINSTALLED)


async def _read_records(deps: Deps, release: Release, target: str, in_place: Sequence[Revision]) -> list[InPlace]:
    """Read the objects of these revisions. Unreadable ones are left out, because Helm deletes nothing of them."""
    running = running_revisions(in_place)
    upgraded = {each.helm_release for each in running} & release.spec.helm_releases()
    return [
        InPlace(
            recorded.objects,
            by_tool=revision.tool is not None,
            is_leftover=revision.helm_release in upgraded and revision not in running,
            generated=keys_of_revision(deps, target, revision),
        )
        for revision in in_place
        if (recorded := await deps.revision_cache.recorded(deps.helm, target, revision)) is not None
    ]


def _to_apply(planned: Planned, revisions: tuple[Revision, ...]) -> list[ToApply]:
    numbers = ((each, revision_for_charts(revisions, each.helm_release)) for each in planned.plan.components)
    return [ToApply(planned.approved[c.name].of(n).planned, n > 1, dict(c.generated)) for c, n in numbers]


async def _read_live(deps: Deps, transition: Transition, own: Collection[str]) -> LiveData:
    target, by_kind = transition.target, defaultdict[str, dict[Ref, Manifest]](dict)
    for obj in transition.suspects:
        by_kind[str(obj.get("kind"))][ref_of(obj, target)] = obj
    claims, owners = await read_claims(deps, target) if transition.drops_custom_resources else ((), {})
    found = await asyncio.gather(*(_read_kind(deps, target, kind, objects) for kind, objects in by_kind.items()))
    objects = {**owners, **{ref: obj for of_kind in found for ref, obj in of_kind.items()}}
    others = await objects_by_helm_release(deps, target, own) if transition.removes_hooks else {}
    return LiveData(objects, claims, of_others=set[str]().union(*others.values()))


async def _read_kind(deps: Deps, target: str, kind: str, objects: Mapping[Ref, Manifest]) -> Mapping[Ref, Manifest]:
    """The live objects. If the deployer may not read them, they count as being what the manifests say."""
    try:
        if kind in KINDS_WITH_DATA:
            return await deps.target.metadata(target, tuple(objects))
        return (await deps.target.live(target, tuple(objects), pods=False)).objects
    except RefusedError:
        return objects


async def read_claims(deps: Deps, target: str) -> tuple[Objects, Mapping[Ref, Manifest]]:
    """The metadata of all claims, and of the StatefulSets that own them; none if the deployer may not list them."""
    try:
        claims = await deps.target.claims(target)
        return claims, await deps.target.metadata(target, owning_stateful_sets(claims))
    except RefusedError:
        return (), {}
