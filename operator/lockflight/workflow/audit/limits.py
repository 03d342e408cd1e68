"""Forecasts when the installation will reach a limit of size, and when calendars and standard changes run out.

The results become gauges for alerts, and a saved report that ``lockflight doctor`` reads.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from typing import Final

import structlog

from lockflight.api import reasons
from lockflight.api.common import find
from lockflight.api.environment import Environment
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.standardchange import StandardChange
from lockflight.policy.audit.limits.growth import forecast_limit, with_sample
from lockflight.policy.audit.limits.report import LimitsReport, RuleEnd, Sample, parse_limits_report
from lockflight.policy.audit.limits.usage import RECORDS, Capacity, Measures, usages
from lockflight.policy.rules.expiry import rule_ends
from lockflight.ports.audit import ChainStore
from lockflight.ports.errors import PortError
from lockflight.ports.limits import Meter
from lockflight.workflow.runtime.deps import Deps

log = structlog.get_logger()

_INTERVAL: Final = timedelta(minutes=5)
_SAVED_RULES: Final = 100


@dataclass(frozen=True, slots=True)
class Lookout:
    """Measures and forecasts, in rounds."""

    deps: Deps
    trail: ChainStore
    meter: Meter
    capacity: Capacity
    backup_bytes: Callable[[], int]

    async def round(self) -> None:
        """Set the gauges, and save the report if it has changed. Raises PortError."""
        saved, measures, now = (
            parse_limits_report(await self.meter.load()),
            await self._measure(),
            self.deps.clock.now(),
        )
        samples = with_sample(saved.samples, Sample(at=now, amounts=measures.amounts()))
        created = (each.metadata.creation_timestamp or now for each in self.deps.store.list(Environment))
        removals = self.capacity.first_removals(min(created, default=now))
        limits = tuple(forecast_limit(usage, samples, removals, now) for usage in usages(self.capacity, measures))
        ends = await self._rule_ends(now)
        self.deps.metrics.gauges(
            "limit_remaining_seconds",
            [(_until(each.reached_on, now), {"limit": each.limit.value}) for each in limits if each.reached_on],
        )
        self.deps.metrics.gauges(
            "rule_remaining_seconds",
            [(_until(each.day, now), {"stack": each.namespace, "kind": each.kind, "rule": each.name}) for each in ends],
        )
        limits_report = LimitsReport(samples=samples, limits=limits, rules=tuple(ends[:_SAVED_RULES]))
        if limits_report != saved:
            await self.meter.save(limits_report.model_dump_json())

    async def _measure(self) -> Measures:
        records = sum(span.head.sequence - span.first + 1 for span in (await self.trail.spans()).values())
        return Measures(
            objects={**self.deps.store.sizes(), RECORDS: records},
            peak_memory=self.meter.peak_memory(),
            backup_bytes=self.backup_bytes(),
            volume=await self.meter.volume(),
        )

    async def _rule_ends(self, now: datetime) -> list[RuleEnd]:
        """Return the day on which each ready calendar and StandardChange first runs out, the earliest first."""
        ends: list[RuleEnd] = []
        store = self.deps.store
        rules: list[StandardChange | ReleaseCalendar] = [*store.list(StandardChange), *store.list(ReleaseCalendar)]
        for rule in rules:
            if (ready := find(rule.status.conditions, reasons.READY)) is not None and ready.status == "True":
                await asyncio.sleep(0)
                ends += rule_ends(rule, now)[:1]
        return sorted(ends, key=lambda each: (each.day, each.namespace, each.name))


def _until(day: date, now: datetime) -> float:
    return (day - now.astimezone(UTC).date()).total_seconds()


async def keep_looking_ahead(lookout: Lookout) -> None:
    while True:
        try:
            await lookout.round()
        except PortError as error:
            log.warning("could not look ahead for limits; trying again", problem=str(error))
        except Exception as error:
            log.error("unexpected error while looking ahead for limits", exc_info=error)
            lookout.deps.metrics.count("reconcile_errors_total", kind="Limits")
        await lookout.deps.clock.sleep(_INTERVAL)
