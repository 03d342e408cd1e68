"""Implements the Notify port: HTTP requests, and mail through ``mail.py``.

A host is checked after its name was resolved, because a name that was allowed yesterday may lead into the cluster
today. Libraries for chat services would add more than the few lines that build a message.
"""

import time
from collections.abc import Sequence
from email.message import EmailMessage
from ipaddress import ip_address
from typing import Final

from lockflight.adapters import network, outside
from lockflight.adapters.answers import Service
from lockflight.policy.notifications.addresses import Address, AddressError, MailOAuth, check_ip
from lockflight.policy.notifications.payloads import Post
from lockflight.ports.errors import BusyError, RefusedError, UnreachableError
lazy from lockflight.adapters import oauth
lazy from lockflight.adapters.mail import LoginRefusedError, MailLogin, hand_over

_SECONDS: Final = 10.0
_MAX_BYTES: Final = 65_536
_TOKEN_SECONDS: Final = 1800
"""The longest time for which a token is used again."""
_TOKEN_SETTINGS: Final = {"invalid_scope": "key scope", "invalid_request": "the tenant in key tokenUrl"}


class Messenger:
    """Sends notifications, with a new connection for each message."""

    def __init__(self) -> None:
        self._tokens: dict[MailOAuth, tuple[str, float]] = {}
        """With their end. The key includes the client secret, so a token is only for those who could request it."""

    async def post(self, url: str, address: Address, post: Post) -> bytes:
        """See ports.Notify."""
        service, url = Service(address.host, _SECONDS, _MAX_BYTES if post.reads_answer else 0), url.strip()
        async with service.session(resolver=_checked_resolver(address, url)) as session:
            answer = await service.ask(session, "POST", url, may_cut=True, data=post.body, headers=post.headers)
        if not answer.is_success:
            raise answer.error(may_repeat=True)
        return answer.body

    async def mail(
        self,
        address: Address,
        mail: EmailMessage,
        username: str,
        password: str | MailOAuth,
        recipients: Sequence[str] = (),
    ) -> None:
        """See ports.Notify."""
        login = (
            MailLogin(username, await self._token(password), is_token=True)
            if isinstance(password, MailOAuth)
            else MailLogin(username, password)
        )
        try:
            await hand_over(address, _checked_resolver(address), mail, recipients, login)
        except LoginRefusedError:
            self._tokens = {key: entry for key, entry in self._tokens.items() if key != password}
            raise

    async def _token(self, client: MailOAuth) -> str:
        """An access token for the mail server. Raises PortError."""
        now = time.monotonic()
        self._tokens = {key: entry for key, entry in self._tokens.items() if entry[1] > now}
        if client in self._tokens:
            return self._tokens[client][0]
        registration = oauth.Client(client.client_id, client.client_secret, secret_in_body=True)
        resolver = _checked_resolver(client.address, client.url.strip())
        try:
            answer = await oauth.request_token(
                client.url, registration, "client_credentials", resolver, scope=client.scope
            )
        except oauth.OAuthError as error:
            setting = _TOKEN_SETTINGS.get(error.code, "key clientId, and whether clientSecret has expired")
            msg = f"no token for the mail server: {error}: in the Secret, check {setting}"
            raise RefusedError(msg) from None
        except UnreachableError as error:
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


def _checked_resolver(address: Address, url: str = "") -> outside.Resolver:
    """Return a resolver that raises RefusedError for forbidden IP addresses. Mail has no ``url``, and no proxy."""

    def check(_host: str, ip: str) -> None:
        try:
            # A proxy resolves the name itself, and its own address may well be private.
            if not network.proxy_for(url):
                check_ip(address, ip_address(ip))
        except AddressError as error:
            raise RefusedError(str(error)) from None

    return outside.Resolver(check)
