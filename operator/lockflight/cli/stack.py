"""``stack``: generates a new stack, and determines what a chart needs there."""

import subprocess
from typing import Any

import click
import yaml

from lockflight.api.common import Tier
from lockflight.assets import asset
from lockflight.cli import output
from lockflight.cli.commands import Group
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
) -> None:
    """Print a new stack: namespaces, rights and environments, ready for kubectl apply.

    People are groups named after the stack (NAME-developers, NAME-cab, …); for anything else start from --values.
    With --deployer argocd or flux, it also prints the tool's objects for each component.

    If the cluster has a release process, copy a team's file instead: this stack may be less strict than its rules.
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
