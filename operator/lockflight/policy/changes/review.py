"""Decides what the review that closes a change has to state, and which role is asked for it.

Every change for production states its impact on security. An emergency may leave that to its review.
"""

from collections.abc import Iterable
from typing import Final

from lockflight.api.change_records import Review
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ChangeType
from lockflight.policy.common.commands import review_command
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.rules.tightening import emergency_terms

NOT_ASSESSED: Final = "Not assessed before the change because of the incident; the review has to do it."
"""The impact on security of an emergency, unless the requester states it."""


def is_left_to_review(change: ChangeRequest) -> bool:
    """Whether the requester has left the impact on security to the review."""
    impact, is_emergency = change.spec.impact, change.spec.type is ChangeType.EMERGENCY
    return impact is not None and ((is_emergency and impact.is_left_to_review) or impact.security == NOT_ASSESSED)


def assessing_review(change: ChangeRequest) -> Review | None:
    """The latest review that states the impact on security."""
    return next((each for each in reversed(change.status.review) if (each.security_impact or "").strip()), None)


def owes_security_impact(change: ChangeRequest) -> bool:
    """Whether the next review has to state the impact on security."""
    return is_left_to_review(change) and assessing_review(change) is None


def stated_security_impact(change: ChangeRequest) -> str | None:
    """The impact on security, as the requester or else a reviewer has stated it."""
    if not is_left_to_review(change):
        return change.spec.impact.security if change.spec.impact else None
    if review := assessing_review(change):
        return f"{review.security_impact} (stated afterward, in the review by {review.by})"
    return "Never assessed: neither before the change, nor in its review." if change.status.review else NOT_ASSESSED


def review_command_for(change: ChangeRequest, role: str = "ROLE") -> str:
    """The command that reviews the change, with all that it has to state."""
    security = " --security-impact IMPACT" if owes_security_impact(change) else ""
    return review_command(change.metadata.namespace, change.metadata.name, role) + security


def reviewing_role(effective: Iterable[EffectiveEnvironment]) -> str | None:
    """The role that is asked to review: the first one that ratifies emergencies or approves normal changes there."""
    for environment in effective:
        control = environment.spec.change_control
        terms = emergency_terms(control)
        needs = (terms.ratify if terms else ()) or (control.normal.approvals if control and control.normal else ())
        if needs:
            return needs[0].role
    return None
