"""Only a complete answer of a metrics server has values. tests/external/metrics_tools has the real one."""

import asyncio
from datetime import UTC, datetime

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from lockflight.adapters.prometheus import MAX_ANSWER_BYTES, PrometheusServers
from lockflight.policy.promotions.analysis.servers import MetricsServer
from lockflight.ports.errors import PortError
from lockflight.ports.metrics_servers import InvalidQueryError, notes_of

NOW = datetime(2026, 12, 1, tzinfo=UTC)
ONE = {"status": "success", "data": {"resultType": "vector", "result": [{"metric": {}, "value": [0, "0.5"]}]}}


class Stub:
    def __init__(self, folder):
        self.client = PrometheusServers(folder)
        self.answer = lambda: web.json_response(ONE)
        self.requests = []
        self.form = {}
        self.url = ""

    async def handle(self, request):
        self.requests.append(request.headers)
        self.form = await request.post()
        return self.answer() or await asyncio.Event().wait()

    async def ask(self, **entry):
        return await self.client.query(MetricsServer(name="main", url=self.url, **entry), "up", NOW)


@pytest.fixture
async def stub(tmp_path):
    made, app = Stub(tmp_path), web.Application()
    app.router.add_route("*", "/{path:.*}", made.handle)
    async with TestServer(app) as server:
        made.url = str(server.make_url(""))
        yield made
        await made.client.close()


@pytest.mark.parametrize(
    ("answer", "says"),
    [
        (lambda: web.json_response(ONE | {"warnings": ["store\ndown"]}), "may be wrong: store down"),
        (lambda: web.json_response(ONE | {"isPartial": True}), "it is partial"),
        (lambda: web.json_response(ONE, status=503), "returned status 503"),
        (lambda: web.json_response({"error": "token hunter2"}, status=401), "check the Secret"),
        (lambda: web.Response(status=307, headers={"Location": "/elsewhere"}), "a redirect"),
        (lambda: web.Response(text="<html>Sign in</html>"), "a web page"),
        (lambda: web.Response(text="[" * 100_000), "does not answer like Prometheus"),
        (lambda: web.json_response(ONE | {"data": {"resultType": "vector", "result": [7]}}), "like Prometheus"),
        (lambda: web.json_response(ONE | {"more": "x" * MAX_ANSWER_BYTES}), "more than 256 KiB"),
    ],
)
async def test_an_answer_that_is_not_complete_is_an_error_that_names_the_server(stub, answer, says):
    stub.answer = answer
    with pytest.raises(PortError, match=f"^metrics server main.*{says}") as error:
        await stub.ask()
    assert not isinstance(error.value, InvalidQueryError)
    assert "hunter2" not in str(error.value)
    assert len(stub.requests) == 1


async def test_a_server_that_hangs_is_given_up(stub, tmp_path):
    stub.client, stub.answer = PrometheusServers(tmp_path, timeout=0.01), lambda: None
    with pytest.raises(PortError, match="did not answer within"):
        await stub.ask()


async def test_after_a_rate_limit_the_server_is_left_alone(stub):
    stub.answer = lambda: web.Response(status=429, headers={"Retry-After": "600"})
    for _ in range(2):
        with pytest.raises(PortError, match="status 429"):
            await stub.ask()
    assert len(stub.requests) == 1


async def test_credentials_are_read_for_every_request_and_only_from_the_named_secret(stub, tmp_path):
    (tmp_path / "loans").mkdir()
    for token in ("one", "two"):
        (tmp_path / "loans" / "token").write_text(f"\ufeff{token}\r\n")
        assert await stub.ask(secret_name="loans", tenant="loans") == (0.5,)
    await stub.ask()
    sent = [(each.get("Authorization"), each.get("X-Scope-OrgID")) for each in stub.requests]
    assert sent == [("Bearer one", "loans"), ("Bearer two", "loans"), (None, None)]
    with pytest.raises(PortError, match="create the Secret shop"):
        await stub.ask(secret_name="shop")


# The shapes of these answers are from pkg/api/api.go in Thanos, pkg/api/error in Mimir, util/annotations in Prometheus,
# lib/httpserver/prometheus.go in VictoriaMetrics, and injectproxy/utils.go in prom-label-proxy.

NOTE = 'PromQL info: metric might not be a counter, name does not end in _total: "errors" (1:6)'


def failing(status, kind, text):
    return lambda: web.json_response({"status": "error", "errorType": kind, "error": text}, status=status)


@pytest.mark.parametrize("key", ["warnings", "infos"])
async def test_a_harmless_note_is_kept_beside_the_value(stub, key):
    stub.answer = lambda: web.json_response(ONE | {key: [NOTE]})
    values = await stub.ask()
    assert (values, notes_of(values)) == ((0.5,), (NOTE,))


@pytest.mark.parametrize(
    "more",
    [
        {"warnings": [NOTE, "receive series from store-1: connection refused"]},
        {"warnings": [NOTE], "isPartial": True},
        {"warnings": ["PromQL warning: encountered a mix of histograms and floats"]},
        {"warnings": [NOTE, "2 more warning annotations omitted"]},
        {"infos": ["PromQL info: ignored histogram in max aggregation"]},
        {"warnings": {"text": NOTE}},
    ],
)
async def test_a_note_excuses_nothing_that_is_missing(stub, more):
    stub.answer = lambda: web.json_response(ONE | more)
    with pytest.raises(PortError, match="may be wrong"):
        await stub.ask()


async def test_thanos_and_victoriametrics_are_told_to_fail_rather_than_leave_out_a_store(stub):
    def with_a_store_down():
        is_denied = (stub.form.get("partial_response"), stub.form.get("deny_partial_response")) == ("false", "1")
        return failing(503, "503", "store-1 is down")() if is_denied else web.json_response(ONE)

    stub.answer = with_a_store_down
    with pytest.raises(PortError, match="status 503: store-1 is down"):
        await stub.ask(tenant="shop", lookback="1m30s")
    assert [stub.form[name] for name in ("nocache", "lookback_delta", "max_lookback")] == ["1", "90s", "90s"]
    sent = [stub.requests[0][name] for name in ("THANOS-TENANT", "X-Read-Consistency", "Cache-Control")]
    assert sent == ["shop", "strong", "no-store"]


@pytest.mark.parametrize(
    ("status", "kind", "text", "is_invalid"),
    [
        (400, "bad_data", "1:5: parse error", True),
        (400, "400", "unparsed data", True),
        (422, "422", 'error when executing query="a{b=\\"timeout\\"" for (time=1, step=2): unexpected token', True),
        (400, "prom-label-proxy", "conflicting label matcher", True),
        (500, "prom-label-proxy", "cannot enforce the label", False),
        (422, "execution", "too many series (err-mimir-max-series-per-query)", False),
        (422, "422", "more series than -search.maxUniqueTimeseries", False),
        (422, "422", "timeout exceeded before the query began", False),
        (503, "timeout", "query timed out", False),
        (499, "canceled", "context canceled", False),
        (500, ["internal"], "store-gateway is down", False),
    ],
)
async def test_invalid_queries_are_told_from_limits_and_outages(stub, status, kind, text, is_invalid):
    stub.answer = failing(status, kind, text)
    with pytest.raises(PortError) as error:
        await stub.ask()
    assert isinstance(error.value, InvalidQueryError) == is_invalid
    assert str(error.value).endswith(f": {text.rpartition('): ')[2]}")


async def test_no_query_makes_a_server_look_like_google_which_gets_fewer_parameters(stub):
    stub.answer = failing(400, "bad_data", 'unexpected string "Cannot bind query parameter"')
    with pytest.raises(InvalidQueryError):
        await stub.ask()
    assert (len(stub.requests), stub.form["partial_response"]) == (1, "false")


async def test_a_native_histogram_is_no_number_and_null_is_no_data(stub):
    data = {"resultType": "vector", "result": [{"metric": {}, "histogram": [0, {"count": "1", "sum": "2"}]}]}
    stub.answer = lambda: web.json_response(ONE | {"data": data})
    with pytest.raises(InvalidQueryError, match="histogram_quantile"):
        await stub.ask()
    data["result"] = None
    assert await stub.ask() == ()
