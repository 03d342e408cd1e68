"""Finds the commit that a release was built from, and the commit from which its reviews are checked in an environment.

That is usually the commit of what runs there: all commits since then need a review. If nothing runs, the rules name a
"starting commit". A Config release only changes values, so it has the commit of its base.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from lockflight.api.common import Tier
from lockflight.api.environment import TargetStatus
from lockflight.api.release import Release, ReleaseType, Source
from lockflight.api.reviews import COMMIT_ID
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.releases.builds import bases_of
from lockflight.policy.releases.versions import version_order
from lockflight.policy.supply_chain.git import is_fix_branch
from lockflight.policy.supply_chain.reviews.chain import CommitHistory

_MAX_PATCHED = 4
"""How many earlier versions are tried as the base of a fix."""

Releases = Mapping[str, Release]
"""Those of one application, by name."""


def origin_of(release: Release, releases: Releases) -> Release | None:
    """The release whose code this one has: for a Config release its base, or None if that is missing."""
    for each in (release, *bases_of(release, releases)):
        if each.spec.type is not ReleaseType.CONFIG:
            return each
    return None


def source_of(release: Release, releases: Releases) -> Source | None:
    """Where the code of the release was built from, according to its creator."""
    origin = origin_of(release, releases)
    return origin.spec.source if origin else None


def claimed_commit(release: Release, releases: Releases) -> str | None:
    """The full ID of the commit that the release names; None if it names none, or an abbreviation."""
    source = source_of(release, releases)
    revision = (source.revision or "").strip().lower() if source else ""
    return revision if re.fullmatch(COMMIT_ID, revision) else None


def commit_of(release: Release, releases: Releases) -> str | None:
    """Return the commit that the Git server was asked about, or else the claimed one. A base may have been deleted."""
    return release.status.source.revision if release.status.source else claimed_commit(release, releases)


def running_commits(
    release: Release, releases: Releases, targets: Sequence[TargetStatus], environment: str
) -> tuple[str, ...]:
    """The commits of what the environment's ``targets`` run of the release's application, as far as they are known."""
    running = (releases.get(each.release) for each in targets if each.application == release.spec.application)
    return tuple(
        dict.fromkeys(filter(None, (_deployed_commit(each, releases, environment) for each in running if each)))
    )


def _deployed_commit(release: Release, releases: Releases, environment: str) -> str | None:
    """Return the commit that the release had there; None if it was created again since, and may name any commit."""
    times = (each.metadata.creation_timestamp for each in (release, origin_of(release, releases)) if each)
    created_at = max(filter(None, times), default=None)
    for deployment_record in release.status.environments:
        # A rollback renews deployedAt, and no gate judges its source.
        if (
            deployment_record.name == environment
            and created_at
            and (deployment_record.signed_off_at or deployment_record.deployed_at) < created_at
        ):
            return None
    return commit_of(release, releases)


@dataclass(frozen=True, slots=True)
class StartOfReviews:
    """Where the commits that need a review begin."""

    running: str | None
    candidates: tuple[str, ...]
    """The commits to start from. The first one in the release's history counts. Empty if the rules name none."""


def starts_in(
    effective: EffectiveEnvironment, release: Release, releases: Releases, running: Sequence[str]
) -> tuple[StartOfReviews, ...]:
    """One start for each commit that runs. The starting commit counts only without any, so it cannot skip commits."""
    if running:
        return tuple(StartOfReviews(each, (each, *_detours(effective, release, releases, each))) for each in running)
    rule = effective.spec.entry.reviews if effective.spec.entry else None
    commits = (rule.starting_commits if rule else None) or ()
    return (
        StartOfReviews(None, tuple(each.commit for each in commits if each.application == release.spec.application)),
    )


def _detours(effective: EffectiveEnvironment, release: Release, releases: Releases, running: str) -> tuple[str, ...]:
    """Return other commits to start from, for a release that rightly lacks the ``running`` one, as after a fix.

    They are needed once the branch of a fix is deleted. The successor of a Hotfix then begins after that Hotfix's base.
    Below Production, so does the Hotfix itself, and any other fix and its successor begin after an earlier version.
    Gate Version sees to it that no hotfix is lost.
    """

    def commit_here(each: Release) -> str | None:
        was_here = any(deployment_record.name == effective.name for deployment_record in each.status.environments)
        return _deployed_commit(each, releases, effective.name) if was_here else None

    def bases(each: Release) -> list[str | None]:
        origin = origin_of(each, releases)
        if origin is None or origin.spec.type is not ReleaseType.HOTFIX:
            return []
        return [commit_here(base) for base in bases_of(origin, releases)]

    def patched(each: Release) -> list[str]:
        """Return the commits of the lower versions that a fix may start from. One that is no Hotfix names no base."""
        source, entry = source_of(each, releases), effective.spec.entry
        if source is None or entry is None or not is_fix_branch(source.branch, entry):
            return []
        lower = [
            other for other in releases.values() if version_order(other.spec.version) < version_order(each.spec.version)
        ]
        lower.sort(key=lambda other: version_order(other.spec.version), reverse=True)
        return [*dict.fromkeys(filter(None, map(commit_here, lower)))][:_MAX_PATCHED]

    there = [each for each in releases.values() if commit_here(each) == running]
    commits = [commit for each in there for commit in (*bases(each), *_hotfix_read_after(each))]
    if effective.spec.tier is not Tier.PRODUCTION:
        commits += (*bases(release), *(_merged_from(each, release, releases) for each in there))
        commits += (commit for each in (release, *there) for commit in patched(each))
    return tuple(dict.fromkeys(commit for commit in commits if commit and commit != running))


def _hotfix_read_after(release: Release) -> list[str]:
    """Return the commits from which a hotfix's reviews were read. They stand in for a base that was deleted."""
    reading = release.status.source if release.spec.type is ReleaseType.HOTFIX else None
    return [join.base for join in reading.joins if join.gap is None] if reading else []


def _merged_from(running: Release, release: Release, releases: Releases) -> str | None:
    """Return the commit of develop that was merged into main to make what runs, unless the release is from main."""
    source, others = source_of(release, releases), (each.status.source for each in releases.values())
    pull = (
        CommitHistory(running.status.source, filter(None, others)).last_pull_request if running.status.source else None
    )
    return pull.head if pull and source and source.branch != pull.branch else None
