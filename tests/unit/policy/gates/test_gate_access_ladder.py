"""AccessLadder: access gets stricter towards production, by the rights that are really there."""

from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.common import Tier
from lockflight.api.environment_rules import AccessLevel
from lockflight.api.promotion import Outcome
from lockflight.policy.common.verdicts import Verdict
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.rules.effective import merge_baseline
from lockflight.policy.targets.access.ladder import HIGHEST_LEVEL, Ladder
from lockflight.policy.targets.access.rbac import Holding, RbacSubject, access_level, holdings
from tests.unit.policy.builders import FIVE, ROOT, environment, verdict, world

VIEW, OPERATE, EDIT, ADMIN = AccessLevel
DEVELOPERS, SRE, JO = RbacSubject("Group", "developers"), RbacSubject("Group", "sre"), RbacSubject("User", "jo")
RBAC = "rbac.authorization.k8s.io"


def right(verb: str, resource: str, group: str = "") -> dict[str, Any]:
    return {"apiGroups": [group], "resources": [resource], "verbs": [verb]}


@pytest.mark.parametrize(
    ("rule", "found"),
    [
        (right("list", "pods"), VIEW),
        (right("get", "pods/log"), VIEW),
        (right("watch", "widgets", "example.com"), VIEW),
        (right("get", "secrets"), EDIT),
        (right("list", "*"), EDIT),
        (right("get", "pods/exec"), EDIT),
        (right("get", "services/proxy"), EDIT),
        (right("delete", "pods"), OPERATE),
        (right("create", "pods/eviction"), OPERATE),
        (right("patch", "deployments/scale", "apps"), OPERATE),
        (right("patch", "deployments", "apps"), EDIT),
        (right("create", "pods/exec"), EDIT),
        (right("create", "serviceaccounts/token"), EDIT),
        (right("impersonate", "serviceaccounts"), EDIT),
        (right("impersonate", "users"), ADMIN),
        (right("create", "rolebindings", RBAC), ADMIN),
        (right("escalate", "roles", RBAC), ADMIN),
        (right("create", "clusterrolebindings", RBAC), ADMIN),
        (right("bind", "clusterroles", RBAC), ADMIN),
        (right("list", "clusterroles", RBAC), None),
        (right("get", "nodes/proxy"), ADMIN),
        (right("patch", "roles", "*"), ADMIN),
        (right("*", "pods"), ADMIN),
        (right("update", "*", "apps"), ADMIN),
        (right("get", "roles", RBAC), VIEW),
        (right("create", "events"), None),
        (right("create", "selfsubjectaccessreviews", "authorization.k8s.io"), None),
        (right("patch", "namespaces"), None),
        (right("create", "releases", "lockflight.dev"), None),
        ({"nonResourceURLs": ["*"], "verbs": ["*"]}, None),
    ],
)
def test_the_access_level_of_a_permission(rule: dict[str, Any], found: AccessLevel | None) -> None:
    assert access_level([rule]) is found


def test_the_highest_permission_counts() -> None:
    assert access_level([right("get", "pods"), right("patch", "deployments", "apps"), right("delete", "pods")]) is EDIT
    assert (
        access_level([{"apiGroups": ["", "apps"], "resources": ["pods", "secrets"], "verbs": ["list", "*"]}]) is ADMIN
    )
    assert access_level([]) is None


def role(kind: str, name: str, *rules: dict[str, Any]) -> dict[str, Any]:
    return {"kind": kind, "metadata": {"name": name}, "rules": list(rules)}


def binding(kind: str, name: str, to: str, *subjects: dict[str, Any], of: str = "ClusterRole") -> dict[str, Any]:
    return {
        "kind": kind,
        "metadata": {"name": name},
        "roleRef": {"kind": of, "name": to},
        "subjects": list(subjects),
    }


def test_every_binding_that_reaches_the_namespace_counts() -> None:
    group = {"kind": "Group", "name": "developers"}
    robot = {"kind": "ServiceAccount", "name": "ci", "namespace": "build"}
    same = {"kind": "User", "name": "system:serviceaccount:build:ci"}
    here = [
        role("Role", "view", right("patch", "deployments", "apps")),
        binding("RoleBinding", "a", "view", group),
        binding("RoleBinding", "b", "view", robot, of="Role"),
        binding("RoleBinding", "dangling", "nothing", group),
    ]
    cluster = [
        role("ClusterRole", "view", right("list", "pods")),
        role("ClusterRole", "all", right("*", "*", "*")),
        binding("ClusterRoleBinding", "c", "all", same),
    ]
    found = {(str(h.subject), h.level, h.binding) for h in holdings(here, cluster)}
    assert found == {
        ("Group developers", VIEW, "RoleBinding a"),
        ("ServiceAccount build/ci", EDIT, "RoleBinding b"),
        ("ServiceAccount build/ci", ADMIN, "ClusterRoleBinding c"),
    }


def test_the_bindings_of_all_stacks_count_once_for_each_subject_and_level() -> None:
    operator, eve = {"kind": "User", "name": "operator"}, {"kind": "User", "name": "eve"}
    cluster = [
        role("ClusterRole", "reads", right("get", "pods")),
        role("ClusterRole", "impersonates", right("impersonate", "users")),
        binding("ClusterRoleBinding", "lockflight-stack-first-impersonate", "reads", operator),
        *(binding("ClusterRoleBinding", f"lockflight-stack-{n}-impersonate", "impersonates", operator) for n in "abc"),
        binding("ClusterRoleBinding", "lockflight-stack-forged-impersonate", "impersonates", eve),
        binding("ClusterRoleBinding", "another", "impersonates", eve),
    ]
    assert [(h.subject.name, h.level, h.binding.split()[1]) for h in holdings([], cluster)] == [
        ("operator", VIEW, "lockflight-stack-first-impersonate"),
        ("operator", ADMIN, "lockflight-stack-a-impersonate"),
        ("eve", ADMIN, "lockflight-stack-forged-impersonate"),
        ("eve", ADMIN, "another"),
    ]


def judged(
    *here: Holding, upstream: tuple[Holding, ...] | None = None, tier: str = "Production", **given: Any
) -> Verdict:
    spec = given.pop("spec", {})
    where = next(e for e in FIVE if e.spec.tier == tier) if not spec else environment("production", tier, **spec)
    before = {"uat": here if upstream is None else upstream}
    return verdict(reasons.ACCESS_LADDER, world(environment=where, ladder=Ladder(here, before, **given)))


def holds(who: RbacSubject, what: AccessLevel, via: str = "RoleBinding x") -> Holding:
    return Holding(who, what, via)


@pytest.mark.parametrize("tier", [t for t in Tier if t.rank >= Tier.SYSTEM_TEST.rank])
@pytest.mark.parametrize("what", AccessLevel)
def test_access_above_the_limit_of_the_tier_closes_the_gate(tier: Tier, what: AccessLevel) -> None:
    found = judged(holds(JO, what), tier=tier.value)
    assert found.open == (what.rank <= HIGHEST_LEVEL[tier].rank)
    assert found.open or (found.outcome, found.reason) == (Outcome.WAITING, "AccessAboveCeiling")


def test_the_message_names_subject_level_and_binding() -> None:
    found = judged(holds(JO, EDIT, "RoleBinding by-hand"))
    assert found.message.startswith(
        "User jo has Edit through RoleBinding by-hand in payments-production, but tier Production allows at most View"
    )


@pytest.mark.parametrize(("before", "open_"), [((), False), ((holds(JO, VIEW),), True), ((holds(JO, EDIT),), True)])
def test_access_above_upstream_closes_the_gate(before: tuple[Holding, ...], open_: bool) -> None:
    found = judged(holds(JO, VIEW), upstream=before)
    assert found.open is open_
    assert open_ or found.reason == "AccessAboveUpstream"


OPERATIONS = {"access": [{"level": "Operate", "purpose": "Operations", "subjects": [{"kind": "Group", "name": "sre"}]}]}


def test_operations_are_exempt_but_cannot_create_releases() -> None:
    assert judged(holds(SRE, EDIT), upstream=(), spec=OPERATIONS).open
    found = judged(holds(SRE, EDIT), upstream=(), spec=OPERATIONS, releasers=frozenset({SRE}))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.OPERATIONS_MAY_RELEASE)
    assert not judged(holds(RbacSubject("User", "sre"), EDIT), upstream=(), spec=OPERATIONS).open


def test_emergency_writers_cannot_create_releases() -> None:
    assert judged(holds(SRE, EDIT), upstream=(), exempt=frozenset({SRE})).open
    found = judged(holds(SRE, EDIT), upstream=(), exempt=frozenset({SRE}), releasers=frozenset({SRE}))
    assert found.reason == reasons.OPERATIONS_MAY_RELEASE


@pytest.mark.parametrize(
    "who",
    [
        RbacSubject("User", "lockflight:deployer:payments-production"),
        RbacSubject("User", "system:kube-scheduler"),
        RbacSubject("Group", "system:masters"),
        RbacSubject("Group", "kubeadm:cluster-admins"),
        RbacSubject("ServiceAccount", "job-controller", "kube-system"),
        RbacSubject("ServiceAccount", "payments", "payments-production"),
        RbacSubject("ServiceAccount", "controller", "argocd"),
        RbacSubject("ServiceAccount", "lockflight", "lockflight-system"),
    ],
    ids=str,
)
def test_components_of_the_cluster_and_the_release_are_exempt(who: RbacSubject) -> None:
    named = frozenset({"serviceaccount:argocd:controller", "namespace:lockflight-system"})
    assert judged(holds(who, ADMIN), upstream=(), controllers=named).open


@pytest.mark.parametrize(
    "who",
    [
        RbacSubject("Group", "system:authenticated"),
        RbacSubject("Group", "system:serviceaccounts"),
        RbacSubject("Group", "system:serviceaccounts:payments-production"),
        RbacSubject("User", "system:anonymous"),
        RbacSubject("ServiceAccount", "payments", "payments-uat"),
        RbacSubject("Group", "lockflight:access:payments-production"),
    ],
    ids=str,
)
def test_all_other_subjects_are_checked(who: RbacSubject) -> None:
    assert not judged(holds(who, EDIT)).open


def test_emergency_access_is_only_exempt_through_its_own_binding() -> None:
    temporary = frozenset({(JO, "RoleBinding boxed")})
    assert judged(holds(JO, EDIT, "RoleBinding boxed"), upstream=(), temporary=temporary).open
    assert not judged(holds(JO, EDIT, "RoleBinding other"), upstream=(), temporary=temporary).open


@pytest.mark.parametrize("ladder", [None, PlanProblem("CannotEvaluate", "rolebindings is forbidden")])
def test_unreadable_access_closes_the_gate(ladder: PlanProblem | None) -> None:
    found = verdict(reasons.ACCESS_LADDER, world(ladder=ladder))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.CANNOT_EVALUATE)


def test_an_entry_above_the_limit_is_a_problem() -> None:
    loose = environment(access=[{"level": "Edit", "subjects": [{"kind": "Group", "name": "developers"}]}])
    found = merge_baseline(loose, None, FIVE)
    assert found.problems == (
        "spec.access[developers].level is Edit: must be at most View in tier Production, but for purpose Operations",
    )
    assert found.spec.access is None


def test_entries_of_baseline_and_environment_are_combined() -> None:
    mine = environment(access=[{"level": "View", "subjects": [{"kind": "Group", "name": "developers"}]}])
    found = merge_baseline(mine, environment(namespace=ROOT, **OPERATIONS), FIVE)
    assert found.spec.access is not None
    assert [entry.purpose for entry in found.spec.access] == ["Operations", None]
