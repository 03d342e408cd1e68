"""Takes the measurements that are due. An analysis is a series of them: one metrics query, asked at intervals.

Nothing sleeps between two measurements. The results are in the status, and the work queue calls again.
"""

import asyncio
from collections.abc import Iterable
from datetime import datetime, timedelta
from typing import Final

from lockflight.api.analysis import Analysis
from lockflight.api.common import duration_field, parse_duration
from lockflight.policy.promotions.analysis.measuring import (
    are_equal,
    due_at,
    is_running,
    own_lookback,
    reference_times,
    with_answer,
    with_delay,
    with_notes,
    with_old_answer,
    with_outage,
    with_reference,
)
from lockflight.policy.promotions.analysis.servers import MetricsServer, find_server, missing_server
from lockflight.ports.errors import PortError
from lockflight.ports.metrics_servers import notes_of
from lockflight.workflow.runtime.deps import Deps

MAX_PER_PASS: Final = 60
"""How many missed measurements of one analysis are made up for before they are written."""
MAX_PASS_DURATION: Final = timedelta(seconds=10)
"""How long one pass makes up for missed measurements, so that a slow server does not delay an abort."""


async def measure_all(
    deps: Deps, stack: str, analyses: Iterable[Analysis], until: datetime | None = None, namespace: str = ""
) -> tuple[Analysis, ...]:
    """The analyses with the measurements that are due, but none after ``until``. Errors of servers are part of them.

    ``namespace`` is the name of the target namespace.
    """
    now = deps.clock.now()
    before, until = tuple(_with_current_delay(deps, stack, each) for each in analyses), until or now
    if not any(_is_due(each, until, now) for each in before):
        return before
    measuring = (_measure(deps, stack, namespace, each, until) for each in before)
    return tuple(await deps.patiently(asyncio.gather(*measuring)))


def _with_current_delay(deps: Deps, stack: str, analysis: Analysis) -> Analysis:
    server = find_server(deps.options.metrics_servers, analysis.server, stack, analysis.cluster or "")
    if server is None or not is_running(analysis):
        return analysis
    return with_delay(analysis, server.delay_or(deps.options.metrics_delay))


def _is_due(analysis: Analysis, until: datetime, now: datetime) -> bool:
    return is_running(analysis) and analysis.next_at <= until and due_at(analysis) <= now


async def _measure(deps: Deps, stack: str, namespace: str, analysis: Analysis, until: datetime) -> Analysis:
    clock, cluster = deps.clock, analysis.cluster or ""
    if not _is_due(analysis, until, clock.now()):
        return analysis
    server = find_server(deps.options.metrics_servers, analysis.server, stack, cluster)
    if server is None:
        return with_outage(analysis, missing_server(analysis.server, stack, cluster), clock.now())
    server, deadline, reference = server.asked_about(namespace), clock.now() + MAX_PASS_DURATION, analysis.reference
    try:
        if reference is not None and reference.state == "Pending":
            query = reference.query or analysis.query
            answers = [await deps.metrics_servers.query(server, query, at) for at in reference_times(reference)]
            analysis = with_reference(analysis, reference, answers)
        for _ in range(MAX_PER_PASS):
            analysis = await _measure_once(deps, server, analysis)
            if not _is_due(analysis, until, clock.now()) or clock.now() >= deadline:
                break
    except PortError as error:
        return with_outage(analysis, str(error), clock.now())
    return analysis


async def _measure_once(deps: Deps, server: MetricsServer, analysis: Analysis) -> Analysis:
    values = await deps.metrics_servers.query(server, analysis.query, analysis.next_at)
    analysis = with_notes(analysis, notes_of(values))
    if values and (lookback := own_lookback(analysis)):
        # This answer is never judged itself: it lacks the series that have not been scraped yet.
        recent = server.with_fields(lookback=duration_field(lookback))
        if not are_equal(values, await deps.metrics_servers.query(recent, analysis.query, analysis.next_at)):
            return with_old_answer(analysis)
    return with_answer(analysis, values, deps.clock.now())


def next_measurement(deps: Deps, analysis: Analysis) -> datetime:
    """When a running analysis has to ask its server again."""
    if analysis.outage is None:
        return due_at(analysis)
    return deps.clock.now() + min(deps.options.plan_retry, parse_duration(analysis.interval))
