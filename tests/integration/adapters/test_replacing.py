"""The API server judges which fields are immutable."""

from typing import Any

import pytest

from lockflight.adapters.api_client import KubeClient
from lockflight.adapters.clock import SystemClock
from lockflight.adapters.kube import KubeCluster
from lockflight.devcluster.external import ClusterLike
from lockflight.policy.plans.model import deployer_user
from tests.apiserver import connected
from tests.real import apply, new_namespace
from tests.waiting import eventually

Object = dict[str, Any]
RBAC = "rbac.authorization.k8s.io"
POD = {"containers": [{"name": "app", "image": "registry.example/app:1"}]}
DISK = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
GAUGE = {
    "type": "object",
    "properties": {
        "unit": {"type": "string", "x-kubernetes-validations": [{"rule": "self == oldSelf", "message": "choose once"}]},
        "limit": {"type": "integer", "maximum": 10},
    },
}


def _object(api_version: str, kind: str, **fields: Any) -> Object:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": "it"}, **fields}


def _deployment(app: str = "a", **spec: Any) -> Object:
    template = {"metadata": {"labels": {"app": app}}, "spec": POD}
    selector = {"matchLabels": {"app": app}}
    return _object("apps/v1", "Deployment", spec={"replicas": 0, "selector": selector, "template": template} | spec)


def _job(*command: str) -> Object:
    pod = {"restartPolicy": "Never", "containers": [POD["containers"][0] | {"command": command}]}
    return _object("batch/v1", "Job", spec={"template": {"spec": pod}})


def _binding(role: str) -> Object:
    return _object(f"{RBAC}/v1", "RoleBinding", roleRef={"apiGroup": RBAC, "kind": "ClusterRole", "name": role})


def _service(**spec: Any) -> Object:
    return _object("v1", "Service", spec={"ports": [{"port": 80}]} | spec)


def _claim(storage_class: str) -> Object:
    return _object("v1", "PersistentVolumeClaim", spec=DISK | {"storageClassName": storage_class})


def _gauge(**spec: Any) -> Object:
    return _object("replacing.example/v1", "Gauge", spec=spec)


CASES = {
    "selector": (_deployment("a"), _deployment("b"), ("spec.selector",)),
    "job": (_job("a"), _job("b"), ("spec.template",)),
    "role": (_binding("view"), _binding("edit"), ("roleRef",)),
    "headless": (_service(), _service(clusterIP="None"), ("spec.clusterIPs[0]",)),
    "class": (_claim("slow"), _claim("fast"), ("spec",)),
    "type": (_object("v1", "Secret"), _object("v1", "Secret", type="example.com/other"), ("type",)),
    "rule of a CRD": (_gauge(unit="m"), _gauge(unit="ft"), ("spec.unit",)),
    "mutable": (_gauge(limit=1), _gauge(limit=2), None),
    "invalid": (_gauge(limit=1), _gauge(limit=11), None),
    "invalid as well": (_deployment("a"), _deployment("b", replicas=-1), None),
    "default in the way": (_deployment(), _deployment(strategy={"type": "Recreate"}), None),
    "not permitted": (_binding("view"), _binding("cluster-admin"), None),
}


@pytest.fixture(scope="module")
def gauges(cluster: ClusterLike) -> None:
    """A custom resource with a rule against changes, whose message does not say so."""
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"spec": GAUGE}}}
    spec = {
        "group": "replacing.example",
        "scope": "Namespaced",
        "names": {"plural": "gauges", "kind": "Gauge"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    name = {"metadata": {"name": "gauges.replacing.example"}}
    apply(cluster, _object("apiextensions.k8s.io/v1", "CustomResourceDefinition", spec=spec) | name)
    connected(cluster.kubeconfig()).wait_for_crds()


@pytest.fixture(scope="module")
def namespace(cluster: ClusterLike, gauges: None) -> str:
    name = new_namespace(cluster)
    rule = {"apiGroups": ["replacing.example"], "resources": ["gauges"], "verbs": ["*"]}
    metadata = {"metadata": {"name": "gauges", "namespace": name}}
    binding = {
        "roleRef": {"apiGroup": RBAC, "kind": "Role", "name": "gauges"},
        "subjects": [{"apiGroup": RBAC, "kind": "User", "name": deployer_user(name)}],
    }
    apply(cluster, _object(f"{RBAC}/v1", "Role", rules=[rule]) | metadata, _binding("") | binding | metadata)
    api, path = connected(cluster.kubeconfig("admin")), f"/apis/replacing.example/v1/namespaces/{name}/gauges"
    as_deployer = [("Impersonate-User", deployer_user(name))]
    eventually(lambda: api.request("GET", path, None, "application/json", as_deployer).status == 200, "its rights")
    return name


@pytest.mark.parametrize("case", CASES)
async def test_only_a_valid_object_that_cannot_be_updated_is_reported(
    client: KubeClient, namespace: str, case: str
) -> None:
    target, (before, after, fields) = KubeCluster(client, SystemClock()), CASES[case]
    name = {"metadata": {"name": case.replace(" ", "-").lower()}}
    assert await target.refused_update(namespace, before | name) is None
    await target.apply_object(namespace, before | name)

    refusal = await target.refused_update(namespace, after | name)

    assert (refusal.fields if refusal else None) == fields


async def test_only_the_object_that_was_judged_is_deleted(
    cluster: ClusterLike, client: KubeClient, namespace: str
) -> None:
    target, api = KubeCluster(client, SystemClock()), connected(cluster.kubeconfig("admin"))
    await target.apply_object(namespace, _service())
    live = api.get("service", "it", namespace)
    former = live | {"metadata": live["metadata"] | {"uid": "6b8f0c1e-0000-4000-8000-000000000000"}}

    assert await target.delete_object(namespace, former, orphan=False)
    assert api.get("service", "it", namespace)

    await target.delete_object(namespace, live, orphan=False)
    assert await target.delete_object(namespace, live, orphan=False)
    assert not api.get("service", "it", namespace)
