"""Lists the metric rules of an Environment, merges them with its baseline's, and computes how long they take.

Rules with a query are in three places: ``exit.verification``, ``soakMetrics``, and ``watch.metrics``.
"""

from collections.abc import Iterator
from datetime import timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.analysis import MAX_ANALYSES, MetricCheck, MetricRule, MetricsVerification, Watch
from lockflight.api.common import find, parse_duration
from lockflight.api.environment import Environment, EnvironmentSpec
from lockflight.policy.plans.model import Refuse
from lockflight.policy.promotions.analysis.measuring import initial_delay, margin_before_range, time_to_measure
from lockflight.policy.promotions.analysis.reach import has_long_range, reach_of

Checks = tuple[MetricCheck, ...]

SHORTEN_RANGE: Final = (
    "shorten the range, or add an offset of more than 5m where it compares with the past. If the wait is intended, set "
    "initialDelay to it"
)


def metric_verifications(spec: EnvironmentSpec) -> Iterator[tuple[str, MetricsVerification]]:
    """The verifications by metrics, with their names."""
    for check in spec.exit.verification if spec.exit else ():
        if check.metrics is not None:
            yield check.name, check.metrics


def metric_rules(spec: EnvironmentSpec) -> Iterator[tuple[str, MetricRule]]:
    """All rules with a query, each with its field."""
    yield from ((f"exit.verification[{name}].metrics", rule) for name, rule in metric_verifications(spec))
    yield from ((f"soakMetrics[{check.name}]", check) for check in spec.soak_metrics or ())
    yield from ((f"watch.metrics[{check.name}]", check) for check in (spec.watch.metrics if spec.watch else ()))


def invalid_queries(environment: Environment) -> str | None:
    """What the operator found wrong with the servers and queries of an environment."""
    valid = find(environment.status.conditions, reasons.METRICS_VALID)
    return valid.message if valid is not None and valid.status == "False" else None


def verification_time(spec: EnvironmentSpec, delay: timedelta, *, is_urgent: bool) -> timedelta:
    """How long the verifications by metrics take in one cluster, with the ``delay`` of servers. They run together.

    An urgent promotion waits for no long range.
    """
    awaited = (rule for _, rule in metric_verifications(spec) if not (is_urgent and has_long_range(rule.query)))
    return max((time_to_measure(rule, rule.count) + delay for rule in awaited), default=timedelta())


def margin_before_jobs(spec: EnvironmentSpec) -> timedelta:
    """Return how long verification Jobs wait. One may be a load test, which queries have to cover from its start."""
    return max((margin_before_range(rule) for _, rule in metric_verifications(spec)), default=timedelta())


def waits_for_ranges(spec: EnvironmentSpec) -> Iterator[tuple[str, timedelta]]:
    """The field and the range of each rule whose first measurement waits for longer than its ``initialDelay``."""
    for field, rule in metric_rules(spec):
        if (reach := reach_of(rule.query).range) > initial_delay(rule):
            yield field, reach


def merge_checks(field: str, own: Checks | None, base: Checks | None, refuse: Refuse) -> Checks | None:
    """The checks of both. An environment can add checks, but not replace one of its baseline."""
    checks = {check.name: check for check in (*(own or ()), *(base or ()))}
    for check in own or ():
        if checks[check.name] != check:
            refuse(f"{field}[{check.name}]", "a different check", "identical to the baseline's check of that name")
    return tuple(checks.values()) or None


def merge_watch(own: Watch | None, base: Watch | None, refuse: Refuse) -> Watch | None:
    """The longer watch period, with the checks of both."""
    if own is None or base is None:
        return own or base
    if parse_duration(own.duration) < parse_duration(base.duration):
        refuse("watch.duration", own.duration, f"at least {base.duration}, as the baseline says")
    return base.with_fields(
        duration=max(own.duration, base.duration, key=parse_duration),
        metrics=merge_checks("watch.metrics", own.metrics, base.metrics, refuse),
    )


def check_metric_rules(spec: EnvironmentSpec, refuse: Refuse) -> None:
    """Report rules of a merged spec that would never be measured, or whose results would not fit into a status."""
    if spec.soak_metrics and not parse_duration(spec.soak or "0s"):
        refuse("soak", spec.soak or "absent", "longer than 0s, because soakMetrics are measured during that time")
    watched = spec.watch.metrics if spec.watch else ()
    for check in watched:
        if spec.watch and initial_delay(check) + parse_duration(check.interval) > parse_duration(spec.watch.duration):
            refuse("watch.duration", spec.watch.duration, f"at least initialDelay and interval of {check.name}")
    clusters = len(spec.target.clusters) if spec.target else 1
    for field, checks in (("exit.verification", tuple(metric_verifications(spec))), ("watch.metrics", watched)):
        if len(checks) * clusters > MAX_ANALYSES:
            refuse(field, f"{len(checks)} queries in {clusters} clusters", f"at most {MAX_ANALYSES} in total")
