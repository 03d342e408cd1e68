"""What people do to a deployment that has begun takes effect, or they are told that it does not."""

from dataclasses import replace
from pathlib import Path

import pytest

from tests.fakes.metrics_servers import FakeMetricsServers
from tests.workflow.company import Company, live
from tests.workflow.fixes import candidate_accepted
from tests.workflow.measured import RULE, WATCH, MeasuredWorld
from tests.workflow.promotions.test_waves import APP, versions
from tests.workflow.reader import Reader
from tests.workflow.targets.test_clusters import connect
from tests.workflow.targets.test_drift import look

RELEASE, PROMOTION = "payments-1.1.0", "payments-1.1.0-production"
ROLLBACK = "rollback payments --env production"
MEASURED = {"exit": {"verification": [{"name": "errors", "metrics": {**RULE, "count": 10}}]}}
REPORTED = {"exit": {"verification": [{"name": "pen-test", "external": {"role": "qa"}}]}}
_IN_TWO_CLUSTERS: list[Company] = []


async def edit_production(company: Company, **spec: object) -> None:
    await company.edit("Environment", "production", **spec)
    await company.settle()
    await company.approve_rules()


async def in_two_clusters(folder: Path) -> Company:
    """Like ``live``, with production in eu and, two hours later, in us."""
    if not _IN_TWO_CLUSTERS:
        _IN_TWO_CLUSTERS.append(await _after_first_train(folder))
    return await _IN_TWO_CLUSTERS[0].copy()


async def _after_first_train(folder: Path) -> Company:
    company = Company(folder, "2027-01-11T09:00", "--first-release", "2027-01-26")
    for name in ("eu", "us"):
        await connect(company, name)
        company.cluster.put_namespace(
            f"{name}/payments-production", stack="payments", environment="production", tier="Production"
        )
    await edit_production(company, target={"clusters": ["eu", "us"], "pauseBetweenClusters": "2h"})
    release = await company.tested("1.0.0")
    await company.until("2027-01-20")
    await company.accept(release, "business")
    await company.approved("chg-1", release)
    await company.until("2027-01-26")
    await company.advance(hours=3)
    await company.until("2027-02-01")
    return company


async def started(company: Company, strategy: str = "HelmRollback", **rules: object) -> Company:
    """February 23 at 10:00: the deployment of 1.1.0 under chg-2 has just begun."""
    deps, company.prometheus = company.process.deps, FakeMetricsServers(company.clock)
    deps.metrics_servers = company.prometheus
    deps.options = replace(deps.options, metrics_servers=MeasuredWorld.servers)
    await company.review("chg-1")
    await edit_production(company, **rules)
    await company.approved("chg-2", await candidate_accepted(company), strategy)
    await company.until("2027-02-23")
    return company


async def fail_rollback_in_us(company: Company) -> str:
    """Roll back, which only succeeds in eu. Returns the promotion's message."""
    roll_back = company.helm.rollback

    async def failing(namespace, *arguments, **options):
        if namespace.startswith("us/"):
            company.helm.fail(APP)
        return await roll_back(namespace, *arguments, **options)

    await company.advance(hours=3)
    await company.advance(minutes=1)
    company.helm.rollback = failing
    printed = await company.run("jo", f"{ROLLBACK} --reason Errors")
    del company.helm.rollback
    await company.advance(minutes=1)
    return await company.succeeded_message(printed.partition("promotions.lockflight.dev/")[2].split()[0])


@pytest.mark.parametrize("way_on", ["revert", "accept"])
async def test_the_next_cluster_waits_if_the_release_was_replaced_by_hand_in_the_first(tmp_path, way_on):
    company = await started(await in_two_clusters(tmp_path))
    company.helm.upgrade_by_hand("eu/payments-production", APP, image="registry.example/old:1")
    await look(company)
    await company.advance(hours=3)
    assert versions(company)["us"] == "1.0.0"
    if way_on == "revert":
        await company.run("jo", "drift revert --env production")
        await look(company)
    else:
        await company.run("jo", "drift accept --env production --change chg-2")
        await Reader(company, RELEASE).follow(until="approve")
        await company.run("cora", "approve chg-2 --role cab")
    await look(company)
    assert versions(company)["us"] == "1.1.0"


@pytest.mark.parametrize(
    ("person", "stop"),
    [
        ("jo", f"hold {RELEASE} --reason Leak"),
        ("petra", "hold --env production --reason Leak"),
        ("jo", "change hold chg-2 --reason Leak"),
        ("jo", "change cancel chg-2 --reason Leak"),
        ("chris", "reject chg-2 --role cab --reason Leak"),
        ("carl", "withdraw chg-2 --role cab"),
    ],
)
async def test_a_stop_during_the_verification_says_that_it_comes_too_late(tmp_path, person, stop):
    company = await started(await live(tmp_path), **MEASURED)
    printed = await company.run(person, stop)
    assert f"abort {PROMOTION}" in printed
    await company.run("jo", f"abort {PROMOTION}")
    assert await company.running("production") == {"app": "1.0.0"}


async def test_a_freeze_that_aborts_names_what_it_leaves_to_be_verified(tmp_path):
    company = await started(await live(tmp_path), **REPORTED)
    await Reader(company, RELEASE).obey(
        (await company.run("rita", "freeze now --abort --reason INC-7 --time-zone UTC")).partition("\n")[2]
    )
    assert await company.running("production") == {"app": "1.0.0"}


async def test_a_freeze_says_nothing_of_a_deployment_in_another_tier(tmp_path):
    company = await started(await live(tmp_path), **REPORTED)
    assert PROMOTION not in await company.run("rita", "freeze now --abort --tier UAT --reason INC-7 --time-zone UTC")


async def test_nobody_is_told_to_abort_what_has_just_been_aborted(tmp_path):
    company = await started(await live(tmp_path), **MEASURED)
    await company.edit("Promotion", PROMOTION, abort=True)
    assert f"abort {PROMOTION}" not in await company.run("jo", f"hold {RELEASE} --reason Leak")


@pytest.mark.parametrize("stop", [f"abort {PROMOTION}", "freeze now --abort --reason INC-7 --time-zone UTC"])
async def test_an_abort_between_clusters_says_that_the_first_keeps_the_release(tmp_path, stop):
    company = await started(await in_two_clusters(tmp_path))
    assert f"stays deployed in eu: to undo that, run lockflight -n payments {ROLLBACK}" in await company.run("jo", stop)
    await company.run("jo", ROLLBACK)
    assert versions(company) == {"eu": "1.0.0", "us": "1.0.0"}


async def test_an_abort_says_so_if_the_rollback_plan_is_not_for_the_operator(tmp_path):
    company = await started(await live(tmp_path), "Manual", **MEASURED)
    printed = await company.run("jo", f"abort {PROMOTION}")
    assert await company.running("production") == {"app": "1.1.0"}
    assert "nothing is backed out" in printed


async def test_the_record_of_a_change_dates_its_deployment_from_the_first_cluster(tmp_path):
    company = await started(await in_two_clusters(tmp_path))
    await company.advance(hours=3)
    report = await company.run("jo", "report change chg-2")
    assert "| Carried out | deployment to production on 2027-02-23 10:00 CET" in report
    assert "| 2027-02-23 10:00 CET | Deployment to production |" in report


@pytest.mark.parametrize("adviser", ["why", "promotion"])
async def test_a_rollback_that_has_failed_in_the_second_cluster_is_completed_as_advised(tmp_path, adviser):
    company = await started(await in_two_clusters(tmp_path))
    message = await fail_rollback_in_us(company)
    assert versions(company) == {"eu": "1.0.0", "us": "1.1.0"}
    reader = Reader(company, RELEASE)
    await (reader.follow(until=ROLLBACK) if adviser == "why" else reader.obey(message))
    assert versions(company) == {"eu": "1.0.0", "us": "1.0.0"}


async def test_repeating_half_a_rollback_does_not_go_back_further(tmp_path):
    company = await started(await in_two_clusters(tmp_path))
    await company.advance(hours=3)
    await company.review("chg-2")
    release = await company.tested("1.2.0")
    await company.until("2027-03-17")
    await company.accept(release, "business")
    await company.approved("chg-3", release, "HelmRollback")
    await company.until("2027-03-23")
    await fail_rollback_in_us(company)
    assert "back from payments-1.2.0 to payments-1.1.0" in await company.run("jo", ROLLBACK, exit_code=None)
    assert versions(company) == {"eu": "1.1.0", "us": "1.1.0"}


async def test_an_unhealthy_release_names_what_its_rollback_waits_for(tmp_path):
    company = await started(await live(tmp_path), **WATCH)
    await company.run("petra", "hold --env production --reason Errors")
    company.prometheus.report(0.9)
    await company.advance(minutes=5)
    for kind, name in (("Release", RELEASE), ("ChangeRequest", "chg-2")):
        assert "unhold --env production" in (await company.status(kind, name))["nextSteps"][0]["command"]


async def test_a_change_that_is_rejected_between_clusters_is_not_to_be_promoted_again(tmp_path):
    company = await started(await in_two_clusters(tmp_path), **WATCH)
    await company.run("chris", "reject chg-2 --role cab --reason Risky")
    await company.advance(minutes=1)
    await Reader(company, RELEASE).follow(until="change new")
