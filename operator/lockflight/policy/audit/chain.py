"""Builds and verifies the audit trail: one chain of records for each stack, in which each has the hash of the last.

An ``AuditEntry`` is an event that has yet to be sealed (appended), and the ``Head`` is the end of a chain. Checkpoints
are signed heads that are kept outside the cluster. The last part builds the entries for edits of rules.
"""

import base64
import hashlib
import json
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from enum import StrEnum
from typing import Any, Final

import rfc8785
from pydantic_core import to_json

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec, AuditSubject, record_name
from lockflight.api.freezewindow import FreezeWindow, versions_in_force
from lockflight.api.in_force import as_approved, as_written, has_edit
from lockflight.api.models import Living
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.audit.events import Baseline, Difference, Event, Linked, RuleInForce, RulesChanged
from lockflight.policy.audit.losses import AcceptedGaps, Gap, is_accepted, is_lost
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.plans.values.secrecy import keyed_mask, mask_secrets
from lockflight.policy.rules.edits import editor_since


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
    """After an outage, the entry of what a person did says since when nobody could have seen it."""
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


# Checkpoints: the signed heads of all chains, kept outside the cluster to detect a truncated or rewritten chain.


FORMAT: Final = "lockflight.dev/checkpoint/v1"


class InvalidCheckpoint(ValueError):  # noqa: N818
    """The text is not a valid checkpoint; the message says why."""


@dataclass(frozen=True, slots=True)
class Checkpoint:
    """The heads of all chains at one time."""

    at: str
    heads: Mapping[str, Head]
    signed: bytes
    """The signed bytes: canonical JSON (RFC 8785)."""
    signature: bytes


def checkpoint_content(heads: Mapping[str, Head], root: str, now: datetime) -> dict[str, Any]:
    """The content to sign: the heads of all chains. ``root`` is the operator's namespace."""
    return {
        "format": FORMAT,
        "at": now.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
        "root": root,
        "chains": [
            {"stack": stack, "sequence": head.sequence, "hash": head.hash} for stack, head in sorted(heads.items())
        ],
    }


def signed_bytes(content: Mapping[str, Any]) -> bytes:
    """The canonical JSON that is signed."""
    return rfc8785.dumps(dict(content))


def checkpoint_text(content: Mapping[str, Any], signature: bytes) -> bytes:
    """The signed checkpoint as one line of JSON."""
    return rfc8785.dumps({"checkpoint": dict(content), "signature": base64.b64encode(signature).decode()}) + b"\n"


def parse_checkpoint(content: bytes) -> Checkpoint:
    """Parse the output of ``checkpoint_text``. Raises InvalidCheckpoint."""
    try:
        data = json.loads(content)
        inner = data["checkpoint"]
        if inner["format"] != FORMAT:
            msg = f"its format is {inner['format']!r}, but this version only supports {FORMAT}"
            raise InvalidCheckpoint(msg)
        heads = {str(row["stack"]): Head(int(row["sequence"]), str(row["hash"])) for row in inner["chains"]}
        signature = base64.b64decode(data["signature"], validate=True)
        return Checkpoint(str(inner["at"]), heads, signed_bytes(inner), signature)
    except (ValueError, LookupError, TypeError, OverflowError, RecursionError) as error:
        if isinstance(error, InvalidCheckpoint):
            raise
        msg = f"this is not a valid checkpoint: {type(error).__name__} {error}"
        raise InvalidCheckpoint(msg) from error


RULE_KINDS: Final = frozenset(
    {
        "Cluster",
        "Environment",
        "FreezeWindow",
        "ReleaseCalendar",
        "StandardChange",
        "Delegation",
        "Notifier",
        "ChangeSystem",
    }
)
"""Kinds whose versions are sealed: those with rules, delegations, clusters, notifiers, and change systems."""

_MAX_SAFE_INTEGER: Final = 2**53 - 1


def rule_spec(rule: Living) -> dict[str, Any]:
    """The spec of a rule as its digest covers it. Numbers that RFC 8785 does not support become strings."""
    spec: dict[str, Any] = _plain(as_written(rule).spec.dump())
    return spec


def rule_spec_as_written(rule: Living) -> dict[str, Any]:
    """The spec of a rule without defaults, so that new fields in a later version change nothing."""
    spec: dict[str, Any] = _plain(
        rule.spec.model_dump(mode="json", by_alias=True, exclude_none=True, exclude_unset=True)
    )
    return spec


def rule_digest(rule: Living) -> str:
    """The digest of a rule's spec."""
    return canonical_digest(rule_spec(rule))


def rules_in_force(rules: Iterable[Living]) -> tuple[RuleInForce, ...]:
    """The versions in force of the given rules, sorted, with their digests."""
    versions = (rule for each in rules if each.kind in RULE_KINDS for rule in _versions_that_apply(each))
    return tuple(
        RuleInForce(
            kind=rule.kind,
            namespace=rule.metadata.namespace,
            name=rule.metadata.name,
            uid=rule.metadata.uid,
            generation=rule.metadata.generation,
            digest=rule_digest(rule),
        )
        for rule in sorted(versions, key=lambda each: (each.kind, each.metadata.namespace, each.metadata.name))
    )


def _versions_that_apply(rule: Living) -> tuple[Living, ...]:
    does_edit_apply = isinstance(rule, FreezeWindow) and len(tuple(versions_in_force([rule]))) > 1
    return (as_approved(rule), as_written(rule)) if does_edit_apply else (as_approved(rule),)


def key_of_rule(rule: Living) -> str:
    """The audit key of the current version of a rule."""
    return f"generation/{rule.metadata.generation}"


DELETED_RULE_KEY: Final = "gone"
"""The audit key of a deleted rule."""


def rule_changed(rule: Living, before: AuditRecord | None, key: bytes) -> AuditEntry:
    """The audit entry for a new or changed rule; ``before`` is its last record, None if the rule is new.

    ``by`` is only set if the stamps name exactly one possible editor. ``facts.editors`` lists all editors.
    Secrets among its values are masked with ``key``, and so are those that an older version has left in ``before``.
    """
    meta, mask = rule.metadata, keyed_mask(key, rule.metadata.uid)
    old = _version_in(before)
    old_spec, spec = mask_secrets([old.spec, rule_spec(rule)], mask)
    edit = RulesChanged(
        generation=meta.generation,
        digest=rule_digest(rule),
        diff=tuple(json_differences(old_spec, spec)) if old.spec else None,
        creator=meta.creator,
        editors=tuple(sorted(meta.editors)),
        stays_in_force=as_approved(rule).metadata.generation if has_edit(rule) else None,
    )
    first_author = meta.creator if meta.generation == 1 else None
    return AuditEntry(
        AuditAction.RULES_CHANGED,
        AuditSubject(kind=rule.kind, namespace=meta.namespace, name=meta.name, uid=meta.uid),
        key=key_of_rule(rule),
        by=first_author if before is None else editor_since(meta, old.generation, old.editors),
        facts=(edit.without_empty() | RulesChanged(spec=spec)).dump(),
    )


def _version_in(record: AuditRecord | None) -> RulesChanged:
    """Return what can be read of a rule's recorded version. Damage must not keep the next one off the record."""
    return RulesChanged.of(record.spec).salvaged() if record is not None else RulesChanged()


def rule_deleted(before: AuditRecord, key: bytes) -> AuditEntry:
    """The audit entry for a deleted rule. Who deleted it is only in the API server's audit log."""
    old, subject = _version_in(before), before.spec.subject
    gone = RulesChanged(digest=old.digest, spec=mask_secrets(old.spec, keyed_mask(key, subject.uid)), deleted=True)
    return AuditEntry(AuditAction.RULES_CHANGED, subject, key=DELETED_RULE_KEY, facts=gone.without_empty().dump())


IDENTITIES_KIND: Final = "Identities"
IDENTITIES_NAME: Final = "identities"
"""The subject of records about the chart's values of this name, which are a rule without an object."""
METRICS_SERVERS_KIND: Final = "MetricsServers"
METRICS_SERVERS_NAME: Final = "metrics-servers"
GIT_SERVERS_KIND: Final = "GitServers"
GIT_SERVERS_NAME: Final = "git-servers"
CHART_VALUES_KINDS: Final = (IDENTITIES_KIND, METRICS_SERVERS_KIND, GIT_SERVERS_KIND)
TRUST_ROOTS_KIND: Final = "TrustRoots"
TRUST_ROOTS_NAME: Final = "trust-roots"
"""Recorded like the others, but no approval covers them: roots are renewed several times a year."""


def chart_values_changed(
    subject: AuditSubject, spec: Mapping[str, Any], before: AuditRecord | None, baselines: Iterable[tuple[Living, str]]
) -> AuditEntry | None:
    """The audit entry for values of the chart that are a rule; None if ``before``, their last record, has the same.

    ``baselines`` come with the digest that their approvals must have from now on.
    """
    old = _version_in(before)
    if spec == old.spec:
        return None
    entry = chart_values_entry(subject, spec, (old.generation or 0) + 1, baselines)
    edit = entry.says(RulesChanged) | RulesChanged(diff=tuple(json_differences(old.spec, spec)))
    return replace(entry, facts=edit.dump())


def chart_values_entry(
    subject: AuditSubject, spec: Mapping[str, Any], generation: int, baselines: Iterable[tuple[Living, str]]
) -> AuditEntry:
    """Return the entry of ``chart_values_changed`` without the difference from the earlier values."""
    digests = tuple(
        Baseline(uid=baseline.metadata.uid, generation=baseline.metadata.generation, plan_digest=digest)
        for baseline, digest in baselines
    )
    values = RulesChanged(generation=generation, digest=canonical_digest(spec), spec=spec, baselines=digests)
    return AuditEntry(AuditAction.RULES_CHANGED, subject, key=f"generation/{generation}", facts=values.dump())


def json_differences(old: Any, new: Any, path: str = "") -> Iterator[Difference]:
    """Every difference as a JSON pointer (RFC 6901) with ``from`` and ``to``, which are absent if the field was."""
    if isinstance(old, Mapping) and isinstance(new, Mapping):
        for key in sorted(old.keys() | new.keys()):
            step = f"{path}/{key.replace('~', '~0').replace('/', '~1')}"
            if key not in old:
                yield {"path": step, "to": new[key]}
            elif key not in new:
                yield {"path": step, "from": old[key]}
            else:
                yield from json_differences(old[key], new[key], step)
    elif old != new:
        yield {"path": path, "from": old, "to": new}


def _plain(value: Any) -> Any:
    if isinstance(value, str):
        return value
    if isinstance(value, Mapping):
        return {str(key): _plain(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_plain(item) for item in value]
    if isinstance(value, int) and not isinstance(value, bool) and abs(value) > _MAX_SAFE_INTEGER:
        return str(value)
    return value
