"""``stack``: generates a new stack, and determines what a chart needs there."""

import subprocess
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

import click
import yaml

from lockflight.api.common import Meta, Tier
from lockflight.api.deployer import HUB, Deployer, DeployerType, Tool, tool_in
from lockflight.api.environment import Environment, EnvironmentSpec
from lockflight.assets import asset
from lockflight.builders.stack_values import LabelType, read_stack, starter
from lockflight.cli import output
from lockflight.cli.app import App
from lockflight.cli.commands import Group
from lockflight.cli.options import helm_option, root_option
from lockflight.cli.rules.stack_deployers import (
    DEPLOYER_TYPES,
    ArgoCDPlace,
    chosen_deployer,
    component_option,
    deployer_options,
    objects_of_stack,
    plain_http_option,
    print_tool_objects,
)
from lockflight.cli.rules.stack_rights import rights
from lockflight.operations.common.errors import CliError
from lockflight.operations.common.objects import list_all
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.rules.baselines import baseline_for_tier
from lockflight.policy.rules.effective import merge_baseline
from lockflight.writers.notes import note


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
    return _render(helm, [values["stack"], str(asset("charts/lockflight-stack")), "--namespace", namespace], values)


def render_roles(helm: str, namespace: str) -> str:
    """The roles of the chart lockflight with its default values. Raises click.ClickException."""
    chart = str(asset("charts/lockflight"))
    return _render(helm, ["lockflight", chart, "--namespace", namespace, "--show-only=templates/roles.yaml"], {})


def _render(helm: str, arguments: list[str], values: dict[str, Any]) -> str:
    command = [helm, "template", *arguments, "--values", "-"]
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
@click.option("--runs-in", metavar="CLUSTER", help="For a central Argo CD: hub, or the Cluster in which it runs.")
@click.option("--destination", metavar="NAME|URL", help="How it knows the target cluster. [default: {cluster}]")
@click.option(
    "--control-plane-namespace", metavar="NAME", help="Namespace of Argo CD, if not that of its Applications."
)
@click.option(
    "--namespace-scoped", is_flag=True, help="Label the targets for an Argo CD whose operator gives it no other rights."
)
@component_option
@plain_http_option
@group_prefix_option
@click.option(
    "--values", "values_only", is_flag=True, help="Print values for the chart lockflight-stack instead of manifests."
)
@click.option("--offline", is_flag=True, help="Do not compare the stack with the baselines in a cluster.")
@root_option
@helm_option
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
    deployer: str | None,
    repository: str | None,
    tool_namespace: str | None,
    components: tuple[str, ...],
    plain_http: bool,
    offline: bool,
    runs_in: str | None,
    destination: str | None,
    control_plane_namespace: str | None,
    namespace_scoped: bool,
) -> None:
    """Print a new stack: namespaces, rights and environments, ready for kubectl apply.

    People are groups named after the stack (NAME-developers, NAME-cab, …); for anything else start from --values.
    With --deployer argocd or flux, it also prints the tool's objects for each component.

    If you can read a cluster, it warns of environments that are less strict than the baselines there allow.
    """
    values = starter(name, applications, tiers, group_prefix=group_prefix)
    place = ArgoCDPlace(runs_in, destination, control_plane_namespace)
    chosen = chosen_deployer(DEPLOYER_TYPES[deployer or "helm"], repository, tool_namespace, place)
    values |= _scope_values(chosen) if namespace_scoped else {}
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
    if runs_in not in (None, HUB) and not values_only:
        note(
            f"! Argo CD's part is missing: install the chart lockflight-stack in {runs_in}, too, with the --values of "
            f"this command and cluster: {runs_in}, and create there what stack tool-objects --cluster {runs_in} prints"
        )
    if not offline:
        # The stack is also written without a cluster, or without the right to read it.
        with suppress(click.ClickException, CliError):
            app = click.get_current_context().ensure_object(App)
            _compare_with_cluster(app, values, root)
            _look_for_argo_cd(app, tool_in(chosen, ""))


def _scope_values(deployer: Deployer | None) -> dict[str, Any]:
    """Return the stack's values for ``--namespace-scoped``. Raises click.UsageError."""
    if deployer is None or deployer.type is not DeployerType.ARGO_CD:
        msg = "--namespace-scoped is only for --deployer argocd"
        raise click.UsageError(msg)
    return {"argoCD": {"namespaceScoped": True}}


def _look_for_argo_cd(app: App, tool: Tool | None) -> None:
    """Warn if Argo CD is not where the stack expects it, as with OpenShift GitOps. Raises CliError."""
    if tool is None or tool.type is not DeployerType.ARGO_CD or tool.is_central:
        return
    settings = app.api.items("/api/v1/configmaps?fieldSelector=metadata.name%3Dargocd-cm")
    homes = sorted(each["metadata"]["namespace"] for each in settings)
    if homes and tool.home not in homes:
        option = "--control-plane-namespace" if tool.control_plane_namespace else "--tool-namespace"
        note(f"! Argo CD runs in {join_names(homes, 5)}, not in {tool.home}: add {option} {homes[0]}")


def _compare_with_cluster(app: App, values: Mapping[str, Any], root: str) -> None:
    """Warn of what keeps a new stack from working in the caller's cluster. Raises CliError."""
    if app.root != root:
        note(f"! the operator runs in {app.root}, not in {root}: add --root-namespace {app.root}")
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
            note(
                f"! environment {effective.name} will not be ready: {'; '.join(effective.problems)}. Start from "
                f"--values, and leave out what the baseline {app.root}/{effective.baseline.metadata.name} sets"
            )
