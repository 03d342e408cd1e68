"""``rollback`` and ``remove``: roll back or remove an application, and create a change if one is required."""

from collections.abc import Callable
from typing import Any

import click

from lockflight.api.environment import Environment
from lockflight.api.kinds import CHANGE_REQUEST, PROMOTION
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import Command
from lockflight.cli.objects import get, parse
from lockflight.cli.options import confirm, environment_option, yes_option
from lockflight.cli.promote import ensure_promotion, note_next_step
from lockflight.operations.rollbacks import RollbackRequest as RollbackRequest
from lockflight.operations.rollbacks import covering_change, ensure_change, refuse_closed_way
from lockflight.operations.rollbacks import ran_before as ran_before
from lockflight.operations.rollbacks import runs_there as runs_there
from lockflight.policy.changes.routine import scaled_by_hand_in


def _request(action: Action, release: Release, target: Environment, fields: dict[str, Any]) -> RollbackRequest:
    reason, assessment, steps = fields["reason"], fields["assessment"], tuple(fields["steps"])
    return RollbackRequest(action, release, target, reason, assessment, steps, fields["security"])


def note_scaling(target: Environment, application: str) -> None:
    """Say that a rollback undoes scaling by hand, if there is any."""
    if scaled := scaled_by_hand_in(target, application):
        output.note(f"the rollback undoes scaling by hand ({'; '.join(scaled)}): scale again afterwards if you need it")


def _common(command: Callable[..., None]) -> Callable[..., None]:
    for option in (
        pass_app,
        command_options,
        click.option("--step", "steps", multiple=True, help="For a new change: a rollback step; repeat, in order."),
        click.option(
            "--security-impact",
            "security",
            metavar="TEXT",
            help="For a new change: impact on security. [default: that later fixes are undone, or access is removed]",
        ),
        click.option("--assessment", help="For a new change: what could go wrong, and how that was checked."),
        click.option("--reason", help="Why. It is kept in the audit trail, and required for a new change."),
        click.option("--change", metavar="CHANGE", help="Change to run under. [default: the open change that matches]"),
        environment_option,
        click.argument("application"),
    ):
        command = option(command)
    return command


@click.command(cls=Command)
@_common
@click.option("--to", metavar="RELEASE", help="Release to roll back to. [default: the previous verified one]")
@yes_option
def rollback(
    app: App, *, application: str, environment: str, to: str | None, change: str | None, yes: bool, **given: Any
) -> None:
    """Roll an application back to a verified release that ran in the environment before.

    For a limited time after a deployment, the rollback runs under the change that was approved for it. Later, it
    needs its own change if the environment requires one: create it with --reason and --assessment.
    """
    target = get(app, Environment, environment)
    running = runs_there(app, target, application)
    release = get(app, Release, to) if to else ran_before(app, target, running)
    refuse_closed_way(app, target, running, release)
    request = _request(Action.ROLLBACK, release, target, given)
    origin = "" if running.release == release.metadata.name else f" from {running.release}"
    question = f"Roll {running.application} in {environment} back{origin} to {release.metadata.name}?"
    note_scaling(target, running.application)
    # Scripts, which have no terminal, need no --yes: an incident is no time to find out.
    if app.terminal() and not confirm(app, question, yes=yes):
        output.note("nothing was changed")
        return
    _create_promotion(app, request, change or covering_change(app, target, running, release))


@click.command(cls=Command)
@_common
def remove(app: App, *, application: str, environment: str, change: str | None, **given: Any) -> None:
    """Remove an application from an environment: uninstall its Helm releases and delete their history.

    If the environment requires a change, create it with --reason and --assessment.
    """
    target = get(app, Environment, environment)
    release = get(app, Release, runs_there(app, target, application).release)
    request = _request(Action.REMOVE, release, target, given)
    _create_promotion(app, request, change)


def _create_promotion(app: App, request: RollbackRequest, change: str | None) -> None:
    """Create the change, if one is needed, and then the promotion."""
    name, is_new = change, False
    if name is None:
        name, created = ensure_change(app, request)
        is_new = created is not None
        if created is not None and not app.as_data:
            output.show_object(app, created, CHANGE_REQUEST.plural, "created")
    release, environment = request.release.metadata.name, request.target.metadata.name
    promotion, result = ensure_promotion(app, release, environment, name, request.action, request.reason)
    output.show_object(app, promotion, PROMOTION.plural, result)
    if app.as_data:
        return
    if is_new:
        output.note(f"waiting for change {name}: somebody else has to run {app.command(f'approve {name} --role ROLE')}")
    note_next_step(app, parse(Promotion, promotion))
