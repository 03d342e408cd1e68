"""The options that choose a deployer, and ``stack tool-objects``, which prints the objects of Argo CD or Flux."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict, dataclass
from itertools import product
from typing import Any, Final

import click
from pydantic import ValidationError
from pydantic.alias_generators import to_snake

from lockflight.api.address import address_of
from lockflight.api.deployer import Deployer, DeployerType, Tool, tool_in
from lockflight.api.release import DEFAULT_COMPONENT
from lockflight.builders.stack_values import LabelType, StackValues, read_stack
from lockflight.cli import output
from lockflight.cli.commands import Command
from lockflight.cli.options import combined
from lockflight.insight.targets.deployers.application_sets import application_sets
from lockflight.insight.targets.deployers.objects import Placement, tool_objects

DEPLOYER_TYPES: Final = {each.value.lower(): each for each in DeployerType}
_NO_NAMESPACE: Final = "is not the name of a namespace"
_INVALID: Final = {
    "namespace": ("--tool-namespace", _NO_NAMESPACE),
    "control_plane_namespace": ("--control-plane-namespace", _NO_NAMESPACE),
    "runs_in": ("--runs-in", "is neither hub nor the name of a Cluster"),
    "destination": ("--destination", "is neither the name nor the server URL of a cluster"),
}
"""By field of ``spec.deployer``: its option, and what is wrong with a value that is refused."""


@dataclass(frozen=True, slots=True)
class ArgoCDPlace:
    """The fields of ``spec.deployer`` for an Argo CD that does not run beside its Applications and their target."""

    runs_in: str | None = None
    destination: str | None = None
    control_plane_namespace: str | None = None


plain_http_option = click.option("--plain-http", is_flag=True, help="The registry has no TLS.")
component_option = click.option(
    "--component",
    "components",
    metavar="NAME[=HELM_RELEASE]",
    multiple=True,
    help=f"Component that needs the tool's objects, with its releaseName; repeat. [default: {DEFAULT_COMPONENT}]",
)


def deployer_options(default: str) -> Callable[[Callable[..., None]], Callable[..., None]]:
    """Add ``--deployer``, ``--repository``, and ``--tool-namespace``. ``default`` describes the first one's."""
    return combined(
        click.option(
            "--deployer",
            type=click.Choice(list(DEPLOYER_TYPES), case_sensitive=False),
            help=f"Who applies releases. [default: {default}]",
        ),
        click.option(
            "--repository",
            metavar="oci://HOST/PATH",
            help="For Argo CD and Flux: where the operator pushes what they apply.",
        ),
        click.option("--tool-namespace", metavar="NAME", help="Namespace of the tool. [default: argocd, flux-system]"),
    )


def chosen_deployer(
    choice: DeployerType, repository: str | None, namespace: str | None, place: ArgoCDPlace | None = None
) -> Deployer | None:
    """``spec.deployer`` for the options; None for Helm. Raises click.UsageError."""
    fields = {key: value for key, value in asdict(place or ArgoCDPlace()).items() if value is not None}
    if fields and choice is not DeployerType.ARGO_CD:
        msg = f"{_INVALID[next(iter(fields))][0]} is only for --deployer argocd"
        raise click.UsageError(msg)
    if "destination" in fields and "runs_in" not in fields:
        msg = "--destination is only for a central Argo CD: add --runs-in hub, or the Cluster in which it runs"
        raise click.UsageError(msg)
    if choice is DeployerType.HELM:
        if repository or namespace:
            msg = "--repository and --tool-namespace are only for --deployer argocd or flux"
            raise click.UsageError(msg)
        return None
    if not repository:
        msg = f"{choice.product} pulls releases from a registry: give --repository oci://HOST/PATH"
        raise click.UsageError(msg)
    try:
        return Deployer(type=choice, repository=repository.rstrip("/"), namespace=namespace, **fields)
    except ValidationError as error:
        first = error.errors()[0]
        if (field := to_snake(str(first["loc"][0]))) in _INVALID:
            option, cause = _INVALID[field]
            msg = f"{option} {first['input']!r} {cause}"
        else:
            msg = "--repository: write oci://HOST/PATH in lower case, without a login and without a tag"
        raise click.UsageError(msg) from None


def objects_of_stack(values: StackValues, components: Sequence[str], *, plain_http: bool) -> Iterator[dict[str, Any]]:
    """The tool's objects in the hub, for all applications and environments. Raises click.UsageError."""
    for tool, placement in _placements(values, components, (), (), ""):
        yield from tool_objects(tool, placement, plain_http=plain_http)


def _placements(
    values: StackValues,
    components: Sequence[str],
    applications: Sequence[str],
    environments: Sequence[str],
    cluster: str,
) -> Iterator[tuple[Tool, Placement]]:
    """What the tools that run in ``cluster`` deploy, there or elsewhere. Raises click.UsageError."""
    own_applications = values.applications or [values.stack]
    own_environments = [environment.name for environment in values.environments]
    for option, given, own in (
        ("--application", applications, own_applications),
        ("--env", environments, own_environments),
    ):
        if unknown := [name for name in given if name not in own]:
            msg = f"{option} {unknown[0]}: stack {values.stack} has {', '.join(own)}"
            raise click.UsageError(msg)
    chosen = (each for each in values.environments if each.name in (environments or own_environments))
    for environment, application in product(chosen, applications or own_applications):
        names = dict.fromkeys(_helm_release(application, text) for text in components or [""])
        target = environment.namespace(application)
        for destination, name in product(sorted(environment.clusters()), names):
            tool = tool_in(environment.spec.deployer, destination)
            if tool and tool.cluster(address_of(destination, target)) == cluster:
                placement = Placement(values.stack, environment.name, application, target, name)
                yield tool, placement.in_cluster(tool, destination)


def _helm_release(application: str, text: str) -> str:
    component, _, helm_release = (text or DEFAULT_COMPONENT).partition("=")
    component = LabelType().convert(component, None, None)
    return helm_release or f"{application}-{component}"


@click.command("tool-objects", cls=Command)
@click.option(
    "--stack-values", metavar="FILE", multiple=True, required=True, help="Values of the stack's chart; repeat."
)
@click.option("--application", "applications", multiple=True, help="Only this application; repeat.")
@component_option
@click.option("--env", "environments", metavar="NAME", multiple=True, help="Only this environment; repeat.")
@click.option("--cluster", metavar="NAME", default="", help="For the tools in this cluster. [default: the hub]")
@click.option(
    "--application-set", "as_sets", is_flag=True, help="Print ApplicationSets that generate the Applications."
)
@plain_http_option
def print_tool_objects(
    *,
    stack_values: Sequence[str],
    applications: Sequence[str],
    components: Sequence[str],
    environments: Sequence[str],
    cluster: str,
    plain_http: bool,
    as_sets: bool,
) -> None:
    """Print the objects with which Argo CD or Flux deploys a new component.

    For each environment with such a deployer, that is an Application, or an OCIRepository and a Kustomization. Create
    them once, with kubectl create. They deploy nothing until a promotion pins an artifact.

    An ApplicationSet can be applied again at any time. Name all of its components, not only the new one.
    """
    values = read_stack(stack_values, {})
    placements = list(_placements(values, components, applications, environments, cluster))
    if not placements:
        msg = (
            f"neither Argo CD nor Flux deploys these environments in {f'cluster {cluster}' if cluster else 'the hub'}: "
            "set spec.deployer in the stack's values, or name another --cluster"
        )
        raise click.ClickException(msg)
    in_sets = [(tool, each) for tool, each in placements if as_sets and tool.type is DeployerType.ARGO_CD]
    if as_sets and not in_sets:
        msg = "--application-set is only for Argo CD, but Flux deploys these environments: leave it out"
        raise click.UsageError(msg)
    others = (pair for pair in placements if pair not in in_sets)
    objects = [obj for tool, each in others for obj in tool_objects(tool, each, plain_http=plain_http)]
    output.show_documents([*application_sets(in_sets), *objects])
