"""What protects the pages in a browser: response headers, and checks of where a request comes from.

There is no form token: all browsers send ``Origin`` with forms, and a token in a compressed page could be guessed from
its size. No header stops a script on our own pages; escaping and the Content-Security-Policy keep those out.
"""

from collections.abc import Collection
from typing import Final
from urllib.parse import urlsplit

from aiohttp import web

POLICY: Final = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; "
    "frame-ancestors 'none'; base-uri 'none'"
)
"""Nothing is loaded from elsewhere, no inline script or style runs, and no other page can frame ours."""

HEADERS: Final = {
    "Content-Security-Policy": POLICY,
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
    # "no-referrer" would make browsers send "Origin: null" with forms.
    "Referrer-Policy": "same-origin",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Permissions-Policy": "camera=(), geolocation=(), microphone=()",
}


def foreign_host(request: web.Request, hosts: Collection[str]) -> bool:
    """Whether the request is for a host name that is not ours, as with DNS rebinding. Empty ``hosts``: any is."""
    return bool(hosts) and request.host.lower() not in hosts


def refusal(request: web.Request) -> str | None:
    """Why a decision does not count; None if it was sent with a form on one of our pages.

    Browsers set these headers, and no script can change them. Browsers without them still name the page of a form.
    This does not stop scripts on our own pages, whose ``form.submit()`` looks like a click: ``POLICY`` keeps them out.
    """
    came_from, mode = request.headers.get("Sec-Fetch-Site"), request.headers.get("Sec-Fetch-Mode")
    if came_from is not None:
        if came_from != "same-origin":
            return "the form was on a page of another website"
        return None if mode == "navigate" else "it was sent by a script, not by a button"
    origin = request.headers.get("Origin")
    if origin is None:
        return "the browser does not say which page the form was on: update it"
    return None if urlsplit(origin).netloc.lower() == request.host.lower() else "the form was on another website"


def own_path(path: str | None, base: str) -> str:
    """``path`` if it is a page of Lockflight, otherwise the first page. Never redirects to another website."""
    parts = urlsplit(path or "")
    is_own_page = not parts.scheme and not parts.netloc and parts.path.startswith(f"{base}/") and "\\" not in parts.path
    if not is_own_page or parts.path.startswith("//") or any(ord(c) < 33 for c in path or ""):
        return f"{base}/"
    return parts.path + (f"?{parts.query}" if parts.query else "")


def go_to(address: str) -> web.Response:
    """Send the browser to another page, with GET."""
    return web.Response(status=303, headers={"Location": address})
