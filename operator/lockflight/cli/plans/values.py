"""``values`` and ``compare``: show where Helm values come from, and compare two environments."""

import base64
import binascii
import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import product
from typing import Any

import click

from lockflight.api.environment import Environment, ValuesSource
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import Command
from lockflight.cli.options import complete_environments, environment_option, release_argument, root_option
from lockflight.insight.plans.values import Difference, ExplainedValue, Side, compare_environments, explain_values
from lockflight.operations.common.errors import CliError, NotFoundError
from lockflight.operations.common.objects import get, get_if_exists, list_all
from lockflight.operations.common.reading import objects_in_root
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.plans.clusters import once_for_clusters
from lockflight.policy.plans.values.merging import ValuesSourceError as SourceError
from lockflight.policy.plans.values.merging import parse_source
from lockflight.policy.rules.baselines import baseline_for_tier
from lockflight.policy.rules.effective import merge_baseline
from lockflight.writers.notes import note

_MAX_BYTES = 262_144
"""Maximum size in bytes, as in the operator."""


@dataclass(frozen=True, slots=True)
class ValuesOf:
    """The effective values by component."""

    release: Release
    components: Mapping[str, tuple[ExplainedValue, ...]]
    secrets: frozenset[str]
    """Sources whose values are secret."""
    unread: tuple[str, ...]
    """Sources that could not be read, so that their values are missing."""


def values_of(app: App, release: Release, environment: Environment, root: str) -> ValuesOf:
    """Merge the values of a release in the selected cluster. Raises CliError."""
    effective = merge_baseline(
        environment.in_all_clusters(),
        baseline_for_tier(objects_in_root(app, Environment, root), environment.spec.tier),
        list_all(app, Environment, app.namespace),
    ).in_cluster(environment.cluster)
    external: list[tuple[str, Mapping[str, Any]]] = []
    secrets: set[str] = set()
    unread: list[str] = []
    for ref in effective.spec.sources(release.spec.application):
        name = ref.title
        if ref.kind == "Secret":
            secrets.add(name)
        try:
            external.append((name, read_source(app, ref)))
        except CliError as error:
            unread.append(f"{name}: {error.message}")
    components = {
        part.name: explain_values(release, part, effective, environment.spec, external) for part in release.spec.parts()
    }
    return ValuesOf(release, components, frozenset(secrets), tuple(unread))


def running_release(app: App, environment: Environment, application: str) -> Release | None:
    """The release that runs in the selected cluster; None if none is running, or if it was deleted."""
    row = environment.target_of(application)
    return get_if_exists(app, Release, row.running_releases[0]) if row else None


def displayable(value: Any, source: str, secrets: frozenset[str]) -> Any:
    """The value for output; for a Secret only its digest."""

    return canonical_digest(value)[:19] + "…" if source in secrets else value


def read_source(app: App, ref: ValuesSource) -> Mapping[str, Any]:
    """The values in an entry of ``valuesFrom``. Raises CliError."""
    config = app.api.config(ref.kind, app.namespace, ref.name)
    text = (config.get("data") or {}).get(ref.key)
    try:
        content: bytes | str | None = text
        if ref.kind == "Secret" and text is not None:
            content = base64.b64decode(text, validate=True)
        elif text is None and ref.kind == "ConfigMap" and ref.key in (config.get("binaryData") or {}):
            content = base64.b64decode(config["binaryData"][ref.key], validate=True)
        if content is None:
            msg = f"it has no key {ref.key}"
            raise CliError(msg)
        return parse_source(ref, content, ref.title, _MAX_BYTES)
    except SourceError as error:
        raise CliError(error.problem.message) from None
    except binascii.Error:
        msg = f"key {ref.key} is not base64"
        raise CliError(msg) from None


def components_of(resolved: ValuesOf, component: str | None) -> Sequence[tuple[str, tuple[ExplainedValue, ...]]]:
    """All components, or only the named one. Raises CliError if it does not exist."""
    if component is None:
        return list(resolved.components.items())
    if component not in resolved.components:
        names = ", ".join(resolved.components)
        msg = f"release {resolved.release.metadata.name} has no component {component}: it has {names}"
        raise CliError(msg)
    return [(component, resolved.components[component])]


@click.command(cls=Command)
@release_argument
@environment_option
@click.option("--component", metavar="NAME", help="Show only this component. [default: all]")
@click.option("--overridden", is_flag=True, help="Also show the values that were overridden.")
@root_option
@command_options
@pass_app
def values(app: App, *, release: str, environment: str, component: str | None, overridden: bool, root: str) -> None:
    """Show where each Helm value of a release in an environment comes from.

    Merges the values as the next deployment would, on top of the chart's defaults. Values of Secrets are only shown
    as digests, and only if you can read them. A value that not all clusters get is shown with those that do.
    """
    named, target = get(app, Release, release), get(app, Environment, environment)
    places = target.by_cluster() if target.spec.clusters else (target,)
    resolved = {each.cluster: values_of(app, named, each, root) for each in places}
    # As JSON, the rows of the clusters can be compared.
    found = {
        cluster: [
            json.dumps(_value_data(there, name, each, overridden=overridden))
            for name, all_of in components_of(there, component)
            for each in all_of
        ]
        for cluster, there in resolved.items()
    }
    rows = [json.loads(row) | ({"clusters": list(where)} if where else {}) for where, row in once_for_clusters(found)]
    if app.as_data:
        output.show_data(app, rows)
    else:
        table = tuple(line for row in rows for line in _value_lines(row))
        output.show_table(output.Table(("component", "path", "value", "source"), table))
    for unread in dict.fromkeys(name for each in resolved.values() for name in each.unread):
        note(f"could not be read, so its values are missing here: {unread}")


def _value_lines(row: Mapping[str, Any]) -> Iterator[tuple[str, ...]]:
    def text(each: Mapping[str, Any]) -> str:
        return json.dumps(each.get("digest", each.get("value")), ensure_ascii=False)

    component = f"{row['component']} in {', '.join(row['clusters'])}" if "clusters" in row else row["component"]
    yield component, row["path"], text(row), row["source"]
    for each in row.get("overridden", ()):
        yield component, f"  {row['path']}", text(each), f"overridden: {each['source']}"


def _value_data(resolved: ValuesOf, component: str, each: ExplainedValue, *, overridden: bool) -> dict[str, Any]:
    def one(value: Any, source: str) -> dict[str, Any]:
        field = "digest" if source in resolved.secrets else "value"
        return {field: displayable(value, source, resolved.secrets), "source": source}

    row = {"component": component, "path": each.path, **one(each.value, each.source)}
    return {**row, "overridden": [one(o.value, o.source) for o in each.overridden]} if overridden else row


@click.command(cls=Command)
@click.argument("first", metavar="ENVIRONMENT", shell_complete=complete_environments)
@click.argument("second", metavar="ENVIRONMENT", shell_complete=complete_environments)
@click.option("--application", metavar="NAME", help="Compare only this application. [default: all]")
@click.option(
    "--release", metavar="RELEASE", help="Compare the values of this release. [default: of the running releases]"
)
@root_option
@command_options
@pass_app
def compare(app: App, *, first: str, second: str, application: str | None, release: str | None, root: str) -> None:
    """Compare two environments: what runs there, and with which values.

    Versions, charts and images that run are compared, and the values that a plan would have now. Where nothing runs,
    the release that runs in the other one is taken. Values of Secrets are shown as digests. Clusters with
    different releases or values are compared separately.
    """
    sides = get(app, Environment, first), get(app, Environment, second)
    release_object = get(app, Release, release) if release else None
    names = {row.application for side in sides for row in side.status.targets}
    if release_object is not None:
        names = {release_object.spec.application}
    selected = sorted(names if application is None else names & {application})
    if not selected:
        msg = f"{application or 'no application'} runs neither in {first} nor in {second}: name a release (--release)"
        raise CliError(msg)
    rows = [
        (clusters, row)
        for name in selected
        for clusters, pair in _pairs(sides, name)
        for row in _application(app, pair, name, release_object, root)
    ]
    if app.as_data:
        data = [_contrast_data(*row, first, second) | ({"clusters": where} if where else {}) for where, row in rows]
        output.show_data(app, data)
    elif not rows:
        output.line(f"{first} and {second} do not differ")
    else:
        table = tuple(
            (f"{name} in {', '.join(where)}" if where else name, each.component or "-", each.path or each.what, *texts)
            for where, (name, each, *texts) in rows
        )
        output.show_table(output.Table(("application", "component", "what", first, second), table))


Row = tuple[str, Difference, str, str]


def _pairs(
    sides: tuple[Environment, Environment], application: str
) -> Iterator[tuple[list[str], tuple[Environment, Environment]]]:
    """Yield the pairs of environments to compare, each with the clusters that it is about if those differ."""
    for (left_clusters, left), (right_clusters, right) in product(*(_by_release(side, application) for side in sides)):
        yield list(dict.fromkeys((*left_clusters, *right_clusters))), (left, right)


def _by_release(environment: Environment, application: str) -> list[tuple[list[str], Environment]]:
    """The clusters with the same release and values, with the environment as it concerns the first of them."""
    groups: dict[tuple[str | None, str], list[Environment]] = {}
    for each in environment.by_cluster():
        target = each.target_of(application)
        settings = [(e.values, e.sources) for e in each.spec.entries(application) if e.values or e.sources]
        groups.setdefault((target.digest if target else None, repr(settings)), []).append(each)
    return [([each.cluster for each in group] if len(groups) > 1 else [], group[0]) for group in groups.values()]


def _application(
    app: App, sides: tuple[Environment, Environment], application: str, release: Release | None, root: str
) -> Sequence[Row]:
    running = [running_release(app, side, application) for side in sides]
    releases = [release or running[0] or running[1], release or running[1] or running[0]]
    values = [
        values_of(app, resolved, side, root) if resolved is not None else None
        for resolved, side in zip(releases, sides, strict=True)
    ]
    left, right = (_side(app, side, application, side_values) for side, side_values in zip(sides, values, strict=True))
    for side, side_values in zip(sides, values, strict=True):
        for unread in side_values.unread if side_values else ():
            note(f"{side.metadata.name}: could not be read, so its values are missing here: {unread}")
    return [
        (
            application,
            each,
            _value_text(each.left, each.left_source, values[0], each.what),
            _value_text(each.right, each.right_source, values[1], each.what),
        )
        for each in compare_environments(left, right)
    ]


def _side(app: App, environment: Environment, application: str, resolved: ValuesOf | None) -> Side:
    target = environment.target_of(application)
    plan = None
    if target is not None:
        try:
            plan = get(app, Promotion, target.promotion).status.plan_at(target.namespace)
        except NotFoundError:
            note(f"{environment.metadata.name}: promotion {target.promotion} was deleted, so its charts are not known")
    return Side(target, plan, resolved.components if resolved else None)


def _value_text(value: Any, source: str, resolved: ValuesOf | None, field: str) -> str:
    if field != "value":
        return "-" if value is None else ", ".join(value) if isinstance(value, list) else str(value)
    if not source:
        return "-"
    shown_value = displayable(value, source, resolved.secrets if resolved else frozenset())
    return f"{json.dumps(shown_value, ensure_ascii=False)} ({source})"


def _contrast_data(
    application: str, each: Difference, left: str, right: str, first: str, second: str
) -> dict[str, Any]:
    row: dict[str, Any] = {"application": application, "what": each.what}
    row |= {"component": each.component} if each.component else {}
    row |= {"path": each.path} if each.path else {}
    return {**row, first: left, second: right}
