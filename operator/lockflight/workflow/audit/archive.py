"""Copies audit records to the archive, deletes old ones from the cluster, and posts checkpoints of the chains.

Each stack has a hash chain of records. Its "span" is the part in the cluster, and its "head" is the last record's
number and hash. Years of records do not belong in etcd, but the chain has to stay verifiable. So records are deleted
only from its start, after they were read back from the archive. Before that, a record of the type Archived is appended:
the "link" to the archived part. It names the last record to go, and keeps what is needed to avoid recording anything
twice. It also repeats the failed evidence in the deleted records, or the same content could be released again. It does
not repeat older failures, because the whole list would outgrow a record.
"""

import asyncio
from collections.abc import Awaitable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import partial
from typing import Final

import structlog

from lockflight.api import reasons
from lockflight.api.auditrecord import AuditAction, AuditRecord, record_name
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import STACK_LABEL, Condition, condition, merge
from lockflight.api.environment import Environment
from lockflight.api.kinds import LIVING
from lockflight.api.promotion import Promotion
from lockflight.policy.audit.archive import (
    ALL_STACKS,
    BrokenChainError,
    ChainSummary,
    TrailOrders,
    archived_entry,
    imported_entries,
    legal_hold_entry,
    link_uid,
    loss_entry,
    parse_restore_order,
    read_record,
    record_line,
    record_path,
    records_to_archive,
    stack_folder,
    verify_next,
)
from lockflight.policy.audit.backup.proof import revived
from lockflight.policy.audit.chain import AuditEntry, Head, genesis, head_of
from lockflight.policy.audit.checkpoints import checkpoint_content
from lockflight.policy.audit.losses import AcceptedGaps, Gap, unaccepted, with_loss
from lockflight.policy.audit.release_records import ReleaseRecords
from lockflight.policy.releases.groups import ended_at
from lockflight.ports.audit import Archive, ChainStore, Checkpoints, Span, archived_numbers
from lockflight.ports.errors import PortError, TamperedError
from lockflight.workflow.audit.continuity import ContinuityCheck
from lockflight.workflow.audit.reading import stream_records
from lockflight.workflow.audit.unsealed import recorded_late_decisions
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.status import write_status
from lockflight.workflow.supply_chain.archiving_signatures import note_missing_documents

log = structlog.get_logger()
_SLACK: Final = timedelta(days=1)
"""Records are deleted once a day, because each time the whole chain is listed."""
_MAX_LEAVING: Final = 2_000
"""How many records of a stack leave the cluster in one round. They are in memory at once."""
_MAX_LEAVING_BYTES: Final = 16 * 1024 * 1024
"""The same limit in bytes of JSON. A record that describes a change can be as large as a hundred others."""


@dataclass(frozen=True, slots=True)
class Retention:
    """How long audit records are kept."""

    cluster: timedelta = timedelta(days=90)
    """In the cluster, since they were created."""
    archive: timedelta = timedelta(days=2557)
    """In the archive: seven years, including two leap days."""


def with_archive_condition(
    deps: Deps, environment: Environment, conditions: tuple[Condition, ...]
) -> tuple[Condition, ...]:
    """The conditions with Archived=False while the stack's records cannot be archived, and otherwise without it."""
    problem = deps.last_seen.archive_problems.get(environment.metadata.namespace)
    if problem is None:
        return tuple(each for each in conditions if each.type != reasons.ARCHIVED)
    failing = condition(
        reasons.ARCHIVED,
        False,  # noqa: FBT003
        reasons.ARCHIVE_FAILING,
        f"audit records stay in the cluster until the archive works: {problem}",
        generation=environment.metadata.generation,
        now=deps.clock.now(),
    )
    return merge(conditions, [failing])


@dataclass(slots=True)
class Archiver:
    """Copies audit records to the archive, and deletes old ones from the cluster once they are archived."""

    deps: Deps
    trail: ChainStore
    archive: Archive
    retention: Retention = Retention()
    at_once: int = 1_000
    """The largest number of records that are archived per stack and round."""
    _done: dict[str, Head] = field(default_factory=dict)
    """By stack: the last record known to be in the archive."""
    _working: asyncio.Lock = field(default_factory=asyncio.Lock)
    """Keeps two rounds apart, because a backup starts an extra one."""
    _checks: dict[str, ContinuityCheck] = field(default_factory=dict)

    async def round(self, *, check_now: bool = False) -> None:
        """Archive new records, delete old ones, and continue from the archive where that was requested.

        If one stack fails, the others continue. The next round tries again. With ``check_now``, the archive is
        checked even if that is not due.
        """
        async with self._working:
            orders = await self.deps.hub.orders(self.deps.options.root_namespace)
            problems: dict[str, str] = {}
            for check in self._checks.values() if check_now else ():
                check.checked_at = None
            for stack, text in orders.restores.items():
                await self._run_and_report(stack, self._restore(stack, text), problems)
            spans = await self.trail.spans()
            for stack, span in spans.items():
                await self._run_and_report(stack, self._archive_stack(stack, span, orders), problems)
            # A new stack has no record yet, and gets none until the archive answers.
            for stack in sorted({each.metadata.namespace for each in self.deps.store.list(Environment)} - set(spans)):
                await self._run_and_report(stack, self.archive.names(stack_folder(stack)), problems)
            await self._show(problems)

    def gaps(self, stacks: Iterable[str]) -> Iterator[str]:
        """After a round, yield a message for each of these stacks whose archive is incomplete or was not checked."""
        for stack in sorted(stacks):
            check = self._checks.get(stack)
            if check is None or check.checked_at is None:
                cause = self.deps.last_seen.archive_problems.get(stack, "it is still catching up")
                yield f"the archive of {stack} was not checked: {cause}"
            elif check.problem:
                yield check.problem

    async def require_whole(self, stack: str) -> None:
        """Check now. Raises BrokenChainError if the archive does not continue the stack's chain, and PortError."""
        async with self._working:
            if (span := (await self.trail.spans()).get(stack)) is not None:
                await self._check(stack, span)

    async def accept(self, stack: str, loss: AcceptedGaps) -> None:
        """Record that people have accepted a loss of records. The lock keeps a new Archived record from omitting it."""
        async with self._working:
            span = (await self.trail.spans())[stack]
            await self.trail.seal(stack, loss_entry(stack, span.head, with_loss(span.losses, loss)))

    async def _check(self, stack: str, span: Span, *, only_if_due: bool = False) -> None:
        if stack not in self._checks:
            self._checks[stack] = ContinuityCheck(self.archive, stack, partial(self._archive_again, stack))
        check, now = self._checks[stack], self.deps.clock.now()
        if not only_if_due or check.is_due(now):
            await check.run(span, self._done.get(stack) or await self._last_archived(stack, span), now)
        if check.problem:
            raise BrokenChainError(check.problem)

    async def _archive_again(self, stack: str, sequence: int) -> bool:
        try:
            await self._archive_next(stack, await self._head_before(stack, sequence))
        except BrokenChainError:
            return False
        return True

    async def _head_before(self, stack: str, sequence: int) -> Head:
        return Head(sequence - 1, (await self._record(stack, sequence)).spec.previous)

    async def _run_and_report(self, stack: str, work: Awaitable[object], problems: dict[str, str]) -> None:
        try:
            await work
            failing = 0
        except (PortError, ValueError) as error:
            failing = 1
            problems.setdefault(stack, str(error))
            log.error("could not archive the audit trail", stack=stack, problem=str(error))
        self.deps.metrics.gauge("audit_archive_failing", failing, stack=stack)

    async def _show(self, problems: Mapping[str, str]) -> None:
        """Write the problems into the Environments' conditions. A write that fails is repeated in the next round."""
        self.deps.last_seen.archive_problems = problems
        for environment in self.deps.store.list(Environment):
            conditions = with_archive_condition(self.deps, environment, environment.status.conditions)
            with suppress(PortError):
                status = environment.status.with_fields(conditions=conditions)
                await write_status(self.deps, environment, status, guarded=True)

    async def _archive_stack(self, stack: str, span: Span, orders: TrailOrders) -> None:
        root = self.deps.options.root_namespace
        # A legal hold on all stacks is recorded in the chain of the operator's namespace.
        text = orders.holds.get(ALL_STACKS if stack == root else stack, "")
        changed = legal_hold_entry(root, span.hold, text)
        if changed is not None:
            await self.trail.seal(stack, changed)
        archived = self._done[stack] = self._done.get(stack) or await self._last_archived(stack, span)
        last_sequence = archived.sequence + self.at_once
        try:
            while archived.sequence < span.head.sequence:
                if archived.sequence >= last_sequence:
                    # Continue with the other stacks. Nothing is deleted before everything is archived.
                    return
                if (following := _following(archived.sequence, span)) > archived.sequence + 1:
                    archived = await self._head_before(stack, following)
                archived = await self._archive_next(stack, archived)
                self._done[stack] = archived
        finally:
            self.deps.metrics.gauge("audit_archive_behind", span.head.sequence - archived.sequence, stack=stack)
        await self._check(stack, span, only_if_due=True)
        await self._prune(stack, span)

    async def _archive_next(self, stack: str, archived: Head) -> Head:
        """Archive the next record. Raises BrokenChainError if it does not continue the chain."""
        record = await self._record(stack, archived.sequence + 1)
        head = verify_next(archived, record.spec)
        until = record.spec.instant + self.retention.archive
        await note_missing_documents(self.archive, record.spec, until)
        await self.archive.put(record_path(stack, head.sequence), record_line(record), until)
        return head

    async def _last_archived(self, stack: str, span: Span) -> Head:
        """Return the record up to which the archive has no gap, counting from the cluster's first record."""
        last_sequence = span.first - 1
        for number in await archived_numbers(self.archive, stack, last_sequence):
            if number > _following(last_sequence, span) or last_sequence == span.head.sequence:
                break
            last_sequence = number
        if last_sequence >= span.first:
            return head_of((await self._archived(record_path(stack, last_sequence))).spec)
        if span.first == 1:
            return genesis(stack)
        before = await self._head_before(stack, span.first)
        # After a restore, the link itself can be among the losses.
        if not span.losses and (span.link is None or before.sequence > span.link.up_to.sequence):
            msg = f"records before {record_name(stack, span.first)} are missing and were not archived"
            raise BrokenChainError(msg)
        return before

    async def _prune(self, stack: str, span: Span) -> None:
        """Delete the stack's oldest records from the cluster, once they are old enough and safely in the archive."""
        now, oldest = self.deps.clock.now(), await self._record(stack, span.first)
        link = span.link.up_to.sequence if span.link else 0
        slack = _SLACK if oldest.spec.sequence > link else timedelta()
        if now - oldest.spec.instant < self.retention.cluster + slack:
            return
        legal_hold = (await self.deps.hub.orders(self.deps.options.root_namespace)).legal_hold(stack)
        if legal_hold is not None:
            log.info("audit records are kept because of a legal hold", stack=stack, held=legal_hold)
            return
        records, summary = await self._first_records(stack)
        leaves = records_to_archive(records, now - self.retention.cluster)
        # A link has limited room for the facts that it repeats about releases, so the rest leaves in the next round.
        if (last := summary.releases.last_to_link()) is not None:
            leaves = leaves[: max(last - span.first + 1, 1)]
        # An earlier process may have stopped after recording the deletion, but before it was complete.
        archived = [record for record in leaves if record.spec.sequence <= link]
        leaves = tuple(archived) or leaves
        if not leaves:
            return
        await self._check_archived(stack, leaves)
        await self._check(stack, span)
        if not archived:
            late_decisions = await recorded_late_decisions(self.deps, stack)
            await self.trail.seal(stack, archived_entry(records, leaves, self._end_times(), summary, late_decisions))
        # After a snapshot of etcd, the records between two in the cluster can be only in the archive.
        for record, following in zip(leaves, records[1:], strict=False):
            meta = record.metadata
            await self.deps.hub.remove("AuditRecord", meta.namespace, meta.name, meta.uid)
            await self.trail.pruned(stack, following.spec.sequence)
        log.info("archived audit records were deleted from the cluster", stack=stack, count=len(leaves))

    async def _check_archived(self, stack: str, leaves: Sequence[AuditRecord]) -> None:
        """Read the records from the archive again before they are deleted. Raises TamperedError if one differs."""
        for record in leaves:
            called = record_path(stack, record.spec.sequence)
            if await self.archive.get(called) != record_line(record):
                msg = f"{called} in the archive differs from the record in the cluster, which is therefore kept"
                raise TamperedError(msg)

    async def _restore(self, stack: str, text: str) -> None:
        """Continue the chain from the archive, if an authorized person requested that for its current head.

        Does nothing if that was done before. Raises BrokenChainError if the archive ends with another record.
        """
        span = (await self.trail.spans()).get(stack)
        ordered_by, head = parse_restore_order(text)
        has_begun = span is not None and span.head.sequence >= head.sequence
        is_last_link = span is not None and span.link is not None and span.link.up_to == head
        is_complete = await self.deps.audit.sealed(stack, link_uid(head), AuditAction.IMPORTED, str(head.sequence))
        if has_begun and (is_complete or not is_last_link or await self._was_archived_up_to(stack, head)):
            return
        entries = await self._read_for_import(stack, None if has_begun else span, ordered_by, head, has_begun=has_begun)
        await self.trail.resume(stack, head, entries[0])
        for entry in entries[1:]:
            await self.trail.seal(stack, entry)
        log.info("the audit trail continues from the archive", stack=stack, head=head.sequence, by=ordered_by)

    async def _was_archived_up_to(self, stack: str, head: Head) -> bool:
        return await self.deps.audit.sealed(stack, link_uid(head), AuditAction.ARCHIVED, str(head.sequence))

    async def _read_for_import(
        self, stack: str, span: Span | None, ordered_by: str, head: Head, *, has_begun: bool
    ) -> Sequence[AuditEntry]:
        """Verify the archive record by record, and compare it with the ``span`` in the cluster.

        If the import ``has_begun`` before, the archive may go on beyond ``head``.
        """
        archived, releases, later, ends = genesis(stack), ReleaseRecords(), list[AuditRecord](), list[AuditRecord]()
        for number in (await archived_numbers(self.archive, stack))[: head.sequence if has_begun else None]:
            record = await self._archived(record_path(stack, number))
            if record.spec.stack != stack:
                msg = f"{record.metadata.name} belongs to stack {record.spec.stack}, not {stack}"
                raise BrokenChainError(msg)
            archived, ends = verify_next(archived, record.spec), [*ends[:1], record]
            releases.add(record.spec)
            if span is not None and archived.sequence == span.head.sequence and archived != span.head:
                msg = f"record {span.head.sequence} of {stack} in the cluster differs from the one in the archive"
                raise BrokenChainError(msg)
            if span is not None and archived.sequence > span.head.sequence:
                later.append(record)
        if archived != head:
            end = f"{archived.sequence} {archived.hash}"
            msg = f"the archive ends with {end}, but {head.sequence} {head.hash} was requested"
            raise BrokenChainError(msg)
        self._check_not_revived(later)
        return imported_entries(ends[-1], ends[0].spec.instant, ordered_by, releases)

    def _check_not_revived(self, later: Sequence[AuditRecord]) -> None:
        """Raise BrokenChainError if a snapshot of etcd brought back a decision that ``later`` records have ended."""
        objects = (obj for kind in LIVING for obj in self.deps.store.list(kind.model))
        if (found := revived(objects, (record.spec for record in later))) is not None:
            msg = f"{found}: run lockflight restore --snapshot instead (docs/backup.md), or delete this object"
            raise BrokenChainError(msg)

    async def _archived(self, name: str) -> AuditRecord:
        content = await self.archive.get(name)
        if content is None:
            msg = f"{name} has disappeared from the archive"
            raise TamperedError(msg)
        return read_record(name, content)

    async def _record(self, stack: str, sequence: int) -> AuditRecord:
        name = record_name(stack, sequence)
        record = await self.deps.hub.get("AuditRecord", self.deps.options.root_namespace, name)
        if not isinstance(record, AuditRecord):
            msg = f"{name} is missing"
            raise BrokenChainError(msg)
        return record

    async def _first_records(self, stack: str) -> tuple[Sequence[AuditRecord], ChainSummary]:
        """Return as many of the oldest records as can leave in one round and one more, with a summary of all."""
        first: list[AuditRecord] = []
        summary, size = ChainSummary(), 0
        async for record in stream_records(self.deps.hub, self.deps.options.root_namespace, f"{STACK_LABEL}={stack}"):
            summary.add(record.spec)
            if len(first) <= _MAX_LEAVING and size <= _MAX_LEAVING_BYTES:
                first.append(record)
                size += len(record_line(record))
        return first, summary

    def _end_times(self) -> Mapping[str, datetime | None]:
        """By UID of every object in the cluster: when it ended."""
        return {
            obj.metadata.uid: ended_at(obj) if isinstance(obj, Promotion | ChangeRequest) else None
            for kind in LIVING
            for obj in self.deps.store.list(kind.model)
        }


def _following(sequence: int, span: Span) -> int:
    """Return the number of the record after ``sequence``, skipping those whose loss was accepted in a restore."""
    expected = unaccepted(Gap(sequence + 1, span.head.sequence), span.losses) if span.losses else ()
    return expected[0].first if expected else sequence + 1


UNCHANGED_INTERVAL: Final = timedelta(hours=1)
"""When to post again although nothing changed, to show that posting still works."""


@dataclass(slots=True)
class CheckpointPoster:
    """Posts the heads of all chains to an external service, so that nobody can shorten a chain unnoticed."""

    deps: Deps
    trail: ChainStore
    post: Checkpoints
    _posted: Mapping[str, Head] = field(default_factory=dict)
    _posted_at: datetime | None = None

    async def round(self) -> None:
        """Post a checkpoint if a chain has grown or the last one is an hour old. If it fails, the next round tries
        again."""
        try:
            heads = {stack: span.head for stack, span in (await self.trail.spans()).items()}
            now = self.deps.clock.now()
            if not heads or (
                self._posted_at is not None and heads == self._posted and now - self._posted_at < UNCHANGED_INTERVAL
            ):
                return
            await self.post.post(checkpoint_content(heads, self.deps.options.root_namespace, now))
        except PortError as error:
            log.error("could not post a checkpoint of the audit trail", problem=str(error))
            self.deps.metrics.gauge("audit_checkpoint_failing", 1)
            return
        self._posted, self._posted_at = heads, now
        self.deps.metrics.gauge("audit_checkpoint_failing", 0)


async def keep_archiving(archiver: Archiver, interval: timedelta) -> None:
    while True:
        try:
            await archiver.round()
        except PortError as error:
            log.warning("could not read the audit trail; trying again", problem=str(error))
        await archiver.deps.clock.sleep(interval)


async def keep_posting(notary: CheckpointPoster, interval: timedelta) -> None:
    while True:
        await notary.round()
        await notary.deps.clock.sleep(interval)
