"""A change that has been used permits no more than is still approved, and its steps repeat only what it covers."""

import shlex
from datetime import timedelta

import pytest

from tests.workflow.approvals.test_covered_releases import deploy
from tests.workflow.changes import test_bulk as bulk
from tests.workflow.promotions import test_waves as waves
from tests.workflow.promotions.test_external_verification import PEN_TEST, attest
from tests.workflow.promotions.test_metrics import MeasuredWorld, verified
from tests.workflow.terminal import run_as
from tests.workflow.world import PRODUCTION, ROOT, SMOKE, FakeWorld

SHORT_LIVED = {"changeControl": {"normal": {"approvals": [{"role": "cab", "count": 1}], "validFor": "2h"}}}
CHANGE = "chg-payments-1.1.0"


async def after_two_releases(*components: str) -> FakeWorld:
    """1.1.0 runs, and its change covers the return to 1.0.0."""
    world = FakeWorld()
    await world.environment("production", PRODUCTION | {"exit": SMOKE})
    for version, strategy in (("1.0.0", "Uninstall"), ("1.1.0", "HelmRollback")):
        await deploy(world, await world.release(version, values={each: {} for each in components}), strategy)
        await world.advance(hours=1)
    return world


async def roll_back(world: FakeWorld, name: str = "back", **spec: object) -> str:
    await world.promote("payments-1.0.0", "production", name=name, action="Rollback", **spec)
    await world.advance(minutes=5)
    return name


async def repairs(world: FakeWorld, change: str) -> list[str]:
    steps = (await world.status("ChangeRequest", change))["nextSteps"]
    return [each["command"] for each in steps if each["action"] == "Repair"]


async def repeat_as_told(world: FakeWorld, change: str) -> None:
    (command,) = await repairs(world, change)
    result = await run_as(world, "jo", shlex.split(command.replace("WHY", "Errors"))[1:])
    assert result.exit_code == 0, result.output
    await world.advance(minutes=5)


@pytest.mark.parametrize("hours", [3, 30])
async def test_a_change_that_has_expired_for_one_environment_starts_nothing_in_another(hours):
    world = FakeWorld()
    await world.environment("production", PRODUCTION | SHORT_LIVED)
    await world.environment("standby", PRODUCTION)
    release = await world.release("1.0.0")
    await world.change("chg", release, environments=["production", "standby"])
    await world.settle()
    await world.approve("chg")
    await world.promote(release, "production")
    await world.settle()
    await world.advance(hours=hours)
    await world.promote(release, "standby")
    await world.advance(minutes=1)
    assert await world.running("standby") == {}


async def test_a_bulk_change_that_has_expired_for_one_stack_starts_nothing_in_another():
    world = FakeWorld()
    bulk.stack(world, "cards", SHORT_LIVED)
    bulk.stack(world, "loans")
    bulk.raised(world, "cards", "loans")
    await world.settle()
    await bulk.approve(world, "alice")
    bulk.promote(world, "cards")
    await world.settle()
    await world.advance(hours=3)
    bulk.promote(world, "loans", changeRequestRef={"name": "cve", "namespace": ROOT})
    await world.advance(minutes=1)
    assert world.cluster.raw("Promotion", "loans", "go")["status"]["phase"] == "Waiting"


async def test_a_failed_removal_does_not_bring_back_the_cover_of_an_earlier_change():
    world = await after_two_releases("app")
    world.helm.fail_test("payments-app")
    await roll_back(world)
    world.helm.pass_test("payments-app")
    await world.change("removal", "payments-1.0.0", "Manual", action="Remove")
    await world.settle()
    await world.approve("removal")
    world.helm.fail("payments-app")
    await world.promote("payments-1.0.0", "production", name="removal", action="Remove")
    await world.advance(minutes=5)
    assert await world.phase("removal") == "Failed"
    again = await roll_back(world, "again", changeRequestRef={"name": CHANGE})
    assert await world.gate(again, "ChangeControl") == "BackOutNotCovered"


async def test_the_step_repeats_a_rollback_that_has_failed_in_the_second_component():
    world = await after_two_releases("api", "web")
    world.helm.fail("payments-web")
    await roll_back(world)
    await repeat_as_told(world, CHANGE)
    assert await world.running("production") == {"api": "1.0.0", "web": "1.0.0"}


async def test_the_step_repeats_a_rollback_that_has_failed_in_the_second_cluster():
    world = FakeWorld()
    await waves.regions(world)
    for version, strategy in (("1.0.0", "Uninstall"), ("1.1.0", "HelmRollback")):
        await waves.approved(world, version, strategy=strategy)
        await world.advance(hours=2)

    def fail_next_time() -> None:
        world.helm.on_rollback = lambda: world.helm.fail("payments-app")

    world.helm.on_rollback = fail_next_time
    await roll_back(world)
    assert waves.versions(world) == {"eu": "1.0.0", "us": "1.1.0"}
    world.helm.on_rollback = lambda: None
    await repeat_as_told(world, "chg-1.1.0")
    assert waves.versions(world) == {"eu": "1.0.0", "us": "1.0.0"}


async def test_the_step_keeps_the_current_values_of_the_rollback_that_it_repeats():
    world = await after_two_releases("app")
    world.helm.fail("payments-app")
    await roll_back(world, currentValues=True)
    await repeat_as_told(world, CHANGE)
    assert (await world.raw("Promotion", "payments-1.0.0-production-rollback"))["spec"].get("currentValues")
    assert await world.running("production") == {"app": "1.0.0"}


async def test_no_step_repeats_a_rollback_that_has_only_failed_its_tests():
    world = await after_two_releases("app")
    world.helm.fail_test("payments-app")
    await roll_back(world)
    assert await world.running("production") == {"app": "1.0.0"}
    assert await repairs(world, CHANGE) == []


async def test_the_expired_change_of_a_rollback_does_not_claim_to_cover_it():
    world = await after_two_releases("app")
    await world.advance(days=2)
    start, end = world.clock.now(), world.clock.now() + timedelta(hours=1)
    await world.change("own", "payments-1.0.0", "Manual", schedule={"start": f"{start:%FT%TZ}", "end": f"{end:%FT%TZ}"})
    await world.settle()
    await world.approve("own")
    world.helm.fail("payments-app")
    assert await world.phase(await roll_back(world, changeRequestRef={"name": "own"})) == "Failed"
    await world.advance(hours=2)
    assert await repairs(world, "own") == []


async def test_a_pipeline_does_not_take_a_rejected_change_for_an_approved_one():
    world = await after_two_releases("app")
    await world.change("chg", release := await world.release("1.2.0"), "HelmRollback")
    await world.promote(release, "production")
    await world.settle()
    world.helm.fail("payments-app")
    await world.approve("chg")
    await world.advance(minutes=1)
    await world.approve("chg", "bob", "Rejected")
    await world.advance(minutes=1)
    result = await run_as(world, "ci", shlex.split("wait chg --for Approved --timeout 3s"), "payments")
    assert result.exit_code != 0, result.output


async def test_an_attempt_that_was_measured_does_not_owe_the_metrics_that_an_earlier_one_skipped():
    world = MeasuredWorld()
    control = PRODUCTION["changeControl"] | {"emergency": {"approvals": [{"role": "cab"}], "bypass": ["Metrics"]}}
    checks = [*verified()["exit"]["verification"], PEN_TEST]
    await world.environment("production", PRODUCTION | {"changeControl": control, "exit": {"verification": checks}})
    world.prometheus.report(0)
    first = await world.deploy("1.0.0", "production")
    await world.minutes(10)
    await attest(world, first)
    world.prometheus.go_down()
    blind = await world.deploy("1.0.1", "production", raise_change=world.emergency)
    await world.minutes(5)
    await attest(world, blind, result="Failed")
    await world.minutes(2)
    world.prometheus.error = None
    again = await world.promote("payments-1.0.1", "production", name="again")
    await world.minutes(10)
    states = {each["name"]: each["state"] for each in (await world.status("Promotion", again))["verification"]}
    assert states["errors"] == "Passed"
    debts = (await world.status("ChangeRequest", "chg-1.0.1"))["debts"]
    assert "Metrics" not in [each["gate"] for each in debts if "settledBy" not in each]


async def test_a_bulk_change_is_not_used_up_by_another_stack():
    world = FakeWorld()
    bulk.stack(world, "cards")
    bulk.stack(world, "loans")
    bulk.raised(world, "cards", "loans")
    await world.settle()
    await bulk.approve(world, "alice")
    bulk.promote(world, "cards")
    await world.settle()
    await world.advance(minutes=10)
    bulk.promote(world, "loans")
    await world.advance(minutes=1)
    assert world.cluster.raw("Promotion", "loans", "go")["status"]["phase"] == "Succeeded"
