"""Defines who can write in a guarded namespace besides the deployer, starting with Kubernetes' own controllers.

Each permission is a "line": ``<subject> <operations> <resources>``, separated by single spaces, with commas inside
lists. A subject is ``user:NAME``, ``group:NAME``, or ``serviceaccount:NAMESPACE:NAME``. Operations are those of
admission in lower case, ``restart``, and ``scale``. A resource is ``plural`` or ``plural.group``, optionally with
``/subresource``. A "profile" has the lines of one add-on, which can end with limits (``limits.py``).
"""

import json
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Literal

from pydantic import BaseModel, ConfigDict
from pydantic.alias_generators import to_camel

from lockflight.api.common import Tier
from lockflight.api.profiles import PodAdditions, Profile
from lockflight.policy.targets.access.profiles import PROFILES, STATELESS_KINDS

_NAME = "[^ ,]+"
_OPERATION = "(create|update|delete|connect|restart|scale)"
_RESOURCE = "[a-z0-9]([-a-z0-9.]*[a-z0-9])?(/[a-z0-9]+)?"
_SUBJECT = f"(user:{_NAME}|group:{_NAME}|serviceaccount:[-a-z0-9]+:[-a-z0-9.]+)"
LINE = f"^{_SUBJECT} {_OPERATION}(,{_OPERATION})* {_RESOURCE}(,{_RESOURCE})*$"
"""A line of the annotation, as a pattern for RE2 and Python. The resource ``*`` is only used in the tables below."""
FORBIDDEN = ("group:system:", "group:kubeadm:")
"""Groups that include all users, nodes or administrators. Lines that start with them are malformed."""

KUBERNETES = "Kubernetes"
"""The controllers of Kubernetes itself, which are always included."""

_POD = "pods,pods/status"
_WORKLOADS = "create,update,delete"

CONTROLLERS: Mapping[str, Sequence[str]] = {
    "attachdetach-controller": ("update pods/status",),
    "clusterrole-aggregation-controller": (),
    "cronjob-controller": (f"{_WORKLOADS} jobs.batch", "update cronjobs.batch/status,cronjobs.batch"),
    "daemon-set-controller": (
        f"{_WORKLOADS} pods,controllerrevisions.apps",
        "create pods/binding",
        "update daemonsets.apps,daemonsets.apps/status",
    ),
    "deployment-controller": (
        f"{_WORKLOADS} replicasets.apps",
        "update deployments.apps,deployments.apps/status,pods",
    ),
    "disruption-controller": ("update poddisruptionbudgets.policy/status,pods/status",),
    "endpoint-controller": (f"{_WORKLOADS} endpoints", "create endpoints/restricted"),
    "endpointslice-controller": (f"{_WORKLOADS} endpointslices.discovery.k8s.io",),
    "endpointslicemirroring-controller": (f"{_WORKLOADS} endpointslices.discovery.k8s.io",),
    "ephemeral-volume-controller": ("create persistentvolumeclaims", "update pods"),
    "expand-controller": ("update persistentvolumeclaims/status,persistentvolumeclaims",),
    # Deletes dependents of deleted owners and removes finalizers, based on references written by others.
    "generic-garbage-collector": ("update,delete *",),
    "horizontal-pod-autoscaler": (
        "scale deployments.apps,replicasets.apps,statefulsets.apps,replicationcontrollers",
        "update horizontalpodautoscalers.autoscaling/status",
    ),
    "job-controller": (f"{_WORKLOADS} pods", "update jobs.batch,jobs.batch/status,pods/status"),
    "legacy-service-account-token-cleaner": ("update,delete secrets",),
    # Only empties namespaces that are being deleted.
    "namespace-controller": ("delete *",),
    "node-controller": ("update pods/status", "delete pods"),
    "persistent-volume-binder": (
        "update persistentvolumeclaims,persistentvolumeclaims/status",
        "create,delete pods",
    ),
    "pod-garbage-collector": ("update pods/status", "delete pods"),
    "pv-protection-controller": ("update persistentvolumes",),
    "pvc-protection-controller": ("update persistentvolumeclaims,persistentvolumeclaims/status",),
    "replicaset-controller": (
        f"{_WORKLOADS} pods",
        "update replicasets.apps,replicasets.apps/status",
    ),
    "replication-controller": (
        f"{_WORKLOADS} pods",
        "update replicationcontrollers,replicationcontrollers/status",
    ),
    "resource-claim-controller": (
        f"{_WORKLOADS} resourceclaims.resource.k8s.io",
        "update resourceclaims.resource.k8s.io/status,pods/status",
        "create resourceclaims.resource.k8s.io/binding",
    ),
    "resourcequota-controller": ("update resourcequotas/status",),
    "root-ca-cert-publisher": ("create,update configmaps",),
    "service-account-controller": ("create serviceaccounts",),
    "service-controller": ("update services,services/status",),
    "statefulset-controller": (
        f"{_WORKLOADS} pods,controllerrevisions.apps",
        "create,update persistentvolumeclaims",
        "update statefulsets.apps,statefulsets.apps/status",
    ),
    "storage-version-migrator-controller": ("update *",),
    "taint-eviction-controller": ("update pods/status", "delete pods"),
    "ttl-after-finished-controller": ("delete jobs.batch",),
    "validatingadmissionpolicy-status-controller": (),
    "volume-attributes-class-protection-controller": ("update persistentvolumeclaims",),
}

_KUBERNETES = (
    *(f"serviceaccount:kube-system:{name} {line}" for name, lines in sorted(CONTROLLERS.items()) for line in lines),
    # Fills in the tokens of Secrets, and deletes Secrets whose service account no longer exists.
    "user:system:kube-controller-manager update,delete secrets",
    # Writes of the API server itself: resource quotas, and disruption budgets when pods are evicted.
    "user:system:apiserver update resourcequotas,resourcequotas/status,poddisruptionbudgets.policy/status",
    "user:system:kube-scheduler create pods/binding,bindings",
    f"user:system:kube-scheduler update {_POD},persistentvolumeclaims,resourceclaims.resource.k8s.io/status,"
    "resourceclaims.resource.k8s.io",
    "user:system:kube-scheduler delete pods",
    # Kubelets. NodeRestriction limits each to the pods on its node.
    "group:system:nodes create pods,serviceaccounts/token,podcertificaterequests.certificates.k8s.io",
    "group:system:nodes update pods/status,persistentvolumeclaims/status,resourceclaims.resource.k8s.io/status",
    "group:system:nodes delete pods",
)

PLATFORMS: Mapping[str, Sequence[str]] = {
    KUBERNETES: _KUBERNETES,
    **{name: profile.lines for name, profile in PROFILES.items()},
}
"""Additional writers per profile. Those of Kubernetes were measured on 1.37."""


def by_subject(lines: Iterable[str]) -> dict[str, list[str]]:
    """Subjects with their operations and resources. Raises ValueError for an incomplete line."""
    result: dict[str, list[str]] = defaultdict(list)
    for line in lines:
        subject, operations, resources, *limits = line.split(" ")
        result[subject].append(" ".join((operations, resources, *limits)))
    return dict(result)


# Differences between installations: the values ``guard`` of the chart, and the placeholders they replace.


WRITERS_TOKEN = "LOCKFLIGHT_GUARD_WRITERS"  # noqa: S105
"""A CEL map from subjects to the resources they can write in a guarded namespace."""
GROUP_TOKEN = "LOCKFLIGHT_BREAK_GLASS_GROUP"  # noqa: S105
LONGEST_TOKEN = "LOCKFLIGHT_BREAK_GLASS_LONGEST"  # noqa: S105
"""A CEL duration."""
ROOT_TOKEN = "LOCKFLIGHT_ROOT_NAMESPACE"  # noqa: S105

Enforcement = Literal["Deny", "Audit", "Off"]


_ENFORCEMENT: Mapping[Tier, Enforcement] = {Tier.UAT: "Deny", Tier.PRODUCTION: "Deny"}


class _Values(BaseModel):
    model_config = ConfigDict(frozen=True, populate_by_name=True, alias_generator=to_camel, extra="forbid")


class BreakGlass(_Values):
    """Who can use break-glass access, and the maximum duration as a CEL duration."""

    group: str = "lockflight-break-glass"
    longest: str = "4h"


class Guard(_Values):
    """The values ``guard`` of the operator's chart with their defaults."""

    enforcement: Mapping[Tier, Enforcement] = _ENFORCEMENT
    root: Enforcement = "Deny"
    platforms: tuple[str, ...] = ()
    writers: tuple[str, ...] = ()
    break_glass: BreakGlass = BreakGlass()
    namespaces: Mapping[str, str] = {}
    """By profile: where the add-on runs, if not in its usual namespace."""
    profiles: tuple[Profile, ...] = ()
    """The platform team's own profiles."""

    def active_profiles(self) -> tuple[Profile, ...]:
        """The chosen built-in profiles, then the platform team's own. Raises KeyError for an unknown platform."""
        chosen = (PROFILES[name] for name in self.platforms if name != KUBERNETES)
        return tuple(
            profile.moved_to(self.namespaces[profile.name]) if profile.name in self.namespaces else profile
            for profile in (*chosen, *self.profiles)
        )

    def additions(self) -> PodAdditions:
        """What the active profiles add to pods."""
        return PodAdditions().combined_with(*(each for profile in self.active_profiles() for each in profile.additions))

    def stateless_kinds(self) -> frozenset[str]:
        """Those of all built-in profiles, and of the platform team's own."""
        return STATELESS_KINDS.union(*(profile.stateless_kinds for profile in self.profiles))

    def tiers(self, enforcement: Enforcement) -> tuple[str, ...]:
        """The tiers with this enforcement."""
        return tuple(
            sorted(tier.value for tier, tier_enforcement in self.enforcement.items() if tier_enforcement == enforcement)
        )

    def writers_map(self) -> str:
        """The CEL map of writers. Raises KeyError for an unknown platform, and ValueError for an incomplete line."""
        return json.dumps(by_subject(self._lines()), sort_keys=True, separators=(",", ":"))

    def subjects(self) -> frozenset[str]:
        """All writers and administrators in the form used in lines. Raises the same errors as ``writers_map``."""
        administrators = (subject for profile in self.active_profiles() for subject in profile.administrator_subjects)
        return frozenset((*by_subject(self._lines()), *administrators))

    def _lines(self) -> list[str]:
        return [*_KUBERNETES, *(line for profile in self.active_profiles() for line in profile.lines), *self.writers]


DEFAULT = Guard()


def resolve(text: str, guard: Guard, root: str) -> str:
    """``text`` with all placeholders replaced."""
    values: Mapping[str, str] = {
        WRITERS_TOKEN: guard.writers_map(),
        GROUP_TOKEN: guard.break_glass.group,
        LONGEST_TOKEN: guard.break_glass.longest,
        ROOT_TOKEN: root,
    }
    for token, value in values.items():
        text = text.replace(token, value)
    return text
