"""With a change system, too, an emergency and a rollback do not wait for a verification by metrics."""

import pytest

from tests.workflow.measured import MeasuredWorld, verified
from tests.workflow.played_once import played_once
from tests.workflow.tickets import CONTROL, READY, TICKETED, Connector
from tests.workflow.world import PRODUCTION


@played_once
async def verifying():
    """The world, and the promotion of 1.1.0, which is measured for an hour."""
    world = MeasuredWorld()
    first = Connector(world, "chg-1.1.0")
    await first.install()
    await world.environment("production", PRODUCTION)
    await world.deploy("1.0.0", "production")
    await world.advance(hours=1)
    await first.report()
    control = CONTROL | {"emergency": {"approvals": [{"role": "ecab"}]}}
    await world.environment("production", TICKETED | {"changeControl": control} | verified(count=60))
    measured = await world.deploy("1.1.0", "production")
    await first.approve()
    await first.answer()
    assert await world.phase(measured) == "Verifying"
    return world, measured


@pytest.mark.parametrize("is_emergency", [True, False], ids=["emergency", "rollback"])
@pytest.mark.parametrize("delay", [10, 61], ids=["quick connector", "slow connector"])
async def test_an_urgent_change_with_a_ticket_goes_ahead_of_a_verification(is_emergency, delay):
    world, measured = await verifying()
    release = await world.release("1.1.1") if is_emergency else "payments-1.0.0"
    await (world.emergency if is_emergency else world.change)("urgent", release, "HelmRollback")
    action = "Deploy" if is_emergency else "Rollback"
    await world.promote(release, "production", name="p", action=action, changeRequestRef={"name": "urgent"})
    await world.settle()
    urgent = Connector(world, "urgent")
    await urgent.open()
    await urgent.relay("erin", role="ecab" if is_emergency else "cab")
    await urgent.read(**READY)
    await world.advance(seconds=delay)
    await urgent.report()
    await urgent.answer()

    assert (await world.phase(measured), await world.running("production")) == (
        "Superseded",
        {"app": "1.1.1" if is_emergency else "1.0.0"},
    )
