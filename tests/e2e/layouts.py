"""An application whose objects are dealt out to other components with each release."""

import itertools
import random
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from lockflight.policy.targets.drift.ownership import SPARED
from tests.e2e.stack import EVIDENCE, IMAGE, Stack, eventually

Manifest = dict[str, Any]
Layout = Mapping[str, Sequence[str]]
"""By component, in the order of deployment: its objects, as KIND/NAME."""

COMPONENTS = ("red", "green", "blue")
OBJECTS = (
    "ConfigMap/one",
    "ConfigMap/two",
    "Deployment/web",
    "NetworkPolicy/web",
    "PersistentVolumeClaim/uploads",
    "Secret/keys",
    "Service/web",
    "ServiceAccount/web",
)
REFUSED = "ConfigMap/Refused"
"""The API server refuses this name, so its component fails after it has applied the other objects."""
CLAIM = "PersistentVolumeClaim/uploads"
_ENDS = ("Succeeded", "RolledBack", "Failed", "Rejected")
_CHART = Path(__file__).parents[1] / "data/charts" / "objects"


def manifest(name: str, version: str) -> Manifest:
    """The object, with the version of its release in a label."""
    kind, _, own_name = name.partition("/")
    labels = {"app": own_name}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "web", "image": IMAGE}]}}
    content = {
        "Deployment": {"apiVersion": "apps/v1", "spec": {"selector": {"matchLabels": labels}, "template": template}},
        "NetworkPolicy": {"apiVersion": "networking.k8s.io/v1", "spec": {"podSelector": {"matchLabels": labels}}},
        "PersistentVolumeClaim": {
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        },
        "Service": {"spec": {"ports": [{"port": 80}]}},
    }.get(kind, {})
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": own_name, "labels": {"version": version}}, **content}


def random_layout(chance: random.Random) -> dict[str, list[str]]:
    """Most of the objects, in some of the components. The claim is always there."""
    layout: dict[str, list[str]] = {name: [] for name in chance.sample(COMPONENTS, chance.randint(1, len(COMPONENTS)))}
    for name in OBJECTS:
        if name == CLAIM or chance.random() < 0.85:
            layout[chance.choice([*layout])].append(name)
    return layout


class Application:
    """Its releases go to the environment integration."""

    def __init__(self, stack: Stack) -> None:
        self.stack, self.namespace = stack, f"{stack.name}-integration"
        self._versions = (f"1.0.{number}" for number in itertools.count())
        self._chart = stack.chart(name="objects", edit=_only_objects)
        self.version = ""
        """Of the last release."""

    def release(self, layout: Layout, replacing: Mapping[str, Manifest] | None = None, **spec: Any) -> str:
        """Create the next release. Returns the name of its promotion."""
        version = self.version = next(self._versions)
        chart = {"oci": self._chart[0], "version": "1.0.0", "digest": self._chart[1]}
        components = [
            {
                "name": component,
                "chart": chart,
                "values": {"objects": [(replacing or {}).get(name) or manifest(name, version) for name in names]},
            }
            for component, names in layout.items()
        ]
        body = {
            "application": self.stack.name,
            "version": version,
            "source": {"branch": "main", "tag": f"v{version}"},
            "components": components,
            "evidence": [{"type": kind, "result": "Passed"} for kind in EVIDENCE],
            **spec,
        }
        self.stack.create("Release", f"{self.stack.name}-{version}", body)
        return f"{self.stack.name}-{version}-integration"

    def ends(self, promotion: str, phase: str = "Succeeded") -> str:
        """Wait until the promotion has ended in ``phase``. Returns its message."""
        eventually(lambda: self.stack.status("lfpromo", promotion).get("phase") in _ENDS, f"the end of {promotion}")
        message = str(self.stack.condition("lfpromo", promotion, "Succeeded")["message"])
        assert self.stack.status("lfpromo", promotion)["phase"] == phase, message
        return message

    def roll_back(self, version: str) -> str:
        """Return to a version. Returns the message."""
        name = f"back-from-{self.version}"
        return self.ends(
            self.stack.promote(f"{self.stack.name}-{version}", "integration", name=name, action="Rollback")
        )

    def get(self, name: str) -> Manifest:
        """A live object; empty if there is none, or if it is being deleted."""
        kind, _, own_name = name.partition("/")
        live = self.stack.get(kind.lower(), own_name, self.namespace)
        return {} if live.get("metadata", {}).get("deletionTimestamp") else live

    def uids(self) -> dict[str, str]:
        """Those of the ``OBJECTS`` that exist."""
        return {name: live["metadata"]["uid"] for name in OBJECTS if (live := self.get(name))}

    def check(self, layout: Layout, version: str, before: Mapping[str, str]) -> dict[str, str]:
        """Assert that exactly this runs, and that objects have the UIDs from ``before``. Returns their UIDs."""
        wanted = {name: f"{self.stack.name}-{component}" for component, names in layout.items() for name in names}
        uids = self.uids()
        assert uids.keys() == wanted.keys()
        assert {name: uid for name, uid in uids.items() if name in before} == {
            name: uid for name, uid in before.items() if name in wanted
        }
        for name, owner in wanted.items():
            metadata = self.get(name)["metadata"]
            assert metadata["annotations"]["meta.helm.sh/release-name"] == owner, name
            assert (
                metadata["labels"] | {"version": version, "app.kubernetes.io/managed-by": "Helm"} == metadata["labels"]
            )
            assert not {SPARED, "helm.sh/resource-policy"} & metadata["annotations"].keys(), name
        records = self.stack.objects("secret", labels="owner=helm", namespace=self.namespace)
        assert {each["metadata"]["labels"]["name"] for each in records} == {f"{self.stack.name}-{c}" for c in layout}
        return uids


def explore(application: Application, seed: int, steps: int) -> None:
    """Deploy generated layouts, of which some fail halfway and some are rolled back."""
    chance = random.Random(seed)  # noqa: S311
    running = random_layout(chance)
    application.ends(application.release(running))
    version, uids = application.version, application.check(running, application.version, {})
    for _ in range(steps):
        layout, outcome = random_layout(chance), chance.choice(("stays", "fails", "returns"))
        print(f"seed {seed}: {running} -> {layout} {outcome}")
        if outcome == "fails":
            layout[chance.choice([*layout])].append(REFUSED)
            application.ends(application.release(layout), "RolledBack")
            # What stands in the way of new pods is deleted at once, unless a component gets it.
            is_dropped = all("NetworkPolicy/web" not in names for names in layout.values())
            uids = application.check(
                running, version, {n: u for n, u in uids.items() if not is_dropped or "Policy" not in n}
            )
            continue
        application.ends(application.release(layout))
        uids = application.check(layout, application.version, uids)
        if outcome == "returns":
            application.roll_back(version)
            uids = application.check(running, version, uids)
        else:
            running, version = layout, application.version


def _only_objects(chart: Path) -> None:
    for file in (*(chart / "templates").rglob("*.*"), chart / "values.schema.json"):
        file.unlink()
    for template in (_CHART / "templates").iterdir():
        (chart / "templates" / template.name).write_text(template.read_text())
