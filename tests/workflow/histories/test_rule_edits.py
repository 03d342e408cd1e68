"""Under the generated rules, an edit that waits for the CAB opens nothing and closes nothing."""

from pathlib import Path
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction
from tests.unit.cli.fakes import data
from tests.workflow.company import Company, live
from tests.workflow.fixes import candidate_approved
from tests.workflow.rules.test_governance import _upgrade_chart
from tests.workflow.world import ROOT

HOLIDAYS = {"country": "DE", "dates": ["2027-12-24"]}
FREEZE = {
    "reason": "audit",
    "timeZone": "UTC",
    "start": "2027-01-01T00:00:00",
    "environments": {"tiers": ["Production"]},
}
EMERGENCIES = {"changeTypes": ["Emergency"]}


@pytest.fixture
async def company(tmp_path: Path) -> Company:
    return await live(tmp_path)


async def _emergency(company: Company, role: str = "ecab") -> str:
    """A Sev1 fix with one approval. Returns its promotion."""
    fix = await company.build("payments", "1.0.1", type="Hotfix", basedOn={"name": "payments-1.0.0"})
    await company.emergency("inc", fix, "HelmRollback")
    promotion = await company.promote(fix, "production")
    await company.settle()
    await company.approve("inc", "erin", role=role)
    await company.advance(minutes=5)
    return promotion


def _audited_calendar(company: Company) -> tuple[int, str]:
    rows = data(company.read("audit", "rules", "--env", "production", "--on", "2027-02-01", "-o", "json"))
    (row,) = (each for each in rows if each["subject"]["name"] == "releases")
    return row["facts"]["generation"], row["state"]


async def _edit_freeze(company: Company, **spec: Any) -> None:
    await company.settle()
    await company.edit("FreezeWindow", "audit", **spec)
    await company.settle()


async def test_a_new_holiday_stops_neither_an_emergency_nor_its_rollback(company: Company) -> None:
    await company.edit_rule("ReleaseCalendar", "releases", holidays=HOLIDAYS)
    await _emergency(company)
    assert await company.running("production") == {"app": "1.0.1"}
    await company.promote(
        "payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "inc"}
    )
    await company.advance(minutes=5)
    assert await company.running("production") == {"app": "1.0.0"}

    rules = company.records(AuditAction.APPLIED)[-1].spec.facts["rules"]
    (applied,) = (each for each in rules if each["name"] == "releases")
    first, _ = (r.spec.facts for r in company.records(AuditAction.RULES_CHANGED) if r.spec.subject.name == "releases")
    assert (applied["generation"], applied["digest"]) == (1, first["digest"])
    assert _audited_calendar(company) == (1, "in force; version 2 was not approved")
    shown = company.read("env", "show", "production").stderr
    assert "version 1 stays in force until version 2 is approved" in shown
    assert "December 24, 2027" in shown
    assert company.waiting_rules() == {f"ReleaseCalendar {ROOT}/releases"}

    await company.approve_rules()
    assert _audited_calendar(company) == (2, "in force")


async def test_neither_a_larger_quorum_nor_a_new_alias_stops_an_emergency(company: Company) -> None:
    await company.edit_rule("Environment", "production", governance={"approvals": [{"role": "cab", "count": 3}]})
    company.decide("Environment", ROOT, "production", "carl", "cora", "chris")
    await company.settle()
    await _upgrade_chart(company, aliases=[{"person": "new@bank.example", "names": ["new-1"]}])
    assert company.waiting_rules() >= {f"ReleaseCalendar {ROOT}/releases", f"Environment {ROOT}/production"}
    await _emergency(company)
    assert await company.running("production") == {"app": "1.0.1"}
    assert "under the last approved rules" in str(company.records(AuditAction.APPLIED)[-1].spec.facts)


async def test_an_emergency_starts_after_the_members_have_moved_on(company: Company) -> None:
    company.cluster.leavers.add("carl")
    company.cluster.releasers.add("cora")
    await company.until("2027-02-06")
    await company.restart()
    await _emergency(company)
    assert await company.running("production") == {"app": "1.0.1"}
    assert company.waiting_rules() == set()


async def test_an_edit_of_who_approves_emergencies_lets_nobody_else_approve(company: Company) -> None:
    control = company.cluster.raw("Environment", ROOT, "production")["spec"]["changeControl"]
    control["emergency"]["approvals"] = [{"role": "friends", "count": 1}]
    await company.edit_rule("Environment", "production", changeControl=control, governance=None, calendarRef=None)
    promotion = await _emergency(company, role="friends")
    assert await company.gate(promotion, "ChangeControl") == "ApprovalsMissing"
    await company.approve("inc", "erin", role="ecab")
    await company.advance(minutes=5)
    assert await company.running("production") == {"app": "1.0.1"}


async def test_a_train_leaves_on_its_day_with_its_approvals_while_edits_wait(company: Company) -> None:
    await candidate_approved(company)
    earlier = {"name": "2027.02", "production": "2027-02-22T09:00:00", "reason": "sooner"}
    await company.edit_rule("ReleaseCalendar", "releases", movedTrains=[earlier])
    await company.edit_rule("Environment", "production", soak="400h", values={"debug": True})
    await company.until("2027-02-22", 14)
    assert await company.running("production") == {"app": "1.0.0"}
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.1.0"}


async def test_a_lift_that_waits_closes_no_more_than_the_freeze(company: Company) -> None:
    await company.create("FreezeWindow", "audit", {**FREEZE, "exempt": EMERGENCIES})
    await _edit_freeze(company, lift={"reason": "done"})
    assert (await company.status("FreezeWindow", "audit"))["phase"] == "Active"
    await _emergency(company)
    assert await company.running("production") == {"app": "1.0.1"}


async def test_an_emergency_cannot_edit_its_way_through_a_freeze(company: Company) -> None:
    await company.create("FreezeWindow", "audit", FREEZE)
    await _edit_freeze(company, exempt=EMERGENCIES)
    promotion = await _emergency(company)
    assert await company.gate(promotion, "Freeze") == "FreezeActive"
    company.decide("FreezeWindow", "payments", "audit", "carl", "cora")
    await company.advance(minutes=5)
    assert await company.running("production") == {"app": "1.0.1"}


@pytest.mark.parametrize(("role", "then_runs"), [("ecab", "1.0.0"), ("cab", "1.0.1")])
async def test_only_those_who_approve_rules_end_a_wider_freeze(company: Company, role: str, then_runs: str) -> None:
    await company.create("FreezeWindow", "audit", {**FREEZE, "end": "2027-01-31T00:00:00"})
    await _edit_freeze(company, end="2027-03-01T00:00:00")
    company.decide("FreezeWindow", "payments", "audit", "erin", role=role, decision="Rejected")
    await _emergency(company)
    assert await company.running("production") == {"app": then_runs}


async def test_unhold_says_that_an_approved_hold_stays(company: Company) -> None:
    await company.run("petra", "hold --env production --reason migration")
    assert "no longer held" in await company.run("petra", "unhold --env production")
    await company.run("petra", "hold --env production --reason migration")
    await company.approve_rules()
    said = await company.run("petra", "unhold --env production")
    assert "no longer held" not in said
    assert "rule approve lfenv/production" in said


async def test_approvers_learn_that_a_larger_quorum_applies_to_all_rules(company: Company) -> None:
    await company.edit_rule("Environment", "production", governance={"approvals": [{"role": "cab", "count": 3}]})
    assert "even emergencies wait" in company.read("env", "show", "production").stderr
    await _emergency(company)
    assert await company.running("production") == {"app": "1.0.1"}


async def test_the_plan_names_a_freeze_that_an_edit_has_made_longer(company: Company) -> None:
    release = await company.tested("1.1.0")
    await company.create("FreezeWindow", "audit", {**FREEZE, "end": "2027-01-31T00:00:00"})
    await _edit_freeze(company, end="2027-02-24T00:00:00")
    assert "audit: freeze payments/audit, until" in company.read("plan", release, "--env", "production", "--all").output


async def test_a_new_tier_voids_no_approval_of_an_emergency(company: Company) -> None:
    uat = (await company.raw("Environment", "uat"))["spec"]
    await company.edit("Environment", "production", promotesFrom=["system-test"])
    await company.delete("Environment", "uat")
    await company.settle()
    await company.approve_rules()
    fix = await company.build("payments", "1.0.1", type="Hotfix", basedOn={"name": "payments-1.0.0"})
    await company.emergency("inc", fix, "HelmRollback")
    await company.settle()
    await company.approve("inc", "erin", role="ecab")
    await company.advance(minutes=5)
    await company.create("Environment", "uat", uat)
    await company.edit("Environment", "production", promotesFrom=["uat"])
    await company.settle()
    await company.promote(fix, "production")
    await company.advance(minutes=5)
    assert await company.running("production") == {"app": "1.0.1"}


async def test_approving_one_stack_leaves_the_rules_of_the_whole_bank_alone(company: Company) -> None:
    control = company.cluster.raw("Environment", ROOT, "production")["spec"]["changeControl"]
    normal = {**control["normal"], "approvals": [{"role": "cab", "count": 1}]}
    await company.edit_rule("Environment", "production", changeControl={**control, "normal": normal})
    await company.edit("Environment", "uat", timeout="9m")
    await company.settle()
    for member in ("carl", "cora"):
        said = await company.run(member, "-n payments process approve --yes")
    assert company.waiting_rules() == {f"Environment {ROOT}/production"}
    advice = said.partition(f"rules for all stacks: Environment {ROOT}/production. To read and approve them: ")[2]
    for member in ("carl", "cora"):
        await company.run(member, advice.strip())
    assert company.waiting_rules() == set()


@pytest.mark.parametrize(("teams", "left"), [(["payments"], set()), (["payments", "savings"], {ROOT, "savings"})])
async def test_the_first_rules_for_all_stacks_are_approved_with_a_stack_only_if_there_is_no_other(
    tmp_path: Path, teams: list[str], left: set[str]
) -> None:
    company = Company(tmp_path, "2027-01-11T09:00", teams=teams)
    await company.settle()
    for member in ("carl", "cora"):
        await company.run(member, "-n payments process approve --yes")
    assert {rule.split()[1].partition("/")[0] for rule in company.waiting_rules()} == left
    for member in ("carl", "cora"):
        await company.run(member, "process approve --yes")
    assert company.waiting_rules() == set()


async def test_a_first_stack_that_comes_after_the_baselines_is_approved_with_its_calendar(tmp_path: Path) -> None:
    company = Company(tmp_path, "2027-01-11T09:00")
    await company.settle()
    for member in ("carl", "cora"):
        for baseline in ("uat", "production"):
            await company.run(member, f"-n {ROOT} rule approve lfenv/{baseline} --role cab --yes")
    assert f"ReleaseCalendar {ROOT}/releases" in company.waiting_rules()
    for member in ("carl", "cora"):
        await company.run(member, "-n payments process approve --yes")
    assert company.waiting_rules() == set()
