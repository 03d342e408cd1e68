"""``stack rights``: prints everything that a chart needs, as values for the chart lockflight-stack."""

import hashlib
import json
from collections.abc import Mapping, Sequence
from typing import Any, Final

import click
import yaml

from lockflight.api.common import Tier
from lockflight.api.release import DEFAULT_COMPONENT
from lockflight.builders.local_chart import LocalChart, downloaded
from lockflight.builders.release_spec import pair
from lockflight.builders.stack_values import LabelType, StackValues, default_values, read_stack, starter
from lockflight.cli.commands import Command
from lockflight.cli.options import helm_option
from lockflight.cli.releases.manifest_components import objects_by_environment
from lockflight.insight.plans.needs.accounts import guard_writers
from lockflight.insight.plans.needs.environments import ChartInEnvironment, chart_needs
from lockflight.insight.plans.needs.rules import Rule, missing_rules
from lockflight.writers.notes import note

_UNKNOWN_RELEASE: Final = "unknown-release"
_UNKNOWN_NAMESPACE: Final = "unknown-namespace"


@click.command(cls=Command)
@click.argument("chart", required=False)
@click.option(
    "--manifests",
    metavar="[ENV=]PATH",
    multiple=True,
    help="Instead of CHART: Kustomize overlay, or folder or file with manifests, as for release create; repeat.",
)
@click.option(
    "--stack-values",
    metavar="FILE",
    multiple=True,
    help="Values of the stack's chart, for its applications and environments; repeat.",
)
@click.option("--stack", type=LabelType(), help="Instead of --stack-values: the stack that `stack init NAME` prints.")
@click.option("--application", type=LabelType(), help="Application of the chart. [default: the stack's only one]")
@click.option("--component", type=LabelType(), help=f"Component of the chart. [default: {DEFAULT_COMPONENT}]")
@click.option("--release-name", metavar="NAME", help="releaseName of the component. [default: APPLICATION-COMPONENT]")
@click.option("--chart-version", metavar="VERSION", help="Version of the chart. [default: the newest]")
@click.option("--repo", metavar="URL", help="Chart repository.")
@click.option(
    "--values",
    "files",
    metavar="FILE",
    multiple=True,
    help="Values file of the release; repeat; later files take precedence.",
)
@click.option("--env-values", metavar="ENV=FILE", multiple=True, help="Values file for one environment; repeat.")
@click.option(
    "--api-versions",
    metavar="GROUP/VERSION[/KIND]",
    multiple=True,
    help="API that the cluster has besides those of Kubernetes, for charts that check for it; repeat.",
)
@click.option("--kube-version", metavar="VERSION", help="Version of the cluster. [default: the one that Helm assumes]")
@click.option("--plain-http", is_flag=True, help="Use HTTP instead of HTTPS for the registry.")
@helm_option
def rights(
    *,
    chart: str | None,
    manifests: Sequence[str],
    stack_values: Sequence[str],
    stack: str | None,
    application: str | None,
    component: str | None,
    release_name: str | None,
    chart_version: str | None,
    repo: str | None,
    files: Sequence[str],
    env_values: Sequence[str],
    api_versions: Sequence[str],
    kube_version: str | None,
    plain_http: bool,
    helm: str,
) -> None:
    """Print everything that CHART, or a component with --manifests, needs in a stack.

    CHART is oci://HOST/PATH, a folder, a .tgz, or a chart's name with --repo. Renders it with Helm, on this machine,
    for each environment, and prints a values file to pass to the chart lockflight-stack with one more -f: the
    deployer's rules, cluster-scoped resources, further namespaces, roles with wildcards, access, and the guard's
    writers. Give it the values of the release: they decide what the chart contains.

    Without --stack-values or --stack, it prints only the deployer's rules.
    """
    # Without the stack, neither environments nor applications are known, so these options could do nothing.
    if not (stack_values or stack) and (application or component or release_name or env_values):
        msg = "--application, --component, --release-name, and --env-values need the stack: add --stack-values FILE"
        raise click.UsageError(msg)
    if bool(chart) == bool(manifests):
        msg = "give either CHART, or --manifests for Kustomize or plain manifests"
        raise click.UsageError(msg)
    # Manifests are not rendered by Helm, and their overlays belong to the environments of a stack.
    if manifests and (files or env_values or repo or chart_version or not (stack_values or stack)):
        msg = "--manifests needs --stack-values FILE or --stack NAME, and takes neither values nor a chart's options"
        raise click.UsageError(msg)
    # --stack stands for the values that `stack init` would print, so that no file has to exist yet.
    start = starter(stack, [application] if application else [], [Tier.INTEGRATION, Tier.PRODUCTION]) if stack else {}
    values = read_stack(stack_values, start) if stack_values or stack else None
    if values is not None and manifests:
        application, component = _application(values, application), component or DEFAULT_COMPONENT
        release = release_name or f"{application}-{component}"
        _print_needs(values, _overlays(manifests, values, application, component), application, release)
        return
    pull = ["--version", chart_version] if chart_version else []
    pull += ["--repo", repo] if repo else []
    pull += ["--plain-http"] if plain_http else []
    options = [f"--api-versions={api}" for api in api_versions]
    options += [f"--kube-version={kube_version}"] if kube_version else []
    with downloaded(helm, chart or "", pull, in_repository=bool(repo)) as path:
        local = LocalChart(helm, path, options)
        # All but the deployer's rules depends on the stack's namespaces and names.
        if values is None:
            _print_rules(local, files)
            return
        application = _application(values, application)
        release = release_name or f"{application}-{component or DEFAULT_COMPONENT}"
        installations = _installations(local, values, application, release, files, env_values)
    _print_needs(values, installations, application, release)


def _application(values: StackValues, name: str | None) -> str:
    applications = values.applications or [values.stack]
    if name in applications or (name is None and len(applications) == 1):
        return name or applications[0]
    cause = f"has no application {name}" if name else "has several applications"
    msg = f"stack {values.stack} {cause}: name one of {', '.join(applications)} with --application"
    raise click.UsageError(msg)


def _installations(
    chart: LocalChart,
    values: StackValues,
    application: str,
    release: str,
    files: Sequence[str],
    env_values: Sequence[str],
) -> list[ChartInEnvironment]:
    """The chart in each environment, with the values in the order in which a promotion merges them."""
    own_files: dict[str, list[str]] = {environment.name: [] for environment in values.environments}
    for name, file in (pair(text, "--env-values") for text in env_values):
        if name not in own_files:
            msg = f"--env-values {name}={file}: stack {values.stack} has the environments {', '.join(own_files)}"
            raise click.UsageError(msg)
        own_files[name].append(file)
    installations = []
    for environment in values.environments:
        name, namespace = environment.name, environment.namespace(application)
        if environment.has_sources(application) and not own_files[name]:
            note(f"! valuesFrom of {name} is not read: if it changes objects, add --env-values {name}=FILE")
        # The rights are the same in all clusters, so they have to suffice for the values of each.
        given, values_files = environment.helm_values(application), [*files, *own_files[name]]
        objects = [obj for each in given for obj in chart.objects(release, namespace, values_files, each)]
        installations.append(ChartInEnvironment(name, environment.tier, environment.clusters(), namespace, objects))
    return installations


def _overlays(
    manifests: Sequence[str], values: StackValues, application: str, component: str
) -> list[ChartInEnvironment]:
    """The manifests in each environment that has an overlay."""
    objects = objects_by_environment(manifests, component, [environment.name for environment in values.environments])
    return [
        ChartInEnvironment(each.name, each.tier, each.clusters(), each.namespace(application), objects[each.name])
        for each in values.environments
        if each.name in objects
    ]


def _print_needs(
    values: StackValues, installations: Sequence[ChartInEnvironment], application: str, release: str
) -> None:
    needs = chart_needs(installations, values.deployer.rules, alone=len(values.applications or ()) <= 1)
    for remark in needs.remarks:
        note(f"! {remark}")
    if not needs.environments:
        note("nothing more is needed: the deployer.rules of the stack are sufficient")
    entry = {"application": application, "environments": needs.environments}
    # Helm merges objects and replaces lists. With a key of its own, each answer adds to the others.
    key = f"{release}-{hashlib.sha256(json.dumps(entry).encode()).hexdigest()[:8]}"
    click.echo(_as_yaml({"needs": {key: entry} if needs.environments else {}}), nl=False)
    if needs.writers_elsewhere:
        click.echo(
            "# If its controllers are to work in the guarded namespaces of other applications, add the lines\n"
            "# that they need to guard.writers of the chart lockflight, or to the annotation of these namespaces:"
        )
        click.echo("\n".join(f"#   {line}" for line in needs.writers_elsewhere))


def _print_rules(chart: LocalChart, files: Sequence[str]) -> None:
    """The rules alone, which are the same for every name of the release."""
    objects = chart.objects(_UNKNOWN_RELEASE, _UNKNOWN_NAMESPACE, files, {})
    missing = missing_rules(objects, default_values()["deployer"]["rules"], _UNKNOWN_NAMESPACE)
    for remark in missing.remarks:
        note(f"! {remark}")
    more = {
        f"clusterResources: [{', '.join(missing.cluster_resources)}]": missing.cluster_resources,
        f"further namespaces ({', '.join(missing.further_namespaces)})": missing.further_namespaces,
        "roles with wildcards": missing.wildcard_roles,
        "writers for the guard": guard_writers(objects, _UNKNOWN_NAMESPACE),
    }
    if any(more.values()):
        needed = "; ".join(name for name, value in more.items() if value)
        note(f"! the chart also needs {needed}. To print everything, add --stack-values FILE or --stack NAME")
    rules = {"extraRules": missing.rules, "clusterRules": missing.cluster_rules}
    deployer = {key: for_any_name for key, found in rules.items() if (for_any_name := _for_any_name(found))}
    if deployer:
        click.echo(_as_yaml({"deployer": deployer}), nl=False)
    else:
        note("no additional rules needed: the default deployer.rules of the chart lockflight-stack are sufficient")


def _for_any_name(rules: Sequence[Rule]) -> list[Rule]:
    """The rules without resourceNames that depend on the release or its namespace. The verb bind needs names."""
    result: list[Rule] = []
    for rule in rules:
        names = " ".join(rule.get("resourceNames", ()))
        if _UNKNOWN_RELEASE not in names and _UNKNOWN_NAMESPACE not in names:
            result.append(rule)
        elif "bind" not in rule["verbs"]:
            result.append({key: value for key, value in rule.items() if key != "resourceNames"})
    return result


class _Dumper(yaml.SafeDumper):
    """Writes lists of words on one line, and never uses aliases."""

    def ignore_aliases(self, data: Any) -> bool:
        return True

    def represent_words(self, members: Sequence[Any]) -> yaml.Node:
        are_words = all(isinstance(member, str) and " " not in member for member in members)
        return self.represent_sequence("tag:yaml.org,2002:seq", members, flow_style=are_words)


_Dumper.add_representer(list, _Dumper.represent_words)
_Dumper.add_representer(tuple, _Dumper.represent_words)


def _as_yaml(values: Mapping[str, Any]) -> str:
    return yaml.dump(values, Dumper=_Dumper, sort_keys=False, width=100_000)
