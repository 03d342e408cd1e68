"""Finds which releases of other applications run in an environment, so that ``spec.requires`` can be checked.

If checkout requires ledger ">=3", each is the other's "neighbor". A release's status also records beside which
neighbors it was verified, which shows whether two releases have been tested together.
"""

from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime

from lockflight.api.common import Tier
from lockflight.api.environment import TargetStatus
from lockflight.api.neighbors import MAX_NEIGHBORS, Beside
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.policy.history.helm import HelmHistory
from lockflight.policy.history.running_revisions import newest_of_each, running_revisions
from lockflight.policy.plans.model import HelmStatus, Revision
from lockflight.policy.promotions.gate_input import ApplicationReleases, TargetPromotions
from lockflight.policy.promotions.observed import RelatedApplication


@dataclass(frozen=True, slots=True)
class NeighborQuery:
    """The application to look for, and what is known about it."""

    environment: str
    application: str
    releases: Mapping[str, Release] = field(default_factory=dict)
    """The application's releases, by name."""
    promotions: Sequence[Promotion] = ()
    """The application's promotions into the environment."""
    longer: tuple[str, ...] = ()
    """Other applications of the stack whose names start with this one's name."""


def find_neighbor(query: NeighborQuery, revisions: Iterable[Revision]) -> RelatedApplication:
    """The release that runs according to Helm's storage, and whether all of its components run, verified."""
    releases, visits = ApplicationReleases.of(query.releases), TargetPromotions.of(query.promotions)
    at_work = next((p for p in visits.open if p.status.is_executing), None)
    coming = tuple(
        (p.metadata.name, releases[p.spec.release_ref.name]) for p in visits.open if p.spec.release_ref.name in releases
    )
    result = RelatedApplication(
        query.application,
        executing_promotion=at_work.metadata.name if at_work else "",
        pending_releases=coming,
        releases=releases,
        promotions=visits,
    )
    revisions = tuple(revisions)
    installed = _installed_revisions(query, releases, revisions)
    if not installed:
        return result
    unknown = next((each for each in installed if each.release_digest not in releases.by_digest), None)
    if unknown is not None:
        message = f"the Release behind Helm release {unknown.helm_release} was deleted: create it again, unchanged"
        return replace(result, problem=message)
    found = {each.metadata.name: each for each in filter(None, map(releases.behind, installed))}
    if len(found) > 1:
        return replace(result, problem=f"{len(found)} of its releases are partly deployed: promote one of them again")
    running, history = running_revisions(revisions), HelmHistory(query.environment, visits, releases)
    _, release = found.popitem()
    is_whole = release.spec.helm_releases(query.environment) <= {each.helm_release for each in installed}
    verified = is_whole and all(each in running and history.is_verified(each) for each in installed)
    return replace(result, release=release, verified=verified)


def _installed_revisions(
    query: NeighborQuery, releases: ApplicationReleases, revisions: Iterable[Revision]
) -> list[Revision]:
    """The newest revision that Lockflight made of each of the application's Helm releases, unless it is uninstalled."""
    prefixes_of_others = tuple(f"{name}-" for name in query.longer)
    own = (
        each
        for each in revisions
        if each.promotion_uid
        and (each.release_digest in releases.by_digest or not each.helm_release.startswith(prefixes_of_others))
    )
    return [each for each in newest_of_each(own).values() if each.status is not HelmStatus.UNINSTALLED]


def verified_neighbors(
    rows: Iterable[TargetStatus], deployed_at: datetime, related: Container[str]
) -> tuple[Beside, ...]:
    """Return the other applications that were already verified when the release was deployed, and so ran in its tests.

    The ``related`` ones come first, because gate Requires looks for them, and the list in a status is cut off.
    """
    neighbors = [
        Beside(application=row.application, release=row.release, version=row.version, digest=row.digest)
        for row in rows
        if row.is_verified and row.verified_at and row.verified_at <= deployed_at
    ]
    return tuple(sorted(neighbors, key=lambda row: (row.application not in related, row.application)))


def verified_together_in(
    release: Release, other: Release, environment: str, tiers: Mapping[str, Tier], uids: Mapping[str, str]
) -> tuple[str, ...]:
    """Other environments, except Local ones, where one release was verified while the other was running."""
    environments: set[str] = set()
    for running, two in ((release, other), (other, release)):
        for row in running.status.environments:
            counts = (
                row.name != environment
                and row.digest == running.status.digest
                and row.environment_uid == uids.get(row.name)
            )
            if counts and tiers.get(row.name) not in (None, Tier.LOCAL):
                environments |= {row.name for b in row.beside if (b.application, b.digest) == _identity(two)}
    return tuple(sorted(environments))


def _identity(release: Release) -> tuple[str, str | None]:
    return release.spec.application, release.status.digest


def merge_neighbors(recorded: Sequence[Beside], new: Iterable[Beside]) -> tuple[Beside, ...]:
    """Merge both lists without duplicates, dropping the oldest entries above the limit."""
    rows = {(row.application, row.digest): row for row in recorded}
    for row in new:
        rows.pop((row.application, row.digest), None)
        rows[row.application, row.digest] = row
    return tuple(rows.values())[-MAX_NEIGHBORS:]
