"""Rollbacks to any release that was verified in the environment."""

from typing import Any

import pytest

from lockflight.api.promotion import Promotion
from tests.workflow.world import INTEGRATION, FakeWorld

PAIR: dict[str, dict[str, Any]] = {"api": {}, "web": {}}


async def ran(fake: FakeWorld, *versions: str, irreversible: str = "", **spec: Any) -> None:
    """These ran in integration, one after the other."""
    await fake.environment("integration", {**INTEGRATION, **spec})
    for version in versions:
        gone = ("api",) if version == irreversible else ()
        await fake.promote(await fake.release(version, values=PAIR, irreversible=gone), "integration")
        await fake.settle()


async def back(fake: FakeWorld, version: str) -> str:
    name = await fake.promote(f"payments-{version}", "integration", name="back", action="Rollback")
    await fake.settle()
    return name


def forget(fake: FakeWorld, version: str) -> None:
    """Helm's history does not hold that version any more."""
    for history in fake.helm._kept.values():
        history[:] = [kept for kept in history if kept.revision.version != version]


async def test_any_verified_release_can_be_restored(fake: FakeWorld) -> None:
    await ran(fake, "1.0.0", "1.1.0", "1.2.0", "1.3.0")
    assert await fake.phase(await back(fake, "1.1.0")) == "Succeeded"
    assert await fake.running("integration") == {"api": "1.1.0", "web": "1.1.0"}
    assert ("rollback", "payments-api") in fake.helm.calls


async def test_a_rollback_works_without_the_chart_in_the_registry(fake: FakeWorld) -> None:
    await ran(fake, "1.0.0", "1.1.0")
    fake.charts._digests.clear()
    fake.charts.forget_pulled()
    fake.process.deps.plan_cache._plans.clear()
    name = await back(fake, "1.0.0")
    assert await fake.phase(name) == "Succeeded"
    assert await fake.running("integration") == {"api": "1.0.0", "web": "1.0.0"}
    plan = (await fake.status("Promotion", name))["plan"]
    assert [c["valuesFrom"] for c in plan["components"]] == [["Helm's history, revision 1"]] * 2


async def test_a_rollback_beyond_helms_history_applies_the_recorded_chart(fake: FakeWorld) -> None:
    await ran(fake, "1.0.0", "1.1.0", "1.2.0")
    forget(fake, "1.0.0")
    fake.charts._digests.clear()
    name = await back(fake, "1.0.0")
    assert await fake.phase(name) == "Succeeded", await fake.succeeded_message(name)
    assert await fake.running("integration") == {"api": "1.0.0", "web": "1.0.0"}
    kept = fake.helm.deployed("payments-integration", "payments-api")
    assert kept is not None
    assert kept.values is not None
    assert kept.values["greeting"] == "1.0.0"


async def test_a_rollback_beyond_helms_history_needs_the_chart(fake: FakeWorld) -> None:
    await ran(fake, "1.0.0", "1.1.0")
    forget(fake, "1.0.0")
    fake.charts._digests.clear()
    fake.charts.forget_pulled()
    fake.process.deps.plan_cache._plans.clear()
    name = await back(fake, "1.0.0")
    assert await fake.phase(name) == "Rejected"
    assert await fake.gate(name, "Binding") == "ChartNotFound"
    assert await fake.running("integration") == {"api": "1.1.0", "web": "1.1.0"}


async def test_a_rollback_refuses_other_chart_bytes(fake: FakeWorld) -> None:
    await ran(fake, "1.0.0", "1.1.0")
    forget(fake, "1.0.0")
    other = "registry.example/app@sha256:" + "b" * 64
    await fake.edit("Environment", "integration", values={"image": other})
    name = await back(fake, "1.0.0")
    assert await fake.phase(name) == "Rejected"
    assert await fake.gate(name, "Artifacts") == "ImageNotTestedUpstream"


async def test_a_rollback_across_an_irreversible_release_is_refused(fake: FakeWorld) -> None:
    await ran(fake, "1.0.0", "1.1.0", "1.2.0", irreversible="1.1.0")
    forget(fake, "1.1.0")
    name = await back(fake, "1.0.0")
    assert await fake.phase(name) == "Rejected"
    assert await fake.gate(name, "RollbackPlan") == "Irreversible"


async def test_a_rollback_needs_a_release_that_was_verified_there(fake: FakeWorld) -> None:
    await ran(fake, "1.0.0")
    await fake.release("1.1.0", values=PAIR)
    assert await fake.gate(await back(fake, "1.1.0"), "Order") == "NeverVerifiedInEnvironment"


async def test_a_removal_opens_no_way_back_across_an_irreversible_release(fake: FakeWorld) -> None:
    await ran(fake, "1.0.0", "1.1.0", irreversible="1.1.0")
    await fake.promote("payments-1.1.0", "integration", name="remove", action="Remove")
    await fake.settle()
    assert await fake.gate(await back(fake, "1.0.0"), "RollbackPlan") == "Irreversible"


async def test_a_rollback_after_a_removal_installs_again(fake: FakeWorld) -> None:
    await ran(fake, "1.0.0", "1.1.0")
    await fake.promote("payments-1.1.0", "integration", name="remove", action="Remove")
    await fake.settle()
    assert await fake.phase(await back(fake, "1.0.0")) == "Succeeded"
    assert await fake.running("integration") == {"api": "1.0.0", "web": "1.0.0"}
    found = [obj for obj in await fake.objects() if isinstance(obj, Promotion)]
    assert len(found) == 4


async def after_a_deleted_rollback(fake: FakeWorld, minutes: int = 0) -> str:
    """1.1.0 was rolled back to 1.0.0, and Git has pruned that promotion. Returns the next release."""
    await ran(fake, "1.0.0", "1.1.0")
    await fake.advance(minutes=minutes)
    await fake.delete("Promotion", await back(fake, "1.0.0"))
    await fake.advance(minutes=minutes)
    return await fake.release("1.2.0", values=PAIR)


@pytest.mark.parametrize(("minutes", "is_deployment_deleted"), [(0, False), (5, True)])
async def test_what_a_deleted_rollback_had_restored_is_still_what_ran_before(fake, minutes, is_deployment_deleted):
    deployment = await fake.promote(await after_a_deleted_rollback(fake, minutes), "integration")
    await fake.settle()
    if is_deployment_deleted:
        await fake.delete("Promotion", deployment)
    for version in ("1.0.0", "1.1.0"):
        await fake.edit("Release", f"payments-{version}", hold={"reason": "Outdated"})
    # A hold does not stop the return to the release that ran before.
    wrong = await fake.promote("payments-1.1.0", "integration", name="wrong", action="Rollback")
    await fake.settle()
    assert await fake.gate(wrong, "Hold") == "ReleaseHeld"
    await fake.edit("Promotion", wrong, abort=True)
    assert await fake.phase(await back(fake, "1.0.0")) == "Succeeded"


async def test_a_held_release_does_not_return_if_its_deleted_rollback_came_in_the_same_second(fake: FakeWorld) -> None:
    deployment = await fake.promote(await after_a_deleted_rollback(fake), "integration")
    await fake.settle()
    await fake.delete("Promotion", deployment)
    ((restored,), (undone,)) = [
        (await fake.status("Release", f"payments-{v}"))["environments"] for v in ("1.0.0", "1.1.0")
    ]
    same_second = {**restored, "deployedAt": undone["deployedAt"]}
    await fake.write_status("Release", "payments-1.0.0", {"environments": [same_second]})
    await fake.edit("Release", "payments-1.1.0", hold={"reason": "Broken"})
    wrong = await fake.promote("payments-1.1.0", "integration", name="wrong", action="Rollback")
    await fake.settle()
    assert await fake.gate(wrong, "Hold") == "ReleaseHeld"


async def test_a_back_out_returns_to_what_a_deleted_rollback_had_restored(fake: FakeWorld) -> None:
    release = await after_a_deleted_rollback(fake)
    fake.helm.fail("payments-web")
    failing = await fake.promote(release, "integration")
    await fake.settle()
    assert await fake.phase(failing) == "RolledBack"
    assert await fake.running("integration") == {"api": "1.0.0", "web": "1.0.0"}
