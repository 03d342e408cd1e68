"""What is marked, what cannot wait, and what old pods still need."""

from typing import Any

import pytest

from lockflight.policy.promotions.pruning import (
    annotations_to_unspare,
    by_identity,
    metadata_to_spare,
    stands_in_the_way,
    used_by_pods,
)
from lockflight.policy.targets.drift.ownership import SPARED

POLICY, TOOL = "helm.sh/resource-policy", "lockflight.dev/deployer"
OPTIONS, PRUNE = "argocd.argoproj.io/sync-options", "kustomize.toolkit.fluxcd.io/prune"


def live(annotations: dict[str, str]) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a", "annotations": annotations}}


def deployment(**pod: Any) -> dict[str, Any]:
    return {"kind": "Deployment", "spec": {"template": {"spec": {"containers": [{"name": "a"}], **pod}}}}


@pytest.mark.parametrize(
    ("before", "protection", "taken_back"),
    [
        ({}, {POLICY: "keep"}, {POLICY, SPARED}),
        ({TOOL: "Flux"}, {POLICY: "keep", PRUNE: "disabled"}, {POLICY, PRUNE, SPARED}),
        ({TOOL: "Flux", PRUNE: "disabled"}, {POLICY: "keep"}, {POLICY, SPARED}),
        ({TOOL: "ArgoCD", OPTIONS: "Validate=false"}, {OPTIONS: "Validate=false,Prune=false"}, {POLICY, SPARED}),
        ({POLICY: "keep"}, {POLICY: "keep"}, set()),
        ({POLICY: "Keep"}, {POLICY: "keep"}, set()),
        ({POLICY: "keep\n"}, {POLICY: "keep"}, set()),
    ],
)
def test_a_mark_stops_the_deployer_and_only_what_it_added_is_taken_back(
    before: dict[str, str], protection: dict[str, str], taken_back: set[str]
) -> None:
    marked = before | (metadata_to_spare(live(before)) or {}).get("annotations", {})
    assert protection.items() <= marked.items()
    assert metadata_to_spare(live(marked)) is None
    assert annotations_to_unspare(live(marked)).keys() == taken_back


def test_an_object_is_the_same_with_another_version_or_with_its_namespace_written_out() -> None:
    old = {"apiVersion": "autoscaling/v1", "kind": "HorizontalPodAutoscaler", "metadata": {"name": "a"}}
    new = {**old, "apiVersion": "autoscaling/v2", "metadata": {"name": "a", "namespace": "shop"}}
    elsewhere = {**old, "metadata": {"name": "a", "namespace": "other"}}
    assert len(by_identity([old, new, elsewhere, live({"helm.sh/hook": "test"})], "east/shop")) == 2


@pytest.mark.parametrize(
    ("obj", "is_in_the_way"),
    [
        (live({}), False),
        (deployment(), False),
        (deployment(volumes=[{"persistentVolumeClaim": {"claimName": "a"}}]), True),
        (deployment(containers=[{"ports": [{"hostPort": 80}]}]), True),
        ({"kind": "ValidatingWebhookConfiguration"}, True),
    ],
)
def test_only_what_can_block_new_pods_goes_at_once(obj: dict[str, Any], is_in_the_way: bool) -> None:
    assert stands_in_the_way(obj) is is_in_the_way


def test_only_running_pods_of_remaining_workloads_hold_on_to_objects() -> None:
    def pod(kind: str, owner: str, secret: str, phase: str = "Running") -> dict[str, Any]:
        spec = {"containers": [], "volumes": [{"projected": {"sources": [{"secret": {"name": secret}}]}}]}
        return {
            "metadata": {"ownerReferences": [{"kind": kind, "name": owner}]},
            "spec": spec,
            "status": {"phase": phase},
        }

    pods = [
        pod("ReplicaSet", "web-5d8f", "of-web"),
        pod("StatefulSet", "db", "of-db"),
        pod("StatefulSet", "web-cache", "of-a-removed-workload"),
        pod("Job", "report-29000000", "of-a-finished-job", "Succeeded"),
    ]
    assert {name for *_, name in used_by_pods(pods, {"web", "db", "report"})} == {"of-web", "of-db"}
