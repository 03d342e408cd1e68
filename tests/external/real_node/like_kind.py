"""Runs the tests that are marked with ``real_pods`` as they run on kind, but on the real node. Arguments go to pytest.

As on kind, the tests have only a kubeconfig, people get their certificates from the API, and the operator is a process.
"""

import os
import signal
import subprocess
import sys

from lockflight.devcluster.cluster import Cluster
from lockflight.devcluster.node.requirements import image, push
from lockflight.devcluster.state import DevClusterError, default_state
from tests.documents import ROOT


def main() -> int:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    cluster = Cluster.up(default_state(f"like-kind-{os.getpid()}"), real_node=True)
    try:
        environment = os.environ | {
            "LOCKFLIGHT_CLUSTER": "kubeconfig",
            "KUBECONFIG": str(cluster.kubeconfig()),
            "LOCKFLIGHT_TEST_IMAGE": push(cluster.registry, image("busybox"), "library/busybox", "1"),
        }
        command = [sys.executable, "-m", "pytest", "tests/e2e", "-m", "real_pods", *sys.argv[1:]]
        return subprocess.run(command, cwd=ROOT, env=environment, check=False).returncode
    finally:
        cluster.down(purge=True)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except DevClusterError as error:
        sys.exit(str(error))
