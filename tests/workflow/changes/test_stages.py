"""The stages of an execution, and who need not wait for them."""

import asyncio

import pytest

from lockflight.api.promotion import Promotion, PromotionStatus
from lockflight.workflow.promotions.execute import Stage, stage_of
from lockflight.workflow.runtime.keys import Key
from tests.canaries import at_step
from tests.waiting import until
from tests.workflow.promotions.test_canaries import NEW, OLD, Canary
from tests.workflow.promotions.test_metrics import WATCH, MeasuredWorld, verified
from tests.workflow.world import FakeWorld

EXECUTION = {"holder": "operator", "fencing": 1, "startedAt": "2026-12-01T09:00:00Z"}
REMOVAL = {"digest": "sha256:" + "a" * 64, "namespace": "x", "removes": [{"helmRelease": "app", "revision": 1}]}


def canary_of(state):
    return {
        "components": [{"name": "app", "helmRelease": "app", "state": state}],
        "canaries": [{"name": "Rollout/web", "component": "app", "state": "Pending", "role": "canary"}],
    }


@pytest.mark.parametrize(
    ("status", "stage"),
    [
        ({}, Stage.APPLYING),
        ({"plan": REMOVAL}, Stage.REMOVING),
        (canary_of("Pending"), Stage.APPLYING),
        (canary_of("Deployed"), Stage.FOLLOWING_CANARIES),
        (canary_of("Deployed") | {"execution": EXECUTION | {"remediation": "Hold"}}, Stage.BACKING_OUT),
        ({"phase": "Verifying", "verification": [{"name": "smoke", "state": "Running"}]}, Stage.TESTING),
        ({"phase": "Verifying", "verification": [{"name": "pen", "state": "Pending", "role": "qa"}]}, Stage.TESTING),
        ({"phase": "Verifying", "verification": [{"name": "pen", "state": "Failed", "role": "qa"}]}, Stage.REPORTED),
    ],
)
def test_the_status_alone_says_where_an_execution_is(status, stage):
    assert stage_of(PromotionStatus.model_validate({"phase": "Deploying", "execution": EXECUTION, **status})) is stage


async def test_a_promotion_that_is_measured_is_in_that_stage():
    world = MeasuredWorld()
    promotion = await world.upgrade("integration", verified())
    assert stage_of(Promotion.model_validate(await world.raw("Promotion", promotion)).status) is Stage.MEASURING


async def test_a_canary_holds_no_worker_and_is_not_planned_again_for_each_look(fake: FakeWorld):
    canary = Canary(fake)
    await canary.begin()
    assert fake.task.done()
    await fake.edit("Environment", "production", values={"replicas": 3})
    await canary.wait()
    canary.status = {}
    await canary.wait()
    assert await fake.phase(canary.promotion) == "Succeeded"
    assert ([call for call, _ in fake.helm.calls].count("upgrade"), fake.process.deps.executions.uids) == (2, ())


@pytest.mark.parametrize("is_approved", [False, True])
async def test_only_an_approved_emergency_ends_a_paused_canary(fake: FakeWorld, is_approved):
    canary = Canary(fake)
    canary.status = at_step(3)
    await canary.begin()
    fix = await fake.release("1.1.1", values={"app": {"image": OLD}})
    await fake.emergency("fix", fix, "HelmRollback")
    await fake.promote(fix, "production")
    await canary.wait()
    if is_approved:
        await fake.approve("fix")
    await canary.wait()
    await canary.wait()
    canary.status = at_step(0, abort=True, abortedAt="2026-12-01T09:01:01Z") if is_approved else canary.status
    await canary.wait()
    await canary.wait()
    expected = ("Superseded", {"app": "1.1.1"}) if is_approved else ("Deploying", {"app": "1.1.0"})
    assert (await fake.phase(canary.promotion), await fake.running("production")) == expected


async def test_a_rollback_does_not_queue_behind_a_release_that_waits_for_the_end_of_a_freeze():
    world = MeasuredWorld()
    await world.upgrade("production", WATCH)
    await world.freeze()
    await world.deploy("1.2.0", "production")
    world.prometheus.report(0.2)
    await world.minutes(2)
    assert await world.running("production") == {"app": "1.0.0"}


async def test_a_rollback_does_not_wait_for_the_job_that_tests_what_it_replaces():
    world, started = MeasuredWorld(), asyncio.Event()
    await world.upgrade("integration", {})
    job = {"template": {"spec": {"containers": [{"name": "load", "image": NEW}]}}, "timeout": "1h"}
    await world.edit("Environment", "integration", exit={"verification": [{"name": "load", "job": job}]})
    finish_job = world.cluster.job_result

    async def never_ending(*_):
        world.cluster.job_result = finish_job
        started.set()
        await asyncio.Event().wait()

    world.cluster.job_result = never_ending
    tested = await world.promote(await world.release("1.2.0"), "integration")
    operator = asyncio.ensure_future(world.settle())
    await until(started.is_set)
    await world.promote("payments-1.1.0", "integration", name="back", action="Rollback")
    await world.watch()
    await world.process.process_key(Key("Promotion", "payments", "back"))
    await operator
    await world.minutes(1)
    assert (await world.phase(tested), await world.phase("back")) == ("Superseded", "Succeeded")
    assert (await world.status("Promotion", tested))["verification"][0]["state"] == "Canceled"
