"""Builds the minutes of a meeting of the change advisory board (CAB): decisions, conditions, and deferred changes.

Nobody writes minutes by hand. They consist of all decisions and reviews that the operator first saw on that day.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import date, datetime, time
from typing import Final
from zoneinfo import ZoneInfo

from lockflight.api.approval_conditions import ApprovalCondition
from lockflight.api.change_records import Review
from lockflight.api.changerequest import Approval, ChangePhase, ChangeRequest, ChangeRequestStatus
from lockflight.api.common import grouped
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.models import Rule
from lockflight.insight.approvals.agenda import Agenda, is_to_decide, rule_name
from lockflight.insight.changes.coverage import covered_table
from lockflight.insight.common.document import Document, Paragraph, Section, document, section, table, text
from lockflight.insight.common.document_gaps import describe_gap, with_pruned_changes
from lockflight.insight.common.wording import timestamp
from lockflight.policy.approvals.answers import open_deferrals
from lockflight.policy.approvals.conditions import author_of, condition_of, describe_end, remark_of, state_of_condition
from lockflight.policy.approvals.counted import describe_count, describe_count_at, had_approvals_at
from lockflight.policy.approvals.ratifications import VOID_WITHDRAWAL, decision_words, describe_decision
from lockflight.policy.calendar.freezes import is_lifted
from lockflight.policy.changes.account import account_of
from lockflight.policy.changes.account.decisions import Act, Seen, decision_acts, times_of
from lockflight.policy.changes.account.statements import Part, by_label
from lockflight.policy.changes.former_terms import terms_at
from lockflight.policy.changes.revisions import covers_at
from lockflight.policy.rules.edits import rejection_of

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
    seen: Seen
    word: str
    """What people call the decision, if that differs from its stored choice, such as Ratified for Approved."""
    index: int
    """Its place in ``status.approvals``."""

    @property
    def at(self) -> datetime:
        return self.seen.at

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
        seen = [e for e in subject.status.observed if e.index < len(entries) and items.is_on_day(e.at)]
        words = decision_words(subject) if seen and isinstance(subject, ChangeRequest) else [e.choice for e in entries]
        recorded += (Decision(subject, entries[n], at, words[n], n) for n, at in times_of(seen).items())
    return sorted(recorded, key=lambda decision: decision.at)


@dataclass(frozen=True, slots=True)
class Reviewed:
    """A review of a change that was carried out."""

    change: ChangeRequest
    entry: Review
    seen: Seen


def reviews(items: Agenda) -> list[Reviewed]:
    """What was reviewed on the day, the earliest first."""
    recorded = [
        Reviewed(change, change.status.review[index], seen)
        for change in items.all_changes
        for index, seen in times_of(change.status.observed_reviews).items()
        if index < len(change.status.review) and items.is_on_day(seen.at)
    ]
    return sorted(recorded, key=lambda row: row.seen.at)


def deferred(items: Agenda, now: datetime) -> dict[str, tuple[ChangeRequest, list[str]]]:
    """Return the changes that the day left undecided, by UID, each with the people who had deferred it."""
    if now < items.begin:
        return {}
    end = min(datetime.combine(items.day, time.max, items.zone), now)
    found = {}
    for change in items.all_changes:
        acts = [each for each in decision_acts(change) if each.index is not None and each.seen and each.seen.at <= end]
        of_day = [each for each in acts if each.seen and items.is_on_day(each.seen.at)]
        # The deferral of a ratification is about the day on which it is made. Any other stops the change until it ends.
        is_open = _was_open(change, end)
        people = [each.who for each in (acts if is_open else of_day) if _is_deferral(change, each, end, of_day)]
        is_waiting = is_open and not of_day and _waited_for_board(change, end)
        if is_waiting or (people and all(each.what != "Rejected" for each in of_day)):
            found[change.metadata.uid] = change, list(dict.fromkeys(people))
    return found


def _was_open(change: ChangeRequest, instant: datetime) -> bool:
    """Whether the change had neither begun nor ended at ``instant``."""
    end = terms_at(change, instant).open_until
    return change.spec.unauthorized is None and (end is None or instant < end)


def _is_deferral(change: ChangeRequest, act: Act, instant: datetime, of_day: Sequence[Act]) -> bool:
    """Whether ``act`` is a deferral that stood at ``instant``. One of that day stands even if answered at once."""
    if act.what == VOID_WITHDRAWAL or change.status.approvals[act.index or 0].choice != "Deferred":
        return False
    if act in of_day:
        return act is [each for each in of_day if (each.who, each.role) == (act.who, act.role)][-1]
    return all(each.seen is not None and instant < each.seen.at for each in act.ends)


def _waited_for_board(change: ChangeRequest, instant: datetime) -> bool:
    """Whether the change then lacked approvals or a condition's confirmation. Emergencies wait for no meeting."""
    status = change.status
    if not terms_at(change, instant).needs_board:
        return False
    seen = {each.index for each in status.observed if each.at <= instant}
    conditions = (each for each in status.approval_conditions or () if each.index in seen)
    is_unmet = any(each.ended_by is None or instant < (each.ended_at or instant) for each in conditions)
    return is_unmet or not had_approvals_at(change, instant)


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
    parts = {"called": decision.word, "condition": condition_of(entry), "remark": remark_of(entry)}
    parts["notBefore"] = timestamp(decision.seen.not_before)
    known = {name: part for name, part in parts.items() if part}
    return {"namespace": meta.namespace, **subject, "at": timestamp(decision.at), **entry.dump(), **known}


def gap_of_minutes(items: Agenda) -> str:
    """Return a sentence that says that changes of that day have moved to the archive; empty if none have."""
    environments = (each for each in items.all_rules if isinstance(each, Environment))
    stacks = with_pruned_changes(environments, items.begin)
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
    by_subject = grouped(recorded, lambda each: each.subject.metadata.uid)
    rows = [_decided_row(decisions_on_it, zone) for decisions_on_it in by_subject.values()]
    headers = ("Change or rule", "Title", "Decisions", "Plan", "Approvals then", "State now", "Approvals")
    # In a table of their own, so that no comment can look like a decision.
    comments = [(d.name, d.seen, d.word, d.entry.by, remark) for d in recorded if (remark := remark_of(d.entry))]
    deferred_rows = [
        (c.metadata.name, c.spec.title, _since_then(c, items.day, zone), people or "nobody: it was not decided")
        for c, people in deferred(items, now).values()
    ]
    changes = {d.subject.metadata.uid: d.subject for d in recorded if isinstance(d.subject, ChangeRequest)}
    since = f"{items.begin.astimezone(zone):%Y-%m-%d %H:%M}" if items.zone_before else "midnight"
    return document(
        f"Change advisory board: minutes of {items.day:%Y-%m-%d}",
        f"{stacks}, from {since} to midnight in {zone.key}, as of {now.astimezone(zone):%Y-%m-%d %H:%M %Z}",
        section("Not included", text(gap)) if gap else None,
        section("Attendance", table(("Name", "Present"), attendance, "")) if attendance else None,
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
                ("Recorded", "Change", "Title", "Outcome", "Role", "By", "Accepted", "Summary", "State now"),
                [
                    (
                        r.seen,
                        r.change.metadata.name,
                        r.change.spec.title,
                        r.entry.outcome.value + ", asks to revert it" * bool(r.entry.revert_drift),
                        r.entry.role,
                        r.entry.by,
                        ", ".join(r.entry.accepts),
                        r.entry.summary,
                        _phase(r.change),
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
        present=("What it was about", "Title", "Approvals", "State"),
    )


def _subjects(changes: Iterable[ChangeRequest], zone: ZoneInfo) -> Section | None:
    """Return the section on what each change was about, how it has ended, and what was unusual, as of today."""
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
        if (removed := rule.status.removed_approvals) and items.begin <= removed.until
    ]
    return text(f"Decisions of this day on {', '.join(names)} may be only in the audit trail.") if names else None


def _deciders(recorded: Iterable[Decision], reviewed: Iterable[Reviewed]) -> Section | None:
    """Return the section on who decided that day. It shows no attendance, as people also decide outside meetings."""
    counts = Counter((_person(each.entry), each.entry.role) for each in recorded)
    reviews_by = Counter((each.entry.by or "?", each.entry.role) for each in reviewed)
    rows = [(*person, counts[person], reviews_by[person]) for person in dict.fromkeys((*counts, *reviews_by))]
    return section("Decided on this day", table(("Name", "Role", "Decisions", "Reviews"), rows, "Nobody has decided."))


def _person(entry: Approval) -> str:
    if entry.on_behalf_of is None:
        return entry.by or "?"
    return f"{entry.on_behalf_of}, in the ticket" if entry.ticket else f"{entry.by or '?'} for {entry.on_behalf_of}"


def _decided_row(recorded: Sequence[Decision], zone: ZoneInfo) -> tuple[object, ...]:
    """Return the row of one change or rule, with the day's decisions. Each names its plan or version if they differ."""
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
        if decision.seen.not_before is not None:
            return f"{what} {decision.seen.describe(zone)}"
        return f"{what} at {decision.at.astimezone(zone):%H:%M}"

    decided = "; ".join(map(describe, recorded))
    count = describe_count_at(last.subject, last.at) if isinstance(last.subject, ChangeRequest) else None
    return last.name, last.title, decided, plans, count, *_state_now(last)


def _state_now(decision: Decision) -> tuple[str, str | None]:
    """The state and the approvals of a change, or of the version of a rule that was decided on."""
    subject, digest = decision.subject, decision.entry.plan_digest
    if isinstance(subject, ChangeRequest):
        return _phase(subject), describe_count(subject)
    if digest in (None, subject.status.plan_digest):
        return _phase(subject), subject.status.approvals_summary
    in_force = getattr(subject.status, "in_force", None)
    if in_force is not None and in_force.plan_digest == digest:
        return "in force", None
    if decision.entry.generation == subject.metadata.generation:
        return _phase(subject), subject.status.approvals_summary
    return f"replaced by version {subject.metadata.generation}", None


def _since_then(change: ChangeRequest, day: date, zone: ZoneInfo) -> str:
    """What a deferred change waits for, or what became of it."""
    status, waits = change.status, is_to_decide(change, day, zone)
    if not waits and status.phase is ChangePhase.SCHEDULED and open_deferrals(change):
        return f"{_phase(change)}, but waits for an answer"
    return (waits and status.waits_for) or f"{_phase(change)} by now"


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
