"""A deployment or a rollback fails in one of two components or clusters, or within one. Each way out stays open."""

import pytest

from tests.workflow.changes.test_emergency import RULE
from tests.workflow.fleet import small_fleet
from tests.workflow.history.test_migrations import emergency
from tests.workflow.plans.test_secret_values import FROM_SECRET, secret
from tests.workflow.played_once import played_once
from tests.workflow.promotions.test_left_by_a_failure import (
    APP,
    ROLLBACK,
    SCALED,
    TARGET,
    bring,
    first_release,
    left_running,
    say,
)
from tests.workflow.promotions.test_stops_while_applying import STOPS, deploy, stop_during
from tests.workflow.promotions.test_waves import approved, regions, versions
from tests.workflow.releases.test_requires import ledger
from tests.workflow.targets.test_drift import as_it_was, scaled
from tests.workflow.terminal import run_as
from tests.workflow.world import PRODUCTION, FakeWorld

BOTH = ("app", "web")


@played_once
async def two_components(world: FakeWorld) -> None:
    control = PRODUCTION["changeControl"] | {"emergency": RULE}
    await world.environment("production", PRODUCTION | {"changeControl": control})
    await deploy(world, "1.0.0", BOTH, "Uninstall")


@played_once
async def half_deployed(world: FakeWorld) -> None:
    await two_components(world)
    world.helm.fail("payments-web", at="hook")
    await deploy(world, "1.1.0", BOTH, "Manual")
    assert await world.running("production") == {"app": "1.1.0", "web": "1.0.0"}


@played_once
async def half_rolled_back(world: FakeWorld) -> None:
    await two_components(world)
    await deploy(world, "1.1.0", BOTH, "HelmRollback")
    await fail_to_roll_back(world, "payments-web")
    assert await world.running("production") == {"app": "1.0.0", "web": "1.1.0"}


@played_once
async def only_objects_rolled_back(world: FakeWorld) -> None:
    """The rollback fails after it has applied the objects, so Helm's storage still has 1.1.0 as deployed."""
    await first_release(world)
    await world.edit("Environment", "production", values={"logLevel": "debug"})
    await bring(world, await world.release("1.1.0", values=SCALED), "HelmRollback")
    world.helm.mutate = lambda obj: scaled(1)(obj) if obj["metadata"]["name"] == APP else obj
    await fail_to_roll_back(world, at="wait")
    world.helm.mutate = as_it_was
    assert (await world.status("Environment", "production"))["running"] == "payments 1.0.0 (Mixed)"


@played_once
async def failed_in_a_hook(world: FakeWorld) -> None:
    await first_release(world)
    world.helm.fail(APP, at="hook")
    await deploy(world, "1.1.0", ("app",), "Manual")


@played_once
async def left_in_the_first_cluster(world: FakeWorld) -> None:
    await regions(world)
    await approved(world)
    await world.advance(hours=3)
    stop_during(world, STOPS["hold"], f"eu/{TARGET}", APP)
    await approved(world, "1.1.0", strategy="Manual")
    await world.advance(hours=3)
    del world.helm.upgrade
    assert versions(world) == {"eu": "1.1.0", "us": "1.0.0"}


async def fail_to_roll_back(world: FakeWorld, helm_release: str = APP, at="hook") -> None:
    world.helm.fail(helm_release, at=at)
    await say(world, ROLLBACK)
    assert await world.phase("payments-1.0.0-production-rollback") == "Failed"
    await world.advance(minutes=1)


@pytest.mark.parametrize("failure", [half_rolled_back, only_objects_rolled_back])
async def test_a_second_rollback_goes_where_the_first_was_to_go(fake: FakeWorld, failure) -> None:
    await failure(fake)
    assert "to payments-1.0.0?" in await say(fake, ROLLBACK)
    assert (await fake.status("Environment", "production"))["running"] == "payments-1.0.0"


@pytest.mark.parametrize("failure", [failed_in_a_hook, left_in_the_first_cluster])
async def test_a_second_rollback_does_not_uninstall(fake: FakeWorld, failure) -> None:
    await failure(fake)
    await fail_to_roll_back(fake)
    assert "uninstall" not in await say(fake, ROLLBACK)
    assert (await fake.status("Environment", "production"))["running"] == "payments-1.0.0"


async def test_a_rollback_names_what_was_left_in_the_first_cluster(fake: FakeWorld) -> None:
    await left_in_the_first_cluster(fake)
    assert "back from payments 1.1.0 (Mixed) to payments-1.0.0?" in await say(fake, ROLLBACK)


async def test_a_failed_rollback_does_not_let_the_first_change_cover_an_uninstall(fake: FakeWorld) -> None:
    await left_running(fake)
    await fail_to_roll_back(fake)
    under = {"action": "Remove", "changeRequestRef": {"name": "chg-1.0.0"}}
    removal = await fake.promote("payments-1.0.0", "production", name="uninstall", **under)
    await fake.advance(minutes=1)
    assert await fake.running("production") == {"app": "1.1.0"}
    assert "was not deployed under change chg-1.0.0" in await fake.succeeded_message(removal)


@pytest.mark.parametrize("failure", [half_deployed, half_rolled_back, only_objects_rolled_back, failed_in_a_hook])
async def test_it_can_be_removed(fake: FakeWorld, failure) -> None:
    await failure(fake)
    await say(fake, "emergency remove payments --env production --incident INC-1 --name inc --yes")
    assert await fake.running("production")
    await fake.approve("inc", "erin", role="ecab")
    await fake.settle()
    assert await fake.running("production") == {}


@pytest.mark.parametrize("failure", [half_deployed, half_rolled_back])
async def test_whoever_builds_a_hotfix_on_two_releases_is_told_the_way_out(fake: FakeWorld, failure) -> None:
    await failure(fake)
    refusal = await run_as(fake, "jo", emergency("1.1.1", "--set /web:retry=yes").split(), fake.stack)
    assert (refusal.exit_code, "roll back first" in " ".join(refusal.output.split())) == (1, True)
    await say(fake, ROLLBACK)
    await say(fake, emergency("1.1.1", "--set /web:retry=yes"))
    await fake.approve("inc-1.1.1", "erin", role="ecab")
    await fake.settle()
    assert await fake.running("production") == dict.fromkeys(BOTH, "1.1.1")


async def test_a_rollback_is_not_undone_by_promoting_the_release_that_it_returns_to(fake: FakeWorld) -> None:
    await half_deployed(fake)
    await say(fake, "emergency rollback --env production --incident INC-1 --name inc")
    (step,) = (await fake.raw("ChangeRequest", "inc"))["spec"]["rollbackPlan"]["steps"]
    assert "promote payments-1.1.0" in step


async def test_nothing_is_recorded_as_verified_beside_a_release_that_one_cluster_has_lost(fake: FakeWorld) -> None:
    await left_in_the_first_cluster(fake)
    for name in ("eu", "us"):
        fake.cluster.put_namespace(
            f"{name}/ledger-production", stack="payments", environment="production", tier="Production"
        )
    promotion = await bring(fake, await ledger(fake, "1.2.0"))
    await fake.advance(hours=3)
    assert await fake.phase(promotion) == "Succeeded"
    assert not (await fake.status("Promotion", promotion)).get("beside")


async def test_a_second_rollback_still_warns_of_earlier_values(fake: FakeWorld) -> None:
    await only_objects_rolled_back(fake)
    await fake.restart()
    await fake.advance(hours=1)
    assert "brings back the earlier values of /logLevel" in await say(fake, ROLLBACK)


async def test_the_rollback_of_a_train_can_be_ordered_again(tmp_path) -> None:
    fleet = await small_fleet(tmp_path)
    await fleet.build_all("1.1.0", {"web": {"values": SCALED}})
    await fleet.through_uat("2027-02-16")
    await fleet.to_production()
    await fleet.until("2027-02-23")
    fleet.helm.fail("web-app", at="wait")
    fleet.helm.mutate = lambda obj: scaled(1)(obj) if obj["metadata"]["name"] == "web-app" else obj
    await fleet.run("jo", "train rollback --reason Broken web")
    await fleet.advance(minutes=1)
    assert "web 1.0.0 (Mixed)" in fleet.cluster.raw("Environment", "shop", "production")["status"]["running"]
    fleet.helm.mutate = as_it_was
    await fleet.run("jo", "train rollback --reason Broken web")
    await fleet.advance(minutes=1)
    assert "web-1.0.0" in fleet.cluster.raw("Environment", "shop", "production")["status"]["running"]


async def test_a_component_that_the_failed_release_drops_is_still_listed(fake: FakeWorld) -> None:
    await two_components(fake)
    fake.helm.fail("payments-api", at="hook")
    await deploy(fake, "1.1.0", ("app", "api"), "Manual")
    assert "mixed [payments-app 1.1.0, payments-web 1.0.0]" in await say(fake, "board")


async def fail_to_apply_values(world: FakeWorld) -> None:
    await world.change("values", "payments-1.0.0", "Manual")
    await world.promote("payments-1.0.0", "production", name="values", changeRequestRef={"name": "values"})
    await world.settle()
    await world.approve("values")
    await world.advance(minutes=1)
    assert (await world.status("Environment", "production"))["running"] == "payments 1.0.0 (Mixed)"


async def test_a_half_applied_password_is_mixed(fake: FakeWorld) -> None:
    secret(fake)
    await fake.environment("production", PRODUCTION | FROM_SECRET)
    await deploy(fake, "1.0.0", BOTH, "Uninstall")
    secret(fake, db={"password": "hunter3-TOP-SECRET"})
    fake.helm.fail("payments-web", at="hook")
    await fail_to_apply_values(fake)


@pytest.mark.parametrize("is_within", [False, True], ids=["between components", "within a component"])
async def test_half_applied_values_are_mixed_until_they_are_rolled_back(fake: FakeWorld, is_within: bool) -> None:
    await two_components(fake)
    await fake.edit("Environment", "production", values={"replicaCount": 2})
    if is_within:
        fake.helm.mutate = lambda obj: scaled(2)(obj) if obj["metadata"]["name"] == APP else obj
    fake.helm.fail(APP if is_within else "payments-web", at="wait" if is_within else "hook")
    await fail_to_apply_values(fake)
    assert f"mixed [payments-app 1.0.0 {'(incomplete)' if is_within else 'of plan'}" in await say(fake, "board")
    fake.helm.mutate = as_it_was
    await say(fake, ROLLBACK)
    assert (await fake.status("Environment", "production"))["running"] == "payments-1.0.0"


async def plan_of_removal(world: FakeWorld) -> dict:
    await say(world, "remove payments --env production --reason Unused --assessment Small")
    return (await world.status("ChangeRequest", "payments-1.1.0-production-remove"))["plans"][0]


async def test_a_removal_after_a_failed_rollback_names_what_runs(fake: FakeWorld) -> None:
    await half_rolled_back(fake)
    assert (await plan_of_removal(fake))["summary"].endswith(
        "payments-web: removed, revision 2 of payments-1.1.0, "
        "with whatever the failed revision 3 of payments-1.0.0 has left"
    )


async def test_a_removal_from_clusters_that_differ_is_no_change_of_version(fake: FakeWorld) -> None:
    await left_in_the_first_cluster(fake)
    assert not [each for each in (await plan_of_removal(fake))["riskReasons"] if "version" in each]
