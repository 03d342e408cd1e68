"""Sends the notifications that are due, in a loop of its own, so that promotions never wait for a receiver.

There are two kinds of items. "News" is what happened, and is read from the audit trail. "Requests" are the decisions
that people have to make, and are read from the objects. A Notifier's status says how far both were reported, so a
restart loses nothing, and repeats one message at most. A queue in the status would need a write for each event, and
could grow without limit.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from email.message import EmailMessage
from functools import partial
from typing import Final

import structlog

from lockflight.api import reasons
from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec, record_name
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.notifier import DeferredMail, News, Notifier, NotifierStatus, ReadUpTo
from lockflight.api.promotion import Promotion
from lockflight.memory.places import Places
from lockflight.policy.approvals.separation_of_duties import is_among
from lockflight.policy.audit.events import Event, ListEntry
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.changes.unauthorized import repeats_alert
from lockflight.policy.notifications.addresses import Address, MailOAuth
from lockflight.policy.notifications.deferred import (
    after_mail,
    deferred_mails,
    due_mail,
    is_temporary,
    repetition,
    with_deferred,
)
from lockflight.policy.notifications.message import Item, Message, with_thread
from lockflight.policy.notifications.news import HOLDING, news_item, with_held_releases
from lockflight.policy.notifications.outbox import (
    MOST_REQUESTS,
    after_delivery,
    after_failure,
    is_stale,
    may_send,
    next_failure,
    next_message,
    origin_of_next,
)
from lockflight.policy.notifications.payloads import Post
from lockflight.policy.notifications.readers import EVERYTHING, ReceiverRights
from lockflight.policy.notifications.requests import REVIEW_REQUESTED, environments_of, ticket_link
from lockflight.ports.audit import ChainStore, Span
from lockflight.ports.errors import BusyError, PartlyDeliveredError, PortError, RecipientsRefusedError
from lockflight.ports.operator import Notify, Severity
from lockflight.workflow.notifications import requests
from lockflight.workflow.notifications.channel import ChannelError, deliver
from lockflight.workflow.notifications.readers import Readers
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.status import write_status

log = structlog.get_logger()

INTERVAL: Final = timedelta(seconds=10)
_AT_ONCE: Final = 8
"""How many requests to receivers may be under way. Stacks take turns."""
_PATIENCE: Final = timedelta(seconds=15)
"""How long a round waits for receivers. The others get their next messages while a slow one goes on."""
_MAX_READ: Final = 500
"""How many audit records are read per notifier and round."""
_MAX_KEPT: Final = 5000
_SAVED_AFTER: Final = 200
"""The position is saved after that many records, even if none of them was news."""


@dataclass(slots=True)
class Unreported:
    """News for one notifier, and how far the audit trail was read for it."""

    items: list[Item]
    read_up_to: dict[str, int]


@dataclass(frozen=True, slots=True)
class _Outcome:
    """What became of an attempt to send a message."""

    problem: str = ""
    """Why the message reached nobody; empty if it was sent."""
    pause: timedelta | None = None
    refused: Mapping[str, int] = field(default_factory=dict)
    """The mail server's reply code for each recipient that it has not accepted."""
    thread: str | None = None


@dataclass(frozen=True, slots=True)
class _InTurns:
    """Implements the Notify port for one stack. Each request waits for a slot."""

    notify: Notify
    slots: Places
    stack: str

    async def post(self, url: str, address: Address, post: Post) -> bytes:
        async with self.slots.taken(self.stack):
            return await self.notify.post(url, address, post)

    async def mail(
        self,
        address: Address,
        mail: EmailMessage,
        username: str,
        password: str | MailOAuth,
        recipients: Sequence[str] = (),
    ) -> None:
        async with self.slots.taken(self.stack):
            await self.notify.mail(address, mail, username, password, recipients)


@dataclass(slots=True)
class Delivery:
    """Sends notifications, in rounds."""

    deps: Deps
    trail: ChainStore
    _states: dict[str, NotifierStatus] = field(default_factory=dict)
    """By UID: what was sent, also if that could not be saved yet."""
    _first_seen: dict[str, datetime] = field(default_factory=dict)
    """By item: since when a request is known."""
    _items: OrderedDict[tuple[str, int], Item | None] = field(default_factory=OrderedDict)
    """The news of each audit record, by stack and number. It is cached because several notifiers read it."""
    _serving: dict[str, asyncio.Task[None]] = field(default_factory=dict)
    """By UID of the notifier: the task that is sending, perhaps since an earlier round."""
    _readers: Readers = field(init=False)
    _reading: Places = field(default_factory=lambda: Places(_AT_ONCE - 1))
    _slots: Places = field(default_factory=lambda: Places(_AT_ONCE - 1))

    def __post_init__(self) -> None:
        self._readers = Readers(self.deps)

    async def round(self) -> None:
        """Send what is due. Receivers do not wait for one another. Raises PortError."""
        notifiers = tuple(self.deps.store.list(Notifier))
        self._states = {n.metadata.uid: self._states.get(n.metadata.uid, n.status) for n in notifiers}
        self._readers.keep_only(self._states)
        if not notifiers:
            self.deps.metrics.gauges("notification_lag_seconds", ())
            return
        spans = await self.trail.spans()
        requested = await self._requested(notifiers)
        for notifier in notifiers:
            uid = notifier.metadata.uid
            if uid not in self._serving:
                task = self._serving[uid] = asyncio.create_task(self._serve(notifier, requested, spans))
                task.add_done_callback(partial(self._served, uid))
        await asyncio.wait(tuple(self._serving.values()), timeout=_PATIENCE.total_seconds())
        self.deps.metrics.gauges("notification_lag_seconds", self._lags(notifiers))

    def _served(self, uid: str, _: object) -> None:
        del self._serving[uid]

    async def _requested(self, notifiers: Iterable[Notifier]) -> Mapping[str, list[Item]]:
        """By stack: the decisions that are needed, and what begins soon. Pauses between stacks."""
        root, namespaces = self.deps.options.root_namespace, {n.metadata.namespace for n in notifiers}
        by_stack = {}
        for stack in requests.stacks(self.deps) if root in namespaces else namespaces | {root}:
            await asyncio.sleep(0)
            try:
                decisions = list(requests.decisions(self.deps, stack))
                announcements = requests.beginning(self.deps, stack, decisions)
                notices = (*requests.notices(self.deps, stack), *requests.alarms(self.deps, stack))
                by_stack[stack] = [*decisions, *notices, *announcements, *requests.reviews(self.deps, stack)]
            except Exception as error:
                log.error("unexpected error while collecting requests", stack=stack, exc_info=error)
                self.deps.metrics.count("reconcile_errors_total", kind=Notifier.__name__)
        now = self.deps.clock.now()
        ids = {item.id for items in by_stack.values() for item in items}
        self._first_seen = {each: self._first_seen.get(each, now) for each in ids}
        return by_stack

    async def _serve(self, notifier: Notifier, requested: Mapping[str, list[Item]], spans: Mapping[str, Span]) -> None:
        meta = notifier.metadata
        try:
            await self._report(notifier, requested, spans)
        except InvalidTime:
            # Its condition Ready says so.
            return
        except PortError as error:
            log.warning("could not read or save what was reported", notifier=meta.name, stack=meta.namespace,
                        problem=str(error))  # fmt: skip
        except Exception as error:
            log.error("unexpected error in a notifier", notifier=meta.name, stack=meta.namespace, exc_info=error)
            self.deps.metrics.count("reconcile_errors_total", kind=notifier.kind)

    async def _report(self, notifier: Notifier, requested: Mapping[str, list[Item]], spans: Mapping[str, Span]) -> None:
        """Send the next message of a notifier, if one is due. Raises PortError, InvalidTime."""
        spec, now, state = notifier.spec, self.deps.clock.now(), self._states[notifier.metadata.uid]
        if state.started_at is None:
            # It reports what happens from now on.
            heads = {stack: span.head.sequence for stack, span in spans.items() if self._follows(notifier, stack)}
            started_state = state.with_fields(started_at=now, last_digest=now if spec.digest else None)
            _, started_state = await self._readers.expect(notifier, started_state, spans)
            await self._save(notifier, _read(started_state, heads))
            return
        reach, state = await self._readers.expect(notifier, state, spans)
        state = await self._catch_up(notifier, requested, spans, reach, state)
        if reach.is_empty or not may_send(spec, state, now):
            await self._save(notifier, state)
            return
        async with self._reading.taken(notifier.metadata.namespace):
            unreported = await self._unreported(notifier, state, spans)
        fresh, state = self._without_stale(notifier, unreported, state, now)
        items = self._wanted(notifier, requested, reach)
        fresh = [item for item in fresh if reach.covers(item, self.deps.options.root_namespace)]
        message = next_message(spec, state, items, fresh, self._first_seen, now)
        if message is not None:
            try:
                is_allowed, state = await self._readers.confirm(notifier, state, spans, reach)
            except PortError as error:
                text = f"the rights of {spec.person} could not be checked: {error}"
                is_allowed, state = False, after_failure(state, text, None, now)
            if is_allowed:
                state = await self._send(notifier, self._completed(notifier, message, reach), items, state)
            if not is_allowed or state.failure is not None:
                await self._save(notifier, state)
                return
        elif spec.digest is not None:
            state = after_delivery(state, Message((), (), daily=True), items, now)
        unread_records = sum(unreported.read_up_to.values()) - sum(row.sequence for row in state.read_up_to)
        if message is not None or spec.digest is not None or unread_records >= _SAVED_AFTER:
            state = _read(state, unreported.read_up_to)
        await self._save(notifier, state)

    async def _send(
        self, notifier: Notifier, message: Message, items: list[Item], state: NotifierStatus
    ) -> NotifierStatus:
        """The status after an attempt to send a message."""
        message = replace(message, origin=origin_of_next(notifier.metadata.uid, state))
        outcome, now = await self._attempt(notifier, message, state), self.deps.clock.now()
        if outcome.problem:
            return after_failure(state, outcome.problem, outcome.pause, now)
        email = notifier.spec.to.email
        state = after_mail(state, message, email.to if email else (), outcome.refused, now)
        return with_thread(after_delivery(state, message, items, now), message, outcome.thread)

    async def _catch_up(
        self,
        notifier: Notifier,
        requested: Mapping[str, list[Item]],
        spans: Mapping[str, Span],
        reach: ReceiverRights,
        state: NotifierStatus,
    ) -> NotifierStatus:
        """The status after sending one deferred mail, if one is due. Raises PortError."""
        state = state.with_fields(deferred=deferred_mails(notifier.spec, state) or None)
        mail = due_mail(state, self.deps.clock.now())
        if mail is None or reach.is_empty:
            return state
        is_allowed, state = await self._readers.confirm(notifier, state, spans, reach)
        if is_allowed:
            state = await self._send_deferred(notifier, mail, self._wanted(notifier, requested, reach), reach, state)
        await self._save(notifier, state)
        return state

    async def _send_deferred(
        self, notifier: Notifier, mail: DeferredMail, items: list[Item], reach: ReceiverRights, state: NotifierStatus
    ) -> NotifierStatus:
        """The status after another attempt for a recipient whom the mail server has deferred. Raises PortError."""
        now, root = self.deps.clock.now(), self.deps.options.root_namespace
        news = [item for name in mail.records if (item := await self._item(*_position(name))) is not None]
        fresh = [item for item in news if not is_stale(notifier.spec, item, now)]
        self._count_dropped(notifier, len(news) - len(fresh))
        fresh = [item for item in fresh if reach.covers(item, root)]
        mail = mail.with_fields(records=tuple(item.record for item in fresh))
        message = repetition(mail, items, fresh)
        if message is None:
            return with_deferred(state, mail.address, None)
        outcome = await self._attempt(notifier, self._completed(notifier, message, reach), state)
        if outcome.problem and not outcome.refused:
            failure = next_failure(mail.failure, outcome.problem, outcome.pause, now)
            return with_deferred(state, mail.address, mail.with_fields(failure=failure))
        return after_mail(with_deferred(state, mail.address, mail), message, (mail.address,), outcome.refused, now)

    async def _attempt(self, notifier: Notifier, message: Message, state: NotifierStatus) -> _Outcome:
        meta, channel = notifier.metadata, notifier.spec.to.channel
        try:
            notify = _InTurns(self.deps.notify, self._slots, notifier.metadata.namespace)
            outcome = _Outcome(thread=await deliver(self.deps, notifier.with_fields(status=state), message, notify))
        except PartlyDeliveredError as error:
            outcome = _Outcome(refused=error.refused)
            if final := [address for address, code in error.refused.items() if not is_temporary(code)]:
                text = f"{error}: {', '.join(final)}"
                self.deps.events.emit(notifier, Severity.WARNING, reasons.RECIPIENTS_REFUSED, text)
        except (ChannelError, PortError) as error:
            log.warning("a notification was not delivered", notifier=meta.name, stack=meta.namespace,
                        problem=str(error))  # fmt: skip
            self.deps.metrics.count("notifications_total", channel=channel, result="failed")
            pause = error.retry_after if isinstance(error, BusyError) else None
            return _Outcome(str(error), pause, error.refused if isinstance(error, RecipientsRefusedError) else {})
        except Exception as error:
            # The message may have been delivered: without a pause, it would be repeated in every round.
            log.error("unexpected error while sending", notifier=meta.name, stack=meta.namespace, exc_info=error)
            self.deps.metrics.count("reconcile_errors_total", kind=notifier.kind)
            return _Outcome(f"unexpected error ({type(error).__name__}): see the operator's log")
        self.deps.metrics.count("notifications_total", channel=channel, result="delivered")
        return outcome

    def _completed(self, notifier: Notifier, message: Message, reach: ReceiverRights) -> Message:
        """Return the message with the releases that freezes hold back now and, for mails, calendar entries.

        ``reach`` has the stacks that the receiver may read. The message says nothing about others.
        """
        own, root = notifier.metadata.namespace, self.deps.options.root_namespace

        def completed(item: Item) -> Item:
            item = item if own == root else item.seen_from(own)
            freeze = self.deps.store.get(FreezeWindow, item.stack, item.name) if item.type in HOLDING else None
            if freeze is None or (reach != EVERYTHING and item.stack == root):
                return item
            try:
                return with_held_releases(item, requests.held_back(self.deps, freeze, notifier.metadata.namespace))
            except InvalidTime:
                return item

        entries = requests.appointments(self.deps, message.items) if notifier.spec.to.email else ()
        return replace(message, items=tuple(map(completed, message.items)), appointments=entries)

    def _follows(self, notifier: Notifier, stack: str) -> bool:
        """Whether the notifier reports this stack's records: its own, the operator's, or all if it is global."""
        root, own = self.deps.options.root_namespace, notifier.metadata.namespace
        return own == root or stack in (own, root)

    async def _unreported(self, notifier: Notifier, state: NotifierStatus, spans: Mapping[str, Span]) -> Unreported:
        """The news since the last message. Raises PortError."""
        read = {row.stack: row.sequence for row in state.read_up_to}
        unreported, limit = Unreported([], {}), _MAX_READ
        for stack, span in spans.items():
            if not self._follows(notifier, stack):
                continue
            position = max(read.get(stack, 0), span.first - 1)
            last_sequence = min(span.head.sequence, position + limit)
            for sequence in range(position + 1, last_sequence + 1):
                item = await self._item(stack, sequence)
                if item is not None and self._concerns(notifier, item):
                    unreported.items.append(item)
            limit -= last_sequence - position
            unreported.read_up_to[stack] = last_sequence
        unreported.items.sort(key=lambda item: item.at)
        return unreported

    async def _item(self, stack: str, sequence: int) -> Item | None:
        key = (stack, sequence)
        if key not in self._items:
            record = await self.deps.hub.get(
                AuditRecord.__name__, self.deps.options.root_namespace, record_name(stack, sequence)
            )
            self._items[key] = await self._news(record.spec) if isinstance(record, AuditRecord) else None
            while len(self._items) > _MAX_KEPT:
                self._items.popitem(last=False)
        return self._items[key]

    async def _news(self, record: AuditRecordSpec) -> Item | None:
        """The news in a record. Each changed field of an object has a record, but only the first is news."""
        subject, index = record.subject, ListEntry.of(record).if_readable("index")
        if record.action is AuditAction.UNAUTHORIZED and index is not None:
            changes = tuple(self.deps.store.list(ChangeRequest, subject.namespace))
            if any(c.metadata.uid == subject.uid and repeats_alert(c, index, changes) for c in changes):
                return None
        if subject.kind == "ChangeRequest":
            return news_item(record, change=self.deps.store.get(ChangeRequest, subject.namespace, subject.name))
        item = news_item(record)
        if item is None or item.news not in (News.DEPLOYED, News.FAILED):
            return item
        if item.news is News.FAILED:
            # The store has no test results of finished promotions.
            promotion = await self.deps.hub.get(Promotion.__name__, subject.namespace, subject.name)
            if isinstance(promotion, Promotion) and promotion.metadata.uid == subject.uid:
                item = news_item(record, promotion) or item
        change = self.deps.store.get(ChangeRequest, *Event.of(record).change_key)
        if change is None or all(use.promotion_uid != subject.uid for use in change.status.used_by):
            return item
        return replace(item, details=(*item.details, *ticket_link(change)))

    def _without_stale(
        self, notifier: Notifier, unreported: Unreported, state: NotifierStatus, now: datetime
    ) -> tuple[list[Item], NotifierStatus]:
        """The news that is still worth reporting. Older news is dropped, which is reported as an event."""
        fresh = [item for item in unreported.items if not is_stale(notifier.spec, item, now)]
        dropped = len(unreported.items) - len(fresh)
        if not dropped:
            return fresh, state
        self._count_dropped(notifier, dropped)
        # Records are in the order of time, so everything before the first fresh one was reported or dropped.
        first: dict[str, int] = {}
        for item in fresh:
            first.setdefault(item.stack, _position(item.record)[1])
        passed = {stack: min(last, first.get(stack, last + 1) - 1) for stack, last in unreported.read_up_to.items()}
        return fresh, _read(state, passed)

    def _count_dropped(self, notifier: Notifier, dropped: int) -> None:
        if dropped:
            text = f"{dropped} events could not be reported within a day: see lockflight audit overview"
            self.deps.events.emit(notifier, Severity.WARNING, reasons.NEWS_DROPPED, text)
        for _ in range(dropped):
            self.deps.metrics.count(
                "news_dropped_total", stack=notifier.metadata.namespace, notifier=notifier.metadata.name
            )

    def _wanted(self, notifier: Notifier, requested: Mapping[str, list[Item]], reach: ReceiverRights) -> list[Item]:
        """The requests and announcements for a notifier that its receiver may read, the oldest first."""
        person, persons = notifier.spec.person, self.deps.options.persons
        items = [
            item
            for stack, stack_items in requested.items()
            if self._follows(notifier, stack)
            for item in stack_items
            if (item.role in notifier.spec.asks if item.role else True)
            and not (person and is_among(person, item.not_for, persons))
            and self._is_addressee(notifier, item)
            and self._concerns(notifier, item)
            and reach.covers(item, self.deps.options.root_namespace)
        ]
        # Reviews may pile up, but must not displace decisions.
        order = sorted(items, key=lambda i: (i.type == REVIEW_REQUESTED, i.at, i.stack, i.name, i.role))
        return order[:MOST_REQUESTS]

    def _is_addressee(self, notifier: Notifier, item: Item) -> bool:
        if not item.only_for:
            return True
        person = notifier.spec.person
        return is_among(person, item.only_for, self.deps.options.persons) if person else bool(item.role)

    def _concerns(self, notifier: Notifier, item: Item) -> bool:
        """Whether a notifier reports this: by type of news, stack, and tier."""
        spec, own = notifier.spec, notifier.metadata.namespace
        if item.news is not None and item.news not in spec.news:
            return False
        environments = item.environments or self._places(item)
        elsewhere = own not in (item.stack, self.deps.options.root_namespace)
        if (
            elsewhere
            and item.news not in (News.FREEZE, News.MEETING)
            and own not in {stack for stack, _ in environments}
        ):
            return False
        if not spec.tiers or not environments:
            return True
        tiers = set(self._tiers(environments))
        return not tiers or bool(tiers & set(spec.tiers))

    def _places(self, item: Item) -> tuple[tuple[str, str], ...]:
        """The environments of the change or promotion that was decided on."""
        store, stack = self.deps.store, item.stack
        if item.kind == ChangeRequest.__name__:
            change = store.get(ChangeRequest, stack, item.name)
            return environments_of(change) if change is not None else ()
        if item.kind == Promotion.__name__:
            promotion = store.get(Promotion, stack, item.name)
            return ((stack, promotion.spec.environment_ref.name),) if promotion is not None else ()
        return ()

    def _tiers(self, environments: Iterable[tuple[str, str]]) -> Iterator[object]:
        for stack, name in environments:
            environment = self.deps.store.get(Environment, stack, name)
            if environment is not None:
                yield environment.spec.tier

    async def _save(self, notifier: Notifier, state: NotifierStatus) -> None:
        """Save what was sent, in memory and then in the cluster. Raises PortError."""
        self._states[notifier.metadata.uid] = state
        current = self.deps.store.get(Notifier, notifier.metadata.namespace, notifier.metadata.name)
        if current is not None and current.metadata.uid == notifier.metadata.uid:
            # Its conditions are written when it is reconciled.
            kept_fields = {name: getattr(current.status, name) for name in ("observed_generation", "conditions")}
            await write_status(self.deps, current, state.with_fields(**kept_fields))

    def _lags(self, notifiers: Iterable[Notifier]) -> Iterator[tuple[float, Mapping[str, str]]]:
        now = self.deps.clock.now()
        for notifier in notifiers:
            state = self._states[notifier.metadata.uid]
            deferred = () if state.withheld_since else state.deferred or ()
            failures = filter(None, (state.failure, *(each.failure for each in deferred)))
            labels = {"stack": notifier.metadata.namespace, "notifier": notifier.metadata.name}
            yield max(((now - each.since).total_seconds() for each in failures), default=0.0), labels


def _position(record: str) -> tuple[str, int]:
    """The stack and number of the audit record with this name."""
    stack, _, sequence = record.rpartition("-")
    return stack, int(sequence)


def _read(state: NotifierStatus, read_up_to: Mapping[str, int]) -> NotifierStatus:
    rows = {row.stack: row.sequence for row in state.read_up_to} | dict(read_up_to)
    return state.with_fields(read_up_to=tuple(ReadUpTo(stack=s, sequence=n) for s, n in sorted(rows.items())))


async def keep_delivering(delivery: Delivery) -> None:
    while True:
        try:
            await delivery.round()
        except PortError as error:
            log.warning("could not read the audit trail; trying again", problem=str(error))
        except Exception as error:
            log.error("unexpected error while sending notifications", exc_info=error)
        await delivery.deps.clock.sleep(INTERVAL)
