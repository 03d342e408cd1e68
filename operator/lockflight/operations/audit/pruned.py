"""Reads pruned releases, promotions, and changes: those that have moved from the cluster to files in the archive.

An audit record names each such file with its digest, against which the file is checked. All reports use this reader.
"""

import asyncio
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime
from itertools import chain, islice
from typing import Final

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.release_record import PrunedEntry
from lockflight.insight.audit.pruned import entries_in
from lockflight.insight.audit.queries import Observed
from lockflight.insight.common.document_gaps import lost_since
from lockflight.operations.audit.trail import (
    archived_records,
    findings_about,
    from_archive,
    last_before,
    observe_lazily,
    read_trail,
)
from lockflight.operations.common.errors import CliError, ForbiddenError
from lockflight.operations.common.objects import list_all
from lockflight.operations.common.session import Session
from lockflight.policy.audit.chain import Finding, Flaw, hash_of
from lockflight.policy.audit.facts import UnreadableRecordError
from lockflight.policy.audit.losses import LISTING_ACTIONS, Gap, GapFinder, file_number, is_lost, losses_in
from lockflight.policy.audit.retention.archived import ArchivedObjects, archived_path
from lockflight.policy.audit.retention.copies import copies_among, copies_folder
from lockflight.policy.audit.retention.descriptions import Description, last_descriptions, read_description
from lockflight.ports.audit import Archive, read_pruned
from lockflight.ports.errors import TamperedError

Pruned = Release | Promotion | ChangeRequest
_AT_ONCE: Final = 16


def is_pruned(spec: AuditRecordSpec) -> bool:
    """Whether the record names files of pruned objects in the archive."""
    return spec.action is AuditAction.PRUNED


def is_about_files(spec: AuditRecordSpec) -> bool:
    """Whether the record names such files, or says which of them are lost."""
    return is_pruned(spec) or spec.action in LISTING_ACTIONS


@dataclass(frozen=True, slots=True)
class PrunedFiles:
    """The files that the ``records`` of a stack name. Without an archive, none can be read."""

    stack: str
    records: Sequence[AuditRecord]
    archive: Archive | None
    gaps: Sequence[Gap] = ()
    """The missing records, for a reader who may not see in the cluster whether their loss was accepted."""

    def lost(self, since: datetime | None) -> list[str]:
        """Sentences on what the archive has lost about the time after ``since``."""
        return lost_since(self.stack, self.records, self.gaps, since)

    def entries(self) -> Iterator[PrunedEntry]:
        """What is in each file, oldest first. Raises CliError."""
        try:
            yield from entries_in(self.records, self.stack)
        except UnreadableRecordError as error:
            msg = f"{error}: use a newer version of lockflight"
            raise CliError(msg) from error

    def objects(self, is_needed: Callable[[PrunedEntry], bool]) -> Iterator[Pruned]:
        """The objects in the needed files. Raises CliError, also if one is not as it was recorded."""
        findings: list[Finding] = []
        yield from self.checked_objects(is_needed, findings)
        _refuse(self.stack, findings)

    def checked_objects(self, is_needed: Callable[[PrunedEntry], bool], findings: list[Finding]) -> Iterator[Pruned]:
        """Like ``objects``, but add damaged files to ``findings``. Raises CliError only if the archive fails."""
        if self.archive is None:
            return
        remaining = self._needed(is_needed, findings)
        while some := list(islice(remaining, _AT_ONCE)):
            for read in from_archive(self._read_all(self.archive, some)):
                if isinstance(read, Finding):
                    findings.append(read)
                else:
                    yield from read.objects

    def _needed(
        self, is_needed: Callable[[PrunedEntry], bool], findings: list[Finding]
    ) -> Iterator[tuple[str, PrunedEntry, bool]]:
        """Yield each needed file with the name of its record, and whether its loss was accepted."""
        losses = losses_in(self.records, self.stack)
        for record in (each for each in self.records if each.spec.stack == self.stack and is_pruned(each.spec)):
            name, actual = record.metadata.name, hash_of(record.spec)
            # Most reports verify no chain, and the digest of a file is only as good as its record.
            if actual != record.spec.hash:
                message = f"was modified: its content has the hash {actual}, recorded is {record.spec.hash}"
                findings.append(Finding(Flaw.EDITED, name, message))
                continue
            try:
                for index, entry in enumerate(entries_in([record], self.stack)):
                    if is_needed(entry):
                        yield name, entry, is_lost(file_number(record.spec.sequence, index), losses, files=True)
            except UnreadableRecordError as error:
                findings.append(Finding(Flaw.UNREADABLE, name, str(error)))

    async def _read_all(
        self, archive: Archive, entries: Iterable[tuple[str, PrunedEntry, bool]]
    ) -> list[ArchivedObjects | Finding]:
        return await asyncio.gather(
            *(self._read(archive, record, entry, may_lack=lost) for record, entry, lost in entries)
        )

    async def _read(
        self, archive: Archive, record: str, entry: PrunedEntry, *, may_lack: bool
    ) -> ArchivedObjects | Finding:
        try:
            objects = await read_pruned(archive, self.stack, entry.name, entry.file)
        except TamperedError as error:
            return Finding(Flaw.EDITED, record, str(error))
        except ValueError as error:
            return Finding(Flaw.UNREADABLE, record, str(error))
        if may_lack:
            return objects or ArchivedObjects()
        path = archived_path(self.stack, entry.name, entry.file)
        return objects or Finding(Flaw.GAP, record, f"{path} is missing in the archive")


def pruned_files(app: Session, root: str, stack: str, archive: Archive, since: datetime | None = None) -> PrunedFiles:
    """Return a stack's files, for a report that needs no other records. Raises CliError.

    Whoever may not read the records in the cluster gets the archived ones. Files that were written before ``since`` can
    be left out.
    """
    try:
        trail = read_trail(app, root, archive, (stack,), is_about_files, since=since, withheld=set())
    except ForbiddenError:
        return _files_in_archive(app, stack, archive, since)
    _refuse(stack, findings_about(stack, trail.unreadable))
    return PrunedFiles(stack, trail.chains.get(stack, []), archive)


def _files_in_archive(app: Session, stack: str, archive: Archive, since: datetime | None) -> PrunedFiles:
    after = from_archive(last_before(archive, stack, since)) if since else 0
    finder, unreadable, records, is_empty = GapFinder(after), list[Finding](), list[AuditRecord](), True
    for record in archived_records(archive, stack, unreadable, after):
        finder.add(record.spec.sequence, record.spec)
        records += [record] if is_pruned(record.spec) else []
        is_empty = False
    _refuse(stack, unreadable)
    with suppress(ForbiddenError):
        if is_empty and any(each.status.pruned for each in list_all(app, Environment, stack)):
            msg = f"the archive has no records of {stack}, although objects have moved there: name the complete archive"
            raise CliError(msg)
    return PrunedFiles(stack, records, archive, finder.found)


def copied_change(archive: Archive, stack: str, name: str) -> tuple[ChangeRequest, list[Pruned], datetime] | None:
    """Return a deleted change from its archived copies, with all objects in them, and the time of the last copy.

    If several changes have had the name, it is the latest. All its copies are read, because an earlier one may have
    promotions that were deleted since. Raises CliError.
    """

    async def read() -> list[tuple[ArchivedObjects, datetime]]:
        copies = copies_among(await archive.names(copies_folder(stack, name)))
        files = [(await read_pruned(archive, stack, each.name, each.digest), each.made_at) for each in copies]
        return [(objects, made_at) for objects, made_at in files if objects is not None and objects.changes]

    try:
        files = sorted(from_archive(read()), key=lambda each: each[0].changes[0].metadata.creation_timestamp or each[1])
    except ValueError as error:
        raise CliError(str(error)) from error
    if not files:
        return None
    change, made_at = files[-1][0].changes[0], files[-1][1]
    own = (objects for objects, _ in files if objects.changes[0].metadata.uid == change.metadata.uid)
    return change, [each for objects in own for each in objects.objects], made_at


def described_change(records: Iterable[AuditRecord], stack: str, name: str) -> Description | None:
    """The latest change of this name, as the records last describe it. Raises CliError."""
    return next(described_changes(last_descriptions(records, stack, name)[-1:]), None)


def described_changes(records: Iterable[AuditRecord]) -> Iterator[Description]:
    """Yield the copy of a change that each record of action Described holds. Raises CliError."""
    try:
        yield from map(read_description, records)
    except UnreadableRecordError as error:
        raise CliError(str(error)) from error


def observe_with_archive(
    app: Session,
    files: PrunedFiles,
    is_needed: Callable[[PrunedEntry], bool],
    since: datetime | None = None,
    ignored: Container[str] = (),
) -> Observed:
    """What the records of a stack are compared with, including the objects in the needed files. Raises CliError."""
    problems: list[Finding] = []
    observed = observe_lazily(app, files.stack, problems, since, ignored)
    changes: list[ChangeRequest] = []

    def archived_promotions() -> Iterator[Promotion]:
        """Changes are few, and are compared afterwards, so each file is read once."""
        for each in files.checked_objects(is_needed, problems):
            if isinstance(each, Promotion):
                yield each
            elif isinstance(each, ChangeRequest):
                changes.append(each)

    state = observed.state
    promotions, all_changes = _Joined(state.promotions, archived_promotions()), _Joined(state.changes, changes)
    return Observed(replace(state, promotions=promotions, changes=all_changes), problems)


@dataclass(frozen=True)
class _Joined[T]:
    in_cluster: Iterable[T]
    archived: Iterable[T]

    def __iter__(self) -> Iterator[T]:
        return chain(self.in_cluster, self.archived)


def _refuse(stack: str, findings: Sequence[Finding]) -> None:
    if findings:
        advice = f"see lockflight -n {stack} audit verify --archive ARCHIVE"
        msg = f"record {findings[0].record}: {findings[0].message}: {advice}"
        raise CliError(msg)
