"""What the chart of a stack gives Argo CD and Flux."""

from typing import Any

import pytest

from lockflight.api.deployer import DEFAULT_NAMESPACES, TOOL_NAMESPACE_ANNOTATION, DeployerType, tool_account
from lockflight.policy.plans.model import pin_user

from .helm import ChartError, find, names, rights, template

TARGET = "shop-production"
ACCOUNT = tool_account(TARGET)
REPOSITORY = "oci://registry.example/deployments"


def stack(deployer: dict[str, Any], cluster: str = "", **target: Any) -> list[dict[str, Any]]:
    spec = {"deployer": deployer, "target": target}
    values = {
        "stack": "shop",
        "cluster": cluster,
        "environments": [{"name": "production", "tier": "UAT", "spec": spec}],
    }
    return template("lockflight-stack", values)


def test_with_helm_nothing_is_added() -> None:
    assert "lockflight-deployer-" not in str(objects := stack({"type": "Helm"}))
    assert pin_user("") not in str(objects)
    assert TOOL_NAMESPACE_ANNOTATION not in str(objects)


@pytest.mark.parametrize(
    ("tool", "resources"),
    [(DeployerType.ARGO_CD, {"applications"}), (DeployerType.FLUX, {"kustomizations", "ocirepositories"})],
)
def test_the_pin_user_can_only_read_and_patch_the_kinds_of_its_tool(tool: DeployerType, resources: set[str]) -> None:
    objects, namespace = stack({"type": tool.value, "repository": REPOSITORY}), DEFAULT_NAMESPACES[tool]
    granted = rights(find(objects, "Role", f"lockflight-pin-{TARGET}", namespace))
    assert {(resource, verb) for _, resource, _, verb in granted} == {
        (resource, verb) for resource in resources for verb in ("get", "list", "patch")
    } | ({("applicationsets", "get")} if tool is DeployerType.ARGO_CD else set())
    assert find(objects, "ServiceAccount", ACCOUNT, namespace)["automountServiceAccountToken"] is False
    assert find(objects, "Namespace", TARGET)["metadata"]["annotations"][TOOL_NAMESPACE_ANNOTATION] == namespace
    assert names(objects, "AppProject") == ({ACCOUNT} if tool is DeployerType.ARGO_CD else set())


def test_the_tool_of_a_cluster_add_on_reaches_what_its_deployer_reaches() -> None:
    objects = stack(
        {"type": "ArgoCD", "repository": REPOSITORY},
        clusterResources=["clusterroles.rbac.authorization.k8s.io", "clusterrolebindings.rbac.authorization.k8s.io"],
        furtherNamespaces=[{"name": "kube-system", "resources": ["services"]}],
    )
    account = {"kind": "ServiceAccount", "name": ACCOUNT, "namespace": "argocd"}
    with_account = [obj for obj in objects if account in obj.get("subjects", ())]
    assert len(with_account) == 3
    assert with_account == [obj for obj in objects if f"lockflight:deployer:{TARGET}" in str(obj.get("subjects"))]
    project = find(objects, "AppProject", ACCOUNT)["spec"]
    assert [each["namespace"] for each in project["destinations"]] == [TARGET, "kube-system"]
    assert project["clusterResourceWhitelist"] == [{"group": "rbac.authorization.k8s.io", "kind": "*"}]


@pytest.mark.parametrize("tool", [DeployerType.ARGO_CD, DeployerType.FLUX])
def test_argo_cd_may_read_the_namespaces_in_which_it_applies_roles(tool: DeployerType) -> None:
    further = [{"name": "kube-system", "resources": ["rolebindings.rbac.authorization.k8s.io"]}]
    objects = stack({"type": tool.value, "repository": REPOSITORY}, furtherNamespaces=further)
    for role, namespace in (("lockflight-deployer", TARGET), (ACCOUNT, "kube-system")):
        granted = {right for right in rights(find(objects, "Role", role, namespace)) if right[1] == "namespaces"}
        assert granted == ({("", "namespaces", namespace, "get")} if tool is DeployerType.ARGO_CD else set())


def test_each_cluster_gets_the_account_of_its_own_tool() -> None:
    deployer = {
        "type": "Helm",
        "clusters": [{"name": "us", "type": "Flux", "repository": REPOSITORY, "namespace": "cd"}],
    }
    assert find(stack(deployer, "us", clusters=["eu", "us"]), "ServiceAccount", ACCOUNT, "cd")
    assert names(stack(deployer, "eu", clusters=["eu", "us"]), "ServiceAccount") == set()


@pytest.mark.parametrize("namespace", ["shop", TARGET, "lockflight-system"])
def test_the_tools_objects_cannot_be_in_a_namespace_of_the_stack(namespace: str) -> None:
    with pytest.raises(ChartError, match=r"set another spec\.deployer\.namespace"):
        stack({"type": "Flux", "repository": REPOSITORY, "namespace": namespace})


def test_the_rights_to_unpin_outlive_the_tool() -> None:
    objects = stack({"type": "Flux", "repository": REPOSITORY})
    own = [obj for obj in objects if obj["metadata"]["name"] == f"lockflight-pin-{TARGET}"]
    assert [obj["metadata"]["annotations"]["helm.sh/resource-policy"] for obj in own] == ["keep"] * 4
    assert find(own, "ClusterRole", f"lockflight-pin-{TARGET}")["rules"][0]["resourceNames"] == [pin_user(TARGET)]


def with_argo_cd(settings: dict[str, Any], **deployer: str) -> list[dict[str, Any]]:
    spec = {"deployer": {"type": "ArgoCD", "repository": REPOSITORY, **deployer}}
    environments = [
        {"name": "test", "tier": "Integration", "spec": spec},
        {"name": "production", "tier": "UAT", "spec": spec},
        {"name": "local", "tier": "Local"},
    ]
    return template("lockflight-stack", {"stack": "shop", "environments": environments, "argoCD": settings})


def test_entries_for_projects_add_to_each_other_where_they_apply() -> None:
    window = {"kind": "deny", "schedule": "0 22 * * *", "duration": "8h"}
    projects = {
        "all": {"roles": {"team": {"groups": ["shop"]}}, "labels": {"team": "shop"}, "sourceNamespaces": ["more"]},
        "live": {
            "environments": ["production"],
            "roles": {"sre": {"groups": ["sre"], "allow": ["logs", "sync"]}},
            "syncWindows": [window],
            "orphanedResources": {},
        },
        "other": {"namespaces": ["shop-test"], "annotations": {"a": "b"}},
    }
    objects = with_argo_cd({"projects": projects}, namespace="apps", controlPlaneNamespace="argocd")

    live, test = (find(objects, "AppProject", name) for name in (ACCOUNT, tool_account("shop-test")))
    assert {role["name"]: role["policies"] for role in live["spec"]["roles"]} == {
        "sre": [f"p, proj:{ACCOUNT}:sre, {right}, {ACCOUNT}/*, allow" for right in ("logs, get", "applications, sync")],
        "team": [f"p, proj:{ACCOUNT}:team, applications, get, {ACCOUNT}/*, allow"],
    }
    assert (live["spec"]["syncWindows"], live["spec"]["orphanedResources"]) == ([{**window, "applications": ["*"]}], {})
    assert (live["spec"]["sourceNamespaces"], live["metadata"]["labels"]["team"]) == (["apps", "more"], "shop")
    assert ([role["name"] for role in test["spec"]["roles"]], "syncWindows" in test["spec"]) == (["team"], False)
    assert [each["metadata"]["annotations"].get("a") for each in (live, test)] == [None, "b"]


@pytest.mark.parametrize(
    ("entry", "words"),
    [
        ({"roles": {"team": {"groups": ["shop"], "allow": ["update"]}}}, "allow"),
        ({"environments": ["prod"]}, "has prod, but the stack has test, production"),
    ],
)
def test_a_project_gets_no_right_to_write_and_no_unknown_environment(entry: dict[str, Any], words: str) -> None:
    with pytest.raises(ChartError, match=words):
        with_argo_cd({"projects": {"team": entry}})


def test_a_namespace_scoped_argo_cd_manages_only_its_own_targets() -> None:
    objects = with_argo_cd({"namespaceScoped": True}, namespace="team-gitops")
    labels = {obj["metadata"]["name"]: obj["metadata"]["labels"] for obj in objects if obj["kind"] == "Namespace"}
    managers = {name: own.get("argocd.argoproj.io/managed-by") for name, own in labels.items()}
    assert managers == {"shop": None, "shop-local": None, "shop-test": "team-gitops", TARGET: "team-gitops"}
