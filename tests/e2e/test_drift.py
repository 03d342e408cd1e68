"""Drift in a target: shown by field, reverted, or accepted in a change."""

from pathlib import Path
from typing import Any

import pytest

from lockflight.devcluster.external import ClusterLike
from tests.e2e.clocked import MovableClock
from tests.e2e.stack import Stack, advance_until, eventually

pytestmark = pytest.mark.own_cluster

PRODUCTION = [
    {
        "name": "production",
        "tier": "Production",
        "spec": {
            "promotesFrom": [],
            "drift": {"interval": "1m"},
            "changeControl": {"normal": {"approvals": [{"role": "cab", "count": 1}]}},
        },
    },
]


def _promoted(stack: Stack, version: str) -> str:
    """Create a release with an approved change for production. Returns the change."""
    release = stack.release(version)
    change = stack.change(f"chg-{version}", release)
    stack.approve_plan(change)
    stack.wait_for_phase(stack.promote(release, "production"), "Succeeded")
    return change


def _change_by_hand(stack: Stack, target: str, replicas: int) -> None:
    """Change the replicas and add a variable, as gus with break-glass access."""
    name = _deployment(stack, target)["metadata"]["name"]
    if not stack.get("rolebinding", "firefighters", target):
        group = "--group=lockflight-break-glass"
        stack.kubectl("create", "rolebinding", "firefighters", "--clusterrole=edit", group, namespace=target)
    opened = stack.lockflight("guard", "open", target, "--reason", "INC-4711: checkout slow", person="ines")
    assert opened.returncode == 0, opened.stderr

    def scaled() -> bool:
        try:
            stack.kubectl("scale", f"deployment/{name}", f"--replicas={replicas}", person="gus", namespace=target)
            stack.kubectl("set", "env", f"deployment/{name}", "HAND=made", person="gus", namespace=target)
        except Exception:  # noqa: BLE001 - the policy may not know yet that the glass is broken
            return False
        return True

    eventually(scaled, "the deployment to be scaled")
    closed = stack.lockflight("guard", "close", target, person="ines")
    assert closed.returncode == 0, closed.stderr


def _deployment(stack: Stack, target: str) -> dict[str, Any]:
    (deployment,) = stack.objects("deployments", namespace=target)
    return deployment


def _replicas(stack: Stack, target: str) -> int:
    return int(_deployment(stack, target)["spec"]["replicas"])


def _variables(stack: Stack, target: str) -> list[str]:
    (container,) = _deployment(stack, target)["spec"]["template"]["spec"]["containers"]
    return [row["name"] for row in container.get("env", [])]


def _state(stack: Stack) -> str:
    return next((row["state"] for row in _drift(stack)), "")


def _drifted_object(stack: Stack) -> dict[str, Any] | None:
    """The Deployment, if its two manual changes are all that is listed. More can be until its pods are replaced."""
    objects: list[dict[str, Any]] = [obj for row in _drift(stack) for obj in row["objects"]]
    return objects[0] if [len(obj["fields"]) for obj in objects] == [2] else None


def _drift(stack: Stack) -> list[dict[str, Any]]:
    rows: list[dict[str, Any]] = stack.status("lfenv", "production").get("drift", [])
    return rows


@pytest.mark.usefixtures("incident_managers")
def test_drift_is_shown_by_field_and_can_be_reverted_or_accepted(
    clock: MovableClock, cluster: ClusterLike, tmp_path: Path
) -> None:
    stack = Stack(cluster, "adrift", tmp_path)
    stack.install(PRODUCTION)
    _promoted(stack, "1.0.0")
    target = f"{stack.name}-production"
    before, variables = _replicas(stack, target), _variables(stack, target)
    _change_by_hand(stack, target, 7)

    obj = advance_until(clock, lambda: _drifted_object(stack), "both changes to be detected")
    replicas, variable = obj["fields"]
    assert (obj["kind"], replicas["path"]) == ("Deployment", "/spec/replicas")
    assert replicas["what"].startswith("is 7, promoted was ")
    assert replicas["manager"] == "kubectl"
    assert (variable["what"], variable["manager"]) == ("was added", "kubectl-set")
    shown = stack.lockflight("drift", "show", "--env", "production", person="jo")
    assert "/spec/replicas" in shown.stdout, shown.stderr

    record = f"unauthorized-production-{stack.name}"
    advance_until(clock, lambda: stack.status("lfchg", record).get("findings"), "the record of what nobody permitted")
    asked = stack.lockflight("drift", "revert", "--env", "production", "-y", person="jo")
    assert asked.returncode == 0, asked.stderr
    advance_until(clock, lambda: _replicas(stack, target) == before, "the deployment to be put back")
    advance_until(clock, lambda: _state(stack) != "Drifted", "the drift to be gone")
    assert _variables(stack, target) == variables
    checked = stack.lockflight("audit", "verify", person="admin")
    assert "DeploymentWithoutRecord" not in checked.stdout + checked.stderr

    _change_by_hand(stack, target, 9)

    def detected_again() -> bool:
        found = _drifted_object(stack)
        return found is not None and found["fields"][0]["what"].startswith("is 9, promoted was ")

    advance_until(clock, detected_again, "both changes to be detected again")
    release = stack.release("1.1.0")
    change = stack.change("chg-1.1.0", release)
    promotion = stack.promote(release, "production")
    stack.wait_for_gate(promotion, "Drift", "DriftDetected")
    taken = stack.lockflight("drift", "accept", "--env", "production", "--change", change, "-y", person="jo")
    assert taken.returncode == 0, taken.stderr
    stack.wait_for_gate(promotion, "Drift", "DriftAccepted")
    stack.approve_plan(change)
    stack.wait_for_phase(promotion, "Succeeded")
    assert (_replicas(stack, target), _variables(stack, target)) == (before, variables)
    advance_until(clock, lambda: _state(stack) != "Drifted", "the drift to be gone")


def test_added_fields_are_removed_by_the_next_release_or_by_mode_correct(
    clock: MovableClock, cluster: ClusterLike, tmp_path: Path
) -> None:
    stack = Stack(cluster, "byhand", tmp_path)
    correcting = {"name": "correcting", "tier": "Integration", "spec": {"drift": {"mode": "Correct", "interval": "1m"}}}
    stack.install([{"name": "integration", "tier": "Integration", "spec": {}}, correcting])
    first = stack.release("1.0.0")
    for environment in ("integration", "correcting"):
        stack.wait_for_phase(f"{first}-{environment}", "Succeeded")
        stack.kubectl("set", "env", "deployment", "--all", "HAND=made", namespace=f"byhand-{environment}")
    advance_until(clock, lambda: "HAND" not in _variables(stack, "byhand-correcting"), "the variable to be taken away")
    assert "HAND" in _variables(stack, "byhand-integration")
    stack.wait_for_phase(f"{stack.release('1.1.0')}-integration", "Succeeded")
    assert "HAND" not in _variables(stack, "byhand-integration")
