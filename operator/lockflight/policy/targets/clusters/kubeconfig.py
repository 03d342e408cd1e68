"""Reads the kubeconfig of a target cluster. It may name nothing outside of itself: no programs, files, or proxies."""

import base64
import binascii
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import urlsplit

import yaml
lazy from cryptography.hazmat.primitives.serialization import load_pem_private_key
lazy from cryptography.x509 import load_pem_x509_certificates

from lockflight.api.text import NotTextError, text_of
from lockflight.policy.targets.clusters.tokens import token_time

if TYPE_CHECKING:
    from cryptography.x509 import Certificate

_MAX_LENGTH: Final = 131_072
_CLUSTER: Final = frozenset({"server", "certificate-authority-data"})
_USER: Final = frozenset({"token", "client-certificate-data", "client-key-data"})
_IGNORED: Final = frozenset({"extensions", "disable-compression"})
_ALLOWED: Final = (
    "a kubeconfig for Lockflight contains only server, certificate-authority-data, and either token or "
    "client-certificate-data with client-key-data"
)
_ADVICE: Final[Mapping[str, str]] = {
    "insecure-skip-tls-verify": "the certificate of the API server is always verified",
    "proxy-url": "set proxy.url of the operator's chart instead, which becomes HTTPS_PROXY",
    "certificate-authority": "put the certificate itself into certificate-authority-data",
    "client-certificate": "put the certificate itself into client-certificate-data",
    "client-key": "put the key itself into client-key-data",
    "tokenFile": "put the token itself into token",
    "exec": "the operator runs no programs to log in: use the token of a service account",
    "auth-provider": "the operator runs no programs to log in: use the token of a service account",
}


class KubeconfigError(ValueError):
    """The kubeconfig cannot be used. The message names the field, and never contains credentials."""


@dataclass(frozen=True, slots=True)
class ClusterAccess:
    """Address and credentials of an API server."""

    server: str
    authority: bytes
    """The CA certificates in PEM format; empty for the system's and the CA bundle."""
    token: str = field(default="", repr=False)
    certificate: bytes = b""
    """The client certificate in PEM format, instead of a token."""
    key: bytes = field(default=b"", repr=False)
    expires: datetime | None = None
    """When the token or the client certificate expires, if that is known."""
    issued: datetime | None = None


def read_kubeconfig(text: bytes) -> ClusterAccess:
    """Address and credentials of the current context. Raises KubeconfigError."""
    if len(text) > _MAX_LENGTH:
        msg = f"it is larger than {_MAX_LENGTH // 1024} KiB"
        raise KubeconfigError(msg)
    try:
        config = yaml.safe_load(text_of(text))
    except NotTextError as error:
        raise KubeconfigError(str(error)) from None
    except (yaml.YAMLError, ValueError, RecursionError) as error:
        # The parser's message can quote credentials.
        mark = getattr(error, "problem_mark", None)
        msg = f"it is not valid YAML, line {mark.line + 1}" if mark else "it is not valid YAML"
        raise KubeconfigError(msg) from None
    if not isinstance(config, dict):
        msg = "it is not a kubeconfig, but a single value"
        raise KubeconfigError(msg)
    clusters = dict(_entries(config, "clusters", "cluster", _CLUSTER))
    users = dict(_entries(config, "users", "user", _USER))
    contexts = dict(_entries(config, "contexts", "context", frozenset({"cluster", "user", "namespace"})))
    current = config.get("current-context") or (next(iter(contexts)) if len(contexts) == 1 else "")
    context = _named(contexts, current, "current-context", "contexts")
    cluster = _named(clusters, context.get("cluster"), f"contexts[{current}].context.cluster", "clusters")
    user = _named(users, context.get("user"), f"contexts[{current}].context.user", "users")
    return _access(f"clusters[{context['cluster']}].cluster", cluster, f"users[{context['user']}].user", user)


def _entries(
    config: Mapping[str, Any], group: str, inner: str, allowed: Collection[str]
) -> Iterator[tuple[str, Mapping[str, Any]]]:
    """The named entries of one list. All of them are checked, whether or not they are used."""
    entries = config.get(group) or []
    if not isinstance(entries, list):
        msg = f"{group} is not a list"
        raise KubeconfigError(msg)
    for index, entry in enumerate(entries):
        name = entry.get("name") if isinstance(entry, dict) else None
        content = entry.get(inner) if isinstance(entry, dict) else None
        field = f"{group}[{name if isinstance(name, str) else index}].{inner}"
        if not isinstance(name, str) or not isinstance(content, dict):
            msg = f"{group}[{index}] needs name and {inner}"
            raise KubeconfigError(msg)
        for key, value in content.items():
            if key in allowed or key in _IGNORED or value in (None, False, ""):
                continue
            msg = f"{field}.{key} is not allowed: {_ADVICE.get(str(key), _ALLOWED)}"
            raise KubeconfigError(msg)
        yield name, content


def _named(entries: Mapping[str, Mapping[str, Any]], name: object, field: str, group: str) -> Mapping[str, Any]:
    if isinstance(name, str) and name in entries:
        return entries[name]
    names = ", ".join(sorted(entries)) or "none"
    msg = f"{field} must name one of {group}: {names}"
    raise KubeconfigError(msg)


def _access(cluster_at: str, cluster: Mapping[str, Any], user_at: str, user: Mapping[str, Any]) -> ClusterAccess:
    server = cluster.get("server")
    authority = _decoded(cluster, cluster_at, "certificate-authority-data")
    token = user.get("token") or ""
    certificate, key = (_decoded(user, user_at, f"client-{part}-data") for part in ("certificate", "key"))
    if not isinstance(server, str) or not _is_address(server):
        msg = f"{cluster_at}.server must be the address of an API server, such as https://prod.example:6443"
        raise KubeconfigError(msg)
    if authority:
        _certificates(authority, f"{cluster_at}.certificate-authority-data")
    if not isinstance(token, str) or any(character.isspace() or not character.isascii() for character in token):
        msg = f"{user_at}.token must be text without spaces"
        raise KubeconfigError(msg)
    if bool(token) == bool(certificate) or bool(certificate) != bool(key):
        msg = f"{user_at} needs either token, or client-certificate-data and client-key-data"
        raise KubeconfigError(msg)
    issued, expires = token_time(token, "iat"), token_time(token, "exp")
    if certificate:
        first = _certificates(certificate, f"{user_at}.client-certificate-data")[0]
        issued, expires = first.not_valid_before_utc, first.not_valid_after_utc
        _check_key(key, f"{user_at}.client-key-data")
    return ClusterAccess(server.rstrip("/"), authority, token, certificate, key, expires, issued)


def _is_address(text: str) -> bool:
    try:
        parts = urlsplit(text)
        port_is_valid = parts.port is None or parts.port > 0
    except ValueError:
        return False
    is_plain = not (parts.username or parts.password or parts.query or parts.fragment)
    return parts.scheme == "https" and bool(parts.hostname) and port_is_valid and is_plain and text.isprintable()


def _decoded(entry: Mapping[str, Any], field: str, name: str) -> bytes:
    value = entry.get(name) or ""
    try:
        return base64.b64decode("".join(value.split()), validate=True)
    except AttributeError, binascii.Error, ValueError:
        msg = f"{field}.{name} is not base64"
        raise KubeconfigError(msg) from None


def _certificates(text: bytes, field: str) -> list[Certificate]:
    try:
        return load_pem_x509_certificates(text)
    except ValueError:
        msg = f"{field} is not a certificate in PEM format"
        raise KubeconfigError(msg) from None


def _check_key(text: bytes, field: str) -> None:
    try:
        load_pem_private_key(text, password=None)
    except ValueError, TypeError:
        msg = f"{field} is not an unencrypted private key in PEM format"
        raise KubeconfigError(msg) from None
