"""The standby of the operator's chart takes over from a leader that is killed."""

import json
import os
import signal
from time import monotonic

import pytest

from lockflight.devcluster.operator import install
from tests.external.real_node.conftest import ReadmeUser, process_in_pod
from tests.external.real_node.ledger import PATIENCE, Ledger
from tests.waiting import eventually

SYSTEM = "lockflight-system"


@pytest.fixture
def with_standby(user: ReadmeUser, ledger: Ledger):
    install(user.attach(), sets=["replicas=2"], keep_values=True)

    def is_rolled_out() -> bool:
        status = ledger.get("deployment", "lockflight", SYSTEM)["status"]
        return {status.get(field) for field in ("replicas", "updatedReplicas", "readyReplicas")} == {2}

    eventually(is_rolled_out, "two operators to be ready", PATIENCE)
    yield
    ledger.kubectl("uncordon", *(node["metadata"]["name"] for node in _nodes(ledger)))
    install(user.attach(), sets=["replicas=1"], keep_values=True)
    eventually(lambda: len(_operators(ledger)) == 1 and _leader(ledger), "one operator that leads", PATIENCE)


@pytest.mark.usefixtures("with_standby")
def test_the_standby_rolls_back_after_the_leader_is_killed(ledger: Ledger) -> None:
    ledger.install([{"name": "integration", "tier": "Integration"}])
    first = ledger.version("1.0.0")
    ledger.deploy(first, "integration")
    ledger.deploy(ledger.version("1.1.0"), "integration")
    ledger.count_requests("integration")
    leader = eventually(lambda: _leader(ledger), "a leader")
    assert ledger.get("poddisruptionbudget", "lockflight", SYSTEM)

    # As after the loss of a node, the leader neither starts again, nor is it replaced.
    node = leader["spec"]["nodeName"]
    ledger.kubectl("cordon", node)
    os.kill(int(process_in_pod("lockflight.main", leader["metadata"]["uid"]).name), signal.SIGKILL)
    killed_at = monotonic()
    ledger.kubectl("delete", "pod", leader["metadata"]["name"], "--wait=false", namespace=SYSTEM)
    rollback = ledger.promote(first, "integration", name="back", action="Rollback")
    execution = eventually(lambda: ledger.status("lfpromo", rollback).get("execution"), "the rollback to start")
    print(f"\nThe rollback started {monotonic() - killed_at:.0f} s after the leader was killed.")

    ledger.kubectl("uncordon", node)
    assert not execution["holder"].startswith(leader["metadata"]["name"])
    ledger.wait_for_phase(rollback, "Succeeded", PATIENCE)
    assert "failed" not in ledger.answers()


def _nodes(ledger: Ledger) -> list[dict]:
    return json.loads(ledger.kubectl("get", "nodes", "-o", "json"))["items"]


def _operators(ledger: Ledger) -> list[dict]:
    return ledger.objects("pods", labels="app.kubernetes.io/name=lockflight", namespace=SYSTEM)


def _leader(ledger: Ledger) -> dict | None:
    leases = json.dumps([lease["spec"] for lease in ledger.objects("leases", namespace=SYSTEM)])
    return next((pod for pod in _operators(ledger) if f"{pod['metadata']['name']}_" in leases), None)
