"""Runs one analysis, a query that is evaluated at regular times: when to ask, what each answer means, and the result.

For example, an error rate has to be at most 0.01 in five measurements, one each minute. The server can be asked about
the past, so a time is only passed once there is an answer for it: neither a restart nor an outage leaves a gap that
would count as healthy. An analysis is "blind" while it gets no value. A "reference" is the value before the deployment.

No measurement may judge the previous release, whose samples can get in three ways:

- through a range, so the first measurement waits until the ranges of the query begin after the deployment
- because newer ones are still on their way, so the server is asked about a time only after its ``delay``
- as the last sample of a series, which servers repeat, so an early value counts only if it is the same without those
"""

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Final

from lockflight.api.analysis import (
    MAX_MEASUREMENTS,
    MAX_NOTE_LENGTH,
    MAX_NOTES,
    Analysis,
    AnalysisState,
    Measurement,
    MeasurementOutcome,
    MetricRule,
    Reference,
)
from lockflight.api.common import duration_field, format_duration, parse_duration
from lockflight.policy.common.verdicts import format_utc
from lockflight.policy.promotions.analysis.queries import Placeholders, QueryError, expand
from lockflight.policy.promotions.analysis.reach import LOOKBACK, reach_of
from lockflight.policy.promotions.status_text import describe_limits

REFERENCE_SAMPLES: Final = 10
"""How many values before the deployment are averaged."""
_MAX_MARGIN: Final = timedelta(minutes=1)
"""Prometheus' default interval between two scrapes."""
_NO_TRAFFIC: Final = "check its labels, send traffic, or give it a value for idle times (see docs/metrics.md)"
_ADVICE: Final = {
    MeasurementOutcome.NO_DATA: f"the query has no data: {_NO_TRAFFIC}",
    MeasurementOutcome.NOT_A_NUMBER: f"the query has no finite value, as when it divides by zero: {_NO_TRAFFIC}",
    MeasurementOutcome.SEVERAL_SERIES: "the query returns several series: combine them with sum() or max()",
}


@dataclass(frozen=True, slots=True)
class Subject:
    """The deployment that is measured."""

    placeholders: Placeholders
    began_at: datetime
    """When Lockflight began to change the target."""
    previous_version: str | None = None
    """None for a first deployment."""
    verifying_since: datetime | None = None
    """When its first verification began, if only this release has run since then."""
    failed_before: tuple[tuple[datetime, datetime], ...] = ()
    """From when to when earlier deployments that failed were in the target, the latest first."""


def start_analysis(name: str, rule: MetricRule, count: int, subject: Subject, since: datetime) -> Analysis:
    """An analysis of the time from ``since`` on. It is inconclusive at once if its query cannot be sent."""
    since, threshold = since.replace(microsecond=0), rule.threshold
    analysis = Analysis(
        name=name,
        cluster=subject.placeholders.cluster or None,
        state=AnalysisState.RUNNING,
        server=rule.server,
        query=rule.query,
        min=None if threshold.min is None else format_number(threshold.min),
        max=None if threshold.max is None else format_number(threshold.max),
        interval=rule.interval,
        count=count,
        allowed_failures=rule.allowed_failures,
        outage_timeout=rule.outage_timeout,
        started_at=since,
        next_at=first_measurement(rule, subject, since),
    )
    try:
        query = expand(rule.query, subject.placeholders)
        return _described(analysis.with_fields(query=query, reference=_reference(rule, query, subject)))
    except QueryError as error:
        return end_analysis(analysis, AnalysisState.INCONCLUSIVE, f"the query is invalid: {error}", since)


def first_measurement(rule: MetricRule, subject: Subject, since: datetime) -> datetime:
    """The first time that an analysis asks about. No range of the query then reaches back to the previous release."""
    ranges_begin = min(subject.verifying_since or since, since).replace(microsecond=0) + margin_before_range(rule)
    return max(since + initial_delay(rule) + parse_duration(rule.interval), ranges_begin + reach_of(rule.query).range)


def resume_analysis(analysis: Analysis, since: datetime, warm_up: timedelta) -> Analysis:
    """The analysis when its release runs again. As at the start, no measurement reaches back to the one in between."""
    reach = margin_before_range(analysis) + reach_of(analysis.query).range
    next_at = max(analysis.next_at, since + max(warm_up + parse_duration(analysis.interval), reach))
    return analysis.with_fields(resumed_at=since, next_at=next_at) if is_running(analysis) else analysis


def margin_before_range(rule: MetricRule | Analysis) -> timedelta:
    """Return how long to wait before a range begins: old pods end slowly, and VictoriaMetrics uses one more sample."""
    seconds = reach_of(rule.query).range.total_seconds()
    if not seconds:
        return timedelta()
    # A useful range has two samples, so the one before it is not further away than this.
    scrape_interval = timedelta(seconds=math.ceil(seconds / 2))
    return min(max(parse_duration(rule.interval), scrape_interval), _MAX_MARGIN)


def _reference(rule: MetricRule, query: str, subject: Subject) -> Reference | None:
    relative = rule.threshold.relative
    if relative is None:
        return None
    reference = Reference(
        max_increase_percent=relative.max_increase_percent,
        max_decrease_percent=relative.max_decrease_percent,
        tolerance=None if relative.tolerance is None else format_number(relative.tolerance),
        window=relative.window,
        until=_undisturbed_until(subject, parse_duration(relative.window) + reach_of(rule.query).range),
        state="First",
    )
    if subject.previous_version is None:
        return reference
    before = expand(rule.query, replace(subject.placeholders, version=subject.previous_version))
    return reference.with_fields(query=None if before == query else before, state="Pending")


def _undisturbed_until(subject: Subject, length: timedelta) -> datetime:
    """Return when the last period of ``length`` without a failed deployment ended. Its values would loosen limits."""
    until = subject.began_at
    for start, end in subject.failed_before:
        if end > until - length:
            until = min(until, start)
    return until


def initial_delay(rule: MetricRule) -> timedelta:
    """The time that the rule itself adds before the first measurement."""
    return parse_duration(rule.initial_delay or "0s")


def time_to_measure(rule: MetricRule, count: int) -> timedelta:
    """How long ``count`` measurements take if each has a value, without the delay of the server."""
    interval = parse_duration(rule.interval)
    first = max(initial_delay(rule) + interval, margin_before_range(rule) + reach_of(rule.query).range)
    return first + (count - 1) * interval


def fewest_measurements(rule: MetricRule) -> int:
    """Return how many measurements the rule needs at least. With fewer, a release would pass with all unhealthy."""
    return rule.allowed_failures + 1


def delay_of(analysis: Analysis) -> timedelta:
    """How long its server needs until it has all samples of a point in time."""
    return parse_duration(analysis.delay or "0s")


def with_delay(analysis: Analysis, delay: timedelta) -> Analysis:
    """The analysis with the delay that its server has now."""
    return analysis if delay == delay_of(analysis) else analysis.with_fields(delay=duration_field(delay))


def due_at(analysis: Analysis) -> datetime:
    """When the server can be asked about ``next_at``."""
    return analysis.next_at + delay_of(analysis)


def expected_end(analysis: Analysis) -> datetime:
    """Return when the analysis ends if each further measurement has a value."""
    missing = analysis.count - analysis.healthy - analysis.unhealthy
    return due_at(analysis) + (missing - 1) * parse_duration(analysis.interval)


def is_running(analysis: Analysis) -> bool:
    return analysis.state is AnalysisState.RUNNING


def reference_times(reference: Reference) -> tuple[datetime, ...]:
    """The times before the deployment whose values are averaged."""
    step = parse_duration(reference.window) / REFERENCE_SAMPLES
    return tuple(reference.until - number * step for number in range(REFERENCE_SAMPLES))


def with_reference(analysis: Analysis, reference: Reference, answers: Sequence[Sequence[float]]) -> Analysis:
    """The analysis with the limits that follow from the answers for ``reference_times``."""
    values = [answer[0] for answer in answers if len(answer) == 1 and math.isfinite(answer[0])]
    if not values:
        return _described(analysis.with_fields(reference=reference.with_fields(state="Missing")))
    average = sum(value / len(values) for value in values)
    if not average and reference.tolerance is None:
        # Any percentage of zero is zero, so a single error would fail the release.
        return _described(analysis.with_fields(reference=reference.with_fields(state="Zero", value="0")))

    def margin(percent: int) -> float:
        return max(abs(average) * percent / 100, float(reference.tolerance or 0))

    lowest, highest = _limits(analysis)
    if reference.max_decrease_percent is not None:
        lowest = max(lowest, average - margin(reference.max_decrease_percent))
    if reference.max_increase_percent is not None:
        highest = min(highest, average + margin(reference.max_increase_percent))
    return _described(
        analysis.with_fields(
            reference=reference.with_fields(state="Measured", value=format_number(average)),
            min=format_number(lowest) if math.isfinite(lowest) else None,
            max=format_number(highest) if math.isfinite(highest) else None,
        )
    )


def with_answer(analysis: Analysis, values: Sequence[float], now: datetime) -> Analysis:
    """The analysis after the server answered for ``next_at``, with one value for each series."""
    measurement = _judge(analysis, values)
    outcome = measurement.outcome
    after = analysis.with_fields(
        next_at=analysis.next_at + parse_duration(analysis.interval),
        healthy=analysis.healthy + (outcome is MeasurementOutcome.HEALTHY),
        unhealthy=analysis.unhealthy + (outcome is MeasurementOutcome.UNHEALTHY),
        inconclusive=analysis.inconclusive + (not outcome.conclusive),
        measurements=_thinned((*analysis.measurements, measurement)),
        blind_since=None if outcome.conclusive else analysis.blind_since or now,
        outage=None,
    )
    if after.unhealthy > after.allowed_failures:
        allowed = f" ({after.unhealthy} times; {after.allowed_failures} allowed)" if after.allowed_failures else ""
        message = f"{measurement.value} at {format_utc(measurement.at)} is not {describe_limits(after)}{allowed}"
        return end_analysis(after, AnalysisState.FAILED, message, now)
    if after.healthy + after.unhealthy >= after.count:
        message = f"{after.healthy} of {after.count} measurements were {describe_limits(after)}"
        return end_analysis(after, AnalysisState.PASSED, message, now)
    return _described(after)


def own_lookback(analysis: Analysis) -> timedelta | None:
    """Return the lookback that hides samples from before the analysis from its next measurement; None if needless."""
    elapsed = analysis.next_at - (analysis.resumed_at or analysis.started_at)
    return elapsed if elapsed < LOOKBACK and reach_of(analysis.query).has_instant_selector else None


def are_equal(values: Sequence[float], others: Sequence[float]) -> bool:
    """Whether two answers say the same. Servers add in any order, which can change the last digits."""
    return len(values) == len(others) and all(
        math.isclose(one, other) or (math.isnan(one) and math.isnan(other))
        for one, other in zip(sorted(values), sorted(others), strict=True)
    )


def with_old_answer(analysis: Analysis) -> Analysis:
    """Skip the measurement for ``next_at``, because its answer depended on samples from before the start."""
    next_at, skipped = analysis.next_at + parse_duration(analysis.interval), (analysis.skipped or 0) + 1
    blind_since = analysis.blind_since if analysis.inconclusive else None
    return _described(analysis.with_fields(next_at=next_at, skipped=skipped, outage=None, blind_since=blind_since))


def with_notes(analysis: Analysis, notes: Iterable[str]) -> Analysis:
    """The analysis with what its server has remarked, each note once."""
    known = analysis.notes or ()
    merged = tuple(dict.fromkeys((*known, *(note[:MAX_NOTE_LENGTH] for note in notes))))
    # They come in over time, and those that were left out cannot be told from new ones.
    merged = merged if len(merged) <= MAX_NOTES else (*merged[: MAX_NOTES - 1], "and more")
    return analysis if merged == known else analysis.with_fields(notes=merged)


def with_outage(analysis: Analysis, cause: str, now: datetime) -> Analysis:
    """The analysis after a request got no usable answer. The same time is asked for again."""
    return _described(analysis.with_fields(outage=cause[:512], blind_since=analysis.blind_since or now))


def gives_up_at(analysis: Analysis) -> datetime | None:
    """When it will have been blind for its ``outageTimeout``; None if the last measurement had a value."""
    return analysis.blind_since + parse_duration(analysis.outage_timeout) if analysis.blind_since else None


def has_given_up(analysis: Analysis, now: datetime) -> bool:
    """Whether it has been blind for its ``outageTimeout``."""
    deadline = gives_up_at(analysis)
    return deadline is not None and now >= deadline


def end_analysis(analysis: Analysis, state: AnalysisState, message: str, now: datetime) -> Analysis:
    """The analysis with its result."""
    return analysis.with_fields(state=state, finished_at=now, message=message[:1024])


def without_waiting(analysis: Analysis, now: datetime) -> Analysis:
    """End the analysis as inconclusive, for an emergency that does not wait for the query's long range."""
    message = f"its query's range of {format_duration(reach_of(analysis.query).range)} is too long to wait for"
    return end_analysis(analysis, AnalysisState.INCONCLUSIVE, message, now) if is_running(analysis) else analysis


def cancel_analysis(analysis: Analysis, now: datetime) -> Analysis:
    """The analysis when its result is no longer needed; unchanged if it has one."""
    return end_analysis(analysis, AnalysisState.CANCELED, analysis.message, now) if is_running(analysis) else analysis


def why_blind(analysis: Analysis) -> str:
    """Why the latest measurement without a value has none, and what to do."""
    if analysis.outage:
        return analysis.outage
    last = next((each for each in reversed(analysis.measurements) if not each.outcome.conclusive), None)
    if last is None and analysis.skipped:
        return f"metrics server {analysis.server} still repeated older samples: measure for more than 5m"
    return f"on metrics server {analysis.server}, {_ADVICE[last.outcome if last else MeasurementOutcome.NO_DATA]}"


def format_number(value: float) -> str:
    """A number with twelve digits at most, which hides the noise of floating point. Limits apply to this text."""
    return f"{value + 0.0:.12g}"


def _limits(analysis: Analysis) -> tuple[float, float]:
    return float(analysis.min or "-inf"), float(analysis.max or "inf")


def _judge(analysis: Analysis, values: Sequence[float]) -> Measurement:
    at = analysis.next_at
    if len(values) != 1:
        return Measurement(at=at, outcome=MeasurementOutcome.SEVERAL_SERIES if values else MeasurementOutcome.NO_DATA)
    if not math.isfinite(values[0]):
        return Measurement(at=at, outcome=MeasurementOutcome.NOT_A_NUMBER)
    value, (lowest, highest) = format_number(values[0]), _limits(analysis)
    outcome = MeasurementOutcome.HEALTHY if lowest <= float(value) <= highest else MeasurementOutcome.UNHEALTHY
    return Measurement(at=at, value=value, outcome=outcome)


def _described(analysis: Analysis) -> Analysis:
    message = f"{analysis.healthy + analysis.unhealthy} of {analysis.count} measurements"
    if analysis.blind_since is not None:
        message += f"; {why_blind(analysis)}"
    elif analysis.measurements:
        message += f"; {analysis.measurements[-1].value} now, has to be {describe_limits(analysis)}"
    elif analysis.skipped:
        message += "; the server still repeats samples from before the start"
    elif reach := reach_of(analysis.query).range:
        message += f"; the first waits until the query's range of {format_duration(reach)} covers only this release"
    return analysis.with_fields(message=message[:1024])


def _thinned(measurements: tuple[Measurement, ...]) -> tuple[Measurement, ...]:
    """Drop a measurement if there are too many: the one that leaves the smallest gap, unless unhealthy or extreme."""
    if len(measurements) <= MAX_MEASUREMENTS:
        return measurements
    values = {index: float(each.value) for index, each in enumerate(measurements) if each.value is not None}
    extremes = (min(values, key=values.__getitem__), max(values, key=values.__getitem__)) if values else ()
    candidates = (
        index
        for index in range(1, len(measurements) - 1)
        if index not in extremes and measurements[index].outcome is not MeasurementOutcome.UNHEALTHY
    )

    def loss(index: int) -> tuple[bool, timedelta]:
        before, each, after = measurements[index - 1 : index + 2]
        # The last one of a run of equal outcomes goes last, so that a time without data stays visible.
        return each.outcome not in (before.outcome, after.outcome), after.at - before.at

    dropped = min(candidates, key=loss)
    return measurements[:dropped] + measurements[dropped + 1 :]
