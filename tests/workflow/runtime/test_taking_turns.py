"""Other stacks' deployments and tests hold up no incident, and a promotion that waits for them says so truthfully."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager

import pytest

from lockflight.handlers.priority import is_urgent
from lockflight.memory import places
from lockflight.memory.places import Places
from lockflight.ports.helm import HelmJob, Rendered
from lockflight.workflow.runtime import slots
from lockflight.workflow.runtime.keys import Key
from lockflight.workflow.runtime.slots import DeploymentSlots
from tests.waiting import MAX_WAIT, until
from tests.workflow.world import INTEGRATION, PRODUCTION, SMOKE, FakeWorld

EMERGENCIES = {**PRODUCTION["changeControl"], "emergency": {"approvals": [{"role": "cab", "count": 1}]}}


@pytest.fixture(autouse=True)
def _without_patience(fake: FakeWorld, monkeypatch: pytest.MonkeyPatch) -> None:
    fake.process.deps.deployment_slots = DeploymentSlots(1)
    for name in ("LONG_SECONDS", "REPORT_AGAIN_SECONDS", "_SECONDS_BETWEEN_LATER_REPORTS"):
        monkeypatch.setattr(slots, name, 0.001)
    monkeypatch.setattr(places, "MAX_BUSY_SECONDS", 0)


@asynccontextmanager
async def _all_slots_taken(fake: FakeWorld) -> AsyncIterator[None]:
    """By Helm programs of two other stacks, which keep them while they wait."""
    entered, ends = asyncio.Event(), asyncio.Event()

    async def hold() -> None:
        async with AsyncExitStack() as held:
            for stack in ("builds", "shop"):
                await held.enter_async_context(fake.process.deps.deployment_slots.slot(stack, stack))
            entered.set()
            await ends.wait()

    holding = asyncio.ensure_future(hold())
    await asyncio.wait_for(entered.wait(), MAX_WAIT)
    yield
    ends.set()
    await holding


async def _queued(fake: FakeWorld, promotion: str) -> asyncio.Future[None]:
    operator = asyncio.ensure_future(fake.settle())
    await until(lambda: "too many other" in _waits_for(fake, promotion))
    return operator


def _waits_for(fake: FakeWorld, promotion: str) -> str:
    return fake.cluster.raw("Promotion", fake.stack, promotion).get("status", {}).get("waitsFor", "")


async def test_an_emergency_is_tested_and_deployed_and_rolled_back_while_others_hold_all_slots(fake: FakeWorld) -> None:
    await fake.environment("integration", {**INTEGRATION, "exit": SMOKE})
    await fake.environment("production", {**PRODUCTION, "promotesFrom": ["integration"], "changeControl": EMERGENCIES})
    first = await fake.release("1.0.0")
    await fake.promote(first, "integration")
    await fake.settle()
    await fake.advance(seconds=2)
    async with _all_slots_taken(fake), asyncio.timeout(MAX_WAIT):
        fix = await fake.release("1.0.1")
        await fake.emergency("inc-77", fix)
        tested, live = await fake.promote(fix, "integration"), await fake.promote(fix, "production")
        await fake.settle()
        await fake.approve("inc-77")
        await fake.advance(seconds=2)
        back = await fake.promote(first, "integration", name="back", action="Rollback")
        await fake.advance(seconds=2)
    assert [await fake.phase(each) for each in (tested, live, back)] == ["Succeeded"] * 3
    assert fake.helm.calls.count(("test", "payments-app")) == 3


async def test_a_queued_build_starts_once_an_emergency_is_raised_for_it(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    await fake.environment("production", {**PRODUCTION, "changeControl": EMERGENCIES})
    fix = await fake.release("1.0.1")
    promotion = await fake.promote(fix, "integration")
    async with _all_slots_taken(fake):
        operator = await _queued(fake, promotion)
        assert "(1 of stack builds, 1 of stack shop)" in _waits_for(fake, promotion)
        await fake.emergency("inc-77", fix)
        await fake.watch()
        await asyncio.wait_for(operator, MAX_WAIT)
        assert await fake.phase(promotion) == "Succeeded"


@pytest.mark.parametrize(("stop", "phase"), [("abort", "Aborted"), ("freeze", "OnHold")])
async def test_a_queued_promotion_shows_what_has_happened_meanwhile(fake: FakeWorld, stop: str, phase: str) -> None:
    promotion = await fake.approved()
    async with _all_slots_taken(fake):
        operator = await _queued(fake, promotion)
        await (fake.freeze() if stop == "freeze" else fake.edit("Promotion", promotion, abort=True))
        await fake.watch()
        await asyncio.wait_for(operator, MAX_WAIT)
        assert await fake.phase(promotion) == phase
    assert await fake.history("production") == []
    async with _all_slots_taken(fake):
        pass


async def test_a_hold_during_the_wait_for_another_slot_stops_the_next_component(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    release = await fake.release("1.0.0", values={"app": {}, "web": {}})
    promotion = await fake.promote(release, "integration")
    await fake.until_hanging()
    async with _all_slots_taken(fake):
        fake.may_continue.set()
        await until(lambda: fake.process.deps.deployment_slots._clusters[""].waiting)
        await fake.edit("Release", release, hold={"reason": "it loses data"})
    await fake.task
    assert ("upgrade", "payments-web") not in fake.helm.calls
    assert "before component web: gate Hold closed" in await fake.succeeded_message(promotion)


async def test_a_freeze_during_the_wait_for_a_rendering_stops_a_start(
    fake: FakeWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    promotion, deps = await fake.approved(), fake.process.deps
    renderers, render = Places(1, size=1), fake.helm.render

    async def render_in_turn(job: HelmJob) -> Rendered:
        async with renderers.taken():
            return await render(job)

    monkeypatch.setattr(fake.helm, "render", render_in_turn)
    monkeypatch.setattr("lockflight.workflow.promotions.reconcile.LONG_SECONDS", 0)
    monkeypatch.setattr(slots, "LONG_SECONDS", MAX_WAIT)
    async with renderers.taken("slow"):
        async with _all_slots_taken(fake):
            operator = asyncio.ensure_future(fake.settle())
            await until(lambda: deps.deployment_slots._clusters[""].waiting)
            deps.plan_cache = type(deps.plan_cache)()
        await until(lambda: renderers.waiting)
        fake.freeze_before_watch()
    await operator
    assert (await fake.phase(promotion), await fake.history("production")) == ("OnHold", [])


async def test_what_an_emergency_requires_is_urgent_and_other_builds_are_not(fake: FakeWorld) -> None:
    for application in ("ledger", "shop"):
        await fake.create_target_namespace("production", "Production", application)
    await fake.environment("production", {**PRODUCTION, "changeControl": EMERGENCIES})
    for application in ("ledger", "shop"):
        await fake.promote(await fake.release("2.0.0", name=application, application=application), "production")
    fix = await fake.release("1.0.1", requires=[{"application": "ledger", "version": ">=2.0.0"}])
    await fake.emergency("inc-77", fix)
    await fake.settle()
    deps = fake.process.deps
    releases = (deps.store.find(Key("Release", fake.stack, name)) for name in (fix, "ledger", "shop"))
    assert [is_urgent(deps, each) for each in releases] == [True, True, False]


async def test_nobody_is_sent_to_repair_a_release_that_the_operator_has_yet_to_resolve(fake: FakeWorld) -> None:
    await fake.environment("production", {**PRODUCTION, "changeControl": EMERGENCIES})
    await fake.settle()
    fix = await fake.release("1.0.1")
    await fake.emergency("inc-77", fix)
    objects = (("ChangeRequest", "inc-77"), ("Promotion", await fake.promote(fix, "production")))
    await fake.watch()
    for kind, name in objects:
        await fake.process.process_key(Key(kind, fake.stack, name))
        await fake.process.process_key(Key("NextSteps", fake.stack, fix))
        steps = [each["what"] for each in (await fake.status(kind, name))["nextSteps"]]
        assert any(each.startswith("the operator to") for each in steps)
        assert not any(each.startswith(("find out why", "remove what keeps")) for each in steps)


async def test_a_rollback_does_not_wait_behind_a_queued_build_of_its_own_target(
    fake: FakeWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    await fake.environment("integration", INTEGRATION)
    for version in ("1.0.0", "1.1.0"):
        await fake.promote(await fake.release(version), "integration")
        await fake.advance(seconds=2)
    build = await fake.promote(await fake.release("1.2.0"), "integration")
    monkeypatch.setattr(slots, "REPORT_AGAIN_SECONDS", 10 * MAX_WAIT)
    async with _all_slots_taken(fake):
        operator = await _queued(fake, build)
        back = await fake.promote("payments-1.0.0", "integration", name="back", action="Rollback")
        await fake.watch()
        await fake.process.process_key(Key("Promotion", fake.stack, back))
        await asyncio.wait_for(operator, MAX_WAIT)
        await fake.advance(minutes=1)
        assert await fake.phase(back) == "Succeeded"


async def test_an_abort_that_changes_nothing_needs_no_slot(fake: FakeWorld) -> None:
    await fake.environment("integration", {**INTEGRATION, "onFailure": "Hold"})
    promotion = await fake.promote(await fake.release("1.0.0", values={"app": {}, "web": {}}), "integration")
    await fake.until_hanging()
    async with _all_slots_taken(fake):
        fake.may_continue.set()
        await until(lambda: fake.process.deps.deployment_slots._clusters[""].waiting)
        await fake.edit("Promotion", promotion, abort=True)
        await fake.watch()
        await asyncio.wait_for(fake.task, MAX_WAIT)
        assert await fake.phase(promotion) == "Aborted"
