"""Every stop, through every channel, against every way around: ``make test-stops``."""

import pytest

from tests.tables.stops.checks import CELLS, check_cell


@pytest.mark.parametrize(("stop", "channel", "column"), CELLS)
async def test_cell(stop, channel, column, tmp_path):
    await check_cell(stop, channel, column, tmp_path)
