"""Pods as a kubelet reports them while their containers crash and restart.

It follows `doBackOff` in pkg/kubelet/kuberuntime/kuberuntime_manager.go, and `convertToAPIContainerStatuses`
in pkg/kubelet/kubelet_pods.go: a container that waits keeps the restart count of its last run, which is in lastState.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta

FIRST_BACK_OFF, MAX_BACK_OFF = 10, 300


def stamp(at: datetime) -> str:
    return at.strftime("%Y-%m-%dT%H:%M:%SZ")


@dataclass
class Pod:
    """A pod with one container, which crashes after each of ``runs`` (in seconds), and then keeps running."""

    created: datetime
    runs: Iterable[float] = ()
    name: str = "payments-app-5d8f-a"
    exit_code: int = 1
    reason: str = "Error"
    readiness: tuple[bool, datetime] | None = None
    """The result of its readiness probe, and since when."""

    def container(self, now: datetime) -> dict:
        started, back_off, count, last = self.created, 0, 0, {}
        for seconds in self.runs:
            finished = started + timedelta(seconds=seconds)
            if finished > now:
                break
            times = {"startedAt": stamp(started), "finishedAt": stamp(finished)}
            last = {"terminated": {"exitCode": self.exit_code, "reason": self.reason, **times}}
            back_off = 0 if seconds > 2 * MAX_BACK_OFF else back_off
            started = finished + timedelta(seconds=back_off)
            if started > now:
                waiting = {"waiting": {"reason": "CrashLoopBackOff"}}
                return {"name": "app", "ready": False, "restartCount": count, "state": waiting, "lastState": last}
            back_off, count = min(MAX_BACK_OFF, 2 * back_off or FIRST_BACK_OFF), count + 1
        running = {"running": {"startedAt": stamp(started)}}
        is_ready = self.readiness is None or self.readiness[0]
        return {"name": "app", "ready": is_ready, "restartCount": count, "state": running, "lastState": last}

    def at(self, now: datetime, spec: dict | None = None) -> dict:
        replica_set = self.name.rpartition("-")[0]
        metadata = {
            "name": self.name,
            "creationTimestamp": stamp(self.created),
            "labels": {"pod-template-hash": replica_set.rpartition("-")[2]},
            "ownerReferences": [{"kind": "ReplicaSet", "name": replica_set, "controller": True}],
        }
        container = self.container(now)
        running, last = container["state"].get("running"), container["lastState"].get("terminated")
        since = running["startedAt"] if running else last["finishedAt"]
        since = stamp(self.readiness[1]) if self.readiness else since
        ready = {"type": "Ready", "status": str(container["ready"]), "lastTransitionTime": since}
        status = {"phase": "Running", "containerStatuses": [container], "conditions": [ready]}
        return {"metadata": metadata, "spec": spec or {}, "status": status}
