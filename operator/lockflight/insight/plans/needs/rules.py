"""Works out the RBAC rules that deploying a chart's objects needs, and what the environment has to allow for them.

The "deployer" is the user as which the chart is applied. A "further" namespace is one besides the target namespace. A
``Want`` is one permission: an API group, a resource, names, and a verb.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import product
from typing import Any, Final

from lockflight.api.common import Manifest
from lockflight.api.schema import maps_at
from lockflight.policy.plans.add_ons import (
    RBAC,
    bound_role,
    in_further_namespaces,
    never_allowed,
    rbac_refusal,
    texts,
    wildcard_role,
    wildcard_roles,
)
from lockflight.policy.plans.cluster_scoped import (
    NAMESPACES,
    ClusterKinds,
    ClusterScope,
    belongs_to_lockflight,
    cluster_scoped,
    definitions,
    group_of,
    resource_name,
    resource_of,
    resources_of,
)
from lockflight.policy.plans.placement import further_namespace
from lockflight.policy.targets.drift.canary_objects import is_canary

_HELM_VERBS: Final = ("get", "list", "watch", "create", "update", "patch", "delete")
"""Verbs that Helm needs for each object of a release."""
CLUSTER: Final = "*"
"""In place of a namespace: the whole cluster."""
BINDINGS: Final = ("RoleBinding", "ClusterRoleBinding")

Rule = Mapping[str, Any]
Want = tuple[str, str, tuple[str, ...], str]
"""API group, resource, names, and verb."""


@dataclass(frozen=True, slots=True)
class FurtherRules:
    """What a chart needs in a further namespace."""

    resources: tuple[str, ...]
    rules: tuple[Rule, ...]
    """What the Roles of the chart grant there."""


@dataclass(frozen=True, slots=True)
class MissingRules:
    """Missing RBAC rules, and remarks about objects that no rule can allow."""

    rules: tuple[Rule, ...]
    """For the target namespace."""
    remarks: tuple[str, ...] = ()
    cluster_resources: tuple[str, ...] = ()
    """What the environment has to allow in ``spec.target.clusterResources``."""
    cluster_rules: tuple[Rule, ...] = ()
    """What the ClusterRoles of the chart grant."""
    further_namespaces: Mapping[str, FurtherRules] = field(default_factory=dict)
    wildcard_roles: tuple[str, ...] = ()
    """What the environment has to allow in ``spec.target.wildcardRoles``."""


def missing_rules(objects: Iterable[Manifest], granted_rules: Sequence[Rule], namespace: str) -> MissingRules:
    """The rules that the deployer of ``namespace`` needs in addition to ``granted_rules`` to apply ``objects``.

    For roles in a chart, the deployer also needs every permission that they grant (privilege escalation prevention).
    """
    all_objects = tuple(objects)
    cluster = ClusterScope(kinds=_guessed_cluster_kinds(all_objects))
    shared = {id(obj): resource for resource, obj in cluster_scoped(all_objects, cluster.kinds)}
    plural_of, roles = resources_of(all_objects), roles_of(all_objects, namespace)
    wants: dict[str, list[Want]] = defaultdict(list)
    urls: list[Rule] = []
    for obj in all_objects:
        place = CLUSTER if id(obj) in shared else further_namespace(obj, namespace)
        if not place:
            wants[place] += [(group_of(obj), plural_of(obj), (), verb) for verb in _HELM_VERBS]
            wants[place] += [(group_of(obj), f"{plural_of(obj)}/status", (), "patch")] if is_canary(obj) else []
        if group_of(obj) != RBAC or wildcard_role(obj):
            continue
        if obj.get("kind") in BINDINGS:
            wants[place] += _to_bind(obj, role_of(obj, roles, namespace))
        else:
            wants[place] += _granted(obj)
            urls += [rule for rule in _granted_urls(obj) if rule not in urls]
    resources: dict[str, set[str]] = defaultdict(set)
    remarks = list(_impossible(all_objects, shared, namespace))
    for place, resource, obj in in_further_namespaces(all_objects, namespace, cluster):
        if cause := never_allowed(resource, obj):
            remarks.append(f"{obj['kind']} {name_of(obj)} cannot be in {place}, because {cause}: {_CHANGE_VALUES}")
        else:
            resources[place].add(resource)
    missing = [want for want in wants[""] if not any(_covers(rule, want) for rule in granted_rules)]
    return MissingRules(
        tuple(_merged(missing)),
        tuple(dict.fromkeys(remarks)),
        tuple(sorted(set(shared.values()) - {NAMESPACES})),
        (*_merged(wants[CLUSTER]), *urls),
        {
            place: FurtherRules(tuple(sorted(resources[place])), tuple(_merged(wants[place])))
            for place in sorted(resources)
        },
        wildcard_roles(all_objects),
    )


def name_of(obj: Manifest) -> str:
    """The name of an object; ``?`` without one."""
    return str((obj.get("metadata") or {}).get("name", "?"))


Roles = Mapping[tuple[str, str], Manifest]
"""The roles of a chart, by further namespace and ``Kind/name``."""


def roles_of(objects: Iterable[Manifest], namespace: str) -> Roles:
    """The Roles and ClusterRoles among the objects."""
    return {
        (further_namespace(obj, namespace) if obj["kind"] == "Role" else "", f"{obj['kind']}/{name_of(obj)}"): obj
        for obj in objects
        if group_of(obj) == RBAC and obj.get("kind") in ("Role", "ClusterRole")
    }


def role_of(binding: Manifest, roles: Roles, namespace: str) -> Manifest | None:
    """The role of a binding; None if the chart does not contain it."""
    role = bound_role(binding)
    return roles.get((further_namespace(binding, namespace) if role.startswith("Role/") else "", role))


def is_own_account(subject: Manifest, binding: Manifest, namespace: str) -> bool:
    """Whether the subject of a binding is a service account of the target namespace."""
    default = further_namespace(binding, namespace) or namespace
    return subject.get("kind") == "ServiceAccount" and (subject.get("namespace") or default) == namespace


def _guessed_cluster_kinds(objects: Sequence[Manifest]) -> ClusterKinds:
    """Kinds of other charts that are cluster-scoped by convention, such as ClusterIssuer and GatewayClass."""
    defined = {(group, kind) for group, kind, _, _ in definitions(objects)}
    return {
        (str(obj.get("apiVersion")), kind): resource_name(group_of(obj), resource_of(kind))
        for obj in objects
        if (group_of(obj), kind := str(obj.get("kind"))) not in defined
        and not (obj.get("metadata") or {}).get("namespace")
        and ((kind.startswith("Cluster") and kind != "Cluster") or kind.endswith("Class"))
    }


_CHANGE_VALUES: Final = "change the chart's values"


def _impossible(objects: Sequence[Manifest], shared: Mapping[int, str], namespace: str) -> Iterator[str]:
    """Remarks about what no environment can allow."""
    namespaces = [name_of(obj) for obj in objects if shared.get(id(obj)) == NAMESPACES]
    if namespaces:
        yield f"no chart may contain Namespace {', '.join(namespaces)}: disable it in the chart's values"
    for obj in objects:
        title = f"{obj.get('kind')} {name_of(obj)}"
        if id(obj) in shared and belongs_to_lockflight(obj):
            yield f"the name of {title} is reserved for Lockflight: {_CHANGE_VALUES}"
        if group_of(obj) == RBAC and "/lockflight" in bound_role(obj):
            yield f"{title} binds a role of Lockflight, which no chart may: {_CHANGE_VALUES}"
        if refusal := rbac_refusal(obj, namespace):
            yield f"{refusal}: {_CHANGE_VALUES}"


def _to_bind(binding: Manifest, role: Manifest | None) -> list[Want]:
    """Return the permission ``bind`` if the binding's role is not in the chart, or is created after the binding."""
    kind, _, name = bound_role(binding).partition("/")
    if not name or name.startswith("lockflight") or (role is not None and _position(role) <= _position(binding)):
        return []
    return [(RBAC, resource_of(kind), (name,), "bind")]


def _position(obj: Manifest) -> tuple[int, int, str]:
    """When Helm creates an object: hooks before or after the rest, by weight and name."""
    annotations = (obj.get("metadata") or {}).get("annotations") or {}
    if "helm.sh/hook" not in annotations:
        return 1, 0, ""
    weight = str(annotations.get("helm.sh/hook-weight", "")).strip()
    stage = 0 if "pre-" in str(annotations["helm.sh/hook"]) else 2
    return stage, int(weight) if weight.removeprefix("-").isdecimal() else 0, name_of(obj)


def _granted(role: Manifest) -> Iterator[Want]:
    """The individual permissions that a role grants."""
    for rule in maps_at(role, "rules"):
        names = tuple(sorted(texts(rule, "resourceNames")))
        for group, resource, verb in product(*(texts(rule, key) for key in ("apiGroups", "resources", "verbs"))):
            yield group, resource, names, verb


def _granted_urls(role: Manifest) -> Iterator[Rule]:
    """Rules for paths such as /metrics, which only ClusterRoles can have."""
    for rule in maps_at(role, "rules"):
        if rule.get("nonResourceURLs"):
            yield {"nonResourceURLs": texts(rule, "nonResourceURLs"), "verbs": texts(rule, "verbs")}


def _covers(rule: Rule, want: Want) -> bool:
    group, resource, names, verb = want
    resource_names = set(texts(rule, "resourceNames"))
    return (
        group in texts(rule, "apiGroups")
        and resource in texts(rule, "resources")
        and verb in texts(rule, "verbs")
        and (not resource_names or bool(names and set(names) <= resource_names))
    )


def _merged(wants: Iterable[Want]) -> Iterator[Rule]:
    """The smallest number of rules: resources of one API group with the same verbs share a rule."""
    verbs: dict[tuple[str, str, tuple[str, ...]], set[str]] = defaultdict(set)
    for group, resource, names, verb in wants:
        verbs[group, resource, names].add(verb)
    shared: dict[tuple[str, tuple[str, ...], tuple[str, ...]], list[str]] = defaultdict(list)
    for (group, resource, names), found in verbs.items():
        ordered = (*(verb for verb in _HELM_VERBS if verb in found), *sorted(found.difference(_HELM_VERBS)))
        shared[group, names, ordered].append(resource)
    for (group, names, ordered), resources in sorted(shared.items()):
        rule: dict[str, Any] = {"apiGroups": [group], "resources": sorted(resources)}
        yield rule | ({"resourceNames": list(names)} if names else {}) | {"verbs": list(ordered)}
