"""Starts and judges the watch period, in which a release's metrics are still checked after it has been verified.

A failed one can roll the release back (see ``after_watch.py``). With several clusters, each has a watch period of its
own, even without a pause: one that began after the last cluster could not stop anything.
"""

from collections.abc import Iterable, Sequence
from datetime import datetime, timedelta

from lockflight.api.analysis import Analysis, AnalysisState, MetricCheck, Watch, WatchStatus
from lockflight.api.common import parse_duration
from lockflight.api.promotion import Action, Promotion, PromotionStatus
from lockflight.policy.common.verdicts import format_utc
from lockflight.policy.promotions.analysis.measuring import (
    Subject,
    cancel_analysis,
    delay_of,
    end_analysis,
    fewest_measurements,
    first_measurement,
    has_given_up,
    initial_delay,
    is_running,
    resume_analysis,
    start_analysis,
    time_to_measure,
    why_blind,
    without_waiting,
)
from lockflight.policy.promotions.analysis.reach import has_long_range
from lockflight.policy.promotions.status_text import describe_analysis, describe_limits


def start_watch(rule: Watch, subjects: Sequence[Subject], now: datetime, *, is_urgent: bool = False) -> WatchStatus:
    """The watch period of a release that is verified now. It lasts until each check has measured often enough to fail.

    That of an urgent promotion is not extended for a long range.
    """
    since = now.replace(microsecond=0)
    earliest_ends = (
        first_measurement(check, subject, since) + (fewest_measurements(check) - 1) * parse_duration(check.interval)
        for check in _awaited_checks(rule, is_urgent=is_urgent)
        for subject in subjects
    )
    until = max([since + parse_duration(rule.duration), *earliest_ends])
    analyses = tuple(_start_check(check, subject, since, until) for check in rule.metrics for subject in subjects)
    return WatchStatus(state=AnalysisState.RUNNING, until=until, analyses=analyses, message=_watching(until))


def _start_check(check: MetricCheck, subject: Subject, since: datetime, until: datetime) -> Analysis:
    count = (until - first_measurement(check, subject, since)) // parse_duration(check.interval) + 1
    analysis = start_analysis(check.name, check, max(count, fewest_measurements(check)), subject, since)
    return analysis if analysis.count == count else without_waiting(analysis, since)


def watch_time(rule: Watch, *, is_urgent: bool) -> timedelta:
    """How long a watch period takes at most, without the delay of its servers."""
    times = (time_to_measure(each, fewest_measurements(each)) for each in _awaited_checks(rule, is_urgent=is_urgent))
    return max([parse_duration(rule.duration), *times])


def _awaited_checks(rule: Watch, *, is_urgent: bool) -> list[MetricCheck]:
    return [check for check in rule.metrics if not (is_urgent and has_long_range(check.query))]


def awaits_answers(analyses: Iterable[Analysis], until: datetime) -> bool:
    """Whether a server that answers has yet to be asked about a time up to ``until``."""
    return any(is_running(each) and each.next_at <= until and each.outage is None for each in analyses)


def judge_watch(watch: WatchStatus, analyses: Iterable[Analysis], ended_by: str | None, now: datetime) -> WatchStatus:
    """The watch period with further measurements. ``ended_by`` is a later promotion to the same target."""
    current = tuple(_after_the_period(each, watch.until, now) for each in analyses)
    watch = watch.with_fields(analyses=current)
    if failed := [each for each in current if each.state is AnalysisState.FAILED]:
        return _ended(watch, AnalysisState.FAILED, _listed(failed), now)
    if any(map(is_running, current)):
        if ended_by is not None:
            return _ended(watch, AnalysisState.CANCELED, f"promotion {ended_by} ended the watch period", now)
        blind = [each for each in current if is_running(each) and has_given_up(each, now)]
        if not blind:
            return watch.with_fields(message=_watching(watch.until))
        message = f"the release is not being watched, and is not rolled back for that: {_listed(blind)}"
        return watch.with_fields(blind_at=watch.blind_at or now, message=message)
    if unknown := [each for each in current if each.state is not AnalysisState.PASSED]:
        return _ended(watch, AnalysisState.INCONCLUSIVE, _listed(unknown), now)
    return _ended(watch, AnalysisState.PASSED, "healthy throughout the watch period", now)


def watched_since(watch: WatchStatus) -> datetime:
    """Since when the release has run without an interruption."""
    return max((each.resumed_at or each.started_at for each in watch.analyses), default=watch.until)


def resume_watch(watch: WatchStatus, since: datetime, rule: Watch | None) -> WatchStatus:
    """The watch period when its release runs again. It is extended by the time in which nothing could be measured."""
    warm_ups = {check.name: initial_delay(check) for check in rule.metrics} if rule else {}
    analyses = tuple(resume_analysis(each, since, warm_ups.get(each.name, timedelta())) for each in watch.analyses)
    until = watch.until + max(new.next_at - old.next_at for old, new in zip(watch.analyses, analyses, strict=True))
    return watch.with_fields(analyses=analyses, until=until, message=_watching(until))


def pause_watch(watch: WatchStatus, promotion: str) -> WatchStatus:
    """The watch period while a later promotion may still back out."""
    return watch.with_fields(message=f"paused until promotion {promotion} is verified, or has backed out")


def without_result(watch: WatchStatus, cause: str, now: datetime) -> WatchStatus:
    """The watch period when its measurements cannot show that the release is healthy."""
    return _ended(watch, AnalysisState.INCONCLUSIVE, cause[:1024], now)


def _after_the_period(analysis: Analysis, until: datetime, now: datetime) -> Analysis:
    """End an analysis when the period is over. An outage extends nothing, but the server has time to answer late."""
    has_timed_out = analysis.outage is not None and now >= until + time_for_answers(analysis)
    if not is_running(analysis) or (analysis.next_at <= until and not has_timed_out):
        return analysis
    missing = analysis.count - analysis.healthy - analysis.unhealthy
    if analysis.healthy and missing == analysis.skipped:
        message = f"{analysis.healthy} of {analysis.count - missing} measurements were {describe_limits(analysis)}"
        return end_analysis(analysis, AnalysisState.PASSED, message, now)
    message = f"{missing} of {analysis.count} measurements have no value; {why_blind(analysis)}"
    return end_analysis(analysis, AnalysisState.INCONCLUSIVE, message, now)


def time_for_answers(analysis: Analysis) -> timedelta:
    """For how long after a watch period the server may still answer about it."""
    return delay_of(analysis) + parse_duration(analysis.outage_timeout)


def _ended(watch: WatchStatus, state: AnalysisState, message: str, now: datetime) -> WatchStatus:
    analyses = tuple(cancel_analysis(each, now) for each in watch.analyses)
    return watch.with_fields(state=state, analyses=analyses, finished_at=now, message=message)


def _listed(analyses: Iterable[Analysis]) -> str:
    return "; ".join(map(describe_analysis, analyses))[:1024]


def _watching(until: datetime) -> str:
    return f"watched until {format_utc(until)}"


def cause_of_rollback(rollback: Promotion, peers: Iterable[Promotion]) -> Promotion | None:
    """For an automatic rollback that has not started, the promotion whose watch period failed; otherwise None."""
    if rollback.spec.action is not Action.ROLLBACK or rollback.status.execution is not None:
        return None
    return next((p for p in peers if p.status.watch and p.status.watch.rollback == rollback.metadata.name), None)


def is_inconclusive(watch: WatchStatus | None) -> bool:
    """Whether a watch period has ended with missing values, also if a later promotion ended it while it got none."""
    if watch is None or watch.state is not AnalysisState.CANCELED:
        return watch is not None and watch.state is AnalysisState.INCONCLUSIVE
    return any(
        each.state is AnalysisState.INCONCLUSIVE or (watch.blind_at and each.blind_since) for each in watch.analyses
    )


def is_watched(promotion: Promotion) -> bool:
    """Whether the operator still has work to do for its watch period."""
    return is_watching(promotion.status.watch)


def is_watching(watch: WatchStatus | None) -> bool:
    """Whether a watch period runs, or its result still has to be recorded, or its rollback created."""
    if watch is None:
        return False
    owes_rollback = watch.remediation == "Rollback" and watch.rollback is None
    return watch.state is AnalysisState.RUNNING or owes_rollback or bool(watch.unrecorded)


def without_measurements(status: PromotionStatus) -> PromotionStatus:
    """The status with only the results of its watch period and its soak."""
    if status.watch is None and not status.soak:
        return status

    def results(analyses: Iterable[Analysis]) -> tuple[Analysis, ...]:
        return tuple(each.with_fields(measurements=()) for each in analyses)

    watch = status.watch and status.watch.with_fields(analyses=results(status.watch.analyses))
    return status.with_fields(watch=watch, soak=results(status.soak or ()) or None)


def is_monitored(promotion: Promotion) -> bool:
    """Whether the operator still measures a verified promotion, for its watch period or a soak."""
    return is_watched(promotion) or any(map(is_running, promotion.status.soak or ()))
