"""Finds pull requests that merge earlier changes and undo them, so that their reviewers see neither in the diff.

For example, a branch merges a security fix from ``main``, and then reverts it. The files are compared to find that:
looking for unclean merges would miss a plain revert, and demanding an approval for every merge would fail teams that
fast-forward. If the release's own branch never had the changes, the loss is only listed.
"""

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple

from lockflight.api.reviews import Merge
from lockflight.connector.commit_reading import NOT_MERGED, LastingError, Questions
from lockflight.policy.supply_chain.git import matches_branch
from lockflight.policy.supply_chain.reviews.ancestry import Ancestry, head_before, merged_head
from lockflight.ports.git_servers import Commit, Heads

_MAX_LOOKUPS: Final = 200
"""How many commits are looked up if the log lacks pushes. The answers are not stored, so this is small."""


class Losses(NamedTuple):
    """The merges that undo changes of the release's branch, and further ones that may drop some. See Join."""

    undoing: tuple[str, ...]
    dropping: tuple[str, ...]


class _Candidate(NamedTuple):
    """A pull request to examine: the ``branch`` that it went into, that branch's commit before, and its own head."""

    merge: Merge
    branch: str
    base: str
    head: str


class LossFinder:
    """Examines the ``merges`` that the release's commit adds to ``since``, the commit that runs."""

    def __init__(
        self, questions: Questions, since: str, merges: Sequence[Merge], commits: Mapping[str, Commit]
    ) -> None:
        self._questions, self._server, self._repository = questions, questions.server, questions.repository
        self._since, self._commits, self._ancestry = since, commits, Ancestry(merges)
        self._merged_into = {merge.commits[0]: merge.pull_request.branch for merge in merges if merge.pull_request}
        self._candidates = [
            _Candidate(merge, merge.pull_request.branch, base, head)
            for merge in merges
            if merge.pull_request and (base := head_before(merge)) and (head := merged_head(merge)) and head in commits
        ]

    async def find(self, branches: Sequence[str], *, continues_branch: bool) -> Losses:
        """Return the pull requests that lose changes. What the server cannot compare counts as lost. Raises PortError.

        ``branches`` contain the release. ``continues_branch`` says that they are known to have contained the running
        commit, too. A branch's "log" is the server's list of the commits at which the branch has pointed.
        """
        ancestry = self._ancestry
        elsewhere = {each.merge.commits[0]: each for each in self._candidates if {*branches} - {each.branch}}
        # After a fast-forward, the first parents are those of another branch.
        logs = [await self._heads(branch) for branch in branches] if elsewhere else []
        logged = {head for log in logs for head in log.commits}
        continues_branch = continues_branch or not logged <= self._commits.keys()
        doubtful = () if all(log.is_complete for log in logs) else elsewhere.values()
        unlogged = {each.merge.commits[0]: each for each in doubtful if self._needs_log(each, branches)}
        is_answered = await self._ask_where_merged(unlogged.values())
        earlier = {*logged, *map(head_before, ancestry.line.values()), *self._merges_into(branches)} - {*ancestry.ends}
        reviewed = self._merges_into(self._questions.request.branches)
        undoing, dropping = [], []
        for each in self._candidates:
            commit = each.merge.commits[0]
            # A branch that was cut after the pull request has never had what runs.
            had_what_runs = commit in elsewhere and (continues_branch or commit not in ancestry.line)
            if commit in elsewhere and await self._loses(
                partial(self._keeps, each, earlier, with_running=had_what_runs)
            ):
                undoing.append(commit)
            elif commit in unlogged:
                if not is_answered or await self._loses(partial(self._keeps, each, reviewed, with_running=True)):
                    dropping.append(commit)
            elif not had_what_runs and await self._loses(partial(self._keeps_running, each, reviewed)):
                dropping.append(commit)
        return Losses(tuple(undoing), tuple(dropping))

    async def _heads(self, branch: str) -> Heads:
        try:
            return await self._questions.ask(partial(self._server.heads, self._repository, branch, self._commits))
        except LastingError:
            # It may have had what runs.
            return Heads((self._since,))

    def _merges_into(self, branches: Sequence[str]) -> set[str]:
        return {commit for commit, branch in self._merged_into.items() if matches_branch(branch, branches)}

    def _commits_of(self, candidate: _Candidate) -> set[str]:
        return {candidate.head, *candidate.merge.commits[1:], *self._ancestry.brought_by(candidate.merge)}

    def _needs_log(self, candidate: _Candidate, branches: Sequence[str]) -> bool:
        """Whether only the log of pushes can tell what the release's branch had before this pull request.

        The log is not needed for a single commit, or if the "carrier", the merge that brought the pull request into the
        release's line of first parents, is a pull request into one of ``branches``.
        """
        carrier = self._ancestry.carrier_of(candidate.head)
        is_told = carrier is not None and self._merged_into.get(carrier.commits[0]) in branches
        return not is_told and len(self._commits_of(candidate)) > 1

    async def _ask_where_merged(self, candidates: Iterable[_Candidate]) -> bool:
        """Note into which branch each commit of the candidates was merged. Returns whether all were answered."""
        unknown = sorted({sha for each in candidates for sha in self._commits_of(each)} - self._merged_into.keys())
        for sha in unknown[:_MAX_LOOKUPS]:
            try:
                pull = await self._questions.ask(
                    partial(self._server.pull_request, self._repository, self._commits[sha])
                )
            except LastingError:
                return False
            if pull is not None and pull.base_repository_id == self._repository.id:
                self._merged_into[sha] = pull.base_branch
        return len(unknown) <= _MAX_LOOKUPS

    async def _loses(self, keeps: Callable[[], Awaitable[bool]]) -> bool:
        try:
            return not await self._questions.ask(keeps)
        except LastingError:
            return True

    async def _keeps(self, candidate: _Candidate, earlier: Iterable[str | None], *, with_running: bool) -> bool:
        """Whether the pull request keeps the changes of the ``earlier`` commits, and optionally those that run."""
        base = await self._whole_base(candidate) if with_running else candidate.base
        others = (*earlier, *(self._ancestry.ends if with_running else ()))
        return base is not None and await self._keeps_shared(base, candidate.head, others)

    async def _keeps_running(self, candidate: _Candidate, reviewed: set[str]) -> bool:
        """Whether the pull request keeps the commits that run, apart from what ``reviewed`` merges have changed."""
        ancestry, head = self._ancestry, candidate.head
        if head in reviewed and head not in candidate.merge.commits:
            return True
        if (base := await self._whole_base(candidate)) is None:
            return False
        running = [] if ancestry.has(base, self._since) else [*ancestry.shared(base, head, ancestry.ends)]
        later = (commit for end in running for commit in reviewed if ancestry.has(commit, end))
        return await self._keeps_shared(base, head, (*running, *(each for each in later if ancestry.has(head, each))))

    async def _whole_base(self, candidate: _Candidate) -> str | None:
        """Return the commit before the whole pull request, which a fast-forward may hide; None if unknown."""
        merge, _, base, head = candidate
        if head not in merge.commits or base in self._commits:
            return base
        pull = await self._server.pull_request(self._repository, self._commits[head])
        return pull.onto if pull and base in pull.commits else base

    async def _keeps_shared(self, base: str, head: str, others: Iterable[str | None]) -> bool:
        """Whether ``head`` keeps the changes that it has merged from ``others``, or the release has them again."""
        revision = self._commits[self._questions.request.revision]
        result = revision.parents[-1] if revision.sha == NOT_MERGED else revision.sha
        keeps, shared = partial(self._server.keeps_changes, self._repository, base), self._ancestry.shared
        return all([await keeps(commit, head) or await keeps(commit, result) for commit in shared(base, head, others)])
