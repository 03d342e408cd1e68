"""Defines the options of ``adopt``, and chooses its form: ``command.py``, ``single.py``, or ``team.py``.

To adopt is to draft a Release that describes what already runs, so that Lockflight takes over without a restart.
"""

import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

import click

from lockflight.api.common import Tier
from lockflight.builders.adoption.steps import HELM_RECORDS, SECRET_VALUES
from lockflight.builders.adoption.withheld import Secrecy
from lockflight.builders.manifests.programs import Registry
from lockflight.builders.release_spec import pair
from lockflight.builders.stack_values import LabelType, read_stack
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import Command
from lockflight.cli.options import helm_option, release_version, root_option
from lockflight.cli.rules.stack import group_prefix_option
from lockflight.cli.rules.stack_deployers import deployer_options, plain_http_option
from lockflight.cli.targets.adoption.command import Options, adopt_tool_objects, print_secrets, values_secret
from lockflight.cli.targets.adoption.single import SingleOptions, adopt_namespace
from lockflight.cli.targets.adoption.team import TeamOptions, adopt_team

_ONLY_WITH_FROM: Final = ("deployer", "repository", "tool_namespace", "push", "clones", "cluster", "document")


@click.command(cls=Command)
@click.argument("namespaces", metavar="[NAMESPACE]...", nargs=-1)
@click.option("--check", is_flag=True, help="Only say of each service whether it can be adopted. Write no file.")
@click.option(
    "--stack-values",
    metavar="FILE",
    multiple=True,
    help="Values of the stack's chart, such as the team's file of process init; repeat. The applications are added.",
)
@click.option(
    "--env",
    "environments",
    metavar="NAME[=NAMESPACE]",
    multiple=True,
    help="An environment and its namespaces, such as 'uat={application}-uat'; repeat. With --tier, only its name.",
)
@click.option("--tier", type=click.Choice([t.value for t in Tier]), help="For one application: the tier of --env.")
@click.option("--application", type=LabelType(), help="With --tier: name of the application. [default: the stack's]")
@click.option(
    "--version",
    callback=release_version,
    help="Version of the releases. [default: from the image's tag or the chart; 0.0.N with --from]",
)
@click.option("--charts", metavar="oci://…", multiple=True, help="OCI registry and path of charts; repeat.")
@click.option("--repo", metavar="URL", multiple=True, help="Chart repository; repeat.")
@click.option(
    "--only", metavar="NAME", multiple=True, help="Adopt only this service or Helm release; repeat, in order."
)
@click.option("--secret", metavar="KEY", multiple=True, help="Also withhold this value, such as 'smtp.*'; repeat.")
@click.option("--public", metavar="KEY", multiple=True, help="Do not withhold this value; repeat.")
@click.option("--allow-add-ons", is_flag=True, help="Let the environments allow the charts' cluster-scoped objects.")
@click.option(
    "--from",
    "objects",
    metavar="KIND/NAME",
    multiple=True,
    help="Adopt this Application, Kustomization, or HelmRelease in NAMESPACE instead; repeat, in order.",
)
@deployer_options("the tool of --from")
@click.option("--cluster", type=LabelType(), help="With --from: the Cluster to which a central Argo CD deploys it.")
@click.option(
    "--target-context",
    metavar="[CLUSTER=]NAME",
    multiple=True,
    help="Context of a further cluster; repeat. [default: the name of the Cluster]",
)
@click.option(
    "--print",
    "document",
    type=click.Choice([SECRET_VALUES, HELM_RECORDS]),
    help="With --from: only print these Secrets, which a step pipes to kubectl.",
)
@click.option("--push", metavar="oci://HOST/PATH", help="With --from: registry for charts and manifests from Git.")
@plain_http_option
@click.option(
    "--clone",
    "clones",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    multiple=True,
    help="With --from: a local clone to read instead of the Git server; repeat.",
)
@click.option(
    "--output-dir",
    type=click.Path(file_okay=False, path_type=Path),
    default="adopted",
    show_default=True,
    help="Folder for the files.",
)
@helm_option
@group_prefix_option
@root_option
@command_options
@pass_app
def adopt(
    app: App,
    *,
    namespaces: Sequence[str],
    check: bool,
    stack_values: Sequence[str],
    environments: Sequence[str],
    tier: str | None,
    application: str | None,
    version: str | None,
    charts: Sequence[str],
    repo: Sequence[str],
    only: Sequence[str],
    secret: Sequence[str],
    public: Sequence[str],
    allow_add_ons: bool,
    objects: Sequence[str],
    deployer: str | None,
    repository: str | None,
    tool_namespace: str | None,
    push: str | None,
    plain_http: bool,
    clones: Sequence[Path],
    output_dir: Path,
    helm: str,
    root: str,
    group_prefix: str | None,
    cluster: str | None,
    target_context: Sequence[str],
    document: str | None,
) -> None:
    """Bring in what Helm, Argo CD, or Flux has deployed, without a restart.

    It changes nothing in the cluster, and you need permission to read Secrets in the namespaces. With --check, it says
    of each service there whether it is ready, and Lockflight need not be installed. With --stack-values, it writes the
    files for all Helm releases of a team, and prints the steps. The exit code is 1 if any service is refused.

    With one NAMESPACE, --env, and --tier, it prints a Release of one application instead. If you add --from, it builds
    what that object of Argo CD or Flux deploys, with git, kustomize, and helm, writes files, and prints the steps.
    """
    secrecy, sources = Secrecy(secret, public), _sources(charts, repo)
    if not objects:
        _refuse(_ONLY_WITH_FROM, "needs --from KIND/NAME")
    if not objects and not tier:
        _refuse(["application"], "is for one application: add NAMESPACE --env NAME --tier TIER")
        if names := [text for text in environments if "=" not in text]:
            msg = f"--env {names[0]}: write {names[0]}=NAMESPACE, or add --tier TIER for one application"
            raise click.UsageError(msg)
        team = TeamOptions(
            only_checks=check,
            namespaces=namespaces,
            patterns=_by_name(environments, "--env"),
            contexts=_by_name(target_context, "--target-context"),
            stack_values=stack_values,
            sources=sources,
            only=only,
            version=version,
            secrecy=secrecy,
            allows_add_ons=allow_add_ons,
            helm=helm,
            plain_http=plain_http,
            folder=output_dir,
        )
        adopt_team(app, team)
        return
    _refuse(["check", "allow_add_ons"], "is for all services of namespaces: leave out --tier and --from")
    if len(namespaces) != 1 or len(environments) != 1 or not (tier or document):
        msg = "for one application, give one NAMESPACE, one --env NAME, and --tier TIER"
        raise click.UsageError(msg)
    environment = LabelType().convert(environments[0], None, None)
    application = application or (read_stack(stack_values, {}).stack if stack_values else app.namespace)
    if document:
        print_secrets(app, document, namespaces[0], objects, values_secret(application, environment))
        return
    shared: dict[str, Any] = {"namespace": namespaces[0], "environment": environment, "tier": Tier(str(tier))}
    shared |= {"application": application, "version": version, "secrecy": secrecy}
    if not objects:
        _refuse(["stack_values", "target_context"], "is for a team, or for --from: leave out --tier")
        if len(sources) > 1:
            msg = "for one application, give either one --charts (an OCI registry) or one --repo (a chart repository)"
            raise click.UsageError(msg)
        source = next(iter(sources), None)
        adopt_namespace(app, SingleOptions(**shared, source=source, only=only, helm=helm, plain_http=plain_http))
        return
    _refuse(["charts", "repo", "only"], "is for Helm releases: leave it out with --from")
    options = Options(
        **shared,
        objects=objects,
        deployer=deployer,
        repository=repository,
        tool_namespace=tool_namespace,
        registry=Registry((push or "").rstrip("/"), helm, plain_http),
        clones=clones,
        folder=output_dir,
        root=root,
        group_prefix=group_prefix,
        cluster=cluster or "",
        target_context=target_context[-1].removeprefix(f"{cluster}=") if target_context else "",
        stack_values=stack_values,
    )
    adopt_tool_objects(app, options)


def _refuse(names: Sequence[str], cause: str) -> None:
    """Raise click.UsageError if one of these parameters is given."""
    context = click.get_current_context()
    for parameter in context.command.params:
        if parameter.name in names and context.params[parameter.name]:
            msg = f"{parameter.opts[0]} {cause}"
            raise click.UsageError(msg)


def _by_name(texts: Sequence[str], option: str) -> dict[str, str]:
    found = dict(pair(text, option) for text in texts)
    if len(found) < len(set(texts)):
        msg = f"{option} gives one name two values: give one"
        raise click.UsageError(msg)
    return found


def _sources(charts: Sequence[str], repositories: Sequence[str]) -> list[str]:
    for option, scheme, given in (("--charts", "oci", charts), ("--repo", "https", repositories)):
        if not all(re.fullmatch(r"(oci|https?)://[^@\s]+", source) for source in given):
            msg = f"{option}: write {scheme}://HOST/PATH, without a user or a password"
            raise click.UsageError(msg)
    return [*charts, *repositories]
