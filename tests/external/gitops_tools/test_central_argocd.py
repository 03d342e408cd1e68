"""One real Argo CD that deploys to other clusters, and what happens when it cannot."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.devcluster.deployers import ArgoCD
from lockflight.devcluster.state import CommandFailedError
from tests.e2e.stack import Stack, eventually
from tests.e2e.test_clusters import RULES
from tests.external.gitops_tools.central import OPTIONS, TEAM, Central, central_argocd, close_server


@pytest.fixture(scope="module")
def central(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Central]:
    with central_argocd(tmp_path_factory.mktemp("central")) as rig:
        yield rig


def _integration(**spec: Any) -> list[dict[str, Any]]:
    return [{"name": "integration", "tier": "Integration", "spec": spec}]


def _deploy(stack: Stack, version: str, phase: str = "Succeeded") -> str:
    """Returns the promotion's message."""
    promotion = f"{stack.release(version)}-integration"
    stack.wait_for_phase(promotion, phase)
    return str(stack.condition("lfpromo", promotion, "Succeeded")["message"])


def _running(central: Central, cluster: str, namespace: str) -> str:
    """The version of the Deployment."""
    query = "jsonpath={.items[*].metadata.labels.app\\.kubernetes\\.io/version}"
    return central.cluster(cluster).kubectl("-n", namespace, "get", "deployments", "-o", query)


def _refusal(central: Central, *command: str) -> str:
    with pytest.raises(CommandFailedError) as refused:
        central.hub.kubectl(*command, "--dry-run=server")
    return refused.value.stderr


def test_one_approval_takes_a_release_to_two_clusters_and_back(central: Central, tmp_path: Path) -> None:
    stack = Stack(central.hub, "bank", tmp_path)
    by_server = {"destination": central.server("us"), "namespace": TEAM, "controlPlaneNamespace": "argocd"}
    deployer = {**central.deployer, "clusters": [{"name": "us", **central.deployer, **by_server}]}
    spec = {**RULES, "target": {"clusters": ["eu", "us"]}, "deployer": deployer}
    central.register("eu")
    central.unregister("us")
    central.install(stack, [*_integration(), {"name": "production", "tier": "Production", "spec": spec}])

    def approved(version: str) -> str:
        _deploy(stack, version)
        stack.approve(stack.change(f"chg-{version}", f"bank-{version}"), "alice")
        return stack.promote(f"bank-{version}", "production")

    first = approved("1.0.0")
    stack.wait_for_gate(first, "Binding", reasons.DESTINATION_UNKNOWN, words="nothing is deployed yet")
    assert _running(central, "eu", "bank-production") == ""
    central.register("us")
    stack.wait_for_phase(first, "Succeeded")

    application = ("-n", "argocd", "patch", "application", "bank-app-production.eu", "--type=merge", "-p")
    to_us = json.dumps({"spec": {"destination": {"name": "us"}}})
    assert "keep its destination" in _refusal(central, *application, to_us)
    assert "keep its destination" in _refusal(central, *application, to_us, "--as=lockflight:pin:bank-production.eu")
    relabeled = json.dumps({"metadata": {"labels": {"lockflight.dev/target-cluster": "us"}}})
    assert "Forbidden" in _refusal(central, *application, relabeled)
    for namespace, name in (("argocd", "bank-app-production.eu"), (TEAM, "bank-app-production.us")):
        assert "cannot be deleted" in _refusal(central, "-n", namespace, "delete", "application", name)

    stack.wait_for_phase(approved("1.1.0"), "Succeeded")
    assert [_running(central, name, "bank-production") for name in ("eu", "us")] == ["1.1.0"] * 2
    back = stack.promote(
        "bank-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "chg-1.1.0"}
    )
    waves = stack.wait_for_phase(back, "Succeeded")["waves"]
    assert {wave["components"][0]["tool"]["namespace"] for wave in waves} == {"argocd", TEAM}
    assert [_running(central, name, "bank-production") for name in ("eu", "us")] == ["1.0.0"] * 2


def test_a_destination_that_is_away_or_leads_astray_changes_nothing(central: Central, tmp_path: Path) -> None:
    stack = Stack(central.hub, "astray", tmp_path)
    central.register("eu")
    central.register("us")
    # Argo CD retries a broken connection for ten seconds for each of the four objects before it reports anything.
    central.install(stack, _integration(target={"clusters": ["eu", "us"]}, deployer=central.deployer, timeout="75s"))
    _deploy(stack, "1.0.0")
    pin_for_us = ("--as=lockflight:pin:astray-integration.us", "annotate", "--overwrite")
    other = ("-n", "argocd", "application", "astray-app-integration.eu", "lockflight.dev/pin=mine")
    assert "can only pin objects" in _refusal(central, *pin_for_us, *other)

    central.unregister("us")
    central.register("us", name="eu")
    central.register("eu", name="us")
    assert "Argo CD has changed nothing in eu/astray-integration" in _deploy(stack, "1.1.0", "RolledBack")
    assert [_running(central, name, "astray-integration") for name in ("eu", "us")] == ["1.0.0"] * 2
    central.unregister("us")
    central.register("eu")
    central.register("us")

    central.links["eu"].cut()
    try:
        message = _deploy(stack, "1.2.0", "RolledBack")
    finally:
        central.links["eu"].mend()
    assert "Argo CD cannot reach destination eu" in message
    assert "Argo CD has changed nothing in eu/astray-integration" in message
    _deploy(stack, "1.3.0")

    stack.wait_for_phase(stack.promote("astray-1.3.0", "integration", name="removal", action="Remove"), "Succeeded")
    assert [_running(central, name, "astray-integration") for name in ("eu", "us")] == ["", ""]


def test_a_switch_from_a_local_argo_cd_to_one_in_another_cluster(central: Central, tmp_path: Path) -> None:
    stack, eu = Stack(central.hub, "moved", tmp_path), central.targets["eu"]
    other = ArgoCD(eu.cluster, OPTIONS)
    other.install()
    close_server(eu.cluster)
    repository = json.dumps({"stringData": {"url": central.deployer["repository"]}})
    eu.cluster.kubectl("-n", "argocd", "patch", "secret", "registry", "-p", repository)
    other.start()
    central.register("", host="eu")
    central.install(stack, _integration(deployer=central.deployer))
    _deploy(stack, "1.0.0")

    central.install(stack, _integration(deployer={**central.deployer, "runsIn": "eu"}))
    eu.link.cut()
    try:
        promotion = f"{stack.release('1.1.0')}-integration"
        stack.wait_for_gate(promotion, "Binding", reasons.TOOL_UNREADABLE, words="cluster eu")
    finally:
        eu.link.mend()
    stack.wait_for_phase(promotion, "Succeeded")
    central.hub.kubectl("-n", "argocd", "delete", "application", "moved-app-integration")
    central.hub.kubectl("-n", "moved-integration", "delete", "deployments", "--all")
    eventually(lambda: _running(central, "", "moved-integration") == "1.1.0", "the other Argo CD to heal it")
    other.stop()
