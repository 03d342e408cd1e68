"""Works out a release's ``source`` for ``--from-git``, from a checkout, the CI run, and the other releases.

The source includes the authors of the commits, who may not approve the release. A deployment bars the authors of all
releases that it covers (ADR 0187). So a release has to name everybody whose commits it has, except those whom that
already bars.
"""

import os
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from itertools import zip_longest
from typing import Final
from urllib.parse import urlsplit, urlunsplit

import click

from lockflight.api.common import Meta, Ref, too_many
from lockflight.api.release import (
    MAX_RELEASE_AUTHORS,
    MAX_RUN_URL,
    MAX_WORK_ITEMS,
    Release,
    ReleaseSpec,
    ReleaseType,
    Source,
)
from lockflight.operations.common.errors import CliError
from lockflight.policy.approvals.coverage import contained_releases, coverage
from lockflight.policy.releases.versions import parse_version, version_order, without_config
from lockflight.policy.supply_chain.git import matches_branch, version_tags
from lockflight.readers.checkout import WITHOUT_GIT, Checkout, distinct
from lockflight.readers.ci_run import CiRun, read_ci_run

MAX_TITLE: Final = 256

_MAIN_BRANCHES: Final = ("main", "master")
_FINAL_VERSION: Final = r"(?:0|[1-9][0-9]*)(?:\.(?:0|[1-9][0-9]*)){2}"


@dataclass(frozen=True, slots=True)
class Surroundings:
    """What the command line and the cluster say about the release to create."""

    application: str = ""
    based_on: str | None = None
    """The release that it fixes or configures."""
    releases: Mapping[str, Release] = field(default_factory=dict)
    """Those of the application, by name."""
    allowed_branches: Sequence[Collection[str]] = ()
    """``entry.branches`` of each environment."""
    authors: Sequence[str] = ()
    """In addition to those in Git."""
    revision: str | None = None
    """What the release records instead of the ID of HEAD."""
    fix_branches: Sequence[Collection[str]] = ()
    """``entry.fixBranches`` of the same environments."""
    paths: Sequence[str] = ()
    """The application's folders in the repository. They limit its work items, but never its authors."""
    scope_since: str | None = None
    """The commit after which work items count, in place of the release before. It does not limit the authors."""

    def existing(self, version: str, revision: str | None) -> ReleaseSpec | None:
        """The release that an earlier run has created from this commit."""
        specs = (each.spec for each in self.releases.values() if each.spec.version == version)
        return next((spec for spec in specs if spec.source and spec.source.revision == revision), None)


def read_source(
    version: str, folder: str = ".", *, surroundings: Surroundings | None
) -> tuple[Source, tuple[str, ...]]:
    """Read repository, revision, branch, tag, and authors of HEAD in ``folder``. Also returns warnings.

    Includes the authors of all commits since the previous release. Raises CliError without Git or a repository, if the
    clone lacks some of those commits, and if there are too many authors; click.UsageError for an invalid version.
    """
    try:
        parse_version(version)
    except ValueError as error:
        msg = f"--version {version!r} is not a semantic version: write it like 2.4.0"
        raise click.UsageError(msg) from error
    checkout, known = Checkout(folder), surroundings or Surroundings()
    remarks: list[str] = []
    revision = checkout.run("rev-parse", "HEAD")
    if checkout.run("status", "--porcelain", "--untracked-files=no"):
        remarks.append(f"the working tree differs from {revision[:12]}: the build may contain uncommitted changes")
    run = read_ci_run(os.environ).for_commit(revision)
    branch, tag = (
        checkout.ask("symbolic-ref", "--quiet", "--short", "HEAD"),
        _tag(checkout, version_tags(known.application, version), run),
    )
    existing = known.existing(version, known.revision or revision)
    if existing and existing.source:
        # Releases and branches have moved on since the first run, whose answer stands.
        stored = existing.source
        authors = [*stored.authors, *(name for name in known.authors if name.casefold() not in _folded(stored.authors))]
        branch, tag = branch or stored.branch, stored.tag or tag
    else:
        authors = _authors(checkout, _History(checkout, version, known), known.authors, remarks)
        branch = branch or _branch(checkout, known, run, remarks)
    if branch is None:
        remarks.append("no branch found for this commit: give --branch if an environment requires it")
    url = checkout.ask("remote", "get-url", "origin")
    source = Source(
        repository=without_credentials(url) if url else None,
        revision=revision,
        branch=branch,
        tag=tag,
        authors=tuple(authors),
        committed_at=datetime.fromisoformat(checkout.run("log", "-1", "--format=%cI")),
        run_url=re.sub(r"(?<=://)[^/]*@", "", run.url, count=1) if run.url and len(run.url) <= MAX_RUN_URL else None,
    )
    return source, tuple(remarks)


def read_scope(
    folder: str = ".", *, version: str | None, surroundings: Surroundings | None
) -> tuple[tuple[str, str], ...]:
    """Read ID and title from the trailers ``Scope: ID TITLE`` of all commits since the release before ``version``.

    Without such a release, they count since the previous tag. Without a title, the ID is used. Raises CliError without
    Git or a repository, for a path that HEAD lacks, and if a release cannot hold all of them.
    """
    checkout, known = Checkout(folder), surroundings or Surroundings()
    start = _History(checkout, version, known).start() if version else None
    before = start.commit if start else None
    # In a shared repository, the previous tag may be that of another service.
    if known.scope_since is not None:
        before = checkout.ask("rev-parse", "--verify", "--end-of-options", f"{known.scope_since}^{{commit}}")
        if before is None:
            msg = f"--scope-since {known.scope_since!r} is not in this clone: name a commit or a tag that it has"
            raise CliError(msg)
    elif start is None and not known.paths:
        before = checkout.ask("describe", "--tags", "--abbrev=0", "HEAD^")
    titles: dict[str, str] = {}
    for text in checkout.trailers("Scope", before, known.paths):
        key, _, title = " ".join(text.split()).partition(" ")
        if key:
            titles.setdefault(key, (title or key)[:MAX_TITLE])
    if len(titles) > MAX_WORK_ITEMS:
        advice = "count only those after a later commit with --scope-since COMMIT, or none with --scope-since HEAD"
        msg = f"the work items in the commits: {too_many(len(titles), MAX_WORK_ITEMS, advice)}"
        raise CliError(msg)
    return tuple(titles.items())


def without_credentials(url: str) -> str:
    """Remove user and password, which CI systems add, from a remote URL."""
    if not re.match(r"^[a-z+]+://", url):
        return url
    parts = urlsplit(url)
    host = parts.netloc.rpartition("@")[2]
    return urlunsplit((parts.scheme, host, parts.path, "", ""))


def _tag(checkout: Checkout, wanted: Sequence[str], run: CiRun) -> str | None:
    tags = [*checkout.run("tag", "--points-at", "HEAD").split(), run.tag]
    return next((tag for tag in wanted if tag in tags), None)


def _branch(checkout: Checkout, known: Surroundings, run: CiRun, remarks: list[str]) -> str | None:
    """For a detached HEAD, as in CI: of the branches that contain it, the one that most environments accept."""
    default = checkout.ask("symbolic-ref", "--quiet", "refs/remotes/origin/HEAD") or ""

    def rank(name: str) -> tuple[int, int, bool, bool, bool]:
        is_default = default == f"refs/remotes/origin/{name}"
        rules = zip_longest(known.allowed_branches, known.fix_branches, fillvalue=())
        accepting = sum(matches_branch(name, (*usual, *fixes)) for usual, fixes in rules)
        for_any_release = sum(matches_branch(name, each) for each in known.allowed_branches)
        return accepting, for_any_release, name == run.branch, name in _MAIN_BRANCHES, is_default

    if run.branch is None and not checkout.branches():
        # A tag build may have fetched nothing but its tag.
        checkout.fetch_branches()
    names = sorted({*checkout.branches(), *([run.branch] if run.branch else [])})
    best = max(names, key=rank, default=None)
    if best and len(names) > 1 and not any(rank(best)):
        remarks.append(f"{len(names)} branches contain this commit, and {best} is recorded: give --branch for another")
    return best


@dataclass(frozen=True, slots=True)
class _Start:
    """The commit after which authors count."""

    commit: str
    name: str


class _History:
    """Finds the releases that a new one follows in a checkout."""

    def __init__(self, checkout: Checkout, version: str, known: Surroundings) -> None:
        self._checkout, self._known = checkout, known
        based_on = Ref(name=known.based_on) if known.based_on else None
        spec = ReleaseSpec.model_construct(application=known.application, version=version, based_on=based_on)
        self._new = Release.model_construct(metadata=Meta.model_construct(name="", namespace=""), spec=spec)
        self._earlier = contained_releases(self._new, known.releases)

    def start(self) -> _Start | None:
        """The previous release, or else the tag of an earlier version. None if the clone has neither.

        It need not be an ancestor: whatever it lacks counts.
        """
        # Whoever wrote a pre-release must not waive or review the evidence of the final version, either.
        is_final = not parse_version(self._new.spec.version).prerelease
        releases = [each for each in self._earlier if not (is_final and parse_version(each.spec.version).prerelease)]
        found = list(self._commits(releases))
        # A release that names nobody bars nobody, so look further back.
        named = [(release, commit) for release, commit in found if release.spec.source and release.spec.source.authors]
        for release, commit in (*named, *reversed(found)):
            if self._checkout.has_commits_since(commit):
                return _Start(commit, release.metadata.name)
        return self._tag(releases[0].spec.version if releases else self._new.spec.version)

    def in_use(self) -> Iterator[tuple[str, set[str]]]:
        """The commit of each earlier release that runs or is about to, and whom replacing it bars anyway."""
        for release, commit in self._commits([each for each in self._earlier if each.status.in_use]):
            covered = coverage("", self._new, self._known.releases, (release.spec.version,))
            yield commit, _folded(each.name for each in covered.authors)

    def is_complete_since(self, start: _Start | None) -> bool:
        """Whether a shallow clone has every commit since ``start``, and since each release that is in use."""
        in_use = [each for each in self._earlier if each.status.in_use and self._revision(each)]
        commits = [commit for _, commit in self._commits(in_use)]
        starts = (start.commit if start else None, *commits)
        return len(commits) == len(in_use) and not any(map(self._checkout.is_cut_off_since, starts))

    def _commits(self, releases: Sequence[Release]) -> Iterator[tuple[Release, str]]:
        """Those of the releases whose commit is in the clone, with that commit."""
        revisions = [(each, self._revision(each)) for each in releases]
        commits = self._checkout.commits(revision for _, revision in revisions)
        return ((release, commits[revision]) for release, revision in revisions if revision in commits)

    def _revision(self, release: Release) -> str:
        """Return a release's commit. A Config release has that of its base, whatever was checked out to create it."""
        spec, version = release.spec, self._new.spec.version
        if spec.type is ReleaseType.CONFIG and without_config(version) == version:
            bases = (each.spec for each in self._earlier if each.spec.version == without_config(spec.version))
            source = next((each.source for each in bases), None)
        else:
            source = spec.source
        return (source.revision if source else None) or ""

    def _tag(self, up_to: str) -> _Start | None:
        """The highest tag before HEAD that names a final version of the application."""
        pattern = re.compile(rf"(?:(?:{re.escape(self._known.application)}|release)[-/@])?v?({_FINAL_VERSION})")
        tags = self._checkout.run("tag", "--merged", "HEAD", "--no-contains", "HEAD").split()
        versions = [(version_order(found[1]), tag) for tag in tags if (found := pattern.fullmatch(tag))]
        highest, own = version_order(up_to), version_order(self._new.spec.version)
        lower = [(order, tag) for order, tag in versions if order <= highest and order < own]
        return _Start(f"refs/tags/{max(lower)[1]}", f"tag {max(lower)[1]}") if lower else None


def _authors(checkout: Checkout, history: _History, given: Sequence[str], remarks: list[str]) -> list[str]:
    """Everybody whom the release has to name. Adds to ``remarks`` what makes that uncertain."""
    if checkout.is_shallow():
        # Even if it reaches some earlier release, it may lack the one that runs.
        checkout.fetch_history()
    start = history.start()
    if checkout.is_shallow() and not history.is_complete_since(start):
        msg = (
            "the clone is shallow, and its history cannot be fetched, so the authors of the missing commits could "
            "approve their own work: run git fetch --unshallow, or let CI check out everything (fetch-depth: 0, "
            f"GIT_DEPTH: 0); or instead of --from-git, {WITHOUT_GIT}"
        )
        raise CliError(msg)
    authors = [*given, *checkout.authors(start.commit if start else None)]
    # Releases in between may have been deleted, built from other branches, or created with too few authors.
    for commit, barred in history.in_use():
        authors += (name for name in checkout.authors(commit) if name.casefold() not in barred)
    authors = distinct(authors)
    if start is None:
        remarks.append("this clone has no earlier release or tag of a version: all authors in its history count")
    if len(authors) <= MAX_RELEASE_AUTHORS:
        return authors
    earlier = (
        "first create a lower version from an earlier commit, which bars its authors, too"
        if start is not None
        else "tag the last commit that is not part of this release with a lower version, such as v0.0.0"
    )
    advice = f"whoever was left out could approve their own work, so {earlier}; or instead of --from-git, {WITHOUT_GIT}"
    which = f"the authors since {start.name}" if start is not None else "the authors in this clone"
    msg = f"{which}: {too_many(len(authors), MAX_RELEASE_AUTHORS, advice)}"
    raise CliError(msg)


def _folded(names: Iterable[str]) -> set[str]:
    return {name.casefold() for name in names}
