"""Computes how long a release has soaked: the time that it ran in an environment, without its outages.

An outage pauses the soak instead of restarting it, or one hour without the test database would cost days. Each workload
has to serve, or a ready database could hide a dead API. The times are kept in the release's deployment record.
"""

from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime, timedelta
from typing import Final

from lockflight.api.common import duration_field, parse_duration
from lockflight.api.environment import Environment
from lockflight.api.health import HealthState, Interruption, InterruptionCause, TargetHealth
from lockflight.api.release import DeploymentRecord
from lockflight.policy.history.history import RunningPeriod
from lockflight.policy.targets.health.interruptions import merge_interruptions

_MAX_PAUSE: Final = timedelta(hours=1)
"""The longest time between two crashes of one series."""


def soaked_time(deployment_record: DeploymentRecord, now: datetime) -> timedelta:
    """Return how long the release has soaked in its longest run, which may be the current one."""
    longest = parse_duration(deployment_record.longest_soak)
    if deployment_record.running_since is None:
        return longest
    return max(longest, _counted(deployment_record.interruptions or (), deployment_record.running_since, now))


def soak_ends_at(deployment_record: DeploymentRecord, running_since: datetime, required: timedelta) -> datetime:
    """Return when the current run will have soaked for ``required``, allowing for interruptions that have ended."""
    end = running_since + required
    for each in deployment_record.interruptions or ():
        if each.until is not None and each.since < end:
            end += max(timedelta(), each.until - max(each.since, running_since))
    return end


def current_interruption(deployment_record: DeploymentRecord) -> Interruption | None:
    """Why its soak does not advance now."""
    return next((each for each in deployment_record.interruptions or () if each.until is None), None)


def resumed(deployment_record: DeploymentRecord, at: datetime) -> DeploymentRecord:
    """Return the deployment record as it would be if all interruptions that still last had ended at ``at``."""
    return deployment_record.with_fields(
        interruptions=merge_interruptions(_ended(deployment_record.interruptions or (), at)) or None
    )


def interruptions_of(health: TargetHealth) -> Iterator[Interruption]:
    """The interruptions in one target, including those that last."""
    yield from health.interruptions
    if health.crashes is not None:
        cause = InterruptionCause.CRASHING if health.crashes.is_lasting else InterruptionCause.RESTARTING
        yield Interruption(cause=cause, since=health.crashes.since)
    if health.outage is not None:
        cause = InterruptionCause.NOT_READY if health.outage.is_lasting else InterruptionCause.BRIEFLY_NOT_READY
        yield Interruption(cause=cause, since=health.outage.since)
    if health.state in (HealthState.GONE, HealthState.UNKNOWN):
        yield Interruption(cause=InterruptionCause(health.state.value), since=health.since)


def crashing_since(health: TargetHealth) -> datetime | None:
    """When a series of crashes began in one target, unless it was seen to end."""
    if health.crashes is not None and health.crashes.is_lasting:
        return health.crashes.since
    return crashing_until_gone(health.interruptions, health.since) if health.state is HealthState.GONE else None


def crashing_until_gone(interruptions: Iterable[Interruption], gone_at: datetime) -> datetime | None:
    """Return when the crashes began if they lasted until the workload was removed, which is no recovery."""
    series = (each for each in interruptions if each.cause is InterruptionCause.CRASHING)
    return max((each.since for each in series if each.until and gone_at - each.until < _MAX_PAUSE), default=None)


def with_soak(
    deployment_record: DeploymentRecord, periods: Sequence[RunningPeriod], environment: Environment | None
) -> DeploymentRecord:
    """Return the deployment record with the periods in which the release ran, and its health in all clusters."""
    health = [
        each for each in (environment and environment.status.health) or () if each.digest == deployment_record.digest
    ]
    # The environment's health report, if there is one, knows better whether an interruption still lasts.
    stored = (each for each in deployment_record.interruptions or () if each.until is not None or not health)
    interruptions = merge_interruptions((*stored, *(each for row in health for each in interruptions_of(row))))
    soaks = (_counted(interruptions, each.since, each.until) for each in periods if each.until is not None)
    running_since = periods[-1].since if periods and periods[-1].until is None else None

    kept = [each for each in interruptions if each.until is not None]
    last_end = next((each.until for each in reversed(periods) if each.until is not None), None)
    if last_end is not None and (running_since is None or not health):
        # An interruption that had not ended lasted as long as the release ran.
        kept += _ended((each for each in interruptions if each.until is None), last_end)
    # While it runs, the interruptions that still last are stored, too, because they pause its soak.
    if running_since is not None and environment is not None:
        kept += (each for row in _of_what_runs(health, environment) for each in interruptions_of(row))
    # Interruptions of earlier deployments are dropped: longest_soak already allows for them.
    kept = [each for each in kept if each.until is None or each.until > deployment_record.deployed_at]

    # The health of a replaced release is forgotten cluster by cluster, so the stored start of its crashes is kept.
    crashes = (*map(crashing_since, health), deployment_record.crashing_since if running_since is None else None)
    return deployment_record.with_fields(
        running_since=running_since,
        crashing_since=max(filter(None, crashes), default=None),
        replaced_at=periods[-1].until if periods else deployment_record.replaced_at,
        longest_soak=duration_field(max([parse_duration(deployment_record.longest_soak), *soaks])),
        interruptions=merge_interruptions(kept) or None,
    )


def _of_what_runs(health: Sequence[TargetHealth], environment: Environment) -> Iterator[TargetHealth]:
    """Yield the rows of health that are about the release's current deployment, and not an earlier one."""
    promotions = {each.promotion_uid for each in health}
    targets = (each for each in environment.status.targets if each.promotion_uid in promotions)
    return (row for row in map(environment.health_of, targets) if row is not None and row in health)


def _ended(interruptions: Iterable[Interruption], at: datetime) -> Iterator[Interruption]:
    for each in interruptions:
        if each.until is not None:
            yield each
        elif each.cause not in (InterruptionCause.UNKNOWN, InterruptionCause.RESTARTING) and each.since < at:
            yield each.with_fields(until=at)


def _counted(interruptions: Sequence[Interruption], since: datetime, until: datetime) -> timedelta:
    """The time between two instants that is in none of the merged interruptions."""
    until = min([until, *(each.since for each in interruptions if each.until is None)])
    overlaps = (min(each.until, until) - max(each.since, since) for each in interruptions if each.until is not None)
    return max(timedelta(), until - since - sum((max(each, timedelta()) for each in overlaps), timedelta()))
