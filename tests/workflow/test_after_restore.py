"""What went live after the last backup still restricts, and people learn how production gets running again."""

from tests.workflow.hubs import Hub, backed_up_hub
from tests.workflow.test_clusters import THERE
from tests.workflow.world import PRODUCTION

EMERGENCY = {
    "severities": ["Sev1"],
    "approvals": [{"role": "ecab", "count": 1}],
    "bypass": ["Order", "Soak", "SignOffs"],
}


async def runs(hub: Hub) -> str:
    return max(await hub.helm.revisions(THERE, "payments"), key=lambda each: each.revision).version


async def allow_emergencies(hub: Hub) -> None:
    await hub.edit("Environment", "production", changeControl={**PRODUCTION["changeControl"], "emergency": EMERGENCY})
    await hub.edit("Environment", "integration", autoPromote=False)


async def restored_after_a_fix() -> Hub:
    """1.2.0 is approved. 1.1.1, which was built later, has gone live in an emergency after the last backup."""
    hub = await backed_up_hub()
    await allow_emergencies(hub)
    candidate = await hub.release("1.2.0")
    await hub.advance(days=1)
    fix = await hub.release("1.1.1")
    for release in (fix, candidate):
        await hub.promote(release, "integration")
        await hub.settle()
        promotion = await hub.promote(release, "uat")
        await hub.settle()
        await hub.sign_off(promotion, "carol")
        await hub.settle()
    await hub.change("train", candidate, "HelmRollback")
    await hub.settle()
    await hub.approve("train")
    await hub.advance(minutes=1)
    await hub.back_up()
    await hub.emergency("inc", fix, "HelmRollback")
    await hub.promote(fix, "production")
    await hub.settle()
    await hub.approve("inc", "erin", role="ecab")
    await hub.advance(minutes=10)
    hub = await hub.lose()
    await allow_emergencies(hub)
    assert (await hub.restore()).state == "Done"
    await hub.resume()
    return hub


async def test_a_fix_from_after_the_backup_is_not_undone_under_earlier_approvals():
    hub = await restored_after_a_fix()
    promotion = await hub.promote("payments-1.2.0", "production")
    await hub.resume()
    assert await runs(hub) == "1.1.1"
    assert "FixNotIncluded" in str(await hub.gate(promotion, "Version"))


async def test_no_lower_version_replaces_what_went_live_after_the_backup_and_was_lost():
    hub = await restored_after_a_fix()
    hub.helm._kept.clear()
    promotion = await hub.promote("payments-1.1.0", "production")
    await hub.resume()
    assert not await hub.helm.revisions(THERE, "payments")
    assert "Downgrade" in str(await hub.gate(promotion, "Version"))
