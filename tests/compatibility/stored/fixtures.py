"""What released versions stored, loaded into today's in-memory world. ``record.py`` says how it was written."""

import base64
import json
import lzma
import pickle
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import cache, lru_cache
from pathlib import Path
from typing import Any

from lockflight.api.deployer import DeployerType, Tool
from lockflight.policy.plans.model import HelmStatus, Revision
from lockflight.policy.targets.access.guard import BreakGlassSession, TargetNamespace
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.ports.charts import PulledChart
from lockflight.ports.helm import HelmJob, Recorded, Rendered
from tests.fakes.central import FakeCentralTools
from tests.fakes.clusters import OtherCluster
from tests.fakes.helm import StoredRevision
from tests.workflow.hubs import Hub
from tests.workflow.plans.test_generated_values import _chart as render_secret
from tests.workflow.promotions.test_canaries import render as render_rollout
from tests.workflow.promotions.test_metrics import MeasuredWorld
from tests.workflow.targets.test_deployers import ToolWorld
from tests.workflow.world import FakeWorld

FOLDER = Path(__file__).parent
FORMATS = sorted(path.name.removesuffix(".json.xz") for path in FOLDER.glob("*.json.xz"))


@cache
def _situations(format_: str) -> dict[str, Any]:
    situations: dict[str, Any] = json.loads(lzma.decompress((FOLDER / f"{format_}.json.xz").read_bytes()))
    return situations


@dataclass(frozen=True)
class Stored:
    """One situation as one version left it."""

    format: str
    name: str

    def __str__(self) -> str:
        return f"{self.format} {self.name}"

    def __getitem__(self, part: str) -> Any:
        return pickle.loads(_pickled(self, part))  # noqa: S301 - the fastest way to a copy

    def __contains__(self, part: str) -> bool:
        return part in _situations(self.format)[self.name]

    def world(self) -> FakeWorld:
        """The cluster a minute later. Today's operator starts with ``restart``."""
        world = self._empty_world()
        world.clock.move_to(datetime.fromisoformat(self["now"]) + timedelta(minutes=1))
        world.charts.down = self["registryDown"]
        for obj in self["objects"]:
            world.cluster.put(obj)
        for namespace in self["namespaces"]:
            name, session = namespace["name"], namespace["breakGlass"]
            if session:
                session = BreakGlassSession(session["by"], session["reason"], datetime.fromisoformat(session["until"]))
            world.cluster.namespaces[name] = TargetNamespace(name, namespace["labels"], break_glass=session)
            world.cluster.deployers.add(name)
        world.cluster.rbacs |= {(namespace, kind, name): obj for namespace, kind, name, obj in self["rbac"]}
        for row in self["helm"]:
            world.helm._kept[row["namespace"], row["revision"]["helm_release"]].append(_revision(row))
        if "surroundings" in self:
            _add_surroundings(world, self["surroundings"])
        live = {obj["metadata"]["name"]: obj for obj in self["live"]}
        rendered = {
            obj["metadata"]["name"]: obj for name in world.cluster.namespaces for obj in world.helm.live(name).values()
        }
        if self.name.startswith("canary"):
            world.helm.mutate = lambda obj: live[obj["metadata"]["name"]] | {"spec": obj["spec"]}
        elif live != rendered:
            world.helm.mutate = lambda obj: live.get(obj["metadata"]["name"], obj)
        return world

    def _empty_world(self) -> FakeWorld:
        """With the metrics server, the archive, the tool, or the chart that the situation needs."""
        if self.name.startswith("metrics"):
            return MeasuredWorld()
        if self.name == "backed up":
            return Hub()
        if "tools" in self:
            return _with_tools(self["tools"])
        world = FakeWorld()
        if self.name.startswith("canary"):
            world.helm._render = render_rollout
        if self.name == "password generated":
            world.helm._render = render_secret
        return world


@lru_cache(maxsize=32)
def _pickled(stored: Stored, part: str) -> bytes:
    return pickle.dumps(_situations(stored.format)[stored.name][part])


def _add_surroundings(world: FakeWorld, stored: dict[str, Any]) -> None:
    world.helm._render = lambda job: Rendered(tuple(stored["rendered"][f"{job.helm_release} {job.values['greeting']}"]))
    for reference, document in stored["signatures"]:
        world.artifact_signatures.attach(reference, document.encode())
    world.clusters.clusters = {name: OtherCluster() for name in stored["clusters"]}
    world.cluster.configs = {tuple(key): content.encode() for *key, content in stored["configs"]}
    world.cluster.annotations.update(stored["annotations"])
    for name, settings in stored["settings"].items():
        world.cluster.namespaces[name] = replace(world.cluster.namespaces[name], settings=frozenset(settings))
    if isinstance(world, Hub):
        world.archive.contents = {name: base64.b64decode(content) for name, content in stored["archive"].items()}


def _with_tools(stored: dict[str, Any]) -> ToolWorld:
    world = ToolWorld()
    if destinations := stored.get("destinations"):
        world.tools = FakeCentralTools(world.helm, world.faults.around)
        world.tools.destinations, world.cluster.lives = destinations, world.tools.live
    for namespace, objects in stored.get("own", {}).items():
        world.tools.own[namespace] = {ref_of(obj, namespace): obj for obj in objects}
    world.tools.applications, world.tools._applied = stored["applications"], stored["applied"]
    for namespace, helm_release, number, fields in stored["records"]:
        tuples = {name: tuple(value) for name, value in fields.items() if isinstance(value, list)}
        world.tools._records[namespace, helm_release, number] = Recorded(**fields | tuples)
    return world


def _revision(row: dict[str, Any]) -> StoredRevision:
    fields = {name: value for name, value in row["revision"].items() if not name.endswith("_at")}
    revision = Revision(**fields | {"status": HelmStatus(fields["status"])})
    if tool := fields.get("tool"):
        return StoredRevision(replace(revision, tool=Tool(**tool | {"type": DeployerType(tool["type"])})))
    chart = PulledChart(row["chart"], Path("chart.tgz"), row["chart"])
    timeout = timedelta(minutes=5)
    job = HelmJob(row["namespace"], revision.helm_release, chart, row["values"], timeout, row["labels"])
    job = replace(job, images=row.get("images", {}))
    return StoredRevision(revision, row["chart"], row["values"], job)


EVERYTHING = [Stored(format_, name) for format_ in FORMATS for name in _situations(format_)]
