"""``diff -f`` for an upgrade of the sample chart, compared with ``helm template`` of both versions, alternately."""

import json
from collections.abc import Iterator
from statistics import median

from bench.audit import wait_until_quiet
from bench.commands import LOCKFLIGHT, ROUNDS, cost_of
from bench.promotions import promote
from bench.table import Row
from bench.world import ENVIRONMENT, World, name, stack_of
from lockflight.devcluster.external import push_chart


def measure(world: World, application: str) -> Iterator[Row]:
    """Both sides pull both charts from the registry each time."""
    promote(world, [application], "6.0.0")
    push_chart(world.cluster, world.folder, "1.0.1")
    file = world.folder.parent / "release.json"
    chart = {"oci": world.chart, "version": "1.0.1"}
    spec = {"application": application, "version": "6.0.1", "chart": chart, "values": {"message": "6.0.1"}}
    spec["source"] = {"branch": "main", "tag": "v6.0.1"}
    metadata = {"name": name(application, "6.0.1"), "namespace": stack_of(application)}
    file.write_text(
        json.dumps({"apiVersion": "lockflight.dev/v1alpha1", "kind": "Release", "metadata": metadata, "spec": spec})
    )
    preview = (*LOCKFLIGHT, "diff", "-f", str(file), "--plain-http")
    # The first run compiles.
    shown = json.loads(world.call(*preview, "-o", "json", "-n", stack_of(application), person="alice"))
    assert [plan["environment"] for plan in shown["plans"] if plan["changes"]] == [ENVIRONMENT], shown
    template = ("helm", "template", application, world.chart, "--plain-http", "--version")
    ours, plain = [], []
    for _ in range(ROUNDS):
        wait_until_quiet(world.cluster.audit_log, 1)
        plain.append([cost_of(world, application, *template, version) for version in ("1.0.0", "1.0.1")])
        ours.append(cost_of(world, application, *preview))
    for what, field in (("lockflight diff -f, and helm template of both versions", "seconds"), ("  CPU time", "cpu")):
        own = median(getattr(cost, field) for cost in ours)
        other = median(sum(getattr(cost, field) for cost in both) for both in plain)
        yield what, f"{own:.2f} s", f"{other:.2f} s", f"{own - other:+.2f} s", "+1 s"
