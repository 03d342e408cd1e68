"""Checks that the archive has every audit record that has left the cluster, unchanged (ADR 0396).

Files can vanish unnoticed, for example by a bucket's lifecycle rule. A run of missing records or files is a gap. It is
reported until somebody copies it back, or accepts the loss with ``lockflight audit accept-loss``.
"""

from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Final

from lockflight.api.auditrecord import AuditRecord, AuditRecordSpec
from lockflight.api.common import STACK_LABEL
from lockflight.policy.audit.archive import (
    is_record_path,
    read_record,
    record_path,
    sequence_of,
    stack_folder,
    verify_next,
)
from lockflight.policy.audit.chain import Head, genesis, head_of
from lockflight.policy.audit.losses import (
    AcceptedGaps,
    Gap,
    GapFinder,
    describe_gaps,
    file_number,
    is_accepted,
    is_lost,
    unaccepted,
)
from lockflight.policy.audit.retention.archived import RELEASES_FOLDER, archived_path, pruned_entries
from lockflight.ports.audit import Archive, Span, read_archive, read_files, read_pruned, stacks_in_archive
from lockflight.ports.errors import TamperedError
from lockflight.workflow.audit.reading import stream_records
from lockflight.workflow.runtime.deps import Deps

_INTERVAL: Final = timedelta(hours=1)
_LISTING_INTERVAL: Final = timedelta(days=1)
_PART: Final = 100
"""How many records one check reads again. It ends sooner if they name as many files."""
_ACCEPT: Final = "run lockflight audit accept-loss (docs/backup.md)"


class _MissingError(Exception):
    """The message names what the archive lacks."""


@dataclass(slots=True)
class ContinuityCheck:
    """Watches the archived part of one chain.

    Every check reads both ends, because a move or an expiry shows there first, and the next part in turn. All names are
    listed only after a start, once a day, and while something is wrong.
    """

    archive: Archive
    stack: str
    archive_again: Callable[[int], Awaitable[bool]]
    """Copies the record with this number from the cluster. Returns False if it is not there."""
    problem: str = ""
    """What the last check has found, with what to do."""
    checked_at: datetime | None = None
    _listed_at: datetime | None = None
    _next: int = 0
    """The number of the record at which the next part begins. It stays at a part with a fault."""

    def is_due(self, now: datetime) -> bool:
        """Whether it is time for a check, although neither a backup nor retention has asked for one."""
        return self.checked_at is None or now - self.checked_at >= _INTERVAL

    async def run(self, span: Span, archived: Head, now: datetime) -> None:
        """Check the records up to ``archived``, and set ``problem`` to what is wrong. Raises PortError."""
        try:
            await self._check(span, archived, now)
            self.problem = ""
        except _MissingError as error:
            self.problem = f"the archive lacks {error}: copy back what is missing, or {_ACCEPT}"
        except (TamperedError, ValueError) as error:
            self.problem = f"the archive is damaged: {error}: put back the original, or remove the file and {_ACCEPT}"
        self.checked_at = now

    async def _check(self, span: Span, archived: Head, now: datetime) -> None:
        # An operator that restarts often must not always read the same part.
        self._next = self._next or int(now.timestamp()) % max(-(-archived.sequence // _PART), 1) * _PART + 1
        if self.problem or self._listed_at is None or now - self._listed_at >= _LISTING_INTERVAL:
            await self._list(span, archived, now)
        try:
            await self._read_again(span, archived)
        except _MissingError:
            await self._list(span, archived, now)
            await self._read_again(span, archived)

    async def _list(self, span: Span, archived: Head, now: datetime) -> None:
        """Find all missing records, and archive those again that the cluster still has."""
        finder, gaps = GapFinder(), list[Gap]()
        for path in await self.archive.names(stack_folder(self.stack)):
            if not path.endswith("/") and (sequence := sequence_of(path)) <= archived.sequence and is_record_path(path):
                finder.add(sequence)
        for gap in finder.gaps(span.losses, archived.sequence):
            last = gap.last
            while last >= max(gap.first, span.first) and await self.archive_again(last):
                last -= 1
            gaps += [Gap(gap.first, last)] if last >= gap.first else []
        self._listed_at = now
        if gaps:
            raise _MissingError(describe_gaps(self.stack, gaps))
        for gap in finder.found:
            if not unaccepted(gap, span.losses) and not is_accepted(gap, span.losses):
                msg = f"{record_path(self.stack, gap.first - 1)} was lost, and is back without the records after it"
                raise TamperedError(msg)

    async def _read_again(self, span: Span, archived: Head) -> None:
        expected = unaccepted(Gap(1, archived.sequence), span.losses)
        if not expected:
            return
        known = [genesis(self.stack), archived, *([span.link.up_to] if span.link else [])]
        for end in sorted({expected[0].first, *(head.sequence for head in known)}):
            if any(each.first <= end <= each.last for each in expected):
                await self._read_records(end, end, known)
        known += (Head(gap.first - 1, gap.previous) for loss in span.losses for gap in loss.gaps if gap.previous)
        if self._next > expected[-1].last:
            self._next = 1
        stretch = next(each for each in expected if self._next <= each.last)
        start, files = max(self._next, stretch.first), 0
        # With the record before it, so that the link between two parts is verified, too.
        part = await self._read_records(max(start - 1, stretch.first), min(start + _PART - 1, stretch.last), known)
        for spec in (each for each in part if each.sequence >= start):
            files += await self._read_files(spec, span.losses)
            if files >= _PART:
                break
        self._next = spec.sequence + 1

    async def _read_records(self, first: int, last: int, known: Sequence[Head]) -> list[AuditRecordSpec]:
        """Read the records, and verify that they form a chain with the ``known`` hashes from the cluster."""
        heads, specs = {head.sequence: head for head in known}, list[AuditRecordSpec]()
        paths = [record_path(self.stack, each) for each in range(first, last + 1)]
        async for path, content in read_files(self.archive, paths):
            if not content and await self.archive.get(path) is None:
                raise _MissingError(path)
            spec, sequence = read_record(path, content).spec, sequence_of(path)
            verify_next(heads.get(sequence - 1, Head(sequence - 1, spec.previous)), spec)
            if heads.setdefault(sequence, head_of(spec)) != head_of(spec):
                msg = f"{path} is not the record that this hub has sealed"
                raise TamperedError(msg)
            specs.append(spec)
        return specs

    async def _read_files(self, spec: AuditRecordSpec, losses: Sequence[AcceptedGaps]) -> int:
        """Verify the files of archived objects that the record names, and return their number."""
        entries = pruned_entries(spec)
        for index, entry in enumerate(entries):
            is_expected = not is_lost(file_number(spec.sequence, index), losses, files=True)
            if is_expected and await read_pruned(self.archive, self.stack, entry.name, entry.file) is None:
                raise _MissingError(archived_path(self.stack, entry.name, entry.file))
        return len(entries)


async def each_record(deps: Deps, archive: Archive) -> AsyncIterator[tuple[str, AuditRecord]]:
    """All records with their stacks, in order for each stack. What the archive lacks is taken from the cluster.

    Raises PortError, and ValueError if a file is not a record.
    """
    root, last = deps.options.root_namespace, defaultdict[str, int](int)
    for stack in await stacks_in_archive(archive):
        async for path, content in read_archive(archive, stack):
            record = read_record(path, content)
            if skipped := range(last[stack] + 1, record.spec.sequence):
                async for in_cluster in stream_records(deps.hub, root, f"{STACK_LABEL}={stack}"):
                    if in_cluster.spec.sequence >= skipped.stop:
                        break
                    if in_cluster.spec.sequence in skipped:
                        yield stack, in_cluster
            last[stack] = record.spec.sequence
            yield stack, record
    async for record in stream_records(deps.hub, root):
        if record.spec.sequence > last[record.spec.stack]:
            yield record.spec.stack, record


async def find_gaps(deps: Deps, archive: Archive, spans: Mapping[str, Span]) -> dict[str, list[Gap]]:
    """Return, by stack, the missing records and files whose loss is not accepted yet. Raises like ``each_record``.

    This reads all records. A file is written before the record that names it, so the listing lacks none of ``spans``.
    """
    paths = set(await archive.names(RELEASES_FOLDER))
    finders = {stack: GapFinder() for stack in spans}
    files = {stack: _MissingFiles(paths, span.losses) for stack, span in spans.items()}
    async for stack, record in each_record(deps, archive):
        if stack in spans and record.spec.sequence <= spans[stack].head.sequence:
            finders[stack].add(record.spec.sequence, record.spec)
            files[stack].add(record.spec)
    gaps = {stack: [*finders[stack].gaps(span.losses), *files[stack].gaps] for stack, span in spans.items()}
    return {stack: own for stack, own in sorted(gaps.items()) if own}


class _MissingFiles:
    """Joins the missing files of one chain into gaps. No gap reaches across a file that exists, or may exist."""

    def __init__(self, paths: set[str], losses: Sequence[AcceptedGaps]) -> None:
        self._paths, self._losses = paths, losses
        self._sequence, self._is_in_gap = 0, False
        self.gaps: list[Gap] = []

    def add(self, spec: AuditRecordSpec) -> None:
        self._is_in_gap &= spec.sequence == self._sequence + 1
        self._sequence = spec.sequence
        for index, entry in enumerate(pruned_entries(spec)):
            number, path = file_number(spec.sequence, index), archived_path(spec.stack, entry.name, entry.file)
            is_missing = path not in self._paths and not is_lost(number, self._losses, files=True)
            if is_missing:
                gap = self.gaps.pop() if self._is_in_gap else Gap(number, number, files=True)
                since, until = min(entry.since, gap.since or entry.since), max(entry.until, gap.until or entry.until)
                self.gaps.append(replace(gap, last=number, since=since, until=until))
            self._is_in_gap = is_missing
