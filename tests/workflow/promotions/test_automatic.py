"""Automatic promotions."""

import pytest

from lockflight.api.promotion import Promotion
from tests.workflow.world import FakeWorld

BY_ITSELF = {"tier": "Integration"}
WHY = {"reason": "INC-77"}


async def promotions(fake: FakeWorld) -> list[str]:
    return sorted(obj.metadata.name for obj in await fake.objects() if isinstance(obj, Promotion))


@pytest.mark.parametrize("held", [{"hold": WHY}, {"applications": {"payments": {"hold": WHY}}}])
async def test_automatic_promotions_continue_after_a_hold(fake: FakeWorld, held: dict[str, object]) -> None:
    await fake.environment("integration", {**BY_ITSELF, **held})
    await fake.release("1.0.0")
    await fake.settle()
    assert await promotions(fake) == []

    await fake.create("Environment", "integration", BY_ITSELF)
    await fake.settle()
    assert await fake.phase("payments-1.0.0-integration") == "Succeeded"


async def test_a_hold_blocks_waiting_promotions(fake: FakeWorld) -> None:
    await fake.environment("integration", BY_ITSELF)
    await fake.freeze()
    await fake.release("1.0.0")
    await fake.settle()
    await fake.edit("Environment", "integration", hold=WHY)
    await fake.delete("FreezeWindow", "stop")
    await fake.settle()
    assert await fake.phase("payments-1.0.0-integration") == "OnHold"
    assert await fake.gate("payments-1.0.0-integration", "Hold") == "EnvironmentHeld"


async def test_an_aborted_automatic_promotion_is_not_created_again(fake: FakeWorld) -> None:
    await fake.environment("integration", BY_ITSELF)
    await fake.freeze()
    await fake.release("1.0.0")
    await fake.settle()
    await fake.edit("Promotion", "payments-1.0.0-integration", abort=True)
    await fake.settle()
    await fake.delete("FreezeWindow", "stop")
    await fake.restart()
    await fake.advance(hours=5)
    assert await promotions(fake) == ["payments-1.0.0-integration"]
    assert await fake.phase("payments-1.0.0-integration") == "Aborted"


async def test_a_failed_automatic_promotion_is_repeated_as_often_as_the_environment_says(fake: FakeWorld) -> None:
    verified = {"exit": {"verification": [{"name": "s", "helmTest": {}}]}}
    await fake.environment("integration", {**BY_ITSELF, **verified, "autoRetries": 1})
    fake.helm.fail_test("payments-app")
    await fake.release("1.0.0")
    await fake.settle()
    assert await promotions(fake) == ["payments-1.0.0-integration"]
    await fake.advance(minutes=6)
    assert await promotions(fake) == ["payments-1.0.0-integration", "payments-1.0.0-integration-retry-1"]
    await fake.advance(minutes=30)
    assert len(await promotions(fake)) == 2


async def test_failed_releases_are_not_promoted_alternately(fake: FakeWorld) -> None:
    await fake.environment("integration", {**BY_ITSELF, "exit": {"verification": [{"name": "s", "helmTest": {}}]}})
    fake.helm.fail_test("payments-app")
    for version in ("1.0.0", "1.1.0"):
        await fake.release(version)
        await fake.settle()
    for _ in range(4):
        await fake.restart()
        await fake.advance(hours=1)
    assert await promotions(fake) == ["payments-1.0.0-integration", "payments-1.1.0-integration"]


async def test_a_retired_environment_gets_no_automatic_promotion(fake: FakeWorld) -> None:
    await fake.environment("integration", BY_ITSELF)
    await fake.release("1.0.0")
    await fake.settle()
    await fake.edit("Environment", "integration", retired=True)
    await fake.release("1.1.0")
    await fake.settle()
    assert await promotions(fake) == ["payments-1.0.0-integration"]
    by_hand = await fake.promote("payments-1.1.0", "integration")
    await fake.settle()
    assert (await fake.phase(by_hand), await fake.gate(by_hand, "Rules")) == ("Rejected", "Retired")
    status = await fake.status("Environment", "integration")
    assert [row["release"] for row in status["targets"]] == ["payments-1.0.0"]
    ready = next(c for c in status["conditions"] if c["type"] == "Ready")
    assert (ready["reason"], ready["message"]) == ("Retired", "no release may enter; still running: payments-1.0.0")


async def test_a_release_says_that_it_is_skipped_as_a_lower_version(fake: FakeWorld) -> None:
    await fake.environment("integration", {"tier": "Integration"})
    await fake.release("1.0.0")
    await fake.settle()
    lower = await fake.release("1.0.0-2-g4f0c2a9")
    await fake.settle()
    promotable = next(c for c in (await fake.status("Release", lower))["conditions"] if c["type"] == "Promotable")
    assert (promotable["status"], promotable["reason"]) == ("False", "LowerVersion")
    assert "is lower than 1.0.0, which was deployed to integration" in promotable["message"]
