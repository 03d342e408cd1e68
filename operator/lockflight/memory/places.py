"""Shares whatever is scarce among stacks, such as workers, Helm, and connections to a registry.

``Places`` is a fair semaphore, and a "place" is one unit of it. Stacks take turns at the common places, and none of
them holds more than its share. Urgent work also has a reserve, which no stack can fill alone. Whose work it is, and
whether it is urgent, is set once with ``working_for``. These are all places, as share/common/reserve:

- reconciliations: 8/16/8; notifications: 7/8; forged requests of the self-test: 3/4
- deployments and Helm tests at work, in each cluster: 4/5/3; with those that wait for pods, hooks, or a tool: 32/64/32
- MiB of large charts, for planning and for each cluster, for 60 s at most: 6/6/6
- renderings, verifications of attestations, and of signatures: 1/2/2 each; rendering or parsing a large chart: 1/1/2
- chart downloads: 6/8/2; those from one host, and searches for signatures in one registry: 2/3/2 each
- image digests from one registry: 8/9/8; queries to one metrics server: 60/80/20
"""

import asyncio
from collections import Counter, OrderedDict
from collections.abc import AsyncIterator, Callable, Hashable, Iterator
from contextlib import asynccontextmanager, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Final

MAX_BUSY_SECONDS: Final = 2.0
"""A step of a deployment that takes longer is waiting for pods, a hook, or a tool. Helm itself needs a fraction."""


@dataclass(slots=True, eq=False)
class Work:
    """What is being done for a stack, such as one reconciliation with the tasks that it starts."""

    stack: str = ""
    is_urgent: bool = False
    waited: float = 0.0
    """The seconds that it has spent waiting for places."""
    claims: list[Claim] = field(default_factory=list)
    """The requests for places that are still waiting."""

    def hurry(self) -> None:
        """Make the work urgent, also in the queues in which it already waits."""
        if not self.is_urgent:
            self.is_urgent = True
            for claim in tuple(self.claims):
                claim.places.hurry(claim)


_WORK: Final[ContextVar[Work | None]] = ContextVar("work", default=None)
_STEP_ASIDE: Final[ContextVar[Callable[[], None] | None]] = ContextVar("gives back a place", default=None)


def current_work() -> Work:
    """Return the caller's work. Outside of ``working_for``, that is ordinary work of no stack."""
    return _WORK.get() or Work()


@contextmanager
def working_for(stack: str, *, urgent: bool = False) -> Iterator[Work]:
    """Places that are taken in the block count for this stack."""
    work = Work(stack, urgent)
    token = _WORK.set(work)
    try:
        yield work
    finally:
        _WORK.reset(token)


@contextmanager
def stepping_aside(give_back: Callable[[], None]) -> Iterator[None]:
    """``give_back`` is called when something in the block turns out to be ``mostly_waiting``."""
    token = _STEP_ASIDE.set(give_back)
    try:
        yield
    finally:
        _STEP_ASIDE.reset(token)


@contextmanager
def mostly_waiting() -> Iterator[None]:
    """Mark a block that waits for the cluster. If it takes long, its place is given back."""
    give_back = _STEP_ASIDE.get()
    timer = asyncio.get_running_loop().call_later(MAX_BUSY_SECONDS, give_back) if give_back is not None else None
    try:
        yield
    finally:
        if timer is not None:
            timer.cancel()


class FairQueue[T: Hashable]:
    """Items in groups. Groups take turns, and within a group the first item comes first."""

    def __init__(self) -> None:
        self._groups: OrderedDict[Hashable, OrderedDict[T, None]] = OrderedDict()
        self._count = 0

    def __len__(self) -> int:
        return self._count

    def add(self, group: Hashable, item: T, *, first: bool = False) -> None:
        """Add an item, at the end of its group unless it goes ``first``; no effect if it is already waiting."""
        line = self._groups.setdefault(group, OrderedDict())
        if item not in line:
            line[item] = None
            line.move_to_end(item, last=not first)
            self._count += 1

    def remove(self, group: Hashable, item: T) -> None:
        """Remove an item; no effect if it is not waiting."""
        line = self._groups.get(group)
        if line is not None and item in line:
            del line[item]
            self._count -= 1
            if not line:
                del self._groups[group]

    def heads(self) -> Iterator[T]:
        """The first item of each group, in the order of their turns."""
        return (next(iter(line)) for line in self._groups.values())

    def next(self, may_start: Callable[[Hashable], bool] = lambda _: True) -> T | None:
        """Remove and return the next item from the groups accepted by ``may_start``; None if there is none."""
        group = next(filter(may_start, self._groups), None) if self._groups else None
        if group is None:
            return None
        line = self._groups.pop(group)
        item, _ = line.popitem(last=False)
        self._count -= 1
        if line:
            self._groups[group] = line
        return item


class Shares:
    """Who holds how much, and who may take more. No weight may exceed ``share``."""

    def __init__(self, share: int, size: int, reserve: int) -> None:
        """One stack holds at most ``share`` of the ``size`` common places. The ``reserve`` comes on top of those."""
        self.share, self._size, self._reserve = share, size, reserve
        self._common: Counter[Hashable] = Counter()
        self._reserved: Counter[Hashable] = Counter()

    @property
    def has_common_place(self) -> bool:
        return self._common.total() < self._size

    def is_within_share(self, stack: Hashable, weight: int) -> bool:
        """Whether the stack may hold that much more of the common places."""
        return self._common[stack] + weight <= self.share

    def allows(self, stack: Hashable, weight: int = 1, *, urgent: bool = False) -> bool:
        """Whether the stack may ``take`` that much now."""
        if urgent and self._fits_reserve(stack, weight):
            return True
        return self.is_within_share(stack, weight) and self._common.total() + weight <= self._size

    def take(self, stack: Hashable, weight: int = 1, *, urgent: bool = False) -> Callable[[], None]:
        """Take that much for the stack. Returns a function that gives it back, which must be called exactly once."""
        held = self._reserved if urgent and self._fits_reserve(stack, weight) else self._common
        held[stack] += weight

        def give_back() -> None:
            held[stack] -= weight
            if not held[stack]:
                del held[stack]

        return give_back

    def _fits_reserve(self, stack: Hashable, weight: int) -> bool:
        """A stack that has some of the reserve gets more only if as much as it has stays free for others."""
        held, free = self._reserved[stack], self._reserve - self._reserved.total()
        return held + weight <= free if held else free > 0


@dataclass(slots=True, eq=False)
class Claim:
    """A place that was asked for. Always ``release`` it."""

    places: Places
    work: Work
    stack: str
    weight: int
    granted: asyncio.Event = field(default_factory=asyncio.Event)
    give_back: Callable[[], None] | None = None
    expiry: asyncio.TimerHandle | None = None

    async def wait(self) -> None:
        """Return once it is granted or released."""
        if not self.granted.is_set():
            loop = asyncio.get_running_loop()
            began = loop.time()
            await self.granted.wait()
            self.work.waited += loop.time() - began

    def release(self) -> None:
        """Give the place back, or stop waiting for it. It is safe to call this again."""
        self.places.release(self)


class Places:
    """A limited number of places, and those who wait for one."""

    def __init__(
        self, share: int, *, size: int | None = None, reserve: int = 2, max_hold_seconds: float | None = None
    ) -> None:
        """See ``Shares``. By default, there is one common place more than a stack may hold.

        After ``max_hold_seconds``, a claim no longer counts.
        """
        self._shares = Shares(share, size or share + 1, reserve)
        self._max_hold_seconds = max_hold_seconds
        self._urgent: FairQueue[Claim] = FairQueue()
        self._ordinary: FairQueue[Claim] = FairQueue()

    @property
    def waiting(self) -> int:
        """How many wait for a place."""
        return len(self._urgent) + len(self._ordinary)

    @asynccontextmanager
    async def taken(self, stack: str | None = None, *, first: bool = False) -> AsyncIterator[None]:
        """Wait for a place and hold it until the end of the block. By default, for the stack of the current work."""
        claim = self.request(stack=stack, first=first)
        try:
            await claim.wait()
            yield
        finally:
            claim.release()

    def request(self, weight: int = 1, *, stack: str | None = None, first: bool = False) -> Claim:
        """Ask for ``weight`` places, or for a whole share if that is less. ``first``: before others of its stack."""
        work = current_work()
        claim = Claim(self, work, work.stack if stack is None else stack, min(weight, self._shares.share))
        work.claims.append(claim)
        (self._urgent if work.is_urgent else self._ordinary).add(claim.stack, claim, first=first)
        self._hand_out()
        return claim

    def hurry(self, claim: Claim) -> None:
        """See ``Work.hurry``."""
        if not claim.granted.is_set():
            self._ordinary.remove(claim.stack, claim)
            self._urgent.add(claim.stack, claim)
            self._hand_out()

    def release(self, claim: Claim) -> None:
        """See ``Claim.release``."""
        if not claim.granted.is_set():
            self._urgent.remove(claim.stack, claim)
            self._ordinary.remove(claim.stack, claim)
            claim.work.claims.remove(claim)
            claim.granted.set()
        if claim.expiry is not None:
            claim.expiry.cancel()
        if claim.give_back is not None:
            claim.give_back()
            claim.give_back = None
        self._hand_out()

    def _hand_out(self) -> None:
        shares = self._shares
        while claim := next((c for c in self._urgent.heads() if shares.allows(c.stack, c.weight, urgent=True)), None):
            self._grant(claim, self._urgent)
        while claim := next((c for c in self._ordinary.heads() if shares.is_within_share(c.stack, c.weight)), None):
            if not shares.allows(claim.stack, claim.weight):
                # If lighter ones overtook it, it might never get its turn.
                return
            self._grant(claim, self._ordinary)

    def _grant(self, claim: Claim, line: FairQueue[Claim]) -> None:
        line.next(lambda stack: stack == claim.stack)
        claim.work.claims.remove(claim)
        claim.give_back = self._shares.take(claim.stack, claim.weight, urgent=line is self._urgent)
        if self._max_hold_seconds is not None:
            claim.expiry = asyncio.get_running_loop().call_later(self._max_hold_seconds, claim.release)
        claim.granted.set()
