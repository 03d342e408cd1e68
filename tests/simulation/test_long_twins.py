"""Drawn histories have the same answers with retention and without."""

import pytest

from tests.simulation.search import play_seed
from tests.simulation.sorts import seeds_in

REUSES_A_NAME = "twins:719378979464"
"""A promotion gets the name of one that was pruned."""


@pytest.mark.parametrize("seed", [*seeds_in("twins:0-3"), *seeds_in(REUSES_A_NAME)], ids=str)
def test_twins_agree(seed):
    outcome = play_seed(seed).outcome
    assert not outcome.findings, "\n".join(map(str, outcome.findings))
    assert (20, "twins: a pruned release") in outcome.reached
