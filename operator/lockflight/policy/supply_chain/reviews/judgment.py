"""Judges the commits between what runs in an environment and a release by the rule ``entry.reviews``.

The result is a ``ReviewedRange``. Its "exceptions" are the commits that were not reviewed, which an authorized person
can waive. A "gap" means that not all commits are known. A "reading" is what the Git server has answered, as the
release's status stores it. Gate Evidence asks here, with its input ``s``.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from lockflight.api.auditrecord import AuditAction, AuditSubject
from lockflight.api.common import Tier
from lockflight.api.environment import Entry
from lockflight.api.evidence import PULL_REQUEST, EvidenceWord
from lockflight.api.promotion import Action
from lockflight.api.release import Release
from lockflight.api.reviews import GapCause, ReviewedRange, ReviewException, Reviews, ReviewState, SourceReading
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.audit.chain import AuditEntry
from lockflight.policy.audit.events import SourceRead
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, PartialInput
from lockflight.policy.promotions.waves import environment_targets
from lockflight.policy.releases.evidence import counted_waivers
from lockflight.policy.supply_chain.git import matches_branch, repository_name
from lockflight.policy.supply_chain.reviews.chain import Chain, CommitHistory
from lockflight.policy.supply_chain.reviews.claims import development_branches, review_branches
from lockflight.policy.supply_chain.reviews.commits import JudgedCommit, dropping_pull_requests, judge_commits
from lockflight.policy.supply_chain.reviews.origin import (
    Releases,
    StartOfReviews,
    claimed_commit,
    running_commits,
    source_of,
    starts_in,
)


def reviews_of(s: PartialInput) -> tuple[ReviewedRange, ...]:
    """What gate Evidence judges. Empty without ``entry.reviews``, and if the release names no repository or commit."""
    return tuple(judged for judged, _ in _judge_input(s))


def judge_reviews(
    release: Release, releases: Releases, effective: EffectiveEnvironment, running: Sequence[str], *, persons: Persons
) -> tuple[ReviewedRange, ...]:
    """One range for each of the commits ``running``, or one from the starting commit. No waiver counts."""
    return tuple(judged for judged, _ in _Judge(release, releases, effective, (), persons).ranges(running))


def replaced_commits(s: PartialInput) -> tuple[str, ...]:
    """The commits that the promotion replaces. A cluster in which nothing runs yet continues from the others."""
    if s.owed.replaced_commits is not None or s.release is None or s.environment is None:
        return s.owed.replaced_commits or ()
    # The status of the environment may be behind its promotions.
    targets = environment_targets(s.environment, s.objects.other_promotions, s.objects.releases_by_name)
    here = [each for each in targets if s.environment.concerns(each)]
    commits = partial(running_commits, s.release, s.objects.releases_by_name, environment=s.environment.metadata.name)
    return commits(here) or commits(targets)


def reading_of(release: Release, releases: Releases) -> SourceReading | None:
    """What the server has answered about the repository and the commit that the release names; None if nothing."""
    reading, source = release.status.source, source_of(release, releases)
    if reading is None or reading.repository_id is None or source is None:
        return None
    claimed = repository_name(source.repository or ""), claimed_commit(release, releases)
    return reading if (reading.repository, reading.revision) == claimed else None


def history_of(release: Release, releases: Releases) -> CommitHistory | None:
    """The reading of the release, joined with those of its application; None if it has none."""
    reading = reading_of(release, releases)
    others = (each.status.source for _, each in sorted(releases.items()) if each.status.source is not None)
    return CommitHistory(reading, others) if reading else None


@dataclass(frozen=True, slots=True)
class _Judge:
    release: Release
    releases: Releases
    effective: EffectiveEnvironment
    waivers: Sequence[EvidenceWord]
    persons: Persons

    def ranges(self, running: Sequence[str]) -> Iterator[tuple[ReviewedRange, Sequence[SourceReading]]]:
        entry, source = self.effective.spec.entry, source_of(self.release, self.releases)
        repository = repository_name(source.repository or "") if source else None
        revision = claimed_commit(self.release, self.releases)
        if entry is None or entry.reviews is None or repository is None or revision is None:
            return
        history = history_of(self.release, self.releases)
        for start in starts_in(self.effective, self.release, self.releases, running):
            judged = ReviewedRange(
                repository=repository, revision=revision, running=start.running, count=entry.reviews.count or 1
            )
            if not start.candidates:
                yield judged.with_fields(gap=GapCause.NO_START), ()
            elif history is None:
                yield judged.with_fields(since=start.candidates[0], gap=GapCause.UNREAD), ()
            else:
                chain = _first_in_history(history, start)
                yield (
                    judged.with_fields(**self._findings(history, chain, entry.reviews, entry)),
                    chain.readings,
                )

    def _is_development_build(self, entry: Entry) -> bool:
        """Whether it is a test build from a branch such as develop, which may take over corrections made for main."""
        source = source_of(self.release, self.releases)
        is_from_develop = source is not None and matches_branch(source.branch, development_branches(entry))
        return is_from_develop and self.effective.spec.tier is not Tier.PRODUCTION

    def _findings(self, history: CommitHistory, chain: Chain, rule: Reviews, entry: Entry) -> dict[str, Any]:
        # Earlier versions stored only first parents. The default branches do not apply there, so verdicts stay the
        # same.
        has_all_parents = all(merge.parents is not None for merge in chain.added)
        branches = review_branches(entry, with_default=has_all_parents)
        undoing, dropping = ((), ()) if self._is_development_build(entry) else (chain.undoing, chain.dropping)
        judged = judge_commits(chain.added, rule, branches, self.persons, undoing)
        waived_by = {commit: each.by for each in self.waivers for commit in _covered_by(each, history, judged)}
        exceptions: dict[ReviewException, list[str]] = {}
        for commit, each in judged.items():
            if each.verdict.state is ReviewState.REVIEWED:
                continue
            pull = each.through.pull_request
            waiver = waived_by.get(commit) if each.verdict.state is ReviewState.UNREVIEWED else None
            exception = ReviewException(
                commits=(),
                pull_request=pull.number if pull else None,
                state=ReviewState.WAIVED if waiver else each.verdict.state,
                problem=each.verdict.problem,
                waived_by=waiver,
            )
            exceptions.setdefault(exception, []).append(commit)
        return {
            "since": chain.since,
            "base": chain.base,
            "gap": chain.gap,
            "gap_waived_by": next((each.by for each in self.waivers if _covers_gap(each, chain)), None),
            "commits": len(chain.added_commits),
            "pull_requests": len({merge.pull_request.number for merge in chain.added if merge.pull_request}),
            "exceptions": tuple(each.with_fields(commits=tuple(commits)) for each, commits in exceptions.items()),
            "dropped": chain.dropped or None,
            "dropping": dropping_pull_requests(dropping, judged) or None,
        }


def _first_in_history(history: CommitHistory, start: StartOfReviews) -> Chain:
    chains = [history.chain(since) for since in start.candidates]
    return next((chain for chain in chains if chain.gap is not GapCause.DIVERGED), chains[0])


def _covers_gap(waiver: EvidenceWord, chain: Chain) -> bool:
    """Whether the waiver covers the chain's gap. What was not read yet has unknown authors, and cannot be waived."""
    if chain.gap in (None, GapCause.UNREAD) or waiver.since != chain.since:
        return False
    # A waiver that names commits hidden by the gap was given for those commits, and not for the whole gap.
    known = chain.added_commits
    names_only_known = all(any(commit.startswith(name) for commit in known) for name in waiver.commits or ())
    return names_only_known or chain.gap is GapCause.DIVERGED


def _covered_by(waiver: EvidenceWord, history: CommitHistory, judged: Mapping[str, JudgedCommit]) -> list[str]:
    """The commits that the waiver's author has seen: those after ``since`` that it names, and no others."""
    merges = history.added_to(waiver.since) if waiver.since else None
    seen = [commit for merge in merges or () for commit in merge.commits if commit in judged]
    if waiver.commits is None:
        return seen
    named = {commit for commit in seen if commit.startswith(waiver.commits)}
    pulls = {pull.number for commit in named if (pull := judged[commit].through.pull_request)}
    return [
        commit
        for commit in seen
        if commit in named or ((pull := judged[commit].through.pull_request) and pull.number in pulls)
    ]


def _judge_input(s: PartialInput) -> Iterator[tuple[ReviewedRange, Sequence[SourceReading]]]:
    if s.release is None or s.effective is None or not (s.effective.spec.entry and s.effective.spec.entry.reviews):
        return
    if s.request.action is not Action.DEPLOY or s.effective.spec.tier is Tier.LOCAL:
        return
    waivers = counted_waivers(s.release, s.effective.spec, PULL_REQUEST, s.observed.rights)
    yield from _Judge(s.release, s.objects.releases_by_name, s.effective, waivers, s.observed.rights.persons).ranges(
        replaced_commits(s)
    )


# The audit trail


def recorded_reviews(s: PartialInput) -> tuple[ReviewedRange, ...]:
    """``reviews_of`` for the record of a deployment, with the digests of the readings that it rests on."""
    return tuple(
        judged.with_fields(readings=tuple(canonical_digest(_lasting(each).dump()) for each in readings))
        for judged, readings in _judge_input(s)
    )


def joined_entries(s: PartialInput) -> Iterator[AuditEntry]:
    """The audit entries of the readings that a deployment rests on."""
    joined = {id(reading) for _, readings in _judge_input(s) for reading in readings}
    for release in (*filter(None, [s.release]), *s.objects.releases_by_name.values()) if joined else ():
        if release.status.source is not None and id(release.status.source) in joined:
            yield reading_entry(release, release.status.source)


def reading_entry(release: Release, reading: SourceReading) -> AuditEntry:
    """The audit entry of a reading. One that has grown gets another."""
    meta, spec, reading = release.metadata, release.spec, _lasting(reading)
    digest = canonical_digest(reading.dump())
    read = SourceRead(
        application=spec.application, release=meta.name, version=spec.version, digest=digest, reading=reading
    )
    subject = AuditSubject(kind=release.kind, namespace=meta.namespace, name=meta.name, uid=meta.uid)
    return AuditEntry(AuditAction.SOURCE_READ, subject, key=digest, facts=read.dump())


def _lasting(reading: SourceReading) -> SourceReading:
    """Return the reading without the fields that the next attempt to read may change."""
    return reading.with_fields(missing_refs=(), problem=None)
