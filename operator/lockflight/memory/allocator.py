"""Tunes garbage collection, and returns freed memory to the operating system, which glibc hardly does by itself."""

import asyncio
import ctypes
import gc
from collections.abc import Callable
from pathlib import Path
from resource import getpagesize
from typing import Final

from lockflight.memory import MIB

_M_TRIM_THRESHOLD: Final = -1
_M_MMAP_THRESHOLD: Final = -3
_M_ARENA_MAX: Final = -8
_CHECK_SECONDS: Final = 5.0
_GROWTH_BEFORE_COLLECTING: Final = 32 * MIB


def _glibc() -> ctypes.CDLL | None:
    library = ctypes.CDLL(None)
    return library if hasattr(library, "malloc_trim") and hasattr(library, "mallopt") else None


def configure_allocator() -> None:
    """Tune the garbage collector and glibc's malloc. Call it before any thread is started."""
    # With the default of 700 new objects, parsing a single answer of the API server causes several collections.
    gc.set_threshold(20_000)
    if (glibc := _glibc()) is None:
        return
    # Each thread would get a heap of its own, although only one of them runs Python at a time.
    glibc.mallopt(_M_ARENA_MAX, 1)
    # Otherwise, both grow with the largest block that was ever freed, such as a rendered chart.
    glibc.mallopt(_M_MMAP_THRESHOLD, MIB)
    glibc.mallopt(_M_TRIM_THRESHOLD, 8 * MIB)


def resident_bytes() -> int:
    """The memory that this process uses; 0 if the system does not tell."""
    try:
        return int(Path("/proc/self/statm").read_text().split()[1]) * getpagesize()
    except OSError:
        return 0


class MemoryReturner:
    """Frees memory after the process has grown."""

    def __init__(self, resident: Callable[[], int] = resident_bytes) -> None:
        self._resident = resident
        self._glibc = _glibc()
        self._last = self._collected_at = resident()

    def check(self) -> None:
        """Trim the heap if the size has changed. Collecting cycles is slow, so that needs considerable growth."""
        resident = self._resident()
        collects = resident - self._collected_at >= _GROWTH_BEFORE_COLLECTING
        if collects:
            gc.collect()
        if self._glibc is not None and (collects or abs(resident - self._last) >= MIB):
            self._glibc.malloc_trim(0)
        self._last = self._resident()
        self._collected_at = self._last if collects else min(self._collected_at, self._last)

    async def run(self) -> None:
        """Check every few seconds, forever."""
        while True:
            await asyncio.sleep(_CHECK_SECONDS)
            self.check()
