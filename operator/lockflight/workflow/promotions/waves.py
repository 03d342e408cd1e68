"""Ends a promotion's work in one cluster (a "wave"), and lets it wait for the environment's next cluster."""

from datetime import datetime

from lockflight.api import reasons
from lockflight.api.analysis import WatchStatus
from lockflight.api.common import shortened
from lockflight.api.environment import Environment
from lockflight.api.promotion import Phase
from lockflight.policy.common.verdicts import format_utc
from lockflight.policy.promotions.waves import finish_wave, next_wave, turn_to_next_cluster
from lockflight.ports.operator import Severity
from lockflight.workflow.audit import trail
from lockflight.workflow.promotions.phases import enter_phase, progress_conditions
from lockflight.workflow.targets.deployers.run import Run


async def finish_cluster(
    run: Run, environment: Environment | None, watch: WatchStatus | None = None, *, skips_pause: bool = False
) -> datetime | None:
    """Record that the current cluster is done. Returns when the next one may follow; None if this was the last one.

    The promotion then waits, and all gates are evaluated again before the next cluster. ``watch`` is the watch period
    that this cluster has to pass until then.
    """
    now, done = run.deps.clock.now(), run.namespace
    run.status = finish_wave(run.status, now)
    if next_wave(run.status) is None:
        return None
    status = turn_to_next_cluster(
        run.status, environment, run.promotion.spec.action, now, watch, skips_pause=skips_pause
    )
    following = next_wave(status)
    if following is None or following.starts_at is None:
        return None
    when = f"at {format_utc(following.starts_at)}" if following.starts_at > now else "now"
    message = shortened(f"{done} is done; cluster {following.cluster} follows {when}", 512)
    status = enter_phase(status, Phase.WAITING, now, message)
    generation = run.promotion.metadata.generation
    conditions = progress_conditions(
        status, None, reasons.PAUSE_BETWEEN_CLUSTERS, message, generation=generation, now=now
    )
    await run.save(status.with_fields(conditions=conditions, waits_for=message))
    run.deps.events.emit(run.promotion, Severity.NORMAL, reasons.PAUSE_BETWEEN_CLUSTERS, message)
    await trail.seal_promotion(run.deps, run.promotion)
    return now if watch is not None else following.starts_at
