"""A train's candidate keeps its place against later builds, and loses it only to an approved replacement."""

import pytest

from tests.workflow.company import beginning, live
from tests.workflow.fixes import candidate_approved
from tests.workflow.world import ROOT

REPLACES = {"release": "payments-1.1.0", "train": "2027.02"}


@pytest.fixture
async def company(tmp_path):
    return await live(tmp_path)


async def runs(company, environment):
    return (await company.running(environment))["app"]


@beginning
async def late_fix(company, day="2027-02-17", **replaces):
    """1.1.0 is in UAT. Its fix waits in front of UAT and production, with a change that nobody has approved."""
    await company.tested("1.1.0")
    await company.until(day)
    fix = await company.tested("1.1.1")
    await company.ask("late", fix, "HelmRollback", replaces=REPLACES | replaces)
    await company.promote(fix, "production")
    await company.settle()
    return fix


async def approve(company, change, *people):
    company.decide("ChangeRequest", "payments", change, *people)
    await company.settle()


async def extend_baseline(company, field, **settings):
    before = company.cluster.raw("Environment", ROOT, "production")["spec"][field]
    await company.edit_rule("Environment", "production", **{field: before | settings})
    await company.approve_rules()


async def use_secret(company, *, test_first=True):
    company.cluster.configs["Secret", "payments", "db", "values.yaml"] = b"password: a-long-password"
    await company.edit("Environment", "production", valuesFrom=[{"kind": "Secret", "name": "db"}])
    await extend_baseline(company, "routes", testBeforeApproval=test_first)


async def test_a_fix_on_the_day_before_keeps_the_train_but_needs_its_own_sign_off_and_the_whole_board(company):
    fix = await late_fix(company, "2027-02-22")
    await company.sign_off("payments-1.1.0-uat", "bea", decision="Rejected")
    await company.settle()
    assert await runs(company, "uat") == "1.1.0"
    await approve(company, "late", "carl")
    assert await runs(company, "uat") == "1.1.1"
    await company.until("2027-02-23", 11)
    assert await company.gate(f"{fix}-production", "Order") == "UpstreamNotPassed"
    await company.accept(fix, "business")
    assert await company.gate(f"{fix}-production", "ChangeControl") == "ApprovalsMissing"
    await approve(company, "late", "cora", "chris")
    assert await runs(company, "production") == "1.1.1"
    await company.until("2027-03-10")
    status = await company.status("Release", fix)
    assert (status["train"], status["route"]["replaces"]) == ("2027.02", REPLACES)


@pytest.mark.parametrize("is_hotfix", [False, True])
async def test_the_approval_of_a_deputy_lets_a_fix_into_its_tests(company, is_hotfix):
    if is_hotfix:
        await extend_baseline(company, "routes", testBeforeApproval=False)
        await company.tested("1.1.0")
        fix = await company.build("payments", "1.0.1", type="Hotfix", basedOn={"name": "payments-1.0.0"})
        await company.ask("late", fix, "HelmRollback", hotfix={"defect": "PAY-1"})
        await company.promote(fix, "system-test")
    else:
        fix = await late_fix(company)
    environment = "system-test" if is_hotfix else "uat"
    await company.run("carl", "delegate to dan --role cab --reason Vacation --end 2w")
    assert await company.phase(f"{fix}-{environment}") == "Waiting"
    await company.run("dan", "approve late --role cab --on-behalf-of carl")
    assert f"payments-{await runs(company, environment)}" == fix


async def test_a_rejection_in_a_repeated_system_test_stops_a_candidate_that_has_passed_uat(company):
    await candidate_approved(company)
    again = await company.promote("payments-1.1.0", "system-test", name="again")
    await company.settle()
    await company.run("quinn", f"sign-off {again} --role qa --reject --comment Defect")
    await approve(company, "chg-2", "carl", "cora", "chris")
    await company.until("2027-02-23")
    assert await company.gate("payments-1.1.0-production", "Order") == "RejectionStands"
    for person in ("quinn", "jo"):
        steps = (await company.status("Promotion", "payments-1.1.0-production"))["nextSteps"]
        await company.run(person, next(each["command"] for each in steps if "release create" not in each["command"]))
    await company.run("quinn", "sign-off payments-1.1.0-system-test-2 --role qa")
    assert await runs(company, "production") == "1.1.0"


async def test_a_replaced_candidate_does_not_go_live_on_its_earlier_approval(company):
    await late_fix(company)
    await company.accept("payments-1.1.0", "business")
    promotion = await company.approved("chg-2", "payments-1.1.0", "HelmRollback")
    await approve(company, "late", "carl")
    await company.until("2027-02-23")
    assert (await company.phase(promotion), await runs(company, "production")) == ("Superseded", "1.0.0")


async def test_the_train_is_lost_with_the_change_that_permitted_it(company):
    fix = await late_fix(company)
    await approve(company, "late", "carl")
    await company.accept(fix, "business")
    await company.edit("ChangeRequest", "late", cancel={"reason": "too risky"})
    await company.ask("ordinary", fix, "HelmRollback")
    await approve(company, "ordinary", "carl", "cora")
    await company.promote(fix, "production", name="again")
    await company.until("2027-02-23")
    assert await company.gate("again", "Cadence") == "TrainNotDue"
    assert (await company.status("Release", fix))["train"] == "2027.03"


async def test_what_runs_in_production_cannot_be_replaced(company):
    await late_fix(company, release="payments-1.0.0")
    await approve(company, "late", "carl", "cora")
    assert await runs(company, "uat") == "1.1.0"


async def test_a_moved_train_is_lost_with_the_change_that_permitted_it(company):
    moved = {"name": "2027.02", "production": "2027-02-24T09:00:00", "reason": "a fair"}
    await company.edit_rule("ReleaseCalendar", "releases", movedTrains=[moved])
    await company.approve_rules()
    fix = await late_fix(company)
    await approve(company, "late", "carl")
    await company.accept(fix, "business")
    await company.edit("ChangeRequest", "late", cancel={"reason": "too risky"})
    await company.ask("ordinary", fix, "HelmRollback")
    await company.promote(fix, "production", name="again")
    await company.until("2027-02-24")
    await approve(company, "ordinary", "carl", "cora")
    assert await runs(company, "production") == "1.0.0"
    assert await company.gate("again", "Cadence") == "TrainNotDue"


async def test_a_replacement_is_tested_before_its_approval_but_goes_live_only_with_it(company):
    await use_secret(company)
    fix = await late_fix(company)
    assert await runs(company, "uat") == "1.1.1"
    assert "may be tested first" in (await company.status("Promotion", f"{fix}-uat"))["route"]["message"]
    await company.accept(fix, "business")
    await company.until("2027-02-23")
    assert await company.gate(f"{fix}-production", "Cadence") == "TrainNotDue"
    await approve(company, "late", "carl", "cora", "chris")
    assert await runs(company, "production") == "1.1.1"
