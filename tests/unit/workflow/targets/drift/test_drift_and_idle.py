"""When drift is checked, what status says of it, when its findings end, and which targets need no reading."""

from contextlib import nullcontext

import pytest

from lockflight.api.environment_rules import DriftState
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.targets.drift.manifest_comparison import Drift
from lockflight.ports.errors import ConflictError, UnreachableError
from lockflight.workflow.runtime.state import DriftCheck
from lockflight.workflow.targets.drift.compare import compare_namespace
from lockflight.workflow.targets.drift.detect import (
    check_and_revert_drift,
    record_differences,
    unreported_drift,
    was_compared,
)
from lockflight.workflow.targets.drift.idle import IdleTargets
from tests.comparing import compare_targets
from tests.fakes.watches import FakeWatches
from tests.unit.operations.train.trains import cases, edited
from tests.unit.policy.builders import NOW, change, digest, hours
from tests.unit.workflow.targets.drift.scene import (
    API,
    DETECT,
    MINUTE,
    RECORD,
    SECOND,
    WEB,
    Scene,
    difference,
    record,
    workload,
)

UNREADABLE = PlanProblem("CannotEvaluate", "no answer")
DRIFTED = Drift((difference(),), digest("drift"), count=1)


async def check(scene, targets=None):
    targets = scene.environment.status.targets if targets is None else targets
    return (
        await check_and_revert_drift(
            scene.deps, scene.environment, scene.effective, targets, {}, stamps=None, recording=nullcontext
        )
    ).status.drift


def checked(scene, drift, uid="", ago=0 * SECOND):
    last = DriftCheck(NOW - ago, uid or scene.target.promotion_uid, drift)
    scene.deps.drift.record_check(scene.environment.target_key("api"), last)


def row(state="Drifted", application="api", **fields):
    return {
        "application": application,
        "namespace": f"{application}-production",
        "state": state,
        "since": NOW,
        **fields,
    }


def cut_off(scene):
    scene.cluster.refused["get", "Deployment"] = UnreachableError("no answer")


@cases(
    ("last", "uid", "seconds", "is_due"),
    {
        "within the interval": (Drift(), "", 579, False),
        "almost at its end": (Drift(), "", 580, True),
        "something else runs": (Drift(), "earlier", 0, True),
        "drift was just found": (DRIFTED, "", 39, False),
        "drift is checked every minute": (DRIFTED, "", 40, True),
        "so is what could not be read": (UNREADABLE, "", 40, True),
    },
)
async def test_when_a_check_is_due(last, uid, seconds, is_due):
    scene = Scene(**DETECT)
    checked(scene, last, uid, seconds * SECOND)
    await check(scene)
    assert bool(scene.cluster.requests.count(("get", "Deployment", API, ""))) == is_due


@pytest.mark.parametrize(("tier", "severity"), [("Integration", "Warning"), ("UAT", "Normal")])
async def test_status_follows_the_drift_and_each_new_one_is_announced_once(tier, severity):
    async def look():
        scene.clock.advance(10 * MINUTE)
        return await check(scene), scene.condition("Drifted")

    scene = Scene(applications=("api", "web"), tier=tier, **DETECT)
    assert await look() == ((), ("False", "Unchanged"))
    scene.scale()
    (first,), shown = await look()
    assert (first.state, first.since, first.count, shown) == (
        "Drifted",
        scene.clock.now(),
        1,
        ("True", "DriftDetected"),
    )
    scene.scale(namespace=WEB)
    assert (await look())[0][0] == first
    assert scene.events == [(severity, "Drifted")] * 2

    cut_off(scene)
    (unknown, _), shown = await look()
    assert (unknown.state, unknown.since, shown) == ("Unknown", scene.clock.now(), ("Unknown", "CannotEvaluate"))
    assert (unknown.revisions, unknown.digest, "no answer" in unknown.message) == (first.revisions, None, True)

    scene.put(edited(scene.environment, "spec", drift={"mode": "Off"}))
    assert await look() == ((), ("False", "NotApplicable"))
    assert len(scene.events) == 2


async def test_with_mode_off_status_says_nothing_unless_something_is_left_in_it():
    scene = Scene(tier="Integration")
    assert (await check(scene), scene.cluster.requests) == ((), [])
    scene.put(edited(scene.environment, drift=[row()]))
    assert await check(scene) == ()
    scene = Scene(tier="Integration", **DETECT)
    await check(scene)
    scene.put(edited(scene.environment, "spec", drift=None))
    await check(scene)
    assert scene.condition("Drifted") == ("False", "NotApplicable")


async def test_drift_is_not_written_over_a_newer_status():
    scene = Scene(**DETECT)
    cut_off(scene)
    scene.cluster.put(scene.environment)
    with pytest.raises(ConflictError):
        await check(scene)


async def test_a_check_during_which_a_promotion_starts_counts_for_nothing():
    scene = Scene(tier="Integration", **DETECT)
    await compare_targets(scene.deps)
    scene.deps.drift.invalidate(scene.environment.target_key("api"))
    scene.scale()
    scene.before(scene.helm, "revisions", scene.start_deploying)
    await compare_targets(scene.deps)
    assert scene.environment.status.drift == ()


@cases(
    ("state", "minutes", "uid", "stays"),
    {
        "it has not lasted yet": ("Unchanged", 39, "", True),
        "it has lasted four intervals": ("Unchanged", 40, "", False),
        "the drift has only just ended": ("Drifted", 40, "", True),
        "the target could not be read": ("Unknown", 40, "", True),
        "something else runs": ("Unchanged", 0, "earlier", False),
    },
)
async def test_how_long_a_correction_stays_in_status(state, minutes, uid, stays):
    scene = Scene(**DETECT)
    await check(scene)
    revert = {"tries": 1, "promotionUID": uid or scene.target.promotion_uid, "lastAt": NOW - minutes * MINUTE}
    scene.put(edited(scene.environment, drift=[row(state, revert=revert)]))
    assert [(each.state, each.digest, each.revert.tries) for each in await check(scene)] == [
        ("Unchanged", None, 1)
    ] * stays
    assert scene.condition("Drifted") == ("False", "Unchanged")


async def test_after_a_restart_rows_stay_but_only_64_keep_their_details():
    scene, names = Scene(**DETECT), [f"app{number}" for number in range(65)]
    objects = [{"kind": "Deployment", "name": name, "fields": [{"path": "/a", "what": "differs"}] * 2} for name in "ab"]
    targets = [scene.target.with_fields(application=name, namespace=f"{name}-production") for name in names]
    rows = [row(application=name, objects=objects, message="x" * 200) for name in names]
    scene.put(edited(scene.environment, targets=targets, drift=rows))
    sizes = [([len(obj.fields) for obj in each.objects], len(each.message)) for each in await check(scene, ())]
    assert sizes == [([2, 2], 200)] * 64 + [([1], 128)]


@cases(
    ("last", "uid", "is_pruned", "expected"),
    {
        "it was compared": (Drift(), "", False, True),
        "it never was": (None, "", False, False),
        "it could not be read": (UNREADABLE, "", False, False),
        "something else runs since": (Drift(), "earlier", False, False),
        "its promotion was deleted": (Drift(), "", True, False),
    },
)
async def test_a_finding_only_ends_after_a_complete_comparison(last, uid, is_pruned, expected):
    scene = Scene(record({}), **DETECT)
    if last:
        checked(scene, last, uid)
    if is_pruned:
        scene.delete(scene.promotion)
    assert was_compared(scene.deps, scene.environment, scene.target) == expected
    for application, complete in (("web", True), ("api", False)):
        await record_differences(scene.deps, scene.environment, application, [], complete=complete)
    assert scene.change().status.findings[0].settled is None
    await record_differences(scene.deps, scene.environment, "api", [], complete=True)
    assert (scene.change().status.findings[0].settled_at == NOW) == expected


@cases(
    ("finding", "ending"),
    {
        "it still stands": ({}, None),
        "it still stands, with its author": ({"object": "Deployment marked", "changedBy": "gus"}, None),
        "it is gone": ({"object": "Job gone"}, "reverted or changed again"),
        "a deployment has replaced it": ({"object": "Job gone", "firstSeen": NOW - hours(30)}, "under change chg"),
        "it has ended before": ({"object": "Job gone", "settled": "long ago"}, "long ago"),
        "no comparison sees a namespace": ({"object": f"Namespace/{API}"}, None),
        "nor a write with emergency access": ({"object": "Job gone", "revision": "until noon"}, None),
    },
)
async def test_how_a_finding_ends(finding, ending):
    scene = Scene(record({"revision": "since ever", **finding}), change("chg"), **DETECT)
    scene.put(edited(scene.promotion, change="chg"))
    checked(scene, Drift())
    await record_differences(
        scene.deps, scene.environment, "api", [difference(), difference("marked", by="gus")], complete=True
    )
    first, *new = scene.change().status.findings
    assert (ending in first.settled) if ending else first.settled is None
    assert first.object not in [each.object for each in new]


async def test_a_record_whose_findings_all_stand_is_not_written():
    scene = Scene(record({"revision": "since ever"}), **DETECT)
    scene.cluster.put(scene.change())
    checked(scene, Drift())
    await record_differences(scene.deps, scene.environment, "api", [difference()], complete=True)
    assert scene.cluster.patches == []


async def test_the_end_of_a_finding_is_not_written_over_a_newer_status():
    scene = Scene(record({}), **DETECT)
    checked(scene, Drift())
    scene.cluster.put(scene.change())
    with pytest.raises(ConflictError):
        await record_differences(scene.deps, scene.environment, "api", [], complete=True)


@cases(
    ("earlier", "count"),
    {
        "it is open": ([record({"revision": "since ever"})], 1),
        "it is open in the second record": ([record(phase="Closed"), record({"revision": "a"}, name=f"{RECORD}-2")], 1),
        "it had ended": ([record({"revision": "since ever", "settled": "reverted"})], 2),
        "it was a write with emergency access": ([record({"revision": "until noon"})], 2),
    },
)
async def test_after_a_restart_a_difference_continues_only_an_open_finding(earlier, count):
    scene = Scene(*earlier, **DETECT)
    await record_differences(scene.deps, scene.environment, "api", [difference()], complete=True)
    assert sum(map(len, scene.findings.values())) == count


@pytest.mark.parametrize(
    ("last", "complete", "count"), [(Drift(), True, 2), (None, True, 2), (Drift(), False, 1), (UNREADABLE, True, 1)]
)
async def test_a_change_that_returns_is_new_only_if_it_was_seen_to_be_gone(last, complete, count):
    scene = Scene(**DETECT)
    if last:
        checked(scene, last)
    for found in ([difference()], [], [difference()]):
        scene.clock.advance(MINUTE)
        await record_differences(scene.deps, scene.environment, "api", found, complete=complete)
    assert len(scene.findings[RECORD]) == count


@pytest.mark.parametrize(
    ("last", "reported", "count"),
    [(DRIFTED, [], 1), (DRIFTED, [difference()], 0), (DRIFTED, [difference(pod="app-1")], 1), (UNREADABLE, [], 0)],
)
def test_drift_is_reported_unless_the_comparison_has_the_same_field_of_the_same_object(last, reported, count):
    scene = Scene(**DETECT)
    checked(scene, last)
    assert len(unreported_drift(scene.deps, scene.environment, "api", reported)) == count


async def at_rest(**spec):
    scene = Scene(**spec or DETECT)
    scene.edit(workload(), status={"replicas": 1, "readyReplicas": 1, "availableReplicas": 1, "updatedReplicas": 1})
    scene.watches = FakeWatches(scene.deps)
    for _ in range(3):
        scene.clock.advance(10 * MINUTE)
        await compare_targets(scene.deps)
    return scene


async def idle_targets(scene):
    targets = IdleTargets(scene.deps, scene.environment)
    await targets.find()
    return targets


def key(scene):
    return scene.environment.target_key("api")


@cases(
    ("event", "is_idle"),
    {
        "nothing": (lambda _: None, True),
        "an object has changed": (lambda s: s.scale(), False),
        "the rules have changed": (lambda s: s.put(edited(s.environment, "spec", drift={"mode": "Correct"})), False),
        "its record has a new finding": (lambda s: s.put(record({})), False),
        "it is being deployed": (lambda s: s.start_deploying(), False),
        "a drift check is due": (lambda s: s.deps.drift.invalidate(key(s)), False),
        "another check has found drift": (lambda s: checked(s, DRIFTED), False),
        "another check has failed": (lambda s: checked(s, UNREADABLE), False),
        "it differs": (lambda s: s.deps.drift.record_differences(key(s), (difference(),)), False),
        "a finding stands": (lambda s: s.deps.drift.record_findings(key(s), {difference(): ""}), False),
        "status shows a correction": (lambda s: s.put(edited(s.environment, drift=[row(DriftState.UNCHANGED)])), False),
    },
)
async def test_a_target_is_idle_until(event, is_idle):
    scene = await at_rest()
    event(scene)
    targets = await idle_targets(scene)
    assert (scene.target in targets, len(targets)) == (is_idle, is_idle)


async def test_an_idle_target_is_read_after_somebody_had_emergency_access():
    scene = await at_rest(tier="Integration")
    scene.cluster.requests.clear()
    await compare_namespace(scene.deps, scene.cluster.namespaces[API])
    assert ("get", "Deployment", API, "") in scene.cluster.requests


async def test_a_target_without_drift_detection_is_idle_too_and_is_not_read():
    scene = await at_rest(tier="Integration")
    reads = scene.watches.count
    await compare_targets(scene.deps)
    assert scene.watches.count == reads


@cases(
    ("meanwhile", "has_read_all", "is_idle"),
    {
        "nothing has happened": (lambda _: None, True, True),
        "drift was not checked": (lambda _: None, False, False),
        "a promotion has started": (lambda s: s.start_deploying(), True, False),
        "a finding was recorded": (lambda s: s.put(record({})), True, False),
        "drift was found": (lambda s: checked(s, DRIFTED), True, False),
    },
)
async def test_a_target_becomes_idle_only_after_a_whole_comparison_without_news(meanwhile, has_read_all, is_idle):
    scene = await at_rest()
    scene.deps.comparisons.idle.clear()
    targets = await idle_targets(scene)
    with (targets.recording_drift if has_read_all else targets.recording)(scene.target):
        meanwhile(scene)
    await targets.watch(scene.target, scene.environment)
    assert bool(scene.deps.comparisons.idle) == is_idle


async def test_a_target_whose_deployment_ends_during_the_comparison_does_not_become_idle():
    scene = await at_rest()
    scene.deps.comparisons.idle.clear()
    with scene.deps.executions.reserve(API, "api", "promotion"):
        targets = await idle_targets(scene)
    with targets.recording_drift(scene.target):
        await targets.watch(scene.target, scene.environment)
    assert scene.deps.comparisons.idle == {}
