"""Two hundred stacks with four environments each and a thousand releases: does one operator keep up?

It starts, promotes a release of every stack when a freeze ends, and is then left alone.
"""

import json
import subprocess
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from time import monotonic, sleep
from typing import Any

import yaml
from tests.apiserver import connected

from bench.audit import AuditLog, wait_until_quiet
from bench.processes import cpu_of, memory
from bench.table import Row
from bench.world import EVIDENCE, until
from lockflight.assets import asset
from lockflight.demo.narrator import push
from lockflight.devcluster import Cluster, Person
from lockflight.devcluster.operator import OperatorProcess, install, start

STACKS = 200
OLD_RELEASES = 4
"""The finished objects of each stack, in addition to the promoted release."""
ENVIRONMENTS = {"integration": "Integration", "system-test": "SystemTest", "uat": "UAT", "production": "Production"}
IDLE_SECONDS = 300
"""Includes one of the regular comparisons of all objects."""
_ROOT = "lockflight-system"
_API = "lockflight.dev/v1alpha1"


@dataclass(frozen=True)
class _Fleet:
    cluster: Cluster
    stacks: Sequence[str]
    chart: Mapping[str, str]


def measure(count: int = STACKS, idle_seconds: int = IDLE_SECONDS) -> list[Row]:
    """The rows of the table."""
    with _fleet(count) as fleet, TemporaryDirectory() as folder:
        began = monotonic()
        operator = start(fleet.cluster, Path(folder))
        try:
            operator.wait_ready(120, leading=True)
            rows = [_row(f"{count} stacks: the operator leads", f"{monotonic() - began:.1f} s", "")]
            wait_until_quiet(fleet.cluster.audit_log)
            rows += _end_of_freeze(fleet, "2.0.0")
            _create_releases(fleet, "3.0.0", evidence=())
            _wait_for_phase(fleet, "3.0.0", "Waiting")
            wait_until_quiet(fleet.cluster.audit_log)
            rows += _idle(fleet, operator, idle_seconds)
            rows.append(_row("the leader Lease was", "kept" if operator.alive else "lost", "kept"))
            return rows
        finally:
            operator.stop()


def _end_of_freeze(fleet: _Fleet, version: str) -> list[Row]:
    """From the end of a freeze until all held promotions show it, and until the last Helm revision exists."""
    freeze, admin = f"stop-{version}", connected(fleet.cluster.kubeconfig("admin"))
    spec = {"reason": "benchmark", "timeZone": "UTC", "start": "2020-01-01T00:00:00"}
    admin.create(_object("FreezeWindow", _ROOT, freeze, spec | {"environments": {"tiers": ["Integration"]}}))
    _create_releases(fleet, version)
    _wait_for_phase(fleet, version, "OnHold")
    wait_until_quiet(fleet.cluster.audit_log)
    log, path = AuditLog(fleet.cluster.audit_log), f"/apis/{_API}/namespaces/{_ROOT}/freezewindows/{freeze}"
    admin.send("PATCH", path, {"spec": {"lift": {"reason": "over"}}}, "application/merge-patch+json")
    _wait_for_phase(fleet, version, "Succeeded")
    shown = _seconds_until_resumed(fleet, version, log)
    deployed = log.seconds_until_deployed([f"{stack}-app" for stack in fleet.stacks])
    return [
        _row(f"end of a freeze: {len(fleet.stacks)} promotions show it", f"{shown:.1f} s", "5 s"),
        _row("end of a freeze: the last Helm revision", f"{deployed:.1f} s", "60 s"),
    ]


def _seconds_until_resumed(fleet: _Fleet, version: str, log: AuditLog) -> float:
    """Until the last promotion had left phase OnHold. Polling 200 of them on a busy machine would take seconds."""
    updates = [request for request in log.of_operator() if request.resource == "promotions/status" and request.writes]
    times = []
    for stack in fleet.stacks:
        phases = [entry["phase"] for entry in _status(fleet, stack, version)["history"]]
        # Each later phase took at least one status update.
        later_phases = phases[::-1].index("OnHold")
        times.append([update.answered for update in updates if update.namespace == stack][-later_phases])
    return (max(times) - log.began).total_seconds()


def _idle(fleet: _Fleet, operator: OperatorProcess, seconds: int) -> list[Row]:
    """What the operator does while a promotion of every stack waits for evidence."""
    before, log, used = memory(operator), AuditLog(fleet.cluster.audit_log), cpu_of(operator.process.pid)
    sleep(seconds)
    share = (cpu_of(operator.process.pid) - used) / seconds
    sent = Counter(f"{request.verb} {request.resource}" for request in log.of_operator())
    print(f"  requests in {seconds} s: {', '.join(f'{count} {what}' for what, count in sent.most_common())}")
    return [
        _row(f"idle, {len(fleet.stacks)} promotions wait: requests per second", f"{sent.total() / seconds:.1f}", "2"),
        _row("idle: share of a core", f"{share:.1%}", "2%"),
        _row(f"idle: memory before and after {seconds} s", f"{before} and {memory(operator)} MiB", ""),
    ]


def _row(what: str, found: str, goal: str) -> Row:
    print(f"  {what}: {found}", flush=True)
    return what, found, "", "", goal


def _status(fleet: _Fleet, stack: str, version: str) -> dict[str, Any]:
    promotion = connected(fleet.cluster.kubeconfig("admin")).get("promotions", f"{stack}-{version}-integration", stack)
    return promotion.get("status", {})


def _wait_for_phase(fleet: _Fleet, version: str, phase: str) -> None:
    for stack in reversed(fleet.stacks):
        until(
            lambda stack=stack: _status(fleet, stack, version).get("phase") == phase, f"phase {phase} in {stack}", 600
        )


@contextmanager
def _fleet(count: int) -> Iterator[_Fleet]:
    with TemporaryDirectory(prefix="lockflight-fleet-") as name:
        work = Path(name)
        cluster = Cluster.up(work / "cluster", nodes=4, people=[Person("jo", ("developers",))])
        try:
            install(cluster)
            digest = push(cluster, work, "1.0.0")
            chart = {"oci": f"oci://{cluster.registry}/charts/payments", "version": "1.0.0", "digest": digest}
            fleet = _Fleet(cluster, [f"stack-{number:03}" for number in range(count)], chart)
            _make_stacks(fleet)
            yield fleet
        finally:
            cluster.down()


def _make_stacks(fleet: _Fleet) -> None:
    """Render the chart of a stack once, and create its objects for every stack."""
    values = {
        "stack": "the-only-stack",
        "environments": [{"name": name, "tier": tier} for name, tier in ENVIRONMENTS.items()],
        "people": {"releasers": [{"kind": "Group", "name": "developers"}]},
    }
    command = ["helm", "template", "stack", str(asset("charts/lockflight-stack")), "-n", _ROOT, "-f", "-"]
    done = subprocess.run(
        command, env=fleet.cluster.env, input=yaml.safe_dump(values), capture_output=True, text=True, check=True
    )
    objects = [obj for obj in yaml.safe_load_all(done.stdout) if obj]
    objects.sort(key=lambda obj: obj["kind"] != "Namespace")
    text = json.dumps(objects)

    def make(stack: str) -> None:
        for obj in json.loads(text.replace("the-only-stack", stack)):
            connected(fleet.cluster.kubeconfig("admin")).create(obj)

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(make, fleet.stacks))
    for number in range(OLD_RELEASES):
        _create_releases(fleet, f"1.{number}.0", hold={"reason": "old"})


def _create_releases(fleet: _Fleet, version: str, evidence: Sequence[str] = EVIDENCE, **more: object) -> None:
    """Create a release in every stack as a developer, because evidence by an administrator does not count."""
    for stack in fleet.stacks:
        spec = {
            "application": stack,
            "version": version,
            "source": {"branch": "main", "tag": f"v{version}"},
            "evidence": [{"type": kind, "result": "Passed"} for kind in evidence],
            "components": [{"name": "app", "chart": dict(fleet.chart), "values": {"message": version}}],
        }
        connected(fleet.cluster.kubeconfig("jo")).create(_object("Release", stack, f"{stack}-{version}", spec | more))


def _object(kind: str, namespace: str, name: str, spec: Mapping[str, Any]) -> dict[str, Any]:
    return {"apiVersion": _API, "kind": kind, "metadata": {"name": name, "namespace": namespace}, "spec": dict(spec)}
