"""Verifies a stack's chain of audit records one record at a time, so that the chain need not fit into memory.

Each record has the hash of the one before. A "survey" checks those links, and collects the facts that are later
compared with the objects in the cluster and with Helm's storage.
"""

from collections.abc import Container, Iterable, Sequence
from datetime import datetime
from typing import NamedTuple, Self

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec, record_name
from lockflight.policy.audit.archive import start_of
from lockflight.policy.audit.chain import ChainVerifier, Finding, Flaw, Head, genesis
from lockflight.policy.audit.events import Event
from lockflight.policy.audit.losses import AcceptedGaps, losses_after
from lockflight.policy.audit.record_comparison import (
    ActualState,
    ChainComparison,
    SealedComparison,
    last_comparison,
    uses_helm,
)


class HelmAction(NamedTuple):
    """A record that says that Helm was used."""

    sequence: int
    record: str
    at: datetime
    namespace: str


class MissingRecords:
    """Finds the gaps in chains that are read without leaving anything out."""

    def __init__(self, records: Iterable[AuditRecord] = ()) -> None:
        self._last: dict[str, AuditRecordSpec] = {}
        self._before_gaps: list[AuditRecordSpec] = []
        for record in records:
            self.add(record.spec)

    def add(self, record: AuditRecordSpec) -> None:
        """Take in the next record of its stack."""
        if (last := self._last.get(record.stack)) is not None and record.sequence > last.sequence + 1:
            self._before_gaps.append(last)
        self._last[record.stack] = record

    def stand_ins(self, findings: Iterable[Finding] = ()) -> list[AuditRecordSpec]:
        """Return a stand-in for the first record of each gap, with its stack, its number, and its earliest time.

        A record that cannot be parsed leaves a gap, too. At a chain's end, only its name in the ``findings`` tells.
        """
        unreadable = {each.record for each in findings if each.flaw is Flaw.UNREADABLE}
        at_end = (each for each in self._last.values() if record_name(each.stack, each.sequence + 1) in unreadable)
        return [each.with_fields(sequence=each.sequence + 1, facts={}) for each in (*self._before_gaps, *at_end)]


class ChainSurvey:
    """The result of reading a whole chain. It keeps only a few of the records."""

    def __init__(
        self,
        stack: str,
        holds: Sequence[Head] = (),
        *,
        complete: bool = False,
        compares: bool = True,
        tier: str | None = None,
    ) -> None:
        """Start an empty survey. ``holds`` are positions that the chain must contain, such as checkpoints.

        ``complete`` says that the archive is read, too. Without ``compares``, the content of records is not read, so
        that even a chain with invalid content can be verified. For ``tier``, see ``ChainComparison``.
        """
        self.stack, self._holds, self._is_complete, self._compares = stack, holds, complete, compares
        self.count = 0
        self.first: AuditRecord | None = None
        self.last: AuditRecord | None = None
        self.sealed: SealedComparison | None = None
        """The operator's last comparison."""
        self.helm_actions: list[HelmAction] = []
        """Those that ``sealed`` does not cover."""
        self.losses: tuple[AcceptedGaps, ...] = ()
        """The accepted ones. That is only true of records that end with those in the cluster."""
        self._links: list[AuditRecord] = []
        self._verifier = ChainVerifier(stack, holds, partial=not complete)
        self._comparison = ChainComparison(tier=tier)
        self._problem = ""
        self._differences: tuple[Finding, ...] | None = None

    @classmethod
    def of(
        cls,
        stack: str,
        records: Iterable[AuditRecord],
        holds: Sequence[Head] = (),
        *,
        complete: bool = False,
        compares: bool = True,
    ) -> Self:
        """Return the survey of records that are already in memory."""
        survey = cls(stack, holds, complete=complete, compares=compares)
        for record in records:
            survey.add(record)
        return survey

    @property
    def earliest(self) -> datetime | None:
        """The time of its oldest record."""
        return self._comparison.first_record_at

    @property
    def namespaces_in_use(self) -> frozenset[str]:
        """The namespaces in which something runs, according to the records."""
        return self._comparison.namespaces_in_use

    @property
    def not_compared(self) -> Container[str]:
        """The UIDs of the promotions that need not be read for ``differences``."""
        return self._comparison.in_other_tiers

    def add(self, record: AuditRecord) -> None:
        """Take in the next record."""
        self.count, self.first, self.last = self.count + 1, self.first or record, record
        self._verifier.add(record)
        self.losses = losses_after(record.spec, self.losses)
        if record.spec.action in (AuditAction.ARCHIVED, AuditAction.IMPORTED):
            self._links = [record]
        try:
            if self._compares:
                self._read_facts(record)
        except ValueError as error:
            self._problem = self._problem or str(error)

    def _read_facts(self, record: AuditRecord) -> None:
        spec = record.spec
        self._comparison.add(record)
        if spec.action is AuditAction.COMPARED and (sealed := last_comparison([record])) is not None:
            self.sealed, self.helm_actions = (
                sealed,
                [each for each in self.helm_actions if each.sequence > sealed.up_to],
            )
        elif uses_helm(spec) and spec.sequence > (self.sealed.up_to if self.sealed else 0):
            namespace = Event.of(spec).namespace
            self.helm_actions.append(HelmAction(spec.sequence, record.metadata.name, spec.instant, namespace))

    def flaws(self) -> tuple[Finding, ...]:
        """The flaws of the chain itself, even if its beginning is only in the archive."""
        if self._is_complete or self.first is None:
            return self._verifier.findings(genesis(self.stack), losses=self.losses)
        try:
            start = start_of(self.stack, [self.first, *self._links])
        except ValueError as error:
            return (self._unreadable(str(error)),)
        findings = self._verifier.findings(start, held_from=start.sequence, losses=self.losses)
        if earlier := max((head.sequence for head in self._holds if head.sequence < start.sequence), default=0):
            message = f"the checkpoint is at number {earlier}, which is only in the archive: give --archive"
            return Finding(Flaw.NOT_COMPARED, record_name(self.stack, earlier), message), *findings
        return findings

    def differences(self, state: ActualState) -> tuple[Finding, ...]:
        """Return where the records differ from ``state``.

        Only the first call compares, as that may read every object.
        """
        if self._differences is None:
            try:
                self._differences = (
                    (self._unreadable(self._problem),) if self._problem else self._comparison.findings(state)
                )
            except ValueError as error:
                self._differences = (self._unreadable(str(error)),)
            self._comparison.forget_promotions()
        return self._differences

    def add_late(self, record: AuditRecord) -> None:
        """Add a record that was written after ``differences`` ran. It is verified, and may explain a difference."""
        if self.last is None or record.spec.sequence <= self.last.spec.sequence:
            return
        self.count, self.last = self.count + 1, record
        self._verifier.add(record)
        try:
            self._differences = self._differences and self._comparison.with_late(self._differences, record)
        except ValueError as error:
            self._differences = (*(self._differences or ()), self._unreadable(str(error)))

    def _unreadable(self, problem: str) -> Finding:
        return Finding(Flaw.UNREADABLE, self.first.metadata.name if self.first else "", problem)
