"""A change whose first attempt has failed can be used again as far as it is approved, and its record stays true."""

import pytest

from tests.workflow.company import Company, beginning, live
from tests.workflow.fixes import NEW, candidate_accepted, candidate_is_live, emergency_is_live
from tests.workflow.reader import Reader

FIX, REMOVAL = "payments-1.0.1", "payments-1.0.0-production-remove"


@pytest.fixture
async def company(tmp_path):
    return await live(tmp_path)


@beginning
async def emergency_has_failed(company: Company) -> None:
    await company.build("payments", "1.0.1", type="Hotfix", basedOn={"name": "payments-1.0.0"})
    await company.run("jo", f"emergency deploy {FIX} --env production --incident INC-7 --name inc-7")
    company.helm.fail("payments-app")
    await company.run("erin", "approve inc-7 --role ecab")
    assert await company.phase(f"{FIX}-production") == "RolledBack"


@beginning
async def rollback_has_failed(company: Company) -> None:
    await candidate_is_live(company)
    await company.review("chg-1")
    await company.advance(hours=1)
    company.helm.fail("payments-app")
    await company.run("jo", "rollback payments --env production --reason Errors")
    assert "covers a rollback until" in await company.run("jo", "why chg-2")


async def test_an_approval_that_starts_a_deployment_is_not_asked_for_as_a_ratification(company):
    await emergency_has_failed(company)
    await company.run("erin", "withdraw inc-7 --role ecab")
    await company.run("jo", f"promote {FIX} --env production")
    steps = (await company.status("ChangeRequest", "inc-7"))["nextSteps"]
    assert [(each["action"], each.get("by")) for each in steps if each.get("who") == "ecab"] == [("Approve", None)]
    await company.run("erin", "approve inc-7 --role ecab")
    assert await company.running("production") == {"app": "1.0.1"}


async def test_a_refused_ratification_outlasts_a_hold(company):
    await emergency_is_live(company)
    await company.run("carl", "reject inc --role cab --reason Untested")
    await company.run("jo", "change hold inc --reason Unclear")
    await company.run("jo", "change unhold inc")
    assert "rollback payments --env production" in await company.run("jo", "why inc")


async def test_an_emergency_that_is_used_after_its_review_owes_another(company):
    await emergency_has_failed(company)
    await company.run("erin", "withdraw inc-7 --role ecab")
    await company.advance(hours=25)
    await company.run(
        "chris", "change review inc-7 --role cab --outcome Failed --summary Failed --security-impact none"
    )
    await company.run("eve", "approve inc-7 --role ecab")
    await company.run("jo", f"promote {FIX} --env production")
    assert await company.running("production") == {"app": "1.0.1"}
    debts = (await company.status("ChangeRequest", "inc-7"))["debts"]
    assert [each.get("settledBy") for each in debts if each["gate"] == "Review"] == [None]


async def test_no_debt_stays_lapsed_once_the_second_attempt_is_live(company):
    await emergency_has_failed(company)
    await company.advance(hours=25)
    await company.run("jo", f"promote {FIX} --env production")
    assert [each for each in (await company.status("ChangeRequest", "inc-7"))["debts"] if each.get("lapsed")] == []
    assert "not made up for" not in await company.run("jo", "report change inc-7")


async def test_the_second_attempt_of_an_emergency_is_told_to_override_a_freeze(company):
    await emergency_has_failed(company)
    overrides = "--override cab=2 --override-emergency ecab"
    await company.run("petra", f"freeze now --name audit --reason Audit --time-zone UTC {overrides}")
    await company.run("jo", f"promote {FIX} --env production")
    assert "change override inc-7 --freeze audit" in await company.run("jo", f"why {FIX}")


async def test_reopen_does_not_advise_an_edit_that_is_refused(company):
    await emergency_has_failed(company)
    await company.run("jo", "change cancel inc-7 --reason Later")
    assert "create another one" in await company.run("jo", "change reopen inc-7", exit_code=1)


async def test_a_covered_rollback_that_has_failed_can_be_ordered_again(company):
    await rollback_has_failed(company)
    first, *_ = (await company.status("ChangeRequest", "chg-2"))["nextSteps"]
    await company.run("jo", first["command"].replace("WHY", "Errors"))
    assert await company.running("production") == {"app": "1.0.0"}
    assert [each.get("rollback") for each in await company.uses("chg-2")] == [None, True, True]
    assert [each["action"] for each in (await company.status("ChangeRequest", "chg-2"))["nextSteps"]] == ["Review"]


async def test_a_rollback_that_has_failed_does_not_extend_the_cover(company):
    await rollback_has_failed(company)
    await company.advance(days=4)
    assert [each["action"] for each in (await company.status("ChangeRequest", "chg-2"))["nextSteps"]] == ["Review"]
    await company.run("jo", "rollback payments --env production --reason Errors", exit_code=1)
    await company.promote(
        "payments-1.0.0", "production", name="late", action="Rollback", changeRequestRef={"name": "chg-2"}
    )
    await company.settle()
    assert await company.gate("late", "ChangeControl") == "BackOutNotCovered"


async def test_a_rollback_whose_cover_has_ended_while_it_waited_is_ordered_again_with_a_change(company):
    await candidate_is_live(company)
    await company.run("petra", "hold --env production --reason Wait")
    await company.run("jo", "rollback payments --env production --reason Errors")
    await company.review("chg-2")
    await company.run("petra", "unhold --env production")
    await Reader(company, "payments-1.0.0").follow()
    await company.advance(days=7)
    assert await company.running("production") == {"app": "1.0.0"}


async def test_an_emergency_rollback_that_has_failed_is_told_to_try_again(company):
    await candidate_is_live(company)
    await company.advance(days=5)
    await company.run("jo", "emergency rollback payments --env production --incident INC-9 --name inc-9")
    company.helm.fail("payments-app")
    await company.run("erin", "approve inc-9 --role ecab")
    assert "change cancel" not in await company.run("jo", "why inc-9")
    await Reader(company, "payments-1.0.0").follow(until="--rollback")
    assert await company.running("production") == {"app": "1.0.0"}


@pytest.mark.parametrize("end", ["rejection", "schedule", "train"])
async def test_a_change_that_can_have_no_second_attempt_is_reviewed_and_another_one_is_raised(company, end):
    release = await candidate_accepted(company)
    schedule = "--schedule-start 2027-02-23T09:00:00+01:00 --schedule-end 2027-02-23T14:00:00+01:00"
    await company.run("jo", f"{NEW} {release} --name chg-2 {schedule if end == 'schedule' else ''}")
    for person in ("carl", "cora"):
        await company.run(person, "approve chg-2 --role cab")
    company.helm.fail("payments-app")
    await company.until("2027-02-23")
    if end == "rejection":
        await company.run("chris", "reject chg-2 --role cab --reason Risky")
    else:
        await company.until("2027-02-23" if end == "schedule" else "2027-02-25", 16)
    assert (await company.status("ChangeRequest", "chg-2"))["phase"] == "Review"
    assert (await company.status("Release", release))["nextSteps"][0]["action"] == "RaiseChange"


async def test_the_report_of_a_failed_emergency_lists_no_obstacles_of_a_rollback_that_nobody_has_ordered(company):
    await emergency_has_failed(company)
    await company.build("payments", "1.0.2", type="Hotfix", basedOn={"name": "payments-1.0.0"})
    await company.run("jo", "emergency deploy payments-1.0.2 --env production --incident INC-7 --name inc-8")
    await company.run("erin", "approve inc-8 --role ecab")
    await company.advance(minutes=5)
    assert await company.running("production") == {"app": "1.0.2"}
    assert f"{FIX} was verified here" not in await company.run("jo", "report change inc-7")


async def test_a_change_that_only_awaits_its_review_does_not_compete_with_the_next_one(company):
    release = await candidate_accepted(company)
    await company.run("jo", f"{NEW} {release} --name chg-2")
    for person in ("carl", "cora"):
        await company.run(person, "approve chg-2 --role cab")
    company.helm.fail("payments-app")
    await company.until("2027-02-23")
    await company.run("chris", "reject chg-2 --role cab --reason Risky")
    await company.run("jo", f"{NEW} {release} --name chg-3")
    await company.run("jo", "change cancel chg-2 --reason Replaced", exit_code=None)
    await company.promote(release, "production", name="from-git")
    await company.settle()
    assert await company.gate("from-git", "ChangeControl") == "ApprovalsMissing"


async def test_a_removal_that_has_uninstalled_nothing_keeps_its_approvals_for_one_more_attempt(company):
    await company.review("chg-1")
    await company.run("jo", "remove payments --env production --reason Replaced --assessment Unused")
    for person in ("carl", "cora", "chris"):
        await company.run(person, f"approve {REMOVAL} --role cab")
    company.helm.fail("payments-app")
    await company.until("2027-02-04", 11)
    company.helm.fail("payments-app")
    await company.run("jo", f"remove payments --env production --change {REMOVAL}")
    assert len(await company.uses(REMOVAL)) == 2
    first, *_ = (await company.status("Release", "payments-1.0.0"))["nextSteps"]
    assert f"change cancel {REMOVAL}" in first["command"]
