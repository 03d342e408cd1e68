"""Promotions with Argo CD as the deployer. tests/external/gitops_tools has the real tools."""

import asyncio
from contextlib import suppress
from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.common import find
from lockflight.api.release import Release
from lockflight.policy.plans.model import PlanProblem
from lockflight.ports.errors import RefusedError
from tests.fakes.tools import FakeTools
from tests.waiting import MAX_WAIT
from tests.workflow.faults import Killed, Strike
from tests.workflow.plans.test_unplanned_objects import _draw, _workload
from tests.workflow.process import Process
from tests.workflow.world import INTEGRATION, FakeWorld

ARGO_CD = {"type": "ArgoCD", "repository": "oci://registry.example/deployments"}
TARGET = "payments-integration"


class ToolWorld(FakeWorld):
    def __init__(self) -> None:
        super().__init__()
        self.tools = FakeTools(self.helm, self.faults.around)
        self.cluster.lives = self.tools.live
        self.process.deps.tools = self.tools
        for environment in ("integration", "production"):
            self.tools.add_application(self.target(environment), f"payments/{environment}/payments-app")

    def start(self) -> Process:
        process = super().start()
        process.deps.tools = getattr(self, "tools", process.deps.tools)
        return process

    async def deploy(self, version: str, **values: Any) -> str:
        name = await self.promote(
            await self.release(version, values={"app": {"image": image(version), **values}}), "integration"
        )
        await self.settle()
        return name

    async def artifact(self, promotion: str) -> str:
        return str((await self.status("Promotion", promotion))["components"][0]["tool"]["artifact"])

    async def until_waiting(self) -> None:
        """Run the operator in the background until it waits for the tool."""
        await self.watch()
        self.task = asyncio.ensure_future(self.process.settle())
        async with asyncio.timeout(MAX_WAIT):
            while not any(a.waits_for for a in self.process.deps.tool_actions.values()):  # noqa: ASYNC110 - it yields
                await asyncio.sleep(0)


def image(version: str) -> str:
    return f"registry.example/app@sha256:{version.replace('.', '').ljust(64, 'a')}"


@pytest.fixture
async def world() -> ToolWorld:
    made = ToolWorld()
    await made.environment("integration", {**INTEGRATION, "deployer": ARGO_CD})
    return made


async def test_the_digest_is_in_the_audit_trail_before_it_is_pinned(world: ToolWorld) -> None:
    sealed = []

    async def look() -> None:
        sealed.extend(record.spec.facts["components"][0]["tool"] for record in world.records(AuditAction.APPLIED))

    world.faults.meanwhile["push"] = look
    promotion = await world.deploy("1.0.0")
    assert await world.phase(promotion) == "Succeeded"
    assert sealed == [{**ARGO_CD, "namespace": "argocd", "name": "shop", "artifact": world.tools.pinned(TARGET)}]
    assert [call for call in world.faults.calls if " " not in call] == ["push", "record", "pin", "end"]
    assert world.helm.calls == []


async def test_a_promotion_waits_for_the_tool_and_names_its_object(world: ToolWorld) -> None:
    promotion = await world.promote(await world.release("1.0.0"), "integration")
    seen = []

    async def look() -> None:
        seen.append((await world.status("Promotion", promotion))["waitsFor"])

    world.faults.meanwhile["push"] = look
    await world.settle()
    assert seen == ["Argo CD (argocd/shop)"]


async def test_a_failed_sync_is_rolled_back_even_if_the_registry_lost_the_artifact(world: ToolWorld) -> None:
    first = await world.artifact(await world.deploy("1.0.0"))
    world.tools.registry.clear()
    promotion = await world.deploy("1.1.0", replicaCount=-1)
    assert await world.phase(promotion) == "RolledBack"
    assert "Argo CD (argocd/shop): one or more objects failed to apply" in await world.succeeded_message(promotion)
    assert world.tools.pinned(TARGET) == await world.artifact(promotion) == first
    assert await world.running("integration") == {"app": "1.0.0"}


async def test_a_refused_push_changes_nothing_and_does_not_hold_up_a_rollback(world: ToolWorld) -> None:
    first = await world.artifact(await world.deploy("1.0.0"))
    second = await world.artifact(await world.deploy("1.1.0"))
    world.tools.push_error = RefusedError("registry.example refuses the push")
    message = await world.succeeded_message(await world.deploy("1.2.0"))
    assert message.endswith("refuses the push; nothing was changed")
    await world.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    await world.settle()
    assert (await world.phase("back"), world.tools.synced) == ("Succeeded", [first, second, first])


async def test_a_tool_that_is_down_ends_in_the_timeout_and_keeps_no_pin(world: ToolWorld) -> None:
    world.tools.is_running = False
    promotion = await world.promote(await world.release("1.0.0"), "integration")
    await world.until_waiting()
    async with asyncio.timeout(MAX_WAIT):
        while "check that it runs" not in (await world.status("Promotion", promotion))["waitsFor"]:
            world.clock.advance(timedelta(seconds=1))
            await asyncio.sleep(0)
        while not world.task.done():
            world.clock.advance(timedelta(minutes=1))
            await asyncio.sleep(0)
    assert "check that it runs (gave up after 10m); uninstalled" in await world.succeeded_message(promotion)
    assert (world.tools.pinned_in(TARGET), world.tools.applications[TARGET].get("operation")) == (False, None)


async def test_an_abort_ends_the_wait_and_pins_the_digest_before(world: ToolWorld) -> None:
    first = await world.artifact(await world.deploy("1.0.0"))
    promotion = await world.promote(await world.release("1.1.0", values={"app": {"replicaCount": 2}}), "integration")
    await world.until_waiting()
    await world.edit("Promotion", promotion, abort=True)
    await world.watch()
    await asyncio.wait_for(world.task, MAX_WAIT)
    assert (await world.phase(promotion), world.tools.pinned(TARGET)) == ("Aborted", first)


@pytest.mark.parametrize(("call", "when"), [("record", "after"), ("pin", "after"), ("end", "after")])
async def test_a_killed_operator_continues_with_the_same_digest(world: ToolWorld, call: str, when: Any) -> None:
    async def strike() -> None:
        world.faults.strike = Strike(len(world.faults.calls), when)

    world.faults.meanwhile[call] = strike
    with suppress(Killed):
        await world.deploy("1.0.0")
    assert await world.phase("payments-1.0.0-integration") == "Deploying"
    await world.restart()
    assert await world.phase("payments-1.0.0-integration") == "Succeeded"
    (applied,) = world.records(AuditAction.APPLIED)
    assert set(world.tools.synced) == {applied.spec.facts["components"][0]["tool"]["artifact"]}


async def test_a_removal_unpins_first(world: ToolWorld) -> None:
    await world.deploy("1.0.0")
    await world.promote("payments-1.0.0", "integration", name="away", action="Remove")
    await world.settle()
    assert await world.phase("away") == "Succeeded"
    assert [call for call in world.faults.calls if call in ("pin", "uninstall payments-app")][-2:] == [
        "pin",
        "uninstall payments-app",
    ]
    assert not world.tools.pinned_in(TARGET)


async def test_a_switch_needs_a_change_whose_approval_waits_for_the_tool() -> None:
    world = ToolWorld()
    await world.approved()
    await world.settle()
    await world.edit("Environment", "production", deployer=ARGO_CD)
    application = world.tools.applications["payments-production"]["metadata"]
    consent, application["annotations"] = application["annotations"], {}
    await world.settle()
    (pending,) = (await world.status("Environment", "production"))["configuration"]
    assert pending["message"] == "deployer Helm → Argo CD in argocd from oci://registry.example/deployments"

    await world.change("chg-2", "payments-1.0.0", "Manual")
    await world.promote("payments-1.0.0", "production", name="switch")
    await world.settle()
    assert "deployer of payments-app Helm → Argo CD in argocd" in str(await world.status("ChangeRequest", "chg-2"))
    await world.approve("chg-2")
    await world.settle()
    assert (await world.gate("switch", "Binding"), await world.uses("chg-2")) == ("ToolObjectWithoutConsent", [])

    application["annotations"] = consent
    await world.advance(minutes=1)
    assert (await world.phase("switch"), world.tools.pinned_in("payments-production")) == ("Succeeded", True)
    assert not (await world.status("Environment", "production")).get("configuration")


@pytest.mark.parametrize(("deployer", "phase"), [({"type": "Helm"}, "Succeeded"), (ARGO_CD, "Waiting")])
async def test_only_another_deployer_voids_an_approval(deployer: Any, phase: str) -> None:
    world = ToolWorld()
    promotion = await world.approved()
    await world.edit("Environment", "production", deployer=deployer)
    await world.settle()
    assert await world.phase(promotion) == phase
    assert await world.gate(promotion, "Binding") == "Passed"


async def test_what_a_tool_cannot_deploy_is_named_when_the_release_is_created(world: ToolWorld) -> None:
    _draw(world, lambda _: [_workload("Job", "alarm", annotations={"argocd.argoproj.io/hook": "SyncFail"})])
    promotion = await world.deploy("1.0.0")
    status = Release.model_validate(await world.raw("Release", "payments-1.0.0")).status
    promotable = find(status.conditions, "Promotable")
    assert promotable is not None
    assert (promotable.reason, status.obstacles[0].environments) == ("UnsupportedByTool", ("integration",))
    assert "Argo CD cannot deploy Job alarm: Helm has no event for the hook SyncFail" in promotable.message
    assert (await world.gate(promotion, "Binding"), world.tools.pinned_in(TARGET)) == ("UnsupportedByTool", False)


@pytest.mark.parametrize(("problem", "phase"), [("ToolUnreadable", "RolledBack"), ("ToolNotInstalled", "Succeeded")])
async def test_helm_does_not_take_over_from_a_tool_that_may_stay_pinned(
    world: ToolWorld, monkeypatch: pytest.MonkeyPatch, problem: str, phase: str
) -> None:
    async def observe(_: object) -> PlanProblem:
        return PlanProblem(problem, "why")

    await world.deploy("1.0.0")
    monkeypatch.setattr(world.tools, "observe", observe)
    world.cluster.lives = world.helm.live
    await world.edit("Environment", "integration", deployer={"type": "Helm"})
    assert await world.phase(await world.deploy("1.1.0")) == phase
    assert bool(world.helm.calls) == (phase == "Succeeded")


async def test_an_application_set_that_would_overwrite_the_pin_holds_back_only_the_first(world: ToolWorld) -> None:
    world.tools.applications[TARGET]["metadata"]["ownerReferences"] = [{"kind": "ApplicationSet", "name": "all"}]
    careless = world.tools.application_sets["all"] = {"metadata": {"name": "all", "namespace": "argocd"}, "spec": {}}
    first = await world.deploy("1.0.0")
    gates = (await world.status("Promotion", first))["gates"]
    assert "ApplicationSet argocd/all would overwrite" in next(g["message"] for g in gates if g["name"] == "Binding")
    assert not world.tools.pinned_in(TARGET)

    careless["spec"] = {"syncPolicy": {"applicationsSync": "create-only"}}
    await world.advance(seconds=61)
    careless["spec"] = {}
    assert [await world.phase(first), await world.phase(await world.deploy("1.1.0"))] == ["Succeeded"] * 2
