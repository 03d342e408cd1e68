"""Cluster: a target cluster other than the hub, and how the operator reaches it."""

from enum import StrEnum
from typing import Annotated, Literal

from pydantic import Field

from lockflight.api.common import (
    API_VERSION,
    LABEL,
    Cel,
    Conditions,
    Meta,
    Name,
    ObjectName,
    Schema,
    Time,
    Uid,
    find,
    rules,
)
from lockflight.api.reasons import GUARDED, OLDER_CHART
from lockflight.api.restored import Restorable
from lockflight.formats import statuses

DEFAULT_KEY = "kubeconfig"


class KubeconfigRef(Schema):
    """A Secret in the operator's namespace with a kubeconfig."""

    name: Name = Field(description="Name of the Secret in the operator's namespace.")
    key: Annotated[str, Field(pattern=r"^[-._a-zA-Z0-9]+$", max_length=253)] | None = Field(
        None, description="Key of the Secret with the kubeconfig. Default: kubeconfig."
    )


class ClusterMode(StrEnum):
    """Who opens the connection."""

    PUSH = "Push"
    PULL = "Pull"


def agent_account(cluster: str) -> str:
    """The service account on the hub, in the operator's namespace, as which the agent of a cluster connects."""
    return f"lockflight-agent-{cluster}"


class ClusterSpec(Schema):
    """How the operator reaches the cluster."""

    model_config = rules(
        Cel(
            "(!has(self.mode) || self.mode == 'Push') == has(self.kubeconfigSecretRef)",
            "mode Push needs kubeconfigSecretRef, and mode Pull has none, because the agent brings its own credentials",
            "kubeconfigSecretRef",
        ),
    )

    mode: ClusterMode = Field(
        ClusterMode.PUSH,
        description="Push: the operator connects to the cluster with a kubeconfig. Pull: an agent in the cluster "
        "connects to the hub, so that the hub needs no credentials for the cluster. Default Push.",
    )
    kubeconfig_secret_ref: KubeconfigRef | None = Field(
        None,
        description="For mode Push: the kubeconfig with which the operator connects. It may contain only an inline "
        "server address, an optional CA, and a token or client certificate.",
    )


class ClusterStatus(Schema):
    """What the operator last saw of the cluster."""

    observed_generation: int = Field(0, description="Generation of the spec that this status describes.")
    conditions: Conditions = Field(
        (),
        description="Ready: the cluster answers, and this hub is the only one that deploys to it. Guarded: its "
        "admission policies are installed unmodified and refuse forged writes. TokenRenewed: the token of the "
        "connection is renewed in time.",
    )
    uid: Uid | None = Field(
        None,
        description="Identifies the cluster: the UID of its namespace kube-system. If another cluster answers later, "
        "nothing is deployed.",
    )
    kubernetes_version: Annotated[str, Field(max_length=64)] | None = Field(
        None, description="Version of its API server."
    )
    last_contact: Time | None = Field(None, description="When it last answered, to within five minutes.")
    clock_difference: ObjectName | None = Field(
        None, description="How far its clock is ahead (+) or behind (-), if that is more than two seconds."
    )
    credentials_issued: Time | None = Field(None, description="When the credentials of the connection were issued.")
    credentials_expire: Time | None = Field(
        None, description="When they expire: the hub's in this cluster, or in mode Pull the agent's on the hub."
    )

    @property
    def has_older_chart(self) -> bool:
        """Whether its policies are those of an earlier version than the operator that has tested them."""
        guarded = find(self.conditions, GUARDED)
        return guarded is not None and (guarded.reason == OLDER_CHART or statuses.has_older_chart(guarded.message))


class Cluster(Restorable):
    """A cluster to which environments can deploy with spec.target.cluster. Only has an effect in the operator's
    namespace."""

    model_config = rules(
        Cel(
            f"size(self.metadata.name) <= 40 && self.metadata.name.matches('{LABEL}')",
            "the name of a Cluster is limited to a-z, 0-9 and -, and to 40 characters",
        ),
    )

    api_version: Literal["lockflight.dev/v1alpha1"] = API_VERSION  # type: ignore[assignment]
    kind: Literal["Cluster"] = "Cluster"
    metadata: Meta
    spec: ClusterSpec
    status: ClusterStatus = ClusterStatus.model_construct()
