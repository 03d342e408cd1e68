"""The connection of a command to the API server, as its kubeconfig or its pod describes it.

It uses urllib3 directly, because a command has five times kubectl's time, and imports take most of it. Where kubectl
starts in 60 ms, Python does in 130 ms with urllib3, 180 with httpx, 330 with aiohttp, 380 with lightkube, 500 with
kr8s, and 710 with kubernetes.
"""

import itertools
import os
import time
from collections.abc import Mapping
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final

import click
import urllib3

from lockflight.adapters import network
from lockflight.adapters.kube_credentials import Credentials, Proof
from lockflight.adapters.kubeconfig_files import (
    SERVICE_ACCOUNT,
    ContextError,
    Kubeconfig,
    KubeconfigFileError,
    kubeconfig_of_pod,
    load_kubeconfig,
)
from lockflight.memory import files as bounded
from lockflight.operations.common.errors import CliError, UnreachableError
from lockflight.policy.targets.clusters.api_answers import Failure, Meaning, pause_before_retry, read_failure
from lockflight.policy.targets.clusters.kube_context import FieldError
from lockflight.ports.errors import PortError

_MAX_CONNECTIONS: Final = 16


class Connection:
    """Sends requests with the credentials of one context, and with the same proxy and CAs as the operator would."""

    def __init__(self, kubeconfig: Kubeconfig, timeout: tuple[float, float], impersonate: str | None) -> None:
        """``timeout`` is in seconds, for connecting and for the response. ``impersonate`` is the option --as."""
        try:
            self._credentials = Credentials(kubeconfig, impersonate)
        except PortError as error:
            raise CliError(str(error)) from error
        self.namespace = kubeconfig.namespace
        self.server: str = self._credentials.context.server
        self.authority = self._credentials.authority
        self._timeout = timeout
        proof = self._credentials.proof()
        self._pools = {proof.tls: _pool(self._credentials, proof, timeout)}

    def send(self, method: str, path: str, headers: Mapping[str, str], body: bytes | None) -> tuple[int, bytes]:
        """The status and the body of the API server's answer. Raises CliError if there is none."""
        for attempt in itertools.count(1):
            answer = self._send_logged_in(method, path, headers, body)
            if (failure := read_failure(answer.status, answer.headers, answer.data)) is None:
                break
            if (pause := pause_before_retry(failure, method, attempt, is_patient=False)) is None:
                self._check_route(failure, answer.status)
                break
            time.sleep(pause)
        return answer.status, answer.data

    def _check_route(self, failure: Failure, status: int) -> None:
        """Raises CliError if the cause lies on the way to the API server."""
        if failure.meaning is Meaning.INTERCEPTED:
            what = failure.message or f"HTTP {status}"
            msg = f"{what} came from a proxy or a portal instead of the answer of {self.server}: {self._advice()}"
            raise UnreachableError(msg)
        if failure.meaning is Meaning.UNAUTHENTICATED and self._credentials.context.withholds_credentials:
            msg = f"{self.server} gets no credentials without TLS: begin the kubeconfig's server with https://"
            raise CliError(msg)

    def _send_logged_in(
        self, method: str, path: str, headers: Mapping[str, str], body: bytes | None
    ) -> urllib3.BaseHTTPResponse:
        proof = self._proof()
        answer = self._send_once(method, path, headers, body, proof)
        if answer.status == 401 and (renewed := self._proof(refused=proof)) != proof:
            # The credentials have expired on the way, or by the server's clock.
            return self._send_once(method, path, headers, body, renewed)
        return answer

    def _proof(self, refused: Proof | None = None) -> Proof:
        try:
            if refused is not None or self._credentials.is_due():
                self._credentials.renew(refused)
        except PortError as error:
            raise CliError(str(error)) from error
        return self._credentials.proof()

    def _send_once(
        self, method: str, path: str, headers: Mapping[str, str], body: bytes | None, proof: Proof
    ) -> urllib3.BaseHTTPResponse:
        sent = urllib3.HTTPHeaderDict(headers)
        if self._credentials.context.allows_compression:
            sent["Accept-Encoding"] = "gzip"
        added = [] if "Impersonate-User" in sent else list(self._credentials.context.impersonation)
        if proof.authorization:
            sent.discard("Authorization")
            added.append(("Authorization", proof.authorization))
        for name, value in added:
            # Python sends headers in Latin-1, and the API server reads UTF-8.
            sent.add(name, value.encode().decode("latin-1"))
        try:
            if (pool := self._pools.get(proof.tls)) is None:
                pool = _pool(self._credentials, proof, self._timeout)
                self._pools = {proof.tls: pool}
            # Without TLS, the method of ProxyManager would join several groups into one.
            return urllib3.PoolManager.urlopen(
                pool, method, self.server + path, redirect=False, body=body, headers=sent
            )
        except (urllib3.exceptions.HTTPError, OSError) as error:
            msg = f"the API server {self.server} is not reachable ({_cause(error)}): {self._advice()}"
            if isinstance(getattr(error, "reason", error), urllib3.exceptions.ReadTimeoutError):
                msg = (
                    f"the API server {self.server} did not answer in time, and may still carry out the request: "
                    f"try again when it is less busy, or {self._advice()}"
                )
            raise UnreachableError(msg) from error

    def _advice(self) -> str:
        settings = "proxy-url" if self._credentials.context.proxy else "HTTPS_PROXY and NO_PROXY"
        about_proxy = f", and {settings}, because the request went to a proxy" if self._credentials.proxy else ""
        return f"check --kubeconfig and --context{about_proxy}"


def connect(
    kubeconfig: str | None, context: str | None, timeout: tuple[float, float], impersonate: str | None
) -> Connection:
    """Read the configuration like kubectl: option, KUBECONFIG, ~/.kube/config, then a pod's service account."""
    files = kubeconfig or os.environ.get("KUBECONFIG") or str(Path.home() / ".kube" / "config")
    is_present = any(Path(part).expanduser().is_file() for part in files.split(os.pathsep) if part)
    is_in_pod = not kubeconfig and (SERVICE_ACCOUNT / "namespace").exists()
    if not is_present and not is_in_pod:
        msg = (
            f"no kubeconfig at {files}: give --kubeconfig PATH or set KUBECONFIG; "
            "without a cluster, start a local one: lockflight dev up"
        )
        raise UnreachableError(msg)
    try:
        if is_present:
            return Connection(load_kubeconfig(files, context), timeout, impersonate)
        return Connection(kubeconfig_of_pod(bounded.read_key(SERVICE_ACCOUNT / "namespace")), timeout, impersonate)
    except ContextError as error:
        raise click.UsageError(str(error)) from error
    except (KubeconfigFileError, network.NetworkError) as error:
        raise UnreachableError(str(error)) from error
    except (OSError, ValueError) as error:
        msg = f"{files if is_present else 'the service account of this pod'} cannot be used: {error}"
        raise UnreachableError(msg) from error


def _pool(credentials: Credentials, proof: Proof, timeout: tuple[float, float]) -> urllib3.PoolManager:
    options: dict[str, Any] = {
        # A server that does not answer is not asked again, so that people do not have to wait for the error.
        "retries": urllib3.Retry(0, respect_retry_after_header=False),
        "maxsize": _MAX_CONNECTIONS,
        "timeout": urllib3.Timeout(None, *timeout),
        "ssl_context": proof.tls,
        "cert_reqs": proof.tls.verify_mode,
        "server_hostname": credentials.context.server_name or None,
    }
    if not (proxy := credentials.proxy):
        return urllib3.PoolManager(**options)
    if setting := credentials.socks_setting:
        if find_spec("socks") is None:
            msg = f"{setting} names a SOCKS proxy, which needs another package beside lockflight: pip install PySocks"
            raise FieldError(msg)
        from urllib3.contrib.socks import SOCKSProxyManager

        # With socks5, kubectl lets the proxy resolve the server's name, which urllib3 calls socks5h.
        return SOCKSProxyManager(proxy.replace("socks5://", "socks5h://", 1), **options)
    if proxy.lower().startswith("https"):
        # The system's CAs may vouch for the proxy, too: it sees nothing of what goes through the tunnel.
        tls = credentials.new_tls_context(proof.certificate)
        tls.load_default_certs()
        options["proxy_ssl_context"] = network.with_added_cas(tls)
    return urllib3.ProxyManager(proxy, proxy_headers=network.proxy_headers(proxy), **options)


def _cause(error: BaseException) -> str:
    """The innermost cause, on one line."""
    while inner := [
        each for name in ("reason", "original_error") if isinstance(each := getattr(error, name, None), Exception)
    ]:
        error = inner[0]
    if error.args and (reason := getattr(error.args[0], "verify_message", None)):
        return f"its certificate is refused: {reason}"
    text = str(error).split(": ", 1)[-1] or type(error).__name__
    return " ".join(text.split())[:200]
