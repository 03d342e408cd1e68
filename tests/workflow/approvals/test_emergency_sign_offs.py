"""An emergency that may skip sign-offs, but has to pass system-test and uat."""

from typing import Any

import pytest

from lockflight.api.environment import Environment
from lockflight.insight.rules.process.conflicts import find_conflicts
from lockflight.insight.rules.process.rules import Process
from lockflight.insight.upgrade.findings import InstalledVersion, findings
from tests.workflow.played_once import played_once
from tests.workflow.world import PRODUCTION, ROOT, SMOKE, UAT, FakeWorld

RELEASE = "payments-1.0.0"
TO_SYSTEM_TEST, TO_UAT, TO_PRODUCTION = (f"{RELEASE}-{name}" for name in ("system-test", "uat", "production"))
NORMAL = PRODUCTION["changeControl"]


def control(*bypass: str, **rule: Any) -> dict[str, Any]:
    return {"changeControl": {**NORMAL, "emergency": {"approvals": [{"role": "ecab"}], "bypass": bypass, **rule}}}


async def stack(uat: dict[str, Any] | None = None, production: dict[str, Any] | None = None) -> FakeWorld:
    world = FakeWorld()
    await world.environment("system-test", UAT | {"tier": "SystemTest", "exit": SMOKE})
    await world.environment("uat", UAT | {"promotesFrom": ["system-test"]} | (uat or {}))
    await world.environment(
        "production", PRODUCTION | {"promotesFrom": ["uat"]} | control("SignOffs") | (production or {})
    )
    return world


@played_once
async def raised(world: FakeWorld | None = None, **spec: Any) -> FakeWorld:
    """The release is verified in system-test, and its emergency waits for approval."""
    world = world or await stack()
    await world.release("1.0.0")
    await world.promote(RELEASE, "system-test")
    await world.settle()
    await world.emergency("inc", RELEASE, **spec)
    await world.promote(RELEASE, "uat")
    await world.settle()
    return world


@played_once
async def approve(world: FakeWorld, decision: str = "Approved") -> None:
    await world.approve("inc", "erin", decision, role="ecab")
    await world.settle()


async def sign_off(world: FakeWorld, promotion: str, decision: str = "Approved") -> None:
    person, role = ("quinn", "qa") if promotion.startswith(TO_SYSTEM_TEST) else ("bea", "business")
    await world.sign_off(promotion, person, role, decision)
    await world.settle()


async def to_production(world: FakeWorld, change: str = "inc") -> str:
    await world.promote(RELEASE, "production", changeRequestRef={"name": change})
    await world.settle()
    return await world.phase(TO_PRODUCTION)


async def order(world: FakeWorld, promotion: str) -> str:
    gates = (await world.status("Promotion", promotion))["gates"]
    return str(next(each["message"] for each in gates if each["name"] == "Order"))


async def owed(world: FakeWorld) -> dict[str, str]:
    debts = (await world.status("ChangeRequest", "inc"))["debts"]
    return {each["upstream"]: each["howToSettle"] for each in debts if "upstream" in each and "settledBy" not in each}


@pytest.mark.parametrize("routes", [{}, {"routes": {"enabled": ["Emergency"]}}])
async def test_an_approved_emergency_skips_each_sign_off_and_owes_it(routes: dict[str, Any]) -> None:
    world = await raised(await stack(production=routes))
    assert await world.phase(TO_UAT) == "Waiting"
    assert (await order(world, TO_UAT)).endswith("once it is approved: see lockflight -n payments why inc")
    await approve(world)
    assert await world.gate(TO_UAT, "Order") == "Bypassed"
    assert (await world.status("Promotion", TO_UAT))["authorization"]["skipped"] == ["SignOffs"]
    assert await to_production(world) == "Succeeded"
    assert await owed(world) == {
        name: f"sign off {RELEASE} in {name}: lockflight -n payments sign-off {RELEASE}-{name} --role {role}"
        for name, role in (("system-test", "qa"), ("uat", "business"))
    }
    await sign_off(world, TO_UAT)
    assert set(await owed(world)) == {"system-test"}
    await sign_off(world, TO_SYSTEM_TEST)
    assert await owed(world) == {}


async def test_a_sign_off_in_uat_does_not_hide_the_debt_for_system_test() -> None:
    world = await raised()
    await approve(world)
    await sign_off(world, TO_UAT)
    assert await to_production(world) == "Succeeded"
    assert set(await owed(world)) == {"system-test"}


@pytest.mark.parametrize(
    ("uat", "production"),
    [({}, control("Soak")), (control("Soak"), {}), ({"changeControl": NORMAL}, {})],
    ids=["production does not list them", "uat does not list them", "uat accepts no emergency"],
)
async def test_only_what_the_rules_list_is_skipped(uat: dict[str, Any], production: dict[str, Any]) -> None:
    world = await raised(await stack(uat, production))
    await approve(world)
    assert await world.gate(TO_UAT, "Order") == "UpstreamNotPassed"


async def test_no_other_gate_is_skipped_before_production() -> None:
    world = await raised(await stack({"soak": "1h"}, control("SignOffs", "Soak")))
    await approve(world)
    assert (await world.phase(TO_UAT), await world.gate(TO_UAT, "Soak")) == ("Waiting", "Soaking")


async def test_an_emergency_that_production_does_not_accept_skips_nothing() -> None:
    world = await raised()
    await world.edit(
        "ChangeRequest", "inc", incident={"id": "I", "severity": "Sev3", "openedAt": "2026-12-01T08:00:00Z"}
    )
    await world.settle()
    await approve(world)
    assert await world.gate(TO_UAT, "Order") == "UpstreamNotPassed"


@pytest.mark.parametrize("is_canceled", [True, False], ids=["canceled", "approval withdrawn"])
async def test_a_release_gains_nothing_from_an_emergency_that_ends_half_way(is_canceled: bool) -> None:
    world = await raised()
    await approve(world)
    await sign_off(world, TO_UAT)
    if is_canceled:
        await world.edit("ChangeRequest", "inc", cancel={"reason": "the incident is over"})
    else:
        await approve(world, "Withdrawn")
    await world.delete("Promotion", TO_UAT)
    await world.change("chg", RELEASE)
    await world.settle()
    await world.approve("chg")
    assert await to_production(world, "chg") == "Waiting"
    assert (await order(world, TO_PRODUCTION)).startswith(f"{RELEASE} is not signed off in system-test yet")
    assert f"why {TO_SYSTEM_TEST}" in await world.succeeded_message(TO_PRODUCTION)
    await sign_off(world, TO_SYSTEM_TEST)
    assert await world.phase(TO_PRODUCTION) == "Succeeded"


async def test_a_rejection_after_the_skip_stops_the_emergency() -> None:
    world = await raised()
    await approve(world)
    await sign_off(world, TO_SYSTEM_TEST, "Rejected")
    assert await to_production(world) == "Rejected"
    assert await world.gate(TO_PRODUCTION, "Order") == "UpstreamSignOffRejected"


@pytest.mark.parametrize("afterwards", ["deleted", "promoted again"])
async def test_a_rejection_is_not_skipped_once_its_promotion_is_no_longer_the_latest(afterwards: str) -> None:
    world = await raised()
    await sign_off(world, TO_SYSTEM_TEST, "Rejected")
    if afterwards == "deleted":
        await world.delete("Promotion", TO_SYSTEM_TEST)
    else:
        await world.promote(RELEASE, "system-test", name=f"{TO_SYSTEM_TEST}-2")
    await world.settle()
    await approve(world)
    await world.promote(RELEASE, "uat", name="again")
    await world.settle()
    assert await world.running("uat") == {}
    assert "in system-test was rejected" in await order(world, "again")
    if afterwards == "promoted again":
        await sign_off(world, f"{TO_SYSTEM_TEST}-2")
        assert await world.running("uat") == {"app": "1.0.0"}


@pytest.mark.parametrize("decision", ["Withdrawn", "Rejected"])
async def test_a_sign_off_that_was_taken_back_is_not_skipped(decision: str) -> None:
    world = await raised(await stack({"soak": "1h"}, control("SignOffs", "Order", orderDownTo="SystemTest")))
    await sign_off(world, TO_SYSTEM_TEST)
    await sign_off(world, TO_SYSTEM_TEST, decision)
    await approve(world)
    assert await to_production(world) == "Waiting"
    assert await world.running("uat") == {}


@pytest.mark.parametrize(
    ("uat", "production", "changes", "stops"),
    [
        ({}, {}, True, False),
        ({}, control("Soak"), False, False),
        (control("SignOffs"), {}, False, False),
        (control("Soak"), {}, False, True),
        ({"changeControl": NORMAL}, {}, False, True),
        ({"changeControl": NORMAL}, control("SignOffs", "Order", orderDownTo="SystemTest"), False, False),
    ],
)
async def test_the_checks_say_where_it_skips_and_where_it_stops(
    uat: dict[str, Any], production: dict[str, Any], changes: bool, stops: bool
) -> None:
    world = await stack(uat, production)
    rules, now = [each for each in await world.objects() if isinstance(each, Environment)], world.clock.now()
    installation = InstalledVersion(root=ROOT, stored=[(each.dump(), each) for each in rules])
    listed = [each.subject for each in findings(installation, "1.0.0", now) if each.reason == "SkipsEarlierSignOffs"]
    assert listed == ["Environment uat"] * changes
    notes = [each.rule for each in find_conflicts(Process(rules, ROOT, now), None) if "system-test" in each.message]
    assert notes == ["Environment payments/uat"] * stops
