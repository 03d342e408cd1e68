"""The rights that a deployer needs are derived from the objects of a chart."""

from typing import Any

import pytest
import yaml

from lockflight.assets import asset
from lockflight.cli.stack import missing_rules
from lockflight.policy.plans.cluster_scoped import resource_of

USUAL = yaml.safe_load((asset("charts/lockflight-stack") / "values.yaml").read_text())["deployer"]["rules"]
ALL = ["get", "list", "watch", "create", "update", "patch", "delete"]
RBAC = "rbac.authorization.k8s.io"


def obj(kind: str, api: str = "v1", name: str = "a", **rest: Any) -> dict[str, Any]:
    return {"apiVersion": api, "kind": kind, "metadata": {"name": name}, **rest}


def role(*rules: dict[str, Any]) -> dict[str, Any]:
    return obj("Role", f"{RBAC}/v1", rules=list(rules))


@pytest.mark.parametrize(
    ("kind", "resource"),
    [
        ("Pod", "pods"),
        ("Ingress", "ingresses"),
        ("NetworkPolicy", "networkpolicies"),
        ("Endpoints", "endpoints"),
        ("Gateway", "gateways"),
        ("Prometheus", "prometheuses"),
    ],
)
def test_the_resource_name_of_a_kind(kind: str, resource: str) -> None:
    assert resource_of(kind) == resource


def test_an_ordinary_chart_needs_no_additional_rules() -> None:
    found = missing_rules([obj("Deployment", "apps/v1"), obj("Service"), obj("Secret"), obj("Job", "batch/v1")], USUAL)
    assert (found.rules, found.remarks) == ((), ())


def test_objects_of_other_kinds_need_additional_rules() -> None:
    monitors = [obj(kind, "monitoring.coreos.com/v1") for kind in ("ServiceMonitor", "PrometheusRule")]
    assert missing_rules([*monitors, obj("Service")], USUAL).rules == (
        {"apiGroups": ["monitoring.coreos.com"], "resources": ["prometheusrules", "servicemonitors"], "verbs": ALL},
    )


def test_a_role_in_a_chart_needs_the_permissions_that_it_grants() -> None:
    found = missing_rules(
        [
            role(
                {"apiGroups": [""], "resources": ["endpoints"], "verbs": ["get"]},
                {"apiGroups": [""], "resources": ["pods"], "verbs": ["list"]},
                {
                    "apiGroups": ["coordination.k8s.io"],
                    "resources": ["leases"],
                    "resourceNames": ["leader"],
                    "verbs": ["update"],
                },
            )
        ],
        USUAL,
    )
    assert found.rules == (
        {"apiGroups": [""], "resources": ["endpoints"], "verbs": ["get"]},
        {
            "apiGroups": ["coordination.k8s.io"],
            "resources": ["leases"],
            "resourceNames": ["leader"],
            "verbs": ["update"],
        },
        {"apiGroups": [RBAC], "resources": ["roles"], "verbs": ALL},
    )
    assert missing_rules([role()], [*USUAL, *found.rules]).rules == ()


def test_a_wildcard_or_a_role_of_others_never_becomes_a_permission_of_the_deployer() -> None:
    binding = obj("RoleBinding", f"{RBAC}/v1", roleRef={"kind": "ClusterRole", "name": "view"})
    found = missing_rules(
        [
            role({"apiGroups": [""], "resources": ["*"], "verbs": ["get"]}),
            binding,
        ],
        USUAL,
    )
    assert found.wildcard_roles == ("Role/a",)
    assert found.rules == (
        {"apiGroups": [RBAC], "resources": ["rolebindings", "roles"], "verbs": ALL},
        {"apiGroups": [RBAC], "resources": ["clusterroles"], "resourceNames": ["view"], "verbs": ["bind"]},
    )


def test_a_namespace_in_a_chart_cannot_be_allowed() -> None:
    found = missing_rules([obj("Namespace", "v1", "agents")], USUAL)
    assert (found.rules, found.cluster_resources) == ((), ())
    assert found.remarks == ("no chart may contain Namespace agents: disable it in the chart's values",)


def test_a_cluster_add_on_needs_what_its_cluster_roles_grant() -> None:
    reads = [
        {"apiGroups": [""], "resources": ["nodes"], "verbs": ["get"]},
        {"nonResourceURLs": ["/metrics"], "verbs": ["get"]},
    ]
    role_ref = {"kind": "ClusterRole", "name": "reader"}
    found = missing_rules(
        [
            obj("ClusterRole", f"{RBAC}/v1", "reader", rules=reads),
            obj("ClusterRoleBinding", f"{RBAC}/v1", "reader", roleRef=role_ref),
            obj("CustomResourceDefinition", "apiextensions.k8s.io/v1", "d"),
        ],
        USUAL,
    )
    assert (found.rules, list(found.cluster_rules)) == ((), reads)
    assert found.cluster_resources == (
        "clusterrolebindings.rbac.authorization.k8s.io",
        "clusterroles.rbac.authorization.k8s.io",
        "customresourcedefinitions.apiextensions.k8s.io",
    )
    assert found.remarks == ()
