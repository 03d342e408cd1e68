"""Calendar entries for mails."""

from datetime import datetime, timedelta
from typing import Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.policy.calendar.schedule import Entry, EntryKind, build_schedule

_AHEAD: Final = timedelta(days=366)
_MEETING_SOON: Final = timedelta(days=2)


def appointment(
    source: ChangeRequest | FreezeWindow | ReleaseCalendar, release: Release | None, now: datetime
) -> Entry | None:
    """The schedule of a change, else the time in which its release train goes to production; the next time of a freeze;
    or the next meeting of the CAB. None if there is none ahead."""
    match source:
        case ChangeRequest():
            found = build_schedule((), (), (source,), now, now + _AHEAD).entries
            if not found and source.spec.schedule is None and not (source.status.phase and source.status.phase.ended):
                return _train(source, release, now)
        case FreezeWindow():
            found = build_schedule((), (source,), (), now, now + _AHEAD).entries
        case ReleaseCalendar():
            entries = build_schedule((source,), (), (), now, now + _MEETING_SOON).entries
            found = tuple(entry for entry in entries if entry.kind is EntryKind.MEETING)
    return found[0] if found else None


def _train(change: ChangeRequest, release: Release | None, now: datetime) -> Entry | None:
    for row in release.status.trains if release else ():
        if row.production_until > now and change.status.train is not None:
            return Entry(
                EntryKind.PRODUCTION,
                f"{row.calendar.replace('/', '.')}.{row.name}.production",
                f"Train {row.name} to production, with {change.metadata.name}: {change.spec.title}",
                row.production,
                row.production_until,
            )
    return None
