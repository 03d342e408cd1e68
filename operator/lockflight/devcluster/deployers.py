"""Runs the real Argo CD or Flux beside the embedded cluster, with the permissions of their usual installation.

The cluster's pods are only simulated, so the tool's controllers run as local processes ("companions").
"""

import json
import os
import secrets
import subprocess
import sys
from abc import ABC, abstractmethod
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from time import monotonic
from typing import ClassVar

from lockflight.assets import asset
from lockflight.devcluster.cluster import Cluster, Progress
from lockflight.devcluster.crds import wait_until_established
from lockflight.devcluster.external import push_chart
from lockflight.devcluster.programs import Program
from lockflight.devcluster.state import LOOPBACK, CommandFailedError, DevClusterError, listening

_VALID_FOR = "8760h"
_SAMPLE_STACK = "shop"


def _built(tools: Path) -> Path:
    return tools.parent / "gitops"


class DeployerTool(ABC):
    """A tool whose objects are in the cluster, and whose controllers are companions of it."""

    name: ClassVar[str]
    """The value of `lockflight dev up --deployer`."""
    title: ClassVar[str]
    namespace: ClassVar[str]
    resource: ClassVar[str]
    """The resource of the objects that deploy."""
    programs: ClassVar[tuple[str, ...]]
    """Its processes, in the order in which they start. The last one applies objects."""
    files: ClassVar[tuple[str, ...]] = ()
    """What `make gitops` prepares to run them."""

    def __init__(self, cluster: Cluster, options: Sequence[str] = ()) -> None:
        """``options`` are added to the command line of the controller that applies objects."""
        self.cluster = cluster
        self._options = tuple(options)
        self._built = _built(cluster.tools)

    @classmethod
    def manifests(cls, tools: Path) -> Path:
        """The folder with the tool's own manifests, which exists once it is built. ``tools`` has the control plane."""
        return _built(tools) / "manifests" / cls.name

    @property
    def has_run(self) -> bool:
        """Whether it was ever started in this cluster."""
        return self.cluster.log(self.programs[-1]).is_file()

    def install(self) -> None:
        """Create its CRDs, namespace, and accounts. Can be repeated. Raises `DevClusterError`."""
        manifests = self.manifests(self.cluster.tools)
        if not (manifests.is_dir() and all((self._built / file).is_file() for file in self.files)):
            msg = f"{self.title} was not found in {self._built}: run `make gitops` in a checkout of Lockflight"
            raise DevClusterError(msg)
        namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.namespace}}
        self.cluster.api().apply(f"/api/v1/namespaces/{self.namespace}", namespace)
        self._apply(manifests)
        wait_until_established(self.cluster.api())
        self._configure()

    def start(self) -> None:
        """Start the controllers that are not running, and wait until they listen. Raises `DevClusterError`."""
        for name in self.programs:
            port = self.cluster.reserve_port(name)
            self.cluster.start_companion(self._program(name, port), partial(listening, port))

    def stop(self) -> None:
        """Stop the controllers. Their objects stay."""
        for name in reversed(self.programs):
            self.cluster.stop_companion(name)

    @abstractmethod
    def _configure(self) -> None:
        """Add what the tool's own manifests lack."""

    @abstractmethod
    def _program(self, name: str, port: int) -> Program:
        """How to start one of `programs`, which is ready when it listens on ``port``."""

    def _apply(self, path: Path) -> None:
        self.cluster.kubectl("-n", self.namespace, "apply", "--server-side", "--validate=false", "-f", str(path))

    def _kubeconfig(self, account: str) -> str:
        token = self.cluster.token(self.namespace, account, _VALID_FOR)
        return str(self.cluster.service_account_kubeconfig(self.namespace, account, token))

    def _address(self, name: str) -> str:
        return f"{LOOPBACK}:{self.cluster.reserve_port(name)}"


class ArgoCD(DeployerTool):
    """Argo CD's application controller and repository server, with impersonation.

    Its API server and ApplicationSet controller run only on request.
    """

    name = "argocd"
    title = "Argo CD"
    namespace = "argocd"
    resource = "applications"
    programs = ("argocd-redis", "argocd-repo-server", "argocd-application-controller")
    files = ("argocd", "argocd-redis")
    server: ClassVar[str] = "argocd-server"
    application_sets: ClassVar[str] = "argocd-applicationset-controller"

    def start_server(self, *options: str) -> str:
        """Start the API server, unless it is running, and return its URL. Raises `DevClusterError`."""
        port = self.cluster.reserve_port(self.server)
        redis = self._address(self.programs[0])
        arguments = (
            f"--address={LOOPBACK}",
            f"--port={port}",
            f"--metrics-address={LOOPBACK}",
            f"--metrics-port={self.cluster.reserve_port(f'{self.server}-metrics')}",
            f"--repo-server={self._address(self.programs[1])}",
            f"--redis={redis}",
            f"--repo-server-redis={redis}",
            "--insecure",
        )
        self.cluster.start_companion(self._client(self.server, (*arguments, *options)), partial(listening, port))
        return f"http://{LOOPBACK}:{port}"

    def start_application_sets(self, *options: str) -> None:
        """Start the ApplicationSet controller, unless it is running. Raises `DevClusterError`."""
        name = self.application_sets
        port = self.cluster.reserve_port(name)
        arguments = (
            f"--probe-addr={LOOPBACK}:{port}",
            f"--metrics-addr={self._address(f'{name}-metrics')}",
            f"--webhook-addr={self._address(f'{name}-webhook')}",
            f"--argocd-repo-server={self._address(self.programs[1])}",
        )
        self.cluster.start_companion(self._client(name, (*arguments, *options)), partial(listening, port))

    def stop(self) -> None:
        """Stop all its programs. `start` does not bring back those that run on request."""
        for name in (self.server, self.application_sets):
            self.cluster.stop_companion(name)
        super().stop()

    def _configure(self) -> None:
        patches = {
            # The controller needs this key, which signs logins, also if no API server runs to create it.
            "secret/argocd-secret": {"stringData": {"server.secretkey": secrets.token_urlsafe()}},
            "configmap/argocd-cm": {"data": {"application.sync.impersonation.enabled": "true"}},
        }
        for resource, patch in patches.items():
            command = ("-n", self.namespace, "patch", resource, "--patch-file=/dev/stdin")
            self.cluster.kubectl(*command, stdin=json.dumps(patch))
        registry = {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": "registry", "labels": {"argocd.argoproj.io/secret-type": "repo-creds"}},
            "stringData": {"type": "oci", "url": f"oci://{self.cluster.registry}", "insecureOCIForceHttp": "true"},
        }
        self.cluster.api().apply(f"/api/v1/namespaces/{self.namespace}/secrets/registry", registry)

    def _program(self, name: str, port: int) -> Program:
        redis, repositories, _ = self.programs
        if name == redis:
            return Program(name, (f"{LOOPBACK}:{port}",), executable=self._built / redis)
        arguments: tuple[str, ...]
        if name == repositories:
            arguments = (
                f"--address={LOOPBACK}",
                f"--port={port}",
                f"--metrics-address={LOOPBACK}",
                f"--metrics-port={self.cluster.reserve_port(f'{name}-metrics')}",
                f"--redis={self._address(redis)}",
            )
            return self._part(name, arguments, {})
        arguments = (
            f"--repo-server={self._address(repositories)}",
            f"--redis={self._address(redis)}",
            f"--metrics-port={port}",
        )
        return self._client(name, (*arguments, *self._options))

    def _client(self, name: str, arguments: tuple[str, ...]) -> Program:
        """A part that uses the repository server, and Kubernetes as the service account with its name."""
        kubeconfig = self._kubeconfig(name)
        common = (f"--kubeconfig={kubeconfig}", f"--namespace={self.namespace}")
        # With this, https://kubernetes.default.svc means the cluster of the kubeconfig.
        return self._part(name, (*common, *arguments), {"ARGOCD_FAKE_IN_CLUSTER": "true", "KUBECONFIG": kubeconfig})

    def _part(self, name: str, arguments: tuple[str, ...], env: dict[str, str]) -> Program:
        folder = self.cluster.data(self.name)
        for part in ("tls", "ssh", "plugins"):
            (folder / part).mkdir(exist_ok=True)
        (folder / "ssh" / "ssh_known_hosts").touch()
        common = {
            "PATH": f"{self.cluster.tools}{os.pathsep}{os.environ.get('PATH', os.defpath)}",
            "ARGOCD_GPG_ENABLED": "false",
            "ARGOCD_TLS_DATA_PATH": str(folder / "tls"),
            "ARGOCD_SSH_DATA_PATH": str(folder / "ssh"),
            "ARGOCD_PLUGINSOCKFILEPATH": str(folder / "plugins"),
            # Relative to the state folder, because the path of a socket must be short.
            "ARGOCD_ASK_PASS_SOCK": "argocd-ask-pass.sock",
        }
        # One program acts as every part of Argo CD, depending on the name by which it is called.
        link = folder / name
        link.unlink(missing_ok=True)
        link.symlink_to(self._built / self.name)
        return Program(name, arguments, common | env, link)


class Flux(DeployerTool):
    """Flux's source-controller and kustomize-controller."""

    name = "flux"
    title = "Flux"
    namespace = "flux-system"
    resource = "kustomizations"
    programs = ("source-controller", "kustomize-controller")
    files = programs

    def _configure(self) -> None:
        self._apply(Path(__file__).parent / "flux-rbac.yaml")

    def _program(self, name: str, port: int) -> Program:
        arguments = self._options
        if name == "source-controller":
            storage = self._address(f"{name}-storage")
            folder = self.cluster.data(self.name)
            arguments = (f"--storage-path={folder}", f"--storage-addr={storage}", f"--storage-adv-addr={storage}")
        return Program(
            name,
            (f"--health-addr={LOOPBACK}:{port}", f"--metrics-addr={self._address(f'{name}-metrics')}", *arguments),
            {"KUBECONFIG": self._kubeconfig(name), "RUNTIME_NAMESPACE": self.namespace},
            self._built / name,
        )


DEPLOYER_TOOLS: dict[str, type[DeployerTool]] = {tool.name: tool for tool in (ArgoCD, Flux)}


def ensure_deployers(cluster: Cluster, name: str | None, progress: Progress) -> None:
    """Run the tool ``name``, and every tool that the cluster has had before. Raises `DevClusterError`."""
    for tool in (each(cluster) for each in DEPLOYER_TOOLS.values()):
        if tool.name == name or tool.has_run:
            started_at = monotonic()
            with cluster.alone():
                tool.install()
                tool.start()
            progress(f"{tool.name:<24} ready  {monotonic() - started_at:4.1f} s  in namespace {tool.namespace}")


def ensure_argocd_server(cluster: Cluster, progress: Progress, *, wanted: bool) -> None:
    """Run Argo CD's API server and ApplicationSet controller if they are wanted, or the cluster has had them."""
    tool = ArgoCD(cluster)
    if wanted or cluster.log(tool.server).is_file():
        started_at = monotonic()
        with cluster.alone():
            url = tool.start_server()
            tool.start_application_sets()
        login = f"the password of admin is in Secret {tool.namespace}/argocd-initial-admin-secret"
        progress(f"{tool.server:<24} ready  {monotonic() - started_at:4.1f} s  {url}, {login}")


def ensure_sample_stack(cluster: Cluster, deployer: str, cluster_name: str) -> str:
    """Create the stack of the tool's page in the documentation, unless it exists. Returns what to try next."""
    tool, stack = DEPLOYER_TOOLS[deployer], _SAMPLE_STACK
    page = "docs/try-deployers.md"
    listing = ("get", "environments.lockflight.dev", "-n", stack, "-o", "jsonpath={.items[*].metadata.name}")
    if cluster.kubectl(*listing):
        return f"Stack {stack} exists, and was left as it is. To deploy another one with {tool.title}, see {page}."
    command = ["stack", "init", stack, "--group-prefix=", f"--deployer={deployer}", "--plain-http", "--offline"]
    command += [f"--repository=oci://{cluster.registry}/deployments", "--component=web", "--component=worker"]
    program = [sys.executable, "-P", "-m", "lockflight.cli.main"]
    printed = subprocess.run([*program, *command], env=cluster.env, capture_output=True, text=True, check=False)
    if printed.returncode:
        raise CommandFailedError(["lockflight", *command], printed.returncode, printed.stderr)
    cluster.kubectl("apply", "-f", "-", stdin=printed.stdout)
    chart = push_chart(cluster, asset("charts/sample-app"), "1.0.0").partition("@")[0]
    run_as = "lockflight dev as" + ("" if cluster_name == "default" else f" --name {cluster_name}")
    return (
        f"Stack {stack} deploys with {tool.title}. Try it, with Passed or Failed as RESULT, "
        f"then continue with step 4 of {page}:\n"
        f"  {run_as} jo lockflight -n {stack} release create --application {stack} --version 1.0.0 "
        f"--component web={chart} --evidence static-analysis=RESULT --evidence unit-tests=RESULT --wait integration\n"
        f"  {run_as} admin kubectl -n {tool.namespace} get {tool.resource}"
    )
