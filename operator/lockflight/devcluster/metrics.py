"""Runs a real Prometheus beside the embedded cluster, with a scrape target that simulates the sample's traffic."""

import json
import shutil
import sys
from functools import partial
from pathlib import Path
from time import monotonic
from typing import Any

from lockflight.devcluster.access import http_status
from lockflight.devcluster.cluster import Cluster, Progress
from lockflight.devcluster.operator import NAMESPACE, install, leave_out_operator
from lockflight.devcluster.programs import Program
from lockflight.devcluster.state import LOOPBACK, DevClusterError, listening

SERVER = "dev"
"""The name by which environments refer to it."""
PROMETHEUS = "prometheus"
TARGET = "sample-target"


def find_prometheus() -> Path:
    """Return the path of the program prometheus. Raises `DevClusterError`."""
    found = shutil.which(PROMETHEUS)
    if found is None:
        msg = (
            "prometheus is not on PATH: install it, such as with `apt install prometheus` or `brew install prometheus`"
        )
        raise DevClusterError(msg)
    return Path(found).absolute()


def prometheus_url(cluster: Cluster) -> str:
    """Return the address of the cluster's Prometheus, which stays the same after a restart."""
    return f"http://{LOOPBACK}:{cluster.reserve_port(PROMETHEUS)}"


def chart_values(cluster: Cluster) -> dict[str, Any]:
    """Return the values of the operator's chart that name this Prometheus as a metrics server."""
    return {"metricsServers": [{"name": SERVER, "url": prometheus_url(cluster), "delay": "1s"}]}


def start_metrics(cluster: Cluster) -> None:
    """Start whatever is not running of the target and Prometheus. Raises `DevClusterError`."""
    program, port, folder = find_prometheus(), cluster.reserve_port(TARGET), cluster.data(PROMETHEUS)
    target = ("-P", "-m", "lockflight.devcluster.sample_target", str(cluster.state), str(port))
    cluster.start_companion(Program(TARGET, target, executable=Path(sys.executable)), partial(listening, port))
    job = {"job_name": "sample-app", "static_configs": [{"targets": [f"{LOOPBACK}:{port}"]}]}
    config = folder / "prometheus.yml"
    config.write_text(json.dumps({"global": {"scrape_interval": "1s"}, "scrape_configs": [job]}))
    arguments = (
        f"--config.file={config}",
        f"--storage.tsdb.path={folder / 'data'}",
        "--storage.tsdb.retention.time=2d",
        f"--web.listen-address={LOOPBACK}:{cluster.reserve_port(PROMETHEUS)}",
    )
    port = cluster.reserve_port(PROMETHEUS)
    cluster.start_companion(
        Program(PROMETHEUS, arguments, executable=program), lambda: http_status(port, "/-/ready") == 200
    )


def ensure_metrics(cluster: Cluster, progress: Progress, *, wanted: bool) -> None:
    """Run Prometheus if it is ``wanted``, or if the cluster has had it before. Raises `DevClusterError`.

    An operator that does not know it yet is stopped, so that it starts with the new values.
    """
    if not wanted and not (cluster.log(PROMETHEUS).is_file() and shutil.which(PROMETHEUS)):
        return
    started_at, url = monotonic(), prometheus_url(cluster)
    with cluster.alone():
        start_metrics(cluster)
    if url not in cluster.kubectl(
        "get", "deployment", "lockflight", "-n", NAMESPACE, "--ignore-not-found", "-o", "json"
    ):
        install(cluster, chart_values(cluster), keep_values=True)
        leave_out_operator(cluster)
    progress(f"{PROMETHEUS:<24} ready  {monotonic() - started_at:4.1f} s  {url}, as metrics server {SERVER}")
