"""Builds copies of the gates' input ``s`` in which people have done their part, such as approving the change request.

The forecast of a start time evaluates the real gates with these copies. They are never used for decisions.
"""

from collections.abc import Callable
from dataclasses import replace
from datetime import datetime

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ChangeType
from lockflight.policy.calendar.windows import FOREVER
from lockflight.policy.changes.approval_reasons import has_outlived_its_schedule, is_beyond_its_pattern
from lockflight.policy.changes.dead_end_steps import can_become_normal
from lockflight.policy.common.verdicts import Verdict
from lockflight.policy.gates import GATES
from lockflight.policy.gates.assumed_change import edited, with_status
from lockflight.policy.promotions.gate_input import PartialInput, with_objects


def assume_resolved(gate: str, s: PartialInput, verdict: Verdict, at: datetime, now: datetime) -> PartialInput | None:
    """Return the input after people did at ``at`` what ``gate`` is waiting for at ``now``; None if they cannot."""
    assumption = GATES[gate].assume_done
    if assumption is None:
        return None
    changed = _in_all_clusters(s, lambda each: assumption(each, verdict, at, now) or each)
    return None if changed == s else changed


def without_change(s: PartialInput) -> PartialInput:
    """Return the input without its change, as if somebody were about to create a new one."""

    def renewed(each: PartialInput) -> PartialInput:
        request = each.request
        if (own := request.promotion) is not None and own.spec.follows is not None:
            # The new change gets a promotion of its own.
            promotion = own.with_fields(spec=own.spec.with_fields(follows=None, change_request_ref=None))
            request = replace(request, promotion=promotion, change=None)
        each = with_objects(each, changes=(), bulk_change=None, standard_change=None, standard_uses=())
        return replace(each, request=request)

    return _in_all_clusters(s, renewed)


def with_revived_change(s: PartialInput, last: ChangeRequest | None) -> PartialInput | None:
    """Return the input as if the release's ``last`` change had lost its schedule; None unless that revives it."""
    if s.objects.changes or last is None or not has_outlived_its_schedule(last):
        return None
    return _with_edit(s, last, schedule=None)


def with_normal_change(s: PartialInput) -> PartialInput | None:
    """Return the input with a normal change instead of a standard one beyond its pattern; None for other changes."""
    if (change := s.change) is None or not is_beyond_its_pattern(change, s.request.status.gates):
        return None
    # It may yet fit, once the drift is reverted, or the edit of its pattern is approved.
    for gate in s.request.status.gates:
        if gate.reason == reasons.DRIFT_DETECTED or (gate.name == reasons.STANDARD_PATTERN and gate.behind_blockers):
            return None
    if not can_become_normal(change):
        return without_change(s)
    return _with_edit(s, change, type=ChangeType.NORMAL, standard_change_ref=None)


def _with_edit(s: PartialInput, change: ChangeRequest, **fields: object) -> PartialInput:
    changes = (edited(change, **fields),)
    others = tuple(each for each in s.objects.route_changes if each.metadata.uid != change.metadata.uid)
    return _in_all_clusters(s, lambda each: with_objects(each, changes=changes, route_changes=others))


def with_lasting_approvals(s: PartialInput) -> PartialInput | None:
    """Return the input as if a schedule kept the approvals of its change; None if it cannot get a first one."""
    change = s.change
    if change is None or s.objects.bulk_change is not None or change.spec.type is not ChangeType.NORMAL:
        return None
    if change.status.has_ended or change.status.used_by or change.spec.schedule is not None:
        return None
    lasting = tuple(each.with_fields(at=FOREVER) for each in change.status.observed)
    if lasting == change.status.observed:
        return None
    return _in_all_clusters(s, lambda each: with_status(each, change, observed=lasting))


def _in_all_clusters(s: PartialInput, change: Callable[[PartialInput], PartialInput]) -> PartialInput:
    """Return the input with ``change`` applied to that of each cluster."""
    return replace(change(s), other_clusters=tuple(map(change, s.other_clusters)))
