"""Which approvals of a change have a condition, and how people confirm one. ``Ballot`` decides whether it is met.

A confirmation is an approval with ``confirms``, so all policies for approvals apply, and nobody starts a deployment
without standing behind it. A condition stays a comment, because a field would leave those of older commands unenforced.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from lockflight.api.approval_conditions import ApprovalCondition
from lockflight.api.changerequest import Approval, ChangeRequest
from lockflight.api.common import ChangeType
from lockflight.policy.terms.kubectl import append_command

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
    """Whether an approval that is seen now holds the change back. A ratification comes too late for that."""
    is_used_emergency = change.spec.type is ChangeType.EMERGENCY and bool(change.status.used_by)
    approving_roles = {need.role for need in change.status.required_approvals or ()}
    return condition_of(entry) is not None and (not is_used_emergency or entry.role in approving_roles)


def enforced_conditions(change: ChangeRequest) -> Mapping[int, str]:
    """The conditions by index of their approval, without those that an earlier version took as notes."""
    seen = {each.index: bool(each.enforces_condition) for each in change.status.observed}
    return {
        index: text
        for index, entry in enumerate(change.status.approvals)
        if (text := condition_of(entry)) and seen.get(index, is_enforced_when_seen(change, entry))
    }


def describe_unmet(change: ChangeRequest, unmet: Iterable[ApprovalCondition]) -> str:
    """What has to be confirmed, and the commands that do it."""
    meta, conditions = change.metadata, tuple(unmet)
    commands = dict.fromkeys(f"lockflight -n {meta.namespace} confirm {meta.name} --role {c.role}" for c in conditions)
    return f"{list_conditions(conditions)}: once that is met, run {' and '.join(commands)}"


def list_conditions(conditions: Iterable[ApprovalCondition]) -> str:
    """The conditions with those who set them, shortened for a message."""
    return ", ".join(dict.fromkeys(f'"{each.text[:100]}" ({each.by})' for each in conditions))


def how_to_confirm(change: ChangeRequest, condition: ApprovalCondition) -> str:
    """A kubectl command that confirms the condition for exactly the current plan."""
    value = {"role": condition.role, "decision": "Approved", "confirms": [condition.index]}
    return append_command(change, "approvals", {**value, "planDigest": change.status.plan_digest})
