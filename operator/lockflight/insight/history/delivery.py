"""Computes the tiles and charts of the four delivery figures (DORA) of a period, for the web page.

They are deployment frequency, lead time, change failure rate, and recovery time. ``policy.history.delivery_figures``
decides what counts.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta, tzinfo
from itertools import pairwise
from math import ceil
from typing import Final, Literal

from lockflight.policy.history.delivery_figures import Delivery, DeliveryFigures, Recovery, combined_figures
from lockflight.policy.history.deployment import Deployment

Unit = Literal["day", "week", "month"]

PERIODS: Final[dict[int, Unit]] = {7: "day", 30: "day", 90: "week", 365: "month"}
"""The periods in days, and what one column of their charts stands for."""
MAX_LABELS: Final = 5
"""So many dates fit below a chart on a phone."""
NOTHING: Final = "\N{EN DASH}"
_MINUTE, _HOUR, _DAY = timedelta(minutes=1), timedelta(hours=1), timedelta(days=1)


@dataclass(frozen=True, slots=True)
class Activity:
    """Deployments, recoveries, and rollbacks, each the earliest first."""

    deployments: Sequence[Delivery] = ()
    recoveries: Sequence[Recovery] = ()
    rollbacks: Sequence[Deployment] = ()

    def __bool__(self) -> bool:
        """Whether anything has happened."""
        return bool(self.deployments or self.recoveries or self.rollbacks)

    def between(self, start: datetime, end: datetime | None = None) -> Activity:
        """What began at ``start`` or later, and before ``end``."""

        def part(items: Sequence[object], key: Callable[..., datetime]) -> slice:
            return slice(bisect_left(items, start, key=key), bisect_left(items, end, key=key) if end else None)

        return Activity(
            self.deployments[part(self.deployments, lambda each: each.started_at)],
            self.recoveries[part(self.recoveries, lambda each: each.at)],
            self.rollbacks[part(self.rollbacks, lambda each: each.started_at)],
        )

    @property
    def figures(self) -> DeliveryFigures:
        return combined_figures(self.deployments, self.recoveries, self.rollbacks)

    @property
    def failed(self) -> int:
        """How many of its deployments have failed."""
        return sum(each.failed for each in self.deployments)


def combine(activities: Sequence[Activity]) -> Activity:
    """Merge activities into one. Medians and rates cannot be averaged, so they are computed from the result."""
    return Activity(
        sorted((each for activity in activities for each in activity.deployments), key=lambda each: each.started_at),
        sorted((each for activity in activities for each in activity.recoveries), key=lambda each: each.at),
        sorted((each for activity in activities for each in activity.rollbacks), key=lambda each: each.started_at),
    )


def describe_duration(duration: timedelta | None) -> str:
    """Such as "25 min", "3.5 hours", or "12 days"."""
    if duration is None:
        return NOTHING
    if duration < _MINUTE:
        return "< 1 min"
    unit, name = _unit_for(duration)
    amount = duration / unit
    return _with_unit(round(amount, 1 if amount < 10 and unit != _MINUTE else 0), name)


def describe_ratio(ratio: float | None) -> str:
    """Return a percentage that is never rounded to 0% or to 100%."""
    if ratio is None:
        return NOTHING
    if 0 < ratio < 0.01:
        return "< 1%"
    return "> 99%" if 0.99 < ratio < 1 else f"{ratio:.0%}"


def _unit_for(duration: timedelta) -> tuple[timedelta, str]:
    if duration >= 2 * _DAY:
        return _DAY, "days"
    return (_HOUR, "hours") if duration >= _HOUR else (_MINUTE, "min")


def _with_unit(amount: float, name: str) -> str:
    return f"{amount:g} {name.removesuffix('s') if amount == 1 else name}"


@dataclass(frozen=True, slots=True)
class Trend:
    """How a figure compares with that of the period before."""

    before: str
    """The figure then."""
    direction: Literal["up", "down", "same"]
    is_better: bool


@dataclass(frozen=True, slots=True)
class Tile:
    """One of the four figures."""

    name: str
    value: str
    detail: str
    trend: Trend | None
    """None unless both periods have the figure."""


def tiles(activity: Activity, now: datetime, days: int) -> list[Tile]:
    """The four figures of the last ``days``, each with its trend against as many days before."""
    start = now - days * _DAY
    recent = activity.between(start)
    figures, before = recent.figures, activity.between(start - days * _DAY, start).figures
    total, recoveries = figures.deployments, len(recent.recoveries)
    slow = describe_duration(figures.slow_lead_time)
    return [
        Tile(
            "Deployments",
            str(total),
            _frequency(total, days),
            _trend(total, before.deployments, str, more_is_better=True) if before.deployments else None,
        ),
        Tile(
            "Lead time",
            describe_duration(figures.lead_time),
            "Nothing to measure" if figures.lead_time is None else f"Median; 9 of 10 within {slow}",
            _trend(figures.lead_time, before.lead_time, describe_duration),
        ),
        Tile(
            "Change failure rate",
            describe_ratio(figures.failure_ratio),
            f"{recent.failed} of {total} failed or rolled back" if total else "Nothing to measure",
            _trend(figures.failure_ratio, before.failure_ratio, describe_ratio),
        ),
        Tile(
            "Recovery time",
            describe_duration(figures.recovery_time),
            {0: "Nothing to measure", 1: "1 recovery"}.get(recoveries, f"Median of {recoveries} recoveries"),
            _trend(figures.recovery_time, before.recovery_time, describe_duration),
        ),
    ]


def _frequency(total: int, days: int) -> str:
    if total == 0:
        return f"None in {days} days"
    for unit, length in (("day", 1), ("week", 7), ("month", 30)):
        if total * length >= days:
            return f"About {round(total * length / days, 1):g} a {unit}"
    return "Less than 1 a month"


def _trend[Figure: (float, timedelta)](
    value: Figure | None, before: Figure | None, describe: Callable[[Figure], str], *, more_is_better: bool = False
) -> Trend | None:
    if value is None or before is None:
        return None
    if describe(value) == describe(before):
        return Trend(describe(before), "same", is_better=False)
    return Trend(describe(before), "up" if value > before else "down", (value > before) == more_is_better)


@dataclass(frozen=True, slots=True)
class PeriodColumn:
    """A day, a week, or a month. The first and the last one may be incomplete."""

    name: str
    label: str
    """What is written below a chart; empty for most."""
    activity: Activity


def columns(activity: Activity, now: datetime, days: int, zone: tzinfo) -> list[PeriodColumn]:
    """Divide the last ``days`` into days, weeks, or months in ``zone``. Together they hold what the tiles count."""
    start, unit, today = now - days * _DAY, PERIODS[days], now.astimezone(zone).date()
    first_day = start.astimezone(zone).date()
    later_days = (first_day + offset * _DAY for offset in range(1, (today - first_day).days + 1))
    beginnings = [first_day, *(day for day in later_days if _begins(unit, day))]
    limits = [start, *(datetime.combine(day, time(), zone) for day in beginnings[1:])]
    every = ceil(len(beginnings) / MAX_LABELS)
    result = []
    for position, (day, next_day) in enumerate(pairwise([*beginnings, today + _DAY])):
        end = limits[position + 1] if position + 1 < len(limits) else None
        name, label = _names(unit, day, next_day - _DAY)
        is_labeled = (len(beginnings) - 1 - position) % every == 0
        result.append(PeriodColumn(name, label if is_labeled else "", activity.between(limits[position], end)))
    return result


def _begins(unit: Unit, day: date) -> bool:
    return {"day": True, "week": day.weekday() == 0, "month": day.day == 1}[unit]


def _names(unit: Unit, first: date, last: date) -> tuple[str, str]:
    if unit == "month":
        return f"{first:%B %Y}", f"{first:%b}"
    short = f"{first:%b} {first.day}"
    return (f"{first:%a}, {short}" if first == last else f"{short} to {last:%b} {last.day}"), short


@dataclass(frozen=True, slots=True)
class ChartPoint:
    """The value of one column. Positions are percentages, from the left and from the top."""

    name: str
    text: str
    x: float
    y: float
    failed_height: float = 0
    """The part of a bar that stands for failed deployments."""


@dataclass(frozen=True, slots=True)
class Chart:
    """One figure over time."""

    title: str
    points: Sequence[ChartPoint]
    """Without the columns that have no value."""
    scale: Sequence[tuple[float, str]]
    """The horizontal lines, with their labels."""
    bar_width: float = 0
    """0 for a line."""


def center(position: int, total: int) -> float:
    """Where a column is, in percent."""
    return round(100 * (position + 0.5) / total, 2)


def charts(over_time: Sequence[PeriodColumn], unit: Unit) -> list[Chart]:
    """A chart for each of the four figures."""
    figures = [column.activity.figures for column in over_time]
    return [
        _deployments(f"Deployments per {unit}", over_time),
        _durations("Lead time", over_time, [each.lead_time for each in figures]),
        _ratios("Change failure rate", over_time, [each.failure_ratio for each in figures]),
        _durations("Recovery time", over_time, [each.recovery_time for each in figures]),
    ]


def _deployments(title: str, over_time: Sequence[PeriodColumn]) -> Chart:
    top, points = _top(len(column.activity.deployments) for column in over_time), []
    for position, column in enumerate(over_time):
        total, failed = len(column.activity.deployments), column.activity.failed
        if total:
            text, x = f"{total} ({failed} failed)" if failed else str(total), center(position, len(over_time))
            points.append(ChartPoint(column.name, text, x, _from_top(total, top), round(100 * failed / top, 2)))
    return Chart(title, points, _scale(top, "{:g}".format), round(70 / len(over_time), 2))


def _ratios(title: str, over_time: Sequence[PeriodColumn], ratios: Sequence[float | None]) -> Chart:
    top = _top([100 * max(filter(None, ratios), default=1)])
    values = [None if each is None else (100 * each, describe_ratio(each)) for each in ratios]
    return Chart(title, list(_points(over_time, values, top)), _scale(top, "{:g}%".format))


def _durations(title: str, over_time: Sequence[PeriodColumn], durations: Sequence[timedelta | None]) -> Chart:
    longest = max(filter(None, durations), default=timedelta())
    unit, name = _unit_for(longest)
    values = [None if each is None else (each / unit, describe_duration(each)) for each in durations]
    top = _top([longest / unit])
    return Chart(title, list(_points(over_time, values, top)), _scale(top, lambda amount: _with_unit(amount, name)))


def _points(
    over_time: Sequence[PeriodColumn], values: Sequence[tuple[float, str] | None], top: int
) -> Iterator[ChartPoint]:
    for position, (column, value) in enumerate(zip(over_time, values, strict=True)):
        if value is not None:
            yield ChartPoint(column.name, value[1], center(position, len(over_time)), _from_top(value[0], top))


def _top(values: Iterable[float]) -> int:
    """A round and even number that no value exceeds."""
    highest = max(values, default=0)
    magnitude = 1
    while highest > 10 * magnitude:
        magnitude *= 10
    return max(ceil(highest / (2 * magnitude)), 1) * 2 * magnitude


def _from_top(value: float, top: int) -> float:
    # A commit can be dated after its deployment.
    return round(100 - 100 * max(value, 0) / top, 2)


def _scale(top: int, label: Callable[[float], str]) -> list[tuple[float, str]]:
    return [(0, label(top)), (50, label(top / 2)), (100, "0")]
