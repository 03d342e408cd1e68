"""Releases that change immutable fields, in a guarded namespace."""

import shutil
from functools import partial
from pathlib import Path
from typing import Any

from tests.documents import ROOT
from tests.e2e.stack import Stack
from tests.waiting import eventually

PRODUCTION = [
    {
        "name": "production",
        "tier": "Production",
        "spec": {
            "promotesFrom": [],
            "timeout": "1m",
            "changeControl": {"normal": {"approvals": [{"role": "cab", "count": 1}]}},
        },
    },
]
EVERYTHING = ["ConfigMap/settings", "Deployment/web", "Job/seed", "Secret/login", "StatefulSet/db"]


def _release(stack: Stack, version: str, values: dict[str, Any], **spec: Any) -> str:
    def edit(folder: Path) -> None:
        shutil.rmtree(folder / "templates")
        (folder / "values.schema.json").unlink(missing_ok=True)
        shutil.copytree(ROOT / "tests/data/charts/immutable/templates", folder / "templates")

    stack.chart(version, edit=edit)
    return stack.release(version, values={"size": "1Gi", "edition": "first", "tier": "front"} | values, **spec)


def _approve(stack: Stack, release: str) -> str:
    change = stack.change(f"chg-{release}", release, rollbackPlan={"strategy": "HelmRollback"})
    stack.approve_plan(change)
    return change


def _install(stack: Stack) -> str:
    stack.install(PRODUCTION)
    release = _release(stack, "1.0.0", {})
    change = stack.change("chg-first", release)
    stack.approve_plan(change)
    stack.wait_for_phase(stack.promote(release, "production"), "Succeeded")
    return release


def _live(stack: Stack, kind: str, name: str) -> dict[str, Any]:
    return stack.get(kind, name, f"{stack.name}-production")


def _uid(stack: Stack, kind: str, name: str) -> str:
    """Of an object that is not being deleted."""
    metadata = _live(stack, kind, name)["metadata"]
    assert "deletionTimestamp" not in metadata
    return str(metadata["uid"])


def _size(stack: Stack) -> str:
    template = _live(stack, "statefulset", "db")["spec"]["volumeClaimTemplates"][0]
    return str(template["spec"]["resources"]["requests"]["storage"])


def test_immutable_fields_are_found_replaced_with_approval_and_rolled_back(stack: Stack) -> None:
    first = _install(stack)
    uid = partial(_uid, stack)
    claim, pod = uid("pvc", "data-db-0"), uid("pod", "db-0")
    password = _live(stack, "secret", "login")["data"]["password"]
    changed = {"size": "2Gi", "edition": "second", "tier": "back"}

    # Without the permission, the approvers see it, and nothing starts.
    unnamed = _release(stack, "1.1.0", changed)
    change = _approve(stack, unnamed)
    (plan,) = stack.status("lfchg", change)["plans"]
    assert {found["object"]: found["fields"] for found in plan["immutable"]} == {
        "ConfigMap/settings": ["data"],
        "Deployment/web": ["spec.selector"],
        "Job/seed": ["spec.template"],
        "Secret/login": ["data"],
        "StatefulSet/db": ["spec.volumeClaimTemplates"],
    }
    assert any(reason.startswith("+3 immutable fields change") for reason in plan["riskReasons"])
    shown = " ".join(stack.lockflight("diff", change, person="alice").stdout.split())
    assert "Immutable fields change in StatefulSet db (spec.volumeClaimTemplates): the promotion will not" in shown
    waiting = stack.promote(unnamed, "production")
    stack.wait_for_gate(waiting, "Binding", "ImmutableField", words="--replace StatefulSet/db")
    assert "--replace StatefulSet/db" in " ".join(stack.lockflight("why", waiting, person="jo").stdout.split())
    assert len(stack.revisions(f"{stack.name}-production", f"{stack.name}-app")) == 1

    named = _release(stack, "1.1.1", changed, replace=EVERYTHING)
    change = _approve(stack, named)
    status = stack.wait_for_phase(stack.promote(named, "production"), "Succeeded")
    assert sorted(status["components"][0]["replaced"]) == EVERYTHING
    assert (_size(stack), uid("pvc", "data-db-0"), uid("pod", "db-0")) == ("2Gi", claim, pod)
    assert _live(stack, "secret", "login")["data"]["password"] == password
    assert {found["replacement"] for found in stack.status("lfchg", change)["plans"][0]["immutable"]} == {"Allowed"}

    back = stack.promote(first, "production", name="back", action="Rollback", changeRequestRef={"name": change})
    stack.wait_for_phase(back, "Succeeded")
    assert (_size(stack), uid("pvc", "data-db-0"), uid("pod", "db-0")) == ("1Gi", claim, pod)
    assert _live(stack, "configmap", "settings")["data"] == {"edition": "first"}


def test_a_failed_release_gets_its_replaced_objects_back(stack: Stack) -> None:
    """With a further volume, the pod cannot be adopted. The claims stay, although the StatefulSet owns them."""
    _install(stack)
    claim, pod = _uid(stack, "pvc", "data-db-0"), _uid(stack, "pod", "db-0")
    eventually(lambda: _live(stack, "pvc", "data-db-0")["metadata"].get("ownerReferences"), "the claim to be owned")

    release = _release(stack, "1.1.0", {"logs": True, "size": "2Gi", "broken": True}, replace=["StatefulSet/db"])
    change = _approve(stack, release)
    # The Secret is immutable, too, and its password differs in each plan.
    assert [found["object"] for found in stack.status("lfchg", change)["plans"][0]["immutable"]] == ["StatefulSet/db"]
    status = stack.wait_for_phase(stack.promote(release, "production"), "RolledBack")

    assert status["components"][0]["replaced"] == ["StatefulSet/db"]
    assert (_size(stack), _uid(stack, "pvc", "data-db-0")) == ("1Gi", claim)
    assert _uid(stack, "pvc", "logs-db-0")
    assert _uid(stack, "pod", "db-0") != pod
