"""Decides who gets a test environment when two versions of an application want it, such as hotfix 2.3.1 and 2.4.0.

Normally, no lower version may replace a higher one. A release on a faster route or on an earlier train may "displace"
it, and its test is then protected from being cut short. ``s`` is the gates' input.
"""

from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime

from lockflight.api import reasons
from lockflight.api.common import Tier, shown
from lockflight.api.history import EventType
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Boarded, Release
from lockflight.api.routes import MAX_ROUTE_TEXT, MAX_WARNINGS, RouteKind, RouteStatus
from lockflight.policy.common.verdicts import NamedVerdict
from lockflight.policy.history.helm import target_history
from lockflight.policy.promotions.gate_input import GateInput, PartialInput, TargetPromotions
from lockflight.policy.promotions.precedence import is_approved
from lockflight.policy.promotions.progress import DEPLOYED_AND_WAITING
from lockflight.policy.releases.base_release import has_reached_production, is_behind_production
from lockflight.policy.releases.routes.replacement import current_train, replaced_by
from lockflight.policy.releases.routes.route import Route, route_of
from lockflight.policy.releases.versions import version_order

_WARNINGS = (reasons.MIGRATION_IGNORED, reasons.REQUIREMENT_IGNORED)


def displaced_release(s: PartialInput) -> Release | None:
    """Return the release with a higher version that a deployment to a test environment replaces."""
    if s.release is None or not _deploys_for_test(s):
        return None
    history = target_history(s)
    in_place = (each for top in history.newest() for each in history.in_place(top.helm_release))
    releases = [each for r in in_place for each in history.releases.by_labels.get((r.version, r.release_digest), ())]
    return max(_higher_than(s.release, releases), key=lambda each: version_order(each.spec.version), default=None)


def right_to_displace(s: PartialInput, route: Route, now: datetime) -> str | None:
    """Return why the release may enter a test environment that runs a higher version; None if it may not."""
    if s.release is None or not _deploys_for_test(s):
        return None
    if route.may_displace:
        return f"it {route}"
    displaced = displaced_release(s)
    if displaced is None:
        return None
    if (train := _earlier_train(s, s.release, displaced, now)) is not None:
        return f"it is on the earlier train {train.name}"
    takes_place_back = is_approved(s, s.release.metadata.name) and is_on_its_way(s, s.release)
    if takes_place_back and displaced.metadata.name in s.objects.given_up and s.enables(RouteKind.TRAIN):
        return f"it is approved, and {displaced.metadata.name} was given up"
    return None


def later_migrations(s: GateInput) -> tuple[str, ...]:
    """Return the higher versions that have left something in this environment that cannot be undone."""
    if not _deploys_for_test(s):
        return ()
    history, own = target_history(s), version_order(s.release.spec.version)
    earlier = {each.spec.version for each in history.releases.irreversible if any(history.deployment_records(each))}
    in_place = {version for version, certain in history.irreversible_versions().items() if certain}
    return tuple(sorted((each for each in earlier | in_place if version_order(each) > own), key=version_order))


def tests_under_way(s: PartialInput) -> Iterator[Promotion]:
    """Yield the other promotions whose release is being tested in the target, unless people have given it up."""
    for peer in TargetPromotions.of(s.objects.other_promotions).open:
        if (
            peer.status.phase in DEPLOYED_AND_WAITING
            and not peer.spec.abort
            and peer.spec.release_ref.name not in s.objects.given_up
        ):
            yield peer


def protected_test(s: GateInput, route: Route, now: datetime) -> Promotion | None:
    """Return a promotion whose test is in progress, and which this promotion must not cut short.

    The test of an earlier train's release is protected. So is a test on a faster route, against automatic promotions.
    """
    if route.kind is not RouteKind.TRAIN or not _deploys_for_test(s):
        return None
    own = s.request.promotion
    is_automatic = own is None or (own.metadata.may_be_by_operator and not own.spec.confirmed)
    for peer in tests_under_way(s):
        other = s.objects.releases_by_name.get(peer.spec.release_ref.name)
        if other is None:
            continue
        if (kind := _route_under_test(other, peer)) is not None:
            if is_automatic and s.enables(kind) and is_on_its_way(s, other):
                return peer
        elif route.is_usual and _earlier_train(s, other, s.release, now) is not None:
            return peer
    return None


def _route_under_test(release: Release, test: Promotion) -> RouteKind | None:
    """The route of a release that is being tested; None if it has its place on a train."""
    current, at_start = release.status.route, test.status.route
    if current is None:
        return None
    if current.kind is not RouteKind.TRAIN:
        return current.kind
    is_tested_first = at_start is not None and at_start.change is not None and at_start.requested is not None
    return current.requested if is_tested_first else None


def route_of_promotion(s: PartialInput, verdicts: Sequence[NamedVerdict], now: datetime) -> RouteStatus | None:
    """Return what the promotion's status says about its route; None if nothing is unusual."""
    starts = all(each.verdict.open for each in verdicts)
    route, displaced = route_of(s, now, for_gates=starts), displaced_release(s)
    of_gates = (each.verdict.message for each in verdicts if each.verdict.reason in _WARNINGS)
    warnings = [each[:MAX_ROUTE_TEXT] for each in dict.fromkeys((*of_gates, *_earlier_rejections(s)))]
    status = route.status().with_fields(
        displaces=displaced.metadata.name if displaced and right_to_displace(s, route, now) else None,
        warnings=shown(warnings, MAX_WARNINGS) if warnings and _deploys_for_test(s) else None,
    )
    return status if route != Route() or status.displaces or status.warnings else None


def _earlier_rejections(s: PartialInput) -> Iterator[str]:
    """Whoever signs off a second test has to know that somebody has rejected the first."""
    for event in (each.event for each in s.observed.adverse_events):
        if event.type is EventType.SIGN_OFF_REJECTED and event.environment == s.request.environment:
            comment = f": {' '.join(event.comment.split())}" if event.comment else ""
            yield f"{event.by or 'somebody'} rejected an earlier test of this release in {event.environment}{comment}"


def _earlier_train(s: PartialInput, release: Release, other: Release, now: datetime) -> Boarded | None:
    """The train of ``release``, if that is a candidate that goes to production before ``other``."""
    for destination in (each for each in s.objects.destinations if RouteKind.TRAIN in each.routes.enabled):
        own, later = (current_train(each, destination.calendar, now) for each in (release, other))
        if own is not None and later is not None and own.production < later.production:
            return own if is_on_its_way(s, release) else None
    return None


def is_on_its_way(s: PartialInput, release: Release) -> bool:
    """Return whether the release may still go to production for the first time."""
    return not (has_reached_production(s, release) or is_behind_production(s, release) or replaced_by(s, release))


def _higher_than(release: Release, others: Iterable[Release]) -> Iterator[Release]:
    own = version_order(release.spec.version)
    return (each for each in others if version_order(each.spec.version) > own)


def _deploys_for_test(s: PartialInput) -> bool:
    is_for_tests = s.effective is not None and s.effective.spec.tier is not Tier.PRODUCTION
    return is_for_tests and s.request.action is Action.DEPLOY
