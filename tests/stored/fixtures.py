"""What released versions stored, loaded into today's in-memory world. ``record.py`` says how it was written."""

import json
import lzma
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import cache
from pathlib import Path
from typing import Any

from lockflight.policy.access.guard import BreakGlassSession, TargetNamespace
from lockflight.policy.terms.plan import HelmStatus, Revision
from lockflight.ports.charts import PulledChart
from lockflight.ports.helm import HelmJob
from tests.fakes.helm import StoredRevision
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
        return json.loads(json.dumps(_situations(self.format)[self.name][part]))

    def world(self) -> FakeWorld:
        """The cluster a minute later. Today's operator starts with ``restart``."""
        world = FakeWorld()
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
        live = {obj["metadata"]["name"]: obj for obj in self["live"]}
        rendered = {
            obj["metadata"]["name"]: obj for name in world.cluster.namespaces for obj in world.helm.live(name).values()
        }
        if live != rendered:
            world.helm.mutate = lambda obj: live.get(obj["metadata"]["name"], obj)
        return world


def _revision(row: dict[str, Any]) -> StoredRevision:
    fields = {name: value for name, value in row["revision"].items() if not name.endswith("_at")}
    revision = Revision(**fields | {"status": HelmStatus(fields["status"])})
    chart = PulledChart(row["chart"], Path("chart.tgz"), row["chart"])
    timeout = timedelta(minutes=5)
    job = HelmJob(row["namespace"], revision.helm_release, chart, row["values"], timeout, row["labels"])
    return StoredRevision(revision, row["chart"], row["values"], job)


EVERYTHING = [Stored(format_, name) for format_ in FORMATS for name in _situations(format_)]
