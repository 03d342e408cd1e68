"""A hub deploys to two other clusters, over a network that fails: it connects to ``eu``, and ``us`` connects to it."""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from lockflight.api import reasons
from lockflight.api.common import API_VERSION
from lockflight.devcluster.operator import NAMESPACE
from lockflight.devcluster.state import CommandFailedError
from lockflight.devcluster.targets import ACCOUNT, write_credentials
from tests.documents import ROOT
from tests.e2e.operators import Operator
from tests.e2e.slow import slow
from tests.e2e.stack import Stack, eventually
from tests.e2e.targets import AGENT, Target, pulled, pushed

pytestmark = [pytest.mark.embedded, pytest.mark.own_cluster]

RULES = {"changeControl": {"normal": {"approvals": [{"role": "cab", "count": 1}]}}}
EU = {"target": {"cluster": "eu"}, "promotesFrom": ["integration"], **RULES}
US = {"target": {"cluster": "us"}, "promotesFrom": ["production-eu"], "autoPromote": True, **RULES}
ENVIRONMENTS = [
    {"name": "integration", "tier": "Integration"},
    {"name": "production-eu", "tier": "Production", "spec": EU},
    {"name": "production-us", "tier": "Production", "spec": US},
]
REGIONS = ("production-eu", "production-us")


@pytest.fixture(scope="module")
def eu(operator: Operator, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Target]:
    """A cluster that the hub connects to."""
    with pushed(operator, "eu", tmp_path_factory.mktemp("eu")) as target:
        yield target


@pytest.fixture(scope="module")
def us(operator: Operator, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Target]:
    """A cluster whose agent connects to the hub."""
    with pulled(operator, "us", tmp_path_factory.mktemp("us")) as target:
        yield target


def _approved(stack: Stack, *environments: str, version: str = "1.0.0") -> str:
    """Create a release, and deploy it to these environments, one after the other. Returns its name."""
    release = stack.release(version)
    stack.wait_for_phase(f"{release}-integration", "Succeeded")
    change = stack.change(f"chg-{version}", release, *environments)
    stack.approve_plan(change)
    stack.promote(release, environments[0])
    return release


@pytest.mark.parametrize("latency", [0.0, 0.05])
def test_one_change_takes_a_release_to_all_regions(stack: Stack, eu: Target, us: Target, latency: float) -> None:
    stack.install(ENVIRONMENTS)
    there = {target: target.add(stack) for target in (eu, us)}
    eu.link.latency = us.link.latency = latency
    try:
        release = _approved(stack, *REGIONS)
        for target, namespace in there.items():
            status = stack.wait_for_phase(f"{release}-production-{target.name}", "Succeeded")
            assert status["plan"]["namespace"] == f"{target.name}/{namespace}"
            assert target.deployed(namespace) == {f"{stack.name}-app": "deployed"}
            assert stack.get("namespace", namespace, "") == {}
    finally:
        eu.link.latency = us.link.latency = 0.0


def test_one_environment_deploys_to_its_clusters_one_after_the_other(stack: Stack, eu: Target, us: Target) -> None:
    both = {
        "target": {"clusters": ["eu", "us"], "pauseBetweenClusters": "1s"},
        "promotesFrom": ["integration"],
        **RULES,
    }
    stack.install([ENVIRONMENTS[0], {"name": "production", "tier": "Production", "spec": both}])
    for target in (eu, us):
        target.add(stack)
    release = _approved(stack, "production")
    first, second = stack.wait_for_phase(f"{release}-production", "Succeeded")["waves"]
    assert [(wave["cluster"], wave["state"]) for wave in (first, second)] == [("eu", "Deployed"), ("us", "Deployed")]
    assert first["verifiedAt"] < second["startedAt"]
    for target in (eu, us):
        assert target.deployed(f"{stack.name}-production") == {f"{stack.name}-app": "deployed"}
    eventually(lambda: len(stack.status("lfenv", "production").get("targets", [])) == 2, "both targets to be listed")


def test_deployments_survive_the_loss_of_the_network(stack: Stack, eu: Target, us: Target) -> None:
    stack.install(ENVIRONMENTS)
    there = {target: target.add(stack) for target in (eu, us)}
    stack.chart("1.0.0", edit=slow("lockflight.dev/kwok-ready-after: 20s"))
    release, app = _approved(stack, *REGIONS), f"{stack.name}-app"
    for target, namespace in there.items():
        eventually(lambda t=target, n=namespace: t.deployed(n).get(app) == "pending-install", "Helm to begin")
        target.link.cut()
        try:
            eventually(lambda t=target: t.condition("Ready").get("reason") == reasons.UNREACHABLE, "the loss")
            assert stack.status("lfpromo", f"{release}-production-{target.name}")["phase"] == "Deploying"
        finally:
            target.link.mend()
        stack.wait_for_phase(f"{release}-production-{target.name}", "Succeeded")
        assert target.deployed(namespace) == {app: "deployed"}


def test_approvals_survive_an_outage_and_a_restart(operator: Operator, stack: Stack, eu: Target) -> None:
    two = {**EU, "changeControl": {"normal": {"approvals": [{"role": "cab", "count": 2}]}}}
    stack.install([ENVIRONMENTS[0], {**ENVIRONMENTS[1], "spec": two}])
    eu.add(stack)
    release = stack.release("1.0.0")
    stack.wait_for_phase(f"{release}-integration", "Succeeded")
    change = stack.change("chg-1", release, "production-eu")
    stack.promote(release, "production-eu")
    stack.wait_for_gate(f"{release}-production-eu", "ChangeControl", reasons.APPROVALS_MISSING)
    seen = stack.status("lfchg", change)
    approval = {"role": "cab", "decision": "Approved", "planDigest": seen["planDigest"]}
    stack.append("alice", "lfchg", change, "approvals", approval)
    eu.link.cut()
    try:
        operator.stop()
        operator.start()
        eventually(lambda: stack.status("lfchg", change)["phase"] == "Assess", "the change to notice the outage")
        stack.append("bob", "lfchg", change, "approvals", approval)
        eventually(lambda: len(stack.status("lfchg", change).get("observed", ())) == 2, "both approvals to be seen")
        during = stack.status("lfchg", change)
    finally:
        eu.link.mend()
    recorded = {(each["risk"], each["base"]) for each in during["observed"]}
    assert [risk for risk, _ in recorded] == [seen["risk"]["effective"]]
    assert (during["risk"], during.get("uncountedApprovals")) == (seen["risk"], None)
    stack.wait_for_phase(f"{release}-production-eu", "Succeeded")


def test_a_cluster_restored_from_a_backup_gets_no_release_until_somebody_decides(stack: Stack, eu: Target) -> None:
    stack.install(ENVIRONMENTS[:2])
    eu.add(stack)
    before = _approved(stack, "production-eu")
    stack.wait_for_phase(f"{before}-production-eu", "Succeeded")
    with eu.restored_afterwards():
        lost = _approved(stack, "production-eu", version="1.1.0")
        stack.wait_for_phase(f"{lost}-production-eu", "Succeeded")
    following = _approved(stack, "production-eu", version="1.2.0")
    promotion = f"{following}-production-eu"
    stack.wait_for_gate(promotion, "Drift", reasons.DRIFT_DETECTED, words="restored from a backup")
    assert stack.status("lfpromo", promotion)["phase"] == "Waiting"


def _with_cluster_scoped_objects(folder: Path) -> None:
    shutil.copytree(ROOT / "tests/data/charts/clusterwide/crds", folder / "crds")
    shutil.copy(ROOT / "tests/data/charts/clusterwide/templates/objects.yaml", folder / "templates")


def test_a_cluster_add_on_reaches_production(stack: Stack, eu: Target) -> None:
    allowed = {
        "clusterResources": [
            "clusterroles.rbac.authorization.k8s.io",
            "customresourcedefinitions.apiextensions.k8s.io",
            "validatingwebhookconfigurations.admissionregistration.k8s.io",
        ]
    }
    integration = {**ENVIRONMENTS[0], "spec": {"target": allowed}}
    production = {**ENVIRONMENTS[1], "spec": {**EU, "target": {"cluster": "eu", **allowed}}}
    rules = [{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}]
    stack.install([integration, production], values={"deployer": {"clusterRules": rules}})
    eu.add(stack)
    stack.chart("1.0.0", edit=_with_cluster_scoped_objects)
    release = _approved(stack, "production-eu")
    stack.wait_for_phase(f"{release}-production-eu", "Succeeded")
    eu.cluster.kubectl("get", "clusterrole", f"{stack.name}-app-reader")
    eu.cluster.kubectl("get", "crd", "matchers.tests.lockflight.dev")


def test_revoked_credentials_are_reported_and_can_be_replaced(eu: Target) -> None:
    account = eu.cluster.kubectl("get", "serviceaccount", ACCOUNT, "-n", NAMESPACE, "-o", "yaml")
    eu.cluster.kubectl("delete", "serviceaccount", ACCOUNT, "-n", NAMESPACE)
    eventually(lambda: "refuses the credentials" in eu.condition("Ready").get("message", ""), "the refusal")
    manifest = yaml.safe_load(account)
    for field in ("uid", "resourceVersion", "creationTimestamp"):
        del manifest["metadata"][field]
    eu.cluster.kubectl("create", "-f", "-", stdin=json.dumps(manifest))
    write_credentials(eu.hub, eu.cluster, "eu-kubeconfig", server=f"https://127.0.0.1:{eu.link.port}")
    eventually(lambda: eu.condition("Ready").get("status") == "True", "the new token to be used")


@pytest.mark.parametrize(
    "attempt",
    [
        ("get", "secrets", "-n", "kube-system"),
        ("create", "configmap", "mine", "-n", "default"),
        ("create", "clusterrolebinding", "mine", "--clusterrole=cluster-admin", f"--user={ACCOUNT}"),
        ("delete", "validatingadmissionpolicy", "lockflight-guard"),
        ("get", "pods", "-A", "--as=system:admin"),
        ("create", "configmap", "mine", "-n", "default", "--as=lockflight:deployer:payments-production"),
    ],
    ids=" ".join,
)
def test_a_stolen_kubeconfig_reaches_only_target_namespaces(eu: Target, attempt: tuple[str, ...]) -> None:
    token = eu.cluster.token(NAMESPACE, ACCOUNT)
    kubeconfig = eu.cluster.service_account_kubeconfig(NAMESPACE, ACCOUNT, token)
    with pytest.raises(CommandFailedError, match=r"(?i)forbidden"):
        eu.cluster.kubectl(*attempt, person=kubeconfig.stem)


VERIFIED = '{"status": {"phase": "Succeeded", "verifiedAt": "2030-01-01T00:00:00Z"}}'


@pytest.mark.parametrize(
    "attempt",
    [
        ("get", "environments", "-A"),
        ("get", "secrets", "-n", NAMESPACE),
        ("patch", "lfcl", "us", "-n", NAMESPACE, "--type=merge", "-p", '{"spec": {"mode": "Push"}}'),
        ("patch", "lfpromo", "any", "-n", "default", "--subresource=status", "--type=merge", "-p", VERIFIED),
        ("create", "-f", "-"),
        ("get", "pods", "-A", "--as=lockflight:deployer:payments"),
    ],
    ids=lambda attempt: " ".join(attempt[:2]),
)
def test_a_compromised_cluster_can_write_nothing_on_the_hub(us: Target, attempt: tuple[str, ...]) -> None:
    account = AGENT.format("us")
    kubeconfig = us.hub.service_account_kubeconfig(NAMESPACE, account, us.hub.token(NAMESPACE, account))
    record = {"apiVersion": API_VERSION, "kind": "AuditRecord", "metadata": {"name": "forged", "namespace": "default"}}
    with pytest.raises(CommandFailedError, match=r"(?i)forbidden"):
        us.hub.kubectl(*attempt, stdin=json.dumps(record), person=kubeconfig.stem)
