"""A chart and a Kustomize overlay reach production with the commands of the tool's page, and only these."""

import json

from tests.external.gitops_tools.shop import COMPONENTS, Shop, artifacts, writers
from tests.waiting import eventually


def everywhere(version: str) -> dict[str, str]:
    return dict.fromkeys(COMPONENTS, version)


def test_the_page_leads_to_production_and_back(shop: Shop) -> None:
    production = f"{shop.name}-production"
    # So that the test can damage an object later. Before the first deployment, this is no unauthorized change.
    writer = "lockflight.dev/guard-writers=user:lockflight-dev-admin delete configmaps"
    shop.cluster.kubectl("annotate", "namespace", production, writer)

    shop.release("1.0.0")
    assert shop.running("integration") == everywhere("1.0.0")

    first = nothing_moves_until_it_is_approved_and_the_freeze_is_lifted(shop)
    account = f"system:serviceaccount:{shop.tool.namespace}:lockflight-deployer-{production}"
    assert writers(shop.site, production, "deployments") - {_DEPLOYMENT_CONTROLLER} == {account}
    assert shop.stack.get("deployments", "worker", production)["status"]["readyReplicas"] == 2

    second = artifacts(shop.to_production("1.1.0"))
    assert shop.running("production") == everywhere("1.1.0")
    # Argo CD is in sync only when it has noticed that the operator deleted the old ConfigMap.
    eventually(lambda: shop.applied("production") == second, "the tool to report the new digests")
    assert not {*first.values()} & {*second.values()}

    a_rollback_pins_the_previous_digests(shop, first)
    the_tool_heals_production_during_a_freeze(shop)
    assert shop.not_run == set()


_DEPLOYMENT_CONTROLLER = "system:serviceaccount:kube-system:deployment-controller"


def nothing_moves_until_it_is_approved_and_the_freeze_is_lifted(shop: Shop) -> dict[str, str]:
    def pinned() -> list[dict]:
        return [shop.tool_object(each, "production")["spec"] for each in COMPONENTS]

    stack, before = shop.stack, pinned()
    promotion = shop.ask("1.0.0")
    stack.wait_for_phase(promotion, "Waiting")
    assert "approv" in shop.run("lockflight -n shop why", person="jo")
    assert (pinned(), shop.running("production")) == (before, {})

    shop.run("lockflight -n shop freeze now", person="alice")
    shop.approve("1.0.0")
    stack.wait_for_phase(promotion, "OnHold")
    stack.wait_for_condition("lfchg", promotion, "Approved", "Approved")
    stack.wait_for_condition("lfchg", promotion, "Authorized", "FreezeActive")
    assert (pinned(), shop.running("production")) == (before, {})

    shop.run("lockflight -n shop freeze lift", person="alice")
    digests = artifacts(stack.wait_for_phase(promotion, "Succeeded"))
    assert shop.running("production") == everywhere("1.0.0")
    assert shop.run("kubectl -n shop get lfpromo") == digests["web"]
    assert shop.run(f"kubectl -n {shop.tool.namespace} get") == digests["web"]
    recorded = json.dumps(shop.records(promotion))
    assert all(digest in recorded for digest in digests.values())
    return digests


def a_rollback_pins_the_previous_digests(shop: Shop, previous: dict[str, str]) -> None:
    known = {each["metadata"]["name"] for each in shop.stack.objects("lfpromo")}
    shop.run("lockflight -n shop rollback", person="jo")
    (rollback,) = {each["metadata"]["name"] for each in shop.stack.objects("lfpromo")} - known
    assert artifacts(shop.stack.wait_for_phase(rollback, "Succeeded")) == previous
    eventually(lambda: shop.applied("production") == previous, "the tool to report the previous digests")
    assert shop.running("production") == everywhere("1.0.0")


def the_tool_heals_production_during_a_freeze(shop: Shop) -> None:
    stack = shop.stack
    freeze = stack.lockflight("freeze", "now", "--name=another", "--reason=a test", person=f"{shop.name}-alice")
    assert freeze.returncode == 0, freeze.stderr
    promotions = len(stack.objects("lfpromo"))

    stack.kubectl("delete", "configmap", f"{shop.name}-web", namespace=f"{shop.name}-production")
    if shop.tool.name == "flux":
        shop.run("kubectl -n flux-system annotate")

    eventually(lambda: shop.running("production") == everywhere("1.0.0"), "the tool to create the ConfigMap again")
    assert len(stack.objects("lfpromo")) == promotions
    eventually(lambda: stack.condition("lfenv", "production", "Drifted").get("status") != "True", "no drift")
    unauthorized = [each for each in stack.objects("lfchg") if each["spec"]["type"] == "Unauthorized"]
    assert "lockflight-deployer" not in json.dumps(unauthorized)
