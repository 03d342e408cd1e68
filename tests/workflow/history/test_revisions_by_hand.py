"""Helm revisions that were created by hand, some with copied or forged labels."""

from dataclasses import replace

from lockflight.policy.plans.model import HelmStatus
from tests.workflow.world import INTEGRATION, SMOKE, FakeWorld

PLACE = ("payments-integration", "payments-app")


async def ran(fake: FakeWorld, *versions: str) -> None:
    """These were promoted to integration and verified there."""
    await fake.environment("integration", {**INTEGRATION, "exit": SMOKE})
    for version in versions:
        await fake.promote(await fake.release(version), "integration")
        await fake.settle()


async def failing(fake: FakeWorld, version: str) -> str:
    """Run a promotion whose Helm test fails. Returns the final message."""
    fake.helm.fail_test("payments-app")
    name = await fake.promote(await fake.release(version), "integration")
    await fake.settle()
    return await fake.succeeded_message(name)


async def test_a_promotion_waits_for_a_manual_helm_upgrade(fake: FakeWorld) -> None:
    await ran(fake, "1.0.0")
    fake.helm.upgrade_by_hand(*PLACE, HelmStatus.PENDING_UPGRADE)
    name = await fake.promote(await fake.release("1.1.0"), "integration")
    await fake.settle()
    assert await fake.gate(name, "Concurrency") == "HelmLocked"
    assert "helm rollback payments-app --namespace payments-integration" in await fake.succeeded_message(name)
    assert fake.helm.history(*PLACE)[-1].revision.status is HelmStatus.PENDING_UPGRADE
    fake.helm.mark(*PLACE, HelmStatus.FAILED)
    await fake.advance(minutes=1)
    assert await fake.phase(name) == "Succeeded"


async def test_a_rollback_skips_a_manual_revision(fake: FakeWorld) -> None:
    await ran(fake, "1.0.0")
    fake.helm.upgrade_by_hand(*PLACE, greeting="by hand")
    assert "every component is back at its last verified revision" in await failing(fake, "1.1.0")
    running = fake.helm.deployed(*PLACE)
    assert running is not None
    assert running.values is not None
    assert running.values["greeting"] == "1.0.0"


async def test_a_manual_deployment_over_a_failing_promotion_is_kept(fake: FakeWorld) -> None:
    await ran(fake, "1.0.0")
    fake.helm.on_test = lambda: fake.helm.upgrade_by_hand(*PLACE, greeting="by hand")
    said = await failing(fake, "1.1.0")
    assert "revision 3 of payments-app was not created by Lockflight and is left as it is" in said
    assert [call for call, _ in fake.helm.calls].count("rollback") == 0


async def test_a_rollback_ignores_a_revision_with_forged_labels(fake: FakeWorld) -> None:
    await ran(fake, "1.0.0")
    verified = fake.helm.history(*PLACE)[0].revision
    fake.helm.put("payments-integration", replace(verified, revision=7, status=HelmStatus.SUPERSEDED))
    await failing(fake, "1.1.0")
    rows = (await fake.status("Promotion", "payments-1.1.0-integration"))["components"]
    assert rows[0]["previousRevision"] == 1


async def test_a_rollback_refuses_a_revision_whose_record_was_changed(fake: FakeWorld) -> None:
    await ran(fake, "1.0.0")
    fake.helm.forge(*PLACE, 1, image="evil")
    said = await failing(fake, "1.1.0")
    assert "revision 1 of Helm release payments-app in payments-integration is not what Lockflight deployed" in said
    assert "last verified revision" not in said
    assert await fake.running("integration") == {"app": "1.1.0"}


async def test_revisions_are_recognized_after_their_promotions_were_deleted(fake: FakeWorld) -> None:
    await ran(fake, "1.0.0", "1.1.0")
    await failing(fake, "1.2.0")
    for version in ("1.0.0", "1.1.0", "1.2.0"):
        await fake.delete("Promotion", f"payments-{version}-integration")
    await fake.restart()
    await failing(fake, "1.3.0")
    rows = (await fake.status("Promotion", "payments-1.3.0-integration"))["components"]
    assert rows[0]["previousRevision"] == 4


async def test_a_lock_that_was_cleared_is_reported(fake: FakeWorld) -> None:
    await ran(fake, "1.0.0")
    await fake.promote(await fake.release("1.1.0"), "integration")
    await fake.until_hanging()
    await fake.kill()
    fake.helm.mark(*PLACE, HelmStatus.PENDING_UPGRADE)
    await fake.restart()
    assert await fake.phase("payments-1.1.0-integration") == "Succeeded"
    (told,) = [event for event in fake.events.events if event.reason == "HelmLockCleared"]
    assert "revision 2 of Helm release payments-app" in told.message
