"""The next step for each debt of a change. Never used to decide."""

from collections.abc import Iterable

from lockflight.api import reasons
from lockflight.api.change_records import Bypass
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment_rules import RATIFICATION, REVIEW, Debt
from lockflight.api.promotion import Action, Outcome, Phase
from lockflight.policy.changes.emergency import SETTLED_BY_REVIEW, Ratification
from lockflight.policy.changes.lapses import Departure, same_debts
from lockflight.policy.changes.review import review_command_for
from lockflight.policy.snapshot import GateInput, Snapshot
from lockflight.policy.terms.commands import promote_command
from lockflight.policy.terms.verdicts import Verdict, format_utc
from lockflight.policy.upstream import check_passage, find_passage, skipped_sign_offs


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
    return f"{ratification.missing}: lockflight -n {meta.namespace} approve {meta.name} --role {missing}"


def how_to_make_up(debt: Debt, verdict: Verdict, s: Snapshot) -> str | None:
    """Return how the release can still pass the skipped gate, which has that closed verdict; None if it cannot."""
    if verdict.outcome is Outcome.DENIED or s.release is None or s.environment is None or s.effective is None:
        return None
    inputs = GateInput(s, s.release, s.environment, s.effective)
    if debt.upstream is not None:
        return _how_to_pass(inputs, debt.upstream)
    if verdict.reason == reasons.SOAKING and verdict.retry_at is not None:
        return f"wait until {format_utc(verdict.retry_at)}, when it has soaked"
    if verdict.reason == reasons.NOT_RUNNING_UPSTREAM:
        for name in s.effective.promotes_from:
            passage = find_passage(s, name)
            if passage is None or passage.running_since is None:
                return _how_to_pass(inputs, name)
            for each in (*skipped_sign_offs(s, name), name):
                if not check_passage(inputs, each).open:
                    return _how_to_pass(inputs, each)
    return verdict.message


def how_successor_settles(debt: Debt, departure: Departure, changes: Iterable[ChangeRequest]) -> str | None:
    """Return where to go on if one of the successor's ``changes`` owes the same test."""
    for change in changes:
        if any(each.settled_by is None for each in same_debts(debt, [change])):
            why = f"lockflight -n {change.metadata.namespace} why {change.metadata.name}"
            return f"{departure.description}, which owes the same, and settles both: {why}"
    return None


def _how_to_pass(inputs: GateInput, name: str) -> str | None:
    s, release, verdict = inputs.snapshot, inputs.release.metadata.name, check_passage(inputs, name)
    if verdict.outcome is Outcome.DENIED or verdict.reason in (reasons.UPSTREAM_MISSING, reasons.UPSTREAM_RETIRED):
        return None
    there = (each for each in s.upstream_promotions if each.spec.environment_ref.name == name)
    for promotion in (each for each in there if each.spec.action is Action.DEPLOY):
        status, command = promotion.status, f"lockflight -n {s.stack}"
        if status.phase is Phase.AWAITING_SIGN_OFF and status.missing_sign_offs:
            role = status.missing_sign_offs[0].role
            return f"sign it off in {name}: {command} sign-off {promotion.metadata.name} --role {role}"
        if status.phase is None or not status.phase.final:
            return f"see what it waits for in {name}: {command} why {promotion.metadata.name}"
    return f"take it through {name}: {promote_command(s.stack, release, name)}"
