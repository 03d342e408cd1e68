"""Puts steps into the order in which people should read them, and fits them into a status."""

from collections.abc import Iterable
from datetime import datetime

from lockflight.api.common import shortened
from lockflight.api.next_steps import MAX_BARRED, MAX_STEPS, NextStep, StepAction
from lockflight.policy.gates.gate import Bearing
from lockflight.policy.steps.closed_gates import bearing_of

_MAX_WHAT, _MAX_WHY, _MAX_COMMAND, _MAX_KUBECTL, _MAX_NAME = 512, 1024, 2048, 4096, 253


def in_order(steps: Iterable[NextStep], now: datetime) -> tuple[NextStep, ...]:
    """Return each step once, with its earliest deadline, in the order in which people should read them.

    What people can do now comes first, then the present wait, then what comes later. Within each group, causes stay
    before their consequences, because the sort is stable. What would be void after another step comes later.
    """
    unique: dict[object, NextStep] = {}
    for each in steps:
        # Several promotions may wait for the same thing.
        subject = each.at if each.action is StepAction.WAIT else (each.object.kind, each.object.name)
        # One new version answers all that ask for it in place of the same release.
        task = each.command if each.builds_a_version and each.command else each.what
        key = each.action, each.who, task, each.instead_of or subject
        known = unique.setdefault(key, each)
        by = min(filter(None, (known.by, each.by)), default=None)
        # A step that one cause needs now must not be put off because another one only needs it later.
        chosen = each if known.later and not each.later else known
        unique[key] = (
            chosen if chosen.by == by else chosen.with_fields(by=by, time_zone=known.time_zone or each.time_zone)
        )
    taken = {(each.action, each.object.kind, each.object.name) for each in unique.values()}
    is_time_unsettled = any(
        bearing_of(each) is Bearing.UNSETTLES_ITS_TRAIN and not each.later for each in unique.values()
    )

    def marked(each: NextStep) -> NextStep:
        # Ending a train's hold comes later, or the train would leave on its old day if its move is rejected.
        if is_time_unsettled and bearing_of(each) is Bearing.OUTLASTS_UNSETTLED_TRAIN:
            return each.with_fields(later=True)
        is_void = any((action, each.object.kind, each.object.name) in taken for action in _voided_by(each.action))
        return each.with_fields(later=True) if is_void else each

    def rank(each: NextStep) -> tuple[bool, int, bool, datetime]:
        is_due = each.action.needs_people and (each.at is None or each.at <= now)
        if each.later:
            return True, 0, True, each.at or each.by or now
        return False, _urgency(each), not is_due, now if is_due else each.at or now

    ordered = sorted(map(marked, unique.values()), key=rank)
    # A wait that is over says nothing beside what still keeps it back.
    ordered = [
        each for each in ordered if each.action is not StepAction.WAIT or not each.at or each.at > now
    ] or ordered
    # The release cannot go on, so it waits for nothing, and has no later steps.
    if ordered and ordered[0].action is StepAction.END and not ordered[0].later:
        return tuple(each for each in ordered if each.action.needs_people and not each.later)
    return tuple(ordered)


def _urgency(step: NextStep) -> int:
    """Return the step's rank. Ends, holds, and setbacks come first, because they can make other steps useless.

    A step that builds another version comes before ending a freeze, or the hold of an environment or a train.
    """
    is_hold = step.action is StepAction.UNHOLD
    is_own_hold = is_hold and step.object.kind in ("Release", "ChangeRequest")
    ranks = (step.action is StepAction.END, is_own_hold, step.builds_a_version, is_hold, step.instead_of is not None)
    return (*ranks, True).index(True)


def _voided_by(action: StepAction) -> tuple[StepAction, ...]:
    """The steps on the same object after which this one would have been in vain."""
    if action.is_decision or action is StepAction.SUBMIT:
        return StepAction.EDIT_CHANGE, StepAction.END
    return (StepAction.END,) if action is StepAction.EDIT_CHANGE else ()


def for_status(steps: Iterable[NextStep]) -> tuple[NextStep, ...] | None:
    """Return the first steps, cut to the sizes of their fields. A command that is too long is left out whole."""
    rows = list(steps)
    if more := len(rows[MAX_STEPS:]):
        last, note = rows[MAX_STEPS - 1], f"(later steps that are not listed: {more})"
        why = f"{shortened(last.why, _MAX_WHY - len(note) - 1)} {note}" if last.why else note
        rows[MAX_STEPS - 1 :] = [last.with_fields(why=why)]
    return tuple(map(_fitted, rows)) or None


def _fitted(step: NextStep) -> NextStep:
    fields = vars(step) | {
        "what": shortened(step.what, _MAX_WHAT),
        "why": shortened(step.why, _MAX_WHY) if step.why else None,
        "barred": tuple(each[:_MAX_NAME] for each in step.barred[:MAX_BARRED]) if step.barred else None,
        "command": step.command if len(step.command or "") <= _MAX_COMMAND else None,
        "kubectl": step.kubectl if len(step.kubectl or "") <= _MAX_KUBECTL else None,
    }
    return NextStep(**{name: value for name, value in fields.items() if value is not None})
