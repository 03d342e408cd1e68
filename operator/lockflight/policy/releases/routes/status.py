"""Reads and words the route to production that the operator has written into a status, for pages, commands, and mails.

The usual route is a release train. A "late fix" replaces a release on a train (the "candidate") after the cut-off, and
takes its "place". The last part collects warnings about a release, such as a crash in a test environment.
"""

from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime
from typing import TYPE_CHECKING

from lockflight.api.promotion import Action, Promotion
from lockflight.api.routes import MAX_LATE_FIXES, Replacement, RouteKind
from lockflight.policy.promotions.status_text import describe_missing_check
from lockflight.policy.releases.versions import version_order
from lockflight.policy.targets.health.text import health_warnings
lazy from lockflight.policy.releases.failed_evidence import failed_evidence

if TYPE_CHECKING:
    from lockflight.api.changerequest import ChangeRequest
    from lockflight.api.release import Boarded, Release


def takes_train(release: Release) -> bool:
    """Whether the release goes live with the train in its ``status.trains``."""
    route = release.status.route
    return route is None or route.kind is RouteKind.TRAIN or bool(route.needs_train)


def successor_of(release: Release, releases: Iterable[Release]) -> Release | None:
    """The release that has taken this one's place, or that of the same candidate with a higher version."""
    place = {release.metadata.name, *(each.replaces for each in release.status.trains)}
    own = version_order(release.spec.version)
    for other in releases:
        replaces = other.status.route.replaces if other.status.route is not None else None
        if replaces is not None and replaces.release in place and version_order(other.spec.version) > own:
            return other
    return None


def train_gone_by(release: Release, time: datetime) -> Boarded | None:
    """The train that its status shows, if that will have left at this time."""
    trains = release.status.trains if takes_train(release) else ()
    return next((each for each in trains if each.production_until <= time), None)


def is_past_cut_off(release: Release, now: datetime) -> bool:
    """Whether its status shows a train that has not left, and that a new build is too late for."""
    return any(each.cut_off <= now < each.production_until for each in release.status.trains)


def progress_order(release: Release) -> tuple[int, object]:
    """Sorts releases by how many environments they have entered, and then by version."""
    return len(release.status.environments), version_order(release.spec.version)


def leads_its_train(release: Release, releases: Iterable[Release], now: datetime) -> bool:
    """Whether it came furthest of the ``releases`` of its application that were built for a train which has not left.

    Late fixes do not count, because the candidate gets its place back if they lose it.
    """

    def trains_of(each: Release) -> set[tuple[str, str]]:
        own = (train for train in each.status.trains if not train.missed and train.replaces is None)
        return {(train.calendar, train.name) for train in own if now < train.production_until}

    trains = trains_of(release)
    rivals = (each for each in releases if each.metadata.name != release.metadata.name and trains & trains_of(each))
    return bool(trains) and all(progress_order(each) < progress_order(release) for each in rivals)


def places_behind(release: Release, wanted: Replacement, releases: Mapping[str, Release]) -> tuple[Replacement, ...]:
    """Return the place that a late fix asks for. If it names another late fix, that one's places follow."""
    named, stored = releases.get(wanted.release), release.status.late_for or ()
    if named is None or version_order(named.spec.version) >= version_order(release.spec.version):
        return stored if stored[:1] == (wanted,) else (wanted,)
    return wanted, *(named.status.late_for or ())[1 - MAX_LATE_FIXES :]


def held_candidates(release: Release, wanted: Replacement, releases: Mapping[str, Release]) -> list[Release]:
    """The releases whose hold a late fix inherits."""
    return [each for each in earlier_candidates(release, wanted, releases) if each.hold is not None]


def earlier_candidates(release: Release, wanted: Replacement, releases: Mapping[str, Release]) -> list[Release]:
    """The releases that a late fix replaces, and the earlier late fixes of those."""
    replaced = {each.release for each in places_behind(release, wanted, releases)}
    return [
        each
        for name, each in releases.items()
        if version_order(each.spec.version) < version_order(release.spec.version)
        and not replaced.isdisjoint((name, *(place.release for place in each.status.late_for or ())))
    ]


def describe_lateness(replaces: Replacement) -> str:
    """Return the words that follow "late" in a message about a late fix."""
    return f"in place of {replaces.release} on train {replaces.train}, after the cut-off"


def describe_route(release: Release | None, promotion: Promotion | None, *, is_ahead: bool = False) -> str | None:
    """The route of a promotion, or else of a release.

    Old versions recorded no route, so the train is named only for an open promotion, or for a way that ``is_ahead``.
    """
    if promotion is not None:
        route, has_ended = promotion.status.route, promotion.status.has_ended
        if route is not None and has_ended and route.requested and route.kind is RouteKind.TRAIN and not route.change:
            # The message says what to do for the other route, which may have been done since.
            return "the usual one, because the one that was asked for was not permitted at the time"
        if route is not None:
            return route.message
        if has_ended or promotion.spec.action is not Action.DEPLOY:
            return None
    if release is None:
        return None
    # A promotion that waits at its gates has recorded any other route. That of its release may be for another region.
    is_usual = promotion is not None and promotion.status.execution is None and bool(promotion.status.gates)
    if release.status.route is not None and not is_usual:
        return release.status.route.message
    train = release.status.train if is_ahead or promotion is not None else None
    return f"the usual one, with train {train}" if train else None


def route_lines(
    release: Release | None, promotion: Promotion | None = None, *, is_ahead: bool = False
) -> Iterator[str]:
    """The route, what a promotion displaces, and the warnings."""
    if route := describe_route(release, promotion, is_ahead=is_ahead):
        yield f"route: {route}"
    if promotion is not None and promotion.status.route is not None and promotion.status.route.displaces:
        yield f"displaces {promotion.status.route.displaces}"
    yield from (f"warning: {each}" for each in route_warnings(release, promotion))


def has_own_route(change: ChangeRequest) -> bool:
    """Whether the change permits or asks for anything but the usual route."""
    route = change.status.route
    return route is not None and (route.kind is not RouteKind.TRAIN or bool(route.requested or route.replaces))


def change_warnings(change: ChangeRequest) -> tuple[str, ...]:
    """The ``way_warnings`` of its releases."""
    return (change.status.route.warnings if change.status.route is not None else None) or ()


def route_rows(change: ChangeRequest) -> Iterator[tuple[str, str]]:
    """What is unusual about the route of a change, as names and texts."""
    if change.status.route is not None and has_own_route(change):
        yield "Route", change.status.route.message
    if change.spec.replaces is not None:
        yield "Late", describe_lateness(change.spec.replaces)
    if others := [name for name in change.spec.together or () if name != change.spec.release]:
        yield "Together with", ", ".join(others)
    if warnings := change_warnings(change):
        yield "Warnings", ". ".join(warnings)


# What speaks against a release on its way, for those who sign it off, approve it, or move it on.


def route_warnings(release: Release | None, promotion: Promotion | None = None) -> tuple[str, ...]:
    """For those who sign the release off, or move it on: its failed evidence, and its ``way_warnings``."""
    if release is None:
        return way_warnings(None, promotion)
    failures = failed_evidence(release)
    texts = (f"evidence {each.type} failed{f', says {each.by}' if each.by else ''}" for each in failures)
    return (*dict.fromkeys(texts), *way_warnings(release, promotion))


def way_warnings(release: Release | None, promotion: Promotion | None = None) -> tuple[str, ...]:
    """Where the release crashes, and why its tests say less about production than usual. Each names its environment."""
    route = promotion.status.route if promotion is not None else None
    deployment_records = release.status.environments if release is not None else ()
    lists = [
        *map(health_warnings, deployment_records),
        [describe_missing_check(each) for each in deployment_records if each.needs_check],
        route.warnings if route is not None else None,
        *(each.warnings for each in deployment_records),
    ]
    return tuple(dict.fromkeys(warning for warnings in lists for warning in warnings or ()))
