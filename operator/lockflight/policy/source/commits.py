"""Which of the commits that a release adds were reviewed, and through which pull request. See ADR 0296."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from lockflight.api.reviews import Merge, Reviews, ReviewState
from lockflight.policy.source.approval import MergeVerdict, judge_merge
from lockflight.policy.source.chain import authors_in
from lockflight.policy.terms.persons import BUILT_IN, Persons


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
    line = _own_line(merges)
    for merge in reversed(merges):
        brought = graph.brought_by(merge)
        unreviewed = [commit for commit in brought if judged[commit].verdict.state is ReviewState.UNREVIEWED]
        # A pull request does not make up for a review that was due in a branch that it carries along.
        own = [commit for commit in unreviewed if not any(each in brought for each in due[commit])]
        own = own if merge.pull_request or merge.problem else []
        verdict = judge_merge(_as_reviewed(merge, [judged[commit].merge for commit in own]), rule, branches, persons)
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
        lacks_approval = each.verdict.state is not ReviewState.REVIEWED
        if only_carries and lacks_approval and not _splits_a_pull_request(graph.brought_by(each.merge), judged):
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
        for merge in reversed(merges):
            parents: Sequence[str] = merge.parents or ()
            for commit in reversed(merge.commits):
                self._ancestors[commit] = self._reach(parents) | 1 << len(self._commits)
                self._commits.append(commit)
                parents = (commit,)

    def brought_by(self, merge: Merge) -> Mapping[str, None]:
        """The commits that its branch lacked before, without its own."""
        parents = merge.parents or ()
        bits = self._reach(parents) & ~self._reach([merge.onto] if merge.onto else parents[:1])
        brought: dict[str, None] = {}
        while bits:
            brought[self._commits[index := bits.bit_length() - 1]] = None
            bits ^= 1 << index
        return brought

    def _reach(self, commits: Sequence[str]) -> int:
        bits = 0
        for commit in commits:
            bits |= self._ancestors.get(commit, 0)
        return bits
