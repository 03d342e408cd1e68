"""The audit trail: one hash chain of AuditRecords per stack, in the root namespace.

Helm actions are recorded before they start, everything else as soon as it is in the cluster.

A deployment without a record must not exist, but any other record that is written early could describe a decision that
is then made differently. Object, action, and key identify a record, so writing it again has no effect.

A record's name has its sequence number, so the API server's unique names keep two operators from forking a chain,
without a lock. Records of different stacks are ordered only by their time.
"""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from typing import Any

from lockflight.api.auditrecord import (
    ACTION_LABEL,
    AuditAction,
    AuditRecord,
    AuditRecordSpec,
    AuditSubject,
    is_after_chain,
    record_name,
    subject_label,
)
from lockflight.api.changerequest import ENDED, ChangeRequest
from lockflight.api.common import API_VERSION, STACK_LABEL
from lockflight.api.models import AnyObject, Living
from lockflight.api.notifier import Account
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.audit.archive import (
    ArchiveLink,
    LegalHold,
    is_followed_by_more,
    legal_hold_of,
    link_of,
    lost_record,
    read_record,
    record_path,
)
from lockflight.policy.audit.chain import (
    IMAGE_DIGEST_KIND,
    STATE_ACTIONS,
    AuditEntry,
    Head,
    SealedRule,
    attributed,
    genesis,
    head_of,
    identity,
    is_among,
    next_record,
    with_earliest_time,
)
from lockflight.policy.audit.due_entries import (
    abort_entry,
    change_entries,
    expected_change_entries,
    promotion_entries,
    rule_entries,
)
from lockflight.policy.audit.events import Compared, read
from lockflight.policy.audit.facts import LOST_KEY, describe_unreadable
from lockflight.policy.audit.losses import AcceptedGaps, losses_after
from lockflight.policy.audit.record_comparison import FirstDeployments
from lockflight.policy.audit.release_records import ReleaseRecords
from lockflight.policy.audit.retention.descriptions import description_entry, is_worth_describing, state_of
from lockflight.policy.audit.rule_edits import DELETED_RULE_KEY, RULE_KINDS, key_of_rule, rule_changed, rule_deleted
from lockflight.policy.history.deliveries import DeliveryRecords
from lockflight.policy.releases.lasting_record import RELEASE_DIGEST_KIND, is_rejection, rejection_entry
from lockflight.ports.audit import Archive, Span, TimeLimit, archived_numbers
from lockflight.ports.errors import PortError, UnreachableError
from lockflight.ports.kubernetes import Hub
from lockflight.ports.operator import Clock, Leadership, unwatched_since
from lockflight.workflow.audit.reading import stream_records
from lockflight.workflow.audit.release_record import seal_adverse_events, seal_events_of_promotion
from lockflight.workflow.audit.unsealed import EntryKey, entries_after_archived_end, unsealed_entries
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Key, key_of
from lockflight.workflow.runtime.status import read_same


@dataclass(slots=True)
class _Chain:
    """What is known of one stack's chain. ``link`` is the record that stands for those that are only archived."""

    head: Head
    first: int = 0
    """The number of its first record in the cluster."""
    link: ArchiveLink | None = None
    hold: LegalHold = LegalHold()
    losses: tuple[AcceptedGaps, ...] = ()
    compared_at: datetime | None = None
    compared_up_to: int = 0
    findings: int = 0
    unread: frozenset[str] = frozenset()
    first_deployments: FirstDeployments = field(default_factory=FirstDeployments)
    compared: bool = False
    """Whether the archive was asked for later records."""
    problem: str = ""
    """Why nothing can be added."""
    began: datetime | None = None
    sealed: set[bytes] = field(default_factory=set)
    rules: dict[tuple[str, str, str], SealedRule] = field(default_factory=dict)
    """The last record of each rule object, by kind, namespace and name."""
    releases: ReleaseRecords = field(default_factory=ReleaseRecords)
    is_partly_imported: bool = False
    """Whether ``releases`` lacks what further records Imported are going to say."""
    deliveries: DeliveryRecords = field(default_factory=lambda: DeliveryRecords(only_production=True))
    accounts: dict[str, Account] = field(default_factory=dict)

    def add(self, spec: AuditRecordSpec) -> None:
        """Add a record without checking it; ``lockflight audit verify`` does that."""
        subject = spec.subject
        self.sealed.add(identity(subject.uid, spec.action, spec.key))
        self.began = min(self.began or spec.instant, spec.instant)
        self.first = min(self.first or spec.sequence, spec.sequence)
        if spec.sequence > self.head.sequence:
            self.head, self.losses = head_of(spec), losses_after(spec, self.losses)
        if spec.action in STATE_ACTIONS:
            key = (subject.kind, subject.namespace, subject.name)
            previous = self.rules.get(key)
            if previous is None or previous.sequence < spec.sequence:
                self.rules[key] = SealedRule(*key, uid=subject.uid, key=spec.key, sequence=spec.sequence)
        if spec.action is AuditAction.COMPARED and spec.sequence > self.compared_up_to:
            self._add_comparison(spec)
        if spec.by and spec.groups:
            self.accounts[spec.by] = Account.model_construct(user=spec.by, groups=spec.groups, seen_at=spec.instant)
        self.first_deployments.add(spec)
        self.deliveries.add(spec)
        self.releases.add(spec)
        if spec.action is AuditAction.IMPORTED:
            self.is_partly_imported = is_followed_by_more(spec)
        hold = legal_hold_of(spec)
        if hold is not None and hold.sequence > self.hold.sequence:
            self.hold = hold
        self._join(spec)

    def _add_comparison(self, spec: AuditRecordSpec) -> None:
        """Note the result of a comparison with Helm's storage. An unreadable one counts as a finding."""
        result = found if isinstance(found := read(spec), Compared) else Compared(more_findings=1)
        self.findings = len(result.findings) + result.more_findings + len(result.not_compared)
        self.compared_at, self.unread = spec.instant, frozenset(each.namespace for each in result.not_compared)
        # Records that were written during the comparison are not covered.
        covered = result.up_to.sequence if result.up_to else 0
        self.compared_up_to = spec.sequence if covered == spec.sequence - 1 else covered

    def stand_in(self, kind: str, stack: str, name: str) -> AuditRecord | None:
        """Return a substitute for an unreadable last record, so that rejections still count."""
        rule = self.rules.get((kind, stack, name))
        if kind == RELEASE_DIGEST_KIND and (failed := self.releases.failed_content(name)):
            action, sequence = AuditAction.EVIDENCE_FAILED, failed.sequence
        elif kind == RELEASE_DIGEST_KIND and rule:
            action, sequence = AuditAction.RELEASE_REJECTED, rule.sequence
        elif kind == IMAGE_DIGEST_KIND and rule:
            action, sequence = AuditAction.SCANNED, rule.sequence
        elif kind in RULE_KINDS and rule and rule.key != DELETED_RULE_KEY:
            action, sequence = AuditAction.RULES_CHANGED, rule.sequence
        # A link names no hold that has ended.
        elif kind == Release.__name__ and rule and self.link and rule in self.link.rules:
            action, sequence = AuditAction.PUT_ON_HOLD, rule.sequence
        else:
            return None
        subject = AuditSubject(kind=kind, namespace=stack, name=name, uid=rule.uid if rule else "lost")
        return lost_record(subject, action, sequence, self.began) if self.began else None

    def _join(self, spec: AuditRecordSpec) -> None:
        """If the record is a link, take over what it says about the earlier records, which are only in the archive."""
        try:
            link = link_of(spec)
        except ValueError as error:
            self.problem = str(error)
            return
        if link is None or (self.link is not None and self.link.up_to.sequence > link.up_to.sequence):
            return
        self.link = link
        if link.hold.sequence > self.hold.sequence:
            self.hold = link.hold
        self.sealed |= link.identities
        for rule in link.rules:
            key = (rule.kind, rule.namespace, rule.name)
            previous = self.rules.get(key)
            if previous is None or previous.sequence < rule.sequence:
                self.rules[key] = rule


class AuditTrail:
    """Implements ``ports.Audit`` with AuditRecords in the cluster.

    The name of a record is its position in the chain, so two processes cannot create the same one. Whoever comes
    second reads what the first one wrote and continues from there. A record is only created when all earlier
    ones are known, so nothing is recorded twice. The heads and the identities of all entries are read once and
    kept in memory (about 100 bytes per record).

    Reading years of records takes a while, so each chain can be used as soon as the list has passed it.
    """

    def __init__(
        self,
        hub: Hub,
        clock: Clock,
        root: str,
        archive: Archive | None = None,
        *,
        persons: Persons,
        leadership: Leadership | None = None,
    ) -> None:
        """``root`` is the operator's namespace. ``leadership`` tells of an outage before this process."""
        self._leadership = leadership
        self._archive = archive
        self._limit, self._listing_limit = TimeLimit(), TimeLimit()
        self._persons = persons
        self._hub = hub
        self._clock = clock
        self._root = root
        self.on_read: Callable[[], None] = lambda: None
        """Called when the answer of ``is_being_read`` may have changed."""
        self._chains: dict[str, _Chain] = {}
        self._passed = ""
        """All records before this name have been read."""
        self._is_complete = False
        self._reading, self._progress = asyncio.Lock(), asyncio.Event()
        self._writing: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)

    def is_being_read(self, stack: str) -> bool:
        """Whether any use of this chain would now wait for records to be read."""
        return self._reading.locked() and not self._is_read(stack)

    async def seal(self, stack: str, entry: AuditEntry) -> None:
        """Add ``entry`` to the chain of ``stack`` unless it is there already. Raises PortError."""
        async with self._writing[stack]:
            chain = await self._chain(stack)
            if not entry.is_among(chain.sealed) and not chain.compared:
                await self._compare(stack, chain)
            await self._write(stack, chain, entry)

    async def spans(self) -> Mapping[str, Span]:
        """The records in the cluster, by stack. Raises PortError."""
        await self._read_until(None)
        return {
            stack: Span(
                chain.first,
                chain.head,
                chain.link,
                chain.hold,
                chain.compared_at,
                chain.compared_up_to,
                chain.findings,
                chain.unread,
                chain.first_deployments.any_after(chain.compared_up_to),
                chain.losses,
                chain.accounts,
            )
            for stack, chain in self._chains.items()
            if chain.first and not chain.problem
        }

    async def problems(self) -> Mapping[str, str]:
        """By stack, why its chain cannot be continued, and has no span. Raises PortError."""
        await self._read_until(None)
        return {stack: chain.problem for stack, chain in self._chains.items() if chain.problem}

    async def pruned(self, stack: str, first: int) -> None:
        """Note that the records before number ``first`` were deleted from the cluster. Raises PortError."""
        chain = await self._chain(stack)
        chain.first = first
        chain.releases.problems = {number: each for number, each in chain.releases.problems.items() if number >= first}

    async def resume(self, stack: str, head: Head, entry: AuditEntry) -> bool:
        """Append ``entry`` after a head that is only in the archive. Returns False if the chain is that long already.

        Raises PortError.
        """
        async with self._writing[stack]:
            chain = await self._chain(stack)
            if chain.head.sequence >= head.sequence:
                return False
            before, chain.head = chain.head, head
            try:
                await self._write(stack, chain, entry)
            except PortError:
                # Only this entry may follow that head.
                chain.head = before
                raise
            chain.compared = True
            return True

    async def sealed(self, stack: str, uid: str, action: AuditAction, key: str = "") -> bool:
        """Whether that entry was recorded. Raises PortError."""
        return is_among(uid, action, key, (await self._chain(stack)).sealed)

    async def began(self, stack: str) -> datetime | None:
        """When the oldest record of the stack in the cluster was created. Raises PortError."""
        return (await self._chain(stack)).began

    async def link(self, stack: str) -> ArchiveLink | None:
        """What connects the stack's records in the cluster to those in the archive. Raises PortError."""
        return (await self._chain(stack)).link

    async def rules(self, stack: str | None = None) -> Sequence[SealedRule]:
        """The last record of every rule object in one stack, or in all. Raises PortError."""
        if stack is not None:
            return list((await self._chain(stack)).rules.values())
        await self._read_until(None)
        return [rule for chain in self._chains.values() for rule in chain.rules.values()]

    async def rule(self, kind: str, namespace: str, name: str) -> AuditRecord | None:
        """The last record of a rule object, from the archive if necessary. Raises PortError."""
        chain = await self._chain(namespace)
        failed = chain.releases.failed_content(name) if kind == RELEASE_DIGEST_KIND else None
        sealed = failed or chain.rules.get((kind, namespace, name))
        if sealed is None:
            return None
        record = await self._record(record_name(namespace, sealed.sequence))
        if record is None and self._archive is not None:
            called = record_path(namespace, sealed.sequence)
            try:
                if (content := await self._limit.call(partial(self._archive.get, called))) is not None:
                    return read_record(called, content)
            except (PortError, ValueError) as error:
                # Wait for the archive only if the record may block a release, such as a rejection. For a rule, waiting
                # would let it be edited again before this version is on record.
                if kind in (Release.__name__, RELEASE_DIGEST_KIND, IMAGE_DIGEST_KIND):
                    raise UnreachableError(str(error)) from error
            return chain.stand_in(kind, namespace, name)
        return record

    async def release_records(self, stack: str) -> ReleaseRecords:
        """What the chain says about the stack's releases, from memory. Raises PortError."""
        chain = await self._chain(stack)
        if chain.is_partly_imported:
            msg = f"the audit trail of {stack} is still being continued from the archive: see the operator's log"
            raise UnreachableError(msg)
        return chain.releases

    async def deliveries(self, stack: str) -> DeliveryRecords:
        """What the chain says about the stack's deliveries to production, from memory. Raises PortError."""
        return (await self._chain(stack)).deliveries

    async def _write(self, stack: str, chain: _Chain, entry: AuditEntry) -> None:
        while not entry.is_among(chain.sealed):
            if chain.problem:
                raise UnreachableError(chain.problem)
            now = self._clock.now()
            not_before = unwatched_since(self._leadership, now) if self._leadership else None
            spec = next_record(stack, chain.head, with_earliest_time(attributed(entry, self._persons), not_before), now)
            if await self._hub.create(record_manifest(spec, self._root)) is not None:
                chain.add(spec)
            else:
                chain.add(await self._taken(stack, spec.sequence))

    async def _compare(self, stack: str, chain: _Chain) -> None:
        """Check that the archive has no later records, so that the chain cannot fork. Raises PortError."""
        while self._archive is not None:
            try:
                later_records = await self._archived_after(self._archive, stack, chain.head.sequence)
            except PortError as error:
                if chain.head.sequence:
                    # A conflict is found later, when the next record is archived.
                    return
                msg = f"cannot start an audit trail for {stack}, because the archive may already have one: {error}"
                raise UnreachableError(msg) from error
            if not later_records:
                break
            following_ = await self._record(record_name(stack, chain.head.sequence + 1))
            if following_ is None:
                msg = (
                    f"the archive has records of {stack} up to number {later_records[-1]}, the cluster "
                    f"only up to {chain.head.sequence}: continue from the archive with lockflight audit restore {stack}"
                )
                raise UnreachableError(msg)
            chain.add(following_.spec)
        chain.compared = True

    async def _archived_after(self, archive: Archive, stack: str, sequence: int) -> Sequence[int]:
        """The numbers of later records. A chain that has begun does not wait long for them. Raises PortError.

        Listing a large folder can be slow without any fault. The next record alone then tells whether there are any.
        """
        listing = partial(archived_numbers, archive, stack, sequence)
        if not sequence or await self._limit.call(partial(archive.get, record_path(stack, sequence + 1))) is not None:
            return await listing()
        try:
            return await self._listing_limit.call(listing)
        except PortError:
            return ()

    async def _chain(self, stack: str) -> _Chain:
        await self._read_until(stack)
        if stack not in self._chains:
            self._chains[stack] = _Chain(genesis(stack))
        return self._chains[stack]

    def _is_read(self, stack: str | None) -> bool:
        """Whether the stack's records have all been read; for None, those of all stacks."""
        return self._is_complete or (stack is not None and is_after_chain(self._passed, stack))

    async def _read_until(self, stack: str | None) -> None:
        while not self._is_read(stack):
            if self._reading.locked():
                await self._progress.wait()
                continue
            try:
                async with self._reading:
                    await self._read()
            finally:
                self._tell_progress()

    async def _read(self) -> None:
        """Read all chains that an earlier attempt has not read, in one list of all records.

        A list by label would time out, because an API server that reads from etcd decodes all other records for each
        page. A stored summary would be quicker, but gates would then trust what the chain does not prove.
        """
        unfinished: dict[str, _Chain] = {}
        async for record in stream_records(self._hub, self._root):
            spec, self._passed = record.spec, max(self._passed, record.metadata.name)
            if finished := list(filter(self._is_read, unfinished)):
                self._chains |= {stack: unfinished.pop(stack) for stack in finished}
                self._tell_progress()
            if not self._is_read(spec.stack):
                chain = unfinished.get(spec.stack) or unfinished.setdefault(spec.stack, _Chain(genesis(spec.stack)))
                await self._note_unreadable_before(spec, chain)
                chain.add(spec)
        self._chains |= unfinished
        self._is_complete = True

    def _tell_progress(self) -> None:
        self._progress.set()
        self._progress.clear()
        self.on_read()

    async def _note_unreadable_before(self, spec: AuditRecordSpec, chain: _Chain) -> None:
        """Note the records before ``spec`` that exist, but that the list left out because they are unreadable."""
        for sequence in range(spec.sequence - 1, chain.head.sequence, -1):
            try:
                if await self._hub.get("AuditRecord", self._root, record_name(spec.stack, sequence)) is None:
                    return
            except ValueError:
                problem = describe_unreadable(spec.stack, sequence, "see lockflight audit verify")
                chain.releases.add_unreadable(sequence, spec.instant, problem)

    async def _taken(self, stack: str, sequence: int) -> AuditRecordSpec:
        """The record that another process created at that position."""
        name = record_name(stack, sequence)
        record = await self._record(name)
        if record is None:
            msg = f"audit record {name} was deleted"
            raise UnreachableError(msg)
        return record.spec

    async def _record(self, name: str) -> AuditRecord | None:
        try:
            obj = await self._hub.get("AuditRecord", self._root, name)
        except ValueError as error:
            msg = f"the audit trail cannot continue, because audit record {name} is unreadable: {error}"
            raise UnreachableError(msg) from error
        return obj if isinstance(obj, AuditRecord) else None


def record_manifest(spec: AuditRecordSpec, root: str) -> dict[str, Any]:
    """The object for a record in the operator's namespace."""
    return {
        "apiVersion": API_VERSION,
        "kind": "AuditRecord",
        "metadata": {
            "name": record_name(spec.stack, spec.sequence),
            "namespace": root,
            "labels": {STACK_LABEL: spec.stack, ACTION_LABEL: spec.action.value, **subject_label(spec.subject)},
        },
        "spec": spec.dump(),
    }


async def seal_promotion(deps: Deps, obj: Promotion, *, only: Container[EntryKey] | None = None) -> None:
    """Record what is due for a promotion as it was last written, or ``only`` these entries. Raises PortError."""
    # First, so that no crash loses them: nothing looks at a promotion again once its end is recorded.
    await seal_events_of_promotion(deps, obj)
    for entry in _selected(filter(None, (abort_entry(obj), *promotion_entries(obj))), only):
        await deps.audit.seal(obj.metadata.namespace, entry)


async def seal_change(deps: Deps, obj: ChangeRequest, *, only: Container[EntryKey] | None = None) -> None:
    """Record what is due for a change as it was last written, or ``only`` these entries. Raises PortError."""
    stack, uid = obj.metadata.namespace, obj.metadata.uid
    await seal_events_of_change(deps, obj)
    if only is None:
        await _describe(deps, obj)
    for entry in _selected(change_entries(obj), only):
        rejects_release = is_rejection(entry) and not obj.spec.removes
        if rejects_release and not await deps.audit.sealed(stack, uid, entry.action, entry.key):
            # First, so that no crash loses it, and only now: later, the name may be that of other content.
            await _seal_rejected_releases(deps, obj)
        await deps.audit.seal(stack, entry)


async def _describe(deps: Deps, change: ChangeRequest) -> None:
    """Record the change itself. That comes first, so that no crash leaves a decision without what it is about."""
    stack, uid = change.metadata.namespace, change.metadata.uid
    if await deps.audit.sealed(stack, uid, AuditAction.DESCRIBED, state_of(change)):
        return
    with deps.store.without_tracking():
        namespace, release = deps.store.namespace(stack), deps.store.get(Release, stack, change.spec.release)
    # While a stack is deleted, the status of its open changes falls apart.
    is_intact = namespace is None or not namespace.terminating or change.status.phase in ENDED
    has_news = not all([await deps.audit.sealed(stack, uid, *entry) for entry in expected_change_entries(change)])
    if has_news or (is_intact and is_worth_describing(change)):
        await deps.audit.seal(stack, description_entry(change, release))


def _selected(entries: Iterable[AuditEntry], only: Container[EntryKey] | None) -> Iterator[AuditEntry]:
    return (entry for entry in entries if only is None or (entry.action, entry.key) in only)


async def seal_events_of_change(deps: Deps, change: ChangeRequest) -> None:
    """Record the adverse events of its releases, and their ends. Raises PortError."""
    for namespace, name in _releases_of(deps, change):
        await seal_adverse_events(deps, namespace, [name])


def _releases_of(deps: Deps, change: ChangeRequest) -> list[tuple[str, str]]:
    spec = change.spec
    releases = [(change.metadata.namespace, spec.release)] if spec.release else []
    if change.metadata.namespace == deps.options.root_namespace:
        # A bulk change anywhere else has no say in other stacks.
        releases += [(each.stack, each.name) for each in spec.releases or ()]
    return releases


async def _seal_rejected_releases(deps: Deps, change: ChangeRequest) -> None:
    for stack, name in _releases_of(deps, change):
        with deps.store.without_tracking():
            release = deps.store.get(Release, stack, name)
        if release is not None and release.status.digest is not None:
            for environment in change.spec.environments:
                await deps.audit.seal(stack, rejection_entry(release, environment, change))


async def seal_rule(deps: Deps, obj: AnyObject) -> None:
    """Record a rule object's version, its diff to the last one, and decisions about it. Raises PortError.

    A rule object is one that governs promotions, such as an Environment. Other kinds are ignored.
    """
    meta = obj.metadata
    if isinstance(obj, AuditRecord) or obj.kind not in RULE_KINDS:
        return
    await _seal_rule_version(deps, obj)
    for entry in rule_entries(obj):
        await deps.audit.seal(meta.namespace, entry)


async def _seal_rule_version(deps: Deps, obj: Living) -> None:
    meta = obj.metadata
    if await deps.audit.sealed(meta.namespace, meta.uid, AuditAction.RULES_CHANGED, key_of_rule(obj)):
        return
    before = await deps.audit.rule(obj.kind, meta.namespace, meta.name)
    if before is not None and before.spec.subject.uid != meta.uid:
        # It was deleted and created again: record the deletion first.
        await deps.audit.seal(meta.namespace, rule_deleted(before, deps.options.secrets_key))
        before = None
    known = None if before and before.spec.key == LOST_KEY else before
    await deps.audit.seal(meta.namespace, rule_changed(obj, known, deps.options.secrets_key))


async def seal_deleted_rule(deps: Deps, key: Key) -> None:
    """Record that a rule object was deleted. Raises PortError."""
    if key.kind not in RULE_KINDS or key in deps.store.unreadable_objects:
        return
    before = await deps.audit.rule(key.kind, key.namespace, key.name)
    if before is not None and before.spec.key != DELETED_RULE_KEY:
        await deps.audit.seal(key.namespace, rule_deleted(before, deps.options.secrets_key))


async def seal_finished_promotion(deps: Deps, obj: Promotion) -> None:
    """Record the end of a promotion if the process that wrote it could not, and later decisions. Raises PortError.

    Of a promotion that ended before the oldest record in the cluster, only late decisions are recorded.
    """
    if not await unsealed_entries(deps, obj):
        return
    # The store only keeps the outcome of finished promotions.
    if (current := await read_same(deps, obj)) is not None:
        await seal_promotion(deps, current, only=await entries_after_archived_end(deps, current))


async def seal_finished_change(deps: Deps, obj: ChangeRequest) -> None:
    """Record the end of a change, and later decisions, if they are not recorded yet. Raises PortError."""
    if await unsealed_entries(deps, obj):
        await seal_change(deps, obj, only=await entries_after_archived_end(deps, obj))


async def queue_unsealed(deps: Deps, add: Callable[[Key], None]) -> None:
    """Add finished and deleted objects to the work queue that an earlier process did not completely record.

    Unfinished objects are reconciled anyway. Only AuditRecords are read. Raises PortError.
    """
    for promotion in deps.store.list(Promotion):
        if await unsealed_entries(deps, promotion):
            add(key_of(promotion))
    for change in deps.store.list(ChangeRequest):
        if await unsealed_entries(deps, change):
            add(key_of(change))
    for rule in await deps.audit.rules():
        key = Key(rule.kind, rule.namespace, rule.name)
        if rule.kind in RULE_KINDS and rule.key != DELETED_RULE_KEY and deps.store.find(key) is None:
            add(key)
