"""``upgrade check``: what will need attention after an upgrade to this version."""

import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from importlib.metadata import version
from typing import IO, Any, Final, cast

import click
from pydantic import ValidationError

from lockflight.api.common import STATIC_SUFFIX
from lockflight.api.environment import Environment
from lockflight.api.identities import Identities
from lockflight.api.kinds import ENVIRONMENT, KINDS, RELEASE_CALENDAR, Kind
from lockflight.api.models import AnyObject
from lockflight.api.release import Release
from lockflight.builders.release_spec import read_values
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import Group
from lockflight.cli.doctor.tool_settings import SettingsReader, argo_cd_sites
from lockflight.cli.options import root_option
from lockflight.insight.upgrade.finding import UpgradeFinding, UpgradeLevel
from lockflight.insight.upgrade.findings import InstalledVersion, findings
from lockflight.operations.calendar.stop_names import readable_namespaces
from lockflight.operations.common.errors import FAILED, CliError, ForbiddenError, NotFoundError
from lockflight.operations.common.manifests import Manifest
from lockflight.operations.common.objects import first_problem, parse
from lockflight.policy.approvals.persons import Persons, persons_of, persons_with
from lockflight.policy.targets.deployers.objects import Site
from lockflight.policy.targets.deployers.settings.judgment import SettingsJudgment

_POLICIES: Final = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies"
_LOADED_POLICY: Final = re.compile(rf'policy="([-a-z]+{re.escape(STATIC_SUFFIX)})"')


@click.group(cls=Group)
def upgrade() -> None:
    """Prepare an upgrade of Lockflight."""


@upgrade.command("check")
@click.option(
    "--values", type=click.File("rb"), metavar="FILE", help="New values of the operator's chart, for identities."
)
@root_option
@command_options
@pass_app
def check(app: App, *, values: IO[bytes] | None, root: str) -> None:
    """Show what will need attention after an upgrade to this version, and how to fix it.

    Run it with the new command before you upgrade the operator. It changes nothing. It checks the stack that -n names,
    or else all stacks and the operator. The exit code is 1 if something needs attention.
    """
    installation = _read(app, root, _persons(values) if values else None)
    target = version("lockflight")
    found = findings(installation, target, app.now())
    if stack := app.chosen_namespace:
        found = [each for each in found if each.namespace == stack or each.level is UpgradeLevel.ATTENTION]
    needed = sum(each.level is UpgradeLevel.ATTENTION for each in found)
    if app.as_data:
        counts = {"objects": len(installation.stored), "needAttention": needed}
        output.show_data(app, {"version": target, **counts, "findings": [each.dump() for each in found]})
    else:
        _show(found)
        summary = f"{needed} finding(s) need attention" if needed else "nothing needs attention"
        output.line(f"checked {len(installation.stored)} objects for version {target}: {summary}")
    if needed:
        raise click.exceptions.Exit(FAILED)


def _show(found: Sequence[UpgradeFinding]) -> None:
    for each in found:
        output.heading(
            f"{each.level}: {each.subject}{f' in {each.namespace}' if each.namespace else ''} ({each.reason})"
        )
        output.line(each.message, 2)
        output.line(f"to do: {each.fix}", 2)
        click.echo()


def _persons(values: IO[bytes]) -> Persons:
    settings = read_values(values, "--values")
    try:
        return persons_with(Identities.model_validate(settings.get("identities") or {}))
    except ValidationError as error:
        msg = f"the value identities is invalid: {first_problem(error)}"
        raise CliError(msg) from error


@dataclass(slots=True)
class _Reader:
    """Reads with the caller's permissions, and remembers what was refused."""

    app: App
    refused: list[tuple[str, str]] = field(default_factory=list)

    def attempt[T](self, what: str, namespace: str, read: Callable[[], T]) -> T | None:
        """The result; None if it is refused or does not exist, like a kind that the installed version lacks."""
        try:
            return read()
        except ForbiddenError:
            self.refused.append((what, namespace))
        except NotFoundError:
            if what == ENVIRONMENT.name:
                raise
        return None

    def stored(self, kind: Kind, namespace: str | None) -> Iterator[tuple[Manifest, AnyObject | str]]:
        """The objects of a kind, each with its model, or why it has none."""
        for manifest in self.attempt(kind.name, namespace or "", partial(self.app.api.list, kind, namespace)) or ():
            try:
                yield manifest, parse(self.app, cast("Any", kind.model), manifest)
            except CliError as error:
                cause = error.__cause__
                yield manifest, first_problem(cause) if isinstance(cause, ValidationError) else error.format_message()

    def values_files(self, environments: Sequence[Environment]) -> dict[tuple[str, str, str], str]:
        """What environments take from ConfigMaps. Secrets are not read."""
        refs = {
            (e.metadata.namespace, r.name, r.key)
            for e in environments
            for r in e.spec.all_sources()
            if r.kind == "ConfigMap" and r.target_path is None
        }
        texts = {}
        for namespace, name, key in sorted(refs):
            config = self.attempt(
                f"ConfigMap {name}", namespace, partial(self.app.api.config, "ConfigMap", namespace, name)
            )
            texts[namespace, name, key] = ((config or {}).get("data") or {}).get(key, "")
        return texts

    def argo_cd(self, stored: Sequence[AnyObject | str], root: str) -> list[tuple[Site, SettingsJudgment | None]]:
        """What the new operator will find in the settings of Argo CD. Only those in this cluster can be read."""
        environments = [each for each in stored if isinstance(each, Environment)]
        releases = [each for each in stored if isinstance(each, Release)]
        settings, found = SettingsReader(self.app.api), list[tuple[Site, SettingsJudgment | None]]()
        for site in argo_cd_sites(environments, releases, root):
            if site.tool_cluster:
                found.append((site, None))
            elif judged := self.attempt("Argo CD", site.tool.home, partial(settings.as_operator, site, root)):
                found.append((site, judged))
        return found

    def operator(self, root: str) -> Manifest | None:
        """The operator's Deployment."""
        deployments = self.attempt(
            "Deployment", root, partial(self.app.api.items, f"/apis/apps/v1/namespaces/{root}/deployments")
        )
        return next((each for each in deployments or () if each["metadata"]["name"] == "lockflight"), None)

    def policies(self) -> list[str] | None:
        """The names of admission policies. Only the API server's metrics name those from files."""
        registered = self.attempt("ValidatingAdmissionPolicy", "", partial(self.app.api.items, _POLICIES))
        if registered is None:
            return None
        names = [each["metadata"]["name"] for each in registered]
        with suppress(ForbiddenError, NotFoundError):
            names += set(_LOADED_POLICY.findall(self.app.api.metrics()))
        return names


def _read(app: App, root: str, persons: Persons | None) -> InstalledVersion:
    reader, stack = _Reader(app), app.chosen_namespace
    stored = [each for kind in KINDS for each in reader.stored(kind, stack)]
    if stack and not stored and not reader.refused:
        msg = f"{stack} has no objects of Lockflight: check --namespace"
        raise NotFoundError(msg)
    if stack and stack != root:
        stored += (each for kind in (ENVIRONMENT, RELEASE_CALENDAR) for each in reader.stored(kind, root))
    environments = [obj for _, obj in stored if isinstance(obj, Environment)]
    return InstalledVersion(
        root=root,
        stored=stored,
        stack=stack or None,
        namespaces=readable_namespaces(app, environments),
        values_files=reader.values_files(environments),
        operator=None if stack and stack != root else reader.operator(root),
        policies=None if stack else reader.policies(),
        argo_cd=reader.argo_cd([obj for _, obj in stored], root),
        refused=reader.refused,
        persons=persons or persons_of(environments),
    )
