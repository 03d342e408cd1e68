"""The commands of docs/backup.md, as they are written: a snapshot of etcd is restored, and then the hub is lost.

Production is in a cluster that survives. Starting a cluster and installing a chart cost most, so it is one story.
"""

import base64
import json
import os
import shlex
import shutil
import signal
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path

import pytest
import yaml

from lockflight.devcluster.cluster import Cluster
from lockflight.devcluster.operator import NAMESPACE, finish_installation
from lockflight.devcluster.state import Layout
from lockflight.devcluster.targets import ACCOUNT, install_target, register
from lockflight.policy.audit.backup.format import backup_name, latest_backup
from tests.commands import run_lockflight
from tests.documents import ROOT, commands_in
from tests.e2e.operators import PEOPLE, Operator
from tests.e2e.stack import Stack, eventually
from tests.e2e.targets import Target
from tests.s3 import Bucket, log_in, served

pytestmark = [pytest.mark.cluster(own=True, apart=True), pytest.mark.embedded]

PETRA = [{"kind": "User", "name": "petra"}]
PRODUCTION = {
    "target": {"cluster": "eu"},
    "promotesFrom": ["integration"],
    "autoPromote": False,
    "changeControl": {
        "normal": {"approvals": [{"role": "cab", "count": 1}]},
        "emergency": {"approvals": [{"role": "cab"}]},
    },
}
ENVIRONMENTS = [
    {"name": "integration", "tier": "Integration", "spec": {"valuesFrom": [{"kind": "ConfigMap", "name": "sizes"}]}},
    {"name": "production", "tier": "Production", "spec": PRODUCTION},
]
THERE = "payments-production"


class Site:
    """A hub with the stack ``payments``, the cluster ``eu``, and a folder with what the page says to keep."""

    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        self.folder = folder
        self.eu = Cluster.up(folder / "eu", nodes=1, people=PEOPLE)
        cleanup.callback(self.eu.down)
        install_target(self.eu)
        self.hub = Cluster.up(folder / "hub", nodes=1, people=PEOPLE)
        cleanup.callback(lambda: self.hub.down())  # The hub is replaced.
        self.operator = Operator(self.hub, folder / "operator")
        cleanup.callback(lambda: self.operator.process and self.operator.kill())
        self.stack = Stack(self.hub, "payments", folder)
        # It ends with its cluster.
        cleanup.callback(Stack.created.remove, self.stack)
        self.archive = cleanup.enter_context(served(Bucket("trail", "AKID", "s3cret")))
        (folder / "charts").symlink_to(ROOT / "charts")

    def prepare_namespace(self) -> dict:
        """Create the Secret that the operator mounts, and return the chart's value for the archive."""
        self.hub.kubectl("create", "namespace", NAMESPACE)
        return self.archive.chart_values(self.hub)

    def install(self) -> None:
        """Install the operator with backups, the stack, and its cluster."""
        values = {
            "archive": self.prepare_namespace(),
            "backups": {"seconds": 3},
            "people": {"restorers": PETRA, "backupOperators": PETRA},
            "clusters": {"secretNames": ["eu-kubeconfig"]},
            "settings": {"plainHttpRegistries": [self.hub.registry]},
            "guard": {"platforms": ["KWOK"]},
        }
        values["archive"]["seconds"] = 1
        (self.folder / "values.yaml").write_text(yaml.safe_dump(values))
        for command in self.follow("Turn on backups"):
            assert command.returncode == 0, command.stderr
        self.stack.install(ENVIRONMENTS)
        (self.folder / "payments.yaml").write_text(yaml.safe_dump(self.stack.values))
        kubeconfig = self.eu.service_account_kubeconfig(NAMESPACE, ACCOUNT, self.eu.token(NAMESPACE, ACCOUNT, "24h"))
        kept = [
            ("Secret", NAMESPACE, "eu-kubeconfig", {"stringData": {"kubeconfig": kubeconfig.read_text()}}),
            ("ConfigMap", "payments", "sizes", {"data": {"values.yaml": "{}"}}),
        ]
        manifests = (
            {"apiVersion": "v1", "kind": kind, "metadata": {"namespace": namespace, "name": name}, **content}
            for kind, namespace, name, content in kept
        )
        (self.folder / "secrets.yaml").write_text(yaml.safe_dump_all(manifests))
        self.hub.kubectl("apply", "-f", str(self.folder / "secrets.yaml"))
        register(self.hub, "eu", "eu-kubeconfig")
        Target("eu", self.eu, self.hub, None).add(self.stack)

    def follow(self, heading: str) -> Iterator[subprocess.CompletedProcess[str]]:
        """Run the commands of a section, one for each result that is asked for."""
        for line in commands_in("backup.md", heading):
            words = shlex.split(line)
            if words[:1] == ["lockflight"]:
                yield self.lockflight(*words[1:], person="petra" if words[1] == "restore" else "admin")
            elif "process/people.yaml" not in words:  # This hub has its people in its charts.
                yield self._shell(line, restarts_operator="charts/lockflight" in words)

    def _shell(self, line: str, *, restarts_operator: bool) -> subprocess.CompletedProcess[str]:
        # The API server checks the same, and Helm would first download the schema of every kind in the cluster.
        line = line.replace("helm upgrade", "helm upgrade --disable-openapi-validation")
        env = self.hub.env_for("admin")
        done = subprocess.run(["sh", "-c", line], cwd=self.folder, env=env, capture_output=True, text=True, check=False)
        print(f"$ {line}\n{done.stdout}{done.stderr}")
        assert done.returncode == 0, done.stderr
        if restarts_operator:
            # What the kubelet does.
            self._stop_operator()
            finish_installation(self.hub)
            self.operator.start()
        return done

    def lockflight(self, *arguments: str, person: str) -> subprocess.CompletedProcess[str]:
        done = run_lockflight(self.hub, person, *arguments)
        print(f"$ lockflight {shlex.join(arguments)}\n{done.stdout}{done.stderr}")
        return done

    def _stop_operator(self) -> None:
        """It gives back its Leases, so that nobody has to wait until they expire."""
        if self.operator.process is not None and self.operator.process.alive:
            assert self.operator.stop() == 0

    def copy_etcd(self, copy: Path) -> None:
        """A snapshot of the volume, for which nothing has to start again."""
        pid = next(program.pid for program in self.hub.status() if program.name == "etcd")
        os.kill(pid, signal.SIGSTOP)
        try:
            shutil.copytree(Layout(self.hub.state).data("etcd"), copy)
        finally:
            os.kill(pid, signal.SIGCONT)

    def replace_hub(self, change: Callable[[Path], object]) -> None:
        """Stop the hub, call ``change`` with the folder of its etcd, and start the hub again without an operator."""
        self._stop_operator()
        self.hub.down()
        change(Layout(self.hub.state).data("etcd"))
        self.hub = self.operator.cluster = self.stack.cluster = Cluster.up(self.hub.state, nodes=1, people=PEOPLE)

    def wait_for_backup(self) -> None:
        now = backup_name(datetime.now(UTC), snapshot=False)
        eventually(lambda: self.last_backup() > now, "a scheduled backup")

    def last_backup(self) -> str:
        return latest_backup(list(self.archive.below("backups/"))) or ""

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
        specs = [json.loads(content)["spec"] for content in self.archive.below("records/payments/").values()]
        return any((spec["action"], spec["subject"]["name"]) == (action, name) for spec in specs)

    def revisions(self) -> int:
        return len(self.eu.kubectl("get", "secret", "-n", THERE, "-l", "owner=helm", "-o", "name").split())

    def names(self, kind: str) -> set[str]:
        return {item["metadata"]["name"] for item in self.stack.objects(kind)}

    def check_trail(self) -> None:
        for archive in (("--no-archive",), ("--archive", "s3://trail", "--archive-endpoint", self.archive.url)):
            report = json.loads(run_lockflight(self.hub, "admin", "audit", "verify", *archive, "-o", "json").stdout)
            assert report["findings"] == []
        assert not [item for item in self.stack.objects("lfchg") if "unauthorized" in item["spec"]]


def test_a_snapshot_and_a_lost_hub_are_restored_by_following_the_manual(tmp_path: Path, monkeypatch) -> None:
    with ExitStack() as cleanup:
        site = Site(tmp_path, cleanup)
        log_in(monkeypatch, site.archive.url, site.archive.access, site.archive.secret)
        site.install()
        site.deploy(site.approved("1.0.0"))
        a_snapshot_of_etcd_does_not_revive_an_approval(site)
        a_lost_hub_is_restored(site)
        an_emergency_from_after_the_snapshot_is_ratified_and_reviewed(site)


def a_snapshot_of_etcd_does_not_revive_an_approval(site: Site) -> None:
    stack, snapshot = site.stack, site.folder / "snapshot"
    release = site.approved("1.1.0")
    site.copy_etcd(snapshot)
    stack.approve("chg-1.1.0", "alice", decision="Withdrawn")
    eventually(lambda: site.is_archived("Withdrawn", "chg-1.1.0"), "the withdrawal to be archived")

    site.replace_hub(lambda data: (shutil.rmtree(data), snapshot.rename(data)))
    _, restored, _, verified = site.follow("Snapshots of etcd, and Velero")
    assert (restored.returncode, verified.returncode) == (0, 0)
    assert "chg-1.1.0 is not restored" in restored.stdout

    promotion = stack.promote(release, "production")
    stack.wait_for_gate(promotion, "ChangeControl", "NoMatchingChange")
    assert site.revisions() == 1
    stack.approve(stack.change("again", release, "production", rollbackPlan={"strategy": "HelmRollback"}), "bob")
    stack.wait_for_phase(promotion, "Succeeded")
    eventually(lambda: site.is_archived("Finished", promotion), "the end to be archived")
    site.check_trail()


def a_lost_hub_is_restored(site: Site) -> None:
    stack, release = site.stack, site.approved("1.2.0")
    stack.kubectl("patch", "lfchg", "chg-1.2.0", "--type=merge", "-p", '{"spec":{"title":"edited"}}', person="jo")
    eventually(lambda: stack.status("lfchg", "chg-1.2.0")["observedGeneration"] == 2, "the edit to be seen")
    stack.approve("chg-1.2.0", "bob")
    stack.wait_for_condition("lfchg", "chg-1.2.0", "Approved", "Approved")
    assert site.lockflight("backup", person="petra").returncode == 0
    site.wait_for_backup()
    assert "a restore needs your copy of Secret" in site.lockflight("doctor", person="admin").stdout
    promotions, finished = site.names("lfpromo"), stack.status("lfchg", "chg-1.0.0")["phase"]

    site.replace_hub(shutil.rmtree)
    site.prepare_namespace()
    backup, steps = site.last_backup(), site.follow("Restore a lost hub")
    _, lacking, _, _ = (next(steps) for _ in range(4))
    assert lacking.returncode == 1
    for text in ("stacks are missing: payments", "Secret eu-kubeconfig", "ConfigMap payments/sizes"):
        assert text in lacking.stderr
    assert "only through a wildcard" in site.lockflight("restore", person="admin").stderr
    tried = site.lockflight("restore", "--dry-run", person="petra")
    assert ("would restore" in tried.stdout, "lacks" in tried.stdout, site.names("lfrel")) == (True, False, set())
    # Production has survived, so the last step is not needed.
    restored, _, verified = (next(steps) for _ in range(3))
    assert (restored.returncode, verified.returncode) == (0, 0)
    assert f"from {backup}" in restored.stdout

    site.deploy(release)
    assert site.names("lfpromo") == {*promotions, f"{release}-production"}
    assert (site.revisions(), stack.deployed("payments-integration")) == (3, {})
    assert stack.status("lfchg", "chg-1.0.0")["phase"] == finished
    assert stack.get("lfrel", "payments-1.0.0")["metadata"]["annotations"]["lockflight.dev/creator"] == "jo"
    site.deploy(site.approved("1.3.0"))
    assert site.revisions() == 4
    # Helm still owns the fields of the stack's environments.
    stack.install([ENVIRONMENTS[0], {**ENVIRONMENTS[1], "spec": PRODUCTION | {"autoPromote": True}}])
    site.check_trail()
    site.wait_for_backup()
    # The last upgrade did not name the key.
    key = stack.get("secret", "lockflight-secrets-digest", NAMESPACE)["data"]["key"]
    assert base64.b64decode(key).decode() == (site.folder / "lockflight.key").read_text()


def an_emergency_from_after_the_snapshot_is_ratified_and_reviewed(site: Site) -> None:
    stack, snapshot = site.stack, site.folder / "snapshot"
    site.copy_etcd(snapshot)
    release = stack.release("1.3.1")
    stack.wait_for_phase(f"{release}-integration", "Succeeded")
    incident = {"id": "INC-1", "severity": "Sev1", "openedAt": "2020-01-01T00:00:00Z"}
    stack.approve(stack.change("inc", release, type="Emergency", incident=incident), "alice")
    stack.wait_for_phase(f"{release}-production", "Succeeded")
    # This one is in use in the snapshot, so it is replaced.
    stack.kubectl("patch", "lfchg", "chg-1.3.0", "--type=merge", "-p", '{"spec":{"title":"edited"}}', person="jo")
    stack.approve("chg-1.3.0", "bob", decision="Withdrawn")
    eventually(lambda: site.is_archived("Withdrawn", "chg-1.3.0"), "the withdrawal to be archived")

    site.replace_hub(lambda data: (shutil.rmtree(data), snapshot.rename(data)))
    _, restored, _, verified = site.follow("Snapshots of etcd, and Velero")
    assert (restored.returncode, verified.returncode) == (0, 0)
    assert "payments/inc still owes Ratification, Review" in restored.stdout
    assert "debtsOnly" in stack.get("lfchg", "chg-1.3.0")["restored"]

    eventually(lambda: stack.status("lfchg", "inc").get("conditions"), "the operator to see the change")
    assert site.lockflight("-n", "payments", "approve", "inc", "--role", "cab", "--yes", person="bob").returncode == 0
    stack.append("bob", "lfchg", "inc", "review", {"role": "cab", "outcome": "Successful", "summary": "fine"})
    eventually(lambda: stack.status("lfchg", "inc")["phase"] == "Closed", "the emergency to be closed")
    eventually(lambda: site.is_archived("Finished", "inc"), "its end to be archived")
    site.check_trail()
