"""Says which roles are being asked for a decision: an approval, a confirmation, an acceptance, or a sign-off."""

from collections.abc import Iterator
from dataclasses import replace

from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import Release
from lockflight.policy.approvals.asked_roles import DecisionRequest, asks_again, decide_by, roles_for_next_start
from lockflight.policy.approvals.decisions import sign_offs
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.approvals.rights import APPROVE, SIGN_OFF, AssumedRights
from lockflight.policy.approvals.separation_of_duties import barred_from_approving, same_person
from lockflight.policy.changes.emergency_debts import (
    APPROVER,
    emergency_approvers,
    owes_ratification,
)
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.releases.fixes.undone_text import awaiting_acceptance


def asked_to_approve(change: ChangeRequest, release: Release | None) -> Iterator[DecisionRequest]:
    """Yield the roles whose approval the change still needs; none while there is no plan to approve."""
    status = change.status
    if status.plan_digest is None or status.observed_generation != change.metadata.generation:
        return
    barred = ratifying = barred_from_approving(change, release)
    due = decide_by(change)
    if owes_ratification(change):
        due = min(debt.due_by for debt in status.debts if debt.settled_by is None)
        ratifying = {**dict.fromkeys(emergency_approvers(change), APPROVER), **barred}
    elif status.required_approvals is None and status.phase not in (ChangePhase.AUTHORIZE, ChangePhase.ON_HOLD):
        return
    counted = [] if asks_again(change) else _who_has_decided(change)
    approving = roles_for_next_start(change)
    for need in status.roles_asked:
        decided = frozenset(person for person, role in counted if role == need.role)
        excluded, by = (barred, decide_by(change)) if need.role in approving else (ratifying, due)
        yield DecisionRequest(need.role, APPROVE, need.count, excluded, decided, by)


def _who_has_decided(change: ChangeRequest) -> list[tuple[str, str]]:
    """Person and role of each standing decision about the current plan."""
    status = change.status
    uncounted = {each.index for each in status.uncounted_approvals or ()}
    latest = {(same_person(e.decider), e.role): (n, e) for n, e in status.decisions.items()}
    current = (change.metadata.generation, status.plan_digest)
    return [
        key
        for key, (index, entry) in latest.items()
        if entry.decision != "Withdrawn" and index not in uncounted and (entry.generation, entry.plan_digest) == current
    ]


def asked_to_confirm(change: ChangeRequest, release: Release | None) -> Iterator[DecisionRequest]:
    """The roles that have to confirm a condition. Whoever has approved may do that, too."""
    if change.status.observed_generation != change.metadata.generation:
        return
    due = decide_by(change)
    for role in dict.fromkeys(each.role for each in change.status.unmet_conditions or ()):
        yield DecisionRequest(role, APPROVE, 1, barred_from_approving(change, release), frozenset(), due)


def asked_to_accept(change: ChangeRequest, release: Release | None) -> Iterator[DecisionRequest]:
    """The roles of which one can accept the loss of a fix. Whoever has approved may do that, too."""
    if change.status.observed_generation != change.metadata.generation:
        return
    if change.spec.releases is None and any(each.refused for each in change.status.undoes or ()):
        # A release that lacks a hotfix cannot go on, whatever is accepted. The others of a bulk change still may.
        return
    for role in dict.fromkeys(role for each in awaiting_acceptance(change) for role in each.roles or ()):
        yield DecisionRequest(role, APPROVE, 1, barred_from_approving(change, release), frozenset(), decide_by(change))


def asked_to_sign_off(
    promotion: Promotion, effective: EffectiveEnvironment, release: Release | None, persons: Persons
) -> Iterator[DecisionRequest]:
    """The roles whose sign-off the promotion still needs."""
    if promotion.status.phase is not Phase.AWAITING_SIGN_OFF or release is None:
        return
    ballot = sign_offs(promotion, effective, release)
    # Only the operator knows whose rights are gone.
    void = {each.index: each.message for each in promotion.status.uncounted_sign_offs or ()}
    count = replace(ballot, void=void).count(AssumedRights(persons=persons))
    for need in count.missing_counts():
        decided = frozenset(map(same_person, count.by_role.get(need.role, ())))
        yield DecisionRequest(need.role, SIGN_OFF, need.count, ballot.barred, decided)
