"""What a write of a status costs the API server, by kind and by size.

The writes are dry runs of the operator's account. They pass through everything but etcd and the watches.
"""

import json
from collections.abc import Iterator
from contextlib import nullcontext
from typing import Any

from tests.apiserver import connected

from bench.processes import cpu_by_program
from bench.profile import profiling
from bench.promotions import promote
from bench.table import Row
from bench.world import ENVIRONMENT, STACK, World
from bench.world import world as new_world

_WRITES = 200
_ROOT = "lockflight-system"
_MERGE_PATCH = "application/merge-patch+json"


def measure(*, profiled: bool = False) -> Iterator[Row]:
    """The rows for the objects of one promotion to Production."""
    with new_world(["app-0000"], profiled=profiled) as world:
        promote(world, ["app-0000"], "1.0.0")
        world.operator.stop()
        yield from _rows(world, "app-0000-1.0.0")


def _rows(world: World, name: str) -> Iterator[Row]:
    """``name`` is that of a finished promotion, its change, and its release."""
    cluster = world.cluster
    api = connected(cluster.service_account_kubeconfig(_ROOT, "lockflight", cluster.token(_ROOT, "lockflight", "1h")))

    def row(what: str, path: str, status: dict[str, Any]) -> Row:
        size = len(json.dumps(api.send("PATCH", path, {"status": status}, _MERGE_PATCH), separators=(",", ":")))
        before = cpu_by_program(cluster, world.operator)["kube-apiserver"]
        for _ in range(_WRITES):
            api.send("PATCH", f"{path}?dryRun=All", {"status": {"observedGeneration": 99}}, _MERGE_PATCH)
        seconds = cpu_by_program(cluster, world.operator)["kube-apiserver"] - before
        return (
            f"CPU of a status write: {what}",
            f"{1000 * seconds / _WRITES:.1f} ms, {size / 1024:.1f} KiB",
            "",
            "",
            "",
        )

    names = {"environments": ENVIRONMENT, "releases": name, "changerequests": name, "promotions": name}
    for plural, each in names.items():
        path = f"/apis/lockflight.dev/v1alpha1/namespaces/{STACK}/{plural}/{each}/status"
        with profiling(cluster, f"writes-{plural}") if world.profiled else nullcontext():
            yield row(plural, path, {})
    gates = api.send("GET", path.removesuffix("/status"))["status"]["gates"]
    yield row("the same without gate messages", path, {"gates": [gate | {"message": ""} for gate in gates]})
    yield row("the same without gates", path, {"gates": None})
