"""Gets and renews the credentials that a kubeconfig does not contain: from its login plugin, or its auth-provider.

kubernetes 37, kr8s 0.20, and lightkube 1.0 keep a plugin's error output to themselves. That is where plugins print the
device code that a person has to enter, so the login would wait forever.
"""

import base64
import json
import os
import shlex
import subprocess
import sys
import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any, Final

from lockflight.adapters.kubeconfig_files import MAX_BYTES, Kubeconfig, load_kubeconfig
from lockflight.memory import files as bounded
from lockflight.policy.targets.clusters.kube_context import cluster_for_plugin
from lockflight.policy.targets.clusters.tokens import token_time
from lockflight.ports.errors import PortError

_KUBECTL_SECONDS: Final = 60
_SESSION_MARGIN: Final = timedelta(minutes=2)
_SESSION_PAUSE: Final = timedelta(seconds=30)
_IMPORT_LOCK: Final = threading.Lock()
"""The package kubernetes has import cycles: if two threads import it at once, one of them fails with a deadlock."""


@dataclass(frozen=True, slots=True)
class PluginLogin:
    """What a plugin or a provider answered."""

    user: Mapping[str, str] = field(repr=False)
    """The credentials, as the user of a kubeconfig."""
    expires: datetime | None


class RenewedLogin:
    """Keeps a login valid. Raises PortError if that fails and no valid one is left."""

    def __init__(self, log_in: Callable[[], PluginLogin], now: Callable[[], datetime], *, is_session: bool) -> None:
        """Logs in. A command renews after half of the lifetime, which leaves time for further attempts.

        A session, such as that of the pages, renews late and pauses after failures: each attempt may open a browser.
        """
        self._log_in, self._now = log_in, now
        self._margin, self._pause = (_SESSION_MARGIN, _SESSION_PAUSE) if is_session else (timedelta.max, timedelta())
        self._asked_at = now()
        self._paused_until: datetime | None = None
        self.login = log_in()

    def is_due(self) -> bool:
        """Whether it is time for the next one."""
        expires = self.login.expires
        if expires is None or self._is_paused():
            return False
        return self._now() >= expires - min((expires - self._asked_at) / 2, self._margin)

    def renew_if_due(self) -> None:
        """Log in again if it is time."""
        if not self.is_due():
            return
        self._asked_at = self._now()
        try:
            self.login = self._log_in()
        except PortError:
            self._paused_until = self._now() + self._pause
            if self.login.expires is not None and self._now() >= self.login.expires:
                raise

    def renew(self) -> None:
        """Log in again, because the server refuses the credentials."""
        if self._is_paused():
            return
        self._asked_at = self._now()
        try:
            self.login = self._log_in()
        finally:
            self._paused_until = self._now() + self._pause

    def _is_paused(self) -> bool:
        return self._paused_until is not None and self._now() < self._paused_until


def run_plugin(plugin: Mapping[str, Any], cluster: Mapping[str, Any]) -> PluginLogin:
    """Run it as kubectl does. The arguments are the kubeconfig's user.exec and cluster. Raises PortError."""
    command = str(plugin.get("command", ""))
    interactive = plugin.get("interactiveMode") != "Never" and sys.stdin is not None and sys.stdin.isatty()
    spec = {"interactive": interactive, **({"cluster": _about(cluster)} if plugin.get("provideClusterInfo") else {})}
    request = {"apiVersion": plugin.get("apiVersion"), "kind": "ExecCredential", "spec": spec}
    try:
        variables = {str(variable["name"]): str(variable["value"]) for variable in plugin.get("env") or ()}
        done = subprocess.run(
            [command, *map(str, plugin.get("args") or ())],
            env={**os.environ, **variables, "KUBERNETES_EXEC_INFO": json.dumps(request)},
            stdin=None if interactive else subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            check=False,
        )
    except OSError as error:
        advice = " ".join(str(plugin.get("installHint") or "install it, or correct the kubeconfig").split())
        msg = f"cannot start the login plugin {command} ({error.strerror}): {advice}"
        raise PortError(msg) from error
    except (KeyError, TypeError, ValueError) as error:
        msg = f"args or env of the login plugin {command} are invalid: correct the kubeconfig"
        raise PortError(msg) from error
    if done.returncode:
        msg = f"the login plugin {command} ended with exit code {done.returncode}: see its output, and log in again"
        raise PortError(msg)
    try:
        return _login(json.loads(done.stdout)["status"])
    except ValueError, KeyError, TypeError, AttributeError, OverflowError:
        msg = f"the login plugin {command} printed no credentials: check it with kubectl auth whoami"
        raise PortError(msg) from None


def _about(cluster: Mapping[str, Any]) -> dict[str, Any]:
    file = None if cluster.get("certificate-authority-data") else cluster.get("certificate-authority")
    try:
        return cluster_for_plugin(cluster, bounded.read(Path(file), MAX_BYTES) if file else b"")
    except OSError as error:
        msg = f"certificate-authority {file} cannot be read ({error.strerror}): correct the kubeconfig"
        raise PortError(msg) from error


def _login(status: Mapping[str, str]) -> PluginLogin:
    user = {"token": status["token"].strip()} if status.get("token") else {}
    if status.get("clientCertificateData") or not user:
        parts = {"client-certificate-data": status["clientCertificateData"], "client-key-data": status["clientKeyData"]}
        user |= {name: base64.b64encode(pem.encode()).decode() for name, pem in parts.items()}
    expires = status.get("expirationTimestamp")
    return PluginLogin(user, datetime.fromisoformat(expires).astimezone() if expires else None)


def oidc_login(kubeconfig: Kubeconfig, now: Callable[[], datetime]) -> PluginLogin:
    """The ID token of the auth-provider oidc. Raises PortError, or KubeconfigFileError.

    An expired one is left to kubectl, which locks the file and saves the new tokens in it. A refresh token may work
    only once, so whoever uses it without saving the next one logs kubectl out.
    """
    context = kubeconfig.document.get("current-context", "")

    def saved() -> PluginLogin | None:
        return _valid_id_token(load_kubeconfig(kubeconfig.files, context), now()) if kubeconfig.files else None

    if login := _valid_id_token(kubeconfig, now()) or saved():
        return login
    command = ["kubectl", f"--context={context}", "get", "--raw", "/version"]
    advice = "log in again"
    try:
        if kubeconfig.files:
            subprocess.run(
                command,
                env={**os.environ, "KUBECONFIG": kubeconfig.files},
                stdin=subprocess.DEVNULL,
                capture_output=True,
                timeout=_KUBECTL_SECONDS,
                check=False,
            )
    except OSError:
        advice = "install kubectl"
    except subprocess.TimeoutExpired:
        advice = "check that idp-issuer-url can be reached"
    if login := saved():
        return login
    msg = (
        f"auth-provider oidc has no valid id-token, and kubectl did not renew it: {advice}, then run "
        f"KUBECONFIG={shlex.quote(kubeconfig.files)} {shlex.join(command)}"
    )
    raise PortError(msg)


def _valid_id_token(kubeconfig: Kubeconfig, now: datetime) -> PluginLogin | None:
    try:
        token = kubeconfig.user["auth-provider"]["config"]["id-token"].strip()
    except KeyError, TypeError, AttributeError:
        return None
    expires = token_time(token, "exp")
    return PluginLogin({"token": token}, expires) if token and (expires is None or now < expires) else None


def gcp_login(kubeconfig: Kubeconfig) -> PluginLogin:
    """The auth-provider gcp, which kubectl no longer has, is left to the Kubernetes library. Raises PortError."""
    with _IMPORT_LOCK:
        from kubernetes.client import Configuration
        from kubernetes.config.kube_config import load_kube_config_from_dict

    settings = Configuration(proxy="", no_proxy="")
    try:
        load_kube_config_from_dict(kubeconfig.document, client_configuration=settings)  # type: ignore[no-untyped-call]
    except Exception as error:
        # The errors of gcloud and of Google's library have no common class.
        msg = f"auth-provider gcp gave no token ({type(error).__name__}): run gcloud container clusters get-credentials"
        raise PortError(msg) from error
    return PluginLogin({"token": settings.api_key["BearerToken"].removeprefix("Bearer ")}, None)
