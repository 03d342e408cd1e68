"""Builds the document that gives auditors an overview of a period: first the unusual events, then all changes.

It also says whether the audit records are shown to be complete, for the stacks and for the company-wide rules.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from zoneinfo import ZoneInfo

from lockflight.api.auditrecord import AuditRecord, AuditRecordSpec
from lockflight.api.common import ChangeType
from lockflight.insight.approvals.ratifications import Ratifications
from lockflight.insight.audit.chain_survey import ChainSurvey
from lockflight.insight.audit.exceptions import ExceptionList, find_exceptions
from lockflight.insight.audit.packs import verify_chain
from lockflight.insight.audit.population import RecordedChange, RecordedKind, count_by_kind, recorded_changes
from lockflight.insight.audit.queries import COMPARISON_HEADERS, Scope, left
from lockflight.insight.common.document import Block, Document, Section, document, facts, section, table, text
from lockflight.insight.rules.changed_rules import changed_rules
from lockflight.insight.rules.environment_history import period_text
from lockflight.policy.audit.chain import Finding, Flaw

_MAX_NAMED_STACKS = 10


@dataclass(frozen=True, slots=True)
class Completeness:
    """Whether the records are shown to be complete."""

    statement: str
    findings: Sequence[Finding] = ()
    headline: str = ""
    comparisons: Sequence[Sequence[str]] = ()
    """What was compared, as rows below ``COMPARISON_HEADERS``."""
    is_partial: bool = False
    """Whether a part of the period is not verified yet, even if there are no findings."""
    missing: Sequence[AuditRecordSpec] = ()
    """See ``Period.missing``."""

    @property
    def is_proven(self) -> bool:
        """Whether the whole period is verified."""
        return not self.findings and not self.is_partial


@dataclass(frozen=True, slots=True)
class SharedRecords:
    """The records of the operator's namespace ``root``: company-wide rules, bulk changes, and admission policies."""

    root: str
    records: Sequence[AuditRecord]
    findings: Sequence[Finding]
    """Why they may be incomplete."""


def shared_records(
    chains: Mapping[str, Sequence[AuditRecord]], root: str, start: datetime, *, survey: ChainSurvey | None
) -> SharedRecords:
    """The operator's own chain, verified for a period from ``start``.

    With a ``survey`` of it, ``chains`` need not have all its records.
    """
    chain = chains.get(root, ())
    if not chain:
        message = f"no audit record of {root} could be read, so it is unknown whether rules there were changed"
        return SharedRecords(root, (), (Finding(Flaw.NOT_COMPARED, "", message),))
    flaws = survey.flaws() if survey else verify_chain(root, chain, (), complete=False)
    return SharedRecords(root, chain, (*flaws, *left({root: chain}, start)))


def audit_overview(  # noqa: PLR0913
    records: Iterable[AuditRecord],
    start: datetime,
    end: datetime,
    completeness: Completeness,
    zone: ZoneInfo,
    tier: str | None = None,
    shared: SharedRecords | None = None,
) -> Document:
    """The overview of [start, end) for all stacks whose records are given, and for what all stacks share."""
    of_stacks, company_wide = list(records), shared.records if shared else ()
    changes = recorded_changes(of_stacks, start, end, tier, completeness.missing)
    ratifications = Ratifications([*of_stacks, *company_wide])
    exceptions = find_exceptions(Scope(start, end, tier), changes, of_stacks, company_wide, ratifications)
    stacks = sorted({record.spec.stack for record in of_stacks})
    named = ", ".join(stacks) if len(stacks) <= _MAX_NAMED_STACKS else f"{len(stacks)}, see Completeness"
    verdict = text(". ".join(filter(None, (completeness.headline, completeness.statement))))
    compared = table(COMPARISON_HEADERS, completeness.comparisons, "") if completeness.comparisons else None
    return document(
        "Changes and exceptions",
        f"{f'Tier {tier}' if tier else 'All tiers'}, {period_text(start, end, zone)}; stacks: {named or 'none'}",
        section("Summary", _summary(changes, exceptions, completeness, shared), verdict),
        *(
            section(f"Exceptions: {kind.title}", table(kind.headers, (entry.cells for entry in kind.entries), ""))
            for kind in exceptions
        ),
        section("Exceptions", text("There were no exceptions in this period.")) if not exceptions else None,
        section("Completeness", verdict, _findings(completeness.findings), compared),
        section("All changes", _changes(changes, ratifications, zone)),
        rules_section(of_stacks, shared, start, end),
        zone=zone,
        present=(
            "Exceptions: rejected, and later approved",
            "Exceptions: tickets that do not match",
            "Summary: Exceptions",
            "Summary: Rejected, and later approved",
            "Summary: Tickets that do not match",
            "Changed rules: Approved by",
            "Outcome",
            "Review",
            "Ratified by",
            "Notes",
            "Effect",
            "Deployments that were rolled back",
            "Records complete",
        ),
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


def _summary(
    changes: Sequence[RecordedChange],
    exceptions: Sequence[ExceptionList],
    completeness: Completeness,
    shared: SharedRecords | None,
) -> Block:
    """Return the figures at the top of the overview. Each counts a list further down, or a part of one."""
    deployments = [change for change in changes if change.kind is RecordedKind.DEPLOYMENT]
    by_type: list[tuple[str, object]] = []
    for kind in ChangeType:
        others = [each for each in changes if each.type == kind and each.kind is not RecordedKind.DEPLOYMENT]
        by_type.append((f"Deployments under {kind} changes", sum(each.type == kind for each in deployments)))
        by_type.append((f"Also under {kind} changes", count_by_kind(others) if others else None))
    unproven = completeness.headline or "not proven: see Completeness"
    return facts(
        ("Exceptions", sum(len(kind.entries) for kind in exceptions)),
        *((kind.title.capitalize(), _count(kind, changes)) for kind in exceptions),
        ("Changes", count_by_kind(changes)),
        *by_type,
        ("Deployments without a change", sum(each.change is None for each in deployments) or None),
        (
            "Deployments that were rolled back",
            sum(bool(d.afterward and d.afterward.is_rolled_back) for d in deployments),
        ),
        ("Records complete", "yes" if completeness.is_proven else unproven),
        ("Company-wide rules complete", "not proven: see Changed rules" if shared and shared.findings else None),
    )


def _count(exceptions: ExceptionList, changes: Sequence[RecordedChange]) -> int | str:
    """Return the number of exceptions. An emergency change is listed for each use, so both numbers are given."""
    if exceptions.key != "emergencies":
        return len(exceptions.entries)
    uses = [each for each in changes if each.type == ChangeType.EMERGENCY]
    distinct = len({each.change_uid or each.change_key for each in uses})
    if distinct == len(uses):
        return distinct
    return f"{len(uses)} uses of {distinct} {'change' if distinct == 1 else 'changes'}: {count_by_kind(uses)}"


def _findings(findings: Sequence[Finding]) -> Block | None:
    rows = [(finding.flaw.value, finding.record, finding.message) for finding in findings]
    return table(("Problem", "Record", "Details"), rows, "") if rows else None


def _changes(changes: Sequence[RecordedChange], ratifications: Ratifications, zone: ZoneInfo) -> Block:
    def notes(change: RecordedChange) -> Iterator[str]:
        if change.freezes:
            yield f"During freeze {', '.join(change.freezes)}"
        if ratification := ratifications.of(change.change_uid):
            yield ratification.sentence
        if since := change.since_then(lambda outcome: outcome.explain(zone)):
            yield since

    cells = [
        (each.at, each.kind.value, each.record.spec.stack, each.place, each.application, each.what, each.change,
         each.who, each.approved_by, each.outcome, each.record.metadata.name, each.type, ". ".join(notes(each)))
        for each in changes
    ]  # fmt: skip
    headers = (
        "At", "Kind", "Stack", "Environment", "Application", "What", "Change", "Started by", "Approved by", "Outcome",
        "Record", "Type", "Notes",
    )  # fmt: skip
    return table(headers, cells, "There were no changes in this period.")
