"""Decides whether a promotion is an emergency in its environment, and so waits for less than others.

It is one if its change is an emergency, and the environment has rules ("terms") for those. ``s`` is the gates' input.
"""

from collections.abc import Iterable

from lockflight.api import reasons
from lockflight.api.change_records import Bypass
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.promotion import OPEN_OUTCOMES, Action, Outcome, Promotion
from lockflight.policy.common.internal_errors import internal_error_of
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.rules.tightening import EmergencyTerms, emergency_terms


def has_emergency_ahead(s: PartialInput) -> bool:
    """Return whether the release has an emergency change that has yet to be carried out, here or further on."""
    # Where no change is required, no gate checks the one that the promotion names.
    named = (each for each in s.objects.changes if s.rollback or each.spec.release == s.request.release)
    return any(
        each.is_emergency and each.is_open and not each.status.is_over for each in (*named, *s.objects.route_changes)
    )


def serves_emergency(s: PartialInput) -> bool:
    """Return whether the promotion is on the way of an emergency.

    In production, only the promotion's own change counts, so that an emergency which is merely raised frees nothing.
    """
    if s.effective is not None and s.effective.spec.tier is Tier.PRODUCTION:
        return any(each.is_emergency for each in s.objects.changes)
    return has_emergency_ahead(s)


def is_on_call_work(s: PartialInput) -> bool:
    """Return whether people on call may ask for the promotion: it goes back, or it serves an emergency.

    Where a change is required, gate ChangeControl checks that it fits. A removal under the change of a deployment can
    only be the rollback of a first installation.
    """
    if s.rollback or s.effective is None:
        return s.rollback
    change = s.change if s.effective.spec.change_control is not None else None
    if change is not None and (change.is_emergency or (s.removal and not change.spec.removes)):
        return True
    is_test = s.effective.spec.tier is not Tier.PRODUCTION and not s.removal
    return is_test and any(each.is_emergency and not each.spec.removes for each in s.objects.route_changes)


def goes_ahead_of_verification(promotion: Promotion, changes: Iterable[ChangeRequest]) -> bool:
    """Return whether a waiting promotion ends the canary, the tests, or the measurements of what it replaces.

    A rollback or an approved emergency does, once its status shows nothing else in its way. ``changes`` are its own.
    """
    gates = promotion.status.gates
    # A ticket is only read again when nothing else is missing.
    obstacles = {gate.reason for gate in gates if gate.outcome not in OPEN_OUTCOMES} - {reasons.TICKET_READING_DUE}
    if obstacles != {reasons.TARGET_BUSY} or promotion.spec.abort or internal_error_of(promotion):
        return False
    # Where no change is required, nobody has approved the emergency that names the release.
    is_approved = any(gate.name == reasons.CHANGE_CONTROL and gate.outcome is Outcome.PASSED for gate in gates)
    is_rollback = promotion.spec.action is Action.ROLLBACK or any(gate.reason == reasons.BACK_OUT for gate in gates)
    return is_rollback or (is_approved and any(each.is_emergency for each in changes))


def may_skip_metrics(rule: EmergencyTerms) -> bool:
    """Return whether an emergency may do without metrics. A rule that waives the soak, with its metrics, does, too."""
    return not rule.bypass.isdisjoint((Bypass.METRICS, Bypass.SOAK))


def terms_of_promotion(s: PartialInput) -> EmergencyTerms | None:
    """Return the rules under which the promotion is an emergency. It then starts only once that is approved."""
    if s.effective is None or s.change is None or not s.change.is_emergency:
        return None
    return emergency_terms(s.effective.spec.change_control)


def waives_metrics(s: PartialInput) -> bool:
    """Return whether the promotion is an emergency that may do without metrics."""
    terms = terms_of_promotion(s)
    return terms is not None and may_skip_metrics(terms)
