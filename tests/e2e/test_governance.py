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
EMERGENCY = {"approvals": [{"role": "ecab"}], "ratify": {"approvals": [{"role": "cab"}], "within": "48h"}}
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


@pytest.fixture
def baseline(stack: Stack, board: None) -> Iterator[None]:
    body = {
        "apiVersion": API,
        "kind": "Environment",
        "metadata": {"name": "uat", "namespace": ROOT},
        "spec": {"tier": "UAT", "governance": GOVERNANCE},
    }
    stack.kubectl("create", "-f", "-", stdin=json.dumps(body), namespace=ROOT)
    yield
    end_governance(stack)


@pytest.mark.usefixtures("baseline")
def test_rules_and_their_removal_need_approval(stack: Stack) -> None:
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


@pytest.mark.usefixtures("baseline")
def test_an_emergency_starts_while_an_edit_waits(stack: Stack) -> None:
    control = {"normal": {"approvals": [{"role": "cab"}]}, "emergency": EMERGENCY}
    approvers = {role: [{"kind": "Group", "name": role}] for role in ("cab", "ecab")}
    stack.install([{**UAT[0], "spec": {**UAT[0]["spec"], "changeControl": control}}], people={"approvers": approvers})
    for namespace in (ROOT, stack.name):
        _approve(stack, "lfenv", "uat", "alice", "bob", namespace=namespace)
    eventually(
        lambda: all("inForce" in _status(stack, "lfenv", "uat", n) for n in (ROOT, stack.name)), "approved rules"
    )

    no_emergencies = '{"spec":{"changeControl":{"emergency":null}}}'
    stack.kubectl("patch", "lfenv", "uat", "--type=merge", "-p", no_emergencies, person="petra")
    stack.wait_for_condition("lfenv", "uat", "Approved", "RuleApprovalsMissing", words="version 1 stays in force")

    release = stack.release("1.0.0")
    raised = stack.lockflight("emergency", "deploy", release, "--env", "uat", "--incident", "INC-77", person="jo")
    assert raised.returncode == 0, raised.stderr
    approved = stack.lockflight("approve", f"inc-77-{release}-uat", "--role", "ecab", "--yes", person="erin")
    assert approved.returncode == 0, approved.stderr
    stack.wait_for_phase(f"{release}-uat", "AwaitingSignOff")

    _approve(stack, "lfenv", "uat", "alice", "bob")
    eventually(lambda: _status(stack, "lfenv", "uat")["inForce"]["generation"] == 2, "the edit to take effect")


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
