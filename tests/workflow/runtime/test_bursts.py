"""While many promotions wait for a slot, the status of releases and environments follows later, unlike a change's."""

import asyncio
from unittest.mock import patch

from lockflight.memory import MIB
from lockflight.memory.large_work import make_room
from lockflight.ports.helm import HelmJob, Rendered
from lockflight.workflow.runtime.slots import DeploymentSlots
from tests.workflow.world import MAX_WAIT, FakeWorld


async def _shows_deployment(fake: FakeWorld) -> tuple[bool, bool]:
    release, environment = (
        await fake.status("Release", "payments-1.0.0"),
        await fake.status("Environment", "production"),
    )
    return bool(release.get("environments")), bool(environment.get("targets"))


async def test_releases_and_environments_follow_within_half_a_minute(fake: FakeWorld) -> None:
    promotion = await fake.approved()
    with patch.object(DeploymentSlots, "in_burst", new=True):
        await fake.settle()
        await fake.advance(seconds=3)
        assert await fake.phase(promotion) == "Succeeded"
        assert [use["finished"] for use in await fake.uses("chg-1")] == [True]
        assert await _shows_deployment(fake) == (False, False)
        await fake.advance(seconds=27)
        assert await _shows_deployment(fake) == (True, True)


async def test_a_change_shows_its_review_at_once_without_a_second_pass(fake: FakeWorld) -> None:
    await fake.approved()
    fake.process.worked.clear()
    with patch.object(DeploymentSlots, "in_burst", new=True):
        await fake.settle()
        await fake.advance(seconds=3)
        assert [key.kind for key in fake.process.worked].count("ChangeRequest") == 1
        shown = await fake.status("ChangeRequest", "chg-1")
        assert shown["phase"] == "Review"
        await fake.advance(seconds=30)
        assert await fake.status("ChangeRequest", "chg-1") == shown


async def test_they_follow_as_soon_as_the_queue_is_empty(fake: FakeWorld) -> None:
    await fake.approved()
    with patch.object(DeploymentSlots, "in_burst", new=True):
        await fake.settle()
    assert await _shows_deployment(fake) == (False, False)
    await fake.promote(await fake.release("2.0.0"), "production")
    await fake.settle()
    await fake.advance(seconds=3)
    assert await _shows_deployment(fake) == (True, True)


async def test_a_chart_that_was_large_when_planned_waits_for_other_large_ones(fake: FakeWorld) -> None:
    render = fake.helm.render

    async def render_large(job: HelmJob) -> Rendered:
        await make_room(5 * MIB)
        return await render(job)

    with patch.object(fake.helm, "render", render_large):
        promotion = await fake.approved()
    async with fake.process.deps.deployment_slots.slot("uid", "other", size=5 * MIB):
        operator = asyncio.ensure_future(fake.settle())
        async with asyncio.timeout(MAX_WAIT):
            while "too many other deployments" not in (await fake.status("Promotion", promotion)).get("waitsFor", ""):
                assert not operator.done()
                await asyncio.sleep(0)
        assert await fake.history("production") == []
    await operator
    assert await fake.phase(promotion) == "Succeeded"
