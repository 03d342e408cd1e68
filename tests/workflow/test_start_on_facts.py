"""Nothing starts on a snapshot that was made for a forecast."""

from dataclasses import fields, replace

import pytest

from lockflight.policy.snapshot import Snapshot
from lockflight.policy.terms.rights import ASSUMED_RIGHTS
from lockflight.workflow.gather import gatherer
from tests.unit.policy.builders import world
from tests.workflow.world import INTEGRATION

FLAGS = [each.name for each in fields(Snapshot) if each.name.startswith(("assumes_", "trusts_"))]


@pytest.mark.parametrize(("name", "value"), [*((flag, True) for flag in FLAGS), ("rights", ASSUMED_RIGHTS)])
async def test_a_promotion_does_not_start_on_an_assumption(fake, monkeypatch, name, value):
    gather_fresh = gatherer.gather_fresh

    async def assuming(*arguments):
        read = await gather_fresh(*arguments)
        return replace(read, snapshot=replace(read.snapshot, **{name: value}))

    monkeypatch.setattr(gatherer, "gather_fresh", assuming)
    await fake.environment("integration", INTEGRATION)
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    with pytest.raises(ValueError, match=f"only in a forecast: {name}"):
        await fake.settle()
    assert "execution" not in await fake.status("Promotion", promotion)
    assert not fake.helm.calls


def test_an_assumption_about_a_further_cluster_counts():
    assert "assumes_route" in world(other_clusters=(world(assumes_route=True),)).assumptions
