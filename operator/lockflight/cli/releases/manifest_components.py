"""Components from manifests and from folders: built and checked first, pushed when the whole release is valid."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

import click

from lockflight.api.address import namespace_in
from lockflight.api.common import LABEL
from lockflight.api.environment import Environment
from lockflight.api.release import DEFAULT_COMPONENT, Chart, Component, Manifests, ReleaseSpec
from lockflight.builders.manifests.chart import ALL_ENVIRONMENTS, GeneratedChart, generate_chart
from lockflight.builders.manifests.checks import Target, releasable, remarks
from lockflight.builders.manifests.programs import Registry
from lockflight.builders.manifests.sources import read_objects
from lockflight.builders.release_spec import MANIFESTS, is_folder, pair
from lockflight.cli.app import App
from lockflight.cli.releases.options import Content
from lockflight.operations.common.errors import CliError, ForbiddenError
from lockflight.operations.common.objects import list_all
from lockflight.writers.notes import note

Paths = Mapping[str, Sequence[Path]]
"""By environment, or under ALL_ENVIRONMENTS."""


@dataclass(frozen=True, slots=True)
class BuiltComponents:
    """Components whose charts are not pushed yet."""

    registry: Registry
    components: Mapping[str, Component]
    charts: Mapping[str, GeneratedChart]

    def push(self, spec: ReleaseSpec) -> ReleaseSpec:
        """Push the charts. Returns ``spec`` with their digests. Raises CliError."""

        def pushed(name: str, chart: Chart | None) -> Chart | None:
            if chart is None or name not in self.charts:
                return chart
            return chart.with_fields(digest=self.registry.push(self.charts[name]))

        parts = spec.components and tuple(c.with_fields(chart=pushed(c.name, c.chart)) for c in spec.components)
        return spec.with_fields(chart=pushed(DEFAULT_COMPONENT, spec.chart), components=parts)


def objects_by_environment(
    options: Sequence[str], component: str, environments: Sequence[str]
) -> Mapping[str, Sequence[Mapping[str, Any]]]:
    """The objects that ``--manifests`` gives one component, in those of ``environments`` that it can enter.

    Raises click.UsageError and CliError.
    """
    (paths,) = _paths_by_component(options, [f"{component}={MANIFESTS}"]).values()
    overlays = _overlays(paths, dict.fromkeys(environments, ()))
    return dict.fromkeys(environments, overlays[ALL_ENVIRONMENTS]) if ALL_ENVIRONMENTS in overlays else overlays


def build_components(app: App, application: str, version: str, content: Content) -> BuiltComponents | None:
    """Build the manifests and the charts' folders that the options name; None if there are none.

    Raises click.UsageError, CliError, and pydantic.ValidationError.
    """
    given = [(DEFAULT_COMPONENT, content.chart)] if content.chart else [pair(c, "--component") for c in content.named]
    folders = {name: Path(each) for name, each in given if is_folder(each, content.chart_repository)}
    if not (content.manifests or folders):
        if content.push or content.plain_http:
            msg = "--push and --plain-http are only for --manifests and for a chart's folder, such as --chart ./chart"
            raise click.UsageError(msg)
        return None
    registry = Registry((content.push or "").rstrip("/"), content.helm, content.plain_http)
    if not re.fullmatch(r"oci://[^/@\s]+(/[^/:@\s]+)*", registry.url):
        subject = "--manifests" if content.manifests else "a chart's folder"
        msg = f"{subject} needs a registry for the result: give --push oci://HOST/PATH, without a tag"
        raise click.UsageError(msg)
    charts, manifests = dict[str, GeneratedChart](), dict[str, Manifests]()
    if content.manifests:
        paths, targets = _paths_by_component(content.manifests, content.named), _targets(app, application)
        for name, by_environment in paths.items():
            overlays = _overlays(by_environment, targets)
            charts[name] = generate_chart(f"{application}-{name}-manifests", version, overlays)
            manifests[name] = Manifests(environments=tuple(sorted(by_environment.keys() - {ALL_ENVIRONMENTS})) or None)
    for name, folder in folders.items():
        if not (folder / "Chart.yaml").is_file():
            msg = f"{folder} is not a folder with a Chart.yaml: for manifests, give --manifests"
            raise click.UsageError(msg)
        exact = content.chart_version
        charts[name] = registry.package(folder, exact or version, is_exact=exact is not None)
    components = {
        name: Component(
            name=name,
            chart=Chart(oci=f"{registry.url}/{chart.name}", version=chart.version),
            manifests=manifests.get(name),
        )
        for name, chart in charts.items()
    }
    return BuiltComponents(registry, components, charts)


def _paths_by_component(options: Sequence[str], named: Sequence[str]) -> Mapping[str, Paths]:
    declared = [name for name, _, reference in (text.partition("=") for text in named) if reference == MANIFESTS]
    if named and not declared:
        msg = f"--manifests beside charts: add --component NAME={MANIFESTS} at its place in the order of deployment"
        raise click.UsageError(msg)
    paths: dict[str, dict[str, list[Path]]] = {name: {} for name in declared or [DEFAULT_COMPONENT]}
    for text in options:
        selector, equals, path = text.partition("=")
        if not equals or Path(text).exists():
            selector, path = "", text
        environment, _, component = selector.partition("/")
        component = component or (next(iter(paths)) if len(paths) == 1 else "")
        # An unset variable in ENV=PATH must not turn one environment's overlay into that of all.
        is_unset = text.startswith("=") or selector == "/"
        if is_unset or not path or component not in paths or (environment and not re.fullmatch(LABEL, environment)):
            msg = (
                f"--manifests {text!r}: write PATH, ENV=PATH, ENV/COMPONENT=PATH, or /COMPONENT=PATH; the components "
                f"with manifests are {', '.join(paths)}"
            )
            raise click.UsageError(msg)
        paths[component].setdefault(environment, []).append(Path(path))
    if empty := [name for name, by_environment in paths.items() if not by_environment]:
        msg = f"component {empty[0]} has no manifests: give --manifests [ENV]/{empty[0]}=PATH"
        raise click.UsageError(msg)
    return paths


def _targets(app: App, application: str) -> Mapping[str, Sequence[Target]]:
    """Return the target namespaces by environment; empty if unreadable, since the operator checks them, too."""
    try:
        environments = list_all(app, Environment, app.namespace)
    except ForbiddenError:
        return {}
    return {
        environment.metadata.name: [
            Target(
                environment.metadata.name,
                namespace_in(in_cluster.target_namespace(application)),
                frozenset(further.name for further in in_cluster.further_namespaces),
            )
            for in_cluster in environment.by_cluster()
            if not environment.spec.retired
        ]
        for environment in environments
    }


def _overlays(paths: Paths, targets: Mapping[str, Sequence[Target]]) -> dict[str, list[Mapping[str, object]]]:
    """The objects of each environment. Those for all are added to each overlay, and never take the place of one."""
    names = sorted(paths.keys() - {ALL_ENVIRONMENTS})
    if targets and (unknown := [name for name in names if name not in targets]):
        msg = f"--manifests: there is no environment {unknown[0]}: use one of {', '.join(sorted(targets))}"
        raise CliError(msg)
    read = cache(read_objects)
    overlays, notes = {}, dict[str, None]()
    for name in names or [ALL_ENVIRONMENTS]:
        own_paths = [*paths.get(ALL_ENVIRONMENTS, ()), *(paths[name] if name else ())]
        objects = [obj for path in own_paths for obj in read(path)]
        own_targets = targets.get(name, ()) if name else [target for each in targets.values() for target in each]
        overlays[name] = releasable(objects, own_targets)
        notes |= dict.fromkeys(remarks(objects))
    for remark in notes:
        note(remark)
    return overlays
