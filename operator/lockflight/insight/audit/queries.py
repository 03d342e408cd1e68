"""Decides whether the audit records of a period are complete, and says why.

Records are complete if their hash chain is unbroken, and they match the objects in the cluster and Helm's storage. If
the user may not read that storage, the last comparison that the operator sealed counts instead.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta, tzinfo
from typing import Any, Final

from lockflight.api.address import cluster_of
from lockflight.api.auditrecord import AuditRecord, AuditRecordSpec
from lockflight.insight.audit.chain_survey import ChainSurvey
from lockflight.insight.audit.population import (
    RecordedChange,
    count_by_kind,
)
from lockflight.insight.rules.environment_history import period_text
from lockflight.policy.audit.chain import Finding, Flaw
from lockflight.policy.audit.losses import Gap, describe_losses, losses_in, unaccepted
from lockflight.policy.audit.record_comparison import ALL, ActualState, SealedComparison, unrecorded_deployments

COMPARISON_HEADERS: Final = ("Stack", "Records", "Last record", "Hash", "Compared with Helm's storage", "Not compared")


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
