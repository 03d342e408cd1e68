"""``rollback`` and ``remove``: roll back or remove an application, and create a change if one is required."""

import re
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import click

from lockflight.admission.writers import FORBIDDEN, LINE
from lockflight.api.environment import Environment
from lockflight.api.kinds import CHANGE_REQUEST, PROMOTION
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.api.removals import RemovalOptions
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import Command
from lockflight.cli.options import combined, confirm, environment_option, yes_option
from lockflight.cli.promotions.promote import note_consequences, note_next_step
from lockflight.operations.common.errors import CliError
from lockflight.operations.common.objects import get, parse, validated
from lockflight.operations.promotions.promoting import check_same_values, ensure_promotion
from lockflight.operations.promotions.repeated_rollbacks import EarlierOrder, rolled_back_already, waiting_rollback
from lockflight.operations.promotions.rollback_changes import RollbackRequest, ensure_change
from lockflight.operations.promotions.rollbacks import (
    Retreat,
    choose_retreat,
    release_to_return_to,
    with_current_values,
    with_earlier_secrets,
)
from lockflight.operations.promotions.running import release_to_remove, runs_there
from lockflight.policy.changes.account.consequences import Order
from lockflight.policy.changes.removal_text import removal_verb
from lockflight.policy.releases.services import service_of
from lockflight.writers.notes import note

values_options = combined(
    click.option(
        "--current-values", is_flag=True, help="Keep today's values of the environment. [default: those of that time]"
    ),
    click.option(
        "--earlier-secrets",
        is_flag=True,
        help="Also bring back the secret values of that time. [default: keep those that run]",
    ),
)
left_in_option = click.option(
    "--left-in", metavar="NAMESPACE", help="Only uninstall the copy that was left behind when its target moved."
)


def values_asked_for(given: Mapping[str, Any]) -> dict[str, Any]:
    """What ``values_options`` were given. Raises click.UsageError for both."""
    asked = {name: given[name] for name in ("current_values", "earlier_secrets")}
    if all(asked.values()):
        msg = "use either --current-values or --earlier-secrets"
        raise click.UsageError(msg)
    return asked


def with_values(retreat: Retreat, given: Mapping[str, Any]) -> Retreat:
    """The way back with the values that were asked for. Raises CliError and click.UsageError."""
    if values_asked_for(given)["current_values"]:
        return with_current_values(retreat)
    return with_earlier_secrets(retreat) if given["earlier_secrets"] else retreat


def _request(action: Action, release: Release, target: Environment, fields: dict[str, Any]) -> RollbackRequest:
    reason, assessment, steps = fields["reason"], fields["assessment"], tuple(fields["steps"])
    return RollbackRequest(action, release, target, reason, assessment, steps, fields["security"])


def agrees(app: App, order: Order, question: str, *, yes: bool, always_asks: bool = False) -> bool:
    """Print the consequences of an order, and ask if there are any.

    Scripts, which have no terminal, need no --yes: an incident is no time to find out.
    """
    asks = note_consequences(app, order) or always_asks
    if asks and app.terminal() and not confirm(app, question, yes=yes):
        note("nothing was changed")
        return False
    return True


def note_earlier_order(app: App, earlier: EarlierOrder, incident: str | None = None) -> None:
    """Say that the rollback was ordered already. Raises CliError if it has failed its checks."""
    why, further = app.command(f"why {earlier.promotion.metadata.name}"), earlier.way_further(app, incident)
    if earlier.has_failed:
        raise CliError(earlier.describe(), advice="; ".join(filter(None, (f"see {why}", further))))
    note(earlier.describe())
    if further is not None:
        note(further)


def release_named_by_to(app: App, target: Environment, application: str | None, name: str) -> Release:
    """Return the release of --to. Raises click.UsageError if it belongs to another application."""
    release = release_to_return_to(app, name)
    if application and release.spec.application not in service_of(target, application).all_names:
        msg = f"--to {name} is a release of {release.spec.application}: name one of {application}"
        raise click.UsageError(msg)
    return release


_common = combined(
    click.argument("application"),
    environment_option,
    click.option("--change", metavar="CHANGE", help="Change to run under. [default: the open change that matches]"),
    click.option("--reason", help="Why. It is kept in the audit trail, and required for a new change."),
    click.option("--assessment", help="For a new change: what could go wrong, and how that was checked."),
    click.option(
        "--security-impact",
        "security",
        metavar="TEXT",
        help="For a new change: impact on security. [default: that later fixes are undone, or access is removed]",
    ),
    click.option("--step", "steps", multiple=True, help="For a new change: a rollback step; repeat, in order."),
    command_options,
    pass_app,
)


@click.command(cls=Command)
@_common
@click.option("--to", metavar="RELEASE", help="Release to roll back to. [default: the previous verified one]")
@values_options
@yes_option
def rollback(
    app: App, *, application: str, environment: str, to: str | None, change: str | None, yes: bool, **given: Any
) -> None:
    """Roll an application back to a verified release that ran in the environment before.

    For a limited time after a deployment, the rollback runs under the change that was approved for it, and
    follows its plan: a first deployment is uninstalled, and new values give way to the earlier ones. Later, it
    needs its own change if the environment requires one: create it with --reason and --assessment.

    If what runs came by a rollback, the command says so, and changes nothing: only --to goes further back.
    """
    target = get(app, Environment, environment)
    named = release_named_by_to(app, target, application, to) if to else None
    if (earlier := rolled_back_already(app, target, application, named)) is not None:
        note_earlier_order(app, earlier)
        check_same_values(app, earlier.promotion, **values_asked_for(given))
        manifest = app.api.get(PROMOTION, app.namespace, earlier.promotion.metadata.name)
        output.show_object(app, manifest, PROMOTION.plural, "unchanged")
        return
    running = runs_there(app, target, application)
    retreat = choose_retreat(app, target, running, named)
    retreat = with_values(retreat, given)
    request = replace(_request(retreat.action, retreat.release, target, given), **values_asked_for(given))
    origin = "" if running.shown_release == retreat.release.metadata.name else f" from {running.shown_release}"
    question = f"Roll {running.application} in {environment} back{origin} {retreat.describe(target, running)}?"
    if request.removes:
        note(f"the rollback plan of change {retreat.change} is to uninstall {running.shown_release}; its data stays")
    waiting = waiting_rollback(app, target, retreat.release, retreat.action)
    if waiting is not None:
        # It may still lack its change, which the rest of the command raises.
        note_earlier_order(app, waiting)
    if not agrees(app, retreat.order(target), question, yes=yes, always_asks=waiting is None):
        return
    _create_promotion(app, request, change or retreat.change)


@click.command(cls=Command)
@_common
@click.option("--keep-running", is_flag=True, help="Delete nothing: hand it over to another deployer or another name.")
@click.option(
    "--writer",
    "writers",
    multiple=True,
    metavar="LINE",
    help="With --keep-running: a line that the guard of its namespace may get for the next deployer; repeat.",
)
@left_in_option
@yes_option
def remove(app: App, *, application: str, environment: str, change: str | None, yes: bool, **given: Any) -> None:
    """Remove an application from an environment: uninstall its Helm releases and delete their history.

    With --keep-running, Lockflight only stops managing it. If the environment requires a change, create it with
    --reason and --assessment.
    """
    options, target = _removal_options(given), get(app, Environment, environment)
    left_in = options.left_in if options else None
    release, what = release_to_remove(app, target, application, left_in)
    request = _request(Action.REMOVE, release, target, given)
    order = Order(action=Action.REMOVE, release=request.release, environment=environment, removal=options)
    if agrees(app, order, f"{removal_verb(options).capitalize()} {what} in {environment}?", yes=yes):
        _create_promotion(app, replace(request, removal=options), change)


def _removal_options(given: dict[str, Any]) -> RemovalOptions | None:
    keeps, writers, left_in = given["keep_running"], tuple(sorted(set(given["writers"]))), given["left_in"]
    if keeps and left_in is not None:
        msg = "use either --keep-running or --left-in"
        raise click.UsageError(msg)
    if writers and not keeps:
        msg = "--writer needs --keep-running"
        raise click.UsageError(msg)
    for line in writers:
        if not re.fullmatch(LINE, line) or line.startswith(FORBIDDEN):
            msg = f"--writer {line!r} is no line for the guard, such as 'user:NAME create,update deployments.apps'"
            raise click.UsageError(msg)
    if not keeps and left_in is None:
        return None
    return validated(RemovalOptions, {"keep_running": keeps or None, "writers": writers or None, "left_in": left_in})


def _create_promotion(app: App, request: RollbackRequest, change: str | None) -> None:
    """Create the change, if one is needed, and then the promotion."""
    name, is_new = change, False
    if name is None:
        name, created = ensure_change(app, request)
        is_new = created is not None
        if created is not None and not app.as_data:
            output.show_object(app, created, CHANGE_REQUEST.plural, "created")
    release, environment = request.release.metadata.name, request.target.metadata.name
    promotion, result = ensure_promotion(
        app,
        release,
        environment,
        name,
        request.action,
        request.reason,
        request.removal,
        current_values=request.current_values,
        earlier_secrets=request.earlier_secrets,
    )
    output.show_object(app, promotion, PROMOTION.plural, result)
    if app.as_data:
        return
    if is_new:
        note(f"waiting for change {name}: somebody else has to run {app.command(f'approve {name} --role ROLE')}")
    note_next_step(app, parse(app, Promotion, promotion))
