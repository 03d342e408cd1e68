"""Defines what each kind of audit record says: one type for each action, with which records are written and read.

A record's content is its "facts" (see ``facts.py``). ``read`` checks a whole record. ``Applied.of`` and
``Applied.among`` check only the facts that are then used, and raise UnreadableRecordError there. A fact has a default
if any version may have left it out. Where a docstring lists words such as Approved, those are the actions that have
that type.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final, Required, Self, TypedDict

from lockflight.api import reasons
from lockflight.api.auditrecord import LINK_ACTIONS, AuditAction, AuditRecord, AuditRecordSpec
from lockflight.api.common import ChangeType, Digest, Manifest, ObjectName, RoleCount, Tier, Time
from lockflight.api.environment_rules import RATIFICATION
from lockflight.api.history import EventType
from lockflight.api.promotion import Action, Phase, verification_outcome
from lockflight.api.schema import at
from lockflight.policy.audit.facts import Facts, UnreadableRecordError, salvage
lazy from lockflight.api.address import cluster_of
lazy from lockflight.api.analysis import Analysis
lazy from lockflight.api.artifacts import CheckedArtifact
lazy from lockflight.api.authorization import Authorization
lazy from lockflight.api.change_records import Activity, Incident
lazy from lockflight.api.changerequest import ChangeRequest, Observed, Schedule, StackRelease, Use
lazy from lockflight.api.coverage import Coverage
lazy from lockflight.api.evidence import Evidence, EvidenceWord
lazy from lockflight.api.failures import EvidenceFailure, ReplacedFailure, StoredBuild
lazy from lockflight.api.promotion import Execution, Following, HistoryEntry, WaveStatus
lazy from lockflight.api.release import Release, ReleaseType
lazy from lockflight.api.release_record import UNKNOWN, AdverseEvent, PrunedEntry
lazy from lockflight.api.removals import RemovalOptions
lazy from lockflight.api.reviews import ReviewedRange, SourceReading
lazy from lockflight.api.routes import RouteStatus
lazy from lockflight.api.running import RunningComponents
lazy from lockflight.api.scans import Scan, ScanReliance
lazy from lockflight.policy.audit.archive import LegalHold
lazy from lockflight.policy.audit.chain import Finding, Head, SealedRule

_Unread = Any
"""What is recorded for auditors as its object has it, and read by no code."""


class Event(Facts):
    """The facts of a record. These are in records of several kinds, and empty in the others."""

    environment: ObjectName = ""
    environments: tuple[str, ...] = ()
    application: ObjectName = ""
    release: ObjectName = ""
    release_digest: Digest | None = None
    namespace: ObjectName = ""
    plan_digest: str | None = None
    change_name: str | None = None
    """That of a bulk change begins with its namespace and a slash."""
    comment: str | None = None
    person: str | None = None
    """The ID of the person behind ``by``. As a fact, it is covered by the hash in every released version."""
    on_behalf_of: str | None = None
    on_behalf_of_person: str | None = None
    one_of: tuple[str, ...] = ()
    """Who may have made an edit, if the stamps allow several people."""
    not_before: Time | None = None
    """If what a person did was seen after an outage of the operator: when that began."""
    ended_at: Time | None = None
    """When access or an opening of the guard ended, which may be long before it could be recorded."""
    damaged: tuple[str, ...] = ()
    """Never stored: the facts that ``readable_part`` has left out, or has made up."""

    @classmethod
    def of(cls, record: AuditRecordSpec) -> Self:
        """The facts of a record that is known to be of this type."""
        event = object.__new__(cls)
        event._record, event._path = record, ""
        return event

    @classmethod
    def at(cls, record: AuditRecordSpec) -> Self | None:
        """Return the facts of any record if it is of this type, and otherwise None."""
        own = type_of(record)
        return own.of(record) if issubclass(own, cls) else None

    @classmethod
    def among(cls, records: Iterable[AuditRecord]) -> Iterator[Self]:
        """The facts of the records of this type."""
        return filter(None, (cls.at(each.spec) for each in records))

    @property
    def record(self) -> AuditRecordSpec:
        return self._record  # type: ignore[return-value]

    @cached_property
    def _json(self) -> Manifest:  # type: ignore[override]
        return self.record.facts

    @property
    def change_key(self) -> tuple[str, str]:
        """Namespace and name of the change of a promotion. A bulk change is in the operator's namespace."""
        namespace, _, name = (self.change_name or "").rpartition("/")
        return namespace or self.record.stack, name

    @property
    def cluster(self) -> str:
        """The cluster of ``namespace``; empty for the operator's own."""
        return cluster_of(self.namespace)


@dataclass(frozen=True, slots=True)
class Unreadable:
    """A record whose facts are not what this version expects."""

    record: AuditRecordSpec
    problem: str


def read(record: AuditRecordSpec) -> Event | Unreadable:
    """What a record says, in the type of its action. Using the facts of the result raises nothing."""
    event = type_of(record).of(record)
    try:
        event.check()
    except UnreadableRecordError as error:
        return Unreadable(record, str(error))
    return event


def readable_part(record: AuditRecordSpec) -> AuditRecordSpec:
    """A copy of a damaged record without the facts that cannot be read. Its fact ``damaged`` names them.

    The start and the end of a promotion get stand-ins for what they must have, so that no list loses them. Whoever
    shows or relies on one of those has to look at ``damaged``. Other records may still be unreadable.
    """
    event = type_of(record).of(record)
    of_start = {"action": Action.DEPLOY, "environment": UNKNOWN, "release": UNKNOWN}
    stand_ins = of_start if isinstance(event, Applied) else {"phase": Phase.FAILED} if type(event) is Finished else {}
    given, rest = event.dump(), event.salvaged().dump()
    damaged = {key for key in given if rest.get(key) != given[key]} | (stand_ins.keys() - rest.keys())
    return record.with_fields(facts=stand_ins | rest | {"damaged": sorted(damaged)})


# Entries of people

LOCKFLIGHT: Final = "Lockflight"
"""In place of a person: the operator acted according to its rules."""


def name_in(record: AuditRecord, user: str | None) -> str:
    """What people call a user that a record names. No user, or the operator's service account, is Lockflight."""
    operator = f"system:serviceaccount:{record.metadata.namespace}:lockflight"
    return user if user and user != operator else LOCKFLIGHT


class RecordedDecision(Facts):
    """A person's entry: in a list of a change, among the approvals that counted, or as a record of its own."""

    index: int | None = None
    role: str = ""
    by: str | None = None
    groups: tuple[str, ...] = ()
    decision: str | None = None
    deferred: bool = False
    generation: int | None = None
    plan_digest: str | None = None
    on_behalf_of: str | None = None
    ticket: str | None = None
    condition: str | None = None
    confirmed_by: str | None = None
    person: str | None = None
    on_behalf_of_person: str | None = None
    inferred: bool = False
    """Nothing says that it counted. Only for showing, never for a record."""

    def as_inferred(self) -> RecordedDecision:
        """A copy with that mark."""
        return RecordedDecision.like({**self._json, "inferred": True}, self._record)


class ListEntry(Event):
    """An entry in a list of its subject's status. ``as_model`` gives it as it is there."""

    list: str = ""
    index: int | None = None


DECISION_WORDS: Final = {
    AuditAction.APPROVED: "Approved",
    AuditAction.REFUSED: "Rejected",
    AuditAction.WITHDRAWN: "Withdrawn",
    AuditAction.DEFERRED: "Withdrawn",
}
"""The field ``decision`` of the approval that a record is about."""


class Said(ListEntry, RecordedDecision):
    """Submitted, and the base of the other entries of people. Who wrote it is in the record itself."""

    @cached_property
    def _json(self) -> Manifest:  # type: ignore[override]
        record = self.record
        return record.facts | {"by": record.by, "groups": record.groups, "decision": DECISION_WORDS.get(record.action)}

    @property
    def words(self) -> tuple[str | None, ...]:
        """What the person said."""
        return (self.comment,)


class Ticket(Facts):
    """A ticket in a change system. It has its address only if the operator has checked that."""

    key: str
    system: str = ""
    number: str | None = None
    url: str | None = None
    generation: int | None = None
    plan_digest: str | None = None
    taken_over: bool | None = None
    reading: TicketState | None = None


class TicketState(Facts):
    """A ticket as it was last read."""

    approval: str = ""


class Decided(Said):
    """Approved, SignedOff, Refused, Withdrawn, or Deferred."""

    confirms: tuple[int, ...] | None = None
    takes_back: tuple[int, ...] | None = None
    accepts_loss_of: tuple[str, ...] = ()
    relayed_from: Ticket | None = None
    no_delegation_from: str | None = None
    """For a withdrawal that does not count: in whose name it was written."""


class Attested(Said):
    """Somebody reported the result of a step, a verification, or a canary."""

    step: str | None = None
    result: str | None = None

    @property
    def words(self) -> tuple[str | None, ...]:
        """What the person said."""
        return self.step, self.result, self.comment


class Reviewed(Said):
    """The review of a change."""

    outcome: str = ""
    summary: str = ""
    accepts: tuple[str, ...] = ()
    revert_drift: str | None = None

    @property
    def words(self) -> tuple[str | None, ...]:
        """What the person said."""
        return self.outcome, self.summary


# Changes


class RecordedDebt(Facts):
    """A debt of a change."""

    gate: str
    settled_by: str | None = None
    approvals: tuple[RoleCount, ...] | None = None


class ChangeFacts(Facts):
    """A change as it was at a start, or at its end."""

    name: str = ""
    uid: str = ""
    generation: int | None = None
    creator: str | None = None
    editors: tuple[str, ...] = ()
    type: ChangeType | None = None
    title: str = ""
    release: ObjectName = ""
    releases: tuple[StackRelease, ...] = ()
    activity: Activity | None = None
    environments: tuple[str, ...] = ()
    requested_by: str | None = None
    plan_digest: str | None = None
    approvals: tuple[RecordedDecision, ...] = ()
    observed: tuple[Observed, ...] = ()
    incident: Incident | None = None
    debts: tuple[RecordedDebt, ...] = ()
    change_system: str | None = None
    ticket: Ticket | None = None
    covers: tuple[Coverage, ...] = ()
    used_by: tuple[Use, ...] = ()


class RecordedVerdict(Facts):
    """What a gate said."""

    gate: str = ""
    outcome: str = ""
    reason: str = ""
    message: str = ""


class RuleInForce(Facts):
    """The version of a rule that applied to a start."""

    kind: str = ""
    namespace: str = ""
    name: str = ""
    uid: str = ""
    generation: int | None = None
    digest: str = ""


class Began(Event):
    """A promotion or an activity began. An activity has no gates, and so neither verdicts nor rules."""

    authorization: Authorization | None = None
    """None in the records of early versions: see ``formats.records``."""
    verdicts: tuple[RecordedVerdict, ...] = ()
    rules: tuple[RuleInForce, ...] = ()

    @property
    def under(self) -> ChangeFacts:
        """The change that allowed it, which has no UID if there was none."""
        return self if isinstance(self, ChangeFacts) else getattr(self, "change", None) or ChangeFacts()

    @property
    def is_back_out(self) -> bool:
        """Whether it is a rollback under the change that it reverts, on the approvals of that deployment."""
        return any(each.reason == reasons.BACK_OUT for each in self.verdicts)

    @property
    def skipped(self) -> tuple[str, ...]:
        """The gates that an emergency skipped."""
        return self.authorization.skipped if self.authorization else ()

    def verdict_of(self, gate: str) -> RecordedVerdict:
        """An empty one if that gate said nothing."""
        return next((each for each in self.verdicts if each.gate == gate), None) or RecordedVerdict()


class Started(Began, ChangeFacts):
    """An activity was allowed to begin."""

    schedule: Schedule | None = None


class ChangeEnded(Event, ChangeFacts):
    """Finished, of a change."""

    phase: str = ""
    reason: str | None = None
    message: str | None = None
    outcome: str | None = None


class Described(Event):
    """A change itself, with an outline of its release."""

    change_request: ChangeRequest
    requested_release: Release | None = None
    omitted: tuple[str, ...] = ()
    """The fields of its status for which the record had no room."""

    @property
    def debts(self) -> tuple[RecordedDebt, ...]:
        """The change's debts, without the cost of reading the whole change."""
        return self._status.debts

    @property
    def used_by(self) -> tuple[Use, ...]:
        """The promotions that have used the change, without the cost of reading the whole change."""
        return self._status.used_by

    @property
    def _status(self) -> ChangeFacts:
        match self._json:
            case {"changeRequest": {"status": dict(status)}}:
                return ChangeFacts.like(status, self._record, "changeRequest.status.")
        self.check()
        return ChangeFacts()


def ratification_debt(record: AuditRecordSpec) -> RecordedDebt | None:
    """The debt of a ratification in a change's record Described or Finished."""
    change = Described.at(record) or ChangeEnded.at(record)
    return next((each for each in change.debts if each.gate == RATIFICATION), None) if change else None


class TicketUpdated(Event, Ticket):
    """A ticket was opened, approved, rejected, or canceled."""

    event: str = ""


class Operated(Event):
    """Somebody wrote to an object in a way that the rules allow."""

    object: str = ""
    what: str = ""
    changed_by: str | None = None


class Unauthorized(ListEntry, Operated):
    """A change by hand that was found. Its author is taken from managedFields, which proves nothing."""

    first_seen: Time | None = None


class Overridden(Event):
    """A promotion passed a freeze with approvals. The key is the UID of the promotion."""

    reason: str = ""
    change: str = ""
    justification: str = ""
    promotion: str = ""
    approvals: tuple[RecordedDecision, ...] = ()


class Access(Event):
    """AccessGranted or AccessEnded."""

    level: str = ""
    subjects: tuple[str, ...] = ()
    until: str = ""
    change: str = ""


class GuardChanged(Event):
    """GuardOpened or GuardClosed. ``as_model`` gives the Opening."""

    since: str = ""
    until: str = ""
    reason: str | None = None
    writes: tuple[Operated, ...] = ()


# Promotions


class Component(Facts):
    """One Helm release of a promotion, or of its plan."""

    name: str = ""
    helm_release: ObjectName = ""
    state: str = ""
    revision: int = 0
    images: tuple[str, ...] = ()


class Check(Facts):
    """The result of a verification."""

    name: str = ""
    state: str = ""
    no_tests: bool = False

    @property
    def outcome(self) -> str:
        """The word with which people are told it."""
        return verification_outcome(self.state, no_tests=self.no_tests)


class PromotionEvent(Event):
    """What all records about the work of a promotion have."""

    action: Action = Action.DEPLOY
    adoption: bool | None = None
    removal: RemovalOptions | None = None
    current_values: bool | None = None
    earlier_secrets: bool | None = None
    follows: Following | None = None
    confirmed: bool | None = None
    editors: tuple[str, ...] = ()
    creator: str | None = None
    stated_reason: str | None = None
    components: tuple[Component, ...] = ()

    @property
    def hands_over(self) -> bool:
        """Whether it is a removal that keeps everything running."""
        return self.removal is not None and bool(self.removal.keep_running)

    @property
    def left_in(self) -> str | None:
        """The namespace of the copy that it removes, if it leaves the application's target alone."""
        return self.removal.left_in if self.removal is not None else None


class RecordedOrigin(Facts):
    """The type of a release, the train that it names, and when its lead time began."""

    type: ReleaseType | None = None
    train: str | None = None
    committed_at: Time | None = None
    created_at: Time | None = None


class Commit(Facts):
    """The commit of a release."""

    id: str
    repository: str = ""
    hotfix: bool = False


class RecordedPlan(Facts):
    """What a promotion applies."""

    components: tuple[Component, ...] = ()


class ReviewRule(Facts):
    """The rule about reviews that applied. ``as_model`` gives the rest of it."""

    branches: tuple[str, ...] = ()


class Applied(PromotionEvent, Began):
    """A promotion is about to use Helm in one cluster. A removal whose release was deleted has no application."""

    required = ("action", "environment", "release")
    tier: Tier | None = None
    version: str = ""
    origin: RecordedOrigin | None = None
    reversible: bool | None = None
    evidence: tuple[Evidence, ...] = ()
    attested: tuple[EvidenceWord, ...] = ()
    uncounted_waivers: tuple[int, ...] = ()
    replaced_failures: tuple[ReplacedFailure, ...] = ()
    reviews: tuple[ReviewedRange, ...] = ()
    review_rule: ReviewRule | None = None
    commit: Commit | None = None
    authors: tuple[str, ...] = ()
    run_started_by: str | None = None
    bought: tuple[str, ...] | None = None
    scans: ScanReliance | None = None
    covers: _Unread = None
    plan: RecordedPlan | None = None
    removes: tuple[str, ...] = ()
    handed_over_at: Mapping[str, str] = {}
    """For each Helm release that it takes back. The record of the handover may be archived long before."""
    may_replace: tuple[str, ...] = ()
    unlisted: _Unread = None
    route: RouteStatus | None = None
    artifacts: tuple[CheckedArtifact, ...] = ()
    change: ChangeFacts | None = None
    holder: str | None = None
    fencing: int | None = None

    @property
    def is_uninstall_rollback(self) -> bool:
        """Whether it is a removal that rolls back a first deployment."""
        # Gates rely on it, and on nothing else in the authorization.
        return bool(at(self._json, "authorization", "undoesInstallation"))

    @property
    def had_rules_of_custody(self) -> bool:
        """Whether reviews or artifacts were checked for it, even if what was recorded of them is damaged."""
        return bool(self.only("review_rule", "artifacts"))

    @property
    def release_text(self) -> str:
        """Such as "payments 2.4.0". The removal of a release that was deleted only knows its name."""
        return f"{self.application} {self.version}" if self.application and self.version else self.release

    @property
    def images(self) -> tuple[str, ...]:
        """Those of its plan."""
        return tuple(image for each in (self.plan.components if self.plan else ()) for image in each.images)


class Tool(Facts):
    """Argo CD or Flux."""

    artifact: str | None = None


class Prepared(PromotionEvent):
    """An artifact is about to be pinned that the record Applied could not name yet."""

    helm_release: str = ""
    tool: Tool | None = None


class Verified(PromotionEvent):
    """A promotion has passed its verification. A record with a key is about one of several clusters."""

    verification: tuple[Check, ...] = ()
    canaries: tuple[_Unread, ...] = ()


class RolledBack(PromotionEvent):
    """A promotion is about to undo what it has applied."""

    way: str = ""
    why: str = ""


class Measured(PromotionEvent):
    """The result of a soak or a watch period, or a note without times that the rollback after one is blocked."""

    period: str = ""
    state: str = ""
    message: str = ""
    until: Time | None = None
    finished_at: Time | None = None
    analyses: tuple[Analysis, ...] = ()
    remediation: str | None = None
    rollback: str | None = None
    rollback_blocked: str | None = None

    @property
    def has_failed_watch(self) -> bool:
        """Whether the release became unhealthy after it was verified."""
        return (self.period, self.state) == ("Watch", "Failed")


class Course(Facts):
    """When a promotion reached each stage, and what it left, as in its status."""

    application: str | None = None
    deployed_at: Time | None = None
    verified_at: Time | None = None
    finished_at: Time | None = None
    left: RunningComponents | None = None
    execution: Execution | None = None
    authorization: Authorization | None = None
    waves: tuple[WaveStatus, ...] = ()
    verification: tuple[Check, ...] = ()


class Finished(PromotionEvent):
    """The end of a promotion."""

    phase: Phase
    reason: str | None = None
    message: str | None = None
    clusters: Mapping[str, str] = {}
    """The state of each cluster, if the environment has several."""
    steps: tuple[_Unread, ...] = ()
    canaries: tuple[_Unread, ...] = ()
    attestations: tuple[_Unread, ...] = ()
    history: tuple[HistoryEntry, ...] = ()
    course: Course | None = None
    """None in the records of earlier versions: see ``formats.records``."""
    left_changes: bool | None = None
    uncounted_sign_offs: tuple[int, ...] = ()
    analyses: tuple[_Unread, ...] = ()
    """The analyses of metrics, unless a Verified record has them."""
    verdicts: tuple[RecordedVerdict, ...] = ()
    """The verdicts of the gates, unless an Applied record has them."""

    @property
    def is_uninstall_rollback(self) -> bool:
        """Whether it is a removal that rolled back a first deployment."""
        permit = self.course.authorization if self.course else None
        return permit is not None and bool(permit.undoes_installation)


class DriftCorrected(Event):
    """The operator is about to revert drift in the environment that is its subject."""

    drift: tuple[str, ...] = ()
    digest: str | None = None
    revisions: str | None = None
    promotion: str = ""
    components: tuple[Component, ...] = ()
    """With the revisions that it makes. Not stored in format 1."""
    asked: str = ""

    @property
    def names_revisions(self) -> bool:
        """Whether it has ``components`` at all."""
        return self._json.get("components") is not None


# Releases. What gates hold against one has to fit whole.


class EvidenceFailed(Event):
    """All failed evidence of a release digest."""

    must_fit_whole = True
    failures: tuple[EvidenceFailure, ...]


class ReleaseRejected(Event):
    """A change that would have brought this content was rejected."""

    required, must_fit_whole = ("change_name",), True
    build: StoredBuild | None = None


class AdverseEventRecorded(Event):
    """Something speaks against a release, or no longer does."""

    must_fit_whole = True
    adverse_event: AdverseEvent

    @property
    def held_change(self) -> str | None:
        """The UID of the change whose hold it is about, even if the rest cannot be read."""
        match self._json:
            case {"adverseEvent": {"event": {"type": EventType.HELD}, "sourceUID": str(uid)}}:
                return uid
        return None

    def still_tells(self, name: str) -> Any:
        """One field of an event that cannot be read whole; None if that is damaged, too."""
        return salvage(self._json.get("adverseEvent"), name, AdverseEvent)


class Scanned(Event):
    """All scans of an image."""

    must_fit_whole = True
    scans: tuple[Scan, ...]


class Waived(Event):
    """Findings were waived, or a waiver was withdrawn. Who did so is in the record itself."""

    must_fit_whole = True
    entry: EvidenceWord


class SourceRead(Event):
    """What a Git server answered about the commits of a release."""

    version: str = ""
    digest: str = ""
    reading: SourceReading


# Rules

Difference = TypedDict("Difference", {"path": Required[str], "from": Any, "to": Any}, total=False)
"""At a JSON pointer (RFC 6901). A side is absent if the field was."""


class Baseline(Facts):
    """The digest that approvals of a baseline need since values of the chart have changed."""

    uid: str
    generation: int
    plan_digest: str


class RuleEvent(Event):
    """A version of a rule."""

    generation: int | None = None
    spec: Mapping[str, Any] = {}
    """As that version of Lockflight had it, with masks for secrets."""

    @property
    def tier(self) -> str | None:
        """That of an environment."""
        return self.spec.get("tier")


class RulesChanged(RuleEvent):
    """A rule was created, edited, or deleted."""

    digest: str | None = None
    diff: tuple[Difference, ...] | None = None
    """From the edit before it, which may never have been in force. None if that is not known."""
    creator: str | None = None
    editors: tuple[str, ...] = ()
    stays_in_force: int | None = None
    """For an edit that needs approval: the generation that applies until a record TookEffect follows."""
    deleted: bool = False
    baselines: tuple[Baseline, ...] = ()

    @property
    def is_personal(self) -> bool:
        """Whether it is about the messages to one person, which are no rule."""
        return self.record.subject.kind == "Notifier" and bool(self.spec.get("person"))


class TookEffect(RuleEvent):
    """An edit got its approvals. Only that of a freeze has its spec."""

    replaces: int | None = None
    approved_by: tuple[str | None, ...] = ()


class PolicyTampered(Event):
    """The self-test of the admission policies failed."""

    problem: str = ""


# The audit trail itself


class NotCompared(Facts):
    """A namespace whose Helm storage the operator could not read."""

    namespace: str
    problem: str = ""


class Compared(Event):
    """The operator compared the chain with Helm's storage."""

    up_to: Head | None = None
    namespaces: tuple[str, ...] = ()
    not_compared: tuple[NotCompared, ...] = ()
    helm_releases: int = 0
    revisions: int = 0
    findings: tuple[Finding, ...] = ()
    more_findings: int = 0


class LossesListed(Event):
    """LossAccepted, and the base of the other records that list all accepted losses of their chain."""

    losses: Any = ()
    """``read_losses`` reads them, here and in a backup."""


class LinkedReleases(Facts):
    """What the archived records said about releases. Entries are read one by one, so a bad one affects no other."""

    must_fit_whole = True
    promotions: tuple[Any, ...] = ()
    events: tuple[Any, ...] = ()
    versions: tuple[Any, ...] = ()
    failures: tuple[Any, ...] = ()


class Linked(LossesListed):
    """Archived or Imported: it stands for the records that are only in the archive. See ``ArchiveLink``."""

    up_to: Head
    began: Time
    records: int | None = None
    kept: Mapping[str, tuple[str, ...]] = {}
    kept_late_decisions: bool | None = None
    rules: tuple[SealedRule, ...] = ()
    hold: LegalHold | None = None
    releases: LinkedReleases | None = None


class Owed(Facts):
    """A change from after a backup that was carried out, and not closed."""

    change: str
    debts: tuple[str, ...]
    restored: bool


class Lost(Facts):
    """A Helm release that was lost with the hub."""

    namespace: str
    helm_release: str


class Restored(LossesListed):
    """The hub was restored from a backup."""

    backup: str = ""
    signed_up_to: int
    objects: int = 0
    notes: tuple[str, ...] = ()
    owing: tuple[Owed, ...] = ()
    lost: tuple[Lost, ...] = ()
    unknown_record: str | None = None
    """A lost record that may have spoken against any release."""


class Pruned(Event):
    """Objects were copied to the archive, to be deleted."""

    entries: tuple[PrunedEntry, ...]


class LegalHoldChanged(Event):
    """Held, with the ``text`` of the hold, or Released, with what was ``held``."""

    text: str = ""
    held: str = ""


TYPES: Final[Mapping[AuditAction, type[Event]]] = {
    **dict.fromkeys((*DECISION_WORDS, AuditAction.SIGNED_OFF), Decided),
    **dict.fromkeys((AuditAction.ABORTED, AuditAction.PUT_ON_HOLD, AuditAction.RESUMED), Event),
    **dict.fromkeys((AuditAction.ACCESS_GRANTED, AuditAction.ACCESS_ENDED), Access),
    **dict.fromkeys((AuditAction.GUARD_OPENED, AuditAction.GUARD_CLOSED), GuardChanged),
    **dict.fromkeys(LINK_ACTIONS, Linked),
    **dict.fromkeys((AuditAction.HELD, AuditAction.RELEASED), LegalHoldChanged),
    AuditAction.SUBMITTED: Said,
    AuditAction.ADVERSE_EVENT: AdverseEventRecorded,
    AuditAction.LOSS_ACCEPTED: LossesListed,
    **{
        AuditAction(each.__name__): each
        for each in (
            Applied, Attested, Compared, Described, DriftCorrected, EvidenceFailed, Finished, Measured, Operated,
            Overridden, PolicyTampered, Prepared, Pruned, ReleaseRejected, Restored, Reviewed, RolledBack, RulesChanged,
            Scanned, SourceRead, Started, TicketUpdated, TookEffect, Unauthorized, Verified, Waived,
        )
    },
}  # fmt: skip


def type_of(record: AuditRecordSpec) -> type[Event]:
    """The type of a record's facts. Only the end of a change and that of a promotion share an action."""
    found = TYPES[record.action]
    return ChangeEnded if found is Finished and record.subject.kind == "ChangeRequest" else found
