"""Who gets a slot to deploy, and who may write the status of a change."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import Any

import pytest

from lockflight.memory.large_work import MAX_BYTES_AT_ONCE
from lockflight.memory.places import mostly_waiting, working_for
from lockflight.workflow.runtime.keys import Key
from lockflight.workflow.runtime.slots import MAX_UNDER_WAY, ChangeWriters, DeploymentSlots

CHANGE = Key("ChangeRequest", "payments", "chg-1")


class Crowd:
    """Promotions that hold what they get until they are told to leave, in a loop whose time the test moves."""

    def __init__(self) -> None:
        self.slots, self.seconds = DeploymentSlots(2), 0.0
        self.inside: list[str] = []
        self.reported: list[str] = []
        self.tasks: dict[str, asyncio.Task[None]] = {}

    async def wait(self, seconds: float = 0) -> None:
        self.seconds += seconds
        for _ in range(20):
            await asyncio.sleep(0)

    async def enter(self, name: str, block: AbstractAsyncContextManager[object]) -> None:
        async def hold() -> None:
            async with block:
                self.inside.append(name)
                try:
                    await asyncio.Event().wait()
                finally:
                    self.inside.remove(name)

        self.tasks[name] = asyncio.create_task(hold())
        await self.wait()

    async def come(self, names: str, **options: Any) -> None:
        """One promotion for each letter."""
        for name in names:

            async def queued(name: str = name) -> bool:
                self.reported += [] if name in self.reported else [name]
                return True

            await self.enter(name, self.slots.slot(name, "payments", **{"queued": queued, **options}))

    async def leave(self, names: str) -> None:
        for name in names:
            self.tasks[name].cancel()
        await self.wait()


@pytest.fixture
async def crowd(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Crowd]:
    made, loop = Crowd(), asyncio.get_running_loop()
    start = loop.time()
    with monkeypatch.context() as patch:
        patch.setattr(loop, "time", lambda: start + made.seconds)
        yield made
        await made.leave("".join(made.tasks))
    assert all(task.cancelled() for task in made.tasks.values())


async def test_each_cluster_has_its_own_slots_and_the_next_one_gets_a_free_one(crowd: Crowd) -> None:
    await crowd.come("abcd")
    await crowd.come("x", cluster="east")
    assert crowd.inside == [*"abx"]
    await crowd.leave("a")
    assert crowd.inside == [*"bxc"]


async def test_a_slot_that_was_given_back_early_is_given_back_once(crowd: Crowd) -> None:
    await crowd.come("abcd")
    crowd.slots.give_back("a")
    await crowd.wait()
    assert crowd.inside == [*"abc"]
    await crowd.leave("a")
    assert crowd.inside == [*"bc"]


async def test_a_back_out_uses_its_slot_or_waits_for_another(crowd: Crowd) -> None:
    await crowd.come("ab")
    await crowd.enter("A", crowd.slots.slot_again("a", "payments", cluster="", size=0, unless=None))
    await crowd.enter("C", crowd.slots.slot_again("c", "payments", cluster="", size=0, unless=None))
    assert crowd.inside == [*"abA"]
    await crowd.leave("b")
    assert crowd.inside == [*"aAC"]


async def test_one_that_stops_waiting_neither_takes_nor_frees_a_slot(crowd: Crowd) -> None:
    await crowd.come("abcde")
    await crowd.leave("c")
    assert crowd.inside == [*"ab"]
    await crowd.leave("a")
    assert crowd.inside == [*"bd"]


async def test_a_slot_that_arrives_while_the_wait_is_reported_is_not_lost(crowd: Crowd) -> None:
    await crowd.come("ab")
    await crowd.come("c", queued=asyncio.Event().wait)
    await crowd.come("d")
    await crowd.wait(1.1)
    await crowd.leave("a")
    await crowd.leave("c")
    assert crowd.inside == [*"bd"]


async def test_large_charts_wait_for_each_other_without_holding_up_small_ones(crowd: Crowd) -> None:
    await crowd.come("a", size=MAX_BYTES_AT_ONCE)
    await crowd.come("b", size=MAX_BYTES_AT_ONCE)
    await crowd.come("cd")
    await crowd.leave("c")
    assert crowd.inside == [*"ad"]
    await crowd.leave("a")
    assert crowd.inside == [*"db"]


async def test_a_large_chart_that_stops_waiting_lets_the_next_one_in(crowd: Crowd) -> None:
    await crowd.come("ab")
    await crowd.come("cd", size=MAX_BYTES_AT_ONCE)
    await crowd.leave("c")
    await crowd.leave("a")
    assert crowd.inside == [*"bd"]


async def test_one_that_stops_waiting_behind_a_large_chart_takes_no_slot_afterward(crowd: Crowd) -> None:
    await crowd.come("ab", size=MAX_BYTES_AT_ONCE)
    await crowd.leave("b")
    await crowd.come("cd")
    assert crowd.inside == [*"ac"]


async def test_a_wait_is_reported_after_a_second(crowd: Crowd) -> None:
    await crowd.come("abc")
    await crowd.come("d", queued=None)
    await crowd.wait(0.9)
    assert crowd.reported == []
    await crowd.wait(0.2)
    assert crowd.reported == ["c"]


async def test_behind_eight_others_a_wait_is_reported_at_once_unless_it_is_quiet(crowd: Crowd) -> None:
    await crowd.come("ab12345678", queued=None)
    await crowd.come("q", quiet=True)
    await crowd.come("x")
    assert crowd.reported == ["x"]
    await crowd.wait(30.3)
    assert crowd.reported == ["x"]
    await crowd.wait(0.2)
    assert crowd.reported == ["x", "q"]


async def test_a_burst_begins_with_eight_that_wait_and_lasts_until_none_does(crowd: Crowd) -> None:
    await crowd.come("x", cluster="east")
    await crowd.come("ab1234567")
    assert (crowd.slots.crowded, crowd.slots.in_burst) == (False, False)
    await crowd.come("8")
    assert (crowd.slots.crowded, crowd.slots.in_burst) == (True, True)
    await crowd.leave("1234567")
    await crowd.come("9")
    await crowd.leave("8")
    assert (crowd.slots.crowded, crowd.slots.in_burst) == (False, True)
    await crowd.leave("a")
    assert (crowd.inside, crowd.slots.in_burst) == ([*"xb9"], False)


async def test_in_a_burst_a_free_slot_waits_half_a_second_for_the_others(crowd: Crowd) -> None:
    await crowd.come("ab12345678")
    await crowd.leave("a")
    await crowd.wait(0.4)
    assert crowd.inside == ["b"]
    await crowd.leave("b")
    assert crowd.inside == [*"12"]
    await crowd.leave("1")
    await crowd.wait(0.4)
    assert crowd.inside == ["2"]
    await crowd.wait(0.2)
    assert crowd.inside == [*"23"]


async def test_no_groups_are_formed_while_one_waits_that_has_to_start_alone(crowd: Crowd) -> None:
    await crowd.come("ab")
    await crowd.come("x", alone=True)
    await crowd.come("12345678")
    await crowd.leave("a")
    assert crowd.inside == [*"bx"]
    await crowd.leave("b")
    assert crowd.inside == ["x"]


@asynccontextmanager
async def _waiting_for_pods(slots: DeploymentSlots, uid: str, stack: str) -> AsyncIterator[None]:
    async with slots.slot(uid, stack):
        with mostly_waiting():
            yield


async def test_waiting_for_pods_holds_no_slot_but_only_so_many_of_one_stack_wait(crowd: Crowd) -> None:
    names = [chr(ord("A") + number) for number in range(MAX_UNDER_WAY // 2 + 1)]
    for name in names:
        await crowd.enter(name, _waiting_for_pods(crowd.slots, name, "builds"))
    for _ in names:
        await crowd.wait(2.1)
    await crowd.come("xy")
    assert crowd.inside == [*names[:-1], *"xy"]
    assert set(crowd.slots.in_the_way_of(names[-1])) == {*names[:-1], *"xy"}


async def test_the_next_component_needs_a_slot_again_and_goes_before_those_that_have_not_started(crowd: Crowd) -> None:
    await crowd.enter("a", _waiting_for_pods(crowd.slots, "a", "payments"))
    await crowd.wait(2.1)
    await crowd.come("bcd")
    await crowd.enter("A", crowd.slots.slot_again("a", "payments", cluster="", size=0, unless=None))
    assert crowd.inside == [*"abc"]
    await crowd.leave("b")
    assert crowd.inside == [*"acA"]


async def test_an_abort_ends_the_wait_for_another_slot_and_takes_none(crowd: Crowd) -> None:
    aborted = asyncio.Event()
    await crowd.come("ab")
    await crowd.enter("t", crowd.slots.slot_again("t", "payments", unless=aborted, cluster="", size=0))
    await crowd.come("cd")
    aborted.set()
    await crowd.wait()
    await crowd.leave("a")
    assert crowd.inside == [*"btc"]


async def test_an_abort_ends_the_wait_behind_a_large_chart_and_holds_up_no_other(crowd: Crowd) -> None:
    aborted = asyncio.Event()
    await crowd.come("a", size=MAX_BYTES_AT_ONCE)
    await crowd.enter("t", crowd.slots.slot_again("t", "payments", unless=aborted, cluster="", size=MAX_BYTES_AT_ONCE))
    await crowd.come("b", size=MAX_BYTES_AT_ONCE)
    aborted.set()
    await crowd.wait()
    await crowd.leave("a")
    assert crowd.inside == [*"tb"]


async def test_an_incident_starts_although_helm_programs_of_other_stacks_and_their_rollbacks_hang(crowd: Crowd) -> None:
    for name, stack in zip("abcd", ("builds", "builds", "shop", "shop"), strict=True):
        await crowd.enter(name, crowd.slots.slot(name, stack))
    for name, stack in zip("rstu", ("builds", "builds", "builds", "payments"), strict=True):
        with working_for(stack, urgent=True):
            await crowd.enter(name, crowd.slots.slot(name, stack))
    assert crowd.inside == [*"abcru"]


async def test_the_status_of_a_change_has_one_writer_at_a_time(crowd: Crowd) -> None:
    writers = ChangeWriters()
    for name in "abcd":
        await crowd.enter(name, writers.exclusive(CHANGE, name))
    await crowd.leave("b")
    assert crowd.inside == ["a"]
    writers.give_back("a")
    await crowd.leave("a")
    assert crowd.inside == ["c"]
    await crowd.leave("c")
    assert (crowd.inside, writers.busy(CHANGE)) == (["d"], True)
    await crowd.leave("d")
    assert not writers.busy(CHANGE)
