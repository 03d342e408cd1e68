"""What follows from a watch period: the records of the change and the release, and the automatic rollback."""

from datetime import timedelta

import pytest

from lockflight.ports.errors import RefusedError
from lockflight.workflow.runtime.keys import Key
from tests.workflow.played_once import played_once
from tests.workflow.promotions.test_metrics import WATCH, MeasuredWorld, verified
from tests.workflow.test_standard import CONTROLLED, entry, standard
from tests.workflow.test_standard import stack as catalog


@pytest.fixture
def world():
    return MeasuredWorld()


@played_once
async def patched(world, **rules):
    """1.0.1 is deployed over 1.0.0 under the standard change std-1.0.1."""
    await catalog(world)
    await world.edit("Environment", "production", **rules)
    return await standard(world, "1.0.1")


async def roll_back_under_another_change(world, version):
    await world.minutes(1)
    await world.change("undo", f"payments-{version}", "HelmRollback")
    await world.settle()
    await world.approve("undo")
    await world.promote(
        f"payments-{version}", "production", name="back", action="Rollback", changeRequestRef={"name": "undo"}
    )
    await world.settle()
    assert await world.running("production") == {"app": version}


async def recorded(world, *deleted):
    """Two days later: the phase and the message of the standard change, and its outcome in the catalog."""
    for promotion in deleted:
        await world.delete("Promotion", promotion)
    await world.advance(days=2)
    message = (await world.condition("ChangeRequest", "std-1.0.1", "Approved"))["message"]
    phase = (await world.status("ChangeRequest", "std-1.0.1"))["phase"]
    return phase, message.partition(";")[0], (await entry(world))["uses"][0]["outcome"]


# Standard changes


async def test_a_healthy_standard_change_is_a_success_once_it_has_been_watched(world):
    promotion = await patched(world, **WATCH)
    assert (await entry(world))["uses"][0]["outcome"] == "Running"
    await world.advance(minutes=30)
    assert await recorded(world, promotion) == ("Closed", "the standard change succeeded", "Succeeded")


async def test_a_standard_change_that_could_not_be_watched_is_neither_a_success_nor_a_failure(world):
    promotion = await patched(world, **WATCH)
    world.prometheus.report()
    await world.advance(minutes=31)
    assert await recorded(world, promotion) == ("Review", "the watch period in production has no result", "Unknown")
    assert (await entry(world))["ready"]["status"] == "True"


@pytest.mark.parametrize(("is_blind", "phase"), [(False, "Closed"), (True, "Review")])
async def test_a_later_promotion_does_not_hide_that_a_release_was_not_watched(world, is_blind, phase):
    await patched(world, watch={**WATCH["watch"], "duration": "2h"})
    if is_blind:
        world.prometheus.go_down()
    await world.minutes(1)
    await world.advance(minutes=31)
    await standard(world, "1.0.2")
    assert (await recorded(world))[0] == phase


@pytest.mark.parametrize("rules", [{}, WATCH, verified(count=10)], ids=["verified", "watched", "being verified"])
async def test_a_rollback_under_another_change_is_a_failure_of_the_standard_change(world, rules):
    promotion = await patched(world, **rules)
    await roll_back_under_another_change(world, "1.0.0")
    await world.minutes(1)
    _, _, outcome = await recorded(world, promotion, "back")
    assert outcome == "Failed"
    assert (await world.status("ChangeRequest", "std-1.0.1"))["phase"] != "Closed"
    assert (await world.uses("std-1.0.1"))[0]["rolledBackBy"] == "back"


async def test_a_rollback_of_a_later_release_is_no_failure_of_the_standard_change(world):
    await patched(world)
    await world.minutes(1)
    await standard(world, "1.0.2")
    await roll_back_under_another_change(world, "1.0.1")
    assert await recorded(world) == ("Closed", "the standard change succeeded", "Succeeded")


async def test_a_rollback_counts_even_if_the_promotion_was_deleted_before(world):
    await world.delete("Promotion", await patched(world))
    await roll_back_under_another_change(world, "1.0.0")
    assert await recorded(world) == ("Review", "promotion back was started to roll it back in production", "Failed")


async def test_a_standard_change_whose_sign_off_was_rejected_has_failed(world):
    promotion = await patched(world, exit={"signOffs": [{"role": "business"}]})
    await world.sign_off(promotion, "bea", decision="Rejected")
    await world.settle()
    assert await recorded(world, promotion) == ("Review", "its sign-off in production was rejected", "Failed")


async def test_a_standard_change_that_needed_a_second_attempt_needs_a_review(world):
    control = CONTROLLED["changeControl"]
    control = control | {"standard": control["standard"] | {"suspendAfterFailures": 2}}
    await patched(world, changeControl=control, **verified(count=1))
    world.prometheus.report(0.2)
    await world.minutes(1)
    world.prometheus.report(0)
    await world.promote("payments-1.0.1", "production", name="again")
    await world.settle()
    await world.minutes(1)
    assert await world.phase("again") == "Succeeded"
    assert await recorded(world) == ("Review", "an attempt did not succeed in production", "Failed")


# Deleted promotions


@pytest.mark.parametrize("first", [Key("Release", "payments", "payments-1.1.0"), None], ids=["release", "change"])
async def test_a_promotion_is_in_use_until_its_release_and_its_change_have_the_failure(world, first):
    promotion = await world.upgrade("production", WATCH, strategy="Manual")
    world.prometheus.report(0.2)
    world.clock.advance(timedelta(minutes=1))
    own = Key("Promotion", "payments", promotion)
    for key in (own, first or Key("ChangeRequest", "payments", "chg-1.1.0"), own):
        await world.process.process_key(key)
        assert (await world.status("Promotion", promotion))["inUse"]
    await world.restart()
    assert not (await world.status("Promotion", promotion))["inUse"]
    assert "unhealthy" in (await world.status("Release", "payments-1.1.0"))["environments"][0]
    assert (await world.uses("chg-1.1.0"))[0]["unhealthy"]


@pytest.mark.parametrize("deleted", [("Release", "payments-1.1.0"), ("Environment", "integration")])
async def test_a_promotion_does_not_wait_for_what_was_deleted(world, deleted):
    promotion = await world.upgrade("integration", WATCH)
    await world.delete(*deleted)
    world.prometheus.report(0.2)
    await world.minutes(1)
    status = await world.status("Promotion", promotion)
    assert (status["watch"]["state"], status["inUse"]) == ("Failed", False)


@pytest.mark.parametrize("deleted", [["1.1.0"], ["1.0.0", "1.1.0"]])
async def test_the_previous_release_is_known_without_its_promotion(world, deleted):
    await world.upgrade("integration", {})
    for version in deleted:
        await world.delete("Promotion", f"payments-{version}-integration")
    world.prometheus.report(0.1, matching=r"1\\.1\\.0")
    await world.advance(hours=1)
    check = WATCH["watch"]["metrics"][0] | {"threshold": {"max": 1, "relative": {"maxIncreasePercent": 20}}}
    await world.edit("Environment", "integration", watch={"duration": "30m", "metrics": [check]})
    promotion = await world.deploy("1.2.0")
    world.prometheus.report(0.13, matching=r"1\\.2\\.0")
    await world.minutes(1)
    assert "(0.1 before the deployment)" in (await world.watched(promotion))["message"]
    assert await world.running("integration") == {"app": "1.1.0"}


# The automatic rollback


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_no_automatic_rollback_returns_to_a_release_that_was_unhealthy_itself(world, is_deleted):
    unhealthy = await world.upgrade("production", WATCH, strategy="Manual")
    world.prometheus.report(0.2)
    await world.minutes(1)
    if is_deleted:
        await world.delete("Promotion", unhealthy)
    promotion = await world.deploy("1.2.0", "production")
    await world.minutes(1)
    assert await world.running("production") == {"app": "1.2.0"}
    message = (await world.watched(promotion))["message"]
    assert "release payments-1.1.0, which ran before, failed its own watch period" in message
    assert world.news()[-1].title.endswith("a person has to decide")


async def test_an_automatic_rollback_that_had_to_wait_does_not_undo_the_fix(world):
    promotion = await world.upgrade("integration", WATCH)
    await world.edit("Environment", "integration", hold={"reason": "incident"})
    world.prometheus.report(0.2, matching=r"1\\.1\\.0")
    await world.minutes(1)
    rollback, fix = (await world.watched(promotion))["rollback"], await world.deploy("1.2.0")
    await world.edit("Environment", "integration", hold=None)
    await world.watch()
    await world.process.process_key(Key("Promotion", "payments", fix))
    await world.minutes(1)
    assert (await world.phase(rollback), await world.running("integration")) == ("Rejected", {"app": "1.2.0"})
    assert await world.gate(rollback, "Concurrency") == "Overtaken"


async def test_a_rollback_that_cannot_be_created_is_left_to_people(world):
    promotion = await world.upgrade("integration", WATCH)
    world.cluster.refused["create", "Promotion"] = RefusedError("exceeded quota")
    world.prometheus.report(0.2)
    await world.minutes(1)
    await world.advance(hours=2)
    world.cluster.refused.clear()
    await world.minutes(1)
    assert await world.running("integration") == {"app": "1.1.0"}
    assert not (await world.status("Promotion", promotion))["inUse"]
    assert [item.title.rpartition(": ")[2] for item in world.news()] == ["rolling back", "a person has to decide"]


async def test_people_are_told_if_a_gate_denies_the_rollback(world):
    await world.upgrade("integration", WATCH)
    await world.delete("Promotion", "payments-1.0.0-integration")
    await world.edit("Environment", "integration", hold={"reason": "incident"})
    world.prometheus.report(0.2)
    await world.minutes(1)
    await world.delete("Release", "payments-1.0.0")
    await world.release("1.0.0")
    await world.settle()
    assert "has ended as Rejected (NeverVerifiedInEnvironment)" in world.news()[-1].details[0]
