"""Commands take every kind of credentials that a kubeconfig or a pod has."""

import base64
import json
import socket
import ssl
import tempfile
from types import SimpleNamespace

import pytest

from lockflight.cli import connection
from lockflight.cli.client import Server as CommandLine
from lockflight.operations.common.errors import UnreachableError
from tests.company_network import HOST, OldAuthority, Server


@pytest.fixture
def authority(tmp_path):
    return OldAuthority(tmp_path)


@pytest.fixture
def server(authority):
    with Server(authority.server()).running() as running:
        yield running


def encoded(content):
    return base64.b64encode(content).decode()


def command(folder, server, user, **cluster):
    document = {
        "current-context": "here",
        "contexts": [{"name": "here", "context": {"cluster": "bank", "user": "me"}}],
        "clusters": [{"name": "bank", "cluster": {"server": server.direct_url, **cluster}}],
        "users": [{"name": "me", "user": user}],
    }
    (folder / "config").write_text(json.dumps(document))
    return CommandLine(str(folder / "config"), None, None)


ID_TOKEN = ".".join(encoded(part).rstrip("=") for part in (b"{}", b'{"exp": 4102444800}', b"signature"))


@pytest.mark.parametrize(
    ("user", "header"),
    [
        ({}, None),
        ({"token": "s3cret\n"}, "Bearer s3cret"),
        ({"username": "jo", "password": "pw"}, "Basic am86cHc="),
        ({"auth-provider": {"name": "oidc", "config": {"id-token": ID_TOKEN}}}, f"Bearer {ID_TOKEN}"),
    ],
)
def test_credentials(tmp_path, authority, server, user, header):
    command(tmp_path, server, user, **{"certificate-authority-data": encoded(authority.pem)}).metrics()
    assert server.authorization == header


def test_a_pod_sends_its_current_token(tmp_path, authority, server, monkeypatch):
    for name, content in {"ca.crt": authority.pem, "namespace": b"payments", "token": b"first"}.items():
        (tmp_path / name).write_bytes(content)
    monkeypatch.setattr(connection, "SERVICE_ACCOUNT", tmp_path)
    monkeypatch.setattr("lockflight.adapters.kubeconfig_files.SERVICE_ACCOUNT", tmp_path)
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "absent"))
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", str(server.port))
    api = CommandLine(None, None, None)
    (tmp_path / "token").write_text("second\n")
    api.metrics()
    assert (api.namespace, server.authorization) == ("payments", "Bearer second")
    assert api.address() == (server.direct_url, authority.pem)


@pytest.mark.parametrize("is_from_plugin", [False, True])
def test_a_client_certificate_is_sent_and_its_key_does_not_stay_on_disk(
    tmp_path, authority, monkeypatch, is_from_plugin
):
    context = authority.server()
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_verify_locations(cadata=authority.pem.decode())
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    certificate, begin, key = next(tmp_path.glob(f"*-{HOST}.pem")).read_bytes().rpartition(b"-----BEGIN")
    user = {"client-certificate-data": encoded(certificate), "client-key-data": encoded(begin + key)}
    if is_from_plugin:
        status = {"clientCertificateData": certificate.decode(), "clientKeyData": (begin + key).decode()}
        (tmp_path / "answer").write_text(json.dumps({"status": status}))
        user = {"exec": {"command": "cat", "args": [str(tmp_path / "answer")]}}
    (tmp_path / "temporary").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "temporary"))
    with Server(context).running() as server:
        command(tmp_path, server, user, **{"certificate-authority": str(authority.file)}).metrics()
        assert server.requests == ["/metrics"]
        assert list((tmp_path / "temporary").iterdir()) == []
        with pytest.raises(UnreachableError, match="is not reachable"):
            command(tmp_path, server, {}, **{"certificate-authority": str(authority.file)}).metrics()


def test_the_name_in_the_certificate_is_checked(tmp_path, authority, server):
    trusted = {"certificate-authority": str(authority.file)}
    command(tmp_path, server, {}, **trusted, **{"tls-server-name": HOST}).metrics()
    with pytest.raises(UnreachableError, match="its certificate is refused"):
        command(tmp_path, server, {"token": "t"}, **trusted, **{"tls-server-name": "other.example"}).metrics()
    assert server.requests == ["/metrics"]


@pytest.mark.filterwarnings("ignore::urllib3.exceptions.InsecureRequestWarning")
def test_an_unknown_authority_is_accepted_only_if_the_kubeconfig_says_so(tmp_path, server):
    for cluster in ({}, {"insecure-skip-tls-verify": False}):
        with pytest.raises(UnreachableError, match="its certificate is refused"):
            command(tmp_path, server, {"token": "t"}, **cluster).metrics()
    with pytest.raises(UnreachableError, match="must be true or false"):
        command(tmp_path, server, {"token": "t"}, **{"insecure-skip-tls-verify": "false"})
    command(tmp_path, server, {"token": "t"}, **{"insecure-skip-tls-verify": True}).metrics()
    assert server.requests == ["/metrics"]


@pytest.mark.parametrize(
    "user", [{"client-certificate": "absent.pem"}, {"client-certificate-data": "AAAA"}, {"token": ["s3cret"]}]
)
def test_unusable_credentials_name_the_file(tmp_path, server, user):
    with pytest.raises(UnreachableError, match="config cannot be used") as raised:
        command(tmp_path, server, user)
    assert "s3cret" not in raised.value.message


def test_a_server_that_does_not_answer_is_not_called_unreachable(tmp_path, monkeypatch):
    monkeypatch.setattr("lockflight.cli.client.TIMEOUT", (10, 0.01))
    with socket.create_server(("127.0.0.1", 0)) as silent:
        server = SimpleNamespace(direct_url=f"http://127.0.0.1:{silent.getsockname()[1]}")
        with pytest.raises(UnreachableError, match="did not answer in time, and may still carry out the request"):
            command(tmp_path, server, {}).metrics()
