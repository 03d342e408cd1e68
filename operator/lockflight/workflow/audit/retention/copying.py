"""Copies each change to the archive when it ends, so that auditors can read it after its deletion (ADR 0398).

The copy has what the audit records have no room for: the release, the promotions, and all changed fields. The archive
itself says which copies exist, so nothing is written to the cluster, and a restart repeats no copy.
"""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Final

import structlog

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.policy.audit.retention.archived import ArchivedObjects, archived_file
from lockflight.policy.audit.retention.copies import (
    copies_among,
    copies_folder,
    copy_name,
    deployment_records_of,
    needs_copy,
    state_of_copy,
)
from lockflight.policy.releases.groups import ended_at
from lockflight.ports.audit import DocumentArchive
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index, key_of
from lockflight.workflow.runtime.status import read_same

log = structlog.get_logger()

_INTERVAL: Final = timedelta(seconds=2)
_START: Final = timedelta(minutes=1)
"""For this long after the operator's start, only changes that were modified since then are looked at."""
_RETRY: Final = timedelta(minutes=1)
_PER_ROUND: Final = 20
_COPY_SECONDS: Final = 60.0


@dataclass(slots=True)
class ChangeCopier:
    """Copies the changes in the store that the archive lacks. An error with one change does not stop the others."""

    deps: Deps
    documents: DocumentArchive
    _versions: dict[str, tuple[str | None, str | None]] = field(default_factory=dict)
    """By UID of a change: its resource version and that of its release, when they were last looked at."""
    _copied: dict[str, str] = field(default_factory=dict)
    """By UID: the state of its last copy."""
    _due: dict[str, ArchivedObjects] = field(default_factory=dict)
    """The objects to copy, by UID of the change. They are copied even if they are deleted while the archive fails."""
    _failed: dict[str, tuple[datetime, str]] = field(default_factory=dict)
    """By UID: when to try again, and the stack."""
    _stacks: set[str] = field(default_factory=set)

    async def keep_copying(self) -> None:
        """Find and copy the changes that are due, every few seconds, forever."""
        clock = self.deps.clock
        self._versions = {each.metadata.uid: self._version(each) for each in self.deps.store.list(ChangeRequest)}
        for _ in range(_START // _INTERVAL):
            await clock.sleep(_INTERVAL)
            await self.round()
        self._versions.clear()
        async with asyncio.TaskGroup() as tasks:
            # Separately, because changes also end and are deleted while the archive does not answer.
            tasks.create_task(self._keep_looking())
            while True:
                await clock.sleep(_INTERVAL)
                await self._copy_some()

    async def round(self) -> bool:
        """Find what is due, and copy some of it. Returns whether more is due already."""
        await self._look()
        return await self._copy_some()

    async def _keep_looking(self) -> None:
        while True:
            await self._look()
            await self.deps.clock.sleep(_INTERVAL)

    async def _look(self) -> None:
        changes = {each.metadata.uid: each for each in self.deps.store.list(ChangeRequest)}
        for uid in {*self._versions, *self._copied, *self._failed} - changes.keys() - self._due.keys():
            for known in (self._versions, self._copied, self._failed):
                known.pop(uid, None)
        for uid, change in changes.items():
            version, before = self._version(change), self._versions.get(uid)
            if version == before or (before is not None and self._is_being_taken_apart(change, before[0])):
                continue
            if uid in self._due or not self._must_wait(uid):
                with self._isolated(change):
                    if needs_copy(change) and state_of_copy(change, self._release(change)) != self._copied.get(uid):
                        self._due[uid] = self._objects(change)
                    self._versions[uid] = version
                await asyncio.sleep(0)

    def _is_being_taken_apart(self, change: ChangeRequest, earlier_version: str | None) -> bool:
        """Whether another copy would only have less than the last, because its release or its stack is deleted."""
        meta, namespace = change.metadata, self.deps.store.namespace(change.metadata.namespace)
        is_terminating = namespace is not None and namespace.terminating
        if meta.resource_version == earlier_version:
            return is_terminating or self._release(change) is None
        return is_terminating and ended_at(change) is None and (meta.uid in self._copied or meta.uid in self._due)

    async def _copy_some(self) -> bool:
        now = self.deps.clock.now()

        def precedence(uid: str) -> tuple[bool, datetime, timedelta]:
            """The latest changes go first. Those that have failed come last, and take turns."""
            retry_at, _ = self._failed.get(uid, (now, ""))
            return uid in self._failed, retry_at, now - (ended_at(self._due[uid].changes[0]) or now)

        ready = sorted((uid for uid in self._due if not self._must_wait(uid)), key=precedence)
        for uid in ready[:_PER_ROUND]:
            objects = self._due[uid]
            with self._isolated(objects.changes[0]):
                async with asyncio.timeout(_COPY_SECONDS):
                    self._copied[uid] = await self._copy(objects)
                self._failed.pop(uid, None)
                if self._due[uid] is objects:
                    del self._due[uid]
        failing = {stack for _, stack in self._failed.values()}
        self._stacks |= failing
        for stack in self._stacks:
            self.deps.metrics.gauge("change_archive_failing", int(stack in failing), stack=stack)
        return len(ready) > _PER_ROUND

    def _must_wait(self, uid: str) -> bool:
        return uid in self._failed and self.deps.clock.now() < self._failed[uid][0]

    @contextmanager
    def _isolated(self, change: ChangeRequest) -> Iterator[None]:
        try:
            yield
        except Exception as error:  # noqa: BLE001
            if change.metadata.uid not in self._failed:
                log.error("could not copy a change to the archive", object=str(key_of(change)), problem=repr(error))
            self._failed[change.metadata.uid] = self.deps.clock.now() + _RETRY, change.metadata.namespace

    def _release(self, change: ChangeRequest) -> Release | None:
        return self.deps.store.get(Release, change.metadata.namespace, change.spec.release)

    def _version(self, change: ChangeRequest) -> tuple[str | None, str | None]:
        release = self._release(change)
        return change.metadata.resource_version, release.metadata.resource_version if release else None

    def _objects(self, change: ChangeRequest) -> ArchivedObjects:
        """Return the change with its release, the promotions of both, and those that replaced what it deployed."""
        store, stack, release = self.deps.store, change.metadata.namespace, self._release(change)
        promotions = [
            *store.by_index(Promotion, Index.PROMOTIONS_OF_RELEASE, stack, change.spec.release),
            *store.by_index(Promotion, Index.PROMOTIONS_UNDER, stack, change.metadata.name),
        ]
        for deployment_record in deployment_records_of(change, release):
            application = release.spec.application if release else ""
            for at in filter(None, (deployment_record.replaced_at, deployment_record.rolled_back_at)):
                there = store.promotions_into(stack, application, deployment_record.name)
                promotions += (each for each in there if _was_running(each, at))
        distinct = tuple({each.metadata.uid: each for each in promotions}.values())
        return ArchivedObjects.model_construct(release=release, promotions=distinct, changes=(change,))

    async def _copy(self, objects: ArchivedObjects) -> str:
        """Write the file unless the archive has it. Returns its state."""
        (change,) = objects.changes
        stack, name, state = change.metadata.namespace, change.metadata.name, state_of_copy(change, objects.release)
        copies = copies_among(await self.documents.archive.names(copies_folder(stack, name)))
        if not copies or copies[-1].state != state:
            promotions = tuple([await self._whole(each) for each in objects.promotions])
            content = archived_file(objects.with_fields(promotions=promotions, changes=(await self._whole(change),)))
            now = self.deps.clock.now()
            await self.documents.keep_pruned(stack, copy_name(name, state, now), content, now)
        return state

    async def _whole[Trimmed: (Promotion, ChangeRequest)](self, obj: Trimmed) -> Trimmed:
        """Read the object again, because the store trims finished ones. If it is gone, return the trimmed one."""
        return await read_same(self.deps, obj) or obj


def _was_running(promotion: Promotion, at: datetime) -> bool:
    execution = promotion.status.execution
    return execution is not None and execution.started_at <= at <= (promotion.status.finished_at or at)
