"""Builds the statements that say what was done under a change, for its reviewers and for auditors.

They name each "use" (a promotion that started under the change), whether it applied the approved plan, the gates that
an emergency skipped and still owes (its debts), later rollbacks, and what people changed by hand.
"""

from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime, tzinfo

from lockflight.api.change_records import Bypass
from lockflight.api.changerequest import ChangeRequest, Use
from lockflight.api.environment_rules import Debt
from lockflight.api.history import StageResult
from lockflight.api.routine import Opening
from lockflight.policy.approvals.counted import approvals_in_status
from lockflight.policy.approvals.separation_of_duties import same_person
from lockflight.policy.changes.account.request import SKIPPED
from lockflight.policy.changes.account.statements import Part, Statement, detail, key, moment, unusual
from lockflight.policy.changes.background.stages import NO_TESTS
from lockflight.policy.changes.background.text import Story
from lockflight.policy.changes.removal_text import removal_noun
from lockflight.policy.history.outcome import Outcome
from lockflight.policy.promotions.status_text import is_in_stack


def outcome_statements(
    change: ChangeRequest, stages: Sequence[StageResult], zone: tzinfo | None, stack: str | None
) -> Iterator[Statement]:
    """Yield what was done under a change: each use, what it owes, how it was closed, and what was changed by hand.

    With ``stack``, only the uses in that stack are told. There is nothing for a change that has not been used.
    """
    status = change.status
    for use in (each for each in status.used_by if is_in_stack(each.environment, stack)):
        stage = next((each for each in stages if each.promotion_uid == use.promotion_uid), None)
        asked_by = f", as ordered by {stage.by}" if stage and stage.by else ""
        began = moment(began_at(use, stage), zone)
        text = f"{describe_use(change, use)} on {began}{asked_by}: {use_result(use, stage)}"
        yield key(Part.OUTCOME, "Carried out", text)
        if use.freezes:
            yield unusual(Part.OUTCOME, "During freeze", f"{', '.join(use.freezes)}, in {use.environment}")
    yield from (key(Part.OUTCOME, "Deployed as approved", text) for text in _as_approved(change, zone, stack))
    for debt in status.debts:
        # The other debts are no skipped gates, but decisions that people still owe.
        if debt.gate in list(Bypass):
            yield unusual(Part.OUTCOME, "Skipped", f"{_describe_skipped(debt, stages)}: {_state_of(debt, zone)}")
        else:
            yield _debt_of_board(debt, zone)
    # Auditors have to see it if somebody has reviewed a change that they approved, also through a deputy.
    reviews = status.review if status.used_by else ()
    approvals = approvals_in_status(change) if reviews else ()
    names = (name for each in approvals for name in (each.by, each.on_behalf_of))
    approvers = {same_person(name) for name in names if name}
    for review in (each for each in reviews if same_person(each.by or "") in approvers):
        yield unusual(Part.OUTCOME, "Reviewed by an approver", f"{review.by} has approved and reviewed it")
    if status.outcome is not None:
        yield key(Part.OUTCOME, "Closed as", status.outcome.value)
    for finding in status.findings:
        found = f"by {finding.changed_by or 'an unknown user'}, found {moment(finding.first_seen, zone)}"
        settled = f"; {finding.settled}" if finding.settled else ""
        yield unusual(Part.OUTCOME, "Found", f"{finding.object}: {finding.what} ({found}){settled}")
    for opening in status.openings or ():
        text = f"{opening.namespace}, by {opening.opened_by or 'an unknown user'}, {_period_of(opening, zone)}"
        yield unusual(Part.OUTCOME, "Guard opened", text)
        if writes := [*map(str, opening.writes), *filter(None, [opening.incomplete])]:
            yield detail(Part.OUTCOME, "Written meanwhile", writes[0], writes[1:])


def _period_of(opening: Opening, zone: tzinfo | None) -> str:
    since, due, ended = (
        moment(each, zone) for each in (opening.since, opening.until, opening.ended_at or opening.until)
    )
    if opening.ended_at is None and opening.closed_at is not None:
        return f"from {since}, due to close {due}, found closed {moment(opening.closed_at, zone)}"
    if opening.ended_at is not None and opening.ended_at > opening.until and ended != due:
        return f"from {since}, due to close {due}, closed {ended}"
    return f"from {since} until {ended}"


def untold_setbacks(outcomes: Iterable[Outcome], story: Story) -> list[Outcome]:
    """Return the rollbacks and removals that the change's history lacks, because that stops when the change ends."""
    told = {concern.event.promotion for concern in story.concerns}
    # An outcome that comes from audit records names no promotion, so it is matched by type, place, and time.
    moments = {(each.event.type.value, each.event.environment, each.event.at) for each in story.concerns}
    taken_back = (e for e in outcomes if e.is_taken_back and (e.state.value, e.environment, e.at) not in moments)
    return [outcome for outcome in taken_back if outcome.ended_by is None or outcome.ended_by.metadata.name not in told]


def later_statements(outcomes: Iterable[Outcome], story: Story, zone: tzinfo | None) -> Iterator[Statement]:
    """Yield a warning for each of the ``untold_setbacks``."""
    for outcome in untold_setbacks(outcomes, story):
        yield unusual(Part.OUTCOME, f"{outcome.release} in {outcome.environment}", outcome.explain(zone))


def describe_use(change: ChangeRequest, use: Use) -> str:
    """Name a use, such as "deployment to production"."""
    if use.rollback:
        is_back_out = any(each.environment == use.environment and not each.rollback for each in change.status.used_by)
        before = [
            version for each in change.status.covers if each.environment == use.environment for version in each.since
        ]
        return f"rollback in {use.environment}{f' to {before[0]}' if is_back_out and len(before) == 1 else ''}"
    if change.spec.removes:
        return f"{removal_noun(change.spec.removal)} in {use.environment}"
    is_adoption = any(plan.adoption for plan in change.status.plans if plan.environment == use.environment)
    return f"{'adoption in' if is_adoption else 'deployment to'} {use.environment}"


def began_at(use: Use, stage: StageResult | None) -> datetime:
    """Return when a use began in its first cluster. ``use.at`` is the time of the last one."""
    return min(use.at, stage.at) if stage is not None and stage.at is not None else use.at


def use_setbacks(use: Use) -> str:
    """Such as "applied, but was replaced by hand". Empty if nothing has gone wrong since it was applied."""
    setbacks = {
        "failed its watch period": use.unhealthy,
        "its watch period had no result": use.unwatched,
        "its sign-off was rejected": use.rejected,
        "was rolled back later": use.rolled_back_by,
        "was replaced by hand": use.replaced_by_hand,
    }
    later = [text for text, applies in setbacks.items() if applies]
    return f"applied, but {', and '.join(later)}" if later else ""


def describe_review(stated: str, by: str | None, closed_as: str | None) -> str:
    """A change that was taken back does not close as successful, whatever its review has ``stated``."""
    if closed_as in (None, stated):
        return f"{stated}, reviewed by {by}"
    return f"{closed_as}, although {by} reviewed it as {stated}"


def use_result(use: Use, stage: StageResult | None) -> str:
    """How a promotion under the change has ended. The change's own status may be some seconds behind its ``stage``."""
    if setbacks := use_setbacks(use):
        return setbacks
    if stage is None or stage.promotion is None:
        return "succeeded" if use.finished else "has not succeeded"
    if stage.result == "Pending":
        return "applied, and waits for its sign-off" if use.finished else "under way"
    return "did not succeed" if stage.result == "NotPassed" else "succeeded"


def _as_approved(change: ChangeRequest, zone: tzinfo | None, stack: str | None) -> Iterator[str]:
    """Yield for each deployment whether its plan was the change's plan for that environment.

    Approvals are bound to one digest of all these plans, which therefore differs from each of them. A change keeps the
    plan that has succeeded. After a failed attempt, it may get another plan, and only the audit trail has the earlier
    one.
    """
    status, pattern = change.status, change.spec.standard_change_ref
    plans = {plan.environment: (plan.digest, plan.former_digest) for plan in status.plans}
    deployed: set[str] = set()
    for use in (each for each in status.used_by if is_in_stack(each.environment, stack)):
        if use.rollback and use.environment in deployed:
            # This rollback undoes the change's own deployment, and runs under that deployment's approvals.
            if use.secrets is not None:
                yield f"its rollback in {use.environment} {use.secrets.describe()}"
            continue
        deployed.add(use.environment)
        has_several = sum(each.environment == use.environment and not each.rollback for each in status.used_by) > 1
        which = f"the plan in {use.environment}{f' on {moment(use.at, zone)}' * has_several}"
        if use.plan_digest not in plans.get(use.environment, ()):
            yield f"{which} was not the one that the change has now: its audit record has that plan and its approvals"
        elif pattern is not None:
            yield f"yes, {which} was this change's, and fit standard change {pattern.name}"
        else:
            yield f"yes, {which} was exactly the approved one"


def _describe_skipped(debt: Debt, stages: Sequence[StageResult]) -> str:
    """What was skipped in words, and the gate, by which a review accepts it."""
    what = SKIPPED[Bypass(debt.gate)]
    if debt.upstream:
        what = (
            f"{debt.upstream}, with its tests and sign-offs"
            if debt.gate == Bypass.ORDER
            else f"{what} in {debt.upstream}"
        )
    there = (each for each in stages if each.environment == debt.upstream and each.at and each.at <= debt.since)
    if debt.gate == Bypass.ORDER and any(check.result == NO_TESTS for each in there for check in each.checks):
        what = f"passing {debt.upstream} with a check that ran"
    if debt.evidence:
        what = f"the test results {', '.join(debt.evidence)}"
    return f"{what}{f' for {debt.release}' if debt.release else ''} (gate {debt.gate})"


def _debt_of_board(debt: Debt, zone: tzinfo | None) -> Statement:
    """Describe a ratification or a review that is owed. One that came in time is only a detail."""
    if debt.settled_at is not None and debt.settled_at > debt.due_by:
        return unusual(Part.OUTCOME, debt.gate, _state_of(debt, zone))
    return (detail if debt.settled_by else key)(Part.OUTCOME, debt.gate, _state_of(debt, zone))


def _state_of(debt: Debt, zone: tzinfo | None) -> str:
    if debt.settled_by is None:
        return f"still owed, due by {moment(debt.due_by, zone)}"
    is_late = debt.settled_at is not None and debt.settled_at > debt.due_by
    when = f" on {moment(debt.settled_at, zone)}" if debt.settled_at else ""
    late = f", after its deadline of {moment(debt.due_by, zone)}" if is_late else ""
    return f"{'lapsed' if debt.lapsed else 'settled'}{when}{late}: {debt.settled_by}"
