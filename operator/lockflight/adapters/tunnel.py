"""Connections that agents in other clusters open to the hub. The hub's requests to these clusters go through them.

Each message on the WebSocket is a line of JSON and a body. The hub sends ``request`` and ``cancel``. The agent answers
with ``head``, any number of ``data``, and ``end``, or with ``lost`` if the API server stops answering. All of them name
the number of the request.

If an answer is lost, the client's connection is aborted, as if there were no agent in between. An HTTP error would look
like an answer of the API server, and a Helm action would count as failed instead of being resumed.
"""

import asyncio
import itertools
import json
import secrets
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import structlog
from aiohttp import WSMsgType, web

from lockflight.adapters.api_client import KubeClient, is_allowed, path_of
from lockflight.adapters.pki import Authority
from lockflight.api.cluster import agent_account
from lockflight.api.common import GROUP
from lockflight.policy.targets.clusters.kubeconfig import ClusterAccess
from lockflight.ports.clusters import AgentToken
from lockflight.ports.errors import PortError, UnreachableError

log = structlog.get_logger()

LARGEST_REQUEST: Final = 4 * 1_048_576
"""Bytes of a message to the agent. API servers accept 3 MiB."""
LARGEST_ANSWER: Final = 262_144
"""Bytes of a message from the agent, which divides answers into smaller parts."""
_HEAD: Final = 65_536
_BUFFERED: Final = 16
"""Messages of an answer that wait for the client."""
_SLOW: Final = 5.0
"""Seconds that other answers wait for a client that does not read its own."""
_CHECKS: Final = 8
"""Tokens that are checked at the same time."""
_CHECK_AGAIN: Final = 60.0
"""Seconds until a connected agent's token and permission are checked again."""
_ADDRESS: Final = "127.0.0.1"
HEARTBEAT: Final = 10.0
"""Seconds between pings. A connection is closed if one of them is not answered."""
REQUEST_HEADERS: Final = ("Accept", "Content-Type", "Impersonate-User")
ANSWER_HEADERS: Final = ("Content-Type", "Date", "Retry-After")
TOKEN_HEADER: Final = "X-Lockflight-Token"  # noqa: S105
"""Contains the agent's token, because an API server that forwards a request removes the header Authorization."""
ORIGIN_HEADER: Final = "X-Lockflight-Token-Origin"
"""Identifies the token in the agent's Secret. The hub stores it with each renewed token."""


def pack_message(head: dict[str, Any], body: bytes = b"") -> bytes:
    """A message."""
    return json.dumps(head).encode() + b"\n" + body


def unpack_message(message: bytes) -> tuple[dict[str, Any], bytes]:
    """The head and body of a message. Raises ValueError."""
    head, _, body = message.partition(b"\n")
    head_fields = json.loads(head)
    if not isinstance(head_fields, dict):
        msg = "the head of a message is not a JSON object"
        raise TypeError(msg)
    return head_fields, body


@dataclass(slots=True, eq=False)
class _Answer:
    """The part of an agent's answer that the client has not received yet."""

    request: web.Request
    parts: asyncio.Queue[tuple[dict[str, Any], bytes]] = field(default_factory=lambda: asyncio.Queue(_BUFFERED))
    complete: bool = False

    async def add(self, head: dict[str, Any], body: bytes) -> None:
        """Wait for the client if it is slow, but not for long, because answers to others come after this one."""
        try:
            async with asyncio.timeout(_SLOW):
                await self.parts.put((head, body))
        except TimeoutError:
            self.abort()

    def abort(self) -> None:
        """Show the client that its request has no complete answer. This also cancels the request's handler."""
        if self.request.transport is not None:
            self.request.transport.abort()


@dataclass(slots=True, eq=False)
class _Agent:
    """A connected agent, and the answers that are awaited from it."""

    socket: web.WebSocketResponse
    token: AgentToken
    numbers: itertools.count[int] = field(default_factory=lambda: itertools.count(1))
    waiting: dict[int, _Answer] = field(default_factory=dict)


async def may_connect(client: KubeClient, root: str, token: str, cluster: str) -> bool:
    """Whether a token belongs to the agent of a cluster, and the agent has the permission ``connect`` on it.

    The permission alone is not enough, because cluster administrators have it for all clusters. Raises PortError.
    """
    review = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": token}}
    path = path_of("apis", "authentication.k8s.io", "v1", "tokenreviews")
    status = (await client.write("POST", path, review)).get("status") or {}
    user = status.get("user") or {}
    if status.get("authenticated") is not True:
        return False
    if user.get("username") != f"system:serviceaccount:{root}:{agent_account(cluster)}":
        return False
    attributes = {"group": GROUP, "resource": "clusters", "verb": "connect", "namespace": root, "name": cluster}
    spec = {"user": user["username"], "groups": user.get("groups") or [], "resourceAttributes": attributes}
    return await is_allowed(client, spec)


class Tunnels:
    """Accepts agents, and offers each cluster's API server on an address of this machine that needs a token."""

    def __init__(
        self, folder: Path, may_connect: Callable[[str, str], Awaitable[bool]], *, check_again: float = _CHECK_AGAIN
    ) -> None:
        """``folder``: for private temporary files.

        ``may_connect``: whether a token belongs to the agent of a cluster. It may raise PortError.

        ``check_again``: seconds after which this is checked again for connected agents.
        """
        self._folder = folder
        self._may_connect = may_connect
        self._check_again = check_again
        self._checks = 0
        self._agents: dict[str, _Agent] = {}
        self._runners: list[web.AppRunner] = []
        self._addresses: dict[str, ClusterAccess] = {}
        self._opening = asyncio.Lock()

    async def access(self, cluster: str) -> ClusterAccess:
        """The address under which the cluster can be reached. Raises UnreachableError if its agent is not connected."""
        if cluster not in self._agents:
            msg = f"the agent of cluster {cluster} is not connected to the hub"
            raise UnreachableError(msg)
        async with self._opening:
            if cluster not in self._addresses:
                self._addresses[cluster] = await self._serve(cluster)
        return self._addresses[cluster]

    def token(self, cluster: str) -> AgentToken | None:
        """The token of the cluster's agent; None if it is not connected."""
        agent = self._agents.get(cluster)
        return agent.token if agent is not None else None

    def replace_token(self, cluster: str, old: str, new: str) -> None:
        """Check an agent by its renewed token from now on, so that it stays connected when the old one expires."""
        agent = self._agents.get(cluster)
        if agent is not None and agent.token.text == old:
            agent.token = AgentToken(new, agent.token.origin)

    async def close(self) -> None:
        """Disconnect all agents."""
        for agent in list(self._agents.values()):
            await agent.socket.close()
        for runner in self._runners:
            await runner.cleanup()

    async def accept(self, request: web.Request) -> web.StreamResponse:
        """Handle the connection of an agent until it ends."""
        cluster, token = request.match_info["cluster"], request.headers.get(TOKEN_HEADER, "")
        refusal = await self._refusal(cluster, token)
        if refusal is not None:
            return refusal
        socket = web.WebSocketResponse(timeout=1.0, heartbeat=HEARTBEAT, max_msg_size=LARGEST_ANSWER, compress=False)
        await socket.prepare(request)
        former, agent = (
            self._agents.get(cluster),
            _Agent(socket, AgentToken(token, request.headers.get(ORIGIN_HEADER, ""))),
        )
        self._agents[cluster] = agent
        log.info("the agent of a cluster has connected", cluster=cluster)
        checks = asyncio.create_task(self._keep_checking(cluster, agent))
        try:
            if former is not None:
                # The agent has restarted, and its old connection has not timed out yet.
                await former.socket.close()
            async for message in socket:
                if message.type is WSMsgType.BINARY:
                    head, body = unpack_message(message.data)
                    answer = agent.waiting.get(head.get("id", 0))
                    if answer is not None:
                        await answer.add(head, body)
        except (ValueError, TypeError) as error:
            log.warning("the agent of a cluster sent something invalid", cluster=cluster, problem=str(error))
        finally:
            checks.cancel()
            if self._agents.get(cluster) is agent:
                del self._agents[cluster]
            for answer in agent.waiting.values():
                answer.abort()
            log.info("the agent of a cluster has disconnected", cluster=cluster)
        return socket

    async def _refusal(self, cluster: str, token: str) -> web.Response | None:
        """The response to somebody who may not connect; None if they may."""
        if self._checks >= _CHECKS:
            # Anybody who reaches the port can cause these checks.
            return web.Response(status=503, text="too many agents connect at the same time\n")
        self._checks += 1
        try:
            if token and await self._may_connect(token, cluster):
                return None
        except PortError as error:
            log.warning("cannot check whether an agent may connect", cluster=cluster, problem=str(error))
            return web.Response(status=503, text="the hub cannot check the token now\n")
        finally:
            self._checks -= 1
        return web.Response(status=403, text=f"this token may not connect as the agent of cluster {cluster}\n")

    async def _keep_checking(self, cluster: str, agent: _Agent) -> None:
        """Disconnect an agent whose token has expired, or whose account or permission was removed."""
        while True:
            await asyncio.sleep(self._check_again)
            try:
                if await self._may_connect(agent.token.text, cluster):
                    continue
            except PortError:
                # The hub's API server does not answer, which is no reason to stop deployments elsewhere.
                continue
            log.warning("the agent of a cluster may no longer connect", cluster=cluster)
            await agent.socket.close()
            return

    async def _serve(self, cluster: str) -> ClusterAccess:
        # One for each cluster, so that none of them opens the way to another.
        token = secrets.token_urlsafe(32)

        async def handle(request: web.Request) -> web.StreamResponse:
            credentials = request.headers.get("Authorization", "").encode(errors="replace")
            if not secrets.compare_digest(credentials, f"Bearer {token}".encode()):
                return web.Response(status=401)
            return await self._forward(cluster, request)

        app = web.Application(client_max_size=LARGEST_REQUEST - _HEAD)
        app.router.add_route("*", "/{path:.*}", handle)
        runner = web.AppRunner(app, access_log=None, shutdown_timeout=1.0, handler_cancellation=True)
        self._runners.append(runner)
        await runner.setup()
        # Without TLS, Helm would send neither the token nor the name of the deployer.
        context, authority = await asyncio.to_thread(_certificate, self._folder)
        site = web.TCPSite(runner, _ADDRESS, 0, ssl_context=context)
        await site.start()
        port = runner.addresses[0][1]
        return ClusterAccess(f"https://{_ADDRESS}:{port}", authority, token)

    async def _forward(self, cluster: str, request: web.Request) -> web.StreamResponse:
        """Forward a request to the cluster's API server, and return its answer."""
        body = await request.read()
        answer, agent = _Answer(request), self._agents.get(cluster)
        if agent is None:
            answer.abort()
            return web.Response(status=503)
        async with _send_request(agent, answer, body):
            response: web.StreamResponse | None = None
            while True:
                head, data = await answer.parts.get()
                match head.get("kind"):
                    case "head" if response is None:
                        try:
                            response = _response(head)
                        except (KeyError, ValueError, TypeError, AttributeError) as error:
                            log.warning("a cluster sent an invalid answer", cluster=cluster, problem=str(error))
                            break
                        await response.prepare(request)
                    case "data" if response is not None:
                        await response.write(data)
                    case "end" if response is not None:
                        answer.complete = True
                        await response.write_eof()
                        return response
                    case _:
                        break
            answer.abort()
            return response or web.Response(status=502)


def _certificate(folder: Path) -> tuple[ssl.SSLContext, bytes]:
    """The TLS settings of a server on this machine, and the CA certificate for its clients."""
    with TemporaryDirectory(dir=folder) as directory:
        authority = Authority(Path(directory), "agent")
        pair = authority.server("server", (_ADDRESS,))
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        context.load_cert_chain(pair.cert, pair.key)
        return context, authority.pair.cert.read_bytes()


def _response(head: dict[str, Any]) -> web.StreamResponse:
    """The beginning of an answer. Raises an error if it is not one that an API server gives to Lockflight.

    Redirects are refused, because Helm would follow them with its credentials, to any address that the hub can reach.
    """
    status, headers = int(head["status"]), head["headers"]
    if not (200 <= status < 300 or 400 <= status < 600):
        msg = f"HTTP status {status}"
        raise ValueError(msg)
    return web.StreamResponse(
        status=status, headers={name: str(headers[name]) for name in ANSWER_HEADERS if name in headers}
    )


@asynccontextmanager
async def _send_request(agent: _Agent, answer: _Answer, body: bytes) -> AsyncIterator[None]:
    """Send a request to an agent. Cancel it if nobody waits for the rest of the answer any more."""
    number, request = next(agent.numbers), answer.request
    headers = {name: request.headers[name] for name in REQUEST_HEADERS if name in request.headers}
    head = {"id": number, "kind": "request", "method": request.method, "path": request.raw_path, "headers": headers}
    agent.waiting[number] = answer
    try:
        with suppress(ConnectionError):
            await agent.socket.send_bytes(pack_message(head, body))
        if agent.socket.closed:
            answer.abort()
        yield
    finally:
        del agent.waiting[number]
        while not answer.parts.empty():
            # The connection may be waiting for room here.
            answer.parts.get_nowait()
        if not answer.complete:
            with suppress(ConnectionError):
                await agent.socket.send_bytes(pack_message({"id": number, "kind": "cancel"}))
