"""Explains why a deployment in progress does not become ready, from its workloads, pods, volume claims, and events.

``pod_problems.py`` reads the status of single pods. This file picks the pods that matter, and adds what only other
objects show, such as a quota that refuses a pod. An event counts only while the objects still show its problem, so no
clock of ours is compared with the cluster's. ``awaited`` are the objects that the deployment waits for.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from fnmatch import fnmatchcase
from typing import Final

from lockflight.api.common import LONG_AGO, Manifest, grouped, shown
from lockflight.policy.plans.hooks import is_hook
from lockflight.policy.plans.model import Ref
from lockflight.policy.targets.drift.field_managers import deployer_of
from lockflight.policy.targets.health.pod_problems import (
    PodProblem,
    describe_problems,
    pod_problems,
    quoting,
    rejected_pods,
    stock_phrases,
)
from lockflight.policy.targets.health.pod_status import controller_of, time_of
from lockflight.policy.targets.health.readiness import not_ready

STARTING: Final = "starting"
"""The ``kind`` of a problem that healthy pods also have for a while, such as a probe that fails."""
_CLAIM: Final = "PersistentVolumeClaim"
_MAKE_PODS: Final = ("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "ReplicationController", "Job", "Pod")
_ABOUT_CONTAINERS: Final = ("Unhealthy", "FailedPostStartHook")
_WITH_OUTPUT: Final = (*_ABOUT_CONTAINERS, "ProbeWarning", "FailedPreStopHook")
"""These events have what a container printed, which can be any secret that it knows."""
_USUAL_FOR_CLAIMS: Final = ("WaitForFirstConsumer", "WaitForPodScheduled", "ProvisioningSucceeded")
_MAX_DESCRIBED: Final = 3


@dataclass(frozen=True, slots=True)
class Sighting:
    """The pods and events that were read in a target namespace."""

    pods: Sequence[Manifest] = ()
    events: Sequence[Manifest] = ()


def suspects(awaited: Collection[Ref], seen: Sighting) -> tuple[Ref, ...]:
    """The objects that have to be read to find the problems of ``awaited``, in whose names * stands for any text."""
    named = {_subject(event) for event in seen.events} | {controller_of(pod) for pod in seen.pods}
    found = [ref for ref in awaited if "*" not in ref.name and ref.kind in _MAKE_PODS]
    for ref in awaited:
        found += [replace(ref, name=name) for kind, name in named if kind == ref.kind and fnmatchcase(name, ref.name)]
    # The pods of a custom resource belong to workloads of its controller.
    found += [ref for ref in awaited if _is_custom(ref) and any(_is_named_after(pod, ref) for pod in seen.pods)]
    claims = [Ref("v1", _CLAIM, name) for pod in seen.pods if _workload_of(pod, found) for name in _claims(pod)]
    return tuple(sorted({*found, *claims}, key=str))


def start_problems(
    refs: Collection[Ref], live: Mapping[Ref, Manifest], seen: Sighting, began_at: datetime | None
) -> tuple[PodProblem, ...]:
    """The problems of ``refs``, the most telling first. Hooks from before ``began_at`` are those of earlier actions."""
    pods = grouped(seen.pods, lambda each: _workload_of(each, refs))
    problems: list[PodProblem] = []
    for ref in sorted(refs, key=lambda ref: _changed_at(live.get(ref)), reverse=True):
        obj, own = live.get(ref), pods.get(ref, [])
        if ref.kind == _CLAIM:
            problems += _claim_problem(ref, obj, seen.events)
        elif obj is None or (not_ready(obj) and not _is_earlier_hook(obj, began_at)):
            problems += _workload_problem(ref, obj, own, seen.events) if obj else ()
            problems += (each for pod in _current(own, obj) for each in _pod_problem(pod, seen.events))
    return tuple(sorted(problems, key=lambda problem: problem.kind == STARTING))


def describe_causes(problems: Sequence[PodProblem], *, brief: bool) -> str:
    """The first few different problems, each with the number of pods that have it. ``brief``: without any values."""
    if brief:
        problems = [replace(each, text=each.brief or each.text) for each in problems]
    alike = grouped(problems, lambda each: (each.kind, each.text.replace(each.pod, "")))
    return "; ".join(shown(map(describe_problems, alike.values()), _MAX_DESCRIBED + 1))


def last_word(before: Sequence[PodProblem], now: Sequence[PodProblem]) -> tuple[PodProblem, ...]:
    """The problems at the end of an action. The pods of a Job or a hook that has failed may be deleted by then."""
    is_explained = any(each.of == "Pod" for each in now)
    return (*now, *(() if is_explained else (each for each in before if each not in now)))


def _workload_problem(
    ref: Ref, obj: Manifest, pods: Sequence[Manifest], events: Sequence[Manifest]
) -> Iterator[PodProblem]:
    """Yield the problem that the workload's controller reports, unless it has created a pod since."""
    if refused := rejected_pods(obj):
        # The condition keeps the first cause, and the events of a Deployment's ReplicaSets have the current one.
        of_sets = (e for e in events if _is_replica_set(*_subject(e), ref) and e.get("reason") == "FailedCreate")
        event = _latest(of_sets)
        yield quoting(ref.name, "refused", "cannot be created", event.get("message")) if event else refused
        return
    event = _latest(_about(obj, ref.kind, events)) if ref.kind != "Pod" else None
    if event is None:
        return
    if event.get("reason") == "FailedCreate":
        if all(_created_at(pod) < _seen_at(event) for pod in pods):
            yield quoting(ref.name, "refused", "cannot be created", event.get("message"))
    elif _seen_at(event) >= _changed_at(obj):
        yield _said(ref.name, ref.kind, event, of=ref.kind)


def _claim_problem(ref: Ref, claim: Manifest | None, events: Sequence[Manifest]) -> Iterator[PodProblem]:
    if claim is None or (claim.get("status") or {}).get("phase") != "Pending":
        return
    said = [event for event in _about(claim, _CLAIM, events) if event.get("reason") not in _USUAL_FOR_CLAIMS]
    if event := _latest(each for each in said if each.get("type") == "Warning") or _latest(said):
        is_usual = event.get("type") != "Warning" and event.get("reason") != "FailedBinding"
        yield _said(ref.name, STARTING if is_usual else "unbound", event, "is not bound", of=_CLAIM)


def _pod_problem(pod: Manifest, events: Sequence[Manifest]) -> Iterator[PodProblem]:
    name, status = str(pod["metadata"].get("name")), pod.get("status") or {}
    if not_ready({**pod, "apiVersion": "v1", "kind": "Pod"}) is None:
        return
    if status.get("phase") == "Failed" and status.get("reason"):
        yield _said(name, "failed", status, "has failed")
        return
    stated = pod_problems(pod)
    yield from stated
    init_containers = status.get("initContainerStatuses") or ()
    containers = (*init_containers, *(status.get("containerStatuses") or ()))
    has_started = any(map(_has_started, containers))
    event = _latest_valid_event(pod, events, has_started=has_started)
    running = next(filter(_runs_without_being_ready, containers), None)
    if event is not None and (has_started or not stated):
        yield _said(name, STARTING if event.get("reason") == "Unhealthy" else "event", event)
    elif running is not None and not stated:
        is_init = running in init_containers
        what = "init container {} has not finished" if is_init else "container {} runs, but is not ready"
        yield PodProblem(name, STARTING, what.format(running.get("name")))


def _has_started(container: Manifest) -> bool:
    return bool(set(container.get("state") or ()) - {"waiting"} or container.get("lastState"))


def _runs_without_being_ready(container: Manifest) -> bool:
    return "running" in (container.get("state") or {}) and not container.get("ready")


def _latest_valid_event(pod: Manifest, events: Sequence[Manifest], *, has_started: bool) -> Manifest | None:
    """Return the pod's latest event that still applies. Once a container has started, only probes and hooks count.

    Scheduling failures never count, because the pod's conditions say whether it is still unscheduled.
    """
    said = (event for event in _about(pod, "Pod", events) if event.get("reason") != "FailedScheduling")
    return _latest(event for event in said if not has_started or event.get("reason") in _ABOUT_CONTAINERS)


def _current(pods: Sequence[Manifest], workload: Manifest | None) -> list[Manifest]:
    """The pods since the last change of the workload, newest first. If there are none, older ones may be in the way."""
    staying = [pod for pod in pods if not pod["metadata"].get("deletionTimestamp")]
    new = [pod for pod in staying if _created_at(pod) >= _changed_at(workload)]
    old = [pod for pod in staying if (pod.get("status") or {}).get("phase") != "Failed"]
    return sorted(new or old, key=_created_at, reverse=True)


def _workload_of(pod: Manifest, refs: Collection[Ref]) -> Ref | None:
    kind, name = controller_of(pod)
    owners = [ref for ref in refs if (ref.kind, ref.name) == (kind, name) or _is_replica_set(kind, name, ref)]
    is_orphan = kind == "Pod" and not is_hook(pod)
    may_be_indirect = (ref for ref in refs if _is_custom(ref) or (is_orphan and ref.kind in _MAKE_PODS))
    by_name = (ref for ref in may_be_indirect if _is_named_after(pod, ref))
    return max(owners or by_name, key=lambda ref: len(ref.name), default=None)


def _is_replica_set(kind: str, name: str, of: Ref) -> bool:
    return (kind, of.kind) == ("ReplicaSet", "Deployment") and name.rpartition("-")[0] == of.name


def _is_custom(ref: Ref) -> bool:
    group = ref.api_version.rpartition("/")[0]
    return "." in group and not group.endswith(".k8s.io")


def _is_named_after(pod: Manifest, ref: Ref) -> bool:
    return str(pod["metadata"].get("name")).startswith(f"{ref.name}-")


def _is_earlier_hook(obj: Manifest, began_at: datetime | None) -> bool:
    return began_at is not None and is_hook(obj) and _created_at(obj) < began_at


def _claims(pod: Manifest) -> Iterator[str]:
    """The claims of a pod that has no node yet."""
    spec = pod.get("spec") or {}
    for volume in () if spec.get("nodeName") else spec.get("volumes") or ():
        if "ephemeral" in volume:
            yield f"{pod['metadata'].get('name')}-{volume.get('name')}"
        elif claim := volume.get("persistentVolumeClaim"):
            yield str(claim.get("claimName"))


def _subject(event: Manifest) -> tuple[str, str]:
    involved = event.get("involvedObject") or {}
    return str(involved.get("kind")), str(involved.get("name"))


def _about(obj: Manifest, kind: str, events: Iterable[Manifest]) -> Iterator[Manifest]:
    """The events of this object, and not of an earlier one with its name."""
    name, uid = obj["metadata"].get("name"), obj["metadata"].get("uid")
    return (e for e in events if _subject(e) == (kind, name) and e["involvedObject"].get("uid", uid) == uid)


def _said(name: str, kind: str, event: Manifest, state: str = "", of: str = "Pod") -> PodProblem:
    reason, message = event.get("reason"), event.get("message")
    cause = ": ".join(filter(None, (state, reason)))
    return quoting(name, kind, cause, stock_phrases(message) if reason in _WITH_OUTPUT else message, of)


def _latest(events: Iterable[Manifest]) -> Manifest | None:
    return max(events, key=_seen_at, default=None)


def _seen_at(event: Manifest) -> datetime:
    repeated = (event.get("series") or {}).get("lastObservedTime")
    return time_of(repeated or event.get("lastTimestamp") or event.get("eventTime")) or _created_at(event)


def _created_at(obj: Manifest) -> datetime:
    return time_of((obj.get("metadata") or {}).get("creationTimestamp")) or LONG_AGO


def _changed_at(obj: Manifest | None) -> datetime:
    """When its deployer last changed it."""
    if obj is None:
        return LONG_AGO
    own = (entry for entry in obj["metadata"].get("managedFields") or () if entry.get("manager") == deployer_of(obj))
    return max((time_of(entry.get("time")) or LONG_AGO for entry in own), default=_created_at(obj))
