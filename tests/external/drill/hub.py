"""A hub whose people have the rights of ``process init``, and the bucket's policies from the manual."""

import json
import shlex
import shutil
import subprocess
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest
import yaml

from lockflight.devcluster.access import Person
from lockflight.devcluster.cluster import Cluster
from lockflight.devcluster.operator import finish_installation
from lockflight.devcluster.state import Layout
from tests.commands import run_lockflight
from tests.documents import ROOT, examples_in
from tests.e2e.clocked import MovableClock
from tests.e2e.operators import PEOPLE, Operator
from tests.e2e.stack import Stack
from tests.external.drill.conftest import Store
from tests.s3 import log_in
from tests.waiting import MAX_WAIT

CI = "robot-ci"
_PEOPLE = (*PEOPLE, Person("rita", ("release-managers",)), Person(CI, ("robots",)))


class Hub:
    """Its pods are simulated, so it plays the kubelet for the operator. People work in ``folder``."""

    def __init__(self, folder: Path, store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
        self.folder, self.store, self._monkeypatch = folder, store, monkeypatch
        self.cluster = Cluster.up(folder / "hub", nodes=1, people=_PEOPLE)
        self.clock = MovableClock(folder / "ahead")
        self._operator = Operator(self.cluster, folder / "operator", clock=self.clock)
        self.stack = Stack(self.cluster, "payments", folder)
        # It ends with its cluster.
        Stack.created.remove(self.stack)
        (folder / "charts").symlink_to(ROOT / "charts")
        monkeypatch.chdir(folder)

    def write_values(self, example: str) -> None:
        """The values of the installation guide, with those of another example, and with what this place needs."""
        values = yaml.safe_load(examples_in("install.md", "2. The operator", "yaml")[0]) | yaml.safe_load(example)
        values["image"]["digest"] = f"sha256:{'1' * 64}"
        values["people"] |= {job: [{"kind": "User", "name": "petra"}] for job in ("restorers", "backupOperators")}
        values |= {"settings": {"plainHttpRegistries": [self.cluster.registry]}, "guard": {"platforms": ["KWOK"]}}
        values["archive"].get("s3", {})["endpoint"] = self.store.url
        (self.folder / "values.yaml").write_text(yaml.safe_dump(values))

    def provide_volume(self) -> None:
        spec = {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "100Gi"}, "hostPath": {"path": "/archive"}}
        volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "archive"}, "spec": spec}
        self.cluster.kubectl("create", "-f", "-", stdin=json.dumps(volume))

    def run(self, person: str, line: str, exit_code: int | None = 0) -> str:
        """Run a command line. Whoever has no user in the store has keys that it does not know."""
        words = shlex.split(line, comments=True)
        user = f"{person}-key"
        log_in(self._monkeypatch, self.store.url, user, self.store.secrets.get(user, "unknown"))
        if words[0] == "lockflight":
            done = run_lockflight(self.cluster, person, *words[1:], now=self.clock.now)
        else:
            env = self.cluster.env_for(person)
            done = subprocess.run(["sh", "-c", line], env=env, capture_output=True, text=True, check=False)
        print(f"{person}$ {line}\n{done.stdout}{done.stderr}")
        assert exit_code in (None, done.returncode), f"{line}\n{done.stdout}{done.stderr}"
        if "charts/lockflight" in words:
            if self._operator.process is not None:
                self._operator.stop()
            finish_installation(self.cluster)
            self._operator.start()
        return done.stdout + done.stderr

    def log(self) -> str:
        """What ``kubectl logs`` shows of a real pod."""
        return self._operator.process.tail(10_000)

    def wait_for(self, releases: Iterable[str], environment: str, phase: str) -> None:
        for release in releases:
            self.stack.wait_for_phase(f"{release}-{environment}", phase, 2 * MAX_WAIT)

    def production(self) -> dict[str, Any]:
        """By release that runs there: its digest, the ready pods of its Deployments, and the pages that they serve."""
        return {
            row["release"]: (
                row["digest"],
                [
                    each["status"].get("readyReplicas")
                    for each in self.stack.objects("deployments", namespace=row["namespace"])
                ],
                [
                    each["data"].get("index.html")
                    for each in self.stack.objects("configmaps", namespace=row["namespace"])
                ],
            )
            for row in self.stack.status("lfenv", "production").get("targets", ())
        }

    def end(self) -> None:
        if self._operator.process is not None:
            self._operator.kill()
            self._operator.stop()
        self.cluster.down()

    def lose(self) -> None:
        """An empty cluster takes the place of the hub, its workloads, and its volumes. The registry survives."""
        self.end()
        shutil.rmtree(Layout(self.cluster.state).data("etcd"))
        shutil.rmtree(self._operator.folder)
        self.cluster = self.stack.cluster = Cluster.up(self.cluster.state, nodes=1, people=_PEOPLE)
        self._operator = Operator(self.cluster, self._operator.folder, clock=self.clock)
