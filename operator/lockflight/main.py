"""The operator process: ``python -m lockflight.main``, configured by environment variables (see ``settings``)."""

import asyncio
import signal
import sys
from datetime import timedelta

import structlog
from pydantic import ValidationError

from lockflight import bootstrap
from lockflight.adapters.event_loop import EventLoop
from lockflight.handlers.watch import explain
from lockflight.logs import configure_logging
from lockflight.memory.allocator import MemoryReturner, configure_allocator
from lockflight.ports.errors import PortError
from lockflight.ports.operator import Clock
from lockflight.settings import Settings
from lockflight.workflow.audit.backup.orders import wait_for_restore

log = structlog.get_logger()

# Of these, Helm gets 20 s to record the cancellation. The total is below the default grace period of 30 s in
# Kubernetes.
_WORK_GRACE = timedelta(seconds=22)
_WATCH_GRACE = 5.0
# A watch that cannot begin where the first list ended lists again, and so misses what was deleted in between.
_FIRST_RESYNC = 30.0
_AUDIT_RETRY = timedelta(seconds=10)


def main(judged_by: Clock | None = None) -> int:
    """Run until stopped. Exit codes: 0 after a signal, 1 after a failure, 2 for invalid settings.

    ``judged_by``: see ``bootstrap.operator``.
    """
    try:
        settings = Settings()
    except ValidationError as error:
        print(f"invalid settings (LOCKFLIGHT_…): {explain(error)}", file=sys.stderr)
        return 2
    configure_logging(settings.log_level)
    configure_allocator()
    try:
        return asyncio.run(_run(settings, judged_by), loop_factory=EventLoop)
    except (PortError, OSError, ValueError) as error:
        log.error("cannot start", problem=str(error))
        return 1


async def _run(settings: Settings, judged_by: Clock | None) -> int:
    stopping, lost = asyncio.Event(), asyncio.Event()
    _on_signals(stopping)
    async with bootstrap.operator(settings, lost.set, judged_by) as operator:
        await operator.http.open(settings.http_port, settings.agents_port)
        log.info("started", identity=settings.identity, http_port=settings.http_port)
        work = asyncio.create_task(_work(operator, stopping), name="work")
        ends = [asyncio.create_task(stopping.wait()), asyncio.create_task(lost.wait())]
        try:
            await asyncio.wait({work, *ends}, return_when=asyncio.FIRST_COMPLETED)
            log.info("ending", reason="signal" if stopping.is_set() else "lease lost" if lost.is_set() else "failure")
            return 0 if stopping.is_set() else 1
        finally:
            for task in ends:
                task.cancel()
            await _end(operator, work)


async def _work(operator: bootstrap.Operator, stopping: asyncio.Event) -> None:
    """List, watch, become leader, work: in this order, so that no decision is based on an incomplete store. Ends only
    on failure."""
    await operator.resync.fill()
    operator.store.listen(operator.enqueuer.changed, operator.enqueuer.namespace_changed)
    operator.enqueuer.everything()
    await operator.watches.start()
    _on_signals(stopping)
    operator.vitals.listed = True
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(_watched(operator), name="watches")
        tasks.create_task(operator.leader.lead(), name="leader")
        tasks.create_task(_resync(operator), name="resync")
        tasks.create_task(MemoryReturner().run(), name="memory")
        await operator.leader.acquired.wait()
        operator.vitals.leading = True
        tasks.create_task(operator.copying(), name="copying")
        await wait_for_restore(operator.backups)
        for name, task in operator.tasks.items():
            tasks.create_task(task(), name=name)
        tasks.create_task(_sweep_and_prune(operator), name="sweep and pruning")
        await operator.queue.run()


async def _sweep_and_prune(operator: bootstrap.Operator) -> None:
    """Complete the audit records that a previous leader left unfinished. Then prune, which would slow that down."""
    while True:
        try:
            await operator.complete_audit_records()
        except PortError as error:
            log.warning("the audit trail cannot be read; trying again", problem=str(error))
            await operator.clock.sleep(_AUDIT_RETRY)
        else:
            break
    await operator.pruning()


async def _watched(operator: bootstrap.Operator) -> None:
    await operator.watches.ended()
    msg = "kopf stopped unexpectedly"
    raise RuntimeError(msg)


async def _resync(operator: bootstrap.Operator) -> None:
    pause = min(_FIRST_RESYNC, operator.settings.resync_seconds)
    while True:
        await operator.clock.sleep(timedelta(seconds=pause))
        await operator.resync.compare()
        operator.enqueuer.resync()
        pause = operator.settings.resync_seconds


async def _end(operator: bootstrap.Operator, work: asyncio.Task[None]) -> None:
    """Start nothing new and stop running work before another process can become leader."""
    operator.vitals.leading = False
    left, _ = await asyncio.gather(operator.queue.stop(_WORK_GRACE), operator.watches.stop(_WATCH_GRACE))
    if left:
        log.warning("some objects were still being processed at shutdown", count=left)
    work.cancel()
    (problem,) = await asyncio.gather(work, return_exceptions=True)
    if isinstance(problem, Exception):
        log.error("the operator failed", exc_info=problem)
    await operator.leader.release()
    await operator.http.close()


def _on_signals(stopping: asyncio.Event) -> None:
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stopping.set)


if __name__ == "__main__":
    sys.exit(main())
