"""Keeps Argo CD and Flux from deleting an object that is still needed when its file is removed from Git.

The API server refuses to delete such an object. Argo CD would then stop its sync before it creates anything, and Flux
would report a failure for as long as it is needed. Both skip an object that says so in an annotation.
"""

from collections.abc import Mapping
from typing import Final

from lockflight.api.common import GROUP, Meta

PRUNE_GUARD_ANNOTATION: Final = f"{GROUP}/prune-guard"
"""Lists the annotations that Lockflight added; all others came from Git and stay."""

ARGO_CD: Final = {
    # Neither when the file is gone nor when the whole Application is deleted.
    "argocd.argoproj.io/sync-options": "Prune=false,Delete=false",
    # The Application counts as synced all the same.
    "argocd.argoproj.io/compare-options": "IgnoreExtraneous",
}
FLUX: Final = {"kustomize.toolkit.fluxcd.io/prune": "disabled"}

_ARGO_CD_TRACKS: Final = ("argocd.argoproj.io/tracking-id", "app.kubernetes.io/instance", "argocd.argoproj.io/instance")
"""The last one is the label in Argo CD's official chart."""
_FLUX_TRACKS: Final = "kustomize.toolkit.fluxcd.io/name"


def prune_guard(meta: Meta, *, in_use: bool) -> Mapping[str, str | None]:
    """The annotations to change so that a GitOps tool does not delete an object in use.

    None removes an annotation. Empty if nothing has to change, or if no tool synced the object.
    """
    own_keys = {key for key in meta.annotations.get(PRUNE_GUARD_ANNOTATION, "").split(",") if key in ARGO_CD | FLUX}
    if not in_use:
        return (
            dict.fromkeys((*sorted(own_keys), PRUNE_GUARD_ANNOTATION))
            if PRUNE_GUARD_ANNOTATION in meta.annotations
            else {}
        )
    missing = {key: value for key, value in _required_annotations(meta).items() if key not in meta.annotations}
    return {**missing, PRUNE_GUARD_ANNOTATION: ",".join(sorted(own_keys | missing.keys()))} if missing else {}


def _required_annotations(meta: Meta) -> Mapping[str, str]:
    requested: dict[str, str] = {}
    if any(key in meta.annotations or key in meta.labels for key in _ARGO_CD_TRACKS):
        requested |= ARGO_CD
    if _FLUX_TRACKS in meta.labels:
        requested |= FLUX
    return requested
