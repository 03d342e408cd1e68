"""Holds a long list of objects as pages of compressed JSON, which are parsed on access.

The objects of an old installation would not fit into the operator's memory during a backup or a restore otherwise.
"""

import gzip
import json
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple, Self, overload

from lockflight.api.common import Manifest

_PAGE_BYTES: Final = 512 * 1024
_LEVEL: Final = 4
"""Higher levels take twice the time, and save a tenth."""


class Page(NamedTuple):
    """Objects as lines of JSON in one member of a gzip file."""

    objects: int
    packed: bytes


class Serialized(Sequence[Manifest]):
    """A sequence of objects. Each access returns a new copy, and is cheap in order: the last page stays unpacked."""

    def __init__(self, manifests: Sequence[Manifest] = ()) -> None:
        self._pages: list[Page] = []
        self._starts = [0]
        """The index of the first object of each page, and of the first that is in no page yet."""
        self._rest: list[bytes] = []
        self._rest_bytes = 0
        self._unpacked: tuple[int, list[bytes]] = -1, []
        self.extend(manifests)

    @classmethod
    def of_pages(cls, pages: Iterable[Page]) -> Self:
        """The objects in these pages."""
        objects = cls()
        for page in pages:
            objects._add_page(page)
        return objects

    @property
    def unpacked_size(self) -> int:
        """The bytes of all JSON. Each member of a gzip file ends with its own."""
        return sum(int.from_bytes(page.packed[-4:], "little") for page in self.pages())

    def pages(self) -> Sequence[Page]:
        """All objects, as they are stored."""
        self._close_page()
        return tuple(self._pages)

    def append(self, manifest: Manifest) -> None:
        """Add an object at the end."""
        self._rest.append(compact(manifest))
        self._rest_bytes += len(self._rest[-1])
        if self._rest_bytes >= _PAGE_BYTES:
            self._close_page()

    def extend(self, manifests: Sequence[Manifest]) -> None:
        """Add objects at the end."""
        if isinstance(manifests, Serialized):
            self._close_page()
            for page in manifests.pages():
                self._add_page(page)
        else:
            for manifest in manifests:
                self.append(manifest)

    def __len__(self) -> int:
        return self._starts[-1] + len(self._rest)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Sequence) and list(self) == list(other)

    __hash__ = None  # type: ignore[assignment]

    @overload
    def __getitem__(self, index: int) -> Manifest: ...
    @overload
    def __getitem__(self, index: slice) -> Sequence[Manifest]: ...
    def __getitem__(self, index: int | slice) -> Manifest | Sequence[Manifest]:
        if isinstance(index, slice):
            return [self[each] for each in range(len(self))[index]]
        index = range(len(self))[index]
        number = bisect_right(self._starts, index) - 1
        manifest: Manifest = json.loads(self._lines(number)[index - self._starts[number]])
        return manifest

    def __iter__(self) -> Iterator[Manifest]:
        for number in range(len(self._starts)):
            yield from map(json.loads, self._lines(number))

    def _lines(self, number: int) -> list[bytes]:
        if number == len(self._pages):
            return self._rest
        if self._unpacked[0] != number:
            self._unpacked = number, gzip.decompress(self._pages[number].packed).splitlines()
        return self._unpacked[1]

    def _close_page(self) -> None:
        if self._rest:
            self._add_page(Page(len(self._rest), gzip.compress(b"\n".join([*self._rest, b""]), _LEVEL, mtime=0)))
            self._rest, self._rest_bytes = [], 0

    def _add_page(self, page: Page) -> None:
        self._pages.append(page)
        self._starts.append(self._starts[-1] + page.objects)


def compact(data: Mapping[str, Any]) -> bytes:
    """JSON in one line."""
    return json.dumps(data, separators=(",", ":")).encode()
