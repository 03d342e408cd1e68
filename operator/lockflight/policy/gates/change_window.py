"""Gate ChangeWindow: the change may start at this time, according to its schedule and the calendar's change windows.

A "change" is a ChangeRequest, and its optional schedule has a start and an end. Change windows are recurring periods in
the release calendar, such as Tuesday nights, for certain types of change. The deployment must also fit into the time
that is left.
"""

from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.change_records import Bypass
from lockflight.api.changerequest import ChangeRequest, Schedule
from lockflight.api.common import ChangeType, format_duration
from lockflight.api.next_steps import NextStep
from lockflight.api.reasons import Awaits, Reason
from lockflight.policy.approvals.train_window import train_window_of_target
from lockflight.policy.calendar.times import InvalidTime, local_or_utc
from lockflight.policy.calendar.windows import ChangeWindows, windows_for, zone_name
from lockflight.policy.changes.activities import is_activity
from lockflight.policy.changes.edit_steps import field_step, reschedule_step, until_edited
from lockflight.policy.common.commands import edit_environment_command
from lockflight.policy.common.gate_steps import edit_change, platform_repairs, raise_change, wait_until
from lockflight.policy.common.kubectl import edit_command
from lockflight.policy.common.verdicts import Verdict, denied, not_applicable, passed, waiting
from lockflight.policy.gates.assumed_change import edited
from lockflight.policy.gates.gate import UNLESS_BACK_OUT, Cause, Gate, Opening, Skip
from lockflight.policy.gates.unknown import no_change_yet, unless_for_another_release
from lockflight.policy.promotions.expected_duration import canary_duration
from lockflight.policy.promotions.gate_input import GateInput, PartialInput, with_objects
from lockflight.policy.promotions.pause_between_clusters import time_until_last_cluster

WINDOW_MISSING = Reason("WindowMissing", "Needs a change window", Awaits.PEOPLE)
WINDOW_INVALID = Reason("WindowInvalid", "Change window is invalid")

_LONG_SCHEDULE: Final = timedelta(days=800)


def evaluate(inputs: GateInput, now: datetime) -> Verdict:
    """See docs/gates/changewindow.md."""
    control = inputs.effective.spec.change_control
    if control is None and not _required(inputs):
        return not_applicable("this environment requires neither a change nor a change window")
    change = inputs.change
    if control is not None and change is None:
        return no_change_yet(inputs, "there is no change yet, and it contains the schedule")
    try:
        verdict = _schedule_ended(inputs, change, now) or _evaluate(inputs, change, now)
    except InvalidTime as error:
        message = f"{error}; until this is corrected, the change window stays closed"
        return waiting(WINDOW_INVALID, message, _calendar_step(inputs, "correct the calendar"))
    return unless_for_another_release(verdict, inputs)


def _calendar_step(inputs: GateInput, what: str) -> NextStep:
    request, calendar = inputs.request, inputs.objects.calendar
    if calendar is None:
        what = f"give {request.environment} a release calendar with change windows"
        return platform_repairs(request, what, edit_environment_command(request.stack, request.environment))
    return platform_repairs(request, what, edit_command(calendar))


def _moving_step(change: ChangeRequest, what: str, start: datetime, end: datetime | None = None) -> NextStep:
    """Return the step that gives the change this schedule. Without an ``end``, the requester chooses one."""
    first, last = start.isoformat(timespec="seconds"), end.isoformat(timespec="seconds") if end else "END"
    options = f"--schedule-start {first} --schedule-end {last}"
    return edit_change(change, what, options, {"schedule": {"start": first, "end": last}})


def _required(inputs: GateInput) -> bool:
    entry = inputs.effective.spec.entry
    return entry is not None and bool(entry.require_window)


def _schedule_ended(inputs: GateInput, change: ChangeRequest | None, now: datetime) -> Verdict | None:
    schedule = change.spec.schedule if change else None
    if change is None or schedule is None or now < schedule.end:
        return None
    name, end = change.metadata.name, _local_time(inputs, schedule.end)
    instead = reschedule_step(change)
    if change.status.used_by:
        instead = raise_change(inputs.request, inputs.release.spec.application)
    return denied(reasons.SCHEDULE_ENDED, f"the schedule of change {name} ended {end}: create another change", instead)


def _evaluate(inputs: GateInput, change: ChangeRequest | None, now: datetime) -> Verdict:
    """Check the schedule and the windows.

    Without change control, promotions get the windows for standard changes, because anybody could claim another type.
    """
    has_type = inputs.effective.spec.change_control is not None or is_activity(inputs)
    kind = change.spec.type if change and has_type else ChangeType.STANDARD
    name, schedule = (change.metadata.name, change.spec.schedule) if change else ("", None)
    calendar = inputs.objects.calendar
    windows = windows_for(calendar, kind, now) if calendar is not None else ChangeWindows((), None, None)
    needs_window = _required(inputs) and (kind is ChangeType.STANDARD or schedule is None)
    if needs_window and not windows.names:
        return _scheduled_by_train(inputs, change, now) or _window_missing(inputs, change, kind)
    if schedule is not None and now < schedule.start:
        start, end = _local_time(inputs, schedule.start), _local_time(inputs, schedule.end)
        message = f"change {name} is scheduled from {start} to {end}"
        return _not_started(inputs, name, message, schedule.start)
    closed = _window_closed(inputs, change, windows)
    if closed is not None:
        return closed
    ends: dict[str, datetime] = {}
    if schedule is not None:
        ends[f"the schedule of change {name}"] = schedule.end
    if windows.current is not None:
        ends[f"change window {windows.current.name}"] = windows.current.span.end
    if not ends:
        return not_applicable(f"change {name} has no schedule, and no change window lists type {kind}")
    return _check_time_left(inputs, ends, schedule.end if schedule is not None else None, now)


def _not_started(inputs: GateInput, change: str, message: str, start: datetime) -> Verdict:
    wait = wait_until(inputs.request, f"the schedule of change {change}", start)
    return waiting(reasons.SCHEDULE_NOT_STARTED, message, wait, retry_at=start)


def _scheduled_by_train(inputs: GateInput, change: ChangeRequest | None, now: datetime) -> Verdict | None:
    """Return a verdict if the time of its train is the schedule of the change."""
    train = train_window_of_target(inputs, change, now) if change is not None else None
    if change is None or train is None or not train.keeps_approvals:
        return None
    if now < train.start:
        message = f"the change is scheduled with train {train.name}, from {_local_time(inputs, train.start)}"
        return _not_started(inputs, change.metadata.name, message, train.start)
    return _check_time_left(inputs, {f"the time of train {train.name}": train.end}, None, now)


def _window_missing(inputs: GateInput, change: ChangeRequest | None, kind: ChangeType) -> Verdict:
    environment, calendar = inputs.effective.name, inputs.effective.spec.calendar_ref
    missing = f"calendar {calendar.name} has none" if calendar else f"environment {environment} has no release calendar"
    message = (
        f"{environment} requires a change window for type {kind}, but {missing}: add one to spec.changeWindows of the "
        "calendar"
    )
    if change is None or kind is ChangeType.STANDARD:
        return waiting(WINDOW_MISSING, message, _calendar_step(inputs, f"add a change window for type {kind}"))
    message += ", or give the change a schedule"
    return until_edited(change, WINDOW_MISSING, message, field_step(change, "spec.schedule"))


def _check_time_left(
    inputs: GateInput, ends: Mapping[str, datetime], schedule_end: datetime | None, now: datetime
) -> Verdict:
    """Whether the deployment fits into the periods that are open now. ``ends`` has their ends by name."""
    periods = "; ".join(f"within {period}, until {_local_time(inputs, end)}" for period, end in ends.items())
    takes, further = canary_duration(inputs), time_until_last_cluster(inputs)
    first_end = min(ends.values())
    latest_start = first_end - takes
    if schedule_end is not None and further:
        # A further cluster can wait for another change window, but there is no other schedule.
        latest_start = min(latest_start, schedule_end - further - takes)
        if now + further + takes >= schedule_end:
            problem = (
                f"its clusters take at least {format_duration(further + takes)} with the pauses between them, but the "
                f"schedule ends {_local_time(inputs, schedule_end)}"
            )
            return _too_short(inputs, problem, schedule_end, is_schedule=True)
    if now < latest_start:
        return passed(periods, retry_at=latest_start)
    period = "schedule" if schedule_end == first_end else "change window"
    problem = f"its canary takes {format_duration(takes)}, but the {period} ends {_local_time(inputs, first_end)}"
    return _too_short(inputs, problem, first_end, is_schedule=schedule_end == first_end)


def _too_short(inputs: GateInput, problem: str, end: datetime, *, is_schedule: bool) -> Verdict:
    change = inputs.change
    if is_schedule and change is not None and change.spec.schedule is not None:
        extending = _moving_step(change, "extend the schedule", change.spec.schedule.start)
        return until_edited(change, reasons.WINDOW_TOO_SHORT, f"{problem}: extend the schedule", extending, end)
    message = f"{problem}: it waits for another one"
    return waiting(reasons.WINDOW_TOO_SHORT, message, _wait_for_window(inputs, end), retry_at=end)


def _wait_for_window(inputs: GateInput, at: datetime) -> NextStep:
    return wait_until(inputs.request, f"a change window in {inputs.effective.name}", at)


def _window_closed(inputs: GateInput, change: ChangeRequest | None, windows: ChangeWindows) -> Verdict | None:
    """Return a verdict if there are change windows for this type of change, but none is open."""
    if not windows.names or windows.current is not None:
        return None
    names, next_window = ", ".join(windows.names), windows.next
    if next_window is None:
        return waiting(
            reasons.WINDOW_CLOSED,
            f"change windows {names} never open again: add one to spec.changeWindows of the calendar",
            _calendar_step(inputs, "add a change window"),
        )
    span = next_window.span
    opens, closes = _local_time(inputs, span.start), _local_time(inputs, span.end)
    message = f"change windows {names} are closed: {next_window.name} opens {opens}"
    if change is not None and change.spec.schedule is not None and span.start >= change.spec.schedule.end:
        message += f", which is after the schedule of the change ends: move the schedule to {opens} until {closes}"
        moving = _moving_step(change, "move the schedule to a change window", span.start, span.end)
        return until_edited(change, reasons.WINDOW_CLOSED, message, moving, span.start)
    return waiting(reasons.WINDOW_CLOSED, message, _wait_for_window(inputs, span.start), retry_at=span.start)


def _local_time(inputs: GateInput, when: datetime) -> str:
    return local_or_utc(when, zone_name(inputs.objects.calendar))


def _assume_done(s: PartialInput, verdict: Verdict, at: datetime, _now: datetime) -> PartialInput | None:
    """For forecasts: if there is no window for it, the change gets a schedule, which voids its approvals."""
    change = s.change
    if verdict.reason != WINDOW_MISSING or change is None or change.spec.schedule is not None or s.objects.bulk_change:
        return None
    return with_objects(s, changes=(edited(change, schedule=Schedule(start=at, end=at + _LONG_SCHEDULE)),))


GATE: Final = Gate(
    reasons.CHANGE_WINDOW,
    evaluate,
    kinds=UNLESS_BACK_OUT,
    guards_activities=True,
    guards_authorized=True,
    refuses_beforehand=Cause.CHANGE,
    skip=Skip(
        owed_as=Bypass.CHANGE_WINDOW,
        reasons=frozenset({reasons.WINDOW_CLOSED, WINDOW_MISSING, reasons.WINDOW_TOO_SHORT}),
    ),
    opens_by=Opening.TIME,
    delay="change window",
    misses_train="Its change cannot start before {time}",
    assume_done=_assume_done,
)
