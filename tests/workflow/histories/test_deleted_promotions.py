"""A team may delete finished promotions. Commands and reports then still tell what has happened."""

import pytest

from tests.workflow.company import Company, beginning, live
from tests.workflow.fixes import candidate_approved, candidate_is_live, hotfix_in_uat

RELEASE = "payments-1.1.0"


@pytest.fixture
async def company(tmp_path):
    return await live(tmp_path)


async def delete(company: Company, *promotions: str) -> None:
    for name in promotions:
        assert not (await company.status("Promotion", name)).get("inUse")
        await company.delete("Promotion", name)
    await company.settle()


@beginning
async def hotfix_follows_rollback(company: Company) -> None:
    await candidate_is_live(company)
    await company.run("olga", "rollback payments --env production --reason Broken")
    fix = await hotfix_in_uat(company)
    await company.run("cora", f"approve {fix}-production --role cab")
    await company.run("bea", f"sign-off {fix}-uat --role business")
    await company.advance(hours=25)


@pytest.mark.parametrize("deployment", [[], [f"{RELEASE}-production"]], ids=["stays", "is deleted"])
async def test_a_release_stays_rolled_back_without_the_promotion_of_its_rollback(company, deployment):
    await hotfix_follows_rollback(company)
    await delete(company, "payments-1.0.0-production-rollback", *deployment)
    assert "bring-back" not in await company.run("jo", f"why {RELEASE}")
    for report in (f"release {RELEASE}", "environment production"):
        assert "Rolled back on 2027-02-23" in await company.run("jo", f"report {report}")


async def test_a_train_rolls_back_a_release_whose_promotion_was_deleted(company):
    await candidate_is_live(company)
    await company.advance(hours=2)
    await delete(company, f"{RELEASE}-production")
    assert "1 of 1 release went live" in await company.run("jo", "train")
    await company.run("jo", "train rollback --reason Broken --yes")
    assert await company.running("production") == {"app": "1.0.0"}


async def test_releases_that_went_live_have_not_missed_their_trains(company):
    await candidate_is_live(company)
    await company.until("2027-03-01")
    await delete(company, "payments-1.0.0-production", f"{RELEASE}-production")
    shown = await company.run("jo", "train 2027.01")
    assert "1 of 1 release went live" in shown
    assert "Replaced by 1.1.0 on 2027-02-23" in shown
    await company.run("chris", "train review --train 2027.02 --summary Fine --yes")
    assert (await company.status("ChangeRequest", "chg-2"))["outcome"] == "Successful"


async def test_a_deployment_that_has_backed_out_on_its_day_has_started_in_time(company):
    await candidate_approved(company)
    company.helm.fail("payments-app")
    await company.until("2027-02-23")
    await company.until("2027-02-26")
    shown = await company.run("jo", "train 2027.02")
    assert "Rolled back after a failure on 2027-02-23" in shown
    assert "2027-03-23" not in shown

    await company.run("chris", "train review payments --train 2027.02 --summary Failed --yes")
    await delete(company, f"{RELEASE}-production")
    assert "started, but did not go live" in await company.run("jo", "train 2027.02")


@pytest.mark.parametrize("report", ["release payments-1.0.0", "environment production"])
async def test_a_report_says_that_promotions_were_deleted_and_does_not_deny_what_they_did(company, report):
    await delete(company, *(f"payments-1.0.0-{name}" for name in ("integration", "system-test", "uat", "production")))
    printed = await company.run("jo", f"report {report}")
    assert "This document is incomplete, because promotions were deleted" in printed
    for denial in ("It was not deployed", "Nothing was deployed", "Nothing was verified", "There are no sign-offs"):
        assert denial not in printed
