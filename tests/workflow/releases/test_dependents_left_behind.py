"""What an application requires after its target has moved, or after it was handed over."""

import pytest

from lockflight.workflow.runtime.keys import Key
from tests.workflow.changes.test_emergency import RULE
from tests.workflow.played_once import played_once
from tests.workflow.promotions.test_leaving import hand_over, promoted, targets
from tests.workflow.promotions.test_left_by_a_failure import bring, first_release
from tests.workflow.releases.test_neighbors_in_rare_states import say
from tests.workflow.releases.test_requires import NEEDS, ledger, stack
from tests.workflow.world import PRODUCTION, FakeWorld

ROLL_BACK = "rollback ledger --env integration --yes"
REMOVE_COPY = "remove payments --env integration --left-in payments-integration"


@played_once
async def required(world: FakeWorld) -> None:
    await stack(world, autoPromote=False)
    for version in ("1.1.0", "1.2.0"):
        await promoted(world, await ledger(world, version), version)
    await promoted(world, await world.release("1.0.0", requires=NEEDS), "needy")


@played_once
async def moved(world: FakeWorld) -> None:
    """Only the copy in the old namespace requires the ledger."""
    await required(world)
    await world.create_target_namespace("integration", "Integration", "live")
    await world.edit("Environment", "integration", target={"namespaces": {"payments": "live-integration"}})
    assert await promoted(world, await world.release("1.1.0"), "move") == "Succeeded"


async def test_an_upgrade_waits_until_the_copy_is_removed(fake: FakeWorld) -> None:
    await moved(fake)
    assert await promoted(fake, await ledger(fake, "1.3.0"), "fits") == "Succeeded"
    await promoted(fake, await ledger(fake, "2.0.0"), "breaks")
    assert await fake.gate("breaks", "Requires") == "BreaksDependent"
    assert REMOVE_COPY in await say(fake, "why breaks")
    await say(fake, REMOVE_COPY)
    assert await fake.phase("breaks") == "Succeeded"


async def test_an_emergency_is_told_to_remove_the_copy_in_an_emergency(fake: FakeWorld) -> None:
    await moved(fake)
    await fake.edit("Environment", "integration", changeControl=PRODUCTION["changeControl"] | {"emergency": RULE})
    await say(fake, f"emergency deploy {await ledger(fake, '2.0.0')} --env integration --incident INC-1 --name fix")
    await fake.approve("fix", "erin", role="ecab")
    await fake.advance(minutes=1)
    removal = "emergency remove payments --env integration --incident INC-1 --left-in payments-integration"
    assert removal in await say(fake, "why ledger-2.0.0-integration")
    await say(fake, f"{removal} --name copy")
    await fake.approve("copy", "erin", role="ecab")
    await fake.advance(minutes=1)
    assert await fake.phase("ledger-2.0.0-integration") == "Succeeded"
    status = await fake.status("Environment", "integration")
    assert (status.get("leftBehind"), len(status["targets"])) == (None, 2)


async def test_a_removal_waits_until_the_namespace_of_the_copy_has_left_the_stack(fake: FakeWorld) -> None:
    await moved(fake)
    await promoted(fake, "ledger-1.2.0", "remove", action="Remove")
    assert await fake.gate("remove", "Requires") == "RequiredByDependent"
    assert REMOVE_COPY in await say(fake, "why remove")
    fake.cluster.put_namespace("payments-integration", stack="other")
    await fake.advance(minutes=10)
    assert await fake.phase("remove") == "Succeeded"


async def test_a_rollback_warns_of_the_copy_which_then_stops_no_fix(fake: FakeWorld) -> None:
    await moved(fake)
    said = await say(fake, ROLL_BACK)
    assert "a copy of payments-1.0.0 still runs in payments-integration and requires ledger" in said
    assert REMOVE_COPY in said
    assert await promoted(fake, await ledger(fake, "2.0.0"), "fix") == "Succeeded"


async def test_what_was_handed_over_requires_nothing(fake: FakeWorld) -> None:
    await required(fake)
    await hand_over(fake)
    assert await promoted(fake, await ledger(fake, "2.0.0"), "upgrade") == "Succeeded"
    assert await promoted(fake, "ledger-2.0.0", "remove", action="Remove") == "Succeeded"


async def test_what_was_handed_over_meets_no_requirement_until_it_is_back(fake: FakeWorld) -> None:
    await stack(fake, autoPromote=False)
    await promoted(fake, await ledger(fake, "1.2.0"), "first")
    await hand_over(fake, "ledger-1.2.0")
    await promoted(fake, await fake.release("1.0.0", requires=NEEDS), "needy")
    assert await fake.gate("needy", "Requires") == "RequirementMissing"
    await promoted(fake, await ledger(fake, "1.3.0"), "back")
    assert await fake.phase("needy") == "Succeeded"


async def books(world: FakeWorld, version: str) -> str:
    """A release of the ledger under its new name."""
    part = {"name": "app", "chart": world.chart(), "values": {"greeting": version}, "releaseName": "ledger-app"}
    return await world.release(version, name=f"books-{version}", application="books", components=[part])


@pytest.mark.parametrize("is_renamed", [False, True], ids=["during the rename", "after it"])
async def test_a_requirement_on_the_old_name_counts_for_the_new_one(fake: FakeWorld, is_renamed: bool) -> None:
    await required(fake)
    await fake.edit("Environment", "integration", target={"namespaces": {"books": "ledger-integration"}})
    await promoted(fake, await fake.release("1.1.0"), "free")
    await hand_over(fake, "ledger-1.2.0")
    await say(fake, "rollback payments --env integration --yes")
    if is_renamed:
        assert await promoted(fake, await books(fake, "1.3.0"), "fits") == "Succeeded"
    await promoted(fake, await books(fake, "2.0.0"), "breaks")
    assert await fake.gate("breaks", "Requires") == "BreaksDependent"
    assert "requires ledger >=1.2 <2, which excludes 2.0.0" in await fake.succeeded_message("breaks")
    assert "promote payments-1.1.0 --env integration" in await say(fake, "why breaks")
    assert await promoted(fake, "payments-1.1.0", "again") == "Succeeded"
    await fake.advance(minutes=1)
    assert await fake.phase("breaks") == "Succeeded"


async def test_a_rollback_under_way_counts_with_its_requirement_on_the_old_name(fake: FakeWorld) -> None:
    await required(fake)
    await fake.edit("Environment", "integration", target={"namespaces": {"books": "ledger-integration"}})
    await promoted(fake, await fake.release("1.1.0"), "free")
    await hand_over(fake, "ledger-1.2.0")
    breaks = await books(fake, "2.0.0")
    await fake.settle()
    await fake.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    await fake.until_hanging()
    await fake.promote(breaks, "integration", name="breaks")
    await fake.watch()
    await fake.process.process_key(Key("Promotion", fake.stack, "breaks"))
    fake.may_continue.set()
    await fake.task
    await fake.advance(minutes=1)
    assert (await fake.phase("back"), await fake.phase("breaks")) == ("Succeeded", "Waiting")


@played_once
async def old_name_is_required_in_production(fake: FakeWorld) -> None:
    await first_release(fake)
    await fake.edit("Environment", "production", target={"namespaces": {"books": "ledger-production"}})
    await bring(fake, await ledger(fake, "1.2.0"))
    await bring(fake, await fake.release("1.1.0", requires=NEEDS), "Manual")
    await bring(fake, await fake.release("1.2.0"), "HelmRollback")
    await say(fake, "remove ledger --env production --keep-running --reason Renamed --assessment Idle")
    await fake.approve("ledger-1.2.0-production-remove")
    await fake.advance(minutes=1)
    await say(fake, "rollback payments --env production --yes --reason Slow")
    assert await targets(fake, "production") == [("payments-1.1.0", "payments-production")]


async def test_an_emergency_lets_go_first_what_ends_a_requirement_on_the_old_name(fake: FakeWorld) -> None:
    await old_name_is_required_in_production(fake)
    await bring(fake, await books(fake, "1.3.0"), "Manual")
    await say(fake, f"emergency deploy {await books(fake, '2.0.0')} --env production --incident INC-1 --name fix")
    await fake.approve("fix", "erin", role="ecab")
    await fake.advance(minutes=1)
    assert await fake.gate("books-2.0.0-production", "Requires") == "BreaksDependent"
    fitting = await fake.release("1.3.0", requires=[{"application": "books", "version": ">=1.3"}])
    first = await bring(fake, fitting, "Manual")
    await fake.advance(minutes=5)
    assert [await fake.phase(each) for each in (first, "books-2.0.0-production")] == ["Succeeded", "Succeeded"]


async def test_a_group_takes_its_order_from_a_requirement_on_the_old_name(fake: FakeWorld) -> None:
    await old_name_is_required_in_production(fake)
    breaks, free = await books(fake, "2.0.0"), await fake.release("1.3.0")
    group = [await bring(fake, own, "Manual", together=[other]) for own, other in ((breaks, free), (free, breaks))]
    await fake.advance(minutes=5)
    assert [await fake.phase(each) for each in group] == ["Succeeded", "Succeeded"]


async def test_a_group_foresees_the_copy_that_its_own_move_leaves(fake: FakeWorld) -> None:
    await first_release(fake)
    await bring(fake, await ledger(fake, "1.2.0"))
    await bring(fake, await fake.release("1.1.0", requires=NEEDS), "Manual")
    await fake.create_target_namespace("production", "Production", "live")
    await fake.edit("Environment", "production", target={"namespaces": {"payments": "live-production"}})
    moves, breaks = await fake.release("1.2.0"), await ledger(fake, "2.0.0")
    group = [await bring(fake, own, "Manual", together=[other]) for own, other in ((moves, breaks), (breaks, moves))]
    await fake.advance(minutes=5)
    assert [await fake.gate(each, "Requires") for each in group] == ["CompanionNotReady", "CompanionsWithoutOrder"]
    assert "promote payments-1.1.0 --env production" in await say(fake, f"why {group[1]}")

    await fake.change("move", "payments-1.1.0", "Uninstall")
    await fake.promote("payments-1.1.0", "production", name="move", changeRequestRef={"name": "move"})
    await fake.settle()
    await fake.approve("move")
    await fake.advance(minutes=5)
    assert await fake.phase("move") == "Succeeded"
    await say(fake, "remove payments --env production --left-in payments-production --reason Moved --assessment Idle")
    for change in ("payments-1.1.0-production-remove", f"chg-{moves}", f"chg-{breaks}"):
        await fake.approve(change)
        await fake.advance(minutes=1)
    assert [await fake.phase(each) for each in group] == ["Succeeded", "Succeeded"]
