"""Compare workloads, their configuration, and their pods with manifests, without a dry run."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, Final

from lockflight.api.common import shortened
from lockflight.policy.common.pointers import IgnoredFields
from lockflight.policy.plans.images import with_planned_names
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.rules.tightening import accepted_additions, drift_ignored_fields, image_registries
from lockflight.policy.targets.drift.additions import describe_remedy
from lockflight.policy.targets.drift.canary_objects import possible_copies
from lockflight.policy.targets.drift.facts import has_pods, ref_of
from lockflight.policy.targets.drift.manifest_comparison import (
    Difference,
    compare_with_manifests,
)
from lockflight.ports.kubernetes import Live
from lockflight.workflow.plans.writers import writers_in
from lockflight.workflow.runtime.deps import Deps

_MESSAGE_LIMIT: Final = 1024


async def read_workloads(deps: Deps, namespace: str, rendered: Sequence[Mapping[str, Any]]) -> Live:
    """The live objects, and pods if any of the objects creates some."""
    if not rendered:
        return Live({})
    refs = tuple(dict.fromkeys((*(ref_of(obj, namespace) for obj in rendered), *possible_copies(rendered))))
    return await deps.target.live(namespace, refs, pods=any(map(has_pods, rendered)))


def workload_differences(
    deps: Deps, applied: Sequence[Mapping[str, Any]], live: Live, effective: EffectiveEnvironment, namespace: str
) -> tuple[Difference, ...]:
    """How ``live`` differs from what was applied, without the sidecars, additions, and fields that are allowed."""
    images = effective.spec.entry.images if effective.spec.entry else None
    ignored = IgnoredFields(drift_ignored_fields(effective.spec))
    sidecars, additions = images.local if images else (), accepted_additions(effective.spec, deps.options.additions)
    if registries := image_registries(effective.spec):
        renamed = partial(with_planned_names, planned=applied, registries=registries, others=sidecars)
        live = Live({ref: renamed(obj) for ref, obj in live.objects.items()}, tuple(map(renamed, live.pods)))
    writers = writers_in(deps, namespace, effective.spec, applied)
    expected = (writers.with_allowed(obj, live.objects.get(ref_of(obj, namespace), {})) for obj in applied)
    return compare_with_manifests(expected, live.objects, live.pods, sidecars, ignored, namespace, additions=additions)


def describe_with_remedy(differences: Sequence[Difference]) -> str:
    """The differences as one message, which may be cut, and the setting that accepts additions to pods."""
    remedy = describe_remedy(addition for each in differences for addition in each.additions)
    ending = shortened(f". {remedy}", _MESSAGE_LIMIT // 2) if remedy else ""
    return shortened("; ".join(each.readable for each in differences), _MESSAGE_LIMIT - len(ending)) + ending
