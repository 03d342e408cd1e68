"""``emergency rollback``, ``deploy``, and ``remove``: create all objects for an emergency with one command."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import timedelta
from typing import Any

import click

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest, Strategy
from lockflight.api.environment import Environment
from lockflight.api.kinds import CHANGE_REQUEST, PROMOTION, RELEASE
from lockflight.api.promotion import Action
from lockflight.api.release import Release
from lockflight.api.removals import RemovalOptions
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.changes.life_cycle import incident_of, incident_options
from lockflight.cli.commands import Group
from lockflight.cli.options import (
    DURATION,
    application_argument,
    combined,
    environment_option,
    release_argument,
    release_version,
    yes_option,
)
from lockflight.cli.promotions.rollback import (
    agrees,
    left_in_option,
    note_earlier_order,
    release_named_by_to,
    values_asked_for,
    values_options,
    with_values,
)
from lockflight.cli.releases.builder import ReleaseRequest, build_release
from lockflight.cli.releases.evidence import ReportsCommand
from lockflight.cli.releases.options import Content, content_options
from lockflight.insight.steps.wording import instruction
from lockflight.operations.calendar.stop_names import freezes_to_ask_for
from lockflight.operations.changes.emergencies import (
    Emergency,
    check_emergency,
    drafted_rollback_plan,
    ensure_emergency_change,
    environments_to_pass,
    promote_for_tests,
)
from lockflight.operations.common.errors import NotFoundError, TimedOutError
from lockflight.operations.common.manifests import Manifest
from lockflight.operations.common.objects import get, get_if_exists, parse, validated, wait_for
from lockflight.operations.promotions.dry_run import DryRun
from lockflight.operations.promotions.promoting import check_same_values, ensure_promotion
from lockflight.operations.promotions.repeated_rollbacks import EarlierOrder, rolled_back_already, waiting_rollback
from lockflight.operations.promotions.rollback_changes import RollbackRequest, plan_to_undo
from lockflight.operations.promotions.rollbacks import Retreat, choose_retreat
from lockflight.operations.promotions.running import expected_reversals, release_to_remove, runs_there
from lockflight.policy.changes.account.consequences import Order
from lockflight.policy.changes.approval_reasons import steps_to_complete
from lockflight.policy.changes.obstacles import HEADING, describe_closed_gates
from lockflight.policy.changes.review import NOT_ASSESSED
from lockflight.policy.changes.rollback_strategies import refuse_strategy
from lockflight.policy.common.kubectl import approve_command
from lockflight.policy.releases.fixes.undone_text import undone_rows
from lockflight.writers.notes import note

_DESCRIBE_ROLLBACK = "describe it with --strategy RollForward|Restore|Manual and --step"


@click.group(cls=Group)
def emergency() -> None:
    """Roll back, promote, or remove a release because of an incident, with a single command.

    Creates the change, the promotion and, if needed, the release. Prints the command with which somebody on call
    approves it, and everything that would still hold it, such as a freeze. You cannot approve it yourself.
    """


_common = combined(
    environment_option,
    incident_options,
    click.option("--reason", help="Reason. [default: the incident's number]"),
    click.option(
        "--security-impact",
        "security",
        metavar="TEXT",
        default=NOT_ASSESSED,
        help="Impact on security. [default: that the review has to assess it]",
    ),
    click.option("--strategy", type=click.Choice([s.value for s in Strategy]), help="Rollback strategy."),
    click.option("--step", "steps", multiple=True, help="A rollback step; repeat, in order."),
    click.option("--past-freeze", "freezes", multiple=True, help="Freeze to override; repeat."),
    click.option("--name", help="Name of the change object. [default: INCIDENT-RELEASE-ENVIRONMENT]"),
    click.option(
        "--timeout",
        type=DURATION,
        default="30s",
        show_default=True,
        help="How long to wait for the operator's assessment.",
    ),
    yes_option,
    command_options,
    pass_app,
)


@emergency.command()
@application_argument
@click.option("--to", metavar="RELEASE", help="Release to roll back to. [default: the previous verified one]")
@values_options
@_common
def rollback(app: App, *, environment: str, application: str | None, to: str | None, **given: Any) -> None:
    """Roll back to the previous release, or uninstall a first deployment.

    APPLICATION is optional if only one runs in the environment.
    """
    target = get(app, Environment, environment)
    named = release_named_by_to(app, target, application, to) if to else None
    if (earlier := rolled_back_already(app, target, application, named)) is not None:
        _show_earlier_order(app, earlier, target, given)
        return
    if named is not None:
        returning = target.values_returning_with(named.metadata.name)
        retreat = Retreat(action=Action.ROLLBACK, release=named, change=None, returning=returning)
    else:
        retreat = choose_retreat(app, target, runs_there(app, target, application), is_emergency=True)
    retreat = with_values(retreat, given)
    if (waiting := waiting_rollback(app, target, retreat.release, retreat.action)) is not None:
        incident = change.spec.incident if (change := _change_behind(app, waiting)) else None
        if incident is not None and incident.id != given["incident"]:
            _show_earlier_order(app, waiting, target, given)
            return
        # The same emergency is shown again. A rollback under another change has to be aborted first.
        note_earlier_order(app, waiting, given["incident"])
    if retreat.action is Action.REMOVE:
        note(f"the rollback plan of {retreat.release.metadata.name} is to uninstall it; its data stays")
    _take_back(app, retreat.order(target), target, given)


def _change_behind(app: App, order: EarlierOrder) -> ChangeRequest | None:
    """Return the change of an earlier rollback; None if it has none, or a bulk change."""
    name = order.promotion.change_name
    return get_if_exists(app, ChangeRequest, name) if name and "/" not in name else None


def _show_earlier_order(app: App, earlier: EarlierOrder, target: Environment, given: Mapping[str, Any]) -> None:
    note_earlier_order(app, earlier, given["incident"])
    check_same_values(app, earlier.promotion, **values_asked_for(given))
    change = _change_behind(app, earlier)
    promotion = app.api.get(PROMOTION, app.namespace, earlier.promotion.metadata.name)
    _show(app, promotion, PROMOTION.plural, "unchanged")
    if app.as_data:
        output.show_data(app, {"change": change and change.dump(), "promotion": promotion})
    elif change is not None and earlier.promotion.status.execution is None:
        _tell(app, change, target)


@emergency.command()
@click.argument("application")
@left_in_option
@_common
def remove(app: App, *, application: str, environment: str, left_in: str | None, **given: Any) -> None:
    """Uninstall an application from an environment. What holds data stays."""
    target = get(app, Environment, environment)
    copy = validated(RemovalOptions, {"left_in": left_in}) if left_in is not None else None
    release, _ = release_to_remove(app, target, application, left_in)
    _take_back(app, Order(action=Action.REMOVE, release=release, environment=environment, removal=copy), target, given)


def _agrees(app: App, order: Order, given: Mapping[str, Any]) -> bool:
    urgent = replace(order, is_emergency=True, incident=given["incident"])
    return agrees(app, urgent, "Raise the emergency?", yes=given["yes"])


def _take_back(app: App, order: Order, target: Environment, given: Mapping[str, Any]) -> None:
    release, action, steps = order.release, order.action, tuple(given["steps"])
    drafted = plan_to_undo(app, RollbackRequest(action, release, target, steps=steps, removal=order.removal))
    plan = {"strategy": given["strategy"], "steps": list(given["steps"])} if given["strategy"] else drafted
    request = _request(app, release, target, action, plan, given)
    request = replace(request, earlier_secrets=order.earlier_secrets, removal=order.removal)
    if _agrees(app, order, given):
        _raise(app, request, given["timeout"], current_values=order.current_values)


@emergency.command(cls=ReportsCommand)
@release_argument
@click.option("--application", help="To create RELEASE: its application. [default for a hotfix: from its name]")
@click.option(
    "--version",
    callback=release_version,
    help="To create RELEASE: its semantic version. [default for a hotfix: from its name]",
)
@content_options
@_common
def deploy(
    app: App,
    *,
    release: str,
    environment: str,
    application: str | None,
    version: str | None,
    content: Content,
    **given: Any,
) -> None:
    """Promote RELEASE to an environment, and to those before it that an emergency cannot skip.

    With --set, values, or charts, RELEASE is created first, as by release create. It starts from what runs in the
    environment, or from a migration that has failed there, so a new image is enough: --set image.tag=1.4.1.
    """
    target, planned = get(app, Environment, environment), None
    if _creates_release(app, release, content):
        application, version = _identity(release, application, version, content)
        planned = build_release(app, ReleaseRequest(release, application, version, content, repairs=target))
    release_object = planned.release if planned else get(app, Release, release)
    spec = release_object.spec
    if (application or spec.application, version or spec.version) != (spec.application, spec.version):
        msg = f"{release} is {spec.application} {spec.version}: name another, or omit --application and --version"
        raise click.UsageError(msg)
    request = _request(
        app, release_object, target, Action.DEPLOY, _rollback_plan(app, release_object, target, given), given
    )
    if planned is not None:
        check_emergency(app, request)
    if not _agrees(app, Order(action=Action.DEPLOY, release=release_object, environment=environment), given):
        return
    if planned is not None:
        created, result = planned.create(app)
        _show(app, created, RELEASE.plural, result)
        request = replace(request, release=parse(app, Release, created))
    _raise(app, request, given["timeout"])


def _creates_release(app: App, name: str, content: Content) -> bool:
    if content.has_charts or content.has_settings or content.env_values or content.push or content.plain_http:
        return True
    if content.is_empty:
        return False
    if get_if_exists(app, Release, name) is None:
        return True
    app.note(f"! release {name} exists, and is deployed as it is: the options for creating it have no effect")
    return False


def _identity(name: str, application: str | None, version: str | None, content: Content) -> tuple[str, str]:
    """The application and version of a new release. Those of a hotfix may be in its name."""
    if application and version:
        return application, version
    if content.has_charts and not (content.has_settings or content.hotfix_of):
        option = "--chart" if content.chart else "--manifests" if content.manifests else "--component"
        msg = f"{option} creates a release: also give --application and --version, or --hotfix-of"
        raise click.UsageError(msg)
    parts = re.fullmatch(r"([^.]+)-v?([0-9]+\.[0-9]+\.[0-9]+.*)", name)
    if parts is None:
        msg = f"{name} is not APPLICATION-VERSION: also give --application and --version"
        raise click.UsageError(msg)
    return application or parts[1], version or parts[2]


def _rollback_plan(app: App, release: Release, target: Environment, given: Mapping[str, Any]) -> Mapping[str, Any]:
    if given["strategy"]:
        return {"strategy": given["strategy"], "steps": list(given["steps"])}
    reversals = expected_reversals(app, release, target)
    if (drafted := drafted_rollback_plan(release, target, reversals)) is not None:
        return drafted.dump() | ({"steps": list(given["steps"])} if given["steps"] else {})
    # Gate RollbackPlan would stay closed, and the edit that opens it would void the approval.
    refusals = (refuse_strategy(Strategy.HELM_ROLLBACK, "the usual plan", each, reversals) for each in reversals)
    cause = next((f" ({each.message})" for each in refusals if each is not None), "")
    msg = f"Helm cannot roll this release back{cause}: {_DESCRIBE_ROLLBACK}"
    raise click.UsageError(msg)


def _request(
    app: App,
    release: Release,
    target: Environment,
    action: Action,
    plan: Mapping[str, Any],
    fields: Mapping[str, Any],
) -> Emergency:
    incident = incident_of(
        fields["incident"], fields["severity"], fields["opened_at"], f"{app.now():%Y-%m-%dT%H:%M:%SZ}"
    )
    freezes = freezes_to_ask_for(app, (), fields["freezes"])
    return Emergency(
        release, target, action, incident, plan, fields["reason"], fields["security"], freezes, fields["name"]
    )


def _raise(app: App, request: Emergency, timeout: timedelta, *, current_values: bool = False) -> None:
    """Create the change and the promotions, and print the command that approves the change."""
    release, target, action = request.release, request.target, request.action
    way = environments_to_pass(app, request)
    change, result = ensure_emergency_change(app, request)
    _show(app, change, CHANGE_REQUEST.plural, result)
    name = change["metadata"]["name"]
    reason = None if action is Action.DEPLOY else request.reason
    promotion, result = ensure_promotion(
        app,
        release.metadata.name,
        target.metadata.name,
        name,
        action,
        reason,
        request.removal,
        current_values=current_values,
        earlier_secrets=request.earlier_secrets,
        for_emergency=True,
    )
    _show(app, promotion, PROMOTION.plural, result)
    tests = promote_for_tests(app, release.metadata.name, way)
    for test, result in tests:
        _show(app, test, PROMOTION.plural, result)
    change_request = _assessed(app, name, timeout)
    if app.as_data:
        output.show_data(app, {"change": change_request.dump(), "promotion": promotion})
        return
    if created := [test for test, result in tests if result == "created"]:
        change_request = _with_tests_under_way(change_request, release, created)
    DryRun(app, release.metadata.name, target.metadata.name, action, request.removal).note_waiting_work(name)
    _tell(app, change_request, target)


def _with_tests_under_way(change: ChangeRequest, release: Release, tests: Sequence[Manifest]) -> ChangeRequest:
    """Drop the advice to create test promotions, which the operator may have given before these existed."""
    name, stack = release.metadata.name, change.metadata.namespace
    environments = ", ".join(test["spec"]["environmentRef"]["name"] for test in tests)
    message = f"{name} has to pass {environments}, and is on its way: see lockflight -n {stack} why {name}"
    obstacles = tuple(
        each.with_fields(message=message)
        if each.gate == reasons.ORDER and each.reason == reasons.UPSTREAM_NOT_PASSED
        else each
        for each in change.status.obstacles
    )
    return change.with_fields(status=change.status.with_fields(obstacles=obstacles))


def _assessed(app: App, name: str, timeout: timedelta) -> ChangeRequest:
    """The change with the required approvals, or its current state after the timeout."""

    def look() -> ChangeRequest | None:
        change_request = get(app, ChangeRequest, name)
        judged = change_request.status.observed_generation == change_request.metadata.generation
        return (
            change_request
            if judged and (change_request.status.how_to_approve or _needs_input(change_request))
            else None
        )

    try:
        return wait_for(app, timeout, look, lambda: f"the operator has not assessed change {name} yet")
    except TimedOutError, NotFoundError:
        return get(app, ChangeRequest, name)


def _needs_input(change: ChangeRequest) -> bool:
    """Whether the change lacks something that a person has to add."""
    return change.status.plan_digest is not None and change.status.waits_for is not None


def _tell(app: App, change: ChangeRequest, target: Environment) -> None:
    status = change.status
    roles = [need.role for need in status.roles_asked]
    control = target.spec.change_control
    if control is not None and control.emergency is not None:
        roles = [need.role for need in control.emergency.approvals]
    for _, text in undone_rows(change):
        note(f"! {text}")
    if status.waits_for:
        output.line(f"waiting for: {status.waits_for}")
    # An edit would void the approval, so what is missing comes first.
    for step in steps_to_complete(change, ()) if status.missing_statements else ():
        output.line(instruction(step))
    awaits_override = any(each.override and not each.override_requested for g in status.obstacles for each in g.freezes)
    for role in () if status.missing_statements else roles or ["ROLE"]:
        # Asking for an override makes another version, which the command shows before it asks.
        unbound = app.command(f"approve {change.metadata.name} --role {role}")
        output.line(f"approve: {unbound if awaits_override else approve_command(change, f'--role {role}')}")
    if status.how_to_approve:
        output.line(f"or with kubectl: {status.how_to_approve}")
    if status.obstacles:
        output.line(f"{HEADING}:")
    for obstacle, ways_past in describe_closed_gates(change):
        output.line(obstacle, 2)
        for text in ways_past:
            output.line(text, 4)


def _show(app: App, written: Manifest, plural: str, result: str) -> None:
    if not app.as_data:
        output.show_object(app, written, plural, result)
