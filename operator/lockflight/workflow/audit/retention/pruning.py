"""Moves old releases, promotions, and changes to the archive. See ADR 0337.

The order makes each step safe to repeat: write the file and read it back, seal the record Pruned, check again that
nothing needs the release, delete it, and then delete the rest. After a crash, the next round goes on.
"""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from datetime import timedelta
from typing import Final

import structlog

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.release_record import PrunedEntry
from lockflight.api.restored import server_uid
from lockflight.api.standardchange import StandardChange
from lockflight.memory import MIB
from lockflight.memory.caches import SizedCache
from lockflight.policy.audit.retention.archived import ArchivedObjects, archived_file, pruned_record
from lockflight.policy.audit.retention.marks import pruned_until
from lockflight.policy.audit.retention.plan import Leaving, Periods, plan_retention
from lockflight.policy.audit.retention.reasons import Stack
from lockflight.policy.changes.debts import is_open_or_owes
from lockflight.policy.common.digests import content_digest
from lockflight.policy.releases.at_rest import is_moving
from lockflight.policy.releases.builds import built_on
from lockflight.ports.audit import DocumentArchive
from lockflight.ports.errors import ConflictError, PortError, RefusedError
from lockflight.workflow.audit.archive import Archiver
from lockflight.workflow.audit.retention.needs import needs_of
from lockflight.workflow.audit.unsealed import unsealed_entries
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.releases.reconcile import seal_release
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index, key_of
from lockflight.workflow.runtime.status import write_status

log = structlog.get_logger()

PRUNE_INTERVAL: Final = timedelta(hours=1)
_BATCH: Final = 100
"""How many releases one record Pruned names."""
_MAX_PER_STACK: Final = 500
"""How many releases of a stack leave in one round, before the next stack has its turn."""
_MAX_KNOWN_SECRETS_BYTES: Final = 16 * MIB
"""Enough for the digests of 50,000 releases."""
_CATCH_UP_PAUSE: Final = timedelta(seconds=5)
_KINDS: Final = (Release, Promotion, ChangeRequest)


@dataclass(frozen=True, slots=True)
class ReleasePruner:
    """The only code that deletes releases, promotions, and changes. It deletes only what the archive has."""

    deps: Deps
    archive: DocumentArchive
    periods: Periods
    revisions: int = 0
    """How many revisions Helm keeps."""
    archiver: Archiver | None = None
    """Checks the archive before anything leaves."""
    known_secrets: SizedCache[tuple[str, int], bytes] = field(
        default_factory=lambda: SizedCache(_MAX_KNOWN_SECRETS_BYTES)
    )

    async def round(self) -> bool:
        """Prune all stacks. If one fails, the others continue. Returns whether more is due already."""
        has_more = False
        for stack in sorted({each.metadata.namespace for kind in _KINDS for each in self.deps.store.list(kind)}):
            failing = 0
            try:
                has_more |= await self._prune_stack(stack) >= _MAX_PER_STACK
            except (PortError, ValueError) as error:
                failing = 1
                log.error("could not move old releases to the archive", stack=stack, problem=str(error))
            self.deps.metrics.gauge("retention_failing", failing, stack=stack)
            # A stack with nothing to delete makes no request, in which other work could go on.
            await asyncio.sleep(0)
        return has_more

    async def keep_pruning(self) -> None:
        """Prune once per hour, forever, or every few seconds while more is due."""
        while True:
            has_more = await self.round()
            await self.deps.clock.sleep(_CATCH_UP_PAUSE if has_more else PRUNE_INTERVAL)

    async def _prune_stack(self, stack: str) -> int:
        """Archive and delete what is due in the stack. Returns for how many releases something was deleted."""
        count, due = 0, self._due(stack)
        if due and self.archiver is not None:
            await self.archiver.require_whole(stack)
        for first in range(0, len(due), _BATCH):
            if count >= _MAX_PER_STACK or await self._is_held(stack):
                break
            batch = due[first : first + _BATCH]
            archived = [each for leaving in batch if (each := await self._archive(stack, leaving)) is not None]
            if not archived:
                continue
            await self.deps.audit.seal(stack, pruned_record(stack, [entry for _, entry in archived]))
            await self._mark(stack, [leaving for leaving, _ in archived])
            # The archive may have been slow.
            if await self._is_held(stack):
                break
            still_due, open_changes = {_identity(each) for each in self._due(stack)}, self._open_changes(stack)
            for leaving, _ in archived:
                # A change may have come since, which lists the release in a group, or as the candidate it replaces.
                if open_changes != (open_changes := self._open_changes(stack)):
                    still_due = {_identity(each) for each in self._due(stack)}
                count += _identity(leaving) in still_due and await self._delete(stack, leaving)
        if count:
            log.info("old objects were moved to the archive", stack=stack, releases=count)
        return count

    async def _mark(self, stack: str, leaving: Sequence[Leaving]) -> None:
        """Set ``status.pruned`` of environments and remaining releases, for people who may not read the trail."""
        for environment in tuple(self.deps.store.list(Environment, stack)):
            pruned = pruned_until(environment, (each.objects for each in leaving))
            await write_status(self.deps, environment, environment.status.with_fields(pruned=pruned))
        for name in (each.name for each in leaving if each.objects.release is None):
            if (release := self.deps.store.get(Release, stack, name)) is not None:
                await write_status(self.deps, release, release.status.with_fields(pruned=True))

    def _due(self, stack: str) -> Sequence[Leaving]:
        """Return what may leave now. Raises ValueError if an object is unreadable, because it may need any release."""
        deps, store = self.deps, self.deps.store
        kinds = {kind.__name__ for kind in (*_KINDS, Environment)}
        for key in (each for each in store.unreadable_objects if each.namespace == stack and each.kind in kinds):
            msg = f"{key.kind} {key.name} cannot be read, so it is not known what it needs: correct or delete it"
            raise ValueError(msg)
        environments = tuple(store.list(Environment, stack))
        objects = Stack(
            releases={each.metadata.name: each for each in store.list(Release, stack)},
            promotions=tuple(store.list(Promotion, stack)),
            changes=tuple(store.list(ChangeRequest, stack)),
            environments=environments,
            effective={each.metadata.name: effective_environment(deps, each) for each in environments},
            standard_changes=store.list_cached(StandardChange, stack, deps.options.root_namespace),
            revisions=self.revisions,
            known_secrets=self.known_secrets,
        )
        return plan_retention(objects, self.periods, deps.clock.now()).leaving

    def _open_changes(self, stack: str) -> set[tuple[str, int]]:
        changes = self.deps.store.list_cached(ChangeRequest, stack)
        return {(each.metadata.uid, each.metadata.generation) for each in changes if is_open_or_owes(each)}

    async def _is_held(self, stack: str) -> bool:
        legal_hold = (await self.deps.hub.orders(self.deps.options.root_namespace)).legal_hold(stack)
        if legal_hold is not None:
            log.info("old objects are kept because of a legal hold", stack=stack, held=legal_hold)
        return legal_hold is not None

    async def _archive(self, stack: str, leaving: Leaving) -> tuple[Leaving, PrunedEntry] | None:
        """Put the objects into the archive. Returns None if one has changed, or still lacks an audit record."""
        deps, stored = self.deps, leaving.objects
        for each in stored.objects:
            if not isinstance(each, Release) and await unsealed_entries(deps, each):
                return None
        if stored.release is not None:
            await seal_release(deps, stored.release)
        # The store does not keep all of a finished object.
        current = [await deps.hub.get(each.kind, stack, each.metadata.name) for each in stored.objects]
        whole = replace(
            leaving,
            objects=ArchivedObjects(
                release=next((each for each in current if isinstance(each, Release)), None),
                promotions=tuple(each for each in current if isinstance(each, Promotion)),
                changes=tuple(each for each in current if isinstance(each, ChangeRequest)),
            ),
        )
        if _identity(whole) != _identity(leaving):
            return None
        content = archived_file(whole.objects)
        await self.archive.keep_pruned(stack, leaving.name, content, deps.clock.now())
        return leaving, whole.entry(content_digest(content))

    async def _delete(self, stack: str, leaving: Leaving) -> bool:
        """Delete the objects, and return whether all are gone.

        The release goes first, or it might be promoted again.
        """
        if leaving.objects.release is not None and self._has_become_needed(leaving.objects.release, leaving):
            return False
        for obj in leaving.objects.objects:
            meta = obj.metadata
            try:
                await self.deps.hub.remove(
                    obj.kind, stack, meta.name, server_uid(meta), resource_version=meta.resource_version
                )
            except (ConflictError, RefusedError) as error:
                log.warning("could not delete an archived object", object=str(key_of(obj)), problem=str(error))
                return False
        return True

    def _has_become_needed(self, release: Release, leaving: Leaving) -> bool:
        store, stack = self.deps.store, release.metadata.namespace
        naming: tuple[Promotion | ChangeRequest, ...] = (
            *store.by_index(Promotion, Index.PROMOTIONS_OF_RELEASE, stack, leaving.name),
            *store.by_index(ChangeRequest, Index.CHANGES_NAMING, stack, leaving.name),
        )
        # The status of the release, which lists these, may be behind.
        root = self.deps.options.root_namespace
        bulk_changes = store.by_index(ChangeRequest, Index.BULK_CHANGES_FOR, root, f"{stack}/{leaving.name}")
        if any(map(is_open_or_owes, bulk_changes)):
            return True
        is_named_anew = bool(
            {each.metadata.uid for each in naming} - {each.metadata.uid for each in leaving.objects.objects}
        )
        siblings, now = store.siblings(stack, release.spec.application).values(), self.deps.clock.now()
        is_built_on = any(leaving.name in built_on(each) and is_moving(each, (), now) for each in siblings)
        return is_named_anew or is_built_on or leaving.name in needs_of(store, stack, release.spec.application)


def _identity(leaving: Leaving) -> frozenset[tuple[str, str | None]]:
    """Return a value that changes when one of the objects is edited, or another one joins them."""
    return frozenset((each.metadata.uid, each.metadata.resource_version) for each in leaving.objects.objects)
