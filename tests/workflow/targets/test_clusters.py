"""Environments that deploy to another cluster, and what happens while that does not answer."""

import asyncio
import re
from dataclasses import replace
from datetime import timedelta
from functools import partial
from typing import Any

import pytest

from lockflight.admission.shipped import earlier_target_policies, installed
from lockflight.api import reasons
from lockflight.api.cluster import Cluster
from lockflight.api.common import API_VERSION
from lockflight.api.promotion import Promotion
from lockflight.insight.promotions import view as promotion_view
from lockflight.workflow.targets.access.ladder import read_cluster_rbac
from lockflight.workflow.targets.clusters.reconcile import reconcile as reconcile_cluster
from tests.fakes import FakeAdmission, OtherCluster
from tests.fakes.admission import ACCOUNT
from tests.kubeconfigs import kubeconfig, text
from tests.waiting import MAX_WAIT
from tests.workflow.promotions.test_external_verification import PEN_TEST, attest
from tests.workflow.targets.test_access import DEVELOPERS
from tests.workflow.targets.test_helm_waits import looked
from tests.workflow.test_notifications import URL, notifier
from tests.workflow.world import INTEGRATION, PRODUCTION, ROOT, UAT, FakeWorld

THERE = "prod/payments-production"
SECRET = ("Secret", ROOT, "prod-kubeconfig", "kubeconfig")
IN_PROD = {"target": {"cluster": "prod"}}


async def connect(world: FakeWorld, name: str = "prod") -> OtherCluster:
    """Another cluster, as the platform team connects it."""
    world.cluster.configs[SECRET] = text(kubeconfig())
    cluster = world.clusters.clusters[name] = OtherCluster()
    world.cluster.put(
        {
            "apiVersion": API_VERSION,
            "kind": "Cluster",
            "metadata": {"name": name, "namespace": ROOT},
            "spec": {"kubeconfigSecretRef": {"name": "prod-kubeconfig"}},
        }
    )
    await world.settle()
    return cluster


async def production(world: FakeWorld, **spec: Any) -> None:
    """An environment whose target namespace is in cluster prod."""
    world.cluster.put_namespace(THERE, stack="payments", environment="production", tier="Production")
    await world.create("Environment", "production", {**PRODUCTION, **IN_PROD, **spec})


async def approved(world: FakeWorld, version: str = "1.0.0") -> str:
    """A promotion to production that may start."""
    release = await world.release(version)
    await world.change("chg-1", release)
    promotion = await world.promote(release, "production")
    await world.settle()
    await world.approve("chg-1")
    return promotion


def condition(world: FakeWorld, kind: str = "Ready", name: str = "prod") -> dict[str, Any]:
    rows = world.cluster.raw("Cluster", ROOT, name)["status"]["conditions"]
    found: dict[str, Any] = next(row for row in rows if row["type"] == kind)
    return found


async def test_a_release_is_deployed_to_the_cluster_of_its_environment(fake: FakeWorld) -> None:
    await connect(fake)
    await production(fake)
    promotion = await approved(fake)
    await fake.advance(seconds=10)

    assert await fake.phase(promotion) == "Succeeded"
    assert fake.helm.deployed(THERE, "payments-app") is not None
    assert (await fake.status("Promotion", promotion))["plan"]["namespace"] == THERE
    assert (await fake.status("Environment", "production"))["targets"][0]["namespace"] == THERE
    status = fake.cluster.raw("Cluster", ROOT, "prod")["status"]
    assert (status["kubernetesVersion"], status["uid"]) == ("v1.37.2", "uid-of-prod")
    assert condition(fake, "Guarded")["status"] == "True"


async def test_the_same_namespace_on_the_hub_is_another_target(fake: FakeWorld) -> None:
    await connect(fake)
    await production(fake)
    fake.cluster.put_namespace("payments-production", stack="payments", environment="production", tier="Production")
    promotion = await approved(fake)
    await fake.advance(seconds=10)
    assert await fake.phase(promotion) == "Succeeded"
    assert fake.helm.deployed("payments-production", "payments-app") is None


async def test_an_unknown_cluster_is_named(fake: FakeWorld) -> None:
    await connect(fake)
    await production(fake, target={"cluster": "prdo"})
    promotion = await approved(fake)
    assert await fake.gate(promotion, "Binding") == reasons.CLUSTER_MISSING
    rows = (await fake.status("Environment", "production"))["conditions"]
    ready = next(row for row in rows if row["type"] == "Ready")
    assert ready["status"] == "False"
    assert (
        "spec.target.cluster of production is prdo, but lockflight-system has no such Cluster (prod)"
        in ready["message"]
    )


async def test_a_promotion_waits_while_the_cluster_does_not_answer(fake: FakeWorld) -> None:
    prod = await connect(fake)
    await production(fake)
    prod.problem = "connection refused"
    await fake.advance(seconds=10)
    promotion = await approved(fake)
    since = f"{fake.clock.now():%Y-%m-%d}"

    await fake.advance(days=1)
    assert fake.helm.calls == []
    assert await fake.gate(promotion, "Binding") == reasons.CLUSTER_NOT_READY
    said = await fake.succeeded_message(promotion)
    assert f"cluster prod is not ready since {since}" in said
    assert "connection refused" in said
    assert condition(fake)["reason"] == reasons.UNREACHABLE

    prod.problem = ""
    await fake.advance(seconds=10)
    await fake.advance(seconds=1)
    assert await fake.phase(promotion) == "Succeeded"


async def test_a_cluster_with_an_agent_is_used_while_the_agent_is_connected(fake: FakeWorld) -> None:
    fake.clusters.clusters["prod"] = OtherCluster()
    metadata = {"name": "prod", "namespace": ROOT}
    fake.cluster.put({"apiVersion": API_VERSION, "kind": "Cluster", "metadata": metadata, "spec": {"mode": "Pull"}})
    await fake.settle()
    await production(fake)
    promotion = await approved(fake)
    assert await fake.gate(promotion, "Binding") == reasons.CLUSTER_NOT_READY
    assert "Deployment lockflight-agent there" in condition(fake)["message"]

    fake.clusters.agents.add("prod")
    await fake.advance(seconds=30)
    assert await fake.phase(promotion) == "Succeeded"
    assert fake.helm.deployed(THERE, "payments-app") is not None


async def test_other_clusters_work_meanwhile(fake: FakeWorld) -> None:
    prod = await connect(fake)
    await production(fake)
    await fake.environment("uat", {**UAT, "exit": {"signOffs": [{"role": "business"}]}})
    prod.problem = "connection refused"
    await fake.advance(seconds=10)
    promotion = await fake.promote(await fake.release("1.0.0"), "uat")
    await fake.settle()
    assert await fake.phase(promotion) == "AwaitingSignOff"


async def test_a_deployment_is_resumed_after_the_cluster_was_lost_while_helm_ran(fake: FakeWorld) -> None:
    prod = await connect(fake)
    await production(fake)
    promotion = await approved(fake)
    await fake.until_hanging()
    prod.problem = "connection reset"
    fake.may_continue.set()
    await fake.task

    assert await fake.phase(promotion) == "Deploying"
    await fake.advance(minutes=5)
    assert await fake.phase(promotion) == "Deploying"
    assert "cluster prod" in str((await fake.status("Promotion", promotion))["waitsFor"])

    prod.problem = ""
    await fake.advance(seconds=10)
    await fake.advance(seconds=31)
    assert await fake.phase(promotion) == "Succeeded"
    history = [kept.revision.status.value for kept in fake.helm.history(THERE, "payments-app")]
    assert history == ["superseded", "deployed"]
    assert ("rollback", "payments-app") not in fake.helm.calls
    assert len(await fake.uses("chg-1")) == 1


@pytest.mark.parametrize(
    ("config", "reason", "said"),
    [
        (None, reasons.KUBECONFIG_MISSING, "Secret prod-kubeconfig in lockflight-system does not exist"),
        (kubeconfig(user={"exec": {"command": "aws"}}), reasons.KUBECONFIG_INVALID, "users[hub].user.exec"),
    ],
)
async def test_credentials_that_cannot_be_used_disconnect_the_cluster(
    fake: FakeWorld, config: Any, reason: str, said: str
) -> None:
    await connect(fake)
    del fake.cluster.configs[SECRET]
    if config is not None:
        fake.cluster.configs[SECRET] = text(config)
    await fake.advance(seconds=10)
    assert condition(fake)["reason"] == reason
    assert said in condition(fake)["message"]
    assert fake.clusters.connected == {}


async def test_rotated_credentials_are_used(fake: FakeWorld) -> None:
    prod = await connect(fake)
    prod.token = "new"
    await fake.advance(seconds=10)
    assert "refuses the credentials" in condition(fake)["message"]
    fake.cluster.configs[SECRET] = text(kubeconfig(user={"token": "new"}))
    await fake.advance(seconds=10)
    assert condition(fake)["status"] == "True"


async def test_nothing_is_deployed_to_a_cluster_that_another_operator_or_another_cluster_took(fake: FakeWorld) -> None:
    prod = await connect(fake)
    await production(fake)
    prod.holder = "copy-of-the-hub"
    await fake.advance(seconds=10)
    promotion = await approved(fake)
    assert "operator copy-of-the-hub deploys to this cluster" in await fake.succeeded_message(promotion)
    prod.holder, prod.uid = "", "uid-of-another"
    await fake.advance(seconds=10)
    await fake.advance(seconds=1)
    assert condition(fake)["reason"] == reasons.CLUSTER_REPLACED
    assert fake.helm.calls == []


@pytest.mark.parametrize(("field", "value"), [("uid", "uid-of-another"), ("holder", "copy-of-the-hub")])
async def test_a_cluster_taken_over_by_another_operator_gets_neither_role_bindings_nor_rollbacks(
    fake: FakeWorld, field: str, value: str
) -> None:
    prod = await connect(fake)
    await production(fake, exit={"verification": [PEN_TEST]})
    promotion = await approved(fake)
    await fake.advance(seconds=10)
    assert await fake.phase(promotion) == "AwaitingVerification"

    setattr(prod, field, value)
    await fake.advance(seconds=10)
    await fake.edit("Environment", "production", access=[DEVELOPERS])
    await attest(fake, promotion, result="Failed")
    await fake.advance(minutes=5)
    assert [key for key in fake.cluster.rbacs if key[0] == THERE] == []
    assert fake.helm.deployed(THERE, "payments-app") is not None

    setattr(prod, field, getattr(OtherCluster(), field))
    await fake.advance(seconds=10)
    await fake.advance(minutes=5)
    assert [key[2] for key in fake.cluster.rbacs if key[0] == THERE] == ["lockflight-access-view"]
    assert fake.helm.deployed(THERE, "payments-app") is None


async def test_the_guard_of_the_other_cluster_is_tested_before_helm(fake: FakeWorld) -> None:
    prod = await connect(fake)
    await production(fake)
    promotion = await approved(fake)
    prod.admission.let_through.add("lockflight-guard")
    await fake.advance(seconds=10)
    assert fake.helm.calls == []
    assert await fake.gate(promotion, "Admission") == reasons.POLICIES_NOT_ENFORCED
    await fake.advance(minutes=1)
    assert condition(fake, "Guarded")["status"] == "False"
    assert "a forged ConfigMap in prod/payments-production was let through" in condition(fake, "Guarded")["message"]


async def test_a_cluster_that_is_not_upgraded_yet_gets_releases(fake: FakeWorld) -> None:
    prod = await _with_policies(fake, earlier_target_policies(ACCOUNT))
    promotion = await approved(fake)
    await fake.advance(seconds=10)
    assert await fake.phase(promotion) == "Succeeded"
    assert condition(fake, "Guarded")["status"] == "True"
    assert "upgrade the chart lockflight-target" in condition(fake, "Guarded")["message"]

    prod.admission.objects = list(installed(ACCOUNT, hub=False))
    await fake.advance(minutes=2)
    assert condition(fake, "Guarded")["message"] == "the admission policies are unchanged and enforced"


async def test_a_cluster_with_other_policies_says_how_to_upgrade_it_and_then_gets_the_release(fake: FakeWorld) -> None:
    earlier = earlier_target_policies(ACCOUNT)
    prod = await _with_policies(fake, [obj for obj in earlier if obj["metadata"]["name"] != "lockflight-deployer"])
    promotion = await approved(fake)
    await fake.advance(seconds=10)
    assert fake.helm.calls == []
    (gate,) = (each for each in (await fake.status("Promotion", promotion))["gates"] if each["name"] == "Admission")
    for said in (gate, condition(fake, "Guarded")):
        assert said["reason"] == reasons.POLICIES_NOT_ENFORCED
        assert "older than 0.5.0" in said["message"]
        # What differs from the closest version, and not what this version has added.
        assert re.findall(r"(\S+) is missing", said["message"]) == ["lockflight-deployer"] * 2
    for advice in (gate["steps"][0]["command"], condition(fake, "Guarded")["message"]):
        assert "helm --kube-context prod upgrade lockflight-target" in advice

    prod.admission.objects = list(installed(ACCOUNT, hub=False))
    await fake.advance(minutes=2)
    assert await fake.phase(promotion) == "Succeeded"


async def _with_policies(fake: FakeWorld, policies: Any) -> OtherCluster:
    """Production in a cluster with these policies, under an operator that compares them with the shipped ones."""
    deps = fake.process.deps
    deps.options = replace(
        deps.options, target_policies=partial(installed, hub=False), earlier_target_policies=earlier_target_policies
    )
    prod = await connect(fake)
    prod.admission.objects = list(policies)
    await production(fake)
    await fake.advance(minutes=2)
    return prod


async def test_the_policies_of_a_removed_cluster_are_dropped(fake: FakeWorld) -> None:
    await connect(fake)
    await production(fake)
    await fake.advance(seconds=10)
    assert fake.process.store.namespace(THERE) is not None
    fake.cluster.delete("Cluster", ROOT, "prod")
    await fake.settle()
    assert fake.clusters.connected == {}
    assert fake.process.deps.last_seen.cluster_test("prod") is None


async def test_a_lost_upstream_cluster_does_not_hold_up_production(fake: FakeWorld) -> None:
    test = await connect(fake, "test")
    fake.cluster.put_namespace(
        "test/payments-integration", stack="payments", environment="integration", tier="Integration"
    )
    await fake.create("Environment", "integration", {**INTEGRATION, "target": {"cluster": "test"}})
    await fake.environment("production", {**PRODUCTION, "promotesFrom": ["integration"]})
    release = await fake.release("1.0.0")
    await fake.promote(release, "integration")
    await fake.settle()
    test.problem = "connection refused"
    await fake.advance(minutes=1)
    await fake.change("chg-1", release)
    promotion = await fake.promote(release, "production")
    await fake.settle()
    await fake.approve("chg-1")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"


async def test_a_cluster_that_was_restored_from_a_backup_gets_no_release_until_somebody_decides(
    fake: FakeWorld,
) -> None:
    await connect(fake)
    await production(fake)
    for version in ("1.0.0", "1.1.0", "1.2.0"):
        release = await fake.release(version)
        strategy = "Uninstall" if version == "1.0.0" else "HelmRollback"
        await fake.change(f"chg-{version}", release, rollbackPlan={"strategy": strategy})
        promotion = await fake.promote(release, "production")
        await fake.settle()
        if version == "1.2.0":
            fake.helm.restore_backup(THERE, "payments-app", revision=1)
            await fake.advance(minutes=2)
        await fake.approve(f"chg-{version}")
        await fake.advance(seconds=10)
    assert await fake.phase(promotion) == "Waiting"
    assert await fake.gate(promotion, "Drift") == reasons.DRIFT_DETECTED


async def test_the_clock_difference_is_shown(fake: FakeWorld) -> None:
    prod = await connect(fake)
    assert isinstance(prod.admission, FakeAdmission)
    prod.ahead = timedelta(minutes=-3)
    await fake.advance(seconds=10)
    assert fake.cluster.raw("Cluster", ROOT, "prod")["status"]["clockDifference"] == "-3m"


async def test_regions_follow_one_another_under_one_change(fake: FakeWorld) -> None:
    await connect(fake)
    await production(fake)
    second = {**PRODUCTION, "promotesFrom": ["production"], "soak": "2h", "autoPromote": True}
    await fake.environment("production-us", second)
    release = await fake.release("1.0.0")
    await fake.change("chg-1", release, environments=["production", "production-us"])
    await fake.promote(release, "production")
    await fake.settle()
    await fake.approve("chg-1")
    await fake.advance(seconds=10)
    next_region = f"{release}-production-us"
    assert await fake.gate(next_region, "Soak") == reasons.SOAKING
    await fake.advance(hours=2)
    assert await fake.phase(next_region) == "Succeeded"


async def test_the_next_region_does_not_start_if_the_first_one_fails(fake: FakeWorld) -> None:
    await connect(fake)
    await production(fake)
    await fake.environment("production-us", {**PRODUCTION, "promotesFrom": ["production"], "autoPromote": True})
    release = await fake.release("1.0.0")
    await fake.change("chg-1", release, environments=["production", "production-us"])
    promotion = await fake.promote(release, "production")
    await fake.settle()
    fake.helm.fail("payments-app")
    await fake.approve("chg-1")
    await fake.advance(seconds=10)
    await fake.advance(hours=1)
    assert await fake.phase(promotion) == "RolledBack"
    assert fake.helm.deployed("payments-production-us", "payments-app") is None


async def test_an_unresponsive_cluster_does_not_delay_requests_about_other_clusters(
    fake: FakeWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Before it is known that it is lost, each request takes a while."""
    deps = fake.process.deps

    async def rbac(namespace: str | None) -> tuple[()]:
        return await asyncio.Future[tuple[()]]() if namespace == "prod/" else ()

    monkeypatch.setattr(deps.target, "rbac", rbac)
    lost = asyncio.ensure_future(read_cluster_rbac(deps, "prod"))
    await asyncio.sleep(0)
    async with asyncio.timeout(MAX_WAIT):
        assert await read_cluster_rbac(deps) == ()
    lost.cancel()


@pytest.mark.parametrize(("missing_for", "found_within"), [(0, 3), (3600, 30)])
async def test_a_secret_that_comes_late_is_found(fake: FakeWorld, missing_for: int, found_within: int) -> None:
    await connect(fake)
    secret = fake.cluster.configs.pop(SECRET)
    await fake.advance(seconds=10)
    await fake.advance(seconds=missing_for)
    assert condition(fake)["reason"] == reasons.KUBECONFIG_MISSING
    fake.cluster.configs[SECRET] = secret
    await fake.advance(seconds=found_within)
    assert condition(fake)["status"] == "True"


async def test_an_outage_is_one_cause_although_the_gates_that_cannot_be_judged_stay_closed(fake: FakeWorld) -> None:
    prod = await connect(fake)
    await production(fake, drift={"mode": "Detect"})
    prod.problem = "connection refused"
    await fake.advance(seconds=10)
    name = await approved(fake)
    await fake.advance(minutes=1)

    promotion = Promotion.model_validate(fake.cluster.raw("Promotion", "payments", name))
    (shown,) = [gate for gate in promotion_view.gates(promotion) if gate.closed]
    assert (shown.gate.name, shown.gate.reason) == (reasons.BINDING, reasons.CLUSTER_NOT_READY)
    assert shown.next_step.startswith("wait for the cluster to come back")
    assert "also closed" not in str(promotion.status.waits_for)
    assert [step.reason for step in promotion.status.next_steps] == [reasons.CLUSTER_NOT_READY]
    closed = {gate.name for gate in promotion.status.gates if promotion_view.closed(gate)}
    assert {reasons.CHANGE_CONTROL, reasons.DRIFT, reasons.ADMISSION} <= closed
    (outage,) = (await fake.status("Environment", "production"))["unreachableClusters"]
    assert (outage["name"], outage["reason"]) == ("prod", reasons.UNREACHABLE)

    prod.problem = ""
    await fake.advance(seconds=10)
    assert not (await fake.status("Environment", "production")).get("unreachableClusters")


async def test_a_running_deployment_says_that_its_cluster_is_down(fake: FakeWorld) -> None:
    prod = await connect(fake)
    await production(fake)
    promotion = await approved(fake)
    await fake.until_hanging()

    async def contact(problem: str) -> Any:
        prod.problem = problem
        await reconcile_cluster(fake.process.deps, Cluster.model_validate(fake.cluster.raw("Cluster", ROOT, "prod")))
        await looked(fake, seconds=5)
        return (await fake.status("Promotion", promotion))["waitsFor"]

    assert "cluster prod is not ready; the deployment continues" in await contact("connection reset")
    assert await contact("") == "Helm"
    fake.may_continue.set()
    await fake.task
    assert await fake.phase(promotion) == "Succeeded"


async def test_an_outage_is_one_notification_for_the_stacks_that_deploy_there(fake: FakeWorld) -> None:
    prod = await connect(fake)
    await production(fake)
    await notifier(fake, "elsewhere", "ledger", "https://hooks.example/ledger", news=["Failed"])
    post = await notifier(fake, news=["Failed"])
    for problem, seconds in (("connection reset", 10), ("", 10), ("", 120)):
        prod.problem = problem
        await post.later(seconds=seconds)
    assert fake.notify.posts == [], "a short interruption is no news"

    for problem, seconds in (("connection refused", 10), ("connection refused", 61), ("timed out", 3600), ("", 120)):
        prod.problem = problem
        await post.later(seconds=seconds)
    ((title,),) = fake.notify.titles
    assert title.startswith("Cluster prod has not been ready since ")
    assert fake.notify.posts[0][0] == URL
