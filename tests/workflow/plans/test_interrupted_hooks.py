"""A promotion is interrupted while it has hooks. tests/integration/adapters/test_resuming.py has the engine."""

from contextlib import suppress
from dataclasses import replace
from itertools import count

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.ports.helm import Rendered
from tests.fakes.helm import rendering
from tests.workflow.faults import Killed, Strike
from tests.workflow.targets.test_deployers import TARGET, ToolWorld
from tests.workflow.world import INTEGRATION

PROMOTION = "payments-1.1.0-integration"


@pytest.fixture
async def world() -> ToolWorld:
    """Helm deploys, and has the engine."""
    made = ToolWorld()
    await made.environment("integration", INTEGRATION)
    annotations = {"helm.sh/hook": "pre-install,pre-upgrade,pre-rollback"}
    hook = {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "migrate", "annotations": annotations}}
    made.helm._render = lambda job: Rendered((*rendering(job).objects, hook))
    await made.deploy("1.0.0")
    return made


async def kill_during(world: ToolWorld, call: str) -> None:
    async def strike() -> None:
        world.faults.strike = Strike(len(world.faults.calls), "during")

    world.faults.meanwhile[f"{call} payments-app"] = strike
    with suppress(Killed):
        await world.deploy("1.1.0")


def history(world: ToolWorld) -> list[str]:
    return [each.revision.status.value for each in world.helm.history(TARGET, "payments-app")]


async def component(world: ToolWorld) -> dict:
    return (await world.status("Promotion", PROMOTION))["components"][0]


async def test_the_next_operator_finishes_the_same_revision(world: ToolWorld) -> None:
    await kill_during(world, "upgrade")
    await world.restart()
    assert (await world.phase(PROMOTION), history(world)) == ("Succeeded", ["superseded", "deployed"])
    assert ((await component(world))["made"], "repeatedHooks" in await component(world)) == ([2], False)


async def test_the_next_operator_finishes_the_revision_of_a_back_out(world: ToolWorld) -> None:
    world.helm.fail("payments-app")
    await kill_during(world, "rollback")
    await world.restart()
    assert (await world.phase(PROMOTION), history(world)) == ("RolledBack", ["superseded", "failed", "deployed"])


async def test_a_revision_that_was_altered_meanwhile_is_not_resumed(world: ToolWorld) -> None:
    await kill_during(world, "upgrade")
    stored = world.helm._kept[TARGET, "payments-app"]
    stored[-1] = replace(stored[-1], job=replace(stored[-1].job, values={"image": "registry.example/other"}, images={}))
    await world.restart()
    assert (await world.phase(PROMOTION), history(world)) == ("Succeeded", ["superseded", "failed", "deployed"])
    assert (await component(world))["repeatedHooks"] == ["Job/migrate"]


async def test_without_the_engine_the_repeated_hook_is_recorded(world: ToolWorld) -> None:
    await kill_during(world, "upgrade")
    start = world.start

    def start_without_engine():
        process = start()
        process.deps.options = replace(process.deps.options, helm_program=True)
        return process

    world.start = start_without_engine
    await world.restart()
    assert await world.phase(PROMOTION) == "Succeeded"
    assert world.records(AuditAction.FINISHED)[-1].spec.facts["components"][0]["repeatedHooks"] == ["Job/migrate"]
    assert "HookRepeated" in [event.reason for event in world.events.events]


async def test_a_promotion_is_not_aborted_while_its_hook_runs(world: ToolWorld) -> None:
    world.tools.hook_that_does_not_stop = "its pods have not stopped"
    await world.promote(await world.release("1.1.0"), "integration")
    await world.until_hanging()
    await world.edit("Promotion", PROMOTION, abort=True)
    await world.watch()
    await world.task
    status = await world.status("Promotion", PROMOTION)
    assert (status["phase"], "its pods have not stopped" in status["waitsFor"]) == ("Deploying", True)

    world.tools.hook_that_does_not_stop = ""
    await world.advance(minutes=1)
    assert await world.phase(PROMOTION) == "Aborted"


async def test_a_password_that_the_interrupted_revision_has_generated_is_not_generated_again(world: ToolWorld) -> None:
    chance = count()

    def with_password(job):
        # The fake renders what it has deployed again whenever that is read.
        password = f"of-revision-{job.revision}" if job.labels else f"random-{next(chance)}"
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}, "stringData": {"key": password}}
        is_new = job.values["greeting"] == "1.1.0"
        return Rendered((*rendering(job).objects, *([secret] if is_new else ())))

    world.helm._render = with_password
    await kill_during(world, "upgrade")
    await world.restart()
    assert (await world.phase(PROMOTION), history(world)) == ("Succeeded", ["superseded", "deployed"])
