"""A rollback that fails, or that only takes back values, also makes a successor wait."""

import pytest

from lockflight.insight.upgrade.findings import InstalledVersion, findings
from tests.workflow.approvals.test_covered_releases import deploy
from tests.workflow.world import PRODUCTION, ROOT, SMOKE, FakeWorld


@pytest.fixture
async def world():
    """1.1.0 runs, and its change still covers the return to 1.0.0."""
    world = FakeWorld()
    await world.environment("production", PRODUCTION | {"exit": SMOKE})
    await deploy(world, await world.release("1.0.0"), "Uninstall")
    await world.advance(hours=1)
    await deploy(world, await world.release("1.1.0"))
    await world.advance(hours=1)
    return world


async def approved(world, name, release, strategy="HelmRollback"):
    await world.change(name, release, strategy)
    await world.settle()
    await world.approve(name, "bob")
    await world.advance(hours=1)


async def successor_is_told(world):
    """Promote 1.2.0, and return why it waits."""
    promotion = await world.promote("payments-1.2.0", "production")
    await world.advance(minutes=10)
    (gate,) = (each for each in (await world.status("Promotion", promotion))["gates"] if each["name"] == "Version")
    assert gate["reason"] == "RollbackUnseen"
    return gate["message"]


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_a_rollback_that_fails_its_verification_stops_the_successor(world, is_deleted):
    await approved(world, "successor", await world.release("1.2.0"))
    world.helm.fail_test("payments-app")
    await world.promote("payments-1.0.0", "production", name="back", action="Rollback")
    await world.advance(minutes=10)
    world.helm.pass_test("payments-app")
    assert await world.phase("back") == "Failed"
    if is_deleted:
        await world.delete("Promotion", "back")

    assert "payments-1.2.0 may bring back payments-1.1.0" in await successor_is_told(world)
    assert await world.running("production") == {"app": "1.0.0"}


async def test_a_rollback_of_values_finds_their_change_and_stops_the_successor(world):
    await world.edit("Environment", "production", values={"fees": "wrong"})
    await approved(world, "values", "payments-1.1.0")
    await world.promote("payments-1.1.0", "production", name="values")
    await world.advance(hours=1)
    await approved(world, "successor", await world.release("1.2.0"))

    await world.promote("payments-1.1.0", "production", name="back", action="Rollback")
    await world.advance(minutes=10)

    status = await world.status("Promotion", "back")
    assert (status["phase"], status["change"]) == ("Succeeded", "values")
    assert "may bring back the change of values for payments-1.1.0" in await successor_is_told(world)
    assert "fees" not in world.helm.deployed(world.target("production"), "payments-app").values


async def test_an_upgrade_lists_an_approved_rollback_whose_plan_may_change(world):
    await approved(world, "back", "payments-1.0.0", "Manual")
    await approved(world, "successor", await world.release("1.2.0"))

    installation = InstalledVersion(root=ROOT, stored=[(each.dump(), each) for each in await world.objects()])

    found = findings(installation, "0.5.0", world.clock.now())
    assert [each.subject for each in found if each.reason == "PlanChanged"] == ["ChangeRequest back"]
