"""A busy operator reconciles promotions first. No gate opens because the status of another object is outdated."""

from datetime import timedelta

import pytest

from lockflight.api import reasons
from lockflight.workflow.runtime.keys import Key, key_of
from tests.workflow.promotions.test_waves import approved, regions, versions
from tests.workflow.terminal import run_as
from tests.workflow.world import INTEGRATION, PRODUCTION, UAT, FakeWorld


async def reconcile_only(world: FakeWorld, promotion: str) -> None:
    """Reconcile one promotion, while everything else stays in the queue."""
    await world.watch()
    await world.process.process_key(Key("Promotion", world.stack, promotion))


async def test_an_approval_is_used_up_before_the_change_shows_it(fake: FakeWorld) -> None:
    first = await fake.approved()
    await reconcile_only(fake, first)
    assert await fake.phase(first) == "Succeeded"
    assert [use.get("finished", False) for use in await fake.uses("chg-1")] == [False]
    again = await fake.promote("payments-1.0.0", "production", name="again", changeRequestRef={"name": "chg-1"})
    await reconcile_only(fake, again)
    assert await fake.gate(again, "ChangeControl") == reasons.APPROVAL_USED
    assert await fake.history("production") == [("1.0.0", "deployed")]


async def test_a_change_is_protected_from_deletion_as_soon_as_it_is_used(fake: FakeWorld) -> None:
    promotion = await fake.approved()
    assert not (await fake.status("ChangeRequest", "chg-1")).get("inUse")
    await reconcile_only(fake, promotion)
    assert (await fake.status("ChangeRequest", "chg-1"))["inUse"]


async def test_soak_time_ends_before_the_release_shows_that_it_was_replaced(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    await fake.environment("uat", {**UAT, "promotesFrom": ["integration"], "soak": "1h"})
    release, newer = await fake.release("1.0.0"), await fake.release("1.1.0")
    await fake.promote(release, "integration")
    soaking = await fake.promote(release, "uat")
    await fake.settle()
    await fake.advance(minutes=59)
    assert await fake.gate(soaking, "Soak") == reasons.SOAKING
    await reconcile_only(fake, await fake.promote(newer, "integration"))
    assert await fake.running("integration") == {"app": "1.1.0"}
    fake.clock.advance(timedelta(minutes=2))
    await reconcile_only(fake, soaking)
    assert await fake.gate(soaking, "Soak") == reasons.NOT_RUNNING_UPSTREAM
    assert await fake.history("uat") == []


async def test_a_rejected_sign_off_counts_before_the_release_shows_it(fake: FakeWorld) -> None:
    await fake.environment("integration", {**INTEGRATION, "exit": {"signOffs": [{"role": "business"}]}})
    await fake.environment("uat", {**UAT, "promotesFrom": ["integration"]})
    release = await fake.release("1.0.0")
    accepted = await fake.promote(release, "integration")
    await fake.settle()
    await fake.sign_off(accepted, "carol")
    await fake.advance(minutes=1)
    repeated = await fake.promote(release, "integration", name="again")
    await reconcile_only(fake, repeated)
    await fake.sign_off(repeated, "carol", decision="Rejected")
    await reconcile_only(fake, repeated)
    assert await fake.phase(repeated) == "Rejected"
    promotion = await fake.promote(release, "uat")
    await reconcile_only(fake, promotion)
    assert await fake.gate(promotion, "Order") == reasons.REJECTION_STANDS
    assert await fake.history("uat") == []


async def test_a_rejection_voids_the_approval_before_the_change_shows_it(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    release = await fake.release("1.0.0")
    for name in ("chg-1", "other"):
        await fake.change(name, release)
    await fake.settle()
    await fake.approve("chg-1")
    await fake.settle()
    await fake.approve("other", "bob", "Rejected")
    promotion = await fake.promote(release, "production", changeRequestRef={"name": "chg-1"})
    await reconcile_only(fake, promotion)
    assert await fake.gate(promotion, "ChangeControl") == reasons.PLAN_CHANGED


async def test_a_hotfix_does_not_replace_a_release_that_the_environment_does_not_show_yet(fake: FakeWorld) -> None:
    await regions(fake, target={"clusters": ["eu", "us"]})
    await approved(fake, "1.0.0")
    newer = await fake.release("1.1.0")
    hotfix = await fake.release("1.2.0", type="Hotfix", basedOn={"name": "payments-1.0.0"})
    await fake.change("chg-newer", newer, "HelmRollback")
    await fake.change("chg-hotfix", hotfix, "HelmRollback", hotfix={"defect": "PAY-12"})
    await fake.settle()
    await fake.approve("chg-newer")
    await fake.approve("chg-hotfix")
    await fake.settle()
    first = await fake.promote(newer, "production")
    for _ in range(4):
        await reconcile_only(fake, first)
    assert await fake.phase(first) == "Succeeded"
    assert (await fake.status("Environment", "production"))["running"] == "payments-1.0.0"
    fake.clock.advance(timedelta(seconds=1))
    second = await fake.promote(hotfix, "production")
    await reconcile_only(fake, second)
    assert versions(fake) == {"eu": "1.1.0", "us": "1.1.0"}
    assert await fake.gate(second, "Version") == reasons.BASE_NOT_RUNNING


ACTIONS = [
    pytest.param((), "1.0.0", "Deploy", id="installation"),
    pytest.param(("1.0.0",), "1.1.0", "Deploy", id="upgrade"),
    pytest.param(("1.0.0", "1.1.0"), "1.0.0", "Rollback", id="rollback"),
    pytest.param(("1.0.0",), "1.0.0", "Remove", id="removal"),
]


async def just_ended(world: FakeWorld, earlier: tuple[str, ...], version: str, action: str) -> None:
    """The promotion "last" has succeeded, and nothing else has been reconciled since it was created."""
    await world.environment("integration", INTEGRATION)
    for each in earlier:
        await world.promote(await world.release(each), "integration")
        await world.settle()
        await world.advance(minutes=10)
    if version not in earlier:
        await world.release(version)
    await world.settle()
    before = await world.status("Environment", "integration")
    await reconcile_only(world, await world.promote(f"payments-{version}", "integration", name="last", action=action))
    assert (await world.phase("last"), await world.status("Environment", "integration")) == ("Succeeded", before)


@pytest.mark.parametrize(("earlier", "version", "action"), ACTIONS)
async def test_the_board_shows_what_runs_before_the_environment_does(fake, earlier, version, action) -> None:
    await just_ended(fake, earlier, version, action)
    board = await run_as(fake, "jo", ["board"], fake.stack)
    cell = {"Deploy": version, "Rollback": "1.0.0 (1.1.0 rolled back)", "Remove": "- (1.0.0 removed)"}[action]
    assert board.stdout.splitlines()[1].split(maxsplit=1) == ["payments", cell]


@pytest.mark.parametrize(("earlier", "version", "action"), ACTIONS)
async def test_the_board_shows_a_result_that_is_listed_between_its_reads(fake, earlier, version, action) -> None:
    await just_ended(fake, earlier, version, action)
    outdated = await fake.status("Environment", "integration")
    await fake.settle()
    expected = await run_as(fake, "jo", ["board"], fake.stack)
    await fake.write_status("Environment", "integration", {"targets": outdated.get("targets", [])})
    assert not (await fake.status("Promotion", "last"))["inUse"]
    assert (await run_as(fake, "jo", ["board"], fake.stack)).stdout == expected.stdout


async def shown_to_run(world: FakeWorld) -> tuple[list[str], list[str]]:
    """The versions, according to the environment and according to the releases."""
    targets = (await world.status("Environment", "integration")).get("targets", ())
    releases = (each for each in world.cluster.everything() if each.kind == "Release")
    running = [each.spec.version for each in releases if any(row.running_since for row in each.status.environments)]
    return [each["version"] for each in targets], running


@pytest.mark.parametrize("first", ["Environment", "Release"])
@pytest.mark.parametrize(("earlier", "version", "action"), ACTIONS)
async def test_a_promotion_that_is_deleted_as_early_as_possible_leaves_what_runs(fake, earlier, version, action, first):
    await just_ended(fake, earlier, version, action)
    followers = [key_of(each) for each in fake.cluster.everything() if each.kind in ("Environment", "Release")]
    followers.sort(key=lambda key: key.kind != first)
    while (await fake.status("Promotion", "last"))["inUse"]:
        await fake.process.process_key(followers.pop(0))
        await reconcile_only(fake, "last")

    await fake.delete("Promotion", "last")
    await fake.advance(minutes=1)

    runs = [] if action == "Remove" else [version]
    assert await shown_to_run(fake) == (runs, runs)


@pytest.mark.parametrize("restarts", [False, True])
async def test_a_promotion_can_be_deleted_once_its_result_is_shown(fake: FakeWorld, restarts: bool) -> None:
    await just_ended(fake, ("1.0.0",), "1.1.0", "Deploy")
    await reconcile_only(fake, "last")
    assert (await fake.status("Promotion", "last"))["inUse"]
    await (fake.restart() if restarts else fake.settle())
    assert not (await fake.status("Promotion", "last"))["inUse"]


async def test_a_promotion_is_in_use_again_until_its_release_has_the_sign_off(fake: FakeWorld) -> None:
    await fake.environment("integration", {**INTEGRATION, "exit": {"signOffs": [{"role": "qa"}]}})
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    assert not (await fake.status("Promotion", promotion))["inUse"]
    await fake.sign_off(promotion, "quinn", "qa")
    await reconcile_only(fake, promotion)
    assert (await fake.phase(promotion), (await fake.status("Promotion", promotion))["inUse"]) == ("Succeeded", True)
    await fake.settle()
    assert not (await fake.status("Promotion", promotion))["inUse"]
