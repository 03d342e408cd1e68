"""Which of the commits that a release adds were reviewed, and through which pull request. See ADR 0296."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from lockflight.api.reviews import Merge, Reviews, ReviewState
from lockflight.policy.source.approval import MergeVerdict, judge_merge
from lockflight.policy.source.chain import authors_in
from lockflight.policy.terms.persons import BUILT_IN, Persons

_NEEDS_OUTSIDER: Final = (
    " and needs the approval of somebody who wrote none of its commits, because it carries merge {}, which may undo"
    " changes of the target branch"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class JudgedCommit:
    """A commit with its verdict."""

    merge: Merge
    """What the reading has about the commit itself."""
    through: Merge
    """The merge that decides: that of the pull request which has brought it, or else its own."""
    verdict: MergeVerdict


def judge_commits(
    merges: Sequence[Merge], rule: Reviews, branches: Collection[str], persons: Persons = BUILT_IN
) -> dict[str, JudgedCommit]:
    """By commit, in the order of ``merges``, in which each precedes its parents. Reviews count in ``branches``."""
    graph, judged = _Graph(merges), dict[str, JudgedCommit]()
    due: dict[str, list[str]] = defaultdict(list)
    """By commit: the merges and pushes with which it has entered a named branch, or that of the release."""
    line, undoing = _own_line(merges), set[str]()
    for merge in reversed(merges):
        brought = graph.brought_by(merge)
        unreviewed = [commit for commit in brought if judged[commit].verdict.state is ReviewState.UNREVIEWED]
        # A pull request does not make up for a review that was due in a branch that it carries along.
        own = [commit for commit in unreviewed if not any(each in brought for each in due[commit])]
        own = own if merge.pull_request or merge.problem else []
        unseen = next((commit for commit in brought if _may_undo(judged[commit], merge, graph)), None)
        reviewed = merge if unseen else _as_reviewed(merge, [judged[commit].merge for commit in own])
        verdict = judge_merge(reviewed, rule, branches, persons)
        if unseen and verdict.state is ReviewState.UNREVIEWED:
            undoing.update(merge.commits)
            verdict = replace(verdict, problem=verdict.problem + _NEEDS_OUTSIDER.format(unseen[:12]))
        judged |= {commit: JudgedCommit(merge=merge, through=merge, verdict=verdict) for commit in merge.commits}
        for commit in own:
            # The first pull request that failed to review a commit is the one to look at.
            if verdict.state is not ReviewState.UNREVIEWED or judged[commit].through.pull_request is None:
                judged[commit] = replace(judged[commit], through=merge, verdict=verdict)
        entered = merge.commits if _was_due(merge, branches) else [each for each in merge.commits if each in line]
        for commit in (*entered, *unreviewed) if entered else ():
            due[commit].append(entered[0])
    deciding = {id(each.through) for each in judged.values() if each.through is not each.merge}
    for commit, each in judged.items():
        only_carries = each.merge.clean and each.through is each.merge and id(each.merge) not in deciding
        is_excusable = each.verdict.state is not ReviewState.REVIEWED and commit not in undoing
        if only_carries and is_excusable and not _splits_a_pull_request(graph.brought_by(each.merge), judged):
            judged[commit] = replace(each, verdict=MergeVerdict(ReviewState.REVIEWED))
    return {commit: judged[commit] for merge in merges for commit in merge.commits}


def _own_line(merges: Sequence[Merge]) -> set[str]:
    """The commits at which the branch of the release has been, as far as its first parents tell."""
    line: set[str] = set()
    following = merges[0].commits[0] if merges else None
    for merge in merges:
        if following is not None and following in merge.commits:
            line.update(merge.commits[merge.commits.index(following) :])
            following = merge.onto or next(iter(merge.parents or ()), None)
    return line


def _may_undo(carried: JudgedCommit, carrier: Merge, graph: "_Graph") -> bool:
    """Whether it is an unclean merge of commits of the carrier's target branch that its own pull request has brought.

    Its reviewers saw no trace of what it leaves out of those. They did see what it does to their own base branch.
    """
    merge, pull = carried.merge, carried.merge.pull_request
    is_by_server = pull is not None and pull.head not in merge.commits
    is_unclean = bool((merge.parents or ())[1:]) and not merge.clean and not is_by_server
    if not is_unclean or carried.verdict.state is ReviewState.UNREVIEWED:
        return False
    return graph.has_commits_of_target(merge, carried.through, carrier)


def _splits_a_pull_request(brought: Collection[str], judged: Mapping[str, JudgedCommit]) -> bool:
    """Reviewers see only the sum of a pull request's commits, so nobody has reviewed a part of them."""
    for each in map(judged.__getitem__, brought):
        pull = each.through.pull_request
        if pull is None or each.through is each.merge or each.verdict.state is ReviewState.UNREVIEWED:
            continue
        if pull.head not in brought and each.through.commits[0] not in brought:
            return True
    return False


def _was_due(merge: Merge, branches: Collection[str]) -> bool:
    """Whether it has entered a branch that the rules name, or nobody knows what it has entered.

    Branches that only a pattern stands for are short-lived, and often get commits before the pull request that merges
    them.
    """
    entered = (*(merge.branches or ()), *([merge.pull_request.branch] if merge.pull_request else ()))
    return merge.problem is not None or any(branch in branches for branch in entered)


def _as_reviewed(merge: Merge, own: Sequence[Merge]) -> Merge:
    """With the authors of the commits that it decides about. Those of commits that were reviewed before may approve."""
    pull, written = merge.pull_request, [each for each in own if not each.clean]
    if pull is None or not written:
        return merge
    is_copy = pull.head not in (*(merge.parents or ()), *merge.commits)
    # The newest commit of a fast-forward is the merge itself.
    listed = pull.authors if is_copy else merge.authors
    return merge.with_fields(pull_request=pull.with_fields(authors=(*listed, *_names(written))))


def _names(merges: Sequence[Merge]) -> Iterator[str]:
    for merge in merges:
        yield from authors_in([merge]) if merge.pull_request else merge.authors


class _Graph:
    """Each set of commits is a number with one bit for each commit."""

    def __init__(self, merges: Sequence[Merge]) -> None:
        self._commits: list[str] = []
        self._ancestors: dict[str, int] = {}
        listed = {commit for merge in merges for commit in merge.commits}
        for end in dict.fromkeys(parent for merge in merges for parent in merge.parents or () if parent not in listed):
            self._ancestors[end] = 1 << len(self._commits)
            self._commits.append(end)
        self._ends = (1 << len(self._commits)) - 1
        """The parents at which the commits end. It is not known how they relate, or which branches have them."""
        for merge in reversed(merges):
            parents: Sequence[str] = merge.parents or ()
            for commit in reversed(merge.commits):
                self._ancestors[commit] = self._reach(parents) | 1 << len(self._commits)
                self._commits.append(commit)
                parents = (commit,)

    def brought_by(self, merge: Merge) -> Mapping[str, None]:
        """The commits that its branch lacked before, without its own."""
        bits = self._reach(merge.parents or ()) & ~self._before(merge) & ~self._ends
        brought: dict[str, None] = {}
        while bits:
            brought[self._commits[index := bits.bit_length() - 1]] = None
            bits ^= 1 << index
        return brought

    def has_commits_of_target(self, merge: Merge, through: Merge, carrier: Merge) -> bool:
        """Whether it may have commits that the branch of ``carrier`` had before, and that of ``through`` lacked."""
        return bool(self._reach(merge.parents or ()) & ~self._before(through) & (self._before(carrier) | self._ends))

    def _before(self, merge: Merge) -> int:
        return self._reach([merge.onto] if merge.onto else (merge.parents or ())[:1])

    def _reach(self, commits: Sequence[str]) -> int:
        bits = 0
        for commit in commits:
            bits |= self._ancestors.get(commit, 0)
        return bits
