"""A removal that directly follows a deployment makes the environment forget nothing of that deployment."""

from datetime import timedelta

import pytest

from lockflight.workflow.runtime.keys import Key
from tests.workflow.promotions.test_leaving import KEEP, promoted
from tests.workflow.promotions.test_waves import regions, versions
from tests.workflow.runtime.test_outdated_status import just_ended, reconcile_only
from tests.workflow.world import INTEGRATION, FakeWorld


async def _remove_first(world: FakeWorld, release: str, environment: str = "integration", **spec: object) -> str:
    """The operator comes to the removal before it comes to the environment. Returns the removal's phase then."""
    world.clock.advance(timedelta(seconds=5))
    await world.promote(release, environment, name="removal", action="Remove", **spec)
    for _ in range(4):
        await reconcile_only(world, "removal")
    return await world.phase("removal")


async def _versions_that_left(world: FakeWorld, environment: str = "integration") -> list[str]:
    await world.settle()
    assert await world.phase("removal") == "Succeeded", await world.succeeded_message("removal")
    return [each["version"] for each in (await world.status("Environment", environment))["departures"]]


@pytest.mark.parametrize("options", [{}, {"removal": KEEP}], ids=["removal", "handover"])
@pytest.mark.parametrize(
    ("version", "action", "return_phase"), [("1.2.0", "Deploy", "Rejected"), ("1.0.0", "Rollback", "Succeeded")]
)
async def test_the_version_that_ran_last_decides_what_may_return(fake, options, version, action, return_phase):
    await just_ended(fake, ("1.0.0", "1.1.0"), version, action)
    await _remove_first(fake, f"payments-{version}", **options)

    assert await _versions_that_left(fake) == [version]
    between = await fake.release("1.1.5" if action == "Deploy" else "1.0.5")
    assert await promoted(fake, between, "returns") == return_phase


async def test_the_last_version_of_several_clusters_is_remembered(fake):
    await regions(fake, INTEGRATION, target={"clusters": ["eu", "us"]})
    await fake.promote(await fake.release("1.0.0"), "production")
    release = await fake.release("1.1.0")
    await fake.advance(minutes=1)
    await fake.advance(minutes=1)
    promotion = await fake.promote(release, "production")
    for _ in range(4):
        await reconcile_only(fake, promotion)
    assert versions(fake) == {"eu": "1.1.0", "us": "1.1.0"}
    await _remove_first(fake, release, "production")

    assert await _versions_that_left(fake, "production") == ["1.1.0"]


async def test_a_removal_says_what_it_waits_for(fake):
    await just_ended(fake, ("1.0.0",), "1.1.0", "Deploy")

    assert await _remove_first(fake, "payments-1.1.0") == "Waiting"
    assert "does not list the last deployment yet" in await fake.succeeded_message("removal")


async def test_a_promotion_that_pauses_between_clusters_holds_up_no_removal(fake):
    await regions(fake, INTEGRATION)
    release = await fake.release("1.0.0")
    paused = await fake.promote(release, "production")
    await fake.advance(minutes=1)
    assert (await fake.status("Promotion", paused))["inUse"]

    assert await _remove_first(fake, release, "production") == "Succeeded"


async def test_a_back_out_does_not_wait(fake):
    await reconcile_only(fake, await fake.approved())
    await fake.process.process_key(Key("ChangeRequest", fake.stack, "chg-1"))
    assert not (await fake.status("Environment", "production")).get("targets")

    phase = await _remove_first(fake, "payments-1.0.0", "production", changeRequestRef={"name": "chg-1"})
    assert phase == "Succeeded", await fake.succeeded_message("removal")
