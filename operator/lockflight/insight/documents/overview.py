"""The overview of a period for auditors: first the exceptions, then all changes."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from zoneinfo import ZoneInfo

from lockflight.api.auditrecord import AuditAction, AuditRecord
from lockflight.insight.audit import verify_chain
from lockflight.insight.documents.environment import period_text
from lockflight.insight.documents.model import Block, Document, Section, document, facts, section, table, text
from lockflight.insight.documents.rules import changed_rules
from lockflight.insight.population import (
    RecordedChange,
    RecordedKind,
    approvals_of_start,
    count_by_kind,
    decider,
    describe_approval,
    recorded_changes,
)
from lockflight.insight.views.audit import left
from lockflight.policy.audit.chain import Finding, Flaw


@dataclass(frozen=True, slots=True)
class Completeness:
    """Whether the records are shown to be complete."""

    statement: str
    findings: Sequence[Finding] = ()


@dataclass(frozen=True, slots=True)
class SharedRecords:
    """The records of the operator's namespace ``root``: company-wide rules, bulk changes, and admission policies."""

    root: str
    records: Sequence[AuditRecord]
    findings: Sequence[Finding]
    """Why they may be incomplete."""


def shared_records(
    chains: Mapping[str, Sequence[AuditRecord]], root: str, start: datetime, *, complete: bool = False
) -> SharedRecords:
    """The operator's own chain, verified for a period from ``start``. With ``complete``, the archive was also read."""
    chain = chains.get(root, ())
    if not chain:
        message = f"no audit record of {root} could be read, so it is unknown whether rules there were changed"
        return SharedRecords(root, (), (Finding(Flaw.NOT_COMPARED, "", message),))
    return SharedRecords(root, chain, (*verify_chain(root, chain, (), complete=complete), *left({root: chain}, start)))


def audit_overview(
    records: Iterable[AuditRecord],
    start: datetime,
    end: datetime,
    completeness: Completeness,
    zone: ZoneInfo,
    tier: str | None = None,
    shared: SharedRecords | None = None,
) -> Document:
    """The overview of [start, end) for all stacks whose records are given, and for what all stacks share."""
    of_stacks = sorted(records, key=_order)
    all_records = sorted((*of_stacks, *(shared.records if shared else ())), key=_order)
    in_period = [r for r in all_records if start <= r.spec.instant < end]
    rows = recorded_changes(of_stacks, start, end, tier)
    stacks = sorted({r.spec.stack for r in of_stacks})
    exceptions = _exceptions(in_period, rows, all_records)
    count = sum(len(rows_of_exception) for _, _, rows_of_exception in exceptions)
    return document(
        "Changes and exceptions",
        f"{f'Tier {tier}, ' if tier else ''}{period_text(start, end, zone)}; stacks: {', '.join(stacks) or 'none'}",
        section("Summary", _summary(rows, count, completeness, shared)),
        *(
            section(f"Exceptions: {title}", table(headers, rows_of_exception, ""))
            for title, headers, rows_of_exception in exceptions
            if rows_of_exception
        ),
        section("Exceptions", text("There were no exceptions in this period.")) if not count else None,
        section("Completeness", text(completeness.statement), _findings(completeness.findings)),
        section("All changes", _changes(rows)),
        rules_section(of_stacks, shared, start, end),
        zone=zone,
    )


def rules_section(
    records: Iterable[AuditRecord], shared: SharedRecords | None, start: datetime, end: datetime
) -> Section | None:
    """The rules that were changed in [start, end), of the stacks and of the whole company, and what may be missing."""
    all_records = [*records, *(shared.records if shared else ())]
    in_period = (r for r in all_records if start <= r.spec.instant < end)
    if shared is None or not shared.findings:
        return section("Changed rules", changed_rules(in_period, all_records))
    return section(
        "Changed rules",
        text(f"This list may lack company-wide rules: the records of {shared.root} are NOT shown to be complete."),
        _findings(shared.findings),
        changed_rules(in_period, all_records, "The records that could be read have no changed rules."),
    )


def _order(record: AuditRecord) -> tuple[str, str, int]:
    return record.spec.at, record.spec.stack, record.spec.sequence


def _summary(
    rows: Sequence[RecordedChange], exceptions: int, completeness: Completeness, shared: SharedRecords | None
) -> Block:
    deployments = [row for row in rows if row.kind is RecordedKind.DEPLOYMENT]
    return facts(
        ("Exceptions", exceptions),
        ("Changes", count_by_kind(rows)),
        *((f"Deployments under {kind} changes", sum(r.type == kind for r in deployments)) for kind in _TYPES),
        ("Records complete", "yes" if not completeness.findings else "not proven: see Completeness"),
        ("Company-wide rules complete", "not proven: see Changed rules" if shared and shared.findings else None),
    )


_TYPES = ("Standard", "Normal", "Emergency")
Exceptions = list[tuple[str, tuple[str, ...], list[tuple[object, ...]]]]


def _exceptions(
    in_period: Sequence[AuditRecord], rows: Sequence[RecordedChange], all_records: Sequence[AuditRecord]
) -> Exceptions:
    """By type of exception: a title, headers, and rows."""

    def of(*actions: AuditAction) -> list[AuditRecord]:
        return [record for record in in_period if record.spec.action in actions]

    return [
        (
            "unauthorized modifications",
            ("At", "Stack", "Environment", "Application", "What", "By", "Review", "Record"),
            [
                (r.record.spec.instant, r.record.spec.stack, r.environment, r.application, r.what, r.by, r.outcome,
                 r.record.metadata.name)
                for r in rows if r.kind is RecordedKind.BY_HAND
            ],
        ),
        (
            "emergency changes",
            ("At", "Stack", "Environment", "Application", "What", "Change", "Approved by", "Outcome", "Review"),
            [
                (r.record.spec.instant, r.record.spec.stack, r.place, r.application, r.what, r.change,
                 r.approvers, r.outcome, _review(r, all_records))
                for r in rows if r.type == "Emergency" and r.kind is not RecordedKind.BY_HAND
            ],
        ),
        (
            "freeze exceptions",
            ("At", "Freeze", "Change", "Environment", "Justification", "Approved by"),
            [
                (r.spec.instant, f"{r.spec.subject.namespace}/{r.spec.subject.name}", r.spec.facts.get("change"),
                 r.spec.facts.get("environment"), r.spec.facts.get("justification"),
                 _overridden_by(r, all_records))
                for r in of(AuditAction.OVERRIDDEN)
            ],
        ),
        (
            "temporary access",
            ("At", "Change", "Environment", "Level", "Who", "Until"),
            [
                (r.spec.instant, r.spec.subject.name, r.spec.facts.get("environment"), r.spec.facts.get("level"),
                 r.spec.facts.get("subjects"), r.spec.facts.get("until"))
                for r in of(AuditAction.ACCESS_GRANTED)
            ],
        ),
        (
            "failed deployments and rollbacks",
            ("At", "Stack", "Environment", "Application", "What", "Change", "Outcome"),
            [
                (r.record.spec.instant, r.record.spec.stack, place, r.application, r.what, r.change, outcome)
                for r in rows for place, outcome in _setbacks(r)
            ],
        ),
        (
            "reviewed by an approver of the same change",
            ("Change", "Stack", "Approved and reviewed by"),
            list(dict.fromkeys(_reviewed_by_approvers(in_period, all_records))),
        ),
        (
            "admission policies not enforced",
            ("At", "Object", "Problem"),
            [
                (r.spec.instant, r.spec.subject.name, r.spec.facts.get("problem"))
                for r in of(AuditAction.POLICY_TAMPERED)
            ],
        ),
    ]  # fmt: skip


def _setbacks(change: RecordedChange) -> Iterator[tuple[str, str]]:
    """Where it was a rollback or no healthy success, and how it ended there."""
    if change.went_wrong or change.kind is RecordedKind.ROLLBACK:
        yield change.place, change.outcome or "Rollback"
    for cluster in change.not_started:
        yield f"{change.environment} ({cluster})", f"{change.promotion_phase} before it started there"


def _overridden_by(override: AuditRecord, records: Sequence[AuditRecord]) -> list[str]:
    """Who let a promotion pass a freeze, by the record of its start: older records of overrides list all approvals."""
    spec = override.spec
    listed = spec.facts.get("approvals") or ()
    starts = [r.spec for r in records if r.spec.action is AuditAction.APPLIED and r.spec.subject.uid == spec.key]
    freeze = f"{spec.subject.namespace}/{spec.subject.name}"
    sealed = [
        approval
        for start in starts
        for passed in (start.facts.get("authorization") or {}).get("freezes") or ()
        for approval in approvals_of_start(start)
        if passed["freeze"] == freeze and approval["index"] in passed["overriddenBy"]
    ]
    if starts and not sealed:
        named = {(each.get("role"), each.get("by")) for each in listed}
        counted = (approval for start in starts for approval in approvals_of_start(start))
        listed = [each for each in counted if (each.get("role"), each.get("by")) in named]
    return list(dict.fromkeys(map(describe_approval, sealed or listed)))


def _review(row: RecordedChange, records: Iterable[AuditRecord]) -> str:
    """The last review of the row's change."""
    namespace, _, name = (row.change or "").rpartition("/")
    subject = namespace or row.record.spec.stack, name
    reviews = [
        f"{r.spec.facts.get('outcome')}, reviewed by {r.spec.by}"
        for r in records
        if r.spec.action is AuditAction.REVIEWED and (r.spec.subject.namespace, r.spec.subject.name) == subject
    ]
    return reviews[-1] if reviews else "not reviewed yet"


def _reviewed_by_approvers(
    in_period: Sequence[AuditRecord], all_records: Sequence[AuditRecord]
) -> Iterable[tuple[object, ...]]:
    """Changes whose reviewer's approval had counted for a start. A ratification is no such approval."""
    starts = [r.spec for r in all_records if r.spec.action in (AuditAction.APPLIED, AuditAction.STARTED)]
    counted = {
        ((start.facts.get("change") or start.facts).get("uid"), approval.get("by"), approval.get("onBehalfOf"))
        for start in starts
        for approval in approvals_of_start(start)
    }
    started = {(start.facts.get("change") or start.facts).get("uid") for start in starts}
    approved: dict[str, set[str]] = {}
    for spec in (record.spec for record in all_records if record.spec.action is AuditAction.APPROVED):
        uid = spec.subject.uid
        # The starts of a bulk change are in other chains, which may not have been read.
        if (uid, spec.by, spec.facts.get("onBehalfOf")) in counted or uid not in started:
            approved.setdefault(uid, set()).add(decider({**spec.facts, "by": spec.by}))
    for record in in_period:
        spec = record.spec
        approvers = approved.get(spec.subject.uid, ())
        if spec.action is AuditAction.REVIEWED and decider({**spec.facts, "by": spec.by}) in approvers:
            yield spec.subject.name, spec.stack, spec.by


def _findings(findings: Sequence[Finding]) -> Block | None:
    rows = [(finding.flaw.value, finding.record, finding.message) for finding in findings]
    return table(("Problem", "Record", "Details"), rows, "") if rows else None


def _changes(rows: Sequence[RecordedChange]) -> Block:
    cells = [
        (r.record.spec.instant, r.kind.value, r.record.spec.stack, r.place, r.application, r.what, r.change, r.by,
         r.approvers, r.outcome, r.record.metadata.name)
        for r in rows
    ]  # fmt: skip
    headers = (
        "At", "Kind", "Stack", "Environment", "Application", "What", "Change", "Started by", "Approved by", "Outcome",
        "Record",
    )  # fmt: skip
    return table(headers, cells, "There were no changes in this period.")
