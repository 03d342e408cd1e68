"""What two hundred running analyses cost the operator, each with one measurement a minute from a real Prometheus."""

from datetime import datetime, timedelta
from time import sleep
from typing import Any

from tests.apiserver import connected

from bench.processes import cpu_of, memory
from bench.table import Row
from bench.world import ENVIRONMENT, World, approve, name, plans, propose, stack_of, world
from lockflight.api.analysis import MAX_MEASUREMENTS
from lockflight.devcluster.metrics import SERVER
from lockflight.devcluster.operator import NAMESPACE

COUNT = 200
SECONDS = 300
"""As long as the operator takes to evaluate every open object once."""
_QUERY = 'sum(up{namespace!="{namespace}"}) or vector(1)'
_RULE = {"server": SERVER, "query": _QUERY, "threshold": {"min": 0}, "count": 1000}
_API = "/apis/lockflight.dev/v1alpha1/namespaces"


def measure(count: int = COUNT, seconds: int = SECONDS) -> list[Row]:
    """The rows of the table. Each promotion has one verification, so each measurement is a status update."""
    applications = [f"app-{number:04}" for number in range(count)]
    names = [name(application, "1.0.0") for application in applications]
    with world(applications, metrics=True) as w:
        admin, merge = connected(w.cluster.kubeconfig("admin")), "application/merge-patch+json"
        for stack in set(map(stack_of, applications)):
            rules = {"spec": {"exit": {"verification": [{"name": "up", "metrics": _RULE}]}}}
            admin.send("PATCH", f"{_API}/{stack}/environments/{ENVIRONMENT}", rules, merge)
        propose(w, applications, "1.0.0")
        approve(w, plans(w, names))
        w.wait_for_all("promotions", names, _measurements)
        _fill_histories(w, names)

        def measurements() -> int:
            return sum(_measurements(w.status("promotions", each)) for each in names)

        before, used = measurements(), cpu_of(w.operator.process.pid)
        sleep(seconds)
        used = cpu_of(w.operator.process.pid) - used
        taken = measurements() - before
        return [
            (f"{count} running analyses: share of a core", f"{used / seconds:.1%}", "", "", "5%"),
            (f"  measurements in {seconds} s", f"{taken}, {1000 * used / taken:.1f} ms each", "", "", ""),
            ("  memory of the operator", f"{memory(w.operator)} MiB", "", "", ""),
        ]


def _fill_histories(w: World, names: list[str]) -> None:
    """Have the operator make up for an hour, so that each status is as large as it gets."""
    account = (NAMESPACE, "lockflight")
    operator = connected(w.cluster.service_account_kubeconfig(*account, w.cluster.token(*account)))
    for each in names:
        started = datetime.fromisoformat(w.status("promotions", each)["verification"][0]["analysis"]["startedAt"])
        earlier = (started - timedelta(minutes=MAX_MEASUREMENTS)).isoformat()
        patch = [{"op": "replace", "path": "/status/verification/0/analysis/nextAt", "value": earlier}]
        operator.send(
            "PATCH", f"{_API}/{stack_of(each)}/promotions/{each}/status", patch, "application/json-patch+json"
        )
    w.wait_for_all("promotions", names, lambda status: _measurements(status) > MAX_MEASUREMENTS + 1)


def _measurements(status: dict[str, Any]) -> int:
    return sum(check.get("analysis", {}).get("healthy", 0) for check in status.get("verification", ()))
