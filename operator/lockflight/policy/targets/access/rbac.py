"""Works out each subject's access level in a namespace (View, Operate, Edit, or Admin) from Roles and bindings.

For example, a role that may read Secrets counts as Edit, and one that may only delete pods counts as Operate.
"""

import re
from collections import ChainMap
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any, Final

from lockflight.api.add_ons import IMPERSONATION_ROLES
from lockflight.api.common import GROUP
from lockflight.api.deployer import tool_account
from lockflight.api.environment_rules import AccessLevel
from lockflight.api.failure_log import FAILURE_LOGS
from lockflight.api.routine import ON_CALL_VERB

_READS: Final = frozenset({"get", "list", "watch"})
_RBAC: Final = "rbac.authorization.k8s.io"
_ELSEWHERE: Final = frozenset(
    {
        # What is asked or said by everybody, or is bound by policies of its own.
        "authorization.k8s.io",
        "authentication.k8s.io",
        "events.k8s.io",
        "coordination.k8s.io",
        GROUP,
        # What belongs to the whole cluster.
        "admissionregistration.k8s.io",
        "apiextensions.k8s.io",
        "apiregistration.k8s.io",
        "certificates.k8s.io",
        "flowcontrol.apiserver.k8s.io",
        "internal.apiserver.k8s.io",
        "node.k8s.io",
        "scheduling.k8s.io",
        "storagemigration.k8s.io",
    }
)
_OF_THE_CLUSTER: Final = frozenset(
    {
        "clusterrolebindings",
        "clusterroles",
        "componentstatuses",
        "csidrivers",
        "csinodes",
        "ingressclasses",
        "namespaces",
        "nodes",
        "persistentvolumes",
        "storageclasses",
        "volumeattachments",
        "events",
    }
)
_ROLES: Final = frozenset({"clusterrolebindings", "clusterroles", "rolebindings", "roles"})
_INSIDE: Final = frozenset({"pods/exec", "pods/attach", "pods/portforward", "pods/proxy", "services/proxy"})
_OPERATIONS: Final = {
    "pods": frozenset({"delete", "deletecollection"}),
    "pods/eviction": frozenset({"create"}),
    # To abort a canary of Argo Rollouts; the guard refuses the rest.
    "rollouts/status": frozenset({"patch"}),
}
_SCALES: Final = frozenset({"update", "patch"})
_OF_ON_CALL: Final = frozenset(
    {
        (GROUP, "targetnamespaces", ON_CALL_VERB),
        *(("apps", resource, "patch") for resource in ("deployments", "statefulsets", "daemonsets")),
        ("batch", "jobs", "create"),
    }
)
"""The permissions of people on call. Together they count as Operate, as a policy limits them to routine work."""

OPERATORS_CONTROLLER: Final = "-argocd-application-controller"
"""How the name of Argo CD's controller ends if an operator has installed it, such as OpenShift GitOps."""
_OPERATORS_ACCOUNTS: Final = (OPERATORS_CONTROLLER, "-argocd-server")
"""In each namespace that it manages, they get a RoleBinding with their own name (argoproj-labs/argocd-operator:
controllers/argocd/rolebinding.go).
"""


@dataclass(frozen=True, slots=True, order=True)
class RbacSubject:
    """A user, group, or service account."""

    kind: str
    name: str
    namespace: str = ""
    """Only for service accounts."""

    def __str__(self) -> str:
        return f"{self.kind} {self.namespace}/{self.name}" if self.namespace else f"{self.kind} {self.name}"

    @property
    def key(self) -> str:
        """The subject as in the guard annotation: user:jo, group:sre, serviceaccount:ci:robot."""
        parts = (self.kind.lower(), *filter(None, (self.namespace, self.name)))
        return ":".join(parts)


_READERS_OF_CHART: Final = frozenset(
    f"ClusterRoleBinding lockflight-{job}"
    for job in (
        "viewer",
        "train-manager",
        "on-call",
        "cab",
        "emergency-cab",
        "platform-admin",
        "incident-manager",
        "auditor",
    )
)
_READERS_OF_PROCESS: Final = frozenset(
    f"ClusterRoleBinding lockflight-process-{role}"
    for role in ("cab", "ecab", "incident", "release-managers", "on-call", "platform", "auditors")
)


@dataclass(frozen=True, slots=True)
class Holding:
    """The access level of a subject in a namespace, and the binding that grants it."""

    subject: RbacSubject
    level: AccessLevel
    binding: str
    """Kind and name of the binding, such as RoleBinding developers."""
    of_tool: bool = field(default=False, compare=False)
    """Whether Argo CD's own operator has granted this access to the Argo CD that deploys the namespace."""

    @property
    def cluster_wide(self) -> bool:
        """Whether the access applies to every namespace."""
        return self.binding.startswith("ClusterRoleBinding ")

    @property
    def deploys(self) -> bool:
        """Whether it is the right with which Argo CD or Flux deploys."""
        is_tool = self.subject.kind == "ServiceAccount" and self.subject.name.startswith(tool_account(""))
        return is_tool and self.binding == "RoleBinding lockflight-deployer"

    @property
    def from_argo_cds_operator(self) -> bool:
        """Whether the binding is named like those that Argo CD's operator creates in the namespaces it manages."""
        is_argo_cd = self.subject.kind == "ServiceAccount" and self.subject.name.endswith(_OPERATORS_ACCOUNTS)
        return is_argo_cd and self.binding == f"RoleBinding {self.subject.name}"

    @property
    def may_be_program(self) -> bool:
        """Whether it is a cluster-wide right, or one of the Argo CD or Flux that deploys the namespace."""
        return self.cluster_wide or self.deploys or self.of_tool

    @property
    def from_chart(self) -> bool:
        """Whether the operator's chart or ``process init`` lets the subject read. Neither grants more cluster-wide."""
        return self.level is AccessLevel.VIEW and self.binding in _READERS_OF_CHART | _READERS_OF_PROCESS


def access_level(rules: Iterable[Mapping[str, Any]]) -> AccessLevel | None:
    """The highest access level that ``rules`` grant in a namespace; None if they grant nothing there."""
    permissions = {
        (str(group), str(resource), str(verb))
        for rule in rules
        for group in rule.get("apiGroups") or ()
        for resource in _resources_of(rule)
        for verb in rule.get("verbs") or ()
    }
    limited = _OF_ON_CALL if permissions >= _OF_ON_CALL else frozenset()
    found = (AccessLevel.OPERATE if each in limited else _permission_level(*each) for each in permissions)
    levels = {each for each in found if each is not None}
    return max(levels, key=lambda each: each.rank, default=None)


class RbacObjects(tuple[Mapping[str, Any], ...]):
    """The RBAC objects of the cluster or of a namespace, with cached lookups."""

    @classmethod
    def of(cls, objects: Iterable[Mapping[str, Any]]) -> RbacObjects:
        """Wrap ``objects``, unless they already are RbacObjects."""
        return objects if isinstance(objects, cls) else cls(objects)

    @cached_property
    def rules(self) -> Mapping[tuple[str, str], Sequence[Mapping[str, Any]]]:
        """The rules of each role, by its kind and name."""
        roles = (o for o in self if o.get("kind") in ("Role", "ClusterRole"))
        return {(str(role["kind"]), _object_name(role)): role.get("rules") or () for role in roles}

    @cached_property
    def levels(self) -> dict[tuple[str, str], AccessLevel | None]:
        """The access level of each role, by its kind and name."""
        return {key: access_level(rules) for key, rules in self.rules.items()}

    @cached_property
    def cluster_wide(self) -> tuple[Holding, ...]:
        """What the ClusterRoleBindings grant in every namespace.

        Each stack has one that lets the operator impersonate. Only the first counts for the same subject and level,
        or every check of one stack would take time and memory for all others.
        """
        distinct: dict[tuple[RbacSubject, AccessLevel, str], Holding] = {}
        for each in _granted(self, "ClusterRoleBinding", self.levels):
            is_of_stack = re.match(IMPERSONATION_ROLES, each.binding.removeprefix("ClusterRoleBinding "))
            distinct.setdefault((each.subject, each.level, "" if is_of_stack else each.binding), each)
        return tuple(distinct.values())


def holdings(objects: Sequence[Mapping[str, Any]], cluster: Sequence[Mapping[str, Any]]) -> tuple[Holding, ...]:
    """The access of each subject in a namespace. ``objects`` are its RBAC objects, ``cluster`` the cluster's.

    Bindings to a missing role are ignored.
    """
    everywhere = RbacObjects.of(cluster)
    levels = ChainMap(RbacObjects.of(objects).levels, everywhere.levels)
    granted = tuple(_granted(objects, "RoleBinding", levels))
    homes = {each.subject.namespace for each in granted if each.deploys}
    own = (
        replace(each, of_tool=True) if each.subject.namespace in homes and each.from_argo_cds_operator else each
        for each in granted
    )
    return (*own, *everywhere.cluster_wide)


def _granted(
    objects: Iterable[Mapping[str, Any]], kind: str, levels: Mapping[tuple[str, str], AccessLevel | None]
) -> Iterator[Holding]:
    """Yield a holding for each subject of the bindings of this kind."""
    for binding in objects:
        if binding.get("kind") != kind:
            continue
        ref = binding.get("roleRef") or {}
        level = levels.get((str(ref.get("kind")), str(ref.get("name"))))
        if level is not None:
            binding_text = f"{kind} {_object_name(binding)}"
            yield from (Holding(subject, level, binding_text) for subject in binding_subjects(binding))


def role_rules(
    objects: Iterable[Mapping[str, Any]], cluster: Iterable[Mapping[str, Any]]
) -> Callable[[Mapping[str, Any]], Sequence[Mapping[str, Any]]]:
    """A function that returns the rules of a binding's role, or none if the role is missing."""
    in_namespace, cluster_wide = RbacObjects.of(objects).rules, RbacObjects.of(cluster).rules

    def named_by(binding: Mapping[str, Any]) -> Sequence[Mapping[str, Any]]:
        ref = binding.get("roleRef") or {}
        key = str(ref.get("kind")), str(ref.get("name"))
        return in_namespace.get(key) or cluster_wide.get(key, ())

    return named_by


def binding_subjects(binding: Mapping[str, Any]) -> Iterator[RbacSubject]:
    """The subjects of a binding. Service accounts that are named as users are converted."""
    # A service account without a namespace is in that of its RoleBinding.
    default = (binding.get("metadata") or {}).get("namespace") or ""
    for subject in binding.get("subjects") or ():
        kind, name = str(subject.get("kind")), str(subject.get("name"))
        namespace = str(subject.get("namespace") or default)
        account = name.split(":") if kind == "User" and name.startswith("system:serviceaccount:") else []
        if len(account) == 4:
            kind, namespace, name = "ServiceAccount", account[2], account[3]
        yield RbacSubject(kind, name, namespace if kind == "ServiceAccount" else "")


def _resources_of(rule: Mapping[str, Any]) -> Iterable[str]:
    """Return the resources of a rule. Reading only the Secret with the logs of failures counts as reading logs."""
    gets_secrets = list(rule.get("resources") or ()) == ["secrets"] and list(rule.get("verbs") or ()) == ["get"]
    if gets_secrets and list(rule.get("resourceNames") or ()) == [FAILURE_LOGS]:
        return ["pods/log"]
    return rule.get("resources") or ()


def _permission_level(group: str, resource: str, verb: str) -> AccessLevel | None:
    """The access level of one permission. Unknown verbs and resources count as Edit."""
    if (group in (_RBAC, "*") and resource in _ROLES and verb not in _READS) or resource == "nodes/proxy":
        # Whoever hands out rights has them all; through the kubelet one is in every pod.
        return AccessLevel.ADMIN
    if group in _ELSEWHERE or resource.partition("/")[0] in _OF_THE_CLUSTER:
        return None
    if verb in _READS:
        # All resources hold the Secrets; a shell may be opened by a get.
        return AccessLevel.EDIT if resource in ("*", "*/*", "secrets") or resource in _INSIDE else AccessLevel.VIEW
    if "*" in (verb, resource) or resource == "*/*":
        return AccessLevel.ADMIN
    if verb == "impersonate" and resource != "serviceaccounts":
        return AccessLevel.ADMIN
    if verb in _OPERATIONS.get(resource, ()) or (resource.endswith("/scale") and verb in _SCALES):
        return AccessLevel.OPERATE
    return AccessLevel.EDIT


def _object_name(obj: Mapping[str, Any]) -> str:
    return str((obj.get("metadata") or {}).get("name", ""))
