"""While many promotions wait for their turn, events leave the API server to them."""

from collections.abc import Mapping
from datetime import timedelta
from typing import Any, cast

from lockflight.adapters.api_client import KubeClient
from lockflight.adapters.events import EventPoster
from lockflight.ports.operator import Severity
from tests.fakes import FakeClock
from tests.unit.policy.builders import environment
from tests.waiting import until

PRODUCTION = environment("production", "Production")


class Server:
    """Keeps the messages of posted events."""

    def __init__(self) -> None:
        self.messages: list[str] = []

    async def write(self, _method: str, _path: str, event: Mapping[str, Any]) -> None:
        self.messages.append(event["message"])


async def test_a_busy_operator_posts_one_event_per_second_and_the_rest_afterwards() -> None:
    server, clock, busy = Server(), FakeClock(), True
    async with EventPoster(cast("KubeClient", server), clock, "operator-1", busy=lambda: busy) as events:
        for message in "abcd":
            events.emit(PRODUCTION, Severity.NORMAL, "Deploying", message)
        await until(lambda: clock.sleepers == 1)
        assert server.messages == ["a"]
        busy = False
        clock.advance(timedelta(seconds=1))
    assert server.messages == ["a", "b", "c", "d"]


async def test_a_warning_does_not_wait_behind_other_events() -> None:
    server, clock = Server(), FakeClock()
    async with EventPoster(cast("KubeClient", server), clock, "operator-1", busy=lambda: True) as events:
        events.emit(PRODUCTION, Severity.NORMAL, "Deploying", "a")
        events.emit(PRODUCTION, Severity.WARNING, "Failed", "b")
        events.emit(PRODUCTION, Severity.NORMAL, "Deploying", "c")
        await until(lambda: clock.sleepers == 1)
        assert server.messages == ["a", "b"]
        clock.advance(timedelta(seconds=1))
