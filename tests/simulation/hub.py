"""An API server and an operator in memory, which take the same course in every run."""

import asyncio
import uuid
from abc import abstractmethod
from collections.abc import Awaitable, Callable, Mapping, Sequence
from datetime import timedelta
from typing import Any

from lockflight.api.kinds import BY_NAME
from lockflight.api.models import AnyObject
from lockflight.policy.plans.model import Ref
from lockflight.ports.kubernetes import Live
from lockflight.workflow.audit.trail import queue_unsealed
from lockflight.workflow.runtime.keys import Key
from tests.comparing import compare_targets
from tests.fakes import FakeCluster
from tests.kubelets import Pod
from tests.simulation.stage import Manifest, RestlessError, Stage
from tests.workflow.faults import Killed, Strike
from tests.workflow.world import FakeWorld

_IDLE_TURNS = 400
"""After so many turns of the event loop, a reconciliation is taken to be asleep."""
_MAX_ROUNDS = 20
_MAX_CRASHES = 20_000
"""They last for longer than a history."""


class _Hub(FakeCluster):
    """Has the same UIDs in every run, parses each state once, and knows what the watches have not reported yet."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.unreported: dict[tuple[str, str, str], None] = {}
        self._states: dict[str, AnyObject] = {}
        self.crashing: dict[str, Pod] = {}
        """By namespace. No other namespace has pods."""

    async def live(self, namespace: str, refs: Sequence[Ref], *, pods: bool) -> Live:
        live = await super().live(namespace, refs, pods=pods)
        if (pod := self.crashing.get(namespace)) is None or not pods:
            return live
        now, workloads = self._clock.now(), [obj for ref, obj in live.objects.items() if ref.kind == "Deployment"]
        return Live(live.objects, tuple(pod.at(now, each["spec"]["template"]["spec"]) for each in workloads))

    def put(self, obj: Any) -> AnyObject:
        uid = obj["metadata"].get("uid") or str(uuid.UUID(int=next(self._versions)))
        return super().put({**obj, "metadata": {**obj["metadata"], "uid": uid}})

    def break_raw(self, raw: Mapping[str, Any]) -> None:
        super().break_raw({**raw, "metadata": {**raw["metadata"], "resourceVersion": str(next(self._versions))}})

    def delete(self, kind: str, namespace: str, name: str) -> None:
        super().delete(kind, namespace, name)
        self.unreported[kind, namespace, name] = None

    async def remove(self, kind: str, namespace: str, name: str, *arguments: Any, **options: Any) -> None:
        await super().remove(kind, namespace, name, *arguments, **options)
        if kind != "AuditRecord":
            self.unreported[kind, namespace, name] = None

    def _parsed(self, raw: Mapping[str, Any]) -> AnyObject:
        metadata = raw["metadata"]
        if (state := self._states.get(metadata["resourceVersion"])) is None:
            state = self._states[metadata["resourceVersion"]] = BY_NAME[raw["kind"]].model.model_validate(raw)
            if raw["kind"] != "AuditRecord":
                self.unreported[raw["kind"], metadata["namespace"], metadata["name"]] = None
        return state


class _Unmeasured:
    """In place of the operator's own metrics."""

    def __getattr__(self, name: str) -> Callable[..., None]:
        return lambda *_arguments, **_labels: None


class HubWorld(FakeWorld):
    def __init__(self) -> None:
        super().__init__()
        self.cluster = self.clusters._hub = _Hub(self.clock)
        self.cluster.reach, self.cluster.lives = self.clusters.reach, self.helm.live
        self.metrics = _Unmeasured()


class HubStage(Stage):
    world: HubWorld

    def __init__(self, world: HubWorld, *arguments: Any) -> None:
        super().__init__(world, *arguments)
        self.cluster, self.objects = world.cluster, world.cluster._objects

    # The API server

    async def write(self, manifest: Manifest) -> None:
        self.cluster.put(manifest)

    async def append(self, manifest: Manifest, field: str, entry: Manifest) -> None:
        status = manifest.get("status", {})
        self.cluster.put(manifest | {"status": status | {field: [*status.get(field, ()), entry]}})

    def delete(self, manifest: Manifest) -> None:
        self.cluster.delete(manifest["kind"], manifest["metadata"]["namespace"], manifest["metadata"]["name"])

    async def request(self, what: str, call: Callable[[], Awaitable[Any]]) -> Any:
        return await self.world.faults.around(what, call)

    def dies_before_next_write(self) -> bool:
        faults = self.world.faults
        return faults.strike == Strike(len(faults.calls) + 1, "before")

    # The operator

    @abstractmethod
    def _new_process(self) -> None:
        """Start the operator, and what runs beside it."""

    @abstractmethod
    async def _others_work(self) -> None:
        """What other programs do whenever the operator is at rest."""

    async def interrupt(self, phase: str) -> None:
        await super().interrupt(phase)
        self._watch()

    def _listen(self) -> None:
        process = self.world.process
        for address, namespace in self.cluster.namespaces.items():
            if "/" not in address:
                process.store.put_namespace(namespace)
        process.list_objects(self.cluster.everything())
        self.cluster.unreported.clear()
        process.listen()

    def _watch(self) -> None:
        store, unreported = self.world.process.store, self.cluster.unreported
        for key in list(unreported):
            if key in self.objects:
                store.put(self.cluster._parsed(self.objects[key]))
            else:
                store.remove(Key(*key))
        unreported.clear()

    async def reconcile(self, key: Key) -> None:
        await self._awake(super().reconcile(key))
        self._watch()

    async def _awake(self, work: Awaitable[None]) -> None:
        """Run ``work``, and move the clock whenever it sleeps."""
        task, clock = asyncio.ensure_future(work), self.world.clock
        while True:
            for _ in range(_IDLE_TURNS):
                await asyncio.sleep(0)
                if task.done():
                    return task.result()
            if not clock.sleepers:
                task.cancel()
                msg = f"{self.witness.key} waits for something that never comes"
                raise RestlessError(msg)
            clock.move_to(min(until for until, woken in clock._sleepers if not woken.done()))

    async def settle(self) -> None:
        """If the operator is killed, it stays down until the next call."""
        if self.is_interrupted:
            return
        try:
            if not self.is_running:
                self.is_running = True
                self._new_process()
                self._listen()
                await queue_unsealed(self.world.process.deps, self.world.process.add)
            for _ in range(_MAX_ROUNDS):
                self._watch()
                await self.work()
                await self._others_work()
                if not self.cluster.unreported:
                    return
            msg = "the operator and other programs keep each other busy"
            raise RestlessError(msg)
        except Killed:
            self._killed()
        finally:
            self.cluster.requests.clear()

    async def compare(self) -> None:
        """Look for drift and crashes, as the operator does every minute."""
        await self.settle()
        try:
            if self.is_running:
                await self._awake(compare_targets(self.world.process.deps))
        except Killed:
            self._killed()

    async def let_crash(self, address: str) -> None:
        """What runs there crashes until something else is deployed. Returns when nobody can miss that."""
        self.cluster.crashing[address] = Pod(self.now(), (60,) * _MAX_CRASHES, f"{self.stack}-app-5d8f-a")
        for _ in range(3):
            self.world.clock.advance(timedelta(minutes=2))
            await self.compare()
        await self.settle()

    def replaces_pods(self, address: str) -> None:
        self.cluster.crashing.pop(address, None)

    def _killed(self) -> None:
        self.is_running = False
        self.log.append(f"    the operator is killed at: {self.world.faults.calls[-1]}")

    def records(self) -> list[Any]:
        stored = sorted(key for key in self.objects if key[0] == "AuditRecord")
        return [self.cluster._parsed(self.objects[key]) for key in stored]
