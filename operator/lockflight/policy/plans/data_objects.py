"""Which objects hold data, and which of them a promotion may delete.

The Release names them, and not the change, so that a deletion is rehearsed and every environment is protected.
Rollbacks keep all data, because a permission would take a new release in the middle of an incident.
"""

from collections.abc import Mapping
from hashlib import sha256
from typing import Any, Final

from lockflight.api.common import Manifest
from lockflight.api.promotion import Action
from lockflight.api.release import Release
from lockflight.api.replacing import NEVER_REPLACED
from lockflight.policy.plans.approved_objects import identity_of
from lockflight.policy.terms.placement import qualified_name

KINDS_WITH_DATA: Final = frozenset(NEVER_REPLACED)
_KEY_FIELDS: Final = ("data", "binaryData", "stringData")
_TOKEN: Final = "kubernetes.io/service-account-token"  # noqa: S105 - the name of a type
"""Kubernetes fills such a Secret again."""


def object_name(obj: Manifest, target: str) -> str:
    """The object as ``spec.deleteData`` names it."""
    return f"{obj.get('kind')}/{qualified_name(obj, target)}"


def allowed_deletions(release: Release | None, action: Action) -> frozenset[str]:
    """The objects whose data a promotion may delete. Rollbacks and removals keep all data."""
    if release is None or action is not Action.DEPLOY:
        return frozenset()
    return frozenset(release.spec.delete_data or ())


def holds_data(recorded: Manifest, live: Manifest | None = None) -> bool:
    """Whether deleting the object loses something that its chart cannot bring back."""
    return (
        recorded.get("kind") in KINDS_WITH_DATA
        or deletes_claims(live or recorded, "whenDeleted")
        or bool(live and keys_of_others(recorded, live))
    )


def has_keys(obj: Manifest) -> bool:
    """Whether it is a Secret or a ConfigMap in which programs may store something."""
    return identity_of(obj)[:2] in (("", "Secret"), ("", "ConfigMap")) and obj.get("type") != _TOKEN


def keys_of_others(recorded: Manifest, live: Manifest) -> tuple[str, ...]:
    """The keys of a live Secret or ConfigMap that its chart lacks, or leaves empty."""
    return tuple(sorted(_filled_keys(live) - _filled_keys(recorded))) if has_keys(recorded) else ()


def keys_digest(obj: Manifest) -> str | None:
    """Changes when a program fills another key of a Secret or ConfigMap; None for other kinds."""
    return sha256(" ".join(sorted(_filled_keys(obj))).encode()).hexdigest()[:16] if has_keys(obj) else None


def claim_templates(obj: Manifest) -> tuple[str, ...]:
    """The names of the volumeClaimTemplates of a StatefulSet; none for any other object."""
    templates = field_of(obj, "spec", "volumeClaimTemplates") if obj.get("kind") == "StatefulSet" else None
    if not isinstance(templates, list):
        return ()
    return tuple(str(field_of(template, "metadata", "name")) for template in templates)


def deletes_claims(obj: Manifest, when: str) -> bool:
    """Whether Kubernetes deletes the claims of a StatefulSet ``whenDeleted``, or ``whenScaled``."""
    policy = field_of(obj, "spec", "persistentVolumeClaimRetentionPolicy", when)
    return policy == "Delete" and bool(claim_templates(obj))


def field_of(value: Any, *path: str) -> Any:
    """A field of an object; None if it is absent."""
    for key in path:
        value = _map(value).get(key)
    return value


def _filled_keys(obj: Manifest) -> set[str]:
    return {str(key) for field in _KEY_FIELDS for key, value in _map(obj.get(field)).items() if value not in (None, "")}


def _map(value: Any) -> Mapping[str, Any]:
    return value if isinstance(value, Mapping) else {}
