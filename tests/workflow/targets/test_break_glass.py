"""Break-glass access is recorded as an unauthorized change."""

from dataclasses import replace
from datetime import timedelta

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.policy.changes.unauthorized import MAX_FINDINGS, UnauthorizedWrite
from lockflight.policy.targets.access.guard import BreakGlassSession, TargetNamespace
from lockflight.ports.errors import UnreachableError
from lockflight.workflow.targets.access import unauthorized
from tests.workflow.world import PRODUCTION, FakeWorld

NAME = "payments-production"
LABELS = {"lockflight.dev/stack": "payments", "lockflight.dev/environment": "production"}
RECORD = "unauthorized-production-payments"


@pytest.fixture
async def world() -> FakeWorld:
    made = FakeWorld()
    await made.environment("production", PRODUCTION)
    await made.settle()
    return made


async def broken(world: FakeWorld, by: str, reason: str, *, hours: int = 1) -> str:
    """The end of the opening that was made."""
    until = world.process.deps.clock.now() + timedelta(hours=hours)
    world.cluster.namespaces[NAME] = TargetNamespace(NAME, LABELS, break_glass=BreakGlassSession(by, reason, until))
    await seen(world)
    return f"{until:%Y-%m-%dT%H:%M:%SZ}"


async def seen(world: FakeWorld) -> None:
    world.process.store.put_namespace(world.cluster.namespaces[NAME])
    await unauthorized.reconcile_break_glass(world.process.deps, NAME)
    await world.settle()


async def findings(world: FakeWorld) -> list[tuple[str, str]]:
    return [(row["changedBy"], row["what"]) for row in (await world.status("ChangeRequest", RECORD))["findings"]]


def records(world: FakeWorld) -> list[str]:
    return [change.metadata.name for change in world.process.store.list(ChangeRequest)]


async def test_findings_that_do_not_fit_into_one_record_continue_in_the_next_and_are_recorded_once(
    world: FakeWorld,
) -> None:
    many = [UnauthorizedWrite(f"ConfigMap c{number}", "data differs") for number in range(MAX_FINDINGS + 6)]
    for step in ("found", "found again", "reviewed"):
        for name in records(world) if step == "reviewed" else ():
            await world.review(name)
        await world.settle()
        environment = world.process.store.get(Environment, "payments", "production")
        await unauthorized.record_findings(world.process.deps, environment, "payments", many)
        await world.settle()
        counts = [len((await world.status("ChangeRequest", name))["findings"]) for name in sorted(records(world))]
        assert counts == [MAX_FINDINGS, 6], step


async def test_emergency_access_is_recorded_and_needs_a_review(world: FakeWorld) -> None:
    until = await broken(world, "jo", "INC-1: the queue is stuck")
    assert await findings(world) == [("jo", f"emergency access: by jo until {until}: INC-1: the queue is stuck")]
    status = await world.status("ChangeRequest", RECORD)
    assert (status["phase"], status["subject"]) == ("Review", "unauthorized changes to payments")
    assert status["waitsFor"] == "changed without permission; needs a review"
    assert "lockflight -n payments change review" in status["nextSteps"][0]["command"]


async def test_the_same_emergency_access_causes_no_further_request(world: FakeWorld) -> None:
    await broken(world, "jo", "INC-1")
    before = len(world.cluster.requests)
    await unauthorized.reconcile_break_glass(world.process.deps, NAME)
    assert world.cluster.requests[before:] == []


async def test_further_emergency_access_is_added_to_the_open_record(world: FakeWorld) -> None:
    first = await broken(world, "jo", "INC-1")
    second = await broken(world, "eve", "INC-2", hours=2)
    assert await findings(world) == [
        ("jo", f"emergency access: by jo until {first}: INC-1"),
        ("eve", f"emergency access: by eve until {second}: INC-2"),
    ]
    assert records(world) == [RECORD]


async def test_expired_emergency_access_is_recorded_and_ended(world: FakeWorld) -> None:
    await broken(world, "jo", "INC-1", hours=-1)
    assert [by for by, _ in await findings(world)] == ["jo"]
    assert world.cluster.namespaces[NAME].break_glass is None


@pytest.mark.parametrize("kind", ["AuditRecord", "ChangeRequest"])
async def test_access_that_cannot_be_recorded_ends_on_time_and_is_recorded_later(world: FakeWorld, kind: str) -> None:
    world.cluster.refused["create", kind] = UnreachableError("no answer")
    sessions = []
    for by in ("jo", "eve"):
        now = world.clock.now().replace(microsecond=0)
        sessions.append(BreakGlassSession(by, "INC-1", now + timedelta(seconds=70), since=now))
        world.cluster.namespaces[NAME] = replace(world.cluster.namespaces[NAME], break_glass=sessions[-1])
        await world.settle()
        await world.advance(seconds=60)
        assert world.cluster.namespaces[NAME].break_glass == sessions[-1]
        await world.advance(seconds=10)
        assert world.cluster.namespaces[NAME].break_glass is None
        await world.advance(minutes=1)

    world.cluster.refused.clear()
    await world.restart()
    await world.advance(minutes=1)
    assert await findings(world) == [(each.by, f"emergency access: {each}") for each in sessions]
    times = [(each.by, f"{each.since:%FT%TZ}", f"{each.until:%FT%TZ}") for each in sessions]
    for action in (AuditAction.GUARD_OPENED, AuditAction.GUARD_CLOSED):
        facts = [each.spec.facts for each in world.records(action)]
        assert [(each["openedBy"], each["since"], each["until"]) for each in facts] == times
    assert not world.cluster.namespaces[NAME].guard_changed
