"""While many promotions wait for a slot, the status of releases and environments follows later, unlike a change's."""

from unittest.mock import patch

from lockflight.workflow.runtime.slots import DeploymentSlots
from tests.workflow.world import FakeWorld


async def _shows_deployment(fake: FakeWorld) -> tuple[bool, bool]:
    release, environment = (
        await fake.status("Release", "payments-1.0.0"),
        await fake.status("Environment", "production"),
    )
    return bool(release.get("environments")), bool(environment.get("targets"))


async def test_releases_and_environments_follow_within_half_a_minute(fake: FakeWorld) -> None:
    promotion = await fake.approved()
    with patch.object(DeploymentSlots, "crowded", new=True):
        await fake.settle()
        await fake.advance(seconds=3)
        assert await fake.phase(promotion) == "Succeeded"
        assert [use["finished"] for use in await fake.uses("chg-1")] == [True]
        assert await _shows_deployment(fake) == (False, False)
        await fake.advance(seconds=27)
        assert await _shows_deployment(fake) == (True, True)


async def test_they_follow_as_soon_as_the_queue_is_short(fake: FakeWorld) -> None:
    await fake.approved()
    with patch.object(DeploymentSlots, "crowded", new=True):
        await fake.settle()
    assert await _shows_deployment(fake) == (False, False)
    await fake.promote(await fake.release("2.0.0"), "production")
    await fake.settle()
    await fake.advance(seconds=3)
    assert await _shows_deployment(fake) == (True, True)
