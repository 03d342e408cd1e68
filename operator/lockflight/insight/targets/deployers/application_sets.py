"""Builds the ApplicationSets that generate Argo CD's Applications for a stack.

They leave each Application's "pin" alone: the digest of the artifact to deploy, which Lockflight sets at a promotion.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any, Final

from lockflight.api.deployer import CONSENT_ANNOTATION, PIN_ANNOTATION, TARGET_CLUSTER_LABEL, Tool
from lockflight.insight.targets.deployers.objects import Placement, tool_objects
from lockflight.policy.targets.deployers.application_sets import APPLICATION_SET, SOURCE

Placed = tuple[Tool, Placement]

_CLUSTER: Final = "{{.name}}"
"""The cluster generator's parameter with the name under which Argo CD knows a cluster."""


def application_sets(placed: Sequence[Placed]) -> Iterator[dict[str, Any]]:
    """Yield an ApplicationSet for each application and environment, and for each cluster with its own template."""
    groups: dict[tuple[str, str], list[Placed]] = {}
    for tool, placement in placed:
        prefix = placement.stack + ("" if placement.application == placement.stack else f"-{placement.application}")
        name = f"{prefix}-{placement.environment}"
        shared = groups.get((f"{name}-clusters", tool.namespace), [(tool, placement)])
        if _fits_cluster_generator(tool, placement) and _without_cluster(shared[0][0]) == _without_cluster(tool):
            name += "-clusters"
        elif placement.cluster_label:
            name += f".{placement.cluster_label}"
        groups.setdefault((name, tool.namespace), []).append((tool, placement))
    for (name, _), members in groups.items():
        yield _application_set(name, members)


def _without_cluster(tool: Tool) -> Tool:
    return replace(tool, destination="")


def _fits_cluster_generator(tool: Tool, placement: Placement) -> bool:
    """Whether everything that differs between clusters follows from Argo CD's name for the cluster."""
    cluster = placement.cluster_label
    return bool(cluster) and tool.destination == cluster and placement.object_name.endswith(f".{cluster}")


def _application_set(name: str, members: Sequence[Placed]) -> dict[str, Any]:
    tool, first = members[0]
    (application,) = tool_objects(tool, first)
    metadata, spec = application["metadata"], application["spec"]
    del metadata["namespace"]
    metadata["name"], metadata["annotations"][CONSENT_ANNOTATION] = "{{.application}}", "{{.deploys}}"
    elements = [_element(placement) for _, placement in members]
    generator: dict[str, Any] = {"list": {"elements": elements}}
    if all(_fits_cluster_generator(*member) for member in members):
        metadata["name"] += f".{_CLUSTER}"
        metadata["annotations"][CONSENT_ANNOTATION] += f"@{_CLUSTER}"
        metadata["labels"][TARGET_CLUSTER_LABEL] = spec["destination"]["name"] = _CLUSTER
        spec["project"] = spec["project"].removesuffix(first.cluster_label) + _CLUSTER
        generator = _cluster_generator([placement for _, placement in members])
    return {
        "apiVersion": APPLICATION_SET.api_version,
        "kind": APPLICATION_SET.kind,
        "metadata": {"name": name, "namespace": tool.namespace},
        "spec": {
            "goTemplate": True,
            "goTemplateOptions": ["missingkey=error"],
            "generators": [generator],
            "template": {"metadata": metadata, "spec": spec},
            "preservedFields": {"annotations": [PIN_ANNOTATION]},
            "ignoreApplicationDifferences": [{"jsonPointers": [SOURCE]}],
            "syncPolicy": {"applicationsSync": "create-update", "preserveResourcesOnDeletion": True},
        },
    }


def _element(placement: Placement) -> dict[str, str]:
    return {"application": placement.object_name, "deploys": placement.marks["annotations"][CONSENT_ANNOTATION]}


def _cluster_generator(placements: Sequence[Placement]) -> dict[str, Any]:
    """Each component in each of the environment's clusters that Argo CD knows."""
    clusters = list(dict.fromkeys(each.cluster_label for each in placements))
    components = dict.fromkeys(replace(each, cluster_label="") for each in placements)
    return {
        "matrix": {"generators": [{"clusters": {}}, {"list": {"elements": list(map(_element, components))}}]},
        "selector": {"matchExpressions": [{"key": "name", "operator": "In", "values": clusters}]},
    }
