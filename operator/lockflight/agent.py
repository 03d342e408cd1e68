"""The agent of a target cluster: ``python -m lockflight.agent``.

It connects to the hub and passes the hub's requests on to its own API server, with its own credentials. So the hub
needs no credentials for this cluster, and nothing has to be reachable from outside.
"""

import asyncio
import signal
import sys
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Annotated, Any, Final, Literal

import aiohttp
import structlog
from pydantic import Field, ValidationError
from pydantic_settings import BaseSettings, SettingsConfigDict
from yarl import URL

from lockflight.adapters import network
from lockflight.adapters.api_client import KubeClient
from lockflight.adapters.cluster_tokens import read_stored
from lockflight.adapters.kube_middleware import KubeMiddleware
from lockflight.adapters.tunnel import (
    ANSWER_HEADERS,
    HEARTBEAT,
    LARGEST_ANSWER,
    LARGEST_REQUEST,
    ORIGIN_HEADER,
    REQUEST_HEADERS,
    TOKEN_HEADER,
    pack_message,
    unpack_message,
)
from lockflight.handlers.watch import explain
from lockflight.logs import configure_logging
from lockflight.memory import files
from lockflight.policy.targets.clusters.tokens import AGENT_KEY, origin_of, token_in_force
from lockflight.ports.errors import PortError

log = structlog.get_logger()

_PAUSE: Final = 5.0
_PAUSE_AFTER_STANDBY: Final = 1.0
_READ_TIMEOUT: Final = 3600.0
"""Watches are silent for a long time."""


class AgentSettings(BaseSettings):
    """Settings of the agent, from environment variables."""

    model_config = SettingsConfigDict(env_prefix="LOCKFLIGHT_AGENT_", frozen=True, env_ignore_empty=True)

    cluster: Annotated[str, Field(pattern=r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$", max_length=40)]
    """Name of this cluster on the hub."""

    hub_url: Annotated[str, Field(pattern=r"^(https://\S+|http://(127\.0\.0\.1|localhost)(:\d+)?/?)$")]
    """Address of the operator on the hub. Needs TLS unless it is on this machine, because it receives the token."""

    hub_token_file: Path
    """File with the token of this agent's service account on the hub. Read for every connection."""

    hub_ca_file: Path | None = None
    """File with the CA certificates of the hub. None, or an empty file: the system's and the CA bundle."""

    root_namespace: str = "lockflight-system"
    """Namespace of the agent, with the Secret in which the hub stores renewed tokens."""

    log_level: Literal["debug", "info", "warning", "error"] = "info"
    """Minimum level of log messages."""


def local_url(host: str, path: str) -> URL:
    """The URL of a request to the local API server. ``path`` is already quoted.

    Raises ValueError if the path would lead to another server, which would then receive this cluster's credentials.
    """
    if not path.startswith("/"):
        msg = f"{path!r} is not a path"
        raise ValueError(msg)
    return URL(f"{host}{path}", encoded=True)


class Agent:
    """Carries requests from the hub to the local API server."""

    def __init__(
        self,
        settings: AgentSettings,
        server: str,
        session: aiohttp.ClientSession,
        stored_token: Callable[[], Awaitable[str]] | None,
    ) -> None:
        """``server`` is the URL of the local API server, and ``session`` adds the credentials for it.

        ``stored_token`` reads the renewed token that the hub has stored. It may raise PortError.
        """
        self._stored_token = stored_token
        self._stored = ""
        self._settings = settings
        self._server = server
        self._local = session
        self._running: dict[int, asyncio.Task[None]] = {}

    async def connect_forever(self) -> None:
        """Connect to the hub, and again whenever the connection ends."""
        while True:
            try:
                await self._connect()
                log.warning("the hub has closed the connection")
            except (aiohttp.ClientError, OSError, TimeoutError) as error:
                if getattr(error, "status", None) == HTTPStatus.MISDIRECTED_REQUEST:
                    log.debug("the operator that answered is not the leader")
                    await asyncio.sleep(_PAUSE_AFTER_STANDBY)
                    continue
                log.warning("cannot connect to the hub", hub=self._settings.hub_url, problem=self._explain(error))
            except (KeyError, TypeError, ValueError) as error:
                log.warning("the hub sent something invalid", problem=repr(error))
            await asyncio.sleep(_PAUSE)

    def _explain(self, error: Exception) -> str:
        url = self._settings.hub_url
        if isinstance(error, aiohttp.WSServerHandshakeError):
            content_type = error.headers.get("Content-Type", "") if error.headers else ""
            if page := network.explain_answer(url, error.status, content_type):
                return page
            if error.status in (401, 403):
                return (
                    f"the hub refuses the token (HTTP {error.status}): check that clusters.agents there has this "
                    f"cluster, and replace the agent's Secret: lockflight clusters agent {self._settings.cluster}"
                )
        add_ca = "correct ca.crt in the agent's Secret, or leave it empty and add the CA to the chart value caBundle"
        return network.explain(error, url, add_ca=add_ca) or str(error) or "no answer"

    async def _connect(self) -> None:
        settings = self._settings
        configured = await asyncio.to_thread(files.read_key, settings.hub_token_file)
        if self._stored_token is not None:
            try:
                self._stored = await self._stored_token() or self._stored
            except PortError as error:
                log.warning("cannot read the renewed token", problem=str(error))
        origin = origin_of(configured)
        token = token_in_force(configured, origin, self._stored, datetime.now(UTC))
        headers = {"Authorization": f"Bearer {token}", TOKEN_HEADER: token, ORIGIN_HEADER: origin}
        authority = await asyncio.to_thread(settings.hub_ca_file.read_bytes) if settings.hub_ca_file else b""
        context = network.new_tls_context(authority)
        url = f"{settings.hub_url.rstrip('/')}/clusters/{settings.cluster}/agent"
        async with (
            network.session(context=context) as hub,
            hub.ws_connect(url, headers=headers, heartbeat=HEARTBEAT, max_msg_size=LARGEST_REQUEST) as socket,
        ):
            log.info("connected to the hub", hub=settings.hub_url, cluster=settings.cluster)
            try:
                async for message in socket:
                    if message.type is aiohttp.WSMsgType.BINARY:
                        self._handle(socket, *unpack_message(message.data))
            finally:
                for task in list(self._running.values()):
                    task.cancel()

    def _handle(self, socket: aiohttp.ClientWebSocketResponse, head: Mapping[str, Any], body: bytes) -> None:
        number = int(head["id"])
        if head["kind"] == "cancel":
            task = self._running.get(number)
            if task is not None:
                task.cancel()
            return
        task = self._running[number] = asyncio.create_task(self._pass_on(socket, number, head, body))
        task.add_done_callback(lambda _: self._running.pop(number, None))

    async def _pass_on(
        self, socket: aiohttp.ClientWebSocketResponse, number: int, head: Mapping[str, Any], body: bytes
    ) -> None:
        """Send one request to the local API server, and its answer to the hub."""
        headers = {name: str(head["headers"][name]) for name in REQUEST_HEADERS if name in head["headers"]}
        end = "end"
        try:
            url = local_url(self._server, str(head["path"]))
            async with self._local.request(
                head["method"], url, data=body or None, headers=headers, allow_redirects=False
            ) as answer:
                kept = {name: answer.headers[name] for name in ANSWER_HEADERS if name in answer.headers}
                first = {"id": number, "kind": "head", "status": answer.status, "headers": kept}
                await socket.send_bytes(pack_message(first))
                async for chunk in answer.content.iter_chunked(LARGEST_ANSWER // 2):
                    await socket.send_bytes(pack_message({"id": number, "kind": "data"}, chunk))
        except (aiohttp.ClientError, OSError, TimeoutError, ValueError) as error:
            log.warning("a request to the API server of this cluster failed", problem=str(error) or "no answer")
            end = "lost"
        with suppress(ConnectionError):
            await socket.send_bytes(pack_message({"id": number, "kind": end}))


async def _run(settings: AgentSettings) -> None:
    login = await KubeMiddleware.of_service()
    server, tls = login.credentials.context.server, login.credentials.proof().tls
    timeout = aiohttp.ClientTimeout(total=None, sock_connect=10, sock_read=_READ_TIMEOUT)
    async with network.session(context=tls, limit=0, timeout=timeout, middlewares=(login,)) as session:
        client = KubeClient(login)
        stored_token = partial(read_stored, client, settings.root_namespace, AGENT_KEY)
        work = asyncio.create_task(Agent(settings, server, session, stored_token).connect_forever())
        for number in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().add_signal_handler(number, work.cancel)
        with suppress(asyncio.CancelledError):
            await work
        await client.close()


def main() -> int:
    """Run until stopped. Exit codes: 0 after a signal, 1 without credentials, 2 for invalid settings."""
    try:
        settings = AgentSettings()
    except ValidationError as error:
        print(f"invalid settings (LOCKFLIGHT_AGENT_…): {explain(error)}", file=sys.stderr)
        return 2
    configure_logging(settings.log_level)
    try:
        asyncio.run(_run(settings))
    except PortError as error:
        log.error("cannot start", problem=str(error))
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
