"""A move, a rename, a removal, or a group stops halfway. The records say what runs, and the ways out work."""

from datetime import timedelta

import pytest

from tests.workflow.played_once import played_once
from tests.workflow.promotions.test_failed_halfway import BOTH, half_deployed, two_components
from tests.workflow.promotions.test_left_by_a_failure import APP, ROLLBACK, SCALED, TARGET, bring, first_release, say
from tests.workflow.promotions.test_stops_while_applying import deploy
from tests.workflow.releases.test_requires import ledger
from tests.workflow.targets.test_drift import DETECT, look
from tests.workflow.terminal import run_as
from tests.workflow.world import FakeWorld

NEW = "live-production"


async def remove(world: FakeWorld, what: str, change: str) -> None:
    """Order a removal, and approve its change."""
    await say(world, f"remove {what} --env production --reason Unused --assessment Small --yes")
    await world.approve(change)
    await world.advance(minutes=1)


def versions_in(world: FakeWorld, namespace: str) -> dict[str, str]:
    found = {name: world.helm.deployed(namespace, f"payments-{name}") for name in BOTH}
    return {name: each.revision.version for name, each in found.items() if each}


@played_once
async def mixed_and_half_removed(world: FakeWorld) -> None:
    await half_deployed(world)
    world.helm.fail(APP, at="hook")
    await remove(world, "payments", "payments-1.0.0-production-remove")
    assert versions_in(world, TARGET) == {"app": "1.1.0"}


@played_once
async def half_renamed(world: FakeWorld) -> None:
    await two_components(world)
    await world.edit("Environment", "production", target={"namespace": TARGET})
    await remove(world, "payments --keep-running", "payments-1.0.0-production-remove")
    parts = [{"name": each, "chart": world.chart(), "releaseName": f"payments-{each}"} for each in BOTH]
    world.helm.fail("payments-web", at="hook")
    await bring(world, await world.release("1.1.0", name="shop-1.1.0", application="shop", components=parts), "Manual")
    assert versions_in(world, TARGET) == {"app": "1.1.0", "web": "1.0.0"}


@played_once
async def failed_in_the_new_place(world: FakeWorld) -> None:
    await first_release(world)
    await world.create_target_namespace("production", "Production", "live")
    await world.edit("Environment", "production", target={"namespace": NEW})
    world.helm.fail(APP, at="wait")
    await deploy(world, "1.1.0", ("app",), "Manual")
    assert (await world.status("Environment", "production"))["running"] == "payments-1.0.0"


@pytest.mark.parametrize("is_deleted", [False, True], ids=["kept", "deleted"])
async def test_a_removal_that_stops_in_a_mixed_target_names_what_is_left_and_can_be_repeated(
    fake: FakeWorld, is_deleted: bool
) -> None:
    await mixed_and_half_removed(fake)
    if is_deleted:
        await fake.delete("Promotion", "payments-1.0.0-production-remove")
        await fake.settle()
    assert (await fake.status("Environment", "production"))["running"] == "payments 1.1.0 (Mixed)"
    assert "1.1.0 (partly removed)" in await say(fake, "board")
    record = await say(fake, "audit show payments-1.0.0-production-remove")
    assert ("risk: High" in record, "was not the one" in record, "none yet" in record) == (True, False, False)
    await remove(fake, "payments", "payments-1.1.0-production-remove")
    assert versions_in(fake, TARGET) == {}


async def test_a_rollback_that_fails_after_that_removal_names_what_it_has_restored(fake: FakeWorld) -> None:
    await mixed_and_half_removed(fake)
    fake.helm.fail("payments-web", at="hook")
    await say(fake, ROLLBACK)
    assert versions_in(fake, TARGET) == {"app": "1.0.0"}
    assert "1.0.0 (partly removed)" in await say(fake, "board")


async def test_a_component_whose_last_hook_fails_counts_as_removed(fake: FakeWorld) -> None:
    await half_deployed(fake)
    fake.helm.fail("payments-web", "post-delete hooks failed", at="wait")
    await remove(fake, "payments", "payments-1.0.0-production-remove")
    told = await fake.succeeded_message("payments-1.0.0-production-remove")
    assert "removed: payments-web; left: payments-app" in told
    await remove(fake, "payments", "payments-1.1.0-production-remove")
    assert versions_in(fake, TARGET) == {}


async def test_a_move_is_not_undone_by_uninstalling_once_the_old_copy_is_partly_removed(fake: FakeWorld) -> None:
    await two_components(fake)
    await fake.create_target_namespace("production", "Production", "live")
    await fake.edit("Environment", "production", target={"namespace": NEW})
    await deploy(fake, "1.1.0", BOTH, "Uninstall")
    fake.helm.fail(APP, at="hook")
    await remove(fake, f"payments --left-in {TARGET}", "payments-1.0.0-production-remove")
    assert versions_in(fake, TARGET) == {"app": "1.0.0"}

    under = {"action": "Remove", "changeRequestRef": {"name": "chg-1.1.0"}}
    await fake.promote("payments-1.1.0", "production", name="uninstall", **under)
    await fake.advance(minutes=1)
    assert versions_in(fake, NEW) == dict.fromkeys(BOTH, "1.1.0")
    await say(fake, f"{ROLLBACK} --assessment Small")
    await fake.approve("payments-1.0.0-production-back")
    await fake.advance(minutes=1)
    assert versions_in(fake, NEW) == dict.fromkeys(BOTH, "1.0.0")


async def test_a_removal_during_a_failed_move_leaves_the_new_place_listed_and_removable(fake: FakeWorld) -> None:
    await failed_in_the_new_place(fake)
    await remove(fake, "payments", "payments-1.0.0-production-remove")
    assert (await fake.status("Environment", "production"))["running"] == "payments 1.1.0 (Mixed)"
    await remove(fake, "payments", "payments-1.1.0-production-remove")
    assert not fake.helm.history(TARGET, APP)
    assert not fake.helm.history(NEW, APP)
    assert not (await fake.status("Environment", "production")).get("running")


@pytest.mark.parametrize("has_failed", [False, True], ids=["moved", "failed"])
async def test_a_removal_says_what_stays_in_the_other_place_of_a_move(fake: FakeWorld, has_failed: bool) -> None:
    if has_failed:
        await failed_in_the_new_place(fake)
        removed, stays, flag = "1.0.0", f"payments-1.1.0 stays in {NEW}", ""
    else:
        await first_release(fake)
        await fake.create_target_namespace("production", "Production", "live")
        await fake.edit("Environment", "production", target={"namespace": NEW})
        await deploy(fake, "1.1.0", ("app",), "Uninstall")
        removed, stays, flag = "1.1.0", f"payments-1.0.0 stays in {TARGET}", f" --left-in {TARGET}"
    said = await say(fake, "remove payments --env production --reason Unused --assessment Small --yes")
    command = f"remove payments --env production --reason WHY --assessment RISK --security-impact IMPACT{flag}"
    for text in (said, await say(fake, f"diff payments-{removed}-production-remove")):
        assert (stays in text, command in text) == (True, True)


async def test_a_failed_move_that_is_called_off_leaves_a_copy_that_can_be_removed(fake: FakeWorld) -> None:
    await failed_in_the_new_place(fake)
    await fake.edit("Environment", "production", target={"namespace": TARGET})
    await fake.settle()
    await remove(fake, f"payments --left-in {NEW}", "payments-1.1.0-production-remove")
    assert not fake.helm.history(NEW, APP)
    assert (await fake.status("Environment", "production"))["running"] == "payments-1.0.0"


async def test_what_a_failed_rename_has_taken_over_can_be_removed(fake: FakeWorld) -> None:
    await half_renamed(fake)
    refusal = await run_as(fake, "jo", ROLLBACK.replace("payments", "shop").split(), fake.stack)
    assert "remove shop --env production" in " ".join(refusal.output.split())
    await remove(fake, "shop", "shop-1.1.0-production-remove")
    assert versions_in(fake, TARGET) == {}
    assert not any("keptRunning" in each for each in (await fake.status("Environment", "production"))["removedTargets"])


async def test_a_failed_rename_can_be_handed_back_to_the_old_name(fake: FakeWorld) -> None:
    await half_renamed(fake)
    await remove(fake, "shop --keep-running", "shop-1.1.0-production-remove")
    await deploy(fake, "1.2.0", BOTH, "Manual")
    assert versions_in(fake, TARGET) == dict.fromkeys(BOTH, "1.2.0")
    assert (await fake.status("Environment", "production"))["running"] == "payments-1.2.0"


async def test_the_change_of_a_failed_rename_covers_no_uninstall(fake: FakeWorld) -> None:
    await half_renamed(fake)
    under = {"action": "Remove", "changeRequestRef": {"name": "chg-shop-1.1.0"}}
    await fake.promote("shop-1.1.0", "production", name="uninstall", **under)
    await fake.advance(minutes=1)
    assert versions_in(fake, TARGET) == {"app": "1.1.0", "web": "1.0.0"}


async def test_a_rollback_says_that_an_added_component_could_not_be_uninstalled(fake: FakeWorld) -> None:
    await first_release(fake)
    await deploy(fake, "1.1.0", BOTH, "HelmRollback")
    fake.helm.fail("payments-web", at="hook")
    await say(fake, ROLLBACK)
    assert versions_in(fake, TARGET) == {"app": "1.0.0", "web": "1.1.0"}
    assert "could not uninstall payments-web" in await fake.succeeded_message("payments-1.0.0-production-rollback")


@pytest.mark.parametrize("is_uninstalled", [False, True], ids=["rolled back", "uninstalled"])
async def test_a_companion_that_was_taken_back_by_hand_stops_its_group(fake: FakeWorld, is_uninstalled: bool) -> None:
    await first_release(fake)
    await fake.edit("Environment", "production", **DETECT)
    await bring(fake, await ledger(fake, "1.0.0"))
    await bring(fake, await ledger(fake, "1.1.0", values=SCALED), "HelmRollback")
    if is_uninstalled:
        await fake.helm.uninstall("ledger-production", "ledger-app", timedelta(minutes=1))
    else:
        await fake.helm.rollback("ledger-production", "ledger-app", 1, timedelta(minutes=1))
    await look(fake)
    waits = await bring(fake, await fake.release("1.1.0"), "HelmRollback", together=["ledger-1.1.0"])
    assert await fake.gate(waits, "Requires") == "CompanionFailed"
    assert await fake.running("production") == {"app": "1.0.0"}

    await fake.change("again", "ledger-1.1.0", "Manual")
    await fake.promote("ledger-1.1.0", "production", name="again", changeRequestRef={"name": "again"})
    await fake.settle()
    await fake.approve("again")
    await fake.advance(minutes=1)
    assert (await fake.phase("again"), await fake.phase(waits)) == ("Succeeded", "Succeeded")
