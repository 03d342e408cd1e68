"""Caches with a limit in bytes, which drop what was used least recently."""

import gc
import pickle
import sys
import zlib
from collections import OrderedDict
from collections.abc import Callable, Iterator, MutableMapping
from enum import Enum
from types import FunctionType, ModuleType
from typing import Any, Final, cast

_SHARED: Final = (type, ModuleType, FunctionType, Enum)
_ENTRY_BYTES: Final = 256
"""About what a key and its place in the cache take."""


def size_of(value: object) -> int:
    """The bytes of ``value`` and of all data that it refers to. What it shares with other values counts, too."""
    seen: set[int] = set()
    size, pending = 0, [value]
    while pending:
        found = {id(item): item for item in pending if id(item) not in seen and not isinstance(item, _SHARED)}
        seen.update(found)
        size += sum(map(sys.getsizeof, found.values()))
        pending = gc.get_referents(*found.values())
        # The garbage collector does not report keys that are text.
        pending += [key for item in found.values() if isinstance(item, dict) for key in item]
    return size


class SizedCache[K, V](MutableMapping[K, V]):
    """A mapping whose values together take at most ``max_bytes``. A value that is larger by itself is not kept."""

    def __init__(self, max_bytes: int, *, size: Callable[[V], int] = size_of, max_entries: int = sys.maxsize) -> None:
        self._max_bytes = max_bytes
        self._max_entries = max_entries
        self._size = size
        self._entries: OrderedDict[K, tuple[V, int]] = OrderedDict()
        self._used = 0

    def __getitem__(self, key: K) -> V:
        self._entries.move_to_end(key)
        return self._entries[key][0]

    def __setitem__(self, key: K, value: V) -> None:
        previous = self._entries.pop(key, None)
        if previous is not None:
            self._used -= previous[1]
        size = previous[1] if previous is not None and previous[0] is value else self._size(value) + _ENTRY_BYTES
        if size > self._max_bytes:
            return
        self._entries[key] = value, size
        self._used += size
        while self._used > self._max_bytes or len(self._entries) > self._max_entries:
            del self[next(iter(self._entries))]

    def __delitem__(self, key: K) -> None:
        self._used -= self._entries.pop(key)[1]

    def __iter__(self) -> Iterator[K]:
        # A copy, because reading a value changes the order.
        return iter(tuple(self._entries))

    def __len__(self) -> int:
        return len(self._entries)


class Packed[V]:
    """A compressed copy of a value. The objects of a chart take about a twentieth of the memory in this form."""

    __slots__ = ("_data", "unpacked_bytes")

    def __init__(self, value: V) -> None:
        data = pickle.dumps(value, pickle.HIGHEST_PROTOCOL)
        self.unpacked_bytes = len(data)
        self._data = zlib.compress(data, level=1)

    def unpack(self) -> V:
        """A new copy of the value."""
        return cast("V", pickle.loads(zlib.decompress(self._data)))  # noqa: S301  it never left this process

    def __len__(self) -> int:
        return len(self._data)


class PackedCache[K, V](MutableMapping[K, V]):
    """Like ``SizedCache``, but keeps its values compressed. Each read returns a new copy."""

    def __init__(self, max_bytes: int) -> None:
        self._packed: SizedCache[K, Packed[V]] = SizedCache(max_bytes, size=len)

    def __getitem__(self, key: K) -> V:
        return self._packed[key].unpack()

    def __setitem__(self, key: K, value: V) -> None:
        self._packed[key] = Packed(value)

    def __delitem__(self, key: K) -> None:
        del self._packed[key]

    def __contains__(self, key: Any) -> bool:
        return key in self._packed

    def __iter__(self) -> Iterator[K]:
        return iter(self._packed)

    def __len__(self) -> int:
        return len(self._packed)
