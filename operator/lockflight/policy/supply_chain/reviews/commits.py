"""Decides for each commit that a release adds whether it was reviewed, and through which pull request. See ADR 0296.

A ``Merge`` is what one pull request or direct push added. A pull request reviews its own commits, but not those that it
only "carries" from another named branch, such as a direct push to develop: their review was "due" there. ``undoing``
and ``dropping`` are merges that may take back earlier changes without reviewers seeing it.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from lockflight.api.reviews import Merge, MergedPullRequest, Reviews, ReviewState
from lockflight.policy.approvals.persons import BUILT_IN, Persons
from lockflight.policy.supply_chain.reviews.ancestry import Ancestry, merged_head
from lockflight.policy.supply_chain.reviews.approval import MergeVerdict, judge_merge
from lockflight.policy.supply_chain.reviews.chain import authors_in

_MAY_UNDO: Final = "may undo changes of the release's branch, which {} has taken to another branch and altered unseen"


@dataclass(frozen=True, slots=True, kw_only=True)
class JudgedCommit:
    """A commit with its verdict."""

    merge: Merge
    """What the reading has about the commit itself."""
    through: Merge
    """The merge that decides: that of the pull request which has brought it, or else its own."""
    verdict: MergeVerdict


def judge_commits(
    merges: Sequence[Merge],
    rule: Reviews,
    branches: Collection[str],
    persons: Persons = BUILT_IN,
    undoing: Collection[str] = (),
) -> dict[str, JudgedCommit]:
    """Return the verdict on each commit, in the order of ``merges``, in which each precedes its parents.

    Reviews count in ``branches``. The merges are judged oldest first, and each pull request decides about its own
    commits. A clean merge that only carries other commits then needs no review of its own. Last, ``undoing`` is
    checked: the merges that may have taken back changes of the release's branch.
    """
    graph, judged = Ancestry(merges), dict[str, JudgedCommit]()
    due: dict[str, list[str]] = defaultdict(list)
    """By commit: the merges and pushes with which it has entered a named branch, or that of the release."""
    line, judge = graph.line, partial(judge_merge, rule=rule, branches=branches, persons=persons)
    for merge in reversed(merges):
        brought = graph.brought_by(merge)
        unreviewed = [commit for commit in brought if judged[commit].verdict.state is ReviewState.UNREVIEWED]
        # A direct push to develop stays unreviewed, even if an approved pull request later merges develop into main.
        own = [commit for commit in unreviewed if not any(each in brought for each in due[commit])]
        own = own if merge.pull_request or merge.problem else []
        verdict = judge(_as_reviewed(merge, [judged[commit].merge for commit in own]))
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
        is_excusable = each.verdict.state is not ReviewState.REVIEWED
        if only_carries and is_excusable and not _splits_a_pull_request(graph.brought_by(each.merge), judged):
            judged[commit] = replace(each, verdict=MergeVerdict(ReviewState.REVIEWED))
    judged |= dict(_unseen_losses(undoing, judged, graph, judge))
    return {commit: judged[commit] for merge in merges for commit in merge.commits}


def dropping_pull_requests(dropping: Collection[str], judged: Mapping[str, JudgedCommit]) -> tuple[int, ...]:
    """Return the numbers of the pull requests in ``dropping`` that have commits of their own, which can hide a loss."""
    return tuple(sorted({pull.number for _, pull, _ in _with_own_commits(dropping, judged)}))


def _with_own_commits(
    commits: Collection[str], judged: Mapping[str, JudgedCommit]
) -> Iterator[tuple[Merge, MergedPullRequest, list[Merge]]]:
    """The pull requests that were merged as ``commits``. One that only carries others hides nothing."""
    for merge in (judged[commit].merge for commit in commits if commit in judged):
        own = [each.merge for each in judged.values() if each.through is merge and each.merge is not merge]
        if merge.pull_request is not None and (own or merged_head(merge) in merge.commits):
            yield merge, merge.pull_request, own


def _unseen_losses(
    undoing: Collection[str],
    judged: Mapping[str, JudgedCommit],
    graph: Ancestry,
    judge: Callable[[Merge], MergeVerdict],
) -> Iterator[tuple[str, JudgedCommit]]:
    """Yield as unreviewed the commits that may undo changes of the release's branch, unless reviewers saw that.

    Only a pull request into that branch shows such a loss. The "carrier" is the merge that brought the loss there.
    """
    for merge, hiding, own in _with_own_commits(undoing, judged):
        head = merged_head(merge)
        carrier = graph.carrier_of(head) if head else None
        if carrier is None:
            continue
        pull = carrier.pull_request
        problem = _MAY_UNDO.format("it" if carrier is merge else f"pull request {hiding.number}")
        if pull is not None and carrier.commits[0] not in undoing:
            # Whoever has only merged other work into the carried branch can approve.
            authors = tuple(authors_in([_as_reviewed(merge, own)]))
            shown = pull.with_fields(authors=authors, co_authors=None, pushers=pull.pushers and (pull.opener,))
            verdict = judge(carrier.with_fields(pull_request=shown))
            if verdict.state is ReviewState.REVIEWED:
                continue
            problem += f", and {verdict.problem}"
        for commit in carrier.commits:
            if judged[commit].verdict.state is not ReviewState.UNREVIEWED:
                verdict = MergeVerdict(ReviewState.UNREVIEWED, problem=problem)
                yield commit, JudgedCommit(merge=carrier, through=carrier, verdict=verdict)


def _splits_a_pull_request(brought: Collection[str], judged: Mapping[str, JudgedCommit]) -> bool:
    """Whether these commits include only a part of a pull request. Its reviewers have only seen their sum."""
    for each in map(judged.__getitem__, brought):
        pull = each.through.pull_request
        if pull is None or each.through is each.merge or each.verdict.state is ReviewState.UNREVIEWED:
            continue
        if pull.head not in brought and each.through.commits[0] not in brought:
            return True
    return False


def _was_due(merge: Merge, branches: Collection[str]) -> bool:
    """Whether a merge needed a review: it entered a branch that the rules name, or its branch is not known.

    Branches that only match a pattern do not count. They are short-lived, and often get commits before the pull request
    that merges them.
    """
    entered = (*(merge.branches or ()), *([merge.pull_request.branch] if merge.pull_request else ()))
    return merge.problem is not None or any(branch in branches for branch in entered)


def _as_reviewed(merge: Merge, own: Sequence[Merge]) -> Merge:
    """Add the authors of the commits that the merge decides about. Those of commits reviewed before may approve."""
    pull, written = merge.pull_request, [each for each in own if not each.clean]
    if pull is None or not (written or merge.onto):
        return merge
    is_copy = pull.head not in (*(merge.parents or ()), *merge.commits)
    # The newest commit of a fast-forward is the merge itself.
    listed = pull.authors if is_copy else merge.authors
    return merge.with_fields(pull_request=pull.with_fields(authors=(*listed, *_names(written))))


def _names(merges: Sequence[Merge]) -> Iterator[str]:
    for merge in merges:
        yield from authors_in([merge]) if merge.pull_request else merge.authors
