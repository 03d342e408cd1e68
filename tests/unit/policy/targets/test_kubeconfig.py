"""The kubeconfig of another cluster contains an address and credentials, and refers to nothing else."""

import base64
import json
from datetime import UTC, datetime
from typing import Any

import pytest

from lockflight.policy.targets.clusters.kubeconfig import KubeconfigError, read_kubeconfig
from tests.kubeconfigs import certificates, encoded, kubeconfig, text

SECRET = "very-secret"


def refused(config: Any) -> str:
    with pytest.raises(KubeconfigError) as refusal:
        read_kubeconfig(config if isinstance(config, bytes) else text(config))
    return str(refusal.value)


def test_a_token_is_read() -> None:
    access = read_kubeconfig(text(kubeconfig()))
    assert (access.server, access.token, access.certificate) == ("https://prod.example:6443", "token", b"")
    assert access.authority == certificates()[0]
    assert "token" not in repr(access).replace("token=", "")


def test_a_client_certificate_is_read_with_its_expiry() -> None:
    _, certificate, key = certificates()
    user = {"client-certificate-data": encoded(certificate), "client-key-data": encoded(key)}
    access = read_kubeconfig(text(kubeconfig(user=user)))
    assert (access.certificate, access.key, access.token) == (certificate, key, "")
    assert access.expires is not None


def test_the_expiry_of_a_service_account_token_is_known() -> None:
    claims = base64.urlsafe_b64encode(json.dumps({"exp": 1_800_000_000}).encode()).decode().rstrip("=")
    access = read_kubeconfig(text(kubeconfig(user={"token": f"e30.{claims}.c2ln"})))
    assert access.expires == datetime.fromtimestamp(1_800_000_000, UTC)


@pytest.mark.parametrize(
    ("cluster", "user", "named"),
    [
        ({"insecure-skip-tls-verify": True}, None, "clusters[prod].cluster.insecure-skip-tls-verify is not allowed"),
        ({"proxy-url": "http://proxy:3128"}, None, "clusters[prod].cluster.proxy-url is not allowed"),
        ({"certificate-authority": "/etc/ca.crt"}, None, "clusters[prod].cluster.certificate-authority is not allowed"),
        ({"tls-server-name": "other"}, None, "clusters[prod].cluster.tls-server-name is not allowed"),
        ({"server": "http://prod.example"}, None, "clusters[prod].cluster.server must be the address"),
        ({"server": "https://user:word@prod.example"}, None, "clusters[prod].cluster.server must be the address"),
        ({"certificate-authority-data": encoded(b"no")}, None, "certificate-authority-data is not a certificate"),
        (None, {"exec": {"command": "aws"}}, "users[hub].user.exec is not allowed: the operator runs no programs"),
        (None, {"auth-provider": {"name": "oidc"}}, "users[hub].user.auth-provider is not allowed"),
        (None, {"tokenFile": "/var/run/token"}, "users[hub].user.tokenFile is not allowed"),
        (None, {"client-certificate": "/etc/crt", "client-key": "/etc/key"}, "client-certificate is not allowed"),
        (None, {"username": "a", "password": SECRET}, "users[hub].user.password is not allowed"),
        (None, {"token": SECRET, "as": "system:admin"}, "users[hub].user.as is not allowed"),
        (None, {}, "users[hub].user needs either token"),
        (None, {"token": f"{SECRET}\r\nX-Other: 1"}, "users[hub].user.token must be text without spaces"),
        (None, {"client-certificate-data": encoded(certificates()[1])}, "users[hub].user needs either token"),
    ],
)
def test_other_content_is_refused_by_name(cluster: Any, user: Any, named: str) -> None:
    said = refused(kubeconfig(cluster, user))
    assert named in said
    assert SECRET not in said


def test_unused_entries_are_checked_as_well() -> None:
    config = kubeconfig()
    config["users"].append({"name": "other", "user": {"exec": {"command": "sh"}}})
    assert "users[other].user.exec is not allowed" in refused(config)


@pytest.mark.parametrize(
    ("config", "said"),
    [
        (b"{", "not valid YAML"),
        (b"token", "a single value"),
        (b"x: " + b"a" * 200_000, "larger than 128 KiB"),
        (kubeconfig(**{"current-context": "uat"}), "current-context must name one of contexts: prod"),
        (kubeconfig(users=[]), "contexts[prod].context.user must name one of users: none"),
        (kubeconfig(clusters="prod"), "clusters is not a list"),
        (kubeconfig(clusters=[{"name": "prod"}]), "clusters[0] needs name and cluster"),
    ],
)
def test_an_invalid_kubeconfig_is_refused(config: Any, said: str) -> None:
    assert said in refused(config)
