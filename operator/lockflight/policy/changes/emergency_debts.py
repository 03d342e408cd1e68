"""Decides what an emergency change owes afterward, and when each of these debts is settled.

Each gate that the emergency has skipped becomes a debt with a due date. So do the review and the ratification, in which
the CAB confirms the emergency afterward. A debt is settled when its gate passes later, or when a review accepts it. A
"use" is a promotion that started under the change.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.ballots import UncountedDecision
from lockflight.api.change_records import Bypass, Review, ReviewOutcome
from lockflight.api.changerequest import Approval, ChangeRequest
from lockflight.api.common import RoleCount, parse_duration
from lockflight.api.environment_rules import RATIFICATION, REVIEW, Debt
from lockflight.api.promotion import Action, Outcome, Phase, Promotion, PromotionStatus, WaveStatus
from lockflight.api.release import Release
from lockflight.api.scans import MAX_OWED_IMAGES
from lockflight.policy.approvals.counting import Ballot
from lockflight.policy.approvals.decisions import reviews
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.approvals.required import Count
from lockflight.policy.approvals.rights import AssumedRights, Rights
from lockflight.policy.approvals.separation_of_duties import is_among, same_person
from lockflight.policy.changes.debts import SETTLED_BY_REVIEW, open_debts
from lockflight.policy.changes.tickets import approved_ticket, describe_ticket
from lockflight.policy.common.verdicts import NamedVerdict
from lockflight.policy.rules.tightening import (
    DEFAULT_REVIEW_WITHIN,
    EmergencyTerms,
    merge_emergency_terms,
)

APPROVER: Final = "an approver of the emergency itself"
"""Why somebody cannot ratify it."""

Key = tuple[str | None, ...]

_REVERTED: Final = frozenset({ReviewOutcome.BACKED_OUT, ReviewOutcome.FAILED})


def new_debts(
    environment: str, rule: EmergencyTerms, verdicts: Iterable[NamedVerdict], at: datetime
) -> tuple[Debt, ...]:
    """Return the debts that using the emergency in ``environment`` creates."""
    skipped = (
        Debt(
            gate=owed.gate,
            environment=environment,
            upstream=owed.upstream or None,
            skipped=owed.message[:1024],
            since=at,
            due_by=at + rule.review_within,
            replaced_commits=owed.replaced_commits,
            images=owed.images,
            evidence=owed.evidence[:64] or None,
        )
        for row in verdicts
        for owed in row.verdict.skipped_gates
    )
    return (
        *skipped,
        Debt(gate=RATIFICATION, since=at, due_by=at + rule.ratify_within, approvals=rule.ratify or None),
        Debt(gate=REVIEW, since=at, due_by=at + rule.review_within),
    )


def metrics_debt(change: ChangeRequest, environment: str, message: str, at: datetime) -> Debt:
    """Return the debt for metrics that a running emergency skips. It gets as much time as the review did."""
    periods = (debt.due_by - debt.since for debt in change.status.debts if debt.gate == REVIEW)
    due_by = at + next(periods, parse_duration(DEFAULT_REVIEW_WITHIN))
    return Debt(gate=Bypass.METRICS.value, environment=environment, skipped=message[:1024], since=at, due_by=due_by)


def add_debts(existing: Sequence[Debt], new: Iterable[Debt]) -> tuple[Debt, ...]:
    """Add the debts of another use. An open debt keeps its due date. All settled ones but the ratification reopen."""
    rows = {row.key: row for row in existing}
    for row in new:
        before = rows.get(row.key)
        if before is None or (before.settled_by is not None and row.gate != RATIFICATION):
            rows[row.key] = row
            continue
        if row.images is not None:
            images = sorted({*(before.images or ()), *row.images})[:MAX_OWED_IMAGES]
            rows[row.key] = before = before.with_fields(images=tuple(images))
        if row.replaced_commits is not None:
            commits = dict.fromkeys((*(before.replaced_commits or ()), *row.replaced_commits))
            rows[row.key] = before.with_fields(replaced_commits=tuple(commits))
    return tuple(rows.values())


def unauthorized_change_debts(
    change: ChangeRequest, rules: Sequence[EmergencyTerms], now: datetime
) -> tuple[Debt, ...]:
    """Return the debts of an unauthorized change: its review, due some time after it was found."""
    if change.spec.unauthorized is None or change.status.debts:
        return change.status.debts
    since, rule = change.metadata.creation_timestamp or now, merge_emergency_terms(rules)
    within = rule.review_within if rule else parse_duration(DEFAULT_REVIEW_WITHIN)
    return (Debt(gate=REVIEW, since=since, due_by=since + within),)


@dataclass(frozen=True, slots=True)
class Ratification:
    """The state of the CAB's ratification of an emergency."""

    count: Count
    can_roll_back: bool = True
    """Whether a rollback would still undo the emergency."""

    @property
    def uncounted(self) -> tuple[UncountedDecision, ...]:
        """The approvals in the ratifying roles that do not count."""
        roles = {need.role for need in self.count.needs}
        return tuple(each for each in self.count.uncounted if each.role in roles)

    @property
    def missing(self) -> str:
        """What is missing, as a message."""
        if self.count.rejected_by:
            return describe_refusal(self.count.rejected_by, can_roll_back=self.can_roll_back)
        uncounted = [each.message for each in self.uncounted]
        ignored = f"; not counted: {', '.join(uncounted)}" if uncounted else ""
        return f"its ratification needs {self.count.missing}{ignored}"


def describe_refusal(person: str, *, can_roll_back: bool) -> str:
    """Return who has refused to ratify an emergency, and what settles that."""
    if can_roll_back:
        return f"{person} refused to ratify it: roll it back, then review it with outcome BackedOut"
    return f"{person} refused to ratify it: review it with outcome BackedOut or Failed"


def environments_to_roll_back(change: ChangeRequest, release: Release | None) -> list[str]:
    """Return where a rollback would undo the change, because nothing has followed its deployment."""
    if release is None or release.spec.irreversible():
        return []
    deployments = {use.promotion_uid for use in change.status.used_by if not use.rollback}
    deployment_records = release.status.environments
    return [each.name for each in deployment_records if each.promotion_uid in deployments and each.replaced_at is None]


def ratification_state(
    change: ChangeRequest,
    rules: Sequence[EmergencyTerms],
    approvals: Ballot[Approval],
    rights: Rights,
    release: Release | None,
) -> Ratification | None:
    """Return the state of the ratification; None if none is required.

    Approvals in the ratifying roles count, except by those who approved the emergency itself. They do not expire.
    """
    rule = merge_emergency_terms(rules)
    needs = _ratifying_roles(change, rule)
    if not needs:
        return None
    approvers = dict.fromkeys(emergency_approvers(change, rule.approvals if rule else ()), APPROVER)
    ballot = replace(
        approvals, needs=needs, barred={**approvers, **approvals.barred}, valid_for=None, closes=None, conditions=()
    )
    return Ratification(ballot.count(rights), can_roll_back=bool(environments_to_roll_back(change, release)))


def _ratifying_roles(change: ChangeRequest, rule: EmergencyTerms | None) -> Sequence[RoleCount]:
    """Return the roles that ratify, by today's rules or else by the first use's, so that no debt is stranded."""
    recorded = (debt.approvals for debt in change.status.debts if debt.approvals)
    return rule.ratify if rule and rule.ratify else next(recorded, ())


def owes_ratification(change: ChangeRequest) -> bool:
    return any(row.gate == RATIFICATION for row in open_debts(change))


def ratification_refused_by(change: ChangeRequest) -> str | None:
    """Return who has refused the ratification that the change still owes, according to its status."""
    generation, digest = change.metadata.generation, change.status.plan_digest
    entries = change.status.approvals if owes_ratification(change) else ()
    rejections = (each for each in entries if each.decision == "Rejected" and each.generation is not None)
    # As in the count of approvals, a rejection outlasts an edit, such as a hold.
    return next((e.by for e in rejections if e.generation != generation or e.rejects(generation, digest)), None)


def emergency_approvers(change: ChangeRequest, needs: Sequence[RoleCount] = ()) -> frozenset[str]:
    """Return everybody whose approval counted for a start, including deputies and those whom they represented.

    Where a use does not list them, they are inferred, in the roles of ``needs``.
    """
    status = change.status
    roles = {need.role for need in needs or status.required_approvals or ()}
    entries = [status.approvals[index] for use in status.used_by for index in status.approvals_of(use, roles)]
    # The connector relays for everybody, so it is not one of them.
    people = (person for e in entries for person in (None if e.ticket else e.by, e.on_behalf_of))
    return frozenset(same_person(person) for person in people if person)


def count_without_ratifiers(change: ChangeRequest, ballot: Ballot[Approval], rights: Rights, now: datetime) -> Count:
    """Count the approvals for a start. If an emergency's earlier approvers are still enough, only they count.

    If one role both approves and ratifies, later approvals are ratifications. Counting them for a second start would
    make their authors approvers, who may not ratify.
    """
    if change.is_emergency and (approvers := emergency_approvers(change, ballot.needs)):
        ratifying = {
            index: "ratifies the emergency"
            for index, entry in enumerate(ballot.entries)
            if not is_among(entry.decider, approvers, rights.persons)
        }
        count = replace(ballot, void={**ratifying, **ballot.void}).count(rights, now)
        if count.complete:
            return count
    return ballot.count(rights, now)


def settle_debts(  # noqa: PLR0913
    change: ChangeRequest,
    rules: Sequence[EmergencyTerms],
    release: Release | None,
    ratified: Ratification | None,
    passed_gates: Mapping[Key, str],
    now: datetime,
    persons: Persons,
) -> tuple[Debt, ...]:
    """Return the debts, marking those that have been settled.

    ``passed_gates`` maps the keys of debts whose gate has passed since to an explanation.
    """
    reviewed, _ = reviews(change, release).evaluate_entries(AssumedRights(persons=persons))
    review, rule = (reviewed[-1] if reviewed else None), merge_emergency_terms(rules)
    roles = {need.role for need in _ratifying_roles(change, rule)}

    def settled_by(row: Debt) -> str | None:
        if row.gate == REVIEW:
            return _describe(review) if review else None
        if row.gate == RATIFICATION:
            return _ratified(ratified, review, roles)
        if row.gate == Bypass.TICKET and (ticket := approved_ticket(change)) is not None:
            return f"{describe_ticket(ticket)} in {ticket.system} is approved"
        if row.key in passed_gates:
            return passed_gates[row.key] or "the gate has passed since"
        if row.gate in SETTLED_BY_REVIEW and review is not None:
            return f"{_describe(review)}, which covers the missed time"
        accepted = _accepting_review(change, reviewed, row, roles, rule, persons)
        return f"accepted by {accepted.by} as {accepted.role}: {accepted.summary}" if accepted else None

    rows = []
    for row in change.status.debts:
        settlement = settled_by(row) if row.settled_by is None else None
        rows.append(row.with_fields(settled_by=settlement[:512], settled_at=now) if settlement else row)
    return tuple(rows)


def _describe(review: Review) -> str:
    return f"reviewed by {review.by} ({review.role}): {review.outcome}"


def _ratified(ratification: Ratification | None, review: Review | None, roles: set[str]) -> str | None:
    if ratification is None:
        return None
    if ratification.count.complete:
        return f"ratified by {', '.join(ratification.count.people)}"
    if ratification.count.rejected_by and review is not None and review.outcome in _REVERTED and review.role in roles:
        # The board refused, and a member confirms that the emergency was rolled back.
        return f"refused by {ratification.count.rejected_by}; {_describe(review)}"
    return None


def _accepting_review(
    change: ChangeRequest,
    reviewed: Sequence[Review],
    row: Debt,
    roles: set[str],
    rule: EmergencyTerms | None,
    persons: Persons,
) -> Review | None:
    """Return the review that accepts the debt, by a ratifying role and not by an approver of the emergency."""
    barred = emergency_approvers(change, rule.approvals if rule else ())
    accepted = (
        entry
        for entry in reviewed
        if row.gate in entry.accepts and entry.role in roles and not is_among(entry.by or "", barred, persons)
    )
    return next(accepted, None)


def replacing_promotion(release: str, promotions: Sequence[Promotion]) -> Promotion | None:
    """Return the finished promotion that replaced ``release``, or None. ``promotions`` are all of the target."""
    applied = [(p.status.deployed_at, p) for p in promotions if p.status.deployed_at is not None]
    newest = max(applied, key=lambda pair: pair[0])[1] if applied else None
    if newest is None or newest.status.phase is not Phase.SUCCEEDED or newest.spec.action is not Action.DEPLOY:
        return None
    return newest if newest.spec.release_ref.name != release else None


def passed_since(row: Debt, newer: Promotion | None) -> str | None:
    """Explain that a newer release has passed the skipped gate; None if it has not."""
    gate = Bypass.ORDER if row.gate == Bypass.SIGN_OFFS else row.gate
    if newer is None or newer.status.deployed_at is None or newer.status.deployed_at <= row.since:
        return None
    if row.replaced_commits is not None:
        # This debt is for unreviewed commits. A newer release is only checked for the commits after them.
        return None
    if gate == Bypass.METRICS:
        return f"replaced by {newer.spec.release_ref.name}, which was measured" if _was_measured(newer) else None
    earned = (each for each in newer.status.gates if each.reason not in (reasons.BYPASSED, reasons.ALREADY_RUNNING))
    if not any(each.name == gate and each.outcome is Outcome.PASSED for each in earned):
        return None
    return f"replaced by {newer.spec.release_ref.name}, which passed {gate}"


def _was_measured(promotion: Promotion) -> bool:
    """Whether it had verifications by metrics or canaries, and skipped none of them, in any cluster."""
    parts: Sequence[PromotionStatus | WaveStatus] = (promotion.status, *promotion.status.waves)
    results = [check.state == "Passed" for part in parts for check in part.verification if check.analysis]
    results += [not canary.skipped for part in parts for canary in part.canaries or ()]
    return bool(results) and all(results)


def overdue_debts(change: ChangeRequest, now: datetime) -> tuple[Debt, ...]:
    """Return the open debts whose due date has passed."""
    return tuple(row for row in open_debts(change) if row.due_by <= now)


def next_due_date(change: ChangeRequest, now: datetime) -> datetime | None:
    """Return when the next open debt becomes overdue."""
    return min((row.due_by for row in open_debts(change) if row.due_by > now), default=None)


def has_debts_for(
    change: ChangeRequest, environment: str, application: str | None, other_application: str | None
) -> bool:
    """Return whether the change has open debts for a target.

    ``other_application`` is the application of the change, or None if its release was deleted. Debts stay where the
    change was used, even if its spec has been edited since.
    """
    unauthorized = change.spec.unauthorized
    owing_application = unauthorized.application if unauthorized is not None else other_application
    return environment in environments_with_debts(change) and (
        owing_application is None or application is None or owing_application == application
    )


def environments_with_debts(change: ChangeRequest) -> frozenset[str]:
    """Return the environments for which the change has open debts."""
    rows = open_debts(change)
    if not rows:
        return frozenset()
    environments = change.spec.environments if change.spec.unauthorized is not None else ()
    environments_of_uses = (use.environment for use in change.status.used_by)
    return frozenset(
        (*(row.environment for row in rows if row.environment is not None), *environments_of_uses, *environments)
    )
