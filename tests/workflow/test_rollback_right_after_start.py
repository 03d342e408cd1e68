"""A change covers its rollback from the moment of its use."""

from tests.workflow.test_metrics import MeasuredWorld, verified


async def test_a_rollback_in_the_first_seconds_of_a_verification_does_not_wait():
    world = MeasuredWorld()
    deployment = await world.upgrade("production", verified())
    under = {"action": "Rollback", "changeRequestRef": {"name": "chg-1.1.0"}}

    rollback = await world.promote("payments-1.0.0", "production", name="back", **under)
    await world.advance(seconds=2)

    assert (await world.phase(deployment), await world.phase(rollback)) == ("Superseded", "Succeeded")
