"""``freeze``, ``hold``, and ``unhold``: pause promotions, and let them continue."""

from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from functools import partial
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

import click

from lockflight.api.common import ChangeType, RoleCount, Tier
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow, Override
from lockflight.api.kinds import ENVIRONMENT, FREEZE_WINDOW, RELEASE
from lockflight.api.promotion import Promotion
from lockflight.cli import output
from lockflight.cli.app import App, command_options, local_zone_name, pass_app
from lockflight.cli.commands import Command, Group
from lockflight.cli.options import complete_environments, complete_releases, parse_moment
from lockflight.insight.common.wording import when
from lockflight.operations.calendar.freezes import (
    approvals_for_lifting,
    freeze_spec,
    hold_release,
    let_go,
    lift_freeze,
    same_freeze,
    still_covering,
    stops_of_train,
    trains_frozen_by,
    wall_clock,
)
from lockflight.operations.calendar.stop_names import check_freeze, check_held_application, correct_freeze
from lockflight.operations.calendar.under_way import note_not_aborted, note_too_late
from lockflight.operations.common.objects import create, edit, parse, validated
from lockflight.operations.common.permissions import may
from lockflight.operations.releases.successors import successors_that_go_on
from lockflight.policy.calendar.on_train import describe_stop, lift_command
from lockflight.policy.common.kubectl import approve_arguments, approve_edit_arguments
from lockflight.policy.releases.services import service_of
from lockflight.writers.notes import note


@click.group(cls=Group)
def freeze() -> None:
    """Declare, correct, and lift freezes."""


_future_names = click.option(
    "--future", multiple=True, metavar="NAME", help="A name in the freeze that nothing has yet; repeat."
)


@freeze.command()
@click.option("--reason", required=True, help="Reason, shown on every promotion that it blocks.")
@click.option(
    "--tier", "tiers", multiple=True, type=click.Choice([t.value for t in Tier]), help="Only these tiers; repeat."
)
@click.option("--env", "environments", metavar="ENVIRONMENT", multiple=True, help="Only these environments; repeat.")
@click.option("--application", "applications", multiple=True, help="Only these applications; repeat.")
@_future_names
@click.option(
    "--exempt",
    "exempt",
    multiple=True,
    type=click.Choice([t.value for t in ChangeType]),
    help="Change types that the freeze does not block.",
)
@click.option(
    "--end",
    metavar="TIME|DURATION",
    help="End, such as 2026-12-24T18:00 in --time-zone, or a duration such as 4h. [default: until lifted]",
)
@click.option("--time-zone", metavar="ZONE", help="IANA time zone. [default: that of this machine]")
@click.option("--abort", is_flag=True, help="Abort running deployments, and roll them back. [default: let them finish]")
@click.option(
    "--override",
    "overrides",
    multiple=True,
    metavar="ROLE[=COUNT]",
    help="Approvals with which a change may override this freeze; repeat.",
)
@click.option(
    "--override-emergency",
    "emergencies",
    multiple=True,
    metavar="ROLE[=COUNT]",
    help="The same for an emergency change; repeat. [default: as --override]",
)
@click.option("--name", help="Name of the object. [default: freeze- and the current time]")
@command_options
@pass_app
def now(
    app: App,
    *,
    reason: str,
    tiers: Sequence[str],
    environments: Sequence[str],
    applications: Sequence[str],
    future: Sequence[str],
    exempt: Sequence[str],
    end: str | None,
    time_zone: str | None,
    abort: bool,
    overrides: Sequence[str],
    emergencies: Sequence[str],
    name: str | None,
) -> None:
    """Begin a freeze now. Nothing new starts until it ends or is lifted.

    In the operator's namespace (-n lockflight-system), it applies to every stack. Repeating the command declares no
    second freeze.
    """
    zone = _zone(time_zone, needed=end is not None)
    start = app.now().astimezone(zone)
    override = _override(overrides, emergencies)
    spec = freeze_spec(
        reason,
        zone.key,
        wall_clock(start),
        _end(end, start, zone) if end else None,
        tiers=tiers,
        environments=environments,
        applications=applications,
        future=future,
        exempt=exempt,
        override=override,
        abort=abort,
    )
    check_freeze(app, spec, advice="if it is yet to come, add --future {name}")
    twin = same_freeze(app, spec)
    if twin is not None and name in (None, twin.metadata.name):
        existing = app.api.get(FREEZE_WINDOW, app.namespace, twin.metadata.name)
        output.show_object(app, existing, FREEZE_WINDOW.plural, "unchanged")
        lift_it = app.command(f"freeze lift {twin.metadata.name} --reason WHY")
        note(f"this freeze exists already: to end it, run {lift_it}")
        _note_who_can_lift(app, twin.metadata.name)
        return
    freeze_name = name or f"freeze-{app.now():%Y%m%d-%H%M%S}"
    created = create(app, FreezeWindow, freeze_name, spec.dump())
    until = (
        f"until {when(datetime.fromisoformat(spec.end).replace(tzinfo=zone), zone)}"
        if spec.end
        else f"until lifted: {app.command(f'freeze lift {freeze_name} --reason WHY')}"
    )
    output.show_object(app, created, FREEZE_WINDOW.plural, f"created, in force {until}")
    if not (spec.end or app.as_data):
        _note_who_can_lift(app, freeze_name)
    if abort:
        note_not_aborted(app, parse(app, FreezeWindow, created))
    if not app.as_data:
        for warning in trains_frozen_by(app, parse(app, FreezeWindow, created)):
            note(f"! {warning}")


def _note_who_can_lift(app: App, name: str) -> None:
    """Most of those who may declare a freeze, such as people on call, may not end it."""
    if all(may(app, verb, FREEZE_WINDOW.plural, name) is False for verb in ("lift", "govern")):
        note("you may not lift it: the CAB (people.approvers) or the platform team (people.governors) can run that")


@freeze.command()
@click.argument("name")
@click.option(
    "--replace", "pairs", multiple=True, metavar="WRONG=RIGHT", help="A wrong name and the right one; repeat."
)
@_future_names
@command_options
@pass_app
def correct(app: App, name: str, pairs: Sequence[str], future: Sequence[str]) -> None:
    """Correct a wrong name in a freeze, or in the hold of a train. That counts at once, even if edits need approval."""
    replacements = {wrong: right for wrong, _, right in (each.partition("=") for each in pairs)}
    if not (pairs or future) or not all((*replacements, *replacements.values())):
        msg = "give --replace WRONG=RIGHT, or --future NAME"
        raise click.UsageError(msg)
    manifest, is_changed = correct_freeze(app, name, replacements, future)
    output.show_object(app, manifest, FREEZE_WINDOW.plural, "corrected" if is_changed else "unchanged")
    window = parse(app, FreezeWindow, manifest)
    if is_changed and (governance := window.status.governance):
        note("the correction counts at once, and like every edit, it is still put to the approvers")
        _note_how_to_approve(app, window, governance.approvals)


@freeze.command()
@click.argument("name")
@click.option("--reason", required=True, help="Reason for ending it, stored in the object.")
@command_options
@pass_app
def lift(app: App, name: str, reason: str) -> None:
    """Lift a freeze permanently. Blocked promotions continue by themselves.

    If the freeze has an override, or if rules need approval, it stays in force until lifting it is approved.
    """
    lifted, is_changed = lift_freeze(app, name, reason)
    window = parse(app, FreezeWindow, lifted)
    if not is_changed:
        output.show_object(app, lifted, FREEZE_WINDOW.plural, "unchanged")
        _note_how_to_approve(app, window, window.status.missing_approvals or ())
        return
    needs = approvals_for_lifting(window)
    result = f"will be lifted once approved by {_people(needs)}" if needs else "lifted"
    output.show_object(app, lifted, FREEZE_WINDOW.plural, result)
    _note_how_to_approve(app, window, needs)
    for other in still_covering(app, window):
        note(f"! {other} still covers the same, until {other.local_time(other.span.end)}")


def _people(needs: Sequence[RoleCount]) -> str:
    return ", ".join(f"{need.count} {need.role}" for need in needs)


def _note_how_to_approve(app: App, window: FreezeWindow, needs: Sequence[RoleCount]) -> None:
    is_processed = window.status.observed_generation == window.metadata.generation
    arguments = approve_arguments if is_processed else approve_edit_arguments
    for need in needs:
        note(f"to approve it, others run: {app.command(arguments(window, f'--role {need.role}'))}")


def _zone(name: str | None, *, needed: bool) -> ZoneInfo:
    """The chosen time zone, else that of this machine. Without an end time, UTC is sufficient."""
    zone_name = name or local_zone_name()
    if zone_name is None:
        if needed:
            msg = "the time zone of this machine is unknown: give --time-zone, such as Europe/Berlin"
            raise click.UsageError(msg)
        zone_name = "UTC"
    try:
        return ZoneInfo(zone_name)
    except (ZoneInfoNotFoundError, ValueError, OSError) as error:
        msg = f"--time-zone {zone_name!r} is not an IANA time zone: write one such as Europe/Berlin"
        raise click.UsageError(msg) from error


def _override(overrides: Sequence[str], emergencies: Sequence[str]) -> Override | None:
    if emergencies and not overrides:
        msg = "--override-emergency also needs --override"
        raise click.UsageError(msg)
    if not overrides:
        return None
    return validated(Override, {"approvals": _counts(overrides), "emergency": _counts(emergencies) or None})


def _counts(texts: Sequence[str]) -> list[dict[str, object]]:
    """Parse ROLE=COUNT, such as cab=2."""
    rows = (text.partition("=") for text in texts)
    return [{"role": role, "count": count or 1} for role, _, count in rows]


def _end(text: str, start: datetime, zone: ZoneInfo) -> str:
    """The end as local time. A duration is elapsed time, regardless of daylight saving changes."""
    end = parse_moment("--end", text, "write 2026-12-24T18:00 or a duration such as 4h", start)
    end = end.astimezone(zone) if end.tzinfo else end
    # A time that occurs twice is read as the first, so round up to the end of the repeated hour.
    while end.fold:
        end = (end.astimezone(UTC) + timedelta(minutes=1)).astimezone(zone)
    return wall_clock(end)


_held_environment = click.option(
    "--env", "environment", metavar="ENVIRONMENT", shell_complete=complete_environments, help="Everything there."
)
_held_application = click.option("--application", help="With --env: only this application.")


@click.command(cls=Command)
@click.argument("release", required=False, shell_complete=complete_releases)
@_held_environment
@_held_application
@click.option("--future", is_flag=True, help="With --application: it is yet to come.")
@click.option("--instead-of", metavar="APPLICATION", help="With --application: end the hold under this wrong name.")
@click.option("--reason", required=True, help="Reason, shown on every promotion that it blocks.")
@command_options
@pass_app
def hold(
    app: App,
    *,
    release: str | None,
    environment: str | None,
    application: str | None,
    future: bool,
    instead_of: str | None,
    reason: str,
) -> None:
    """Put a release, or the promotions in an environment, on hold.

    A release on hold is deployed nowhere: neither to further environments, nor again where it runs, as with new values.
    It can still be removed, and the deployment that replaced it can be rolled back. Of later releases, only its Config
    releases and late fixes wait with it.

    A hold on an environment blocks all its promotions: automatic and manual ones, rollbacks, and removals. You need the
    verb govern on the environment.
    """
    _one_of(release, environment, application)
    if (future or instead_of) and not application:
        msg = "--future and --instead-of are only for --application"
        raise click.UsageError(msg)
    if environment:
        _place(app, environment, application, {"reason": reason, **({"future": True} if future else {})}, instead_of)
        note_too_late(app, partial(_is_held_there, environment, application), in_all_stacks=app.namespace == app.root)
        return
    manifest, is_changed = hold_release(app, str(release), reason)
    output.show_object(app, manifest, RELEASE.plural, "held" if is_changed else "unchanged")
    note_too_late(app, lambda each: each.spec.release_ref.name == release)
    for each in successors_that_go_on(app, str(release)):
        note(f"! {each}")


def _is_held_there(environment: str, application: str | None, promotion: Promotion) -> bool:
    return promotion.spec.environment_ref.name == environment and application in (None, promotion.status.application)


@click.command(cls=Command)
@click.argument("release", required=False, shell_complete=complete_releases)
@_held_environment
@_held_application
@command_options
@pass_app
def unhold(app: App, release: str | None, environment: str | None, application: str | None) -> None:
    """End the hold on a release or an environment."""
    _one_of(release, environment, application)
    if environment:
        _place(app, environment, application, None)
        return
    manifest, is_changed = hold_release(app, str(release), None)
    stops = list(stops_of_train(app, str(release)))
    # Scripts end a train's hold for one release this way. Whoever ends the release's own hold does not mean that one.
    ending = [] if is_changed else [each for each in stops if each.metadata.namespace == app.namespace]
    for stop in ending:
        let_go(app, stop, manifest["spec"]["application"])
        note(f"this no longer stops it: {describe_stop(stop)}")
    output.show_object(app, manifest, RELEASE.plural, "no longer held" if is_changed or ending else "unchanged")
    for stop in (each for each in stops if each not in ending):
        note(f"it still cannot take its train: {describe_stop(stop)}; to end that, run {lift_command(stop)}")


def _one_of(release: str | None, environment: str | None, application: str | None) -> None:
    if bool(release) == bool(environment):
        one = "; for one application there, add --application" if environment else ""
        msg = f"give a release, or an environment with --env{one}"
        raise click.UsageError(msg)
    if application and not environment:
        msg = "--application is only for --env: omit it for a release"
        raise click.UsageError(msg)


def _place(
    app: App, environment: str, application: str | None, hold: dict[str, object] | None, instead_of: str | None = None
) -> None:
    """Put an environment, or one application in it, on hold. A ``hold`` of None ends it."""
    manifest = app.api.get(ENVIRONMENT, app.namespace, environment)
    entries = manifest["spec"].get("applications") or {}
    before = entries.get(application, {}).get("hold") if application else manifest["spec"].get("hold")
    if application and hold and not hold.get("future"):
        held = parse(app, Environment, manifest)
        check_held_application(app, held, application, advice="if it is yet to come, add --future")
    if instead_of and (
        instead_of == application or not _is_held_by_mistake(parse(app, Environment, manifest), instead_of)
    ):
        msg = f"--instead-of {instead_of}: nothing is on hold under that wrong name: to end a hold, use unhold"
        raise click.UsageError(msg)
    if before == hold and not instead_of:
        output.show_object(app, manifest, ENVIRONMENT.plural, "unchanged")
        if hold is None:
            _note_remaining_holds(app, parse(app, Environment, manifest), application)
        return

    def entry(name: str, new: dict[str, object] | None) -> object:
        """An entry that is now empty is removed."""
        if new is not None:
            return {"hold": dict.fromkeys(before or ()) | new}
        return {"hold": None} if entries.get(name, {}).keys() - {"hold"} else None

    change: dict[str, object] = {"hold": hold}
    if application:
        ended = {instead_of: entry(instead_of, None)} if instead_of else {}
        change = {"applications": {application: entry(application, hold), **ended}}
    edited = edit(app, ENVIRONMENT, manifest, change)
    if hold is not None:
        output.show_object(app, edited, ENVIRONMENT.plural, "held")
        return
    after = parse(app, Environment, edited)
    result = "still held" if _is_held(after, application) else "no longer held"
    output.show_object(app, edited, ENVIRONMENT.plural, result)
    _note_remaining_holds(app, after, application)


def _is_held_by_mistake(environment: Environment, name: str) -> bool:
    """Whether a name is on hold that the operator has found no application for."""
    return _is_held(environment, name) and all(each.name != name for each in environment.status.known_names or ())


def _is_held(environment: Environment, application: str | None) -> bool:
    """Whether the version of an environment that is in force has this hold."""
    settings = (environment.spec.applications or {}).get(application) if application else environment.spec
    return settings is not None and settings.hold is not None


def _note_remaining_holds(app: App, environment: Environment, application: str | None) -> None:
    if _is_held(environment, application):
        command = app.command(approve_edit_arguments(environment))
        note(f"the hold was approved, so its end needs approval, too. Others run: {command}")
    for name in service_of(environment, application).names[1:] if application else ():
        if _is_held(environment, name):
            command = app.command(f"unhold --env {environment.metadata.name} --application {name}")
            note(f"it is still on hold under its other name {name}: {command}")
