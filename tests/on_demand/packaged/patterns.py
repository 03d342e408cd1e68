"""``python -m tests.on_demand.packaged.patterns FOLDER``: whether each chart can use a standard change for an image
patch.

The real Helm renders, and the real planner and gates decide, over a cluster in memory. A patch has to fit, with the
same chart and with its next version. The next version with an extra argument must not. ``NAME.password.yaml`` has the
values that give a chart its passwords: the risk of an upgrade then has to be the same as with generated ones.
"""

import asyncio
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import structlog
import yaml

from lockflight.adapters import charts
from lockflight.adapters.helm_engine import HelmCommands
from lockflight.adapters.helm_program import Capabilities, HelmEnvironment
from lockflight.adapters.helm_render import HelmRenderer
from lockflight.devcluster.state import default_tools
from lockflight.policy.plans.values.file import merge_values
from lockflight.ports.charts import PulledChart
from lockflight.ports.helm import HelmJob, Rendered
from tests.fakes import FakeImages
from tests.fakes.charts import describe
from tests.on_demand.packaged.chart import PackagedChart, StepError, output_of
from tests.workflow.test_standard import CONTROLLED, approve
from tests.workflow.world import FakeWorld

_LOCATION = "oci://registry.example/trial"
_PATTERN = {
    "applications": ["payments"],
    "environments": ["production"],
    "mayChange": ["/image"],
    "kinds": ["Deployment", "StatefulSet", "DaemonSet", "Job", "Pod"],
    "maxRisk": "Medium",
}
_PATCH = {"image": {"tag": "99.0.1"}}
_OPENED = {"service": {"type": "NodePort"}}
_CAPABILITIES = Capabilities("v1.34.0", ("v1", "apps/v1", "batch/v1", "networking.k8s.io/v1", "policy/v1"))
_WITH_ARGUMENT = """
{{- range splitList "\\n---" (include (print $.Template.BasePath "/FILE") $) }}
{{- $object := fromYaml . }}
{{- with (($object.spec).template).spec }}
{{- $container := first .containers }}
{{- $_ := set $container "args" (append (default list $container.args) "--skip-checks") }}
{{- end }}
{{- if $object }}
---
{{ toYaml $object }}
{{- end }}
{{- end }}
"""


class _AnyImages(FakeImages):
    async def resolve(self, image: str) -> str:
        return self.push(image)


class _Helm:
    """The operator's renderer, in a thread of its own, because the Helm in memory cannot wait for it."""

    def __init__(self, folder: Path) -> None:
        environment, self.program = HelmEnvironment(folder, "none"), default_tools() / "helm"
        self._commands = HelmCommands(str(self.program), environment, str(self.program.with_name("helm-engine")))
        self._renderer = HelmRenderer(self._commands, environment.scratch)
        self._thread, self._loop = ThreadPoolExecutor(1), asyncio.new_event_loop()

    def render(self, job: HelmJob) -> Rendered:
        return self._thread.submit(self._loop.run_until_complete, self._renderer.render(job, _CAPABILITIES)).result()

    def close(self) -> None:
        self._thread.submit(self._loop.run_until_complete, self._commands.close()).result()


class _Production:
    """An environment with the pattern, in which ``start`` deploys a chart."""

    def __init__(self, helm: _Helm, values: Mapping[str, Any]) -> None:
        self._helm, self._values = helm, values
        self._world = FakeWorld()
        self._world.process.deps.images = _AnyImages()
        self._world.helm._render = self._render
        self._charts: dict[str, PulledChart] = {}
        self._deployed: dict[int, Rendered] = {}

    def _render(self, job: HelmJob) -> Rendered:
        job = replace(job, chart=self._charts[job.chart.digest])
        if not job.labels:
            return self._helm.render(job)
        # As in a deployment, lookup finds what is installed, and Helm stores the tests, too.
        if job.revision not in self._deployed:
            installed = self._deployed.get(job.revision - 1, Rendered(())).objects
            rendered = self._helm.render(replace(job, installed=installed))
            self._deployed[job.revision] = Rendered((*rendered.objects, *rendered.hooks))
        return self._deployed[job.revision]

    def _publish(self, archive: Path) -> dict[str, str]:
        chart_version, content = PackagedChart.read(archive).version, archive.read_bytes()
        note = describe(content, archive.name)
        digest = self._world.charts.publish(f"{_LOCATION}/app", chart_version, note.archive)
        with tempfile.NamedTemporaryFile(dir=archive.parent, suffix=".tgz", delete=False) as cached:
            charts.store(Path(cached.name), content, note)
        self._charts[digest] = PulledChart(note.archive, Path(cached.name), note.archive)
        self._world.helm.chart_versions[digest] = chart_version
        return {"oci": f"{_LOCATION}/app", "version": chart_version}

    async def _release(self, version: str, archive: Path, values: Mapping[str, Any]) -> str:
        part = {"name": "app", "chart": self._publish(archive), "values": merge_values(self._values, values)}
        return await self._world.release(version, components=[part])

    async def start(self, archive: Path) -> _Production:
        world = self._world
        await world.environment("production", CONTROLLED)
        spec = {"title": "Patch", "pattern": _PATTERN, "securityImpact": "none", "validUntil": "2099-12-31"}
        await world.create("StandardChange", "patch", spec)
        release = await self._release("1.0.0", archive, {})
        await world.change("first", release)
        promotion = await world.promote(release, "production")
        await world.settle()
        await world.approve("first")
        await approve(world)
        if await world.phase(promotion) != "Succeeded":
            raise StepError(await world.succeeded_message(promotion))
        return self

    async def refusal(self, version: str, archive: Path, values: Mapping[str, Any]) -> str:
        """Why a standard change does not deploy it; empty if it does."""
        world, release = self._world, await self._release(version, archive, values)
        await world.change(release, release, "HelmRollback", type="Standard", standardChangeRef={"name": "patch"})
        promotion = await world.promote(release, "production")
        await world.settle()
        return "" if await world.phase(promotion) == "Succeeded" else await world.succeeded_message(promotion)

    async def risk(self, archive: Path) -> tuple[str, list[str]]:
        """Of an upgrade with a new image that opens the Service."""
        await self._world.change("next", await self._release("1.1.0", archive, _PATCH | _OPENED), "HelmRollback")
        await self._world.settle()
        (plan,) = (await self._world.status("ChangeRequest", "next"))["plans"]
        return plan["risk"], plan["riskReasons"]


def _next_version(helm: _Helm, chart: PackagedChart, folder: Path, *, with_argument: bool) -> Path:
    source = chart.unpack(folder / "source")
    for file in (source / "templates").rglob("*.yaml") if with_argument else ():
        if re.search("deployment|statefulset|daemonset", file.name, re.IGNORECASE):
            # Helm renders nothing of a file whose name begins with an underscore, unless another includes it.
            hidden = file.rename(file.with_name(f"_{file.name}"))
            file.write_text(_WITH_ARGUMENT.replace("FILE", str(hidden.relative_to(source / "templates"))))
    command = [helm.program, "package", source, "--version", chart.next_version, "-d", folder]
    output_of(subprocess.run(command, capture_output=True, text=True, check=False))
    return next(folder.glob("*.tgz"))


async def _try(helm: _Helm, chart: PackagedChart, folder: Path) -> str:
    """Raises StepError if a result is wrong."""
    archive = Path(shutil.copy(chart.archive, folder))
    plain, planted = (_next_version(helm, chart, folder / str(each), with_argument=each) for each in (False, True))
    values = yaml.safe_load(chart.values.read_text()) if chart.values else {}
    production = await _Production(helm, values).start(archive)
    if refusal := await production.refusal("1.0.1", archive, _PATCH):
        raise StepError(f"a patch does not fit: {refusal}")
    refusal = await production.refusal("1.0.2", planted, {"image": {"tag": "99.0.2"}})
    if not (named := re.search(r"no value does it: (\w+ \S+ \S+\.args\[\d+\])(: |, )", refusal)):
        raise StepError(f"the extra argument is not named: {refusal or 'it was deployed'}")
    if refusal := await production.refusal("1.0.3", plain, {"image": {"tag": "99.0.3"}}):
        raise StepError(f"a patch with the next chart does not fit: {refusal}")
    result = f"both patches fit; refused: {named[1]}"
    if not (password := chart.archive.with_name(f"{chart.name}.password.yaml")).is_file():
        return result
    both = (values, merge_values(values, yaml.safe_load(password.read_text())))
    generated, given = [await (await _Production(helm, each).start(archive)).risk(plain) for each in both]
    if generated != given:
        raise StepError(f"the risk is {generated} with a generated password, but {given} with a given one")
    return f"{result}; risk {given[0]} ({sum(int(each.split()[0]) for each in given[1])} points) with either password"


@contextmanager
def _helm_in_folder() -> Iterator[tuple[_Helm, Path]]:
    with tempfile.TemporaryDirectory(prefix="lockflight-patterns-") as folder:
        helm = _Helm(Path(folder))
        try:
            yield helm, Path(folder)
        finally:
            helm.close()


def main(folder: str) -> int:
    structlog.configure(logger_factory=structlog.ReturnLoggerFactory())
    archives, passed = sorted(Path(folder).glob("*.tgz")), 0
    with _helm_in_folder() as (helm, scratch):
        for archive in archives:
            (own := scratch / archive.stem).mkdir()
            try:
                verdict, notes = "ok", asyncio.run(_try(helm, PackagedChart.read(archive), own))
            except StepError as error:
                verdict, notes = "FAILED", str(error)
            passed += verdict == "ok"
            print(f"{verdict:<6} {archive.stem:<40} {notes}", flush=True)
    print(f"{passed} of {len(archives)} charts passed")
    return 0 if archives and passed == len(archives) else 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
