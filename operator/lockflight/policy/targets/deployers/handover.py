"""Lets a deployer (Helm, Argo CD, or Flux) continue after another one, or after a deployment that failed.

When an environment switches from Helm to Flux, for example, Flux neither owns the fields that Helm applied nor prunes
Helm's objects. This module computes the new managedFields, and the leftover objects that Lockflight has to delete
itself.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from lockflight.api.common import Manifest
from lockflight.api.schema import at
from lockflight.policy.history.running_revisions import revisions_since_complete, running_revisions
from lockflight.policy.plans.hooks import is_hook
from lockflight.policy.plans.model import HelmStatus, Ref, Revision
from lockflight.policy.promotions.pruning import identity
from lockflight.policy.targets.deployers.artifact import is_kept
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.drift.field_managers import FIELD_MANAGERS, merge_fields

_DEPLOYERS: Final = frozenset({*FIELD_MANAGERS.values(), "helm-controller"})
_WITH_DATA: Final = ("Namespace", "PersistentVolume", "PersistentVolumeClaim")


def revisions_in_effect(revisions: Iterable[Revision], helm_release: str) -> tuple[Revision, ...]:
    """The revision that runs and those that failed since, oldest first. Any of them may have left something."""
    history = revisions_since_complete(revisions, helm_release)
    removed = max((each.revision for each in history if each.status is HelmStatus.UNINSTALLED), default=0)
    return tuple(each for each in history if each.revision > removed)


def managed_by(live: Manifest, manager: str) -> Sequence[Mapping[str, Any]] | None:
    """The managedFields of an object with the fields of all deployers given to ``manager``; None if it has them.

    Server-side apply only removes a field that nobody else owns.
    """
    entries = at(live, "metadata", "managedFields") or ()
    taken = [entry for entry in entries if entry.get("manager") in _DEPLOYERS and not entry.get("subresource")]
    if all((entry["manager"], entry.get("operation")) == (manager, "Apply") for entry in taken):
        return None
    fields: dict[str, Any] = {}
    for entry in taken:
        merge_fields(fields, entry.get("fieldsV1") or {})
    merged = {**taken[-1], "manager": manager, "operation": "Apply", "fieldsV1": fields}
    return [merged, *(entry for entry in entries if entry not in taken)]


def leftovers(before: Iterable[tuple[Revision, Sequence[Manifest]]], now: Sequence[Manifest], target: str) -> list[Ref]:
    """The objects of earlier revisions that ``now`` lacks. A tool only prunes what it has applied successfully."""
    wanted = {identity(obj, target) for obj in now}
    records = tuple(before)
    running = running_revisions(revision for revision, _ in records)
    found = (
        ref_of(obj, target)
        for revision, objects in records
        for obj in objects
        if not is_hook(obj) and not is_kept(obj) and identity(obj, target) not in wanted
        # After a failure, data is never deleted in passing.
        if revision in running or obj.get("kind") not in _WITH_DATA
    )
    return [ref for ref in dict.fromkeys(found) if ref.name]
