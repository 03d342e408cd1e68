"""Logs in at a metrics server: with a Secret, the pod's identity in a cloud, or the token of its service account.

Only the platform team names addresses and logins. The token of the service account can do everything that the operator
can, so it goes only to a server whose certificate is from the cluster's service CA, which signs only names of Services.
"""

import base64
import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple

from lockflight.adapters.tokens import RenewingToken, Token
from lockflight.api.text import NotTextError, text_of
from lockflight.policy.promotions.analysis.servers import MANAGED_HOSTS, MetricsLogin, MetricsServer, managed_by
from lockflight.ports.errors import PortError, RefusedError, UnreachableError
from lockflight.ports.operator import Clock
lazy from lockflight.adapters import cloud_identity
lazy from lockflight.adapters.cloud_identity import aws_signature

_KEYS: Final = ("token", "username", "password", "ca.crt", "tls.crt", "tls.key")
_RIGHTS: Final = {
    MetricsLogin.AWS: "allow aps:QueryMetrics on the workspace to the role of the operator's serviceAccount",
    MetricsLogin.AZURE: "give the operator's identity the role Monitoring Data Reader on the workspace",
    MetricsLogin.GOOGLE: "give the operator's identity roles/monitoring.viewer",
    MetricsLogin.OPENSHIFT: "bind the ClusterRole cluster-monitoring-view to the operator's service account",
}


class Request(NamedTuple):
    """What a signature covers."""

    method: str
    url: str
    body: bytes


@dataclass(frozen=True, slots=True)
class PrometheusLogin:
    """The credentials of one request."""

    headers: Mapping[str, str] = field(default_factory=dict, repr=False)
    secrets: tuple[str, ...] = field(default=(), repr=False)
    """What no message may contain."""


class MetricsLogins:
    """Files are read for every request, because the kubelet replaces them. The tokens of clouds are renewed in time."""

    def __init__(self, credentials: Path, service_account: Path, clock: Clock) -> None:
        self._credentials = credentials
        self._service_account = service_account
        self._clock = clock
        self._tokens: dict[tuple[MetricsLogin | None, str], RenewingToken[Any]] = {}

    def read_secret(self, server: MetricsServer) -> dict[str, bytes]:
        """The keys of its Secret, or what takes their place. Raises RefusedError."""
        if server.login is MetricsLogin.OPENSHIFT:
            return self._read_service_account(server)
        if server.secret_name is None:
            return {}
        folder = self._credentials / server.secret_name
        try:
            secret = {key: (folder / key).read_bytes() for key in _KEYS if (folder / key).exists()}
        except OSError:
            secret = {}
        if not secret:
            msg = (
                f"metrics server {server.name} has no credentials: have the platform team create the Secret "
                f"{server.secret_name} in the operator's namespace, with some of the keys {', '.join(_KEYS)}"
            )
            raise RefusedError(msg)
        return secret

    def _read_service_account(self, server: MetricsServer) -> dict[str, bytes]:
        try:
            token, authority = ((self._service_account / name).read_bytes() for name in ("token", "service-ca.crt"))
        except OSError:
            token = authority = b""
        # Without a CA of its own, a connection would trust the public ones.
        if not token.strip() or not authority.strip():
            msg = (
                f"metrics server {server.name} has login OpenShift, but the operator's pod has no service-ca.crt "
                "beside its token: outside of OpenShift, have the platform team use secretName instead"
            )
            raise RefusedError(msg)
        return {"token": token, "ca.crt": authority}

    async def login(self, server: MetricsServer, secret: Mapping[str, bytes], request: Request) -> PrometheusLogin:
        """The credentials for a request. ``secret`` is from ``read_secret``. Raises PortError."""
        if server.login in (None, MetricsLogin.OPENSHIFT):
            return _stored_login(server, secret)
        if (owner := managed_by(server)) not in (None, server.login):
            msg = (
                f"metrics server {server.name} belongs to {owner}, and must not get tokens of {server.login}: have the "
                f"platform team set its login to {owner}"
            )
            raise RefusedError(msg)
        try:
            token = await self._token(server).get()
        except PortError as error:
            msg = f"metrics server {server.name} has no login: {error}"
            raise UnreachableError(msg) from None
        if server.login is not MetricsLogin.AWS:
            return _bearer(token)
        return PrometheusLogin(aws_signature(token, "aps", _audience(server), request), (token.session_token,))

    def refused(self, server: MetricsServer, status: int) -> RefusedError:
        """The error for status 401 or 403. It lacks the server's words, which may quote the credentials."""
        if token := self._tokens.get((server.login, _audience(server))):
            token.refused()
        if server.login is MetricsLogin.OPENSHIFT and server.by_namespace:
            fix = f"let the operator's service account get pods.metrics.k8s.io in the namespace {server.namespace}"
        elif server.login is not None:
            fix = _RIGHTS[server.login]
        elif server.secret_name is None and (needed := managed_by(server)):
            fix = f"set its login to {needed}"
        else:
            fix = "check the Secret in its secretName, and its tenant"
        return RefusedError(f"metrics server {server.name} returned status {status}: have the platform team {fix}")

    def _token(self, server: MetricsServer) -> RenewingToken[Any]:
        key = server.login, _audience(server)
        if key not in self._tokens:
            self._tokens[key] = RenewingToken(self._clock, partial(_request_token, *key))
        return self._tokens[key]


def _audience(server: MetricsServer) -> str:
    """What a token is for: the region in AWS, or the service in one of Azure's clouds."""
    if server.login is MetricsLogin.AWS:
        found = MANAGED_HOSTS[MetricsLogin.AWS].fullmatch(server.host)
        return found["region"] if found else os.environ.get("AWS_REGION", "")
    if server.login is MetricsLogin.AZURE:
        found = MANAGED_HOSTS[MetricsLogin.AZURE].fullmatch(server.host)
        return found["audience"] if found else "prometheus.monitor.azure.com"
    return ""


def _request_token(login: MetricsLogin | None, audience: str) -> Token[Any]:
    if login is MetricsLogin.AZURE:
        return cloud_identity.entra_token(f"https://{audience}/.default")
    if login is MetricsLogin.GOOGLE:
        return cloud_identity.google_token()
    if not audience:
        msg = "its url contains no region of AWS: set AWS_REGION in extraEnv of the operator's chart"
        raise RefusedError(msg)
    return cloud_identity.aws_keys(audience)


def _stored_login(server: MetricsServer, secret: Mapping[str, bytes]) -> PrometheusLogin:
    try:
        token, username, password = (
            text_of(secret.get(key, b""), key).rstrip("\r\n") for key in ("token", "username", "password")
        )
    except NotTextError as error:
        msg = f"in the Secret {server.secret_name} of metrics server {server.name}, the key {error}"
        raise RefusedError(msg) from None
    if token:
        return _bearer(token.strip())
    if not username:
        return PrometheusLogin()
    encoded = base64.b64encode(f"{username}:{password}".encode()).decode()
    return PrometheusLogin({"Authorization": f"Basic {encoded}"}, (encoded, password))


def _bearer(token: str) -> PrometheusLogin:
    return PrometheusLogin({"Authorization": f"Bearer {token}"}, (token,))
