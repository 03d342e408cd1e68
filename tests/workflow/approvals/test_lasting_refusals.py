"""What speaks against a release lasts through second attempts, restores, and objects that are created again."""

import pytest

from lockflight.api.release import Release
from lockflight.policy.releases.failed_evidence import standing_failures
from tests.workflow.calendar.test_held_release_returns import rolled_back
from tests.workflow.hubs import backed_up_hub
from tests.workflow.promotions.test_back_out_across_irreversible import failed_migration
from tests.workflow.promotions.test_metrics import WATCH, MeasuredWorld
from tests.workflow.world import INTEGRATION, PRODUCTION


async def create_again(world, before, name, **changes):
    spec = (await world.raw("Release", before))["spec"]
    await world.delete("Release", before)
    await world.create("Release", name, {key: value for key, value in spec.items() if key != "hold"} | changes)
    await world.settle()


async def test_a_result_from_before_the_backup_does_not_replace_a_later_failure():
    async def standing():
        return standing_failures(Release.model_validate(await new.raw("Release", "payments-1.1.0")), "scan")

    old = await backed_up_hub()
    await old.attest("payments-1.1.0", "scan", "Failed")
    await old.attest("payments-1.1.0", "scan", "Passed", reason="false positive")
    await old.settle()
    await old.back_up()
    await old.attest("payments-1.1.0", "scan", "Failed")
    await old.settle()
    new = await old.lose()
    await new.restore()
    await new.resume()
    assert await standing()

    await new.attest("payments-1.1.0", "scan", "Passed", reason="another false positive")
    assert not await standing()


async def test_a_watch_period_that_fails_upstream_voids_the_approval():
    world = MeasuredWorld()
    await world.environment("integration", INTEGRATION | WATCH)
    await world.environment("production", PRODUCTION | {"promotesFrom": ["integration"]})
    await world.deploy("1.0.0")
    await world.change("chg", "payments-1.0.0")
    await world.settle()
    await world.approve("chg")
    world.prometheus.report(0.9)
    await world.minutes(2)
    world.prometheus.report(0)
    await world.promote("payments-1.0.0", "integration", name="again")
    await world.minutes(1)
    await world.advance(minutes=31)

    promotion = await world.promote("payments-1.0.0", "production")
    await world.minutes(1)
    assert await world.gate(promotion, "ChangeControl") == "ApprovalsMissing"

    await world.approve("chg")
    await world.minutes(1)
    assert await world.phase(promotion) == "Succeeded"


@pytest.mark.parametrize(("is_held_at_once", "name"), [(True, "payments-1.0.0"), (False, "payments-again")])
async def test_a_hold_outlives_its_release(fake, is_held_at_once, name):
    await fake.environment("integration", INTEGRATION)
    hold = {"reason": "corrupts the ledger"}
    release = await fake.release("1.0.0", **({"hold": hold} if is_held_at_once else {}))
    await fake.settle()
    if not is_held_at_once:
        await fake.edit("Release", release, hold=hold)
        await fake.settle()
    await create_again(fake, release, name)
    promotion = await fake.promote(name, "integration")
    await fake.settle()
    assert await fake.gate(promotion, "Hold") == "ReleaseHeld"


async def test_no_standard_change_covers_unhealthy_content_under_another_name():
    world = await rolled_back()
    await create_again(world, "payments-1.0.1", "payments-again")
    await world.change("other", "payments-again", "HelmRollback", type="Standard", standardChangeRef={"name": "patch"})
    promotion = await world.promote("payments-again", "production")
    await world.settle()
    assert await world.gate(promotion, "StandardPattern") == "PatternExceeded"


async def test_a_migration_that_was_applied_stays_irreversible_whatever_its_release_says_later():
    world = await failed_migration("integration", INTEGRATION)
    (component,) = (await world.raw("Release", "payments-1.1.0"))["spec"]["components"]
    await create_again(world, "payments-1.1.0", "payments-1.1.0", components=[component | {"reversible": True}])
    await world.deploy("1.1.1")
    assert await world.running("integration") == {"app": "1.1.1"}
