"""JSON requests to a Kubernetes API server with credentials, timeouts, retries for reads, and errors of the ports."""

import asyncio
import itertools
import random
import ssl
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager, closing, suppress
from contextvars import ContextVar
from copy import copy
from dataclasses import dataclass
from datetime import datetime
from email.utils import parsedate_to_datetime
from functools import partial
from typing import Any, Final, Protocol
from urllib.parse import quote, urlencode
from weakref import WeakSet

import aiohttp

from lockflight.adapters import network
from lockflight.adapters.kube_middleware import KubeMiddleware
from lockflight.api.common import GROUP, VERSION
from lockflight.api.kinds import Kind
from lockflight.api.schema import at, read_json
from lockflight.policy.plans.values.file import write_values_file
from lockflight.policy.targets.clusters.api_answers import NO_ANSWER, Failure, Meaning, pause_before_retry, read_failure
from lockflight.policy.targets.clusters.paging import Paging
from lockflight.ports.errors import (
    ConflictError,
    GoneError,
    NotPermittedError,
    PortError,
    RefusedError,
    UnreachableError,
)

# The library's packages import all that they contain, and through their logins requests and google-auth: 12 MiB.
_mode, _filter = sys.get_lazy_imports(), sys.get_lazy_imports_filter()
sys.set_lazy_imports_filter(lambda importer, *_: importer in ("kubernetes", "kubernetes.aio"))
sys.set_lazy_imports("all")
try:
    from kubernetes.aio.client import ApiClient, Configuration
finally:
    sys.set_lazy_imports(_mode)
    sys.set_lazy_imports_filter(_filter)

MERGE_PATCH = "application/merge-patch+json"
APPLY_PATCH: Final = "application/apply-patch+yaml"
_JSON = "application/json"
_LONG_LIST_SECONDS = 60.0
"""As long as the API server allows."""
_ITEMS_PER_TURN = 20
"""Otherwise, each request of a deployment would wait until a whole page has been processed."""
_CHUNK = 16_384
LARGEST_OF_OTHERS: Final = 64 * 1_048_576
"""Bytes of an answer of a target cluster. A compromised one could otherwise use up the memory of the operator."""
_MAX_PARTS: Final = 2_000_000
"""Objects and lists in such an answer. In memory, empty ones are much larger than their text."""
_CONNECTIONS = 100
_CORRECT_CA: Final = (
    "correct certificate-authority-data in the kubeconfig; if a proxy inspects TLS, add the host to proxy.noProxy"
)


class AlreadyExistsError(ConflictError):
    """An object with this name already exists."""


class NotServedError(UnreachableError):
    """The API server does not serve the kind in this version."""


class SchemaMismatchError(UnreachableError):
    """Server-side apply cannot read the object, which the API server reports as an error of its own."""


class InvalidError(RefusedError):
    """The API server found the object invalid."""

    def __init__(self, message: str, fields: Mapping[str, str]) -> None:
        super().__init__(message)
        self.fields = fields


class UnauthenticatedError(UnreachableError):
    """The server does not accept the credentials, or no longer."""


class _BusyError(UnreachableError):
    """The server is busy or has failed, and may have said when to retry."""

    def __init__(self, message: str, failure: Failure) -> None:
        super().__init__(message)
        self.failure = failure


class _SilenceError(UnreachableError):
    """The server has sent nothing in time."""


def path_of(*parts: str) -> str:
    """A URL path with all parts quoted."""
    return "/" + "/".join(quote(part, safe="") for part in parts)


def lease_path(namespace: str, *name: str) -> str:
    """The path of a namespace's Leases, or of one of them."""
    return path_of("apis", "coordination.k8s.io", "v1", "namespaces", namespace, "leases", *name)


def object_path(kind: Kind, namespace: str | None, *rest: str) -> str:
    """The path of Lockflight's objects of a kind, in all namespaces for None. ``rest``: a name, and a subresource."""
    scope = ("namespaces", namespace) if namespace is not None else ()
    return path_of("apis", GROUP, VERSION, *scope, kind.plural, *rest)


Parser = Callable[[bytes], dict[str, Any]]


def parse_answer(text: bytes) -> dict[str, Any]:
    """The object in an answer of the API server. Raises UnreachableError if that is not JSON."""
    try:
        obj = read_json(text)
    except ValueError as error:
        msg = "the response of the API server is not JSON"
        raise UnreachableError(msg) from error
    return obj if isinstance(obj, dict) else {}


async def _refuse_redirects(request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
    """Middleware for aiohttp. The API server of a compromised cluster could redirect to any server that Lockflight can
    reach."""
    response = await send(request)
    if 300 <= response.status < 400:
        response.close()
        msg = "it redirects to another address, which is not followed"
        raise aiohttp.ClientError(msg)
    return response


@dataclass(frozen=True, slots=True, repr=False)
class DirectAccess:
    """What another HTTP library needs to send a request like a KubeClient."""

    server: str
    server_name: str | None
    headers: Mapping[str, str]
    new_tls_context: Callable[[], ssl.SSLContext]


class _Closable(Protocol):
    def close(self) -> None: ...


_ReadObserver = Callable[["KubeClient", str, str, Mapping[str, str], Mapping[str, Any] | None], None]
READ_OBSERVER: Final[ContextVar[_ReadObserver | None]] = ContextVar("read observer", default=None)
"""Is told of each impersonated request: client, user, path, query, and answer, which is empty if the object does not
exist, and None for a write and after any other failure."""


class KubeClient:
    """A client for one API server with one set of credentials. Close it after use."""

    def __init__(
        self,
        login: KubeMiddleware,
        *,
        timeout: float = 15.0,
        server: str = "the API server",
        max_bytes: int | None = None,
        user_agent: str = "lockflight",
    ) -> None:
        """``timeout``: maximum time in seconds for a request and its response. ``server``: its name in messages.
        ``max_bytes`` of an answer are accepted."""
        self._login, self._api = login, _api_client(login, user_agent)
        self._timeout = timeout
        self._server = server
        self._token: str | None = None
        """Another user's, which replaces the credentials of the login."""
        self._max_bytes = max_bytes
        self._for_watches: ApiClient | None = None
        self.other_connections: WeakSet[_Closable] = WeakSet()
        """Those that were made with ``direct_access``. They are closed together with its own."""

    def with_token(self, token: str) -> KubeClient:
        """A client for the same server with the credentials of another user, sharing its connections.

        Raises ValueError if this client has a certificate, which the server would recognize instead of the token.
        """
        if self._login.credentials.proof().certificate:
            msg = "a client with a certificate cannot act with the token of another user"
            raise ValueError(msg)
        other = copy(self)
        other._token, other._for_watches, other.other_connections = token, None, WeakSet()  # noqa: SLF001
        return other

    @classmethod
    async def connect(
        cls,
        kubeconfig: str | None = None,
        *,
        timeout: float = 15.0,
        server: str = "the API server",
        max_bytes: int | None = None,
    ) -> KubeClient:
        """Connect with a kubeconfig file, ``KUBECONFIG`` or the pod's service account, in this order.

        Raises PortError if none of them can be read.
        """
        return cls(await KubeMiddleware.of_service(kubeconfig), timeout=timeout, server=server, max_bytes=max_bytes)

    async def log_in_again(self, kubeconfig: str) -> None:
        """Use the credentials in this file from now on. Requests in progress fail with UnreachableError."""
        self._login = await KubeMiddleware.of_service(kubeconfig)
        before, self._api = self._api, _api_client(self._login, self._api.user_agent)
        await self._close(before)

    def replace_token(self, token: str) -> None:
        """Use this token instead of the kubeconfig's from now on. Requests in progress continue."""
        self._login.credentials.replace_token(token)

    async def close(self) -> None:
        """Close all connections."""
        await self._close(self._api)

    async def _close(self, api: ApiClient) -> None:
        for connection in self.other_connections:
            connection.close()
        for_watches, self._for_watches = self._for_watches, None
        for each in filter(None, (api, for_watches)):
            await each.close()  # type: ignore[no-untyped-call]

    async def get(
        self,
        path: str,
        query: Mapping[str, str] | None = None,
        *,
        accept: str = _JSON,
        impersonate: str | None = None,
        parse: Parser = parse_answer,
    ) -> dict[str, Any]:
        """Read an object. Retries if the server is busy or does not answer. Raises PortError."""

        async def read() -> dict[str, Any]:
            return parse(await self._send("GET", path, query=query, accept=accept, impersonate=impersonate))

        answer = None
        try:
            answer = await self._with_retries("GET", read)
        except GoneError:
            answer = {}
            raise
        finally:
            if impersonate is not None and (observe := READ_OBSERVER.get()) is not None:
                observe(self, impersonate, path, query or {}, answer)
        return answer

    async def direct_access(self) -> DirectAccess | None:
        """None unless it reaches the server by HTTPS, without a proxy. Raises PortError."""
        credentials = self._login.credentials
        if credentials.proxy or self._token or not credentials.context.server.startswith("https:"):
            return None
        proof, headers = await self._login.proof(), {"User-Agent": self._api.user_agent}
        if proof.authorization:
            headers["Authorization"] = proof.authorization
        context, new_tls_context = credentials.context, partial(credentials.new_tls_context, proof.certificate)
        return DirectAccess(context.server, context.server_name or None, headers, new_tls_context)

    async def get_unparsed(self, path: str, *, accept: str) -> bytes:
        """Like ``get``, but the text of the answer. Raises PortError."""
        return await self._with_retries("GET", partial(self._send, "GET", path, accept=accept))

    async def _with_retries[T](self, method: str, send: Callable[[], Awaitable[T]]) -> T:
        for attempt in itertools.count(1):
            try:
                return await send()
            except UnreachableError as error:
                failure = error.failure if isinstance(error, _BusyError) else NO_ANSWER
                pause = pause_before_retry(failure, method, attempt, is_patient=True)
                if pause is None or (self._token is not None and isinstance(error, UnauthenticatedError)):
                    raise
                await asyncio.sleep(pause * random.uniform(1.0, 1.5))  # noqa: S311
        raise AssertionError

    async def all_items(
        self, path: str, query: Mapping[str, str] | None = None, *, accept: str = _JSON
    ) -> AsyncIterator[dict[str, Any]]:
        """Every item of a list, read in pages. Raises PortError."""
        async for page in self.pages(path, query, accept=accept):
            for number, item in enumerate(items_of(page), 1):
                if number % _ITEMS_PER_TURN == 0:
                    await asyncio.sleep(0)
                yield item

    async def pages(
        self,
        path: str,
        query: Mapping[str, str] | None = None,
        *,
        accept: str = _JSON,
        impersonate: str | None = None,
        parse: Parser = parse_answer,
    ) -> AsyncIterator[dict[str, Any]]:
        """The pages of a list. Raises PortError."""
        paging = Paging(path, query or {}, UnreachableError)
        while paging.query is not None:
            try:
                answer = await self.get(path, paging.query, accept=accept, impersonate=impersonate, parse=parse)
                page = paging.take(answer)
            except _BusyError as error:
                if error.failure.meaning is not Meaning.EXPIRED:
                    raise
                paging.resume(error.failure.continue_token)
            else:
                if page is not None:
                    yield page

    async def write(
        self,
        method: str,
        path: str,
        body: Mapping[str, Any] | Sequence[Any],
        *,
        query: Mapping[str, str] | None = None,
        content_type: str = _JSON,
        impersonate: str | None = None,
    ) -> dict[str, Any]:
        """Send a POST, PUT or PATCH once. Retries only if the server did not accept the request. Raises PortError."""
        if impersonate is not None and (observe := READ_OBSERVER.get()) is not None:
            # The answer to a dry run also depends on webhooks.
            observe(self, impersonate, path, {}, None)
        send = partial(
            self._send, method, path, query=query, body=body, content_type=content_type, impersonate=impersonate
        )
        return parse_answer(await self._with_retries(method, send))

    async def version(self) -> tuple[str, datetime]:
        """Its version, and the time on its clock in whole seconds, without retries. Raises PortError."""
        async with self._response("GET", "/version", {}, self._timeout) as response:
            text = await self._body(response, "GET /version")
        try:
            return str(parse_answer(text)["gitVersion"]), parsedate_to_datetime(response.headers["Date"])
        except (KeyError, ValueError) as error:
            msg = f"{self._server} does not answer like a Kubernetes API server"
            raise UnreachableError(msg) from error

    async def text(
        self, path: str, query: Mapping[str, str], *, limit: int, seconds: float, impersonate: str | None = None
    ) -> bytes:
        """The first ``limit`` bytes of a response that is not JSON, without retries, within ``seconds``. Raises
        PortError.

        The rest of the response is not read.
        """
        target, received = f"{path}?{urlencode(query)}", bytearray()
        async with self._response("GET", target, {"Accept": "*/*", **_as(impersonate)}, seconds) as response:
            while len(received) < limit and (chunk := await response.content.read(_CHUNK)):
                received += chunk
        self._raise_if_failed(response, bytes(received), f"GET {path}")
        return bytes(received[:limit])

    async def events(self, path: str, query: Mapping[str, str], *, silence: float) -> AsyncIterator[Mapping[str, Any]]:
        """The events of a watch, until it ends or is silent for ``silence`` seconds. Raises PortError.

        Watches have connections of their own, so no request waits for one to end. The caller limits their number.
        """
        target, incomplete = f"{path}?{urlencode(query)}", list[bytes]()
        with suppress(_SilenceError):
            async with self._response("GET", target, {}, silence, is_watch=True) as response:
                if read_failure(response.status, response.headers, b""):
                    await self._body(response, f"GET {path}")
                async for chunk in response.content.iter_chunked(_CHUNK):
                    *lines, last_line = chunk.split(b"\n")
                    for line in lines:
                        event = b"".join((*incomplete, line))
                        self._check(event)
                        yield parse_answer(event)
                        incomplete.clear()
                    incomplete.append(last_line)
                    self._check_size(sum(map(len, incomplete)))

    async def _send(  # noqa: PLR0913
        self,
        method: str,
        path: str,
        *,
        query: Mapping[str, str] | None = None,
        body: Mapping[str, Any] | Sequence[Any] | None = None,
        content_type: str = _JSON,
        accept: str = _JSON,
        impersonate: str | None = None,
    ) -> bytes:
        target = f"{path}?{urlencode(query)}" if query else path
        seconds = max(self._timeout, _LONG_LIST_SECONDS if _is_of_long_list(target) else 0)
        payload: object = dict(body) if isinstance(body, Mapping) else body
        if content_type == APPLY_PATCH and isinstance(body, Mapping):
            # The server reads it as YAML, and refuses emoji as JSON escapes them. Without the charset, the library
            # would encode the bytes again.
            payload, content_type = write_values_file(body), f"{APPLY_PATCH}; charset=utf-8"
        headers = {"Accept": accept, "Content-Type": content_type, **_as(impersonate)}
        async with self._response(method, target, headers, seconds, payload) as response:
            return await self._body(response, f"{method} {path}")

    @asynccontextmanager
    async def _response(
        self,
        method: str,
        target: str,
        headers: Mapping[str, str],
        seconds: float,
        payload: object = None,
        *,
        is_watch: bool = False,
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        """Sends one request. Raises PortError, also if the connection fails while the block reads the response.

        The request and the block have ``seconds`` together. A watch has them for each of its silences.
        """
        headers = {"Accept": _JSON, "Content-Type": _JSON, **headers}
        if self._token is None:
            # Before the time for the request begins, because a person may have to log in.
            await self._login.proof()
        else:
            headers["Authorization"] = f"Bearer {self._token}"
        api, timeout = self._api, aiohttp.ClientTimeout(total=seconds)
        if is_watch:
            api = self._for_watches = self._for_watches or _with_own_connections(api)
            timeout = aiohttp.ClientTimeout(total=None, sock_connect=self._timeout, sock_read=seconds)
        try:
            # The body is plain JSON already, so the library does not have to convert it.
            verb, url, sent, _, _ = await api.param_serialize(method, target, header_params=headers)
            # What has not been read ends with its connection.
            with closing((await api.call_api(verb, url, sent, payload, _request_timeout=timeout)).response) as response:
                yield response
        except TimeoutError as error:
            msg = f"{self._server} did not answer {method} {target} within {seconds:g} s"
            raise _SilenceError(msg) from error
        except (aiohttp.ClientError, OSError) as error:
            add_ca = _CORRECT_CA if api.configuration.ca_cert_data else network.ADD_CA
            cause = network.explain(error, api.configuration.host, add_ca=add_ca)
            msg = f"cannot connect to {self._server}: {cause or error}"
            raise UnreachableError(msg) from error

    async def _body(self, response: aiohttp.ClientResponse, request: str) -> bytes:
        """The whole answer. Raises PortError if it is too large, or if the request has failed."""
        if self._max_bytes is None:
            text = await response.read()
        else:
            received = bytearray()
            async for chunk in response.content.iter_chunked(_CHUNK):
                received += chunk
                self._check_size(len(received))
            self._check(text := bytes(received))
        self._raise_if_failed(response, text, request)
        return text

    def _raise_if_failed(self, response: aiohttp.ClientResponse, text: bytes, request: str) -> None:
        status = response.status
        if (failure := read_failure(status, response.headers, text)) is None:
            return
        if failure.meaning is Meaning.INTERCEPTED:
            cause = network.explain_answer(self._api.configuration.host, status, "html" if failure.is_page else "")
            raise UnreachableError(
                cause or f"a proxy answered {request} with HTTP {status}: check its address and login"
            )
        raise _error(failure, status, request)

    def _check_size(self, size: int) -> None:
        if self._max_bytes is not None and size > self._max_bytes:
            msg = f"the answer of {self._server} is too large"
            raise UnreachableError(msg)

    def _check(self, text: bytes) -> None:
        """Raises UnreachableError if the text would be too large in memory."""
        if self._max_bytes is not None and text.count(b"{") + text.count(b"[") > _MAX_PARTS:
            msg = f"the answer of {self._server} is too large: it has more than {_MAX_PARTS} objects and lists"
            raise UnreachableError(msg)


def _as(user: str | None) -> Mapping[str, str]:
    return {} if user is None else {"Impersonate-User": user}


def _api_client(login: KubeMiddleware, user_agent: str) -> ApiClient:
    """The library's client. The middleware gives each request its credentials, its CAs, and its proxy."""
    credentials = login.credentials
    configuration = Configuration(host=credentials.context.server, connection_pool_maxsize=_CONNECTIONS)
    if credentials.authority.strip() and credentials.context.is_verified:
        # Otherwise, the library would load all CAs of the system for each cluster.
        configuration.ca_cert_data = network.read_certificates(credentials.authority, "the CA")
    middlewares = (_refuse_redirects, login, *((network.through_proxy,) if credentials.proxy else ()))
    # With trust_env, aiohttp would read ~/.netrc and the proxy settings again for every request.
    configuration.client_session_kwargs = {"trust_env": False, "middlewares": middlewares}
    api = ApiClient(configuration)
    api.user_agent = user_agent
    return api


def _with_own_connections(api: ApiClient) -> ApiClient:
    """A client with the same settings, and any number of connections."""
    other = copy(api)
    rest = other.rest_client = copy(api.rest_client)
    rest.pool_manager, rest.retry_client, rest.maxsize = None, None, 0
    return other


def _error(failure: Failure, status: int, request: str) -> PortError:
    message = failure.message or f"{request}: HTTP {status}"
    if failure.is_page:
        message = f"{request}: {message} came instead of the answer of the API server"
    match failure.meaning:
        case Meaning.NOT_FOUND:
            return GoneError(message)
        case Meaning.NOT_SERVED:
            return NotServedError(f"{request}: the API server does not know this kind: install the CRDs")
        case Meaning.ALREADY_EXISTS:
            return AlreadyExistsError(message)
        case Meaning.CONFLICT:
            return ConflictError(message)
        case Meaning.INVALID:
            return InvalidError(message, dict(failure.invalid_fields))
        case Meaning.FORBIDDEN:
            return NotPermittedError(message)
        case Meaning.REFUSED:
            return RefusedError(message)
        case Meaning.UNAUTHENTICATED:
            return UnauthenticatedError(f"the API server refuses the credentials of Lockflight: {message}")
        case Meaning.SCHEMA_MISMATCH:
            return SchemaMismatchError(message)
    return _BusyError(message, failure)


def _is_of_long_list(target: str) -> bool:
    """Whether the request needs a longer timeout: a later page of a list, or audit records by label."""
    path, _, query = target.partition("?")
    return "continue=" in query or (path.endswith("/auditrecords") and "labelSelector=" in query)


def items_of(answer: Mapping[str, Any]) -> Sequence[dict[str, Any]]:
    """The items of a list response."""
    items = answer.get("items")
    return items if isinstance(items, list) else []


async def is_allowed(client: KubeClient, spec: Mapping[str, Any]) -> bool:
    """The answer to a SubjectAccessReview with this spec. Raises PortError."""
    review = {"apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview", "spec": spec}
    answer = await client.write("POST", path_of("apis", "authorization.k8s.io", "v1", "subjectaccessreviews"), review)
    return at(answer, "status", "allowed") is True
