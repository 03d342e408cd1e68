"""With the default periods, the operator deletes finished objects only if the archive has them."""

import asyncio

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.bootstrap import _capacity, _pruning
from lockflight.policy.audit.archive import LEGAL_HOLD_PREFIX
from lockflight.ports.errors import UnreachableError
from lockflight.settings import Settings
from lockflight.workflow.audit.archive import Archiver
from tests.workflow.retention import archive_records, as_folder, with_archive
from tests.workflow.terminal import run_as
from tests.workflow.world import PRODUCTION, ROOT, FakeWorld

ACTIVITY = {
    "type": "Normal",
    "title": "Failover",
    "reason": "The regulator asks for it yearly",
    "activity": {"kind": "DRExercise", "description": "Fail the ledger over.", "duration": "1h"},
    "environments": ["production"],
    "risk": {"assessment": "Done last year in 40 minutes."},
    "impact": {"security": "none"},
    "rollbackPlan": {"strategy": "Manual", "steps": ["Fail back."]},
    "schedule": {"start": "2026-12-01T10:00:00Z", "end": "2026-12-01T14:00:00Z"},
}
FINISHED = {"failover", "old"}


@pytest.fixture
async def world():
    """An activity has ended, and so has a promotion whose release is gone. There is no archive."""
    world = FakeWorld()
    await world.environment("production", PRODUCTION)
    await world.create("ChangeRequest", "failover", ACTIVITY)
    await world.promote(release := await world.release("1.0.0"), "production", name="old")
    await world.settle()
    await world.edit("Promotion", "old", abort=True)
    await world.approve("failover")
    await world.advance(hours=2)
    await world.delete("Release", release)
    await world.advance(hours=6)
    await world.review("failover")
    await world.advance(minutes=1)
    return world


async def left_after_a_round(world):
    deps, sleepers = world.process.deps, world.clock.sleepers
    archiver = Archiver(deps, deps.audit, world.archive) if deps.documents else None
    task = asyncio.ensure_future(_pruning(Settings(), deps, archiver)())
    while not task.done() and world.clock.sleepers == sleepers:  # noqa: ASYNC110 - it only yields
        await asyncio.sleep(0)
    task.cancel()
    await world.settle()
    return FINISHED & {each["metadata"]["name"] for each in world.cluster.all_raw()}


async def test_nothing_is_deleted_until_there_is_an_archive(world, tmp_path):
    await world.advance(days=400)
    assert await left_after_a_round(world) == FINISHED
    assert not world.records(AuditAction.PRUNED)

    await archive_records(world)
    assert await left_after_a_round(world) == set()
    line = ["report", "change", "failover", "--archive", str(as_folder(world, tmp_path))]
    assert "Done last year in 40 minutes" in (await run_as(world, "audra", line, "payments")).stdout


async def test_what_is_young_stays(world):
    with_archive(world)
    await world.advance(days=89)
    assert await left_after_a_round(world) == FINISHED


async def test_nothing_is_deleted_while_the_archive_does_not_answer(world):
    await world.advance(days=91)
    with_archive(world).problem = UnreachableError("no answer")
    assert await left_after_a_round(world) == FINISHED
    world.archive.problem = None
    assert await left_after_a_round(world) == set()
    assert world.metrics.of("retention_failing", stack="payments") == [1, 0]
    result = await run_as(world, "audra", ["report", "change", "failover"], "payments")
    assert "has moved to the archive" in result.stderr


@pytest.mark.parametrize("held", ["payments", "all.stacks"])
async def test_a_legal_hold_keeps_all_objects(world, held):
    with_archive(world)
    await world.advance(days=91)
    world.cluster.annotations[ROOT] = {f"{LEGAL_HOLD_PREFIX}{held}": "legal: case 7"}
    assert await left_after_a_round(world) == FINISHED


def test_the_forecast_expects_no_removal_without_an_archive():
    assert (_capacity(Settings()).object_days, _capacity(Settings(archive="/archive")).object_days) == (0, 90)
