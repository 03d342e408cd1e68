"""Reads and verifies the audit records of a period, and builds the reports for auditors from them.

Start with ``audit_report``. A "scope" is the period, the tier, and the stacks. A "survey" verifies one stack's chain of
records while it is read, and is then compared with the objects and with Helm's storage.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from typing import Self
from zoneinfo import ZoneInfo

from pydantic import ValidationError

from lockflight.api.auditrecord import AuditRecord, AuditRecordSpec, is_after_chain, record_name
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.standardchange import StandardChange
from lockflight.insight.approvals.ratifications import Ratifications
from lockflight.insight.audit import queries as view
from lockflight.insight.audit.chain_survey import ChainSurvey
from lockflight.insight.audit.exceptions import ExceptionList, find_exceptions
from lockflight.insight.audit.overview import Completeness, SharedRecords, audit_overview, shared_records
from lockflight.insight.audit.population import RecordedChange, recorded_changes
from lockflight.insight.audit.pruned import overlaps
from lockflight.insight.audit.record_choice import Choice, about_changes, about_tier
from lockflight.insight.audit.rows import population_sheet
from lockflight.insight.changes.record import change_record
from lockflight.insight.common.document import Document
from lockflight.insight.supply_chain import view as custody_view
from lockflight.insight.supply_chain.report import Custody, custody_of
from lockflight.operations.audit.documents import Sources
from lockflight.operations.audit.pruned import PrunedFiles, observe_with_archive
from lockflight.operations.audit.trail import Trail, chosen_stacks, observe_lazily, read_trail, stacks
from lockflight.operations.common.errors import CliError, InputError
from lockflight.operations.common.objects import first_problem, list_all
from lockflight.operations.common.reading import objects_in_root
from lockflight.operations.common.session import Session
from lockflight.policy.audit.chain import Flaw
from lockflight.ports.audit import Archive
from lockflight.writers.csv import write_table

CHANGE_SIGNATURES = ("Change manager", "Implementer", "Reviewer")
"""Who signs a change record."""


OVERVIEW_SIGNATURES = ("Prepared by", "Internal audit")


@dataclass(frozen=True, slots=True)
class AuditReport:
    """What the records say about a scope. The auditor's page, its downloads, and the commands all show this."""

    scope: view.Scope
    period: view.Period
    shared: SharedRecords
    changes: tuple[RecordedChange, ...]
    ratifications: Ratifications

    @classmethod
    def of(cls, scope: view.Scope, period: view.Period, shared: SharedRecords) -> Self:
        """Build the report from the records that were checked for this scope."""
        changes = recorded_changes(period.records, scope.begin, scope.end, scope.tier, period.missing)
        return cls(scope, period, shared, changes, Ratifications([*period.records, *shared.records]))

    @property
    def assurance(self) -> view.Assurance:
        """Whether the list of changes is complete."""
        return view.assurance(self.period, self.scope.begin, self.scope.end)

    def exceptions(self) -> list[ExceptionList]:
        """The exceptions by kind."""
        return find_exceptions(self.scope, self.changes, self.period.records, self.shared.records, self.ratifications)

    def csv(self) -> str:
        """The changes for a spreadsheet."""
        return population_csv(self.changes, self.ratifications, self.assurance.headline)

    def overview(self, zone: ZoneInfo) -> Document:
        """The exceptions, the changes, and the changed rules."""
        return overview_document(self.period, self.shared, self.scope.begin, self.scope.end, self.scope.tier, zone)


class CustodyReport(AuditReport):
    """A report that also has the records of sign-offs and of commits."""

    def custody(self) -> Custody:
        """The commits and builds behind the deployments. Raises CliError."""
        return read_custody(self.scope, self.period.records, self.shared.records, self.period.missing)

    def custody_csv(self, custody: Custody) -> str:
        """The chain of custody for a spreadsheet."""
        completeness = f"{self.assurance.headline}. {custody_view.summary(custody)}"
        return write_table(custody_view.SHEET_HEADERS, custody_view.sheet_rows(custody, completeness))


def audit_report(
    app: Session, root: str, scope: view.Scope, archive: Archive | None = None, also: Sequence[str] = ()
) -> AuditReport:
    """Read and check the records. Without stacks in the scope: those of the session, and ``also``. Raises CliError."""
    choice = about_changes(scope.tier) if archive is None else about_tier(scope.tier)
    return AuditReport.of(scope, *_read_and_check(app, root, scope, archive, also, choice))


def custody_report(
    app: Session, root: str, scope: view.Scope, archive: Archive | None = None, also: Sequence[str] = ()
) -> CustodyReport:
    """Like ``audit_report``, for the chain of custody."""
    return CustodyReport.of(scope, *_read_and_check(app, root, scope, archive, also, about_tier(scope.tier)))


def _read_and_check(
    app: Session, root: str, scope: view.Scope, archive: Archive | None, also: Sequence[str], choice: Choice
) -> tuple[view.Period, SharedRecords]:
    only, comparisons = scope.stacks or chosen_stacks(app, also), _Comparisons(app, root, scope)
    if archive is None:
        trail = read_trail(app, root, None, only, choice, survey=comparisons.next_survey)
    else:
        trail = survey_trail(app, root, archive, only, choice, scope.tier)
    return check_trail(app, root, trail, scope, archive, also, comparisons)


class _Comparisons:
    """Compares each chain with its stack as soon as the list of the cluster's records has passed it.

    That frees most of the memory of its survey, and leaves less time for a deployment whose records were not read.
    """

    def __init__(self, app: Session, root: str, scope: view.Scope) -> None:
        self._app, self._root, self._scope = app, root, scope
        self._waiting: dict[str, ChainSurvey] = {}
        self.began = app.now()
        self.observed: dict[str, view.Observed] = {}

    def next_survey(self, stack: str) -> ChainSurvey:
        """The survey for a chain whose first record has just been listed. Raises CliError."""
        for passed in [each for each in self._waiting if is_after_chain(record_name(stack, 1), each)]:
            survey = self._waiting.pop(passed)
            self.observed[passed] = observe_lazily(self._app, passed, [], self._scope.begin, survey.not_compared)
            survey.differences(self.observed[passed].state)
        survey = ChainSurvey(stack, tier=self._scope.tier)
        if stack != self._root:
            self._waiting[stack] = survey
        return survey


def survey_trail(
    app: Session, root: str, archive: Archive | None, only: Sequence[str], choice: Choice, tier: str | None
) -> Trail:
    """Verify the chains of these stacks, or of all, and keep the needed records. Raises CliError."""
    return read_trail(
        app, root, archive, only, choice, survey=partial(ChainSurvey, complete=archive is not None, tier=tier)
    )


def check_trail(  # noqa: PLR0913
    app: Session,
    root: str,
    trail: Trail,
    scope: view.Scope,
    archive: Archive | None,
    also: Sequence[str],
    earlier: _Comparisons | None = None,
) -> tuple[view.Period, SharedRecords]:
    """Check the result of ``survey_trail``. Return the period's records of the stacks, and those of the operator.

    The stacks are those of the scope, or else those of the session and ``also``.
    """
    names = sorted(set(scope.stacks or (*stacks(app, trail.chains), *also)) - {root})
    shared = shared_records(trail.chains, root, scope.begin, survey=trail.surveys.get(root))
    return _checked_period(app, trail, names, scope.begin, scope.end, archive, earlier), shared


def read_custody(
    scope: view.Scope,
    of_stacks: Sequence[AuditRecord],
    shared: Sequence[AuditRecord],
    missing: Sequence[AuditRecordSpec],
) -> Custody:
    """The chain of custody according to these records. Raises CliError."""
    try:
        return custody_of(scope, of_stacks, shared, missing=missing)
    except ValueError as error:
        problem = first_problem(error) if isinstance(error, ValidationError) else error
        msg = f"a record has facts that this lockflight cannot read ({problem}): use a newer version"
        raise CliError(msg) from error


def _pattern(app: Session, change: ChangeRequest, root: str) -> StandardChange | None:
    """The StandardChange that a change follows. One in the operator's namespace takes precedence."""
    ref = change.spec.standard_change_ref
    if ref is None:
        return None
    candidates = [*objects_in_root(app, StandardChange, root), *list_all(app, StandardChange, app.namespace)]
    return next((pattern for pattern in candidates if pattern.metadata.name == ref.name), None)


def change_document(app: Session, change: str, root: str, archive: Archive | None = None) -> tuple[Document, ZoneInfo]:
    """The record of a change, and the time zone of its times."""
    change_request, objects = Sources(app, root, archive).of_change(change)
    return change_record(change_request, objects, _pattern(app, change_request, root)), objects.zone


def _checked_period(  # noqa: PLR0913
    app: Session,
    trail: Trail,
    names: Sequence[str],
    begin: datetime,
    finish: datetime,
    archive: Archive | None,
    earlier: _Comparisons | None,
) -> view.Period:
    """Check the records of the named stacks, and find up to when they are complete for [begin, finish).

    Records that are newer than the operator's last comparison with Helm are neither verified nor faulty. The period
    counts as verified up to that comparison if this shorter period passes the whole check by itself.
    """
    selected = {stack: trail.chains.get(stack, []) for stack in names}
    # Nothing is known of the time after a stack was compared.
    known, now = (earlier.observed, earlier.began) if earlier else ({}, app.now())
    surveys = {stack: trail.surveys.get(stack) or ChainSurvey(stack) for stack in selected}
    observed = {
        stack: known.get(stack)
        or observe_with_archive(
            app,
            PrunedFiles(stack, chain, archive),
            lambda entry: overlaps(entry, begin, finish),
            begin,
            surveys[stack].not_compared,
        )
        for stack, chain in selected.items()
    }

    def checked_until(end: datetime) -> view.Period:
        ended = end if end <= now else None
        checked = [
            view.check_survey(surveys[stack], chain, observed[stack], ended=ended) for stack, chain in selected.items()
        ]
        return view.period(selected, checked, begin, end, trail.unreadable)

    entire = checked_until(finish)
    limit = min(finish, now, *view.compared_up_to(entire))
    has_faults = any(finding.flaw is not Flaw.NOT_COMPARED for finding in entire.findings)
    is_verified = begin < limit and not has_faults and not (entire.findings and checked_until(limit).findings)
    return replace(entire, verified_up_to=limit if is_verified else None, missing=trail.missing)


def population_csv(changes: Iterable[RecordedChange], ratifications: Ratifications | None, completeness: str) -> str:
    """The changes of a period for a spreadsheet."""
    headers, rows = population_sheet(list(changes), ratifications or Ratifications(), completeness)
    return write_table(headers, (["" if cell == "-" else cell for cell in row] for row in rows))


def overview_document(
    recorded: view.Period, shared: SharedRecords, begin: datetime, finish: datetime, tier: str | None, zone: ZoneInfo
) -> Document:
    """The summary of a period for auditors. Without a tier, it is about all."""
    said, comparisons = view.assurance(recorded, begin, finish, zone), list(view.comparison_rows(recorded))
    is_partial = recorded.verified_up_to != finish
    complete = Completeness(
        said.explanation, recorded.findings, said.headline, comparisons, is_partial, recorded.missing
    )
    return audit_overview(recorded.records, begin, finish, complete, zone, tier, shared)


def quarter_period(text: str | None, now: datetime, zone: ZoneInfo) -> tuple[datetime, datetime]:
    """The beginning and end of a quarter such as 2027-Q1; for None, of the last complete one."""
    match = re.fullmatch(r"([12][0-9]{3})-?[Qq]([1-4])", text) if text else None
    if text and match is None:
        msg = f"{text!r} is not a quarter: write one such as 2027-Q1"
        raise InputError(msg)
    today = now.astimezone(zone)
    index = int(match[1]) * 4 + int(match[2]) - 1 if match else today.year * 4 + (today.month - 1) // 3 - 1
    begin, finish = (datetime(n // 4, n % 4 * 3 + 1, 1, tzinfo=zone).astimezone(UTC) for n in (index, index + 1))
    return begin, finish
