"""Schedules the connector's work for one change system: reading tickets, writing to them, and importing blackouts.

All of it has to fit into a budget of requests per minute, and tasks that fail are retried with growing pauses.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

import structlog

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.changesystem import ChangeSystem, ChangeSystemSpec, ConnectorReport
from lockflight.api.common import ChangeType, find
from lockflight.api.in_force import generation_in_force
from lockflight.api.tickets import ConnectorProblem
from lockflight.connector.cluster import Cluster
from lockflight.connector.importer import Importer
from lockflight.connector.problems import bug_in, concerns_all, problem, problem_of
from lockflight.connector.reader import Reader
from lockflight.connector.tasks import Open, Task, tasks
from lockflight.connector.writer import Writer
from lockflight.ports.errors import ConflictError, GoneError, NotLeaderError, PortError, RefusedError
from lockflight.ports.operator import Clock
from lockflight.ports.tickets import LoginError, TicketSystem

log = structlog.get_logger()

AFTER_OUTAGE: Final = timedelta(seconds=10)
SECRET_INTERVAL: Final = timedelta(minutes=1)
FIRST_RETRY: Final = timedelta(seconds=5)
MAX_RETRY: Final = timedelta(minutes=2)
_RETRY_COST: Final = 5
"""Tasks that keep failing get a fifth as many requests as reading does."""
_WRITING_FOR: Final = timedelta(seconds=2)
"""How long tickets are written in a row before reading has its turn again."""
_MAX_TASKS_IN_A_ROW: Final = 20

OpenSystem = Callable[[ChangeSystemSpec, Mapping[str, bytes], Clock, Callable[[], None]], TicketSystem]
_TaskId = tuple[str, str | None, str]


@dataclass(frozen=True, slots=True)
class Pace:
    """How often tickets are read."""

    poll: timedelta = timedelta(seconds=15)
    """How often each ticket is read, as long as the budget allows it."""
    requests_per_minute: int = 20


@dataclass(frozen=True, slots=True)
class _Failure:
    """How often a task has failed in a row, and when it may be tried again."""

    count: int
    retry_at: datetime


class Worker:
    """``step`` does what is due. Steps never overlap, so one worker writes the records of a change system."""

    def __init__(self, name: str, cluster: Cluster, clock: Clock, open_system: OpenSystem, pace: Pace) -> None:
        self._name = name
        self._cluster = cluster
        self._clock = clock
        self._open_system = open_system
        self._poll = pace.poll
        self._per_request = timedelta(minutes=1) / pace.requests_per_minute
        self._after_outage = min(AFTER_OUTAGE, pace.poll)
        self._reader = Reader(cluster, clock)
        self._importer = Importer(cluster, clock, self._after_outage)
        self._tickets: TicketSystem | None = None
        self._opened_with: object = None
        now = clock.now()
        self._secret_at = self._read_at = self._retry_at = now
        """The earliest times to read the Secret, to read tickets, and to retry a task."""
        self._is_suspect = True
        """Nothing is written until a read has succeeded."""
        self._failures: dict[_TaskId, _Failure] = {}
        self._answered: datetime | None = None
        self.problem: ConnectorProblem | None = None
        self.requests = 0
        self.open_tickets = 0

    @property
    def failing_tasks(self) -> int:
        """How many tasks wait for another attempt."""
        return len(self._failures)

    async def close(self) -> None:
        """Close the connections."""
        if self._tickets is not None:
            await self._tickets.close()
        self._tickets = self._opened_with = None

    async def step(self) -> bool:
        """Returns whether there may be more to do at once. Raises PortError if the cluster does not answer."""
        system = self._cluster.systems.get(self._name)
        ready = find(system.status.conditions, reasons.READY) if system else None
        if not system or not ready or ready.status != "True":
            return False
        if ready.observed_generation not in (system.metadata.generation, generation_in_force(system)):
            return False
        tickets = await self._connect(system)
        if tickets is not None:
            # After a start or an outage, the freezes have to be there before a reading opens a gate.
            if not self._is_suspect or self._clock.now() >= self._read_at:
                await self._importer.run(system, tickets)
            await self._read(system, tickets)
        has_written = False
        if tickets is not None and not self._is_suspect:
            has_written = await self._write(Writer(system, tickets, self._cluster, self._clock))
        await self._report()
        return has_written

    async def _connect(self, system: ChangeSystem) -> TicketSystem | None:
        """Return the connection, which is opened anew when the ChangeSystem or its Secret has changed."""
        meta, now, name = system.metadata, self._clock.now(), system.spec.secret_ref.name
        version = meta.uid, generation_in_force(system)
        if isinstance(self._opened_with, tuple) and self._opened_with[0] == version and now < self._secret_at:
            return self._tickets
        secret: Mapping[str, bytes] | None = None
        with suppress(GoneError, RefusedError):
            secret = await self._cluster.hub.secret(meta.namespace, name)
        self._secret_at = now + (SECRET_INTERVAL if secret and self.problem is None else AFTER_OUTAGE)
        if self._opened_with != (version, secret):
            await self.close()
            self._opened_with, self._is_suspect = (version, secret), True
            self._read_at = self._retry_at = now
            self._failures.clear()
            self._reader.forget()
            unread_since = system.status.connector.blackouts_unread_since if system.status.connector else None
            self._importer = Importer(self._cluster, self._clock, self._after_outage, unread_since)
            if secret is None:
                advice = "create it, and list it in the chart value connector.secretNames"
                self.problem = problem_of(LoginError(f"the Secret {name} in {meta.namespace} cannot be read: {advice}"))
            else:
                self._tickets = self._open_system(system.spec, secret, self._clock, self._before_request)
        return self._tickets

    def _before_request(self) -> None:
        self._cluster.fence()
        self.requests += 1

    async def _read(self, system: ChangeSystem, tickets: TicketSystem) -> None:
        now, asked = self._clock.now(), system.status.reading_requested_at
        if now < self._read_at:
            return
        queue = self._reader.queue(self._name)
        self.open_tickets = len(queue)
        is_due = any(each.is_requested or each.read_at is None or now >= each.read_at + self._poll for each in queue)
        if not (is_due or self._is_suspect or asked != self._answered):
            return
        before, pause = self.requests, timedelta()
        try:
            await self._reader.read(system, tickets, queue[: tickets.batch_size], self._importer.gap)
        except NotLeaderError:
            raise
        except Exception as error:
            found = problem_of(error)
            if found != self.problem:
                log.warning("tickets cannot be read", system=self._name, problem=found.message, exc_info=bug_in(error))
            self.problem, self._is_suspect, pause = found, True, self._after_outage
            self._secret_at = min(self._secret_at, now + pause)
        else:
            if self.problem is not None:
                self._failures.clear()
            self.problem, self._is_suspect, self._answered = None, False, asked
        # One request for members is on top of the budget, so that a full queue is still read within a reading's life.
        spent = self.requests - before - int(self._reader.has_read_members)
        self._read_at = now + max(self._per_request * spent, pause)

    async def _write(self, writer: Writer) -> bool:
        started, cluster = self._clock.now(), self._cluster
        pending = {
            _task_id(change, task): (change, task)
            for change in cluster.changes.values()
            for task in tasks(change, self._name, cluster.deployments)
        }
        self._failures = {each: failure for each, failure in self._failures.items() if each in pending}

        def urgency(task_id: _TaskId) -> tuple[int, bool]:
            """Tasks that have failed less often go first, and among those the emergencies."""
            change, _ = pending[task_id]
            return self._failure_count(task_id), change.spec.type is not ChangeType.EMERGENCY

        attempts = 0
        for task_id in sorted(pending, key=urgency):
            now, failure = self._clock.now(), self._failures.get(task_id)
            if self._is_suspect or attempts >= _MAX_TASKS_IN_A_ROW or now - started > _WRITING_FOR:
                break
            if failure is None or now >= max(failure.retry_at, self._retry_at):
                attempts += 1
                await self._attempt(writer, *pending[task_id])
        return attempts > 0

    def _failure_count(self, task_id: _TaskId) -> int:
        failure = self._failures.get(task_id)
        return failure.count if failure is not None else 0

    async def _attempt(self, writer: Writer, change: ChangeRequest, task: Task) -> None:
        meta, before = change.metadata, self.requests
        context = {"system": self._name, "stack": meta.namespace, "change": meta.name, "task": task.name}
        try:
            change = await self._cluster.fresh(change)
            # The task was found in a copy without the plans, so its text may lack what they say.
            due = {_task_id(change, each): each for each in tasks(change, self._name, self._cluster.deployments)}
            if (complete := due.get(_task_id(change, task))) is not None:
                await writer.carry_out(change, complete)
                log.info("done", **context)
        except NotLeaderError:
            raise
        except Exception as error:
            log.warning("failed; trying again", **context, problem=problem_of(error).message, exc_info=bug_in(error))
            change = self._cluster.changes.get((meta.namespace, meta.name), change)
            if task == Open():
                # It may have got as far as a record.
                task = next((t for t in tasks(change, self._name, {}) if isinstance(t, Open)), task)
            now, task_id = self._clock.now(), _task_id(change, task)
            count = self._failure_count(task_id)
            delay = min(FIRST_RETRY * 2 ** min(count, 10), MAX_RETRY)
            self._failures[task_id] = _Failure(count + 1, now + delay)
            if count:
                self._retry_at = now + self._per_request * _RETRY_COST * (self.requests - before)
            self._is_suspect = concerns_all(error) and self.requests > before
            if task.key is not None and not isinstance(error, ConflictError):
                with suppress(PortError):
                    await self._note_failure(change, task.key, error, closes_gate=isinstance(task, Open))

    async def _note_failure(self, change: ChangeRequest, key: str, error: Exception, *, closes_gate: bool) -> None:
        found = problem_of(error)
        if closes_gate:
            await self._cluster.set_fields(change, key, problem=found)
        else:
            await self._cluster.set_fields(change, key, warning=problem(reasons.NOT_WRITTEN_BACK, found.message))

    async def _report(self) -> None:
        """Write ``status.connector`` if it has changed."""
        system = self._cluster.systems.get(self._name)
        if system is None or (self._is_suspect and self.problem is None):
            return
        old, meta = system.status.connector, system.metadata
        is_current = self._answered is not None and self._answered == system.status.reading_requested_at
        answers = self._answered if is_current else old and old.answers
        report = ConnectorReport(
            at=self._clock.now(),
            answers=answers,
            problem=self.problem,
            warning=self._importer.warning,
            blackouts_unread_since=self._importer.unread_since,
        )
        if old is not None and old == report.with_fields(at=old.at):
            return
        status = {"connector": {"problem": None, "warning": None, "blackoutsUnreadSince": None, **report.dump()}}
        self._cluster.fence()
        with suppress(ConflictError):
            self._cluster.remember(
                await self._cluster.hub.patch_status(
                    "ChangeSystem", meta.namespace, meta.name, status, resource_version=meta.resource_version
                )
            )


def _task_id(change: ChangeRequest, task: Task) -> _TaskId:
    return change.metadata.uid, task.key, task.name
