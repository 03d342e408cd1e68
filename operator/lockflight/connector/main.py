"""The connector process: ``python -m lockflight.connector.main``."""

import asyncio
import base64
import signal
import socket
import sys
import uuid
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from datetime import timedelta
from functools import partial
from typing import Annotated, Final, Literal

import structlog
from aiohttp import web
from prometheus_client import CollectorRegistry, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector
from pydantic import Field
from pydantic_settings import BaseSettings, SettingsConfigDict

from lockflight.adapters import feed
from lockflight.adapters.api_client import KubeClient, object_path, path_of
from lockflight.adapters.clock import SystemClock
from lockflight.adapters.git_servers import deployment_log, open_server
from lockflight.adapters.git_servers.server import Server
from lockflight.adapters.kube import KubeCluster
from lockflight.adapters.lease import LeaseLeader
from lockflight.adapters.tickets import open_system
from lockflight.api.changerequest import Approval, ChangeRequest
from lockflight.api.git_servers import GitServerEntry
from lockflight.api.kinds import BY_NAME, Kind
from lockflight.api.models import AnyObject
from lockflight.api.tickets import CONNECTOR_ACCOUNT
from lockflight.connector.cluster import KINDS, Cluster
from lockflight.connector.git_deployments import GitDeployments
from lockflight.connector.git_logins import GitLogins
from lockflight.connector.sources import Sources
from lockflight.connector.worker import Pace, Worker
from lockflight.logs import configure_logging
from lockflight.ports.errors import NotLeaderError, PortError
from lockflight.ports.git_deployments import DeploymentLog
from lockflight.ports.git_servers import GitServer

log = structlog.get_logger()

_TICK: Final = timedelta(seconds=1)
_MAX_STEP_SECONDS: Final = 15 * 60
"""A step that takes longer hangs, because every request has a timeout."""


class ConnectorSettings(BaseSettings):
    """Settings of the connector, from environment variables."""

    model_config = SettingsConfigDict(env_prefix="LOCKFLIGHT_CONNECTOR_", frozen=True, env_ignore_empty=True)

    root_namespace: str = "lockflight-system"
    port: Annotated[int, Field(ge=1, le=65535, validation_alias="LOCKFLIGHT_HTTP_PORT")] = 8080
    address: str | None = None
    """The address to listen on. None: all."""
    poll_seconds: Annotated[int, Field(ge=1, le=3600)] = 15
    requests_per_minute: Annotated[int, Field(ge=6, le=6000)] = 20
    log_level: Literal["debug", "info", "warning", "error"] = "info"
    git_servers: tuple[GitServerEntry, ...] = ()
    """The value ``gitServers`` of the chart as JSON."""
    page_address: str | None = None
    """Where people open the web pages, if there are any."""


class KubeConnectorHub(KubeCluster):
    """Implements ConnectorHub."""

    async def secret(self, namespace: str, name: str) -> Mapping[str, bytes]:
        """The content of a Secret."""
        manifest = await self._client.get(path_of("api", "v1", "namespaces", namespace, "secrets", name))
        return {key: base64.b64decode(value) for key, value in (manifest.get("data") or {}).items()}

    async def append_approval(self, change: ChangeRequest, approval: Approval) -> AnyObject:
        """A JSON patch, which leaves the other entries exactly as they are."""
        meta = change.metadata
        path = object_path(BY_NAME["ChangeRequest"], meta.namespace, meta.name, "status")
        entry = {name: value for name, value in approval.dump().items() if name != "groups"}
        patch = [
            {"op": "replace", "path": "/metadata/resourceVersion", "value": meta.resource_version},
            {"op": "add", "path": "/status/approvals/-", "value": entry},
        ]
        written = await self._client.write("PATCH", path, patch, content_type="application/json-patch+json")
        return ChangeRequest.model_validate(written)


class Connector(Collector):
    """Runs a worker for each ChangeSystem, and asks the Git servers, while this process holds the Lease."""

    def __init__(self, settings: ConnectorSettings, client: KubeClient) -> None:
        self._settings = settings
        self._client = client
        self._clock = SystemClock()
        identity = f"{socket.gethostname()}-{uuid.uuid4().hex[:8]}"
        root = settings.root_namespace
        self._leader = LeaseLeader(client, self._clock, namespace=root, name=CONNECTOR_ACCOUNT, identity=identity)
        hub = KubeConnectorHub(client, self._clock)
        self._cluster = Cluster(hub, root, self._leader.check)
        logins = GitLogins[GitServer](
            settings.git_servers, partial(hub.secret, root), self._open_git_server, self._clock
        )
        self._sources = Sources(hub, logins, self._clock, self._leader.check)
        writers = GitLogins(settings.git_servers, partial(hub.secret, root), self._open_deployments, self._clock)
        self._deployments = GitDeployments(hub, root, writers, self._clock, settings.page_address)
        self._workers: dict[str, Worker] = {}
        self._stepping_since: dict[str, float] = {}
        self._listed = False

    async def run(self) -> None:
        """Until cancelled. Raises NotLeaderError when the Lease is lost, PortError, and OSError."""
        app = web.Application()
        routes = {"/healthz": self._health, "/readyz": self._readiness, "/metrics": self._metrics}
        app.add_routes([web.get(path, handler) for path, handler in routes.items()])
        runner = web.AppRunner(app, access_log=None, shutdown_timeout=1)
        await runner.setup()
        try:
            await web.TCPSite(runner, self._settings.address, self._settings.port).start()
            async with asyncio.TaskGroup() as group:
                for kind in map(BY_NAME.__getitem__, KINDS):
                    await self._watch(group, kind, self._cluster)
                if self._settings.git_servers:
                    await self._watch(group, BY_NAME["Release"], self._sources)
                if any(entry.deployments_secret_name for entry in self._settings.git_servers):
                    await self._watch(group, BY_NAME["Promotion"], self._deployments)
                self._listed = True
                log.info("started", port=self._settings.port)
                group.create_task(self._lead())
                await self._leader.acquired.wait()
                group.create_task(self._sources.run())
                group.create_task(self._deployments.run(self._leader.check))
                while True:
                    for name in self._cluster.systems.keys() - self._workers.keys():
                        pace = Pace(timedelta(seconds=self._settings.poll_seconds), self._settings.requests_per_minute)
                        self._workers[name] = Worker(name, self._cluster, self._clock, open_system, pace)
                        group.create_task(self._work(name))
                    await self._clock.sleep(_TICK)
        finally:
            await self._leader.release()
            await runner.cleanup()

    async def _watch(self, group: asyncio.TaskGroup, kind: Kind, receiver: feed.Receiver) -> None:
        """List the objects of a kind, and follow them in the background."""
        namespace = self._cluster.root if kind.name == "ChangeSystem" else None
        version = await feed.list_into(self._client, kind, namespace, receiver)
        group.create_task(feed.follow(self._client, kind, namespace, receiver, version))

    def _open_git_server(
        self, entry: GitServerEntry, secret: Mapping[str, bytes], on_request: Callable[[], None]
    ) -> Server:
        return open_server(entry.type, entry.host, secret, self._clock, api_url=entry.api_url, on_request=on_request)

    def _open_deployments(
        self, entry: GitServerEntry, secret: Mapping[str, bytes], on_request: Callable[[], None]
    ) -> DeploymentLog:
        return deployment_log(self._open_git_server(entry, secret, on_request))

    async def _lead(self) -> None:
        await self._leader.lead()
        msg = "the Lease was lost"
        raise NotLeaderError(msg)

    async def _work(self, name: str) -> None:
        worker = self._workers[name]
        try:
            while name in self._cluster.systems:
                self._stepping_since[name], has_more = self._clock.monotonic(), False
                try:
                    has_more = await worker.step()
                except PortError as error:
                    log.warning("the cluster cannot be read or written; trying again", system=name, problem=str(error))
                await self._clock.sleep(_TICK / 20 if has_more else _TICK)
        finally:
            del self._workers[name]
            self._stepping_since.pop(name, None)
            await worker.close()

    async def _health(self, _: web.Request) -> web.Response:
        now = self._clock.monotonic()
        if hanging := [name for name, since in self._stepping_since.items() if now - since > _MAX_STEP_SECONDS]:
            raise web.HTTPServiceUnavailable(text=f"the work for {', '.join(hanging)} hangs")
        return web.Response(text="ok")

    async def _readiness(self, _: web.Request) -> web.Response:
        if not self._listed:
            raise web.HTTPServiceUnavailable(text="still listing")
        return web.Response(text="leader" if self._leader.leading else "standby")

    async def _metrics(self, _: web.Request) -> web.Response:
        registry = CollectorRegistry()
        registry.register(self)
        return web.Response(body=generate_latest(registry), content_type="text/plain", charset="utf-8")

    def collect(self) -> Iterator[Metric]:
        """All metrics of the connector."""
        yield from metric_families(self._workers, is_leader=self._leader.leading)
        yield from git_metric_families(self._sources.failing(), self._sources.logins.requests)
        failures = CounterMetricFamily(
            "lockflight_connector_deployment_failures", "Failed attempts to report a deployment.", labels=["host"]
        )
        for host, count in self._deployments.failures.items():
            failures.add_metric([host], count)
        yield failures


def git_metric_families(failures: Mapping[str, int], asked: Mapping[str, int]) -> Iterator[Metric]:
    """The metrics about Git servers, from the numbers of failing readings and of requests by host."""
    requests = CounterMetricFamily(
        "lockflight_connector_git_requests", "Requests that read a Git server.", labels=["host"]
    )
    failing = GaugeMetricFamily(
        "lockflight_connector_failing_readings", "Releases whose source cannot be read.", labels=["host"]
    )
    for host, count in failures.items():
        requests.add_metric([host], asked.get(host, 0))
        failing.add_metric([host], count)
    yield from (requests, failing)


def metric_families(workers: Mapping[str, Worker], *, is_leader: bool) -> Iterator[Metric]:
    """The metrics of a process whose ``workers`` are by the name of their ChangeSystem."""
    yield GaugeMetricFamily("lockflight_connector_leader", "1 for the process that works.", is_leader)
    labels = ["system"]
    requests = CounterMetricFamily("lockflight_connector_requests", "Requests to the change system.", labels=labels)
    failing = GaugeMetricFamily("lockflight_connector_problem", "1 while no ticket can be read.", labels=labels)
    tickets = GaugeMetricFamily("lockflight_connector_open_tickets", "Tickets that are read.", labels=labels)
    retried = GaugeMetricFamily("lockflight_connector_failing_tasks", "Writes that are tried again.", labels=labels)
    for name, worker in workers.items():
        requests.add_metric([name], worker.requests)
        failing.add_metric([name], worker.problem is not None)
        tickets.add_metric([name], worker.open_tickets)
        retried.add_metric([name], worker.failing_tasks)
    yield from (requests, failing, tickets, retried)


async def _run(settings: ConnectorSettings) -> None:
    client = await KubeClient.connect()
    try:
        running = asyncio.create_task(Connector(settings, client).run())
        for number in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().add_signal_handler(number, running.cancel)
        with suppress(asyncio.CancelledError):
            await running
    finally:
        await client.close()


def main() -> int:
    """Run until stopped. Exit codes: 0 after a signal, 1 after a failure, 2 for invalid settings."""
    try:
        settings = ConnectorSettings()
    except ValueError as error:
        print(f"invalid settings (LOCKFLIGHT_CONNECTOR_…): {error}", file=sys.stderr)
        return 2
    configure_logging(settings.log_level)
    code = 0
    try:
        asyncio.run(_run(settings))
    except* (PortError, OSError) as errors:
        log.error("ending", problem="; ".join(map(str, errors.exceptions)))
        code = 1
    return code


if __name__ == "__main__":
    sys.exit(main())
