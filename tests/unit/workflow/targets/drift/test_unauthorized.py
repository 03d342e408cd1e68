"""What is recorded as unauthorized: findings, changes of the guard, and emergency access."""

from dataclasses import replace

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.environment import EnvironmentSpec
from lockflight.policy.changes.unauthorized import MAX_FINDINGS, UnauthorizedWrite
from lockflight.ports.errors import ConflictError
from lockflight.workflow.targets.access.openings import environment_of
from lockflight.workflow.targets.access.unauthorized import (
    break_glass_condition,
    newest_record,
    reconcile_break_glass,
    reconcile_guard_changes,
    record_findings,
)
from lockflight.workflow.targets.drift.revert import open_record
from tests.unit.operations.train.trains import cases, edited
from tests.unit.policy.builders import NOW, change, hours
from tests.unit.workflow.targets.drift.scene import (
    API,
    MINUTE,
    RECORD,
    REGIONS,
    SECOND,
    SESSION,
    WEB,
    Scene,
    activity,
    opening,
    record,
)

APP, OTHER, GUARD = "Deployment app", "Deployment other", f"Namespace/{API}"
SCALED = UnauthorizedWrite(APP, "/spec/replicas is 5")
FORMER, SECOND_RECORD = "unauthorised-production-api", f"{RECORD}-2"
ELSE = {"object": OTHER}
FULL = [{"object": OTHER, "revision": str(number)} for number in range(MAX_FINDINGS)]
WARNING, NORMAL = ("Warning", "Unauthorized"), ("Normal", "Unauthorized")


@pytest.mark.parametrize("is_watched", [True, False])
@cases(
    ("existing", "goes_to"),
    {
        "the first one opens a record": ([], RECORD),
        "an open record is continued": ([record(ELSE)], RECORD),
        "one that has no phase yet": ([record(ELSE, phase=None)], RECORD),
        "it is known": ([record({})], None),
        "the record is full": ([record(*FULL)], SECOND_RECORD),
        "it was reviewed": ([record({}, phase="Closed")], None),
        "something else was reviewed": ([record(ELSE, phase="Closed")], SECOND_RECORD),
        "a full record was reviewed": ([record(*FULL, phase="Closed")], SECOND_RECORD),
        "it is in the second record": ([record(ELSE, phase="Closed"), record({}, name=SECOND_RECORD)], None),
        "somebody's change has the name": ([change(RECORD)], SECOND_RECORD),
        "the record of another service has the name": ([record({}, application="web")], SECOND_RECORD),
    },
)
async def test_a_finding_is_recorded_once(existing, goes_to, is_watched):
    scene = Scene(*existing if is_watched else (), applications=())
    for each in () if is_watched else existing:
        scene.cluster.put(each)
    await record_findings(scene.deps, scene.environment, "api", [SCALED])
    assert {name for *_, name in scene.cluster.writes} == ({goes_to} if goes_to else set())
    assert scene.events == [WARNING] * bool(goes_to)
    if goes_to:
        assert scene.findings[goes_to][-1] == APP
        assert open_record(scene.deps, scene.environment, "api").metadata.name == goes_to
    elif is_watched:
        assert scene.cluster.requests == []


async def test_a_record_of_an_earlier_version_keeps_its_name():
    scene = Scene(record(ELSE, name=FORMER), applications=())
    await record_findings(scene.deps, scene.environment, "api", [])
    await record_findings(scene.deps, scene.environment, "api", [SCALED], warn=False)
    assert (scene.findings, scene.events) == ({FORMER: [OTHER, APP]}, [NORMAL])
    assert OTHER not in scene.deps.events.events[0].message


def test_only_a_record_of_the_target_is_its_newest():
    scene = Scene(record(phase="Closed"), change(SECOND_RECORD), applications=())
    assert newest_record(scene.deps, scene.environment, "api").metadata.name == RECORD
    assert open_record(scene.deps, scene.environment, "api") is None


async def test_a_record_that_is_written_at_the_same_time_loses_no_finding():
    scene = Scene(applications=())
    scene.before(scene.cluster, "create", lambda: scene.cluster.put(record(ELSE)))
    scene.before(scene.cluster, "patch_status", lambda: scene.cluster.put(record(ELSE, {"object": "Job late"})))
    with pytest.raises(ConflictError, match="changed meanwhile"):
        await record_findings(scene.deps, scene.environment, "api", [SCALED])
    await record_findings(scene.deps, scene.environment, "api", [SCALED])
    assert scene.findings == {RECORD: [OTHER, "Job late", APP]}


async def test_a_record_that_is_created_and_deleted_meanwhile_is_a_conflict():
    async def exists(_):
        return None

    scene = Scene(applications=())
    scene.cluster.create = exists
    with pytest.raises(ConflictError, match="was deleted"):
        await record_findings(scene.deps, scene.environment, "api", [SCALED])


BOUND = frozenset(
    {"lockflight.dev/stack=payments", "lockflight.dev/environment=production", "lockflight.dev/tier=Production"}
)
OPEN = frozenset(each.replace("=Production", "=Integration") for each in BOUND)
ADDED = "eve\t+writer=eve"


@cases(
    ("before", "after", "annotation", "by"),
    {
        "nothing has changed": (BOUND, {}, "", []),
        "a writer was added": (BOUND, {}, ADDED, ["eve"]),
        "two in a row": (BOUND, {}, f"{ADDED}\nmal\t+writer=mal", ["eve", "mal"]),
        "a writer was removed": (BOUND, {}, "eve\t-writer=eve", []),
        "one was removed, and one added": (BOUND, {}, f"mal\t-writer=mal\n{ADDED}", ["eve"]),
        "nothing says who added one": (BOUND, {"settings": BOUND | {"writer=eve"}}, "", [None]),
        "the namespace was not guarded": (OPEN, {"settings": OPEN | {"writer=eve"}}, "", []),
        "its labels were removed": (BOUND, {"settings": frozenset(), "labels": {}}, "", [None]),
        "only the annotation has its labels": (frozenset(), {"labels": {}}, "\t-".join(["eve", *BOUND]), ["eve"]),
        "only the last check has its labels": (BOUND, {"labels": {}}, ADDED, ["eve"]),
        "only the namespace has its labels": (frozenset(), {}, ADDED, ["eve"]),
        "it belongs to no environment": (frozenset(), {"labels": {}}, ADDED, []),
    },
)
async def test_a_weaker_guard_is_recorded_once(before, after, annotation, by):
    scene = Scene(applications=("api", "web"))
    scene.namespace(settings=before)
    await reconcile_guard_changes(scene.deps, API)
    scene.namespace(guard_changed=annotation, **after)
    for _ in range(2):
        await reconcile_guard_changes(scene.deps, API)
        scene.clock.advance(MINUTE)
    assert scene.findings == ({RECORD: [GUARD] * len(by)} if by else {})
    assert [each.changed_by for each in (scene.change().status.findings if by else ())] == by
    assert scene.cluster.namespaces[API].guard_changed == ""


async def test_a_change_of_the_guard_during_the_recording_is_recorded_too_and_only_once():
    def add_another():
        scene.clock.advance(MINUTE)
        changed = {"guard_changed": f"{ADDED}\nmal\t+writer=mal", "settings": BOUND | {"writer=eve", "writer=mal"}}
        scene.cluster.namespaces[API] = replace(scene.cluster.namespaces[API], **changed)

    scene = Scene()
    scene.namespace(guard_changed=ADDED, settings=BOUND | {"writer=eve"})
    scene.before(scene.cluster, "forget_guard_changes", add_another)
    for _ in range(2):
        await reconcile_guard_changes(scene.deps, API)
        scene.namespace()
    assert [each.changed_by for each in scene.change().status.findings] == ["eve", "mal"]


async def test_a_change_of_the_guard_right_after_the_annotation_was_cleared_is_recorded(monkeypatch):
    async def forget_and_change_again(name, expected):
        monkeypatch.undo()
        await scene.cluster.forget_guard_changes(name, expected)
        changed = {"guard_changed": "mal\t+writer=mal", "settings": BOUND | {"writer=eve", "writer=mal"}}
        scene.cluster.namespaces[API] = replace(scene.cluster.namespaces[API], **changed)

    scene = Scene()
    scene.namespace(guard_changed=ADDED, settings=BOUND | {"writer=eve"})
    monkeypatch.setattr(scene.cluster, "forget_guard_changes", forget_and_change_again)
    await reconcile_guard_changes(scene.deps, API)
    assert [each.changed_by for each in scene.change().status.findings] == ["eve", "mal"]


async def test_a_namespace_that_is_created_again_is_not_compared_with_the_deleted_one():
    scene = Scene()
    namespace = scene.namespace(settings=BOUND, guard_changed=ADDED)
    del scene.cluster.namespaces[API]
    await reconcile_guard_changes(scene.deps, API)
    scene.deps.store.remove_namespace(API)
    await reconcile_guard_changes(scene.deps, API)
    scene.deps.store.put_namespace(replace(namespace, settings=BOUND | {"writer=eve"}, guard_changed=""))
    await reconcile_guard_changes(scene.deps, API)
    assert scene.findings == {}


@pytest.mark.parametrize(("namespace", "writer", "is_recorded"), [(API, "eve", 0), (API, "mal", 1), (WEB, "eve", 1)])
async def test_the_writer_that_a_handover_names_may_be_added(namespace, writer, is_recorded):
    scene = Scene()
    handover = {
        "application": "old",
        "namespace": namespace,
        "removedAt": NOW,
        "promotionUID": "p",
        "writers": [f"{writer} apps deployments"],
    }
    kept = {"keptRunning": [{"helmRelease": "old-app", "revision": 1}]}
    scene.put(edited(scene.environment, removed_targets=[handover | kept]))
    scene.namespace(guard_changed=f"{ADDED} apps deployments")
    await reconcile_guard_changes(scene.deps, API)
    assert len(scene.findings) == is_recorded


@pytest.mark.parametrize(
    ("reconcile", "fields"),
    [(reconcile_guard_changes, {"guard_changed": ADDED}), (reconcile_break_glass, {"break_glass": SESSION})],
)
class TestWhoseRecord:
    async def test_each_application_in_the_namespace_with_one_warning(self, reconcile, fields):
        scene = Scene(applications=("api", "web", "ledger"))
        web = scene.deps.store.promotion("uid-web-1.0.0-production")
        scene.put(edited(web, plan=web.status.plan.with_fields(namespace=API)))
        scene.put(edited(scene.environment, "spec", target={"namespace": API}))
        scene.deploy("ledger-1.1.0")
        scene.namespace(**fields)
        await reconcile(scene.deps, API)
        assert scene.findings == {RECORD: [GUARD], "unauthorized-production-web": [GUARD]}
        assert scene.events[:2] == [WARNING, NORMAL]
        assert not scene.change("unauthorized-production-web").status.openings

    async def test_that_of_its_own_cluster(self, reconcile, fields):
        scene = Scene(applications=(), **REGIONS)
        for cluster in ("eu", "us"):
            scene.deploy("api-1.0.0", cluster=cluster)
        scene.namespace(f"us/{API}", **fields)
        await reconcile(scene.deps, f"us/{API}")
        assert list(scene.findings) == [f"{RECORD}.us"]


def test_a_namespace_in_another_cluster_belongs_to_no_environment():
    scene = Scene()
    assert environment_of(scene.deps, replace(scene.namespace(), name=f"eu/{API}")) is None


@pytest.mark.parametrize(
    ("pattern", "namespace", "application"),
    [
        ("pay-{application}-live", "pay-web-live", "web"),
        ("pay-{application}-live", "pay-web", "pay-web"),
        ("shared", "shared", "shared"),
        ("shared", "a" * 39 + "-b", "a" * 39),
        ("shared", "a" * 41, "a" * 40),
    ],
)
async def test_access_to_an_empty_namespace_is_recorded_too(pattern, namespace, application):
    scene = Scene(applications=(), target={"namespace": pattern})
    scene.cluster.put_namespace(namespace, stack="payments", environment="production")
    scene.namespace(namespace, break_glass=SESSION)
    await reconcile_break_glass(scene.deps, namespace)
    assert list(scene.findings) == [f"unauthorized-production-{application}"]


NAMED = replace(SESSION, change="repair")


@cases(
    ("planned", "session", "noted_in"),
    {
        "its activity": (activity(), NAMED, "repair"),
        "the server does not say since when": (activity(), replace(NAMED, since=None), "repair"),
        "it names no activity": (activity(), SESSION, RECORD),
        "the activity is not authorized": (activity(authorized=False), NAMED, RECORD),
        "the activity is for another service": (activity("web"), NAMED, RECORD),
        "it began before the schedule": (activity(), replace(NAMED, since=NOW - hours(3)), RECORD),
        "it names an ordinary change": (change("repair"), NAMED, RECORD),
    },
)
async def test_only_an_activity_that_covers_it_makes_access_authorized(planned, session, noted_in):
    scene = Scene(planned)
    scene.namespace(break_glass=session)
    scene.clock.advance(SECOND / 2)
    for _ in range(2):
        assert await reconcile_break_glass(scene.deps, API) == SESSION.until
    (noted,) = scene.change(noted_in).status.openings
    assert (noted.opened_by, noted.since, noted.until) == ("ines", session.since or NOW, SESSION.until)
    assert [each["reason"] for each in scene.sealed(AuditAction.GUARD_OPENED)] == ["INC-1"]
    assert [each.name for each in scene.deps.comparisons.take_requests()] == [API]
    assert (bool(scene.findings), scene.events[-1][0]) == (
        (True, "Warning") if noted_in == RECORD else (False, "Normal")
    )
    assert scene.cluster.namespaces[API].break_glass == session


async def test_an_activity_that_was_deleted_a_moment_ago_covers_nothing():
    scene = Scene(activity())
    scene.cluster.delete("ChangeRequest", "payments", "repair")
    scene.namespace(break_glass=NAMED)
    await reconcile_break_glass(scene.deps, API)
    assert scene.findings == {RECORD: [GUARD]}


@cases(
    ("authorized", "session", "findings"),
    {
        "its activity has lost its authorization": (False, NAMED, {}),
        "its end is invalid": (True, replace(NAMED, until=None), {RECORD: [GUARD]}),
        "its time is over": (True, replace(NAMED, until=NOW), {}),
    },
)
async def test_the_guard_is_closed_if(authorized, session, findings):
    scene = Scene(edited(activity(authorized=authorized), openings=[opening()]))
    scene.namespace(break_glass=session)
    assert await reconcile_break_glass(scene.deps, API) is None
    assert (scene.cluster.namespaces[API].break_glass, scene.findings) == (None, findings)


def test_only_access_to_its_own_namespaces_is_a_condition_of_an_environment():
    def shown(*before):
        return break_glass_condition(scene.deps, scene.environment, before)

    scene = Scene(applications=("api", "web"))
    scene.namespace(WEB, break_glass=SESSION, labels={"lockflight.dev/stack": "payments"})
    scene.namespace(break_glass=SESSION)
    opened, other = shown(), activity().status.conditions[0]
    assert (opened.status, opened.reason, WEB in opened.message) == ("True", "BreakGlassOpen", False)
    scene.namespace(break_glass=None)
    assert (shown(other), shown(other, opened).status, shown(other, opened).reason) == (
        None,
        "False",
        "BreakGlassEnded",
    )


async def test_the_second_record_of_a_cluster_is_not_the_first_of_another():
    scene = Scene(record(ELSE, name=f"{RECORD}.eu", phase="Closed"), applications=())
    spec = EnvironmentSpec.model_validate({"tier": "Production", "target": {"clusters": ["eu", "eu-2"]}})
    both = scene.environment.with_fields(spec=spec)
    await record_findings(scene.deps, both.in_cluster("eu"), "api", [SCALED])
    assert open_record(scene.deps, both.in_cluster("eu"), "api") is not None
    assert open_record(scene.deps, both.in_cluster("eu-2"), "api") is None
