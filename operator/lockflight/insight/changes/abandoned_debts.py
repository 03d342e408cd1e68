"""Finds the changes that still had debts, such as a review, when their environment or their stack was deleted.

Emergencies and unauthorized changes have debts. Only audit records are read, so these are also found if the operator
was down when the changes were deleted.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec
from lockflight.api.common import ChangeType
from lockflight.policy.audit.events import Began, ChangeEnded, Event
from lockflight.policy.audit.rule_edits import DELETED_RULE_KEY


@dataclass(slots=True)
class OwingChange:
    """A change that is on record with debts, and not with their end."""

    uid: str
    name: str
    first: AuditRecordSpec
    """Its first start or finding."""
    environments: set[str] = field(default_factory=set)
    skipped: set[str] = field(default_factory=set)
    """The gates that it skipped. Only the record of its end would say which of them were made up for."""
    is_reviewed: bool = False


def abandoned_debts(records: Iterable[AuditRecord]) -> Iterator[tuple[AuditRecordSpec, OwingChange]]:
    """Yield each environment's deletion with each change that still had debts there. Chains must be in order."""
    owing: dict[str, OwingChange] = {}
    settled: set[str] = set()
    for spec in (record.spec for record in records):
        uid = spec.subject.uid
        if spec.action in (AuditAction.APPLIED, AuditAction.STARTED, AuditAction.UNAUTHORIZED):
            _add_debts(owing, spec)
        elif spec.action is AuditAction.REVIEWED and uid in owing:
            owing[uid].is_reviewed = True
        elif spec.action is AuditAction.FINISHED and uid in owing:
            if all(debt.settled_by for debt in ChangeEnded.of(spec).debts):
                settled.add(uid)
        elif (spec.subject.kind, spec.key) == ("Environment", DELETED_RULE_KEY):
            for each in [each for each in owing.values() if each.uid not in settled]:
                if each.first.stack == spec.stack and spec.subject.name in each.environments:
                    each.environments.remove(spec.subject.name)
                    yield spec, each


def _add_debts(owing: dict[str, OwingChange], spec: AuditRecordSpec) -> None:
    event, uid, name = Event.of(spec), spec.subject.uid, spec.subject.name
    if start := Began.at(spec):
        # A bulk change is in the operator's namespace, where it stays and goes on owing.
        if start.under.type is not ChangeType.EMERGENCY or "/" in (start.change_name or ""):
            return
        uid, name = start.under.uid, start.under.name
    each = owing.setdefault(uid, OwingChange(uid, name, spec))
    each.environments.update(event.environments or [event.environment])
    each.skipped.update(start.skipped if start else ())
