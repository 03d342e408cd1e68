"""What the operator says when its own disk is full, or its target is gone."""

import asyncio

from lockflight.ports.charts import CacheError
from tests.waiting import MAX_WAIT
from tests.workflow.world import INTEGRATION, FakeWorld

FULL = "the operator cannot write to /var/cache/lockflight: no space left on device"
DELETED = (
    "the target namespace payments-integration was deleted during the deployment: have the platform team create it "
    "again, then promote the release again"
)


async def test_a_full_disk_is_reported_and_the_promotion_goes_on_when_there_is_room(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    fake.helm.disk_full = CacheError(FULL)
    await fake.settle()
    assert FULL in (await fake.status("Promotion", promotion))["waitsFor"]

    fake.helm.disk_full = None
    await fake.advance(seconds=31)
    assert await fake.phase(promotion) == "Succeeded", await fake.succeeded_message(promotion)


async def test_a_disk_that_fills_up_after_the_start_does_not_fail_the_promotion(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    fake.helm.disk_full_for_upgrades = CacheError(FULL)
    await fake.settle()
    status = await fake.status("Promotion", promotion)
    assert (status["phase"], FULL in status["waitsFor"]) == ("Deploying", True)

    fake.helm.disk_full_for_upgrades = None
    await fake.advance(seconds=31)
    assert await fake.phase(promotion) == "Succeeded", await fake.succeeded_message(promotion)


async def test_a_namespace_that_is_deleted_during_the_deployment_ends_it(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.until_hanging()
    await _delete_namespace(fake)

    assert await fake.phase(promotion) == "Failed"
    assert await fake.succeeded_message(promotion) == DELETED


async def test_a_namespace_that_is_deleted_during_a_rollback_ends_it(fake: FakeWorld) -> None:
    promotion = await fake.upgrading()
    await fake.rolling_back(promotion)
    await _delete_namespace(fake)

    assert await fake.phase(promotion) == "Aborted"
    assert (await fake.succeeded_message(promotion)).endswith(f"; {DELETED}")


async def test_a_namespace_that_was_deleted_while_no_operator_ran_was_not_rolled_back(fake: FakeWorld) -> None:
    promotion = await fake.upgrading()
    await fake.rolling_back(promotion)
    await fake.kill()
    fake.cluster.put_namespace(fake.target("integration"), stack=fake.stack, terminating=True)
    await fake.restart()

    assert await fake.phase(promotion) == "Aborted"
    assert await fake.succeeded_message(promotion) == DELETED


async def _delete_namespace(fake: FakeWorld) -> None:
    """Begin to delete the namespace in which Helm hangs, and wait until the operator has nothing to do."""
    fake.cluster.put_namespace(fake.target("integration"), stack=fake.stack, terminating=True)
    await fake.watch()
    async with asyncio.timeout(MAX_WAIT):
        await fake.task
