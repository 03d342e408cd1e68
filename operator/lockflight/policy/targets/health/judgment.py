"""Decides whether what is deployed in a target namespace is Healthy, Degraded, Crashing, or Gone.

Each check continues from the result of the last one, and notes "interruptions": periods that do not count as soak time.
An "outage" is a period in which a workload has no ready replica. Crashes are judged by the kubelet's counts and times.
Readiness alone would mislead: it drops with every drain, and a pod that exits every minute is mostly ready.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from lockflight.api.common import Manifest, shown
from lockflight.api.environment import TargetStatus
from lockflight.api.health import (
    MAX_HEALTH_MESSAGE,
    MAX_UNREADY_WORKLOADS,
    HealthState,
    Interruption,
    InterruptionCause,
    Outage,
    TargetHealth,
)
from lockflight.api.schema import at
from lockflight.policy.plans.model import Ref
from lockflight.policy.targets.drift.canary_objects import is_rollout, possible_copies
from lockflight.policy.targets.drift.expected import ExpectedObject
from lockflight.policy.targets.drift.facts import is_temporary, ref_of
from lockflight.policy.targets.health.crashes import (
    DELETE_EVICTED_PODS,
    Eviction,
    as_one_container,
    continued_series,
    crashed_containers,
    evicted_pods,
    evictions_in_events,
    is_over,
    restarts_of,
)
from lockflight.policy.targets.health.interruptions import merge_interruptions, with_brief_outage
from lockflight.policy.targets.health.pod_status import condition_of, controller_of, readiness_changes, times

_KINDS: Final = {
    *(("apps", kind) for kind in ("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet")),
    ("", "ReplicationController"),
    ("", "Pod"),
}
_GRACE: Final = timedelta(minutes=5)
"""For how long replicas may be missing after the newest pod was created, and a workload may have none."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Workloads:
    """The objects of a release whose pods should always run."""

    required: tuple[Ref, ...] = ()
    optional: tuple[Ref, ...] = ()
    """Flagger's copies, and what a failed deployment may or may not have left."""

    @property
    def refs(self) -> tuple[Ref, ...]:
        return (*self.required, *self.optional)


def workloads_among(expected: Sequence[ExpectedObject], namespace: str) -> Workloads:
    """The workloads, without Jobs and hooks."""
    own = {ref_of(obj.manifests[0], namespace): obj for obj in expected if runs_always(obj.manifests[0])}
    copies = (ref for ref in possible_copies([obj.manifests[0] for obj in expected]) if ref.kind == "Deployment")
    return Workloads(
        required=tuple(ref for ref, obj in own.items() if not obj.may_be_missing),
        optional=(*(ref for ref, obj in own.items() if obj.may_be_missing), *copies),
    )


def observed_health(  # noqa: PLR0913
    target: TargetStatus,
    previous: TargetHealth | None,
    workloads: Workloads,
    objects: Mapping[Ref, Manifest],
    pods: Sequence[Manifest],
    now: datetime,
    events: Sequence[Manifest],
) -> TargetHealth:
    """The health according to live objects, to all pods of the namespace, and to its events if it ``needs_events``."""
    present = {ref: objects[ref] for ref in workloads.refs if ref in objects and not _is_deleted(objects[ref])}
    missing = [f"{ref.kind} {ref.name} does not exist" for ref in workloads.required if ref not in present]
    if missing and not present:
        return gone(target, previous, "; ".join(missing), now)
    counts = {ref: _replicas(obj) for ref, obj in present.items()}
    if stopped := _stopped_while_crashing(previous, counts):
        return gone(target, previous, f"{stopped.kind} {stopped.name} was scaled to 0 after it kept crashing", now)
    not_ready = (f"{ref.kind} {ref.name} has {n} of {wanted}" for ref, (n, wanted) in counts.items() if n < wanted)
    by_workload = _pods_by_workload(present, pods)
    own, start = [pod for each in by_workload.values() for pod in each if _should_run(pod)], target.deployed_at
    evictions = [found for ref, each in by_workload.items() if (found := _evictions(ref, each, events, start))]
    health = _with_crashes(previous or _first(target, now), previous, own, evictions, start, now)
    health = _with_outage(health, dict.fromkeys(workloads.required, (0, 1)) | counts, by_workload, start, now)
    lacks = "; ".join((*missing, *not_ready))
    if health.outage is not None and not lacks:
        lacks = f"{', '.join(health.outage.workloads)} was scaled to 0 while it had no ready replica"
    is_down = health.outage is not None and health.outage.is_lasting
    incomplete_since = (health.incomplete_since or now) if lacks else None
    if health.crashes is not None and health.crashes.is_lasting:
        state = HealthState.CRASHING
    elif incomplete_since is not None and (missing or is_down or _is_stuck(incomplete_since, own, now)):
        state = HealthState.DEGRADED
    else:
        state = HealthState.HEALTHY
    return _in_state(health, state, lacks, now).with_fields(
        ready_replicas=sum(ready for ready, _ in counts.values()),
        replicas=sum(wanted for _, wanted in counts.values()),
        incomplete_since=incomplete_since,
    )


def needs_events(target: TargetStatus, workloads: Workloads, pods: Sequence[Manifest], now: datetime) -> bool:
    """Whether a pod was just replaced, and only events can tell whether it had been evicted."""
    by_workload = _pods_by_workload((ref for ref in workloads.refs if ref.kind in DELETE_EVICTED_PODS), pods)
    return any(
        created > max(target.deployed_at, now - _GRACE) for own in by_workload.values() for created in _births(own)
    )


def gone(target: TargetStatus, previous: TargetHealth | None, why: str, now: datetime) -> TargetHealth:
    """The health of a target in which nothing is left that could run."""
    health = _without_outage(_without_series(previous or _first(target, now)), now)
    since = health.since if health.state is HealthState.UNKNOWN else now
    return _in_state(health, HealthState.GONE, why, since).with_fields(ready_replicas=0, restarts=0)


def unknown(target: TargetStatus, previous: TargetHealth | None, why: str, now: datetime) -> TargetHealth:
    """The health of a target that cannot be read. What is known of its crashes stays for the next check."""
    if previous is not None and previous.state is HealthState.UNKNOWN:
        # The words of an error can differ each time.
        return previous
    return _in_state(previous or _first(target, now), HealthState.UNKNOWN, why, now)


def is_steady(health: TargetHealth | None) -> bool:
    """Whether it is healthy, and time alone cannot change it."""
    return (
        health is not None and health.state is HealthState.HEALTHY and not (health.crashes or health.incomplete_since)
    )


def _stopped_while_crashing(previous: TargetHealth | None, counts: Mapping[Ref, tuple[int, int]]) -> Ref | None:
    """The workload that only crashes no more because it has no pods. One that is idle and scaled to 0 is healthy."""
    if (
        previous is None
        or previous.last_crash is None
        or previous.state not in (HealthState.CRASHING, HealthState.GONE)
    ):
        return None
    owners = [ref for ref in counts if previous.last_crash.pod.startswith(f"{ref.name}-")]
    owner = max(owners, key=lambda ref: len(ref.name), default=None)
    return owner if owner is not None and counts[owner][1] == 0 else None


def _first(target: TargetStatus, now: datetime) -> TargetHealth:
    return TargetHealth(
        application=target.application,
        namespace=target.namespace,
        digest=target.digest,
        promotion_uid=target.promotion_uid,
        state=HealthState.HEALTHY,
        since=now,
    )


def _in_state(health: TargetHealth, state: HealthState, message: str, now: datetime) -> TargetHealth:
    if health.state is HealthState.GONE and state is not HealthState.GONE:
        health = _with_interruption(health, Interruption(cause=InterruptionCause.GONE, since=health.since, until=now))
    since = health.since if state is health.state else now
    if state is HealthState.CRASHING and health.crashes is not None:
        since = health.crashes.since
    return health.with_fields(state=state, since=since, message=message[:MAX_HEALTH_MESSAGE] or None)


def _with_crashes(
    health: TargetHealth,
    previous: TargetHealth | None,
    pods: Sequence[Manifest],
    evictions: Sequence[Sequence[Eviction]],
    start: datetime,
    now: datetime,
) -> TargetHealth:
    crashed = [*crashed_containers(pods, start), *map(as_one_container, evictions)]
    restarts = restarts_of(pods) + sum(map(len, evictions))
    series = continued_series(previous, crashed, restarts, start, now)
    crashes = filter(None, (health.last_crash, *(each.crash for each in crashed)))
    last_crash = max(crashes, key=lambda crash: crash.at, default=None)
    health = health.with_fields(restarts=restarts, last_crash=last_crash, crashes=series)
    return _without_series(health) if series is not None and is_over(series, crashed, now) else health


def _without_series(health: TargetHealth) -> TargetHealth:
    series, last = health.crashes, health.last_crash
    if series is not None and series.is_lasting and last is not None:
        lost = Interruption(cause=InterruptionCause.CRASHING, since=series.since, until=last.at)
        health = _with_interruption(health, lost)
    return health.with_fields(crashes=None)


def _evictions(ref: Ref, pods: Sequence[Manifest], events: Sequence[Manifest], start: datetime) -> list[Eviction]:
    found = evictions_in_events(ref.name, events, start) if ref.kind in DELETE_EVICTED_PODS else evicted_pods(pods)
    return [each for each in found if each.crash.at > start]


def _with_outage(
    health: TargetHealth,
    counts: Mapping[Ref, tuple[int, int]],
    pods: Mapping[Ref, Sequence[Manifest]],
    start: datetime,
    now: datetime,
) -> TargetHealth:
    """Note an outage if any workload has no ready replica: a ready database does not make up for its API."""
    before = health.outage
    were_down = [ref for ref in counts if before is not None and f"{ref.kind} {ref.name}" in before.workloads]
    was_lasting = before is not None and before.is_lasting
    # Scaling to 0 repairs nothing.
    down = [
        ref for ref, (ready, wanted) in counts.items() if not ready and (wanted or (was_lasting and ref in were_down))
    ]
    if not down:
        ends = (min(readiness_changes(pods.get(ref, ()), "True"), default=now) for ref in were_down)
        return _without_outage(health, min(now, max(ends, default=now)))
    beginnings = (_unready_since(pods.get(ref, ()), counts[ref][1], now) for ref in down)
    since = before.since if before is not None else max(start, min(now, *beginnings))
    names = shown((f"{ref.kind} {ref.name}" for ref in down), MAX_UNREADY_WORKLOADS)
    return health.with_fields(outage=Outage(since=since, is_lasting=now - since >= _GRACE, workloads=names))


def _unready_since(pods: Sequence[Manifest], wanted: int, now: datetime) -> datetime:
    """When the last pod stopped being ready; ``now`` unless all of them are there to say so."""
    changes = readiness_changes(pods, "False")
    return max(changes) if len(changes) == len(pods) and sum(map(_should_run, pods)) >= wanted else now


def _without_outage(health: TargetHealth, until: datetime) -> TargetHealth:
    if health.outage is None:
        return health
    since, health = health.outage.since, health.with_fields(outage=None)
    if until - since >= _GRACE:
        return _with_interruption(health, Interruption(cause=InterruptionCause.NOT_READY, since=since, until=until))
    return health.with_fields(interruptions=with_brief_outage(health.interruptions, since, until))


def _with_interruption(health: TargetHealth, ended: Interruption) -> TargetHealth:
    return health.with_fields(interruptions=merge_interruptions((*health.interruptions, ended)))


def _is_stuck(incomplete_since: datetime, pods: Iterable[Manifest], now: datetime) -> bool:
    """Whether no pod was created for a while. A rollout, an autoscaler, or a drain would keep creating some."""
    return now - max([incomplete_since, *_births(pods)]) >= _GRACE


def _births(pods: Iterable[Manifest]) -> list[datetime]:
    return times(*(at(pod, "metadata", "creationTimestamp") for pod in pods))


def runs_always(obj: Manifest) -> bool:
    """Whether it is a workload whose pods should always run, unlike those of a Job or a hook."""
    kind = str(obj.get("apiVersion")).rpartition("/")[0], obj.get("kind")
    may_end = at(obj, "spec", "restartPolicy") in ("Never", "OnFailure")
    return (kind in _KINDS or is_rollout(obj)) and not may_end and not is_temporary(obj)


def _replicas(workload: Manifest) -> tuple[int, int]:
    """Ready and desired replicas. A workload that its controller has not seen yet has none."""
    status = workload.get("status")
    if not status:
        return 0, 0
    if workload.get("kind") == "Pod":
        return int(condition_of(workload, "Ready").get("status") == "True"), 1
    if workload.get("kind") == "DaemonSet":
        ready, wanted = status.get("numberReady"), status.get("desiredNumberScheduled") or 0
    else:
        ready, wanted = status.get("readyReplicas"), at(workload, "spec", "replicas")
    wanted = 1 if wanted is None else int(wanted)
    return min(int(ready or 0), wanted), wanted


def _is_deleted(obj: Manifest) -> bool:
    return bool(at(obj, "metadata", "deletionTimestamp"))


def _should_run(pod: Manifest) -> bool:
    """Whether the pod is neither being deleted nor finished. The end of its containers is no crash then."""
    return not _is_deleted(pod) and at(pod, "status", "phase") not in ("Succeeded", "Failed")


def _pods_by_workload(refs: Iterable[Ref], pods: Iterable[Manifest]) -> dict[Ref, list[Manifest]]:
    names = {(ref.kind, ref.name): ref for ref in refs}
    found: dict[Ref, list[Manifest]] = {ref: [] for ref in names.values()}
    for pod in pods:
        if owner := next((names[each] for each in _possible_owners(pod) if each in names), None):
            found[owner].append(pod)
    return found


def _possible_owners(pod: Manifest) -> Iterator[tuple[str, str]]:
    kind, name = controller_of(pod)
    yield kind, name
    if kind == "ReplicaSet":
        yield from ((each, name.rpartition("-")[0]) for each in ("Deployment", "Rollout"))
