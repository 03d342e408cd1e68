"""Archives the signatures and attestations that a deployment relied on, if the archive was down at the time (ADR 0398).

The audit record Applied names these documents. Before that record is archived, each missing document gets a note in the
archive that says from which registry to fetch it. ``DocumentFetcher`` works through the notes. So no restart or
deletion forgets a document, and no record waits for a registry.
"""

from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Final

import structlog

from lockflight.api.auditrecord import AuditAction, AuditRecordSpec
from lockflight.api.common import Digest, Schema
from lockflight.policy.audit.events import Applied
from lockflight.policy.audit.facts import UnreadableRecordError
from lockflight.policy.common.digests import content_digest
from lockflight.policy.supply_chain.artifacts.facts import document_path, missing_documents_folder
from lockflight.policy.supply_chain.artifacts.listing import reference_of
from lockflight.ports.audit import Archive, ChainStore, DocumentArchive, read_document
from lockflight.ports.errors import GoneError, PortError
from lockflight.workflow.runtime.deps import Deps

log = structlog.get_logger()

_INTERVAL: Final = timedelta(minutes=1)
_LONGEST_PAUSE: Final = timedelta(hours=6)


class _Note(Schema):
    document: Digest
    reference: str


async def note_missing_documents(archive: Archive, record: AuditRecordSpec, until: datetime) -> None:
    """Leave a note for each document that the record relies on and the archive lacks. Raises PortError."""
    for note in _documents_of(record) if record.action is AuditAction.APPLIED else ():
        with suppress(PortError):
            if await read_document(archive, record.stack, note.document) is not None:
                continue
        content = note.model_dump_json().encode()
        name = content_digest(content).removeprefix("sha256:")
        await archive.put(f"{missing_documents_folder(record.stack)}{name}.json", content, until)


def _documents_of(start: AuditRecordSpec) -> set[_Note]:
    try:
        artifacts = Applied.of(start).artifacts
    except UnreadableRecordError:
        log.error("an audit record has unreadable signatures", stack=start.stack, sequence=start.sequence)
        artifacts = Applied.of(start).salvaged().artifacts
    signatures = ((artifact, each) for artifact in artifacts for each in artifact.signatures)
    return {_Note(document=each.document, reference=reference_of(of, each.platform)) for of, each in signatures}


@dataclass(slots=True)
class DocumentFetcher:
    """Fetches the documents that the notes name. What it remembers only saves requests."""

    deps: Deps
    trail: ChainStore
    documents: DocumentArchive
    _done: set[str] = field(default_factory=set)
    _failed: dict[str, tuple[datetime, timedelta]] = field(default_factory=dict)
    """By the path of a note: when it was last tried, and the pause after that."""

    async def keep_fetching(self) -> None:
        """Run a round once per minute, forever."""
        while True:
            await self.deps.clock.sleep(_INTERVAL)
            with suppress(PortError):
                await self.round()

    async def round(self) -> None:
        """Try each note that is due, also of removed stacks. Raises PortError if the audit trail cannot be read."""
        for stack in await self.trail.spans():
            try:
                paths = await self.documents.archive.names(missing_documents_folder(stack))
            except PortError as error:
                log.warning("could not look for missing signed documents", stack=stack, problem=str(error))
                continue
            for path in (each for each in paths if each not in self._done):
                await self._try(stack, path)

    async def _try(self, stack: str, path: str) -> None:
        now = self.deps.clock.now()
        tried_at, pause = self._failed.get(path, (now, timedelta()))
        if now < tried_at + pause:
            return
        try:
            await self._fetch(stack, _Note.model_validate_json(await self.documents.archive.get(path) or b""))
        except Exception as error:  # noqa: BLE001
            # Whatever is wrong with one document must not stop the others.
            log.error("could not archive a signed document; trying again", note=path, problem=repr(error))
            self._failed[path] = now, min(2 * pause or _INTERVAL, _LONGEST_PAUSE)
        else:
            self._done.add(path)
            self._failed.pop(path, None)

    async def _fetch(self, stack: str, note: _Note) -> None:
        archive, until = self.documents.archive, self.deps.clock.now() + self.documents.retention
        if await read_document(archive, stack, note.document) is not None:
            return
        for document in (await self.deps.artifact_signatures.find(note.reference)).documents:
            if content_digest(document) == note.document:
                await archive.put(document_path(stack, note.document), document, until)
                return
        msg = f"{note.reference} no longer has the document {note.document}: push it there again"
        raise GoneError(msg)
