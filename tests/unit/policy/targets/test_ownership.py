"""Which running objects a first deployment takes over."""

from typing import Any

import pytest

from lockflight.policy.common.pointers import IgnoredFields
from lockflight.policy.targets.drift.ownership import keeping_ignored_fields, metadata_to_take_over


def _live(**metadata: Any) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web", "namespace": "shop", **metadata}}


@pytest.mark.parametrize(
    "metadata",
    [
        {"namespace": "kube-system"},
        {"namespace": None},
        {"ownerReferences": [{"kind": "ExternalSecret", "controller": True}]},
        {"annotations": {"meta.helm.sh/release-name": "other"}},
        {"annotations": {"meta.helm.sh/release-name": "web", "meta.helm.sh/release-namespace": "other"}},
    ],
)
def test_what_belongs_to_somebody_else_is_left_alone(metadata: dict[str, Any]) -> None:
    assert metadata_to_take_over(_live(**metadata), "shop", "web") is None


def test_only_the_fields_of_earlier_manifests_change_their_owner() -> None:
    def entry(manager: str, field: str) -> dict[str, Any]:
        return {"manager": manager, "operation": "Update", "fieldsV1": {"f:spec": {f"f:{field}": {}}}}

    fields = [entry("argocd-controller", "ports"), entry("kustomize-controller", "type"), entry("metallb", "ip")]
    metadata = metadata_to_take_over(_live(managedFields=fields), "shop", "web")

    assert metadata is not None
    assert {each["manager"]: list(each["fieldsV1"]["f:spec"]) for each in metadata["managedFields"]} == {
        "metallb": ["f:ip"],
        "helm": ["f:ports", "f:type"],
    }


def test_a_takeover_keeps_ignored_fields_that_the_release_lacks_unless_they_decide_what_runs() -> None:
    web, proxy = {"name": "web", "args": ["-v"], "resources": {"limits": {}}}, {"name": "proxy", "image": "proxy"}
    owned = {
        f'k:{{"name":"{each["name"]}"}}': {f"f:{field}": {} for field in each}
        for each in (web, proxy | {"resources": 1})
    }
    fields = {"f:spec": {"f:replicas": {}, "f:paused": {}, "f:containers": owned}}
    live = _live(managedFields=[{"manager": "kustomize-controller", "operation": "Apply", "fieldsV1": fields}])
    live["spec"] = {"replicas": 3, "paused": True, "containers": [web, proxy | {"resources": {}}]}
    ignored = IgnoredFields(["/spec/replicas", "/spec/containers/*/resources", "/spec/containers/*/args"])
    desired = {"spec": {"containers": [{"name": "web"}]}}

    edit = keeping_ignored_fields(metadata_to_take_over(live, "shop", "web"), desired, live, ignored)

    assert edit is not None
    helm, kept = (each["fieldsV1"]["f:spec"] for each in edit["managedFields"])
    assert kept == {"f:replicas": {}, "f:containers": {'k:{"name":"web"}': {"f:resources": {}}}}
    assert list(helm) == ["f:paused", "f:containers"]
