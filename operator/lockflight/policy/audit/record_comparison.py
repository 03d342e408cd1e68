"""Compares a stack's audit trail with Helm's storage and with the objects, to find what was done without a record.

For example, it finds a revision that somebody installed by hand, or an approval that differs from its record. Auditors
may not read Helm's storage, which consists of Secrets, so the operator regularly records its own result in the trail.
"""

import json
import sys
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import Any, Final, NamedTuple

from pydantic_core import to_json

from lockflight.api.address import cluster_of
from lockflight.api.auditrecord import LINK_ACTIONS, AuditAction, AuditRecord, AuditRecordSpec, AuditSubject
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.policy.audit.archive import link_of
from lockflight.policy.audit.chain import AuditEntry, Finding, Flaw, Head, identity
from lockflight.policy.audit.due_entries import audit_subject, change_entries, promotion_entries
from lockflight.policy.audit.events import (
    Applied,
    Compared,
    DriftCorrected,
    Event,
    Finished,
    NotCompared,
    PromotionEvent,
    Restored,
    readable_part,
)
from lockflight.policy.audit.facts import UnreadableRecordError
from lockflight.policy.audit.losses import AcceptedGaps, losses_after
from lockflight.policy.plans.model import HelmStatus, Revision, short_digest
from lockflight.policy.releases.groups import ended_at

_HelmReleaseKey = tuple[str, str]
"""Namespace and Helm release."""

_LASTING_OF_TICKET: Final = ("key", "system", "number", "generation", "planDigest", "takenOver")
"""The fields of a ticket that never change. Its reading does, and only the current ticket has an address."""
_LASTING: Final = {
    AuditAction.TICKET_UPDATED: ("event", *_LASTING_OF_TICKET),
    AuditAction.VERIFIED: ("planDigest",),
    AuditAction.FINISHED: ("phase",),
    AuditAction.STARTED: ("activity",),
}
"""Facts that do not change after they were recorded. For all other actions, every fact has to stay the same."""

_ATTRIBUTION: Final = frozenset({"person", "onBehalfOfPerson", "notBefore"})
"""Facts that only records have: objects store the names."""
_PLACE: Final = {"list", "index", "environment", "application"}
"""Facts of people's entries and findings that only repeat the record's key, or what never changes."""

_SEALED_WITHIN: Final = timedelta(minutes=1)
_ENDED: Final = (AuditAction.VERIFIED, AuditAction.FINISHED)
_NOT_IN_OBJECTS: Final = frozenset(
    {
        AuditAction.APPLIED,
        AuditAction.ARCHIVED,
        AuditAction.COMPARED,
        AuditAction.PRUNED,
        AuditAction.RULES_CHANGED,
        AuditAction.SCANNED,
        AuditAction.SOURCE_READ,
    }
)
"""Large or frequent records that no entry of a promotion or a change is compared with."""


@dataclass(frozen=True, slots=True)
class Deployed:
    """A revision in Helm's storage, and when the API server created its Secret."""

    namespace: str
    revision: Revision
    created: datetime

    @property
    def helm_release_key(self) -> _HelmReleaseKey:
        """Its namespace and Helm release."""
        return self.namespace, self.revision.helm_release


HELM_FLAWS: Final = frozenset({Flaw.DEPLOYMENT_WITHOUT_RECORD, Flaw.RECORD_WITHOUT_DEPLOYMENT})
"""The differences between the records and Helm's storage."""
ALL: Final = ""
"""In place of a namespace, if not even the list of the stack's namespaces could be read."""


@dataclass(frozen=True, slots=True)
class ActualState:
    """The actual state with which the records of a stack are compared."""

    deployed: Sequence[Deployed] = ()
    namespaces: frozenset[str] = frozenset()
    """The namespaces whose Helm storage was read."""
    promotions: Iterable[Promotion] = ()
    changes: Iterable[ChangeRequest] = ()
    unread: Mapping[str, str] = field(default_factory=dict)
    """The other namespaces, with the reason why their Helm storage could not be read. ``ALL`` stands for all."""
    environments: Sequence[Environment] = ()
    """The stack's Environments, which remember the handovers whose records are only in the archive."""


class _Start(NamedTuple):
    """What is compared of a record Applied."""

    record: str
    plan: str
    sequence: int


@dataclass(slots=True)
class _RecordedState:
    """What the records say about Helm releases and objects."""

    applied: dict[str, _Start] = field(default_factory=dict)
    """By UID of the promotion."""
    started_at: dict[str, datetime] = field(default_factory=dict)
    under_way: dict[str, list[_HelmReleaseKey]] = field(default_factory=dict)
    """By UID of the promotions that have not ended."""
    accounted: dict[_HelmReleaseKey, int] = field(default_factory=dict)
    """The newest recorded revision of each Helm release."""
    accounted_in: dict[_HelmReleaseKey, int] = field(default_factory=dict)
    """The number of the record that first named it."""
    corrections: Counter[_HelmReleaseKey] = field(default_factory=Counter)
    """Corrections of drift since then whose records name no revisions, as in format 1. Each can have added one."""
    last: dict[_HelmReleaseKey, tuple[str, Phase, int]] = field(default_factory=dict)
    """Record and phase of the last finished promotion of each Helm release, with its revision."""
    adopted: dict[_HelmReleaseKey, datetime] = field(default_factory=dict)
    """When each adopted Helm release became a starting point. Until then, it was up to its old deployer."""
    sealed: dict[bytes, tuple[str, str]] = field(default_factory=dict)
    """By identity: the name of the record, and its ``_lasting_part``."""
    kept: frozenset[bytes] = frozenset()
    """Identities of records that are only in the archive, so that their content cannot be compared."""
    begins_in_archive: bool = False
    unsealed: dict[bytes, AuditEntry] = field(default_factory=dict)
    """By identity: the entries for which the comparison has found no record."""
    unstarted: set[str] = field(default_factory=set)
    """The UIDs of the promotions for whose start the comparison has found no record."""

    away: dict[_HelmReleaseKey, list[tuple[datetime, datetime | None]]] = field(default_factory=dict)
    """From when each Helm release was handed over, and until when, if Lockflight has deployed it again."""

    losses: tuple[AcceptedGaps, ...] = ()
    unreadable: list[Finding] = field(default_factory=list)

    def may_be_lost(self, begin: datetime | None, end: datetime | None) -> bool:
        """Whether the records of something that ran from ``begin`` to ``end`` may be among the accepted losses."""
        gaps = (gap for loss in self.losses for gap in loss.gaps if not gap.files)
        return end is not None and any(gap.overlaps(begin, end + _SEALED_WITHIN) for gap in gaps)

    def was_away(self, deployment: Deployed) -> bool:
        """Whether a revision was made while its Helm release was not managed here."""
        periods, at = self.away.get(deployment.helm_release_key, ()), deployment.created
        return any(since <= at and (until is None or at <= until) for since, until in periods)

    def has_start(self, uid: str, clusters: Iterable[str]) -> bool:
        """Whether a promotion's start is recorded. If other clusters had the release, its key names the cluster."""
        keys = ("", *(f"clusters/{cluster}" for cluster in clusters))
        return uid in self.applied or any(identity(uid, AuditAction.APPLIED, key) in self.kept for key in keys)

    def account(self, helm_release: _HelmReleaseKey, revision: int, sequence: int, *, made_after: int) -> None:
        """Note the revision that record ``sequence`` names, and that was made after record ``made_after``.

        A lower one can be the newer one, because Helm's numbers begin again at 1 after an uninstall.
        """
        known = self.accounted.setdefault(helm_release, 0)
        if revision > known or (0 < revision < known and made_after > self.accounted_in[helm_release]):
            self.accounted[helm_release], self.accounted_in[helm_release] = revision, sequence
            del self.corrections[helm_release]


def compare(records: Sequence[AuditRecord], observed: ActualState) -> tuple[Finding, ...]:
    """All differences between the records of one stack and its actual state.

    Ignores everything from before the first record. If the first records are only in the archive, also ignores what
    had ended by then. Raises ValueError if a record does not say what was archived.
    """
    comparison = ChainComparison(observed)
    for record in records:
        comparison.add(record)
    return comparison.findings(observed)


class ChainComparison:
    """The same as ``compare``, one record at a time. It keeps only what is compared."""

    def __init__(self, observed: ActualState | None = None, tier: str | None = None) -> None:
        """Pass ``observed`` if it is known in advance: without promotions and changes in it, less is kept.

        With a ``tier``, Helm's storage is still compared everywhere, but no Promotion whose start names another tier.
        """
        self._tier = tier
        self.in_other_tiers: set[str] = set()
        """The UIDs of those promotions."""
        self._has_objects = observed is None or bool(observed.promotions or observed.changes)
        self._in_helm = {each.revision.promotion_uid for each in observed.deployed} if observed else set()
        self._recorded = _RecordedState()
        self._first_sequence = 0
        self.first_record_at: datetime | None = None
        self._link: AuditRecordSpec | None = None
        self._helm = ActualState()

    @property
    def has_records(self) -> bool:
        """Whether any record was added."""
        return self.first_record_at is not None

    @property
    def namespaces_in_use(self) -> frozenset[str]:
        """The namespaces in which something runs, according to the records."""
        return frozenset(namespace for namespace, _ in self._recorded.last)

    def add(self, record: AuditRecord) -> None:
        """Take in the next record of the chain."""
        spec = record.spec
        self._first_sequence = self._first_sequence or spec.sequence
        at = spec.instant
        self.first_record_at = min(self.first_record_at or at, at)
        if spec.action in LINK_ACTIONS:
            self._link = spec
        _note_record(self._recorded, record)
        if self._tier and spec.action is AuditAction.APPLIED:
            if Applied.of(spec).if_readable("tier") not in (None, self._tier):
                self.in_other_tiers.add(spec.subject.uid)
        elif self._has_objects and spec.action not in _NOT_IN_OBJECTS and spec.subject.uid not in self.in_other_tiers:
            entry = identity(spec.subject.uid, spec.action, spec.key)
            self._recorded.sealed[entry] = record.metadata.name, _lasting_part(spec)
        if not self._has_objects and spec.action is AuditAction.FINISHED and spec.subject.uid not in self._in_helm:
            self._recorded.applied.pop(spec.subject.uid, None)

    def forget_promotions(self) -> None:
        """Free the memory after ``findings``. Only ``namespaces_in_use`` and ``with_late`` can be asked then."""
        old, in_helm = self._recorded, {each.revision.promotion_uid for each in self._helm.deployed}
        applied = {uid: start for uid, start in old.applied.items() if uid in in_helm}
        started_at = {uid: at for uid, at in old.started_at.items() if uid in old.under_way}
        self._recorded = replace(old, applied=applied, started_at=started_at, sealed={})
        self.in_other_tiers.clear()

    def with_late(self, findings: Sequence[Finding], record: AuditRecord) -> tuple[Finding, ...]:
        """The ``findings`` after one more record, which may explain what an object or Helm's storage showed.

        Raises ValueError if its facts are absurd.
        """
        spec, settled, differences = record.spec, None, list[Finding]()
        if spec.action is AuditAction.APPLIED and spec.subject.uid in self._recorded.unstarted:
            settled = _without(spec.subject, spec.action, "")
        elif entry := self._recorded.unsealed.get(identity(spec.subject.uid, spec.action, spec.key)):
            settled = _without(entry.subject, entry.action, entry.key)
            differences += _differences(entry, record.metadata.name, _lasting_part(spec))
        _note_record(self._recorded, record)
        differences += (each for each in self._recorded.unreadable if each.record == record.metadata.name)
        remaining = [*(each for each in findings if each != settled), *differences]
        if not any(each.flaw in HELM_FLAWS for each in remaining):
            return tuple(remaining)
        # Helm's storage was read before this record, so what only this record names cannot be missed there.
        return (
            *_unrecorded(self._recorded, self._helm, self.first_record_at),
            *(each for each in _missing(self._recorded, self._helm) if each in remaining),
            *(each for each in remaining if each.flaw not in HELM_FLAWS),
        )

    def findings(self, observed: ActualState) -> tuple[Finding, ...]:
        """The differences, after the last record was added. Raises ValueError like ``compare``."""
        recorded, first_record_at = self._recorded, self.first_record_at
        self._helm = ActualState(observed.deployed, observed.namespaces)
        if first_record_at is None:
            return tuple(_unrecorded(recorded, observed, None))
        is_partial = self._first_sequence > 1 or bool(recorded.losses)
        first, link = first_record_at, link_of(self._link) if self._link and is_partial else None
        if link is not None:
            first, recorded.kept, recorded.begins_in_archive = link.began, link.identities, True
            removed = (each for place in observed.environments for each in place.status.removed_targets or ())
            for handover in (each for each in removed if each.removed_at < first_record_at):
                for kept in handover.kept_running or ():
                    periods = recorded.away.setdefault((handover.namespace, kept.helm_release), [])
                    periods.append((handover.removed_at, None))
        promotions = (each for each in observed.promotions if each.metadata.uid not in self.in_other_tiers)
        return (
            *recorded.unreadable,
            *_unrecorded(recorded, observed, first_record_at),
            *_missing(recorded, observed),
            *_objects(recorded, replace(observed, promotions=promotions), first_record_at, first),
        )


def _lasting_part(spec: AuditRecordSpec) -> str:
    """Return the record's author and unchanging facts as JSON, interned because many records have the same."""
    facts = Event.of(spec).dump()
    if names := _LASTING.get(spec.action):
        facts = {name: facts.get(name) for name in names}
    return sys.intern(to_json([spec.by, spec.groups, facts]).decode())


def _note_record(recorded: _RecordedState, record: AuditRecord) -> None:
    """Take in a record. A damaged one is a finding, and its other facts count, so that it hides no other finding."""
    recorded.losses = losses_after(record.spec, recorded.losses)
    try:
        _note_facts(recorded, record)
    except UnreadableRecordError as error:
        recorded.unreadable.append(Finding(Flaw.UNREADABLE, record.metadata.name, str(error)))
        with suppress(UnreadableRecordError):
            _note_facts(recorded, record.with_fields(spec=readable_part(record.spec)))


def _note_facts(recorded: _RecordedState, record: AuditRecord) -> None:
    spec = record.spec
    if spec.action is AuditAction.DRIFT_CORRECTED:
        _note_correction(recorded, DriftCorrected.of(spec))
    elif spec.action is AuditAction.RESTORED:
        for lost in Restored.of(spec).lost:
            recorded.last.pop((lost.namespace, lost.helm_release), None)
    elif spec.action is AuditAction.APPLIED:
        _note_start(recorded, record.metadata.name, Applied.of(spec))
    elif spec.action in _ENDED and spec.subject.kind == "Promotion":
        _note_end(recorded, record.metadata.name, Finished.at(spec) or PromotionEvent.of(spec))


def _note_correction(recorded: _RecordedState, revert: DriftCorrected) -> None:
    sequence = revert.record.sequence
    for component in revert.components:
        recorded.account((revert.namespace, component.helm_release), component.revision, sequence, made_after=sequence)
    if not revert.names_revisions:
        recorded.corrections.update(
            (namespace, name)
            for namespace, name in recorded.accounted
            if namespace == revert.namespace and name.startswith(f"{revert.application}-")
        )


def _note_start(recorded: _RecordedState, name: str, start: Applied) -> None:
    uid, namespace = start.record.subject.uid, start.namespace
    recorded.applied[uid] = _Start(name, short_digest(start.plan_digest or ""), start.record.sequence)
    recorded.started_at[uid] = start.record.instant
    # In an environment with several clusters, it can go on after it was verified in one of them.
    recorded.under_way[uid] = [(namespace, each.helm_release) for each in start.components]
    for removed in start.removes:
        recorded.last.pop((namespace, removed), None)
    for taken_back, since in start.handed_over_at.items():
        recorded.away.setdefault((namespace, taken_back), [(datetime.fromisoformat(since), None)])


def _note_end(recorded: _RecordedState, name: str, end: PromotionEvent) -> None:
    """Take in the end or the verification of a promotion. A success begins a handover, or ends one by deploying."""
    spec, phase = end.record, end.phase if isinstance(end, Finished) else None
    recorded.under_way.pop(spec.subject.uid, None)
    start = recorded.applied.get(spec.subject.uid)
    # A removal makes no revision.
    made_after = start.sequence if start is not None and end.action is not Action.REMOVE else 0
    for component in end.components:
        key = end.namespace, component.helm_release
        if end.adoption and component.state == "Deployed":
            recorded.adopted[key] = spec.instant
        recorded.account(key, component.revision, spec.sequence, made_after=made_after)
        if phase is not None:
            recorded.last[key] = name, phase, component.revision
        if phase in (None, Phase.SUCCEEDED) and (end.hands_over or key in recorded.away):
            at, periods = recorded.started_at.get(spec.subject.uid, spec.instant), recorded.away.get(key, [])
            if end.hands_over:
                recorded.last.pop(key, None)
            recorded.away[key] = [*periods, (at, None)] if end.hands_over else [(a, b or at) for a, b in periods]


def _unrecorded(recorded: _RecordedState, observed: ActualState, first_record_at: datetime | None) -> Iterator[Finding]:
    """Deployments without a record."""
    under_way = {helm_release for of_promotion in recorded.under_way.values() for helm_release in of_promotion}
    for deployment in observed.deployed:
        if (first_record_at is not None and deployment.created < first_record_at) or recorded.was_away(deployment):
            continue
        revision, location = (
            deployment.revision,
            f"{deployment.namespace}/{deployment.revision.helm_release} revision {deployment.revision.revision}",
        )
        start = recorded.applied.get(revision.promotion_uid)
        key = deployment.helm_release_key
        is_newer = (
            revision.revision - recorded.corrections[key] > recorded.accounted.get(key, 0) and key not in under_way
        )
        if not revision.promotion_uid:
            if (adopted_at := recorded.adopted.get(deployment.helm_release_key)) and deployment.created <= adopted_at:
                continue
            problem = "was not made by Lockflight"
        elif start is None and (
            recorded.has_start(revision.promotion_uid, [cluster_of(deployment.namespace)])
            or recorded.may_be_lost(deployment.created, deployment.created)
        ):
            continue
        elif start is None and (recorded.begins_in_archive or recorded.losses) and not is_newer:
            # A rollback copies the labels of its revision, whose promotion may have ended long ago.
            continue
        elif start is None:
            problem = f"names promotion {revision.promotion_uid}, which has no audit record"
        elif start.plan != revision.plan:
            problem = f"has plan {revision.plan}, but {start.record} recorded plan {start.plan}"
        elif is_newer:
            problem = f"is newer than the last recorded revision {recorded.accounted.get(key, 0)}"
        else:
            continue
        yield Finding(Flaw.DEPLOYMENT_WITHOUT_RECORD, start.record if start else "", f"{location} {problem}")


def _missing(recorded: _RecordedState, observed: ActualState) -> Iterator[Finding]:
    """Records of deployments that are missing in Helm's storage."""
    deployed = {
        (deployment.helm_release_key, deployment.revision.revision): deployment.revision.status
        for deployment in observed.deployed
    }
    for helm_release, (record, phase, revision) in recorded.last.items():
        if helm_release[0] not in observed.namespaces or phase is not Phase.SUCCEEDED:
            continue
        if recorded.accounted.get(helm_release, 0) > revision:
            continue
        status = deployed.get((helm_release, revision))
        is_replaced = any(other_release == helm_release and number > revision for other_release, number in deployed)
        if status is HelmStatus.DEPLOYED or (status is not None and is_replaced):
            continue
        problem = f"is {status.value}" if status else "is not in Helm's storage"
        message = f"{helm_release[0]}/{helm_release[1]} revision {revision} {problem}, but is recorded as deployed"
        yield Finding(Flaw.RECORD_WITHOUT_DEPLOYMENT, record, message)


def _objects(
    recorded: _RecordedState, observed: ActualState, first_record_at: datetime, first: datetime
) -> Iterator[Finding]:
    """Objects that differ from their records, or have decisions without a record."""
    for promotion in observed.promotions:
        if (promotion.status.finished_at or first_record_at) < first_record_at:
            continue
        is_deployed = promotion.status.deployed_at is not None and promotion.status.deployed_at >= first_record_at
        may_lack = recorded.may_be_lost(promotion.metadata.creation_timestamp, promotion.status.finished_at)
        if (
            is_deployed
            and not may_lack
            and not recorded.has_start(promotion.metadata.uid, (w.cluster for w in promotion.status.waves))
        ):
            recorded.unstarted.add(promotion.metadata.uid)
            yield _without(audit_subject(promotion), AuditAction.APPLIED, "")
        yield from _entries(recorded, promotion_entries(promotion), may_lack=may_lack)
    for change in observed.changes:
        created = change.metadata.creation_timestamp
        if (created is None or created >= first) and (ended_at(change) or first_record_at) >= first_record_at:
            yield from _entries(
                recorded, change_entries(change), may_lack=recorded.may_be_lost(created, ended_at(change))
            )


def _entries(recorded: _RecordedState, due: Iterable[AuditEntry], *, may_lack: bool) -> Iterator[Finding]:
    for entry in due:
        record = recorded.sealed.get(entry.id)
        if record is None and (may_lack or entry.is_among(recorded.kept)):
            continue
        if record is None:
            recorded.unsealed[entry.id] = entry
            yield _without(entry.subject, entry.action, entry.key)
        else:
            yield from _differences(entry, *record)


def _differences(entry: AuditEntry, record_name: str, lasting_part: str) -> Iterator[Finding]:
    by, groups, facts = json.loads(lasting_part)
    differing = [*(["by"] if by != entry.by else []), *(["groups"] if tuple(groups) != entry.groups else [])]
    actual = entry.says(Event).dump()
    names = _LASTING.get(entry.action) or sorted((facts.keys() | actual.keys()) - _PLACE - _ATTRIBUTION)
    differing += [name for name in names if not _is_same(name, facts.get(name), actual.get(name))]
    if differing:
        message = f"{entry.subject.kind} {entry.subject.name} differs from its record in {', '.join(differing)}"
        yield Finding(Flaw.OBJECT_DIFFERS, record_name, message)


def _is_same(name: str, recorded: Any, actual: Any) -> bool:
    if name != "relayedFrom" or recorded is None:
        return bool(recorded == actual)
    # The connector removes an old ticket to make room for a new one.
    is_removed = actual is None
    return is_removed or all(recorded.get(each) == actual.get(each) for each in _LASTING_OF_TICKET)


def _without(subject: AuditSubject, action: AuditAction, key: str) -> Finding:
    entry = f"{action.value} {key}".strip()
    return Finding(Flaw.DECISION_WITHOUT_RECORD, "", f"{subject.kind} {subject.name}: {entry} has no audit record")


# What the operator seals, so that auditors need not read Helm's storage, which consists of Secrets


MOST_FINDINGS: Final = 64
_MAX_TEXT: Final = 1024


@dataclass(frozen=True, slots=True)
class SealedComparison:
    """The operator's own comparison of a chain with Helm's storage, as it was sealed."""

    at: datetime
    up_to: int
    """Number of the last record that it covers."""
    namespaces: tuple[str, ...]
    findings: tuple[Finding, ...]
    unread: Mapping[str, str] = field(default_factory=dict)
    """The namespaces that the operator could not read, with the reason."""


def comparison_entry(
    stack: str, head: Head, observed: ActualState, findings: Sequence[Finding], now: datetime
) -> AuditEntry:
    """The audit entry for a comparison of the chain of ``stack`` up to ``head``."""
    unread = sorted(observed.unread.items())
    result = Compared(
        up_to=head,
        namespaces=tuple(sorted(observed.namespaces)),
        not_compared=tuple(NotCompared(namespace=name, problem=problem[:_MAX_TEXT]) for name, problem in unread),
        helm_releases=len({deployment.helm_release_key for deployment in observed.deployed}),
        revisions=len(observed.deployed),
        findings=tuple(replace(each, message=each.message[:_MAX_TEXT]) for each in findings[:MOST_FINDINGS]),
        more_findings=max(0, len(findings) - MOST_FINDINGS),
    )
    subject = AuditSubject(kind="Namespace", namespace="", name=stack, uid=f"stack-{stack}"[:64])
    present_facts = {key: value for key, value in result.dump().items() if value}
    return AuditEntry(AuditAction.COMPARED, subject, key=f"{now:%Y-%m-%dT%H:%M:%SZ}", facts=present_facts)


def last_comparison(records: Sequence[AuditRecord]) -> SealedComparison | None:
    """The last comparison that the operator sealed in a chain."""
    return next((_sealed(r.spec) for r in reversed(records) if r.spec.action is AuditAction.COMPARED), None)


def unrecorded_deployments(records: Iterable[AuditRecord], begin: datetime, end: datetime) -> tuple[Finding, ...]:
    """Deployments without a record that the operator found in [begin, end) or on the next day.

    Helm keeps only the last revisions of a release, so they need not be in its storage any more.
    """
    found = (
        finding
        for r in records
        if r.spec.action is AuditAction.COMPARED and begin <= r.spec.instant < end + timedelta(days=1)
        for finding in _sealed(r.spec).findings
        if finding.flaw is Flaw.DEPLOYMENT_WITHOUT_RECORD
    )
    return tuple(dict.fromkeys(found))


def _sealed(spec: AuditRecordSpec) -> SealedComparison:
    result = Compared.of(spec)
    up_to, unread = result.up_to, {each.namespace: each.problem for each in result.not_compared}
    return SealedComparison(spec.instant, up_to.sequence if up_to else 0, result.namespaces, result.findings, unread)


_HELM_ACTIONS: Final = (AuditAction.APPLIED, AuditAction.ROLLED_BACK, AuditAction.DRIFT_CORRECTED, *_ENDED)


def uses_helm(spec: AuditRecordSpec) -> bool:
    """Whether a record says that Helm was used. The end of a promotion does, as Helm may have worked since it began."""
    return spec.action in _HELM_ACTIONS and spec.subject.kind != "ChangeRequest"


@dataclass(slots=True)
class FirstDeployments:
    """When the first deployment to each namespace of another cluster began and ended, by the numbers of the records.

    Nobody but the operator can read Helm's storage there, so ``audit verify`` fails until it has compared that once.
    """

    _numbers: dict[tuple[str, AuditAction], int] = field(default_factory=dict)

    def add(self, spec: AuditRecordSpec) -> None:
        """Note a record of the chain, in any order."""
        if spec.action in (AuditAction.APPLIED, AuditAction.FINISHED):
            # Even a damaged one must not stop the chain. The comparison reports it.
            key = Event.of(spec).if_readable("namespace") or "", spec.action
            if cluster_of(key[0]):
                self._numbers[key] = min(spec.sequence, self._numbers.get(key, spec.sequence))

    def any_after(self, sequence: int) -> bool:
        """Whether one began or ended after the record with that number."""
        return any(number > sequence for number in self._numbers.values())
