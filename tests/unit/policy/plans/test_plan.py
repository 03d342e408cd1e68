"""Plans: the digests of what would be applied, computed from rendered manifests alone."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.common import Tier
from lockflight.policy.plans.building import build_plan, component_plan
from lockflight.policy.plans.cluster_scoped import ClusterScope
from lockflight.policy.plans.images import images_of
from lockflight.policy.plans.model import Plan, PlannedComponent, PlanProblem
from lockflight.policy.plans.values.stand_ins import StandIns
from tests.unit.policy.builders import digest

NAMESPACE = "payments-production"


def pod(image: str = "a:1", **more: Any) -> dict[str, Any]:
    return {"containers": [{"name": "app", "image": image}], **more}


def workload(kind: str = "Deployment", image: str = "a:1", **metadata: Any) -> dict[str, Any]:
    return {"kind": kind, "metadata": {"name": "app", **metadata}, "spec": {"template": {"spec": pod(image)}}}


def secret(**fields: Any) -> dict[str, Any]:
    return {"kind": "Secret", "metadata": {"name": "s"}, **fields}


def planned(*objects: dict[str, Any], **given: Any) -> PlannedComponent | PlanProblem:
    return component_plan(
        **{
            "name": "app",
            "helm_release": "payments-app",
            "chart_digest": digest("chart"),
            "values": {"a": 1},
            "values_from": (),
            "objects": objects,
            "namespace": NAMESPACE,
            "reversible": True,
            "unstable": False,
            **given,
        }
    )


def manifest(*objects: dict[str, Any], **given: Any) -> str:
    made = planned(*objects, **given)
    assert isinstance(made, PlannedComponent), made
    return made.manifest_digest


@pytest.mark.parametrize(
    ("obj", "found"),
    [
        ({"kind": "Pod", "spec": pod("p:1")}, {"p:1"}),
        (workload(), {"a:1"}),
        ({"kind": "CronJob", "spec": {"jobTemplate": {"spec": {"template": {"spec": pod("c:1")}}}}}, {"c:1"}),
        ({"kind": "Pod", "spec": pod("a:1", initContainers=[{"image": "i:1"}])}, {"a:1", "i:1"}),
        ({"kind": "Pod", "spec": pod("a:1", ephemeralContainers=[{"image": "e:1"}])}, {"a:1", "e:1"}),
        ({"kind": "Pod", "spec": pod("a:1", volumes=[{"image": {"reference": "v:1"}}])}, {"a:1", "v:1"}),
        ({"kind": "Rollout", "spec": {"template": {"spec": pod("crd:1")}}}, {"crd:1"}),
        ({"kind": "ConfigMap", "data": {"image": "no:1"}}, set()),
        ({"kind": "Deployment", "spec": {"template": {"spec": {"containers": [{"name": "none"}]}}}}, set()),
        ({"kind": "Odd", "spec": {"containers": "text", "volumes": [None, {"image": "text"}]}}, set()),
    ],
)
def test_images_are_found_in_every_pod_template(obj: dict[str, Any], found: set[str]) -> None:
    assert set(images_of(obj)) == found


def test_images_are_unique_and_sorted() -> None:
    made = planned(workload(image="b:1"), workload(image="a:1"), workload("StatefulSet", image="b:1"))
    assert isinstance(made, PlannedComponent)
    assert made.images == ("a:1", "b:1")


@pytest.mark.parametrize("field", ["data", "stringData"])
def test_a_rotated_secret_does_not_change_the_plan(field: str) -> None:
    assert manifest(secret(**{field: {"password": "old"}})) == manifest(secret(**{field: {"password": "new"}}))


def test_a_new_key_in_a_secret_changes_the_plan() -> None:
    assert manifest(secret(data={"password": "x"})) != manifest(secret(data={"token": "x"}))
    assert manifest(secret(data={"password": "x"})) != manifest(secret(data={"password": "x"}, type="Opaque"))


def test_a_secret_value_in_another_object_is_part_of_the_plan() -> None:
    def leaky(value: str) -> dict[str, Any]:
        return workload(annotations={"password": value})

    assert manifest(secret(data={"password": "x"}), leaky("old")) != manifest(
        secret(data={"password": "x"}), leaky("new")
    )


def test_every_other_difference_changes_the_plan() -> None:
    assert manifest(workload(image="a:1")) != manifest(workload(image="a:2"))
    assert manifest(workload()) != manifest(workload(), workload("StatefulSet"))


def test_random_objects_are_identified_by_chart_and_values() -> None:
    one, other = planned(workload(image="a:1"), unstable=True), planned(workload(image="a:2"), unstable=True)
    assert isinstance(one, PlannedComponent)
    assert isinstance(other, PlannedComponent)
    assert (one.unstable, one.manifest_digest) == (True, other.manifest_digest)
    assert one.manifest_digest != manifest(workload(image="a:1"))


@pytest.mark.parametrize(
    "marks",
    [
        {"metadata": {"name": "s", "labels": {"owner": "stand-in-1"}}},
        {"metadata": {"name": "s", "labels": {"stand-in-1": "helm"}}},
        {"metadata": {"name": "s"}, "type": "stand-in-1"},
    ],
)
def test_ordinary_secrets_are_not_mistaken_for_helms_records(marks: dict[str, Any]) -> None:
    found = planned({"kind": "Secret", **marks}, stand_ins=StandIns({"stand-in-1": "helm"}))
    assert isinstance(found, PlanProblem)
    assert found.reason == reasons.DEPENDS_ON_SECRET
    assert "type or a label of Secret s" in found.message


@pytest.mark.parametrize(
    ("obj", "reason", "said"),
    [
        (
            workload(namespace="elsewhere"),
            reasons.NAMESPACE_NOT_ALLOWED,
            "namespace elsewhere: only payments-production is allowed",
        ),
        ({"kind": "Namespace", "metadata": {"name": "x"}}, reasons.CLUSTER_SCOPED, "Namespace x"),
        (
            {"kind": "Secret", "metadata": {"name": "sh.helm.release.v1.app-api.v9"}},
            reasons.HELM_STORAGE_SECRET,
            "remove it from the chart",
        ),
        (
            {"kind": "Secret", "metadata": {"generateName": "sh.helm.release.v1.app-api.v"}},
            reasons.HELM_STORAGE_SECRET,
            "remove it from the chart",
        ),
        (
            {"kind": "Secret", "metadata": {"name": "innocent", "labels": {"owner": "helm", "name": "payments-app"}}},
            reasons.HELM_STORAGE_SECRET,
            "contains Secret innocent, which Helm would read",
        ),
        (
            {"kind": "Secret", "type": "helm.sh/release.v1", "metadata": {"name": "innocent"}},
            reasons.HELM_STORAGE_SECRET,
            "contains Secret innocent, which Helm would read",
        ),
        ({"kind": "ClusterRole", "metadata": {"name": "x"}}, reasons.CLUSTER_SCOPED, "ClusterRole x"),
        ({"kind": "ClusterRoleBinding", "metadata": {"name": "x"}}, reasons.CLUSTER_SCOPED, "ClusterRoleBinding x"),
        ({"kind": "CustomResourceDefinition", "metadata": {"name": "x"}}, reasons.CLUSTER_SCOPED, "x"),
    ],
)
def test_objects_outside_of_the_target_namespace_are_refused(obj: dict[str, Any], reason: str, said: str) -> None:
    found = planned(obj)
    assert isinstance(found, PlanProblem)
    assert (found.reason, found.final) == (reason, True)
    assert said in found.message
    assert "component app" in found.message


def test_all_cluster_scoped_objects_are_reported_at_once() -> None:
    found = planned(
        {"kind": "ClusterRole", "metadata": {"name": "a"}},
        workload(),
        {"kind": "ClusterRoleBinding", "metadata": {"name": "b"}},
        {"kind": "CustomResourceDefinition", "metadata": {"name": "c"}},
    )
    assert isinstance(found, PlanProblem)
    assert "3 cluster-scoped object(s)" in found.message
    assert "ClusterRole a, ClusterRoleBinding b, CustomResourceDefinition c." in found.message


ROLE = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": {"name": "reader"}}
ISSUER = {"apiVersion": "cert-manager.io/v1", "kind": "ClusterIssuer", "metadata": {"name": "acme"}}
ISSUERS = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "clusterissuers.cert-manager.io"},
    "spec": {
        "scope": "Cluster",
        "group": "cert-manager.io",
        "names": {"kind": "ClusterIssuer", "plural": "clusterissuers"},
    },
}


def allowing(*resources: str) -> ClusterScope:
    known = {("cert-manager.io/v1", "ClusterIssuer"): "clusterissuers.cert-manager.io"}
    return ClusterScope(frozenset(resources), known)


def test_an_environment_can_allow_cluster_scoped_objects() -> None:
    cluster = allowing("clusterroles.rbac.authorization.k8s.io", "clusterissuers.cert-manager.io")
    assert isinstance(planned(ROLE, ISSUER, workload(), cluster=cluster), PlannedComponent)


@pytest.mark.parametrize(
    ("objects", "cluster"),
    [
        ((ISSUER,), allowing("clusterroles.rbac.authorization.k8s.io")),
        ((ISSUER, ISSUERS), ClusterScope(frozenset({"customresourcedefinitions.apiextensions.k8s.io"}))),
    ],
    ids=["the cluster has the kind", "the chart defines the kind"],
)
def test_cluster_scoped_objects_of_custom_kinds_are_recognized(
    objects: tuple[dict[str, Any], ...], cluster: ClusterScope
) -> None:
    found = planned(*objects, cluster=cluster)
    assert isinstance(found, PlanProblem)
    assert "1 cluster-scoped object(s)" in found.message
    assert "spec.target.clusterResources: [clusterissuers.cert-manager.io]" in found.message


def test_namespaces_of_a_chart_are_not_said_to_be_allowable() -> None:
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "agents"}}
    alone, with_role = planned(namespace), planned(namespace, ROLE)
    assert isinstance(alone, PlanProblem)
    assert isinstance(with_role, PlanProblem)
    assert "spec.target.clusterResources" not in alone.message
    assert "spec.target.clusterResources: [clusterroles.rbac.authorization.k8s.io]" in with_role.message
    assert alone.message.endswith("Namespaces cannot be allowed")


def test_no_chart_may_replace_what_belongs_to_lockflight() -> None:
    policy = {**ROLE, "metadata": {"name": "lockflight-approver"}}
    found = planned(policy, ROLE, cluster=allowing("clusterroles.rbac.authorization.k8s.io"))
    assert isinstance(found, PlanProblem)
    assert "ClusterRole lockflight-approver: these names are reserved" in found.message


def test_objects_may_name_the_target_namespace() -> None:
    assert isinstance(planned(workload(namespace=NAMESPACE)), PlannedComponent)


def test_the_largest_integers_of_a_crd_are_planned_exactly() -> None:
    plans = [planned({"kind": "ConfigMap", "metadata": {"name": "x"}, "maximum": 2**63 - n}) for n in (1, 1, 2)]
    assert all(isinstance(plan, PlannedComponent) for plan in plans)
    assert plans[0] == plans[1] != plans[2]


def test_values_outside_of_canonical_json_are_a_problem() -> None:
    found = planned({"kind": "ConfigMap", "metadata": {"name": "x"}, "n": float("inf")})
    assert isinstance(found, PlanProblem)
    assert (found.reason, found.final) == (reasons.NOT_CANONICAL, True)


def whole(*components: PlannedComponent, **given: Any) -> Plan:
    return build_plan(
        **{
            "stack": "payments",
            "environment": "production",
            "tier": Tier.PRODUCTION,
            "application": "payments",
            "namespace": NAMESPACE,
            "components": components or (one(),),
            "rules": {"soak": "24h"},
            "secrets": (),
            "secrets_key": b"",
            **given,
        }
    )


def one() -> PlannedComponent:
    made = planned(workload())
    assert isinstance(made, PlannedComponent)
    return made


@pytest.mark.parametrize(
    "given",
    [
        {"stack": "ledger"},
        {"environment": "uat"},
        {"tier": Tier.UAT},
        {"application": "ledger"},
        {"namespace": "elsewhere"},
        {"rules": {"soak": "1h"}},
        {"components": (replace(one(), name="web"),)},
        {"components": (replace(one(), chart_digest=digest("x")),)},
        {"components": (replace(one(), values_digest=digest("x")),)},
        {"components": (replace(one(), manifest_digest=digest("x")),)},
        {"components": (replace(one(), images=("z:1",)),)},
        {"components": (replace(one(), reversible=False),)},
        {"components": (one(), replace(one(), name="web"))},
    ],
)
def test_the_plan_digest_covers_everything_that_is_applied(given: dict[str, Any]) -> None:
    assert whole(**given).digest != whole().digest


def keyed(contents: Sequence[dict[str, Any]], key: bytes = b"k") -> str:
    return whole(secrets=contents, secrets_key=key).secrets_digest


def test_contents_of_secrets_are_not_part_of_the_plan() -> None:
    assert keyed([{"p": "old"}]) != keyed([{"p": "new"}])
    assert keyed([{"p": "old"}]) != keyed([{"p": "old"}], b"another key")
    assert whole(secrets=[{"p": "old"}], secrets_key=b"k").digest == whole().digest
    assert (keyed([{"p": "old"}], b""), keyed([])) == ("", "")
