"""A failed fix must not take production back across a migration."""

import pytest

from tests.workflow.promotions.test_metrics import WATCH, MeasuredWorld
from tests.workflow.promotions.test_rollbacks import forget
from tests.workflow.world import INTEGRATION, PRODUCTION, SMOKE


async def test_a_failed_fix_is_not_rolled_back_across_an_irreversible_release():
    world = MeasuredWorld()
    await world.environment("production", PRODUCTION | {"exit": SMOKE})
    await world.deploy("1.0.0", "production")
    await world.advance(hours=1)
    world.helm.fail_test("payments-app")
    migration = await world.deploy("1.1.0", "production", strategy="Manual", irreversible=["app"])
    assert (await world.phase(migration), await world.running("production")) == ("Failed", {"app": "1.1.0"})
    await world.advance(hours=1)

    await world.deploy("1.1.1", "production", strategy="HelmRollback")

    assert await world.running("production") != {"app": "1.0.0"}, "1.0.0 runs on the schema of 1.1.0"


async def failed_migration(environment, spec):
    """1.0.0 was verified. 1.1.0 has a migration, failed its test, and stays."""
    world = MeasuredWorld()
    await world.environment(environment, spec | {"exit": SMOKE})
    await world.deploy("1.0.0", environment)
    await world.advance(hours=1)
    world.helm.fail_test("payments-app")
    await world.deploy("1.1.0", environment, strategy="Manual", irreversible=["app"])
    await world.advance(hours=1)
    return world


async def test_the_gate_asks_for_another_plan_until_a_later_release_is_verified():
    world = await failed_migration("production", PRODUCTION)
    assert await world.gate(await world.deploy("1.1.1", "production"), "RollbackPlan") == "Irreversible"
    world.helm.pass_test("payments-app")
    assert await world.phase(await world.deploy("1.1.2", "production", strategy="Manual")) == "Succeeded"
    await world.advance(hours=1)
    assert await world.phase(await world.deploy("1.1.3", "production")) == "Succeeded"


@pytest.mark.parametrize("lost", ["nothing", "revision", "promotion", "release"])
async def test_without_change_control_the_failed_fix_stays(lost):
    world = await failed_migration("integration", INTEGRATION)
    if lost == "revision":
        forget(world, "1.1.0")
    if lost in ("promotion", "release"):
        await world.delete("Promotion", "payments-1.1.0-integration")
    if lost == "release":
        await world.delete("Release", "payments-1.1.0")
    fix = await world.deploy("1.1.1")
    assert (await world.phase(fix), await world.running("integration")) == ("Failed", {"app": "1.1.1"})
    assert "there is no way back to what was last verified" in await world.succeeded_message(fix)


async def test_no_automatic_rollback_is_announced_across_a_failed_migration():
    world = await failed_migration("integration", INTEGRATION)
    world.helm.pass_test("payments-app")
    await world.edit("Environment", "integration", **WATCH)
    fix = await world.deploy("1.1.1")
    world.prometheus.report(0.2)
    await world.minutes(1)
    watch = await world.watched(fix)
    assert (watch["remediation"], "to go back" in watch["message"]) == ("Hold", False)
    assert "payments-1.1.0 was applied here since then" in watch["message"]
