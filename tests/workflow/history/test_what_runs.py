"""Gates, changes, and commands agree on what runs: after a rollback that was refused, and between two clusters."""

import json

import pytest

from lockflight.api.changerequest import ChangeRequest
from lockflight.insight.approvals.brief import what_changes
from tests.unit.cli.fakes import run
from tests.workflow.played_once import played_once
from tests.workflow.promotions.test_waves import approved, regions, versions
from tests.workflow.terminal import _Api
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld

REFUSED = "a webhook refused the request"


@pytest.fixture(params=[("back",), ("back", "again")], ids=["once", "twice"])
async def stranded(request):
    return await after_refused_rollbacks(*request.param)


@played_once
async def after_refused_rollbacks(*names):
    """Production runs 2.1.0, and Helm marks no revision as deployed."""
    world = FakeWorld()
    await world.environment("production", PRODUCTION)
    await approved(world, "2.0.0")
    assert await world.phase(await approved(world, "2.1.0", strategy="HelmRollback")) == "Succeeded"
    await world.change("undo", "payments-2.0.0", "Manual")
    await world.settle()
    await world.approve("undo")
    for name in names:
        world.helm.fail("payments-app", REFUSED)
        await world.promote(
            "payments-2.0.0", "production", name=name, action="Rollback", changeRequestRef={"name": "undo"}
        )
        await world.advance(seconds=10)
        assert await world.phase(name) == "Failed", await world.succeeded_message(name)
    assert "deployed" not in dict(map(reversed, await world.history("production")))
    return world


async def test_a_lower_version_is_still_a_downgrade(stranded):
    promotion = await approved(stranded, "1.0.0", strategy="HelmRollback")
    assert (await stranded.phase(promotion), await stranded.gate(promotion, "Version")) == ("Rejected", "Downgrade")


async def test_a_hotfix_of_what_runs_is_an_upgrade_and_gets_through(stranded):
    release = await stranded.release("2.1.1", type="Hotfix", basedOn={"name": "payments-2.1.0"})
    await stranded.change("fix", release, "HelmRollback")
    promotion = await stranded.promote(release, "production")
    await stranded.advance(seconds=10)
    brief = str(what_changes(ChangeRequest.model_validate(await stranded.raw("ChangeRequest", "fix"))))
    assert ("First installation" in brief, "Adds Deployment" in brief) == (False, False), brief

    await stranded.approve("fix")
    await stranded.advance(seconds=10)
    assert await stranded.phase(promotion) == "Succeeded", await stranded.succeeded_message(promotion)


async def test_a_fix_that_fails_returns_to_what_ran(stranded):
    stranded.helm.fail("payments-app", REFUSED)
    promotion = await approved(stranded, "2.1.1", strategy="HelmRollback")
    assert await stranded.phase(promotion) == "RolledBack", await stranded.succeeded_message(promotion)
    assert (await stranded.history("production"))[-1] == ("2.1.0", "deployed")


async def test_commands_name_the_cluster_that_is_behind():
    world = FakeWorld()
    await world.environment("integration", INTEGRATION)
    await regions(world, PRODUCTION | {"promotesFrom": ["integration"]})
    for version, strategy in (("1.0.0", "Uninstall"), ("1.1.0", "HelmRollback")):
        await world.advance(hours=3)
        release = await world.release(version)
        await world.promote(release, "integration")
        await world.advance(seconds=10)
        await world.change(f"chg-{version}", release, strategy)
        await world.promote(release, "production")
        await world.settle()
        await world.approve(f"chg-{version}")
        await world.advance(seconds=10)
    assert versions(world) == {"eu": "1.1.0", "us": "1.0.0"}

    def printed(*words):
        return run(_Api(world, "jo"), "-n", "payments", *words).stdout

    differences = json.loads(printed("compare", "integration", "production", "-o", "json"))
    assert {tuple(each["clusters"]) for each in differences} == {("us",)}
    assert [(each["integration"], each["production"]) for each in differences if each["what"] == "version"] == [
        ("1.1.0", "1.0.0")
    ]
    assert "payments in us" in printed("compare", "integration", "production")
    assert "1.1.0 runs in eu, 1.0.0 runs in us" in printed("diff", "chg-1.1.0")

    await world.advance(hours=3)
    assert printed("compare", "integration", "production") == "integration and production do not differ\n"
