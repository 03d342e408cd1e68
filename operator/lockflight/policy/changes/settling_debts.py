"""Words the advice on how to settle each debt of an emergency: a skipped gate, the ratification, or the review.

These texts only go into messages. ``emergency.py`` and ``lapsed_debts.py`` decide whether a debt is settled.
"""

from collections.abc import Iterable

from lockflight.api.change_records import Bypass
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment_rules import RATIFICATION, REVIEW, Debt
from lockflight.api.promotion import Outcome
from lockflight.policy.changes.debts import SETTLED_BY_REVIEW
from lockflight.policy.changes.emergency import Ratification
from lockflight.policy.changes.lapsed_debts import Departure, same_debts
from lockflight.policy.changes.review import review_command_for
from lockflight.policy.common.kubectl import approve_command
from lockflight.policy.common.verdicts import Verdict
from lockflight.policy.promotions.gate_input import PartialInput


def how_to_decide(debt: Debt, change: ChangeRequest, ratification: Ratification | None, role: str) -> str:
    """Return the decision that settles a debt. ``role`` is the one that reviews."""
    review, meta = review_command_for(change, role), change.metadata
    if debt.gate == REVIEW or debt.gate in SETTLED_BY_REVIEW:
        return f"somebody who was not involved reviews the change: {review}"
    if debt.gate != RATIFICATION:
        other_way = "have its ticket approved" if debt.gate == Bypass.TICKET else "deploy a release that passes it"
        return f"{other_way}, or accept the debt: {review} --accept {debt.gate}"
    if ratification is None:
        return f"no role may ratify it, so set changeControl.emergency.ratify: kubectl -n {meta.namespace} get lfenv"
    if ratification.count.rejected_by:
        return f"{ratification.missing}: {review}"
    missing = next((name for name, _ in ratification.count.missing_roles()), role)
    return f"{ratification.missing}: {approve_command(change, f'--role {missing}')}"


def how_to_replace_lost_release(debt: Debt, change: ChangeRequest, digest: str) -> str:
    """Say how to settle a skipped test if its release is missing after a restore from a backup."""
    accept = f"{review_command_for(change)} --accept {debt.gate}"
    return f"create {change.spec.release} again with digest {digest}, and test it, or accept the debt: {accept}"


def how_to_make_up(verdict: Verdict, s: PartialInput) -> str | None:
    """Return what the release lacks to pass the skipped gate, which has that closed verdict; None if it cannot."""
    if verdict.outcome is Outcome.DENIED or s.release is None or s.environment is None or s.effective is None:
        return None
    return verdict.with_command


def how_successor_settles(debt: Debt, departure: Departure, changes: Iterable[ChangeRequest]) -> str | None:
    """Point to the change of the release that runs instead, if one of its ``changes`` owes the same test."""
    for change in changes:
        if any(each.settled_by is None for each in same_debts(debt, [change])):
            why = f"lockflight -n {change.metadata.namespace} why {change.metadata.name}"
            return f"{departure.description}, which owes the same, and settles both: {why}"
    return None
