"""Computes ``status.route`` of a release: whether it takes the train to production, or a faster route.

The status is for people and for other releases. The release's own gates do not trust it, and work it out again.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import datetime

from lockflight.api.common import Tier
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.api.routes import Replacement
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.common.request import Request
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.promotions.progress import start_order
from lockflight.policy.releases.routes.replacement import with_place
from lockflight.policy.releases.routes.route import Route, route_of
from lockflight.policy.releases.routes.status import places_behind
from lockflight.workflow.gates.gatherer import input_without_helm
from lockflight.workflow.gates.stored_input import route_changes_of
from lockflight.workflow.rules.lookup import calendar_of
from lockflight.workflow.runtime.deps import Deps


async def with_route(
    deps: Deps, release: Release, promotions: Sequence[Promotion], environments: Mapping[str, EffectiveEnvironment]
) -> tuple[Release, datetime | None]:
    """Return the release with its route, and when that route expires. Raises PortError.

    A release that replaces another one on a train also gets that train.
    """
    production = {name: each for name, each in environments.items() if each.spec.tier is Tier.PRODUCTION}
    if any(each.name in production and each.verified_at for each in release.status.environments):
        return release, None
    now, deployments = deps.clock.now(), list(_deployments(promotions, production))
    if deployments:
        # From here on, the status keeps the route on which it really went live.
        status = max(deployments, key=start_order).status.route
        route = Route(replaces=status.replaces if status is not None else None)
    else:
        route = await _requested(deps, release, production)
        status = route.status() if route != Route() else None
    release = release.with_fields(status=release.status.with_fields(route=status, late_for=_late_for(deps, release)))
    if route.replaces is not None or any(each.replaces for each in release.status.trains):
        calendars = (calendar_of(deps, release.metadata.namespace, each) for each in production.values())
        for calendar in filter(None, calendars):
            # Gate Cadence reports an invalid calendar.
            with suppress(InvalidTime):
                release = with_place(release, calendar, route.replaces, now)
    return release, route.until


def _late_for(deps: Deps, release: Release) -> tuple[Replacement, ...] | None:
    for wanted in filter(None, (each.spec.replaces for each in route_changes_of(deps, release))):
        return places_behind(release, wanted, deps.store.siblings(release.metadata.namespace, release.spec.application))
    return release.status.late_for


def _deployments(promotions: Sequence[Promotion], production: Mapping[str, object]) -> Iterator[Promotion]:
    """Yield the promotions that are deploying the release to production, or have done so successfully."""
    for each in promotions:
        status = each.status
        has_arrived = status.verified_at is not None or status.is_executing
        if has_arrived and each.spec.action is Action.DEPLOY and each.spec.environment_ref.name in production:
            yield each


async def _requested(deps: Deps, release: Release, production: Mapping[str, object]) -> Route:
    """Return the route of the first change that permits one; otherwise, a route that says what the first one lacks."""
    routes = []
    for change in route_changes_of(deps, release):
        for name in (each for each in change.spec.environments if each in production):
            request = Request.under(change, release.metadata.name, name)
            routes.append(route_of(await input_without_helm(deps, request), deps.clock.now(), for_gates=False))
    return min(routes, key=lambda route: route.request is not None, default=Route())
