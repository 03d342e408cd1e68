"""``adopt``: drafts a Release and an Environment for existing Helm releases, or for objects of Argo CD and Flux."""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote, urlencode

import click

from lockflight.api.common import API_VERSION, Tier
from lockflight.api.environment import Environment
from lockflight.api.release import Release
from lockflight.cli import output
from lockflight.cli.adoption.command import Options, adopt_tool_objects
from lockflight.cli.adoption.draft import images_by_tag, restart_warning
from lockflight.cli.adoption.helm_record import read_record
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import CliError, Command, ForbiddenError
from lockflight.cli.manifests.programs import Registry
from lockflight.cli.options import ROOT, release_version, root_option
from lockflight.cli.stack import group_prefix_option
from lockflight.cli.stack_deployers import deployer_options, plain_http_option
from lockflight.cli.stack_values import LabelType
from lockflight.policy.terms.plan import PROMOTION_LABEL
from lockflight.policy.terms.versions import parse_chart_version, version_order

_PLACEHOLDER: Final = "oci://registry.example/charts"
_SEMVER: Final = re.compile(r"^v?([0-9]+\.[0-9]+\.[0-9]+)$")


@dataclass(frozen=True, slots=True)
class HelmRelease:
    """A Helm release in Helm's storage."""

    name: str
    chart: str
    chart_version: str
    app_version: str
    values: Mapping[str, Any]
    objects: Sequence[Mapping[str, Any]] = ()


@click.command(cls=Command)
@click.argument("target", metavar="NAMESPACE")
@click.option("--env", "environment", required=True, metavar="NAME", help="Name of the new environment.")
@click.option("--tier", type=click.Choice([t.value for t in Tier]), required=True, help="Its tier.")
@click.option("--application", help="Name of the application that the Helm releases form. [default: the stack's name]")
@click.option(
    "--version",
    callback=release_version,
    help="Version of the release. [default: the charts' highest appVersion; 0.0.N with --from]",
)
@click.option("--charts", metavar="oci://…", help="OCI registry and path of the charts.")
@click.option("--repo", metavar="URL", help="Chart repository, if the charts are not in an OCI registry.")
@click.option("--only", metavar="HELM_RELEASE", multiple=True, help="Adopt only this Helm release; repeat, in order.")
@click.option(
    "--from",
    "objects",
    metavar="KIND/NAME",
    multiple=True,
    help="Adopt this Application, Kustomization, or HelmRelease in NAMESPACE instead; repeat, in order.",
)
@deployer_options("the tool of --from")
@click.option("--cluster", type=LabelType(), help="With --from: the Cluster to which a central Argo CD deploys it.")
@click.option("--target-context", metavar="NAME", help="Context of that cluster, for the steps. [default: --cluster]")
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
    help="With --from: a new folder for the files.",
)
@click.option(
    "--helm", envvar="LOCKFLIGHT_HELM_BINARY", default="helm", show_default=True, help="Path of the helm program."
)
@group_prefix_option
@root_option
@command_options
@pass_app
def adopt(
    app: App,
    *,
    target: str,
    environment: str,
    tier: str,
    application: str | None,
    version: str | None,
    charts: str | None,
    repo: str | None,
    only: Sequence[str],
    objects: Sequence[str] = (),
    deployer: str | None = None,
    repository: str | None = None,
    tool_namespace: str | None = None,
    push: str | None = None,
    plain_http: bool = False,
    clones: Sequence[Path] = (),
    output_dir: Path = Path("adopted"),
    helm: str = "helm",
    root: str = ROOT,
    group_prefix: str | None = None,
    cluster: str | None = None,
    target_context: str | None = None,
) -> None:
    """Draft a stack and a Release for what Helm, Argo CD, or Flux has deployed.

    Prints YAML for the stack and writes nothing to the cluster. The first promotion of the release adopts the Helm
    releases: each keeps its name, its objects, and its history. You need permission to read Secrets in NAMESPACE.

    With --from, it builds what the object of Argo CD or Flux deploys, with git, kustomize, and helm. It writes the
    stack, the Release, and the tool's new objects to files, and prints the steps and what cannot be carried over.
    """
    if objects:
        if charts or repo or only:
            msg = "--charts, --repo, and --only are for Helm releases: leave them out with --from"
            raise click.UsageError(msg)
        options = Options(
            namespace=target,
            objects=objects,
            environment=LabelType().convert(environment, None, None),
            tier=Tier(tier),
            application=LabelType().convert(application or app.namespace, None, None),
            version=version,
            deployer=deployer,
            repository=repository,
            tool_namespace=tool_namespace,
            registry=Registry((push or "").rstrip("/"), helm, plain_http),
            clones=clones,
            folder=output_dir,
            root=root,
            group_prefix=group_prefix,
            cluster=cluster or "",
            target_context=target_context or "",
        )
        adopt_tool_objects(app, options)
        return
    if deployer or repository or tool_namespace or push or clones:
        msg = "--deployer, --repository, --tool-namespace, --push, and --clone need --from KIND/NAME"
        raise click.UsageError(msg)
    if cluster or target_context:
        msg = "--cluster and --target-context need --from application/NAME"
        raise click.UsageError(msg)
    if charts and repo:
        msg = "give either --charts (an OCI registry) or --repo (a chart repository), not both"
        raise click.UsageError(msg)
    helm_releases = _deployed_releases(app, target, only)
    name = application or app.namespace
    release = _release(app.namespace, name, version or _version(helm_releases), helm_releases, charts, repo)
    environment_object = _environment(app.namespace, environment, Tier(tier), name, target)
    _validate(release, environment_object)
    output.show_documents([environment_object, release])
    for note in _notes(release, environment, target, helm_releases, version_known=bool(charts or repo)):
        output.note(note)
    with suppress(ForbiddenError):
        pods = app.api.items(f"/api/v1/namespaces/{quote(target, safe='')}/pods")
        if tagged := images_by_tag([obj for each in helm_releases for obj in each.objects], pods):
            output.note(restart_warning(tagged))


def _deployed_releases(app: App, namespace: str, only: Sequence[str]) -> Sequence[HelmRelease]:
    """Deployed Helm releases that Lockflight does not manage. Raises CliError."""
    query = urlencode({"labelSelector": "owner=helm,status=deployed"})
    secrets = app.api.items(f"/api/v1/namespaces/{quote(namespace, safe='')}/secrets?{query}")
    unmanaged = (secret for secret in secrets if not (secret["metadata"].get("labels") or {}).get(PROMOTION_LABEL))
    by_name = {helm_release.name: helm_release for helm_release in map(_read, unmanaged)}
    missing = [name for name in only if name not in by_name]
    if missing or not by_name:
        existing = ", ".join(sorted(by_name)) or "none"
        problem = f"no Helm release {', '.join(missing)} to adopt" if missing else "nothing to adopt"
        msg = f"{problem} in {namespace}: Helm releases there that Lockflight does not manage: {existing}"
        raise CliError(msg)
    return [by_name[name] for name in only] if only else [by_name[name] for name in sorted(by_name)]


def _read(secret: Mapping[str, Any]) -> HelmRelease:
    """Raises CliError."""
    record = read_record(secret)
    return HelmRelease(
        name=record.name,
        chart=record.chart["name"],
        chart_version=record.chart["version"],
        app_version=str(record.chart.get("appVersion") or ""),
        values=record.values,
        objects=record.objects,
    )


def _version(helm_releases: Sequence[HelmRelease]) -> str:
    """The highest appVersion of the charts, else the highest chart version."""
    for texts in ([f.app_version for f in helm_releases], [f.chart_version for f in helm_releases]):
        versions = [str(parse_chart_version(text)) for text in texts if _SEMVER.fullmatch(text)]
        if versions:
            return max(versions, key=version_order)
    msg = "no chart has a semantic version or appVersion: give --version"
    raise CliError(msg)


def _release(
    stack: str,
    application: str,
    version: str,
    helm_releases: Sequence[HelmRelease],
    charts: str | None,
    repo: str | None,
) -> dict[str, Any]:
    def chart(helm_release: HelmRelease) -> dict[str, Any]:
        if repo:
            return {"repository": repo, "name": helm_release.chart, "version": helm_release.chart_version}
        return {
            "oci": f"{(charts or _PLACEHOLDER).rstrip('/')}/{helm_release.chart}",
            "version": helm_release.chart_version,
        }

    components = [
        {
            "name": _component(application, helm_release.name),
            "releaseName": helm_release.name,
            "chart": chart(helm_release),
            **({"values": helm_release.values} if helm_release.values else {}),
        }
        for helm_release in helm_releases
    ]
    return {
        "apiVersion": API_VERSION,
        "kind": "Release",
        "metadata": {"name": f"{application}-{version}", "namespace": stack},
        "spec": {"application": application, "version": version, "components": components},
    }


def _component(application: str, helm_release: str) -> str:
    """The component's name: that of the Helm release without the application's prefix, shortened if necessary."""
    return (helm_release.removeprefix(f"{application}-") or helm_release)[:40].rstrip("-")


def _environment(stack: str, name: str, tier: Tier, application: str, namespace: str) -> dict[str, Any]:
    """A minimal Environment of the tier, without an upstream environment."""
    spec: dict[str, Any] = {"tier": tier.value, "autoPromote": False, "promotesFrom": []}
    if namespace != f"{application}-{name}":
        spec["target"] = {"namespace": namespace.replace(application, "{application}", 1)}
    if tier is Tier.SYSTEM_TEST:
        spec["exit"] = {"verification": [{"name": "smoke", "helmTest": {"timeout": "5m"}}]}
    if tier is Tier.PRODUCTION:
        spec["changeControl"] = {"normal": {"approvals": [{"role": "cab", "count": 1}]}}
    return {
        "apiVersion": API_VERSION,
        "kind": "Environment",
        "metadata": {"name": name, "namespace": stack},
        "spec": spec,
    }


def _validate(release: dict[str, Any], spec: dict[str, Any]) -> None:
    """Validate the drafts. Raises CliError."""
    from pydantic import ValidationError

    try:
        Release.model_validate(release)
        Environment.model_validate(spec)
    except ValidationError as problem:
        first = problem.errors()[0]
        field = ".".join(map(str, first["loc"]))
        msg = f"the Helm releases cannot be described as a Release and an Environment: {field}: {first['msg']}"
        raise CliError(msg) from problem


def _notes(
    release: Mapping[str, Any],
    environment: str,
    namespace: str,
    helm_releases: Sequence[HelmRelease],
    *,
    version_known: bool,
) -> Iterator[str]:
    if not version_known:
        yield f"Helm does not record where charts come from: replace {_PLACEHOLDER} with your registry"
    if any(helm_release.values for helm_release in helm_releases):
        yield "the values are copied as they are: move secrets to a Secret, and reference it in valuesFrom"
    yield f"namespace {namespace} needs its labels and its deployer: lockflight stack init STACK shows both"
    meta = release["metadata"]
    yield f"then: lockflight -n {meta['namespace']} promote {meta['name']} --env {environment}"
