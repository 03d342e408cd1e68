"""Words the messages and steps of gates Freeze and Hold for a freeze or hold that has an unknown name in it.

Suppose somebody puts "paymnets" on hold. Such a "stop" is "unplaced": since it is unclear what was meant, it stops more
than it names in UAT and Production. People end that by correcting the name, or by marking it as one that is yet to
come.
"""

import shlex
from collections.abc import Sequence

from lockflight.api import reasons
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow, versions_in_force
from lockflight.api.in_force import as_written
from lockflight.api.known_names import KnownName, NameKind
from lockflight.api.next_steps import PLATFORM_TEAM, NextStep, StepAction
from lockflight.policy.calendar.on_train import describe_stop, lift_command
from lockflight.policy.calendar.unplaced import UnplacedStop, corrected, holds_in
from lockflight.policy.common.steps import patch_spec, step
from lockflight.policy.common.verdicts import Verdict, waiting

_STOPS_MORE = "it stops more than it names in UAT and Production, because"
_RIGHT_NAME = "NAME"
"""Stands in a command where no name is near the wrong one."""


def held_by_mistake(stops: Sequence[UnplacedStop]) -> Verdict:
    """The verdict of gate Hold for holds of applications, holds of trains, and drops."""

    def describe(found: UnplacedStop) -> str:
        stop, meta = found.stop, found.stop.metadata
        if isinstance(stop, FreezeWindow):
            return f"{describe_stop(stop)}; {describe_beside_step(found)}"
        reason = holds_in(stop)[found.mistakes[0].name].reason
        return f"environment {meta.namespace}/{meta.name} has a hold ({reason}); {describe_beside_step(found)}"

    verdict = waiting(reasons.HOLD_UNPLACED, "; ".join(map(describe, stops)), *map(correction, stops))
    return verdict.because_of(*(each.stop for each in stops))


def describe_unplaced(found: UnplacedStop) -> str:
    """The mistakes, and the commands that end the wait. It follows a sentence that names the stop."""
    return f"{_STOPS_MORE} {found.problem}: {remedies(found)}"


def describe_beside_step(found: UnplacedStop) -> str:
    """Describe the mistakes without the correcting command, for a verdict that has that as its step."""
    return f"{_STOPS_MORE} {found.problem}{_if_yet_to_come(found)}"


def remedies(found: UnplacedStop) -> str:
    """The command that corrects the names, and the one that marks them as yet to come."""
    return f"{correction(found).command}{_if_yet_to_come(found)}"


def _if_yet_to_come(found: UnplacedStop) -> str:
    future = _mark_as_future(found)
    return f"; if the name is right, and yet to come: {future}" if future else ""


def lift_step(stop: FreezeWindow, who: str, what: str) -> NextStep:
    """Return the step to lift a freeze, or the hold of a train."""
    kubectl = patch_spec(stop, {"lift": {"reason": "WHY"}})
    return step(StepAction.UNHOLD, who, what, stop, command=lift_command(stop), kubectl=kubectl)


def correction(found: UnplacedStop) -> NextStep:
    """The step that corrects the names. It counts at once, also where edits wait for approval."""
    stop = found.stop
    if isinstance(stop, Environment):
        return _correction_of_hold(found, stop)
    meta = stop.metadata
    if any(each.kind is NameKind.TRAIN and each.nearest is None for each in found.mistakes):
        return lift_step(stop, "release manager", f"lift {meta.name}, because there is no train")
    right = [(each.name, each.nearest or KnownName(kind=each.kind, name=_RIGHT_NAME)) for each in found.mistakes]
    options = " --replace ".join(f"{wrong}={each.name}" for wrong, each in right)
    *_, latest = versions_in_force([stop])
    return step(
        StepAction.REPAIR,
        "release manager" if stop.spec.train else PLATFORM_TEAM,
        f"correct the names in {'the hold' if stop.spec.train else 'freeze'} {meta.name}",
        stop,
        why=found.problem,
        command=f"lockflight -n {meta.namespace} freeze correct {meta.name} --replace {options}",
        kubectl=patch_spec(stop, corrected(latest.spec, right)),
    )


def _correction_of_hold(found: UnplacedStop, environment: Environment) -> NextStep:
    """Return the step that corrects the first wrong name only, because each hold has its own reason."""
    mistake = found.mistakes[0]
    wrong, right = mistake.name, mistake.nearest.name if mistake.nearest else _RIGHT_NAME
    hold, rest = holds_in(environment)[wrong], without_hold(environment, wrong)
    return step(
        StepAction.REPAIR,
        PLATFORM_TEAM,
        f"correct the name of the application that is on hold in {environment.metadata.name}",
        environment,
        why=str(mistake),
        command=f"{_hold_command(environment, right, hold.reason)} --instead-of {wrong}",
        kubectl=patch_spec(environment, {"applications": {right: {"hold": {"reason": hold.reason}}, wrong: rest}}),
    )


def without_hold(environment: Environment, application: str) -> dict[str, None] | None:
    """The merge patch for an application's entry that ends its hold. It removes an entry that would be empty."""
    entry = (as_written(environment).spec.applications or {}).get(application)
    return {"hold": None} if entry and entry.dump().keys() - {"hold"} else None


def _hold_command(environment: Environment, application: str, reason: str) -> str:
    meta, name, why = environment.metadata, shlex.quote(application), shlex.quote(reason)
    return f"lockflight -n {meta.namespace} hold --env {meta.name} --application {name} --reason {why}"


def _mark_as_future(found: UnplacedStop) -> str | None:
    names, stop = [each.name for each in found.mistakes if not each.is_contradiction], found.stop
    if not names:
        return None
    if isinstance(stop, FreezeWindow):
        meta, options = stop.metadata, " --future ".join(names)
        return f"lockflight -n {meta.namespace} freeze correct {meta.name} --future {options}"
    return f"{_hold_command(stop, names[0], holds_in(stop)[names[0]].reason)} --future"
