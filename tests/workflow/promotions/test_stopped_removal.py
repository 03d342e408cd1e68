"""A removal that ends at a hook has deleted nothing, so it does not change what runs."""

import pytest

from tests.workflow.world import INTEGRATION, FakeWorld

APP, TARGET = "payments-app", "payments-integration"


async def deploy(fake: FakeWorld, version: str) -> str:
    promotion = await fake.promote(await fake.release(version), "integration")
    await fake.settle()
    return promotion


async def stop_removal(fake: FakeWorld) -> None:
    fake.helm.fail(APP, "pre-delete hooks failed", at="hook")
    await fake.promote("payments-1.1.0", "integration", name="remove", action="Remove")
    await fake.settle()
    assert await fake.phase("remove") == "Failed"


async def test_the_release_stays_verified_and_goes_on_soaking(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    await deploy(fake, "1.1.0")
    before = (await fake.status("Environment", "integration"))["targets"]
    await stop_removal(fake)
    assert (await fake.status("Environment", "integration"))["targets"] == before
    assert "runningSince" in (await fake.status("Release", "payments-1.1.0"))["environments"][0]


@pytest.mark.parametrize("as_released", [False, True])
async def test_the_next_back_out_returns_to_it(fake: FakeWorld, *, as_released: bool) -> None:
    await fake.environment("integration", INTEGRATION)
    await deploy(fake, "1.0.0")
    await deploy(fake, "1.1.0")
    await stop_removal(fake)
    if as_released:
        fake.helm.stop_removal_as_released(TARGET, APP)
    fake.helm.fail(APP, at="hook")
    assert await fake.phase(await deploy(fake, "1.2.0")) == "RolledBack"
    assert await fake.running("integration") == {"app": "1.1.0"}


async def test_a_refused_rollback_does_not_become_what_runs_by_a_removal_of_a_released_version(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    await deploy(fake, "1.0.0")
    await deploy(fake, "1.1.0")
    fake.helm.fail(APP)
    await fake.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    await fake.settle()
    fake.helm.stop_removal_as_released(TARGET, APP)
    fake.helm.fail(APP, at="hook")
    assert await fake.phase(await deploy(fake, "1.2.0")) == "RolledBack"
    assert await fake.running("integration") == {"app": "1.1.0"}
