"""A command that stops less than it seems to says so, and the end of one stop leaves the others standing."""

import shlex
from datetime import UTC, datetime, timedelta

import pytest

from tests.workflow.company import live
from tests.workflow.fixes import NEW, candidate_approved
from tests.workflow.fleet import small_fleet
from tests.workflow.supply_chain import test_scans as scans
from tests.workflow.terminal import run_as
from tests.workflow.world import PRODUCTION, FakeWorld

RELEASE = "payments-1.1.0"


@pytest.fixture
async def company(tmp_path):
    company = await live(tmp_path)
    await candidate_approved(company)
    return company


@pytest.mark.parametrize("hold", [f"hold {RELEASE}", "train hold"])
async def test_taking_a_drop_back_ends_no_hold(company, hold):
    await company.run("rita", "train drop payments --reason Later")
    await company.run("sam", f"{hold} --reason Leak")
    assert "it stays on hold" in await company.run("rita", "train unhold payments")
    await company.approved("chg-3", RELEASE, "HelmRollback")
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.0.0"}
    await company.run("sam", "train unhold payments")
    assert "Unhold" not in [each["action"] for each in (await company.status("Release", RELEASE)).get("nextSteps", ())]


@pytest.mark.parametrize(("stop", "only"), [("train hold", ""), ("train drop payments", "--application payments")])
async def test_a_freeze_is_not_taken_for_the_stop_of_a_train_that_has_its_reason(company, stop, only):
    await company.run("rita", f"{stop} --reason INC-77")
    await company.until("2027-02-23")
    assert "exists already" not in await company.run("rita", f"freeze now {only} --reason INC-77")
    fix = await company.build("payments", "1.0.1", type="Hotfix", basedOn={"name": "payments-1.0.0"})
    await company.promote(fix, "production")
    await company.settle()
    assert await company.gate(f"{fix}-production", "Freeze") == "FreezeActive"


@pytest.mark.parametrize(("person", "stands"), [("quinn", True), ("ci", False)])
async def test_a_withdrawal_names_the_evidence_of_others(company, person, stands):
    printed = await company.run(person, f"attest {RELEASE} --type performance --result Withdrawn")
    assert ("this does not withdraw the result for performance by ci" in printed) is stands


@pytest.mark.parametrize(("person", "stands"), [("sam", True), ("tess", False)])
async def test_a_withdrawal_names_the_waivers_of_others(person, stands):
    world = FakeWorld()
    await world.environment("production", PRODUCTION | scans.ENTRY)
    await scans.waiting(world, source={"authors": ["dana"]})
    await scans.scan(world, scans.HIGH)
    await scans.waive(world, "CVE-1", by="tess")
    line = "attest payments-1.0.0 --waive CVE-1 --role security --result Withdrawn"
    printed = (await run_as(world, person, shlex.split(line), "payments")).output
    assert ("this does not withdraw the waiver of CVE-1 by tess" in printed) is stands


async def test_a_revocation_names_the_delegation_that_still_counts(company):
    for end in ("1w", "2w"):
        await company.run("carl", f"delegate to dan --role cab --reason Vacation --end {end} --name for-{end}")
    await company.run("cora", "delegate to dan --role cab --reason Vacation --end 1w --name for-cora")
    assert "delegate revoke for-1w" in await company.run("carl", "delegate revoke for-2w --reason Back")
    assert "still count" not in await company.run("carl", "delegate revoke for-1w --reason Back")


async def test_a_hold_that_comes_too_late_names_the_promotion_that_is_running(tmp_path):
    company = await live(tmp_path)
    await company.run("jo", f"{NEW} {await company.build('payments', '1.1.0')} --name chg")
    for person in ("carl", "cora"):
        await company.run(person, "approve chg --role cab")
    await company.run("quinn", f"sign-off {RELEASE}-system-test --role qa")
    await company.until("2027-02-16")
    await company.accept(RELEASE, "business")
    await company.until("2027-02-22")
    company.clock.advance(timedelta(days=1))
    await company.until_hanging()
    printed = company.read("train", "hold", "--reason", "No go", "--yes").output
    await company.kill()
    assert f"abort {RELEASE}-production" in printed


@pytest.mark.parametrize("rule", ["lfenv/production", "lfcal/releases"])
async def test_the_step_after_a_rejected_rule_edits_that_rule(company, rule):
    await company.run("carl", f"-n lockflight-system rule reject {rule} --role cab --comment 'Too lax'")
    assert f"next: kubectl -n lockflight-system edit {rule.replace('/', ' ')}" in await company.run(
        "jo", f"why {RELEASE}"
    )


async def test_canceling_a_change_says_that_a_bulk_change_still_carries_the_release(tmp_path):
    fleet = await small_fleet(tmp_path)
    await fleet.build_all("1.1.0")
    await fleet.through_uat("2027-02-16")
    both = "--bulk shop/web-1.1.0 --bulk cards/issuer-1.1.0 --env production --strategy HelmRollback"
    statements = "--title CVE --reason CVE --assessment small --security-impact none"
    await fleet.run("sam", f"-n lockflight-system change new --name cve {both} {statements}")
    fleet.approve_changes()
    await fleet.settle()
    await fleet.run("jo", f"{NEW} web-1.1.0")
    printed = await fleet.run("jo", "change cancel web-1.1.0-production --reason Unsafe")
    assert "web-1.1.0 still goes ahead under change lockflight-system/cve" in printed


async def test_stopping_the_only_change_of_a_release_needs_no_warning(company):
    assert "goes ahead" not in await company.run("jo", "change cancel chg-2 --reason Unsafe")


async def test_a_release_does_not_go_ahead_under_a_change_that_is_on_hold(company):
    await company.run("jo", "change hold chg-2 --reason Unsafe")
    await company.ask("chg-3", "payments-1.1.0", "HelmRollback")
    assert "goes ahead" not in await company.run("jo", "change cancel chg-3 --reason Duplicate")


async def test_a_change_that_a_promotion_names_with_its_namespace_is_no_other_change():
    world = FakeWorld()
    await world.environment("production", PRODUCTION)
    await world.change("chg", release := await world.release("1.0.0"))
    await world.promote(release, "production", changeRequestRef={"name": "chg", "namespace": "payments"})
    await world.settle()
    result = await run_as(world, "jo", shlex.split("change hold chg --reason Unsafe"), "payments")
    assert "goes ahead" not in result.output


async def test_a_freeze_lasts_its_duration_when_the_clocks_go_back():
    world = FakeWorld()
    world.clock.move_to(datetime(2027, 10, 30, 23, 30, tzinfo=UTC))
    await world.environment("production", PRODUCTION)
    line = "freeze now --name night --reason Migration --end 2h --time-zone Europe/Berlin"
    await run_as(world, "rita", shlex.split(line), "payments")
    await world.advance(minutes=119)
    assert (await world.status("FreezeWindow", "night"))["phase"] == "Active"
    await world.advance(minutes=32)
    assert (await world.status("FreezeWindow", "night"))["phase"] != "Active"
