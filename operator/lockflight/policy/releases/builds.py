"""Decides whether two releases are the same build, so that a rejection or a failure of one counts for the other.

A release's digest does not cover the images behind its tags: they are only known once a chart has been rendered, and
adding them would void stored approvals. So two versions with one digest are different builds if a tag has moved in
between. A Config release, which only changes values, has the code of its base.
"""

from collections.abc import Iterable, Mapping
from itertools import pairwise, takewhile

from lockflight.api.failures import MAX_BUILD_IMAGES, StoredBuild
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release, ReleaseType
from lockflight.api.release_record import RecordedPromotion
from lockflight.policy.common.digests import canonical_digest


def build_of(release: Release | None) -> StoredBuild | None:
    """The build of a release; None until the tag of one of its images is resolved."""
    return _build(release.spec.version, (each.reference for each in release.status.images)) if release else None


def deployed_build(promotion: Promotion, recorded: Iterable[RecordedPromotion]) -> StoredBuild | None:
    """The build in the plan of a promotion. Its release may be gone, so its record tells the version."""
    version = next((each.version for each in recorded if each.promotion_uid == promotion.metadata.uid), None)
    return _build(version, {image for each in promotion.status.planned_components for image in each.images})


def is_other_build(build: StoredBuild | None, release: Release) -> bool:
    """Whether the build has another version than the release, and is known to have another image behind a tag.

    Only then does a rejection or failure of the one not count for the other, although their release digests are equal.
    """
    if build is None or build.version == release.spec.version:
        return False
    references = (each.reference for each in release.status.images)
    return any(_tag_hash(each) in build.tags and _hash(each) not in build.images for each in references)


def _build(version: str | None, references: Iterable[str]) -> StoredBuild | None:
    known = sorted(each for each in references if "@" in each)[:MAX_BUILD_IMAGES]
    if not known or version is None:
        return None
    return StoredBuild(version=version, tags=tuple(map(_tag_hash, known)), images=tuple(map(_hash, known)))


def _tag_hash(reference: str) -> str:
    return _hash(reference.partition("@")[0])


def _hash(text: str) -> str:
    return canonical_digest(text)[-12:]


def built_on(release: Release | None) -> tuple[str, ...]:
    """The names of its base and of the hotfixes that it includes."""
    if release is None:
        return ()
    return *((release.spec.based_on.name,) if release.spec.based_on else ()), *release.spec.includes


def bases_of(release: Release, releases: Mapping[str, Release]) -> list[Release]:
    """Return the release's base (``spec.basedOn``), the base of that, and so on, as far as they exist."""
    chain = {release.metadata.name: release}
    while (base := release.spec.based_on) and base.name in releases and base.name not in chain:
        chain[base.name] = release = releases[base.name]
    return list(chain.values())[1:]


def config_bases(release: Release, releases: Mapping[str, Release]) -> list[Release]:
    """The releases whose code a Config release has: its base and, if that is a Config release too, the base of that."""
    pairs = pairwise((release, *bases_of(release, releases)))
    return [base for _, base in takewhile(lambda pair: pair[0].spec.type is ReleaseType.CONFIG, pairs)]
