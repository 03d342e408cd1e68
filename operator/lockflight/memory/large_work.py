"""Limits how many large charts are worked on at the same time. Small ones never wait here.

The size of a chart is only known once it is rendered or read. So workflows mark a piece of work with
``LargeWork.scope``, and the code that is about to turn text into objects calls ``make_room``.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Final

from lockflight.memory import MIB
from lockflight.memory.places import Claim, Places

LARGE_BYTES: Final = MIB // 4
"""Manifests of this size are large."""
MAX_BYTES_AT_ONCE: Final = 6 * MIB
"""How many bytes of manifests are worked on at once. Planning takes 15 times their size, and Helm 30 times."""
MAX_HOLD_SECONDS: Final = 60.0
"""After this time, work no longer counts: it waits for something else, such as pods or a registry."""


def byte_budget() -> Places:
    """Places for the bytes of large manifests. A chart that exceeds them is worked on alone."""
    size = MAX_BYTES_AT_ONCE
    return Places(size, size=size, reserve=size + LARGE_BYTES, max_hold_seconds=MAX_HOLD_SECONDS)


@dataclass(slots=True)
class _Scope:
    work: LargeWork
    namespace: str
    before_waiting: Callable[[], None]
    share: Claim | None = None
    is_open: bool = True


_SCOPE: Final[ContextVar[_Scope | None]] = ContextVar("large work", default=None)
_IS_DEPLOYING: Final = ContextVar("is deploying", default=False)


class LargeWork:
    """The budget for planning and comparing, and the sizes of the charts that were seen."""

    def __init__(self) -> None:
        self.budget = byte_budget()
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
                scope.share.release()


async def make_room(size: int) -> None:
    """Wait until the current scope may turn manifests of ``size`` bytes into objects. Only its first call waits."""
    scope = _SCOPE.get()
    if scope is None or not scope.is_open or size < LARGE_BYTES:
        return
    scope.work.note_size(scope.namespace, size)
    if is_deploying():
        return
    if scope.share is None:
        scope.share = scope.work.budget.request(size)
    if not scope.share.granted.is_set():
        scope.before_waiting()
        await scope.share.wait()


@contextmanager
def deploying() -> Iterator[None]:
    """In this block, ``make_room`` returns at once, because what was just read would be outdated after waiting."""
    token = _IS_DEPLOYING.set(True)
    try:
        yield
    finally:
        _IS_DEPLOYING.reset(token)


def is_deploying() -> bool:
    """Whether the caller is in a block of ``deploying``."""
    return _IS_DEPLOYING.get()
