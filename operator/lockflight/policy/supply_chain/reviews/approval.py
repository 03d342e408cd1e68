"""Decides whether one pull request or direct push was reviewed, by the Git server's facts and ``entry.reviews``.

An approval counts if it is by a person with write access who is no author, after the last push and before the merge.
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass

from lockflight.api.common import shown
from lockflight.api.reviews import CodeReview, Merge, MergedPullRequest, Reviews, ReviewState
from lockflight.policy.approvals.persons import BUILT_IN, Persons
from lockflight.policy.approvals.separation_of_duties import is_among, is_person
from lockflight.policy.supply_chain.git import matches_branch
from lockflight.policy.supply_chain.reviews.chain import authors_in


@dataclass(frozen=True, slots=True)
class MergeVerdict:
    """The verdict on one merge. Its ``problem`` follows the name of the commit or the pull request in a message."""

    state: ReviewState
    reviewers: tuple[CodeReview, ...] = ()
    """The approvals that count, one for each person."""
    problem: str = ""


def judge_merge(merge: Merge, rule: Reviews, branches: Collection[str], persons: Persons = BUILT_IN) -> MergeVerdict:
    """Judge a merge by ``rule``. Only pull requests into ``branches`` count."""
    pull = merge.pull_request
    if pull is None:
        return _judge_push(merge, rule)
    if not matches_branch(pull.branch, branches):
        problem = f"was merged into {pull.branch}, which entry.branches and entry.reviews.branches lack"
        return MergeVerdict(ReviewState.UNREVIEWED, problem=problem)
    if pull.merged_by_hand:
        problem = "may differ from what was reviewed, because the server does not confirm its merge as this commit"
        return MergeVerdict(ReviewState.UNREVIEWED, problem=problem)
    authors = tuple(dict.fromkeys(authors_in([_without_co_authors(merge, pull) if rule.accept_suggestions else merge])))
    counted: list[CodeReview] = []
    ignored: list[str] = []
    for review in pull.reviews:
        if objection := _objection(review, pull, authors, persons) or _duplicate(review, counted, persons):
            ignored.append(f"{review.by} {objection}")
        else:
            counted.append(review)
    if len(counted) >= (needed := rule.count or 1):
        return MergeVerdict(ReviewState.REVIEWED, tuple(counted))
    if _are_exempt((pull.opener, *(pull.pushers or ())), rule) and pull.pushers:
        others = [name for name in (*merge.authors, *pull.authors) if not is_exempt_author(name, rule.exempt or ())]
        # Earlier versions stored only first parents, and did not check the authors. Such a merge stays exempt.
        if not others or merge.parents is None:
            return MergeVerdict(ReviewState.EXEMPT, tuple(counted), f"is by {pull.opener}, who is exempt")
        ignored.insert(0, f"{pull.opener} is exempt, but {others[0]} is not")
    problem = f"has {len(counted)} of {needed} approvals" + (f" ({', '.join(shown(ignored, 4))})" if ignored else "")
    return MergeVerdict(ReviewState.UNREVIEWED, tuple(counted), problem)


def is_exempt_author(name: str, exempt: Iterable[str]) -> bool:
    """Whether a commit names an exempt account, by its login or its address. That alone never exempts it."""
    account, _, address = name.casefold().removesuffix(">").rpartition(" <")
    return any(each.casefold() in (account, address) for each in exempt)


def _judge_push(merge: Merge, rule: Reviews) -> MergeVerdict:
    if merge.problem:
        return MergeVerdict(ReviewState.UNREVIEWED, problem=f"cannot be checked ({merge.problem})")
    is_by_bot = (
        merge.pusher is not None
        and _are_exempt([merge.pusher], rule)
        and all(is_exempt_author(name, rule.exempt or ()) for name in merge.authors)
    )
    if is_by_bot and rule.version_files and set(merge.files or ()) <= set(rule.version_files):
        return MergeVerdict(ReviewState.EXEMPT, problem=f"is by {merge.pusher}, who is exempt for its files")
    problem = "came without a pull request"
    if is_by_bot:
        problem += f" (entry.reviews.versionFiles would have to list {', '.join(merge.files or ['a file'])})"
    return MergeVerdict(ReviewState.UNREVIEWED, problem=problem)


def _without_co_authors(merge: Merge, pull: MergedPullRequest) -> Merge:
    authors = tuple(name for name in pull.authors if name not in (pull.co_authors or ()))
    return merge.with_fields(pull_request=pull.with_fields(authors=authors))


def _objection(review: CodeReview, pull: MergedPullRequest, authors: Collection[str], persons: Persons) -> str | None:
    if review.decision != "Approved":
        return "was dismissed" if review.decision == "Dismissed" else "requested changes"
    if pull.pushed_at is None or pull.pushers is None:
        return "cannot be checked, because the server does not say who pushed when"
    # Times are whole seconds, so an approval in the second of a push may have come first.
    is_outdated = review.at <= pull.pushed_at or review.for_other_head
    objections = (
        (is_outdated and not review.same_changes, "approved before the last push"),
        (review.at > pull.merged_at, "approved after the merge"),
        (review.lacks_write_access, "has no write access"),
        (not is_person(review.by, persons), "is not a person"),
        (is_among(review.by, authors, persons), "is an author"),
    )
    return next((text for applies, text in objections if applies), None)


def _duplicate(review: CodeReview, counted: Collection[CodeReview], persons: Persons) -> str | None:
    return next((f"may be the same person as {each.by}" for each in counted if persons.same(review.by, each.by)), None)


def _are_exempt(accounts: Iterable[str], rule: Reviews) -> bool:
    """Whether all these accounts of the Git server are exempt. A commit's address is no proof: anybody can write it."""
    exempt = {name.casefold() for name in rule.exempt or ()}
    return all(name.casefold() in exempt for name in accounts)
