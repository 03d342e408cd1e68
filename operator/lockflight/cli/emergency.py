"""``emergency rollback`` and ``emergency deploy``: create all objects for an emergency with one command."""

from collections.abc import Callable, Mapping, Sequence
from datetime import timedelta
from typing import Any

import click

from lockflight.api.changerequest import ChangeRequest, Strategy
from lockflight.api.environment import Environment
from lockflight.api.kinds import CHANGE_REQUEST, PROMOTION, RELEASE
from lockflight.api.promotion import Action
from lockflight.api.release import Release
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.changelife import incident_of, incident_options
from lockflight.cli.client import Manifest
from lockflight.cli.commands import Group, NotFoundError, TimedOutError
from lockflight.cli.manifests.components import build_components, manifests_options, registry_for
from lockflight.cli.objects import first_problem, get, parse, wait_for
from lockflight.cli.options import DURATION, application_argument, environment_option, release_argument, release_version
from lockflight.cli.promote import ensure_promotion
from lockflight.cli.release import ensure_release, read_surroundings, source
from lockflight.cli.releasespec import Origin, build, components, with_release_names
from lockflight.cli.rollback import note_scaling, ran_before, runs_there
from lockflight.operations.emergencies import NOT_ASSESSED, Emergency, drafted_rollback_plan, ensure_emergency_change
from lockflight.operations.rollbacks import why_no_way_back
from lockflight.policy.changes.asked import roles_asked
from lockflight.policy.changes.obstacles import HEADING, describe_closed_gates

_DESCRIBE_ROLLBACK = "describe it with --strategy RollForward|Restore|Manual and --step"


@click.group(cls=Group)
def emergency() -> None:
    """Roll back or promote a release because of an incident, with a single command.

    Creates the change, the promotion and, if needed, the release. Prints the command with which somebody on call
    approves it, and everything that would still hold it, such as a freeze. You cannot approve it yourself.
    """


def _common(command: Callable[..., None]) -> Callable[..., None]:
    for option in (
        pass_app,
        command_options,
        click.option(
            "--timeout",
            type=DURATION,
            default="30s",
            show_default=True,
            help="How long to wait for the operator's assessment.",
        ),
        click.option("--name", help="Name of the change object. [default: INCIDENT-RELEASE-ENVIRONMENT]"),
        click.option("--past-freeze", "freezes", multiple=True, help="Freeze to override; repeat."),
        click.option("--step", "steps", multiple=True, help="A rollback step; repeat, in order."),
        click.option("--strategy", type=click.Choice([s.value for s in Strategy]), help="Rollback strategy."),
        click.option(
            "--security-impact",
            "security",
            metavar="TEXT",
            default=NOT_ASSESSED,
            help="Impact on security. [default: that the review has to assess it]",
        ),
        click.option("--reason", help="Reason. [default: the incident's number]"),
        incident_options,
        environment_option,
    ):
        command = option(command)
    return command


@emergency.command()
@application_argument
@click.option("--to", metavar="RELEASE", help="Release to roll back to. [default: the previous verified one]")
@_common
def rollback(app: App, *, environment: str, application: str | None, to: str | None, **given: Any) -> None:
    """Roll back to the previous release. APPLICATION is optional if only one runs in the environment."""
    target = get(app, Environment, environment)
    release = get(app, Release, to) if to else ran_before(app, target, runs_there(app, target, application))
    plan = {"strategy": given["strategy"] or Strategy.HELM_ROLLBACK, "steps": list(given["steps"])}
    note_scaling(target, release.spec.application)
    _raise(app, release, target, Action.ROLLBACK, plan, given)


@emergency.command()
@release_argument
@click.option("--application", help="To create RELEASE: its application.")
@click.option("--version", callback=release_version, help="To create RELEASE: its semantic version.")
@click.option("--chart", metavar="REF", help="To create RELEASE: oci://HOST/PATH[:VERSION][@DIGEST].")
@click.option(
    "--component",
    "named",
    metavar="NAME=REF",
    multiple=True,
    help="To create RELEASE: a component and its chart, or NAME=manifests; repeat, in the order of deployment.",
)
@manifests_options
@click.option(
    "--release-name",
    "release_names",
    metavar="[COMPONENT=]NAME",
    multiple=True,
    help="To create RELEASE: name of a component's Helm release, as after an adoption; repeat.",
)
@click.option("--digest", metavar="sha256:…", help="To create RELEASE: digest of the chart.")
@click.option(
    "--values",
    metavar="FILE",
    multiple=True,
    help="To create RELEASE: values file; repeat; later files take precedence.",
)
@click.option("--from-git", is_flag=True, help="To create RELEASE: read branch, tag, and authors from Git.")
@click.option(
    "--hotfix-of", metavar="RELEASE", help="To create RELEASE as a hotfix of this release, which runs in production."
)
@_common
def deploy(
    app: App,
    *,
    release: str,
    environment: str,
    application: str | None,
    version: str | None,
    chart: str | None,
    digest: str | None,
    values: Sequence[str],
    from_git: bool,
    hotfix_of: str | None,
    named: Sequence[str] = (),
    manifests: Sequence[str] = (),
    push: str | None = None,
    plain_http: bool = False,
    helm: str = "helm",
    release_names: Sequence[str] = (),
    **given: Any,
) -> None:
    """Promote RELEASE to an environment. With --chart, --component, or --manifests, it is created first."""
    from pydantic import ValidationError

    registry = registry_for(manifests, push, helm, plain_http=plain_http)
    target = get(app, Environment, environment)
    if chart or named or manifests:
        if not application or not version:
            option = "--chart" if chart else "--manifests" if manifests else "--component"
            msg = f"{option} creates a release: also give --application and --version"
            raise click.UsageError(msg)
        try:
            built = build_components(app, application, version, manifests, named, registry) if manifests else None
            parts = components(
                version,
                chart=chart,
                chart_version=None,
                repository=None,
                digest=digest,
                named=named,
                values=values,
                built=built.components if built else None,
            )
            known = read_surroundings(app, application, hotfix_of) if from_git else None
            origin = source(version, {}, from_git=from_git, surroundings=known)
            spec = build(application, version, parts, origin, None, (), None, Origin(None, hotfix_of, ()))
            spec = with_release_names(spec, release_names)
        except ValidationError as error:
            raise click.UsageError(first_problem(error)) from error
        spec = built.push(spec) if built else spec
        created, result = ensure_release(app, release, spec, None)
        _show(app, created, RELEASE.plural, result)
        release_object = parse(Release, created)
    else:
        release_object = get(app, Release, release)
    drafted = drafted_rollback_plan(release_object, target)
    plan = {"strategy": given["strategy"], "steps": list(given["steps"])} if given["strategy"] else None
    if plan is None and drafted is None:
        msg = f"Helm cannot roll this release back: {_DESCRIBE_ROLLBACK}"
        raise click.UsageError(msg)
    uses_helm = plan is None and drafted is not None and drafted.strategy is Strategy.HELM_ROLLBACK
    if uses_helm and (obstacle := why_no_way_back(app, target, release_object.spec.application)):
        # Gate RollbackPlan would stay closed, and the edit that opens it would void the approval.
        msg = f"Helm cannot return to what was last verified, because {obstacle}: {_DESCRIBE_ROLLBACK}"
        raise click.UsageError(msg)
    _raise(app, release_object, target, Action.DEPLOY, plan or (drafted.dump() if drafted else {}), given)


def _raise(
    app: App,
    release: Release,
    target: Environment,
    action: Action,
    plan: Mapping[str, Any],
    fields: Mapping[str, Any],
) -> None:
    """Create the change and the promotion, and print the command that approves the change."""
    incident = incident_of(
        fields["incident"], fields["severity"], fields["opened_at"], f"{app.now():%Y-%m-%dT%H:%M:%SZ}"
    )
    request = Emergency(
        release, target, action, incident, plan, fields["reason"], fields["security"], fields["freezes"], fields["name"]
    )
    change, result = ensure_emergency_change(app, request)
    _show(app, change, CHANGE_REQUEST.plural, result)
    name = change["metadata"]["name"]
    reason = request.reason if action is Action.ROLLBACK else None
    promotion, result = ensure_promotion(app, release.metadata.name, target.metadata.name, name, action, reason)
    _show(app, promotion, PROMOTION.plural, result)
    change_request = _assessed(app, name, fields["timeout"])
    if app.as_data:
        output.show_data(app, {"change": change_request.dump(), "promotion": promotion})
        return
    _tell(app, change_request, target)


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
    except (TimedOutError, NotFoundError):
        return get(app, ChangeRequest, name)


def _needs_input(change: ChangeRequest) -> bool:
    """Whether the change lacks something that a person has to add."""
    return change.status.plan_digest is not None and change.status.waits_for is not None


def _tell(app: App, change: ChangeRequest, target: Environment) -> None:
    name, status = change.metadata.name, change.status
    roles = [need.role for need in roles_asked(status)]
    control = target.spec.change_control
    if control is not None and control.emergency is not None:
        roles = [need.role for need in control.emergency.approvals]
    if status.waits_for:
        output.line(f"waiting for: {status.waits_for}")
    # An edit would void the approval, so what is missing comes first.
    for role in () if status.missing_statements else roles or ["ROLE"]:
        output.line(f"approve: lockflight -n {app.namespace} approve {name} --role {role}")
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
