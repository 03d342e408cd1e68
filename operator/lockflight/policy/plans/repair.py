"""Limits what a correction of drift applies: only the objects that have drifted, and not what others may change.

For example, it restores an image that somebody has edited, but keeps the replicas that the on-call team has scaled.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import takewhile
from typing import Any

from lockflight.api.common import Manifest
from lockflight.api.schema import at
from lockflight.policy.common.pointers import IgnoredFields
from lockflight.policy.plans.approved_objects import identity_of
from lockflight.policy.plans.one_way import KeptValue
from lockflight.policy.plans.writers import Writers
from lockflight.policy.targets.drift.facts import Path
from lockflight.policy.targets.drift.ignored import ABSENT, changes_what_runs, is_ignored
from lockflight.policy.targets.drift.manifest_comparison import all_differences


@dataclass(frozen=True, slots=True)
class DriftRepair:
    """The limits of a rollback that corrects drift. Its revision still records the whole manifest."""

    objects: tuple[str, ...]
    """The only ones that are applied, in the form of ``object_name``."""
    spared: tuple[KeptValue, ...] = ()
    """What is applied instead of the manifest's fields that others may set."""


def spared_values(recorded: Manifest, live: Manifest, ignored: IgnoredFields, writers: Writers) -> Iterator[KeptValue]:
    """Yield the live values of the fields that others have changed with permission. A list counts as one field."""
    is_scaled = writers.permitted_replicas(recorded, live) is not None
    spared, fields = recorded, dict[tuple[str, ...], None]()
    for pair in all_differences(recorded, live):
        path, before, now = pair
        is_permitted = is_ignored(pair, ignored) or (is_scaled and path == ("spec", "replicas"))
        is_changed = before is not ABSENT and now is not ABSENT
        # The manifest of a Secret may have the key in stringData.
        if is_permitted and is_changed and path[0] in recorded and not changes_what_runs(pair):
            spared = _with_live_value(spared, live, path)
            fields[tuple(map(str, takewhile(lambda segment: isinstance(segment, str), path)))] = None
    namespace = str(at(recorded, "metadata", "namespace") or "")
    return (KeptValue(identity_of(recorded), namespace, path, at(spared, *path)) for path in fields)


def _with_live_value(recorded: Any, live: Any, path: Path) -> Any:
    if not path:
        return live
    key, rest = path[0], path[1:]
    if isinstance(key, str):
        return {**recorded, key: _with_live_value(recorded.get(key), live[key], rest)}
    position = _position(recorded, live[key], key)
    return [_with_live_value(item, live[key], rest) if i == position else item for i, item in enumerate(recorded)]


def _position(recorded: Sequence[Any], live_item: Any, live_position: int) -> int:
    """Return the index of a live list item in the manifest, by name, because an injected container shifts it."""
    name = live_item.get("name") if isinstance(live_item, Mapping) else None
    return next((i for i, item in enumerate(recorded) if name and at(item, "name") == name), live_position)
