"""Decides which message a Notifier sends next and when, and updates its status after a delivery or a failure.

Requests for decisions are gathered for a minute, and ``status.asked`` remembers which were sent. With ``spec.digest``,
there is one message a day instead.
"""

from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Final

from lockflight.api.notifier import MOST_ASKED, DeliveryFailure, Digest, NotifierSpec, NotifierStatus
from lockflight.policy.calendar.times import load_time_zone, wall_time_to_instant
from lockflight.policy.notifications.message import Item, Message, item_id
from lockflight.policy.notifications.requests import reminder_id

GATHERING: Final = timedelta(seconds=60)
"""How long to wait for further requests, so that thirty changes become one message."""
PAUSE: Final = timedelta(seconds=60)
"""Minimum time between two messages."""
_FIRST_RETRY: Final = timedelta(minutes=1)
_LAST_RETRY: Final = timedelta(hours=1)
MOST_REQUESTS: Final = MOST_ASKED // 2 - 100
"""How many open requests are considered, the oldest first: each takes up to two entries of ``status.asked``."""
MOST_ITEMS: Final = 20
"""How many items people see in one message."""
_KEPT: Final = timedelta(days=1)
"""How long news is worth reporting."""


def next_message(
    spec: NotifierSpec,
    status: NotifierStatus,
    requests: Sequence[Item],
    news: Sequence[Item],
    first_seen: Mapping[str, datetime],
    now: datetime,
) -> Message | None:
    """The message that is due, if any.

    ``requests`` are the requests that hold now, and announcements; ``news`` is what was not reported yet.
    ``first_seen`` says since when each request is known.
    """
    if not may_send(spec, status, now):
        return None
    already_asked = frozenset(status.asked)
    requests = [item for item in requests if now - first_seen.get(item.id, now) >= item.patience]
    if spec.digest is not None:
        daily = (item for item in requests if not (item.is_sent_once and item.id in already_asked))
        items = [*sorted(daily, key=_urgency), *news]
    else:
        fresh = [item for item in requests if reminder_id(item, now) not in already_asked]
        if not any(now - first_seen.get(item.id, now) >= GATHERING for item in fresh):
            fresh = []
        items = [*sorted(fresh, key=_urgency), *news]
    if not items:
        return None
    # Programs get everything.
    limit = len(items) if spec.to.webhook or spec.to.cloud_events else MOST_ITEMS
    return Message(tuple(items[:limit]), tuple(items), daily=spec.digest is not None)


def origin_of_next(uid: str, status: NotifierStatus) -> str:
    """The ``Message.origin`` for the notifier with this UID. It changes with each message that is delivered."""
    return item_id(uid, str(int(status.last_message.timestamp())) if status.last_message else None)


def may_send(spec: NotifierSpec, status: NotifierStatus, now: datetime) -> bool:
    """Whether it is time to send something. Raises InvalidTime."""
    if status.failure is not None and now < status.failure.retry_at:
        return False
    if spec.digest is not None:
        return status.last_digest is None or status.last_digest < last_digest_time(spec.digest, now)
    return status.last_message is None or now - status.last_message >= PAUSE


def last_digest_time(digest: Digest, now: datetime) -> datetime:
    """When the daily message was last due. Raises InvalidTime."""
    zone = load_time_zone(digest.time_zone, "spec.digest.timeZone")
    hour, minute = map(int, digest.at.split(":"))
    today = now.astimezone(zone).replace(tzinfo=None, hour=hour, minute=minute, second=0, microsecond=0)
    due = wall_time_to_instant(today, zone)
    return due if due <= now else wall_time_to_instant(today - timedelta(days=1), zone)


def _urgency(item: Item) -> tuple[bool, bool, bool, datetime]:
    """Alarms first, then deadlines, then the oldest, and last what is not ready. People only see the first items."""
    return not item.is_sent_once, item.is_later, item.due is None, item.due or item.at


def after_delivery(status: NotifierStatus, message: Message, requests: Iterable[Item], now: datetime) -> NotifierStatus:
    """The status after a message was delivered, or after a daily message had nothing to say."""
    open_ = {item.id for item in requests}
    reported = {name for item in message.covered if item.id in open_ for name in (item.id, reminder_id(item, now))}
    delivered = {item.id for item in message.covered}
    # Requests that still hold come last, because the oldest entries are forgotten.
    before = sorted((e for e in status.asked if _item_of(e) not in delivered), key=lambda each: _item_of(each) in open_)
    return status.with_fields(
        asked=tuple([*before, *sorted(reported)][-MOST_ASKED:]),
        last_message=now if message.covered else status.last_message,
        last_digest=now if message.daily else status.last_digest,
        failure=None,
    )


def _item_of(reported_id: str) -> str:
    """The item that an entry of ``status.asked`` is about."""
    return reported_id.partition("!")[0]


def after_failure(status: NotifierStatus, message: str, retry_after: timedelta | None, now: datetime) -> NotifierStatus:
    """The status after a failed attempt."""
    return status.with_fields(failure=next_failure(status.failure, message, retry_after, now))


def next_failure(
    before: DeliveryFailure | None, message: str, retry_after: timedelta | None, now: datetime
) -> DeliveryFailure:
    """With one more attempt: the pause doubles up to an hour, or is what the receiver asked for."""
    attempts = (before.attempts if before else 0) + 1
    pause = min(_FIRST_RETRY * 2 ** min(attempts - 1, 16), _LAST_RETRY)
    if retry_after is not None:
        pause = min(max(pause, retry_after), _LAST_RETRY)
    return DeliveryFailure(
        since=before.since if before else now, attempts=attempts, retry_at=now + pause, message=message[:512]
    )


def is_stale(spec: NotifierSpec, item: Item, now: datetime) -> bool:
    """Whether news is too old to be reported. A daily message also covers the day before."""
    return now - item.at > (_KEPT * 2 if spec.digest else _KEPT)
