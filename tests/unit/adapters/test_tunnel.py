"""An agent connects to the hub, and the hub's requests reach the API server next to the agent."""

import asyncio
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import aiohttp
import pytest
from aiohttp import web
from pydantic import ValidationError
from yarl import URL

from lockflight.adapters import tunnel
from lockflight.adapters.tunnel import LARGEST_ANSWER, LARGEST_REQUEST, Tunnels, may_connect, pack_message
from lockflight.agent import Agent, AgentSettings, local_url
from lockflight.policy.targets.clusters.kubeconfig import ClusterAccess
from lockflight.ports.errors import UnreachableError
from tests.waiting import until

TOKEN = "token-of-the-agent"


async def _serve(app: web.Application) -> tuple[web.AppRunner, str]:
    runner = web.AppRunner(app, shutdown_timeout=0.1, handler_cancellation=True)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    host, port = runner.addresses[0][:2]
    return runner, f"http://{host}:{port}"


def _client(access: ClusterAccess) -> aiohttp.ClientSession:
    """A client of the hub with the credentials for a cluster."""
    connector = aiohttp.TCPConnector(ssl=ssl.create_default_context(cadata=access.authority.decode()))
    headers = {"Authorization": f"Bearer {access.token}"}
    return aiohttp.ClientSession(headers=headers, connector=connector, timeout=aiohttp.ClientTimeout(30))


class Place:
    """A hub, an agent, and the API server next to it."""

    def __init__(self, folder: Path) -> None:
        self.tunnels = Tunnels(folder, self._may_connect, check_again=0.02)
        self.allowed = True
        self.hub_answers = True
        self.seen: list[web.Request] = []
        self.events = asyncio.Queue[bytes]()
        self.watches = 0
        self.large_ended = asyncio.Event()
        self._folder = folder
        self.agent: asyncio.Task[None] | None = None

    async def _may_connect(self, token: str, cluster: str) -> bool:
        if not self.hub_answers:
            msg = "the API server does not answer"
            raise UnreachableError(msg)
        return self.allowed and token == TOKEN and cluster in {"prod", "test"}

    async def open(self) -> None:
        hub, local = web.Application(), web.Application(client_max_size=LARGEST_REQUEST)
        hub.router.add_get("/clusters/{cluster}/agent", self.tunnels.accept)
        local.router.add_get("/watch", self._watch)
        local.router.add_get("/large", self._large)
        local.router.add_route("*", "/{path:.*}", self._answer)
        self.hub, self.hub_url = await _serve(hub)
        self.local, self.local_url = await _serve(local)

    async def start_agent(self, cluster: str = "prod") -> None:
        (self._folder / "token").write_text(TOKEN + "\n")
        settings = AgentSettings(cluster=cluster, hub_url=self.hub_url, hub_token_file=self._folder / "token")
        self.session = aiohttp.ClientSession(headers={"Authorization": "Bearer own-token"})
        self.agent = asyncio.create_task(
            Agent(settings, self.local_url, self.session, stored_token=None).connect_forever()
        )

    async def stop_agent(self) -> None:
        if self.agent is not None:
            self.agent.cancel()
            with suppress(asyncio.CancelledError):
                await self.agent
            await self.session.close()
            self.agent = None

    async def access(self) -> ClusterAccess:
        """Wait until the agent is connected."""
        found: list[ClusterAccess] = []

        async def ask() -> None:
            while not found:
                with suppress(UnreachableError):
                    found.append(await self.tunnels.access("prod"))
                await asyncio.sleep(0.01)

        await asyncio.wait_for(ask(), 30)
        return found[0]

    async def disconnected(self) -> None:
        """Wait until the agent is disconnected."""
        with suppress(UnreachableError):
            async with asyncio.timeout(30):
                while True:
                    await self.tunnels.access("prod")
                    await asyncio.sleep(0.01)

    async def close(self) -> None:
        await self.stop_agent()
        await self.tunnels.close()
        await self.hub.cleanup()
        await self.local.cleanup()

    async def _answer(self, request: web.Request) -> web.Response:
        self.seen.append(request)
        body = await request.read()
        return web.Response(status=409 if request.method == "POST" else 200, body=body or b"x" * 300_000)

    async def _large(self, request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse()
        await response.prepare(request)
        try:
            for _ in range(64):
                await response.write(bytes(1_048_576))
        finally:
            self.large_ended.set()
        return response

    async def _watch(self, request: web.Request) -> web.StreamResponse:
        self.watches += 1
        response = web.StreamResponse()
        await response.prepare(request)
        try:
            while True:
                await response.write(await self.events.get())
        finally:
            self.watches -= 1


@pytest.fixture
async def place(tmp_path: Path) -> AsyncIterator[Place]:
    made = Place(tmp_path)
    await made.open()
    yield made
    await made.close()


async def test_requests_reach_the_api_server_with_the_agents_credentials(place: Place) -> None:
    await place.start_agent()
    access = await place.access()
    async with _client(access) as hub:
        hub.headers.update({"Impersonate-User": "lockflight:deployer:x", "Cookie": "no"})
        async with hub.get(URL(f"{access.server}/api/v1/pods?labelSelector=a%2Fb", encoded=True)) as answer:
            assert (answer.status, len(await answer.read())) == (200, 300_000)
        async with hub.post(f"{access.server}/api/v1/pods", data=b'{"a": 1}') as answer:
            assert (answer.status, await answer.read()) == (409, b'{"a": 1}')
    first = place.seen[0]
    assert first.raw_path == "/api/v1/pods?labelSelector=a%2Fb"
    assert first.headers["Authorization"] == "Bearer own-token"
    assert first.headers["Impersonate-User"] == "lockflight:deployer:x"
    assert "Cookie" not in first.headers


async def test_a_watch_is_streamed_and_ends_with_its_client(place: Place) -> None:
    await place.start_agent()
    access = await place.access()
    async with _client(access) as hub:
        async with hub.get(f"{access.server}/watch") as answer:
            for event in (b"one\n", b"two\n"):
                place.events.put_nowait(event)
                assert await answer.content.readline() == event
            assert place.watches == 1
            answer.close()
        await until(lambda: place.watches == 0)


async def test_a_lost_agent_ends_its_requests_and_comes_back(place: Place) -> None:
    await place.start_agent()
    access = await place.access()
    async with _client(access) as hub:
        async with hub.get(f"{access.server}/watch") as answer:
            await place.stop_agent()
            with pytest.raises(aiohttp.ClientError):
                await answer.read()
        with pytest.raises(aiohttp.ClientError):
            await hub.get(f"{access.server}/version")
        with pytest.raises(UnreachableError, match="the agent of cluster prod is not connected"):
            await place.tunnels.access("prod")
        await place.start_agent()
        assert await place.access() == access
        async with hub.get(f"{access.server}/version") as answer:
            assert answer.status == 200


async def test_nobody_else_on_the_machine_can_use_the_connection(place: Place) -> None:
    await place.start_agent()
    access = await place.access()
    async with _client(replace(access, token="guess")) as other, other.get(f"{access.server}/api/v1/secrets") as answer:
        assert answer.status == 401
    assert place.seen == []


@asynccontextmanager
async def _malicious(place: Place, *answers: bytes) -> AsyncIterator[ClusterAccess]:
    """An agent with a valid token that gives these answers to the first request."""
    headers = {"X-Lockflight-Token": TOKEN}
    async with (
        aiohttp.ClientSession(headers=headers) as session,
        session.ws_connect(f"{place.hub_url}/clusters/prod/agent") as socket,
    ):

        async def answer() -> None:
            await socket.receive()
            for message in answers:
                await socket.send_bytes(message)
            await socket.receive()

        task = asyncio.create_task(answer())
        yield await place.access()
        task.cancel()


async def _ask(access: ClusterAccess, method: str = "GET") -> tuple[int, dict[str, str], bytes]:
    async with (
        _client(access) as hub,
        hub.request(method, f"{access.server}/version") as answer,
    ):
        return answer.status, dict(answer.headers), await answer.read()


@pytest.mark.parametrize(
    "head",
    [
        {"kind": "head", "status": 307, "headers": {"Location": "http://127.0.0.1:1/"}},
        {"kind": "head", "status": 101, "headers": {}},
        {"kind": "head", "status": "many", "headers": {}},
        {"kind": "head", "status": 200, "headers": None},
        {"kind": "head"},
        {"kind": "data"},
        {"kind": "end"},
        {"kind": []},
    ],
    ids=str,
)
async def test_a_malicious_agent_cannot_redirect_the_hub_or_confuse_it(place: Place, head: dict[str, Any]) -> None:
    async with _malicious(place, pack_message({"id": 1, **head})) as access:
        with pytest.raises(aiohttp.ClientError):
            # The client would repeat a GET.
            await _ask(access, "POST")


async def test_only_known_headers_come_from_an_agent(place: Place) -> None:
    head = {"id": 1, "kind": "head", "status": 200, "headers": {"Set-Cookie": "a=b", "Content-Type": "a/b"}}
    async with _malicious(place, pack_message(head), pack_message({"id": 1, "kind": "end"})) as access:
        status, headers, _ = await _ask(access)
    assert (status, headers["Content-Type"], "Set-Cookie" in headers) == (200, "a/b", False)


@pytest.mark.parametrize("message", [bytes(LARGEST_ANSWER + 1), b"no JSON", b"[]", b'{"id": []}'], ids=len)
async def test_an_agent_that_sends_something_invalid_is_disconnected(place: Place, message: bytes) -> None:
    async with _malicious(place, message) as access:
        with pytest.raises(aiohttp.ClientError):
            await _ask(access)
        with pytest.raises(UnreachableError):
            await place.tunnels.access("prod")


async def test_a_client_that_does_not_read_cannot_hold_up_others(place: Place, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tunnel, "_SLOW", 0.05)
    await place.start_agent()
    access = await place.access()
    async with (
        _client(access) as slow,
        slow.get(f"{access.server}/large") as answer,
    ):
        async with asyncio.timeout(30):
            await place.large_ended.wait()
        assert (await _ask(access))[0] == 200
        with pytest.raises(aiohttp.ClientError):
            await answer.read()


async def test_a_request_that_no_api_server_accepts_does_not_disconnect_the_agent(place: Place) -> None:
    await place.start_agent()
    access = await place.access()
    async with _client(access) as hub:
        async with hub.post(f"{access.server}/api", data=bytes(LARGEST_REQUEST)) as answer:
            assert answer.status == 413
        async with hub.post(f"{access.server}/api", data=bytes(3 * 1_048_576)) as answer:
            assert answer.status == 409


async def test_an_agent_whose_permission_ends_is_disconnected(place: Place) -> None:
    await place.start_agent()
    access = await place.access()
    place.hub_answers = False
    await asyncio.sleep(0.1)
    assert (await _ask(access))[0] == 200, "the hub's API server does not answer: no reason to disconnect"

    place.hub_answers, place.allowed = True, False
    await place.disconnected()


async def test_the_token_for_one_cluster_does_not_open_another(place: Place) -> None:
    await place.start_agent()
    prod = await place.access()
    headers = {"X-Lockflight-Token": TOKEN}
    async with (
        aiohttp.ClientSession(headers=headers) as session,
        session.ws_connect(f"{place.hub_url}/clusters/test/agent"),
    ):
        test = await place.tunnels.access("test")
    assert (await _ask(replace(prod, token=test.token)))[0] == 401
    assert place.seen == []


@pytest.mark.parametrize("path", ["@attacker.example/api", ".attacker.example/", "http://attacker.example/", ""])
def test_the_hub_cannot_make_the_agent_send_its_credentials_elsewhere(path: str) -> None:
    with pytest.raises(ValueError, match="is not a path"):
        local_url("https://10.0.0.1", path)


@pytest.mark.parametrize("url", ["http://hub.example", "http://localhost:80@hub.example", "ftp://hub.example"])
def test_the_agents_token_is_not_sent_without_encryption(url: str) -> None:
    with pytest.raises(ValidationError):
        AgentSettings(cluster="prod", hub_url=url, hub_token_file=Path("token"))


class _Hub:
    """The hub's API server: knows one token, and allows everything."""

    def __init__(self, username: str, *, authenticated: bool = True, allowed: bool = True) -> None:
        self._statuses = {
            "TokenReview": {"authenticated": authenticated, "user": {"username": username}},
            "SubjectAccessReview": {"allowed": allowed},
        }

    async def write(self, _: str, __: str, body: dict[str, Any]) -> dict[str, Any]:
        return {"status": self._statuses[body["kind"]]}


@pytest.mark.parametrize(
    ("hub", "expected"),
    [
        (_Hub("system:serviceaccount:lockflight-system:lockflight-agent-prod"), True),
        (_Hub("system:serviceaccount:lockflight-system:lockflight-agent-prod", allowed=False), False),
        (_Hub("system:serviceaccount:lockflight-system:lockflight-agent-prod", authenticated=False), False),
        (_Hub("system:serviceaccount:lockflight-system:lockflight-agent-test"), False),
        (_Hub("system:serviceaccount:payments:lockflight-agent-prod"), False),
        (_Hub("cluster-admin"), False),
    ],
)
async def test_only_the_agent_of_a_cluster_may_connect(hub: Any, expected: bool) -> None:
    assert await may_connect(hub, "lockflight-system", "token", "prod") is expected


async def test_the_agent_of_one_cluster_cannot_connect_as_another(place: Place) -> None:
    headers = {"X-Lockflight-Token": TOKEN}
    async with aiohttp.ClientSession(headers=headers) as thief:
        for cluster, status in (("uat", 403), ("prod", 101)):
            with suppress(aiohttp.WSServerHandshakeError) as refused:
                async with thief.ws_connect(f"{place.hub_url}/clusters/{cluster}/agent") as socket:
                    assert (status, socket.closed) == (101, False)
                    continue
            assert status == 403, refused
    with pytest.raises(UnreachableError):
        await place.tunnels.access("uat")
