"""Defines the ports for the audit trail, for its archive outside the cluster, and for its checkpoints.

The trail has one hash chain of records for each stack, whose last record is its "head". Old records, and objects that
retention has "pruned" from the cluster, are only in the archive. A checkpoint is a signed list of the heads.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any, Final, Protocol, runtime_checkable

from lockflight.api.auditrecord import AuditAction, AuditRecord
from lockflight.api.notifier import Account
from lockflight.policy.audit.archive import (
    RECORDS_FOLDER,
    ArchiveLink,
    LegalHold,
    is_record_path,
    record_path,
    sequence_of,
    stack_folder,
    stack_of_path,
)
from lockflight.policy.audit.chain import AuditEntry, Head, SealedRule
from lockflight.policy.audit.losses import AcceptedGaps
from lockflight.policy.audit.release_records import ReleaseRecords
from lockflight.policy.audit.retention.archived import ArchivedObjects, archived_path, read_archived_file
from lockflight.policy.common.digests import content_digest
from lockflight.policy.history.deliveries import DeliveryRecords
from lockflight.policy.supply_chain.artifacts.facts import document_path
from lockflight.ports.errors import TamperedError, UnreachableError


class Archive(Protocol):
    """Storage for audit records outside the cluster. Each record has its own name and is written once."""

    async def put(self, name: str, content: bytes, until: datetime) -> None:
        """Store ``content`` under ``name``, read it back and compare it; no effect if it is already stored.

        The content should be kept until ``until``, as far as the store supports it. Raises TamperedError if there is
        different content, and PortError.
        """
        ...

    async def get(self, name: str) -> bytes | None:
        """The content with this name; None if there is none. Raises PortError."""
        ...

    async def names(self, folder: str, after: str = "") -> Sequence[str]:
        """The names that start with ``folder`` and follow ``after``, sorted. Raises PortError."""
        ...


@runtime_checkable
class RestrictedArchive(Protocol):
    """An archive of which a reader may have only some folders."""

    async def denies(self, folder: str) -> bool:
        """Whether the store knows the reader, but does not let them list that folder. Raises PortError."""
        ...


_PARALLEL_READS: Final = 16


async def stacks_in_archive(archive: Archive) -> list[str]:
    """The stacks that have records there. Raises PortError."""
    return sorted({stack for path in await archive.names(RECORDS_FOLDER) if (stack := stack_of_path(path))})


async def archived_numbers(archive: Archive, stack: str, after: int = 0) -> list[int]:
    """Return the numbers of the stack's archived records that follow ``after``, in order. Raises PortError."""
    paths = await archive.names(stack_folder(stack), record_path(stack, after))
    return [sequence_of(path) for path in paths if is_record_path(path)]


async def read_archive(archive: Archive, stack: str) -> AsyncIterator[tuple[str, bytes]]:
    """Path and content of each record of a stack, in order. Holds only a few at a time. Raises PortError."""
    paths = [path for path in await archive.names(stack_folder(stack)) if not path.endswith("/")]
    async for each in read_files(archive, paths):
        yield each


async def read_files(archive: Archive, paths: Sequence[str]) -> AsyncIterator[tuple[str, bytes]]:
    """Each path with its content, which is empty if it is missing. Raises PortError."""
    for first in range(0, len(paths), _PARALLEL_READS):
        some = paths[first : first + _PARALLEL_READS]
        for path, content in zip(some, await asyncio.gather(*map(archive.get, some)), strict=True):
            yield path, content or b""


_PATIENCE_SECONDS: Final = 10.0
_PAUSE_SECONDS: Final = 120.0


class TimeLimit:
    """Limits the time of calls to the archive before a deployment. After a timeout, all fail at once for a while."""

    def __init__(self) -> None:
        self._paused_until = 0.0

    async def call[T](self, request: Callable[[], Awaitable[T]]) -> T:
        """The answer to the request. Raises PortError."""
        now = asyncio.get_running_loop().time
        if now() >= self._paused_until:
            try:
                async with asyncio.timeout(_PATIENCE_SECONDS):
                    return await request()
            except TimeoutError:
                self._paused_until = now() + _PAUSE_SECONDS
        msg = f"the archive has not answered within {_PATIENCE_SECONDS:.0f} seconds: check its volume or bucket"
        raise UnreachableError(msg)


@dataclass(frozen=True, slots=True)
class DocumentArchive:
    """Keeps signed documents and pruned objects beside the audit records, under their digests."""

    archive: Archive
    retention: timedelta
    limit: TimeLimit = field(default_factory=TimeLimit, init=False, compare=False)

    async def keep(self, stack: str, document: bytes, now: datetime) -> None:
        """Store it; no effect if it is already stored. Raises PortError, also if that takes too long."""
        path = document_path(stack, content_digest(document))
        await self.limit.call(lambda: self.archive.put(path, document, now + self.retention))

    async def keep_pruned(self, stack: str, name: str, content: bytes, now: datetime) -> None:
        """Store a file with the pruned objects of the release with this name. Raises PortError."""
        await self.archive.put(archived_path(stack, name, content_digest(content)), content, now + self.retention)


async def read_document(archive: Archive, stack: str, digest: str) -> bytes | None:
    """The signed document with this digest; None if it is not there. Raises TamperedError, PortError."""
    path = document_path(stack, digest)
    document = await archive.get(path)
    if document is not None and content_digest(document) != digest:
        msg = f"{path} in the archive is not the document that was recorded"
        raise TamperedError(msg)
    return document


async def read_pruned(archive: Archive, stack: str, name: str, digest: str) -> ArchivedObjects | None:
    """The pruned objects in the file with this digest; None if it is not there. ``name`` is that of their release.

    Raises TamperedError, PortError, and ValueError if this version cannot read them.
    """
    path = archived_path(stack, name, digest)
    content = await archive.get(path)
    if content is not None and content_digest(content) != digest:
        msg = f"{path} in the archive is not the file that was recorded"
        raise TamperedError(msg)
    return read_archived_file(path, content) if content is not None else None


@dataclass(frozen=True, slots=True)
class Span:
    """The part of a chain that is in the cluster."""

    first: int
    """Number of its first record in the cluster; 0 if there is none."""
    head: Head
    link: ArchiveLink | None
    """Connects it to the records that are only in the archive."""
    hold: LegalHold = LegalHold()
    """The latest recorded legal hold."""
    compared_at: datetime | None = None
    """When the records were last compared with Helm's storage."""
    compared_up_to: int = 0
    """Number of the last record that needs no further comparison; that of the comparison itself is one."""
    findings: int = 0
    """How many differences and unread namespaces the last comparison had."""
    unread: frozenset[str] = frozenset()
    """The namespaces that the last comparison could not read."""
    has_first_deployment: bool = False
    """Whether one has begun or ended in a namespace of another cluster since the last comparison."""
    losses: tuple[AcceptedGaps, ...] = ()
    """What people have accepted as lost."""
    accounts: Mapping[str, Account] = field(default_factory=dict)
    """By user name: the groups in the last record of a decision of that user."""


class Audit(Protocol):
    """The audit trail: one hash chain per stack (see policy.audit.chain)."""

    async def seal(self, stack: str, entry: AuditEntry) -> None:
        """Add ``entry`` to the chain of ``stack``. Can be repeated: it has no effect if the entry is already there.

        Raises PortError if it may not have been recorded; the recorded action must not happen then.
        """
        ...

    async def sealed(self, stack: str, uid: str, action: AuditAction, key: str = "") -> bool:
        """Whether this was already recorded, for callers that must know before they gather facts. Raises PortError."""
        ...

    async def began(self, stack: str) -> datetime | None:
        """The time of the stack's oldest record in the cluster. Raises PortError."""
        ...

    async def link(self, stack: str) -> ArchiveLink | None:
        """What connects the stack's records in the cluster to those in the archive. Raises PortError."""
        ...

    async def rules(self, stack: str | None = None) -> Sequence[SealedRule]:
        """The latest record of every rule object in one stack, or in all. Raises PortError."""
        ...

    async def rule(self, kind: str, namespace: str, name: str) -> AuditRecord | None:
        """The latest record of a subject with one of the ``STATE_ACTIONS``, such as a rule. Raises PortError."""
        ...

    async def release_records(self, stack: str) -> ReleaseRecords:
        """What the chain says about the stack's releases, from memory. Raises PortError."""
        ...

    async def deliveries(self, stack: str) -> DeliveryRecords:
        """What the chain says about the stack's deliveries to production, from memory. Raises PortError."""
        ...


class ChainStore(Protocol):
    """The audit trail from the perspective of archiving."""

    async def spans(self) -> Mapping[str, Span]:
        """All stacks with records in the cluster, except those with ``problems``. Raises PortError."""
        ...

    async def problems(self) -> Mapping[str, str]:
        """By stack, why its chain cannot be continued. Raises PortError."""
        ...

    async def seal(self, stack: str, entry: AuditEntry) -> None:
        """See ``Audit.seal``."""
        ...

    async def pruned(self, stack: str, first: int) -> None:
        """Called after the records before that number were deleted from the cluster."""
        ...

    async def resume(self, stack: str, head: Head, entry: AuditEntry) -> bool:
        """Continue a chain with ``entry`` after a head that is only in the archive. False if the chain is already there
        or further."""
        ...


class Checkpoints(Protocol):
    """Stores the heads of the audit chains outside the cluster."""

    async def post(self, content: Mapping[str, Any]) -> None:
        """Sign the content and send it. Raises PortError."""
        ...
