"""Finds who has more access to a target namespace than its tier allows, for the gate AccessLadder.

The access ladder is the rule that people have less access the closer they get to production: Admin in Integration, but
only View in Production. A "holding" is the level that one binding gives one subject. It follows from the rules of the
role, not from its name. A "program" is a service account with cluster-wide access, such as an ingress controller's.
Programs are listed but do not close the gate, because every cluster has some. Users of the control plane are ignored by
name: ignoring everybody with their roles would hide people who can enter every pod.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from lockflight.api.common import GROUP, Tier
from lockflight.api.environment import Environment
from lockflight.api.environment_rules import LADDER_ROLES, Access, AccessLevel, ProgramRef, SubjectAccess
from lockflight.policy.plans.model import Refuse
from lockflight.policy.targets.access.profiles import PROFILES
from lockflight.policy.targets.access.rbac import Holding, RbacSubject, access_level, binding_subjects, role_rules

HIGHEST_LEVEL: Final[Mapping[Tier, AccessLevel]] = {
    Tier.LOCAL: AccessLevel.ADMIN,
    Tier.INTEGRATION: AccessLevel.ADMIN,
    Tier.SYSTEM_TEST: AccessLevel.EDIT,
    Tier.UAT: AccessLevel.OPERATE,
    Tier.PRODUCTION: AccessLevel.VIEW,
}
"""The highest access level allowed in each tier. Access with purpose Operations is exempt."""

CLUSTER_ROLES: Final[Mapping[AccessLevel, str]] = dict(zip(AccessLevel, LADDER_ROLES, strict=False))
"""The ClusterRole for each access level."""

_CLUSTERS_OWN: Final = (
    "system:masters",
    "system:nodes",
    "system:monitoring",
    "system:kube-proxy",
)
"""The groups of the cluster's own components and administrators."""
_ADMINISTRATORS: Final = frozenset(
    {
        # As which API servers connect to kubelets.
        "user:kube-apiserver-kubelet-client",  # kubeadm, kind
        "user:kubelet-api",  # kOps
        *(subject for profile in PROFILES.values() for subject in profile.administrator_subjects),
    }
)
"""Subjects to whom installers of clusters grant access to all namespaces. They count without ``guard.platforms``."""


@dataclass(frozen=True, slots=True)
class Ladder:
    """Who has which access to a target and to the upstream targets."""

    target: tuple[Holding, ...]
    upstream: Mapping[str, tuple[Holding, ...]] = field(default_factory=dict)
    """By environment."""
    releasers: frozenset[RbacSubject] = frozenset()
    """Subjects with purpose Operations who can create Releases."""
    temporary: frozenset[tuple[RbacSubject, str]] = frozenset()
    """Temporary access for an approved emergency, with its RoleBinding."""
    exempt: frozenset[RbacSubject] = frozenset()
    """Other exempt subjects: users of a break-glass session."""
    controllers: frozenset[str] = frozenset()
    """Programs registered by the platform team; ``namespace:NAME`` includes all accounts of a namespace."""
    programs: frozenset[RbacSubject] = frozenset()
    """Service accounts with cluster-wide access that people of the stack cannot use. They are only listed."""


def merge_access(own: Iterable[Access], base: Iterable[Access]) -> tuple[Access, ...]:
    """The access entries of the environment and its baseline, without duplicates."""
    return tuple(dict.fromkeys((*base, *own)))


def enforce_highest_level(access: Iterable[Access], tier: Tier, refuse: Refuse) -> tuple[Access, ...]:
    """The entries that the tier allows. The others are passed to ``refuse``."""
    allowed_entries = []
    for entry in access:
        if entry.purpose is None and AccessLevel(entry.level).rank > HIGHEST_LEVEL[tier].rank:
            names = ", ".join(subject.name for subject in entry.subjects)
            refuse(
                f"access[{names}].level",
                entry.level,
                f"at most {HIGHEST_LEVEL[tier]} in tier {tier}, but for purpose Operations",
            )
        else:
            allowed_entries.append(entry)
    return tuple(allowed_entries)


def operations_subjects(access: Iterable[Access]) -> tuple[RbacSubject, ...]:
    """Subjects with a purpose, who are exempt from the access ladder."""
    return tuple(
        RbacSubject(s.kind, s.name, s.namespace or "") for entry in access if entry.purpose for s in entry.subjects
    )


def has_on_call(access: Iterable[Access]) -> bool:
    """Whether an entry has purpose OnCall."""
    return any(entry.purpose == "OnCall" for entry in access)


def administrators(access: Iterable[Access]) -> tuple[RbacSubject, ...]:
    """Subjects with purpose Administration, who may also have wildcards."""
    return operations_subjects(entry for entry in access if entry.purpose == "Administration")


def restricted_holdings(ladder: Ladder, namespace: str, exempt: Sequence[RbacSubject]) -> Iterator[Holding]:
    """Yield the holdings in ``namespace`` that the ladder limits: all but those of exempt subjects and programs."""
    free = {*exempt, *ladder.exempt}
    for holding in ladder.target:
        if (
            holding.subject in free
            or (holding.subject, holding.binding) in ladder.temporary
            or is_cluster_component(holding.subject, ladder.controllers)
        ):
            continue
        if holding.subject in ladder.programs and holding.may_be_program:
            continue
        # A release brings the accounts that its own pods run as, and they are part of what was approved.
        if holding.subject.kind == "ServiceAccount" and holding.subject.namespace == namespace:
            continue
        yield holding


def is_cluster_component(subject: RbacSubject, controllers: frozenset[str]) -> bool:
    """Whether the subject is part of the cluster, a registered program, or one of Lockflight's own users."""
    if subject.key in controllers or subject.key in _ADMINISTRATORS or f"namespace:{subject.namespace}" in controllers:
        return True
    match subject.kind:
        case "User":
            return subject.name.startswith(("lockflight:", "system:", "eks:")) and subject.name != "system:anonymous"
        case "Group":
            return subject.name in _CLUSTERS_OWN or subject.name.startswith("kubeadm:")
        case "ServiceAccount":
            return subject.namespace == "kube-system"
        case _:
            return False


def highest_levels(holdings: Iterable[Holding]) -> Mapping[RbacSubject, AccessLevel]:
    """The highest access level of each subject."""
    levels: dict[RbacSubject, AccessLevel] = {}
    for each in holdings:
        if each.subject not in levels or levels[each.subject].rank < each.level.rank:
            levels[each.subject] = each.level
    return levels


def access_to_target(environment: Environment, application: str) -> tuple[SubjectAccess, ...]:
    """Who has access to the target of an application, as last recorded in the status of the environment."""
    address = environment.target_namespace(application)
    return tuple(row for row in environment.status.access if row.namespace == address)


def recorded_holding(row: SubjectAccess) -> Holding:
    """The holding that a row in status describes. Its subject is text such as ``ServiceAccount ci/robot``."""
    kind, _, name = row.subject.partition(" ")
    namespace, separator, plain_name = name.partition("/")
    is_account = kind == "ServiceAccount" and separator
    subject = RbacSubject(kind, plain_name, namespace) if is_account else RbacSubject(kind, name)
    return Holding(subject, row.level, row.via)


# Cluster programs: service accounts with cluster-wide access that the people of a stack cannot use.
#
# Ingress controllers, monitoring, and GitOps tools have more access than the tier of a target allows. The AccessLadder
# gate only lists them, unless people of the stack can use their accounts.


EVERYBODY_GROUPS: Final = frozenset({"system:authenticated", "system:unauthenticated", "system:serviceaccounts"})
"""Groups that contain the people or pods of every stack."""

_WRITES: Final = frozenset({"create", "update", "patch", "*"})
_READS: Final = frozenset({"get", "list", "watch", "*"})
_RUNS_PODS: Final[Mapping[str, frozenset[str]]] = {
    "": frozenset({"pods", "pods/exec", "pods/attach", "pods/ephemeralcontainers", "replicationcontrollers"}),
    "apps": frozenset({"deployments", "statefulsets", "daemonsets", "replicasets"}),
    "batch": frozenset({"jobs", "cronjobs"}),
}
"""Resources by API group. Whoever may write one of them can run a pod as a service account of the namespace, or enter
one.
"""


def cluster_wide_accounts(holdings: Iterable[Holding], own: Collection[str]) -> frozenset[RbacSubject]:
    """Service accounts outside of the namespaces ``own`` with cluster-wide access, or as which a tool deploys."""
    return frozenset(
        row.subject
        for row in holdings
        if row.subject.kind == "ServiceAccount" and row.subject.namespace not in own and row.may_be_program
    )


def stack_members(
    objects: Sequence[Mapping[str, Any]],
    cluster: Sequence[Mapping[str, Any]],
    holdings: Iterable[Holding],
    own: Collection[str],
    exempt: Collection[RbacSubject],
) -> frozenset[RbacSubject]:
    """The people and service accounts of a stack.

    They can create Releases or Promotions in the stack's namespace (``objects``) or write in its target namespaces
    (``holdings``). Subjects in ``exempt`` are operations, and left out.
    """
    roles = role_rules(objects, cluster)
    members = {row.subject for row in holdings if not row.cluster_wide and row.level.rank >= AccessLevel.EDIT.rank}
    for binding in objects:
        if binding.get("kind") == "RoleBinding" and any(map(_is_delivery_tool_rule, roles(binding))):
            members.update(binding_subjects(binding))
    return frozenset(member for member in members if member.kind != "ServiceAccount" or member.namespace in own) - set(
        exempt
    )


def can_use_service_accounts(
    objects: Sequence[Mapping[str, Any]],
    cluster: Sequence[Mapping[str, Any]],
    people: Collection[RbacSubject],
    own: Collection[str],
) -> bool:
    """Whether ``people`` can act as service accounts of a namespace; ``objects`` are its Roles and RoleBindings.

    They can if they may request a token, impersonate, run or enter a pod, or read Secrets there.
    """
    everybody = EVERYBODY_GROUPS | {f"system:serviceaccounts:{namespace}" for namespace in own}
    roles = role_rules(objects, cluster)
    return any(
        any(
            subject in people or (subject.kind == "Group" and subject.name in everybody)
            for subject in binding_subjects(binding)
        )
        and rules_allow_account_use(roles(binding))
        for binding in objects
        if binding.get("kind") == "RoleBinding"
    )


def rules_allow_account_use(rules: Iterable[Mapping[str, Any]]) -> bool:
    """Whether ``rules`` let somebody act as a service account of the namespace."""
    return any(
        access_level([rule]) is AccessLevel.ADMIN
        or any(
            _uses(str(group), str(resource), frozenset(map(str, rule.get("verbs") or ()))) for group, resource in each
        )
        for rule in rules
        if (each := [(g, r) for g in rule.get("apiGroups") or () for r in rule.get("resources") or ()])
    )


def unlisted_programs(holdings: Iterable[Holding], allowed: Iterable[ProgramRef]) -> Iterator[Holding]:
    """Access of programs that ``allowed`` does not name."""
    names = {(each.namespace, each.name) for each in allowed}
    for row in holdings:
        if not names & {(row.subject.namespace, None), (row.subject.namespace, row.subject.name)}:
            yield row


def merge_programs(
    own: tuple[ProgramRef, ...] | None, base: tuple[ProgramRef, ...] | None, refuse: Refuse
) -> tuple[ProgramRef, ...] | None:
    """The programs that an Environment and its baseline both allow; None if neither restricts them."""
    if own is None or base is None:
        return base if own is None else own
    open_namespaces = {each.namespace for each in base if each.name is None}
    for each in own:
        if each not in base and each.namespace not in open_namespaces:
            allowed = ", ".join(map(_program_text, base)) or "none, as the baseline says"
            refuse(f"programs[{_program_text(each)}]", "not in the baseline", allowed)
    return tuple(each for each in own if each in base or each.namespace in open_namespaces)


def _program_text(each: ProgramRef) -> str:
    return f"{each.namespace}/{each.name or '*'}"


def _is_delivery_tool_rule(rule: Mapping[str, Any]) -> bool:
    return bool(
        {GROUP, "*"} & set(rule.get("apiGroups") or ())
        and {"releases", "promotions", "*"} & set(rule.get("resources") or ())
        and {"create", "*"} & set(rule.get("verbs") or ())
    )


def _uses(group: str, resource: str, verbs: frozenset[str]) -> bool:
    core = group in ("", "*")
    if core and resource == "serviceaccounts/token":
        return "create" in verbs
    if core and resource == "serviceaccounts":
        return "impersonate" in verbs
    if core and resource == "secrets":
        return bool(verbs & _READS)
    resources = frozenset().union(*_RUNS_PODS.values()) if group == "*" else _RUNS_PODS.get(group, frozenset())
    enters_pods = resource in ("pods/exec", "pods/attach")
    return (resource == "*" or resource in resources) and bool(
        verbs & (_WRITES | (_READS if enters_pods else frozenset()))
    )
