"""Lists the entries of a stack's calendar: sprints, trains, meetings, change windows, freezes, and changes.

Commands and pages show them, and ``icalendar.py`` exports them.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, time, timedelta
from enum import StrEnum

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.freezewindow import FreezeWindow, versions_in_force
from lockflight.api.releasecalendar import ReleaseCalendar, TrainStatus
from lockflight.policy.calendar import windows
from lockflight.policy.calendar.boarding import calendar_key
from lockflight.policy.calendar.freezes import describe_frozen_train, frozen_trains, is_lifted
from lockflight.policy.calendar.meetings import MEETING_LENGTH, meetings
from lockflight.policy.calendar.recurrence import Span
from lockflight.policy.calendar.times import InvalidTime, instant_at, local_and_utc
from lockflight.policy.calendar.trains import Trains, all_trains, trains
from lockflight.policy.calendar.windows import change_window_times, critical_days


class EntryKind(StrEnum):
    """Kinds of entries."""

    SPRINT = "Sprint"
    CUT_OFF = "Cut-off"
    CANDIDATE = "Candidate"
    PRODUCTION = "Production"
    MEETING = "CAB"
    FREEZE = "Freeze"
    CRITICAL = "Critical date"
    WINDOW = "Change window"
    CHANGE = "Change"
    LINK = "Calendar link"


@dataclass(frozen=True, slots=True)
class Entry:
    """One entry. Without an end, it is a single time, or a freeze that lasts until it is lifted."""

    kind: EntryKind
    uid: str
    """Stays the same when the entry moves, so that calendar programs update it."""
    title: str
    start: datetime
    end: datetime | None = None
    detail: str = ""
    all_day: bool = False
    """It covers whole days, from midnight to midnight."""
    train: TrainStatus | None = None
    """The train whose date it is."""
    reason: str = ""
    """For a freeze: why, which is also in the title."""

    def within(self, since: datetime, until: datetime) -> bool:
        """Whether the entry overlaps [since, until)."""
        ends = self.end or (datetime.max.replace(tzinfo=since.tzinfo) if self.kind is EntryKind.FREEZE else None)
        return self.start < until and (since <= self.start if ends is None else since < ends)


@dataclass(frozen=True, slots=True)
class Schedule:
    """The entries of a period, the earliest first, and the problems with objects that are missing in it."""

    entries: tuple[Entry, ...]
    problems: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    """Release trains that freezes keep out of production."""


def build_schedule(  # noqa: PLR0913
    calendars: Iterable[ReleaseCalendar],
    freezes: Iterable[FreezeWindow],
    changes: Iterable[ChangeRequest],
    since: datetime,
    until: datetime,
    now: datetime | None = None,
    *,
    for_tiers: Iterable[ReleaseCalendar] = (),
) -> Schedule:
    """Return all entries in [since, until), without lifted freezes and changes that ended unused.

    Trains that have gone to production by ``now`` are shown as they were. ``for_tiers`` are calendars that the stack
    does not follow, of which only the critical dates that name tiers count.
    """
    all_entries: list[Entry] = []
    problems: list[str] = []
    warnings: list[str] = []
    freezes = tuple(freezes)
    for calendar in calendars:
        try:
            all_entries += _of_calendar(calendar, since, until, now or since)
            frozen = frozen_trains(calendar, freezes, max(since, now or since))
            warnings += [describe_frozen_train(row, calendar) for row in frozen if row.production < until]
            all_entries += _of_critical_dates(calendar, since, until)
            all_entries += _of_windows(calendar, since, until)
        except InvalidTime as error:
            problems.append(f"calendar {calendar_key(calendar)}: {error}")
    for calendar in for_tiers:
        try:
            all_entries += _of_critical_dates(calendar, since, until, only_tiers=True)
        except InvalidTime as error:
            problems.append(f"calendar {calendar_key(calendar)}: {error}")
    for freeze in freezes:
        try:
            approved, *edits = versions_in_force([freeze])
            all_entries += _of_freeze(approved, since, until)
            all_entries += (
                replace(entry, uid=f"{entry.uid}.edit", title=f"{entry.title} (as edited)")
                for edit in edits
                for entry in _of_freeze(edit, since, until)
            )
        except ValueError as error:
            problems.append(f"freeze {freeze.metadata.namespace}/{freeze.metadata.name}: {error}")
    for change in changes:
        all_entries += _of_change(change)
    entries_by_uid = {entry.uid: entry for entry in all_entries if entry.within(since, until)}
    entries = tuple(sorted(entries_by_uid.values(), key=lambda e: (e.start, e.kind, e.uid)))
    return Schedule(entries, tuple(problems), tuple(warnings))


def _of_calendar(calendar: ReleaseCalendar, since: datetime, until: datetime, now: datetime) -> Iterator[Entry]:
    calendar_trains, uid = trains(calendar), f"{calendar.metadata.namespace}.{calendar.metadata.name}"
    for meeting in meetings(calendar, since, until):
        yield Entry(
            EntryKind.MEETING, f"{uid}.cab.{meeting.name}.{meeting.at.astimezone(calendar_trains.zone):%Y%m%d}",
            f"CAB meeting {meeting.name}", meeting.at, meeting.at + MEETING_LENGTH,
            f"Changes raised before {local_and_utc(meeting.submit_by, calendar_trains.zone)} are on the agenda.",
        )  # fmt: skip
    if not calendar_trains:
        return
    # A train's first time is its cut-off, so stop at the first cut-off after the period. That train is kept, because
    # the period's last sprints bear its name.
    train_rows: list[TrainStatus] = []
    for train in all_trains(calendar, since, now):
        train_rows.append(train)
        if train.cut_off >= until:
            break
    yield from _sprints(calendar_trains, train_rows, uid, since, until)
    for train in train_rows:
        name = train.name
        yield Entry(
            EntryKind.CUT_OFF, f"{uid}.{name}.cut-off", f"Cut-off of train {name}", train.cut_off,
            detail="Releases made before this time are on the train.", train=train,
        )  # fmt: skip
        yield Entry(
            EntryKind.CANDIDATE, f"{uid}.{name}.candidate", f"Train {name} to UAT", train.candidate,
            detail="Its releases may enter tier UAT from now on.", train=train,
        )  # fmt: skip
        new_times = calendar_trains.moved_to(name)
        yield Entry(
            EntryKind.PRODUCTION, f"{uid}.{name}.production", f"Train {name} to production",
            train.production, train.production_until,
            "Its releases may enter tier Production; what has not started by the end takes the next train."
            f"{f' Moved: {new_times.reason}' if new_times else ''}", train=train,
        )  # fmt: skip


def _sprints(
    calendar_trains: Trains, train_rows: Sequence[TrainStatus], uid: str, since: datetime, until: datetime
) -> Iterator[Entry]:
    """The sprints with the trains that release their work."""
    past = {row.production: row.name for row in train_rows}
    sprint = calendar_trains.sprint(max(calendar_trains.first_day, calendar_trains.day_of(since)))
    while (start := calendar_trains.begins(sprint)) < until:
        train = calendar_trains.train(calendar_trains.of_sprint(sprint))
        number = (sprint.start - train.start).days // calendar_trains.sprint_days + 1
        after = sprint.end + timedelta(days=1)
        end = instant_at(after, time(0), calendar_trains.zone)
        title = f"Sprint {number} of train {train.name}"
        if train.production not in past:
            # The rules have changed since: the next train after the sprint took its releases.
            next_change = min((change_at for change_at in past if change_at > start), default=None)
            title = f"Sprint of train {past[next_change]}" if next_change else title
        yield Entry(EntryKind.SPRINT, f"{uid}.sprint.{sprint.start}", title, start, end, all_day=True)
        sprint = calendar_trains.sprint(after)


def _of_critical_dates(
    calendar: ReleaseCalendar, since: datetime, until: datetime, *, only_tiers: bool = False
) -> Iterator[Entry]:
    zone, uid = trains(calendar).zone, f"{calendar.metadata.namespace}.{calendar.metadata.name}"
    for critical, day, freeze, is_edit in critical_days(calendar, range(since.year - 1, until.year + 2)):
        if only_tiers and not critical.tiers:
            continue
        name, edited = f"{uid}.{critical.name}.{day}", " (as edited)" if is_edit else ""
        yield Entry(
            EntryKind.CRITICAL, name, f"Critical date: {critical.name}",
            instant_at(day, time(0), zone), instant_at(day + timedelta(days=1), time(0), zone), all_day=True,
        )  # fmt: skip
        for start, end in windows.freeze_occurrences(freeze).overlapping(Span(since, until)):
            yield Entry(
                EntryKind.FREEZE, f"{name}.freeze{'.edit' if is_edit else ''}", f"Freeze: {critical.name}{edited}",
                start, end,
                f"Critical date {day}. {_describe_selector(freeze)}", reason=f"{critical.name}{edited}",
            )  # fmt: skip


def _of_windows(calendar: ReleaseCalendar, since: datetime, until: datetime) -> Iterator[Entry]:
    for window in calendar.spec.change_windows:
        uid = f"{calendar.metadata.namespace}.{calendar.metadata.name}.window.{window.name}"
        for span in change_window_times(calendar, window, since, until):
            yield Entry(
                EntryKind.WINDOW, f"{uid}.{span.start:%Y%m%dT%H%M%SZ}", f"Change window {window.name}",
                span.start, span.end,
                f"For changes of type {', '.join(window.types)}.",
            )  # fmt: skip


def _of_freeze(freeze: FreezeWindow, since: datetime, until: datetime) -> Iterator[Entry]:
    if is_lifted(freeze) or freeze.spec.train is not None:
        return
    uid, title = f"freeze.{freeze.metadata.namespace}.{freeze.metadata.name}", f"Freeze: {freeze.spec.reason}"
    occurrences = windows.freeze_occurrences(freeze)
    for start, end in occurrences.overlapping(Span(since, until)):
        yield Entry(
            EntryKind.FREEZE,
            uid if freeze.spec.recurrence is None else f"{uid}.{start:%Y%m%dT%H%M%SZ}",
            title,
            start,
            None if end == windows.FOREVER else end,
            _describe_selector(freeze),
            reason=freeze.spec.reason,
        )


def _describe_selector(freeze: FreezeWindow) -> str:
    selector = freeze.spec.environments
    parts = [
        f"{label} {', '.join(names)}"
        for label, names in (
            ("tiers", selector.tiers if selector else ()),
            ("environments", selector.names if selector else ()),
            ("applications", freeze.spec.applications),
        )
        if names
    ]
    return f"Holds {'; '.join(parts) or 'everything'}."


def _of_change(change: ChangeRequest) -> Iterator[Entry]:
    schedule, phase = change.spec.schedule, change.status.phase
    if schedule is None or (phase is not None and phase.ended and not change.status.used_by):
        return
    description = f"{change.spec.type} change, {phase or 'New'}: {change.spec.reason}"
    yield Entry(
        EntryKind.CHANGE, change_uid(change), f"{change.metadata.name}: {change.spec.title}",
        schedule.start, schedule.end, description,
    )  # fmt: skip


def change_uid(change: ChangeRequest) -> str:
    """The UID of the entry for a change."""
    return f"change.{change.metadata.namespace}.{change.metadata.name}"
