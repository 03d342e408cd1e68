"""The stage in memory, on which time passes, things break, and hubs are lost."""

import re
from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.audit.backup import orders
from lockflight.policy.plans.model import Ref
from lockflight.policy.promotions.analysis.servers import MetricsServer
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.ports.errors import UnreachableError
from lockflight.ports.helm import HelmJob, Rendered
from lockflight.workflow.audit.archive import Archiver
from lockflight.workflow.audit.backup.orders import BackupOrders
from lockflight.workflow.audit.trail import AuditTrail
from tests.fakes import FakeArchive, OtherCluster
from tests.fakes.helm import rendering
from tests.fakes.manifests import FakeKey, FakeManifests
from tests.fakes.tool_settings import FakeToolSettings
from tests.kubeconfigs import kubeconfig, text
from tests.simulation import reviews, tickets
from tests.simulation.hub import HubStage, HubWorld
from tests.simulation.judge import targets
from tests.simulation.judge.model import LATENESS, PRODUCTION, UAT, Model, Place
from tests.simulation.stage import Manifest
from tests.simulation.tools import Tools, outside_objects
from tests.simulation.witness import Witness
from tests.workflow.process import Process
from tests.workflow.world import ROOT

_READY = dict.fromkeys(("replicas", "updatedReplicas", "availableReplicas", "readyReplicas"), 1)
_MAX_STOPS = 6
"""How often the operator gets to work during one wait. It makes up for the measurements that it misses."""


def _render(job: HelmJob) -> Rendered:
    """A Deployment that tells its version, and whether it can be applied. Some releases have a claim, too.

    With a tool, the component app also has a Secret and hooks.
    """
    (deployment,) = rendering(job).objects
    deployment["metadata"]["annotations"] |= {"version": job.values["greeting"], "fails": str("failHook" in job.values)}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": job.helm_release}, "spec": {}}
    more = outside_objects(job.helm_release) if job.by_tool and job.helm_release.endswith("-app") else ()
    return Rendered((deployment, *([claim] if "claim" in job.values else []), *more, *job.values.get("objects", ())))


class _World(HubWorld):
    def __init__(self) -> None:
        super().__init__()
        self.helm._render = _render

    def start(self) -> Process:
        process = super().start()
        servers = (MetricsServer(name="main", url="http://metrics.example"),)
        options = replace(process.deps.options, metrics_servers=servers)
        # An earlier source has no delay.
        process.deps.options = (
            replace(options, metrics_delay=LATENESS) if hasattr(options, "metrics_delay") else options
        )
        return process


class MemoryStage(HubStage):
    world: _World

    def __init__(self, model: Model) -> None:
        super().__init__(_World(), model, Witness)
        world = self.world
        self.cluster.lives = self._live
        self.tools = Tools(world.helm, world.faults.around, self._apply_by_tool, self.witness)
        self.tool_settings = FakeToolSettings()
        self.tickets = tickets.TicketSystem(world.clock, model.troubles, model.leavers)
        self.git = reviews.Git(model)
        self.scaled: set[tuple[str, str]] = set()
        """Address and name of the Deployments that were scaled by hand."""
        self.error_rates: list[tuple[datetime, str | None, float | None]] = []
        """Since when, in which cluster (None: everywhere), and which value (None: no data)."""
        self.has_backup = False
        self._backed_up_in: datetime | None = None
        self._applied_by_tools: dict[tuple[str, str], tuple[int, list[Manifest]]] = {}
        """By address and name, with the number of revisions at that time."""
        self._archive, self._manifests = FakeArchive(), FakeManifests(self.cluster)
        self._new_process()
        self._listen()

    def delete(self, manifest: Manifest) -> None:
        super().delete(manifest)
        self._connector = tickets.Connector(self.cluster, self.world.clock, self.tickets)

    # The clusters

    async def create_namespace(self, place: Place, tier: str) -> None:
        self.cluster.put_namespace(self.address(place), stack=self.stack, environment=place.environment, tier=tier)
        if not place.cluster:
            self.world.process.store.put_namespace(self.cluster.namespaces[self.address(place)])
            return
        self.cluster.accept_account(self.address(place), f"argocd.hub.{place.cluster}")
        self.cluster.configs["Secret", ROOT, "kubeconfig", "kubeconfig"] = text(kubeconfig())
        self.world.clusters.clusters.setdefault(place.cluster, OtherCluster(uid=place.cluster))
        await self.create("Cluster", place.cluster, {"kubeconfigSecretRef": {"name": "kubeconfig"}}, namespace=ROOT)

    def _live(self, address: str) -> Mapping[Ref, Mapping[str, Any]]:
        helm = self.world.helm
        live = dict(helm.live(address))
        for (where, name), (revisions, objects) in self._applied_by_tools.items():
            later = helm.history(where, name)[revisions:]
            if where == address and not any(each.job and each.revision.status == "deployed" for each in later):
                live |= {ref_of(obj, address): obj for obj in objects}
        scaled = {
            ref: {**obj, "spec": obj["spec"] | {"replicas": 9}}
            for ref, obj in live.items()
            if (address, ref.name) in self.scaled
        }
        return {
            ref: obj
            for ref, obj in (live | scaled | self.tools.own[address]).items()
            if helm.history(address, ref.name)
        }

    async def runs(self, place: Place) -> dict[str, str]:
        live = {ref: obj for ref, obj in self._live(self.address(place)).items() if ref.kind == "Deployment"}
        return {self.without_stack(ref.name): obj["metadata"]["annotations"]["version"] for ref, obj in live.items()}

    async def _apply_by_tool(self, address: str, name: str, objects: list[Manifest]) -> bool:
        deployment, *others = sorted(objects, key=lambda obj: obj["kind"] != "Deployment")
        annotations = deployment["metadata"]["annotations"]
        async with self.witness.action(address, name, annotations["version"]) as attempt:
            attempt.succeeded = not self.world.helm._failures.pop(name, None) and annotations["fails"] == "False"
            if attempt.succeeded:
                ready = dict.fromkeys(_READY, deployment["spec"]["replicas"])
                revisions = len(self.world.helm.history(address, name))
                self._applied_by_tools[address, name] = revisions, [deployment | {"status": ready}, *others]
            return attempt.succeeded

    def is_uninstalled(self, address: str, helm_release: str) -> bool:
        return not self.world.helm.history(address, helm_release)

    def overwritten(self, address: str, helm_release: str) -> None:
        self.scaled.discard((address, helm_release))
        if not self.world.helm.history(address, helm_release):
            self._applied_by_tools.pop((address, helm_release), None)

    async def query(self, server: object, query: str, at: datetime) -> tuple[float, ...]:
        """The metrics server. Asked too early, it answers with what it has."""
        at = min(at, self.now() - LATENESS)
        if "metrics" in self.model.troubles:
            msg = "metrics server main did not answer"
            raise UnreachableError(msg)
        labels = dict(re.findall(r'(\w+)="([^"]*)"', query))
        rates = (
            rate
            for since, where, rate in reversed(self.error_rates)
            if since < at and where in (None, labels["cluster"])
        )
        if (rate := next(rates, 0.0)) is None:
            return ()
        if labels["version"] in self.model.releases:
            place = Place(UAT) if labels["check"] == "soak" else Place(labels["environment"], labels["cluster"])
            targets.measured(self.model, labels["check"], place, labels["version"], at, rate)
        return (rate,)

    # The operator

    def _new_process(self) -> None:
        process = self.world.process = self.world.start()
        process.deps.metrics_servers, process.deps.tools = self, self.tools
        process.deps.tool_settings = self.tool_settings
        self.witness.attach(process)
        self.git.restart(self.cluster, self.world.clock)
        self._connector = tickets.Connector(self.cluster, self.world.clock, self.tickets)

    async def _others_work(self) -> None:
        if self.model.rules.tickets:
            await self._connector.run()
        if self.model.rules.reviews:
            await self.git.read(list(self.all("Release")))

    async def interrupt(self, phase: str) -> None:
        """The connector is a process of its own, so it reads the tickets while the operator waits."""
        has_steps = any(when == phase for when, _ in self.interruptions)
        await super().interrupt(phase)
        if has_steps and self.model.rules.tickets:
            await self._connector.run()
            self._watch()

    async def wait(self, duration: timedelta) -> None:
        await self.settle()
        end, clock = self.now() + duration, self.world.clock
        for _ in range(_MAX_STOPS):
            stride = self._stride()
            if stride is None or self.now() + stride >= end:
                break
            clock.advance(stride)
            await self.settle()
        clock.move_to(max(end, self.now()))
        if self.model.anything_by_hand:
            await self.compare()

    def _stride(self) -> timedelta | None:
        """How soon something that is under way needs the operator again."""
        if self.model.executing() or not self.is_running:
            return timedelta(minutes=3)
        promotions = [each for each in self.model.promotions.values() if each.environment == PRODUCTION]
        is_under_way = any(each.watch == "Running" or (each.starts and not each.ended) for each in promotions)
        return timedelta(minutes=11) if is_under_way else None

    # Backups

    def _archiver(self) -> Archiver:
        trail = AuditTrail(self.cluster, self.world.clock, ROOT, self._archive, persons=BUILT_IN)
        return Archiver(self.world.process.deps, trail, self._archive)

    async def _order(self, order_key: str, answer_key: str, *, restoring: bool) -> orders.Answer:
        order = orders.BackupOrder("petra", str(self.model.moment()), orders.LATEST)
        await self._manifests.annotate_namespace(ROOT, {order_key: str(order)})
        await BackupOrders(self.world.process.deps, self._manifests, self._archiver(), FakeKey(), restoring).round()
        return orders.parse_answer(self.cluster.annotations[ROOT][answer_key])

    async def back_up(self) -> orders.Answer:
        if self._backed_up_in == self.now().replace(microsecond=0):
            # Each backup is named after its second.
            self.world.clock.advance(timedelta(seconds=1))
        self._backed_up_in = self.now().replace(microsecond=0)
        self.world.faults.strike, self.has_backup = None, True
        return await self._order(orders.BACKUP_ORDER, orders.BACKUP_ANSWER, restoring=False)

    async def lose_hub(self) -> None:
        """The archive is up to date, and all workloads survive."""
        self.world.faults.strike = None
        await self._archiver().round()
        self.objects.clear()
        self.cluster.annotations.clear()
        self.world.clock.advance(timedelta(minutes=5))
        self._new_process()
        self.is_running = False

    async def restore(self) -> orders.Answer:
        return await self._order(orders.RESTORE_ORDER, orders.RESTORE_ANSWER, restoring=True)
