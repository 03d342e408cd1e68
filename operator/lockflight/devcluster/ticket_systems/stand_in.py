"""Provides what the simulated ServiceNow and Jira (the "stand-ins") share: a local server, and faults on demand.

``Instance`` is the interface through which a test or a page acts as the people who work on tickets.
"""

import base64
import json
import math
import ssl
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any, Final, Self

from aiohttp import web
from aiohttp.typedefs import Handler

USER: Final = "lockflight@example.com"
PASSWORD: Final = "stand-in"  # noqa: S105 - a stand-in on loopback protects nothing
"""Also the API key, the API token, and the secret of the OAuth client ``USER``."""
API_PREFIXES: Final = ("/api/", "/rest/", "/ex/jira/", "/oauth_token.do")
MAX_BODY: Final = 32 * 1024 * 1024

Clock = Callable[[], datetime]


def system_clock() -> datetime:
    return datetime.now(UTC)


class RefusalError(Exception):
    """The system refuses a request, or what a person tries."""

    def __init__(self, status: int, message: str, fields: Mapping[str, str] | None = None) -> None:
        super().__init__(message)
        self.status = status
        self.fields = dict(fields or {})


@dataclass
class Faults:
    """What goes wrong. Everything lasts until it is set back, except ``lost_answers``."""

    expired: bool = False
    """No credentials are accepted."""
    read_only: bool = False
    """The account may not write."""
    limited_until: datetime | None = None
    """Status 429 with Retry-After until then."""
    html_status: int | None = None
    """A login page (200) or a maintenance page (503) instead of every answer."""
    max_page: int | None = None
    """Pages have at most this many entries."""
    empty_pages: bool = False
    """Pages that are not the last one can be empty."""
    ignored_filters: set[str] = field(default_factory=set)
    """Conditions on these fields are left out of queries; "*" stands for all fields."""
    dropped_fields: set[str] = field(default_factory=set)
    """These fields are accepted, but not stored."""
    lost_answers: int = 0
    """So many of the next writes take effect, and are answered with a gateway timeout."""


@dataclass(frozen=True, slots=True)
class Exchange:
    """One request, and its answer."""

    at: datetime
    method: str
    path: str
    query: Mapping[str, str]
    body: bytes
    status: int
    answer: bytes
    writes: bool


class Instance(ABC):
    """The tickets of one system, and what people do with them in its own pages."""

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self.faults = Faults()
        self.approvals_needed = 1
        """How many of those who are asked have to approve."""

    @abstractmethod
    def add_person(self, name: str, *, groups: Iterable[str] = (), email: str | None = None) -> None:
        """Members of the group CAB Approval are asked for approval. Without ``email``, the system shows none."""

    @abstractmethod
    def numbers(self) -> list[str]:
        """The numbers of all tickets, oldest first."""

    @abstractmethod
    def raise_ticket(self, title: str, person: str) -> str:
        """A person creates a normal change and asks for approval. Returns its number."""

    @abstractmethod
    def request_approval(self, number: str) -> None:
        """Take the ticket back to the beginning, and ask for approval."""

    @abstractmethod
    def asked(self, number: str) -> list[str]:
        """Whose decision is pending."""

    @abstractmethod
    def approve(self, number: str, person: str) -> None:
        """Approve as a person. Raises RefusalError unless the person is asked."""

    @abstractmethod
    def reject(self, number: str, person: str, comment: str = "") -> None:
        """Reject as a person. Raises RefusalError unless the person is asked."""

    @abstractmethod
    def hold(self, number: str, *, held: bool = True) -> None:
        """Put the ticket on hold, or take it off."""

    @abstractmethod
    def reschedule(self, number: str, start: datetime, end: datetime) -> None:
        """Move the planned dates."""

    @abstractmethod
    def set_state(self, number: str, state: str) -> None:
        """Put the ticket into any state, also one that a company has added."""

    @abstractmethod
    def delete(self, number: str) -> None:
        """Delete the ticket for good."""

    @abstractmethod
    def state(self, number: str) -> str:
        """The state as people see it."""

    @abstractmethod
    def title(self, number: str) -> str:
        """The short description."""

    @abstractmethod
    def description(self, number: str) -> str:
        """The long description."""

    @abstractmethod
    def comments(self, number: str) -> list[str]:
        """Comments and work notes, oldest first."""

    @abstractmethod
    def attachments(self, number: str) -> list[tuple[str, bytes]]:
        """Names and contents, oldest first."""

    @abstractmethod
    def stored(self) -> dict[str, Any]:
        """The whole state, which can be written as JSON. Updating this dictionary restores one."""

    def cancel(self, number: str) -> None:
        """Cancel the ticket."""
        self.set_state(number, "Canceled")


class StandIn[InstanceT: Instance](ABC):
    """Serves an instance on loopback while it is entered with `async with`."""

    def __init__(self, instance: InstanceT, port: int = 0, tls: ssl.SSLContext | None = None) -> None:
        self.instance = instance
        self.faults = instance.faults
        self.exchanges: list[Exchange] = []
        self.app = web.Application(middlewares=[self._exchange], client_max_size=MAX_BODY)
        self.app.add_routes(self.routes())
        self._port, self._tls = port, tls
        self._runner = web.AppRunner(self.app, access_log=None)

    @property
    def url(self) -> str:
        return f"{'https' if self._tls else 'http'}://127.0.0.1:{self._port}"

    async def __aenter__(self) -> Self:
        await self._runner.setup()
        await web.TCPSite(self._runner, "127.0.0.1", self._port, ssl_context=self._tls).start()
        self._port = self._runner.addresses[0][1]
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._runner.cleanup()

    @abstractmethod
    def routes(self) -> Sequence[web.RouteDef]:
        """The endpoints of the API."""

    @abstractmethod
    def logged_in(self, request: web.Request) -> bool:
        """Whether the request has valid credentials, or needs none."""

    @abstractmethod
    def refusal(self, request: web.Request, error: RefusalError) -> web.Response:
        """An error in the system's format."""

    @web.middleware
    async def _exchange(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        if not request.path.startswith(API_PREFIXES):
            return await handler(request)
        only_asks = request.path.endswith(("/oauth_token.do", "/search/jql", "/bulkfetch"))
        writes = request.method != "GET" and not only_asks
        # Forms are read by their handlers.
        body = b"" if request.content_type.startswith("multipart/") else await request.read()
        response = await self._answer(request, handler, writes=writes)
        answer = response.body if isinstance(response, web.Response) and isinstance(response.body, bytes) else b""
        now, query = self.instance.clock(), dict(request.query)
        self.exchanges.append(Exchange(now, request.method, request.path, query, body, response.status, answer, writes))
        return response

    async def _answer(self, request: web.Request, handler: Handler, *, writes: bool) -> web.StreamResponse:
        faults, now = self.faults, self.instance.clock()
        if faults.html_status is not None:
            return _page(
                faults.html_status, "Log in" if faults.html_status == web.HTTPOk.status_code else "Maintenance"
            )
        if faults.limited_until is not None and now < faults.limited_until:
            limited = self.refusal(request, RefusalError(429, "Rate limit exceeded"))
            limited.headers["Retry-After"] = str(math.ceil((faults.limited_until - now).total_seconds()))
            return limited
        if faults.expired or not self.logged_in(request):
            return self.refusal(request, RefusalError(401, "User Not Authenticated"))
        if writes and faults.read_only:
            return self.refusal(request, RefusalError(403, "The account has no right to do this"))
        try:
            response = await handler(request)
        except RefusalError as error:
            return self.refusal(request, error)
        except web.HTTPError as error:
            return self.refusal(request, RefusalError(error.status, f"{request.method} {request.path}: {error.reason}"))
        if writes and faults.lost_answers > 0:
            faults.lost_answers -= 1
            return _page(504, "Gateway timeout")
        return response


def has_basic_login(request: web.Request) -> bool:
    return request.headers.get("Authorization") == "Basic " + base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()


async def json_object(request: web.Request) -> dict[str, Any]:
    """The body of a request; an empty one is an empty object."""
    try:
        body = json.loads(await request.read() or b"{}")
    except ValueError as error:
        raise RefusalError(400, "The payload is not valid JSON") from error
    if not isinstance(body, dict):
        raise RefusalError(400, "The payload is not a JSON object")
    return body


def whole_number(parameters: Mapping[str, Any], name: str, default: int) -> int:
    """A parameter that may not be negative."""
    text = str(parameters.get(name, default))
    if not text.isdecimal():
        raise RefusalError(400, f"{name} is not a valid number")
    return int(text)


def _page(status: int, title: str) -> web.Response:
    return web.Response(status=status, content_type="text/html", text=f"<!doctype html><title>{title}</title>{title}")
