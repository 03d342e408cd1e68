"""Who has access to a target and upstream of it, who is exempt, and what is recorded about temporary access."""

from typing import Any

from lockflight.api.common import CANARY, condition
from lockflight.api.environment_rules import ACCESS_UNTIL_ANNOTATION, AccessLevel
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.targets.access.grants import CHANGE_ANNOTATION, Grant
from lockflight.policy.targets.access.rbac import Holding, RbacSubject
from lockflight.ports.errors import UnreachableError
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.targets.access import ladder
from tests.unit.policy import builders as b
from tests.unit.workflow.gather.installation import (
    PRODUCTION,
    TARGET,
    Installation,
    cases,
    showing,
    target_cluster,
    with_status,
)

DEVELOPERS, OPS = RbacSubject("Group", "developers"), RbacSubject("Group", "ops")
PROGRAM = RbacSubject("ServiceAccount", "backup", "velero")
ERIN, SAM = RbacSubject("User", "erin@example"), RbacSubject("User", "sam@example")


def subject(who: RbacSubject) -> dict[str, str]:
    return {"kind": who.kind, "name": who.name, **({"namespace": who.namespace} if who.namespace else {})}


def bind(site: Installation, address: str, who: RbacSubject) -> None:
    """Allow everything in a namespace; in a cluster, if the address has none."""
    cluster = address.partition("/")[0] + "/" if "/" in address else ""
    kind = "ClusterRoleBinding" if address == cluster else "RoleBinding"
    rules = [{"apiGroups": ["*"], "resources": ["*"], "verbs": ["*"]}]
    role = {"kind": "ClusterRole", "metadata": {"name": "all"}, "rules": rules}
    binding = {"metadata": {"name": who.name}, "roleRef": {"kind": "ClusterRole", "name": "all"}}
    site.cluster.rbacs[cluster, "ClusterRole", "all"] = role
    site.cluster.rbacs[address, kind, who.name] = {**binding, "kind": kind, "subjects": [subject(who)]}


async def read(site: Installation, environment: Any = PRODUCTION, *, fresh: bool = True) -> Any:
    effective = effective_environment(site.deps, site.put(environment))
    return await ladder.read_access_ladder(site.deps, b.STACK, "payments", TARGET, effective, fresh=fresh)


def emergency(*people: RbacSubject, approved: bool = True) -> Any:
    access = {"environment": "production", "level": "Edit", "subjects": list(map(subject, people)), "duration": "2h"}
    shown = condition("Approved", approved, "Approved", "", generation=1, now=b.ONE_HOUR_AGO)
    return with_status(b.emergency(access=[access]), conditions=[shown])


@cases(
    "tier, upstream, is_read",
    {
        "the first": ("Integration", [], False),
        "a later one": ("Integration", ["x"], True),
        "limited": ("UAT", [], True),
    },
)
async def test_access_is_read_where_limits_apply(tier: str, upstream: list[str], is_read: bool) -> None:
    assert (await read(Installation(), b.environment(tier=tier, promotesFrom=upstream)) is not None) == is_read


async def test_bindings_are_cached_for_30_seconds_but_never_before_a_start() -> None:
    site = Installation(b.FIVE[3])
    await read(site, fresh=False)
    for address, who in ((TARGET, SAM), ("payments-uat", DEVELOPERS), ("", OPS)):
        bind(site, address, who)
    site.cluster.refused["list", "RoleBinding"] = UnreachableError("no answer")
    assert (await read(site, fresh=False)).target == ()
    assert isinstance(await read(site), PlanProblem)
    site.cluster.refused.clear()
    found = await read(site)
    assert [each.subject for each in found.target] == [SAM, OPS]
    assert {name: [each.subject for each in rows] for name, rows in found.upstream.items()} == {
        "uat": [DEVELOPERS, OPS]
    }


async def test_for_an_upstream_cluster_that_is_lost_its_last_status_counts() -> None:
    shown = {"namespace": "us/payments-uat", "subject": "Group ops", "level": "Edit", "via": "RoleBinding ops"}
    uat = showing(environment=b.environment("uat", "UAT", target={"clusters": ["eu", "us"]}), access=[shown])
    site = Installation(uat, target_cluster("eu"), target_cluster("us", is_ready=False))
    bind(site, "eu/payments-uat", DEVELOPERS)
    upstream = {name: [each.subject for each in rows] for name, rows in (await read(site)).upstream.items()}
    assert upstream == {"uat in eu": [DEVELOPERS], "uat in us": [OPS]}
    assert not [each for each in site.cluster.requests if each[2].startswith("us/")]


@cases(
    "account, bindings, is_program",
    {
        "nobody of the stack can use it": (PROGRAM, [(b.STACK, DEVELOPERS), ("velero", OPS)], True),
        "developers can": (PROGRAM, [(b.STACK, DEVELOPERS), ("velero", DEVELOPERS)], False),
        "it is the stack's own": (RbacSubject("ServiceAccount", "job", TARGET), [], False),
        "it belongs to Kubernetes": (RbacSubject("ServiceAccount", "gc", "kube-system"), [], False),
    },
)
async def test_a_cluster_wide_account_is_a_program(account: RbacSubject, bindings: Any, is_program: bool) -> None:
    site = Installation()
    site.namespace()
    bind(site, "", account)
    await read(site)
    for address, who in bindings:
        bind(site, address, who)
    assert (await read(site)).programs == ({account} if is_program else set())
    assert account is PROGRAM or ("list", "RoleBinding", b.STACK, "") not in site.cluster.requests


@cases(
    "home, is_ready, is_read",
    {
        "a central Argo CD": ("argocd.tools.eu", True, "tools/argocd"),
        "whose cluster is lost": ("argocd.tools.eu", False, None),
        "an account of the target's cluster": ("velero", False, "eu/velero"),
    },
)
async def test_the_home_of_an_account_is_read_unless_it_is_lost(home: str, is_ready: bool, is_read: Any) -> None:
    site = Installation(target_cluster("tools", is_ready=is_ready))
    held = [Holding(RbacSubject("ServiceAccount", "a", home), AccessLevel.ADMIN, "ClusterRoleBinding a")]
    assert await ladder.cluster_programs(site.deps, b.STACK, held, (), fresh=True, cluster="eu")
    read_in = {namespace for _, _, namespace, _ in site.cluster.requests if namespace.rpartition("/")[2]}
    assert read_in == {b.STACK, *filter(None, [is_read])}


OPERATOR = RbacSubject("ServiceAccount", "operator", "payments-tools")


@cases(
    "who, purpose, rights, home, is_releaser",
    {
        "operations that cannot release": (OPS, "Operations", [], {}, False),
        "operations that can": (OPS, "Operations", ["releases"], {}, True),
        "also through a wildcard": (OPS, "Operations", ["releases", CANARY], {}, True),
        "administrators with a wildcard": (OPS, "Administration", ["releases", CANARY], {}, False),
        "administrators who release by name": (OPS, "Administration", ["releases"], {}, True),
        "an operator with an allowed wildcard": (OPERATOR, "Operations", ["releases", CANARY], {}, False),
        "of another stack": (OPERATOR, "Operations", ["releases", CANARY], {"stack": "other"}, True),
        "of a deleted environment": (OPERATOR, "Operations", ["releases", CANARY], {"environment": "x"}, True),
        "allowed only in its namespace": (OPERATOR, "Operations", ["releases", CANARY], {"environment": "local"}, True),
    },
)
async def test_whoever_may_release_is_not_exempt(
    who: Any, purpose: str, rights: Any, home: Any, is_releaser: bool
) -> None:
    tools = b.environment("tools", "Local", target={"wildcardRoles": ["Role/a", "ClusterRole/b"]})
    site = Installation(tools, b.environment("local", "Local", target={"wildcardRoles": ["Role/a"]}))
    site.namespace(OPERATOR.namespace, **{"environment": "tools", **home})
    name = "system:serviceaccount:payments-tools:operator" if who is OPERATOR else "ops"

    async def may(user: str, groups: Any, _verb: str, _group: str, resource: str, *_: Any, **__: Any) -> bool:
        return name in (user, *groups) and resource in rights

    site.cluster.may = may
    environment = b.environment(access=[{"level": "Operate", "subjects": [subject(who)], "purpose": purpose}])
    assert (await read(site, environment)).releasers == ({who} if is_releaser else set())


async def test_temporary_access_ends_with_its_change_even_before_the_watch_says_so() -> None:
    site = Installation(emergency(SAM, ERIN))
    assert {who for who, _ in (await read(site)).temporary} == {SAM}
    assert ladder.next_access_change(site.deps, b.STACK, "production") == b.NOW + b.hours(1)
    site.delete(PRODUCTION)
    site.cluster.delete("ChangeRequest", b.STACK, "chg-77")
    assert await ladder.temporary_access(site.deps, b.STACK, "production", fresh=False)
    assert await ladder.temporary_access(site.deps, b.STACK, "production", fresh=True) == ()


@cases(
    "change, warns",
    {
        "its approver": (emergency(ERIN), True),
        "somebody else": (emergency(SAM), False),
        "not approved yet": (emergency(ERIN, approved=False), False),
    },
)
def test_refused_access_is_reported(change: Any, warns: bool) -> None:
    site = Installation(PRODUCTION, change)
    ladder.warn_about_refused_access(site.deps, b.STACK, "production")
    assert site.events.reasons == ["AccessRefusedToApprover"] * warns


@cases(
    "objects, change, records",
    {
        "with its change": ([PRODUCTION, emergency(SAM)], "chg-77", [("Granted", "chg-77"), ("Ended", "chg-77")]),
        "whose change was deleted": ([PRODUCTION], "chg-77", [("Ended", "production")]),
        "whose environment was deleted too": ([], "chg-77", []),
        "permanent access": ([PRODUCTION], "", []),
    },
)
async def test_temporary_access_is_recorded_once(objects: Any, change: str, records: Any) -> None:
    site, others = Installation(*objects), [RbacSubject("User", f"user-{n}") for n in range(6)]
    grant = Grant(AccessLevel.EDIT, frozenset(others), change, b.NOW)
    notes = {CHANGE_ANNOTATION: change, ACCESS_UNTIL_ANNOTATION: "2026-12-01T12:00:00Z"}
    binding = {"metadata": {"name": grant.name, "annotations": notes}, "subjects": list(map(subject, reversed(others)))}
    for _ in range(2):
        await ladder.record_access_granted(site.deps, b.STACK, "production", TARGET, grant)
    for _ in range(2):
        await ladder.record_access_ended(site.deps, b.STACK, "production", TARGET, binding)
    sealed = [each.spec for each in site.cluster.records()]
    assert [(each.action.removeprefix("Access"), each.subject.name) for each in sealed] == records
    assert all(each.facts["subjects"] == list(map(str, others)) for each in sealed)


@cases(
    "count, prefix, labels, target, is_together",
    {
        "16 targets": (16, "", {}, TARGET, False),
        "17 targets": (17, "", {}, TARGET, True),
        "17 in other clusters": (17, "eu/", {}, TARGET, False),
        "a target in another cluster": (17, "", {}, f"eu/{TARGET}", False),
    },
)
async def test_many_targets_are_read_together(
    count: int, prefix: str, labels: Any, target: str, is_together: bool
) -> None:
    site = Installation()
    for number in range(count):
        site.namespace(f"{prefix}n{number}", **labels)
    site.cluster.put_namespace("unrelated")
    site.store.put_namespace(site.cluster.namespaces["unrelated"])
    bind(site, target, SAM)
    assert len(await ladder.read_target_rbac(site.deps, target)) == 1
    assert [each[2] for each in site.cluster.requests] == ["" if is_together else target]
