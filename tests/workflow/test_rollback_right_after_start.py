"""A change covers its rollback from the moment of its use, and none that was requested before."""

from tests.workflow.test_metrics import MeasuredWorld, verified
from tests.workflow.world import PRODUCTION


async def test_a_rollback_in_the_first_seconds_of_a_verification_does_not_wait():
    world = MeasuredWorld()
    deployment = await world.upgrade("production", verified())
    under = {"action": "Rollback", "changeRequestRef": {"name": "chg-1.1.0"}}

    rollback = await world.promote("payments-1.0.0", "production", name="back", **under)
    await world.advance(seconds=2)

    assert (await world.phase(deployment), await world.phase(rollback)) == ("Superseded", "Succeeded")


async def test_a_rollback_that_was_left_waiting_does_not_undo_the_second_attempt(fake):
    await fake.environment("production", PRODUCTION)
    for version, strategy in (("1.0.0", "Uninstall"), ("1.1.0", "HelmRollback")):
        release = await fake.release(version)
        await fake.change(f"chg-{version}", release, strategy)
        await fake.settle()
        await fake.approve(f"chg-{version}")
        if version == "1.1.0":
            fake.helm.fail("payments-app", "resource not ready")
        first_attempt = await fake.promote(release, "production")
        await fake.settle()
    assert await fake.phase(first_attempt) == "RolledBack"
    under = {"changeRequestRef": {"name": "chg-1.1.0"}}
    rollback = await fake.promote("payments-1.0.0", "production", name="back", action="Rollback", **under)
    await fake.advance(minutes=5)

    await fake.promote(release, "production", name="again", **under)
    await fake.advance(minutes=5)

    assert await fake.running("production") == {"app": "1.1.0"}
    assert await fake.gate(rollback, "ChangeControl") == "BackOutNotCovered"
