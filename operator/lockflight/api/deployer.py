"""Defines who applies an environment's releases (Helm, Argo CD, or Flux), and how the tools' objects are marked.

A "tool" is Argo CD or Flux. Lockflight deploys through one by "pinning" an artifact's digest in the tool's object. A
"central" Argo CD runs in another cluster than the one to which it deploys.
"""

import hashlib
import re
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Annotated, Any, Final

from pydantic import Field

from lockflight.api.address import address_of, cluster_of, namespace_in
from lockflight.api.common import GROUP, LABEL, Cel, Digest, Label, ObjectName, Schema, keyed, rules

TARGET_LABEL: Final = f"{GROUP}/target"
"""On a tool's object: the target namespace to which it deploys. Lockflight lists the objects by it."""
TARGET_CLUSTER_LABEL: Final = f"{GROUP}/target-cluster"
"""On an Application of a central Argo CD: the Cluster to which it deploys, or ``HUB``. Others do not have it."""
CONSENT_ANNOTATION: Final = f"{GROUP}/deploys"
"""On a tool's object: what Lockflight may deploy with it. See ``consent``."""
PIN_ANNOTATION: Final = f"{GROUP}/pin"
"""Written by Lockflight on a tool's object: identifies its last request, or is ``NOT_PINNED``."""
TOOL_NAMESPACE_ANNOTATION: Final = f"{GROUP}/tool-namespace"
"""On a target Namespace: the namespace of the one account of a tool that the guard accepts."""
MANAGED_BY_LABEL: Final = "argocd.argoproj.io/managed-by"
"""On a Namespace: the namespace of an Argo CD to which its operator, such as OpenShift GitOps, gives roles there."""
NOT_PINNED: Final = "none"
NO_ARTIFACT: Final = "sha256:" + "0" * 64
"""The digest in a tool's object that deploys nothing: no artifact has it."""
HUB: Final = "hub"
"""The name of the hub in the settings and objects of a central Argo CD."""
IN_CLUSTER: Final = "https://kubernetes.default.svc"
"""The server under which Argo CD knows its own cluster."""
_CLUSTER_PLACEHOLDER: Final = "{cluster}"
_LABEL_VALUE: Final = re.compile(r"[A-Za-z0-9]([-._A-Za-z0-9]{0,61}[A-Za-z0-9])?")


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
    """Argo CD or Flux, as it deploys to one cluster. ``target`` is always the address of a target namespace there."""

    type: DeployerType
    namespace: str
    """Where its Applications or Kustomizations are."""
    repository: str = ""
    """Where artifacts are pushed; empty if that is not known, as in the labels of a revision."""
    runs_in: str = ""
    """For a central Argo CD, ``HUB`` or its Cluster. Empty if the tool runs in the cluster to which it deploys."""
    destination: str = ""
    """The name or server under which a central Argo CD knows that cluster. A revision has ``short_destination``."""
    control_plane_namespace: str = ""
    """The namespace of Argo CD itself; empty if that is ``namespace``. See ``home``."""

    @property
    def without_repository(self) -> Tool:
        """Return the tool in the form in which a stored revision names it: without repository, and shortened."""
        return replace(self, repository="", destination=short_destination(self.destination))

    @property
    def placement(self) -> tuple[str, str, str]:
        """The settings that are empty for a tool with its objects in its own namespace of the target cluster."""
        return self.runs_in, self.destination, self.control_plane_namespace

    @property
    def is_central(self) -> bool:
        """Whether it runs in another cluster than the one to which it deploys."""
        return bool(self.runs_in)

    @property
    def home(self) -> str:
        """Where Argo CD has its settings and AppProjects."""
        return self.control_plane_namespace or self.namespace

    @property
    def application_destination(self) -> dict[str, str]:
        """``spec.destination`` of an Application, without its namespace."""
        destination = self.destination or IN_CLUSTER
        return {"server" if "://" in destination else "name": destination}

    def cluster(self, target: str) -> str:
        """The Cluster that has the tool's objects; empty for the hub."""
        if not self.is_central:
            return cluster_of(target)
        return "" if self.runs_in == HUB else self.runs_in

    def cluster_label(self, target: str) -> str:
        """The value of ``TARGET_CLUSTER_LABEL``; empty if the tool's objects do not have that label."""
        return (cluster_of(target) or HUB) if self.is_central else ""

    def labels(self, target: str) -> dict[str, str]:
        """The labels by which Lockflight finds the tool's objects."""
        cluster = self.cluster_label(target)
        return {TARGET_LABEL: namespace_in(target), **({TARGET_CLUSTER_LABEL: cluster} if cluster else {})}

    def target_name(self, target: str) -> str:
        """The target in the names of the project, the pin's user, and its roles: NAMESPACE, or NAMESPACE.CLUSTER."""
        return ".".join(self.labels(target).values())

    def project(self, target: str) -> str:
        """The name of the AppProject."""
        return tool_account(self.target_name(target))

    def account_namespace(self, target: str) -> str:
        """The namespace in the name of the account as which the tool applies.

        That of a central Argo CD names both clusters, so the account has no rights in any other cluster to which a
        destination may point. No namespace can have its dots, so nobody can create the account and get a token.
        """
        return f"{self.home}.{self.runs_in}.{self.cluster_label(target)}" if self.is_central else self.home


def home_of_account(cluster: str, namespace: str) -> str:
    """The address of the namespace that controls the accounts of ``namespace``. See ``Tool.account_namespace``."""
    match namespace.split("."):
        case [home, runs_in, _]:
            return address_of("" if runs_in == HUB else runs_in, home)
        case _:
            return address_of(cluster, namespace)


def short_destination(destination: str) -> str:
    """A destination as a label value: a plain name itself, or else a hash."""
    if not destination or _LABEL_VALUE.fullmatch(destination):
        return destination
    return hashlib.sha256(destination.encode()).hexdigest()[:20]


def describe_deployer(tool: Tool | None) -> str:
    """A deployer in a message; None is Helm."""
    if tool is None:
        return DeployerType.HELM.product
    details = (
        ("with Applications in", tool.namespace if tool.control_plane_namespace else ""),
        ("of cluster", tool.runs_in),
        ("with destination", tool.destination),
        ("from", tool.repository),
    )
    return " ".join([f"{tool.type.product} in {tool.home}", *(f"{words} {value}" for words, value in details if value)])


def consent(stack: str, environment: str, helm_release: str, cluster_label: str = "") -> str:
    """The value of ``CONSENT_ANNOTATION`` for one component. See ``Tool.cluster_label``."""
    return f"{stack}/{environment}/{helm_release}{f'@{cluster_label}' if cluster_label else ''}"


def tool_account(target: str) -> str:
    """The service account, in ``Tool.account_namespace``, as which the tool applies in a target namespace."""
    return f"lockflight-deployer-{namespace_in(target)}"


_NEEDS_REPOSITORY = Cel(
    "(self.type == 'Helm') != has(self.repository)",
    "ArgoCD and Flux need a repository for the artifacts, such as oci://registry.example.com/deployments, and Helm "
    "has none",
    "repository",
)
_RULES = rules(
    _NEEDS_REPOSITORY,
    Cel(
        "self.type == 'ArgoCD' || !has(self.runsIn) && !has(self.controlPlaneNamespace)",
        "runsIn and controlPlaneNamespace are only for ArgoCD: Helm and Flux deploy from within the target cluster",
        "type",
    ),
    Cel(
        "!has(self.destination) || has(self.runsIn)",
        "destination is only for a central Argo CD: set runsIn to hub, or to the Cluster in which it runs",
        "destination",
    ),
)
_Namespace = Annotated[str, Field(pattern=LABEL, max_length=63)]
_Destination = Annotated[str, Field(pattern=r"^[A-Za-z0-9{][-A-Za-z0-9._:/@{}]*$", max_length=253)]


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
    namespace: _Namespace | None = Field(
        None,
        description="Namespace of the Applications or Kustomizations. Default: controlPlaneNamespace, argocd, or "
        "flux-system.",
    )
    url: Annotated[str, Field(pattern=r'^https?://[^\s<>"]+$', max_length=1024)] | None = Field(
        None,
        description="Address of an object in the tool's web pages, with {namespace} and {name} as placeholders. Only "
        "used for links.",
    )
    runs_in: Label | None = Field(
        None,
        description="For one central Argo CD: hub, or the Cluster in which it runs. Default: each target cluster has "
        "its own.",
    )
    destination: _Destination | None = Field(
        None,
        description="With runsIn: the name or server URL under which Argo CD knows the target cluster. {cluster} "
        "stands for the name of the Cluster, and is the default. Not used for the cluster in which Argo CD runs.",
    )
    control_plane_namespace: _Namespace | None = Field(
        None,
        description="For Applications in another namespace than Argo CD's own: the latter, with argocd-cm and the "
        "AppProjects. Default: namespace.",
    )

    def tool_for(self, cluster: str) -> Tool | None:
        """Return the tool that deploys to a cluster, which is empty for the hub; None for Helm."""
        if self.type is DeployerType.HELM:
            return None
        namespace = self.namespace or self.control_plane_namespace or DEFAULT_NAMESPACES[self.type]
        home = self.control_plane_namespace or namespace
        tool = Tool(
            self.type, namespace, self.repository or "", control_plane_namespace=home if home != namespace else ""
        )
        if self.runs_in is None or cluster == ("" if self.runs_in == HUB else self.runs_in):
            return tool
        destination = (self.destination or _CLUSTER_PLACEHOLDER).replace(_CLUSTER_PLACEHOLDER, cluster or HUB)
        return replace(tool, runs_in=self.runs_in, destination=destination.rstrip("/"))


class ClusterDeployer(DeployerChoice):
    """The deployer of one cluster. It inherits nothing from that of the environment."""

    model_config = _RULES

    name: Label = Field(description="Name of the Cluster.")


class Deployer(DeployerChoice):
    """Who applies the approved objects."""

    model_config = _RULES

    clusters: Annotated[tuple[ClusterDeployer, ...], Field(max_length=16, json_schema_extra=keyed("name"))] | None = (
        Field(None, description="Clusters of the environment that have another deployer.")
    )

    def in_cluster(self, cluster: str) -> DeployerChoice:
        """The deployer of a cluster, which is empty for the hub."""
        return next((each for each in self.clusters or () if each.name == cluster), self)


def tool_in(deployer: Deployer | None, cluster: str) -> Tool | None:
    """The tool that deploys in a cluster of an environment; None for Helm."""
    return deployer.in_cluster(cluster).tool_for(cluster) if deployer is not None else None


def deployer_in_plan(deployer: Deployer | None, cluster: str) -> dict[str, Any]:
    """Return the deployer's part of a plan's digest. It is empty for Helm, so that those digests never changed."""
    tool = tool_in(deployer, cluster)
    if tool is None:
        return {}
    # Likewise for the settings that were added later.
    placement = tool.placement if any(tool.placement) else ()
    return {"deployer": [tool.type.value, tool.namespace, tool.repository, *placement]}


class ToolStatus(Schema):
    """How Argo CD or Flux deploys a component."""

    type: DeployerType = Field(description="ArgoCD or Flux.")
    namespace: ObjectName = Field(description="Namespace of the tool's object.")
    name: ObjectName = Field(description="Name of the Application, or of the Kustomization and its OCIRepository.")
    repository: ObjectName = Field(description="OCI repository of the artifact.")
    artifact: Digest = Field(description="Digest of the artifact, recorded before it is pinned.")
    runs_in: Label | None = Field(None, description="For a central Argo CD: hub, or the Cluster with the Application.")
    destination: Annotated[str, Field(max_length=2048)] | None = Field(
        None, description="The name or server under which it knows the target cluster."
    )
    control_plane_namespace: _Namespace | None = Field(
        None, description="Namespace of Argo CD, if the Application is in another one."
    )

    @classmethod
    def of(cls, tool: Tool, name: str, repository: str, artifact: str) -> ToolStatus:
        return cls(
            type=tool.type,
            namespace=tool.namespace,
            name=name,
            repository=repository,
            artifact=artifact,
            runs_in=tool.runs_in or None,
            destination=tool.destination or None,
            control_plane_namespace=tool.control_plane_namespace or None,
        )

    @property
    def tool(self) -> Tool:
        """The tool that has the object."""
        placement = (self.runs_in or "", self.destination or "", self.control_plane_namespace or "")
        return Tool(self.type, self.namespace, self.repository, *placement)

    @property
    def kind(self) -> str:
        """The kind of the tool's object."""
        return "Application" if self.type is DeployerType.ARGO_CD else "Kustomization"
