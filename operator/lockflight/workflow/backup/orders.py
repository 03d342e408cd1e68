"""Carries out orders for backups and restores, and answers them."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, replace
from datetime import timedelta
from typing import Final

import structlog

from lockflight.policy.backup.format import BackupError
from lockflight.policy.backup.orders import (
    BACKUP_ANSWER,
    BACKUP_ORDER,
    RESTORE_ANSWER,
    RESTORE_ORDER,
    Answer,
    Order,
    State,
    parse_answer,
    parse_order,
)
from lockflight.ports.backup import Manifests, SigningKey
from lockflight.ports.errors import PortError
from lockflight.workflow.audit.archive import Archiver
from lockflight.workflow.backup.restore import AlreadyRestoredError, Restore
from lockflight.workflow.backup.store import BackupStore
from lockflight.workflow.runtime.deps import Deps

log = structlog.get_logger()

_INTERVAL: Final = timedelta(seconds=10)
_INTERVAL_WHILE_RESTORING: Final = timedelta(seconds=1)


@dataclass(slots=True)
class BackupOrders:
    """Reads the orders on the operator's namespace. Each is carried out once, or again if the process ended first."""

    deps: Deps
    manifests: Manifests
    archiver: Archiver | None
    key: SigningKey | None
    restoring: bool = False
    """Whether the operator was installed for a restore."""

    async def is_paused(self) -> bool:
        """Whether the operator must do nothing but restore. Raises PortError."""
        answer = parse_answer((await self._annotations()).get(RESTORE_ANSWER, ""))
        return self.restoring or (answer is not None and bool(answer.unfinished))

    async def round(self) -> None:
        """Carry out the orders that have no final answer. Raises PortError."""
        annotations = await self._annotations()
        await self._carry_out(annotations, BACKUP_ORDER, BACKUP_ANSWER, self._back_up)
        await self._carry_out(annotations, RESTORE_ORDER, RESTORE_ANSWER, self._restore)

    async def _carry_out(
        self,
        annotations: Mapping[str, str],
        order_key: str,
        answer_key: str,
        work: Callable[[Order, Answer], Awaitable[Answer]],
    ) -> None:
        order, last = parse_order(annotations.get(order_key, "")), parse_answer(annotations.get(answer_key, ""))
        if order is None or (last is not None and last.order == str(order) and last.state is not State.STARTED):
            return
        started = Answer(str(order), State.STARTED, unfinished=last.unfinished if last else "")
        try:
            answer = await work(order, started)
        except Exception as error:
            if not isinstance(error, PortError | ValueError):
                # Without an answer, the order would end every later process as well.
                log.exception("unexpected error while carrying out an order")
            current = parse_answer((await self._annotations()).get(answer_key, "")) or started
            answer = replace(started, state=State.FAILED, message=str(error), unfinished=current.unfinished)
        log.info("an order was answered", order=order_key, by=order.user, state=answer.state, message=answer.message)
        await self._answer(answer_key, answer)

    async def _back_up(self, _: Order, started: Answer) -> Answer:
        archiver, store = self._store()
        if await self.is_paused():
            msg = "the hub is being restored: finish that, and set restoring to false in the operator's chart"
            raise BackupError(msg)
        backup = await store.collect(await archiver.trail.spans())
        await archiver.round()
        await store.check_archived(backup)
        await store.save(backup)
        message = f"{len(backup.objects)} objects and the ends of {len(backup.chains)} audit chains"
        return replace(started, state=State.DONE, backup=backup.name, message=message)

    async def _restore(self, order: Order, started: Answer) -> Answer:
        if not self.restoring:
            msg = "the operator was not installed for a restore: set restoring to true in its chart (docs/backup.md)"
            raise BackupError(msg)
        try:
            restore = await Restore.prepare(self.deps, self._store()[1], order, started.unfinished)
        except AlreadyRestoredError as error:
            return replace(started, state=State.DONE, backup=str(error), message="nothing more")
        answer = replace(started, backup=restore.backup.name, notes=tuple(note.text for note in restore.plan.notes))
        if not order.dry_run:
            await self._answer(RESTORE_ANSWER, replace(answer, unfinished=restore.backup.name))
            await restore.write()
            answer = replace(answer, unfinished="")
        return replace(answer, state=State.DONE, message=restore.summary)

    def _store(self) -> tuple[Archiver, BackupStore]:
        if self.archiver is None or self.key is None:
            missing = "archive.kind" if self.archiver is None else "checkpoints.secretName"
            msg = f"backups need an archive and a checkpoint key: set {missing} in the operator's chart"
            raise BackupError(msg)
        return self.archiver, BackupStore(self.deps, self.manifests, self.archiver.archive, self.key)

    async def _annotations(self) -> Mapping[str, str]:
        metadata = await self.manifests.namespace(self.deps.options.root_namespace)
        annotations: Mapping[str, str] = (metadata or {}).get("annotations") or {}
        return annotations

    async def _answer(self, key: str, answer: Answer) -> None:
        await self.manifests.annotate_namespace(self.deps.options.root_namespace, {key: str(answer)})


async def wait_for_restore(orders: BackupOrders) -> None:
    """Do nothing but answer orders while the hub is being restored. Returns at once otherwise."""
    is_logged = False
    while True:
        try:
            if not await orders.is_paused():
                return
            if not is_logged:
                log.warning(
                    "paused until the restore is complete and the chart has restoring=false: see docs/backup.md"
                )
                is_logged = True
            await orders.round()
        except PortError as error:
            log.warning("could not read or answer orders; trying again", problem=str(error))
        await asyncio.sleep(_INTERVAL_WHILE_RESTORING.total_seconds())


async def keep_answering(orders: BackupOrders) -> None:
    """Answer orders at regular intervals, forever."""
    while True:
        try:
            await orders.round()
        except PortError as error:
            log.warning("could not read or answer orders; trying again", problem=str(error))
        await orders.deps.clock.sleep(_INTERVAL)
