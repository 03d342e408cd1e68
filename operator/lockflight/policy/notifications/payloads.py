"""Messages in the form that each channel expects. Text from people cannot become markup, mentions, or headers there."""

import hmac
import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from email.message import EmailMessage
from email.policy import SMTP
from email.utils import format_datetime, parseaddr
from typing import Any, Final
from zoneinfo import ZoneInfo

from lockflight.api.common import counted
from lockflight.policy.calendar.icalendar import icalendar
from lockflight.policy.notifications.message import Item, Message, link

_OPEN_END: Final = timedelta(days=366)
"""How long a freeze without end is in the calendar."""
_MAX_CARD_BYTES: Final = 25_000
_MAX_BLOCKS_SIZE: Final = 12_000
_URL: Final = re.compile(r"(https?://[a-z0-9](?:[-A-Za-z0-9._~:/?#=&%+]*[A-Za-z0-9/])?)")
_SLACK_ESCAPES: Final = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;"})


@dataclass(frozen=True, slots=True)
class Post:
    """The body of one request, with its headers."""

    body: bytes
    headers: Mapping[str, str] = field(default_factory=lambda: {"Content-Type": "application/json"})
    reads_answer: bool = False
    """Whether the answer matters beyond its status."""


def headline(message: Message) -> str:
    """The subject of a message."""
    requests = sum(1 for item in message.covered if item.role)
    if len(message.covered) == 1:
        return message.covered[0].title
    decisions = "1 decision is needed" if requests == 1 else f"{requests} decisions are needed"
    events = len(message.covered) - requests
    return ", ".join(filter(None, [decisions if requests else "", counted(events, "event") if events else ""]))


def _rest(message: Message) -> str:
    return f"and {message.more} more" if message.more else ""


def _texts(item: Item, base: str) -> list[str]:
    """Its details, and the next command if there are no web pages."""
    return [text for text in (*item.details, "" if link(base, item) else item.command) if text]


def _where(item: Item) -> str:
    return f"[{item.stack}] {item.title}"


def slack(message: Message, base: str) -> Post:
    """For an incoming webhook of Slack."""
    return Post(_json(_slack_body(message, base)))


def slack_api(message: Message, base: str, channel: str, thread: str | None, token: str) -> Post:
    """For Slack's method chat.postMessage. Requests in a thread are also shown in the channel itself."""
    body = {"channel": channel, **_slack_body(message, base)}
    if thread is not None:
        body |= {"thread_ts": thread, "reply_broadcast": any(item.role for item in message.items)}
    headers = {"Content-Type": "application/json; charset=utf-8", "Authorization": f"Bearer {token}"}
    return Post(_json(body), headers, reads_answer=True)


def slack_message_id(answer: bytes) -> str:
    """The ID of a message that Slack has accepted. Raises ValueError with Slack's name for the problem."""
    try:
        content = json.loads(answer)
    except ValueError, RecursionError:
        content = None
    if not isinstance(content, dict) or content.get("ok") is not True:
        error = content.get("error") if isinstance(content, dict) else None
        raise ValueError(
            error if isinstance(error, str) and re.fullmatch(r"[a-z_]{1,60}", error) else "no valid answer"
        )
    return str(content.get("ts", ""))[:64]


def _slack_body(message: Message, base: str) -> dict[str, Any]:
    """Slack's markup has no escape for * and `, but rich text has no markup.

    ``text`` is for push notifications, for compatible receivers, and for messages that are too long for blocks.
    """
    body = {"text": _slack_text(message, base), "mrkdwn": False, "unfurl_links": False}
    lines = (
        [] if len(message.covered) == 1 else [[{"type": "text", "text": headline(message), "style": {"bold": True}}]]
    )
    for item in message.items:
        address = link(base, item)
        title = {"type": "link", "url": address} if address else {"type": "text"}
        lines.append([{"type": "text", "text": "• "}, {**title, "text": _where(item)}])
        lines += [_with_links(f"    {text}") for text in _texts(item, base)]
    lines += [_with_links(_rest(message))] if message.more else []
    blocks = [{"type": "rich_text", "elements": [{"type": "rich_text_section", "elements": line} for line in lines]}]
    return {**body, "blocks": blocks} if len(_json(blocks)) <= _MAX_BLOCKS_SIZE else body


def _with_links(text: str) -> list[dict[str, Any]]:
    """Elements of rich text. A link shows its own address, so it cannot pretend to lead elsewhere."""
    parts = enumerate(_URL.split(text))
    return [{"type": "link", "url": part} if odd % 2 else {"type": "text", "text": part} for odd, part in parts if part]


def _slack_text(message: Message, base: str) -> str:
    """Without ``<``, text can contain neither links nor mentions."""
    lines = [] if len(message.covered) == 1 else [headline(message)]
    for item in message.items:
        title, address = _where(item).translate(_SLACK_ESCAPES), link(base, item)
        lines.append(f"• <{address}|{title.replace('|', '¦')}>" if address else f"• {title}")
        lines += [f"    {text.translate(_SLACK_ESCAPES)}" for text in _texts(item, base)]
    lines += filter(None, [_rest(message)])
    return "\n".join(lines)


def teams(message: Message, base: str) -> Post:
    """For a workflow of Teams: an adaptive card whose text runs are never read as Markdown.

    Teams refuses cards of more than 28 KB, so the details are left out if there are too many.
    """
    post = _card(message, base, details=True)
    return post if len(post.body) <= _MAX_CARD_BYTES else _card(message, base, details=False)


def _card(message: Message, base: str, *, details: bool) -> Post:
    blocks = [_runs(headline(message), weight="Bolder")] if len(message.covered) > 1 else []
    for item in message.items:
        address = link(base, item)
        blocks.append(_runs(_where(item), **_opens(address)))
        if details:
            url = item.data.get("url", "")
            texts = _texts(item, base)
            blocks += [_runs(text, isSubtle=True, **_opens(url if url in text else "")) for text in texts]
    if message.more:
        blocks.append(_runs(_rest(message)))
    card = {
        "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
        "type": "AdaptiveCard",
        "version": "1.4",
        "body": blocks,
    }
    attachment = {"contentType": "application/vnd.microsoft.card.adaptive", "content": card}
    return Post(_json({"type": "message", "attachments": [attachment]}))


def _opens(url: str) -> dict[str, Any]:
    return {"selectAction": {"type": "Action.OpenUrl", "url": url}} if url else {}


def _runs(text: str, **style: Any) -> dict[str, Any]:
    return {"type": "RichTextBlock", "inlines": [{"type": "TextRun", "text": text, **style}]}


def email(message: Message, base: str, sender: str, recipients: Sequence[str], now: datetime) -> EmailMessage:
    """A mail in plain text. Messages about one object form a thread."""
    mail = EmailMessage(policy=SMTP)
    subject = headline(message)
    stacks = {item.stack for item in message.covered}
    subject = f"[{next(iter(stacks)) if len(stacks) == 1 else 'Lockflight'}] {subject}"
    # EmailMessage decodes encoded words (RFC 2047), and then writes the line breaks in them as they are.
    mail["Subject"] = subject.replace("=?", "= ?")
    mail["From"] = sender
    mail["To"] = ", ".join(recipients)
    mail["Date"] = format_datetime(now)
    mail["Message-ID"] = f"<{message.id}@lockflight.dev>"
    objects = {(item.kind, item.stack, item.name) for item in message.covered}
    if len(objects) == 1:
        mail["References"] = f"<{'/'.join(next(iter(objects)))}@lockflight.dev>"
    mail["Auto-Submitted"] = "auto-generated"
    mail.set_content("\n".join(_mail_lines(message, base)), charset="utf-8")
    if message.appointments:
        until, organizer = now + _OPEN_END, parseaddr(sender)[1]
        file = icalendar(message.appointments, "Lockflight", now, until, ZoneInfo("UTC"), "PUBLISH", organizer).encode()
        form = {"method": "PUBLISH", "charset": "utf-8"}
        mail.add_attachment(file, maintype="text", subtype="calendar", filename="calendar.ics", params=form)
    return mail


def _mail_lines(message: Message, base: str) -> Iterator[str]:
    for heading, items in (
        ("Waiting for a decision", [item for item in message.items if item.role]),
        ("News", [item for item in message.items if not item.role]),
    ):
        if items:
            yield from (heading, "=" * len(heading), "")
        for item in items:
            yield _where(item)
            yield from (f"  {text}" for text in (*item.details, link(base, item) or item.command) if text)
            yield ""
    if message.more:
        yield _rest(message)


def webhook(message: Message, base: str) -> Post:
    """For programs: everything as JSON."""
    return Post(_json({"subject": headline(message), "items": [_data(item, base) for item in message.items]}))


def _data(item: Item, base: str) -> dict[str, Any]:
    fields = {
        "id": item.id,
        "type": item.type,
        "stack": item.stack,
        "kind": item.kind,
        "name": item.name,
        "at": _time(item.at),
        "title": item.title,
        "details": list(item.details),
        "environments": [f"{stack}/{name}" for stack, name in item.environments],
        "role": item.role,
        "due": _time(item.due) if item.due else None,
        "link": link(base, item),
        **item.data,
        **item.lists,
    }
    return {key: value for key, value in fields.items() if value not in (None, "", [])}


def cloud_events(message: Message, base: str) -> list[Post]:
    """One CloudEvent for each item, in structured mode (CloudEvents 1.0). A repeated event has the same ID."""
    return [
        Post(
            _json(
                {
                    "specversion": "1.0",
                    "id": item.id,
                    "source": f"/lockflight/{item.stack}",
                    "type": f"dev.lockflight.{item.type}",
                    "subject": f"{item.kind}/{item.name}",
                    "time": _time(item.at),
                    "datacontenttype": "application/json",
                    "data": _data(item, base),
                }
            ),
            {"Content-Type": "application/cloudevents+json; charset=UTF-8"},
        )
        for item in message.items
    ]


def signed(post: Post, key: bytes, now: datetime) -> Post:
    """The request with its signature: HMAC-SHA256 over the time in seconds, a dot, and the body."""
    seconds = str(int(now.timestamp()))
    signature = hmac.new(key, seconds.encode() + b"." + post.body, "sha256").hexdigest()
    return Post(post.body, {**post.headers, "Lockflight-Time": seconds, "Lockflight-Signature": f"sha256={signature}"})


def _time(when: datetime) -> str:
    return f"{when:%Y-%m-%dT%H:%M:%SZ}"


def _json(content: Any) -> bytes:
    return json.dumps(content, ensure_ascii=False).encode()
