"""Releases are judged by their metrics: in a verification, during a soak, and in a watch period."""

from datetime import datetime, timedelta

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.environment import Environment
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.insight.audit.population import recorded_changes
from lockflight.operations.promotions.deployed import why_deploy_again
from lockflight.policy.common.request import Request
from lockflight.policy.history.deliveries import DeliveryRecords
from lockflight.policy.history.delivery_figures import deliveries, recoveries
from lockflight.policy.promotions.analysis.servers import MetricsServer
from lockflight.policy.promotions.expected_duration import expected_duration
from lockflight.ports.metrics_servers import InvalidQueryError
from lockflight.workflow.gates.stored_input import build_gate_input
from tests.workflow.measured import EMERGENCIES, ERRORS, WATCH, MeasuredWorld, verified
from tests.workflow.played_once import played_once
from tests.workflow.promotions.test_waves import approved, regions, versions
from tests.workflow.test_standard import stack as catalog
from tests.workflow.test_standard import standard
from tests.workflow.world import INTEGRATION, PRODUCTION, UAT


@pytest.fixture
def world():
    return MeasuredWorld()


# The verification


async def test_a_healthy_release_is_verified_and_nothing_is_held_while_it_waits(world):
    promotion = await world.upgrade("integration", verified())
    await world.minutes(2)
    assert await world.phase(promotion) == "Verifying"
    assert not world.process.deps.executions.uids
    deps = world.process.deps
    gate_input = build_gate_input(deps, Request.of(deps.store.get(Promotion, "payments", promotion)))
    assert expected_duration(gate_input).explanation.endswith("plus 3m for metrics")
    assert "errors: 2 of 3 measurements; 0 now" in (await world.status("Promotion", promotion))["waitsFor"]
    calls = len(world.helm.calls)
    # A change of the values would make a resumed deployment roll back.
    await world.edit("Environment", "integration", values={"replicas": 3})
    await world.minutes(1)
    assert (await world.phase(promotion), len(world.helm.calls)) == ("Succeeded", calls)
    (recorded,) = (each["analysis"] for each in world.records(AuditAction.VERIFIED)[-1].spec.facts["verification"][1:])
    assert recorded["query"] == r'errors{namespace="payments-integration",version=~"1\\.1\\.0"}'
    assert [(each["value"], each["outcome"]) for each in recorded["measurements"]] == [("0", "Healthy")] * 3


async def test_a_bad_release_is_rolled_back_after_its_allowed_failures(world):
    promotion = await world.upgrade("integration", verified(allowedFailures=1))
    world.prometheus.report(0.2)
    await world.minutes(1)
    assert await world.phase(promotion) == "Verifying"
    await world.minutes(1)
    assert (await world.phase(promotion), await world.running("integration")) == ("RolledBack", {"app": "1.0.0"})
    assert "is not at most 0.01 (2 times; 1 allowed)" in await world.succeeded_message(promotion)
    (recorded,) = world.records(AuditAction.FINISHED)[-1].spec.facts["analyses"]
    assert [each["value"] for each in recorded["measurements"]] == ["0.2", "0.2"]


async def test_a_failure_while_the_operator_was_down_is_found(world):
    promotion = await world.upgrade("integration", verified(count=10))
    world.clock.advance(timedelta(minutes=2))
    world.prometheus.report(0.2)
    world.clock.advance(timedelta(minutes=1))
    world.prometheus.report(0)
    world.clock.advance(timedelta(hours=2))
    await world.restart()
    assert await world.phase(promotion) == "RolledBack"
    assert [each["value"] for each in (await world.analysis(promotion))["measurements"]] == ["0", "0", "0.2"]


async def test_an_outage_holds_the_promotion_and_its_gap_is_filled(world):
    promotion = await world.upgrade("integration", verified())
    world.prometheus.go_down()
    await world.minutes(10)
    assert (await world.condition("Promotion", promotion, "Succeeded"))["reason"] == "MetricsUnavailable"
    assert "metrics server main did not answer" in (await world.status("Promotion", promotion))["waitsFor"]
    world.prometheus.error = None
    await world.minutes(1)
    assert await world.phase(promotion) == "Succeeded"


@pytest.mark.parametrize(
    ("values", "says"),
    [(None, "did not answer"), ((), "send traffic"), (("nan",), "divides by zero"), ((0, 0), "sum() or max()")],
)
async def test_without_a_value_production_is_neither_verified_nor_rolled_back(world, values, says):
    promotion = await world.upgrade("production", verified(outageTimeout="3m"))
    world.prometheus.go_down() if values is None else world.prometheus.report(*values)
    await world.minutes(3)
    assert await world.phase(promotion) == "Verifying"
    await world.minutes(1)
    assert (await world.phase(promotion), await world.running("production")) == ("Failed", {"app": "1.1.0"})
    message = await world.succeeded_message(promotion)
    assert says in message
    assert "metrics server main" in message
    assert "verifiedAt" not in await world.status("Promotion", promotion)


@pytest.mark.parametrize("by_freeze", [False, True])
async def test_an_abort_during_the_analysis_rolls_back(world, by_freeze):
    promotion = await world.upgrade("integration", verified())
    if by_freeze:
        start = f"{world.clock.now() + timedelta(seconds=30):%Y-%m-%dT%H:%M:%S}"
        await world.create(
            "FreezeWindow", "stop", {"reason": "stop", "timeZone": "UTC", "start": start, "onRunning": "Abort"}
        )
    else:
        await world.edit("Promotion", promotion, abort=True)
    await world.minutes(1)
    assert (await world.phase(promotion), await world.running("integration")) == ("Aborted", {"app": "1.0.0"})
    assert (await world.analysis(promotion))["state"] == "Canceled"


async def test_a_rollback_does_not_wait_for_an_outage_but_a_deployment_does(world):
    promotion = await world.upgrade("production", verified())
    world.prometheus.go_down()
    await world.minutes(1)
    rollback = await world.promote(
        "payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "chg-1.1.0"}
    )
    await world.settle()
    assert (await world.phase(promotion), await world.phase(rollback)) == ("Superseded", "Succeeded")
    assert await world.running("production") == {"app": "1.0.0"}
    await world.deploy("1.2.0", "production")
    assert await world.gate(await world.deploy("1.3.0", "production"), "Concurrency") == "TargetBusy"


async def test_an_emergency_goes_ahead_and_is_recorded_as_not_measured(world):
    promotion = await world.upgrade("production", verified())
    world.prometheus.go_down()
    fix = await world.deploy("1.1.1", "production", raise_change=world.emergency)
    assert (await world.phase(promotion), await world.phase(fix)) == ("Superseded", "Verifying")
    await world.minutes(3)
    assert await world.phase(fix) == "Succeeded"
    check = (await world.status("Promotion", fix))["verification"][1]
    assert (check["state"], check["analysis"]["state"]) == ("Ignored", "Inconclusive")


async def test_a_relative_threshold_compares_with_the_previous_version(world):
    world.prometheus.report(0.1, matching=r"1\\.0\\.0")
    promotion = await world.upgrade(
        "integration", verified(threshold={"max": 1, "relative": {"maxIncreasePercent": 20}})
    )
    world.prometheus.report(0.13, matching=r"1\\.1\\.0")
    await world.minutes(1)
    assert "is not at most 0.12 (0.1 before the deployment)" in await world.succeeded_message(promotion)


async def test_external_verification_follows_the_metrics(world):
    checks = [{"name": "pen-test", "external": {"role": "security"}}, *verified()["exit"]["verification"]]
    promotion = await world.upgrade("integration", {"exit": {"verification": checks}})
    assert await world.phase(promotion) == "Verifying"
    await world.minutes(3)
    assert await world.phase(promotion) == "AwaitingVerification"


@pytest.mark.parametrize(
    ("rule", "error", "says"),
    [
        ({"query": "errors_{application}"}, None, "only allowed in the value of a label matcher"),
        ({"server": "theirs"}, None, "there is no metrics server theirs for stack payments"),
        ({}, InvalidQueryError("metrics server main refuses the query: parse error"), "parse error"),
    ],
)
async def test_an_invalid_query_is_reported_on_the_environment_and_nothing_is_deployed(world, rule, error, says):
    world.servers += (MetricsServer(name="theirs", url="http://theirs.example", stacks=("loans",)),)
    await world.restart()
    world.prometheus.error = error
    await world.environment("integration", INTEGRATION | verified(**rule))
    await world.settle()
    assert says in (await world.condition("Environment", "integration", "Ready"))["message"]
    promotion = await world.deploy("1.0.0")
    assert await world.gate(promotion, "Rules") == "QueryInvalid"
    assert all(server.name == "main" for server, _, _ in world.prometheus.asked)
    await world.environment("integration", INTEGRATION)
    await world.settle()
    assert await world.phase(promotion) == "Succeeded"
    assert await world.condition("Environment", "integration", "MetricsValid") is None


# The soak


@played_once
async def soaking(world, **check):
    """1.0.0 is signed off in uat, and approved for production."""
    await world.environment("uat", UAT)
    rules = {"promotesFrom": ["uat"], "soak": "10m", "soakMetrics": [ERRORS | check]}
    await world.environment("production", PRODUCTION | EMERGENCIES | rules)
    upstream = await world.deploy("1.0.0", "uat")
    await world.sign_off(upstream, "bea")
    await world.change("chg-1", "payments-1.0.0")
    await world.settle()
    await world.approve("chg-1")
    promotion = await world.promote("payments-1.0.0", "production")
    await world.settle()
    return upstream, promotion


async def test_a_healthy_soak_opens_the_gate_when_the_forecast_said(world):
    upstream, promotion = await soaking(world, initialDelay="2m")
    verified_at = datetime.fromisoformat((await world.status("Promotion", upstream))["verifiedAt"])
    forecast = (await world.status("Promotion", promotion))["forecast"]["earliestStart"]
    assert datetime.fromisoformat(forecast) == verified_at + timedelta(minutes=12)
    await world.minutes(5)
    await world.restart()
    await world.minutes(6)
    assert await world.gate(promotion, "Soak") == "Soaking"
    await world.minutes(1)
    assert await world.phase(promotion) == "Succeeded"
    (record,) = world.records(AuditAction.MEASURED)
    (analysis,) = record.spec.facts["analyses"]
    assert (analysis["healthy"], 'namespace="payments-uat"' in analysis["query"]) == (10, True)


async def test_an_unhealthy_soak_is_not_cured_by_waiting_but_by_another_one(world):
    _, promotion = await soaking(world)
    world.prometheus.report(0.2)
    await world.minutes(2)
    world.prometheus.report(0)
    await world.advance(hours=5)
    await world.restart()
    assert await world.gate(promotion, "Soak") == "UnhealthyUpstream"
    assert [item.title for item in world.news()] == ["payments-1.0.0 in uat is unhealthy in its soak"]
    again = await world.promote("payments-1.0.0", "uat", name="again")
    await world.settle()
    await world.sign_off(again, "bea")
    await world.minutes(9)
    assert await world.gate(promotion, "Soak") == "Soaking"
    await world.minutes(2)
    assert await world.phase(promotion) == "Succeeded"


async def test_time_that_nobody_measured_does_not_count_as_soak(world):
    _, promotion = await soaking(world)
    world.prometheus.report()
    await world.minutes(4)
    world.prometheus.report(0)
    world.prometheus.go_down()
    await world.advance(minutes=7)
    await world.advance(minutes=2)
    world.prometheus.error = None
    await world.advance(seconds=30)
    assert await world.gate(promotion, "Soak") == "Soaking"
    world.prometheus.go_down()
    await world.advance(hours=1)
    assert await world.gate(promotion, "Soak") == "SoakNotMeasured"
    assert "metrics server main did not answer" in await world.succeeded_message(promotion)
    world.prometheus.error = None
    await world.minutes(1)
    assert await world.phase(promotion) == "Succeeded"


async def test_a_soak_without_data_does_not_pass_by_waiting(world):
    _, promotion = await soaking(world, interval="5m")
    await world.minutes(5)
    world.prometheus.report()
    await world.advance(hours=3)
    assert (await world.phase(promotion), await world.running("production")) == ("Waiting", {})


async def test_a_soak_whose_promotion_was_deleted_says_how_to_continue(world):
    upstream, promotion = await soaking(world)
    await world.delete("Promotion", upstream)
    await world.advance(hours=1)
    assert await world.gate(promotion, "Soak") == "SoakNotMeasured"
    assert "lockflight -n payments promote payments-1.0.0 --env uat" in await world.succeeded_message(promotion)
    await world.promote("payments-1.0.0", "uat", name="again")
    await world.settle()
    await world.sign_off("again", "bea")
    await world.advance(minutes=11)
    assert await world.phase(promotion) == "Succeeded"


async def test_a_rule_that_comes_later_is_measured_in_the_past(world):
    await world.environment("uat", UAT)
    upstream = await world.deploy("1.0.0", "uat")
    await world.sign_off(upstream, "bea")
    world.prometheus.report(0.2)
    await world.advance(hours=1)
    world.prometheus.report(0)
    await world.environment(
        "production", PRODUCTION | {"promotesFrom": ["uat"], "soak": "10m", "soakMetrics": [ERRORS]}
    )
    promotion = await world.promote("payments-1.0.0", "production")
    await world.settle()
    assert await world.gate(promotion, "Soak") == "UnhealthyUpstream"


async def test_a_deployment_that_is_rolled_back_restarts_the_soak(world):
    upstream, promotion = await soaking(world)
    await world.minutes(6)
    await world.edit("Environment", "uat", **verified(count=1))
    world.prometheus.report(0.2, matching=r"1\\.1\\.0")
    other = await world.deploy("1.1.0", "uat")
    assert [each["state"] for each in (await world.status("Promotion", upstream))["soak"]] == ["Canceled"]
    await world.minutes(10)
    assert (await world.phase(other), await world.gate(promotion, "Soak")) == ("RolledBack", "Soaking")
    await world.minutes(2)
    assert await world.phase(promotion) == "Succeeded"


# The watch period


async def test_a_change_is_in_implementation_until_its_release_has_been_watched(world):
    promotion = await world.upgrade("production", WATCH)
    await world.advance(minutes=29)
    assert (await world.phase(promotion), (await world.status("ChangeRequest", "chg-1.1.0"))["phase"]) == (
        "Succeeded", "Implement",
    )  # fmt: skip
    assert (await world.status("Promotion", promotion))["inUse"]
    await world.restart()
    await world.minutes(1)
    assert not (await world.status("Promotion", promotion))["inUse"]
    assert ((await world.watched(promotion))["state"], world.news()) == ("Passed", [])
    assert (await world.status("ChangeRequest", "chg-1.1.0"))["phase"] == "Review"


async def test_a_failure_in_the_watch_period_is_rolled_back_under_the_change_even_in_a_freeze(world):
    promotion = await world.upgrade("production", WATCH)
    await world.freeze()
    await world.minutes(3)
    world.prometheus.report(0.2)
    await world.minutes(1)
    watch = await world.watched(promotion)
    assert (await world.phase(watch["rollback"]), await world.running("production")) == ("Succeeded", {"app": "1.0.0"})
    assert len(watch["analyses"][0]["measurements"]) == 4
    actions = [each.spec.action for each in world.records(AuditAction.MEASURED, AuditAction.APPLIED)]
    assert actions[-2:] == [AuditAction.MEASURED, AuditAction.APPLIED]
    assert [item.title for item in world.news()] == [
        "payments-1.1.0 in production is unhealthy in its watch period: rolling back"
    ]
    state = await world.condition("ChangeRequest", "chg-1.1.0", "Approved")
    assert state["message"].startswith("backed out after a failed watch period in production")


@pytest.mark.parametrize(
    ("given", "downtime", "because"),
    [
        ({"strategy": "Manual"}, 0, "the rollback plan of change chg-1.1.0 is Manual"),
        ({"strategy": "Manual", "irreversible": ["app"]}, 0, "it has irreversible components"),
        ({}, 5, "the watch period ended at"),
        ({}, 30, "change chg-1.1.0 no longer covers a rollback"),
    ],
)
async def test_otherwise_people_are_told_to_decide(world, given, downtime, because):
    promotion = await world.upgrade("production", WATCH, **given)
    world.prometheus.report(0.2)
    await world.advance(hours=downtime, minutes=1)
    assert f"left as it is, because {because}" in (await world.watched(promotion))["message"]
    assert await world.running("production") == {"app": "1.1.0"}
    assert world.news()[0].title.endswith("a person has to decide")


async def test_an_outage_in_the_watch_period_is_reported_and_rolls_nothing_back(world):
    promotion = await world.upgrade(
        "production", {"watch": {"duration": "9m", "metrics": [ERRORS | {"outageTimeout": "2m"}]}}
    )
    world.prometheus.go_down()
    await world.minutes(4)
    assert [item.type for item in world.news()] == ["promotion.unmeasured"]
    await world.minutes(8)
    watch = await world.watched(promotion)
    assert (watch["state"], await world.running("production")) == ("Inconclusive", {"app": "1.1.0"})
    assert "9 of 9 measurements have no value; metrics server main did not answer" in watch["message"]


async def test_a_later_promotion_ends_the_watch_period(world):
    promotion = await world.upgrade("integration", WATCH)
    await world.minutes(2)
    await world.deploy("1.2.0")
    world.prometheus.report(0.2, matching=r"1\\.1\\.0")
    await world.minutes(2)
    assert ((await world.watched(promotion))["state"], await world.running("integration")) == (
        "Canceled",
        {"app": "1.2.0"},
    )


async def test_a_release_that_failed_its_watch_period_has_not_passed_that_environment(world):
    await world.upgrade("integration", WATCH)
    world.prometheus.report(0.2)
    await world.minutes(1)
    await world.environment("uat", UAT | {"promotesFrom": ["integration"]})
    promotion = await world.promote("payments-1.1.0", "uat")
    await world.settle()
    assert (await world.running("integration"), await world.gate(promotion, "Order")) == (
        {"app": "1.0.0"}, "UnhealthyUpstream",
    )  # fmt: skip


@played_once
async def unhealthy_in_integration(world):
    """1.1.0 has failed its watch period in integration, still runs there, and waits for uat."""
    upstream = await world.upgrade("integration", WATCH | {"onFailure": "Hold"})
    world.prometheus.report(0.2)
    await world.minutes(1)
    world.prometheus.report(0)
    await world.environment("uat", UAT | {"promotesFrom": ["integration"]})
    promotion = await world.promote("payments-1.1.0", "uat")
    await world.settle()
    return upstream, promotion


async def test_a_failed_watch_period_outlives_its_promotion(world):
    upstream, promotion = await unhealthy_in_integration(world)
    await world.delete("Promotion", upstream)
    await world.restart()
    assert await world.gate(promotion, "Order") == "UnhealthyUpstream"
    assert "passed" not in await world.status("Release", "payments-1.1.0")


async def test_only_a_healthy_watch_period_makes_up_for_a_failed_one(world):
    _, promotion = await unhealthy_in_integration(world)
    world.prometheus.report()
    await world.promote("payments-1.1.0", "integration", name="again")
    await world.settle()
    assert await world.gate(promotion, "Order") == "UnhealthyUpstream"
    await world.advance(minutes=31)
    assert (await world.watched("again"))["state"] == "Inconclusive"
    assert await world.gate(promotion, "Order") == "UnhealthyUpstream"
    again, environment, release = (
        world.process.deps.store.get(kind, "payments", name)
        for kind, name in ((Promotion, "again"), (Environment, "integration"), (Release, "payments-1.1.0"))
    )
    assert "measured again" in why_deploy_again(None, again, "payments", environment, release)
    world.prometheus.report(0)
    await world.promote("payments-1.1.0", "integration", name="once-more")
    await world.settle()
    await world.advance(minutes=31)
    assert await world.running("uat") == {"app": "1.1.0"}


async def test_a_failed_watch_period_stops_a_release_that_has_moved_on(world):
    await world.upgrade("integration", WATCH)
    await world.environment("uat", UAT | {"promotesFrom": ["integration"]})
    await world.environment("production", PRODUCTION | {"promotesFrom": ["uat"]})
    await world.sign_off(await world.deploy("1.1.0", "uat", exists=True), "bea")
    world.prometheus.report(0.2)
    await world.minutes(1)
    promotion = await world.deploy("1.1.0", "production", exists=True)
    assert await world.gate(promotion, "Order") == "UpstreamResultWithdrawn"
    assert "failed its watch period in integration" in await world.succeeded_message(promotion)


async def test_figures_and_auditors_count_a_failed_watch_period_as_a_failure(world):
    await world.upgrade("production", WATCH, strategy="Manual")
    await world.minutes(2)
    world.prometheus.report(0.2)
    await world.minutes(1)
    world.prometheus.report(0)
    await world.advance(hours=1)
    await world.deploy("1.2.0", "production")
    promotions, now = list(world.process.deps.store.list(Promotion, "payments")), world.clock.now()
    assert [each.failed for each in deliveries(DeliveryRecords().history(promotions, (), ()), ["production"])] == [
        False,
        True,
        False,
    ]
    (recovery,) = recoveries(DeliveryRecords().history(promotions, (), ()), ["production"])
    assert timedelta(hours=1) <= recovery.took < timedelta(minutes=62)
    population = recorded_changes(world.records(*AuditAction), now - timedelta(days=1), now + timedelta(days=1))
    assert [each.outcome for each in population] == ["Succeeded", "Unhealthy", "Succeeded"]


# Several clusters


async def test_each_cluster_is_measured_on_its_own_server_and_a_failed_watch_rolls_back_all(world):
    world.servers = tuple(
        MetricsServer(name="main", url=f"http://{name}.example", clusters=(name,)) for name in ("eu", "us")
    )
    await world.restart()
    rule = {"query": 'errors{cluster="{cluster}"}'}
    watch = {"duration": "30m", "metrics": [ERRORS | rule]}
    await regions(world, target={"clusters": ["eu", "us"]})
    await approved(world)
    await world.edit("Environment", "production", watch=watch, **verified(count=1, **rule))
    promotion = await approved(world, "1.1.0", strategy="HelmRollback")
    assert versions(world) == {"eu": "1.1.0", "us": "1.0.0"}
    await world.minutes(3)
    assert versions(world) == {"eu": "1.1.0", "us": "1.0.0"}
    await world.advance(minutes=30)
    await world.minutes(2)
    assert (await world.phase(promotion), versions(world)) == ("Succeeded", {"eu": "1.1.0", "us": "1.1.0"})
    measured = {(server.url, query) for server, query, _ in world.prometheus.asked if '"cluster"' not in query}
    assert measured == {(f"http://{name}.example", f'errors{{cluster="{name}"}}') for name in ("eu", "us")}
    world.prometheus.report(0.2, matching='"us"')
    await world.minutes(1)
    assert (await world.watched(promotion))["message"].startswith("errors in us: 0.2 at")
    assert versions(world) == {"eu": "1.0.0", "us": "1.0.0"}


# Standard changes


async def test_a_standard_change_that_failed_its_watch_period_is_not_closed_as_a_success(world):
    await catalog(world)
    await world.edit("Environment", "production", **WATCH)
    promotion = await standard(world, "1.0.1")
    change = (await world.status("Promotion", promotion))["change"]
    world.prometheus.report(0.2)
    await world.minutes(1)
    await world.advance(days=2)
    assert (await world.status("ChangeRequest", change))["phase"] == "Review"
    assert (await world.condition("StandardChange", "patch", "Ready"))["reason"] == "StandardChangeSuspended"


@pytest.mark.parametrize("by_hand", [False, True])
async def test_a_standard_change_that_was_backed_out_needs_a_review_even_without_its_promotions(world, by_hand):
    await catalog(world)
    await world.edit("Environment", "production", **WATCH)
    promotion = await standard(world, "1.0.1")
    if by_hand:
        await world.promote(
            "payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "std-1.0.1"}
        )
    else:
        world.prometheus.report(0.2)
    await world.minutes(1)
    assert await world.running("production") == {"app": "1.0.0"}
    await world.delete("Promotion", "back" if by_hand else (await world.watched(promotion))["rollback"])
    await world.delete("Promotion", promotion)
    await world.advance(days=2)
    assert (await world.status("ChangeRequest", "std-1.0.1"))["phase"] == "Review"
    message = (await world.condition("ChangeRequest", "std-1.0.1", "Approved"))["message"]
    assert message.startswith("rolled back" if by_hand else "backed out")
    assert (await world.condition("StandardChange", "patch", "Ready"))["reason"] == "StandardChangeSuspended"
