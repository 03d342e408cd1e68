"""Decides when the operator makes a backup by itself, and when the last one is too old.

The leader makes the backups: a CronJob would need an account that may patch the operator's namespace, and would ask for
backups during a restore. None is made while the archive has audit records that the cluster lacks, so that an empty new
installation does not hide the last good backup.
"""

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Final

SOON: Final = timedelta(minutes=1)
"""The pause after a start, which may have brought another key or archive, and while there is nothing to back up."""
RETRY: Final = timedelta(minutes=5)
_WITHOUT_SCHEDULE: Final = timedelta(days=1)
"""The interval that is expected of somebody else's scheduler."""


@dataclass(slots=True)
class BackupSchedule:
    """The schedule of one process."""

    interval: timedelta = timedelta()
    """Zero: backups are only made on order."""
    _due: datetime | None = None

    @property
    def max_age(self) -> timedelta:
        """The age of the last backup from which on it is overdue: one may be missed."""
        return 2 * (self.interval or _WITHOUT_SCHEDULE) + RETRY

    def is_due(self, now: datetime) -> bool:
        """Whether to make a backup now. The first call starts the schedule."""
        self._due = self._due or now + min(SOON, self.interval)
        return bool(self.interval) and now >= self._due

    def postpone(self, now: datetime, pause: timedelta | None = None) -> None:
        """Wait for the whole interval, or for ``pause`` if that is shorter."""
        self._due = now + min(pause or self.interval, self.interval)


def backup_age(name: str, now: datetime) -> timedelta | None:
    """The age of the backup with this name; None if it is not the name of one."""
    try:
        made = datetime.strptime(name, "%Y%m%d-%H%M%S").replace(tzinfo=UTC)
    except ValueError:
        return None
    return max(now - made, timedelta())
