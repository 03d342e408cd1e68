"""The health of a target, from its workloads, their pods, and its health at the last check."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from lockflight.api.common import Manifest
from lockflight.api.environment import TargetStatus
from lockflight.api.health import MAX_HEALTH_MESSAGE, HealthState, Interruption, InterruptionCause, TargetHealth
from lockflight.policy.live.canary_objects import at, is_rollout, possible_copies
from lockflight.policy.live.crashes import continued_series, crashed_containers, is_over, restarts_of
from lockflight.policy.live.expected import ExpectedObject
from lockflight.policy.live.facts import is_temporary, ref_of
from lockflight.policy.live.interruptions import merge_interruptions
from lockflight.policy.terms.plan import Ref

_KINDS: Final = {
    *(("apps", kind) for kind in ("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet")),
    ("", "ReplicationController"),
    ("", "Pod"),
}
_GRACE: Final = timedelta(minutes=5)
"""For how long replicas may be missing after the newest pod was created."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Workloads:
    """The objects of a release whose pods should always run."""

    required: tuple[Ref, ...] = ()
    optional: tuple[Ref, ...] = ()
    """Flagger's copies, and what a failed deployment may or may not have left."""

    @property
    def refs(self) -> tuple[Ref, ...]:
        """All of them."""
        return (*self.required, *self.optional)


def workloads_among(expected: Sequence[ExpectedObject], namespace: str) -> Workloads:
    """The workloads, without Jobs and hooks."""
    own = {ref_of(obj.manifests[0], namespace): obj for obj in expected if _runs_always(obj.manifests[0])}
    copies = (ref for ref in possible_copies([obj.manifests[0] for obj in expected]) if ref.kind == "Deployment")
    return Workloads(
        required=tuple(ref for ref, obj in own.items() if not obj.may_be_missing),
        optional=(*(ref for ref, obj in own.items() if obj.may_be_missing), *copies),
    )


def observed_health(
    target: TargetStatus,
    previous: TargetHealth | None,
    workloads: Workloads,
    objects: Mapping[Ref, Manifest],
    pods: Sequence[Manifest],
    now: datetime,
) -> TargetHealth:
    """The health according to live objects, and to all pods of the namespace."""
    present = {ref: objects[ref] for ref in workloads.refs if ref in objects and not _is_deleted(objects[ref])}
    missing = [f"{ref.kind} {ref.name} does not exist" for ref in workloads.required if ref not in present]
    if missing and not present:
        return gone(target, previous, "; ".join(missing), now)
    counts = {ref: _replicas(obj) for ref, obj in present.items()}
    if stopped := _stopped_while_crashing(previous, counts):
        return gone(target, previous, f"{stopped.kind} {stopped.name} was scaled to 0 after it kept crashing", now)
    not_ready = (f"{ref.kind} {ref.name} has {n} of {wanted}" for ref, (n, wanted) in counts.items() if n < wanted)
    lacks = "; ".join((*missing, *not_ready))
    names = {(ref.kind, ref.name) for ref in present}
    own = [pod for pod in pods if _should_run(pod) and not names.isdisjoint(_possible_owners(pod))]
    health = _with_crashes(previous or _first(target, now), previous, own, target.deployed_at, now)
    incomplete_since = (health.incomplete_since or now) if lacks else None
    if health.crashes is not None and health.crashes.is_lasting:
        state = HealthState.CRASHING
    elif incomplete_since is not None and (missing or _is_stuck(incomplete_since, own, now)):
        state = HealthState.DEGRADED
    else:
        state = HealthState.HEALTHY
    return _in_state(health, state, lacks, now).with_fields(
        ready_replicas=sum(ready for ready, _ in counts.values()),
        replicas=sum(wanted for _, wanted in counts.values()),
        incomplete_since=incomplete_since,
    )


def gone(target: TargetStatus, previous: TargetHealth | None, why: str, now: datetime) -> TargetHealth:
    """The health of a target in which nothing is left that could run."""
    health = _without_series(previous or _first(target, now))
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
    health: TargetHealth, previous: TargetHealth | None, pods: Sequence[Manifest], start: datetime, now: datetime
) -> TargetHealth:
    crashed, restarts = list(crashed_containers(pods, start)), restarts_of(pods)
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


def _with_interruption(health: TargetHealth, ended: Interruption) -> TargetHealth:
    return health.with_fields(interruptions=merge_interruptions((*health.interruptions, ended)))


def _is_stuck(incomplete_since: datetime, pods: Iterable[Manifest], now: datetime) -> bool:
    """A rollout, an autoscaler, and a drain keep creating pods for as long as they make progress."""
    created = (at(pod, "metadata", "creationTimestamp") for pod in pods)
    return now - max([incomplete_since, *map(datetime.fromisoformat, filter(None, created))]) >= _GRACE


def _runs_always(obj: Manifest) -> bool:
    kind = str(obj.get("apiVersion")).rpartition("/")[0], obj.get("kind")
    may_end = at(obj, "spec", "restartPolicy") in ("Never", "OnFailure")
    return (kind in _KINDS or is_rollout(obj)) and not may_end and not is_temporary(obj)


def _replicas(workload: Manifest) -> tuple[int, int]:
    """Ready and desired replicas. A workload that its controller has not seen yet has none."""
    status = workload.get("status")
    if not status:
        return 0, 0
    if workload.get("kind") == "Pod":
        conditions = status.get("conditions") or ()
        return int(any((each.get("type"), each.get("status")) == ("Ready", "True") for each in conditions)), 1
    if workload.get("kind") == "DaemonSet":
        ready, wanted = status.get("numberReady"), status.get("desiredNumberScheduled") or 0
    else:
        ready, wanted = status.get("readyReplicas"), at(workload, "spec", "replicas")
    wanted = 1 if wanted is None else int(wanted)
    return min(int(ready or 0), wanted), wanted


def _is_deleted(obj: Manifest) -> bool:
    return bool(at(obj, "metadata", "deletionTimestamp"))


def _should_run(pod: Manifest) -> bool:
    """Containers are killed when their pod is deleted or evicted."""
    return not _is_deleted(pod) and at(pod, "status", "phase") not in ("Succeeded", "Failed")


def _possible_owners(pod: Manifest) -> Iterator[tuple[str, str]]:
    owner = next((each for each in at(pod, "metadata", "ownerReferences") or () if each.get("controller")), None)
    if owner is None:
        yield "Pod", str(at(pod, "metadata", "name"))
        return
    kind, name = str(owner.get("kind")), str(owner.get("name"))
    yield kind, name
    if kind == "ReplicaSet":
        yield from ((each, name.rpartition("-")[0]) for each in ("Deployment", "Rollout"))
