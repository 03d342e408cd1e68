"""A change system in memory, and the real connector that talks to it."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from lockflight.api.tickets import TicketApproval, TicketStage
from lockflight.connector.cluster import KINDS, Cluster
from lockflight.connector.worker import Pace, Worker
from lockflight.ports.errors import NotSentError
from lockflight.ports.operator import Clock
from lockflight.ports.tickets import Attachment, BlackoutList, Draft, Members, Reading, Step, Ticket, Vote
from tests.external.ticket_systems.rig import Hub
from tests.fakes.cluster import FakeCluster
from tests.simulation.judge.starts import OUTSIDER
from tests.simulation.stage import RestlessError
from tests.workflow.world import ROOT

_MAX_STEPS = 200
URL = "https://itsm.example"
SYSTEM = {"type": "ServiceNow", "url": URL, "secretRef": {"name": "login"}, "serviceNow": {"blackouts": {}}}
_STAGES = {
    Step.START: TicketStage.IMPLEMENTING,
    Step.FINISH: TicketStage.DONE,
    Step.CLOSE: TicketStage.DONE,
    Step.CANCEL: TicketStage.CANCELED,
}


@dataclass
class Entry:
    """A ticket is approved as soon as somebody approves and nobody rejects."""

    ticket: Ticket
    is_standard: bool
    moved_to: TicketStage | None = None
    on_hold: bool = False
    votes: dict[str, bool] = field(default_factory=dict)
    attachments: dict[str, datetime] = field(default_factory=dict)

    def reading(self) -> Reading:
        approval = None if self.is_standard else TicketApproval.PENDING
        if self.votes:
            approval = TicketApproval.APPROVED if all(self.votes.values()) else TicketApproval.REJECTED
        is_ready = self.is_standard or approval is TicketApproval.APPROVED
        stage = self.moved_to or (TicketStage.READY if is_ready else TicketStage.OPEN)
        votes = tuple(
            Vote(id=f"{name}-{approves}", approves=approves, account=name, email=name, group="CAB Approval")
            for name, approves in self.votes.items()
        )
        return Reading(
            ticket=self.ticket, state=stage.value, stage=stage, approval=approval, on_hold=self.on_hold, votes=votes
        )


class TicketSystem:
    batch_size = 100

    def __init__(self, clock: Clock, troubles: set[str], leavers: set[str]) -> None:
        self._clock, self._troubles, self._leavers = clock, troubles, leavers
        self.entries: dict[str, Entry] = {}

    async def ping(self) -> None:
        if "tickets" in self._troubles:
            msg = f"{URL} does not answer"
            raise NotSentError(msg)

    async def create(self, draft: Draft) -> Ticket:
        await self.ping()
        number = f"CHG{len(self.entries) + 1}"
        ticket = Ticket(number, number, f"{URL}/{number}", draft.key)
        self.entries[number] = Entry(ticket, is_standard=draft.type == "Standard")
        return ticket

    async def find(self, key: str, since: datetime) -> Ticket | None:
        await self.ping()
        return next((each.ticket for each in self.entries.values() if each.ticket.key == key), None)

    async def fill(self, ticket: Ticket, draft: Draft) -> None:
        await self.ping()

    async def attach(self, ticket: Ticket, attachment: Attachment) -> datetime:
        await self.ping()
        return self.entries[ticket.id].attachments.setdefault(attachment.name, self._clock.now().replace(microsecond=0))

    async def attachment_times(self, ticket: Ticket, name: str) -> Sequence[datetime]:
        await self.ping()
        return [at for each, at in self.entries[ticket.id].attachments.items() if each == name]

    async def comment(self, ticket: Ticket, key: str, text: str) -> None:
        await self.ping()

    async def move(self, ticket: Ticket, step: Step, outcome: object = None, notes: str = "") -> bool:
        await self.ping()
        entry = self.entries[ticket.id]
        if step is Step.SUBMIT:
            return True
        if entry.reading().stage is TicketStage.OPEN and step is not Step.CANCEL:
            return False
        entry.moved_to = _STAGES[step]
        return True

    async def read(self, ids: Sequence[str]) -> Mapping[str, Reading]:
        await self.ping()
        return {each: self.entries[each].reading() for each in ids}

    async def members(self, group: str) -> Members:
        """The board has everybody who ever decides, except the outsider, and those who have left."""
        await self.ping()
        people = {name for entry in self.entries.values() for name in entry.votes}
        return Members(dict.fromkeys(people - self._leavers - {OUTSIDER}, ""))

    async def blackouts(self) -> BlackoutList:
        await self.ping()
        return BlackoutList((), "the schedules are hidden" if "blackouts" in self._troubles else None)

    async def close(self) -> None:
        """There is no connection."""


class Connector:
    """Reads all tickets whenever it runs."""

    def __init__(self, hub: FakeCluster, clock: Clock, system: TicketSystem) -> None:
        self._hub, self._cluster = hub, Cluster(Hub(hub), ROOT, lambda: None)
        self._worker = Worker("itsm", self._cluster, clock, lambda *_: system, Pace(poll=timedelta()))

    async def run(self) -> None:
        for obj in self._hub.everything():
            if obj.kind in KINDS:
                self._cluster.remember(obj)
        for _ in range(_MAX_STEPS):
            if not await self._worker.step():
                return
        msg = "the connector never runs out of tasks"
        raise RestlessError(msg)
