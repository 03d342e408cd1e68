"""Builds the objects with which Argo CD or Flux deploys a component: an Application, or a source and a Kustomization.

They name no artifact yet. A promotion "pins" one later, by writing its digest into them.
"""

import hashlib
from dataclasses import dataclass, replace
from typing import Any, Final

from lockflight.api.address import address_of
from lockflight.api.deployer import (
    CONSENT_ANNOTATION,
    NO_ARTIFACT,
    TARGET_CLUSTER_LABEL,
    TARGET_LABEL,
    DeployerType,
    Tool,
    consent,
    tool_account,
)

_MAX_NAME_LENGTH: Final = 63
"""Both tools write the name into labels."""


@dataclass(frozen=True, slots=True)
class Placement:
    """One component in one environment."""

    stack: str
    environment: str
    application: str
    target: str
    helm_release: str
    cluster_label: str = ""
    """The target's cluster, if a central Argo CD deploys there."""

    def in_cluster(self, tool: Tool, cluster: str) -> Placement:
        """Return the placement as ``tool`` deploys it to ``cluster``, which is empty for the hub."""
        return replace(self, cluster_label=tool.cluster_label(address_of(cluster, self.target)))

    @property
    def address(self) -> str:
        """The target's address, with its cluster only where the names of the tool's objects depend on that."""
        return address_of(self.cluster_label, self.target)

    @property
    def marks(self) -> dict[str, dict[str, str]]:
        """The metadata by which Lockflight finds a tool's object, and knows that it may use it."""
        cluster = self.cluster_label
        return {
            "labels": {TARGET_LABEL: self.target, **({TARGET_CLUSTER_LABEL: cluster} if cluster else {})},
            "annotations": {CONSENT_ANNOTATION: consent(self.stack, self.environment, self.helm_release, cluster)},
        }

    @property
    def object_name(self) -> str:
        """A name for new objects. Stacks may share the names of applications and environments, but no target."""
        name = f"{self.helm_release}-{self.target.removeprefix(f'{self.application}-')}"
        if self.cluster_label:
            # With a hyphen, it could be the name for another target.
            name = f"{name}.{self.cluster_label}"
        if len(name) <= _MAX_NAME_LENGTH:
            return name
        return f"{name[: _MAX_NAME_LENGTH - 9].rstrip('-.')}-{hashlib.sha256(name.encode()).hexdigest()[:8]}"


def tool_objects(tool: Tool, placement: Placement, *, plain_http: bool = False) -> list[dict[str, Any]]:
    """An Application, or an OCIRepository and a Kustomization. ``plain_http`` only matters to Flux."""
    name = placement.object_name
    if tool.type is DeployerType.ARGO_CD:
        return [_application(tool, placement, name)]
    return [oci_repository(tool, placement, name, plain_http=plain_http), _kustomization(tool, placement, name)]


def oci_repository(tool: Tool, placement: Placement, name: str, *, plain_http: bool) -> dict[str, Any]:
    """The source for the Kustomization ``name``."""
    return {
        "apiVersion": "source.toolkit.fluxcd.io/v1",
        "kind": "OCIRepository",
        "metadata": _flux_metadata(tool, placement, name),
        "spec": {
            "interval": "10m",
            "url": tool.repository,
            "ref": {"digest": NO_ARTIFACT},
            **({"insecure": True} if plain_http else {}),
        },
    }


def _kustomization(tool: Tool, placement: Placement, name: str) -> dict[str, Any]:
    return {
        "apiVersion": "kustomize.toolkit.fluxcd.io/v1",
        "kind": "Kustomization",
        "metadata": _flux_metadata(tool, placement, name),
        "spec": {
            "interval": "5m",
            "suspend": True,
            "prune": True,
            "serviceAccountName": tool_account(placement.target),
            "sourceRef": {"kind": "OCIRepository", "name": name},
            "path": "./",
        },
    }


def _flux_metadata(tool: Tool, placement: Placement, name: str) -> dict[str, Any]:
    marks = placement.marks
    # If Flux delivers these objects from Git, it creates them and then leaves the pin alone.
    marks["annotations"]["kustomize.toolkit.fluxcd.io/ssa"] = "IfNotPresent"
    return {"name": name, "namespace": tool.namespace, **marks}


def _application(tool: Tool, placement: Placement, name: str) -> dict[str, Any]:
    return {
        "apiVersion": "argoproj.io/v1alpha1",
        "kind": "Application",
        "metadata": {"name": name, "namespace": tool.namespace, **placement.marks},
        "spec": {
            "project": tool.project(placement.address),
            "destination": {**tool.application_destination, "namespace": placement.target},
            # Without targetRevision, so that applying this again leaves the pin alone.
            "source": {"repoURL": tool.repository, "path": "."},
            "syncPolicy": {"automated": {"selfHeal": True, "prune": True}, "syncOptions": ["ServerSideApply=true"]},
            # The API server adds these, and Argo CD would sync again and again to remove them.
            "ignoreDifferences": [
                {
                    "group": "apps",
                    "kind": "StatefulSet",
                    "jqPathExpressions": [f".spec.volumeClaimTemplates[]?.{key}" for key in ("apiVersion", "kind")],
                }
            ],
        },
    }
