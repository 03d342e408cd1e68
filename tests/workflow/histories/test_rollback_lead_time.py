"""Under the generated rules, an approved return to the release before is as fast as a hotfix."""

from datetime import timedelta

import pytest

from tests.workflow.bank import BOARD
from tests.workflow.company import beginning, live
from tests.workflow.histories.test_rule_edits import FREEZE
from tests.workflow.world import ROOT


@beginning
async def _two_fixes_ago(company):
    """1.0.1 and 1.0.2 have followed 1.0.0, and their changes no longer cover a rollback."""
    for base, version in (("1.0.0", "1.0.1"), ("1.0.1", "1.0.2")):
        fix = await company.build("payments", version, type="Hotfix", basedOn={"name": f"payments-{base}"})
        await company.emergency(fix, fix, "HelmRollback")
        await company.promote(fix, "production")
        await company.settle()
        await company.approve(fix, "erin", role="ecab")
        await company.advance(minutes=5)
    await company.until("2027-02-03")


@pytest.fixture
async def company(tmp_path):
    company = await live(tmp_path)
    await _two_fixes_ago(company)
    return company


async def require_lead_time(company):
    """Make the calendar one that does not exempt rollbacks."""
    cab = company.cluster.raw("ReleaseCalendar", ROOT, "releases")["spec"]["cab"]
    del cab["exemptRollbacks"]
    await company.edit_rule("ReleaseCalendar", "releases", cab=cab)
    await company.approve_rules()


async def _request(company, version):
    """Returns the names of the change and of the promotion."""
    release = f"payments-{version}"
    await company.run("jo", f"rollback payments --env production --to {release} --reason fees --assessment known")
    return f"{release}-production-back", f"{release}-production-rollback"


async def _approve(company, change):
    company.decide("ChangeRequest", "payments", change, *BOARD, "chris")
    await company.settle()


async def test_it_waits_only_for_its_approvals_also_with_a_schedule_for_today(company):
    change, promotion = await _request(company, "1.0.1")
    start, end = company.clock.now(), company.clock.now() + timedelta(hours=4)
    await company.edit("ChangeRequest", change, schedule={"start": f"{start:%FT%TZ}", "end": f"{end:%FT%TZ}"})
    await company.settle()
    assert await company.gate(promotion, "ChangeControl") == "ApprovalsMissing"
    assert "lead time" not in str(await company.status("ChangeRequest", change))
    assert "earliestStart" not in (await company.status("Promotion", promotion))["forecast"]
    await _approve(company, change)
    assert await company.running("production") == {"app": "1.0.1"}


async def test_a_freeze_still_stops_it(company):
    await company.create("FreezeWindow", "audit", FREEZE)
    change, promotion = await _request(company, "1.0.1")
    await _approve(company, change)
    assert await company.gate(promotion, "Freeze") == "FreezeActive"


async def test_going_further_back_needs_the_lead_time(company):
    _, promotion = await _request(company, "1.0.0")
    assert await company.gate(promotion, "Cadence") == "LeadTimeNotMet"


async def test_a_calendar_without_the_setting_keeps_its_lead_time(company):
    await require_lead_time(company)
    _, promotion = await _request(company, "1.0.1")
    assert await company.gate(promotion, "Cadence") == "LeadTimeNotMet"
