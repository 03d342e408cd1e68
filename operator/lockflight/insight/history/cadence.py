"""Builds the report on a stack's delivery figures for each release train, with advice on running trains more often."""

from collections.abc import Iterable, Sequence
from datetime import datetime, timedelta
from typing import Final
from zoneinfo import ZoneInfo

from lockflight.api.common import format_duration
from lockflight.api.releasecalendar import DEFAULT_SPRINTS, Every, ReleaseCalendar, TrainRule, TrainStatus
from lockflight.insight.common.document import Document, Section, document, section, table, text
from lockflight.insight.history.maturity import Maturity, TrainMetrics
from lockflight.policy.audit.losses import describe_losses
from lockflight.policy.history.deliveries import DeliveryRecords
from lockflight.policy.history.delivery_figures import WINDOWS, RecentFigures

HEADERS: Final = ("train", "deployments", "failed", "emergencies", "hotfixes", "automated", "lead time", "rollbacks")
RECENT: Final = (
    "environment", "last", "deployments", "lead time", "9 of 10 within", "failed", "recovery time", "rework",
)  # fmt: skip
WITHOUT_TRAIL: Final = (
    "Deleted promotions, changes, and releases are not counted, because you may not read the audit trail. The "
    "operator's metrics count them, and so does an auditor's report."
)


def cadence_document(  # noqa: PLR0913
    stack: str,
    calendar: ReleaseCalendar,
    metrics: Maturity,
    recent: Iterable[RecentFigures],
    now: datetime,
    zone: ZoneInfo | None = None,
    gap: str = "",
) -> Document:
    """One row per train, the figures that metrics show, and the advice. The default ``zone`` is the calendar's."""
    zone = zone or ZoneInfo(calendar.spec.time_zone)
    name = f"{calendar.metadata.namespace}/{calendar.metadata.name}"
    rows = table([header.capitalize() for header in HEADERS], figures(metrics), "No train has started yet.")
    subtitle = f"Stack {stack}, calendar {name}, as of {now.astimezone(zone):%Y-%m-%d %H:%M %Z}"
    advice = section("Advice", text(verdict(calendar, metrics)))
    sections = _not_included(gap), section("Trains", rows), recent_section(recent), advice
    return document("Release cadence", subtitle, *sections, zone=zone)


def delivery_document(stack: str, recent: Iterable[RecentFigures], gap: str) -> Document:
    """The figures of a stack that follows no calendar, and so has no trains."""
    trains = section("Trains", text("No production environment here follows a release calendar."))
    return document("Release cadence", f"Stack {stack}", _not_included(gap), trains, recent_section(recent))


def describe_gap(recorded: DeliveryRecords | None, since: datetime) -> str:
    """Return what the figures after ``since`` may lack, or nothing. ``recorded`` is None without the audit trail."""
    if recorded is None:
        return WITHOUT_TRAIL
    if recorded.has_unreadable:
        return "Deleted objects may not be counted, because some audit records cannot be read: use a newer version."
    if lost := "; ".join(describe_losses(recorded.stack, recorded.losses, since)):
        return f"Deleted objects may not be counted, because {lost}."
    archived_before = recorded.archived_before
    if archived_before is not None and since < archived_before:
        return (
            f"Deleted promotions from before {archived_before:%Y-%m-%d} are not counted, because their audit records "
            "are archived: the report on the cadence reads them with --archive."
        )
    return ""


def first_counted(trains: Sequence[TrainStatus], now: datetime, since: datetime | None) -> datetime:
    """When the longest period of the report begins."""
    return min([now - max(WINDOWS.values()), since or now, *(train.production for train in trains)])


def _not_included(gap: str) -> Section | None:
    return section("Not included", text(gap)) if gap else None


def recent_section(recent: Iterable[RecentFigures]) -> Section | None:
    """The delivery figures (DORA) of each production environment."""
    rows = table([header.capitalize() for header in RECENT], recent_rows(recent), "There is no production environment.")
    return section("Delivery figures", rows)


def recent_rows(recent: Iterable[RecentFigures]) -> list[tuple[str, ...]]:
    """The rows below ``RECENT``."""
    return [
        (
            row.environment,
            row.window.replace("d", " days"),
            str(figures.deployments),
            _duration(figures.lead_time),
            _duration(figures.slow_lead_time),
            _ratio(figures.failure_ratio),
            _duration(figures.recovery_time),
            _ratio(figures.rework_ratio),
        )
        for row in recent
        for figures in (row.figures,)
    ]


def _ratio(share: float | None) -> str:
    return "-" if share is None else f"{share:.0%}"


def figures(metrics: Maturity) -> list[tuple[str, ...]]:
    """The rows below ``HEADERS``. The last one summarizes all trains."""
    return [_row(row) for row in (*metrics.trains, metrics.total)]


def _row(row: TrainMetrics) -> tuple[str, ...]:
    return (
        row.train,
        str(row.deployments),
        _share(row.failed, row.change_failure_rate),
        _share(row.emergencies, row.emergency_share),
        str(row.hotfixes),
        f"{row.automated} of {row.deployment_records} passages ({row.automated_share:.0%})"
        if row.deployment_records
        else "-",
        _duration(row.lead_time),
        str(row.rollbacks),
    )


def _share(count: int, share: float | None) -> str:
    if share is None:
        return str(count or "-")
    return f"{count} ({share:.0%})"


def _duration(value: timedelta | None) -> str:
    if value is None:
        return "-"
    unit = timedelta(hours=1) if value >= timedelta(days=1) else timedelta(minutes=1)
    return format_duration(round(value / unit) * unit)


def verdict(calendar: ReleaseCalendar, metrics: Maturity) -> str:
    """Whether the figures justify a faster cadence, and the next step."""
    if not metrics.ready:
        return f"Not yet mature enough for a faster cadence: {'; '.join(metrics.against)}."
    return f"Mature enough for a faster cadence: {_faster(calendar)}."


def _faster(calendar: ReleaseCalendar) -> str:
    """The next faster cadence: from quarter to month, several sprints, one sprint, and shorter sprints."""
    rule = calendar.spec.train or TrainRule()
    match rule.every:
        case Every.QUARTER:
            step = "every: Month instead of every: Quarter"
        case Every.MONTH:
            step = "sprints instead of every: Month"
        case None:
            sprints = rule.sprints or DEFAULT_SPRINTS
            step = f"sprints: {sprints // 2} instead of {sprints}" if sprints > 1 else "shorter sprints"
    return f"the next step in spec.train is {step}"
