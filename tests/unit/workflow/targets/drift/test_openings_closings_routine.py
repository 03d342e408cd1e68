"""What is listed of the times when the guard was open, and what counts as routine work."""

from dataclasses import replace

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.environment_rules import DriftField, DriftObject, DriftStatus
from lockflight.api.routine import MAX_WRITES, ScaledWorkload
from lockflight.policy.changes.openings import write_of
from lockflight.policy.changes.unauthorized import finding_of
from lockflight.policy.targets.drift.routine import was_drift
from lockflight.ports.errors import ConflictError, RefusedError
from lockflight.workflow.targets.access.closings import reconcile_closings
from lockflight.workflow.targets.access.openings import without_work_of_activities
from lockflight.workflow.targets.access.routine import reconcile_held_jobs
from tests.comparing import compare_targets
from tests.unit.operations.train.trains import cases, edited
from tests.unit.policy.builders import NOW, hours
from tests.unit.workflow.targets.drift.scene import (
    API,
    DETECT,
    MARK,
    MINUTE,
    RECORD,
    SECOND,
    SESSION,
    WEB,
    Scene,
    activity,
    config,
    difference,
    opening,
    record,
    workload,
    written,
)

APP, GUARD = "Deployment app", f"Namespace/{API}"
DONE = write_of(difference()).dump()
DONE_BY_GUS = DONE | {"changedBy": "gus"}
BEFORE_DEPLOYMENT, DEPLOYED_AT = NOW - hours(30), NOW - hours(24) + MINUTE
NEXT = replace(SESSION, until=NOW + hours(2))


@cases(
    ("planned", "noted", "session", "is_authorized"),
    {
        "during the activity": (activity(), opening(), SESSION, True),
        "it names the service": (activity("api"), opening(), SESSION, True),
        "it names another service": (activity("web"), opening(), SESSION, False),
        "it is open in another namespace": (activity(), opening(WEB), SESSION, False),
        "during emergency access": (record(name="repair"), opening(), SESSION, False),
        "the last look after the activity": (activity(), opening(), None, True),
        "the next session has begun": (activity(), opening(), NEXT, False),
        "after the activity": (activity(), opening(closedAt=NOW), None, False),
        "it was done then": (activity(), opening(closedAt=NOW, writes=[DONE]), None, True),
        "right after the deployment": (activity(), opening(closedAt=DEPLOYED_AT, writes=[DONE]), None, True),
        "a deployment has undone it": (activity(), opening(closedAt=BEFORE_DEPLOYMENT, writes=[DONE]), None, False),
        "but not its mark": (activity(), opening(closedAt=BEFORE_DEPLOYMENT, writes=[DONE_BY_GUS]), None, True),
        "it is listed already": (activity(), opening(writes=[DONE]), SESSION, True),
        "the list is full": (activity(), opening(writes=[{"object": "a", "what": "b"}] * MAX_WRITES), SESSION, False),
    },
)
async def test_whether_a_difference_is_the_work_of_an_activity(planned, noted, session, is_authorized):
    scene = Scene(edited(planned, openings=[noted, opening("other", writes=[DONE])]))
    scene.namespace(break_glass=session)
    left = await without_work_of_activities(scene.deps, scene.environment, "api", [difference()], ())
    assert list(left) == [difference()] * (not is_authorized)
    if is_authorized:
        assert [each.object for each in scene.change("repair").status.openings[0].writes] == [APP]


@pytest.mark.parametrize(("now", "written_at"), [(0, 1), (1, 0), (1, 1)])
async def test_an_activity_covers_neither_earlier_findings_nor_writes_after_its_end(now, written_at):
    scene, known = Scene(edited(activity(), openings=[opening(until=NOW)])), difference("other")
    scene.deps.store.remove_namespace(API)
    scene.clock.advance(now * MINUTE)
    scene.edit(workload(), metadata=written(NOW + written_at * SECOND))
    found = [known, difference()]
    left = await without_work_of_activities(scene.deps, scene.environment, "api", found, [finding_of(known)])
    assert list(left) == (found if now and written_at else [known])
    assert await without_work_of_activities(scene.deps, scene.environment, "web", found, ()) == found


async def test_an_opening_is_not_written_over_a_newer_status():
    scene = Scene(edited(activity(), openings=[opening()]))
    scene.cluster.put(scene.change("repair"))
    with pytest.raises(ConflictError):
        await without_work_of_activities(scene.deps, scene.environment, "api", [difference()], ())


def by_hand(scene, name, ago=0.5, by="gus", kind="ConfigMap"):
    scene.edit(config(name, kind, annotations={MARK: by} if by else {}, **written(NOW - hours(ago))))


async def closed(scene, name=RECORD):
    await reconcile_closings(scene.deps, API)
    return scene.change(name).status.openings[0]


ACCESS = {"object": GUARD, "what": "emergency access", "revision": "2026-12-01T13:00:00Z"}


async def test_what_was_written_with_emergency_access_is_listed_and_has_to_be_reviewed():
    earlier = {"object": "Job old", "firstSeen": NOW - hours(1) - SECOND}
    during = {"object": "ConfigMap seen", "changedBy": "gus", "firstSeen": NOW - hours(1)}
    elsewhere = record({"object": "Job of web"}, name="unauthorized-production-web", application="web")
    findings = (ACCESS, ACCESS | {"revision": "earlier"}, earlier, during)
    scene = Scene(record(*findings, openings=[opening()]), elsewhere, applications=("api", "web"))
    for name, ago, by in (("seen", 0.5, "gus"), ("new", 0.5, "gus"), ("unmarked", 0.5, ""), ("before", 2, "gus")):
        by_hand(scene, name, ago, by)
    result = await closed(scene)
    assert [each.object for each in result.writes] == ["ConfigMap seen", "ConfigMap new", "ConfigMap unmarked"]
    assert (result.closed_at, result.incomplete) == (NOW, None)
    assert scene.findings[RECORD][4:] == ["ConfigMap new"]
    own, other = scene.change().status.findings[:2]
    assert (own.settled.endswith("ConfigMap new, ConfigMap unmarked"), own.settled_at, other.settled) == (
        True,
        NOW,
        None,
    )
    scene.clock.advance(MINUTE)
    assert await closed(scene) == result
    assert len(scene.sealed(AuditAction.GUARD_CLOSED)) == 1


async def test_the_closing_of_an_activity_compares_once_more_and_finds_nothing_unauthorized():
    scene = Scene(edited(activity(), openings=[opening()]), record({"object": "Job other"}), **DETECT)
    scene.live[API].clear()
    by_hand(scene, "new")
    assert [each.object for each in (await closed(scene, "repair")).writes] == [APP, "ConfigMap new"]
    assert scene.findings == {RECORD: ["Job other"]}


@cases(
    ("session", "names"),
    {
        "it is still open": (SESSION, None),
        "none follows": (None, ["first", "second"]),
        "the next one began in between": (replace(NEXT, since=NOW - hours(0.75)), ["first"]),
        "the next one began after its end": (replace(NEXT, since=NOW + hours(1.75)), ["first", "second"]),
        "nobody knows when the next one began": (replace(NEXT, since=None), ["first", "second"]),
    },
)
async def test_an_opening_ends_when_the_next_one_begins(session, names):
    scene = Scene(record(openings=[opening()]), applications=("api",))
    scene.namespace(break_glass=session)
    for name, ago in (("first", 0.9), ("second", 0.5), ("late", -1.5)):
        by_hand(scene, name, ago)
    result = await closed(scene)
    assert ([each.object.split()[1] for each in result.writes] if result.closed_at else None) == names
    assert bool(scene.cluster.requests) == bool(names)


@pytest.mark.parametrize(
    ("count", "refused", "lacks"),
    [(MAX_WRITES, "", None), (MAX_WRITES + 2, "", "2 more writes"), (0, "Secret", "Secret")],
)
async def test_a_list_of_writes_says_what_it_lacks(count, refused, lacks):
    scene = Scene(edited(activity(), openings=[opening()]))
    scene.cluster.refused["list", refused] = RefusedError("forbidden")
    for number in range(count or 1):
        by_hand(scene, f"n{number}", kind="Secret")
    result = await closed(scene, "repair")
    assert len(result.writes) == min(count, MAX_WRITES)
    assert lacks in result.incomplete if lacks else result.incomplete is None


async def test_a_closing_overwrites_no_newer_status_and_needs_its_environment():
    scene = Scene(record(ACCESS, openings=[opening()]))
    scene.before(scene.cluster, "listable_kinds", lambda: scene.cluster.put(scene.change()))
    with pytest.raises(ConflictError):
        await closed(scene)
    scene.put(scene.change())
    scene.namespace(labels={})
    await reconcile_closings(scene.deps, "gone")
    assert (await closed(scene)).closed_at is None


ON_CALL = {"access": [{"level": "Operate", "purpose": "OnCall", "subjects": [{"kind": "Group", "name": "on-call"}]}]}
CERTAIN = "was scaled to 5, promoted was 1"
DOUBTFUL = f"{CERTAIN}, possibly while the guard was closed"


@cases(
    ("noted", "was_read", "listed"),
    {
        "the guard was never open": (opening(WEB), False, []),
        "the guard is closed again": (opening(closedAt=NOW), False, []),
        "it was read before in this opening": (opening(), True, [CERTAIN]),
        "it may have been scaled before": (opening(), False, [DOUBTFUL]),
        "another comparison was in doubt": (opening(writes=[{"object": APP, "what": DOUBTFUL}]), True, [DOUBTFUL]),
    },
)
async def test_scaling_is_routine_work_unless_the_guard_was_certainly_open(noted, was_read, listed):
    scene = Scene(edited(activity(), openings=[noted]), **ON_CALL)
    scene.namespace(break_glass=SESSION)
    if was_read:
        await compare_targets(scene.deps)
    scene.scale()
    for _ in range(2):
        await compare_targets(scene.deps)
    assert [each.what for each in scene.change("repair").status.openings[0].writes] == listed
    assert [each["what"] for each in scene.sealed(AuditAction.OPERATED)] == [CERTAIN] * (listed != [CERTAIN])
    assert not any("changedBy" in each for each in scene.sealed(AuditAction.OPERATED))
    assert [each.replicas for each in scene.environment.status.scaled] == [5]


async def test_a_scaled_target_that_is_not_read_keeps_its_row_and_no_other():
    scene = Scene(applications=("api", "web"), **ON_CALL)
    scene.scale()
    scene.scale(namespace=WEB)
    await compare_targets(scene.deps)
    scene.scale(1, WEB)
    scene.start_deploying()
    await compare_targets(scene.deps)
    assert [each.application for each in scene.environment.status.scaled] == ["api"]


async def test_a_later_rule_does_not_make_drift_routine_work():
    scene = Scene(**DETECT)
    scene.scale()
    await compare_targets(scene.deps)
    scene.put(edited(scene.environment, "spec", **ON_CALL))
    await compare_targets(scene.deps)
    assert (len(scene.environment.status.scaled), scene.sealed(AuditAction.OPERATED)) == (1, [])


TEMPLATE = {"template": {"spec": {"containers": [{"name": "report", "image": "report:1"}]}}}


def with_held_job(metadata=None, spec=None, in_template=None, **environment):
    scene = Scene(**environment or ON_CALL)
    cron = {
        "metadata": {"name": "report", "uid": "cron"},
        "spec": {"jobTemplate": {"spec": TEMPLATE | (in_template or {})}},
    }
    own = {"name": "now", "generation": 1, "resourceVersion": "7", "annotations": {"lockflight.dev/started-by": "olga"}}
    own["ownerReferences"] = [{"kind": "CronJob", "name": "report", "uid": "cron"}]
    scene.job = {"apiVersion": "batch/v1", "kind": "Job", "metadata": own, "spec": TEMPLATE | {"suspend": True}}
    scene.edit({"apiVersion": "batch/v1", "kind": "CronJob", **cron})
    scene.edit(scene.job, metadata=metadata or {}, spec=spec or {})
    return scene


@cases(
    ("given", "meanwhile", "outcome"),
    {
        "it equals its CronJob": ({}, None, "resumed"),
        "it differs": ({"spec": {"backoffLimit": 9}}, None, "deleted"),
        "it has no CronJob": ({"metadata": {"ownerReferences": None}}, None, "deleted"),
        "its CronJob wants it suspended": ({"in_template": {"suspend": True}}, None, ""),
        "it is not suspended": ({"spec": {"suspend": False}}, None, ""),
        "somebody has edited it meanwhile": ({}, lambda s: s.edit(s.job, metadata={"generation": 2}), ""),
        "it was deleted meanwhile": ({}, lambda s: s.live.clear(), ""),
    },
)
async def test_a_held_job_runs_only_as_its_cron_job_says(given, meanwhile, outcome):
    scene = with_held_job(**given)
    scene.before(scene.cluster, "live", lambda: meanwhile and meanwhile(scene))
    assert await reconcile_held_jobs(scene.deps, API) == NOW + 15 * SECOND
    resumed = [{"metadata": {"resourceVersion": "7"}, "spec": {"suspend": False}}]
    assert [patch for _, patch in scene.cluster.patches] == resumed * (outcome == "resumed")
    assert [each["changedBy"] for each in scene.sealed(AuditAction.OPERATED)] == ["olga"] * (outcome == "resumed")
    assert scene.cluster.deleted == [("Job", "now", False)] * (outcome == "deleted")


@cases(
    "prepare",
    {
        "nobody is on call": lambda s: s.put(edited(s.environment, "spec", access=None)),
        "the namespace is being deleted": lambda s: s.namespace(terminating=True),
        "the namespace is gone": lambda s: s.deps.store.remove_namespace(API),
        "there is no CronJob": lambda s: s.live.clear(),
        "Jobs may not be read": lambda s: s.cluster.refused.update({("list", "Job"): RefusedError("forbidden")}),
    },
)
async def test_jobs_are_not_looked_at_if(prepare):
    scene = with_held_job()
    prepare(scene)
    assert (await reconcile_held_jobs(scene.deps, API), scene.cluster.patches) == (None, [])


@pytest.mark.parametrize(("namespace", "expected"), [("eu/shop", True), ("us/shop", False)])
def test_replicas_that_were_drift_in_one_cluster_can_be_routine_work_in_another(namespace, expected):
    scaled = ScaledWorkload(application="api", namespace="eu/shop", object="Deployment web", replicas=5, promoted=2)
    web = DriftObject(kind="Deployment", name="web", fields=(DriftField(path="/spec/replicas", what="5, was 2"),))
    drift = DriftStatus.model_construct(application="api", namespace=namespace, objects=(web,))
    assert was_drift(scaled, [drift]) is expected
