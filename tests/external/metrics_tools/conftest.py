"""One cluster with the operator, Prometheus, VictoriaMetrics, and the sample target, which both scrape."""

import itertools
import subprocess
from contextlib import contextmanager

import pytest

from lockflight.devcluster import Cluster
from lockflight.devcluster.metrics import PROMETHEUS, chart_values, start_metrics
from lockflight.devcluster.operator import install
from lockflight.devcluster.state import free_port, listening
from tests.e2e.operators import PEOPLE, Operator
from tests.e2e.stack import Stack
from tests.waiting import eventually

_numbers = itertools.count(1)


@contextmanager
def victoria_metrics(folder, *options):
    """Yields its URL."""
    port = free_port()
    command = ["victoria-metrics", f"-httpListenAddr=127.0.0.1:{port}", f"-storageDataPath={folder}", *options]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as process:
        try:
            eventually(lambda: listening(port), "VictoriaMetrics")
            yield f"http://127.0.0.1:{port}"
        finally:
            process.terminate()


@pytest.fixture(scope="module")
def operator(tmp_path_factory):
    folder = tmp_path_factory.mktemp("metrics")
    cluster = Cluster.up(folder / "cluster", people=PEOPLE)
    try:
        start_metrics(cluster)
        scraping = f"-promscrape.config={cluster.data(PROMETHEUS) / 'prometheus.yml'}"
        with victoria_metrics(folder / "victoria", scraping) as url:
            servers = [*chart_values(cluster)["metricsServers"], {"name": "victoria", "url": url}]
            install(cluster, {"metricsServers": servers})
            running = Operator(cluster, folder / "operator")
            running.start()
            yield running
            assert running.stop() == 0
    finally:
        cluster.down()


@pytest.fixture
def stack(operator, tmp_path):
    return Stack(operator.cluster, f"measured{next(_numbers)}", tmp_path)
