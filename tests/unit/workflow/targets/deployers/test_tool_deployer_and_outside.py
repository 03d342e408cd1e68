"""A deployment with Argo CD or Flux, and what Lockflight applies and deletes around the pin."""

from dataclasses import replace
from datetime import timedelta

import pytest

from lockflight.policy.plans.approved_objects import ApprovedObjects
from lockflight.policy.plans.model import HelmStatus, PlanProblem, short_digest
from lockflight.ports.deployer import Rollback
from lockflight.ports.errors import ConflictError, NotLeaderError, RefusedError, UnreachableError
from lockflight.ports.helm import ApplyOptions, HelmOutcome, HelmResult
from lockflight.ports.tools import ChartFacts, Preview
from lockflight.workflow.targets.deployers.pin import Transfer
from lockflight.workflow.targets.deployers.tool_deployer import ToolDeployer
from tests.unit.policy.builders import NOW, digest
from tests.unit.workflow.targets.deployers.bench import (
    APP,
    ARGO,
    CLAIM,
    CRD,
    DATABASE,
    DB,
    FAILED,
    FLUX,
    REPOSITORY,
    ROUTE,
    SECRET,
    SETTINGS,
    SPARED,
    STORE,
    TARGET,
    TIMEOUT,
    WEB,
    Bench,
    Pin,
    annotated,
    edited,
    hook,
    obj,
    ref,
)

PIN, UNPIN, KEY = f"pin {APP}", f"unpin {APP}", (APP, ARGO.type)
MIGRATE, NOTIFY = hook(obj("Job", "migrate")), hook(obj("Job", "notify"), "post-upgrade")
JOB, ONCE = obj("Job", "seed"), obj("Job", "once", spec={"ttlSecondsAfterFinished": 60})
HAS_FAILED = {"conditions": [{"type": "Failed", "status": "True"}]}
SUSPENDED = PlanProblem("ToolSuspended", "it is suspended")


def running(*objects, tool=ARGO):
    bench = Bench()
    bench.ran(APP, *objects, tool=tool)
    return bench


def deployer(bench, tool=ARGO, *, has_engine=True, **transfer):
    deps = replace(bench.deps, options=replace(bench.deps.options, helm_program=not has_engine))
    component = replace(bench.run().component(APP), transfer=Transfer(**transfer))
    return ToolDeployer(deps, component, replace(tool, repository=REPOSITORY))


async def apply(bench, *objects, **fields):
    return await deployer(bench).apply(replace(bench.job(*objects, **fields), timeout=timedelta(seconds=0.2)))


def newest(bench):
    return bench.helm.history(TARGET, APP)[-1].revision


async def test_everything_is_applied_in_the_order_of_helm_and_only_after_it_was_recorded():
    bench = running(tool=FLUX)

    async def record(status):
        bench.changes.append("intent")
        assert status.repository == REPOSITORY

    result = await deployer(bench).apply(bench.job(NOTIFY, ONCE, WEB, SECRET, MIGRATE), record)
    steps = [each for each in bench.changes if each != "apply"]
    before, after = ["pre-upgrade", UNPIN, "apply login"], ["apply once", "post-upgrade"]
    assert steps == ["intent", "push", "record", *before, PIN, *after, "end"]
    assert (result.outcome, result.revision) == (HelmOutcome.SUCCEEDED, 2)
    assert (newest(bench).status, newest(bench).artifact) == (HelmStatus.DEPLOYED, short_digest(bench.pinned()))


async def test_without_a_repository_the_one_of_the_tools_object_is_used():
    bench = running()
    intent = await ToolDeployer(bench.deps, bench.run().component(APP), ARGO).intent(bench.job(WEB))
    assert intent.repository == Pin.repository


EVENTS = {
    "an installation": ({"revision": 1}, ["pre-install"]),
    "an upgrade": ({}, ["pre-upgrade"]),
    "a rollback that renders its chart again": ({"keep_definitions": True}, ["pre-rollback"]),
    "a rollback": ({"hooks": True}, ["pre-rollback"]),
    "a rollback without hooks": ({"hooks": False}, []),
}


@pytest.mark.parametrize(("given", "events"), EVENTS.values(), ids=EVENTS)
async def test_which_hooks_run_and_that_a_rollback_repeats_no_job(given, events):
    objects = hook(MIGRATE, "pre-install,pre-upgrade,pre-rollback"), ONCE, SECRET
    bench = running(*objects)
    action = Rollback(bench.revisions[0], TIMEOUT, **given) if "hooks" in given else bench.job(*objects, **given)
    await deployer(bench).apply(action)
    assert [each.split()[0] for each in bench.tools.hooks] == events
    assert ("apply once" in bench.changes) is (events in (["pre-install"], ["pre-upgrade"]))
    assert "apply login" in bench.changes


@pytest.mark.parametrize(("failing", "note"), [("migrate", "nothing was pinned"), ("notify", "were applied and ready")])
async def test_a_failed_hook_fails_the_revision_and_says_how_far_it_got(failing, note):
    bench = running()
    bench.tools.failing_hooks.add(failing)
    result = await apply(bench, MIGRATE, WEB, NOTIFY)
    assert (result.outcome, newest(bench).status) == (HelmOutcome.FAILED, FAILED)
    assert (PIN in bench.changes) is (failing == "notify")
    assert (note in result.message, note in result.summary, "hooks failed" in result.summary) == (True, True, True)
    assert (failing in result.message, failing in result.summary) == (True, False)


async def test_an_aborted_hook_aborts_the_action_and_repeated_hooks_are_reported():
    bench = running()

    async def run_hooks(*_):
        return HelmResult(HelmOutcome.CANCELED, "canceled", repeated_hooks=("Job/migrate",))

    bench.tools.run_hooks = run_hooks
    result = await apply(bench, MIGRATE)
    assert (result.outcome, result.repeated_hooks) == (HelmOutcome.CANCELED, ("Job/migrate",))
    assert newest(bench).status is FAILED


@pytest.mark.parametrize("hooks", [[], [MIGRATE], [NOTIFY]], ids=["none", "pre", "post"])
async def test_only_a_revision_with_hooks_sits_out_an_outage(hooks):
    bench = running()
    bench.tools.errors["patch"] = UnreachableError("no answer")
    with pytest.raises(UnreachableError):
        await apply(bench, WEB, *hooks)
    assert (bench.deps.now() > NOW) is bool(hooks)


@pytest.mark.parametrize(("has_failed", "has_engine"), [(True, True), (False, True), (True, False)])
async def test_the_engine_stops_the_hooks_of_a_failed_revision(has_failed, has_engine):
    bench = running(MIGRATE)
    for objects in ([MIGRATE], [WEB]) if has_failed else ():
        bench.ran(APP, *objects, status=FAILED)
    await deployer(bench, has_engine=has_engine).apply(bench.job(WEB))
    assert ("stop-hooks" in bench.changes) is (has_failed and has_engine)


TRACKED = {"argocd.argoproj.io/tracking-id": "payments"}
DAMAGED = obj("Ingress", "route", spec={"text": "\x85"})


@pytest.mark.parametrize(
    ("manifest", "marks", "expected"),
    [
        (SECRET, {}, ["apply login", PIN]),
        (SECRET, TRACKED, [UNPIN, "apply login", PIN, "apply login"]),
        (DAMAGED, TRACKED, [UNPIN, "apply route", PIN, "apply route"]),
        (ONCE, TRACKED, [UNPIN, PIN, "apply once"]),
    ],
)
async def test_what_leaves_the_artifact_is_applied_so_that_the_tool_does_not_prune_it(manifest, marks, expected):
    bench = running(annotated(manifest, marks))
    await apply(bench, manifest)
    assert [each for each in bench.changes[2:-1] if each != "apply"] == expected


async def test_an_object_with_a_generated_name_is_never_looked_up():
    bench, nameless = running(), obj("Job", "", metadata={"generateName": "seed-"})
    bench.refuse("get", "Job")
    assert (await apply(bench, nameless)).outcome is HelmOutcome.SUCCEEDED


OWNERS = {
    "nobody's": ("", {}, False),
    "that of another Helm release": (DB, {}, False),
    "even if a failed revision has named it": (DB, {"in": FAILED}, False),
    "its own": (APP, {}, True),
    "that of the running revision": ("", {"in": HelmStatus.DEPLOYED}, True),
    "one that is handed over": (DB, {"taken": {ref(SECRET): DB}}, True),
}


@pytest.mark.parametrize(("owner", "given", "is_applied"), OWNERS.values(), ids=OWNERS)
async def test_which_existing_secret_is_overwritten(owner, given, is_applied):
    bench = running()
    if "in" in given:
        bench.ran(APP, SECRET, status=given["in"])
    bench.put(SECRET, owner)
    result = await deployer(bench, taken=given.get("taken", {})).apply(bench.job(SECRET))
    assert "apply login" in bench.changes if is_applied else ("does not belong" in result.message and not bench.changes)


async def test_objects_are_spared_before_the_pin():
    bench = running(CLAIM, tool=FLUX)
    await deployer(bench, FLUX, spared=(ref(CLAIM),)).apply(bench.job(WEB))
    assert bench.changes[2:] == ["patch uploads", PIN, "end"]


INVALID = PlanProblem("ToolObjectInvalid", "it is invalid")
OBSTACLES = {
    "the object is missing": (PlanProblem("ToolObjectMissing", "it is missing"), False, True),
    "the tool is suspended": (Pin(APP, trouble=SUSPENDED), False, True),
    "a suspended tool is moved back from what has failed": (Pin(APP, digest("bad"), trouble=SUSPENDED), True, False),
    "but not if it is there": (Pin(APP, digest(f"1 {APP}"), trouble=SUSPENDED), True, True),
    "an invalid object is not moved back": (Pin(APP, digest("bad"), trouble=INVALID), True, True),
}


@pytest.mark.parametrize(("found", "is_rollback", "is_refused"), OBSTACLES.values(), ids=OBSTACLES)
async def test_nothing_begins_if_the_tool_would_not_apply_it(found, is_rollback, is_refused):
    bench = running(WEB)
    bench.tools.pins[KEY] = replace(found)
    action = Rollback(bench.revisions[0], timedelta()) if is_rollback else bench.job(WEB)
    assert (await deployer(bench).intent(action) is None) is is_refused
    assert (await deployer(bench).apply(action)).outcome is HelmOutcome.FAILED
    assert bench.changes == ([] if is_refused else ["push", "record", PIN, "end"])


async def test_without_the_engine_a_tool_deploys_no_hooks():
    bench = running(WEB, MIGRATE)
    result = await deployer(bench, has_engine=False).apply(Rollback(bench.revisions[0], TIMEOUT))
    assert ("cannot deploy" in result.message, bench.changes) == (True, [])


@pytest.mark.parametrize(("number", "contents", "works"), [(1, f"{APP}-1", True), (1, "before", False), (7, "", False)])
async def test_a_rollback_needs_the_revision_as_it_was_stored(number, contents, works):
    bench = running(WEB)
    rollback = Rollback(replace(bench.revisions[0], revision=number), TIMEOUT, contents and digest(contents))
    await deployer(bench).apply(rollback)
    assert bool(bench.changes) is works


@pytest.mark.parametrize("error", [UnreachableError("no answer"), RefusedError("denied")])
async def test_a_rollback_needs_no_registry_but_a_deployment_does(error):
    bench = running(SETTINGS)
    bench.tools.errors["push"] = error
    result = await apply(bench, WEB)
    assert (result.outcome, bench.changes) == (HelmOutcome.FAILED, [])
    assert ("gave up" in result.message) is isinstance(error, UnreachableError)
    assert (await deployer(bench).apply(Rollback(bench.revisions[0], TIMEOUT))).outcome is HelmOutcome.SUCCEEDED


@pytest.mark.parametrize("obstacle", ["lock", "conflict", "abort"])
async def test_without_a_revision_nothing_is_pinned(obstacle):
    bench = running()

    async def abort(*_):
        bench.deps.cancel_action(TARGET, APP)

    if obstacle == "lock":
        bench.ran(APP, status=HelmStatus.PENDING_UPGRADE)
    elif obstacle == "conflict":
        bench.tools.errors["record"] = ConflictError("it exists")
    else:
        bench.tools.push = abort
    result = await apply(bench, WEB)
    assert (result.outcome is HelmOutcome.SUCCEEDED, result.revision) == (False, 0)
    assert set(bench.changes) <= {"push"}


@pytest.mark.parametrize("change", [None, "objects", "record", "artifact"])
async def test_an_interrupted_revision_is_finished_only_as_it_was(change):
    bench = running()
    bench.tools.failing_hooks.add("migrate")
    await apply(bench, MIGRATE, WEB)
    made = newest(bench)
    bench.revisions.append(replace(made, artifact="0" * 40) if change == "artifact" else made)
    bench.tools.failing_hooks.clear()
    if change == "record":
        bench.tools._records.clear()
    objects = [WEB] if change == "objects" else [MIGRATE, WEB]
    await apply(bench, *objects, revision=2, options=ApplyOptions(resumes=2))
    assert (newest(bench).revision, newest(bench).status) == (2, FAILED if change else HelmStatus.DEPLOYED)
    assert len(bench.helm.history(TARGET, APP)) == 2


def previewing(bench, found):
    async def preview(job):
        assert job.by_tool
        return found

    bench.tools.preview = preview


LOOKED_UP = edited(SETTINGS, data={"color": "blue"})
LOOKUP = {"values": {"color": '{{ lookup "v1" "ConfigMap" "" "colors" }}'}}
PREVIEWS = {
    "a plain chart": (False, {}, True, False),
    "one that reads the cluster": (True, {}, True, True),
    "a value that does": (False, LOOKUP, True, True),
    "not without the engine": (True, {}, False, False),
}


@pytest.mark.parametrize(("reads", "fields", "has_engine", "is_rendered"), PREVIEWS.values(), ids=PREVIEWS)
async def test_which_chart_is_rendered_again_with_the_cluster(reads, fields, has_engine, is_rendered):
    bench = running()
    bench.tools.chart = ChartFacts("app", "1.0.0", [CRD], reads_cluster=reads)
    previewing(bench, Preview([LOOKED_UP], []))
    tool, job = deployer(bench, has_engine=has_engine), bench.job(CRD, SETTINGS, **fields)
    assert (await tool.intent(job) is None) is is_rendered
    assert not bench.changes
    await tool.apply(job)
    assert (bench.live(SETTINGS)["data"], bench.live(CRD)) == ((LOOKED_UP if is_rendered else SETTINGS)["data"], None)
    assert bench.changes.count("define databases.db.example") == 1


async def test_a_rollback_keeps_newer_crds_and_a_failure_says_that_they_stay():
    bench = running()
    bench.tools.chart, bench.tools.errors["patch"] = ChartFacts("app", "1.0.0", [CRD]), RefusedError("forbidden")
    result = await apply(bench, CRD, WEB, keep_definitions=True)
    assert bench.changes == ["push", "create databases.db.example", "record", "end"]
    assert all("CRDs of the folder crds" in each for each in (result.message, result.summary))


COPIED = Preview([edited(SETTINGS, data={"color": "hunter2hunter2"})], ["aHVudGVyMmh1bnRlcjI="])
FALLBACKS = {
    "the preview fails": (HelmResult(HelmOutcome.FAILED, "no"), [], True),
    "it would copy a secret": (COPIED, [], True),
    "it is aborted": (HelmResult(HelmOutcome.CANCELED, "canceled"), [], False),
    "the plan's Secret would replace the real one": (HelmResult(HelmOutcome.FAILED, "no"), [SECRET], False),
}


@pytest.mark.parametrize(("found", "more", "is_applied"), FALLBACKS.values(), ids=FALLBACKS)
async def test_when_the_planned_objects_are_applied_instead(found, more, is_applied):
    bench = running()
    previewing(bench, found)
    await apply(bench, SETTINGS, *more, **LOOKUP)
    assert bench.live(SETTINGS)["data"] == SETTINGS["data"] if is_applied else not bench.changes


@pytest.mark.parametrize("rendered", [SETTINGS, LOOKED_UP])
async def test_real_values_must_not_change_the_artifact_of_a_chart_with_random_parts(rendered):
    bench = running()
    previewing(bench, Preview([rendered], []))
    result = await apply(bench, approved=ApprovedObjects([SETTINGS], [SETTINGS], all_fields=False))
    assert ("ConfigMap settings data.color: it differs" in result.message) is (rendered is LOOKED_UP)
    assert bool(bench.changes) is (rendered is SETTINGS)


async def test_a_rollback_applies_its_secrets_whoever_has_marked_them_since():
    bench = running(SECRET)
    bench.ran(APP, tool=ARGO)
    bench.put(SECRET, DB)
    await deployer(bench).apply(Rollback(bench.revisions[0], TIMEOUT))
    assert "apply login" in bench.changes


async def test_a_first_deployment_does_not_wait_for_what_the_environment_exempts():
    bench = Bench()
    bench.tools.status = {}
    result = await apply(bench, WEB, options=ApplyOptions(no_wait_for=("Deployment/w*",)))
    assert (result.outcome, result.revision) == (HelmOutcome.SUCCEEDED, 1)
    assert "CRD" not in (await apply(running(), JOB)).message


@pytest.mark.parametrize(("tool", "created"), [(FLUX, ["create reader"]), (ARGO, [])])
async def test_flux_gets_a_missing_role_before_its_dry_run(tool, created):
    bench, binding = running(tool=tool), obj("RoleBinding", "readers", roleRef={"kind": "Role", "name": "reader"})
    await deployer(bench, tool).apply(bench.job(obj("Role", "reader"), binding))
    assert bench.changes[2:] == [*created, PIN, "end"]


JOBS = {
    "a failed Job after a failed revision": (edited(JOB, status=HAS_FAILED), APP, True, True),
    "not after a successful one": (edited(JOB, status=HAS_FAILED), APP, False, False),
    "not somebody else's": (edited(JOB, status=HAS_FAILED), DB, True, False),
    "not one that runs": (JOB, APP, True, False),
    "not a complete one": (
        edited(JOB, status={"conditions": [{"type": "Complete", "status": "True"}]}),
        APP,
        True,
        False,
    ),
    "no pod that is not waited for": (obj("Pod", "seed", status={"phase": "Failed"}), APP, True, False),
}


@pytest.mark.parametrize(("live", "owner", "has_failed", "is_deleted"), JOBS.values(), ids=JOBS)
async def test_what_is_deleted_so_that_it_runs_again(live, owner, has_failed, is_deleted):
    bench = running()
    if has_failed:
        bench.ran(APP, status=FAILED)
    bench.put(live, owner)
    await apply(bench, edited(live, status=None), options=ApplyOptions(no_wait_for=("*",)))
    assert bench.changes[2:] == [*["delete seed"] * is_deleted, PIN, "end"]


@pytest.mark.parametrize(
    ("phase", "owner", "is_deleted"), [("Failed", APP, True), ("Failed", DB, False), ("Pending", APP, False)]
)
async def test_an_evicted_pod_is_deleted_even_after_a_successful_revision(phase, owner, is_deleted):
    bench = running()
    bench.put(obj("Pod", "seed", status={"phase": phase}), owner)
    await apply(bench, obj("Pod", "seed"))
    assert bench.changes[2:-1] == [*["delete seed"] * is_deleted, PIN]


async def test_nothing_is_pinned_until_all_failed_jobs_are_gone():
    bench, jobs = running(), [JOB, obj("Job", "other")]
    bench.ran(APP, *(edited(each, status=HAS_FAILED) for each in jobs), status=FAILED)
    bench.cluster.finalizing.add("seed")
    assert "still being deleted" in (await apply(bench, *jobs)).message
    assert PIN not in bench.changes


LEFTOVERS = {
    "what the new revision lacks": (SETTINGS, APP, True),
    "not what is somebody else's now": (SETTINGS, DB, False),
    "not what is spared": (annotated(SETTINGS, SPARED), APP, False),
    "not what has the keys of others": (edited(SETTINGS, data={"token": "x"}), APP, False),
    "not what the tool has pruned": (ROUTE, APP, False),
}


@pytest.mark.parametrize(("live", "owner", "is_deleted"), LEFTOVERS.values(), ids=LEFTOVERS)
async def test_which_leftover_is_deleted(live, owner, is_deleted):
    bench = running(SETTINGS, DATABASE)
    bench.ran(APP, status=FAILED)
    del bench.helm.records[APP, 2]
    bench.cluster.objects.pop(ref(SETTINGS))
    bench.put(live, owner)
    bench.refuse("get", "Database")
    await apply(bench, WEB)
    assert bench.changes[2:] == [PIN, *["delete settings"] * is_deleted, "end"]


async def test_a_former_leader_deletes_nothing():
    bench = running(SETTINGS)
    bench.lose_leadership()
    with pytest.raises(NotLeaderError):
        await apply(bench, WEB)
    assert bench.live(SETTINGS)


@pytest.mark.parametrize(("objects", "waits"), [([JOB], False), ([JOB, WEB], True), ([WEB], True)])
async def test_the_wait_ends_early_only_if_nothing_can_become_ready_anymore(objects, waits):
    bench = running()
    bench.tools.status = HAS_FAILED
    result = await apply(bench, *objects)
    assert (result.outcome, "gave up" in result.message) == (HelmOutcome.FAILED, waits)


async def test_a_pod_that_keeps_its_stateful_set_from_rolling_out_is_deleted():
    bench = running()
    bench.tools.status = {"updateRevision": "3", "currentRevision": "1"}
    metadata = {"name": "store-0", "ownerReferences": [{}], "labels": {"controller-revision-hash": "2"}}
    bench.cluster.put_pods({"metadata": metadata})
    await apply(bench, STORE)
    assert "delete store-0" in bench.changes


async def test_a_stateful_set_that_the_tool_has_not_created_is_waited_for():
    bench = running()
    bench.tools.push = lambda *_: bench.deps.clock.sleep(timedelta())
    assert "it does not exist" in (await apply(bench, STORE)).message
