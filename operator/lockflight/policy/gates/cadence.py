"""Gate Cadence: it is time for the release's train, and its change was created early enough.

A "train" is a release date of the calendar: releases created before its cut-off may enter UAT, and then production, at
set times. The "lead time" is how long a change request must exist before it starts, so that the CAB can look at it. A
release's "route" says whether it is exempt from either, as a confirmed hotfix may be. Its "place" says which train it
is on, and a "candidate" is the release that has an application's place on a train.
"""

from dataclasses import replace
from datetime import datetime
from operator import attrgetter
from typing import Final

from lockflight.api import reasons
from lockflight.api.change_records import Bypass
from lockflight.api.common import Tier
from lockflight.api.in_force import as_written
from lockflight.api.next_steps import DELIVERY_TEAM, PLATFORM_TEAM, NextStep, StepAction
from lockflight.api.reasons import Reason
from lockflight.api.releasecalendar import MovedTrain, ReleaseCalendar
from lockflight.policy.calendar.boarding import UnknownTrain, calendar_key, kept_train, with_current_times
from lockflight.policy.calendar.meetings import end_of_lead_time
from lockflight.policy.calendar.on_train import Place, describe_stop, lift_command
from lockflight.policy.calendar.times import InvalidTime, local_and_utc
from lockflight.policy.calendar.trains import Trains, describe_unknown_moves, trains
from lockflight.policy.changes.activities import is_activity
from lockflight.policy.common.commands import edit_environment_command, emergency_rollback_command
from lockflight.policy.common.gate_steps import new_version, platform_repairs, wait_until
from lockflight.policy.common.kubectl import edit_command, reject_command
from lockflight.policy.common.steps import patch_spec, step
from lockflight.policy.common.verdicts import Verdict, not_applicable, passed, waiting
from lockflight.policy.gates.gate import UNLESS_BACK_OUT, Bearing, Gate, Opening, Skip
from lockflight.policy.promotions.gate_input import GateInput
from lockflight.policy.releases.base_release import is_live
from lockflight.policy.releases.routes.advice import (
    how_to_go_as_standard,
    how_to_raise,
    how_to_replace,
    unless_route_is_granted,
)
from lockflight.policy.releases.routes.replacement import place_in, replaced_by
from lockflight.policy.releases.routes.route import Route, route_of
from lockflight.policy.rules.approval_steps import rule_steps
from lockflight.policy.rules.edits import has_open_edit, has_stopping_edit
from lockflight.policy.rules.tightening import emergency_terms

CALENDAR_MISSING = Reason("CalendarMissing", "Calendar not found")

_TIERS_WITH_TRAINS: Final = (Tier.UAT, Tier.PRODUCTION)


def evaluate(inputs: GateInput, now: datetime) -> Verdict:
    """See docs/gates/cadence.md."""
    ref, calendar = inputs.effective.spec.calendar_ref, inputs.objects.calendar
    if ref is None:
        return not_applicable("this environment has no release calendar")
    if calendar is None:
        namespaces = (
            "the operator's namespace"
            if inputs.effective.calendar_in_root
            else "this stack or the operator's namespace"
        )
        edit = edit_environment_command(inputs.stack, inputs.effective.name)
        return waiting(
            CALENDAR_MISSING,
            f"spec.calendarRef: ReleaseCalendar {ref.name} does not exist in {namespaces}: create it",
            platform_repairs(inputs.request, "create the calendar, or correct calendarRef", edit),
        )
    try:
        schedule, route = trains(calendar), route_of(inputs, now)
        return unless_route_is_granted(_evaluate(inputs, calendar, schedule, route, now), inputs, route)
    except InvalidTime as error:
        message = f"calendar {calendar_key(calendar)}: {error}"
        return waiting(reasons.CALENDAR_INVALID, message, calendar_step(calendar, "correct"))
    except UnknownTrain as error:
        another = new_version(
            inputs.request, inputs.release.spec.application, "name a train that exists", "--train NAME"
        )
        return waiting(reasons.TRAIN_UNKNOWN, f"release {inputs.release.metadata.name} {error}", another)


def _evaluate(inputs: GateInput, calendar: ReleaseCalendar, schedule: Trains, route: Route, now: datetime) -> Verdict:
    """Judge the gate's two conditions: the lead time of the change, and the time of the release's train.

    The lead time also applies to what takes no train, so each exemption from trains still returns ``too_early``. If
    both conditions fail, one verdict names both, and lasts until the later of their times.
    """
    # A hotfix that still needs its lead time is exempted from the train further down.
    if route.is_confirmed_hotfix and not route.needs_lead_time:
        message = f"calendar {calendar_key(calendar)} exempts hotfixes from trains: {route.authority}"
        return passed(message, retry_at=route.until)
    too_early = _lead_time(inputs, calendar, schedule, now) if route.needs_lead_time else None
    if is_activity(inputs):
        return too_early or not_applicable("trains do not apply to activities")
    if inputs.removal:
        return too_early or not_applicable("trains do not apply to removals")
    if inputs.adopts:
        return too_early or not_applicable("trains do not apply to adoptions")
    if inputs.effective.spec.tier not in _TIERS_WITH_TRAINS:
        return too_early or not_applicable("trains apply only to tiers UAT and Production")
    if not schedule:
        return too_early or not_applicable(f"calendar {calendar_key(calendar)} has no release trains")
    if not route.needs_train:
        return too_early or not_applicable(f"{inputs.release.metadata.name} {route}")
    # An emergency or a rollback is no candidate: it is neither replaced nor dropped, and waits for no decision.
    is_candidate = not route.is_emergency and not inputs.rollback
    is_production = inputs.effective.spec.tier is Tier.PRODUCTION
    # A replaced candidate never takes its train, so its times are of no interest.
    if is_candidate and (replaced := _replaced(inputs)) is not None:
        return replaced
    place = place_in(inputs, inputs.release, calendar, route.replaces, now)
    # What was dropped may still be tested.
    dropped = _dropped(inputs, place) if is_candidate and is_production else None
    # While people have yet to settle when the train leaves, nobody can tell whether the lead time matters.
    if is_candidate and dropped is None and (unsettled := unsettled_time(place, is_production=is_production)):
        return unsettled
    train = dropped or _train(inputs, route, place, schedule, now)
    if too_early is None or train.open:
        return too_early or train
    opens = max(each.retry_at for each in (train, too_early) if each.retry_at is not None)
    # The gate is not evaluated again when the train opens, so its reason has to stay true until the lead time ends.
    cause = too_early if train.reason == reasons.TRAIN_NOT_DUE and opens != train.retry_at else train
    both = replace(cause, message=f"{train.message}; {too_early.message}", retry_at=opens)
    return both.opened_by(*(each.with_fields(at=opens) for each in cause.steps))


def _replaced(inputs: GateInput) -> Verdict | None:
    """Return a verdict if another release has taken this one's place on its train."""
    successor = replaced_by(inputs, inputs.release)
    if successor is None or successor.status.route is None:
        return None
    # The message is stored in the superseded promotion, so it must stay true if the successor loses its place.
    advice = "the overview of the train shows which release has that place now"
    name, request = successor.metadata.name, inputs.request
    what, command = f"go on with {name}, which has taken its place", f"lockflight -n {request.stack} why {name}"
    go_on = step(StepAction.END, DELIVERY_TEAM, what, request.subject, command=command)
    return waiting(reasons.CANDIDATE_REPLACED, f"{name} {successor.status.route.message}; {advice}", go_on)


def _dropped(inputs: GateInput, place: Place) -> Verdict | None:
    """Return a verdict if its service was taken off its train."""
    if (drop := place.drop_from(place.train)) is None:
        return None
    message = f"{describe_stop(drop)}; it takes the next train, unless you run {lift_command(drop)}"
    request, until = inputs.request, place.train.production_until
    wait = wait_until(request, f"the next train of {request.release}, which was dropped from its own", until)
    return waiting(reasons.DROPPED_FROM_TRAIN, message, wait, retry_at=until).because_of(drop)


def _train(inputs: GateInput, route: Route, place: Place, schedule: Trains, now: datetime) -> Verdict:
    assigned = place.assignment
    row, production = assigned.row, inputs.effective.spec.tier is Tier.PRODUCTION
    opens = row.production if production else row.candidate
    assignment = f"{inputs.release.metadata.name} is on train {place.train_name}"
    is_repeated = inputs.rollback or is_live(inputs.release, inputs.objects.production_environments)
    if route.replaces is not None:
        assignment = f"{inputs.release.metadata.name} {route}"
    elif row.missed and is_repeated:
        what = "the rollback to" if inputs.rollback else "another deployment of"
        assignment = f"{what} {inputs.release.metadata.name} takes train {row.name}"
    elif row.missed:
        assignment = f"{inputs.release.metadata.name} missed train {row.missed[-1]} and takes the next one, {row.name}"
    elif assigned.late_for is not None:
        missed_train = assigned.late_for
        assignment += (
            f", because it was created after the cut-off of {missed_train.name} "
            f"({local_and_utc(missed_train.cut_off, schedule.zone)})"
        )
    if assigned.ignored:
        assignment += f" (spec.train {assigned.ignored} is an earlier train and is ignored)"
    until = local_and_utc(row.production_until, schedule.zone)
    if now >= opens:
        return passed(f"{assignment}, until {until}", retry_at=row.production_until)
    times = f"{local_and_utc(opens, schedule.zone)} until {until}"
    message = f"{assignment}: it may enter tier {inputs.effective.spec.tier} from {times}{route.note}"
    shortcut = how_to_raise(inputs, now)
    if shortcut is None and assigned.late_for is not None and not inputs.rollback:
        shortcut = how_to_replace(inputs, now)
    shortcut = shortcut or how_to_go_as_standard(inputs)
    message += f"; {shortcut}" if shortcut else ""
    has_missed, request = row.missed and not is_repeated, inputs.request
    wait = wait_until(request, f"the train of {request.release} to {request.environment}", opens)
    return waiting(reasons.TRAIN_MISSED if has_missed else reasons.TRAIN_NOT_DUE, message, wait, retry_at=opens)


def _lead_time(inputs: GateInput, calendar: ReleaseCalendar, schedule: Trains, now: datetime) -> Verdict | None:
    """Return a verdict if the change was created too recently."""
    change = inputs.change
    if inputs.effective.spec.change_control is None or change is None or calendar.spec.cab is None:
        return None
    created, earliest = change.metadata.creation_timestamp, end_of_lead_time(calendar, change)
    if created is None or earliest is None or now >= earliest:
        return None
    lead_time = calendar.spec.cab.min_lead_time[change.spec.type]
    planned, name = change.spec.schedule, change.metadata.name
    message = (
        f"change {name} was created {local_and_utc(created, schedule.zone)}; {change.spec.type} changes need a lead "
        f"time of {lead_time}, so it can start {local_and_utc(earliest, schedule.zone)} at the earliest"
    )
    request = inputs.request
    wait = wait_until(request, f"the lead time of change {name}", earliest)
    if planned is not None and planned.end <= earliest:
        message += f": its schedule ends before that, so move spec.schedule of {name}"
        return waiting(reasons.LEAD_TIME_NOT_MET, message, wait, retry_at=earliest).behind(change)
    if inputs.rollback and emergency_terms(inputs.effective.spec.change_control) is not None:
        stack, promotion = request.stack, request.promotion
        aborts = f"lockflight -n {stack} abort {promotion.metadata.name}, then " if promotion else ""
        urgent = emergency_rollback_command(
            stack, inputs.release.spec.application, request.release, request.environment
        )
        message += f"; in an incident, run {aborts}{urgent}"
    return waiting(reasons.LEAD_TIME_NOT_MET, message, wait, retry_at=earliest)


GATE: Final = Gate(
    reasons.CADENCE,
    evaluate,
    kinds=UNLESS_BACK_OUT,
    guards_activities=True,
    guards_authorized=True,
    skip=Skip(
        owed_as=Bypass.CADENCE,
        reasons=frozenset({reasons.LEAD_TIME_NOT_MET, reasons.TRAIN_MISSED, reasons.TRAIN_NOT_DUE}),
    ),
    opens_by=Opening.TIME,
    delay="train",
    opens_on_route=lambda _status, _route: True,
    bearings={
        reasons.POSTPONEMENT_PENDING: Bearing.UNSETTLES_ITS_TRAIN,
        reasons.MOVED_TRAIN_UNKNOWN: Bearing.UNSETTLES_ITS_TRAIN,
        reasons.DROPPED_FROM_TRAIN: Bearing.HAS_LEFT_ITS_TRAIN,
    },
)


# The part of gate Cadence that keeps a train back while it is not settled when the train leaves.
#
# A postponement is a "no", so it counts before it is approved. That gives nobody a new power, because whoever may move
# a train may also hold it.


def unsettled_time(place: Place, *, is_production: bool) -> Verdict | None:
    """Return a verdict if a move names no train, or an edit would delay the train. Raises InvalidTime."""
    calendar, now = place.calendar, place.now
    edited = as_written(calendar) if has_stopping_edit(calendar) else None
    unknown, row = trains(calendar).unknown_moves(now), place.train
    try:
        if edited is not None and (unknown_in_edit := trains(edited).unknown_moves(now)):
            return _unknown_move(place, edited, unknown_in_edit)
        if edited is not None and trains(edited) and not unknown:
            return _postponement(place, edited, is_production=is_production)
    except InvalidTime as error:
        message = (
            f"train {row.name} is held, because the edit of calendar {calendar_key(calendar)} leaves it no valid "
            f"times: {error}; correct the edit, or undo it"
        )
        return _closed(
            reasons.POSTPONEMENT_PENDING, message, calendar, calendar_step(calendar, "correct or undo the edit of")
        )
    return _unknown_move(place, calendar, unknown, is_corrected=edited is not None) if unknown else None


def _unknown_move(
    place: Place, version: ReleaseCalendar, unknown: dict[MovedTrain, datetime], *, is_corrected: bool = False
) -> Verdict:
    """Hold the train, because a move in ``version`` of the calendar names an unknown train, and may mean any."""
    calendar, (first, *_) = place.calendar, unknown
    message = (
        f"calendar {calendar_key(calendar)}: {describe_unknown_moves(unknown)}; {place.release.metadata.name} is on "
        f"train {place.train_name}"
    )
    if is_corrected:
        message += "; an edit corrects that, and waits for approval"
        steps = _approval_steps(calendar, "corrects spec.movedTrains")
    else:
        moves = [each.dump() | ({"name": "TRAIN"} if each == first else {}) for each in version.spec.moved_trains]
        stack, what = place.release.metadata.namespace, f"say which train the move of {first.name} is meant for"
        command = f"lockflight -n {stack} train move --train TRAIN --to {first.production} --reason WHY"
        kubectl = patch_spec(calendar, {"movedTrains": moves})
        message += "; correct the name, or remove the entry"
        steps = (step(StepAction.REPAIR, "release manager", what, calendar, command=command, kubectl=kubectl),)
    return _closed(reasons.MOVED_TRAIN_UNKNOWN, message, calendar, *steps, retry_at=min(unknown.values()))


def _postponement(place: Place, edited: ReleaseCalendar, *, is_production: bool) -> Verdict | None:
    """Return a closed verdict if the calendar's unapproved edit would delay the release's train.

    That includes a train whose old time ran out while the edit waited for approval. UAT only waits until its new time,
    from which both versions of the calendar let the release in.
    """
    calendar, row, now, zone = place.calendar, place.train, place.now, trains(place.calendar).zone
    opens, name, later = attrgetter("production" if is_production else "candidate"), place.train_name, None
    until = local_and_utc(row.production_until, zone)
    if is_production and len((earlier := kept_train(edited, row, now)).missed) < len(row.missed):
        otherwise = f"{place.release.metadata.name} takes train {name}, because the old time of {earlier.name} is over"
        name, later = earlier.name, earlier
    elif opens(current := with_current_times(edited, row)) > opens(row):
        when = "at once" if now >= opens(row) else f"from {local_and_utc(opens(row), zone)}"
        otherwise = f"the train may go {when}, and what has not left by {until} takes the next one"
        later = current
    if later is None or (not is_production and now >= later.candidate):
        return None
    tier = "production" if is_production else "UAT"
    message = (
        f"train {name} is held, because an edit of calendar {calendar_key(calendar)} would delay it to "
        f"{local_and_utc(opens(later), zone)} in {tier}, and waits for approval; if the edit is undone, or rejected "
        f"with {reject_command(calendar)}, {otherwise}"
    )
    steps = _approval_steps(calendar, f"delays train {name}")
    if len(later.missed) == len(row.missed):
        retry_at = None if is_production else later.candidate
        return _closed(reasons.POSTPONEMENT_PENDING, message, calendar, *steps, retry_at=retry_at)
    # The deadlines of its next train would be too late for this decision.
    by = later.production if now < later.production else later.production_until
    urgent = (each.with_fields(by=by) for each in steps)
    return _closed(reasons.POSTPONEMENT_PENDING, message, calendar, *urgent, retry_at=later.production_until)


def _approval_steps(calendar: ReleaseCalendar, effect: str) -> tuple[NextStep, ...]:
    """Return the steps to approve the calendar's edit, or to correct it if nobody can approve it."""
    is_invalid = any(each.reason == reasons.EDIT_INVALID for each in calendar.status.conditions)
    if is_invalid or not has_open_edit(calendar):
        return (calendar_step(calendar, "correct or undo the edit of"),)
    what = f"approve or reject the edit of calendar {calendar.metadata.name}, which {effect}"
    return tuple(each.with_fields(what=what) for each in rule_steps(calendar)) or (
        calendar_step(calendar, "look at the edit of"),
    )


def calendar_step(calendar: ReleaseCalendar, verb: str) -> NextStep:
    """Return the step in which the platform team edits the calendar. Its name follows ``verb``."""
    what, edit = f"{verb} calendar {calendar.metadata.name}", edit_command(calendar)
    return step(StepAction.REPAIR, PLATFORM_TEAM, what, calendar, command=edit, kubectl=edit)


def _closed(
    reason: str, message: str, calendar: ReleaseCalendar, *steps: NextStep, retry_at: datetime | None = None
) -> Verdict:
    return waiting(reason, message, *steps, retry_at=retry_at).because_of(calendar)
