"""Name servers that do not answer hold up only those who ask them."""

import asyncio
import os
import socket
import threading
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path

import pytest

from lockflight.adapters.images import ImageRegistries
from lockflight.adapters.notify import Messenger
from lockflight.policy.notifications.addresses import HTTP, MAIL, parse_address
from tests.fakes.clock import FakeClock
from tests.registry_clients import registry_client
from tests.unit.adapters.test_notify import MAIL_TO_CAB, POST
from tests.waiting import until

THREADS = min(32, (os.cpu_count() or 1) + 4)
"""Those of ``asyncio.to_thread``."""


@pytest.fixture
def asked(monkeypatch: pytest.MonkeyPatch) -> Iterator[list[object]]:
    """The names that a name server was asked for, which answers nobody before the end of the test."""
    end, names = threading.Event(), list[object]()

    def getaddrinfo(host: object, *_: object, **__: object) -> None:
        names.append(host)
        end.wait(60)
        raise socket.gaierror

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    yield names
    end.set()


async def post(host: str) -> None:
    url = f"https://{host}/"
    await Messenger().post(url, parse_address(url, HTTP, ()), POST)


async def mail(host: str) -> None:
    await Messenger().mail(parse_address(f"smtp://{host}", MAIL, ()), MAIL_TO_CAB, "", "")


async def image(host: str) -> None:
    clock = FakeClock()
    await ImageRegistries(clock, registry_client(clock, Path("none")), {}).resolve(f"{host}/app:1")


@pytest.mark.parametrize("ask", [post, mail, image])
async def test_charts_are_planned_while_a_name_server_is_silent(
    ask: Callable[[str], Awaitable[None]], asked: list[object]
) -> None:
    waiting = [asyncio.ensure_future(ask(f"{number}.example")) for number in range(THREADS)]
    try:
        await until(lambda: len(asked) == THREADS)
        async with asyncio.timeout(30):
            assert await asyncio.to_thread(int, "1") == 1
    finally:
        for each in waiting:
            each.cancel()
        await asyncio.gather(*waiting, return_exceptions=True)
