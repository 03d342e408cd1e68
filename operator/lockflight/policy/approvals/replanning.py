"""Notes in the status of a change or a rule that it has had more than one plan.

The API server then refuses an approval that does not name its plan, because the approver may have read the other one.
"""

from lockflight.api.changerequest import ChangeRequestStatus
from lockflight.api.governance import RuleStatus
from lockflight.api.standardchange import StandardChangeStatus

Planned = ChangeRequestStatus | RuleStatus | StandardChangeStatus


def with_replanning[S: Planned](stored: Planned, status: S) -> S:
    """Return ``status``, which is about to replace ``stored``, with whether the object has had more than one plan.

    The mark stays even if the first plan returns, because somebody may have read the other one. A plan that is only
    missing for a while does not count. Plans from before an upgrade are known only from decisions and tickets.
    """
    last = stored.plan_digest or stored.last_plan_digest
    tickets = stored.tickets if isinstance(stored, ChangeRequestStatus) else ()
    earlier = {each.plan_digest for each in stored.approvals} | {each.plan_digest for each in tickets}
    known = {last, status.plan_digest, *earlier} - {None}
    replanned = stored.replanned or len(known) > 1 or None
    missing = last if status.plan_digest is None and not replanned else None
    if (status.replanned, status.last_plan_digest) == (replanned, missing):
        return status
    return status.with_fields(replanned=replanned, last_plan_digest=missing)  # type: ignore[return-value]
