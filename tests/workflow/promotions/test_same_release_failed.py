"""The release that runs is deployed again, with other values or by another deployer, and that or its rollback fails."""

import pytest

from tests.workflow.played_once import played_once
from tests.workflow.promotions.test_left_by_a_failure import APP, ROLLBACK, TARGET, bring, first_release, say
from tests.workflow.promotions.test_stops_while_applying import WHY, deploy
from tests.workflow.targets.test_deployers import ARGO_CD, ToolWorld
from tests.workflow.world import FakeWorld

RELEASE = "payments-1.1.0"
EMERGENCY = "emergency rollback --env production --incident INC-1 --name inc"


@played_once
async def second_release(world: FakeWorld) -> None:
    await first_release(world)
    await deploy(world, "1.1.0", ("app",), "HelmRollback")


async def again(world: FakeWorld, strategy: str, **environment) -> str:
    await world.edit("Environment", "production", **environment)
    await world.change("chg-again", RELEASE, strategy)
    await world.promote(RELEASE, "production", name="again")
    await world.settle()
    await world.approve("chg-again")
    await world.advance(minutes=1)
    return await world.phase("again")


async def new_values(world: FakeWorld) -> None:
    await second_release(world)
    assert await again(world, "HelmRollback", values={"logLevel": "debug"}) == "Succeeded"


async def failed_values(world: FakeWorld) -> None:
    await second_release(world)
    world.helm.fail(APP, at="wait")
    assert await again(world, "Manual", values={"logLevel": "debug"}) == "Failed"


def live(world: FakeWorld) -> tuple[str, str | None]:
    deployed = world.helm.deployed(TARGET, APP)
    assert deployed is world.helm.history(TARGET, APP)[-1]
    return deployed.revision.version, deployed.values.get("logLevel")


@pytest.mark.parametrize("change", [new_values, failed_values])
async def test_a_failed_rollback_of_values_can_be_ordered_again(fake: FakeWorld, change) -> None:
    await change(fake)
    fake.helm.fail(APP, at="hook")
    await say(fake, ROLLBACK)
    assert await fake.phase(f"{RELEASE}-production-rollback") == "Failed"
    await fake.advance(minutes=1)
    assert f"to the earlier values of {RELEASE}?" in await say(fake, ROLLBACK)
    assert live(fake) == ("1.1.0", None)


@pytest.mark.parametrize("change", [new_values, failed_values])
async def test_going_back_beyond_new_values_raises_a_change(fake: FakeWorld, change) -> None:
    await change(fake)
    said = await say(fake, f"{ROLLBACK} --to payments-1.0.0 --assessment Tested")
    assert "waiting for change payments-1.0.0-production-back" in said
    await fake.approve("payments-1.0.0-production-back")
    await fake.advance(minutes=1)
    assert live(fake) == ("1.0.0", None)


@pytest.mark.parametrize("change", [new_values, failed_values])
async def test_a_hold_on_the_release_lets_its_values_return(fake: FakeWorld, change) -> None:
    await change(fake)
    await fake.edit("Release", RELEASE, hold=WHY)
    await say(fake, ROLLBACK)
    assert live(fake) == ("1.1.0", None)


async def test_undoing_a_release_that_failed_in_a_hook_is_no_change_of_values(fake: FakeWorld) -> None:
    await second_release(fake)
    fake.helm.fail(APP, at="hook")
    assert await fake.phase(await bring(fake, await fake.release("1.2.0"), "Manual")) == "Failed"
    await fake.change("chg-next", await fake.release("1.3.0"), "HelmRollback")
    await fake.advance(minutes=1)
    await fake.approve("chg-next")
    await fake.advance(minutes=1)
    said = await say(fake, ROLLBACK)
    (recorded,) = (await fake.status("Environment", "production"))["fixes"][0]["takenBack"]
    assert (recorded["release"], recorded.get("onlyValues")) == ("payments-1.2.0", None)
    assert "chg-next anew, so that payments-1.2.0 does not come back unseen" in said
    assert "change of values" not in said


async def test_an_emergency_after_failed_values_keeps_the_release(fake: FakeWorld) -> None:
    await failed_values(fake)
    await say(fake, EMERGENCY)
    await fake.approve("inc", "erin", role="ecab")
    await fake.advance(minutes=1)
    assert live(fake) == ("1.1.0", None)


async def test_an_emergency_leaves_a_release_that_has_failed_again_as_it_was(fake: FakeWorld) -> None:
    await second_release(fake)
    fake.helm.upgrade_by_hand(TARGET, APP)
    fake.helm.fail(APP, at="wait")
    assert await again(fake, "Manual") == "Failed"
    await say(fake, EMERGENCY)
    assert (await fake.raw("ChangeRequest", "inc"))["spec"]["releaseRef"]["name"] == "payments-1.0.0"


async def test_the_change_of_a_switch_covers_the_return_to_helm() -> None:
    world = ToolWorld()
    await second_release(world)
    assert await again(world, "HelmRollback", deployer=ARGO_CD) == "Succeeded"
    assert f"back to the earlier deployer of {RELEASE}?" in await say(world, ROLLBACK)
    assert "already rolled back in production to its earlier deployer" in await say(world, ROLLBACK)
    assert (live(world), world.tools.pinned_in(TARGET)) == (("1.1.0", None), False)


async def test_the_change_of_a_failed_switch_covers_the_return_to_helm() -> None:
    world = ToolWorld()
    await second_release(world)
    world.tools._sync = lambda _, application: (
        application
        | {
            "operation": None,
            "status": {
                "operationState": {"operation": application["operation"], "phase": "Failed", "message": "denied"}
            },
        }
    )
    assert await again(world, "Manual", deployer=ARGO_CD) == "Failed"
    assert f"back to {RELEASE}?" in await say(world, ROLLBACK)
    assert (live(world), world.tools.pinned_in(TARGET)) == (("1.1.0", None), False)
