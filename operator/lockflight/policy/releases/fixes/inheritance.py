"""Copies the charts and values that a fix takes over from its base, the release that it repairs. See docs/fixes.md.

So a hotfix that only gives a new image tag keeps all other values. Commands do the copying when they create the
release, and the operator only stops a fix that lacks something. If the operator inherited through ``basedOn``, a
Release would change its meaning when its base is deleted.
"""

from collections.abc import Mapping

from lockflight.api.release import ChartComponent, Component, EnvironmentValues, Release, ReleaseSpec
from lockflight.policy.plans.values.of_release import by_path, component_layers, from_layers, values_in, yielding


def counterparts(spec: ReleaseSpec, earlier: ReleaseSpec, environment: str = "") -> dict[str, ChartComponent]:
    """For each component, the earlier one that it continues: by name, by Helm release, or as the only one."""
    parts, before = spec.parts(environment), earlier.parts(environment)
    if len(parts) == len(before) == 1:
        return {parts[0].name: before[0]}
    by_name = {old.name: old for old in before}
    by_helm_release = {old.helm_release(earlier.application): old for old in before}
    found = {
        part.name: by_name.get(part.name) or by_helm_release.get(part.helm_release(spec.application)) for part in parts
    }
    return {name: old for name, old in found.items() if old is not None}


def components_of(base: Release) -> tuple[Component, ...]:
    """Return the base's components without Helm release names and values. Charts are pinned, because tags move."""
    digests = {each.name: each.chart_digest for each in base.status.components}

    def bare(part: Component) -> Component:
        chart = part.chart and part.chart.with_fields(digest=digests.get(part.name, part.chart.digest))
        return part.with_fields(chart=chart, values=None, release_name=None, release_names=None)

    return tuple(map(bare, base.spec.components or base.spec.parts()))


def with_inherited_values(given: ReleaseSpec, base: ReleaseSpec, others: Mapping[str, ReleaseSpec]) -> ReleaseSpec:
    """Return the spec of a fix, ``given``, with each layer of values that it leaves out taken from its ``base``.

    ``others`` has, by environment, the release whose values count there in place of those of ``base``.
    """
    # Components with manifests take no values.
    before, parts = counterparts(given, base), [part for part in given.parts() if not part.manifests]
    # The values of an adopted release are those of one environment, although its components hold them.
    common = {} if base.adopts else {part.name: before[part.name].values for part in parts if part.name in before}
    inherited = {name: _of_base(given, base, own) for name, own in (base.environments or {}).items()}
    sources = {**others, base.adopts: base} if base.adopts else others
    inherited |= {name: _as_it_runs(given, each, name) for name, each in sources.items()}
    # An environment's values override those of a component, so an inherited one would undo what the fix changes.
    for part in parts:
        old = by_path(common.get(part.name) or {})
        changed = {path: value for path, value in by_path(part.values or {}).items() if old.get(path, ...) != value}
        inherited = {
            name: yielding(own, part.name, changed, is_alone=len(parts) == 1) for name, own in inherited.items()
        }
    environments = {name: own for name, own in inherited.items() if parts and (own.values or own.components)}
    for name, own in (given.environments or {}).items():
        # Values that the fix gives for a whole environment replace the inherited ones. Those for single components only
        # replace the layers of these components.
        if own.values is None and (kept := environments.get(name)):
            environments[name] = from_layers(kept.values, component_layers(kept) | component_layers(own))
        else:
            environments[name] = own

    def filled(part: Component) -> Component:
        data = next((each.data for each in base.components or () if each.name == names.get(part.name)), part.data)
        return part.with_fields(values=common.get(part.name) if part.values is None else part.values, data=data)

    names = {name: old.name for name, old in before.items()}
    components = tuple(map(filled, given.components or given.parts()))
    # The short form with one chart stays, unless its component has inherited something.
    if given.components or components != given.parts():
        given = given.with_fields(chart=None, components=components)
    return given.with_fields(environments=dict(sorted(environments.items())) or None)


def _of_base(spec: ReleaseSpec, base: ReleaseSpec, own: EnvironmentValues) -> EnvironmentValues:
    """Return the base's values for one environment, ``own``, under the component names of the fix, ``spec``."""
    layers = component_layers(own)
    pairs = _with_values(spec, base, "").items()
    return from_layers(own.values, {name: layers[old.name] for name, old in pairs if old.name in layers})


def _as_it_runs(spec: ReleaseSpec, running: ReleaseSpec, environment: str) -> EnvironmentValues:
    """Return all values that the ``running`` release has in the environment, under the component names of ``spec``."""
    pairs = _with_values(spec, running, environment).items()
    layers = {name: values for name, old in pairs if (values := values_in(running, old, environment))}
    return from_layers(next(iter(layers.values()), None), {}) if len(spec.parts()) == 1 else from_layers(None, layers)


def _with_values(spec: ReleaseSpec, earlier: ReleaseSpec, environment: str) -> dict[str, ChartComponent]:
    """The counterparts of the components that take values."""
    generated = {part.name for part in spec.parts() if part.manifests}
    return {name: old for name, old in counterparts(spec, earlier, environment).items() if name not in generated}
