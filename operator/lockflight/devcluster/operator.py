"""Runs the operator for a development cluster: as a process, or in a pod if the cluster has a real node."""

import base64
import json
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from time import monotonic, sleep
from typing import IO, Any

from lockflight.adapters.pki import write_private
from lockflight.api.common import API_VERSION, CREATOR_ANNOTATION, CREATOR_GROUPS_ANNOTATION, GUARD_WRITERS_ANNOTATION
from lockflight.assets import asset
from lockflight.devcluster.access import https_status, request
from lockflight.devcluster.cluster import Cluster
from lockflight.devcluster.external import ClusterLike
from lockflight.devcluster.node.requirements import image, push
from lockflight.devcluster.programs import OPERATOR, WEBHOOK
from lockflight.devcluster.state import LOOPBACK, CommandFailedError, DevClusterError, free_port

NAMESPACE = "lockflight-system"


class OperatorError(DevClusterError):
    """The operator did not start, or exited. The message contains the end of its log."""


@dataclass(slots=True)
class OperatorProcess:
    """A running operator."""

    process: subprocess.Popen[bytes]
    log: Path
    port: int
    _file: IO[bytes]

    @property
    def alive(self) -> bool:
        """Whether the process is still running."""
        return self.process.poll() is None

    def wait_ready(self, seconds: float = 60, *, leading: bool = False) -> None:
        """Wait until /readyz returns 200 or, with ``leading``, until the operator holds the leader Lease.

        Raises OperatorError with the end of the log.
        """
        deadline = monotonic() + seconds
        while monotonic() < deadline:
            if not self.alive:
                break
            status, answer = request(self.port, "GET", "/readyz")
            if status == 200 and (not leading or answer.strip() == b"leader"):
                return
            sleep(0.05)
        msg = f"the operator is not ready:\n{self.tail()}"
        raise OperatorError(msg)

    def tail(self, lines: int = 40) -> str:
        """The last lines of its log."""
        return "\n".join(self.log.read_text(errors="replace").splitlines()[-lines:])

    def stop(self, seconds: float = 40) -> int:
        """Send SIGTERM, and SIGKILL after a timeout. Returns the exit code."""
        if self.alive:
            self.process.send_signal(signal.SIGTERM)
        try:
            code = self.process.wait(seconds)
        except subprocess.TimeoutExpired:
            self.kill()
            code = -9
        self._file.close()
        return code

    def leave(self) -> None:
        """Let the operator continue to run when this process ends."""
        # Avoids a warning by Popen about a running child process.
        self.process.returncode = 0
        self._file.close()

    def kill(self) -> None:
        """Kill the operator and its child processes at the same time, to simulate the failure of a node."""
        # Suspend the processes first, so that none of them notices the end of another one.
        with suppress(ProcessLookupError):
            self.process.send_signal(signal.SIGSTOP)
            for child in _children(self.process.pid):
                os.kill(child, signal.SIGKILL)
            self.process.kill()
        self.process.wait()


def _children(pid: int) -> list[int]:
    """The running child processes of ``pid``."""
    listed = subprocess.run(
        ["ps", "-A", "-o", "pid=", "-o", "ppid="], capture_output=True, text=True, check=True
    ).stdout
    pairs = [line.split() for line in listed.splitlines()]
    return [int(child) for child, parent in pairs if int(parent) == pid]


def install(
    cluster: ClusterLike,
    values: Mapping[str, Any] | None = None,
    *,
    sets: Sequence[str] = (),
    keep_values: bool = False,
) -> None:
    """Install or upgrade the operator's chart. ``keep_values`` keeps the values of an existing installation."""
    command = [
        "helm",
        "upgrade",
        "--install",
        "lockflight",
        str(asset("charts/lockflight")),
        "--namespace",
        NAMESPACE,
        "--create-namespace",
        # The API server checks the same, and Helm would first download the schema of every kind in the cluster.
        "--disable-openapi-validation",
    ]
    # --set replaces a whole list, so it has to repeat what the user has added.
    installed = _installed_values(cluster) if keep_values else {}
    needed = {("settings", "plainHttpRegistries"): cluster.registry}
    if isinstance(cluster, Cluster) and not cluster.real_node:
        needed["guard", "platforms"] = "KWOK"
    for (section, name), item in needed.items():
        items = dict.fromkeys([item, *((installed.get(section) or {}).get(name) or ())])
        command += ["--set-json", f"{section}.{name}={json.dumps(list(items))}"]
    if not isinstance(cluster, Cluster):
        # The operator runs as a process. On real nodes, a pod would be a second one.
        command += ["--set", "replicas=0"]
    command += webhook_options(cluster)
    if keep_values:
        command.append("--reset-then-reuse-values")
    for item in sets:
        command += ["--set", item]
    if values is not None:
        command += ["--values", "-"]
    result = subprocess.run(
        command,
        env={**cluster.env, "KUBECONFIG": str(cluster.kubeconfig("admin"))},
        input=json.dumps(values).encode() if values is not None else None,
        capture_output=True,
        check=False,
    )
    if result.returncode:
        msg = f"the chart could not be installed: {result.stderr.decode()}"
        raise OperatorError(msg)
    finish_installation(cluster)


def _installed_values(cluster: ClusterLike) -> Mapping[str, Any]:
    """The values that were given to the operator's chart; none if it is not installed. Raises OperatorError."""
    result = subprocess.run(
        ["helm", "get", "values", "lockflight", "--namespace", NAMESPACE, "--output", "json"],
        env={**cluster.env, "KUBECONFIG": str(cluster.kubeconfig("admin"))},
        capture_output=True,
        text=True,
        check=False,
    )
    if result.returncode and "release: not found" not in result.stderr:
        msg = f"the values of the installed chart could not be read: {result.stderr}"
        raise OperatorError(msg)
    return json.loads(result.stdout or "null") or {}


def finish_installation(cluster: ClusterLike) -> None:
    """After Helm has installed the chart: wait until the API server serves it, and prepare the operator's start."""
    allow_tokens(cluster)
    _wait_served(cluster)
    _wait_roles(cluster)
    restart_webhook(cluster)


_WEBHOOK_DEPLOYMENT = "lockflight-webhook"


def _lacks_stamps(cluster: Cluster) -> bool:
    """Whether the API server is too old for the mutating policies that stamp objects with their author's name."""
    served = cluster.api().get("/apis/admissionregistration.k8s.io/v1")["resources"]
    return all(resource["name"] != "mutatingadmissionpolicies" for resource in served)


def webhook_options(cluster: ClusterLike) -> list[str]:
    """Options for helm that let the API server call the webhook on loopback, because Services lead nowhere here."""
    if not (isinstance(cluster, Cluster) and _lacks_stamps(cluster)):
        return []
    return ["--set", f"admission.webhook.url=https://{LOOPBACK}:{cluster.port(WEBHOOK)}"]


def restart_webhook(cluster: ClusterLike) -> None:
    """Run the webhook as the chart has installed it, if it has, and wait until it is ready. Raises OperatorError."""
    if not isinstance(cluster, Cluster):
        return
    cluster.dismiss(WEBHOOK)
    listing = ("get", "deployment", _WEBHOOK_DEPLOYMENT, "-n", NAMESPACE, "--ignore-not-found")
    if _lacks_stamps(cluster) and cluster.kubectl(*listing):
        start_webhook(cluster).leave()


def start_webhook(cluster: Cluster) -> OperatorProcess:
    """Start the webhook as specified by its Deployment, and wait until it is ready. Raises OperatorError."""
    port = cluster.port(WEBHOOK)
    process = start(
        cluster,
        cluster.state / WEBHOOK,
        extra_env={"LOCKFLIGHT_WEBHOOK_ADDRESS": LOOPBACK, "LOCKFLIGHT_WEBHOOK_PORT": str(port)},
        log=cluster.log(WEBHOOK),
        port=port,
        valid_for=_VALID_FOR,
        deployment=_WEBHOOK_DEPLOYMENT,
    )
    deadline = monotonic() + _READY_SECONDS
    # Like the kubelet's probe, this does not verify the certificate.
    while https_status(port, "/readyz", None) != 200:
        if not process.alive or monotonic() > deadline:
            msg = f"the webhook is not ready:\n{process.tail()}"
            raise OperatorError(msg)
        sleep(0.05)
    return process


def allow_tokens(cluster: ClusterLike) -> None:
    """Allow the admin to create a token for the operator, which the guard would otherwise deny."""
    user = cluster.kubectl("auth", "whoami", "-o", "jsonpath={.status.userInfo.username}")
    line = f"user:{user} create serviceaccounts/token"
    cluster.kubectl("annotate", "--overwrite", "namespace", NAMESPACE, f"{GUARD_WRITERS_ANNOTATION}={line}")


_PROBES: Mapping[str, Mapping[str, Any]] = {
    "Environment": {"tier": "Local"},
    "Release": {"application": "probe", "version": "1.0.0", "chart": {"oci": "oci://probe/probe", "version": "1.0.0"}},
    "Promotion": {"releaseRef": {"name": "probe"}, "environmentRef": {"name": "probe"}},
    "ChangeRequest": {
        "type": "Normal",
        "title": "probe",
        "reason": "probe",
        "releaseRef": {"name": "probe"},
        "environments": ["probe"],
    },
    "FreezeWindow": {"reason": "probe", "timeZone": "UTC", "start": "2020-01-01T00:00:00"},
}


def _wait_served(cluster: ClusterLike, seconds: float = 60) -> None:
    """Wait until the API server accepts Lockflight objects, which takes a moment after the CRDs were installed."""
    user = json.loads(cluster.kubectl("auth", "whoami", "-o", "json"))["status"]["userInfo"]
    # Before Kubernetes 1.36, nothing may be running yet that fills these in.
    stamps = {CREATOR_ANNOTATION: user["username"], CREATOR_GROUPS_ANNOTATION: "\n".join(user["groups"])}
    probes = [
        {"apiVersion": API_VERSION, "kind": kind, "metadata": {"name": "probe", "annotations": stamps}, "spec": spec}
        for kind, spec in _PROBES.items()
    ]
    probe = {"apiVersion": "v1", "kind": "List", "items": probes}
    deadline = monotonic() + seconds
    while True:
        try:
            # To validate a List, kubectl would download the schema of every kind in the cluster.
            cluster.kubectl(
                "create", "-n", NAMESPACE, "--dry-run=server", "--validate=false", "-f", "-", stdin=json.dumps(probe)
            )
        except DevClusterError as error:
            if monotonic() > deadline:
                msg = f"the API server does not take our objects: {error}"
                raise OperatorError(msg) from error
            sleep(0.2)
        else:
            return


def _wait_roles(cluster: ClusterLike, seconds: float = 60) -> None:
    """Wait until a controller has filled the aggregated ClusterRoles."""
    deadline = monotonic() + seconds
    listing = ("get", "clusterroles", "-l", "app.kubernetes.io/name=lockflight", "-o", "json")
    while any(not role.get("rules") for role in json.loads(cluster.kubectl(*listing))["items"]):
        if monotonic() > deadline:
            msg = "nothing puts the roles of people together: does the clusterrole-aggregation controller run?"
            raise OperatorError(msg)
        sleep(0.2)


def start(  # noqa: PLR0913
    cluster: ClusterLike,
    folder: Path,
    *,
    extra_env: Mapping[str, str] | None = None,
    command: Sequence[str] | None = None,
    log: Path | None = None,
    port: int | None = None,
    valid_for: str = "24h",
    deployment: str = "lockflight",
    restart: bool = False,
) -> OperatorProcess:
    """Start the operator as specified by its Deployment. ``folder`` contains its volumes and, by default, its log.

    ``deployment`` can also be ``lockflight-web``, for the web pages, or ``lockflight-agent`` in a target cluster.

    ``command`` overrides the command of the Deployment. ``valid_for`` is the lifetime of the token, which is not
    renewed. ``restart`` starts the operator again when it fails.
    """
    folder.mkdir(parents=True, exist_ok=True)
    pod = _pod(cluster, deployment)
    account = pod["serviceAccountName"]
    container = pod["containers"][0]
    port = port or free_port()
    mounts = {mount["mountPath"]: folder / "volumes" / mount["name"] for mount in container.get("volumeMounts", [])}
    for directory in mounts.values():
        directory.mkdir(parents=True, exist_ok=True)
    environment = {item["name"]: _variable(cluster, item, mounts) for item in container.get("env", [])}
    # Operators share this machine's ports, and the other one serves agents, too.
    environment.pop("LOCKFLIGHT_AGENTS_PORT", None)
    for volume in pod.get("volumes", []):
        if "secret" in volume:
            _write_secret(cluster, volume["secret"], folder / "volumes" / volume["name"])
    token = cluster.token(NAMESPACE, account, valid_for)
    environment |= {
        "KUBECONFIG": str(cluster.service_account_kubeconfig(NAMESPACE, account, token)),
        "LOCKFLIGHT_HTTP_PORT": str(port),
        "LOCKFLIGHT_WEB_HTTP_PORT": str(port),
        "PATH": cluster.env["PATH"],
        "HOME": str(folder),
        **(extra_env or {}),
    }
    if shutil.which("helm-engine", path=cluster.env["PATH"]) is None:
        # `make demo` does not build it if Helm can be downloaded.
        environment["LOCKFLIGHT_HELM_ENGINE"] = "program"
    run = list(command or [*container.get("command", []), *container.get("args", [])])
    if run and Path(run[0]).name.startswith("python"):
        run[0] = sys.executable
    if restart:
        run = [sys.executable, "-P", "-m", "lockflight.devcluster.restart", *run]
    log = log or folder / "operator.log"
    log.parent.mkdir(parents=True, exist_ok=True)
    file = log.open("ab")
    process = subprocess.Popen(
        run,
        env=environment,
        stdout=file,
        stderr=subprocess.STDOUT,
        stdin=subprocess.DEVNULL,
        start_new_session=True,
    )
    if isinstance(cluster, Cluster):
        # Stopping the cluster also stops the operator.
        cluster.adopt({"lockflight": OPERATOR, _WEBHOOK_DEPLOYMENT: WEBHOOK}.get(deployment, deployment), process.pid)
    return OperatorProcess(process, log, port, file)


def _variable(cluster: ClusterLike, item: Mapping[str, Any], mounts: Mapping[str, Path]) -> str:
    """The value of an environment variable, with the folders that replace the volumes."""
    reference = item.get("valueFrom", {}).get("secretKeyRef")
    if reference is not None:
        return _secret(cluster, reference["name"])[reference["key"]].decode()
    value: str = item.get("value", "")
    return next((value.replace(path, str(folder)) for path, folder in mounts.items() if path in value), value)


def _write_secret(cluster: ClusterLike, source: Mapping[str, Any], folder: Path) -> None:
    """Write the entries of a Secret to a volume, like a kubelet."""
    data = _secret(cluster, source["secretName"])
    for item in source.get("items") or [{"key": key, "path": key} for key in data]:
        write_private(folder / item["path"], data[item["key"]])


def _secret(cluster: ClusterLike, name: str) -> dict[str, bytes]:
    secret = json.loads(cluster.kubectl("get", "secret", name, "-n", NAMESPACE, "-o", "json"))
    return {key: base64.b64decode(value) for key, value in secret.get("data", {}).items()}


def _pod(cluster: ClusterLike, deployment: str) -> dict[str, Any]:
    result = subprocess.run(
        [
            "kubectl",
            "--kubeconfig",
            str(cluster.kubeconfig("admin")),
            "-n",
            NAMESPACE,
            "get",
            "deployment",
            deployment,
            "-o",
            "json",
        ],
        env=cluster.env,
        capture_output=True,
        check=True,
    )
    pod: dict[str, Any] = json.loads(result.stdout)["spec"]["template"]["spec"]
    return pod


_READY_SECONDS = 180.0
_VALID_FOR = "8760h"


def ensure_operator(cluster: Cluster) -> None:
    """Install the operator's chart and start the operator, unless it is running. Returns when it is ready.

    Raises OperatorError if the chart cannot be installed or the operator does not become ready.
    """
    if cluster.real_node:
        ensure_pod(cluster)
        return
    with cluster.alone():
        running = cluster.operator
        if running is not None and running.alive:
            if cluster.webhook is not None and not cluster.webhook.alive:
                restart_webhook(cluster)
            return
        install(cluster, keep_values=True)
        process = start(
            cluster,
            cluster.state / OPERATOR,
            log=cluster.log(OPERATOR),
            port=cluster.port(OPERATOR),
            valid_for=_VALID_FOR,
            restart=True,
        )
        try:
            process.wait_ready(_READY_SECONDS, leading=True)
        finally:
            process.leave()


def leave_out_operator(cluster: Cluster) -> None:
    """Stop the operator in the background. Its chart stays installed, for an operator that is started manually."""
    if cluster.real_node:
        leave_out_pod(cluster)
        return
    with cluster.alone():
        cluster.dismiss(OPERATOR)
        if cluster.webhook is None or not cluster.webhook.alive:
            restart_webhook(cluster)


_REPOSITORY = "lockflight/lockflight"
_POD_READY_SECONDS = 180
_DEPLOYMENT = "deployment/lockflight"


def ensure_pod(cluster: Cluster) -> None:
    """Install the operator's chart with the image built from this checkout. Return when the operator holds its Lease.

    Raises OperatorError, with the pod's events and log, if the operator does not become ready.
    """
    with cluster.alone():
        repository, digest = push(cluster.registry, image("lockflight"), _REPOSITORY, "dev").split("@")
        image_options = (f"image.repository={repository}", f"image.digest={digest}")
        install(cluster, sets=image_options, keep_values=True)
        cluster.kubectl("scale", _DEPLOYMENT, "--replicas=1", "-n", NAMESPACE)
        try:
            cluster.kubectl("rollout", "status", _DEPLOYMENT, "-n", NAMESPACE, f"--timeout={_POD_READY_SECONDS}s")
        except CommandFailedError as error:
            msg = f"the operator's pod did not become ready: {error.stderr.strip()}\n{_why(cluster)}"
            raise OperatorError(msg) from error
        _wait_leading(cluster)


def leave_out_pod(cluster: Cluster) -> None:
    """Stop the operator's pod. The chart stays installed, so that you can start an operator yourself."""
    with cluster.alone(), suppress(CommandFailedError):
        cluster.kubectl("scale", _DEPLOYMENT, "--replicas=0", "-n", NAMESPACE)


def operator_logs(cluster: Cluster, *, lines: int, follow: bool) -> list[str]:
    """Return the kubectl command that prints the log of the operator's pod."""
    kubectl = str(cluster.tools / "kubectl")
    return [kubectl, "logs", _DEPLOYMENT, "-n", NAMESPACE, f"--tail={lines}", *(["--follow"] if follow else [])]


def _wait_leading(cluster: Cluster) -> None:
    deadline = monotonic() + _POD_READY_SECONDS
    pods = ("get", "pods", "-n", NAMESPACE, "-l", "app.kubernetes.io/name=lockflight", "-o", "json")
    while monotonic() < deadline:
        names = [pod["metadata"]["name"] for pod in json.loads(cluster.kubectl(*pods))["items"]]
        holders = cluster.kubectl("get", "leases", "-n", NAMESPACE, "-o", "jsonpath={.items[*].spec.holderIdentity}")
        if any(holder.startswith(f"{name}_") for holder in holders.split() for name in names):
            return
        sleep(0.2)
    msg = f"the operator did not get its leader Lease within {_POD_READY_SECONDS} s:\n{_why(cluster)}"
    raise OperatorError(msg)


def _why(cluster: Cluster) -> str:
    """Return warning events and the end of the operator's log."""
    parts = []
    for command in (
        ("events", "-n", NAMESPACE, "--types=Warning"),
        ("logs", _DEPLOYMENT, "-n", NAMESPACE, "--tail=40"),
    ):
        try:
            parts.append(cluster.kubectl(*command))
        except CommandFailedError as error:
            parts.append(error.stderr)
    return "\n".join(parts)
