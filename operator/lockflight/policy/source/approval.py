"""Whether one merge was reviewed, by the facts from the Git server and the current rules."""

from collections.abc import Collection
from dataclasses import dataclass

from lockflight.api.reviews import CodeReview, Merge, MergedPullRequest, Reviews, ReviewState
from lockflight.policy.approvals.required import is_among, is_person
from lockflight.policy.source.chain import authors_in
from lockflight.policy.terms.git_refs import matches_branch
from lockflight.policy.terms.persons import BUILT_IN, Persons


@dataclass(frozen=True, slots=True)
class MergeVerdict:
    """``problem`` follows the name of the commit or the pull request in a message."""

    state: ReviewState
    reviewers: tuple[CodeReview, ...] = ()
    """The approvals that count, one for each person."""
    problem: str = ""


def judge_merge(merge: Merge, rule: Reviews, branches: Collection[str], persons: Persons = BUILT_IN) -> MergeVerdict:
    """Judge a merge by ``rule``. Only pull requests into ``branches`` count."""
    pull = merge.pull_request
    if pull is None:
        return MergeVerdict(ReviewState.UNREVIEWED, problem="came without a pull request")
    if not matches_branch(pull.branch, branches):
        return MergeVerdict(
            ReviewState.UNREVIEWED, problem=f"was merged into {pull.branch}, which entry.branches lacks"
        )
    if pull.merged_by_hand:
        problem = "may differ from what was reviewed, because the server does not confirm its merge as this commit"
        return MergeVerdict(ReviewState.UNREVIEWED, problem=problem)
    authors = tuple(dict.fromkeys(authors_in([merge])))
    counted: list[CodeReview] = []
    ignored: list[str] = []
    for review in pull.reviews:
        if objection := _objection(review, pull, authors, persons) or _duplicate(review, counted, persons):
            ignored.append(f"{review.by} {objection}")
        else:
            counted.append(review)
    if len(counted) >= (needed := rule.count or 1):
        return MergeVerdict(ReviewState.REVIEWED, tuple(counted))
    if _is_exempt(pull, rule):
        return MergeVerdict(ReviewState.EXEMPT, tuple(counted), f"is by {pull.opener}, who is exempt")
    problem = f"has {len(counted)} of {needed} approvals" + (f" ({', '.join(ignored[:3])})" if ignored else "")
    return MergeVerdict(ReviewState.UNREVIEWED, tuple(counted), problem)


def _objection(review: CodeReview, pull: MergedPullRequest, authors: Collection[str], persons: Persons) -> str | None:
    if review.decision != "Approved":
        return "was dismissed" if review.decision == "Dismissed" else "requested changes"
    if pull.pushed_at is None or pull.pushers is None:
        return "cannot be checked, because the server does not say who pushed when"
    # Times are whole seconds, so an approval in the second of a push may have come first.
    objections = (
        (review.at <= pull.pushed_at or review.for_other_head, "approved before the last push"),
        (review.at > pull.merged_at, "approved after the merge"),
        (review.lacks_write_access, "has no write access"),
        (not is_person(review.by, persons), "is not a person"),
        (is_among(review.by, authors, persons), "is an author"),
    )
    return next((text for applies, text in objections if applies), None)


def _duplicate(review: CodeReview, counted: Collection[CodeReview], persons: Persons) -> str | None:
    return next((f"may be the same person as {each.by}" for each in counted if persons.same(review.by, each.by)), None)


def _is_exempt(pull: MergedPullRequest, rule: Reviews) -> bool:
    """Only by the server's accounts: anybody can write a commit with another's address."""
    exempt = {name.casefold() for name in rule.exempt or ()}
    return bool(pull.pushers) and all(name.casefold() in exempt for name in (pull.opener, *(pull.pushers or ())))
