"""The invariants also hold in the fixed histories that ``make test-core`` leaves out."""

import pytest

from tests.simulation.search import play_seed
from tests.simulation.sorts import FURTHER


@pytest.mark.parametrize("seed", FURTHER, ids=str)
def test_the_invariants_hold(seed):
    findings = play_seed(seed).outcome.findings
    assert not findings, "\n".join(map(str, findings))
