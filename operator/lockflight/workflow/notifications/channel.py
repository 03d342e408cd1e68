"""Sends a message through a Notifier's channel (mail, chat, or webhook), and reconciles the Notifier's status.

Address and credentials are in the same Secret, so nobody can have credentials that they cannot read sent to a server of
their own. The operator's workload identity is never used, because every stack could then use it.
"""

from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from email.utils import parseaddr

from lockflight.api import reasons
from lockflight.api.common import condition, merge, shortened
from lockflight.api.notifier import Notifier
from lockflight.api.text import NotTextError, text_of
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.common.verdicts import format_utc
from lockflight.policy.notifications import payloads
from lockflight.policy.notifications.addresses import (
    HTTP,
    MAIL,
    Address,
    AddressError,
    MailOAuth,
    parse_address,
    parse_token_address,
)
from lockflight.policy.notifications.deferred import deferred_mails
from lockflight.policy.notifications.message import Message, thread_for
from lockflight.policy.notifications.outbox import last_digest_time
from lockflight.ports.errors import RefusedError
from lockflight.ports.operator import Notify
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.status import write_status

_URL = "url"
_SLACK_API = "https://slack.com/api/chat.postMessage"
_OAUTH_KEYS = ("tokenUrl", "clientId", "clientSecret")
_EXCHANGE_SCOPE = "https://outlook.office365.com/.default"


class ChannelError(Exception):
    """The channel is not set up. The message says what to do, and contains no secrets."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(message)
        self.reason = reason


@dataclass(frozen=True, slots=True)
class OpenChannel:
    """A checked address with what else its Secret contains."""

    url: str = field(repr=False)
    address: Address
    secrets: dict[str, str] = field(repr=False)
    oauth: MailOAuth | None = None


async def open_channel(deps: Deps, notifier: Notifier) -> OpenChannel:
    """Read the Secret and check the address. Raises ChannelError and PortError."""
    receiver = notifier.spec.to
    by_api = receiver.slack is not None and receiver.slack.channel is not None
    url = await _secret(deps, notifier, _URL) or (_SLACK_API if by_api else None)
    if url is None:
        message = (
            f"Secret {receiver.secret} in {notifier.metadata.namespace} does not exist, or has no key {_URL}: create "
            "it with the address of the channel"
        )
        raise ChannelError(reasons.SECRET_MISSING, message)
    try:
        address = parse_address(url, MAIL if receiver.email else HTTP, deps.options.notification_hosts)
    except AddressError as error:
        raise ChannelError(reasons.ADDRESS_REFUSED, f"Secret {receiver.secret}: {error}") from error
    keys = ("from", "username", "password") if receiver.email else ("token", "signingKey")
    optional = keys if receiver.email or receiver.webhook or receiver.cloud_events else ("token",) if by_api else ()
    secrets = {key: value for key in optional if (value := await _secret(deps, notifier, key)) is not None}
    if receiver.email and "@" not in secrets.get("from", ""):
        message = f"Secret {receiver.secret} has no key from: add it with the sender's email address"
        raise ChannelError(reasons.SECRET_MISSING, message)
    if by_api and "token" not in secrets:
        message = f"Secret {receiver.secret} has no key token: add the bot token of your Slack app"
        raise ChannelError(reasons.SECRET_MISSING, message)
    return OpenChannel(url, address, secrets, await _oauth(deps, notifier) if receiver.email else None)


async def _oauth(deps: Deps, notifier: Notifier) -> MailOAuth | None:
    """The OAuth client in the notifier's own Secret, if it has one. The operator's identity is never used for mail."""
    name = notifier.spec.to.secret
    url, client_id, client_secret = values = [await _secret(deps, notifier, key) for key in _OAUTH_KEYS]
    # Without tokenUrl, keys with such common names may be meant for another program.
    if not url:
        return None
    if not client_id or not client_secret:
        missing = " and ".join(key for key, value in zip(_OAUTH_KEYS, values, strict=True) if not value)
        raise ChannelError(reasons.SECRET_MISSING, f"Secret {name} has tokenUrl, so OAuth is used: add {missing}")
    try:
        address = parse_token_address(url, deps.options.notification_hosts)
    except AddressError as error:
        raise ChannelError(reasons.ADDRESS_REFUSED, f"Secret {name}: {error}") from error
    return MailOAuth(url, address, client_id, client_secret, await _secret(deps, notifier, "scope") or _EXCHANGE_SCOPE)


async def _secret(deps: Deps, notifier: Notifier, key: str) -> str | None:
    name, namespace = notifier.spec.to.secret, notifier.metadata.namespace
    try:
        value = await deps.hub.config("Secret", namespace, name, key)
        return text_of(value, f"key {key} of Secret {name}").strip() if value is not None else None
    except RefusedError as error:
        setting = "notifications.secretNames of the operator's chart"
        if namespace != deps.options.root_namespace:
            setting = f"the chart lockflight-stack for {namespace}, which grants that"
        message = f"the operator may not read Secret {name} in {namespace}: use {setting}"
        raise ChannelError(reasons.SECRET_MISSING, message) from error
    except NotTextError as error:
        raise ChannelError(reasons.SECRET_MISSING, str(error)) from error


async def deliver(deps: Deps, notifier: Notifier, message: Message, notify: Notify) -> str | None:
    """Send a message. Returns the ID of its thread, if the channel has threads. Raises ChannelError and PortError."""
    channel = await open_channel(deps, notifier)
    receiver, base, now = notifier.spec.to, deps.options.page_address, deps.clock.now()
    if receiver.email is not None:
        mail = payloads.email(message, base, channel.secrets["from"], receiver.email.to, now)
        username, password = channel.secrets.get("username", ""), channel.secrets.get("password", "")
        if channel.oauth is not None:
            username = username or parseaddr(channel.secrets["from"])[1]
        recipients = (message.only_to,) if message.only_to else receiver.email.to
        await notify.mail(channel.address, mail, username, channel.oauth or password, recipients)
        return None
    if receiver.slack is not None and receiver.slack.channel is not None:
        thread = thread_for(notifier.status, message)
        if thread is not None:
            with suppress(ValueError):
                await _post_to_slack(notify, channel, receiver.slack.channel, message, base, thread)
                return thread
            # Somebody may have deleted the message with which the thread began.
        try:
            return await _post_to_slack(notify, channel, receiver.slack.channel, message, base, None)
        except ValueError as error:
            msg = f"Slack refused the message: {error}"
            raise RefusedError(msg) from error
    if receiver.cloud_events is not None:
        posts = payloads.cloud_events(message, base)
    else:
        form = payloads.slack if receiver.slack else payloads.teams if receiver.teams else payloads.webhook
        posts = [form(message, base)]
    for post in posts:
        token, key = channel.secrets.get("token"), channel.secrets.get("signingKey")
        signed_post = replace(post, headers={**post.headers, "Authorization": f"Bearer {token}"}) if token else post
        signed_post = payloads.signed(signed_post, key.encode(), now) if key else signed_post
        await notify.post(channel.url, channel.address, signed_post)
    return None


async def _post_to_slack(
    notify: Notify, channel: OpenChannel, channel_id: str, message: Message, base: str, thread: str | None
) -> str | None:
    """The ID of the message. Raises ValueError if Slack refuses it, and PortError."""
    post = payloads.slack_api(message, base, channel_id, thread, channel.secrets["token"])
    return payloads.slack_message_id(await notify.post(channel.url, channel.address, post))


async def reconcile(deps: Deps, notifier: Notifier) -> datetime | None:
    """Reconcile once; returns when to look again. Raises PortError.

    ``delivery.py`` sends the messages, and writes the other fields of the status.
    """
    now, generation = deps.clock.now(), notifier.metadata.generation
    ready, reason, message = await _state(deps, notifier, now)
    status = notifier.status.with_fields(
        observed_generation=generation,
        conditions=merge(
            notifier.status.conditions,
            [condition(reasons.READY, ready, reason, message, generation=generation, now=now)],
        ),
    )
    await write_status(deps, notifier, status)
    return None if ready else now + deps.options.plan_retry


async def _state(deps: Deps, notifier: Notifier, now: datetime) -> tuple[bool, str, str]:
    spec, failure = notifier.spec, notifier.status.failure
    try:
        if spec.digest is not None:
            last_digest_time(spec.digest, now)
        channel = await open_channel(deps, notifier)
    except InvalidTime as error:
        return False, reasons.TIME_ZONE_UNKNOWN, str(error)
    except ChannelError as error:
        return False, error.reason, str(error)
    if spec.person is not None and notifier.status.withheld_since is not None:
        return False, reasons.PERSON_WITHOUT_RIGHTS, _without_rights(deps, notifier, notifier.status.withheld_since)
    if failure is not None:
        since = f"since {format_utc(failure.since)}; news is kept for a day"
        return False, reasons.DELIVERY_FAILING, f"{failure.message}, {since}"
    recipients = spec.to.email.to if spec.to.email else ()
    refused = [f"{r.address} ({r.code})" for r in notifier.status.refused_recipients if r.address in recipients]
    if refused:
        message = f"{channel.address.host} refused the last mail for {', '.join(refused)}: check to.email.to"
        return False, reasons.RECIPIENTS_REFUSED, message
    if deferred := deferred_mails(spec, notifier.status):
        waiting = ", ".join(f"{each.address} ({each.failure.message})" for each in deferred)
        since = format_utc(min(each.failure.since for each in deferred))
        message = f"mail for {waiting} is deferred since {since}: it is tried again, and the others have it"
        return False, reasons.DELIVERY_FAILING, shortened(message)
    return True, reasons.CHANNEL_READY, f"messages go to {channel.address.host}"


def _without_rights(deps: Deps, notifier: Notifier, since: datetime) -> str:
    meta = notifier.metadata
    place = "any stack" if meta.namespace == deps.options.root_namespace else meta.namespace
    return (
        f"{notifier.spec.person} may not read the changes of {place}, so nothing is sent since {format_utc(since)}. "
        "Messages resume once they have that right. If they have it through a new group, that becomes known with "
        "their next decision, or when they create this notifier again. If they have left, run: "
        f"kubectl -n {meta.namespace} delete lfntf {meta.name}"
    )
