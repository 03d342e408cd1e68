"""Finds where a deployment's chain of custody, the way from reviewed commits to signed artifacts, is broken or odd.

Such an "exception" is a finding for auditors, such as a direct push, an unsigned image, or an author who also approved.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from itertools import combinations
from typing import Final

from lockflight.api import reasons
from lockflight.api.artifacts import Artifact
from lockflight.api.auditrecord import AuditRecord
from lockflight.api.common import ChangeType
from lockflight.api.evidence import PULL_REQUEST, EvidenceWord
from lockflight.api.reviews import ReviewState
from lockflight.insight.audit.population import RecordedChange, approvals_of_start
from lockflight.insight.supply_chain.deployments import Deployment, short
from lockflight.policy.approvals.counted import decider
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.audit.events import Applied, Decided
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.supply_chain.custody import NOT_READ
from lockflight.policy.supply_chain.reviews.chain import authors_in
from lockflight.policy.supply_chain.reviews.messages import describe_dropping
from lockflight.policy.supply_chain.scans.summary import describe_waiver

_MAX_NAMED: Final = 10


class Kind(StrEnum):
    """The kinds of exceptions, in the order of the report."""

    GAP = "Gap"
    DIRECT_PUSH = "DirectPush"
    UNREVIEWED = "Unreviewed"
    WAIVER = "Waiver"
    EMERGENCY = "Emergency"
    UNSIGNED = "Unsigned"
    UNAUTHORIZED = "Unauthorized"
    TWO_ROLES = "TwoRoles"
    DROPPED = "Dropped"
    EXEMPT = "Exempt"
    STARTING_COMMIT = "StartingCommit"
    NOT_CHECKED = reasons.NOT_CHECKED


@dataclass(frozen=True, slots=True)
class CustodyException:
    """One exception, with the change in which it occurred."""

    kind: Kind
    change: RecordedChange
    text: str


_Found = Iterator[tuple[Kind, str]]


def exceptions_of(
    deployment: Deployment, sign_offs: Sequence[AuditRecord], proven: Iterable[Artifact], persons: Persons
) -> Iterator[CustodyException]:
    """The exceptions of one deployment. ``proven`` are the charts and images whose signatures counted earlier."""
    found = (
        *_of_range(deployment),
        *_of_commits(deployment),
        *_waivers(deployment),
        *_emergency(deployment),
        *_unsigned(deployment, set(proven)),
        *_two_roles(deployment, sign_offs, persons),
    )
    return (CustodyException(kind, deployment.first, text) for kind, text in dict.fromkeys(found))


def _of_range(deployment: Deployment) -> _Found:
    if deployment.gap:
        yield Kind.GAP, deployment.gap
    if deployment.dropped:
        yield Kind.DROPPED, f"ran before, and not in its history: {_named(deployment.dropped)}"
    yield from ((Kind.NOT_CHECKED, describe_dropping([number])) for number in deployment.dropping)
    if deployment.has_starting_commit:
        yield Kind.STARTING_COMMIT, f"nothing up to {short(deployment.since)} was checked: the rules begin there"


def _of_commits(deployment: Deployment) -> _Found:
    for commit in (each for each in deployment.commits if each.review is not ReviewState.REVIEWED):
        pull = commit.merge.pull_request
        if pull is None and commit.review is ReviewState.EXEMPT:
            yield Kind.EXEMPT, f"{short(commit.id)} {commit.problem}"
        elif pull is None and commit.merge.problem:
            yield Kind.UNREVIEWED, f"{short(commit.id)} {commit.problem}"
        elif pull is None:
            yield Kind.DIRECT_PUSH, f"{short(commit.id)} by {', '.join(commit.authors) or 'unknown'}"
        elif commit.review is ReviewState.EXEMPT:
            yield Kind.EXEMPT, f"pull request #{pull.number} by {pull.opener} needs no review"
        else:
            yield Kind.UNREVIEWED, f"pull request #{pull.number} by {pull.opener} {commit.problem}"


def _waivers(deployment: Deployment) -> _Found:
    waived: dict[str, list[str]] = {}
    for commit in (each for each in deployment.commits if each.waived_by):
        waived.setdefault(commit.waived_by, []).append(commit.id)
    yield from ((Kind.WAIVER, f"review of {_named(commits)}: {by}") for by, commits in waived.items())
    for start in deployment.events:
        for judged in (each for each in start.reviews if each.gap_waived_by):
            yield Kind.WAIVER, f"gap since {short(judged.since)}: {judged.gap_waived_by}"
        for entry in _counted_waivers(start):
            if entry.type != PULL_REQUEST or not deployment.checks_reviews:
                yield Kind.WAIVER, f"evidence {entry.type}: {entry.by}, {entry.reason}"
        for waiver in start.scans.waivers if start.scans else ():
            yield Kind.WAIVER, f"findings {describe_waiver(waiver)}"


def _counted_waivers(start: Applied) -> list[EvidenceWord]:
    """Return the waivers of evidence that counted. Older records do not say which, so all unreplaced ones appear."""
    latest = {(each.type, each.by): (index, each) for index, each in enumerate(start.attested) if not each.findings}
    return [each for n, each in latest.values() if each.result == "NotApplicable" and n not in start.uncounted_waivers]


def _emergency(deployment: Deployment) -> _Found:
    if deployment.first.type == ChangeType.EMERGENCY:
        skipped = dict.fromkeys(gate for start in deployment.events for gate in start.skipped)
        yield Kind.EMERGENCY, f"change {deployment.first.change}, which skipped {', '.join(skipped) or 'no gate'}"


def _unsigned(deployment: Deployment, proven: set[Artifact]) -> _Found:
    for artifact in deployment.artifacts:
        if artifact.problem in NOT_READ:
            if artifact.artifact not in proven:
                yield Kind.NOT_CHECKED, f"the signatures of {artifact} were not read"
        elif artifact.problem is not None or not artifact.signatures:
            yield Kind.UNSIGNED, f"{artifact}: {artifact.problem or reasons.SIGNATURE_MISSING}"
        elif deployment.checks_reviews and artifact.commit is None and artifact.artifact not in proven:
            yield Kind.NOT_CHECKED, f"no provenance ties {artifact} to the reviewed commits"


def _two_roles(deployment: Deployment, sign_offs: Sequence[AuditRecord], persons: Persons) -> _Found:
    """Yield the people with two roles in a deployment. Authors who review each other's pull requests do not count."""
    approvals = (each for start in deployment.events for each in approvals_of_start(start))
    merges = {commit.merge.commits[0]: commit.merge for commit in deployment.commits}.values()
    authors = (*deployment.events[0].authors, *authors_in(merges))
    names: Mapping[str, Iterable[str]] = {
        "is an author": authors,
        "reviewed code": (name for commit in deployment.commits for name in commit.reviewers),
        "signed off": map(decider, Decided.among(sign_offs)),
        "approved the change": map(decider, approvals),
    }
    roles = {role: list(dict.fromkeys(people)) for role, people in names.items()}
    for earlier, later in list(combinations(roles, 2))[1:]:
        for name in roles[later]:
            if any(persons.same(name, other) for other in roles[earlier]):
                yield Kind.TWO_ROLES, f"{name} {earlier} and {later}"


def _named(commits: Iterable[str]) -> str:
    return join_names(list(map(short, commits)), _MAX_NAMED)
