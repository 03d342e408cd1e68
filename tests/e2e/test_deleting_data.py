"""Releases that add and drop data, in a guarded namespace."""

import json
from pathlib import Path
from typing import Any

from lockflight.api import reasons
from tests.e2e.stack import Stack
from tests.e2e.test_replacing import PRODUCTION
from tests.waiting import eventually

CLAIM = {
    "apiVersion": "v1",
    "kind": "PersistentVolumeClaim",
    "metadata": {"name": "uploads"},
    "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
}


def _promote(stack: Stack, version: str, *objects: dict[str, Any], strategy: str = "HelmRollback", **spec: Any) -> str:
    def edit(folder: Path) -> None:
        (folder / "templates" / "data.yaml").write_text("\n---\n".join(map(json.dumps, objects)))

    stack.chart(version, edit=edit)
    release = stack.release(version, **spec)
    change = stack.change(f"chg-{version}", release, rollbackPlan={"strategy": strategy})
    stack.approve_plan(change)
    return stack.promote(release, "production")


def _claim(stack: Stack) -> str | None:
    """Its UID; None once it is being deleted."""
    metadata = (stack.get("pvc", "uploads", f"{stack.name}-production") or {}).get("metadata", {})
    return None if "deletionTimestamp" in metadata else metadata.get("uid")


def test_a_claim_survives_a_rollback_and_goes_only_if_a_release_names_it(stack: Stack) -> None:
    stack.install(PRODUCTION)
    stack.wait_for_phase(_promote(stack, "1.0.0", strategy="Uninstall"), "Succeeded")
    stack.wait_for_phase(_promote(stack, "1.1.0", CLAIM), "Succeeded")
    uid = _claim(stack)

    covered = {"action": "Rollback", "changeRequestRef": {"name": "chg-1.1.0"}}
    status = stack.wait_for_phase(
        stack.promote(f"{stack.name}-1.0.0", "production", name="back", **covered), "Succeeded"
    )
    assert status["plan"]["removals"] == [{"object": "PersistentVolumeClaim/uploads", "effect": "Kept"}]
    assert _claim(stack) == uid is not None
    stack.wait_for_phase(_promote(stack, "1.2.0", CLAIM), "Succeeded")

    waiting = _promote(stack, "1.3.0")
    stack.wait_for_gate(waiting, "Binding", reasons.DELETES_DATA, words="--delete-data PersistentVolumeClaim/uploads")
    shown = " ".join(stack.lockflight("diff", "chg-1.3.0", person="alice").stdout.split())
    assert "deletes data in production" in shown
    assert _claim(stack) == uid

    stack.wait_for_phase(_promote(stack, "1.3.1", deleteData=["PersistentVolumeClaim/uploads"]), "Succeeded")
    eventually(lambda: _claim(stack) is None, "the claim to be deleted")
