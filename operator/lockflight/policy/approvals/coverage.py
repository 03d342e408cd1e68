"""Works out which releases a deployment "covers", who made them, and which work items they contain.

If production runs 2.1.0, deploying 2.4.0 also brings 2.2.0 and 2.3.0. Approvers are shown all of them, and none of
their authors may approve. A release contains all lower versions of its application, except that a hotfix contains only
its base and what that contains. Running releases keep the authors of other versions in their status ("contributions"),
so that deleting a release frees nobody. See ADR 0187.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import groupby
from typing import Any, Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.coverage import (
    MAX_AUTHORS,
    MAX_LISTED,
    MAX_NAME,
    MAX_VERSIONS,
    UNLISTED_AUTHORS,
    Comparison,
    Contribution,
    Coverage,
    WorkItem,
)
from lockflight.api.release import Release, ReleaseType
from lockflight.api.services import Departure
from lockflight.policy.approvals.persons import BUILT_IN, fold
from lockflight.policy.history.running_revisions import running_revisions
from lockflight.policy.plans.model import Plan, Revision
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, PartialInput
from lockflight.policy.releases.services import service_of
from lockflight.policy.releases.versions import is_version, version_order
from lockflight.policy.supply_chain.git import comparison_url, is_same_repository

_MAX_RUNNING: Final = 32
_ONLY_IN_ARCHIVE: Final = "those of pruned builds that a rollback took back are only in the archive"
_Order = tuple[Any, ...]


@dataclass(frozen=True, slots=True)
class UndoneDeployments:
    """The deployments that a rollback has taken back."""

    versions: Collection[str]
    covers: Sequence[Coverage]
    """What those deployments had brought, as far as their changes and promotions are still in the cluster."""


def running_versions(*targets: Iterable[Revision]) -> tuple[str, ...]:
    """The versions that run in these targets, lowest first; empty if nothing known runs in one of them."""
    versions: set[str] = set()
    for revisions in targets:
        deployed = {r.version.replace("_", "+") for r in running_revisions(revisions)}
        known = set(filter(is_version, deployed))
        if not known:
            return ()
        versions |= known
    return tuple(sorted(versions, key=_order))


def coverage(  # noqa: PLR0913
    environment: str,
    release: Release,
    releases: Mapping[str, Release],
    running: Sequence[str],
    previous: Coverage | None = None,
    limit: int = MAX_LISTED,
    *,
    absence: Departure | None = None,
    lacked: Collection[str] = (),
    undone: UndoneDeployments | None = None,
) -> Coverage:
    """Return what ``release`` brings to an environment that runs the versions ``running``.

    ``releases`` are those of its application. ``previous`` is the last result, which still knows releases that were
    deleted since. ``undone`` tells of builds that were pruned while they were in production. ``lacked`` are lower
    versions that the release probably does not contain: they are not listed, but their authors stay barred. At most
    ``limit`` versions and work items are listed.
    """
    earlier = (*filter(None, [previous]), *(undone.covers if undone else ()))
    everything = {**releases, release.metadata.name: release}
    new, old = _lineage(release, everything), [_lineage_of_version(version, everything) for version in running]
    names_by_version = _names_by_version(everything.values(), previous.authors if previous else ())
    names_by_version[release.spec.version].update(release.status.source.authors if release.status.source else ())
    known = {*names_by_version, *(version for each in earlier for version in each.versions)}
    brought = {version for version in known if _is_brought(version, new, old)}
    if _is_brought(release.spec.version, new, old):
        # A hotfix can be merged later than a higher version was built.
        hotfixes = {each.spec.version for each in everything.values() if each.spec.type is ReleaseType.HOTFIX}
        brought |= {version for version in hotfixes & new.fixes if not all(version in each.fixes for each in old)}
    versions = sorted({release.spec.version, *brought}, key=_order, reverse=True)
    highest = {name: version for version in reversed(versions) for name in names_by_version.get(version, ())}
    authors = tuple(Contribution(name=name, versions=(version,)) for name, version in sorted(highest.items()))
    if len(authors) > MAX_AUTHORS:
        # The release's own authors are barred anyway, so they are the first to be left out. With --from-git, they
        # include whoever does not fit here.
        own = set(release.spec.source.authors if release.spec.source else ())
        authors = _fitted([each for each in authors if each.name not in own], [e for e in authors if e.name in own])
    if previous is not None and not previous.more_versions and previous.since == tuple(running):
        # A deleted version that ``previous`` did not list must have been lacked then. If the application runs nowhere,
        # no other release remembers that.
        listable = {*previous.versions, *(each.spec.version for each in everything.values())}
        lacked = {*lacked, *(version for version in versions if version not in listable)}
    versions = [version for version in versions if version not in lacked]
    items = _work_items(versions, everything.values(), earlier)
    return Coverage(
        environment=environment,
        since=tuple(running[:_MAX_RUNNING]),
        absence=None if running else absence,
        versions=tuple(versions[:limit]),
        more_versions=len(versions[limit:]),
        authors=authors,
        work_items=items[:limit],
        more_work_items=len(items[limit:]),
        lacks_work_items=_lacks_work_items(running, versions, previous, undone) or None,
        comparisons=tuple(dict.fromkeys(_comparisons(release, everything.values(), running)))[:_MAX_RUNNING],
    )


def contained_releases(release: Release, releases: Mapping[str, Release]) -> list[Release]:
    """The other releases that ``release`` contains, highest first. It brings them wherever they are missing."""
    lineage, own = _lineage(release, releases), release.spec.version
    others = (each for each in releases.values() if each.spec.version != own and lineage.contains(each.spec.version))
    return sorted(others, key=lambda each: _order(each.spec.version), reverse=True)


def coverage_of_target(s: PartialInput, change: ChangeRequest, lacked: Collection[str] = ()) -> Coverage | None:
    """What the promotion brings under ``change``, according to Helm's storage in all its clusters.

    None if it does not deploy the release of the change in one of its environments, or if Helm's storage was not read.
    """
    release, environment = s.release, s.request.environment
    if release is None or not isinstance(s.observed.plan, Plan) or change.spec.removes or s.adopts:
        return None
    if change.spec.release != release.metadata.name or environment not in change.spec.environments:
        return None
    name = f"{s.stack}/{environment}" if s.objects.bulk_change is not None else environment
    previous = next((each for each in change.status.covers if each.environment == name), None)
    stacks = len(s.objects.bulk_change.spec.releases or ()) if s.objects.bulk_change is not None else 1
    running = running_versions(*(each.replaced_revisions for each in s.in_each_cluster))
    if previous is not None and any(use.environment == environment for use in change.status.used_by):
        # A further attempt or cluster: the change still covers what it has already brought.
        others = set(running) - {*previous.since, release.spec.version}
        if not others or not previous.since:
            return previous
        running = tuple(sorted({*others, *previous.since}, key=_order))
    limit = listed_per_environment(stacks * len(change.spec.environments))
    absence = service_of(s.environment, release).absence if s.environment else None
    return coverage(name, release, s.objects.releases_by_name, running, previous, limit, absence=absence, lacked=lacked)


def with_coverage(change: ChangeRequest, covers: Coverage | None) -> ChangeRequest:
    """The change with ``covers`` in place of what its status says about that environment."""
    if covers is None:
        return change
    by_environment = {each.environment: each for each in (*change.status.covers, covers)}
    return change.with_fields(status=change.status.with_fields(covers=tuple(by_environment.values())))


def listed_per_environment(environments: int) -> int:
    """How many versions and work items a change lists for each of its environments, so that it stays small."""
    return min(MAX_LISTED, 2 * MAX_LISTED // max(environments, 1))


def deciding_environments(environments: Iterable[EffectiveEnvironment]) -> frozenset[str]:
    """Return the names of the environments in which people approve or sign off."""
    return frozenset(
        each.name for each in environments if each.spec.change_control or (each.spec.exit and each.spec.exit.sign_offs)
    )


def contributions_to_keep(
    release: Release,
    releases: Mapping[str, Release],
    *,
    runs: bool,
    is_in_production: bool,
    is_furthest: bool,
    deciding: Collection[str],
) -> tuple[Contribution, ...]:
    """Return the authors of other versions to store in the status of ``release``, so that deleting one frees nobody.

    A release that ``runs`` cannot be deleted, and stores the authors of the versions that it does not contain; of all
    versions until the application ``is_in_production``. The release that ``is_furthest`` in the tiers also stores an
    outline (see ``_Steps``) of the versions that it contains, for the time after a rollback. A release that no longer
    runs keeps the authors of deleted versions until a running one has them. ``deciding`` are the environments in which
    people approve or sign off.
    """
    existing = {each.spec.version for each in releases.values()}
    steps = _Steps(releases.values(), deciding)
    contained: Collection[str] = ()
    if runs:
        own, kept = _lineage(release, releases), _names_by_version(releases.values())
        kept.pop(release.spec.version, None)
        contained = {version for version in kept if is_in_production and own.contains(version)}
    else:
        recorded, known = _names_by_version((), release.status.contributions), KnownAuthors(releases, deciding)
        deleted = {version: names for version, names in recorded.items() if version not in existing}
        kept = {version: {name for name in names if not known.has(name, version)} for version, names in deleted.items()}
    versions_by_name: dict[str, list[str]] = defaultdict(list)
    for version in sorted(kept, key=_order):
        for name in kept[version] if is_furthest or version not in contained else ():
            versions_by_name[name].append(version)

    def shortened(versions: Sequence[str]) -> tuple[str, ...]:
        outline = steps.outline(versions)
        listed = [each for each in versions if each in outline or each not in contained]
        # If the list is too long, keep the outline, which bars the same people, and then versions that still exist.
        listed.sort(key=lambda each: (each in outline, each in existing))
        return tuple(sorted(listed[-MAX_VERSIONS:], key=_order))

    rows = [
        Contribution(name=name, versions=shortened(versions)) for name, versions in sorted(versions_by_name.items())
    ]
    if len(rows) > MAX_AUTHORS:
        # Whoever has made only old releases is the least likely to be covered again.
        rows.sort(key=lambda each: [*map(_order, each.versions[-1:])], reverse=True)
    return _fitted(rows)


def _fitted(authors: Sequence[Contribution], optional: Sequence[Contribution] = ()) -> tuple[Contribution, ...]:
    """Cut the authors to the limit, with one entry for the versions of all others. ``optional`` ones only fill up."""
    if len(authors) <= MAX_AUTHORS:
        return (*authors, *optional)[:MAX_AUTHORS]
    first = [each for each in authors if each.name != UNLISTED_AUTHORS][: MAX_AUTHORS - 1]
    names = {each.name for each in first}
    versions = sorted({version for each in authors if each.name not in names for version in each.versions}, key=_order)
    return (*first, Contribution(name=UNLISTED_AUTHORS, versions=tuple(versions[-MAX_VERSIONS:])))


class _Steps:
    """Divides versions into steps. Each ends with a version that was deployed where people approve or sign off.

    If 2.1 and 2.5 went to production, 2.2 to 2.5 are one step, and a deployment there covers all of it. So for an
    author of 2.2, 2.3, and 2.4, it is enough to remember the lowest and the highest: that is the "outline".
    """

    def __init__(self, releases: Iterable[Release], deciding: Collection[str]) -> None:
        decided = (
            each
            for each in releases
            if any(deployment_record.name in deciding for deployment_record in each.status.environments)
        )
        self._ends = sorted(_order(each.spec.version) for each in decided)

    def of(self, version: str) -> int:
        """The number of the step with this version."""
        return bisect_left(self._ends, _order(version))

    def outline(self, versions: Iterable[str]) -> set[str]:
        """Of these versions, lowest first: the lowest and the highest in each step."""
        by_step = [list(each) for _, each in groupby(versions, key=self.of)]
        return {version for each in by_step for version in (each[0], each[-1])}


class KnownAuthors:
    """The authors of other releases that the running ones keep, which therefore stay barred if those are deleted."""

    def __init__(self, releases: Mapping[str, Release], deciding: Collection[str]) -> None:
        self._releases, self._deciding = releases, deciding

    def has(self, name: str, version: str) -> bool:
        """Whether running releases name that author for the version, or for a lower and a higher one of its step."""
        kept = self._kept.get((name, self._steps.of(version)))
        return kept is not None and kept[0] <= _order(version) <= kept[1]

    def covers(self, release: Release) -> bool:
        """Whether the running releases keep all that this release knows about authors."""
        return all(self.has(name, version) for version, names in _names_by_version([release]).items() for name in names)

    @cached_property
    def _steps(self) -> _Steps:
        return _Steps(self._releases.values(), self._deciding)

    @cached_property
    def _kept(self) -> Mapping[tuple[str, int], Sequence[_Order]]:
        """By author and step: the lowest and the highest version."""
        running = (each for each in self._releases.values() if any(p.running_since for p in each.status.environments))
        kept: dict[tuple[str, int], Sequence[_Order]] = {}
        for version, names in _names_by_version((), (c for each in running for c in each.status.contributions)).items():
            for name in names:
                versions = (*kept.get((name, self._steps.of(version)), ()), _order(version))
                kept[name, self._steps.of(version)] = min(versions), max(versions)
        return kept


@dataclass(frozen=True, slots=True)
class _Lineage:
    """The versions that a release contains."""

    up_to: str
    """The last regular version, with all lower ones."""
    fixes: frozenset[str] = frozenset()
    """Hotfixes and configuration releases that it is based on or declares to include, and itself."""
    bases: tuple[str, ...] = ()
    """The versions of the release and its bases. Their earlier +cfg.N versions are contained, even if deleted."""

    def contains(self, version: str) -> bool:
        """Whether the commits of that version are in the release."""
        if version in self.fixes or version_order(version) <= version_order(self.up_to):
            return True
        configured = (each for each in self.bases if each.partition("+")[0] == version.partition("+")[0])
        return any(version_order(version) <= version_order(each) for each in configured)


def _lineage(release: Release, releases: Mapping[str, Release]) -> _Lineage:
    """Return the versions that the release contains. A hotfix whose base is gone is taken to contain all lower ones."""
    chain = [release]
    while (ref := chain[-1].spec.based_on) and (base := releases.get(ref.name)) and base not in chain:
        chain.append(base)
    pending, included = list(chain), {each.metadata.name: each for each in chain}
    while pending:
        spec = pending.pop().spec
        for name in (*spec.includes, *((spec.based_on.name,) if spec.based_on else ())):
            if name in releases and name not in included:
                included[name] = releases[name]
                pending.append(releases[name])
    fixes = frozenset(each.spec.version for each in included.values())
    return _Lineage(chain[-1].spec.version, fixes, tuple(each.spec.version for each in chain))


def _lineage_of_version(version: str, releases: Mapping[str, Release]) -> _Lineage:
    release = next((each for each in releases.values() if each.spec.version == version), None)
    return _lineage(release, releases) if release is not None else _Lineage(version)


def brings(release: Release, version: str, releases: Mapping[str, Release], running: Iterable[str]) -> bool:
    """Whether ``release`` contains that version of its application, and what runs does not."""
    everything = {**releases, release.metadata.name: release}
    old = [_lineage_of_version(each, everything) for each in running]
    return _is_brought(version, _lineage(release, everything), old)


def _is_brought(version: str, new: _Lineage, running: Collection[_Lineage]) -> bool:
    return new.contains(version) and not (running and all(each.contains(version) for each in running))


def _names_by_version(releases: Iterable[Release], recorded: Iterable[Contribution] = ()) -> dict[str, set[str]]:
    """Creators and authors of the releases, of those in their status, and of those in ``recorded``."""
    names: dict[str, set[str]] = defaultdict(set)
    contributions, existing = list(recorded), set[str]()
    for release in releases:
        existing.add(release.spec.version)
        source, creator = release.spec.source, (release.metadata.creator or "")[:MAX_NAME]
        names[release.spec.version].update(filter(None, (creator, *(source.authors if source else ()))))
        if source and source.started_by:
            names[release.spec.version].add(source.started_by)
        contributions += release.status.contributions
    for each in contributions:
        for version in each.versions:
            # A release that exists names its authors itself.
            if each.name != UNLISTED_AUTHORS or version not in existing:
                names[version].add(each.name)
    return dict(names)


def _lacks_work_items(
    running: Sequence[str], brought: Collection[str], previous: Coverage | None, undone: UndoneDeployments | None
) -> bool:
    """Whether work items may be missing, because rolled-back versions come again and their lists have a gap."""
    if undone is None:
        return previous is not None and bool(previous.lacks_work_items)
    again = [_order(each) for each in undone.versions if each in brought]
    if not again or not running:
        return False
    reached = _order(running[0])
    whole = (each for each in undone.covers if each.versions and not (each.more_work_items or each.lacks_work_items))
    for each in sorted(whole, key=lambda each: _order(each.versions[0])):
        if not each.since or _order(each.since[0]) <= reached:
            reached = max(reached, _order(each.versions[0]))
    return reached < max(again)


def _work_items(
    versions: Sequence[str], releases: Collection[Release], earlier: Iterable[Coverage]
) -> tuple[WorkItem, ...]:
    """Each work item of ``versions`` once, with the first version that has it."""
    by_version: dict[str, list[WorkItem]] = {version: [] for version in versions}
    for release in sorted(releases, key=lambda each: each.metadata.name):
        version = release.spec.version
        if version in by_version:
            by_version[version] += (WorkItem(id=i.id, title=i.title, version=version) for i in release.spec.scope)
    for item in (item for each in earlier for item in each.work_items):
        if item.version in by_version:
            by_version[item.version].append(item)
    first: dict[str, WorkItem] = {}
    for version in reversed(versions):
        for item in by_version[version]:
            first.setdefault(item.id, item)
    return tuple(sorted(first.values(), key=lambda item: _order(item.version), reverse=True))


def _comparisons(release: Release, releases: Iterable[Release], running: Collection[str]) -> Iterator[Comparison]:
    """A comparison with each running release. Going back has none: it would show no commits."""
    new = release.spec.source
    for each in sorted(releases, key=lambda each: _order(each.spec.version)):
        old, version = each.spec.source, each.spec.version
        if new is None or old is None or version not in running or _order(version) >= _order(release.spec.version):
            continue
        base, head = old.revision or old.tag, new.revision or new.tag
        if base and head and base != head:
            repository = new.repository or ""
            has_moved = old.repository is not None and not is_same_repository(old.repository, repository)
            yield Comparison(base=base, head=head, url=None if has_moved else comparison_url(repository, base, head))


def _order(version: str) -> _Order:
    """Also orders versions that differ only in their build metadata."""
    return *version_order(version), version


# In words


def describe_authors(covers: Coverage) -> str:
    """List each author once, by the longest of their names."""
    shown: set[str] = set()
    known: set[str] = set()
    for name in sorted((each.name for each in covers.authors), key=len, reverse=True):
        identity = BUILT_IN.identify(name)
        key = identity.id or fold(name)
        if key not in known:
            shown.add(name)
        known.update((key, key.partition("@")[0], identity.display_name))
    return ", ".join(each.name for each in covers.authors if each.name in shown)


def describe_work_items(covers: Coverage, limit: int = MAX_LISTED) -> list[str]:
    """Up to ``limit`` work items with their version, and how many more there are."""
    more = len(covers.work_items[limit:]) + covers.more_work_items
    items = [f"{item.id} {item.title} ({item.version})" for item in covers.work_items[:limit]]
    items += [f"and {more} more"] if more else []
    return [*items, _ONLY_IN_ARCHIVE] if covers.lacks_work_items else items


def describe_comparison(comparison: Comparison) -> str:
    """The link, or else both commits."""
    return comparison.url or f"{comparison.base}...{comparison.head}"
