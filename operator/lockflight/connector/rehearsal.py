"""Tests a change system's setup: takes a test ticket through its whole life, and reports what the instance lacks.

It sends the same requests as the connector, so a missing field or right shows before the first real change.
"""

import secrets
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import Final

from lockflight.api.change_records import ReviewOutcome
from lockflight.api.changesystem import NO_FIELD, ChangeSystem
from lockflight.api.common import ChangeType, RiskLevel, RoleCount
from lockflight.api.tickets import TicketApproval, TicketStage
from lockflight.connector.freezes import plan_import
from lockflight.connector.readings import held_roles, person_of, why_not_relayed
from lockflight.connector.roster import Roster
from lockflight.insight.doctor.survey import Finding, Level
from lockflight.policy.changes.ticket_roles import (
    Holders,
    holders_of,
    how_to_name_members,
    relayed_roles,
    unprovable_roles,
)
from lockflight.ports.errors import PortError, RefusedError
from lockflight.ports.operator import Clock
from lockflight.ports.tickets import (
    KEY_PREFIX,
    Attachment,
    Draft,
    FieldsError,
    NotYetError,
    Reading,
    Step,
    Ticket,
    TicketSystem,
    Vote,
)

_POLL: Final = timedelta(seconds=5)
_MAX_POLLS_FOR_FLOW: Final = 12
_TEXT: Final = "A test of the connection to Lockflight. Nothing is deployed."


@dataclass(frozen=True, slots=True)
class Rehearsal:
    """One such test. It goes on after a problem wherever it can, so that one run shows as many as possible."""

    system: ChangeSystem
    tickets: TicketSystem
    clock: Clock
    report: Callable[[Finding], None]
    ask: Callable[[str], None]
    """Tells the person what to do meanwhile."""
    risk: RiskLevel = RiskLevel.MEDIUM
    quorums: Sequence[RoleCount] = ()
    """The approvals that the ticket has to bring before it moves on."""

    async def read_only(self) -> bool:
        """The checks that need no ticket. Returns whether the login works."""
        if not await self._check("login", self.tickets.ping(), f"{self.system.spec.url} accepts the login"):
            return False
        await self._check("blackouts", self._blackouts())
        await self._check("members", self._members())
        return True

    async def run(self, change_type: ChangeType, wait: timedelta) -> None:
        """``wait`` is how long people have for their approval."""
        if not await self.read_only():
            return
        now = self.clock.now().replace(second=0, microsecond=0)
        draft = Draft(
            key=KEY_PREFIX + secrets.token_hex(6),
            type=change_type,
            title="Test of the connection to Lockflight",
            description=_TEXT,
            reason=_TEXT,
            risk=self.risk,
            start=now,
            end=now + timedelta(hours=2),
            rollback_plan="There is nothing to roll back.",
            roles=tuple(need.role for need in self.quorums) or None,
            difference="Nothing changes.",
        )
        try:
            ticket = await self.tickets.create(draft)
        except PortError as error:
            self.report(Finding("create", Level.PROBLEM, str(error)))
            return
        self.report(Finding("create", Level.OK, f"{ticket.number}: {ticket.url}"))
        closed = False
        try:
            closed = await self._life(ticket, draft, wait)
        finally:
            if not closed:
                await self._check("cancel", self._move(ticket, Step.CANCEL))

    async def _life(self, ticket: Ticket, draft: Draft, wait: timedelta) -> bool:
        """Returns whether the ticket was closed."""
        await self._check("fields", self.tickets.fill(ticket, draft), "all fields are kept")
        await self._check("find", self._find(ticket, draft))
        await self._check("attach", self._attach(ticket, draft.key))
        await self._check("comment", self.tickets.comment(ticket, f"{draft.key}-test", _TEXT), "a comment was added")
        if not await self._check("read", self._dates(ticket, draft)):
            return False
        await self._check("hold", self._hold(ticket))
        await self._check("submit", self._move(ticket, Step.SUBMIT))
        try:
            if not await self._approval(ticket, draft.type, wait):
                return False
        except PortError as error:
            self.report(Finding("approval", Level.PROBLEM, str(error)))
            return False
        for step in (Step.START, Step.FINISH):
            if not await self._check(step.value, self._move(ticket, step)):
                return False
        # Some workflows end with the result, or leave the last step to people.
        await self._check(Step.CLOSE.value, self._move(ticket, Step.CLOSE), failure=Level.WARNING)
        return True

    async def _check(
        self, name: str, action: Awaitable[str | None], success: str = "", failure: Level = Level.PROBLEM
    ) -> bool:
        try:
            message = await action or success
        except PortError as error:
            self.report(Finding(name, failure, str(error)))
            return False
        if message:
            self.report(Finding(name, Level.OK, message))
        return True

    async def _blackouts(self) -> str | None:
        settings = self.system.spec.service_now.blackouts if self.system.spec.service_now else None
        if settings is None:
            return None
        found = await self.tickets.blackouts()
        plan = plan_import(self.system, settings, found, (), self.clock.now())
        if plan.problems:
            raise RefusedError("; ".join(plan.problems))
        if not found.periods and not found.unclear:
            message = "there is no blackout, so it is not known whether the account could read one"
            self.report(Finding("blackouts", Level.WARNING, message, "create one, and run this again"))
            return None
        return f"{len(plan.create)} period(s) would become freezes"

    async def _members(self) -> str:
        spec, roster, found = self.system.spec, Roster(), []
        if unprovable := unprovable_roles(spec):
            msg = f"no approval as {' or '.join(unprovable)} would count: {how_to_name_members(spec, unprovable)}"
            raise RefusedError(msg)
        for role in relayed_roles(spec):
            holders = holders_of(spec, role) or Holders(())
            accounts = set(map(str.casefold, holders.accounts))
            for group in holders.groups:
                members = await roster.members(self.tickets, holders, group)
                if not members.is_complete:
                    msg = f"the members of the group {group} are partly hidden: let the account read them"
                    raise RefusedError(msg)
                accounts.update(members.emails)
            if not accounts:
                fix = "put people into its group, or correct spec.roles and spec.members"
                self.report(Finding("members", Level.WARNING, f"nobody holds the role {role}", fix))
            found.append(f"{len(accounts)} account(s) hold {role}")
        return ", ".join(found)

    async def _hold(self, ticket: Ticket) -> str:
        if cause := (await self._read(ticket)).hold_unreadable:
            raise FieldsError(cause)
        fields = self.system.spec.fields
        return "only states count as a hold" if fields and fields.hold == NO_FIELD else "the field for holds is read"

    async def _find(self, ticket: Ticket, draft: Draft) -> str:
        found = await self.tickets.find(draft.key, self.clock.now()), await self.tickets.lookup(ticket.number)
        if found != (ticket, ticket):
            msg = f"{ticket.number} is not found by its key and its number: let the account search its own tickets"
            raise RefusedError(msg)
        return "the ticket is found by its key and by its number"

    async def _attach(self, ticket: Ticket, key: str) -> str:
        for extension, content_type in (("txt", "text/plain"), ("html", "text/html")):
            text = _TEXT if extension == "txt" else f"<!doctype html><title>Test</title><p>{_TEXT}"
            file = Attachment(f"{key}-test.{extension}", content_type, text.encode(), for_approvers=extension == "txt")
            await self.tickets.attach(ticket, file)
        return "a text file and an HTML file were attached"

    async def _read(self, ticket: Ticket) -> Reading:
        reading = (await self.tickets.read([ticket.id]))[ticket.id]
        if isinstance(reading, PortError):
            raise reading
        if reading.stage is TicketStage.UNKNOWN:
            msg = f"the state {reading.state!r} is unknown: add it to a list in spec.states"
            raise RefusedError(msg)
        return reading

    async def _dates(self, ticket: Ticket, draft: Draft) -> str:
        reading = await self._read(ticket)
        if (reading.start, reading.end) != (draft.start, draft.end):
            msg = (
                f"the planned start was written as {draft.start} and the end as {draft.end}, but they are read as "
                f"{reading.start} and {reading.end}: check spec.fields, and set the account's time zone to UTC"
            )
            raise FieldsError(msg)
        return f"the ticket is in state {reading.state}, with the planned dates that were written"

    async def _move(self, ticket: Ticket, step: Step) -> str:
        outcome = ReviewOutcome.SUCCESSFUL if step in (Step.FINISH, Step.CLOSE) else None
        for polls_left in reversed(range(_MAX_POLLS_FOR_FLOW)):
            try:
                has_moved = await self.tickets.move(ticket, step, outcome, _TEXT)
                break
            except NotYetError:
                if not polls_left:
                    raise
                await self.clock.sleep(_POLL)
        state = (await self._read(ticket)).state
        if not has_moved:
            msg = (
                f"the account cannot {step} the ticket in state {state}: allow that transition, set the fields that "
                "it requires in spec.extraFields, or add the next state to spec.states"
            )
            raise RefusedError(msg)
        return f"the ticket is in state {state}"

    async def _approval(self, ticket: Ticket, change_type: ChangeType, wait: timedelta) -> bool:
        deadline, reading = self.clock.now() + wait, await self._read(ticket)

        def is_pending() -> bool:
            return reading.stage is TicketStage.OPEN and reading.approval is not TicketApproval.REJECTED

        if is_pending() and wait:
            self.ask(f"Have {ticket.number} approved now, until it is ready to implement: {ticket.url}")
        may_submit_again = True
        while is_pending() and self.clock.now() < deadline:
            # Like the connector, in a workflow that waits between two approvals.
            if may_submit_again and reading.approval is TicketApproval.APPROVED:
                may_submit_again = False
                await self._check("submit", self._move(ticket, Step.SUBMIT))
            await self.clock.sleep(_POLL)
            reading = await self._read(ticket)
        if reading.stage not in (TicketStage.READY, TicketStage.IMPLEMENTING):
            message = f"{ticket.number} was not approved, so decisions and the later states were not checked"
            self.report(Finding("approval", Level.WARNING, message, "run this again, and approve the ticket"))
            return False
        spec, counted = self.system.spec, list[Vote]()
        for vote in (await Roster().checked(spec, self.tickets, reading)).votes:
            if cause := why_not_relayed(spec, vote):
                self.report(Finding("approval", Level.WARNING, cause))
            else:
                counted.append(vote)
                roles = " or ".join(held_roles(spec, vote))
                self.report(Finding("approval", Level.OK, f"{person_of(spec, vote)} decided as {roles}"))
        if change_type is not ChangeType.STANDARD and not (counted and reading.approval is TicketApproval.APPROVED):
            message = f"{ticket.number} is in state {reading.state} without an approval that could be relayed"
            fix = "let the account read approvals and their approvers, and check spec.roles and spec.people"
            fix += f"; if the CAB was not asked, have it asked at the risk {self.risk.value}"
            self.report(Finding("approval", Level.PROBLEM, message, fix))
        elif change_type is not ChangeType.STANDARD:
            self.report(self._quorum(ticket, counted))
        return True

    def _quorum(self, ticket: Ticket, counted: Sequence[Vote]) -> Finding:
        """Whether the ticket has waited for enough people. Neither system knows Lockflight's quorum."""
        spec = self.system.spec

        def approvers(role: str | None = None) -> int:
            votes = (each for each in counted if each.approves and role in (None, *held_roles(spec, each)))
            return len({person_of(spec, vote) for vote in votes})

        moved_on = f"{ticket.number} moved on after {approvers()} approval(s)"
        if not self.quorums:
            return Finding("quorum", Level.OK, f"{moved_on}; an environment that requires more would wait")
        needed = " and ".join(f"{need.count} from {need.role}" for need in self.quorums)
        has_enough_people = approvers() >= sum(need.count for need in self.quorums)
        if has_enough_people and all(approvers(need.role) >= need.count for need in self.quorums):
            return Finding("quorum", Level.OK, f"{moved_on}, which gives the required {needed}")
        rule = (
            "set the number of approvals in the workflow's approval step"
            if spec.jira
            else "set Wait for in the approval definition to all responses or a percentage"
        )
        message = f"{moved_on}, but Lockflight requires {needed}, so releases would wait"
        return Finding("quorum", Level.PROBLEM, message, f"{rule}, or have the others approve in Lockflight")
