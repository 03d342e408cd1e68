"""What the audit record of a start says about its commit, so that the chain of custody needs no Release."""

from typing import Final

from lockflight.api import reasons
from lockflight.api.environment import EnvironmentSpec
from lockflight.api.evidence import EvidenceWord
from lockflight.api.release import Release, ReleaseType
from lockflight.policy.approvals.evidence import counted_waivers, required_evidence
from lockflight.policy.audit.events import Applied, Commit, ReviewRule
from lockflight.policy.snapshot import PartialInput
from lockflight.policy.source.origin import commit_of, origin_of
from lockflight.policy.source.rules import review_branches
from lockflight.policy.terms.git_links import repository_name
from lockflight.policy.terms.rights import Rights

NOT_READ: Final = (reasons.SIGNATURES_NOT_READ, reasons.SIGNATURES_UNREADABLE)
"""The problems of a chart or image that do not mean that it is unsigned."""


def custody_facts(release: Release, snapshot: PartialInput) -> Applied:
    """The commit, the rule about reviews, and the waivers to ignore. Later deployments join it, also without a rule."""
    releases, built_from, review_rule = snapshot.objects.releases_by_name, None, None
    origin = origin_of(release, releases)
    if commit := commit_of(release, releases):
        claimed, reading = origin.spec.source if origin else None, release.status.source
        repository = reading.repository if reading else repository_name((claimed and claimed.repository) or "")
        is_hotfix = origin is not None and origin.spec.type is ReleaseType.HOTFIX
        built_from = Commit(id=commit, repository=repository or "", hotfix=is_hotfix)
    entry = snapshot.effective.spec.entry if snapshot.effective else None
    if entry is not None and entry.reviews is not None:
        rule = entry.reviews.with_fields(starting_commits=None)
        review_rule = ReviewRule.like(rule) | ReviewRule(branches=tuple(review_branches(entry)))
    counted = evidence_waivers(release, snapshot.effective.spec, snapshot.observed.rights) if snapshot.effective else []
    uncounted = [
        index
        for index, each in enumerate(release.status.evidence)
        if each.result == "NotApplicable" and not each.findings and each not in counted
    ]
    return Applied(commit=built_from, review_rule=review_rule, uncounted_waivers=tuple(uncounted))


def evidence_waivers(release: Release, rules: EnvironmentSpec, rights: Rights) -> list[EvidenceWord]:
    """The waivers that gate Evidence counts. Those of findings are a matter of scans."""
    return [waiver for kind in required_evidence(rules) for waiver in counted_waivers(release, rules, kind, rights)]
