"""Finds the exceptions in the audit records of a period: the unusual events that auditors look at first.

Examples are changes by hand, emergencies, rollbacks, and overridden freezes. They have nothing to do with Python's
exceptions. Each entry has table cells for documents, and sentences for the web page.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec
from lockflight.api.common import ChangeType
from lockflight.api.promotion import Action
from lockflight.insight.approvals.ratifications import Ratifications
from lockflight.insight.audit.population import (
    RecordedChange,
    RecordedKind,
    RecordedTiers,
    approvals_of_override,
    approvals_of_start,
    count_by_kind,
    describe_approval,
    unused_tickets,
    without_ticket,
)
from lockflight.insight.audit.queries import Scope
from lockflight.insight.audit.rows import describe_outcome, ticket_exceptions
from lockflight.insight.changes.abandoned_debts import abandoned_debts
from lockflight.insight.common.wording import Fact
from lockflight.policy.approvals.counted import decider, people_behind
from lockflight.policy.audit.events import (
    Access,
    Applied,
    Began,
    ChangeEnded,
    Decided,
    Event,
    Overridden,
    Owed,
    PolicyTampered,
    Restored,
    Reviewed,
    Said,
    TicketUpdated,
)
from lockflight.policy.changes.account.outcome import describe_review
from lockflight.policy.releases.routes.status import describe_lateness


@dataclass(frozen=True, slots=True)
class ExceptionEntry:
    at: datetime
    cells: tuple[object, ...]
    summary: str
    details: tuple[str, ...] = ()
    change: tuple[str, str] | None = None
    """Namespace and name of the change that has the whole story."""


@dataclass(frozen=True, slots=True)
class ExceptionList:
    """The exceptions of one kind, oldest first."""

    key: str
    """Its name in an address."""
    title: str
    headers: tuple[str, ...]
    entries: tuple[ExceptionEntry, ...]


_STARTS: Final = (AuditAction.APPLIED, AuditAction.STARTED)


_ONE_SELF_TEST: Final = timedelta(minutes=1)


def find_exceptions(
    scope: Scope,
    changes: Sequence[RecordedChange],
    of_stacks: Sequence[AuditRecord],
    shared: Sequence[AuditRecord],
    ratifications: Ratifications,
) -> list[ExceptionList]:
    """Return a list for each kind of exception that occurred. ``shared`` are the operator namespace's records."""
    trail = _Trail(scope, [*of_stacks, *shared], ratifications)
    where, what = ("At", "Stack", "Environment"), ("Application", "What")
    kinds = (
        ("unauthorized", "unauthorized modifications", (*where, *what, "By", "Review", "Record"), _by_hand(changes)),
        (
            "emergencies", "emergency changes",
            (*where, *what, "Change", "Approved by", "Outcome", "Review", "Kind", "Ratified by"),
            trail.emergencies(changes),
        ),
        (
            "rejected", "rejected, and later approved",
            ("At", "Stack", "Change", "Carried out", "Rejected by", "Rejected", "Reason", "Approved by"),
            trail.approved_after_rejection(changes),
        ),
        (
            "freezes", "freeze exceptions", ("At", "Freeze", "Change", "Environment", "Justification", "Approved by"),
            trail.overrides(),
        ),
        (
            "late", "late replacements of a train's candidate",
            (*where, *what, "Change", "Replaces", "Train", "Approved by"), _late(changes),
        ),
        ("access", "temporary access", ("At", "Change", "Environment", "Level", "Who", "Until"), trail.access()),
        (
            "setbacks", "failed deployments and rollbacks",
            (*where, *what, "Change", "Outcome", "Kind", "Started by", "During freeze", "Reason"), _setbacks(changes),
        ),
        ("tickets", "tickets that do not match", ("At", "Problem"), _tickets(scope, changes, of_stacks)),
        (
            "reviews", "reviewed by an approver of the same change", ("Change", "Stack", "Approved and reviewed by"),
            trail.reviewed_by_approvers(),
        ),
        ("policies", "admission policies not enforced", ("At", "Object", "Problem"), trail.policies()),
        (
            "debts", "debts left open when their environment was deleted", (*where, "Change", "On record"),
            trail.debts(of_stacks),
        ),
        (
            "restores", "restores of the hub", ("At", "Stack", "Backup", "Restored by", "Still owed then"),
            trail.restores(),
        ),
    )  # fmt: skip
    found = (
        ExceptionList(key, title, headers, tuple(sorted(entries, key=lambda entry: entry.at)))
        for key, title, headers, entries in kinds
    )
    return [each for each in found if each.entries]


def figures(changes: Sequence[RecordedChange]) -> list[Fact]:
    """The few numbers with which the page begins."""
    kinds = [change.kind for change in changes]
    emergencies = [change for change in changes if change.type == ChangeType.EMERGENCY]
    rollbacks = [change for change in changes if change.kind is RecordedKind.ROLLBACK]
    in_freeze = sum(bool(change.freezes) for change in rollbacks)
    urgent_rollbacks = [change for change in emergencies if change.kind is RecordedKind.ROLLBACK]
    return [
        Fact("Deployments", f"{kinds.count(RecordedKind.DEPLOYMENT):,}"),
        Fact("Rollbacks", f"{len(rollbacks):,}", (f"{in_freeze:,} during a freeze",) if in_freeze else ()),
        Fact(
            "Emergencies",
            f"{len(emergencies):,}",
            (f"including {count_by_kind(urgent_rollbacks)}",) if urgent_rollbacks else (),
        ),
        Fact("Changed by hand", f"{kinds.count(RecordedKind.BY_HAND):,}"),
    ]


def _entry(change: RecordedChange, cells: Iterable[object], *details: str | None, place: str = "") -> ExceptionEntry:
    """An exception that is about one change. Its cells begin with when, where, and what."""
    stack, place = change.record.spec.stack, place or change.place
    return ExceptionEntry(
        change.at,
        (change.at, stack, place, change.application, change.what, *cells),
        f"{change.title} in {stack}/{place}",
        tuple(filter(None, details)),
        change.change_key,
    )


def _sentence(beginning: str, names: Iterable[str]) -> str | None:
    listed = ", ".join(names)
    return f"{beginning} {listed}" if listed else None


def _by_hand(changes: Iterable[RecordedChange]) -> Iterator[ExceptionEntry]:
    for change in changes:
        if change.kind is RecordedKind.BY_HAND:
            cells = change.who, change.outcome, change.record.metadata.name
            yield _entry(change, cells, change.what, f"Changed by {change.who}", describe_outcome(change.outcome))


def _late(changes: Iterable[RecordedChange]) -> Iterator[ExceptionEntry]:
    for change in (each for each in changes if each.kind is RecordedKind.DEPLOYMENT and each.change):
        if (start := change.start) and start.route and (replaces := start.route.replaces):
            cells = change.change, replaces.release, replaces.train, change.approvers
            yield _entry(
                change, cells, f"Late: {describe_lateness(replaces)}", _sentence("Approved by", change.approvers)
            )


def _setbacks(changes: Iterable[RecordedChange]) -> Iterator[ExceptionEntry]:
    """Yield an entry for each rollback, and for each deployment that did not end as a healthy success."""
    for change in changes:
        about = change.kind.value, change.started_by, change.freezes, change.reason
        if change.went_wrong or change.kind is RecordedKind.ROLLBACK:
            yield _entry(
                change,
                (change.change, change.outcome or "Rollback", *about),
                _sentence("Started by", change.started_by),
                _sentence("During freeze", change.freezes),
                change.reason and f"Reason: {change.reason}",
                describe_outcome(change.outcome) if change.went_wrong else None,
            )
        for cluster in change.not_started:
            outcome, place = f"{change.promotion_phase} before it started there", f"{change.environment} ({cluster})"
            yield _entry(change, (change.change, outcome, *about), outcome, place=place)


def _tickets(
    scope: Scope, changes: Sequence[RecordedChange], records: Sequence[AuditRecord]
) -> Iterator[ExceptionEntry]:
    for change in without_ticket(changes):
        (problem,) = ticket_exceptions([change], ())
        yield ExceptionEntry(change.at, (change.at, problem), problem, change=change.change_key)
    for record, ticket in unused_tickets(records, scope.begin, scope.end, scope.tier):
        spec, (problem,) = record.spec, ticket_exceptions((), [(record, ticket)])
        yield ExceptionEntry(spec.instant, (spec.instant, problem), problem, change=_key(spec))


def _key(spec: AuditRecordSpec) -> tuple[str, str]:
    return spec.subject.namespace, spec.subject.name


def _plan_of(start: Began) -> str | None:
    """Return the plan digest of the start's change, which covers all environments, or else the start's own."""
    return start.under.plan_digest if start.under.uid else start.plan_digest


def _person(decision: AuditRecordSpec) -> str:
    return describe_approval(Said.of(decision))


class _Trail:
    """Finds the exceptions that need more than the list of changes."""

    def __init__(self, scope: Scope, records: Sequence[AuditRecord], ratifications: Ratifications) -> None:
        self._scope, self._ratifications = scope, ratifications
        self._root = records[0].metadata.namespace if records else None
        self._by_action: dict[AuditAction, list[AuditRecordSpec]] = {}
        self._starts: dict[str, list[AuditRecordSpec]] = {}
        """By the UID of the change, and by that of the promotion."""
        for spec in sorted((each.spec for each in records), key=lambda each: (each.at, each.stack, each.sequence)):
            self._by_action.setdefault(spec.action, []).append(spec)
            if start := Began.at(spec):
                for uid in {spec.subject.uid, start.under.uid}:
                    self._starts.setdefault(uid, []).append(spec)
        self._tiers = RecordedTiers(records)
        self._ends = {spec.subject.uid: spec for spec in self._all(AuditAction.FINISHED, "ChangeRequest")}

    def _end_of(self, change_uid: str) -> ChangeEnded:
        """Return the event with which the change ended, or an empty event if it has not ended."""
        return ChangeEnded.of(self._ends[change_uid]) if change_uid in self._ends else ChangeEnded()

    def _starts_of(self, uid: str) -> list[Began]:
        return [*filter(None, map(Began.at, self._starts.get(uid, ())))]

    def _all(self, action: AuditAction, kind: str) -> list[AuditRecordSpec]:
        return [spec for spec in self._by_action.get(action, ()) if spec.subject.kind == kind]

    def _in_period(self, action: AuditAction) -> list[AuditRecordSpec]:
        return [spec for spec in self._by_action.get(action, ()) if self._scope.begin <= spec.instant < self._scope.end]

    def _is_in_tier(self, record: AuditRecordSpec, environments: Iterable[str]) -> bool:
        """Whether one of the environments has the tier that was asked for. In doubt, it is listed."""
        tiers = [self._tiers.at(record, name) for name in environments] or [None]
        return self._scope.tier is None or any(tier in (None, self._scope.tier) for tier in tiers)

    def _environments_of(self, change_uid: str) -> Sequence[str]:
        starts = self._starts_of(change_uid)
        return (starts[0].under if starts else self._end_of(change_uid)).environments

    def emergencies(self, changes: Iterable[RecordedChange]) -> Iterator[ExceptionEntry]:
        """Everything that was done under an emergency change, also rollbacks."""
        reviews = {
            spec.subject.uid: describe_review(
                Reviewed.of(spec).outcome, spec.by, self._end_of(spec.subject.uid).outcome
            )
            for spec in self._all(AuditAction.REVIEWED, "ChangeRequest")
        }
        for change in (each for each in changes if each.type == ChangeType.EMERGENCY):
            review = reviews.get(change.change_uid or "", "not reviewed yet")
            ratified = self._ratifications.of(change.change_uid)
            ratifiers = ratified.cell if ratified else None
            yield _entry(
                change,
                (change.change, change.approvers, change.outcome, review, change.kind.value, ratifiers),
                _sentence("Approved by", change.approvers),
                ratified.sentence if ratified else None,
                describe_outcome(review),
            )

    def approved_after_rejection(self, changes: Iterable[RecordedChange]) -> Iterator[ExceptionEntry]:
        """What was carried out, or approved so far, after somebody had rejected the same plan or release."""
        rejections, listed = _Rejections(self._by_action, self._root), set()
        for change in changes:
            spec, start = change.record.spec, Began.at(change.record.spec)
            key = change.change_uid, spec.stack, change.environment
            if start is None or not change.approvers or start.is_back_out or key in listed:
                continue
            listed.add(key)
            if earlier := [
                each for each in rejections.before_start(start) if not self._is_own_ratification(each, start)
            ]:
                done = f"{change.title} in {spec.stack}/{change.environment}"
                yield _after_rejection(spec, change.change_key, done, earlier, change.approvers)
        for approvals in self._approvals_of_unused_changes():
            last = approvals[-1]
            of_plan = rejections.before(last, Event.of(last).plan_digest, last.subject.uid)
            earlier = [each for each in of_plan if each.subject.uid != last.subject.uid]
            if earlier and self._is_in_tier(last, self._environments_of(earlier[-1].subject.uid)):
                yield _after_rejection(last, _key(last), None, earlier, tuple(dict.fromkeys(map(_person, approvals))))

    def _is_own_ratification(self, rejection: AuditRecordSpec, start: Began) -> bool:
        is_same_change = rejection.subject.uid == start.under.uid
        return is_same_change and self._ratifications.word_for(rejection) is not None

    def _approvals_of_unused_changes(self) -> Iterable[list[AuditRecordSpec]]:
        by_change: dict[str, list[AuditRecordSpec]] = {}
        for spec in self._in_period(AuditAction.APPROVED):
            uid = spec.subject.uid
            uses = [each.instant for each in self._starts.get(uid, ())]
            is_used = any(at < self._scope.end for at in uses or (use.at for use in self._end_of(uid).used_by))
            if spec.subject.kind == "ChangeRequest" and not is_used:
                by_change.setdefault(uid, []).append(spec)
        return by_change.values()

    def overrides(self) -> Iterator[ExceptionEntry]:
        """The promotions that passed a freeze with an approval."""
        for spec in self._in_period(AuditAction.OVERRIDDEN):
            event, freeze, starts = Overridden.of(spec), "/".join(_key(spec)), self._starts_of(spec.key)
            if self._is_in_tier(spec, [event.environment]):
                approvers = list(dict.fromkeys(map(describe_approval, approvals_of_override(event, starts))))
                yield ExceptionEntry(
                    spec.instant,
                    (spec.instant, freeze, event.change, event.environment, event.justification, approvers),
                    f"Change {event.change} passed freeze {freeze} in {spec.stack}/{event.environment}",
                    tuple(filter(None, (_sentence("Approved by", approvers), event.justification))),
                    starts[0].change_key if starts and starts[0].change_name else None,
                )

    def access(self) -> Iterator[ExceptionEntry]:
        """Who got rights in an environment for a time."""
        for spec in self._in_period(AuditAction.ACCESS_GRANTED):
            grant = Access.of(spec)
            if self._is_in_tier(spec, [grant.environment]):
                yield ExceptionEntry(
                    spec.instant,
                    (spec.instant, spec.subject.name, grant.environment, grant.level, grant.subjects, grant.until),
                    f"{grant.level} access to {spec.stack}/{grant.environment}",
                    tuple(filter(None, [_sentence("Granted to", grant.subjects)])),
                    _key(spec),
                )

    def reviewed_by_approvers(self) -> Iterable[ExceptionEntry]:
        """Changes whose reviewer's approval had counted for a start. A ratification is no such approval."""
        approvers = {
            (spec.subject.uid, person)
            for spec in self._all(AuditAction.APPROVED, "ChangeRequest")
            if self._has_counted(spec)
            for person in people_behind(Said.of(spec))
        }
        found = {}
        for spec in self._in_period(AuditAction.REVIEWED):
            is_approver = (spec.subject.uid, decider(Said.of(spec))) in approvers
            first_use = next(iter(self._starts.get(spec.subject.uid, ())), spec)
            if is_approver and self._is_in_tier(first_use, self._environments_of(spec.subject.uid)):
                cells = spec.subject.name, spec.stack, spec.by
                summary = f"{spec.by} approved and reviewed change {spec.subject.name} in {spec.stack}"
                found[cells] = ExceptionEntry(spec.instant, cells, summary, change=_key(spec))
        return found.values()

    def _has_counted(self, approval: AuditRecordSpec) -> bool:
        entry = Decided.of(approval)
        if starts := self._starts_of(approval.subject.uid):
            counted = {(each.by, each.on_behalf_of) for start in starts for each in approvals_of_start(start)}
            return (entry.by, entry.on_behalf_of) in counted
        # The starts are in the archive, or those of a bulk change in chains that were not read.
        indexes = {index for use in self._end_of(approval.subject.uid).used_by for index in use.approvals or ()}
        return not indexes or entry.index in indexes

    def debts(self, records: Sequence[AuditRecord]) -> Iterator[ExceptionEntry]:
        """The changes that still owed something when their stack or environment was removed."""
        for deletion, change in abandoned_debts(records):
            at, stack, environment = deletion.instant, deletion.stack, deletion.subject.name
            if not (self._scope.begin <= at < self._scope.end and self._is_in_tier(change.first, [environment])):
                continue
            state: list[str | None] = ["reviewed" if change.is_reviewed else "not reviewed"]
            if ratification := self._ratifications.of(change.uid):
                state.append(ratification.sentence[0].lower() + ratification.sentence[1:])
            known = "; ".join(filter(None, (*state, _sentence("skipped", sorted(change.skipped)))))
            summary = f"Change {change.name} had open debts when {stack}/{environment} was deleted"
            yield ExceptionEntry(at, (at, stack, environment, change.name, known), summary, (f"On record: {known}",))

    def restores(self) -> Iterator[ExceptionEntry]:
        """Yield each restore from a backup, in any tier, with the debts of the changes that came after the backup."""
        for spec in self._in_period(AuditAction.RESTORED):
            backup, owed = Restored.of(spec).backup, list(map(_describe_owing, Restored.of(spec).owing))
            if spec.stack != self._root or owed:
                summary = f"{spec.by} restored {spec.stack} from backup {backup}"
                cells = spec.instant, spec.stack, backup, spec.by, "; ".join(owed)
                yield ExceptionEntry(spec.instant, cells, summary, tuple(owed))

    def policies(self) -> Iterator[ExceptionEntry]:
        """Yield an entry for each failed self-test of the admission policies, whatever the tier."""
        runs: list[list[AuditRecordSpec]] = []
        for spec in self._in_period(AuditAction.POLICY_TAMPERED):
            if not runs or spec.instant - runs[-1][0].instant > _ONE_SELF_TEST:
                runs.append([])
            runs[-1].append(spec)
        for found in runs:
            names = list(dict.fromkeys(each.subject.name for each in found))
            problems = tuple(dict.fromkeys(PolicyTampered.of(each).problem for each in found))
            summary = f"{', '.join(names)} {'were' if names[1:] else 'was'} not enforced"
            yield ExceptionEntry(found[0].instant, (found[0].instant, names, "; ".join(problems)), summary, problems)


def _describe_owing(row: Owed) -> str:
    lost = "" if row.restored else " (it could not be restored)"
    return f"{row.change} owed {', '.join(row.debts) or 'its closing'}{lost}"


class _Rejections:
    """The records of rejected changes, by plan and by release. Those of bulk changes are in the chain ``root``."""

    def __init__(self, by_action: Mapping[AuditAction, Sequence[AuditRecordSpec]], root: str | None) -> None:
        self._by_plan: dict[object, list[AuditRecordSpec]] = {}
        self._by_release: dict[tuple[object, ...], list[AuditRecordSpec]] = {}
        by_name: dict[str, list[AuditRecordSpec]] = {}
        people = [each for each in by_action.get(AuditAction.REFUSED, ()) if each.subject.kind == "ChangeRequest"]
        relayed = {each.subject.uid for each in people}
        tickets = [
            each
            for each in by_action.get(AuditAction.TICKET_UPDATED, ())
            if TicketUpdated.of(each).event == "Rejected" and each.subject.uid not in relayed
        ]
        for spec in (*people, *tickets):
            self._by_plan.setdefault(Event.of(spec).plan_digest, []).append(spec)
            by_name.setdefault(spec.subject.name, []).append(spec)
        self._by_plan.pop(None, None)
        self._starts: dict[object, list[tuple[str, AuditRecordSpec]]] = {}
        """By plan, each with the UID of its change."""
        for start in filter(None, (Began.at(each) for action in _STARTS for each in by_action.get(action, ()))):
            self._starts.setdefault(_plan_of(start), []).append((start.under.uid, start.record))
        for spec in by_action.get(AuditAction.RELEASE_REJECTED, ()):
            # A change's name can be used again, so take the rejection that is nearest in time.
            named = [
                each for each in by_name.get(Event.of(spec).change_name or "", ()) if each.stack in (spec.stack, root)
            ]
            nearest = sorted(named, key=lambda each: abs(each.instant - spec.instant))[:1]
            self._by_release[_release_in(Event.of(spec))] = nearest

    def before(self, later: AuditRecordSpec, plan: str | None, change_uid: str) -> list[AuditRecordSpec]:
        """The earlier rejections of the plan of a change, unless another change has carried it out since."""
        used = [each for uid, each in self._starts.get(plan, ()) if uid != change_uid]
        return [
            rejection
            for rejection in self._by_plan.get(plan, ())
            if _precedes(rejection, later)
            and not any(_precedes(rejection, start) and _precedes(start, later) for start in used)
        ]

    def before_start(self, start: Began) -> list[AuditRecordSpec]:
        """Return the earlier rejections of the start's plan, or else of its release in that environment."""
        spec, deploys = start.record, isinstance(start, Applied) and start.action is Action.DEPLOY
        of_release = self._by_release.get(_release_in(start), ()) if deploys else ()
        of_plan = self.before(spec, _plan_of(start), start.under.uid or spec.subject.uid)
        return of_plan or [each for each in of_release if _precedes(each, spec)]


def _release_in(event: Event) -> tuple[object, ...]:
    return event.record.stack, event.environment, event.application, event.release_digest


def _precedes(one: AuditRecordSpec, other: AuditRecordSpec) -> bool:
    return one.sequence < other.sequence if one.stack == other.stack else one.at <= other.at


def _after_rejection(
    later: AuditRecordSpec,
    change: tuple[str, str] | None,
    done: str | None,
    rejections: Sequence[AuditRecordSpec],
    approvers: Sequence[str],
) -> ExceptionEntry:
    """Return the entry for an approval that followed a rejection. ``done`` is what was carried out, if anything."""
    name = change[1] if change else None
    who = [f"ticket {ticket.number}" if (ticket := TicketUpdated.at(each)) else _person(each) for each in rejections]
    reasons = [Event.of(each).comment for each in rejections]
    rejected = [
        ": ".join(filter(None, (f"Rejected by {person} in change {each.subject.name}", reason)))
        for each, person, reason in zip(rejections, who, reasons, strict=True)
    ]
    why = "; ".join(filter(None, reasons))
    return ExceptionEntry(
        later.instant,
        (later.instant, later.stack, name, done or "no", who, rejections[-1].instant, why, approvers),
        done or f"Change {name} in {later.stack}, which was not carried out",
        (*rejected, f"Then approved by {', '.join(approvers)}"),
        change,
    )
