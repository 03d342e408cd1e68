"""Which objects of a chart belong to the whole cluster, and what an environment has to allow for them."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from lockflight.api.common import GROUP, Manifest
from lockflight.api.schema import at, maps_at

ClusterKinds = Mapping[tuple[str, str], str]
"""Cluster-scoped kinds that a cluster has: the resource, by API version and kind."""


@dataclass(frozen=True, slots=True)
class ClusterScope:
    """Which cluster-scoped kinds a target's cluster has, and what charts may contain beyond their namespace."""

    allowed: frozenset[str] = frozenset()
    """Resources, from ``spec.target.clusterResources``."""
    kinds: ClusterKinds = field(default_factory=dict)
    further_namespaces: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """The resources in each of ``spec.target.furtherNamespaces``."""
    owners: Mapping[str, str] = field(default_factory=dict)
    """Namespaces that can never be further ones, and to whom they belong, such as ``stack payments``."""
    wildcard_roles: frozenset[str] = frozenset()
    """From ``spec.target.wildcardRoles``."""
    operator: str = ""
    """The operator's user name, which no role may impersonate; empty if it is not known."""


NAMESPACES: Final = "namespaces"
"""The only resource that ``spec.target.clusterResources`` cannot allow."""

BUILT_IN: Final = frozenset(
    {
        "Namespace",
        "Node",
        "PersistentVolume",
        "StorageClass",
        "PriorityClass",
        "ClusterRole",
        "ClusterRoleBinding",
        "CustomResourceDefinition",
        "APIService",
        "IngressClass",
        "RuntimeClass",
        "CSIDriver",
        "DeviceClass",
        "FlowSchema",
        "PriorityLevelConfiguration",
        "VolumeAttributesClass",
        "MutatingWebhookConfiguration",
        "ValidatingWebhookConfiguration",
        "ValidatingAdmissionPolicy",
        "ValidatingAdmissionPolicyBinding",
        "MutatingAdmissionPolicy",
        "MutatingAdmissionPolicyBinding",
    }
)
"""Cluster-scoped kinds of Kubernetes itself."""


def resource_of(kind: str) -> str:
    """The plural resource name of a kind, such as networkpolicies for NetworkPolicy."""
    name = kind.lower()
    if name == "endpoints":
        return name
    if name.endswith("y") and name[-2:-1] not in "aeiou":
        return f"{name[:-1]}ies"
    return f"{name}es" if name.endswith(("s", "x", "ch", "sh")) else f"{name}s"


def resources_of(objects: Iterable[Mapping[str, Any]]) -> Callable[[Mapping[str, Any]], str]:
    """A function for the plural resource name of an object, which knows the definitions among ``objects``."""
    plurals = {(group, kind): plural for group, kind, plural, _ in definitions(objects)}
    return lambda obj: plurals.get((group_of(obj), str(obj.get("kind")))) or resource_of(str(obj.get("kind")))


def group_of(obj: Mapping[str, Any]) -> str:
    """The API group of an object; empty for the core group."""
    return str(obj.get("apiVersion", "")).rpartition("/")[0]


def cluster_scoped(
    objects: Iterable[Mapping[str, Any]], kinds: ClusterKinds
) -> Iterator[tuple[str, Mapping[str, Any]]]:
    """The cluster-scoped ones of a chart's objects, with their resources as in ``spec.target.clusterResources``.

    Recognizes built-in kinds, those in ``kinds``, and those that the chart itself defines.
    """
    all_objects = tuple(objects)
    own = {
        (group, kind): resource_name(group, plural)
        for group, kind, plural, scope in definitions(all_objects)
        if scope == "Cluster"
    }
    for obj in all_objects:
        kind, group = str(obj.get("kind", "")), group_of(obj)
        resource = kinds.get((str(obj.get("apiVersion", "")), kind)) or own.get((group, kind))
        if resource is None and kind in BUILT_IN:
            resource = resource_name(group, resource_of(kind))
        if resource is not None:
            yield resource, obj


def resource_name(group: str, plural: str) -> str:
    """A resource as ``kubectl api-resources -o name`` prints it."""
    return f"{plural}.{group}" if group else plural


def belongs_to_lockflight(obj: Mapping[str, Any]) -> bool:
    """Whether a cluster-scoped object has the name of a policy, role, or API of Lockflight, which no chart may
    replace."""
    name = str((obj.get("metadata") or {}).get("name", ""))
    return name.startswith("lockflight") or name.partition(".")[2] == GROUP


def defined_apis(objects: Iterable[Mapping[str, Any]]) -> frozenset[str]:
    """The APIs that CustomResourceDefinitions add, as in ``.Capabilities.APIVersions``: with and without kind."""
    found: set[str] = set()
    for spec, names in _specs_of_definitions(objects):
        for version in maps_at(spec, "versions"):
            if version.get("served"):
                api_version = f"{spec.get('group')}/{version.get('name')}"
                found |= {api_version, f"{api_version}/{names.get('kind')}"}
    return frozenset(found)


def definitions(objects: Iterable[Mapping[str, Any]]) -> Iterator[tuple[str, str, str, str]]:
    """Group, kind, plural, and scope of the kinds in CustomResourceDefinitions."""
    for spec, names in _specs_of_definitions(objects):
        group, scope = str(spec.get("group", "")), str(spec.get("scope", ""))
        yield group, str(names.get("kind", "")), str(names.get("plural", "")), scope


def _specs_of_definitions(objects: Iterable[Manifest]) -> Iterator[tuple[Manifest, Manifest]]:
    for obj in objects:
        if obj.get("kind") == "CustomResourceDefinition" and isinstance(names := at(obj, "spec", "names"), Mapping):
            yield obj["spec"], names
