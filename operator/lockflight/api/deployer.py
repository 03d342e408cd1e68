"""Who applies the releases of an environment, and how the objects of Argo CD and Flux are marked for that."""

from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Annotated, Any, Final

from pydantic import Field

from lockflight.api.address import namespace_in
from lockflight.api.common import GROUP, LABEL, Cel, Digest, Label, ObjectName, Schema, keyed, rules

TARGET_LABEL: Final = f"{GROUP}/target"
"""On a tool's object: the target namespace to which it deploys. Lockflight lists the objects by it."""
CONSENT_ANNOTATION: Final = f"{GROUP}/deploys"
"""On a tool's object: what Lockflight may deploy with it. See ``consent``."""
PIN_ANNOTATION: Final = f"{GROUP}/pin"
"""Written by Lockflight on a tool's object: identifies its last request, or is ``NOT_PINNED``."""
TOOL_NAMESPACE_ANNOTATION: Final = f"{GROUP}/tool-namespace"
"""On a target Namespace: the namespace of the one account of a tool that the guard accepts."""
NOT_PINNED: Final = "none"
NO_ARTIFACT: Final = "sha256:" + "0" * 64
"""The digest in a tool's object that deploys nothing: no artifact has it."""


class DeployerType(StrEnum):
    """The program that applies the objects of a release."""

    HELM = "Helm"
    ARGO_CD = "ArgoCD"
    FLUX = "Flux"

    @property
    def product(self) -> str:
        """Its name in messages."""
        return "Argo CD" if self is DeployerType.ARGO_CD else self.value

    @property
    def oldest_version(self) -> str:
        """The first version of Argo CD or Flux that Lockflight can deploy with."""
        return "3.1" if self is DeployerType.ARGO_CD else "2.6"


DEFAULT_NAMESPACES: Final = {DeployerType.ARGO_CD: "argocd", DeployerType.FLUX: "flux-system"}


@dataclass(frozen=True, slots=True)
class Tool:
    """Argo CD or Flux in one cluster."""

    type: DeployerType
    namespace: str
    """Where its objects and accounts are."""
    repository: str = ""
    """Where artifacts are pushed; empty if that is not known, as in the labels of a revision."""

    @property
    def without_repository(self) -> "Tool":
        """As a revision knows it."""
        return replace(self, repository="")


def describe_deployer(tool: Tool | None) -> str:
    """A deployer in a message; None is Helm."""
    if tool is None:
        return DeployerType.HELM.product
    return f"{tool.type.product} in {tool.namespace}{f' from {tool.repository}' if tool.repository else ''}"


def consent(stack: str, environment: str, helm_release: str) -> str:
    """The value of ``CONSENT_ANNOTATION`` for one component."""
    return f"{stack}/{environment}/{helm_release}"


def tool_account(target: str) -> str:
    """The service account, in the tool's namespace, as which the tool applies in a target namespace.

    The AppProject of Argo CD has the same name.
    """
    return f"lockflight-deployer-{namespace_in(target)}"


_NEEDS_REPOSITORY = Cel(
    "(self.type == 'Helm') != has(self.repository)",
    "ArgoCD and Flux need a repository for the artifacts, such as oci://registry.example.com/deployments, and Helm "
    "has none",
    "repository",
)


class DeployerChoice(Schema):
    """A deployer and its settings."""

    type: DeployerType = Field(description="Helm, ArgoCD, or Flux.")
    repository: (
        Annotated[
            str,
            Field(pattern=r"^oci://[a-z0-9][-a-z0-9.]*(:[0-9]+)?(/[a-z0-9]+([-._]+[a-z0-9]+)*)+$", max_length=253),
        ]
        | None
    ) = Field(
        None,
        description="For ArgoCD and Flux: the OCI repository to which the operator pushes the rendered objects, and "
        "from which the tool pulls them.",
    )
    namespace: Annotated[str, Field(pattern=LABEL, max_length=63)] | None = Field(
        None, description="Namespace of the tool's objects, in the target cluster. Default: argocd or flux-system."
    )
    url: Annotated[str, Field(pattern=r"^https?://[^\s<>\"]+$", max_length=1024)] | None = Field(
        None,
        description="Address of an object in the tool's web pages, with {namespace} and {name} as placeholders. Only "
        "used for links.",
    )

    @property
    def tool(self) -> Tool | None:
        """None for Helm."""
        if self.type is DeployerType.HELM:
            return None
        return Tool(self.type, self.namespace or DEFAULT_NAMESPACES[self.type], self.repository or "")


class ClusterDeployer(DeployerChoice):
    """The deployer of one cluster. It inherits nothing from that of the environment."""

    model_config = rules(_NEEDS_REPOSITORY)

    name: Label = Field(description="Name of the Cluster.")


class Deployer(DeployerChoice):
    """Who applies the approved objects."""

    model_config = rules(_NEEDS_REPOSITORY)

    clusters: Annotated[tuple[ClusterDeployer, ...], Field(max_length=16, json_schema_extra=keyed("name"))] | None = (
        Field(None, description="Clusters of the environment that have another deployer.")
    )

    def in_cluster(self, cluster: str) -> DeployerChoice:
        """The deployer of a cluster, which is empty for the hub."""
        return next((each for each in self.clusters or () if each.name == cluster), self)


def tool_in(deployer: Deployer | None, cluster: str) -> Tool | None:
    """The tool that deploys in a cluster of an environment; None for Helm."""
    return deployer.in_cluster(cluster).tool if deployer is not None else None


def deployer_in_plan(deployer: Deployer | None, cluster: str) -> dict[str, Any]:
    """What approvals rely on. Empty for Helm, so that those plans have the digest that they always had."""
    tool = tool_in(deployer, cluster)
    return {"deployer": [tool.type.value, tool.namespace, tool.repository]} if tool is not None else {}


class ToolStatus(Schema):
    """How Argo CD or Flux deploys a component."""

    type: DeployerType = Field(description="ArgoCD or Flux.")
    namespace: ObjectName = Field(description="Namespace of the tool's object, in the target cluster.")
    name: ObjectName = Field(description="Name of the Application, or of the Kustomization and its OCIRepository.")
    repository: ObjectName = Field(description="OCI repository of the artifact.")
    artifact: Digest = Field(description="Digest of the artifact, recorded before it is pinned.")

    @property
    def kind(self) -> str:
        """The kind of the tool's object."""
        return "Application" if self.type is DeployerType.ARGO_CD else "Kustomization"
