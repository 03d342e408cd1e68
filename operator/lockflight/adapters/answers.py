"""Sends HTTP requests to services outside of Kubernetes, and checks their answers.

These rules hold for all of them. No redirect is followed, because it could lead anywhere with the credentials. Time and
size are limited. A message names the host but never the URL, which may contain a token, and it quotes the answer only
if the adapter asks for that. Commands import this module, so aiohttp is imported only for a request.
"""

import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from email.utils import parsedate_to_datetime
from functools import cached_property
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Final

lazy import aiohttp

from lockflight.adapters import network
from lockflight.memory import MIB
from lockflight.ports.errors import BusyError, NotSentError, PortError, RefusedError, UnreachableError, UnreadableError

if TYPE_CHECKING:
    from aiohttp.typedefs import StrOrURL

DEFAULT_PAUSE: Final = timedelta(seconds=30)
"""For a rate limit without Retry-After."""
MAX_PAUSE: Final = timedelta(minutes=15)
"""A longer Retry-After is cut to this, so that a wrong one does not stop releases for a day."""
_MAX_QUOTE: Final = 240
_MIN_SECRET: Final = 4
_PAGE: Final = re.compile(
    rb"(\xef\xbb\xbf)?\s*(<\?xml[^>]*>\s*)?<(!doctype html|!--|html|head|body|meta|title|script|h1|a )", re.IGNORECASE
)


class TooLargeError(UnreachableError):
    """A successful answer is larger than its service's limit."""


@dataclass(frozen=True, slots=True)
class Service:
    """The limits for the requests to a server, and what messages say about it."""

    name: str
    seconds: float
    max_bytes: int
    """With 0, only the status counts, and nobody waits for the body."""
    advice: str = "check its address, and the chart values proxy.url and networkPolicy"
    """What to do if there is no connection, or if something else answers."""
    add_ca: str = network.ADD_CA

    def session(self, authority: bytes = b"", **options: Any) -> aiohttp.ClientSession:
        """Opens a session with the options of ``network.session``. Raises NotSentError.

        If ``authority`` has CAs, only those are trusted.
        """
        try:
            if authority.strip():
                options["context"] = network.new_tls_context(authority)
            # A cookie would keep working after the credentials were revoked.
            jar, timeout = aiohttp.DummyCookieJar(), aiohttp.ClientTimeout(total=self.seconds)
            return network.session(cookie_jar=jar, timeout=timeout, **options)
        except network.NetworkError as error:
            raise NotSentError(str(error)) from None

    async def ask(
        self, session: aiohttp.ClientSession, method: str, url: StrOrURL, *, may_cut: bool = False, **options: Any
    ) -> Answer:
        """Sends one request, and returns its answer, whatever the status. Raises UnreachableError.

        A successful answer that is too large raises TooLargeError, unless ``may_cut`` says that its start is enough.
        """
        try:
            answer = await self.exchange(session, method, url, **options)
        except (aiohttp.ClientError, OSError, ValueError) as error:
            raise self.no_answer(error, str(url)) from None
        if answer.is_success and len(answer.body) > self.max_bytes and not may_cut:
            size = f"{self.max_bytes // MIB} MiB" if self.max_bytes >= MIB else f"{self.max_bytes // 1024} KiB"
            msg = f"{self.name} answered with more than {size}"
            raise TooLargeError(msg)
        return answer

    async def exchange(self, session: aiohttp.ClientSession, method: str, url: StrOrURL, **options: Any) -> Answer:
        """Like ``ask``, but cut the body off after ``max_bytes``, and raise aiohttp's own errors."""
        body = bytearray()
        async with session.request(method, url, allow_redirects=False, **options) as response:
            while self.max_bytes and len(body) <= self.max_bytes and (part := await response.content.read(65_536)):
                body += part
        login = response.request_info.headers.get("Authorization", "").rpartition(" ")[2]
        return Answer(self, str(url), response.status, response.headers, bytes(body), login)

    def no_answer(self, error: Exception, url: str) -> UnreachableError:
        """The error for a request that got no answer. It is a NotSentError only if no connection was made."""
        # Only the kind of the error is named: its text could have the URL, or describe what listens at that address.
        is_unsent, kind = isinstance(error, aiohttp.ClientConnectorError), type(error).__name__
        if cause := network.explain(error, url, add_ca=self.add_ca):
            msg = f"{self.name} cannot be reached: {cause}"
        elif isinstance(error, TimeoutError):
            msg = f"{self.name} did not answer within {self.seconds:g} s: {self.advice}"
        elif isinstance(error, aiohttp.ClientError) and not is_unsent:
            msg = f"{self.name} did not answer ({kind}): {self.advice}"
        else:
            msg = f"{self.name} cannot be reached ({kind}): {self.advice}"
        return (NotSentError if is_unsent else UnreachableError)(msg)


@dataclass(frozen=True)
class Answer:
    """What came back for one request."""

    service: Service
    url: str = field(repr=False)
    status: int
    headers: Mapping[str, str] = field(repr=False)
    body: bytes = field(repr=False)
    login: str = field(repr=False)
    """The credentials in the request's header Authorization, which the server may repeat."""

    @property
    def is_success(self) -> bool:
        """Whether the status is 2xx."""
        return HTTPStatus.OK <= self.status < HTTPStatus.MULTIPLE_CHOICES

    @property
    def is_temporary(self) -> bool:
        """Whether the status says that a later request may succeed. That holds whoever has sent it."""
        is_failing = self.status >= HTTPStatus.INTERNAL_SERVER_ERROR
        return is_failing or self.status in (HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.TOO_MANY_REQUESTS)

    @property
    def is_page(self) -> bool:
        """Whether it is a web page."""
        return is_page(self.body) if self.service.max_bytes else "html" in self.headers.get("Content-Type", "")

    @property
    def retry_after(self) -> timedelta | None:
        """The pause that the server asks for."""
        return requested_pause(self.headers.get("Retry-After"))

    @cached_property
    def content(self) -> Any:
        """The JSON in the body; None if there is none."""
        try:
            return json.loads(self.body)
        except ValueError, RecursionError:
            return None

    @property
    def fields(self) -> dict[str, Any]:
        """The JSON object in the body; empty if there is none."""
        return self.content if isinstance(self.content, dict) else {}

    def expect_json(self, *, may_be_empty: bool = False) -> None:
        """Raises UnreadableError for a redirect, and for a body that is not JSON, unless the failure is temporary.

        Without this check, the 403 or 404 of a proxy would be taken for the service's final word.
        """
        is_readable = self.content is not None or self.body.strip() in ((b"null", b"") if may_be_empty else (b"null",))
        if not self.is_temporary and (self._is_redirect or not is_readable):
            raise UnreadableError(self._from_another())

    def error(
        self, details: str = "", refusals: Mapping[int, type[PortError]] | None = None, *, may_repeat: bool = False
    ) -> PortError:
        """The error for a status other than 2xx: an UnreachableError if it is temporary, and else a RefusedError.

        ``details`` follow the status in the message, and ``refusals`` has other classes for final statuses. BusyError
        tells callers that nothing was carried out. So 503 gives one only with ``may_repeat``, if that does not matter.
        """
        msg = f"{self.service.name} returned status {self.status}{details}"
        if self.status == HTTPStatus.TOO_MANY_REQUESTS:
            return BusyError(f"{msg}: its rate limit is reached", self.retry_after)
        if self.is_temporary:
            msg += ", with a web page: it may be down for maintenance" if self.is_page else ""
            is_busy = may_repeat and self.status == HTTPStatus.SERVICE_UNAVAILABLE
            return BusyError(msg, self.retry_after) if is_busy else UnreachableError(msg)
        if self._is_redirect or self.is_page or self.status == HTTPStatus.PROXY_AUTHENTICATION_REQUIRED:
            msg = self._from_another()
        return (refusals or {}).get(self.status, RefusedError)(msg)

    def quote(self, text: str, secrets: Iterable[str]) -> str:
        """Turns the server's words into one short line without ``secrets``, and without the login of the request."""
        for secret in sorted((self.login, *secrets), key=len, reverse=True):
            text = text.replace(secret, "…") if len(secret) >= _MIN_SECRET else text
        return re.sub(r"[\s\x00-\x1f\x7f-\x9f\ud800-\udfff]+", " ", text).strip()[:_MAX_QUOTE]

    @property
    def _is_redirect(self) -> bool:
        return HTTPStatus.MULTIPLE_CHOICES <= self.status < HTTPStatus.BAD_REQUEST

    def _from_another(self) -> str:
        """The message for an answer that seems to come from a login page, a proxy, or a wrong address."""
        name, advice = self.service.name, self.service.advice
        if self._is_redirect:
            return f"{name} answered with a redirect (HTTP {self.status}), which is never followed: {advice}"
        content_type = "html" if self.is_page else ""
        if network.proxy_for(self.url) and (cause := network.explain_answer(self.url, self.status, content_type)):
            return f"{name} did not answer: {cause}; otherwise, {advice}"
        return f"{name} answered with {'a web page' if self.is_page else 'no JSON'} (HTTP {self.status}): {advice}"


def bounded_pause(requested: timedelta | None) -> timedelta:
    """How long to leave a server alone whose rate limit is reached."""
    return DEFAULT_PAUSE if requested is None else min(requested, MAX_PAUSE)


def requested_pause(retry_after: str | None) -> timedelta | None:
    """The pause in a header Retry-After, which holds seconds or a time; None if it has neither."""
    text = (retry_after or "").strip()
    try:
        if text.isdecimal():
            return timedelta(seconds=min(int(text), 86_400))
        return max(parsedate_to_datetime(text) - datetime.now(UTC), timedelta())
    except ValueError, TypeError, OverflowError:
        return None


def rate_limit(server: str, retry_after: str | None) -> BusyError:
    """The error for HTTP status 429 with this header Retry-After."""
    seconds = max(round(bounded_pause(requested_pause(retry_after)).total_seconds()), 1)
    message = f"{server} has a rate limit, which is reached: the operator waits {seconds} s before it asks again"
    return BusyError(message, timedelta(seconds=seconds))


def is_page(body: bytes) -> bool:
    """Whether this is HTML. Content-Type does not tell: some servers send text/html for every file."""
    return _PAGE.match(body) is not None


def explain_page(url: str, status: int, body: bytes) -> str | None:
    """What to do if a proxy or a portal seems to have answered instead of the server. Raises NetworkError.

    Many servers have error pages of their own. So without a proxy, only a page that claims success counts.
    """
    from_proxy = status != HTTPStatus.UNAUTHORIZED and network.proxy_for(url) is not None
    suspect = is_page(body) and (status == HTTPStatus.OK or from_proxy)
    return network.explain_answer(url, status, "text/html" if suspect else "")
