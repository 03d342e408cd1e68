"""Decides whether the audit records of a period are complete, and formats records, changes, and rules as rows.

Records are complete if their hash chain is unbroken, and they match the objects in the cluster and Helm's storage. If
the user may not read that storage, the last comparison that the operator sealed counts instead.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta, tzinfo
from typing import Any, Final

from lockflight.api.address import cluster_of
from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.rejections import SignOffRejection
from lockflight.insight.approvals.ratifications import Ratifications
from lockflight.insight.audit.chain_survey import ChainSurvey
from lockflight.insight.audit.packs import RuleVersion
from lockflight.insight.audit.population import (
    RecordedChange,
    RecordedTicket,
    approvals_of_start,
    count_by_kind,
    describe_approval,
    without_ticket,
)
from lockflight.insight.rules.changed_rules import author_of
from lockflight.insight.rules.environment_history import period_text
from lockflight.policy.approvals.ratifications import describe_decision
from lockflight.policy.approvals.standing_rejections import describe_accepted
from lockflight.policy.audit import events
from lockflight.policy.audit.chain import Finding, Flaw
from lockflight.policy.audit.events import Applied, Decided, RulesChanged, Said, Unreadable
from lockflight.policy.audit.losses import Gap, describe_losses, losses_in, unaccepted
from lockflight.policy.audit.record_comparison import ALL, ActualState, SealedComparison, unrecorded_deployments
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
COMPARISON_HEADERS: Final = ("Stack", "Records", "Last record", "Hash", "Compared with Helm's storage", "Not compared")
RECORD_HEADERS: Final = ("At", "Action", "Subject", "By", "What", "Record")
RULE_HEADERS: Final = ("Kind", "Name", "Version", "Since", "Edited by", "Approved by", "State", "Record")


@dataclass(frozen=True, slots=True)
class Scope:
    """What an auditor asks about: the changes in [begin, end)."""

    begin: datetime
    end: datetime
    tier: str | None = None
    """None: all."""
    stacks: tuple[str, ...] = ()
    """Empty: all."""

    @classmethod
    def of(cls, data: Mapping[str, Any]) -> Scope:
        """The period and tier in the manifest of a pack. Raises ValueError, KeyError, or TypeError."""
        return cls(datetime.fromisoformat(data["from"]), datetime.fromisoformat(data["to"]), data.get("tier"))

    def data(self) -> dict[str, Any]:
        """The scope for programs."""
        begin, end = (f"{instant.astimezone(UTC):%Y-%m-%dT%H:%M:%SZ}" for instant in (self.begin, self.end))
        return {"from": begin, "to": end, "tier": self.tier, "stacks": list(self.stacks)}


@dataclass(frozen=True, slots=True)
class Assurance:
    """Whether a list of changes is complete, in the words that the page, its downloads, and the commands share."""

    verdict: str
    explanation: str
    problems: tuple[Finding, ...] = ()
    """The faults that were found. What could not be compared is no fault."""
    until: str = ""
    """The time with which the verdict ends."""

    @property
    def headline(self) -> str:
        """The whole verdict."""
        return f"{self.verdict} {self.until}".strip()


@dataclass(frozen=True, slots=True)
class Checked:
    """The audit chain of a stack, and its problems."""

    stack: str
    records: tuple[AuditRecord, ...]
    """With a ``survey``, only those that were needed."""
    findings: tuple[Finding, ...]
    sealed: SealedComparison | None = None
    """The operator's recorded comparison with Helm's storage. It is set if the user could not read all storage."""
    namespaces: frozenset[str] = frozenset()
    """The namespaces whose Helm storage was compared with the chain, by the user or by the operator."""
    pending: tuple[str, ...] = ()
    """In a new stack: the namespaces that nobody has compared, because the operator has not had the time."""
    survey: ChainSurvey | None = field(default=None, compare=False, repr=False)

    @property
    def whole(self) -> ChainSurvey:
        """The survey of the whole chain, including the records that were not kept."""
        return self.survey or ChainSurvey.of(self.stack, self.records)


@dataclass(frozen=True, slots=True)
class Observed:
    """What the records of a stack are compared with."""

    state: ActualState
    problems: Sequence[Finding] = ()
    """What could not be read of the objects."""


@dataclass(frozen=True, slots=True)
class Period:
    """The records of the chosen stacks, and whether they are complete."""

    records: tuple[AuditRecord, ...]
    checked: tuple[Checked, ...]
    findings: tuple[Finding, ...]
    verified_up_to: datetime | None = None
    """Up to when the list of changes is complete; None if that is not shown for any part of the period."""
    missing: Sequence[AuditRecordSpec] = ()
    """Stand-ins for the records that the chains lack, or that cannot be parsed."""


def check_survey(
    survey: ChainSurvey,
    records: Sequence[AuditRecord],
    observed: Observed | None,
    *,
    ended: datetime | None = None,
    due: datetime | None = None,
) -> Checked:
    """Verify a chain, of which only ``records`` were kept, and compare it with what was ``observed``, if anything.

    Where the user could not read Helm's storage, the operator's recorded comparison counts. Deployments need no
    comparison if they came after ``ended``, the end of a past period, or after ``due``, as the operator compares them
    soon. In a stack that is newer than ``due``, namespaces that were never compared are ``pending``, not findings.
    """
    stack, findings = survey.stack, list(survey.flaws())
    if observed is None:
        return Checked(stack, tuple(records), tuple(findings), survey=survey)
    state, sealed = observed.state, survey.sealed
    # This reads the objects, so their problems are known afterwards.
    differences = survey.differences(state)
    findings += observed.problems
    unread = _unread(survey, state)
    pending = _never_compared(unread, sealed) if due is not None and _began_after(survey, state, due) else ()
    if unread:
        expected = [name for name in unread if name not in pending]
        findings += _sealed_findings(survey, state, expected, ended, due)
    findings += differences
    compared = state.namespaces | set(sealed.namespaces if sealed and unread else ())
    if not compared and not unread and survey.namespaces_in_use:
        text = f"no namespace belongs to {stack}, so nothing was compared with Helm's storage"
        findings.append(Finding(Flaw.NOT_COMPARED, "", text))
    # The user's comparison and the operator's may have the same findings.
    distinct = tuple(dict.fromkeys(findings))
    return Checked(stack, tuple(records), distinct, sealed if unread else None, compared, pending, survey)


def _began_after(survey: ChainSurvey, state: ActualState, instant: datetime) -> bool:
    """Whether the stack is newer than ``instant``. One whose records were deleted has a new chain but old objects."""
    if survey.first is None or survey.first.spec.sequence != 1 or (survey.earliest or instant) < instant:
        return False
    times = (each.metadata.creation_timestamp for objects in (state.promotions, state.changes) for each in objects)
    return all(time is not None and time >= instant for time in times)


def _never_compared(unread: Sequence[str], sealed: SealedComparison | None) -> tuple[str, ...]:
    attempted = (ALL, *sealed.namespaces, *sealed.unread) if sealed else ()
    return tuple(name for name in unread if name not in attempted)


def describe_not_compared(namespaces: Sequence[str]) -> str:
    """Says that these namespaces await their first comparison."""
    names = ", ".join(filter(None, namespaces)) or "the stack's namespaces"
    return (
        f"Helm's storage in {names} was not compared yet: the operator does so an hour after a deployment, "
        "and every day"
    )


def _unread(survey: ChainSurvey, state: ActualState) -> Sequence[str]:
    """The namespaces whose Helm storage the user could not read. Those of other clusters never can be."""
    sealed = survey.sealed
    known = (*sealed.namespaces, *sealed.unread) if sealed else survey.namespaces_in_use
    return sorted({*state.unread, *(name for name in known if cluster_of(name))})


def _sealed_findings(
    survey: ChainSurvey,
    state: ActualState,
    unread: Sequence[str],
    ended: datetime | None,
    due: datetime | None,
) -> Iterator[Finding]:
    """What the operator found in the storage that the user could not read, and what it did not compare either."""

    def missing(problem: str, record: str = "") -> Finding:
        return Finding(Flaw.NOT_COMPARED, record, problem)

    sealed = survey.sealed
    if sealed is None:
        if unread:
            yield missing(describe_not_compared(unread))
        return
    compared_at = f"{sealed.at:%Y-%m-%d %H:%M} UTC"
    for name in sealed.unread if ALL in unread else unread:
        if name in sealed.unread:
            yield missing(f"the operator could not read Helm's storage in {name}: {sealed.unread[name]}")
        elif name not in sealed.namespaces:
            yield missing(f"{name} was not in the stack yet when the operator last compared ({compared_at}): {_LATER}")
    yield from sealed.findings
    limit = min(filter(None, (ended, due)), default=None)
    not_compared = (each for each in survey.helm_actions if each.namespace not in state.namespaces)
    later_actions = [each for each in not_compared if limit is None or each.at < limit]
    if later_actions:
        # A comparison leaves out the newest actions, so these may be older than it.
        end = min(sealed.at, *(each.at for each in later_actions))
        # Only commands without a period give ``due``.
        shorter = f", or end the period before it, with --to {end:%Y-%m-%dT%H:%M:%SZ}" if due is None else ""
        yield missing(
            f"is newer than the operator's last comparison with Helm's storage ({compared_at}): try again in an hour"
            f"{shorter}",
            later_actions[0].record,
        )
    elif ended is not None and sealed.at < ended:
        yield missing(
            f"the operator's last comparison with Helm's storage ({compared_at}) was before the period ended: {_LATER}"
        )


_LATER: Final = "it compares every day, so try again tomorrow"


def period(
    chains: Mapping[str, Sequence[AuditRecord]],
    checked: Sequence[Checked],
    begin: datetime,
    end: datetime,
    unreadable: Sequence[Finding],
) -> Period:
    """The records of the chosen stacks for [begin, end), and everything that makes them incomplete."""
    # In the order in which they were found. The last comparison may repeat only the later ones.
    unrecorded = dict.fromkeys(each for chain in chains.values() for each in unrecorded_deployments(chain, begin, end))
    findings = [
        *unreadable,
        *(finding for result in checked for finding in result.findings if finding not in unrecorded),
        *unrecorded,
        *left(chains, begin, end),
    ]
    records = tuple(record for chain in chains.values() for record in chain)
    found = Period(records, tuple(checked), tuple(dict.fromkeys(findings)))
    limit = min([end, *compared_up_to(found)])
    return replace(found, verified_up_to=limit) if begin < limit and not findings else found


def compared_up_to(checked_period: Period) -> Iterator[datetime]:
    """The times from which on the operator's comparisons say nothing, for the stacks that rely on them."""
    for checked in checked_period.checked:
        if checked.sealed is not None:
            yield checked.sealed.at
            yield from (each.at for each in checked.whole.helm_actions)


def left(
    chains: Mapping[str, Sequence[AuditRecord]], since: datetime | None = None, end: datetime | None = None
) -> list[Finding]:
    """Return findings for the records of a period that are missing: those only in the archive, and accepted losses."""
    findings: list[Finding] = []
    for stack, chain in ((stack, chain) for stack, chain in chains.items() if chain):
        first, losses = chain[0], losses_in(chain, stack)
        if unaccepted(Gap(1, first.spec.sequence - 1), losses) and (since is None or since < first.spec.instant):
            message = f"what was sealed before it ({first.spec.at}) is in the archive: give it, --archive"
            findings.append(Finding(Flaw.NOT_COMPARED, first.metadata.name, message))
        findings += (Finding(Flaw.GAP, "", text) for text in describe_losses(stack, losses, since, end))
    return findings


def population_row(row: RecordedChange) -> tuple[str, ...]:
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
    rows = [population_row(change) for change in changes]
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


def assurance(checked_period: Period, begin: datetime, end: datetime, zone: tzinfo = UTC) -> Assurance:
    """Whether the list of changes is complete, and why."""
    findings, up_to = checked_period.findings, checked_period.verified_up_to
    if problems := tuple(finding for finding in findings if finding.flaw is not Flaw.NOT_COMPARED):
        headline = f"Not verified: {len(problems)} problem{'s' if len(problems) > 1 else ''}"
        may_be_new = all(each.flaw is Flaw.DECISION_WITHOUT_RECORD for each in problems)
        again = " A decision that was made a moment ago has no record yet: try again." if may_be_new else ""
        return Assurance(headline, f"The list is NOT shown to be complete.{again}", problems)
    if up_to is None:
        cause = findings[0].message if findings else "nothing in this period has been compared with Helm's storage yet"
        return Assurance("Not verified", f"No fault was found, but the list is NOT shown to be complete: {cause}.")
    proof = "the records have no gap and no edit, and every Helm revision has its record."
    if up_to >= end:
        return Assurance("Verified for the whole period", f"Complete: {proof}")
    local, last = up_to.astimezone(zone), (end - timedelta(seconds=1)).astimezone(zone)
    year = f" {local.year}" if begin.astimezone(zone).year != last.year else ""
    return Assurance(
        "Verified up to",
        f"Complete{' until then' if findings else ''}: {proof} What comes later is listed, but not verified yet: "
        "Lockflight compares it with Helm's storage an hour after a deployment, and every day.",
        until=f"{local:%a} {local.day} {local:%b}{year}, {local:%H:%M %Z}",
    )


def statement(
    rows: Sequence[RecordedChange],
    checked_period: Period,
    begin: datetime,
    end: datetime,
    tier: str | None,
    zone: tzinfo = UTC,
) -> str:
    """Return the ``assurance`` as text for a terminal, with everything that was compared."""
    subject = f"{count_by_kind(rows)} {period_text(begin, end, zone)}" + (f" in tier {tier}" if tier else "")
    surveys = (each.whole for each in checked_period.checked)
    chains = "; ".join(
        f"{each.stack}: {each.count} records up to {each.last.metadata.name} with hash {each.last.spec.hash}"
        for each in surveys
        if each.last
    )
    compared = "; ".join(_compared(c) for c in checked_period.checked if c.records)
    said = assurance(checked_period, begin, end, zone)
    return (
        f"{said.headline}. {subject}. {said.explanation} Compared: {compared or 'nothing'}. Chains: {chains or 'none'}."
    )


def comparison_rows(checked_period: Period) -> Iterator[tuple[str, ...]]:
    """What was compared in each stack, as rows below ``COMPARISON_HEADERS``."""
    for checked in checked_period.checked:
        count, last = len(checked.namespaces), checked.whole.last
        by = f", by Lockflight on {checked.sealed.at:%Y-%m-%d %H:%M} UTC" if checked.sealed else ""
        yield (
            checked.stack,
            str(checked.whole.count),
            last.metadata.name if last else "-",
            last.spec.hash if last else "-",
            f"{count} namespace{'' if count == 1 else 's'}{by}",
            _left_out(checked) or "-",
        )


def _compared(checked: Checked) -> str:
    """The namespaces that were compared, and those that could not be."""
    by = f" by the operator on {checked.sealed.at:%Y-%m-%d %H:%M} UTC" if checked.sealed else ""
    without = f", without {left_out}" if (left_out := _left_out(checked)) else ""
    return f"{', '.join(sorted(checked.namespaces)) or 'no namespace'} of {checked.stack}{by}{without}"


def _left_out(checked: Checked) -> str:
    gone = sorted(checked.whole.namespaces_in_use - checked.namespaces)
    is_pending = any(finding.flaw is Flaw.NOT_COMPARED for finding in checked.findings)
    why = "was not compared" if is_pending else "no longer belongs to the stack"
    return f"{', '.join(gone)}, which {why}" if gone else ""


def chain(checked: Checked) -> dict[str, Any]:
    """Return a summary of a chain as data: its length, its first and last number, and its last hash."""
    survey = checked.whole
    first, last_spec = (survey.first.spec, survey.last.spec) if survey.first and survey.last else (None, None)
    return {
        "stack": checked.stack,
        "records": survey.count,
        "from": first.sequence if first else 0,
        "to": last_spec.sequence if last_spec else 0,
        "head": last_spec.hash if last_spec else "",
        "namespaces": sorted(checked.namespaces),
        "findings": len(checked.findings),
    }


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
            return ": ".join(filter(None, (f"{event.namespace} until {event.until}", event.reason)))
        case events.GuardChanged():
            written = dict.fromkeys(each.object for each in event.writes)
            return f"{event.namespace}: {', '.join(written) or 'no write was found'}"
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


def rules_for(records: Iterable[AuditRecord], root: str, stack: str, environment: str) -> list[AuditRecord]:
    """The rules among ``records`` that apply to an environment; empty if it is not among them."""
    versions = list(records)
    of_environment = next((r for r in versions if _is(r, "Environment", stack, environment)), None)
    if of_environment is None:
        return []
    tier = RulesChanged.of(of_environment.spec).tier
    return [
        r
        for r in versions
        if (r.spec.subject.kind != "Environment" and not RulesChanged.of(r.spec).is_personal)
        or r is of_environment
        or (r.spec.subject.namespace == root and RulesChanged.of(r.spec).tier == tier)
    ]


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


def _is(record: AuditRecord, kind: str, namespace: str, name: str) -> bool:
    subject = record.spec.subject
    return (subject.kind, subject.namespace, subject.name) == (kind, namespace, name)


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
