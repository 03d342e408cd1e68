"""A hub with an audit trail and an archive, into which tests put objects and records directly."""

import asyncio
import itertools
from collections.abc import Awaitable, Callable, Coroutine
from datetime import timedelta
from typing import Any

from lockflight.api.auditrecord import AuditAction, AuditSubject
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.audit.archive import LEGAL_HOLD_PREFIX, record_line, record_path
from lockflight.policy.audit.chain import AuditEntry
from lockflight.ports.audit import DocumentArchive
from lockflight.workflow.audit.trail import AuditTrail
from lockflight.workflow.runtime.context import Options
from lockflight.workflow.runtime.keys import key_of
from tests.fakes import FakeClock, FakeCluster
from tests.fakes.archive import FakeArchive
from tests.unit.policy.builders import NOW, ROOT, STACK
from tests.unit.workflow.deps import make_deps

_numbers = itertools.count(1)


def entry(action: AuditAction = AuditAction.STARTED, uid: str = "", key: str = "", **facts: Any) -> AuditEntry:
    """Without a UID, it is about a new subject."""
    uid = uid or f"uid-subject-{next(_numbers)}"
    subject = AuditSubject(kind="Promotion", namespace=STACK, name=uid.removeprefix("uid-"), uid=uid)
    return AuditEntry(action, subject, key=key, facts=facts)


class ArchivedHub:
    def __init__(self, *objects: Any, **options: Any) -> None:
        self.clock, self.archive = FakeClock(NOW), FakeArchive()
        self.cluster = FakeCluster(self.clock)
        self.trail = self.new_trail()
        self.deps: Any = make_deps(
            cluster=self.cluster,
            clock=self.clock,
            audit=self.trail,
            options=Options(**options),
            documents=DocumentArchive(self.archive, timedelta(days=1)),
        )
        self.put(*objects)

    def new_trail(self) -> AuditTrail:
        """That of a process that has just started."""
        return AuditTrail(self.cluster, self.clock, ROOT, self.archive, persons=BUILT_IN)

    def restart(self) -> None:
        self.trail = self.deps.audit = self.new_trail()

    def put(self, *objects: Any) -> None:
        for each in objects:
            self.deps.store.put(self.cluster.put(each))

    def current(self, obj: Any) -> Any:
        """The object as the cluster has it now; None if it was deleted."""
        return next((each for each in self.cluster.everything() if key_of(each) == key_of(obj)), None)

    async def seal(self, count: int = 1, stack: str = STACK) -> None:
        for _ in range(count):
            await self.trail.seal(stack, entry())

    def hold(self, stack: str = STACK) -> None:
        self.cluster.annotations.setdefault(ROOT, {})[LEGAL_HOLD_PREFIX + stack] = "lena: case 118"

    def copy_to_archive(self) -> None:
        for record in self.cluster.records():
            self.archive.contents[record_path(record.spec.stack, record.spec.sequence)] = record_line(record)

    def lose_records(self, *numbers: int, stack: str = STACK) -> None:
        for number in numbers:
            self.cluster.delete("AuditRecord", ROOT, f"{stack}-{number:010}")
        self.restart()

    def spoil_record(self, number: int, **spec: Any) -> None:
        """Edit it, by default so that it cannot be parsed."""
        raw = self.cluster.raw("AuditRecord", ROOT, f"{STACK}-{number:010}")
        self.cluster.break_raw(raw | {"spec": raw["spec"] | (spec or {"action": "Nonsense"})})

    def specs(self, action: AuditAction | None = None, stack: str = STACK) -> list[Any]:
        specs = (each.spec for each in self.cluster.records())
        return [each for each in specs if each.stack == stack and action in (None, each.action)]

    def actions(self, stack: str = STACK) -> list[str]:
        return [each.action.value for each in self.specs(stack=stack)]

    def gauge(self, name: str, **labels: str) -> float:
        return float(self.deps.metrics.of(name, **labels)[-1])

    async def run_for(self, forever: Coroutine[Any, Any, None], *pauses: timedelta) -> None:
        """Run a loop of the operator while the clock moves by each of the pauses."""
        task = asyncio.ensure_future(forever)
        for pause in (timedelta(), *pauses):
            self.clock.advance(pause)
            for _ in range(30):
                await asyncio.sleep(0)
        assert not task.done(), task.exception()
        task.cancel()


def after_first_call(port: object, method: str, happens: Callable[[], Awaitable[object] | object]) -> None:
    """Let something happen while the operator waits for the first answer of this method of a fake."""
    original = getattr(port, method)

    async def once(*arguments: Any, **keywords: Any) -> Any:
        setattr(port, method, original)
        answer = await original(*arguments, **keywords)
        if isinstance(result := happens(), Awaitable):
            await result
        return answer

    setattr(port, method, once)
