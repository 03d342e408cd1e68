"""What the audit trail keeps about a release: through pruning, archiving, a restore, and an upgrade."""

from datetime import timedelta

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.policy.audit.release_records import MAX_PROMOTIONS, ReleaseRecords
from tests.workflow.hubs import Hub, backed_up_hub
from tests.workflow.played_once import played_once
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld

AFTER_INTEGRATION = PRODUCTION | {"promotesFrom": ["integration"]}


async def _deploy(world: FakeWorld, version: str, environment: str = "integration", **spec: object) -> str:
    release = await world.release(version, **spec)
    await world.promote(release, environment)
    await world.advance(minutes=1)
    return release


async def _prune(world: FakeWorld, release: str) -> dict:
    """Delete a release with its promotions. Returns its spec."""
    spec = (await world.raw("Release", release))["spec"]
    for each in await world.objects():
        if each.kind == "Promotion" and each.spec.release_ref.name == release:
            await world.delete("Promotion", each.metadata.name)
    await world.delete("Release", release)
    await world.restart()
    return spec


async def _roll_back(world: FakeWorld, release: str) -> str:
    # Helm keeps ten revisions, its fake all of them.
    del world.helm._kept["payments-integration", "payments-app"][:-10]
    promotion = await world.promote(release, "integration", name="back", action="Rollback")
    await world.advance(minutes=1)
    return promotion


@played_once
async def _approved(world: FakeWorld) -> str:
    """1.0.0 has passed integration, and its change for production is approved."""
    await world.environment("integration", INTEGRATION)
    await world.environment("production", AFTER_INTEGRATION)
    release = await _deploy(world, "1.0.0")
    await world.change("chg", release)
    await world.settle()
    await world.approve("chg")
    await world.advance(minutes=1)
    return release


async def _is_approved(world: FakeWorld) -> bool:
    return (await world.status("ChangeRequest", "chg"))["phase"] == "Scheduled"


@pytest.mark.parametrize("later_releases", [1, MAX_PROMOTIONS + 1])
async def test_no_rollback_crosses_a_pruned_irreversible_release(fake, later_releases):
    await fake.environment("integration", INTEGRATION)
    first, migration = await _deploy(fake, "1.0.0"), await _deploy(fake, "1.1.0", irreversible=["app"])
    for number in range(later_releases):
        await _deploy(fake, f"1.2.{number}")
    await _prune(fake, migration)

    assert await fake.gate(await _roll_back(fake, first), "RollbackPlan") == "Irreversible"


@pytest.mark.parametrize("later_releases", [2, 11], ids=["in Helm's history", "beyond Helm's history"])
async def test_a_rollback_returns_to_a_pruned_release_that_was_created_again(fake, later_releases):
    await fake.environment("integration", INTEGRATION)
    first = await _deploy(fake, "1.0.0")
    for number in range(later_releases):
        await _deploy(fake, f"1.1.{number}")
    await fake.create("Release", first, await _prune(fake, first))
    await fake.settle()

    assert await fake.phase(await _roll_back(fake, first)) == "Succeeded"
    assert await fake.running("integration") == {"app": "1.0.0"}


async def test_a_release_that_was_created_again_stays_behind_an_irreversible_one(fake, monkeypatch):
    monkeypatch.setattr("lockflight.policy.audit.release_records.MAX_PROMOTIONS", 4)
    await fake.environment("integration", INTEGRATION)
    first, _ = await _deploy(fake, "1.0.0"), await _deploy(fake, "1.1.0", irreversible=["app"])
    await _deploy(fake, "1.2.0")
    await fake.create("Release", first, await _prune(fake, first))
    # Neither the record nor Helm's history reaches back that far any more.
    for number in range(11):
        await _deploy(fake, f"1.3.{number}")

    back = await _roll_back(fake, first)

    assert await fake.running("integration") == {"app": "1.3.10"}
    assert await fake.gate(back, "RollbackPlan") == "Irreversible"


async def test_a_release_that_was_created_again_has_passed_nothing_and_vouches_for_no_other_version(fake):
    first = await _approved(fake)
    for version in ("1.1.0", "1.2.0"):
        await _deploy(fake, version)
    spec = await _prune(fake, first)
    await fake.create("Release", first, spec)
    await fake.create("Release", "other", spec | {"version": "0.9.0"})

    onward = await fake.promote(first, "production")
    back = await _roll_back(fake, "other")

    assert await fake.gate(onward, "Order") == "UpstreamNotPassed"
    assert await fake.gate(back, "Order") == "NeverVerifiedInEnvironment"


async def test_pruning_a_failed_promotion_does_not_lower_the_risk(fake):
    await fake.environment("production", PRODUCTION)
    fake.helm.fail("payments-app")
    await fake.change("first", failed := await fake.release("1.0.0"))
    await fake.promote(failed, "production")
    await fake.settle()
    await fake.approve("first")
    await fake.advance(minutes=1)
    await fake.change("chg", await fake.release("1.0.1"))
    await fake.settle()
    (before,) = (await fake.status("ChangeRequest", "chg"))["plans"]
    assert any("failed" in each for each in before["riskReasons"])

    await fake.delete("Promotion", f"{failed}-production")
    await fake.settle()

    assert (await fake.status("ChangeRequest", "chg"))["plans"] == [before]


@pytest.mark.parametrize("event", ["failure", "rejection"])
async def test_a_failure_or_a_rejection_elsewhere_voids_the_approval_even_if_the_operator_sees_it_last(fake, event):
    release = await _approved(fake)
    if event == "failure":
        await fake.edit("Environment", "integration", values={"app": {"greeting": "again"}})
        fake.helm.fail("payments-app")
        await fake.promote(release, "integration", name="again")
        await fake.advance(minutes=1)
    else:
        await fake.change("second", release)
        await fake.settle()
        await fake.approve("second", "bob", "Rejected")

    promotion = await fake.promote(release, "production", changeRequestRef={"name": "chg"})
    await fake.restart()
    await fake.advance(minutes=1)
    assert await fake.gate(promotion, "ChangeControl") == "ApprovalsMissing"

    await fake.approve("chg")
    await fake.advance(minutes=1)
    assert await fake.phase(promotion) == "Succeeded"


async def test_a_rehearsed_rollback_voids_no_approval(fake):
    await fake.environment("integration", INTEGRATION)
    earlier = await _deploy(fake, "0.9.0")
    await _approved(fake)

    assert await fake.phase(await _roll_back(fake, earlier)) == "Succeeded"

    assert len(fake.records(AuditAction.ADVERSE_EVENT)) == 1
    assert await _is_approved(fake)


@pytest.mark.parametrize("is_rejected_first", [True, False])
async def test_an_upgrade_voids_only_approvals_from_before_the_event(fake, monkeypatch, is_rejected_first):
    async def reject() -> None:
        await fake.change("second", "payments-1.0.0")
        await fake.settle()
        await fake.approve("second", "bob", "Rejected")
        await fake.advance(minutes=1)

    with monkeypatch.context() as as_in_0_2_0:
        as_in_0_2_0.setattr("lockflight.workflow.changes.gather.with_voiding_events", lambda change, *_: change)
        await _approved(fake)
        await reject()
        if is_rejected_first:
            await fake.approve("chg", "alice", "Withdrawn")
            await fake.approve("chg", "bob")
            await fake.advance(minutes=1)
        assert await _is_approved(fake)

    await fake.restart()
    await fake.advance(minutes=1)

    assert await _is_approved(fake) == is_rejected_first


async def test_an_upgrade_dates_the_hold_of_a_canceled_change_by_its_end(fake, monkeypatch):
    with monkeypatch.context() as as_in_0_2_0:
        as_in_0_2_0.setattr("lockflight.workflow.audit.release_record.adverse_entries", lambda *_: [])
        await _approved(fake)
        await fake.edit("ChangeRequest", "chg", hold={"reason": "later"}, cancel={"reason": "never"})
        await fake.settle()
    canceled_at = fake.clock.now()
    fake.clock.advance(timedelta(days=30))

    await fake.restart()
    await fake.settle()

    (event,) = (await fake.process.deps.audit.release_records("payments")).adverse_events("payments").values()
    assert event.event.type == "Held"
    assert event.at <= canceled_at


async def test_an_upgrade_does_not_raise_the_risk_for_a_failure_that_was_pruned_before(fake):
    await fake.environment("integration", INTEGRATION)
    fake.helm.fail("payments-app")
    await _deploy(fake, "1.0.0")
    specs = [each.spec for each in fake.records()]
    as_in_0_2_0 = [each.with_fields(facts={k: v for k, v in each.facts.items() if k != "reversible"}) for each in specs]

    failed = [ReleaseRecords(each).promotions("payments", "integration")[0].failed for each in (specs, as_in_0_2_0)]

    assert failed == [True, False]


async def test_a_restore_does_not_bring_back_a_change_without_its_hold():
    old = await backed_up_hub()
    (change,) = (each.metadata.name for each in await old.objects() if _is_for(each, "payments-1.1.0"))
    await old.edit("ChangeRequest", change, hold={"reason": "wait for the vendor"})
    await old.settle()
    new = await old.lose()
    await new.restore()
    await new.resume()

    promotion = await new.promote("payments-1.1.0", "production")
    await new.settle()

    assert await new.gate(promotion, "ChangeControl") == "NoMatchingChange"
    await new.change("anew", "payments-1.1.0", "HelmRollback")
    await new.settle()
    assert "wait for the vendor" in str((await new.status("ChangeRequest", "anew"))["history"])


def _is_for(obj, release: str) -> bool:
    return obj.kind == "ChangeRequest" and obj.spec.release == release


async def test_what_was_verified_after_the_backup_is_no_proof():
    old = await backed_up_hub()
    await old.promote("payments-1.1.0", "production")
    await old.advance(minutes=1)
    new = await old.lose()
    await new.restore()
    await new.resume()

    records = await new.process.deps.audit.release_records("payments")

    promotions = records.promotions("payments", "production")
    assert {each.version: (bool(each.verified_at), each.reversible) for each in promotions} == {
        "1.0.0": (True, True),
        "1.1.0": (False, None),
    }


async def test_the_record_outlives_the_records_that_are_archived():
    async def record() -> tuple:
        await hub.restart()
        records = await hub.process.deps.audit.release_records("payments")
        promotions = records.promotions("payments", "production")
        return [(each.version, each.verified_at) for each in promotions], records.adverse_events("payments")

    hub = await Hub().set_up()
    await hub.change("rejected", await hub.release("1.2.0"), "HelmRollback")
    await hub.settle()
    await hub.approve("rejected", "bob", "Rejected")
    await hub.settle()
    before = await record()
    assert all(before)

    for version in ("2.0.0", "3.0.0"):
        hub.clock.advance(timedelta(days=91))
        await _deploy(hub, version)
        for _ in range(3):
            await hub.archiver().round()
        assert not hub.records(AuditAction.ADVERSE_EVENT)
        assert await record() == before
