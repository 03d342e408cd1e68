"""One Argo CD that deploys to several clusters. tests/external/gitops_tools/test_central_argocd.py has the real one."""

import asyncio
from datetime import timedelta
from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.common import find
from lockflight.api.deployer import IN_CLUSTER, Deployer, tool_account, tool_in
from lockflight.policy.notifications.notices import outage_notice
from lockflight.policy.targets.deployers.objects import Site, is_pinned
from tests.fakes.central import FakeCentralTools
from tests.waiting import MAX_WAIT
from tests.workflow.process import Process
from tests.workflow.promotions.test_waves import waves
from tests.workflow.targets.test_access_ladder import bound, role
from tests.workflow.targets.test_clusters import connect
from tests.workflow.targets.test_deployers import ARGO_CD, image
from tests.workflow.targets.test_drift import drift, look
from tests.workflow.targets.test_ordinary_cluster import DELIVER, PODS
from tests.workflow.world import INTEGRATION, PRODUCTION, ROOT, FakeWorld

CENTRAL = {**ARGO_CD, "runsIn": "hub"}
REGIONS = ("eu", "us")
EU = "payments-app-integration.eu"


class CentralWorld(FakeWorld):
    """The environment integration, in the clusters eu and us."""

    def __init__(self) -> None:
        super().__init__()
        self.tools = FakeCentralTools(self.helm, self.faults.around)
        self.tools.destinations = {"eu": "eu", "us": "us"}
        self.cluster.lives = self.tools.live
        self.process.deps.tools = self.tools

    def start(self) -> Process:
        process = super().start()
        process.deps.tools = getattr(self, "tools", process.deps.tools)
        return process

    async def set_up(self, deployer: dict[str, Any], *others: str) -> None:
        for name in (*REGIONS, *others):
            await connect(self, name)
        for name in REGIONS:
            labels = {"stack": "payments", "environment": "integration", "tier": "Integration"}
            self.cluster.put_namespace(f"{name}/payments-integration", **labels)
        await self.create("Environment", "integration", {**INTEGRATION, "target": {"clusters": list(REGIONS)}})
        await self.use(deployer)

    async def use(self, deployer: dict[str, Any] | None) -> None:
        """What the platform team does with the stack's chart and the tool's objects."""
        for name in REGIONS:
            address, tool = f"{name}/payments-integration", tool_in(deployer and Deployer(**deployer), name)
            self.cluster.accept_account(address, tool.account_namespace(address) if tool else "")
            if tool is not None:
                self.tools.add(Site("payments", "integration", address, "payments-app", tool), name)
        await self.edit("Environment", "integration", deployer=deployer)
        await self.advance(minutes=1)

    async def begin(self, version: str) -> str:
        release = await self.release(version, values={"app": {"image": image(version)}})
        return await self.promote(release, "integration")

    async def deploy(self, version: str) -> str:
        promotion = await self.begin(version)
        await self.advance(seconds=10)
        return promotion

    async def until_waiting(self) -> asyncio.Future[None]:
        """Run the operator in the background until it waits for Argo CD."""
        await self.watch()
        task = asyncio.ensure_future(self.process.settle())
        async with asyncio.timeout(MAX_WAIT):
            while not self.waits_for():  # noqa: ASYNC110 - it yields
                await asyncio.sleep(0)
        return task

    async def finish(self, task: asyncio.Future[None]) -> None:
        async with asyncio.timeout(MAX_WAIT):
            while not task.done():
                self.clock.advance(timedelta(seconds=20))
                await asyncio.sleep(0)

    def waits_for(self) -> str:
        return "".join(action.waits_for for action in self.process.deps.tool_actions.values())

    def running_images(self) -> list[str]:
        """What runs in eu and us."""
        live = (self.tools.live(f"{name}/payments-integration").values() for name in REGIONS)
        return [obj["spec"]["template"]["spec"]["containers"][0]["image"] for each in live for obj in each]

    async def expect(self, promotion: str, phase: str) -> str:
        message = await self.succeeded_message(promotion)
        assert await self.phase(promotion) == phase, message
        return message


@pytest.fixture
async def world() -> CentralWorld:
    made = CentralWorld()
    await made.set_up(CENTRAL)
    return made


@pytest.fixture
async def running(world: CentralWorld) -> CentralWorld:
    await world.expect(await world.deploy("1.0.0"), "Succeeded")
    return world


async def test_each_cluster_has_its_own_application_project_and_user(world: CentralWorld) -> None:
    promotion = await world.deploy("1.0.0")
    await world.expect(promotion, "Succeeded")
    assert world.running_images() == [image("1.0.0")] * 2
    assert world.tools.pin_users == {("", f"lockflight:pin:payments-integration.{name}") for name in REGIONS}
    assert world.tools.applications[EU]["spec"]["project"] == "lockflight-deployer-payments-integration.eu"
    tools = [wave["components"][0]["tool"] for wave in (await world.status("Promotion", promotion))["waves"]]
    assert [(each["runsIn"], each["destination"]) for each in tools] == [("hub", "eu"), ("hub", "us")]
    environment = await world.cluster.get("Environment", "payments", "integration")
    assert find(environment.status.conditions, reasons.CONFIGURATION_PENDING).status == "False"


async def test_an_application_with_the_destination_of_another_cluster_is_not_used(world: CentralWorld) -> None:
    world.tools.applications[EU]["spec"]["destination"]["name"] = "us"
    promotion = await world.deploy("1.0.0")
    assert await world.gate(promotion, "Binding") == reasons.TOOL_OBJECT_INVALID
    assert "set name eu and namespace payments-integration" in await world.expect(promotion, "Waiting")
    assert not world.tools.pin_users


async def test_the_application_of_one_cluster_never_serves_another(world: CentralWorld) -> None:
    del world.tools.applications[EU]
    promotion = await world.deploy("1.0.0")
    assert "the label lockflight.dev/target-cluster=eu" in await world.expect(promotion, "Waiting")
    assert not world.tools.pin_users


async def test_a_target_that_does_not_accept_the_account_waits(world: CentralWorld) -> None:
    world.cluster.accept_account("us/payments-integration", "argocd")
    await world.advance(minutes=1)
    promotion = await world.deploy("1.0.0")
    assert "upgrades the chart lockflight-stack in cluster us" in await world.expect(promotion, "Waiting")
    assert not world.tools.pin_users


@pytest.mark.parametrize("reason", [reasons.DESTINATION_UNKNOWN, reasons.DESTINATION_UNREACHABLE])
async def test_a_destination_that_argo_cd_lacks_waits_at_the_gate(world: CentralWorld, reason: str) -> None:
    if reason == reasons.DESTINATION_UNKNOWN:
        del world.tools.destinations["us"]
    else:
        world.tools.unreachable.add("us")
    world.tools.refresh()
    promotion = await world.deploy("1.0.0")
    assert await world.gate(promotion, "Binding") == reason
    assert "nothing is deployed yet" in await world.expect(promotion, "Waiting")
    assert not world.tools.pin_users

    world.tools.destinations["us"], world.tools.unreachable = "us", set()
    world.tools.refresh()
    await world.advance(minutes=1)
    await world.expect(promotion, "Succeeded")


async def test_a_later_cluster_does_not_begin_while_argo_cd_cannot_reach_it(world: CentralWorld) -> None:
    await world.edit("Environment", "integration", target={"clusters": list(REGIONS), "pauseBetweenClusters": "1h"})
    promotion = await world.deploy("1.0.0")
    world.tools.unreachable.add("us")
    world.tools.refresh()
    async with asyncio.timeout(MAX_WAIT):
        await world.advance(hours=1)
    assert await waves(world, promotion) == {"eu": "Deployed", "us": "Pending"}
    assert await world.gate(promotion, "Binding") == reasons.DESTINATION_UNREACHABLE

    world.tools.unreachable.clear()
    world.tools.refresh()
    await world.advance(minutes=1)
    await world.expect(promotion, "Succeeded")


async def test_a_sync_is_repeated_when_the_destination_is_back(running: CentralWorld) -> None:
    running.tools.unreachable.add("eu")
    promotion = await running.begin("1.1.0")
    task = await running.until_waiting()
    assert "Argo CD cannot reach destination eu" in running.waits_for()
    running.tools.unreachable.clear()
    running.tools.refresh()
    await running.finish(task)
    await running.advance(seconds=10)
    await running.expect(promotion, "Succeeded")


async def test_a_destination_that_stays_away_ends_it_after_one_timeout(running: CentralWorld) -> None:
    pinned = running.tools.applications[EU]["spec"]["source"]["targetRevision"]
    running.tools.unreachable.add("eu")
    promotion = await running.begin("1.1.0")
    task = await running.until_waiting()
    await running.finish(task)
    message = await running.expect(promotion, "RolledBack")
    assert "cannot reach destination eu" in message
    assert "Argo CD has changed nothing in eu/payments-integration" in message
    assert running.tools.applications[EU]["spec"]["source"]["targetRevision"] == pinned
    assert running.running_images() == [image("1.0.0")] * 2


async def test_the_account_has_no_rights_where_a_destination_leads_astray(running: CentralWorld) -> None:
    running.tools.destinations["eu"] = "us"
    promotion = await running.deploy("1.1.0")
    assert "Argo CD has changed nothing in eu/payments-integration" in await running.expect(promotion, "RolledBack")
    assert running.running_images() == [image("1.0.0")] * 2


async def test_a_sync_that_succeeds_in_another_cluster_is_no_deployment(running: CentralWorld) -> None:
    running.tools.destinations["eu"], running.tools.impersonates = "elsewhere", False
    promotion = await running.deploy("1.1.0")
    assert "check that its destination eu is cluster eu" in await running.expect(promotion, "RolledBack")
    assert (await waves(running, promotion))["eu"] != "Deployed"


async def test_drift_is_found_and_a_rollback_goes_through_the_same_applications(running: CentralWorld) -> None:
    await running.edit("Environment", "integration", drift={"mode": "Detect"})
    await running.expect(await running.deploy("1.1.0"), "Succeeded")
    back = await running.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    await running.advance(seconds=10)
    await running.expect(back, "Succeeded")
    assert (running.running_images(), running.helm.calls) == ([image("1.0.0")] * 2, [])
    await look(running)
    assert await drift(running) == []
    running.tools.applications[EU]["spec"]["source"]["targetRevision"] = "main"
    await running.advance(minutes=10)
    await look(running)
    assert [each["namespace"] for each in await drift(running)] == ["eu/payments-integration"]


async def test_a_switch_from_a_local_argo_cd_unpins_it() -> None:
    world = CentralWorld()
    await world.set_up({**ARGO_CD, "clusters": [{"name": "us", **CENTRAL}]})
    world.tools.destinations[IN_CLUSTER] = "eu"
    await world.expect(await world.deploy("1.0.0"), "Succeeded")
    await world.use({**ARGO_CD, "runsIn": "hub", "clusters": [{"name": "us", "type": "Helm"}]})
    await world.expect(await world.deploy("1.1.0"), "Succeeded")
    assert [key for key, each in world.tools.applications.items() if is_pinned(each)] == [EU]


async def test_a_removal_unpins_all_applications(running: CentralWorld) -> None:
    removal = await running.promote("payments-1.0.0", "integration", name="removal", action="Remove")
    await running.advance(seconds=10)
    await running.expect(removal, "Succeeded")
    assert not any(map(is_pinned, running.tools.applications.values()))


async def test_the_cluster_of_argo_cd_must_exist_and_answer_until_it_is_given_up() -> None:
    world = CentralWorld()
    await world.set_up({**ARGO_CD, "runsIn": "tools"})
    promotion = await world.deploy("1.0.0")
    assert "runsIn of integration is tools, but" in await world.expect(promotion, "Waiting")
    tools = await connect(world, "tools")
    await world.advance(minutes=1)
    await world.expect(promotion, "Succeeded")

    tools.problem = "connection refused"
    promotion = await world.deploy("1.0.1")
    assert "cluster tools cannot be reached" in await world.expect(promotion, "Waiting")
    tools.problem = ""
    await world.advance(minutes=1)
    await world.advance(minutes=1)
    await world.expect(promotion, "Succeeded")

    tools.problem = "it has burned down"
    world.cluster.delete("Cluster", ROOT, "tools")
    await world.restart()
    await world.use(None)
    await world.expect(await world.deploy("1.1.0"), "Succeeded")


async def test_an_outage_of_argo_cds_cluster_is_reported_and_an_abort_ends_the_wait() -> None:
    world = CentralWorld()
    await world.set_up({**ARGO_CD, "runsIn": "tools"}, "tools")
    world.tools.unreachable.add("eu")
    promotion = await world.begin("1.0.0")
    task = await world.until_waiting()
    world.clusters.clusters["tools"].problem = "connection refused"
    await world.finish(task)
    await world.advance(hours=1)

    assert f"abort {promotion}" in (await world.status("Promotion", promotion))["waitsFor"]
    environment = await world.cluster.get("Environment", "payments", "integration")
    assert [each.name for each in environment.status.unreachable_clusters] == ["tools"]
    (notice,) = outage_notice(await world.cluster.get("Cluster", ROOT, "tools"), [environment])
    assert notice.environments == (("payments", "integration"),)

    await world.edit("Promotion", promotion, abort=True)
    await world.advance(minutes=1)
    assert "left as it is" in await world.expect(promotion, "Aborted")


@pytest.mark.parametrize("runs_in", ["hub", "tools"])
async def test_developers_who_can_use_argo_cds_credentials_have_the_access_of_its_account(runs_in: str) -> None:
    world, target = CentralWorld(), "eu/payments-production"
    await world.set_up({**ARGO_CD, "runsIn": runs_in}, "tools")
    world.cluster.put_namespace(target, stack="payments", environment="production", tier="Production")
    await world.create("Environment", "production", {**PRODUCTION, "target": {"cluster": "eu"}})
    role(world, "deliver", DELIVER)
    bound(world, "releasers", "deliver", "developers", world.stack)
    subject = {"kind": "ServiceAccount", "name": tool_account(target), "namespace": f"argocd.{runs_in}.eu"}

    async def holders(namespace: str, binding: str, holder: dict[str, str]) -> list[str]:
        world.cluster.rbacs[namespace, "Role", binding] = {
            "kind": "Role",
            "metadata": {"name": binding},
            "rules": [PODS],
        }
        bound(world, binding, binding, namespace=namespace)
        made = world.cluster.rbacs[namespace, "RoleBinding", binding]
        made["roleRef"]["kind"], made["subjects"] = "Role", [holder]
        await world.advance(minutes=11)
        return [each["subject"] for each in (await world.status("Environment", "production")).get("access", [])]

    assert await holders(target, "lockflight-deployer", subject) == []
    home = "argocd" if runs_in == "hub" else "tools/argocd"
    found = await holders(home, "by-hand", {"kind": "Group", "name": "developers"})
    assert found == [f"ServiceAccount argocd.{runs_in}.eu/{tool_account(target)}"]

    world.clusters.clusters["tools"].problem = "connection refused"
    await world.advance(minutes=1)
    assert "Group guests" in await holders(target, "guests", {"kind": "Group", "name": "guests"})
