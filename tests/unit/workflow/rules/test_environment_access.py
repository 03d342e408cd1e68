"""One check of the access to a target namespace: what is granted and revoked, shown, and when it is checked again."""

from datetime import timedelta

import pytest

from lockflight.api.common import MAX_TARGETS, condition, find
from lockflight.api.environment import Environment
from lockflight.api.environment_rules import AccessLevel, SubjectAccess
from lockflight.api.in_force import InForce
from lockflight.api.routine import ON_CALL_POLICY
from lockflight.policy.rules.approved_versions import last_approved_digest, rule_digest
from lockflight.policy.targets.access.selftest import AdmissionStatus, PolicyComparison
from lockflight.ports.errors import RefusedError
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.rules.environment import reconcile_access
from tests.fakes import FakeClock
from tests.unit.policy.builders import FIVE, NOW, PLAN_DIGEST, ROOT, STACK, approval, emergency, environment
from tests.unit.workflow.deps import make_deps


def access(level, group, **more):
    return {"level": level, "subjects": [{"kind": "Group", "name": group}], **more}


DEVELOPERS, ON_CALL = access("View", "developers"), access("Operate", "sre", purpose="OnCall")
GOVERNED = {"governance": {"approvals": [{"role": "cab", "count": 1}]}}
READ = {"apiGroups": [""], "resources": ["pods"], "verbs": ["list"]}
WRITE = {"apiGroups": ["apps"], "resources": ["deployments"], "verbs": ["patch"]}
TIERS = {each.metadata.name: each.spec.tier.value for each in FIVE}
MINUTE = timedelta(minutes=1)


class Target:
    """The namespace of one of five environments."""

    def __init__(self, name="production", cluster="", **spec):
        self.deps, self.name = make_deps(clock=FakeClock(NOW)), name
        self.api, self.address = self.deps.hub, f"{cluster}/payments-{name}".lstrip("/")
        self.put(*FIVE)
        self.edit(**spec, **{"target": {"cluster": cluster}} if cluster else {})
        self.label()
        self.self_test()
        for role, rule in (("lockflight-access-view", READ), ("view", READ), ("edit", WRITE)):
            role_object = {"kind": "ClusterRole", "metadata": {"name": role}, "rules": [rule]}
            self.api.rbacs["", "ClusterRole", role] = role_object

    def put(self, *objects):
        for each in objects:
            self.deps.store.put(self.api.put(each))

    def edit(self, **spec):
        self.put(environment(self.name, TIERS[self.name], **spec))

    def label(self, **labels):
        own = {"stack": STACK, "environment": self.name, "tier": TIERS[self.name]} | labels
        self.api.put_namespace(self.address, **{key: value for key, value in own.items() if value})
        self.deps.store.put_namespace(self.api.namespaces[self.address])

    def self_test(self, *problems):
        self.deps.self_test.comparison = PolicyComparison()
        self.deps.self_test.results[STACK] = {"probe": AdmissionStatus(problems=problems)}

    def bind(self, name, subject="Group/guests", role="edit", *, everywhere=False):
        kind, *place, who = subject.split("/")
        binding = "ClusterRoleBinding" if everywhere else "RoleBinding"
        self.api.rbacs["" if everywhere else self.address, binding, name] = {
            "kind": binding,
            "metadata": {"name": name},
            "roleRef": {"kind": "ClusterRole", "name": role},
            "subjects": [{"kind": kind, "name": who, **({"namespace": place[0]} if place else {})}],
        }

    def set_status(self, **fields):
        self.put(self.environment.with_fields(status=self.environment.status.with_fields(**fields)))

    def declare_emergency(self, duration="30s", subject=None):
        entry = access("Edit", "", environment=self.name, duration=duration)
        change = emergency(
            access=[entry | {"subjects": [{"kind": "User", "name": subject or "sam@example"}]}], seen=NOW
        )
        approved = condition("Approved", status=True, reason="Approved", message="", generation=1, now=NOW)
        change = change.with_fields(status=change.status.with_fields(conditions=(approved,)))
        self.put(change)
        return change

    async def check(self):
        """Returns the time until the next check."""
        again = await reconcile_access(self.deps, self.address)
        return again and again - self.deps.now()

    async def read_all_namespaces(self):
        """As the operator does if the hub has many."""
        await self.deps.rbac.of_hub_namespaces(self.deps.now, self.api.rbac_by_namespace)

    @property
    def environment(self):
        return self.deps.store.get(Environment, STACK, self.name)

    @property
    def granted(self):
        return sorted(
            name.removeprefix("lockflight-access-") for place, _, name in self.api.rbacs if place == self.address
        )

    @property
    def shown(self):
        return [(row.subject, row.foreign) for row in self.environment.status.access]

    @property
    def verdict(self):
        return find(self.environment.status.conditions, "AccessMatchesSpec")


LABELS = {
    "it is being deleted": ({"terminating": True}, ["view"]),
    "it has left the stack": ({"stack": ""}, ["view"]),
    "its environment does not exist": ({"environment": "other"}, []),
    "it has another tier": ({"tier": "Local"}, []),
}


@pytest.mark.parametrize(("labels", "expected"), LABELS.values(), ids=LABELS)
async def test_a_namespace_without_its_environment_gets_no_access(labels, expected):
    target = Target(access=[DEVELOPERS])
    await target.check()
    target.edit(access=[DEVELOPERS, access("Operate", "sre", purpose="Operations")])
    target.label(**labels)
    await target.read_all_namespaces()
    assert (await target.check(), target.granted) == (None, expected)
    assert await reconcile_access(target.deps, "unknown") is None


REVOKED = {
    "the environment deploys to another cluster": ({"access": [DEVELOPERS], "target": {"cluster": "east"}}, []),
    "it is retired": ({"access": [DEVELOPERS], "retired": True}, []),
    "its rules wait for approval": ({"access": [DEVELOPERS, ON_CALL], **GOVERNED}, ["view"]),
    "it is invalid": ({"access": [DEVELOPERS, ON_CALL], "promotesFrom": ["missing"]}, ["view"]),
}


@pytest.mark.parametrize(("spec", "expected"), REVOKED.values(), ids=REVOKED)
async def test_nothing_more_is_granted_if(spec, expected):
    target = Target(access=[DEVELOPERS])
    await target.check()
    target.edit(**spec)
    await target.check()
    assert target.granted == expected


def waiting_edit(approved, **spec):
    """The rule with an edit that waits for approval."""
    in_force = InForce(generation=7, plan_digest=PLAN_DIGEST).dump()
    status = {"inForce": in_force, "approvedSpec": approved.spec.model_dump_json(by_alias=True, exclude_none=True)}
    return {**approved.dump(), "spec": approved.spec.dump() | spec, "status": status}


@pytest.mark.parametrize("namespace", [STACK, ROOT], ids=["environment", "baseline"])
@pytest.mark.parametrize(("edited", "expected"), [([], []), ([DEVELOPERS], ["view"])], ids=["revoked", "kept"])
async def test_revoking_access_needs_no_approval(namespace, edited, expected):
    target, rule = Target(), environment(namespace=namespace, access=[DEVELOPERS])
    target.put(rule)
    await target.check()
    assert target.granted == ["view"]
    target.put(waiting_edit(rule, access=edited, timeout="7m"))
    await target.check()
    assert target.granted == expected


@pytest.mark.parametrize(
    ("name", "spec", "pause"),
    [
        ("uat", {}, MINUTE),
        ("system-test", {}, 5 * MINUTE),
        ("local", {"access": [DEVELOPERS]}, 5 * MINUTE),
        ("local", {}, None),
    ],
)
async def test_how_often_access_is_checked_and_shown(name, spec, pause):
    target = Target(name, **spec)
    assert (await target.check(), bool(target.verdict)) == (pause, bool(pause))


@pytest.mark.parametrize("is_own", [True, False])
async def test_a_namespace_that_is_no_longer_watched_updates_only_its_own_rows(is_own):
    target = Target("local")
    here, there = (
        SubjectAccess(namespace=n, subject="Group x", level="View", via="") for n in (target.address, "other")
    )
    target.set_status(access=(here, there) if is_own else (there,))
    await target.check()
    assert (target.environment.status.access, bool(target.verdict)) == ((there,), is_own)


@pytest.mark.parametrize("spec", [{}, {"retired": True}, {"access": [ON_CALL]}])
async def test_emergency_access_is_recorded_and_ends_on_time(spec):
    target = Target(**spec)
    target.declare_emergency()
    assert (await target.check(), "edit-chg-77" in target.granted) == (timedelta(seconds=30), True)
    target.api.rbacs[target.address, "Role", "same"] = {
        "kind": "Role",
        "metadata": {"name": "lockflight-access-edit-chg-77"},
    }
    target.deps.clock.advance(timedelta(seconds=30))
    await target.check()
    assert "edit-chg-77" not in target.granted
    assert [each.spec.action for each in target.api.records()] == ["AccessGranted", "AccessEnded"]


@pytest.mark.parametrize("obstacle", ["canceled", "approver", "rules", "trail"])
async def test_no_emergency_access_is_granted(obstacle):
    target = Target(**GOVERNED if obstacle == "rules" else {})
    change = target.declare_emergency(subject="erin@example" if obstacle == "approver" else None)
    if obstacle == "canceled":
        # The store has not heard of it yet.
        target.api.put({**change.dump(), "spec": change.spec.dump() | {"cancel": {"reason": "false alarm"}}})
    if obstacle == "trail":
        target.api.refused["create", "AuditRecord"] = RefusedError("forbidden")
        with pytest.raises(RefusedError):
            await target.check()
    else:
        await target.check()
    assert (target.granted, bool(target.deps.events.events)) == ([], obstacle == "approver")


@pytest.mark.parametrize(("was_approved", "expected"), [(True, ["edit-chg-77"]), (False, [])])
async def test_while_its_path_is_broken_approved_rules_grant_only_emergency_access(was_approved, expected):
    target = Target(access=[DEVELOPERS], promotesFrom=["missing"])
    baseline = target.api.put(environment(namespace=ROOT, **GOVERNED))
    for rule, digest in (
        (baseline, last_approved_digest(baseline)),
        (target.environment, rule_digest(target.environment, ("uat",))),
    ):
        in_force = InForce(generation=1, plan_digest=digest, approvals=(0,), promotes_from=("uat",))
        approved = rule.status.with_fields(
            in_force=in_force, approvals=(approval("alice@example", plan_digest=digest),)
        )
        target.put(rule.with_fields(status=approved) if was_approved else rule)
    target.declare_emergency()
    await target.check()
    assert target.granted == expected


async def test_a_valid_environment_grants_nothing_until_its_rules_are_approved():
    target = Target(access=[DEVELOPERS])
    target.put(environment(namespace=ROOT, **GOVERNED))
    assert not effective_environment(target.deps, target.environment).problems
    await target.check()
    assert target.granted == []


def registered(name, *kinds):
    return [{"kind": f"ValidatingAdmissionPolicy{kind}", "metadata": {"name": name}} for kind in kinds]


ON_CALL_ROLE = {
    "the self-test passes": ((), None, "", True),
    "it fails for another policy": (
        ["x"],
        registered(ON_CALL_POLICY, "", "Binding") + registered("x", "Other"),
        "",
        True,
    ),
    "the policy is missing": (["x"], registered("other", "", "Binding"), "", False),
    "its binding is missing": (["x"], registered(ON_CALL_POLICY, ""), "", False),
    "only its binding exists": (["x"], registered(ON_CALL_POLICY, "Binding"), "", False),
    "the hub's policy says nothing about another cluster": (["x"], None, "east", True),
}


@pytest.mark.parametrize(("problems", "policies", "cluster", "is_bound"), ON_CALL_ROLE.values(), ids=ON_CALL_ROLE)
async def test_the_role_for_on_call_is_only_bound_with_its_policy(problems, policies, cluster, is_bound):
    target = Target(cluster=cluster, access=[ON_CALL])
    target.self_test(*problems)
    target.deps.self_test.registered = policies
    assert await target.check() == MINUTE
    assert (len(target.granted), "operate" in target.granted) == (1 + is_bound, True)
    assert target.deps.events.reasons == ["OnCallNotGranted"] * (not is_bound)


SKIPS = {
    "nothing has changed": ({}, True),
    "rules with approvals depend on who holds a role": (GOVERNED, False),
    "the role for on-call depends on its policy": ({"access": [ON_CALL]}, False),
    "the bindings of another cluster are not among the hub's": ({"cluster": "east"}, False),
}


@pytest.mark.parametrize(("spec", "is_skipped"), SKIPS.values(), ids=SKIPS)
async def test_a_check_is_skipped_only_if_its_result_cannot_differ(spec, is_skipped):
    target = Target(**spec)
    for _ in range(3):
        await target.read_all_namespaces()
        await target.check()
    for _ in range(2):
        target.deps.rbac.record_holders({target.address: ()}, NOW)
        assert await target.check() == MINUTE
        assert (target.deps.rbac.holders(target.address, NOW) is not None) is is_skipped
    target.edit(access=[DEVELOPERS])
    await target.check()
    assert (target.granted, target.deps.rbac.last_of_hub_namespaces is None) == (
        ([], False) if "cluster" in spec else (["view"], True)
    )


async def test_a_binding_that_was_deleted_by_hand_is_restored():
    target = Target(access=[DEVELOPERS])
    for _ in range(3):
        await target.check()
    del target.api.rbacs[target.address, "RoleBinding", "lockflight-access-view"]
    await target.check()
    assert target.granted == ["view"]


async def test_undeclared_access_is_shown_and_reported_once():
    target = Target(access=[DEVELOPERS])
    target.set_status(conditions=(condition("Ready", status=True, reason="Open", message="", generation=1, now=NOW),))
    target.bind("lockflight-auditor", "Group/auditors", "view", everywhere=True)
    target.bind("system", "User/system:kube-scheduler", everywhere=True)
    await target.check()
    assert target.shown == [("Group auditors", False), ("Group developers", False)]
    assert (target.verdict.status, target.verdict.reason) == ("True", "MatchesSpec")
    target.bind("by-hand")
    await target.check()
    await target.check()
    assert (target.shown[0], target.verdict.status) == (("Group guests", True), "False")
    assert not target.verdict.message.endswith("…")
    assert ("guests" in target.verdict.message, "developers" in target.verdict.message) == (True, False)
    assert target.deps.events.reasons == [target.verdict.reason] == ["UndeclaredAccess"]


async def test_a_change_of_declared_access_is_shown_although_the_verdict_stays():
    target = Target()
    await target.check()
    conditions = target.environment.status.conditions
    target.edit(access=[DEVELOPERS])
    target.set_status(conditions=conditions)
    await target.check()
    assert target.shown == [("Group developers", False)]
    target.set_status(conditions=(conditions[0].with_fields(message="outdated"),))
    await target.check()
    assert target.verdict.message == conditions[0].message


async def test_a_program_is_listed_apart_but_not_what_it_was_given_here():
    target = Target()
    target.bind("backup", "ServiceAccount/velero/velero", everywhere=True)
    target.bind("extra", "ServiceAccount/velero/velero")
    target.bind("admins", "Group/admins", everywhere=True)
    await target.check()
    status = target.environment.status
    assert [(each.name, each.via) for each in status.programs] == [("velero", "ClusterRoleBinding backup")]
    assert [each.via for each in status.access] == ["ClusterRoleBinding admins", "RoleBinding extra"]


async def test_undeclared_access_is_never_dropped_to_fit_the_status():
    target = Target()
    rows = (
        SubjectAccess(namespace="a", subject=f"User {n}", level=AccessLevel.ADMIN, via="") for n in range(MAX_TARGETS)
    )
    target.set_status(access=tuple(rows))
    target.bind("b" * 600, f"Group/{'g' * 300}")
    target.bind("c" * 600, f"Group/{'h' * 300}")
    await target.check()
    assert [foreign for _, foreign in target.shown].count(True) == 2
    assert len(target.verdict.message) == 1024


async def test_the_status_is_not_written_on_top_of_one_that_was_not_read():
    target = Target()
    target.api.put(target.environment)
    await target.check()
    assert target.verdict is None
