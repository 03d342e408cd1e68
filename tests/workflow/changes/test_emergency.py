"""Emergencies: what they skip, and the resulting debts."""

from typing import Any

import pytest

from tests.workflow.played_once import played_once
from tests.workflow.world import SMOKE, UAT, FakeWorld

RULE = {
    "approvals": [{"role": "ecab"}],
    "bypass": ["Soak", "Cadence", "ChangeWindow", "SignOffs", "Evidence"],
    "ratify": {"approvals": [{"role": "cab", "count": 2}]},
}
PRODUCTION: dict[str, Any] = {
    "tier": "Production",
    "promotesFrom": ["uat"],
    "soak": "24h",
    "entry": {"evidence": ["unit-tests"]},
    "changeControl": {"normal": {"approvals": [{"role": "cab", "count": 1}]}, "emergency": RULE},
}
RELEASE, TO_UAT, TO_PRODUCTION = "payments-1.0.0", "payments-1.0.0-uat", "payments-1.0.0-production"


@pytest.fixture
@played_once
async def world() -> FakeWorld:
    """A release without evidence that is in UAT, verified and not signed off, and an emergency that needs it."""
    made = FakeWorld()
    await made.environment("uat", UAT | {"exit": SMOKE})
    await made.environment("production", PRODUCTION)
    await made.release("1.0.0", evidence=[])
    await made.promote(RELEASE, "uat")
    await made.settle()
    await made.emergency("chg-77", RELEASE)
    await made.promote(RELEASE, "production", changeRequestRef={"name": "chg-77"})
    await made.settle()
    return made


@played_once
async def let_through(world: FakeWorld) -> None:
    await world.approve("chg-77", "erin", role="ecab")
    await world.settle()


async def debts(world: FakeWorld, name: str = "chg-77") -> dict[str, dict[str, Any]]:
    return {row["gate"]: row for row in (await world.status("ChangeRequest", name))["debts"]}


async def owed(world: FakeWorld) -> set[str]:
    return {gate for gate, row in (await debts(world)).items() if "settledBy" not in row}


async def test_an_emergency_waits_only_for_its_own_approvals(world: FakeWorld) -> None:
    assert await world.phase(TO_PRODUCTION) == "Waiting"
    assert (await world.status("ChangeRequest", "chg-77"))["approvalsSummary"] == "0/1 ecab"
    assert '"role":"ecab"' in (await world.status("ChangeRequest", "chg-77"))["howToApprove"]
    await world.approve("chg-77", "alice")
    await world.approve("chg-77", "bob")
    await world.settle()
    assert await world.phase(TO_PRODUCTION) == "Waiting"
    await let_through(world)
    assert await world.phase(TO_PRODUCTION) == "Succeeded"


async def test_skipped_gates_are_shown_as_debts_with_a_due_date(world: FakeWorld) -> None:
    await let_through(world)
    assert {gate: await world.gate(TO_PRODUCTION, gate) for gate in ("Order", "Soak", "Evidence", "Cadence")} == {
        "Order": "Bypassed",
        "Soak": "Bypassed",
        "Evidence": "Bypassed",
        "Cadence": "NotApplicable",
    }
    rows = await debts(world)
    assert set(rows) == {"SignOffs", "Soak", "Evidence", "Ratification", "Review"}
    assert rows["SignOffs"]["upstream"] == "uat"
    assert rows["SignOffs"]["environment"] == "production"
    assert rows["Evidence"]["skipped"].startswith("evidence unit-tests is missing")
    assert rows["Ratification"]["dueBy"].startswith("2026-12-04T09:00:")
    assert rows["Review"]["dueBy"].startswith("2026-12-06T09:00:")


async def test_the_debts_are_written_before_helm(world: FakeWorld) -> None:
    seen: list[int] = []

    def look(_: str) -> None:
        seen.append(len(world.cluster.raw("ChangeRequest", world.stack, "chg-77")["status"]["debts"]))

    world.helm.observe = look
    await let_through(world)
    assert seen == [5]


async def test_an_emergency_closes_when_all_debts_are_settled(world: FakeWorld) -> None:
    await let_through(world)
    await world.sign_off(TO_UAT, "bea")
    await world.settle()
    assert await owed(world) == {"Soak", "Evidence", "Ratification", "Review"}
    await world.advance(hours=24)
    assert await owed(world) == {"Evidence", "Ratification", "Review"}
    await world.approve("chg-77", "alice")
    await world.approve("chg-77", "erin")
    await world.settle()
    status = await world.status("ChangeRequest", "chg-77")
    missing = "its ratification needs 1 more approval from cab"
    assert f"{missing}; not counted: erin (cab) is an approver of the emergency itself" in status["waitsFor"]
    assert '"role":"cab"' in status["howToApprove"]
    await world.approve("chg-77", "bob")
    await world.settle()
    assert (await debts(world))["Ratification"]["settledBy"] == "ratified by alice, bob"
    await world.review("chg-77")
    await world.settle()
    status = await world.status("ChangeRequest", "chg-77")
    assert (status["phase"], await owed(world)) == ("Review", {"Evidence"})
    assert status["waitsFor"] == (
        "reviewed by carla (cab) as Successful; still to settle: Evidence (due by 2026-12-06 09:00Z)"
    )
    await world.review("chg-77", "dora", accepts=["Evidence"])
    await world.settle()
    assert (await world.status("ChangeRequest", "chg-77"))["phase"] == "Closed"
    assert (await debts(world))["Evidence"]["settledBy"] == "accepted by dora as cab: so"


@pytest.mark.parametrize(("person", "role"), [("jo", "cab"), ("dora", "ecab")])
async def test_acceptances_without_permission_do_not_count(world: FakeWorld, person: str, role: str) -> None:
    await let_through(world)
    await world.review("chg-77", person, role, accepts=["Evidence", "Soak", "SignOffs"])
    await world.settle()
    assert {"Evidence", "Soak", "SignOffs"} <= await owed(world)


@pytest.mark.parametrize("people", [("alice", "jo"), ("alice", "Alice")])
async def test_ratifications_without_permission_do_not_count(world: FakeWorld, people: tuple[str, ...]) -> None:
    await let_through(world)
    for person in people:
        await world.approve("chg-77", person)
    await world.settle()
    assert "Ratification" in await owed(world)


async def test_a_review_cannot_replace_the_ratification(world: FakeWorld) -> None:
    await let_through(world)
    await world.review("chg-77", "dora", accepts=["Evidence", "Soak", "SignOffs"])
    await world.settle()
    assert await owed(world) == {"Ratification"}


async def test_a_refused_emergency_has_to_be_rolled_back(world: FakeWorld) -> None:
    await let_through(world)
    await world.approve("chg-77", "alice", "Rejected")
    await world.review("chg-77", "dora", accepts=["Evidence", "Soak", "SignOffs"])
    await world.settle()
    assert await owed(world) == {"Ratification"}
    await world.review("chg-77", "dora", outcome="BackedOut")
    await world.settle()
    assert (await world.status("ChangeRequest", "chg-77"))["phase"] == "Closed"


async def test_settled_debts_stay_settled(world: FakeWorld) -> None:
    await let_through(world)
    for person in ("alice", "bob"):
        await world.approve("chg-77", person)
    await world.settle()
    await world.approve("chg-77", "bob", "Withdrawn")
    await world.settle()
    assert "Ratification" not in await owed(world)


async def test_late_evidence_settles_its_debt(world: FakeWorld) -> None:
    await let_through(world)
    await world.attest("payments-1.0.0", "unit-tests", by="ci")
    await world.settle()
    assert "Evidence" not in await owed(world)
    assert (await debts(world))["Evidence"]["settledBy"] == "Evidence: unit-tests Passed by ci"


async def test_late_evidence_without_permission_settles_nothing(world: FakeWorld) -> None:
    await let_through(world)
    world.cluster.leavers.add("ci")
    await world.attest("payments-1.0.0", "unit-tests", by="ci")
    await world.settle()
    assert "Evidence" in await owed(world)


async def test_editing_the_change_removes_no_debts(world: FakeWorld) -> None:
    await let_through(world)
    await world.edit("ChangeRequest", "chg-77", environments=["uat"])
    await world.settle()
    assert await owed(world) == {"SignOffs", "Soak", "Evidence", "Ratification", "Review"}


@played_once
async def _next_release(world: FakeWorld) -> str:
    """A normal release that went through UAT and whose change is approved."""
    release = await world.release("1.1.0", evidence=[{"type": "unit-tests", "result": "Passed"}])
    await world.promote(release, "uat")
    await world.settle()
    await world.sign_off(f"{release}-uat", "bea")
    await world.settle()
    return release


async def test_overdue_debts_block_the_next_release(world: FakeWorld) -> None:
    await let_through(world)
    release = await _next_release(world)
    await world.advance(hours=72)
    await world.change("chg-2", release, "HelmRollback")
    await world.settle()
    await world.approve("chg-2")
    promotion = await world.promote(release, "production", changeRequestRef={"name": "chg-2"})
    await world.settle()
    assert await world.phase(promotion) == "Waiting"
    assert await world.gate(promotion, "ReviewDebt") == "DebtOverdue"
    assert "change chg-77 still owes Ratification (overdue since" in await world.succeeded_message(promotion)
    await world.approve("chg-77", "alice")
    await world.approve("chg-77", "bob")
    await world.settle()
    assert await world.phase(promotion) == "Succeeded"


async def test_a_later_release_that_passed_the_gates_settles_the_debts(world: FakeWorld) -> None:
    await let_through(world)
    release = await _next_release(world)
    await world.advance(hours=25)
    await world.change("chg-2", release, "HelmRollback")
    await world.settle()
    await world.approve("chg-2")
    promotion = await world.promote(release, "production", changeRequestRef={"name": "chg-2"})
    await world.settle()
    assert await world.phase(promotion) == "Succeeded"
    assert await owed(world) == {"Ratification", "Review"}
    assert (await debts(world))["Evidence"]["settledBy"] == "replaced by payments-1.1.0, which passed Evidence"


async def test_debts_that_become_overdue_block_waiting_promotions(world: FakeWorld) -> None:
    await let_through(world)
    release = await _next_release(world)
    await world.change(
        "chg-2", release, "HelmRollback", schedule={"start": "2026-12-04T10:00:00Z", "end": "2026-12-05T10:00:00Z"}
    )
    await world.settle()
    await world.approve("chg-2")
    promotion = await world.promote(release, "production", changeRequestRef={"name": "chg-2"})
    await world.settle()
    assert await world.gate(promotion, "ReviewDebt") == "Passed"
    await world.advance(hours=73)
    assert await world.gate(promotion, "ReviewDebt") == "DebtOverdue"


async def test_an_unreviewed_unauthorized_change_blocks_the_next_release(world: FakeWorld) -> None:
    await world.create(
        "ChangeRequest",
        "unauthorized-production-payments",
        {
            "type": "Emergency",
            "title": "changed",
            "reason": "found",
            "environments": ["production"],
            "unauthorized": {"application": "payments"},
        },
    )
    await let_through(world)
    record = "unauthorized-production-payments"
    assert set(await debts(world, record)) == {"Review"}
    for person in ("alice", "bob"):
        await world.approve("chg-77", person)
    release = await _next_release(world)
    await world.advance(hours=121)
    await world.review("chg-77", "dora", accepts=["Evidence", "SignOffs", "Soak"])
    await world.change("chg-2", release, "HelmRollback")
    await world.settle()
    await world.approve("chg-2")
    promotion = await world.promote(release, "production", changeRequestRef={"name": "chg-2"})
    await world.settle()
    assert (await world.status("ChangeRequest", "chg-77"))["phase"] == "Closed"
    assert await world.gate(promotion, "ReviewDebt") == "DebtOverdue"
    await world.review(record, "dora", outcome="Failed")
    await world.settle()
    assert await world.phase(promotion) == "Succeeded"


async def test_an_emergency_rollback_restores_the_previous_release(fake: FakeWorld) -> None:
    await fake.environment("production", {**PRODUCTION, "promotesFrom": [], "soak": "0s", "entry": {}})
    for number, (version, strategy) in enumerate((("1.0.0", "Uninstall"), ("1.1.0", "HelmRollback")), 1):
        release = await fake.release(version)
        await fake.change(f"chg-{number}", release, strategy)
        await fake.settle()
        await fake.approve(f"chg-{number}")
        await fake.promote(release, "production", changeRequestRef={"name": f"chg-{number}"})
        await fake.settle()
        await fake.review(f"chg-{number}")
        await fake.settle()
    assert await fake.running("production") == {"app": "1.1.0"}
    await fake.emergency("chg-77", RELEASE, "HelmRollback")
    back = await fake.promote(
        RELEASE, "production", name="back", action="Rollback", changeRequestRef={"name": "chg-77"}
    )
    await fake.settle()
    assert await fake.phase(back) == "Waiting"
    await let_through(fake)
    assert await fake.phase(back) == "Succeeded"
    assert await fake.running("production") == {"app": "1.0.0"}
    assert await owed(fake) == {"Ratification", "Review"}
    for person in ("alice", "bob"):
        await fake.approve("chg-77", person)
    await fake.review("chg-77")
    await fake.settle()
    assert (await fake.status("ChangeRequest", "chg-77"))["phase"] == "Closed"


async def test_a_skipped_environment_is_owed_until_it_is_passed(fake: FakeWorld) -> None:
    smoke = {**SMOKE, "signOffs": [{"role": "qa"}]}
    await fake.environment(
        "system-test", {"tier": "SystemTest", "autoPromote": False, "promotesFrom": [], "exit": smoke}
    )
    await fake.environment("uat", {**UAT, "promotesFrom": ["system-test"]})
    rule = {**RULE, "bypass": ["Order"], "orderDownTo": "SystemTest"}
    control = {**PRODUCTION["changeControl"], "emergency": rule}
    await fake.environment("production", {**PRODUCTION, "soak": "0s", "changeControl": control})
    release = await fake.release("1.0.0")
    await fake.promote(release, "system-test")
    await fake.settle()
    await fake.sign_off("payments-1.0.0-system-test", "quinn", "qa")
    await fake.emergency("chg-77", release)
    await fake.promote(release, "production", changeRequestRef={"name": "chg-77"})
    await fake.settle()
    await let_through(fake)
    assert await fake.phase(TO_PRODUCTION) == "Succeeded"
    assert await fake.gate(TO_PRODUCTION, "Artifacts") == "Passed"
    assert (await debts(fake))["Order"]["upstream"] == "uat"
    await fake.promote(release, "uat")
    await fake.settle()
    assert "Order" in await owed(fake)
    await fake.sign_off(TO_UAT, "bea")
    await fake.settle()
    assert "Order" not in await owed(fake)


async def test_an_emergency_is_planned_with_secrets_before_order_is_open(fake: FakeWorld) -> None:
    """Nobody could approve it otherwise: gate Order opens with the approval, which needs the plan."""
    fake.cluster.configs["Secret", fake.stack, "db", "values.yaml"] = b"password: hunter2"
    await fake.environment("uat", UAT | {"exit": SMOKE})
    await fake.environment("production", PRODUCTION | {"valuesFrom": [{"kind": "Secret", "name": "db"}]})
    await fake.release("1.0.0", evidence=[])
    await fake.promote(RELEASE, "uat")
    await fake.settle()
    await fake.promote(RELEASE, "production", name="ordinary")
    await fake.settle()
    assert await fake.gate("ordinary", "Binding") == "SecretsNotRead"
    # It could use the change as well, and only one of two promotions may.
    await fake.delete("Promotion", "ordinary")
    await fake.emergency("chg-77", RELEASE)
    await fake.promote(RELEASE, "production", changeRequestRef={"name": "chg-77"})
    await fake.settle()
    await let_through(fake)
    assert await fake.phase(TO_PRODUCTION) == "Succeeded"
