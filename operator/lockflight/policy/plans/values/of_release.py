"""Reads and edits the Helm values that a Release itself gives its components, in general and for each environment."""

from collections.abc import Collection, Mapping
from functools import reduce
from typing import Any

from lockflight.api.release import ChartComponent, ComponentValues, EnvironmentValues, ReleaseSpec
from lockflight.policy.plans.values.file import merge_values

ValuePath = tuple[str, ...]


def by_path(values: Mapping[str, Any]) -> dict[ValuePath, Any]:
    """Each value that is no map."""
    found: dict[ValuePath, Any] = {}
    for key, value in values.items():
        below = by_path(value) if isinstance(value, Mapping) else {(): value}
        found |= {(key, *path): each for path, each in below.items()}
    return found


def selects_image(path: ValuePath) -> bool:
    """Whether charts usually name an image with this value. It only decides what people are told and asked."""
    name = path[-1].lower()
    is_part = name in ("repository", "name", "version") and "image" in path[-2:]
    return is_part or name in ("tag", "digest") or name.endswith(("image", "imagetag"))


def values_in(spec: ReleaseSpec, part: ChartComponent, environment: str) -> dict[str, Any]:
    """The component's values with those of the Release for an environment. Manifests take none."""
    own = (spec.environments or {}).get(environment, EnvironmentValues())
    layers = (part.values or {}, own.values or {}, component_layers(own).get(part.name, {}))
    return {} if part.manifests else reduce(merge_values, layers, {})


def component_layers(own: EnvironmentValues) -> dict[str, Mapping[str, Any]]:
    """An environment's values for single components."""
    return {name: each.values for name, each in (own.components or {}).items()}


def from_layers(shared: Mapping[str, Any] | None, by_component: Mapping[str, Mapping[str, Any]]) -> EnvironmentValues:
    """An environment's entry in a Release."""
    components = {name: ComponentValues(values=dict(values)) for name, values in by_component.items()}
    return EnvironmentValues(values=None if shared is None else dict(shared), components=components or None)


def with_value(values: Mapping[str, Any] | None, path: ValuePath, value: Any) -> dict[str, Any]:
    """``values`` with one more."""
    return merge_values(values or {}, reduce(lambda below, key: {key: below}, reversed(path), value))


def yielding(
    own: EnvironmentValues, component: str, wanted: Mapping[ValuePath, Any], *, is_alone: bool
) -> EnvironmentValues:
    """Return an environment's values, changed so that they do not override the ``wanted`` values of ``component``.

    Shared values are only edited if it is the only component (``is_alone``). Otherwise, it gets its own, so that the
    other components keep theirs.
    """
    shared, layers = own.values, component_layers(own)
    if component in layers:
        layers[component] = _without(layers[component], wanted)
    if shared and is_alone:
        return from_layers(_without(shared, wanted), layers)
    for path, value in wanted.items():
        if shared and _without(shared, [path]) != shared:
            layers[component] = with_value(layers.get(component), path, value)
    return from_layers(shared, layers)


def _without(values: Mapping[str, Any], paths: Collection[ValuePath]) -> dict[str, Any]:
    """Without all that lies at, below, or in the way of the paths."""
    kept = {}
    for key, value in values.items():
        below = [path[1:] for path in paths if path[0] == key]
        if not below:
            kept[key] = value
        elif all(below) and isinstance(value, Mapping) and (rest := _without(value, below)):
            kept[key] = rest
    return kept
