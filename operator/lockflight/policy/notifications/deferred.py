"""Keeps track of mails that the mail server accepted for some recipients and deferred for others, to send them again.

A Notifier's status has one entry for each such recipient, with references instead of text. So it stays small however
long a mailbox is full, the others go on getting their mails, and nobody is asked for a decision that has been made
meanwhile.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from typing import Final

from lockflight.api.notifier import MAX_DEFERRED_ITEMS, DeferredMail, NotifierSpec, NotifierStatus, RefusedRecipient
from lockflight.policy.notifications.message import Item, Message
from lockflight.policy.notifications.outbox import MOST_ITEMS, next_failure

_PERMANENT: Final = 500
"""Lower reply codes mean "try again later" (RFC 5321, 4.2.1)."""


def is_temporary(code: int) -> bool:
    """Whether a mail server that has refused with this reply code may accept the same later."""
    return code < _PERMANENT


def deferred_mails(spec: NotifierSpec, status: NotifierStatus) -> tuple[DeferredMail, ...]:
    """Return the deferred mails for the addresses that are still recipients."""
    recipients = spec.to.email.to if spec.to.email else ()
    return tuple(each for each in status.deferred or () if each.address in recipients)


def due_mail(status: NotifierStatus, now: datetime) -> DeferredMail | None:
    """Return the deferred mail to try now. All wait for the next attempt while the whole channel fails."""
    if status.failure is not None and now < status.failure.retry_at:
        return None
    due = (each for each in status.deferred or () if each.failure.retry_at <= now)
    return min(due, key=lambda each: each.failure.retry_at, default=None)


def with_deferred(status: NotifierStatus, address: str, mail: DeferredMail | None) -> NotifierStatus:
    """The status with this entry for the address, or with none."""
    others = tuple(each for each in status.deferred or () if each.address != address)
    return status.with_fields(deferred=(*others, mail) if mail else others or None)


def repetition(mail: DeferredMail, requests: Iterable[Item], news: Iterable[Item]) -> Message | None:
    """Return the deferred mail to send again, with the ``requests`` that still hold and the ``news``; None if empty."""
    by_id = {item.id: item for item in requests}
    items = (*(by_id[each] for each in mail.requests if each in by_id), *news)
    return Message(items[:MOST_ITEMS], items, origin=mail.origin, only_to=mail.address) if items else None


def after_mail(
    status: NotifierStatus, message: Message, recipients: Sequence[str], refused: Mapping[str, int], now: datetime
) -> NotifierStatus:
    """The status after the mail server has answered for each recipient. ``refused`` has its reply codes."""
    owed = {each.address: each for each in status.deferred or ()}
    for address in recipients:
        before, code = owed.get(address), refused.get(address)
        after: DeferredMail | None
        if code is not None and is_temporary(code):
            after = _deferred(before, address, message, code, now)
        elif code is None and before is not None and not message.only_to:
            after = _without(before, message)
        else:
            after = None
        status = with_deferred(status, address, after)
    earlier = (each for each in status.refused_recipients if message.only_to and each.address != message.only_to)
    final = (RefusedRecipient(address=each, code=code) for each, code in refused.items() if not is_temporary(code))
    return status.with_fields(refused_recipients=(*earlier, *final))


def _deferred(before: DeferredMail | None, address: str, message: Message, code: int, now: datetime) -> DeferredMail:
    """Return the recipient's entry with this message added. A further mail does not put off the next attempt."""
    failure = next_failure(before.failure if before else None, f"the mail server returned {code}", None, now)
    return DeferredMail(
        address=address,
        origin=before.origin if before else message.origin,
        requests=_latest(before.requests if before else (), _requests(message)),
        records=_latest(before.records if before else (), _records(message)),
        failure=before.failure if before and not message.only_to else failure,
    )


def _without(mail: DeferredMail, message: Message) -> DeferredMail | None:
    """Remove the requests that this message has brought after all, as a reminder or a daily mail may."""
    arrived = set(_requests(message))
    requests = tuple(each for each in mail.requests if each not in arrived)
    return mail.with_fields(requests=requests) if requests or mail.records else None


def _latest(earlier: Iterable[str], later: Iterable[str]) -> tuple[str, ...]:
    return tuple(dict.fromkeys((*earlier, *later)))[-MAX_DEFERRED_ITEMS:]


def _requests(message: Message) -> Iterator[str]:
    return (item.id for item in message.covered if not item.record)


def _records(message: Message) -> Iterator[str]:
    return (item.record for item in message.covered if item.record)
