"""After an emergency or a rollback, the records are true, and the steps work when they are followed literally."""

import pytest

from tests.tables.pasts.people import ByCommand
from tests.workflow.company import Company, live
from tests.workflow.fixes import NEW, candidate_approved, candidate_is_live, emergency_is_live

ROLL_BACK = "rollback payments --env production"


@pytest.fixture
async def company(tmp_path):
    return await live(tmp_path)


async def owed(company: Company, change: str) -> set[str]:
    return {
        each["gate"] for each in (await company.status("ChangeRequest", change))["debts"] if "settledBy" not in each
    }


@pytest.mark.parametrize(
    ("release", "command"),
    [("payments-1.0.0", ROLL_BACK), ("payments-1.1.0", "remove payments --env production")],
)
async def test_a_release_misses_no_train_while_a_rollback_or_a_removal_waits(company, release, command):
    await candidate_is_live(company)
    await company.until("2027-03-01")
    trains = (await company.status("Release", release))["trains"]
    await company.run("olga", f"{command} --reason Broken --assessment Small")
    assert (await company.status("Release", release))["trains"] == trains


async def test_a_live_release_has_not_missed_its_train_because_new_values_take_the_next_one(company):
    await candidate_is_live(company)
    await company.until("2027-03-01")
    await company.edit_rule("Environment", "production", routes={"enabled": ["Train", "Emergency"]})
    await company.edit("Environment", "production", values={"app": {"replicas": 7}})
    await company.settle()
    await company.approve_rules()
    await company.run("jo", f"{NEW} payments-1.1.0 --name again")
    await company.run("jo", "promote payments-1.1.0 --env production")
    assert "1 of 1 release went live" in await company.run("jo", "train 2027.02")
    await company.until("2027-03-17")
    await ByCommand(company).approve("again")
    assert await company.gate("payments-1.1.0-production-2", "Cadence") == "TrainNotDue"
    await company.until("2027-03-23")
    assert await company.phase("payments-1.1.0-production-2") == "Succeeded"
    assert "Missed trains" not in await company.run("jo", "report release payments-1.1.0")


@pytest.mark.parametrize("has_route", [True, False])
async def test_an_emergency_rollback_owes_a_train_only_where_rollbacks_need_one(company, has_route):
    await candidate_is_live(company)
    await company.until("2027-03-01")
    if not has_route:
        await company.edit_rule("Environment", "production", routes={"enabled": ["Train", "Emergency"]})
        await company.approve_rules()
    await company.run("olga", f"emergency {ROLL_BACK} --incident INC-1 --name back")
    await company.run("erin", "approve back --role ecab")
    assert await company.running("production") == {"app": "1.0.0"}
    assert ("Cadence" in await owed(company, "back")) is not has_route
    assert "missed train" not in await company.run("jo", "report change back")


async def test_a_rollback_that_needs_a_train_goes_with_the_next_one(company):
    await candidate_is_live(company)
    await company.until("2027-03-01")
    await company.edit_rule("Environment", "production", routes={"enabled": ["Train", "Emergency"]})
    await company.approve_rules()
    await company.run("olga", f"{ROLL_BACK} --reason Broken --assessment Small")
    await company.until("2027-03-17")
    await ByCommand(company).approve("payments-1.0.0-production-back")
    assert await company.running("production") == {"app": "1.1.0"}
    await company.until("2027-03-23")
    assert await company.running("production") == {"app": "1.0.0"}


async def steps(company: Company, action: str) -> list[dict]:
    return [each for each in (await company.status("ChangeRequest", "inc"))["nextSteps"] if each["action"] == action]


@pytest.mark.parametrize("spec", [{"type": "Hotfix", "basedOn": {"name": "payments-1.0.0"}}, {}])
async def test_no_debt_waits_for_a_candidate_that_lacks_the_fix(company, spec):
    await candidate_approved(company)
    fix = await company.build("payments", "1.0.1", **spec)
    await company.run("olga", f"emergency deploy {fix} --env production --incident INC-1 --name inc")
    await company.run("erin", "approve inc --role ecab")
    await company.run("quinn", f"sign-off {fix}-system-test --role qa")
    assert [each for each in await steps(company, "Wait") if "to go live" in each["what"]] == []
    for person, action in (("jo", "Promote"), ("bea", "SignOff")):
        (only,) = await steps(company, action)
        await company.run(person, only["command"])
    await company.advance(hours=25)
    assert await owed(company, "inc") <= {"Cadence", "Ratification", "Review"}


async def refuse_to_ratify(company: Company) -> None:
    await emergency_is_live(company)
    await company.run("carl", "reject inc --role cab --reason Needless")


@pytest.mark.parametrize("is_covered", [True, False])
async def test_the_steps_of_a_refused_ratification_lead_to_a_rollback_and_close_the_change(company, is_covered):
    await refuse_to_ratify(company)
    await company.advance(days=0 if is_covered else 2)
    (rollback,) = await steps(company, "Repair")
    assert "carl refused to ratify" in rollback["why"]
    await company.run("jo", rollback["command"].replace("WHY", "Refused").replace("RISK", "Small"))
    if not is_covered:
        await ByCommand(company).approve("payments-1.0.0-production-back")
    assert await company.running("production") == {"app": "1.0.0"}
    assert await steps(company, "Repair") == await steps(company, "SignOff") == []
    assert "roll it back, then" not in await company.run("jo", "report change inc")
    (review,) = await steps(company, "Review")
    assert "BackedOut" in review["why"]
    await company.run("chris", review["command"].replace("OUTCOME", "BackedOut").replace("SUMMARY", "Undone"))
    assert (await company.status("ChangeRequest", "inc"))["phase"] == "Closed"


async def test_nobody_is_told_to_roll_back_what_has_replaced_a_refused_emergency(company):
    await refuse_to_ratify(company)
    fix = await company.build("payments", "1.0.2", type="Hotfix", basedOn={"name": "payments-1.0.1"})
    await company.run("olga", f"emergency deploy {fix} --env production --incident INC-2 --name next")
    await company.run("erin", "approve next --role ecab")
    assert await company.running("production") == {"app": "1.0.2"}
    assert await steps(company, "Repair") == []
    assert "roll it back, then" not in await company.run("jo", "report change inc")
    (review,) = await steps(company, "Review")
    assert '"outcome":"Failed"' in review["kubectl"]
