"""The stack's chart and the operator use the same names for a central Argo CD, and old plans keep theirs."""

import pytest

from lockflight.api.address import address_of
from lockflight.api.deployer import TOOL_NAMESPACE_ANNOTATION, Deployer, ToolStatus, deployer_in_plan, tool_in
from lockflight.policy.plans.model import tool_of
from lockflight.policy.targets.access.rbac import access_level
from lockflight.policy.targets.deployers.artifact import tool_labels
from lockflight.policy.targets.deployers.objects import Site

from .helm import ChartError, find, names
from .test_stack_tools import REPOSITORY, TARGET, stack

ARGO_CD = {"type": "ArgoCD", "repository": REPOSITORY}
CASES = [
    ("eu", {"runsIn": "hub"}),
    ("", {"runsIn": "tools", "destination": "https://{cluster}.example:6443/", "controlPlaneNamespace": "cd"}),
    ("eu", {"runsIn": "eu", "destination": "unused", "namespace": "team", "controlPlaneNamespace": "argocd"}),
]


@pytest.mark.parametrize(("cluster", "settings"), CASES)
def test_the_chart_grants_what_the_operator_uses(cluster: str, settings: dict[str, str]) -> None:
    deployer, address = ARGO_CD | settings, address_of(cluster, TARGET)
    tool = tool_in(Deployer(**deployer), cluster)
    site, target = Site("shop", "production", address, "shop", tool), {"clusters": [cluster]}
    with_tool = stack(deployer, site.tool_cluster, **target if cluster else {})
    with_target = stack(deployer, cluster, **target if cluster else {}) if tool.is_central else with_tool

    project = find(with_tool, "AppProject", site.project, tool.home)["spec"]
    assert project["destinations"] == [{**tool.application_destination, "namespace": TARGET}]
    assert project.get("sourceNamespaces", [tool.home]) == [tool.namespace]
    account_namespace, account = project["destinationServiceAccounts"][0]["defaultServiceAccount"].split(":")
    assert account_namespace == tool.account_namespace(address)
    binding = find(with_tool, "RoleBinding", f"lockflight-pin-{tool.target_name(address)}", tool.namespace)
    assert binding["subjects"][0]["name"] == site.pin_user
    # Not in the namespace of the Applications, whose administrators could take it away, and then release them.
    lock = f"lockflight-destination-{tool.target_name(address)}"
    (rule,) = find(with_tool, "ClusterRole", lock)["rules"]
    assert (rule["resourceNames"][:1], access_level([rule])) == ([*tool.application_destination.values()], None)
    binding = find(with_tool, "ClusterRoleBinding", lock)
    assert binding["roleRef"]["name"] == lock
    assert binding["subjects"] == [{"kind": "ServiceAccount", "name": site.project, "namespace": tool.namespace}]

    subject = {"kind": "ServiceAccount", "name": account, "namespace": account_namespace}
    assert subject in find(with_target, "RoleBinding", "lockflight-deployer", TARGET)["subjects"]
    annotations = find(with_target, "Namespace", TARGET)["metadata"]["annotations"]
    assert annotations[TOOL_NAMESPACE_ANNOTATION] == account_namespace
    assert bool(names(with_target, "AppProject")) != tool.is_central


def test_two_clusters_cannot_have_one_destination() -> None:
    with pytest.raises(ChartError, match=r"give each cluster its own spec\.deployer\.destination"):
        stack(ARGO_CD | {"runsIn": "hub", "destination": "production"}, clusters=["eu", "us"])


@pytest.mark.parametrize(("cluster", "settings"), CASES)
def test_plans_revisions_and_records_have_the_settings(cluster: str, settings: dict[str, str]) -> None:
    deployer, digest = Deployer(**ARGO_CD, **settings), "sha256:" + "1" * 64
    tool = tool_in(deployer, cluster)
    assert deployer_in_plan(deployer, cluster)["deployer"][3:] == [*tool.placement]
    assert tool_of(tool_labels(tool, digest)) == tool.without_repository
    assert ToolStatus.of(tool, "shop", tool.repository, digest).tool == tool


@pytest.mark.parametrize("settings", [{}, {"runsIn": "eu"}, {"controlPlaneNamespace": "argocd"}])
def test_a_local_argo_cd_is_in_plans_and_revisions_as_before(settings: dict[str, str]) -> None:
    deployer = Deployer(**ARGO_CD, **settings)
    assert deployer_in_plan(deployer, "eu") == {"deployer": ["ArgoCD", "argocd", REPOSITORY]}
    assert len(tool_labels(tool_in(deployer, "eu"), "sha256:1")) == 3
