"""Charts with the features of public ones: promoted, upgraded, changed by hand, reverted, rolled back, and removed."""

import json
import shutil
from collections.abc import Sequence
from datetime import timedelta
from pathlib import Path

import pytest

from lockflight.devcluster.external import ClusterLike
from lockflight.devcluster.state import CommandFailedError
from tests.e2e.clocked import MovableClock
from tests.e2e.operators import Operator
from tests.e2e.stack import Stack, advance_until, eventually

pytestmark = pytest.mark.own_cluster

CHARTS = Path(__file__).parents[1] / "data/charts"
NAMES = ("defaults", "generated", "workloads", "large")
CONTROL = {"normal": {"approvals": [{"role": "cab", "count": 1}]}}
ENVIRONMENTS = [
    {"name": "integration", "tier": "Integration", "spec": {}},
    {
        "name": "production",
        "tier": "Production",
        "spec": {"promotesFrom": ["integration"], "drift": {"interval": "1m"}, "changeControl": CONTROL},
    },
]


class Charts(Stack):
    """A stack with one application for each chart in tests/data/charts."""

    def own(self, name: str, version: str) -> None:
        """Push a test chart in this version."""

        def replaced(folder: Path) -> None:
            shutil.rmtree(folder / "templates")
            (folder / "values.yaml").unlink()
            (folder / "values.schema.json").unlink(missing_ok=True)
            shutil.copytree(CHARTS / name, folder, dirs_exist_ok=True, ignore=shutil.ignore_patterns("Chart.yaml"))
            # The chart below charts/ has a Chart.yaml of its own.
            for chart in (CHARTS / name).glob("charts/*/Chart.yaml"):
                shutil.copy(chart, folder / chart.relative_to(CHARTS / name))

        self.chart(version, name=name, edit=replaced)

    def everywhere(self, version: str) -> None:
        """Promote every chart in that version to production."""
        for name in NAMES:
            self.own(name, version)
            self.release(version, application=name, components=(name,), values={"greeting": version})
        for name in NAMES:
            self.wait_for_phase(f"{name}-{version}-integration", "Succeeded", 240)
            back = {"strategy": "Uninstall" if version == "1.0.0" else "HelmRollback"}
            change = self.change(f"chg-{name}-{version}", f"{name}-{version}", rollbackPlan=back)
            self.approve_plan(change)
            self.promote(f"{name}-{version}", "production")
        for name in NAMES:
            self.wait_for_phase(f"{name}-{version}-production", "Succeeded", 240)

    def data(self, name: str) -> dict[str, str]:
        """The ConfigMap of a chart in production."""
        found: dict[str, str] = self.get("configmap", f"{name}-{name}", f"{name}-production")["data"]
        return found

    def drifted(self) -> dict[str, int]:
        """The number of drifted fields in production, by application."""
        rows = self.status("lfenv", "production").get("drift", [])
        return {row["application"]: row["count"] for row in rows if row["state"] != "Unchanged"}


def _volumes(stack: Stack) -> None:
    """The cluster has no volume provisioner."""
    for number in range(2):
        spec = {
            "capacity": {"storage": "1Gi"},
            "accessModes": ["ReadWriteOnce"],
            "hostPath": {"path": "/tmp/none"},  # noqa: S108 - no kubelet ever mounts it
        }
        volume = {
            "apiVersion": "v1",
            "kind": "PersistentVolume",
            "metadata": {"name": f"charts-{number}"},
            "spec": spec,
        }
        stack.kubectl("apply", "-f", "-", stdin=json.dumps(volume))


def _done(stack: Stack, target: str, command: Sequence[str]) -> bool:
    """Whether gus may do it. The policy may not know of the break-glass access yet."""
    try:
        stack.kubectl(*command, person="gus", namespace=target)
    except CommandFailedError:
        return False
    return True


def test_public_charts_reach_production_without_false_drift(
    clock: MovableClock, cluster: ClusterLike, tmp_path: Path
) -> None:
    stack = Charts(cluster, "charts", tmp_path)
    stack.install(ENVIRONMENTS, applications=NAMES)
    _volumes(stack)
    stack.everywhere("1.0.0")
    stack.everywhere("1.1.0")

    # An hour goes by; what is found at its end is what people do then, and nothing else.
    for _ in range(12):
        clock.move_to(clock.now() + timedelta(minutes=5))
        assert stack.drifted() == {}

    jobs = ("create", "clusterrolebinding", "charts-incident-managers", "--clusterrole=lockflight-incident-manager")
    stack.kubectl(*jobs, "--group=incident")
    for name in NAMES:
        target = f"{name}-production"
        stack.kubectl(
            "create", "rolebinding", "hands", "--clusterrole=edit", "--group=lockflight-break-glass", namespace=target
        )
        # The operator's clock is ahead of the API server's by more than an hour.
        opened = stack.lockflight("guard", "open", target, "--reason", "INC-1: by hand", "--for", "4h", person="ines")
        assert opened.returncode == 0, opened.stderr
        patch = ("patch", "configmap", f"{name}-{name}", "--type=merge", "-p", '{"data":{"hand":"made"}}')
        eventually(lambda t=target, p=patch: _done(stack, t, p), f"{name} to be changed by hand")
        stack.lockflight("guard", "close", target, person="ines")
    advance_until(clock, lambda: stack.drifted() == dict.fromkeys(NAMES, 1), "just these changes to be seen", 240)
    asked = stack.lockflight("drift", "revert", "--env", "production", "-y", person="jo")
    assert asked.returncode == 0, asked.stderr
    advance_until(clock, lambda: stack.drifted() == {}, "everything to be put back", 240)
    for name in NAMES:
        assert "hand" not in stack.data(name)
        found = stack.status("lfchg", f"unauthorized-production-{name}")["findings"]
        assert {row["object"].replace("/", " ") for row in found} <= {
            f"ConfigMap {name}-{name}",
            f"Namespace {name}-production",
        }

    for name in NAMES:
        back = stack.lockflight("rollback", name, "--env", "production", person="jo")
        assert back.returncode == 0, back.stderr
    for name in NAMES:
        eventually(lambda n=name: stack.data(n)["greeting"] == "1.0.0", f"{name} to be rolled back")
        gone = stack.lockflight("remove", name, "--env", "integration", person="jo")
        assert gone.returncode == 0, gone.stderr
    for name in NAMES:
        eventually(lambda n=name: not stack.deployed(f"{n}-integration"), f"{name} to be removed")


def test_cluster_scoped_objects_in_a_chart_are_named(cluster: ClusterLike, operator: Operator, tmp_path: Path) -> None:
    del operator
    stack = Charts(cluster, "clusterwide", tmp_path)
    stack.install(ENVIRONMENTS[:1])
    stack.own("clusterwide", "1.0.0")
    release = stack.release("1.0.0", components=("clusterwide",))
    said = stack.wait_for_gate(f"{release}-integration", "Binding", "ClusterScoped")
    for name in ("matchers.tests.lockflight.dev", "clusterwide-reader", "clusterwide-webhook"):
        assert name in said


def test_a_chart_cannot_hide_an_object_from_its_approvers(
    cluster: ClusterLike, operator: Operator, tmp_path: Path
) -> None:
    """With ``lookup``: it finds nothing while a plan is made."""
    del operator
    stack = Charts(cluster, "secretive", tmp_path)
    stack.install(ENVIRONMENTS[:1])
    for version, phase in (("1.0.0", "Succeeded"), ("1.1.0", "RolledBack")):
        stack.own("secretive", version)
        release = stack.release(version, components=("secretive",), values={"greeting": version})
        stack.wait_for_phase(f"{release}-integration", phase, 240)
    said = str(stack.status("lfpromo", f"{release}-integration")["conditions"])
    assert "Service secretive-secretive-open is not in the plan" in said
    target = "secretive-integration"
    assert stack.kubectl("get", "services", "-o", "name", namespace=target) == ""
    assert stack.get("configmap", "secretive-secretive", target)["data"] == {"greeting": "1.0.0"}
