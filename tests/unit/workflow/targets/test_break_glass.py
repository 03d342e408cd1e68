"""Break-glass access is reported immediately and ended on time."""

from datetime import datetime, timedelta

import pytest

from lockflight.handlers.controller import reconcile
from lockflight.policy.targets.access.guard import BreakGlassSession, TargetNamespace
from lockflight.ports.errors import UnreachableError
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Key, key_of
from tests.fakes import FakeClock, FakeCluster, RecordingEvents
from tests.unit.policy.builders import environment
from tests.unit.workflow.deps import make_deps

NAME = "payments-production"
LABELS = {"lockflight.dev/stack": "payments", "lockflight.dev/environment": "production"}
PRODUCTION = environment()
GLASS = Key("Namespace", "", NAME)


class Scene:
    """The namespace of production, its glass broken for an hour."""

    def __init__(self, **labels: str) -> None:
        self.clock = FakeClock()
        self.cluster = FakeCluster(self.clock)
        self.events = RecordingEvents()
        self.deps: Deps = make_deps(clock=self.clock, cluster=self.cluster, events=self.events)
        self.until: datetime = self.clock.now() + timedelta(hours=1)
        broken = BreakGlassSession("jo", "INC-1", self.until)
        self.cluster.namespaces[NAME] = TargetNamespace(NAME, labels or LABELS, break_glass=broken)
        self.deps.store.put_namespace(self.cluster.namespaces[NAME])
        self.deps.store.put(self.cluster.put(PRODUCTION))

    async def shown(self) -> tuple[str, str] | None:
        """Status and message of the environment's condition BreakGlassActive."""
        await reconcile(self.deps, key_of(PRODUCTION))
        found = self.deps.store.find(key_of(PRODUCTION))
        assert found is not None
        return next(((c.status, c.message) for c in found.status.conditions if c.type == "BreakGlassActive"), None)


async def test_break_glass_access_is_reported_and_checked_at_its_end() -> None:
    scene = Scene()
    assert await reconcile(scene.deps, GLASS) == scene.until
    assert scene.events.reasons == ["Unauthorized", "BreakGlassActive"]
    assert scene.cluster.namespaces[NAME].break_glass is not None
    status = await scene.shown()
    assert status is not None
    assert status[0] == "True"
    assert status[1].startswith(f"emergency access to namespace {NAME}: by jo until ")


async def test_expired_break_glass_access_is_ended() -> None:
    scene = Scene()
    assert await scene.shown()
    scene.clock.advance(timedelta(hours=1))
    assert await reconcile(scene.deps, GLASS) is None
    assert scene.cluster.namespaces[NAME].break_glass is None
    assert scene.events.reasons == ["Unauthorized", "BreakGlassEnded"]
    scene.deps.store.put_namespace(scene.cluster.namespaces[NAME])
    assert await scene.shown() == ("False", "emergency access has ended")


async def test_expired_access_is_ended_without_an_environment() -> None:
    scene = Scene(**{"kubernetes.io/metadata.name": NAME})
    assert await reconcile(scene.deps, GLASS) == scene.until
    assert await scene.shown() is None
    scene.clock.advance(timedelta(hours=2))
    await reconcile(scene.deps, GLASS)
    assert scene.cluster.namespaces[NAME].break_glass is None


async def test_ending_access_is_retried() -> None:
    scene = Scene()
    scene.clock.advance(timedelta(hours=1))
    scene.cluster.problems.append(UnreachableError("no answer"))
    again = await reconcile(scene.deps, GLASS)
    assert again is not None
    assert again <= scene.clock.now() + timedelta(minutes=1)
    assert await reconcile(scene.deps, GLASS) is None
    assert scene.cluster.namespaces[NAME].break_glass is None


@pytest.mark.parametrize("gone", [True, False])
async def test_a_namespace_without_break_glass_access_is_ignored(*, gone: bool) -> None:
    scene = Scene()
    if gone:
        scene.deps.store.remove_namespace(NAME)
    else:
        scene.deps.store.put_namespace(TargetNamespace(NAME, LABELS))
    assert await reconcile(scene.deps, GLASS) is None
    assert scene.events.events == []
