"""Finds the fixes and rollbacks in production that a release would undo. Gates, commands, and pages ask ``undone_by``.

For example, 2.5.0 was built on Monday, and an emergency fix went live on Tuesday: deploying 2.5.0 would lose that fix.
The ``record`` lists production's fixes and rollbacks (see ``record.py``). A build counts as having a fix if it declares
that in ``spec.includes``, is based on it, has its commit or, except for a hotfix, is newer than it.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property
from typing import Final

from lockflight.api.coverage import MAX_LISTED, ContributedFix, ContributedFixes, Contribution
from lockflight.api.environment import EnvironmentSpec
from lockflight.api.fixes import ApplicationFixes, Fix, FixedValue, Successor, TakenBack
from lockflight.api.release import Release, ReleaseType
from lockflight.api.routes import RouteKind
from lockflight.policy.common.reachable import reachable
from lockflight.policy.releases.builds import bases_of, built_on
from lockflight.policy.releases.fixes.values import changed_values, hash_in
from lockflight.policy.releases.versions import version_order, without_config
from lockflight.policy.supply_chain.reviews.judgment import history_of
from lockflight.policy.supply_chain.reviews.origin import commit_of

_MAX_PATHS: Final = 8
_MAX_NAME: Final = 253
_NOUNS: Final = {
    RouteKind.EMERGENCY: "emergency fix",
    RouteKind.HOTFIX: "hotfix",
    RouteKind.STANDARD: "standard patch",
    RouteKind.VALUES: "configuration fix",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Loss:
    """What a release would take away of one fix, or of one rollback."""

    fix: Fix
    lacks_fix: bool = False
    """Whether the fix as a whole is not known to be in the release."""
    values: tuple[FixedValue, ...] = ()
    is_undeclared_hotfix: bool = False
    is_rollback: bool = False
    taken_back: TakenBack | None = None
    """The rolled-back release that may come back. ``fix`` is then a made-up entry for that rollback."""
    is_standard: bool = False
    """Whether the loss is only reported because the change is a standard one, which no person approves."""

    def describe(self, release: str, environment: str) -> str:
        """The loss as a sentence. It names values, but shows none."""
        if self.taken_back is not None:
            earlier, taken_back = self.taken_back.subject, f"was rolled back in {environment}"
            if self.is_standard:
                return (
                    f"{release} has a standard change, and no approved release went live since {earlier} {taken_back}"
                )
            if earlier == release:
                return f"this brings back {release}, which {taken_back}"
            return f"{release} may bring back {earlier}, because it was built before that {taken_back}"
        fix = f"{_NOUNS.get(self.fix.route, 'fix')} {self.fix.release}"
        if self.is_rollback:
            return f"going back to {release} undoes {fix} in {environment}"
        if self.is_undeclared_hotfix:
            return describe_undeclared(release, self.fix.release, environment)
        if self.lacks_fix:
            cause = "is not known to contain it" if self.fix.is_opaque else "was built before it"
        else:
            paths = [".".join(each.path) or f"the values of {each.component}" for each in self.values]
            more = f" and {len(paths) - _MAX_PATHS} more" if len(paths) > _MAX_PATHS else ""
            cause = f"does not keep {', '.join(paths[:_MAX_PATHS])}{more}"
        return f"{release} would undo {fix} in {environment}, because it {cause}"


def describe_undeclared(release: str, hotfix: str, environment: str) -> str:
    """Say that a release does not list a hotfix in ``spec.includes``."""
    return f"{environment} runs hotfix {hotfix}, which {release} does not include"


def undone_by(
    release: Release,
    record: ApplicationFixes | None,
    releases: Mapping[str, Release],
    environment: str,
    rules: EnvironmentSpec,
    *,
    is_standard: bool = False,
) -> tuple[Loss, ...]:
    """The fixes and then the rollbacks in ``record`` that the release would undo. ``releases`` are its application's.

    ``is_standard``: it would be deployed under a standard change.
    """
    if record is None or not record.can_be_undone or release.spec.version == record.version:
        return ()
    rollbacks = (undone_rollback(release, each, is_standard=is_standard) for each in record.taken_back or ())
    return (*_lost_fixes(release, record, releases, environment, rules), *filter(None, rollbacks))


def undone_rollback(release: Release, taken_back: TakenBack, *, is_standard: bool) -> Loss | None:
    """The loss of that rollback, if the release may bring back what was taken back. Values are not compared."""
    is_older = any(time < taken_back.at for time in _times_of(release))
    is_higher = version_order(release.spec.version) >= version_order(taken_back.version)
    may_contain = release.metadata.name == taken_back.release or (is_older and is_higher)
    if not may_contain and (not is_standard or taken_back.has_successor):
        return None
    name = f"rollback-of-{taken_back.release}"[:_MAX_NAME]
    rollback = Fix(release=name, version=taken_back.version, route=RouteKind.ROLLBACK, created_at=taken_back.at)
    return Loss(fix=rollback, taken_back=taken_back, is_standard=not may_contain)


def _lost_fixes(
    release: Release,
    record: ApplicationFixes,
    releases: Mapping[str, Release],
    environment: str,
    rules: EnvironmentSpec,
) -> tuple[Loss, ...]:
    own = version_order(release.spec.version)
    standing = [each for each in record.fixes if each.undone_by is None]
    if own < version_order(record.version):
        later = (each for each in standing if version_order(each.version) > own)
        return tuple(Loss(fix=each, lacks_fix=True, is_rollback=True) for each in later)
    build, running = Build(release, releases), releases.get(record.release)
    losses = (_loss(build, fix, record, running, environment, rules) for fix in standing)
    return tuple(each for each in losses if each.lacks_fix or each.values)


def _loss(
    build: Build,
    fix: Fix,
    record: ApplicationFixes,
    running: Release | None,
    environment: str,
    rules: EnvironmentSpec,
) -> Loss:
    """Return what the build would undo of one fix: all of it, some of its values, or nothing.

    A build has the fix's code if it declares that, is based on the code that runs, or has the commit in its history.
    Without such proof, an ordinary fix only counts as lost if the build may be older than it.
    """
    later = record.fixes[record.fixes.index(fix) + 1 :]
    # Later fixes and the release that runs have this fix, too, so naming any of them is enough.
    carriers = {fix.release, record.release, *(each.release for each in later)}
    is_declared = not carriers.isdisjoint(build.names)
    has_code = is_declared or build.has_code_of(record.version)
    # The running release's commit is proof as well, because it contains every fix that production still has.
    commits = (fix.commit, running and commit_of(running, build.releases)) if fix.commit else ()
    is_shown = has_code or any(build.has_commit(each) for each in commits if each)
    is_merged = build.follows(fix.merged_by)
    # A hotfix is made beside the main line, so a later build lacks it until some release has included it.
    if fix.is_hotfix and not (has_code or build.follows(fix.included_by) or (fix.included_by and is_shown)):
        return Loss(fix=fix, lacks_fix=True, is_undeclared_hotfix=True)
    # It is not known which values this fix has changed, so they cannot be compared.
    if fix.is_opaque and not (is_declared or is_merged):
        return Loss(fix=fix, lacks_fix=True)
    is_unaware = not is_shown and build.precedes(fix.created_at, fix.committed_at)
    if is_unaware and not fix.only_values:
        return Loss(fix=fix, lacks_fix=True)
    reverted, is_settled = [], is_merged or _only_takes_back(build.release, fix, running, environment)
    for value in () if is_settled else values_in_force(fix, running, environment, rules):
        own = hash_in(build.release, value, environment, rules)
        # A value that is neither the fix's nor the old one was set on purpose, unless the build is older than the fix.
        is_as_before = own is not None and own in (value.before, value.original)
        if own != value.after and (is_as_before or is_unaware):
            reverted.append(value)
    return Loss(fix=fix, values=tuple(reverted))


def _only_takes_back(release: Release, fix: Fix, running: Release | None, environment: str) -> bool:
    """Whether the release is a Config release of what runs, and changes only values that a standard change has set.

    That is how a team returns to its usual size after a peak. It cannot be a slip, because the release does nothing
    else, and it overrules nobody, because no person has approved those values.
    """
    spec = release.spec
    if running is None or fix.route is not RouteKind.STANDARD or not fix.only_values:
        return False
    if spec.type is not ReleaseType.CONFIG or spec.based_on is None or spec.based_on.name != running.metadata.name:
        return False
    changed = {(each.component, each.path) for each in changed_values(release, running, environment)}
    return changed <= {(each.component, each.path) for each in fix.values}


def values_in_force(fix: Fix, running: Release | None, environment: str, rules: EnvironmentSpec) -> list[FixedValue]:
    """The values of the fix that no later release has changed."""
    return [each for each in fix.values if running is None or hash_in(running, each, environment, rules) == each.after]


def stands_in_for(release: Release, listed: Release, releases: Mapping[str, Release], *, environment: str) -> bool:
    """Whether ``release`` is known to have what ``listed`` brings, so that it can take its place in a group."""
    if version_order(release.spec.version) < version_order(listed.spec.version):
        return False
    build, wanted = Build(release, releases), Build(listed, releases)
    commit = commit_of(listed, releases)
    if listed.metadata.name in build.names or build.has_code_of(listed.spec.version):
        return True
    if commit is not None and build.has_commit(commit):
        return True
    root, route = build.bases[-1], build.bases[-1].status.route
    is_lower = version_order(root.spec.version) < version_order(listed.spec.version)
    if is_lower or build.precedes(wanted.created_at, wanted.committed_at):
        return False
    if route is None or route.kind not in _NOUNS:
        return True
    # A fix starts from what runs, however late it is built.
    fixed = _running_before(root, releases, environment)
    return fixed is not None and stands_in_for(fixed, listed, releases, environment=environment)


def later_fixes(release: Release | None, releases: Mapping[str, Release], environment: str) -> frozenset[str]:
    """Return the versions of the fixes that are newer than ``release`` and missing from it, even if they are lower."""
    if release is None or (build := Build(release, releases)).bases[-1].spec.based_on is not None:
        return frozenset()

    def is_lacked(fix: ContributedFix) -> bool:
        if not build.precedes(fix.created_at, fix.committed_at):
            return False
        other = releases.get(fix.release)
        if other is None:
            return fix.release not in build.names
        return not stands_in_for(release, other, releases, environment=environment)

    return frozenset(each.version for each in _known_fixes(releases) if is_lacked(each)) - {release.spec.version}


def fixes_to_keep(contributions: Iterable[Contribution], releases: Mapping[str, Release]) -> ContributedFixes | None:
    """The fixes among the versions of ``contributions``, which ``later_fixes`` still needs once they are deleted."""
    versions = {version for each in contributions for version in each.versions}
    fixes = (each for each in _known_fixes(releases) if each.version in versions)
    return tuple(sorted(fixes, key=lambda each: (version_order(each.version), each.release)))[-MAX_LISTED:] or None


def is_fix(release: Release) -> bool:
    """Whether the release starts from an earlier release or from what runs, and not from the latest code."""
    route = release.status.route
    return release.spec.based_on is not None or (route is not None and route.kind in _NOUNS)


def _known_fixes(releases: Mapping[str, Release]) -> Iterator[ContributedFix]:
    """Yield the fixes among the releases, and the deleted ones that other releases keep on record."""
    for name, release in releases.items():
        if is_fix(release):
            build, version = Build(release, releases), release.spec.version
            yield ContributedFix(
                release=name, version=version, created_at=build.created_at, committed_at=build.committed_at
            )
    existing = {each.spec.version for each in releases.values()}
    recorded = {fix.version: fix for each in releases.values() for fix in each.status.contributed_fixes or ()}
    yield from (fix for version, fix in recorded.items() if version not in existing)


def _running_before(release: Release, releases: Mapping[str, Release], environment: str) -> Release | None:
    """Return the lower version that was last verified in the environment before the release came, or until now."""
    own, application = version_order(release.spec.version), release.spec.application
    until = next((each.deployed_at for each in release.status.environments if each.name == environment), None)
    arrivals = [
        (deployment_record.deployed_at, version_order(other.spec.version), other)
        for other in releases.values()
        if other.spec.application == application and version_order(other.spec.version) < own
        for deployment_record in other.status.environments
        if deployment_record.name == environment
        and deployment_record.verified_at
        and (until is None or deployment_record.deployed_at <= until)
    ]
    return max(arrivals, key=lambda each: each[:2])[2] if arrivals else None


@dataclass(frozen=True)
class Build:
    """What is known about the content of a release. ``releases`` are those of its application, by name."""

    release: Release
    releases: Mapping[str, Release]

    @cached_property
    def bases(self) -> Sequence[Release]:
        """The release, its base (``spec.basedOn``), the base of that, and so on, as far as they exist."""
        return self.release, *bases_of(self.release, self.releases)

    @cached_property
    def names(self) -> frozenset[str]:
        """The releases that it is, is based on, or declares to include, directly or through others."""
        own = self.release.metadata.name
        return frozenset(
            reachable([own], lambda name: built_on(self.release if name == own else self.releases.get(name)))
        )

    @property
    def origin(self) -> Release:
        """The release whose code it has; a Config release if the base of that was deleted."""
        return next((each for each in self.bases if each.spec.type is not ReleaseType.CONFIG), self.bases[-1])

    @property
    def created_at(self) -> datetime | None:
        """When its code was built. A Release that was deleted and created again is as old as it was."""
        return min(_times_of(self.origin), default=None)

    @property
    def committed_at(self) -> datetime | None:
        """The time of its commit."""
        return self.origin.spec.source.committed_at if self.origin.spec.source else None

    def has_code_of(self, version: str) -> bool:
        """Whether it has, or is based on, the code of that version."""
        return any(without_config(each.spec.version) == without_config(version) for each in self.bases)

    def has_commit(self, commit: str) -> bool:
        """Whether the Git server has shown that the commit is in its history, and that no merge has taken it back."""
        for history in filter(None, (history_of(each, self.releases) for each in self.bases)):
            join = history.join(commit)
            if history.reaches(commit) and not (join and join.undoing):
                return True
        return False

    def precedes(self, created_at: datetime | None, committed_at: datetime | None) -> bool:
        """Whether its code may be older than what was built and committed at these times."""
        # A hotfix is as old as what it fixes, apart from that one defect.
        root = self.bases[-1]
        if root.spec.based_on is not None:
            return True
        own_commit = root.spec.source.committed_at if root.spec.source else None
        pairs = ((self._content_since, created_at), (own_commit, committed_at))
        return any(own is not None and other is not None and own < other for own, other in pairs)

    @cached_property
    def _content_since(self) -> datetime | None:
        """When the digest of the oldest base first existed. A new version number does not make the content newer."""
        root = self.bases[-1]
        content = root.spec.application, root.status.digest
        twins = (each for each in self.releases.values() if (each.spec.application, each.status.digest) == content)
        return min(
            (time for each in (root, *(twins if root.status.digest else ())) for time in _times_of(each)), default=None
        )

    def follows(self, successor: Successor | None) -> bool:
        """Whether it was built no earlier than that release."""
        return successor is not None and not self.precedes(successor.created_at, None)


def _times_of(release: Release) -> Iterator[datetime]:
    """Yield the times at which the release is known to have existed, also before it was deleted and created again."""
    if release.metadata.creation_timestamp is not None:
        yield release.metadata.creation_timestamp
    yield from (each.deployed_at for each in release.status.earlier_passages or ())
