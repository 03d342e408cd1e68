"""Silence means that all is well: channels hear once that a release cannot start, or has stopped serving."""

from datetime import timedelta

import pytest

from tests.fakes import FakeHelm
from tests.kubelets import Pod
from tests.workflow.test_health import Running
from tests.workflow.test_notifications import Post, notifier
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld

LIVE = "payments-production"
STOPPED = "payments-1.0.0 has stopped serving in production"


def heard(world: FakeWorld) -> list[str]:
    return [title for message in world.notify.titles for title in message]


async def serving(**spec: object) -> tuple[Running, Post]:
    """1.0.0 runs in integration and in production, and a channel gets the news Failed."""
    world = Running()
    await world.environment("integration", INTEGRATION)
    await world.environment("production", {**PRODUCTION, "promotesFrom": ["integration"]})
    release = await world.release("1.0.0")
    await world.promote(release, "integration")
    await world.change("chg-1", release)
    await world.settle()
    await world.approve("chg-1")
    await world.promote(release, "production")
    await world.settle()
    assert await world.running("production") == {"app": "1.0.0"}
    return world, await notifier(world, news=["Failed"], **spec)


async def watch(world: Running, post: Post, minutes: int) -> None:
    for _ in range(minutes):
        await world.minutes(1)
        await post.delivery.round()


def set_ready(world: Running, *, is_ready: bool, namespace: str = LIVE) -> None:
    world.pods[namespace] = Pod(world.clock.now(), readiness=(is_ready, world.clock.now()))


async def test_one_outage_is_one_message_whatever_forms_it_takes() -> None:
    world, post = await serving()
    world.crash(namespace=LIVE)
    await watch(world, post, 15)
    assert heard(world) == [STOPPED]
    await post.restart()
    await watch(world, post, 25)
    await FakeHelm.uninstall(world.helm, world.target("production"), "payments-app", timedelta(minutes=1))
    await watch(world, post, 4)
    assert [each["state"] for each in await world.health("production")] == ["Gone"]
    assert heard(world) == [STOPPED]


@pytest.mark.parametrize(("pause", "messages"), [(10, 1), (90, 2)])
async def test_an_outage_after_an_hour_of_service_is_another_one(pause: int, messages: int) -> None:
    world, post = await serving()
    for _ in range(2):
        set_ready(world, is_ready=False)
        await watch(world, post, 8)
        set_ready(world, is_ready=True)
        await watch(world, post, 1)
        await post.later(minutes=pause)
    assert heard(world) == [STOPPED] * messages


async def test_neither_a_restart_nor_a_test_environment_is_an_alarm() -> None:
    world, post = await serving()
    set_ready(world, is_ready=False, namespace="payments-integration")
    set_ready(world, is_ready=False)
    await watch(world, post, 4)
    world.crash([60], LIVE)
    await watch(world, post, 8)
    assert [each["state"] for each in await world.health()] == ["Degraded"]
    assert heard(world) == []


async def test_a_daily_message_does_not_repeat_an_alarm() -> None:
    world, post = await serving(digest={"at": "08:30", "timeZone": "UTC"})
    set_ready(world, is_ready=False)
    await watch(world, post, 6)
    for _ in range(2):
        await post.later(days=1)
    assert heard(world) == [STOPPED]
