"""Gate Freeze: no freeze covers the target, and none begins before the deployment is expected to end.

A freeze is a period without deployments: a FreezeWindow, or a critical date of the release calendar. It may exempt some
types of change, and a change request may ask to "override" it, which takes further approvals. Most of this file words
the way past it: wait, "lift" (end) the freeze, or override it. A freeze with a misspelled name in it applies more
widely, through "stand-ins", until that is corrected.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import RoleCount
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.in_force import as_approved, as_written
from lockflight.api.models import Rule
from lockflight.api.next_steps import PLATFORM_TEAM, REQUESTER, NextStep, StepAction
from lockflight.api.obstacles import BlockingFreeze
from lockflight.api.reasons import Reason
from lockflight.policy.calendar.boarding import calendar_key
from lockflight.policy.calendar.freeze_overrides import (
    blocking_freeze,
    change_is_exempt,
    exempts_test_of_emergency,
    freeze_override,
    freeze_permits,
    freezes_for_promotion,
    freezes_to_override,
    override_approvals,
    promotion_target,
    target_in,
    unplaced_freezes,
)
from lockflight.policy.calendar.freezes import FreezeTime, InvalidFreeze, freeze_key, freezes_for_target
from lockflight.policy.calendar.on_train import lift_command
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.calendar.windows import FOREVER, critical_days
from lockflight.policy.changes.obstacles import describe_freeze, describe_people, ways_to_lift
from lockflight.policy.common.gate_steps import wait_until
from lockflight.policy.common.kubectl import reject_command
from lockflight.policy.common.steps import patch_spec, step
from lockflight.policy.common.verdicts import Verdict, passed, waiting
from lockflight.policy.gates.assumed_change import with_approvals
from lockflight.policy.gates.cadence import calendar_step
from lockflight.policy.gates.gate import UNLESS_BACK_OUT, Gate, Opening
from lockflight.policy.gates.unplaced import correction, describe_beside_step, describe_unplaced, lift_step
from lockflight.policy.promotions.expected_duration import expected_duration
from lockflight.policy.promotions.gate_input import Assumption, GateInput, PartialInput, with_objects
from lockflight.policy.releases.routes.status import train_gone_by
from lockflight.policy.rules.edits import has_open_edit, has_stopping_edit, rejection_of

FREEZE_INVALID = Reason("FreezeInvalid", "Freeze is invalid")


@dataclass(frozen=True, slots=True)
class _UpcomingFreezes:
    """The coming freezes that apply to this promotion, soonest first, checked only as they are read."""

    occurrences: Sequence[FreezeTime]
    applies: Callable[[FreezeWindow], bool]

    def __iter__(self) -> Iterator[FreezeTime]:
        return (occurrence for occurrence in self.occurrences if self.applies(occurrence.freeze))


def evaluate(inputs: GateInput, now: datetime) -> Verdict:
    """See docs/gates/freeze.md."""
    target = target_in(inputs.effective, inputs.release)
    try:
        freezes = freezes_for_promotion(inputs, target, now)
    except InvalidTime as error:
        calendars = [each for each in (inputs.objects.calendar, *inputs.objects.tier_calendars) if each is not None]
        names = " or ".join(map(calendar_key, calendars))
        message = f"critical dates of the calendar {names}: {error}; until this is corrected, they apply"
        steps = (calendar_step(each, "correct the critical dates of") for each in calendars)
        return waiting(FREEZE_INVALID, message, *steps)
    active = [occurrence for occurrence in freezes.active if not freeze_permits(inputs, occurrence.freeze, now)]
    invalid = [b for b in freezes.invalid if not freeze_permits(inputs, b.freeze, now)]
    expected = expected_duration(inputs)
    upcoming = _UpcomingFreezes(freezes.upcoming, lambda freeze: not freeze_permits(inputs, freeze, now))
    if active or invalid:
        verdict = _frozen(inputs, active, invalid, upcoming, expected.duration, now)
        closing = [*(each.freeze for each in active), *(each.freeze for each in invalid)]
        return _unless_approved(inputs, _with_mistakes(inputs, verdict, closing), closing)
    first = next(iter(upcoming), None)
    too_soon = first if first is not None and first.span.start < now + expected.duration else None
    if too_soon is not None:
        later_freezes, opens = _reopening([too_soon], upcoming, expected.duration)
        verdict = waiting(
            reasons.FREEZE_STARTS_TOO_SOON,
            f"{too_soon} begins {too_soon.local_time(too_soon.span.start)}, before a deployment that starts now is "
            f"expected to end: {expected.explanation}",
            retry_at=opens,
            freezes=(freeze_key(too_soon.freeze),),
        )
        return _with_mistakes(inputs, _with_steps(inputs, verdict, [too_soon, *later_freezes], now), [too_soon.freeze])
    exempt_from = [str(occurrence) for occurrence in freezes.active]
    message = f"exempt from {'; '.join(exempt_from)}" if exempt_from else "no freeze"
    return passed(message, retry_at=first.span.start - expected.duration if first is not None else None)


def _unless_approved(s: GateInput, verdict: Verdict, closing: Sequence[FreezeWindow]) -> Verdict:
    """Point to the emergency whose approval lets this test pass the freezes, so that nobody is asked to lift them."""
    emergency = next((each for each in s.objects.route_changes if each.is_emergency), None)
    if emergency is None or not all(exempts_test_of_emergency(s.assuming(Assumption.ROUTE), each) for each in closing):
        return verdict
    message = f"{verdict.message}; it passes once emergency {emergency.metadata.name} is approved"
    return replace(verdict, message=message).behind(emergency)


def _with_mistakes(s: GateInput, verdict: Verdict, closing: Sequence[FreezeWindow]) -> Verdict:
    """Add the misspelled names that make freezes apply here. If they are the only cause, the step corrects them."""
    wrong = [each for each in unplaced_freezes(s) if each.mistakes and any(f in closing for f in each.stand_ins)]
    if not wrong:
        return verdict
    is_only_cause = all(any(freeze in each.stand_ins for each in wrong) for freeze in closing)
    describe = describe_beside_step if is_only_cause else describe_unplaced
    texts = (f"as for freeze {each.stop.metadata.name}, {describe(each)}" for each in wrong)
    verdict = replace(verdict, message="; ".join((verdict.message, *texts)))
    if not is_only_cause:
        return verdict
    verdict = replace(verdict, reason=reasons.FREEZE_UNPLACED, is_behind_blockers=False)
    return verdict.because_of(*(each.stop for each in wrong)).opened_by(*map(correction, wrong))


def _frozen(
    inputs: GateInput,
    active: Sequence[FreezeTime],
    invalid: Sequence[InvalidFreeze],
    upcoming: Iterable[FreezeTime],
    expected: timedelta,
    now: datetime,
) -> Verdict:
    """Name all freezes that apply, and those that follow without a gap in which the deployment would fit."""
    freezes: list[FreezeTime | InvalidFreeze] = [*active, *invalid]
    overrides = {id(each): freeze_override(inputs, each.freeze, now) for each in freezes}

    def describe(each: FreezeTime | InvalidFreeze) -> str:
        text = f"{each} until {each.local_time(each.span.end)}" if isinstance(each, FreezeTime) else str(each)
        override = overrides[id(each)]
        return f"{text}; {override.reason}" if override is not None else text

    later_freezes, opens = _reopening(active, upcoming, expected)
    parts = [
        *map(describe, active),
        *(f"then {occurrence} until {occurrence.local_time(occurrence.span.end)}" for occurrence in later_freezes),
        *map(describe, invalid),
    ]
    if active and all(active[0].freeze.metadata.uid != each.metadata.uid for each in inputs.objects.freezes):
        parts.append(f"a critical date cannot be lifted, see lockflight -n {inputs.stack} calendar")
    verdict = waiting(
        reasons.FREEZE_ACTIVE if active else FREEZE_INVALID,
        "; ".join(parts),
        retry_at=None if invalid else opens,
        freezes=list(dict.fromkeys(freeze_key(each.freeze) for each in [*freezes, *later_freezes])),
    )
    return _with_steps(inputs, verdict, [*freezes, *later_freezes], now)


def _reopening(
    active: Sequence[FreezeTime], upcoming: Iterable[FreezeTime], expected: timedelta
) -> tuple[list[FreezeTime], datetime | None]:
    """Return the freezes that follow without a sufficient gap, and when the last one ends; None: it has no end."""
    end, later_freezes = max((occurrence.span.end for occurrence in active), default=FOREVER), []
    for occurrence in upcoming:
        if end == FOREVER or occurrence.span.start >= end + expected:
            break
        if occurrence.span.end > end:
            later_freezes.append(occurrence)
            end = occurrence.span.end
    return later_freezes, None if end == FOREVER else end


def _with_steps(
    inputs: GateInput, verdict: Verdict, closing: Sequence[FreezeTime | InvalidFreeze], now: datetime
) -> Verdict:
    """Return the verdict with the way past the freezes: wait for their end, or lift those that have none.

    An emergency should not wait for the end of a freeze that it can override. For other changes, an override voids the
    approvals, so it is only mentioned where waiting is no answer. If a pending approval of a freeze or of the change
    would open the gate, that object becomes the verdict's blocker, so that its steps are shown.
    """
    change, request = inputs.change, inputs.request
    rows = [
        (each, blocking_freeze(inputs, each.freeze, each.span if isinstance(each, FreezeTime) else None, now))
        for each in closing
    ]
    if verdict.retry_at is not None:
        steps = [wait_until(request, f"the end of the freeze in {request.environment}", verdict.retry_at)]
    else:
        steps = [_lifting(each, row.lift, verdict.message) for each, row in rows if row.end is None]
    uids = {each.freeze.metadata.uid for each in closing}
    # The other freezes are critical dates of the calendar, which cannot be lifted.
    declared = [each for each in inputs.objects.freezes if each.metadata.uid in uids]
    train = train_gone_by(inputs.release, verdict.retry_at) if verdict.retry_at else None
    costs_train = train is not None and now < train.production_until
    # Waiting would cost the release its train, so people learn how to ask for a lift, if all can be lifted.
    if costs_train and len(declared) == len(uids):
        lifting = " and ".join(map(lift_command, declared))
        steps = [each.with_fields(why=f"{verdict.message}; to ask for lifting it, run {lifting}") for each in steps]
    is_exempt = change is not None and all(change_is_exempt(change, inputs.effective, each.freeze) for each in closing)
    if change is not None and not is_exempt:
        # One freeze that cannot be overridden makes it useless to override the others.
        firm = next((row for _, row in rows if not row.override), None)
        is_done = any(use.finished and use.environment == request.environment for use in change.status.used_by)
        if firm is None and inputs.effective.spec.change_control is not None and not is_done:
            override = _override_step(change, [row for _, row in rows if not row.override_requested])
            if change.is_emergency:
                steps = [override]
            # A change that has been used cannot be edited anymore.
            elif not change.status.used_by and (verdict.retry_at is None or costs_train):
                instead = f"to let only this change pass, with new approvals, run {override.command}"
                steps = [each.with_fields(why=f"{each.why or verdict.message}; {instead}") for each in steps]
        elif firm is not None and verdict.retry_at is not None and change.is_emergency:
            why = f"{verdict.message}. It cannot be overridden. {next(ways_to_lift(change, firm))}"
            steps = [each.with_fields(why=why) for each in steps]
    verdict = verdict.opened_by(*steps)
    if lifts := [each for each in declared if _ends_if_approved(inputs, each, now)]:
        return verdict.behind(*lifts)
    # The change will be exempt once it is approved, so its approvals are what opens the gate.
    if change is not None and is_exempt:
        return verdict.behind(change)
    return _unless_rejected(verdict, _stopping_edits(inputs, [each.freeze for each in closing], now))


def _stopping_edits(inputs: GateInput, closing: Sequence[FreezeWindow], now: datetime) -> list[Rule]:
    """Return the rules whose waiting edits close the gate: a wider freeze and a new critical date hold at once."""
    uids, calendar = {each.metadata.uid for each in closing}, inputs.objects.calendar
    edited = (each for each in inputs.objects.freezes if each.metadata.uid in uids and has_stopping_edit(each))
    rules: list[Rule] = [e for e in edited if _holds(inputs, e, now) and not _holds(inputs, as_approved(e), now)]
    if calendar is not None and has_stopping_edit(calendar):
        days = critical_days(calendar, range(now.year - 1, now.year + 2))
        rules += [calendar] if any(each.is_edit and each.freeze in closing for each in days) else []
    return rules


def _unless_rejected(verdict: Verdict, edited: Sequence[Rule]) -> Verdict:
    """Say how to reject the edits. No step asks for their approval, which would leave the gate closed."""
    if not edited:
        return verdict
    way = f"; to undo what a waiting edit has added, reject it with {' and '.join(map(reject_command, edited))}"
    steps = (each.with_fields(why=each.why and each.why + way) for each in verdict.steps)
    return replace(verdict, message=verdict.message + way).opened_by(*steps).because_of(*edited)


def _once_due(inputs: GateInput, _now: datetime, due: datetime) -> Verdict | None:
    """Return the closed verdict at the time ``due``, so that people learn early of a freeze that has not begun."""
    return None if (verdict := evaluate(inputs, due)).open else verdict


def _ends_if_approved(s: PartialInput, freeze: FreezeWindow, now: datetime) -> bool:
    """Whether an edit waits that lifts the freeze, or with which it would not apply here now."""
    written = as_written(freeze)
    if written.spec.lift is not None:
        return rejection_of(freeze) is None
    return has_open_edit(freeze) and _holds(s, freeze, now) and not _holds(s, written, now)


def _holds(s: PartialInput, freeze: FreezeWindow, now: datetime) -> bool:
    """Whether this version of a freeze keeps the promotion from starting now."""
    found = freezes_for_target((freeze,), target, now) if (target := promotion_target(s)) else None
    return found is not None and bool(found.active or found.invalid) and not freeze_permits(s, freeze, now)


def _lifting(found: FreezeTime | InvalidFreeze, needs: Sequence[RoleCount], why: str) -> NextStep:
    """Return the step to lift a freeze. It goes to approvers or the platform team, since its author may not."""
    if needs:
        why += f"; lifting it needs the approval of {describe_people(needs)}, besides the approver or governor who asks"
    if isinstance(found, InvalidFreeze):
        lift = lift_step(found.freeze, PLATFORM_TEAM, "correct the freeze, or lift it")
        return lift.with_fields(action=StepAction.REPAIR, why=why)
    who = needs[0].role if needs else PLATFORM_TEAM
    return lift_step(found.freeze, who, f"lift freeze {found.freeze.metadata.name}, because it has no end").with_fields(
        why=why
    )


def _override_step(change: ChangeRequest, freezes: Sequence[BlockingFreeze]) -> NextStep:
    meta, asked = change.metadata, change.spec.freeze_override
    names = list(dict.fromkeys((*(asked.windows if asked else ()), *(each.name for each in freezes))))
    listed = " --freeze ".join(names)
    needs = (f"{describe_freeze(change, each)}; {describe_people(each.override)} can override it" for each in freezes)
    return step(
        StepAction.EDIT_CHANGE,
        REQUESTER,
        f"ask in change {meta.name} to override the freeze",
        change,
        why=f"{'; '.join(needs)}; approvals from before this edit do not count",
        command=f"lockflight -n {meta.namespace} change override {meta.name} --freeze {listed} --reason WHY",
        kubectl=patch_spec(change, {"freezeOverride": {"windows": names, "justification": "WHY"}}),
    )


def _assume_done(s: PartialInput, _verdict: Verdict, _at: datetime, now: datetime) -> PartialInput | None:
    """For forecasts: pending overrides, lifts, and edits are approved, and endless or invalid freezes lifted."""
    target = promotion_target(s)
    if target is None:
        return None
    try:
        freezes = freezes_for_promotion(s, target, now)
    except InvalidTime:
        return None
    open_ended = [occurrence.freeze for occurrence in freezes.active if occurrence.span.end == FOREVER]
    lifted = {freeze.metadata.uid for freeze in (*open_ended, *(each.freeze for each in freezes.invalid))}
    edited = {each.metadata.uid: as_written(each) for each in s.objects.freezes if _ends_if_approved(s, each, now)}
    lifted |= {uid for uid, each in edited.items() if each.spec.lift is not None}
    kept = tuple(edited.get(each.metadata.uid, each) for each in s.objects.freezes if each.metadata.uid not in lifted)
    if edited or len(kept) < len(s.objects.freezes) or (change := s.change) is None:
        return with_objects(s, freezes=kept)
    asked = freezes_to_override(change, [each.freeze for each in freezes.active])
    return with_approvals(s, change, {need.role for each in asked for need in override_approvals(change, each)})


GATE: Final = Gate(
    reasons.FREEZE,
    evaluate,
    kinds=UNLESS_BACK_OUT,
    guards_activities=True,
    guards_authorized=True,
    guards_drift_reverts=True,
    puts_on_hold=True,
    is_told_ahead=True,
    opens_by=Opening.TIME,
    delay="freeze",
    misses_train="Frozen until {time}",
    ends_early_if="the freeze is lifted",
    once_due=_once_due,
    assume_done=_assume_done,
)
