"""Follows all objects of a kind: lists them, then watches for changes, and lists again when a watch cannot continue.

The pages and the connector use it instead of Kopf, because they must know when a list is complete, and when a watch is
refused.
"""

import asyncio
from collections.abc import Collection, Mapping
from contextlib import nullcontext
from dataclasses import dataclass
from typing import Any, Final, Protocol

import structlog

from lockflight.adapters.api_client import KubeClient, items_of, object_path
from lockflight.api.kinds import Kind
from lockflight.ports.errors import PortError, RefusedError

log = structlog.get_logger()

_PAGE: Final = "100"
"""Several kinds are listed at once, and the process keeps much of the memory that their decoded pages have taken."""
_WATCH: Final = 300
"""Seconds after which the server ends a watch."""
_OVERDUE: Final = 30.0
"""A watch that is silent for so many seconds more than it should last is dead."""
_PAUSES: Final = (1.0, 2.0, 5.0, 10.0, 30.0)


class Receiver(Protocol):
    """Receives all objects and changes."""

    def put(self, kind: Kind, manifest: Mapping[str, Any]) -> None:
        """The object exists, with this content."""

    def remove(self, kind: Kind, namespace: str, name: str) -> None:
        """The object was deleted."""

    def keep_only(self, kind: Kind, namespace: str | None, names: Collection[tuple[str, str]]) -> None:
        """Only these objects exist in the namespace, or in all namespaces for None."""


@dataclass(frozen=True, slots=True)
class Limits:
    """How much all feeds that share this do at the same time."""

    requests: asyncio.Semaphore | None = None
    watches: asyncio.Semaphore | None = None
    watch_seconds: int = _WATCH
    """After this time, a watch gives its place to the next one. It continues later from where it has ended."""


_UNLIMITED: Final = Limits()


async def list_into(
    client: KubeClient, kind: Kind, namespace: str | None, receiver: Receiver, limits: Limits = _UNLIMITED
) -> str:
    """Pass on all objects, page by page, and return the version from which to watch. Raises PortError."""
    names: set[tuple[str, str]] = set()
    version = ""
    async with limits.requests or nullcontext():
        async for page in client.pages(object_path(kind, namespace), {"limit": _PAGE}):
            version = str(page.get("metadata", {}).get("resourceVersion", ""))
            for item in items_of(page):
                names.add((item["metadata"]["namespace"], item["metadata"]["name"]))
                receiver.put(kind, item)
    receiver.keep_only(kind, namespace, names)
    return version


async def follow(
    client: KubeClient, kind: Kind, namespace: str | None, receiver: Receiver, version: str, limits: Limits = _UNLIMITED
) -> None:
    """Pass on all changes since ``version``, until canceled. Raises RefusedError if the user may not watch anymore."""
    failures = 0
    while True:
        try:
            if version:
                async with limits.watches or nullcontext():
                    version = await _watch(client, kind, namespace, receiver, version, limits.watch_seconds)
                failures = 0
            else:
                version = await list_into(client, kind, namespace, receiver, limits)
        except RefusedError:
            raise
        except PortError as error:
            event = "watch interrupted" if version else "list failed"
            log.warning(event, kind=kind.name, namespace=namespace, problem=str(error))
            await asyncio.sleep(_PAUSES[min(failures, len(_PAUSES) - 1)])
            failures += 1
            # The server may have forgotten this version.
            version = version if failures == 1 else ""


async def _watch(
    client: KubeClient, kind: Kind, namespace: str | None, receiver: Receiver, version: str, seconds: int
) -> str:
    """The version from which to continue; empty if the server does not remember it."""
    query = {
        "watch": "true",
        "resourceVersion": version,
        "allowWatchBookmarks": "true",
        "timeoutSeconds": str(seconds),
    }
    async for event in client.events(object_path(kind, namespace), query, silence=seconds + _OVERDUE):
        obj = event.get("object") or {}
        if event.get("type") == "ERROR":
            return ""
        meta = obj.get("metadata", {})
        version = str(meta.get("resourceVersion", version))
        if event.get("type") == "DELETED":
            receiver.remove(kind, meta["namespace"], meta["name"])
        elif event.get("type") in ("ADDED", "MODIFIED"):
            receiver.put(kind, obj)
    return version
