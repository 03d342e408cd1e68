"""Further namespaces and roles with wildcards: what an environment has to allow, and what approvers see."""

from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.ports.helm import HelmJob, Rendered
from tests.fakes.helm import rendering
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld

Object = dict[str, Any]
RBAC = "rbac.authorization.k8s.io"
EVERYTHING = {"apiGroups": ["*"], "resources": ["*"], "verbs": ["*"]}


def _object(kind: str, name: str, namespace: str | None = None, api: str = "v1", **fields: Any) -> Object:
    return {"apiVersion": api, "kind": kind, "metadata": {"name": name, "namespace": namespace}, **fields}


def _role(kind: str = "ClusterRole", **fields: Any) -> Object:
    return _object(kind, "controller", api=f"{RBAC}/v1", **fields)


def _allowing(namespace: str = "kube-system", *resources: str) -> Object:
    return {
        "clusterResources": [f"clusterroles.{RBAC}"],
        "wildcardRoles": ["ClusterRole/controller"],
        "furtherNamespaces": [{"name": namespace, "resources": list(resources or ["configmaps"])}],
    }


def _draw(fake: FakeWorld, *objects: Object) -> None:
    fake.helm._render = lambda job: Rendered((*rendering(job).objects, *objects))


async def _binding(fake: FakeWorld, target: Object, *objects: Object) -> tuple[str, str]:
    """Reason and message of gate Binding in Integration."""
    _draw(fake, *objects)
    await fake.environment("integration", {**INTEGRATION, **({"target": target} if target else {})})
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    gate = next(gate for gate in (await fake.status("Promotion", promotion))["gates"] if gate["name"] == "Binding")
    return gate["reason"], gate["message"]


async def test_everything_that_is_not_allowed_is_named_at_once(fake: FakeWorld) -> None:
    objects = [_object("Service", "dns", "kube-system"), _object("Service", "etcd", "kube-system")]
    objects += [_object("ConfigMap", "allowed", "kube-system"), _object("ConfigMap", "board", "monitoring")]
    reason, message = await _binding(fake, _allowing(), *objects, _role("Role", rules=[EVERYTHING]))
    assert reason == reasons.NAMESPACE_NOT_ALLOWED
    assert "Service dns, Service etcd into namespace kube-system; ConfigMap board into namespace monitoring" in message
    assert "[{name: kube-system, resources: [services]}, {name: monitoring, resources: [configmaps]}]" in message
    assert "spec.target.wildcardRoles: [Role/controller]" in message
    assert fake.helm.calls == []


@pytest.mark.parametrize(
    ("namespace", "owner"), [("lockflight-system", "Lockflight"), ("payments-production", "stack payments")]
)
async def test_a_namespace_of_a_stack_or_of_lockflight_is_never_a_further_one(
    fake: FakeWorld, namespace: str, owner: str
) -> None:
    await fake.environment("production", PRODUCTION)
    reason, message = await _binding(fake, _allowing(namespace), _object("ConfigMap", "mine", namespace))
    assert (reason, f"{namespace} belongs to {owner}" in message) == (reasons.NAMESPACE_NOT_ALLOWED, True)


async def test_a_custom_resource_with_pods_cannot_be_in_a_further_namespace(fake: FakeWorld) -> None:
    agent = _object("Agent", "a", "kube-system", "example.org/v1", spec={"containers": [{"name": "a"}]})
    _, message = await _binding(fake, _allowing("kube-system", "agents.example.org"), agent)
    assert "pods can only run in the target namespace" in message


@pytest.mark.parametrize(
    ("obj", "entry"),
    [
        (_role(rules=[{"apiGroups": ["apps"], "resources": ["*/scale"], "verbs": ["get"]}]), "ClusterRole/controller"),
        (
            _role("Role", rules=[{"apiGroups": [""], "resources": ["serviceaccounts"], "verbs": ["impersonate"]}]),
            "Role/controller",
        ),
        (_role(aggregationRule={"clusterRoleSelectors": [{}]}, rules=None), "ClusterRole/controller"),
        (_role("RoleBinding", roleRef={"kind": "ClusterRole", "name": "cluster-admin"}), "ClusterRole/cluster-admin"),
    ],
)
async def test_a_role_that_can_grant_anything_has_to_be_allowed(fake: FakeWorld, obj: Object, entry: str) -> None:
    reason, message = await _binding(fake, {"clusterResources": [f"clusterroles.{RBAC}"]}, obj)
    assert (reason, message.endswith(f"spec.target.wildcardRoles: [{entry}]")) == (reasons.WILDCARD_ROLE, True)


async def test_an_object_that_moves_to_another_namespace_when_it_is_applied_is_refused(fake: FakeWorld) -> None:
    def render(job: HelmJob) -> Rendered:
        moves = _object("ConfigMap", "moves", "kube-system" if job.labels else None)
        return Rendered((*rendering(job).objects, _object("ConfigMap", "stays", "kube-system"), moves))

    fake.helm._render = render
    await fake.environment("integration", {**INTEGRATION, "target": _allowing()})
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    assert "ConfigMap moves is in the plan, but the chart no longer renders it" in await fake.succeeded_message(
        promotion
    )
    assert fake.helm.calls == []


async def _plan(fake: FakeWorld, version: str) -> Object:
    await fake.change(f"chg-{version}", await fake.release(version), "Manual")
    await fake.settle()
    plan: Object = (await fake.status("ChangeRequest", f"chg-{version}"))["plans"][0]
    return plan


async def test_allowing_more_voids_no_approval(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    before = await _plan(fake, "1.0.0")
    await fake.edit("Environment", "production", target=_allowing())
    await fake.settle()
    assert (await fake.status("ChangeRequest", "chg-1.0.0"))["plans"][0]["digest"] == before["digest"]


async def test_approvers_see_both_and_the_risk_is_higher_when_they_change(fake: FakeWorld) -> None:
    same_name = _object("ConfigMap", "settings", data={"a": "here"})
    _draw(fake, _role(rules=[EVERYTHING]), same_name, _object("ConfigMap", "settings", "kube-system", data={"a": "1"}))
    await fake.environment("production", {**PRODUCTION, "target": _allowing()})
    first = await _plan(fake, "1.0.0")
    assert "+6 roles with wildcards: ClusterRole controller added" in first["riskReasons"]
    assert "+3 in further namespaces: ConfigMap kube-system/settings added" in first["riskReasons"]
    await fake.approve("chg-1.0.0")
    promotion = await fake.promote("payments-1.0.0", "production")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"

    same = await _plan(fake, "1.0.1")
    assert "+2 roles with wildcards: ClusterRole controller" in same["riskReasons"]
    assert "+1 in further namespaces: ConfigMap kube-system/settings" in same["riskReasons"]
    assert "roles with wildcards: ClusterRole controller; in further namespaces: ConfigMap" in same["summary"]
