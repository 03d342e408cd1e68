"""Reads tickets in batches, and writes their state (a "reading") and their decisions into the changes.

Tickets are read by their IDs. Asking only for what has changed would show neither a deleted ticket nor an approval that
leaves the ticket's own time unchanged.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Final

import structlog

from lockflight.api import reasons
from lockflight.api.changerequest import Approval, ChangeRequest
from lockflight.api.changesystem import ChangeSystem
from lockflight.api.in_force import generation_in_force
from lockflight.api.tickets import ConnectorProblem, TicketApproval, TicketRecord
from lockflight.connector import content, readings
from lockflight.connector.cluster import Cluster
from lockflight.connector.problems import problem, problem_of
from lockflight.connector.roster import MembersError, Roster
from lockflight.connector.tasks import polled_ticket
from lockflight.connector.writer import ticket_of
from lockflight.policy.changes.tickets import current_ticket
from lockflight.ports.errors import NotLeaderError, PortError, RefusedError
from lockflight.ports.operator import Clock
from lockflight.ports.tickets import MovedError, Reading, TicketSystem

log = structlog.get_logger()

REFUSAL_FOR: Final = timedelta(minutes=2)
"""How long a decision that the API server has refused is not sent again."""
_ANOTHER_TICKET: Final = ": have it restored, or edit the change to get another ticket"


@dataclass(frozen=True, slots=True)
class Polled:
    """A ticket that has to be read now and then."""

    change: ChangeRequest
    record: TicketRecord
    read_at: datetime | None
    is_requested: bool
    """Whether the operator waits for a reading."""


class Reader:
    """Reads tickets. Its caches only save requests, and can be lost at any time."""

    def __init__(self, cluster: Cluster, clock: Clock) -> None:
        self._cluster = cluster
        self._clock = clock
        self._last: dict[str, tuple[datetime, datetime | None]] = {}
        """By key: when the ticket was read, and for which request of the operator."""
        self._refusals: dict[tuple[object, ...], tuple[datetime, str]] = {}
        self._roster = Roster()
        self._since: dict[str, tuple[datetime | None, int]] = {}
        """By key: the operator's request, and the oldest round of group look-ups that the next reading may use.

        So a group is read once for all tickets that wait, and no reading rests on members from before it was due.
        """

    @property
    def has_read_members(self) -> bool:
        """Whether the last batch has needed a group."""
        return self._roster.has_looked_up

    def forget(self) -> None:
        """Read all tickets again."""
        self._last.clear()
        self._since.clear()
        self._roster = Roster()

    def queue(self, system: str) -> list[Polled]:
        """All tickets: first those that the operator waits for, then those that were read the longest ago."""
        queue = []
        for change in self._cluster.changes.values():
            if record := polled_ticket(change, system):
                stored = record.reading.answers if record.reading else None
                read_at, answered = self._last.get(record.key, (None, stored))
                queue.append(Polled(change, record, read_at, _request(change) not in (None, answered)))
        self._last = {each.record.key: self._last[each.record.key] for each in queue if each.read_at}
        self._since = {each.record.key: self._due_since(each) for each in queue}
        return sorted(queue, key=lambda each: (not each.is_requested, each.read_at.timestamp() if each.read_at else 0))

    def _due_since(self, polled: Polled) -> tuple[datetime | None, int]:
        known, request = self._since.get(polled.record.key), _request(polled.change)
        return known if known is not None and known[0] == request else (request, self._roster.round + 1)

    async def read(
        self, system: ChangeSystem, tickets: TicketSystem, batch: Sequence[Polled], gap: ConnectorProblem | None = None
    ) -> None:
        """Read the tickets of ``batch``, and write the results. Raises PortError if no ticket can be read.

        ``gap`` is a problem to put into every ticket's record, such as a blackout whose freeze is missing.
        """
        since = {each.record.key: self._due_since(each)[1] for each in batch}
        self._roster.round += 1
        results: dict[str, Reading | PortError] = {}
        ids: dict[str, str] = {}
        for each in batch:
            try:
                ids[each.record.key] = ticket_of(each.record, system).id
            except MovedError as error:
                results[each.record.key] = error
        if ids:
            found = await tickets.read(list(dict.fromkeys(ids.values())))
            results |= {key: found[ticket_id] for key, ticket_id in ids.items()}
        else:
            await tickets.ping()
        now = self._clock.now()
        self._refusals = {key: refusal for key, refusal in self._refusals.items() if refusal[0] > now}
        for each in batch:
            key, meta = each.record.key, each.change.metadata
            self._last[key] = now, _request(each.change)
            self._since[key] = _request(each.change), self._roster.round + 1
            try:
                await self._write(system, tickets, each, results[key], since[key], gap)
            except NotLeaderError:
                raise
            except Exception as error:  # noqa: BLE001 - one change must not keep the others from being read
                log.warning("the reading was not written", stack=meta.namespace, change=meta.name, problem=repr(error))
                self._last[key] = now, None

    async def _write(
        self,
        system: ChangeSystem,
        tickets: TicketSystem,
        polled: Polled,
        reading: Reading | PortError,
        since: int,
        gap: ConnectorProblem | None,
    ) -> None:
        meta, record, cluster = polled.change.metadata, polled.record, self._cluster
        change = cluster.changes.get((meta.namespace, meta.name), polled.change)
        if isinstance(reading, PortError):
            lost = not isinstance(reading, RefusedError)
            await cluster.set_fields(change, record.key, problem=problem_of(reading, _ANOTHER_TICKET if lost else ""))
            return
        relay = await self._compare(system, tickets, replace(polled, change=change), reading, since)
        change, refusals = await self._relay(change, relay.objections)
        # An approval that cannot be withdrawn must not count. A rejection is in the reading anyway.
        stuck = [text for entry, text in refusals if entry.decision == "Withdrawn"]
        trouble = relay.problem or (problem(reasons.DECISION_NOT_RELAYED, "; ".join(stuck)) if stuck else None)
        if trouble is None and reading.hold_unreadable:
            trouble = problem(reasons.FIELDS_MISSING, reading.hold_unreadable)
        new = readings.ticket_reading(change, record, reading, system, self._clock.now())
        new = readings.with_approvers(new, record.reading, relay)
        asked, approvals = _request(polled.change), relay.approvals
        is_approved = new.approval is TicketApproval.APPROVED
        was_approved = record.reading is not None and record.reading.approval is TicketApproval.APPROVED
        is_news = (is_approved and not was_approved) or any(_identity(e) not in self._refusals for e in approvals)
        if is_news and (doubt := await _doubt_about_plan(tickets, record, reading)):
            trouble, approvals = doubt, ()
            new = new.with_fields(approval=TicketApproval.PENDING) if is_approved else new

        def with_reading(change: ChangeRequest, record: TicketRecord) -> TicketRecord:
            old = record.reading
            answers = asked if asked is not None and asked == _request(change) else old and old.answers
            answer = new.with_fields(answers=answers)
            return record.with_fields(
                reading=old if old is not None and old == answer.with_fields(at=old.at) else answer,
                earlier_decisions=readings.earlier_decisions(record, reading),
                problem=trouble or gap,
            )

        def with_warning(change: ChangeRequest, record: TicketRecord) -> TicketRecord:
            if record.warning is not None and record.warning.reason != reasons.DECISION_NOT_RELAYED:
                return record
            causes = [*(text for _, text in refusals), *relay.not_relayed]
            return record.with_fields(warning=readings.relay_warning(change, causes))

        change = await cluster.update_record(change, record.key, with_reading)
        change, more = await self._relay(change, approvals)
        refusals += more
        await cluster.update_record(change, record.key, with_warning)

    async def _compare(
        self, system: ChangeSystem, tickets: TicketSystem, polled: Polled, reading: Reading, since: int
    ) -> readings.Relay:
        """Return the decisions to copy into the change. If groups cannot be read, only objections get through."""
        change, record, spec, old = polled.change, polled.record, system.spec, polled.record.reading
        is_same_spec = old is not None and old.system_generation == generation_in_force(system)
        try:
            since = self._roster.round if readings.has_new_votes(change, record, reading, spec) else since
            reading = await self._roster.checked(spec, tickets, reading, since, readings.needed_roles(change))
        except MembersError as error:
            unknown = replace(reading, votes=tuple(replace(vote, member_of=()) for vote in reading.votes))
            objections = readings.relay(change, record, unknown, spec).objections
            relay = readings.Relay(objections, problem=problem(reasons.MEMBERS_UNREADABLE, str(error)))
        else:
            relay = readings.relay(change, record, reading, spec, is_same_spec=is_same_spec)
        current = current_ticket(change)
        is_current = current is not None and current.key == record.key
        return relay if is_current else readings.Relay(approvers=relay.approvers)

    async def _relay(
        self, change: ChangeRequest, entries: Sequence[Approval]
    ) -> tuple[ChangeRequest, list[tuple[Approval, str]]]:
        """Append the decisions. Returns the change, and those that the API server refuses, such as the author's."""
        refusals = []
        for entry in entries:
            key = _identity(entry)
            if key not in self._refusals:
                try:
                    change = await self._cluster.relay(change, entry)
                    continue
                except RefusedError as error:
                    text = f"the decision of {entry.on_behalf_of} as {entry.role} is refused: "
                    self._refusals[key] = (
                        self._clock.now() + REFUSAL_FOR,
                        text + str(error).rpartition("denied request: ")[2],
                    )
            refusals.append((entry, self._refusals[key][1]))
        return change, refusals


async def _doubt_about_plan(tickets: TicketSystem, record: TicketRecord, reading: Reading) -> ConnectorProblem | None:
    """Why people may have approved something else than the plan that the connector has attached."""
    name = content.plan_name(record.key)
    try:
        times = await tickets.attachment_times(reading.ticket, name)
    except NotLeaderError:
        raise
    except PortError as error:
        return problem_of(error)
    # A status holds whole seconds.
    if record.attached_at and any(abs(time - record.attached_at) < timedelta(seconds=1) for time in times):
        return None
    message = f"the attachment {name} was removed or replaced: edit the change, so that its plan is attached again"
    return problem(reasons.PLAN_NOT_ATTACHED, message)


def _identity(entry: Approval) -> tuple[object, ...]:
    return entry.ticket, entry.on_behalf_of, entry.role, entry.decision


def _request(change: ChangeRequest) -> datetime | None:
    use = change.status.change_system
    return use.reading_requested_at if use else None
