"""Watches releases, and reads from their Git servers what the operator asks for in ``status.sourceRequest``.

The answer, the "reading", goes into ``status.source``. Each application has its own task, so none delays another.
"""

import asyncio
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial
from typing import Any, Final

import structlog
from pydantic import ValidationError

from lockflight.api.common import API_VERSION
from lockflight.api.git_servers import find_git_server
from lockflight.api.kinds import Kind
from lockflight.api.release import Release
from lockflight.api.reviews import MAX_PROBLEM, GapCause, SourceReading, SourceRequest
from lockflight.connector.git_logins import GitLogins
from lockflight.connector.source_reading import Save, read_source
from lockflight.policy.supply_chain.reviews.chain import is_answered
from lockflight.ports.errors import ConflictError, GoneError, NotLeaderError, PortError
from lockflight.ports.git_servers import GitServer, RateLimitError
from lockflight.ports.kubernetes import Hub
from lockflight.ports.operator import Clock

log = structlog.get_logger()

FIRST_PAUSE: Final = timedelta(seconds=5)
MAX_PAUSE: Final = timedelta(minutes=2)
"""Between two attempts for a release that is less than a day old, such as while its tag is missing."""
MAX_PAUSE_WHEN_OLD: Final = timedelta(minutes=15)
PATIENCE: Final = timedelta(minutes=15)
"""After that, a question that a working server keeps failing to answer becomes an exception that can be waived."""
_TICK: Final = timedelta(seconds=1)
_ATTEMPTS: Final = 8

Application = tuple[str, str]
"""Stack and name."""


@dataclass(slots=True)
class _Watched:
    """What the connector keeps of a release."""

    uid: str
    created_at: datetime
    request: SourceRequest | None
    reading: SourceReading | None
    retry_at: datetime | None = None
    pause: timedelta = FIRST_PAUSE
    failing_since: datetime | None = None


class Sources:
    """Receives the watch of releases, and reads what they ask for."""

    def __init__(self, hub: Hub, logins: GitLogins[GitServer], clock: Clock, fence: Callable[[], None]) -> None:
        """``fence`` raises NotLeaderError unless this process may write."""
        self.logins = logins
        self._hub, self._clock, self._fence = hub, clock, fence
        self._releases: dict[Application, dict[str, _Watched]] = defaultdict(dict)
        self._applications: dict[tuple[str, str], Application] = {}
        """By the namespace and name of a release."""
        self._look_at: dict[Application, datetime] = {}
        self._limits: dict[str, RateLimitError] = {}
        """By host."""

    # Watches

    def put(self, kind: Kind, manifest: Mapping[str, Any]) -> None:
        """The release exists, with this content."""
        meta, status = manifest["metadata"], manifest.get("status") or {}
        if "sourceRequest" in status or "source" in status:
            with suppress(ValidationError):
                self._remember(Release.model_validate({"apiVersion": API_VERSION, "kind": kind.name, **manifest}))
                return
        self.remove(kind, meta["namespace"], meta["name"])

    def remove(self, kind: Kind, namespace: str, name: str) -> None:
        """The release was deleted. Others may have relied on its commits."""
        del kind
        self._forget(namespace, name)

    def keep_only(self, kind: Kind, namespace: str | None, names: Collection[tuple[str, str]]) -> None:
        """Only these releases exist."""
        del kind, namespace
        for each in self._applications.keys() - set(names):
            self._forget(*each)

    def _forget(self, namespace: str, name: str) -> None:
        if application := self._applications.pop((namespace, name), None):
            del self._releases[application][name]
            self._look_at[application] = self._clock.now()

    def _remember(self, release: Release) -> None:
        meta, status = release.metadata, release.status
        application = meta.namespace, release.spec.application
        known = self._releases[application].get(meta.name)
        if known is None or known.uid != meta.uid:
            self._forget(meta.namespace, meta.name)
            known = _Watched(
                meta.uid, meta.creation_timestamp or self._clock.now(), status.source_request, status.source
            )
            self._releases[application][meta.name], self._applications[meta.namespace, meta.name] = known, application
        elif (known.request, known.reading) == (status.source_request, status.source):
            return
        if known.request != status.source_request:
            known.retry_at, known.pause = None, FIRST_PAUSE
        known.request, known.reading = status.source_request, status.source
        self._look_at[application] = self._clock.now()

    # Work

    async def run(self) -> None:
        """Until cancelled. Raises NotLeaderError."""
        working: dict[Application, asyncio.Task[None]] = {}
        try:
            async with asyncio.TaskGroup() as group:
                while True:
                    working = {application: task for application, task in working.items() if not task.done()}
                    for application in set(self.due()) - working.keys():
                        working[application] = group.create_task(self.step(application))
                    await self._clock.sleep(_TICK)
        finally:
            await self.logins.close()

    def due(self) -> list[Application]:
        """The applications that may have something to read now."""
        now = self._clock.now()
        return sorted(application for application, at in self._look_at.items() if at <= now)

    async def step(self, application: Application) -> None:
        """Try once for each release that is due, oldest first, so that later ones find its commits read."""
        self._look_at.pop(application, None)
        releases = self._releases[application]
        for name, watched in sorted(releases.items(), key=lambda each: (each[1].created_at, each[0])):
            if releases.get(name) is not watched or not self._needs_reading(application, watched):
                continue
            if watched.retry_at is None or watched.retry_at <= self._clock.now():
                await self._attempt(application, name, watched)
            if watched.retry_at is not None:
                self._look_at[application] = min(self._look_at.get(application, watched.retry_at), watched.retry_at)

    def _others(self, application: Application, watched: _Watched) -> list[SourceReading]:
        others = sorted(self._releases[application].values(), key=lambda each: each.created_at)
        return [each.reading for each in others if each is not watched and each.reading is not None]

    def _needs_reading(self, application: Application, watched: _Watched) -> bool:
        request, reading = watched.request, watched.reading
        if request is None or (
            reading and (reading.repository, reading.revision) != (request.repository, request.revision)
        ):
            return False
        gaps = {join.since: join.gap for join in reading.joins} if reading else {}
        has_failed = any(gaps.get(since) == GapCause.NOT_COMPARED.value for since in request.since)
        return has_failed or not is_answered(request, reading, self._others(application, watched))

    async def _attempt(self, application: Application, name: str, watched: _Watched) -> None:
        request, save = watched.request, partial(self._save, application[0], name, watched)
        if request is None:
            return
        problem = None
        try:
            # The watch may be behind this process's own writes.
            await self._fresh(application[0], name, watched)
            await save(read := await self._read(request, watched, self._others(application, watched), save))
            problem = read.problem
        except NotLeaderError:
            raise
        except PortError as error:
            problem = str(error)
        except Exception as error:
            log.exception("reading the source failed", stack=application[0], release=name)
            problem = f"internal error ({type(error).__name__}): report it with the connector's log"
        watched.failing_since = None if problem is None else watched.failing_since or self._clock.now()
        if problem is not None:
            log.warning("the source cannot be read; trying again", stack=application[0], release=name, problem=problem)
            with suppress(PortError):
                reading = (await self._fresh(application[0], name, watched)).status.source
                reading = reading or SourceReading(repository=request.repository, revision=request.revision)
                await save(reading.with_fields(problem=problem[:MAX_PROBLEM]))
        self._pause(watched, is_done=not self._needs_reading(application, watched))

    async def _read(
        self, request: SourceRequest, watched: _Watched, others: list[SourceReading], save: Save
    ) -> SourceReading:
        entry = self.logins.entry(request.repository)
        if (limit := self._limits.get(entry.host)) and self._clock.now() < limit.until:
            raise PortError(str(limit))
        server = await self.logins.server(entry, entry.secret_name)
        gives_up = watched.failing_since is not None and self._clock.now() - watched.failing_since >= PATIENCE
        try:
            return await read_source(server, request, watched.reading, others, save, gives_up=gives_up)
        except RateLimitError as error:
            self._limits[entry.host] = error
            raise

    def _pause(self, watched: _Watched, *, is_done: bool) -> None:
        now = self._clock.now()
        longest = MAX_PAUSE if now - watched.created_at < timedelta(days=1) else MAX_PAUSE_WHEN_OLD
        watched.retry_at = None if is_done else now + watched.pause
        watched.pause = FIRST_PAUSE if is_done else min(2 * watched.pause, longest)

    async def _fresh(self, stack: str, name: str, watched: _Watched) -> Release:
        """The release as it is now. Raises GoneError if it was deleted, or created again."""
        release = await self._hub.get("Release", stack, name)
        if not isinstance(release, Release) or release.metadata.uid != watched.uid:
            msg = f"release {name} was deleted"
            raise GoneError(msg)
        watched.reading = release.status.source
        return release

    async def _save(self, stack: str, name: str, watched: _Watched, reading: SourceReading) -> None:
        """Write the reading to the release's status. Raises PortError."""
        for remaining in reversed(range(_ATTEMPTS)):
            release = await self._fresh(stack, name, watched)
            if release.status.source == reading:
                return
            self._fence()
            status = {"source": {"problem": None, **reading.dump()}}
            try:
                await self._hub.patch_status(
                    "Release", stack, name, status, resource_version=release.metadata.resource_version
                )
            except ConflictError:
                if not remaining:
                    raise
            else:
                watched.reading = reading
                return

    def failing(self) -> Mapping[str, int]:
        """How many releases cannot be read now, by the host in ``gitServers``. Other hosts count as ``unknown``."""
        counts = Counter(dict.fromkeys((entry.host for entry in self.logins.entries), 0))
        for releases in self._releases.values():
            for each in releases.values():
                if each.request and each.retry_at and each.reading and each.reading.problem:
                    entry = find_git_server(self.logins.entries, each.request.repository)
                    counts[entry.host if entry else "unknown"] += 1
        return counts
