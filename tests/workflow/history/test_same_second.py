"""Promotions that directly follow each other have the same consequences as with time between them."""

from contextlib import AbstractContextManager, nullcontext
from datetime import timedelta
from unittest.mock import patch

import pytest

from lockflight.policy.history.outcomes import Outcomes
from lockflight.workflow.promotions import reconcile
from lockflight.workflow.rules import environment as environment_workflow
from lockflight.workflow.runtime.keys import Key
from tests.workflow.played_once import played_once
from tests.workflow.promotions.test_waves import regions, versions
from tests.workflow.releases.test_services import prune_promotions
from tests.workflow.runtime.test_outdated_status import reconcile_only, shown_to_run
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld


async def _releases(world: FakeWorld, *versions: str, migration: str = "") -> None:
    for version in versions:
        await world.release(version, irreversible=["app"] if version == migration else ())
    await world.advance(minutes=1)


async def _promote(world: FakeWorld, version: str, environment: str = "integration", **spec: object) -> str:
    """Reconcile only this promotion. The clock stands still, unless it waits for the next second.

    The environment is reconciled only if a removal waits for it.
    """
    promotion = await world.promote(f"payments-{version}", environment, **spec)
    await reconcile_only(world, promotion)
    if "starts in a second" in await world.succeeded_message(promotion):
        world.clock.advance(timedelta(seconds=1))
        await reconcile_only(world, promotion)
    if "does not list the last deployment" in await world.succeeded_message(promotion):
        await world.process.process_key(Key("Environment", world.stack, environment))
        await reconcile_only(world, promotion)
    return promotion


def _operator(age: str) -> AbstractContextManager[object]:
    """An older one starts several promotions in one second."""
    return patch.object(reconcile, "with_spacing", lambda decision, *_: decision) if age == "older" else nullcontext()


@pytest.fixture
def older_operator():
    with _operator("older"):
        yield


@pytest.fixture(params=["current", "older"])
def any_operator(request):
    if request.param == "older":
        request.getfixturevalue("older_operator")


@played_once
async def _first_deployed() -> FakeWorld:
    world = FakeWorld()
    await world.environment("integration", INTEGRATION)
    await _releases(world, "1.0.0", "1.1.0")
    await _promote(world, "1.0.0", name="first")
    await world.advance(minutes=1)
    return world


@played_once
async def _after(steps: str, pause: int, operator: str) -> FakeWorld:
    world = await _first_deployed()
    with _operator(operator):
        # The names sort against the order of the steps.
        for name, step in zip("dcba", steps.split(", "), strict=False):
            action, version = step.split()
            assert await world.phase(await _promote(world, version, name=name, action=action)) == "Succeeded"
            world.clock.advance(timedelta(seconds=pause))
        await world.advance(minutes=1)
    return world


@played_once
async def _records_after(steps: str, deleted: str, *, pause: int, operator: str = "current") -> dict[str, object]:
    world = await _after(steps, pause, operator)
    for name in deleted:
        await world.delete("Promotion", name)
    await world.advance(minutes=1)
    outcomes = Outcomes(await world.objects()).of_application(world.stack, "payments", "integration")
    return {"running": await shown_to_run(world), "outcomes": [(each.release, each.state) for each in outcomes]}


@pytest.mark.parametrize("deleted", ["", "d", "c"])
@pytest.mark.parametrize(
    ("steps", "running"),
    [
        ("Deploy 1.1.0, Remove 1.1.0", []),
        ("Deploy 1.1.0, Rollback 1.0.0", ["1.0.0"]),
        ("Remove 1.0.0, Deploy 1.0.0", ["1.0.0"]),
        ("Remove 1.0.0, Deploy 1.0.0, Deploy 1.1.0", ["1.1.0"]),
    ],
)
@pytest.mark.parametrize("operator", ["current", "older"])
async def test_the_last_promotion_decides_what_runs(operator, steps, running, deleted):
    records = await _records_after(steps, deleted, pause=0, operator=operator)
    assert records["running"] == (running, running)
    assert records == await _records_after(steps, deleted, pause=5)


@pytest.mark.parametrize(("operator", "deleted"), [("current", ""), ("current", "d"), ("current", "c"), ("older", "")])
@pytest.mark.parametrize(
    "steps", ["Deploy 1.1.0, Remove 1.1.0, Deploy 1.1.0, Remove 1.1.0", "Deploy 1.1.0, Rollback 1.0.0, Remove 1.0.0"]
)
async def test_a_service_that_is_removed_after_several_promotions_is_gone(operator, steps, deleted):
    records = await _records_after(steps, deleted, pause=0, operator=operator)
    assert records["running"] == ([], [])
    assert records == await _records_after(steps, deleted, pause=5)


async def test_a_release_keeps_the_time_of_its_return_when_the_rollback_is_deleted(fake):
    await fake.environment("integration", INTEGRATION)
    await _releases(fake, "1.0.0", "1.1.0")
    for version, spec in (("1.0.0", {}), ("1.1.0", {}), ("1.0.0", {"name": "back", "action": "Rollback"})):
        await _promote(fake, version, **spec)
        await fake.advance(minutes=1)
    back = await fake.status("Promotion", "back")

    await fake.delete("Promotion", "back")
    await fake.advance(minutes=1)

    [deployment_record] = (await fake.status("Release", "payments-1.0.0"))["environments"]
    assert (deployment_record["deployedAt"], deployment_record["verifiedAt"]) == (
        back["deployedAt"],
        back["verifiedAt"],
    )


async def test_queued_promotions_start_a_second_apart_and_hold_up_no_other_target(fake):
    for name in ("integration", "other"):
        await fake.environment(name, INTEGRATION)
    await _releases(fake, "1.0.0", "1.1.0")
    second = fake.clock.now().replace(microsecond=0)
    await fake.promote("payments-1.0.0", "integration", name="first")
    await fake.promote("payments-1.1.0", "integration", name="next")
    await fake.promote("payments-1.1.0", "other", name="other")

    await fake.settle()

    promotions = (each for each in await fake.objects() if each.kind == "Promotion")
    delays = {each.metadata.name: (each.status.execution.started_at - second).seconds for each in promotions}
    assert delays == {"first": 0, "next": 1, "other": 0}


@pytest.mark.parametrize(("action", "version"), [("Deploy", "1.1.0"), ("Remove", "1.0.0")])
async def test_a_promotion_that_is_deleted_at_once_has_still_used_its_second(fake, action, version):
    await fake.environment("integration", INTEGRATION)
    await _releases(fake, "1.0.0", "1.1.0", "1.2.0")
    await _promote(fake, "1.0.0")
    await fake.advance(minutes=1)
    second = fake.clock.now()
    deleted = await _promote(fake, version, name="deleted", action=action)
    await fake.process.process_key(Key("Environment", fake.stack, "integration"))
    await fake.delete("Promotion", deleted)

    assert await fake.phase(await _promote(fake, "1.2.0")) == "Succeeded"
    assert fake.clock.now() == second + timedelta(seconds=1)


async def test_a_rollback_keeps_its_place_while_it_waits_for_the_next_second(fake):
    await fake.environment("integration", INTEGRATION)
    await _releases(fake, "1.0.0", "1.1.0", "1.2.0")
    await _promote(fake, "1.0.0")
    await fake.advance(minutes=1)
    await _promote(fake, "1.1.0")
    await reconcile_only(fake, await fake.promote("payments-1.0.0", "integration", name="back", action="Rollback"))
    fake.clock.advance(timedelta(seconds=1))

    assert await fake.gate(await _promote(fake, "1.2.0"), "Concurrency") == "QueuedBehindPromotion"
    await fake.settle()
    assert [version for version, _ in await fake.history("integration")] == ["1.0.0", "1.1.0", "1.0.0", "1.2.0"]


@pytest.mark.usefixtures("any_operator")
async def test_a_release_that_was_rolled_back_does_not_continue_to_the_next_cluster(fake):
    await regions(fake, INTEGRATION)
    await _releases(fake, "1.0.0", "1.1.0")
    await _promote(fake, "1.0.0", "production")
    await fake.advance(hours=3)
    await fake.advance(minutes=1)
    paused = await _promote(fake, "1.1.0", "production")
    assert versions(fake) == {"eu": "1.1.0", "us": "1.0.0"}

    await _promote(fake, "1.0.0", "production", name="back", action="Rollback")
    assert versions(fake) == {"eu": "1.0.0", "us": "1.0.0"}
    await fake.advance(hours=3)

    assert versions(fake) == {"eu": "1.0.0", "us": "1.0.0"}
    assert await fake.gate(paused, "Concurrency") == "Overtaken"


@pytest.mark.usefixtures("older_operator")
async def test_a_service_that_an_earlier_operator_removed_returns_with_no_lower_version(fake, monkeypatch):
    await fake.environment("integration", INTEGRATION)
    await _releases(fake, "1.9.0", "1.9.1", "1.10.0")
    with monkeypatch.context() as earlier:
        earlier.setattr(environment_workflow, "with_service_pasts", lambda environment, *_: environment)
        await _promote(fake, "1.9.0")
        await _promote(fake, "1.10.0")
        await fake.advance(minutes=1)
        await _promote(fake, "1.10.0", name="gone", action="Remove")
        await fake.advance(minutes=1)
        await prune_promotions(fake)
    await fake.restart()
    await fake.advance(minutes=1)

    assert await fake.gate(await _promote(fake, "1.9.1"), "Version") == "Downgrade"


@played_once
async def _four_versions(fake: FakeWorld, migration: str) -> None:
    """The first three start in one second."""
    await fake.environment("integration", INTEGRATION)
    await _releases(fake, "1.0.0", "1.1.0", "1.2.0", "1.3.0", migration=migration)
    with _operator("older"):
        for version in ("1.0.0", "1.1.0", "1.2.0"):
            assert await fake.phase(await _promote(fake, version)) == "Succeeded"
    await fake.advance(minutes=1)
    await _promote(fake, "1.3.0")
    await fake.advance(minutes=1)


@pytest.mark.parametrize("pruned", [(), ("Promotion",), ("Promotion", "Release")], ids=str)
@pytest.mark.parametrize(("migration", "runs"), [("1.0.0", "1.1.0"), ("1.2.0", "1.3.0")])
async def test_only_a_later_migration_stops_a_rollback_beyond_helms_history(fake, pruned, migration, runs):
    await _four_versions(fake, migration)
    del fake.helm._kept["payments-integration", "payments-app"][:-1]
    if "Promotion" in pruned:
        await prune_promotions(fake)
    if "Release" in pruned:
        await fake.delete("Release", f"payments-{migration}")
    await fake.advance(minutes=1)

    back = await _promote(fake, "1.1.0", name="back", action="Rollback")

    assert await fake.running("integration") == {"app": runs}, await fake.succeeded_message(back)


@pytest.mark.usefixtures("any_operator")
async def test_a_change_records_a_rollback_under_another_change(fake):
    await fake.environment("production", PRODUCTION)
    await _releases(fake, "1.0.0", "1.1.0")
    await fake.change("first", "payments-1.0.0")
    await fake.settle()
    await fake.approve("first")
    await fake.promote("payments-1.0.0", "production")
    await fake.advance(minutes=1)
    await fake.change("next", "payments-1.1.0", "HelmRollback")
    await fake.settle()
    await fake.approve("next")
    await fake.advance(minutes=1)
    await _promote(fake, "1.1.0", "production")
    await fake.change("undo", "payments-1.0.0", "HelmRollback")
    await fake.watch()
    await fake.process.process_key(Key("ChangeRequest", fake.stack, "undo"))
    await fake.approve("undo")

    back = await _promote(
        fake, "1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "undo"}
    )
    assert await fake.phase(back) == "Succeeded", await fake.succeeded_message(back)
    await fake.advance(minutes=1)

    assert [use.get("rolledBackBy") for use in await fake.uses("next")] == ["back"]
