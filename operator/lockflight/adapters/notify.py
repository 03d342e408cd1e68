"""Implements the Notify port: HTTP requests, and mail by SMTP.

A host is checked after its name was resolved, because a name that was allowed yesterday may lead into the cluster
today. Libraries for chat services would add more than the few lines that build a message.
"""

import asyncio
import smtplib
import socket
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from email.message import EmailMessage
from ipaddress import ip_address
from typing import Final

import aiohttp
from aiohttp.abc import AbstractResolver, ResolveResult

from lockflight.adapters import network, oauth, outside
from lockflight.adapters.answers import requested_pause
from lockflight.policy.notifications.addresses import Address, AddressError, MailOAuth, check_ip
from lockflight.policy.notifications.payloads import Post
from lockflight.ports.errors import BusyError, PartlyDeliveredError, RefusedError, UnreachableError

_SECONDS: Final = 10.0
_MAX_BYTES: Final = 65_536
_MAIL_SECONDS: Final = 30.0
"""The timeout for sending one mail. ``_SECONDS`` limits only each read, which a slow server could repeat forever."""
_BUSY: Final = (429, 503)
_GREETING: Final = 220
_TOKEN_SECONDS: Final = 1800
"""The longest time for which a token is used again."""
_CHECK_PASSWORD: Final = "check username and password in the Secret, or use OAuth (tokenUrl)"  # noqa: S105
_CHECK_TOKEN: Final = "check that the client in key clientId of the Secret may send from this mailbox"  # noqa: S105
_TOKEN_SETTINGS: Final = {"invalid_scope": "key scope", "invalid_request": "the tenant in key tokenUrl"}


class Messenger:
    """Each message is one connection. Redirects are not followed, because they could lead anywhere.

    Host names are checked after they were resolved, so that a changed DNS record cannot lead into the cluster.
    """

    def __init__(self) -> None:
        self._tokens: dict[MailOAuth, tuple[str, float]] = {}
        """With their end. The key includes the client secret, so a token is only for those who could request it."""

    async def post(self, url: str, address: Address, post: Post) -> bytes:
        """See ports.Notify."""
        try:
            async with (
                _session(url, address) as session,
                session.post(url.strip(), data=post.body, headers=post.headers, allow_redirects=False) as answer,
            ):
                status, retry_after = answer.status, answer.headers.get("Retry-After")
                answer_text = await _start_of(answer.content) if post.reads_answer and status < 300 else b""
        except AddressError as error:
            raise RefusedError(str(error)) from None
        except (aiohttp.ClientError, TimeoutError, OSError, ValueError) as error:
            msg = network.explain(error, url) or f"{address.host} did not answer: {type(error).__name__}"
            raise UnreachableError(msg) from None
        if 200 <= status < 300:
            return answer_text
        msg = f"{address.host} returned status {status}"
        # Receivers have error pages, too, so only these are likely to be from a proxy.
        if status in (403, 407):
            msg = network.explain_answer(url, status, answer.content_type) or msg
        if status in _BUSY:
            raise BusyError(msg, requested_pause(retry_after))
        raise (RefusedError if 300 <= status < 500 else UnreachableError)(msg)

    async def mail(self, address: Address, mail: EmailMessage, username: str, password: str | MailOAuth) -> None:
        """See ports.Notify."""
        login = (
            _Login(username, await self._token(password), is_token=True)
            if isinstance(password, MailOAuth)
            else _Login(username, password)
        )
        try:
            refused = await _hand_over(address, mail, login)
        except AddressError as error:
            raise RefusedError(str(error)) from None
        except smtplib.SMTPResponseException as error:
            # The text of the response may quote the recipients.
            msg = f"mail server {address.host} returned {error.smtp_code}"
            if isinstance(error, smtplib.SMTPAuthenticationError):
                msg += f" for the login: {_CHECK_TOKEN if login.is_token else _CHECK_PASSWORD}"
                self._tokens = {key: entry for key, entry in self._tokens.items() if key != password}
            raise (RefusedError if error.smtp_code >= 500 else UnreachableError)(msg) from None
        except smtplib.SMTPRecipientsRefused as error:
            codes = ", ".join(sorted({str(code) for code, _ in error.recipients.values()}))
            msg = f"mail server {address.host} refused {len(error.recipients)} recipients ({codes}): check to.email.to"
            raise RefusedError(msg) from None
        except (smtplib.SMTPException, OSError, ValueError) as error:
            explanation = network.explain(error, f"{address.scheme}://{address.host}")
            msg = explanation or f"mail server {address.host} did not answer: {type(error).__name__}"
            raise UnreachableError(msg) from None
        if refused:
            msg = f"mail server {address.host} refused some recipients"
            raise PartlyDeliveredError(msg, refused)

    async def _token(self, client: MailOAuth) -> str:
        """An access token for the mail server. Raises PortError."""
        now = time.monotonic()
        self._tokens = {key: entry for key, entry in self._tokens.items() if entry[1] > now}
        if client in self._tokens:
            return self._tokens[client][0]
        registration = oauth.Client(client.client_id, client.client_secret, secret_in_body=True)
        try:
            async with _session(client.url, client.address) as session:
                answer = await oauth.request_token(
                    session, client.url, registration, "client_credentials", scope=client.scope
                )
        except oauth.OAuthError as error:
            setting = _TOKEN_SETTINGS.get(error.code, "key clientId, and whether clientSecret has expired")
            msg = f"no token for the mail server: {error}: in the Secret, check {setting}"
            raise RefusedError(msg) from None
        except AddressError as error:
            raise RefusedError(str(error)) from None
        except (UnreachableError, network.NetworkError) as error:
            msg = f"no token from key tokenUrl of the Secret: {error}"
            raise (
                BusyError(msg, error.retry_after) if isinstance(error, BusyError) else UnreachableError(msg)
            ) from None
        token = answer.get("access_token")
        if not isinstance(token, str) or not token:
            msg = f"{client.address.host} returned no access token: check key tokenUrl of the Secret"
            raise RefusedError(msg)
        self._tokens[client] = (token, now + min(oauth.lifetime(answer).total_seconds() / 2, _TOKEN_SECONDS))
        return token


@dataclass(frozen=True, slots=True)
class _Login:
    username: str
    secret: str = field(repr=False)
    is_token: bool = False


def _session(url: str, address: Address) -> aiohttp.ClientSession:
    # A proxy resolves the name itself, and its own address may well be private.
    resolver = outside.resolver() if network.proxy_for(url.strip()) else _CheckedResolver(address)
    return network.session(resolver=resolver, timeout=aiohttp.ClientTimeout(total=_SECONDS))


async def _hand_over(address: Address, mail: EmailMessage, login: _Login) -> Mapping[str, int]:
    """Run ``_send`` in a thread, for a limited time."""
    server = _connection(address)
    sending = asyncio.get_running_loop().run_in_executor(outside.THREADS, _send, server, address, mail, login)
    try:
        async with asyncio.timeout(_MAIL_SECONDS):
            return await asyncio.shield(sending)
    finally:
        if not sending.done():
            sending.add_done_callback(lambda done: done.cancelled() or done.exception())
            _hang_up(server)


async def _start_of(content: aiohttp.StreamReader) -> bytes:
    found = b""
    async for piece in content.iter_chunked(_MAX_BYTES):
        found += piece
        if len(found) >= _MAX_BYTES:
            break
    return found


class _CheckedResolver(AbstractResolver):
    """Resolves a host name, and refuses addresses to which nothing may be sent."""

    def __init__(self, address: Address) -> None:
        self._address = address
        self._resolver = outside.resolver()

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_INET
    ) -> list[ResolveResult]:
        records = await self._resolver.resolve(host, port, family)
        for each in records:
            check_ip(self._address, ip_address(each["host"].partition("%")[0]))
        return records

    async def close(self) -> None:
        await self._resolver.close()


class _CheckedSmtp(smtplib.SMTP):
    """Connects only to addresses that were checked."""

    address: Address

    def _get_socket(self, host: str, port: int, timeout: float) -> socket.socket:
        addresses = [str(row[4][0]) for row in socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)]
        for each in addresses:
            check_ip(self.address, ip_address(each.partition("%")[0]))
        return socket.create_connection((addresses[0], port), timeout)


class _CheckedSmtpTls(smtplib.SMTP_SSL, _CheckedSmtp):
    """The same with TLS from the beginning; SMTP_SSL wraps the socket of the class after it."""


def _connection(address: Address) -> _CheckedSmtp:
    """A connection that is not open yet."""
    # The host's own name is nobody's business, and looking it up may take long.
    server = _CheckedSmtp(local_hostname="lockflight", timeout=_SECONDS)
    if address.scheme == "smtps":
        server = _CheckedSmtpTls(local_hostname="lockflight", timeout=_SECONDS, context=network.tls_context())
    server.address = address
    server._host = address.host  # type: ignore[attr-defined]  # noqa: SLF001 - the name in the certificate
    return server


def _hang_up(server: _CheckedSmtp) -> None:
    """End the connection, so that the thread that waits for the server goes on, and ends."""
    if server.sock is not None:
        with suppress(OSError):
            server.sock.shutdown(socket.SHUT_RDWR)


def _send(server: _CheckedSmtp, address: Address, mail: EmailMessage, login: _Login) -> Mapping[str, int]:
    """The reply codes of the recipients that were refused. Raises SMTPException, OSError, AddressError."""
    code, _ = server.connect(address.host, address.port)
    if code != _GREETING:
        raise smtplib.SMTPConnectError(code, "")
    with server:
        if address.scheme == "smtp":
            server.ehlo()
            if server.has_extn("starttls"):
                server.starttls(context=network.tls_context())
            elif login.username or not address.is_allowed_host:
                msg = f"{address.host} does not offer STARTTLS, so credentials and messages could be read on the way"
                raise AddressError(msg)
        if login.is_token:
            server.ehlo_or_helo_if_needed()
            # A server that refuses the token sends a challenge with the reason, and expects an empty line.
            response = f"user={login.username}\x01auth=Bearer {login.secret}\x01\x01"
            server.auth("XOAUTH2", lambda challenge=None: "" if challenge else response, initial_response_ok=False)
        elif login.username:
            server.login(login.username, login.secret)
        return {recipient: code for recipient, (code, _) in server.send_message(mail).items()}
