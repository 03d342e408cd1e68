"""Tracks the background searches for signatures in registries, and when each may be repeated.

A signature may be pushed after its image, so a search that finds nothing is repeated with growing pauses.
"""

import asyncio
from collections.abc import Collection, Coroutine
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final, NamedTuple

from lockflight.api.artifacts import Artifact

_FIRST_PAUSE: Final = timedelta(seconds=15)
MAX_PAUSE: Final = timedelta(minutes=5)
_FORGOTTEN_AFTER: Final = timedelta(hours=2)
"""Longer than a waiting promotion goes without a reconciliation."""


class Lookup(NamedTuple):
    """One question to a registry."""

    release_uid: str
    artifact: Artifact
    trust: str | None


@dataclass(frozen=True, slots=True)
class _Attempt:
    ended_at: datetime
    pause: timedelta


class Lookups:
    """The running and the past searches. Each ``asker``, such as a promotion, starts with the shortest pause."""

    def __init__(self) -> None:
        self._running: dict[Lookup, asyncio.Task[None]] = {}
        self._attempts: dict[tuple[Lookup, str], _Attempt] = {}

    def was_tried(self, lookup: Lookup, asker: str) -> bool:
        """Whether an attempt for ``asker`` has ended."""
        return (lookup, asker) in self._attempts

    def is_due(self, lookup: Lookup, asker: str, now: datetime) -> bool:
        """Whether nobody is asking, and the pause is over."""
        last = self._attempts.get((lookup, asker))
        return lookup not in self._running and (last is None or now >= last.ended_at + last.pause)

    def start(self, lookups: Collection[Lookup], work: Coroutine[None, None, None]) -> asyncio.Task[None]:
        """Run ``work`` in the background. Until it ends, the lookups are not due."""
        task = asyncio.create_task(work)
        self._running |= dict.fromkeys(lookups, task)
        task.add_done_callback(lambda _: [self._running.pop(each) for each in lookups])
        return task

    def record(self, lookups: Collection[Lookup], asker: str, now: datetime) -> None:
        """Note that an attempt has ended, and double the pause."""
        self._attempts = {key: each for key, each in self._attempts.items() if now - each.ended_at < _FORGOTTEN_AFTER}
        for lookup in lookups:
            last = self._attempts.get((lookup, asker))
            self._attempts[lookup, asker] = _Attempt(now, min(last.pause * 2, MAX_PAUSE) if last else _FIRST_PAUSE)

    async def close(self) -> None:
        """End all lookups."""
        tasks = set(self._running.values())
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
