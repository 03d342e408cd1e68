"""``diff -f`` for an upgrade of the sample chart, compared with ``helm template`` of both versions, alternately."""

import json
from collections.abc import Iterator
from statistics import median
from typing import Any

from tests.apiserver import connected

from bench.audit import wait_until_quiet
from bench.commands import LOCKFLIGHT, ROUNDS, cost_of
from bench.table import Row
from bench.world import EVIDENCE, World, install_stack, name, stack_of
from lockflight.devcluster.external import push_chart

_VERSIONS = ("1.0.0", "1.0.1")


def measure(world: World) -> Iterator[Row]:
    """For a stack with one environment, and one with four. Helm renders both versions for each, from the registry."""
    push_chart(world.cluster, world.folder, _VERSIONS[1])
    for count in (1, 4):
        yield from _in_environments(world, f"app-9{count}00", count)


def _in_environments(world: World, application: str, count: int) -> Iterator[Row]:
    stack, file = stack_of(application), world.folder.parent / "release.json"
    environments = [{"name": f"test-{n}", "tier": "Integration", "spec": {"promotesFrom": []}} for n in range(count)]
    install_stack(world, stack, [application], environments)
    running, new = (_release(world, application, version) for version in _VERSIONS)
    connected(world.cluster.kubeconfig("jo")).create(running)
    world.wait_for_all(
        "releases", [name(application, _VERSIONS[0])], lambda s: len(s.get("passed", "").split()) == count
    )
    file.write_text(json.dumps(new))
    preview = (*LOCKFLIGHT, "diff", "-f", str(file), "--plain-http")
    wait_until_quiet(world.cluster.audit_log, 1)
    # The first run compiles.
    shown = json.loads(world.call(*preview, "-o", "json", "-n", stack, person="alice"))
    assert [plan["summary"].startswith("version 1.0.0") for plan in shown["plans"]] == [True] * count, shown
    template = ("helm", "template", application, world.chart, "--plain-http", "--version")
    ours, plain = [], []
    for _ in range(ROUNDS):
        plain.append([cost_of(world, application, *template, version) for version in _VERSIONS * count])
        ours.append(cost_of(world, application, *preview))
    for what, field in ((f"diff -f for {count} environment(s), and helm template", "seconds"), ("  CPU time", "cpu")):
        own = median(getattr(cost, field) for cost in ours)
        other = median(sum(getattr(cost, field) for cost in costs) for costs in plain)
        yield what, f"{own:.2f} s", f"{other:.2f} s", f"{own - other:+.2f} s", "+1 s"


def _release(world: World, application: str, version: str) -> dict[str, Any]:
    return {
        "apiVersion": "lockflight.dev/v1alpha1",
        "kind": "Release",
        "metadata": {"name": name(application, version), "namespace": stack_of(application)},
        "spec": {
            "application": application,
            "version": version,
            "source": {"branch": "main", "tag": f"v{version}"},
            "chart": {"oci": world.chart, "version": version},
            "values": {"message": version},
            "evidence": [{"type": kind, "result": "Passed"} for kind in EVIDENCE],
        },
    }
