"""Implements the MetricsServers port with Prometheus' HTTP API, which Thanos, Mimir, and VictoriaMetrics have, too.

Only instant queries are used: query frontends move the times of a range query to multiples of its step.
"""

import asyncio
import ssl
import time
from datetime import datetime
from http import HTTPStatus
from pathlib import Path
from typing import Final
from urllib.parse import quote, urlencode

import aiohttp
from yarl import URL

from lockflight.adapters import network
from lockflight.adapters.answers import Service, TooLargeError, bounded_pause, explain_page
from lockflight.adapters.clock import SystemClock
from lockflight.adapters.kubeconfig_files import SERVICE_ACCOUNT
from lockflight.adapters.prometheus_answers import QueryAnswer
from lockflight.adapters.prometheus_logins import MetricsLogins, Request
from lockflight.api.common import parse_duration
from lockflight.memory.places import Places
from lockflight.policy.promotions.analysis.servers import MetricsLogin, MetricsServer
from lockflight.ports.errors import RefusedError, UnreachableError
from lockflight.ports.operator import Clock

MAX_ANSWER_BYTES: Final = 262_144
TIMEOUT_SECONDS: Final = 15.0
_MAX_QUERIES: Final = 80
"""To one server. With the reserve, they are as many as its session has connections."""
_ADVICE: Final = "have the platform team check its url"
_EXACT_ANSWER: Final = {"partial_response": "false", "deny_partial_response": "1", "nocache": "1"}
"""Thanos and VictoriaMetrics would otherwise leave out the stores that do not answer. Without ``nocache``,
VictoriaMetrics also answers about an earlier time than a recent one that was asked for."""
_HEADERS: Final = {"Cache-Control": "no-store", "X-Read-Consistency": "strong"}
"""Query frontends bypass their caches, and Mimir waits for the samples that it has accepted but not yet ingested."""


class PrometheusServers:
    """Keeps one HTTP session for each server."""

    def __init__(
        self,
        credentials: Path,
        timeout: float = TIMEOUT_SECONDS,
        clock: Clock | None = None,
        service_account: Path = SERVICE_ACCOUNT,
    ) -> None:
        """``credentials`` has a folder for each Secret. It is read for every request, so that it can be rotated."""
        self._timeout = timeout
        self._logins = MetricsLogins(credentials, service_account, clock or SystemClock())
        self._sessions: dict[MetricsServer, tuple[tuple[bytes, ...], aiohttp.ClientSession]] = {}
        self._places: dict[MetricsServer, Places] = {}
        self._paused_until: dict[MetricsServer, float] = {}
        self._strict: set[str] = set()
        """The URLs of the servers that refuse parameters which they do not know."""

    async def close(self) -> None:
        """Close all connections."""
        while self._sessions:
            await self._sessions.popitem()[1][1].close()

    async def query(self, server: MetricsServer, query: str, at: datetime) -> tuple[float, ...]:
        """See ports.MetricsServers."""
        if time.monotonic() < self._paused_until.get(server.entry, 0):
            raise _rate_limited(server)
        answer = await self._send(server, self._request(server, query, at))
        if answer.refuses_parameter:
            self._strict.add(server.url)
            answer = await self._send(server, self._request(server, query, at))
        if answer.status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN):
            raise self._logins.refused(server, answer.status)
        return answer.values()

    def _request(self, server: MetricsServer, query: str, at: datetime) -> Request:
        parameters = {"query": query, "time": f"{at.timestamp():.3f}", "timeout": f"{self._timeout:g}"}
        if server.login not in (MetricsLogin.AZURE, MetricsLogin.GOOGLE) and server.url not in self._strict:
            parameters |= _EXACT_ANSWER
            if server.lookback is not None:
                # The second is VictoriaMetrics' name for it.
                seconds = f"{parse_duration(server.lookback).total_seconds():.0f}s"
                parameters |= {"lookback_delta": seconds, "max_lookback": seconds}
        url = f"{server.url}/api/v1/query"
        if not server.by_namespace:
            return Request("POST", url, urlencode(parameters).encode())
        # OpenShift reads the namespace from the URL, and would demand the right to create for a POST.
        return Request("GET", f"{url}?{urlencode(parameters | {'namespace': server.namespace}, quote_via=quote)}", b"")

    async def _send(self, server: MetricsServer, request: Request) -> QueryAnswer:
        who, secret = f"metrics server {server.name}", self._logins.read_secret(server)
        service = Service(who, self._timeout, MAX_ANSWER_BYTES, _ADVICE, _where_the_ca_belongs(server))
        login = await self._logins.login(server, secret, request)
        headers = {**_HEADERS, **login.headers}
        if server.tenant:
            headers |= {"X-Scope-OrgID": server.tenant, "THANOS-TENANT": server.tenant}
        if request.body:
            headers["Content-Type"] = "application/x-www-form-urlencoded"
        try:
            session = await self._session(service, server.entry, secret)
            url = URL(request.url, encoded=request.url.isascii())
            places = self._places.setdefault(server.entry, Places(_MAX_QUERIES * 3 // 4, size=_MAX_QUERIES, reserve=20))
            async with asyncio.timeout(self._timeout), places.taken():
                answer = await service.ask(session, request.method, url, data=request.body or None, headers=headers)
            page = explain_page(server.url, answer.status, answer.body)
        except (OSError, ValueError) as error:
            raise service.no_answer(error, server.url) from None
        except TooLargeError as error:
            msg = f"{error}: combine the series of the query with sum() or max()"
            raise RefusedError(msg) from None
        if answer.status == HTTPStatus.TOO_MANY_REQUESTS:
            self._paused_until[server.entry] = time.monotonic() + bounded_pause(answer.retry_after).total_seconds()
            raise _rate_limited(server)
        if page:
            msg = f"{who}: {page}"
            raise UnreachableError(msg)
        return QueryAnswer(answer, login.secrets)

    async def _session(
        self, service: Service, server: MetricsServer, secret: dict[str, bytes]
    ) -> aiohttp.ClientSession:
        """The session of a server; a new one if its certificates have changed. Raises OSError."""
        authority, certificate, key = (secret.get(key, b"") for key in ("ca.crt", "tls.crt", "tls.key"))
        certificates = (authority, certificate, key, network.added_certificates().encode())
        before = self._sessions.get(server)
        if before is not None and before[0] == certificates:
            return before[1]
        context = network.new_tls_context(authority) if authority or certificate else None
        if context is not None and certificate:
            try:
                network.load_certificate(context, certificate, key)
            except ssl.SSLError, OSError:
                msg = (
                    f"the keys tls.crt and tls.key of the Secret {server.secret_name} are not a certificate and its key"
                )
                raise network.NetworkError(msg) from None
        session = service.session(context=context)
        self._sessions[server] = certificates, session
        if before is not None:
            await before[1].close()
        return session


def _rate_limited(server: MetricsServer) -> UnreachableError:
    return UnreachableError(f"metrics server {server.name} returned status 429: its rate limit is reached")


def _where_the_ca_belongs(server: MetricsServer) -> str:
    if server.login is MetricsLogin.OPENSHIFT:
        return "with login OpenShift, its url has to name a Service of this cluster, not a route"
    return "put its CA into key ca.crt of its Secret"
