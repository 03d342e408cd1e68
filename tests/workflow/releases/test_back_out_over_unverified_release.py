"""After a back-out, one release runs, and the Environment says which."""

import pytest

from lockflight.api.environment import Environment
from lockflight.insight.promotions.board import stacks
from tests.workflow.promotions.test_metrics import MeasuredWorld, verified
from tests.workflow.world import INTEGRATION, PRODUCTION


async def failed_over_unverified(*components):
    """1.1.0 stays deployed after an outage of Prometheus. Then 1.2.0 fails in its first component."""
    world, values = MeasuredWorld(), {name: {} for name in components}
    await world.environment("production", PRODUCTION | verified(count=1))
    await world.deploy("1.0.0", "production", values=values)
    await world.minutes(2)
    world.prometheus.go_down()
    await world.deploy("1.1.0", "production", values=values)
    await world.minutes(33)
    world.prometheus.error = None
    world.helm.fail("payments-app")
    assert await world.phase(await world.deploy("1.2.0", "production", values=values)) == "RolledBack"
    await world.minutes(20)
    return world


async def test_the_bundle_is_rolled_back_as_a_whole():
    world = await failed_over_unverified("app", "web")
    assert len(set((await world.running("production")).values())) == 1, await world.running("production")


async def test_the_environment_shows_the_version_that_runs():
    world = await failed_over_unverified("app")
    (target,) = (await world.status("Environment", "production"))["targets"]
    assert {"app": target["version"]} == await world.running("production")


async def shown(world, environment="production"):
    (target,) = (await world.status("Environment", environment))["targets"]
    return target


@pytest.mark.parametrize("deleted", ["1.0.0", "1.1.0", "1.2.0"])
async def test_it_stays_so_when_promotions_are_deleted(deleted):
    world = await failed_over_unverified("app", "web")
    await world.delete("Promotion", f"payments-{deleted}-production")
    await world.restart()
    assert ((await shown(world))["version"], "verifiedAt" in await shown(world)) == ("1.0.0", True)


async def test_a_back_out_is_shown_without_the_promotion_that_it_returns_to():
    world = MeasuredWorld()
    await world.environment("integration", INTEGRATION | verified())
    await world.deploy("1.0.0")
    await world.minutes(4)
    await world.deploy("1.1.0")
    await world.delete("Promotion", "payments-1.0.0-integration")
    world.prometheus.report(0.2)
    await world.minutes(2)
    assert (await shown(world, "integration"))["version"] == "1.0.0"


async def test_a_bundle_that_is_left_halfway_is_shown_as_mixed_until_it_is_whole():
    world, values = MeasuredWorld(), {"app": {}, "web": {}}
    await world.environment("production", PRODUCTION)
    await world.deploy("1.0.0", "production", values=values)
    await world.minutes(1)
    world.helm.fail("payments-web")
    failed = await world.deploy("1.1.0", "production", strategy="Manual", values=values)
    assert "different releases run now: payments-app 1.1.0, payments-web 1.0.0" in await world.succeeded_message(failed)
    await world.delete("Promotion", failed)
    await world.minutes(1)
    environment = Environment.model_validate(await world.raw("Environment", "production"))
    (stack,) = stacks([environment], [], [])
    assert stack.cells()["payments", "production"].text == "mixed [payments-app 1.1.0, payments-web 1.0.0]"

    world.helm.fail("payments-web")
    await world.deploy("1.2.0", "production", values=values)
    assert await world.running("production") == {"app": "1.0.0", "web": "1.0.0"}
    assert ((await shown(world))["state"], (await shown(world))["version"]) == ("Succeeded", "1.0.0")


async def test_an_aborted_release_that_stays_is_shown():
    world = MeasuredWorld()
    promotion = await world.upgrade("production", verified(), strategy="Manual")
    await world.edit("Promotion", promotion, abort=True)
    await world.minutes(1)
    assert (await world.running("production"), (await shown(world))["version"]) == ({"app": "1.1.0"}, "1.1.0")
