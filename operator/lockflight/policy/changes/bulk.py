"""Bulk changes, and changes that are scheduled at the same time.

A bulk change is one approval for releases of several stacks. It lives in the operator's namespace, and its plans and
uses name their targets ``stack/environment``. ``part_for_stack`` returns it as one stack sees it: as an ordinary
change for the stack's own release.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from itertools import chain
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangePhase, ChangePlan, ChangeRequest, Conflict, Schedule, Slot, Use
from lockflight.api.common import Meta, Ref, find
from lockflight.api.release import Release, ReleaseSpec, Source
from lockflight.policy.approvals.required import authors_of
from lockflight.policy.calendar.recurrence import Span


@dataclass(frozen=True, slots=True)
class BulkTarget:
    """One release in one environment of one stack."""

    stack: str
    release: str
    environment: str

    @property
    def name(self) -> str:
        """The name in the plans and uses of the bulk change."""
        return qualified_name(self.stack, self.environment)


def qualified_name(stack: str, name: str) -> str:
    return f"{stack}/{name}"


def bulk_targets(change: ChangeRequest) -> tuple[BulkTarget, ...]:
    """Return the targets of a bulk change in the order of its spec; empty for other changes."""
    return tuple(
        BulkTarget(row.stack, row.name, environment)
        for row in change.spec.releases or ()
        for environment in change.spec.environments
    )


def with_all_targets(change: ChangeRequest) -> ChangeRequest:
    """Return a bulk change with one environment for each of its targets; other changes as they are."""
    if change.spec.releases is None:
        return change
    names = tuple(target.name for target in bulk_targets(change))
    return change.with_fields(spec=change.spec.with_fields(environments=names))


def part_for_stack(change: ChangeRequest, stack: str) -> ChangeRequest | None:
    """Return a bulk change as ``stack`` sees it, or None if it has no release of that stack; other changes as they are.

    It keeps the metadata, approvals, and plan digest of the bulk change, because people approve all of it.
    """
    if change.spec.releases is None:
        return change
    row = next((row for row in change.spec.releases if row.stack == stack), None)
    if row is None:
        return None
    spec = change.spec.with_fields(releases=None, release_ref=Ref(name=row.name))
    status = change.status.with_fields(plans=tuple(_plans(change, stack)), used_by=tuple(_uses(change, stack)))
    return change.with_fields(spec=spec, status=status)


def includes_stack(change: ChangeRequest, stack: str, release: str | None = None) -> bool:
    """Return whether this is a bulk change for ``release`` of that stack, or for any if ``release`` is None."""
    return any(row.stack == stack and release in (None, row.name) for row in change.spec.releases or ())


def change_name_in_stack(change: ChangeRequest, stack: str) -> str:
    """Return the name by which promotions of ``stack`` refer to the change."""
    meta = change.metadata
    return meta.name if meta.namespace == stack else qualified_name(meta.namespace, meta.name)


def why_not_approved(change: ChangeRequest) -> str | None:
    """Return why the change is not approved for all its stacks and environments; None if it is."""
    approved, generation = find(change.status.conditions, reasons.APPROVED), change.metadata.generation
    if (
        approved is None
        or approved.observed_generation != generation
        or change.status.observed_generation != generation
    ):
        return "the operator has not evaluated its latest edit yet"
    return None if approved.status == "True" else approved.message or "nobody has approved it yet"


def combined_release(change: ChangeRequest, releases: Iterable[Release]) -> Release:
    """Return a placeholder release with the authors of all releases, none of whom may approve the change."""
    authors = sorted(set(chain.from_iterable(authors_of(release) for release in releases)))
    spec = ReleaseSpec.model_construct(
        application=change.metadata.name, version="0.0.0", source=Source.model_construct(authors=tuple(authors))
    )
    return Release(metadata=Meta(name=change.metadata.name, namespace=change.metadata.namespace), spec=spec)


def _plans(change: ChangeRequest, stack: str) -> Iterator[ChangePlan]:
    for plan in change.status.plans:
        stack_name, _, environment = plan.environment.partition("/")
        if stack_name == stack:
            yield plan.with_fields(environment=environment)


def _uses(change: ChangeRequest, stack: str) -> Iterator[Use]:
    for use in change.status.used_by:
        stack_name, _, environment = use.environment.partition("/")
        if stack_name == stack:
            yield use.with_fields(environment=environment)


# Schedule conflicts


_FAR: Final = datetime.max.replace(tzinfo=UTC)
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
        phase = other.status.phase
        is_over = phase is not None and (phase.ended or phase is ChangePhase.REVIEW)
        if (
            is_over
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
    start = change.spec.schedule.start if change.spec.schedule else _FAR
    return start, change.metadata.creation_timestamp or _FAR, change.metadata.name
