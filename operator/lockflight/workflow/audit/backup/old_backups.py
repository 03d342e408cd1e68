"""Deletes old backups from an archive on a volume, which has no lifecycle rules as S3 does.

A CronJob would need a second pod on a volume that often only one node can mount. This module gets its own function for
deleting, because the Archive port has none, so that no other code can remove a record.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from datetime import datetime, timedelta

import structlog

from lockflight.policy.audit.backup.format import FOLDER, SUFFIX
from lockflight.policy.audit.backup.schedule import backup_age
from lockflight.ports.audit import Archive
from lockflight.ports.errors import PortError

log = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class OldBackups:
    """How long backups stay, and how a path in the archive is deleted."""

    kept_for: timedelta
    delete: Callable[[str], Awaitable[None]]

    async def remove(self, archive: Archive, latest: datetime) -> None:
        """Delete the backups that are ``kept_for`` older than the time ``latest``, except the newest one."""
        try:
            ages = {
                path: age
                for path in await archive.names(FOLDER)
                if (age := backup_age(path.removeprefix(FOLDER).removesuffix(SUFFIX), latest)) is not None
            }
            for path in sorted(ages)[:-1]:
                if ages[path] > self.kept_for:
                    await self.delete(path)
        except PortError as error:
            log.warning("could not delete old backups; trying again with the next one", problem=str(error))
