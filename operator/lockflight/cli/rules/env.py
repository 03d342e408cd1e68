"""``env``: shows the requirements of an environment, and who has access to its target namespaces."""

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any

import click

from lockflight.api.environment import Environment, Item
from lockflight.api.promotion import Outcome, Promotion
from lockflight.api.release import Release
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.approvals.rights import RoleHolders
from lockflight.cli.commands import Command, Group
from lockflight.cli.options import environment_argument, root_option
from lockflight.cli.rules.stack_objects import read_stack
from lockflight.insight.rules.rule import changed_settings, describe_versions
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.operations.common.errors import NotFoundError
from lockflight.operations.common.objects import get
from lockflight.operations.releases.builds import Scope
from lockflight.policy.approvals.rights import AssumedRights
from lockflight.policy.common.verdicts import NamedVerdict
from lockflight.policy.gates.demands import entry_requirements, exit_requirements
from lockflight.policy.gates.forecast.forecast_input import ForecastInput
from lockflight.policy.gates.start_decision import sign_offs
from lockflight.policy.history.passed_environments import find_deployment_record
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, PartialInput
from lockflight.policy.targets.places import describe_left_behind
from lockflight.workflow.rules.lookup import calendar_of
from lockflight.writers.notes import note

_PASSED, _MISSING, _UNKNOWN = "given", "missing", "not known"


@click.command("show", cls=Command)
@environment_argument
@click.option("--release", "release", metavar="RELEASE", help="Release for which to show what is missing.")
@root_option
@command_options
@pass_app
def show(app: App, *, environment: str, release: str | None, root: str) -> None:
    """Show entry and exit requirements of an environment, and who can fulfill them.

    With --release, evaluates the gates and shows what is still missing for that release. What you cannot read
    yourself is taken from the release's promotion, if there is one.
    """
    own = get(app, Environment, environment)
    release_object = get(app, Release, release) if release else None
    objects = read_stack(app, root, scope=Scope(release_object))
    effective = objects.effective_environments.get(environment)
    if effective is None:
        msg = f'environments.lockflight.dev "{environment}" not found in {app.namespace}: see {app.command("board")}'
        raise NotFoundError(msg)
    effective = effective.for_release(release_object) if release_object is not None else effective
    stands = _stands(objects, release_object, environment, app.now()) if release_object is not None else None
    calendar = calendar_of(objects, app.namespace, effective)
    inputs, outputs = (
        _item_rows(entry_requirements(effective, calendar), stands, RoleHolders(app)),
        _item_rows(exit_requirements(effective), stands, RoleHolders(app)),
    )
    for rule in (effective.baseline, own, calendar):
        if rule is not None and (versions := describe_versions(rule)):
            name = f"{rule.kind} {rule.metadata.namespace}/{rule.metadata.name}"
            note(f"{name}: {versions}. The edit: {'; '.join(map(str, changed_settings(rule)))}")
    for text in describe_left_behind(own):
        note(f"! {text}")
    if app.as_data:
        content = {"environment": environment, "tier": effective.spec.tier.value, "inputs": inputs, "outputs": outputs}
        output.show_data(
            app, {**content, **({"release": release} if release else {}), "problems": list(effective.problems)}
        )
        return
    _print(environment, effective, release, inputs, outputs)


def _print(
    environment: str,
    effective: EffectiveEnvironment,
    release: str | None,
    inputs: Sequence[Mapping[str, Any]],
    outputs: Sequence[Mapping[str, Any]],
) -> None:
    output.heading(f"{environment}: tier {effective.spec.tier.value}{f', for {release}' if release else ''}")
    for problem in effective.problems:
        output.line(f"closed: {problem}", 2)
    for title, rows in (("Inputs", inputs), ("Outputs", outputs)):
        click.echo()
        output.heading(title)
        if not rows:
            output.line("none", 2)
            continue
        headers = ["what", "given by", "who may", *(["stands", "says"] if release else [])]
        cells = [
            [
                row["name"],
                row["givenBy"],
                ", ".join(row.get("holders", ())) or "-",
                *([row["stands"], row.get("says", "")] if release else []),
            ]
            for row in rows
        ]
        output.show_table(output.table(headers, cells))


def _item_rows(
    items: Sequence[Item], stands: Mapping[str, tuple[str, str]] | None, role_holders: RoleHolders
) -> list[dict[str, Any]]:
    rows = []
    for item in items:
        row: dict[str, Any] = item.dump()
        if item.verb and item.role:
            row["holders"] = list(role_holders.may(item.verb, item.role))
        if stands is not None:
            key = item.gate or ("sign-offs" if item.name.endswith(("sign-off", "sign-offs")) else item.name)
            row["stands"], row["says"] = stands.get(key, (_UNKNOWN, ""))
        rows.append(row)
    return rows


def _stands(objects: StackObjects, release: Release, name: str, now: datetime) -> dict[str, tuple[str, str]]:
    """The state of each requirement for a release, and the reason."""
    forecast_input, promotions = objects.forecast_input(release, name), objects.promotions(release.metadata.name, name)
    latest = max(promotions, key=lambda p: str(p.metadata.creation_timestamp or ""), default=None)
    by_gate = {row.gate: _of_gate(row, forecast_input) for row in forecast_input.verdicts(now)}
    return by_gate | _of_outputs(forecast_input.gate_input, release, name, latest)


def _of_gate(row: NamedVerdict, forecast_input: ForecastInput) -> tuple[str, str]:
    verdict = row.verdict
    if (
        verdict.outcome is Outcome.PASSED
        and row.gate in forecast_input.not_checked
        and forecast_input.by_operator(row.gate) is None
    ):
        return _UNKNOWN, f"not checked: {forecast_input.not_checked[row.gate]}"
    return (_PASSED if verdict.open else _MISSING), "" if verdict.open else verdict.with_command


def _of_outputs(s: PartialInput, release: Release, name: str, latest: Promotion | None) -> dict[str, tuple[str, str]]:
    row = find_deployment_record(s, name)
    if row is not None and row.withdrawn:
        return {"sign-offs": (_MISSING, row.withdrawn)}
    states: dict[str, tuple[str, str]] = {}
    for check in latest.status.verification if latest is not None else ():
        stands = check.outcome.lower() if check.no_tests else _PASSED if check.done else _MISSING
        states[f"verification {check.name}"] = stands, "" if check.state == "Passed" else check.message or check.state
    if row is not None and row.signed:
        states["sign-offs"] = _PASSED, ""
    elif latest is not None and s.effective is not None:
        decisions = sign_offs(latest, s.effective, release, AssumedRights(persons=s.observed.rights.persons))
        states["sign-offs"] = (_PASSED if decisions.complete else _MISSING), decisions.message
    return states


@click.group(cls=Group)
def env() -> None:
    """Show what an environment requires, and who has access to it."""


env.add_command(show)


@env.command()
@environment_argument
@click.option("--draft", is_flag=True, help="Print spec.programs for all programs that currently have access.")
@command_options
@pass_app
def access(app: App, *, environment: str, draft: bool) -> None:
    """Show who may do what in the target namespaces according to RBAC, and through which binding.

    Foreign means granted manually: neither the environment's spec nor a change asked for it. Programs with access
    to all namespaces, such as ingress controllers, are listed separately. The gate AccessLadder ignores them unless
    the environment requires each to be named in spec.programs.
    """
    status = get(app, Environment, environment).status
    rows, programs = status.access, status.programs
    if draft:
        accounts = sorted({(each.namespace, each.name) for each in programs})
        output.show_documents(
            [{"spec": {"programs": [{"namespace": namespace, "name": name} for namespace, name in accounts]}}]
        )
        return
    if app.as_data:
        output.show_data(app, [*(row.dump() for row in rows), *({"program": True, **p.dump()} for p in programs)])
        return
    if not rows:
        output.line(
            f"nobody has access to the target namespaces of {environment}, or access is not monitored in its tier"
        )
    cells = [
        (row.namespace, row.subject, row.level.value, row.via, "foreign" if row.foreign else "as declared")
        for row in rows
    ]
    if rows:
        output.show_table(output.table(["namespace", "who", "level", "by", ""], cells))
    if programs:
        click.echo()
        output.heading("Programs of the cluster")
        of_programs = [(f"{each.namespace}/{each.name}", each.level.value, each.via) for each in programs]
        output.show_table(output.table(["service account", "level", "by"], of_programs))
