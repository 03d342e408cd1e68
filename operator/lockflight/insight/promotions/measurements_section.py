"""Builds the section "Metrics" of a report: the queries, thresholds, and values that were measured for a release."""

from collections.abc import Iterable, Iterator
from zoneinfo import ZoneInfo

from lockflight.api.promotion import Promotion
from lockflight.insight.common.document import Block, Material, Section, facts, section
from lockflight.insight.promotions.measurements import Series, remarks, series_of_release, value_of


def measurements(material: Material, releases: Iterable[str], promotions: Iterable[Promotion]) -> Section | None:
    """Query, threshold, and values of each analysis, and what followed a failed watch period; None without any."""
    found = [series for release in releases for series in series_of_release(release, material.promotions)]
    failed = [(p.metadata.name, p.status.watch) for p in promotions if p.status.watch and p.status.watch.remediation]
    return section(
        "Metrics",
        *(_analysis(series, material.zone) for series in found),
        facts(*((f"Watch period of {name}", watch.message) for name, watch in failed if watch)),
    )


def _analysis(series: Series, zone: ZoneInfo) -> Block:
    analysis = series.analysis
    return facts(
        ("Analysis", series.title),
        ("Promotion", series.promotion),
        ("Result", f"{analysis.state.value}: {analysis.message or series.counts}"),
        ("Began", analysis.started_at),
        ("Ended", analysis.finished_at),
        ("Query", analysis.query),
        ("Server", analysis.server),
        ("Healthy values", series.limits),
        ("Measurements", f"every {analysis.interval}: {series.counts}"),
        ("Remarks", list(remarks(analysis))),
        ("Values", list(_values(series, zone))),
    )


def _values(series: Series, zone: ZoneInfo) -> Iterator[str]:
    """Each value with its time, and with its date if that differs from the one before."""
    day = series.analysis.started_at.astimezone(zone).date()
    for each in series.analysis.measurements:
        at = each.at.astimezone(zone)
        yield f"{value_of(each)} at {'' if at.date() == day else f'{at:%Y-%m-%d} '}{at:%H:%M:%S}"
        day = at.date()
