"""Copies an archive on a volume to a bucket or to another volume, while the operator goes on using it.

The operator does this itself: a Job would miss what is archived after it has ended, and an init container would prevent
rollbacks for hours. The price is that a failing copy stops archiving.
"""

import asyncio
import os
from collections.abc import AsyncIterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

import structlog

from lockflight.adapters.archive import FolderArchive
from lockflight.policy.audit.archive import RECORDS_FOLDER
from lockflight.policy.audit.backup.format import FOLDER as BACKUPS_FOLDER
from lockflight.policy.audit.backup.format import LOCKED_FOR
from lockflight.ports.audit import Archive
from lockflight.ports.errors import PortError, RefusedError
from lockflight.ports.operator import Clock

log = structlog.get_logger()

_FILES_AT_ONCE: Final = 4
"""Fewer than an archive has threads, so that new records do not wait for old ones."""
_REPORT_EVERY: Final = 10_000
_RETRY: Final = timedelta(seconds=30)
_REMINDER: Final = timedelta(hours=1)


class CopiedArchive(FolderArchive):
    """An archive in a folder that also writes each new file to a copy. ``keep_copying`` adds the older files.

    A new file goes to the copy first, and is not archived unless that works. So a copy that was complete once stays
    complete whenever the operator stops, and the next operator can use it as its archive.
    """

    def __init__(self, folder: Path, copy: Archive, retention: timedelta) -> None:
        """A bucket with object lock keeps a file for ``retention``, from the day on which it was first archived."""
        super().__init__(folder)
        self._copy, self._retention = copy, retention

    async def put(self, name: str, content: bytes, until: datetime) -> None:
        """Store ``content`` in the copy, and then in the folder. Raises TamperedError, PortError."""
        # What the folder is going to refuse must not get into the copy.
        if await self.get(name) in (None, content):
            await self._copy.put(name, content, until)
        await super().put(name, content, until)

    async def delete(self, name: str) -> None:
        """Delete an old backup, also from a copy on a volume. Raises PortError."""
        if isinstance(self._copy, FolderArchive):
            await self._copy.delete(name)
        await super().delete(name)

    async def keep_copying(self, clock: Clock) -> None:
        """Copy and compare all files, and then say so regularly, because logs are rotated."""
        count = 0
        async for names in self._batches("", clock):
            await asyncio.gather(*(self._copy_file(name, clock) for name in names))
            count += len(names)
            if count % _REPORT_EVERY < len(names):
                log.info("the copy of the archive is under way", files=count)
        while True:
            log.info("the copy of the archive is complete", files=count)
            await clock.sleep(_REMINDER)

    async def _batches(self, folder: str, clock: Clock) -> AsyncIterator[list[str]]:
        """The names of all files below a folder. Only those of a few folders are in memory at a time.

        Records come last, and from the newest to the oldest. So if an unfinished copy is taken for the archive, it
        lacks the beginning of a chain, which the operator notices.
        """
        while True:
            try:
                names, folders = await self._run_in_thread(self._entries, folder)
                break
            except PortError as error:
                await _report_and_wait(error, clock)
        # A backup can take hundreds of megabytes of memory.
        size = 1 if folder == BACKUPS_FOLDER else _FILES_AT_ONCE
        for first in range(0, len(names), size):
            yield names[first : first + size]
        for each in sorted(folders, key=lambda name: name == RECORDS_FOLDER):
            async for batch in self._batches(each, clock):
                yield batch

    def _entries(self, folder: str) -> tuple[list[str], list[str]]:
        """The files in a folder in descending order, and the folders. Raises OSError, RefusedError."""
        names, folders = [], []
        with os.scandir(self._folder / folder) as entries:
            for entry in entries:
                if entry.name.startswith(".") or entry.name == "lost+found":
                    continue
                if entry.is_dir(follow_symlinks=False):
                    folders.append(f"{folder}{entry.name}/")
                elif entry.is_file(follow_symlinks=False):
                    names.append(folder + entry.name)
                else:
                    # A link could lead to the operator's token or keys, which the copy's readers would then get.
                    msg = f"{entry.path} is a link or a special file, which Lockflight never writes: remove it"
                    raise RefusedError(msg)
        return sorted(names, reverse=True), folders

    async def _copy_file(self, name: str, clock: Clock) -> None:
        """Try until it works, so that one failed request does not start hours of copying again."""
        while True:
            try:
                if (found := await self._run_in_thread(self._read_with_time, name)) is not None:
                    content, written_at = found
                    until = written_at + (LOCKED_FOR if name.startswith(BACKUPS_FOLDER) else self._retention)
                    await self._copy.put(name, content, until)
                break
            except PortError as error:
                await _report_and_wait(error, clock)

    def _read_with_time(self, name: str) -> tuple[bytes, datetime] | None:
        """Return a file's content and time; None for a backup that has expired since it was listed."""
        content = self._read(name)
        return None if content is None else (content, datetime.fromtimestamp(self._path(name).stat().st_mtime, UTC))


async def _report_and_wait(error: PortError, clock: Clock) -> None:
    log.error("the copy of the archive has stopped; trying again", problem=str(error))
    await clock.sleep(_RETRY)
