"""Defines the ways ("entrances") in which people log in to the pages. The API server says who they are.

Two are here: the local one of ``lockflight ui``, and that behind a proxy. The third is in ``oidc.py``.
"""

import hashlib
import hmac
import secrets
from collections.abc import Callable, Container
from datetime import datetime, timedelta
from typing import Final, Protocol

from aiohttp import web

from lockflight.adapters.api_client import KubeClient
from lockflight.ports.errors import PortError
from lockflight.web.person import Person, Right
from lockflight.web.protection import go_to


class LoginNeeded(Exception):  # noqa: N818  a way to say what to do next, not a failure
    """Nobody is logged in. ``message`` says what to do, ``link`` where to log in."""

    def __init__(self, message: str, link: str | None = None) -> None:
        super().__init__(message)
        self.message, self.link = message, link


class LoginUnavailableError(PortError):
    """The identity provider is down, or the settings for it are wrong. Logins that exist go on once it works."""

    def __init__(self, message: str, retry_after: timedelta | None = None) -> None:
        super().__init__(message)
        self.retry_after = retry_after


class Entrance(Protocol):
    """One way to log in."""

    async def person(self, request: web.Request) -> Person:
        """Who sent the request. Raises LoginNeeded, PortError."""

    def forget(self, request: web.Request) -> None:
        """The API server refuses the credentials of whoever sent the request: ask for others next time."""

    def routes(self) -> list[web.RouteDef]:
        """Pages that work without being logged in."""

    def log_out_link(self) -> str | None:
        """Where to log out; None if there is nothing to log out from."""


_COOKIE: Final = "lockflight"
_RECOGNIZED_FOR: Final = timedelta(minutes=1)
"""How long a token is known before the API server is asked again whose it is."""


class LocalEntrance:
    """For ``kubectl lockflight ui``: one person, with the credentials in the kubeconfig, on the person's own machine.

    Other users and programs of that machine can reach the port, too. So the browser first has to show a code that works
    once, and then a cookie. Cookies are sent to every port of a host, but only to ``base``, which nobody can guess.
    """

    _first_page = ""
    _command = "lockflight ui"

    def __init__(
        self, client: KubeClient, base: str, now: Callable[[], datetime], proven: Container[Right] = ()
    ) -> None:
        """``proven`` are rights that ``client`` is using."""
        self._client, self._base, self._now, self._proven = client, base, now, proven
        self._code: str | None = secrets.token_urlsafe(24)
        self._cookie = secrets.token_urlsafe(32)
        self._person: Person | None = None

    @property
    def path(self) -> str:
        """Where to enter, once."""
        return f"{self._base}/enter?code={self._code}"

    async def person(self, request: web.Request) -> Person:
        """The user of the kubeconfig. Raises LoginNeeded without the cookie."""
        self._check_browser(request)
        if self._person is None:
            self._person = await Person.recognize(self._client, self._now)
            self._person.proven = self._proven
        return self._person

    def forget(self, request: web.Request) -> None:
        """No effect: the client reads the kubeconfig again by itself."""

    def routes(self) -> list[web.RouteDef]:
        """The page that exchanges the code for a cookie."""
        return [web.get(f"{self._base}/enter", self._enter)]

    def log_out_link(self) -> str | None:
        """None: the kubeconfig stays."""
        return None

    def _check_browser(self, request: web.Request) -> None:
        if not _same(request.cookies.get(_COOKIE), self._cookie):
            msg = f"this browser was not opened by {self._command}: start it again, and use the address that it prints"
            raise LoginNeeded(msg)

    async def _enter(self, request: web.Request) -> web.Response:
        if not _same(request.query.get("code"), self._code):
            msg = f"this address works once: start {self._command} again, and use the new one"
            raise LoginNeeded(msg)
        self._code = None
        answer = go_to(f"{self._base}/{self._first_page}")
        answer.set_cookie(_COOKIE, self._cookie, path=f"{self._base}/", httponly=True, samesite="Lax")
        return answer


def _same(token: str | None, expected: str | None) -> bool:
    return token is not None and expected is not None and hmac.compare_digest(token.encode(), expected.encode())


class ProxyEntrance:
    """For a proxy in front that logs people in, and passes on their token as ``Authorization: Bearer``."""

    def __init__(self, client: KubeClient, now: Callable[[], datetime]) -> None:
        """``client`` is the connection to the API server. Its own credentials are not used for people."""
        self._client, self._now = client, now
        self._known: dict[bytes, tuple[datetime, Person]] = {}

    async def person(self, request: web.Request) -> Person:
        """Whoever the token belongs to. Raises LoginNeeded without a token, and PortError."""
        kind, _, token = request.headers.get("Authorization", "").partition(" ")
        if kind.lower() != "bearer" or not token:
            msg = "the proxy in front of these pages has to pass on your token: Authorization: Bearer"
            raise LoginNeeded(msg)
        key, now = hashlib.sha256(token.encode()).digest(), self._now()
        self._known = {k: entry for k, entry in self._known.items() if now - entry[0] < _RECOGNIZED_FOR}
        if key not in self._known:
            self._known[key] = (now, await Person.recognize(self._client.with_token(token), self._now))
        return self._known[key][1]

    def forget(self, request: web.Request) -> None:
        """No effect: the proxy decides which token it passes on."""

    def routes(self) -> list[web.RouteDef]:
        """None: the proxy has them."""
        return []

    def log_out_link(self) -> str | None:
        """None: the proxy has it."""
        return None
