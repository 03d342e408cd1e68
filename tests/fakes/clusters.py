"""Other clusters in memory. Their namespaces are in the FakeCluster of the hub, under their address."""

from dataclasses import dataclass, field
from datetime import timedelta

from lockflight.api.address import cluster_of
from lockflight.policy.targets.clusters.kubeconfig import ClusterAccess
from lockflight.ports.clusters import Contact
from lockflight.ports.errors import UnreachableError
from tests.fakes.admission import FakeAdmission
from tests.fakes.cluster import FakeCluster


@dataclass(slots=True)
class OtherCluster:
    """The state of another cluster."""

    uid: str = "uid-of-prod"
    version: str = "v1.37.2"
    ahead: timedelta = timedelta()
    holder: str = ""
    problem: str = ""
    """Why the cluster does not answer; empty if it does."""
    token: str = "token"
    """The only token that the cluster accepts."""
    admission: FakeAdmission = field(default_factory=FakeAdmission)


class FakeClusters:
    """Tests add clusters to ``clusters`` and change their state."""

    def __init__(self, hub: FakeCluster) -> None:
        self._hub = hub
        self.clusters: dict[str, OtherCluster] = {}
        self.connected: dict[str, ClusterAccess] = {}
        self._taken: set[str] = set()
        """Clusters that had another UID or another operator when last contacted."""
        self.agents: set[str] = set()

    def reach(self, address: str) -> None:
        """Raise UnreachableError if the cluster of ``address`` is not connected or does not answer."""
        name = cluster_of(address)
        if not name:
            return
        access, cluster = self.connected.get(name), self.clusters.get(name, OtherCluster(problem="there is none"))
        problem = cluster.problem or ("" if access and access.token == cluster.token else "it refuses the credentials")
        if problem:
            msg = f"cluster {name} cannot be reached: {problem}"
            raise UnreachableError(msg)
        if name in self._taken:
            msg = f"cluster {name} cannot be used: it was taken"
            raise UnreachableError(msg)

    async def connect(self, name: str, access: ClusterAccess) -> None:
        self.connected[name] = access

    async def agent(self, name: str) -> ClusterAccess:
        if name not in self.agents:
            msg = f"the agent of cluster {name} is not connected to the hub"
            raise UnreachableError(msg)
        return ClusterAccess("http://127.0.0.1:1", b"", self.clusters[name].token)

    async def disconnect(self, name: str) -> None:
        self.connected.pop(name, None)

    async def contact(self, name: str, uid: str | None) -> Contact:
        self._taken.discard(name)
        self.reach(f"{name}/")
        cluster = self.clusters[name]
        if cluster.holder or uid not in (None, cluster.uid):
            self._taken.add(name)
        spaces = tuple(space for address, space in self._hub.namespaces.items() if cluster_of(address) == name)
        return Contact(cluster.uid, cluster.version, cluster.ahead, spaces, cluster.holder)

    def admission(self, name: str) -> FakeAdmission:
        self.reach(f"{name}/")
        return self.clusters[name].admission
