"""A standard change needs no approval, except to override a freeze. That request reaches those who grant it."""

import pytest

from tests.workflow.company import live

NEW = "change new --assessment small --security-impact none --release"
FREEZE = {
    "reason": "The books are being closed",
    "timeZone": "UTC",
    "end": "2027-02-10T00:00:00",
    "environments": {"tiers": ["Production"]},
    "override": {"approvals": [{"role": "cab", "count": 2}]},
}
PASSED = [{"type": each, "result": "Passed"} for each in ("static-analysis", "unit-tests", "integration-tests")]


@pytest.fixture
async def company(tmp_path):
    """A patch waits for a freeze, and asks to override it."""
    company = await live(tmp_path)
    await company.create("FreezeWindow", "closing", {**FREEZE, "start": "2027-02-01T00:00:00"})
    await company.release("1.0.1", values={"app": {"greeting": "1.0.0"}}, evidence=PASSED)
    await company.settle()
    await company.run("jo", "change new --release payments-1.0.1 --env production --standard patch-upgrade --name fix")
    await company.run("quinn", "sign-off payments-1.0.1-system-test --role qa")
    await company.run("bea", "sign-off payments-1.0.1-uat --role business")
    await company.until("2027-02-04")
    await company.run("jo", "change override fix --freeze closing --reason 'The regulator asks for it'")
    return company


async def test_the_board_finds_the_override_on_its_agenda_and_grants_it(company):
    assert "payments/fix" in await company.run("carl", "cab agenda")
    why = await company.run("jo", "why payments-1.0.1-production", exit_code=None)
    assert "CAB (2 people) to approve change fix" in why

    assert "fix: left out, to be discussed" in await company.run("carl", "cab approve --role cab --yes")
    await company.run("carl", "approve fix --role cab")
    step = (await company.status("ChangeRequest", "fix"))["nextSteps"][0]
    assert (step["who"], step["count"], "carl" in step["barred"]) == ("cab", 1, True)

    await company.run("cora", "approve fix --role cab")
    assert await company.phase("payments-1.0.1-production") == "Succeeded"


async def test_nobody_is_asked_to_override_a_freeze_that_has_ended(company):
    await company.run("petra", "hold --env production --reason Outage")
    await company.until("2027-02-11")
    assert "payments/fix" not in await company.run("carl", "cab agenda")


async def test_the_way_to_another_region_names_its_freeze_and_its_own_route(company):
    company.decide("ChangeRequest", "payments", "fix", "carl", "cora")
    company.cluster.put_namespace("payments-west", stack="payments", environment="west", tier="Production")
    west = {"tier": "Production", "promotesFrom": ["production"], "autoPromote": False}
    await company.create("Environment", "west", west)
    await company.settle()
    await company.approve_rules()
    await company.run("jo", f"{NEW} payments-1.0.1 --env west --strategy Uninstall --name west")
    company.decide("ChangeRequest", "payments", "west", "carl", "cora")
    await company.settle()
    first, _, why, *_ = (await company.run("jo", "why west")).splitlines()
    assert "to promote payments-1.0.1 to west" in first
    assert "it will wait for freeze payments/closing (The books are being closed) until 2027-02-10" in why

    await company.run("jo", "promote payments-1.0.1 --env west")
    said = await company.run("jo", "why payments-1.0.1-west --all")
    assert "TrainNotDue" in said
    assert "route: the usual one" in said
