"""The operator process on a real API server, beside whatever else runs there: a root namespace, a Lease and a service
account of its own, with exactly the rights that the chart gives."""

import json
import shutil
import subprocess
import sys
import urllib.request
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.error import HTTPError

import pytest

from lockflight.assets import asset
from lockflight.devcluster.external import ClusterLike
from lockflight.devcluster.operator import OperatorProcess
from lockflight.devcluster.state import free_port
from tests.apiserver import ApiServer, connected
from tests.documents import parsed
from tests.real import apply, install_crds
from tests.waiting import eventually

ROOT = "runtime-system"
USER = f"system:serviceaccount:{ROOT}:lockflight"


@dataclass
class Bench:
    """Operators of this root namespace, and what the API server has seen of them."""

    cluster: ClusterLike
    folder: Path
    processes: list[OperatorProcess] = field(default_factory=list)
    written: list[str] = field(default_factory=list)
    read_to: int = 0
    """The position in the audit log, which grows to tens of megabytes."""

    @property
    def api(self) -> ApiServer:
        """The API server, as the admin."""
        return connected(self.cluster.kubeconfig())

    def start(self, *, kubeconfig: Path | None = None, **env: str) -> OperatorProcess:
        """Start another operator, by default as the service account. Settings have no prefix ``LOCKFLIGHT_``."""
        folder = self.folder / str(len(self.processes))
        folder.mkdir()
        port = free_port()
        if kubeconfig is None:
            token = self.cluster.token(ROOT, "lockflight", "1h")
            kubeconfig = self.cluster.service_account_kubeconfig(ROOT, "lockflight", token)
        environment = {
            "PATH": self.cluster.env["PATH"],
            "HOME": str(folder),
            "KUBECONFIG": str(kubeconfig),
            "LOCKFLIGHT_ROOT_NAMESPACE": ROOT,
            "LOCKFLIGHT_CACHE_DIR": str(folder / "cache"),
            "LOCKFLIGHT_HTTP_PORT": str(port),
            "LOCKFLIGHT_LEASE_SECONDS": "6",
            **{f"LOCKFLIGHT_{name.upper()}": value for name, value in env.items()},
        }
        log = folder / "operator.log"
        file = log.open("ab")
        process = subprocess.Popen(
            [sys.executable, "-m", "lockflight.main"],
            env=environment,
            stdout=file,
            stderr=subprocess.STDOUT,
            stdin=subprocess.DEVNULL,
            start_new_session=True,
        )
        started = OperatorProcess(process, log, port, file)
        self.processes.append(started)
        return started

    def leader(self, **env: str) -> OperatorProcess:
        """Start an operator, and wait until it is the leader."""
        started = self.start(**env)
        self.wait_role(started, "leader")
        return started

    def wait_role(self, operator: OperatorProcess, role: str) -> None:
        """Return once the operator is ready as leader or standby."""

        def there() -> bool:
            assert operator.alive, operator.tail()
            return self.get(operator, "readyz") == f"{role}\n"

        eventually(there, f"the operator is {role}")

    def get(self, operator: OperatorProcess, path: str) -> str | None:
        """The operator's answer over HTTP; None if it does not listen."""
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{operator.port}/{path}", timeout=30) as answer:
                return str(answer.read().decode())
        except HTTPError as error:
            return error.read().decode()
        except OSError:
            return None

    def metric(self, operator: OperatorProcess, name: str) -> float:
        """A value of /metrics by name with labels; 0 if it is missing."""
        for line in (self.get(operator, "metrics") or "").splitlines():
            known, _, value = line.rpartition(" ")
            if known == f"lockflight_{name}":
                return float(value)
        return 0.0

    def logged(self, operator: OperatorProcess, message: str) -> list[dict[str, Any]]:
        """Log lines with that message."""
        lines = [json.loads(line) for line in operator.log.read_text().splitlines() if line.startswith("{")]
        return [line for line in lines if line.get("message") == message]

    def show(self, kind: str, namespace: str, name: str) -> dict[str, Any]:
        """An object as JSON; empty if it does not exist."""
        return self.api.get(kind, name, namespace)

    def writes(self) -> list[str]:
        """All writes of the operators in this root namespace, from the audit log.

        Their Lease, reviews and dry runs apart.
        """
        log = self.cluster.audit_log
        if log is None:
            pytest.fail("this provider has no audit log to look into")
        with log.open("rb") as file:
            file.seek(self.read_to)
            for line in file:
                if not line.endswith(b"\n"):
                    # Not written to its end yet.
                    break
                self.read_to += len(line)
                if USER.encode() in line and (write := _write(json.loads(line))):
                    self.written.append(write)
        return list(self.written)


def _write(event: Mapping[str, Any]) -> str:
    """The write of an operator in this root namespace; empty for other events."""
    about = event.get("objectRef", {})
    if (
        event["user"]["username"] != USER
        or event["verb"] in ("get", "list", "watch")
        or about.get("resource") in ("leases", "subjectaccessreviews", "selfsubjectreviews")
        or "dryRun=All" in event["requestURI"]
    ):
        return ""
    return f"{event['verb']} {about.get('resource')} {about.get('namespace')}/{about.get('name')}"


@pytest.fixture(scope="session")
def prepared(cluster: ClusterLike) -> None:
    """CRDs, root namespace, and permissions from the chart, under separate names."""
    install_crds(cluster)
    helm = shutil.which("helm", path=cluster.env["PATH"])
    assert helm is not None
    chart = str(asset("charts/lockflight"))
    rendered = subprocess.run(
        [helm, "template", "lockflight", chart, "--namespace", ROOT, "--show-only", "templates/rbac.yaml"],
        env=cluster.env,
        check=True,
        capture_output=True,
    ).stdout
    # That role would send the commands of all other tests in this cluster to this root namespace.
    rights = [each for each in parsed(rendered) if each["metadata"]["name"] != "lockflight-operator-namespace"]
    for document in rights:
        document["metadata"]["name"] += "-runtime"
        if "roleRef" in document:
            document["roleRef"]["name"] += "-runtime"
    core: list[dict[str, Any]] = [
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": ROOT}},
        {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "lockflight", "namespace": ROOT}},
    ]
    apply(cluster, *core, *rights)


@pytest.fixture
def bench(prepared: None, cluster: ClusterLike, tmp_path: Path) -> Iterator[Bench]:
    """Starts operators. Afterwards, all of them are ended, and their Lease is deleted."""
    made = Bench(cluster, tmp_path)
    yield made
    for process in made.processes:
        if process.alive:
            process.kill()
    made.api.delete("lease", "lockflight", ROOT)


@pytest.fixture
def team(cluster: ClusterLike, request: pytest.FixtureRequest) -> Iterator[str]:
    """A stack's namespace for one test."""
    name = "runtime-" + request.node.name.removeprefix("test_").replace("_", "-")[:40].strip("-")
    apply(cluster, {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
    # Without one, a freeze there would belong to no stack.
    environment = {"metadata": {"name": "local", "namespace": name}, "spec": {"tier": "Local"}}
    apply(cluster, {"apiVersion": "lockflight.dev/v1alpha1", "kind": "Environment", **environment})
    yield name
    connected(cluster.kubeconfig()).delete("namespace", name)
