"""The operator's event loop. With uvloop, an upgrade takes about 8 % less processor time than with asyncio's own."""

import socket
from functools import partial
from ipaddress import ip_address
from typing import Any

import uvloop


class EventLoop(uvloop.Loop):
    """Looks up names as asyncio does. uvloop has two threads for that, so two slow names would hold up all others."""

    async def getaddrinfo(self, host: bytes | str | None, port: bytes | str | int | None, **how: int) -> Any:
        """The result of ``socket.getaddrinfo``. uvloop also asks this for each address that it connects to."""
        try:
            ip_address(host if isinstance(host, str) else "")
        except ValueError:
            return await self.run_in_executor(None, partial(socket.getaddrinfo, host, port, **how))
        return await super().getaddrinfo(host, port, **how)
