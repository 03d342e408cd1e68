"""A release with a migration and a Secret goes through a ticket, a central Argo CD, a canary, and metrics into two
clusters, and comes back. tests/external/canary_tools/test_whole_way.py has the real programs."""

import json
from datetime import timedelta
from functools import partial

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.deployer import Deployer, tool_in
from lockflight.policy.audit.backup.orders import OrderState
from lockflight.policy.audit.record_comparison import ActualState, Deployed, compare
from lockflight.policy.targets.deployers.objects import Site
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.ports.helm import Rendered
from lockflight.workflow.audit.helm_comparison import RecordComparer
from tests.canaries import at_step, rollout
from tests.comparing import compare_targets
from tests.fakes.central import FakeCentralTools
from tests.workflow.faults import Killed, Strike
from tests.workflow.hubs import Hub
from tests.workflow.promotions.test_metrics import ERRORS
from tests.workflow.targets.test_central_argocd import CENTRAL, REGIONS
from tests.workflow.targets.test_clusters import connect
from tests.workflow.targets.test_deployers import image
from tests.workflow.targets.test_hooks_with_tools import SECRET, hook, pushed, secret
from tests.workflow.targets.test_metrics_with_deployers import VERIFIED, DeployedWorld, image_of, render_rollout
from tests.workflow.terminal import type_in
from tests.workflow.tickets import TICKETED, Connector

EU, US = TARGETS = tuple(f"{name}/payments-production" for name in REGIONS)
WATCH = {"watch": {"duration": "2m", "metrics": [ERRORS]}}
PRODUCTION = {**TICKETED, **VERIFIED, **WATCH, "deployer": CENTRAL, "target": {"clusters": list(REGIONS)}}
PROMOTION, APPROVER = "payments-1.1.0-production", "alice (cab, relayed from the ticket)"


def render(job):
    migration = hook("migrate", "pre-upgrade")
    return Rendered((*render_rollout(job).objects, secret(f"password of {job.values['greeting']}"), migration))


class WholeWorld(DeployedWorld, Hub):
    """The connector answers at once, and an operator that is killed is replaced at once."""

    def __init__(self):
        super().__init__(None, has_canary=True)
        self.helm._render, self._strike = render, self.faults.around
        self.faults.around, self._chain = self._compare_first, []
        self.tools = self.process.deps.tools = FakeCentralTools(self.helm, self.faults.around)
        self.tools.destinations = {name: name for name in REGIONS}
        self.aborted_in = None
        """The target in which the analysis of 1.1.0 fails."""

    def start(self):
        process = super().start()
        self.comparer = RecordComparer(process.deps, process.deps.audit)
        return process

    async def _compare_first(self, what, *call):
        """A comparison can come at any moment, and what it finds is sealed for good."""
        stored = ((name, each) for name in TARGETS for each in self.helm.history(name, "payments-app"))
        if self._chain and what in ("create AuditRecord", "record", "end"):
            deployed = [Deployed(name, each.revision, self.clock.now()) for name, each in stored]
            assert compare(self._chain, ActualState(deployed, frozenset(TARGETS))) == ()
        result = await self._strike(what, *call)
        if what == "create AuditRecord" and result.spec.stack == self.stack:
            self._chain.append(result)
        return result

    async def kill_after(self, what):
        async def strike():
            self.faults.strike = Strike(len(self.faults.calls), "after")

        self.faults.meanwhile[what] = strike

    def _successor(self):
        """The targets and the registry survive. Argo CD is lost with the hub."""
        new = WholeWorld()
        new.clock.move_to(self.clock.now() + timedelta(minutes=5))
        new.archive.contents, new.clusters.clusters = dict(self.archive.contents), self.clusters.clusters
        new.cluster.configs, new.cluster._versions = self.cluster.configs, self.cluster._versions
        new.helm._kept, new._chain, new.canaries = self.helm._kept, self._chain, self.canaries
        for name in ("_records", "_applied", "own", "registry", "hooks"):
            setattr(new.tools, name, getattr(self.tools, name))
        return new

    def _live(self, namespace):
        live = super()._live(namespace)
        for obj in [each for each in live.values() if each["kind"] == "Rollout"]:
            if (namespace, image_of(obj)) == (self.aborted_in, image("1.1.0")):
                aborted = at_step(0, abort=True, abortedAt="2099-01-01T00:00:00Z", message="Metric errors failed")
                live[ref_of(obj, namespace)] = {**obj, "status": rollout(**aborted)["status"]}
        return live

    async def install(self):
        for name, address in zip(REGIONS, TARGETS, strict=True):
            tool = tool_in(Deployer(**CENTRAL), name)
            self.cluster.put_namespace(address, stack=self.stack, environment="production", tier="Production")
            self.cluster.accept_account(address, tool.account_namespace(address))
            self.tools.add(Site(self.stack, "production", address, "payments-app", tool), name)
        await self.create("Environment", "production", PRODUCTION)

    async def set_up(self):
        for name in REGIONS:
            await connect(self, name)
        await Connector(self).install()
        await self.install()
        await self.approve_ticket("1.0.0", strategy="Uninstall")
        await self.minutes(9)
        return self

    async def settle(self):
        try:
            await super().settle()
            while self._answer_operator():
                await super().settle()
            await self.comparer.compare_first_deployments()
        except Killed:
            await self.restart()

    def _answer_operator(self):
        """Do what the connector does. Returns whether anything was asked."""
        is_asked = False
        for (kind, namespace, name), raw in list(self.cluster._objects.items()):
            status = raw.get("status", {})
            if kind == "ChangeSystem":
                asked = status.get("readingRequestedAt")
                if asked not in (None, status.get("connector", {}).get("answers")):
                    is_asked = True
                    self.cluster.put({**raw, "status": status | {"connector": {"at": asked, "answers": asked}}})
            elif kind == "ChangeRequest" and status.get("tickets"):
                asked = status.get("changeSystem", {}).get("readingRequestedAt")
                if asked not in (None, status["tickets"][-1]["reading"].get("answers")):
                    is_asked = True
                    Connector(self, name, namespace).note_answer()
        return is_asked

    async def approve_ticket(self, version, change="", strategy="HelmRollback"):
        """Promote a new release or, under another ``change``, one that exists."""
        release = f"payments-{version}" if change else await self.release(version)
        name = await self.change(change or f"chg-{version}", release, strategy)
        promotion = await self.promote(release, "production", name=change or None)
        await self.advance(seconds=10)
        assert await self.phase(promotion) == "Waiting"
        await Connector(self, name).approve()

    async def until_running(self, address, version):
        for _ in range(10):
            if self.versions()[TARGETS.index(address)] == version:
                return
            await self.minutes(1)
        raise AssertionError(await self.said("board"))

    async def said(self, *words):
        """The output of a command that exits with 0, in one line."""
        return " ".join((await type_in(self, ["lockflight", "-n", self.stack, *words], "jo")).split())

    async def roll_back(self):
        await self.said("rollback", "payments", "--env=production", "--yes")
        await self.minutes(1)

    def versions(self):
        return [self.helm.deployed(address, "payments-app").revision.version for address in TARGETS]

    async def assert_agreement(self, eu, us, *, migrations, unauthorized=0):
        """In the clusters, and according to the board and the audit trail."""
        board = await self.said("board")
        assert self.versions() == [eu, us], board
        for address, version in zip(TARGETS, (eu, us), strict=True):
            live = self._live(address)
            (workload,) = (obj for obj in live.values() if obj["kind"] == "Rollout")
            assert (image_of(workload), workload["status"]["phase"]) == (image(version), "Healthy")
            assert live[SECRET]["stringData"] == {"password": f"password of {version}"}
        assert self.tools.hooks == ["pre-upgrade migrate"] * migrations
        assert "password" not in pushed(self)
        assert board.startswith(f"APPLICATION PRODUCTION payments {eu if eu == us else f'{eu} (eu), {us} (us)'}")
        await compare_targets(self.process.deps)
        await self.settle()
        assert not (await self.status("Environment", "production")).get("drift")
        assert len(self.records(AuditAction.UNAUTHORIZED)) == unauthorized
        await self.said("audit", "verify")

    async def population(self):
        """What followed the installation, once the operator has compared it: kind, cluster, outcome, and outcome."""
        self.clock.advance(timedelta(hours=1))
        await self.comparer.round()
        listed = json.loads(await self.said("audit", "population", "--from=2026-12-01", "--to=2026-12-01", "-ojson"))
        assert (listed["withoutTicket"], listed["ticketsWithoutDeployment"]) == ([], [])
        changes = listed["changes"][len(REGIONS) :]
        assert {(*each["approvers"], each["ticket"]["number"]) for each in changes} == {(APPROVER, "CHG1")}
        return [f"{each['kind']} {each['cluster']}: {each['outcome']}, {each['fate']['state']}" for each in changes]


@pytest.fixture
async def world():
    return await WholeWorld().set_up()


async def test_it_is_rolled_back_on_request_and_comes_again_with_another_ticket(world):
    await world.approve_ticket("1.1.0")
    await world.minutes(9)
    await world.assert_agreement("1.1.0", "1.1.0", migrations=2)
    await world.roll_back()
    await world.assert_agreement("1.0.0", "1.0.0", migrations=2)
    assert "Rolled back by jo" in await world.said("why", PROMOTION)

    await world.approve_ticket("1.1.0", "again")
    await world.minutes(9)
    await world.assert_agreement("1.1.0", "1.1.0", migrations=4)
    assert await world.population() == [
        *(f"Deployment {name}: Succeeded, RolledBack" for name in REGIONS),
        *(f"Rollback {name}: Succeeded, Replaced" for name in REGIONS),
        *(f"Deployment {name}: Succeeded, Runs" for name in REGIONS),
    ]


async def test_after_an_aborted_canary_in_the_second_cluster_the_same_ticket_takes_it_there(world):
    world.aborted_in = US
    await world.approve_ticket("1.1.0")
    await world.minutes(6)
    await world.assert_agreement("1.1.0", "1.0.0", migrations=2)
    assert "(in us); still runs in eu: Rollout/web was aborted" in await world.said("why", PROMOTION)

    world.aborted_in = None
    await world.said("promote", "payments-1.1.0", "--env=production")
    await world.minutes(5)
    await world.assert_agreement("1.1.0", "1.1.0", migrations=3)
    assert await world.population() == [
        "Deployment eu: Succeeded, Runs",
        "Deployment us: RolledBack, BackedOut",
        "Deployment us: Succeeded, Runs",
    ]


async def test_after_bad_metrics_in_the_second_cluster_a_rollback_only_touches_the_first(world):
    await world.approve_ticket("1.1.0")
    await world.until_running(US, "1.1.0")
    world.prometheus.report(0.2)
    await world.minutes(2)
    await world.assert_agreement("1.1.0", "1.0.0", migrations=2)
    await world.roll_back()
    await world.assert_agreement("1.0.0", "1.0.0", migrations=2)
    assert "now payments-1.0.0 runs in eu, payments-1.0.0 runs in us" in await world.said("why", PROMOTION)
    assert await world.population() == [
        "Deployment eu: Succeeded, RolledBack",
        "Deployment us: RolledBack, BackedOut",
        "Rollback eu: Succeeded, Runs",
    ]


@pytest.mark.parametrize("reached", [["eu"], ["eu", "us"]], ids=" and ".join)
async def test_a_failed_watch_period_rolls_back_every_cluster_that_has_it(world, reached):
    await world.approve_ticket("1.1.0")
    await world.until_running(TARGETS[len(reached) - 1], "1.1.0")
    await world.minutes(2)
    world.prometheus.report(0.2)
    await world.minutes(3)
    await world.assert_agreement("1.0.0", "1.0.0", migrations=len(reached))
    assert "Rolled back automatically" in await world.said("why", PROMOTION)
    assert await world.population() == [
        *(f"Deployment {name}: Unhealthy, RolledBack" for name in reached),
        *(f"Rollback {name}: Succeeded, Runs" for name in reached),
    ]


@pytest.mark.parametrize("step", ["pin", "end"])
async def test_the_operator_is_killed_in_the_deployment_the_back_out_and_the_rollback(world, step):
    """The hook runs once in each cluster, also if its revision was left unfinished."""

    async def in_next_revision():
        world.faults.meanwhile["record"] = partial(world.kill_after, step)

    world.aborted_in = US
    await world.kill_after(step)
    await world.approve_ticket("1.1.0")
    world.faults.meanwhile["pre-upgrade"] = in_next_revision
    await world.minutes(6)
    await world.kill_after(step)
    await world.roll_back()
    assert len(world.leaders) == 4
    await world.assert_agreement("1.0.0", "1.0.0", migrations=2)
    assert len(await world.population()) == 3


async def test_a_restored_hub_deploys_nothing_and_can_roll_back_through_a_new_argo_cd(world):
    await world.approve_ticket("1.1.0")
    await world.minutes(9)
    await world.back_up()
    new = await world.lose()
    answer = await new.restore()
    assert answer.state is OrderState.DONE, answer.message
    await new.resume()
    assert (new.tools.pin_users, await new.said("board")) == (set(), "APPLICATION PRODUCTION payments 1.1.0 (drift)")
    await new.said("audit", "verify")
    await new.roll_back()
    await new.assert_agreement("1.0.0", "1.0.0", migrations=2, unauthorized=len(REGIONS))
