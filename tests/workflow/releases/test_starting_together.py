"""Promotions that get their slots together share reads. What was there when one got its slot still stops it."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from dataclasses import replace
from typing import Any

import pytest

from lockflight.ports.errors import NotLeaderError
from lockflight.workflow.runtime import slots
from lockflight.workflow.runtime.keys import Key
from lockflight.workflow.runtime.slots import DeploymentSlots
from tests.unit.workflow.runtime.test_shared_reads import until
from tests.workflow.targets.test_access_ladder import EDIT, bound, role
from tests.workflow.world import FakeWorld

POLICY = {"kind": "ValidatingAdmissionPolicy", "metadata": {"name": "guard"}, "spec": {"failurePolicy": "Fail"}}


async def _approved(fake: FakeWorld, count: int) -> list[str]:
    promotions = await fake.ready_for_approval(count)
    for number in range(count):
        await fake.approve(f"chg-{number}")
    await fake.watch()
    return promotions


def _reconcile(fake: FakeWorld, promotion: str) -> asyncio.Future[None]:
    return asyncio.ensure_future(fake.process.process_key(Key("Promotion", fake.stack, promotion)))


class LateAnswer:
    """The first call of a method is answered at once, but the answer arrives only when ``arrives`` is set."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, port: object, method: str) -> None:
        self.is_sent, self.arrives = False, asyncio.Event()
        call = getattr(port, method)

        async def delayed(*args: Any, **kwargs: Any) -> Any:
            is_first, self.is_sent = not self.is_sent, True
            answer = await call(*args, **kwargs)
            if is_first:
                await self.arrives.wait()
            return answer

        monkeypatch.setattr(port, method, delayed)


async def _freeze(fake: FakeWorld) -> None:
    fake.freeze_before_watch()


async def _hold(fake: FakeWorld) -> None:
    fake.edit_before_watch("Environment", "production", hold={"reason": "wait"})


async def _withdraw(fake: FakeWorld) -> None:
    await fake.approve("chg-1", decision="Withdrawn")


async def _revoke(fake: FakeWorld) -> None:
    fake.cluster.leavers.add("alice")


async def _widen_access(fake: FakeWorld) -> None:
    role(fake, "edit", EDIT)
    bound(fake, "editors", "edit", namespace="")


async def _tamper(fake: FakeWorld) -> None:
    fake.admission.objects = [{**POLICY, "spec": {"failurePolicy": "Ignore"}}]


@pytest.mark.parametrize(
    ("stop", "port", "method", "gate"),
    [
        (_freeze, "helm", "revisions", "Freeze"),
        (_hold, "helm", "revisions", "Hold"),
        (_withdraw, "helm", "revisions", "ChangeControl"),
        (_revoke, "helm", "revisions", "ChangeControl"),
        (_revoke, "cluster", "may", "ChangeControl"),
        (_widen_access, "helm", "revisions", "AccessLadder"),
        (_widen_access, "cluster", "rbac", "AccessLadder"),
        (_tamper, "helm", "revisions", "Admission"),
        (_tamper, "admission", "registered", "Admission"),
    ],
)
async def test_what_happens_in_the_queue_stops_a_promotion_although_another_has_just_read(
    fake: FakeWorld,
    monkeypatch: pytest.MonkeyPatch,
    stop: Callable[[FakeWorld], Awaitable[None]],
    port: str,
    method: str,
    gate: str,
) -> None:
    """The first promotion is still reading, and no watch reports anything. Helm's storage is among its last reads."""
    deps, fake.admission.objects = fake.process.deps, [POLICY]
    deps.options = replace(deps.options, policies=lambda _: [POLICY])
    deps.deployment_slots = two_slots = DeploymentSlots(2)
    first, second = await _approved(fake, 2)
    late = LateAnswer(monkeypatch, getattr(fake, port), method)
    async with two_slots.slot("uid", "payments"):
        passes = [_reconcile(fake, first), _reconcile(fake, second)]
        await until(lambda: late.is_sent)
        await _some_turns()
        await stop(fake)
    await _some_turns()
    late.arrives.set()
    await asyncio.gather(*passes)
    gates = (await fake.status("Promotion", second))["gates"]
    assert gate in [each["name"] for each in gates if each["outcome"] not in ("Passed", "NotApplicable")]
    assert ("upgrade", "app-1-app") not in fake.helm.calls
    assert await fake.uses("chg-1") == []


async def test_a_former_leader_does_not_get_an_earlier_read_of_the_lease(
    fake: FakeWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    deps, late = fake.process.deps, LateAnswer(monkeypatch, fake.leadership, "fence")
    with deps.shared_reads.step():
        first = asyncio.ensure_future(deps.fence())
        await until(lambda: late.is_sent)
        fake.leadership.leading = False
        second = asyncio.ensure_future(deps.fence())
        await asyncio.sleep(0)
        late.arrives.set()
        assert await first == 1
        with pytest.raises(NotLeaderError):
            await second


async def _queue(two_slots: DeploymentSlots, waiting: int, stack: AsyncExitStack, *, alone: bool) -> list[int]:
    """Take both slots as "a" and "b", and let others wait. Returns a list to which those add themselves in turn."""
    started: list[int] = []

    async def deploy(number: int) -> None:
        async with two_slots.slot(str(number), "payments", alone=alone):
            started.append(number)
            await asyncio.Event().wait()

    for uid in "ab":
        await stack.enter_async_context(two_slots.slot(uid, "payments"))
    tasks = [asyncio.ensure_future(deploy(number)) for number in range(waiting)]
    stack.push_async_callback(asyncio.wait, tasks)
    for task in tasks:
        stack.callback(task.cancel)
    await _some_turns()
    return started


async def _some_turns() -> None:
    for _ in range(50):
        await asyncio.sleep(0)


@pytest.mark.parametrize(
    ("waiting", "seconds", "alone", "first"),
    [(9, 3600, False, []), (7, 3600, False, [0]), (9, 0, False, [0]), (9, 3600, True, [0])],
)
async def test_a_free_slot_waits_for_others_only_briefly_and_only_in_a_long_queue(
    monkeypatch: pytest.MonkeyPatch, waiting: int, seconds: float, alone: bool, first: list[int]
) -> None:
    monkeypatch.setattr(slots, "GROUP_SECONDS", seconds)
    two_slots = DeploymentSlots(2)
    async with AsyncExitStack() as stack:
        started = await _queue(two_slots, waiting, stack, alone=alone)
        two_slots.give_back("a")
        await _some_turns()
        assert started == first
        two_slots.give_back("b")
        await _some_turns()
        assert started == [0, 1]


async def test_a_burst_lasts_until_its_last_promotion_has_a_slot() -> None:
    two_slots = DeploymentSlots(2)
    async with AsyncExitStack() as stack:
        started = await _queue(two_slots, 9, stack, alone=False)
        for uid in "ab012345":
            two_slots.give_back(uid)
            await _some_turns()
        assert (len(started), two_slots.in_burst) == (8, True)
        # The last one has nobody to wait for.
        two_slots.give_back("6")
        await _some_turns()
        assert (len(started), two_slots.in_burst) == (9, False)
