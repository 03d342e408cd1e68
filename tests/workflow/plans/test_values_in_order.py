"""New values reach the environments of one change in their order."""

import shlex

from tests.workflow.terminal import run_as
from tests.workflow.world import PRODUCTION

RELEASE = "payments-1.0.0"
REGIONS = ("east", "middle", "west")


async def approved_values(world, changed, named, *, emergency=False):
    """1.0.0 runs in three regions, one after the other. The change "pool" is approved for new values."""
    for before, name in zip((None, *REGIONS), REGIONS, strict=False):
        control = PRODUCTION["changeControl"] | {"emergency": {"approvals": [{"role": "cab"}]}}
        await world.environment(name, {**PRODUCTION, "changeControl": control, "promotesFrom": [before] * bool(before)})
    await world.change("first", await world.release("1.0.0"), environments=list(REGIONS))
    for name in REGIONS:
        await world.promote(RELEASE, name)
    await world.settle()
    await world.approve("first")
    await world.advance(minutes=1)
    assert await world.running("west") == {"app": "1.0.0"}
    for name in changed:
        await world.edit("Environment", name, values={"replicaCount": 50})
    await (world.emergency if emergency else world.change)("pool", RELEASE, "HelmRollback", environments=list(named))
    await world.advance(minutes=1)
    await world.approve("pool")
    await world.advance(minutes=1)


async def promote(world, region):
    await world.promote(RELEASE, region, name=f"pool-{region}", changeRequestRef={"name": "pool"})
    await world.advance(minutes=1)


def having_them(world):
    deployed = {name: world.helm.deployed(f"payments-{name}", "payments-app") for name in REGIONS}
    return [name for name, each in deployed.items() if each.values.get("replicaCount") == 50]


async def take_first_step(world, promotion):
    command = (await world.status("Promotion", promotion))["nextSteps"][0]["command"]
    result = await run_as(world, "jo", shlex.split(command.replace("WHY", "INC-1"))[3:], world.stack)
    assert result.exit_code == 0, result.output
    await world.advance(minutes=1)


async def test_the_last_region_waits_for_the_first_and_its_step_frees_it(fake):
    await approved_values(fake, ["east", "west"], ["east", "west"])
    await promote(fake, "west")
    assert (await fake.gate("pool-west", "Order"), having_them(fake)) == ("ValuesNotUpstream", [])
    await take_first_step(fake, "pool-west")
    assert having_them(fake) == ["east", "west"]


async def test_values_that_fail_in_the_first_region_stay_out_of_the_next(fake):
    await approved_values(fake, ["east", "middle"], ["east", "middle"])
    await promote(fake, "middle")
    fake.helm.fail("payments-app")
    await promote(fake, "east")
    assert await fake.phase("pool-east") == "RolledBack"
    assert (await fake.gate("pool-middle", "Order"), having_them(fake)) == ("ValuesNotUpstream", [])


async def test_values_that_were_rolled_back_stay_out_of_the_next_region(fake):
    await approved_values(fake, ["east", "middle"], ["east", "middle"])
    await promote(fake, "east")
    result = await run_as(
        fake, "jo", ["rollback", "payments", "--env", "east", "--reason", "INC-1", "--yes"], fake.stack
    )
    assert result.exit_code == 0, result.output
    await fake.advance(minutes=1)
    await promote(fake, "middle")
    assert (await fake.gate("pool-middle", "Order"), having_them(fake)) == ("ValuesNotUpstream", [])
    await take_first_step(fake, "pool-middle")
    assert (await fake.status("ChangeRequest", "pool"))["phase"] in ("Canceled", "Review")


async def test_a_region_to_which_the_change_brings_nothing_is_not_waited_for(fake):
    await approved_values(fake, ["middle"], ["east", "middle"])
    await promote(fake, "middle")
    assert having_them(fake) == ["middle"]


async def test_a_change_for_one_region_waits_for_no_other(fake):
    await approved_values(fake, ["east", "middle"], ["middle"])
    await promote(fake, "middle")
    assert having_them(fake) == ["middle"]


async def test_an_emergency_takes_any_order(fake):
    await approved_values(fake, ["east", "middle"], ["east", "middle"], emergency=True)
    await promote(fake, "middle")
    assert having_them(fake) == ["middle"]
