"""Finds changes that are scheduled for the same application and environment at the same time.

Approvers are told of such a conflict, and the requester is offered the next time that is free.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Final

from lockflight.api.changerequest import ChangeRequest, Conflict, Schedule, Slot
from lockflight.api.common import FAR_AHEAD
from lockflight.policy.calendar.recurrence import Span

_SEARCHED: Final = timedelta(days=92)
"""How far after the last scheduled change a free slot is searched."""
_YEAR: Final = timedelta(days=366)
"""How far ahead scheduled changes count for that, and how long the slot may be. Otherwise, a schedule until the year
2999 would take the operator minutes."""


def schedule_conflicts(
    change: ChangeRequest, other_changes: Sequence[ChangeRequest], applications: Mapping[str, str]
) -> tuple[Conflict, ...]:
    """Return the other changes whose schedule overlaps on the same target.

    ``applications`` maps releases to applications. Of two changes, the one that starts earlier goes first, then the
    older one.
    """
    conflicts = [
        Conflict(
            change=other.metadata.name,
            environment=environment,
            start=other.spec.schedule.start,
            end=other.spec.schedule.end,
            goes_first=_schedule_order(other) < _schedule_order(change),
        )
        for other, environment in _same_target(change, other_changes, applications)
        if change.spec.schedule and other.spec.schedule and _overlap(change.spec.schedule, other.spec.schedule)
    ]
    return tuple(sorted(conflicts, key=lambda c: (c.start, c.change, c.environment)))


def next_free_slot(
    change: ChangeRequest,
    other_changes: Sequence[ChangeRequest],
    applications: Mapping[str, str],
    now: datetime,
    freezes: Callable[[Span], Iterable[Span]],
) -> Slot | None:
    """Return the first period of the same length, not before its own start, in which all its targets are free.

    ``freezes`` returns when the change is frozen in a period. None: there is no such slot for a quarter.
    """
    schedule = change.spec.schedule
    if schedule is None:
        return None
    taken = [
        Span(o.spec.schedule.start.astimezone(UTC), o.spec.schedule.end.astimezone(UTC))
        for o, _ in _same_target(change, other_changes, applications)
        if o.spec.schedule is not None
    ]
    length, earliest = schedule.end - schedule.start, max(schedule.start, now).astimezone(UTC)
    if length > _YEAR:
        return None
    latest = min(max([earliest, *(span.end for span in taken)]), earliest + _YEAR) + _SEARCHED
    start = earliest
    for span in sorted([*taken, *freezes(Span(earliest, latest + length))]):
        if start > latest or start + length <= span.start:
            break
        start = max(start, span.end)
    return Slot(start=start, end=start + length) if start <= latest else None


def _same_target(
    change: ChangeRequest, other_changes: Sequence[ChangeRequest], applications: Mapping[str, str]
) -> Iterator[tuple[ChangeRequest, str]]:
    for other in other_changes:
        if (
            other.status.is_over
            or other.metadata.uid == change.metadata.uid
            or not affect_same_application(change, other, applications)
        ):
            continue
        for environment in change.spec.environments:
            if environment in other.spec.environments:
                yield other, environment


def affect_same_application(one: ChangeRequest, other: ChangeRequest, applications: Mapping[str, str]) -> bool:
    """Return whether both changes affect a common application. ``applications`` maps releases to applications."""
    applications_of_one, applications_of_other = _applications(one, applications), _applications(other, applications)
    return (
        applications_of_one is None
        or applications_of_other is None
        or bool(applications_of_one & applications_of_other)
    )


def _applications(change: ChangeRequest, applications: Mapping[str, str]) -> frozenset[str] | None:
    """Return the affected applications, or None for all. A missing release counts as an application of its own."""
    if change.spec.activity is not None:
        return frozenset(change.spec.activity.applications) or None
    if change.spec.unauthorized is not None:
        return frozenset({change.spec.unauthorized.application})
    name = change.spec.release
    return frozenset({applications.get(name, f"release {name}")})


def _overlap(one: Schedule, other: Schedule) -> bool:
    return one.start < other.end and other.start < one.end


def _schedule_order(change: ChangeRequest) -> tuple[datetime, datetime, str]:
    start = change.spec.schedule.start if change.spec.schedule else FAR_AHEAD
    return start, change.metadata.creation_timestamp or FAR_AHEAD, change.metadata.name
