"""Rules that need approval before they apply."""

import json
from collections.abc import Iterator
from typing import Any

import pytest

from lockflight.devcluster.external import ClusterLike
from lockflight.devcluster.state import CommandFailedError
from tests.e2e.stack import API, Stack, eventually

pytestmark = pytest.mark.own_cluster

ROOT = "lockflight-system"
GOVERNANCE = {"approvals": [{"role": "cab", "count": 2}]}
UAT = [{"name": "uat", "tier": "UAT", "spec": {"promotesFrom": [], "autoPromote": False}}]


@pytest.fixture
def board(cluster: ClusterLike) -> Iterator[None]:
    """The board decides for all stacks, so its role is granted in the root namespace."""
    cluster.kubectl("create", "clusterrolebinding", "e2e-board", "--clusterrole=lockflight-cab", "--group=cab")
    yield
    cluster.kubectl("delete", "clusterrolebinding", "e2e-board")


def _approve(stack: Stack, kind: str, name: str, *people: str, namespace: str | None = None) -> None:
    """Each approver runs the command from the status."""
    how = eventually(lambda: _status(stack, kind, name, namespace).get("howToApprove"), f"{name} to say how")
    patch = how.split(" -p ", 1)[1].strip("'")
    for person in people:
        words = ("patch", kind, name, "--subresource=status", "--type=json", "-p", patch)
        stack.kubectl(*words, person=person, namespace=namespace)


def _status(stack: Stack, kind: str, name: str, namespace: str | None = None) -> dict[str, Any]:
    status: dict[str, Any] = stack.get(kind, name, namespace).get("status", {})
    return status


@pytest.mark.usefixtures("board")
def test_rules_and_their_removal_need_approval(stack: Stack) -> None:
    body = {
        "apiVersion": API,
        "kind": "Environment",
        "metadata": {"name": "uat", "namespace": ROOT},
        "spec": {"tier": "UAT", "governance": GOVERNANCE},
    }
    stack.kubectl("create", "-f", "-", stdin=json.dumps(body), namespace=ROOT)
    try:
        _governed(stack)
    finally:
        end_governance(stack)


def _governed(stack: Stack) -> None:
    stack.install(UAT)
    promotion = stack.promote(stack.release("1.0.0"), "uat")
    said = stack.wait_for_gate(promotion, "Rules", "RuleApprovalsMissing", words=f"Environment {ROOT}/uat")
    assert f"Environment {stack.name}/uat" in said

    _approve(stack, "lfenv", "uat", "alice", namespace=ROOT)
    # The API server cannot count approvals, and the operator says only later that governance is in force.
    with pytest.raises(CommandFailedError, match=r"requires approvals: remove spec\.governance"):
        stack.kubectl("delete", "lfenv", "uat", namespace=ROOT)
    _approve(stack, "lfenv", "uat", "bob", namespace=ROOT)
    _approve(stack, "lfenv", "uat", "alice", "bob")
    stack.wait_for_phase(promotion, "AwaitingSignOff")
    with pytest.raises(CommandFailedError, match=r"requires approvals: remove spec\.governance"):
        stack.kubectl("delete", "lfenv", "uat", namespace=ROOT)

    stack.kubectl("patch", "lfenv", "uat", "--type=merge", "-p", '{"spec":{"timeout":"9m"}}', person="petra")
    again = stack.promote("-".join((stack.name, "1.0.0")), "uat", name="again")
    said = stack.wait_for_gate(again, "Rules", "RuleApprovalsMissing", words="edited by petra")
    assert f"{ROOT}/uat" not in said


def end_governance(stack: Stack) -> None:
    drop = '[{"op":"remove","path":"/spec/governance"}]'
    stack.kubectl("patch", "lfenv", "uat", "--type=json", "-p", drop, namespace=ROOT)
    in_force = _status(stack, "lfenv", "uat", ROOT).get("governance")
    if in_force:
        _approve(stack, "lfenv", "uat", "alice", "bob", namespace=ROOT)
        eventually(lambda: "governance" not in _status(stack, "lfenv", "uat", ROOT), "governance to be given up")
    assert in_force in (None, GOVERNANCE)
    stack.kubectl("delete", "lfenv", "uat", namespace=ROOT)


def test_delivery_teams_cannot_approve_their_own_rules(stack: Stack) -> None:
    stack.install(UAT)
    with pytest.raises(CommandFailedError, match=r"forbidden|ask for the permission approve"):
        stack.append("jo", "lfenv", "uat", "approvals", {"role": "cab", "decision": "Approved"})
