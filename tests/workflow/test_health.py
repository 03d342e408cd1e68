"""A release that keeps crashing is shown as such, and does not soak."""

import json
from datetime import datetime, timedelta
from itertools import repeat

import pytest

from lockflight.api.common import API_VERSION, parse_duration
from lockflight.ports.errors import RefusedError
from lockflight.ports.kubernetes import Live
from lockflight.workflow.audit.figures import Figures
from tests.comparing import compare_targets
from tests.fakes import OtherCluster
from tests.kubeconfigs import kubeconfig, text
from tests.kubelets import Pod
from tests.workflow.measured import EMERGENCIES
from tests.workflow.terminal import run_as
from tests.workflow.world import INTEGRATION, PRODUCTION, ROOT, UAT, FakeWorld

HERE = "payments-integration"
AFTER_SOAK = {"promotesFrom": ["integration"], "soak": "10m"}


class Running(FakeWorld):
    """Each namespace has the pod in ``pods``, or a healthy one."""

    def __init__(self):
        super().__init__()
        self.pods = {}
        self._read, self.cluster.live = self.cluster.live, self._with_pods

    async def _with_pods(self, namespace, refs, *, pods):
        objects, reported = dict((await self._read(namespace, refs, pods=pods)).objects), []
        for ref, obj in objects.items():
            pod = self.pods.get(namespace) or Pod(self.clock.now() - timedelta(days=1))
            reported.append(pod.at(self.clock.now(), obj["spec"]["template"]["spec"]))
            objects[ref] = {**obj, "status": {"readyReplicas": int(pod.container(self.clock.now())["ready"])}}
        return Live(objects, tuple(reported) if pods else ())

    async def integration_in_two_clusters(self):
        self.cluster.configs["Secret", ROOT, "kubeconfig", "value"] = text(kubeconfig())
        for name in ("eu", "us"):
            self.clusters.clusters[name] = OtherCluster()
            cluster = {"apiVersion": API_VERSION, "kind": "Cluster", "metadata": {"name": name, "namespace": ROOT}}
            self.cluster.put(cluster | {"spec": {"kubeconfigSecretRef": {"name": "kubeconfig", "key": "value"}}})
            self.cluster.put_namespace(
                f"{name}/{HERE}", stack="payments", environment="integration", tier="Integration"
            )
        await self.create("Environment", "integration", INTEGRATION | {"target": {"clusters": ["eu", "us"]}})

    def crash(self, runs=None, namespace=HERE):
        self.pods[namespace] = Pod(self.clock.now(), runs or repeat(60), exit_code=137, reason="OOMKilled")

    async def minutes(self, count):
        for _ in range(count):
            await self.advance(minutes=1)
            await compare_targets(self.process.deps)
            await self.settle()

    async def soaking(self, version="1.0.0", downstream="uat"):
        """A promotion that waits for the soak of a release that was just deployed."""
        self.pods.clear()
        release = await self.release(version)
        await self.promote(release, "integration")
        await self.settle()
        promotion = await self.promote(release, downstream)
        await self.settle()
        return promotion

    async def health(self, environment="integration"):
        return (await self.status("Environment", environment))["health"]

    async def says(self, *arguments):
        result = await run_as(self, "bea", ["-n", "payments", *arguments])
        assert result.exit_code == 0, result.output
        return " ".join(result.output.split())


@pytest.fixture
async def world():
    world = Running()
    await world.environment("integration", INTEGRATION)
    await world.environment("uat", UAT | AFTER_SOAK)
    return world


async def test_a_release_that_keeps_crashing_is_shown_and_does_not_soak_but_its_fix_does(world):
    promotion = await world.soaking()
    world.crash()
    first_crash = world.clock.now() + timedelta(minutes=1)
    await world.minutes(15)
    assert await world.gate(promotion, "Soak") == "CrashingUpstream"
    board = await world.says("board")
    assert "payments 1.0.0 (keeps crashing, 0/1 ready)" in board
    assert "6 restarts, container app last ended with exit code 137 (OOMKilled)" in board
    assert "has run for 0s of 10m in integration, but keeps crashing there" in await world.says("why", promotion)
    assert "health in integration: keeps crashing" in await world.says("why", "payments-1.0.0")
    deployed = await world.says("why", "payments-1.0.0-integration")
    assert f"kubectl -n {HERE} logs payments-app-5d8f-a -c app --previous" in deployed
    assert json.loads(await world.says("why", "payments-1.0.0-integration", "-o", "json"))["health"][0]["restarts"] == 6
    assert (await world.status("Environment", "integration"))["running"] == "payments-1.0.0 (Crashing)"
    assert world.events.reasons.count("Crashing") == 1
    await Figures(world.process.deps).round()
    labels = {"stack": "payments", "environment": "integration", "application": "payments", "cluster": ""}
    assert world.metrics.current["target_health"] == [(1, labels | {"state": "Crashing"})]
    assert world.metrics.current["target_ready_replicas"] == [(0, labels)]

    fix = await world.soaking("1.0.1")
    (deployment_record,) = (await world.status("Release", "payments-1.0.0"))["environments"]
    assert parse_duration(deployment_record["longestSoak"]) == first_crash - datetime.fromisoformat(
        deployment_record["verifiedAt"]
    )
    await world.minutes(10)
    assert await world.phase(fix) == "AwaitingSignOff"
    assert "ready replicas: integration 1/1, uat 1/1" in await world.says("board")


async def test_the_soak_continues_after_the_crashes_and_the_forecast_says_until_when(world):
    await world.edit("Environment", "uat", soak="30m")
    start, promotion = world.clock.now(), await world.soaking()
    world.crash([60] * 4)
    await world.minutes(16)
    forecast = (await world.status("Promotion", promotion))["forecast"]
    crashes, last_back_off = timedelta(minutes=3, seconds=30), timedelta(seconds=40)
    assert datetime.fromisoformat(forecast["earliestStart"]) == start + timedelta(minutes=30) + crashes + last_back_off
    await world.minutes(17)
    assert await world.gate(promotion, "Soak") == "Soaking"
    await world.minutes(1)
    assert "warning: this version kept crashing in integration for a while" in await world.says("why", promotion)
    assert await world.phase(promotion) == "AwaitingSignOff"


@pytest.mark.parametrize(("minutes", "reason"), [(3, "Soaking"), (12, "NotRunningUpstream")])
async def test_time_without_a_ready_replica_is_no_soak_but_a_drain_is_no_alarm(world, minutes, reason):
    promotion, is_alarm = await world.soaking(), reason != "Soaking"
    await world.minutes(1)
    world.pods[HERE] = pod = Pod(world.clock.now(), readiness=(False, world.clock.now()))
    await world.minutes(minutes)
    assert await world.gate(promotion, "Soak") == reason
    said = await world.says("why", promotion)
    assert ("has no ready replica there" in said, "next: promote it upstream again" in said) == (True, False)
    assert ("not ready" in await world.says("board"), "Degraded" in world.events.reasons) == (is_alarm, is_alarm)
    pod.readiness = True, world.clock.now()
    await world.minutes(8)
    assert await world.gate(promotion, "Soak") == "Soaking"
    await world.minutes(1)
    assert await world.phase(promotion) == "AwaitingSignOff"
    assert ("warning: this version was not ready in integration" in await world.says("why", promotion)) is is_alarm


async def test_a_single_restart_delays_nothing_and_a_healthy_stack_writes_nothing(world):
    promotion = await world.soaking()
    world.crash([60])
    await world.minutes(2)
    world.cluster.requests.clear()
    await world.minutes(2)
    assert {verb for verb, *_ in world.cluster.requests} <= {"get", "list"}
    await world.minutes(6)
    assert await world.phase(promotion) == "AwaitingSignOff"


@pytest.mark.parametrize("was_checked", [True, False])
async def test_crashes_while_no_operator_ran_do_not_count_either(world, was_checked):
    promotion = await world.soaking()
    world.crash()
    await world.minutes(int(was_checked))
    world.clock.advance(timedelta(minutes=30))
    await world.restart()
    assert (await world.phase(promotion), await world.gate(promotion, "Soak")) == ("Waiting", "CrashingUpstream")


async def test_nor_do_they_count_if_the_next_operator_replaces_the_release_at_once(world):
    await world.promote(await world.release("1.0.0"), "integration")
    await world.settle()
    world.crash()
    await world.promote(await world.release("1.0.1"), "integration")
    world.clock.advance(timedelta(minutes=30))
    await world.restart()
    assert await world.running("integration") == {"app": "1.0.1"}
    await world.settle()
    await world.promote("payments-1.0.0", "uat")
    await world.settle()
    assert await world.gate("payments-1.0.0-uat", "Soak") == "NotRunningUpstream"


async def test_a_complete_soak_and_an_approval_stay_but_approvers_are_told(world):
    await world.environment("production", PRODUCTION | {"promotesFrom": ["uat"], "soak": "5m"})
    promotion = await world.soaking()
    await world.minutes(10)
    world.crash([400, *[60] * 20], "payments-uat")
    await world.minutes(10)
    signed = await world.says("sign-off", promotion, "--role", "business")
    assert "warning: this version keeps crashing in uat" in signed
    assert "health in uat: keeps crashing" in signed
    await world.change("chg-1", "payments-1.0.0")
    await world.advance(minutes=1)
    assert "this version keeps crashing in uat" in await world.says("approve", "chg-1", "--role", "cab")
    await world.minutes(1)
    production = await world.promote("payments-1.0.0", "production")
    await world.advance(seconds=10)
    assert await world.phase(production) == "Succeeded"


async def test_neither_an_emergency_nor_a_rollback_waits_for_health(world):
    await world.environment("production", PRODUCTION | EMERGENCIES | {"promotesFrom": ["uat"], "soak": "1h"})
    promotion = await world.soaking()
    await world.minutes(10)
    await world.sign_off(promotion, "bea")
    world.crash(namespace="payments-uat")
    await world.minutes(5)
    await world.emergency("chg-1", "payments-1.0.0")
    production = await world.promote("payments-1.0.0", "production")
    await world.settle()
    assert await world.gate(production, "Soak") == "CrashingUpstream"
    await world.approve("chg-1")
    await world.advance(seconds=10)
    assert await world.phase(production) == "Succeeded"

    await world.soaking("1.1.0")
    world.crash()
    await world.minutes(5)
    rollback = await world.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    await world.settle()
    assert await world.phase(rollback) == "Succeeded"


async def test_health_that_cannot_be_read_is_unknown_and_its_time_counts_later(world):
    promotion = await world.soaking()
    world.cluster.refused["list", "Pod"] = RefusedError("pods is forbidden")
    await world.minutes(11)
    assert await world.gate(promotion, "Soak") == "SoakNotMeasured"
    assert "in integration: health unknown: pods is forbidden" in await world.says("board")
    world.cluster.refused.clear()
    await world.minutes(1)
    assert await world.phase(promotion) == "AwaitingSignOff"


@pytest.mark.parametrize("how", ["namespace", "uninstalled", "uninstalled before a restart"])
async def test_what_is_gone_is_shown_so_and_does_not_soak(world, how):
    promotion = await world.soaking()
    await world.minutes(1)
    await world.uninstalled_by_hand()
    if how == "namespace":
        del world.cluster.namespaces[HERE]
        world.process.store.remove_namespace(HERE)
    elif how != "uninstalled":
        await world.restart()
    await world.minutes(10)
    assert "payments 1.0.0 (gone)" in await world.says("board")
    assert await world.gate(promotion, "Soak") == "NotRunningUpstream"


async def test_health_is_known_after_the_promotion_was_deleted(world):
    await world.soaking()
    await world.delete("Promotion", "payments-1.0.0-integration")
    await world.restart()
    world.crash()
    await world.minutes(4)
    assert [each["state"] for each in await world.health()] == ["Crashing"]


async def test_crashes_in_one_of_two_clusters_stop_the_soak():
    world = Running()
    await world.integration_in_two_clusters()
    await world.environment("uat", UAT | AFTER_SOAK)
    promotion = await world.soaking()
    world.crash(namespace=f"us/{HERE}")
    await world.minutes(11)
    assert await world.gate(promotion, "Soak") == "CrashingUpstream"
    assert "1.0.0 (us: keeps crashing" in await world.says("board")
    world.clusters.clusters["eu"].problem = "connection refused"
    await world.minutes(1)
    assert [each["state"] for each in await world.health()] == ["Unknown", "Crashing"]
