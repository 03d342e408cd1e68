"""``adopt`` for the Helm releases of one namespace, which become one application. It prints its drafts."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from urllib.parse import quote, urlencode

from lockflight.api.address import namespace_in
from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.builders.adoption.build import Builder
from lockflight.builders.adoption.comparison import Comparison, drafted_values
from lockflight.builders.adoption.draft import images_by_tag, restart_warning
from lockflight.builders.adoption.helm_record import HelmRecord, read_record
from lockflight.builders.adoption.withheld import Secrecy
from lockflight.builders.local_chart import LocalChart
from lockflight.cli import output
from lockflight.cli.app import App
from lockflight.cli.releases.create import default_name
from lockflight.cli.targets.adoption.documents import component_name, highest_version, release_of
from lockflight.cli.targets.adoption.reader import Reader
from lockflight.cli.targets.adoption.stack import Stack, pattern_of
from lockflight.cli.targets.adoption.verdicts import UNKNOWN_SOURCE, chart_in
from lockflight.operations.common.errors import CliError, ForbiddenError
from lockflight.operations.common.manifests import manifest
from lockflight.policy.common.commands import promote_command
from lockflight.policy.plans.model import PROMOTION_LABEL
from lockflight.writers.notes import note


@dataclass(frozen=True, slots=True, kw_only=True)
class SingleOptions:
    """The options of this form of ``adopt``."""

    namespace: str
    environment: str
    tier: Tier
    application: str
    version: str | None
    source: str | None
    only: Sequence[str]
    secrecy: Secrecy
    helm: str
    plain_http: bool


def adopt_namespace(app: App, options: SingleOptions) -> None:
    """Print the drafts. It changes nothing in the cluster. Raises click.ClickException."""
    records, stack, application = _deployed(app, options.namespace, options.only), Stack(app), options.application
    existing = stack.stored.get(options.environment)
    if existing is not None and (target := namespace_in(existing.target_namespace(application))) != options.namespace:
        msg = f"environment {options.environment} deploys {application} to {target}: check --application and --env"
        raise CliError(msg)
    of_charts = ([record.chart.get(key) for record in records] for key in ("appVersion", "version"))
    if (version := options.version or highest_version(*of_charts)) is None:
        msg = "no chart has a semantic version or appVersion: give --version"
        raise CliError(msg)
    components = [_component(app, record, options) for record in records]
    spec = {"application": application, "version": version, "adopts": options.environment, "components": components}
    release = release_of(stack, spec, [default_name(application, version)])
    output.show_documents([release] if existing else [_environment(stack, options), release])
    for remark in _notes(stack, release["metadata"]["name"], options):
        note(remark)
    with suppress(ForbiddenError):
        pods = app.api.items(f"/api/v1/namespaces/{quote(options.namespace, safe='')}/pods")
        if tagged := images_by_tag([obj for record in records for obj in record.objects], pods):
            note(restart_warning(tagged))


def _deployed(app: App, namespace: str, only: Sequence[str]) -> Sequence[HelmRecord]:
    """Deployed Helm releases that Lockflight does not manage. Raises CliError."""
    query = urlencode({"labelSelector": "owner=helm,status=deployed"})
    secrets = app.api.items(f"/api/v1/namespaces/{quote(namespace, safe='')}/secrets?{query}")
    unmanaged = (secret for secret in secrets if not (secret["metadata"].get("labels") or {}).get(PROMOTION_LABEL))
    by_name = {record.name: record for record in map(read_record, unmanaged)}
    missing = [name for name in only if name not in by_name]
    if missing or not by_name:
        existing = ", ".join(sorted(by_name)) or "none"
        problem = f"no Helm release {', '.join(missing)} to adopt" if missing else "nothing to adopt"
        msg = f"{problem} in {namespace}: Helm releases there that Lockflight does not manage: {existing}"
        raise CliError(msg)
    return [by_name[name] for name in only] if only else [by_name[name] for name in sorted(by_name)]


def _component(app: App, record: HelmRecord, options: SingleOptions) -> dict[str, Any]:
    """Draft the component for a Helm release. Raises CliError if its chart does not render what runs."""
    chart, comparison = chart_in(options.source, record.chart["name"], record.chart["version"]), None
    with TemporaryDirectory() as scratch:
        try:
            if options.source is not None:
                archive, _ = Builder(Path(scratch), options.helm, options.plain_http).pull(chart)
                local = LocalChart(options.helm, str(archive), Reader(app.api).template_options)
                comparison = Comparison(local, record, options.namespace)
        except CliError as error:
            note(f"! {record.name} is not compared with its chart, so it may be refused: {error.message}")
        values, notes = drafted_values(record, options.secrecy, comparison)
    for remark in notes:
        note(f"{record.name}: {remark}")
    return {
        "name": component_name(options.application, record.name),
        "releaseName": record.name,
        "chart": chart,
        **({"values": values} if values else {}),
    }


def _environment(stack: Stack, options: SingleOptions) -> dict[str, Any]:
    """A minimal Environment of the tier."""
    tier = options.tier
    spec: dict[str, Any] = {"tier": tier.value, "autoPromote": False, "promotesFrom": stack.upstream_of(tier)}
    if options.namespace != f"{options.application}-{options.environment}":
        spec["target"] = {"namespace": pattern_of(options.namespace, options.application)}
    if tier is Tier.SYSTEM_TEST:
        spec["exit"] = {"verification": [{"name": "smoke", "helmTest": {"timeout": "5m"}}]}
    if tier is Tier.PRODUCTION:
        spec["changeControl"] = {"normal": {"approvals": [{"role": "cab", "count": 1}]}}
    return manifest(Environment, stack.name, options.environment, spec)


def _notes(stack: Stack, release: str, options: SingleOptions) -> Iterator[str]:
    if options.source is None:
        yield f"Helm does not record where charts come from: replace {UNKNOWN_SOURCE} with your registry"
    if options.environment not in stack.stored:
        yield f"namespace {options.namespace} needs its labels and its deployer: lockflight stack init STACK shows both"
    if stack.needs_change(options.environment, options.tier):
        yield f"for its change: lockflight -n {stack.name} change new --release {release} --env {options.environment}"
    yield f"then: {promote_command(stack.name, release, options.environment)}"
