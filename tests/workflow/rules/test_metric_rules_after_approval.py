"""The queries and their servers are part of what was approved."""

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.policy.promotions.analysis.servers import MetricsServer
from tests.workflow.promotions.test_metrics import ERRORS, WATCH, MeasuredWorld, verified
from tests.workflow.rules.test_governance import BASE, HERE, _approved, _decide, _stack, _state_in_audit
from tests.workflow.world import PRODUCTION, UAT


@pytest.mark.parametrize("field", ["soakMetrics", "watch"])
async def test_dropping_a_check_after_the_approval_needs_a_new_approval(field):
    world = MeasuredWorld()
    await world.environment("uat", UAT)
    rules = {"promotesFrom": ["uat"], "soak": "10m", "soakMetrics": [ERRORS], **WATCH}
    await world.environment("production", PRODUCTION | rules)
    await world.sign_off(await world.deploy("1.0.0", "uat"), "bea")
    await world.settle()
    world.prometheus.report(0.2 if field == "soakMetrics" else 0)
    promotion = await world.deploy("1.0.0", "production", exists=True)
    await world.minutes(2)
    assert await world.gate(promotion, "Soak") == ("UnhealthyUpstream" if field == "soakMetrics" else "Soaking")

    await world.edit("Environment", "production", **{field: None})
    await world.minutes(12)

    assert await world.running("production") == {}


async def test_the_audit_trail_shows_which_server_judged_a_release():
    world = MeasuredWorld()
    await world.environment("production", PRODUCTION | verified())
    await world.settle()
    world.servers = (MetricsServer(name="main", url="http://staging.example"),)
    await world.restart()
    await world.deploy("1.0.0", "production")
    await world.minutes(4)

    assert world.records(AuditAction.VERIFIED)
    assert "staging.example" in str([record.spec.facts for record in world.records()])


async def approved_with_watch():
    world = MeasuredWorld()
    await world.environment("production", PRODUCTION | WATCH)
    await world.change("chg", await world.release("1.0.0"))
    await world.settle()
    await world.approve("chg")
    await world.settle()
    return world


@pytest.mark.parametrize(("name", "gate"), [("main", "ApprovalsMissing"), ("unused", "Passed")])
async def test_an_approval_is_for_the_servers_that_the_environment_asks(name, gate):
    world = await approved_with_watch()
    world.servers = (MetricsServer(name=name, url="http://staging.example"), *world.servers)
    await world.restart()
    promotion = await world.promote("payments-1.0.0", "production")
    await world.settle()
    assert await world.gate(promotion, "ChangeControl") == gate


async def test_other_servers_need_a_new_approval_of_the_baseline():
    world = MeasuredWorld()
    promotion = await _stack(world)
    _decide(world, BASE, "ann", "ben")
    await world.settle()
    world.servers = (MetricsServer(name="main", url="http://staging.example"),)
    await world.restart()
    _decide(world, HERE, "ann", "ben")
    await world.settle()
    assert await world.gate(promotion, "Rules") == "RuleApprovalsMissing"
    assert _state_in_audit(world, BASE[2]).startswith("not approved")

    _decide(world, BASE, "ann", "ben")
    await world.settle()
    assert (_approved(world, BASE)[0], await world.phase(promotion)) == ("True", "Succeeded")


async def without_contexts(deps, change, plans, environments):
    return plans


@pytest.mark.parametrize("is_seen_before", [False, True])
async def test_an_approval_from_before_the_upgrade_counts_for_the_checks_of_its_time(is_seen_before, monkeypatch):
    with monkeypatch.context() as earlier_version:
        earlier_version.setattr("lockflight.workflow.changes.gather.with_contexts", without_contexts)
        world = await approved_with_watch()
    if is_seen_before:
        await world.restart()
        await world.settle()
        assert (await world.status("ChangeRequest", "chg"))["phase"] == "Scheduled"

    await world.edit("Environment", "production", watch=None)
    promotion = await world.promote("payments-1.0.0", "production")
    await world.settle()
    assert await world.gate(promotion, "ChangeControl") == "ApprovalsMissing"

    await world.edit("Environment", "production", **WATCH)
    await world.settle()
    assert await world.phase(promotion) == "Succeeded"


async def test_an_upgrade_keeps_an_approval_if_checks_were_only_added_since(monkeypatch):
    with monkeypatch.context() as earlier_version:
        earlier_version.setattr("lockflight.workflow.changes.gather.with_contexts", without_contexts)
        world = MeasuredWorld()
        await world.environment("production", PRODUCTION)
        await world.change("chg", await world.release("1.0.0"))
        await world.settle()
        await world.approve("chg")
        await world.settle()
        await world.edit("Environment", "production", **WATCH)
        await world.settle()

    await world.restart()
    promotion = await world.promote("payments-1.0.0", "production")
    await world.settle()
    assert await world.phase(promotion) == "Succeeded"
