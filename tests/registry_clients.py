"""The adapters for charts and images, put together as the operator does it."""

from collections.abc import Collection
from pathlib import Path

from lockflight.adapters.chart_downloads import ChartDownloads
from lockflight.adapters.charts import DownloadedCharts
from lockflight.adapters.clock import SystemClock
from lockflight.adapters.helm_program import HelmEnvironment
from lockflight.adapters.logins import Logins
from lockflight.adapters.registry_client import RegistryClient
from lockflight.memory import MIB
from lockflight.ports.operator import Clock


def registry_client(clock: Clock, credentials: Path, plain_http: Collection[str] = ()) -> RegistryClient:
    """A client with the logins in a Docker configuration file, which may be missing."""
    return RegistryClient(clock, Logins(clock, credentials), plain_http)


def chart_cache(
    helm: str,
    environment: HelmEnvironment,
    folder: Path,
    *,
    max_bytes: int = 10 * MIB,
    plain_http: Collection[str] = (),
    client: RegistryClient | None = None,
) -> DownloadedCharts:
    """Without a ``client``, it has the logins of the environment."""
    client = client or registry_client(SystemClock(), environment.registry_credentials, plain_http)
    return DownloadedCharts(ChartDownloads(helm, environment, client, max_bytes), folder, max_bytes)
