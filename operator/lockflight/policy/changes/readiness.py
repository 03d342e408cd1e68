"""Whether it is time for the CAB to decide."""

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.policy.changes.emergency import owes_ratification
from lockflight.policy.changes.route_status import has_own_route
from lockflight.policy.terms.undone_text import awaiting_acceptance


def only_adopts(change: ChangeRequest) -> bool:
    """Whether it takes over what already runs in all of its environments."""
    return bool(change.status.plans) and all(plan.adoption for plan in change.status.plans)


def why_not_ready(change: ChangeRequest) -> str:
    """Why a decision would come too early, although it is possible; empty if it would not."""
    spec, status = change.spec, change.status
    if owes_ratification(change) or status.used_by:
        return ""
    if spec.hold is not None:
        return f"On hold: {spec.hold.reason}"
    # An approver can accept what a fix loses. Anything else takes other values, and so another plan.
    for each in status.obstacles:
        if each.reason in reasons.LOST_VALUES and not awaiting_acceptance(change):
            return f"Values would not reach the chart in {each.environment}"
    # A route has to be approved before the release can be tested on it, and an adoption is never tested.
    if status.not_passed and not has_own_route(change) and not only_adopts(change):
        return f"Has not passed {status.not_passed}"
    return ""
