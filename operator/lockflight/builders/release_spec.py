"""Builds the spec of a Release from options and files, and compares specs."""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial, reduce
from pathlib import Path
from typing import IO, Any

import click

from lockflight.api.common import Ref
from lockflight.api.evidence import Evidence
from lockflight.api.release import (
    DEFAULT_COMPONENT,
    Chart,
    Component,
    ComponentValues,
    EnvironmentValues,
    ReleaseSpec,
    ReleaseType,
    Requirement,
    ScopeItem,
    Source,
)
from lockflight.api.schema import at
from lockflight.memory import files
from lockflight.policy.common.typed_file import describe_mistake, describe_repeated_keys, read_yaml
from lockflight.policy.common.yaml import YamlError
from lockflight.policy.plans.values.file import NotAMappingError, merge_values, values_in
from lockflight.policy.releases.versions import is_same_chart_version

MANIFESTS = "manifests"
"""Stands in ``--component`` in the place of a chart."""
MAX_BYTES = 1024 * 1024
_TAG_PREFIX = re.compile(r"(?<![^ <>=])v(?=[0-9])")
"""The v at the start of a version in a range, as in >=v1.2.0."""
_REFERENCE = re.compile(
    r"(?:(?P<place>(?:oci|https?)://[^/@\s]+(?:/[^/:@\s]+)*)/)?(?P<name>[^/:@\s]+)"
    r"(?::(?P<tag>[A-Za-z0-9_][A-Za-z0-9._+-]{0,127}))?(?:@(?P<digest>sha256:[0-9a-f]{64}))?"
)


def is_folder(reference: str, repository: str | None) -> bool:
    """Whether a chart is given as a path. With a repository, a single word is a name, whatever folders there are."""
    if "://" in reference or reference == MANIFESTS:
        return False
    return reference.startswith((".", "/")) or (("/" in reference or not repository) and Path(reference).is_dir())


def chart_from(reference: str, version: str, *, explicit: bool, repository: str | None, digest: str | None) -> Chart:
    """A chart from ``[PLACE/]NAME[:VERSION][@DIGEST]``. The place is a registry, or a repository like ``repository``.

    ``version`` is used if the reference has none. With ``explicit``, both must match. Raises click.UsageError.
    """
    match = _REFERENCE.fullmatch(reference)
    if match is None or match["name"].endswith(".tgz") or not (place := match["place"] or repository):
        # The reference may contain a password.
        msg = (
            f"{re.sub('://[^/]*@', '://', reference)!r} is not a chart: write oci://HOST/PATH/NAME[:VERSION], "
            "https://HOST/PATH/NAME[:VERSION], or its name with --repo https://…, all without a login; or ./FOLDER"
        )
        raise click.UsageError(msg)
    # OCI tags use _ instead of + in versions.
    tag = match["tag"].replace("_", "+") if match["tag"] else None
    if tag and explicit and not is_same_chart_version(tag, version):
        msg = f"the chart says version {tag}, --chart-version says {version}: give one of them"
        raise click.UsageError(msg)
    if match["digest"] and digest and match["digest"] != digest:
        msg = "the chart and --digest name different digests: give one of them"
        raise click.UsageError(msg)
    version, digest = tag or version, match["digest"] or digest
    if match["place"] and place.startswith("oci://"):
        return Chart(oci=f"{place}/{match['name']}", version=version, digest=digest)
    return Chart(repository=place, name=match["name"], version=version, digest=digest)


def pair(text: str, option: str) -> tuple[str, str]:
    """Split an option's value ``name=rest``. Raises click.UsageError."""
    name, equals, value = text.partition("=")
    if not (name and equals and value):
        msg = f"{option} {text!r}: write name=…"
        raise click.UsageError(msg)
    return name, value


def read_values(path: str | Path | IO[bytes], option: str, *, is_strict: bool = True) -> dict[str, Any]:
    """Helm values from a YAML or JSON file of at most 1 MiB. Raises click.UsageError."""
    source = f"{option} {path if isinstance(path, str | Path) else path.name}"
    try:
        data = files.read(Path(path) if isinstance(path, str | Path) else path, MAX_BYTES)
    except OSError as error:
        msg = f"{source}: {error.strerror}"
        raise click.UsageError(msg) from error
    return values_from(data, source, is_strict=is_strict)


def values_from(data: bytes, source: str, *, is_strict: bool = False) -> dict[str, Any]:
    """Helm values from the content of a file. ``is_strict`` refuses a repeated key. Raises click.UsageError."""
    if len(data) > MAX_BYTES:
        msg = f"{source}: more than {MAX_BYTES} bytes"
        raise click.UsageError(msg)
    try:
        documents = read_yaml(data, any_tag=True)
        if is_strict and (repeated := describe_repeated_keys(documents)):
            msg = f"{source}: {'; '.join(repeated)}"
            raise click.UsageError(msg)
        return values_in(documents)
    except NotAMappingError as error:
        msg = f"{source}: {error}"
        raise click.UsageError(msg) from error
    except YamlError as error:
        raise click.UsageError(describe_mistake(source, error)) from error


def merged(layers: Sequence[Mapping[str, Any]]) -> dict[str, Any]:
    """Merge values like Helm: mappings are merged, everything else is replaced."""
    return reduce(merge_values, layers, {})


def components(  # noqa: PLR0913
    version: str,
    *,
    chart: str | None,
    chart_version: str | None,
    repository: str | None,
    digest: str | None,
    named: Sequence[str],
    values: Sequence[str],
    built: Mapping[str, Component] | None,
) -> dict[str, Any]:
    """``chart`` or ``components`` of the spec. ``built`` are those from manifests and folders.

    Raises click.UsageError.
    """
    built = built or {}
    named = named or [f"{name}={MANIFESTS}" for name, each in built.items() if each.manifests]
    if bool(chart) == bool(named):
        msg = (
            "give either --chart, or --component NAME=oci://… for each component; for Kustomize or plain manifests, "
            f"give --manifests, and beside charts also --component NAME={MANIFESTS}"
        )
        raise click.UsageError(msg)
    explicit = chart_version is not None
    references = [(DEFAULT_COMPONENT, chart)] if chart else [pair(text, "--component") for text in named]
    if repository and all("://" in reference or name in built for name, reference in references):
        msg = "--repo is only for charts that are given by their name: leave it out"
        raise click.UsageError(msg)
    if (digest or explicit) and not chart:
        msg = "--digest and --chart-version are only for --chart: with --component, write NAME=CHART:VERSION@DIGEST"
        raise click.UsageError(msg)
    if digest and built:
        msg = "a chart's folder gets its digest when it is pushed: leave out --digest"
        raise click.UsageError(msg)
    names = {name for name, _ in references}
    if len(names) < len(references):
        msg = "--component: a name occurs twice"
        raise click.UsageError(msg)
    if unbuilt := [name for name, reference in references if reference == MANIFESTS and name not in built]:
        msg = f"component {unbuilt[0]} has no manifests: give --manifests [ENV]/{unbuilt[0]}=PATH"
        raise click.UsageError(msg)
    read = partial(
        chart_from, version=chart_version or version, explicit=explicit, repository=repository, digest=digest
    )
    parts = [built.get(name) or Component(name=name, chart=read(reference)) for name, reference in references]
    return {"chart": parts[0].chart} if chart and not values else {"components": with_values(parts, values)}


def with_values(parts: Sequence[Component], values: Sequence[str]) -> tuple[Component, ...]:
    """The components with the files of ``--values``. Raises click.UsageError."""
    charts = {part.name for part in parts if part.chart and not part.manifests}
    others = {part.name for part in parts} - charts
    if values and (not charts or any(text.partition("=")[0] in others for text in values)):
        msg = "--values is only for charts: change manifests in their overlay"
        raise click.UsageError(msg)
    layers = _values_by_component(values, charts)
    return tuple(Component(**{**dict(part), "values": layers.get(part.name)}) for part in parts)


def _values_by_component(files: Sequence[str], names: set[str]) -> dict[str, dict[str, Any]]:
    layers: dict[str, list[dict[str, Any]]] = {}
    for text in files:
        name, equals, path = text.partition("=")
        if not equals or name not in names:
            if len(names) != 1:
                msg = f"--values {text!r}: write COMPONENT=FILE, with one of {', '.join(sorted(names))}"
                raise click.UsageError(msg)
            name, path = next(iter(names)), text
        layers.setdefault(name, []).append(read_values(path, "--values"))
    return {name: merged(parts) for name, parts in layers.items()}


def environments(files: Sequence[str]) -> dict[str, EnvironmentValues] | None:
    """``environments`` of the spec from ENVIRONMENT=FILE and ENVIRONMENT/COMPONENT=FILE. Raises click.UsageError."""
    by_environment: dict[str, list[dict[str, Any]]] = {}
    parts: dict[str, dict[str, list[dict[str, Any]]]] = {}
    for text in files:
        environment_name, path = pair(text, "--env-values")
        environment, slash, component = environment_name.partition("/")
        read = read_values(path, "--env-values")
        if slash:
            parts.setdefault(environment, {}).setdefault(component, []).append(read)
        else:
            by_environment.setdefault(environment, []).append(read)
    return {
        name: EnvironmentValues(
            values=merged(by_environment[name]) if name in by_environment else None,
            components={c: ComponentValues(values=merged(v)) for c, v in parts[name].items()}
            if name in parts
            else None,
        )
        for name in sorted(by_environment.keys() | parts.keys())
    } or None


def check_environment_values(spec: ReleaseSpec) -> None:
    """Raise click.UsageError if values for an environment would reach no chart."""
    generated = {part.name for part in spec.parts() if part.manifests}
    for name, own in (spec.environments or {}).items():
        if generated and (len(generated) == len(spec.parts()) or generated & (own.components or {}).keys()):
            msg = f"--env-values is only for charts: change the manifests of {name} in their overlay"
            raise click.UsageError(msg)


def requirements(given: Sequence[str]) -> tuple[Requirement, ...]:
    """``requires`` of the spec from APPLICATION=RANGE. Raises click.UsageError and pydantic.ValidationError."""
    pairs = (pair(text, "--requires") for text in given)
    return tuple(Requirement(application=name, version=_TAG_PREFIX.sub("", bounds)) for name, bounds in pairs)


@dataclass(frozen=True, slots=True)
class BaseReleases:
    """The releases on which this one is based. Without any, it is a Scheduled release."""

    config_of: str | None = None
    hotfix_of: str | None = None
    includes: tuple[str, ...] = ()


def build(  # noqa: PLR0913
    application: str,
    version: str,
    charts: Mapping[str, Any],
    source: Source | None,
    values: dict[str, EnvironmentValues] | None,
    evidence: Sequence[Evidence],
    train: str | None,
    origin: BaseReleases,
    scope: Sequence[ScopeItem],
    requires: Sequence[Requirement],
    replaceable: Sequence[str],
    *,
    take_over: bool,
    deletable: Sequence[str],
) -> ReleaseSpec:
    """Build the spec. ``origin`` determines the type of the release. Raises pydantic.ValidationError."""
    base = origin.config_of or origin.hotfix_of
    return ReleaseSpec(
        application=application,
        version=version,
        type=ReleaseType.CONFIG if origin.config_of else ReleaseType.HOTFIX if origin.hotfix_of else None,
        based_on=Ref(name=base) if base else None,
        includes=origin.includes,
        requires=tuple(requires),
        replace=tuple(sorted(set(replaceable))) or None,
        take_over=take_over or None,
        delete_data=tuple(sorted(set(deletable))) or None,
        source=source,
        environments=values,
        evidence=tuple(evidence),
        scope=tuple(scope),
        train=train,
        **charts,
    )


def with_release_names(spec: ReleaseSpec, given: Sequence[str]) -> ReleaseSpec:
    """``spec`` with the values of ``--release-name``. Raises click.UsageError and pydantic.ValidationError."""
    if not given:
        return spec
    parts = {part.name: part.dump() for part in spec.components or spec.parts()}
    for text in given:
        subject, _, name = text.rpartition("=")
        environment, _, component = subject.rpartition("/")
        component = component or (next(iter(parts)) if len(parts) == 1 else "")
        if component not in parts:
            msg = f"--release-name {text!r}: write [ENVIRONMENT/]COMPONENT=NAME, with one of {', '.join(parts)}"
            raise click.UsageError(msg)
        if environment:
            parts[component].setdefault("releaseNames", {})[environment] = name
        else:
            parts[component]["releaseName"] = name
    return ReleaseSpec.model_validate({**spec.dump(), "chart": None, "components": list(parts.values())})


def differences(stored: Any, requested: Any, path: str = "") -> Iterator[str]:
    """The fields in which two JSON values differ, as ``chart.digest (existing a, new b)``."""
    if isinstance(stored, Mapping) and isinstance(requested, Mapping):
        for key in sorted(stored.keys() | requested.keys()):
            field = f"{path}.{key}" if path else str(key)
            if stored.get(key) is None and requested.get(key) is None and (key in stored) != (key in requested):
                # In values, null removes a default of the chart.
                old, new = ("null", "absent") if key in stored else ("absent", "null")
                yield f"{field} (existing {old}, new {new})"
            yield from differences(stored.get(key), requested.get(key), field)
    elif isinstance(stored, list) and isinstance(requested, list) and len(stored) == len(requested):
        for index, (old, new) in enumerate(zip(stored, requested, strict=True)):
            yield from differences(old, new, f"{path}[{_key(old, new, index)}]")
    elif stored != requested or isinstance(stored, bool) != isinstance(requested, bool):
        yield f"{path} (existing {_value_text(stored)}, new {_value_text(requested)})"


def _key(old: Any, new: Any, index: int) -> str:
    shared = (at(old, field) for field in ("name", "type") if at(old, field) == at(new, field))
    return str(next(filter(None, shared), index))


def _value_text(value: Any) -> str:
    if value is None:
        return "absent"
    if isinstance(value, list | dict):
        return f"{len(value)} entries"
    text = str(value)
    return text if len(text) <= 40 else text[:39] + "…"
