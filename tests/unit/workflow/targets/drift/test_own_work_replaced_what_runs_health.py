"""What Lockflight has left in a target, whether that still runs, and whether it is healthy."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from lockflight.api.environment import Environment
from lockflight.api.promotion import Phase
from lockflight.api.running import RunningComponent
from lockflight.policy.plans.model import HelmStatus
from lockflight.policy.targets.access.grants import until_text
from lockflight.ports.errors import ConflictError, RefusedError, UnreachableError
from lockflight.workflow.runtime.keys import key_of
from lockflight.workflow.targets.drift.own_work import read_expected, work_stamp
from lockflight.workflow.targets.drift.replaced import find_replacement
from lockflight.workflow.targets.drift.what_runs import describe_what_runs, with_live_versions
from lockflight.workflow.targets.health import check_health, check_health_before_start
from tests.unit.operations.train.trains import build, cases, edited
from tests.unit.policy import builders
from tests.unit.policy.builders import NOW, hours
from tests.unit.workflow.targets.drift.scene import API, REGIONS, Scene, config, workload

APP = {"name": "app", "helmRelease": "api-app", "state": "Applying"}
BEGUN = [APP | {"made": [2]}]
NOT_BEGUN = [APP | {"state": "Pending"}]
HOOK = config("hook", annotations={"helm.sh/hook": "pre-install"})


def started(scene, phase=Phase.DEPLOYING, action="Deploy", release="api-2.0.0", **status):
    made = builders.promotion("next", release_name=release, phase=phase, started=NOW, action=action)
    plan = made.status.plan.with_fields(namespace=API)
    scene.put(*[build(release)] * (action == "Deploy"), edited(made, application="api", plan=plan, **status))


def steps(*states):
    return [{"name": f"step{number}", "state": state, "role": "dba"} for number, state in enumerate(states)]


@cases(
    ("event", "stamp"),
    {
        "a promotion waits": (lambda s: s.put(build(), builders.promotion(release_name="api-2.0.0")), "same"),
        "a promotion has changed nothing yet": (lambda s: started(s, components=NOT_BEGUN), "same"),
        "the target is reserved": (lambda s: s.start_deploying(), None),
        "status lags behind a deployment": (lambda s: s.deploy("api-2.0.0"), None),
        "a deployment was interrupted": (lambda s: started(s, components=BEGUN), None),
        "so was a replacement": (lambda s: started(s, components=[APP | {"replaced": ["Job/a"]}]), None),
        "it was interrupted after a step": (lambda s: started(s, components=BEGUN, steps=steps("Pending")), None),
        "it waits for a step": (lambda s: started(s, components=BEGUN, steps=steps("Authorized", "Pending")), "other"),
        "a deployment has failed": (lambda s: started(s, Phase.ROLLED_BACK, components=BEGUN), "other"),
        "it has no phase": (lambda s: started(s, None, components=BEGUN), "other"),
        "a removal was interrupted": (lambda s: started(s, action="Remove", release="api-1.0.0"), None),
        "a removal has failed": (lambda s: started(s, Phase.FAILED, "Remove", "api-1.0.0"), None),
    },
)
def test_the_stamp_of_a_target_shows_work_of_lockflight(event, stamp):
    scene = Scene(applications=("api", "web"))
    target, before = scene.target, work_stamp(scene.deps, scene.environment, scene.target)
    event(scene)
    after = work_stamp(scene.deps, scene.environment, target)
    assert {before: "same", None: None}.get(after, "other") == stamp


def fail(scene, *objects, **fields):
    scene.deploy("api-2.0.0", *objects, phase=Phase.FAILED, **fields)


def by_hand(scene, image="manual", status=HelmStatus.DEPLOYED, name="api-app", **more):
    scene.helm.add(API, name, image and [workload(image)], status, **more)


def set_component(scene, **fields):
    scene.put(edited(scene.promotion, components=[{**dict(scene.promotion.status.components[0]), **fields}]))


def failed_first(scene):
    """The promotion that counts has failed in Helm, and only named the revision beforehand."""
    scene.helm.history[API, "api-app"][-1] = replace(scene.helm.history[API, "api-app"][-1], status=HelmStatus.FAILED)
    set_component(scene, state="Failed", revision=0)


@cases(
    ("event", "expected"),
    {
        "the deployment": (lambda _: None, {"app": ["1.0.0"]}),
        "a failure may have applied its own": (fail, {"app": ["1.0.0", "2.0.0"]}),
        "a revision by hand is none of it": (lambda s: (fail(s), by_hand(s)), {"app": ["1.0.0", "2.0.0"]}),
        "what a failure began to replace": (lambda s: fail(s, replaced=["Deployment/app"]), {}),
        "a new component has taken it": (lambda s: fail(s, component="new"), {"app": ["1.0.0", "2.0.0"]}),
        "its other objects do not count": (lambda s: fail(s, workload(name="b"), component="new"), {"app": ["1.0.0"]}),
        "nor do its revisions by hand": (
            lambda s: (fail(s, workload(name="b"), component="new"), by_hand(s, name="api-new")),
            {"app": ["1.0.0"]},
        ),
        "its own revision has failed": (failed_first, {"app?": ["1.0.0"]}),
        "Helm lists no revision": (lambda s: (fail(s), s.helm.history.clear()), {"app": ["1.0.0"]}),
        "a component that was never applied": (lambda s: set_component(s, state="Pending", revision=0, made=()), {}),
    },
)
async def test_what_is_expected_in_a_target(event, expected):
    scene = Scene(applications=())
    scene.deploy("api-0.9.0", workload("0.9.0"), HOOK)
    uid = scene.deploy("api-1.0.0", workload(), config(kind="Service")).metadata.uid
    target = scene.target
    event(scene)
    objects = await read_expected(scene.deps, scene.environment, target, scene.deps.store.promotion(uid))
    images = [
        [each["spec"]["template"]["spec"]["containers"][0]["image"][4:] for each in obj.manifests] for obj in objects
    ]
    names = [obj.manifests[0]["metadata"]["name"] + "?" * obj.may_be_missing for obj in objects]
    assert dict(zip(names, map(sorted, images), strict=True)) == expected


async def test_a_hook_may_be_missing_but_the_record_of_a_revision_may_not():
    scene = Scene(applications=())
    promotion = scene.deploy("api-1.0.0", workload(), HOOK)
    objects = await read_expected(scene.deps, scene.environment, scene.target, promotion)
    assert [(len(each.manifests), each.may_be_missing) for each in objects] == [(1, False), (1, True)]
    scene.helm.records.clear()
    with pytest.raises(RefusedError, match="missing or unreadable: api-app 1"):
        await read_expected(scene.deps, scene.environment, scene.target, promotion)


GONE, FOREIGN = (
    "revision 2 of Helm release api-app no longer runs",
    "revision 3 of Helm release api-app was not created",
)


def relabel(scene, **fields):
    scene.helm.history[API, "api-app"][1] = replace(scene.helm.history[API, "api-app"][1], **fields)


@cases(
    ("event", "phrase"),
    {
        "nothing has happened": (lambda _: None, None),
        "it was scaled": (lambda s: s.scale(), None),
        "a hook has another image": (lambda s: s.edit(workload("other", "hook")), None),
        "it has another image": (lambda s: s.edit(workload(), spec=workload("evil")["spec"]), "app:evil"),
        "the same was applied again by hand": (lambda s: s.helm.add(API, "api-app", s.applied), None),
        "with other values": (lambda s: s.helm.add(API, "api-app", s.applied, values={"a": 1}), FOREIGN),
        "something else was applied by hand": (by_hand, FOREIGN),
        "that has failed": (lambda s: by_hand(s, status=HelmStatus.FAILED), FOREIGN),
        "that is unreadable": (lambda s: by_hand(s, None), FOREIGN),
        "another component was changed by hand": (lambda s: [by_hand(s, name="api-other") for _ in range(3)], None),
        "a later promotion has failed": (fail, None),
        "a later promotion runs": (lambda s: s.deploy("api-2.0.0"), GONE),
        "it was uninstalled": (lambda s: s.helm.history.clear(), GONE),
        "its revision is unreadable": (lambda s: s.helm.records.clear(), GONE),
        "its revision has failed since": (lambda s: relabel(s, status=HelmStatus.FAILED), GONE),
        "its revision is somebody else's": (lambda s: relabel(s, promotion_uid=""), GONE),
        "its revision was pruned": (lambda s: (s.deploy("api-2.0.0"), s.helm.history[API, "api-app"].pop(1)), GONE),
    },
)
async def test_whether_a_release_was_replaced(event, phrase):
    scene = Scene(applications=())
    by_hand(scene)
    scene.applied = workload(), workload(name="hook") | {"metadata": HOOK["metadata"]}
    promotion = scene.deploy("api-1.0.0", *scene.applied)
    event(scene)
    found = await find_replacement(scene.deps, promotion, scene.environment, scene.effective, [""])
    assert (phrase in found) if phrase else found is None


async def test_what_was_not_deployed_cannot_have_been_replaced():
    scene = Scene(applications=())
    failed = scene.deploy("api-1.0.0", phase=Phase.FAILED)
    without_plan, without_pods = edited(scene.deploy("api-1.1.0"), plan=None), scene.deploy("api-1.2.0", config())
    for promotion in (failed, without_plan, without_pods):
        assert await find_replacement(scene.deps, promotion, scene.environment, scene.effective, [""]) is None
    assert scene.cluster.requests == []


def halfway(scene):
    """As much of a Run as these functions read."""
    names = [SimpleNamespace(helm_release=name) for name in ("api-app", "api-new")]
    history = SimpleNamespace(in_place=lambda name: scene.helm.history[API, name])
    status = SimpleNamespace(components=names[:1], left=names[1:])
    return SimpleNamespace(deps=scene.deps, namespace=API, target_history=history, status=status)


def apply_new(scene):
    scene.edit(workload(), spec=workload("2.0.0")["spec"])


@cases(
    ("event", "text", "versions"),
    {
        "it has not begun": (lambda _: None, "1.0.0, api-new is not installed", None),
        "nothing was applied": (fail, "is incomplete (1.0.0 in Deployment app", None),
        "it was applied": (lambda s: (fail(s), apply_new(s)), "is incomplete (2.0.0 in Deployment app", ("2.0.0",)),
        "the old record is gone": (
            lambda s: (fail(s), s.helm.records.pop((API, "api-app", 1))),
            "(2.0.0 in",
            ("2.0.0",),
        ),
        "its objects may not be read": (
            lambda s: (fail(s), s.cluster.refused.update({("get", "Deployment"): RefusedError("forbidden")})),
            "is incomplete (1.0.0 or 2.0.0)",
            None,
        ),
        "a revision by hand": (
            lambda s: (by_hand(s, "2.0.0"), apply_new(s)),
            "at revision 2, which no promotion",
            None,
        ),
    },
)
async def test_what_runs_after_an_action_has_stopped(event, text, versions):
    scene = Scene(applications=())
    scene.deploy("api-1.0.0", workload(), HOOK)
    scene.cluster.refused["get", "ConfigMap"] = RefusedError("hooks are not read")
    event(scene)
    assert text in await describe_what_runs(halfway(scene))
    plan = scene.helm.history[API, "api-app"][0].plan
    component = RunningComponent.model_construct(helm_release="api-app", version="1.0.0", plan=plan)
    assert (await with_live_versions(halfway(scene), component)).live_versions == versions


READY = {"replicas": 1, "readyReplicas": 1, "availableReplicas": 1, "updatedReplicas": 1}


def healthy(**spec):
    scene = Scene(**spec)
    scene.edit(workload(), status=READY)
    return scene


async def health(scene, environment=None):
    environment = environment or scene.environment
    return [
        each.state
        for each in (await check_health(scene.deps, environment, environment.status.targets, {})).status.health or ()
    ]


def prune(scene, revisions=None):
    """The target keeps its row, also of a component that was uninstalled."""
    if revisions is None:
        revisions = [*scene.target.revisions, {"helmRelease": "api-old", "revision": 1}]
    scene.delete(scene.promotion)
    scene.put(edited(scene.environment, targets=[{**dict(scene.target), "revisions": revisions}]))


@cases(
    ("event", "state"),
    {
        "it runs": (lambda _: None, "Healthy"),
        "its workload was deleted": (lambda s: s.live.clear(), "Gone"),
        "its namespace is being deleted": (lambda s: s.namespace(terminating=True), "Gone"),
        "its namespace is gone": (lambda s: (s.deps.store.remove_namespace(API), s.cluster.namespaces.clear()), "Gone"),
        "its namespace was not listed yet": (lambda s: s.deps.store.remove_namespace(API), "Healthy"),
        "its namespace belongs to another stack": (lambda s: s.namespace(labels={}), "Unknown"),
        "it was uninstalled": (lambda s: (s.helm.history.clear(), s.helm.records.clear()), "Gone"),
        "its record is unreadable": (lambda s: s.helm.records.clear(), "Unknown"),
        "the cluster does not answer": (lambda s: s.cluster.problems.append(UnreachableError("timeout")), "Unknown"),
        "its promotion was deleted": (prune, "Healthy"),
        "so was its workload": (lambda s: (prune(s), s.live.clear()), "Gone"),
        "and its records are unreadable": (lambda s: (prune(s), s.helm.records.clear()), "Unknown"),
        "nothing names its revisions": (lambda s: prune(s, ()), "Healthy"),
        "it has no workloads": (lambda s: s.deploy("api-2.0.0", config()), "Healthy"),
        "it is being deployed": (lambda s: s.start_deploying(), None),
        "a deployment starts meanwhile": (lambda s: s.before(s.cluster, "live", s.start_deploying), None),
    },
)
async def test_the_health_of_a_target(event, state):
    scene = healthy()
    event(scene)
    assert await health(scene) == [state] * bool(state)
    await health(scene)
    assert scene.events == [("Warning", "WorkloadsGone")] * (state == "Gone")


async def test_the_health_in_a_cluster_that_is_not_connected_is_unknown():
    scene = Scene(applications=(), **REGIONS)
    scene.deploy("api-1.0.0", cluster="eu")
    assert await health(scene) == ["Unknown"]


async def test_a_check_neither_overwrites_a_later_one_nor_reaches_another_environment():
    scene = healthy()
    before = scene.environment
    scene.namespace(terminating=True)
    assert await health(scene) == ["Gone"]
    scene.namespace(terminating=False)
    assert await health(scene, before) == ["Gone"]
    scene.delete(before)
    scene.put(edited(before, "metadata", uid="new"))
    for _ in range(2):
        with pytest.raises(ConflictError):
            await health(scene, before)
        scene.deps.store.remove(key_of(before))


@cases(
    ("to", "given", "soak", "checked"),
    {
        "it relies on a soak": ("last", {}, "1h", ["first", "production"]),
        "crashes count even without a soak": ("last", {}, None, ["first", "production"]),
        "a rollback relies on none": ("last", {"action": "Rollback"}, "1h", []),
        "it has started": ("last", {"started": NOW}, "1h", []),
        "its release was deleted": ("last", {"release_name": "api-0.1.0"}, "1h", []),
        "another release soaks": ("last", {"release_name": "api-2.0.0"}, "1h", []),
        "it ends a soak": ("production", {"release_name": "api-2.0.0"}, "1h", ["production"]),
        "nothing soaks directly after it": ("first", {"release_name": "api-2.0.0"}, "1h", []),
    },
)
async def test_which_targets_are_checked_before_a_promotion_starts(to, given, soak, checked):
    before = builders.environment("first", "Integration", promotesFrom=[])
    after = builders.environment("last", promotesFrom=["production"], soak=soak)
    scene = Scene(before, after, build(), promotesFrom=["first"])
    for name in ("first", "last"):
        scene.deploy("api-1.0.0", to=name)
    promotion = builders.promotion(to=to, **{"release_name": "api-1.0.0", **given})
    await check_health_before_start(scene.deps, promotion, is_urgent=False)
    assert sorted(each.metadata.name for each in scene.deps.store.list(Environment) if each.status.health) == checked
    scene.cluster.requests.clear()
    await check_health_before_start(scene.deps, promotion, is_urgent=False)
    assert bool(scene.cluster.requests) == (len(checked) == 2)


async def test_an_emergency_without_a_soak_does_not_wait_for_a_check_upstream():
    scene = Scene(builders.environment("last", promotesFrom=["production"]))
    await check_health_before_start(scene.deps, builders.promotion(to="last", release_name="api-1.0.0"), is_urgent=True)
    assert not any(each.status.health for each in scene.deps.store.list(Environment))


async def test_environments_that_promote_from_each_other_are_checked_once():
    scene = Scene(builders.environment("last", promotesFrom=["production"], soak="1h"), promotesFrom=["last"])
    await check_health_before_start(
        scene.deps, builders.promotion(to="last", release_name="api-1.0.0"), is_urgent=False
    )
    assert scene.cluster.requests.count(("list", "Pod", API, "")) == 1


@pytest.mark.parametrize(("age", "is_refused"), [(0, False), (0, True), (12, False)])
async def test_events_are_read_for_a_new_pod_that_may_have_been_evicted_but_are_not_needed(age, is_refused):
    scene, database = Scene(applications=()), workload(kind="StatefulSet")
    scene.deploy("api-1.0.0", database)
    scene.edit(database, status=READY)
    owner = {"kind": "StatefulSet", "name": "app", "controller": True}
    created = until_text(NOW - hours(age))
    scene.cluster.pods = [{"metadata": {"name": "app-0", "creationTimestamp": created, "ownerReferences": [owner]}}]
    if is_refused:
        scene.cluster.refused["list", "Event"] = RefusedError("forbidden")
    assert await health(scene) == ["Healthy"]
    assert (("list", "Event", API, "") in scene.cluster.requests) == (age == 0)
