"""Merges Helm values by precedence, and records the source of each layer."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import reduce
from typing import Any, Final

from lockflight.api import reasons
from lockflight.api.environment import EnvironmentSpec, ValuesSource
from lockflight.api.next_steps import DELIVERY_TEAM
from lockflight.api.release import Component, Release
from lockflight.api.schema import MOST_VALUES_LEVELS, is_nested_deeper
from lockflight.policy.common.typed_file import InvisibleCauseError
from lockflight.policy.common.yaml import Budget, YamlError
from lockflight.policy.plans.model import Advice, PlanProblem
from lockflight.policy.plans.values.file import NotAMappingError, merge_values, read_values_file
from lockflight.policy.plans.values.of_release import with_value
from lockflight.policy.plans.values.stand_ins import scalars

OVERLAYS_KEY: Final = "overlays"
"""The value with which a generated chart selects the overlay of an environment."""


@dataclass(frozen=True, slots=True)
class MergedValues:
    """Merged Helm values and their sources, lowest precedence first."""

    values: Mapping[str, Any]
    sources: tuple[str, ...]


def merge_layers(
    release: Release,
    component: Component,
    environment: str,
    spec: EnvironmentSpec,
    external: Sequence[tuple[str, Mapping[str, Any]]],
) -> MergedValues:
    """The Helm values of one component in one environment."""
    layers = value_layers(release, component, environment, spec, external)
    merged: Mapping[str, Any] = reduce(merge_values, (values for _, values in layers), {})
    return MergedValues(merged, tuple(source for source, _ in layers))


def value_layers(
    release: Release,
    component: Component,
    environment: str,
    spec: EnvironmentSpec,
    external: Sequence[tuple[str, Mapping[str, Any]]],
) -> Sequence[tuple[str, Mapping[str, Any]]]:
    """The non-empty layers of Helm values with their sources, lowest precedence first.

    The order is: component, the Release's values for the environment, the Environment's ``entries`` (with those of the
    cluster that is selected in ``spec``), then ``external`` (valuesFrom). Helm adds the chart's defaults below them.

    A component with manifests gets none of these, so that nobody can select the overlay of another environment. An
    adopted release gets only its own, because it was deployed without the Environment.
    """
    name = f"Release {release.metadata.name}"
    if component.manifests is not None:
        source = f"{name} spec.components[{component.name}].manifests"
        return [(source, {OVERLAYS_KEY: {environment: True}})] if component.manifests.environments else []
    own = (release.spec.environments or {}).get(environment)
    component_values = (own.components or {}).get(component.name) if own else None
    layers: list[tuple[str, Mapping[str, Any] | None]] = [
        (f"{name} {release.spec.values_field(component.name)}", component.values),
        (f"{name} spec.environments.{environment}.values", own.values if own else None),
        (
            f"{name} spec.environments.{environment}.components.{component.name}.values",
            component_values.values if component_values else None,
        ),
    ]
    if release.spec.adopts is None:
        entries = spec.entries(release.spec.application)
        layers += [*((f"Environment {environment} {each.path}.values", each.values) for each in entries), *external]
    return [(source, values) for source, values in layers if values]


def missing_overlay(release: Release, environment: str) -> PlanProblem | None:
    """Why the release cannot enter an environment for which a component has no overlay; None if all have one."""
    for part in release.spec.parts():
        names = part.manifests.environments if part.manifests else None
        if names and environment not in names:
            message = (
                f"component {part.name} has overlays for {', '.join(names)}, but none for {environment}: create a new "
                f"version with --manifests {environment}/{part.name}=PATH"
            )
            return PlanProblem(reasons.NO_OVERLAY, message, final=True)
    return None


# Parsing Helm values from ConfigMaps and Secrets. Messages never quote them.


_MAX_NODES = 100_000
_MAX_EXACT_INTEGER = 2**53
_TOO_LARGE = f"has more than {_MAX_NODES} values or is nested deeper than {MOST_VALUES_LEVELS}: check its YAML anchors"


class ValuesSourceError(Exception):
    """Helm values cannot be read from a source; ``problem`` has the message for people."""

    def __init__(self, reason: str, message: str, advice: Advice | None = None) -> None:
        super().__init__(message)
        self.problem = PlanProblem(reason, message, advice=advice)


def how_to_create(ref: ValuesSource, stack: str) -> Advice:
    """The advice for an entry of ``valuesFrom`` whose object or key does not exist."""
    noun = "secret generic" if ref.kind == "Secret" else "configmap"
    command = f"kubectl -n {stack} create {noun} {ref.name} --from-file={ref.key}=FILE"
    return Advice(DELIVERY_TEAM, f"create {ref.kind} {ref.name}, or add the key {ref.key} to it", command)


def parse_source(ref: ValuesSource, content: str | bytes, source: str, limit: int) -> Mapping[str, Any]:
    """The values that an entry of ``valuesFrom`` makes of its key's content. Raises like ``parse_values``."""
    if ref.target_path is None:
        return parse_values(content, source, limit, secret=ref.kind == "Secret")
    try:
        # The chart gets the key byte for byte, as from Flux or --set-file, so a byte order mark stays.
        text = content if isinstance(content, str) else content.decode()
    except UnicodeDecodeError:
        msg = f"{source} is not text in UTF-8, as a Helm value has to be: store it in Base64"
        raise ValuesSourceError(reasons.VALUES_UNREADABLE, msg) from None
    path = tuple(step.replace("\\.", ".") for step in re.split(r"(?<!\\)\.", ref.target_path))
    return with_value(None, path, text)


def parse_values(text: str | bytes, source: str, limit: int, *, secret: bool) -> Mapping[str, Any]:
    """Parse Helm values of at most ``limit`` bytes. Raises ValuesSourceError, which never quotes the text.

    ``secret``: refuse numbers that Helm would round, because no plan shows what becomes of them.
    """
    if len(text) > limit:
        raise ValuesSourceError(
            reasons.VALUES_TOO_LARGE, f"{source} is {len(text)} bytes, but at most {limit} are allowed"
        )
    try:
        values = read_values_file(text, Budget(_MAX_NODES))
    except NotAMappingError:
        msg = f"{source} is not a YAML mapping: write Helm values as key: value"
        raise ValuesSourceError(reasons.VALUES_UNREADABLE, msg) from None
    except YamlError as error:
        if error.limit:
            raise ValuesSourceError(reasons.VALUES_TOO_LARGE, f"{source} {_TOO_LARGE}") from None
        line = f", line {error.line}" if error.line else ""
        advice = error if isinstance(error, InvisibleCauseError) else "write Helm values"
        raise ValuesSourceError(reasons.VALUES_UNREADABLE, f"{source} is not YAML{line}: {advice}") from None
    if is_nested_deeper(values, MOST_VALUES_LEVELS):
        raise ValuesSourceError(reasons.VALUES_TOO_LARGE, f"{source} {_TOO_LARGE}")
    if sum(len(scalar) for scalar in scalars(values) if isinstance(scalar, str)) > limit:
        msg = f"{source} has more than {limit} characters once its aliases are written out: check its YAML anchors"
        raise ValuesSourceError(reasons.VALUES_TOO_LARGE, msg)
    if secret and _has_huge_number(values):
        msg = f"{source} holds a number that JSON cannot hold exactly: put it in quotes"
        raise ValuesSourceError(reasons.VALUES_NOT_CANONICAL, msg) from None
    return values


def _has_huge_number(value: Any) -> bool:
    """Whether a long number without quotes, such as a PIN, was rounded."""
    return any(not isinstance(scalar, str) and abs(scalar) >= _MAX_EXACT_INTEGER for scalar in scalars(value))
