"""Lets reconciliations that run at the same time share their fresh reads from the API server (ADR 0257).

A "step" is a block of code in which one caller reads, such as the last check before a promotion starts. A caller only
gets the result of a request that began after its step did. So whatever was in the API server when a step began is in
all its answers, exactly as if it had sent every request itself.
"""

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Iterator
from contextlib import contextmanager, nullcontext
from contextvars import Context, ContextVar
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, cast

_PATIENCE_SECONDS: Final = 0.05
"""How long callers wait for a request that began too early for them, before they send the next together."""


@dataclass(slots=True, eq=False)
class _Read:
    task: asyncio.Task[Any]
    waiting: int = 0
    has_begun: bool = False

    @property
    def is_usable(self) -> bool:
        """Whether it has an answer, or may get one. An error is only for those who waited for it."""
        if self.task.done():
            return not self.task.cancelled() and self.task.exception() is None
        return not self.task.cancelling()


@dataclass(slots=True, eq=False)
class _Step:
    reads: dict[Hashable, _Read] = field(default_factory=dict)
    """By key: the latest request that began during the step, whoever sent it."""


_STEP: Final[ContextVar[_Step | None]] = ContextVar("step of fresh reads", default=None)


class SharedReads:
    """Gives each read to all steps that are open when it begins. Nothing is kept once they have ended."""

    def __init__(self) -> None:
        self._steps: set[_Step] = set()
        self._running: dict[Hashable, _Read] = {}

    @contextmanager
    def step(self) -> Iterator[None]:
        """Reads in the block show the state at its beginning, or a later one. It must not write what it reads."""
        step = _Step()
        self._steps.add(step)
        token = _STEP.set(step)
        try:
            yield
        finally:
            _STEP.reset(token)
            self._steps.remove(step)

    def of[**P, T](self, method: Callable[P, Awaitable[T]]) -> Callable[P, Awaitable[T]]:
        """The method of a port, which now shares calls with the same arguments. Do not modify their results.

        Port and arguments say which cluster is asked, and for whom.
        """

        def call(*args: P.args, **kwargs: P.kwargs) -> Awaitable[T]:
            return self.share((method, args, frozenset(kwargs.items())), partial(method, *args, **kwargs))

        return call

    async def share[T](self, key: Hashable, read: Callable[[], Awaitable[T]]) -> T:
        """The result of ``read``, or of another one with the same ``key``. Outside of a step, this is one itself."""
        # A task may outlive the step in which it was started.
        with nullcontext() if _STEP.get() in self._steps else self.step():
            step = cast(_Step, _STEP.get())
            running = None if _has(step, key) else self._running.get(key)
            if running is not None and running.has_begun:
                await asyncio.wait({running.task}, timeout=_PATIENCE_SECONDS)
            elif running is not None:
                step.reads[key] = running
            shared = step.reads[key] if _has(step, key) else self._begin(key, read)
        shared.waiting += 1
        try:
            return cast(T, await asyncio.shield(shared.task))
        finally:
            shared.waiting -= 1
            if not shared.waiting:
                shared.task.cancel()

    def _begin(self, key: Hashable, read: Callable[[], Awaitable[Any]]) -> _Read:
        async def run() -> Any:
            shared.has_begun = True
            return await read()

        def forget(_: object) -> None:
            if self._running.get(key) is shared:
                del self._running[key]

        # It belongs to none of its callers, so it gets none of their context variables.
        shared = self._running[key] = _Read(asyncio.create_task(run(), context=Context()))
        shared.task.add_done_callback(forget)
        for step in self._steps:
            step.reads[key] = shared
        return shared


def _has(step: _Step, key: Hashable) -> bool:
    return key in step.reads and step.reads[key].is_usable
