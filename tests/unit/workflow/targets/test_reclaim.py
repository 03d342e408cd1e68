"""Taking over the fields that somebody added, while their workload is still being rolled out."""

import asyncio
from datetime import timedelta

from lockflight.policy.plans.model import HelmStatus, Revision
from lockflight.ports.errors import ConflictError
from lockflight.workflow.targets.deployers import prepare
from tests.unit.workflow.deps import make_deps
from tests.waiting import until


async def test_it_outlasts_a_controller_that_keeps_writing_the_status(monkeypatch):
    deps, reclaimed = make_deps(), []
    quiet_at = deps.clock.now() + timedelta(seconds=2)

    async def attempt(*_):
        if deps.clock.now() < quiet_at:
            raise ConflictError("web")
        reclaimed.append("web")

    monkeypatch.setattr(prepare, "_reclaim_once", attempt)
    task = asyncio.create_task(
        prepare.reclaim_fields(deps, "shop", "web", [Revision("web", 1, HelmStatus.DEPLOYED)], None)
    )
    while not task.done():
        await until(lambda: task.done() or deps.clock.sleepers)
        deps.clock.advance(timedelta(seconds=1))
    assert reclaimed == ["web"]
