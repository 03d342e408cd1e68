"""Records of unauthorized changes."""

import pytest

from lockflight.api.change_records import Review
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.policy.changes.unauthorized import UnauthorizedWrite
from lockflight.workflow.targets.access.unauthorized import record_findings
from tests.workflow.faults import Killed, Strike
from tests.workflow.world import PRODUCTION, FakeWorld

IMAGE = UnauthorizedWrite("Deployment/payments-app", "image differs", "eve")
SCALE = UnauthorizedWrite("Deployment/payments-app", "replicas differ")
RECORD = "unauthorized-production-payments"


@pytest.fixture
async def world() -> FakeWorld:
    made = FakeWorld()
    await made.environment("production", PRODUCTION)
    await made.settle()
    return made


async def found(world: FakeWorld, *findings: UnauthorizedWrite) -> None:
    environment = world.process.store.get(Environment, "payments", "production")
    assert environment is not None
    await record_findings(world.process.deps, environment, "payments", findings)
    await world.settle()


async def judged(world: FakeWorld, name: str = RECORD) -> None:
    entry = Review(role="cab", outcome="Failed", summary="undone", by="carla", generation=1).dump()  # type: ignore[arg-type]
    await world.write_status("ChangeRequest", name, {"review": [entry]})
    await world.settle()


async def whats(world: FakeWorld, name: str = RECORD) -> list[str]:
    return [row["what"] for row in (await world.status("ChangeRequest", name))["findings"]]


async def test_several_findings_share_one_record_that_needs_a_review(world: FakeWorld) -> None:
    await found(world, IMAGE)
    await found(world, SCALE, IMAGE)
    assert await whats(world) == ["image differs", "replicas differ"]
    status = await world.status("ChangeRequest", RECORD)
    assert (status["phase"], status["inUse"]) == ("Review", True)
    assert status["waitsFor"] == "changed without permission; needs a review"
    assert "lockflight -n payments change review" in status["nextSteps"][0]["command"]


async def test_the_same_finding_causes_no_further_request(world: FakeWorld) -> None:
    await found(world, IMAGE)
    before = len(world.cluster.requests)
    await found(world, IMAGE)
    assert world.cluster.requests[before:] == []


async def test_a_reviewed_finding_opens_no_new_record(world: FakeWorld) -> None:
    await found(world, IMAGE)
    await judged(world)
    assert (await world.status("ChangeRequest", RECORD))["phase"] == "Closed"
    await found(world, IMAGE)
    assert [c.metadata.name for c in world.process.store.list(ChangeRequest)] == [RECORD]


async def test_a_new_finding_after_the_review_opens_a_new_record(world: FakeWorld) -> None:
    await found(world, IMAGE)
    await judged(world)
    await found(world, IMAGE, SCALE)
    assert "replicas differ" in await whats(world, f"{RECORD}-2")


async def test_a_change_with_the_name_of_a_record_hides_no_finding(world: FakeWorld) -> None:
    await world.change(RECORD, await world.release("1.0.0"))
    await world.settle()
    await found(world, IMAGE)
    await world.edit("ChangeRequest", RECORD, cancel={"reason": "no longer needed"})
    await world.settle()
    record = await world.status("ChangeRequest", f"{RECORD}-2")
    assert (record["phase"], [row["what"] for row in record["findings"]]) == ("Review", ["image differs"])
    before = len(world.cluster.requests)
    await found(world, IMAGE)
    assert world.cluster.requests[before:] == []


async def test_a_restarted_operator_continues_the_same_record(world: FakeWorld) -> None:
    await found(world, IMAGE)
    world.process = world.start()
    environment = await world.cluster.get("Environment", "payments", "production")
    assert isinstance(environment, Environment)
    await record_findings(world.process.deps, environment, "payments", [SCALE])
    assert await whats(world) == ["image differs", "replicas differ"]


async def test_a_record_of_unauthorized_changes_permits_nothing(world: FakeWorld) -> None:
    await world.release("1.0.0")
    await found(world, IMAGE)
    await world.promote("payments-1.0.0", "production", changeRequestRef={"name": RECORD})
    await world.settle()
    assert await world.gate("payments-1.0.0-production", "ChangeControl") == "ChangeForAnotherRelease"


async def test_findings_survive_a_crash_right_after_the_record_is_created(world: FakeWorld) -> None:
    world.faults.strike = Strike(len(world.faults.calls) + 2, "before")
    with pytest.raises(Killed):
        await found(world, IMAGE)
    assert (await world.raw("ChangeRequest", RECORD))["spec"]["reason"].startswith("Deployment/payments-app: image")
    await found(world, IMAGE)
    assert await whats(world) == ["image differs"]
