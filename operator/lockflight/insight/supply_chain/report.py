"""Assembles the chain of custody of a period from audit records: which commits and builds reached each environment.

It consists of the deployments with their sign-offs, and of the "exceptions", the findings such as an unreviewed commit.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

from lockflight.api.artifacts import Artifact
from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec
from lockflight.api.common import Tier, counted, grouped
from lockflight.api.identities import Identities
from lockflight.insight.audit.population import RecordedKind, recorded_changes
from lockflight.insight.audit.queries import Scope
from lockflight.insight.supply_chain.deployments import Deployment, Place, deployments_in
from lockflight.insight.supply_chain.exceptions import CustodyException, Kind, exceptions_of
from lockflight.policy.approvals.counted import decider
from lockflight.policy.approvals.persons import BUILT_IN, Persons, persons_with
from lockflight.policy.audit.events import Applied, Decided, Event, Finished, RulesChanged
from lockflight.policy.audit.rule_edits import IDENTITIES_KIND, IDENTITIES_NAME

WHOLE_TRAIL: Final = Scope(datetime.min.replace(tzinfo=UTC), datetime.max.replace(tzinfo=UTC), Tier.PRODUCTION.value)
"""The scope of a pack without a period."""


@dataclass(frozen=True, slots=True)
class Custody:
    """What the records say about the commits and builds that reached the environments of a scope."""

    scope: Scope
    deployments: tuple[Deployment, ...]
    sign_offs: Mapping[str, Sequence[AuditRecord]]
    """By the name of a deployment's first record."""
    exceptions: tuple[CustodyException, ...]

    @property
    def by_place(self) -> Mapping[Place, Sequence[Deployment]]:
        """The deployments of each application in each environment."""
        return _by_place(self.deployments)

    @property
    def is_checked(self) -> bool:
        """Whether the rules asked for reviews or signatures for any deployment."""
        return any(each.checks_reviews or each.artifacts for each in self.deployments)

    @property
    def is_relevant(self) -> bool:
        """Whether there is more to say than that nothing was checked."""
        return self.is_checked or any(each.gap for each in self.deployments)

    @property
    def failure(self) -> str:
        """Why it does not show an unbroken chain, even if the records are complete; empty if it does."""
        if gaps := sum(each.kind is Kind.GAP for each in self.exceptions):
            return f"the commit ranges have {counted(gaps, 'gap')}"
        if self.deployments and not self.is_checked:
            return "nothing was checked, because no environment had entry.reviews or entry.artifacts"
        return ""

    def sign_offs_of(self, deployment: Deployment) -> Sequence[AuditRecord]:
        """The records of the sign-offs for its release."""
        return self.sign_offs[deployment.first.record.metadata.name]

    def subjects(self) -> set[str]:
        """Return the UIDs of the objects whose audit records are needed to build this report again."""
        records = (record for each in self.deployments for record in (*each.sources, *self.sign_offs_of(each)))
        return {IDENTITIES_NAME, *(record.spec.subject.uid for record in records)}


def custody_of(
    scope: Scope,
    records: Sequence[AuditRecord],
    shared: Iterable[AuditRecord],
    applications: Collection[str] = (),
    missing: Sequence[AuditRecordSpec] = (),
) -> Custody:
    """Build the report from the stacks' ``records`` and the operator's ``shared`` ones. Raises ValueError."""
    if applications:
        records = [each for each in records if Event.of(each.spec).application in ("", *applications)]
    persons_at, sign_offs = _persons_over_time(shared), _SignOffs(records)
    deployments = deployments_in(records, scope.begin, scope.end, scope.tier, persons_at, missing)
    signed_off = {each.first.record.metadata.name: sign_offs.for_deployment(each) for each in deployments}
    exceptions: list[CustodyException] = []
    for same_place in _by_place(deployments).values():
        proven: set[Artifact] = set()
        for each in same_place:
            exceptions += exceptions_of(
                each, signed_off[each.first.record.metadata.name], proven, persons_at(each.first.at)
            )
            proven |= {artifact.artifact for artifact in each.artifacts if artifact.problem is None}
        exceptions += _not_checked(same_place)
    for change in recorded_changes(records, scope.begin, scope.end, scope.tier):
        if change.kind is RecordedKind.BY_HAND:
            exceptions.append(CustodyException(Kind.UNAUTHORIZED, change, f"{change.what}, by {', '.join(change.by)}"))
        elif change.kind is RecordedKind.ADOPTION and not change.went_wrong:
            text = f"{change.what} was adopted as it ran, so its commits and builds are not known"
            exceptions.append(CustodyException(Kind.NOT_CHECKED, change, text))
    exceptions.sort(key=lambda each: (list(Kind).index(each.kind), each.change.at))
    return Custody(scope, deployments, signed_off, tuple(exceptions))


def _by_place(deployments: Iterable[Deployment]) -> Mapping[Place, Sequence[Deployment]]:
    by_place = grouped(deployments, lambda each: each.place)
    return dict(sorted(by_place.items()))


def _not_checked(deployments: Sequence[Deployment]) -> Iterator[CustodyException]:
    """Report deployments without rules for reviews or signatures, once per rule, so as not to bury other findings."""
    unchecked = {
        "entry.reviews": [each for each in deployments if not each.checks_reviews],
        "entry.artifacts": [each for each in deployments if not each.artifacts],
    }
    for rule, without in unchecked.items():
        if without:
            text = f"{counted(len(without), 'deployment')} without {rule}, of which this is the first"
            yield CustodyException(Kind.NOT_CHECKED, without[0].first, text)


def _persons_over_time(shared: Iterable[AuditRecord]) -> Callable[[datetime], Persons]:
    """How names were understood at a time, according to the records of the chart's values ``identities``."""
    versions = [
        (spec.instant, persons_with(Identities.model_validate(RulesChanged.of(spec).spec, extra="ignore")))
        for spec in (record.spec for record in shared)
        if spec.action is AuditAction.RULES_CHANGED and spec.subject.kind == IDENTITIES_KIND
    ]
    return lambda at: next((persons for since, persons in reversed(versions) if since <= at), BUILT_IN)


class _SignOffs:
    """Finds the sign-offs for a release digest, in whatever environment."""

    def __init__(self, records: Iterable[AuditRecord]) -> None:
        self._promotions: dict[tuple[str, object], dict[str, None]] = defaultdict(dict)
        self._decisions: dict[str, list[AuditRecord]] = defaultdict(list)
        self._uncounted: dict[str, Sequence[int]] = {}
        for record in records:
            spec = record.spec
            if spec.action is AuditAction.APPLIED:
                self._promotions[spec.stack, Applied.of(spec).release_digest][spec.subject.uid] = None
            elif (decision := Decided.at(spec)) and decision.list == "signOffs":
                self._decisions[spec.subject.uid].append(record)
            elif end := Finished.at(spec):
                self._uncounted[spec.subject.uid] = end.uncounted_sign_offs

    def for_deployment(self, deployment: Deployment) -> list[AuditRecord]:
        """Return the sign-offs that stood when the deployment started, and those on the deployment itself."""
        start = deployment.first.record.spec
        latest = {
            (uid, decider(Decided.of(record.spec)), Decided.of(record.spec).role): record
            for uid in self._promotions[start.stack, Applied.of(start).release_digest]
            for record in self._decisions[uid]
            if record.spec.sequence < start.sequence or uid == start.subject.uid
        }
        return [
            record
            for (uid, _, _), record in latest.items()
            if record.spec.action is AuditAction.SIGNED_OFF
            and Decided.of(record.spec).index not in self._uncounted.get(uid, ())
        ]
