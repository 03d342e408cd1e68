"""The operator's workflow in one process, which reconciles one key at a time."""

from collections.abc import Iterable
from datetime import datetime, timedelta
from typing import Any, Protocol, cast

from lockflight.api.kinds import LIVING
from lockflight.api.models import AnyObject
from lockflight.handlers.controller import Enqueuer, reconcile
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.ports.charts import Charts, Images
from lockflight.ports.clusters import Clusters
from lockflight.ports.helm import Helm
from lockflight.ports.kubernetes import Admission, Hub, Target
from lockflight.ports.operator import Clock, Events, Leadership, Metrics, Notify
from lockflight.ports.signatures import ArtifactSignatures, NoArtifactSignatures
from lockflight.workflow.audit.trail import AuditTrail
from lockflight.workflow.runtime.context import Options
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Key, key_of
from lockflight.workflow.runtime.store import LiveStore
from tests.fakes import FakeAdmission
from tests.fakes.absent import absent_ports

_MAX_PASSES = 400
_DUE_WITHIN = timedelta(seconds=1)


class Cluster(Hub, Target, Protocol):
    """A cluster that is both hub and target."""


class _OrderedEnqueuer(Enqueuer):
    """The order of a set differs from run to run, and with it the second in which the operator notices something."""

    def _add(self, keys: Iterable[Key], at_once: Key | None, *, started: bool = False) -> None:
        super()._add(sorted(keys), at_once, started=started)


class Process:
    """``settle`` reconciles until nothing is due within a second."""

    def __init__(
        self,
        *,
        clock: Clock,
        cluster: Cluster,
        helm: Helm,
        charts: Charts,
        events: Events,
        metrics: Metrics,
        leadership: Leadership,
        options: Options,
        admission: Admission | None = None,
        clusters: Clusters | None = None,
        images: Images | None = None,
        notify: Notify | None = None,
        artifact_signatures: ArtifactSignatures | None = None,
    ) -> None:
        self.store = LiveStore()
        self.deps = Deps(
            clock=clock,
            hub=cluster,
            target=cluster,
            admission=admission or FakeAdmission(),
            helm=helm,
            charts=charts,
            events=events,
            metrics=metrics,
            leadership=leadership,
            audit=AuditTrail(cluster, clock, options.root_namespace, persons=BUILT_IN, leadership=leadership),
            store=self.store,
            **absent_ports(clusters=clusters, images=images, notify=notify),
            options=options,
            artifact_signatures=artifact_signatures or NoArtifactSignatures(),
        )
        self._enqueuer = _OrderedEnqueuer(self.deps, cast("Any", self))
        self._ready: dict[Key, None] = {}
        self._due: dict[Key, datetime] = {}
        self.worked: list[Key] = []
        """Every pass there was."""

    def listen(self) -> None:
        """Add everything unfinished to the queue, and from now on whatever depends on a change."""
        self.store.listen(self._enqueuer.changed, self._enqueuer.namespace_changed)
        self._enqueuer.everything()

    def add(self, key: Key, _rank: int | None = None) -> None:
        """Add a key, like the work queue."""
        self._ready[key] = None

    def add_at(self, key: Key, when: datetime) -> None:
        """Add a key for a later time, like the work queue. The earliest time applies."""
        if self._due.get(key, when) >= when:
            self._due[key] = when

    def add_everything(self) -> None:
        """Add everything unfinished, as the operator does when it starts."""
        self._enqueuer.everything()

    def resync(self) -> None:
        """Add what the operator adds every few minutes."""
        self._enqueuer.resync()

    def take(self) -> set[Key]:
        """Remove and return everything that is queued."""
        taken = {*self._ready, *self._due}
        self._ready.clear()
        self._due.clear()
        return taken

    def list_objects(self, objects: Iterable[AnyObject]) -> None:
        """Update the store from a complete list. Objects that are not in it were deleted."""
        watched = {kind.name for kind in LIVING}
        there = {key_of(obj): obj for obj in objects if obj.kind in watched}
        for obj in there.values():
            self.store.put(obj)
        for key in [key_of(obj) for kind in LIVING for obj in self.store.list(kind.model)]:
            if key not in there:
                self.store.remove(key)

    async def settle(self, most: int = _MAX_PASSES) -> None:
        """Reconcile until nothing is due within a second. Raises the errors of reconcile functions."""
        for _ in range(most):
            key = await self._next()
            if key is None:
                return
            await self.process_key(key)
        msg = f"it never comes to rest; the last passes were {[str(k) for k in self.worked[-8:]]}"
        raise AssertionError(msg)

    async def process_key(self, key: Key) -> None:
        """Reconcile one key."""
        self.worked.append(key)
        again = await reconcile(self.deps, key)
        if again is not None:
            self.add_at(key, again)

    async def _next(self) -> Key | None:
        now = self.deps.clock.now()
        for key in [key for key, when in self._due.items() if when <= now]:
            del self._due[key]
            self.add(key)
        if not self._ready and self._due:
            key, when = min(self._due.items(), key=lambda item: (item[1], item[0]))
            if when - now <= _DUE_WITHIN:
                await self._until(when)
                return await self._next()
        key = next(iter(self._ready), None)
        if key is not None:
            del self._ready[key]
        return key

    async def _until(self, when: datetime) -> None:
        clock = self.deps.clock
        move = getattr(clock, "move_to", None)
        if move is not None:
            move(when)
        else:
            await clock.sleep(when - clock.now())
