"""Decides how to delete an object that has to be recreated, so that its volumes stay, and its pods where possible.

For example, a StatefulSet with a changed immutable field is deleted without its pods, which its successor adopts.
"""

import re
from collections.abc import Iterable, Mapping
from typing import Any

from lockflight.api.common import Manifest
from lockflight.api.schema import map_at
from lockflight.policy.plans.approved_objects import identity_of

_POD_CONTROLLERS = (("apps", "Deployment"), ("apps", "DaemonSet"), ("apps", "ReplicaSet"))
_WITH_DEPENDENTS = (("batch", "Job"), ("", "Service"))
"""What these own holds no data, and no successor would adopt it."""


def is_unbound(claim: Manifest) -> bool:
    """Whether a live claim has never had a volume, so that it holds no data."""
    return map_at(claim, "status").get("phase") == "Pending" and not map_at(claim, "spec").get("volumeName")


def orphans_dependents(live: Manifest, successor: Manifest) -> bool:
    """Whether what the live object owns must outlive it.

    A StatefulSet owns its claims if its retention policy says Delete, and a custom resource may own anything.
    """
    kind = identity_of(live)[:2]
    if kind in _POD_CONTROLLERS:
        return _selects(successor, map_at(live, "spec", "template", "metadata", "labels"))
    return kind not in _WITH_DEPENDENTS


def pods_in_the_way(successor: Manifest, pods: Iterable[Manifest]) -> list[Manifest]:
    """The orphaned pods of a StatefulSet that its successor could neither use nor create under the same name."""
    group, kind, name = identity_of(successor)
    if (group, kind) != ("apps", "StatefulSet"):
        return []
    return [
        pod
        for pod in pods
        if re.fullmatch(rf"{re.escape(name)}-[0-9]+", pod["metadata"]["name"])
        and "statefulset.kubernetes.io/pod-name" in map_at(pod, "metadata", "labels")
        and not any(owner.get("controller") for owner in pod["metadata"].get("ownerReferences") or ())
        and not _fits(successor, pod)
    ]


def _fits(stateful_set: Manifest, pod: Manifest) -> bool:
    """Whether the controller can adopt the pod. It would try in vain to add a volume to a running one."""
    spec = map_at(stateful_set, "spec")
    mounted = {map_at(volume, "persistentVolumeClaim").get("claimName") for volume in pod["spec"].get("volumes") or ()}
    templates = (map_at(template, "metadata").get("name") for template in spec.get("volumeClaimTemplates") or ())
    return (
        _selects(stateful_set, map_at(pod, "metadata", "labels"))
        and {f"{template}-{pod['metadata']['name']}" for template in templates} <= mounted
        and (pod["spec"].get("subdomain") or "") == (spec.get("serviceName") or "")
    )


def _selects(workload: Manifest, labels: Mapping[str, Any]) -> bool:
    return selector_matches(map_at(workload, "spec", "selector"), labels)


def selector_matches(selector: Mapping[str, Any], labels: Mapping[str, Any]) -> bool:
    """Whether a label selector selects an object with these labels."""
    return all(labels.get(key) == value for key, value in map_at(selector, "matchLabels").items()) and all(
        _holds(requirement, labels) for requirement in selector.get("matchExpressions") or ()
    )


def _holds(requirement: Mapping[str, Any], labels: Mapping[str, Any]) -> bool:
    key, operator = str(requirement.get("key")), str(requirement.get("operator"))
    if operator in ("In", "NotIn"):
        return (labels.get(key) in (requirement.get("values") or ())) == (operator == "In")
    return key in labels if operator == "Exists" else key not in labels
