"""Common programs of a cluster do not close the gate AccessLadder."""

from typing import Any

import pytest

from lockflight.api.deployer import tool_account
from tests.ordinary import CLUSTERS, PROGRAMS, rbac
from tests.workflow.targets.test_access_ladder import HERE, bound, role, waiting
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld

DELIVER = {"apiGroups": ["lockflight.dev"], "resources": ["releases", "promotions"], "verbs": ["create"]}
PODS = {"apiGroups": [""], "resources": ["pods"], "verbs": ["create"]}
ADMIN = {"apiGroups": ["*"], "resources": ["*"], "verbs": ["*"]}


@pytest.fixture
async def fake() -> FakeWorld:
    world = FakeWorld()
    world.cluster.rbacs.update(rbac(*PROGRAMS))
    role(world, "deliver", DELIVER)
    role(world, "run-pods", PODS)
    role(world, "dashboards", {"apiGroups": [""], "resources": ["configmaps"], "verbs": ["create", "patch"]})
    bound(world, "releasers", "deliver", "developers", world.stack)
    await world.environment("integration", INTEGRATION)
    await world.environment("production", PRODUCTION)
    return world


def account(fake: FakeWorld, namespace: str, name: str, to: str = "cluster-admin") -> None:
    """A service account that a ClusterRoleBinding gives ``to``."""
    fake.cluster.rbacs["", "ClusterRoleBinding", f"{namespace}-{name}"] = {
        "kind": "ClusterRoleBinding",
        "metadata": {"name": f"{namespace}-{name}"},
        "roleRef": {"kind": "ClusterRole", "name": to},
        "subjects": [{"kind": "ServiceAccount", "name": name, "namespace": namespace}],
    }


async def ladder(fake: FakeWorld, promotion: str) -> dict[str, Any]:
    rows = (await fake.status("Promotion", promotion))["gates"]
    found: dict[str, Any] = next(row for row in rows if row["name"] == "AccessLadder")
    return found


async def test_a_release_reaches_production_beside_common_programs(fake: FakeWorld) -> None:
    # Production takes only what passed the tiers that the stack has.
    await fake.edit("Environment", "integration", retired=True)
    promotion = await waiting(fake)
    await fake.approve("chg-1")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"


async def test_the_environment_lists_programs_with_access(fake: FakeWorld) -> None:
    await fake.advance(seconds=61)
    status = await fake.status("Environment", "production")
    listed = {(row["namespace"], row["name"]) for row in status["programs"]}
    assert {namespace for namespace, _ in listed} == {
        "argocd",
        "cert-manager",
        "flux-system",
        "ingress-nginx",
        "monitoring",
    }
    assert status.get("access", []) == []
    said = next(row for row in status["conditions"] if row["type"] == "AccessMatchesSpec")
    assert said["status"] == "True"
    assert f"{len(listed)} cluster service account(s) also have access" in said["message"]


@pytest.mark.parametrize("namespace", ["payments", "payments-integration"])
async def test_accounts_in_the_stacks_namespaces_count_as_developers(fake: FakeWorld, namespace: str) -> None:
    account(fake, namespace, "robot")
    found = await ladder(fake, await waiting(fake))
    assert found["reason"] == "AccessAboveCeiling"
    assert f"ServiceAccount {namespace}/robot, which people of payments can use, has Admin" in found["message"]


@pytest.mark.parametrize("who", ["developers", "system:authenticated", "system:serviceaccounts:payments"])
async def test_programs_that_developers_can_control_count_as_developers(fake: FakeWorld, who: str) -> None:
    bound(fake, "by-hand", "run-pods", who, "monitoring")
    found = await ladder(fake, await waiting(fake))
    assert found["reason"] == "AccessAboveCeiling"
    assert "monitoring/kube-prometheus-stack-operator" in found["message"]
    assert "argocd" not in found["message"]


async def test_the_account_of_argo_cd_or_flux_closes_the_gate_only_if_developers_can_use_it(fake: FakeWorld) -> None:
    await fake.edit("Environment", "integration", retired=True)
    role(fake, "deployer", PODS)
    bound(fake, "lockflight-deployer", "deployer")
    subject = {"kind": "ServiceAccount", "name": tool_account(HERE), "namespace": "cd"}
    fake.cluster.rbacs[HERE, "RoleBinding", "lockflight-deployer"]["subjects"] = [subject]
    promotion = await waiting(fake)
    await fake.advance(seconds=61)
    assert (await ladder(fake, promotion))["outcome"] == "Passed"
    assert (await fake.status("Environment", "production")).get("access", []) == []
    bound(fake, "by-hand", "run-pods", "developers", "cd")
    await fake.approve("chg-1")
    await fake.settle()
    assert f"cd/{tool_account(HERE)}, which people of payments can use" in (await ladder(fake, promotion))["message"]


@pytest.mark.parametrize(("home", "outcome"), [("openshift-gitops", "Passed"), ("other-team", "Waiting")])
async def test_only_the_argo_cd_that_deploys_may_have_the_roles_of_its_operator(
    fake: FakeWorld, home: str, outcome: str
) -> None:
    role(fake, "manager", ADMIN)
    controller = "openshift-gitops-argocd-application-controller"
    accounts = {"lockflight-deployer": (tool_account(HERE), "openshift-gitops"), controller: (controller, home)}
    for binding, (name, namespace) in accounts.items():
        bound(fake, binding, "manager")
        subject = {"kind": "ServiceAccount", "name": name, "namespace": namespace}
        fake.cluster.rbacs[HERE, "RoleBinding", binding]["subjects"] = [subject]
    gate = await ladder(fake, await waiting(fake))
    assert gate["outcome"] == outcome
    assert ("argocd.argoproj.io/managed-by" in gate.get("message", "")) == (outcome == "Waiting")


async def test_operators_of_programs_do_not_close_the_gate(fake: FakeWorld) -> None:
    bound(fake, "owners", "cluster-admin", "monitoring-team", "monitoring")
    bound(fake, "dashboards", "dashboards", "developers", "monitoring")
    assert (await ladder(fake, await waiting(fake)))["outcome"] == "Passed"


async def test_rights_are_read_again_right_before_helm(fake: FakeWorld) -> None:
    # Production takes only what passed the tiers that the stack has.
    await fake.edit("Environment", "integration", retired=True)
    promotion = await waiting(fake)
    bound(fake, "by-hand", "run-pods", "developers", "argocd")
    await fake.approve("chg-1")
    await fake.settle()
    assert await fake.running("production") == {}
    assert (await ladder(fake, promotion))["reason"] == "AccessAboveCeiling"


async def test_a_person_with_admin_in_production_closes_the_gate(fake: FakeWorld) -> None:
    bound(fake, "by-hand", "cluster-admin", "sre", HERE)
    assert (await ladder(fake, await waiting(fake)))["reason"] == "AccessAboveCeiling"


async def test_an_environment_can_require_a_list_of_programs(fake: FakeWorld) -> None:
    await fake.edit("Environment", "production", programs=[{"namespace": "monitoring"}, {"namespace": "flux-system"}])
    found = await ladder(fake, promotion := await waiting(fake))
    assert found["reason"] == "ProgramNotDeclared"
    assert "ServiceAccount argocd/argocd-server has Admin" in found["message"]
    assert "monitoring/" not in found["message"]

    rows = (await fake.status("Environment", "production"))["programs"]
    await fake.edit(
        "Environment", "production", programs=[{"namespace": row["namespace"], "name": row["name"]} for row in rows]
    )
    await fake.advance(seconds=31)
    assert (await ladder(fake, promotion))["outcome"] == "Passed"


async def test_programs_for_operations_can_create_releases(fake: FakeWorld) -> None:
    argo = {"kind": "ServiceAccount", "name": "argocd-application-controller", "namespace": "argocd"}
    await fake.edit(
        "Environment", "production", access=[{"level": "View", "purpose": "Operations", "subjects": [argo]}]
    )
    fake.cluster.releasers.add("system:serviceaccount:argocd:argocd-application-controller")
    assert (await ladder(fake, await waiting(fake)))["outcome"] == "Passed"


@pytest.mark.parametrize("cluster", CLUSTERS)
async def test_users_of_the_control_plane_do_not_close_the_gate(fake: FakeWorld, cluster: str) -> None:
    fake.cluster.rbacs.update(rbac(cluster))
    assert (await ladder(fake, await waiting(fake)))["outcome"] == "Passed"


async def test_a_person_who_may_use_the_kubelet_api_closes_the_gate(fake: FakeWorld) -> None:
    bound(fake, "debugging", "system:kubelet-api-admin", "sre", "")
    found = await ladder(fake, await waiting(fake))
    assert found["reason"] == "AccessAboveCeiling"
    assert "Group sre has Admin through ClusterRoleBinding debugging" in found["message"]


def test_all_clusters_and_programs_are_read() -> None:
    assert CLUSTERS == ("aks", "eks", "gke", "k3s", "kops", "kubeadm", "openshift", "rke2")
    assert PROGRAMS == ("argocd", "cert-manager", "flux", "ingress-nginx", "kube-prometheus-stack")
