"""From which commits the charts and images of a release may have been built.

Anybody who may create a Release can claim a commit for it, so an earlier release vouches for its own only after
somebody has checked it.
"""

from lockflight.api.artifacts import Artifact
from lockflight.api.common import Tier
from lockflight.api.release import Passage, Release, ReleaseType
from lockflight.policy.artifacts.listing import image_artifact
from lockflight.policy.snapshot import GateInput
from lockflight.policy.source.judgment import history_of
from lockflight.policy.terms.git_links import repository_name
from lockflight.policy.terms.git_refs import is_fix_branch, matches_branch
from lockflight.policy.terms.versions import parse_version


def revision_of(release: Release) -> str:
    """Return the commit that the release claims; empty if it names none."""
    return ((release.spec.source.revision if release.spec.source else None) or "").strip().lower()


def is_repository_of(release: Release, address: str | None) -> bool:
    """Return whether ``address`` is the repository that the release names, however both are spelled."""
    own = repository_name((release.spec.source.repository if release.spec.source else None) or "")
    return own is not None and own == repository_name(address or "")


def earlier_releases(inputs: GateInput, built: Release, commit: str | None) -> tuple[Release, ...]:
    """Return the earlier releases of the same application and repository that claim the commit."""
    return tuple(
        each
        for each in _up_to(inputs, built)
        if each.spec.type is not ReleaseType.CONFIG
        and each.spec.source is not None
        and revision_of(each) == commit
        and is_repository_of(built, each.spec.source.repository)
    )


def vouching_release(inputs: GateInput, built: Release, artifact: Artifact, commit: str) -> Release | None:
    """Return the release that vouches for an artifact from another commit than that of ``built``, or None."""
    checked = (each for each in earlier_releases(inputs, built, commit) if _is_checked(inputs, each, artifact))
    # What this gate has accepted here stays accepted when the release of that commit is deleted.
    heirs = (each for each in _up_to(inputs, built) if commit in _commits_accepted_here(inputs, each))
    return next(checked, None) or next(heirs, None)


def _up_to(inputs: GateInput, built: Release) -> list[Release]:
    version, releases = parse_version(built.spec.version), inputs.objects.releases_by_name
    return [each for _, each in sorted(releases.items()) if parse_version(each.spec.version) <= version]


def _is_checked(inputs: GateInput, earlier: Release, artifact: Artifact) -> bool:
    """It ran here with this artifact, or the Git server has confirmed it. Without one, a sign-off elsewhere will do."""
    passages = [each for each in earlier.status.environments if _ran_with(earlier, each, artifact)]
    if any(each.environment_uid == inputs.environment.metadata.uid for each in passages):
        return True
    entry, source = inputs.effective.spec.entry, earlier.spec.source
    if entry is None or source is None or earlier.hold is not None:
        return False
    if entry.reviews is not None:
        return _is_earlier_merge(inputs, revision_of(earlier))
    own = inputs.release.spec.source
    continues_fix = own is not None and own.branch == source.branch and is_fix_branch(own.branch, entry)
    is_from_allowed_branch = not entry.branches or matches_branch(source.branch, entry.branches) or continues_fix
    with_sign_offs = {e.metadata.uid for e in inputs.objects.environments if e.spec.tier.rank >= Tier.SYSTEM_TEST.rank}
    return is_from_allowed_branch and any(each.signed and each.environment_uid in with_sign_offs for each in passages)


def _is_earlier_merge(inputs: GateInput, commit: str) -> bool:
    """Reviewers have seen the result of a rebased pull request, but not the states between its commits."""
    releases = inputs.objects.releases_by_name
    history = history_of(inputs.release, releases)
    readings = filter(None, (each.status.source for each in (inputs.release, *releases.values())))
    merges = (merge for reading in readings for each in reading.ranges for merge in each.merges)
    return history is not None and history.reaches(commit) and not any(commit in each.commits[1:] for each in merges)


def _ran_with(release: Release, passage: Passage, artifact: Artifact) -> bool:
    """A release that is created again with the same content keeps its passages, but may name any commit."""
    created_at = release.metadata.creation_timestamp
    if created_at is None or min(passage.deployed_at, passage.signed_off_at or passage.deployed_at) < created_at:
        return False
    charts = (each.chart_digest for each in release.status.components)
    images = (image_artifact(each).digest for each in passage.images)
    return passage.verified_at is not None and artifact.digest in (*charts, *images)


def _commits_accepted_here(inputs: GateInput, release: Release) -> tuple[str, ...]:
    here = (each for each in release.status.environments if each.environment_uid == inputs.environment.metadata.uid)
    return tuple(commit for each in here if each.verified_at is not None for commit in each.commits or ())
