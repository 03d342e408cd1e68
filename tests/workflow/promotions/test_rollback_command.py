"""``lockflight rollback`` finds the release to return to, and the change that covers it."""

import pytest

from tests.workflow.changes.test_bulk import put
from tests.workflow.promotions.test_back_out_across_irreversible import failed_migration
from tests.workflow.promotions.test_metrics import EMERGENCIES, MeasuredWorld
from tests.workflow.terminal import type_in
from tests.workflow.world import INTEGRATION, PRODUCTION, ROOT

PAIR = {"app": {}, "web": {}}


async def roll_back(world, *more, environment="production"):
    await type_in(world, ["lockflight", "-n", "payments", "rollback", "payments", "--env", environment, *more], "jo")
    await world.minutes(1)
    return set((await world.running(environment)).values())


async def ran(*versions, environment="production"):
    world = MeasuredWorld()
    await world.environment(environment, PRODUCTION if environment == "production" else INTEGRATION)
    for version in versions:
        await world.deploy(version, environment, values=PAIR)
        await world.minutes(1)
    return world


async def test_naming_the_previous_release_needs_no_new_change():
    assert await roll_back(await ran("1.0.0", "1.1.0"), "--to", "payments-1.0.0") == {"1.0.0"}


async def test_a_bulk_change_covers_its_rollback():
    world = await ran("1.0.0")
    release = await world.release("1.1.0", values=PAIR)
    spec = dict((await world.raw("ChangeRequest", "chg-1.0.0"))["spec"])
    del spec["releaseRef"]
    spec |= {"releases": [{"stack": "payments", "name": release}], "rollbackPlan": {"strategy": "HelmRollback"}}
    put(world, "ChangeRequest", ROOT, "bulk", spec)
    await world.promote(release, "production")
    await world.settle()
    bulk = world.cluster.raw("ChangeRequest", ROOT, "bulk")
    approval = {"role": "cab", "decision": "Approved", "by": "alice", "generation": 1}
    bulk["status"]["approvals"] = [approval | {"planDigest": bulk["status"]["planDigest"]}]
    world.cluster.put(bulk)
    await world.minutes(1)
    assert set((await world.running("production")).values()) == {"1.1.0"}
    assert await roll_back(world) == {"1.0.0"}


async def test_after_a_deployment_that_stopped_halfway_it_returns_to_what_that_began_to_replace():
    world = await ran("0.9.0", "1.0.0")
    world.helm.fail("payments-web")
    await world.deploy("1.1.0", "production", strategy="Manual", values=PAIR)
    await world.minutes(1)
    assert await roll_back(world) == {"1.0.0"}


async def test_a_second_rollback_only_goes_further_back_if_it_names_a_release():
    world = await ran("1.0.0", "1.1.0", "1.2.0", environment="integration")
    assert await roll_back(world, environment="integration") == {"1.1.0"}
    assert await roll_back(world, environment="integration") == {"1.1.0"}
    assert await roll_back(world, "--to", "payments-1.0.0", environment="integration") == {"1.0.0"}


async def test_nobody_is_asked_to_approve_a_rollback_across_a_migration():
    world = await failed_migration("production", PRODUCTION)
    with pytest.raises(AssertionError, match=r"cannot go back to payments-1\.0\.0: payments-1\.1\.0 was applied"):
        await roll_back(world, "--reason", "errors", "--assessment", "small")


async def test_an_emergency_fix_after_a_failed_migration_asks_for_its_plan_before_anybody_approves():
    world = await failed_migration("production", PRODUCTION | EMERGENCIES)
    fix = await world.release("1.1.1")
    await world.settle()
    command = ["lockflight", "-n", "payments", "emergency", "deploy", fix, "--env", "production", "--incident", "INC-1"]
    with pytest.raises(AssertionError, match=r"payments-1\.1\.0 was applied .* --strategy RollForward"):
        await type_in(world, command, "jo")
    await type_in(world, [*command, "--strategy", "RollForward", "--step", "Fix it again."], "jo")
    await world.settle()
    assert await world.gate(f"{fix}-production", "RollbackPlan") == "Passed"
