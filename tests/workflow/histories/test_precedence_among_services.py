"""An incident meets a group of services, or a service that is being renamed."""

from pathlib import Path

import pytest

from tests.workflow.company import Company, beginning, live
from tests.workflow.fixes import NEW, candidate_is_live
from tests.workflow.histories.test_fixes import CONTENT, DEPLOY, IMAGE, PLACES
from tests.workflow.histories.test_precedence import TRAIN, WAITS, board, emergency, runs


async def share_namespaces(company: Company, application: str) -> None:
    for name in ("local", "integration", "system-test", "uat", "production"):
        target = (await company.raw("Environment", name))["spec"].get("target", {})
        await company.edit("Environment", name, target={**target, "namespaces": {application: f"payments-{name}"}})
    await company.settle()
    await company.approve_rules()


# Groups


async def until_release_day(company: Company, *releases: str) -> None:
    """One hour before their train."""
    for each in releases:
        await company.run("quinn", f"sign-off {each}-system-test --role qa")
    await company.until("2027-02-16")
    for each in releases:
        await company.run("bea", f"sign-off {each}-uat --role business")
    await company.until("2027-02-23", 8)


@beginning
async def release_day_of_a_group(company: Company) -> None:
    await share_namespaces(company, "ledger")
    ledger = await company.build("ledger", "1.1.0")
    payments = await company.build("payments", "1.1.0")
    for each in (ledger, payments):
        await company.run("jo", f"{NEW} {each} --together {ledger} --together {payments}")
        await board(company, f"{each}-production")
    await until_release_day(company, ledger, payments)


@pytest.mark.parametrize("is_needed", [False, True])
async def test_a_group_waits_unless_the_emergency_needs_one_of_it(tmp_path: Path, is_needed: bool) -> None:
    company = await live(tmp_path)
    await release_day_of_a_group(company)
    await emergency(company, requires=[{"application": "ledger", "version": ">=1.1.0"}] if is_needed else [])
    gates = [await company.gate(each, "Concurrency") for each in ("ledger-1.1.0-production", TRAIN)]
    assert gates == ["Passed" if is_needed else WAITS] * 2
    await company.until("2027-02-23", 10)
    assert await runs(company, application="ledger") == ("1.1.0" if is_needed else None)


# Renames


@beginning
async def renaming(company: Company) -> None:
    """The new name runs in the test environments up to system-test, and production's handover is approved."""
    await share_namespaces(company, "invoices")
    hand_over = "remove payments --keep-running --reason Renamed --assessment none --env"
    for name in ("integration", "system-test", "uat"):
        await company.run("jo", f"{hand_over} {name}")
    await company.advance(minutes=1)
    part = {"name": "app", "chart": company.chart(), "values": {"greeting": "1.1.0"}, "releaseName": "payments-app"}
    await company.build("invoices", "1.1.0", components=[part])
    await company.run("jo", f"{hand_over} production")
    await board(company, "payments-1.0.0-production-remove")


@pytest.mark.parametrize("is_handed_over", [False, True])
async def test_a_service_can_be_fixed_before_and_after_its_handover(tmp_path: Path, is_handed_over: bool) -> None:
    company = await live(tmp_path)
    await renaming(company)
    if is_handed_over:
        await company.until("2027-02-08")
    await emergency(company)
    await company.run("erin", "approve inc --role ecab")
    if not is_handed_over:
        assert await company.gate("payments-1.0.0-production-remove", "Concurrency") == WAITS
    for name in ("integration", "system-test"):
        await company.run("jo", f"remove invoices --keep-running --env {name}")
    await company.advance(minutes=5)
    assert await runs(company) == "1.0.1", await company.run("jo", "why payments-1.0.1", exit_code=None)


async def test_whoever_rolls_back_learns_that_this_stops_a_release_under_the_new_name(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await candidate_is_live(company)
    await share_namespaces(company, "invoices")
    part = {"name": "app", "chart": company.chart(), "values": {"greeting": "1.2.0"}, "releaseName": "payments-app"}
    await company.build("invoices", "1.2.0", components=[part])
    await company.run("jo", f"{NEW} invoices-1.2.0 --strategy RollForward --step Fix")
    await board(company, "invoices-1.2.0-production")
    said = await company.run("jo", "rollback payments --env production --reason Broken", exit_code=None)
    assert "after this rollback, invoices-1.2.0 waits" in said


async def test_a_fix_goes_on_once_a_test_environment_is_handed_back_to_the_old_name(tmp_path):
    company = await live(tmp_path)
    company.images.push(IMAGE)
    await company.edit("Environment", "system-test", target={"namespaces": {"billing": "payments-system-test"}})
    await company.edit("Environment", "integration", target={"namespaces": {"billing": "payments-integration"}})
    part = {"name": "app", "releaseName": "payments-app", "chart": company.chart()}
    await company.build("billing", "1.1.0", components=[part])
    for place in PLACES[:2]:
        await company.run("jo", f"remove payments --env {place} --keep-running")
        await company.advance(minutes=1)
    await company.run("jo", f"{DEPLOY} {CONTENT}")
    await company.run("erin", "approve inc --role ecab --yes")

    for place in PLACES[:2]:
        await company.advance(minutes=1)
        await company.run("jo", f"remove billing --env {place} --keep-running")
    await company.advance(minutes=1)

    assert await company.running("production") == {"app": "1.4.1"}


# Requirements


@beginning
async def release_day_of_a_dependent(company: Company) -> None:
    """ledger 1.1.0 requires payments, which has no release on this train."""
    await share_namespaces(company, "ledger")
    ledger = await company.build("ledger", "1.1.0", requires=[{"application": "payments", "version": ">=1.0.0"}])
    await company.run("jo", f"{NEW} {ledger}")
    await board(company, f"{ledger}-production")
    await until_release_day(company, ledger)


@pytest.mark.parametrize("end", ["canceled", "deployed", "a day later"])
async def test_planned_work_waits_for_an_incident_of_a_service_that_it_requires(tmp_path: Path, end: str) -> None:
    company = await live(tmp_path)
    await release_day_of_a_dependent(company)
    assert "promotion ledger-1.1.0-production waits for inc" in await emergency(company)
    await company.until("2027-02-23", 10)
    assert await company.gate("ledger-1.1.0-production", "Concurrency") == WAITS
    if end == "canceled":
        await company.run("jo", "change cancel inc --reason 'False alarm'")
    elif end == "deployed":
        await company.run("erin", "approve inc --role ecab")
        await company.advance(minutes=10)
    else:
        await company.until("2027-02-24", 10)
    assert await runs(company, application="ledger") == "1.1.0"


async def test_a_dependent_does_not_wait_for_an_emergency_that_needs_it(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await release_day_of_a_dependent(company)
    await emergency(company, requires=[{"application": "ledger", "version": ">=1.1.0"}])
    await company.until("2027-02-23", 10)
    assert await runs(company, application="ledger") == "1.1.0"
