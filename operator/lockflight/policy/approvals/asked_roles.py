"""Decides which roles a change asks for a decision, from when and until when, and which of their members are not asked.

Notifications, the CAB's agenda, and the pages use this. ``counting.py`` decides whether an approval counts.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime

from lockflight.api import reasons
from lockflight.api.changerequest import ChangePhase, ChangeRequest, ChangeRequestStatus
from lockflight.api.common import ChangeType, find
from lockflight.api.environment_rules import RATIFICATION
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.approvals.separation_of_duties import is_among, why_barred
from lockflight.policy.changes.emergency_debts import owes_ratification
from lockflight.policy.releases.fixes.undone_text import awaiting_acceptance
from lockflight.policy.releases.routes.status import has_own_route


def decide_by(change: ChangeRequest) -> datetime | None:
    """Return when a decision is too late: at the end of the change's schedule, or else when its train has left."""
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


def roles_to_accept_rejections(change: ChangeRequest) -> list[str]:
    """Return the roles that can accept a rejected sign-off: the approvers of an open, normal change of one release."""
    spec = change.spec
    deploys_one = spec.release and not spec.removes and not spec.releases
    is_normal = spec.type is ChangeType.NORMAL and change.is_open
    return [need.role for need in change.status.roles_required] if deploys_one and is_normal else []


def asks_again(change: ChangeRequest) -> bool:
    """Whether the change is approved, but needs a further approval, for which earlier approvers are asked, too.

    A standard change has its approval from its pattern, so it asks people for the first time, to override a freeze.
    """
    if change.spec.type is ChangeType.STANDARD:
        return False
    status, approved = change.status, find(change.status.conditions, reasons.APPROVED)
    owes = any(each.gate == RATIFICATION for each in status.debts)
    return bool(status.missing_approvals) and approved is not None and approved.status == "True" and not owes


def roles_for_next_start(change: ChangeRequest) -> frozenset[str]:
    """The roles that are asked because a change in implementation is no longer approved, and not to ratify it."""
    status, approved = change.status, find(change.status.conditions, reasons.APPROVED)
    if status.phase is not ChangePhase.IMPLEMENT or (approved is not None and approved.status == "True"):
        return frozenset()
    return frozenset(need.role for need in status.roles_asked) & {need.role for need in status.roles_required}


# A role that is asked to decide, and who of its members is not.


@dataclass(frozen=True, slots=True)
class DecisionRequest:
    """A role that is asked to decide."""

    role: str
    verb: str
    """The permission that it takes: ``approve`` or ``sign-off``."""
    missing: int
    barred: Mapping[str, str]
    """People who may not decide here, by ``same_person``, with the reason."""
    decided: frozenset[str]
    """People who decided in this role already, by ``same_person``."""
    by: datetime | None = None
    """When the decision is too late."""

    @property
    def excluded(self) -> tuple[str, ...] | None:
        """Everybody who is not asked, by ``same_person``; None if there is nobody."""
        return tuple(dict.fromkeys((*self.barred, *sorted(self.decided)))) or None

    def excludes(self, person: str, persons: Persons) -> str | None:
        """Why the person is not asked; None if nothing but missing rights can be in the way."""
        if refusal := persons.identify(person).refusal:
            return refusal
        if reason := why_barred(person, self.barred, persons):
            return f"you are {reason}"
        return "you have decided already" if is_among(person, self.decided, persons) else None


# Whether it is time for the CAB to decide.


def only_adopts(change: ChangeRequest) -> bool:
    """Whether the change only takes over what already runs, in all of its environments."""
    return bool(change.status.plans) and all(plan.adoption for plan in change.status.plans)


def why_not_ready(change: ChangeRequest) -> str:
    """Why a decision would come too early, although it is possible; empty if it would not."""
    spec, status = change.spec, change.status
    if owes_ratification(change) or status.used_by:
        return ""
    if spec.hold is not None:
        return f"On hold: {spec.hold.reason}"
    # Lost values that an approver could accept are a matter for the decision. Other lost values need a new plan.
    for each in status.obstacles:
        if each.reason in reasons.LOST_VALUES and not awaiting_acceptance(change):
            return f"Values would not reach the chart in {each.environment}"
    # A route has to be approved before the release can be tested on it, and an adoption is never tested.
    if status.not_passed and not has_own_route(change) and not only_adopts(change):
        return f"Has not passed {status.not_passed}"
    return ""
