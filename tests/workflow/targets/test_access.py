"""RoleBindings for spec.access, and access that was granted by hand."""

import asyncio
from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.common import STACK_LABEL
from lockflight.builders.process_template import COMPANY_ROLES
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.workflow.targets.access.ladder import read_cluster_rbac, read_target_rbac
from tests.workflow.targets.test_access_ladder import EDIT, HERE, VIEW, bound, role
from tests.workflow.world import PRODUCTION, ROOT, FakeWorld

DEVELOPERS = {"level": "View", "subjects": [{"kind": "Group", "name": "developers"}]}
SRE = {"level": "Operate", "purpose": "Operations", "subjects": [{"kind": "Group", "name": "sre"}]}


@pytest.fixture
async def fake() -> FakeWorld:
    world = FakeWorld()
    role(world, "lockflight-access-view", VIEW)
    role(world, "lockflight-access-operate", {"apiGroups": [""], "resources": ["pods"], "verbs": ["delete"]})
    role(world, "edit", EDIT)
    await world.environment("production", {**PRODUCTION, "access": [DEVELOPERS, SRE]})
    await world.settle()
    return world


def bindings(world: FakeWorld) -> dict[str, list[str]]:
    """RoleBindings in the target: role and whom they name."""
    return {
        obj["roleRef"]["name"]: [subject["name"] for subject in obj["subjects"]]
        for (namespace, kind, _), obj in world.cluster.rbacs.items()
        if (namespace, kind) == (HERE, "RoleBinding")
    }


async def shown(world: FakeWorld) -> dict[str, Any]:
    rows = (await world.status("Environment", "production"))["conditions"]
    return next(row for row in rows if row["type"] == "AccessMatchesSpec")


BOTH = {"lockflight-access-view": ["developers"], "lockflight-access-operate": ["sre"]}


async def test_declared_access_is_granted_and_shown(fake: FakeWorld) -> None:
    assert bindings(fake) == BOTH
    rows = (await fake.status("Environment", "production"))["access"]
    assert [(r["subject"], r["level"], r["via"], r["foreign"]) for r in rows] == [
        ("Group sre", "Operate", "RoleBinding lockflight-access-operate", False),
        ("Group developers", "View", "RoleBinding lockflight-access-view", False),
    ]
    assert (await shown(fake))["status"] == "True"


async def test_access_removed_from_the_spec_is_revoked(fake: FakeWorld) -> None:
    await fake.edit("Environment", "production", access=[DEVELOPERS])
    await fake.settle()
    assert bindings(fake) == {"lockflight-access-view": ["developers"]}
    await fake.edit("Environment", "production", access=None)
    await fake.settle()
    assert bindings(fake) == {}


async def test_access_is_revoked_when_the_environment_is_retired(fake: FakeWorld) -> None:
    await fake.edit("Environment", "production", retired=True)
    await fake.settle()
    assert bindings(fake) == {}


async def test_access_is_revoked_after_the_environment_was_deleted(fake: FakeWorld) -> None:
    await fake.delete("Environment", "production")
    await fake.restart()
    assert bindings(fake) == {}


async def test_changed_or_deleted_role_bindings_are_restored(fake: FakeWorld) -> None:
    del fake.cluster.rbacs[HERE, "RoleBinding", "lockflight-access-operate"]
    fake.cluster.rbacs[HERE, "RoleBinding", "lockflight-access-view"]["subjects"].append(
        {"kind": "User", "name": "mallory"}
    )
    await fake.advance(seconds=61)
    assert bindings(fake) == BOTH


async def test_manual_role_bindings_are_shown_and_kept(fake: FakeWorld) -> None:
    bound(fake, "audit", "edit", "auditors")
    await fake.advance(seconds=61)
    said = await shown(fake)
    assert (said["status"], said["reason"]) == ("False", "UndeclaredAccess")
    assert said["message"] == "Group auditors has Edit in payments-production by RoleBinding audit"
    assert "edit" in bindings(fake)
    assert "UndeclaredAccess" in fake.events.reasons

    del fake.cluster.rbacs[HERE, "RoleBinding", "audit"]
    await fake.advance(seconds=61)
    assert (await shown(fake))["status"] == "True"


async def test_undeclared_access_is_not_dropped_from_a_full_list(fake: FakeWorld, monkeypatch) -> None:
    monkeypatch.setattr("lockflight.workflow.rules.environment.MAX_TARGETS", 2)
    role(fake, "view", VIEW)
    bound(fake, "audit", "view", "visitors")
    await fake.advance(seconds=61)
    assert (await shown(fake))["message"].startswith("Group visitors has View")


async def test_access_cannot_be_hidden_with_a_long_name(fake: FakeWorld) -> None:
    bound(fake, "audit", "edit", f"CN=auditors,{'OU=audit,' * 40}DC=bank")
    await fake.advance(seconds=61)
    assert (await shown(fake))["reason"] == "UndeclaredAccess"


@pytest.mark.parametrize(("rights", "declared"), [("view", "True"), ("edit", "False")])
@pytest.mark.parametrize("name", ["lockflight-auditor", *(f"lockflight-process-{each}" for each in COMPANY_ROLES)])
async def test_the_chart_and_the_process_may_let_people_read_but_not_write(
    fake: FakeWorld, name: str, rights: str, declared: str
) -> None:
    role(fake, "view", VIEW)
    bound(fake, name, rights, "auditors", namespace="")
    await read_cluster_rbac(fake.process.deps)
    await fake.advance(seconds=61)
    assert (await shown(fake))["status"] == declared


async def test_a_namespace_of_another_tier_gets_no_access(fake: FakeWorld) -> None:
    fake.cluster.put_namespace("payments-2-production", stack="payments", environment="production", tier="UAT")
    await fake.settle()
    assert [key for key in fake.cluster.rbacs if key[0] == "payments-2-production"] == []


async def test_only_additional_access_needs_an_approved_rule(fake: FakeWorld) -> None:
    governance = {"approvals": [{"role": "cab", "count": 1}]}
    baseline = {"metadata": {"name": "base", "namespace": ROOT}, "spec": {"tier": "Production"}}
    await fake.write({"kind": "Environment", **baseline, "spec": {**PRODUCTION, "governance": governance}})
    more = {**DEVELOPERS, "subjects": [*DEVELOPERS["subjects"], {"kind": "Group", "name": "everyone"}]}  # type: ignore[misc]
    await fake.edit("Environment", "production", access=[more])
    await fake.settle()
    assert bindings(fake) == {"lockflight-access-view": ["developers"]}


async def test_unchanged_access_causes_no_write(fake: FakeWorld) -> None:
    await fake.advance(seconds=61)
    before = len(fake.cluster.writes)
    await fake.advance(seconds=61)
    assert [w for w in fake.cluster.requests if w[0] in ("bind", "unbind")][2:] == []
    assert len(fake.cluster.writes) == before


async def test_many_namespaces_share_the_reads_of_roles_and_bindings(fake: FakeWorld) -> None:
    deps = fake.process.deps
    for number in range(40):
        name = f"payments-{number}"
        deps.store.put_namespace(TargetNamespace(name, {STACK_LABEL: "payments"}))
    fake.clock.advance(timedelta(minutes=1))
    fake.cluster.requests.clear()
    await asyncio.gather(*(read_target_rbac(deps, f"payments-{number}") for number in range(40)))
    await asyncio.gather(*(read_cluster_rbac(deps) for _ in range(40)))
    assert [kind for _, kind, _, _ in fake.cluster.requests] == ["RoleBinding", "ClusterRoleBinding"]
