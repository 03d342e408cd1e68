"""The rights that a deployer needs are derived from the objects of a chart."""

import re
from typing import Any

import pytest
import yaml

from lockflight.admission.writers import LINE
from lockflight.assets import asset
from lockflight.insight.plans.needs.accounts import guard_writers
from lockflight.insight.plans.needs.rules import missing_rules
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
    found = missing_rules(
        [obj("Deployment", "apps/v1"), obj("Service"), obj("Secret"), obj("Job", "batch/v1")], USUAL, namespace=""
    )
    assert (found.rules, found.remarks) == ((), ())


def test_objects_of_other_kinds_need_additional_rules() -> None:
    monitors = [obj(kind, "monitoring.coreos.com/v1") for kind in ("ServiceMonitor", "PrometheusRule")]
    assert missing_rules([*monitors, obj("Service")], USUAL, namespace="").rules == (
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
        namespace="",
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
    assert missing_rules([role()], [*USUAL, *found.rules], namespace="").rules == ()


def test_a_wildcard_or_a_role_of_others_never_becomes_a_permission_of_the_deployer() -> None:
    binding = obj("RoleBinding", f"{RBAC}/v1", roleRef={"kind": "ClusterRole", "name": "view"})
    found = missing_rules(
        [
            role({"apiGroups": [""], "resources": ["*"], "verbs": ["get"]}),
            binding,
        ],
        USUAL,
        namespace="",
    )
    assert found.wildcard_roles == ("Role/a",)
    assert found.rules == (
        {"apiGroups": [RBAC], "resources": ["rolebindings", "roles"], "verbs": ALL},
        {"apiGroups": [RBAC], "resources": ["clusterroles"], "resourceNames": ["view"], "verbs": ["bind"]},
    )


def test_a_namespace_in_a_chart_cannot_be_allowed() -> None:
    found = missing_rules([obj("Namespace", "v1", "agents")], USUAL, namespace="")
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
        namespace="",
    )
    assert (found.rules, list(found.cluster_rules)) == ((), reads)
    assert found.cluster_resources == (
        "clusterrolebindings.rbac.authorization.k8s.io",
        "clusterroles.rbac.authorization.k8s.io",
        "customresourcedefinitions.apiextensions.k8s.io",
    )
    assert found.remarks == ()


def bound_to(account: str, kind: str, name: str, binding: str = "RoleBinding") -> dict[str, Any]:
    subjects = [{"kind": "ServiceAccount", "name": account, "namespace": "home"}]
    return obj(binding, f"{RBAC}/v1", roleRef={"kind": kind, "name": name}, subjects=subjects)


def definition(kind: str, plural: str, scope: str = "Namespaced") -> dict[str, Any]:
    spec = {"group": "example.org", "scope": scope, "names": {"kind": kind, "plural": plural}}
    return obj("CustomResourceDefinition", "apiextensions.k8s.io/v1", f"{plural}.example.org", spec=spec)


def test_a_kind_has_the_plural_of_its_definition_and_the_scope_of_its_name() -> None:
    objects = [definition("Mouse", "mice"), obj("Mouse", "example.org/v1"), obj("ClusterIssuer", "cert-manager.io/v1")]
    found = missing_rules(objects, USUAL, "home")
    assert found.rules == ({"apiGroups": ["example.org"], "resources": ["mice"], "verbs": ALL},)
    assert "clusterissuers.cert-manager.io" in found.cluster_resources


def test_a_binding_that_helm_creates_before_its_role_needs_the_verb_bind() -> None:
    binding, empty = bound_to("job", "Role", "a"), obj("Role", f"{RBAC}/v1", rules=None)
    bind = {"apiGroups": [RBAC], "resources": ["roles"], "resourceNames": ["a"], "verbs": ["bind"]}
    assert bind not in missing_rules([empty, binding], USUAL, "home").rules
    binding["metadata"]["annotations"] = {"helm.sh/hook": "pre-install"}
    assert bind in missing_rules([empty, binding], USUAL, "home").rules


def test_what_no_environment_can_allow_is_remarked() -> None:
    agent = obj("DaemonSet", "apps/v1")
    agent["metadata"]["namespace"] = "kube-system"
    everybody = bound_to("", "ClusterRole", "view") | {"subjects": [{"kind": "Group", "name": "system:authenticated"}]}
    found = missing_rules([agent, everybody], USUAL, "home")
    assert not found.further_namespaces
    assert "names Group system:authenticated, but only service accounts of home" in found.remarks[0]
    assert "DaemonSet a cannot be in kube-system" in found.remarks[1]


@pytest.mark.parametrize(
    ("group", "resource", "verb", "line"),
    [
        ("", "secrets", "patch", "update secrets"),
        ("", "pods", "deletecollection", "delete pods"),
        ("", "serviceaccounts/token", "create", "create serviceaccounts/token"),
        ("", "services/proxy", "get", "connect services/proxy"),
        ("apps", "statefulsets/status", "*", "update statefulsets.apps/status"),
        ("batch", "*", "create", "create cronjobs.batch,jobs.batch"),
        ("example.org", "*", "update", "update mice.example.org,mice.example.org/status"),
        ("*", "jobs", "delete", "delete jobs.batch"),
        ("", "secrets", "list", None),
        ("", "events", "create", None),
        ("", "pods/exec", "create", None),
        ("", "nodes", "update", None),
        ("route.openshift.io", "routes/custom-host", "create", None),
        ("", "Secrets", "create", None),
        ("example.org", "holes", "update", None),
        ("example.org", "mice/finalizers", "update", None),
    ],
)
def test_the_line_for_the_guard(group: str, resource: str, verb: str, line: str | None) -> None:
    rule = {"apiGroups": [group], "resources": [resource], "verbs": [verb]}
    objects = [
        definition("Mouse", "mice"),
        definition("Hole", "holes", "Cluster"),
        role(rule),
        bound_to("job", "Role", "a"),
    ]
    lines = guard_writers(objects, "home")
    assert lines == ((f"serviceaccount:home:job {line}",) if line else ())
    assert all(re.match(LINE, text) for text in lines)
    assert guard_writers(objects, "home", everywhere=True) == ()


def test_a_role_that_aggregates_others_writes_what_they_allow() -> None:
    part = obj(
        "ClusterRole", f"{RBAC}/v1", "part", rules=[{"apiGroups": [""], "resources": ["secrets"], "verbs": ["create"]}]
    )
    part["metadata"]["labels"] = {"part-of": "whole"}
    whole = obj(
        "ClusterRole",
        f"{RBAC}/v1",
        "whole",
        aggregationRule={"clusterRoleSelectors": [{"matchLabels": {"part-of": "whole"}}]},
    )
    objects = [part, whole, bound_to("controller", "ClusterRole", "whole", "ClusterRoleBinding")]
    assert guard_writers(objects, "home", everywhere=True) == ("serviceaccount:home:controller create secrets",)
    assert missing_rules(objects, USUAL, "home").wildcard_roles == ("ClusterRole/whole",)
