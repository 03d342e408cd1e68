"""A cause outside the release does not get the advice for a bad build."""

import pytest

from tests.workflow.terminal import run_as
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld

LATE = {"oci": "oci://registry.example/late", "version": "1.0.0"}


async def why(fake: FakeWorld, name: str) -> str:
    return (await run_as(fake, "jo", ["why", name], fake.stack)).output


async def test_a_missing_secret_has_to_be_created(fake: FakeWorld) -> None:
    await fake.environment("integration", {**INTEGRATION, "valuesFrom": [{"kind": "Secret", "name": "db"}]})
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.advance(minutes=1)
    said = await why(fake, promotion)
    assert "kubectl -n payments create secret generic db --from-file=values.yaml=FILE" in said
    assert "release create" not in said


@pytest.mark.parametrize("is_promoted", [False, True])
async def test_a_chart_that_is_not_there_yet_has_to_be_pushed(fake: FakeWorld, *, is_promoted: bool) -> None:
    await fake.environment("integration", INTEGRATION)
    await fake.environment("production", PRODUCTION)
    release = await fake.release("1.0.0", components=[{"name": "app", "chart": LATE}])
    asked = {"Release": release, "ChangeRequest": await fake.change("chg-1", release)}
    if is_promoted:
        asked["Promotion"] = await fake.promote(release, "integration")
    await fake.advance(minutes=1)
    for kind, name in asked.items():
        steps = (await fake.status(kind, name))["nextSteps"]
        assert steps[0]["what"].startswith(f"push the chart of {release}"), steps
        assert "End" not in {each["action"] for each in steps}
        assert "cannot go on" not in await why(fake, name)


async def test_a_release_that_pins_another_digest_ends_with_its_change(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    await fake.environment("production", PRODUCTION)
    chart = {**fake.chart(), "digest": f"sha256:{'0' * 64}"}
    release = await fake.release("1.0.0", components=[{"name": "app", "chart": chart}])
    await fake.change("chg-1", release)
    await fake.advance(minutes=1)
    first = (await fake.status("Release", release))["nextSteps"][0]
    assert (first["action"], first["object"]["name"]) == ("End", release)
    assert "change cancel chg-1" in first["why"]
