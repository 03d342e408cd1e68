"""Keeps what is too large for memory in a temporary file, which has no name and goes with its last user."""

import tempfile
import threading
import weakref
from compression import zstd
from typing import Final

from lockflight.memory import MIB

_IN_MEMORY: Final = MIB
_LENGTH_BYTES: Final = 4


class Spool:
    """Compressed pieces of data. A few of them need no file."""

    def __init__(self) -> None:
        self._file = tempfile.SpooledTemporaryFile(_IN_MEMORY)  # noqa: SIM115
        self._lock = threading.Lock()
        self._size = 0
        weakref.finalize(self, self._file.close)

    def put(self, content: bytes) -> int:
        """Store a piece, and return its place. Raises OSError."""
        packed = zstd.compress(content, 1)
        with self._lock:
            place = self._file.seek(self._size)
            self._size += self._file.write(len(packed).to_bytes(_LENGTH_BYTES) + packed)
        return place

    def get(self, place: int) -> bytes:
        """The piece at a place. Raises OSError."""
        with self._lock:
            self._file.seek(place)
            packed = self._file.read(int.from_bytes(self._file.read(_LENGTH_BYTES)))
        return zstd.decompress(packed)
