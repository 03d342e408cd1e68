"""Asking registries for digests: tokens, redirects, and what must not be contacted."""

import base64
import hashlib
import json
import socket
from collections.abc import AsyncIterator, Awaitable, Callable
from datetime import timedelta
from pathlib import Path

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from lockflight.adapters.images import ImageRegistries
from lockflight.ports.charts import ImageError
from tests.fakes import FakeClock
from tests.registry_clients import registry_client

DIGEST = "sha256:" + "a" * 64
METADATA = "169.254.169.254"
BASIC = "Basic " + base64.b64encode(b"ci:secret").decode()


class Registry:
    """Responds like ``answer``, and records all requests."""

    def __init__(self) -> None:
        self.requests: list[web.Request] = []
        self.answer: Callable[[web.Request], Awaitable[web.StreamResponse]] = self.plain

    async def plain(self, request: web.Request) -> web.StreamResponse:
        return web.Response(headers={"Docker-Content-Digest": DIGEST})

    async def handle(self, request: web.Request) -> web.StreamResponse:
        self.requests.append(request)
        return await self.answer(request)


@pytest.fixture
def registry() -> Registry:
    return Registry()


@pytest.fixture
async def host(registry: Registry) -> AsyncIterator[str]:
    app = web.Application()
    app.router.add_route("*", "/{path:.*}", registry.handle)
    server = TestServer(app)
    await server.start_server()
    yield f"{server.host}:{server.port}"
    await server.close()


@pytest.fixture
def clock() -> FakeClock:
    return FakeClock()


@pytest.fixture
def images(host: str, tmp_path: Path, clock: FakeClock) -> ImageRegistries:
    (tmp_path / "config.json").write_text(json.dumps({"auths": {host: {"auth": BASIC.removeprefix("Basic ")}}}))
    mirrors = {"docker.io": f"{host}/hub"}
    return ImageRegistries(clock, registry_client(clock, tmp_path / "config.json", [host]), mirrors)


async def test_the_digest_of_the_index_is_added_to_the_name(
    images: ImageRegistries, registry: Registry, host: str
) -> None:
    assert await images.resolve(f"{host}/team/app:1.0") == f"{host}/team/app:1.0@{DIGEST}"
    (request,) = registry.requests
    assert (request.method, request.path) == ("HEAD", "/v2/team/app/manifests/1.0")
    assert request.headers["Accept"].startswith("application/vnd.oci.image.index.v1+json")


async def test_many_releases_ask_once_a_minute(
    images: ImageRegistries, registry: Registry, host: str, clock: FakeClock
) -> None:
    for _ in range(3):
        await images.resolve(f"{host}/app:1.0")
    assert len(registry.requests) == 1
    clock.advance(timedelta(seconds=61))
    await images.resolve(f"{host}/app:1.0")
    assert len(registry.requests) == 2


async def test_pods_get_their_images_from_the_mirror(images: ImageRegistries, registry: Registry, host: str) -> None:
    assert await images.resolve("nginx:1.27") == f"{host}/hub/library/nginx:1.27@{DIGEST}"
    assert registry.requests[0].path == "/v2/hub/library/nginx/manifests/1.27"
    by_digest = f"nginx@sha256:{'b' * 64}"
    assert images.needs_resolving(by_digest)
    assert await images.resolve(by_digest) == f"{host}/hub/library/nginx@sha256:{'b' * 64}"
    assert len(registry.requests) == 1


async def test_a_registry_without_the_header_is_asked_for_the_manifest(
    images: ImageRegistries, registry: Registry, host: str
) -> None:
    async def answer(_: web.Request) -> web.StreamResponse:
        return web.Response(body=b"{}")

    registry.answer = answer
    assert (await images.resolve(f"{host}/app:1")).endswith(hashlib.sha256(b"{}").hexdigest())


async def test_the_credentials_of_charts_buy_a_token(images: ImageRegistries, registry: Registry, host: str) -> None:
    async def answer(request: web.Request) -> web.StreamResponse:
        if request.path == "/token":
            assert request.headers["Authorization"] == BASIC
            assert request.query["scope"] == "repository:app:pull"
            return web.json_response({"token": "t"})
        if request.headers.get("Authorization") != "Bearer t":
            challenge = f'Bearer realm="http://{host}/token",service="here",scope="repository:app:pull"'
            return web.Response(status=401, headers={"WWW-Authenticate": challenge})
        return await registry.plain(request)

    registry.answer = answer
    assert await images.resolve(f"{host}/app:1") == f"{host}/app:1@{DIGEST}"


@pytest.mark.parametrize(
    ("status", "said"),
    [(404, "does not exist: push it"), (403, "registryCredentials.secretName"), (500, "settings.imageMirrors")],
)
async def test_a_refusal_says_what_to_do(
    images: ImageRegistries, registry: Registry, host: str, status: int, said: str
) -> None:
    async def answer(_: web.Request) -> web.StreamResponse:
        return web.Response(status=status, text="internal details")

    registry.answer = answer
    with pytest.raises(ImageError, match=said) as problem:
        await images.resolve(f"{host}/app:1")
    assert "internal details" not in str(problem.value)


async def test_a_failing_registry_is_not_contacted_again_for_a_while(
    images: ImageRegistries, registry: Registry, host: str, clock: FakeClock
) -> None:
    async def answer(_: web.Request) -> web.StreamResponse:
        return web.Response(status=503)

    registry.answer = answer
    for name in ("a", "b"):
        with pytest.raises(ImageError):
            await images.resolve(f"{host}/{name}:1")
    assert len(registry.requests) == 1
    registry.answer = registry.plain
    clock.advance(timedelta(seconds=31))
    assert await images.resolve(f"{host}/b:1") == f"{host}/b:1@{DIGEST}"


@pytest.fixture
def connections(monkeypatch: pytest.MonkeyPatch, host: str) -> list[str]:
    """Where the client tried to connect, besides the test's registry. These sockets are never connected.

    No name server is asked either: names that are not listed have the address that clouds use for metadata.
    """
    attempted: list[str] = []
    connect = socket.socket.connect

    def only_to_registry(sock: socket.socket, address: tuple[str, int]) -> None:
        target = f"{address[0]}:{address[1]}"
        if target != host:
            attempted.append(target)
            raise ConnectionRefusedError
        connect(sock, address)

    def look_up(name: str, port: int, **_: int) -> list[tuple[object, ...]]:
        address = {"localhost": "127.0.0.1", "registry.example": "203.0.113.1"}.get(name, METADATA)
        return [(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", (address, port))]

    monkeypatch.setattr(socket.socket, "connect", only_to_registry)
    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    return attempted


async def test_an_ordinary_registry_is_contacted(images: ImageRegistries, connections: list[str]) -> None:
    """Without this, the next two tests could pass because the fixture sees nothing."""
    with pytest.raises(ImageError, match="cannot be reached"):
        await images.resolve("registry.example/app:1")
    assert connections == ["203.0.113.1:443"]


@pytest.mark.parametrize("image", [f"{METADATA}/app:1", "metadata.example/app:1", "127.0.0.1:1/a:1", "localhost:1/a:1"])
async def test_addresses_that_no_registry_has_are_not_contacted(
    images: ImageRegistries, connections: list[str], image: str
) -> None:
    with pytest.raises(ImageError, match="cannot be reached"):
        await images.resolve(image)
    assert connections == []


@pytest.mark.parametrize(
    "place", [f"https://{METADATA}/x", "https://metadata.example/x", "http://registry.example/x", "file:///etc/passwd"]
)
@pytest.mark.parametrize("by", ["redirect", "challenge"])
async def test_a_registry_cannot_send_the_operator_elsewhere(
    images: ImageRegistries, registry: Registry, host: str, connections: list[str], place: str, by: str
) -> None:
    async def answer(_: web.Request) -> web.StreamResponse:
        if by == "redirect":
            return web.Response(status=307, headers={"Location": place})
        return web.Response(status=401, headers={"WWW-Authenticate": f'Bearer realm="{place}"'})

    registry.answer = answer
    with pytest.raises(ImageError, match="cannot be reached"):
        await images.resolve(f"{host}/app:1")
    assert len(registry.requests) == 1
    assert connections == []


async def test_an_invalid_image_name_is_refused(images: ImageRegistries) -> None:
    with pytest.raises(ImageError, match="not the name of an image"):
        await images.resolve("registry.example/../app:1")
