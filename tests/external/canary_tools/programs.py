"""Argo Rollouts, Flagger, and Prometheus beside the embedded cluster, with the permissions in their manifests."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import yaml

from lockflight.devcluster import Cluster
from lockflight.devcluster.crds import wait_until_established
from lockflight.devcluster.metrics import find_prometheus
from lockflight.devcluster.programs import Program
from lockflight.devcluster.state import LOOPBACK, listening, project_root

BUILT = project_root() / ".tools" / "canaries"
BAD_VERSIONS = ("1.1.9", "1.2.9")
GOOD_VERSIONS = ("1.0.0", "1.1.0", "1.2.0", "1.3.0")
SLOW_IN_US = "1.2.0"
"""Only Lockflight asks for latencies, so this version passes its canary."""

_VIRTUAL_SERVICES = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: PLURAL.networking.istio.io}
spec:
  group: networking.istio.io
  scope: Namespaced
  names: {plural: PLURAL, kind: KIND}
  versions:
  - {name: v1alpha3, served: true, storage: true, schema: &any {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
  - {name: v1beta1, served: true, storage: false, schema: *any}
"""  # noqa: E501


class _ErrorRates(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        rates = dict.fromkeys(GOOD_VERSIONS, 0.001) | dict.fromkeys(BAD_VERSIONS, 0.4)
        self.send_response(200)
        self.send_header("Content-Type", "text/plain; version=0.0.4")
        self.end_headers()
        for version, rate in rates.items():
            self.wfile.write(f'error_rate{{version="{version}"}} {rate}\n'.encode())
            for cluster, seconds in (("eu", 0.1), ("us", 3 if version == SLOW_IN_US else 0.1)):
                self.wfile.write(f'latency{{cluster="{cluster}",version="{version}"}} {seconds}\n'.encode())

    def log_message(self, *_: object) -> None:
        pass


def prometheus_address(cluster: Cluster) -> str:
    """It is known before Prometheus starts."""
    return f"http://{LOOPBACK}:{cluster.reserve_port('canary-prometheus')}"


@contextmanager
def prometheus(cluster: Cluster) -> Iterator[str]:
    """A Prometheus that scrapes the error rate and the latency of each version. Yields its address."""
    executable = find_prometheus()
    with ThreadingHTTPServer((LOOPBACK, 0), _ErrorRates) as target:
        Thread(target=target.serve_forever, daemon=True).start()
        folder, port = cluster.data("canary-prometheus"), cluster.reserve_port("canary-prometheus")
        job = {"job_name": "app", "static_configs": [{"targets": [f"{LOOPBACK}:{target.server_port}"]}]}
        (folder / "config.yaml").write_text(
            yaml.safe_dump({"global": {"scrape_interval": "2s"}, "scrape_configs": [job]})
        )
        arguments = (
            f"--config.file={folder}/config.yaml",
            f"--storage.tsdb.path={folder}/data",
            f"--web.listen-address={LOOPBACK}:{port}",
        )
        cluster.start_companion(Program("canary-prometheus", arguments, {}, executable), partial(listening, port))
        yield prometheus_address(cluster)
        target.shutdown()


def start_rollouts(cluster: Cluster) -> None:
    """Install and start Argo Rollouts. Istio's kinds exist, but nothing routes by them."""
    for plural, kind in (("virtualservices", "VirtualService"), ("destinationrules", "DestinationRule")):
        cluster.kubectl("apply", "-f", "-", stdin=_VIRTUAL_SERVICES.replace("PLURAL", plural).replace("KIND", kind))
    rollouts = _install(cluster, "rollouts", "argo-rollouts", "argo-rollouts")
    wait_until_established(cluster.api())
    # It would listen on all addresses. With ports that do not exist, it logs an error and works without.
    arguments = (f"--kubeconfig={rollouts}", "--leader-elect=false", "--healthzPort=-1", "--metricsPort=-1")
    name = "rollouts-controller"
    program = Program(name, arguments, {"POD_NAMESPACE": "argo-rollouts"}, BUILT / name)
    cluster.start_companion(program, lambda: "Started controller" in cluster.log(name).read_text())


def start_controllers(cluster: Cluster, metrics_server: str) -> None:
    """Install and start Argo Rollouts and Flagger."""
    start_rollouts(cluster)
    flagger = _install(cluster, "flagger", "flagger-system", "flagger")
    wait_until_established(cluster.api())
    port = cluster.reserve_port("flagger")
    arguments = (
        f"-kubeconfig={flagger}",
        f"-port={port}",
        f"-metrics-server={metrics_server}",
        "-mesh-provider=kubernetes",
        "-control-loop-interval=1s",
        "-log-level=info",
    )
    cluster.start_companion(Program("flagger", arguments, {}, BUILT / "flagger"), partial(listening, port))


def _install(cluster: Cluster, tool: str, namespace: str, account: str) -> Path:
    """Returns the kubeconfig of its service account."""
    cluster.kubectl("create", "namespace", namespace)
    cluster.kubectl("-n", namespace, "create", "serviceaccount", account)
    manifests = str(BUILT / "manifests" / tool)
    cluster.kubectl("-n", namespace, "apply", "--server-side", "--validate=false", "-f", manifests)
    return cluster.service_account_kubeconfig(namespace, account, cluster.token(namespace, account, "24h"))
