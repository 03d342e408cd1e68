"""Interprets the cluster and user entries of a person's kubeconfig as kubectl does: address, TLS, and credentials.

The kubeconfig with which the operator reaches a target cluster may contain much less, and ``kubeconfig.py`` reads it.
"""

import base64
import ipaddress
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final
from urllib.parse import quote, urlsplit

_CLUSTER_FIELDS: Final[Mapping[str, type]] = {
    **dict.fromkeys(("server", "proxy-url", "tls-server-name"), str),
    **dict.fromkeys(("certificate-authority", "certificate-authority-data"), str),
    **dict.fromkeys(("insecure-skip-tls-verify", "disable-compression"), bool),
    "extensions": list,
}
_USER_FIELDS: Final[Mapping[str, type]] = {
    **dict.fromkeys(("client-certificate", "client-certificate-data", "client-key", "client-key-data"), str),
    **dict.fromkeys(("token", "tokenFile", "as", "as-uid"), str),
    **dict.fromkeys(("exec", "auth-provider", "as-user-extra"), dict),
    "as-groups": list,
}
_TYPE_NAMES: Final[Mapping[type, str]] = {
    str: "text: put it in quotes",
    bool: "true or false",
    list: "a list",
    dict: "a mapping",
}
_PROXY_SCHEMES: Final = ("http", "https", "socks4", "socks4a", "socks5", "socks5h")
_PLUGIN_EXTENSION: Final = "client.authentication.k8s.io/exec"
IMPERSONATION_DETAILS: Final = ("as-groups", "as-uid", "as-user-extra")


class FieldError(ValueError):
    """A field cannot be honored. The message names it, and quotes no credentials."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Pem:
    """Certificates or a key: the data, or else a file."""

    field_name: str
    data: bytes = field(repr=False)
    file: str

    def __bool__(self) -> bool:
        return bool(self.data or self.file)


@dataclass(frozen=True, slots=True, kw_only=True, repr=False)
class User:
    """The credentials that count. Of provider, token_file, token, and basic, the first that gives something is sent."""

    certificate: Pem
    key: Pem
    provider: str
    token_file: str
    token: str
    basic: str
    plugin: Mapping[str, Any] | None


@dataclass(frozen=True, slots=True, kw_only=True, repr=False)
class KubeContext:
    """Where requests go, and as whom."""

    server: str
    authority: Pem
    server_name: str
    is_verified: bool
    proxy: str
    allows_compression: bool
    user: User
    withholds_credentials: bool
    """They would travel unencrypted, so ``user`` is empty."""
    impersonation: tuple[tuple[str, str], ...]
    """Headers. A name may occur several times."""


def read_context(cluster: Mapping[str, Any], user: Mapping[str, Any], impersonate: str | None) -> KubeContext:
    """``impersonate`` is the option --as, which replaces only the field ``as``. Raises FieldError.

    Names that are no fields of a kubeconfig mean nothing, as in kubectl.
    """
    _check_types(cluster, _CLUSTER_FIELDS)
    _check_types(user, _USER_FIELDS)
    address, proxy = cluster["server"].rstrip("/"), cluster.get("proxy-url") or ""
    has_scheme = "://" in address
    server = address if has_scheme else f"http://{address}"
    _check_url("server", server, ("http", "https"), "https://cluster.example:6443")
    if proxy:
        _check_url("proxy-url", proxy, _PROXY_SCHEMES, "http://proxy.example:3128")
    is_encrypted = urlsplit(server).scheme == "https"
    is_private = is_encrypted or (has_scheme and not proxy and _is_loopback(urlsplit(server).hostname or ""))
    return KubeContext(
        server=server,
        authority=_pem(cluster if is_encrypted else {}, "certificate-authority"),
        server_name=(cluster.get("tls-server-name") or "") if is_encrypted else "",
        is_verified=not cluster.get("insecure-skip-tls-verify"),
        proxy=proxy,
        allows_compression=not cluster.get("disable-compression"),
        user=read_user(user if is_private else {}, is_encrypted=is_encrypted),
        withholds_credentials=not is_private,
        impersonation=_impersonation(user, impersonate or user.get("as") or ""),
    )


def read_user(user: Mapping[str, Any], *, is_encrypted: bool = True) -> User:
    """The credentials of a kubeconfig's user, or those that a plugin gave. Raises FieldError."""
    certificate, key = (_pem(user if is_encrypted else {}, name) for name in ("client-certificate", "client-key"))
    token, token_file = header_value("token", (user.get("token") or "").strip()), user.get("tokenFile") or ""
    pair = f"{user['username']}:{user.get('password', '')}" if user.get("username") else ""
    has_own_credentials = bool(certificate or token or token_file or pair)
    name = (user.get("auth-provider") or {}).get("name")
    provider = name if name in ("oidc", "gcp") else ""
    if user.get("auth-provider") and not (provider or has_own_credentials or user.get("exec")):
        msg = f"auth-provider {name} is not supported: replace it with a login plugin (exec), such as kubelogin"
        raise FieldError(msg)
    return User(
        certificate=certificate,
        key=key,
        provider=provider,
        token_file=token_file,
        token=token,
        basic=base64.b64encode(pair.encode()).decode(),
        plugin=None if has_own_credentials or provider else user.get("exec") or None,
    )


def cluster_for_plugin(cluster: Mapping[str, Any], authority: bytes) -> dict[str, Any]:
    """What a plugin with provideClusterInfo is told. ``authority`` is the content of the CA's file, if there is one."""
    passed = _CLUSTER_FIELDS.keys() - {"extensions", "certificate-authority"}
    about = {name: value for name, value in cluster.items() if name in passed and value}
    if authority:
        about["certificate-authority-data"] = base64.b64encode(authority).decode()
    for extension in cluster.get("extensions") or ():
        if isinstance(extension, dict) and extension.get("name") == _PLUGIN_EXTENSION:
            about["config"] = extension.get("extension")
    return about


def header_value(name: str, value: object) -> str:
    """The value of a field, if it can be sent. Raises FieldError; the error of an HTTP library would quote it."""
    if not isinstance(value, str) or not value.isprintable():
        msg = f"{name} must contain text on one line"
        raise FieldError(msg)
    return value


def _impersonation(user: Mapping[str, Any], name: str) -> tuple[tuple[str, str], ...]:
    if not name:
        if details := [each for each in IMPERSONATION_DETAILS if user.get(each)]:
            msg = f"{details[0]} needs a user to impersonate: add the field as, or remove {details[0]}"
            raise FieldError(msg)
        return ()
    headers = [("Impersonate-User", header_value("as", name))]
    if user.get("as-uid"):
        headers.append(("Impersonate-Uid", header_value("as-uid", user["as-uid"])))
    headers += [("Impersonate-Group", header_value("as-groups", group)) for group in user.get("as-groups") or ()]
    for key, values in (user.get("as-user-extra") or {}).items():
        if not isinstance(values, list | None):
            msg = f"as-user-extra.{key} must be a list"
            raise FieldError(msg)
        header = f"Impersonate-Extra-{quote(str(key), safe='')}"
        headers += [(header, header_value("as-user-extra", value)) for value in values or ()]
    return tuple(headers)


def _check_types(entry: Mapping[str, Any], types: Mapping[str, type]) -> None:
    for name, expected in types.items():
        if entry.get(name) is not None and not isinstance(entry[name], expected):
            msg = f"{name} must be {_TYPE_NAMES[expected]}"
            raise FieldError(msg)


def _check_url(name: str, url: str, schemes: tuple[str, ...], example: str) -> None:
    try:
        parts = urlsplit(url)
        is_valid = parts.scheme in schemes and bool(parts.hostname) and parts.port != 0
    except ValueError:
        is_valid = False
    if not is_valid:
        msg = f"{name} must be a URL like {example}"
        raise FieldError(msg)


def _is_loopback(host: str) -> bool:
    try:
        return host == "localhost" or ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


def _pem(entry: Mapping[str, Any], name: str) -> Pem:
    try:
        data = base64.b64decode(entry.get(f"{name}-data") or "")
    except ValueError:
        msg = f"{name}-data is not base64"
        raise FieldError(msg) from None
    return Pem(field_name=name, data=data, file=entry.get(name) or "")
