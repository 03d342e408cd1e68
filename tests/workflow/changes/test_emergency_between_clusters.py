"""An emergency skips the pause between two clusters if its rules say so, and nothing else that protects the second."""

from datetime import datetime, timedelta

from lockflight.api.auditrecord import AuditAction
from lockflight.policy.plans.model import HelmStatus
from tests.workflow.promotions.test_metrics import WATCH, MeasuredWorld
from tests.workflow.promotions.test_waves import APP, approved, regions, versions
from tests.workflow.world import PRODUCTION

PAUSE = "PauseBetweenClusters"
BOTH = {"eu": "1.0.0", "us": "1.0.0"}


async def _production(*bypass, **spec):
    world = MeasuredWorld()
    emergency = {"approvals": [{"role": "cab"}], "bypass": list(bypass)}
    await regions(world, changeControl={**PRODUCTION["changeControl"], "emergency": emergency}, **spec)
    return world


async def _fix(world, version="1.0.0", *strategy, **spec):
    release = await world.release(version)
    await world.emergency("fix", release, *strategy, **spec)
    promotion = await world.promote(release, "production")
    await world.settle()
    await world.approve("fix")
    await world.advance(seconds=10)
    return promotion


async def _owes_pause(world):
    debts = (await world.status("ChangeRequest", "fix"))["debts"]
    return any(each["gate"] == PAUSE and "settledBy" not in each for each in debts)


async def test_it_reaches_all_clusters_at_once_and_owes_the_pause_until_its_review():
    world = await _production(PAUSE)
    start, end = world.clock.now(), world.clock.now() + timedelta(hours=1)
    await _fix(world, schedule={"start": f"{start:%FT%TZ}", "end": f"{end:%FT%TZ}"})
    assert versions(world) == BOTH
    assert await _owes_pause(world)
    assert [PAUSE in str(each.spec.facts) for each in world.records(AuditAction.APPLIED)] == [False, True]
    await world.review("fix", "rita")
    await world.settle()
    assert not await _owes_pause(world)


async def test_it_pauses_unless_its_rules_list_the_pause():
    world = await _production("Soak", "Cadence")
    assert await world.gate(await _fix(world), "Concurrency") == PAUSE
    await world.advance(hours=2)
    assert versions(world) == BOTH
    assert not await _owes_pause(world)


async def test_a_normal_change_still_pauses():
    world = await _production(PAUSE)
    assert await world.gate(await approved(world), "Concurrency") == PAUSE


async def test_it_waits_for_the_watch_period_and_starts_as_forecast():
    world = await _production(PAUSE, **WATCH)
    world.prometheus.report(0)
    status = await world.status("Promotion", await _fix(world))
    start = status["forecast"]["earliestStart"]
    assert start == status["waves"][1]["startsAt"]
    assert timedelta(minutes=29) < datetime.fromisoformat(start) - world.clock.now() <= timedelta(minutes=30)
    await world.advance(minutes=29)
    assert versions(world) == {"eu": "1.0.0"}
    await world.minutes(2)
    assert versions(world) == BOTH
    assert await _owes_pause(world)


async def test_an_unhealthy_fix_does_not_reach_the_second_cluster():
    world = await _production(PAUSE, **WATCH)
    await _fix(world)
    world.prometheus.report(0.9)
    await world.advance(minutes=31)
    assert "us" not in versions(world)


async def test_the_skipped_pause_hides_no_helm_lock():
    world = await _production(PAUSE, **WATCH)
    world.prometheus.report(0)
    await approved(world)
    await world.advance(minutes=121)
    promotion = await _fix(world, "1.0.1", "HelmRollback")
    world.helm.upgrade_by_hand("us/payments-production", APP, HelmStatus.PENDING_UPGRADE)
    await world.advance(minutes=31)
    assert await world.gate(promotion, "Concurrency") == "HelmLocked"
