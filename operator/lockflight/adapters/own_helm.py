"""Pulls and renders charts with the helm program, the logins, and the repositories of whoever runs a command."""

import asyncio
import json
import os
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import cache
from pathlib import Path
from tempfile import mkdtemp
from typing import Final

from lockflight.adapters.chart_downloads import chart_host, failure_of_pull, pull_reference, pulled_archive
from lockflight.adapters.charts import DownloadedCharts
from lockflight.adapters.clock import SystemClock
from lockflight.adapters.helm_program import Capabilities
from lockflight.adapters.helm_render import HelmRenderer, may_look_up
from lockflight.adapters.images import ImageRegistries
from lockflight.adapters.logins import Logins
from lockflight.adapters.process import Finished, program, run
from lockflight.adapters.registry_client import RegistryClient
from lockflight.api import reasons
from lockflight.api.address import namespace_in
from lockflight.api.release import Chart
from lockflight.memory import MIB
from lockflight.ports.charts import Images, PulledChart
from lockflight.ports.helm import HelmJob, Rendered

_SECONDS: Final = 120.0
_MAX_BYTES: Final = 128 * MIB
"""The operator's limit is a setting, which people may not be able to read."""


class OwnHelm:
    """Changes none of Helm's files. What it downloads is in ``folder``."""

    has_engine: Final = False

    def __init__(self, helm: str, folder: Path, capabilities: Capabilities, *, plain_http: bool) -> None:
        """Raises FileNotFoundError without the helm program."""
        self._helm, self._folder, self._plain_http = program(helm), folder, plain_http
        self._processors = asyncio.Semaphore(os.process_cpu_count() or 1)
        self._looks_up = cache(may_look_up)
        self.capabilities = capabilities
        self.charts = DownloadedCharts(self, folder, _MAX_BYTES)

    async def download(self, chart: Chart, digest: str | None) -> tuple[bytes, str | None]:
        """The archive and, from a registry, the digest of its manifest. Raises ChartError."""
        folder = Path(mkdtemp(dir=self._folder))
        reference, caches = pull_reference(chart, digest), {"HELM_REPOSITORY_CACHE": str(folder / "index")}
        advice = f"log in with helm registry login {chart_host(chart)}"
        if chart.repository is not None:
            advice = f"log in with helm repo add NAME {chart.repository} --username USER --password-stdin"
            # Helm uses the login of a repository only if a chart names it by its alias.
            if alias := await self._alias(chart.repository):
                updated = await self._run(["repo", "update", alias], caches)
                reference = reference if updated.code else (f"{alias}/{chart.name}", "--version", chart.version)
        transport = ["--plain-http"] if self._plain_http and chart.oci else []
        result = await self._run(["pull", *reference, *transport, "--destination", str(folder)], caches)
        if result.code:
            error = failure_of_pull(chart, result, advice)
            if error.reason == reasons.CHART_NOT_FOUND and digest and chart.oci:
                # If the version exists, the caller says which digest it has.
                return await self.download(chart, None)
            raise error
        return pulled_archive(chart, folder, result, _MAX_BYTES)

    async def _alias(self, url: str) -> str | None:
        listed = await self._run(["repo", "list", "--output", "json"], {})
        known = json.loads(listed.out) if listed.code == 0 and listed.out.startswith(b"[") else ()
        return next((each["name"] for each in known if each["url"].rstrip("/") == url.rstrip("/")), None)

    async def _run(self, args: Sequence[str], variables: Mapping[str, str]) -> Finished:
        return await run([self._helm, *args], env={**os.environ, **variables}, cwd=Path.cwd(), seconds=_SECONDS)

    async def render(self, args: Sequence[str], *, folder: Path, seconds: float, max_out: int) -> Finished:
        """Run ``helm template``."""
        async with self._processors:
            return await run([self._helm, *args], env=os.environ, cwd=folder, seconds=seconds, max_out=max_out)

    async def rendered(self, job: HelmJob) -> Rendered:
        """Like ``Helm.render``. Each job has a renderer of its own, because one takes them in turns."""
        job = replace(job, namespace=namespace_in(job.namespace))
        return await HelmRenderer(self, self._folder).render(job, self.capabilities)

    def looks_up(self, chart: PulledChart) -> bool:
        """Whether the chart may call ``lookup``."""
        return self._looks_up(chart.path)

    def images(self, mirrors: Mapping[str, str], hosts: Sequence[str]) -> Images:
        """The registries of images, with Helm's logins or else Docker's. ``hosts`` are the registries of the charts."""
        config = Path(
            os.environ.get("HELM_CONFIG_HOME") or Path(os.environ.get("XDG_CONFIG_HOME") or "~/.config", "helm")
        )
        files = (
            Path(os.environ.get("HELM_REGISTRY_CONFIG") or config / "registry/config.json"),
            Path("~/Library/Preferences/helm/registry/config.json"),
            Path(os.environ.get("DOCKER_CONFIG") or "~/.docker", "config.json"),
        )
        file = next((each for each in files if each.expanduser().is_file()), files[0]).expanduser()
        clock, plain_http = SystemClock(), hosts if self._plain_http else ()
        return ImageRegistries(clock, RegistryClient(clock, Logins(clock, file), plain_http), mirrors)
