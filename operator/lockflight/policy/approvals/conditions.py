"""Reads the conditions of approvals, such as "Condition: only after the backup", and whether they were confirmed.

A condition holds the change back until somebody in the same role confirms it, or its author takes it back. A
confirmation is an approval with ``confirms``, so all policies for approvals apply, and nobody starts a deployment
without standing behind it. ``Ballot`` decides whether it counts. A condition stays a comment, because a field would
leave those of older commands unenforced.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from lockflight.api.approval_conditions import ApprovalCondition
from lockflight.api.changerequest import Approval, ChangeRequest
from lockflight.api.common import ChangeType
from lockflight.api.history import EventType
from lockflight.policy.common.kubectl import how_to_approve

CONDITION: Final = "Condition: "
"""Begins the comment of an approval with a condition."""
REMARK: Final = "; Comment: "
"""Ends the condition, if a comment follows it."""


def condition_of(entry: Approval) -> str | None:
    """The condition in the comment of an approval, in any case and spacing; None if there is none."""
    label, _, text = (entry.comment or "").partition(":")
    has_condition = entry.decision == "Approved" and label.strip().lower() == "condition"
    if not has_condition:
        return None
    return text.partition(REMARK)[0].strip() or text.strip() or None


def remark_of(entry: Approval) -> str | None:
    """The comment of a decision without its condition."""
    if condition_of(entry) is None:
        return entry.comment
    return (entry.comment or "").partition(REMARK)[2] or None


def is_enforced_when_seen(change: ChangeRequest, entry: Approval) -> bool:
    """Whether an approval that the operator first sees now has a condition that holds the change back.

    The condition of a ratification does not, because the emergency has already been carried out.
    """
    is_used_emergency = change.spec.type is ChangeType.EMERGENCY and bool(change.status.used_by)
    approving_roles = {need.role for need in change.status.required_approvals or ()}
    return condition_of(entry) is not None and (not is_used_emergency or entry.role in approving_roles)


def enforced_conditions(change: ChangeRequest) -> Mapping[int, str]:
    """Return the conditions by the index of their approval, except those that an older operator took as mere notes."""
    seen = {each.index: bool(each.enforces_condition) for each in change.status.observed}
    return {
        index: text
        for index, entry in enumerate(change.status.approvals)
        if (text := condition_of(entry)) and seen.get(index, is_enforced_when_seen(change, entry))
    }


def conditions_to_count(change: ChangeRequest) -> Iterator[tuple[ApprovalCondition, int]]:
    """Yield the change's own and inherited conditions, each with the index of the first entry that can confirm it.

    Only an entry that names a condition takes it back. A new approval or a withdrawal by itself does not.
    """
    status, found = change.status, list[tuple[ApprovalCondition, int]]()
    for index, text in sorted(enforced_conditions(change).items()):
        entry = status.approvals[index]
        person = entry.decider or "?"
        found.append((ApprovalCondition(index=index, role=entry.role, by=person, text=text), index + 1))
    for each in status.inherited_pauses or ():
        if each.type is EventType.CONDITION and each.role and not each.lapsed:
            said = ApprovalCondition(
                index=each.number, role=each.role, by=each.by or "?", text=each.text or "?", change=each.change
            )
            found.append((said, each.earlier_approvals))
    seen_at = {each.index: each.at for each in status.observed}
    for condition, start in found:
        words = status.later_words(condition.by, condition.role, start)
        last = next((n for n, entry in words.items() if condition.index in (entry.takes_back or ())), None)
        end = {} if last is None else {"taken_back_by": words[last].by, "ended_at": seen_at.get(last)}
        yield condition.with_fields(**end), start


def conditions_on_record(
    change: ChangeRequest, counted: Iterable[ApprovalCondition], *, confirmations_can_lapse: bool
) -> tuple[ApprovalCondition, ...]:
    """Return ``status.approvalConditions``. Once nothing can start anymore, what was confirmed stays confirmed."""
    stored = {each.index: each for each in change.status.approval_conditions or () if each.ended_by}
    return tuple(each if confirmations_can_lapse else stored.get(each.index, each) for each in counted)


def state_of_condition(change: ChangeRequest, index: int) -> ApprovalCondition | None:
    """The condition with this index as it stands; None if it binds nobody, or the status does not tell."""
    status = change.status
    for each in (*(status.approval_conditions or ()), *(status.unmet_conditions or ())):
        if each.index == index:
            return each
    if (later := status.confirmation_of(index)) is None:
        return None
    entry, word, seen_at = status.approvals[index], status.approvals[later], {e.index: e.at for e in status.observed}
    person, text = entry.decider or "?", condition_of(entry) or "?"
    confirmed = ApprovalCondition(index=index, role=entry.role, by=person, text=text)
    return confirmed.with_fields(confirmed_by=word.on_behalf_of or word.by, ended_at=seen_at.get(later))


def describe_end(condition: ApprovalCondition) -> str:
    """Such as "confirmed by bob"."""
    if condition.ended_by is None:
        return "not confirmed"
    return f"{'confirmed' if condition.confirmed_by else 'taken back'} by {condition.ended_by}"


def list_conditions(conditions: Iterable[ApprovalCondition]) -> str:
    """The conditions with those who set them, shortened for a message."""
    return ", ".join(dict.fromkeys(f'"{each.text[:100]}" ({author_of(each)})' for each in conditions))


def author_of(condition: ApprovalCondition) -> str:
    """Who has set it, and where, if it is inherited."""
    return f"{condition.by}, in change {condition.change}" if condition.change else condition.by


def how_to_confirm(change: ChangeRequest, condition: ApprovalCondition) -> str:
    """A kubectl command that confirms the condition for exactly the current plan."""
    return how_to_approve(change, condition.role, change.status.plan_digest, confirms=[condition.index])
