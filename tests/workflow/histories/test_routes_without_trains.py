"""Routes in a stack without a calendar."""

import pytest

from tests.workflow.histories.test_routes import HOTFIX, runs
from tests.workflow.world import INTEGRATION, PRODUCTION

OTHER_IMAGE = "registry.example/app@sha256:" + "b" * 64
DEFECT = {"defect": "PAY-1"}
SIGNED = {"exit": {"signOffs": [{"role": "business"}]}}


async def deploy(fake, release, environment, **spec):
    promotion = await fake.promote(release, environment, **spec)
    await fake.settle()
    return promotion


async def accept(fake, promotion, decision="Approved"):
    await fake.sign_off(promotion, "bea", decision=decision)
    await fake.settle()


async def ship(fake, name, release, strategy="HelmRollback", environment="production"):
    await fake.change(name, release, strategy, environments=[environment])
    await fake.settle()
    await fake.approve(name)
    await deploy(fake, release, environment, name=name)


async def small_stack(fake, *routes):
    """Integration and production, which both run 1.0.0."""
    await fake.environment("integration", INTEGRATION | SIGNED)
    enabled = {"routes": {"enabled": list(routes)}} if routes else {}
    await fake.environment("production", PRODUCTION | {"promotesFrom": ["integration"]} | enabled)
    release = await fake.release("1.0.0")
    await accept(fake, await deploy(fake, release, "integration"))
    await ship(fake, "first", release, "Uninstall")
    assert await fake.phase("first") == "Succeeded"
    await fake.advance(days=2)
    return release


async def hotfix_behind_next_build(fake, environment="production"):
    await deploy(fake, await fake.release("1.1.0"), "integration")
    fix = await fake.release("1.0.1", **HOTFIX)
    await fake.change("hotfix", fix, "HelmRollback", hotfix=DEFECT, environments=[environment])
    test = await deploy(fake, fix, "integration")
    assert await fake.gate(test, "Version") == "NotAHotfix"
    await fake.approve("hotfix")
    return test, await deploy(fake, fix, environment)


async def test_a_hotfix_needs_no_calendar_but_its_approval_and_its_sign_off(fake):
    await small_stack(fake, "Hotfix")
    test, promotion = await hotfix_behind_next_build(fake)
    assert await fake.gate(promotion, "Order") == "UpstreamNotPassed"
    await accept(fake, test)
    assert await runs(fake, "production") == "1.0.1"


async def test_the_route_of_one_production_environment_does_not_hold_for_another(fake):
    release = await small_stack(fake, "Hotfix")
    await fake.environment("overseas", PRODUCTION | {"promotesFrom": ["integration"]})
    await ship(fake, "second", release, "Uninstall", "overseas")
    test, _ = await hotfix_behind_next_build(fake, "overseas")
    assert await fake.gate(test, "Version") == "NotAHotfix"


async def test_the_route_to_production_does_not_replace_the_change_that_uat_needs(fake):
    await small_stack(fake, "Hotfix")
    await add_uat(fake)
    await fake.edit("Environment", "uat", changeControl=PRODUCTION["changeControl"])
    test, _ = await hotfix_behind_next_build(fake)
    await accept(fake, test)
    assert await fake.phase(await deploy(fake, "payments-1.0.1", "uat")) == "Waiting"
    await fake.change("for-uat", "payments-1.0.1", environments=["uat"])
    await fake.settle()
    await fake.approve("for-uat")
    await fake.settle()
    assert await runs(fake, "uat") == "1.0.1"


# New values after an environment was added in between


async def add_uat(fake, **values):
    await fake.environment("uat", {"tier": "UAT", "autoPromote": False, "promotesFrom": ["integration"]} | SIGNED)
    await fake.edit("Environment", "production", promotesFrom=["uat"], soak="24h", values={"replicas": 3, **values})
    await fake.settle()


@pytest.mark.parametrize(("routes", "phase"), [(["Values"], "Succeeded"), (["Hotfix"], "Waiting"), ([], "Waiting")])
async def test_new_values_skip_an_added_environment_only_on_their_route(fake, routes, phase):
    release = await small_stack(fake, *routes)
    await add_uat(fake)
    await ship(fake, "again", release)
    assert await fake.phase("again") == phase


async def test_the_next_version_has_to_pass_the_added_environment(fake):
    await small_stack(fake, "Values")
    await add_uat(fake)
    release = await fake.release("1.1.0")
    await accept(fake, await deploy(fake, release, "integration"))
    await ship(fake, "next", release)
    assert await fake.gate("next", "Order") == "UpstreamNotPassed"


async def test_new_values_bring_no_other_image(fake):
    release = await small_stack(fake, "Values")
    await add_uat(fake, image=OTHER_IMAGE)
    await ship(fake, "again", release)
    assert await fake.gate("again", "Artifacts") == "ImageNotTestedUpstream"


async def test_a_withdrawn_sign_off_stops_new_values(fake):
    release = await small_stack(fake, "Values")
    await add_uat(fake)
    await accept(fake, f"{release}-integration", "Withdrawn")
    await ship(fake, "again", release)
    assert await fake.gate("again", "Order") == "UpstreamResultWithdrawn"


async def test_a_rejection_in_the_added_environment_stops_new_values(fake):
    release = await small_stack(fake, "Values")
    await add_uat(fake)
    await accept(fake, await deploy(fake, release, "uat"), "Rejected")
    await ship(fake, "again", release)
    assert await fake.gate("again", "Order") == "UpstreamSignOffRejected"
