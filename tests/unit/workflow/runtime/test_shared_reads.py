"""A caller only gets a read that began after its step did."""

import asyncio
from collections.abc import Callable

import pytest

from lockflight.ports.errors import UnreachableError
from lockflight.workflow.runtime.shared_reads import SharedReads


class Server:
    """Answers with its value at the beginning of a request, once the test lets it."""

    def __init__(self) -> None:
        self.value = "old"
        self.requests: list[asyncio.Future[None]] = []

    async def read(self, name: str = "", *, user: str = "") -> str:
        value = self.value
        self.requests.append(asyncio.get_running_loop().create_future())
        await self.requests[-1]
        return f"{value}{name}{user}"

    async def answer(self, number: int) -> None:
        await until(lambda: len(self.requests) > number)
        self.requests[number].set_result(None)


async def until(holds: Callable[[], object]) -> None:
    async with asyncio.timeout(30):
        while not holds():  # noqa: ASYNC110 - it yields
            await asyncio.sleep(0)


async def test_those_who_ask_during_a_read_share_the_next_one() -> None:
    reads, server = SharedReads(), Server()
    first = asyncio.ensure_future(reads.of(server.read)())
    await until(lambda: server.requests)
    server.value = "new"
    later = asyncio.gather(*(reads.of(server.read)() for _ in range(3)))
    await asyncio.sleep(0)
    await server.answer(0)
    await server.answer(1)
    assert (await first, await later, len(server.requests)) == ("old", ["new"] * 3, 2)


async def test_a_read_that_hangs_does_not_hold_up_later_callers() -> None:
    reads, server = SharedReads(), Server()
    first = asyncio.ensure_future(reads.of(server.read)())
    await until(lambda: server.requests)
    later = asyncio.ensure_future(reads.of(server.read)())
    await server.answer(1)
    assert (await later, first.done()) == ("old", False)
    await server.answer(0)
    await first


async def test_a_step_reads_nothing_twice_and_the_next_step_reads_again() -> None:
    reads, server = SharedReads(), Server()
    with reads.step():
        await asyncio.gather(reads.of(server.read)(), server.answer(0))
        server.value = "new"
        assert await reads.of(server.read)() == "old"
        with reads.step():
            assert await asyncio.gather(reads.of(server.read)(), server.answer(1)) == ["new", None]


async def test_a_task_that_outlives_its_step_reads_again() -> None:
    reads, server = SharedReads(), Server()
    with reads.step():
        await asyncio.gather(reads.of(server.read)(), server.answer(0))
        outliving = asyncio.ensure_future(reads.of(server.read)())
    server.value = "new"
    await server.answer(1)
    assert await outliving == "new"


async def test_nothing_is_shared_between_servers_objects_or_users() -> None:
    reads, hub, other = SharedReads(), Server(), Server()
    other.value = "other"
    asked = asyncio.gather(
        reads.of(hub.read)(), reads.of(hub.read)("/a"), reads.of(hub.read)(user="/jo"), reads.of(other.read)()
    )
    await asyncio.gather(other.answer(0), *map(hub.answer, range(3)))
    assert await asked == ["old", "old/a", "old/jo", "other"]


async def test_a_read_ends_only_when_its_last_caller_is_canceled() -> None:
    reads, server = SharedReads(), Server()
    first, second = (asyncio.ensure_future(reads.of(server.read)()) for _ in range(2))
    await until(lambda: server.requests)
    first.cancel()
    await asyncio.wait({first})
    assert not any(request.done() for request in server.requests)
    second.cancel()
    await until(lambda: all(request.cancelled() for request in server.requests))


@pytest.mark.parametrize("ending", ["error", "cancellation"])
async def test_a_read_without_an_answer_is_repeated_for_the_next_caller(ending: str) -> None:
    reads, server = SharedReads(), Server()
    with reads.step():
        first, second = (asyncio.ensure_future(reads.of(server.read)()) for _ in range(2))
        await until(lambda: server.requests)
        if ending == "error":
            server.requests[0].set_exception(UnreachableError("no answer"))
        else:
            first.cancel()
            second.cancel()
        ended = await asyncio.gather(first, second, return_exceptions=True)
        assert set(map(type, ended)) == {UnreachableError if ending == "error" else asyncio.CancelledError}
        assert await asyncio.gather(reads.of(server.read)(), server.answer(1)) == ["old", None]
