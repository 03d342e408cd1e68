"""What Kubernetes says about new pods that do not start, and what of it is no longer true."""

from datetime import UTC, datetime
from typing import Any

import pytest

from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.health.pod_problems import PodProblem
from lockflight.policy.targets.health.start_problems import (
    Sighting,
    describe_causes,
    last_word,
    start_problems,
    suspects,
)
from lockflight.workflow.targets.deployers.start_problems import awaited_refs

Object = dict[str, Any]
EARLIER, APPLIED, LATER = (f"2026-11-24T10:0{minute}:00Z" for minute in (0, 5, 6))
HOOK = {"helm.sh/hook": "pre-upgrade"}
QUOTA = "exceeded quota: compute"


def thing(kind: str, name: str = "web", status: Object | None = None, **meta: Any) -> Object:
    api = {"Job": "batch/v1", "PersistentVolumeClaim": "v1"}.get(kind, "apps/v1")
    metadata = {"name": name, "uid": f"uid-{name}", "creationTimestamp": APPLIED, **meta}
    return {"apiVersion": api, "kind": kind, "metadata": metadata, "spec": {}, "status": status or {}}


def pod(owner: str = "ReplicaSet/web-7f", created: str = APPLIED, spec: Object | None = None, **status: Any) -> Object:
    kind, name = owner.split("/")
    owners = [{"kind": kind, "name": name, "controller": True}]
    metadata = {"name": f"{name}-x", "uid": f"uid-{name}-x", "creationTimestamp": created, "ownerReferences": owners}
    return {"metadata": metadata, "spec": spec or {}, "status": status}


def event(about: str, reason: str, message: str, at: str = LATER, **fields: Any) -> Object:
    kind, name = about.split("/")
    involved = {"kind": kind, "name": name, "uid": f"uid-{name}"}
    return {
        "involvedObject": involved,
        "type": "Warning",
        "reason": reason,
        "message": message,
        "lastTimestamp": at,
    } | fields


def container(**state: Any) -> list[Object]:
    return [{"name": "app", "state": state}]


def said(objects: list[Object], pods: list[Object], events: list[Object], awaited: Any = None) -> str:
    seen, live = Sighting(pods, events), {ref_of(obj): obj for obj in objects}
    refs = suspects(awaited or [ref_of(objects[0])], seen)
    return describe_causes(start_problems(refs, live, seen, datetime(2026, 11, 24, 10, 5, tzinfo=UTC)), brief=False)


READY = [{"type": "Ready", "status": "True"}]
OLD = pod("ReplicaSet/web-1a", EARLIER, conditions=READY)
WEB = thing("Deployment")
REFUSED = thing("Deployment", status={"conditions": [{"type": "ReplicaFailure", "status": "True", "message": QUOTA}]})
CRASHES = container(waiting={"reason": "CrashLoopBackOff"})
RUNS = container(running={"startedAt": APPLIED})
PROBE = event("Pod/web-7f-x", "Unhealthy", "Readiness probe failed: db://aHVudGVyMg==@db: connection refused")
MOUNT = event("Pod/web-7f-x", "FailedMount", 'secret "tls" not found')


def test_a_refusal_is_named_while_old_pods_run_with_its_latest_cause() -> None:
    assert said([REFUSED], [OLD], []) == f"Pods of web: cannot be created: {QUOTA}"
    since = event("ReplicaSet/web-7f", "FailedCreate", "violates PodSecurity")
    assert said([REFUSED], [OLD], [since]) == "Pods of web: cannot be created: violates PodSecurity"


@pytest.mark.parametrize("kind", ["StatefulSet", "DaemonSet", "Job"])
def test_other_workloads_say_it_in_events_until_they_create_a_pod(kind: str) -> None:
    workload, refusal = thing(kind, status={"desiredNumberScheduled": 1}), event(f"{kind}/web", "FailedCreate", QUOTA)
    assert said([workload], [pod(f"{kind}/web", EARLIER)], [refusal]) == f"Pods of web: cannot be created: {QUOTA}"
    assert not said([workload], [pod(f"{kind}/web", LATER)], [refusal])
    assert not said([thing(kind, status=workload["status"], uid="created-again")], [], [refusal])


@pytest.mark.parametrize(
    ("status", "events", "text"),
    [
        ({}, [MOUNT], 'FailedMount: secret "tls" not found'),
        ({"containerStatuses": RUNS}, [MOUNT], "container app runs, but is not ready"),
        ({"containerStatuses": RUNS}, [PROBE], "Unhealthy: Readiness probe failed … connection refused"),
        (
            {"containerStatuses": container(waiting={"reason": "PostStartHookError", "message": "aHVudGVyMg=="})},
            [],
            "container app waits: PostStartHookError",
        ),
        ({"initContainerStatuses": RUNS}, [], "init container app has not finished"),
        (
            {"initContainerStatuses": container(terminated={"exitCode": 137, "reason": "OOMKilled"})},
            [],
            "container app has failed, exit code 137 (OOMKilled)",
        ),
        ({"phase": "Failed", "reason": "OutOfcpu", "message": "no room"}, [], "has failed: OutOfcpu: no room"),
    ],
)
def test_why_a_new_pod_is_not_ready(status: Object, events: list[Object], text: str) -> None:
    assert said([WEB], [OLD, pod(**status)], events) == f"Pod web-7f-x: {text}"


def test_a_claim_is_named_until_it_is_bound() -> None:
    waiting = pod(spec={"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]})
    events = [event("PersistentVolumeClaim/data", "FailedBinding", "no volumes", type="Normal")]
    pending, bound = (thing("PersistentVolumeClaim", "data", {"phase": phase}) for phase in ("Pending", "Bound"))
    assert (
        said([WEB, pending], [waiting], events) == "PersistentVolumeClaim data: is not bound: FailedBinding: no volumes"
    )
    assert not said([WEB, bound], [waiting], events)


@pytest.mark.parametrize(
    ("pods", "events"),
    [
        ([pod("ReplicaSet/web-1a", EARLIER, containerStatuses=CRASHES), pod()], []),
        ([pod("ReplicaSet/web-1a", EARLIER, phase="Failed", reason="Evicted")], []),
        ([pod("ReplicaSet/web-admin-7f", containerStatuses=CRASHES)], []),
        ([pod(conditions=READY)], [MOUNT]),
        ([pod()], [event("Pod/web-7f-x", "FailedScheduling", "no nodes")]),
        ([pod()], [event("ReplicaSet/web-7f", "FailedCreate", QUOTA)]),
    ],
)
def test_old_pods_other_workloads_and_what_is_over_are_no_cause(pods: list[Object], events: list[Object]) -> None:
    assert not said([WEB], pods, events)


def test_hooks_are_found_under_random_names_but_not_from_earlier_actions() -> None:
    first, again = (thing("Job", f"migrate-{suffix}", annotations=HOOK) for suffix in ("a1", "a2"))
    test = thing("Job", "smoke", annotations={"helm.sh/hook": "test"})
    awaited = awaited_refs([first, test], "upgrade", "shop", [again, test])
    assert [ref.name for ref in awaited] == ["migrate*"]
    refusal = [event("Job/migrate-k9", "FailedCreate", QUOTA)]
    assert QUOTA in said([thing("Job", "migrate-k9", annotations=HOOK)], [], refusal, awaited)
    assert not said([thing("Job", "migrate-k9", annotations=HOOK, creationTimestamp=EARLIER)], [], refusal, awaited)


def test_what_deleted_pods_said_is_kept_for_the_end() -> None:
    seen, ended = PodProblem("work-x", "image", "no image"), PodProblem("work", "Job", "DeadlineExceeded", of="Job")
    assert last_word([seen], [ended]) == (ended, seen)
    crash = PodProblem("work-x", "crash", "crashes")
    assert last_word([seen], [crash]) == (crash,)


@pytest.mark.parametrize("reason", ["ErrImagePull", "RunContainerError", "Other"])
def test_the_brief_form_quotes_nothing(reason: str) -> None:
    state = {"waiting": {"reason": reason, "message": "aHVudGVyMg== not found"}}
    waiting = pod(containerStatuses=[{"name": "app", "image": "aHVudGVyMg==", "state": state}])
    refusal = event("ReplicaSet/web-7f", "FailedCreate", "aHVudGVyMg==: exceeded quota")
    problems = start_problems(
        [ref_of(REFUSED)], {ref_of(REFUSED): REFUSED}, Sighting([waiting], [refusal]), began_at=None
    )
    brief = describe_causes(problems, brief=True)
    assert brief.startswith("Pods of web: cannot be created: exceeded quota; Pod web-7f-x: container app")
    assert "aHVudGVyMg" not in brief
