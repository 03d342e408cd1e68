"""Says once what several clusters of an environment have in common, so that people see where they differ."""

from collections.abc import Hashable, Iterable, Mapping, Sequence
from dataclasses import replace

from lockflight.policy.plans.whole_difference import WholeChange


def once_for_clusters[T: Hashable](found: Mapping[str, Iterable[T]]) -> list[tuple[tuple[str, ...], T]]:
    """Each item once, with the clusters that have it. Those that all have come first, and name none."""
    places: dict[T, dict[str, None]] = {}
    for cluster, items in found.items():
        for item in items:
            places.setdefault(item, {})[cluster] = None
    rows = [(() if len(clusters) == len(found) else tuple(clusters), item) for item, clusters in places.items()]
    order = list(dict.fromkeys([(), *(clusters for clusters, _ in rows)]))
    return sorted(rows, key=lambda row: order.index(row[0]))


def changes_in_clusters(found: Mapping[str, Sequence[WholeChange]]) -> list[WholeChange]:
    """The changed fields of all clusters. An object is named with the clusters of a change that not all have."""
    return [
        replace(change, object=f"{', '.join(clusters)}: {change.object}") if clusters else change
        for clusters, change in once_for_clusters(found)
    ]
