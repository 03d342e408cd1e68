"""Finds the applications that a release requires, or that require it, and what runs of them in the environment.

They are called neighbors. Gate Requires compares their versions with ``spec.requires``, in both directions.
"""

import asyncio
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from functools import partial

from lockflight.api.common import STACK_LABEL, Tier
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.neighbors import Beside
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.policy.common.request import Request
from lockflight.policy.history.replaced import is_replaced_by_hand
from lockflight.policy.history.running_revisions import revisions_from_status
from lockflight.policy.history.targets import target_statuses
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.promotions.observed import RelatedApplication
from lockflight.policy.promotions.rollback_order import GoingBack, ahead_of, is_moving
from lockflight.policy.promotions.waves import environment_targets, promotions_in
from lockflight.policy.releases.dependents import Dependent, dependents_in
from lockflight.policy.releases.related_applications import (
    NeighborQuery,
    find_neighbor,
    verified_neighbors,
    verified_together_in,
)
from lockflight.policy.releases.services import service_of
from lockflight.ports.errors import PortError
from lockflight.workflow.runtime.context import ReadContext
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index
from lockflight.workflow.runtime.store import Place
from lockflight.workflow.targets.drift.live_objects import read_revisions


async def read_neighbors(deps: Deps, s: PartialInput, *, fresh: bool) -> Mapping[str, RelatedApplication]:
    """The related applications and what runs of them, from Helm's storage.

    Never raises PortError: what cannot be read is reported as a problem, which closes the gate.
    """
    if s.release is None or s.environment is None:
        return {}
    names = _related_applications(deps, s, s.release, s.environment)
    neighbors = await asyncio.gather(*(_read_neighbor(deps, s, s.environment, name, fresh=fresh) for name in names))
    ahead = _rollbacks_ahead(deps, s.request, s.environment) if neighbors else {}
    return {n.application: replace(n, rollback_ahead=ahead.get(n.application)) for n in neighbors}


def _rollbacks_ahead(context: ReadContext, own: Request, environment: Environment) -> dict[str, Promotion]:
    """Return, by application, the other rollbacks that the rollback or removal ``own`` has to wait for."""
    if own.action is Action.DEPLOY or own.has_begun:
        return {}
    store, stack, ways = context.store, environment.metadata.namespace, dict[GoingBack, Request]()
    # The promotions of its dependents are tracked. The others only matter for a cycle, and the wait is bounded.
    with store.without_tracking():
        listed = store.by_index(Promotion, Index.PROMOTIONS_INTO, stack, environment.metadata.name)
        others = (each for each in listed if each.spec.action is not Action.DEPLOY and is_moving(each, context.now()))
        for request in (own, *(Request.of(each) for each in others if each.metadata.uid not in own.own_uids)):
            if (way := _going_back(context, request, environment)) is not None:
                ways[way] = request
    own_way = next((way for way, request in ways.items() if request is own), None)
    ahead = ahead_of(own_way, list(ways)) if own_way else ()
    return {each.running.spec.application: promotion for each in ahead if (promotion := ways[each].promotion)}


def _going_back(context: ReadContext, request: Request, environment: Environment) -> GoingBack | None:
    """Return what the request would take away and restore; None if it leaves the release running."""
    stack, name = environment.metadata.namespace, request.release
    release = context.store.get(Release, stack, name)
    if release is None or request.removal is not None:
        return None
    if request.action is Action.REMOVE:
        return GoingBack(release, None)
    rows = (row for row in running_targets(context, environment) if row.application == release.spec.application)
    others = (each for row in rows for each in row.running_releases if each != name)
    running = next((context.store.get(Release, stack, each) for each in others), None)
    return GoingBack(running, release) if running is not None else None


def neighbors_from_status(context: ReadContext, s: PartialInput) -> Mapping[str, RelatedApplication]:
    """Like ``read_neighbors``, but from the status of the environment instead of Helm's storage."""
    if s.release is None or s.environment is None:
        return {}
    rows = {row.application: row for row in running_targets(context, s.environment) if s.environment.concerns(row)}
    names = _related_applications(context, s, s.release, s.environment)
    revisions = {name: revisions_from_status(rows[name]) if name in rows else () for name in names}
    neighbors = (find_neighbor(_place(context, s.environment, name), revisions[name]) for name in names)
    return {each.application: _with_joint_tests(context, s, each) for each in neighbors}


def _related_applications(
    deps: ReadContext, s: PartialInput, release: Release, environment: Environment
) -> tuple[str, ...]:
    """The applications that the release requires, or that may require it. A release that is removed needs nothing."""
    own, removal = service_of(environment, release).names, s.request.action is Action.REMOVE
    names = set() if removal else {row.application for row in release.spec.requires}
    names.update(each.application for each in dependents_of(deps, environment, release))
    requiring = {each.metadata.name: each.spec.application for each in deps.store.requiring(s.stack, own)}
    for other in set(requiring.values()):
        candidates = [
            each.spec.release_ref.name
            for each in deps.store.promotions_of(s.stack, other)
            if each.spec.environment_ref.name == environment.metadata.name
            and (not each.status.has_ended if removal else each.status.is_executing)
        ]
        # Right after a move, the status does not list the copy yet.
        candidates += row.running_releases if (row := environment.moving_from(other)) else ()
        if environment.is_unknown(other) or not requiring.keys().isdisjoint(candidates):
            names.add(other)
    return tuple(sorted(names))


def dependents_of(context: ReadContext, environment: Environment, subject: Release | str) -> list[Dependent]:
    """Who needs the application there under any of its names, according to the statuses."""
    store, stack, names = context.store, environment.metadata.namespace, service_of(environment, subject).names
    requiring = store.requiring(stack, names)
    for other in {each.spec.application for each in requiring}:
        store.promotions_of(stack, other)
    # Only the promotions that were read above matter.
    with store.without_tracking():
        rows = running_targets(context, environment) if requiring else ()
    return list(dependents_in(environment, names, requiring, rows))


def verified_alongside(
    deps: Deps, stack: str, name: str, application: str, deployed_at: datetime
) -> tuple[Beside, ...]:
    """Other applications that were running and verified in the environment before ``deployed_at``."""
    environment = deps.store.get(Environment, stack, name)
    if environment is None:
        return ()
    rows = running_targets(deps, environment)
    # If clusters run different releases of an application, it is unknown which one counts.
    releases = Counter(name for name, _ in {(row.application, row.shown_release) for row in rows})
    drifted = (row for row in rows if any(each.application == row.application for each in environment.status.drift))
    replaced = {row.application for row in drifted if is_replaced_by_hand(environment, row.promotion_uid)}
    clear = {row.application: row for row in rows if releases[row.application] == 1 and row.application not in replaced}
    related = {
        each.application for own in deps.store.siblings(stack, application).values() for each in own.spec.requires
    }
    related.update(
        each.spec.application for each in deps.store.requiring(stack, service_of(environment, application).names)
    )
    return verified_neighbors([row for name, row in clear.items() if name != application], deployed_at, related)


def running_targets(deps: ReadContext, environment: Environment) -> tuple[TargetStatus, ...]:
    """Return what runs in the environment, including promotions that its status does not show yet.

    All callers share the answer, so it is about the environment as it is stored now, whichever version or view is
    passed.
    """
    stack, name = environment.metadata.namespace, environment.metadata.name

    def make() -> tuple[TargetStatus, ...]:
        promotions = deps.store.by_index(Promotion, Index.PROMOTIONS_INTO, stack, name)
        names = {p.spec.release_ref.name for p in promotions}
        # Callers have read the environment. Of releases, only immutable fields are used: application and version.
        with deps.store.without_tracking():
            stored = deps.store.get(Environment, stack, name) or environment
            releases = {name: r for name in names if (r := deps.store.get(Release, stack, name)) is not None}
        return environment_targets(stored, promotions, releases, at_address)

    def at_address(
        address: str, shown: Sequence[TargetStatus], promotions: Sequence[Promotion], releases: Mapping[str, Release]
    ) -> tuple[TargetStatus, ...]:
        """Each deployment asks for all targets, but changes only its own."""
        of_promotions = (releases.get(each.spec.release_ref.name) for each in promotions)
        applications = sorted({each.spec.application if each else "" for each in of_promotions})
        indexes = (Index.PROMOTIONS_OF_APPLICATION, Index.RELEASES_OF_APPLICATION)
        places: list[Place] = [(Environment, stack), *((i, stack, each) for each in applications for i in indexes)]
        key = ("target", stack, name, address, *applications)
        return deps.store.cached(key, places, partial(target_statuses, shown, promotions, releases))

    inputs = ((Promotion, stack), (Release, stack), (Environment, stack))
    return deps.store.cached(("targets", stack, name), inputs, make)


def _place(deps: ReadContext, environment: Environment, name: str) -> NeighborQuery:
    stack, environment_name = environment.metadata.namespace, environment.metadata.name
    return NeighborQuery(
        environment=environment_name,
        application=name,
        releases=deps.store.siblings(stack, name),
        promotions=promotions_in(
            environment,
            [p for p in deps.store.promotions_of(stack, name) if p.spec.environment_ref.name == environment_name],
        ),
        longer=tuple(a for a in deps.store.applications(stack) if a.startswith(f"{name}-")),
    )


async def _read_neighbor(
    deps: Deps, s: PartialInput, environment: Environment, name: str, *, fresh: bool
) -> RelatedApplication:
    stack, environment_name, target_name = s.stack, environment.metadata.name, _place(deps, environment, name)
    row = environment.moving_from(name)
    target = row.namespace if row is not None else environment.target_namespace(name)
    is_managed = environment.target_of(name) is not None or environment.is_unknown(name)
    if not is_managed and any(each.application == name for each in environment.handovers_in(target)):
        # Its next deployer need not keep Helm's storage up to date.
        return find_neighbor(target_name, ())
    try:
        namespace = await deps.target.namespace(target) if fresh else deps.store.namespace(target)
        if namespace is None or namespace.terminating or namespace.labels.get(STACK_LABEL) != stack:
            # The namespace does not belong to this stack.
            return find_neighbor(target_name, ())
        adopted = deps.store.siblings(stack, name).adopted_helm_releases
        revisions = await read_revisions(deps, stack, environment_name, target, name, fresh=fresh, adopted=adopted)
    except PortError as error:
        return replace(find_neighbor(target_name, ()), problem=f"Helm's storage in {target}: {error}")
    return _with_joint_tests(deps, s, find_neighbor(target_name, revisions))


def _with_joint_tests(deps: ReadContext, s: PartialInput, neighbor: RelatedApplication) -> RelatedApplication:
    """The neighbor with the environments in which both releases were verified together."""
    if s.release is None or s.effective is None or neighbor.release is None:
        return neighbor
    tiers: Mapping[str, Tier] = {e.metadata.name: e.spec.tier for e in deps.store.list(Environment, s.stack)}
    return replace(
        neighbor,
        tested_together_in=verified_together_in(
            s.release, neighbor.release, s.effective.name, tiers, s.objects.environment_uids
        ),
    )
