"""Builds and verifies the audit trail: one chain of records for each stack, each with the hash of the one before.

An ``AuditEntry`` is an event that has yet to be sealed (appended), and the ``Head`` is the end of a chain.
"""

import hashlib
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from enum import StrEnum
from typing import Any, Final

from pydantic_core import to_json

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec, AuditSubject, record_name
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.audit.events import Event, Linked
from lockflight.policy.audit.losses import AcceptedGaps, Gap, is_accepted, is_lost
from lockflight.policy.common.digests import canonical_digest


@dataclass(frozen=True, slots=True)
class AuditEntry:
    """A decision to seal, once for each (``subject.uid``, ``action``, ``key``)."""

    action: AuditAction
    subject: AuditSubject
    key: str = ""
    by: str | None = None
    groups: tuple[str, ...] = ()
    facts: Mapping[str, Any] = field(default_factory=dict)
    """JSON types only; no secret values."""

    @property
    def id(self) -> bytes:
        """Identifies the entry, so that it is sealed only once."""
        return identity(self.subject.uid, self.action, self.key)

    def says[E: Event](self, model: type[E]) -> E:
        """Return the entry's facts as that type, which the caller knows them to be."""
        return model.like(self.facts)

    def is_among(self, identities: Container[bytes]) -> bool:
        """Whether one of the identities is that of this entry."""
        return is_among(self.subject.uid, self.action, self.key, identities)


@dataclass(frozen=True, slots=True)
class Head:
    """Sequence number and hash of the last record of a chain."""

    sequence: int
    hash: str


@dataclass(frozen=True, slots=True)
class SealedRule:
    """The last record of a rule, a hold, failed evidence, or a rejected release, without its content."""

    kind: str
    namespace: str
    name: str
    uid: str
    key: str
    sequence: int


IMAGE_DIGEST_KIND: Final = "ImageDigest"
"""The kind of the subject of records about the scans of an image."""

STATE_ACTIONS: Final = frozenset(
    {
        AuditAction.RULES_CHANGED,
        AuditAction.PUT_ON_HOLD,
        AuditAction.RESUMED,
        AuditAction.EVIDENCE_FAILED,
        AuditAction.SCANNED,
        AuditAction.RELEASE_REJECTED,
    }
)
"""The last record with one of these actions says how its subject stands. It can be found by kind and name."""


class Flaw(StrEnum):
    """What is wrong with a chain, or with the objects it describes."""

    GAP = "Gap"
    """Records are missing."""
    EDITED = "Edited"
    """A record's hash is not that of its content."""
    UNLINKED = "Unlinked"
    """A record does not follow the previous one."""
    OUT_OF_ORDER = "OutOfOrder"
    """A record's number is out of order or occurs twice."""
    MISNAMED = "Misnamed"
    """The object's name is not its place in the chain, or the record belongs to another stack."""
    REPEATED = "Repeated"
    """The same decision was sealed twice."""
    CUT_OFF = "CutOff"
    """The chain ends before a place that is known to have existed."""
    UNREADABLE = "Unreadable"
    """An object is not an audit record, so somebody bypassed the API server."""
    DEPLOYMENT_WITHOUT_RECORD = "DeploymentWithoutRecord"
    """Helm's storage holds a revision that was not sealed."""
    RECORD_WITHOUT_DEPLOYMENT = "RecordWithoutDeployment"
    """What was sealed as running is not in Helm's storage."""
    DECISION_WITHOUT_RECORD = "DecisionWithoutRecord"
    """An object shows a decision that was not sealed."""
    OBJECT_DIFFERS = "ObjectDiffers"
    """An object differs from its record."""
    NOT_COMPARED = "NotCompared"
    """Something could not be read and compared."""


@dataclass(frozen=True, slots=True)
class Finding:
    """One flaw, the record that shows it, and a message."""

    flaw: Flaw
    record: str
    message: str


def identity(uid: str, action: AuditAction, key: str) -> bytes:
    """A 16-byte identifier of a decision, which is sealed at most once in a chain."""
    return _identity(uid, action.value, key)


def is_among(uid: str, action: AuditAction, key: str, identities: Container[bytes]) -> bool:
    """Whether one of the identities is that of the decision. Archived records list them as their version spelled it."""
    return any(_identity(uid, *spelling) in identities for spelling in action.spelled(key))


def _identity(uid: str, action: str, key: str) -> bytes:
    return hashlib.sha256(to_json([uid, action, key])).digest()[:16]


def genesis(stack: str) -> Head:
    """The head before the first record of a stack."""
    return Head(0, canonical_digest({"stack": stack}))


def head_of(spec: AuditRecordSpec) -> Head:
    """The head after a record."""
    return Head(spec.sequence, spec.hash)


def hash_of(spec: AuditRecordSpec) -> str:
    """The hash of a record's content. Empty fields are left out, so that new fields do not change old hashes."""
    try:
        return _hash_of_fields(spec.as_written())
    except ValueError:
        # The facts of a new record can have types that only become JSON when it is stored.
        return _hash_of_fields(spec.dump())


def _hash_of_fields(fields: Mapping[str, Any]) -> str:
    content = {key: value for key, value in fields.items() if key != "hash" and value not in ("", [], {})}
    return canonical_digest(content, strict=True)


def attributed(entry: AuditEntry, persons: Persons) -> AuditEntry:
    """The entry with the IDs of the persons behind its names, as they are understood now."""
    event = entry.says(Event)
    by, represented = (persons.identify(name) if name else None for name in (entry.by, event.on_behalf_of))
    identities = Event(
        person=by.id if by and by.is_person else None,
        on_behalf_of_person=represented.id if represented and represented.is_person else None,
    )
    return replace(entry, facts=(event | identities.without_empty()).dump())


_OF_EDITS: Final = (AuditAction.DESCRIBED, AuditAction.RULES_CHANGED, AuditAction.PUT_ON_HOLD, AuditAction.RESUMED)


def with_earliest_time(entry: AuditEntry, outage_since: datetime | None) -> AuditEntry:
    """Add the start of the operator's outage to the entry of a person's action, which may date from any time since."""
    if outage_since is None or not (entry.by or entry.action in _OF_EDITS):
        return entry
    return replace(entry, facts=(entry.says(Event) | Event(not_before=outage_since)).dump())


def next_record(stack: str, head: Head, entry: AuditEntry, now: datetime) -> AuditRecordSpec:
    """The record that seals ``entry`` after ``head``. Raises ValueError if its facts are not valid canonical JSON."""
    open_one = AuditRecordSpec(
        stack=stack,
        sequence=head.sequence + 1,
        at=now.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
        action=entry.action,
        subject=entry.subject,
        key=entry.key,
        by=entry.by,
        groups=entry.groups,
        facts=dict(entry.facts),
        previous=head.hash,
        hash=head.hash,
    )
    return open_one.with_fields(hash=hash_of(open_one))


class ChainVerifier:
    """Finds every flaw in a stack's records, which must be added in the order in which they were sealed.

    ``holds`` are heads that must be in the chain, such as checkpoints. With ``partial``, archived records before an
    Imported one may be missing. Only a later record may tell where the chain begins.
    """

    def __init__(self, stack: str, holds: Iterable[Head], *, partial: bool = False) -> None:
        self._stack, self._is_partial = stack, partial
        self._missing = dict.fromkeys(holds)
        self._identities = set[bytes]()
        self._first: AuditRecord | None = None
        self._head: Head | None = None
        self._gaps: dict[Finding, Gap] = {}
        self._findings: list[Finding] = []
        """Without those that are about the content or the place of the first record."""

    def add(self, record: AuditRecord) -> None:
        """Take in the next record."""
        spec = record.spec
        if self._head is None:
            self._first = record
        else:
            self._findings += self._flaws(record, self._head)
        if spec.action is AuditAction.IMPORTED:
            # In another cluster every decision is another one.
            self._identities = set()
        # As written: a version that could not read former spellings recorded such entries again in its own.
        entry_identity = _identity(spec.subject.uid, *spec.written_entry)
        if entry_identity in self._identities:
            message = f"repeats {spec.action} of {spec.subject.kind} {spec.subject.name}"
            self._findings.append(Finding(Flaw.REPEATED, record.metadata.name, message))
        self._identities.add(entry_identity)
        self._head = head_of(spec)
        if self._missing:
            self._missing.pop(self._head, None)

    def findings(self, start: Head, held_from: int = 0, losses: Sequence[AcceptedGaps] = ()) -> tuple[Finding, ...]:
        """The flaws of a chain that begins after ``start``. Holds before the number ``held_from`` are ignored.

        A gap among the accepted ``losses`` is no flaw.
        """
        last = (self._head or start).sequence
        cut_off = (
            Finding(
                Flaw.CUT_OFF,
                record_name(self._stack, place.sequence),
                f"the chain does not contain this record with hash {place.hash}; it ends with number {last}",
            )
            for place in self._missing
            if place != start and place.sequence >= held_from and not is_lost(place.sequence, losses)
        )
        found = *(self._flaws(self._first, start) if self._first else ()), *self._findings, *cut_off
        return tuple(each for each in found if each not in self._gaps or not is_accepted(self._gaps[each], losses))

    def _flaws(self, record: AuditRecord, head: Head) -> Iterator[Finding]:
        name, spec, stack = record.metadata.name, record.spec, self._stack
        if spec.stack != stack or name != record_name(spec.stack, spec.sequence):
            yield Finding(Flaw.MISNAMED, name, f"contains record number {spec.sequence} of {spec.stack}")
        if not spec.has_hash_as_it_is() and (actual := hash_of(spec)) != spec.hash:
            yield Finding(
                Flaw.EDITED, name, f"was modified: its content has the hash {actual}, recorded is {spec.hash}"
            )
        if spec.action is AuditAction.IMPORTED and self._is_partial:
            head = _imported(spec) or head
        if spec.sequence > head.sequence + 1:
            gap = Gap(head.sequence + 1, spec.sequence - 1, previous=head.hash)
            finding = Finding(Flaw.GAP, name, f"records missing before it: {_range(stack, gap.first, gap.last)}")
            self._gaps[finding] = gap
            yield finding
        elif spec.sequence <= head.sequence:
            yield Finding(
                Flaw.OUT_OF_ORDER, name, f"is out of order: it comes after {record_name(stack, head.sequence)}"
            )
        elif spec.previous != head.hash:
            yield Finding(
                Flaw.UNLINKED, name, f"refers to a previous record with hash {spec.previous}, but that has {head.hash}"
            )


def _imported(spec: AuditRecordSpec) -> Head | None:
    """The head that an Imported record continues from, if the record directly follows it."""
    head = Head(spec.sequence - 1, spec.previous)
    return head if Linked.of(spec).if_readable("up_to") == head else None


def _range(stack: str, first: int, last: int) -> str:
    return record_name(stack, first) if first == last else f"{record_name(stack, first)} to {record_name(stack, last)}"
