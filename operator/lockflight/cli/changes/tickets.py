"""``tickets check``: whether an instance of ServiceNow or Jira works with the connector."""

import asyncio
import base64
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

import click
from pydantic import ValidationError

from lockflight.adapters.clock import SystemClock
from lockflight.adapters.tickets import open_system
from lockflight.api.changesystem import ChangeSystem
from lockflight.api.common import ChangeType, RiskLevel, RoleCount
from lockflight.api.environment import Environment
from lockflight.api.in_force import as_written
from lockflight.api.kinds import BY_NAME
from lockflight.builders.release_spec import read_values
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import Group
from lockflight.cli.findings import end_with_summary, show_finding
from lockflight.cli.options import DURATION, unresolved_root_option
from lockflight.connector.rehearsal import Rehearsal
from lockflight.insight.doctor.survey import Finding
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.memory import files
from lockflight.operations.common.discovery import DEFAULT_ROOT
from lockflight.operations.common.errors import ForbiddenError
from lockflight.policy.approvals.required import merge_role_counts
from lockflight.policy.changes.ticket_roles import relayed_roles
from lockflight.policy.changes.tickets import required_system
from lockflight.policy.rules.effective import normal_change_approvals
from lockflight.writers.notes import note

_LOGIN_KEYS: Final = ("clientId", "clientSecret", "username", "password", "apiKey", "token")


@dataclass(frozen=True, slots=True)
class _Trial:
    """The ticket to try."""

    type: ChangeType
    risk: RiskLevel
    quorums: Sequence[RoleCount]
    wait: timedelta


def _quorums_given(_context: click.Context, _option: click.Parameter, texts: Sequence[str]) -> tuple[RoleCount, ...]:
    try:
        pairs = dict(text.split("=") for text in texts)
        return tuple(RoleCount(role=role, count=int(count)) for role, count in pairs.items())
    except ValueError as error:
        msg = "use a role and a number from 1 to 10, such as cab=2"
        raise click.BadParameter(msg) from error


@click.group(cls=Group)
def tickets() -> None:
    """Check the connection to ServiceNow or Jira Service Management."""


@tickets.command()
@click.argument("name", required=False)
@click.option("--file", "path", metavar="FILE", help="Read the ChangeSystem from this file instead of the cluster.")
@click.option(
    "--login",
    "folder",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    metavar="DIRECTORY",
    help="Has one file for each key of the Secret, such as username and password. [default: the Secret in the cluster]",
)
@click.option(
    "--type",
    "change_type",
    type=click.Choice([each.value for each in ChangeType], case_sensitive=False),
    default=ChangeType.NORMAL.value,
    show_default=True,
    help="Type of the ticket.",
)
@click.option(
    "--risk",
    type=click.Choice([each.value for each in RiskLevel], case_sensitive=False),
    default=RiskLevel.MEDIUM.value,
    show_default=True,
    help="Risk of the change, which may decide who is asked.",
)
@click.option(
    "--approvals",
    multiple=True,
    callback=_quorums_given,
    metavar="ROLE=COUNT",
    help="What the ticket has to wait for; repeatable. [default: what the environments with this ChangeSystem require]",
)
@click.option(
    "--wait", type=DURATION, default="10m", show_default=True, help="How long to wait for an approval; 0s not to."
)
@click.option("--read-only", is_flag=True, help="Create no ticket: check only the login, blackouts, and members.")
@unresolved_root_option
@command_options
@pass_app
def check(
    app: App,
    *,
    name: str | None,
    path: str | None,
    folder: Path | None,
    change_type: str,
    wait: timedelta,
    risk: str,
    approvals: Sequence[RoleCount],
    read_only: bool,
) -> None:
    """Take a ticket through its life, and show missing rights, fields, and states.

    Use a test instance: this creates a real ticket with the connector's account, and asks real people for approval. At
    the end, the ticket is closed or canceled. NAME is a ChangeSystem; with --file and --login, no cluster is needed.
    """
    needs_cluster = path is None or folder is None
    root = app.root if needs_cluster else app.chosen_root or DEFAULT_ROOT
    system = _system(app, name, path, root)
    secret = login_in(folder, _LOGIN_KEYS) if folder else _login_of(app, system, root)
    if needs_cluster and not approvals and not read_only:
        approvals = _quorums_required(app, system, root, ChangeType(change_type), RiskLevel(risk))
    trial = None if read_only else _Trial(ChangeType(change_type), RiskLevel(risk), approvals, wait)
    findings = asyncio.run(_rehearse(app, system, secret, trial))
    end_with_summary(app, findings)


def _system(app: App, name: str | None, path: str | None, root: str) -> ChangeSystem:
    if (name is None) == (path is None):
        msg = "give either the name of a ChangeSystem or --file"
        raise click.UsageError(msg)
    manifest = dict(read_values(path, "--file") if path else app.api.get(BY_NAME["ChangeSystem"], root, name or ""))
    if isinstance(manifest.get("metadata"), dict):
        manifest["metadata"] = {"namespace": root, **manifest["metadata"]}
    try:
        system = as_written(ChangeSystem.model_validate(manifest))
    except ValidationError as error:
        first = error.errors()[0]
        msg = f"{path or name} is not a valid ChangeSystem: {'.'.join(map(str, first['loc']))}: {first['msg']}"
        raise click.UsageError(msg) from error
    # In the cluster, the API server enforces both.
    spec, host = system.spec, system.spec.url.split("/")[2].partition(":")[0]
    if not spec.url.startswith("https://") and host not in ("127.0.0.1", "localhost"):
        msg = "credentials are only sent over TLS: use https:// in spec.url"
        raise click.UsageError(msg)
    if (spec.jira is not None) != (spec.type == "Jira"):
        msg = "spec.jira is required with type Jira, and only allowed there"
        raise click.UsageError(msg)
    return system


def _quorums_required(
    app: App, system: ChangeSystem, root: str, change_type: ChangeType, risk: RiskLevel
) -> tuple[RoleCount, ...]:
    """The highest quorums of the environments that use the system, in the roles that its tickets can give."""
    environments: list[Environment] = []
    try:
        for manifest in app.api.list(BY_NAME["Environment"], None):
            with suppress(ValidationError):
                environments.append(Environment.model_validate(manifest))
    except ForbiddenError:
        note("You may not list all environments, so their quorums are not checked: give them with --approvals.")
    required: list[Sequence[RoleCount]] = []
    for stack in sorted({each.metadata.namespace for each in environments} - {root}):
        rules = [each for each in environments if each.metadata.namespace in (stack, root)]
        for effective in StackObjects(stack, root, rules, datetime.now(UTC)).effective_environments.values():
            control = effective.spec.change_control
            if control is None or required_system(effective) != system.metadata.name:
                continue
            if change_type is ChangeType.NORMAL and control.normal:
                required.append(normal_change_approvals(control.normal, risk))
            elif change_type is ChangeType.EMERGENCY and control.emergency:
                required.append(control.emergency.approvals)
    return tuple(need for need in merge_role_counts(required) if need.role in relayed_roles(system.spec))


def login_in(folder: Path, keys: Sequence[str]) -> Mapping[str, bytes]:
    """Read a login from a folder that has a file for each key of a Secret. Missing keys are left out."""
    secret = {}
    for file in (folder / key for key in keys if (folder / key).is_file()):
        try:
            secret[file.name] = files.read(file, files.MAX_KEY_BYTES)
        except OSError as error:
            msg = f"--login {file}: {error.strerror}"
            raise click.UsageError(msg) from error
    return secret


def _login_of(app: App, system: ChangeSystem, root: str) -> Mapping[str, bytes]:
    data = app.api.config("Secret", root, system.spec.secret_ref.name).get("data") or {}
    return {key: base64.b64decode(value) for key, value in data.items()}


async def _rehearse(app: App, system: ChangeSystem, secret: Mapping[str, bytes], trial: _Trial | None) -> list[Finding]:
    findings: list[Finding] = []

    def report(finding: Finding) -> None:
        findings.append(finding)
        show_finding(app, finding)

    clock = SystemClock()
    adapter = open_system(system.spec, secret, clock)
    try:
        if trial is None:
            await Rehearsal(system, adapter, clock, report, note).read_only()
        else:
            rehearsal = Rehearsal(system, adapter, clock, report, note, trial.risk, trial.quorums)
            await rehearsal.run(trial.type, trial.wait)
    finally:
        await adapter.close()
    return findings
