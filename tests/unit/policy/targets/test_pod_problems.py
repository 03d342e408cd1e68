"""Why pods are not ready."""

from typing import Any

import pytest

from lockflight.policy.targets.health.pod_problems import describe_problems, pod_problems, rejected_pods


def pod(name: str = "web-abc-1", *containers: dict[str, Any], **rest: Any) -> dict[str, Any]:
    return {"metadata": {"name": name}, "status": {"containerStatuses": list(containers), **rest}}


def waiting(reason: str, message: str = "", **rest: Any) -> dict[str, Any]:
    return {"name": "app", "image": "app:1", "state": {"waiting": {"reason": reason, "message": message}}, **rest}


UNSCHEDULED = {
    "conditions": [
        {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "0/3 nodes are available"}
    ]
}


@pytest.mark.parametrize(
    ("found", "text"),
    [
        (pod(**UNSCHEDULED), "cannot be scheduled: 0/3 nodes are available"),
        (pod("web-1", waiting("ErrImagePull", "not found")), "container app: image app:1 cannot be pulled: not found"),
        (
            pod("web-1", waiting("CreateContainerConfigError", 'secret "db" not found')),
            'created: secret "db" not found',
        ),
        (
            pod("web-1", waiting("CrashLoopBackOff", lastState={"terminated": {"exitCode": 3}})),
            "container app crashes, exit code 3",
        ),
    ],
)
def test_the_reason_why_a_pod_is_not_ready(found: dict[str, Any], text: str) -> None:
    (trouble,) = pod_problems(found)
    assert text in trouble.text


@pytest.mark.parametrize(
    "found",
    [
        pod("web-1", waiting("ContainerCreating")),
        pod("web-1", {"name": "app", "state": {"running": {}}}),
    ],
)
def test_starting_pods_have_no_problem(found: dict[str, Any]) -> None:
    assert pod_problems(found) == ()


def test_repeated_messages_are_the_same_problem() -> None:
    first, again = (
        pod_problems(pod("web-1", waiting(reason, text)))[0]
        for reason, text in (("ErrImagePull", "not found"), ("ImagePullBackOff", "Back-off pulling image"))
    )
    assert (first.pod, first.kind) == (again.pod, again.kind)


def test_pods_refused_by_a_quota_are_reported() -> None:
    full = {"type": "ReplicaFailure", "status": "True", "message": "exceeded quota: pods"}
    found = rejected_pods({"metadata": {"name": "web"}, "status": {"conditions": [full]}})
    assert found is not None
    assert describe_problems([found]) == "Pods of web: cannot be created: exceeded quota: pods"


def test_several_pods_are_one_line() -> None:
    found = [each for n in range(3) for each in pod_problems(pod(f"web-{n}", **UNSCHEDULED))]
    assert describe_problems(found) == "Pod web-0 (and 2 more): cannot be scheduled: 0/3 nodes are available"
