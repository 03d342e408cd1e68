"""The minutes of a meeting of the change advisory board (CAB): who decided, decisions, conditions, deferred items."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import date, datetime, time
from typing import Final
from zoneinfo import ZoneInfo

from lockflight.api.approval_conditions import ApprovalCondition
from lockflight.api.change_records import Review, ReviewOutcome
from lockflight.api.changerequest import Approval, ChangePhase, ChangeRequest, ChangeRequestStatus
from lockflight.api.common import ChangeType, find
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.models import Rule
from lockflight.api.reasons import APPROVED, STALLED
from lockflight.insight.documents.coverage import covered_table
from lockflight.insight.documents.gaps import describe_gap, with_pruned_changes
from lockflight.insight.documents.model import Document, Paragraph, Section, document, section, table, text
from lockflight.insight.views.agenda import Agenda, is_to_decide, rule_name
from lockflight.policy.account import account_of
from lockflight.policy.account.statements import Part, by_label
from lockflight.policy.approvals.conditions import author_of, condition_of, describe_end, remark_of, state_of_condition
from lockflight.policy.calendar.freezes import is_lifted
from lockflight.policy.changes.answers import open_deferrals
from lockflight.policy.changes.counted import person_id
from lockflight.policy.changes.ratifications import VOID_WITHDRAWAL, decision_words, describe_decision
from lockflight.policy.changes.revisions import covers_at
from lockflight.policy.terms.edits import rejection_of
from lockflight.policy.terms.undone_text import awaiting_acceptance

_STATES: Final = {
    ChangePhase.NEW: "raised",
    ChangePhase.ASSESS: "being assessed",
    ChangePhase.AUTHORIZE: "waits for approval",
    ChangePhase.SCHEDULED: "approved",
    ChangePhase.IMPLEMENT: "being carried out",
    ChangePhase.REVIEW: "waits for review",
    ChangePhase.ON_HOLD: "on hold",
}
"""The phases of a change whose names say little to a reader."""


@dataclass(frozen=True, slots=True)
class Decision:
    """A decision on a change or a rule, and when the operator first saw it."""

    subject: ChangeRequest | Rule
    entry: Approval
    at: datetime
    word: str = ""
    """What it is called, if that is not its choice, such as Ratified."""
    index: int = 0
    """Its place in ``status.approvals``."""

    @property
    def name(self) -> str:
        """The name of the change, or kind and name of the rule."""
        return self.subject.metadata.name if isinstance(self.subject, ChangeRequest) else rule_name(self.subject)

    @property
    def title(self) -> str:
        """The title of the change, or the version of the rule."""
        if isinstance(self.subject, ChangeRequest):
            return self.subject.spec.title
        return f"version {self.entry.generation or self.subject.metadata.generation}"


def decisions(items: Agenda) -> list[Decision]:
    """What was decided on the day, about changes and rules, the earliest first."""
    recorded: list[Decision] = []
    for subject in (*items.all_changes, *items.all_rules):
        status = subject.status
        entries = status.attributed_approvals if isinstance(status, ChangeRequestStatus) else status.approvals
        seen = [e for e in subject.status.observed if e.index < len(entries) and _on(e.at, items.zone) == items.day]
        words = decision_words(subject) if seen and isinstance(subject, ChangeRequest) else [e.choice for e in entries]
        recorded += (Decision(subject, entries[each.index], each.at, words[each.index], each.index) for each in seen)
    return sorted(recorded, key=lambda decision: decision.at)


@dataclass(frozen=True, slots=True)
class Reviewed:
    """A review of a change that was carried out."""

    change: ChangeRequest
    entry: Review
    at: datetime


def reviews(items: Agenda) -> list[Reviewed]:
    """What was reviewed on the day, the earliest first."""
    recorded = [
        Reviewed(change, change.status.review[seen.index], seen.at)
        for change in items.all_changes
        for seen in change.status.observed_reviews
        if seen.index < len(change.status.review) and _on(seen.at, items.zone) == items.day
    ]
    return sorted(recorded, key=lambda row: row.at)


def deferred(items: Agenda, recorded: Sequence[Decision], now: datetime) -> list[ChangeRequest]:
    """Changes that waited for a decision on that day and got none or were deferred, whatever became of them later."""
    if items.day > _on(now, items.zone):
        return []
    entries: dict[str, list[Approval]] = {}
    for decision in (each for each in recorded if each.word != VOID_WITHDRAWAL):
        entries.setdefault(decision.subject.metadata.uid, []).append(decision.entry)

    def is_deferred(change: ChangeRequest) -> bool:
        of_day = entries.get(change.metadata.uid)
        if change.spec.type is ChangeType.EMERGENCY and of_day:
            # Its required approvals do not say when it is ratified.
            return of_day[-1].choice == "Deferred"
        if of_day:
            choices = {each.choice for each in _last_words(of_day)}
            return "Deferred" in choices and "Rejected" not in choices
        if _waiting_for_answer(change, items.day, items.zone):
            return True
        return not _stood_approved(change, items.day, items.zone) and _waited(change, items.day, items.zone)

    return list(filter(is_deferred, items.all_changes))


def _waiting_for_answer(change: ChangeRequest, day: date, zone: ZoneInfo) -> list[str]:
    """Who had deferred it by the end of ``day``, and still keeps it from starting."""
    status = change.status
    if status.used_by or status.phase is None or status.phase.ended:
        return []
    seen = {each.index for each in status.observed if _on(each.at, zone) <= day}
    return [each.by for each in open_deferrals(change) if each.index in seen]


def _last_words(entries: Iterable[Approval]) -> Iterable[Approval]:
    return {(person_id(each.on_behalf_of or each.by), each.role): each for each in entries}.values()


def _stood_approved(change: ChangeRequest, day: date, zone: ZoneInfo) -> bool:
    """Whether it had its approvals at the end of ``day``, even if an edit or a missed train has voided them since."""
    status, approved = change.status, find(change.status.conditions, APPROVED)
    was_lacking = approved is None or (approved.status != "True" and _on(approved.last_transition_time, zone) <= day)
    seen = (each.index for each in status.observed if _on(each.at, zone) <= day)
    entries = [status.approvals[index] for index in sorted(seen) if index < len(status.approvals)]
    if was_lacking or not entries or awaiting_acceptance(change):
        return False
    version = entries[-1].generation, entries[-1].plan_digest
    current = (each for each in _last_words(entries) if (each.generation, each.plan_digest) == version)
    roles = [each.role for each in current if each.choice == "Approved"]
    return all(roles.count(need.role) >= need.count for need in status.roles_required)


def _waited(change: ChangeRequest, day: date, zone: ZoneInfo) -> bool:
    """Whether the change waited for the CAB on ``day``."""
    if is_to_decide(change, day, zone):
        return True
    schedule, status = change.spec.schedule, change.status
    if change.spec.type is ChangeType.EMERGENCY or (schedule is not None and _on(schedule.end, zone) < day):
        return False
    if any(_on(seen.at, zone) > day for seen in status.observed):
        return True
    ended = find(status.conditions, STALLED)
    has_ended_later = ended is not None and ended.status == "True" and _on(ended.last_transition_time, zone) > day
    return has_ended_later and not _was_approved(change)


def _was_approved(change: ChangeRequest) -> bool:
    """Whether enough people approved it at some time. The summary no longer counts approvals that have expired."""
    approvals = (each for each in change.status.approvals if each.decision == "Approved")
    given = {(each.role, person_id(each.on_behalf_of or each.by)) for each in approvals}
    return all(sum(role == need.role for role, _ in given) >= need.count for need in change.status.roles_required)


def _on(instant: datetime, zone: ZoneInfo) -> date:
    return instant.astimezone(zone).date()


def _condition_rows(decided: Iterable[Decision], zone: ZoneInfo) -> Iterator[tuple[str, str, str, str]]:
    """The conditions that these decisions have set or ended, each with how it stands today."""
    listed: set[tuple[str, int]] = set()
    for decision in decided:
        change, entry, said = decision.subject, decision.entry, condition_of(decision.entry)
        if not isinstance(change, ChangeRequest):
            yield from [(decision.name, said, _person(entry), "not binding")] if said else ()
            continue
        if said:
            listed.add((change.metadata.uid, decision.index))
            yield decision.name, said, _person(entry), _state(state_of_condition(change, decision.index), zone)
        for each in change.status.approval_conditions or ():
            key = change.metadata.uid, each.index
            if each.index in (*(entry.confirms or ()), *(entry.takes_back or ())) and key not in listed:
                listed.add(key)
                yield decision.name, each.text, author_of(each), _state(each, zone)


def _state(condition: ApprovalCondition | None, zone: ZoneInfo) -> str:
    if condition is None:
        return "not confirmed, and not binding"
    if condition.ended_at is None:
        return describe_end(condition) if condition.ended_by else "open"
    return f"{describe_end(condition)}, {condition.ended_at.astimezone(zone):%Y-%m-%d %H:%M}"


def dump_decision(decision: Decision) -> dict[str, object]:
    """A decision as data for programs."""
    meta, is_change = decision.subject.metadata, isinstance(decision.subject, ChangeRequest)
    subject = {"change": meta.name} if is_change else {"rule": f"{decision.subject.kind}/{meta.name}"}
    entry = decision.entry
    parts = {"called": decision.word or entry.choice, "condition": condition_of(entry), "remark": remark_of(entry)}
    known = {name: part for name, part in parts.items() if part}
    return {"namespace": meta.namespace, **subject, "at": f"{decision.at:%Y-%m-%dT%H:%M:%SZ}", **entry.dump(), **known}


def gap_of_minutes(items: Agenda) -> str:
    """What the minutes lack without the archive; empty if nothing."""
    environments = (each for each in items.all_rules if isinstance(each, Environment))
    stacks = with_pruned_changes(environments, datetime.combine(items.day, time(0), items.zone))
    if not stacks:
        return ""
    command = "lockflight cab minutes -A" if stacks[1:] else f"lockflight -n {stacks[0]} cab minutes"
    return describe_gap("changes of that time have moved to the archive", f"{command} --meeting {items.day}")


def minutes_document(  # noqa: PLR0913
    items: Agenda,
    now: datetime,
    stacks: str,
    present: Sequence[str] = (),
    absent: Sequence[str] = (),
    *,
    has_archive: bool = False,
    lost: Sequence[str] = (),
) -> Document:
    """The minutes: who decided, decisions, conditions, and deferred items. Attendance is only what is given."""
    gap = " ".join(lost) if has_archive else gap_of_minutes(items)
    zone, recorded = items.zone, decisions(items)
    reviewed = reviews(items)
    attendance = [*((name, "yes") for name in present), *((name, "no") for name in absent)]
    by_subject: dict[str, list[Decision]] = {}
    for decision in recorded:
        by_subject.setdefault(decision.subject.metadata.uid, []).append(decision)
    rows = [_decided_row(decisions_on_it, zone) for decisions_on_it in by_subject.values()]
    headers = ("Change or rule", "Title", "Decisions", "Plan", "State now", "Approvals")
    # In a table of their own, so that no comment can look like a decision.
    comments = [(d.name, d.at, d.word, d.entry.by, remark) for d in recorded if (remark := remark_of(d.entry))]
    deferred_rows = [
        (
            c.metadata.name,
            c.spec.title,
            _since_then(c, items.day, zone),
            _deferred_by(by_subject.get(c.metadata.uid, ()), _waiting_for_answer(c, items.day, zone)),
        )
        for c in deferred(items, recorded, now)
    ]
    changes = {d.subject.metadata.uid: d.subject for d in recorded if isinstance(d.subject, ChangeRequest)}
    return document(
        f"Change advisory board: minutes of {items.day:%Y-%m-%d}",
        f"{stacks}, as of {now.astimezone(zone):%Y-%m-%d %H:%M %Z}",
        section("Not included", text(gap)) if gap else None,
        *([section("Attendance", table(("Name", "Present"), attendance, ""))] if attendance else []),
        _deciders(recorded, reviewed),
        section(
            "Decisions",
            table(headers, rows, "No decisions were recorded on this day."),
            covered_table(
                changes.values(), covers=lambda each: covers_at(each, by_subject[each.metadata.uid][-1].index)
            ),
            _removed_decisions(items),
        ),
        _subjects({**changes, **{each.change.metadata.uid: each.change for each in reviewed}}.values(), zone),
        section(
            "Comments",
            table(("Change or rule", "Recorded", "Decision", "By", "Comment"), comments, "There are no comments."),
        ),
        section(
            "Reviews",
            table(
                ("Recorded", "Change", "Title", "Outcome", "Role", "By", "Accepted", "Summary"),
                [
                    (
                        r.at,
                        r.change.metadata.name,
                        r.change.spec.title,
                        _outcome(r) + ", asks to revert it" * bool(r.entry.revert_drift),
                        r.entry.role,
                        r.entry.by,
                        ", ".join(r.entry.accepts),
                        r.entry.summary,
                    )
                    for r in reviewed
                ],
                "No changes were reviewed on this day.",
            ),
        ),
        section(
            "Conditions",
            table(
                ("Change", "Condition", "Set by", "State now"),
                list(_condition_rows(recorded, zone)),
                "There are no conditions.",
            ),
        ),
        section(
            "Deferred items",
            table(("Change", "Title", "State", "Deferred by"), deferred_rows, "There are no deferred items."),
        ),
        zone=zone,
    )


def _outcome(reviewed: Reviewed) -> str:
    """A change that went wrong does not close as Successful, whatever its review says."""
    stated, closed_as = reviewed.entry.outcome, reviewed.change.status.outcome
    is_overruled = stated is ReviewOutcome.SUCCESSFUL and closed_as not in (None, stated)
    return f"{closed_as}, although reviewed as {stated}" if is_overruled else stated.value


def _subjects(changes: Iterable[ChangeRequest], zone: ZoneInfo) -> Section | None:
    """What each change was about, how it has ended, and what was unusual. That is as of today, like its state."""
    rows = []
    for change in changes:
        account = account_of(change, zone)
        statements = by_label((*account.key(Part.REQUEST, Part.OUTCOME), *account.unusual))
        rows += [(change.metadata.name, each.label, each.whole) for each in statements]
        rows += [(change.metadata.name, "Risk", account.risk)] if change.status.risk else []
    return section("What it was about", table(("Change", "Subject", "As of today"), rows, "")) if rows else None


def _removed_decisions(items: Agenda) -> Paragraph | None:
    names = [
        rule_name(rule)
        for rule in items.all_rules
        if (removed := rule.status.removed_approvals) and items.day <= _on(removed.until, items.zone)
    ]
    return text(f"Decisions of this day on {', '.join(names)} may be only in the audit trail.") if names else None


def _deciders(recorded: Iterable[Decision], reviewed: Iterable[Reviewed]) -> Section | None:
    """Whoever decided may have done so at night, or in a ticket: that does not say who was at a meeting."""
    counts = Counter((_person(each.entry), each.entry.role) for each in recorded)
    reviews_by = Counter((each.entry.by or "?", each.entry.role) for each in reviewed)
    rows = [(*person, counts[person], reviews_by[person]) for person in dict.fromkeys((*counts, *reviews_by))]
    return section("Decided on this day", table(("Name", "Role", "Decisions", "Reviews"), rows, "Nobody has decided."))


def _person(entry: Approval) -> str:
    if entry.on_behalf_of is None:
        return entry.by or "?"
    return f"{entry.on_behalf_of}, in the ticket" if entry.ticket else f"{entry.by or '?'} for {entry.on_behalf_of}"


def _decided_row(recorded: Sequence[Decision], zone: ZoneInfo) -> tuple[object, ...]:
    """One change or rule, with all decisions of the day. Each names its plan or version if they differ."""
    last = recorded[-1]
    plans = list(dict.fromkeys(d.entry.plan_digest for d in recorded if d.entry.plan_digest))
    differs = len({(d.entry.plan_digest, d.entry.generation) for d in recorded}) > 1

    def describe(decision: Decision) -> str:
        entry = decision.entry
        notes = [entry.role, f"for {entry.on_behalf_of}" if entry.on_behalf_of else None]
        notes += ["relayed from the ticket"] if entry.ticket else []
        notes += [f"version {entry.generation}", entry.plan_digest] if differs else []
        about = ", ".join(filter(None, notes))
        what = describe_decision(decision.word, f"{entry.by or '?'} ({about})")
        return f"{what} at {decision.at.astimezone(zone):%H:%M}"

    decided = "; ".join(map(describe, recorded))
    return last.name, last.title, decided, plans, *_state_now(last)


def _state_now(decision: Decision) -> tuple[str, str | None]:
    """The state and the approvals of a change, or of the version of a rule that was decided on."""
    subject, digest = decision.subject, decision.entry.plan_digest
    if isinstance(subject, ChangeRequest) or digest in (None, subject.status.plan_digest):
        return _phase(subject), subject.status.approvals_summary
    in_force = getattr(subject.status, "in_force", None)
    if in_force is not None and in_force.plan_digest == digest:
        return "in force", None
    if decision.entry.generation == subject.metadata.generation:
        return _phase(subject), subject.status.approvals_summary
    return f"replaced by version {subject.metadata.generation}", None


def _deferred_by(recorded: Iterable[Decision], earlier: Iterable[str]) -> str:
    deferrals = (d for d in recorded if d.entry.choice == "Deferred" and d.word != VOID_WITHDRAWAL)
    people = dict.fromkeys(d.entry.by or "?" for d in deferrals)
    return ", ".join(people or earlier) or "nobody: it was not decided"


def _since_then(change: ChangeRequest, day: date, zone: ZoneInfo) -> str:
    """What a deferred change waits for, or what became of it."""
    waits = is_to_decide(change, day, zone)
    if not waits and _waiting_for_answer(change, day, zone):
        return f"{_phase(change)}, but waits for an answer"
    return (waits and change.status.waits_for) or f"{_phase(change)} by now"


def _phase(subject: ChangeRequest | Rule) -> str:
    if isinstance(subject, ChangeRequest):
        phase = subject.status.phase or ChangePhase.NEW
        outcome = f" as {subject.status.outcome.value}" if subject.status.outcome else ""
        return _STATES.get(phase, phase.value.lower()) + outcome
    if rejection_of(subject):
        return "rejected"
    if subject.status.how_to_approve:
        return "waits for approval"
    return "lifted" if isinstance(subject, FreezeWindow) and is_lifted(subject) else "in force"
