"""Builds an index of what a stack's audit trail says about its releases, which outlasts the deletion of their objects.

Gates read from it which promotions have started, what speaks against a release, and which versions have been used.
Before records leave the cluster, the record Archived (a "link") takes over what they have said. A record that cannot be
read counts as the worst that it may have said, for whatever it may be about.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial
from itertools import product
from operator import attrgetter
from typing import Any, Final

from lockflight.api.auditrecord import AuditAction, AuditRecordSpec
from lockflight.api.common import Schema, Tier, shortened
from lockflight.api.environment import HelmRevision, RemovedTarget
from lockflight.api.history import EventType, HistoryEvent
from lockflight.api.promotion import FAILED_PHASES, Action, Phase
from lockflight.api.release_record import (
    UNKNOWN,
    UNKNOWN_DIGEST,
    AdverseEvent,
    FailedContent,
    RecordedPromotion,
    UsedVersion,
)
from lockflight.policy.audit.events import (
    AdverseEventRecorded,
    Applied,
    Finished,
    Linked,
    Measured,
    Pruned,
    Restored,
)
from lockflight.policy.audit.facts import UnreadableRecordError, read_part, salvage

MAX_PROMOTIONS: Final = 32
"""How many are kept for each application and environment. Helm keeps ten revisions."""
MAX_LINKED: Final = 300
"""How many promotions, events, versions, and failures a record Archived takes, of each. It has to fit into etcd."""
_MAX_LINKED_COMMENT: Final = 128
_FROM_UAT: Final = (Tier.UAT, Tier.PRODUCTION)


@dataclass(frozen=True, slots=True)
class _Unreadable:
    """A record, or an entry of one, that cannot be read. What it still tells narrows what it concerns."""

    id: str
    sequence: int
    at: datetime
    problem: str
    told: Callable[[str], Any] = lambda _: None
    """Returns the field of a given name if that can still be read, and otherwise None."""

    def as_event(self, subject_uid: str = UNKNOWN) -> AdverseEvent:
        told = self.told
        at = told("at") or self.at
        return AdverseEvent(
            id=self.id,
            application=told("application") or UNKNOWN,
            release_digest=told("release_digest") or UNKNOWN_DIGEST,
            environments=(UNKNOWN,),
            in_production=True,
            source_uid=subject_uid,
            event=HistoryEvent(type=EventType.UNREADABLE, at=at, comment=self.problem),
            at=at,
        )

    def as_promotion(self, uid: str = "") -> RecordedPromotion:
        told = self.told
        return RecordedPromotion(
            promotion_uid=uid or told("promotion_uid") or self.id,
            **{name: told(name) or UNKNOWN for name in ("application", "environment", "release", "version")},
            release_digest=told("release_digest") or UNKNOWN_DIGEST,
            started_at=told("started_at") or self.at,
            sequence=self.sequence,
            clusters=(),
            unreadable=self.problem,
        )


class ReleaseRecords:
    """What the records of one chain say about its releases. They have to be added in their order."""

    def __init__(self, records: Iterable[AuditRecordSpec] = ()) -> None:
        self._promotions = defaultdict[tuple[str, str], dict[str, RecordedPromotion]](dict)
        """By application and environment, and then by UID."""
        self._targets: dict[str, tuple[str, str]] = {}
        """The application and the environment of each promotion, by its UID."""
        self._events = defaultdict[str, dict[str, AdverseEvent]](dict)
        """By application, and then by ID."""
        self._recorded_in: dict[tuple[str, str], int] = {}
        """By application and ID: the number of the last record of an event."""
        self._removing = defaultdict[str, list[tuple[str, RemovedTarget]]](list)
        """By UID, the removals that have not ended: the environment, and each place."""
        self._removals = defaultdict[str, dict[tuple[str, str], RemovedTarget]](dict)
        """By environment, and then by application and namespace."""
        self._versions = defaultdict[tuple[str, str], dict[str, tuple[UsedVersion, int]]](dict)
        """By application and version, and then by digest, each with the number of its last record."""
        self._failures: dict[str, tuple[FailedContent, int]] = {}
        """By subject, each with the number of the last record that tells of it."""
        self.problems: dict[int, str] = {}
        """By number, the records that cannot be read, and why."""
        for spec in records:
            self.add(spec)

    def promotions(self, application: str, environment: str) -> tuple[RecordedPromotion, ...]:
        """The latest promotions that have started on a target."""
        targets = dict.fromkeys(product((UNKNOWN, application), (UNKNOWN, environment)))
        return tuple(each for target in targets for each in self._promotions.get(target, {}).values())

    def applications(self, environment: str) -> list[str]:
        """Return the applications of which a promotion has started in the environment."""
        return sorted(name for name, place in self._promotions if place == environment and name != UNKNOWN)

    def removals(self, environment: str) -> tuple[RemovedTarget, ...]:
        """The last removal or handover of each application from each of its places, without revision numbers."""
        return tuple(self._removals.get(environment, {}).values())

    def adverse_events(self, application: str) -> Mapping[str, AdverseEvent]:
        """The events of all releases of the application, by ID."""
        own = self._events.get(application, {})
        return self._events[UNKNOWN] | own if self._events.get(UNKNOWN) else own

    def used_versions(self, application: str, version: str) -> tuple[UsedVersion, ...]:
        """The content that has reached UAT under this version. Only before version 0.4.0 could there be several."""
        return tuple(used for used, _ in self._versions.get((application, version), {}).values())

    def failed_content(self, subject: str) -> FailedContent | None:
        """Where the failed evidence of the release digest with this subject is on record."""
        return self._failures[subject][0] if subject in self._failures else None

    def add(self, spec: AuditRecordSpec) -> None:
        """Take in a record. One that cannot be read must not stop the chain."""
        try:
            self._add(spec)
        except UnreadableRecordError as error:
            self._assume_worst(spec, self._unreadable(spec, error))

    def _add(self, spec: AuditRecordSpec) -> None:
        """Take in a record. Each branch reads its facts before it changes what the worst case would not undo."""
        match spec.action:
            case AuditAction.ADVERSE_EVENT:
                self._add_event(AdverseEventRecorded.of(spec).adverse_event, spec.sequence)
            case AuditAction.APPLIED if Applied.of(spec).action is Action.REMOVE:
                self._add_removal(Applied.of(spec))
            case AuditAction.APPLIED:
                self._add_start(Applied.of(spec))
            case AuditAction.VERIFIED | AuditAction.FINISHED | AuditAction.MEASURED:
                self._add_result(spec)
            case AuditAction.ARCHIVED | AuditAction.IMPORTED:
                self._add_linked(Linked.of(spec))
            case AuditAction.EVIDENCE_FAILED:
                self._add_failure(FailedContent(subject=spec.subject.name, sequence=spec.sequence), spec.sequence)
            case AuditAction.PRUNED:
                self._add_pruned(Pruned.of(spec))
            case AuditAction.RESTORED:
                restore = Restored.of(spec)
                self._distrust_after(restore.signed_up_to)
                if restore.unknown_record:
                    self.add_unreadable(spec.sequence, spec.instant, f"audit record {restore.unknown_record} is lost")

    def _assume_worst(self, spec: AuditRecordSpec, unreadable: _Unreadable) -> None:
        uid = spec.subject.uid
        match spec.action:
            case AuditAction.ADVERSE_EVENT:
                told = AdverseEventRecorded.of(spec).still_tells
                self._add_event(replace(unreadable, told=told).as_event(uid), spec.sequence)
            case AuditAction.APPLIED if uid not in self._targets:
                if (start := Applied.of(spec)).if_readable("action") is not Action.REMOVE:
                    told = partial(salvage, start.dump(), model=RecordedPromotion)
                    self._add_promotion(replace(unreadable, told=told).as_promotion(uid))
            case AuditAction.VERIFIED | AuditAction.FINISHED | AuditAction.MEASURED:
                if spec.action is AuditAction.FINISHED:
                    self._end_removal(uid, has_succeeded=True)
                if uid in self._targets:
                    self._update(uid, failed=True)
            case AuditAction.ARCHIVED | AuditAction.IMPORTED:
                self.add_unreadable(spec.sequence, spec.instant, unreadable.problem)
            case AuditAction.RESTORED:
                self._distrust_after(0)

    def add_unreadable(self, sequence: int, at: datetime, problem: str) -> None:
        """Take in a record of which not even the action is known. It was written ``at`` that time, or before."""
        unreadable = _Unreadable(f"unreadable-{sequence}", sequence, at, problem)
        self._add_event(unreadable.as_event(), sequence)
        self._add_promotion(unreadable.as_promotion())

    def _read[M: Schema](self, model: type[M], entry: object, spec: AuditRecordSpec, index: int) -> M | _Unreadable:
        try:
            return read_part(model.model_validate, entry, spec)
        except UnreadableRecordError as error:
            return replace(self._unreadable(spec, error, index), told=partial(salvage, entry, model=model))

    def _unreadable(self, spec: AuditRecordSpec, error: UnreadableRecordError, index: int = 0) -> _Unreadable:
        self.problems.setdefault(spec.sequence, str(error))
        return _Unreadable(f"unreadable-{spec.sequence}-{index}", spec.sequence, spec.instant, str(error))

    def _distrust_after(self, sequence: int) -> None:
        """Keep only the restrictions of the records after ``sequence``.

        No backup signed them, so they prove nothing.
        """
        for promotion in self._all_promotions():
            is_later = max(promotion.sequence, promotion.verified_in) > sequence
            if is_later and promotion.left_changes and promotion.backed_out_at is None:
                self._update(promotion.promotion_uid, is_unproven=True)
            if promotion.sequence > sequence and promotion.reversible:
                self._update(promotion.promotion_uid, reversible=None)
            if promotion.sequence > sequence:
                self._update(promotion.promotion_uid, left_changes=True)
            if promotion.verified_in > sequence:
                self._update(promotion.promotion_uid, verified_at=None, verified_in=0, is_adoption=None)
        for (application, event_id), recorded_in in self._recorded_in.items():
            if recorded_in > sequence:
                events = self._events[application]
                events[event_id] = events[event_id].with_fields(lifted=False)
        for used, recorded_in in self._all_versions():
            if recorded_in > sequence:
                self._versions[used.application, used.version][used.digest] = used.with_fields(file=None), recorded_in

    def last_to_link(self) -> int | None:
        """The number of the last record up to which ``link`` leaves nothing out; None if that holds for all."""
        promotions = (each.sequence for each in self._all_promotions())
        versions = (recorded_in for _, recorded_in in self._all_versions())
        failures = (recorded_in for _, recorded_in in self._failures.values())
        numbers = (sorted(each) for each in (promotions, self._recorded_in.values(), versions, failures))
        return min((each[MAX_LINKED] - 1 for each in numbers if len(each) > MAX_LINKED), default=None)

    def link(self, up_to: int) -> dict[str, Any]:
        """Return what a link has to take over from the records up to ``up_to``; of too much, what restricts most."""
        return next(self.links(up_to), {})

    def links(self, up_to: int) -> Iterator[dict[str, Any]]:
        """Yield all that only the records up to ``up_to`` say, in parts that each fit into one link."""
        promotions = sorted(
            (each for each in self._all_promotions() if each.sequence <= up_to),
            key=lambda each: (each.reversible is False or each.unreadable is not None, each.started_at),
        )
        leaving = (key for key, recorded_in in self._recorded_in.items() if recorded_in <= up_to)
        events = sorted((self._events[application][event_id] for application, event_id in leaving), key=_importance)
        versions = [used for used, recorded_in in self._all_versions() if recorded_in <= up_to]
        linked: dict[str, Sequence[Schema]] = {
            "promotions": promotions,
            "events": [*map(_shortened, events)],
            "versions": versions,
            "failures": [failed for failed, recorded_in in self._failures.values() if recorded_in <= up_to],
        }
        while linked := {name: entries for name, entries in linked.items() if entries}:
            yield {name: [each.dump() for each in entries[-MAX_LINKED:]] for name, entries in linked.items()}
            linked = {name: entries[:-MAX_LINKED] for name, entries in linked.items()}

    def _all_versions(self) -> list[tuple[UsedVersion, int]]:
        return [each for by_digest in self._versions.values() for each in by_digest.values()]

    def _add_version(self, used: UsedVersion, sequence: int) -> None:
        by_digest = self._versions[used.application, used.version]
        known, _ = by_digest.get(used.digest, (used, 0))
        by_digest[used.digest] = used if used.file else known, sequence

    def _add_failure(self, failed: FailedContent, sequence: int) -> None:
        known = self.failed_content(failed.subject)
        # The evidence may have failed again while the link was being built, and then the later record stays.
        if known is None or known.sequence <= failed.sequence:
            self._failures[failed.subject] = failed, sequence

    def _add_pruned(self, event: Pruned) -> None:
        for entry in event.entries:
            pruned = entry.release
            if pruned is None or pruned.digest is None:
                continue
            if pruned.tier in _FROM_UAT:
                used = UsedVersion(
                    application=pruned.application,
                    version=pruned.version,
                    digest=pruned.digest,
                    release=entry.name,
                    file=entry.file,
                )
                self._add_version(used, event.record.sequence)
            elif pruned.is_last_build:
                self._forget_failed_tests(pruned.application, pruned.digest)

    def _forget_failed_tests(self, application: str, digest: str) -> None:
        """Drop a pruned build's routine failures. They only void approvals, of which it had none, and add up."""
        events = self._events[application]
        for event in [each for each in events.values() if each.release_digest == digest and each.is_routine]:
            del events[event.id], self._recorded_in[application, event.id]

    def _all_promotions(self) -> list[RecordedPromotion]:
        return [each for promotions in self._promotions.values() for each in promotions.values()]

    def _add_event(self, event: AdverseEvent, sequence: int) -> None:
        self._events[event.application][event.id] = event
        self._recorded_in[event.application, event.id] = sequence

    def _add_start(self, start: Applied) -> None:
        spec, uid = start.record, start.record.subject.uid
        start.require("application", "environment", "namespace", "release", "version", "release_digest")
        promotion = RecordedPromotion(
            promotion_uid=uid,
            application=start.application,
            environment=start.environment,
            release=start.release,
            version=start.version,
            release_digest=start.release_digest or UNKNOWN_DIGEST,
            started_at=spec.instant,
            sequence=spec.sequence,
            clusters=(start.cluster,),
            is_rollback=start.action is Action.ROLLBACK,
            is_adoption=start.adoption,
            reversible=start.reversible,
            change_type=start.change.type if start.change else None,
            release_type=start.origin.type if start.origin else None,
            release_created_at=start.origin.created_at if start.origin else None,
        )
        uses_version = start.tier in _FROM_UAT and start.action is Action.DEPLOY and not start.adoption
        if uid in self._targets:
            self._update(uid, clusters=(*self._promotion(uid).clusters, start.cluster))
            return
        self._add_promotion(promotion)
        if uses_version:
            used = UsedVersion(
                application=start.application,
                version=start.version,
                digest=promotion.release_digest,
                release=start.release,
            )
            self._add_version(used, spec.sequence)

    def _add_removal(self, start: Applied) -> None:
        start.require("environment", "namespace")
        if start.application and not (start.left_in or start.is_uninstall_rollback):
            kept = tuple(HelmRevision(helm_release=each.helm_release, revision=0) for each in start.components)
            removal = RemovedTarget(
                application=start.application,
                namespace=start.namespace,
                removed_at=start.record.instant,
                promotion_uid=start.record.subject.uid,
                kept_running=kept if start.hands_over else None,
            )
            self._removing[removal.promotion_uid].append((start.environment, removal))

    def _end_removal(self, uid: str, *, has_succeeded: bool) -> None:
        for environment, removal in self._removing.pop(uid, ()):
            if has_succeeded:
                self._removals[environment][removal.application, removal.namespace] = removal

    def _add_result(self, spec: AuditRecordSpec) -> None:
        uid = spec.subject.uid
        if uid not in self._targets and uid not in self._removing:
            return
        end, measured = Finished.at(spec), Measured.at(spec)
        phase = end.phase if end else None
        if end is not None:
            self._end_removal(uid, has_succeeded=phase is Phase.SUCCEEDED)
        if uid not in self._targets:
            return
        promotion, left_nothing = self._promotion(uid), end is not None and end.left_changes is False
        is_verified_everywhere = spec.action is AuditAction.VERIFIED and not spec.key
        if (is_verified_everywhere or phase is Phase.SUCCEEDED) and promotion.unreadable is None:
            self._update(uid, verified_at=spec.instant, verified_in=spec.sequence)
        # Version 0.2.0 did not count deleted failures for the risk, and a higher risk would void approvals.
        is_from_0_2_0 = promotion.reversible is None and promotion.unreadable is None
        if ((measured and measured.has_failed_watch) or phase in FAILED_PHASES) and not is_from_0_2_0:
            self._update(uid, failed=True)
        if left_nothing:
            self._update(uid, left_changes=False)
        if phase is Phase.ROLLED_BACK:
            self._update(uid, backed_out_at=spec.instant)

    def _add_linked(self, link: Linked) -> None:
        """Take in a record Archived or Imported, which from now on stands for the records that have left."""
        spec, sequence, releases = link.record, link.record.sequence, link.releases
        if releases is None:
            return
        releases.check()
        for index, entry in enumerate(releases.promotions):
            read = self._read(RecordedPromotion, entry, spec, index)
            promotion = read.as_promotion() if isinstance(read, _Unreadable) else read
            self._add_promotion(promotion.with_fields(sequence=sequence, verified_in=sequence))
        for index, entry in enumerate(releases.events):
            event = self._read(AdverseEvent, entry, spec, index)
            event = event.as_event() if isinstance(event, _Unreadable) else event
            known = self._events[event.application].get(event.id)
            # The event may have been lifted, or have returned, while the link was being built: the later one stays.
            if known is None or known.revision <= event.revision:
                self._add_event(event, sequence)
        for index, entry in enumerate(releases.versions):
            if not isinstance(used := self._read(UsedVersion, entry, spec, index), _Unreadable):
                self._add_version(used, sequence)
        for index, entry in enumerate(releases.failures):
            if isinstance(failed := self._read(FailedContent, entry, spec, index), _Unreadable):
                self._add_event(failed.as_event(), sequence)
            else:
                self._add_failure(failed, sequence)

    def _promotion(self, uid: str) -> RecordedPromotion:
        return self._promotions[self._targets[uid]][uid]

    def _add_promotion(self, promotion: RecordedPromotion) -> None:
        target = self._targets[promotion.promotion_uid] = promotion.application, promotion.environment
        promotions = self._promotions[target]
        promotions[promotion.promotion_uid] = promotion
        if len(promotions) > MAX_PROMOTIONS:
            in_order = sorted(promotions.values(), key=attrgetter("started_at"))
            oldest = next(each for each in in_order if not _is_last_barrier(each, in_order))
            del promotions[oldest.promotion_uid], self._targets[oldest.promotion_uid]

    def _update(self, uid: str, **fields: object) -> None:
        promotions = self._promotions[self._targets[uid]]
        promotions[uid] = promotions[uid].with_fields(**fields)


def _is_last_barrier(promotion: RecordedPromotion, in_order: Sequence[RecordedPromotion]) -> bool:
    """Whether it is the last irreversible or unreadable promotion, which no rollback may cross, however old."""
    if promotion.reversible is not False and not promotion.unreadable:
        return False
    irreversible = [each for each in in_order if each.reversible is False and each.left_changes]
    unreadable = [each for each in in_order if each.unreadable and each.left_changes]
    return promotion in (*irreversible[-1:], *unreadable[-1:])


def _importance(event: AdverseEvent) -> tuple[bool, bool, float]:
    return not event.lifted, not event.is_routine, event.at.timestamp() if event.at else 0


def _shortened(event: AdverseEvent) -> AdverseEvent:
    comment = event.event.comment and shortened(event.event.comment, _MAX_LINKED_COMMENT)
    return event.with_fields(event=event.event.with_fields(comment=comment)) if comment else event
