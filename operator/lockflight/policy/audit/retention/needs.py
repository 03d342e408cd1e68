"""Decides which releases are still needed in the cluster, and why: for example, a rollback would return to one.

Retention, which moves old releases to the archive, keeps them. For the gravest needs, the operator also sets
``status.neededBecause`` (the "mark"), so that the API server refuses a deletion. ``reasons.py`` finds the lesser needs.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import cached_property

from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import Tier, grouped
from lockflight.api.environment import Environment
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.policy.changes.debts import is_open_or_owes
from lockflight.policy.common.reachable import reachable
from lockflight.policy.releases.base_release import all_deployment_records
from lockflight.policy.releases.builds import built_on
from lockflight.policy.releases.lasting_record import names_with_hold
from lockflight.policy.releases.routes.status import held_candidates
from lockflight.policy.releases.versions import version_order


class Need(StrEnum):
    """Why a release stays. The first reason that applies is the one that is shown."""

    IN_USE = "it runs somewhere, or is being promoted"
    CHANGE = "a change for it is open, or still owes something"
    WAY_BACK = "a rollback in UAT or Production would return to it"
    BACK_MERGE = "it is a hotfix that has not been merged back"
    HOLD = "a late fix inherits its hold"
    HOLD_BY_NAME = "it is on hold, and a Release of another name would not inherit that"
    BASE = "a release that is needed is based on it, or includes it"
    # Nothing below keeps people from deleting a release.
    LAST_VERIFIED = "it is the last release that was verified in an environment, apart from what runs there"
    MANAGED = "Argo CD, Flux, or Helm manages it, or one of its promotions or changes"
    YOUNG = "it is not old enough"
    DRAFT = "a change for it is still a draft"
    TRAIN = "it waits for its train"
    RECENT = "it is among the latest deployments to an environment"
    HIGHEST = "it is the highest version, or the highest in an environment"
    FIX = "production keeps it on record as a fix"
    ADOPTED = "it was adopted, and could not be created again"
    IRREVERSIBLE = "it is the latest in an environment that cannot be rolled back"
    REMOVAL = "its removal shows that earlier releases no longer run"
    STANDARD_CHANGE = "its standard change has failed, or is not counted yet"
    LAPSED_TESTS = "an emergency rollback to it would owe the tests that it never passed"
    WAIVER = "it has a waiver for all releases"
    HELM_RELEASE = "it is the last one to name a Helm release"
    UNRELEASED = "production does not have its work items or reviewed commits yet"
    AUTHORS = "no running release has taken note of its authors yet"
    SECRETS = "it is the last one with the secrets among its values, which the archive does not keep"
    RELATED = "a release that stays relies on it"

    @property
    def forbids_deletion(self) -> bool:
        """Whether the API server refuses to delete the release, whoever asks."""
        return self in (
            Need.IN_USE,
            Need.CHANGE,
            Need.WAY_BACK,
            Need.BACK_MERGE,
            Need.HOLD,
            Need.HOLD_BY_NAME,
            Need.BASE,
        )


@dataclass(frozen=True, kw_only=True)
class StackObjects:
    """The objects of one stack, or those about one of its applications."""

    releases: Mapping[str, Release]
    promotions: Sequence[Promotion]
    changes: Sequence[ChangeRequest]
    environments: Sequence[Environment]

    @cached_property
    def by_application(self) -> Mapping[str, list[Release]]:
        """The releases of each application, lowest version first."""
        return grouped(
            sorted(self.releases.values(), key=lambda each: version_order(each.spec.version)),
            lambda each: each.spec.application,
        )

    @cached_property
    def tiers(self) -> Mapping[str, Tier]:
        """By name of the environment."""
        return {each.metadata.name: each.spec.tier for each in self.environments}


Reasons = Iterable[tuple[str, Need]]
"""Names of releases, each with a reason to stay. A name can come several times, and need not exist."""


def needs(objects: StackObjects) -> dict[str, Need]:
    """Return the need of each release that runs, has an open change, or is a rollback's target, and of their bases."""
    found = first_reasons({}, _own_needs(objects))
    with_dependencies(found, lambda name: built_on(objects.releases.get(name)), Need.BASE)
    for releases in objects.by_application.values():
        first_reasons(found, ((name, Need.LAST_VERIFIED) for name in rollback_releases(releases)))
    return found


def mark_for(release: Release, need: Need | None) -> str | None:
    """The value of ``status.neededBecause``, with which the API server refuses to delete the release."""
    if need is Need.IN_USE:
        # status.inUse takes over once it is set, so that an ordinary build takes no further write.
        return None if release.status.in_use else release.status.needed_because
    return need.value if need and need.forbids_deletion else None


def mark_after_use(release: Release, objects: StackObjects) -> str | None:
    """Return the mark for a release whose ``status.inUse`` is about to be cleared.

    While an environment or a promotion still shows it as running, its need is ``IN_USE``, which hides any other need,
    and so is stored as the mark. An ordinary build gets none, because removing it would take another write.
    """
    name = release.metadata.name
    need = needs(replace(objects, releases={**objects.releases, name: release})).get(name)
    if need is Need.IN_USE:
        return None if _is_ordinary_build(release, objects) else need.value
    return mark_for(release, need)


def _is_ordinary_build(release: Release, objects: StackObjects) -> bool:
    name = release.metadata.name
    tiers = (objects.tiers.get(each.name) for each in all_deployment_records(release))
    has_reached_uat = any(tier and tier.rank >= Tier.UAT.rank for tier in tiers)
    has_change = release.status.bulk_changes or any(each.spec.release == name for each in objects.changes)
    is_base = any(name in built_on(each) for each in objects.releases.values())
    return not (has_reached_uat or has_change or is_base)


def first_reasons(found: dict[str, Need], reasons: Reasons) -> dict[str, Need]:
    """Add those releases to ``found`` that have no reason to stay yet, and return it."""
    for name, need in reasons:
        found.setdefault(name, need)
    return found


def with_dependencies(found: dict[str, Need], dependencies: Callable[[str], Iterable[str]], need: Need) -> None:
    """Add to ``found`` whatever its releases depend on, directly or through others."""
    first_reasons(found, ((name, need) for name in reachable(found, dependencies)))


def rollback_releases(releases: Iterable[Release]) -> frozenset[str]:
    """The names of the releases that were verified last in each environment, apart from what runs there."""
    verified = (
        (row.verified_at, release.metadata.name, row.name)
        for release in releases
        for row in release.status.environments
        if row.verified_at is not None and row.running_since is None
    )
    return frozenset({environment: name for _, name, environment in sorted(verified)}.values())


def _own_needs(objects: StackObjects) -> Reasons:
    yield from ((name, Need.IN_USE) for name in _in_use(objects))
    for change in objects.changes:
        if change.spec.release and is_open_or_owes(change) and change.status.phase not in (None, ChangePhase.NEW):
            yield change.spec.release, Need.CHANGE
        fix, wanted = objects.releases.get(change.spec.release), change.spec.replaces
        if fix is not None and wanted is not None and is_open_or_owes(change):
            yield from ((each.metadata.name, Need.HOLD) for each in held_candidates(fix, wanted, objects.releases))
    yield from ((name, Need.CHANGE) for name, each in objects.releases.items() if each.status.bulk_changes)
    for environment in objects.environments:
        if environment.spec.tier.rank >= Tier.UAT.rank:
            yield from ((name, Need.WAY_BACK) for name in _ways_back(objects, environment))
    running = {target.application for each in objects.environments for target in each.status.targets}
    for name, release in objects.releases.items():
        owed = release.status.back_merge
        if owed is not None and not (owed.merged_by or owed.backed_out) and release.spec.application in running:
            yield name, Need.BACK_MERGE
        if release.spec.hold is not None and len(names_with_hold(release)) > 1:
            yield name, Need.HOLD_BY_NAME


def _in_use(objects: StackObjects) -> Iterator[str]:
    """Yield the releases in use. Their status can be behind, so environments and promotions are asked, too."""
    yield from (name for name, each in objects.releases.items() if each.status.in_use)
    for environment in objects.environments:
        for target in environment.installed:
            yield from (target.release, *target.running_releases)
    for promotion in objects.promotions:
        if promotion.status.in_use or not promotion.status.has_ended:
            yield promotion.spec.release_ref.name


def _ways_back(objects: StackObjects, environment: Environment) -> Iterator[str]:
    """For each application that runs there: the lower version that was verified there last."""
    targets = (each for each in environment.status.targets if each.application in objects.by_application)
    for application, version in {(each.application, each.version) for each in targets}:
        arrivals = [
            (deployment_record.deployed_at, version_order(release.spec.version), release.metadata.name)
            for release in objects.by_application[application]
            for deployment_record in all_deployment_records(release)
            if deployment_record.verified_at and deployment_record.environment_uid == environment.metadata.uid
            if version_order(release.spec.version) < version_order(version)
        ]
        if arrivals:
            yield max(arrivals)[2]
