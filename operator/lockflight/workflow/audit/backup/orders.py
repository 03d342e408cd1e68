"""Makes backups and restores when a person orders one, and makes backups on a schedule.

``lockflight backup`` and ``lockflight restore`` write their order as an annotation on the operator's namespace. The
operator writes its answer into another annotation there, also after a scheduled backup.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field, replace
from datetime import timedelta
from typing import Final

import structlog

from lockflight.policy.audit.backup.format import BackupError
from lockflight.policy.audit.backup.orders import (
    BACKUP_ANSWER,
    BACKUP_ORDER,
    LOSS,
    RESTORE_ANSWER,
    RESTORE_ORDER,
    Answer,
    BackupOrder,
    OrderState,
    accepted_by,
    parse_answer,
    parse_order,
)
from lockflight.policy.audit.backup.schedule import RETRY, SOON, BackupSchedule, backup_age
from lockflight.policy.audit.losses import describe_losses
from lockflight.ports.backup import Manifests, SigningKey
from lockflight.ports.errors import PortError, TamperedError
from lockflight.workflow.audit.archive import Archiver
from lockflight.workflow.audit.backup.old_backups import OldBackups
from lockflight.workflow.audit.backup.restore import AlreadyRestoredError, Restore
from lockflight.workflow.audit.backup.store import BackupStore
from lockflight.workflow.audit.backup.survey import compare_restored
from lockflight.workflow.audit.continuity import find_gaps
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
    schedule: BackupSchedule = field(default_factory=BackupSchedule)
    chart_values: Callable[[], Mapping[str, str]] = dict
    """Returns the settings of the operator's chart that a backup keeps, for comparison with the new hub."""
    _last: str | None = None
    """The last backup of this hub; empty if it has none. None while that is not known, as on a standby."""
    _is_empty: bool = False
    """Whether there was nothing to back up at the last attempt."""
    old_backups: OldBackups | None = None
    last_bytes: int = 0
    """The unpacked size of the objects in the last backup that this process has made."""

    def report(self) -> None:
        """Set the metrics. This waits for nothing, so the age also grows while the archive does not answer."""
        age = backup_age(self._last or "", self.deps.clock.now()) if self.archiver and self.key else None
        seconds = math.inf if age is None else int(age.total_seconds())
        has_no_age = self._last is None or self._is_empty or self.restoring
        self.deps.metrics.gauge("backup_age_seconds", math.nan if has_no_age else seconds)
        self.deps.metrics.gauge("backup_max_age_seconds", self.schedule.max_age.total_seconds())

    async def is_paused(self) -> bool:
        """Whether the operator must do nothing but restore. Raises PortError."""
        answer = parse_answer((await self._annotations()).get(RESTORE_ANSWER, ""))
        return self.restoring or (answer is not None and bool(answer.unfinished))

    async def round(self) -> None:
        """Carry out the orders that have no final answer, and make a backup if one is due. Raises PortError."""
        annotations = await self._annotations()
        last = parse_answer(annotations.get(BACKUP_ANSWER, ""))
        self._last = last.backup if last else ""
        await self._carry_out(annotations, BACKUP_ORDER, BACKUP_ANSWER, self._back_up)
        await self._carry_out(annotations, RESTORE_ORDER, RESTORE_ANSWER, self._restore)
        if self.archiver and self.key and self.schedule.is_due(self.deps.clock.now()) and not await self.is_paused():
            await self._back_up_on_schedule()

    async def _carry_out(
        self,
        annotations: Mapping[str, str],
        order_key: str,
        answer_key: str,
        work: Callable[[BackupOrder, Answer], Awaitable[Answer]],
    ) -> None:
        order, last = parse_order(annotations.get(order_key, "")), parse_answer(annotations.get(answer_key, ""))
        if order is None or (last is not None and last.order == str(order) and last.state is not OrderState.STARTED):
            return
        started = Answer(str(order), OrderState.STARTED, unfinished=last.unfinished if last else "")
        answer = await self._attempt(work(order, started), started, answer_key)
        log.info("an order was answered", order=order_key, by=order.user, state=answer.state, message=answer.message)
        await self._answer(answer_key, answer)

    async def _attempt(self, work: Awaitable[Answer], started: Answer, answer_key: str) -> Answer:
        try:
            return await work
        except Exception as error:
            if not isinstance(error, PortError | ValueError):
                # Without an answer, the order would end every later process as well.
                log.exception("unexpected error while carrying out an order")
            current = parse_answer((await self._annotations()).get(answer_key, "")) or started
            # The answer is also where the hub remembers its last backup.
            backup = current.backup if answer_key == BACKUP_ANSWER else ""
            return replace(
                started, state=OrderState.FAILED, message=str(error), backup=backup, unfinished=current.unfinished
            )

    async def _back_up_on_schedule(self) -> None:
        self.schedule.postpone(self.deps.clock.now(), RETRY)
        self._is_empty = False
        last = parse_answer((await self._annotations()).get(BACKUP_ANSWER, ""))
        # The last order stays answered.
        started = Answer(last.order if last else "", OrderState.STARTED)
        answer = await self._attempt(self._back_up(None, started), started, BACKUP_ANSWER)
        if answer.state is OrderState.FAILED:
            log.error("could not make a backup", problem=answer.message)
        if answer != last:
            await self._answer(BACKUP_ANSWER, answer)

    async def _back_up(self, order: BackupOrder | None, started: Answer) -> Answer:
        archiver, store = self._store()
        if await self.is_paused():
            msg = "the hub is being restored: finish that, and set restoring to false in the operator's chart"
            raise BackupError(msg)
        await store.check_readable(archiver.trail)
        await store.check_continued(archiver.trail, self._last or "")
        spans = await archiver.trail.spans()
        if order is None and not spans:
            # It would become the latest, if the archive of a lost hub is copied here later.
            self._is_empty = True
            self.schedule.postpone(self.deps.clock.now(), SOON)
            return replace(started, state=OrderState.DONE, message="there is nothing to back up yet")
        # A full volume takes neither records nor a backup before there is room.
        await self._remove_old_backups(archiver)
        backup = await store.collect(spans)
        await archiver.round(check_now=True)
        await store.check_archived(backup)
        try:
            self.last_bytes = await store.save(backup)
        except TamperedError as error:
            if backup.name != self._last:
                raise
            msg = f"backup {backup.name} was made in the same second, so the name is taken: try again"
            raise BackupError(msg) from error
        if gaps := list(archiver.gaps(backup.chains)):
            # It was saved all the same: with the loss accepted, it is the best that a restore can get.
            self.schedule.postpone(self.deps.clock.now())
            msg = f"backup {backup.name} was written, but cannot be relied on, because {'; '.join(gaps)}"
            raise BackupError(msg)
        await self._remove_old_backups(archiver)
        self._last, self._is_empty = backup.name, False
        self.schedule.postpone(self.deps.clock.now())
        message = f"{len(backup.objects)} objects and the ends of {len(backup.chains)} audit chains"
        log.info("a backup is in the archive", backup=backup.name, content=message)
        if any(span.first > 1 for span in spans.values()):
            message += "; only a part of the older archive was checked, and lockflight audit accept-loss lists all gaps"
        return replace(started, state=OrderState.DONE, backup=backup.name, message=message)

    async def _remove_old_backups(self, archiver: Archiver) -> None:
        if self.old_backups is not None:
            await self.old_backups.remove(archiver.archive, self.deps.clock.now())

    async def _accept_loss(self, order: BackupOrder, started: Answer) -> Answer:
        if self.archiver is None:
            msg = "the operator has no archive: set archive.kind in its chart"
            raise BackupError(msg)
        if await self.is_paused():
            msg = "the hub is being restored: lockflight restore --dry-run shows the gaps, and how to accept them"
            raise BackupError(msg)
        spans = await self.archiver.trail.spans()
        gaps = await find_gaps(self.deps, self.archiver.archive, spans)
        losses = accepted_by(replace(order, loss="") if order.dry_run else order, gaps, self.deps.clock.now())
        for stack, loss in losses.items():
            await self.archiver.accept(stack, loss)
        await self.archiver.round(check_now=True)
        notes = tuple(text for stack, loss in losses.items() for text in describe_losses(stack, [loss]))
        if remaining := list(self.archiver.gaps(spans)):
            raise BackupError("\n".join([*notes, *remaining]))
        self.schedule.postpone(self.deps.clock.now(), SOON)
        message = "the loss is on record" if losses else "the archive has no gap to accept"
        return replace(started, state=OrderState.DONE, message=message, notes=notes)

    async def _restore(self, order: BackupOrder, started: Answer) -> Answer:
        if order.backup == LOSS:
            return await self._accept_loss(order, started)
        if not self.restoring:
            msg = "the operator was not installed for a restore: set restoring to true in its chart (docs/backup.md)"
            raise BackupError(msg)
        try:
            restore = await Restore.prepare(self.deps, self._store()[1], order, started.unfinished)
        except AlreadyRestoredError as error:
            return replace(started, state=OrderState.DONE, backup=str(error), message="nothing more")
        answer = replace(
            started, backup=restore.backup.name, notes=tuple(note.text for note in restore.plan.all_notes())
        )
        if not order.dry_run:
            await self._answer(RESTORE_ANSWER, replace(answer, unfinished=restore.backup.name))
            await restore.write()
            await compare_restored(self.deps, restore.backup)
            answer = replace(answer, unfinished="")
        return replace(answer, state=OrderState.DONE, message=restore.summary)

    def _store(self) -> tuple[Archiver, BackupStore]:
        if self.archiver is None or self.key is None:
            missing = "archive.kind" if self.archiver is None else "checkpoints.secretName or secretsDigest.secretName"
            msg = f"backups need an archive and a key: set {missing} in the operator's chart"
            raise BackupError(msg)
        return self.archiver, BackupStore(
            self.deps, self.manifests, self.archiver.archive, self.key, self.chart_values()
        )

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
    while True:
        try:
            await orders.round()
        except PortError as error:
            log.warning("could not read or answer orders; trying again", problem=str(error))
        await orders.deps.clock.sleep(min(_INTERVAL, orders.schedule.interval or _INTERVAL))
