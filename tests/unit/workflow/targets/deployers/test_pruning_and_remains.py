"""What is deleted once a release is ready, after a failure, and in a removal."""

import pytest

from lockflight.api.removals import HookObject
from lockflight.policy.plans.data_objects import keys_digest
from lockflight.ports.errors import NotLeaderError, RefusedError
from lockflight.ports.helm import HelmOutcome
from lockflight.workflow.targets.deployers import pruning, remains
from tests.unit.workflow.targets.deployers.bench import (
    APP,
    ARGO,
    CLAIM,
    CRD,
    DATABASE,
    DB,
    GENERATED,
    KEEP,
    OLD,
    ROUTE,
    SECRET,
    SETTINGS,
    SPARED,
    STORE,
    TARGET,
    WEB,
    Bench,
    annotated,
    edited,
    hook,
    names,
    obj,
    ref,
)

MANAGED_BY = "app.kubernetes.io/managed-by"


def dropping(*objects, marks=SPARED, owner=APP, now=(), generated=None):
    """The running revision lacks ``objects``, which the one before had."""
    bench = Bench()
    bench.ran(APP, *objects, generated=generated)
    bench.ran(APP, *now)
    for each in objects:
        bench.put(annotated(each, marks), owner)
    return bench


FROM_FOLDER = edited(CRD, metadata={"labels": {"lockflight.dev/manifest-digest": "abc"}})
CLOUD_DATABASE = edited(DATABASE, metadata={"finalizers": ["db.example/clean-up"]})
PRUNED = {
    "a spared object": (SETTINGS, {}, (), "deleted"),
    "one that was not spared is somebody else's business": (SETTINGS, {"marks": {}}, (), "stays"),
    "one that asks to be kept": (SETTINGS, {"marks": KEEP}, (), "stays"),
    "one that another application has now": (SETTINGS, {"owner": "books-app"}, (), "stays"),
    "one that is a hook now": (SETTINGS, {"now": [hook(SETTINGS)]}, (), "stays"),
    "a claim": (CLAIM, {}, (), "kept"),
    "a claim that the release names": (CLAIM, {}, ["PersistentVolumeClaim/uploads"], "deleted"),
    "a custom resource": (DATABASE, {}, (), "deleted"),
    "one with a finalizer": (CLOUD_DATABASE, {}, (), "kept"),
    "one with a finalizer that the release names": (CLOUD_DATABASE, {}, ["Database/main"], "deleted"),
    "a route with a finalizer": (
        edited(CLOUD_DATABASE, apiVersion="gateway.networking.k8s.io/v1", kind="HTTPRoute"),
        {},
        (),
        "deleted",
    ),
    "a bucket with a finalizer": (
        edited(CLOUD_DATABASE, apiVersion="objectstorage.k8s.io/v1alpha1", kind="BucketClaim"),
        {},
        (),
        "kept",
    ),
    "a load balancer with a finalizer": (edited(CLOUD_DATABASE, apiVersion="v1", kind="Service"), {}, (), "deleted"),
    "a generated password": (SECRET, {"generated": GENERATED}, (), "kept"),
    "a CRD that the release names": (CRD, {}, ["CustomResourceDefinition/databases.db.example"], "deleted"),
    "a CRD that moved to the folder crds": (
        FROM_FOLDER,
        {},
        ["CustomResourceDefinition/databases.db.example"],
        "stays",
    ),
    "another kind with the label of that folder": (edited(FROM_FOLDER, kind="Service"), {}, (), "deleted"),
}


@pytest.mark.parametrize(("dropped", "given", "may_delete", "expected"), PRUNED.values(), ids=PRUNED)
async def test_what_is_pruned(dropped, given, may_delete, expected):
    bench = dropping(dropped, **given)
    kept = await pruning.prune(bench.planned_run(*given.get("now", ())), may_delete)
    assert kept == [f"{dropped['kind']}/{ref(dropped).name}"] * (expected == "kept")
    assert bench.changes == [f"delete {ref(dropped).name}"] * (expected == "deleted")


async def test_a_release_that_drops_nothing_needs_no_request():
    bench = Bench()
    bench.ran(APP, WEB)
    assert await pruning.prune(bench.planned_run(WEB)) == []
    assert bench.helm.reads == 0


async def test_a_hook_of_an_earlier_revision_protects_nothing():
    bench = Bench()
    for objects in ([hook(SETTINGS)], [SETTINGS], []):
        bench.ran(APP, *objects)
    bench.put(annotated(SETTINGS, SPARED))
    await pruning.prune(bench.run())
    assert bench.changes == ["delete settings"]


async def test_without_its_release_a_promotion_prunes_only_its_own_components():
    bench = Bench()
    bench.ran(OLD, SETTINGS)
    bench.ran(OLD)
    bench.put(annotated(SETTINGS, SPARED), OLD)
    run = bench.run(release=None)
    assert pruning.own_helm_releases(run) == [APP, DB]
    await pruning.prune(run)
    assert not bench.changes
    assert not (await pruning.plan_transfer(run, APP, bench.job(), ())).transfer
    await pruning.uninstall_component(run, run.component(OLD), [])
    assert bench.changes == ["delete settings"]


async def test_workloads_are_deleted_before_what_they_use():
    bench = dropping(SETTINGS, obj("Deployment", "worker"), obj("Service", "api"))
    await pruning.prune(bench.run(release=None))
    assert bench.changes == ["delete worker", "delete settings", "delete api"]


ROLLOUT = {"apiVersion": "argoproj.io/v1alpha1", "kind": "Rollout", "metadata": {"name": "web"}}


@pytest.mark.parametrize(("remaining", "stays"), [(WEB, True), (ROLLOUT, True), (obj("Service", "web"), False)])
async def test_what_a_pod_of_a_remaining_workload_names_stays(remaining, stays):
    bench = dropping(SETTINGS, SECRET, now=[remaining])
    owners = [{"kind": "ReplicaSet", "name": "web-5d9"}]
    volumes = [{"configMap": {"name": "settings"}}]
    bench.cluster.put_pods({"metadata": {"ownerReferences": owners}, "spec": {"volumes": volumes}})
    await pruning.prune(bench.run())
    assert (bench.live(SETTINGS) is not None, bench.live(SECRET)) == (stays, None)


async def test_a_kind_that_the_deployer_may_not_read_holds_up_no_other():
    bench = dropping(SETTINGS, DATABASE)
    bench.refuse("get", "Database")
    await pruning.prune(bench.run())
    assert bench.changes == ["delete settings"]


@pytest.mark.parametrize("now", [[], [SETTINGS]], ids=["deletion", "edit"])
async def test_a_former_leader_changes_nothing(now):
    bench = dropping(SETTINGS, now=now)
    bench.lose_leadership()
    with pytest.raises(NotLeaderError):
        await pruning.settle(bench.run(), deletes=True)
    assert not bench.changes


@pytest.mark.parametrize("deletes", [True, False])
async def test_after_a_failure_data_is_never_deleted(deletes):
    bench = dropping(SETTINGS, CLAIM)
    assert await pruning.settle(bench.run(), deletes=deletes) == ["PersistentVolumeClaim/uploads"] * deletes
    assert bench.changes == ["delete settings"] * deletes


LEFT_BEHIND = edited(annotated(SETTINGS, KEEP), metadata={"labels": {MANAGED_BY: "nobody"}})
HELD = {
    "spared by the component that has it": ([APP], annotated(SETTINGS, SPARED), APP, APP),
    "marked for a component that never got it": ([DB], SETTINGS, APP, DB),
    "of two that have it, the owner keeps it": ([APP, DB], annotated(SETTINGS, SPARED), DB, DB),
    "left behind by an uninstallation that failed": ([APP], LEFT_BEHIND, APP, APP),
    "in order": ([APP], SETTINGS, APP, None),
    "kept by its chart": ([APP], annotated(SETTINGS, KEEP), APP, None),
    "with a label of its chart": ([APP], edited(SETTINGS, metadata={"labels": {MANAGED_BY: "x"}}), APP, None),
}


@pytest.mark.parametrize(("holders", "live", "owner", "expected"), HELD.values(), ids=HELD)
async def test_after_a_failure_an_object_returns_to_a_component_that_has_it(holders, live, owner, expected):
    bench = Bench()
    for name in holders:
        bench.ran(name, SETTINGS)
    bench.put(live, owner)
    await pruning.settle(bench.run(), deletes=False)
    assert bench.changes == ["patch settings"] * bool(expected)
    if expected:
        assert (bench.owner(SETTINGS), bench.live(SETTINGS)["metadata"]["labels"][MANAGED_BY]) == (expected, "Helm")
        assert "lockflight.dev/spared" not in bench.annotations(SETTINGS)


LEFTOVERS = {
    "spared": ({}, (), True),
    "not reached by the deployer": ({"marks": {}}, (), True),
    "kept by its chart": ({"marks": KEEP}, (), False),
    "of another application": ({"owner": "books-app"}, (), False),
    "a hook now": ({"now": [hook(SETTINGS)]}, (), False),
    "in the newest revision": ({"now": [SETTINGS]}, (), False),
    "planned for a component that was not reached": ({}, [SETTINGS], False),
}


@pytest.mark.parametrize(("given", "db", "is_left"), LEFTOVERS.values(), ids=LEFTOVERS)
async def test_what_a_failure_leaves_over(given, db, is_left):
    run = dropping(SETTINGS, **given).planned_run(db=db)
    assert await pruning.find_leftovers(run) == ["ConfigMap settings"] * is_left


async def test_leftovers_that_still_run_are_named_first():
    assert await pruning.find_leftovers(dropping(SETTINGS, WEB).run()) == ["Deployment web", "ConfigMap settings"]


async def uninstall(bench, may_delete=(), run=None):
    run, kept = run or bench.run(), []
    return await pruning.uninstall_component(run, run.component(APP), kept, may_delete), kept


@pytest.mark.parametrize("fails", [False, True])
async def test_an_uninstallation_leaves_data_for_a_later_release(fails):
    bench = Bench()
    bench.ran(APP, WEB, CLAIM, SECRET, generated=GENERATED)
    if fails:
        bench.helm.fail(APP)
    _, kept = await uninstall(bench)
    assert kept == ["PersistentVolumeClaim/uploads", "Secret/login"]
    assert SPARED.items() <= bench.annotations(CLAIM).items()
    assert bench.annotations(SECRET)["lockflight.dev/generated"] == "password"
    # Until Helm is done, it must not take the claim for its own.
    assert (MANAGED_BY in bench.live(CLAIM)["metadata"]["labels"]) is not fails
    assert (bench.helm.calls, bench.cluster.deleted) == ([("uninstall", APP)], [])


async def test_data_that_the_release_names_is_left_to_helm():
    bench = Bench()
    bench.ran(APP, SECRET, generated=GENERATED)
    _, kept = await uninstall(bench, ["Secret/login"])
    assert (kept, bench.changes, bench.helm.may_delete) == ([], [], ("Secret/login",))


@pytest.mark.parametrize(("marks", "is_deleted"), [({}, True), (SPARED, True), (KEEP, False)])
async def test_an_uninstallation_deletes_what_only_earlier_revisions_have(marks, is_deleted):
    bench = dropping(SETTINGS, marks=marks)
    await uninstall(bench)
    assert bench.changes == ["delete settings"] * is_deleted


async def test_an_uninstallation_leaves_what_other_components_have_or_had():
    bench = Bench()
    bench.ran(DB, ROUTE)
    bench.ran(DB, WEB)
    bench.ran(APP, WEB)
    bench.put(annotated(ROUTE, SPARED), DB)
    await uninstall(bench)
    assert (bench.changes, bench.owner(WEB)) == (["patch web"], DB)


@pytest.mark.parametrize("obstacle", ["tool", "claim"])
async def test_nothing_is_uninstalled_unless_the_tool_has_stopped_and_the_data_is_safe(obstacle):
    bench = Bench()
    bench.ran(APP, CLAIM, tool=ARGO)
    if obstacle == "tool":
        bench.tools.errors["patch"] = RefusedError("forbidden")
    else:
        bench.refuse("patch", "PersistentVolumeClaim")
    result, kept = await uninstall(bench)
    assert (result.outcome, kept, bench.helm.calls) == (HelmOutcome.FAILED, [], [])


@pytest.mark.parametrize(
    ("acts_on", "is_aborted", "expected"),
    [((TARGET, APP), True, "CANCELED"), ((TARGET, APP), False, "SUCCEEDED"), (None, True, "SUCCEEDED")],
    ids=["aborted removal", "removal", "back-out of an abort"],
)
async def test_an_abort_stops_a_removal_but_not_its_own_back_out(acts_on, is_aborted, expected):
    bench = Bench()
    bench.ran(APP, WEB)
    run = bench.run()
    run.running.helm_release = acts_on
    if is_aborted:
        run.running.aborted.set()
    assert (await uninstall(bench, run=run))[0].outcome is HelmOutcome[expected]


async def test_what_stays_of_a_component():
    bench = Bench()
    shared, given_away, unasked = (edited(CLAIM, metadata={"name": name}) for name in ("shared", "given", "unasked"))
    bench.ran(DB, shared, WEB)
    made = bench.ran(APP, CLAIM, shared, given_away, unasked, WEB, SETTINGS)
    bench.put(given_away, "books-app")
    assert names(await pruning.objects_kept_for_data(bench.run(), APP)) == ["unasked", "uploads"]
    asked = [ref(each) for each in (CLAIM, WEB, SETTINGS)]
    assert names(await pruning.objects_that_stay(bench.run(), made, asked)) == ["uploads", "web"]


async def test_a_removal_deletes_its_hooks_and_names_what_stays():
    bench = Bench(parts=["app"], action="Remove")
    bench.ran(APP, WEB, STORE, CLAIM, annotated(ROUTE, KEEP), hook(SETTINGS))
    bench.put(obj("PersistentVolumeClaim", "data-store-0"), "")
    found = await remains.find_remains(bench.run(), APP)
    assert [(each.name, each.keys_digest) for each in found.hooks] == [("settings", keys_digest(SETTINGS))]
    assert names(set(found.staying)) == ["data-store-0", "route", "uploads"]
    assert await remains.find_remains(bench.run(release=None), APP) == remains.Remains()


async def test_of_two_components_with_a_hook_the_last_one_deletes_it():
    bench = Bench(action="Remove")
    bench.ran(APP, hook(SETTINGS), hook(SECRET))
    bench.ran(DB, hook(SETTINGS))
    assert names((await remains.find_remains(bench.run(), APP)).hooks) == ["login"]


HOOK = HookObject(api_version="v1", kind="ConfigMap", name="settings", keys_digest=keys_digest(SETTINGS))
HOOKS = {
    "unchanged": (hook(SETTINGS), "deleted"),
    "gone": (hook(SECRET), "ignored"),
    "no longer a hook": (SETTINGS, "ignored"),
    "somebody has stored something in it": (edited(hook(SETTINGS), data={"backup": "x"}), "named"),
    "of the whole cluster": (edited(hook(SETTINGS), metadata={"namespace": ""}), "named"),
}


@pytest.mark.parametrize(("live", "expected"), HOOKS.values(), ids=HOOKS)
async def test_which_hook_is_deleted_after_the_uninstallation(live, expected):
    bench = Bench()
    bench.put(live, "")
    assert names(await remains.delete_hooks(bench.run(), [HOOK])) == ["settings"] * (expected == "named")
    assert bench.changes == ["delete settings"] * (expected == "deleted")


async def test_a_hook_is_only_deleted_with_the_right_and_the_leadership():
    bench = Bench()
    bench.put(hook(SETTINGS), "")
    bench.refuse("delete", "ConfigMap")
    assert names(await remains.delete_hooks(bench.run(), [HOOK])) == ["settings"]
    bench.lose_leadership()
    with pytest.raises(NotLeaderError):
        await remains.delete_hooks(bench.run(), [HOOK])


async def test_orphans_are_what_helm_itself_has_marked():
    bench = Bench()
    bench.put(WEB)
    bench.put(SETTINGS, DB)
    bench.put(obj("ReplicaSet", "web-5d9", metadata={"ownerReferences": [{"kind": "Deployment", "name": "web"}]}))
    assert names(await remains.find_orphans(bench.run(), APP)) == ["web"]


@pytest.mark.parametrize("is_recorded", [True, False])
async def test_a_revision_that_helm_has_lost_has_no_objects_to_prune(is_recorded):
    bench = dropping(SETTINGS)
    if not is_recorded:
        del bench.helm.records[APP, 1]
    await pruning.prune(bench.run())
    assert bench.changes == ["delete settings"] * is_recorded
