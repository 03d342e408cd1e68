"""What the pages offer to people on call after a deployment or a rollback has failed halfway."""

import re

import pytest

from tests.fakes.kube_api import KubeApi
from tests.unit.web.conftest import Open
from tests.unit.web.test_forms import api as api
from tests.unit.web.test_forms import show
from tests.workflow.promotions.test_failed_halfway import half_deployed, half_rolled_back
from tests.workflow.promotions.test_left_by_a_failure import APP, SCALED, say
from tests.workflow.targets.test_drift import scaled
from tests.workflow.world import INTEGRATION, FakeWorld


@pytest.mark.parametrize("failure", [half_deployed, half_rolled_back])
async def test_the_failed_release_is_neither_the_fix_nor_the_way_back(
    api: KubeApi, opened: Open, monkeypatch, failure
) -> None:
    world = FakeWorld()
    await failure(world)
    await world.release("1.2.0")
    await world.settle()
    monkeypatch.setattr("tests.unit.web.conftest.NOW", world.clock.now())
    api.objects = KubeApi(*world.cluster.all_raw()).objects
    browser = await opened("jo")

    pipeline = (await show(browser, "/pipelines/payments/payments")).source
    assert set(re.findall(r"\?deploy=([^\"]*)", pipeline)) == {"payments-1.2.0"}
    assert "Roll back to 1.0.0" in (await show(browser, "/rollback/payments/production/payments")).text


async def test_a_rollback_that_has_only_applied_its_objects_is_offered_again(
    api: KubeApi, opened: Open, monkeypatch
) -> None:
    world = FakeWorld()
    await world.environment("integration", INTEGRATION)
    for version, values in (("1.0.0", None), ("1.1.0", SCALED)):
        await world.promote(await world.release(version, values=values), "integration")
        await world.advance(minutes=1)
    world.helm.fail(APP, at="wait")
    world.helm.mutate = lambda obj: scaled(1)(obj) if obj["metadata"]["name"] == APP else obj
    await say(world, "rollback payments --env integration --reason Broken")
    assert (await world.status("Environment", "integration"))["running"] == "payments 1.0.0 (Mixed)"
    monkeypatch.setattr("tests.unit.web.conftest.NOW", world.clock.now())
    api.objects = KubeApi(*world.cluster.all_raw()).objects

    pipeline = await show(await opened("jo"), "/pipelines/payments/payments")
    assert "/rollback/payments/integration/payments" in pipeline.source
