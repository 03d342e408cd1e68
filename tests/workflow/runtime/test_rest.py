"""Old releases are no live work, and emergencies and rollbacks go first."""

import json
import tracemalloc

import pytest

from lockflight.api.kinds import BY_NAME
from lockflight.api.release import Release
from lockflight.handlers.controller import RESYNC_TURNS
from lockflight.handlers.priority import RESTING, rank, rank_at_start
from lockflight.work_queue import URGENT
from lockflight.workflow.runtime.keys import Key
from lockflight.workflow.runtime.store import LiveStore
from tests.workflow.runtime.test_many_stacks import _resyncs_with
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld

OLD, RUNNING = "payments-1.0.0", "payments-2.0.0"
AUTOMATIC = {**INTEGRATION, "autoPromote": True}


@pytest.fixture
async def aged(fake: FakeWorld) -> FakeWorld:
    """Two builds went to integration, hours ago."""
    await fake.environment("integration", AUTOMATIC)
    await fake.environment("production", PRODUCTION)
    for version in ("1.0.0", "2.0.0"):
        await fake.release(version)
        await fake.settle()
        await fake.advance(hours=2)
    return fake


async def start_again(world: FakeWorld) -> None:
    """Another process has listed everything, and reconciled nothing yet."""
    world.process = world.start()
    await world.watch()
    world.process.listen()


def rank_of(world: FakeWorld, kind: str, name: str) -> int:
    return rank(world.process.deps, Key(kind, world.stack, name))


async def test_a_replaced_release_is_part_of_one_resync_in_an_hour(aged: FakeWorld) -> None:
    assert await _resyncs_with(aged, OLD, "Release") == 1
    assert await _resyncs_with(aged, RUNNING, "Release") == RESYNC_TURNS


async def test_a_start_reconciles_a_release_at_rest_last_and_completes_its_status(aged: FakeWorld) -> None:
    await aged.write_status("Release", OLD, {"passed": None})
    await start_again(aged)
    ranks = {key: rank(aged.process.deps, key) for key in aged.process.take()}

    assert ranks.pop(Key("Release", aged.stack, OLD)) == RESTING > max(ranks.values())
    deps = aged.process.deps
    assert [rank_at_start(deps, each) for each in deps.store.list(Release)] == [RESTING, None]

    aged.process.add_everything()
    await aged.settle()
    assert (await aged.status("Release", OLD))["passed"] == "integration"


async def test_a_hold_ends_the_rest_until_the_status_shows_it(aged: FakeWorld) -> None:
    await aged.edit("Release", OLD, hold={"reason": "a defect"})
    await aged.watch()
    assert rank_of(aged, "Release", OLD) < RESTING

    await aged.settle()

    assert "Held" in {each["reason"] for each in (await aged.status("Release", OLD))["conditions"]}
    assert rank_of(aged, "Release", OLD) == RESTING


async def test_a_release_that_would_go_instead_of_a_higher_one_does_not_rest(aged: FakeWorld) -> None:
    waiting = await aged.promote(RUNNING, "uat")
    rules = {"changeControl": PRODUCTION["changeControl"], "promotesFrom": ["integration"], "autoPromote": True}
    await aged.environment("uat", {"tier": "UAT", **rules})
    await aged.settle()
    assert await aged.phase(waiting) == "Waiting"
    assert f"{OLD}-uat" not in {each.metadata.name for each in await aged.objects()}

    assert await _resyncs_with(aged, OLD, "Release") == RESYNC_TURNS


async def test_an_emergency_goes_first_right_after_a_start(aged: FakeWorld) -> None:
    await aged.change("usual", RUNNING)
    await start_again(aged)
    # The release is in the queue with the last rank, and has not been reconciled.
    aged.process.take()

    await aged.emergency("urgent", OLD)
    await aged.watch()
    assert Key("Release", aged.stack, OLD) in aged.process.take()
    promotion = await aged.promote(OLD, "production")
    await aged.watch()

    urgent = [("ChangeRequest", "urgent"), ("Release", OLD), ("Promotion", promotion)]
    assert [rank_of(aged, *each) for each in urgent] == [URGENT] * 3
    assert min(rank_of(aged, "ChangeRequest", "usual"), rank_of(aged, "Release", RUNNING)) > 0


@pytest.mark.parametrize(("action", "is_first"), [("Rollback", True), ("Remove", True), ("Deploy", False)])
async def test_a_rollback_goes_first_with_its_release_and_change(aged: FakeWorld, action: str, is_first: bool) -> None:
    await aged.change("chg-1", OLD, "Uninstall")
    promotion = await aged.promote(OLD, "production", action=action)
    await aged.watch()

    objects = [("ChangeRequest", "chg-1"), ("Release", OLD), ("Promotion", promotion)]
    assert {rank_of(aged, *each) == URGENT for each in objects} == {is_first}


async def test_the_store_keeps_all_of_a_release_in_less_memory_than_parsing_takes(aged: FakeWorld) -> None:
    raw, store = await aged.raw("Release", OLD), LiveStore()
    copies = [json.dumps(raw | {"metadata": raw["metadata"] | {"name": f"copy-{number}"}}) for number in range(100)]
    tracemalloc.start()
    try:
        releases = [BY_NAME["Release"].model.model_validate(json.loads(each)) for each in copies]
        parsed = tracemalloc.get_traced_memory()[0]
        for release in releases:
            store.put(release)
        stored = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()

    assert stored < 0.4 * parsed
    releases[0].metadata.with_fields(deletion_timestamp=aged.clock.now())
    original = BY_NAME["Release"].model.model_validate(json.loads(copies[1]))
    assert store.find(Key("Release", aged.stack, "copy-1")) == original
    assert releases[1].metadata.model_fields_set == original.metadata.model_fields_set
