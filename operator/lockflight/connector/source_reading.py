"""Reads from the Git server how the commits of one release were reviewed. It stores facts, and the gates judge them.

The result is a "reading" (``status.source``). It has a "join" for each commit that the release would replace in some
environment, called ``since``, and the merges between that commit and the release's own.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from lockflight.api.reviews import (
    MAX_BASES,
    MAX_DROPPED,
    MAX_JOINS,
    MAX_MERGES,
    MAX_PROBLEM,
    MAX_RANGES,
    MAX_SOURCE_AUTHORS,
    CommitRange,
    GapCause,
    Join,
    Merge,
    SourceReading,
    SourceRequest,
    branch_ref,
    tag_ref,
)
from lockflight.connector.basic_server import BasicServer
from lockflight.connector.branching import branches_of, is_branching
from lockflight.connector.commit_reading import NOT_MERGED, CommitReader, GivenUpError, Questions, names_of, parents_in
from lockflight.connector.undoing import LossFinder
from lockflight.policy.supply_chain.reviews.chain import Chain, CommitHistory, missing_authors, of_same_repository
from lockflight.policy.supply_chain.reviews.graph import first_parent_line, walk
from lockflight.ports.errors import GoneError, PortError, RefusedError
from lockflight.ports.git_servers import (
    Commit,
    GitServer,
    ReadsAllCommits,
    ReadsOpenPullRequests,
    Repository,
    TooLongError,
)

MAX_NEW_COMMITS: Final = 5000
"""How many commits one release may add to the readings of its application."""
MAX_BYTES: Final = 850_000
"""The size of one reading's commits as JSON, enough for 1,000 pull requests. etcd stores 1.5 MiB per object."""
_MAX_EARLIER_COMMITS: Final = 5
"""How many commits are tried in place of one that the server has lost."""

Save = Callable[[SourceReading], Awaitable[None]]


async def read_source(
    server: GitServer,
    request: SourceRequest,
    reading: SourceReading | None = None,
    others: Sequence[SourceReading] = (),
    save: Save | None = None,
    *,
    gives_up: bool = False,
) -> SourceReading:
    """Return ``reading``, completed with the answers that the request still lacks. Raises PortError.

    Commits are not read again if one of the ``others``, the readings of the same application, has them. ``save`` gets
    the progress, also before an error. With ``gives_up``, what the server keeps failing to tell is stored as unknown.
    """
    server = server if isinstance(server, ReadsAllCommits) else BasicServer(server)
    repository = await server.repository(request.repository.partition("/")[2])
    reading = reading or SourceReading(repository=request.repository, revision=request.revision)
    if reading.repository_id not in (None, repository.id):
        msg = f"{request.repository} was replaced by another repository since it was first read: create a new version"
        raise RefusedError(msg)
    reading = reading.with_fields(repository_id=repository.id)
    if not request.branches:
        own = (ref.removeprefix(branch_ref("")) for ref in request.refs if ref.startswith(branch_ref("")))
        request = request.with_fields(branches=tuple(own))
    reader = _Reader(Questions(server, repository, request, gives_up=gives_up), reading, others, save)
    await reader.confirm(request.refs)
    # Before a merge, commits have no pull request yet, and that must not be stored.
    if branches_of(reader.reading):
        for since in request.since:
            if reader.history.chain(since).gap in (GapCause.UNREAD, GapCause.NOT_COMPARED):
                await reader.join(since)
    return reader.reading.with_fields(problem=str(reader.failure)[:MAX_PROBLEM] if reader.failure else None)


async def read_open(
    server: ReadsOpenPullRequests, repository: Repository, request: SourceRequest, number: int
) -> Chain:
    """Return the merges that a release would have if the open pull request were merged now. Raises PortError."""
    pull = await server.open_pull_request(repository, number)
    tip = await server.branch(repository, pull.base_branch)
    if tip is None:
        msg = f"{repository.path} has no branch {pull.base_branch}"
        raise GoneError(msg)
    commits = {
        NOT_MERGED: Commit(sha=NOT_MERGED, parents=(tip, pull.head)),
        **await server.between(repository, tip, pull.head),
    }
    questions = Questions(server, repository, request.with_fields(revision=NOT_MERGED), gives_up=False)
    history = CommitHistory(SourceReading(repository=request.repository, revision=NOT_MERGED))
    merged = replace(pull, merge_commit=NOT_MERGED, commits=(NOT_MERGED,), is_clean_merge=True)
    merges = [each async for each in CommitReader(questions, commits, history, merged).merges(tip, [pull.base_branch])]
    losses = await LossFinder(questions, tip, merges, commits).find([pull.base_branch], continues_branch=True)
    return Chain(NOT_MERGED, tip, tip, added=tuple(merges), undoing=losses.undoing, dropping=losses.dropping)


class _Reader:
    def __init__(
        self, questions: Questions, reading: SourceReading, others: Sequence[SourceReading], save: Save | None
    ) -> None:
        self.reading = reading
        self.failure: GivenUpError | None = None
        """Why a comparison has to be tried again."""
        self._questions, self._others, self._save = questions, of_same_repository(reading, others), save
        self._server, self._repository = questions.server, questions.repository

    @property
    def history(self) -> CommitHistory:
        return CommitHistory(self.reading, self._others)

    async def confirm(self, refs: Sequence[str]) -> None:
        """Ask about the branches and tags that are not confirmed yet."""
        asked = [ref for ref in refs if ref not in self.reading.refs]
        confirmed = [ref for ref in asked if await self._leads_to_revision(ref)]
        missing = tuple(ref for ref in asked if ref not in confirmed)
        await self._update(refs=(*self.reading.refs, *confirmed), missing_refs=missing)

    async def _leads_to_revision(self, ref: str) -> bool:
        if ref.startswith(tag_ref("")):
            return await self._server.tag(self._repository, ref.removeprefix(tag_ref(""))) == self.reading.revision
        try:
            return await self._server.contains(
                self._repository, ref.removeprefix(branch_ref("")), self.reading.revision
            )
        except GoneError:
            return False

    async def join(self, since: str) -> None:
        """Read the commits that the revision adds to ``since``, and name their authors."""
        earlier = self.history.join(since)
        if earlier is None and len(self.reading.joins) == MAX_JOINS:
            raise _too_many_joins()
        commits: Mapping[str, Commit] = {}
        join = Join(since=since, base=self.reading.revision, bases=())
        try:
            try:
                commits, join = await self._questions.ask(partial(self._compare, since))
                join = await self._questions.ask(partial(self._with_dropped, join))
            except GivenUpError as error:
                join, self.failure = join.with_fields(gap="NotCompared"), error
            await self._read(commits, join)
            merges = CommitHistory(self.reading.with_fields(joins=(join,)), self._others).added_to(since) or ()
            join = await self._with_losses(join, merges, commits)
        except TooLongError:
            join = Join(since=since, base=self.reading.revision, gap=join.gap or "TooLong", bases=())
            merges = self._merges_in_hand(commits)
        await self._update(joins=self._with(join).joins, authors=self._with_authors(merges))

    async def _with_losses(self, join: Join, merges: Sequence[Merge], commits: Mapping[str, Commit]) -> Join:
        since, branches = join.since, branches_of(self.reading)
        earlier = {branch for each in self._others if each.revision == since for branch in branches_of(each)}
        finder = LossFinder(self._questions, since, merges, commits)
        undoing, dropping = await finder.find(branches, continues_branch=not earlier.isdisjoint(branches))
        if len(undoing) > MAX_BASES:
            msg = f"more than {MAX_BASES} pull requests that may undo changes"
            raise TooLongError(msg)
        return join.with_fields(undoing=undoing or None, dropping=dropping or None)

    def _with(self, join: Join) -> SourceReading:
        """Return the reading with this join. It may have it already, if a deleted release had some of its commits."""
        if self.history.join(join.since) == join:
            return self.reading
        if len(self.reading.joins) == MAX_JOINS:
            raise _too_many_joins()
        return self.reading.with_fields(joins=(*self.reading.joins, join))

    def _merges_in_hand(self, commits: Mapping[str, Commit]) -> tuple[Merge, ...]:
        """Return what is known of a range that is too long, so that at least its known authors cannot waive it."""
        read = (merge for each in self.reading.ranges for merge in each.merges)
        unread = (Merge(commits=(each.sha,)).with_fields(authors=names_of(each.authors)) for each in commits.values())
        return (*read, *unread)

    async def _compare(self, since: str) -> tuple[Mapping[str, Commit], Join]:
        revision = self.reading.revision
        try:
            commits = await self._server.between(self._repository, since, revision)
        except GoneError:
            return await self._compare_with_earlier(since)
        return commits, self._join_of(since, commits)

    async def _with_dropped(self, join: Join) -> Join:
        """Add the running commits that the release lacks. Unless they are on another branch, the gap is Diverged."""
        since, revision = join.since, self.reading.revision
        if join.gap or since in (join.bases or ()):
            return join
        dropped = await self._server.between(self._repository, revision, since)
        newest = walk(since, parents_in(dropped))[0][:MAX_DROPPED]
        is_expected = not dropped or await is_branching(self._questions, self.reading, self._others, since, dropped)
        return join.with_fields(dropped=tuple(newest) or None, gap=None if is_expected else "Diverged")

    async def _compare_with_earlier(self, since: str) -> tuple[Mapping[str, Commit], Join]:
        """Compare with an ancestor of a commit that the server has lost, to show whoever waives the gap."""
        bases = (join.base for each in self._others if each.revision == since for join in each.joins)
        for earlier in [each for each in dict.fromkeys(bases) if each != since][:_MAX_EARLIER_COMMITS]:
            try:
                commits = await self._server.between(self._repository, earlier, self.reading.revision)
            except GoneError:
                continue
            return commits, self._join_of(since, commits).with_fields(gap="Diverged")
        return {}, Join(since=since, base=self.reading.revision, gap="Diverged", bases=())

    def _join_of(self, since: str, commits: Mapping[str, Commit]) -> Join:
        parents_of = parents_in(commits)
        bases = walk(self.reading.revision, parents_of)[1]
        if len(bases) > MAX_BASES:
            msg = f"more than {MAX_BASES} branches from before {since[:12]}"
            raise TooLongError(msg)
        base = first_parent_line(self.reading.revision, parents_of)[1] or since
        return Join(since=since, base=base, bases=tuple(sorted(bases)))

    async def _read(self, commits: Mapping[str, Commit], join: Join) -> None:
        """Add the commits that no reading has, with their pull requests."""
        history = self.history
        if sum(history.stored(sha) is None for sha in commits) > MAX_NEW_COMMITS:
            msg = f"more than {MAX_NEW_COMMITS} commits"
            raise TooLongError(msg)
        merges: list[Merge] = []
        # With a gap, the server may have lost the commit ``since``.
        start = join.base if join.gap else join.since
        try:
            async for merge in CommitReader(self._questions, commits, history).merges(start, branches_of(self.reading)):
                if merges and _continues(merge, merges[-1]):
                    merges[-1] = merge.with_fields(commits=(*merges[-1].commits, *merge.commits))
                    continue
                if len(merges) == MAX_MERGES:
                    await self._add_range(merges)
                merges.append(merge)
        except PortError:
            # Save the progress, but leave half of the limited number of ranges for full ones.
            if len(self.reading.ranges) < MAX_RANGES // 2:
                await self._add_range(merges)
            raise
        await self._add_range(merges)

    async def _add_range(self, merges: list[Merge]) -> None:
        """Move the merges into the reading."""
        if not merges:
            return
        base = (merges[-1].parents or merges[-1].commits[-1:])[0]
        ranges = (*self.reading.ranges, CommitRange(merges=tuple(merges), base=base))
        size = sum(len(each.model_dump_json(exclude_none=True)) for each in (*ranges, *self.reading.joins))
        if len(ranges) > MAX_RANGES or size > MAX_BYTES:
            msg = f"more than {MAX_BYTES} bytes"
            raise TooLongError(msg)
        merges.clear()
        await self._update(ranges=ranges)

    def _with_authors(self, merges: Sequence[Merge]) -> tuple[str, ...]:
        authors = (*self.reading.authors, *missing_authors(self.reading, merges))
        if len(authors) > MAX_SOURCE_AUTHORS:
            msg = f"its commits are by more than {MAX_SOURCE_AUTHORS} accounts: promote an earlier commit first"
            raise RefusedError(msg)
        return authors

    async def _update(self, **fields: object) -> None:
        reading = self.reading.with_fields(**fields)
        if self._save is not None and reading != self.reading:
            await self._save(reading)
        self.reading = reading


def _continues(older: Merge, newer: Merge) -> bool:
    """Whether both are consecutive commits about which nothing is known but the same authors."""
    are_plain = all(each.dump().keys() <= {"commits", "parents", "authors"} for each in (older, newer))
    return are_plain and newer.parents == older.commits and newer.authors == older.authors


def _too_many_joins() -> RefusedError:
    return RefusedError(f"the release was compared with {MAX_JOINS} commits already: create a new version")
