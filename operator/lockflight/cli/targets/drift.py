"""``drift show``, ``revert``, and ``accept``: show and resolve differences from what was last promoted."""

from collections.abc import Sequence
from datetime import datetime, timedelta

import click

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import LONG_AGO, Tier
from lockflight.api.environment import Environment
from lockflight.api.environment_rules import DriftState, DriftStatus
from lockflight.api.kinds import CHANGE_REQUEST, PROMOTION
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import Group
from lockflight.cli.options import application_argument, complete_changes, confirm, environment_option, yes_option
from lockflight.insight.approvals.decisions import accept_drift_spec, revert_drift_spec
from lockflight.insight.common.wording import when
from lockflight.insight.targets.drift import without_listed_drift
from lockflight.operations.common.errors import CliError
from lockflight.operations.common.objects import edit, get, list_all, wait_for
from lockflight.operations.common.reading import readable
from lockflight.operations.promotions.promoting import ensure_promotion
from lockflight.operations.releases.builds import list_present
from lockflight.policy.changes.unauthorized import record_number
from lockflight.policy.common.commands import close_guard_command
from lockflight.writers.notes import note

_RECORDED_WITHIN = timedelta(minutes=3)
"""The operator usually takes a second. After a restart, the environment has to wait for its turn."""


@click.group(cls=Group)
def drift() -> None:
    """Show drift, which is any difference from what was last promoted, and resolve it."""


@drift.command()
@application_argument
@environment_option
@command_options
@pass_app
def show(app: App, *, environment: str, application: str | None) -> None:
    """List every field that differs from what was last promoted. Values of Secrets are never shown."""
    current = _up_to_date(app, environment, application)
    rows = _drift_rows(current, application)
    if app.as_data:
        output.show_data(app, [row.dump() for row in rows])
        return
    if not rows:
        for text in without_listed_drift(current):
            output.line(text)
        return
    table = [line for row in rows for line in _drift_lines(current, row)]
    output.show_table(output.Table(("application", "object", "field", "what", "field manager"), tuple(table)))
    for row in rows:
        field_count = sum(len(obj.fields) for obj in row.objects)
        if row.count > field_count:
            output.line(f"{row.application}: {row.count - field_count} more fields differ")
        if row.revert is not None and row.revert.message:
            attempts = f" ({row.revert.tries} attempts)" if row.revert.tries > 1 else ""
            output.line(f"{row.application}: {row.revert.message}{attempts}")
        if row.digest:
            output.line(f"{row.application}: since {when(row.since)}, digest of all differences {row.digest}")


@drift.command()
@environment_option
@click.option(
    "--change",
    required=True,
    metavar="CHANGE",
    shell_complete=complete_changes,
    help="Change that accepts the drift.",
)
@click.option(
    "--digest",
    metavar="DIGEST",
    help="Accept the drift with this digest. Gate Drift names it after a restore, when drift show cannot.",
)
@yes_option
@command_options
@pass_app
def accept(app: App, *, environment: str, change: str, yes: bool, digest: str | None) -> None:
    """Accept the drift in a change, whose deployment then overwrites it. The change has to be approved again."""
    change_request = get(app, ChangeRequest, change)
    if environment not in change_request.spec.environments:
        msg = f"change {change} is for {', '.join(change_request.spec.environments)}: name a change for {environment}"
        raise CliError(msg)
    if digest is None:
        accepting = accept_drift_spec(change_request, environment, _show_acceptable(app, change_request, environment))
    else:
        before = [each.dump() for each in change_request.spec.accept_drift]
        added = {"environment": environment, "drift": digest}
        accepting = None if added in before else {"acceptDrift": [*before, added]}
    if not confirm(app, f"Let {change} overwrite this? Its approvals become void", yes=yes):
        return
    if accepting is None:
        output.show_object(
            app, change_request.dump(), CHANGE_REQUEST.plural, "unchanged: it already accepts exactly this drift"
        )
        return
    written = edit(app, CHANGE_REQUEST, app.api.get(CHANGE_REQUEST, app.namespace, change), accepting)
    output.show_object(app, written, CHANGE_REQUEST.plural, "accepts the drift, and has to be approved again")


def _show_acceptable(app: App, change: ChangeRequest, environment: str) -> Sequence[DriftStatus]:
    """The drift of what the change brings. Raises CliError if there is none."""
    only = get(app, Release, change.spec.release).spec.application if change.spec.release else None
    current = _up_to_date(app, environment, only)
    rows = [r for r in _drift_rows(current, only) if r.state is DriftState.DRIFTED and r.digest]
    if not rows:
        msg = f"nothing of {only or 'what the change brings'} drifted in {environment}: there is nothing to accept"
        raise CliError(msg)
    _note_drift(current, rows)
    return rows


@drift.command()
@application_argument
@environment_option
@yes_option
@command_options
@pass_app
def revert(app: App, *, environment: str, application: str | None, yes: bool) -> None:
    """Revert the drift that is shown to what was last promoted. Later drift is not touched.

    The operator reverts it from Helm's revision as soon as no freeze prevents it. If the environment does not
    record unauthorized changes, the running release is promoted again instead.
    """
    current = _up_to_date(app, environment, application)
    rows = [r for r in _drift_rows(current, application) if r.state is DriftState.DRIFTED and r.digest]
    if not rows:
        msg = f"no drift in {environment} is known: there is nothing to revert"
        raise CliError(msg)
    records = {
        (row.namespace, row.application): _record(app, current.in_cluster_of(row), row.application) for row in rows
    }
    _note_drift(current, rows)
    if not confirm(app, "Revert this to what was last promoted?", yes=yes):
        return
    for row in rows:
        name = records[row.namespace, row.application]
        if name is None:
            release = _running(current.in_cluster_of(row), row.application)
            action = Action.ROLLBACK if get(app, Release, release).spec.adopts else Action.DEPLOY
            created, result = ensure_promotion(app, release, environment, None, action)
            output.show_object(app, created, PROMOTION.plural, f"{result}: it reverts the drift of {row.application}")
            continue
        written = edit(app, CHANGE_REQUEST, app.api.get(CHANGE_REQUEST, app.namespace, name), revert_drift_spec(row))
        output.show_object(app, written, CHANGE_REQUEST.plural, f"asks to revert the drift of {row.application}")
        if _is_guard_open(app, row.namespace):
            note(f"it is reverted when the emergency access has ended: {close_guard_command(row.namespace)}")


def _is_guard_open(app: App, namespace: str) -> bool:
    openings = (each for change in list_all(app, ChangeRequest, app.namespace) for each in change.status.openings or ())
    return any(each.namespace == namespace and each.closed_at is None for each in openings)


def _up_to_date(app: App, name: str, application: str | None) -> Environment:
    """The environment, once it lists the drift that gate Drift reports. Raises TimedOutError.

    The gate compares for itself before a promotion starts, so it can be the first to know.
    """
    current = get(app, Environment, name)
    reported = _only_known_to_gates(app, current, application)
    if not reported:
        return current
    note(f"gate Drift has just found drift in {name}: waiting for the operator to record it")

    def look() -> Environment | None:
        found = get(app, Environment, name)
        if _only_known_to_gates(app, found, application):
            return None
        # From UAT on, the record of the unauthorized change follows, and a revert is requested there.
        rows = [row for row in found.status.drift if row.digest and row.application in reported]
        recorded = all(_record(app, found.in_cluster_of(row), row.application) for row in rows)
        return found if recorded or found.spec.tier.rank < Tier.UAT.rank else None

    return wait_for(app, _RECORDED_WITHIN, look, lambda: f"the drift is not recorded; see {app.command('board')}")


def _only_known_to_gates(app: App, environment: Environment, application: str | None) -> set[str]:
    """The applications for which a waiting promotion reports drift that the environment does not list."""
    releases = {
        promotion.spec.release_ref.name
        for promotion in readable(app, Promotion, app.namespace, lambda: list_present(app, Promotion, app.namespace))
        if promotion.spec.environment_ref.name == environment.metadata.name
        and promotion.status.phase in (Phase.WAITING, Phase.ON_HOLD)
        and any(gate.reason in (reasons.DRIFT_DETECTED, reasons.DRIFT_CHANGED) for gate in promotion.status.gates)
    }
    reported = {get(app, Release, name).spec.application for name in releases}
    listed = {row.application for row in environment.status.drift if row.state is not DriftState.UNCHANGED}
    awaited = {name for name in reported - listed if not environment.is_unknown(name)}
    return {name for name in awaited if application in (None, name)}


def _running(environment: Environment, application: str) -> str:
    """The release that was last promoted to the selected cluster. Raises CliError if unknown."""
    if (target := environment.target_of(application)) is not None:
        return target.release
    msg = f"{environment.metadata.name} does not record which release of {application} was last promoted: promote one"
    raise CliError(msg)


def _record(app: App, environment: Environment, application: str) -> str | None:
    """The newest record of an unauthorized change, preferably an open one; None if the environment keeps none."""
    records = [
        change
        for change in list_all(app, ChangeRequest, app.namespace)
        if change.spec.unauthorized is not None
        and change.spec.unauthorized.application == application
        and environment.metadata.name in change.spec.environments
        and (not environment.clusters or record_number(change.metadata.name, environment, application))
    ]

    def age(change: ChangeRequest) -> tuple[bool, datetime]:
        ended = change.status.has_ended
        return not ended, change.metadata.creation_timestamp or LONG_AGO

    return max(records, key=age).metadata.name if records else None


def _note_drift(environment: Environment, rows: Sequence[DriftStatus]) -> None:
    for line in (line for row in rows for line in _drift_lines(environment, row)):
        note("  ".join(cell for cell in line if cell != "-"))


def _drift_rows(environment: Environment, application: str | None) -> Sequence[DriftStatus]:
    return [row for row in environment.status.drift if application in (None, row.application)]


def _drift_lines(environment: Environment, row: DriftStatus) -> Sequence[tuple[str, ...]]:
    target = environment.describe_target(row)
    if row.state is DriftState.UNKNOWN:
        return [(target, "-", "-", f"could not be compared: {row.message}", "-")]
    return [
        (target, f"{obj.kind} {obj.name}", field.path or "-", field.what, field.manager or "-")
        for obj in row.objects
        for field in obj.fields
    ]
