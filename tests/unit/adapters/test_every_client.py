"""Every client takes the proxy and the CAs from the same place."""

import asyncio
import json
import re
import ssl
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import urllib3.connection
import yaml
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from structlog.testing import capture_logs

from lockflight.adapters import network
from lockflight.adapters.api_client import KubeClient
from lockflight.adapters.clusters import _write
from lockflight.adapters.helm_program import HelmEnvironment
from lockflight.adapters.kube_middleware import KubeMiddleware
from lockflight.adapters.pki import key_pem
from lockflight.adapters.signatures import SignedWebhook
from lockflight.agent import Agent, AgentSettings
from lockflight.cli.client import Server as CommandLine
from lockflight.handlers.kopf_runtime import log_in
from lockflight.operations.common.errors import CliError
from lockflight.policy.targets.clusters.kubeconfig import ClusterAccess, read_kubeconfig
from lockflight.ports.errors import PortError, UnreachableError
from lockflight.web import local
from tests.company_network import HOST, PAGE, OldAuthority, Proxy, Server
from tests.documents import ROOT


@pytest.fixture(autouse=True)
def _strict_as_python_3_13(monkeypatch):
    def strict(make):
        def made(*arguments, **options):
            context = make(*arguments, **options)
            context.verify_flags |= ssl.VERIFY_X509_STRICT
            return context

        return made

    monkeypatch.setattr(ssl, "create_default_context", strict(ssl.create_default_context))
    monkeypatch.setattr(urllib3.connection, "create_urllib3_context", strict(urllib3.connection.create_urllib3_context))
    for name in ("NO_PROXY", "no_proxy", "KUBERNETES_SERVICE_HOST"):
        monkeypatch.delenv(name, raising=False)


@pytest.fixture
def authority(tmp_path):
    return OldAuthority(tmp_path)


@pytest.fixture
def server(authority):
    with Server(authority.server()).running() as running:
        yield running


@pytest.fixture
def proxy(monkeypatch):
    with Proxy().running() as running:
        running.login = "me:hunter2"
        monkeypatch.setenv("HTTPS_PROXY", running.url.replace("//", "//me:hunter2@"))
        yield running


def _kubeconfig(folder, url, ca=b""):
    return str(_write(folder / "access", ClusterAccess(url, ca, "token")))


async def _operator(kubeconfig):
    client = await KubeClient.connect(kubeconfig)
    try:
        await client.version()
    finally:
        await client.close()


async def _ui(kubeconfig):
    client = await local.connect(local.Access(kubeconfig=kubeconfig), lambda: datetime.now(UTC))
    try:
        await client.version()
    finally:
        await client.close()


async def _command_line(kubeconfig):
    CommandLine(kubeconfig, None, None).metrics()


async def _watches(kubeconfig):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("KUBECONFIG", kubeconfig)
        session = await log_in()
    async with session.aiohttp_session as client, client.get(session.server):
        pass


@pytest.mark.parametrize("ask", [_operator, _ui, _command_line, _watches])
async def test_api_clients_with_an_older_eks_ca_behind_a_proxy(monkeypatch, tmp_path, authority, server, proxy, ask):
    await ask(_kubeconfig(tmp_path, server.url, authority.pem))
    monkeypatch.setenv(network.CA_BUNDLE, str(authority.file))
    await ask(_kubeconfig(tmp_path, server.url))
    assert proxy.requests == [f"{HOST}:{server.port}"] * 2
    # The bundle does not vouch for a cluster that has a CA of its own.
    with pytest.raises((PortError, CliError, OSError), match="certificate"):
        await ask(_kubeconfig(tmp_path, server.url, OldAuthority(tmp_path, "other").pem))
    assert len(server.requests) == 2


async def test_a_page_of_the_proxy_is_no_refusal_of_the_api_server(tmp_path, authority, server, proxy):
    kubeconfig = _kubeconfig(tmp_path, server.url, authority.pem)
    server.response = (403, PAGE, "text/html")
    with pytest.raises(UnreachableError, match=rf"web page \(HTTP 403\) .* {HOST}.*proxy\.noProxy"):
        await _operator(kubeconfig)
    proxy.login = "me:changed"
    with pytest.raises(UnreachableError, match=rf"valid login to connect to {HOST}.*proxy\.secretName") as raised:
        await _operator(kubeconfig)
    assert "hunter2" not in str(raised.value)


async def test_the_own_cluster_has_no_proxy_in_python_or_helm(monkeypatch, tmp_path, proxy):
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "10.96.0.1")
    kubeconfig = _kubeconfig(tmp_path, "https://10.96.0.1:443")
    assert (await KubeMiddleware.of_service(kubeconfig)).credentials.proxy is None
    assert "10.96.0.1" in HelmEnvironment(tmp_path, kubeconfig).cluster()["NO_PROXY"].split(",")
    assert proxy.requests == []


def test_a_broken_bundle_does_not_stop_helm_in_the_own_cluster(monkeypatch, tmp_path):
    monkeypatch.setenv(network.CA_BUNDLE, str(tmp_path / "missing"))
    assert HelmEnvironment(tmp_path, "kubeconfig").cluster()["KUBECONFIG"] == "kubeconfig"
    output = "tls: failed to verify certificate: x509: certificate signed by unknown authority"
    assert network.explain_go(output, f"https://{HOST}").startswith("cannot read the CA bundle")


def test_a_kubeconfig_needs_no_ca():
    entries = {"cluster": {"server": "https://gke.example"}, "user": {"token": "t"}}
    entries["context"] = {"cluster": "a", "user": "a"}
    text = json.dumps({f"{kind}s": [{"name": "a", kind: entry}] for kind, entry in entries.items()})
    assert read_kubeconfig(text.encode()) == ClusterAccess("https://gke.example", b"", "t")


async def test_checkpoints(monkeypatch, tmp_path, authority, server, proxy):
    (tmp_path / "key").write_bytes(key_pem(Ed25519PrivateKey.generate()))
    poster = SignedWebhook(f"{server.url}/secret", tmp_path / "key")
    with pytest.raises(UnreachableError, match=rf"certificate of {HOST}:\d+ is not trusted .*caBundle"):
        await poster.post({})
    monkeypatch.setenv(network.CA_BUNDLE, str(authority.file))
    await poster.post({})
    assert (server.requests, len(proxy.requests)) == (["/secret"], 2)


async def test_the_agent(tmp_path, authority, server, proxy):
    (tmp_path / "token").write_text("token")
    server.response = (401, b"{}", "application/json")
    files = {"hub_token_file": tmp_path / "token", "hub_ca_file": authority.file}
    with capture_logs() as logs:
        task = asyncio.create_task(
            Agent(
                AgentSettings(cluster="prod", hub_url=server.url, **files), None, None, stored_token=None
            ).connect_forever()
        )
        async with asyncio.timeout(20):
            while not logs:  # noqa: ASYNC110
                await asyncio.sleep(0.01)
        task.cancel()
    assert logs[0]["problem"].endswith("lockflight clusters agent prod")
    assert (server.requests, len(proxy.requests)) == (["/clusters/prod/agent"], 1)


async def test_ui_shows_the_device_code_and_logs_in_again_in_time(tmp_path, authority, server, capfd):
    now = [datetime(2030, 1, 1, tzinfo=UTC)]
    answer = {"status": {"token": "t", "expirationTimestamp": "2030-01-01T01:00:00Z"}}
    answer |= {"kind": "ExecCredential", "apiVersion": "client.authentication.k8s.io/v1"}
    script = f"import sys; print('enter ABC-123', file=sys.stderr); print({json.dumps(answer)!r})"
    path = _kubeconfig(tmp_path, server.direct_url, authority.pem)
    plugin = {"command": sys.executable, "args": ["-S", "-c", script], "apiVersion": answer["apiVersion"]}
    _replace_user(path, {"exec": plugin})
    client = await local.connect(local.Access(kubeconfig=path), lambda: now[0])
    assert capfd.readouterr().err == "enter ABC-123\n"
    for minutes, shown in ((30, ""), (29, "enter ABC-123\n")):
        now[0] += timedelta(minutes=minutes)
        await client.version()
        assert capfd.readouterr().err == shown
    await client.close()
    _replace_user(path, {"exec": {**plugin, "command": "no-such-plugin", "installHint": "az aks\ninstall-cli"}})
    with pytest.raises(PortError, match=r"login plugin no-such-plugin .*: az aks install-cli"):
        await _ui(path)


def _replace_user(path, user):
    document = yaml.safe_load(Path(path).read_text())
    document["users"][0]["user"] = user
    Path(path).write_text(json.dumps(document))


OWN_WAY_OUT = re.compile(
    r"\b(ClientSession|ApiClient|PoolManager|ProxyManager|requests\.(?:Session|get|post|request)|aiohttp\.request"
    r"|request\.urlopen|HTTPS?Connection|getproxies|proxy_bypass|create_default_context|httpx\.\w+)\("
    r"|trust_env ?= ?True"
)
REVIEWED = {
    "adapters/api_client.py": {"ApiClient"},
    "adapters/archive_s3.py": {"PoolManager", "ProxyManager"},
    "adapters/cloud_identity.py": {"requests.Session"},
    "adapters/network.py": {"ClientSession", "create_default_context"},
    # A server on loopback.
    "adapters/tunnel.py": {"create_default_context"},
    "cli/connection.py": {"PoolManager", "ProxyManager"},
    # Trusts only what the operator would, and not the CAs of this machine.
    "cli/doctor/registries.py": {"PoolManager", "ProxyManager"},
}


def test_no_client_is_left_out():
    """A new client uses answers.Service, or gets its proxy and CAs from network.py and a line in REVIEWED."""
    package = ROOT / "operator/lockflight"
    sources = {str(file.relative_to(package)): file.read_text() for file in package.rglob("*.py")}
    found = {name: set(OWN_WAY_OUT.findall(text)) for name, text in sources.items() if "devcluster" not in name}
    assert {name: calls for name, calls in found.items() if calls} == REVIEWED
