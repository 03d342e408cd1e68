"""The managed servers of AWS, Azure, Google, and OpenShift, as stand-ins that check each signature or token.

- AWS: the steps of Signature Version 4, computed here without the library that signs
- Azure and Google: tokens of the services in tests/clouds.py. Google's refusal: pyrra-dev/pyrra, issue 1063
- OpenShift: assets/thanos-querier in openshift/cluster-monitoring-operator
"""

import hashlib
import hmac
import os
import re
import shutil
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from urllib.parse import parse_qsl, quote, urlsplit

import pytest
from pydantic import ValidationError

from lockflight.adapters import network
from lockflight.adapters.prometheus import PrometheusServers
from lockflight.adapters.prometheus_logins import _audience
from lockflight.policy.promotions.analysis.servers import MetricsServer
from lockflight.ports.errors import PortError
from tests.clouds import REGION, Aws, Azure, Google, Response, Service, as_json, certificates, moto
from tests.unit.adapters.test_prometheus import NOW, ONE

QUERY = 'sum(rate(a{b=~"c d+/é%"}[5m]))'


class Clock:
    ahead = timedelta()

    def now(self):
        return datetime.now(UTC) + self.ahead


@pytest.fixture
def clock():
    return Clock()


@pytest.fixture
async def ask(tmp_path, clock):
    client = PrometheusServers(tmp_path / "secrets", clock=clock, service_account=tmp_path / "account")
    yield lambda service, path="", **entry: client.query(
        MetricsServer(name="main", url=service.url + path, **entry), QUERY, NOW
    )
    await client.close()


@contextmanager
def in_cloud(cloud, monkeypatch, answer):
    """Yields a metrics server, for a pod that has only this cloud's variables."""
    for name in [name for name in os.environ if name.startswith(("AWS_", "AZURE_", "GCE_", "GOOGLE_"))]:
        monkeypatch.delenv(name)
    for name, value in {**cloud.environment, network.CA_BUNDLE: str(cloud.ca)}.items():
        monkeypatch.setenv(name, value)
    # Google's library reads its variable only once.
    metadata_host = cloud.environment["GCE_METADATA_HOST"]
    monkeypatch.setattr("google.auth.compute_engine._metadata._GCE_METADATA_HOST", metadata_host)
    with cloud, Service(answer, cloud.tls) as service:
        yield service


def is_signed(request, secret_key):
    found = re.fullmatch(
        rf"AWS4-HMAC-SHA256 Credential=\w+/(\d{{8}}/{REGION}/aps/aws4_request), SignedHeaders=(\S+), Signature=(\w+)",
        request.authorization,
    )
    scope, names, signature = found.groups()
    assert {"host", "x-amz-date", "x-amz-security-token"} <= set(names.split(";"))
    pairs = sorted(parse_qsl(urlsplit(request.target).query))
    canonical = (
        request.method,
        request.path,
        "&".join(f"{name}={quote(value, safe='')}" for name, value in pairs),
        "".join(f"{name}:{request.headers[name]}\n" for name in names.split(";")),
        names,
        hashlib.sha256(request.body).hexdigest(),
    )
    digest = hashlib.sha256("\n".join(canonical).encode()).hexdigest()
    key = f"AWS4{secret_key}".encode()
    for part in (*scope.split("/"), f"AWS4-HMAC-SHA256\n{request.headers['X-Amz-Date']}\n{scope}\n{digest}"):
        key = hmac.digest(key, part.encode(), "sha256")
    return key.hex() == signature


@pytest.mark.parametrize("pod_identity", [False, True])
async def test_aws_gets_a_valid_signature_with_keys_that_are_renewed(ask, clock, tmp_path, monkeypatch, pod_identity):
    def workspace(request):
        is_current = request.headers["X-Amz-Security-Token"] in cloud.sessions
        if not is_current or not any(is_signed(request, key) for key in cloud.secrets):
            return as_json({"message": f"not valid: {request.headers['X-Amz-Security-Token']}"}, 403)
        return as_json(ONE) if request.path == "/workspaces/ws-1/api/v1/query" else Response(404)

    with (
        moto() as host,
        in_cloud(cloud := Aws(tmp_path, "", host, pod_identity=pod_identity), monkeypatch, workspace) as aws,
    ):
        assert await ask(aws, "/workspaces/ws-1", login="AWS") == (0.5,)
        assert await ask(aws, "/workspaces/ws-1", login="AWS", by_namespace=True, namespace="shop") == (0.5,)
        assert (len(cloud.tokens.requests), aws.requests[0].form["query"]) == (1, QUERY)
        cloud.sessions.clear()
        with pytest.raises(PortError, match=r"status 403: have the platform team allow aps:QueryMetrics [\w ']+$"):
            await ask(aws, "/workspaces/ws-1", login="AWS")
        cloud.rotate_token()
        clock.ahead = timedelta(seconds=11)
        assert await ask(aws, "/workspaces/ws-1", login="AWS") == (0.5,)


async def test_azure_gets_a_token_for_azure_monitor_that_is_renewed(ask, clock, tmp_path, monkeypatch):
    cloud = Azure(tmp_path, "")
    cloud.scope = "https://prometheus.monitor.azure.com/.default"

    def workspace(request):
        return as_json(ONE) if request.authorization == f"Bearer {cloud.secrets[-1]}" else Response(401)

    with in_cloud(cloud, monkeypatch, workspace) as azure:
        assert await ask(azure, login="Azure") == (0.5,)
        cloud.rotate_token()
        clock.ahead = timedelta(hours=1)
        assert await ask(azure, login="Azure") == (0.5,)
        azure.instead = as_json({"error": {"message": f"cannot use {cloud.secrets[-1]}"}}, 500)
        with pytest.raises(PortError, match=r"status 500: cannot use …$"):
            await ask(azure, login="Azure")
        cloud.tokens.instead, clock.ahead = cloud.refusal, timedelta(hours=2)
        with pytest.raises(PortError, match=r"^metrics server main has no login: .*AADSTS700213"):
            await ask(azure, login="Azure")


async def test_google_gets_a_token_and_only_the_parameters_that_it_knows(ask, tmp_path, monkeypatch):
    def project(request):
        if unknown := request.form.keys() - {"query", "time", "timeout"}:
            return as_json({"error": {"code": 400, "message": f"{min(unknown)}: Cannot bind query parameter."}}, 400)
        is_known = request.authorization.removeprefix("Bearer ") in cloud.passwords
        return as_json(ONE) if is_known or request.path.startswith("/frontend") else Response(401)

    with in_cloud(cloud := Google(tmp_path, ""), monkeypatch, project) as google:
        assert await ask(google, login="Google") == (0.5,)
        assert [await ask(google, "/frontend") for _ in range(2)] == [(0.5,)] * 2
        assert [bool(each.authorization) for each in google.requests] == [True, False, False, False]


async def test_the_token_of_a_cloud_follows_no_redirect(ask, tmp_path, monkeypatch):
    with Service(lambda _: as_json(ONE)) as elsewhere:
        redirect = Response(307, headers={"Location": f"{elsewhere.url}/api/v1/query"})
        with (
            in_cloud(Google(tmp_path, ""), monkeypatch, lambda _: redirect) as google,
            pytest.raises(PortError, match="a redirect"),
        ):
            await ask(google, login="Google")
        assert elsewhere.requests == []


@pytest.fixture
def account(tmp_path):
    """The folder of the service account, and what a server needs to have a certificate from its service CA."""
    folder = tmp_path / "account"
    folder.mkdir()
    tls, authority = certificates(folder)
    shutil.copy(authority, folder / "service-ca.crt")
    (folder / "token").write_text("first")
    return folder, tls


async def test_openshift_gets_the_current_token_and_on_its_tenancy_port_the_namespace(ask, account):
    folder, tls = account

    def tenancy_port(request):
        if request.authorization != f"Bearer {(folder / 'token').read_text()}":
            return Response(401, b"Unauthorized")
        namespace = dict(parse_qsl(urlsplit(request.target).query)).get("namespace")
        return as_json(ONE) if (request.method, namespace) == ("GET", "shop") else Response(403, b"Forbidden")

    with Service(tenancy_port, tls) as querier:
        for token in ("first", "second"):
            (folder / "token").write_text(token)
            assert await ask(querier, login="OpenShift", by_namespace=True, namespace="shop") == (0.5,)
        with pytest.raises(PortError, match=r"get pods\.metrics\.k8s\.io in the namespace loans"):
            await ask(querier, login="OpenShift", by_namespace=True, namespace="loans")


async def test_the_operators_token_goes_only_to_a_server_of_the_service_ca(ask, account, tmp_path, monkeypatch):
    tls, authority = certificates(tmp_path)
    monkeypatch.setenv(network.CA_BUNDLE, str(authority))
    with Service(lambda _: as_json(ONE), tls) as other:
        with pytest.raises(PortError, match="has to name a Service of this cluster"):
            await ask(other, login="OpenShift")
        (account[0] / "service-ca.crt").write_text("")
        with pytest.raises(PortError, match=r"has no service-ca\.crt"):
            await ask(other, login="OpenShift")
        assert await ask(other) == (0.5,)
        assert [each.authorization for each in other.requests] == [""]


@pytest.mark.parametrize(
    "entry",
    [{"url": "http://a.example", "login": "AWS"}, {"url": "https://a", "login": "OpenShift", "secretName": "b"}],
)
def test_a_login_that_could_leak_is_refused(entry):
    with pytest.raises(ValidationError):
        MetricsServer.model_validate({"name": "main", **entry})


@pytest.mark.parametrize(
    ("login", "host", "audience"),
    [
        ("AWS", "aps-workspaces.eu-west-1.amazonaws.com", "eu-west-1"),
        ("AWS", "aps-workspaces-fips.us-east-2.api.aws", "us-east-2"),
        ("AWS", "vpce-1-a.aps-workspaces.eu-north-1.vpce.amazonaws.com", "eu-north-1"),
        ("Azure", "shop-1.usgovvirginia.prometheus.monitor.azure.us", "prometheus.monitor.azure.us"),
    ],
)
def test_the_name_of_a_server_says_what_its_token_is_for(login, host, audience):
    assert _audience(MetricsServer(name="main", url=f"https://{host}/x", login=login)) == audience
