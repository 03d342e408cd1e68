"""Warns in ``lockflight doctor`` of size limits that the installation will soon reach, and of rules that run out.

The operator measures both, and the checks here only read its report.
"""

from collections.abc import Iterator
from datetime import UTC, date
from typing import Final

from lockflight.api.kinds import BY_NAME
from lockflight.insight.doctor.survey import ChartValues, Finding, Level, Survey
from lockflight.policy.audit.limits.growth import has_rate
from lockflight.policy.audit.limits.report import WARNING_PERIOD, Limit, LimitForecast

_KEEP_LESS: Final = "shorten retention.buildDays or retention.releaseDays"
_LIMITS: Final = {
    Limit.OPERATOR_MEMORY: ("the operator's memory", f"raise resources.limits.memory, or {_KEEP_LESS}"),
    Limit.WEB_MEMORY: ("the web pod's memory", f"raise web.resources.limits.memory, or {_KEEP_LESS}"),
    Limit.ETCD: ("the room in etcd", "raise settings.etcdBytes if etcd has more, or shorten archive.clusterDays"),
    Limit.BACKUP_SIZE: ("the room in a backup", _KEEP_LESS),
    Limit.ARCHIVE_SPACE: ("the space on the archive's volume", "enlarge the volume, or set backups.days"),
    Limit.ARCHIVE_INODES: ("the supply of inodes on the archive's volume", "enlarge the volume"),
}
_OF_VOLUME: Final = (Limit.ARCHIVE_SPACE, Limit.ARCHIVE_INODES)


def next_limit(survey: Survey) -> Iterator[Finding]:
    """A warning for each limit that is near; otherwise, how long the installation lasts."""
    limits_report, missing = survey.limits_report, _missing_retention(survey.chart)
    reached = sorted(
        ((each.reached_on, each) for each in limits_report.limits if each.reached_on), key=lambda each: each[0]
    )
    near = [(day, each) for day, each in reached if _is_near(survey, day)]
    for day, each in near:
        fix = missing if missing and each.limit not in _OF_VOLUME else _LIMITS[each.limit][1]
        yield Finding("limits", Level.WARNING, _describe(survey, day, each), fix)
    if near:
        return
    if reached:
        message = f"the next one: {_describe(survey, *reached[0])}"
    elif has_rate(limits_report.samples):
        message = "none is reached within ten years at the present rate"
    elif missing:
        message = "releases pile up, and the default limits hold about 15,000; a forecast needs a week of measurements"
    else:
        message = "a forecast needs a week of measurements"
    yield Finding("limits", Level.OK, message, missing)


def expiring_rules(survey: Survey) -> Iterator[Finding]:
    """A warning for each rule that runs out soon."""
    for end in survey.limits_report.rules:
        if _is_near(survey, end.day) and end.kind in BY_NAME:
            fix = f"{end.fix}: kubectl -n {end.namespace} edit {BY_NAME[end.kind].short} {end.name}"
            yield Finding("rules", Level.WARNING, f"{end.kind} {end.namespace}/{end.name} {end.what}", fix)


def _missing_retention(chart: ChartValues) -> str:
    """What to set so that the installation stops growing; empty if it is set."""
    values = {"retention.buildDays": 14, "retention.releaseDays": 90}
    missing = [f"{path}: {days}" for path, days in values.items() if not chart.get(path)]
    if chart.get("archive.kind", "None") == "None":
        missing.insert(0, "archive.kind")
    return f"to stop it from growing, set {', '.join(missing)} (docs/retention.md)" if missing else ""


def _days_until(survey: Survey, day: date) -> int:
    return (day - survey.now.astimezone(UTC).date()).days


def _is_near(survey: Survey, day: date) -> bool:
    return _days_until(survey, day) < WARNING_PERIOD.days


def _describe(survey: Survey, day: date, forecast: LimitForecast) -> str:
    days = _days_until(survey, day)
    lasts = f", and lasts {days} more day(s) at the present rate, until {day}" if days > 0 else ""
    return f"{_LIMITS[forecast.limit][0]} is {forecast.percent}% used{lasts}"
