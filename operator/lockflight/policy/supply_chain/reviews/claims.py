"""Checks the repository, branch, and tag that a release's creator claims in ``spec.source`` against the rules.

These are ``entry.repositories``, ``entry.branches``, and ``entry.taggedOnly``. The Git server confirms the claims
later.
"""

from collections.abc import Iterator

from lockflight.api import reasons
from lockflight.api.environment import Entry
from lockflight.api.release import Release, ReleaseType, Source
from lockflight.api.reviews import DEFAULT_REVIEW_BRANCHES, branch_ref, tag_ref
from lockflight.policy.common.gate_steps import (
    new_version,
)
from lockflight.policy.common.request import Request
from lockflight.policy.common.verdicts import Verdict, denied, waiting
from lockflight.policy.releases.build_steps import (
    edit_rules,
    restore_base,
)
from lockflight.policy.releases.versions import without_config
from lockflight.policy.supply_chain.git import (
    is_among_repositories,
    listed_branches,
    matches_branch,
    repository_name,
    version_tags,
)
from lockflight.policy.supply_chain.reviews.origin import Releases, claimed_commit, origin_of


def refuse_claims(request: Request, release: Release, releases: Releases, entry: Entry) -> Verdict | None:
    """A closed verdict if the rules do not accept even what the release says of itself."""
    return next(refused_claims(request, release, releases, entry), None)


def refused_claims(request: Request, release: Release, releases: Releases, entry: Entry) -> Iterator[Verdict]:
    """A closed verdict for each of its claims that the rules do not accept."""
    if entry.repositories is None:
        yield from _refuse_refs(request, release, entry)
        return
    origin = origin_of(release, releases)
    if origin is None:
        base = release.spec.based_on.name if release.spec.based_on else "?"
        message = f"spec.basedOn: the source is that of release {base}, which does not exist"
        yield waiting(reasons.BASE_MISSING, message, restore_base(request, base))
        return
    source = origin.spec.source or Source()
    if not allows_repository(entry, source.repository):
        # The address may contain a password.
        current = repository_name(source.repository or "") or "missing or not an address"
        yield denied(
            reasons.REPOSITORY_NOT_ALLOWED,
            f"spec.source.repository of {origin.metadata.name} is {current}, which entry.repositories does not list",
            new_version(request, release.spec.application, "build it in a listed repository"),
        )
    if entry.reviews is not None and claimed_commit(release, releases) is None:
        yield denied(
            reasons.REVISION_MISSING,
            f"spec.source.revision of {origin.metadata.name} is not the full ID of a commit, which entry.reviews needs",
            new_version(request, release.spec.application, "build it from its commit"),
        )
    yield from _refuse_refs(request, release if entry.reviews is None else origin, entry)


def refs_to_confirm(source: Source, entry: Entry) -> tuple[str, ...]:
    """The branch, and the tag where it is required."""
    tags = (tag_ref(source.tag or ""),) if entry.tagged_only else ()
    return (branch_ref(source.branch or ""), *tags)


def _refuse_refs(request: Request, release: Release, entry: Entry) -> Iterator[Verdict]:
    source, version = release.spec.source or Source(), release.spec.version
    if entry.branches and not matches_branch(source.branch, listed_branches(entry)):
        message = f"spec.source.branch is {source.branch or 'missing'}, but only {', '.join(entry.branches)} may enter"
        way_on = new_version(request, release.spec.application, "merge the change")
        if entry.fix_branches:
            message += f"; a fix may also be built from {' or '.join(entry.fix_branches)}"
        elif release.spec.type is ReleaseType.HOTFIX and source.branch:
            what = f"add its branch to entry.fixBranches of {request.environment}, so that it can be promoted again"
            way_on = edit_rules(request, what)
        yield denied(reasons.BRANCH_NOT_ALLOWED, message, way_on)
    # New values have no commit of their own, so the tag of their base does as well.
    versions = (version, without_config(version)) if release.spec.type is ReleaseType.CONFIG else (version,)
    if entry.tagged_only and not any(source.tag in version_tags(release.spec.application, each) for each in versions):
        yield denied(
            reasons.NOT_TAGGED,
            f"spec.source.tag is {source.tag or 'missing'} instead of v{version}, and only tagged builds may enter",
            new_version(request, release.spec.application, "tag the commit"),
        )


# Which repositories an environment accepts, and in which branches reviews count.


def allows_repository(entry: Entry | None, address: str | None) -> bool:
    """Whether ``entry.repositories`` lists the repository, however it is spelled. False without such a list."""
    return entry is not None and is_among_repositories(address or "", entry.repositories or ())


def review_branches(entry: Entry, *, with_default: bool = True) -> tuple[str, ...]:
    """The names and patterns of the branches where reviews count."""
    return tuple(dict.fromkeys((*listed_branches(entry), *development_branches(entry, with_default=with_default))))


def development_branches(entry: Entry, *, with_default: bool = True) -> tuple[str, ...]:
    """Return the further branches in which reviews count, such as develop: ``entry.reviews.branches``."""
    further = entry.reviews.branches if entry.reviews else ()
    default = DEFAULT_REVIEW_BRANCHES if with_default else ()
    return default if further is None else further
