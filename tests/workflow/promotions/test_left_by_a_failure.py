"""A deployment is stopped after Helm has applied it, and is not backed out. Everybody is told that it runs."""

from tests.workflow.calendar.test_train_steps import built, schedule
from tests.workflow.promotions.test_stops_while_applying import STOPS, deploy, stop_during
from tests.workflow.terminal import run_as
from tests.workflow.world import PRODUCTION, FakeWorld


async def left_running(world: FakeWorld) -> None:
    await world.environment("production", PRODUCTION)
    await deploy(world, "1.0.0", ("app",), "Uninstall")
    stop_during(world, STOPS["cancellation"], "payments-production", "payments-app")
    assert await world.phase(await deploy(world, "1.1.0", ("app",), "Manual")) == "Failed"
    del world.helm.upgrade
    assert await world.running("production") == {"app": "1.1.0"}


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
    assert "web-1.0.0-production-rollback created" in await fleet.run("jo", "train rollback --reason Broken web")
