"""Whether it is time for the CAB to decide."""

from lockflight.api.changerequest import ChangeRequest
from lockflight.policy.changes.emergency import owes_ratification
from lockflight.policy.changes.route_status import has_own_route


def why_not_ready(change: ChangeRequest) -> str:
    """Why a decision would come too early, although it is possible; empty if it would not."""
    spec, status = change.spec, change.status
    if owes_ratification(change) or status.used_by:
        return ""
    if spec.hold is not None:
        return f"On hold: {spec.hold.reason}"
    # A route has to be approved before the release can be tested on it, and an adoption is never tested.
    only_adopts = bool(status.plans) and all(plan.adoption for plan in status.plans)
    if status.not_passed and not has_own_route(change) and not only_adopts:
        return f"Has not passed {status.not_passed}"
    return ""
