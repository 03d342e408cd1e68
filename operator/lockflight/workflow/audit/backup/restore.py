"""Restores a backup: checks everything, writes the objects, and only then the audit trail.

Until a stack has its records again, the operator refuses to add one, so nothing can be deployed there.
"""

import asyncio
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final, Self

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditSubject, record_name
from lockflight.api.common import Manifest, shown
from lockflight.policy.audit.archive import last_legal_hold
from lockflight.policy.audit.backup.debts import later_changes
from lockflight.policy.audit.backup.format import SNAPSHOT_PREFIX, Backup, BackupError
from lockflight.policy.audit.backup.objects import ManifestsByKey, ObjectKey, object_key
from lockflight.policy.audit.backup.orders import LATEST, SNAPSHOT, BackupOrder, accepted_by
from lockflight.policy.audit.backup.plan import RestoreNote, RestorePlan, object_name, plan_restore
from lockflight.policy.audit.backup.proof import Trail, TrailDivider, describe
from lockflight.policy.audit.backup.serialized import Serialized
from lockflight.policy.audit.chain import AuditEntry
from lockflight.policy.audit.events import Lost, Owed, Restored
from lockflight.policy.audit.losses import AcceptedGaps, describe_losses, dump_losses, with_loss
from lockflight.ports.audit import Span
from lockflight.ports.errors import GoneError, RefusedError
from lockflight.workflow.audit.backup.lacks import lacking, lost_legal_holds, missing_stacks
from lockflight.workflow.audit.backup.store import BackupStore
from lockflight.workflow.audit.backup.survey import survey_targets
from lockflight.workflow.audit.continuity import each_record
from lockflight.workflow.audit.trail import AuditTrail, record_manifest
from lockflight.workflow.runtime.deps import Deps

_MAX_RECORDED_NOTES: Final = 1000


class AlreadyRestoredError(Exception):
    """The backup, whose name is the message, was completely restored into this cluster before."""


@dataclass(frozen=True, slots=True)
class Restore:
    """A restore that was checked. Every method raises PortError, and ValueError with what is wrong."""

    deps: Deps
    store: BackupStore
    order: BackupOrder
    backup: Backup
    plan: RestorePlan
    existing: Mapping[ObjectKey, Manifest]
    records: Sequence[AuditRecord]
    """The audit records that the cluster lacks."""
    accepted: Mapping[str, AcceptedGaps] = field(default_factory=dict)
    """By stack: the loss that the order accepts."""

    @classmethod
    async def prepare(cls, deps: Deps, store: BackupStore, order: BackupOrder, unfinished: str) -> Self:
        """Check the backup against the archive and the cluster. ``unfinished`` is a partly restored backup."""
        in_cluster = _trail(deps)
        spans = await in_cluster.spans()
        backup = await _backup(store, order, unfinished, spans)
        root = deps.options.root_namespace
        if backup.root != root:
            msg = f"backup {backup.name} is of an operator in namespace {backup.root}: install the operator there"
            raise BackupError(msg)
        if not unfinished and await in_cluster.sealed(root, await _hub_uid(store), AuditAction.RESTORED, backup.name):
            raise AlreadyRestoredError(backup.name)
        if not unfinished and order.backup != SNAPSHOT and (stacks := sorted(spans.keys() & backup.chains.keys())):
            msg = (
                f"this cluster is not empty: it has audit records of {', '.join(stacks)}. If its etcd was restored "
                "from a snapshot, run lockflight restore --snapshot"
            )
            raise BackupError(msg)
        divider, holds, missing = await _read_archive(store, backup, spans)
        accepted = accepted_by(order, divider.gaps(), deps.clock.now())
        trail = divider.trail(accepted)
        if (longer := divider.without_lost_links()).chains != backup.chains:
            backup = longer
            divider, holds, missing = await _read_archive(store, backup, spans)
            trail = divider.trail(accepted)
        existing = await store.objects()
        plan = await _plan(store, backup, trail, holds, existing)
        restore = cls(deps, store, order, backup, plan, ManifestsByKey(existing), missing, accepted)
        plan.production[:0] = restore._notes_on_losses(trail)
        await restore._check_accepted()
        if order.backup == SNAPSHOT and not unfinished and not order.dry_run:
            await store.save(backup)
        return restore

    @property
    def summary(self) -> str:
        """How much is restored."""
        return f"{sum(1 for _ in self.plan.manifests())} objects and {len(self.records)} audit records"

    async def write(self) -> None:
        """Write everything. Can be repeated after an interruption."""
        for manifest in self.plan.manifests():
            await self._write_object(manifest)
        for key in self.plan.removals:
            await self.store.manifests.delete(self.existing[key])
        for record in self.records:
            await self.deps.hub.create(record_manifest(record.spec, self.backup.root))
        trail, hub_uid = _trail(self.deps), await _hub_uid(self.store)
        counts = Counter(manifest["metadata"]["namespace"] for manifest in self.plan.manifests())
        notes = self.plan.all_notes()
        # Every chain gets a record Restored, so that its last list of losses is not an unsigned one from the archive.
        stacks = {self.backup.root, *self.backup.chains, *await trail.spans(), *(n.stack for n in notes)}
        for stack in sorted(stacks):
            entry, chain = self._entry(stack, hub_uid, counts[stack]), self.backup.chains.get(stack)
            # If the last records are lost, the chain continues after the head that the backup names.
            if chain is None or not await trail.resume(stack, chain.head, entry):
                await trail.seal(stack, entry)

    def _losses(self, stack: str) -> tuple[AcceptedGaps, ...]:
        signed = self.backup.chains[stack].losses if stack in self.backup.chains else ()
        return with_loss(signed, self.accepted[stack]) if stack in self.accepted else signed

    def _unknown_record(self, stack: str) -> int:
        """Return the number of the last newly lost record that no Archived record summarizes, or 0."""
        first = self.backup.chains[stack].first if stack in self.backup.chains else 1
        gaps = self.accepted[stack].gaps if stack in self.accepted else ()
        return max((gap.last for gap in gaps if gap.last >= first), default=0)

    def _signed_up_to(self, stack: str) -> int:
        """Return the number of the last record that the backup's signature proves.

        The signature covers the chain's last hash, and through it the earlier records, but not across a gap.
        """
        if (chain := self.backup.chains.get(stack)) is None:
            return 0
        starts = (gap.first for loss in self._losses(stack) for gap in loss.gaps if not gap.files)
        is_interrupted = any(chain.first < start <= chain.head.sequence for start in starts)
        return chain.first - 1 if is_interrupted else chain.head.sequence

    def _notes_on_losses(self, trail: Trail) -> Iterator[RestoreNote]:
        for stack in sorted({*self.backup.chains, *self.accepted}):
            yield from (RestoreNote(stack, text) for text in describe_losses(stack, self._losses(stack)))
            if self._unknown_record(stack):
                yield RestoreNote(
                    stack,
                    f"nobody knows what the lost records of {stack} said, so earlier approvals no longer count: repeat "
                    "the holds, freezes, and changes of rules from that time",
                )
        for spec in (each for each in trail.later if each.action is AuditAction.LOSS_ACCEPTED):
            yield RestoreNote(spec.stack, f"{describe(spec)} does not count, because the backup has not signed it")

    async def _check_accepted(self) -> None:
        """Raise BackupError if the API server would refuse an object."""
        for manifest in self.plan.objects:
            try:
                await self.store.manifests.create(_without_managers(manifest), dry_run=True)
            except RefusedError as error:
                msg = f"{object_name(object_key(manifest))} cannot be restored: {error}"
                raise BackupError(msg) from error
        # These come from files that nobody has signed, which must not be able to prevent a restore.
        # Their stack may have been created and removed since the backup.
        for place, owing in enumerate(self.plan.owing):
            try:
                if owing.manifest is not None:
                    await self.store.manifests.create(_without_managers(owing.manifest), dry_run=True)
            except (GoneError, RefusedError) as error:
                self.plan.owing[place] = replace(owing, manifest=None, problem=str(error))
                self.plan.removals += [owing.key] if owing.key in self.existing else []

    async def _write_object(self, wanted: Manifest) -> None:
        manifests, current = self.store.manifests, self.existing.get(object_key(wanted))
        generation = wanted["metadata"]["generation"]
        if current is not None and _is_unchanged(current, wanted):
            return
        if current is not None and not _can_become(current, wanted):
            # Its generation can only grow, and its creator cannot be changed.
            await manifests.delete(current)
            current = None
        current = current or await manifests.create(_without_managers(wanted))
        if current is None:
            msg = f"{object_name(object_key(wanted))} was created meanwhile: pause what creates it, and restore again"
            raise BackupError(msg)
        # Approvals and audit records name generations. The API server also counts a change of this field.
        for step in range(current["metadata"]["generation"] + 1, generation + 1):
            await manifests.patch(wanted, {"restored": {"step": step}})
        await manifests.patch(wanted, {"status": wanted["status"]}, status=True)
        if managers := wanted["metadata"].get("managedFields"):
            # Otherwise Helm and GitOps tools would conflict with the operator when they change the spec.
            await manifests.patch(wanted, {"metadata": {"managedFields": managers}})

    def _entry(self, stack: str, hub_uid: str, objects: int) -> AuditEntry:
        notes = [note.text for note in self.plan.all_notes() if note.stack == stack]
        # A bulk change is decided in the operator's chain, but counts in the stacks.
        unknown = [record_name(name, n) for name in (stack, self.backup.root) if (n := self._unknown_record(name))]
        owing = (each for each in self.plan.owing if each.key[1] == stack)
        restore = Restored(
            backup=self.backup.name,
            signed_up_to=self._signed_up_to(stack),
            objects=objects,
            notes=shown(notes, _MAX_RECORDED_NOTES),
            owing=tuple(Owed(change=o.key[2], debts=tuple(o.debts), restored=o.manifest is not None) for o in owing),
            lost=Lost.like_each(self.plan.lost.get(stack, ())),
        )
        if unknown:
            restore |= Restored(signed_up_to=restore.signed_up_to, unknown_record=unknown[0])
        facts = restore.dump() | dump_losses(self._losses(stack))
        subject = AuditSubject(kind="Namespace", namespace="", name=stack, uid=hub_uid)
        return AuditEntry(AuditAction.RESTORED, subject, key=self.backup.name, by=self.order.user, facts=facts)


def _trail(deps: Deps) -> AuditTrail:
    """The audit trail as it is in the cluster now."""
    return AuditTrail(deps.hub, deps.clock, deps.options.root_namespace, persons=deps.options.persons)


async def _hub_uid(store: BackupStore) -> str:
    """Return the UID of the operator's namespace, which tells apart clusters that got the same backup."""
    metadata = await store.manifests.namespace(store.deps.options.root_namespace)
    return str((metadata or {})["uid"])


async def _backup(store: BackupStore, order: BackupOrder, unfinished: str, spans: Mapping[str, Span]) -> Backup:
    """Return the backup to restore: the partly restored one, the ordered one, or for a snapshot the current objects."""
    if order.backup == SNAPSHOT and not spans:
        msg = "this cluster has no audit records, so it is not a snapshot of the hub: leave out --snapshot"
        raise BackupError(msg)
    if not unfinished:
        return await (store.collect(spans, snapshot=True) if order.backup == SNAPSHOT else store.load(order.backup))
    if order.backup not in (unfinished, SNAPSHOT if unfinished.startswith(SNAPSHOT_PREFIX) else LATEST):
        msg = f"backup {unfinished} is partly restored: finish that with lockflight restore {unfinished}"
        raise BackupError(msg)
    return await store.load(unfinished)


async def _read_archive(
    store: BackupStore, backup: Backup, spans: Mapping[str, Span]
) -> tuple[TrailDivider, Mapping[str, Sequence[AuditRecord]], Sequence[AuditRecord]]:
    """Return the trail divided at the backup, each stack's record of legal holds, and the records to restore."""
    # In a thread, because the liveness probe needs the event loop.
    divider = await asyncio.to_thread(TrailDivider, backup)
    holds, missing = defaultdict[str, list[AuditRecord]](list), Serialized()
    async for stack, record in each_record(store.deps, store.archive):
        divider.add(stack, record)
        if last_legal_hold([record]).sequence > last_legal_hold(holds[stack]).sequence:
            holds[stack] = [record]
        if record.spec.sequence >= _first_missing(stack, backup, spans):
            missing.append(record.dump())
    return divider, holds, _Records(missing)


@dataclass(frozen=True, slots=True)
class _Records(Sequence[AuditRecord]):
    """Records that are parsed on access."""

    _manifests: Sequence[Manifest]

    def __len__(self) -> int:
        return len(self._manifests)

    def __getitem__(self, index: Any) -> Any:
        found = self._manifests[index]
        return _Records(found) if isinstance(index, slice) else AuditRecord.model_validate(found)


def _first_missing(stack: str, backup: Backup, spans: Mapping[str, Span]) -> int:
    if stack in spans:
        return spans[stack].head.sequence + 1
    return backup.chains[stack].first if stack in backup.chains else 1


async def _plan(
    store: BackupStore,
    backup: Backup,
    trail: Trail,
    holds: Mapping[str, Sequence[AuditRecord]],
    existing: Sequence[Manifest],
) -> RestorePlan:
    """Return the plan of the restore. Raises BackupError with all problems at once, so that one attempt shows all."""
    problems: list[str] = []
    if absent := await missing_stacks(store, backup):
        names = ", ".join(absent)
        problems.append(f"these stacks are missing: {names}. Install the chart lockflight-stack for each, as it was")
    problems += await lost_legal_holds(store.deps, backup, holds)
    survey = await survey_targets(store.deps, backup, absent)
    problems += survey.problems
    survey.notes += await lacking(store, backup, absent)
    for change in later_changes(trail).values():
        if not change.is_closed and (copy := await store.copy_of(change, backup.at)) is not None:
            survey.copies[change.uid] = copy
    try:
        plan = await asyncio.to_thread(plan_restore, backup, trail, existing, survey)
    except BackupError as error:
        problems.append(str(error))
    else:
        if not problems:
            return plan
    raise BackupError("\n".join([*problems, *(note.text for note in survey.notes)]))


def _is_unchanged(current: Manifest, wanted: Manifest) -> bool:
    """Whether an object of a snapshot can stay as it is."""
    return (
        (current["metadata"]["uid"], current["metadata"]["generation"], current["spec"], current.get("status", {}))
        == (wanted["restored"]["uid"], wanted["metadata"]["generation"], wanted["spec"], wanted["status"])
    ) and "untrackedSince" not in wanted["restored"]


def _can_become(current: Manifest, wanted: Manifest) -> bool:
    """Whether an earlier attempt of this restore created the object, so that this attempt can complete it."""
    is_same_origin = current.get("restored", {}) | {"step": 1} == wanted["restored"]
    is_behind = current["metadata"]["generation"] <= wanted["metadata"]["generation"]
    return bool(is_same_origin and is_behind and current["spec"] == wanted["spec"])


def _without_managers(manifest: Manifest) -> Manifest:
    metadata = {key: value for key, value in manifest["metadata"].items() if key not in ("managedFields", "generation")}
    return {**manifest, "metadata": metadata}
