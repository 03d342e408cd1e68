"""An operator behind a proxy, which tests can kill and start again."""

import os
import signal
import threading
from pathlib import Path

from lockflight.devcluster.external import ClusterLike
from lockflight.devcluster.operator import NAMESPACE, OperatorProcess, start
from tests.apiserver import ApiServer
from tests.on_demand.faults.proxy import Change, Fate, Proxy, Weather

SETTINGS = {
    # Requests that are held until the operator is killed must not delay others.
    "LOCKFLIGHT_HELM_CONCURRENCY": "64",
    "LOCKFLIGHT_RECONCILE_CONCURRENCY": "256",
    "LOCKFLIGHT_PLAN_RETRY_SECONDS": "1",
    "LOCKFLIGHT_RESYNC_SECONDS": "60",
    # The proxy shares its interpreter with the tests. On a busy machine, it holds up renewals for ten seconds or more.
    "LOCKFLIGHT_LEASE_SECONDS": "120",
}
DEFAULT_LEASE = {"LOCKFLIGHT_LEASE_SECONDS": "15"}
"""For tests in which the operator may lose its Lease, and end."""
_LEASE = f"/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases/lockflight"


class Operator:
    """One replica of the operator. Killing it also kills everything that it started, like the end of a node."""

    def __init__(self, cluster: ClusterLike, folder: Path, **environment: str) -> None:
        """Starts nothing yet. ``environment`` has settings besides the usual ones."""
        folder.mkdir(parents=True, exist_ok=True)
        self.cluster = cluster
        self._folder = folder
        self._settings = {**SETTINGS, **environment}
        kubeconfig = cluster.service_account_kubeconfig(
            NAMESPACE, "lockflight", cluster.token(NAMESPACE, "lockflight", "24h")
        )
        self._api = ApiServer(kubeconfig)
        self.proxy = Proxy(kubeconfig)
        self._through_proxy = self.proxy.start(folder)
        self._killing = threading.Lock()
        self.process: OperatorProcess | None = None
        self.has_usual_settings = True

    @property
    def is_running(self) -> bool:
        """Whether it was started, and has not ended."""
        return self.process is not None and self.process.alive

    def start(self, command: list[str] | None = None, **environment: str) -> None:
        """Start the operator, optionally with another command or other settings."""
        self.has_usual_settings = command is None and not environment
        settings = {**self._settings, "KUBECONFIG": str(self._through_proxy), **environment}
        self.process = start(self.cluster, self._folder, extra_env=settings, command=command)

    def wait_leading(self) -> None:
        """Wait until the operator is ready and holds the Lease."""
        assert self.process is not None
        self.process.wait_ready(120, leading=True)

    def kill(self) -> None:
        """Send SIGKILL to the operator and everything that it started."""
        with self._killing:
            if self.process is not None and self.process.alive:
                self.process.kill()

    def restart(self, command: list[str] | None = None, **environment: str) -> None:
        """Kill the operator if it runs, and start it as if its Lease had expired."""
        self.kill()
        lease = self._api.send("GET", _LEASE)
        lease["spec"]["holderIdentity"] = ""
        self._api.send("PUT", _LEASE, lease)
        self.start(command, **environment)

    def send(self, number: signal.Signals) -> None:
        """Send a signal to the operator and to everything that it started."""
        assert self.process is not None
        for pid in (self.process.process.pid, *_descendants(self.process.process.pid)):
            os.kill(pid, number)

    def processes(self) -> list[int]:
        """The processes of the operator and everything that it started."""
        assert self.process is not None
        return [self.process.process.pid, *_descendants(self.process.process.pid)]

    def close(self) -> None:
        """Stop the operator. The API server may no longer exist."""
        if self.process is not None:
            self.process.stop()
        self.proxy.stop()
        self._api.close()

    def tail(self) -> str:
        """The end of its log."""
        return self.process.tail(60) if self.process is not None else ""


def _descendants(pid: int) -> list[int]:
    found = []
    for task in Path(f"/proc/{pid}/task").iterdir():
        for child in (task / "children").read_text().split():
            found += [int(child), *_descendants(int(child))]
    return found


class Strike:
    """A fault at the ``at``-th write request (from 1) in a stack, counted from ``arm``."""

    def __init__(self, stack: str, at: int, fate: Fate, *, every: int | None = None) -> None:
        """``every``: the fault occurs again after so many requests, up to the end.

        Helm's own requests are left out, unless the operator is to be killed at this point. If one of them fails, the
        deployment fails, as it does with plain Helm.
        """
        self._stack, self._at, self._fate, self._every = stack.encode(), at, fate, every
        self._kills = fate == "hold"
        self._lock = threading.Lock()
        self._armed = False
        self.count = 0
        self.struck: dict[int, Change] = {}
        """The requests that had the fault, by their number."""

    def arm(self) -> None:
        """Count from now on, beginning with 1."""
        with self._lock:
            self._armed, self.count = True, 0

    def __call__(self, change: Change) -> Fate:
        """The effect on this request."""
        with self._lock:
            if not self._armed or (change.by_helm and not self._kills) or not change.mentions(self._stack):
                return "pass"
            if self.struck and self._kills:
                # A killed operator sends nothing else.
                return "hold"
            self.count += 1
            if self.count != self._at:
                return "pass"
            self.struck[self.count] = change
            self._at += self._every or 0
            return self._fate


CALM = Weather()
