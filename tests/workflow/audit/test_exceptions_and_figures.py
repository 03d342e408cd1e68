"""The quarter's overview, the population, and the delivery figures say what happened in production."""

from datetime import timedelta
from zoneinfo import ZoneInfo

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import Release
from lockflight.insight.audit.overview import Completeness, audit_overview
from lockflight.insight.audit.population import recorded_changes
from lockflight.policy.history.deliveries import DeliveryRecords
from lockflight.policy.history.delivery_figures import ENDS, FinalResult, deliveries, recent_figures
from lockflight.writers import markdown
from tests.workflow.promotions.test_metrics import WATCH, MeasuredWorld, verified
from tests.workflow.promotions.test_waves import approved, failed_in_us, regions
from tests.workflow.world import PRODUCTION


async def unhealthy_and_left(world):
    await world.upgrade("production", WATCH, strategy="Manual")
    world.prometheus.report(0.2)
    await world.minutes(2)


async def aborted_and_rolled_back(world):
    promotion = await world.upgrade("production", verified(count=30, allowedFailures=20))
    world.prometheus.report(0.5)
    await world.minutes(3)
    await world.edit("Promotion", promotion, abort=True)
    await world.settle()


async def expired_between_clusters(world):
    await regions(world)
    await approved(world)
    await world.freeze()
    await world.advance(days=8)


def quarter(world):
    return world.clock.now() - timedelta(days=90), world.clock.now() + timedelta(days=1)


def figures(world):
    """The figures according to the objects. The audit trail has to tell the same once the finished ones are gone."""
    promotions, releases, changes = (
        [each for each in world.cluster.everything() if isinstance(each, kind)]
        for kind in (Promotion, Release, ChangeRequest)
    )
    specs = [each.spec for each in world.records() if each.spec.stack == world.stack]
    as_released = [spec.with_fields(facts={k: v for k, v in spec.facts.items() if k != "course"}) for spec in specs]
    unfinished = [each for each in promotions if not each.status.phase.final]

    def of(history):
        return recent_figures(history, ["production"], world.clock.now())

    of_objects = of(DeliveryRecords().history(promotions, releases, changes))
    for recorded in map(DeliveryRecords, (specs, as_released)):
        assert (of(recorded.history(unfinished, (), ())), recorded.has_unreadable) == (of_objects, False)
    return of_objects[0].figures


@pytest.mark.parametrize("story", [unhealthy_and_left, aborted_and_rolled_back, expired_between_clusters])
async def test_a_deployment_that_went_wrong_is_an_exception(story):
    await story(world := MeasuredWorld())
    overview = audit_overview(world.records(), *quarter(world), Completeness("complete"), ZoneInfo("UTC"))
    assert "There were no exceptions" not in markdown.write(overview)


async def test_the_population_tells_the_cluster_that_runs_the_release_from_the_one_that_failed():
    await failed_in_us(world := MeasuredWorld())
    outcomes = [each.outcome for each in recorded_changes(world.records(), *quarter(world)) if "1.1.0" in each.what]
    assert outcomes != ["Failed", "Failed"], "eu runs 1.1.0, and no row names its cluster"


async def test_a_deployment_that_was_aborted_and_rolled_back_is_a_failed_change():
    await aborted_and_rolled_back(world := MeasuredWorld())
    assert figures(world).failure_ratio == 0.5


async def test_recovery_ends_with_the_automatic_rollback():
    world = MeasuredWorld()
    await world.environment("production", PRODUCTION)
    await world.deploy("1.0.0", "production")
    world.helm.fail("payments-app")
    assert await world.phase(await world.deploy("1.1.0", "production")) == "RolledBack"
    await world.advance(days=14)
    await world.deploy("1.2.0", "production")
    assert (figures(world).recovery_time or timedelta()) < timedelta(hours=1)


def exceptions(world):
    """Place and outcome of what the overview lists as gone wrong."""
    overview = audit_overview(world.records(), *quarter(world), Completeness("complete"), ZoneInfo("UTC"))
    section = markdown.write(overview).partition("failed deployments and rollbacks")[2].partition("\n#")[0]
    rows = [[cell.strip() for cell in line.split("|")] for line in section.splitlines() if "payments" in line]
    return [(cells[3].replace("\\", ""), cells[7]) for cells in rows]


def test_every_final_phase_is_classified():
    assert set(ENDS) == {phase for phase in Phase if phase.final}


async def test_reports_and_figures_agree_about_every_final_phase():
    await (world := MeasuredWorld()).environment("production", PRODUCTION)
    await world.deploy("1.0.0", "production")
    (applied,), (finished,) = world.records(AuditAction.APPLIED), world.records(AuditAction.FINISHED)
    for phase in (each for each in Phase if each.final):
        ended = finished.with_fields(spec=finished.spec.with_fields(facts={"phase": phase.value}))
        (change,) = recorded_changes([applied, ended], *quarter(world))
        assert (change.outcome, change.went_wrong) == (phase.value, ENDS[phase] is not FinalResult.SUCCESS)


async def test_each_cluster_has_its_own_outcome():
    await failed_in_us(world := MeasuredWorld())
    changes = [each for each in recorded_changes(world.records(), *quarter(world)) if "1.1.0" in each.what]
    assert [(each.cluster, each.outcome) for each in changes] == [("eu", "Succeeded"), ("us", "RolledBack")]
    assert exceptions(world) == [("production (us)", "RolledBack")]
    assert figures(world).recovery_time < timedelta(minutes=1), "it was broken only since it began in us"


async def test_a_cluster_that_was_never_reached_is_an_exception_but_no_failure():
    await expired_between_clusters(world := MeasuredWorld())
    assert exceptions(world) == [("production (us)", "Expired before it started there")]
    assert figures(world).failure_ratio == 0


async def test_a_watch_period_without_a_result_is_an_exception():
    await (world := MeasuredWorld()).upgrade("production", WATCH)
    world.prometheus.go_down()
    await world.advance(hours=3)
    await world.advance(hours=3)
    assert exceptions(world) == [("production", "Unwatched")]


async def test_a_rollback_under_another_change_makes_the_deployment_a_failure():
    await (world := MeasuredWorld()).upgrade("production", {})
    await world.advance(hours=1)
    await world.emergency("back", "payments-1.0.0", "HelmRollback")
    await world.settle()
    await world.approve("back")
    await world.promote(
        "payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "back"}
    )
    await world.minutes(1)
    assert (await world.phase("back"), figures(world).failure_ratio) == ("Succeeded", 0.5)


async def test_a_cluster_that_fails_its_watch_period_is_an_exception_and_a_failure():
    await regions(world := MeasuredWorld(), PRODUCTION | WATCH)
    await approved(world)
    world.prometheus.report(0.5)
    await world.minutes(5)
    assert exceptions(world) == [
        ("production (eu)", "Unhealthy"),
        ("production (us)", "Failed before it started there"),
    ]
    assert figures(world).failure_ratio == 1


async def test_a_rollback_under_a_change_with_the_name_of_a_deleted_one_fails_no_earlier_deployment():
    await (world := MeasuredWorld()).environment("production", PRODUCTION)
    for version in ("1.0.0", "1.1.0"):
        await world.change(
            "chg", release := await world.release(version), "HelmRollback" if version == "1.1.0" else "Uninstall"
        )
        await world.promote(release, "production")
        await world.settle()
        await world.approve("chg")
        await world.advance(hours=1)
        if version == "1.0.0":
            await world.delete("ChangeRequest", "chg")
    await world.promote(
        "payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "chg"}
    )
    await world.minutes(1)
    assert await world.phase("back") == "Succeeded"
    history = (await world.process.deps.audit.deliveries(world.stack)).history((), (), ())
    counted = deliveries(history, ["production"])
    assert [each.failed for each in counted] == [False, True]
