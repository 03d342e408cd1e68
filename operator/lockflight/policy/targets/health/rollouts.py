"""Recognizes pods that may still have an earlier template, so that they are not reported as drift."""

from collections.abc import Mapping
from typing import Any, Final

from lockflight.policy.targets.drift.canary_objects import ROLLOUT_HASH, is_rollout
from lockflight.policy.targets.drift.field_managers import autoscaled

_DAEMON_SET_GENERATION: Final = "deprecated.daemonset.template.generation"


def may_be_outdated(workload: Mapping[str, Any], pod: Mapping[str, Any]) -> bool:
    """Whether the live ``workload`` may have made its pod from an earlier template.

    That lasts with the strategy OnDelete, below a partition, and in a paused Deployment. A Deployment does not say
    which of its pods are new, so this holds for all of them until it has replaced the others.
    """
    metadata, status = workload.get("metadata") or {}, workload.get("status") or {}
    labels = (pod.get("metadata") or {}).get("labels") or {}
    if is_rollout(workload):
        is_seen = status.get("observedGeneration") == str(metadata.get("generation"))
        return not is_seen or labels.get(ROLLOUT_HASH) != status.get("currentPodHash")
    is_observed = status.get("observedGeneration", metadata.get("generation")) == metadata.get("generation")
    # An autoscaler changes the generation, but not the template.
    if (workload.get("spec") or {}).get("paused") or not (is_observed or autoscaled(workload)):
        return True
    match workload.get("kind"):
        case "StatefulSet":
            return _differ(labels.get("controller-revision-hash"), status.get("updateRevision"))
        case "DaemonSet":
            generation = (metadata.get("annotations") or {}).get(_DAEMON_SET_GENERATION)
            return _differ(labels.get("pod-template-generation"), generation)
        case "Deployment":
            return bool(status.get("updatedReplicas", 0) < status.get("replicas", 0))
    return False


def _differ(of_pod: str | None, of_workload: str | None) -> bool:
    return None not in (of_pod, of_workload) and of_pod != of_workload
