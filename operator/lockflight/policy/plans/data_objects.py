"""Decides which objects hold data, such as a PersistentVolumeClaim, and which of them a promotion may delete.

The permission is ``spec.deleteData`` of the Release, not of the change, so that a deletion is tested upstream and every
environment is protected. Rollbacks keep all data, because a permission would take a new release in an incident.
"""

from collections.abc import Collection, Mapping
from hashlib import sha256
from typing import Final

from lockflight.api.common import Manifest
from lockflight.api.promotion import Action
from lockflight.api.release import Release
from lockflight.api.replacing import NEVER_REPLACED
from lockflight.api.schema import at, list_at, map_at
from lockflight.policy.plans.approved_objects import identity_of
from lockflight.policy.plans.placement import qualified_name

BUILT_IN_KINDS: Final[Mapping[str, str]] = {
    "v1": "ConfigMap Endpoints LimitRange Namespace PersistentVolume PersistentVolumeClaim Pod ResourceQuota Secret "
    "Service ServiceAccount",
    "admissionregistration.k8s.io/v1": "MutatingWebhookConfiguration ValidatingAdmissionPolicy "
    "ValidatingAdmissionPolicyBinding ValidatingWebhookConfiguration",
    "apiextensions.k8s.io/v1": "CustomResourceDefinition",
    "apiregistration.k8s.io/v1": "APIService",
    "apps/v1": "DaemonSet Deployment ReplicaSet StatefulSet",
    "autoscaling/v1": "HorizontalPodAutoscaler",
    "autoscaling/v2": "HorizontalPodAutoscaler",
    "batch/v1": "CronJob Job",
    "coordination.k8s.io/v1": "Lease",
    "discovery.k8s.io/v1": "EndpointSlice",
    "flowcontrol.apiserver.k8s.io/v1": "FlowSchema PriorityLevelConfiguration",
    "networking.k8s.io/v1": "Ingress IngressClass NetworkPolicy",
    "node.k8s.io/v1": "RuntimeClass",
    "policy/v1": "PodDisruptionBudget",
    "rbac.authorization.k8s.io/v1": "ClusterRole ClusterRoleBinding Role RoleBinding",
    "scheduling.k8s.io/v1": "PriorityClass",
    "storage.k8s.io/v1": "CSIDriver CSIStorageCapacity StorageClass",
}
"""What every supported cluster serves, by API version."""
_BUILT_IN_GROUPS: Final = frozenset(version.rpartition("/")[0] for version in BUILT_IN_KINDS)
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


def is_custom(obj: Manifest) -> bool:
    """Whether the kind of the object is not one of Kubernetes itself."""
    group = identity_of(obj)[0]
    return "." in group and group not in _BUILT_IN_GROUPS


def may_be_stateful(obj: Manifest, stateless: Collection[str]) -> bool:
    """Whether it is a custom resource of a kind that no profile lists as ``stateless``."""
    group, kind, _ = identity_of(obj)
    return is_custom(obj) and f"{kind}.{group}" not in stateless and f"*.{group}" not in stateless


def data_finalizers(recorded: Manifest, live: Manifest, stateless: Collection[str]) -> tuple[str, ...]:
    """The finalizers with which a controller may delete data behind a custom resource, such as a cloud database.

    An object that is already being deleted has none, because nothing can save its data.
    """
    if not may_be_stateful(recorded, stateless) or at(live, "metadata", "deletionTimestamp"):
        return ()
    return tuple(map(str, at(live, "metadata", "finalizers") or ()))


def is_data(recorded: Manifest, live: Manifest, stateless: Collection[str]) -> bool:
    """Whether the object itself stands for data, so that deleting it and creating it again would lose that."""
    return recorded.get("kind") in KINDS_WITH_DATA or bool(data_finalizers(recorded, live, stateless))


def holds_data(recorded: Manifest, live: Manifest, stateless: Collection[str]) -> bool:
    """Whether deleting the object loses something that its chart cannot bring back."""
    return (
        is_data(recorded, live, stateless)
        or deletes_claims(live, "whenDeleted")
        or bool(keys_of_others(recorded, live))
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
    templates = list_at(obj, "spec", "volumeClaimTemplates") if obj.get("kind") == "StatefulSet" else ()
    return tuple(str(at(template, "metadata", "name")) for template in templates)


def deletes_claims(obj: Manifest, when: str) -> bool:
    """Whether Kubernetes deletes the claims of a StatefulSet ``whenDeleted``, or ``whenScaled``."""
    policy = at(obj, "spec", "persistentVolumeClaimRetentionPolicy", when)
    return policy == "Delete" and bool(claim_templates(obj))


def _filled_keys(obj: Manifest) -> set[str]:
    return {
        str(key) for field in _KEY_FIELDS for key, value in map_at(obj.get(field)).items() if value not in (None, "")
    }
