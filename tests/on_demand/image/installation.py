"""An embedded cluster with the Deployments of all five processes, as the charts render them."""

import base64
import json
import subprocess
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import yaml

from lockflight.api.common import API_VERSION
from lockflight.assets import asset
from lockflight.devcluster.cluster import Cluster
from lockflight.devcluster.operator import NAMESPACE, install
from lockflight.devcluster.state import LOOPBACK
from tests.commands import run_lockflight
from tests.on_demand.image.containers import Container, container_of

OPERATOR, PAGES, CONNECTOR = "lockflight", "lockflight-web", "lockflight-connector"
WEBHOOK, AGENT = "lockflight-webhook", "lockflight-agent"
PROCESSES = (OPERATOR, PAGES, CONNECTOR, AGENT, WEBHOOK)

_TARGET = "target"
_WITHOUT_STAMPING_POLICIES = "1.34.0"
"""A version of Kubernetes for which the chart has the webhook."""
_PORT_VARIABLES = {
    OPERATOR: "LOCKFLIGHT_HTTP_PORT",
    PAGES: "LOCKFLIGHT_WEB_HTTP_PORT",
    CONNECTOR: "LOCKFLIGHT_HTTP_PORT",
}
VALUES = {
    "web": {"enabled": True, "address": "https://lockflight.example"},
    "connector": {"enabled": True},
    "clusters": {"agents": [_TARGET]},
}


class Installation:
    """The cluster is the hub, and also the target of the agent."""

    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self._cluster = cluster
        self._folder = folder

    def install(self) -> None:
        """Create all objects. No process runs yet."""
        install(self._cluster, VALUES)
        self._add_agent()
        # Last, because the API server asks the webhook from then on.
        port = self.port(WEBHOOK)
        webhook = {"admission": {"webhook": {"port": port, "url": f"https://{LOOPBACK}:{port}"}}}
        self._apply(self._render("lockflight", "webhook.yaml", VALUES | webhook))

    def deployments(self) -> dict[str, dict[str, Any]]:
        """By name."""
        return {each["metadata"]["name"]: each for each in self._get("deployments")["items"]}

    def port(self, name: str) -> int:
        """Where a process listens. It is not the chart's port, because all share the network of this machine."""
        return self._cluster.reserve_port(f"container-{name}")

    def container(self, deployment: Mapping[str, Any]) -> Container:
        """The container of a Deployment, with what a kubelet adds."""
        name = deployment["metadata"]["name"]
        token = self._cluster.token(NAMESPACE, deployment["spec"]["template"]["spec"]["serviceAccountName"])
        authority = self._get("configmap", "kube-root-ca.crt")["data"]["ca.crt"]
        account = {"token": token.encode(), "ca.crt": authority.encode(), "namespace": NAMESPACE.encode()}
        container = container_of(deployment, self._secret, account, self._folder / name)
        added = {
            "KUBERNETES_SERVICE_HOST": LOOPBACK,
            "KUBERNETES_SERVICE_PORT": str(self._cluster.port("kube-apiserver")),
        }
        if name in _PORT_VARIABLES:
            added[_PORT_VARIABLES[name]] = str(self.port(name))
        return replace(container, env={**container.env, **added})

    def _add_agent(self) -> None:
        printed = run_lockflight(self._cluster, "admin", "clusters", "agent", _TARGET)
        assert printed.returncode == 0, printed.stderr
        secret = yaml.safe_load(printed.stdout)
        # Services lead nowhere here.
        secret["stringData"]["url"] = f"http://{LOOPBACK}:{self.port(OPERATOR)}"
        self._apply(json.dumps(secret))
        metadata = {"name": _TARGET, "namespace": NAMESPACE}
        target = {"apiVersion": API_VERSION, "kind": "Cluster", "metadata": metadata, "spec": {"mode": "Pull"}}
        self._apply(json.dumps(target))
        self._apply(self._render("lockflight-target", "agent.yaml", {"mode": "Pull"}))

    def _render(self, chart: str, template: str, values: Mapping[str, Any]) -> str:
        command = ["helm", "template", chart, str(asset(f"charts/{chart}")), f"--namespace={NAMESPACE}", "--values=-"]
        command += [f"--show-only=templates/{template}", f"--kube-version={_WITHOUT_STAMPING_POLICIES}"]
        return subprocess.run(
            command, env=self._cluster.env, input=json.dumps(values), stdout=subprocess.PIPE, text=True, check=True
        ).stdout

    def _apply(self, manifests: str) -> None:
        self._cluster.kubectl("apply", "--server-side", "--validate=false", "-f", "-", stdin=manifests)

    def _get(self, *what: str) -> dict[str, Any]:
        return json.loads(self._cluster.kubectl("get", *what, "-n", NAMESPACE, "-o", "json"))

    def _secret(self, name: str) -> dict[str, bytes]:
        return {key: base64.b64decode(value or "") for key, value in self._get("secret", name)["data"].items()}
