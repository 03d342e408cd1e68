"""Describes the metrics that were measured for a release, and computes the coordinates of their plots.

An "analysis" is one query with its thresholds and values. It belongs to a verification, a soak, or the watch period
after a deployment.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from datetime import datetime, tzinfo
from typing import Final

from lockflight.api.analysis import Analysis, Measurement, MeasurementOutcome
from lockflight.api.promotion import Action, Promotion
from lockflight.insight.common.wording import Fact
from lockflight.policy.promotions.status_text import describe_limits

WIDTH: Final = 400
HEIGHT: Final = 80
"""The area of a plot, in its own units."""
_MARGIN: Final = 6
_WITHOUT_VALUE: Final = {
    MeasurementOutcome.NO_DATA: "no data",
    MeasurementOutcome.NOT_A_NUMBER: "not a number",
    MeasurementOutcome.SEVERAL_SERIES: "several series",
}


@dataclass(frozen=True, slots=True)
class Series:
    """An analysis, and where it belongs."""

    promotion: str
    environment: str
    purpose: str
    """``verification``, ``soak``, or ``watch period``."""
    analysis: Analysis

    @property
    def title(self) -> str:
        cluster = f", cluster {self.analysis.cluster}" if self.analysis.cluster else ""
        return f"{self.analysis.name} ({self.purpose} in {self.environment}{cluster})"

    @property
    def limits(self) -> str:
        return describe_limits(self.analysis)

    @property
    def counts(self) -> str:
        """All measurements by outcome, including those whose values are no longer kept."""
        analysis = self.analysis
        counts = {
            "healthy": analysis.healthy,
            "unhealthy": analysis.unhealthy,
            "without a value": analysis.inconclusive,
        }
        text = ", ".join(f"{count} {outcome}" for outcome, count in counts.items() if count) or "nothing measured yet"
        kept = len(analysis.measurements)
        return f"{text}; {kept} of them are kept" if kept < sum(counts.values()) else text


def series_of(promotion: Promotion) -> list[Series]:
    """Return a promotion's analyses: its verifications in each cluster, its watch period, and soaks."""
    status = promotion.status
    checks = [*(check for wave in status.waves for check in wave.verification), *status.verification]
    # The verifications of the last cluster are in both places.
    verified = {(check.name, check.analysis.cluster): check.analysis for check in checks if check.analysis}
    by_purpose = {
        "verification": verified.values(),
        "watch period": status.watch.analyses if status.watch else (),
        "soak": status.soak or (),
    }
    name, environment = promotion.metadata.name, promotion.spec.environment_ref.name
    return [Series(name, environment, purpose, each) for purpose, analyses in by_purpose.items() for each in analyses]


def series_of_release(release: str, promotions: Iterable[Promotion]) -> tuple[Series, ...]:
    """All measurements of a release, oldest first. An attempt that failed stays visible after one that passed."""
    own = [p for p in promotions if p.spec.release_ref.name == release and p.spec.action is not Action.REMOVE]
    return tuple(sorted((each for p in own for each in series_of(p)), key=lambda each: each.analysis.started_at))


def value_of(measurement: Measurement) -> str:
    """Return the measured value, or why there is none."""
    return measurement.value or _WITHOUT_VALUE.get(measurement.outcome, "no value")


def remarks(analysis: Analysis) -> Iterator[str]:
    """What was left out, and what the server has noted."""
    if analysis.skipped:
        yield f"{analysis.skipped} value(s) depended on samples from before the start, and did not count"
    yield from (f"the server notes: {note}" for note in analysis.notes or ())


def summary_of(series: Series) -> Fact:
    """The result in one line, for approvers."""
    return Fact("metrics", f"{series.title}: {series.analysis.state.value}; {series.counts}; has to be {series.limits}")


def dump_series(found: Iterable[Series]) -> dict[str, object]:
    """The key ``metrics`` for programs, if anything was measured."""
    items = [
        {"promotion": each.promotion, "environment": each.environment, "purpose": each.purpose, **each.analysis.dump()}
        for each in found
    ]
    return {"metrics": items} if items else {}


def details(series: Series, zone: tzinfo | None = None, *, last: int | None = None) -> Iterator[str]:
    """The query, the threshold, and each value that is kept, or only the unhealthy ones and the ``last`` ones."""
    analysis = series.analysis
    yield f"{analysis.state.value}: {analysis.message}"
    yield f"query on {analysis.server}: {analysis.query}"
    yield f"has to be {series.limits}; {series.counts}"
    yield from remarks(analysis)
    recent = analysis.measurements[-last:] if last else analysis.measurements
    shown = [each for each in analysis.measurements if each in recent or each.outcome is MeasurementOutcome.UNHEALTHY]
    if hidden := len(analysis.measurements) - len(shown):
        yield f"{hidden} earlier values are left out: add --all"
    for each in shown:
        note = "  unhealthy" if each.outcome is MeasurementOutcome.UNHEALTHY else ""
        yield f"{each.at.astimezone(zone):%Y-%m-%d %H:%M:%S %Z}  {value_of(each)}{note}"


@dataclass(frozen=True, slots=True)
class PlotPoint:
    """A measurement in a plot. One without a value lies on the time axis."""

    x: float
    y: float
    measurement: Measurement


@dataclass(frozen=True, slots=True)
class Plot:
    """Measurements over time. ``y`` grows downward, as in SVG."""

    points: tuple[PlotPoint, ...]
    lines: tuple[str, ...]
    """The attribute ``points`` of each polyline. A measurement without a value interrupts the line."""
    limits: tuple[tuple[float, str], ...]
    """The height and the label of each threshold."""
    lowest: str
    highest: str
    """The extremes of the values; empty if there are none."""


def plot(analysis: Analysis) -> Plot | None:
    """The plot, whose scale includes the thresholds; None before the first measurement."""
    measurements = analysis.measurements
    if not measurements:
        return None
    values = sorted((each.value for each in measurements if each.value is not None), key=float)
    limits = {label: limit for label, limit in (("min", analysis.min), ("max", analysis.max)) if limit is not None}
    scale = [float(each) for each in (*values, *limits.values())] or [0.0]

    def height(value: str | None) -> float:
        return HEIGHT if value is None else _place(float(value), max(scale), min(scale), HEIGHT)

    def across(at: datetime) -> float:
        return _place(at.timestamp(), measurements[0].at.timestamp(), measurements[-1].at.timestamp(), WIDTH)

    points = tuple(PlotPoint(across(each.at), height(each.value), each) for each in measurements)
    path = " ".join("|" if each.measurement.value is None else f"{each.x},{each.y}" for each in points)
    return Plot(
        points,
        tuple(line.strip() for line in path.split("|") if line.count(",") > 1),
        tuple((height(limit), f"{label} {float(limit):.4g}") for label, limit in limits.items()),
        *((values[0], values[-1]) if values else ("", "")),
    )


def _place(value: float, first: float, last: float, length: int) -> float:
    """Return where ``value`` lies on an axis from ``first`` to ``last``. Halving first avoids an overflow."""
    span = last / 2 - first / 2
    share = (value / 2 - first / 2) / span if span else 0.5
    return round(_MARGIN + share * (length - 2 * _MARGIN), 1)
