"""A train's candidate keeps its place against later builds, and loses it only to an approved replacement."""

import pytest

from tests.workflow.company import beginning, live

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


async def test_the_candidate_enters_uat_although_the_next_trains_release_waits_there_too(company):
    await company.tested("1.1.0")
    await company.until("2027-02-15", 18)
    await company.tested("1.2.0")
    await company.until("2027-02-16")
    assert await runs(company, "uat") == "1.1.0"


async def test_the_next_trains_build_waits_until_the_testers_are_done_with_the_candidate(company):
    candidate = await company.build("payments", "1.1.0")
    await company.until("2027-02-15", 18)
    await company.build("payments", "1.2.0")
    assert await runs(company, "system-test") == "1.1.0"
    await company.sign_off(f"{candidate}-system-test", "quinn", "qa")
    await company.settle()
    assert await runs(company, "system-test") == "1.2.0"


@pytest.mark.parametrize(("hour", "then_runs"), [(16, "1.2.0"), (18, "1.1.0")])
async def test_a_candidate_may_return_to_a_test_environment_unless_its_own_train_is_there(company, hour, then_runs):
    candidate = await company.tested("1.1.0")
    await company.until("2027-02-15", hour)
    await company.build("payments", "1.2.0")
    await company.promote(candidate, "system-test", name="again")
    await company.settle()
    assert await runs(company, "system-test") == then_runs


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


@pytest.mark.parametrize("replaces", [{"release": "payments-1.0.0"}, {"release": "none"}, {"train": "2027.01"}])
async def test_only_a_candidate_of_a_train_that_has_not_left_can_be_replaced(company, replaces):
    await late_fix(company, **replaces)
    await approve(company, "late", "carl", "cora")
    assert await runs(company, "uat") == "1.1.0"


async def test_a_replacement_can_be_replaced(company):
    await late_fix(company)
    await approve(company, "late", "carl")
    second = await company.tested("1.1.2")
    await company.approved("later", second, "HelmRollback", replaces=REPLACES | {"release": "payments-1.1.1"})
    await company.edit("ChangeRequest", "late", cancel={"reason": "replaced"})
    await company.accept(second, "business")
    await company.until("2027-02-23")
    assert await runs(company, "production") == "1.1.2"
