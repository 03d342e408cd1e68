"""Finds which route to production a change asks for, and whether the rules offer it, before approvals are counted.

A route is the usual release train, or a faster way: an emergency, a hotfix, a standard change, or new values. A change
that asks for the route TRAIN is for a late fix, which replaces a release on a train after its cut-off. ``route_of`` in
``route.py`` adds the approvals. Approvals depend on the train, so the train of a change is derived from this file
alone.

The file also recognizes two cases without any request: a rollback (``goes_back``), and deploying the running release
again (``has_only_new_values``). ``s`` is the gates' input, and a "destination" is a production environment.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Self

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ChangeType, Tier
from lockflight.api.promotion import Action
from lockflight.api.release import Release, ReleaseType
from lockflight.api.releasecalendar import HotfixRule
from lockflight.api.routes import RouteKind
from lockflight.policy.history.helm import redeploys_current_release, target_history
from lockflight.policy.promotions.gate_input import Destination, EffectiveEnvironment, PartialInput
from lockflight.policy.releases.base_release import (
    all_deployment_records,
    is_behind_production,
    runs_in_any_cluster,
    wrong_base,
)
from lockflight.policy.releases.versions import runs_higher_version, version_order


@dataclass(frozen=True, slots=True, kw_only=True)
class AskedRoute:
    """A change that asks for a route, seen from the promotion's environment."""

    s: PartialInput
    release: Release
    effective: EffectiveEnvironment
    change: ChangeRequest
    kind: RouteKind
    is_own: bool
    """True if the promotion runs under this change; False if, say, a test in UAT uses production's change."""
    destination: Destination | None
    """The first production environment of the change whose rules enable this route; None if none does."""

    @classmethod
    def of(cls, s: PartialInput, change: ChangeRequest, *, is_own: bool) -> Self | None:
        """Return the route that the change asks for; None for an ordinary normal change."""
        kind = requested_route(change, s.release) if s.release is not None else None
        if s.release is None or s.effective is None or kind is None:
            return None
        destination = next(_enabling(s, change, kind), None)
        return cls(
            s=s,
            release=s.release,
            effective=s.effective,
            change=change,
            kind=kind,
            is_own=is_own,
            destination=destination,
        )

    @property
    def name(self) -> str:
        return self.change.metadata.name

    @property
    def hotfix_rule(self) -> HotfixRule | None:
        """The rule for hotfixes in this environment's calendar, or else in production's."""
        calendars = (self.s.objects.calendar, self.destination.calendar if self.destination else None)
        return next((each.spec.hotfix for each in calendars if each is not None and each.spec.hotfix is not None), None)

    @property
    def needs_train(self) -> bool:
        """Whether the release still waits for a train in this environment once the route is granted.

        A late fix always does. A hotfix or an emergency does unless the calendar's hotfix rule lists this tier;
        ``route.py`` may exempt an emergency for other reasons.
        """
        if self.kind in (RouteKind.HOTFIX, RouteKind.EMERGENCY):
            return self.hotfix_rule is None or self.effective.spec.tier not in self.hotfix_rule.tiers
        return self.kind is RouteKind.TRAIN

    @property
    def not_enabled(self) -> str:
        """The message that the rules do not enable this route."""
        setting = "replacementApprovals" if self.kind is RouteKind.TRAIN else f"{self.kind} in the list enabled"
        return (
            f"change {self.name} is not for a production environment with this route: the platform team sets "
            f"{setting} in its spec.routes, or in that of its baseline (docs/routes.md)"
        )

    @property
    def obstacle(self) -> str | None:
        """Why the route cannot be granted, whoever approves; None if nothing here is in its way.

        A hotfix needs ``spec.hotfix`` in its change. If no destination enables the route, two requests are still fine:
        a release of type Hotfix under a calendar's hotfix rule, and the promotion's own standard change. Emergencies
        and late fixes are checked in ``route.py``.
        """
        if self.kind is RouteKind.HOTFIX and self.change.spec.hotfix is None:
            return f"change {self.name} does not confirm it: set its spec.hotfix.defect"
        if self.destination is not None:
            return None
        if self.kind is RouteKind.HOTFIX and self.hotfix_rule is None:
            return f"{self.effective.name} has no hotfix rules, and {self.not_enabled}"
        if self.kind is RouteKind.HOTFIX:
            return None if self.release.spec.type is ReleaseType.HOTFIX else self.not_enabled
        is_between_trains = self.kind is RouteKind.VALUES or (self.kind is RouteKind.STANDARD and not self.is_own)
        return self.not_enabled if is_between_trains else None


def waits_for_train(s: PartialInput, change: ChangeRequest) -> bool:
    """Return whether a normal change deploys its release with a train, once it has all its approvals."""
    release, spec = s.release, change.spec
    if release is None or spec.type is not ChangeType.NORMAL or spec.removes or not spec.release:
        return False
    if release.spec.adopts is not None or has_only_new_values(s, release) or _is_lower(s, release):
        return False
    asked = AskedRoute.of(s, change, is_own=True)
    if asked is None or asked.obstacle is not None:
        return True
    # New values for a release that is not live yet go with that release's train. A hotfix whose base is not what
    # production runs cannot be deployed at all, so it gets no train.
    return asked.needs_train or (asked.kind is RouteKind.VALUES and wrong_base(s) is not None)


def has_only_new_values(s: PartialInput, release: Release) -> bool:
    """Return whether the release runs here already, and the rules let new values go without a train."""
    return s.enables(RouteKind.VALUES) and _runs_here(s, release)


def _is_lower(s: PartialInput, release: Release) -> bool:
    """Whether the environment runs a higher version. The change is then for a rollback, which waits for no train."""
    # In a test environment, ``s.effective`` may be production's rules, borrowed to count a route's approvals.
    # ``s.environment`` then says nothing about what production runs.
    if s.environment is None or s.effective is None or s.environment.metadata.name != s.effective.name:
        return False
    return runs_higher_version(s.environment, release)


def is_production(s: PartialInput) -> bool:
    """Return whether the promotion's environment is of tier Production."""
    return s.effective is not None and s.effective.spec.tier is Tier.PRODUCTION


def requested_route(change: ChangeRequest, release: Release) -> RouteKind | None:
    """Return the route that a change asks for; None for an ordinary normal change."""
    spec = change.spec
    if change.is_emergency:
        return RouteKind.EMERGENCY
    if spec.type is ChangeType.STANDARD:
        return RouteKind.STANDARD
    if spec.replaces is not None:
        return RouteKind.TRAIN
    if spec.hotfix is not None or release.spec.type is ReleaseType.HOTFIX:
        return RouteKind.HOTFIX
    return RouteKind.VALUES if release.spec.type is ReleaseType.CONFIG else None


def needs_base(kind: RouteKind, release: Release) -> bool:
    """Return whether the release only gets that route if it is based on what production runs."""
    return kind in (RouteKind.HOTFIX, RouteKind.VALUES) or release.spec.type is ReleaseType.HOTFIX


def goes_back(s: PartialInput, release: Release) -> bool:
    """Return whether the promotion, or the one that a change is for, returns to an earlier release.

    A rollback does unless its version is higher than all that were last deployed. A change does not say that it is for
    a rollback, so a request for production also counts if the release was live before and a higher version runs now.
    """
    is_rollback = s.request.action is Action.ROLLBACK
    was_live = any(
        each.verified_at and each.name in s.objects.production_environments for each in all_deployment_records(release)
    )
    if not is_rollback and not (is_production(s) and was_live):
        return False
    versions, own = target_history(s).last_versions(), version_order(release.spec.version)
    if not is_rollback:
        return is_behind_production(s, release) and any(version_order(each) > own for each in versions)
    return any(version_order(each) >= own for each in versions)


def _runs_here(s: PartialInput, release: Release) -> bool:
    """Whether the request deploys a release again that has passed this environment and still runs in it."""
    deployment_records = (
        each for each in target_history(s).deployment_records(release) if each.digest == release.status.digest
    )
    # While only some of the environment's clusters have the release, its status lacks ``running_since``.
    is_shown = any(
        each.signed and (each.running_since or runs_in_any_cluster(s, [release])) for each in deployment_records
    )
    # With a plan, Helm's storage was read and must agree. Without one, nothing can start, so the status is enough.
    return is_shown and s.request.action is Action.DEPLOY and (s.observed.plan is None or redeploys_current_release(s))


def _enabling(s: PartialInput, change: ChangeRequest, kind: RouteKind | None) -> Iterator[Destination]:
    """Yield the production environments that the change names, and whose rules enable this kind of route."""
    for each in s.objects.destinations:
        is_enabled = bool(each.routes.replacement_approvals) if kind is RouteKind.TRAIN else kind in each.routes.enabled
        if is_enabled and each.effective.name in change.spec.environments and not change.spec.removes:
            yield each
