"""Limits how many promotions deploy at once in a cluster, and who may write the status of a change meanwhile.

A promotion needs a "slot" while Helm works, and a place "under way" until it has ended, also while it waits for pods. A
"burst" is a time in which many wait for a slot, as when a train departs. Both limits use ``memory/places.py``.
"""

import asyncio
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AbstractContextManager, asynccontextmanager, contextmanager, nullcontext
from dataclasses import dataclass
from functools import partial
from typing import Final

from lockflight.memory.large_work import LARGE_BYTES, byte_budget, deploying
from lockflight.memory.places import Claim, Places, stepping_aside
from lockflight.work_queue import first_of
from lockflight.workflow.runtime.keys import Key

LONG_SECONDS: Final = 1.0
"""After waiting this long, a reconciliation frees its worker of the queue."""
QUIET_SECONDS: Final = 30.0
"""How long a promotion may wait among many others before its status has to say so."""
_SECONDS_BETWEEN_REPORTS: Final = 0.05
REPORT_AGAIN_SECONDS: Final = 3.0
"""How often a promotion that waits brings its status up to date, if no others wait."""
_SECONDS_BETWEEN_LATER_REPORTS: Final = 0.5
_MANY: Final = 8
"""If so many promotions wait for a slot in one cluster, the next one will not get one within a second."""
GROUP_SECONDS: Final = 0.5
"""How long a free slot waits for the others while many promotions wait."""
MAX_UNDER_WAY: Final = 64
"""Deployments and tests in one cluster, including those that wait for pods. Each keeps its chart in memory."""
_MAX_WEIGHT: Final = 16
"""A large chart counts as several deployments under way, but as no more than this."""


class _Cluster:
    """The places of one cluster. They are taken in the order ``large``, ``under_way``, ``slots``."""

    def __init__(self, size: int) -> None:
        self.large = byte_budget()
        share = max(MAX_UNDER_WAY // 2, size)
        self.under_way = Places(share, size=2 * share, reserve=share)
        self.slots = Places(size, reserve=max(2, size - 1))
        self.waiting_alone: set[str] = set()
        """The UIDs of waiting promotions that would get in each other's way in a group."""
        self._size = size
        self._held_back: list[Claim] = []
        self._was_long = False
        self._timer: asyncio.TimerHandle | None = None

    @property
    def waiting(self) -> int:
        """How many wait for a slot, or for a place among those under way."""
        return self.slots.waiting + self.under_way.waiting

    @property
    def in_burst(self) -> bool:
        """Whether many have waited for a slot, and the queue has not been empty since."""
        return self._was_long and self.slots.waiting > 0

    def request_slot(self, stack: str, *, first: bool) -> Claim:
        """Ask for a slot."""
        self._was_long = self.in_burst or self.slots.waiting + 1 >= _MANY
        return self.slots.request(stack=stack, first=first)

    def give_back_slot(self, slot: Claim) -> None:
        """While many wait, slots are handed out together, so that their promotions can share fresh reads."""
        if not slot.granted.is_set() or slot.work.is_urgent:
            slot.release()
            return
        self._held_back.append(slot)
        is_complete = len(self._held_back) >= min(self._size, self.slots.waiting)
        if is_complete or not self.in_burst or self.waiting_alone:
            self._hand_out()
        elif self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(GROUP_SECONDS, self._hand_out)

    def _hand_out(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        slots, self._held_back, self._timer = self._held_back, [], None
        for slot in slots:
            slot.release()


@dataclass(slots=True)
class _Holder:
    """The places that one promotion has, or waits for."""

    cluster: _Cluster
    stack: str
    size: int
    large: Claim | None = None
    under_way: Claim | None = None
    slot: Claim | None = None

    @property
    def is_under_way(self) -> bool:
        return self.under_way is not None and self.under_way.granted.is_set()

    @property
    def has_slot(self) -> bool:
        return self.slot is not None and self.slot.granted.is_set()

    async def take(self, *, first: bool) -> None:
        """Wait for the places that it lacks."""
        if self.under_way is None:
            if self.size >= LARGE_BYTES:
                self.large = self.cluster.large.request(self.size, stack=self.stack, first=first)
                await self.large.wait()
            weight = min(max(1, self.size // LARGE_BYTES), _MAX_WEIGHT)
            self.under_way = self.cluster.under_way.request(weight, stack=self.stack, first=first)
            await self.under_way.wait()
        self.slot = self.cluster.request_slot(self.stack, first=first)
        await self.slot.wait()

    def step_aside(self) -> None:
        """Give back the slot."""
        slot, self.slot = self.slot, None
        if slot is not None:
            self.cluster.give_back_slot(slot)

    def leave(self) -> None:
        """Give back everything."""
        self.step_aside()
        for claim in filter(None, (self.under_way, self.large)):
            claim.release()
        self.under_way = self.large = None


class DeploymentSlots:
    """Limits how many deployments and Helm tests run in a cluster at the same time.

    A promotion takes a slot before the final evaluation of the gates, so that it never waits afterwards. It gives the
    slot back once it only waits, such as for pods, and then counts only against the far higher ``MAX_UNDER_WAY``. Large
    charts first wait for each other, without holding up small ones.
    """

    def __init__(self, size: int = 4) -> None:
        """``size`` is the share of one stack in each cluster. A cluster that does not answer holds up no other."""
        self._clusters: defaultdict[str, _Cluster] = defaultdict(partial(_Cluster, size))
        self._holders: dict[str, _Holder] = {}
        """By UID."""

    @property
    def crowded(self) -> bool:
        """Whether many promotions wait for a slot."""
        return any(each.slots.waiting >= _MANY for each in self._clusters.values())

    @property
    def in_burst(self) -> bool:
        """Whether many promotions have waited for a slot, and some of them still do."""
        return any(each.in_burst for each in self._clusters.values())

    def in_the_way_of(self, uid: str) -> dict[str, str]:
        """By UID: the stacks of those that hold the kind of place for which a promotion waits."""
        own = self._holders[uid]
        others = {key: each for key, each in self._holders.items() if each.cluster is own.cluster and each is not own}
        if own.under_way is None:
            return {key: each.stack for key, each in others.items() if each.large and each.large.give_back}
        return {key: e.stack for key, e in others.items() if (e.has_slot if own.is_under_way else e.is_under_way)}

    @asynccontextmanager
    async def slot(  # noqa: PLR0913
        self,
        uid: str,
        stack: str,
        cluster: str = "",
        *,
        queued: Callable[[], Awaitable[bool]] | None = None,
        size: int = 0,
        quiet: bool = False,
        alone: bool = False,
    ) -> AsyncIterator[bool]:
        """Wait for a slot and hold it until the end of the block or until ``give_back``. Yields whether it has one.

        ``queued`` is called if no slot is free within a second, or right away if many others are waiting, and then
        every few seconds. It returns whether to go on waiting. With ``quiet``, among many others it is first called
        after a long wait, because it would slow down the others. ``size`` is the bytes of the manifests, if known to be
        large. ``alone`` says that this start writes an object that other starts write, too, such as a bulk change.
        While such a promotion waits, slots are handed out one by one.
        """
        places, patience = self._clusters[cluster], LONG_SECONDS
        if places.waiting >= _MANY:
            patience = QUIET_SECONDS + places.waiting * _SECONDS_BETWEEN_REPORTS if quiet else 0

        with self._holding(uid, _Holder(places, stack, size)) as holder:
            turn = asyncio.ensure_future(holder.take(first=False))
            if alone:
                places.waiting_alone.add(uid)
            try:
                while not (await asyncio.wait({turn}, timeout=patience if queued else None))[0]:
                    if queued is not None and not await queued():
                        break
                    patience = REPORT_AGAIN_SECONDS + places.waiting * _SECONDS_BETWEEN_LATER_REPORTS
            finally:
                turn.cancel()
                places.waiting_alone.discard(uid)
            with deploying():
                yield holder.has_slot

    @asynccontextmanager
    async def slot_again(
        self, uid: str, stack: str, cluster: str, *, size: int, unless: asyncio.Event | None
    ) -> AsyncIterator[None]:
        """Take a slot again, if the promotion has given its own back. It goes before those that have not started.

        Once ``unless`` is set, the block is entered without one.
        """
        holder = self._holders.get(uid)
        if holder is not None and holder.is_under_way:
            holding: AbstractContextManager[_Holder] = nullcontext(holder)
        else:
            holding = self._holding(uid, _Holder(self._clusters[cluster], stack, size))
        with holding as holder, deploying():
            await _take_again(holder, unless)
            yield

    def give_back(self, uid: str) -> None:
        """Release all places early, because verification may take an hour. It is safe to call this again."""
        if uid in self._holders:
            self._holders.pop(uid).leave()

    @contextmanager
    def _holding(self, uid: str, holder: _Holder) -> Iterator[_Holder]:
        self.give_back(uid)
        self._holders[uid] = holder
        try:
            with stepping_aside(holder.step_aside):
                yield holder
        finally:
            self.give_back(uid)


async def _take_again(holder: _Holder, unless: asyncio.Event | None) -> None:
    if holder.has_slot:
        return
    await first_of(holder.take(first=True), (unless or asyncio.Event()).wait())
    if not holder.has_slot:
        # It was aborted. The back-out asks anew.
        (holder.step_aside if holder.is_under_way else holder.leave)()


class ChangeWriters:
    """Who writes the status of each change: a promotion that is about to use its approval, or the change itself.

    Otherwise, both would write at the same time after each approval, and one of them would have to start again.
    """

    def __init__(self) -> None:
        self._locks: dict[Key, asyncio.Lock] = {}
        self._users: Counter[Key] = Counter()
        self._held: dict[str, Key] = {}

    def busy(self, change: Key) -> bool:
        """Whether the status of the change is being written, or is about to be."""
        return self._users[change] > 0

    def is_writing(self, uid: str) -> bool:
        """Whether the object with this UID is the writer of a change now."""
        return uid in self._held

    @asynccontextmanager
    async def exclusive(self, change: Key, uid: str) -> AsyncIterator[None]:
        """Wait for other writers, and keep them out until the end of the block or until ``give_back``."""
        self._users[change] += 1
        try:
            await self._locks.setdefault(change, asyncio.Lock()).acquire()
        except asyncio.CancelledError:
            self._leave(change)
            raise
        self._held[uid] = change
        try:
            yield
        finally:
            self.give_back(uid)

    def give_back(self, uid: str) -> None:
        """Let others write before the end of the block. It is safe to call this again."""
        change = self._held.pop(uid, None)
        if change is not None:
            self._locks[change].release()
            self._leave(change)

    def _leave(self, change: Key) -> None:
        self._users[change] -= 1
        if not self._users[change]:
            del self._users[change], self._locks[change]
