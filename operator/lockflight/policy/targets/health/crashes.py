"""Decides which containers keep crashing, and for how long that has gone on.

Crashes that follow each other form a "series". It becomes "lasting" after three crashes over at least two minutes, and
ends when the containers have run clearly longer than before. The kubelet keeps only a count and the last crash, so
earlier times are estimated from its back-off. A pod that is evicted for exceeding its own storage limit counts as a
crash.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from lockflight.api.common import Manifest
from lockflight.api.health import EVICTED, Crash, CrashSeries, TargetHealth
from lockflight.api.schema import at
from lockflight.policy.targets.health.pod_status import condition_of, time_of, times

_MIN_CRASHES: Final = 3
_MIN_LENGTH: Final = timedelta(minutes=2)
"""A new pod may crash a few times until its database is there, as after a node was drained."""
_MAX_RUN: Final = timedelta(hours=1)
"""A crash after a longer run does not follow the one before."""
_RECOVERY: Final = timedelta(minutes=10)
"""After this time without a crash, the kubelet forgets its back-off, too."""
_REPLACEMENT: Final = timedelta(seconds=5)
"""By how much a pod can seem to be older than the end of the one that it replaces: two clocks give these times."""
_BACK_OFF: Final = (0, 10, 20, 40, 80, 160)
"""Seconds before the first restarts, with the kubelet's defaults."""
_MAX_BACK_OFF: Final = 300
_LOST_WITH_NODE: Final = ("Unknown", "ContainerStatusUnknown")
_SAYS_NOTHING: Final = (None, "Error", "Completed")
"""Reasons that only repeat the exit code."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CrashedContainer:
    """A container whose last run has ended in a crash."""

    crash: Crash
    count: int
    """How often it has ended in its pod."""
    last_run: timedelta
    pod_created_at: datetime
    restarted_at: datetime | None
    """None while it waits for its restart."""
    repeats: bool
    """Whether its last crash has followed another one of this deployment."""

    def recovers_at(self, *, is_lasting: bool) -> datetime:
        """When it will have run clearly longer than the last time."""
        least = _RECOVERY if is_lasting else _MIN_LENGTH
        return (self.restarted_at or self.crash.at) + max(least, 2 * min(self.last_run, _MAX_RUN))

    def first_of(self, crashes: int) -> datetime:
        """When the first of its last ``crashes`` crashes happened, if all runs were as long as the last."""
        runs = crashes - 1
        waited = sum(_BACK_OFF[:runs]) + max(0, runs - len(_BACK_OFF)) * _MAX_BACK_OFF
        seconds = runs * self.last_run.total_seconds() + waited
        return self.crash.at - timedelta(seconds=min(seconds, (self.crash.at - self.pod_created_at).total_seconds()))


def restarts_of(pods: Iterable[Manifest]) -> int:
    """The restarts of all containers."""
    return sum(int(container.get("restartCount") or 0) for pod in pods for container, _ in _containers(pod))


def crashed_containers(pods: Iterable[Manifest], after: datetime) -> Iterator[CrashedContainer]:
    """The containers whose last crash was later than ``after``."""
    for pod in pods:
        for container, may_complete in _containers(pod):
            if crashed := _crashed(pod, container, after, may_complete=may_complete):
                yield crashed


def as_one_container(evictions: Iterable[Eviction]) -> CrashedContainer:
    """Present a workload's latest run of evictions as one crashing container, with each new pod as a restart."""
    last, *earlier = sorted(evictions, key=lambda each: (each.crash.at, each.crash.pod), reverse=True)
    first, count = last, 1
    for each in earlier:
        # Replicas that ran side by side have each crashed once.
        was_replaced = each.crash.at <= first.pod_created_at + _REPLACEMENT
        if was_replaced and first.crash.at - each.crash.at < _MAX_RUN:
            first, count = each, count + 1
    return CrashedContainer(
        crash=last.crash,
        count=count,
        last_run=last.crash.at - last.pod_created_at,
        pod_created_at=first.pod_created_at,
        restarted_at=last.crash.at,
        repeats=count > 1,
    )


def continued_series(
    previous: TargetHealth | None, crashed: Sequence[CrashedContainer], restarts: int, start: datetime, now: datetime
) -> CrashSeries | None:
    """Return the series of crashes of ``previous`` with those since, or a new one.

    It begins at ``start`` at the earliest. ``restarts`` is the number of all restarts, from which the crashes between
    two checks are estimated.
    """
    series = previous.crashes if previous is not None else None
    seen_until = previous.last_crash.at if previous is not None and previous.last_crash else start
    was_lasting = series is not None and series.is_lasting

    def belongs(container: CrashedContainer) -> bool:
        is_new = previous is not None and container.crash.at > seen_until
        if series is not None and was_lasting and is_new and container.crash.at <= series.ends_at:
            # Replacing the pods does not end it.
            return True
        is_recent = container.restarted_at is None or now < container.recovers_at(is_lasting=False)
        # A single crash is no series, and neither is an old one from which the container has recovered.
        return container.repeats and (is_new or is_recent)

    members = [each for each in crashed if belongs(each)]
    if not members:
        return series
    # It is not known which container has had the restarts since the last check, so they are shared evenly.
    unseen = max(0, restarts - (previous.restarts if previous is not None else 0)) // len(members)
    counts = {each: min(each.count, max(2, unseen + (each.restarted_at is None))) for each in members}
    first = max(start, min(each.first_of(count) for each, count in counts.items()))
    # A few crashes from which it had recovered do not add to the new ones.
    if series is None or (not was_lasting and first > series.ends_at + _RECOVERY):
        since, count = first, sum(counts.values())
    else:
        new = (each for each in members if each.crash.at > seen_until)
        since, count = series.since, series.count + sum(min(each.count, max(1, unseen)) for each in new)
    # Once a series is lasting, it stays so, and takes longer to end.
    is_lasting = was_lasting or (count >= _MIN_CRASHES and any(_keeps_crashing(each, since) for each in members))
    ends = [each.recovers_at(is_lasting=is_lasting) for each in members]
    ends_at = max(*ends, series.ends_at if series is not None else since)
    return CrashSeries(since=since, count=count, is_lasting=is_lasting, ends_at=ends_at)


def is_over(series: CrashSeries, crashed: Iterable[CrashedContainer], now: datetime) -> bool:
    """Whether all containers have run for long enough."""
    return now >= series.ends_at and not any(each.repeats and each.restarted_at is None for each in crashed)


def _keeps_crashing(container: CrashedContainer, since: datetime) -> bool:
    length = container.crash.at - max(since, container.pod_created_at)
    return container.count >= _MIN_CRASHES and length >= _MIN_LENGTH


def _containers(pod: Manifest) -> Iterator[tuple[Manifest, bool]]:
    """The status of each container, and whether it is meant to end: an init container that is no sidecar."""
    status, declared = pod.get("status") or {}, (pod.get("spec") or {}).get("initContainers") or ()
    sidecars = {each.get("name") for each in declared if each.get("restartPolicy") == "Always"}
    yield from ((each, each.get("name") not in sidecars) for each in status.get("initContainerStatuses") or ())
    yield from ((each, False) for each in status.get("containerStatuses") or ())


def _crashed(pod: Manifest, container: Manifest, after: datetime, *, may_complete: bool) -> CrashedContainer | None:
    state = container.get("state") or {}
    ended = state.get("terminated") or (container.get("lastState") or {}).get("terminated") or {}
    finished_at, exit_code = time_of(ended.get("finishedAt")), int(ended.get("exitCode") or 0)
    is_harmless = ended.get("reason") in _LOST_WITH_NODE or (may_complete and exit_code == 0)
    if finished_at is None or finished_at <= after or is_harmless:
        return None
    created_at = min(time_of(pod["metadata"].get("creationTimestamp")) or finished_at, finished_at)
    started_at = time_of(ended.get("startedAt"))
    # A container that could not be started has the start of 1970.
    last_run = finished_at - started_at if started_at is not None and started_at.timestamp() > 0 else timedelta()
    restarted_at = time_of((state.get("running") or {}).get("startedAt"))
    reason = None if ended.get("reason") in _SAYS_NOTHING else str(ended["reason"])[:64]
    name, count = str(container.get("name")), int(container.get("restartCount") or 0) + (restarted_at is None)
    return CrashedContainer(
        crash=Crash(at=finished_at, pod=pod["metadata"]["name"], container=name, exit_code=exit_code, reason=reason),
        count=count,
        last_run=max(last_run, timedelta()),
        pod_created_at=created_at,
        restarted_at=restarted_at,
        repeats=count > 1 and last_run < _MAX_RUN and finished_at - last_run > after,
    )


# Pods that were evicted for exceeding their own limits. That is a crash, unlike a drain or pressure on the node.


DELETE_EVICTED_PODS: Final = ("StatefulSet", "DaemonSet")
"""The kinds whose controllers delete evicted pods at once, so that only events show the evictions."""
_OWN_LIMITS: Final = (
    "Usage of EmptyDir volume",
    "Pod ephemeral local storage usage exceeds",
    "exceeded its local ephemeral storage limit",
)
"""The kubelet's words for an exceeded limit (pkg/kubelet/eviction/helpers.go). The reason alone does not tell."""


@dataclass(frozen=True, slots=True)
class Eviction:
    """One evicted pod."""

    crash: Crash
    pod_created_at: datetime


def evicted_pods(pods: Iterable[Manifest]) -> Iterator[Eviction]:
    """The evictions among pods that should always run. A tool that deletes evicted pods at once hides them."""
    pods = list(pods)
    births = times(*(at(pod, "metadata", "creationTimestamp") for pod in pods))
    for pod in filter(_exceeded_own_limit, pods):
        containers = at(pod, "status", "containerStatuses") or [{}]
        ends = (at(each, "state", "terminated", "finishedAt") for each in containers)
        created = at(pod, "metadata", "creationTimestamp")
        if known := times(created, condition_of(pod, "Ready").get("lastTransitionTime"), *ends):
            if len(known) == 1:
                # Its status does not say when it ended, but that is when the next pod was created.
                known.append(min((each for each in births if each > known[0]), default=known[0]))
            name, exit_code = containers[0].get("name"), at(containers[0], "state", "terminated", "exitCode")
            yield Eviction(_crash(pod["metadata"]["name"], max(known), name, exit_code or 0), min(known))


def evictions_in_events(workload: str, events: Sequence[Manifest], start: datetime) -> Iterator[Eviction]:
    """The evictions of a StatefulSet or DaemonSet. Each pod has run since the one before it in the same place."""
    found = []
    for event in filter(_names_own_limit, events):
        pod = str(at(event, "involvedObject", "name"))
        owner, _, suffix = pod.rpartition("-")
        if owner == workload and (known := times(event.get("lastTimestamp"), event.get("eventTime"))):
            found.append((max(known), pod, pod if suffix.isdecimal() else str(at(event, "source", "host"))))
    last: dict[str, datetime] = {}
    for time, pod, place in sorted(found):
        yield Eviction(_crash(pod, time), last.get(place, start))
        last[place] = time


def _crash(pod: str, time: datetime, container: str | None = None, exit_code: int = 0) -> Crash:
    return Crash(at=time, pod=pod, container=container or "all", exit_code=exit_code, reason=EVICTED)


def _exceeded_own_limit(pod: Manifest) -> bool:
    status = pod.get("status") or {}
    if status.get("phase") != "Succeeded" or status.get("reason"):
        return _names_own_limit(status)
    # If the containers exit with 0 when they are stopped, the kubelet drops reason and message. Whatever else ends a
    # pod deletes it, or sets this condition.
    return condition_of(pod, "DisruptionTarget").get("status") != "True" and not at(
        pod, "metadata", "deletionTimestamp"
    )


def _names_own_limit(report: Manifest) -> bool:
    return report.get("reason") == EVICTED and any(words in (report.get("message") or "") for words in _OWN_LIMITS)
