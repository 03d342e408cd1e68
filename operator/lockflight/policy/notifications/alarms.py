"""What nobody has asked for and somebody has to hear once: a release cannot start, or has stopped serving."""

from collections.abc import Iterator
from datetime import timedelta
from typing import Final

from lockflight.api.address import cluster_of
from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.health import HealthState, TargetHealth
from lockflight.api.notifier import News
from lockflight.policy.environments.health_text import describe_health
from lockflight.policy.notifications.message import Item, item_id, plain

_RECOVERED_AFTER: Final = timedelta(hours=1)
"""For how long a release has to serve until its next failure is another outage."""


def not_serving_alarms(environment: Environment) -> Iterator[Item]:
    """One item for each outage of a release in production. A release that only lacks some replicas still serves."""
    meta = environment.metadata
    for target in environment.status.targets if environment.spec.tier is Tier.PRODUCTION else ():
        health = environment.health_of(target)
        if health is None or not _has_stopped_serving(health):
            continue
        cluster = cluster_of(target.namespace) if environment.clusters else ""
        yield Item(
            id=item_id(target.promotion_uid, target.namespace, "not serving", _previous_outage(health)),
            type="release.notServing",
            stack=meta.namespace,
            kind="Release",
            name=target.release,
            at=health.outage.since if health.outage else health.since,
            title=plain(f"{target.release} has stopped serving in {meta.name}{f' ({cluster})' if cluster else ''}"),
            details=(plain(f"Health: {describe_health(health)}"),),
            page=("pipelines", meta.namespace, target.application),
            command=f"lockflight -n {meta.namespace} why {target.release}",
            news=News.FAILED,
            environments=((meta.namespace, meta.name),),
            data={"reason": health.state.value},
            is_sent_once=True,
        )


def _has_stopped_serving(health: TargetHealth) -> bool:
    """Whether it is gone, or a workload has no ready replica: for five minutes, or in the middle of a crash loop."""
    if health.outage is None or health.state is HealthState.UNKNOWN:
        return health.state is HealthState.GONE
    return health.outage.is_lasting or health.state is HealthState.CRASHING


def _previous_outage(health: TargetHealth) -> str:
    """When the outage before the present one began; empty if there was none.

    That tells outages apart. The beginning of the present one would not: it moves while a release crashes, comes up for
    a minute, and is deleted, which people experience as a single outage.
    """
    start = min(health.since, health.outage.since) if health.outage else health.since
    for earlier in reversed([each for each in health.interruptions if each.cause.is_certain]):
        if earlier.until is not None and start - earlier.until >= _RECOVERED_AFTER:
            return earlier.since.isoformat()
        start = min(start, earlier.since)
    return ""
