"""Which measurements are taken, and from which server."""

from datetime import timedelta

import pytest

from lockflight.api.analysis import AnalysisState, Reference
from lockflight.policy.promotions.analysis.servers import MetricsServer
from lockflight.workflow.promotions.analysis.measure import measure_all, next_measurement
from lockflight.workflow.runtime.context import Options
from tests.fakes import FakeClock
from tests.fakes.metrics_servers import FakeMetricsServers
from tests.unit.workflow.deps import make_deps
from tests.unit.workflow.promotions.site import HOUR, MINUTE, NOW, RETRY, SECOND, analysis

SERVERS = (
    MetricsServer(name="main", url="http://eu.example", clusters=("eu",), delay="30s"),
    MetricsServer(name="main", url="http://main.example"),
)


def deps_after(duration: timedelta):
    clock = FakeClock(NOW + duration)
    return make_deps(clock=clock, metrics_servers=FakeMetricsServers(clock), options=Options(metrics_servers=SERVERS))


@pytest.mark.parametrize(
    ("given", "after", "until", "taken"),
    [
        pytest.param({}, 59 * SECOND, None, 0, id="not before its time"),
        pytest.param({}, MINUTE, None, 1, id="at its time"),
        pytest.param({}, HOUR, None, 3, id="missed ones are made up for"),
        pytest.param({}, HOUR, NOW + 2 * MINUTE, 2, id="none after the end"),
        pytest.param({}, MINUTE, NOW + HOUR, 1, id="none in the future"),
        pytest.param({"cluster": "eu"}, 89 * SECOND, None, 0, id="not before the delay of its cluster's server"),
        pytest.param({"cluster": "eu"}, 90 * SECOND, None, 1, id="after that delay"),
        pytest.param({"state": AnalysisState.FAILED}, HOUR, None, 0, id="none after a result"),
        pytest.param({"count": 100}, 2 * HOUR, None, 60, id="at most 60 before they are written"),
    ],
)
async def test_measurements_that_are_due(given, after, until, taken):
    deps = deps_after(after)
    (measured,) = await measure_all(deps, "payments", [analysis(**given)], until)
    assert measured.healthy == len(deps.metrics_servers.asked) == taken


async def test_each_analysis_has_its_own_time_and_server():
    deps, ended = deps_after(90 * SECOND), analysis(cluster="eu", state=AnalysisState.PASSED)
    given = [analysis(cluster="eu"), analysis(next_at=NOW + HOUR), analysis(server="gone"), ended]
    due, early, lost, unchanged = await measure_all(deps, "payments", given)
    assert (due.healthy, early, unchanged) == (1, given[1], ended)
    assert [server.url for server, _, _ in deps.metrics_servers.asked] == ["http://eu.example"]
    assert (lost.healthy, "there is no metrics server gone" in lost.outage) == (0, True)


async def test_a_slow_server_gets_ten_seconds_for_each_pass():
    deps = deps_after(HOUR)

    async def slowly(*_):
        deps.clock.advance(SECOND)
        return (0.0,)

    deps.metrics_servers.query = slowly
    assert (await measure_all(deps, "payments", [analysis(count=50)]))[0].healthy == 10


@pytest.mark.parametrize(
    ("state", "query", "asked"), [("Pending", "before", {"before"}), ("Pending", None, {"now"}), ("First", None, set())]
)
async def test_the_time_before_the_deployment_is_measured_once_with_its_own_query(state, query, asked):
    deps, reference = deps_after(HOUR), Reference(window="30m", until=NOW, state=state, query=query)
    await measure_all(deps, "payments", [analysis(query="now", next_at=NOW + HOUR, reference=reference)])
    assert {query for _, query, at in deps.metrics_servers.asked if at <= NOW} == asked


@pytest.mark.parametrize(
    ("usual", "recent", "counts"),
    [((0.0,), (0.0,), (1, None, 0)), ((0.0,), (), (0, 1, 0)), ((), (0.0,), (0, None, 1))],
    ids=["both answers agree", "it depends on older samples", "no value stays no value"],
)
async def test_an_early_value_counts_only_without_samples_of_the_previous_release(usual, recent, counts):
    deps = deps_after(MINUTE)

    async def answer(server, *_):
        return recent if server.lookback else usual

    deps.metrics_servers.query = answer
    (measured,) = await measure_all(deps, "payments", [analysis(query="errors")])
    assert (measured.healthy, measured.skipped, measured.inconclusive) == counts


@pytest.mark.parametrize(
    ("given", "wait"),
    [({}, MINUTE), ({"outage": "down"}, RETRY), ({"outage": "down", "interval": "5s"}, 5 * SECOND)],
)
def test_a_server_with_an_outage_is_asked_again_soon(given, wait):
    assert next_measurement(deps_after(timedelta()), analysis(**given)) == NOW + wait
