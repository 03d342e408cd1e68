"""One service under the rules of ``process init``: its chart, its clusters, and what its team remembers."""

import hashlib
from dataclasses import dataclass
from datetime import date, timedelta
from itertools import count
from pathlib import Path
from typing import Any

from lockflight.policy.targets.drift.facts import ref_of
from lockflight.ports.helm import HelmJob, Rendered, RenderError
from tests.fakes.charts import FakeCharts
from tests.fakes.pinned_tools import PinnedTools
from tests.fakes.tools import merged
from tests.workflow.company import Company

ENVIRONMENTS = ("local", "integration", "system-test", "uat", "production")
FIRST_TRAIN = date(2027, 1, 26)
IMAGE = "spec.template.spec.containers[app].image"
DATABASE = "spec.template.spec.containers[app].env[DATABASE].value"
LOG_LEVEL = "spec.template.spec.containers[app].env[LOG_LEVEL].value"
MOVING_TAG = "registry.example/app:main"
_FIRST_CHART = FakeCharts().publish("oci://registry.example/app", "1.0.0")

Objects = dict[str, dict[str, str]]
"""The fields of the objects in one namespace, by kind and name."""


def image_of(version: str) -> str:
    """New values keep the image."""
    return f"registry.example/app@sha256:{hashlib.sha256(version.partition('+')[0].encode()).hexdigest()}"


def database_of(environment: str) -> str:
    return f"db.{environment}.example"


def _render(job: HelmJob) -> Rendered:
    """A Deployment and a Service. Without its values, it uses a database that is wrong everywhere."""
    if "queue" in job.values and job.chart.digest == _FIRST_CHART:
        raise RenderError("values don't meet the schema: additional property queue is not allowed")
    variables = {"DATABASE": job.values.get("database", "localhost"), "LOG_LEVEL": job.values.get("logLevel", "info")}
    container = {
        "name": "app",
        "image": job.values.get("image", image_of("default")),
        "env": [{"name": name, "value": value} for name, value in variables.items()],
    }
    spec = {"replicas": job.values.get("replicaCount", 1), "template": {"spec": {"containers": [container]}}}
    metadata = {"name": job.helm_release}
    return Rendered(
        (
            {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec},
            {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {"type": "ClusterIP"}},
        )
    )


def _fields(value: Any, path: str) -> dict[str, str]:
    if isinstance(value, dict):
        parts = {f"{path}.{key}": each for key, each in value.items()}
    elif isinstance(value, list):
        parts = {f"{path}[{each['name']}]": each for each in value}
    else:
        return {path: str(value)}
    return {field: text for below, each in parts.items() for field, text in _fields(each, below).items()}


@dataclass(frozen=True)
class Deployed:
    """A release as it ran in production."""

    release: str
    version: str
    objects: Objects


class Service(Company):
    """What the team remembers is written down by the steps, and never read from Lockflight."""

    def __init__(self, folder: Path) -> None:
        self.tools = None
        super().__init__(folder, "2027-01-04T09:00", "--first-release", str(FIRST_TRAIN))
        self.helm._render, self.cluster.lives = _render, self._live
        self.application, self.helm_release = "payments", "payments-app"
        self.known_as = ""
        """The name with which people stop it, if that is not today's."""
        self.places = ["payments-production"]
        """The addresses of production's namespaces."""
        self.runs: Deployed | None = None
        self.ran_before: Deployed | None = None
        """Where a rollback has to lead."""
        self.has_moving_tag = False
        """Whether all builds are pushed under one tag, so that their releases have the same digest."""
        self.chart_version = "1.0.0"
        self._pushed: dict[str, str] = {}
        self.hotfixes: list[str] = []
        self.reused: dict[str, Any] = {}
        """Values that it has in every environment since its adoption."""
        self._versions: list[str] = []
        self._applied_by_tool: dict[str, list[dict[str, Any]]] = {}
        self._scaled_at: dict[str, int] = {}
        self._tool_fails = False

    def start(self):
        process = super().start()
        process.deps.tools = self.tools or process.deps.tools
        return process

    def use_tools(self) -> None:
        self.process.deps.tools = self.tools = PinnedTools(self.helm, self.faults.around, self._apply)

    def chart(self) -> dict[str, Any]:
        return super().chart() | {"version": self.chart_version}

    def push_image(self, version: str) -> str:
        """As CI does. Returns the name that the values get."""
        if not self.has_moving_tag:
            return image_of(version)
        if "+" not in version:
            self._pushed[version] = self.images.push(MOVING_TAG, version)
        return MOVING_TAG

    def image_of(self, version: str) -> str:
        """What has to run for that version."""
        return self._pushed.get(version.partition("+")[0], image_of(version))

    def values_in(self, environment: str) -> dict[str, Any]:
        return {"database": database_of(environment), **self.reused}

    def next_minor(self) -> str:
        return self._unused(f"1.{number}.0" for number in count())

    def next_patch(self) -> str:
        minor = self.latest().version.split(".")[1]
        return self._unused(f"1.{minor}.{number}" for number in count(1))

    def latest(self) -> Deployed:
        """What runs, or else what somebody would take for that."""
        version = self._versions[-1]
        return self.runs or Deployed(f"{self.application}-{version}", version, {})

    def next_train(self) -> date:
        """The first one whose cut-off is still ahead."""
        days = (FIRST_TRAIN + timedelta(weeks=4 * number) for number in count())
        return next(day for day in days if day - timedelta(days=8) > self.clock.now().date())

    def objects_in(self, address: str) -> Objects:
        return {f"{ref.kind} {ref.name}": _fields(obj["spec"], "spec") for ref, obj in self._live(address).items()}

    def production(self) -> Objects:
        """What is live there, which has to be the same in all clusters."""
        first, *others = map(self.objects_in, self.places)
        assert all(each == first for each in others), "the clusters of production differ"
        return first

    def scale_by_hand(self) -> None:
        """It lasts until something is applied there."""
        self._scaled_at = {place: len(self.helm.history(place, self.helm_release)) for place in self.places}

    def fail_next_deployment(self) -> None:
        if self.tools:
            self._tool_fails = True
        else:
            self.helm.fail(self.helm_release, at="wait")

    async def edit_environment(self, name: str, **patch: Any) -> None:
        """The platform team edits it, and the CAB approves that."""
        await self.edit("Environment", name, **merged((await self.raw("Environment", name))["spec"], patch))
        await self.settle()
        await self.approve_rules()

    def _unused(self, versions) -> str:
        self._versions.append(next(each for each in versions if each not in self._versions))
        return self._versions[-1]

    async def _apply(self, address: str, _: str, objects: list[dict[str, Any]]) -> bool:
        self._applied_by_tool[address] = objects
        self._scaled_at.pop(address, None)
        has_failed, self._tool_fails = self._tool_fails, False
        return not has_failed

    def _live(self, address: str):
        revisions = len(self.helm.history(address, self.helm_release))
        by_tool = self._applied_by_tool.get(address, ()) if revisions else ()
        live = {**self.helm.live(address), **{ref_of(obj, address): obj for obj in by_tool}}
        for ref, obj in live.items():
            if ref.kind == "Deployment":
                replicas = 7 if self._scaled_at.get(address) == revisions else obj["spec"]["replicas"]
                status = dict.fromkeys(("replicas", "updatedReplicas", "availableReplicas", "readyReplicas"), replicas)
                live[ref] = merged(obj, {"spec": {"replicas": replicas}, "status": status})
        return live
