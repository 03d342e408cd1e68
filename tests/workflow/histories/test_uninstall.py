"""The way back from a first deployment, under the generated rules."""

import pytest

from lockflight.api.auditrecord import AuditAction
from tests.workflow.company import Company, live

REMOVAL = "payments-1.0.0-production-remove"


def counts_as_rollback(company: Company) -> bool:
    applied = (each for each in company.records(AuditAction.APPLIED) if each.spec.subject.name == REMOVAL)
    return next(applied).spec.facts["authorization"].get("undoesInstallation", False)


@pytest.mark.parametrize("command", ["rollback", "remove"])
async def test_once_its_change_is_over_it_takes_one_approval_even_in_a_freeze(tmp_path, command):
    company = await live(tmp_path)
    await company.run("petra", "freeze now --env production --reason Audit --exempt Emergency")
    assert "emergency remove" in await company.run("jo", "rollback payments --env production", exit_code=1)

    await company.run("jo", f"emergency {command} payments --env production --incident INC-1 --name inc")
    assert await company.running("production") == {"app": "1.0.0"}
    await company.run("erin", "approve inc --role ecab")

    assert await company.running("production") == {}
    assert counts_as_rollback(company)
    assert (await company.status("Environment", "production"))["departures"], "older approvals could bring it back"


async def test_its_change_covers_no_removal_after_its_time(tmp_path):
    company = await live(tmp_path)
    spec = {"action": "Remove", "changeRequestRef": {"name": "chg-1"}}
    await company.promote("payments-1.0.0", "production", name=REMOVAL, **spec)
    await company.settle()

    assert await company.running("production") == {"app": "1.0.0"}
    assert "does not cover a rollback after" in await company.run("jo", f"why {REMOVAL}", exit_code=None)
