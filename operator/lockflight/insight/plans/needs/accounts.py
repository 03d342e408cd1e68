"""Works out what a chart's roles let its service accounts do, for ``lockflight stack rights``.

A chart may contain a controller. The guard has to let that write, and gate AccessLadder counts its access to other
namespaces.
"""

import re
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from itertools import product
from typing import Final

from lockflight.api.common import Manifest
from lockflight.api.environment_rules import AccessLevel
from lockflight.api.schema import maps_at
from lockflight.insight.plans.needs.rules import BINDINGS, Rule, is_own_account, role_of, roles_of
from lockflight.policy.plans.add_ons import RBAC, bound_role, texts
from lockflight.policy.plans.cluster_scoped import BUILT_IN, definitions, group_of, resource_name, resource_of
from lockflight.policy.plans.placement import further_namespace
from lockflight.policy.targets.access.rbac import access_level

_OPERATIONS: Final[Mapping[str, tuple[str, ...]]] = {
    "create": ("create",),
    "update": ("update",),
    "patch": ("update",),
    "delete": ("delete",),
    "deletecollection": ("delete",),
    "*": ("create", "update", "delete"),
}
"""The guard's operations, by RBAC verb."""
_RESOURCE: Final = re.compile(r"[a-z0-9]([-a-z0-9.]*[a-z0-9])?(/[a-z0-9]+)?")
"""What the guard accepts. One other resource would make all lines of the annotation invalid."""
_PROXIES: Final = frozenset({"pods/proxy", "services/proxy"})
_NO_LINE: Final = frozenset(
    {
        # Not guarded.
        *("events", "leases", "certificatesigningrequests", "signers", "volumeattachments", "csinodes"),
        # Refused for everybody.
        *("pods/exec", "pods/attach", "pods/portforward", "pods/ephemeralcontainers"),
        *map(resource_of, BUILT_IN),
    }
)
"""The resources for which the guard needs no line, or accepts none."""
_ONLY_ASK: Final = frozenset({"authentication.k8s.io", "authorization.k8s.io"})
_USUAL_RESOURCES: Final[Mapping[str, tuple[str, ...]]] = {
    "": ("configmaps", "endpoints", "persistentvolumeclaims", "pods", "secrets", "serviceaccounts", "services"),
    "apps": ("daemonsets", "deployments", "replicasets", "statefulsets"),
    "autoscaling": ("horizontalpodautoscalers",),
    "batch": ("cronjobs", "jobs"),
    "discovery.k8s.io": ("endpointslices",),
    "networking.k8s.io": ("ingresses", "networkpolicies"),
    "policy": ("poddisruptionbudgets",),
    RBAC: ("rolebindings", "roles"),
}
"""The resources that a wildcard stands for in each built-in API group, because the guard has no wildcards."""
_OWN_STATE: Final = (("", "configmaps"), ("", "secrets"))
"""What a rule for everything stands for, besides the kinds that the chart defines."""

_EVERYTHING: Final[Rule] = {"apiGroups": ["*"], "resources": ["*"], "verbs": ["*"]}
_BUILT_IN_ROLES: Final[Mapping[str, Sequence[Rule]]] = {
    "ClusterRole/view": [{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}],
    **{f"ClusterRole/{name}": [_EVERYTHING] for name in ("cluster-admin", "admin", "edit")},
    "ClusterRole/system:auth-delegator": [],
}
"""Rules that stand for roles which charts bind without containing them."""


def guard_writers(objects: Sequence[Manifest], namespace: str, *, everywhere: bool = False) -> tuple[str, ...]:
    """Lines for the guard that let the chart's service accounts write what their roles allow in ``namespace``.

    With ``everywhere``: what their ClusterRoleBindings allow in other namespaces.
    """
    scopes = {(group, plural): scope for group, _, plural, scope in definitions(objects)}
    defined = [resource for resource, scope in scopes.items() if scope != "Cluster"]
    operations: dict[tuple[str, str], set[str]] = defaultdict(set)
    for account, rules in _grants(objects, namespace, only_cluster_wide=everywhere):
        for rule in rules or ():
            for group, resource in _resources(rule, defined):
                plural, slash, subresource = resource.partition("/")
                if {plural, resource} & _NO_LINE or group in _ONLY_ASK or scopes.get((group, plural)) == "Cluster":
                    continue
                name = resource_name(group, plural) + slash + subresource
                # No request has the subresources finalizers or custom-host: they only stand for a permission.
                if subresource != "finalizers" and _RESOURCE.fullmatch(name):
                    operations[account, name].update(_operations(resource, texts(rule, "verbs")))
    lines: dict[tuple[str, str], list[str]] = defaultdict(list)
    for (account, name), allowed in sorted(operations.items()):
        if allowed:
            ordered = (operation for operation in (*_OPERATIONS["*"], "connect") if operation in allowed)
            lines[account, ",".join(ordered)].append(name)
    return tuple(
        f"serviceaccount:{namespace}:{account} {allowed} {','.join(names)}"
        for (account, allowed), names in sorted(lines.items())
    )


def cluster_wide_levels(objects: Sequence[Manifest], namespace: str) -> Mapping[str, AccessLevel]:
    """The access of the chart's service accounts in every namespace, by name. An unknown role counts as Admin."""
    levels: dict[str, AccessLevel] = {}
    for account, rules in _grants(objects, namespace, only_cluster_wide=True):
        level = AccessLevel.ADMIN if rules is None else access_level(rules)
        if level is not None and (account not in levels or levels[account].rank < level.rank):
            levels[account] = level
    return levels


def _grants(
    objects: Sequence[Manifest], namespace: str, *, only_cluster_wide: bool
) -> Iterator[tuple[str, Sequence[Rule] | None]]:
    """Service accounts of the namespace, and rules that apply to them there; None for a role that is not known."""
    roles = roles_of(objects, namespace)
    for binding in objects:
        if group_of(binding) != RBAC or binding.get("kind") not in BINDINGS:
            continue
        if binding["kind"] == "RoleBinding" and (only_cluster_wide or further_namespace(binding, namespace)):
            continue
        role = role_of(binding, roles, namespace)
        rules = _BUILT_IN_ROLES.get(bound_role(binding)) if role is None else _rules(role, objects)
        for subject in maps_at(binding, "subjects"):
            if is_own_account(subject, binding, namespace):
                yield str(subject.get("name")), rules


def _rules(role: Manifest, objects: Sequence[Manifest]) -> Sequence[Rule]:
    """The rules of a role, with those of the chart's ClusterRoles that it aggregates."""
    aggregation = role.get("aggregationRule")
    selectors = maps_at(aggregation, "clusterRoleSelectors") if isinstance(aggregation, Mapping) else []
    wanted = [labels.items() for selector in selectors if isinstance(labels := selector.get("matchLabels"), Mapping)]
    parts = (
        obj
        for obj in objects
        if obj.get("kind") == "ClusterRole"
        and any(labels <= ((obj.get("metadata") or {}).get("labels") or {}).items() for labels in wanted)
    )
    return [rule for part in (role, *parts) for rule in maps_at(part, "rules")]


def _resources(rule: Rule, defined: Sequence[tuple[str, str]]) -> Iterator[tuple[str, str]]:
    """Group and resource of everything in a rule, without wildcards. ``defined`` are the chart's own resources."""
    usual = [(group, plural) for group, plurals in _USUAL_RESOURCES.items() for plural in plurals]
    for group, resource in product(texts(rule, "apiGroups"), texts(rule, "resources")):
        plural, slash, subresource = resource.partition("/")
        if "*" in subresource or ("*" in plural and plural != "*"):
            # RBAC does not read these as wildcards, so they match nothing.
            continue
        if "*" not in (group, plural):
            yield group, resource
            continue
        for known in (*(_OWN_STATE if (group, resource) == ("*", "*") else usual), *defined):
            if group in ("*", known[0]) and plural in ("*", known[1]):
                yield known[0], known[1] + slash + subresource
                if resource == "*" and known in defined:
                    yield known[0], f"{known[1]}/status"


def _operations(resource: str, verbs: Sequence[str]) -> set[str]:
    if resource in _PROXIES:
        return {"connect"}
    operations = {operation for verb in verbs for operation in _OPERATIONS.get(verb, ())}
    return operations & {"update"} if resource.endswith(("/status", "/scale")) else operations
