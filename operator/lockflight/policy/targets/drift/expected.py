"""Works out which objects Lockflight's own Helm actions may have left in a target, so that they are not drift.

A failed upgrade stops anywhere, and a rollback does not bring back the objects of hooks. Both leave objects that differ
from the running release, although nobody else touched them. So an object is compared with the last action on it, and
after a failed action, the version from before it is accepted, too. A hook's object is compared if the hook ran for the
running release or a later attempt.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass

from lockflight.api.common import Manifest
from lockflight.policy.plans.model import Ref
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.drift.manifest_comparison import Difference


@dataclass(frozen=True, slots=True)
class HelmAction:
    """One installation, upgrade, or rollback by Lockflight."""

    objects: Sequence[Manifest]
    hooks: Sequence[Manifest] = ()
    """The hooks and tests that ran."""
    uncertain_hooks: Sequence[Manifest] = ()
    """Those that may have failed because the object of any earlier run was in the way."""
    completed: bool = True


@dataclass(frozen=True, slots=True)
class ExpectedObject:
    """An object with each manifest that Lockflight may have applied last, the newest first."""

    manifests: tuple[Manifest, ...]
    may_be_missing: bool = False


def expected_after(actions: Iterable[HelmAction], target: str) -> tuple[ExpectedObject, ...]:
    """The objects of one Helm release after ``actions``, which are in order."""
    objects: dict[Ref, ExpectedObject] = {}
    hooks: dict[Ref, Manifest] = {}
    for action in actions:
        applied = {ref_of(obj, target): obj for obj in action.objects}
        if action.completed:
            objects = {ref: ExpectedObject((obj,)) for ref, obj in applied.items()}
        else:
            objects = {ref: _either(objects.get(ref), applied.get(ref)) for ref in {**objects, **applied}}
        hooks |= {ref_of(obj, target): obj for obj in action.hooks}
        for obj in action.uncertain_hooks:
            hooks.pop(ref_of(obj, target), None)
    for ref, hook in hooks.items():
        # A hook and another object can have the same name.
        other = objects.get(ref, ExpectedObject((), may_be_missing=True))
        objects[ref] = ExpectedObject((*other.manifests, hook), other.may_be_missing)
    return tuple(objects.values())


def _either(before: ExpectedObject | None, applied: Manifest | None) -> ExpectedObject:
    """An object after an action that may or may not have reached it."""
    manifests = before.manifests if before is not None else ()
    if applied is not None and applied not in manifests:
        manifests = (applied, *manifests)
    return ExpectedObject(manifests, before is None or applied is None or before.may_be_missing)


def with_shared_objects(
    expected: Sequence[ExpectedObject], others: Iterable[ExpectedObject], target: str
) -> tuple[ExpectedObject, ...]:
    """Each object once, with the manifests of all Helm releases that have it. Either may have applied it last."""
    merged: dict[Ref, ExpectedObject] = {}
    refs = {ref_of(obj.manifests[0], target) for obj in expected}
    for obj in (*expected, *others):
        if (ref := ref_of(obj.manifests[0], target)) in refs:
            known = merged.get(ref, ExpectedObject((), may_be_missing=True))
            merged[ref] = ExpectedObject(
                (*known.manifests, *obj.manifests), known.may_be_missing and obj.may_be_missing
            )
    return tuple(merged.values())


def closest_manifests(
    expected: Iterable[ExpectedObject], compare: Callable[[Manifest], Sequence[Difference]]
) -> Iterator[Manifest]:
    """For each object, the manifest from which it differs least; none if it is missing and may be."""
    for obj in expected:
        if len(obj.manifests) == 1 and not obj.may_be_missing:
            yield obj.manifests[0]
            continue
        manifest, differences = min(((m, compare(m)) for m in obj.manifests), key=lambda pair: len(pair[1]))
        is_missing = any(not difference.path for difference in differences)
        if not (is_missing and obj.may_be_missing):
            yield manifest
