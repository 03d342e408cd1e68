"""The command ``board``, which prints a table of what runs in each environment, and what is waiting."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from itertools import product
from typing import Any

import click

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import find, grouped
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.health import HealthState
from lockflight.api.kinds import AUDIT_RECORD
from lockflight.api.models import Living
from lockflight.api.next_steps import NextStep, StepAction
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.standardchange import StandardChange
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import Command
from lockflight.cli.objects import note_missing_operator
from lockflight.cli.options import root_option
from lockflight.insight.common.wording import age, one_line
from lockflight.insight.promotions.board import Stack, archive_problems, by_name, stacks
from lockflight.insight.steps.wording import answer, current, describe_step
from lockflight.operations.common.errors import ForbiddenError
from lockflight.operations.common.objects import list_all
from lockflight.operations.common.reading import zone_of_stack
from lockflight.operations.releases.builds import Scope, read_builds
from lockflight.policy.common.commands import create_release_command
from lockflight.policy.common.internal_errors import internal_error_of
from lockflight.policy.history.migration_text import describe_failure, way_on
from lockflight.policy.promotions.waves import environment_targets
from lockflight.policy.targets.health.text import describe_health
from lockflight.policy.targets.places import describe_left_behind
from lockflight.writers.notes import note

_SIGNS = {"→": "is being promoted", "?": "is deployed, but its promotion is still open"}
_CLUSTER_HEADERS = ("cluster", "stack", "environment", "application", "release")
_UNREADABLE_HEADERS = ("kind", "namespace", "name", "problem")
_MAX_LAG = timedelta(minutes=2)
"""How far the status of an environment may be behind its promotions. A busy operator waits for 30 seconds."""


@click.command(cls=Command)
@click.option("-A", "--all-namespaces", is_flag=True, help="All stacks that you may see.")
@click.option("--by-cluster", is_flag=True, help="List what runs in each cluster.")
@root_option
@command_options
@pass_app
def board(app: App, *, all_namespaces: bool, by_cluster: bool, root: str) -> None:
    """Show what runs where, and what each open promotion is waiting for.

    An arrow marks a version that is being promoted, a question mark one that awaits sign-off. A rejected or failed
    version is shown until another one is promoted. If neither -n nor your context names a stack, shows all of yours.
    """
    show_stacks(app, root, all_namespaces=all_namespaces, by_cluster=by_cluster)


@dataclass(slots=True)
class _Contents:
    """What the board is made of, from one or several namespaces. None stands for all."""

    namespaces: Sequence[str | None]
    environments: list[Environment] = field(default_factory=list)
    releases: list[Release] = field(default_factory=list)
    promotions: list[Promotion] = field(default_factory=list)

    @property
    def objects(self) -> list[Living]:
        return [*self.environments, *self.releases, *self.promotions]


def _read(app: App, namespaces: Sequence[str | None]) -> _Contents:
    contents = _Contents(namespaces)
    for namespace in namespaces:
        contents.environments += list_all(app, Environment, namespace)
        builds = read_builds(app, namespace, Scope(), contents.environments)
        contents.releases += builds.releases
        contents.promotions += builds.promotions
    return contents


def _read_board(app: App, namespace: str | None) -> _Contents:
    """Read one namespace, or all for None. If it is empty, and was not chosen with ``-n``, read the caller's stacks."""
    if namespace is not None and app.chosen_namespace:
        return _read(app, [app.namespace])
    try:
        contents = _read(app, [namespace])
    except ForbiddenError:
        if namespace is None and not app.whereabouts.sees_all:
            return _read(app, app.visible_stacks())
        if namespace is None or not (own_stacks := _readable_stacks(app, namespace)):
            raise
    else:
        if namespace is None or contents.objects or not (own_stacks := _readable_stacks(app, namespace)):
            return contents
    return _read(app, own_stacks)


def _readable_stacks(app: App, instead_of: str) -> Sequence[str | None]:
    whereabouts = app.whereabouts
    names = whereabouts.stacks_instead_of(instead_of)
    if names and whereabouts.sees_all:
        return [None]
    return [name for name in names if whereabouts.may_read(name)]


def show_stacks(app: App, root: str, *, all_namespaces: bool, by_cluster: bool = False) -> None:
    """Print the board of the chosen stack, or of all."""
    namespace = None if all_namespaces else app.chosen_namespace or app.api.namespace
    contents = _read_board(app, namespace)
    environments = contents.environments
    objects = [*contents.objects, *_changes_and_rules(app, contents.namespaces, root)]
    calendars = [each for each in objects if isinstance(each, ReleaseCalendar)]
    freezes = [each for each in objects if isinstance(each, FreezeWindow)]
    listed = [
        stack.with_drops(
            calendars, (each for each in freezes if each.metadata.namespace in (stack.name, root)), app.now()
        )
        for stack in stacks(_with_latest_targets(contents, app.now()), contents.releases, contents.promotions)
    ]
    unreadable = _unreadable(app, objects)
    is_one_stack = namespace is not None and contents.namespaces == [namespace]
    for message in (*archive_problems(environments), *filter(None, map(internal_error_of, objects))):
        note(f"warning: {one_line(message)}")
    if app.output == "csv":
        output.show_csv(output.table(_CLUSTER_HEADERS, _cluster_rows(listed)))
        for *_, problem in unreadable:
            note(f"Unreadable: {problem}")
        return
    if app.as_data:
        rows = [dict(zip(_UNREADABLE_HEADERS, row, strict=True)) for row in unreadable]
        output.show_data(app, {"stacks": [stack.dump() for stack in listed]} | ({"unreadable": rows} if rows else {}))
        return
    for *_, problem in unreadable:
        output.line(f"Unreadable: {problem}")
    if not listed and not unreadable:
        note(_advise_on_empty_board(app, namespace))
    if by_cluster and listed:
        output.show_table(output.table(_CLUSTER_HEADERS, _cluster_rows(listed)))
        note_missing_operator(app, root)
        return
    for index, stack in enumerate(listed):
        if index:
            click.echo()
        if not is_one_stack:
            output.heading(stack.name)
        _show_board(app, stack, root)
        for text in (text for each in stack.environments for text in describe_left_behind(each)):
            output.line(f"! {text}")
    note_missing_operator(app, root)


def _with_latest_targets(contents: _Contents, now: datetime) -> Iterator[Environment]:
    """The environments with what promotions have just left there. Their status follows a moment later."""
    promotions = grouped(contents.promotions, lambda each: (each.metadata.namespace, each.spec.environment_ref.name))
    releases = defaultdict[str, dict[str, Release]](dict)
    for release in contents.releases:
        releases[release.metadata.namespace][release.metadata.name] = release
    for environment in contents.environments:
        stack = environment.metadata.namespace
        own = promotions[stack, environment.metadata.name]
        may_lag = any(_may_be_missing(environment, each, now) for each in own)
        yield _caught_up(environment, own, releases[stack]) if may_lag else environment


def _may_be_missing(environment: Environment, promotion: Promotion, now: datetime) -> bool:
    """Whether the environment's status may lack the result of this promotion."""
    status = promotion.status
    changed_at = status.finished_at or status.deployed_at
    if changed_at is None or now - changed_at >= _MAX_LAG:
        return False
    if status.in_use or status.verified_at is None:
        return True
    # The operator has listed the result, but perhaps only after the environment was read.
    shown = [each.verified_at for each in environment.status.targets if each.application == status.application]
    return not shown or any(verified_at is None or verified_at < status.verified_at for verified_at in shown)


def _caught_up(
    environment: Environment, promotions: Sequence[Promotion], releases: Mapping[str, Release]
) -> Environment:
    # Past promotions were not read, so a target that the status already lists is more complete there.
    listed = {(each.namespace, each.promotion_uid, each.state): each for each in environment.status.targets}
    latest = environment_targets(environment, promotions, releases)
    targets = tuple(listed.get((each.namespace, each.promotion_uid, each.state), each) for each in latest)
    return environment.with_fields(status=environment.status.with_fields(targets=targets))


def _advise_on_empty_board(app: App, namespace: str | None) -> str:
    if namespace is not None and app.whereabouts.stacks_instead_of(namespace):
        return app.whereabouts.advise(namespace)
    return "no environments in this namespace: choose a stack with -n or -A, or create one: lockflight stack init NAME"


def _changes_and_rules(app: App, namespaces: Sequence[str | None], root: str) -> list[Living]:
    """Read the stacks' changes and rules, and the rules for all stacks, as far as the caller may."""
    objects: list[Living] = []
    places: list[tuple[Any, str | None]] = [
        *product((ChangeRequest, FreezeWindow, ReleaseCalendar, StandardChange), namespaces)
    ]
    if not {None, root} & set(namespaces):
        places += [(model, root) for model in (Environment, FreezeWindow, ReleaseCalendar)]
    for model, place in places:
        with suppress(ForbiddenError):
            objects += list_all(app, model, place)
    return objects


def _unreadable(app: App, objects: Sequence[Living]) -> list[tuple[str, ...]]:
    """What this program or the operator cannot read."""
    rows = dict(app.unreadable)
    for obj in objects:
        meta = obj.metadata
        if marked := find(obj.status.conditions, reasons.READABLE):
            rows[obj.kind, meta.namespace, meta.name] = f"{obj.kind} {meta.name}: {marked.message}"
        trail = find(obj.status.conditions, reasons.AUDIT_TRAIL_READABLE)
        if trail is not None and trail.status == "False":
            rows[AUDIT_RECORD.name, meta.namespace, ""] = trail.message
    return sorted((*key, problem) for key, problem in rows.items())


def _cluster_rows(stacks: Sequence[Stack]) -> list[list[str]]:
    """One row for each application in an environment, the hub first."""
    rows = []
    for stack in stacks:
        for environment in (each for e in stack.environments for each in e.by_cluster()):
            name, status = environment.metadata.name, environment.status
            in_cluster = environment.with_fields(status=status.with_fields(targets=environment.targets))
            cells = replace(stack, environments=(in_cluster,)).cells()
            rows += [
                (environment.cluster, stack.name, name, application, cells[application, name].text)
                for application in stack.applications
                if (application, name) in cells
            ]
    return [[cluster or "the hub", *cells] for cluster, *cells in sorted(rows, key=lambda row: row[0])]


def _note_signs(stack: Stack) -> None:
    """Explain the signs that occur in the cells."""
    texts = [part.text for cell in stack.cells().values() for part in cell.parts]
    meanings = [f"{sign} {meaning}" for sign, meaning in _SIGNS.items() if any(sign in text for text in texts)]
    if meanings:
        note(f"({'; '.join(meanings)})")


def _show_health(stack: Stack) -> None:
    """The ready replicas in each environment, and each application that is not simply running."""
    checked = stack.health()
    totals = []
    for environment in stack.environments:
        known = [each for of, _, each in checked if of is environment and each.state is not HealthState.UNKNOWN]
        if replicas := sum(each.replicas for each in known):
            totals.append(f"{environment.metadata.name} {sum(each.ready_replicas for each in known)}/{replicas}")
    if totals:
        note(f"ready replicas: {', '.join(totals)}")
    lines = [
        f"{target.application} {target.shown_version} in {environment.metadata.name}"
        f"{f' ({cluster})' if (cluster := cluster_of(target.namespace)) else ''}: {describe_health(health)}"
        for environment, target, health in checked
        if health.state is not HealthState.HEALTHY or health.crashes is not None
    ]
    if lines:
        click.echo()
    for line in lines:
        output.line(line)


def _show_board(app: App, stack: Stack, root: str) -> None:
    names = [e.metadata.name for e in stack.environments]
    cells = stack.cells()
    rows = [
        [each, *(cells[each, name].text if (each, name) in cells else "-" for name in names)]
        for each in stack.applications
    ]
    output.show_table(output.table(["application", *names], rows))
    _note_signs(stack)
    for environment, failed in stack.failed_migrations():
        click.echo()
        output.line(f"! {describe_failure(failed, environment)}")
        for text in way_on(failed):
            output.line(text, 2)
    _show_health(stack)
    if not rows:
        note(f"no releases yet: create one with {create_release_command(stack.name)}")
    if setbacks := stack.setbacks():
        zone = zone_of_stack(app, root, stack.name)
        click.echo()
        for (application, environment), outcome in setbacks.items():
            output.line(f"{application} {outcome.version} in {environment}: {outcome.describe(zone)}")
    if refused := [each for each in stack.unpromoted if each.refusal is not None]:
        click.echo()
        for each in refused:
            output.line(f"{each.environment} rejects {each.release.metadata.name}: {each.text}")
    in_table = {step.what for each in stack.moving for step in (each.promotion.status.next_steps or ())[:1]}
    ahead = {name: _ahead(steps, app.now()) for name, steps in stack.next_steps.items()}
    if waiting := {name: steps for name, steps in ahead.items() if steps and steps[0].what not in in_table}:
        click.echo()
        for name, steps in waiting.items():
            output.line(answer(name, steps, app.now()))
    listed = by_name((*stack.moving, *stack.turned_away))
    if listed:
        click.echo()
        lines = [
            (
                m.promotion.metadata.name,
                m.environment,
                m.phase,
                age(m.promotion.metadata.creation_timestamp, app.now()),
                next((describe_step(each, app.now()) for each in m.promotion.status.next_steps or ()), m.why),
            )
            for m in listed
        ]
        output.show_table(output.brief_table(["promotion", "environment", "phase", "age", "why"], lines))
        note(f"for details and next steps: {app.command_in(stack.name, 'why PROMOTION')}")


def _ahead(steps: Sequence[NextStep], now: datetime) -> list[NextStep]:
    """What people can do now for a release. Reviews are on the agenda of the CAB."""
    return [each for each in current(steps, now) if each.action is not StepAction.REVIEW]
