"""Chains of audit records, made directly from entries."""

from datetime import datetime, timedelta
from typing import Any

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditSubject
from lockflight.policy.audit.chain import AuditEntry, genesis, head_of, next_record
from lockflight.workflow.audit.trail import record_manifest
from tests.unit.policy.builders import NOW, ROOT, STACK


def at(hour: float) -> datetime:
    return NOW + timedelta(hours=hour)


def about(name: str, action: str = "Started", kind: str = "Promotion", key: str = "", **facts: Any) -> AuditEntry:
    subject = AuditSubject(kind=kind, namespace=facts.pop("within", STACK), name=name, uid=f"uid-{name}")
    return AuditEntry(AuditAction(action), subject, key=key, by=facts.pop("by", None), facts=facts)


def chain(*entries: AuditEntry | str, stack: str = STACK) -> list[AuditRecord]:
    """Record number N is sealed ``at(N)``. A name stands for a record about that promotion."""
    head, records = genesis(stack), []
    for number, each in enumerate(entries, 1):
        spec = next_record(stack, head, about(each) if isinstance(each, str) else each, at(number))
        records.append(AuditRecord.model_validate(record_manifest(spec, ROOT)))
        head = head_of(spec)
    return records


def edited(record: AuditRecord) -> AuditRecord:
    return record.with_fields(spec=record.spec.with_fields(by="eve"))


def numbers(records: Any) -> list[int]:
    return [each.spec.sequence for each in records]


def flaws(findings: Any) -> list[str]:
    return [each.flaw.value for each in findings]
