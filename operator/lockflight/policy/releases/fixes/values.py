"""Finds the Helm values that a fix has changed, so that a later release which sets them back is noticed.

Each value is kept as its path, with hashes of what it was before and after. So it can still be compared after the fix's
Release was deleted.
"""

from collections.abc import Iterable, Iterator, Mapping
from hashlib import sha256
from json import dumps
from typing import Any, Final

from lockflight.api.environment import EnvironmentSpec
from lockflight.api.fixes import MAX_FIXED_VALUES, Fix, FixedValue
from lockflight.api.release import ChartComponent, Release
from lockflight.policy.plans.values.merging import merge_layers
from lockflight.policy.plans.values.of_release import ValuePath, by_path, selects_image, values_in
from lockflight.policy.releases.fixes.inheritance import counterparts

_MAX_DEPTH: Final = 8
_MAX_KEY: Final = 253
_ABSENT = sentinel("_ABSENT")


def changed_values(fix: Release, earlier: Release, environment: str) -> tuple[FixedValue, ...]:
    """Return the values in which ``fix`` differs from ``earlier``.

    If too many do, compare their parent maps instead.
    """
    for depth in range(_MAX_DEPTH, 0, -1):
        if len(changed := tuple(_changed(fix, earlier, environment, depth))) <= MAX_FIXED_VALUES:
            return changed
    return tuple(_changed(fix, earlier, environment, 0))


def with_originals(values: Iterable[FixedValue], earlier: Iterable[Fix]) -> tuple[FixedValue, ...]:
    """Add what each value was before the ``earlier`` fixes changed it: the main line may still have that."""
    unmerged = (value for fix in earlier if fix.merged_by is None and fix.undone_by is None for value in fix.values)
    originals = {(each.component, each.path, each.after): each.original or each.before for each in unmerged}
    return tuple(each.with_fields(original=originals.get((each.component, each.path, each.before))) for each in values)


def _changed(fix: Release, earlier: Release, environment: str, depth: int) -> Iterator[FixedValue]:
    before = counterparts(fix.spec, earlier.spec, environment)
    for part in (each for each in fix.spec.parts() if each.name in before):
        old, new = values_in(earlier.spec, before[part.name], environment), values_in(fix.spec, part, environment)
        for path in sorted({_shortened(path, depth) for path in (*by_path(old), *by_path(new))}):
            if _value_at(old, path) != _value_at(new, path):
                yield FixedValue(
                    component=part.name,
                    path=path,
                    before=_hash(earlier, before[part.name], old, path),
                    after=_hash(fix, part, new, path),
                )


def _shortened(path: ValuePath, depth: int) -> ValuePath:
    too_long = (index for index, key in enumerate(path) if len(key) > _MAX_KEY)
    return path[: min(depth, next(too_long, depth))]


def hash_in(release: Release, value: FixedValue, environment: str, rules: EnvironmentSpec) -> str | None:
    """Hash what the release, merged with the environment's values, has at that path. None if it lacks the component."""
    parts = release.spec.parts()
    part = parts[0] if len(parts) == 1 else next((each for each in parts if each.name == value.component), None)
    if part is None:
        return None
    return _hash(release, part, merge_layers(release, part, environment, rules, ()).values, value.path)


def _value_at(values: Mapping[str, Any], path: ValuePath) -> object:
    found: object = values
    for key in path:
        found = found.get(key, _ABSENT) if isinstance(found, Mapping) else _ABSENT
    return found


def _hash(release: Release, part: ChartComponent, values: Mapping[str, Any], path: ValuePath) -> str:
    value = _value_at(values, path)
    if value is not _ABSENT:
        text = dumps(value, sort_keys=True, default=str)
    elif selects_image(path):
        # Without the value, the chart names the image, and another chart names another.
        text = next((each.chart_digest for each in release.status.components if each.name == part.name), "")
    else:
        text = ""
    return sha256(text.encode()).hexdigest()[:16]
