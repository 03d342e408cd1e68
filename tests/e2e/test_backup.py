"""A hub is lost, or its etcd is restored from a snapshot. Production is in a cluster that survives."""

import json
import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from lockflight.devcluster.cluster import Cluster
from lockflight.devcluster.operator import NAMESPACE, install
from lockflight.devcluster.state import Layout
from lockflight.devcluster.targets import connect, install_target
from tests.commands import run_lockflight
from tests.e2e.operators import PEOPLE, Operator
from tests.e2e.stack import Stack, eventually
from tests.e2e.targets import Target

pytestmark = [pytest.mark.cluster(own=True, apart=True), pytest.mark.embedded]

PETRA = [{"kind": "User", "name": "petra"}]
VALUES = {
    "archive": {"kind": "Directory", "directory": {"claimName": "trail"}, "seconds": 1},
    "checkpoints": {"secretName": "checkpoints"},
    "people": {"restorers": PETRA, "backupOperators": PETRA},
}
PRODUCTION = {
    "target": {"cluster": "eu"},
    "promotesFrom": ["integration"],
    "autoPromote": False,
    "changeControl": {"normal": {"approvals": [{"role": "cab", "count": 1}]}},
}
ENVIRONMENTS = [
    {"name": "integration", "tier": "Integration"},
    {"name": "production", "tier": "Production", "spec": PRODUCTION},
]
THERE = "bank-production"


class Site:
    """A hub with the stack ``bank``, and the cluster ``eu``."""

    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        self.folder = folder
        self.key = Ed25519PrivateKey.generate().private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        )
        self.eu = Cluster.up(folder / "eu", nodes=1, people=PEOPLE)
        cleanup.callback(self.eu.down)
        install_target(self.eu)
        self.hub = Cluster.up(folder / "hub", nodes=1, people=PEOPLE)
        cleanup.callback(lambda: self.hub.down())  # The hub is replaced.
        self.operator = Operator(self.hub, folder / "operator")
        cleanup.callback(lambda: self.operator.process and self.operator.kill())
        self.stack = Stack(self.hub, "bank", folder)
        # It ends with its cluster.
        cleanup.callback(Stack.created.remove, self.stack)
        self.archive = folder / "operator" / "volumes" / "archive"

    def install(self, *, restoring: bool) -> None:
        """Install the operator and the stack into an empty hub."""
        self.hub.kubectl("create", "namespace", NAMESPACE)
        # Nothing receives the checkpoints.
        data = {"key": self.key.decode(), "url": f"http://{self.hub.registry}/checkpoints"}
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "checkpoints"}, "stringData": data}
        self.hub.kubectl("create", "-n", NAMESPACE, "-f", "-", stdin=json.dumps(secret))
        install(self.hub, VALUES | {"restoring": restoring})
        connect(self.hub, self.eu, "eu")
        self.operator.start()
        self.stack.install(ENVIRONMENTS, wait=not restoring)

    def set_restoring(self, *, restoring: bool) -> None:
        if self.operator.process is not None and self.operator.process.alive:
            assert self.operator.stop() == 0
        install(self.hub, {"restoring": restoring}, keep_values=True)
        self.operator.start()

    def restart_hub(self, change) -> None:
        """Kill the operator, stop the hub, call ``change`` with the folder of its etcd, and start the hub again."""
        self.operator.kill()
        self.hub.down()
        change(Layout(self.hub.state).data("etcd"))
        self.hub = self.operator.cluster = self.stack.cluster = Cluster.up(self.hub.state, nodes=1, people=PEOPLE)

    def run(self, *arguments: str, person: str = "petra") -> str:
        done = run_lockflight(self.hub, person, *arguments)
        assert done.returncode == 0, done.stdout + done.stderr
        print(done.stdout)
        return done.stdout

    def approved(self, version: str) -> str:
        release = self.stack.release(version)
        self.stack.wait_for_phase(f"{release}-integration", "Succeeded")
        plan = {"strategy": "Uninstall" if version == "1.0.0" else "HelmRollback"}
        change = self.stack.change(f"chg-{version}", release, "production", rollbackPlan=plan)
        self.stack.approve(change, "alice")
        eventually(lambda: self.is_archived("Approved", change), "the approval to be archived")
        return release

    def deploy(self, release: str) -> None:
        promotion = self.stack.promote(release, "production")
        self.stack.wait_for_phase(promotion, "Succeeded")
        eventually(lambda: self.is_archived("Finished", promotion), "the end to be archived")

    def is_archived(self, action: str, name: str) -> bool:
        specs = [json.loads(path.read_text())["spec"] for path in self.archive.glob("records/bank/*.jsonl")]
        return any((spec["action"], spec["subject"]["name"]) == (action, name) for spec in specs)

    def revisions(self) -> int:
        return len(self.eu.kubectl("get", "secret", "-n", THERE, "-l", "owner=helm", "-o", "name").split())

    def names(self, kind: str) -> set[str]:
        return {item["metadata"]["name"] for item in self.stack.objects(kind)}

    def check_trail(self) -> None:
        for archive in ((), ("--archive", str(self.archive))):
            report = json.loads(run_lockflight(self.hub, "admin", "audit", "verify", *archive, "-o", "json").stdout)
            # Only the operator can read Helm's storage in eu, which it first does an hour after a deployment.
            assert [row for row in report["findings"] if f"eu/{THERE} was not compared yet" not in str(row)] == []
        assert not [item for item in self.stack.objects("lfchg") if "unauthorized" in item["spec"]]


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    """1.0.0 runs in production, and 1.1.0 is approved."""
    with ExitStack() as cleanup:
        site = Site(tmp_path, cleanup)
        site.install(restoring=False)
        Target("eu", site.eu, site.hub, None).add(site.stack)
        site.deploy(site.approved("1.0.0"))
        site.approved("1.1.0")
        yield site


def test_a_lost_hub_is_restored(site: Site) -> None:
    stack = site.stack
    stack.kubectl("patch", "lfchg", "chg-1.1.0", "--type=merge", "-p", '{"spec":{"title":"edited"}}', person="jo")
    eventually(lambda: stack.status("lfchg", "chg-1.1.0")["observedGeneration"] == 2, "the edit to be seen")
    stack.approve("chg-1.1.0", "bob")
    stack.wait_for_condition("lfchg", "chg-1.1.0", "Approved", "Approved")
    site.run("backup")
    promotions, finished = site.names("lfpromo"), stack.status("lfchg", "chg-1.0.0")["phase"]

    site.restart_hub(shutil.rmtree)
    site.install(restoring=True)
    assert "only through a wildcard" in run_lockflight(site.hub, "admin", "restore").stderr
    assert "would restore" in site.run("restore", "--dry-run")
    assert site.names("lfrel") == set()
    site.run("restore")
    site.set_restoring(restoring=False)

    site.deploy("bank-1.1.0")
    assert site.names("lfpromo") == {*promotions, "bank-1.1.0-production"}
    assert (site.revisions(), stack.deployed("bank-integration")) == (2, {})
    assert stack.status("lfchg", "chg-1.0.0")["phase"] == finished
    assert stack.get("lfrel", "bank-1.0.0")["metadata"]["annotations"]["lockflight.dev/creator"] == "jo"
    site.deploy(site.approved("1.2.0"))
    assert site.revisions() == 3
    # Helm still owns the fields of the stack's environments.
    stack.install([ENVIRONMENTS[0], {**ENVIRONMENTS[1], "spec": PRODUCTION | {"autoPromote": True}}])
    site.check_trail()


def test_a_snapshot_of_etcd_does_not_revive_an_approval(site: Site) -> None:
    stack, snapshot = site.stack, site.folder / "snapshot"
    site.restart_hub(lambda data: shutil.copytree(data, snapshot))
    site.operator.start()
    stack.approve("chg-1.1.0", "alice", decision="Withdrawn")
    eventually(lambda: site.is_archived("Withdrawn", "chg-1.1.0"), "the withdrawal to be archived")

    site.restart_hub(lambda data: (shutil.rmtree(data), snapshot.rename(data)))
    site.set_restoring(restoring=True)
    assert "chg-1.1.0 is not restored" in site.run("restore", "--snapshot")
    site.set_restoring(restoring=False)

    promotion = stack.promote("bank-1.1.0", "production")
    stack.wait_for_gate(promotion, "ChangeControl", "NoMatchingChange")
    assert site.revisions() == 1
    stack.approve(stack.change("again", "bank-1.1.0", "production", rollbackPlan={"strategy": "HelmRollback"}), "bob")
    stack.wait_for_phase(promotion, "Succeeded")
    eventually(lambda: site.is_archived("Finished", promotion), "the end to be archived")
    site.check_trail()
