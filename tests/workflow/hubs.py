"""A hub in memory that is backed up, lost, and restored. Production is in a cluster that survives."""

import itertools
from copy import deepcopy
from datetime import timedelta

from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.audit.backup.orders import (
    BACKUP_ANSWER,
    BACKUP_ORDER,
    LATEST,
    RESTORE_ANSWER,
    RESTORE_ORDER,
    Answer,
    BackupOrder,
    parse_answer,
)
from lockflight.policy.audit.record_comparison import ActualState, Deployed, compare
from lockflight.workflow.audit.archive import Archiver
from lockflight.workflow.audit.backup.orders import BackupOrders
from lockflight.workflow.audit.trail import AuditTrail
from tests.comparing import compare_targets
from tests.fakes.archive import FakeArchive
from tests.fakes.manifests import FakeKey, FakeManifests
from tests.trails import verify_records
from tests.workflow.played_once import played_once
from tests.workflow.targets.test_clusters import IN_PROD, THERE, connect
from tests.workflow.world import PRODUCTION, ROOT, FakeWorld

ENVIRONMENTS = {
    "integration": {"tier": "Integration"},
    "uat": {"tier": "UAT", "promotesFrom": ["integration"], "autoPromote": False},
    "production": {**PRODUCTION, **IN_PROD, "promotesFrom": ["uat"], "autoPromote": False},
}
_ids = itertools.count(1)


class Hub(FakeWorld):
    """A world with an archive and a checkpoint key."""

    def __init__(self) -> None:
        super().__init__()
        self.archive, self.key, self.manifests = FakeArchive(), FakeKey(), FakeManifests(self.cluster)
        self.chart_values: dict[str, str] = {}

    async def install(self) -> None:
        """What the charts create."""
        self.cluster.put_namespace(THERE, stack="payments", environment="production", tier="Production")
        for name, spec in ENVIRONMENTS.items():
            await (self.create("Environment", name, spec) if name == "production" else self.environment(name, spec))

    async def set_up(self) -> Hub:
        """1.0.0 runs in production. 1.1.0 has passed UAT, and its approval is not used yet. There is a backup."""
        await connect(self)
        await self.install()
        await self.promote(await self.approved_release("1.0.0", "Uninstall"), "production")
        await self.settle()
        await self.review("chg-1.0.0")
        await self.approved_release("1.1.0")
        await self.advance(minutes=1)
        await self.back_up()
        return self

    def copy(self) -> Hub:
        """Another hub in the same state, whose operator has not started."""
        hub = self._successor()
        for raw in self.cluster.all_raw():
            hub.cluster.break_raw(raw)
        hub.cluster.namespaces.update(self.cluster.namespaces)
        hub.cluster.deployers.update(self.cluster.deployers)
        hub.cluster.annotations = deepcopy(self.cluster.annotations)
        hub.helm._kept.update(deepcopy(self.helm._kept))
        return hub

    def _successor(self) -> Hub:
        hub = Hub()
        hub.clock.move_to(self.clock.now() + timedelta(minutes=5))
        hub.archive.contents = dict(self.archive.contents)
        hub.cluster.configs, hub.clusters.clusters = self.cluster.configs, deepcopy(self.clusters.clusters)
        hub.cluster._versions = itertools.count(next(self.cluster._versions))
        return hub

    async def approved_release(self, version: str, strategy: str = "HelmRollback") -> str:
        release = await self.release(version)
        await self.settle()
        promotion = await self.promote(release, "uat")
        await self.settle()
        await self.sign_off(promotion, "carol")
        await self.change(f"chg-{version}", release, strategy)
        await self.settle()
        await self.approve(f"chg-{version}")
        await self.settle()
        return release

    def archiver(self) -> Archiver:
        return Archiver(
            self.process.deps, AuditTrail(self.cluster, self.clock, ROOT, self.archive, persons=BUILT_IN), self.archive
        )

    def orders(self, *, restoring: bool = False) -> BackupOrders:
        deps, values = self.process.deps, self.chart_values.copy
        return BackupOrders(deps, self.manifests, self.archiver(), self.key, restoring, chart_values=values)

    async def back_up(self) -> Answer:
        return await self._ask(BACKUP_ORDER, BACKUP_ANSWER, BackupOrder("cron", f"{next(_ids)}"), restoring=False)

    async def restore(self, name: str = LATEST, *, dry_run: bool = False, restoring: bool = True) -> Answer:
        order = BackupOrder("petra", f"{next(_ids)}", name, dry_run)
        return await self._ask(RESTORE_ORDER, RESTORE_ANSWER, order, restoring=restoring)

    async def _ask(self, order_key: str, answer_key: str, order: BackupOrder, *, restoring: bool) -> Answer:
        await self.manifests.annotate_namespace(ROOT, {order_key: str(order)})
        await self.orders(restoring=restoring).round()
        answer = parse_answer(self.cluster.annotations[ROOT][answer_key])
        assert answer is not None
        assert answer.order == str(order)
        return answer

    async def lose(self, *, archived: bool = True, snapshot: tuple[dict, ...] = ()) -> Hub:
        """A new hub with the charts installed, or with the objects of a snapshot, whose operator is paused."""
        if archived:
            await self.archiver().round()
        new = self._successor()
        await new.install()
        for raw in snapshot:
            new.cluster.break_raw(raw)
        new.helm._kept.update({key: deepcopy(rows) for key, rows in self.helm._kept.items() if key[0] == THERE})
        return new

    async def remove_stack(self) -> None:
        """What deleting the stack's namespace does."""
        for raw in self.cluster.all_raw():
            if raw["metadata"]["namespace"] == self.stack:
                await self.delete(raw["kind"], raw["metadata"]["name"])

    async def resume(self) -> None:
        """Let the operator work again, for long enough to compare everything."""
        await self.restart()
        await self.advance(minutes=15)
        await compare_targets(self.process.deps)
        await self.settle()

    def names(self, kind: str) -> set[str]:
        return {obj.metadata.name for obj in self.cluster.everything() if obj.kind == kind}

    async def findings(self) -> list[str]:
        """What ``audit verify`` finds."""
        records = [record for record in self.records() if record.spec.stack == self.stack]
        namespaces = frozenset({THERE, self.target("integration"), self.target("uat")})
        deployed = [
            Deployed(namespace, revision, self.clock.now())
            for namespace in namespaces
            for revision in (
                stored.revision for key, rows in self.helm._kept.items() if key[0] == namespace for stored in rows
            )
        ]
        objects = [await self.cluster.list(kind) for kind in ("Promotion", "ChangeRequest")]
        found = compare(records, ActualState(deployed, namespaces, *objects))
        return [finding.message for finding in (*verify_records(self.stack, records), *found)]


_prepared: list[Hub] = []


@played_once
async def backed_up_hub() -> Hub:
    """A running hub as ``set_up`` leaves it. That is done once, and copied."""
    if not _prepared:
        _prepared.append(await Hub().set_up())
    hub = _prepared[0].copy()
    await hub.restart()
    return hub
