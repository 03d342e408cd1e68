"""Defines the port that measures the operator's memory and its archive's volume, to forecast when they run out."""

from collections.abc import Mapping
from typing import Protocol

from lockflight.policy.audit.limits.report import Limit


class Meter(Protocol):
    """Measures the operator's pod, and keeps the measurements for the next one."""

    def peak_memory(self) -> int:
        """The most bytes that this process has had in memory."""
        ...

    async def volume(self) -> Mapping[Limit, tuple[int, int]]:
        """What is used and what is free on the archive's volume; empty if there is none, or it cannot be read."""
        ...

    async def load(self) -> str:
        """What was last saved, by any process; empty if nothing was. Raises PortError."""
        ...

    async def save(self, text: str) -> None:
        """Keep the measurements for the next process. Raises PortError."""
        ...
