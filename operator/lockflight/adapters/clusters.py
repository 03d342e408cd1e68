"""Connections to target clusters other than the hub."""

import asyncio
import itertools
import math
import shutil
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from pathlib import Path
from typing import Final

import yaml

from lockflight.adapters.api_client import LARGEST_OF_OTHERS, KubeClient, path_of
from lockflight.adapters.helm import HelmCli
from lockflight.adapters.helm_program import HelmEnvironment
from lockflight.adapters.kube import KubeAdmission, KubeCluster
from lockflight.adapters.lease import Election, ElectionClock
from lockflight.adapters.tunnel import Tunnels
from lockflight.api.address import address_of
from lockflight.api.common import STACK_LABEL
from lockflight.api.schema import METADATA_LIST
from lockflight.memory import files
from lockflight.policy.targets.access.guard import TargetNamespace, namespace_of
from lockflight.policy.targets.clusters.kubeconfig import ClusterAccess
from lockflight.ports.clusters import Contact
from lockflight.ports.errors import NotLeaderError, PortError, UnreachableError

LEASE: Final = "lockflight-hub"
"""In the operator's namespace of each target cluster: held by the operator that deploys there."""
_LEASE_FOR: Final = timedelta(seconds=45)
"""Several times the interval at which the cluster is contacted."""
_ANSWERS_WITHIN: Final = 10.0
_HELM_NOTICES_WITHIN: Final = 45.0
"""Seconds until Helm's client gives up on a connection that was lost."""
_REPLACED: Final = "another cluster answers at its address"


@dataclass(slots=True, eq=False)
class Connection:
    """One cluster. ``problem`` says why it must not be used at the moment; empty if it may be."""

    folder: Path
    access: ClusterAccess
    client: KubeClient
    target: KubeCluster
    helm: HelmCli
    admission: KubeAdmission
    lease: Election
    problem: str = "it has not answered yet"
    uid: str = ""
    """Of the cluster that answered last."""
    lost_at: float = -math.inf
    """When it last did not answer, on the monotonic clock."""


def server_name(cluster: str) -> str:
    """The name of a cluster's API server in messages."""
    return f"the API server of cluster {cluster}"


MakeHelm = Callable[[HelmEnvironment, KubeClient, Callable[[], None]], HelmCli]
"""Creates Helm for a cluster, with its environment, its client, and the check of its Lease."""


class Connections:
    """Implements the Clusters port. Clusters do not share connections, Helm processes, or slots for Helm actions, so
    that one that does not answer cannot hold up others."""

    def __init__(
        self,
        folder: Path,
        clock: ElectionClock,
        make_helm: MakeHelm,
        tunnels: Tunnels,
        *,
        root: str,
        identity: str,
    ) -> None:
        """``folder`` stores the credentials, ``root`` is the operator's namespace in all clusters, and ``identity`` is
        unique for each process."""
        self._folder = folder
        self._clock = clock
        self._make_helm = make_helm
        self._tunnels = tunnels
        self._root = root
        self._identity = identity
        self._numbers = itertools.count(1)
        self._open: dict[str, Connection] = {}
        self._closing: set[asyncio.Task[None]] = set()
        # Credentials of a process that was killed.
        shutil.rmtree(folder, ignore_errors=True)

    def reachable(self, name: str) -> Connection:
        """The connection to a cluster. Raises UnreachableError if that did not answer when last contacted, was replaced
        by another, or belongs to another operator."""
        connection = self._open.get(name)
        if connection is None:
            msg = f"cluster {name} is not connected: see lockflight clusters"
            raise UnreachableError(msg)
        if connection.problem:
            msg = f"cluster {name} cannot be used: {connection.problem}"
            raise UnreachableError(msg)
        return connection

    def helm(self, name: str) -> HelmCli | None:
        """Helm for a cluster, whether or not that answers."""
        connection = self._open.get(name)
        return connection.helm if connection is not None else None

    def admission(self, name: str) -> KubeAdmission:
        """Admission in that cluster. Raises UnreachableError."""
        return self.reachable(name).admission

    async def connect(self, name: str, access: ClusterAccess) -> None:
        """Connect to a cluster, or replace its credentials. Raises PortError."""
        existing = self._open.get(name)
        if existing is not None and existing.access == access:
            return
        if existing is not None and _differs_only_in_credentials(existing.access, access):
            # Helm's process reads the files again by itself.
            kubeconfig = await asyncio.to_thread(_write, existing.folder, access)
            if access.token:
                existing.client.replace_token(access.token)
            else:
                await existing.client.log_in_again(str(kubeconfig))
            existing.access = access
            return
        await self.disconnect(name)
        # A folder of its own, because the Helm process of an earlier connection may still read its credentials.
        folder = self._folder / f"{name}-{next(self._numbers)}"
        kubeconfig = await asyncio.to_thread(_write, folder, access)
        client = await KubeClient.connect(str(kubeconfig), server=server_name(name), max_bytes=LARGEST_OF_OTHERS)
        lease = Election(
            client, self._clock, namespace=self._root, name=LEASE, identity=self._identity, duration=_LEASE_FOR
        )
        self._open[name] = Connection(
            folder=folder,
            access=access,
            client=client,
            target=KubeCluster(client, self._clock),
            helm=self._make_helm(
                HelmEnvironment(folder, str(kubeconfig), server=access.server),
                client,
                lambda: self._check_lease(name, lease),
            ),
            admission=KubeAdmission(client),
            lease=lease,
        )

    async def agent(self, name: str) -> ClusterAccess:
        """The address under which the cluster's agent has made it available. Raises UnreachableError."""
        try:
            return await self._tunnels.access(name)
        except UnreachableError as error:
            if name in self._open:
                self._note_loss(self._open[name], str(error))
            raise

    async def disconnect(self, name: str) -> None:
        """Forget a cluster and its credentials."""
        existing = self._open.pop(name, None)
        if existing is not None:
            task = asyncio.create_task(_close(existing))
            self._closing.add(task)
            task.add_done_callback(self._closing.discard)

    async def contact(self, name: str, uid: str | None) -> Contact:
        """Ask the cluster about itself, and renew our Lease there unless its UID is not ``uid``. Raises PortError."""
        connection = self._open.get(name)
        if connection is None:
            msg = f"cluster {name} is not connected"
            raise UnreachableError(msg)
        async with self._requests_to(connection):
            answer = await self._read_contact(name, connection, uid)
        connection.uid = answer.uid
        if uid not in (None, answer.uid):
            connection.problem = _REPLACED
        else:
            connection.problem = f"operator {answer.holder} deploys there" if answer.holder else ""
        return answer

    async def check_after_failure(self, name: str) -> None:
        """Raise PortError if an action of Helm may have failed because the connection to the cluster was lost."""
        connection = self.reachable(name)
        async with self._requests_to(connection):
            uid = await _uid(connection.client)
        if uid != connection.uid:
            connection.problem = _REPLACED
            raise UnreachableError(connection.problem)
        if self._clock.monotonic() - connection.lost_at <= _HELM_NOTICES_WITHIN:
            msg = "the connection was lost less than a minute ago"
            raise UnreachableError(msg)

    async def close(self) -> None:
        """End all Helm processes, release the Leases, and delete the credentials."""
        for name in list(self._open):
            await self.disconnect(name)
        await asyncio.gather(*self._closing)
        await asyncio.to_thread(shutil.rmtree, self._folder, ignore_errors=True)

    @asynccontextmanager
    async def _requests_to(self, connection: Connection) -> AsyncIterator[None]:
        """Requests to a cluster. If one fails, the cluster is not used until the next contact. Raises PortError."""
        try:
            async with asyncio.timeout(_ANSWERS_WITHIN):
                yield
        except TimeoutError as error:
            self._note_loss(connection, f"it did not answer within {_ANSWERS_WITHIN:g} s")
            raise UnreachableError(connection.problem) from error
        except PortError as error:
            self._note_loss(connection, str(error))
            raise

    def _note_loss(self, connection: Connection, problem: str) -> None:
        connection.problem, connection.lost_at = problem, self._clock.monotonic()

    async def _read_contact(self, name: str, connection: Connection, known_uid: str | None) -> Contact:
        before = self._clock.now()
        version, server_time = await connection.client.version()
        difference = _clock_difference(before, server_time, self._clock.now())
        uid = await _uid(connection.client)
        if known_uid not in (None, uid):
            # Helm actions that wait for a slot do not start without the Lease.
            connection.lease.term = None
            return Contact(uid, version, difference, namespaces=())
        holder = await connection.lease.hold_once()
        return Contact(
            uid=uid,
            version=version,
            clock_difference=difference,
            namespaces=await _namespaces(name, connection.client),
            holder=holder if holder != self._identity else "",
        )

    def _check_lease(self, name: str, lease: Election) -> None:
        term = lease.term
        if term is None or self._clock.monotonic() >= term.ends:
            msg = f"{self._identity} does not hold Lease {LEASE} of cluster {name}, or could not renew it in time"
            raise NotLeaderError(msg)


async def _close(connection: Connection) -> None:
    """Close a connection as soon as Helm has ended what it is doing there."""
    await connection.helm.wait_until_idle()
    await connection.helm.close()
    with suppress(PortError):
        await connection.lease.give_back()
    await connection.client.close()
    await asyncio.to_thread(shutil.rmtree, connection.folder, ignore_errors=True)


async def _uid(client: KubeClient) -> str:
    """What identifies a cluster. Unlike its version, this is only told to those whose credentials it accepts."""
    system = await client.get(path_of("api", "v1", "namespaces", "kube-system"))
    return str(system["metadata"]["uid"])


def _clock_difference(before: datetime, server_time: datetime, after: datetime) -> timedelta:
    """How far the cluster's clock is ahead of ours.

    The API server sent ``server_time``, in whole seconds, between ``before`` and ``after``.
    """
    return server_time + timedelta(seconds=0.5) - (before + (after - before) / 2)


def _differs_only_in_credentials(old: ClusterAccess, other: ClusterAccess) -> bool:
    same_kind = bool(old.token) == bool(other.token)
    return same_kind and (old.server, old.authority) == (other.server, other.authority)


async def _namespaces(cluster: str, client: KubeClient) -> tuple[TargetNamespace, ...]:
    namespaces: list[TargetNamespace] = []
    path, query = path_of("api", "v1", "namespaces"), {"labelSelector": STACK_LABEL}
    async for item in client.all_items(path, query, accept=METADATA_LIST):
        namespace = namespace_of(item["metadata"])
        namespaces.append(replace(namespace, name=address_of(cluster, namespace.name)))
    return tuple(namespaces)


def _write(folder: Path, access: ClusterAccess) -> Path:
    """Write a kubeconfig that refers to files, so that Helm's process notices when credentials are rotated."""
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    contents = {"ca.crt": access.authority}
    user = {}
    if access.token:
        contents["token"] = access.token.encode()
        user["tokenFile"] = str(folder / "token")
    else:
        contents |= {"client.crt": access.certificate, "client.key": access.key}
        user |= {"client-certificate": str(folder / "client.crt"), "client-key": str(folder / "client.key")}
    cluster = {
        "server": access.server,
        **({"certificate-authority": str(folder / "ca.crt")} if access.authority else {}),
    }
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "target",
        "contexts": [{"name": "target", "context": {"cluster": "target", "user": "target"}}],
        "clusters": [{"name": "target", "cluster": cluster}],
        "users": [{"name": "target", "user": user}],
    }
    contents["kubeconfig"] = yaml.safe_dump(config).encode()
    for name, content in contents.items():
        # Replaced in one step, because Helm's process may be reading it.
        files.replace(folder / name, content, is_private=True)
    return folder / "kubeconfig"
