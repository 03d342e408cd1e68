"""The status shows what Helm is waiting for."""

import asyncio
from datetime import timedelta
from typing import Any

import pytest

from lockflight.workflow.targets.deployers.run import FIRST_CHECK_AFTER
from tests.workflow.world import INTEGRATION, FakeWorld

STUCK = {
    "metadata": {"name": "payments-app-7f-x"},
    "status": {
        "containerStatuses": [
            {
                "name": "app",
                "image": "app:1",
                "state": {"waiting": {"reason": "ImagePullBackOff", "message": "not found"}},
            }
        ]
    },
}


@pytest.fixture
async def promotion(fake: FakeWorld) -> str:
    """A promotion whose Helm action is running."""
    await fake.environment("integration", INTEGRATION)
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.until_hanging()
    return promotion


async def looked(fake: FakeWorld, **much: float) -> None:
    """Move the clock forward, and let all tasks continue."""
    for _ in range(20):
        await asyncio.sleep(0)
    fake.clock.advance(timedelta(**much))
    for _ in range(50):
        await asyncio.sleep(0)


async def waits_for(fake: FakeWorld, promotion: str) -> Any:
    return (await fake.status("Promotion", promotion)).get("waitsFor")


async def test_an_image_that_cannot_be_pulled_is_reported_within_seconds(fake: FakeWorld, promotion: str) -> None:
    fake.cluster.pods.append(STUCK)
    await looked(fake, seconds=5)
    assert await waits_for(fake, promotion) == (
        "Helm: Pod payments-app-7f-x: container app: image app:1 cannot be pulled: not found"
    )
    assert "PodsNotReady" in fake.events.reasons

    fake.cluster.pods.clear()
    await looked(fake, seconds=6)
    assert await waits_for(fake, promotion) == "Helm"
    fake.may_continue.set()
    await fake.task
    assert await fake.phase(promotion) == "Succeeded"


async def test_the_same_pod_problem_is_written_once(fake: FakeWorld, promotion: str) -> None:
    fake.cluster.pods.append(STUCK)
    await looked(fake, seconds=5)
    writes = len(fake.cluster.writes)
    for _ in range(5):
        await looked(fake, seconds=6)
    assert len(fake.cluster.writes) == writes
    fake.cluster.pods.clear()
    fake.may_continue.set()
    await fake.task
    assert await waits_for(fake, promotion) is None


async def test_pods_are_not_read_if_the_release_is_ready_quickly(fake: FakeWorld, promotion: str) -> None:
    def lists() -> int:
        return sum(request[:2] == ("list", "Pod") for request in fake.cluster.requests)

    await looked(fake, seconds=FIRST_CHECK_AFTER.total_seconds() - 1)
    assert lists() == 0
    fake.may_continue.set()
    await fake.task
    assert await fake.phase(promotion) == "Succeeded"
    # The comparison after the apply is the only one.
    assert lists() <= 1


async def test_the_final_message_says_why_the_pods_did_not_start(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    fake.helm.fail("payments-app", "it is not ready")
    fake.cluster.pods.append({"metadata": STUCK["metadata"]})
    involved = {"kind": "Pod", "name": "payments-app-7f-x"}
    fake.cluster.warning_events.append({"involvedObject": involved, "reason": "FailedMount", "message": "no Secret"})
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    conditions = (await fake.status("Promotion", promotion))["conditions"]
    message = next(each["message"] for each in conditions if each["type"] == "Succeeded")
    assert "it is not ready; Pod payments-app-7f-x: FailedMount: no Secret" in message
