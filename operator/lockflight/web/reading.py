"""Reads the objects for the pages with the credentials of whoever runs them, and keeps them up to date.

Only a few objects are read before the first page. The many releases, promotions, and changes follow while it is open.
Somebody without rights for the whole cluster needs a watch for each kind in each stack. So watches have their own
connections, and take turns beyond a limit: 200 stacks would otherwise need 1,600 connections.
"""

import asyncio
import gc
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from typing import Final

import structlog

from lockflight.adapters.api_client import KubeClient
from lockflight.adapters.feed import Limits, follow, list_into
from lockflight.adapters.open_files import raise_open_file_limit
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.kinds import BY_NAME, Kind
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.ports.errors import PortError, RefusedError
from lockflight.web.objects import WATCHED, Objects
from lockflight.web.person import Right, Rights

log = structlog.get_logger()

_MANY: Final = (ChangeRequest, Promotion, Release)
"""Kinds of which there may be tens of thousands."""
_ASK_AGAIN: Final = 60.0
"""Seconds between questions whether a lost right is back."""
_TRY_AGAIN: Final = 5.0
_HEAD_START: Final = 2.0
"""Seconds for which the many objects wait for the first page, which a browser asks for at once."""

_MAX_START_SECONDS: Final = 60.0
"""Seconds after which garbage is collected again, even if not everything was read."""

_MAX_REQUESTS: Final = 24
"""At the same time. The client's other connections stay free for the pages."""
_MAX_WATCHES: Final = 400
"""Each takes a connection, and a quarter of a MiB."""
_OTHER_FILES: Final = 160
"""Open files that are kept free for requests, browsers, and the program itself."""
_TURN_SECONDS: Final = 10
"""How long a watch lasts if there are more than can be open at the same time."""

Versions = Mapping[str | None, str]
"""By namespace, or for None in all namespaces: the version from which to watch."""


class Reading:
    """Fills a store with everything that the credentials permit: in all namespaces, else in ``namespaces``."""

    def __init__(
        self,
        client: KubeClient,
        objects: Objects,
        namespaces: Iterable[str],
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
    ) -> None:
        self._client, self._objects, self._sleep = client, objects, sleep
        self._namespaces = tuple(dict.fromkeys(namespaces))
        self._versions: dict[str, Versions] = {}
        self.rights: set[Right] = set()
        """The rights to list in single namespaces that were used at the start, and not refused since."""
        self._requests = asyncio.Semaphore(_MAX_REQUESTS)
        self._in_cluster = self._in_namespace = Limits(self._requests)
        places = max(raise_open_file_limit(_MAX_WATCHES + _OTHER_FILES) - _OTHER_FILES, len(WATCHED))
        if len(self._namespaces) * len(WATCHED) > places:
            self._in_namespace = Limits(self._requests, asyncio.Semaphore(places), _TURN_SECONDS)

    async def begin(self) -> bool:
        """Read what the first page shows at least. Returns False if nothing of it may be read. Raises PortError."""
        self._objects.expect(model.__name__ for model in WATCHED)
        few = [BY_NAME[model.__name__] for model in WATCHED if model not in _MANY]
        with _without_garbage_collection():
            return any(await asyncio.gather(*map(self._list, few)))

    async def run(self) -> None:
        """Read the rest, then follow all changes, until canceled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._pause_garbage_collection())
            for model in WATCHED:
                group.create_task(self._keep_up(BY_NAME[model.__name__]))

    async def _pause_garbage_collection(self) -> None:
        with _without_garbage_collection():
            await self._objects.wait_until_complete(_MAX_START_SECONDS)

    async def _list(self, kind: Kind) -> Versions:
        """List a kind, and return the resource version to watch from, by readable namespace. Raises PortError."""
        versions: dict[str | None, str] = {}
        remaining = iter(self._namespaces)

        async def list_remaining() -> None:
            for namespace in remaining:
                try:
                    versions[namespace] = await list_into(
                        self._client, kind, namespace, self._objects, self._in_namespace
                    )
                    self.rights.add(Right("list", kind.plural, namespace))
                except RefusedError as error:
                    log.info("not shown", kind=kind.name, namespace=namespace, problem=str(error))

        try:
            versions[None] = await list_into(self._client, kind, None, self._objects, self._in_cluster)
        except RefusedError:
            lists = [asyncio.create_task(list_remaining()) for _ in range(_MAX_REQUESTS)]
            try:
                await asyncio.gather(*lists)
            finally:
                for task in lists:
                    task.cancel()
        self._versions[kind.name] = versions
        self._objects.complete(kind.name)
        return versions

    async def _keep_up(self, kind: Kind) -> None:
        versions = self._versions.get(kind.name)
        if versions is None:
            with suppress(TimeoutError):
                async with asyncio.timeout(_HEAD_START):
                    await self._objects.first_page.wait()
        while versions is None:
            try:
                versions = await self._list(kind)
            except PortError as error:
                log.warning("list failed", kind=kind.name, problem=str(error))
                await self._sleep(_TRY_AGAIN)
        if self._in_namespace.watches is not None:
            # Hundreds of new connections would delay the first page.
            await self._objects.wait_until_complete(_MAX_START_SECONDS)
        # Without any right, this says which one is missing, and waits for it.
        start_versions = versions or {None: ""}
        await asyncio.gather(*(self._follow(kind, namespace, version) for namespace, version in start_versions.items()))

    async def _follow(self, kind: Kind, namespace: str | None, version: str = "") -> None:
        """Follow a kind until canceled. What may not be read anymore disappears until the right is back."""
        limits = self._in_cluster if namespace is None else self._in_namespace
        while True:
            try:
                version = version or await list_into(self._client, kind, namespace, self._objects, limits)
                self._objects.missing.pop((kind.name, namespace), None)
                await follow(self._client, kind, namespace, self._objects, version, limits)
            except RefusedError as error:
                log.warning("not shown anymore", kind=kind.name, namespace=namespace, problem=str(error))
                self.rights.discard(Right("list", kind.plural, namespace or ""))
                self._objects.lose(kind, namespace)
                await self._wait_for_right(kind, namespace)
            except PortError as error:
                log.warning("list failed", kind=kind.name, namespace=namespace, problem=str(error))
                await self._sleep(_TRY_AGAIN)
            version = ""

    async def _wait_for_right(self, kind: Kind, namespace: str | None) -> None:
        """Wait until the kind may be read again. Meanwhile, show what may be read in single namespaces."""
        namespaces = self._namespaces if namespace is None else ()
        tasks = [asyncio.create_task(self._follow(kind, each_namespace)) for each_namespace in namespaces]
        try:
            await self._sleep(_ASK_AGAIN)
            while not await self._may_read(kind, namespace):
                await self._sleep(_ASK_AGAIN)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
            for each_namespace in namespaces:
                self._objects.missing.pop((kind.name, each_namespace), None)

    async def _may_read(self, kind: Kind, namespace: str | None) -> bool:
        """Whether the kind may be listed and watched. It asks, since refused requests can set off an alarm."""
        account = Rights(self._client, lambda: datetime.now(UTC))
        rights = [Right(verb, kind.plural, namespace or "") for verb in ("list", "watch")]
        try:
            async with self._requests:
                return len(await account.may_each(rights)) == len(rights)
        except PortError:
            return False


@contextmanager
def _without_garbage_collection() -> Iterator[None]:
    """Pause garbage collection, which halves the time that it takes to read many objects."""
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()
