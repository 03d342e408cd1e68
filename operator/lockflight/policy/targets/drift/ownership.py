"""Reads which Helm release a live object belongs to, and builds the metadata that gives it to another one.

Helm only upgrades or uninstalls objects that have its label and annotations. Lockflight edits these to take over an
object that kubectl or Argo CD created, to move one between Helm releases, or to keep one from being uninstalled.
"""

from collections.abc import Mapping
from datetime import datetime
from typing import Any, Final

from lockflight.api.common import GROUP
from lockflight.api.schema import annotation
from lockflight.policy.common.pointers import IgnoredFields
from lockflight.policy.targets.drift.facts import Path
from lockflight.policy.targets.drift.field_managers import HELM, hand_over_to_helm, keep_from_deployer
from lockflight.policy.targets.drift.ignored import ABSENT, changes_what_runs, is_ignored

SPARED: Final = f"{GROUP}/spared"
"""On an object that only Lockflight may delete: the other annotations that were added for that."""

_RELEASE_NAME: Final = "meta.helm.sh/release-name"
_RELEASE_NAMESPACE: Final = "meta.helm.sh/release-namespace"
_MANAGED_BY: Final = "app.kubernetes.io/managed-by"
_APPLIERS: Final = frozenset(
    {
        HELM,
        "kubectl",
        "kubectl-client-side-apply",
        "kubectl-create",
        "kubectl-last-applied",
        "kubectl-replace",
        "argocd-controller",
        "argocd-application-controller",
        "kustomize-controller",
        "helm-controller",
    }
)
"""Field managers that apply whole manifests. While they own a field, no later release could remove it."""


def metadata_to_take_over(live: Mapping[str, Any], namespace: str, helm_release: str) -> Mapping[str, Any] | None:
    """What to merge into the object's metadata, so that it belongs to the Helm release.

    None if it is outside of the namespace, or belongs to a controller or to another Helm release.
    """
    metadata, adopted = live["metadata"], metadata_to_adopt(namespace, helm_release)
    annotations = metadata.get("annotations") or {}
    if (
        metadata.get("namespace") != namespace
        or any(reference.get("controller") for reference in metadata.get("ownerReferences") or ())
        or any(annotations.get(key, value) != value for key, value in adopted["annotations"].items())
    ):
        return None
    return {**adopted, "managedFields": hand_over_to_helm(live, _APPLIERS)}


def keeping_ignored_fields(
    edit: Mapping[str, Any] | None, desired: Mapping[str, Any], live: Mapping[str, Any], ignored: IgnoredFields
) -> Mapping[str, Any] | None:
    """An ``edit`` that gives Helm the old deployer's fields, except for those in ``drift.ignore`` that are not
    ``desired``.
    """
    if edit is None:
        return None

    def is_kept(path: Path, value: Any) -> bool:
        return is_ignored((path, ABSENT, value), ignored) and not changes_what_runs((path, ABSENT, value))

    taken = {**live, "metadata": {**live["metadata"], "managedFields": edit["managedFields"]}}
    return {**edit, "managedFields": keep_from_deployer(desired, taken, is_kept)}


def owner_of(live: Mapping[str, Any], namespace: str) -> str:
    """The Helm release that applied the object last, as ``namespace/name`` if it is elsewhere; empty if none did."""
    annotations = live["metadata"].get("annotations") or {}
    name, place = annotations.get(_RELEASE_NAME, ""), annotations.get(_RELEASE_NAMESPACE, "")
    return f"{place}/{name}" if name and place != namespace else str(name)


def is_owned_by(live: Mapping[str, Any], namespace: str, helm_release: str) -> bool:
    """Whether Helm would let the Helm release have the object."""
    is_managed = (live["metadata"].get("labels") or {}).get(_MANAGED_BY) == "Helm"
    return is_managed and owner_of(live, namespace) == helm_release


def metadata_to_hand_over(helm_release: str) -> dict[str, Any]:
    """Return the metadata that gives an object to another Helm release in the same namespace."""
    return {"labels": {_MANAGED_BY: "Helm"}, "annotations": {_RELEASE_NAME: helm_release}}


def metadata_to_adopt(namespace: str, helm_release: str) -> dict[str, Any]:
    """Return the metadata that gives an object to a Helm release, even if none has had it."""
    owner = {_RELEASE_NAME: helm_release, _RELEASE_NAMESPACE: namespace}
    return {**metadata_to_hand_over(helm_release), "annotations": owner}


def metadata_to_leave_behind() -> dict[str, Any]:
    """Return the metadata that keeps Helm from uninstalling an object. Its annotations still name its owner."""
    return {"labels": {_MANAGED_BY: None}}


def has_keep_policy(obj: Mapping[str, Any]) -> bool:
    """Whether the object asks Helm not to delete it, in any spelling that an uninstall understands."""
    return annotation(obj, "helm.sh/resource-policy").strip().lower() == "keep"


def is_older_and_not_kept(live: Mapping[str, Any], time: datetime) -> bool:
    """Whether the object is older than ``time``, and uninstalling would delete it."""
    created = live["metadata"].get("creationTimestamp")
    is_older = bool(created) and datetime.fromisoformat(created) < time
    return is_older and not has_keep_policy(live)
