"""Tests for ``doctor`` whether registries answer from this machine, trusting only the CAs that the operator would."""

import re
import ssl
from collections.abc import Collection, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final
from urllib.parse import urlsplit

import certifi
import click
import urllib3

from lockflight.adapters import network
from lockflight.api.release import Release
from lockflight.insight.doctor.survey import Reach, RegistryProbe
from lockflight.policy.plans.registries import normal_host

_SECONDS: Final = 5
_UNKNOWN_ISSUER: Final = frozenset({2, 18, 19, 20, 21})
"""OpenSSL's codes for a chain that ends in no trusted CA."""
_ADDRESS: Final = re.compile(r"((oci|https?)://)?(?P<host>[A-Za-z0-9.-]+(:[0-9]{1,5})?)(/.*)?")


def registry_urls(given: Sequence[str], releases: Iterable[Release], plain: Collection[str]) -> list[str]:
    """An address for each of ``--registry`` and of the releases' charts. ``plain`` are hosts without TLS."""
    for address in given:
        if _url(address, plain) is None:
            # Not repeated, because it may contain a password.
            msg = "--registry needs a host such as registry.example:5000, or a URL without a login"
            raise click.UsageError(msg)
    charts = (each.chart for release in releases for each in release.spec.parts())
    urls = (_url(address, plain) for address in (*given, *(chart.oci or chart.repository or "" for chart in charts)))
    return list(dict.fromkeys(filter(None, urls)))


def _url(address: str, plain: Collection[str]) -> str | None:
    found = _ADDRESS.fullmatch(address)
    if found is None or int(found["host"].partition(":")[2] or 0) > 65_535:
        return None
    scheme = "http" if address.startswith("http://") or found["host"] in plain else "https"
    return f"{scheme}://{normal_host(found['host'])}/v2/"


def probe_registries(urls: Sequence[str], bundle: str) -> list[RegistryProbe]:
    """Send each a request without credentials. ``bundle`` has the CAs besides the public ones, in PEM format."""
    with ThreadPoolExecutor(8) as threads:
        return list(threads.map(partial(_probe, bundle), urls))


def _probe(bundle: str, url: str) -> RegistryProbe:
    # Not this machine's CAs, which include the company's. The operator's image has only the public ones.
    context = network.like_go(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
    context.load_verify_locations(certifi.where(), cadata=bundle or None)
    parts, proxy = urlsplit(url), None
    result = partial(RegistryProbe, parts.netloc, parts.port or (443 if parts.scheme == "https" else 80))
    try:
        proxy = network.proxy_for(url)
        with _pool(context, proxy) as pool:
            answer = pool.request("GET", url, redirect=False, retries=False, timeout=_SECONDS, preload_content=False)
    except (urllib3.exceptions.HTTPError, OSError) as error:
        cause = next(iter(error.args), None)
        if isinstance(cause, ssl.SSLCertVerificationError) and getattr(cause, "verify_code", 0) in _UNKNOWN_ISSUER:
            return result(Reach.UNTRUSTED, is_proxied=bool(proxy))
        problem = network.explain(error, url) or f"{parts.netloc} cannot be reached ({type(error).__name__})"
        return result(Reach.FAILED, problem, bool(proxy))
    # A classic chart repository has no /v2/, and may say so with a web page.
    if answer.status in (403, 407) or answer.status >= 500:
        page = network.explain_answer(url, answer.status, answer.headers.get("Content-Type", ""))
        return result(Reach.FAILED, page or f"{parts.netloc} answers with HTTP {answer.status}", bool(proxy))
    return result(Reach.ANSWERS, is_proxied=bool(proxy))


def _pool(context: ssl.SSLContext, proxy: str | None) -> urllib3.PoolManager:
    if proxy is None:
        return urllib3.PoolManager(ssl_context=context)
    address = network.without_passwords(proxy)
    return urllib3.ProxyManager(address, proxy_headers=network.proxy_headers(proxy), ssl_context=context)
