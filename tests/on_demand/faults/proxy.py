"""A proxy between the operator and the API server that simulates faults of networks and nodes."""

import asyncio
import base64
import json
import re
import ssl
import threading
from collections.abc import AsyncIterator, Callable, Mapping
from dataclasses import dataclass, field
from http import HTTPStatus
from pathlib import Path
from time import monotonic
from typing import Any, Literal

import aiohttp
import yaml
from aiohttp import web
from yarl import URL

from lockflight.adapters.pki import Authority

Fate = Literal["pass", "refuse", "lose", "hold"]
"""The effect on a request: it is refused, its answer is lost, or it is not forwarded until the operator is killed."""

_CHANGES = frozenset({"POST", "PUT", "PATCH", "DELETE"})
_NO_CHANGE = re.compile(r"/(leases|events|subjectaccessreviews|selfsubjectaccessreviews|tokenreviews)(/|$)")
_STACK = re.compile(rb"faults\d{5}")
"""The names of the stacks of these tests."""
_HOP_BY_HOP = frozenset({"connection", "keep-alive", "transfer-encoding", "upgrade", "host", "content-length"})


@dataclass(frozen=True, slots=True)
class Change:
    """A write request. Leases, events, and dry runs do not count."""

    method: str
    path: str
    by_helm: bool
    """Whether Helm sent it, as the virtual deployer."""
    body: bytes = field(default=b"", repr=False)

    def __str__(self) -> str:
        resource = re.sub(r"^/apis?/(.*?/)?v[0-9][a-z0-9]*/(namespaces/[^/]+/)?", "", self.path)
        return f"{self.method} {resource}{' by Helm' if self.by_helm else ''}"

    def mentions(self, text: bytes) -> bool:
        """Whether the path or the body contains ``text``."""
        return text in self.path.encode() or text in self.body


@dataclass(slots=True)
class Weather:
    """The behavior of the proxy. Tests replace it as a whole."""

    fate: Callable[[Change], Fate] = lambda _: "pass"
    status: int = 503
    """The response to refused requests."""
    events: Callable[[int, bytes], list[bytes]] = lambda _, line: [line]
    """Replaces watch events by their number in the watch; [] drops an event."""
    cut_after: int = 0
    """Interrupt watches in the middle of the event with this number; 0: never."""
    gone_after: int = 0
    """Report an expired resource version after this many events; 0: never."""
    stale: bool = False
    """Answer reads that accept outdated data with the first answer."""


@dataclass(slots=True)
class Traffic:
    """All forwarded requests."""

    changes: list[Change] = field(default_factory=list)
    last: dict[bytes, float] = field(default_factory=dict)
    """By stack: when a request that belongs to a reconciliation last began or ended."""


class Proxy:
    """Runs in a thread of its own, so that a test that blocks does not cost the operator its Lease."""

    def __init__(self, kubeconfig: Path) -> None:
        """``kubeconfig`` is the operator's."""
        config = yaml.safe_load(kubeconfig.read_text())
        (cluster,) = config["clusters"]
        self._server = cluster["cluster"]["server"]
        authority = cluster["cluster"]["certificate-authority-data"]
        self._tls = ssl.create_default_context(cadata=base64.b64decode(authority).decode())
        self._served = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        self._config = config
        self._loop = asyncio.new_event_loop()
        self._ready = threading.Event()
        self._stopped = asyncio.Event()
        self._thread = threading.Thread(target=self._loop.run_until_complete, args=(self._run(),), name="proxy")
        self._old: dict[tuple[str, str], tuple[bytes, dict[str, str]]] = {}
        self.weather = Weather()
        self.traffic = Traffic()
        self.port = 0

    def start(self, folder: Path) -> Path:
        """Start the proxy. Returns a kubeconfig that uses it."""
        # Without TLS, Helm's Kubernetes client would not send the operator's token.
        authority = Authority(folder, "proxy-ca")
        pair = authority.server("proxy", ("127.0.0.1",))
        self._served.load_cert_chain(pair.cert, pair.key)
        self._thread.start()
        self._ready.wait()
        ca = base64.b64encode(authority.pair.cert.read_bytes()).decode()
        cluster = {"server": f"https://127.0.0.1:{self.port}", "certificate-authority-data": ca}
        clusters = [{"name": each["name"], "cluster": cluster} for each in self._config["clusters"]]
        path = folder / "through-proxy"
        path.touch(mode=0o600)
        path.write_text(yaml.safe_dump({**self._config, "clusters": clusters}))
        return path

    def stop(self) -> None:
        """Stop the proxy and end all connections."""
        self._loop.call_soon_threadsafe(self._stopped.set)
        self._thread.join()
        self._loop.close()

    async def _run(self) -> None:
        connector = aiohttp.TCPConnector(limit=0, ssl=self._tls)
        timeout = aiohttp.ClientTimeout(total=None, sock_connect=5)
        async with aiohttp.ClientSession(connector=connector, auto_decompress=False, timeout=timeout) as session:
            runner = web.ServerRunner(web.Server(lambda request: self._handle(session, request)), shutdown_timeout=0.1)
            await runner.setup()
            site = web.TCPSite(runner, "127.0.0.1", 0, ssl_context=self._served)
            await site.start()
            self.port = runner.addresses[0][1]
            self._ready.set()
            await self._stopped.wait()
            await runner.cleanup()
            remaining = asyncio.all_tasks() - {asyncio.current_task()}
            for task in remaining:
                task.cancel()
            if remaining:
                await asyncio.wait(remaining, timeout=5)

    async def _handle(self, session: aiohttp.ClientSession, request: Any) -> web.StreamResponse:
        body = await request.read()
        is_work = not _NO_CHANGE.search(request.path) and "watch" not in request.query
        stacks = {*_STACK.findall(request.path.encode()), *_STACK.findall(body)} if is_work else set()
        self.traffic.last |= dict.fromkeys(stacks, monotonic())
        try:
            return await self._answer(session, request, body)
        finally:
            self.traffic.last |= dict.fromkeys(stacks, monotonic())

    async def _answer(self, session: aiohttp.ClientSession, request: Any, body: bytes) -> web.StreamResponse:
        change = _change(request, body)
        fate: Fate = "pass"
        if change is not None:
            self.traffic.changes.append(change)
            fate = self.weather.fate(change)
        if fate == "refuse":
            return _refusal(self.weather.status)
        if fate == "hold":
            await _given_up(request)
            return _hang_up(request)
        headers = {key: value for key, value in request.headers.items() if key.lower() not in _HOP_BY_HOP}
        url = URL(f"{self._server}{request.raw_path}", encoded=True)
        try:
            async with session.request(
                request.method,
                url,
                headers=headers,
                # The API server answers a GET that names a content type with 415.
                data=body or None,
                skip_auto_headers=("Accept-Encoding", "Content-Type"),
                allow_redirects=False,
            ) as answer:
                if fate == "pass" and self.weather.stale and request.query.get("resourceVersion") == "0":
                    return await self._first_answer(request, answer)
                if fate == "pass":
                    return await self._pass_on(request, answer)
                await answer.read()
        except aiohttp.ClientError:
            # The API server is down: the operator sees what it would see without a proxy.
            return _hang_up(request)
        return _hang_up(request)

    async def _first_answer(self, request: Any, answer: aiohttp.ClientResponse) -> web.StreamResponse:
        headers = {key: value for key, value in answer.headers.items() if key.lower() not in _HOP_BY_HOP}
        key = (request.raw_path, request.headers.get("Accept", ""))
        body, headers = self._old.setdefault(key, (await answer.read(), headers))
        return web.Response(status=answer.status, headers=headers, body=body)

    async def _pass_on(self, request: Any, answer: aiohttp.ClientResponse) -> web.StreamResponse:
        headers = {key: value for key, value in answer.headers.items() if key.lower() not in _HOP_BY_HOP}
        response = web.StreamResponse(status=answer.status, headers=headers)
        length = answer.headers.get("Content-Length")
        if length is not None:
            response.content_length = int(length)
        await response.prepare(request)
        # Helm waits in vain if it misses an event, with or without Lockflight.
        by_helm = "Impersonate-User" in request.headers
        watched = request.query.get("watch") in ("true", "1") and answer.status == 200 and not by_helm
        pieces = self._events(answer) if watched else answer.content.iter_any()
        try:
            async for piece in pieces:
                await response.write(piece)
        except _CutError:
            return _hang_up(request)
        await response.write_eof()
        return response

    async def _events(self, answer: aiohttp.ClientResponse) -> AsyncIterator[bytes]:
        """The lines of a watch, with faults."""
        rest, number = b"", 0
        async for piece in answer.content.iter_any():
            *lines, rest = (rest + piece).split(b"\n")
            for line in lines:
                number += 1
                weather = self.weather
                if weather.gone_after and number > weather.gone_after:
                    yield _GONE
                    return
                if weather.cut_after and number >= weather.cut_after:
                    yield line[: len(line) // 2]
                    raise _CutError
                for event in weather.events(number, line):
                    yield event + b"\n"


class _CutError(Exception):
    """End the connection here."""


def _change(request: Any, body: bytes) -> Change | None:
    if request.method not in _CHANGES or "dryRun" in request.query or _NO_CHANGE.search(request.path):
        return None
    return Change(request.method, request.path, "Impersonate-User" in request.headers, body)


async def _given_up(request: Any) -> None:
    """Return when the operator has closed the connection, at the latest because it was killed."""
    while request.transport is not None and not request.transport.is_closing():  # noqa: ASYNC110 - there is no event
        await asyncio.sleep(0.05)


def _hang_up(request: Any) -> web.StreamResponse:
    """End the connection without an answer."""
    if request.transport is not None:
        request.transport.abort()
    return web.Response()


def _refusal(status: int) -> web.Response:
    """Answer that the server is busy, with a time to retry."""
    reasons: Mapping[int, str] = {
        409: "Conflict",
        429: "TooManyRequests",
        500: "InternalError",
        503: "ServiceUnavailable",
    }
    said = {
        "kind": "Status",
        "apiVersion": "v1",
        "status": "Failure",
        "message": f"a test says {HTTPStatus(status).phrase}",
        "reason": reasons[status],
        "code": status,
    }
    headers = {"Retry-After": "1"} if status in (429, 503) else {}
    return web.json_response(said, status=status, headers=headers)


_GONE = (
    json.dumps(
        {
            "type": "ERROR",
            "object": {
                "kind": "Status",
                "apiVersion": "v1",
                "status": "Failure",
                "message": "too old resource version",
                "reason": "Expired",
                "code": 410,
            },
        }
    ).encode()
    + b"\n"
)
