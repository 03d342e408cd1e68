"""Under the generated rules, an edit that waits for the CAB opens nothing and closes nothing."""

from pathlib import Path
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction
from tests.unit.cli.fakes import data
from tests.workflow.company import Company, live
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
    assert "2027-12-24" in shown
    assert company.waiting_rules() == {f"ReleaseCalendar {ROOT}/releases"}

    await company.approve_rules()
    assert _audited_calendar(company) == (2, "in force")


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
    release = await company.tested("1.1.0")
    await company.until("2027-02-17")
    await company.accept(release, "business")
    await company.approved("chg-2", release, "HelmRollback")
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
