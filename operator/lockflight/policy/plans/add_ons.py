"""Checks the objects with which a chart reaches beyond its namespace, as cluster add-ons such as cert-manager do.

Those are objects in "further" namespaces, roles with wildcards, and bindings for other accounts. The Environment has to
allow them. The policies of ``admission/deployer.py`` would refuse them too, but only in the middle of a deployment.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from lockflight.api import reasons
from lockflight.api.add_ons import AUTOSCALER_ACCOUNT, IMPERSONATION_ROLES, SECRET_TYPES, WORKLOADS
from lockflight.api.address import namespace_in
from lockflight.api.common import Manifest
from lockflight.api.deployer import tool_account
from lockflight.api.schema import list_at, maps_at
from lockflight.policy.plans.cluster_scoped import ClusterScope, cluster_scoped, group_of, resource_name, resources_of
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.plans.placement import further_namespace, qualified_name
from lockflight.policy.targets.drift.facts import has_pods, is_test_hook

RBAC: Final = "rbac.authorization.k8s.io"
ADMINISTRATOR: Final = "ClusterRole/cluster-admin"
_UNLIMITED_VERBS: Final = frozenset({"*", "bind", "escalate", "impersonate"})
"""Verbs that a deployer never holds, so that it cannot pass them on."""
_OWN_USERS: Final = re.compile(
    f"lockflight:.*|(.*:)?{re.escape(tool_account(''))}.*|system:serviceaccount:lockflight-system:lockflight"
)
"""The virtual users, the accounts of Argo CD and Flux, and the operator under its default name."""


def wildcard_role(obj: Manifest) -> str | None:
    """The entry of ``spec.target.wildcardRoles`` that an object needs; None if it needs none.

    A role needs one if its rules do not say what it amounts to: they have wildcards or verbs that lead to other
    permissions, or come from other roles. So does a binding to cluster-admin.
    """
    if group_of(obj) != RBAC:
        return None
    if obj.get("kind") in ("RoleBinding", "ClusterRoleBinding"):
        return ADMINISTRATOR if bound_role(obj) == ADMINISTRATOR else None
    if obj.get("aggregationRule") or any(map(_is_unlimited, maps_at(obj, "rules"))):
        return f"{obj.get('kind')}/{qualified_name(obj, '')}"
    return None


def bound_role(binding: Manifest) -> str:
    """The role of a binding, as ``Kind/name``."""
    role = binding.get("roleRef")
    return f"{role.get('kind')}/{role.get('name')}" if isinstance(role, Mapping) else ""


def texts(rule: Manifest, field: str) -> list[str]:
    """The texts in a list field of a rule. The API server reads null in it as an empty text."""
    return ["" if member is None else str(member) for member in list_at(rule, field)]


def _is_unlimited(rule: Manifest) -> bool:
    has_wildcard = any("*" in text for field in ("apiGroups", "resources") for text in texts(rule, field))
    return has_wildcard or not _UNLIMITED_VERBS.isdisjoint(texts(rule, "verbs"))


def wildcard_roles(objects: Iterable[Manifest]) -> tuple[str, ...]:
    """The entries of ``spec.target.wildcardRoles`` that the objects need, sorted."""
    return tuple(sorted({role for obj in objects if (role := wildcard_role(obj))}))


def in_further_namespaces(
    objects: Sequence[Manifest], target: str, cluster: ClusterScope
) -> Iterator[tuple[str, str, Manifest]]:
    """Namespace, resource, and object of all that is not in the namespace ``target``.

    A namespace in a cluster-scoped object has no effect.
    """
    elsewhere = [(namespace, obj) for obj in objects if (namespace := further_namespace(obj, target))]
    if not elsewhere:
        return
    shared = {id(obj) for _, obj in cluster_scoped(objects, cluster.kinds)}
    plural_of = resources_of(objects)
    for namespace, obj in elsewhere:
        if id(obj) not in shared:
            yield namespace, resource_name(group_of(obj), plural_of(obj)), obj


def further_resources(objects: Sequence[Manifest], target: str, cluster: ClusterScope) -> tuple[str, ...]:
    """What the objects use of ``spec.target.furtherNamespaces``, as ``namespace/resource``, sorted."""
    used = in_further_namespaces(objects, target, cluster)
    return tuple(sorted({f"{namespace}/{resource}" for namespace, resource, _ in used}))


def never_allowed(resource: str, obj: Manifest) -> str | None:
    """Why no further namespace can contain the object; None if one can."""
    if resource in WORKLOADS or has_pods(obj):
        return "pods can only run in the target namespace"
    if qualified_name(obj, "").startswith("lockflight"):
        return "names that begin with lockflight are reserved"
    if resource == "secrets" and obj.get("type") in SECRET_TYPES:
        return f"a Secret of type {obj['type']} can only be in the target namespace"
    return None


def rbac_refusal(obj: Manifest, target: str, operator: str = "") -> str | None:
    """Why no environment lets a chart for the namespace ``target`` have this role or binding; None if one can."""
    if group_of(obj) != RBAC:
        return None
    title = f"{obj.get('kind')} {qualified_name(obj, target)}"
    if obj.get("kind") not in ("RoleBinding", "ClusterRoleBinding"):
        impersonated = (name for rule in maps_at(obj, "rules") for name in _impersonated(rule) if name)
        users = [name for name in impersonated if name == operator or _OWN_USERS.fullmatch(name)]
        return f"{title} allows impersonation of {', '.join(users)}, which no chart may" if users else None
    subjects = maps_at(obj, "subjects")
    if subjects and re.search(IMPERSONATION_ROLES, bound_role(obj).partition("/")[2]):
        return f"{title} binds a role of Lockflight, which no chart may"
    others = ", ".join(_subject_name(each) for each in subjects if target and not _may_be_bound(each, obj, target))
    if others:
        return f"{title} names {others}, but only service accounts of {namespace_in(target)} can be bound"
    return None


def _impersonated(rule: Manifest) -> list[str]:
    impersonates = any(verb == "*" or verb.startswith("impersonate") for verb in texts(rule, "verbs"))
    return texts(rule, "resourceNames") if impersonates else []


def _may_be_bound(subject: Manifest, binding: Manifest, target: str) -> bool:
    home = namespace_in(target)
    if subject.get("kind") != "ServiceAccount":
        return False
    if binding["kind"] == "ClusterRoleBinding":
        return subject.get("namespace") == home or (subject.get("namespace"), subject.get("name")) == AUTOSCALER_ACCOUNT
    return (subject.get("namespace") or further_namespace(binding, target) or home) == home


def _subject_name(subject: Manifest) -> str:
    name = f"{subject.get('kind')} {subject.get('name')}"
    if subject.get("kind") != "ServiceAccount":
        return name
    return f"{name} of {subject['namespace']}" if subject.get("namespace") else f"{name} without a namespace"


def rbac_problem(objects: Sequence[Manifest], target: str, component: str, operator: str) -> PlanProblem | None:
    """All roles and bindings that no environment can allow; None if there are none. Tests may never be applied."""
    applied = (obj for obj in objects if not is_test_hook(obj))
    causes = [cause for obj in applied if (cause := rbac_refusal(obj, target, operator))]
    if not causes:
        return None
    message = (
        f"component {component}: {'; '.join(dict.fromkeys(causes))}. Change that in the chart's values, and ask the "
        "platform team for the access that others need"
    )
    return PlanProblem(reasons.GRANT_NOT_ALLOWED, message, final=True)


def namespace_problem(
    objects: Sequence[Manifest], target: str, component: str, cluster: ClusterScope
) -> PlanProblem | None:
    """All objects in other namespaces that the environment does not allow; None if there are none."""
    refused: dict[str, list[str]] = defaultdict(list)
    missing: dict[str, set[str]] = defaultdict(set)
    causes: set[str] = set()
    for namespace, resource, obj in in_further_namespaces(objects, target, cluster):
        owner = cluster.owners.get(namespace)
        cause = f"{namespace} belongs to {owner}" if owner else never_allowed(resource, obj)
        if cause is None and resource in cluster.further_namespaces.get(namespace, ()):
            continue
        refused[namespace].append(f"{obj['kind']} {qualified_name(obj, '')}")
        if cause is None:
            missing[namespace].add(resource)
        else:
            causes.add(cause)
    if not refused:
        return None
    places = "; ".join(
        f"{', '.join(dict.fromkeys(names))} into namespace {namespace}" for namespace, names in sorted(refused.items())
    )
    message = f"component {component} puts {places}: only {namespace_in(target)} is allowed for them"
    message += f" ({'; '.join(sorted(causes))})" if causes else ""
    message += ". Move them there in the chart's values"
    if missing:
        needed = ", ".join(
            f"{{name: {namespace}, resources: [{', '.join(sorted(resources))}]}}"
            for namespace, resources in sorted(missing.items())
        )
        message += (
            ". If the application is a cluster add-on, the platform team can allow them in the environment: "
            f"spec.target.furtherNamespaces: [{needed}]"
        )
    return PlanProblem(reasons.NAMESPACE_NOT_ALLOWED, message, final=True)


def wildcard_problem(objects: Sequence[Manifest], component: str, cluster: ClusterScope) -> PlanProblem | None:
    """All roles with wildcards that the environment does not allow; None if there are none."""
    refused = [role for role in wildcard_roles(objects) if role not in cluster.wildcard_roles]
    if not refused:
        return None
    message = (
        f"component {component} contains or binds roles with wildcards, or with the verbs bind, escalate, or "
        "impersonate: disable them in the chart's values. If the application is a cluster add-on, the platform team "
        f"can allow them in the environment: spec.target.wildcardRoles: [{', '.join(refused)}]"
    )
    return PlanProblem(reasons.WILDCARD_ROLE, message, final=True)
