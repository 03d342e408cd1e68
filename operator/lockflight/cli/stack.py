"""``stack``: generates a new stack, and determines what a chart needs there."""

import subprocess
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

import click
import yaml

from lockflight.api.common import Meta, Tier
from lockflight.api.environment import Environment, EnvironmentSpec
from lockflight.assets import asset
from lockflight.cli import output
from lockflight.cli.app import App
from lockflight.cli.commands import CliError, Group
from lockflight.cli.objects import list_all
from lockflight.cli.options import root_option
from lockflight.cli.stack_deployers import (
    DEPLOYER_TYPES,
    chosen_deployer,
    component_option,
    deployer_options,
    objects_of_stack,
    plain_http_option,
    print_tool_objects,
)
from lockflight.cli.stack_rights import rights
from lockflight.cli.stack_values import LabelType, read_stack, starter
from lockflight.insight.needs.rules import MissingRules, Rule, Want, missing_rules, name_of
from lockflight.policy.approvals.required import baseline_for_tier
from lockflight.policy.environments.effective import merge_baseline

__all__ = ["MissingRules", "Rule", "Want", "init", "missing_rules", "name_of", "rights", "stack", "starter"]


class _Tiers(click.ParamType[list[Tier]]):
    name = "tiers"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> list[Tier]:
        if isinstance(value, list):
            return value
        try:
            tiers = {Tier(name.strip()) for name in value.split(",")}
        except ValueError:
            self.fail(f"{value!r}: name tiers of {', '.join(Tier)}, separated by commas", param, ctx)
        return sorted(tiers, key=lambda tier: tier.rank)


def render_stack(helm: str, namespace: str, values: dict[str, Any]) -> str:
    """The manifests of the chart lockflight-stack. Raises click.ClickException."""
    command = [
        helm,
        "template",
        values["stack"],
        str(asset("charts/lockflight-stack")),
        "--namespace",
        namespace,
        "--values",
        "-",
    ]
    try:
        result = subprocess.run(command, input=yaml.safe_dump(values), capture_output=True, text=True, check=True)
    except FileNotFoundError:
        msg = f"{helm} was not found: install Helm, name it with --helm, or print the values with --values"
        raise click.ClickException(msg) from None
    except subprocess.CalledProcessError as error:
        raise click.ClickException(error.stderr.strip()) from None
    return result.stdout


group_prefix_option = click.option(
    "--group-prefix",
    metavar="TEXT",
    help="Prefix of the groups' names; '' to share the groups among stacks. [default: the stack's name and -]",
)


@click.group(cls=Group)
def stack() -> None:
    """Set up a stack: a namespace with its chain of environments."""


stack.add_command(rights)
stack.add_command(print_tool_objects)


@stack.command()
@click.argument("name", type=LabelType())
@click.option(
    "--application",
    "applications",
    type=LabelType(),
    multiple=True,
    help="Application; repeat. [default: the name of the stack]",
)
@click.option(
    "--tiers",
    type=_Tiers(),
    default="Integration,Production",
    show_default=True,
    help="Tiers, with one environment each.",
)
@click.option(
    "--gitops",
    is_flag=True,
    help="Also create the service account NAME/gitops, with which Argo CD or Flux can sync releases.",
)
@deployer_options("helm")
@component_option
@plain_http_option
@group_prefix_option
@click.option(
    "--values", "values_only", is_flag=True, help="Print values for the chart lockflight-stack instead of manifests."
)
@click.option("--offline", is_flag=True, help="Do not compare the stack with the baselines in a cluster.")
@root_option
@click.option(
    "--helm", envvar="LOCKFLIGHT_HELM_BINARY", default="helm", show_default=True, help="Path of the helm program."
)
def init(
    *,
    name: str,
    applications: tuple[str, ...],
    tiers: list[Tier],
    gitops: bool,
    group_prefix: str | None,
    values_only: bool,
    root: str,
    helm: str,
    deployer: str | None = None,
    repository: str | None = None,
    tool_namespace: str | None = None,
    components: tuple[str, ...] = (),
    plain_http: bool = False,
    offline: bool = False,
) -> None:
    """Print a new stack: namespaces, rights and environments, ready for kubectl apply.

    People are groups named after the stack (NAME-developers, NAME-cab, …); for anything else start from --values.
    With --deployer argocd or flux, it also prints the tool's objects for each component.

    If you can read a cluster, it warns of environments that are less strict than the baselines there allow.
    """
    values = starter(name, applications, tiers, group_prefix=group_prefix)
    chosen = chosen_deployer(DEPLOYER_TYPES[deployer or "helm"], repository, tool_namespace)
    if (components or plain_http) and (chosen is None or values_only):
        msg = "--component and --plain-http are for the tool's objects: add --deployer, and leave out --values"
        raise click.UsageError(msg)
    if chosen is not None:
        for environment in values["environments"]:
            environment["spec"]["deployer"] = chosen.dump()
    objects = list(objects_of_stack(read_stack((), values), components, plain_http=plain_http)) if chosen else []
    if gitops:
        values["gitops"] = {"serviceAccount": "gitops"}
    if root != "lockflight-system":
        values["operator"] = {"namespace": root, "serviceAccount": "lockflight"}
    click.echo(yaml.safe_dump(values, sort_keys=False) if values_only else render_stack(helm, root, values), nl=False)
    if objects and not values_only:
        click.echo("---")
        output.show_documents(objects)
    if not offline:
        # The stack is also written without a cluster, or without the right to read it.
        with suppress(click.ClickException, CliError):
            _compare_with_cluster(click.get_current_context().ensure_object(App), values, root)


def _compare_with_cluster(app: App, values: Mapping[str, Any], root: str) -> None:
    """Warn of what keeps a new stack from working in the caller's cluster. Raises CliError."""
    if app.root != root:
        output.note(f"! the operator runs in {app.root}, not in {root}: add --root-namespace {app.root}")
    baselines = list_all(app, Environment, app.root)
    environments = [
        Environment(
            metadata=Meta(name=each["name"], namespace=values["stack"]),
            spec=EnvironmentSpec.model_validate({"tier": each["tier"], **each["spec"]}),
        )
        for each in values["environments"]
    ]
    for environment in environments:
        effective = merge_baseline(environment, baseline_for_tier(baselines, environment.spec.tier), environments)
        if effective.problems and effective.baseline is not None:
            output.note(
                f"! environment {effective.name} will not be ready: {'; '.join(effective.problems)}. Start from "
                f"--values, and leave out what the baseline {app.root}/{effective.baseline.metadata.name} sets"
            )
