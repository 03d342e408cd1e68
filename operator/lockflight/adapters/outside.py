"""Provides separate threads for resolving the names of servers that a stack's people choose, such as mail servers.

``asyncio.to_thread`` has only a few threads, in which the charts of all stacks are planned. A server that answers
slowly, or never, must not hold them.
"""

import asyncio
import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any, Final, cast

from aiohttp import ThreadedResolver
from aiohttp.abc import ResolveResult

THREADS: Final = ThreadPoolExecutor(32, thread_name_prefix="outside")


class _Lookups:
    """The part of an event loop that aiohttp uses to resolve names."""

    async def getaddrinfo(self, host: str, port: int, **how: int) -> Any:
        ask = partial(socket.getaddrinfo, host, port, **how)
        return await asyncio.get_running_loop().run_in_executor(THREADS, ask)

    async def getnameinfo(self, address: Any, flags: int) -> Any:
        return await asyncio.get_running_loop().run_in_executor(THREADS, socket.getnameinfo, address, flags)


class Resolver(ThreadedResolver):
    """Resolves names in these threads, and checks the result: a name may lead elsewhere today than yesterday."""

    def __init__(self, check: Callable[[str, str], None]) -> None:
        """``check`` gets the name and each of its addresses, and raises if nothing may be sent there."""
        super().__init__(cast("asyncio.AbstractEventLoop", _Lookups()))
        self._check = check

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_INET
    ) -> list[ResolveResult]:
        """Raises OSError, and whatever the check raises."""
        records = await super().resolve(host, port, family)
        for each in records:
            self._check(host, each["host"].partition("%")[0])
        return records
