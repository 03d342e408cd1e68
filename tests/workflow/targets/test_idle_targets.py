"""A target in which nothing happens is not read, and whatever happens there is found as early as before."""

from datetime import timedelta

import pytest

from lockflight.workflow.targets.drift.compare import compare_namespace
from tests.comparing import compare_targets
from tests.fakes.watches import FakeWatches
from tests.kubelets import Pod
from tests.workflow.targets.test_drift import DETECT, as_it_was, drift, scaled
from tests.workflow.test_health import Running
from tests.workflow.world import INTEGRATION, UAT

PLACES = {"integration": "payments-integration", "uat": "payments-uat"}


async def idle(rules=DETECT):
    world = Running()
    world.watches = FakeWatches(world.process.deps)
    await world.environment("integration", INTEGRATION | rules)
    await world.environment("uat", UAT | {"promotesFrom": ["integration"]} | rules)
    await world.soaking()
    world.pods = {each: Pod(world.clock.now() - timedelta(days=1)) for each in PLACES.values()}
    await world.minutes(12)
    assert await reads_in_a_minute(world) == 0
    return world


async def reads_in_a_minute(world):
    before = world.watches.count
    await world.minutes(1)
    return world.watches.count - before


async def drifted(world):
    return [name for name in PLACES if await drift(world, name)]


async def health(world):
    return {each["state"] for name in PLACES for each in await world.health(name)}


async def test_idle_targets_are_not_read_but_count_as_compared():
    world, counted = await idle(), []
    world.metrics.count = lambda name, **_: counted.append(name)

    assert [await reads_in_a_minute(world) for _ in range(6)] == [0] * 6
    assert counted.count("comparisons_total") == 6


@pytest.mark.parametrize("are_broken", [False, True])
async def test_drift_is_found_at_the_next_turn_and_so_is_its_end(are_broken):
    world = await idle()
    world.watches.are_broken, world.helm.mutate = are_broken, scaled()
    await world.minutes(1)
    assert await drifted(world) == [*PLACES]

    world.helm.mutate = as_it_was
    await world.minutes(1)
    assert await drifted(world) == []
    await world.minutes(6)
    assert bool(await reads_in_a_minute(world)) is are_broken


async def test_what_only_the_drift_check_reads_is_watched_after_a_pod_was_replaced():
    world = await idle()
    for hours in (2, 1):
        world.pods = {each: Pod(world.clock.now() - timedelta(hours=hours)) for each in PLACES.values()}
        await world.minutes(1)

    assert await finds_a_change_that_only_helm_shows(world)


async def test_the_drift_check_of_an_overlapping_comparison_makes_no_target_idle():
    world = await idle()
    deps, read = world.process.deps, world.cluster.live
    world.pods = {each: Pod(world.clock.now() - timedelta(hours=1)) for each in PLACES.values()}

    async def overtaken(*arguments, **options):
        world.cluster.live = read
        await compare_targets(deps)
        return await read(*arguments, **options)

    world.cluster.live = overtaken
    await world.minutes(1)

    assert await finds_a_change_that_only_helm_shows(world)


async def finds_a_change_that_only_helm_shows(world):
    world.cluster.lives = {each: world.cluster.lives(each) for each in PLACES.values()}.get
    for each in PLACES.values():
        world.helm.upgrade_by_hand(each, "payments-app", replicaCount=7)
    await world.minutes(5)
    return await drifted(world) == [*PLACES]


async def test_the_end_of_emergency_access_trusts_no_watch():
    world = await idle({})
    before = world.watches.count

    await compare_namespace(world.process.deps, world.cluster.namespaces["payments-uat"])

    assert world.watches.count > before


@pytest.mark.parametrize("rules", [{}, DETECT])
async def test_crashes_are_found_and_end_with_time_alone(rules):
    world = await idle(rules)
    for each in PLACES.values():
        world.crash([60] * 4, each)

    await world.minutes(6)
    assert await health(world) == {"Crashing"}
    await world.minutes(20)
    assert await health(world) == {"Healthy"}


async def test_new_rules_apply_to_unchanged_objects():
    world = await idle({"drift": {"mode": "Detect", "ignore": ["/spec/replicas"]}})
    world.helm.mutate = scaled(0)
    await world.minutes(12)
    assert (await drifted(world), await reads_in_a_minute(world)) == ([], 0)

    await world.edit("Environment", "integration", drift={"mode": "Detect", "ignore": []})
    await world.minutes(1)

    assert await drifted(world) == ["integration"]
