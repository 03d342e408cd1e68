"""Renders charts without access to a cluster, and gives Helm a private folder with the chart and its values."""

import asyncio
import gzip
import io
import json
import re
import shutil
import tarfile
import tempfile
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Any, Protocol

from lockflight.adapters import charts
from lockflight.adapters.chart_downloads import disk
from lockflight.adapters.helm_manifests import ManifestParser, Manifests
from lockflight.adapters.helm_messages import DEBUG_HINT, error_message, one_line
from lockflight.adapters.helm_program import HEADROOM, Capabilities, ran_out_of_memory
from lockflight.adapters.process import Finished
from lockflight.api import reasons
from lockflight.memory import MIB
from lockflight.memory.caches import SizedCache
from lockflight.memory.large_work import LARGE_BYTES, is_deploying
from lockflight.memory.places import Places, current_work
from lockflight.policy.plans.cluster_scoped import defined_apis
from lockflight.policy.plans.values.file import write_values_file
from lockflight.ports.charts import ChartError, PulledChart
from lockflight.ports.helm import HelmJob, Rendered, RenderError

_RENDER_SECONDS = 60.0
_SPARED_SECONDS = 300.0
"""How long a release is not rendered for other environments after a timeout."""
_SPARED_SECONDS_IF_URGENT = 10.0
"""Enough for the renderings that are already waiting."""
_MAX_RENDERING_BYTES = 16 * 1_048_576
_LEFTOVER_SECONDS = 600.0
_LOOKUP = re.compile(rb"\blookup\s+[\"`$.(]")
_MISSED_SECRET = re.compile(r'^# Secret not found: "([-a-z0-9]{1,63})/([a-z0-9][-.a-z0-9]{0,252})"$', re.MULTILINE)
"""As tools/helm-engine/template.go writes it."""


class _TemplateError(RenderError):
    """Helm or the chart refuses, as opposed to a limit of ours."""


def _timeout_error(where: str = "") -> RenderError:
    return RenderError(f"rendering the chart{where} took longer than {_RENDER_SECONDS:g} s: simplify its templates")


class _Timeouts:
    """The releases whose rendering has timed out. Each of their environments would take as long.

    The cause may be the values of one environment, or a busy machine. So a deployment that has begun is always
    rendered, an incident gets an attempt of its own, and the other environments get theirs before the one that failed.
    """

    def __init__(self) -> None:
        self._last: dict[tuple[str, bool], tuple[float, str]] = {}
        """By release and urgency: when, and for which namespace."""

    def note(self, job: HelmJob) -> None:
        now = time.monotonic()
        self._last = {key: last for key, last in self._last.items() if now < last[0] + 2 * _SPARED_SECONDS}
        if job.release_uid:
            self._last[job.release_uid, current_work().is_urgent] = (now, job.namespace)

    def check(self, job: HelmJob) -> None:
        """Raises RenderError if the job is not worth trying."""
        is_urgent = current_work().is_urgent
        if is_deploying() or (last := self._last.get((job.release_uid, is_urgent))) is None:
            return
        (at, namespace), seconds = last, _SPARED_SECONDS_IF_URGENT if is_urgent else _SPARED_SECONDS
        is_same = namespace == job.namespace
        if time.monotonic() < at + (2 * seconds if is_same else seconds):
            raise _timeout_error("" if is_same else f" for {namespace}")


class RendersCharts(Protocol):
    """The operator's ``HelmCommands``, or the helm program of a person."""

    @property
    def has_engine(self) -> bool:
        """Whether the engine runs the commands, and not the helm program."""

    async def render(self, args: Sequence[str], *, folder: Path, seconds: float, max_out: int) -> Finished:
        """Run ``helm template``."""


class HelmRenderer:
    """Renders one chart at a time for each stack, so that a template that loops takes one core at most."""

    def __init__(self, commands: RendersCharts, scratch: Path) -> None:
        self._commands = commands
        self._scratch = scratch
        self._render_places = Places(1)
        self._parser = ManifestParser()
        self._large_charts: SizedCache[str, int] = SizedCache(MIB)
        """By archive: the size of its last rendering, if that was large."""
        self._large_place = Places(1, size=1)
        self._timeouts = _Timeouts()

    async def render(self, job: HelmJob, capabilities: Capabilities) -> Rendered:
        """All objects that would be applied. Raises RenderError; ChartError if the cached chart was changed."""
        apis = job.apis.union(capabilities.api_versions)
        manifests = await self._manifests(job, capabilities, apis)
        rendered = await self._parse(job, manifests)
        if not manifests.has_crds_folder:
            return rendered
        # The definitions in a chart's folder crds are applied first, so its templates see these APIs.
        own = defined_apis(rendered.objects) - apis
        if not own:
            return rendered
        del rendered
        return await self._parse(job, await self._manifests(job, capabilities, apis | own))

    async def _parse(self, job: HelmJob, manifests: Manifests) -> Rendered:
        rendered = await self._parser.parse(manifests)
        if job.installed is None:
            return rendered
        return replace(rendered, missed_secrets=tuple(_MISSED_SECRET.findall(manifests.text())))

    async def _manifests(self, job: HelmJob, capabilities: Capabilities, apis: frozenset[str]) -> Manifests:
        """Render the chart to text. Charts that are known to be large are rendered one at a time.

        The text is parsed afterward, so that a large chart that waits for memory leaves its place to others.
        """
        is_large = job.chart.archive in self._large_charts
        async with self._large_place.taken() if is_large else nullcontext():
            manifests = await self._run_helm(job, capabilities, apis)
        if manifests.size >= LARGE_BYTES:
            self._large_charts[job.chart.archive] = manifests.size
        return manifests

    async def _run_helm(self, job: HelmJob, capabilities: Capabilities, apis: frozenset[str]) -> Manifests:
        async with (
            self._render_places.taken(first=is_deploying()),
            working_folder(self._scratch, job.chart, job.values) as folder,
        ):
            if job.installed is not None:
                flags = await self._installation_flags(job, folder)
                return await self._template(job, folder, capabilities.kube_version, apis, flags)
            try:
                return await self._template(job, folder, capabilities.kube_version, apis)
            except _TemplateError:
                if job.revision == 1 or not await asyncio.to_thread(may_look_up, folder / "chart.tgz"):
                    raise
                # The upgrade needs something from the cluster. It will be applied if it renders like the installation.
                job = replace(job, revision=1)
                return await self._template(job, folder, capabilities.kube_version, apis)

    async def _installation_flags(self, job: HelmJob, folder: Path) -> Sequence[str]:
        """What lets the chart see ``job.installed`` and its revision. Raises RenderError."""
        if not self._commands.has_engine:
            if await asyncio.to_thread(may_look_up, folder / "chart.tgz"):
                msg = "the helm program cannot show the chart what is installed"
                raise RenderError(msg)
            return ()
        file = folder / "installed.json"
        with disk(folder.parent):
            file.write_text(json.dumps({"namespace": job.namespace, "objects": job.installed}))
        return ("--installed", str(file), "--revision", str(job.revision))

    async def _template(
        self, job: HelmJob, folder: Path, kube_version: str, apis: frozenset[str], flags: Sequence[str] = ()
    ) -> Manifests:
        """The rendered chart. Raises RenderError."""
        self._timeouts.check(job)
        args = [
            "template",
            job.helm_release,
            str(folder / "chart.tgz"),
            *("--namespace", job.namespace),
            *("--values", str(folder / "values.json")),
            *("--kube-version", kube_version),
            *("--api-versions", ",".join(sorted(apis))),
            "--include-crds",
            *(("--is-upgrade",) if job.revision > 1 else ()),
            *flags,
        ]
        result = await self._commands.render(args, folder=folder, seconds=_RENDER_SECONDS, max_out=_MAX_RENDERING_BYTES)
        if result.timed_out:
            self._timeouts.note(job)
            raise _timeout_error()
        if result.overflowed:
            msg = f"the rendered chart is larger than {_MAX_RENDERING_BYTES // 1_048_576} MiB: split it"
            raise RenderError(msg)
        if result.code != 0 and ran_out_of_memory(result.err):
            msg = f"the chart needs more than {HEADROOM // 1_048_576} MiB of memory to render: check its loops"
            raise RenderError(msg)
        if result.code != 0:
            raise _TemplateError(one_line(error_message(result, folder)).removesuffix(DEBUG_HINT).strip())
        return Manifests(result.out)


def may_look_up(chart: Path) -> bool:
    """Whether a chart that Helm could read calls ``lookup``."""
    return may_contain(chart.read_bytes(), _LOOKUP)


def may_contain(archive: bytes, pattern: re.Pattern[bytes]) -> bool:
    """Whether a template or a default value has the pattern. Subcharts in archives of their own are assumed to."""
    with gzip.open(io.BytesIO(archive)) as tar, tarfile.open(fileobj=tar, mode="r|") as members:
        for member in members:
            is_rendered = "/templates/" in member.name or member.name.endswith("/values.yaml")
            content = members.extractfile(member) if member.isfile() and is_rendered else None
            if member.name.endswith(".tgz") or (content is not None and pattern.search(content.read())):
                return True
    return False


@asynccontextmanager
async def working_folder(scratch: Path, chart: PulledChart, values: Mapping[str, Any]) -> AsyncIterator[Path]:
    """A temporary private folder with the verified chart and the values. Raises ChartError."""
    data, note = await asyncio.to_thread(charts.load, chart.path)
    if note.archive != chart.archive:
        msg = f"the cached chart {chart.path.name} differs from the planned one: restart the operator"
        raise ChartError(reasons.DIGEST_MISMATCH, msg, final=False)
    with disk(scratch):
        folder = tempfile.TemporaryDirectory(dir=scratch, prefix="helm-")
    with folder as name:
        directory = Path(name)
        with disk(directory.parent):
            (directory / "chart.tgz").write_bytes(data)
            file = directory / "values.json"
            file.touch(mode=0o600)
            file.write_bytes(write_values_file(values))
        yield directory


def delete_leftovers(scratch: Path) -> None:
    """Delete old files of killed processes, which may contain secret values. Helm no longer uses them."""
    for leftover in scratch.iterdir():
        try:
            if leftover.is_dir() and time.time() - leftover.stat().st_mtime > _LEFTOVER_SECONDS:
                shutil.rmtree(leftover, ignore_errors=True)
        except FileNotFoundError:
            continue
