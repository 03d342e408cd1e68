"""Keeps the last results of a slow computation for each stack, for all who would get the same."""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable
from typing import Any, Final, cast

_KEPT: Final = 3
"""Results per stack."""


class StackCache:
    """After a change, all open pages ask at once. The first computes the result, and the others wait for it."""

    def __init__(self) -> None:
        self._results = defaultdict[str, list[tuple[object, Any]]](list)
        self._locks = defaultdict[str, asyncio.Lock](asyncio.Lock)

    async def get[T](self, stack: str, key: object, compute: Callable[[], Awaitable[T]]) -> T:
        """Return the cached result, or compute it.

        ``key`` must hold all that it depends on, including the person's rights.
        """
        async with self._locks[stack]:
            results = self._results[stack]
            known = next((each for each in results if each[0] == key), None) or (key, await compute())
            self._results[stack] = [known, *(each for each in results if each is not known)][:_KEPT]
            return cast("T", known[1])
