"""Works out from audit records which commits each deployment brought, and whether any commit is unaccounted for.

This does not take the gates' word for it. Those compare with what runs at their moment, and only while a rule asks them
to. Here, the commits of each deployment have to "join", that is, continue without a gap from, the last complete
deployment of that application in that environment. A "start" is the record of a deployment in one cluster.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime

from lockflight.api.artifacts import CheckedArtifact
from lockflight.api.auditrecord import AuditRecord, AuditRecordSpec, record_name
from lockflight.api.common import LONG_AGO
from lockflight.api.reviews import GapCause, Merge, ReviewedRange, Reviews, ReviewState
from lockflight.insight.audit.population import RecordedChange, RecordedKind, recorded_changes
from lockflight.insight.supply_chain.commits import SealedHistories, SealedHistory
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.audit.events import Applied, ReviewRule
from lockflight.policy.history.trail import SealedOutcomes
from lockflight.policy.supply_chain.reviews.commits import JudgedCommit, dropping_pull_requests, judge_commits

Place = tuple[str, str, str]
"""Stack, environment, and application."""


@dataclass(frozen=True, slots=True)
class Commit:
    """A commit that a deployment has brought."""

    id: str
    merge: Merge
    review: ReviewState
    reviewers: tuple[str, ...] = ()
    problem: str = ""
    waived_by: str = ""
    parents: tuple[str, ...] | None = None
    """None if the records have only first parents."""

    @property
    def authors(self) -> tuple[str, ...]:
        """Who wrote or pushed it. Whoever only merged a pull request is not among them."""
        pull = self.merge.pull_request
        if pull is None or (self.parents is not None and self.merge.authors and not pull.merged_by_hand):
            return self.merge.authors
        accounts = (pull.opener, *(pull.pushers or ()))
        with_address = {name.partition(" <")[0] for name in pull.authors}
        return tuple(dict.fromkeys((*pull.authors, *(name for name in accounts if name not in with_address))))


@dataclass(frozen=True, slots=True, kw_only=True)
class Deployment:
    """One promotion that deploys or rolls back, in all clusters that it has reached."""

    starts: tuple[RecordedChange, ...]
    revision: str | None
    repository: str
    is_deployed: bool
    """Whether it has replaced what ran before in any cluster."""
    since: str | None = None
    """The commit that ran before, or else the starting commit."""
    has_starting_commit: bool = False
    """Whether the rule about reviews begins at ``since``."""
    commits: tuple[Commit, ...] = ()
    """Each before its parents."""
    base: str | None = None
    """Where their first parents end."""
    gap: str = ""
    """Why they may not be all that it has brought."""
    must_join: bool = True
    """False where no rule asks for reviews. Then there is no gap, although commits may be missing."""
    dropped: tuple[str, ...] = ()
    """Commits that ran before, and are not in its history."""
    dropping: tuple[int, ...] = ()
    """See ReviewedRange."""
    refs: tuple[str, ...] = ()
    artifacts: tuple[CheckedArtifact, ...] = ()
    sources: tuple[AuditRecord, ...] = ()
    """The other records on which this rests."""

    @property
    def first(self) -> RecordedChange:
        return self.starts[0]

    @property
    def events(self) -> list[Applied]:
        """What the records of its starts say."""
        return [*map(_event, self.starts)]

    @property
    def place(self) -> Place:
        """The stack, the environment, and the application."""
        return _place(self.first)

    @property
    def checks_reviews(self) -> bool:
        """Whether the rules asked for reviews."""
        return any(map(_checks_reviews, self.starts))


def deployments_in(
    records: Sequence[AuditRecord],
    begin: datetime,
    end: datetime,
    tier: str | None,
    persons_at: Callable[[datetime], Persons],
    missing: Sequence[AuditRecordSpec],
) -> tuple[Deployment, ...]:
    """The deployments and rollbacks in [begin, end), oldest first. Raises ValueError for facts that are invalid."""
    by_place: dict[Place, list[RecordedChange]] = defaultdict(list)
    for change in recorded_changes(records, LONG_AGO, end, tier):
        brings_release = change.start and not change.start.is_uninstall_rollback
        if change.kind in (RecordedKind.DEPLOYMENT, RecordedKind.ROLLBACK) and brings_release:
            by_place[_place(change)].append(change)
    trail = _Trail(SealedHistories(records), SealedOutcomes(records, missing), persons_at)
    found = (each for starts in by_place.values() for each in _Starts(trail).follow(starts, begin))
    return tuple(sorted(found, key=lambda each: (each.first.at, each.place, each.first.record.spec.sequence)))


def short(commit: str | None) -> str:
    """Return a commit ID, shortened for people."""
    return commit[:12] if commit else "unknown"


def _place(change: RecordedChange) -> Place:
    return change.record.spec.stack, change.environment, change.application


def _checks_reviews(start: RecordedChange) -> bool:
    return _event(start).review_rule is not None


def _event(start: RecordedChange) -> Applied:
    return Applied.of(start.record.spec)


@dataclass(frozen=True, slots=True)
class _Trail:
    histories: SealedHistories
    outcomes: SealedOutcomes
    persons_at: Callable[[datetime], Persons]


class _Starts:
    """Follows the starts of one application in one environment."""

    def __init__(self, trail: _Trail) -> None:
        self._trail = trail
        self._running: dict[str | None, RecordedChange] = {}
        """By cluster, the latest last. A removal changes nothing here: the ranges go on after it."""
        self._deployments: dict[object, RecordedChange] = {}
        """By release digest."""
        self._deployed_revisions: set[str] = set()
        self._hotfixes: set[str] = set()

    def follow(self, starts: Sequence[RecordedChange], begin: datetime) -> Iterator[Deployment]:
        earlier = [start for start in starts if start.at < begin]
        for start in earlier:
            self._advance(start)
        in_period = starts[len(earlier) :]
        # If the rule was off for a while, what got in meanwhile is a gap.
        must_join = any(map(_checks_reviews, (*self._running.values(), *in_period)))
        by_promotion: dict[str, Deployment] = {}
        for start in in_period:
            uid, deployment = start.record.spec.subject.uid, self._deployment(start)
            before = self._running.get(start.cluster)
            if damaged := self._trail.outcomes.damaged_between(before.record if before else None, start.record):
                name = record_name(damaged.stack, damaged.sequence)
                is_missing = damaged in self._trail.outcomes.missing
                cause = (
                    f"record {name} is missing or unreadable"
                    if is_missing
                    else f"the records of the start {name} are damaged"
                )
                deployment = replace(deployment, since=None, gap=f"it is not known what ran before, because {cause}")
            if not must_join:
                deployment = replace(deployment, gap="", must_join=False)
            by_promotion[uid] = _in_all_clusters(by_promotion[uid], deployment) if uid in by_promotion else deployment
            self._advance(start)
        yield from by_promotion.values()

    def _advance(self, start: RecordedChange) -> None:
        if not self._trail.outcomes.was_deployed(start.record):
            return
        self._running.pop(start.cluster, None)
        self._running[start.cluster] = start
        if start.kind is RecordedKind.DEPLOYMENT:
            self._deployments[_event(start).release_digest] = start
        if commit := _event(self._origin(start)).commit:
            self._deployed_revisions.add(commit.id)
            self._hotfixes.update([commit.id] if commit.hotfix else ())

    def _origin(self, start: RecordedChange) -> RecordedChange:
        """The start that names its commit. No gate judges that of a rollback, whose Release may be a new object."""
        earlier = self._deployments.get(_event(start).release_digest)
        return earlier if earlier and start.kind is RecordedKind.ROLLBACK else start

    def _deployment(self, start: RecordedChange) -> Deployment:
        # A new cluster gets nothing that the environment did not have.
        before = self._running.get(start.cluster) or next(reversed(self._running.values()), None)
        origins = [self._origin(each) for each in (start, before) if each]
        commit, ran = _event(origins[0]).commit, _event(origins[1]).commit if before else None
        deployment = Deployment(
            starts=(start,),
            revision=commit.id if commit else None,
            repository=commit.repository if commit else "",
            is_deployed=self._trail.outcomes.was_deployed(start.record),
            since=ran.id if ran else None,
            has_starting_commit=before is not None and _checks_reviews(start) and not _checks_reviews(origins[1]),
            artifacts=_event(start).artifacts,
            sources=tuple(each.record for each in (*origins, before) if each),
        )
        if deployment.revision is not None:
            return self._with_commits(deployment, deployment.revision)
        is_rollback = start.kind is RecordedKind.ROLLBACK
        return deployment if is_rollback else replace(deployment, gap="its release does not name a full commit ID")

    def _with_commits(self, deployment: Deployment, revision: str) -> Deployment:
        start, (stack, _, application) = deployment.first, deployment.place
        history = self._trail.histories.of(stack, application, deployment.repository, revision)
        ranges = _event(start).reviews
        # Helm knows better after a back-out across a release, and when earlier records are missing.
        ran = list(dict.fromkeys(filter(None, (deployment.since, *(each.running for each in ranges)))))
        targets = ran or [each.since for each in ranges if each.since]
        deployment = replace(
            deployment,
            since=next(iter(targets), None),
            has_starting_commit=deployment.has_starting_commit or (bool(targets) and not ran),
            refs=history.refs_of(revision),
            sources=(*deployment.sources, *history.records_of(revision)),
        )
        if not targets:
            is_rollback = start.kind is RecordedKind.ROLLBACK
            return deployment if is_rollback else replace(deployment, gap="no record names the commit that ran before")
        walks = [self._join(deployment, revision, history, target, ranges) for target in targets]
        longest = max(walks, key=lambda walk: len(walk.commits))
        dropped = tuple(dict.fromkeys(commit for walk in walks for commit in walk.dropped))
        readings = {digest for each in ranges for digest in each.readings}
        sealed = (
            *(history.merge_of(commit, readings) for commit in longest.commits),
            *(history.merge_of(commit, ()) for walk in walks for commit in walk.left_behind),
        )
        joins = [join for since in _not_compared(targets, ranges) if (join := history.join_of(revision, since))]
        undoing = [commit for join in joins for commit in join.undoing or ()]
        judged = self._judged(start, history.merges_of(longest.commits, readings), undoing)
        dropping = dropping_pull_requests([commit for join in joins for commit in join.dropping or ()], judged)
        return replace(
            deployment,
            commits=tuple(_with_objections(judged, ranges)),
            dropping=tuple(sorted({*dropping, *(number for each in ranges for number in each.dropping or ())})),
            base=longest.base,
            gap=next((walk.gap for walk in walks if walk.gap), ""),
            dropped=dropped,
            sources=(*deployment.sources, *{each.record.metadata.name: each.record for each in sealed}.values()),
        )

    def _join(
        self, deployment: Deployment, revision: str, history: SealedHistory, ran: str, ranges: Sequence[ReviewedRange]
    ) -> _Walk:
        """Return the commits that ``revision`` has and ``ran`` lacks, and whether they join what ran without a gap.

        The result also names the commits that the deployment has dropped, because the new revision lacks them.
        """
        readings, join = {digest for each in ranges for digest in each.readings}, history.join_of(revision, ran)
        # For a hotfix whose branch is gone, the gates go by its base.
        bases = {each.since for each in ranges if each.running == ran and each.since and each.gap is None}
        known = set[str]().union(*map(history.ancestors, {ran, *bases}))
        commits, base = history.walk(revision, known, readings)
        # This is the usual case: the new commits follow directly on what ran.
        if base == ran:
            return _Walk(commits, base)
        contained = history.ancestors(revision)
        left_behind = history.walk(ran, contained)[0]
        if deployment.first.kind is RecordedKind.ROLLBACK:
            # Only a release that ran here can return, but its records may be in the archive.
            is_joined = base in known or base in self._deployed_revisions or not commits
            return _Walk(commits, base, "" if is_joined else _unknown(base, ran), left_behind=left_behind)
        # The Git server has shown that these commits stayed on another branch. They are listed, but are no gap.
        if join is not None and join.gap is None and join.dropped and base in known:
            dropped = tuple(dict.fromkeys((*join.dropped, *left_behind)))
            return _Walk(commits, base, dropped=dropped, left_behind=left_behind)
        # A comparison that has failed is a gap of its own kind, because it says nothing about a force push.
        if join is not None and join.gap == GapCause.NOT_COMPARED.value and ran not in contained:
            return _Walk(commits, base, f"the Git server has not compared it with {short(ran)}, which ran before")
        has_diverged = any(each.gap is GapCause.DIVERGED for each in ranges)
        if base not in known:
            if not has_diverged:
                return _Walk(commits, base, _unknown(base, ran))
            return _Walk(commits, base, _diverged(ran, revision), dropped=(ran,))
        # What ran has come in with a merge, so nothing is lost.
        if ran in contained:
            return _Walk(commits, base)
        # A hotfix's own commits may be missing from the main line, and a return to an older commit adds nothing.
        # Anything else looks like a force push.
        is_expected = (ran in self._hotfixes and not has_diverged) or bool(bases - {ran}) or not commits
        gap = "" if is_expected else _diverged(ran, revision)
        return _Walk(commits, base, gap, dropped=left_behind or (ran,), left_behind=left_behind)

    def _judged(
        self, start: RecordedChange, merges: Sequence[Merge], undoing: Sequence[str]
    ) -> Mapping[str, JudgedCommit]:
        """Judge the reviews of the commits by the rule at the time of the start, or else by the default rule."""
        rule = _event(start).review_rule or ReviewRule()
        branches = rule.branches or [each.pull_request.branch for each in merges if each.pull_request]
        reviews = rule.as_model(Reviews, without=("branches",))
        return judge_commits(merges, reviews, branches, self._trail.persons_at(start.at), undoing)


def _not_compared(targets: Sequence[str], ranges: Sequence[ReviewedRange]) -> set[str]:
    """The starts for which the gates have not judged undone changes. Only they know a build of develop as such."""
    compared = {commit for each in ranges if each.gap is None for commit in (each.since, each.running)}
    return {commit for commit in (*targets, *(each.since for each in ranges)) if commit and commit not in compared}


def _with_objections(commits: Mapping[str, JudgedCommit], ranges: Sequence[ReviewedRange]) -> Iterator[Commit]:
    """Yield the commits with the gates' objections, so that one that they did not accept never shows as Reviewed."""
    objections = {commit: each for judged in ranges for each in judged.exceptions for commit in each.commits}
    for commit, each in commits.items():
        merge, verdict = each.merge, each.verdict
        following = merge.commits[merge.commits.index(commit) + 1 :][:1]
        if each.through is not merge:
            merge = merge.with_fields(pull_request=each.through.pull_request, problem=each.through.problem)
        reviewers = tuple(review.by for review in verdict.reviewers)
        found = Commit(commit, merge, verdict.state, reviewers, verdict.problem)
        if merge.parents is not None:
            found = replace(found, parents=following or merge.parents)
        if (objection := objections.get(commit)) is not None:
            waived_by, problem = objection.waived_by or "", objection.problem or found.problem
            found = replace(found, review=objection.state, problem=problem, waived_by=waived_by)
        yield found


@dataclass(frozen=True, slots=True)
class _Walk:
    commits: tuple[str, ...]
    base: str
    gap: str = ""
    dropped: tuple[str, ...] = ()
    left_behind: tuple[str, ...] = ()
    """The commits of what ran that were read, and that the new revision lacks. A rollback does not drop them."""


def _unknown(base: str, ran: str) -> str:
    return f"no record has the commits from {short(ran)}, which ran before, to {short(base)}"


def _diverged(ran: str, revision: str) -> str:
    return f"{short(ran)}, which ran before, is not in the history of {short(revision)}, as after a force push"


def _in_all_clusters(one: Deployment, other: Deployment) -> Deployment:
    """Merge a promotion's deployments in two clusters. The commits are those of the cluster that was further behind."""
    return replace(
        max(one, other, key=lambda each: len(each.commits)),
        starts=(*one.starts, *other.starts),
        is_deployed=one.is_deployed or other.is_deployed,
        gap=one.gap or other.gap,
        dropped=tuple(dict.fromkeys((*one.dropped, *other.dropped))),
        dropping=tuple(sorted({*one.dropping, *other.dropping})),
        artifacts=tuple(dict.fromkeys((*one.artifacts, *other.artifacts))),
        sources=(*one.sources, *other.sources),
    )
