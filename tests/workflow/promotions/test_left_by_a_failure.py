"""A deployment is stopped after Helm has applied it, and is not backed out. Everybody is told that it runs."""

from datetime import timedelta

import pytest

from tests.workflow.calendar.test_train_steps import built, schedule
from tests.workflow.changes.test_emergency import RULE
from tests.workflow.played_once import played_once
from tests.workflow.promotions.test_stops_while_applying import STOPS, WHY, deploy, stop_during
from tests.workflow.promotions.test_waves import approved, regions, versions
from tests.workflow.releases.test_requires import NEEDS, ledger
from tests.workflow.targets.test_drift import as_it_was, drift, look, scaled
from tests.workflow.terminal import run_as
from tests.workflow.world import PRODUCTION, FakeWorld

APP, TARGET = "payments-app", "payments-production"
SCALED = {"app": {"replicaCount": 2}}
ROLLBACK = "rollback payments --env production --reason Broken"


async def say(world: FakeWorld, line: str) -> str:
    result = await run_as(world, "jo", line.split(), world.stack)
    assert result.exit_code == 0, result.output
    await world.settle()
    return " ".join(result.output.split())


async def bring(world: FakeWorld, release: str, strategy: str = "Uninstall", **change) -> str:
    await world.change(f"chg-{release}", release, strategy, **change)
    promotion = await world.promote(release, "production")
    await world.settle()
    await world.approve(f"chg-{release}")
    await world.advance(minutes=1)
    return promotion


@played_once
async def first_release(world: FakeWorld) -> None:
    control = PRODUCTION["changeControl"] | {"emergency": RULE}
    await world.environment("production", PRODUCTION | {"changeControl": control})
    await world.create_target_namespace("production", "Production", "ledger")
    await deploy(world, "1.0.0", ("app",), "Uninstall")


async def leave(world: FakeWorld, release: str, strategy: str = "Manual") -> None:
    """Its change stays open. With the strategy HelmRollback, the back-out fails."""
    stop_during(world, lambda _: world.edit("Release", release, hold=WHY), TARGET, APP)
    on_rollback, world.helm.on_rollback = world.helm.on_rollback, lambda: world.helm.fail(APP, at="hook")
    assert await world.phase(await bring(world, release, strategy)) == "Failed"
    del world.helm.upgrade
    world.helm.on_rollback = on_rollback
    assert await world.running("production") == {"app": release.removeprefix("payments-")}


@played_once
async def left_running(world: FakeWorld, strategy: str = "Manual") -> None:
    await first_release(world)
    await leave(world, await world.release("1.1.0", values=SCALED), strategy)


async def left_in_live_objects(world: FakeWorld) -> None:
    """Helm fails after it has applied the objects, so its storage still has 1.0.0 as deployed."""
    await first_release(world)
    await bring(world, await ledger(world, "1.2.0"))

    async def fail(_) -> None:
        world.helm.fail(APP, at="wait")
        world.helm.mutate = lambda obj: scaled(2)(obj) if obj["metadata"]["name"] == APP else obj

    stop_during(world, fail, TARGET, APP)
    await bring(world, await world.release("1.1.0", values=SCALED, requires=NEEDS), "Manual")
    del world.helm.upgrade
    assert "payments 1.1.0 (Mixed)" in (await world.status("Environment", "production"))["running"]


async def test_kubectl_and_the_next_approver_are_told_what_runs(fake: FakeWorld) -> None:
    await left_running(fake)
    assert (await fake.status("Environment", "production"))["running"] == "payments 1.1.0 (Mixed)"
    await fake.change("chg-next", await fake.release("1.2.0"), "HelmRollback")
    await fake.settle()
    assert "1.1.0 runs there (left by a failure)" in (await run_as(fake, "jo", ["diff", "chg-next"], fake.stack)).output


async def test_it_can_be_removed(fake: FakeWorld) -> None:
    await left_running(fake)
    command = ["remove", "payments", "--env", "production", "--reason", "Broken", "--assessment", "Unused", "--yes"]
    result = await run_as(fake, "jo", command, fake.stack)
    assert result.exit_code == 0, result.output
    await fake.settle()
    changes = (each for each in fake.cluster.all_raw() if each["kind"] == "ChangeRequest")
    (change,) = (each for each in changes if each["spec"].get("action") == "Remove")
    await fake.approve(change["metadata"]["name"])
    await fake.advance(minutes=1)
    assert await fake.running("production") == {}


@pytest.mark.parametrize("strategy", ["Manual", "HelmRollback"])
async def test_its_change_covers_its_rollback(fake: FakeWorld, strategy: str) -> None:
    await left_running(fake, strategy)
    await fake.change("chg-next", await fake.release("1.2.0"), "HelmRollback")
    await fake.advance(minutes=1)
    await fake.approve("chg-next")
    await fake.advance(minutes=1)
    said = await say(fake, ROLLBACK)
    assert "so that payments-1.1.0 does not come back unseen" in said
    assert await fake.running("production") == {"app": "1.0.0"}


async def test_a_rollback_that_has_failed_can_be_ordered_again(fake: FakeWorld) -> None:
    await left_running(fake)
    fake.helm.fail(APP, at="hook")
    await say(fake, ROLLBACK)
    assert await fake.running("production") == {"app": "1.1.0"}
    await fake.advance(minutes=1)
    assert "uninstall" not in await say(fake, ROLLBACK)
    assert await fake.running("production") == {"app": "1.0.0"}


@pytest.mark.parametrize("strategy", ["Manual", "HelmRollback"])
async def test_an_emergency_rolls_it_back(fake: FakeWorld, strategy: str) -> None:
    await left_running(fake, strategy)
    await say(fake, "emergency rollback --env production --incident INC-1 --name inc")
    (step,) = (await fake.raw("ChangeRequest", "inc"))["spec"]["rollbackPlan"]["steps"]
    assert "promote payments-1.1.0" in step
    await fake.approve("inc", "erin", role="ecab")
    await fake.settle()
    assert await fake.running("production") == {"app": "1.0.0"}


async def test_its_release_is_in_use(fake: FakeWorld) -> None:
    await left_running(fake)
    assert (await fake.status("Release", "payments-1.1.0"))["inUse"] is True


async def test_a_revert_of_drift_does_not_bring_it_back(fake: FakeWorld) -> None:
    await left_running(fake)
    await fake.edit("Environment", "production", drift={"mode": "Correct"})
    await fake.helm.rollback(TARGET, APP, 1, timedelta(minutes=1))
    for _ in range(3):
        await look(fake)
    assert await fake.running("production") == {"app": "1.0.0"}
    (row,) = await drift(fake, "production")
    assert "that would bring back 1.1.0" in row["revert"]["message"]
    assert row["revert"]["message"].endswith("promote payments-1.0.0 --env production --rollback")


async def test_a_revert_of_drift_does_not_install_the_release_before(fake: FakeWorld) -> None:
    await left_running(fake)
    await fake.edit("Environment", "production", drift={"mode": "Correct"})
    await fake.helm.uninstall(TARGET, APP, timedelta(minutes=1))
    for _ in range(3):
        await look(fake)
    assert await fake.running("production") == {}
    (row,) = await drift(fake, "production")
    assert "a failure had left 1.1.0 there" in row["revert"]["message"]


async def test_what_it_requires_stays(fake: FakeWorld) -> None:
    await first_release(fake)
    await bring(fake, await ledger(fake, "1.2.0"))
    await leave(fake, await fake.release("1.1.0", requires=NEEDS))
    breaks = await bring(fake, await ledger(fake, "2.0.0"), "HelmRollback")
    assert await fake.gate(breaks, "Requires") == "BreaksDependent"
    said = await say(fake, "remove ledger --env production --reason Unused --assessment Small")
    assert "payments-1.1.0 runs in production and requires ledger" in said


async def test_what_its_live_objects_require_stays(fake: FakeWorld) -> None:
    await left_in_live_objects(fake)
    breaks = await bring(fake, await ledger(fake, "2.0.0"), "HelmRollback")
    assert await fake.gate(breaks, "Requires") == "BreaksDependent"


async def test_its_live_objects_are_rolled_back(fake: FakeWorld) -> None:
    await left_in_live_objects(fake)
    fake.helm.on_rollback = lambda: setattr(fake.helm, "mutate", as_it_was)
    said = await say(fake, ROLLBACK)
    assert said.startswith("Roll payments in production back from payments 1.1.0 (Mixed) to payments-1.0.0?")
    assert "payments-1.0.0" in (await fake.status("Environment", "production"))["running"]


async def test_nothing_is_recorded_as_verified_beside_the_release_before(fake: FakeWorld) -> None:
    await left_running(fake)
    promotion = await bring(fake, await ledger(fake, "1.2.0"))
    assert await fake.phase(promotion) == "Succeeded"
    assert not (await fake.status("Promotion", promotion)).get("beside")


async def test_nothing_goes_together_with_the_release_before(fake: FakeWorld) -> None:
    await left_running(fake)
    promotion = await bring(fake, await ledger(fake, "1.2.0"), together=["payments-1.0.0"])
    assert await fake.phase(promotion) == "Waiting"


async def test_a_fix_that_was_left_running_stays_on_record(fake: FakeWorld) -> None:
    await first_release(fake)
    await leave(fake, await fake.release("1.0.1", type="Hotfix", basedOn={"name": "payments-1.0.0"}))
    (record,) = (await fake.status("Environment", "production"))["fixes"]
    assert (record["version"], [each["release"] for each in record["fixes"]]) == ("1.0.1", ["payments-1.0.1"])


async def test_no_hotfix_is_based_on_what_it_has_replaced_in_the_last_cluster(fake: FakeWorld) -> None:
    await regions(fake)
    await approved(fake)
    await fake.advance(hours=3)
    stop_during(fake, STOPS["cancellation"], f"us/{TARGET}", APP)
    await approved(fake, "1.1.0", strategy="Manual")
    await fake.advance(hours=3)
    del fake.helm.upgrade
    fix = await fake.release("1.1.1", type="Hotfix", basedOn={"name": "payments-1.0.0"})
    promotion = await bring(fake, fix, "HelmRollback")
    assert versions(fake) == {"eu": "1.1.0", "us": "1.1.0"}
    assert "base the hotfix on what runs there" in await fake.succeeded_message(promotion)


async def test_the_rollback_of_its_train_takes_it_back(tmp_path) -> None:
    fleet = await built(tmp_path)
    await fleet.through_uat("2027-02-16")
    await schedule(fleet)

    async def hold(world: FakeWorld) -> None:
        world.helm.on_rollback = lambda: world.helm.fail("web-app", at="hook")
        raw = world.cluster.raw("Release", "shop", "web-1.1.0")
        world.cluster.put(raw | {"spec": raw["spec"] | {"hold": {"reason": "Broken"}}})

    stop_during(fleet, hold, "shop-web-production", "web-app")
    await fleet.until("2027-02-23")
    fleet.helm.on_rollback = lambda: None
    assert "web 1.1.0 (Mixed)" in fleet.cluster.raw("Environment", "shop", "production")["status"]["running"]
    said = await fleet.run("jo", "train rollback --reason Broken web")
    assert "web-1.0.0-production-rollback created" in said
    assert "change of values" not in said
    await fleet.advance(minutes=10)
    assert fleet.helm.deployed("shop-web-production", "web-app").revision.version == "1.0.0"
    assert "web-1.0.0" in fleet.cluster.raw("Environment", "shop", "production")["status"]["running"]


@pytest.mark.parametrize("command", ["remove payments --assessment None", "emergency remove payments --incident INC-1"])
async def test_a_first_installation_that_helm_did_not_complete_can_be_removed(fake: FakeWorld, command: str) -> None:
    control = PRODUCTION["changeControl"] | {"emergency": RULE}
    await fake.environment("production", PRODUCTION | {"changeControl": control})
    fake.helm.fail(APP, at="wait")
    assert await fake.phase(await bring(fake, await fake.release("1.0.0"), "Manual")) == "Failed"
    assert fake.helm.history(TARGET, APP)
    await say(fake, f"{command} --env production --reason Broken")
    (change,) = (each for each in await fake.objects() if each.kind == "ChangeRequest" and each.spec.removes)
    await fake.approve(change.metadata.name, "erin", role="ecab" if change.is_emergency else "cab")
    await fake.advance(minutes=1)
    assert not fake.helm.history(TARGET, APP)
    for deleted in ((), ["payments-1.0.0-production-remove"]):
        for name in deleted:
            await fake.delete("Promotion", name)
        await fake.settle()
        again = await run_as(fake, "jo", ["remove", "payments", "--env", "production"], fake.stack)
        assert "payments does not run in production" in again.output
