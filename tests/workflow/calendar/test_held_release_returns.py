"""A release that was taken out of production must not come back without anybody's decision."""

import pytest

from tests.workflow import test_standard
from tests.workflow.promotions.test_metrics import WATCH, MeasuredWorld
from tests.workflow.world import INTEGRATION


async def rolled_back():
    """1.0.1 has failed its watch period under a normal change, and 1.0.0 runs again. There is a standard change."""
    world = MeasuredWorld()
    await test_standard.stack(world)
    await world.edit("Environment", "production", entry={"evidence": ["unit-tests"]}, **WATCH)
    await world.advance(hours=1)
    await world.deploy("1.0.1", "production")
    world.prometheus.report(0.2)
    await world.minutes(2)
    assert await world.running("production") == {"app": "1.0.0"}
    await world.change("std", "payments-1.0.1", "HelmRollback", type="Standard", standardChangeRef={"name": "patch"})
    return world


async def test_a_hold_stops_a_release_that_was_rolled_back():
    world = await rolled_back()
    await world.edit("Release", "payments-1.0.1", hold={"reason": "corrupts the ledger"})
    await world.promote("payments-1.0.1", "production", name="again")
    await world.settle()
    assert await world.running("production") == {"app": "1.0.0"}


async def test_a_rollback_to_a_higher_version_does_not_skip_failed_evidence():
    world = await rolled_back()
    await world.attest("payments-1.0.1", "unit-tests", "Failed")
    await world.promote("payments-1.0.1", "production", name="p", action="Rollback", changeRequestRef={"name": "std"})
    await world.minutes(3)
    assert await world.running("production") == {"app": "1.0.0"}


async def test_no_standard_change_covers_a_release_that_failed_its_watch_period():
    world = await rolled_back()
    await world.promote("payments-1.0.1", "production", name="again")
    await world.settle()
    assert await world.gate("again", "StandardPattern") == "PatternExceeded"
    assert "a release that failed its watch period in production" in await world.succeeded_message("again")
    assert (await world.status("ChangeRequest", "std"))["plans"][0]["risk"] == "High"


async def test_a_failed_watch_period_raises_the_risk_of_the_next_release():
    world = await rolled_back()
    await world.change("next", await world.release("1.0.2"), "HelmRollback")
    await world.settle()
    assert (
        "+1 1 of the last 2 promotions here failed"
        in (await world.status("ChangeRequest", "next"))["plans"][0]["riskReasons"]
    )


async def ran(*versions):
    world = MeasuredWorld()
    await world.environment("integration", INTEGRATION)
    for version in versions:
        await world.deploy(version)
        await world.minutes(1)
    return world


async def promoted(world, version, action):
    name = await world.promote(f"payments-{version}", "integration", name=f"{action.lower()}-{version}", action=action)
    await world.minutes(1)
    return name


@pytest.mark.parametrize(
    ("version", "action", "phase"),
    [
        ("1.1.0", "Rollback", "Succeeded"),
        ("1.0.0", "Rollback", "OnHold"),
        ("1.2.0", "Remove", "Succeeded"),
        ("1.2.0", "Deploy", "OnHold"),
    ],
)
async def test_a_hold_only_lets_the_way_out_through(version, action, phase):
    world = await ran("1.0.0", "1.1.0", "1.2.0")
    await world.edit("Release", f"payments-{version}", hold={"reason": "PAY-417"})
    assert await world.phase(await promoted(world, version, action)) == phase


@pytest.mark.parametrize("is_removed", [False, True])
async def test_a_rollback_never_leads_to_a_higher_version_but_a_promotion_does(is_removed):
    world = await ran("1.0.0", "1.1.0")
    await promoted(world, "1.0.0", "Rollback")
    if is_removed:
        await promoted(world, "1.0.0", "Remove")
    assert await world.gate(await promoted(world, "1.1.0", "Rollback"), "RollbackPlan") == "NotARollback"
    assert await world.phase(await promoted(world, "1.1.0", "Deploy")) == "Succeeded"
