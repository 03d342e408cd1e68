"""No measurement judges the previous release, however its samples could get in."""

import asyncio
from dataclasses import replace
from datetime import timedelta

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.promotion import Promotion
from lockflight.policy.common.request import Request
from lockflight.policy.promotions.analysis.servers import DEFAULT_DELAY, MetricsServer
from lockflight.policy.promotions.expected_duration import expected_duration
from lockflight.ports.metrics_servers import NotedValues
from lockflight.workflow.gates.stored_input import build_gate_input
from tests.waiting import MAX_WAIT, until
from tests.workflow.promotions.test_metrics import EMERGENCIES, ERRORS, MeasuredWorld, soaking, verified
from tests.workflow.promotions.test_verifying import JOB
from tests.workflow.promotions.test_waves import regions, versions
from tests.workflow.world import INTEGRATION

RATE = 'sum(rate(errors_total{namespace="{namespace}"}[5m]))'
FAST = {"interval": "10s"}


class Server:
    """Has the highest of the reported values in its range, and gets each one late. A series stays for ``lingers``."""

    def __init__(self, clock):
        self.clock, self.reports, self.asked = clock, [], []
        self.late = self.lingers = timedelta()
        self.notes = ()

    def report(self, value):
        self.reports.append((self.clock.now(), value))

    async def query(self, server, query, at):
        self.asked.append((server, query, at))
        end = min(at, self.clock.now() - self.late)
        start = end - (timedelta(minutes=5) if "[5m]" in query else timedelta() if server.lookback else self.lingers)
        before = [value for since, value in self.reports if since < start][-1:]
        values = NotedValues([max([*before, *(value for since, value in self.reports if start <= since < end), 0.0])])
        values.notes = self.notes
        return values


class World(MeasuredWorld):
    def start(self):
        self.prometheus = self.prometheus or Server(self.clock)
        process = super().start()
        process.deps.options = replace(process.deps.options, metrics_delay=DEFAULT_DELAY)
        return process

    async def replace_release(self, rules, before, after):
        """The error rate changes with the deployment of 1.1.0."""
        self.prometheus.report(before)
        promotion = await self.upgrade("integration", rules)
        self.prometheus.report(after)
        return promotion

    async def seconds(self, count):
        for _ in range(count // 10):
            await self.advance(seconds=10)


@pytest.fixture
def world():
    return World()


@pytest.mark.parametrize(("before", "after", "phase"), [(0, 0.2, "RolledBack"), (0.2, 0, "Succeeded")])
async def test_samples_that_arrive_late_are_waited_for(world, before, after, phase):
    world.prometheus.late = timedelta(seconds=30)
    promotion = await world.replace_release(verified(**FAST), before, after)
    await world.seconds(30)
    assert await world.phase(promotion) == "Verifying"
    await world.restart()
    await world.seconds(30)
    assert (await world.phase(promotion), (await world.analysis(promotion))["delay"]) == (phase, "30s")


async def test_the_delay_of_a_server_counts_against_freezes_and_is_no_outage(world):
    world.servers = (MetricsServer(name="main", url="http://main.example", delay="4m"),)
    await world.restart()
    promotion = await world.replace_release(verified(query=RATE, outageTimeout="1m"), 0, 0)
    deps = world.process.deps
    gate_input = build_gate_input(deps, Request.of(deps.store.get(Promotion, "payments", promotion)))
    assert expected_duration(gate_input).explanation.endswith("plus 12m for metrics")
    await world.minutes(11)
    assert (await world.condition("Promotion", promotion, "Succeeded"))["reason"] == "Measuring"
    await world.minutes(1)
    assert await world.phase(promotion) == "Succeeded"


async def test_a_fix_is_not_rolled_back_for_the_errors_in_its_range(world):
    promotion = await world.replace_release(verified(query=RATE, count=1), 0.2, 0)
    await world.minutes(6)
    assert "waits until the query's range of 5m" in (await world.status("Promotion", promotion))["waitsFor"]
    await world.minutes(1)
    assert await world.phase(promotion) == "Succeeded"


async def test_a_watch_period_lasts_until_its_range_covers_only_the_release(world):
    watch = {"watch": {"duration": "2m", "metrics": [ERRORS | {"query": RATE}]}}
    promotion = await world.replace_release(watch, 0.2, 0)
    await world.minutes(6)
    assert (await world.watched(promotion))["state"] == "Running"
    await world.minutes(1)
    assert (await world.watched(promotion))["state"] == "Passed"


async def test_a_watch_period_does_not_wait_again_for_a_range_that_the_verification_has_waited_for(world):
    watch = {"watch": {"duration": "9m", "metrics": [ERRORS | {"query": RATE}]}}
    promotion = await world.replace_release(verified(query=RATE, count=1) | watch, 0.2, 0)
    await world.minutes(7)
    world.prometheus.report(0.2)
    await world.minutes(2)
    assert (await world.watched(promotion))["state"] == "Failed"


@pytest.mark.parametrize(("after", "state"), [(0, "Passed"), (0.2, "Failed")])
async def test_a_watch_period_measures_often_enough_to_fail(world, after, state):
    watch = {"watch": {"duration": "5m", "metrics": [ERRORS | {"query": RATE, "allowedFailures": 2}]}}
    promotion = await world.replace_release(watch, 0, after)
    await world.minutes(9)
    assert (await world.watched(promotion))["state"] == state


async def test_a_soak_measures_often_enough_to_fail(world):
    world.prometheus.report(0.2)
    _, promotion = await soaking(world, interval="5m", allowedFailures=2)
    await world.minutes(16)
    assert await world.gate(promotion, "Soak") == "UnhealthyUpstream"


async def test_a_job_waits_until_a_range_can_begin(world):
    checks = [JOB, *verified(query=RATE, count=1)["exit"]["verification"]]
    await world.environment("integration", INTEGRATION | {"exit": {"verification": checks}})
    world.prometheus.report(0.2)
    promotion = await world.promote(await world.release("1.0.0"), "integration")
    settling = asyncio.ensure_future(world.settle())

    def waits_for_the_range():
        # The deployment sleeps, too.
        status = world.cluster.raw("Promotion", world.stack, promotion).get("status", {})
        return status.get("phase") == "Verifying" and world.clock.sleepers

    await until(lambda: waits_for_the_range() or settling.done())
    world.clock.advance(timedelta(seconds=20))
    # The last of the old pods has ended.
    world.prometheus.report(0)
    jobs_before = len(world.cluster.jobs)
    world.clock.advance(timedelta(seconds=40))
    await asyncio.wait_for(settling, MAX_WAIT)
    assert (jobs_before, len(world.cluster.jobs)) == (0, 1)
    await world.minutes(6)
    assert await world.phase(promotion) == "Succeeded"


@pytest.mark.parametrize("field", ["exit", "watch"])
@pytest.mark.parametrize(("bypass", "deployed"), [("Metrics", {"eu", "us"}), ("Evidence", {"eu"})])
async def test_an_emergency_that_may_do_without_metrics_waits_for_no_long_range(world, field, bypass, deployed):
    daily = {"query": "increase(errors_total[1d])"}
    rules = verified(**daily) | {"watch": {"duration": "2m", "metrics": [ERRORS | daily]}}
    control = EMERGENCIES["changeControl"] | {"emergency": {"approvals": [{"role": "cab"}], "bypass": [bypass]}}
    await regions(world, target={"clusters": ["eu", "us"]}, changeControl=control, **{field: rules[field]})
    await world.deploy("1.0.0", "production", raise_change=world.emergency)
    await world.minutes(4)
    debts = {debt["gate"] for debt in (await world.status("ChangeRequest", "chg-1.0.0")).get("debts", ())}
    assert (set(versions(world)), "Metrics" in debts) == (deployed, bypass == "Metrics")


@pytest.mark.parametrize(("query", "minutes"), [(RATE, 11), (f"{RATE} + errors", 15)])
async def test_a_soak_begins_with_a_range_of_its_own(world, query, minutes):
    """A range counts toward the soak if the whole query covers it."""
    world.prometheus.report(0.2)
    _, promotion = await soaking(world, query=query)
    world.prometheus.report(0)
    await world.minutes(minutes)
    assert await world.gate(promotion, "Soak") == "Soaking"
    await world.minutes(1)
    assert await world.phase(promotion) == "Succeeded"


async def test_the_series_of_pods_that_are_gone_do_not_count(world):
    world.prometheus.lingers = timedelta(minutes=4)
    promotion = await world.replace_release(verified(count=1), 0.2, 0)
    await world.minutes(6)
    analysis = await world.analysis(promotion)
    assert (await world.phase(promotion), analysis["skipped"], analysis["healthy"]) == ("Succeeded", 4, 1)


@pytest.mark.parametrize(("duration", "state"), [("6m", "Passed"), ("3m", "Inconclusive")])
async def test_a_watch_period_needs_a_value_without_those_series(world, duration, state):
    world.prometheus.lingers = timedelta(minutes=4)
    promotion = await world.replace_release({"watch": {"duration": duration, "metrics": [ERRORS]}}, 0.2, 0)
    await world.minutes(7)
    assert (await world.watched(promotion))["state"] == state


async def test_a_failure_that_is_known_only_after_the_watch_period_is_rolled_back(world):
    watch = {"watch": {"duration": "1m", "metrics": [ERRORS | {"outageTimeout": "5s"}]}}
    await world.replace_release(watch, 0, 0.2)
    await world.seconds(90)
    assert await world.running("integration") == {"app": "1.0.0"}


async def test_a_later_promotion_does_not_hide_a_failure_that_is_on_its_way(world):
    promotion = await world.replace_release({"watch": {"duration": "9m", "metrics": [ERRORS]}}, 0, 0.2)
    await world.seconds(70)
    await world.deploy("1.2.0")
    await world.seconds(20)
    watch = await world.watched(promotion)
    assert (watch["state"], watch["remediation"]) == ("Failed", "Hold")


@pytest.mark.parametrize("on_failure", ["Hold", "Rollback"])
async def test_a_second_attempt_is_not_compared_with_the_first(world, on_failure):
    rules = verified(count=1, threshold={"max": 1, "relative": {"maxIncreasePercent": 20}}) | {"onFailure": on_failure}
    first = await world.replace_release(rules, 0.1, 0.5)
    await world.minutes(2)
    await world.advance(minutes=28)
    await world.promote("payments-1.1.0", "integration", name="again")
    await world.settle()
    await world.minutes(2)
    references = [(await world.analysis(each))["reference"] for each in (first, "again")]
    assert references[0] == references[1]
    assert (await world.analysis("again"))["state"] == "Failed"


async def test_notes_are_recorded_and_stop_nothing(world):
    world.prometheus.notes = ("PromQL info: metric might not be a counter",)
    await world.replace_release(verified(count=2), 0, 0)
    await world.minutes(3)
    recorded = world.records(AuditAction.VERIFIED)[-1].spec.facts["verification"][1]["analysis"]
    assert recorded["notes"] == ["PromQL info: metric might not be a counter"]


async def test_a_server_with_tenancy_is_asked_only_about_a_namespace_that_is_assigned_to_the_environment(world):
    world.servers = (MetricsServer(name="main", url="https://main.example", by_namespace=True),)
    await world.restart()
    await world.create(
        "Environment", "other", INTEGRATION | verified() | {"target": {"namespace": "loans-integration"}}
    )
    await world.environment("integration", INTEGRATION | verified(count=1))
    promotion = await world.deploy("1.0.0")
    await world.minutes(2)
    assert await world.phase(promotion) == "Succeeded"
    valid = [await world.condition("Environment", name, "MetricsValid") for name in ("integration", "other")]
    assert [each["status"] for each in valid] == ["True", "Unknown"]
    asked = {(server.namespace, query.split('"')[1]) for server, query, _ in world.prometheus.asked}
    assert asked == {("payments-integration", "payments-integration")}
