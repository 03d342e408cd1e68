"""Which objects are reconciled after a change."""

import asyncio
from collections.abc import Mapping
from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.changerequest import ChangePhase
from lockflight.api.freezewindow import FreezePhase
from lockflight.api.kinds import BY_NAME
from lockflight.api.promotion import Phase
from lockflight.handlers.controller import Enqueuer, reconcile
from lockflight.handlers.watch import Intake
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.work_queue import WorkQueue
from lockflight.workflow.audit.trail import AuditTrail
from lockflight.workflow.runtime.keys import Key, key_of
from lockflight.workflow.runtime.store import LiveStore
from tests.fakes import FakeClock, FakeCluster
from tests.unit.policy import builders
from tests.unit.policy.tables.cases import with_status
from tests.unit.runtime.objects import freeze, namespace, promotion
from tests.unit.runtime.test_queue import settle
from tests.unit.workflow.deps import make_deps

P1 = Key("Promotion", "payments", "p1")


class Scene:
    """One operator process on fakes. ``worked`` contains the processed keys."""

    def __init__(self, cluster: FakeCluster, clock: FakeClock) -> None:
        self.cluster, self.clock = cluster, clock
        self.store = LiveStore()
        self.intake = Intake(self.store, report=lambda *_: None)
        self.deps = make_deps(
            clock=clock,
            cluster=cluster,
            audit=AuditTrail(cluster, clock, "lockflight-system", persons=BUILT_IN),
            store=self.store,
        )
        self.worked: list[Key] = []
        self.failures: list[Exception] = []
        self.queue = WorkQueue(
            self._work,
            clock,
            concurrency=8,
            failed=lambda _, problem, __: self.failures.append(problem),
            group=lambda key: key,
            order=lambda _: 0,
            background=None,
            is_blocked=lambda _: False,
        )
        self.waker = Enqueuer(self.deps, self.queue)

    async def start(self) -> None:
        """Process everything once, and from then on what each change affects, like the operator."""
        for key in [key_of(obj) for kind in BY_NAME.values() for obj in self.store.list(kind.model)]:
            await reconcile(self.deps, key)
        self.listen()

    def listen(self) -> None:
        self.store.listen(self.waker.changed, self.waker.namespace_changed)

    def saw(self, raw: Mapping[str, Any], kind: str | None = None) -> None:
        self.intake.on_update(kind or raw["kind"], raw)

    async def work(self) -> None:
        """Until nothing is left to do now."""
        runner = asyncio.create_task(self.queue.run())
        for _ in range(100):
            await settle()
            if not self.queue.depth and not self.queue.running:
                break
        await self.queue.stop(timedelta(seconds=1))
        await runner
        assert self.failures == []

    async def _work(self, key: Key) -> Any:
        self.worked.append(key)
        return await reconcile(self.deps, key)


@pytest.fixture
def clock() -> FakeClock:
    return FakeClock()


@pytest.fixture
def cluster(clock: FakeClock) -> FakeCluster:
    return FakeCluster(clock)


@pytest.fixture
def scene(cluster: FakeCluster, clock: FakeClock) -> Scene:
    return Scene(cluster, clock)


async def test_a_change_queues_the_object_and_its_dependents(scene: Scene) -> None:
    scene.listen()
    scene.saw(promotion(phase="Waiting"))
    scene.saw(freeze())
    await scene.work()
    assert {P1, Key("FreezeWindow", "payments", "year-end")} <= set(scene.worked)


async def test_lifting_a_freeze_queues_blocked_promotions(scene: Scene) -> None:
    scene.saw(promotion(phase="OnHold"))
    scene.saw(freeze(version=1))
    await scene.start()
    lifted = freeze(version=2)
    lifted["spec"]["lift"] = {"reason": "over"}
    lifted["metadata"]["generation"] = 2
    scene.saw(lifted)
    await scene.work()
    assert P1 in scene.worked


async def test_unfinished_objects_are_queued_at_startup(scene: Scene) -> None:
    scene.saw(promotion("done", phase="Succeeded"))
    scene.saw(promotion("open", phase="Waiting"))
    scene.saw(promotion("new"))
    ended = freeze()
    ended["status"] = {"phase": "Ended"}
    scene.saw(ended)
    scene.waker.everything()
    await scene.work()
    assert {key.name for key in scene.worked} == {"open", "new"}


ENDED_FREEZE = with_status(builders.freeze(), phase=FreezePhase.ENDED, observed_generation=1)
EXPIRED = with_status(builders.change(phase=ChangePhase.EXPIRED), observed_generation=1)
SUCCEEDED = with_status(builders.promotion(), phase=Phase.SUCCEEDED, observed_generation=1)


def edited(obj: Any) -> Any:
    return obj.with_fields(metadata=obj.metadata.with_fields(generation=2))


@pytest.mark.parametrize(
    ("obj", "is_queued"),
    [
        *((each, False) for each in (ENDED_FREEZE, EXPIRED, SUCCEEDED)),
        *((edited(each), True) for each in (ENDED_FREEZE, EXPIRED, SUCCEEDED)),
        (with_status(ENDED_FREEZE, approvals=(builders.approval("alice@example"),)), True),
        (edited(with_status(EXPIRED, phase=ChangePhase.CLOSED)), False),
    ],
)
def test_what_has_ended_is_queued_at_startup_if_it_was_written_while_no_operator_ran(
    scene: Scene, obj: Any, is_queued: bool
) -> None:
    scene.store.put(obj)
    scene.waker.everything()
    assert scene.queue.depth == is_queued


@pytest.mark.parametrize("news", [{"abort": True}, {"deleted": True}])
async def test_an_abort_interrupts_the_running_execution(scene: Scene, news: dict[str, bool]) -> None:
    scene.saw(promotion(phase="Deploying", version=1))
    scene.listen()
    with scene.deps.executions.executing("uid-p1") as running:
        scene.saw(promotion(phase="Deploying", version=2))
        assert not running.aborted.is_set()
        scene.saw(promotion(phase="Deploying", version=3, **news))
    assert running.aborted.is_set()


async def test_a_deleted_promotion_interrupts_its_execution(scene: Scene) -> None:
    scene.saw(promotion(phase="Deploying", version=1))
    scene.listen()
    with scene.deps.executions.executing("uid-p1") as running:
        scene.intake.on_delete("Promotion", promotion(version=2))
    assert running.aborted.is_set()


async def test_a_changed_namespace_queues_promotions_into_it(scene: Scene) -> None:
    release = {
        "apiVersion": "lockflight.dev/v1alpha1",
        "kind": "Release",
        "metadata": {"name": "payments-1.0.0", "namespace": "payments", "uid": "r1", "resourceVersion": "1"},
        "spec": {
            "application": "payments",
            "version": "1.0.0",
            "chart": {"oci": "oci://registry.example/charts/payments", "version": "1.0.0"},
        },
    }
    environment = {
        "apiVersion": "lockflight.dev/v1alpha1",
        "kind": "Environment",
        "metadata": {"name": "production", "namespace": "payments", "uid": "e1", "resourceVersion": "1"},
        "spec": {"tier": "Production"},
    }
    for raw in (release, environment, promotion(phase="Waiting")):
        scene.saw(raw)
    await scene.start()
    scene.saw(namespace("payments-production", tier="Production"), "Namespace")
    await scene.work()
    assert P1 in scene.worked


async def test_a_restart_with_nothing_to_do_writes_nothing(cluster: FakeCluster, clock: FakeClock) -> None:
    cluster.put(freeze())
    cluster.put(promotion())

    async def life() -> int:
        """Run one operator process that reconciles everything unfinished. Returns the number of writes."""
        cluster.requests.clear()
        process = Scene(cluster, clock)
        for kind in BY_NAME:
            for obj in await cluster.list(kind):
                process.store.put(obj)
        process.listen()
        process.waker.everything()
        await process.work()
        assert process.worked
        return len(cluster.writes)

    assert await life() > 0
    clock.advance(timedelta(minutes=10))
    assert await life() == 0
