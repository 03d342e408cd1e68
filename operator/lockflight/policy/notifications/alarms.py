"""Builds the notifications that warn once of trouble: a release is due and cannot start, or has stopped serving.

Each ``Item`` has an ID that stays the same for one incident, so that it is not sent again.
"""

from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.health import HealthState, TargetHealth
from lockflight.api.next_steps import NextStep, StepAction
from lockflight.api.notifier import News
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.policy.common.verdicts import format_utc
from lockflight.policy.notifications.message import Item, item_id, plain
from lockflight.policy.steps.started import work_of
from lockflight.policy.targets.health.text import describe_health

_RECOVERED_AFTER: Final = timedelta(hours=1)
"""For how long a release has to serve until its next failure is another outage."""
_PATIENCE: Final = timedelta(minutes=10)
"""For how long a release may be unable to start. Whoever has just asked for it often repairs that at once."""
_TAKING_TURNS: Final = (reasons.CONCURRENCY, reasons.REQUIRES)
"""The gates at which a release queues behind other work."""


def cannot_start_alarms(
    subject: Promotion | ChangeRequest, steps: Sequence[NextStep], release: Release, target: Environment, now: datetime
) -> Iterator[Item]:
    """One item for each train if a release waits neither for a time nor for a decision that people were asked for.

    It names gates and steps, but quotes no message of a gate: those may contain values, and name other stacks.
    """
    meta, name = subject.metadata, release.metadata.name
    present = [step for step in steps if not step.later]
    # Evidence is the only decision on a release, and no notification asks for it.
    is_asked = any(step.action.is_decision and step.object.kind != release.kind for step in present)
    # The request for an approval waits for the link to the ticket.
    is_asked = is_asked and all(step.reason != reasons.TICKET_MISSING for step in present)
    is_early = any(step.at is not None and step.at > now for step in steps if step.action is StepAction.WAIT)
    obstacles = [step for step in present if _is_obstacle(step, subject, target.spec.tier)]
    if is_asked or is_early or not obstacles:
        return
    is_promotion = isinstance(subject, Promotion)
    work = work_of(subject) if isinstance(subject, Promotion) else f"change {meta.name} of {name}"
    # Another promotion of the same release is no news.
    action = subject.spec.action.value if isinstance(subject, Promotion) else subject.spec.action or Action.DEPLOY.value
    trains = (train.name for train in release.status.trains)
    yield Item(
        id=item_id(release.metadata.uid, target.metadata.uid, "cannot start", action, *trains),
        type="release.cannotStart",
        stack=meta.namespace,
        kind=subject.kind,
        name=meta.name,
        at=meta.creation_timestamp or now,
        title=plain(f"{work[0].upper()}{work[1:]} is due and cannot start"),
        details=tuple(dict.fromkeys(_describe_obstacle(step, meta.namespace) for step in obstacles)),
        page=("promotions" if is_promotion else "changes", meta.namespace, meta.name),
        command=f"lockflight -n {meta.namespace} why {meta.name if is_promotion else name}",
        news=News.FAILED,
        environments=((meta.namespace, target.metadata.name),),
        data={"reason": obstacles[0].reason or obstacles[0].action.value},
        patience=_PATIENCE,
        is_sent_once=True,
    )


def _is_obstacle(step: NextStep, subject: Promotion | ChangeRequest, tier: Tier) -> bool:
    """Whether the step means that something is wrong, and no other notification says so.

    Another promotion, and a cluster that is down, have notifications of their own. Before tier UAT, it is ordinary that
    a build waits for its evidence, its change, or the end of a hold.
    """
    is_own = step.is_on(subject.kind, subject.metadata)
    if (step.object.kind == Promotion.__name__ and not is_own) or step.reason == reasons.CLUSTER_NOT_READY:
        return False
    if step.action in (StepAction.REPAIR, StepAction.END):
        return True
    is_stuck = step.action is StepAction.UNDER_WAY and is_own and step.gate not in (None, *_TAKING_TURNS)
    return tier.rank >= Tier.UAT.rank and (step.action.needs_people or is_stuck)


def _describe_obstacle(step: NextStep, stack: str) -> str:
    gate = f"Gate {step.gate} is closed ({step.reason}). " if step.gate else ""
    what = f"the {step.who} to {step.what}" if step.who else step.what
    by = f", by {format_utc(step.by)}" if step.by else ""
    return plain(
        f"{gate}It waits for {what if step.object.namespace == stack else 'a step outside of this stack'}{by}."
    )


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
            title=plain(
                f"{target.shown_release} has stopped serving in {meta.name}{f' ({cluster})' if cluster else ''}"
            ),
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
