"""Checks the decisions in a backup's objects against the archived audit trail, before they are restored.

A backup names the last record of each stack's chain, and is signed. So the records up to there are "signed", too, and
only they can prove an approval or a deployment. "Later" records can only take something away. Otherwise, whoever writes
to the archive could mark a release as verified, so that a rollback would lead to it. Helm's labels are no proof either:
whoever can write Secrets in the target can set them.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from typing import Final

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec, record_name
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ChangeType, Manifest
from lockflight.api.in_force import InForce
from lockflight.api.models import AnyObject, Living, Rule
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import DeploymentRecord, Release
from lockflight.policy.audit.archive import link_of
from lockflight.policy.audit.backup.format import Backup, BackupError
from lockflight.policy.audit.backup.objects import parse
from lockflight.policy.audit.chain import AuditEntry, ChainVerifier, genesis, identity
from lockflight.policy.audit.due_entries import change_entries, promotion_entries, rule_entries
from lockflight.policy.audit.events import AdverseEventRecorded, Applied, Decided, Event, Finished, RulesChanged
from lockflight.policy.audit.facts import UnreadableRecordError
from lockflight.policy.audit.losses import AcceptedGaps, Gap, GapFinder
from lockflight.policy.releases.base_release import all_deployment_records

_DECISIVE_FACTS: Final = (
    "role", "generation", "plan_digest", "on_behalf_of", "ticket", "confirms", "takes_back", "accepts_loss_of",
    "result", "outcome", "revert_drift",
)  # fmt: skip
"""What a person's entry and its record must agree on, besides the author."""
_PROVING_FACTS: Final = (*_DECISIVE_FACTS, "phase", "application", "environment", "release_digest")
"""All that is kept of a signed record."""


class EffectOfRecord(Enum):
    """What a record from after the backup means for the object that it names."""

    OUTDATES = auto()
    """Its decisions are no longer those of the backup."""
    RESTRICTS = auto()
    """It is restored together with the hold or the failure in the record."""
    NONE = auto()
    """No decision about it has changed. Any later record of a promotion still leaves its result in doubt."""


EFFECTS: Final[Mapping[AuditAction, EffectOfRecord]] = {
    AuditAction.SUBMITTED: EffectOfRecord.OUTDATES,
    AuditAction.APPROVED: EffectOfRecord.OUTDATES,
    AuditAction.REFUSED: EffectOfRecord.OUTDATES,
    AuditAction.WITHDRAWN: EffectOfRecord.OUTDATES,
    AuditAction.DEFERRED: EffectOfRecord.OUTDATES,
    AuditAction.APPLIED: EffectOfRecord.OUTDATES,
    AuditAction.STARTED: EffectOfRecord.OUTDATES,
    AuditAction.ROLLED_BACK: EffectOfRecord.OUTDATES,
    AuditAction.ATTESTED: EffectOfRecord.OUTDATES,
    AuditAction.VERIFIED: EffectOfRecord.OUTDATES,
    AuditAction.SIGNED_OFF: EffectOfRecord.OUTDATES,
    AuditAction.REVIEWED: EffectOfRecord.OUTDATES,
    AuditAction.FINISHED: EffectOfRecord.OUTDATES,
    AuditAction.UNAUTHORIZED: EffectOfRecord.OUTDATES,
    AuditAction.RULES_CHANGED: EffectOfRecord.OUTDATES,
    AuditAction.TOOK_EFFECT: EffectOfRecord.OUTDATES,
    AuditAction.ACCESS_GRANTED: EffectOfRecord.OUTDATES,
    AuditAction.ACCESS_ENDED: EffectOfRecord.OUTDATES,
    AuditAction.ABORTED: EffectOfRecord.OUTDATES,
    AuditAction.TICKET_UPDATED: EffectOfRecord.OUTDATES,
    AuditAction.PUT_ON_HOLD: EffectOfRecord.RESTRICTS,
    AuditAction.RESUMED: EffectOfRecord.RESTRICTS,
    AuditAction.EVIDENCE_FAILED: EffectOfRecord.RESTRICTS,
    AuditAction.SCANNED: EffectOfRecord.RESTRICTS,
    # A later waiver is lost, and a later withdrawal is added: see policy.supply_chain.scans.keeping.
    AuditAction.WAIVED: EffectOfRecord.NONE,
    AuditAction.OVERRIDDEN: EffectOfRecord.NONE,
    AuditAction.DRIFT_CORRECTED: EffectOfRecord.NONE,
    AuditAction.MEASURED: EffectOfRecord.NONE,
    AuditAction.PREPARED: EffectOfRecord.NONE,
    AuditAction.DESCRIBED: EffectOfRecord.NONE,
    AuditAction.SOURCE_READ: EffectOfRecord.NONE,
    AuditAction.COMPARED: EffectOfRecord.NONE,
    AuditAction.OPERATED: EffectOfRecord.NONE,
    AuditAction.GUARD_OPENED: EffectOfRecord.NONE,
    AuditAction.GUARD_CLOSED: EffectOfRecord.NONE,
    AuditAction.RESTORED: EffectOfRecord.NONE,
    # Gates read these in the audit trail, which is restored whole.
    AuditAction.RELEASE_REJECTED: EffectOfRecord.NONE,
    AuditAction.ADVERSE_EVENT: EffectOfRecord.NONE,
    # These are about the audit trail or the installation, which no backup contains.
    AuditAction.POLICY_TAMPERED: EffectOfRecord.NONE,
    AuditAction.ARCHIVED: EffectOfRecord.NONE,
    AuditAction.LOSS_ACCEPTED: EffectOfRecord.NONE,
    AuditAction.PRUNED: EffectOfRecord.NONE,
    AuditAction.IMPORTED: EffectOfRecord.NONE,
    AuditAction.HELD: EffectOfRecord.NONE,
    AuditAction.RELEASED: EffectOfRecord.NONE,
}


@dataclass(slots=True)
class Trail:
    """The archived records, divided at the time of a backup. Of the signed ones, only what its objects need."""

    signed: dict[bytes, AuditRecordSpec] = field(default_factory=dict)
    """By identity."""
    passed: set[tuple[str, object, object]] = field(default_factory=set)
    """Stack, environment, and release digest of the promotions that succeeded."""
    later: list[AuditRecordSpec] = field(default_factory=list)
    later_by_uid: defaultdict[str, list[AuditRecordSpec]] = field(default_factory=lambda: defaultdict(list))
    """Later records about an object, and about deployments that used it."""
    starts: dict[str, AuditRecordSpec] = field(default_factory=dict)
    """The first signed record Applied of each promotion, by UID. Its key may name a cluster."""
    started: set[str] = field(default_factory=set)
    """The UIDs of all promotions with such a record, including those that the backup does not refer to."""

    def objection(self, obj: Living) -> str | None:
        """Why the decisions in an object cannot be taken as they are; None if they can."""
        if later := self.later_by_uid.get(obj.metadata.uid):
            return f"it changed after the backup ({describe(later[0])})"
        return self._unproven(obj)

    def keeps_version_in_force(self, obj: Living) -> bool:
        """Whether the backup proves that version of a rule, and later records are only about edits that wait."""
        in_force = obj.status.in_force if isinstance(obj, Rule) else None
        if in_force is None or self._unproven(obj):
            return False
        return all(_is_about_waiting_edit(spec, in_force) for spec in self.later_by_uid.get(obj.metadata.uid, ()))

    def why_unproven(self, entry: AuditEntry) -> str | None:
        """None if a signed record agrees with this entry of an object in the backup."""
        record = self.signed.get(entry.id)
        if record is not None and _agree(entry, record):
            return None
        problem = "has no audit record" if record is None else f"differs from {describe(record)}"
        return f"{entry.action} {entry.key}".strip() + f" {problem}"

    def _unproven(self, obj: Living) -> str | None:
        if problem := next(filter(None, map(self.why_unproven, _decisions(obj))), None):
            return problem
        if isinstance(obj, Promotion) and obj.status.deployed_at and self.applied(obj.metadata.uid) is None:
            return "its deployment has no audit record"
        return None

    def proves(self, deployment_record: DeploymentRecord) -> bool:
        """Whether this release was deployed to this environment, and passed it if the deployment record says so."""
        applied = self.applied(deployment_record.promotion_uid)
        if applied is None or (applied.environment, applied.release_digest) != (
            deployment_record.name,
            deployment_record.digest,
        ):
            return False
        is_signed = deployment_record.with_fields(unhealthy=None, needs_check=None).signed
        return not is_signed or (applied.record.stack, deployment_record.name, deployment_record.digest) in self.passed

    def applied(self, uid: str) -> Applied | None:
        """The signed record of a promotion's first Helm action."""
        return Applied.of(self.starts[uid]) if uid in self.starts else None


class TrailDivider:
    """Verifies that the archive has the chains that the backup names, and divides them. Raises BackupError.

    It takes one record at a time: years of them do not fit into memory.
    """

    def __init__(self, backup: Backup) -> None:
        self._backup, self._trail = backup, Trail()
        self._verifiers = {stack: ChainVerifier(stack, [chain.head]) for stack, chain in backup.chains.items()}
        self._finders = defaultdict(GapFinder, {stack: GapFinder() for stack in backup.chains})
        self._linked: dict[str, int] = {}
        """By stack: up to where the last link in the backup's part of the chain stands for earlier records."""
        self._needed = {each for manifest in backup.objects for each in _references(manifest)}

    def add(self, stack: str, record: AuditRecord) -> None:
        """Take in the next record of a stack."""
        spec, chain = record.spec, self._backup.chains.get(stack)
        self._finders[stack].add(spec.sequence, spec)
        if chain is not None:
            self._verifiers[stack].add(record)
        if chain is not None and spec.sequence <= chain.head.sequence:
            self._add_signed(stack, spec)
            return
        self._trail.later.append(spec)
        for uid in _concerned(spec):
            self._trail.later_by_uid[uid].append(spec)

    def gaps(self) -> dict[str, list[Gap]]:
        """After the last record: what is missing of each stack, apart from the losses that the backup lists."""
        found = {}
        for stack, finder in self._finders.items():
            chain = self._backup.chains.get(stack)
            if gaps := finder.gaps(chain.losses, chain.head.sequence) if chain else finder.gaps():
                found[stack] = gaps
        return found

    def without_lost_links(self) -> Backup:
        """Return the backup with an earlier start for each chain that has lost its last link (an Archived record).

        Such a chain then begins with the records that the link stood for.
        """
        chains = dict(self._backup.chains)
        for stack in self.gaps().keys() & chains.keys():
            chains[stack] = replace(chains[stack], first=min(chains[stack].first, self._linked.get(stack, 0) + 1))
        return replace(self._backup, chains=chains)

    def trail(self, accepted: Mapping[str, AcceptedGaps] | None = None) -> Trail:
        """The result, after the last record. ``accepted`` are further losses, by stack. Raises BackupError."""
        for stack, verifier in sorted(self._verifiers.items()):
            losses = [
                *self._backup.chains[stack].losses,
                *([accepted[stack]] if accepted and stack in accepted else []),
            ]
            if findings := verifier.findings(genesis(stack), losses=losses):
                msg = (
                    f"the archive does not have the audit trail that backup {self._backup.name} belongs to: "
                    f"{findings[0].flaw}: {findings[0].record}: {findings[0].message}. Give the operator the complete "
                    "archive of the lost hub"
                )
                raise BackupError(msg)
        return self._trail

    def _add_signed(self, stack: str, spec: AuditRecordSpec) -> None:
        trail, uid = self._trail, spec.subject.uid
        if (link := link_of(spec)) is not None:
            self._linked[stack] = link.up_to.sequence
        if (entry := identity(uid, spec.action, spec.key)) in self._needed:
            trail.signed[entry] = _as_proof(spec)
        if spec.action is AuditAction.APPLIED:
            trail.started.add(uid)
            if uid in self._needed and uid not in trail.starts:
                trail.starts[uid] = _as_proof(spec)
        # A damaged record proves nothing.
        with suppress(UnreadableRecordError):
            if (end := Finished.at(spec)) and end.release_digest in self._needed and end.phase is Phase.SUCCEEDED:
                trail.passed.add((stack, end.environment, end.release_digest))


def _references(manifest: Manifest) -> Iterator[str | bytes]:
    """What a restore of the object looks up: identities of entries, UIDs of promotions, and digests of releases."""
    obj = parse(manifest)
    yield (manifest.get("restored") or manifest["metadata"]).get("uid", "")
    if obj is not None:
        yield from (entry.id for entry in _decisions(obj))
    if isinstance(obj, Release):
        for deployment_record in all_deployment_records(obj):
            yield from (deployment_record.promotion_uid, deployment_record.digest)


def _as_proof(spec: AuditRecordSpec) -> AuditRecordSpec:
    return spec.with_fields(facts=Event.of(spec).only(*_PROVING_FACTS), previous="", hash="")


def revived(objects: Iterable[AnyObject], later: Iterable[AuditRecordSpec]) -> str | None:
    """The first of the objects whose decisions were used or taken back by a later record, as a message."""
    ending = (AuditAction.WITHDRAWN, AuditAction.DEFERRED, AuditAction.REFUSED, AuditAction.APPLIED)
    by_uid = {uid: spec for spec in later if spec.action in ending for uid in _concerned(spec)}
    for obj in objects:
        if (spec := by_uid.get(obj.metadata.uid)) is not None:
            return f"{obj.kind} {obj.metadata.namespace}/{obj.metadata.name} is older than record {describe(spec)}"
    return None


def describe(spec: AuditRecordSpec) -> str:
    """A record in a message."""
    return f"{record_name(spec.stack, spec.sequence)}: {spec.action}{f' by {spec.by}' if spec.by else ''}"


def _concerned(spec: AuditRecordSpec) -> Iterator[str]:
    """The UIDs of the objects that are no longer as they were before this record."""
    if EFFECTS.get(spec.action, EffectOfRecord.OUTDATES) is EffectOfRecord.OUTDATES:
        yield spec.subject.uid
    if (adverse := AdverseEventRecorded.at(spec)) and adverse.held_change:
        # The hold of a change has no other record.
        yield adverse.held_change
    if (start := Applied.at(spec)) and start.change:
        yield start.change.uid
        if start.change.if_readable("type") not in (ChangeType.NORMAL, ChangeType.EMERGENCY):
            # The uses of a standard change are limited.
            yield from (rule.uid for rule in start.rules if rule.kind == "StandardChange")


def _is_about_waiting_edit(spec: AuditRecordSpec, in_force: InForce) -> bool:
    if edit := RulesChanged.at(spec):
        return edit.stays_in_force == in_force.generation
    if spec.action not in (AuditAction.APPROVED, AuditAction.REFUSED, AuditAction.WITHDRAWN):
        return False
    entry = Decided.of(spec)
    return entry.generation not in (None, in_force.generation) and entry.plan_digest not in (None, in_force.plan_digest)


def _decisions(obj: Living) -> Iterable[AuditEntry]:
    if isinstance(obj, Promotion):
        return promotion_entries(obj)
    return change_entries(obj) if isinstance(obj, ChangeRequest) else rule_entries(obj)


def _agree(entry: AuditEntry, record: AuditRecordSpec) -> bool:
    facts = _DECISIVE_FACTS if entry.by else ("phase",)
    same_author = (entry.by, entry.groups) == (record.by, record.groups)
    return same_author and entry.says(Event).only(*facts) == Event.of(record).only(*facts)
