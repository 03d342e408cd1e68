"""The pause between two clusters protects the second one."""

from datetime import timedelta

import pytest

from lockflight.api.auditrecord import AuditAction
from tests.workflow.played_once import played_once
from tests.workflow.promotions.test_metrics import EMERGENCIES, WATCH, MeasuredWorld
from tests.workflow.promotions.test_waves import APP, approved, regions, versions
from tests.workflow.targets.test_drift import look
from tests.workflow.world import PRODUCTION


async def test_the_first_cluster_is_watched_during_the_pause():
    world = MeasuredWorld()
    await regions(world, PRODUCTION | WATCH)
    await approved(world)
    world.prometheus.report(0.9)
    await world.minutes(5)
    await world.advance(hours=2)
    assert "us" not in versions(world), "eu has had 90 % errors for two hours"


async def test_the_second_cluster_waits_if_the_release_was_uninstalled_in_the_first():
    world = MeasuredWorld()
    await regions(world)
    promotion = await approved(world)
    await world.helm.uninstall("eu/payments-production", APP, timedelta(minutes=1))
    await look(world)
    await world.advance(hours=3)
    assert (versions(world), await world.gate(promotion, "Drift")) == ({}, "DriftDetected")


async def test_aborting_and_promoting_again_does_not_skip_the_pause():
    world = MeasuredWorld()
    await regions(world)
    await world.edit("Promotion", await approved(world), abort=True)
    await world.settle()
    await world.promote("payments-1.0.0", "production", name="again")
    await world.advance(seconds=15)
    assert "us" not in versions(world)


async def test_nothing_starts_if_the_schedule_ends_during_the_pause():
    world = MeasuredWorld()
    await regions(world)
    start, end = world.clock.now(), world.clock.now() + timedelta(hours=1)
    await approved(world, schedule={"start": f"{start:%FT%TZ}", "end": f"{end:%FT%TZ}"})
    await world.advance(hours=3)
    assert versions(world) != {"eu": "1.0.0"}


@played_once
async def upgrading(**spec):
    """1.0.0 runs in both clusters, and 1.1.0 in eu, where it is watched. The pause lasts ten minutes."""
    world = MeasuredWorld()
    await regions(world, target={"clusters": ["eu", "us"]})
    await approved(world)
    target = {"clusters": ["eu", "us"], "pauseBetweenClusters": "10m"}
    await world.edit("Environment", "production", target=target, watch=WATCH["watch"] | {"duration": "5m"}, **spec)
    return world, await approved(world, "1.1.0", strategy="HelmRollback")


async def test_a_cluster_that_fails_late_in_the_pause_is_rolled_back_and_the_approval_is_gone():
    world, promotion = await upgrading()
    await world.advance(minutes=7)
    world.prometheus.report(0.9)
    await world.minutes(2)
    assert (await world.phase(promotion), versions(world)) == ("Failed", {"eu": "1.0.0", "us": "1.0.0"})
    assert (await world.succeeded_message(promotion)).startswith("the watch period in eu failed, so us does not follow")
    assert "unhealthy" in (await world.status("Release", "payments-1.1.0"))["environments"][0]
    assert not (await world.status("Promotion", promotion))["inUse"]
    await world.promote("payments-1.1.0", "production", name="again")
    await world.minutes(1)
    assert (await world.phase("again"), versions(world)) == ("Waiting", {"eu": "1.0.0", "us": "1.0.0"})
    assert await world.gate("again", "ChangeControl") == "NoMatchingChange"


async def test_a_healthy_cluster_is_followed_and_each_watch_period_has_its_record():
    world, promotion = await upgrading()
    await world.restart()
    await world.advance(minutes=10)
    assert (await world.phase(promotion), versions(world)) == ("Succeeded", {"eu": "1.1.0", "us": "1.1.0"})
    await world.advance(minutes=5)
    facts = [record.spec.facts for record in world.records(AuditAction.MEASURED)]
    assert [(each.get("cluster"), each["state"]) for each in facts] == [("eu", "Passed"), (None, "Passed")]


async def test_a_cluster_without_values_is_not_followed_until_it_was_watched_again():
    world, promotion = await upgrading()
    world.prometheus.report()
    await world.advance(minutes=11)
    assert (await world.phase(promotion), versions(world)["us"]) == ("Failed", "1.0.0")
    world.prometheus.report(0)
    await world.promote("payments-1.1.0", "production", name="again")
    await world.minutes(1)
    assert versions(world)["us"] == "1.0.0"
    await world.advance(minutes=11)
    assert await world.phase("again") == "Succeeded"


@pytest.mark.parametrize(("value", "runs"), [(0, "1.1.0"), (0.9, "1.0.0")])
async def test_another_attempt_waits_for_the_watch_period_of_the_first(value, runs):
    world, promotion = await upgrading()
    await world.edit("Promotion", promotion, abort=True)
    await world.settle()
    await world.promote("payments-1.1.0", "production", name="again")
    await world.advance(minutes=8)
    assert versions(world) == {"eu": "1.1.0", "us": "1.0.0"}
    world.prometheus.report(value)
    await world.minutes(3)
    assert versions(world) == {"eu": runs, "us": runs}


async def test_an_emergency_that_may_skip_metrics_continues_without_values_and_owes_them():
    world = MeasuredWorld()
    await regions(world, PRODUCTION | EMERGENCIES | WATCH, target={"clusters": ["eu", "us"]})
    await world.emergency("fix", await world.release("1.0.0"))
    await world.promote("payments-1.0.0", "production")
    await world.settle()
    world.prometheus.report()
    await world.approve("fix")
    await world.settle()
    await world.advance(minutes=31)
    assert versions(world) == {"eu": "1.0.0", "us": "1.0.0"}
    change = await world.status("ChangeRequest", "fix")
    assert "eu was not watched" in str(change["debts"])
    assert change["usedBy"][0].get("unwatched"), "so that it cannot close as Successful"


async def test_deleting_the_aborted_promotion_does_not_skip_the_pause():
    world = MeasuredWorld()
    await regions(world)
    promotion = await approved(world)
    await world.edit("Promotion", promotion, abort=True)
    await world.settle()
    await world.delete("Promotion", promotion)
    await world.promote("payments-1.0.0", "production", name="again")
    await world.settle()
    await world.advance(minutes=119)
    assert "us" not in versions(world)
    await world.minutes(2)
    assert await world.phase("again") == "Succeeded"
