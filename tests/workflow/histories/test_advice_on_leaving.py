"""Around removals, renames, and rollbacks, each step does what it says, and none is in vain or missing."""

import json
import shlex

import pytest

from tests.tables.pasts.pasts import service_with
from tests.tables.pasts.people import ByCommand
from tests.workflow.bank import IMPACT
from tests.workflow.company import Company, beginning, live
from tests.workflow.fixes import NEW, candidate_is_live, hotfix_in_uat
from tests.workflow.reader import recommended_in

REMOVE = "remove payments --env production --reason Retired --assessment Unused"
REMOVAL = "payments-1.1.0-production-remove"
AFTER_LEAD_TIME = "2027-03-05"


@beginning
async def second_release_is_live(company: Company) -> None:
    await candidate_is_live(company)
    await company.until("2027-03-01")


@pytest.fixture
async def company(tmp_path):
    company = await live(tmp_path)
    await second_release_is_live(company)
    return company


async def approve(company: Company, change: str) -> None:
    await ByCommand(company).approve(change)


async def steps(company: Company, change: str) -> list[dict]:
    """Without its own review."""
    found = (await company.status("ChangeRequest", change)).get("nextSteps", ())
    return [each for each in found if (each["action"], each["object"]["name"]) != ("Review", change)]


async def is_removed(company: Company) -> bool:
    return not (await company.status("Environment", "production")).get("targets")


@pytest.mark.parametrize("way", ["command", "kubectl"])
@pytest.mark.parametrize("was_aborted", [False, True])
async def test_an_approved_removal_without_a_promotion_says_how_to_carry_it_out(company, was_aborted, way):
    if was_aborted:
        await company.run("jo", REMOVE)
        await company.run("jo", f"abort {REMOVAL}")
    else:
        plan = {"strategy": "RollForward", "steps": ["Install it again."]}
        await company.change(
            REMOVAL, "payments-1.1.0", "RollForward", impact=IMPACT, action="Remove", rollbackPlan=plan
        )
        await company.settle()
    await approve(company, REMOVAL)
    await company.until(AFTER_LEAD_TIME)
    (only,) = await steps(company, REMOVAL)
    if way == "command":
        await company.run("jo", only["command"])
    else:
        spec = json.loads(shlex.split(only["kubectl"])[1])["spec"]
        await company.promote(spec.pop("releaseRef")["name"], spec.pop("environmentRef")["name"], name="again", **spec)
        await company.settle()
    assert await is_removed(company)
    assert await steps(company, REMOVAL) == []


async def test_a_removal_that_was_written_without_a_change_is_told_how_to_raise_one(company):
    await company.promote("payments-1.1.0", "production", name="gone", action="Remove")
    await company.settle()
    ((_, line),) = recommended_in((await company.status("Promotion", "gone"))["nextSteps"][0]["command"])
    await company.run("jo", line)
    await approve(company, REMOVAL)
    await company.until(AFTER_LEAD_TIME)
    assert (await company.phase("gone"), await is_removed(company)) == ("Succeeded", True)


@pytest.mark.parametrize("command", ["remove payments", "promote payments-1.0.0 --rollback"])
async def test_whoever_names_a_change_that_does_not_exist_is_told_so(company, command):
    printed = await company.run("jo", f"{command} --env production --change chg2")
    assert "! it will wait for its change:" in printed
    assert "payments has chg-2" in printed


async def test_a_removal_waits_for_the_hold_of_the_environment_and_not_for_that_of_its_release(company):
    await company.run("jo", "hold payments-1.1.0 --reason Dangerous")
    await company.run("jo", REMOVE)
    await company.run("petra", "hold --env production --reason Audit")
    await approve(company, REMOVAL)
    await company.until(AFTER_LEAD_TIME)
    (only,) = await steps(company, REMOVAL)
    await company.run("petra", only["command"])
    assert await is_removed(company)


async def test_an_emergency_whose_rollback_would_uninstall_production_is_told_which_strategy_to_set(company):
    fix = await company.build("payments", "1.1.1", type="Hotfix", basedOn={"name": "payments-1.1.0"})
    await company.emergency("inc", fix, "Uninstall")
    await company.promote(fix, "production")
    await company.settle()
    first, *_ = await steps(company, "inc")
    assert first["command"].endswith("change edit inc --strategy HelmRollback")
    await company.run("jo", first["command"])
    await company.run("erin", "approve inc --role ecab")
    assert await company.running("production") == {"app": "1.1.1"}


async def test_after_a_removal_nobody_is_told_to_promote_a_lower_version(company):
    await company.run("jo", REMOVE)
    await approve(company, REMOVAL)
    await company.until(AFTER_LEAD_TIME)
    await company.run("jo", f"{NEW} payments-1.0.0 --name back", exit_code=None)
    first, *_ = await steps(company, "back")
    assert first["action"] == "End"
    assert "bring it back with 1.1.0 or higher" in first["why"]


async def test_after_a_rename_nobody_is_told_to_roll_back_to_the_old_name(tmp_path):
    company = await service_with("renamed", tmp_path)
    await company.run("jo", f"{NEW} payments-1.1.0 --name back", exit_code=None)
    first, *_ = await steps(company, "back")
    assert first["action"] == "End"
    assert "payments was handed over in production" in first["why"]


async def test_a_release_that_production_has_rolled_back_is_not_brought_back_to_its_tests(company):
    await company.run("jo", "rollback payments --env production --reason Broken --assessment Small")
    await approve(company, "payments-1.0.0-production-back")
    fix = await hotfix_in_uat(company)
    await company.run("cora", f"approve {fix}-production --role cab")
    await company.run("bea", f"sign-off {fix}-uat --role business")
    await company.advance(hours=25)
    assert await company.running("uat") == {"app": "1.0.1"}
    assert "bring-back" not in await company.run("jo", "why payments-1.1.0")


async def test_the_report_counts_the_time_for_which_a_release_has_been_running(company):
    report = json.loads(await company.run("jo", "report release payments-1.1.0 -o json"))
    rows = (row for section in report["sections"] for block in section["blocks"] for row in block.get("table", ()))
    times = {row["Environment"]: row["Longest time in operation"] for row in rows if "Running since" in row}
    assert times["production (Production)"].startswith("6d")
