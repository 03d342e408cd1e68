"""Crashes and lost answers at every call that changes something."""

import pytest

from lockflight.policy.plans.model import HelmStatus, Revision
from tests.trails import verify_records
from tests.workflow.faults import Killed, Kind, Strike
from tests.workflow.scenarios import ENVIRONMENTS, SCENARIOS, Scenario, end, repeated_revisions
from tests.workflow.world import FakeWorld


@pytest.mark.parametrize("kind", ["before", "during", "after", "lost"])
@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda s: s.__name__)
async def test_a_crash_at_any_write_leads_to_the_same_result(scenario: Scenario, kind: Kind) -> None:
    undisturbed = FakeWorld()
    await scenario(undisturbed)
    ready = len(undisturbed.faults.calls)
    await undisturbed.settle()
    calls, wanted = undisturbed.faults.calls, await end(undisturbed, undisturbed.records())
    # Requests are atomic: a crash during one is the same as a crash before or after it.
    points = [
        at for at in range(ready + 1, len(calls) + 1) if kind != "during" or at in undisturbed.faults.interruptible
    ]
    assert points
    for at in points:
        world = FakeWorld()
        await scenario(world)
        assert len(world.faults.calls) == ready
        world.faults.strike = Strike(at, kind)
        killed = set()
        try:
            await world.settle()
        except Killed:
            killed = {_name(each) for each in _revisions(world) if each.status is HelmStatus.PENDING_INSTALL}
            await world.restart()
        await world.advance(minutes=1)
        where = f"{kind} call {at}, {calls[at - 1]}"
        assert world.faults.strike is None, where
        assert await end(world, world.records()) == wanted, where
        # Helm marks a first installation as superseded even if it has never ended.
        assert repeated_revisions(each for each in _revisions(world) if _name(each) not in killed) == [], where
        assert verify_records(world.stack, world.records()) == (), where


def _revisions(world: FakeWorld) -> list[Revision]:
    names = [(world.target(e), f"{world.stack}-{c}") for e in ENVIRONMENTS for c in ("app", "api", "web")]
    return [kept.revision for place in names for kept in world.helm.history(*place)]


def _name(revision: Revision) -> tuple[str, str, int]:
    return revision.promotion_uid, revision.helm_release, revision.revision
