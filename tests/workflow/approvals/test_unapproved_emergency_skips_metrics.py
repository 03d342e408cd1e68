"""Only an approved emergency may do without metrics, and it owes them afterwards."""

import pytest

from tests.workflow.promotions.test_metrics import MeasuredWorld, verified
from tests.workflow.promotions.test_waves import regions, versions
from tests.workflow.world import INTEGRATION, PRODUCTION, UAT

CONTROL = {"changeControl": PRODUCTION["changeControl"] | {"emergency": {"approvals": [{"role": "ecab"}]}}}


async def test_an_emergency_that_nobody_approved_does_not_verify_a_release_in_uat():
    world = MeasuredWorld()
    await world.environment("uat", UAT | verified())
    await world.environment("production", PRODUCTION | CONTROL | {"promotesFrom": ["uat"]})
    world.prometheus.go_down()
    release = await world.release("1.0.0")
    await world.emergency("urgent", release, environments=["uat", "production"])
    promotion = await world.promote(release, "uat")
    await world.settle()
    await world.minutes(5)

    assert (await world.condition("ChangeRequest", "urgent", "Approved"))["reason"] == "ChangeTypeNotAllowed"
    assert "verifiedAt" not in await world.status("Promotion", promotion)


async def test_an_approved_emergency_owes_the_metrics_that_it_skipped():
    world = MeasuredWorld()
    await world.environment("production", PRODUCTION | CONTROL | verified())
    world.prometheus.go_down()
    release = await world.release("1.0.0")
    await world.emergency("urgent", release)
    promotion = await world.promote(release, "production")
    await world.settle()
    await world.approve("urgent", "erin", role="ecab")
    await world.minutes(6)

    debts = {debt["gate"] for debt in (await world.status("ChangeRequest", "urgent"))["debts"]}
    assert await world.phase(promotion) != "Succeeded" or debts - {"Ratification", "Review"}


async def blind_emergency(*bypass):
    world = MeasuredWorld()
    emergency = {"approvals": [{"role": "cab"}], "bypass": list(bypass)}
    control = {"changeControl": PRODUCTION["changeControl"] | {"emergency": emergency}}
    await world.environment("production", PRODUCTION | control | verified())
    world.prometheus.go_down()
    promotion = await world.deploy("1.0.0", "production", raise_change=world.emergency)
    await world.minutes(3)
    return world, promotion


async def owed(world):
    debts = (await world.status("ChangeRequest", "chg-1.0.0"))["debts"]
    return {debt["gate"] for debt in debts if "settledBy" not in debt}


async def test_an_emergency_skips_no_metrics_that_its_rules_do_not_list():
    world, promotion = await blind_emergency("Evidence")
    assert (await world.phase(promotion), await owed(world)) == ("Verifying", {"Ratification", "Review"})


@pytest.mark.parametrize("bypass", ["Metrics", "Soak"])
async def test_the_board_can_accept_the_skipped_metrics(bypass):
    world, promotion = await blind_emergency(bypass)
    assert (await world.phase(promotion), await owed(world)) == ("Succeeded", {"Metrics", "Ratification", "Review"})
    await world.review("chg-1.0.0", accepts=["Metrics"])
    await world.settle()
    assert await owed(world) == {"Ratification"}


async def test_a_later_release_that_is_measured_settles_the_debt():
    world, _ = await blind_emergency("Metrics")
    world.prometheus.error = None
    await world.deploy("1.1.0", "production")
    await world.minutes(10)
    assert await owed(world) == {"Ratification", "Review"}


async def test_an_emergency_that_nobody_approved_does_not_overtake_between_two_clusters():
    await regions(world := MeasuredWorld(), INTEGRATION)
    # With a change, it is not superseded by the higher version.
    await world.change("planned", await world.release("1.0.0"))
    await world.promote("payments-1.0.0", "production")
    await world.minutes(1)
    await world.emergency("urgent", await world.release("1.0.1"))
    await world.promote("payments-1.0.1", "production")
    await world.minutes(1)
    assert versions(world) == {"eu": "1.0.0"}
