"""``plan``: predicts when a release could start in an environment, and what has to happen first."""

from collections.abc import Iterable, Sequence
from datetime import datetime
from typing import Any
from zoneinfo import ZoneInfo

import click

from lockflight.api.common import format_duration
from lockflight.api.next_steps import StepAction
from lockflight.api.promotion import Outcome
from lockflight.api.release import Release
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.approvals.rights import RoleHolders
from lockflight.cli.commands import Command
from lockflight.cli.options import environment_option, parse_time, release_argument, root_option
from lockflight.cli.rules.stack_objects import read_stack
from lockflight.insight.common import wording
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.insight.steps.wording import describe_step, instruction, is_due
from lockflight.operations.common.errors import NotFoundError
from lockflight.operations.common.objects import get
from lockflight.operations.common.reading import zone_of_calendars
from lockflight.operations.common.stacks import calendars_of_production
from lockflight.operations.releases.builds import Scope
from lockflight.policy.common.verdicts import NamedVerdict
from lockflight.policy.gates.forecast.forecast import waiting_for
from lockflight.policy.gates.forecast.forecast_input import ForecastInput
from lockflight.policy.gates.forecast.path import (
    GatesAtTime,
    PathStage,
    ReleasePath,
    forecast_path,
    forecast_return,
    gates_at_time,
)
from lockflight.policy.releases.routes.status import route_lines
from lockflight.writers.notes import note


@click.command(cls=Command)
@release_argument
@environment_option
@click.option(
    "--at",
    "day",
    metavar="TIME",
    help="Also explain whether it could start at this date or RFC 3339 time, past or future.",
)
@click.option("--all", "everything", is_flag=True, help="Also show dates, durations, gates, and what was not checked.")
@root_option
@command_options
@pass_app
def plan(app: App, release: str, *, environment: str, day: str | None, root: str, everything: bool) -> None:
    """Show when a release could start in an environment, and what has to happen first.

    Evaluates all gates for later times, assuming that people act now. What you cannot read yourself, or what needs
    rendered charts, is taken from an open promotion. If there is none, the output says what was not checked.
    """
    release_object = get(app, Release, release)
    objects = read_stack(app, root, scope=Scope(release_object))
    if environment not in objects.effective_environments:
        msg = f'environments.lockflight.dev "{environment}" not found in {app.namespace}: see {app.command("board")}'
        raise NotFoundError(msg)
    steps = objects.next_steps(release_object)
    asked = (objects.after_steps(release_object, steps), release_object, environment, app.now())
    path = (forecast_return(*asked) or forecast_path(*asked)).with_next_steps(steps)
    gates_then = _then(objects, release_object, path, parse_time(day)) if day else None
    role_holders = RoleHolders(app)
    if app.as_data:
        route = release_object.status.route
        output.show_data(app, _data(path, gates_then, role_holders) | ({"route": route.dump()} if route else {}))
        return
    zone, outcomes = zone_of_calendars(calendars_of_production(objects)), objects.train_content().outcomes
    _headline(path, zone)
    if (first := path.first_step) is not None:
        output.line(f"next: {instruction(first)}", 2)
        if first.why and first.action.needs_people:
            output.line(f"why: {first.why}", 2)
    for text in route_lines(release_object, is_ahead=path.stages[-1].passed is None):
        output.line(text, 2)
    for name in (stage.environment for stage in path.stages):
        for outcome in outcomes.setbacks(app.namespace, path.release, name):
            output.line(f"in {name}: {outcome.explain(zone)}", 2)
    click.echo()
    _timeline(path, zone)
    _stages_ahead(app, path, role_holders, zone, everything=everything)
    if gates_then is not None:
        _why_not(gates_then, path, zone)


def _then(objects: StackObjects, release: Release, path: ReleasePath, at: datetime) -> GatesAtTime:
    """Evaluate the gates at another time: for the future with the forecast, for the past with the data of that time."""
    stage = path.stages[-1]
    if at >= path.now:
        return gates_at_time(objects, release, stage.environment, at, stage)
    past = objects.as_of(at)
    release_then = past.store.get(Release, objects.stack, release.metadata.name) or release
    return gates_at_time(past, release_then, stage.environment, at)


def _headline(path: ReleasePath, zone: ZoneInfo) -> None:
    last_stage = path.stages[-1]
    target = last_stage.environment
    if last_stage.is_adopted:
        output.heading(f"{path.release} was adopted in {target}")
    elif last_stage.is_rolled_back:
        output.heading(f"{path.release} was rolled back in {target}")
    elif last_stage.passed is not None:
        output.heading(f"{path.release} has already passed {target}")
    elif path.has_ended:
        output.heading(f"{path.release} to {target}: cannot go on")
    elif path.start is None:
        output.heading(f"{path.release} to {target}: no start time can be predicted")
    elif path.start <= path.now:
        output.heading(f"{path.release} to {target}: can start as soon as people act")
    else:
        output.heading(f"{path.release} to {target}: earliest start {wording.at(path.start, zone)}, if people act now")


def _timeline(path: ReleasePath, zone: ZoneInfo) -> None:
    rows = [
        (
            stage.environment,
            stage.tier,
            "adopted" if stage.is_adopted else "passed" if stage.passed else _phase(stage),
            _when(stage.reached, zone),
            _when(stage.start, zone),
            format_duration(stage.duration.duration) if stage.duration and not stage.passed else "-",
            _when(stage.end, zone),
        )
        for stage in path.stages
    ]
    output.show_table(output.table(["environment", "tier", "state", "reached", "starts", "takes", "passes"], rows))


def _phase(stage: PathStage) -> str:
    phase = stage.promotion.status.phase if stage.promotion else None
    return phase.value if phase else "to come"


def _when(instant: datetime | None, zone: ZoneInfo) -> str:
    return "-" if instant is None else wording.at(instant, zone)


def _stages_ahead(app: App, path: ReleasePath, role_holders: RoleHolders, zone: ZoneInfo, *, everything: bool) -> None:
    ahead = [stage for stage in path.stages if stage.passed is None and not path.has_ended]
    for stage in ahead:
        if everything or stage is ahead[0]:
            click.echo()
        _obstacles(path, stage, role_holders, zone)
        if everything:
            _details(stage, zone)
    if ahead and not everything:
        unchecked = dict.fromkeys(gate for each in ahead for gate in _not_checked(each.forecast_input, each.gates))
        gap = f"not checked in full: {', '.join(unchecked)}; " if unchecked else ""
        command = app.command(f"plan {path.release} --env {path.stages[-1].environment} --all")
        note(f"{gap}to see all details: {command}")


def _obstacles(path: ReleasePath, stage: PathStage, role_holders: RoleHolders, zone: ZoneInfo) -> None:
    output.heading(f"{stage.environment} ({stage.tier})")
    for step in (each for each in stage.steps if each.who):
        holders = role_holders.holders(step)
        ask = f" (ask {', '.join(holders)})" if holders else ""
        command = f": {step.command}" if step.command and is_due(step, path.now) else ""
        output.line(f"waits for {describe_step(step, path.now, zone)}{ask}{command}", 2)
        if step.why and step.action is StepAction.REPAIR and step != path.first_step:
            output.line(f"why: {step.why}", 4)
    if stage.reached is None and stage.blocked is None:
        output.line("not reached: a previous environment is blocked", 2)
    for delay in stage.delays:
        output.line(f"{delay.gate} is closed until {wording.at(delay.until, zone)}: {delay.message}", 2)
    if stage.blocked is not None:
        output.line(f"{stage.blocked.gate} stays closed: {stage.blocked.verdict.message}", 2)


def _details(stage: PathStage, zone: ZoneInfo) -> None:
    for each in stage.notes:
        output.line(f"{_when(each.at, zone)}: {each.text}", 2)
    if stage.duration is not None:
        environment = stage.forecast_input.gate_input.environment if stage.forecast_input is not None else None
        where = " in each cluster" if environment is not None and environment.clusters else ""
        length = format_duration(stage.duration.duration)
        output.line(f"expected to take {length}{where}: {stage.duration.explanation}", 2)
    if stage.gates:
        _gates(stage)


def _gates(stage: PathStage) -> None:
    closed = [row.gate for row in stage.gates if not row.verdict.open]
    open_ = [row.gate for row in stage.gates if row.verdict.outcome is Outcome.PASSED]
    for label, names in (("closed", closed), ("open", open_)):
        if names:
            output.line(f"{label} when it is reached: {', '.join(names)}", 2)
    for gate, reason in _not_checked(stage.forecast_input, stage.gates).items():
        output.line(f"not checked for {gate}: {reason}", 2)


def _not_checked(forecast_input: ForecastInput | None, gates: Iterable[NamedVerdict]) -> dict[str, str]:
    """What could not be checked, by gate. The operator checks it when the release is promoted."""
    if forecast_input is None:
        return {}
    passed = [
        row.gate
        for row in gates
        if row.verdict.outcome is Outcome.PASSED and forecast_input.by_operator(row.gate) is None
    ]
    return {gate: forecast_input.not_checked[gate] for gate in passed if gate in forecast_input.not_checked}


def _why_not(gates_then: GatesAtTime, path: ReleasePath, zone: ZoneInfo) -> None:
    target = path.stages[-1].environment
    click.echo()
    output.heading(f"{target} at {wording.at(gates_then.at, zone)}")
    if gates_then.at < path.now:
        output.line("based on the data at that time and the current rules", 2)
    start = path.start
    if gates_then.at >= path.now and start is not None and gates_then.at < start:
        output.line(f"too early: the earliest start is {wording.at(start, zone)}", 2)
    closed_anyway = {row.gate for row in gates_then.closed_anyway}
    for row in gates_then.closed_anyway:
        output.line(f"closed, regardless of what people do: {row.gate}: {row.verdict.message}", 2)
    for row in gates_then.closed:
        if row.gate not in closed_anyway:
            output.line(f"currently closed: {row.gate}: {row.verdict.message}", 2)
    if not gates_then.closed and not gates_then.closed_anyway:
        output.line("every gate that could be checked is open", 2)


def _data(path: ReleasePath, gates_then: GatesAtTime | None, role_holders: RoleHolders) -> dict[str, Any]:
    first = path.first_step
    next_stage = next((stage for stage in path.stages if first in stage.steps), path.next_stage)
    return {
        "release": path.release,
        "environment": path.stages[-1].environment,
        "asOf": _iso(path.now),
        "earliestStart": _iso(path.start),
        "next": {"environment": next_stage.environment, "what": instruction(first) if first else None}
        if next_stage
        else None,
        "legs": [_leg_data(stage, role_holders) for stage in path.stages],
        "then": _then_data(gates_then) if gates_then else None,
    }


def _leg_data(stage: PathStage, role_holders: RoleHolders) -> dict[str, Any]:
    return {
        "environment": stage.environment,
        "tier": stage.tier,
        "passed": stage.passed is not None and not stage.is_adopted,
        "promotion": stage.promotion.metadata.name if stage.promotion else None,
        "reached": _iso(stage.reached),
        "start": _iso(stage.start),
        "durationSeconds": int(stage.duration.duration.total_seconds()) if stage.duration else None,
        "end": _iso(stage.end),
        "waitingFor": [
            {**waiting_for(each).dump(), "holders": list(role_holders.holders(each))} for each in stage.steps
        ],
        "heldBy": [
            {"gate": h.gate, "since": _iso(h.since), "until": _iso(h.until), "message": h.message} for h in stage.delays
        ],
        "notes": [{"at": _iso(n.at), "what": n.text} for n in stage.notes],
        "gates": _gate_rows(stage.gates, stage.forecast_input),
        "blockedBy": _gate_rows([stage.blocked], stage.forecast_input)[0] if stage.blocked else None,
    }


def _then_data(gates_then: GatesAtTime) -> dict[str, Any]:
    return {
        "at": _iso(gates_then.at),
        "gates": _gate_rows(gates_then.gates, gates_then.forecast_input),
        "shutAnyway": _gate_rows(gates_then.closed_anyway, gates_then.forecast_input),
    }


def _gate_rows(gates: Sequence[NamedVerdict], forecast_input: ForecastInput | None) -> list[dict[str, Any]]:
    not_checked = _not_checked(forecast_input, gates)
    return [
        {
            "name": row.gate,
            "outcome": row.verdict.outcome.value,
            "reason": row.verdict.reason,
            "message": row.verdict.message,
            "retryAt": _iso(row.verdict.retry_at),
            "judgedBy": "operator"
            if forecast_input is not None and forecast_input.by_operator(row.gate) is not None
            else "plan",
            "notChecked": not_checked.get(row.gate),
        }
        for row in gates
    ]


def _iso(when: datetime | None) -> str | None:
    return f"{when:%Y-%m-%dT%H:%M:%SZ}" if when is not None else None
