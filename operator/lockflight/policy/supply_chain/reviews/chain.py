"""Works out which commits a release adds to an earlier commit, from the stored answers of the Git server.

Each Release keeps such answers in its status as a "reading", often only for the commits since the release before. This
joins the readings of an application's releases into one ``Chain``. A ``Merge`` is what one pull request or direct push
added, a ``Join`` is the server's comparison with one earlier commit, and a "gap" is a part that is not known. Releases
share readings, so a reading may grow, but never change. A frozen one would leave a lasting gap after a deletion or a
rollback.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Final

from lockflight.api.reviews import (
    MAX_SOURCE_AUTHORS,
    GapCause,
    Join,
    Merge,
    MergedPullRequest,
    SourceReading,
    SourceRequest,
    branch_ref,
)
from lockflight.policy.supply_chain.reviews.ancestry import merged_head
from lockflight.policy.supply_chain.reviews.graph import Node, merges_of, nodes_in, walk

_MAX_WITH_COMMIT_AUTHORS: Final = MAX_SOURCE_AUTHORS * 3 // 4
"""Authors named in commits are listed up to this length. The rest is for accounts that the server vouches for."""


@dataclass(frozen=True, slots=True)
class Chain:
    """The commits that the commit ``revision`` adds to the earlier commit ``since``.

    With a gap, some may be missing.
    """

    revision: str
    since: str
    base: str
    """The commit at which the walk along first parents ends."""
    merges: tuple[Merge, ...] = ()
    """The merges along the first parents, newest first."""
    gap: GapCause | None = None
    readings: tuple[SourceReading, ...] = ()
    """The readings that were joined, the release's own first."""
    added: tuple[Merge, ...] = field(default=(), kw_only=True)
    """The merges of all added commits, each before its parents."""
    dropped: tuple[str, ...] = field(default=(), kw_only=True)
    """Commits of ``since`` that the revision lacks."""
    undoing: tuple[str, ...] = field(default=(), kw_only=True)
    """The merges that undo changes of the release's branch, as by merging a fix from main and reverting it."""
    dropping: tuple[str, ...] = field(default=(), kw_only=True)
    """Further merges that may drop changes: those of ``since``, or any if the branch's past is not known."""

    @property
    def added_commits(self) -> tuple[str, ...]:
        """As ``git rev-list SINCE..REVISION`` lists them."""
        return tuple(commit for merge in self.added for commit in merge.commits)


@dataclass(slots=True)
class _Commits:
    """What some readings have of each commit, and which of them has it."""

    nodes: dict[str, Node] = field(default_factory=dict)
    readings: dict[str, SourceReading] = field(default_factory=dict)

    def parents_of(self, commit: str) -> tuple[str, ...] | None:
        return self.nodes[commit].parents if commit in self.nodes else None


class CommitHistory:
    """What is known of the commits of a release. ``others`` are the readings of the same application.

    Earlier versions of Lockflight stored only first parents. Their readings are joined only with each other.
    """

    def __init__(self, reading: SourceReading, others: Iterable[SourceReading] = ()) -> None:
        self._reading = reading
        self._others = of_same_repository(reading, others)

    def join(self, since: str) -> Join | None:
        """What the connector has last found about the revision and ``since``."""
        return next((each for each in reversed(self._reading.joins) if each.since == since), None)

    def chain(self, since: str) -> Chain:
        """The commits that the release adds to ``since``."""
        reading, join, found = self._reading, self.join(since), self._after(since)
        merges = merges_of(found[0], found[1].nodes) if found else ()
        # Until the release itself names all authors, some of them could still decide on it.
        if found is None or missing_authors(reading, merges):
            return Chain(reading.revision, since, reading.revision, gap=GapCause.UNREAD)
        joined = tuple({id(each): each for each in (reading, *map(found[1].readings.__getitem__, found[0]))}.values())
        line = _first_parents(merges)
        if join is None:
            return Chain(reading.revision, since, since, line, None, joined, added=merges)
        gap = GapCause(join.gap) if join.gap else None
        lost = {"dropped": join.dropped or (), "undoing": join.undoing or (), "dropping": join.dropping or ()}
        return Chain(reading.revision, since, join.base, line, gap, joined, added=merges, **lost)

    def added_to(self, base: str) -> tuple[Merge, ...] | None:
        """The merges that the release adds to ``base``, each before its parents. None unless all of them are known."""
        found = self._after(base)
        return merges_of(found[0], found[1].nodes) if found else None

    def reaches(self, commit: str) -> bool:
        """Whether the server has confirmed that the release's commit follows ``commit``, by a Join or first parents."""
        if (join := self.join(commit)) is not None and join.gap is None and not join.dropped:
            return True

        def before(each: str) -> tuple[str, ...] | None:
            node = self._node(each)
            return node and ((node.merge.onto,) if node.merge.onto else node.parents[:1])

        return commit in walk(self._reading.revision, before, {commit})[1]

    def has_read(self, commit: str) -> bool:
        """Whether the release's own reading has the commit with all of its parents."""
        return self._commits[True].readings.get(commit) is self._reading

    def stored(self, commit: str) -> Merge | None:
        """What any reading with all parents has about the commit."""
        node = self._commits[True].nodes.get(commit)
        return node.merge if node else None

    @property
    def last_pull_request(self) -> MergedPullRequest | None:
        """The one that the server has merged as the revision."""
        node = self._node(self._reading.revision)
        pull = node.merge.pull_request if node and node.merge.commits[0] == self._reading.revision else None
        return pull if pull and not pull.merged_by_hand else None

    def _node(self, commit: str) -> Node | None:
        return self._commits[True].nodes.get(commit) or self._commits[False].nodes.get(commit)

    def _after(self, since: str) -> tuple[list[str], _Commits] | None:
        """Return the commits after ``since``, and the readings that have them; None unless every path is known."""
        join = self.join(since)
        ends = {since} if join is None else set(join.bases or (join.base,))
        formats = {each.bases is not None for each in ([join] if join else self._reading.joins)} or {True}
        for has_all_parents in sorted(formats, reverse=True):
            known = self._commits[has_all_parents]
            commits, reached = walk(self._reading.revision, known.parents_of, ends)
            if ends.issuperset(reached) and (join is not None or self._needs_no_join(commits, known)):
                return commits, known
        return None

    def _needs_no_join(self, commits: Sequence[str], known: _Commits) -> bool:
        """Whether the commits, whose paths all end at one earlier commit, can be judged without a Join with that."""
        nodes = [known.nodes[commit] for commit in commits]
        pulls = (node.merge.pull_request for node in nodes if merged_head(node.merge))
        is_from_elsewhere = any(pull and branch_ref(pull.branch) not in self._reading.refs for pull in pulls)
        begins_in_fast_forward = any(merged_head(node.merge) in node.merge.commits for node in nodes[-1:])
        if is_from_elsewhere or begins_in_fast_forward:
            # Only a join says whether they undo something.
            return False
        has_merges = any(node.parents[1:] or node.merge.onto for node in nodes)
        return all(node.parents for node in nodes) and (not has_merges or all(map(self.has_read, commits)))

    @cached_property
    def _commits(self) -> Mapping[bool, _Commits]:
        """The known commits: under True those stored with all parents, under False those with only the first.

        For each commit, the release's own reading is preferred, and then one that names a pull request.
        """
        commits = {True: _Commits(), False: _Commits()}
        for reading in (self._reading, *self._others):
            for commit, node in nodes_in(reading.ranges):
                known = commits[node.merge.parents is not None]
                earlier = known.nodes.get(commit)
                if earlier is None or (known.readings[commit] is not self._reading and _tells_more(node, earlier)):
                    known.nodes[commit], known.readings[commit] = node, reading
        return commits


def _first_parents(merges: Sequence[Merge]) -> tuple[Merge, ...]:
    line: list[Merge] = []
    for merge in merges:
        if not line or line[-1].parents is None or line[-1].parents[:1] == merge.commits[:1]:
            line.append(merge)
    return tuple(line)


def _tells_more(node: Node, other: Node) -> bool:
    has_all_parents = node.merge.parents is not None
    return has_all_parents and node.merge.pull_request is not None and other.merge.pull_request is None


def of_same_repository(reading: SourceReading, others: Iterable[SourceReading]) -> list[SourceReading]:
    """Select the readings of the same repository. A fork has the same commits, but its own reviewers."""
    return [each for each in others if _repository(each) == _repository(reading)]


def is_answered(request: SourceRequest, reading: SourceReading | None, others: Iterable[SourceReading]) -> bool:
    """Whether nothing is left to read."""
    if reading is None or not set(request.refs) <= set(reading.refs):
        return False
    history = CommitHistory(reading, others)
    return all(history.chain(since).gap is not GapCause.UNREAD for since in request.since)


def authors_in(merges: Iterable[Merge]) -> Iterator[str]:
    """Every name of those who wrote, opened, or pushed. An account is also named alone, because aliases list it so."""
    for merge in merges:
        pull = merge.pull_request
        for author in (*merge.authors, *(pull.authors if pull else ())):
            yield author
            if author.endswith(">") and (account := author.partition(" <")[0]):
                yield account
        if pull is not None:
            yield from (pull.opener, *(pull.pushers or ()))
        if merge.pusher is not None:
            yield merge.pusher


def missing_authors(reading: SourceReading, merges: Sequence[Merge]) -> list[str]:
    """Return the authors of ``merges`` that the reading does not list yet. Names in commits are limited in number."""
    pulls = (merge.pull_request for merge in merges if merge.pull_request)
    listed = dict.fromkeys(reading.authors)
    names = listed | dict.fromkeys(name for pull in pulls for name in (pull.opener, *(pull.pushers or ())))
    for name in authors_in(merges):
        if len(names) < _MAX_WITH_COMMIT_AUTHORS:
            names[name] = None
    return [name for name in names if name not in listed]


def _repository(reading: SourceReading) -> tuple[str, str | None]:
    """Its host and ID, which a new name does not change."""
    return reading.repository.partition("/")[0], reading.repository_id
