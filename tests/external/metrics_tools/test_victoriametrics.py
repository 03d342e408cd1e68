"""The client against a real VictoriaMetrics with its default settings, but for a low limit on series."""

import json
import urllib.request
from datetime import UTC, datetime, timedelta
from urllib.parse import urlencode

import pytest

from lockflight.adapters.prometheus import PrometheusServers
from lockflight.policy.promotions.analysis.reach import reach_of
from lockflight.policy.promotions.analysis.servers import MetricsServer
from lockflight.ports.errors import PortError
from lockflight.ports.metrics_servers import InvalidQueryError
from tests.external.metrics_tools.conftest import victoria_metrics
from tests.waiting import eventually


def send(url, data=None):
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, data, timeout=10) as answer:
        return answer.read()


def plain_query(url, query, at):
    answer = json.loads(send(f"{url}/api/v1/query", urlencode({"query": query, "time": at.timestamp()}).encode()))
    return tuple(float(each["value"][1]) for each in answer["data"]["result"])


def write(url, samples, now):
    """``samples`` are series, value, and age in seconds."""
    lines = (f"{series} {value} {round(now.timestamp() - age) * 1000}\n" for series, value, age in samples)
    send(f"{url}/api/v1/import/prometheus", "".join(lines).encode())
    name = samples[0][0].partition("{")[0]

    def has_all():
        send(f"{url}/internal/force_flush")
        return plain_query(url, f"sum(count_over_time({name}[1h]))", now + timedelta(minutes=5)) == (len(samples),)

    eventually(has_all, "the samples")


@pytest.fixture(scope="module")
def url(tmp_path_factory):
    with victoria_metrics(tmp_path_factory.mktemp("victoria"), "-search.maxUniqueTimeseries=10") as address:
        yield address


@pytest.fixture
def now():
    return datetime.now(UTC).replace(microsecond=0)


@pytest.fixture
async def ask(url, now, tmp_path):
    client = PrometheusServers(tmp_path)
    yield lambda query, **entry: client.query(MetricsServer(name="main", url=url, **entry), query, now)
    await client.close()


async def test_the_answer_is_about_the_time_that_was_asked_for(ask, url, now):
    write(url, [("errors", 0 if age > 5 else 0.2, age) for age in range(120, 0, -1)], now)
    assert await ask("errors") == (0.2,)
    assert await ask("errors offset 30s") == (0,)


async def test_a_function_without_a_range_looks_back_as_far_as_the_operator_expects(ask, url, now):
    write(url, [("spikes", age, age) for age in range(595, 0, -10)], now)
    assert await ask("max_over_time(spikes)") == (295,)
    assert reach_of("max_over_time(spikes)").range == timedelta(seconds=300)


async def test_a_lookback_leaves_out_the_series_of_a_pod_that_is_gone(ask, url, now):
    old = [('queue{pod="old"}', 900, age) for age in (150, 120, 90)]
    write(url, [*old, *(('queue{pod="new"}', 1, age) for age in (50, 20))], now)
    assert (await ask("max(queue)"), await ask("max(queue)", lookback="1m")) == ((900,), (1,))


@pytest.mark.parametrize(
    ("query", "says"),
    [
        ("sum(", "unexpected token"),
        ('summ(timeout{memory="deadline"})', "summ"),
        ("histogram_quantile(up)", "args"),
        ('up{a=~"("}', "regexp"),
        ("up[1m]", "returns a matrix"),
    ],
)
async def test_an_invalid_query_is_no_outage(ask, query, says):
    with pytest.raises(InvalidQueryError, match=says) as error:
        await ask(query)
    assert "time=" not in str(error.value)


async def test_a_limit_is_no_invalid_query(ask, url):
    send(f"{url}/api/v1/import/prometheus", "".join(f'more{{pod="{pod}"}} 1\n' for pod in range(20)).encode())

    def has_series():
        send(f"{url}/internal/force_flush")
        return json.loads(send(f"{url}/api/v1/series/count"))["data"][0] >= 20

    eventually(has_series, "the series")
    with pytest.raises(PortError, match="status 422") as error:
        await ask("sum(more offset -1m)")
    assert not isinstance(error.value, InvalidQueryError)


async def test_a_scalar_and_no_data(ask):
    assert (await ask("1 + 1"), await ask("nothing"), await ask("0 / 0")) == ((2,), (), ())
