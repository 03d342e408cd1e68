"""The audit records alone say what became of a deployment, in the words that the objects have for it."""

from datetime import timedelta

import pytest

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec
from lockflight.api.promotion import Promotion
from lockflight.insight.approvals.ratifications import Ratifications
from lockflight.insight.audit.exceptions import find_exceptions
from lockflight.insight.audit.population import RecordedChange, recorded_changes
from lockflight.insight.audit.queries import Scope
from lockflight.policy.history.outcomes import Outcomes
from tests.workflow.promotions.test_metrics import MeasuredWorld
from tests.workflow.world import PRODUCTION, FakeWorld


def year(world: FakeWorld) -> Scope:
    return Scope(world.clock.now() - timedelta(days=365), world.clock.now() + timedelta(days=1))


def changes(world: FakeWorld) -> tuple[RecordedChange, ...]:
    return recorded_changes(world.records(), year(world).begin, year(world).end)


async def backed_out_in_a_freeze(world: MeasuredWorld) -> None:
    await world.upgrade("production", {})
    await world.freeze()
    await world.advance(hours=1)
    original = {"name": changes(world)[-1].change}
    await world.promote("payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef=original)
    await world.minutes(1)


async def rolled_back_past_another(world: MeasuredWorld) -> None:
    await world.upgrade("production", {})
    await world.advance(hours=1)
    await world.deploy("1.2.0", "production")
    await world.advance(hours=1)
    await world.emergency("back", "payments-1.0.0", "HelmRollback")
    await world.settle()
    await world.approve("back")
    await world.promote("payments-1.0.0", "production", name="b", action="Rollback", changeRequestRef={"name": "back"})
    await world.minutes(1)


async def failed(world: MeasuredWorld) -> None:
    await world.environment("production", PRODUCTION)
    await world.deploy("1.0.0", "production")
    await world.advance(hours=1)
    world.helm.fail("payments-app")
    await world.deploy("1.1.0", "production")


@pytest.mark.parametrize("story", [backed_out_in_a_freeze, rolled_back_past_another, failed])
async def test_records_and_objects_agree(story) -> None:
    await story(world := MeasuredWorld())
    objects = world.cluster.everything()
    outcomes = Outcomes(objects)
    from_objects = {each.metadata.name: outcomes.of_promotion(each) for each in objects if isinstance(each, Promotion)}
    from_records = {change.record.spec.subject.name: change.afterward.describe() for change in changes(world)}
    assert from_records == {name: outcome.describe() for name, outcome in from_objects.items()}
    assert any(words.startswith("Rolled back") for words in from_records.values())


async def test_a_back_out_during_a_freeze_is_marked_and_is_no_freeze_exception() -> None:
    await backed_out_in_a_freeze(world := MeasuredWorld())
    assert [change.freezes for change in changes(world)] == [(), (), ("payments/stop",)]
    assert not world.records(AuditAction.OVERRIDDEN)


@pytest.mark.parametrize(("is_deployed", "carried_out"), [(True, "Deployment of payments 1.0.0"), (False, "no")])
async def test_an_approval_after_a_rejection_is_an_exception(fake: FakeWorld, is_deployed, carried_out) -> None:
    await fake.environment("production", PRODUCTION)
    release = await fake.release("1.0.0")
    for name, person, decision in (("first", "alice", "Rejected"), ("second", "bob", "Approved")):
        await fake.change(name, release)
        await fake.settle()
        await fake.approve(name, person, decision)
        await fake.advance(minutes=1)
    if is_deployed:
        await fake.promote(release, "production", changeRequestRef={"name": "second"})
        await fake.settle()
    (kind,) = find_exceptions(year(fake), changes(fake), fake.records(), (), Ratifications())
    (entry,) = kind.entries
    assert entry.details == ("Rejected by alice (cab) in change first", "Then approved by bob (cab)")
    assert entry.cells[3].startswith(carried_out)


async def test_what_happened_in_production_stays_listed_when_the_environment_gets_a_lower_tier(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    await fake.settle()
    (rules,) = [each for each in fake.records(AuditAction.RULES_CHANGED) if each.spec.subject.name == "production"]

    def later(days: int, action: AuditAction, **facts: object) -> AuditRecord:
        at = f"{rules.spec.instant + timedelta(days=days):%Y-%m-%dT%H:%M:%SZ}"
        return rules.with_fields(
            spec=AuditRecordSpec(**dict(rules.spec) | {"at": at, "action": action, "facts": facts})
        )

    records = [
        rules,
        later(1, AuditAction.ACCESS_GRANTED, environment="production", level="Admin"),
        later(1, AuditAction.UNAUTHORIZED, environment="production", application="payments"),
        later(2, AuditAction.RULES_CHANGED, spec={"tier": "Integration"}),
    ]
    scope = Scope(rules.spec.instant, rules.spec.instant + timedelta(days=3), "Production")
    listed = recorded_changes(records, scope.begin, scope.end, scope.tier)
    exceptions = find_exceptions(scope, listed, records, (), Ratifications())
    assert [kind.key for kind in exceptions] == ["unauthorized", "access"]
