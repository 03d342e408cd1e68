"""Renews the tokens of connections to other clusters. Each token requests its own successor.

EKS and GKE limit tokens to a day or two, and cloud logins differ for each pair of platforms. A successor has the same
lifetime and is bound to the same object, so renewal removes no way to revoke it.
"""

import asyncio
import base64
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Final

from lockflight.adapters.api_client import MERGE_PATCH, KubeClient, path_of
from lockflight.adapters.clusters import Connections
from lockflight.adapters.tunnel import Tunnels
from lockflight.policy.targets.clusters.tokens import AGENT_KEY, RENEWED_TOKENS, Token, read_token, stored_form
from lockflight.ports.clusters import AgentToken
from lockflight.ports.errors import GoneError, RefusedError, UnreachableError

_SECONDS: Final = 8.0
"""For each request with its retries. The Lease in the other cluster is not renewed meanwhile."""


class ClusterTokens:
    """Implements the Tokens port. A new token is only used once it is stored, so that a restart changes nothing."""

    def __init__(self, hub: KubeClient, connections: Connections, tunnels: Tunnels, root: str) -> None:
        """``root`` is the operator's namespace in all clusters."""
        self._hub = hub
        self._connections = connections
        self._tunnels = tunnels
        self._root = root
        self._stored: dict[str, str] = {}

    async def stored(self, cluster: str) -> str:
        """See ports.clusters.Tokens."""
        # An empty answer is not kept: the Secret, or the right to read it, may be missing only for a moment.
        if not self._stored.get(cluster):
            self._stored[cluster] = await read_stored(self._hub, self._root, cluster)
        return self._stored[cluster]

    async def renew(self, cluster: str, token: Token, origin: str) -> Token:
        """See ports.clusters.Tokens."""
        renewed = await _successor(self._connections.reachable(cluster).client, token, "lockflight-target there")
        entry = stored_form(origin, renewed.text)
        await self._store(self._hub, cluster, entry, "lockflight on the hub")
        self._stored[cluster] = entry
        return renewed

    def of_agent(self, cluster: str) -> AgentToken | None:
        """See ports.clusters.Tokens."""
        return self._tunnels.token(cluster)

    async def renew_agent(self, cluster: str, token: Token, origin: str) -> Token:
        """See ports.clusters.Tokens."""
        try:
            as_agent = self._hub.with_token(token.text)
        except ValueError as error:
            msg = f"{error}: run the operator with the token of its service account"
            raise RefusedError(msg) from error
        renewed = await _successor(as_agent, token, "lockflight on the hub")
        target = self._connections.reachable(cluster).client
        await self._store(target, AGENT_KEY, stored_form(origin, renewed.text), "lockflight-target there")
        self._tunnels.replace_token(cluster, token.text, renewed.text)
        return renewed

    async def _store(self, client: KubeClient, key: str, entry: str, chart: str) -> None:
        patch = {"data": {key: base64.b64encode(entry.encode()).decode()}}
        try:
            async with _in_time():
                await client.write("PATCH", _path(self._root), patch, content_type=MERGE_PATCH)
        except (GoneError, RefusedError) as error:
            # Without the server's message: an admission webhook may quote the object.
            msg = f"Secret {RENEWED_TOKENS} is missing, or may not be written: upgrade the chart {chart}"
            raise RefusedError(msg) from error


async def read_stored(client: KubeClient, root: str, key: str) -> str:
    """An entry of the Secret with renewed tokens; empty if there is none, or it may not be read. Raises PortError."""
    with suppress(GoneError, RefusedError, ValueError):
        return base64.b64decode(((await client.get(_path(root))).get("data") or {}).get(key, "")).decode()
    return ""


@asynccontextmanager
async def _in_time() -> AsyncIterator[None]:
    try:
        async with asyncio.timeout(_SECONDS):
            yield
    except TimeoutError as error:
        msg = f"the API server is busy, or did not answer within {_SECONDS:g} s: it is tried again"
        raise UnreachableError(msg) from error


def _path(root: str) -> str:
    return path_of("api", "v1", "namespaces", root, "secrets", RENEWED_TOKENS)


async def _successor(client: KubeClient, token: Token, chart: str) -> Token:
    path = path_of("api", "v1", "namespaces", token.namespace, "serviceaccounts", token.account, "token")
    try:
        async with _in_time():
            answer = await client.write("POST", path, token.request())
    except RefusedError as error:
        msg = f"upgrade the chart {chart}, with renewTokens: true ({error})"
        raise RefusedError(msg) from error
    status = answer.get("status")
    renewed = read_token(str(status.get("token"))) if isinstance(status, dict) else None
    if renewed is None or (renewed.namespace, renewed.account) != (token.namespace, token.account):
        msg = f"the API server answered without a token of service account {token.account}"
        raise UnreachableError(msg)
    return renewed
