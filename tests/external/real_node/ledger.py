"""A stack with the application in ./chart: PostgreSQL, Deployment api, the hook migrate, and CronJob report."""

import json
import shutil
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from lockflight.devcluster.state import CommandFailedError
from tests.e2e.stack import Stack
from tests.waiting import eventually

CHART = Path(__file__).parent / "chart"
RESTRICTED = {
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "runAsNonRoot": True,
    "seccompProfile": {"type": "RuntimeDefault"},
}
PATIENCE = 400
"""Seconds for a deployment with real pods."""


def client_pod(name: str, image: str, url: str) -> dict[str, Any]:
    """It sends five requests a second, and logs each answer, or "failed". The image needs Python."""
    command = ["python", "-c", (CHART / "app.py").read_text(), "request_forever", url]
    container = {"name": "client", "image": image, "command": command, "securityContext": RESTRICTED}
    spec = {"containers": [container], "terminationGracePeriodSeconds": 1}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}


@dataclass
class Ledger(Stack):
    """Call ``install``, then ``version`` and ``deploy``."""

    image: str = ""
    database_image: str = ""

    def install(self, environments: Sequence[Mapping[str, Any]], **options: Any) -> None:
        """Also create a volume for each environment, which the user of the database may write to."""
        super().install(environments, **options)
        for namespace in (self.target(each["name"]) for each in environments):
            folder = self.folder / namespace
            folder.mkdir(exist_ok=True)
            folder.chmod(0o777)
            spec = {
                "capacity": {"storage": "1Gi"},
                "accessModes": ["ReadWriteOnce"],
                "storageClassName": "standard",
                "hostPath": {"path": str(folder)},
                "claimRef": {"namespace": namespace, "name": "data"},
            }
            volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": namespace}, "spec": spec}
            self.kubectl("apply", "-f", "-", stdin=json.dumps(volume))

    def target(self, environment: str) -> str:
        return f"{self.name}-{environment}"

    def version(self, version: str, **values: Any) -> str:
        """Create a release, with values as in chart/values.yaml. Returns its name."""
        self.push(version)
        return self.release(version, values=values)

    def push(self, version: str) -> tuple[str, str]:
        """Push the chart. Returns its OCI reference and digest."""

        def replace_sample(folder: Path) -> None:
            shutil.rmtree(folder)
            shutil.copytree(CHART, folder, ignore=shutil.ignore_patterns("__pycache__"))
            images = {"image": self.image, "databaseImage": self.database_image}
            for name, changes in (("Chart.yaml", {"version": version}), ("values.yaml", images)):
                (folder / name).write_text(yaml.safe_dump(yaml.safe_load((CHART / name).read_text()) | changes))

        return self.chart(version, edit=replace_sample)

    def start(self, release: str, environment: str) -> str:
        """Promote a release; to production with the approved change chg-RELEASE. Returns the promotion's name."""
        if environment == "production":
            strategy = "HelmRollback" if self.status("lfenv", environment).get("targets") else "Uninstall"
            change = self.change(f"chg-{release}", release, rollbackPlan={"strategy": strategy})
            self.approve_plan(change)
        return self.promote(release, environment)

    def deploy(self, release: str, environment: str, phase: str = "Succeeded") -> dict[str, Any]:
        """Promote a release, and wait for the end. Returns the promotion's status."""
        return self.wait_for_phase(self.start(release, environment), phase, PATIENCE)

    def pods(self, environment: str, labels: str) -> list[dict[str, Any]]:
        return self.objects("pods", labels=labels, namespace=self.target(environment))

    def count_requests(self, environment: str) -> None:
        """Start a pod outside of the stack that sends five requests a second."""
        pod = client_pod(self.name, self.image, self._url(environment))
        self.kubectl("apply", "-f", "-", stdin=json.dumps(pod), namespace="default")
        self.kubectl("wait", "--for=condition=Ready", f"pod/{self.name}", "--timeout=3m", namespace="default")
        eventually(self.answers, "the first request")

    def answers(self) -> Counter[str]:
        """How many requests each version has answered, and how many have "failed"."""
        return Counter(self.kubectl("logs", self.name, namespace="default").split())

    def request(self, environment: str, path: str) -> str:
        """Ask the application, from the pod of ``count_requests``."""
        call = ("python", "-c", (CHART / "app.py").read_text(), "get", self._url(environment) + path)
        return self.kubectl("exec", self.name, "--", *call, namespace="default")

    def events(self, environment: str) -> list[str]:
        """What the database has noted: start-VERSION and finish-VERSION for each migration, and report."""
        return self.request(environment, "events").split()

    def uninstall(self) -> None:
        """Stop all pods of this stack."""
        self.kubectl("delete", "pod", self.name, "--ignore-not-found", "--wait=false", namespace="default")
        self.remove()
        if targets := [self.target(each["name"]) for each in self.values.get("environments", ())]:
            with suppress(CommandFailedError):
                self.kubectl("label", "namespace", *targets, "lockflight.dev/tier-")
            self.kubectl("delete", "namespace", *targets, "--ignore-not-found", "--wait=false")

    def _url(self, environment: str) -> str:
        return f"http://api.{self.target(environment)}/"
