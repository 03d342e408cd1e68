"""Reads which approvals have counted for a change, from its status or from an audit record, for pages and documents.

``counting.py`` decides that anew each time, with people's current rights. This file only reports what was stored then.
An approval is "void" once it has stopped counting, for example after an edit.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from datetime import datetime

from lockflight.api.authorization import CountedApproval
from lockflight.api.ballots import MAX_VOID, VoidApproval
from lockflight.api.changerequest import Approval, ChangePhase, ChangeRequest
from lockflight.api.common import ChangeType, RoleCount
from lockflight.policy.approvals.conditions import condition_of
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.approvals.required import Count, summarize_count
from lockflight.policy.approvals.separation_of_duties import same_person
from lockflight.policy.audit.events import RecordedDecision
from lockflight.policy.calendar.windows import FOREVER
from lockflight.policy.changes.emergency_debts import emergency_approvers


def counted_approvals(change: ChangeRequest, indexes: Iterable[int]) -> tuple[CountedApproval, ...]:
    """Return the approvals of the change at these indexes, oldest first."""
    entries = {index: change.status.approvals[index] for index in sorted(indexes)}
    confirmers = {
        (earlier, entry.role): entry.decider
        for index, entry in entries.items()
        for earlier in entry.confirms or ()
        if earlier < index
    }

    def counted(index: int, entry: Approval) -> CountedApproval:
        # Whoever confirms their own condition replaces the approval that has it.
        own = (
            n for n in entry.confirms or () if 0 <= n < index and change.status.approvals[n].decider == entry.decider
        )
        source = index if condition_of(entry) else next(own, index)
        condition = condition_of(change.status.approvals[source])
        return CountedApproval(
            index=index,
            role=entry.role,
            by=entry.by or "",
            on_behalf_of=entry.on_behalf_of,
            ticket=entry.ticket,
            condition=condition,
            confirmed_by=confirmers.get((source, entry.role)) if condition else None,
        )

    return tuple(counted(index, entry) for index, entry in entries.items())


def approvals_at_stake(change: ChangeRequest) -> list[Approval]:
    """The approvals that count now, and that an edit or a new plan would void."""
    status, current = change.status, (None, change.metadata.generation)
    uncounted = {each.index for each in status.uncounted_approvals or ()}
    latest = {(entry.decider, entry.role): (index, entry) for index, entry in status.decisions.items()}
    counted = (entry for index, entry in latest.values() if index not in uncounted)
    return [entry for entry in counted if entry.decision == "Approved" and entry.generation in current]


def approvals_in_status(change: ChangeRequest) -> Sequence[RecordedDecision]:
    """The approvals that counted when the change was used, or else those that count now."""
    status = change.status
    sealed = {*(index for use in status.used_by for index in use.approvals or ()), *(status.counted_approvals or ())}
    if sealed:
        return RecordedDecision.like_each(counted_approvals(change, sealed))
    uncounted = {each.index for each in status.uncounted_approvals or ()}
    uncounted |= {each.index for each in status.void_approvals or () if each.until is None}
    roles = {need.role for need in status.required_approvals or ()} or {entry.role for entry in status.approvals}
    entries = RecordedDecision.like_each({**entry.dump(), "index": index} for index, entry in status.decisions.items())
    standing = standing_approvals(entries, change.metadata.generation, status.plan_digest)
    standing = [each for each in standing if each.index not in uncounted and each.role in roles]
    # If one role both approves and ratifies an emergency, only those who decided before its start are approvers.
    if change.spec.type is ChangeType.EMERGENCY and (started_it := emergency_approvers(change)):
        standing = [each for each in standing if same_person(each.on_behalf_of or each.by or "") in started_it]
    return [each.as_inferred() for each in standing] if change.lacks_counted_approvals else standing


def describe_count(change: ChangeRequest) -> str:
    """Return the approvals as "1/2 cab": the operator's summary while something may still start under the change.

    Afterward, ``approvals_in_status`` are counted, as in documents, because older operators left outdated summaries.
    """
    status = change.status
    if status.phase is None or not (status.phase.ended or status.phase is ChangePhase.REVIEW):
        return status.approvals_summary or ""
    return _describe_count((each.role for each in approvals_in_status(change)), status.roles_required)


def describe_count_at(change: ChangeRequest, instant: datetime) -> str:
    """Return ``describe_count`` for an earlier time, by what was recorded until then."""
    return _describe_count(*_count_at(change, instant))


def had_approvals_at(change: ChangeRequest, instant: datetime) -> bool:
    """Whether the change had all required approvals at that time."""
    given, needs = _count_at(change, instant)
    return bool(given) and all(given.count(need.role) >= need.count for need in needs)


def _count_at(change: ChangeRequest, instant: datetime) -> tuple[list[str], Sequence[RoleCount]]:
    """The role of each approval that stood, and what was required at the last decision."""
    status = change.status
    seen = {each.index: each for each in status.observed if each.at <= instant and each.index < len(status.approvals)}
    if not seen:
        return [], status.roles_required
    last = status.approvals[max(seen)]
    entries = [{**entry.dump(), "index": index} for index, entry in status.decisions.items() if index in seen]
    standing = standing_approvals(RecordedDecision.like_each(entries), last.generation, last.plan_digest)
    void = {each.index for each in status.void_approvals or () if each.at <= instant < (each.until or FOREVER)}
    roles = [each.role for each in standing if each.index not in void]
    return roles, seen[max(seen)].required or status.roles_required


def _describe_count(roles: Iterable[str], needs: Iterable[RoleCount]) -> str:
    return summarize_count(Counter(roles), needs)


def with_void_approvals(change: ChangeRequest, count: Count, now: datetime) -> tuple[VoidApproval, ...] | None:
    """``status.voidApprovals`` after this count. An approval keeps the first reason for as long as it is void."""
    void = [
        each.with_fields(until=now) if each.until is None and each.index in count.counted else each
        for each in change.status.void_approvals or ()
    ]
    known = {each.index for each in void if each.until is None}
    void += (VoidApproval(index=e.index, reason=e.reason, at=now) for e in count.uncounted if e.index not in known)
    while len(void) > MAX_VOID:
        # There are fewer approvals than that, and each has one entry without an end at most.
        void.remove(next(each for each in void if each.until is not None))
    return tuple(void) or None


def standing_approvals(
    decisions: Iterable[RecordedDecision], generation: int | None = None, plan_digest: str | None = None
) -> list[RecordedDecision]:
    """The approvals that nobody has withdrawn; if a generation or a plan is given, only those for it."""
    return [
        entry
        for entry in {(decider(entry), entry.role): entry for entry in decisions}.values()
        if entry.decision == "Approved"
        and plan_digest in (None, entry.plan_digest)
        and (generation is None or entry.generation in (None, generation))
    ]


def people_behind(entry: RecordedDecision) -> frozenset[str]:
    """The IDs of the person whose decision an entry is, and of the deputy who entered it."""
    return frozenset({decider(entry), entry.person or person_id(entry.by)})


def decider(entry: RecordedDecision) -> str:
    """The ID of the person whose decision an entry is: as it was recorded, or else by the built-in forms of names."""
    if entry.on_behalf_of:
        return entry.on_behalf_of_person or person_id(entry.on_behalf_of)
    return entry.person or person_id(entry.by)


def person_id(name: str | None) -> str:
    """Return the ID of the person behind a name, without the company's settings. A program keeps its name."""
    identity = BUILT_IN.identify(str(name))
    return identity.id if identity.is_person else str(name)
