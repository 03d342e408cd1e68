"""What the admission policies cost: the same approval with and without them, alternately.

The approvals are dry runs. They pass through all of admission and change nothing, so each one sees the same object.
"""

import json
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from statistics import median
from time import perf_counter
from typing import Any

from tests.apiserver import RequestRefusedError, connected

from bench.audit import wait_until_quiet
from bench.world import World, plans, stack_of, until

ROUNDS = 5
APPROVALS_PER_ROUND = 40
_BINDINGS = "validatingadmissionpolicybindings,mutatingadmissionpolicybindings"


def measure(world: World, change: str) -> list[tuple[str, str, str, str, str]]:
    """Rows for the command as people type it, and for its request alone, on an open connection."""
    entry = {"role": "cab", "decision": "Approved", "planDigest": plans(world, [change])[change]}
    options = ("-n", stack_of(change), "--subresource=status", "--type=json", "--dry-run=server")
    command = ("kubectl", "patch", "lfchg", change, *options, "-p", json.dumps(_patch(entry)))
    ways: dict[str, Callable[[], object]] = {
        "approval by kubectl patch, with and without policies": lambda: world.call(*command, person="alice"),
        "  its request alone": lambda: _approve(world, change, entry),
    }
    with_policies, without = [], []
    for _ in range(ROUNDS):
        until(lambda: _approver(world, change, entry) == "alice", "the policies to apply", 60)
        wait_until_quiet(world.cluster.audit_log, 2)
        with_policies.append({what: _milliseconds(way) for what, way in ways.items()})
        with _without_policies(world):
            until(lambda: _approver(world, change, {**entry, "by": "bob"}) == "bob", "the policies to end", 60)
            wait_until_quiet(world.cluster.audit_log, 2)
            without.append({what: _milliseconds(way) for what, way in ways.items()})
    rows = []
    for what in ways:
        ours, plain = (median(times[what] for times in rounds) for rounds in (with_policies, without))
        rows.append((what, f"{ours:.1f} ms", f"{plain:.1f} ms", f"{ours / plain:.2f}", "1.2"))
    return rows


def _milliseconds(action: Callable[[], object]) -> float:
    times = []
    for _ in range(APPROVALS_PER_ROUND):
        began = perf_counter()
        action()
        times.append(perf_counter() - began)
    return median(times) * 1_000


@contextmanager
def _without_policies(world: World) -> Iterator[None]:
    bindings = world.kubectl("get", _BINDINGS, "-o", "json")
    world.kubectl("delete", "--wait=false", "-f", "-", stdin=bindings)
    yield
    world.kubectl("create", "--validate=false", "-f", "-", stdin=bindings)


def _patch(entry: Mapping[str, str]) -> list[dict[str, Any]]:
    return [{"op": "add", "path": "/status/approvals/-", "value": entry}]


def _approve(world: World, change: str, entry: Mapping[str, str]) -> dict[str, Any]:
    """The change as the API server would store it."""
    path = f"/apis/lockflight.dev/v1alpha1/namespaces/{stack_of(change)}/changerequests/{change}/status?dryRun=All"
    api = connected(world.cluster.kubeconfig("alice"))
    return api.send("PATCH", path, _patch(entry), "application/json-patch+json")


def _approver(world: World, change: str, entry: Mapping[str, str]) -> str:
    """Who would be recorded as the approver; empty if the approval is refused."""
    try:
        return str(_approve(world, change, entry)["status"]["approvals"][-1].get("by", ""))
    except RequestRefusedError:
        return ""
