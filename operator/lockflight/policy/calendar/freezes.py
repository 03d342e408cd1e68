"""Works out which freezes apply to a target now, which come next, and which trains and scheduled changes they cover.

A freeze (a FreezeWindow) stops deployments for a period, once or recurring, unless somebody "lifts" it. A target is one
application in one environment. While an edit of a freeze waits for approval, both versions are in force.
"""

from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from itertools import islice, product
from typing import Final

from lockflight.api.changerequest import ChangeRequest, FreezeInSchedule
from lockflight.api.common import ChangeType, RoleCount, Tier, listed, shown
from lockflight.api.freezewindow import FreezeWindow, FreezeWindowSpec, versions_in_force
from lockflight.api.releasecalendar import FrozenTrain, ReleaseCalendar
from lockflight.policy.calendar.recurrence import Span
from lockflight.policy.calendar.times import InvalidTime, load_time_zone, local_and_utc
from lockflight.policy.calendar.trains import trains
from lockflight.policy.calendar.windows import (
    FOREVER,
    Target,
    critical_freezes,
    freeze_occurrences,
    freeze_selects,
)


def is_lifted(freeze: FreezeWindow) -> bool:
    """Whether the freeze was lifted, with approvals if it needs any. It stays lifted if an approver leaves later."""
    return freeze.spec.lift is not None and (freeze.spec.override is None or freeze.status.lifted_at is not None)


def freezes_as_of(freezes: Iterable[FreezeWindow], at: datetime, last_seen: datetime) -> tuple[FreezeWindow, ...]:
    """The freezes that existed at that time. One that is newer than ``last_seen`` may have been lifted only later."""
    declared = [(each, each.metadata.creation_timestamp or last_seen) for each in freezes]
    return tuple(
        each.with_fields(spec=each.spec.with_fields(lift=None)) if each.spec.lift and created > last_seen else each
        for each, created in declared
        if created <= at
    )


def approvals_to_lift(freeze: FreezeWindow) -> tuple[RoleCount, ...]:
    """The approvals that are needed to lift the freeze; empty if none are."""
    override, pending = freeze.spec.override, freeze.spec.lift is not None and freeze.status.lifted_at is None
    return override.approvals if pending and override is not None else ()


@dataclass(frozen=True, slots=True)
class FreezeTime:
    """One occurrence of a freeze."""

    freeze: FreezeWindow
    span: Span

    @property
    def name(self) -> str:
        """The freeze as namespace/name."""
        return freeze_key(self.freeze)

    def local_time(self, when: datetime) -> str:
        """A time in the freeze's time zone and in UTC, or "it is lifted" if it has no end."""
        return local_and_utc(when, load_time_zone(self.freeze.spec.time_zone)) if when != FOREVER else "it is lifted"

    def __str__(self) -> str:
        return f"{freeze_name(self.freeze)} ({self.freeze.spec.reason})"


@dataclass(frozen=True, slots=True)
class InvalidFreeze:
    """A freeze with an invalid field. It holds everything that it selects until it is corrected."""

    freeze: FreezeWindow
    problem: str

    def __str__(self) -> str:
        return f"{freeze_name(self.freeze)}: {self.problem}; until this is corrected, it holds everything it selects"


@dataclass(frozen=True, slots=True)
class FreezeStatus:
    """The freezes of a target, valid from ``since`` until just before ``until``."""

    since: datetime
    until: datetime
    active: tuple[FreezeTime, ...]
    """By name."""
    upcoming: tuple[FreezeTime, ...]
    """The next occurrence of each window, soonest first."""
    invalid: tuple[InvalidFreeze, ...]


def freeze_key(freeze: FreezeWindow) -> str:
    """A freeze as namespace/name."""
    return f"{freeze.metadata.namespace}/{freeze.metadata.name}"


def freeze_name(freeze: FreezeWindow) -> str:
    """How messages name a freeze."""
    return f"freeze {freeze_key(freeze)}"


def freezes_for_target(freezes: tuple[FreezeWindow, ...], target: Target, now: datetime) -> FreezeStatus:
    """The freezes that hold ``target`` now and later. Cached until the next freeze begins or ends."""
    memory = _CACHE.get(id(freezes))
    if memory is None or memory.freezes is not freezes:
        memory = _CACHE[id(freezes)] = _CacheEntry(freezes)
        while len(_CACHE) > _TUPLES:
            _CACHE.popitem(last=False)
    cached = memory.statuses.get(target, ())
    current = next((each for each in cached if each.since <= now < each.until), None)
    if current is None:
        if len(memory.statuses) >= _TARGETS:
            memory.statuses.clear()
        current = _freeze_status(freezes, target, now)
    # Forecasts ask about later times in between, so a few results are cached, the most recently used first.
    memory.statuses[target] = (current, *(each for each in cached if each is not current))[:_TIMES]
    return current


@dataclass(slots=True)
class _CacheEntry:
    freezes: tuple[FreezeWindow, ...]
    """Kept, so that its id is not given to another tuple."""
    statuses: dict[Target, tuple[FreezeStatus, ...]] = field(default_factory=dict)


_TUPLES: Final = 64
_TARGETS: Final = 1024
_TIMES: Final = 3
_CACHE: OrderedDict[int, _CacheEntry] = OrderedDict()


def _freeze_status(freezes: Sequence[FreezeWindow], target: Target, now: datetime) -> FreezeStatus:
    active: list[FreezeTime] = []
    upcoming: list[FreezeTime] = []
    broken: list[InvalidFreeze] = []
    for freeze in versions_in_force(freezes):
        if is_lifted(freeze) or not freeze_selects(freeze, target):
            continue
        try:
            nearest = freeze_occurrences(freeze).around(now)
        except InvalidTime as error:
            broken.append(InvalidFreeze(freeze, str(error)))
            continue
        if nearest.current is not None:
            active.append(FreezeTime(freeze, nearest.current))
        if nearest.next is not None:
            upcoming.append(FreezeTime(freeze, nearest.next))
    upcoming.sort(key=lambda occurrence: occurrence.span.start)
    ends = [spell.span.end for spell in active]
    starts = [spell.span.start for spell in upcoming[:1]]
    return FreezeStatus(
        now,
        min((*ends, *starts), default=FOREVER),
        tuple(sorted(active, key=lambda occurrence: occurrence.freeze.metadata.name)),
        tuple(upcoming),
        tuple(broken),
    )


LOOK_AHEAD: Final = timedelta(days=366)
"""How far ahead trains are compared with freezes."""
_MAX_TRAINS: Final = 32


def freeze_times(freeze: FreezeWindow, period: Span) -> Iterator[FreezeTime]:
    """The occurrences of a freeze that overlap ``period``. A lifted or invalid freeze has none."""
    if is_lifted(freeze):
        return
    try:
        occurrences = freeze_occurrences(freeze)
    except InvalidTime:
        # Its own status says so.
        return
    yield from (FreezeTime(freeze, span) for span in occurrences.overlapping(period))


def uncovered_periods(period: Span, covered: Iterable[Span]) -> tuple[Span, ...]:
    """The parts of ``period`` that none of the ``covered`` spans covers."""
    remaining, start = [], period.start
    for span in sorted(covered):
        if span.start > start:
            remaining.append(Span(start, min(span.start, period.end)))
        start = max(start, span.end)
        if start >= period.end:
            break
    if start < period.end:
        remaining.append(Span(start, period.end))
    return tuple(span for span in remaining if span.start < span.end)


def covering_freezes(period: Span, freezes: Iterable[FreezeWindow]) -> tuple[FreezeTime, ...]:
    """The freezes that leave no time in ``period``; empty if there is some."""
    times = [time for freeze in freezes for time in freeze_times(freeze, period)]
    return tuple(times) if times and not uncovered_periods(period, (time.span for time in times)) else ()


def frozen_trains(calendar: ReleaseCalendar, freezes: Sequence[FreezeWindow], now: datetime) -> tuple[FrozenTrain, ...]:
    """The trains of the next 12 months that freezes keep out of production completely. Raises InvalidTime.

    The critical dates of the calendar are added to ``freezes``. Freezes for single environments or applications
    are evaluated for these, and the result names them.
    """
    calendar_trains = trains(calendar)
    if not calendar_trains:
        return ()
    rows: list[FrozenTrain] = []
    for train in calendar_trains.since(calendar_trains.day_of(now)):
        if train.production > now + LOOK_AHEAD or len(rows) >= _MAX_TRAINS:
            break
        if train.until <= now:
            continue
        period = Span(train.production, train.until)
        stopping = [time.freeze for time in freezes_of_trains(calendar, freezes, period)]
        scope, covering = _first_covered(period, stopping)
        if covering:
            rows.append(
                FrozenTrain(
                    name=train.name,
                    production=train.production,
                    production_until=train.until,
                    freezes=shown(dict.fromkeys(time.name for time in covering), 16),
                    scope=scope or None,
                )
            )
    return tuple(rows)


def freezes_of_trains(calendar: ReleaseCalendar, freezes: Sequence[FreezeWindow], period: Span) -> list[FreezeTime]:
    """When freezes and critical dates keep trains out of production in ``period``. Raises InvalidTime."""
    all_freezes = [*versions_in_force(freezes), *critical_freezes(calendar, period.start)]
    return [time for freeze in all_freezes if _stops_trains(freeze) for time in freeze_times(freeze, period)]


def _stops_trains(freeze: FreezeWindow) -> bool:
    """Whether it stops the normal changes with which trains go to production, for a known time."""
    selector, exempt = freeze.spec.environments, freeze.spec.exempt
    until_lifted = freeze.spec.end is None and freeze.spec.recurrence is None
    if until_lifted or (exempt is not None and ChangeType.NORMAL in exempt.change_types):
        return False
    return selector is None or not selector.tiers or Tier.PRODUCTION in selector.tiers


def _first_covered(period: Span, freezes: Sequence[FreezeWindow]) -> tuple[str, tuple[FreezeTime, ...]]:
    """Return a scope, such as "application ledger", and the freezes that cover all of ``period`` for it.

    The empty scope, which means everything, is tried first. If no scope is covered, both results are empty.
    """
    names = sorted({name for freeze in freezes if freeze.spec.environments for name in freeze.spec.environments.names})
    applications = sorted({name for freeze in freezes for name in freeze.spec.applications})
    for environment, application in product(["", *names], ["", *applications]):
        target = Target(environment, Tier.PRODUCTION, application)
        covering = covering_freezes(period, [freeze for freeze in freezes if freeze_selects(freeze, target)])
        if covering:
            scope = {"environment": environment, "application": application}
            return ", ".join(f"{kind} {name}" for kind, name in scope.items() if name), covering
    return "", ()


def describe_frozen_train(row: FrozenTrain, calendar: ReleaseCalendar) -> str:
    """What is wrong with the train, and what to do."""
    zone = load_time_zone(calendar.spec.time_zone)
    start, end = row.production.astimezone(zone), row.production_until.astimezone(zone)
    return (
        f"train {row.name} (production from {start:%Y-%m-%d %H:%M} to {end:%Y-%m-%d %H:%M %Z}) lies inside "
        f"{'freeze' if len(row.freezes) == 1 else 'freezes'} {listed(list(row.freezes))}"
        f"{f' for {row.scope}' if row.scope else ''}: move it with spec.movedTrains of ReleaseCalendar "
        f"{calendar.metadata.name}"
    )


# Scheduled changes


_MAX_TIMES: Final = 100
"""How many occurrences of a freeze are shown for a change. A schedule can last until the year 2999."""


def freezes_in_schedule(
    change: ChangeRequest,
    targets: Sequence[tuple[Target, Sequence[FreezeWindow]]],
    exempts: Callable[[Target, FreezeWindow], bool],
) -> tuple[FreezeInSchedule, ...]:
    """The freezes during the schedule of ``change`` that apply to it, by environment.

    Each target comes with the freezes of its namespace and its calendar. ``exempts`` says whether a freeze lets the
    change through.
    """
    schedule = change.spec.schedule
    if schedule is None:
        return ()
    period, rows = Span(schedule.start, schedule.end), list[FreezeInSchedule]()
    known: dict[tuple[str, FreezeWindowSpec], tuple[FreezeTime, ...]] = {}
    for target, freezes in targets:
        apply = _applying(target, freezes, exempts)
        known |= {k: tuple(islice(freeze_times(f, period), _MAX_TIMES)) for k, f in apply.items() if k not in known}
        times = [time for key in apply for time in known[key]]
        closed = bool(times) and not uncovered_periods(period, (time.span for time in times))
        rows += [
            FreezeInSchedule(
                freeze=time.name,
                reason=time.freeze.spec.reason[:256],
                environment=target.environment,
                # A freeze that is declared during the schedule has not held the change before that.
                start=_declared_during(time, period) or time.span.start,
                end=time.span.end if time.span.end < FOREVER else None,
                closes_schedule=closed,
            )
            for time in times
        ]
    return tuple(dict.fromkeys(sorted(rows, key=lambda row: (row.start, row.freeze, row.environment))))


def _declared_during(time: FreezeTime, period: Span) -> datetime | None:
    created = time.freeze.metadata.creation_timestamp
    return min(created, time.span.end) if created and created > max(period.start, time.span.start) else None


def with_past_freezes(
    change: ChangeRequest, rows: Sequence[FreezeInSchedule], now: datetime
) -> tuple[FreezeInSchedule, ...]:
    """Add to ``rows`` the times for which freezes have held an activity until they were lifted, edited, or deleted.

    An opening of the guard that is found late is judged by them.
    """
    kept, schedule = list(rows), change.spec.schedule
    for old in change.status.freezes if change.spec.activity else ():
        end = min(old.end or now, now)
        same = (each for each in kept if (each.freeze, each.environment) == (old.freeze, old.environment))
        is_listed = any(each.start <= old.start and end <= (each.end or end) for each in same)
        if schedule and not is_listed and max(old.start, schedule.start) < min(end, schedule.end):
            kept.append(old.with_fields(end=end, closes_schedule=False))
    return tuple(kept)


def _applying(
    target: Target, freezes: Iterable[FreezeWindow], exempts: Callable[[Target, FreezeWindow], bool]
) -> dict[tuple[str, FreezeWindowSpec], FreezeWindow]:
    return {
        (freeze_key(freeze), freeze.spec): freeze
        for freeze in versions_in_force(freezes)
        if freeze_selects(freeze, target) and not exempts(target, freeze)
    }


def frozen_periods(
    period: Span,
    targets: Sequence[tuple[Target, Sequence[FreezeWindow]]],
    exempts: Callable[[Target, FreezeWindow], bool],
) -> Iterator[Span]:
    """When any of the targets is frozen in ``period``. The arguments are those of ``freezes_in_schedule``."""
    selected = {
        key: freeze for target, freezes in targets for key, freeze in _applying(target, freezes, exempts).items()
    }
    for freeze in selected.values():
        yield from (time.span for time in freeze_times(freeze, period))
