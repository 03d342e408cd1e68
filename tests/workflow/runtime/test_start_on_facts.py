"""Nothing starts on an input that was made for a forecast, or that lacks a read."""

from dataclasses import replace

import pytest

from lockflight.policy.approvals.rights import ASSUMED_RIGHTS
from lockflight.policy.promotions.gate_input import Assumption
from lockflight.policy.promotions.observed import NOT_READ, Observed
from lockflight.workflow.gates import gatherer
from tests.unit.policy.builders import altered, world
from tests.workflow.world import INTEGRATION

ASSUMED = {
    **{each.name.lower(): {"assumed": each} for each in Assumption},
    **{name: {name: NOT_READ} for name in sorted(Observed().unread)},
    "rights": {"rights": ASSUMED_RIGHTS},
}


@pytest.mark.parametrize("name", ASSUMED)
async def test_a_promotion_does_not_start_on_an_assumption(fake, monkeypatch, name):
    gather_fresh = gatherer.gather_fresh

    async def assuming(*arguments):
        read = await gather_fresh(*arguments)
        return replace(read, gate_input=altered(read.gate_input, **ASSUMED[name]))

    monkeypatch.setattr(gatherer, "gather_fresh", assuming)
    await fake.environment("integration", INTEGRATION)
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    with pytest.raises(ValueError, match=f"only in a forecast: {name}"):
        await fake.settle()
    assert "execution" not in await fake.status("Promotion", promotion)
    assert not fake.helm.calls


def test_an_assumption_about_a_further_cluster_counts():
    assert "route" in world(other_clusters=(world(assumed=Assumption.ROUTE),)).assumptions
