"""Runs code that would block the web server in threads, and limits how much of it may run or wait at once."""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from aiohttp import web


class Worker:
    """Some threads, and a limited queue in front of them."""

    def __init__(self, name: str, threads: int, max_waiting: int) -> None:
        # Not the default executor: these threads wait for the event loop, which looks up host names with that one.
        self._name, self._threads = name, ThreadPoolExecutor(threads, name)
        self._free = threads + max_waiting

    async def __call__[R](self, work: Callable[[], R]) -> R:
        """Run ``work`` in one of the threads. Raises HTTPServiceUnavailable if too much is waiting."""
        if self._free == 0:
            raise web.HTTPServiceUnavailable(text=f"There are too many {self._name} right now. Try again in a minute.")
        self._free -= 1
        try:
            return await asyncio.wrap_future(self._threads.submit(work))
        finally:
            self._free += 1


class Workers:
    """Each kind of work has its own threads, so that an auditor never delays a rollback."""

    def __init__(self) -> None:
        self.action = Worker("forms", threads=8, max_waiting=128)
        self.trail = Worker("queries of the audit trail", threads=2, max_waiting=16)
        self.download = Worker("downloads", threads=1, max_waiting=4)
