"""Defines a notification, independent of its channel: a ``Message`` is one or more ``Item``s that are sent at once.

An item asks a role for a decision, or reports news. The file also picks a message's thread, and a mail's calendar
entry.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from hashlib import sha256
from typing import Any, Final
from urllib.parse import quote

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import LONG_AGO, shortened
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.models import Living
from lockflight.api.notifier import MAX_THREADS, News, NotifierStatus, Thread
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.policy.calendar.schedule import Entry, EntryKind, build_schedule

_UNWANTED: Final = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028\u2029\u202a-\u202e\u2066-\u2069]+")
"""Control characters, line breaks, and marks that reverse the direction of text."""


@dataclass(frozen=True, slots=True)
class Item:
    """A decision that is requested, or something that happened."""

    id: str
    """The same for every notifier and after a restart, so that receivers can ignore repetitions."""
    type: str
    """Such as ``change.approved``."""
    stack: str
    kind: str
    name: str
    at: datetime
    """When it happened, or since when the decision is due."""
    title: str
    details: tuple[str, ...] = ()
    page: tuple[str, ...] = ()
    """The web page, as the parts of its path."""
    command: str = ""
    """What to run where there are no web pages."""
    role: str = ""
    """The role whose decision is requested; empty for news."""
    due: datetime | None = None
    not_for: frozenset[str] = frozenset()
    """People who may not make the decision or have made it, by ``same_person``."""
    remind_from: datetime | None = None
    """From then on, the request is repeated every week."""
    news: News | None = None
    """What it is news about; None for requests."""
    environments: tuple[tuple[str, str], ...] = ()
    """The environments that it concerns, with their stack; empty: it is not about environments."""
    data: Mapping[str, str] = field(default_factory=dict)
    """Further facts for programs."""
    details_by_stack: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """The details for receivers in one stack only, if the item concerns several."""
    lists: Mapping[str, list[dict[str, Any]]] = field(default_factory=dict)
    """Further facts for programs, as they are in the status of the object."""
    only_for: frozenset[str] = frozenset()
    """If set, the only people whose personal notifiers report the item. Shared notifiers do only if it has a role."""
    meeting: datetime | None = None
    """The meeting of the CAB at which the decision is due."""
    is_later: bool = False
    """Whether other steps come before the decision."""
    patience: timedelta = timedelta()
    """How long the situation has to last before it is worth a message."""
    is_sent_once: bool = False
    """Whether even a daily message reports the item only once, however long the situation lasts."""

    @property
    def record(self) -> str:
        """The name of the audit record that it reports; empty if it is about what holds now."""
        return self.data.get("auditRecord", "")

    def seen_from(self, stack: str) -> Item:
        """The item without what it says about other stacks."""
        return replace(
            self,
            details=self.details_by_stack.get(stack, self.details),
            environments=tuple(each for each in self.environments if each[0] == stack),
        )


@dataclass(frozen=True, slots=True)
class Message:
    """What is sent at once."""

    items: tuple[Item, ...]
    """The items that the message lists."""
    covered: tuple[Item, ...]
    """All its items, including those that are only counted, as in "and 5 more"."""
    daily: bool = False
    appointments: tuple[Entry, ...] = ()
    """A calendar entry in a mail."""
    origin: str = ""
    """Distinguishes the message from one with the same items from another notifier, or from another time."""
    only_to: str = ""
    """The one recipient of a mail that the others have already got."""

    @property
    def id(self) -> str:
        """The same for each attempt, so that receivers can ignore a repetition, and different for all others."""
        return item_id(self.origin, *sorted(item.id for item in self.covered))

    @property
    def more(self) -> int:
        """The number of items that are not listed."""
        return len(self.covered) - len(self.items)


def item_id(*parts: str | None) -> str:
    """A short identifier of a request, which depends on all parts."""
    return sha256("\n".join(part or "" for part in parts).encode()).hexdigest()[:16]


def item_about(subject: Living, item_type: str, title: str, *identity: str | None) -> Item:
    """An item on this object, dated at its creation. Its ID depends on the object's UID and on ``identity``."""
    meta = subject.metadata
    return Item(
        id=item_id(meta.uid, *identity),
        type=item_type,
        stack=meta.namespace,
        kind=subject.kind,
        name=meta.name,
        at=meta.creation_timestamp or LONG_AGO,
        title=title,
    )


def plain(text: str, limit: int = 300) -> str:
    """Text from people or programs on one line, without control characters."""
    line = _UNWANTED.sub(" ", text).strip()
    return shortened(line, limit)


def link(base: str, item: Item) -> str:
    """The address of its web page; empty without web pages."""
    if not base or not item.page:
        return ""
    return "/".join((base.rstrip("/"), *(quote(part, safe="") for part in item.page)))


# In which thread of a channel a message belongs.


def thread_for(status: NotifierStatus, message: Message) -> str | None:
    """The thread about the only object in the message; None if there is none yet, or for several objects."""
    objects = _objects(message.covered)
    return next((row.id for row in status.threads if {row.about} == objects), None)


def with_thread(status: NotifierStatus, message: Message, thread: str | None) -> NotifierStatus:
    """Remember that the message is in this thread, or has begun it. Threads without messages for long are forgotten.

    A message about several objects begins the threads of those that have none.
    """
    objects = _objects(message.items)
    if len(_objects(message.covered)) > 1:
        objects -= {row.about for row in status.threads}
    if not thread or not objects:
        return status
    other_threads = (row for row in status.threads if row.about not in objects)
    return status.with_fields(
        threads=(*other_threads, *(Thread(about=each, id=thread) for each in sorted(objects)))[-MAX_THREADS:]
    )


def _objects(items: Iterable[Item]) -> set[str]:
    return {item_id(item.kind, item.stack, item.name) for item in items}


# Calendar entries for mails.


_AHEAD: Final = timedelta(days=366)
_MEETING_SOON: Final = timedelta(days=2)


def appointment(
    source: ChangeRequest | FreezeWindow | ReleaseCalendar, release: Release | None, now: datetime
) -> Entry | None:
    """The schedule of a change, else the time in which its release train goes to production; the next time of a freeze;
    or the next meeting of the CAB. None if there is none ahead."""
    match source:
        case ChangeRequest():
            found = build_schedule((), (), (source,), now, now + _AHEAD).entries
            if not found and source.spec.schedule is None and not source.status.has_ended:
                return _train(source, release, now)
        case FreezeWindow():
            found = build_schedule((), (source,), (), now, now + _AHEAD).entries
        case ReleaseCalendar():
            entries = build_schedule((source,), (), (), now, now + _MEETING_SOON).entries
            found = tuple(entry for entry in entries if entry.kind is EntryKind.MEETING)
    return found[0] if found else None


def _train(change: ChangeRequest, release: Release | None, now: datetime) -> Entry | None:
    for row in release.status.trains if release else ():
        if row.production_until > now and change.status.train is not None:
            return Entry(
                EntryKind.PRODUCTION,
                f"{row.calendar.replace('/', '.')}.{row.name}.production",
                f"Train {row.name} to production, with {change.metadata.name}: {change.spec.title}",
                row.production,
                row.production_until,
            )
    return None
