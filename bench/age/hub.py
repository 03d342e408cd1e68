"""The hub of a company with six teams of ten services, under the rules and rights of ``process init``."""

import json
import re
import subprocess
import sys
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from pathlib import Path
from typing import Any

from tests.apiserver import ApiServer, connected

from bench.world import EVIDENCE, until
from lockflight.api.common import API_VERSION
from lockflight.devcluster import Cluster, operator
from lockflight.devcluster.external import push_chart
from lockflight.devcluster.node.requirements import image, push
from lockflight.devcluster.operator import NAMESPACE

CHECKOUT = Path(__file__).resolve().parents[2]
STACKS = tuple(f"team{number}" for number in range(6))
SERVICES = tuple(f"svc{number}" for number in range(10))
TRAIN_INTERVAL = timedelta(weeks=4)
WEB_HOST = "lockflight.example"
READER = "reader"
"""A service account with the roles of the CAB and of auditors, because the pages need a token."""
RETENTION = {"buildDays": 14, "releaseDays": 90}
"""The documented values."""
CLUSTER_DAYS = 90
"""The chart's default."""
PATIENCE = 900
_TRAINS_BEFORE = 15
_COMMAND = """
import os, pathlib
from lockflight.cli.app import App
from lockflight.cli.main import cli
from tests.e2e.clocked import FILE, MovableClock
cli(obj=App(now=MovableClock(pathlib.Path(os.environ[FILE])).now))
"""


@dataclass(frozen=True)
class Hub:
    """A cluster, and the sources of the version that is installed there."""

    cluster: Cluster
    source: Path = CHECKOUT

    @property
    def folder(self) -> Path:
        """For the files of the benchmark."""
        return self.cluster.data("age")

    @property
    def archive(self) -> Path:
        """The archive's volume."""
        return self.folder / "archive"

    @property
    def originals(self) -> Path:
        """The file with the objects that were played."""
        return self.folder / "originals.json"

    @property
    def python_env(self) -> dict[str, str]:
        """Makes a program import this version, and tells it where its clock is, if it has one that moves."""
        return {"PYTHONPATH": f"{self.source / 'operator'}:{CHECKOUT}", "CLOCK_FILE": str(self.folder / "clock")}

    def api(self, person: str = "admin") -> ApiServer:
        """The API server, as a person."""
        return connected(self.cluster.kubeconfig(person))

    def call(self, person: str, *command: str, stdin: str | None = None) -> str:
        """Run a program as a person. Returns its output. Raises RuntimeError."""
        environment = self.cluster.env_for(person) | self.python_env
        done = subprocess.run(command, env=environment, input=stdin, capture_output=True, text=True, check=False)
        if done.returncode:
            raise RuntimeError(f"{' '.join(command[-12:])}: {done.stdout}{done.stderr}")
        return done.stdout

    def lockflight(self, person: str, *arguments: str) -> str:
        """Run a command at the time of the clock that moves."""
        return self.call(person, sys.executable, "-P", "-c", _COMMAND, *arguments)

    def status(self, kind: str, name: str, stack: str = STACKS[0]) -> dict[str, Any]:
        """The status of an object; empty if it does not exist."""
        status: dict[str, Any] = self.api().get(kind, name, stack).get("status", {})
        return status

    def wait_for(self, promotion: str, phase: str) -> None:
        """Wait for the phase of a promotion in the first stack."""
        try:
            until(lambda: self.status("promotion", promotion).get("phase") == phase, phase, PATIENCE, pause=0.3)
        except TimeoutError as error:
            raise TimeoutError(f"{error} of {promotion}: {self.status('promotion', promotion)}") from None

    def build(self, service: str, version: str, *, tagged: bool = False) -> str:
        """Create a release in the first stack, as CI does. Returns its name."""
        component = json.loads((self.folder / "component.json").read_text())
        component["values"]["message"] = version
        spec = {
            "application": service,
            "version": version,
            "source": {"branch": "main"} | ({"tag": f"v{version}"} if tagged else {}),
            "evidence": [{"type": kind, "result": "Passed"} for kind in (*EVIDENCE, *["performance"] * tagged)],
            "components": [component],
        }
        metadata = {"name": f"{service}-{version}", "namespace": STACKS[0]}
        self.api("jo").create({"apiVersion": API_VERSION, "kind": "Release", "metadata": metadata, "spec": spec})
        return metadata["name"]

    def install_chart(self, *, retains: bool = False, pods: bool = False, cluster_days: int = CLUSTER_DAYS) -> None:
        """Install or upgrade the operator's chart with an archive and the web pages, but start no pod."""
        petra = [{"kind": "User", "name": "petra"}]
        values: dict[str, Any] = {
            "replicas": 0,
            "settings": {"plainHttpRegistries": [self.cluster.registry]},
            "guard": {"platforms": [] if self.cluster.real_node else ["KWOK"]},
            "archive": {"kind": "Directory", "directory": {"claimName": "archive"}, "clusterDays": cluster_days},
            "people": {"backupOperators": petra, "legal": petra},
            "web": {"enabled": True, "address": f"https://{WEB_HOST}"},
        }
        if retains:
            values["retention"] = RETENTION
        if pods:
            repository, digest = push(self.cluster.registry, image("lockflight"), "lockflight", "dev").split("@")
            values["image"] = {"repository": repository, "digest": digest}
        self._helm("lockflight", "lockflight", json.dumps(values))
        self.cluster.kubectl("scale", "deployment/lockflight-web", "--replicas=0", "-n", NAMESPACE)
        operator.finish_installation(self.cluster)

    def install_process(self) -> None:
        """Install the volume, the generated rules and stacks, and the chart that all services use."""
        self._create_volume()
        folder, teams = self.folder / "process", [f"--team={stack}={','.join(SERVICES)}" for stack in STACKS]
        # The trains that are played must not meet the freeze.
        far = datetime.now(UTC) + timedelta(days=180)
        freeze = f"--freeze={far:%m}-10..{far:%m}-20"
        options = ("--time-zone=UTC", "--group-prefix=", "--offline", "--force", freeze)
        self.lockflight("admin", "process", "init", str(folder), *teams, *options)
        rules = folder / "rules.yaml"
        rules.write_text(re.sub(r'(?<=sprint: {start: ")[\d-]+', _long_before, rules.read_text()))
        self.cluster.kubectl("apply", "-f", str(folder))
        self.install_stacks()
        self.cluster.kubectl("create", "serviceaccount", READER, "-n", "default")
        for role in ("lockflight-cab", "lockflight-auditor"):
            bound = (f"--clusterrole={role}", f"--serviceaccount=default:{READER}")
            self.cluster.kubectl("create", "clusterrolebinding", f"{READER}-{role}", *bound)
        oci, _, digest = push_chart(self.cluster, Path(__file__).with_name("chart")).partition(":1.0.0@")
        values = (
            {"image": push(self.cluster.registry, image("busybox"), "busybox", "1")} if self.cluster.real_node else {}
        )
        component = {"name": "app", "chart": {"oci": oci, "version": "1.0.0", "digest": digest}, "values": values}
        (self.folder / "component.json").write_text(json.dumps(component))

    def install_stacks(self) -> None:
        """Install or upgrade the charts of the stacks."""
        for stack in STACKS:
            # One namespace for each environment instead of ten.
            values = (self.folder / "process/teams" / f"{stack}.yaml").read_text().replace("-{application}", "")
            self._helm(stack, "lockflight-stack", values)

    def _helm(self, release: str, chart: str, values: str) -> None:
        options = ("-n", NAMESPACE, "--create-namespace", "--disable-openapi-validation", "--force-conflicts")
        path = str(self.source / "charts" / chart)
        self.call("admin", "helm", "upgrade", "--install", release, path, *options, "-f", "-", stdin=values)

    def _create_volume(self) -> None:
        both = {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}
        volume = both | {"capacity": {"storage": "100Gi"}, "hostPath": {"path": str(self.archive)}}
        claim = both | {"resources": {"requests": {"storage": "100Gi"}}, "volumeName": "archive"}
        for kind, spec in (("PersistentVolume", volume), ("PersistentVolumeClaim", claim)):
            metadata = {"name": "archive", "namespace": NAMESPACE}
            self.api().create({"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec})


def _long_before(first_sprint: re.Match[str]) -> str:
    """So that the calendar has trains for the whole history."""
    return str(date.fromisoformat(first_sprint[0]) - _TRAINS_BEFORE * TRAIN_INTERVAL)
