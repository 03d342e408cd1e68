"""Makes signed backups of the hub's objects, saves them in the archive, and loads them.

They are signed with the key for checkpoints of the audit trail. Without one, the key is derived from the key for
digests of secret values, which a restore needs anyway. A key in the archive would let whoever writes there forge
approvals.
"""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime

from lockflight.api.auditrecord import record_name
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Manifest
from lockflight.api.kinds import AUDIT_RECORD, LIVING
from lockflight.api.unreadable import stack_of_record
from lockflight.policy.audit.archive import (
    RECORDS_FOLDER,
    is_record_path,
    read_record,
    record_path,
    sequence_of,
    stack_folder,
    stack_of_path,
)
from lockflight.policy.audit.backup.debts import LaterChange
from lockflight.policy.audit.backup.format import (
    FOLDER,
    LOCKED_FOR,
    Backup,
    BackupError,
    ChainRange,
    backup_name,
    backup_path,
    latest_backup,
    pack,
    unpack,
)
from lockflight.policy.audit.backup.orders import LATEST
from lockflight.policy.audit.backup.serialized import Serialized
from lockflight.policy.audit.retention.copies import copies_among, copies_folder
from lockflight.ports.audit import Archive, ChainStore, Span, read_pruned
from lockflight.ports.backup import Manifests, SigningKey
from lockflight.ports.errors import TamperedError
from lockflight.workflow.runtime.deps import Deps


@dataclass(frozen=True, slots=True)
class BackupStore:
    """The backups in the archive. Every method raises PortError, and BackupError or another ValueError."""

    deps: Deps
    manifests: Manifests
    archive: Archive
    key: SigningKey
    chart_values: Mapping[str, str] = field(default_factory=dict)
    """The settings of this hub's chart, which a restore compares with those of the new hub."""

    async def objects(self) -> Sequence[Manifest]:
        """All objects in the cluster, except audit records."""
        objects = Serialized()
        for kind in LIVING:
            objects.extend(await self.manifests.list(kind.name))
        return objects

    async def collect(self, spans: Mapping[str, Span], *, snapshot: bool = False) -> Backup:
        """Return a backup of the current objects. ``spans``, each chain's range of records, must be read before."""
        now = self.deps.clock.now()
        chains = {stack: ChainRange(span.first, span.head, span.losses) for stack, span in spans.items()}
        name = backup_name(now, snapshot=snapshot)
        return Backup(name, now, self.deps.options.root_namespace, chains, await self.objects(), self.chart_values)

    async def check_readable(self, trail: ChainStore) -> None:
        """Raise BackupError if the end of a chain is not known: a backup would lack the chain, or its last records."""
        problems = dict(await trail.problems())
        heads = {stack: span.head.sequence for stack, span in (await trail.spans()).items()}
        for key in self.deps.store.unreadable((AUDIT_RECORD.name,), self.deps.options.root_namespace):
            stack = stack_of_record(key.name)
            if key.name > record_name(stack, heads.get(stack, 0)):
                problems.setdefault(stack, f"{key.name} cannot be read")
        if problems:
            causes = "; ".join(f"{stack}: {problem}" for stack, problem in sorted(problems.items()))
            msg = (
                f"the backup would be incomplete, because an audit trail has an unreadable record ({causes}): run "
                "lockflight audit verify, and upgrade the operator if a newer one has written the record"
            )
            raise BackupError(msg)

    async def check_continued(self, trail: ChainStore, last_own: str) -> None:
        """Raise BackupError if the archive has records that this hub lacks: its backup would hide the right ones.

        ``last_own`` is the last backup that this hub made. While that is the latest, not all records are listed.
        """
        if last_own and last_own == latest_backup(await self.archive.names(FOLDER)):
            paths: Sequence[str] = [
                path
                for stack, span in (await trail.spans()).items()
                for path in await self.archive.names(stack_folder(stack), record_path(stack, span.head.sequence))
            ]
        else:
            paths = await self.archive.names(RECORDS_FOLDER)
        ends = {stack_of_path(path): path for path in paths if is_record_path(path)}
        # Read last, because records are added and archived meanwhile.
        heads = {stack: span.head.sequence for stack, span in (await trail.spans()).items()}
        if ahead := sorted(stack for stack, path in ends.items() if sequence_of(path) > heads.get(stack, 0)):
            msg = (
                f"the archive has audit records of {', '.join(ahead)} that this hub lacks, so it gets no backup of "
                "this hub: restore the lost hub (docs/backup.md), continue each trail with lockflight audit restore "
                "STACK, or give this hub an archive of its own"
            )
            raise BackupError(msg)

    async def check_archived(self, backup: Backup) -> None:
        """Raise BackupError if the archive lacks records without which the backup cannot be restored."""
        for stack, chain in backup.chains.items():
            name, path = record_name(stack, chain.head.sequence), record_path(stack, chain.head.sequence)
            content = await self.archive.get(path)
            if content is None:
                msg = f"audit record {name} is not archived yet: see the operator's log, and try again"
                raise BackupError(msg)
            if read_record(path, content).spec.hash != chain.head.hash:
                msg = f"the archive has another audit record {name} than this hub: see whether two hubs share it"
                raise BackupError(msg)

    async def save(self, backup: Backup) -> int:
        """Sign the backup, and put it into the archive. Returns its unpacked size."""
        packed = await asyncio.to_thread(pack, backup, self.key.sign)
        await self.archive.put(backup_path(backup.name), packed, backup.at + LOCKED_FOR)
        return Serialized(backup.objects).unpacked_size

    async def load(self, name: str) -> Backup:
        """The backup with this name, or the latest one, if the operator's key signed it."""
        latest = latest_backup(await self.archive.names(FOLDER))
        name = (latest or name) if name == LATEST else name
        packed = await self.archive.get(backup_path(name))
        if packed is None:
            advice = f"the latest one is {latest}" if latest else "give the operator the archive of the lost hub"
            msg = f"the archive has no backup {backup_path(name)}: {advice}"
            raise BackupError(msg)
        return await asyncio.to_thread(unpack, name, packed, self.key.is_signed)

    async def copy_of(self, change: LaterChange, since: datetime) -> tuple[ChangeRequest, datetime] | None:
        """The last copy of a change that can be read, and when it was made, if that was after ``since``."""
        _, stack, name = change.key
        copies = copies_among(await self.archive.names(copies_folder(stack, name)))
        for copy in (each for each in reversed(copies) if each.made_at >= since):
            # The records are enough to restore its debts.
            with suppress(TamperedError, ValueError):
                objects = await read_pruned(self.archive, stack, copy.name, copy.digest)
                for each in objects.changes if objects else ():
                    if (each.metadata.uid, each.metadata.namespace, each.metadata.name) == (change.uid, stack, name):
                        return each, copy.made_at
        return None
