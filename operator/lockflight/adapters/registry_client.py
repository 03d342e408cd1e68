"""HTTP requests to registries and chart repositories: logins, redirects, rate limits, and what to say about errors."""

import asyncio
import ipaddress
import json
import re
from collections.abc import AsyncIterator, Collection, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace
from datetime import datetime
from http import HTTPStatus
from typing import Final

import aiohttp
from yarl import URL

from lockflight.adapters import network, outside
from lockflight.adapters.answers import DEFAULT_PAUSE, Answer, Service, explain_page, rate_limit
from lockflight.adapters.logins import Login, Logins
from lockflight.policy.plans.images import DOCKER_HUB
from lockflight.policy.plans.registries import normal_host
from lockflight.ports.errors import BusyError, PortError, UnreachableError
from lockflight.ports.operator import Clock

REFUSALS: Final = (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN)
MAX_MANIFEST_BYTES: Final = 4 * 1_048_576
_MAX_TOKEN_BYTES: Final = 65_536
_MAX_REQUESTS: Final = 10
_ADVICE: Final = "allow the operator to connect to it (networkPolicy.egressPorts, proxy.url)"
_REDIRECTS: Final = frozenset({301, 302, 303, 307, 308})
_PARAMETER: Final = re.compile(r'([a-zA-Z]+)="([^"]*)"')
_MANIFESTS: Final = ", ".join(
    # Indexes first: their digest stands for the image on every platform.
    (
        "application/vnd.oci.image.index.v1+json",
        "application/vnd.docker.distribution.manifest.list.v2+json",
        "application/vnd.oci.image.manifest.v1+json",
        "application/vnd.docker.distribution.manifest.v2+json",
    )
)


class PageError(PortError):
    """A web page came instead of the registry's answer."""

    def __init__(self, message: str | None, status: int) -> None:
        super().__init__(message)
        self.status = status


class RegistryClient:
    """The client that charts and images share, so that they share tokens, and both wait for a rate limit."""

    def __init__(self, clock: Clock, logins: Logins, plain_http: Collection[str]) -> None:
        """``plain_http``: the hosts (host:port) without TLS."""
        self.logins = logins
        self.plain_http = frozenset(plain_http)
        self._clock = clock
        self._limited: dict[str, tuple[datetime, BusyError]] = {}

    def registry_url(self, host: str) -> URL:
        """Where a registry's API is. Raises ValueError."""
        scheme = "http" if host in self.plain_http else "https"
        return URL(f"{scheme}://{f'registry-1.{DOCKER_HUB}' if host == DOCKER_HUB else host}/v2/")

    def check_rate_limit(self, host: str) -> None:
        """Raise BusyError while the pause lasts that a host has asked for."""
        now = self._clock.now()
        self._limited = {key: limit for key, limit in self._limited.items() if now < limit[0]}
        if limit := self._limited.get(normal_host(host)):
            raise limit[1].with_traceback(None)

    def pause(self, host: str, limit: BusyError) -> BusyError:
        """Leave a host alone for as long as ``limit`` says. Returns the error with advice."""
        error = BusyError(
            f"{limit}; if this recurs, use a mirror, or a login with a higher limit in registryCredentials",
            limit.retry_after,
        )
        self._limited[normal_host(host)] = (self._clock.now() + (limit.retry_after or DEFAULT_PAUSE), error)
        return error

    @asynccontextmanager
    async def connect(
        self, host: str, login: Login, seconds: float, *, any_address: bool = False
    ) -> AsyncIterator[RegistryConnection]:
        """For requests to one host, which may take ``seconds`` together. Raises PortError, also for the block.

        With ``any_address``, the host may be on loopback, and without TLS, as it may for Helm. Redirects never may.
        """
        self.check_rate_limit(host)
        service, connection = Service(host, seconds, MAX_MANIFEST_BYTES, _ADVICE), None
        try:
            trusted = self.plain_http | {host} if any_address else self.plain_http
            proxies = [URL(proxy) for name, proxy in network.proxy_environment().items() if name != "NO_PROXY"]
            names = {url.host or "" for url in (*proxies, *(URL(f"//{each}") for each in trusted))}
            async with (
                asyncio.timeout(seconds),
                service.session(
                    resolver=outside.Resolver(lambda name, ip: None if name in names else _check_address(ip)),
                    # A digest is that of the bytes as they are stored.
                    auto_decompress=False,
                    headers={"Accept-Encoding": "identity"},
                ) as session,
            ):
                connection = RegistryConnection(service, session, self.logins, login, trusted)
                yield connection
        except BusyError as error:
            raise self.pause(host, error) from None
        except (aiohttp.ClientError, OSError, ValueError) as error:
            # A broken connection ends the whole block, which could take a PortError for the refusal of one request.
            service, url = connection.last_request if connection else (service, "")
            raise service.no_answer(error, url) from None


class RegistryConnection:
    """Requests that start at one host. No other host gets its login, except the token service that it names itself.

    A body that is longer than the limit of its request is cut off.
    """

    def __init__(
        self, service: Service, session: aiohttp.ClientSession, logins: Logins, login: Login, trusted: Collection[str]
    ) -> None:
        self._service = service
        self.last_request = service, ""
        self._session = session
        self._logins = logins
        self._login = login
        self._trusted = {normal_host(host).removesuffix(":80") for host in trusted}
        self._push: Mapping[str, str] = {}
        """The header with which the registry last let it upload."""
        self._pull: dict[tuple[URL, str], Mapping[str, str]] = {}
        """By registry and repository: the header with which it last let it read."""

    async def download(self, url: URL, limit: int, *, origin: URL) -> Answer:
        """A file of the chart repository at ``origin``. These send no challenge: they expect the login at once."""
        for _ in range(_MAX_REQUESTS):
            headers = self._login.headers if _origin(url) == _origin(origin) else {}
            answer = await self._send("GET", url, limit, headers)
            if (target := _redirect(url, answer)) is None:
                return answer
            url = target
        msg = "too many redirects"
        raise ValueError(msg)

    async def ask_registry(
        self, method: str, api: URL, repository: str, what: str, limit: int = MAX_MANIFEST_BYTES
    ) -> Answer:
        """Ask for ``what``, such as manifests/1.0. Follows redirects, and logs in where asked."""
        url = first_url = URL(f"{api}{repository}/{what}")
        token, has_logged_in = self._pull.get((api, repository), {}), False
        for _ in range(_MAX_REQUESTS):
            answer = await self._send(method, url, limit, {"Accept": _MANIFESTS, **token})
            challenge = answer.headers.get("WWW-Authenticate", "")
            if (target := _redirect(url, answer)) is not None:
                url, token, has_logged_in = target, {}, False
            elif answer.status == HTTPStatus.UNAUTHORIZED and challenge and not has_logged_in:
                login = self._login
                if _origin(url) != _origin(api):
                    login = (await self._logins.stored()).for_registry(_authority(url), repository, any_port=True)
                token, has_logged_in = await self._log_in(url, challenge, login, repository), True
                if not token:
                    return answer
                if url == first_url:
                    self._pull[api, repository] = token
            elif answer.status == HTTPStatus.NOT_FOUND and answer.is_page:
                # A registry says this in JSON.
                raise PageError(network.explain_answer(str(url), answer.status, "text/html"), answer.status)
            else:
                return answer
        msg = "too many redirects"
        raise ValueError(msg)

    async def write_registry(
        self, method: str, url: URL, content: bytes, media_type: str, *, api: URL, repository: str
    ) -> Answer:
        """Upload ``content``. Only the registry at ``api`` gets the login, and redirects are not followed."""
        is_registry, headers = _origin(url) == _origin(api), {"Content-Type": media_type}
        answer = await self._send(
            method, url, _MAX_TOKEN_BYTES, {**headers, **(self._push if is_registry else {})}, content
        )
        challenge = answer.headers.get("WWW-Authenticate", "")
        if answer.status != HTTPStatus.UNAUTHORIZED or not challenge or not is_registry:
            return answer
        self._push = await self._log_in(url, challenge, self._login, repository, "pull,push")
        return (
            await self._send(method, url, _MAX_TOKEN_BYTES, {**headers, **self._push}, content)
            if self._push
            else answer
        )

    async def _log_in(
        self, url: URL, challenge: str, login: Login, repository: str, actions: str = "pull"
    ) -> Mapping[str, str]:
        """The header that answers ``challenge``; empty if there is none."""
        kind, _, parameters_text = challenge.partition(" ")
        if kind.lower() == "basic":
            return login.headers
        parameters = {key.lower(): value for key, value in _PARAMETER.findall(parameters_text)}
        if kind.lower() != "bearer" or "realm" not in parameters:
            return {}
        if login.access_token:
            return {"Authorization": f"Bearer {login.access_token}"}
        realm = url.join(URL(parameters["realm"]))
        query = {key: parameters[key] for key in ("service", "scope") if key in parameters}
        query.setdefault("scope", f"repository:{repository}:{actions}")
        if login.refresh_token:
            form = {"grant_type": "refresh_token", "client_id": "lockflight", "refresh_token": login.refresh_token}
            answer = await self._send("POST", realm, _MAX_TOKEN_BYTES, {}, form | query)
        else:
            answer = await self._send("GET", realm.update_query(query), _MAX_TOKEN_BYTES, login.headers)
        if answer.status != HTTPStatus.OK:
            return {}
        tokens = json.loads(answer.body)
        token = tokens.get("token") or tokens.get("access_token") if isinstance(tokens, dict) else None
        return {"Authorization": f"Bearer {token}"} if isinstance(token, str) else {}

    async def _send(
        self,
        method: str,
        url: URL,
        limit: int,
        headers: Mapping[str, str],
        data: Mapping[str, str] | bytes | None = None,
    ) -> Answer:
        """One request. Raises PortError for a rate limit, a server error, and the page of a proxy."""
        host = self._service.name
        is_other = url.host != host.partition(":")[0] and host != DOCKER_HUB
        name = f"{url.host}, to which {host} refers," if is_other else host
        service = replace(self._service, name=name, max_bytes=limit)
        self.last_request = service, str(url)
        self._check(url)
        answer = await service.exchange(self._session, method, url, headers=headers, data=data)
        if answer.status == HTTPStatus.TOO_MANY_REQUESTS:
            raise rate_limit(_authority(url), answer.headers.get("Retry-After"))
        if answer.status not in _REDIRECTS and (page := explain_page(str(url), answer.status, answer.body)):
            raise PageError(page, answer.status)
        if answer.status >= HTTPStatus.INTERNAL_SERVER_ERROR:
            raise answer.error()
        return answer

    def _check(self, url: URL) -> None:
        """Raise ValueError or OSError for an address to which no server may send the operator."""
        if url.host is None or url.scheme not in ("http", "https"):
            msg = "not an HTTP address"
            raise ValueError(msg)
        if _authority(url) in self._trusted:
            return
        if url.scheme != "https":
            msg = f"{_authority(url)} cannot be reached without TLS, unless settings.plainHttpRegistries names it"
            raise UnreachableError(msg)
        _check_address(url.host)


def _authority(url: URL) -> str:
    """The host, with its port unless that is the usual one."""
    return url.host_port_subcomponent or ""


def _origin(url: URL) -> tuple[str, str | None, int | None]:
    return url.scheme, url.host, url.port


def _redirect(url: URL, answer: Answer) -> URL | None:
    location = answer.headers.get("Location") if answer.status in _REDIRECTS else None
    # As it is written, because it may be signed.
    return url.join(URL(location.replace(" ", "%20"), encoded=True)) if location else None


def _check_address(host: str) -> None:
    """Raise OSError for an address that no registry can have, such as the operator's own pod or the metadata service.

    Private ones are allowed: company registries use them.
    """
    try:
        address = ipaddress.ip_address(host.partition("%")[0])
    except ValueError:
        return
    if address.is_loopback or address.is_link_local or address.is_unspecified or address.is_multicast:
        msg = "an address that no registry can have"
        raise OSError(msg)
