"""Builds the request bodies that create and edit objects, with the author's name, as the admission policies require."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from lockflight.api.common import (
    API_VERSION,
    CREATOR_ANNOTATION,
    CREATOR_GROUPS_ANNOTATION,
    EDITORS_ANNOTATION,
    LAST_EDIT_ANNOTATION,
)
from lockflight.api.kinds import DELEGATION, LIVING, NOTIFIER, PROMOTION, RELEASE, Kind
from lockflight.formats import spellings

if TYPE_CHECKING:
    from lockflight.api.models import AnyObject

Manifest = dict[str, Any]
"""Unlike ``api.common.Manifest``, it may be edited."""

SIGNED: Final = LIVING
"""Kinds with annotations for creator and editors."""

_WITH_GROUPS: Final = (DELEGATION, NOTIFIER, RELEASE)
"""Kinds that also record the creator's groups, because their effect depends on the creator's permissions."""


def manifest(
    model: type[AnyObject], namespace: str, name: str | None, spec: dict[str, Any], prefix: str = ""
) -> Manifest:
    """A manifest for a new object. Without a name, the API server generates one that begins with ``prefix``."""
    metadata = {"name": name} if name else {"generateName": prefix}
    return {
        "apiVersion": API_VERSION,
        "kind": model.__name__,
        "metadata": {**metadata, "namespace": namespace},
        "spec": spec,
    }


def trial_promotion(environment: str, user: str) -> Manifest:
    """Return a promotion for a dry run, which tells whether the user may promote to that environment."""
    metadata = {"generateName": "dry-run-", "annotations": {CREATOR_ANNOTATION: user}}
    spec = {"releaseRef": {"name": "dry-run"}, "environmentRef": {"name": environment}}
    return {"apiVersion": API_VERSION, "kind": PROMOTION.name, "metadata": metadata, "spec": spec}


def creator_annotations(kind: Kind, user: str, groups: Sequence[str]) -> dict[str, str]:
    """The annotations of a new object of one of the kinds in ``SIGNED``."""
    with_groups = {CREATOR_GROUPS_ANNOTATION: "\n".join(groups)} if kind in _WITH_GROUPS else {}
    return {CREATOR_ANNOTATION: user, **with_groups}


def edit_patch(kind: Kind, current: Mapping[str, Any], spec: Mapping[str, Any], user: str | None) -> Manifest:
    """The merge patch that puts ``spec`` into the object ``current``, and records ``user`` as an editor."""
    patch: Manifest = {"spec": spellings.replacing(f"{kind.name}.spec", current.get("spec") or {}, dict(spec))}
    annotations = current["metadata"].get("annotations") or {}
    editors = [name for name in annotations.get(EDITORS_ANNOTATION, "").split("\n") if name]
    if user is not None and user != annotations.get(CREATOR_ANNOTATION) and user not in editors:
        patch["metadata"] = {"annotations": {EDITORS_ANNOTATION: "\n".join([*editors, user])}}
    return patch


def last_edit(current: Mapping[str, Any], user: str) -> dict[str, str]:
    """The annotation that names who makes the next version of the spec."""
    meta = current["metadata"]
    return {LAST_EDIT_ANNOTATION: f"{meta.get('uid', '')}/{meta.get('generation', 1) + 1} {user}"}
