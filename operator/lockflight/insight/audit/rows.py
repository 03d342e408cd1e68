"""Formats audit records, the changes and rules that they tell of, and their problems as rows and lines."""

from collections.abc import Iterator, Sequence
from datetime import tzinfo
from typing import Final

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.rejections import SignOffRejection
from lockflight.insight.approvals.ratifications import Ratifications
from lockflight.insight.audit.population import (
    RecordedChange,
    RecordedTicket,
    approvals_of_start,
    describe_approval,
    without_ticket,
)
from lockflight.insight.audit.rule_versions import RuleVersion
from lockflight.insight.rules.changed_rules import author_of
from lockflight.policy.approvals.ratifications import describe_decision
from lockflight.policy.approvals.standing_rejections import describe_accepted
from lockflight.policy.audit import events
from lockflight.policy.audit.chain import Finding
from lockflight.policy.audit.events import Applied, Decided, Said, Unreadable
from lockflight.policy.changes.account.course import edits_of, seen_in
from lockflight.policy.changes.account.decisions import decision_acts
from lockflight.policy.history.outcome import Outcome
from lockflight.policy.promotions.replaced_results import describe_replacement
from lockflight.policy.promotions.status_text import describe_bought
from lockflight.policy.supply_chain.scans.summary import describe_record, describe_reliance

POPULATION_HEADERS: Final = (
    "At", "Kind", "Environment", "Application", "What", "Change", "By", "Approved by", "Outcome", "Record",
)  # fmt: skip
SHEET_HEADERS: Final = ("Type", "What became of it", "During freeze", "Ratified by", "Completeness", "Ratification")
"""The last columns of a spreadsheet."""
RECORD_HEADERS: Final = ("At", "Action", "Subject", "By", "What", "Record")
RULE_HEADERS: Final = ("Kind", "Name", "Version", "Since", "Edited by", "Approved by", "State", "Record")


def _population_row(row: RecordedChange) -> tuple[str, ...]:
    """A change, as a row below ``POPULATION_HEADERS``."""
    spec = row.record.spec
    return (
        f"{row.at:%Y-%m-%d %H:%MZ}",
        row.kind.value,
        f"{spec.stack}/{row.environment}",
        row.application or "-",
        row.what,
        row.change or "-",
        _cell(row.who),
        _cell(row.approved_by),
        row.outcome or "-",
        row.record.metadata.name,
    )


def population_table(changes: Sequence[RecordedChange]) -> tuple[tuple[str, ...], list[tuple[str, ...]]]:
    """Headers and rows. The last columns are only there if there are tickets, clusters, or rollbacks."""
    headers, rows = _with_ticket_and_cluster(changes)
    if any(each.setbacks or (each.afterward and each.afterward.is_taken_back) for each in changes):
        headers += ("What became of it",)
        rows = [(*row, each.since_then(Outcome.describe) or "-") for row, each in zip(rows, changes, strict=True)]
    return headers, rows


def population_sheet(
    changes: Sequence[RecordedChange], ratifications: Ratifications, completeness: str
) -> tuple[tuple[str, ...], list[tuple[str, ...]]]:
    """Headers and rows for a spreadsheet, which has no other place than a column to say whether it is complete."""
    headers, rows = _with_ticket_and_cluster(changes)

    def more(change: RecordedChange) -> Iterator[object]:
        ratification = ratifications.of(change.change_uid)
        yield from (change.type, change.since_then(Outcome.explain), list(change.freezes))
        yield from (ratification and list(ratification.ratifiers), completeness, ratification and ratification.sentence)

    rows = [(*row, *map(_cell, more(change))) for row, change in zip(rows, changes, strict=True)]
    bought = [_cell(list(each.start.bought or ()) if each.start else None) for each in changes]
    if any(each != "-" for each in bought):
        return (*headers, *SHEET_HEADERS, "Bought from"), [(*r, each) for r, each in zip(rows, bought, strict=True)]
    return (*headers, *SHEET_HEADERS), rows


def _with_ticket_and_cluster(changes: Sequence[RecordedChange]) -> tuple[tuple[str, ...], list[tuple[str, ...]]]:
    headers: tuple[str, ...] = POPULATION_HEADERS
    rows = [_population_row(change) for change in changes]
    if any(change.ticket or change.needs_ticket for change in changes):
        headers += ("Ticket",)
        rows = [(*row, each.ticket.number if each.ticket else "-") for row, each in zip(rows, changes, strict=True)]
    if any(change.cluster for change in changes):
        headers += ("Cluster",)
        rows = [(*row, each.cluster or "-") for row, each in zip(rows, changes, strict=True)]
    return headers, rows


def describe_outcome(outcome: str) -> str:
    """The outcome of a change or of its review, to stand by itself on a page."""
    return _OUTCOMES.get(outcome, outcome[:1].upper() + outcome[1:])


_OUTCOMES: Final = {
    "RolledBack": "Rolled back",
    "Unhealthy": "Failed its watch period",
    "Unwatched": "Its watch period had no result",
}


def ticket_exceptions(
    changes: Sequence[RecordedChange], unused: Sequence[tuple[AuditRecord, RecordedTicket]]
) -> Iterator[str]:
    """Where the cluster and the change system do not match."""
    for change in without_ticket(changes):
        lacking = f"ticket {change.ticket.number} is not approved" if change.ticket else "there is no ticket"
        what = f"{change.application} {change.what} in {change.record.spec.stack}/{change.environment}"
        yield f"{change.kind.value} without an approved ticket: {what}; {lacking} ({change.record.metadata.name})"
    for record, ticket in unused:
        name = f"{record.spec.stack}/{record.spec.subject.name}"
        yield f"Approved ticket without a deployment: {ticket.number} of change {name} ({record.metadata.name})"


def record_row(record: AuditRecord, zone: tzinfo, ratifications: Ratifications | None = None) -> tuple[str, ...]:
    """One record, as a row below ``RECORD_HEADERS``, with its time in ``zone``."""
    spec, subject, seen = record.spec, record.spec.subject, seen_in(record.spec)
    return (
        seen.describe(zone) if seen.not_before else f"{spec.instant.astimezone(zone):%Y-%m-%d %H:%M:%S %Z}",
        (ratifications and ratifications.word_for(spec)) or spec.action.value,
        f"{subject.kind} {subject.name}",
        _who(record),
        _what(record),
        record.metadata.name,
    )


def edits_and_ends(change: ChangeRequest, records: Sequence[AuditRecordSpec], zone: tzinfo) -> Iterator[str]:
    """Yield a line for each edit or hold of a change, and for each decision on it that no longer stands."""
    ended = (each for each in decision_acts(change) if not all(end.is_use for end in each.ends))
    for act in sorted(
        (*ended, *edits_of(change, records)), key=lambda each: each.seen.at.timestamp() if each.seen else 0
    ):
        when = f" ({act.seen.describe(zone)})" if act.seen else ""
        said = act.comment if act.index is None else ""
        yield "; ".join(filter(None, (f"{describe_decision(act.what, act.who)}{when}", said, act.describe_ends(zone))))


def _who(record: AuditRecord) -> str:
    return author_of(record) or "operator"


def _what(record: AuditRecord) -> str:  # noqa: C901
    """Return what a record says, in one line for the list of records.

    Each type of event has its own few facts that tell it from others of its action. A damaged record shows its problem
    instead, so that it neither stops the list nor goes missing from it.
    """
    match event := events.read(record.spec):
        case Unreadable():
            return event.problem
        case Applied():
            how = "adopted as it runs in" if event.adoption else "to"
            return f"{event.release_text} {how} {event.environment}"
        case events.Finished() | events.ChangeEnded():
            return ": ".join(filter(None, (event.phase, event.message)))
        case events.Verified():
            results = (f"{each.name} {each.outcome}" for each in event.verification)
            return "adopted, without tests" if event.adoption else ", ".join(results)
        case events.RolledBack():
            return f"{event.way}: {event.why}"
        case events.Operated():
            return f"{event.object}: {event.what}" + (f" (by {event.changed_by})" if event.changed_by else "")
        case events.Started():
            return f"{event.title} in {_cell(event.environments)}"
        case events.DriftCorrected():
            return f"{event.application}: reverted to the release of {event.promotion}"
        case events.TicketUpdated():
            return f"{event.event}: ticket {event.number or event.key} in {event.system}"
        case events.Prepared():
            return ": ".join(filter(None, (event.helm_release, event.tool.artifact if event.tool else "")))
        case events.Measured():
            return f"{event.period} {event.state}: {event.message}"
        case events.EvidenceFailed():
            results = (f"{each.type} {each.replaced_by or 'Failed'}" for each in event.failures)
            return f"{event.release}: {', '.join(dict.fromkeys(results))}"
        case events.Scanned() | events.Waived():
            return describe_record(event)
        case events.SourceRead():
            return f"{event.release}: commit {event.reading.revision} of {event.reading.repository}"
        # One type stands for both the opening and the closing of the guard.
        case events.GuardChanged() if record.spec.action is AuditAction.GUARD_OPENED:
            return ": ".join(filter(None, (f"{event.namespace} from {event.since} until {event.until}", event.reason)))
        case events.GuardChanged():
            written = dict.fromkeys(each.object for each in event.writes)
            closed = f"closed {event.ended_at:%Y-%m-%dT%H:%M:%SZ}" if event.ended_at else "found closed"
            return f"{event.namespace}, {closed}: {', '.join(written) or 'no write was found'}"
        case events.TookEffect():
            return f"version {event.generation} replaces version {event.replaces}"
        case events.AdverseEventRecorded(adverse_event=adverse):
            lifted = f"lifted by {adverse.lifted_by}" if adverse.lifted_by else "lifted"
            states = [lifted] * adverse.lifted + list(map(_rejection, adverse.rejections or ()))
            return ", ".join([f"{event.release} in {_cell(adverse.environments)}: {adverse.event.type}", *states])
        case events.ReleaseRejected():
            return f"{event.release} in {event.environment}: change {event.change_name}"
        case events.Reviewed():
            accepted = f", accepts {_cell(event.accepts)}" if event.accepts else ""
            return f"{event.outcome}{accepted}{', asks to revert it' if event.revert_drift else ''}: {event.summary}"
        # This comes last, because it also matches more specific events, such as a review.
        case Said():
            return ": ".join(filter(None, (", ".join(_terms_of_entry(event)), event.comment)))
        case _:
            return event.comment or ""


def _terms_of_entry(entry: Said) -> Iterator[str]:
    if entry.role:
        yield f"as {entry.role}"
    if not isinstance(entry, Decided):
        return
    if entry.accepts_loss_of:
        yield f"accepts {describe_accepted(entry.accepts_loss_of)}"
    if entry.confirms is not None:
        yield f"confirms the condition of approval {', '.join(map(str, entry.confirms))}"
    if entry.takes_back is not None:
        yield f"takes back the condition of approval {', '.join(map(str, entry.takes_back))}"
    if entry.no_delegation_from is not None:
        yield f"not counted, because there was no delegation from {entry.no_delegation_from}"


def basis(applied: AuditRecord, ratifications: Ratifications | None) -> Iterator[str]:
    """Yield lines on what allowed a deployment: its plan, approvals, evidence, gates, and rules."""
    start = Applied.of(applied.spec)
    yield f"plan {start.plan_digest or 'not recorded'}, release {start.release_digest or start.release}"
    yield from _basis_in_decisions(start, ratifications or Ratifications([applied]))
    yield from (f"evidence {each.type}: {each.result} {each.url or ''}".rstrip() for each in start.evidence)
    yield from (f"evidence {each.type}: {each.result}, says {each.by}" for each in start.attested if not each.findings)
    yield from [f"bought software {describe_bought(start.bought)}"] if start.bought else ()
    yield from describe_reliance(start.scans) if start.scans else ()
    yield from map(describe_replacement, start.replaced_failures)
    yield from (f"gate {each.gate}: {each.outcome} {each.message}".rstrip() for each in start.verdicts)
    for rule in start.rules:
        yield f"rule {rule.kind} {rule.namespace}/{rule.name} generation {rule.generation}, {rule.digest}"


def _basis_in_decisions(start: Applied, ratifications: Ratifications) -> Iterator[str]:
    for index, entry in enumerate(start.under.approvals):
        word = ratifications.word(start.under.uid, entry, index, "Deferred" if entry.deferred else str(entry.decision))
        groups = f" [{', '.join(entry.groups)}]" if entry.groups else ""
        relayed = f", relayed from the ticket for {entry.on_behalf_of}" if entry.ticket else ""
        yield f"{describe_decision(word, str(entry.by))} as {entry.role}{groups}{relayed}"
    if counted := approvals_of_start(start):
        yield f"approvals that counted: {', '.join(map(describe_approval, counted))}"
    for each in (start.authorization and start.authorization.conditions) or ():
        end = f"taken back by {each.taken_back_by}" if each.taken_back_by else f"confirmed by {each.confirmed_by}"
        yield f"condition of {each.by} ({each.role}): {each.text}; {end}"


def rule_row(version: RuleVersion, zone: tzinfo) -> tuple[str, ...]:
    """A version of a rule, as a row below ``RULE_HEADERS``, with times in ``zone``.

    Its audit record is in the chain of its namespace, so the number is enough.
    """
    record = version.record
    return (
        record.spec.subject.kind,
        f"{record.spec.subject.namespace}/{record.spec.subject.name}",
        str(version.generation or "-"),
        f"{version.since.astimezone(zone):%Y-%m-%d %H:%M %Z}",
        _who(record),
        ", ".join(version.approvers) or "-",
        version.state,
        str(record.spec.sequence),
    )


def _rejection(rejection: SignOffRejection) -> str:
    """Who has rejected a sign-off, and who has ended that."""
    by, end = rejection.by, rejection.end
    if end is None:
        return f"by {by}"
    return f"by {by} (accepted by {end.by} in {end.change})" if end.change else f"by {by} (taken back)"


def _cell(value: object) -> str:
    if isinstance(value, list | tuple):
        return ", ".join(map(str, value)) or "-"
    return str(value) if value not in (None, "") else "-"


def describe_finding(finding: Finding) -> str:
    """A problem of the audit trail, as one line."""
    return ": ".join(filter(None, (finding.flaw.value, finding.record, finding.message)))


def finding_data(finding: Finding) -> dict[str, str]:
    """The same for programs."""
    return {"flaw": finding.flaw.value, "record": finding.record, "message": finding.message}
