"""Every past with every action, in both ways: ``make test-pasts``."""

import pytest

from tests.pasts.actions import ACTIONS
from tests.pasts.checks import check_cell
from tests.pasts.pasts import PASTS
from tests.pasts.people import WAYS


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("action", ACTIONS)
@pytest.mark.parametrize("past", PASTS)
async def test_cell(past, action, way, tmp_path):
    await check_cell(past, action, way, tmp_path)
