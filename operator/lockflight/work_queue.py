"""The work queue, in which groups take turns, so that one group never delays another."""

import asyncio
import heapq
import itertools
import random
from collections import defaultdict
from collections.abc import Awaitable, Callable, Hashable
from contextvars import ContextVar
from datetime import datetime, timedelta
from functools import partial
from typing import Final, cast

from lockflight.memory.places import FairQueue, Shares
from lockflight.ports.operator import Clock

URGENT: Final = -1
"""The number in ``order`` of the keys that an incident needs."""

_FIRST_RETRY = timedelta(seconds=1)
_LAST_RETRY = timedelta(minutes=5)
# The wall clock can be changed. Short sleeps notice that within this time.
_MAX_SLEEP = timedelta(seconds=30)
# Replaced wake-ups stay in the heap until they are the majority.
_SPARE_ENTRIES = 64
_MAX_RESERVED_WORKERS = 8

_CURRENT: Final[ContextVar[Hashable | None]] = ContextVar("processed key", default=None)


class WorkQueue[K: Hashable]:
    """Processes keys after :meth:`run` is called; keys can be added before.

    Keys with the lowest number in ``order`` come first. Keys of one ``group`` take turns with those of other groups and
    never use more than half of the workers. By default, each key is a group of its own. Keys with the number
    ``URGENT`` also have workers in reserve. Keys with the number ``background`` are processed one at a time, so that
    they take little of the event loop from work that has begun.
    A group that ``is_blocked`` gets no worker, until :meth:`look_again` is called.

    ``work`` processes a key once and returns when to do it again, or None. Any exception is a bug: it is passed to
    ``failed`` with the delay before the next attempt. The delay starts at one second and doubles up to five minutes. It
    is randomly shortened by up to half, so that keys that failed together are not retried together.
    """

    def __init__(  # noqa: PLR0913
        self,
        work: Callable[[K], Awaitable[datetime | None]],
        clock: Clock,
        *,
        concurrency: int,
        failed: Callable[[K, Exception, timedelta], None],
        rng: random.Random | None = None,
        group: Callable[[K], Hashable],
        order: Callable[[K], int],
        background: int | None,
        is_blocked: Callable[[Hashable], bool],
    ) -> None:
        self._work = work
        self._clock = clock
        self._workers = Shares(max(1, concurrency // 2), concurrency, _MAX_RESERVED_WORKERS)
        self._failed = failed
        self._rng = rng or random.Random()  # noqa: S311
        self._group = group
        self._order = order
        self._background = background
        self._is_blocked = is_blocked
        self._in_background: K | None = None
        self._ready: defaultdict[int, FairQueue[K]] = defaultdict(FairQueue)
        self._ranks: dict[K, int] = {}
        """By waiting key: its number in ``order`` when it was added."""
        self._working: dict[K, Callable[[], None]] = {}
        """The running keys that occupy a worker, each with what gives it back."""
        self._running: dict[K, asyncio.Task[None]] = {}
        self._again: set[K] = set()
        self._due: dict[K, datetime] = {}
        self._heap: list[tuple[datetime, int, K]] = []
        self._numbers = itertools.count()
        self._failures: dict[K, int] = {}
        self._changed = asyncio.Event()
        self._due_sooner = asyncio.Event()
        self._stopping = False

    @property
    def depth(self) -> int:
        """Number of keys waiting for a free worker."""
        return len(self._ranks)

    @property
    def running(self) -> int:
        """Number of keys being processed."""
        return len(self._running)

    def add(self, key: K, rank: int | None = None) -> None:
        """Process ``key`` soon; if it is being processed, once more afterwards. ``rank`` replaces ``order``."""
        if self._stopping:
            return
        if key in self._running:
            self._again.add(key)
            return
        rank, previous_rank = self._order(key) if rank is None else rank, self._ranks.get(key)
        if previous_rank is not None and previous_rank <= rank:
            return
        if previous_rank is not None:
            self._ready[previous_rank].remove(self._group(key), key)
        self._ranks[key] = rank
        self._ready[rank].add(self._group(key), key)
        self._changed.set()

    def add_at(self, key: K, when: datetime) -> None:
        """Process ``key`` at ``when``. With several times, the earliest one applies."""
        earlier = self._due.get(key)
        if self._stopping or (earlier is not None and earlier <= when):
            return
        if not self._heap or when < self._heap[0][0]:
            self._due_sooner.set()
        self._due[key] = when
        heapq.heappush(self._heap, (when, next(self._numbers), key))
        if len(self._heap) > 2 * len(self._due) + _SPARE_ENTRIES:
            self._heap = [(due, next(self._numbers), each) for each, due in self._due.items()]
            heapq.heapify(self._heap)

    def free_worker(self) -> None:
        """Called while a key is processed: what follows takes long and needs no worker, such as waiting for Helm."""
        self._stop_working(cast("K", _CURRENT.get()))
        self._changed.set()

    def look_again(self) -> None:
        """A group may no longer be blocked."""
        self._changed.set()

    async def run(self) -> None:
        """Process keys until canceled or stopped."""
        async with asyncio.TaskGroup() as tasks:
            timer = tasks.create_task(self._wake_when_due())
            while not self._stopping:
                self._changed.clear()
                self._wake()
                self._start()
                await self._changed.wait()
            timer.cancel()

    async def stop(self, grace: timedelta) -> int:
        """Cancel running work and start nothing new. Returns the number of keys that did not end within ``grace``."""
        self._stopping = True
        self._changed.set()
        tasks = list(self._running.values())
        for task in tasks:
            task.cancel()
        if not tasks:
            return 0
        _, left = await asyncio.wait(tasks, timeout=grace.total_seconds())
        return len(left)

    def _wake(self) -> None:
        now = self._clock.now()
        while self._heap and self._heap[0][0] <= now:
            when, _, key = heapq.heappop(self._heap)
            # This entry may have been replaced by an earlier time or by processing since.
            if self._due.get(key) == when:
                del self._due[key]
                self.add(key)

    def _start(self) -> None:
        while True:
            ranks = (rank for rank in sorted(self._ready) if rank != self._background or self._in_background is None)
            if not self._workers.has_common_place:
                ranks = (rank for rank in ranks if rank == URGENT)
            waiting = (self._ready[rank].next(partial(self._may_start, rank)) for rank in ranks)
            key = next((key for key in waiting if key is not None), None)
            if key is None:
                return
            rank = self._ranks.pop(key)
            if rank == self._background:
                self._in_background = key
            self._working[key] = self._workers.take(self._group(key), urgent=rank == URGENT)
            # Processing the key determines when to do it again.
            self._due.pop(key, None)
            self._running[key] = asyncio.create_task(self._process(key), name=f"process {key}")

    def _may_start(self, rank: int, group: Hashable) -> bool:
        return self._workers.allows(group, urgent=rank == URGENT) and not self._is_blocked(group)

    async def _wake_when_due(self) -> None:
        """Add each key at its time. Apart from ``run``, so that the many keys that are added at once reset no timer."""
        while True:
            self._due_sooner.clear()
            self._wake()
            rest = min(self._heap[0][0] - self._clock.now(), _MAX_SLEEP) if self._heap else None
            await first_of(self._due_sooner.wait(), *([] if rest is None else [self._clock.sleep(rest)]))

    def _stop_working(self, key: K) -> None:
        if key == self._in_background:
            self._in_background = None
        if key in self._working:
            self._working.pop(key)()

    async def _process(self, key: K) -> None:
        _CURRENT.set(key)
        try:
            again_at = await self._work(key)
        except Exception as error:  # noqa: BLE001 - one key's defect is no other key's
            self._retry(key, error)
        else:
            self._failures.pop(key, None)
            if again_at is not None:
                self.add_at(key, again_at)
        finally:
            del self._running[key]
            self._stop_working(key)
            if key in self._again:
                self._again.discard(key)
                self.add(key)
            self._changed.set()

    def _retry(self, key: K, problem: Exception) -> None:
        count = self._failures.get(key, 0)
        self._failures[key] = count + 1
        pause = min(_FIRST_RETRY * 2 ** min(count, 16), _LAST_RETRY) * self._rng.uniform(0.5, 1.0)
        self._failed(key, problem, pause)
        self.add_at(key, self._clock.now() + pause)


async def first_of(*awaitables: Awaitable[object]) -> None:
    """Wait until one of them has ended, and cancel the others."""
    waits = [asyncio.ensure_future(each) for each in awaitables]
    try:
        await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for each in waits:
            each.cancel()
