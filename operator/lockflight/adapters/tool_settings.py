"""Implements the ToolSettings port: reads Argo CD's configuration, RBAC, and projects, in any connected cluster."""

import asyncio
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from lockflight.adapters.api_client import KubeClient, NotServedError, is_allowed, items_of
from lockflight.adapters.clusters import Connections
from lockflight.api.common import Manifest
from lockflight.policy.targets.deployers.objects import Site
from lockflight.policy.targets.deployers.settings import installation
from lockflight.policy.targets.deployers.settings.installation import (
    CONFIG,
    RBAC_CONFIG,
    ArgoSettings,
    config_path,
    project_path,
)
from lockflight.ports.errors import GoneError, RefusedError
from lockflight.ports.operator import Clock

_KNOWN_FOR: Final = timedelta(seconds=10)


@dataclass(frozen=True, slots=True)
class _Shared:
    """What is the same for all targets of an Argo CD."""

    read_at: datetime
    config: Manifest
    rbac: Manifest
    server_accounts: list[str]
    central_server: str


class KubeToolSettings:
    """Reads in Argo CD's cluster, as the virtual user that tells Argo CD what to deploy."""

    def __init__(self, hub: KubeClient, connections: Connections, clock: Clock) -> None:
        self._hub = hub
        self._others = connections
        self._clock = clock
        self._shared: dict[tuple[str, str, bool], _Shared] = {}

    async def read(self, site: Site, *, fresh: bool) -> ArgoSettings:
        """Unless ``fresh``, what many targets share may be a few seconds old. Raises PortError."""
        client, key = self._client(site), (site.tool_cluster, site.tool.home, site.tool.is_central)
        project = await _get(client, site, project_path(site, site.project))
        shared = self._shared.get(key)
        if fresh or shared is None or self._clock.now() - shared.read_at >= _KNOWN_FOR:
            shared = self._shared[key] = await self._read_shared(client, site)
        names = installation.global_project_names(shared.config, project)
        inherited = await asyncio.gather(*(_get(client, site, project_path(site, name)) for name in names))
        server = shared.central_server if site.tool.is_central else await _impersonating(client, site, shared)
        return ArgoSettings(shared.config, shared.rbac, project, tuple(inherited), server)

    def _client(self, site: Site) -> KubeClient:
        cluster = site.tool_cluster
        return self._others.reachable(cluster).client if cluster else self._hub

    async def _read_shared(self, client: KubeClient, site: Site) -> _Shared:
        now = self._clock.now()
        paths = config_path(site, CONFIG), config_path(site, RBAC_CONFIG), installation.deployments_path(site)
        config, rbac, listed = await asyncio.gather(*(_get(client, site, path) for path in paths))
        deployments = items_of(listed)
        central = installation.central_server(deployments, await _schemas(client)) if site.tool.is_central else ""
        return _Shared(now, config, rbac, installation.server_accounts(deployments), central)


async def _get(client: KubeClient, site: Site, path: str) -> Manifest:
    """Empty if it does not exist."""
    try:
        return await client.get(path, impersonate=site.pin_user)
    except GoneError, NotServedError:
        return {}


async def _schemas(client: KubeClient) -> Manifest:
    try:
        return await client.get(installation.SCHEMAS_PATH)
    except RefusedError, GoneError, NotServedError:
        return {}


async def _impersonating(client: KubeClient, site: Site, shared: _Shared) -> str:
    for account in shared.server_accounts:
        reviews = installation.impersonation_reviews(site, account)
        if any(await asyncio.gather(*(is_allowed(client, spec) for spec in reviews))):
            return account
    return ""
