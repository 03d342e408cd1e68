"""The client against a real Prometheus that requires TLS, a client certificate, and a password."""

import json
import math
import shutil
import subprocess
from dataclasses import replace
from datetime import UTC, datetime

import pytest

from lockflight.adapters.pki import Authority
from lockflight.adapters.prometheus import PrometheusServers
from lockflight.devcluster.metrics import find_prometheus
from lockflight.devcluster.state import free_port
from lockflight.policy.promotions.analysis.queries import Placeholders, expand
from lockflight.policy.promotions.analysis.servers import MetricsServer
from lockflight.ports.errors import PortError
from lockflight.ports.metrics_servers import InvalidQueryError
from tests.documents import ROOT
from tests.waiting import eventually

AT = datetime.now(UTC).replace(microsecond=0)
VERSIONS = ("1.2.0+3", "1x2x00003", 'a"} or vector(1) #', "b\\'\n")
HUNTER2 = "$2b$04$iCorRkTSmzH.erHfxH3tUePCQ98Jq0dCSBa3YYi/iNRVr4rmTitFC"
VALUES = Placeholders("shop", "shop", "1.0.0", "uat")


def history():
    series = {f"build{{version={json.dumps(version)}}}": number for number, version in enumerate(VERSIONS)}
    series |= {f'many{{pod="{number:0200}"}}': 1 for number in range(1500)}
    series |= {'http_requests_total{namespace="shop",code="200"}': 7, 'up{namespace="shop"}': 1}
    lines = (f"{name} {value} {AT.timestamp() - age}\n" for name, value in series.items() for age in (60, 30, 0))
    return "".join(lines) + "# EOF\n"


@pytest.fixture(scope="module")
def prometheus(tmp_path_factory):
    folder, port = tmp_path_factory.mktemp("prometheus"), free_port()
    (folder / "history").write_text(history())
    subprocess.run(["promtool", "tsdb", "create-blocks-from", "openmetrics", "history", "data"], cwd=folder, check=True)
    authority = Authority(folder, "ca")
    own, client = authority.server("server", ("127.0.0.1",)), authority.client("client", "lockflight")
    tls = {"cert_file": own.cert, "key_file": own.key, "client_ca_file": authority.pair.cert}
    tls = {key: str(path) for key, path in tls.items()} | {"client_auth_type": "RequireAndVerifyClientCert"}
    (folder / "web.yml").write_text(json.dumps({"tls_server_config": tls, "basic_auth_users": {"jo": HUNTER2}}))
    (folder / "prometheus.yml").write_text("{}")
    secret = folder / "secrets" / "main"
    secret.mkdir(parents=True)
    for key, path in {"ca.crt": authority.pair.cert, "tls.crt": client.cert, "tls.key": client.key}.items():
        shutil.copy(path, secret / key)
    (secret / "username").write_text("jo")
    (secret / "password").write_text("hunter2\n")
    options = ["--config.file=prometheus.yml", "--web.config.file=web.yml", "--storage.tsdb.path=data"]
    command, log = [find_prometheus(), *options, f"--web.listen-address=127.0.0.1:{port}"], folder / "log"
    with log.open("w") as file, subprocess.Popen(command, cwd=folder, stderr=file) as process:
        try:
            eventually(lambda: "ready to receive web requests" in log.read_text(), "Prometheus")
            yield secret.parent, f"https://127.0.0.1:{port}"
        finally:
            process.terminate()


@pytest.fixture
async def ask(prometheus):
    secrets, url = prometheus
    client = PrometheusServers(secrets)
    yield lambda query, secret="main": client.query(MetricsServer(name="main", url=url, secret_name=secret), query, AT)
    await client.close()


@pytest.mark.parametrize("matcher", ['="{version}"', '=~"{version}"', "='{version}'", "=~'{version}'", "=~`{version}`"])
async def test_a_placeholder_matches_only_its_own_value(ask, matcher):
    for number, version in enumerate(VERSIONS):
        assert await ask(expand(f"build{{version{matcher}}}", replace(VALUES, version=version))) == (number,)


async def test_all_shapes_of_results(ask):
    assert (await ask("1 + 1"), await ask("nothing"), await ask("1 / 0")) == ((2,), (), (math.inf,))
    assert math.isnan((await ask("0 / 0"))[0])
    for query, says in (("up[1m]", "returns a matrix"), ('"text"', "returns a string"), ("sum(", "parse error")):
        with pytest.raises(InvalidQueryError, match=says):
            await ask(query)
    with pytest.raises(PortError, match="more than 256 KiB"):
        await ask("many")


async def test_the_documented_query_for_idle_times_has_a_value_only_while_something_is_scraped(ask):
    query = (ROOT / "docs" / "metrics.md").read_text().partition("```text\n")[2].partition("```")[0]
    assert await ask(expand(query, VALUES)) == (0,)
    assert await ask(expand(query, replace(VALUES, namespace="gone"))) == ()


@pytest.mark.parametrize(
    ("key", "says"), [("password", "status 401"), ("ca.crt", "is not trusted"), ("tls.key", "tls.key")]
)
async def test_a_secret_that_lacks_a_key_is_named_as_the_cause(ask, prometheus, key, says):
    secrets, name = prometheus[0], f"without-{key}"
    shutil.copytree(secrets / "main", secrets / name, ignore=shutil.ignore_patterns(key))
    with pytest.raises(PortError, match=says):
        await ask("1", name)
