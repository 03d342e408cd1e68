"""Defines how old audit records move from the cluster to the archive, and how legal holds keep them from leaving.

Each stack's records form a hash chain, whose last number and hash are its "head". Before records leave, an Archived
record (a "link") is appended. It says how far the chain is archived, and keeps what the operator still needs from those
records, such as their "identities": short hashes that keep an event from being recorded twice.
"""

import base64
import json
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from itertools import takewhile
from typing import Any, Final

from lockflight.api.auditrecord import (
    LINK_ACTIONS,
    AuditAction,
    AuditRecord,
    AuditRecordSpec,
    AuditSubject,
    record_name,
)
from lockflight.api.common import API_VERSION, GROUP
from lockflight.policy.audit.chain import (
    IMAGE_DIGEST_KIND,
    STATE_ACTIONS,
    AuditEntry,
    Head,
    SealedRule,
    genesis,
    hash_of,
    head_of,
    identity,
    next_record,
)
from lockflight.policy.audit.events import LegalHoldChanged, Linked, LinkedReleases, LossesListed
from lockflight.policy.audit.facts import LOST_KEY, UnreadableRecordError
from lockflight.policy.audit.losses import AcceptedGaps, dump_losses, losses_after
from lockflight.policy.audit.release_records import ReleaseRecords
from lockflight.policy.audit.rule_edits import DELETED_RULE_KEY
from lockflight.policy.common.digests import canonical_json

MOST_KEPT: Final = 16_384
"""The number of identities in an Archived record: about half a megabyte, which fits into etcd."""

ALL_STACKS: Final = "*"
LEGAL_HOLD_PREFIX: Final = f"legal-hold.{GROUP}/"
RESTORE_PREFIX: Final = f"restore.{GROUP}/"
HOLD_ALL: Final = "all.stacks"
"""Stands for all stacks. It cannot be a stack's name, because a namespace has no dot."""

_END: Final = ".jsonl"


class TooMuchKeptError(ValueError):
    """An Archived record would be too large; the message says by how much."""


class BrokenChainError(ValueError):
    """A record does not follow the previous one, or was modified."""


MAX_LINKED_IMAGES: Final = 200
"""For how many images a link keeps the last record. Every build has new ones, and the link has to fit into etcd."""


@dataclass(frozen=True, slots=True)
class LegalHold:
    """The last sealed legal hold on a chain."""

    sequence: int = 0
    text: str = ""
    """Who placed it, and why; empty if there is no hold."""


@dataclass(frozen=True, slots=True)
class ArchiveLink:
    """Connects the records in the cluster to the archived part of the chain."""

    up_to: Head
    began: datetime
    """When the first record of the chain was sealed."""
    kept: Mapping[str, tuple[bytes, ...]] = field(default_factory=dict)
    """By UID: identities of the archived records about objects that have not ended, and of late decisions."""
    rules: tuple[SealedRule, ...] = ()
    """The last record of each rule object that still exists."""
    hold: LegalHold = LegalHold()
    late_decisions_at: datetime | None = None
    """When ``kept`` got the "late" decisions, which were made after their object had ended. None if it lacks them."""

    def knows_late_decisions(self, created: datetime | None) -> bool:
        """Whether ``kept`` has all archived late decisions about an object created then, so that any other is new."""
        return self.late_decisions_at is not None and created is not None and created <= self.late_decisions_at

    @property
    def identities(self) -> frozenset[bytes]:
        """All kept identities."""
        return frozenset(identity for identities_of_object in self.kept.values() for identity in identities_of_object)


@dataclass(frozen=True, slots=True)
class TrailOrders:
    """Legal holds and restores that people requested by annotations on the operator's namespace."""

    holds: Mapping[str, str] = field(default_factory=dict)
    """By stack, ``*`` for all: who placed the hold, and why. Held records stay in the cluster."""
    restores: Mapping[str, str] = field(default_factory=dict)
    """By stack: who wants its chain to continue from the archive, and from which record."""

    def legal_hold(self, stack: str) -> str | None:
        """Who placed a hold on the stack's records, and why; None if there is no hold."""
        return self.holds.get(stack, self.holds.get(ALL_STACKS))


def read_orders(annotations: Mapping[str, str]) -> TrailOrders:
    """Read the orders from the annotations of the operator's namespace."""

    def under(prefix: str) -> dict[str, str]:
        return {key.removeprefix(prefix): text for key, text in annotations.items() if key.startswith(prefix)}

    holds = under(LEGAL_HOLD_PREFIX)
    if HOLD_ALL in holds:
        holds[ALL_STACKS] = holds.pop(HOLD_ALL)
    # The order for all stacks restores a backup: see policy.audit.backup.orders.
    return TrailOrders(holds, {stack: text for stack, text in under(RESTORE_PREFIX).items() if stack != HOLD_ALL})


def restore_order(user: str, head: Head) -> str:
    """The text of a request to restore a chain."""
    return f"{user}: {head.sequence} {head.hash}"


def parse_restore_order(text: str) -> tuple[str, Head]:
    """The user and the head in a request to restore a chain. Raises ValueError."""
    match = re.fullmatch(r"(.{1,253}): ([0-9]{1,10}) (sha256:[0-9a-f]{64})", text)
    if match is None:
        msg = f"{text!r} is not written as '<user>: <sequence> sha256:<hash>'"
        raise ValueError(msg)
    return match[1], Head(int(match[2]), match[3])


RECORDS_FOLDER: Final = "records/"


def stack_folder(stack: str) -> str:
    """The folder of a stack's records in the archive."""
    return f"{RECORDS_FOLDER}{stack}/"


def stack_of_path(path: str) -> str:
    """The stack of a record in the archive; empty for other paths, such as the folders that some tools store."""
    return path.split("/")[1] if path.count("/") == 2 and not path.endswith("/") else ""


def record_path(stack: str, sequence: int) -> str:
    """The path of a record in the archive."""
    return f"{stack_folder(stack)}{record_name(stack, sequence)}{_END}"


def sequence_of(name: str) -> int:
    """The sequence number in a record's path. Raises ValueError if it is not a record."""
    number = name.removesuffix(_END)[-10:]
    if not name.endswith(_END) or not number.isdigit():
        msg = f"{name} is not the name of a record"
        raise ValueError(msg)
    return int(number)


def is_record_path(path: str) -> bool:
    """Whether a record is archived under this path. People and tools may have put other files beside the records."""
    try:
        return path == record_path(stack_of_path(path), sequence_of(path))
    except ValueError:
        return False


def record_line(record: AuditRecord) -> bytes:
    """The record as one line of canonical JSON (RFC 8785), as it is archived."""
    fields: dict[str, Any] = {
        "apiVersion": API_VERSION,
        "kind": "AuditRecord",
        "metadata": {"name": record.metadata.name, "namespace": record.metadata.namespace},
        "spec": record.spec.dump(),
    }
    return canonical_json(fields) + b"\n"


def read_record(name: str, content: bytes) -> AuditRecord:
    """Parse an archived record. Raises ValueError naming the object."""
    try:
        return AuditRecord.model_validate(json.loads(content))
    except (ValueError, RecursionError) as error:
        msg = f"{name} is not an audit record: {str(error).splitlines()[0]}"
        raise ValueError(msg) from error


def verify_next(before: Head, spec: AuditRecordSpec) -> Head:
    """Return the head after ``spec``. Raises BrokenChainError if it was modified or does not follow ``before``."""
    name = record_name(spec.stack, spec.sequence)
    if not spec.has_hash_as_it_is() and hash_of(spec) != spec.hash:
        msg = f"{name} was modified after it was sealed"
        raise BrokenChainError(msg)
    if spec.sequence != before.sequence + 1 or spec.previous != before.hash:
        msg = f"{name} does not follow number {before.sequence} with hash {before.hash}"
        raise BrokenChainError(msg)
    return head_of(spec)


def link_of(spec: AuditRecordSpec) -> ArchiveLink | None:
    """The link in an Archived or Imported record, or None. Raises ValueError if it is invalid."""
    if spec.action not in LINK_ACTIONS:
        return None
    link = Linked.of(spec)
    try:
        kept = {uid: tuple(map(base64.b64decode, encoded)) for uid, encoded in link.kept.items()}
        late_decisions_at = spec.instant if link.kept_late_decisions else None
        return ArchiveLink(link.up_to, link.began, kept, link.rules, link.hold or LegalHold(), late_decisions_at)
    except UnreadableRecordError as error:
        msg = f"{record_name(spec.stack, spec.sequence)} does not say up to where the chain is archived"
        raise ValueError(msg) from error


def legal_hold_of(spec: AuditRecordSpec) -> LegalHold | None:
    """The legal hold in a Held or Released record, or None."""
    if spec.action not in (AuditAction.HELD, AuditAction.RELEASED):
        return None
    try:
        return LegalHold(spec.sequence, LegalHoldChanged.of(spec).text)
    except UnreadableRecordError as error:
        # A hold counts even if its text is damaged.
        return LegalHold(spec.sequence, str(error))


def last_legal_hold(records: Iterable[AuditRecord]) -> LegalHold:
    """Return the latest legal hold in the records. A link repeats it, in case its own is lost. Raises ValueError."""
    holds = (link.hold if (link := link_of(each.spec)) else legal_hold_of(each.spec) for each in records)
    return max(filter(None, holds), key=lambda hold: hold.sequence, default=LegalHold())


def legal_hold_entry(root: str, previous: LegalHold, text: str) -> AuditEntry | None:
    """The audit entry for a changed legal hold, or None.

    Who lifted a hold is only in the API server's audit log, because a deleted annotation names nobody.
    """
    if text == previous.text:
        return None
    # The UID names the previous record, so that a hold with the same text as an earlier one is sealed as a new one.
    subject = AuditSubject(kind="Namespace", namespace="", name=root, uid=f"hold-{previous.sequence}")
    if not text:
        return AuditEntry(AuditAction.RELEASED, subject, facts=LegalHoldChanged(held=previous.text).dump())
    user = text.partition(": ")[0][:253] if ": " in text else None
    return AuditEntry(AuditAction.HELD, subject, by=user, facts=LegalHoldChanged(text=text).dump())


def loss_entry(stack: str, head: Head, losses: Sequence[AcceptedGaps]) -> AuditEntry:
    """The audit entry for the last of the losses, which was found in the chain up to ``head``."""
    subject = AuditSubject(kind="Namespace", namespace="", name=stack, uid=link_uid(head))
    facts = LossesListed(comment=losses[-1].reason).dump() | dump_losses(losses)
    return AuditEntry(AuditAction.LOSS_ACCEPTED, subject, by=losses[-1].by, facts=facts)


def lost_record(subject: AuditSubject, action: AuditAction, sequence: int, before: datetime) -> AuditRecord:
    """Return a stand-in for a missing record. It has no facts, so readers assume the worst that it may have said."""
    stack = subject.namespace
    spec = next_record(stack, Head(sequence - 1, genesis(stack).hash), AuditEntry(action, subject, LOST_KEY), before)
    return AuditRecord.model_validate(
        {"metadata": {"name": record_name(stack, sequence), "namespace": stack}, "spec": spec.dump()}
    )


def latest_link(records: Iterable[AuditRecord]) -> ArchiveLink | None:
    """The link in the last Archived or Imported record. Raises ValueError."""
    links = [record.spec for record in records if record.spec.action in LINK_ACTIONS]
    return link_of(links[-1]) if links else None


def start_of(stack: str, records: Sequence[AuditRecord]) -> Head:
    """The head after which the records in the cluster begin. Raises ValueError."""
    link = latest_link(records)
    if link is None or not records or records[0].spec.sequence == 1:
        return genesis(stack)
    first = records[0].spec
    if first.sequence <= link.up_to.sequence:
        # The operator had not removed all of them yet: what follows is checked against their own hashes.
        return Head(first.sequence - 1, first.previous)
    return link.up_to


def records_to_archive(records: Sequence[AuditRecord], before: datetime) -> tuple[AuditRecord, ...]:
    """The first records of a chain, sealed before ``before``. The last record always stays."""
    return tuple(takewhile(lambda record: record.spec.instant < before, records[:-1]))


@dataclass(slots=True)
class ChainSummary:
    """What an Archived record needs to know of all records of a chain in the cluster, without holding them."""

    link: ArchiveLink | None = None
    releases: ReleaseRecords = field(default_factory=ReleaseRecords)
    last_about: dict[str, int] = field(default_factory=dict)
    """By UID of a subject: the number of its last record."""
    losses: tuple[AcceptedGaps, ...] = ()

    def add(self, spec: AuditRecordSpec) -> None:
        """Take in the next record. Raises ValueError if it is an invalid link."""
        self.link = link_of(spec) or self.link
        self.losses = losses_after(spec, self.losses)
        self.releases.add(spec)
        self.last_about[spec.subject.uid] = spec.sequence


def archived_entry(
    records: Sequence[AuditRecord],
    leaves: Sequence[AuditRecord],
    living: Mapping[str, datetime | None],
    summary: ChainSummary | None,
    late_decisions: Mapping[str, set[bytes]] | None,
) -> AuditEntry:
    """The audit entry to seal before the records ``leaves`` are removed from the cluster.

    ``living`` are the objects in the cluster by UID, with their end time. With a ``summary`` of all records,
    ``records`` only has to reach the first one that stays. ``late_decisions`` are those on record about ended
    objects, by UID. Raises TooMuchKeptError, and ValueError if an earlier link is invalid.
    """
    if summary is None:
        summary = ChainSummary()
        for record in records:
            summary.add(record.spec)
    link, last_leaving = summary.link, leaves[-1]
    rules = _rules(link, leaves)
    kept = _identities_to_keep(summary, leaves, records[len(leaves)].spec, living, rules)
    count = sum(map(len, kept.values()))
    if count > MOST_KEPT:
        msg = f"{count} entries about open objects would have to be kept, but at most {MOST_KEPT} are possible"
        raise TooMuchKeptError(msg)
    # Late decisions are dropped if they do not fit, because they must not keep records from leaving the cluster.
    if late_decisions is not None and count + sum(map(len, late_decisions.values())) > MOST_KEPT:
        late_decisions = None
    for uid, identities in (late_decisions or {}).items():
        kept.setdefault(uid, set()).update(identities)
    holds = filter(None, (legal_hold_of(record.spec) for record in reversed(leaves)))
    hold = next(holds, link.hold if link else LegalHold())
    event = Linked(
        up_to=head_of(last_leaving.spec),
        began=link.began if link else records[0].spec.instant,
        records=len(leaves),
        kept={uid: tuple(base64.b64encode(each).decode() for each in sorted(own)) for uid, own in kept.items() if own},
        rules=rules,
    )
    optional = Linked(
        up_to=event.up_to,
        began=event.began,
        kept_late_decisions=late_decisions is not None or None,
        releases=LinkedReleases.like(summary.releases.link(last_leaving.spec.sequence)),
        hold=hold if hold.sequence else None,
    )
    facts = (event | optional.without_empty()).dump() | dump_losses(summary.losses)
    return _about(AuditAction.ARCHIVED, last_leaving, facts)


def _identities_to_keep(
    summary: ChainSummary,
    leaves: Sequence[AuditRecord],
    first_kept: AuditRecordSpec,
    living: Mapping[str, datetime | None],
    rules: Sequence[SealedRule],
) -> dict[str, set[bytes]]:
    """By UID of the objects that stay: their archived entries, which must not be sealed again."""
    link, current_rules = summary.link, {rule.sequence for rule in rules}

    def stays(uid: str) -> bool:
        ended = living.get(uid)
        has_later_record = summary.last_about.get(uid, 0) >= first_kept.sequence
        return has_later_record or (uid in living and (ended is None or ended >= first_kept.instant))

    kept = {uid: set(identities) for uid, identities in (link.kept if link else {}).items() if stays(uid)}
    for record in leaves:
        spec = record.spec
        # A version of a rule that another one followed does not come again.
        is_outdated_rule = spec.action is AuditAction.RULES_CHANGED and spec.sequence not in current_rules
        if stays(spec.subject.uid) and not is_outdated_rule:
            kept.setdefault(spec.subject.uid, set()).add(identity(spec.subject.uid, spec.action, spec.key))
    return kept


def imported_entries(last: AuditRecord, began: datetime, user: str, releases: ReleaseRecords) -> list[AuditEntry]:
    """The first audit entries of a chain that continues in another cluster: who imported it, and from which head.

    They take over what the archived records say about releases. There are several if one cannot take it all, and the
    last has the key that a single one would have.
    """
    # The person has named the hash of the last record, which vouches for all records before it.
    parts = [*map(LinkedReleases.like, releases.links(last.spec.sequence))] or [LinkedReleases()]
    head = head_of(last.spec)
    *first, final = [Linked(up_to=head, began=began, releases=part).without_empty().dump() for part in parts]
    entry = replace(_about(AuditAction.IMPORTED, last, final), by=user)
    return [*(replace(entry, key=f"{entry.key}/{number}", facts=facts) for number, facts in enumerate(first, 1)), entry]


def is_followed_by_more(imported: AuditRecordSpec) -> bool:
    """Whether a record Imported is not the last of its ``imported_entries``."""
    return "/" in imported.key


def link_uid(head: Head) -> str:
    """Return a UID for the record at ``head``, made from its hash: one from an archive has none in this cluster."""
    return head.hash.removeprefix("sha256:")[:36]


def _about(action: AuditAction, last: AuditRecord, facts: Mapping[str, Any]) -> AuditEntry:
    meta, head = last.metadata, head_of(last.spec)
    subject = AuditSubject(kind="AuditRecord", namespace=meta.namespace, name=meta.name, uid=link_uid(head))
    return AuditEntry(action, subject, key=str(head.sequence), facts=facts)


def _rules(link: ArchiveLink | None, leaves: Iterable[AuditRecord]) -> tuple[SealedRule, ...]:
    rules = {(r.kind, r.namespace, r.name): r for r in (link.rules if link else ())}
    for spec in (record.spec for record in leaves):
        key = (spec.subject.kind, spec.subject.namespace, spec.subject.name)
        # Each record Archived repeats the rules. Failed evidence grows with the builds, so ``ReleaseRecords`` has it.
        if spec.action in (AuditAction.RESUMED, AuditAction.EVIDENCE_FAILED):
            rules.pop(key, None)
        elif spec.action in STATE_ACTIONS:
            rules[key] = SealedRule(*key, uid=spec.subject.uid, key=spec.key, sequence=spec.sequence)
    images = sorted((rule.sequence, key) for key, rule in rules.items() if rule.kind == IMAGE_DIGEST_KIND)
    for _, key in images[:-MAX_LINKED_IMAGES]:
        del rules[key]
    return tuple(rule for _, rule in sorted(rules.items()) if rule.key != DELETED_RULE_KEY)
