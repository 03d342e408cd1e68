"""The lasting record of each release digest and environment, worked out from the audit trail of one stack.

Deployments need no records of their own: those of their promotions say everything. What speaks against a release has
the record AdverseEvent. Before records leave the cluster, the record Archived takes over what they have said.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any, Final

from lockflight.api.address import cluster_of
from lockflight.api.auditrecord import AuditAction, AuditRecordSpec
from lockflight.api.history import EventType
from lockflight.api.promotion import Action, Phase
from lockflight.api.release_record import AdverseEvent, RecordedPromotion

MAX_PROMOTIONS: Final = 32
"""How many are kept for each application and environment. Helm keeps ten revisions."""
MAX_LINKED: Final = 300
"""How many promotions, and how many events, a record Archived takes over. It has to fit into etcd."""
_MAX_LINKED_COMMENT: Final = 128
_FAILED: Final = (Phase.FAILED, Phase.ROLLED_BACK)
_ROUTINE: Final = (EventType.FAILED, EventType.BACKED_OUT, EventType.ROLLED_BACK)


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
        for spec in records:
            self.add(spec)

    def promotions(self, application: str, environment: str) -> tuple[RecordedPromotion, ...]:
        """The latest promotions that have started on a target."""
        return tuple(self._promotions.get((application, environment), {}).values())

    def adverse_events(self, application: str) -> Mapping[str, AdverseEvent]:
        """The events of all releases of the application, by ID."""
        return self._events.get(application, {})

    def add(self, spec: AuditRecordSpec) -> None:
        """Take in a record. One that lacks facts proves nothing, and must not stop the chain."""
        with suppress(KeyError, TypeError, ValueError):
            match spec.action:
                case AuditAction.ADVERSE_EVENT:
                    self._add_event(AdverseEvent.model_validate(spec.facts["adverseEvent"]), spec.sequence)
                case AuditAction.APPLIED:
                    self._add_start(spec)
                case AuditAction.VERIFIED | AuditAction.FINISHED | AuditAction.MEASURED:
                    self._add_result(spec)
                case AuditAction.ARCHIVED | AuditAction.IMPORTED:
                    self._add_linked(spec.facts.get("releases", {}), spec.sequence)
                case AuditAction.RESTORED:
                    self._distrust_after(int(spec.facts["signedUpTo"]))

    def _distrust_after(self, sequence: int) -> None:
        """Keep only what restricts of the records after this one. No backup has signed them, so they prove nothing."""
        for promotion in self._all_promotions():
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

    def link(self, up_to: int) -> dict[str, Any]:
        """What only the records up to this number say, which leave the cluster. Of too much, what restricts most."""
        promotions = sorted(
            (each for each in self._all_promotions() if each.sequence <= up_to),
            key=lambda each: (each.reversible is False, each.started_at),
        )
        leaving = (key for key, recorded_in in self._recorded_in.items() if recorded_in <= up_to)
        events = sorted((self._events[application][event_id] for application, event_id in leaving), key=_importance)
        linked = {
            "promotions": [each.dump() for each in promotions[-MAX_LINKED:]],
            "events": [_shortened(each).dump() for each in events[-MAX_LINKED:]],
        }
        return {name: entries for name, entries in linked.items() if entries}

    def _all_promotions(self) -> list[RecordedPromotion]:
        return [each for promotions in self._promotions.values() for each in promotions.values()]

    def _add_event(self, event: AdverseEvent, sequence: int) -> None:
        self._events[event.application][event.id] = event
        self._recorded_in[event.application, event.id] = sequence

    def _add_start(self, spec: AuditRecordSpec) -> None:
        uid, facts = spec.subject.uid, spec.facts
        cluster = cluster_of(facts["namespace"])
        if uid in self._targets:
            self._update(uid, clusters=(*self._promotions[self._targets[uid]][uid].clusters, cluster))
        elif facts["action"] != Action.REMOVE:
            promotion = RecordedPromotion(
                promotion_uid=uid,
                application=facts["application"],
                environment=facts["environment"],
                release=facts["release"],
                version=facts["version"],
                release_digest=facts["releaseDigest"],
                started_at=spec.instant,
                sequence=spec.sequence,
                clusters=(cluster,),
                is_rollback=facts["action"] == Action.ROLLBACK,
                is_adoption=facts.get("adoption"),
                reversible=facts.get("reversible"),
            )
            self._add_promotion(promotion)

    def _add_result(self, spec: AuditRecordSpec) -> None:
        uid, facts = spec.subject.uid, spec.facts
        if uid not in self._targets:
            return
        is_verified_everywhere = spec.action is AuditAction.VERIFIED and not spec.key
        has_failed_watch = (facts.get("period"), facts.get("state")) == ("Watch", "Failed")
        if is_verified_everywhere or facts.get("phase") == Phase.SUCCEEDED:
            self._update(uid, verified_at=spec.instant, verified_in=spec.sequence)
        # Version 0.2.0 did not count deleted failures for the risk, and a higher risk would void approvals.
        is_from_0_2_0 = self._promotions[self._targets[uid]][uid].reversible is None
        if (has_failed_watch or facts.get("phase") in _FAILED) and not is_from_0_2_0:
            self._update(uid, failed=True)
        if facts.get("leftChanges") is False:
            self._update(uid, left_changes=False)

    def _add_linked(self, linked: Mapping[str, Any], sequence: int) -> None:
        """From now on, the record with this number stands for those that have left."""
        for promotion in map(RecordedPromotion.model_validate, linked.get("promotions", ())):
            self._add_promotion(promotion.with_fields(sequence=sequence, verified_in=sequence))
        for event in map(AdverseEvent.model_validate, linked.get("events", ())):
            known = self._events[event.application].get(event.id)
            # It may have been lifted, or have returned, while the link was worked out.
            if known is None or known.revision <= event.revision:
                self._add_event(event, sequence)

    def _add_promotion(self, promotion: RecordedPromotion) -> None:
        target = self._targets[promotion.promotion_uid] = promotion.application, promotion.environment
        promotions = self._promotions[target]
        promotions[promotion.promotion_uid] = promotion
        if len(promotions) > MAX_PROMOTIONS:
            in_order = sorted(promotions.values(), key=lambda each: each.started_at)
            # No rollback may cross the last irreversible one, however long ago that was.
            barrier = [each for each in in_order if each.reversible is False and each.left_changes][-1:]
            oldest = next(each for each in in_order if each not in barrier)
            del promotions[oldest.promotion_uid], self._targets[oldest.promotion_uid]

    def _update(self, uid: str, **fields: object) -> None:
        promotions = self._promotions[self._targets[uid]]
        promotions[uid] = promotions[uid].with_fields(**fields)


def _importance(event: AdverseEvent) -> tuple[bool, bool, float]:
    is_routine = event.event.type in _ROUTINE and not event.in_production
    return not event.lifted, not is_routine, event.at.timestamp() if event.at else 0


def _shortened(event: AdverseEvent) -> AdverseEvent:
    comment = event.event.comment
    if comment is None or len(comment) <= _MAX_LINKED_COMMENT:
        return event
    return event.with_fields(event=event.event.with_fields(comment=f"{comment[: _MAX_LINKED_COMMENT - 1]}…"))
