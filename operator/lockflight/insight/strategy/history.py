"""The versions that the rules have had, from the audit trail."""

from collections.abc import Collection, Iterator, Sequence
from datetime import datetime, timedelta
from typing import Final

from lockflight.api.auditrecord import AuditAction, AuditRecord
from lockflight.insight.audit import rule_version, versions_that_took_effect
from lockflight.insight.documents.model import Block, Heading, table, text
from lockflight.insight.strategy.words import counted
from lockflight.policy.audit.chain import DELETED_RULE_KEY

_KINDS: Final = ("ChangeSystem", "Environment", "FreezeWindow", "ReleaseCalendar", "StandardChange")
_MAX_VERSIONS: Final = 100
_MAX_CHANGES: Final = 5
_MAX_CHANGE_LENGTH: Final = 100
_SECOND: Final = timedelta(seconds=1)

_Version = tuple[AuditRecord, AuditRecord | None]
"""With the record that has replaced it."""


def describe_history(
    records: Sequence[AuditRecord] | None, namespaces: Collection[str], now: datetime
) -> Iterator[Block]:
    """The versions of each rule of these namespaces that was edited or deleted, newest first."""
    yield Heading(text="History of versions")
    if records is None:
        yield text("The earlier versions are unknown, because the audit trail was not read.")
        return
    versions = sorted(_versions(records, namespaces, now), key=lambda each: (each[0].spec.at, each[0].spec.sequence))
    rows = [row for each in reversed(versions[-_MAX_VERSIONS:]) if (row := _row(*each, records, now))]
    if rows:
        yield text("These rules were edited or deleted. Edits that never took effect are left out.")
    yield table(
        ("Rule", "Version", "Written", "Approved by", "Approved on", "Changes"),
        rows,
        "The audit trail shows no edit that has taken effect.",
    )
    if earlier := len(versions[:-_MAX_VERSIONS]):
        yield text(f"The audit trail also has {counted(earlier, 'earlier version')}.")
    first = {each.spec.stack: each.spec for each in sorted(records, key=lambda each: -each.spec.sequence)}
    if pruned := [each.instant for each in first.values() if each.sequence > 1]:
        yield text(
            f"Versions and approvals from before {max(pruned):%Y-%m-%d} may be missing, because their records have "
            "moved to the archive."
        )


def _versions(records: Sequence[AuditRecord], namespaces: Collection[str], now: datetime) -> Iterator[_Version]:
    by_rule: dict[tuple[str, str, str], list[AuditRecord]] = {}
    for record in versions_that_took_effect(records, now):
        subject = record.spec.subject
        holds_train = subject.kind == "FreezeWindow" and "train" in (record.spec.facts.get("spec") or {})
        if subject.kind in _KINDS and subject.namespace in namespaces and not holds_train:
            by_rule.setdefault((subject.kind, subject.namespace, subject.name), []).append(record)
    for own in by_rule.values():
        if len(own) > 1 or own[0].spec.facts.get("generation") != 1:
            yield from zip(own, [*own[1:], None], strict=True)


def _row(
    record: AuditRecord, successor: AuditRecord | None, records: Sequence[AuditRecord], now: datetime
) -> tuple[object, ...] | None:
    spec = record.spec
    rule = f"{spec.subject.kind} {spec.subject.namespace}/{spec.subject.name}"
    if spec.key == DELETED_RULE_KEY:
        return rule, None, spec.instant, None, None, "It was deleted."
    # Its approvals count as they stood when it was replaced.
    until = now if successor is None else max(successor.spec.instant - _SECOND, spec.instant)
    version = rule_version(record, records, until)
    is_usable = version.is_in_force and (bool(version.approvers) or spec.subject.kind != "StandardChange")
    if not is_usable and version.took_effect is None:
        return None
    approvals = [
        each.spec.instant
        for each in records
        if each.spec.action is AuditAction.APPROVED
        and (each.spec.subject.uid, each.spec.facts.get("generation")) == (spec.subject.uid, version.generation)
        and each.spec.instant <= until
    ]
    approved_on = version.took_effect or max(approvals, default=None)
    changes = [_shortened(each) for each in version.changes[:_MAX_CHANGES]]
    changes += [f"and {more} more"] if (more := len(version.changes[_MAX_CHANGES:])) else []
    return (
        rule,
        version.generation,
        spec.instant,
        version.approvers or "nobody",
        approved_on if version.approvers else None,
        "; ".join(changes) or "It was new.",
    )


def _shortened(change: str) -> str:
    return change if len(change) <= _MAX_CHANGE_LENGTH else f"{change[: _MAX_CHANGE_LENGTH - 1]}…"
