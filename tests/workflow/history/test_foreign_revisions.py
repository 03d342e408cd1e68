"""A revision that Lockflight did not pin is an unauthorized change, even if the live objects look the same."""

from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.deployer import CONSENT_ANNOTATION, NOT_PINNED, PIN_ANNOTATION
from lockflight.policy.plans.model import PlanProblem
from lockflight.ports.errors import RefusedError
from tests.comparing import compare_targets
from tests.fakes.tools import merged
from tests.workflow.targets.test_deployers import ARGO_CD, ToolWorld
from tests.workflow.world import INTEGRATION

TARGET = "payments-production"
FOREIGN = "sha256:" + "f" * 64


@pytest.fixture
async def world() -> ToolWorld:
    made = ToolWorld()
    await made.approved()
    await made.settle()
    await made.edit("Environment", "production", deployer=ARGO_CD)
    await made.change("chg-2", "payments-1.0.0", "Manual")
    await made.promote("payments-1.0.0", "production", name="switch")
    await made.settle()
    await made.approve("chg-2")
    await made.advance(minutes=1)
    assert await made.phase("switch") == "Succeeded"
    return made


async def findings(world: ToolWorld, changes: dict[str, Any]) -> list[str]:
    world.tools.applications[TARGET] = merged(world.tools.applications[TARGET], changes)
    await compare_targets(world.process.deps)
    record = await world.process.deps.hub.get("ChangeRequest", world.stack, "unauthorized-production-payments")
    return [each.what for each in record.status.findings] if record else []


@pytest.mark.parametrize(
    ("changes", "what"),
    [
        ({"spec": {"source": {"targetRevision": FOREIGN}}}, f"points to {FOREIGN}, which Lockflight did not pin"),
        ({"status": {"operationState": {"syncResult": {"revision": "main"}}}}, "has synced main"),
        ({"metadata": {"annotations": {PIN_ANNOTATION: NOT_PINNED}}}, "is no longer pinned"),
        ({"metadata": {"annotations": None}}, "cannot be compared with what Lockflight has pinned"),
    ],
)
async def test_a_revision_that_lockflight_did_not_pin_is_an_unauthorized_change(
    world: ToolWorld, changes: dict[str, Any], what: str
) -> None:
    assert await findings(world, {}) == []
    assert [text for text in await findings(world, changes) if what in text]


async def test_self_healing_and_suspending_are_no_unauthorized_changes(world: ToolWorld) -> None:
    sync = {"sync": {"revision": world.tools.pinned(TARGET)}, "initiatedBy": {"automated": True}}
    assert await findings(world, {"operation": sync}) == []
    assert await findings(world, {"metadata": {"annotations": {"argocd.argoproj.io/skip-reconcile": "true"}}}) == []


async def test_after_a_switch_to_helm_the_object_may_be_released(world: ToolWorld) -> None:
    await world.edit("Environment", "production", deployer={"type": "Helm"})
    await world.settle()
    assert await findings(world, {"metadata": {"annotations": {CONSENT_ANNOTATION: None}}}) == []


async def drift_in_integration(changes: dict[str, Any], mode: str = "Detect") -> ToolWorld:
    world = ToolWorld()
    await world.environment("integration", {**INTEGRATION, "deployer": ARGO_CD, "drift": {"mode": mode}})
    await world.deploy("1.0.0")
    world.tools.applications["payments-integration"] = merged(world.tools.applications["payments-integration"], changes)
    await compare_targets(world.process.deps)
    return world


async def test_it_is_drift_in_any_tier_and_closes_the_gate() -> None:
    world = await drift_in_integration({"spec": {"source": {"targetRevision": FOREIGN}}})
    (drift,) = (await world.status("Environment", "integration"))["drift"]
    assert drift["objects"][0]["kind"] == "Application"
    assert await world.gate(await world.deploy("1.1.0"), "Drift") == "DriftDetected"


async def test_correcting_it_pins_the_running_artifact_again() -> None:
    world = await drift_in_integration({"spec": {"source": {"targetRevision": FOREIGN}}}, "Correct")
    assert world.tools.pinned("payments-integration") == await world.artifact("payments-1.0.0-integration")


async def test_another_foreign_digest_is_other_drift() -> None:
    worlds = [await drift_in_integration({"spec": {"source": {"targetRevision": each}}}) for each in ("main", "next")]
    assert len({(await each.status("Environment", "integration"))["drift"][0]["digest"] for each in worlds}) == 2


@pytest.mark.parametrize("refusal", [RefusedError("forbidden"), PlanProblem("ToolUnreadable", "forbidden")])
async def test_a_refused_read_is_reported_and_neither_makes_nor_ends_a_finding(
    world: ToolWorld, monkeypatch: pytest.MonkeyPatch, refusal: Any
) -> None:
    async def observe(_: object) -> Any:
        if isinstance(refusal, Exception):
            raise refusal
        return refusal

    async def conditions() -> dict[str, Any]:
        return {each["type"]: each for each in (await world.status("Environment", "production"))["conditions"]}

    await world.edit("Environment", "production", drift={"mode": "Detect"})
    await world.settle()
    with monkeypatch.context() as patch:
        patch.setattr(world.tools, "observe", observe)
        assert await findings(world, {}) == []
    for name in ("LiveObjectsMatch", "Drifted"):
        condition = (await conditions())[name]
        assert (condition["status"], "forbidden" in condition["message"]) == ("Unknown", True)

    world.clock.advance(timedelta(minutes=1))
    assert len(await findings(world, {"spec": {"source": {"targetRevision": FOREIGN}}})) == 1
    monkeypatch.setattr(world.tools, "observe", observe)
    await findings(world, {})
    (finding,) = (await world.status("ChangeRequest", "unauthorized-production-payments"))["findings"]
    assert "settled" not in finding
