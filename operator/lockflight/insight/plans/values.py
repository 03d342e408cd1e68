"""Explains where each Helm value comes from, and compares two environments."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import product
from typing import Any

from lockflight.api.environment import EnvironmentSpec, TargetStatus
from lockflight.api.promotion import PlanStatus
from lockflight.api.release import Component, Release
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.common.pointers import to_pointer
from lockflight.policy.plans.values.merging import value_layers
from lockflight.policy.promotions.gate_input import EffectiveEnvironment


@dataclass(frozen=True, slots=True)
class Origin:
    """An overridden value and its source."""

    value: Any
    source: str


@dataclass(frozen=True, slots=True)
class ExplainedValue:
    """An effective value, its source, and the values that it overrides, nearest first."""

    path: str
    """JSON pointer. Lists are single values, because Helm replaces them as a whole."""
    value: Any
    source: str
    overridden: tuple[Origin, ...] = ()


@dataclass(slots=True)
class _Leaf:
    value: Any
    source: str
    over: tuple[Origin, ...] = ()


_Tree = dict[str, Any]
"""Nested maps with a ``_Leaf`` for each value."""


def explain_values(
    release: Release,
    component: Component,
    effective: EffectiveEnvironment,
    own: EnvironmentSpec,
    external: Sequence[tuple[str, Mapping[str, Any]]],
) -> tuple[ExplainedValue, ...]:
    """All values of a component in an environment. ``own`` is the environment's spec without its baseline."""
    merged: _Tree | _Leaf = {}
    for source, values in value_layers(release, component, effective.name, effective.spec, external):
        merged = _merge(merged, _layer(source, values, release, effective, own))
    return tuple(sorted(_leaves(merged, ()), key=lambda value: value.path))


def _layer(
    source: str, values: Mapping[str, Any], release: Release, effective: EffectiveEnvironment, own: EnvironmentSpec
) -> _Tree | _Leaf:
    """One layer of values. Values that the Environment inherits have its baseline as their source."""
    base = effective.baseline
    if base is None:
        return _with_source(values, source)
    baseline_text = f"baseline {base.metadata.name} of tier {base.spec.tier}"
    application = release.spec.application
    for part, own_values, inherited in (
        ("spec.values", own.values, base.spec.values),
        (
            f"spec.applications.{application}.values",
            _application_values(own, application),
            _application_values(base.spec, application),
        ),
    ):
        if source == f"Environment {effective.name} {part}":
            baseline_values = _with_source(inherited, f"{baseline_text} {part}") if inherited else {}
            return _merge(baseline_values, _with_source(own_values, source) if own_values else {})
    return _with_source(values, source)


def _application_values(spec: EnvironmentSpec, application: str) -> Mapping[str, Any] | None:
    settings = (spec.applications or {}).get(application)
    return settings.values if settings is not None else None


def _with_source(value: Any, source: str) -> _Tree | _Leaf:
    if isinstance(value, Mapping) and value:
        return {key: _with_source(member, source) for key, member in value.items()}
    return _Leaf(value, source)


def _merge(low: _Tree | _Leaf, high: _Tree | _Leaf) -> _Tree | _Leaf:
    """Merge like ``values.merge``: objects are merged, everything else is replaced."""
    low_map, high_map = _map(low), _map(high)
    if low_map is not None and high_map is not None:
        if not high_map:
            return low
        if not low_map:
            return high
        merged = dict(low_map)
        for key, value in high_map.items():
            merged[key] = _merge(low_map[key], value) if key in low_map else value
        return merged
    replaced = tuple(_origins(low))
    return _replacing(high, replaced)


def _map(tree: _Tree | _Leaf) -> _Tree | None:
    """The members of a map, which may be empty; None for any other value."""
    if isinstance(tree, dict):
        return tree
    return {} if isinstance(tree.value, Mapping) else None


def _replacing(tree: _Tree | _Leaf, replaced: tuple[Origin, ...]) -> _Tree | _Leaf:
    if isinstance(tree, dict):
        return {key: _replacing(member, replaced) for key, member in tree.items()}
    return _Leaf(tree.value, tree.source, (*tree.over, *replaced))


def _origins(tree: _Tree | _Leaf) -> Iterator[Origin]:
    if isinstance(tree, dict):
        for member in tree.values():
            yield from _origins(member)
    else:
        yield Origin(tree.value, tree.source)
        yield from tree.over


def _leaves(tree: _Tree | _Leaf, path: tuple[str, ...]) -> Iterator[ExplainedValue]:
    if isinstance(tree, dict):
        for key, member in tree.items():
            yield from _leaves(member, (*path, key))
    else:
        yield ExplainedValue(to_pointer(path), tree.value, tree.source, tree.over)


# Comparing two environments


@dataclass(frozen=True, slots=True)
class Side:
    """One application in one environment."""

    target: TargetStatus | None = None
    """The running release; None if nothing runs."""
    plan: PlanStatus | None = None
    """The applied plan; None if its promotion was deleted."""
    values: Mapping[str, Sequence[ExplainedValue]] | None = None
    """Values by component; None if no release is known."""


@dataclass(frozen=True, slots=True)
class Difference:
    """A difference between two environments."""

    what: str
    """One of version, release, digest, chart, images, and value."""
    component: str
    path: str
    """The JSON pointer of a value, otherwise empty."""
    left: Any
    right: Any
    left_source: str = ""
    right_source: str = ""


def compare_environments(left: Side, right: Side) -> Iterator[Difference]:
    """All differences: first versions, charts, and images, then values."""
    yield from _running(left, right)
    if left.values is not None and right.values is not None:
        for component in sorted(left.values.keys() | right.values.keys()):
            yield from _values(component, left.values.get(component, ()), right.values.get(component, ()))


def _running(left: Side, right: Side) -> Iterator[Difference]:
    # The digest distinguishes two releases that have the same name and version but different content.
    for what, field in (("version", "shown_version"), ("release", "shown_release"), ("digest", "digest")):
        one, other = (getattr(side.target, field) if side.target else None for side in (left, right))
        if one != other:
            yield Difference(what, "", "", one, other)
    if left.plan is None or right.plan is None:
        return
    plans = [
        {each.name: {"chart": each.chart_digest, "images": list(each.images)} for each in plan.components}
        for plan in (left.plan, right.plan)
    ]
    for name, what in product(sorted({*plans[0], *plans[1]}), ("chart", "images")):
        one, other = (plan.get(name, {}).get(what) for plan in plans)
        if one != other:
            yield Difference(what, name, "", one, other)


def _values(component: str, left: Sequence[ExplainedValue], right: Sequence[ExplainedValue]) -> Iterator[Difference]:
    left_values, right_values = ({each.path: each for each in side} for side in (left, right))
    for path in sorted(left_values.keys() | right_values.keys()):
        left_value, right_value = left_values.get(path), right_values.get(path)
        if (
            left_value is not None
            and right_value is not None
            and canonical_digest(left_value.value) == canonical_digest(right_value.value)
        ):
            continue
        yield Difference(
            "value",
            component,
            path,
            left_value.value if left_value else None,
            right_value.value if right_value else None,
            left_value.source if left_value else "",
            right_value.source if right_value else "",
        )
