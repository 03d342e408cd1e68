"""Turns the decisions on a change into lines of its timeline: who approved, rejected, or deferred it, and when.

Each line (an ``Act``) also says what ended the decision, such as "withdrawn by alice" or "void because the change was
edited". An entry in ``status.approvals`` has no time of its own, so it gets the time at which the operator first saw
it. Nothing here is inferred from a digest or a message.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime, tzinfo
from typing import Final

from lockflight.api.ballots import UncountedReason, VoidApproval
from lockflight.api.change_records import SeenDecision
from lockflight.api.changerequest import Approval, ChangeRequest
from lockflight.api.history import EventType
from lockflight.policy.approvals.answers import all_deferrals
from lockflight.policy.approvals.conditions import author_of, condition_of, remark_of, state_of_condition
from lockflight.policy.approvals.counted import person_id
from lockflight.policy.approvals.ratifications import RATIFIED, VOID_WITHDRAWAL, decision_words
from lockflight.policy.approvals.standing_rejections import describe_accepted
from lockflight.policy.changes.account.revisions import describe_causes
from lockflight.policy.changes.account.statements import moment
from lockflight.policy.changes.revisions import revisions_of
from lockflight.policy.changes.tickets import relayed_from
from lockflight.policy.releases.groups import ended_at

REPLACED: Final = "replaced by their later decision"
_VOID: Final = {
    UncountedReason.OTHER_PLAN: "its plan changed",
    UncountedReason.EDITED: "the change was edited",
    UncountedReason.RISK_ROSE: "the risk rose",
    UncountedReason.RESTORED: "the change was restored from a backup",
    UncountedReason.EXPIRED: "it expired, or its train had left",
    UncountedReason.NO_RIGHT: "the person's right to approve was not confirmed",
    UncountedReason.NO_DELEGATION: "no delegation covered it",
    UncountedReason.BARRED: "the person may not decide on this change",
    UncountedReason.NOT_A_PERSON: "the account is no person",
    UncountedReason.SAME_PERSON: "the same person had approved already",
    UncountedReason.INVALID: "it did not meet the rules",
}


@dataclass(frozen=True, slots=True)
class Seen:
    """When the operator saw something that a person did."""

    at: datetime
    not_before: datetime | None = None
    """After an outage of the operator: when that began."""

    def describe(self, zone: tzinfo | None) -> str:
        """Return the time, or after an outage the two times between which it happened."""
        if self.not_before is None:
            return moment(self.at, zone)
        return f"between {moment(self.not_before, zone)} and {moment(self.at, zone)}"


@dataclass(frozen=True, slots=True)
class End:
    """What has ended a decision or a hold."""

    cause: str
    """Such as "withdrawn by alice"."""
    seen: Seen | None
    is_use: bool = False
    """Whether this is the result of a deployment, or says that an approval was used, instead of being voided."""

    def describe(self, zone: tzinfo | None) -> str:
        return f"{self.cause}, {self.seen.describe(zone)}" if self.seen else self.cause


@dataclass(frozen=True, slots=True)
class Act:
    """Something that a person, a pipeline, or the operator did. Only its ``ends`` can change later."""

    what: str
    """Such as "Approved" or "Signed off in uat"."""
    who: str
    seen: Seen | None
    """None if nobody has recorded the time."""
    role: str = ""
    terms: str = ""
    """What qualifies a decision, such as its condition."""
    comment: str = ""
    """The person's own words, or the results of tests."""
    index: int | None = None
    """For a decision on the change: its place in ``status.approvals``."""
    ends: tuple[End, ...] = ()
    """What has ended the act, and what has ended its condition if it is a conditional approval."""

    def describe_ends(self, zone: tzinfo | None) -> str:
        """Return what has ended the act; empty while it still stands."""
        return "; ".join(each.describe(zone) for each in self.ends)


def times_of(observed: Iterable[SeenDecision]) -> dict[int, Seen]:
    """Return when each decision was first seen, by its index in its list."""
    return {each.index: Seen(each.at, each.not_before) for each in observed}


def decision_acts(
    change: ChangeRequest, submitted: Mapping[int, Seen] | None = None, overridden: Mapping[int, str] | None = None
) -> Iterator[Act]:
    """Yield the change's submissions, and then each decision with its answers, in the order of writing.

    ``submitted`` has the times of submissions from the audit trail. The status only has those of answers.
    ``overridden`` maps the index of an approval to the freeze that it has overridden.
    """
    status, decided = change.status, times_of(change.status.observed)
    submitted = {**times_of(status.observed_answers or ()), **(submitted or {})}

    def answers(number: int, what: str, terms: str = "") -> list[Act]:
        return [
            Act(what, each.by or "?", submitted.get(index), terms=terms, comment=each.comment or "")
            for index, each in enumerate(status.submissions)
            if number in (each.answers or ())
        ]

    for index, each in enumerate(status.submissions):
        if not each.answers:
            yield Act("Submitted", each.by or "?", submitted.get(index), each.role, comment=each.comment or "")
    for index, (entry, word) in enumerate(zip(status.attributed_approvals, decision_words(change), strict=True)):
        answered, ends = answers(index, "Answered"), list[End]()
        if entry.decision == "Approved":
            ends += _ends_of_approval(change, index, word, (overridden or {}).get(index))
            ends += _end_of_condition(change, index) if condition_of(entry) else ()
        elif entry.choice == "Deferred" and word != VOID_WITHDRAWAL:
            ends += _end_of_deferral(change, index, answered)
        terms, remark = ", ".join(dict.fromkeys(_terms(change, index))), remark_of(entry) or ""
        yield Act(word, _decider(change, entry), decided.get(index), entry.role, terms, remark, index, tuple(ends))
        yield from answered
    for pause in status.inherited_pauses or ():
        what, noun = ("Hold ended", "hold") if pause.type is EventType.HELD else ("Answered", f"deferral of {pause.by}")
        yield from answers(pause.number, what, f"for the {noun} in change {pause.change}")


def _decider(change: ChangeRequest, entry: Approval) -> str:
    if source := relayed_from(change, entry):
        return f"{entry.on_behalf_of}, {source}"
    return f"{entry.by or '?'} for {entry.on_behalf_of}" if entry.on_behalf_of else entry.by or "?"


def _terms(change: ChangeRequest, index: int) -> Iterator[str]:
    status, entry = change.status, change.status.approvals[index]
    if condition := condition_of(entry):
        yield f'under the condition "{condition}"'
    earlier = (status.approvals[each] for each in entry.confirms or () if 0 <= each < index)
    yield from (f"confirming the condition of {each.on_behalf_of or each.by}" for each in earlier)
    for each in status.approval_conditions or ():
        if each.change and each.index in (entry.confirms or ()):
            yield f"confirming the condition of {author_of(each)}"
        if each.taken_back_by and each.index in (entry.takes_back or ()):
            yield f'taking back the condition "{each.text}"'
    if entry.accepts_loss_of:
        yield f"accepting {describe_accepted(entry.accepts_loss_of)}"


def _ends_of_approval(change: ChangeRequest, index: int, word: str, overridden: str | None) -> Iterator[End]:
    """Yield how an approval was used, and why it stopped counting. It can serve one start and then be void."""
    status = change.status
    uses = [use.at for use in status.used_by if index in (use.approvals or ())]
    if uses:
        yield End("counted for the start", Seen(min(uses)), is_use=True)
    if overridden is not None:
        before = "before the start, and also " * (word == RATIFIED)
        yield End(f"{before}permitted the exception from freeze {overridden}", None, is_use=True)
    void = next((each for each in status.void_approvals or () if each.index == index and each.until is None), None)
    later = _later_decision(change, index)
    if void is not None:
        yield End(f"void because {_why_void(change, void)}", Seen(void.at))
    elif later is not None and not (uses and status.approvals[later].decision == "Approved"):
        yield _end_by_decision(change, later)
    elif word == "Approved" and not uses and overridden is None:
        yield from _end_with_change(change, index)


def _later_decision(change: ChangeRequest, index: int) -> int | None:
    """Return the index of the same person's next decision in that role, skipping a deputy's void entries."""
    status, entry = change.status, change.status.approvals[index]
    own = _person(entry), entry.role
    # A void entry that a deputy has written does not replace the person's decision.
    void = {each.index for each in status.void_approvals or () if status.approvals[each.index].on_behalf_of}
    later = (n for n, each in status.decisions.items() if n > index and (_person(each), each.role) == own)
    return next((n for n in later if n not in void), None)


def _person(entry: Approval) -> str:
    return person_id(entry.on_behalf_of or entry.by)


def _end_by_decision(change: ChangeRequest, index: int) -> End:
    entry = change.status.approvals[index]
    cause = f"withdrawn by {entry.by}" if entry.choice == "Withdrawn" else REPLACED
    return End(cause, times_of(change.status.observed).get(index))


def _end_with_change(change: ChangeRequest, index: int) -> Iterator[End]:
    """Infer how an approval ended if the operator has noted nothing about it, as earlier versions never did."""
    status, entry = change.status, change.status.approvals[index]
    if status.used_by:
        # A use does not list the approvals that only overrode a freeze.
        if any(use.approvals for use in status.used_by) and not any(use.freezes for use in status.used_by):
            yield End("not among the approvals that started it", None)
        return
    uncounted = next((each.reason for each in status.uncounted_approvals or () if each.index == index), None)
    # Canceling raises the generation, too, but does not count as an edit. A missing plan is not a different one.
    is_edited = (entry.generation or change.metadata.generation) < change.metadata.generation - (
        change.spec.cancel is not None
    )
    has_other_plan = change.spec.cancel is None and status.plan_digest not in (None, entry.plan_digest)
    if uncounted is not None:
        yield End(f"void because {_VOID[uncounted]}", None)
    elif is_edited or has_other_plan:
        yield End("void; when and why is not recorded", None)
    elif change.spec.activity is not None and index in (status.counted_approvals or ()) and status.outcome:
        yield End("counted for the activity", None, is_use=True)
    elif status.phase is not None and (at := ended_at(change)):
        yield End(f"unused: the change ended as {status.phase}", Seen(at))


def _why_void(change: ChangeRequest, void: VoidApproval) -> str:
    """Say why an approval is void. An edit or a new plan that caused this has the same time as ``void``."""
    revisions = [each for each in revisions_of(change) if each.at == void.at]
    edit = next((each for each in revisions if each.former_generation is not None), None)
    plan = next((each for each in revisions if each.causes), None)
    if void.reason is UncountedReason.EDITED and edit is not None and edit.by:
        return f"{_VOID[void.reason]} by {edit.by}"
    if void.reason is UncountedReason.OTHER_PLAN and plan is not None:
        return describe_causes(plan)
    return _VOID[void.reason]


def _end_of_condition(change: ChangeRequest, index: int) -> Iterator[End]:
    condition = state_of_condition(change, index)
    if condition is not None and condition.ended_by is not None:
        cause = f"condition {'confirmed' if condition.confirmed_by else 'taken back'} by {condition.ended_by}"
        seen = next((each for each in times_of(change.status.observed).values() if each.at == condition.ended_at), None)
        yield End(cause, seen)


def _end_of_deferral(change: ChangeRequest, index: int, answers: list[Act]) -> Iterator[End]:
    """Yield what ended a deferral first: an answer, or the decision that its author had put off."""
    deferral = next(each for each in all_deferrals(change) if each.index == index)
    ends = [End(f"answered by {each.who}", each.seen) for each in answers[:1]]
    ends += (_end_by_decision(change, n) for n, each in enumerate(change.status.approvals) if each is deferral.decision)
    yield from sorted(ends, key=lambda each: each.seen.at.timestamp() if each.seen else 0)[:1]


def review_acts(change: ChangeRequest) -> Iterator[Act]:
    """Each review, with what it accepts."""
    times = times_of(change.status.observed_reviews)
    for index, review in enumerate(change.status.review):
        terms, seen = [f"with the outcome {review.outcome.value}"], times.get(index)
        # A review may accept a gate that was never skipped, or that was made up for before.
        owed = {e.gate for e in change.status.debts if not (seen and e.settled_at and e.settled_at < seen.at)}
        accepted = ", ".join(gate for gate in review.accepts if gate in owed)
        terms += [f"accepting permanently that it skipped {accepted}"] if accepted else []
        terms += ["asking to revert it"] if review.revert_drift else []
        yield Act("Reviewed", review.by or "?", seen, review.role, ", ".join(terms), review.summary)
