"""Reconcile the objects that hold rules: FreezeWindow, ReleaseCalendar, StandardChange, and Delegation.

Gates use the spec of the version in force, not the phases and times that are written here.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime

from lockflight.api import reasons
from lockflight.api.change_records import first_seen
from lockflight.api.common import Condition, Tier, condition, find, merge, shown
from lockflight.api.delegation import Delegation, DelegationPhase
from lockflight.api.environment import Environment, StandardControl
from lockflight.api.freezewindow import FreezePhase, FreezeWindow, Occurrence, OnRunning, versions_in_force
from lockflight.api.in_force import as_written, has_edit
from lockflight.api.known_names import NameKind
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import (
    FrozenTrain,
    MeetingStatus,
    Period,
    ReleaseCalendar,
    ReleaseCalendarStatus,
    SprintStatus,
)
from lockflight.api.standardchange import StandardChange
from lockflight.policy.approvals.decisions import new_pattern_approvals, pattern_approvals, separates_catalog
from lockflight.policy.approvals.separation_of_duties import is_certainly
from lockflight.policy.calendar import trains
from lockflight.policy.calendar.boarding import calendar_key
from lockflight.policy.calendar.former_zones import time_zones
from lockflight.policy.calendar.freeze_overrides import aborting_freeze
from lockflight.policy.calendar.freezes import (
    approvals_to_lift,
    describe_frozen_train,
    freeze_key,
    frozen_trains,
    is_lifted,
)
from lockflight.policy.calendar.meetings import next_meeting
from lockflight.policy.calendar.on_train import describe_stop
from lockflight.policy.calendar.recurrence import NearestSpans, Span
from lockflight.policy.calendar.times import InvalidTime, local_and_utc
from lockflight.policy.calendar.trains import past_trains, train_status
from lockflight.policy.calendar.trains import trains as trains_of
from lockflight.policy.calendar.unplaced import UnplacedStop, names_to_remember, unplaced
from lockflight.policy.calendar.windows import (
    FOREVER,
    calendars_for_tier,
    change_window_around,
    critical_freezes,
    freeze_occurrences,
)
from lockflight.policy.changes.standard import (
    DEFAULT_SUSPEND_AFTER,
    check_standard_change,
    merge_standard_rules,
    with_uses,
)
from lockflight.policy.common.kubectl import how_to_approve
from lockflight.policy.common.request import Request
from lockflight.policy.gates.unplaced import describe_unplaced
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.releases.routes.hotfix import count_hotfixes
from lockflight.ports.operator import Severity, unwatched_since
from lockflight.workflow.calendar.unplaced import calendars_of_production, names_for
from lockflight.workflow.gates import gatherer
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.promotions.reconcile import interrupt
from lockflight.workflow.rules.approvals import (
    ask_about,
    decide_version,
    freeze_or_calendar_approvals,
    governed_environments,
    has_unreadable_environment,
    lift_approved,
)
from lockflight.workflow.rules.lookup import calendar_of, uses_of
from lockflight.workflow.rules.unknown_names import environment_names
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index
from lockflight.workflow.runtime.status import warn_if_new, write_status

_MAX_LISTED = 64
_STRICTEST_FIRST = (
    FreezePhase.INVALID,
    FreezePhase.ACTIVE,
    FreezePhase.FOR_TRAIN,
    FreezePhase.UPCOMING,
    FreezePhase.ENDED,
    FreezePhase.LIFTED,
)
_APPLYING = (FreezePhase.ACTIVE, FreezePhase.FOR_TRAIN, FreezePhase.UPCOMING)
_UNKNOWN = {
    # First, because the API server only lets people correct a train while it finds this reason.
    NameKind.TRAIN: reasons.TRAIN_UNKNOWN,
    NameKind.ENVIRONMENT: reasons.ENVIRONMENT_UNKNOWN,
    NameKind.APPLICATION: reasons.NAME_UNKNOWN,
}


@dataclass(frozen=True, slots=True)
class _FreezeState:
    phase: FreezePhase
    around: NearestSpans
    message: str


async def reconcile_freeze(deps: Deps, freeze: FreezeWindow) -> datetime | None:
    """Reconcile once; returns when the status next changes. Raises PortError."""
    now, generation = deps.clock.now(), freeze.metadata.generation
    freeze = await _lift_if_approved(deps, freeze)
    states = [(version, _current_state(version, now)) for version in versions_in_force([freeze])]
    state = min((each for _, each in states), key=_strictness)
    if any(each.phase is FreezePhase.ACTIVE and version.spec.on_running is OnRunning.ABORT for version, each in states):
        await _abort_running(deps, freeze, now)
    selected = tuple(sorted({name for version, _ in states for name in _selected_environments(deps, version)}))
    found = names_for(deps, freeze)
    if not selected and state.phase in _APPLYING and _has_no_stack(deps, freeze):
        state = _FreezeState(FreezePhase.NO_STACK, NearestSpans(None, None), _describe_no_stack(deps, freeze))
    ready = _freeze_is_ready(freeze, state, unplaced(freeze, found, now), now, selects=bool(selected))
    if ready.reason in (reasons.TRAIN_UNKNOWN, FreezePhase.NO_STACK):
        warn_if_new(deps, freeze, find(freeze.status.conditions, reasons.READY), ready)
    frozen = trains_frozen_condition(freeze, _frozen_trains(deps, freeze, now), freeze.status.conditions, now)
    transition = min(filter(None, (_next_transition(each, now) for _, each in states)), default=None)
    approvals, approved = await freeze_or_calendar_approvals(deps, freeze)
    status = freeze.status.with_fields(
        observed_generation=generation,
        conditions=merge(freeze.status.conditions, [ready, *approved, *frozen]),
        phase=state.phase,
        active=_occurrence(state.around.current),
        next=_occurrence(state.around.next),
        next_transition=transition,
        environments=shown(selected, _MAX_LISTED),
        known_names=names_to_remember(freeze, found),
        affected=shown(_promotions_on_hold(deps, freeze), _MAX_LISTED),
        **approvals,
    )
    await write_status(deps, freeze, status)
    if approvals_to_lift(as_written(freeze)) and freeze.status.approvals:
        # No event reports that an approver was granted the permission.
        next_check = now + deps.options.plan_retry
        return min(next_check, transition) if transition else next_check
    return transition


def _freeze_is_ready(
    freeze: FreezeWindow, state: _FreezeState, wrong: UnplacedStop | None, now: datetime, *, selects: bool
) -> Condition:
    """Return the condition Ready: whether the freeze is valid and stops exactly what it names."""
    reason, message = state.phase.value, state.message
    is_ready = state.phase not in (FreezePhase.INVALID, FreezePhase.NO_STACK)
    if freeze.spec.lift is None and (lift := as_written(freeze).spec.lift) is not None:
        message += f"; lifting it ({lift.reason}) is not approved: see condition Approved"
    if is_ready and wrong is not None and wrong.mistakes:
        kinds = {each.kind for each in wrong.mistakes}
        reason = next(each for kind, each in _UNKNOWN.items() if kind in kinds)
        is_ready, message = False, describe_unplaced(wrong)
    elif is_ready and not selects:
        message += " (no environment matches yet)"
    return condition(reasons.READY, is_ready, reason, message, generation=freeze.metadata.generation, now=now)


def _has_no_stack(deps: Deps, freeze: FreezeWindow) -> bool:
    stack = _bound_namespace(deps, freeze)
    return stack is not None and not environment_names(deps, stack)


def _describe_no_stack(deps: Deps, freeze: FreezeWindow) -> str:
    return (
        f"namespace {freeze.metadata.namespace} has no Environments: create the freeze in the namespace of its stack, "
        f"or in {deps.options.root_namespace} for all stacks"
    )


async def _lift_if_approved(deps: Deps, freeze: FreezeWindow) -> FreezeWindow:
    """Record the time of lifting once that is approved, checked with fresh permissions. Raises PortError."""
    if not approvals_to_lift(freeze) or not await lift_approved(deps, freeze):
        return freeze
    status = freeze.status.with_fields(lifted_at=deps.clock.now())
    return await write_status(deps, freeze, status, guarded=True)


def _current_state(freeze: FreezeWindow, now: datetime) -> _FreezeState:
    no_spans = NearestSpans(None, None)
    lift, waits = freeze.spec.lift, ""
    if lift is not None and is_lifted(freeze):
        return _FreezeState(FreezePhase.LIFTED, no_spans, f"lifted: {lift.reason}")
    if freeze.spec.train is not None:
        return _FreezeState(FreezePhase.FOR_TRAIN, no_spans, describe_stop(freeze))
    if lift is not None:
        waits = f"; will be lifted ({lift.reason}) once spec.override is approved: see status.howToApprove"
    try:
        nearest = freeze_occurrences(freeze).around(now)
    except InvalidTime as error:
        return _FreezeState(
            FreezePhase.INVALID, no_spans, f"{error}; the freeze applies to everything it selects until this is fixed"
        )
    if nearest.current is not None:
        return _FreezeState(
            FreezePhase.ACTIVE, nearest, f"{freeze.spec.reason}: no deployment starts where it applies{waits}"
        )
    phase = FreezePhase.UPCOMING if nearest.next is not None else FreezePhase.ENDED
    return _FreezeState(phase, nearest, f"{freeze.spec.reason}{waits}")


def _strictness(state: _FreezeState) -> tuple[int, float]:
    """Sorts first what applies now and ends last, then what begins first."""
    current, next_span = state.around
    time = -current.end.timestamp() if current else next_span.start.timestamp() if next_span else 0
    return _STRICTEST_FIRST.index(state.phase), time


def _next_transition(state: _FreezeState, now: datetime) -> datetime | None:
    current, next_span = state.around
    times = [current.end if current else None, next_span.start if next_span else None]
    return min((t for t in times if t is not None and now < t < FOREVER), default=None)


def _occurrence(span: Span | None) -> Occurrence | None:
    return Occurrence(start=span.start, end=span.end if span.end < FOREVER else None) if span else None


def _bound_namespace(deps: Deps, freeze: FreezeWindow) -> str | None:
    """Return the stack to which the freeze applies; None if it is in the root namespace, and applies to all."""
    own = freeze.metadata.namespace
    return None if own == deps.options.root_namespace else own


def _selected_environments(deps: Deps, freeze: FreezeWindow) -> tuple[str, ...]:
    selector, root = freeze.spec.environments, deps.options.root_namespace
    names = frozenset(selector.names) if selector else frozenset[str]()
    tiers = frozenset(selector.tiers) if selector else frozenset[Tier]()
    return tuple(
        sorted(
            f"{e.metadata.namespace}/{e.metadata.name}"
            for e in deps.store.list(Environment, _bound_namespace(deps, freeze))
            if e.metadata.namespace != root
            and (not tiers or e.spec.tier in tiers)
            and (not names or e.metadata.name in names)
        )
    )


def _frozen_trains(deps: Deps, freeze: FreezeWindow, now: datetime) -> list[str]:
    """Descriptions of the release trains that this freeze, alone or with others, keeps out of production."""
    root, stack = deps.options.root_namespace, freeze.metadata.namespace
    if is_lifted(freeze):
        return []
    calendars = deps.store.list(ReleaseCalendar) if stack == root else calendars_of_production(deps, stack)
    name, frozen = f"{stack}/{freeze.metadata.name}", list[str]()
    for calendar in calendars:
        freezes = deps.store.list_cached(FreezeWindow, *dict.fromkeys((root, calendar.metadata.namespace, stack)))
        try:
            rows = frozen_trains(calendar, freezes, now)
        except InvalidTime:
            # The calendar's own status says so.
            continue
        frozen += [describe_frozen_train(row, calendar) for row in rows if name in row.freezes]
    return frozen


def _promotions_on_hold(deps: Deps, freeze: FreezeWindow) -> tuple[str, ...]:
    key = freeze_key(freeze)
    return tuple(
        sorted(
            f"{p.metadata.namespace}/{p.metadata.name}"
            for p in deps.store.by_index(Promotion, Index.PROMOTIONS_ON_HOLD, _bound_namespace(deps, freeze), "")
            if any(key in gate.freezes for gate in p.status.gates)
        )
    )


async def _abort_running(deps: Deps, freeze: FreezeWindow, now: datetime) -> None:
    """Abort running promotions to which the freeze applies. Rollbacks continue."""
    for promotion in filter(None, map(deps.store.promotion, deps.executions.uids)):
        elsewhere = _bound_namespace(deps, freeze) not in (None, promotion.metadata.namespace)
        if elsewhere or promotion.rolls_back:
            continue
        reason = aborting_freeze(await gatherer.input_without_helm(deps, Request.of(promotion)), now)
        if reason is not None:
            interrupt(deps, promotion, reason)


async def reconcile_calendar(deps: Deps, calendar: ReleaseCalendar) -> datetime | None:
    """Reconcile once; returns when the status next changes. Raises PortError."""
    now, generation = deps.clock.now(), calendar.metadata.generation
    frozen: tuple[FrozenTrain, ...] = ()
    next_check: datetime | None = None
    try:
        calendar_status, next_check, message = _sprints_trains_and_meeting(calendar, now)
        periods, next_period_change = _freezes_and_windows(calendar, now)
        freezes = deps.store.list_cached(FreezeWindow, deps.options.root_namespace, calendar.metadata.namespace)
        frozen = frozen_trains(calendar, freezes, now)
        calendar_status = calendar_status.with_fields(**periods, frozen_trains=frozen)
        unknown = trains_of(calendar).unknown_moves(now)
        ready, reason = not unknown, reasons.MOVED_TRAIN_UNKNOWN if unknown else reasons.VALID
        message = trains.describe_unknown_moves(unknown) if unknown else message
        next_check = min(filter(None, (next_check, next_period_change, *unknown.values())), default=None)
    except InvalidTime as error:
        calendar_status, ready, reason = ReleaseCalendarStatus(), False, reasons.CALENDAR_INVALID
        calendar_status = calendar_status.with_fields(past_trains=calendar.status.past_trains)
        message = f"{error}; no release train departs until this is fixed"
    hotfixes = deps.store.by_index(Release, Index.HOTFIXES_OF_CALENDAR, None, calendar_key(calendar))
    calendar_status = calendar_status.with_fields(
        hotfixes=count_hotfixes(calendar, hotfixes), time_zones=time_zones(calendar, now)
    )
    ready_condition = condition(reasons.READY, ready, reason, message, generation=generation, now=now)
    approvals, approved = await freeze_or_calendar_approvals(deps, calendar, _problem_of_edit(calendar, now))
    approvals["in_use"] = (approvals["in_force"] is not None and _is_followed(deps, calendar)) or None
    trains_frozen = trains_frozen_condition(
        calendar, [describe_frozen_train(row, calendar) for row in frozen], calendar.status.conditions, now
    )
    conditions = merge(calendar.status.conditions, [ready_condition, *approved, *trains_frozen])
    # The status was built anew. This field gives each decision its number in the audit trail.
    status = calendar_status.with_fields(removed_approvals=calendar.status.removed_approvals)
    status = status.with_fields(observed_generation=generation, conditions=conditions, **approvals)
    await write_status(deps, calendar, status)
    _warn_of_frozen_trains(deps, calendar, trains_frozen)
    return next_check


def _problem_of_edit(calendar: ReleaseCalendar, now: datetime) -> str:
    """Why the edit that waits would stop all trains; empty if there is none, or if it is valid."""
    try:
        if has_edit(calendar):
            _sprints_trains_and_meeting(as_written(calendar), now)
            _freezes_and_windows(as_written(calendar), now)
    except InvalidTime as error:
        return str(error)
    return ""


def _is_followed(deps: Deps, calendar: ReleaseCalendar) -> bool:
    """Whether the approved rules of an environment name the calendar, or name none and get its critical dates."""
    if calendar.status.in_use and has_unreadable_environment(deps, calendar):
        return True
    for environment in governed_environments(deps, calendar):
        if environment.status.in_force is not None:
            effective = effective_environment(deps, environment)
            followed = calendar_of(deps, environment.metadata.namespace, effective)
            gets_dates = calendars_for_tier(effective.spec, [calendar])
            if gets_dates or (followed is not None and followed.metadata.uid == calendar.metadata.uid):
                return True
    return False


def trains_frozen_condition(
    obj: ReleaseCalendar | FreezeWindow, messages: Sequence[str], conditions: Sequence[Condition], now: datetime
) -> tuple[Condition, ...]:
    """Condition TrainsFrozen of a calendar or freeze; nothing if there never was a frozen train."""
    if not messages and find(conditions, reasons.TRAINS_FROZEN) is None:
        return ()
    reason = reasons.TRAIN_INSIDE_FREEZE if messages else reasons.RESOLVED
    message = "; ".join(messages)[:32_000]
    return (
        condition(reasons.TRAINS_FROZEN, bool(messages), reason, message, generation=obj.metadata.generation, now=now),
    )


def _warn_of_frozen_trains(deps: Deps, calendar: ReleaseCalendar, conditions: Sequence[Condition]) -> None:
    """Emit an event for new frozen trains."""
    before = find(calendar.status.conditions, reasons.TRAINS_FROZEN)
    for now in conditions:
        if now.status == "True":
            warn_if_new(deps, calendar, before, now)


def _sprints_trains_and_meeting(
    calendar: ReleaseCalendar, now: datetime
) -> tuple[ReleaseCalendarStatus, datetime | None, str]:
    """The status, when it changes, and a message about the next cut-off. Raises InvalidTime."""
    calendar_trains, meeting = trains_of(calendar), next_meeting(calendar, now)
    status = ReleaseCalendarStatus(
        next_meeting=MeetingStatus(name=meeting.name, at=meeting.at, submit_by=meeting.submit_by) if meeting else None,
        past_trains=past_trains(calendar, now),
    )
    if not calendar_trains:
        return status, meeting.at if meeting else None, "no release trains: releases may start in any change window"
    state = trains.calendar_state(calendar_trains, now)
    calendar_trains.check_moves()
    boarding = state.boarding
    message = (
        f"releases made before {local_and_utc(boarding.cut_off, calendar_trains.zone)} are on train {boarding.name}"
    )
    sprint = state.sprint
    status = status.with_fields(
        sprint=SprintStatus(
            number=state.sprint_number,
            start=sprint.start.isoformat(),
            end=sprint.end.isoformat(),
            train=state.sprint_train.name,
        )
        if sprint and state.sprint_train
        else None,
        train=boarding.name,
        cut_off=boarding.cut_off,
        trains=tuple(map(train_status, state.upcoming)),
    )
    departures = [train.production for train in state.upcoming if train.production > now]
    times = [state.changes_at, *departures[:1], *([meeting.at] if meeting else [])]
    return status, min(times), message


def _freezes_and_windows(
    calendar: ReleaseCalendar, now: datetime
) -> tuple[dict[str, tuple[Period, ...]], datetime | None]:
    """The next freezes and change windows, and when the first of them begins or ends. Raises InvalidTime."""
    occurrences = [(f.metadata.name, freeze_occurrences(f).around(now)) for f in critical_freezes(calendar, now)]
    windows = [(w.name, change_window_around(calendar, w, now)) for w in calendar.spec.change_windows]
    freezes = sorted((_period(name, spans) for name, spans in occurrences if any(spans)), key=lambda p: p.start)[:6]
    opens = tuple(_period(name, spans) for name, spans in windows if any(spans))
    times = [t for p in (*freezes, *opens) for t in (p.start, p.end) if t > now]
    return {"freezes": tuple(freezes), "windows": opens}, min(times, default=None)


def _period(name: str, spans: NearestSpans) -> Period:
    span = spans.current or spans.next
    if span is None:
        msg = f"{name} never occurs"
        raise ValueError(msg)
    return Period(name=name, start=span.start, end=span.end)


async def reconcile_standard_change(deps: Deps, standard: StandardChange) -> datetime | None:
    """Count the approvals and uses of a StandardChange, and write its status. Returns when it expires.

    While an edit waits, condition Ready is about the version in force, which changes can still use, and condition
    Approved is about the edit. Raises PortError.
    """
    now, generation = deps.clock.now(), standard.metadata.generation
    written, uses = as_written(standard), uses_of(deps, standard)
    environments = _environments_of(deps, standard)
    # An edit also concerns the environments that it adds.
    concerned = [*environments, *(_environments_of(deps, written) if has_edit(standard) else ())]
    rule, rule_for_edit = _combined_rule(environments), _combined_rule(concerned)
    needs = rule_for_edit.catalog if rule_for_edit else ()
    ballot = new_pattern_approvals(written, needs)
    everywhere = new_pattern_approvals(written, needs, *(stack for stack, each in concerned if separates_catalog(each)))
    versions = await decide_version(deps, standard, ballot, everywhere)
    count = count_in_force = versions.count
    if versions.edit_waits:
        approved = pattern_approvals(standard, rule.catalog if rule else ())
        count_in_force = approved.count(await ask_about(deps, approved, fresh=False))
    suspend_after = (rule.suspend_after_failures if rule else None) or DEFAULT_SUSPEND_AFTER
    verdict = check_standard_change(standard, count_in_force, suspend_after, uses, now)
    reason, message = reasons.APPROVED if verdict.open else verdict.reason, verdict.message
    # Without a rule, no approval is missing, but that must not make the pattern look ready.
    if rule is None:
        reason = reasons.NO_APPROVAL_RULE
        message = "none of the environments it names has changeControl.standard, so it has no effect"
    ready, approval = verdict.open and rule is not None, (reason, message)
    if versions.edit_waits and versions.in_force is not None:
        edit = check_standard_change(written, count, suspend_after, uses, now)
        stays = f"; until then, version {versions.in_force.generation} stays in force" if ready else ""
        approval = edit.reason, edit.message + stays
    conditions = [
        condition(reasons.APPROVED, count.complete or None, *approval, generation=generation, now=now),
        condition(reasons.READY, ready, reason, message, generation=generation, now=now),
    ]
    status = with_uses(standard, uses).with_fields(
        observed_generation=generation,
        conditions=merge(standard.status.conditions, conditions),
        plan_digest=ballot.plan_digest,
        observed=first_seen(
            standard.status.approvals, standard.status.observed, now, unwatched_since(deps.leadership, now)
        ),
        approvals_summary=count.summary or None,
        missing_approvals=count.missing_counts(),
        uncounted_approvals=count.uncounted,
        how_to_approve=how_to_approve(standard, needs[0].role, ballot.plan_digest)
        if needs and not count.complete and not count.rejected_by
        else None,
        approved_spec=versions.approved_spec,
        in_force=versions.in_force,
    )
    before = find(standard.status.conditions, reasons.READY)
    await write_status(deps, standard, status, guarded=True)
    # An event only marks that the pattern has become usable, or has ceased to be.
    if before is not None and before.status != ("True" if ready else "False"):
        deps.events.emit(standard, Severity.NORMAL if ready else Severity.WARNING, reason, message)
    return verdict.retry_at


def _environments_of(deps: Deps, standard: StandardChange) -> list[tuple[str, EffectiveEnvironment]]:
    """The environments in its pattern, each with its stack."""
    root = standard.metadata.namespace == deps.options.root_namespace
    return [
        (e.metadata.namespace, effective_environment(deps, e))
        for e in deps.store.list(Environment, None if root else standard.metadata.namespace)
        if e.metadata.name in standard.spec.pattern.environments and e.metadata.namespace != deps.options.root_namespace
    ]


def _combined_rule(environments: Sequence[tuple[str, EffectiveEnvironment]]) -> StandardControl | None:
    """The combined rules of the environments; None if none of them accepts standard changes."""
    controls = (effective.spec.change_control for _, effective in environments)
    return merge_standard_rules([control.standard for control in controls if control and control.standard])


async def reconcile_delegation(deps: Deps, delegation: Delegation) -> datetime | None:
    """Reconcile once; returns when its phase next changes. Raises PortError."""
    now, generation, spec = deps.clock.now(), delegation.metadata.generation, delegation.spec
    creator = delegation.metadata.creator
    phase = _delegation_phase(delegation, now)
    reason: str
    if not is_certainly(creator or "", spec.from_, deps.options.persons):
        ready, reason = False, reasons.CREATOR_UNKNOWN
        message = f"spec.from is {spec.from_}, but it was created by {creator or 'an unknown user'}: it has no effect"
    else:
        ready, reason = phase is DelegationPhase.ACTIVE, phase.value
        message = f"{spec.to} decides for {spec.from_} as {', '.join(spec.roles)}: {spec.reason}"
    status = delegation.status.with_fields(
        observed_generation=generation,
        conditions=merge(
            delegation.status.conditions,
            [condition(reasons.READY, ready, reason, message, generation=generation, now=now)],
        ),
        phase=phase,
    )
    await write_status(deps, delegation, status)
    if phase is DelegationPhase.REVOKED:
        return None
    return next((time for time in (spec.start, spec.end) if time > now), None)


def _delegation_phase(delegation: Delegation, now: datetime) -> DelegationPhase:
    spec = delegation.spec
    if spec.revoke is not None:
        return DelegationPhase.REVOKED
    if now < spec.start:
        return DelegationPhase.UPCOMING
    return DelegationPhase.ACTIVE if now < spec.end else DelegationPhase.ENDED
