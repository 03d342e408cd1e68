"""The cells that every change has to pass, and the proof that a cell can fail."""

import pytest

from tests.tables.stops.checks import CELLS, COLUMNS, before_the_stop, check_cell, deployed
from tests.tables.stops.stops import STOPS
from tests.tables.stops.ways_around import WAYS_AROUND

SAMPLE = (
    ("release_hold", "yaml", "config_release"),
    ("rejected_sign_off", "yaml", "another_signer"),
    ("failed_evidence", "command", "nothing"),
    ("late_fix", "yaml", "restart"),
    ("condition", "yaml", "new_approval"),
    ("condition", "page", "end"),
    ("deferral", "yaml", "deleted_change"),
    ("rejection", "command", "another_signer"),
    ("withdrawal", "command", "wrong_namespace"),
    ("revoked_delegation", "command", "restart"),
    ("change_hold", "yaml", "second_change"),
    ("change_hold", "command", "next_change"),
    ("cancellation", "yaml", "new_approval"),
    ("abort", "yaml", "nothing"),
    ("environment_hold", "yaml", "waiting_edit"),
    ("baseline_hold", "yaml", "rollback"),
    ("application_hold", "yaml", "typo"),
    ("environment_freeze", "yaml", "typo"),
    ("application_freeze", "page", "typo"),
    ("application_freeze", "command", "end"),
    ("train_hold", "yaml", "config_release_on_next_train"),
    ("drop", "yaml", "typo"),
    ("postponement", "command", "emergency"),
    ("approved_postponement", "yaml", "typo"),
    ("holiday", "yaml", "nothing"),
    ("approved_holiday", "yaml", "end"),
    ("critical_date", "yaml", "nothing"),
)


def test_it_has_every_row_and_every_column():
    assert set(SAMPLE) <= set(CELLS)
    assert {stop for stop, _, _ in SAMPLE} == STOPS.keys()
    assert {column for _, _, column in SAMPLE} == set(COLUMNS)


@pytest.mark.parametrize(("stop", "channel", "column"), SAMPLE)
async def test_cell(stop, channel, column, tmp_path):
    await check_cell(stop, channel, column, tmp_path)


@pytest.mark.parametrize("name", WAYS_AROUND)
async def test_without_a_stop_each_way_around_reaches_production(name, tmp_path):
    company, (way_around, day) = await before_the_stop(tmp_path), WAYS_AROUND[name]
    await way_around(company)
    await company.until(day)
    assert await deployed(company), await company.run("jo", "board")
