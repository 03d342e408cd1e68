"""Other clusters to which releases are deployed."""

from dataclasses import dataclass, field
from datetime import timedelta
from typing import Protocol

from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.policy.targets.clusters.kubeconfig import ClusterAccess
from lockflight.policy.targets.clusters.tokens import Token
from lockflight.ports.kubernetes import Admission


@dataclass(frozen=True, slots=True)
class Contact:
    """The result of the last contact with another cluster."""

    uid: str
    """The UID of its namespace kube-system, which identifies it."""
    version: str
    clock_difference: timedelta
    """How far its clock is ahead; accurate to a second."""
    namespaces: tuple[TargetNamespace, ...]
    """Its namespaces that belong to a stack. Their names are addresses."""
    holder: str = ""
    """Another operator that deploys to this cluster; empty if only this one does."""


class Clusters(Protocol):
    """Connections to target clusters other than the hub. Target and Helm use them."""

    async def connect(self, name: str, access: ClusterAccess) -> None:
        """Use this address and these credentials from now on."""
        ...

    async def agent(self, name: str) -> ClusterAccess:
        """The address under which the cluster's agent makes it available. Raises UnreachableError without an agent."""
        ...

    async def disconnect(self, name: str) -> None:
        """Forget the credentials; no effect if there are none. What is running there ends first."""
        ...

    async def contact(self, name: str, uid: str | None) -> Contact:
        """Ask the cluster about itself. ``uid`` is the one it had before, None if it is new.

        All calls for this cluster fail until it answers with this UID and no other operator deploys there.
        """
        ...

    def admission(self, name: str) -> Admission:
        """Admission in that cluster. Raises UnreachableError without a connection."""
        ...


@dataclass(frozen=True, slots=True)
class AgentToken:
    """The token with which an agent is connected to the hub."""

    text: str = field(repr=False)
    origin: str
    """Identifies the token in the agent's Secret."""


class Tokens(Protocol):
    """Renews the tokens of connections to other clusters. All calls raise PortError."""

    async def stored(self, cluster: str) -> str:
        """What ``renew`` has stored for a cluster; empty if nothing."""
        ...

    async def renew(self, cluster: str, token: Token, origin: str) -> Token:
        """Mode Push: request a new token in the cluster, and store it on the hub."""
        ...

    def of_agent(self, cluster: str) -> AgentToken | None:
        """None if the cluster's agent is not connected."""
        ...

    async def renew_agent(self, cluster: str, token: Token, origin: str) -> Token:
        """Mode Pull: request a new token on the hub, and store it next to the agent."""
        ...
