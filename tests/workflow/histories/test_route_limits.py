"""Routes under other rules than the generated ones, and after their plans have changed."""

import pytest

from tests.workflow.company import beginning, live
from tests.workflow.fixes import candidate_accepted
from tests.workflow.histories.test_candidates import REPLACES, approve, extend_baseline, runs, use_secret
from tests.workflow.histories.test_trains import postpone

OTHER_IMAGE = "registry.example/app@sha256:" + "b" * 64
PATCH = {"app": {"greeting": "1.0.0", "image": OTHER_IMAGE}}
STANDARD = {"type": "Standard", "standardChangeRef": {"name": "patch-upgrade"}}
HOTFIX = {"type": "Hotfix", "basedOn": {"name": "payments-1.0.0"}}
DEFECT = {"defect": "PAY-1"}


@pytest.fixture
async def company(tmp_path):
    return await live(tmp_path)


@beginning
async def late_fix(company, day="2027-02-17", **spec):
    """1.1.0 is in UAT, and its fix waits in front of it with a change that nobody has approved."""
    await company.tested("1.1.0")
    await company.until(day)
    fix = await company.tested("1.1.1")
    await company.ask("late", fix, "HelmRollback", replaces=REPLACES, **spec)
    return fix


# Replacements


@pytest.mark.parametrize("is_hotfix", [False, True])
async def test_a_fix_may_be_scheduled_within_the_lead_time_that_it_does_not_need(company, is_hotfix):
    schedule = {"start": "2027-02-23T08:00:00Z", "end": "2027-02-23T16:00:00Z"}
    if is_hotfix:
        await company.until("2027-02-22")
        fix = await company.tested("1.0.1", **HOTFIX)
        await company.ask("late", fix, "HelmRollback", hotfix=DEFECT, schedule=schedule)
    else:
        fix = await late_fix(company, "2027-02-22", schedule=schedule)
    status = await company.status("ChangeRequest", "late")
    assert "lead time" not in status["waitsFor"]
    assert status["missingApprovals"]
    await approve(company, "late", "carl", "cora", "chris")
    await company.accept(fix, "business")
    promotion = await company.promote(fix, "production")
    await company.until("2027-02-23", 11)
    assert await company.phase(promotion) == "Succeeded"


@pytest.mark.parametrize("spec", [{}, {"schedule": {"start": "2027-02-23T08:00:00Z", "end": "2027-03-30T16:00:00Z"}}])
async def test_a_replacement_that_misses_its_train_takes_the_next_one(company, spec):
    await company.promotes_by_hand()
    fix = await late_fix(company, "2027-02-22", **spec)
    await approve(company, "late", "carl", "cora", "chris")
    await company.accept(fix, "business")
    await company.until("2027-02-24")
    await company.until("2027-02-26")
    status = await company.status("Release", fix)
    assert (status["train"], status["route"].get("replaces")) == ("2027.03", None)
    await company.promote(fix, "production")
    await company.settle()
    assert await runs(company, "production") == "1.0.0"
    await company.until("2027-03-23")
    await approve(company, "late", "carl", "cora", "chris")
    assert await runs(company, "production") == "1.1.1"


async def test_a_replacement_keeps_its_train_after_the_candidate_was_pruned(company):
    fix = await late_fix(company)
    await approve(company, "late", "carl")
    await company.accept(fix, "business")
    await company.delete("Release", "payments-1.1.0")
    await company.restart()
    await company.promote(fix, "production")
    await approve(company, "late", "carl", "cora", "chris")
    await company.until("2027-02-23")
    assert await runs(company, "production") == "1.1.1"


async def test_a_replacement_can_be_replaced(company):
    await company.promote(await late_fix(company), "production")
    await approve(company, "late", "carl")
    second = await company.tested("1.1.2")
    await company.approved("later", second, "HelmRollback", replaces=REPLACES | {"release": "payments-1.1.1"})
    await company.edit("ChangeRequest", "late", cancel={"reason": "replaced"})
    await company.accept(second, "business")
    await company.until("2027-02-23")
    assert await runs(company, "production") == "1.1.2"


async def test_a_replacement_moves_with_its_train_even_after_its_time(company):
    replaces = {"release": await candidate_accepted(company), "train": "2027.02"}
    fix = await company.tested("1.1.1")
    await company.approved("chg-2", fix, "HelmRollback", replaces=replaces)
    await company.until("2027-02-26")
    await company.accept(fix, "business")
    await postpone(company)
    await company.approve_rules()
    await company.until("2027-03-02")
    assert await company.running("production") == {"app": "1.1.1"}


async def test_a_late_fix_comes_from_a_release_branch(company):
    candidate = await company.tested("1.1.0")
    await company.until("2027-02-17")
    fix = await company.tested("1.1.1", source={"branch": "release/1.1", "tag": "v1.1.1"})
    await company.approved("chg-2", fix, "HelmRollback", replaces={"release": candidate, "train": "2027.02"})
    await company.accept(fix, "business")
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.1.1"}


async def test_a_route_holds_in_uat_if_only_production_separates_functions(company):
    company.cluster.put_namespace("payments", stack="payments", independence="Function")
    await extend_baseline(company, "changeControl", independence="Function")
    await late_fix(company)
    await approve(company, "late", "carl")
    assert await runs(company, "uat") == "1.1.1"


async def test_a_config_release_of_a_candidate_takes_the_train_and_keeps_its_approvals(company):
    base = await company.build("payments", "1.1.0")
    evidence = (await company.raw("Release", base))["spec"]["evidence"]
    await company.release("1.1.0+cfg.1", name="cfg", type="Config", basedOn={"name": base}, evidence=evidence)
    await company.settle()
    await company.sign_off("cfg-system-test", "quinn", "qa")
    await company.promote("cfg", "uat")
    await company.until("2027-02-11")
    promotion = await company.approved("chg-2", "cfg", "HelmRollback")
    await company.until("2027-02-16")
    await company.accept("cfg", "business")
    await company.until("2027-02-22")
    assert await company.phase(promotion) == "Waiting"
    await company.until("2027-02-23")
    assert await company.phase(promotion) == "Succeeded"


# Rules without routes


async def remove_routes(company):
    await company.edit_rule("Environment", "production", routes=None)
    await company.approve_rules()


async def test_without_routes_a_change_for_production_does_not_let_a_lower_version_in_again(company):
    await remove_routes(company)
    patch = await company.tested("1.0.1", values=PATCH)
    await company.ask("std", patch, "HelmRollback", **STANDARD)
    await company.tested("1.1.0")
    await company.promote(patch, "integration", name="again")
    await company.settle()
    assert await company.gate("again", "Version") == "Downgrade"
    await company.until("2027-02-16")
    assert await company.phase(f"{patch}-uat") == "Superseded", "a person has promoted the higher version"


# A Secret in production's values


async def test_a_fix_that_cannot_be_approved_before_its_test_names_the_setting(company):
    await use_secret(company, test_first=False)
    fix = await late_fix(company)
    assert await runs(company, "uat") == "1.1.0"
    assert "testBeforeApproval" in await company.succeeded_message(f"{fix}-uat")


async def test_a_hotfix_that_is_tested_first_skips_no_tier_and_is_not_cut_short(company):
    await use_secret(company)
    await company.tested("1.1.0")
    fix = await company.build("payments", "1.0.1", **HOTFIX)
    await company.ask("hotfix", fix, "HelmRollback", hotfix=DEFECT)
    promotion = await company.promote(fix, "system-test")
    await company.settle()
    assert await company.gate(promotion, "Order") == "UpstreamNotPassed"
    await company.promote(fix, "integration")
    await company.settle()
    await company.build("payments", "1.2.0")
    assert await runs(company, "system-test") == "1.0.1"
    await company.edit("ChangeRequest", "hotfix", cancel={"reason": "not needed"})
    await company.advance(minutes=5)
    assert await runs(company, "system-test") == "1.2.0"
