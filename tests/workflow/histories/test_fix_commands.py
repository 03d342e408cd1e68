"""What people type and see when a fix replaces a candidate, or displaces one."""

import json
import re

import pytest

from lockflight.api.changerequest import ChangeRequest
from lockflight.connector import content
from lockflight.insight.approvals.agenda import from_history
from lockflight.policy.approvals.asked_roles import why_not_ready
from tests.workflow.bank import rows
from tests.workflow.company import live
from tests.workflow.fixes import LATE, NEW, bring_back, candidate_in_uat, hotfix_in_uat, replacement, versions


@pytest.fixture
async def company(tmp_path):
    return await live(tmp_path)


def change(company, name):
    return ChangeRequest.model_validate(company.cluster.raw("ChangeRequest", "payments", name))


async def test_the_printed_steps_take_a_late_fix_live_and_everybody_sees_that_it_is_late(company):
    await candidate_in_uat(company)
    fix = await company.build("payments", "1.1.1")
    name = f"{fix}-production"
    printed = await company.run("jo", f"{NEW} {fix} --replaces payments-1.1.0")
    assert f"change {name} asks to replace it" in company.read("train").output
    assert LATE in company.read("cab", "agenda").output
    assert LATE in content.draft(change(company, name), "key", pages_url=None).description
    assert why_not_ready(change(company, name)) == ""
    assert "was raised before" in await company.run("jo", f"{NEW} {fix} --replaces payments-1.1.0")

    for line in re.findall(r"^next: .*?(lockflight .*)$", printed, re.MULTILINE):
        await company.run("carl" if " approve " in line else "jo", line)
    await company.sign_off(f"{fix}-system-test", "quinn", "qa")
    await company.settle()
    for command in (["why", fix], ["plan", fix, "--env=production"], ["diff", name]):
        assert "route: replaces payments-1.1.0 on train 2027.02" in company.read(*command).output
    await company.accept(fix, "business")
    assert LATE in await company.run("cora", f"approve {name} --role cab")
    await company.until("2027-02-23")

    (row,) = json.loads(company.read("train", "-o", "json").stdout)["trains"][0]["applications"]
    assert (row["release"], row["standing"], row["replaces"]) == (fix, "Live", "payments-1.1.0")
    assert LATE in company.read("report", "release", fix).output
    assert LATE in company.read("report", "change", name).output
    assert "late replacements" in company.read("audit", "overview", "2027-Q1").output


async def test_a_replacement_that_no_approval_would_permit_is_not_raised(company):
    await company.build("payments", "1.0.9")
    await candidate_in_uat(company)
    await company.build("payments", "1.1.1")
    for arguments, exit_code, why in (
        ("payments-1.1.1 --replaces payments-1.0.0", 1, "has reached production"),
        ("payments-1.1.0 --replaces payments-1.1.1", 1, "with a lower version"),
        ("payments-1.1.0 --replaces payments-1.0.9", 1, "is on train 2027.02 already"),
        ("payments-1.1.1 --replaces nothing", 3, "not found"),
        ("payments-1.1.1 --replaces payments-1.1.0 --hotfix PAY-1", 2, "only for a normal change"),
    ):
        assert why in await company.run("jo", f"{NEW} {arguments}", exit_code=exit_code)
    await company.edit_rule("Environment", "production", routes={})
    await company.approve_rules()
    refusal = await company.run("jo", f"{NEW} payments-1.1.1 --replaces payments-1.1.0", exit_code=1)
    assert "replacementApprovals" in refusal
    assert sum(raw["kind"] == "ChangeRequest" for raw in company.cluster.all_raw()) == 1


async def test_an_ordinary_change_becomes_a_replacement_by_the_printed_edit(company):
    await candidate_in_uat(company)
    fix = await company.tested("1.1.1")
    await company.run("jo", f"{NEW} {fix}")
    refusal = await company.run("jo", f"{NEW} {fix} --replaces payments-1.1.0", exit_code=1)
    await company.run("jo", refusal.rpartition(": run ")[2])
    await company.run("carl", f"approve {fix}-production --role cab")
    assert await versions(company) == ("1.1.1", "1.1.1")


async def test_the_candidate_comes_back_wherever_the_hotfix_is_done(company):
    await candidate_in_uat(company)
    fix = await hotfix_in_uat(company)
    assert rows(company.read("train", "-o", "json"))["payments"]["version"] == "1.1.0"
    assert "next: lockflight -n payments bring-back payments" in company.read("why", fix).output
    printed = await company.run("jo", "bring-back payments")
    assert "still needs its sign-off" in printed
    assert f"--includes {fix}" in printed
    assert await versions(company) == ("1.1.0", "1.0.1")
    await company.accept(fix, "business")
    assert "still needs its soak" in await company.run("jo", "bring-back payments")
    assert "bring-back" not in company.read("why", fix).output
    await company.until("2027-02-18", 11)
    assert await bring_back(company) == {"uat": ("payments-1.1.0", "created")}
    assert await versions(company) == ("1.1.0", "1.1.0")
    assert await bring_back(company) == {}


async def test_the_candidate_comes_back_after_two_fixes_but_not_over_a_newer_build(company):
    await candidate_in_uat(company)
    await hotfix_in_uat(company)
    await hotfix_in_uat(company, "1.0.2")
    await company.tested("1.2.0")
    assert await versions(company) == ("1.2.0", "1.0.2")
    assert await bring_back(company, "--interrupt") == {"uat": ("payments-1.1.0", "created")}
    assert await versions(company) == ("1.2.0", "1.1.0")


async def test_the_replacement_comes_back_instead_of_its_candidate(company):
    await candidate_in_uat(company)
    await hotfix_in_uat(company)
    late = await replacement(company)
    assert await bring_back(company, "--interrupt") == {"uat": (late, "confirmed")}
    assert await bring_back(company) == {"uat": (late, "unchanged")}


async def test_an_interrupted_fix_comes_back_before_what_it_had_displaced(company):
    await candidate_in_uat(company)
    await company.build("payments", "1.2.0")
    late = await replacement(company)
    for environment in ("integration", "system-test"):
        await company.run("jo", f"promote {late} --env {environment}")
    await hotfix_in_uat(company)
    assert (await bring_back(company))["system-test"] == (late, "created")
    await company.sign_off(f"{late}-system-test-2", "quinn", "qa")
    await company.settle()
    assert (await bring_back(company))["system-test"] == ("payments-1.2.0", "created")


async def test_a_rejected_candidate_does_not_come_back(company):
    await candidate_in_uat(company)
    await company.sign_off("payments-1.1.0-uat", "bea", decision="Rejected")
    await hotfix_in_uat(company)
    assert "uat" not in await bring_back(company, "--interrupt")


async def test_signers_and_approvers_learn_that_a_hotfix_is_tested_on_migrated_data(company):
    await candidate_in_uat(company, irreversible=["app"])
    fix = await hotfix_in_uat(company)
    name, warning = f"{fix}-production", "uat has had 1.1.0, which cannot be rolled back"
    assert warning in await company.run("bea", f"sign-off {fix}-uat --role business")
    assert warning in company.read("cab", "agenda").output
    assert warning in "".join(from_history(change(company, name)))
    assert content.history_name(change(company, name)) is not None
    assert warning in content.history_comment(change(company, name))
    brief = await company.run("cora", f"approve {name} --role cab")
    assert warning in brief
    assert "route: goes as a hotfix" in brief
    await company.run("jo", f"change cancel {name} --reason unneeded")
    assert "route: goes as" not in company.read("diff", name).output


async def test_a_hotfix_is_on_no_train_and_owes_no_merge_once_it_is_backed_out(company):
    await company.until("2027-02-22", 12)
    fix = await hotfix_in_uat(company)
    await company.accept(fix, "business")
    await company.run("cora", f"approve {fix}-production --role cab")
    await company.run("jo", f"promote {fix} --env production")
    await company.until("2027-02-23", 13)
    assert "To be merged" in company.read("report", "release", fix).output
    await company.run("jo", "rollback payments --env production")
    report = company.read("report", "release", fix).output
    assert ("goes as a hotfix" in report, "To be merged" in report, "2027.03" in report) == (True, False, False)
    await company.until("2027-03-01")
    assert rows(company.read("train", "-o", "json")) == {}


async def _fix_from_its_branch(company):
    source = {"branch": "hotfix/x", "tag": "v1.0.1"}
    fix = await company.build("payments", "1.0.1", type="Hotfix", basedOn={"name": "payments-1.0.0"}, source=source)
    await company.run("jo", f"{NEW} {fix} --name first --hotfix PAY-1")
    return fix


@pytest.mark.parametrize("has_second_change", [False, True])
async def test_nobody_is_told_to_raise_another_change_for_a_hotfix(company, has_second_change):
    fix = await _fix_from_its_branch(company)
    if has_second_change:
        await company.run("jo", f"{NEW} {fix} --name second --hotfix PAY-1")
    promotion = await company.promote(fix, "production" if has_second_change else "uat")
    await company.settle()

    said = await company.run("jo", f"why {promotion}")

    assert "BranchOnlyForFixes" in said
    assert "change new" not in said
    assert "no open change confirms" not in said


async def test_the_route_of_an_ended_promotion_gives_no_outdated_advice(company):
    promotion = await company.promote(await _fix_from_its_branch(company), "uat")
    await company.settle()
    assert "route: takes the usual route (not exempt" in await company.run("jo", f"why {promotion}")

    await company.edit("Promotion", promotion, abort=True)
    await company.settle()

    assert "route: the usual one, because" in await company.run("jo", f"why {promotion} --all")


async def test_nobody_is_told_to_repeat_a_test_where_a_higher_version_runs(company):
    await candidate_in_uat(company)
    await company.sign_off("payments-1.0.0-system-test", "quinn", "qa", "Withdrawn")
    await company.settle()

    said = await company.run("jo", "why payments-1.0.0")
    planned = await company.run("jo", "plan payments-1.0.0 --env system-test")

    assert "what a new test needs: lockflight -n payments plan payments-1.0.0 --env system-test" in said
    assert "promote payments-1.0.0 --env system-test\n" not in said + planned
    assert "--rollback" not in said
