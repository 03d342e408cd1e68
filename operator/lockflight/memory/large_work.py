"""Limits how many large charts are worked on at the same time. Small ones never wait here.

The size of a chart is only known once it is rendered or read. So workflows mark a piece of work with
``LargeWork.scope``, and the code that is about to turn text into objects calls ``make_room``.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Final

from lockflight.memory import MIB

LARGE_BYTES: Final = MIB // 4
"""Manifests of this size are large."""
MAX_BYTES_AT_ONCE: Final = 6 * MIB
"""Of manifests. Planning takes about 15 times their size, and Helm 30 times."""
MAX_HOLD_SECONDS: Final = 60.0
"""Work that takes longer waits for something else, such as pods or a registry, and must not hold up others."""


class Share:
    """A part of a budget that was asked for."""

    def __init__(self, size: int) -> None:
        self.size = size
        self.granted = asyncio.Event()
        self.expiry: asyncio.TimerHandle | None = None


class ByteBudget:
    """Grants shares in the order in which they were requested. One that exceeds the budget is granted alone."""

    def __init__(self, max_bytes: int = MAX_BYTES_AT_ONCE, max_hold_seconds: float = MAX_HOLD_SECONDS) -> None:
        self._max_bytes = max_bytes
        self._max_hold_seconds = max_hold_seconds
        self._waiting: deque[Share] = deque()
        self._granted: set[Share] = set()

    def request(self, size: int) -> Share:
        """Ask for a share, which is granted at once if it is not large. Always ``release`` it."""
        share = Share(size)
        if size < LARGE_BYTES:
            share.granted.set()
        else:
            self._waiting.append(share)
            self._grant()
        return share

    def release(self, share: Share) -> None:
        """Return the share, or stop waiting for it. It is safe to call this again."""
        if share.expiry is not None:
            share.expiry.cancel()
        self._granted.discard(share)
        if share in self._waiting:
            self._waiting.remove(share)
        share.granted.set()
        self._grant()

    def _grant(self) -> None:
        while self._waiting:
            used = sum(share.size for share in self._granted)
            if used and used + self._waiting[0].size > self._max_bytes:
                return
            share = self._waiting.popleft()
            self._granted.add(share)
            share.expiry = asyncio.get_running_loop().call_later(self._max_hold_seconds, self.release, share)
            share.granted.set()


@dataclass(slots=True)
class _Scope:
    work: "LargeWork"
    namespace: str
    before_waiting: Callable[[], None]
    share: Share | None = None
    is_open: bool = True


_SCOPE: Final[ContextVar[_Scope | None]] = ContextVar("large work", default=None)
_URGENT: Final = ContextVar("never waits for memory", default=False)


class LargeWork:
    """The budget for planning and comparing, and the sizes of the charts that were seen."""

    def __init__(self, budget: ByteBudget | None = None) -> None:
        self.budget = budget or ByteBudget()
        self._sizes: dict[str, int] = {}

    def size_in(self, namespace: str) -> int:
        """The size of the largest manifests that were seen for a target namespace; 0 if none were large."""
        return self._sizes.get(namespace, 0)

    def note_size(self, namespace: str, size: int) -> None:
        """Remember the size of manifests for a target namespace."""
        self._sizes[namespace] = max(size, self.size_in(namespace))

    @contextmanager
    def scope(self, namespace: str, before_waiting: Callable[[], None] = lambda: None) -> Iterator[None]:
        """Work with the objects of a target namespace, which are dropped at the end of the block.

        Do not wait for other such work in the block. Within another scope, that one counts.
        """
        outer = _SCOPE.get()
        if outer is not None and outer.is_open:
            yield
            return
        scope = _Scope(self, namespace, before_waiting)
        token = _SCOPE.set(scope)
        try:
            yield
        finally:
            _SCOPE.reset(token)
            # Tasks that were started in the block may outlive it.
            scope.is_open = False
            if scope.share is not None:
                self.budget.release(scope.share)


async def make_room(size: int) -> None:
    """Wait until the current scope may turn manifests of ``size`` bytes into objects. Only its first call waits."""
    scope = _SCOPE.get()
    if scope is None or not scope.is_open or size < LARGE_BYTES:
        return
    scope.work.note_size(scope.namespace, size)
    if _URGENT.get():
        return
    if scope.share is None:
        scope.share = scope.work.budget.request(size)
    if not scope.share.granted.is_set():
        scope.before_waiting()
        await scope.share.granted.wait()


@contextmanager
def without_waiting() -> Iterator[None]:
    """In this block, ``make_room`` returns at once, because what was just read would be outdated after waiting."""
    token = _URGENT.set(True)
    try:
        yield
    finally:
        _URGENT.reset(token)
