"""An emergency can be ratified if the same board approves and ratifies."""

import pytest

from tests.workflow.audit.test_sealed_start import counted
from tests.workflow.promotions.test_metrics import MeasuredWorld
from tests.workflow.world import PRODUCTION

ONE_BOARD = {"changeControl": PRODUCTION["changeControl"] | {"emergency": {"approvals": [{"role": "cab"}]}}}


async def test_another_member_of_the_board_ratifies_and_releases_go_on():
    world = MeasuredWorld()
    await world.environment("production", PRODUCTION | ONE_BOARD)
    await world.deploy("1.0.0", "production", raise_change=world.emergency)
    await world.minutes(1)
    for member in ("bob", "carol", "dave"):
        await world.approve("chg-1.0.0", member)
        await world.minutes(1)
    await world.review("chg-1.0.0", "erin")
    await world.advance(days=4)

    promotion = await world.deploy("1.1.0", "production")

    assert await world.phase(promotion) == "Succeeded", (await world.status("ChangeRequest", "chg-1.0.0"))["waitsFor"]


async def test_a_second_attempt_does_not_turn_a_ratification_into_an_approval():
    world = MeasuredWorld()
    emergency = {"approvals": [{"role": "cab"}], "ratify": {"approvals": [{"role": "cab", "count": 2}]}}
    await world.environment(
        "production", PRODUCTION | {"changeControl": PRODUCTION["changeControl"] | {"emergency": emergency}}
    )
    await world.deploy("1.0.0", "production")
    world.helm.fail("payments-app")
    await world.deploy("1.0.1", "production", raise_change=world.emergency)
    await world.approve("chg-1.0.1", "bob")
    await world.promote("payments-1.0.1", "production", name="again")
    await world.minutes(1)
    await world.approve("chg-1.0.1", "carol")
    await world.minutes(1)

    debts = {
        debt["gate"]: debt.get("settledBy") for debt in (await world.status("ChangeRequest", "chg-1.0.1"))["debts"]
    }
    assert (await world.phase("again"), debts["Ratification"]) == ("Succeeded", "ratified by bob, carol")
    assert counted(world)[-1] == [("alice", "cab")]


async def test_an_emergency_can_be_ratified_after_its_rules_were_removed():
    world = MeasuredWorld()
    await world.environment("production", PRODUCTION | ONE_BOARD)
    await world.deploy("1.0.0", "production", raise_change=world.emergency)
    await world.environment("production", PRODUCTION)
    await world.minutes(1)
    await world.approve("chg-1.0.0", "bob")
    await world.review("chg-1.0.0")
    await world.minutes(1)
    assert (await world.status("ChangeRequest", "chg-1.0.0"))["phase"] == "Closed"


@pytest.mark.parametrize("afterwards", ["canceled", "release deleted", "rules edited"])
async def test_an_emergency_that_failed_can_be_ratified(afterwards):
    world = MeasuredWorld()
    await world.environment("production", PRODUCTION | ONE_BOARD)
    await world.deploy("1.0.0", "production")
    world.helm.fail("payments-app")
    await world.deploy("1.0.1", "production", raise_change=world.emergency)
    await world.minutes(1)
    if afterwards == "canceled":
        await world.edit("ChangeRequest", "chg-1.0.1", cancel={"reason": "it did not help"})
    elif afterwards == "release deleted":
        await world.delete("Release", "payments-1.0.1")
    else:
        await world.environment("production", PRODUCTION | ONE_BOARD | {"values": {"app": {"replicas": 3}}})
    await world.minutes(1)
    assert (await world.status("ChangeRequest", "chg-1.0.1"))["missingApprovals"] == [{"role": "cab", "count": 1}]
    await world.approve("chg-1.0.1", "bob")
    await world.minutes(1)
    debts = (await world.status("ChangeRequest", "chg-1.0.1"))["debts"]
    assert debts[0].get("settledBy") == "ratified by bob"
