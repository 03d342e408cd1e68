"""What is refused in another cluster, and when a failure of Helm there counts as a lost connection."""

import asyncio
from collections.abc import AsyncIterator, Callable
from datetime import timedelta
from pathlib import Path
from typing import Any, cast

import pytest
from aiohttp import web

from lockflight.adapters.clusters import Connections, server_name
from lockflight.adapters.helm import HelmCli
from lockflight.adapters.kube import KubeCluster
from lockflight.adapters.routing import AnyHelm, AnyTarget
from lockflight.adapters.tunnel import Tunnels
from lockflight.policy.targets.clusters.kubeconfig import ClusterAccess
from lockflight.ports.errors import NotLeaderError, PortError, UnreachableError
from lockflight.ports.helm import HelmOutcome, HelmResult
from tests.contenders import HandClock
from tests.fakes.lease_server import LeaseServer
from tests.kubeconfigs import certificates
from tests.waiting import until

UID = "uid-of-prod"
TIMEOUT = timedelta(minutes=5)
BINDING = {"kind": "RoleBinding", "metadata": {"namespace": "prod/payments", "name": "view"}}


class Prod:
    """A connected cluster, and a Helm that always fails there."""

    def __init__(self, folder: Path) -> None:
        self.uid = UID
        self.accepts_credentials = True
        self.repeats = b""
        self.lease = LeaseServer()
        self.clock = HandClock()
        self.message = ""
        self.rollbacks = 0
        self.port = 0
        self.idle = asyncio.Event()
        self.idle.set()
        self.check_lease: Callable[[], None] = lambda: None
        tunnels = cast("Tunnels", self)
        self.connections = Connections(
            folder, self.clock, self._make_helm, tunnels, root="lockflight-system", identity="hub"
        )
        self.helm = AnyHelm(cast("HelmCli", None), self.connections)
        self.target = AnyTarget(cast("KubeCluster", None), self.connections)

    def _make_helm(self, _environment: object, _client: object, check_lease: Callable[[], None]) -> HelmCli:
        self.check_lease = check_lease
        return cast("HelmCli", self)

    async def connect_at(self, host: str) -> None:
        """Connect with this address."""
        access = ClusterAccess(f"http://{host}:{self.port}", certificates()[0], token="token")
        await self.connections.connect("prod", access)

    async def roll_back(self) -> HelmResult:
        """As the operator does."""
        return await self.helm.rollback("prod/payments", "payments-app", 1, TIMEOUT)

    async def during_helm(self) -> None:
        """What happens while Helm runs."""

    async def access(self, cluster: str) -> ClusterAccess:
        """Its agent is not connected."""
        msg = f"the agent of cluster {cluster} is not connected to the hub"
        raise UnreachableError(msg)

    # What Helm does.

    async def rollback(self, *_: object, **__: object) -> HelmResult:
        self.rollbacks += 1
        await self.during_helm()
        return HelmResult(HelmOutcome.FAILED, self.message)

    async def wait_until_idle(self) -> None:
        await self.idle.wait()

    async def close(self) -> None:
        """It has no process."""

    # What the API server answers.

    async def answer(self, request: web.Request) -> web.StreamResponse:
        if self.repeats:
            endless = web.StreamResponse()
            await endless.prepare(request)
            for _ in range(1000):
                await endless.write(self.repeats)
            await endless.write(b"\n")
            return endless
        if not self.accepts_credentials:
            return web.json_response({"kind": "Status", "message": "Unauthorized"}, status=401)
        if "/leases" in request.path:
            body = await request.json() if request.can_read_body else None
            status, answer = self.lease.answer(request.method, body)
            return web.json_response(answer, status=status)
        answers: dict[str, dict[str, Any]] = {
            "/version": {"gitVersion": "v1.37.2"},
            "/api/v1/namespaces/kube-system": {"metadata": {"uid": self.uid}},
            "/api/v1/namespaces": {"items": []},
        }
        return web.json_response(answers[request.path])


@pytest.fixture
async def prod(tmp_path: Path) -> AsyncIterator[Prod]:
    """Connected, and it has answered."""
    found = Prod(tmp_path / "clusters")
    app = web.Application()
    app.router.add_route("*", "/{path:.*}", found.answer)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    found.port = runner.addresses[0][1]
    await found.connect_at("127.0.0.1")
    await found.connections.contact("prod", None)
    yield found
    await found.connections.close()
    await runner.cleanup()


async def assert_refused(prod: Prod, why: str) -> None:
    """Neither Helm nor a RoleBinding reaches the cluster."""
    with pytest.raises(UnreachableError, match=why):
        await prod.roll_back()
    with pytest.raises(UnreachableError, match=why):
        await prod.target.apply_role_binding(BINDING)
    with pytest.raises(NotLeaderError):
        prod.check_lease()  # By Helm actions that were already waiting for a slot.
    assert prod.rollbacks == 0


@pytest.mark.parametrize("repeats", [b" " * 100_000, b"{}," * 2_500])
async def test_a_large_answer_of_another_cluster_does_not_use_up_the_memory(prod: Prod, repeats: bytes) -> None:
    prod.repeats = repeats
    client = prod.connections.reachable("prod").client
    with pytest.raises(UnreachableError, match="the answer of the API server of cluster prod is too large"):
        await client.version()
    with pytest.raises(UnreachableError, match="too large"):
        async for _ in client.events("/api/v1/namespaces", {}, silence=5):
            pass


async def test_nothing_is_written_to_a_cluster_that_replaced_the_known_one(prod: Prod) -> None:
    prod.uid, writes = "uid-of-another", prod.lease.writes
    assert (await prod.connections.contact("prod", UID)).uid == "uid-of-another"
    await assert_refused(prod, "another cluster answers")
    assert prod.lease.writes == writes

    prod.uid = UID
    await prod.connections.contact("prod", UID)
    assert (await prod.roll_back()).outcome is HelmOutcome.FAILED


async def test_nothing_is_written_to_a_cluster_to_which_another_operator_deploys(prod: Prod) -> None:
    prod.lease.put(holderIdentity="copy-of-the-hub")
    assert (await prod.connections.contact("prod", UID)).holder == "copy-of-the-hub"
    await assert_refused(prod, "operator copy-of-the-hub deploys there")


@pytest.mark.parametrize(
    "message",
    [
        "not ready; Pod payments-app-0: Failed: failed to pull image: 401 Unauthorized",
        f"not ready; Pod payments-app-0: Unhealthy: {server_name('prod')} did not answer",
    ],
)
async def test_a_failure_is_a_failure_whatever_its_message_says(prod: Prod, message: str) -> None:
    prod.message = message
    assert await prod.roll_back() == HelmResult(HelmOutcome.FAILED, message)


async def test_a_failure_does_not_count_if_the_cluster_refuses_the_credentials(prod: Prod) -> None:
    async def revoke() -> None:
        prod.accepts_credentials = False

    prod.during_helm = revoke  # type: ignore[method-assign]
    with pytest.raises(UnreachableError, match="refuses the credentials"):
        await prod.roll_back()


async def test_a_failure_does_not_count_if_another_cluster_answers_now(prod: Prod) -> None:
    async def replace() -> None:
        prod.uid = "uid-of-another"

    prod.during_helm = replace  # type: ignore[method-assign]
    with pytest.raises(UnreachableError, match="another cluster answers"):
        await prod.roll_back()
    with pytest.raises(UnreachableError, match="another cluster answers"):
        await prod.target.apply_role_binding(BINDING)


async def test_a_failure_does_not_count_shortly_after_the_connection_was_lost(prod: Prod) -> None:
    prod.accepts_credentials = False
    with pytest.raises(PortError):
        await prod.connections.contact("prod", UID)
    prod.accepts_credentials = True
    await prod.connections.contact("prod", UID)
    with pytest.raises(UnreachableError, match="was lost"):
        await prod.roll_back()

    prod.clock.seconds += 46
    await prod.connections.contact("prod", UID)
    assert (await prod.roll_back()).outcome is HelmOutcome.FAILED


async def test_a_failure_does_not_count_shortly_after_the_agent_was_disconnected(prod: Prod) -> None:
    with pytest.raises(UnreachableError):
        await prod.connections.agent("prod")
    with pytest.raises(UnreachableError, match="agent of cluster prod is not connected"):
        await prod.target.apply_role_binding(BINDING)
    await prod.connections.contact("prod", UID)
    with pytest.raises(UnreachableError, match="was lost"):
        await prod.roll_back()


async def test_a_cluster_keeps_its_operator_when_its_address_changes(prod: Prod, tmp_path: Path) -> None:
    """Helm may end over the former connection when the new one has been in use for a while."""
    prod.idle.clear()
    await prod.connect_at("localhost")
    await prod.connections.contact("prod", UID)
    prod.idle.set()
    await until(lambda: not (tmp_path / "clusters" / "prod-1").exists())
    assert prod.lease.spec["holderIdentity"] == "hub"
    prod.check_lease()
