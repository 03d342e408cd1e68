"""The gate AccessLadder with permissions that change."""

from collections.abc import Mapping, Sequence
from datetime import timedelta
from typing import Any

import pytest

from lockflight.workflow.targets.access.ladder import read_access_holders
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld

CLUSTER, HERE = "", "payments-production"
VIEW = {"apiGroups": [""], "resources": ["pods"], "verbs": ["list"]}
EDIT = {"apiGroups": ["apps"], "resources": ["deployments"], "verbs": ["patch"]}


def role(world: FakeWorld, name: str, *rules: dict[str, Any]) -> None:
    world.cluster.rbacs[CLUSTER, "ClusterRole", name] = {
        "kind": "ClusterRole",
        "metadata": {"name": name},
        "rules": list(rules),
    }


def bound(world: FakeWorld, name: str, to: str, group: str = "developers", namespace: str = HERE) -> None:
    """As by hand."""
    kind = "RoleBinding" if namespace else "ClusterRoleBinding"
    world.cluster.rbacs[namespace, kind, name] = {
        "kind": kind,
        "metadata": {"name": name, "namespace": namespace},
        "roleRef": {"kind": "ClusterRole", "name": to},
        "subjects": [{"kind": "Group", "name": group}],
    }


@pytest.fixture
async def fake() -> FakeWorld:
    world = FakeWorld()
    role(world, "view", VIEW)
    role(world, "edit", EDIT)
    await world.environment("integration", INTEGRATION)
    await world.environment("production", PRODUCTION)
    return world


async def waiting(fake: FakeWorld) -> str:
    """A promotion to production that waits for its approval alone."""
    release = await fake.release("1.0.0")
    await fake.change("chg-1", release)
    promotion = await fake.promote(release, "production")
    await fake.settle()
    return promotion


@pytest.mark.parametrize("namespace", [HERE, CLUSTER])
async def test_a_new_role_binding_is_noticed_right_before_helm(fake: FakeWorld, namespace: str) -> None:
    # Production takes only what passed the tiers that the stack has.
    await fake.edit("Environment", "integration", retired=True)
    promotion = await waiting(fake)
    assert await fake.gate(promotion, "AccessLadder") == "Passed"

    bound(fake, "audit", "edit", namespace=namespace)
    await fake.approve("chg-1")
    await fake.settle()
    assert await fake.gate(promotion, "AccessLadder") == "AccessAboveCeiling"
    assert await fake.running("production") == {}

    del fake.cluster.rbacs[namespace, "RoleBinding" if namespace else "ClusterRoleBinding", "audit"]
    await fake.advance(seconds=31)
    assert await fake.phase(promotion) == "Succeeded"


async def test_more_access_than_upstream_closes_the_gate(fake: FakeWorld) -> None:
    await fake.edit("Environment", "production", promotesFrom=["integration"])
    bound(fake, "viewers", "view")
    promotion = await waiting(fake)
    assert await fake.gate(promotion, "AccessLadder") == "AccessAboveUpstream"
    bound(fake, "viewers", "view", namespace="payments-integration")
    await fake.advance(seconds=31)
    assert await fake.gate(promotion, "AccessLadder") == "Passed"


async def test_operations_with_permission_to_create_releases_close_the_gate(fake: FakeWorld) -> None:
    subjects = [{"kind": "Group", "name": "sre"}]
    await fake.edit(
        "Environment", "production", access=[{"level": "Operate", "purpose": "Operations", "subjects": subjects}]
    )
    bound(fake, "operations", "edit", "sre")
    fake.cluster.releasers.add("sre")
    promotion = await waiting(fake)
    assert await fake.gate(promotion, "AccessLadder") == "OperationsMayRelease"
    fake.cluster.releasers.clear()
    await fake.advance(seconds=31)
    assert await fake.gate(promotion, "AccessLadder") == "Passed"


async def test_concurrent_reads_keep_each_others_cache(fake: FakeWorld) -> None:
    """The second one forgets what has become too old while the first one still waits for an answer."""
    deps = fake.process.deps
    for name in ("old", "new"):
        fake.cluster.put_namespace(name, stack=fake.stack, environment=name, tier="UAT")
    await read_access_holders(deps, {"": "old"}, fresh=False)
    fake.clock.advance(timedelta(seconds=29))
    read = fake.cluster.rbac

    async def slow(namespace: str | None) -> Sequence[Mapping[str, Any]]:
        found = await read(namespace)
        deps.rbac.invalidate_holders("old")
        return found

    fake.cluster.rbac = slow  # type: ignore[method-assign]
    assert set(await read_access_holders(deps, {"a": "old", "b": "new"}, fresh=False)) == {"a", "b"}


async def test_an_account_that_a_chart_binds_without_a_namespace_is_the_releases_own(fake: FakeWorld) -> None:
    bound(fake, "of-the-chart", "edit")
    fake.cluster.rbacs[HERE, "RoleBinding", "of-the-chart"]["subjects"] = [{"kind": "ServiceAccount", "name": "app"}]
    assert await fake.gate(await waiting(fake), "AccessLadder") == "Passed"


@pytest.mark.parametrize(
    ("allowed", "by_wildcard", "reason"),
    [(True, True, "Passed"), (True, False, "OperationsMayRelease"), (False, True, "OperationsMayRelease")],
)
async def test_only_an_allowed_wildcard_of_an_add_on_does_not_count_as_a_right_to_release(
    fake: FakeWorld, *, allowed: bool, by_wildcard: bool, reason: str
) -> None:
    account = {"kind": "ServiceAccount", "name": "controller", "namespace": "payments-integration"}
    await fake.edit(
        "Environment", "production", access=[{"level": "View", "purpose": "Operations", "subjects": [account]}]
    )
    await fake.edit("Environment", "integration", target={"wildcardRoles": [f"{'Cluster' * allowed}Role/controller"]})
    user = "system:serviceaccount:payments-integration:controller"
    fake.cluster.releasers.add(user)
    if by_wildcard:
        fake.cluster.wildcards.add(user)
    assert await fake.gate(await waiting(fake), "AccessLadder") == reason


@pytest.mark.parametrize(("by_wildcard", "reason"), [(True, "Passed"), (False, "OperationsMayRelease")])
async def test_administrators_may_create_releases_only_by_a_wildcard(
    fake: FakeWorld, *, by_wildcard: bool, reason: str
) -> None:
    account = {"kind": "ServiceAccount", "name": "admin", "namespace": "tools"}
    access = [{"level": "View", "purpose": "Administration", "subjects": [account]}]
    await fake.edit("Environment", "production", access=access)
    user = "system:serviceaccount:tools:admin"
    fake.cluster.releasers.add(user)
    if by_wildcard:
        fake.cluster.wildcards.add(user)
    assert await fake.gate(await waiting(fake), "AccessLadder") == reason
