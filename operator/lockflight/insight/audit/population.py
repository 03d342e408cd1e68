"""Lists every change to an environment from audit records, with the people who took part in it.

Auditors call this list the population, and draw their samples from it. A row is a ``RecordedChange``: a deployment, a
rollback, or an edit by hand, for example. A "start" is the record that says that a deployment or an activity began.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, tzinfo
from enum import StrEnum
from itertools import chain
from typing import Any, Final

from lockflight.api import reasons
from lockflight.api.analysis import AnalysisState, WatchStatus
from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec
from lockflight.api.change_records import ReviewOutcome
from lockflight.api.changerequest import ChangeRequest, Use
from lockflight.api.common import abridged
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.reasons import STANDARD_PATTERN
from lockflight.formats import records as older
from lockflight.policy.approvals.counted import approvals_in_status, standing_approvals
from lockflight.policy.audit.events import (
    LOCKFLIGHT,
    Applied,
    Began,
    ChangeEnded,
    Decided,
    Described,
    DriftCorrected,
    Event,
    Finished,
    Measured,
    Overridden,
    RecordedDecision,
    Reviewed,
    RulesChanged,
    Started,
    Ticket,
    TicketUpdated,
    Unauthorized,
    name_in,
)
from lockflight.policy.changes.account.outcome import describe_review, use_setbacks
from lockflight.policy.changes.removal_text import removal_noun
from lockflight.policy.history.outcome import Outcome
from lockflight.policy.history.trail import SealedOutcomes
from lockflight.policy.promotions.analysis.watch import is_inconclusive

HEADERS: Final = ("Raised by", "Approved by", "Released by", "Reviewed by")
"""The columns of ``people`` and ``people_in``."""


def people(change: ChangeRequest, promotions: Iterable[Promotion], records: Iterable[AuditRecord]) -> tuple[str, ...]:
    """Return ``people_in`` for a change, given any ``records``. ``promotions`` stand in for missing start records."""
    used = {use.promotion_uid for use in change.status.used_by}
    starts = [r for r in records if r.spec.action is AuditAction.APPLIED and r.spec.subject.uid in used]
    return people_in(starts, change, [each for each in promotions if each.metadata.uid in used])


def people_in(
    records: Sequence[AuditRecord], change: ChangeRequest | None = None, promotions: Sequence[Promotion] = ()
) -> tuple[str, ...]:
    """Return who raised, approved, released, and reviewed a change, as four texts.

    ``records`` are about the change and its promotions, oldest first. A start says whose approvals counted for it.
    Without one, only the change says which have expired or did not count.
    """
    applied, starts = list(Applied.among(records)), list(Began.among(records))
    own = [each for each in records if each.spec.subject.kind == "ChangeRequest"]
    raised = [each.creator for each in (*ChangeEnded.among(own), *(start.under for start in applied))]
    raised += (each.spec.by for each in own if each.spec.action is AuditAction.SUBMITTED)
    reviewed = [f"{each.by} ({each.role})" for each in Reviewed.among(own)]
    if change is not None:
        status = change.status
        raised = [LOCKFLIGHT] if change.spec.unauthorized else [change.metadata.creator, *raised]
        raised += (each.by for each in status.submissions)
        reviewed += (f"{each.by} ({each.role})" for each in status.review)
    if starts:
        approved = _names(approval for start in starts for approval in approvals_of_start(start, starts))
    else:
        approved = _names(approvals_in_status(change) if change else _last_approvals(own))
    released = [*(each.creator for each in applied), *(each.metadata.creator for each in promotions)]
    return _distinct_names(raised, approved, released, reviewed)


def _last_approvals(records: Sequence[AuditRecord]) -> Sequence[RecordedDecision]:
    """The approvals of a change as it ended, or else as it was last decided on."""
    decided, ends = list(Decided.among(records)), list(ChangeEnded.among(records))
    if ends:
        # If the starts are in the archive, the end of the change still says which approvals they had.
        return standing_approvals(older.decisions_behind(ends[-1], decided), ends[-1].generation, ends[-1].plan_digest)
    return standing_approvals(decided, decided[-1].generation, decided[-1].plan_digest) if decided else ()


def describe_taken_back(outcomes: Iterable[Outcome | None], zone: tzinfo, now: datetime) -> list[str]:
    """A line for each of these deployments that was taken back."""
    taken_back = (outcome for outcome in outcomes if outcome is not None and outcome.is_taken_back)
    return [*dict.fromkeys(f"{each.version} in {each.environment}: {each.describe(zone, now)}" for each in taken_back)]


def approvers(decisions: Iterable[RecordedDecision]) -> tuple[str, ...]:
    """Who has approved, and did not withdraw the approval."""
    return _names(standing_approvals(decisions))


def describe_approval(entry: RecordedDecision) -> str:
    """Who gave an approval, in which role, under which condition, and whether it is only inferred that it counted."""
    person = " for ".join(filter(None, (None if entry.ticket else str(entry.by), entry.on_behalf_of)))
    notes = [entry.role, "relayed from the ticket" if entry.ticket else None]
    if entry.condition:
        confirmed = f", confirmed by {entry.confirmed_by}" if entry.confirmed_by else ""
        notes.append(f"condition: {entry.condition}{confirmed}")
    if entry.inferred:
        notes.append("inferred")
    return f"{person} ({', '.join(filter(None, notes))})"


def _names(approvals: Iterable[RecordedDecision]) -> tuple[str, ...]:
    return tuple(map(describe_approval, approvals))


def approvals_of_start(start: Began, earlier: Sequence[Began] = ()) -> Sequence[RecordedDecision]:
    """Return the approvals that counted for a start. ``earlier`` are other starts, oldest first."""
    return older.approvals(start, earlier, standing_approvals)


def approvals_of_override(override: Overridden, starts: Sequence[Began]) -> Sequence[RecordedDecision]:
    """The approvals that let a promotion pass a freeze, by the records of its ``starts`` if there are any."""
    if not starts:
        return older.listed_approvals(override)
    freeze = f"{override.record.subject.namespace}/{override.record.subject.name}"
    sealed = [
        approval
        for start in starts
        for passed in (start.authorization.freezes if start.authorization else ())
        for approval in approvals_of_start(start)
        if passed.freeze == freeze and approval.index in passed.overridden_by
    ]
    return sealed or older.overriding_approvals(override, (a for start in starts for a in approvals_of_start(start)))


def _distinct_names(*columns: Iterable[str | None]) -> tuple[str, ...]:
    """The names without duplicates, or a dash if there are none."""
    return tuple(", ".join(dict.fromkeys(filter(None, names))) or "-" for names in columns)


class RecordedKind(StrEnum):
    """What was done."""

    DEPLOYMENT = "Deployment"
    ROLLBACK = "Rollback"
    REMOVAL = "Removal"
    HANDOVER = "Handover"
    """A removal that kept everything running."""
    ACTIVITY = "Activity"
    BY_HAND = "By hand"
    REVERT = "Revert"
    """The operator reverted drift."""
    ADOPTION = "Adoption"
    """What already ran became the starting point, without a deployment and without tests."""
    UNKNOWN = "Unknown"
    """The record of its start is damaged, and does not say."""


UNWATCHED: Final = "Unwatched"
"""The outcome of a deployment whose watch period has no result."""

_ACTIONS: Final = {Action.ROLLBACK: RecordedKind.ROLLBACK, Action.REMOVE: RecordedKind.REMOVAL}


@dataclass(frozen=True, slots=True)
class RecordedTicket:
    """A ticket in a change system, as far as the audit trail knows it."""

    key: str
    system: str
    number: str
    url: str | None
    approved: bool

    def data(self) -> dict[str, Any]:
        """The ticket for programs."""
        return {"system": self.system, "number": self.number, "url": self.url, "approved": self.approved}


@dataclass(frozen=True, slots=True)
class Hands:
    """The people behind a change by hand: who made it, and who opened the guard for it."""

    changed_by: tuple[str, ...]
    guard_opened_by: tuple[str, ...]

    def describe(self) -> str:
        """Return the text that follows "Changed by"."""
        opened = f"; guard opened by {', '.join(self.guard_opened_by)}" if self.guard_opened_by else ""
        return ", ".join(self.changed_by) + opened


def hands_in(findings: Iterable[AuditRecordSpec]) -> Hands:
    """Return the people that the Unauthorized records of one change name.

    A finding about the namespace names who opened or loosened its guard. That is the change only if nothing else was
    found. A writer's name is marked on the object, so it stands for the other differences of that object, too.
    """
    by_object: dict[str, list[str]] = {}
    for finding in map(Unauthorized.of, findings):
        by_object.setdefault(finding.object, []).extend(filter(None, [finding.changed_by]))
    of_guard = {name: found for name, found in by_object.items() if found and name.startswith("Namespace/")}
    openers = tuple(dict.fromkeys(chain.from_iterable(of_guard.values())))
    writers = [found or [_UNKNOWN] for name, found in by_object.items() if name not in of_guard]
    return Hands(tuple(dict.fromkeys(chain.from_iterable(writers))), openers) if writers else Hands(openers, ())


@dataclass(frozen=True, slots=True)
class RecordedChange:
    """One change to an environment."""

    record: AuditRecord
    kind: RecordedKind
    environment: str
    tier: str | None
    """None if the audit trail does not say."""
    application: str
    what: str
    change: str | None
    type: str | None
    """Standard, Normal, or Emergency; None without a change."""
    by: tuple[str, ...]
    """Who started it."""
    approvers: tuple[str, ...]
    outcome: str
    ticket: RecordedTicket | None = None
    needs_ticket: bool = False
    """Whether the environment required a change system then, or had before."""
    cluster: str | None = None
    """None for the hub, and for what is not about one cluster."""
    not_started: tuple[str, ...] = ()
    """In the last row of a promotion that ended early: the clusters that it never reached."""
    promotion_phase: str | None = None
    """How the promotion as a whole has ended."""
    went_wrong: bool = False
    """Whether it has ended as anything but a healthy success."""
    afterward: Outcome | None = None
    """What became of the release that it brought, also after the period."""
    setbacks: str = ""
    """Later trouble that only its ChangeRequest records, such as a rejected sign-off, as text."""
    freezes: tuple[str, ...] = ()
    """The freezes that were active, and did not stop it."""
    guard_opened_by: tuple[str, ...] = ()
    """For a change by hand: who opened or loosened the guard. Somebody else may have made the change."""

    @property
    def at(self) -> datetime:
        """When it began."""
        return _happened_at(self.record)

    @property
    def start(self) -> Applied | None:
        """The content of its record if that is the start of a promotion, otherwise None."""
        return Applied.at(self.record.spec)

    @property
    def version(self) -> str | None:
        """The version that its promotion deployed, if it is about a promotion."""
        return start.version or None if (start := self.start) else None

    @property
    def title(self) -> str:
        """What was done, such as "Rollback to payments 2.3.1"."""
        start = self.start
        release = start.release_text if start else ""
        if start and start.is_uninstall_rollback:
            return f"Rollback of {release}, by uninstalling it"
        return {
            RecordedKind.DEPLOYMENT: f"Deployment of {release}",
            RecordedKind.ROLLBACK: f"Rollback to {release}",
            RecordedKind.REMOVAL: f"{removal_noun(start.removal if start else None).capitalize()} of {release}",
            RecordedKind.HANDOVER: f"Handover of {release}, which kept running",
            RecordedKind.ADOPTION: f"Adoption of {release}",
            RecordedKind.UNKNOWN: f"Unknown action with {release}",
            RecordedKind.ACTIVITY: self.what,
            RecordedKind.BY_HAND: f"Change by hand to {self.application}",
            RecordedKind.REVERT: f"Revert of drift of {self.application}",
        }[self.kind]

    @property
    def started_by(self) -> tuple[str, ...]:
        """``by``, with "Lockflight" for the operator."""
        if (start := self.start) and "creator" not in start.damaged:
            return (name_in(self.record, start.creator),)
        return (LOCKFLIGHT,) if self.kind is RecordedKind.REVERT else self.by

    @property
    def who(self) -> str:
        """``started_by`` as text, with who opened the guard."""
        return Hands(self.started_by, self.guard_opened_by).describe()

    @property
    def reason(self) -> str | None:
        """Why the promotion was requested, in the words of its requester."""
        return start.stated_reason if (start := self.start) else None

    @property
    def pre_approval(self) -> str | None:
        """For a standard change: what gate StandardPattern said about its pattern at the start."""
        verdict = start.verdict_of(STANDARD_PATTERN) if (start := self.start) else None
        return verdict.message if verdict and verdict.outcome == "Passed" else None

    @property
    def approved_by(self) -> str:
        """The approvers as text, or for a standard change without any, its pattern with who approved that."""
        return ", ".join(self.approvers) or self.pre_approval or ""

    @property
    def change_key(self) -> tuple[str, str] | None:
        """Namespace and name of its change. A bulk change is in the operator's namespace."""
        namespace, _, name = (self.change or "").rpartition("/")
        return (namespace or self.record.spec.stack, name) if name else None

    @property
    def change_uid(self) -> str | None:
        """The UID of its change, if the record has it."""
        spec = self.record.spec
        if spec.subject.kind == "ChangeRequest":
            return spec.subject.uid
        return start.under.uid or None if (start := self.start) else None

    @property
    def place(self) -> str:
        """The environment, with the cluster if there is one."""
        return f"{self.environment} ({self.cluster})" if self.cluster else self.environment

    def since_then(self, describe: Callable[[Outcome], str]) -> str:
        """What became of it: ``afterward`` in these words, and its ``setbacks``."""
        return "; ".join(filter(None, (describe(self.afterward) if self.afterward else "", self.setbacks)))

    def row(self) -> dict[str, Any]:
        """The change for tables and programs."""
        spec = self.record.spec
        return {
            "at": f"{self.at:%Y-%m-%dT%H:%M:%SZ}",
            "kind": self.kind.value,
            "stack": spec.stack,
            "environment": self.environment,
            "tier": self.tier,
            "application": self.application,
            "what": self.what,
            "version": self.version,
            "promotion": spec.subject.name if self.start else None,
            "change": self.change,
            "type": self.type,
            "by": list(self.by),
            "guardOpenedBy": list(self.guard_opened_by),
            "approvers": list(self.approvers),
            "outcome": self.outcome,
            "record": self.record.metadata.name,
            "hash": spec.hash,
            "ticket": self.ticket.data() if self.ticket else None,
            "cluster": self.cluster,
            "fate": self.afterward.dump() if self.afterward else None,
            "setbacks": self.setbacks or None,
            "freezes": list(self.freezes),
            "reason": self.reason,
        }


def recorded_changes(
    records: Iterable[AuditRecord],
    start: datetime,
    end: datetime,
    tier: str | None = None,
    missing: Sequence[AuditRecordSpec] = (),
) -> tuple[RecordedChange, ...]:
    """All changes in [start, end), in chronological order. With ``tier``, those of that tier or of an unknown one.

    What ran before one of the ``missing`` records is not known to run after it.
    """
    rows = _rows(records, missing, lambda record: start <= _happened_at(record) < end)
    return tuple(_joined(row for row in rows if tier is None or row.tier in (None, tier)))


def done_under(
    change: tuple[str, str], records: Iterable[AuditRecord], missing: Sequence[AuditRecordSpec]
) -> list[RecordedChange]:
    """Those of the ``recorded_changes`` that belong to the change with this namespace and name."""
    rows = _rows(records, missing, lambda record: not (start := Applied.at(record.spec)) or start.change_key == change)
    return [row for row in _joined(rows) if row.change_key == change]


def _rows(
    records: Iterable[AuditRecord], missing: Sequence[AuditRecordSpec], is_listed: Callable[[AuditRecord], bool]
) -> Iterator[RecordedChange]:
    ordered = _in_order(records)
    context, tickets = _Context(ordered, missing), _Tickets(ordered)
    return (tickets.added_to(row) for record in filter(is_listed, ordered) for row in context.rows(record))


def _in_order(records: Iterable[AuditRecord]) -> list[AuditRecord]:
    return sorted(records, key=lambda r: (_happened_at(r), r.spec.stack, r.spec.sequence))


def without_ticket(changes: Iterable[RecordedChange]) -> tuple[RecordedChange, ...]:
    """The changes that should have an approved ticket, and have none."""
    return tuple(each for each in changes if each.needs_ticket and not (each.ticket and each.ticket.approved))


def unused_tickets(
    records: Iterable[AuditRecord], start: datetime, end: datetime, tier: str | None = None
) -> tuple[tuple[AuditRecord, RecordedTicket], ...]:
    """The tickets that were approved in [start, end) and under which nothing was carried out, with that record."""
    ordered = _in_order(records)
    if not any(map(_approves_ticket, ordered)):
        return ()
    context, tickets = _Context(ordered), _Tickets(ordered)
    used = {ticket.key for record in ordered if (ticket := tickets.of(record)) is not None}
    # The deployments of a bulk change are in other chains, which may not have been read.
    used |= {end.ticket.key for end in ChangeEnded.among(ordered) if end.used_by and end.ticket}
    return tuple(
        (record, tickets.described(TicketUpdated.of(record.spec)))
        for record in ordered
        if _approves_ticket(record)
        and start <= record.spec.instant < end
        and TicketUpdated.of(record.spec).key not in used
        and (tier is None or context.may_concern(record, tier))
    )


def _approves_ticket(record: AuditRecord) -> bool:
    return record.spec.action is AuditAction.TICKET_UPDATED and TicketUpdated.of(record.spec).event == "Approved"


class _Tickets:
    """Finds the ticket of what was carried out, also if it was opened afterwards."""

    def __init__(self, records: Sequence[AuditRecord]) -> None:
        updates = list(TicketUpdated.among(records))
        self._approved = {each.key for each in updates if each.event == "Approved"}
        self._latest = {each.record.subject.uid: each for each in updates if each.event in ("Opened", "Approved")}
        self._required_since: dict[tuple[str, str], datetime] = {}
        for start in Applied.among(records):
            if start.verdict_of(reasons.TICKET).outcome == "Passed":
                self._required_since.setdefault((start.record.stack, start.environment), start.record.instant)

    def described(self, ticket: Ticket) -> RecordedTicket:
        """The ticket, with all that the records say about its approval."""
        approved = ticket.key in self._approved or (
            ticket.reading is not None and ticket.reading.approval == "Approved"
        )
        return RecordedTicket(ticket.key, ticket.system, ticket.number or "", ticket.url, approved)

    def of(self, record: AuditRecord) -> RecordedTicket | None:
        """The ticket, if the record is about a deployment, an activity, or a modification by hand."""
        spec, start = record.spec, Began.at(record.spec)
        if start is None and spec.action is not AuditAction.UNAUTHORIZED:
            return None
        then, later = start and start.under.ticket, self._latest.get((start and start.under.uid) or spec.subject.uid)
        if then and (self.described(then).approved or not later):
            return self.described(then)
        return self.described(later) if later else None

    def added_to(self, change: RecordedChange) -> RecordedChange:
        """The change with its ticket."""
        spec = change.record.spec
        since = self._required_since.get((spec.stack, change.environment))
        is_planned = change.kind not in (RecordedKind.BY_HAND, RecordedKind.REVERT)
        activity = Started.at(spec)
        is_required = bool(activity and activity.change_system) or (since is not None and since <= spec.instant)
        return replace(change, ticket=self.of(change.record), needs_ticket=is_planned and is_required)


def _happened_at(record: AuditRecord) -> datetime:
    """Return the record's time; for an activity that was recorded after its schedule, the start of that schedule."""
    spec = record.spec
    schedule = Started.of(spec).schedule if spec.action is AuditAction.STARTED else None
    if schedule and schedule.end < spec.instant:
        return schedule.start
    return spec.instant


_MAX_TEXTS: Final = 5


def _joined(rows: Iterable[RecordedChange]) -> Iterable[RecordedChange]:
    """The rows, with everything that the operator found for one unauthorized change in one row."""
    by_change: dict[tuple[str, str], list[RecordedChange]] = {}
    for row in rows:
        spec = row.record.spec
        key = spec.subject.uid if row.kind is RecordedKind.BY_HAND else row.record.metadata.name
        by_change.setdefault((key, row.environment), []).append(row)
    for found in by_change.values():
        texts = dict.fromkeys(row.what for row in found)
        row = replace(found[0], what=abridged(texts, _MAX_TEXTS, "; "))
        if row.kind is RecordedKind.BY_HAND:
            hands = hands_in(each.record.spec for each in found)
            row = replace(row, by=hands.changed_by, guard_opened_by=hands.guard_opened_by)
        yield row


_UNKNOWN: Final = "unknown"


class RecordedTiers:
    """The tiers of environments over time. An environment can be created again in another tier."""

    def __init__(self, records: Iterable[AuditRecord]) -> None:
        self._versions: dict[tuple[str, str], list[tuple[datetime, str]]] = {}
        for spec in (record.spec for record in records):
            is_version = spec.action is AuditAction.RULES_CHANGED and spec.subject.kind == "Environment"
            if is_version and (tier := RulesChanged.of(spec).tier):
                self._versions.setdefault((spec.stack, spec.subject.name), []).append((spec.instant, tier))

    def at(self, record: AuditRecordSpec, environment: str) -> str | None:
        """The tier that an environment of the record's stack had at its time, or else the first that is known."""
        versions = self._versions.get((record.stack, environment))
        if not versions:
            return None
        return next((tier for since, tier in reversed(versions) if since <= record.instant), versions[0][1])


class _Context:
    """Turns a record into rows, with what other records say about the same objects."""

    def __init__(self, records: Sequence[AuditRecord], missing: Sequence[AuditRecordSpec] = ()) -> None:
        self._tiers = RecordedTiers(records)
        self._ends: dict[tuple[str, str], AuditRecord] = {}
        self._reviews: dict[tuple[str, str], AuditRecord] = {}
        self._watched: dict[tuple[str, str, str], str] = {}
        self._last_starts: dict[tuple[str, str], AuditRecordSpec] = {}
        self._under_change: dict[tuple[str, str, str], list[AuditRecordSpec]] = {}
        self._targets: set[tuple[str, str, str]] = set()
        self._uses: dict[str, Use] = {}
        """By the UID of the promotion, as the last record of its change has them."""
        self._outcomes = SealedOutcomes(records, missing)
        for record in records:
            spec = record.spec
            change_key = spec.stack, spec.subject.uid
            if change := Described.at(spec) or ChangeEnded.at(spec):
                self._uses |= {use.promotion_uid: use for use in change.used_by}
            if spec.action is AuditAction.APPLIED:
                start = Applied.of(spec)
                self._targets.add((spec.stack, start.environment, start.application))
                self._last_starts[change_key] = spec
                self._under_change.setdefault(_use_of(start), []).append(spec)
            elif spec.action is AuditAction.FINISHED:
                self._ends[change_key] = record
            elif spec.action is AuditAction.REVIEWED:
                self._reviews[change_key] = record
            elif spec.action is AuditAction.MEASURED:
                results = _bad_watch(Measured.of(spec))
                self._watched |= {(*change_key, cluster): result for cluster, result in results.items()}

    def rows(self, record: AuditRecord) -> Iterator[RecordedChange]:
        """The changes that the record is about; usually none."""
        spec = record.spec
        if spec.action is AuditAction.APPLIED:
            yield self._deployment(record)
        elif spec.action is AuditAction.STARTED:
            yield from self._activity(record)
        elif spec.action is AuditAction.UNAUTHORIZED:
            yield self._by_hand(record)
        elif spec.action is AuditAction.DRIFT_CORRECTED:
            revert = DriftCorrected.of(spec)
            asker, _, change = revert.asked.partition(" ")
            yield RecordedChange(
                record=record,
                kind=RecordedKind.REVERT,
                environment=spec.subject.name,
                tier=self._tiers.at(spec, spec.subject.name),
                application=revert.application,
                what=f"restored to the release of {revert.promotion}",
                change=change if asker == "change" else None,
                type=None,
                by=("operator",),
                approvers=(),
                outcome="",
            )

    def _deployment(self, record: AuditRecord) -> RecordedChange:
        spec, start = record.spec, Applied.of(record.spec)
        key, cluster = (spec.stack, spec.subject.uid), start.cluster
        end = Finished.at(self._ends[key].spec) if key in self._ends else None
        outcome = self._watched.get((*key, cluster)) or self._watched.get((*key, "")) or _outcome_in(cluster, end)
        phase = _phase_of(end) if end else None
        states = end.clusters if end and spec is self._last_starts[key] else {}
        kind = _ACTIONS.get(start.action, RecordedKind.DEPLOYMENT)
        if "action" in start.damaged:
            kind = RecordedKind.UNKNOWN
        elif start.adoption:
            kind = RecordedKind.ADOPTION
        elif start.is_uninstall_rollback:
            kind = RecordedKind.ROLLBACK
        same_change = self._under_change[_use_of(start)] if start.change else ()
        return RecordedChange(
            record=record,
            kind=RecordedKind.HANDOVER if start.hands_over else kind,
            environment=start.environment,
            tier=start.tier.value if start.tier else self._tiers.at(spec, start.environment),
            application=start.application,
            what=self._describe_version(record, start),
            change=start.change_name,
            type=start.under.type and start.under.type.value,
            by=(_UNKNOWN if "creator" in start.damaged else start.creator or "operator",),
            approvers=_names(approvals_of_start(start, [*map(Applied.of, same_change)])),
            outcome=outcome,
            cluster=cluster or None,
            not_started=tuple(name for name, state in states.items() if state == "NotStarted"),
            promotion_phase=phase,
            went_wrong=outcome not in ("", Phase.SUCCEEDED),
            afterward=self._outcomes.of(record),
            setbacks=self._setbacks(spec.subject.uid, end),
            freezes=older.freezes(start),
        )

    def _setbacks(self, uid: str, end: Finished | None) -> str:
        """Describe a promotion's later trouble from its change, except what its own records tell more exactly."""
        if (use := self._uses.get(uid)) is None:
            return ""
        is_told = end is not None and end.phase is Phase.REJECTED
        rejected = None if is_told else use.rejected
        return use_setbacks(use.with_fields(unhealthy=None, unwatched=None, rolled_back_by=None, rejected=rejected))

    def _describe_version(self, record: AuditRecord, start: Applied) -> str:
        """Describe what was deployed. The text ends with the promotion's version, to which a rollback returns."""
        if not (version := start.version):
            return f"release {start.release}"
        if start.is_uninstall_rollback:
            return f"uninstall version {version}"
        if start.action is not Action.ROLLBACK:
            return f"version {version}"
        before = self._outcomes.version_before(record)
        return f"back to version {version}" if before in (None, version) else f"back from {before} to version {version}"

    def _activity(self, record: AuditRecord) -> Iterator[RecordedChange]:
        spec, start = record.spec, Started.of(record.spec)
        activity, review = start.activity, self._reviews.get((spec.stack, spec.subject.uid))
        for environment in start.environments:
            yield RecordedChange(
                record=record,
                kind=RecordedKind.ACTIVITY,
                environment=environment,
                tier=self._tiers.at(spec, environment),
                application=", ".join(activity.applications if activity else ()),
                what=f"{activity.kind}: {start.title}" if activity else start.title,
                change=spec.subject.name,
                type=start.type and start.type.value,
                by=(start.creator,) if start.creator else (),
                approvers=_names(approvals_of_start(start)),
                outcome=self._outcome(spec.stack, spec.subject.uid),
                went_wrong=review is not None and Reviewed.of(review.spec).outcome != ReviewOutcome.SUCCESSFUL,
            )

    def _by_hand(self, record: AuditRecord) -> RecordedChange:
        spec, finding = record.spec, Unauthorized.of(record.spec)
        environment, application = finding.environment, finding.application
        if not environment:
            targets = ((name, deployed) for stack, name, deployed in self._targets if stack == spec.stack)
            environment, application = older.target_of_record(spec.subject.name, targets)
        return RecordedChange(
            record=record,
            kind=RecordedKind.BY_HAND,
            environment=environment,
            tier=self._tiers.at(spec, environment),
            application=application,
            what=f"{finding.object}: {finding.what}",
            change=spec.subject.name,
            type=None,
            by=(),
            approvers=(),
            outcome=self._outcome(spec.stack, spec.subject.uid),
        )

    def _outcome(self, stack: str, uid: str) -> str:
        review, end = self._reviews.get((stack, uid)), self._ends.get((stack, uid))
        ended = ChangeEnded.of(end.spec) if end else ChangeEnded(phase="not reviewed yet")
        if review is None:
            return ended.phase
        return describe_review(Reviewed.of(review.spec).outcome, review.spec.by, ended.outcome)

    def may_concern(self, record: AuditRecord, tier: str) -> bool:
        """Whether one of the environments that the record lists has that tier, or an unknown one."""
        return any(self._tiers.at(record.spec, name) in (None, tier) for name in Event.of(record.spec).environments)


def _use_of(start: Applied) -> tuple[str, str, str]:
    """The UID of the change, and where it was used."""
    return start.under.uid, start.record.stack, start.environment


def _phase_of(end: Finished) -> str:
    return "Unknown" if "phase" in end.damaged else end.phase.value


def _outcome_in(cluster: str, end: Finished | None) -> str:
    """How a promotion has ended in one of its clusters. Empty if it has not ended."""
    phase, states = (_phase_of(end), end.clusters) if end else ("", {})
    has_stopped_elsewhere = not {"Deployed", "Unchanged"}.issuperset(states.values())
    if states.get(cluster) == "Deployed" and has_stopped_elsewhere:
        return Phase.SUCCEEDED.value
    return Phase.ROLLED_BACK.value if (phase, states.get(cluster)) == (Phase.FAILED, "RolledBack") else phase


def _bad_watch(result: Measured) -> Mapping[str, str]:
    """Return the outcome by cluster if the metrics watched after a deployment failed or gave no result."""
    if result.period != "Watch" or result.rollback_blocked:
        return {}
    watch = result.as_model(WatchStatus)
    if watch.state is not AnalysisState.FAILED and not is_inconclusive(watch):
        return {}
    clusters = [each.cluster or "" for each in watch.analyses if each.state is not AnalysisState.PASSED] or [""]
    return dict.fromkeys(clusters, reasons.UNHEALTHY if watch.state is AnalysisState.FAILED else UNWATCHED)


def count_by_kind(rows: Iterable[RecordedChange]) -> str:
    """How many changes there are of each kind, such as ``8 deployments, 1 activity``."""
    kinds = [row.kind for row in rows]
    counts = {
        RecordedKind.DEPLOYMENT: ("deployment", "deployments"),
        RecordedKind.ROLLBACK: ("rollback", "rollbacks"),
        RecordedKind.REMOVAL: ("removal", "removals"),
        RecordedKind.ADOPTION: ("adoption", "adoptions"),
        RecordedKind.HANDOVER: ("handover", "handovers"),
        RecordedKind.ACTIVITY: ("activity", "activities"),
        RecordedKind.BY_HAND: ("modification by hand", "modifications by hand"),
        RecordedKind.REVERT: ("revert of drift", "reverts of drift"),
        RecordedKind.UNKNOWN: ("unknown action", "unknown actions"),
    }
    parts = [f"{n} {counts[kind][n != 1]}" for kind in RecordedKind if (n := kinds.count(kind))]
    return ", ".join(parts) or "no changes"
