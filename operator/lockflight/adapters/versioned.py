"""Lists objects, and returns the very same result as last time if none of their resourceVersions has changed.

So callers need not process large lists, such as all RBAC objects, again. The versions are read every time: the result
is as fresh as that of a normal list.
"""

import asyncio
import hashlib
import operator
from collections.abc import Callable, Iterable, Mapping, MutableMapping, Sequence
from typing import Any, Final, TypedDict

from pydantic import TypeAdapter, ValidationError

from lockflight.adapters.api_client import KubeClient, items_of, parse_answer
from lockflight.api.schema import METADATA_LIST
from lockflight.memory import MIB
from lockflight.memory.caches import SizedCache

_MAX_LISTS: Final = 1024
_MAX_BYTES: Final = 64 * MIB
"""For small lists. Both caches hold the same objects."""

Items = tuple[Mapping[str, Any], ...]


class VersionedLists:
    """Remembers the lists that were read last."""

    def __init__(self, client: KubeClient, join: Callable[[Iterable[Mapping[str, Any]]], Items] = tuple) -> None:
        """``join`` creates the result from all objects."""
        self._client = client
        self._join = join
        self._lists: SizedCache[str, Items] = SizedCache(_MAX_BYTES, max_entries=_MAX_LISTS)
        self._joined: SizedCache[tuple[str, ...], Items] = SizedCache(_MAX_BYTES, max_entries=_MAX_LISTS)
        # There are only a few large ones, and callers keep them anyway. Dropping one would mean reading it every time.
        self._large_lists: dict[str, Items] = {}
        self._large_joined: dict[tuple[str, ...], Items] = {}
        self._confirmed: dict[str, tuple[bytes, Items]] = {}
        """By path of a large list: the digest of its metadata when that last had the versions of these objects."""

    async def items(self, kinds: Mapping[str, str], *, large: bool = False) -> Items:
        """All objects of several lists, given as paths with their kinds. Raises PortError.

        The same tuple as before if nothing has changed. ``large``: contents are only transferred if something has.
        """
        lists = await asyncio.gather(*(self._list(path, kind, large=large) for path, kind in kinds.items()))
        joined, paths = self._join(obj for listed in lists for obj in listed), tuple(kinds)
        known: MutableMapping[tuple[str, ...], Items] = self._large_joined if large else self._joined
        previous = known.get(paths)
        if (
            previous is None
            or len(previous) != len(joined)
            or not all(map(operator.is_, previous, joined, strict=True))
        ):
            previous = joined
        known[paths] = previous
        return previous

    async def _list(self, path: str, kind: str, *, large: bool) -> Items:
        known: MutableMapping[str, Items] = self._large_lists if large else self._lists
        previous = known.get(path)
        if previous is not None and large and await self._is_current(path, previous):
            return previous
        items = items_of(await self._client.get(path))
        if previous is None or _versions(items) != _versions(previous):
            previous = tuple(_as_kept(item, kind) for item in items)
        known[path] = previous
        return previous

    async def _is_current(self, path: str, objects: Items) -> bool:
        """Whether the list still has these versions. The same text is not parsed again: it can have many MiB."""
        text = await self._client.get_unparsed(path, accept=METADATA_LIST)
        # The list's own version, which changes with every write to the cluster, comes before its items.
        digest = hashlib.sha256(text.partition(b'"items":')[2] or text).digest()
        confirmed_digest, confirmed = self._confirmed.pop(path, (b"", ()))
        is_same_text = confirmed is objects and confirmed_digest == digest
        if not is_same_text and _versions(items_of(parse_answer(text))) != _versions(objects):
            return False
        self._confirmed[path] = digest, objects
        return True


class _Version(TypedDict):
    name: str
    resourceVersion: str


class _Item(TypedDict):
    metadata: _Version


class _VersionsPage(TypedDict):
    metadata: dict[str, Any]
    items: list[_Item] | None


_VERSIONS_PAGE: Final = TypeAdapter(_VersionsPage)


async def read_versions(client: KubeClient, path: str, query: Mapping[str, str]) -> dict[str, str]:
    """The resourceVersion of each object of a list, by name. Raises PortError."""
    pages = client.pages(path, query, accept=METADATA_LIST, parse=_parse_versions)
    return {
        item["metadata"]["name"]: item["metadata"]["resourceVersion"] async for page in pages for item in items_of(page)
    }


def _parse_versions(text: bytes) -> dict[str, Any]:
    """Parse only the names and versions. Skipping managedFields, most of the text, is five times as fast."""
    try:
        return dict(_VERSIONS_PAGE.validate_json(text))
    except ValidationError:
        # Such as an object that is nested too deep.
        return parse_answer(text)


def _as_kept(item: Mapping[str, Any], kind: str) -> Mapping[str, Any]:
    """With its kind, which items in a list lack, and without managedFields, which take about half of its memory."""
    metadata = {key: value for key, value in item["metadata"].items() if key != "managedFields"}
    return {**item, "kind": kind, "metadata": metadata}


def _versions(items: Sequence[Mapping[str, Any]]) -> frozenset[tuple[str, str]]:
    return frozenset((str(i["metadata"].get("uid", "")), str(i["metadata"]["resourceVersion"])) for i in items)
