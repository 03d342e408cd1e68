"""Provides the current credentials of a kubeconfig's context, for any HTTP library, and renews them."""

import ssl
import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from lockflight.adapters import network
from lockflight.adapters.kube_logins import PluginLogin, RenewedLogin, gcp_login, oidc_login, run_plugin
from lockflight.adapters.kubeconfig_files import MAX_BYTES, Kubeconfig
from lockflight.api.text import NotTextError, text_of
from lockflight.memory import files as bounded
from lockflight.policy.targets.clusters.kube_context import FieldError, Pem, User, header_value, read_context, read_user
from lockflight.ports.errors import PortError


@dataclass(frozen=True, slots=True, kw_only=True, repr=False)
class Proof:
    """The credentials of one request: its header Authorization, and its client certificate."""

    authorization: str
    certificate: bytes
    """The client certificate with its key. A new one needs new connections."""
    tls: ssl.SSLContext = field(compare=False)


class Credentials:
    """Reads the files and runs the programs that a context names. Several threads may use it."""

    def __init__(
        self,
        kubeconfig: Kubeconfig,
        impersonate: str | None = None,
        now: Callable[[], datetime] | None = None,
        *,
        is_session: bool = False,
    ) -> None:
        """Logs in. Raises PortError if that fails, and ValueError or OSError for what cannot be used."""
        self.context = read_context(kubeconfig.cluster, kubeconfig.user, impersonate)
        self.authority = _content(self.context.authority)
        self.proxy = self.context.proxy or network.proxy_for(self.context.server)
        self._user, self._lock = self.context.user, threading.Lock()
        now = now or partial(datetime.now, UTC)
        log_in = self._way_to_log_in(kubeconfig, now)
        self._login = RenewedLogin(log_in, now, is_session=is_session) if log_in else None
        self._proof = self._read(None)

    @property
    def socks_setting(self) -> str | None:
        """The setting that names a SOCKS proxy for this server."""
        if not self.proxy or not self.proxy.lower().startswith("socks"):
            return None
        return "proxy-url" if self.context.proxy else f"{self.context.server.partition(':')[0].upper()}_PROXY"

    def proof(self) -> Proof:
        """The latest credentials. It runs no program, and waits for none."""
        if self._user.token_file and self._login is None:
            # While the file is being replaced, the last token stays.
            with suppress(FieldError):
                if token := self._token_in_file():
                    self._proof = replace(self._proof, authorization=f"Bearer {token}")
        return self._proof

    def is_due(self) -> bool:
        """Whether to call ``renew`` before the next request."""
        return self._login is not None and self._login.is_due()

    def renew(self, refused: Proof | None = None) -> None:
        """Get new credentials if it is time, or if the server has refused the latest ones. Raises PortError."""
        with self._lock:
            try:
                if self._login is not None and refused == self._proof:
                    self._login.renew()
                elif self._login is not None:
                    self._login.renew_if_due()
                self._proof = self._read(self._proof)
            except (OSError, ValueError) as error:
                msg = f"the credentials of the kubeconfig cannot be renewed: {error}"
                raise PortError(msg) from error

    def replace_token(self, token: str) -> None:
        """Use this token instead of the kubeconfig's from now on."""
        self._user, self._login = replace(self._user, token=token, token_file=""), None
        self._proof = replace(self._proof, authorization=f"Bearer {token}")

    def new_tls_context(self, certificate: bytes = b"") -> ssl.SSLContext:
        """Trusts what the kubeconfig does, and shows this client certificate. Raises FieldError, or NetworkError."""
        if self.context.is_verified:
            context = network.new_tls_context(self.authority)
        else:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        if certificate:
            _load_certificate(context, certificate, self._user)
        return context

    def _way_to_log_in(self, kubeconfig: Kubeconfig, now: Callable[[], datetime]) -> Callable[[], PluginLogin] | None:
        if self._user.provider == "oidc":
            return partial(oidc_login, kubeconfig, now)
        if self._user.provider == "gcp":
            return partial(gcp_login, kubeconfig)
        return partial(run_plugin, self._user.plugin, kubeconfig.cluster) if self._user.plugin else None

    def _read(self, before: Proof | None) -> Proof:
        given = read_user(self._login.login.user if self._login else {})
        holder = given if given.certificate else self._user
        certificate = _content(holder.certificate) + b"\n" + _content(holder.key) if holder.certificate else b""
        token = given.token or self._token_in_file() or self._user.token
        basic = f"Basic {self._user.basic}" if self._user.basic else ""
        tls = before.tls if before and before.certificate == certificate else self.new_tls_context(certificate)
        return Proof(authorization=f"Bearer {token}" if token else basic, certificate=certificate, tls=tls)

    def _token_in_file(self) -> str:
        try:
            token = text_of(_file("tokenFile", self._user.token_file), f"tokenFile {self._user.token_file}")
        except NotTextError as error:
            raise FieldError(str(error)) from None
        except FieldError:
            if self._user.token:
                return ""
            raise
        return header_value("tokenFile", token.strip())


def _content(pem: Pem) -> bytes:
    return pem.data or _file(pem.field_name, pem.file)


def _file(field_name: str, path: str) -> bytes:
    try:
        return bounded.read(Path(path), MAX_BYTES) if path else b""
    except OSError as error:
        msg = f"{field_name} {path} cannot be read: {error.strerror}"
        raise FieldError(msg) from error


def _load_certificate(context: ssl.SSLContext, certificate: bytes, user: User) -> None:
    is_in_files = bool(user.certificate.file) and not (user.certificate.data or user.key.data)
    try:
        if is_in_files:
            context.load_cert_chain(user.certificate.file, user.key.file or None, password=b"")
        else:
            network.load_certificate(context, certificate)
    except ssl.SSLError as error:
        msg = f"client-certificate and client-key must be a certificate and its unencrypted key as PEM ({error})"
        raise FieldError(msg) from error
