"""What counts as crashing, from what kubelets report, and which time counts as soak."""

from datetime import UTC, datetime, timedelta
from itertools import repeat

import pytest

from lockflight.api.environment import TargetStatus
from lockflight.api.health import MAX_INTERRUPTIONS, Interruption, InterruptionCause
from lockflight.api.release import DeploymentRecord
from lockflight.policy.history.soak_time import soak_ends_at, soaked_time
from lockflight.policy.targets.drift.expected import ExpectedObject
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.health.interruptions import merge_interruptions
from lockflight.policy.targets.health.judgment import needs_events, observed_health, workloads_among
from tests.kubelets import Pod, stamp

START = datetime(2026, 12, 1, 9, tzinfo=UTC)
DIGEST = "sha256:" + "a" * 64
TARGET = TargetStatus(
    application="payments", namespace="payments-uat", release="payments-1", version="1.0.0", digest=DIGEST,
    plan_digest=DIGEST, promotion_uid="uid", promotion="p", state="Succeeded", deployed_at=START,
)  # fmt: skip


def minute(number):
    return START + timedelta(minutes=number)


def workload(kind="Deployment", api_version="apps/v1", name="payments-app", replicas=2, **status):
    head = {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}}
    return {**head, "spec": {"replicas": replicas}, "status": status or {"readyReplicas": replicas}}


def check(now, pods=(), previous=None, objects=None, expected=None, events=()):
    objects = [workload()] if objects is None else objects
    workloads = workloads_among([ExpectedObject((each,)) for each in expected or objects], "payments-uat")
    reported = [each.at(now) if isinstance(each, Pod) else each for each in pods]
    return observed_health(TARGET, previous, workloads, {ref_of(each): each for each in objects}, reported, now, events)


def follow(pods_at, minutes, objects_at=lambda _: None):
    """The health at each minute. Checking twice changes nothing."""
    history = [check(START)]
    for number in range(1, minutes + 1):
        pods = [each for each in pods_at(number) if not isinstance(each, Pod) or each.created <= minute(number)]
        history.append(check(minute(number), pods, history[-1], objects_at(number)))
        assert check(minute(number), pods, history[-1], objects_at(number)) == history[-1]
    return history


@pytest.mark.parametrize(("seconds", "found_within"), [(0, 3), (1, 3), (20, 3), (60, 4), (15 * 60, 46), (50 * 60, 151)])
def test_a_container_that_keeps_exiting_is_found_and_stays_so(seconds, found_within):
    history = follow(lambda _: [Pod(START + timedelta(seconds=1), repeat(seconds))], 240)
    assert {each.state for each in history[found_within:]} == {"Crashing"}
    assert abs(history[-1].since - (START + timedelta(seconds=seconds))) <= timedelta(seconds=20)


@pytest.mark.parametrize(
    "pods",
    [
        pytest.param([Pod(START, [300])], id="one restart"),
        pytest.param([Pod(minute(-1), [5, 600])], id="one restart after one during the deployment"),
        pytest.param([Pod(START, repeat(2 * 3600))], id="a restart every two hours"),
        pytest.param([Pod(minute(-3), [1] * 5)], id="crashes during the deployment"),
        pytest.param([Pod(START, [60] * 9, exit_code=255, reason="Unknown")], id="the node restarts"),
        pytest.param([Pod(START, repeat(5), name="payments-app-admin-77c-a")], id="another application"),
    ],
)
def test_these_neither_raise_an_alarm_nor_hold_the_soak(pods):
    assert {(each.state, each.crashes) for each in follow(lambda _: pods, 400)} == {("Healthy", None)}


def test_new_pods_that_crash_until_their_database_is_there_lose_no_time():
    pods = [Pod(minute(5 + 2 * number), [1] * 4, name=f"payments-app-5d8f-{number}") for number in range(6)]
    history = follow(lambda _: pods, 25)
    assert {each.state for each in history} == {"Healthy"}
    assert history[6].crashes is not None
    assert (history[-1].crashes, history[-1].interruptions, history[-1].restarts) == (None, (), 24)


@pytest.mark.parametrize(
    "change",
    [
        pytest.param(lambda pod: pod["metadata"].update(deletionTimestamp=stamp(START)), id="terminating"),
        pytest.param(lambda pod: pod["status"].update(phase="Failed", reason="Evicted"), id="evicted"),
        pytest.param(lambda pod: pod["metadata"]["ownerReferences"][0].update(kind="Job"), id="of a Job"),
        pytest.param(lambda pod: pod["metadata"].pop("ownerReferences"), id="of a hook"),
    ],
)
def test_pods_that_are_not_meant_to_run_do_not_count(change):
    pod = Pod(START, repeat(20)).at(minute(30))
    assert check(minute(30), [pod]).state == "Crashing"
    change(pod)
    assert check(minute(30), [pod]) == check(minute(30))


@pytest.mark.parametrize(
    ("restart_policy", "exit_code", "state"), [(None, 1, "Crashing"), (None, 0, "Healthy"), ("Always", 0, "Crashing")]
)
def test_an_init_container_may_complete_but_a_sidecar_may_not(restart_policy, exit_code, state):
    spec = {"initContainers": [{"name": "app", "restartPolicy": restart_policy}]}
    pod = Pod(START, repeat(5), exit_code=exit_code).at(minute(30), spec)
    pod["status"]["initContainerStatuses"] = pod["status"].pop("containerStatuses")
    assert check(minute(30), [pod]).state == state


def test_a_container_that_cannot_be_started_crashes():
    pod = Pod(START, repeat(0), exit_code=128, reason="StartError").at(minute(30))
    pod["status"]["containerStatuses"][0]["lastState"]["terminated"]["startedAt"] = "1970-01-01T00:00:00Z"
    health = check(minute(30), [pod])
    assert (health.state, health.last_crash.reason) == ("Crashing", "StartError")


def test_replacing_the_pods_does_not_end_the_crashes():
    history = follow(lambda now: [Pod(minute(10 * (now // 10)), repeat(60), name=f"payments-app-5d8f-{now // 10}")], 60)
    assert {(each.state, each.since) for each in history[4:]} == {("Crashing", minute(1))}


def test_scaling_to_zero_does_not_heal_a_release_that_keeps_crashing():
    def objects(number):
        return [workload(replicas=0, observedGeneration=2)] if number > 10 else None

    crashing = follow(lambda number: [Pod(START, repeat(20))] if number <= 10 else [], 60, objects)
    idle = follow(lambda _: [], 60, objects)
    assert ({each.state for each in crashing[11:]}, idle[-1].state) == ({"Gone"}, "Healthy")


def test_after_ten_quiet_minutes_only_the_time_of_the_crashes_is_lost():
    history = follow(lambda _: [Pod(START, [3600 * 2, 60, 60, 60])], 140)
    assert [history[number].state for number in (120, 124, 133, 135)] == ["Healthy", "Crashing", "Crashing", "Healthy"]
    (lost,) = history[-1].interruptions
    assert (lost.since, lost.until) == (minute(120), minute(123.5))


def test_crashes_while_no_operator_looked_are_found_afterwards():
    (lost,) = check(minute(600), [Pod(START, [3600 * 2, *[60] * 12])], check(START)).interruptions
    assert abs(lost.since - minute(120)) <= timedelta(minutes=1)
    assert lost.until > minute(160)


def test_the_first_check_takes_no_time_away_for_crashes_that_are_over():
    health = check(minute(600), [Pod(START, [60] * 12)])
    assert (health.state, health.restarts, health.crashes, health.interruptions) == ("Healthy", 12, None, ())


def test_missing_replicas_are_an_alarm_only_if_no_new_pods_come():
    def pods(now):
        return [Pod(minute(min(now, 20)))]

    history = follow(pods, 30, lambda _: [workload(replicas=20, readyReplicas=19)])
    assert {each.state for each in history[:25]} == {"Healthy"}
    assert (history[25].state, history[25].message) == ("Degraded", "Deployment payments-app has 19 of 20")


def test_replicas_of_all_kinds_are_added_up_without_surplus_ones():
    hook = workload(name="hook")
    hook["metadata"]["annotations"] = {"helm.sh/hook": "pre-upgrade"}
    objects = [
        workload(readyReplicas=3),
        workload("StatefulSet", replicas=3, readyReplicas=1),
        workload("DaemonSet", numberReady=4, desiredNumberScheduled=5),
        workload("Rollout", "argoproj.io/v1alpha1"),
        workload(name="idle", replicas=0, observedGeneration=1),
        workload("Job", "batch/v1"),
        hook,
    ]
    health = check(START, objects=objects)
    assert (health.ready_replicas, health.replicas) == (9, 12)


def test_a_release_is_gone_when_all_of_its_workloads_are():
    both = [workload(), workload("StatefulSet")]
    assert check(START, objects=both[:1], expected=both).state == "Degraded"
    gone = check(minute(1), objects=[], expected=both)
    back = check(minute(9), previous=gone, objects=both)
    assert (gone.state, back.state) == ("Gone", "Healthy")
    assert back.interruptions == (Interruption(cause="Gone", since=minute(1), until=minute(9)),)


def evicted(message):
    return {"phase": "Failed", "reason": "Evicted", "message": message}


FULL = evicted('Usage of EmptyDir volume "tmp" exceeds the limit "1Mi". ')
DISRUPTED = {"conditions": [{"type": "DisruptionTarget", "status": "True", "reason": "TerminationByKubelet"}]}


def ended(since, until, status):
    pod = Pod(minute(since), name=f"payments-app-5d8f-{until}", readiness=(False, minute(until))).at(minute(until))
    return pod | {"status": pod["status"] | status}


@pytest.mark.parametrize(
    ("status", "is_crash"),
    [
        (FULL, True),
        (evicted('Container app exceeded its local ephemeral storage limit "1Mi". '), True),
        (evicted("Pod ephemeral local storage usage exceeds the total limit of containers 1Mi. "), True),
        ({"phase": "Succeeded"}, True),
        ({"phase": "Succeeded"} | DISRUPTED, False),
        (evicted("The node was low on resource: ephemeral-storage. ") | DISRUPTED, False),
        (evicted("Pod was rejected: The node had condition: [DiskPressure]. "), False),
    ],
)
def test_only_evictions_for_exceeding_its_own_limits_are_crashes(status, is_crash):
    history = follow(lambda now: [ended(each, each + 1, status) for each in range(min(now, 8))], 18)
    assert {each.state for each in history[3:18]} == {"Crashing" if is_crash else "Healthy"}
    assert (history[18].state, history[18].interruptions) == ("Healthy", (crashing(1, 8),) if is_crash else ())


def test_an_evicted_pod_without_a_time_has_ended_when_the_next_one_was_created():
    def pods(now):
        found = [ended(each, each + 1, FULL | {"conditions": []}) for each in range(min(now, 4))]
        return [*found, Pod(minute(min(now, 4)))]

    assert follow(pods, 5)[4].state == "Crashing"


@pytest.mark.parametrize(
    "lives", [[(0, 20), (0, 22), (0, 24)], [(0, 70), (70, 140), (140, 210)], [(-9, -6), (-6, -3), (-3, -1)]]
)
def test_evictions_side_by_side_far_apart_or_before_the_deployment_are_no_series(lives):
    history = follow(lambda now: [ended(*life, FULL) for life in lives if life[1] <= now], 211)
    assert {(each.state, each.crashes) for each in history} == {("Healthy", None)}


@pytest.mark.parametrize(("name", "state"), [("payments-app-0", "Crashing"), ("payments-app-admin-0", "Healthy")])
def test_the_evictions_of_a_stateful_set_are_read_from_events_while_its_pod_is_new(name, state):
    objects, health, events = [workload("StatefulSet")], None, []
    for number in (2, 4, 6):
        events.append(FULL | {"involvedObject": {"name": name}, "lastTimestamp": stamp(minute(number))})
        health = check(minute(number), (), health, objects, events=events)
    assert check(minute(12), (), health, objects).state == state
    pod = Pod(minute(6), name="payments-app-0").at(minute(6))
    pod["metadata"]["ownerReferences"][0]["kind"] = "StatefulSet"
    workloads = workloads_among([ExpectedObject(tuple(objects))], "payments-uat")
    assert [needs_events(TARGET, workloads, [pod], minute(now)) for now in (7, 12)] == [True, False]


def test_an_outage_of_one_workload_has_the_times_of_its_pods_however_late_the_check():
    pods = [Pod(START, readiness=(False, minute(since))) for since in (3, 10)]
    down = check(minute(60), pods, check(START), [workload(readyReplicas=0), workload("StatefulSet")])
    back = check(minute(99), [Pod(START, readiness=(True, minute(since))) for since in (70, 80)], down)
    assert (down.state, back.state, back.outage) == ("Degraded", "Healthy", None)
    assert back.interruptions == (Interruption(cause="NotReady", since=minute(10), until=minute(70)),)


def test_neither_new_pods_nor_scaling_to_zero_end_an_outage():
    history = follow(
        lambda now: [Pod(minute(now))], 20, lambda now: [workload(replicas=int(now < 10), readyReplicas=0)]
    )
    assert {(each.state, each.outage.since) for each in history[6:]} == {("Degraded", minute(1))}


def test_workloads_that_are_meant_to_have_no_pods_have_no_outage():
    idle = [workload(replicas=0), workload("DaemonSet", desiredNumberScheduled=0), workload("CronJob", "batch/v1")]
    assert {(each.state, each.outage) for each in follow(lambda _: [], 9, lambda _: idle)} == {("Healthy", None)}


def test_a_workload_that_often_starts_from_zero_loses_only_the_time_of_its_starts():
    history = follow(lambda _: [], 200, lambda now: [workload(replicas=int(now % 10 == 1), readyReplicas=0)])
    seen = merge_interruptions(each for health in history for each in health.interruptions)
    assert sum((each.until - each.since for each in seen), timedelta()) == timedelta(minutes=20)
    assert {each.state for each in history} == {"Healthy"}


def crashing(since, until=None):
    return Interruption(cause=InterruptionCause.CRASHING, since=minute(since), until=until and minute(until))


def test_time_that_is_lost_in_two_clusters_at_once_is_lost_once():
    interruptions = merge_interruptions([crashing(15, 30), crashing(-9, 5), crashing(10, 20), crashing(200, 300)])
    deployment_record = DeploymentRecord(
        name="uat", digest=DIGEST, deployed_at=START, running_since=START, interruptions=interruptions
    )
    end = soak_ends_at(deployment_record, START, timedelta(hours=1))
    assert (end, soaked_time(deployment_record, end)) == (minute(85), timedelta(hours=1))


def test_too_many_interruptions_never_give_time_back():
    many = [crashing(20 * number, 20 * number + 5) for number in range(30)]
    merged = merge_interruptions([*many, crashing(700)])
    assert len(merged) == MAX_INTERRUPTIONS
    assert all(any(m.since <= each.since and each.until <= m.until for m in merged[:-1]) for each in many)
    assert merge_interruptions([*merged, *many]) == merged
