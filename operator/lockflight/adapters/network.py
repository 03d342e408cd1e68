"""Proxies and CA certificates for every outgoing connection, and the messages for when they are wrong.

Helm is written in Go, so Go's rules apply here, too: both choose the same proxy and accept the same certificates.
The command line imports this module, so aiohttp and cryptography are only imported where they are needed.
"""

import base64
import hashlib
import ipaddress
import os
import re
import ssl
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import SplitResult, quote, unquote_to_bytes, urlsplit

lazy import aiohttp
lazy from cryptography.hazmat.primitives.serialization import Encoding, pkcs7
lazy from yarl import URL

from lockflight.api.text import NotTextError, text_of
from lockflight.memory import files

if TYPE_CHECKING:
    from aiohttp.abc import AbstractResolver

CA_BUNDLE: Final = "LOCKFLIGHT_CA_BUNDLE"
"""The variable that names a file with CA certificates, which are trusted in addition to the system's."""
PROXY_CREDENTIALS: Final = "LOCKFLIGHT_PROXY_CREDENTIALS"
"""The variable that names a folder with the files username and password."""
ADD_CA: Final = "add its CA to the chart value caBundle"
NO_WAY_OUT: Final = "http://127.0.0.1:9"
"""A proxy that does not exist."""
MAX_BUNDLE_BYTES: Final = 4 * 1_048_576

_PORTS: Final = {"http": 80, "https": 443}
_OWN_API_NAMES: Final = ("kubernetes.default.svc", "kubernetes.default.svc.cluster.local")
_PEM: Final = re.compile(r"-----BEGIN ((?:TRUSTED |X509 )?CERTIFICATE|PKCS7)-----([^-]*)(-----END \1-----)?")
_URL_PASSWORD: Final = re.compile(r"(?<=://)[^/\s]*@")
_TUNNEL_REFUSED: Final = re.compile(r"Tunnel connection failed: (\d{3})")
_WRONG_NAME: Final = frozenset({62, 64})
_WRONG_TIME: Final = frozenset({9, 10})
"""OpenSSL's codes for a certificate of another host, and for one that is not valid now."""

_Address = ipaddress.IPv4Address | ipaddress.IPv6Address


class NetworkError(OSError):
    """The proxy or the CA bundle cannot be used. The message names the setting, and contains no credentials."""


# Proxies


def proxy_for(url: str) -> str | None:
    """The proxy for a URL, from HTTPS_PROXY, HTTP_PROXY, and NO_PROXY. It may contain a password: never print it.

    Loopback and the API server of this pod's cluster never have one. Raises NetworkError.
    """
    target = urlsplit(url)
    scheme = {"ws": "http", "wss": "https"}.get(target.scheme, target.scheme)
    if scheme not in _PORTS or not target.hostname or not _variable(f"{scheme}_proxy"):
        return None
    host, port = _ascii(target.hostname), target.port or _PORTS[scheme]
    address = _address(host)
    if host == "localhost" or (address is not None and address.is_loopback):
        return None
    if any(_excludes(entry, host, address, port) for entry in _no_proxy()):
        return None
    return _proxy(scheme)


def proxy_environment() -> Mapping[str, str]:
    """The variables with which a Go program chooses the same proxies. They may contain a password.

    Raises NetworkError.
    """
    proxies = {f"{scheme.upper()}_PROXY": proxy for scheme in _PORTS if (proxy := _proxy(scheme))}
    return {**proxies, "NO_PROXY": ",".join(_no_proxy())} if proxies else {}


def go_environment(folder: Path) -> Mapping[str, str]:
    """``proxy_environment``, and the CA bundle in a file in ``folder``.

    A wrong setting does not raise, because the own cluster can be reached anyway. ``explain_go`` reports it.
    """
    try:
        variables = dict(proxy_environment())
    except NetworkError:
        variables = {"HTTP_PROXY": NO_WAY_OUT, "HTTPS_PROXY": NO_WAY_OUT, "NO_PROXY": ",".join(_no_proxy())}
    with suppress(NetworkError):
        if bundle := ca_file(folder):
            variables["SSL_CERT_FILE"] = bundle
    return variables


def proxy_headers(proxy: str) -> dict[str, str]:
    """The header with the login that is in a proxy's URL, for libraries that do not take it from there."""
    user, _, password = urlsplit(proxy).netloc.rpartition("@")[0].partition(":")
    login = base64.b64encode(unquote_to_bytes(f"{user}:{password}")).decode()
    return {"Proxy-Authorization": f"Basic {login}"} if user else {}


def without_passwords(text: str) -> str:
    """The text without user names and passwords in URLs."""
    return _URL_PASSWORD.sub("", text)


def _variable(name: str) -> str:
    return (os.environ.get(name.upper()) or os.environ.get(name.lower(), "")).strip()


def _proxy(scheme: str) -> str | None:
    value = _variable(f"{scheme}_proxy")
    if not value:
        return None
    try:
        proxy = urlsplit(value if "://" in value else f"http://{value}")
        valid = bool(proxy.hostname) and proxy.port != 0 and "@" not in proxy.path + proxy.query + proxy.fragment
    except ValueError:
        valid = False
    if not valid:
        # Without the value, which may contain a password.
        msg = f"{scheme.upper()}_PROXY is not a URL like http://proxy.example:3128: correct the chart value proxy.url"
        raise NetworkError(msg)
    login = _proxy_login()
    return f"{proxy.scheme}://{f'{login}@{_host_and_port(proxy)}' if login else proxy.netloc}"


def _proxy_login() -> str:
    folder = os.environ.get(PROXY_CREDENTIALS)
    if not folder:
        return ""
    try:
        parts = [text_of(Path(folder, key).read_bytes(), key) for key in ("username", "password")]
    except NotTextError as error:
        msg = f"in the Secret in proxy.secretName, the key {error}"
        raise NetworkError(msg) from None
    except OSError as error:
        msg = f"cannot read {error.filename}: the Secret in proxy.secretName needs the keys username and password"
        raise NetworkError(msg) from None
    return ":".join(quote(part.rstrip("\r\n"), safe="") for part in parts)


def _no_proxy() -> list[str]:
    entries = [entry.strip().lower() for entry in _variable("no_proxy").split(",") if entry.strip()]
    own_api = os.environ.get("KUBERNETES_SERVICE_HOST")
    return [*entries, own_api.lower(), *_OWN_API_NAMES] if own_api else entries


def _excludes(entry: str, host: str, address: _Address | None, port: int) -> bool:
    """Whether an entry of NO_PROXY matches, as in golang.org/x/net/http/httpproxy."""
    if entry == "*":
        return True
    if re.fullmatch(r".+/\d+", entry):
        with suppress(ValueError):
            return address is not None and address in ipaddress.ip_network(entry, strict=False)
    with_port = re.fullmatch(r"\[(.*)\]:([^:]*)|([^:]*):([^:]*)", entry)
    name, only_port = (with_port[1] or with_port[3], with_port[2] or with_port[4]) if with_port else (entry, "")
    if not name or (only_port and only_port != str(port)):
        return False
    if address is not None:
        return _address(name) == address
    name = name[1:] if name.startswith("*.") else name
    domain = _ascii(name.removeprefix("."))
    return host.endswith(f".{domain}") or (host == domain and not name.startswith("."))


def _address(host: str) -> _Address | None:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return None
    return getattr(address, "ipv4_mapped", None) or address


def _ascii(host: str) -> str:
    try:
        return host if host.isascii() else host.encode("idna").decode()
    except UnicodeError:
        return host


def _host_and_port(url: SplitResult) -> str:
    return url.netloc.rpartition("@")[2]


# Certificates


def tls_context() -> ssl.SSLContext:
    """Trusts the system's CAs and the added bundle. It is shared, so do not change it. Raises NetworkError."""
    return _shared_context(added_certificates(), os.environ.get("SSL_CERT_FILE"), os.environ.get("SSL_CERT_DIR"))


def new_tls_context(authority: bytes = b"") -> ssl.SSLContext:
    """Trusts only the CAs in ``authority``; without any, the same as ``tls_context``. Raises NetworkError."""
    if authority.strip():
        return like_go(ssl.create_default_context(cadata=read_certificates(authority, "the CA")))
    return with_added_cas(ssl.create_default_context())


def like_go(context: ssl.SSLContext) -> ssl.SSLContext:
    """Make a context accept the certificates that Go accepts. Signatures, names, and times are still verified.

    Python 3.13 demands key identifiers, which older EKS clusters and many company CAs lack.
    """
    context.verify_flags = context.verify_flags & ~ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN
    return context


def with_added_cas(context: ssl.SSLContext) -> ssl.SSLContext:
    """Make a context trust the added bundle, too. Raises NetworkError."""
    if added := added_certificates():
        context.load_verify_locations(cadata=added)
    return like_go(context)


def ca_file(folder: Path | None) -> str | None:
    """A file with the system's CAs and the added bundle, for libraries and programs that take only one file.

    It is written into ``folder``, by default a temporary one. None if nothing is added. Raises NetworkError.
    """
    added = added_certificates()
    if not added:
        return None
    path = (folder or Path(_temporary_folder().name)) / f"ca-{hashlib.sha256(added.encode()).hexdigest()[:16]}.pem"
    if not path.exists():
        system = ssl.get_default_verify_paths().cafile
        files.replace(path, (Path(system).read_bytes() if system else b"") + b"\n" + added.encode())
    return str(path)


def added_certificates() -> str:
    """The added bundle in PEM format, read again when its file changes. Raises NetworkError."""
    name = os.environ.get(CA_BUNDLE)
    if not name:
        return ""
    try:
        state = Path(name).stat()
        return _read_bundle(name, (state.st_ino, state.st_mtime_ns, state.st_size))
    except NetworkError as error:
        msg = f"{error}: correct the chart value caBundle"
    except OSError as error:
        msg = f"cannot read the CA bundle {name} ({error.strerror}): correct the chart value caBundle"
    raise NetworkError(msg)


def read_certificates(content: bytes, name: str) -> str:
    """The certificates of a file in plain PEM format. ``name`` is the file in messages. Raises NetworkError.

    The file may be PEM in UTF-8 or UTF-16 with any text around it, DER, or PKCS #7, as Windows exports them.
    """
    blocks = _PEM.findall(text_of(content, errors="replace"))
    certificates: list[bytes] = []
    for number, (_, text, end) in enumerate(blocks, 1):
        try:
            found = _certificates_in(base64.b64decode("".join(text.split()), validate=True)) if end else []
        except ValueError:
            found = []
        if not found:
            msg = f"certificate {number} of {name} is incomplete or damaged"
            raise NetworkError(msg)
        certificates += found
    certificates = certificates or _certificates_in(content)
    if not certificates:
        msg = f"{name} contains no certificate (-----BEGIN CERTIFICATE-----)"
        raise NetworkError(msg)
    return "".join(map(ssl.DER_cert_to_PEM_cert, dict.fromkeys(certificates)))


def load_certificate(context: ssl.SSLContext, *parts: bytes) -> None:
    """Make a context show a certificate. The parts have it and its key in PEM format. Raises ssl.SSLError, OSError."""
    # OpenSSL takes it only from a file, which only its owner can read. In a pod, /tmp is in memory.
    with tempfile.NamedTemporaryFile() as file:
        file.write("\n".join(text_of(part, errors="replace") for part in parts).encode())
        file.flush()
        context.load_cert_chain(file.name, password=b"")


def _certificates_in(der: bytes) -> list[bytes]:
    # Without the trust settings that follow a TRUSTED CERTIFICATE.
    certificate = der[: 4 + int.from_bytes(der[2:4])] if der.startswith(b"\x30\x82") else der
    # OpenSSL reads it, because cryptography warns about some public CAs.
    with suppress(ssl.SSLError, ValueError):
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=certificate)
        return [certificate]
    try:
        return [found.public_bytes(Encoding.DER) for found in pkcs7.load_der_pkcs7_certificates(der)]
    except ValueError:
        return []


@lru_cache(maxsize=1)
def _read_bundle(name: str, _version: object) -> str:
    with Path(name).open("rb") as file:
        content = file.read(MAX_BUNDLE_BYTES + 1)
    if len(content) > MAX_BUNDLE_BYTES:
        msg = f"the CA bundle {name} is larger than {MAX_BUNDLE_BYTES // 1_048_576} MiB"
        raise NetworkError(msg)
    return read_certificates(content, f"the CA bundle {name}")


@lru_cache(maxsize=1)
def _shared_context(*_sources: str | None) -> ssl.SSLContext:
    return new_tls_context()


@lru_cache(maxsize=1)
def _temporary_folder() -> tempfile.TemporaryDirectory[str]:
    return tempfile.TemporaryDirectory(prefix="lockflight-ca-")


# Clients


def session(
    *,
    context: ssl.SSLContext | None = None,
    resolver: AbstractResolver | None = None,
    limit: int = 100,
    **options: Any,
) -> aiohttp.ClientSession:
    """An HTTP session with the CA bundle that chooses the proxy for each request. Raises NetworkError.

    ``options`` are those of aiohttp.ClientSession. If there is a proxy, ``resolver`` is asked for the proxy's name.
    ``limit``: connections at the same time; 0 for any number.
    """
    connector = aiohttp.TCPConnector(ssl=context or tls_context(), resolver=resolver, limit=limit)
    middlewares = (*options.pop("middlewares", ()), through_proxy)
    return aiohttp.ClientSession(connector=connector, middlewares=middlewares, **options)


async def through_proxy(request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
    """Middleware for aiohttp that chooses the proxy, unless the request has one. Its errors contain no password."""
    url = str(request.url)
    proxy = str(request.proxy or proxy_for(url) or "")
    if not proxy:
        return await send(request)
    # The login is not left in the URL, which aiohttp would put into its errors, and encode differently than Go.
    headers = proxy_headers(proxy)
    request.update_proxy(URL(without_passwords(proxy)), None, headers)
    if not request.is_ssl():
        request.headers.update(headers)
    try:
        return await send(request)
    except aiohttp.ClientProxyConnectionError as error:
        raise NetworkError(_proxy_unreachable(url, proxy, error.strerror or "no answer")) from error
    except aiohttp.ClientHttpProxyError as error:
        raise NetworkError(_proxy_refuses(url, proxy, error.status)) from None
    except aiohttp.ClientResponseError:
        raise NetworkError(_proxy_unreachable(url, proxy, "the answer is not HTTP")) from None


# Messages


def explain(error: BaseException, url: str, *, add_ca: str = ADD_CA) -> str | None:
    """What is wrong and which setting to change, if a request failed because of a certificate or the proxy.

    Knows the errors of aiohttp, aiosmtplib, urllib3, and of libraries on top of them. Only the host of ``url`` appears.
    ``add_ca`` says where the server's CA belongs.
    """
    try:
        host = _host_and_port(urlsplit(url))
    except ValueError:
        return None
    causes = list(_causes(error))
    for cause in causes:
        if isinstance(cause, NetworkError):
            return str(cause)
        if isinstance(cause, ssl.SSLCertVerificationError) and hasattr(cause, "verify_code"):
            reason = cause.verify_message.rstrip(".")
            if cause.verify_code in _WRONG_NAME:
                return f"the certificate of {host} is for another name: check the address"
            if cause.verify_code in _WRONG_TIME:
                return f"the certificate of {host} is not valid now ({reason}): have it renewed, or check the clock"
            return f"the certificate of {host} is not trusted ({reason}): {add_ca}"
    if any(type(cause).__name__ == "ProxyError" for cause in causes) and (proxy := _proxy_in_use(url)):
        refusal = next(filter(None, (_TUNNEL_REFUSED.search(str(cause)) for cause in causes)), None)
        return _proxy_refuses(url, proxy, int(refusal[1])) if refusal else _proxy_unreachable(url, proxy, "no answer")
    return None


def explain_answer(url: str, status: int, content_type: str) -> str | None:
    """Like ``explain``, for an answer that is a proxy's demand for a login, or a web page.

    Call it once an answer has turned out to be an error or unreadable.
    """
    proxy, host = _proxy_in_use(url), _host_and_port(urlsplit(url))
    if proxy and status == 407:
        return _proxy_refuses(url, proxy, status)
    if "html" not in content_type.lower():
        return None
    page = f"a web page (HTTP {status}) came instead of the answer of {host}"
    if proxy:
        return f"{page}: have the proxy {_host_and_port(urlsplit(proxy))} allow this host, or add it to proxy.noProxy"
    return f"{page}: check the address, and set the chart value proxy.url if this network needs a proxy"


def explain_go(output: str, url: str) -> str | None:
    """Like ``explain``, for the error output of a Go program, such as Helm."""
    host, proxy = _host_and_port(urlsplit(url)), _proxy_in_use(url)
    untrusted = "x509: certificate signed by unknown authority" in output
    try:
        if "proxyconnect " in output:
            proxy_environment()
        if untrusted:
            added_certificates()
    except NetworkError as error:
        return str(error)
    if untrusted:
        return f"the certificate of {host} is not trusted (unknown authority): {ADD_CA}"
    if not proxy:
        return None
    if "proxyconnect " in output:
        return _proxy_unreachable(url, proxy, "no answer")
    # Of a refused CONNECT, Go reports only the text of the status, right after the URL.
    refusal = re.search(r'"https://[^"]*": ([A-Z][A-Za-z ]+?)\s*$', output, re.MULTILINE)
    if refusal is None or refusal[1] == "EOF":
        return None
    return _proxy_refuses(url, proxy, 407 if re.search("Authentication|Unauthorized", refusal[1]) else refusal[1])


def _proxy_in_use(url: str) -> str | None:
    try:
        return proxy_for(url)
    except NetworkError, ValueError:
        return None


def _proxy_refuses(url: str, proxy: str, status: int | str) -> str:
    name, host = _host_and_port(urlsplit(proxy)), _host_and_port(urlsplit(url))
    if status in (401, 407):
        return (
            f"the proxy {name} needs a valid login to connect to {host}: "
            "put username and password into the Secret that the chart value proxy.secretName names"
        )
    answer = f"HTTP {status}" if isinstance(status, int) else status
    return (
        f"the proxy {name} does not connect to {host} ({answer}): "
        "have it allow this host and port, or add the host to the chart value proxy.noProxy"
    )


def _proxy_unreachable(url: str, proxy: str, reason: str) -> str:
    name, host = _host_and_port(urlsplit(proxy)), _host_and_port(urlsplit(url))
    return f"cannot reach {host} through the proxy {name} ({reason}): check the chart value proxy.url"


def _causes(error: BaseException) -> Iterator[BaseException]:
    """An error and all that it wraps. Libraries keep those in different places."""
    pending, seen = [error], set[int]()
    while pending:
        cause = pending.pop(0)
        if id(cause) not in seen:
            seen.add(id(cause))
            yield cause
            inner = (cause.__cause__, cause.__context__, getattr(cause, "reason", None), *cause.args)
            pending += [candidate for candidate in inner if isinstance(candidate, BaseException)]
