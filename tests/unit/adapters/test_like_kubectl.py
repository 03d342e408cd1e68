"""The command, the pages, the operator, and its watches show a server on loopback what the real kubectl shows it."""

import base64
import gzip
import json
import ssl
import subprocess
import threading
from contextlib import aclosing, asynccontextmanager, suppress
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import unquote

import aiohttp
import pytest

from lockflight.adapters import kubeconfig_files
from lockflight.adapters.api_client import KubeClient
from lockflight.adapters.helm_program import HelmEnvironment
from lockflight.cli import connection
from lockflight.cli.client import Server as CommandLine
from lockflight.handlers import kopf_runtime
from lockflight.operations.common.errors import CliError
from lockflight.policy.targets.clusters.kube_context import read_context
from lockflight.ports.errors import PortError, UnreachableError
from lockflight.web import local
from tests.company_network import HOST, PAGE, OldAuthority, Proxy
from tests.kubeconfigs import encoded, kubeconfig

KUBECTL = Path(__file__).parents[3] / ".tools/bin/kubectl"
PLUGIN_VERSION = "client.authentication.k8s.io/v1"
OURS = ["command", "pages", "operator", "watches"]
everybody = pytest.mark.parametrize("who", ["kubectl", *OURS])
with_messages = pytest.mark.parametrize("who", OURS[:3])


def id_token(expires):
    parts = (b"{}", json.dumps({"exp": expires}).encode(), b"signature")
    return ".".join(base64.urlsafe_b64encode(part).decode().rstrip("=") for part in parts)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        status, headers, answer = self.provider(body) if self.path.startswith("/idp") else self.api()
        self.server.is_compressed = "gzip" in self.headers.get("Accept-Encoding", "")
        if self.server.is_compressed:
            headers, answer = {**headers, "Content-Encoding": "gzip"}, gzip.compress(answer)
        self.send_response(status)
        for name, value in {"Content-Type": "application/json", "Content-Length": len(answer), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(answer)

    def do_POST(self):
        self.do_GET()

    def api(self):
        seen = {
            f"{unquote(name).lower()}={value.encode('latin-1').decode()}"
            for name, value in self.headers.items()
            if name.lower().startswith(("impersonate-", "authorization"))
        }
        if isinstance(self.connection, ssl.SSLSocket) and (certificate := self.connection.getpeercert()):
            seen.add(f"certificate={certificate['subjectAltName'][0][1]}")
        self.server.seen.append(seen)
        return self.server.answers.pop(0) if self.server.answers else (200, {}, b"{}")

    def provider(self, body):
        if self.command == "GET":
            return 200, {}, json.dumps({"token_endpoint": f"{self.server.url}/idp/token"}).encode()
        if b"refresh_token=once" not in body:
            return 400, {}, b'{"error": "invalid_grant"}'
        tokens = {"access_token": "a", "id_token": id_token(4102444800), "refresh_token": "next"}
        return 200, {}, json.dumps(tokens).encode()


class Api(ThreadingHTTPServer):
    def __init__(self, folder):
        super().__init__(("127.0.0.1", 0), Handler)
        self.folder, self.authority, self.path = folder, OldAuthority(folder), folder / "config"
        self.url, self.seen, self.answers = f"https://127.0.0.1:{self.server_port}", [], []
        self.tls = self.authority.server()
        self.tls.verify_mode = ssl.CERT_OPTIONAL
        self.tls.load_verify_locations(self.authority.file)

    def get_request(self):
        plain, address = super().get_request()
        return self.tls.wrap_socket(plain, server_side=True) if self.tls else plain, address

    def handle_error(self, *_):
        """Clients hang up."""

    def configure(self, user, cluster=None):
        trust = {"certificate-authority-data": None, "certificate-authority": str(self.authority.file)}
        self.path.write_text(json.dumps(kubeconfig({"server": self.url, **trust, **(cluster or {})}, user)))

    def pair(self, name):
        self.authority.server(name)
        certificate, begin, key = (self.folder / f"kubernetes-{name}.pem").read_text().rpartition("-----BEGIN")
        return {"clientCertificateData": certificate, "clientKeyData": begin + key}

    def plugin(self, **status):
        answer = {"apiVersion": PLUGIN_VERSION, "kind": "ExecCredential", "status": status}
        (self.folder / "answer").write_text(json.dumps(answer))
        script = 'cd "$0"; printf "%s\\n" "$KUBERNETES_EXEC_INFO" >> runs; /bin/cat answer'
        fields = {"apiVersion": PLUGIN_VERSION, "interactiveMode": "Never", "provideClusterInfo": True}
        return {"exec": {"command": "/bin/sh", "args": ["-c", script, str(self.folder)], **fields}}

    def kubectl(self, *arguments):
        subprocess.run([KUBECTL, "--kubeconfig", self.path, *arguments], check=True, stdin=subprocess.DEVNULL)

    @asynccontextmanager
    async def client(self, who, impersonate=None, now=lambda: datetime.now(UTC)):
        """Yields a function that sends one request."""
        if who in ("kubectl", "command"):
            command = CommandLine(str(self.path), None, impersonate) if who == "command" else None

            async def send(method="GET"):
                if command is None:
                    return self.kubectl("get", "--raw", "/x", f"--as={impersonate or ''}")
                return command.read("/x") if method == "GET" else command.dry_run("/x", {})

            yield send
        elif who == "watches":
            session = await kopf_runtime.log_in()

            async def watch():
                await (await session.aiohttp_session.get(f"{session.server}/x")).read()

            async with session.aiohttp_session:
                yield watch
        else:
            access = local.Access(kubeconfig=str(self.path), impersonate=impersonate)
            client = await (local.connect(access, now) if who == "pages" else KubeClient.connect())
            try:
                yield lambda method="GET": client.get("/x") if method == "GET" else client.write(method, "/x", {})
            finally:
                await client.close()

    async def shown_by(self, who, impersonate=None):
        async with self.client(who, impersonate) as send:
            await send()
        return self.seen[-1]


@pytest.fixture
def api(tmp_path, monkeypatch):
    with Api(tmp_path) as server:
        monkeypatch.setenv("KUBECONFIG", str(server.path))
        monkeypatch.setenv("HOME", str(tmp_path))
        monkeypatch.setenv("PATH", str(KUBECTL.parent))
        server.configure({"token": "t"})
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


@pytest.mark.parametrize("who", ["kubectl", "command", "pages"])
@pytest.mark.parametrize("option", [None, "Łucja"])
async def test_impersonation(api, who, option):
    api.configure({"token": "t", "as": "jo", "as-uid": "7", "as-groups": ["a", "b"], "as-user-extra": {"x/y": ["1"]}})
    details = (f"user={option or 'jo'}", "uid=7", "group=a", "group=b", "extra-x/y=1")
    assert await api.shown_by(who, option) == {"authorization=Bearer t", *(f"impersonate-{each}" for each in details)}


async def test_the_operators_user_is_not_mixed_with_a_deployer_or_a_visitor(api):
    api.configure({"token": "t", "as": "operator", "as-groups": ["admins"]})
    own = {"authorization=Bearer t", "impersonate-user=operator", "impersonate-group=admins"}
    assert await api.shown_by("watches") == await api.shown_by("operator") == own
    client = await KubeClient.connect()
    await client.get("/x", impersonate="deployer")
    await client.with_token("visitor").get("/x")
    await client.close()
    assert api.seen[2:] == [{"authorization=Bearer t", "impersonate-user=deployer"}, {"authorization=Bearer visitor"}]
    # Helm reads a kubeconfig with the code of kubectl.
    api.path = HelmEnvironment(api.folder).cluster()["KUBECONFIG"]
    assert await api.shown_by("kubectl", "deployer") == api.seen[2]


@pytest.mark.parametrize("who", ["operator", "watches"])
async def test_a_pod_needs_no_cluster_dns_and_sends_its_current_token(api, who, monkeypatch):
    monkeypatch.delenv("KUBECONFIG")
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", str(api.server_port))
    monkeypatch.setattr(kubeconfig_files, "SERVICE_ACCOUNT", api.folder)
    (api.folder / "ca.crt").write_bytes(api.authority.pem)
    with pytest.raises(PortError, match=r"no valid credentials .*token cannot be read"):
        await api.shown_by(who)
    (api.folder / "token").write_text("first")
    async with api.client(who) as send:
        await send()
        (api.folder / "token").write_text("second")
        await send()
    assert api.seen == [{"authorization=Bearer first"}, {"authorization=Bearer second"}]


async def test_a_redirect_takes_the_credentials_of_a_watch_nowhere(api, tmp_path_factory):
    with Api(tmp_path_factory.mktemp("portal")) as portal:
        portal.tls = None
        threading.Thread(target=portal.serve_forever, args=(0.01,), daemon=True).start()
        api.answers = [(302, {"Location": f"http://127.0.0.1:{portal.server_port}/login"}, b"")]
        with suppress(aiohttp.ClientConnectionError):
            await api.shown_by("watches")
        portal.shutdown()
    assert (api.seen, portal.seen) == ([{"authorization=Bearer t"}], [])


@everybody
@pytest.mark.parametrize("is_disabled", [False, True])
async def test_answers_are_compressed_unless_the_kubeconfig_says_otherwise(api, who, is_disabled):
    api.configure({"token": "t"}, {"disable-compression": is_disabled})
    await api.shown_by(who)
    assert api.is_compressed != is_disabled


@everybody
async def test_the_file_comes_before_the_token(api, who):
    api.configure({"token": "stale", "tokenFile": "token"})
    assert await api.shown_by(who) == {"authorization=Bearer stale"}
    (api.folder / "token").write_text("fresh\n")
    assert await api.shown_by(who) == {"authorization=Bearer fresh"}


@everybody
async def test_a_certificate_makes_the_plugin_needless(api, who):
    certificate, key = (encoded(part.encode()) for part in api.pair("jo").values())
    api.configure({"client-certificate-data": certificate, "client-key-data": key, **api.plugin()})
    assert await api.shown_by(who) == {"certificate=jo"}


@everybody
async def test_a_plugin_gets_the_ca_and_may_give_a_token_and_a_certificate(api, who):
    api.configure(api.plugin(token="t", **api.pair("jo")), {"tls-server-name": HOST})
    assert await api.shown_by(who) == {"authorization=Bearer t", "certificate=jo"}
    told = json.loads((api.folder / "runs").read_text())["spec"]["cluster"]
    assert told["certificate-authority-data"] == encoded(api.authority.pem)


@pytest.mark.parametrize("who", OURS)
@pytest.mark.parametrize("is_refused", [False, True])
async def test_a_plugins_certificate_is_renewed_behind_a_proxy(api, who, is_refused):
    expiry = {} if is_refused else {"expirationTimestamp": "2020-01-01T00:00:00Z"}
    with Proxy().running() as proxy:
        proxy.login = "me:pw"
        api.configure(api.plugin(**api.pair("first"), **expiry), {"proxy-url": proxy.url.replace("//", "//me:pw@")})
        async with api.client(who) as send:
            await send()
            api.plugin(**api.pair("second"))
            api.answers = [(401, {}, b"{}")] * is_refused
            await send()
    assert api.seen == [{"certificate=first"}] * (1 + is_refused) + [{"certificate=second"}]
    assert len(proxy.requests) == 2


async def test_the_pages_do_not_run_a_plugin_for_every_refusal(api):
    now = [datetime(2030, 1, 1, tzinfo=UTC)]
    api.configure(api.plugin(token="t"))
    api.answers = [(401, {}, b"{}")] * 3
    async with api.client("pages", now=lambda: now[0]) as send:
        for seconds, runs in ((0, 2), (1, 2), (30, 3)):
            now[0] += timedelta(seconds=seconds)
            with pytest.raises(PortError, match="refuses the credentials"):
                await send("POST")
            assert len((api.folder / "runs").read_text().splitlines()) == runs


@everybody
async def test_a_server_without_a_scheme_gets_no_token(api, who):
    api.tls = None
    api.configure({"token": "t", "as": "jo"}, {"server": f"127.0.0.1:{api.server_port}"})
    assert await api.shown_by(who) == {"impersonate-user=jo"}


def test_no_token_leaves_the_machine_unencrypted():
    assert read_context({"server": "http://localhost"}, {"token": "t"}, impersonate=None).user.token == "t"
    for cluster in ({"server": "http://a.example"}, {"server": "http://localhost", "proxy-url": "http://a.example"}):
        assert not read_context(cluster, {"token": "t"}, impersonate=None).user.token


@everybody
async def test_the_clusters_ca_vouches_for_the_proxy(api, who):
    proxy = Proxy()
    proxy.socket = api.authority.server().wrap_socket(proxy.socket, server_side=True)
    api.configure({"token": "t"}, {"proxy-url": f"https://127.0.0.1:{proxy.port}"})
    with proxy.running():
        assert await api.shown_by(who) == {"authorization=Bearer t"}
    assert len(proxy.requests) == 1


def expired_oidc(api, refresh_token):
    issuer = {"idp-issuer-url": f"{api.url}/idp", "idp-certificate-authority": str(api.authority.file)}
    config = {**issuer, "client-id": "c", "id-token": id_token(1), "refresh-token": refresh_token}
    return {"auth-provider": {"name": "oidc", "config": config}}


@everybody
async def test_renewed_oidc_tokens_are_saved(api, who):
    api.configure(expired_oidc(api, "once"))
    assert await api.shown_by(who) == await api.shown_by(who) == {f"authorization=Bearer {id_token(4102444800)}"}
    assert "refresh-token: next" in api.path.read_text()


@with_messages
async def test_an_oidc_login_that_has_ended(api, who, monkeypatch):
    api.configure(expired_oidc(api, "ended"))
    with pytest.raises((CliError, PortError), match=r"auth-provider oidc .*: log in again"):
        await api.shown_by(who)
    monkeypatch.setenv("PATH", str(api.folder))
    with pytest.raises((CliError, PortError), match="install kubectl"):
        await api.shown_by(who)


@with_messages
async def test_the_provider_gcp(api, who):
    api.configure({"auth-provider": {"name": "gcp", "config": {"access-token": "g"}}})
    assert await api.shown_by(who) == {"authorization=Bearer g"}


@with_messages
@pytest.mark.parametrize(
    ("user", "cluster"),
    [
        ({"as-groups": ["a"]}, {}),
        ({"as-groups": "a", "as": "jo"}, {}),
        ({"as": False}, {}),
        ({"token": "s3cret\nmore"}, {}),
        ({"tokenFile": "absent"}, {}),
        ({"auth-provider": {"name": "azure"}}, {}),
        ({}, {"proxy-url": "socks5://me:s3cret@127.0.0.1:PORT"}),
        ({}, {"proxy-url": "ftp://me:s3cret@127.0.0.1:PORT"}),
        ({}, {"insecure-skip-tls-verify": "false"}),
    ],
)
async def test_what_cannot_be_honored_is_refused_by_name(api, who, user, cluster, monkeypatch):
    monkeypatch.setattr(connection, "find_spec", lambda _: None, raising=False)
    api.configure(user, {name: value.replace("PORT", str(api.server_port)) for name, value in cluster.items()})
    with pytest.raises((CliError, PortError), match=f": {next(iter(user or cluster))} ") as raised:
        await api.shown_by(who)
    assert "s3cret" not in str(raised.value)
    assert api.seen == []


@with_messages
async def test_only_what_cannot_happen_twice_is_repeated(api, who):
    async with api.client(who) as send:
        for method, status in (("GET", 429), ("POST", 429), ("GET", 503)):
            api.answers = [(status, {"Retry-After": "0"}, b"{}")]
            assert await send(method) == {}
        for status, attempts in ((503, 1), (429, 4)):
            api.seen, api.answers = [], [(status, {"Retry-After": "0"}, b"{}")] * 5
            with pytest.raises((CliError, PortError)):
                await send("POST")
            assert len(api.seen) == attempts


@with_messages
@pytest.mark.parametrize("status", [200, 403, 404, 502])
async def test_a_page_is_named(api, who, status):
    api.answers = [(status, {"Content-Type": "text/html"}, PAGE)]
    async with api.client(who) as send:
        with pytest.raises((connection.UnreachableError, UnreachableError), match=rf"a web page \(HTTP {status}\)"):
            await send("POST")


async def test_a_page_is_neither_a_log_nor_a_refused_watch(api):
    api.answers = [(status, {"Content-Type": "text/html"}, PAGE) for status in (200, 403)]
    client = await KubeClient.connect()
    with pytest.raises(UnreachableError, match="a web page"):
        await client.text("/x", {}, limit=100, seconds=60)
    async with aclosing(client.events("/x", {}, silence=60)) as events:
        with pytest.raises(UnreachableError, match="a web page"):
            await anext(events)
    await client.close()


@pytest.mark.parametrize("answer", [(200, {}, b"OK"), (200, {}, b"[]"), (302, {"Location": "/login"}, b"")])
async def test_the_command_survives_other_strange_answers(api, answer):
    api.answers = [answer]
    with pytest.raises(connection.UnreachableError, match="--kubeconfig"):
        await api.shown_by("command")
