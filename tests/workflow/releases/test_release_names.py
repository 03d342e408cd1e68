"""A component's Helm release has another name in one environment."""

from tests.workflow.promotions.test_leaving import TARGET, alarms, promoted
from tests.workflow.world import INTEGRATION, FakeWorld


async def test_each_environment_upgrades_rolls_back_and_removes_its_own_helm_release() -> None:
    world = FakeWorld()
    await world.environment("integration", {**INTEGRATION, "drift": {"mode": "Detect"}})
    for version, names in {"1.0.0": {"uat": "api-uat"}, "1.1.0": {"integration": "api-int"}}.items():
        part = {"name": "app", "chart": world.chart(), "releaseName": "api", "releaseNames": names}
        release = await world.release(version, components=[{**part, "values": {"greeting": version}}])
        assert await promoted(world, release, version) == "Succeeded"
    assert ("uninstall", "api") in world.helm.calls
    world.helm.calls.clear()

    assert await promoted(world, await world.release("1.2.0", components=[part]), "next") == "Succeeded"
    assert await promoted(world, release, "back", action="Rollback") == "Succeeded"
    assert world.helm.deployed(TARGET, "api-int").values == {"greeting": "1.1.0"}
    assert await alarms(world) == []
    assert await promoted(world, release, "gone", action="Remove") == "Succeeded"
    assert {name for _, name in world.helm.calls} == {"api-int"}
