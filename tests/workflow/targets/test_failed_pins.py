"""Once a promotion has failed, a tool that comes back applies nothing of it."""

import asyncio
from datetime import timedelta

import pytest

from lockflight.api.deployer import NO_ARTIFACT
from tests.fakes.tools import merged
from tests.waiting import MAX_WAIT
from tests.workflow.plans.test_gone_kinds import KIND, LEFT_OUT, deploy, with_scrape
from tests.workflow.targets.test_deployers import ARGO_CD, TARGET, ToolWorld, world

__all__ = ["world"]


async def while_down(world: ToolWorld, promotion: str, *, mid_sync: bool, phase: str = "Failed") -> str:
    """Let a promotion end while Argo CD is down. Returns its message."""
    world.tools.is_running = False
    await world.until_waiting()
    if mid_sync:
        running = {"status": {"operationState": {"phase": "Running"}}}
        world.tools.applications[TARGET] = merged(world.tools.applications[TARGET], running)
    async with asyncio.timeout(MAX_WAIT):
        while not world.task.done():
            world.clock.advance(timedelta(seconds=30))
            await asyncio.sleep(0)
    assert await world.phase(promotion) == phase, await world.succeeded_message(promotion)
    return await world.succeeded_message(promotion)


async def next_promotion(world: ToolWorld) -> str:
    return await world.promote(await world.release("1.1.0", values={"app": {"replicaCount": 2}}), "integration")


async def test_a_rollback_moves_the_pin_even_if_the_sync_never_ends(world: ToolWorld) -> None:
    first = await world.artifact(await world.deploy("1.0.0"))
    await while_down(world, await next_promotion(world), mid_sync=True)
    assert world.tools.pinned(TARGET) == first
    assert world.tools.applications[TARGET]["status"]["operationState"]["phase"] == "Terminating"


async def test_a_first_deployment_leaves_no_digest_even_if_the_sync_never_ends(world: ToolWorld) -> None:
    await while_down(world, await next_promotion(world), mid_sync=True, phase="RolledBack")
    assert (world.tools.pinned(TARGET), world.tools.applications[TARGET].get("operation")) == (NO_ARTIFACT, None)


async def test_helm_takes_back_a_switch_even_if_the_sync_never_ends(world: ToolWorld) -> None:
    await world.edit("Environment", "integration", deployer={"type": "Helm"})
    await world.deploy("1.0.0")
    await world.edit("Environment", "integration", deployer=ARGO_CD)
    await while_down(world, await next_promotion(world), mid_sync=True, phase="RolledBack")
    assert world.tools.pinned(TARGET) == NO_ARTIFACT


@pytest.mark.parametrize("mid_sync", [False, True])
async def test_what_is_left_as_it_is_is_not_applied_later(world: ToolWorld, mid_sync: bool) -> None:
    await world.edit("Environment", "integration", onFailure="Hold", drift={"mode": "Detect"})
    await world.deploy("1.0.0")
    message = await while_down(world, await next_promotion(world), mid_sync=mid_sync)
    assert world.tools.pinned(TARGET) == NO_ARTIFACT
    assert "Argo CD no longer applies payments-app" in message

    # Lockflight's own unpinning is no drift.
    world.tools.is_running = True
    assert await world.phase(await world.deploy("1.2.0")) == "Succeeded"


async def test_a_requested_rollback_that_failed_is_not_applied_later(world: ToolWorld) -> None:
    await world.deploy("1.0.0")
    await world.deploy("1.1.0")
    await world.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    message = await while_down(world, "back", mid_sync=False)
    assert world.tools.pinned(TARGET) == NO_ARTIFACT
    assert "nothing was changed" not in message


async def test_a_requested_rollback_that_helm_began_is_not_recorded_as_harmless(world: ToolWorld) -> None:
    await world.edit("Environment", "integration", deployer={"type": "Helm"})
    await world.deploy("1.0.0")
    await world.deploy("1.1.0")
    world.helm.fail("payments-app", "not ready")
    await world.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    await world.settle()
    assert (await world.phase("back"), await world.running("integration")) == ("Failed", {"app": "1.1.0"})


async def test_a_rollback_that_cannot_begin_stops_the_tool(world: ToolWorld) -> None:
    async def invalidate() -> None:
        changes = {"spec": {"syncPolicy": {"syncOptions": ["Replace=true"]}}}
        world.tools.applications[TARGET] = merged(world.tools.applications[TARGET], changes)

    await world.deploy("1.0.0")
    world.faults.meanwhile["end"] = invalidate
    promotion = await world.deploy("1.1.0", replicaCount=-1)
    assert (await world.phase(promotion), world.tools.pinned_in(TARGET)) == ("Failed", False)


async def test_a_removal_that_ends_at_a_hook_pins_the_release_again(world: ToolWorld) -> None:
    artifact = await world.artifact(await world.deploy("1.0.0"))
    world.helm.fail("payments-app", "pre-delete hooks failed", at="hook")
    removal = await world.promote("payments-1.0.0", "integration", name="remove", action="Remove")
    await world.settle()
    assert (await world.phase(removal), world.tools.pinned(TARGET)) == ("Failed", artifact)


async def test_a_rollback_pins_an_artifact_without_the_kind_that_is_gone(world: ToolWorld) -> None:
    world.helm._render = with_scrape
    whole = await world.artifact(await deploy(world, "1.0.0", scrape={}))
    await world.deploy("1.1.0")
    world.helm.gone.add(KIND)
    back = await world.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    await world.settle()
    assert LEFT_OUT in await world.succeeded_message(back)
    assert world.tools.pinned(TARGET) == await world.artifact(back) != whole
