"""Turns what the gates would find into the figures for those who decide."""

from collections.abc import Iterable, Sequence

from lockflight.api.artifacts import CheckedArtifact
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.custody import BuildCounts, ReviewCounts
from lockflight.api.environment import EnvironmentSpec
from lockflight.api.release import Release
from lockflight.api.reviews import ReviewedRange, ReviewState
from lockflight.policy.custody.facts import NOT_READ, evidence_waivers
from lockflight.policy.terms.rights import Rights


def count_reviews(ranges: Sequence[ReviewedRange]) -> ReviewCounts:
    """All ranges end at the same commit, so the longest stands for them. Without any, nothing is known."""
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
    """Clusters that get the same chart or image count it once."""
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
    """Those of evidence that the gate counts, and those of findings in the change's summary of scans."""
    of_findings = sum(len(each.waivers) for each in change.status.scans or () if each.environment == environment)
    return of_findings + len(evidence_waivers(release, rules, rights))
