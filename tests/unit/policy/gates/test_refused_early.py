"""Whatever the policies for deployers refuse of a chart is refused while planning, and nothing else is."""

from typing import Any

import pytest

from lockflight.admission import deployer
from lockflight.policy.plans.building import component_plan
from lockflight.policy.plans.cluster_scoped import ClusterScope
from lockflight.policy.plans.model import PlanProblem

Object = dict[str, Any]
RBAC = "rbac.authorization.k8s.io"
FURTHER = ("configmaps", "secrets", f"rolebindings.{RBAC}")
ADD_ON = ClusterScope(
    allowed=frozenset({f"clusterroles.{RBAC}", f"clusterrolebindings.{RBAC}"}),
    further_namespaces={"kube-system": FURTHER, "shop": FURTHER},
    owners={"shop": "stack shop"},
    wildcard_roles=frozenset({"Role/a"}),
    operator="system:serviceaccount:delivery:releases",
)


def thing(kind: str, namespace: str | None = None, name: str = "a", **fields: Any) -> Object:
    api = f"{RBAC}/v1" if "Role" in kind else "v1"
    return {"apiVersion": api, "kind": kind, "metadata": {"name": name, "namespace": namespace}, **fields}


def binding(kind: str, *subjects: Object, namespace: str | None = None, role: str = "reader") -> Object:
    return thing(kind, namespace, roleRef={"kind": "ClusterRole", "name": role}, subjects=list(subjects))


def account(namespace: str | None, name: str = "app") -> Object:
    return {"kind": "ServiceAccount", "name": name, "namespace": namespace}


def impersonating(user: str) -> Object:
    return thing("Role", rules=[{"resources": ["users"], "verbs": ["impersonate"], "resourceNames": [user]}])


EVERYBODY = {"kind": "Group", "name": "system:authenticated"}
AUTOSCALER = account("kube-system", "horizontal-pod-autoscaler")
REFUSED = {
    "can only work in its own namespace": [thing("ConfigMap", "monitoring"), thing("Service", "kube-system")],
    "belongs to a stack or to Lockflight": [thing("ConfigMap", "shop")],
    "cannot get workloads, tokens": [
        thing("Pod", "kube-system"),
        thing("ConfigMap", "kube-system", "lockflight-a"),
        thing("Secret", "kube-system", type="bootstrap.kubernetes.io/token"),
        thing("Secret", "kube-system", type="kubernetes.io/service-account-token"),
    ],
    "can only bind roles to service accounts": [
        binding("RoleBinding", account("home"), EVERYBODY),
        binding("RoleBinding", account("monitoring")),
        binding("RoleBinding", AUTOSCALER),
        binding("RoleBinding", account(None), namespace="kube-system"),
    ],
    "belongs to Lockflight, so charts": [thing("ClusterRole", name="lockflight-viewer")],
    "can only bind cluster roles": [binding("ClusterRoleBinding", each) for each in (EVERYBODY, account("default"))],
    "spec.target.clusterResources": [thing("PersistentVolume")],
    "allows impersonation of a Lockflight user": [
        impersonating("lockflight:deployer:shop-production"),
        impersonating(ADD_ON.operator),
    ],
    "allows impersonation of the deployers": [
        binding("RoleBinding", account("home"), role="lockflight-stack-shop-impersonate")
    ],
}
"""By a part of each rule's message: objects that violate it."""
NOT_IN_A_CHART = (
    # It depends on the live object.
    "was not installed by a release",
    # These limit the user that grants access.
    "can only write RoleBindings for access levels'",
    "for access levels, not for role",
    "cannot grant access to system groups",
    # This limits the user of the self-test.
    "can only send dry-run requests",
)


def plan(obj: Object) -> object:
    return component_plan(
        name="app",
        helm_release="app",
        chart_digest="",
        values={},
        values_from=(),
        objects=[obj],
        namespace="home",
        reversible=True,
        unstable=False,
        cluster=ADD_ON,
    )


def test_each_rule_of_the_policies_has_a_counterpart() -> None:
    rules = [rule for objects in deployer.policies() for obj in objects for rule in obj["spec"].get("validations", ())]
    messages = [" ".join(rule["messageExpression"].split()) for rule in rules]
    found = [next((part for part in (*REFUSED, *NOT_IN_A_CHART) if part in text), text) for text in messages]
    assert sorted(found) == sorted((*REFUSED, *NOT_IN_A_CHART))


@pytest.mark.parametrize("obj", [obj for objects in REFUSED.values() for obj in objects])
def test_it_is_refused_while_planning(obj: Object) -> None:
    problem = plan(obj)
    assert isinstance(problem, PlanProblem)
    assert problem.final


@pytest.mark.parametrize(
    "obj",
    [
        binding("RoleBinding", account(None), account(""), account("home")),
        binding("RoleBinding", account("home"), namespace="kube-system"),
        binding("ClusterRoleBinding", account("home"), AUTOSCALER),
        binding("RoleBinding") | {"subjects": None},
        binding("RoleBinding", EVERYBODY) | {"apiVersion": "example.org/v1"},
        binding("RoleBinding", EVERYBODY) | {"metadata": {"name": "a", "annotations": {"helm.sh/hook": "test"}}},
        thing("Secret", type="kubernetes.io/service-account-token"),
        impersonating("somebody"),
    ],
)
def test_what_the_policies_admit_is_planned(obj: Object) -> None:
    assert not isinstance(plan(obj), PlanProblem)
