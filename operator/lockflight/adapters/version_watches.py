"""Tells the drift check, without a request, whether the objects that it last read are still unchanged.

It watches only their resourceVersions, and supplies no objects, so a broken watch cannot cause a wrong result. With a
cache of objects, a lagging watch could make Lockflight's own deployment look unauthorized. Each namespace is watched as
its deployer, because one watch for all would need the right to read every pod and Secret.
"""

import asyncio
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any, Final, NamedTuple
from urllib.parse import unquote
from zlib import crc32

import structlog
from yarl import URL

from lockflight.adapters.api_client import READ_OBSERVER, DirectAccess, KubeClient, items_of
from lockflight.adapters.http2 import Http2Connection
from lockflight.api.schema import METADATA, read_json
from lockflight.policy.plans.model import deployer_user
from lockflight.ports.errors import PortError
from lockflight.ports.kubernetes import RecordedReads
from lockflight.ports.operator import Clock

log = structlog.get_logger()

_LIFETIME_SECONDS: Final = range(45 * 60, 75 * 60)
"""After a watch has ended, everything is read again. Namespaces get different times, to spread that."""
_MAX_SILENCE: Final = timedelta(seconds=65)
"""The API server sends a bookmark every minute."""
_RETRY_AFTER: Final = timedelta(minutes=10)
"""The least time between two starts of a watch. Connections that fail are tried this often, too."""
_MAX_WATCHES: Final = 20_000
_MAX_OBJECTS: Final = 2_000
"""Of one watch."""
_PATH: Final = re.compile(
    r"(?P<collection>/(?:api|apis/[^/]+)/[^/]+(?:/namespaces/(?P<namespace>[^/]+))?/[^/]+)(?:/(?P<name>[^/]+))?"
)
_SELECTORS: Final = frozenset({"labelSelector", "fieldSelector"})


class _Selection(NamedTuple):
    """The objects that one watch follows."""

    client: KubeClient
    user: str
    collection: str
    selectors: tuple[tuple[str, str], ...]


class _Read(NamedTuple):
    selection: _Selection
    name: int | None
    """None for a list."""
    versions: Mapping[int, int]


def _name_and_version(obj: Mapping[str, Any]) -> tuple[int, int]:
    """Return hashes of the object's name and version, so that a server cannot fill the memory with long ones."""
    metadata = obj["metadata"]
    return hash(metadata["name"]), hash((metadata["uid"], metadata["resourceVersion"]))


@dataclass(slots=True)
class _Watch:
    clock: Clock
    connection: Http2Connection
    started_at: datetime
    ends_at: datetime
    stream: int = 0
    heard_at: datetime | None = None
    versions: dict[int, int] = field(default_factory=dict)
    bookmark: int | None = None

    def on_line(self, line: bytes) -> bool:
        try:
            is_progress = not line or self._apply(read_json(line))
        except KeyError, TypeError, ValueError:
            return False
        if is_progress:
            self.heard_at = self.clock.now()
        return len(self.versions) <= _MAX_OBJECTS

    def _apply(self, event: Mapping[str, Any]) -> bool:
        """Returns whether the server has made progress. One that hears nothing from etcd repeats its bookmark."""
        if event["type"] == "BOOKMARK":
            before, self.bookmark = self.bookmark, hash(event["object"]["metadata"]["resourceVersion"])
            return self.bookmark != before
        # The object of an ERROR has no name, which ends the watch.
        name, version = _name_and_version(event["object"])
        self.versions[name] = version
        if event["type"] == "DELETED":
            del self.versions[name]
        return True

    def is_running(self, now: datetime) -> bool:
        return self.connection.is_open(self.stream) and now < self.ends_at

    def can_be_replaced(self, now: datetime) -> bool:
        is_lost = not self.is_running(now) or self.connection.has_missed_ping
        return is_lost and abs(now - self.started_at) >= _RETRY_AFTER

    def confirms(self, read: _Read, now: datetime) -> bool:
        if not self.is_running(now) or self.heard_at is None or abs(now - self.heard_at) > _MAX_SILENCE:
            return False
        if read.name is None:
            return self.versions == read.versions
        return self.versions.get(read.name) == read.versions.get(read.name)


class VersionWatches:
    """The watches in all clusters. Each has the rights of the deployer whose reads it confirms. Close it after use."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._watches: dict[_Selection, _Watch] = {}
        self._connections: dict[Http2Connection, KubeClient] = {}
        self._connecting: defaultdict[KubeClient, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._unreachable: set[KubeClient] = set()
        self._cleaned_at = clock.now()

    def new_reads(self) -> RecordedReads:
        """An empty record."""
        return _RecordedReads(self, self._clock)

    def close(self) -> None:
        """End all watches."""
        for connection in self._connections:
            connection.close()

    async def watch(self, selection: _Selection) -> _Watch | None:
        """The watch of these objects, which is started if needed; None if there can be none for now."""
        client, now = selection.client, self._clock.now()
        self._clean_up(now)
        if (known := self._watches.get(selection)) is not None:
            if not known.can_be_replaced(now):
                return known
            self._forget(selection)
        if len(self._watches) >= _MAX_WATCHES:
            return None
        try:
            access = await client.direct_access()
            connection = await self._connection(client, access) if access is not None else None
        except (PortError, OSError, ValueError) as error:
            log.info("cannot watch targets, so they are read every minute", user=selection.user, problem=str(error))
            return None
        if access is None or connection is None or not connection.has_room:
            return None
        return self._start(selection, access, connection)

    def _start(self, selection: _Selection, access: DirectAccess, connection: Http2Connection) -> _Watch:
        now, seconds = self._clock.now(), _LIFETIME_SECONDS[crc32(selection.user.encode()) % len(_LIFETIME_SECONDS)]
        # From version 0, the server first sends all that exists, out of its cache.
        query = {"watch": "true", "resourceVersion": "0", "allowWatchBookmarks": "true", "timeoutSeconds": str(seconds)}
        url = URL(access.server.rstrip("/") + selection.collection).with_query(query | dict(selection.selectors))
        watch = self._watches[selection] = _Watch(self._clock, connection, now, now + timedelta(seconds=seconds))
        headers = {**access.headers, "Accept": METADATA, "Impersonate-User": selection.user}
        watch.stream = connection.get(url, headers, watch.on_line)
        return watch

    async def _connection(self, client: KubeClient, access: DirectAccess) -> Http2Connection | None:
        async with self._connecting[client]:
            usable = (each for each, owner in self._connections.items() if owner is client and each.has_room)
            if (connection := next(usable, None)) is not None or client in self._unreachable:
                return connection
            try:
                tls = access.new_tls_context()
                connection = await Http2Connection.connect(URL(access.server), tls, access.server_name, self._clock)
            except OSError:
                self._unreachable.add(client)
                raise
            self._connections[connection] = client
            client.other_connections.add(connection)
            return connection

    def _clean_up(self, now: datetime) -> None:
        if abs(now - self._cleaned_at) < _RETRY_AFTER:
            return
        for selection in [selection for selection, watch in self._watches.items() if watch.can_be_replaced(now)]:
            self._forget(selection)
        self._connections = {each: client for each, client in self._connections.items() if not each.is_closed}
        self._cleaned_at = now
        self._unreachable.clear()
        self._connecting.clear()

    def _forget(self, selection: _Selection) -> None:
        watch = self._watches.pop(selection)
        watch.connection.cancel(watch.stream)


class _RecordedReads(RecordedReads):
    def __init__(self, watches: VersionWatches, clock: Clock) -> None:
        self._watches = watches
        self._clock = clock
        self._reads: list[_Read | None] = []
        """None for one that no watch can confirm."""
        self._watched: list[tuple[_Read, _Watch]] = []

    @contextmanager
    def recording(self) -> Iterator[None]:
        token = READ_OBSERVER.set(lambda *request: self._reads.append(_as_read(*request)))
        try:
            yield
        finally:
            READ_OBSERVER.reset(token)

    async def watch(self) -> None:
        for read in filter(None, self._reads) if all(self._reads) else ():
            if (watch := await self._watches.watch(read.selection)) is None:
                return
            self._watched.append((read, watch))

    async def are_current(self) -> bool:
        if not self._reads or len(self._watched) != len(self._reads):
            return False
        for connection in {watch.connection for _, watch in self._watched}:
            if not await connection.answers():
                return False
        now = self._clock.now()
        return all(watch.confirms(read, now) for read, watch in self._watched)


def _as_read(
    client: KubeClient, user: str, path: str, query: Mapping[str, str], answer: Mapping[str, Any] | None
) -> _Read | None:
    parts = _PATH.fullmatch(path)
    # The user who reads the objects of Argo CD or Flux may not watch them.
    is_by_deployer = user.startswith(deployer_user(""))
    if parts is None or answer is None or not is_by_deployer or not _SELECTORS.issuperset(query):
        return None
    name = unquote(parts["name"] or "")
    if name and user != deployer_user(parts["namespace"] or ""):
        # Outside of its namespace, most objects belong to others.
        query = {"fieldSelector": f"metadata.name={name}"}
    try:
        versions = dict(map(_name_and_version, [answer] if name and answer else items_of(answer)))
    except KeyError, TypeError:
        return None
    selection = _Selection(client, user, parts["collection"], tuple(sorted(query.items())))
    return _Read(selection, hash(name) if name else None, versions)
