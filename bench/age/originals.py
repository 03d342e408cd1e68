"""Plays five builds of one service on the real hub, over two trains. All history consists of copies of them."""

import json
import sys
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Self

from tests.e2e.clocked import MovableClock

from bench.age.hub import PATIENCE, SERVICES, STACKS, Hub
from bench.audit import wait_until_quiet
from bench.world import until
from lockflight.api.common import API_VERSION
from lockflight.api.kinds import KINDS
from lockflight.devcluster import operator

Object = dict[str, Any]

TESTED, SHIPPED, MERGED, RUNNING, CANDIDATE = VERSIONS = ("1.11.0", "1.12.0", "1.13.0", "1.14.0", "1.15.0")
"""A tagged build that got to System test, one that took its train to production, and one without a tag. Then the one
that runs in production, and the one that has passed System test since."""
_WORKLOADS = (("secrets", "v1", "Secret"), ("configmaps", "v1", "ConfigMap"), ("deployments", "apps/v1", "Deployment"))


@dataclass(frozen=True)
class Originals:
    """Objects as the API server returned them."""

    began: str
    rules: list[Object]
    """Everything before the first build, including the audit records."""
    played: list[Object]
    """The first stack afterward: its objects, their records, and what was deployed."""

    @classmethod
    def read(cls, file: Path) -> Self:
        """Those that an earlier run has written."""
        return cls(**json.loads(file.read_text()))

    def write(self, file: Path) -> None:
        """Keep them for later runs."""
        file.write_text(json.dumps(asdict(self)))


def play(hub: Hub) -> Originals:
    """Approve the rules, and play the builds with an operator whose clock moves."""
    clock, began = MovableClock(hub.folder / "clock"), datetime.now(UTC)
    # An earlier version would refuse the settings of today's Helm engine.
    settings = hub.python_env | {"LOCKFLIGHT_ARCHIVE": "", "LOCKFLIGHT_HELM_ENGINE": "program"}
    command = [sys.executable, "-P", "-m", "tests.e2e.clocked"]
    process = operator.start(hub.cluster, hub.folder / "player", extra_env=settings, command=command)
    try:
        process.wait_ready(PATIENCE, leading=True)
        wait_until_quiet(hub.cluster.audit_log, 5)
        for person in ("alice", "bob"):
            hub.lockflight(person, "process", "approve", "--role", "cab", "--yes")
        wait_until_quiet(hub.cluster.audit_log, 5)
        rules = list(_own_objects(hub))
        _pass_system_test(hub, TESTED)
        _take_train(hub, clock, SHIPPED)
        _integrate(hub, hub.build(SERVICES[0], MERGED))
        wait_until_quiet(hub.cluster.audit_log)
        _take_train(hub, clock, RUNNING)
        _pass_system_test(hub, CANDIDATE)
        wait_until_quiet(hub.cluster.audit_log, 5)
    finally:
        process.stop()
        clock.reset()
    played = [obj for obj in _own_objects(hub) if STACKS[0] in (obj["metadata"]["namespace"], obj["spec"].get("stack"))]
    return Originals(began.isoformat(), rules, [*played, *_workloads(hub)])


def _integrate(hub: Hub, release: str) -> None:
    _attest(hub, f"{release}-integration", "regression")
    hub.wait_for(f"{release}-integration", "Succeeded")


def _pass_system_test(hub: Hub, version: str) -> str:
    release = hub.build(SERVICES[0], version, tagged=True)
    _integrate(hub, release)
    for step in ("regression", "security"):
        _attest(hub, f"{release}-system-test", step)
    _sign_off(hub, f"{release}-system-test", "quinn", "qa")
    return release


def _take_train(hub: Hub, clock: MovableClock, version: str) -> None:
    release = _pass_system_test(hub, version)
    change = production = f"{release}-production"

    def run(person: str, *arguments: str) -> None:
        hub.lockflight(person, "-n", STACKS[0], *arguments)

    # The API server's clock does not move, so a release first gets a train that has left.
    for environment in ("uat", "production"):
        run("jo", "promote", release, "--env", environment)
    until(lambda: _train(hub, release)["production"] > f"{clock.now():%FT%TZ}", f"the train of {release}", PATIENCE)
    train = _train(hub, release)
    schedule = ("--schedule-start", train["production"], "--schedule-end", train["productionUntil"])
    described = ("--name", change, "--assessment", "Tried in UAT.", "--security-impact", "none", *schedule)
    run("jo", "change", "new", "--release", release, "--env", "production", *described)
    clock.move_to(datetime.fromisoformat(train["candidate"]))
    _sign_off(hub, f"{release}-uat", "carol", "business")
    for person in ("alice", "bob"):
        run(person, "approve", change, "--role", "cab", "--yes")
    clock.move_to(datetime.fromisoformat(train["production"]))
    hub.wait_for(production, "Succeeded")
    until(lambda: hub.status("changerequest", change)["phase"] == "Review", f"the review of {change}", PATIENCE)
    run("dora", "change", "review", change, "--outcome", "Successful", "--summary", "No incidents.", "--yes")
    clock.move_to(datetime.fromisoformat(train["productionUntil"]) + timedelta(days=1))
    until(lambda: hub.status("changerequest", change)["phase"] == "Closed", f"the end of {change}", PATIENCE)


def _train(hub: Hub, release: str) -> dict[str, str]:
    train: dict[str, str] = hub.status("release", release)["trains"][0]
    return train


def _attest(hub: Hub, promotion: str, step: str) -> None:
    def is_asked_for() -> bool:
        rows = hub.status("promotion", promotion).get("verification", ())
        return any(row["name"] == step and "startedAt" in row for row in rows)

    until(is_asked_for, f"step {step} of {promotion}", PATIENCE, pause=0.3)
    entry = {"verification": step, "role": step, "result": "Passed"}
    hub.api("jo").append("promotions", promotion, STACKS[0], "attestations", entry)


def _sign_off(hub: Hub, promotion: str, person: str, role: str) -> None:
    hub.wait_for(promotion, "AwaitingSignOff")
    hub.api(person).append("promotions", promotion, STACKS[0], "signOffs", {"role": role, "decision": "Approved"})
    hub.wait_for(promotion, "Succeeded")


def _own_objects(hub: Hub) -> Iterator[Object]:
    for kind in KINDS:
        yield from _listed(hub, kind.plural, API_VERSION, kind.name)


def _workloads(hub: Hub) -> Iterator[Object]:
    for names in _WORKLOADS:
        for obj in _listed(hub, *names):
            if obj["metadata"]["namespace"].startswith(f"{STACKS[0]}-") and SERVICES[0] in obj["metadata"]["name"]:
                yield obj


def _listed(hub: Hub, plural: str, version: str, kind: str) -> Iterator[Object]:
    for obj in hub.api().listed(plural):
        del obj["metadata"]["resourceVersion"]
        yield obj | {"apiVersion": version, "kind": kind}
