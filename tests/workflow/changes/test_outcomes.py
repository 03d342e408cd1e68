"""What became of a release is told from what the operator has written, in one wording."""

from datetime import UTC, timedelta
from zoneinfo import ZoneInfo

import pytest

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.kinds import BY_NAME
from lockflight.api.release import Release, ReleaseType
from lockflight.insight.promotions.pipeline import Pipeline
from lockflight.insight.releases.timeline import progress
from lockflight.policy.changes.background.text import story_of
from lockflight.policy.history.outcome import State
from lockflight.policy.history.outcomes import Outcomes
from lockflight.policy.history.trail import SealedOutcomes
from lockflight.web.objects import Objects
from tests.workflow.promotions.test_leaving import promoted
from tests.workflow.promotions.test_metrics import EMERGENCIES, WATCH, MeasuredWorld
from tests.workflow.promotions.test_waves import approved, failed_in_us, regions
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld


def outcome(world, version):
    return Outcomes(world.cluster.everything()).of_release("payments", f"payments-{version}", "production")


def words(world, version):
    """What is said of a version, with TIME for when it happened."""
    found = outcome(world, version)
    return found and found.describe(UTC, found.at).replace(f"{found.at:%H:%M}", "TIME")


async def deployed(*versions):
    await (world := FakeWorld()).environment("production", PRODUCTION | EMERGENCIES)
    for version in versions:
        await approved(world, version, strategy="Uninstall" if version == versions[0] else "HelmRollback")
    return world


async def act(world, action, version, change, *, role=None):
    await world.promote(
        f"payments-{version}",
        "production",
        name=f"under-{change}-{action.lower()}",
        action=action,
        changeRequestRef={"name": change},
    )
    await world.settle()
    if role:
        await world.approve(change, "erin", role=role)
    await world.advance(seconds=10)


async def test_a_release_that_is_rolled_back_and_deployed_again_runs_and_keeps_its_past():
    world = await deployed("1.0.0", "1.1.0")
    assert (words(world, "1.0.0"), words(world, "1.1.0")) == ("Replaced by 1.1.0 at TIME", "Runs")

    await act(world, "Rollback", "1.0.0", "chg-1.1.0")
    assert (words(world, "1.0.0"), words(world, "1.1.0")) == ("Runs", "Rolled back by jo at TIME")
    rolled_back = outcome(world, "1.1.0")
    assert rolled_back.reason is None, "the reason of its change is why it was deployed"
    assert Outcomes(world.cluster.everything()).undone_by(rolled_back.ended_by) == (rolled_back,)

    await world.change("again", "payments-1.1.0", "HelmRollback")
    await act(world, "Deploy", "1.1.0", "again", role="cab")
    outcomes = Outcomes(world.cluster.everything())
    assert words(world, "1.1.0") == "Runs"
    assert outcomes.setbacks("payments", "payments-1.1.0", "production") == (rolled_back,)
    changes = {each.metadata.name: each for each in world.cluster.everything() if isinstance(each, ChangeRequest)}
    assert outcomes.of_change(changes["chg-1.1.0"]) == (rolled_back,)
    assert [each.state for each in outcomes.of_change(changes["again"])] == [State.RUNS]


async def test_an_emergency_rollback_undoes_every_release_that_it_goes_back_beyond():
    world = await deployed("1.0.0", "1.1.0", "1.2.0")
    await world.emergency("inc", "payments-1.0.0", "Manual", reason="Refunds are paid twice")
    await act(world, "Rollback", "1.0.0", "inc", role="cab")
    assert {words(world, "1.1.0"), words(world, "1.2.0")} == {"Rolled back by jo at TIME in an emergency"}
    assert outcome(world, "1.2.0").explain().endswith(" UTC in an emergency: Refunds are paid twice")


async def test_a_failed_deployment_is_backed_out_and_the_release_before_still_runs():
    world = await deployed("1.0.0")
    world.helm.fail("payments-app")
    await approved(world, "1.1.0", strategy="HelmRollback")
    assert (words(world, "1.0.0"), words(world, "1.1.0")) == ("Runs", "Rolled back after a failure at TIME")


async def test_a_failed_watch_period_rolls_back_automatically():
    await (world := MeasuredWorld()).upgrade("production", WATCH)
    world.prometheus.report(0.2)
    await world.minutes(3)
    assert words(world, "1.1.0") == "Rolled back automatically at TIME"


async def test_a_removal_names_who_asked_for_it():
    world = await deployed("1.0.0")
    await world.change("off", "payments-1.0.0", "Manual", action="Remove")
    await act(world, "Remove", "1.0.0", "off", role="cab")
    assert words(world, "1.0.0") == "Removed by jo at TIME"


async def test_clusters_that_differ_are_named():
    await failed_in_us(world := FakeWorld())
    assert words(world, "1.0.0") == "Runs only in us"
    assert words(world, "1.1.0") == "Rolled back after a failure at TIME (in us); still runs in eu"
    await act(world, "Rollback", "1.0.0", "chg-1.1.0")
    assert (words(world, "1.0.0"), words(world, "1.1.0")) == ("Runs", "Rolled back by jo at TIME")


async def test_the_environment_knows_what_deleted_promotions_have_left():
    world = await deployed("1.0.0", "1.1.0")
    await world.delete("Promotion", "payments-1.1.0-production")
    assert (words(world, "1.0.0"), words(world, "1.1.0")) == ("Replaced by 1.1.0 at TIME", "Runs")


async def test_a_rollback_stays_one_when_its_promotion_is_deleted():
    world = await deployed("1.0.0", "1.1.0")
    await act(world, "Rollback", "1.0.0", "chg-1.1.0")
    await world.delete("Promotion", "under-chg-1.1.0-rollback")
    assert (words(world, "1.0.0"), words(world, "1.1.0")) == ("Runs", "Rolled back at TIME")


async def test_a_release_does_not_run_again_when_the_promotion_that_removed_it_is_deleted():
    world = await deployed("1.0.0")
    await world.change("off", "payments-1.0.0", "Manual", action="Remove")
    await act(world, "Remove", "1.0.0", "off", role="cab")
    await world.delete("Promotion", "under-off-remove")
    assert words(world, "1.0.0") == "Not known to run"


def without_promotions(world, is_deleted):
    objects = world.cluster.everything()
    return Outcomes(each for each in objects if not (each.kind == "Promotion" and is_deleted(each)))


async def test_a_rollback_undoes_a_release_between_whose_promotion_is_deleted():
    world = await deployed("1.0.0", "1.1.0", "1.2.0")
    await world.emergency("inc", "payments-1.0.0", "Manual", reason="x")
    await act(world, "Rollback", "1.0.0", "inc", role="cab")
    outcomes = without_promotions(world, lambda each: each.spec.release_ref.name == "payments-1.1.0")
    assert outcomes.of_release("payments", "payments-1.1.0", "production").state is State.ROLLED_BACK


async def test_without_promotions_a_release_runs_only_in_the_clusters_that_show_it():
    await failed_in_us(world := FakeWorld())
    found = without_promotions(world, lambda _: True).of_release("payments", "payments-1.0.0", "production")
    assert (found.state, found.clusters) == (State.RUNS, ("us",))


async def test_the_records_say_that_the_copy_in_a_former_cluster_was_removed():
    await regions(world := FakeWorld(), INTEGRATION, target={"clusters": ["eu"]})
    await promoted(world, release := await world.release("1.0.0"), "first", "production")
    await world.edit("Environment", "production", target={"clusters": ["us"]})
    await promoted(world, await world.release("1.1.0"), "move", "production")
    await promoted(world, release, "copy", "production", action="Remove", removal={"leftIn": "eu/payments-production"})
    records = sorted(world.records(), key=lambda each: each.spec.sequence)
    first, moved, _ = (each for each in records if each.spec.action == "Applied")
    assert [SealedOutcomes(records).of(each).state for each in (first, moved)] == [State.REMOVED, State.RUNS]


async def test_a_release_keeps_running_while_the_environment_still_shows_one_that_was_backed_out():
    world = await deployed("1.0.0")
    world.helm.fail("payments-app")
    await approved(world, "1.1.0", strategy="HelmRollback")
    failed = outcome(world, "1.1.0").promotion
    environment = world.process.store.get(Environment, "payments", "production")
    row = environment.status.targets[0].with_fields(
        release="payments-1.1.0", promotion_uid=failed.metadata.uid, deployed_at=failed.status.finished_at
    )
    behind = environment.with_fields(status=environment.status.with_fields(targets=(row,)))
    outcomes = Outcomes((*world.cluster.everything(), behind)).of_application("payments", "payments", "production")
    assert [each.state for each in outcomes] == [State.RUNS, State.BACKED_OUT]


async def test_the_day_is_named_unless_it_is_today():
    replaced, zone = outcome(await deployed("1.0.0", "1.1.0"), "1.0.0"), ZoneInfo("Asia/Tokyo")
    local = replaced.at.astimezone(zone)
    assert replaced.describe(zone, replaced.at + timedelta(days=1)).endswith(f"on Dec {local.day} at {local:%H:%M}")
    assert f"Dec {local.day}, 2026, at" in replaced.describe(zone, replaced.at + timedelta(days=60))
    assert replaced.describe(zone).endswith(f"on {local:%Y-%m-%d} at {local:%H:%M} JST")


async def test_a_rollback_stays_one_when_the_promotion_that_it_undid_is_deleted():
    world = await deployed("1.0.0", "1.1.0")
    await act(world, "Rollback", "1.0.0", "chg-1.1.0")
    await world.delete("Promotion", "payments-1.1.0-production")
    await world.change("again", "payments-1.1.0", "HelmRollback")
    await world.advance(seconds=10)
    assert (words(world, "1.0.0"), words(world, "1.1.0")) == ("Runs", "Rolled back by jo at TIME")

    pages, store = Objects(), world.process.store
    for each in world.cluster.everything():
        if each.kind != "AuditRecord":
            pages.put(BY_NAME[each.kind], each.dump())
    pipeline = Pipeline(pages.stack("payments"), world.clock.now(), UTC)
    (state,) = progress(pipeline, store.get(Release, "payments", "payments-1.1.0"), ())
    assert state.text.startswith("Rolled back by jo at ")

    again = store.get(ChangeRequest, "payments", "again")
    assert [each.title().partition(" on ")[0] for each in story_of(again).concerns] == ["Rolled back by jo"]


@pytest.mark.parametrize(("tier", "state"), [(Tier.UAT, State.REPLACED), (Tier.PRODUCTION, State.ROLLED_BACK)])
async def test_only_below_production_is_a_lower_hotfix_no_rollback_when_its_promotion_is_deleted(tier, state):
    world = await deployed("1.1.0")
    store = world.process.store
    release, environment = (
        store.get(Release, "payments", "payments-1.1.0"),
        store.get(Environment, "payments", "production"),
    )
    hotfix = release.with_fields(
        metadata=release.metadata.with_fields(name="fix"),
        spec=release.spec.with_fields(version="1.0.1", type=ReleaseType.HOTFIX),
    )
    (target,) = environment.status.targets
    later = target.with_fields(release="fix", deployed_at=target.deployed_at + timedelta(hours=1))
    fixed = environment.with_fields(
        spec=environment.spec.with_fields(tier=tier), status=environment.status.with_fields(targets=(later,))
    )
    outcomes = Outcomes((*world.cluster.everything(), hotfix, fixed))
    assert outcomes.of_release("payments", "payments-1.1.0", "production").state is state
