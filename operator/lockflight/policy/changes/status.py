"""Computes the status of a ChangeRequest, from people's decisions and its "uses": the promotions under it.

``change_status`` counts the approvals, gets the phase from ``lifecycle.py``, and says who is asked next. Each
``with_…`` function then adds one finding, such as a schedule that lies inside a freeze.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial
from typing import Final

from lockflight.api import reasons
from lockflight.api.ballots import MAX_MESSAGE, MAX_ROLES, MissingStatement, UncountedDecision, UncountedReason
from lockflight.api.change_records import REQUESTER, first_seen
from lockflight.api.changerequest import (
    BEGUN,
    ENDED,
    Approval,
    ChangePhase,
    ChangeRequest,
    ChangeRequestStatus,
    ChangeRisk,
    Observed,
    Use,
)
from lockflight.api.common import (
    ChangeType,
    Condition,
    RiskLevel,
    RoleCount,
    Tier,
    condition,
    listed,
    merge,
    shortened,
    shown,
)
from lockflight.api.delegation import Delegation
from lockflight.api.freezewindow import FreezePhase, FreezeWindow
from lockflight.api.history import ChangeTrain
from lockflight.api.next_steps import StepAction
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.policy.approvals.answers import open_deferrals
from lockflight.policy.approvals.conditions import conditions_on_record, how_to_confirm, is_enforced_when_seen
from lockflight.policy.approvals.counted import describe_count, with_void_approvals
from lockflight.policy.approvals.counting import Ballot
from lockflight.policy.approvals.decisions import change_approvals, how_to_review
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.approvals.required import Count, merge_role_counts
from lockflight.policy.approvals.rights import Rights
from lockflight.policy.approvals.separation_of_duties import lacks_submission
from lockflight.policy.approvals.train_window import TrainWindow
from lockflight.policy.calendar.freeze_overrides import override_approvals
from lockflight.policy.calendar.meetings import end_of_lead_time
from lockflight.policy.calendar.times import InvalidTime, load_time_zone, local_and_utc, local_or_utc
from lockflight.policy.changes.covered_rollback import uses_with_setbacks
from lockflight.policy.changes.emergency import check_emergency, emergency_terms_of
from lockflight.policy.changes.emergency_debts import Ratification, owes_ratification
from lockflight.policy.changes.lifecycle import ChangeState, Circumstances, change_state, missing_statements
from lockflight.policy.changes.outcome import actual_outcome
from lockflight.policy.changes.review import owes_security_impact, reviewing_role
from lockflight.policy.changes.risk import declared_risk, effective_risk, highest_risk
from lockflight.policy.changes.rollback_strategies import Reversal
from lockflight.policy.common.digests import change_base
from lockflight.policy.common.kubectl import append_command, how_to_approve
from lockflight.policy.common.verdicts import Verdict
from lockflight.policy.promotions.gate_input import DEPLOYED_PHASES, EffectiveEnvironment
from lockflight.policy.releases.routes.hotfix import hotfix_approvals
from lockflight.policy.releases.routes.route import asks_to_skip_lead_time, replacement_approvals
from lockflight.policy.releases.services import service_of
from lockflight.policy.rules.effective import normal_change_approvals
from lockflight.policy.targets.absence import why_change_has_ended

_ONE_LINE: Final = 256
_NEEDS_REVIEW: Final = (reasons.IMPLEMENTED, reasons.UNAUTHORIZED)
"""The reasons of a change in phase Review that has no review yet."""
_UNDECIDED: Final = (ChangePhase.NEW, ChangePhase.ASSESS, ChangePhase.AUTHORIZE)
_READY_PHASES: Final = (ChangePhase.SCHEDULED, ChangePhase.IMPLEMENT, ChangePhase.REVIEW, ChangePhase.CLOSED)


@dataclass(frozen=True, slots=True)
class Assessment:
    """The new status, and when it may change without any event."""

    status: ChangeRequestStatus
    retry_at: datetime | None = None


def change_status(  # noqa: PLR0913
    change: ChangeRequest,
    effective_environments: Mapping[str, EffectiveEnvironment],
    release: Release | None,
    promotions: Sequence[Promotion],
    problems: Sequence[str],
    rights: Rights,
    now: datetime,
    pattern: Verdict | None,
    delegations: Sequence[Delegation],
    freezes: Sequence[FreezeWindow],
    calendars: Sequence[ReleaseCalendar],
    ratified: Ratification | None,
    train: TrainWindow | None,
    reversals: Sequence[Reversal],
    replaced: str | None,
) -> Assessment:
    """Compute the status of a change whose ``status.plans`` are current.

    ``problems`` say why there is no plan, and ``promotions`` are those that used the change. ``pattern`` is the verdict
    on a standard change. ``freezes`` are those that the change requests to override, and ``calendars`` those of its
    environments. ``ratified`` is the state of an emergency's ratification. ``replaced`` says which release has
    taken the place of its own.
    """
    base, risk = change_base(change.status.plans, {}), _risk(change)
    # The count depends on when each approval was first seen, and on the uses, so both are updated first.
    observed = observed_approvals(change, now)
    used_by = current_uses(change, promotions)
    change = change.with_fields(status=change.status.with_fields(observed=observed, used_by=used_by))
    needs = required_approvals(change, effective_environments, risk.effective, freezes, calendars)
    ballot_of = partial(
        change_approvals,
        needs=needs,
        effective_environments=tuple(effective_environments.values()),
        release=release,
        plan_digest=change.status.plan_digest,
        delegations=delegations,
        risk=risk.effective,
        base=base,
        train=train,
    )
    change = _with_delegations_checked(change, ballot_of(change), rights.persons)
    ballot = ballot_of(change)
    count = ballot.count(rights, now)
    own = _environments_of(change, effective_environments)
    production = any(each.spec.tier is Tier.PRODUCTION for each in own)
    facts = Circumstances(
        count=count,
        release=release,
        promotions=promotions,
        problems=problems,
        now=now,
        pattern=pattern,
        emergency=check_emergency(change, effective_environments, now),
        persons=rights.persons,
        production=production,
        zone_name=next((calendar.spec.time_zone for calendar in calendars), None),
        reversals=reversals,
        replaced=replaced,
    )
    verdict = change_state(change, facts)
    # If the application was removed since the change was raised, cancel the change, unless it was used and needs a
    # review.
    if not (verdict.phase.ended or used_by) and (left := _why_service_is_gone(change, release, effective_environments)):
        message = f"{left}: to bring it back, create another change"
        verdict = ChangeState(ChangePhase.CANCELED, reasons.NO_LONGER_MANAGED, message, approved=False)
    generation = change.metadata.generation
    conditions = merge(
        change.status.conditions,
        [
            condition(
                reasons.APPROVED, verdict.approved, verdict.reason, verdict.message, generation=generation, now=now
            ),
            *_base_changed_condition(change, count, base, now),
            *_kstatus(verdict.phase, verdict.message, generation, now),
        ],
    )
    may_start = _may_start(change, verdict.phase, count, promotions)
    # A standard change is approved by its pattern, so nobody would be asked for its override otherwise.
    if may_start and _lacks_override(change, verdict, count, freezes):
        message = f"{verdict.message}; to override the freeze, it needs {count.missing}"
        verdict = replace(verdict, message=message, awaits_approval=True)
    missing, uncounted = _open_decisions(change, verdict, count, ratified, may_start=may_start)
    # A deployment may have to go on in further clusters.
    may_go_on = may_start or verdict.phase is ChangePhase.IMPLEMENT
    unmet = count.unmet if may_go_on and change.status.plan_digest is not None else ()
    can_lapse = may_start and change.status.plan_digest is not None
    in_use = verdict.phase in BEGUN
    # The requester is only asked for missing statements until the change is used.
    is_open = not verdict.phase.ended and not in_use
    statements = (
        missing_statements(change, rights.persons, production=production, reversals=reversals) if is_open else ()
    )
    is_counted = change.status.plan_digest is not None and (may_start or _ends_with_count(change, verdict.phase))
    void = with_void_approvals(change, count, now) if is_counted else change.status.void_approvals
    # Rules may change later. What was required when the change was used or ended stays on record.
    required = (() if may_start else change.status.roles_required) or needs[:MAX_ROLES]
    on_record = {"phase": verdict.phase, "void_approvals": void, "required_approvals": required}
    past = change.with_fields(status=change.status.with_fields(uncounted_approvals=uncounted, **on_record))
    summary = count.summary if may_start else describe_count(past)
    return Assessment(
        change.status.with_fields(
            void_approvals=void,
            observed_generation=generation,
            conditions=conditions,
            phase=verdict.phase,
            outcome=verdict.outcome or change.status.outcome,
            subject=change_subject(change),
            observed_reviews=first_seen(change.status.review, change.status.observed_reviews, now),
            risk=risk if _is_risk_known(change, effective_environments) else None,
            plan_digest_demanded=production and risk.effective is RiskLevel.HIGH,
            how_to_approve=how_to_approve(change, missing[0].role, change.status.plan_digest) if missing else None,
            required_approvals=required,
            missing_approvals=missing,
            uncounted_approvals=uncounted,
            unmet_conditions=unmet or None,
            approval_conditions=conditions_on_record(change, count.conditions, confirmations_can_lapse=can_lapse)
            or None,
            how_to_review=_how_to_review(change, own) if verdict.reason in _NEEDS_REVIEW else None,
            how_to_submit=_how_to_submit(change, rights.persons) if may_start else None,
            how_to_confirm=how_to_confirm(change, unmet[0]) if unmet else None,
            counted_approvals=count.counted if _is_planned_activity(change) else change.status.counted_approvals,
            missing_statements=statements or None,
            approvals_summary=summary or None,
            waits_for=_waits_for(change, verdict, ratified),
            in_use=in_use,
        ),
        # While people are still asked, an approval that expires changes what is missing.
        min(filter(None, (verdict.retry_at, count.next_expiry if missing or unmet else None)), default=None),
    )


def _with_delegations_checked(change: ChangeRequest, ballot: Ballot[Approval], persons: Persons) -> ChangeRequest:
    """Return the change with a note on each entry for somebody else, saying whether its author had a delegation.

    Once a delegation was found, that is final. Otherwise, revoking or deleting it would bring a withdrawn approval
    back.
    """
    observed = tuple(
        each.with_fields(delegation=None if ballot.was_delegated(each.index, persons) else "Missing")
        if each.delegation
        else each
        for each in change.status.observed
    )
    return change.with_fields(status=change.status.with_fields(observed=observed))


def _how_to_submit(change: ChangeRequest, persons: Persons) -> str | None:
    """A kubectl command that submits this generation of a change, or answers its deferrals; None if neither is due."""
    entry: dict[str, object] = {"role": REQUESTER, "generation": change.metadata.generation}
    if unanswered := [deferral.index for deferral in open_deferrals(change)]:
        entry |= {"answers": unanswered, "comment": "ANSWER"}
    return append_command(change, "submissions", entry) if unanswered or lacks_submission(change, persons) else None


def _how_to_review(change: ChangeRequest, environments: Iterable[EffectiveEnvironment]) -> str:
    role, outcome = reviewing_role(environments) or "ROLE", actual_outcome(change)
    return how_to_review(change, role, outcome, with_security_impact=owes_security_impact(change))


def _environments_of(change: ChangeRequest, known: Mapping[str, EffectiveEnvironment]) -> list[EffectiveEnvironment]:
    return [known[name] for name in change.spec.environments if name in known]


def _is_risk_known(change: ChangeRequest, environments: Iterable[str]) -> bool:
    """With the plans of only some environments, the risk would be too low."""
    planned = {plan.environment for plan in change.status.plans}
    return bool(planned) and planned >= set(environments)


def _is_planned_activity(change: ChangeRequest) -> bool:
    return change.spec.activity is not None and change.status.phase not in (*BEGUN, *ENDED)


def _waits_for(change: ChangeRequest, state: ChangeState, ratified: Ratification | None) -> str | None:
    if state.phase.ended:
        return None
    text = f"{state.message}; {ratified.missing}" if ratified and owes_ratification(change) else state.message
    return text[:512]


def _lacks_override(change: ChangeRequest, state: ChangeState, count: Count, freezes: Sequence[FreezeWindow]) -> bool:
    """Whether its pattern approves a standard change, but people have yet to let it through a freeze."""
    is_needed = any(each.status.phase not in (FreezePhase.ENDED, FreezePhase.LIFTED) for each in freezes)
    is_standard = change.spec.type is ChangeType.STANDARD
    return is_standard and bool(state.approved) and is_needed and bool(count.missing_counts())


def _open_decisions(
    change: ChangeRequest, state: ChangeState, count: Count, ratified: Ratification | None, *, may_start: bool
) -> tuple[tuple[RoleCount, ...], tuple[UncountedDecision, ...]]:
    """Return the roles to ask, and the approvals whose authors have to be told that they do not count."""
    if change.status.plan_digest is None:
        # Whether an approval is for this plan will only be known with the plan.
        return (), ()
    # Between two environments or attempts, the plan may have changed, or an approver may have left.
    asks = state.awaits_approval or (state.phase is ChangePhase.IMPLEMENT and state.approved is None)
    missing = count.missing_counts() if asks and may_start else ()
    if ratified is not None and owes_ratification(change):
        # Whoever approved the emergency itself is barred from ratifying, but must not be told that this did not count.
        own = {need.role for need in count.needs}
        uncounted = (e for e in ratified.uncounted if e.reason is not UncountedReason.BARRED or e.role not in own)
        return merge_role_counts([missing, ratified.count.missing_counts()])[:MAX_ROLES], tuple(uncounted)
    if not may_start:
        return (), count.uncounted if state.phase is ChangePhase.EXPIRED else ()
    return missing, count.uncounted


def _may_start(change: ChangeRequest, phase: ChangePhase, count: Count, promotions: Sequence[Promotion]) -> bool:
    """Whether something may still start under the change, so that the current approvals matter."""
    if phase is not ChangePhase.IMPLEMENT:
        return phase is not ChangePhase.REVIEW and not phase.ended
    if change.spec.activity is not None:
        return True
    running = {p.metadata.uid for p in promotions if p.status.phase is not None and not p.status.phase.final}
    started = {use.environment for use in change.status.used_by if use.finished or use.promotion_uid in running}
    return not count.expired and not started.issuperset(change.spec.environments)


def _ends_with_count(change: ChangeRequest, phase: ChangePhase) -> bool:
    """Whether the change is rejected or expires in this pass. If it is canceled, that edit is not noted as a cause."""
    return phase in (ChangePhase.REJECTED, ChangePhase.EXPIRED) and phase is not change.status.phase


def with_gates(change: ChangeRequest, status: ChangeRequestStatus, gates: Verdict) -> ChangeRequestStatus:
    """Add to an approved change's ``status`` whether it may start now. ``gates`` is the condition Authorized."""
    phases = (ChangePhase.SCHEDULED, ChangePhase.IMPLEMENT) if change.spec.activity else (ChangePhase.SCHEDULED,)
    if status.phase not in phases or gates.reason in (reasons.NOT_AUTHORIZED, reasons.SCHEDULE_NOT_STARTED):
        return status
    may = "it may be carried out" if change.spec.activity else "a promotion may use it"
    message = f"{status.waits_for}; {may if gates.open else f'may not start now: {gates.message}'}"
    return status.with_fields(waits_for=message[:512])


def with_unseen_crashes(
    change: ChangeRequest, status: ChangeRequestStatus, promotions: Iterable[Promotion]
) -> ChangeRequestStatus:
    """Ask for one more approval if gate Soak demands it, because the release has crashed since it was approved."""
    if status.missing_approvals or status.phase not in (ChangePhase.SCHEDULED, ChangePhase.IMPLEMENT):
        return status
    waiting = (each.status for each in promotions if each.status.phase in (Phase.WAITING, Phase.ON_HOLD))
    for gate in (each for promotion in waiting for each in promotion.gates if each.reason == reasons.CRASHES_UNSEEN):
        for step in (each for each in gate.steps or () if each.is_on(change.kind, change.metadata)):
            if step.action is StepAction.APPROVE and step.who:
                return status.with_fields(
                    missing_approvals=(RoleCount(role=step.who, count=1),),
                    how_to_approve=how_to_approve(change, step.who, status.plan_digest),
                    waits_for=gate.message[:512],
                )
    return status


def with_impossible_schedule(
    change: ChangeRequest,
    status: ChangeRequestStatus,
    environments_with_calendars: Iterable[tuple[EffectiveEnvironment, ReleaseCalendar]],
) -> ChangeRequestStatus:
    """Say in ``status`` if freezes or the lead time leave no time in the change's schedule."""
    schedule = change.spec.schedule
    if schedule is None or status.phase not in (*_UNDECIDED, ChangePhase.SCHEDULED):
        return status
    problems, lasting = [], []
    closed = [row for row in status.freezes if row.closes_schedule]
    if closed:
        names = " and ".join(dict.fromkeys(row.freeze for row in closed))
        environments = ", ".join(dict.fromkeys(row.environment for row in closed))
        problems.append(f"its schedule lies inside freeze {names} for {environments}: move spec.schedule")
        # A freeze without an end is usually lifted soon.
        lasting += problems if all(freeze.end is not None for freeze in closed) else []
    for environment, calendar in environments_with_calendars:
        if environment.spec.change_control is None or asks_to_skip_lead_time(change, environment, calendar):
            continue
        try:
            earliest = end_of_lead_time(calendar, change)
        except InvalidTime:
            # The calendar's own status says so.
            continue
        if earliest is not None and schedule.end <= earliest:
            zone = load_time_zone(calendar.spec.time_zone)
            problems.append(
                f"its schedule ends before the lead time of {environment.name} does, {local_and_utc(earliest, zone)}: "
                "move spec.schedule"
            )
            lasting.append(problems[-1])
    if not problems:
        return status
    if lasting:
        status = _needs_edit(status, "spec.schedule", "; ".join(lasting))
    return status.with_fields(waits_for="; ".join(filter(None, [*problems, status.waits_for]))[:512])


def with_train(
    change: ChangeRequest, status: ChangeRequestStatus, train: TrainWindow | None, now: datetime
) -> ChangeRequestStatus:
    """Add the train to ``status``. Nobody is asked for an approval that would expire before the train comes."""
    if train is None or status.phase is ChangePhase.REVIEW or status.phase in ENDED:
        return status.with_fields(train=None)
    shown, schedule = ChangeTrain(name=train.name, start=train.start, end=train.end), change.spec.schedule
    arrival = f"train {train.name}, which opens {local_or_utc(train.start, train.time_zone)}"
    is_reported = any(each.field == "spec.schedule" for each in status.missing_statements or ())
    if schedule is not None and now < schedule.end <= train.start and not status.used_by and not is_reported:
        problem = f"its schedule ends before {arrival}: move spec.schedule"
        status = _needs_edit(status, "spec.schedule", problem)
    elif schedule is None and status.missing_approvals and train.approve_from and now < train.approve_from:
        problem = (
            f"an approval would expire before {arrival}: approve from "
            f"{local_or_utc(train.approve_from, train.time_zone)} on, or give the change a schedule"
        )
        shown = shown.with_fields(approve_from=train.approve_from)
        status = status.with_fields(missing_approvals=(), how_to_approve=None)
    else:
        return status.with_fields(train=shown)
    return status.with_fields(train=shown, waits_for=f"{problem}; {status.waits_for}"[:512])


def _why_service_is_gone(
    change: ChangeRequest, release: Release | None, environments: Mapping[str, EffectiveEnvironment]
) -> str | None:
    """Say why the application has left all environments of the change; None if it is still in any."""
    answers = []
    for name in change.spec.environments:
        environment = environments[name].environment if name in environments else None
        answers.append(
            why_change_has_ended(change, service_of(environment, release) if environment and release else None, name)
        )
    return answers[0] if answers and all(answers) else None


def with_overtaken_release(change: ChangeRequest, status: ChangeRequestStatus) -> ChangeRequestStatus:
    """Ask the requester in ``status``, and no approver, because production already runs a higher version."""
    is_undecided = change.spec.type is ChangeType.NORMAL and status.phase is ChangePhase.AUTHORIZE
    if not is_undecided or change.spec.removes:
        return status
    places = ", ".join(change.spec.environments)
    problem = f"{change.spec.release} can no longer be deployed, because a higher version runs in {places}"
    return _needs_edit(status, "spec.releaseRef", problem).with_fields(waits_for=problem[:512])


def _needs_edit(status: ChangeRequestStatus, field: str, problem: str) -> ChangeRequestStatus:
    """Ask the requester for an edit, and stop asking the approvers, because the edit would void their approvals."""
    statements = (*(status.missing_statements or ()), MissingStatement(field=field, message=problem[:MAX_MESSAGE]))
    edits_first = sorted(statements, key=lambda each: not each.field.startswith("spec."))
    return status.with_fields(missing_statements=tuple(edits_first), missing_approvals=(), how_to_approve=None)


def change_subject(change: ChangeRequest) -> str:
    """Return what the change is about, on one line."""
    spec = change.spec
    if spec.releases:
        releases = listed([f"{row.stack}/{row.name}" for row in spec.releases])
    elif spec.activity is not None:
        releases = spec.activity.kind.value
    elif spec.unauthorized is not None:
        releases = f"unauthorized changes to {spec.unauthorized.application}"
    else:
        releases = spec.release
    return shortened(releases, _ONE_LINE)


def required_approvals(
    change: ChangeRequest,
    effective_environments: Mapping[str, EffectiveEnvironment],
    risk: RiskLevel,
    freezes: Sequence[FreezeWindow],
    calendars: Sequence[ReleaseCalendar],
) -> tuple[RoleCount, ...]:
    """Return the approvals that the change needs: for its environments, for freezes to override, and for its route.

    A standard change only needs those for freezes.
    """
    overrides = [override_approvals(change, freeze) for freeze in freezes]
    if change.spec.type is ChangeType.STANDARD:
        return merge_role_counts(overrides)
    if change.is_emergency:
        return merge_role_counts(
            [*(rule.approvals for rule in emergency_terms_of(change, effective_environments)), *overrides]
        )
    controls = (each.spec.change_control for each in _environments_of(change, effective_environments))
    route_needs = hotfix_approvals(change, calendars) or replacement_approvals(change, effective_environments.values())
    return merge_role_counts(
        [*(normal_change_approvals(c.normal, risk) for c in controls if c and c.normal), *overrides, route_needs]
    )


def with_entries_seen(change: ChangeRequest, now: datetime, not_before: datetime | None) -> ChangeRequest:
    """The change with the times of its new decisions. Without stored plans, its approvals wait for the first ones."""
    status = change.status
    observed = observed_approvals(change, now, not_before) if status.plans else status.observed
    reviews = first_seen(status.review, status.observed_reviews, now, not_before)
    answers = status.observed_answers
    # Date answers only while one is awaited, or old answers that no operator has dated would get today's time.
    if status.how_to_submit is not None:
        submissions = first_seen(status.submissions, answers or (), now, not_before)
        answers = tuple(each for each in submissions if status.submissions[each.index].answers) or None
    seen = status.with_fields(observed=observed, observed_reviews=reviews, observed_answers=answers)
    return change.with_fields(status=seen)


def observed_approvals(
    change: ChangeRequest, now: datetime, not_before: datetime | None = None
) -> tuple[Observed, ...]:
    """When each approval was first seen, and the risk, what ran, and what was required at that time.

    ``change`` has the plans that its approvers saw: those in its stored status, not newer ones.
    """
    observed, plans = {o.index: o for o in change.status.observed}, change.status.plans
    base, risk = (change_base(plans, {}), effective_risk(change, {})) if plans else (None, None)
    return tuple(
        observed.get(index)
        or Observed(
            index=index,
            at=now,
            not_before=not_before,
            required=change.status.required_approvals,
            risk=risk,
            base=base,
            enforces_condition=is_enforced_when_seen(change, entry) or None,
            delegation="Unchecked" if entry.deputy else None,
        )
        for index, entry in enumerate(change.status.approvals)
    )


def _risk(change: ChangeRequest) -> ChangeRisk:
    """Return the declared and the computed risk, of which the higher one counts."""
    plans, declared = change.status.plans, declared_risk(change.spec.risk)
    return ChangeRisk(
        effective=effective_risk(change, {}),
        computed=highest_risk(plan.risk for plan in plans),
        declared=declared,
        reasons=shown((f"{plan.environment}: {reason}" for plan in plans for reason in plan.risk_reasons), 64),
    )


def _base_changed_condition(change: ChangeRequest, count: Count, base: str, now: datetime) -> list[Condition]:
    """Return the condition BaseChanged, which says whether what runs (``base``) has changed since an approval."""
    approved = {index for index, entry in enumerate(change.status.approvals) if entry.decision == "Approved"}
    if not approved or change.status.plan_digest is None:
        return []
    base_changed = any(o.index in approved and o.base not in (None, base) for o in change.status.observed)
    risk_rose = any(each.reason is UncountedReason.RISK_ROSE for each in count.uncounted)
    message = "what runs has changed since the approval" if base_changed else ""
    if base_changed:
        message += (
            ", and the risk has increased: approve the change again"
            if risk_rose
            else ", but not the risk: approvals still count"
        )
    reason = reasons.BASE_CHANGED if base_changed else reasons.BASE_UNCHANGED
    return [
        condition(reasons.BASE_CHANGED, base_changed, reason, message, generation=change.metadata.generation, now=now)
    ]


def _kstatus(phase: ChangePhase, message: str, generation: int, now: datetime) -> list[Condition]:
    """Return Ready, Reconciling, and Stalled as kstatus expects them."""
    ready = phase in _READY_PHASES
    rows = (
        (reasons.READY, ready),
        (reasons.RECONCILING, not ready and not phase.ended),
        (reasons.STALLED, not ready and phase.ended),
    )
    return [condition(kind, is_, phase.value, message, generation=generation, now=now) for kind, is_ in rows]


def current_uses(change: ChangeRequest, promotions: Sequence[Promotion]) -> tuple[Use, ...]:
    """The uses of the change. Those whose promotion has succeeded are finished, even if status does not say so yet."""
    succeeded = {p.metadata.uid for p in promotions if p.status.phase in DEPLOYED_PHASES}
    uses = uses_with_setbacks(change, promotions)
    return tuple(use.with_fields(finished=True) if use.promotion_uid in succeeded else use for use in uses)
