"""The approvals that a status asks for, also one that an earlier version wrote.

Not in ``lifecycle``, so that commands that only show a status do not import the rules for approvals.
"""

import re
from collections.abc import Iterator
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangePhase, ChangeRequest, ChangeRequestStatus
from lockflight.api.common import ChangeType, RoleCount, find
from lockflight.api.environment_rules import RATIFICATION
from lockflight.api.governance import RuleStatus
from lockflight.api.standardchange import StandardChangeStatus
from lockflight.policy.terms.companions import is_open


def roles_asked(status: ChangeRequestStatus | RuleStatus | StandardChangeStatus) -> tuple[RoleCount, ...]:
    """The roles that are asked to approve, with the number of approvals that each lacks."""
    # An empty list may be absent, so only the required approvals show which version wrote the status of a change.
    if status.missing_approvals or (isinstance(status, ChangeRequestStatus) and status.required_approvals):
        return status.missing_approvals or ()
    return tuple(RoleCount(role=role, count=count) for count, role in missing_approvals(status.approvals_summary))


def decide_by(change: ChangeRequest) -> datetime | None:
    """When a decision is too late: at the end of its schedule, or else of its train's time."""
    period = change.spec.schedule or change.status.train
    return period.end if period is not None else None


def is_too_early(status: ChangeRequestStatus) -> bool:
    """Whether an approval would expire before the train of the change."""
    return status.train is not None and status.train.approve_from is not None


def why_approval_is_useless(change: ChangeRequest) -> str | None:
    """Why an approval that is given now could never be used; None if it could."""
    for statement in change.status.missing_statements or ():
        if statement.field == "spec.rollbackPlan" and change.spec.rollback_plan is not None:
            return statement.message
    return change.status.waits_for if is_too_early(change.status) else None


def roles_required(status: ChangeRequestStatus) -> tuple[RoleCount, ...]:
    """The approvals that the change requires, or required when it ended."""
    if status.required_approvals is not None:
        return status.required_approvals
    summary = _OLDER_SUMMARY.findall(status.approvals_summary or "")
    return tuple(RoleCount(role=role, count=int(count)) for _, count, role in summary)


def roles_to_accept_rejections(change: ChangeRequest) -> list[str]:
    """Those who approve it, if it is an open, normal change that deploys one release. They can accept a rejected
    sign-off of that release."""
    spec = change.spec
    deploys_one = spec.release and not spec.removes and not spec.releases
    is_normal = spec.type is ChangeType.NORMAL and is_open(change)
    return [need.role for need in roles_required(change.status)] if deploys_one and is_normal else []


_OLDER_SUMMARY: Final = re.compile(r"(\d+)/(\d+) ([-a-z0-9]+)")
"""A role in the ``approvalsSummary`` of versions that stored nothing else. Finished changes are not written again."""


def missing_approvals(summary: str | None) -> Iterator[tuple[int, str]]:
    """How many approvals are missing, and in which role, in a status without ``missingApprovals``."""
    for progress, need, role in _OLDER_SUMMARY.findall(summary or ""):
        if int(progress) < int(need):
            yield int(need) - int(progress), role


def asks_again(change: ChangeRequest) -> bool:
    """Whether it has its approvals, and asks for one more. Then those who have approved are asked, too."""
    status, approved = change.status, find(change.status.conditions, reasons.APPROVED)
    owes = any(each.gate == RATIFICATION for each in status.debts)
    return bool(status.missing_approvals) and approved is not None and approved.status == "True" and not owes


def roles_for_next_start(change: ChangeRequest) -> frozenset[str]:
    """The roles that are asked because a change in implementation is no longer approved, and not to ratify it."""
    status, approved = change.status, find(change.status.conditions, reasons.APPROVED)
    if status.phase is not ChangePhase.IMPLEMENT or (approved is not None and approved.status == "True"):
        return frozenset()
    return frozenset(need.role for need in roles_asked(status)) & {need.role for need in roles_required(status)}
