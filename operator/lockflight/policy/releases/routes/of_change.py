"""Computes ``status.route`` of a change: how its release goes to production if not by its train, and warnings about it.

This copies what the release and its promotions say, because agendas, mails, and tickets have only the change. No gate
reads it.
"""

from collections.abc import Iterator, Sequence

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.routes import MAX_ROUTE_TEXT, MAX_WARNINGS, RouteKind, RouteStatus
from lockflight.policy.history.soak_time import current_interruption
from lockflight.policy.releases.routes.asked import requested_route
from lockflight.policy.releases.routes.route import Route
from lockflight.policy.releases.routes.status import way_warnings


def route_of_change(
    change: ChangeRequest, releases: Sequence[Release], promotions: Sequence[Promotion]
) -> RouteStatus | None:
    """What the change's ``releases`` and their ``promotions`` say about it; None if nothing is unusual."""
    if change.spec.removes:
        return None
    route = _route(change, releases[0], promotions) if change.spec.release and releases else None
    warnings = tuple(_warnings(change, releases))
    if more := warnings[MAX_WARNINGS:]:
        rest = f"{len(more) + 1} more warnings: see lockflight -n {releases[0].metadata.namespace} why RELEASE"
        warnings = (*warnings[: MAX_WARNINGS - 1], rest)
    if route is None and not warnings:
        return None
    return (route or Route().status()).with_fields(displaces=None, warnings=warnings or None)


def _route(change: ChangeRequest, release: Release, promotions: Sequence[Promotion]) -> RouteStatus | None:
    name, status = change.metadata.name, change.status
    if status.used_by:
        first = (each for each in promotions if each.metadata.uid == status.used_by[0].promotion_uid)
        return next((each.status.route for each in first), status.route)
    is_open = change.spec.hold is None and not status.has_ended
    if is_open and release.status.route is not None and release.status.route.change == name:
        return release.status.route
    # Once a release has been in production, only its promotion tells a rollback from new values.
    for promotion in (each for each in promotions if is_open and _waits_under(each, name)):
        route = promotion.status.route
        if route is not None and route.kind is not RouteKind.TRAIN and route.change in (None, name):
            return route
    kind = requested_route(change, release)
    if kind is None or (kind is RouteKind.HOTFIX and change.spec.hotfix is None):
        return None
    wanted = "a candidate's place on its train" if kind is RouteKind.TRAIN else f"route {kind}"
    message, actual = f"asks for {wanted}", release.status.route
    # For these two, people approve the route itself, so they have to know whether their approval is all that it lacks.
    if is_open and kind in (RouteKind.HOTFIX, RouteKind.TRAIN) and actual is not None and actual.requested is kind:
        message = f"{message}; so far, the release {actual.message}"[:MAX_ROUTE_TEXT]
    return RouteStatus(kind=RouteKind.TRAIN, requested=kind, message=message)


def _waits_under(promotion: Promotion, change: str) -> bool:
    status, ref = promotion.status, promotion.spec.change_request_ref
    names = (status.change, ref.name if ref and not ref.namespace else None, *(gate.change for gate in status.gates))
    return change in names and not status.has_ended


def _warnings(change: ChangeRequest, releases: Sequence[Release]) -> Iterator[str]:
    """Yield the releases' warnings. Those of releases with a current outage come first, because the list may be cut."""
    for release in sorted(releases, key=lambda each: not any(map(current_interruption, each.status.environments))):
        prefix = f"{release.metadata.namespace}: " if change.spec.releases else ""
        yield from (f"{prefix}{each}"[:MAX_ROUTE_TEXT] for each in way_warnings(release))
