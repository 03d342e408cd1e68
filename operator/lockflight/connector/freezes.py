"""Decides which FreezeWindows to create and delete so that they match ServiceNow's blackout schedules.

A freeze is never edited: its name has a digest of its content. What cannot be read or understood becomes a freeze, too,
for all the time in which it might apply. So it closes the same environments as the blackout would, with the same
exemptions, and people can lift it. Closing gate Ticket instead would miss the environments without tickets, and hold up
exempt emergencies.
"""

import hashlib
import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from typing import Any, Final
from zoneinfo import ZoneInfo

from lockflight.api.changesystem import Blackouts, ChangeSystem
from lockflight.api.common import API_VERSION, Tier
from lockflight.api.freezewindow import FreezeWindow, FreezeWindowSpec, Recurrence, Selector
from lockflight.api.tickets import IMPORTED_LABEL
from lockflight.policy.calendar.recurrence import recurrence
from lockflight.policy.calendar.rrule import parse_rule, wall_times
from lockflight.policy.calendar.times import InvalidTime, wall_time_to_instant
from lockflight.policy.calendar.windows import freeze_occurrences
from lockflight.ports.tickets import Blackout, BlackoutList, UnclearBlackout

MAX_FREEZES: Final = 200
MAX_OCCURRENCE: Final = timedelta(days=366)
_MAX_REASON: Final = 200
_MAX_CAUSE: Final = 600
_LONG_OVER: Final = timedelta(days=2)
"""Longer than any difference between time zones."""
_AHEAD_OF_UTC: Final = timedelta(hours=14)
_BEHIND_UTC: Final = timedelta(hours=12)
_CLOCK_DIFFERENCE: Final = timedelta(minutes=5)
_IMMINENT: Final = timedelta(days=1)
_LOOK_AHEAD: Final = timedelta(days=366)
_EARLIEST: Final = datetime.fromisoformat("2000-01-01T00:00:00")
_LATEST: Final = datetime.fromisoformat("2999-12-31T00:00:00")
"""The range of times that a FreezeWindow can hold."""
_UNREAD: Final = "unread-"


@dataclass(frozen=True, slots=True)
class Import:
    """The freezes to create, and those to delete afterward."""

    create: tuple[Mapping[str, Any], ...]
    delete: tuple[FreezeWindow, ...]
    problems: tuple[str, ...]
    unread_since: datetime | None = None
    """When the freeze for unreadable blackouts starts. With the same time, a lifted one is not replaced."""


def plan_import(
    system: ChangeSystem,
    settings: Blackouts,
    found: BlackoutList,
    existing: Sequence[FreezeWindow],
    now: datetime,
    unread_since: datetime | None = None,
) -> Import:
    """Return the freezes to create and delete. ``unread_since`` is the value from the previous import.

    No period is deleted unless all blackouts were read, and never a freeze that people have edited or lifted.
    """
    freezes = _Freezes(system, settings, existing, now)
    for period in sorted(found.periods, key=lambda each: each.start):
        freezes.add_period(period)
    for unclear in (*found.unclear, *freezes.left_out()):
        freezes.add_unclear(unclear)
    unread = unread_freezes(system, existing)
    if found.problem:
        earlier = (datetime.fromisoformat(each.spec.start).replace(tzinfo=UTC) for each in unread)
        unread_since = unread_since or min(earlier, default=now.replace(microsecond=0) - _CLOCK_DIFFERENCE)
        freezes.add_unread(found.problem, unread_since.astimezone(UTC).replace(tzinfo=None))
    deletable = unread if found.problem else [each for each in existing if each.metadata.generation == 1]
    return Import(
        create=tuple(manifest for name, manifest in freezes.wanted.items() if name not in freezes.present),
        delete=tuple(each for each in deletable if each.metadata.name not in freezes.wanted),
        problems=tuple(freezes.problems),
        unread_since=unread_since if found.problem else None,
    )


def unread_freezes(system: ChangeSystem, existing: Sequence[FreezeWindow]) -> list[FreezeWindow]:
    """The freezes that stand for blackouts which could not be read, unless people have edited or lifted them."""
    prefix = f"{system.metadata.name}-{_UNREAD}"
    return [each for each in existing if each.metadata.name.startswith(prefix) and each.metadata.generation == 1]


def is_imminent(manifest: Mapping[str, Any], now: datetime) -> bool:
    """Whether the freeze applies now, or may begin while a deployment runs."""
    nearest = freeze_occurrences(FreezeWindow.model_validate(manifest)).around(now)
    return nearest.current is not None or (nearest.next is not None and nearest.next.start < now + _IMMINENT)


class _Freezes:
    """Collects the freezes that should exist."""

    def __init__(
        self, system: ChangeSystem, settings: Blackouts, existing: Sequence[FreezeWindow], now: datetime
    ) -> None:
        self._system = system
        self._settings = settings
        self._edited = {each.metadata.name for each in existing if each.metadata.generation > 1}
        self._upcoming = 0
        self._too_many: list[Blackout] = []
        self.present = {each.metadata.name for each in existing}
        self.now = now.astimezone(UTC).replace(tzinfo=None, microsecond=0)
        self.wanted: dict[str, Mapping[str, Any]] = {}
        self.problems: list[str] = []

    def add_period(self, period: Blackout) -> None:
        """Add the freeze for a period, and those for what its rule misses."""
        try:
            period = _from_this_century(period)
            spec = _spec(period, self._settings)
            missed = list(_missed_by_rule(period, spec, self.now))
        except ValueError, KeyError, OSError, OverflowError, InvalidTime:
            cause, end = "its times or its time zone do not fit a freeze", _last_end(period)
            self.add_unclear(UnclearBlackout(id=period.id, name=period.name, cause=cause, start=period.start, end=end))
            return
        name, end = self._name(period.id, spec), _last_end(period)
        is_over = end is not None and end < self.now - _LONG_OVER
        self._upcoming += not (is_over or name in self._edited or name in self.wanted)
        if name in self.present or (not is_over and self._upcoming <= MAX_FREEZES):
            self._add(name, spec)
        elif not is_over:
            self._too_many.append(period)
        for each in () if name in self._edited else missed:
            self.add_period(each)

    def left_out(self) -> Iterator[UnclearBlackout]:
        """One blackout for all the periods beyond the limit."""
        if self._too_many:
            ends = [_last_end(each) or _LATEST for each in self._too_many]
            cause = f"only {MAX_FREEZES} periods are imported: choose schedules in spec.serviceNow.blackouts.names"
            start = min(each.start for each in self._too_many)
            yield UnclearBlackout(id="", name="further periods", cause=cause, start=start, end=max(ends))

    def add_unclear(self, blackout: UnclearBlackout) -> None:
        """Add a freeze for all the time in which the blackout might apply, in any time zone."""
        start = min(max(blackout.start or _EARLIEST, _EARLIEST + _AHEAD_OF_UTC), _LATEST) - _AHEAD_OF_UTC
        end = blackout.end + _BEHIND_UTC if blackout.end is not None and blackout.end < _LATEST else None
        if end is not None and end <= self.now:
            return
        problem = f"{_one_line(blackout.name)[:_MAX_REASON]!r} is not understood ({blackout.cause[:_MAX_REASON]})"
        reason = (
            f"The blackout {problem[:_MAX_CAUSE]}, so this covers all the time in which it might apply. Correct it in "
            "ServiceNow, or create a FreezeWindow for it and lift this one"
        )
        spec = _freeze_spec(self._settings, reason, "UTC", start, end)
        name = self._name(blackout.id, spec)
        self._add(name, spec)
        if name not in self._edited:
            self.problems.append(f"the blackout {problem}: freeze {name} covers it until it is corrected")

    def add_unread(self, problem: str, since: datetime) -> None:
        """Add a freeze without an end, because a blackout that cannot be read could be at any time."""
        reason = (
            f"The blackouts in ServiceNow cannot be read, and one might apply now: {problem[:_MAX_CAUSE]}. This ends "
            "within a minute of the correction"
        )
        spec = _freeze_spec(self._settings, reason, "UTC", since, None)
        self._add(self._name("", spec, _UNREAD), spec)
        self.problems.insert(0, problem)

    def _name(self, blackout_id: str, spec: FreezeWindowSpec, kind: str = "") -> str:
        digest = hashlib.sha256(json.dumps([blackout_id, spec.dump()], sort_keys=True).encode()).hexdigest()
        return f"{self._system.metadata.name}-{kind}{digest[:12]}"

    def _add(self, name: str, spec: FreezeWindowSpec) -> None:
        system = self._system.metadata
        metadata = {"name": name, "namespace": system.namespace, "labels": {IMPORTED_LABEL: system.name}}
        self.wanted[name] = {
            "apiVersion": API_VERSION,
            "kind": "FreezeWindow",
            "metadata": metadata,
            "spec": spec.dump(),
        }


def _last_end(period: Blackout) -> datetime | None:
    """Return when the period's last occurrence ends; None if it repeats forever."""
    last_start = period.until if period.rrule else period.start
    if last_start is None or period.duration >= _LATEST - last_start:
        return None
    return max(last_start, period.start) + period.duration


def _from_this_century(period: Blackout) -> Blackout:
    """The same period, without repetitions that are too early for a freeze."""
    if period.rrule is None or period.start >= _EARLIEST:
        return period
    starts = wall_times(parse_rule(period.rrule, period.start), period.start, _EARLIEST)
    return replace(period, start=next(starts, period.start))


def _missed_by_rule(period: Blackout, spec: FreezeWindowSpec, now: datetime) -> Iterator[Blackout]:
    """Yield the times of the period that its freeze's rule would miss. Raises InvalidTime for a bad rule."""
    if period.rrule is None:
        return
    repeated = recurrence(period.rrule, spec.start, spec.time_zone, period.duration)
    once, zone = replace(period, rrule=None, until=None), repeated.where
    start = wall_time_to_instant(period.start, zone)
    is_by_month = period.rrule.startswith(("FREQ=MONTHLY", "FREQ=YEARLY"))
    if is_by_month and not any(repeated.between(start, start + timedelta(seconds=1))):
        # The entry's own dates are its first time, even if they are not on the day on which it repeats.
        yield once
    # A blackout ends at a local time, but a freeze after a duration: an hour too early when the clocks go back.
    instant = now.replace(tzinfo=UTC)
    for span in repeated.between(instant - period.duration - _LONG_OVER, instant + _LOOK_AHEAD):
        end = wall_time_to_instant(span.start.astimezone(zone).replace(tzinfo=None) + period.duration, zone)
        if end > span.end:
            yield replace(once, zone="UTC", start=span.end.replace(tzinfo=None), duration=end - span.end)


def _spec(period: Blackout, settings: Blackouts) -> FreezeWindowSpec:
    """Return the spec of the period's freeze. Raises KeyError for an unknown time zone."""
    if period.rrule and period.duration > MAX_OCCURRENCE:
        raise ValueError(period.duration)
    reason = f"Blackout in ServiceNow: {_one_line(period.name)}"[:_MAX_REASON]
    zone = ZoneInfo(period.zone or settings.time_zone or "UTC").key
    if period.rrule is None:
        return _freeze_spec(settings, reason, zone, period.start, period.start + period.duration)
    repeats = Recurrence(rrule=period.rrule, duration=f"{-(-period.duration // timedelta(minutes=1))}m")
    return _freeze_spec(settings, reason, zone, period.start, None).with_fields(recurrence=repeats)


def _freeze_spec(
    settings: Blackouts, reason: str, zone: str, start: datetime, end: datetime | None
) -> FreezeWindowSpec:
    return FreezeWindowSpec(
        reason=reason,
        time_zone=zone,
        start=start.isoformat(timespec="seconds"),
        end=end.isoformat(timespec="seconds") if end else None,
        environments=settings.environments or Selector(tiers=(Tier.PRODUCTION,)),
        exempt=settings.exempt,
        override=settings.override,
    )


def _one_line(text: str) -> str:
    return " ".join(text.split())
