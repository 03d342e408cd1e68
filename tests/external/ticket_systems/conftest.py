import pytest

from tests.external.ticket_systems.rig import Rig
from tests.ticket_stand_ins import PRODUCTS, stand_in
from tests.workflow.world import FakeWorld


@pytest.fixture(params=PRODUCTS)
async def rig(request):
    fake = FakeWorld()
    async with stand_in(request.param, fake.clock.now) as server:
        made = Rig(fake, server)
        await made.install()
        yield made
        await made.worker.close()
