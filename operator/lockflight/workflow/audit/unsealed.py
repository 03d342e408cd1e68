"""Finds the audit records that an ended promotion or change still lacks, for example after a crash.

That is hard if its other records have moved to the archive, where a search takes a request for each record. So each
Archived record lists the late decisions, those that people may have made after an object ended, which are recorded
already. Without that list, as after an upgrade or a restore, nothing is added, and ``audit verify --archive`` reports
what is missing.
"""

from collections.abc import Iterable

from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.promotion import Promotion
from lockflight.policy.audit.chain import identity
from lockflight.policy.audit.due_entries import expected_change_entries, expected_promotion_entries, late_decisions
from lockflight.policy.audit.retention.descriptions import state_of
from lockflight.policy.releases.groups import ended_at
from lockflight.workflow.runtime.deps import Deps

EntryKey = tuple[AuditAction, str]
"""Action and key, which tell the entries about one object apart."""


async def unsealed_entries(deps: Deps, obj: Promotion | ChangeRequest) -> list[EntryKey]:
    """The entries that an ended object is known to lack. Raises PortError."""
    stack, uid = obj.metadata.namespace, obj.metadata.uid
    if ended_at(obj) is None or await deps.audit.began(stack) is None:
        return []
    due: Iterable[EntryKey] | None = await entries_after_archived_end(deps, obj)
    if due is None:
        due = _entries_of_change(obj) if isinstance(obj, ChangeRequest) else expected_promotion_entries(obj)
    return [(action, key) for action, key in due if not await deps.audit.sealed(stack, uid, action, key)]


def _entries_of_change(change: ChangeRequest) -> list[EntryKey]:
    return [(AuditAction.DESCRIBED, state_of(change)), *expected_change_entries(change)]


async def entries_after_archived_end(deps: Deps, obj: Promotion | ChangeRequest) -> list[EntryKey] | None:
    """Return what may still be recorded about an object that ended before the cluster's oldest record.

    Anything else could repeat a record in the archive. Returns None if the object ended later. Raises PortError.
    """
    meta = obj.metadata
    oldest_record_at, ended = await deps.audit.began(meta.namespace), ended_at(obj)
    if oldest_record_at is None or ended is None or ended >= oldest_record_at:
        return None
    link = await deps.audit.link(meta.namespace)
    return list(late_decisions(obj)) if link is not None and link.knows_late_decisions(meta.creation_timestamp) else []


async def recorded_late_decisions(deps: Deps, stack: str) -> dict[str, set[bytes]]:
    """By UID of an ended object: the identities of its late decisions, unless they are known to lack a record.

    For an expired change, those of all its entries, because it continues after an edit. Raises PortError.
    """
    recorded: dict[str, set[bytes]] = {}
    objects: list[Promotion | ChangeRequest] = [*deps.store.list(Promotion, stack)]
    objects += deps.store.list(ChangeRequest, stack)
    for obj in (each for each in objects if ended_at(each) is not None):
        entries = set(late_decisions(obj))
        if isinstance(obj, ChangeRequest) and obj.status.phase is ChangePhase.EXPIRED:
            entries.update(_entries_of_change(obj))
        if entries:
            entries.difference_update(await unsealed_entries(deps, obj))
            recorded[obj.metadata.uid] = {identity(obj.metadata.uid, action, key) for action, key in entries}
    return recorded
