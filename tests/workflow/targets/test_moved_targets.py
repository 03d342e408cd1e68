"""The target of an application moves to another namespace or cluster."""

from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from lockflight.ports.errors import RefusedError
from tests.workflow.bank import BOARD
from tests.workflow.company import live
from tests.workflow.played_once import played_once
from tests.workflow.promotions.test_leaving import FOR_HIGH_RISK, KEEP, alarms, as_standard_change, promoted, targets
from tests.workflow.promotions.test_waves import regions, versions
from tests.workflow.targets.test_drift import scaled
from tests.workflow.world import INTEGRATION, SMOKE, FakeWorld

OLD, NEW = "payments-integration", "live-integration"


async def left_behind(world: FakeWorld, environment: str = "integration") -> dict[str, str]:
    conditions = (await world.status("Environment", environment))["conditions"]
    return next(each for each in conditions if each["type"] == "LeftBehind")


@pytest.fixture
@played_once
async def fake() -> FakeWorld:
    """1.1.0 runs in the old namespace, and the environment names the new one."""
    made = FakeWorld()
    await made.environment("integration", {**INTEGRATION, "drift": {"mode": "Detect"}})
    for version in ("1.0.0", "1.1.0"):
        await promoted(made, await made.release(version), version)
    await made.create_target_namespace("integration", "Integration", "live")
    await made.edit("Environment", "integration", target={"namespace": NEW})
    await made.settle()
    return made


async def test_a_company_moves_production_with_the_printed_commands(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await company.create_target_namespace("production", "Production", "live")
    await company.edit("Environment", "production", target={"namespace": "live-production"})
    await company.settle()
    await company.approve_rules()
    assert await alarms(company, "production") == []

    await company.run(
        "jo",
        "change new --name move --release payments-1.0.0 --env production --assessment Same --security-impact none",
    )
    shown = " ".join((await company.run("carl", "diff move")).split())
    assert "1.0.0 runs in payments-production" in shown
    assert "moves to live-production" in shown
    assert "nothing ran there before" not in shown
    company.decide("ChangeRequest", "payments", "move", *BOARD)
    await company.run("jo", (await left_behind(company, "production"))["message"].partition("such as ")[2])
    await company.until("2027-02-05")
    assert await targets(company, "production") == [("payments-1.0.0", "live-production")], await company.run(
        "jo", "why payments-1.0.0"
    )

    returning = await company.copy()
    await returning.edit("Environment", "production", target={"namespace": "payments-production"})
    await returning.settle()
    await returning.approve_rules()
    assert "left behind in payments-production (only" in await as_standard_change(returning)

    command = (await left_behind(company, "production"))["message"].partition("run ")[2]
    for line in ("board", "env show production", "why payments-1.0.0-production-2"):
        assert command in " ".join((await company.run("jo", line)).split())
    await company.run("jo", command.replace("WHY", "moved").replace("RISK", "small").replace("IMPACT", "none"))
    company.decide("ChangeRequest", "payments", "payments-1.0.0-production-remove", *FOR_HIGH_RISK)
    await company.until("2027-02-11")
    assert company.helm.deployed("payments-production", "payments-app") is None, await company.run(
        "jo", "why payments-1.0.0"
    )
    assert company.helm.deployed("live-production", "payments-app") is not None
    assert (await left_behind(company, "production"))["status"] == "False"
    assert await alarms(company, "production") == []
    assert "removed" not in (await company.run("jo", "board")).lower()
    assert (await company.status("Release", "payments-1.0.0"))["inUse"]
    assert all("runningSince" in each for each in (await company.status("Release", "payments-1.0.0"))["environments"])


async def test_it_is_watched_where_it_runs(fake: FakeWorld) -> None:
    assert await alarms(fake) == []
    fake.helm.mutate = scaled()
    assert [row["namespace"] for row in await alarms(fake)] == [OLD]


async def test_a_move_is_no_way_back(fake: FakeWorld) -> None:
    await promoted(fake, "payments-1.0.0", "lower")
    assert await fake.gate("lower", "Version") == "Downgrade"
    await promoted(fake, "payments-1.0.0", "back", action="Rollback")
    assert await fake.gate("back", "Binding") == "TargetMoved"


async def test_after_a_failed_move_it_still_runs_in_the_old_place_and_is_removed_there(fake: FakeWorld) -> None:
    fake.helm.fail("payments-app")
    await promoted(fake, await fake.release("1.2.0"), "move")
    assert fake.helm.deployed(NEW, "payments-app") is None
    assert await targets(fake) == [("payments-1.1.0", OLD)]
    assert await alarms(fake) == []
    assert await promoted(fake, "payments-1.1.0", "copy", action="Remove", removal={"leftIn": OLD}) == "Rejected"
    assert await promoted(fake, "payments-1.1.0", "remove", action="Remove") == "Succeeded"
    assert (await fake.running("integration"), await targets(fake)) == ({}, [])


@pytest.mark.parametrize("pruned", [(), ("1.0.0", "1.1.0")])
async def test_both_places_count_their_own_revisions(fake: FakeWorld, pruned: tuple[str, ...]) -> None:
    for version in ("1.2.0", "1.3.0"):
        assert await promoted(fake, await fake.release(version), version) == "Succeeded"
        assert await alarms(fake) == []
    for name in pruned:
        await fake.delete("Promotion", name)
    assert (await fake.status("Release", "payments-1.1.0"))["inUse"]
    assert await promoted(fake, "payments-1.3.0", "wrong", action="Remove", removal={"leftIn": NEW}) == "Rejected"
    assert await promoted(fake, "payments-1.1.0", "copy", action="Remove", removal={"leftIn": OLD}) == "Succeeded"
    await fake.delete("Promotion", "copy")
    assert await promoted(fake, "payments-1.2.0", "back", action="Rollback") == "Succeeded"
    assert (await left_behind(fake))["status"] == "False"
    assert await alarms(fake) == []


async def test_a_copy_outlasts_its_application_but_not_its_namespace(fake: FakeWorld) -> None:
    await promoted(fake, "payments-1.1.0", "move")
    await promoted(fake, "payments-1.1.0", "remove", action="Remove")
    for name in ("1.0.0", "1.1.0", "move", "remove"):
        await fake.delete("Promotion", name)
    await fake.restart()
    assert (await targets(fake), (await left_behind(fake))["reason"]) == ([], "CopyRemains")
    del fake.cluster.namespaces[OLD]
    await fake.restart()
    assert (await left_behind(fake))["status"] == "False"


async def test_the_old_copy_stays_until_the_new_one_is_verified(fake: FakeWorld) -> None:
    await fake.edit("Environment", "integration", exit=SMOKE, onFailure="Hold")
    fake.helm.fail_test("payments-app")
    assert await promoted(fake, await fake.release("1.2.0"), "move") == "Failed"
    await promoted(fake, "payments-1.1.0", "copy", action="Remove", removal={"leftIn": OLD})
    assert await fake.gate("copy", "Binding") == "TargetMoved"


async def test_it_says_how_the_deployer_gets_its_rights_back(fake: FakeWorld, monkeypatch: pytest.MonkeyPatch) -> None:
    await promoted(fake, "payments-1.1.0", "move")
    monkeypatch.setattr(fake.helm, "revisions", AsyncMock(side_effect=RefusedError("cannot impersonate")))
    await promoted(fake, "payments-1.1.0", "copy", action="Remove", removal={"leftIn": OLD})
    assert f"adds {OLD} to formerNamespaces of integration" in await fake.succeeded_message("copy")


async def test_a_target_can_move_back(fake: FakeWorld) -> None:
    await promoted(fake, await fake.release("1.2.0"), "move")
    await fake.edit("Environment", "integration", target={"namespace": OLD})
    assert await promoted(fake, "payments-1.2.0", "back") == "Succeeded"
    assert f"--left-in {NEW}" in (await left_behind(fake))["message"]
    assert await alarms(fake) == []


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ({"cluster": "eu"}, {"cluster": "us"}),
        ({"cluster": "eu"}, {"clusters": ["us"]}),
        ({"clusters": ["eu", "us"]}, {"clusters": ["us"]}),
        ({"clusters": ["us", "eu"]}, {"cluster": "us"}),
    ],
)
async def test_a_copy_in_a_former_cluster_is_named_and_removed(before: object, after: object) -> None:
    world, old = FakeWorld(), "eu/payments-production"
    await regions(world, INTEGRATION, target=before, drift={"mode": "Detect"})
    release = await world.release("1.0.0")
    assert await promoted(world, release, "first", "production") == "Succeeded"
    await world.edit("Environment", "production", target=after)
    assert await alarms(world, "production") == []
    await promoted(world, await world.release("0.9.0"), "lower", "production")
    assert await world.gate("lower", "Version") == "Downgrade"
    assert await promoted(world, await world.release("1.1.0"), "move", "production") == "Succeeded"
    assert f"--left-in {old}" in (await left_behind(world, "production"))["message"]
    assert await promoted(world, release, "copy", "production", action="Remove", removal={"leftIn": old}) == "Succeeded"
    assert versions(world) == {"us": "1.1.0"}
    assert await targets(world, "production") == [("payments-1.1.0", "us/payments-production")]
    assert await alarms(world, "production") == []


async def test_the_only_instance_is_not_removed_as_a_copy() -> None:
    world, copy = FakeWorld(), {"leftIn": "eu/payments-production"}
    await regions(world, INTEGRATION, target={"clusters": ["eu"]})
    release = await world.release("1.0.0")
    await promoted(world, release, "first", "production")
    await world.edit("Environment", "production", target={"clusters": ["us"]})
    assert await promoted(world, release, "copy", "production", action="Remove", removal=copy) == "Waiting"
    assert await promoted(world, release, "move", "production") == "Succeeded"
    await world.advance(minutes=5)
    assert versions(world) == {"us": "1.0.0"}


async def test_a_copy_can_be_removed_after_its_application(fake: FakeWorld) -> None:
    await promoted(fake, "payments-1.1.0", "move")
    await promoted(fake, "payments-1.1.0", "remove", action="Remove")
    assert await promoted(fake, "payments-1.1.0", "copy", action="Remove", removal={"leftIn": OLD}) == "Succeeded"


async def test_an_application_leaves_all_clusters_where_it_runs() -> None:
    world = FakeWorld()
    await regions(world, INTEGRATION, target={"clusters": ["eu", "us"]})
    release = await world.release("1.0.0")
    await promoted(world, release, "first", "production")
    await world.edit("Environment", "production", target={"clusters": ["eu", "us"], "namespace": "other"})
    assert await promoted(world, release, "leaves", "production", action="Remove", removal=KEEP) == "Succeeded"
    assert (versions(world), await targets(world, "production")) == ({"eu": "1.0.0", "us": "1.0.0"}, [])
    assert [
        len(each["keptRunning"]) for each in (await world.status("Environment", "production"))["removedTargets"]
    ] == [1, 1]
