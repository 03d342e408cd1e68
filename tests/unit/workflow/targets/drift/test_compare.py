"""The comparison after an apply, and the regular one: what it reports, and what it leaves out."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from lockflight.ports.errors import ConflictError, UnreachableError
from lockflight.workflow.runtime.keys import key_of
from lockflight.workflow.targets.drift.compare import (
    _write_condition,
    compare_applied,
    compare_namespace,
    compare_soon,
    compare_what_runs,
    keep_comparing,
)
from tests.comparing import compare_targets
from tests.unit.operations.train.trains import cases, edited
from tests.unit.policy import builders
from tests.unit.policy.builders import ROOT
from tests.unit.workflow.targets.drift.scene import (
    API,
    DETECT,
    MINUTE,
    RECORD,
    REGIONS,
    SECOND,
    WEB,
    Scene,
    config,
    record,
    workload,
)

EVIL = workload("evil")["spec"]
MATCH = "LiveObjectsMatch"
OFF = {"tier": "UAT", "drift": {"mode": "Off"}}


def swap(scene, namespace=API):
    scene.edit(workload(), namespace, spec=EVIL)


@cases(
    ("event", "has_applied", "phrase"),
    {
        "it is as applied": (lambda _: None, True, None),
        "it has another image": (swap, True, "app:evil"),
        "what it has just applied needs no record": (lambda s: s.helm.records.clear(), True, None),
        "after a restart, Helm's record counts": (swap, False, "app:evil"),
        "of that, only what affects pods": (lambda s: s.live[API].popitem(), False, None),
        "a missing record fails it": (lambda s: s.helm.records.clear(), False, "missing or unreadable: api-app 1"),
    },
)
async def test_the_comparison_after_an_apply(event, has_applied, phrase):
    scene = Scene(applications=())
    promotion = scene.deploy("api-1.0.0", workload(), config(kind="Service"))
    event(scene)
    run = SimpleNamespace(deps=scene.deps, promotion=promotion, status=promotion.status, effective=scene.effective)
    vars(run).update(namespace=API, shown=str, applied={"app": [workload()]} if has_applied else {})
    failure = await compare_applied(run)
    assert (phrase in failure.message) if phrase else failure is None


@cases(
    ("metadata", "spec", "count"),
    {
        "another image": ({}, EVIL, 1),
        "another field": ({}, {"template": {"spec": {"hostNetwork": True}}}, 0),
        "a hook is no workload": ({"annotations": {"helm.sh/hook": "pre-install"}}, EVIL, 0),
    },
)
async def test_the_comparison_of_images(metadata, spec, count):
    scene, applied = Scene(), workload()
    applied["metadata"] |= metadata
    scene.edit(applied, metadata=metadata, spec=spec)
    assert len(await compare_what_runs(scene.deps, scene.effective, API, [applied, config()])) == count


@cases(
    ("versions", "image", "count"),
    {
        "an image that no plan has": (("1.0.0", "1.1.0"), "app:evil", 1),
        "that of the previous plan": (("1.0.0", "1.1.0"), builders.IMAGE, 0),
        "what ran before is unknown": (("1.1.0",), "app:evil", 0),
    },
)
async def test_older_pods_of_a_canary_may_only_run_known_images(versions, image, count):
    scene, labels = Scene(applications=(), **OFF), {"app": "api", "rollouts-pod-template-hash": "old"}
    rollout = workload(kind="Rollout", selector={"matchLabels": {"app": "api"}}) | {
        "apiVersion": "argoproj.io/v1alpha1"
    }
    for version in versions:
        scene.deploy(f"api-{version}", rollout, workload(name="other"))
    for name in ("old-1", "old-2"):
        spec = {"containers": [{"name": "app", "image": image}]}
        scene.cluster.pods.append({"kind": "Pod", "metadata": {"name": name, "labels": labels}, "spec": spec})
    await compare_targets(scene.deps)
    assert len(scene.deps.drift.differences(scene.environment.target_key("api"))) == count


async def test_a_result_is_not_written_over_a_newer_status():
    scene = Scene(**OFF)
    scene.cluster.put(scene.environment)
    with pytest.raises(ConflictError):
        await _write_condition(scene.deps, scene.environment, ["api differs"], ())


async def test_objects_are_compared_again_unless_all_of_them_have_a_version():
    scene = Scene(applications=(), **OFF)
    scene.deploy("api-1.0.0", workload(), workload(name="other"))
    scene.edit(workload(name="other"), metadata={"uid": "a", "resourceVersion": "1"})
    await compare_targets(scene.deps)
    swap(scene)
    await compare_targets(scene.deps)
    assert scene.findings == {RECORD: ["Deployment app"]}


@pytest.mark.parametrize("tier", ["Integration", "UAT", "Production"])
async def test_from_uat_on_a_difference_is_shown_and_recorded_once(tier):
    scene, is_recorded = Scene(applications=("api", "web"), tier=tier, **DETECT), tier != "Integration"
    await compare_targets(scene.deps)
    assert scene.condition(MATCH) == (("True", "Unchanged") if is_recorded else None)
    swap(scene)
    for _ in range(2):
        scene.clock.advance(10 * MINUTE)
        await compare_targets(scene.deps)
    assert scene.condition(MATCH) == (("False", "Changed") if is_recorded else None)
    assert scene.findings == ({RECORD: ["Deployment app"]} if is_recorded else {})
    assert scene.events.count(("Normal", "Changed")) == is_recorded
    assert len(scene.deps.metrics.of("comparisons_total")) == 6 * is_recorded


async def test_each_cluster_has_its_own_record():
    scene = Scene(applications=(), **REGIONS)
    for cluster in ("eu", "us"):
        scene.deploy("api-1.0.0", cluster=cluster)
    swap(scene, f"us/{API}")
    await compare_targets(scene.deps)
    assert list(scene.findings) == [f"{RECORD}.us"]


@cases(
    "event",
    {
        "it is being deployed": lambda s: s.start_deploying(),
        "a deployment starts while it is read": lambda s: s.before(s.cluster, "live", s.start_deploying),
        "its promotion was deleted": lambda s: s.delete(s.promotion),
        "Helm's record is unreadable": lambda s: s.helm.records.pop((API, "api-app", 1)),
    },
)
async def test_a_target_that_cannot_be_compared_gets_no_finding_loses_none_and_holds_up_no_other(event):
    scene = Scene(record({"object": "Job old"}), applications=("api", "web"), **OFF)
    swap(scene)
    swap(scene, WEB)
    event(scene)
    await compare_targets(scene.deps)
    assert scene.findings == {RECORD: ["Job old"], "unauthorized-production-web": ["Deployment app"]}
    assert scene.change().status.findings[0].settled is None
    assert scene.environment.status.health[-1].application == "web"


async def test_what_was_read_during_own_work_is_no_finding_although_that_work_has_ended_since():
    scene = Scene(applications=("api", "web"), **OFF)
    swap(scene)
    swap(scene, WEB)
    # The work begins while api is read, and ends while web is read.
    steps = [scene.start_deploying, lambda: scene.reservation.__exit__(None, None, None)]
    scene.before(scene.cluster, "live", lambda: steps.pop(0)(), times=2)
    await compare_targets(scene.deps)
    assert (steps, list(scene.findings)) == ([], ["unauthorized-production-web"])


async def test_a_finding_stays_open_while_only_the_drift_check_succeeds():
    scene = Scene(record({"object": "Pods of Deployment app"}), **DETECT)
    scene.cluster.refused["list", "Pod"] = UnreachableError("timeout")
    await compare_targets(scene.deps)
    assert scene.change().status.findings[0].settled is None
    scene.cluster.refused.clear()
    scene.deps.store.remove_namespace(API)
    await compare_targets(scene.deps)
    assert scene.change().status.findings[0].settled


@pytest.mark.parametrize("metadata", [{"uid": "a", "resourceVersion": "1"}, {"uid": "a"}, {}])
async def test_only_an_object_with_the_same_version_is_not_compared_again(metadata):
    scene = Scene(**OFF)
    scene.edit(workload(), metadata=metadata)
    await compare_targets(scene.deps)
    swap(scene)
    await compare_targets(scene.deps)
    assert bool(scene.findings) == ("resourceVersion" not in metadata)
    scene.edit(workload(), metadata={"uid": "a", "resourceVersion": "2"})
    for _ in range(2):
        await compare_targets(scene.deps)
        assert scene.condition(MATCH) == ("False", "Changed")


@pytest.mark.parametrize(("conflicts", "is_written"), [(1, True), (3, True), (4, False)])
async def test_a_conflict_repeats_the_write_but_not_the_reading(conflicts, is_written):
    scene = Scene(**OFF)
    swap(scene)
    scene.before(scene.cluster, "patch_status", lambda: scene.cluster.put(scene.environment), times=conflicts)
    await compare_targets(scene.deps)
    assert bool(scene.findings) == is_written
    assert scene.cluster.requests.count(("list", "Pod", API, "")) == 1


@pytest.mark.parametrize("is_watched", [True, False])
async def test_a_result_does_not_reach_a_new_environment_of_the_same_name(is_watched):
    def create_again():
        new = edited(scene.environment, "metadata", uid="new")
        scene.cluster.delete("Environment", "payments", "production")
        (scene.put if is_watched else scene.cluster.put)(new)

    scene = Scene(**OFF)
    swap(scene)
    scene.before(scene.cluster, "live", create_again)
    await compare_targets(scene.deps)
    assert (scene.findings, scene.cluster.raw("Environment", "payments", "production")["status"].get("health")) == (
        {},
        None,
    )


async def test_an_environment_that_is_deleted_meanwhile_is_no_error():
    async def gone(*_):
        return None

    scene = Scene(**OFF)
    scene.cluster.put(scene.environment)
    scene.before(scene.cluster, "live", lambda: scene.deps.store.remove(key_of(scene.environment)))
    scene.cluster.get = gone
    await compare_targets(scene.deps)
    assert scene.events == []


async def test_a_baseline_is_not_compared():
    scene = Scene()
    scene.put(edited(scene.environment, "metadata", namespace=ROOT, uid="baseline"))
    scene.put(edited(scene.environment, targets=()))
    await compare_targets(scene.deps)
    await compare_namespace(scene.deps, scene.namespace())
    await compare_namespace(scene.deps, replace(scene.namespace(), labels={}))
    assert (scene.cluster.requests, scene.events) == ([], [])


async def test_out_of_turn_only_that_namespace_is_checked_for_drift():
    scene = Scene(applications=("api", "web"), tier="Integration", **DETECT)
    await compare_targets(scene.deps)
    scene.scale()
    scene.scale(namespace=WEB)
    await compare_namespace(scene.deps, scene.namespace())
    assert [each.application for each in scene.environment.status.drift] == ["api"]


class Rounds:
    """The regular comparison of three environments. ``reads`` has the second and the environment of each."""

    def __init__(self, *, crowded=False):
        self.scene = scene = Scene(*(builders.environment(name, "Integration") for name in "abcd"), applications=())
        scene.deps.deployment_slots = SimpleNamespace(crowded=crowded)
        for name in "bcd":
            scene.deploy("api-1.0.0", to=name)
        self.second, self.reads = 0, []
        scene.cluster.lives = lambda namespace: self.reads.append((self.second, namespace[-1])) or {}

    async def __aenter__(self):
        self.task = asyncio.create_task(keep_comparing(self.scene.deps))
        await self.wait(0)
        return self

    async def __aexit__(self, *_):
        assert self.task.cancel()

    async def wait(self, *steps):
        """Returns the reads meanwhile."""
        self.reads.clear()
        for seconds in steps:
            self.second += seconds
            self.scene.clock.advance(seconds * SECOND)
            for _ in range(40):
                await asyncio.sleep(0)
        return self.reads


async def test_environments_take_turns_and_a_new_one_begins_the_next_round():
    async with Rounds() as rounds:
        assert await rounds.wait(19, 1, 10, 10) == [(20, "b"), (40, "c")]
        rounds.scene.deploy("api-1.0.0", to="a")
        rounds.scene.delete(builders.environment("d"))
        assert await rounds.wait(20, 20, 20, 20) == [(80, "a"), (100, "b"), (120, "c")]
        rounds.scene.delete(builders.environment("c"))
        assert await rounds.wait(20, 30) == [(140, "a"), (170, "b")]
        assert {namespace[-1] for _, namespace in rounds.scene.deps.comparisons.workloads} == set("ab")


async def test_turns_that_are_overdue_are_made_up_for_but_not_a_long_outage():
    async with Rounds() as rounds:
        assert await rounds.wait(45, 14, 1) == [(45, "b"), (45, "c"), (60, "d")]
        assert 3 <= len(await rounds.wait(600)) < 9


async def test_while_deployments_queue_up_a_round_takes_two_minutes():
    async with Rounds(crowded=True) as rounds:
        assert await rounds.wait(20, 20, 20, 20) == [(40, "b"), (80, "c")]
        assert await rounds.wait(70) == [(150, "d")]


async def test_a_request_is_served_at_once_and_a_clock_that_is_set_back_delays_no_turn():
    async with Rounds() as rounds:
        compare_soon(rounds.scene.deps, rounds.scene.namespace("api-d"))
        assert await rounds.wait(-3600, 20) == [(-3600, "d"), (-3580, "b")]
