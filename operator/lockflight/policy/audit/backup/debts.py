"""Rebuilds, during a restore, the changes that were carried out and not closed, so that what they owe is not lost.

For example, an emergency was deployed after the last backup, and still needs its ratification. The rebuilding starts
from the last audit record that describes the change, the archive's last copy, the backup, or the record of its start.
Later records are then replayed. People's decisions only come from records, each at its index, so that no new one takes
the place of a recorded one. Nothing from after the backup is signed, so such a change permits nothing (``DebtsOnly``).
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Final

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec, record_name
from lockflight.api.authorization import Authorization
from lockflight.api.change_records import FindingStatus, Review, SeenDecision, Submission
from lockflight.api.changerequest import (
    Approval,
    ChangePhase,
    ChangePlan,
    ChangeRequest,
    ChangeRequestSpec,
    ChangeRequestStatus,
    Observed,
    Use,
)
from lockflight.api.common import CREATOR_ANNOTATION, EDITORS_ANNOTATION, ChangeType, Meta, Schema
from lockflight.api.environment_rules import REVIEW
from lockflight.api.promotion import Action, Phase
from lockflight.api.restored import DebtsOnly
from lockflight.api.routine import Opening
from lockflight.policy.audit.backup.objects import ObjectKey
from lockflight.policy.audit.backup.proof import Trail
from lockflight.policy.audit.due_entries import activity_was_started, audit_subject, change_entries
from lockflight.policy.audit.events import (
    Applied,
    Began,
    ChangeEnded,
    Decided,
    Event,
    Finished,
    ListEntry,
    Measured,
    Unauthorized,
)
from lockflight.policy.audit.facts import UnreadableRecordError
from lockflight.policy.audit.retention.descriptions import read_description
from lockflight.policy.changes.bulk import qualified_name
from lockflight.policy.changes.debts import debt_title, open_debts
from lockflight.policy.changes.openings import with_opening
from lockflight.policy.changes.unauthorized import UnauthorizedWrite, new_record_spec

UNKNOWN_REASON: Final = "Not known: the hub was lost, and the archive has only the audit records of this change."
_STARTS: Final = (AuditAction.APPLIED, AuditAction.STARTED)
_SPEC_FACTS: Final = ("type", "title", "releases", "activity", "environments", "requested_by", "incident", "schedule")


@dataclass(slots=True)
class LaterChange:
    """The records from after the backup that are about one change."""

    key: ObjectKey
    uid: str
    records: list[AuditRecordSpec] = field(default_factory=list)
    """The change's own records, and the starts of the promotions that used it."""

    def of(self, *actions: AuditAction) -> list[AuditRecordSpec]:
        """Return the records with one of these actions, oldest first."""
        return sorted((each for each in self.records if each.action in actions), key=lambda each: each.at)

    @property
    def starts(self) -> list[Began]:
        """The records of the starts of its promotions, or of its activity, oldest first."""
        return [*filter(None, map(Began.at, self.of(*_STARTS)))]

    @property
    def is_closed(self) -> bool:
        """Whether it has been reviewed, and owes nothing."""
        return any(ChangeEnded.of(each).phase == ChangePhase.CLOSED for each in self.of(AuditAction.FINISHED))


def last_version(later: LaterChange, copy: tuple[ChangeRequest, datetime] | None) -> ChangeRequest | None:
    """The change as it last was after the backup. ``copy`` is the archive's last one, with its time."""
    for spec in reversed(later.of(AuditAction.DESCRIBED)):
        if copy is not None and copy[1].replace(microsecond=0) > spec.instant:
            break
        if (change := _described(spec)) is not None:
            return change
    return copy[0] if copy else None


def _described(spec: AuditRecordSpec) -> ChangeRequest | None:
    """Return the change in a Described record; None if that is unreadable, or had no room for what the change owes."""
    metadata = Meta(name=record_name(spec.stack, spec.sequence), namespace=spec.stack)
    try:
        description = read_description(AuditRecord(metadata=metadata, spec=spec))
    except UnreadableRecordError:
        return None
    is_whole = not {"debts", "usedBy", "findings"} & set(description.omitted)
    return description.change if is_whole and audit_subject(description.change) == spec.subject else None


def later_changes(trail: Trail) -> dict[str, LaterChange]:
    """By UID: the changes that were decided on or used after the backup."""
    found: dict[str, LaterChange] = {}
    for spec in trail.later:
        if spec.subject.kind == "ChangeRequest":
            uid, namespace, name = spec.subject.uid, spec.subject.namespace, spec.subject.name
        elif (start := Applied.at(spec)) and start.change:
            uid, (namespace, name) = start.change.uid, start.change_key
        else:
            continue
        found.setdefault(uid, LaterChange(("ChangeRequest", namespace, name), uid)).records.append(spec)
    return found


def was_carried_out(change: ChangeRequest | None, later: LaterChange) -> bool:
    """Whether anything has begun under the change, so that it may owe something. ``change`` is its last version."""
    had_begun = change and (change.status.used_by or change.spec.unauthorized or activity_was_started(change))
    return bool(had_begun or later.of(*_STARTS, AuditAction.UNAUTHORIZED))


def owed_by(change: ChangeRequest) -> list[str]:
    """What a change that was carried out owes, such as "Order of uat". Only emergencies list their review as a debt."""
    lacks_review = not change.status.review and not change.status.debts
    return [*map(debt_title, open_debts(change)), *([REVIEW] if lacks_review else [])]


def rebuild(
    later: LaterChange, signed: ChangeRequest | None, last: ChangeRequest | None, trail: Trail, since: datetime
) -> tuple[ChangeRequest, DebtsOnly]:
    """The change as it last was. ``signed`` is in the backup, which was made at ``since``, and ``last`` is newer.

    Raises ValueError, LookupError, and TypeError if the records are incomplete or absurd.
    """
    change = last or signed or _from_first_record(later)
    for start in later.starts:
        change = _with_start(change, start, later, since)
    change = _with_decisions(change, later, signed, trail, since)
    for spec in later.of(AuditAction.GUARD_OPENED, AuditAction.GUARD_CLOSED):
        change = _with_status(change, openings=with_opening(change, Event.of(spec).as_model(Opening)))
    uses = tuple(_with_result(use, change, trail) for use in change.status.used_by)
    # Pipelines act on the conditions, so they are left to the operator.
    change = _with_status(change, used_by=uses, phase=ChangePhase.REVIEW, in_use=True, conditions=(), outcome=None)
    change = change.with_fields(spec=change.spec.with_fields(revert_drift=None))
    deployed = [each for each in later.starts if isinstance(each, Applied) and each.release == change.spec.release]
    known = (signed.debts_only if signed else None) or DebtsOnly()
    debts_only = DebtsOnly(
        application=deployed[-1].application or None if deployed else known.application,
        release_digest=deployed[-1].release_digest if deployed else known.release_digest,
        reviews=len(change.status.review),
    )
    # ``with_fields`` checks nothing.
    return ChangeRequest.model_validate(change.dump()), debts_only


def _from_first_record(later: LaterChange) -> ChangeRequest:
    """Begin a change of which the archive has neither a description nor a copy. Its starts add the rest."""
    _, namespace, name = later.key
    if starts := later.starts:
        spec = {"reason": UNKNOWN_REASON, **_spec_in(starts[0])}
    else:
        rows = [*map(Unauthorized.of, later.of(AuditAction.UNAUTHORIZED))]
        rows[0].require("environment", "application")
        findings = [UnauthorizedWrite(each.object, each.what, each.changed_by or "") for each in rows]
        spec = new_record_spec(rows[0].environment, rows[0].application, findings)
    created = min(each.at for each in later.records)
    metadata = {"name": name, "namespace": namespace, "uid": later.uid, "creationTimestamp": created}
    return ChangeRequest.model_validate({"metadata": metadata, "spec": spec, "status": {}})


def _spec_in(start: Began) -> dict[str, Any]:
    """The fields of its spec that the record of a start has."""
    change = start.under
    spec = change.only(*_SPEC_FACTS)
    if change.release and not change.releases:
        spec["releaseRef"] = {"name": change.release}
    if change.type is ChangeType.STANDARD:
        patterns = [rule.name for rule in start.rules if rule.kind == "StandardChange"]
        spec["standardChangeRef"] = {"name": patterns[0]}
    is_back_out = start.authorization and start.authorization.back_out
    if isinstance(start, Applied) and start.action is Action.REMOVE and not is_back_out:
        spec |= start.only("action", "removal")
    return spec


def _with_start(change: ChangeRequest, start: Began, later: LaterChange, since: datetime) -> ChangeRequest:
    """The change after a deployment or an activity has begun under it, unless it shows that already."""
    status, spec, permit = change.status, start.record, start.authorization or Authorization()
    counted = None if permit.approvals is None else tuple(each.index for each in permit.approvals)
    if not isinstance(start, Applied):
        if activity_was_started(change):
            return change
        status = status.with_fields(counted_approvals=counted)
    elif any(use.promotion_uid == spec.subject.uid for use in status.used_by):
        return change
    else:
        is_uninstall = start.action is Action.REMOVE and not change.spec.removes
        use = Use(
            environment=qualified_name(spec.stack, start.environment) if change.spec.releases else start.environment,
            promotion_uid=spec.subject.uid,
            plan_digest=start.plan_digest or "",
            at=spec.instant,
            rollback=start.action is Action.ROLLBACK or is_uninstall or None,
            approvals=() if permit.back_out else counted,
            earlier_reviews=_reviews_before(spec, change, later, since) or None,
        )
        plans = status.plans if status.plan_digest == start.under.plan_digest else ()
        if all(plan.environment != use.environment for plan in plans):
            plans = (*plans, ChangePlan(environment=use.environment, digest=use.plan_digest))
        status = status.with_fields(used_by=(*status.used_by, use), plans=plans)
    recorded = start.under.only("plan_digest", "observed", "debts", "covers")
    return _as_edited(change, start).with_fields(status=ChangeRequestStatus.model_validate(status.dump() | recorded))


def _reviews_before(start: AuditRecordSpec, change: ChangeRequest, later: LaterChange, since: datetime) -> int:
    earlier = [each.index for each in change.status.observed_reviews if each.at <= since]
    earlier += (_index(each) for each in later.of(AuditAction.REVIEWED) if each.at <= start.at)
    return max(earlier, default=-1) + 1


def _index(spec: AuditRecordSpec) -> int:
    entry = ListEntry.of(spec)
    entry.require("index")
    return entry.index or 0


def _as_edited(change: ChangeRequest, start: Began) -> ChangeRequest:
    """The change with the authors and the generation that it had at this start."""
    meta, then, spec = change.metadata, start.under, change.spec
    then.require("generation")
    generation = max(meta.generation, then.generation or 0)
    stamps = {
        CREATOR_ANNOTATION: meta.creator or then.creator,
        EDITORS_ANNOTATION: "\n".join(sorted({*meta.editors, *then.editors})),
    }
    if generation > meta.generation:
        edited = {name: value for name, value in _spec_in(start).items() if name not in ("action", "removal")}
        spec = ChangeRequestSpec.model_validate(spec.dump() | edited)
    annotations = meta.annotations | {name: value for name, value in stamps.items() if value}
    return change.with_fields(metadata=meta.with_fields(annotations=annotations, generation=generation), spec=spec)


def _with_result(use: Use, change: ChangeRequest, trail: Trail) -> Use:
    """The use with what the records of its promotion say, and only with approvals that are on record."""
    if use.approvals is not None:
        use = use.with_fields(approvals=tuple(n for n in use.approvals if n < len(change.status.approvals)))
    for spec in trail.later_by_uid.get(use.promotion_uid, ()):
        phase = end.if_readable("phase") if (end := Finished.at(spec)) else None
        # With a key, the record is about one of several clusters.
        if phase == Phase.SUCCEEDED or (spec.action is AuditAction.VERIFIED and not spec.key):
            use = use.with_fields(finished=True)
        elif phase == Phase.REJECTED and use.finished:
            use = use.with_fields(rejected=True)
        elif phase == Phase.ROLLED_BACK and not use.rollback:
            use = use.with_fields(backed_out=True)
    results = (Measured.at(each) for each in trail.later if each.subject.uid == use.promotion_uid)
    return use.with_fields(unhealthy=True) if any(each and each.has_failed_watch for each in results) else use


def _with_decisions(
    change: ChangeRequest, later: LaterChange, signed: ChangeRequest | None, trail: Trail, since: datetime
) -> ChangeRequest:
    """The change with exactly the submissions, approvals, and reviews that are on record, and with all findings."""
    lists, before = _RecordedLists(later, signed, trail), change.status
    approvals, reviews = lists.entries("approvals", Approval), lists.entries("review", Review)
    findings = {n: Event.of(spec).as_model(FindingStatus) for n, spec in lists.records("findings").items()}
    findings |= dict(enumerate(before.findings))
    observed = {n: _as_observed(spec, approvals[n]) for n, spec in lists.records("approvals").items()}
    observed |= {each.index: each for each in before.observed if each.index < len(approvals)}
    seen = {n: SeenDecision(index=n, at=spec.instant) for n, spec in lists.records("review").items()}
    seen |= {each.index: each for each in before.observed_reviews if each.index < len(reviews)}
    debts = before.debts
    if len(approvals) < len(before.approvals) or len(reviews) < len(before.review):
        # A decision that has no record has to be made again. It is not known which debts it has settled.
        reopened = {"settled_by": None, "settled_at": None, "lapsed": None}
        debts = tuple(each.with_fields(**reopened) if (each.settled_at or since) > since else each for each in debts)
    # The plan can change after a start, and a ratification is for the one that was current then.
    starts = later.of(*_STARTS)
    newer = (approvals[n] for n, spec in lists.records("approvals").items() if not starts or spec.at > starts[-1].at)
    plans = [each.plan_digest for each in newer if each.plan_digest and each not in before.approvals]
    decisions: Sequence[Approval | Review] = (*approvals, *reviews)
    generation = max([change.metadata.generation, *(each.generation or 0 for each in decisions)])
    return _with_status(
        change.with_fields(metadata=change.metadata.with_fields(generation=generation)),
        submissions=lists.entries("submissions", Submission),
        approvals=approvals,
        observed=tuple(observed[n] for n in sorted(observed)),
        review=reviews,
        observed_reviews=tuple(seen[n] for n in sorted(seen)),
        findings=tuple(findings[n] for n in range(len(findings))),
        debts=debts,
        plan_digest=plans[-1] if plans else before.plan_digest,
    )


def _as_observed(spec: AuditRecordSpec, entry: Approval) -> Observed:
    delegation = "Missing" if Decided.of(spec).no_delegation_from else "Unchecked" if entry.deputy else None
    return Observed.model_validate({"index": _index(spec), "at": spec.at, "delegation": delegation})


@dataclass(frozen=True, slots=True)
class _RecordedLists:
    """The lists of a change that people write, according to the audit trail."""

    later: LaterChange
    signed: ChangeRequest | None
    trail: Trail

    def records(self, name: str) -> dict[int, AuditRecordSpec]:
        """By index: the records from after the backup."""
        return {_index(each): each for each in self.later.records if ListEntry.of(each).list == name}

    def entries[Row: Schema](self, name: str, model: type[Row]) -> tuple[Row, ...]:
        """Return a list's entries, from the signed backup and later records. Raises ValueError if one is missing."""
        rows = dict(self._proven(name)) | {n: _entry(model, spec) for n, spec in self.records(name).items()}
        if sorted(rows) != list(range(len(rows))):
            msg = f"the audit trail lacks some of its {name}"
            raise ValueError(msg)
        return tuple(rows[n] for n in range(len(rows)))

    def _proven(self, name: str) -> Iterator[tuple[int, Any]]:
        rows: Sequence[Schema] = getattr(self.signed.status, name) if self.signed else ()
        for entry in change_entries(self.signed) if self.signed else ():
            listed = entry.says(ListEntry)
            if listed.list == name and listed.index is not None and entry.id in self.trail.signed:
                if (problem := self.trail.why_unproven(entry)) is not None:
                    raise ValueError(problem)
                yield listed.index, rows[listed.index]


def _entry[Row: Schema](model: type[Row], spec: AuditRecordSpec) -> Row:
    """A person's entry, from its record."""
    said = Decided.of(spec)
    return (said | Decided(on_behalf_of=said.on_behalf_of or said.no_delegation_from)).as_model(model)


def _with_status(change: ChangeRequest, **fields: object) -> ChangeRequest:
    return change.with_fields(status=change.status.with_fields(**fields))
