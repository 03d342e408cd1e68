"""An application was partly removed, changed by hand, or is unknown after a restore. Nobody takes it for whole."""

from datetime import timedelta
from typing import Any

import pytest

from tests.workflow.played_once import played_once
from tests.workflow.promotions.test_left_by_a_failure import say
from tests.workflow.promotions.test_removing import TWO, removal
from tests.workflow.releases.test_requires import NEEDS, brought, ledger, stack
from tests.workflow.targets.test_drift import DETECT, drift, look
from tests.workflow.world import FakeWorld

LEDGER, MINUTE = "ledger-integration", timedelta(minutes=1)


@played_once
async def two_components(world: FakeWorld) -> None:
    await stack(world, autoPromote=False, **DETECT)
    for version in ("1.1.0", "1.2.0"):
        await brought(world, await ledger(world, version, values=TWO))
        await world.advance(minutes=1)


async def abort_removal(world: FakeWorld) -> None:
    uninstall = world.helm.uninstall

    async def and_then(namespace: str, name: str, timeout: Any, **options: Any) -> Any:
        world.edit_before_watch("Promotion", "remove", abort=True)
        await world.watch()
        return await uninstall(namespace, name, timeout, **options)

    world.helm.uninstall = and_then  # type: ignore[method-assign]
    assert await world.phase(await removal(world, "ledger-1.2.0")) == "Aborted"
    del world.helm.uninstall
    await look(world)


async def fail_removal(world: FakeWorld) -> None:
    world.helm.fail("ledger-api", "a finalizer holds it")
    assert await world.phase(await removal(world, "ledger-1.2.0")) == "Failed"
    await look(world)


async def uninstall_a_component(world: FakeWorld) -> None:
    await world.helm.uninstall(LEDGER, "ledger-web", MINUTE)
    await look(world)


@pytest.mark.parametrize("damage", [abort_removal, uninstall_a_component])
async def test_half_an_application_meets_no_requirement(fake: FakeWorld, damage) -> None:
    await two_components(fake)
    await damage(fake)
    waits = await brought(fake, await fake.release("1.0.0", requires=NEEDS))
    assert await fake.gate(waits, "Requires") == "RequirementNotVerified"
    await say(fake, "promote ledger-1.2.0 --env integration")
    assert await fake.phase(waits) == "Succeeded"


@pytest.mark.parametrize("stop", [abort_removal, fail_removal])
@pytest.mark.parametrize(("command", "runs"), [("rollback ledger --yes", "1.1.0"), ("promote ledger-1.2.1", "1.2.1")])
async def test_what_a_removal_has_uninstalled_is_no_drift(fake: FakeWorld, stop, command: str, runs: str) -> None:
    await two_components(fake)
    await stop(fake)
    await ledger(fake, "1.2.1", values=TWO)
    await say(fake, f"{command} --env integration")
    assert (await fake.status("Environment", "integration"))["running"] == f"ledger-{runs}"
    assert fake.helm.deployed(LEDGER, "ledger-web").revision.version == runs


async def test_a_required_release_that_was_put_back_by_hand_can_be_verified_again(fake: FakeWorld) -> None:
    await two_components(fake)
    assert "nothing to deploy" in await say(fake, "promote ledger-1.2.0 --env integration")
    for revision in (1, 2):
        await fake.helm.rollback(LEDGER, "ledger-web", revision, MINUTE)
    await look(fake)
    assert await drift(fake) == []
    waits = await brought(fake, await fake.release("1.0.0", requires=NEEDS))
    assert await fake.gate(waits, "Requires") == "RequirementNotVerified"
    await say(fake, "promote ledger-1.2.0 --env integration")
    assert await fake.phase(waits) == "Succeeded"
    assert "nothing to deploy" in await say(fake, "promote ledger-1.2.0 --env integration")


async def test_a_back_out_does_not_make_half_an_application_whole(fake: FakeWorld) -> None:
    await two_components(fake)
    await abort_removal(fake)
    fake.helm.fail("ledger-web", "it does not start")
    assert await fake.phase(await brought(fake, await ledger(fake, "1.2.1", values=TWO))) == "RolledBack"
    assert fake.helm.deployed(LEDGER, "ledger-web") is None
    (row,) = (await fake.status("Environment", "integration"))["targets"]
    assert (row["release"], row["state"], row.get("verifiedAt")) == ("ledger-1.2.0", "PartlyRemoved", None)
    await fake.advance(minutes=1)
    await say(fake, "promote ledger-1.2.0 --env integration")
    (row,) = (await fake.status("Environment", "integration"))["targets"]
    assert row["state"] == "Succeeded"


async def test_it_stays_partly_removed_when_the_removal_is_deleted(fake: FakeWorld) -> None:
    await two_components(fake)
    await abort_removal(fake)
    assert not (await fake.status("Promotion", "remove")).get("inUse")
    await fake.delete("Promotion", "remove")
    await fake.edit("Environment", "integration", drift={"mode": "Correct"})
    for _ in range(3):
        await look(fake)
    assert fake.helm.deployed(LEDGER, "ledger-web") is None
    (row,) = (await fake.status("Environment", "integration"))["targets"]
    assert (row["state"], row.get("verifiedAt")) == ("PartlyRemoved", None)
    await say(fake, "promote ledger-1.2.0 --env integration")
    (row,) = (await fake.status("Environment", "integration"))["targets"]
    assert row["state"] == "Succeeded"
