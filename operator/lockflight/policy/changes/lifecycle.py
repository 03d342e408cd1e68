"""Decides which phase a change is in, and whether it is approved.

The usual way is New, Assess (the requester has to add something), Authorize (approvals are missing), Scheduled,
Implement, Review, and Closed. A change is "used" once a promotion has started under it. ``count`` is the tally of its
approvals, and ``pattern`` the verdict on whether a standard change fits its pre-approved StandardChange.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.ballots import MAX_MESSAGE, MissingStatement
from lockflight.api.change_records import ReviewOutcome
from lockflight.api.changerequest import BEGUN, ENDED, ChangePhase, ChangeRequest, Use
from lockflight.api.common import ChangeType, find
from lockflight.api.environment_rules import REVIEW
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release
from lockflight.policy.approvals.conditions import condition_of, describe_end, enforced_conditions, list_conditions
from lockflight.policy.approvals.decisions import reviews
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.approvals.required import Count
from lockflight.policy.approvals.rights import AssumedRights
from lockflight.policy.approvals.separation_of_duties import lacks_submission
from lockflight.policy.calendar.times import local_or_utc
from lockflight.policy.changes.activities import activity_in_progress
from lockflight.policy.changes.covered_rollback import back_out_until, has_anything_to_cover, uses_with_setbacks
from lockflight.policy.changes.debts import describe_debt, open_debts
from lockflight.policy.changes.emergency_debts import next_due_date, overdue_debts
from lockflight.policy.changes.outcome import outcome_of_uses, remaining_environments
from lockflight.policy.changes.risk import security_impact_advice
from lockflight.policy.changes.rollback_strategies import (
    ImpossibleStrategy,
    Reversal,
    advised_strategy,
    refuse_strategy,
)
from lockflight.policy.changes.tickets import why_ticket_falls_short
from lockflight.policy.common.verdicts import Verdict
from lockflight.policy.promotions.analysis.watch import is_watched

_ONLY_DEBTS: Final = "restored only for what it owes, so it permits nothing"
_FAILURES: Final[Mapping[Phase | None, str]] = {
    Phase.FAILED: "failed",
    Phase.ROLLED_BACK: "was backed out",
    Phase.ABORTED: "was aborted",
}


def reachable_phases(phase: ChangePhase | None) -> frozenset[ChangePhase]:
    """Return all phases that can follow, and the phase itself. One pass may take several steps.

    After its first use, a change can only be reviewed and closed. An expired change can start again with a new
    schedule. Rejected, Canceled, and Closed are final.
    """
    if phase in ENDED:
        return frozenset({phase})
    return frozenset((*BEGUN, ChangePhase.CLOSED) if phase in BEGUN else ChangePhase)


@dataclass(frozen=True, slots=True)
class ChangeState:
    """The state of a change. ``approved`` is None until decided; the state may change by itself at ``retry_at``."""

    phase: ChangePhase
    reason: str
    message: str
    retry_at: datetime | None = None
    approved: bool | None = field(default=None, kw_only=True)
    awaits_approval: bool = field(default=False, kw_only=True)
    """Whether nothing but approvals is missing, so that people are asked."""
    outcome: ReviewOutcome | None = field(default=None, kw_only=True)
    """How it went, when it is closed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Circumstances:
    """What the state of a change depends on, besides the change itself."""

    count: Count
    release: Release | None
    promotions: Sequence[Promotion]
    """Those that used it."""
    problems: Sequence[str]
    """Why it has no plan."""
    now: datetime
    pattern: Verdict | None
    """The verdict on a standard change; None for other types."""
    emergency: Verdict | None
    """The verdict on an emergency; None for other types."""
    production: bool
    """Whether it applies to tier Production."""
    zone_name: str | None
    """For messages; None means UTC."""
    persons: Persons
    reversals: Sequence[Reversal]
    """For each target, which rollback plans are possible."""
    replaced: str | None
    """The message that a late fix has taken its release's place on the train, if one has."""


def change_state(change: ChangeRequest, facts: Circumstances) -> ChangeState:
    """Return the state of a change."""
    before, pattern, count = change.status.phase, facts.pattern, facts.count
    if before in ENDED:
        return _ended(change, before)
    if pattern is not None and pattern.open:
        # The pattern is approved already, so the change needs no approvals of its own.
        waits = bool(count.unmet)
        count = replace(
            count, complete=not (count.rejected_by or waits), lacks_only_conditions=waits, until=pattern.retry_at
        )
    after = _current(change, replace(facts, count=count))
    if facts.replaced is not None and not change.status.used_by and not after.phase.ended:
        message = f"canceled: {facts.replaced}"
        after = ChangeState(ChangePhase.CANCELED, reasons.CANDIDATE_REPLACED, message, approved=False)
    if after.phase in reachable_phases(before):
        return after
    # Only possible if somebody else has written the status.
    message = f"a change in phase {before} cannot become {after.phase}: create another change"
    return ChangeState(before or ChangePhase.NEW, reasons.INVALID_TRANSITION, message)


def _current(change: ChangeRequest, facts: Circumstances) -> ChangeState:
    """Return the state that follows from the current facts, whatever the previous phase."""
    count, now = facts.count, facts.now
    if change.spec.unauthorized is not None:
        return _in_review(change, facts, "changed without permission")
    if change.status.used_by:
        return _used(change, facts)
    if change.spec.activity is not None and change.status.phase in BEGUN:
        return _activity(change, facts)
    ended = _ended_unused(change, count, now)
    if ended is not None:
        return ended
    current = _incomplete(change, facts) or (
        _approved(change, count, now) if count.complete else _awaiting_approval(change, count)
    )
    hold = change.spec.hold
    if hold is None:
        return current
    # Approvals still count while the change is on hold, and the message still says what is missing.
    return ChangeState(
        ChangePhase.ON_HOLD,
        reasons.CHANGE_HELD,
        f"on hold ({hold.reason}); afterwards {current.phase}: {current.message}",
        current.retry_at,
        approved=current.approved,
        awaits_approval=current.awaits_approval,
    )


def _ended(change: ChangeRequest, phase: ChangePhase) -> ChangeState:
    """Keep the state of a change that has ended, whatever is added later."""
    old = find(change.status.conditions, reasons.APPROVED)
    if old is None:
        return ChangeState(phase, phase.value, "", approved=phase is ChangePhase.CLOSED)
    return ChangeState(phase, old.reason, old.message, approved={"True": True, "False": False}.get(old.status))


def _ended_unused(change: ChangeRequest, count: Count, now: datetime) -> ChangeState | None:
    """Return the final state if the change ended without having been used."""
    spec, rejected_by = change.spec, count.rejected_by
    if spec.cancel is not None:
        return ChangeState(ChangePhase.CANCELED, reasons.CANCELED, f"canceled: {spec.cancel.reason}", approved=False)
    if rejected_by:
        return ChangeState(ChangePhase.REJECTED, reasons.REJECTED, f"rejected by {rejected_by}", approved=False)
    if spec.schedule is not None and now >= spec.schedule.end:
        message = (
            f"the schedule ended before the change was used{_why_it_could_not_start(change)}: create another change"
        )
        return ChangeState(ChangePhase.EXPIRED, reasons.SCHEDULE_ENDED, message, approved=False)
    if count.expired:
        message = "the approvals expired before they were used: create another change"
        return ChangeState(ChangePhase.EXPIRED, reasons.APPROVAL_EXPIRED, message, approved=False)
    return None


def _why_it_could_not_start(change: ChangeRequest) -> str:
    """Name the gate that was closed last, as the end of a message; empty unless the change was approved."""
    last_gate, approved = (
        find(change.status.conditions, reasons.AUTHORIZED),
        find(change.status.conditions, reasons.APPROVED),
    )
    if last_gate is None or last_gate.status == "True" or approved is None or approved.status != "True":
        return ""
    if last_gate.reason in (reasons.NOT_AUTHORIZED, reasons.SCHEDULE_NOT_STARTED, reasons.SCHEDULE_ENDED):
        return ""
    return f", because of {last_gate.message}"


def _incomplete(change: ChangeRequest, facts: Circumstances) -> ChangeState | None:
    """Return the state if something is missing before people can approve the change.

    Its message names all that is missing. The submission comes last, because every edit voids it.
    """
    meta, unfit = change.metadata, _unfit(change, facts)
    statements = _missing_in_spec(change, facts.reversals, production=facts.production)
    lacks = [unfit] if unfit else []
    lacks += (ChangeState(ChangePhase.ASSESS, reason, each.message, facts.count.until) for reason, each in statements)
    if lacks_submission(change, facts.persons):
        message = (
            f"{meta.creator}, which created this change, may be a program: {'once it is complete, ' if lacks else ''}"
            "a person has to submit it"
        )
        lacks.append(ChangeState(ChangePhase.NEW, reasons.NOT_SUBMITTED, message))
    if not lacks:
        return None
    phase = ChangePhase.NEW if any(each.phase is ChangePhase.NEW for each in lacks) else ChangePhase.ASSESS
    return replace(lacks[0], phase=phase, message="; ".join(each.message for each in lacks))


def _unfit(change: ChangeRequest, facts: Circumstances) -> ChangeState | None:
    """Return the state if the change has no plan, or if its environments do not accept it."""
    spec, status, names = change.spec, change.status, ", ".join(change.spec.environments)
    pattern, emergency = facts.pattern, facts.emergency
    if facts.problems:
        return ChangeState(ChangePhase.ASSESS, reasons.NO_PLAN, "; ".join(facts.problems))
    if status.plan_digest is None:
        return ChangeState(ChangePhase.NEW, reasons.NO_PLAN, "the operator is planning the change")
    if pattern is not None and not pattern.open:
        return ChangeState(ChangePhase.ASSESS, pattern.reason, pattern.message)
    if emergency is not None and not emergency.open:
        return ChangeState(ChangePhase.ASSESS, emergency.reason, emergency.message, emergency.retry_at)
    if pattern is None and emergency is None and spec.type is not ChangeType.NORMAL:
        message = f"spec.type is {spec.type}, but {names} only accepts Normal: create a normal change"
        return ChangeState(ChangePhase.ASSESS, reasons.CHANGE_TYPE_NOT_ALLOWED, message)
    if pattern is None and not facts.count.needs:
        message = f"{names} requires no approved change, so this one is not needed: cancel it"
        return ChangeState(ChangePhase.ASSESS, reasons.NO_APPROVAL_RULE, message)
    return None


def missing_statements(
    change: ChangeRequest, persons: Persons, *, production: bool, reversals: Sequence[Reversal] = ()
) -> tuple[MissingStatement, ...]:
    """Everything that the requester has to add before an approval can last."""
    statements = [statement for _, statement in _missing_in_spec(change, reversals, production=production)]
    if lacks_submission(change, persons):
        statements.append(MissingStatement(field="status.submissions", message="a person has to submit it"))
    return tuple(statements)


def _missing_in_spec(
    change: ChangeRequest, reversals: Sequence[Reversal], *, production: bool
) -> Iterator[tuple[str, MissingStatement]]:
    """The required fields that are missing or impossible, each with its reason for the condition Approved."""
    spec = change.spec
    if spec.type is ChangeType.NORMAL and (spec.risk is None or not (spec.risk.assessment or "").strip()):
        message = "spec.risk.assessment is missing: describe what can go wrong, and how you checked"
        yield reasons.ASSESSMENT_MISSING, MissingStatement(field="spec.risk.assessment", message=message)
    proposal = advised_strategy(reversals) if reversals else None
    if spec.rollback_plan is None:
        message = "spec.rollbackPlan is missing: describe how to roll back"
        yield reasons.NO_ROLLBACK_PLAN, MissingStatement(field="spec.rollbackPlan", message=message, proposal=proposal)
    elif (refusal := _refuse_rollback_plan(change, reversals)) is not None:
        message = refusal.message[:MAX_MESSAGE]
        yield refusal.reason, MissingStatement(field="spec.rollbackPlan", message=message, proposal=proposal)
    if production and change.lacks_security_impact:
        message = f"spec.impact.security, the impact on security, is missing: {security_impact_advice(change)}"
        yield reasons.SECURITY_IMPACT_MISSING, MissingStatement(field="spec.impact.security", message=message)


def _refuse_rollback_plan(change: ChangeRequest, reversals: Sequence[Reversal]) -> ImpossibleStrategy | None:
    """Predict gate RollbackPlan's objection. An emergency shows that among its obstacles, and may skip gates."""
    plan = change.spec.rollback_plan
    if plan is None or change.spec.type is ChangeType.EMERGENCY:
        return None
    refusals = (refuse_strategy(plan.strategy, "spec.rollbackPlan", target, reversals) for target in reversals)
    return next(filter(None, refusals), None)


def _awaiting_approval(change: ChangeRequest, count: Count) -> ChangeState:
    schedule = change.spec.schedule
    if count.lacks_only_conditions:
        message = f"approved under the condition {list_conditions(count.unmet)}, which has to be confirmed"
        return ChangeState(ChangePhase.AUTHORIZE, reasons.CONDITION_UNMET, message, schedule.end if schedule else None)
    return ChangeState(
        ChangePhase.AUTHORIZE,
        reasons.APPROVALS_MISSING,
        count.shortfall + why_ticket_falls_short(change, count.lacking),
        schedule.end if schedule else None,
        awaits_approval=True,
    )


def _approved(change: ChangeRequest, count: Count, now: datetime) -> ChangeState:
    schedule = change.spec.schedule
    ref, people = change.spec.standard_change_ref, ", ".join(count.people)
    approval = (
        f"pre-approved by standard change {ref.name}" if ref else f"approved by {people}{_conditions(change, count)}"
    )
    if schedule is not None and now < schedule.start:
        message = f"{approval}; waiting for its schedule"
        return ChangeState(ChangePhase.SCHEDULED, reasons.APPROVED, message, schedule.start, approved=True)
    return ChangeState(ChangePhase.SCHEDULED, reasons.APPROVED, approval, count.until, approved=True)


def _conditions(change: ChangeRequest, count: Count) -> str:
    """Describe the conditions of the approvals: those that were confirmed, and those that are only notes."""
    enforced = enforced_conditions(change)
    notes = (
        condition_of(entry)
        for index, entry in enumerate(change.status.approvals)
        if index not in enforced and entry.plan_digest in (None, change.status.plan_digest)
    )
    binding = (each for each in count.conditions if each.taken_back_by is None)
    texts = [*(f"{each.text} ({describe_end(each)})" for each in binding), *filter(None, notes)]
    return f" under the condition: {'; '.join(dict.fromkeys(texts))}" if texts else ""


def _used(change: ChangeRequest, facts: Circumstances) -> ChangeState:
    """Return the state of a change that was used: Implement, Review, or Closed.

    It stays in Implement while it may still be carried out somewhere, or a promotion delays its review. Then it waits
    for that review, except for a standard change that has succeeded.
    """
    count, promotions, now = facts.count, facts.promotions, facts.now
    uses = uses_with_setbacks(change, promotions)
    until = back_out_until(change, {use.promotion_uid for use in uses if use.rollback})
    remaining = remaining_environments(change)
    is_over = change.debts_only is not None or (until is not None and now >= until)
    # A canceled, rejected, or expired change cannot be used again, but what was deployed still needs a review.
    has_expired = count.expired and change.spec.type is not ChangeType.STANDARD
    is_spent = bool(change.spec.cancel or count.rejected_by or has_expired or change.debts_only)
    # A change that lacks approvals for its remaining environments waits for them only while it covers a rollback.
    continues = bool(remaining) and not is_spent and (count.complete or not is_over)
    if continues or any(map(_delays_review, promotions)):
        return _in_implementation(change, facts, until, continues=continues)
    setbacks = "; ".join((*_setbacks(uses), *_doubts(change, uses)))
    # A standard change is not closed earlier, because that would end the time in which it covers a rollback.
    if is_over and needs_no_review(change, uses):
        message = "the standard change succeeded"
        return ChangeState(ChangePhase.CLOSED, reasons.CLOSED, message, approved=True, outcome=ReviewOutcome.SUCCESSFUL)
    outcome = _describe_outcome(setbacks, remaining)
    covers_until = None if is_over else until
    cover = _describe_cover(covers_until, facts.zone_name) if has_anything_to_cover(change, uses) else ""
    cover = f"; {_ONLY_DEBTS}" if change.debts_only else cover
    state = _in_review(change, facts, outcome + cover, covers_until)
    if state.phase is ChangePhase.REVIEW and remaining and not count.complete:
        # Gates and pipelines would take Approved=True as permission for the remaining environments.
        return replace(state, approved=None)
    actual = outcome_of_uses(uses, is_complete=not remaining)
    # No review can make a success of a release that did not stay, or did not get everywhere.
    if state.outcome is ReviewOutcome.SUCCESSFUL and actual is not ReviewOutcome.SUCCESSFUL:
        return replace(state, message=f"closed as {actual} ({outcome}), although {state.message}", outcome=actual)
    return state


def awaits_only_review(change: ChangeRequest, promotions: Sequence[Promotion]) -> bool:
    """Whether the change has succeeded everywhere, and none of its ``promotions`` keeps it in phase Implement."""
    return (
        bool(change.status.used_by) and not remaining_environments(change) and not any(map(_delays_review, promotions))
    )


def needs_no_review(change: ChangeRequest, uses: Sequence[Use]) -> bool:
    """Whether this is a standard change that has succeeded. It closes by itself once it covers no rollback."""
    had_setbacks = any((*_setbacks(uses), *_doubts(change, uses)))
    return change.spec.type is ChangeType.STANDARD and not remaining_environments(change) and not had_setbacks


def _delays_review(promotion: Promotion) -> bool:
    """Whether the promotion runs, or is in its watch period. A review would then end the cover for its rollback."""
    phase = promotion.status.phase
    return (phase is not None and not phase.final) or is_watched(promotion)


def _in_implementation(
    change: ChangeRequest, facts: Circumstances, until: datetime | None, *, continues: bool
) -> ChangeState:
    count, now, remaining = (
        facts.count,
        facts.now,
        _describe_remaining(remaining_environments(change), facts.promotions),
    )
    message = "in implementation"
    if remaining:
        prefix = f"on hold ({change.spec.hold.reason}); " if change.spec.hold and continues else ""
        message = f"{prefix}in implementation; {remaining}"
    retry_at = min((time for time in (until, count.until) if time is not None and time > now), default=None)
    approved = True if count.complete or not remaining else None
    return ChangeState(ChangePhase.IMPLEMENT, reasons.IN_IMPLEMENTATION, message, retry_at, approved=approved)


def _describe_remaining(remaining: Sequence[str], promotions: Sequence[Promotion]) -> str:
    """What became of the last attempt in each environment that still lacks the release."""
    started = [(p.status.execution.started_at, p) for p in promotions if p.status.execution]
    deployments = (p for _, p in sorted(started, key=lambda each: each[0]) if p.spec.action is not Action.ROLLBACK)
    last = {p.spec.environment_ref.name: p for p in deployments}
    failed = {name: last[name] for name in remaining if name in last and last[name].status.phase in _FAILURES}
    texts = [f"promotion {p.metadata.name} {_FAILURES[p.status.phase]} in {name}" for name, p in failed.items()]
    if others := [name for name in remaining if name not in failed]:
        texts.append(f"not deployed yet: {', '.join(others)}")
    return "; ".join(texts)


def _describe_outcome(setbacks: str, remaining: Sequence[str]) -> str:
    if not remaining:
        return setbacks or "implemented"
    never = f"never succeeded in {', '.join(remaining)}"
    return f"{setbacks}; {never}" if setbacks else never


def _describe_cover(until: datetime | None, zone_name: str | None) -> str:
    if until is None:
        return ""
    return f"; covers a rollback until {local_or_utc(until, zone_name)}, or until it is reviewed"


def _setbacks(uses: Sequence[Use]) -> Iterator[str]:
    """Where the release failed its watch period or had to be rolled back under this change."""
    deployed = dict.fromkeys(use.environment for use in uses if not use.rollback)
    unhealthy = {use.environment for use in uses if use.unhealthy}
    attempted = {use.environment for use in uses if use.rollback}
    backed_out = {use.environment for use in uses if use.rollback and use.finished}

    def describe(name: str) -> str:
        if name in unhealthy:
            return f"{'backed out' if name in backed_out else 'not backed out'} after a failed watch period in {name}"
        return f"rolled back in {name}" if name in backed_out else f"the rollback did not succeed in {name}"

    return (describe(name) for name in deployed if name in unhealthy or name in attempted)


def _doubts(change: ChangeRequest, uses: Sequence[Use]) -> Iterator[str]:
    """Yield what else a reviewer has to know. Each also keeps a standard change from being closed as a success."""
    for use in uses:
        if use.rolled_back_by:
            yield f"promotion {use.rolled_back_by} was started to roll it back in {use.environment}"
        if use.replaced_by_hand:
            yield f"somebody has replaced it in {use.environment} without a promotion"
        if use.rejected:
            yield f"its sign-off in {use.environment} was rejected"
        if use.unwatched:
            yield f"the watch period in {use.environment} has no result"
    if change.spec.type is ChangeType.STANDARD:
        finished = {use.environment for use in uses if use.finished and not use.rollback}
        attempted = dict.fromkeys(use.environment for use in uses if not use.finished and not use.rollback)
        yield from (f"an attempt did not succeed in {name}" for name in attempted if name in finished)


def _activity(change: ChangeRequest, facts: Circumstances) -> ChangeState:
    """Return the state of an activity that may have begun. The condition Authorized says whether it may go on."""
    schedule, count, rejected_by = change.spec.schedule, facts.count, facts.count.rejected_by
    if schedule is None or not activity_in_progress(change, facts.now):
        outcome = _ONLY_DEBTS if change.debts_only else "the time for this activity is over"
        return _in_review(change, replace(facts, release=None), outcome)
    problem = f"rejected by {rejected_by}" if rejected_by else None if count.complete else f"needs {count.missing}"
    until = local_or_utc(schedule.end, facts.zone_name)
    message = f"{problem}: stop the activity" if problem else f"in implementation until {until}"
    approved = False if rejected_by else True if count.complete else None
    return ChangeState(ChangePhase.IMPLEMENT, reasons.IN_IMPLEMENTATION, message, schedule.end, approved=approved)


def _in_review(change: ChangeRequest, facts: Circumstances, outcome: str, until: datetime | None = None) -> ChangeState:
    """Return Closed once people have reviewed the change and no debts are left, and Review until then."""
    # The right to review was checked when the review was written. Losing it later does not void the review.
    counted, ignored = reviews(change, facts.release).evaluate_entries(AssumedRights(persons=facts.persons))
    review, approved, now = (counted[-1] if counted else None), change.spec.unauthorized is None, facts.now
    owed = ", ".join(describe_debt(row, now) for row in open_debts(change) if review or row.gate != REVIEW)
    until = min(filter(None, (until, next_due_date(change, now))), default=None)
    if review is not None and owed:
        message = f"reviewed by {review.by} ({review.role}) as {review.outcome}; still to settle: {owed}"
        if overdue_debts(change, now):
            message += "; another review can accept what cannot be made up for"
        return ChangeState(ChangePhase.REVIEW, reasons.REVIEW_OUTSTANDING, message, until, approved=approved)
    if review is not None:
        message = f"reviewed by {review.by} ({review.role}) as {review.outcome}: {review.summary}"
        return ChangeState(ChangePhase.CLOSED, reasons.CLOSED, message, approved=approved, outcome=review.outcome)
    not_counted = f"; not counted: {', '.join(ignored)}" if ignored else ""
    message = f"{outcome}; needs a review{not_counted}{f'; still to settle: {owed}' if owed else ''}"
    reason = reasons.IMPLEMENTED if approved else reasons.UNAUTHORIZED
    return ChangeState(ChangePhase.REVIEW, reason, message, until, approved=approved)
