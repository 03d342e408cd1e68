"""Every past with every action, in both ways: ``make test-pasts``."""

import pytest

from tests.tables.pasts.actions import ACTIONS
from tests.tables.pasts.checks import check_cell
from tests.tables.pasts.pasts import PASTS
from tests.tables.pasts.people import WAYS


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("action", ACTIONS)
# A group for each past lets all workers share the table.
@pytest.mark.parametrize("past", [pytest.param(past, marks=pytest.mark.xdist_group(past)) for past in PASTS])
async def test_cell(past, action, way, tmp_path):
    await check_cell(past, action, way, tmp_path)
