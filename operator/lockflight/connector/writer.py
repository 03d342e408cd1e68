"""Creates tickets, comments on them, and moves them, as ``tasks.py`` asks. Each task can be interrupted and repeated.

Neither ServiceNow nor Jira creates a ticket idempotently. So a random key is saved first, and goes into the title.
After a lost answer, the connector looks for it, and creates again only after a definite refusal, or five minutes in
which nothing has appeared. A request that takes effect later than that can still make a second ticket.
"""

import secrets
from contextlib import suppress
from dataclasses import dataclass
from datetime import timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.changesystem import ChangeSystem
from lockflight.api.tickets import TicketRecord, TicketStage
from lockflight.connector import content
from lockflight.connector.cluster import Cluster
from lockflight.connector.problems import problem
from lockflight.connector.tasks import FINISHED, Open, Report, Task, Trace, is_over
from lockflight.ports.errors import BusyError, GoneError, NotSentError, PortError, RefusedError, UnreachableError
from lockflight.ports.operator import Clock
from lockflight.ports.tickets import (
    KEY_PREFIX,
    ClosedError,
    DifferenceDroppedError,
    HasPublicComments,
    LoginError,
    MovedError,
    Step,
    Ticket,
    TicketSystem,
)

UNDER_WAY: Final = timedelta(minutes=5)
"""How long a request whose answer was lost may still take effect: ServiceNow's default limit for a transaction."""
MAX_EARLIER_DECISIONS: Final = 256


class PendingError(UnreachableError):
    """It is not known yet whether a ticket was created."""


def ticket_of(record: TicketRecord, system: ChangeSystem) -> Ticket:
    """The ticket of a record that has one. Raises MovedError: in another instance, its ID is somebody else's."""
    if not (record.url or "").startswith(f"{system.spec.url.rstrip('/')}/"):
        msg = f"{record.number} is not in {system.spec.url}, but at {record.url}"
        raise MovedError(msg)
    return Ticket(record.id or "", record.number or "", record.url or "")


@dataclass(frozen=True, slots=True)
class Writer:
    """Carries out tasks for one generation of a ChangeSystem."""

    system: ChangeSystem
    tickets: TicketSystem
    cluster: Cluster
    clock: Clock

    async def carry_out(self, change: ChangeRequest, task: Task) -> None:
        """Carry out the task for ``change``, which must be complete and fresh. Raises PortError."""
        match task:
            case Open():
                await self._open(change, task.key)
            case Trace():
                await self._trace(change, task.key)
            case Report():
                await self._report(change, task)

    async def _open(self, change: ChangeRequest, key: str | None) -> None:
        is_first_attempt = key is None
        if key is None:
            # Nobody can guess it, so nobody can prepare a ticket or an attachment with it.
            key = KEY_PREFIX + secrets.token_hex(6)
            record = TicketRecord(
                key=key,
                system=self.system.metadata.name,
                generation=change.metadata.generation,
                plan_digest=change.status.plan_digest,
                creating_since=self.clock.now(),
                taken_over=change.spec.ticket is not None,
            )
            change = await self.cluster.add_record(change, record)
        # Later states of the change may have another plan.
        pages = self.system.spec.pages_url
        draft, plan = content.draft(change, key, pages), content.plan_attachment(change, key)
        told, introduction = content.history_name(change), content.takeover_comment(change, key, pages)
        record, number = _record(change, key), change.spec.ticket
        if record.id is None:
            if number is not None:
                ticket: Ticket | None = await self._existing(change, number)
            else:
                ticket = None if is_first_attempt else await self._lost(record)
            if ticket is None:
                if not is_first_attempt:
                    change = await self.cluster.set_fields(change, key, creating_since=self.clock.now())
                try:
                    ticket = await self.tickets.create(draft)
                except RefusedError, BusyError, NotSentError:
                    await self.cluster.set_fields(change, key, creating_since=None)
                    raise
            change = await self._record_ticket(change, key, ticket)
        ticket = ticket_of(_record(change, key), self.system)
        earlier: tuple[str, ...] = ()
        if record.taken_over:
            attached_at = await self.tickets.attach(ticket, plan)
            await self._comment(ticket, f"{key}-plan", introduction, for_approvers=True)
            earlier = await self._decisions(ticket)
        else:
            # The attachment has the difference, too. `lockflight tickets check` reports it.
            with suppress(DifferenceDroppedError):
                await self.tickets.fill(ticket, draft)
            attached_at = await self.tickets.attach(ticket, plan)
        # After an interruption, the ticket may have the text of an earlier attempt.
        reported = (told,) if told and is_first_attempt else record.reported
        await self.cluster.set_fields(
            change, key, attached_at=attached_at, earlier_decisions=earlier, problem=None, reported=reported
        )

    async def _record_ticket(self, change: ChangeRequest, key: str, ticket: Ticket) -> ChangeRequest:
        return await self.cluster.set_fields(change, key, id=ticket.id, number=ticket.number, url=ticket.url)

    async def _lost(self, record: TicketRecord) -> Ticket | None:
        """The ticket that an earlier attempt has created. None only if that can no longer happen."""
        if record.creating_since is None or record.taken_over:
            return None
        is_settled = self.clock.now() >= record.creating_since + UNDER_WAY
        ticket = await self.tickets.find(record.key, record.creating_since)
        if ticket is None and not is_settled:
            msg = (
                "the request that creates the ticket got no answer, and may still take effect: the connector tries "
                f"again {UNDER_WAY.seconds // 60} minutes after it"
            )
            raise PendingError(msg)
        return ticket

    async def _existing(self, change: ChangeRequest, number: str) -> Ticket:
        """The ticket to take over. One ticket stands for one plan, so it must not belong to another change."""
        ticket = await self.tickets.lookup(number)
        if ticket is None:
            msg = f"there is no ticket {number}, or the account may not read it: correct spec.ticket"
            raise GoneError(msg)
        advice = "remove spec.ticket to get a ticket for this change"
        if ticket.key is not None and all(ticket.key != each.key for each in change.status.tickets or ()):
            msg = f"{number} was opened for another change: {advice}"
            raise RefusedError(msg)
        # Two ChangeSystems can lead to one instance.
        instance = f"{self.system.spec.url.rstrip('/')}/"
        for other in self.cluster.changes.values():
            records = (each for each in other.status.tickets or () if FINISHED not in each.reported)
            held = (each.id for each in records if (each.url or "").startswith(instance))
            if other.metadata.uid != change.metadata.uid and ticket.id in held:
                msg = f"{number} stands for change {other.metadata.namespace}/{other.metadata.name}: {advice}"
                raise RefusedError(msg)
        return ticket

    async def _decisions(self, ticket: Ticket) -> tuple[str, ...]:
        reading = (await self.tickets.read([ticket.id]))[ticket.id]
        if isinstance(reading, PortError):
            raise reading
        if len(reading.votes) > MAX_EARLIER_DECISIONS:
            msg = f"{ticket.number} has more than {MAX_EARLIER_DECISIONS} decisions: remove spec.ticket"
            raise RefusedError(msg)
        return tuple(dict.fromkeys(vote.id for vote in reading.votes))

    async def _trace(self, change: ChangeRequest, key: str) -> None:
        if ticket := await self._lost(_record(change, key)):
            await self._record_ticket(change, key, ticket)
        else:
            await self.cluster.set_fields(change, key, reported=(FINISHED,), problem=None, warning=None)

    async def _report(self, change: ChangeRequest, report: Report) -> None:
        record = _record(change, report.key)
        try:
            ticket = ticket_of(record, self.system)
            await self._tell(change, ticket, report)
            left_undone = await self._move(record, ticket, report.step, report) if report.step else None
        except ClosedError as error:
            left_undone = str(error)
        except GoneError, MovedError:
            # While the change needs its ticket, somebody may restore it.
            left_undone = await self._why_lost(record) if is_over(change, record) else None
            if left_undone is None:
                raise
        warning = problem(reasons.NOT_WRITTEN_BACK, left_undone) if left_undone else None

        def reported(_: ChangeRequest, record: TicketRecord) -> TicketRecord:
            is_about_relay = record.warning is not None and record.warning.reason == reasons.DECISION_NOT_RELAYED
            kept = record.warning if is_about_relay else None
            return record.with_fields(reported=(*record.reported, report.name)[-256:], warning=warning or kept)

        await self.cluster.update_record(change, report.key, reported)

    async def _why_lost(self, record: TicketRecord) -> str | None:
        """Return why the ticket cannot be found; None if it is there, and something else was missing."""
        try:
            ticket = ticket_of(record, self.system)
        except MovedError as error:
            return str(error)
        found = (await self.tickets.read([ticket.id]))[ticket.id]
        return f"{ticket.number} was not updated: {found}" if isinstance(found, GoneError | MovedError) else None

    async def _comment(self, ticket: Ticket, key: str, text: str, *, for_approvers: bool) -> None:
        if for_approvers and isinstance(self.tickets, HasPublicComments):
            await self.tickets.comment_for_approvers(ticket, key, text)
        else:
            await self.tickets.comment(ticket, key, text)

    async def _tell(self, change: ChangeRequest, ticket: Ticket, report: Report) -> None:
        if report.comment:
            name = f"{report.key}-{report.name}"
            await self._comment(ticket, name, report.comment, for_approvers=report.for_approvers)
        if report.attaches_record:
            material = await self.cluster.material(change, self.clock.now())
            suffix = "final-record" if report.name == FINISHED else "record"
            await self.tickets.attach(ticket, content.record_attachment(change, material, f"{report.key}-{suffix}"))

    async def _move(self, record: TicketRecord, ticket: Ticket, step: Step, report: Report) -> str | None:
        """Move the ticket. If a final step fails, return why it is left to people; earlier ones are retried."""
        is_ending = step not in (Step.SUBMIT, Step.START)
        try:
            if await self.tickets.move(ticket, step, report.outcome, report.comment):
                return None
        except RefusedError as error:
            if isinstance(error, LoginError) or not is_ending:
                raise
            return f"the connector cannot {step} the ticket, so do that by hand: {error}"
        message = f"the workflow does not let the account {step} {ticket.number}: move it by hand"
        if not is_ending:
            raise RefusedError(message)
        # People may keep the last step for themselves.
        is_done = record.reading is not None and record.reading.stage is TicketStage.DONE
        return None if is_done else message


def _record(change: ChangeRequest, key: str) -> TicketRecord:
    return next(record for record in change.status.tickets or () if record.key == key)
