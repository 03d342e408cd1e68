"""A cluster add-on with wildcards and objects in kube-system, with the rights that `stack rights` prints."""

import json
import shutil
from pathlib import Path
from typing import Any

import pytest
import yaml

from lockflight.api import reasons
from lockflight.devcluster.external import ClusterLike
from tests.apiserver import RequestRefusedError, connected
from tests.e2e.stack import Stack, eventually, stack_values

# The add-on's service accounts have access to the namespaces of all stacks.
pytestmark = pytest.mark.own_cluster

CHART = Path(__file__).parents[1] / "data/charts/addon"
ENVIRONMENTS: list[dict[str, Any]] = [
    {"name": "integration", "tier": "Integration"},
    {
        "name": "production",
        "tier": "Production",
        "spec": {"changeControl": {"normal": {"approvals": [{"role": "cab"}]}}},
    },
]


def _install(stack: Stack) -> None:
    file = stack.folder / "stack.yaml"
    file.write_text(yaml.safe_dump(stack_values(stack.name, ENVIRONMENTS, (), {})))
    helm = str(Path(__file__).parents[2] / ".tools/bin/helm")
    printed = stack.lockflight("stack", "rights", str(CHART), "--stack-values", str(file), "--helm", helm, person="jo")
    assert printed.returncode == 0, printed.stderr
    stack.install(ENVIRONMENTS, values=yaml.safe_load(printed.stdout))


def _release(stack: Stack, version: str, port: int) -> str:
    stack.chart(version, edit=_add_templates)
    release = stack.release(version, values={"metricsPort": port})
    stack.wait_for_phase(f"{release}-integration", "Succeeded")
    return release


def _add_templates(folder: Path) -> None:
    shutil.copy(CHART / "templates/addon.yaml", folder / "templates")
    (folder / "values.schema.json").unlink()


def _approve(stack: Stack, change: str) -> dict[str, Any]:
    """Returns what the approver saw."""
    status = stack.status("lfchg", change)
    decision = {"role": "cab", "decision": "Approved", "planDigest": status["planDigest"]}
    stack.append("alice", "lfchg", change, "approvals", decision)
    plan: dict[str, Any] = status["plans"][0]
    return plan


def _port(stack: Stack, namespace: str) -> int | None:
    service = stack.get("service", f"{namespace}-metrics", "kube-system")
    return int(service["spec"]["ports"][0]["port"]) if service else None


def _may_create(cluster: ClusterLike, namespace: str, account: str, plural: str) -> bool:
    path = f"/api/v1/namespaces/{namespace}/{plural}?dryRun=All"
    user = {"Impersonate-User": f"system:serviceaccount:{namespace}:{account}"}
    try:
        connected(cluster.kubeconfig("admin")).send("POST", path, {"metadata": {"name": "new"}}, headers=user)
    except RequestRefusedError as refusal:
        assert "is guarded" in str(refusal)  # noqa: PT017
        return False
    return True


def test_an_add_on_is_deployed_compared_rolled_back_and_removed(stack: Stack, cluster: ClusterLike) -> None:
    _install(stack)
    integration, production = f"{stack.name}-integration", f"{stack.name}-production"
    first = _release(stack, "1.0.0", 9153)
    plan = _approve(stack, stack.change("first", first))
    assert plan["risk"] == "High"
    assert f"roles with wildcards: ClusterRole {production}-{stack.name}-app added" in plan["summary"]
    assert f"Service kube-system/{production}-metrics added" in plan["summary"]
    stack.wait_for_phase(stack.promote(first, "production"), "Succeeded")
    assert _port(stack, production) == 9153
    assert _may_create(cluster, production, "controller", "secrets")
    assert _may_create(cluster, production, "setup", "secrets")
    assert not _may_create(cluster, production, "controller", "serviceaccounts")

    second = _release(stack, "1.0.1", 9154)
    change = stack.change("second", second)
    assert f"Service kube-system/{production}-metrics" in json.dumps(
        stack.status("lfchg", change)["plans"][0]["changes"]
    )
    role = f"{production}-{stack.name}-app"
    more = '[{"op": "add", "path": "/rules/0/verbs/-", "value": "delete"}]'
    stack.kubectl("patch", "role", role, "--type=json", "-p", more, namespace="kube-system")
    _approve(stack, change)
    promotion = stack.promote(second, "production")
    message = stack.wait_for_gate(promotion, "Drift", reasons.DRIFT_DETECTED)
    assert f"Role kube-system/{role} /rules/0/verbs" in message
    assert f"Role {role}" not in message

    back = stack.promote(first, "integration", name="back", action="Rollback")
    stack.wait_for_phase(back, "Succeeded")
    assert _port(stack, integration) == 9153
    removed = stack.lockflight("remove", stack.name, "--env", "integration", person="jo")
    assert removed.returncode == 0, removed.stderr
    eventually(lambda: _port(stack, integration) is None, "the Service to be deleted")
    eventually(
        lambda: not stack.get("role", f"{integration}-{stack.name}-app", "kube-system"), "the Role to be deleted"
    )
