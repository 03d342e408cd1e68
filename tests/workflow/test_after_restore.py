"""What went live after the last backup still restricts, and people learn how production gets running again."""

from tests.workflow.hubs import Hub, backed_up_hub
from tests.workflow.terminal import run_as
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


async def said(hub: Hub, line: str) -> str:
    return (await run_as(hub, "jo", line.split(), "payments")).output


async def assert_unknown(hub: Hub, last_started: str) -> None:
    """No command and no gate takes production for empty."""
    unknown = f"unknown (last started: {last_started})"
    assert unknown in await said(hub, "board")
    assert unknown in await said(hub, "rollback payments --env production --yes")
    release = await hub.approved_release("1.3.0", "Uninstall")
    assert f"what runs there is {unknown}" in await said(hub, "diff chg-1.3.0")
    promotion = await hub.promote(release, "production")
    await hub.settle()
    assert "NotFirstDeployment" in str(await hub.gate(promotion, "RollbackPlan"))
    assert await runs(hub) == last_started
    refusal = await said(hub, f"emergency deploy {release} --env production --incident INC-1")
    assert "it is not known what runs here" in refusal


async def test_what_was_deployed_after_the_backup_is_unknown_and_not_absent():
    hub = await backed_up_hub()
    await hub.promote("payments-1.1.0", "production")
    await hub.settle()
    hub = await hub.lose()
    await hub.restore()
    await hub.resume()
    await assert_unknown(hub, "1.1.0")


async def created_again(*, survives: bool) -> Hub:
    hub = await backed_up_hub()
    await hub.remove_stack()
    if not survives:
        hub.helm._kept.clear()
    await hub.advance(minutes=5)
    await hub.install()
    await hub.resume()
    return hub


async def test_what_runs_in_a_stack_that_was_created_again_is_unknown_and_not_absent():
    await assert_unknown(await created_again(survives=True), "1.0.0")


async def test_a_stack_that_was_created_again_is_empty_if_helm_says_so():
    assert "unknown" not in await said(await created_again(survives=False), "board")
