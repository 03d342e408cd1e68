"""Serves made-up request metrics of the sample application to Prometheus, since its pods run no containers here.

Each namespace with a running pod gets 100 requests a second. The chart's value ``errorPercent`` says how many fail.
"""

import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from statistics import fmean
from threading import Event, Lock
from time import monotonic

from prometheus_client import CollectorRegistry, start_http_server
from prometheus_client.core import CounterMetricFamily, Metric
from prometheus_client.registry import Collector

from lockflight.devcluster.cluster import Cluster
from lockflight.devcluster.state import LOOPBACK

_REQUESTS_PER_SECOND = 100
_PODS = "/api/v1/pods?labelSelector=app.kubernetes.io/name=sample-app&fieldSelector=status.phase=Running"
_ERROR_PERCENT = "sample-app/error-percent"


class SampleTraffic(Collector):
    """The counter http_requests_total, by namespace and code."""

    def __init__(self, cluster: Cluster) -> None:
        self._api = cluster.api()
        self._requests = defaultdict[tuple[str, str], float](float)
        self._counted_at = monotonic()
        self._lock = Lock()

    def collect(self) -> Iterator[Metric]:
        """Count the requests since the last scrape."""
        family = CounterMetricFamily("http_requests", "Requests that were answered.", labels=("namespace", "code"))
        with self._lock:
            shares, now = self._error_shares(), monotonic()
            requests, self._counted_at = (now - self._counted_at) * _REQUESTS_PER_SECOND, now
            for namespace, share in shares.items():
                self._requests[namespace, "200"] += requests * (1 - share)
                self._requests[namespace, "500"] += requests * share
            for labels, count in self._requests.items():
                family.add_metric(labels, round(count))
        yield family

    def _error_shares(self) -> dict[str, float]:
        shares = defaultdict[str, list[float]](list)
        for pod in self._api.get(_PODS)["items"]:
            meta = pod["metadata"]
            percent = meta.get("annotations", {}).get(_ERROR_PERCENT, "")
            if "deletionTimestamp" not in meta:
                shares[meta["namespace"]].append(min(int(percent), 100) / 100 if percent.isdecimal() else 0)
        return {namespace: fmean(values) for namespace, values in shares.items()}


def main() -> None:
    """Serve until the process is stopped. The arguments are the cluster's state folder and a port."""
    registry = CollectorRegistry()
    registry.register(SampleTraffic(Cluster.attach(Path(sys.argv[1]))))
    start_http_server(int(sys.argv[2]), LOOPBACK, registry)
    Event().wait()


if __name__ == "__main__":
    main()
