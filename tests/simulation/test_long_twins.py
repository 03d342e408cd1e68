"""Drawn histories have the same answers with retention and without."""

import pytest

from tests.simulation.search import play_seed
from tests.simulation.sorts import seeds_in

REUSES_A_NAME = "twins:719378979464"
"""A promotion gets the name of one that was pruned."""


@pytest.mark.parametrize("seed", [*seeds_in("twins:0-2"), *seeds_in(REUSES_A_NAME)], ids=str)
def test_twins_agree(seed):
    outcome = play_seed(seed).outcome
    assert not outcome.findings, "\n".join(map(str, outcome.findings))
    assert (20, "twins: a pruned release") in outcome.reached


def test_twins_list_foreign_revisions_in_the_same_order_after_their_records_have_left():
    findings = play_seed(*seeds_in("twins:3")).outcome.findings
    assert not findings, "\n".join(map(str, findings))
