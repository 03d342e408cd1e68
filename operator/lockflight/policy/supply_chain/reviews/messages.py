"""Puts the result of checking a release's code reviews into words, for gates and commands.

Unreviewed commits come first.
"""

from collections.abc import Sequence
from typing import Final

from lockflight.api.common import abridged, counted
from lockflight.api.next_steps import NextStep
from lockflight.api.release import Release
from lockflight.api.reviews import GapCause, ReviewedRange, ReviewException
from lockflight.policy.common.gate_steps import (
    in_progress,
    platform_repairs,
)
from lockflight.policy.common.request import Request
from lockflight.policy.promotions.status_text import join_names

_MAX_LISTED: Final = 4


def describe_unread(release: Release, what: str) -> str:
    """Why the Git server has not confirmed ``what``."""
    problem = release.status.source.problem if release.status.source else None
    if problem:
        return f"the Git server cannot be asked about {what}, and the connector keeps trying: {problem}"
    advice = "if this lasts, check the chart value gitServers and the connector's log"
    return f"the Git server has not answered about {what} yet: {advice}"


def step_to_read(request: Request, release: Release) -> NextStep:
    """What it takes until the Git server has answered."""
    if release.status.source is not None and release.status.source.problem:
        return platform_repairs(request, "let the connector read from the Git server, which it keeps trying")
    return in_progress(request, "the Git server to answer")


def describe_gap(judged: ReviewedRange) -> str:
    """Say why not all commits of the range are known: it has diverged, is too long, or was not compared."""
    since = f"commit {(judged.since or '')[:12]}, {'which runs here' if judged.running else 'the starting commit'}"
    if judged.gap is GapCause.NOT_COMPARED:
        return f"the Git server fails to compare the release with {since}, which may hide commits and a force push"
    if judged.gap is GapCause.TOO_LONG:
        return f"there are too many commits to read since {since}"
    return f"{since}, is not in the history of {judged.revision[:12]}, as after a force push"


def describe_exceptions(exceptions: Sequence[ReviewException]) -> str:
    """Name the first few commits and pull requests that were not reviewed, each with its problem."""
    return abridged(map(_describe_exception, exceptions), _MAX_LISTED)


def describe_dropping(numbers: Sequence[int]) -> str:
    """Warn that the pull requests with these numbers may undo earlier changes unseen."""
    noun, whose = ("pull requests", "their") if numbers[1:] else ("pull request", "its")
    names = join_names(list(map(str, numbers)), _MAX_LISTED)
    return f"{noun} {names} may undo earlier changes without showing that to {whose} reviewers"


def describe_range(judged: ReviewedRange) -> str:
    """The whole judgment on one line."""
    if judged.gap in (GapCause.UNREAD, GapCause.NO_START):
        return "the reviews were not read"
    waiver = f" (waived by {judged.gap_waived_by})" if judged.gap_waived_by else ""
    parts = [f"{describe_gap(judged)}{waiver}"] if judged.gap else []
    parts += [describe_exceptions(sorted(judged.exceptions, key=lambda each: each.waived_by is None))]
    parts += [f"it drops {_name_commits(judged.dropped)}"] if judged.dropped else []
    parts += [describe_dropping(judged.dropping)] if judged.dropping else []
    since = (judged.since or "")[:12]
    if not judged.commits:
        return "; ".join(filter(None, parts)) or f"no commits since {since}"
    amount = f"{counted(judged.commits, 'commit')} in {counted(judged.pull_requests, 'pull request')} since {since}"
    which = "the others" if judged.exceptions or judged.dropping else "all"
    return "; ".join(filter(None, (*parts, f"{amount}, {which} reviewed")))


def _describe_exception(exception: ReviewException) -> str:
    name = (
        _name_commits(exception.commits) if exception.pull_request is None else f"pull request {exception.pull_request}"
    )
    return f"{name} {exception.problem}" + (f" (waived by {exception.waived_by})" if exception.waived_by else "")


def _name_commits(commits: Sequence[str]) -> str:
    more = f" and {len(commits) - _MAX_LISTED} more" if commits[_MAX_LISTED:] else ""
    return f"commit{'s' if commits[1:] else ''} {' '.join(each[:12] for each in commits[:_MAX_LISTED])}{more}"
