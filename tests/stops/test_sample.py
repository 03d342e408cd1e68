"""The cells that every change has to pass, and the proof that a cell can fail."""

import pytest

from tests.stops.checks import before_the_stop, deployed
from tests.stops.ways_around import WAYS_AROUND


@pytest.mark.parametrize("name", WAYS_AROUND)
async def test_without_a_stop_each_way_around_reaches_production(name, tmp_path):
    company, (way_around, day) = await before_the_stop(tmp_path), WAYS_AROUND[name]
    await way_around(company)
    await company.until(day)
    assert await deployed(company), await company.run("jo", "board")
