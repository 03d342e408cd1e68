"""With the default roles, the board can ratify an emergency in its ticket. The connector and the stand-ins are real."""

import pytest

from tests.external.ticket_systems.rig import Rig
from tests.ticket_stand_ins import PRODUCTS, stand_in
from tests.workflow.world import FakeWorld


@pytest.mark.parametrize("product", PRODUCTS)
async def test_an_approval_after_the_deployment_is_a_ratification_and_nothing_else(product):
    fake = FakeWorld()
    async with stand_in(product, fake.clock.now) as server:
        rig = Rig(fake, server)
        await rig.install()
        number = await rig.submitted(emergency=True)
        await fake.approve("chg-1", "erin", role="ecab")
        await rig.deployed()
        await rig.run(30)
        rig.people.approve(number, "alice")
        await rig.run(60)
        await rig.worker.close()

    relayed = [each["role"] for each in rig.change["approvals"] if "ticket" in each]
    is_ratified = any(debt["gate"] == "Ratification" and "settledBy" in debt for debt in rig.change["debts"])
    assert (relayed, is_ratified) == (["cab"], True), rig.change["waitsFor"]
