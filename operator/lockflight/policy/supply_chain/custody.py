"""Sums up the chain of custody of a release: whether its commits were reviewed, and its images built from them.

Approvers read one line, such as "41 commits in 12 pull requests, all reviewed; 3 images built from them". The audit
record of a deployment's start gets the commit and the rule about reviews, so that later reports need no Release.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from lockflight.api import reasons
from lockflight.api.artifacts import CheckedArtifact
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import counted
from lockflight.api.custody import BuildCounts, CustodySummary, ReviewCounts
from lockflight.api.environment import EnvironmentSpec
from lockflight.api.evidence import EvidenceWord
from lockflight.api.release import Release, ReleaseType
from lockflight.api.reviews import ReviewedRange, ReviewState
from lockflight.policy.approvals.rights import Rights
from lockflight.policy.audit.events import Applied, Commit, ReviewRule
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.releases.evidence import counted_waivers, required_evidence
from lockflight.policy.supply_chain.git import repository_name
from lockflight.policy.supply_chain.reviews.claims import review_branches
from lockflight.policy.supply_chain.reviews.origin import commit_of, origin_of


def count_reviews(ranges: Sequence[ReviewedRange]) -> ReviewCounts:
    """Count the reviews. All ranges end at the same commit, so the longest stands for all. Without any, it is a gap."""
    longest = max(ranges, key=lambda each: each.commits, default=None)
    states = {commit: found.state for each in ranges for found in each.exceptions for commit in found.commits}
    exempt = sum(state is ReviewState.EXEMPT for state in states.values())
    return ReviewCounts(
        commits=longest.commits if longest else 0,
        pull_requests=longest.pull_requests if longest else 0,
        unreviewed=len(states) - exempt,
        exempt=exempt,
        has_gap=not ranges or any(each.gap for each in ranges),
        dropping=len({number for each in ranges for number in each.dropping or ()}) or None,
    )


def count_builds(artifacts: Iterable[CheckedArtifact]) -> BuildCounts:
    """Count the charts and images by what is proven about them. One that several clusters get counts once."""
    distinct = {each.artifact: each for each in artifacts}.values()
    images = [each for each in distinct if each.kind == "Image"]
    unread = sum(each.problem in NOT_READ for each in distinct)
    return BuildCounts(
        images=len(images),
        built=sum(each.problem is None and each.commit is not None and each.built_for is None for each in images),
        unproven=sum(each.problem is not None or not each.signatures for each in distinct) - unread,
        unread=unread,
    )


def count_waivers(
    release: Release, rules: EnvironmentSpec, change: ChangeRequest, environment: str, rights: Rights
) -> int:
    """Count the waivers of evidence that the gate accepts, and those of vulnerabilities in the change's summary."""
    of_findings = sum(len(each.waivers) for each in change.status.scans or () if each.environment == environment)
    return of_findings + len(evidence_waivers(release, rules, rights))


# What the audit record of a start says about its commit, so that the chain of custody needs no Release.


NOT_READ: Final = (reasons.SIGNATURES_NOT_READ, reasons.SIGNATURES_UNREADABLE)
"""The problems of a chart or image that do not mean that it is unsigned."""


def custody_facts(release: Release, gate_input: PartialInput) -> Applied:
    """Return the commit, the rule about reviews, and the waivers that did not count, for the record of a start."""
    releases, built_from, review_rule = gate_input.objects.releases_by_name, None, None
    origin = origin_of(release, releases)
    if commit := commit_of(release, releases):
        claimed, reading = origin.spec.source if origin else None, release.status.source
        repository = reading.repository if reading else repository_name((claimed and claimed.repository) or "")
        is_hotfix = origin is not None and origin.spec.type is ReleaseType.HOTFIX
        built_from = Commit(id=commit, repository=repository or "", hotfix=is_hotfix)
    entry = gate_input.effective.spec.entry if gate_input.effective else None
    if entry is not None and entry.reviews is not None:
        rule = entry.reviews.with_fields(starting_commits=None)
        review_rule = ReviewRule.like(rule) | ReviewRule(branches=tuple(review_branches(entry)))
    valid_waivers = (
        evidence_waivers(release, gate_input.effective.spec, gate_input.observed.rights) if gate_input.effective else []
    )
    uncounted = [
        index
        for index, each in enumerate(release.status.evidence)
        if each.result == "NotApplicable" and not each.findings and each not in valid_waivers
    ]
    return Applied(commit=built_from, review_rule=review_rule, uncounted_waivers=tuple(uncounted))


def evidence_waivers(release: Release, rules: EnvironmentSpec, rights: Rights) -> list[EvidenceWord]:
    """The waivers that gate Evidence counts. Those of findings are a matter of scans."""
    return [waiver for kind in required_evidence(rules) for waiver in counted_waivers(release, rules, kind, rights)]


# The one line about reviews and builds that people see before they decide on a change.


def custody_rows(change: ChangeRequest) -> Iterator[tuple[str, str]]:
    """A name and the line for each environment whose rules ask for reviews or signatures."""
    for summary in change.status.custody or ():
        yield f"Custody for {summary.environment}", describe_custody(summary)


def custody_topics(change: ChangeRequest) -> tuple[str, ...]:
    """What a board should discuss instead of approving the change together with others."""
    summaries, topics = change.status.custody or (), []
    if any(each.reviews and (each.reviews.unreviewed or each.reviews.has_gap) for each in summaries):
        topics.append("not all commits are shown to be reviewed")
    if any(each.reviews and each.reviews.dropping for each in summaries):
        topics.append("earlier changes may have been undone without a review")
    if any(each.builds and (each.builds.unproven or each.builds.unread) for each in summaries):
        topics.append("not all charts and images are shown to be signed")
    return tuple(topics)


def describe_custody(summary: CustodySummary) -> str:
    """Such as "41 commits in 12 pull requests, all reviewed; 3 images built from them; 1 waiver."."""
    parts = [_reviews(summary.reviews)] if summary.reviews else []
    if summary.builds:
        parts.append(_builds(summary.builds, after_commits=bool(summary.reviews and summary.reviews.commits)))
    if summary.waivers:
        parts.append(counted(summary.waivers, "waiver"))
    text = "; ".join(parts)
    return f"{text[:1].upper()}{text[1:]}."


def _reviews(counts: ReviewCounts) -> str:
    if not counts.commits:
        return "the commits are not known yet" if counts.has_gap else "no new commits"
    remarks = (
        f"{counts.unreviewed} not reviewed" if counts.unreviewed else "",
        f"{counts.exempt} exempt from review" if counts.exempt else "",
        f"{counted(counts.dropping, 'pull request')} may undo earlier changes unseen" if counts.dropping else "",
        "with a gap before them" if counts.has_gap else "",
    )
    commits = f"{counted(counts.commits, 'commit')} in {counted(counts.pull_requests, 'pull request')}"
    return f"{commits}, {', '.join(filter(None, remarks)) or 'all reviewed'}"


def _builds(counts: BuildCounts, *, after_commits: bool) -> str:
    images, built = counted(counts.images, "image"), f"built from {'them' if after_commits else 'its source'}"
    if counts.unproven or counts.unread:
        lacking = {"without the required signatures": counts.unproven, "whose signatures are not known": counts.unread}
        nouns = "chart or image", "charts or images"
        return ", ".join(f"{number} {nouns[number > 1]} {text}" for text, number in lacking.items() if number)
    if not counts.built:
        return f"{images} signed" if counts.images else "all charts signed"
    return f"{images} {built}" if counts.built == counts.images else f"{images} signed, {counts.built} {built}"
