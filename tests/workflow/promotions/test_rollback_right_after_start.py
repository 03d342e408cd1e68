"""A change covers its rollback from the moment of its use, and none that was requested before."""

import pytest

from tests.workflow.promotions.test_metrics import MeasuredWorld, verified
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


@pytest.mark.parametrize(
    ("to", "hours", "is_approved", "used"),
    [
        pytest.param("1.1.0", 1, False, "chg-1.2.0", id="a back-out, while its own change waits"),
        pytest.param("1.1.0", 25, True, "own", id="too late for a back-out"),
        pytest.param("1.0.0", 1, True, "own", id="further than a back-out"),
        pytest.param("1.1.0", 25, False, None, id="too late, and not approved"),
    ],
)
async def test_a_rollback_that_names_no_change_finds_the_one_that_permits_it(fake, to, hours, is_approved, used):
    await fake.environment("production", PRODUCTION)
    for version, strategy in (("1.0.0", "Uninstall"), ("1.1.0", "HelmRollback"), ("1.2.0", "HelmRollback")):
        release = await fake.release(version)
        await fake.change(f"chg-{version}", release, strategy)
        await fake.settle()
        await fake.approve(f"chg-{version}")
        await fake.promote(release, "production")
        await fake.advance(minutes=5)
    await fake.advance(hours=hours)
    await fake.change("own", f"payments-{to}", "Manual")
    await fake.settle()
    if is_approved:
        await fake.approve("own")

    rollback = await fake.promote(f"payments-{to}", "production", name="back", action="Rollback")
    await fake.advance(minutes=5)

    assert (await fake.status("Promotion", rollback)).get("change") == used
    assert await fake.running("production") == {"app": to if used else "1.2.0"}
    assert used or await fake.gate(rollback, "ChangeControl") == "ApprovalsMissing"
