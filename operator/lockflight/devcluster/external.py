"""Selects the cluster for the demo, the tests, and the benchmark, and pushes charts to its local registry.

``open_cluster`` starts the embedded control plane by default. ``ExternalCluster`` is the alternative: the cluster in
KUBECONFIG, or one that kind creates in Docker. ``ClusterLike`` is the interface that they share.
"""

import base64
import os
import re
import shutil
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Protocol

import yaml

from lockflight.adapters.pki import Pair, key_pem, new_key, signing_request, write_private
from lockflight.devcluster import access, programs
from lockflight.devcluster.access import ADMIN, Access, Person, http_status
from lockflight.devcluster.cluster import Cluster, Progress
from lockflight.devcluster.state import (
    CLIENT_TOOLS,
    LOOPBACK,
    CommandFailedError,
    DevClusterError,
    Layout,
    NotReadyError,
    default_tools,
    exclusive,
    free_port,
    private_folder,
    require_tools,
)
from lockflight.devcluster.supervisor import Record, Supervisor

_SIGNER = "kubernetes.io/kube-apiserver-client"
_SIGNING_PATIENCE = 30.0


class ExternalCluster(Access):
    """A cluster with an admin kubeconfig. People get client certificates through its CSR API."""

    audit_log: Path | None = None
    """The audit log of an external cluster cannot be read."""

    def __init__(self, supervisor: Supervisor, kind_name: str) -> None:
        """Use `open` instead. `kind_name` is the kind cluster that `down` deletes, if any."""
        self._supervisor = supervisor
        self._kind_name = kind_name
        layout = supervisor.layout
        cluster = yaml.safe_load(layout.kubeconfig(ADMIN).read_text())["clusters"][0]["cluster"]
        ca = layout.root / "ca.crt"
        ca.write_bytes(base64.b64decode(cluster["certificate-authority-data"]))
        super().__init__(layout, supervisor.record.tools, cluster["server"], ca)

    @classmethod
    def open(
        cls,
        state: Path,
        *,
        kind: bool,
        people: Sequence[Person] = (),
        detached: bool = False,
        progress: Callable[[str], None] = lambda _: None,
    ) -> ExternalCluster:
        """A new kind cluster, or the current context of KUBECONFIG, which is left running by `down`.

        Raises `CommandFailedError` when kind or kubectl fail and `DevClusterError` when the API server does not answer.
        """
        layout = Layout(state.resolve())
        tools = default_tools()
        require_tools(tools, CLIENT_TOOLS)
        for folder in (layout.root, layout.logs, layout.pki, layout.kubeconfig(ADMIN).parent):
            private_folder(folder)
        name = f"lockflight-{layout.root.name}"
        with exclusive(layout.lock):
            if kind:
                progress(f"kind creates the cluster {name}")
                _run(["kind", "create", "cluster", "--name", name, "--kubeconfig", str(layout.kubeconfig(ADMIN))])
            else:
                flat = [str(tools / "kubectl"), "config", "view", "--minify", "--flatten", "--raw"]
                write_private(layout.kubeconfig(ADMIN), _run(flat).encode())
            supervisor = Supervisor(layout, Record(tools, 0, {"registry": free_port()}))
            cluster = cls(supervisor, kind_name=name if kind else "")
            cluster._start(people, detached=detached, progress=progress)
        return cluster

    @property
    def registry(self) -> str:
        """`host:port` of the OCI registry (plain HTTP), reachable from this machine."""
        return f"{LOOPBACK}:{self._supervisor.record.ports['registry']}"

    def add_person(self, person: Person) -> Path:
        """Request a client certificate for a person from the cluster, and write the kubeconfig."""
        key = new_key()
        pair = Pair(self._layout.pki / f"client-{person.name}.crt", self._layout.pki / f"client-{person.name}.key")
        write_private(pair.key, key_pem(key))
        request = {
            "apiVersion": "certificates.k8s.io/v1",
            "kind": "CertificateSigningRequest",
            "metadata": {"generateName": f"lockflight-dev-{person.name}-"},
            "spec": {
                "request": base64.b64encode(signing_request(key, person.name, person.groups)).decode(),
                "signerName": _SIGNER,
                "usages": ["client auth"],
                "expirationSeconds": 86_400,
            },
        }
        name = self.kubectl("create", "-f", "-", "-o", "name", stdin=yaml.safe_dump(request)).strip()
        self.kubectl("certificate", "approve", name)
        pair.cert.write_bytes(base64.b64decode(self._signed(name)))
        self.kubectl("delete", name)
        path = self._layout.kubeconfig(person.name)
        return access.for_certificate(path, server=self.server, ca=self.ca, user=person.name, pair=pair)

    def check(self) -> None:
        """Raise `ProgramCrashedError` when the registry exited unexpectedly."""
        self._supervisor.check()

    def down(self, *, purge: bool = False) -> None:
        """Stop the registry, and delete the cluster if kind created it. `purge` also deletes the state folder."""
        self._supervisor.stop()
        if self._kind_name:
            _run(["kind", "delete", "cluster", "--name", self._kind_name])
        _clean_up(self._supervisor, purge=purge)

    def _start(self, people: Sequence[Person], *, detached: bool, progress: Callable[[str], None]) -> None:
        try:
            if not detached:
                self._supervisor.tie_to_caller()
            port = self._supervisor.record.ports["registry"]
            self._supervisor.launch(programs.registry(self._layout, self._supervisor.record.ports))
            self._supervisor.wait("registry", lambda: http_status(port, "/v2/") == 200)
            progress(f"registry ready  http://{self.registry}")
            self.kubectl("version")
            progress(f"API server answers  {self.server}")
            if people:
                self._refuse_installation()
            for person in people:
                self.add_person(person)
        except BaseException:
            self.down()
            raise

    def _refuse_installation(self) -> None:
        """Sample people must not get into a cluster that Lockflight protects, and its settings must not be replaced."""
        operators = ("get", "deployments", "--all-namespaces", "--selector=app.kubernetes.io/name=lockflight")
        if namespaces := self.kubectl(*operators, "-o", "jsonpath={.items[*].metadata.namespace}").split():
            msg = (
                f"Lockflight is already installed in namespace {namespaces[0]} of {self.server}, so nothing was "
                "changed. Choose another cluster, or uninstall it first (docs/install.md#uninstall)"
            )
            raise DevClusterError(msg)

    def _signed(self, name: str) -> str:
        deadline = time.monotonic() + _SIGNING_PATIENCE
        while time.monotonic() < deadline:
            if certificate := self.kubectl("get", name, "-o", "jsonpath={.status.certificate}"):
                return certificate
            time.sleep(0.1)
        raise NotReadyError(name, _SIGNING_PATIENCE, f"no controller signs for {_SIGNER}")


def _clean_up(stopped: Supervisor, *, purge: bool) -> None:
    layout = stopped.layout
    if purge:
        shutil.rmtree(layout.root)
    elif not stopped.record.is_embedded:
        # Only the logs are worth keeping. These folders hold credentials of a cluster that may still exist.
        for folder in (layout.pki, layout.kubeconfig(ADMIN).parent):
            shutil.rmtree(folder, ignore_errors=True)


def _run(argv: list[str]) -> str:
    try:
        result = subprocess.run(argv, capture_output=True, text=True, check=False)
    except FileNotFoundError:
        msg = f"{argv[0]} is not installed"
        raise DevClusterError(msg) from None
    if result.returncode:
        raise CommandFailedError(argv, result.returncode, result.stderr)
    return result.stdout


# Selecting the cluster for the demo, the tests, and the benchmark
#
# `LOCKFLIGHT_CLUSTER` is `embedded` (the default), `kubeconfig` (the cluster in KUBECONFIG, which is only changed by
# the caller), or `kind` (a temporary cluster in Docker).


class ClusterLike(Protocol):
    """The interface that all clusters have in common."""

    server: str
    """URL of the API server."""
    ca: Path
    """The certificate authority of the API server."""

    @property
    def registry(self) -> str:
        """`host:port` of an OCI registry on loopback."""

    @property
    def audit_log(self) -> Path | None:
        """The API server's audit log; None if it cannot be read."""

    @property
    def env(self) -> dict[str, str]:
        """Environment for commands, without a KUBECONFIG."""

    def env_for(self, name: str) -> dict[str, str]:
        """Environment for commands run as a person."""

    def kubeconfig(self, name: str = ADMIN) -> Path:
        """The kubeconfig of a person."""

    def add_person(self, person: Person) -> Path:
        """Create a client certificate and kubeconfig for a person."""

    def kubectl(self, *args: str, person: str = ADMIN, stdin: str | None = None, timeout: float = 180) -> str:
        """Run kubectl as a person."""

    def token(self, namespace: str, name: str, duration: str = "1h") -> str:
        """A bearer token of a service account."""

    def service_account_kubeconfig(self, namespace: str, name: str, token: str) -> Path:
        """A kubeconfig that proves a service account."""

    def check(self) -> None:
        """Raise `ProgramCrashedError` if a program exited unexpectedly."""

    def down(self, *, purge: bool = False) -> None:
        """Stop everything that was started for the cluster."""


def describe_choice() -> str:
    """A sentence that says which cluster `open_cluster` is going to use. Raises `CommandFailedError`."""
    if os.environ.get("LOCKFLIGHT_CLUSTER") != "kubeconfig":
        return "Starting a real API server on this machine."
    context = _run([str(default_tools() / "kubectl"), "config", "current-context"]).strip()
    return f"Installing Lockflight into context {context}."


def stop_cluster(state: Path, *, purge: bool) -> None:
    """Stop the recorded programs of any kind of cluster. `purge` also deletes its folder. Raises `NotUpError`."""
    supervisor = Supervisor.attach(Layout(state.resolve()))
    with exclusive(supervisor.layout.lock):
        if supervisor.reload():
            supervisor.stop()
            _clean_up(supervisor, purge=purge)


def discard_state(state: Path) -> None:
    """Make room for a demo by deleting an earlier one. Raises `DevClusterError` for a cluster of the user's own."""
    layout = Layout(state)
    if not layout.record.is_file():
        layout.from_dev_up.unlink(missing_ok=True)
        return
    if layout.from_dev_up.exists():
        msg = (
            f"the demo would delete cluster {state.name}, which lockflight dev up has created: choose another --name, "
            f"or delete it: lockflight dev down --name {state.name} --purge"
        )
        raise DevClusterError(msg)
    stop_cluster(state, purge=True)


def open_cluster(
    state: Path,
    *,
    nodes: int = 2,
    people: Sequence[Person] = (),
    detached: bool = False,
    progress: Progress = lambda _: None,
) -> ClusterLike:
    """Open the cluster selected by `LOCKFLIGHT_CLUSTER`.

    Raises `DevClusterError` for an unknown value, and the errors of the selected cluster.
    """
    kind = os.environ.get("LOCKFLIGHT_CLUSTER") or "embedded"
    if kind == "embedded":
        return Cluster.up(state, nodes=nodes, people=people, detached=detached, progress=progress)
    if kind in {"kubeconfig", "kind"}:
        return ExternalCluster.open(state, kind=kind == "kind", people=people, detached=detached, progress=progress)
    msg = f"LOCKFLIGHT_CLUSTER={kind} is not supported: use embedded, kubeconfig or kind"
    raise DevClusterError(msg)


# Pushing charts


_PUSHED = re.compile(r"^Pushed: (\S+)$", re.MULTILINE)
_DIGEST = re.compile(r"^Digest: (sha256:[0-9a-f]{64})$", re.MULTILINE)


def push_chart(cluster: ClusterLike, folder: Path, version: str | None = None) -> str:
    """Package and push a chart. Returns its reference, ``oci://HOST/charts/NAME:VERSION@DIGEST``.

    ``version`` overrides the chart's own version. Raises CommandFailedError.
    """
    with TemporaryDirectory(prefix="lockflight-chart-") as packed:
        # Does not update dependencies. If needed, run `helm dependency update` before.
        _helm(cluster, "package", str(folder), "-d", packed, *(("--version", version) if version else ()))
        (archive,) = Path(packed).iterdir()
        output = _helm(cluster, "push", str(archive), f"oci://{cluster.registry}/charts", "--plain-http")
    pushed, digest = _PUSHED.search(output), _DIGEST.search(output)
    if pushed is None or digest is None:
        msg = f"helm push did not say what it pushed: {output}"
        raise DevClusterError(msg)
    return f"oci://{pushed[1]}@{digest[1]}"


def _helm(cluster: ClusterLike, *arguments: str) -> str:
    result = subprocess.run(["helm", *arguments], env=cluster.env, capture_output=True, text=True, check=False)
    if result.returncode:
        raise CommandFailedError(["helm", *arguments], result.returncode, result.stderr)
    return result.stdout + result.stderr
