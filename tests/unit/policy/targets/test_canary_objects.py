"""What Argo Rollouts and Flagger write is no drift, and what else happens to their objects is."""

from datetime import timedelta
from typing import Any

import pytest

from lockflight.insight.plans.needs.rules import missing_rules
from lockflight.policy.plans.canaries import planned_canaries
from lockflight.policy.targets.access.profiles import WORKLOAD_IDENTITY
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.drift.manifest_comparison import (
    NOTHING_IGNORED,
    added,
    compare_with_manifests,
    possible_drift,
)
from tests.canaries import canary, deployment, pod, rollout, template


def written_by(manager: str, obj: dict[str, Any], spec_fields: dict[str, Any]) -> dict[str, Any]:
    entry = {"manager": manager, "operation": "Update", "fieldsV1": {"f:spec": spec_fields}}
    return {**obj, "metadata": {**obj["metadata"], "managedFields": [entry]}}


def other(kind: str, **spec: Any) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": "web"}, "spec": spec}


def compared(manifests: list[Any], live: list[Any], pods: list[Any]) -> list[str]:
    return [
        each.readable
        for each in compare_with_manifests(
            manifests, {ref_of(obj): obj for obj in live}, pods, injected=(), additions=WORKLOAD_IDENTITY
        )
    ]


SCALED = deployment(replicas=0), {"f:replicas": {}}
ROUTE = other("VirtualService", http=[{"host": "a", "weight": 100}])


@pytest.mark.parametrize(
    ("desired", "live", "fields"),
    [
        (deployment(replicas=2), *SCALED),
        ({**deployment(), "spec": {"template": template()}}, *SCALED),
        (other("Service", selector={"app": "a"}), other("Service", selector={"app": "a-primary"}), {"f:selector": {}}),
        (ROUTE, other("VirtualService", http=[{"host": "a", "weight": 80}]), {"f:http": {}}),
    ],
)
def test_replicas_and_routing_are_drift_unless_the_controller_set_them(desired: Any, live: Any, fields: Any) -> None:
    by_flagger = written_by("flagger", live, fields)
    assert possible_drift(desired, by_flagger, NOTHING_IGNORED) == ()
    assert added(desired, by_flagger, NOTHING_IGNORED) == ()
    assert possible_drift(desired, written_by("kubectl-edit", live, fields), NOTHING_IGNORED)


def test_another_destination_is_drift_whoever_owns_the_route() -> None:
    live = written_by(
        "rollouts-controller", other("VirtualService", http=[{"host": "b", "weight": 80}]), {"f:http": {}}
    )
    assert [each.path for each in possible_drift(ROUTE, live, NOTHING_IGNORED)] == ["/spec/http/0/host"]


@pytest.mark.parametrize("by_reference", [False, True])
def test_the_current_pods_of_a_rollout_are_compared_with_its_template(*, by_reference: bool) -> None:
    objects = [rollout()]
    if by_reference:
        objects.append(deployment())
        objects[0]["spec"] = {"workloadRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}}
    assert compared(objects, objects, [pod("new", "new"), pod("old", "old")]) == []
    (difference,) = compared(objects, objects, [pod("new", "other")])
    assert "Pod web-new-1 of Rollout web" in difference
    assert "is other, promoted was new" in difference


def test_flaggers_copies_are_compared_unless_the_last_analysis_failed() -> None:
    settings = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "web"}, "data": {"A": "1"}}
    copy = {**settings, "metadata": {"name": "web-primary"}}
    manifests = [canary("Succeeded"), deployment(), settings]
    assert compared(manifests, [*manifests, deployment(primary=True), copy], []) == []

    changed = [deployment("other", primary=True), {**copy, "data": {"A": "2"}}]
    found = compared(manifests, [*manifests, *changed], [])
    assert [text.partition(":")[0] for text in found] == ["Deployment web-primary", "ConfigMap web-primary"]
    assert compared(manifests, [canary("Failed", lastAppliedSpec="other"), *manifests[1:], *changed], []) == []


ANALYSIS = {
    "kind": "AnalysisTemplate",
    "metadata": {"name": "errors"},
    "spec": {"metrics": [{"interval": "1m", "count": 5, "initialDelay": "30s"}, {"count": "{{args.count}}"}]},
}
STEPS = [
    {"pause": {"duration": 30}},
    {"pause": {"duration": "1h30m"}},
    {"pause": {}},
    {"analysis": {"templates": [{"templateName": "errors"}, {"templateName": "elsewhere"}]}},
]


@pytest.mark.parametrize(
    ("obj", "seconds"),
    [
        (rollout(STEPS), 30 + 5400 + 330),
        (rollout([None, {"pause": {"duration": "soon"}}, {"analysis": {"templates": "x"}}]), 0),
        (rollout([{"pause": {"duration": "999999999h"}}]), 365 * 86400),
        (canary(), (5 + 4) * 60),
    ],
)
def test_the_planned_duration_comes_from_the_manifests(obj: Any, seconds: int) -> None:
    assert [each.duration for each in planned_canaries([obj, ANALYSIS])] == [timedelta(seconds=seconds)]


def test_the_deployer_needs_the_status_of_a_canary_to_stop_it() -> None:
    wanted = {"apiGroups": ["argoproj.io"], "resources": ["rollouts/status"], "verbs": ["patch"]}
    assert wanted in missing_rules([rollout()], [], namespace="").rules


def test_kinds_of_other_projects_are_no_canaries() -> None:
    assert planned_canaries([{**rollout(), "apiVersion": "rollouts.kruise.io/v1beta1"}, other("Canary")]) == ()
