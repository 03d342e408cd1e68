"""Guesses which version a component's live objects have, after a deployment or a rollback has stopped halfway.

Each live object is compared with the manifests of the revisions that may have left it, and the closest one wins.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence

from lockflight.api.common import Manifest
from lockflight.policy.plans.model import Ref
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.targets.drift.facts import has_pods, is_temporary, ref_of
from lockflight.policy.targets.drift.manifest_comparison import NOTHING_IGNORED, possible_drift
from lockflight.policy.targets.health.readiness import not_ready

_MAX_NAMED = 3


def describe_versions(
    versions: Sequence[tuple[str, Sequence[Manifest]]], live: Mapping[Ref, Manifest], target: str
) -> str:
    """The versions to which live objects are closest, with those objects, and the workloads that are not ready.

    ``versions`` has the manifests of each revision that may be in place. Objects that fit all alike are not named.
    """
    closest = _closest_versions(versions, live, target)
    names = dict.fromkeys(version for version, _ in versions)
    by_version: dict[str, list[str]] = defaultdict(list)
    for ref, own in closest.items():
        if len(own) < len(names):
            by_version[" or ".join(own)].append(str(ref))
    parts = [f"{version} in {join_names(refs, _MAX_NAMED)}" for version, refs in by_version.items()]
    unready = [str(ref) for ref in closest if has_pods(live[ref]) and not_ready(live[ref]) is not None]
    ending = [f"not ready: {join_names(unready, _MAX_NAMED)}"] if unready else []
    return "; ".join((*(parts or [" or ".join(names)]), *ending))


def live_versions[V](
    versions: Sequence[tuple[V, Sequence[Manifest]]], live: Mapping[Ref, Manifest], target: str
) -> tuple[V, ...]:
    """The versions that live objects have, first those of workloads. Objects that fit all alike do not count."""
    names = {version for version, _ in versions}
    return tuple(
        dict.fromkeys(own[0] for own in _closest_versions(versions, live, target).values() if len(own) < len(names))
    )


def _closest_versions[V](
    versions: Sequence[tuple[V, Sequence[Manifest]]], live: Mapping[Ref, Manifest], target: str
) -> Mapping[Ref, Sequence[V]]:
    manifests: dict[Ref, list[tuple[V, Manifest]]] = defaultdict(list)
    for version, objects in versions:
        for obj in objects:
            if not is_temporary(obj) and (ref := ref_of(obj, target)) in live:
                manifests[ref].append((version, obj))
    closest = {}
    # Workloads first, because only a few objects are named.
    for ref in sorted(manifests, key=lambda ref: not has_pods(live[ref])):
        distances = [(len(possible_drift(obj, live[ref], NOTHING_IGNORED)), name) for name, obj in manifests[ref]]
        closest[ref] = list(dict.fromkeys(name for distance, name in distances if distance == min(distances)[0]))
    return closest
