"""The condition Promotable: what later environments will refuse."""

from typing import Any

import pytest

from tests.workflow.world import INTEGRATION, SMOKE, UAT, FakeWorld

SYSTEM_TEST = {"tier": "SystemTest", "autoPromote": False, "exit": SMOKE}
PRODUCTION = {"tier": "Production", "changeControl": {"normal": {"approvals": [{"role": "cab", "count": 1}]}}}


@pytest.fixture
async def fake() -> FakeWorld:
    world = FakeWorld()
    await world.environment("integration", INTEGRATION)
    await world.environment("system-test", SYSTEM_TEST)
    await world.environment("uat", {**UAT, "promotesFrom": ["system-test"]})
    await world.environment("production", PRODUCTION)
    return world


async def obstacles(fake: FakeWorld, release: str) -> dict[str, tuple[tuple[str, ...], str]]:
    """By gate: who refuses, and why."""
    rows = (await fake.status("Release", release)).get("obstacles", [])
    return {row["gate"]: (tuple(row["environments"]), row["message"]) for row in rows}


async def condition(fake: FakeWorld, release: str) -> dict[str, Any]:
    rows = (await fake.status("Release", release))["conditions"]
    return next(row for row in rows if row["type"] == "Promotable")


async def test_problems_of_source_and_images_are_reported_before_deployment(fake: FakeWorld) -> None:
    release = await fake.release(
        "1.0.0", values={"app": {"image": "registry.example/app:1"}}, source={"branch": "main"}
    )
    await fake.settle()
    found = await obstacles(fake, release)
    assert found["Source"] == (
        ("system-test",),
        "spec.source.tag is missing instead of v1.0.0, and only tagged builds may enter; tag the commit, and release a "
        "new version of payments: lockflight -n payments release create --application payments --version VERSION "
        "--chart CHART --from-git",
    )
    assert found["Artifacts"][0] == ("uat", "production")
    assert "registry.example/app:1 of component app" in found["Artifacts"][1]
    said = await condition(fake, release)
    assert (said["status"], said["reason"]) == ("False", "ObstaclesFound")
    assert "ObstaclesFound" in fake.events.reasons


@pytest.mark.parametrize(("gate", "phase"), [("Source", "Rejected"), ("Evidence", "Waiting")])
async def test_an_obstacle_says_whether_the_promotion_will_wait(fake: FakeWorld, gate: str, phase: str) -> None:
    if gate == "Source":
        await fake.edit("Environment", "integration", entry={"branches": ["release"]})
    else:
        fake.cluster.wildcards.add("jo")
    release = await fake.release("1.0.0")
    await fake.settle()
    first = (await fake.status("Release", release))["obstacles"][0]
    assert (first["gate"], first.get("waits", False)) == (gate, phase == "Waiting")
    promotion = await fake.promote(release, "integration")
    await fake.settle()
    assert (await fake.status("Promotion", promotion))["phase"] == phase


async def test_evidence_that_does_not_count_is_reported(fake: FakeWorld) -> None:
    fake.cluster.wildcards.add("jo")
    release = await fake.release("1.0.0")
    await fake.settle()
    rows = (await fake.status("Release", release))["obstacles"]
    assert {(row["gate"], row["message"].partition(":")[0]) for row in rows} == {
        ("Evidence", f"evidence {kind} does not count")
        for kind in ("static-analysis", "unit-tests", "integration-tests")
    }
    assert rows[0]["environments"] == ["integration", "system-test"]


async def test_missing_approvals_are_no_obstacles(fake: FakeWorld) -> None:
    release = await fake.release("1.0.0")
    await fake.settle()
    assert await obstacles(fake, release) == {}
    assert (await condition(fake, release))["status"] == "True"


async def test_obstacles_are_computed_again_only_after_changes(fake: FakeWorld) -> None:
    release = await fake.release("1.0.0", source={"branch": "feature", "tag": "v1.0.0"})
    await fake.settle()
    writes = len(fake.cluster.writes)
    await fake.restart()
    assert len(fake.cluster.writes) == writes

    await fake.edit("Environment", "production", entry={"branches": ["main"]})
    await fake.settle()
    assert (await obstacles(fake, release))["Source"][0] == ("production",)


async def test_a_chart_that_renders_nowhere_is_unusable_until_it_does(fake: FakeWorld) -> None:
    fake.helm.render_error = "ingress.host is required"
    release = await fake.release("1.0.0")
    await fake.settle()
    said = await condition(fake, release)
    assert said["reason"] == "ChartUnusable"
    assert said["message"].startswith("integration, production: ")
    assert "ingress.host is required" in said["message"]

    fake.helm.render_error = None
    await fake.restart()
    assert (await condition(fake, release))["reason"] == "NoObstacles"


async def test_the_problems_of_all_components_are_reported_at_once(fake: FakeWorld) -> None:
    large = {"file": "x" * 300_000}
    release = await fake.release("1.0.0", values={"api": large, "worker": large})
    await fake.settle()
    ready = next(found for found in (await fake.status("Release", release))["conditions"] if found["type"] == "Ready")
    assert ready["reason"] == "ValuesTooLarge"
    assert "spec.components[api].values" in ready["message"]
    assert "spec.components[worker].values" in ready["message"]
