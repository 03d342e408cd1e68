"""Emergencies at the regulated bank of the example, as shipped."""

from tests.workflow.bank import BOARD, Bank


async def test_an_emergency_between_trains_goes_live_after_system_test() -> None:
    bank = Bank()
    await bank.settle()
    await bank.approve_rules()
    # The train has left, and the next one goes to UAT in January.
    await bank.until("2026-12-03", 22)
    release = await bank.build("payments", "2.4.0")
    await bank.pass_system_test(release)
    to_uat = await bank.promote(release, "uat")
    await bank.settle()
    assert await bank.gate(to_uat, "Cadence") == "TrainNotDue"
    await bank.emergency("inc-77", release, impact={"security": "none"})
    await bank.promote(release, "production")
    await bank.settle()
    bank.decide("ChangeRequest", "payments", "inc-77", "erin", role="ecab")
    await bank.settle()
    assert await bank.running("production") == {"app": "2.4.0"}
    owed = {row["gate"] for row in (await bank.status("ChangeRequest", "inc-77"))["debts"]}
    assert {"Order", "Ratification", "Review"} <= owed
    await bank.sign_off(f"{release}-production", "bea")

    # In its next meeting, the board ratifies the emergency. Then somebody has to accept that UAT was skipped.
    await bank.until("2026-12-08", 15)
    for person in BOARD:
        await bank.approve("inc-77", person)
    await bank.review("inc-77", "rhea")
    await bank.until("2026-12-12")
    assert (await bank.status("ChangeRequest", "inc-77"))["waitsFor"].endswith("accept what cannot be made up for")
    await bank.review("inc-77", "rhea", accepts=["Order", "Soak"])
    await bank.settle()
    assert (await bank.status("ChangeRequest", "inc-77"))["phase"] == "Closed"
