"""Decides whether an object that Argo CD or Flux applied is ready, such as a Deployment with all its new replicas.

The rules are those of tools/helm-engine/readiness.go, so a deployment waits for the same things as with Helm.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any, Final

from lockflight.api.common import Manifest
from lockflight.api.schema import map_at, maps_at
from lockflight.policy.plans.model import Ref

_JUDGED_ELSEWHERE: Final = (("argoproj.io", "Rollout"), ("flagger.app", "Canary"))
"""Canaries take as long as their analysis, so the promotion waits for them in a step of its own."""
_ALWAYS_READY: Final = (("autoscaling", "HorizontalPodAutoscaler"), ("policy", "PodDisruptionBudget"))


@dataclass(frozen=True, slots=True)
class NotReady:
    """Why an object is not ready. ``final``: it stays so until somebody changes it."""

    message: str
    final: bool = False


def is_awaited(ref: Ref, no_wait_for: Iterable[str]) -> bool:
    """Whether a deployment waits for the object. ``no_wait_for`` has patterns of the form KIND/NAME."""
    is_exempt = any(fnmatchcase(f"{ref.kind}/{ref.name}", pattern) for pattern in no_wait_for)
    return not is_exempt and (ref.api_version.rpartition("/")[0], ref.kind) not in _JUDGED_ELSEWHERE


def not_ready(live: Manifest | None) -> NotReady | None:
    """Why a live object is not ready; None if it is."""
    if live is None:
        return NotReady("it does not exist")
    metadata, spec, status = live["metadata"], map_at(live.get("spec")), map_at(live.get("status"))
    kind = str(live.get("apiVersion", "")).rpartition("/")[0], live.get("kind")
    if kind in _ALWAYS_READY or any(spec.get(field) is True for field in ("paused", "suspend", "suspended")):
        return None
    if metadata.get("deletionTimestamp"):
        return NotReady("it is being deleted")
    # Workloads always report the generation; custom resources may never do so.
    generation = metadata.get("generation")
    observed = status.get("observedGeneration", 0 if kind[0] == "apps" and kind[1] != "ControllerRevision" else None)
    if generation is not None and observed is not None and str(observed) != str(generation):
        return NotReady("its controller has not seen the change yet")
    return _CHECKS.get(kind, _other)(spec, status)


def stuck_pods(stateful_set: Manifest, pods: Iterable[Manifest]) -> list[Manifest]:
    """Pods of a failed revision that are not ready. The controller waits for them instead of replacing them."""
    metadata, status = stateful_set["metadata"], map_at(stateful_set.get("status"))
    if _strategy(stateful_set["spec"]) == "OnDelete" or status.get("observedGeneration") != metadata.get("generation"):
        return []
    wanted = (status.get("updateRevision"), status.get("currentRevision"))
    return [
        pod
        for pod in pods
        if any(owner.get("uid") == metadata.get("uid") for owner in pod["metadata"].get("ownerReferences") or ())
        and not pod["metadata"].get("deletionTimestamp")
        and (pod["metadata"].get("labels") or {}).get("controller-revision-hash") not in wanted
        and _condition(map_at(pod.get("status")), "Ready").get("status") != "True"
    ]


def _deployment(spec: Manifest, status: Manifest) -> NotReady | None:
    progressing = _condition(status, "Progressing")
    if progressing.get("reason") == "ProgressDeadlineExceeded":
        return NotReady("its progress deadline is exceeded", final=True)
    return _replicas(spec, status, ("updatedReplicas", "availableReplicas", "readyReplicas"))


def _stateful_set(spec: Manifest, status: Manifest) -> NotReady | None:
    if _strategy(spec) == "OnDelete":
        return None
    partition = map_at(map_at(spec.get("updateStrategy")).get("rollingUpdate")).get("partition") or 0
    return _replicas(spec, status, ("readyReplicas",)) or _counts(
        status, spec.get("replicas", 1) - partition, ("updatedReplicas",)
    )


def _daemon_set(spec: Manifest, status: Manifest) -> NotReady | None:
    fields = ("updatedNumberScheduled", "numberAvailable", "numberReady")
    return None if _strategy(spec) == "OnDelete" else _counts(status, status.get("desiredNumberScheduled", 0), fields)


def _replica_set(spec: Manifest, status: Manifest) -> NotReady | None:
    return _replicas(spec, status, ("availableReplicas", "readyReplicas"))


def _job(_: Manifest, status: Manifest) -> NotReady | None:
    if (failed := _condition(status, "Failed")).get("status") == "True":
        return NotReady(f"it has failed: {failed.get('message') or failed.get('reason')}", final=True)
    return None if _condition(status, "Complete").get("status") == "True" else NotReady("it has not completed")


def _pod(_: Manifest, status: Manifest) -> NotReady | None:
    if status.get("phase") == "Succeeded" or _condition(status, "Ready").get("status") == "True":
        return None
    return NotReady(f"its phase is {status.get('phase')}", final=status.get("phase") == "Failed")


def _claim(_: Manifest, status: Manifest) -> NotReady | None:
    """A pending claim may wait for its first pod. Workloads that use it are waited for anyway."""
    return NotReady("its volume is lost", final=True) if status.get("phase") == "Lost" else None


def _definition(_: Manifest, status: Manifest) -> NotReady | None:
    return None if _condition(status, "Established").get("status") == "True" else NotReady("it is not established")


def _other(_: Manifest, status: Manifest) -> NotReady | None:
    for name, bad in (("Stalled", ("True",)), ("Reconciling", ("True",)), ("Ready", ("False", "Unknown"))):
        if (found := _condition(status, name)).get("status") in bad:
            text = f"{name} is {found['status']}: {found.get('message') or found.get('reason')}"
            return NotReady(text, final=name == "Stalled")
    return None


_CHECKS: Final[Mapping[tuple[str, Any], Callable[[Manifest, Manifest], NotReady | None]]] = {
    ("apps", "Deployment"): _deployment,
    ("apps", "StatefulSet"): _stateful_set,
    ("apps", "DaemonSet"): _daemon_set,
    ("apps", "ReplicaSet"): _replica_set,
    ("batch", "Job"): _job,
    ("", "Pod"): _pod,
    ("", "PersistentVolumeClaim"): _claim,
    ("apiextensions.k8s.io", "CustomResourceDefinition"): _definition,
}


def _replicas(spec: Manifest, status: Manifest, fields: Sequence[str]) -> NotReady | None:
    wanted = spec.get("replicas", 1)
    surplus = status.get("replicas", 0) - wanted
    return _counts(status, wanted, fields) or (NotReady(f"{surplus} old pod(s) still run") if surplus > 0 else None)


def _counts(status: Manifest, wanted: int, fields: Sequence[str]) -> NotReady | None:
    short = next((field for field in fields if status.get(field, 0) < wanted), None)
    return NotReady(f"{short} is {status.get(short, 0)} of {wanted}") if short else None


def _strategy(spec: Manifest) -> object:
    return map_at(spec.get("updateStrategy")).get("type")


def _condition(status: Manifest, name: str) -> Manifest:
    return next((each for each in maps_at(status, "conditions") if each.get("type") == name), {})
