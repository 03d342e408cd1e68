"""Each channel agrees with what has happened."""

import pytest

from tests.tables.accounts.facts import cells_of
from tests.tables.accounts.histories import HISTORIES, readings_of
from tests.tables.accounts.table import ROWS, WHERE_TO_READ, Channel


@pytest.mark.parametrize("name", HISTORIES)
async def test_every_channel_tells_what_happened(name, tmp_path):
    cells = cells_of(await readings_of(name, tmp_path))
    if wrong := sorted(str(each) for each in cells if each.flaw):
        texts = f"To read the texts, run python -m tests.tables.accounts.count FOLDER --only {name}"
        pytest.fail("\n".join((f"{len(wrong)} of {len(cells)} cells are wrong. {texts}", *wrong)), pytrace=False)


async def test_every_row_happens_in_a_history_and_every_channel_is_read(tmp_path):
    readings = [each for name in HISTORIES for each in await readings_of(name, tmp_path / name)]
    assert {each.channel for each in readings} == set(Channel)
    for channel in (Channel.PAGE, Channel.DIFF, Channel.RECORD):
        rows = {fact.row for each in readings if each.channel is channel for fact in each.facts}
        assert ROWS.keys() - rows == {WHERE_TO_READ}, channel
