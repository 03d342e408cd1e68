"""Tier SystemTest is passed only with a check that ran. An emergency owes it."""

import pytest

from tests.workflow.promotions.test_verifying import JOB
from tests.workflow.releases.test_known_failures import first_step, says
from tests.workflow.terminal import run_as
from tests.workflow.world import INTEGRATION, PRODUCTION, SMOKE, UAT, FakeWorld

RELEASE, TESTED = "payments-1.0.0", "payments-1.0.0-system-test"
QA = {"signOffs": [{"role": "qa"}]}
CONTROL = PRODUCTION["changeControl"] | {"emergency": {"approvals": [{"role": "cab"}], "bypass": []}}


@pytest.fixture
async def world(fake: FakeWorld) -> FakeWorld:
    """The only check of system-test is helmTest, and the chart has no test."""
    fake.helm.without_tests.add("payments-app")
    await fake.environment("system-test", {"tier": "SystemTest", "promotesFrom": [], "exit": SMOKE | QA})
    await fake.environment("uat", UAT | {"promotesFrom": ["system-test"]})
    await fake.environment("production", PRODUCTION | {"promotesFrom": ["uat"], "changeControl": CONTROL})
    return fake


async def deployed(world):
    await world.release("1.0.0")
    await world.settle()


async def passed(world):
    return (await world.status("Release", RELEASE)).get("passed", "")


async def add_a_job(world):
    await world.edit("Environment", "system-test", exit={"verification": [*SMOKE["verification"], JOB], **QA})
    await world.settle()


async def test_a_sign_off_does_not_pass_system_test_without_a_check_but_the_steps_do(world):
    await deployed(world)
    offer = "a Helm test, or add a Job or an external check"
    assert offer in (await first_step(world, RELEASE))["why"]
    assert "no check ran there" in await says(world, "quinn", f"sign-off {TESTED} --role qa")
    uat = await world.promote(RELEASE, "uat")
    await world.restart()
    await world.settle()
    assert (await passed(world), await world.gate(uat, "Order")) == ("", "UpstreamNotPassed")
    assert offer in await says(world, "jo", f"why {uat}")
    plan = await run_as(world, "jo", ["plan", RELEASE, "--env", "production"], world.stack)
    assert (offer in plan.output, "earliest start" in plan.output) == (True, False), plan.output
    assert (await first_step(world, RELEASE))["command"] == "kubectl -n payments edit lfenv system-test"

    await add_a_job(world)
    await says(world, "jo", (await first_step(world, RELEASE))["command"])
    assert (await passed(world), await world.phase(uat)) == ("system-test", "AwaitingSignOff")


async def test_the_step_before_the_sign_off_is_to_promote_again_once_there_is_another_check(world):
    await deployed(world)
    await add_a_job(world)
    await says(world, "jo", (await first_step(world, RELEASE))["command"])
    await says(world, "quinn", (await first_step(world, RELEASE))["command"])
    assert await passed(world) == "system-test"


async def through_uat_as_emergency(world):
    await deployed(world)
    await world.emergency("urgent", RELEASE)
    await world.settle()
    await world.approve("urgent")
    await world.settle()
    await says(world, "quinn", (await first_step(world, RELEASE))["command"])
    await says(world, "jo", (await first_step(world, RELEASE))["command"])
    await says(world, "bea", (await first_step(world, RELEASE))["command"])
    assert await passed(world) == "uat"


async def test_an_emergency_goes_on_whatever_it_may_skip_and_owes_the_check(world):
    await through_uat_as_emergency(world)
    await says(world, "jo", (await first_step(world, RELEASE))["command"])
    await world.advance(minutes=1)
    assert await world.running("production") == {"app": "1.0.0"}

    async def owed():
        debts = (await world.status("ChangeRequest", "urgent"))["debts"]
        return [(each["gate"], each["upstream"]) for each in debts if "upstream" in each and "settledBy" not in each]

    assert await owed() == [("Order", "system-test")]
    assert "skipped: passing system-test with a check that ran" in await says(world, "jo", "diff urgent")
    await add_a_job(world)
    steps = (await world.status("ChangeRequest", "urgent"))["nextSteps"]
    await says(world, "jo", next(each["command"] for each in steps if each["action"] == "Promote"))
    await world.advance(minutes=1)
    assert await owed() == []


async def test_a_canceled_emergency_is_no_way_around_the_check(world):
    await through_uat_as_emergency(world)
    await world.edit("ChangeRequest", "urgent", cancel={"reason": "it can wait"})
    await world.change("planned", RELEASE)
    production = await world.promote(RELEASE, "production")
    await world.settle()
    await world.approve("planned")
    await world.advance(minutes=1)
    assert await world.gate(production, "Order") == "UpstreamNotPassed"


async def test_a_release_that_passed_under_an_earlier_version_stays_passed(world):
    await deployed(world)
    await world.sign_off(TESTED, "quinn", "qa")
    await world.settle()
    status = await world.status("Release", RELEASE)
    (proof,) = status["environments"]
    earlier = {name: value for name, value in proof.items() if name not in ("needsCheck", "unchecked")}
    await world.write_status("Release", RELEASE, {**status, "environments": [earlier]})
    await world.restart()
    await world.settle()
    assert await passed(world) == "system-test"


@pytest.mark.parametrize(("checks", "is_verified"), [({}, False), ({"exit": SMOKE}, True)])
async def test_nothing_is_called_verified_unless_a_check_ran(fake: FakeWorld, checks, is_verified):
    await fake.environment("integration", INTEGRATION | checks)
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    assert ("verified" in await fake.succeeded_message(promotion)) is is_verified
    for report in (f"release {RELEASE}", "environment integration"):
        assert ("no test passed" not in await says(fake, "jo", f"report {report}")) is is_verified
