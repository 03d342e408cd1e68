"""Hands a mail over to a mail server, with aiosmtplib.

The library gets a socket that is already connected, so that it only talks to addresses that were checked.
"""

import asyncio
import socket
from collections.abc import Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from email.message import EmailMessage
from typing import Final

import aiosmtplib
from aiohttp.abc import AbstractResolver, ResolveResult

from lockflight.adapters import network
from lockflight.policy.notifications.addresses import Address, AddressError
from lockflight.policy.notifications.deferred import is_temporary
from lockflight.ports.errors import (
    PartlyDeliveredError,
    PortError,
    RecipientsRefusedError,
    RefusedError,
    UnreachableError,
)

_MAIL_SECONDS: Final = 30.0
"""The timeout for one mail, with all addresses of the server."""
_REPLY_SECONDS: Final = 10.0
_NEXT_ADDRESS_SECONDS: Final = 4.0
"""How long to wait for a connection if there is another address to try."""
_QUIT_SECONDS: Final = 2.0
_CHECK_PASSWORD: Final = "check username and password in the Secret, or use OAuth (tokenUrl)"  # noqa: S105
_CHECK_TOKEN: Final = "check that the client in key clientId of the Secret may send from this mailbox"  # noqa: S105


class LoginRefusedError(RefusedError):
    """The mail server has not accepted the password or token."""


@dataclass(frozen=True, slots=True)
class MailLogin:
    """Without a user name, there is no login."""

    username: str
    secret: str = field(repr=False)
    is_token: bool = False


async def hand_over(
    address: Address, resolver: AbstractResolver, mail: EmailMessage, recipients: Sequence[str], login: MailLogin
) -> None:
    """See ports.Notify.mail. ``resolver`` raises RefusedError for an address to which nothing may be sent."""
    try:
        async with asyncio.timeout(_MAIL_SECONDS) as limit:
            records = await resolver.resolve(address.host, address.port, socket.AF_UNSPEC)
            with closing(await _first_that_answers(address, records)) as server:
                await _log_in(server, address, login)
                refused, _ = await server.send_message(mail, recipients=recipients or None)
                # The server has the mail. An error from here on would have it sent a second time.
                limit.reschedule(None)
                with suppress(aiosmtplib.SMTPException, OSError):
                    await server.quit(timeout=_QUIT_SECONDS)
    except (aiosmtplib.SMTPException, OSError, ValueError) as error:
        raise _port_error(error, address, login) from None
    if refused:
        msg = f"mail server {address.host} refused some recipients"
        raise PartlyDeliveredError(msg, {recipient: reply.code for recipient, reply in refused.items()})


async def _first_that_answers(address: Address, records: Sequence[ResolveResult]) -> aiosmtplib.SMTP:
    """Try the addresses in order (RFC 5321, 5.1). Raises the error of the last one."""
    *others, last = records
    for record in others:
        with suppress(aiosmtplib.SMTPException, OSError):
            return await _connect(address, record, _NEXT_ADDRESS_SECONDS)
    return await _connect(address, last, _REPLY_SECONDS)


async def _connect(address: Address, record: ResolveResult, seconds: float) -> aiosmtplib.SMTP:
    """A connection with TLS, if the server offers it. The certificate has to be for the name in the address."""
    context, connection = network.tls_context(), socket.socket(record["family"], socket.SOCK_STREAM)
    try:
        connection.settimeout(0)
        async with asyncio.timeout(seconds):
            await asyncio.get_running_loop().sock_connect(connection, (record["host"], address.port))
    except BaseException:
        connection.close()
        raise
    server = aiosmtplib.SMTP(
        sock=connection,
        hostname=address.host,
        local_hostname=address_literal(connection.getsockname()[0]),
        use_tls=address.scheme == "smtps",
        tls_context=context,
        timeout=_REPLY_SECONDS,
    )
    await server.connect()
    return server


def address_literal(ip: str) -> str:
    """How a client without a full host name, such as a pod, names itself in its greeting (RFC 5321, 4.1.3)."""
    return f"[IPv6:{ip.partition('%')[0]}]" if ":" in ip else f"[{ip}]"


async def _log_in(server: aiosmtplib.SMTP, address: Address, login: MailLogin) -> None:
    if server.get_transport_info("sslcontext") is None and (login.username or not address.is_allowed_host):
        msg = f"{address.host} does not offer STARTTLS, so credentials and messages could be read on the way"
        raise AddressError(msg)
    if login.is_token:
        await server.auth_xoauth2(login.username, login.secret)
    elif login.username:
        await server.ehlo()
        if not server.supported_auth_methods:
            msg = (
                f"mail server {address.host} offers no login with a password: remove key username from the Secret, or "
                "use OAuth (tokenUrl)"
            )
            raise RefusedError(msg)
        await server.login(login.username, login.secret)


def _port_error(error: Exception, address: Address, login: MailLogin) -> PortError:
    """Translate the error, without the text of the server's reply, which may quote what was sent."""
    server = f"mail server {address.host}"
    match error:
        case AddressError():
            return RefusedError(str(error))
        case aiosmtplib.SMTPRecipientsRefused():
            refused = {each.recipient: each.code for each in error.recipients}
            codes = ", ".join(sorted({str(code) for code in refused.values()}))
            advice = "it asks to try again later" if all(map(is_temporary, refused.values())) else "check to.email.to"
            return RecipientsRefusedError(f"{server} refused {len(refused)} recipients ({codes}): {advice}", refused)
        case aiosmtplib.SMTPAuthenticationError() if not is_temporary(error.code):
            advice = _CHECK_TOKEN if login.is_token else _CHECK_PASSWORD
            return LoginRefusedError(f"{server} returned {error.code} for the login: {advice}")
        case aiosmtplib.SMTPResponseException():
            return (UnreachableError if is_temporary(error.code) else RefusedError)(f"{server} returned {error.code}")
        case aiosmtplib.SMTPNotSupported():
            return RefusedError(f"{server} only accepts addresses in ASCII: check to.email.to, and key from")
    explanation = network.explain(error, f"{address.scheme}://{address.host}")
    return UnreachableError(explanation or f"{server} did not answer: {type(error).__name__}")
