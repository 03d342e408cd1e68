"""Logins for registries, chart repositories, and S3, with the vendors' SDKs, Helm, and a real registry."""

import asyncio
import json
import logging
import subprocess
import sys
from datetime import UTC, datetime, timedelta

import pytest

from lockflight.adapters import chart_downloads
from lockflight.adapters.archive_s3 import S3Archive
from lockflight.adapters.helm_program import HelmEnvironment
from lockflight.adapters.images import ImageRegistries
from lockflight.adapters.logins import Logins
from lockflight.adapters.registry_client import RegistryClient
from lockflight.api.release import Chart
from lockflight.policy.common.digests import content_digest
from lockflight.policy.plans.registries import RegistryIdentity
from lockflight.ports.charts import ChartError, ImageError
from lockflight.ports.errors import BusyError, PortError, RefusedError, UnreachableError
from tests import clouds
from tests.clouds import HANG_UP, Response, Service, basic, forward, page
from tests.company_network import Proxy
from tests.fakes import FakeClock
from tests.registry_clients import chart_cache
from tests.unit.adapters.test_hostile_charts import NOTHING, packed
from tests.unit.charts.helm import HELM
from tests.waiting import until

ARCHIVE = packed(templates__x_yaml=NOTHING)
PASSWORD = "correct-horse-battery-staple"
LOGIN = {"username": "ci", "password": PASSWORD}
UNTIL = datetime(2043, 12, 1, tzinfo=UTC)
EVERY_CLOUD = pytest.mark.parametrize("cloud", ["irsa", "pod identity", "azure", "google"], indirect=True)


@pytest.fixture(scope="module")
def backend(tmp_path_factory):
    """A registry with the chart team/sample."""
    folder = tmp_path_factory.mktemp("registry")
    (folder / "sample.tgz").write_bytes(ARCHIVE)
    with clouds.open_registry(folder) as host:
        push = [HELM, "push", folder / "sample.tgz", f"oci://{host}/team", "--plain-http"]
        subprocess.run(push, env=HelmEnvironment(folder, "none").offline(), check=True, capture_output=True)
        yield host


@pytest.fixture(scope="module")
def moto():
    with clouds.moto() as host:
        yield host


@pytest.fixture
def cloud(request, backend, tmp_path, monkeypatch, caplog):
    """Afterwards, the log must not show anything that the cloud has issued."""
    caplog.set_level(logging.DEBUG)
    kind = getattr(request, "param", "google")
    if kind in ("irsa", "pod identity"):
        cloud = clouds.Aws(tmp_path, backend, request.getfixturevalue("moto"), pod_identity=kind != "irsa")
    else:
        cloud = {"azure": clouds.Azure, "google": clouds.Google}[kind](tmp_path, backend)
    for name, value in {**cloud.environment, "LOCKFLIGHT_CA_BUNDLE": str(cloud.ca)}.items():
        monkeypatch.setenv(name, value)
    # Google's library reads the variable only once.
    monkeypatch.setattr(
        "google.auth.compute_engine._metadata._GCE_METADATA_HOST", cloud.environment["GCE_METADATA_HOST"]
    )
    with cloud:
        yield cloud
    logged = "\n".join(record.getMessage() for record in caplog.get_records("call"))
    assert not [secret for secret in cloud.secrets if secret in logged]


@pytest.fixture
def tls(tmp_path, monkeypatch):
    context, ca = clouds.certificates(tmp_path)
    monkeypatch.setenv("LOCKFLIGHT_CA_BUNDLE", str(ca))
    return context


@pytest.fixture(autouse=True)
def helm_arguments(monkeypatch):
    arguments, run = [], chart_downloads.run

    async def recording(argv, **options):
        arguments.extend([*argv, *options["env"].values()])
        return await run(argv, **options)

    monkeypatch.setattr(chart_downloads, "run", recording)
    # Images may not come from loopback.
    monkeypatch.setattr("lockflight.adapters.registry_client._check_address", lambda _: None)
    return arguments


class Operator:
    """The adapters, connected as in the operator."""

    def __init__(self, folder, identities=None, plain_http=(), **docker_config):
        self.clock = FakeClock()
        self.file = folder / "config.json"
        self.file.write_text(json.dumps(docker_config))
        listed = [RegistryIdentity(host=host, cloud=cloud) for host, cloud in (identities or {}).items()]
        self.logins = Logins(self.clock, self.file, listed, plain_http)
        client = RegistryClient(self.clock, self.logins, plain_http)
        self.charts = chart_cache(str(HELM), HelmEnvironment(folder, "none"), folder, client=client)
        self.images = ImageRegistries(self.clock, client, {})

    async def chart(self, host):
        return await self.charts.resolve(Chart(oci=f"oci://{host}/team/sample", version="1.0.0"))

    async def classic(self, url, version="1.0.0"):
        return await self.charts.resolve(Chart(repository=url, name="sample", version=version))

    async def image(self, host):
        return (await self.images.resolve(f"{host}/team/sample:1.0.0")).partition("@")[2]

    async def failures(self, host):
        """The reason for the chart, which must not be final, and the messages for chart and image."""
        with pytest.raises(ChartError) as chart:
            await self.chart(host)
        with pytest.raises(ImageError) as image:
            await self.image(host)
        assert not chart.value.final, chart.value
        return chart.value.reason, [str(chart.value), str(image.value)]

    def wait(self, seconds):
        self.clock.advance(timedelta(seconds=seconds))


@pytest.fixture
def operator(cloud, tmp_path):
    return Operator(tmp_path, {cloud.registry.host: cloud.name})


def assert_says(messages, *words, never=()):
    for message in messages:
        assert [word for word in words if word not in message] == [], message
        assert [secret for secret in never if secret in message] == [], message


# Workload identity


@EVERY_CLOUD
async def test_charts_and_images_share_one_token(cloud, operator, helm_arguments):
    host = cloud.registry.host
    chart, image = await asyncio.gather(operator.chart(host), operator.image(host))
    assert chart == image
    assert len(cloud.passwords) == 1
    assert_says(helm_arguments, never=cloud.secrets)


@EVERY_CLOUD
async def test_a_token_is_renewed_at_half_of_its_life(cloud, operator):
    cloud.lifetime = 600
    first = await operator.logins.for_registry(cloud.registry.host, "team")
    cloud.rotate_token()
    operator.wait(310)
    assert await operator.logins.for_registry(cloud.registry.host, "team") == first
    await until(lambda: len(cloud.passwords) == 2)
    operator.wait(240)
    assert (await operator.logins.for_registry(cloud.registry.host, "team")).password == cloud.passwords[1]


@EVERY_CLOUD
async def test_a_failing_token_service_is_named_and_asked_again(cloud, operator):
    host = cloud.registry.host
    for answer, expected_reason, words in [
        (HANG_UP, "RegistryUnreachable", ["cannot be reached", "networkPolicy"]),
        (Response(503), "RegistryUnreachable", ["HTTP 503"]),
        (Response(200, b"{}", {"Content-Type": "application/json"}), "RegistryUnreachable", ["no usable token"]),
        (cloud.refusal, "RegistryRefused", ["refuses the operator's identity", "serviceAccount."]),
        (Response(429, headers={"Retry-After": "120"}), "RegistryUnreachable", ["rate limit", "120 s"]),
    ]:
        operator.wait(11)
        cloud.tokens.instead, cloud.tokens.requests = answer, []
        reason, messages = await operator.failures(host)
        assert (reason, len(cloud.tokens.requests)) == (expected_reason, 1)
        setting = "registryCredentials.workloadIdentity"
        assert_says(messages, host, cloud.tokens.host, setting, *words, never=cloud.secrets)
    cloud.tokens.instead = None
    operator.wait(119)
    await operator.failures(host)
    assert len(cloud.tokens.requests) == 1
    operator.wait(1)
    assert await operator.image(host)


@pytest.mark.parametrize("cloud", ["irsa", "azure"], indirect=True)
async def test_token_services_are_reached_through_the_proxy(cloud, operator, monkeypatch):
    host, url = cloud.registry.host, cloud.tokens.url.replace("127.0.0.1", "tokens.corp.example")
    monkeypatch.setenv("AWS_ENDPOINT_URL_STS" if cloud.name == "AWS" else "AZURE_AUTHORITY_HOST", url)
    with Proxy().running() as proxy:
        proxy.login, proxy.refuses = f"ci:{PASSWORD}", 403
        monkeypatch.setenv("HTTPS_PROXY", proxy.url.replace("//", f"//{proxy.login}@"))
        _, messages = await operator.failures(host)
        assert_says(messages, "tokens.corp.example", "proxy.noProxy", never=[PASSWORD])

        operator.wait(11)
        proxy.refuses, cloud.tokens.instead = 0, page()
        assert_says((await operator.failures(host))[1], "a web page", "tokens.corp.example", "proxy.noProxy")

        operator.wait(11)
        cloud.tokens.instead = None
        with monkeypatch.context() as without_ca:
            without_ca.delenv("LOCKFLIGHT_CA_BUNDLE")
            assert_says((await operator.failures(host))[1], "tokens.corp.example", "not trusted", "caBundle")

        operator.wait(11)
        assert await operator.image(host)


@pytest.mark.parametrize("cloud", ["irsa", "google"], indirect=True)
async def test_a_revoked_token_is_replaced(cloud, operator):
    host = cloud.registry.host
    await operator.logins.for_registry(host, "team")
    cloud.passwords.clear()
    reason, messages = await operator.failures(host)
    assert reason == "RegistryRefused"
    assert_says(messages, host, "registryCredentials.workloadIdentity", never=cloud.secrets)
    operator.wait(11)
    assert await operator.chart(host)


async def test_no_other_host_gets_a_token(cloud, operator):
    """The other host differs only by its port, and names the right one in every way that it can."""
    await operator.image(cloud.registry.host)
    challenges = ['Basic realm="r"', f'Bearer realm="https://HOST/token",service="{cloud.registry.host}"']
    with Service(lambda _: Response(401), cloud.tls) as other:
        for challenge in challenges:
            other.instead = Response(401, headers={"WWW-Authenticate": challenge.replace("HOST", other.host)})
            assert (await operator.failures(other.host))[0] == "RegistryRefused"
        with pytest.raises(ChartError):
            await operator.classic(f"{other.url}/{cloud.registry.host}")
        operator.wait(61)
        cloud.registry.instead = Response(307, headers={"Location": f"{other.url}/v2/team/sample/manifests/1.0.0"})
        await operator.failures(cloud.registry.host)
    assert {request.authorization for request in other.requests} == {""}


@pytest.mark.parametrize(
    ("cloud", "module", "extra"),
    [
        ("irsa", "botocore.session", "aws"),
        ("azure", "azure.identity", "azure"),
        ("google", "google.auth.compute_engine", "google"),
    ],
    indirect=["cloud"],
)
async def test_a_missing_extra_is_named(cloud, operator, monkeypatch, module, extra):
    monkeypatch.setitem(sys.modules, module, None)
    assert_says((await operator.failures(cloud.registry.host))[1], f"pip install 'lockflight[{extra}]'")


@pytest.mark.parametrize(
    ("cloud", "variable"), [("irsa", "AWS_ROLE_ARN"), ("azure", "AZURE_CLIENT_ID")], indirect=["cloud"]
)
async def test_a_pod_without_an_identity_looks_nowhere_else(cloud, operator, monkeypatch, variable):
    monkeypatch.delenv(variable)
    assert_says((await operator.failures(cloud.registry.host))[1], "has no identity", "serviceAccount.annotations")
    assert cloud.tokens.requests == cloud.registry.requests == []


# S3


@pytest.mark.parametrize("cloud", ["irsa", "pod identity"], indirect=True)
async def test_the_archive_needs_no_stored_keys(cloud, tmp_path):
    clock, bucket = FakeClock(), f"trail-{cloud.s3.server_port}"
    cloud.create_bucket(bucket)
    archive = S3Archive(cloud.s3.url, clouds.REGION, bucket, "", None, "Compliance", clock=clock)
    await archive.put("records/a", b"one\n", UNTIL)
    assert (await archive.names("records/"), len(cloud.sessions)) == (["records/a"], 1)

    cloud.sessions.clear()
    with pytest.raises(RefusedError, match=r"ExpiredToken.*archive\.s3\.workloadIdentity"):
        await archive.get("records/a")
    clock.advance(timedelta(seconds=11))
    assert await archive.get("records/a") == b"one\n"

    clock.advance(timedelta(hours=1))
    cloud.tokens.instead = HANG_UP
    with pytest.raises(UnreachableError, match=rf"archive\.s3\.workloadIdentity.*{cloud.tokens.host}"):
        await archive.get("records/a")
    clock.advance(timedelta(seconds=11))
    cloud.tokens.instead = None
    assert await archive.get("records/a") == b"one\n"


async def test_the_archive_uses_the_proxy_and_takes_no_page_for_a_record(tls, tmp_path, monkeypatch):
    for name in ("accessKey", "secretKey"):
        (tmp_path / name).write_text("key")
    clock = FakeClock()
    with Service(lambda _: Response(200, b"one\n"), tls) as store, Proxy().running() as proxy:
        proxy.login = f"ci:{PASSWORD}"
        monkeypatch.setenv("HTTPS_PROXY", proxy.url.replace("//", f"//{proxy.login}@"))
        host = f"registry.corp.example:{store.server_port}"
        archive = S3Archive(f"https://{host}", "r", "trail", "", tmp_path, clock=clock)
        assert (await archive.get("a"), proxy.requests) == (b"one\n", [host])

        store.instead = page()
        for ask in (archive.put("a", b"one\n", UNTIL), archive.names("records/")):
            with pytest.raises(UnreachableError, match=rf"a web page .* {host}.*proxy\.noProxy"):
                await ask

        store.instead, store.requests = Response(429, headers={"Retry-After": "60"}), []
        for _ in range(2):
            with pytest.raises(BusyError, match="rate limit"):
                await archive.get("a")
        assert len(store.requests) == 1

        clock.advance(timedelta(seconds=60))
        monkeypatch.delenv("LOCKFLIGHT_CA_BUNDLE")
        with pytest.raises(PortError, match=rf"{host} is not trusted.*caBundle") as error:
            await archive.get("a")
        assert PASSWORD not in str(error.value)


# Stored logins


@pytest.fixture
def private(backend, tls):
    """A registry with basic authentication, which repeats a wrong password in its error."""

    def answer(request):
        if request.authorization == basic("ci", PASSWORD):
            return forward(request, backend)
        error = {"errors": [{"code": "UNAUTHORIZED", "message": request.authorization}]}
        return clouds.as_json(error, 401, **{"WWW-Authenticate": 'Basic realm="r"'})

    with Service(answer, tls) as service:
        yield service


async def test_the_longest_path_chooses_the_login(private, tmp_path):
    wrong = {"username": "other", "password": "wrong"}
    paths = {"": wrong, "/tea": wrong, "/team": LOGIN, "/team/sample/more": wrong, "/other": wrong}
    operator = Operator(tmp_path, auths={private.host + path: login for path, login in paths.items()})
    assert await operator.chart(private.host) == await operator.image(private.host)


async def test_an_expired_password_is_named_and_not_shown(private, tmp_path):
    operator = Operator(tmp_path, auths={private.host: {"username": "ci", "password": "last-year"}})
    reason, messages = await operator.failures(private.host)
    assert reason == "RegistryRefused"
    secrets = ["last-year", basic("ci", "last-year").removeprefix("Basic ")]
    assert_says(messages, private.host, "has expired", "registryCredentials.secretName", never=secrets)
    operator.file.write_text(json.dumps({"auths": {private.host: LOGIN}}))
    assert await operator.chart(private.host)


async def test_a_credential_helper_gets_a_true_message(private, backend, tmp_path):
    operator = Operator(tmp_path, plain_http=[backend], credHelpers={private.host: "ecr-login"}, credsStore="desktop")
    assert_says((await operator.failures(private.host))[1], "docker-credential-ecr-login", "does not include")
    assert await operator.chart(backend), "public charts need no helper"


# What else answers


@pytest.fixture
def public(backend, tls):
    with Service(lambda request: forward(request, backend), tls) as service:
        yield service


async def test_404_for_head_is_checked_with_get(public, backend, tmp_path):
    public.answer = lambda request: Response(404) if request.method == "HEAD" else forward(request, backend)
    operator = Operator(tmp_path, plain_http=[backend])
    assert await operator.image(public.host) == await operator.image(backend)


async def test_a_rate_limit_holds_back_charts_and_images(public, backend, tmp_path):
    operator = Operator(tmp_path)
    # Helm would repeat its request for 15 s after a 429. tests/external/platforms waits for that.
    public.answer = lambda request: Response(
        429 if "Helm" not in request.headers["User-Agent"] else 400, headers={"Retry-After": "300"}
    )
    assert_says((await operator.failures(public.host))[1], public.host, "rate limit", "300 s")
    public.answer, public.requests = lambda request: forward(request, backend), []
    operator.wait(299)
    await operator.failures(public.host)
    assert public.requests == []
    operator.wait(1)
    assert await operator.chart(public.host)


@pytest.mark.parametrize("status", [200, 404])
@pytest.mark.parametrize("blocked", ["/v2/", "/blobs/"])
async def test_a_web_page_is_neither_a_chart_nor_a_digest(public, backend, tmp_path, status, blocked):
    public.answer = lambda request: page(status) if blocked in request.path else forward(request, backend)
    operator = Operator(tmp_path)
    with pytest.raises(ChartError, match=rf"a web page .* {public.host}.*proxy\.url") as error:
        await operator.chart(public.host)
    assert not error.value.final
    if blocked == "/v2/":
        with pytest.raises(ImageError, match="a web page"):
            await operator.image(public.host)


async def test_a_proxy_that_refuses_and_a_wrong_ca_are_not_final(public, tmp_path, monkeypatch):
    operator, host = Operator(tmp_path), f"registry.corp.example:{public.server_port}"
    with Proxy().running() as proxy:
        proxy.refuses = 404
        monkeypatch.setenv("HTTPS_PROXY", proxy.url.replace("//", f"//ci:{PASSWORD}@"))
        assert_says((await operator.failures(host))[1], host, "proxy.noProxy", never=[PASSWORD])
        proxy.refuses = 0
        operator.wait(31)
        with monkeypatch.context() as without_ca:
            without_ca.delenv("LOCKFLIGHT_CA_BUNDLE")
            assert_says((await operator.failures(host))[1], host, "not trusted", "caBundle")
        operator.wait(31)
        assert await operator.chart(host) == await operator.image(host)


async def test_a_signed_address_is_not_shown(public, backend, tls, tmp_path):
    with Service(lambda _: Response(403), tls) as store:
        moved = Response(307, headers={"Location": f"{store.url}/blob?X-Amz-Signature={PASSWORD}"})
        public.answer = lambda request: moved if "/blobs/" in request.path else forward(request, backend)
        with pytest.raises(ChartError) as error:
            await Operator(tmp_path).chart(public.host)
    assert_says([str(error.value)], store.host, never=[PASSWORD])


# Classic repositories


@pytest.fixture(scope="module")
def index(tmp_path_factory):
    """As Helm writes it."""
    folder = tmp_path_factory.mktemp("index")
    (folder / "sample-1.0.0.tgz").write_bytes(ARCHIVE)
    subprocess.run([HELM, "repo", "index", folder], env=HelmEnvironment(folder / "home", "none").offline(), check=True)
    return (folder / "index.yaml").read_bytes()


@pytest.fixture
def repository(index, tls):
    def answer(request):
        if request.authorization != basic("ci", PASSWORD):
            return Response(401)
        return service.files.get(request.path, Response(404))

    with Service(answer, tls) as service:
        service.files = {"/charts/index.yaml": Response(200, index), "/charts/sample-1.0.0.tgz": Response(200, ARCHIVE)}
        yield service


async def test_a_classic_repository_gets_its_login(repository, tmp_path, helm_arguments):
    url = f"{repository.url}/charts"
    operator = Operator(tmp_path, auths={repository.host: {"username": "other", "password": "wrong"}, url: LOGIN})
    assert await operator.classic(url) == await operator.classic(f"{url}/", "v1.0") == content_digest(ARCHIVE)
    with pytest.raises(ChartError, match="the index does not list it") as missing:
        await operator.classic(url, "2.0.0")
    assert (missing.value.reason, missing.value.final) == ("ChartNotFound", True)
    with pytest.raises(ChartError, match=r"has expired.*registryCredentials\.secretName") as refused:
        await operator.classic(f"{repository.url}/charts/../elsewhere")
    assert (refused.value.reason, refused.value.final) == ("RegistryRefused", False)
    assert_says(helm_arguments, never=[PASSWORD, "wrong"])


@pytest.mark.parametrize("by", ["redirect", "index"])
async def test_the_password_of_a_repository_stays_on_its_host(repository, index, tls, tmp_path, by):
    with Service(lambda _: Response(200, ARCHIVE), tls) as other:
        address = f"{other.url}/a%2Fb.tgz?signature=a%2Bb"
        repository.files["/charts/sample-1.0.0.tgz"] = Response(302, headers={"Location": address})
        if by == "index":
            repository.files["/charts/index.yaml"].body = index.replace(b"sample-1.0.0.tgz", address.encode())
        operator = Operator(tmp_path, auths={repository.host: LOGIN})
        assert await operator.classic(f"{repository.url}/charts") == content_digest(ARCHIVE)
    assert [(each.target, each.authorization) for each in other.requests] == [("/a%2Fb.tgz?signature=a%2Bb", "")]


async def test_an_index_may_refer_to_a_registry(repository, private, index, tmp_path):
    address = f"oci://{private.host}/team/sample:1.0.0"
    repository.files["/charts/index.yaml"].body = index.replace(b"sample-1.0.0.tgz", address.encode())
    operator = Operator(tmp_path, auths={repository.host: LOGIN, private.host: LOGIN})
    assert await operator.classic(f"{repository.url}/charts") == content_digest(ARCHIVE)


async def test_no_password_is_sent_without_tls(tmp_path):
    with Service(lambda _: Response(401)) as plain, pytest.raises(ChartError, match=r"settings\.plainHttpRegistries"):
        await Operator(tmp_path, auths={plain.host: LOGIN}).classic(plain.url)
    assert {request.authorization for request in plain.requests} == {""}


@pytest.mark.parametrize("auths", [True, False], ids=["with a login", "public"])
@pytest.mark.parametrize(
    ("file", "answer", "words"),
    [
        ("index.yaml", page(), "a web page"),
        ("sample-1.0.0.tgz", page(), "a web page"),
        ("index.yaml", Response(429, headers={"Retry-After": "45"}), "rate limit.* 45 s"),
    ],
)
async def test_a_repository_that_is_held_up_is_tried_again(repository, tmp_path, auths, file, answer, words):
    repository.answer = lambda request: (repository.files | {f"/charts/{file}": answer})[request.path]
    with pytest.raises(ChartError, match=words) as error:
        await Operator(tmp_path, auths={repository.host: LOGIN} if auths else {}).classic(f"{repository.url}/charts")
    assert (error.value.reason, error.value.final) == ("RegistryUnreachable", False)
