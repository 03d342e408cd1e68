"""Many stacks with nothing to do: what the operator still asks the API server."""

import asyncio
from collections import Counter
from datetime import timedelta

from lockflight.api import reasons
from lockflight.handlers.controller import RESYNC_TURNS
from lockflight.policy.gates import start_decision as decision
from lockflight.workflow.runtime.keys import Key
from lockflight.workflow.targets.access import selftest
from tests.unit.policy.builders import environment
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld

STACKS = 30
TIERS = {"integration": "Integration", "system-test": "SystemTest", "uat": "UAT", "production": "Production"}


async def test_idle_stacks_cost_less_than_two_requests_per_second(fake: FakeWorld) -> None:
    cluster, process = fake.cluster, fake.process
    for number in range(STACKS):
        stack = f"stack-{number}"
        for name, tier in TIERS.items():
            cluster.put(environment(name, tier, stack))
            cluster.put_namespace(f"{stack}-{name}", stack=stack, environment=name, tier=tier)
    await fake.watch()
    for namespace in cluster.namespaces.values():
        process.store.put_namespace(namespace)
    process.listen()
    testing = asyncio.create_task(selftest.check_forever(process.deps, asyncio.Event(), lambda _: None))
    await _minutes(fake, 2)
    cluster.requests.clear()
    fake.admission.forged.clear()
    fake.admission.listed = 0
    await _minutes(fake, 2)
    testing.cancel()
    found = Counter(f"{verb} {kind}" for verb, kind, _, _ in cluster.requests)
    # Lists of roles are two requests, and those of policies five.
    count = sum(found.values()) * 2 + len(fake.admission.forged) + fake.admission.listed * 5
    assert count / 120 < 2, found
    assert cluster.writes == []


async def _minutes(world: FakeWorld, count: int) -> None:
    for _ in range(count * 60):
        world.clock.advance(timedelta(seconds=1))
        for _ in range(20):
            await asyncio.sleep(0)
        await world.process.settle(most=50 * STACKS)


async def _resyncs_with(world: FakeWorld, name: str, kind: str = "Promotion") -> int:
    """How many resyncs of an hour include the object."""
    world.process.take()
    count = 0
    for _ in range(RESYNC_TURNS):
        world.process.resync()
        count += Key(kind, world.stack, name) in world.process.take()
    return count


async def test_a_promotion_that_waits_for_evidence_is_checked_hourly_and_starts_when_it_arrives(
    fake: FakeWorld,
) -> None:
    await fake.environment("integration", INTEGRATION)
    release = await fake.release("1.0.0", evidence=[])
    promotion = await fake.promote(release, "integration")
    await fake.settle()
    assert await fake.gate(promotion, "Evidence") == reasons.EVIDENCE_MISSING
    (gate,) = (g for g in (await fake.status("Promotion", promotion))["gates"] if g["name"] == "Evidence")
    assert sorted(gate["evidence"]) == ["static-analysis", "unit-tests"]
    assert await _resyncs_with(fake, promotion) == 1
    for kind in ("static-analysis", "unit-tests"):
        await fake.attest(release, kind)
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"


async def test_a_promotion_without_a_change_is_checked_hourly_and_notices_a_new_one(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    release = await fake.release("1.0.0")
    promotion = await fake.promote(release, "production")
    await fake.settle()
    assert await _resyncs_with(fake, promotion) == 1
    await fake.change("chg-1", release)
    await fake.settle()
    assert await fake.gate(promotion, "ChangeControl") == reasons.APPROVALS_MISSING


async def test_a_freeze_costs_one_pass_and_one_forecast_for_each_promotion(fake, monkeypatch):
    await fake.environment("production", PRODUCTION)
    promotion = await fake.promote(await fake.release("1.0.0"), "production")
    await fake.settle()
    forecasts, forecast = [], decision.promotion_forecast
    monkeypatch.setattr(decision, "promotion_forecast", lambda *args: forecasts.append(args) or forecast(*args))
    await fake.freeze()
    await fake.settle()
    assert await fake.phase(promotion) == "OnHold"
    assert len(forecasts) == 1


async def test_a_promotion_that_waits_for_approvals_is_part_of_every_resync(fake: FakeWorld) -> None:
    """An approver may have been given the role since, which no watch reports."""
    await fake.environment("production", PRODUCTION)
    release = await fake.release("1.0.0")
    await fake.change("chg-1", release)
    promotion = await fake.promote(release, "production")
    await fake.settle()
    assert await _resyncs_with(fake, promotion) == RESYNC_TURNS


async def test_a_change_in_review_is_checked_hourly_and_closes_with_its_review(fake: FakeWorld) -> None:
    await fake.approved()
    await fake.advance(minutes=1)
    await fake.advance(minutes=1)
    assert await _resyncs_with(fake, "chg-1", "ChangeRequest") == 1

    await fake.review("chg-1")
    await fake.settle()

    assert (await fake.status("ChangeRequest", "chg-1"))["phase"] == "Closed"


async def test_a_gate_that_is_checked_regularly_writes_nothing_until_it_opens(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    fake.cluster.deployers.clear()
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    await fake.advance(seconds=31)
    assert await fake.phase(promotion) == "Waiting"
    fake.cluster.requests.clear()
    await fake.advance(seconds=31)
    await fake.restart()
    assert fake.cluster.writes == []
    fake.cluster.deployers.add(fake.target("integration"))
    await fake.advance(seconds=31)
    assert await fake.phase(promotion) == "Succeeded"
