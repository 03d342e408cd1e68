"""Holds, aborts, deletions, and lost leadership during a promotion."""

import asyncio

import pytest

from tests.waiting import MAX_WAIT
from tests.workflow.world import INTEGRATION, PRODUCTION, SMOKE, UAT, FakeWorld

BAD = {"app": {"unschedulable": True}}


async def _running(world: FakeWorld, **environment: object) -> None:
    """Version 1.0.0 runs in integration."""
    await world.environment("integration", {**INTEGRATION, **environment})
    await world.promote(await world.release("1.0.0"), "integration")
    await world.settle()
    assert await world.running("integration") == {"app": "1.0.0"}


async def test_a_failed_irreversible_component_is_left_as_it_is(fake: FakeWorld) -> None:
    await _running(fake)
    promotion = await fake.promote(await fake.release("1.1.0", values=BAD, irreversible=["app"]), "integration")
    await fake.settle()
    assert await fake.phase(promotion) == "Failed"
    assert await fake.history("integration") == [("1.0.0", "deployed"), ("1.1.0", "failed")]


async def test_on_failure_hold_leaves_a_failed_deployment(fake: FakeWorld) -> None:
    await _running(fake, onFailure="Hold")
    promotion = await fake.promote(await fake.release("1.1.0", values=BAD), "integration")
    await fake.settle()
    assert await fake.phase(promotion) == "Failed"
    assert "a person has to decide" in await fake.succeeded_message(promotion)
    assert ("rollback", "payments-app") not in fake.helm.calls


@pytest.mark.parametrize(("strategy", "phase"), [("Manual", "Failed"), ("HelmRollback", "RolledBack")])
async def test_the_rollback_plan_takes_precedence_over_on_failure(fake: FakeWorld, strategy: str, phase: str) -> None:
    other = {"Manual": "Rollback", "HelmRollback": "Hold"}[strategy]
    await fake.environment("production", {**PRODUCTION, "onFailure": other})
    await _approved_promotion(fake, "1.0.0", "Uninstall")
    promotion = await _approved_promotion(fake, "1.1.0", strategy, BAD)
    assert await fake.phase(promotion) == phase


async def test_a_promotion_aborted_while_waiting_applies_nothing(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    await fake.freeze()
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    assert await fake.phase(promotion) == "OnHold"
    await fake.edit("Promotion", promotion, abort=True)
    await fake.settle()
    assert await fake.phase(promotion) == "Aborted"
    assert fake.helm.calls == []


async def test_a_promotion_aborted_while_helm_runs_is_rolled_back(fake: FakeWorld) -> None:
    promotion = await fake.upgrading()
    await fake.edit("Promotion", promotion, abort=True)
    await fake.watch()
    await fake.task
    assert await fake.phase(promotion) == "Aborted"
    assert await fake.running("integration") == {"app": "1.0.0"}
    assert [status for _, status in await fake.history("integration")] == ["superseded", "failed", "deployed"]


async def test_editing_an_aborted_promotion_does_not_stop_its_rollback(fake: FakeWorld) -> None:
    promotion = await fake.upgrading()
    gone_back = await fake.rolling_back(promotion)
    raw = await fake.raw("Promotion", promotion)
    raw["metadata"]["labels"] = {"seen": "yes"}
    await fake.write(raw)
    await fake.watch()
    gone_back.set()
    await fake.task
    assert await fake.phase(promotion) == "Aborted"
    assert await fake.running("integration") == {"app": "1.0.0"}


async def test_concurrent_edits_do_not_disturb_an_execution(fake: FakeWorld) -> None:
    promotion = await fake.upgrading()
    raw = await fake.raw("Promotion", promotion)
    raw["metadata"]["labels"] = {"seen": "yes"}
    await fake.write(raw)
    fake.may_continue.set()
    await fake.task
    assert await fake.phase(promotion) == "Succeeded"
    assert fake.helm.calls.count(("upgrade", "payments-app")) == 2


async def test_no_action_starts_without_the_lease(fake: FakeWorld) -> None:
    await fake.environment("integration", {**INTEGRATION, "exit": SMOKE})
    promotion = await fake.promote(await fake.release("1.0.0", values={"api": {}, "web": {}}), "integration")
    fake.helm.observe = lambda _: setattr(fake.leadership, "leading", False)
    await fake.settle()
    assert fake.helm.calls == [("upgrade", "payments-api")]
    before = len(fake.faults.calls)
    await fake.process.settle()
    assert len(fake.faults.calls) == before
    assert await fake.phase(promotion) == "Deploying"

    fake.helm.observe = lambda _: None
    await fake.restart()
    assert await fake.phase(promotion) == "Succeeded"
    execution = (await fake.status("Promotion", promotion))["execution"]
    assert (execution["holder"], execution["attempt"]) == ("operator-2", 2)
    assert await fake.history("integration", "api") == [("1.0.0", "deployed")]


async def test_an_execution_is_resumed_after_regaining_the_lease(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    promotion = await fake.promote(await fake.release("1.0.0", values={"api": {}, "web": {}}), "integration")
    fake.helm.observe = lambda _: setattr(fake.leadership, "fencing", 7)
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"
    # Another may have led in between, so it was taken up anew.
    assert (await fake.status("Promotion", promotion))["execution"]["fencing"] == 7
    assert fake.helm.calls == [("upgrade", "payments-api"), ("upgrade", "payments-web")]


async def test_a_former_leader_resumes_nothing(fake: FakeWorld) -> None:
    promotion = await _executed_by_another(fake, fencing=5)
    await fake.restart()
    await fake.advance(minutes=1)
    assert await fake.phase(promotion) == "Deploying"
    assert (await fake.status("Promotion", promotion))["execution"]["fencing"] == 5


async def _executed_by_another(world: FakeWorld, *, fencing: int) -> str:
    """A promotion that a leader with a higher number executes elsewhere."""
    promotion = await world.upgrading()
    await world.kill()
    execution = (await world.status("Promotion", promotion))["execution"] | {"holder": "other", "fencing": fencing}
    await world.write_status("Promotion", promotion, {"execution": execution})
    return promotion


async def test_a_former_leader_cannot_overwrite_status(fake: FakeWorld) -> None:
    promotion = await fake.upgrading()
    execution = (await fake.status("Promotion", promotion))["execution"] | {"holder": "operator-2", "fencing": 2}
    await fake.write_status("Promotion", promotion, {"execution": execution})
    before = await fake.raw("Promotion", promotion)
    fake.may_continue.set()
    await fake.task
    assert await fake.raw("Promotion", promotion) == before


async def test_a_helm_lock_of_others_is_kept(fake: FakeWorld) -> None:
    await _running(fake)
    promotion = await fake.promote(await fake.release("1.1.0"), "integration")
    fake.foreign_lock("integration", "payments-app")
    await fake.settle()
    assert await fake.gate(promotion, "Concurrency") == "HelmLocked"
    assert (await fake.history("integration"))[-1] == ("", "pending-upgrade")


async def test_a_helm_lock_of_others_is_kept_after_a_restart(fake: FakeWorld) -> None:
    promotion = await fake.upgrading()
    await fake.kill()
    fake.foreign_lock("integration", "payments-app")
    await fake.restart()
    assert await fake.phase(promotion) == "Failed"
    assert "Lockflight did not start" in await fake.succeeded_message(promotion)
    assert (await fake.history("integration"))[-1] == ("", "pending-upgrade")


async def test_an_execution_is_not_resumed_while_its_target_is_reserved(fake: FakeWorld) -> None:
    promotion = await fake.upgrading()
    await fake.kill()
    fake.process = fake.start()
    with fake.process.deps.executions.reserve("payments-integration", "payments", "uid-of-another"):
        await fake.watch()
        fake.process.listen()
        await fake.process.settle()
        assert (await fake.status("Promotion", promotion))["execution"]["holder"] == "operator-1"
    await fake.advance(minutes=1)
    assert await fake.phase(promotion) == "Succeeded"


async def test_a_hold_between_components_rolls_back_all_of_them(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    pair = {"api": {}, "web": {}}
    await fake.promote(await fake.release("1.0.0", values=pair), "integration")
    await fake.settle()
    promotion = await fake.promote(await fake.release("1.1.0", values=pair), "integration")
    held = {"reason": "found in triage"}
    fake.helm.observe = lambda _: fake.edit_before_watch("Release", "payments-1.1.0", hold=held)
    await fake.settle()
    assert await fake.phase(promotion) == "RolledBack"
    assert "found in triage" in await fake.succeeded_message(promotion)
    assert await fake.running("integration") == {"api": "1.0.0", "web": "1.0.0"}
    assert await fake.history("integration", "web") == [("1.0.0", "deployed")]


async def test_a_freeze_between_components_does_not_stop_the_deployment(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    promotion = await fake.promote(await fake.release("1.0.0", values={"api": {}, "web": {}}), "integration")
    fake.helm.observe = lambda _: fake.freeze_before_watch()
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"


async def test_a_promotion_deleted_during_its_deployment_is_reported(fake: FakeWorld) -> None:
    promotion = await fake.upgrading()
    await fake.delete("Promotion", promotion)
    await fake.watch()
    await fake.task
    assert "PromotionDeleted" in fake.events.reasons
    assert (await fake.history("integration"))[-1] == ("1.1.0", "failed")
    again = await fake.promote("payments-1.1.0", "integration", name="again")
    await fake.settle()
    assert await fake.phase(again) == "Succeeded"


async def test_a_promotion_deleted_while_the_operator_is_down_leaves_no_lock(fake: FakeWorld) -> None:
    promotion = await fake.upgrading()
    await fake.kill()
    await fake.delete("Promotion", promotion)
    await fake.restart()
    assert (await fake.history("integration"))[-1] == ("1.1.0", "pending-upgrade")
    again = await fake.promote("payments-1.1.0", "integration", name="again")
    await fake.settle()
    assert await fake.phase(again) == "Succeeded", await fake.succeeded_message(again)
    assert [status for _, status in await fake.history("integration")] == ["superseded", "failed", "deployed"]


async def test_a_deleted_namespace_is_not_reported_as_a_deleted_promotion(fake: FakeWorld) -> None:
    promotion = await fake.upgrading()
    await fake.kill()
    fake.faults.meanwhile["unlock payments-app"] = fake.uninstalled_by_hand
    await fake.restart()
    assert "PromotionDeleted" not in fake.events.reasons
    await fake.advance(minutes=1)
    assert await fake.phase(promotion) == "Succeeded"


async def test_a_waiting_promotion_can_be_deleted_silently(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.watch()
    await fake.delete("Promotion", promotion)
    await fake.process.settle()
    assert "PromotionDeleted" not in fake.events.reasons
    assert fake.helm.calls == []


async def test_a_release_deleted_while_it_waits_closes_the_gates(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    await fake.freeze()
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    await fake.delete("Release", "payments-1.0.0")
    await fake.settle()
    assert await fake.gate(promotion, "Order") == "ReleaseMissing"


@pytest.mark.parametrize(
    ("what", "phase", "running"),
    [("values", "RolledBack", {"app": "1.0.0"}), ("release", "Failed", {"app": "1.0.0"})],
)
async def test_an_execution_that_cannot_continue_is_rolled_back(
    fake: FakeWorld, what: str, phase: str, running: dict[str, str]
) -> None:
    promotion = await fake.upgrading()
    await fake.kill()
    if what == "values":
        await fake.edit("Environment", "integration", values={"greeting": "other"})
    else:
        await fake.delete("Release", "payments-1.1.0")
    await fake.restart()
    assert await fake.phase(promotion) == phase, await fake.succeeded_message(promotion)
    assert await fake.running("integration") == running
    assert not [s for _, s in await fake.history("integration") if s.startswith("pending")]


@pytest.mark.parametrize("reason", ["RegistryUnreachable", "RegistryRefused"])
async def test_a_resumed_execution_waits_for_the_registry(fake: FakeWorld, reason: str) -> None:
    fake.charts.down_reason = reason
    promotion = await fake.upgrading()
    await fake.kill()
    fake.charts.forget_pulled()
    fake.charts.down = True
    await fake.restart()
    assert await fake.phase(promotion) == "Deploying"
    assert "connection refused" in (await fake.status("Promotion", promotion))["waitsFor"]
    fake.charts.down = False
    await fake.advance(minutes=1)
    assert await fake.phase(promotion) == "Succeeded"


async def test_a_rebound_namespace_is_not_changed(fake: FakeWorld) -> None:
    promotion = await fake.upgrading()
    await fake.kill()
    fake.cluster.put_namespace("payments-integration", stack="others", environment="integration", tier="Integration")
    await fake.restart()
    assert await fake.phase(promotion) == "Failed"
    assert (await fake.history("integration"))[-1] == ("1.1.0", "pending-upgrade")


async def test_sign_offs_can_complete_reject_or_be_superseded(fake: FakeWorld) -> None:
    await fake.environment("uat", {**UAT, "exit": {"signOffs": [{"role": "business", "count": 2}]}})
    first = await fake.promote(await fake.release("1.0.0"), "uat")
    await fake.settle()
    await fake.sign_off(first, "carol")
    await fake.sign_off(first, "carol")
    await fake.settle()
    assert await fake.phase(first) == "AwaitingSignOff"

    second = await fake.promote(await fake.release("1.1.0"), "uat")
    await fake.settle()
    assert await fake.phase(first) == "Superseded"

    await fake.sign_off(second, "carol")
    await fake.sign_off(second, "dora")
    await fake.settle()
    assert await fake.phase(second) == "Succeeded"

    third = await fake.promote(await fake.release("1.2.0"), "uat")
    await fake.settle()
    await fake.sign_off(third, "carol", decision="Rejected")
    await fake.settle()
    assert await fake.phase(third) == "Rejected"
    assert await fake.running("uat") == {"app": "1.2.0"}


async def _approved_promotion(
    world: FakeWorld, version: str, strategy: str, values: dict[str, dict[str, bool]] | None = None
) -> str:
    release = await world.release(version, values=values)
    await world.change(f"chg-{version}", release, strategy)
    await world.settle()
    await world.approve(f"chg-{version}")
    promotion = await world.promote(release, "production")
    await world.settle()
    return promotion


async def test_a_resumed_back_out_does_not_wait_for_the_registry(fake: FakeWorld) -> None:
    await _running(fake)
    promotion = await fake.promote(await fake.release("1.1.0"), "integration")
    fake.helm.fail("payments-app")
    fake.helm.hang_next_rollback()
    await fake.watch()
    fake.task = asyncio.ensure_future(fake.process.settle())
    async with asyncio.timeout(MAX_WAIT):
        while ("rollback", "payments-app") not in fake.helm.calls:  # noqa: ASYNC110 - it only yields
            await asyncio.sleep(0)
    await fake.kill()
    fake.charts.forget_pulled()
    fake.charts.down = True
    await fake.restart()
    assert await fake.phase(promotion) == "RolledBack"
    assert await fake.running("integration") == {"app": "1.0.0"}
