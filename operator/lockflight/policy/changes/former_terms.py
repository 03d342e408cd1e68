"""Tells whether a change was open, and needed the change advisory board (CAB), at an earlier time.

The minutes of a meeting list the changes that it left undecided. An edit of the schedule or the type would change that
list afterward, and can even revive an expired change. So the status keeps the "terms" from before such an edit.
"""

import json
from datetime import datetime

from lockflight.api.changerequest import ChangeRequest, ChangeRequestStatus
from lockflight.api.common import ChangeType
from lockflight.api.history import MAX_FORMER_TERMS, ChangeHistory, FormerTerms
from lockflight.api.schema import at
from lockflight.policy.releases.groups import ended_at


def terms_at(change: ChangeRequest, instant: datetime) -> FormerTerms:
    """The terms that the change had at that time. An edit counts from when the operator has seen it."""
    former = (change.status.history or ChangeHistory()).former_terms or ()
    return next((each for each in former if instant < each.until), None) or _terms(change, instant)


def with_former_terms(change: ChangeRequest, status: ChangeRequestStatus, now: datetime) -> ChangeRequestStatus:
    """Return the change's next ``status``, with today's terms kept in its history if they are about to change."""
    history = change.status.history or ChangeHistory()
    former = history.former_terms or ()
    if history.seen is not None:
        before, after = _terms(change, now), _terms(change.with_fields(status=status), now)
        is_edited = history.seen.generation != change.metadata.generation
        if before.needs_board != after.needs_board or (is_edited and before != after):
            former = (*former, before)[-MAX_FORMER_TERMS:]
    return (
        status.with_fields(history=status.history.with_fields(former_terms=former))
        if former and status.history
        else status
    )


def _terms(change: ChangeRequest, until: datetime) -> FormerTerms:
    """The terms up to that time, by the spec that the status describes."""
    status, spec = change.status, change.spec
    type_, end = spec.type, spec.schedule.end if spec.schedule else None
    seen = status.history.seen if status.history else None
    if seen is not None and seen.spec is not None and seen.generation != change.metadata.generation:
        earlier = json.loads(seen.spec)
        type_, end = ChangeType(earlier["type"]), at(earlier, "schedule", "end")
        end = datetime.fromisoformat(end) if end else None
    limits = (ended_at(change), end, *(use.at for use in status.used_by))
    return FormerTerms(
        until=until,
        needs_board=type_ is ChangeType.NORMAL or (type_ is ChangeType.STANDARD and bool(status.roles_required)),
        open_until=min((each for each in limits if each is not None and each <= until), default=None),
    )
