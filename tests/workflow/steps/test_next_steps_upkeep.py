"""When the operator writes next steps, and what that may cost."""

import asyncio
from collections.abc import Mapping
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from lockflight.handlers.controller import RESYNC_TURNS
from lockflight.workflow.runtime.keys import NEXT_STEPS, Key
from lockflight.workflow.runtime.slots import DeploymentSlots
from tests.workflow.company import live
from tests.workflow.terminal import run_as
from tests.workflow.world import INTEGRATION, PRODUCTION, UAT, FakeWorld

RELEASE, PROMOTION = "payments-1.0.0", "payments-1.0.0-production"


@pytest.fixture
async def waiting(fake: FakeWorld) -> FakeWorld:
    """A promotion lacks only the approval of its change."""
    await fake.environment("production", PRODUCTION)
    await fake.change("chg-1", await fake.release("1.0.0"))
    await fake.promote(RELEASE, "production")
    await fake.settle()
    await fake.advance(minutes=1)
    return fake


async def actions(world: FakeWorld, kind: str, name: str) -> list[str]:
    return [each["action"] for each in (await world.status(kind, name)).get("nextSteps", ())]


async def lose_steps(world: FakeWorld, kind: str, name: str) -> None:
    raw = await world.raw(kind, name)
    del raw["status"]["nextSteps"]
    world.cluster.put(raw)


async def refresh(world: FakeWorld) -> None:
    await world.process.process_key(Key(NEXT_STEPS, world.stack, RELEASE))


async def test_no_step_is_written_from_statuses_that_contradict_each_other(
    waiting: FakeWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Right after the deployment, the change still lacks its approval, and the release its proof."""
    written, patch_status = set[str](), waiting.cluster.patch_status

    async def noted(kind: str, namespace: str, name: str, status: Mapping[str, Any], **options: Any) -> Any:
        written.update(each["action"] for each in status.get("nextSteps") or ())
        return await patch_status(kind, namespace, name, status, **options)

    monkeypatch.setattr(waiting.cluster, "patch_status", noted)
    await waiting.approve("chg-1")
    await waiting.watch()
    await waiting.process.process_key(Key("Promotion", waiting.stack, PROMOTION))
    await refresh(waiting)
    await waiting.settle()
    assert written == {"UnderWay", "Review"}
    assert await actions(waiting, "Release", RELEASE) == ["Review"]


@pytest.mark.parametrize(("in_burst", "patience"), [(False, 10), (True, 30)])
async def test_a_long_deployment_is_shown_on_its_release_and_not_disturbed(
    waiting: FakeWorld, monkeypatch: pytest.MonkeyPatch, in_burst: bool, patience: int
) -> None:
    monkeypatch.setattr(DeploymentSlots, "in_burst", in_burst)
    await waiting.approve("chg-1")
    await waiting.until_hanging()
    waiting.faults.calls.clear()

    async def after(seconds: int) -> None:
        waiting.clock.advance(timedelta(seconds=seconds))
        for kind, name in (("ChangeRequest", "chg-1"), ("Release", RELEASE), ("ChangeRequest", "chg-1")):
            await waiting.process.process_key(Key(kind, waiting.stack, name))
        await refresh(waiting)

    await after(patience - 7)
    # In a burst, the change gets its new phase only now, and the audit trail describes it in that phase.
    assert set(waiting.faults.calls) <= ({"patch ChangeRequest chg-1", "create AuditRecord"} if in_burst else set())

    await after(10)
    assert await actions(waiting, "Release", RELEASE) == ["UnderWay"]
    assert f"patch Promotion {PROMOTION}" not in waiting.faults.calls
    waiting.may_continue.set()
    await waiting.task
    assert await waiting.phase(PROMOTION) == "Succeeded"


async def test_steps_are_not_written_between_the_last_reads_and_the_start(waiting: FakeWorld) -> None:
    """Not even if the start takes so long that they no longer wait for it."""

    async def refresh_late() -> None:
        waiting.clock.advance(timedelta(seconds=11))
        await refresh(waiting)

    await lose_steps(waiting, "Promotion", PROMOTION)
    await waiting.approve("chg-1")
    await waiting.watch()
    waiting.faults.meanwhile["patch ChangeRequest chg-1"] = refresh_late
    await waiting.process.process_key(Key("Promotion", waiting.stack, PROMOTION))
    assert not waiting.faults.meanwhile
    assert await waiting.phase(PROMOTION) == "Succeeded"


async def test_a_start_waits_for_steps_that_are_being_written_to_its_change(waiting: FakeWorld) -> None:
    starts: list[asyncio.Task[None]] = []

    async def start() -> None:
        starts.append(asyncio.create_task(waiting.process.process_key(Key("Promotion", waiting.stack, PROMOTION))))
        for _ in range(200):
            await asyncio.sleep(0)
        assert not (await waiting.status("ChangeRequest", "chg-1")).get("usedBy")

    await lose_steps(waiting, "ChangeRequest", "chg-1")
    await waiting.approve("chg-1")
    await waiting.watch()
    waiting.process.deps.backlog.queued.clear()
    waiting.faults.meanwhile["patch ChangeRequest chg-1"] = start
    await refresh(waiting)
    await starts[0]
    assert await waiting.phase(PROMOTION) == "Succeeded"


async def test_old_builds_get_no_write_and_no_steps_from_a_start_or_an_edit(fake: FakeWorld) -> None:
    await fake.environment("integration", {**INTEGRATION, "autoPromote": True})
    await fake.environment("production", PRODUCTION)
    for version in ("1.0.0", "2.0.0", "3.0.0"):
        await fake.release(version)
        await fake.settle()
        await fake.advance(hours=2)
    await fake.write_status("Release", RELEASE, {"passed": None})
    await fake.settle()
    fake.process.worked.clear()
    await fake.edit("Environment", "production", values={"greeting": "other"})
    await fake.settle()
    assert Key(NEXT_STEPS, fake.stack, RELEASE) not in fake.process.worked

    fake.faults.calls.clear()
    await fake.restart()
    assert fake.faults.calls == []
    assert {key.name for key in fake.process.worked if key.kind == NEXT_STEPS} <= {"payments-3.0.0"}


async def test_a_stack_in_which_people_are_awaited_gets_no_writes(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await company.ask("chg-2", await company.tested("1.1.0"), "HelmRollback")
    await company.build("payments", "1.2.0")
    await company.advance(hours=2)
    assert await actions(company, "Release", "payments-1.1.0")
    company.faults.calls.clear()
    for _ in range(RESYNC_TURNS):
        company.process.resync()
        await company.advance(minutes=5)
    await company.restart()
    assert company.faults.calls == []


async def test_steps_that_an_upgrade_adds_are_followed_from_then_on(waiting: FakeWorld) -> None:
    for kind, name in (("Release", RELEASE), ("ChangeRequest", "chg-1"), ("Promotion", PROMOTION)):
        await lose_steps(waiting, kind, name)
    await waiting.restart()
    assert await actions(waiting, "Release", RELEASE) == ["Approve"]
    assert Key(NEXT_STEPS, waiting.stack, RELEASE) in waiting.process.worked


async def test_a_pass_that_changes_nothing_leaves_the_steps_to_a_refresh_that_is_due(waiting: FakeWorld) -> None:
    (step,) = (await waiting.status("Promotion", PROMOTION))["nextSteps"]
    await waiting.write_status("Promotion", PROMOTION, {"nextSteps": [{**step, "action": "Wait"}]})
    await waiting.watch()
    await waiting.process.process_key(Key("Promotion", waiting.stack, PROMOTION))
    assert await actions(waiting, "Promotion", PROMOTION) == ["Wait"]
    await waiting.settle()
    assert await actions(waiting, "Promotion", PROMOTION) == ["Approve"]


@pytest.mark.parametrize("name", [RELEASE, PROMOTION])
async def test_why_does_not_repeat_the_steps_of_a_promotion_that_has_just_ended(fake: FakeWorld, name: str) -> None:
    await fake.environment("production", {**UAT, "exit": {"signOffs": [{"role": "business"}]}})
    await fake.promote(await fake.release("1.0.0"), "production")
    await fake.settle()
    await fake.sign_off(PROMOTION, "bea")
    await fake.watch()
    await fake.process.process_key(Key("Promotion", fake.stack, PROMOTION))
    assert (await fake.phase(PROMOTION), await actions(fake, "Release", RELEASE)) == ("Succeeded", ["SignOff"])
    assert "--role business" not in (await run_as(fake, "jo", ["why", name])).output


async def test_steps_are_written_after_a_conflict_although_the_watch_is_silent(waiting: FakeWorld) -> None:
    await lose_steps(waiting, "Release", RELEASE)
    await waiting.watch()
    waiting.edit_before_watch("Release", RELEASE)
    await waiting.process.settle()
    assert await actions(waiting, "Release", RELEASE) == ["Approve"]


@pytest.mark.parametrize("command", [["board"], ["why", RELEASE], ["why", PROMOTION]])
async def test_no_command_repeats_the_steps_for_a_gate_that_was_passed(waiting: FakeWorld, command: list[str]) -> None:
    await waiting.approve("chg-1")
    await waiting.watch()
    await waiting.process.process_key(Key("Promotion", waiting.stack, PROMOTION))
    assert (await waiting.phase(PROMOTION), await actions(waiting, "Release", RELEASE)) == ("Succeeded", ["Approve"])
    assert "approve change" not in (await run_as(waiting, "jo", command)).output


async def test_without_a_calendar_the_first_step_is_still_to_the_first_environment(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    await fake.environment("uat", {**UAT, "promotesFrom": ["integration"]})
    await fake.environment("production", {**PRODUCTION, "promotesFrom": ["uat"]})
    await fake.change("chg-1", await fake.release("1.0.0"))
    await fake.settle()
    first, *_ = (await fake.status("Release", RELEASE))["nextSteps"]
    assert first["what"] == f"promote {RELEASE} to integration"
