"""``rollback`` and ``remove``: roll back or remove an application, and create a change if one is required."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

import click

from lockflight.api.changerequest import ChangePhase, ChangeRequest, ChangeRequestSpec, Strategy
from lockflight.api.common import ChangeType, Ref
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.kinds import CHANGE_REQUEST, PROMOTION
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import AlreadyExistsError, CliError, Command
from lockflight.cli.objects import create, first_problem, get, list_all, parse
from lockflight.cli.options import confirm, environment_option, yes_option
from lockflight.cli.promote import ensure_promotion, note_next_step, requires_change
from lockflight.policy.changes.automatic import promotion_name
from lockflight.policy.environments.waves import environment_targets


def runs_there(app: App, target: Environment, application: str | None) -> TargetStatus:
    """The status of the application, or of the only running one. Raises CliError if it is ambiguous or not running.

    The promotions are included, because the operator updates the Environment's status a moment after a promotion ends.
    """
    name = target.metadata.name
    promotions = [p for p in list_all(app, Promotion, app.namespace) if p.spec.environment_ref.name == name]
    releases = {release.metadata.name: release for release in list_all(app, Release, app.namespace)}
    # If clusters differ, the release that came last is the one to go back from.
    found = sorted(environment_targets(target, promotions, releases), key=lambda row: row.deployed_at)
    targets = sorted({row.application: row for row in found}.values(), key=lambda row: row.application)
    rows = [row for row in targets if application in (None, row.application)]
    if len(rows) == 1:
        return rows[0]
    applications = ", ".join(row.application for row in targets) or "nothing"
    if application:
        msg = f"{application} does not run in {name}, where {applications} runs"
    else:
        msg = f"in {name} runs {applications}: choose the application with --application, or the release with --to"
    raise CliError(msg)


def ran_before(app: App, target: Environment, running: TargetStatus) -> Release:
    """The previous verified release. Raises CliError if there is none."""
    name = target.metadata.name
    deployed = [
        (row.deployed_at, release)
        for release in list_all(app, Release, app.namespace)
        for row in release.status.environments
        if release.spec.application == running.application
        and release.metadata.name != running.release
        and (row.name, row.environment_uid, row.digest) == (name, target.metadata.uid, release.status.digest)
        and row.verified_at is not None
        and row.deployed_at <= running.deployed_at
    ]
    if not deployed:
        msg = (
            f"no verified release of {running.application} ran in {name} before {running.release}: choose one with --to"
        )
        raise CliError(msg)
    return max(deployed, key=lambda pair: pair[0])[1]


@dataclass(frozen=True, slots=True)
class RollbackRequest:
    """A requested rollback or removal, with the options for its change."""

    action: Action
    release: Release
    target: Environment
    reason: str | None = None
    assessment: str | None = None
    steps: tuple[str, ...] = ()
    security: str | None = None

    @property
    def removes(self) -> bool:
        """Whether the application is removed."""
        return self.action is Action.REMOVE


def _request(action: Action, release: Release, target: Environment, fields: dict[str, Any]) -> RollbackRequest:
    reason, assessment, steps = fields["reason"], fields["assessment"], tuple(fields["steps"])
    return RollbackRequest(action, release, target, reason, assessment, steps, fields["security"])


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
        click.option("--reason", help="For a new change: the reason."),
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
    request = _request(Action.ROLLBACK, release, target, given)
    question = f"Roll {running.application} in {environment} back from {running.release} to {release.metadata.name}?"
    # Scripts, which have no terminal, need no --yes: an incident is no time to find out.
    if app.terminal() and not confirm(app, question, yes=yes):
        output.note("nothing was changed")
        return
    before = ran_before(app, target, running) if to is None else None
    _create_promotion(app, request, change or _change_covering_rollback(app, target, running, release, before))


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
    if name is None and requires_change(request.target):
        name, is_new = _change(app, request)
    release, environment = request.release.metadata.name, request.target.metadata.name
    promotion, result = ensure_promotion(app, release, environment, name, request.action)
    output.show_object(app, promotion, PROMOTION.plural, result)
    if app.as_data:
        return
    if is_new:
        output.note(f"waiting for change {name}: somebody else has to run {app.command(f'approve {name} --role ROLE')}")
    note_next_step(app, parse(Promotion, promotion))


def _change_covering_rollback(
    app: App, target: Environment, running: TargetStatus, release: Release, before: Release | None
) -> str | None:
    """The change under which the running release was deployed, if it still covers the rollback."""
    if before is None or before.metadata.name != release.metadata.name:
        return None
    for change in list_all(app, ChangeRequest, app.namespace):
        if change.status.phase in (ChangePhase.IMPLEMENT, ChangePhase.REVIEW) and any(
            (use.environment, use.promotion_uid) == (target.metadata.name, running.promotion_uid)
            for use in change.status.used_by
        ):
            return change.metadata.name
    return None


def _change(app: App, request: RollbackRequest) -> tuple[str, bool]:
    """The only matching open change, or a new one. Also returns whether it is new. Raises CliError."""
    release, environment = request.release.metadata.name, request.target.metadata.name
    fitting = [
        c.metadata.name
        for c in list_all(app, ChangeRequest, app.namespace)
        if c.spec.release == release
        and environment in c.spec.environments
        and c.spec.removes is request.removes
        and not (c.status.phase is not None and (c.status.phase.ended or c.status.phase is ChangePhase.REVIEW))
    ]
    if len(fitting) == 1:
        return fitting[0], False
    if len(fitting) > 1:
        msg = f"{', '.join(sorted(fitting))} all match {release} in {environment}: choose one with --change"
        raise CliError(msg)
    if not request.reason or not request.assessment:
        msg = (
            f"{environment} requires a change, and no open one matches: create it with --reason and "
            "--assessment, or choose one with --change"
        )
        raise CliError(msg)
    return _raised(app, request), True


def _raised(app: App, request: RollbackRequest) -> str:
    from pydantic import ValidationError

    release, environment = request.release.metadata.name, request.target.metadata.name
    verb, suffix = ("remove", "remove") if request.removes else ("back to", "back")
    command = f"lockflight -n {app.namespace} promote {release} --env {environment}"
    plan = {"strategy": Strategy.ROLL_FORWARD, "steps": list(request.steps) or [command]}
    if not request.removes and not request.steps:
        plan = {"strategy": Strategy.HELM_ROLLBACK, "steps": []}
    try:
        spec = ChangeRequestSpec.model_validate(
            {
                "type": ChangeType.NORMAL,
                "title": f"{verb} {release} in {environment}"[:256],
                "reason": request.reason,
                "release_ref": Ref(name=release),
                "action": "Remove" if request.removes else None,
                "environments": (environment,),
                "risk": {"assessment": request.assessment},
                "impact": {"security": request.security or _default_security_impact(request)},
                "rollback_plan": plan,
            }
        )
    except ValidationError as problem:
        raise click.UsageError(first_problem(problem)) from problem
    base = f"{promotion_name(release, environment)}-{suffix}"
    for name in _names(base):
        try:
            created = create(app, ChangeRequest, name, spec.dump())
        except AlreadyExistsError:
            continue
        if not app.as_data:
            output.show_object(app, created, CHANGE_REQUEST.plural, "created")
        return name
    msg = f"too many changes are named {base}: choose one with --change"
    raise CliError(msg)


def _default_security_impact(request: RollbackRequest) -> str:
    if request.removes:
        return "The application is removed, and with it all access to it."
    return f"Security fixes that came after {request.release.metadata.name} are undone."


def _names(base: str) -> Sequence[str]:
    return [base, *(f"{base}-{number}" for number in range(2, 10))]
