"""The record of a start says which approvals counted, in which role, and under which conditions and exceptions."""

from typing import Any

from lockflight.api.auditrecord import AuditAction
from tests.workflow.changes.test_activity import raised
from tests.workflow.promotions.test_waves import approved, regions
from tests.workflow.world import PRODUCTION, FakeWorld


def sealed(world: FakeWorld) -> list[dict[str, Any]]:
    """The authorization of each start."""
    return [record.spec.facts["authorization"] for record in world.records(AuditAction.APPLIED)]


def counted(world: FakeWorld) -> list[list[tuple[str, str]]]:
    """Person and role of the approvals of each start."""
    return [[(each["by"], each["role"]) for each in start["approvals"]] for start in sealed(world)]


async def test_a_person_counts_in_one_required_role(fake: FakeWorld) -> None:
    normal = {"approvals": [{"role": "cab"}, {"role": "security"}]}
    await fake.environment("production", PRODUCTION | {"changeControl": {"normal": normal}})
    await fake.change("chg", await fake.release("1.0.0"))
    await fake.settle()
    for person, role in [("alice", "cab"), ("alice", "security"), ("erin", "ecab"), ("bob", "cab")]:
        await fake.approve("chg", person, role=role)
    await fake.promote("payments-1.0.0", "production")
    await fake.settle()
    assert counted(fake) == [[("alice", "security"), ("bob", "cab")]]


async def test_each_cluster_has_the_approvals_of_its_own_start(fake: FakeWorld) -> None:
    await regions(fake)
    await approved(fake)
    await fake.approve("chg-1.0.0", "bob")
    await fake.approve("chg-1.0.0", "alice", "Withdrawn")
    await fake.advance(hours=2)
    assert counted(fake) == [[("alice", "cab")], [("bob", "cab")]]
    assert [use["approvals"] for use in await fake.uses("chg-1.0.0")] == [[0, 1]]


async def test_a_back_out_rests_on_the_approvals_of_the_deployment(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    await approved(fake)
    await approved(fake, "1.1.0", strategy="HelmRollback")
    await fake.approve("chg-1.1.0", "bob")
    await fake.promote(
        "payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "chg-1.1.0"}
    )
    await fake.settle()
    assert (counted(fake)[-1], sealed(fake)[-1]["backOut"]) == ([("alice", "cab")], True)


async def test_an_activity_keeps_the_approvals_with_which_it_began(fake: FakeWorld) -> None:
    await raised(fake)
    await fake.approve("chg-1", "erin", role="ecab")
    await fake.approve("chg-1", "alice")
    await fake.advance(hours=1)
    await fake.approve("chg-1", "bob")
    await fake.settle()
    (started,) = fake.records(AuditAction.STARTED)
    assert [each["by"] for each in started.spec.facts["authorization"]["approvals"]] == ["alice"]
    assert (await fake.status("ChangeRequest", "chg-1"))["countedApprovals"] == [1]
