"""Planned work yields to an incident, and a build without a change to a release that has one."""

import json
from pathlib import Path

import pytest

from tests.workflow.company import Company, beginning, live
from tests.workflow.fixes import NEW, candidate_is_live
from tests.workflow.histories.test_undoing import approved_candidate

TRAIN = "payments-1.1.0-production"
WAITS = "IncidentGoesFirst"


async def runs(company: Company, environment: str = "production", application: str = "payments") -> str | None:
    targets = (await company.status("Environment", environment)).get("targets", ())
    return next((each["version"] for each in targets if each["application"] == application), None)


async def board(company: Company, change: str) -> None:
    for person in ("carl", "cora", "chris"):
        if (await company.status("ChangeRequest", change)).get("missingApprovals"):
            await company.run(person, f"approve {change} --role cab")


@beginning
async def approved(company: Company) -> str:
    release = await company.build("payments", "1.1.0")
    await company.run("jo", f"{NEW} {release}")
    await board(company, f"{release}-production")
    return release


@beginning
async def release_day(company: Company) -> None:
    """One hour before the train of 1.1.0."""
    await approved_candidate(company)
    await company.until("2027-02-23", 8)


async def emergency(company: Company, **spec: object) -> str:
    """What the command says. Nobody has approved it yet."""
    fix = await company.build("payments", "1.0.1", type="Hotfix", basedOn={"name": "payments-1.0.0"}, **spec)
    return await company.run("jo", f"emergency deploy {fix} --env production --incident INC-1 --name inc")


async def test_a_train_waits_while_an_emergency_is_tested_and_everybody_is_told(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await release_day(company)
    company.unreported = {"regression"}
    assert f"promotion {TRAIN} waits for inc, at most until 2027-02-24" in await emergency(company)
    train = await company.run("jo", "train", exit_code=None)
    assert "nothing is missing" not in train
    for said in (train, await company.run("jo", "why payments-1.1.0", exit_code=None)):
        assert "emergency inc of payments goes first" in " ".join(said.split())
    await company.until("2027-02-23", 10)
    assert (await runs(company), await company.gate(TRAIN, "Concurrency")) == ("1.0.0", WAITS)
    await company.run("erin", "approve inc --role ecab")
    company.unreported = set()
    await company.advance(minutes=10)
    assert await runs(company) == "1.0.1"


@beginning
async def day_after_an_emergency(company: Company) -> None:
    await release_day(company)
    await emergency(company)
    await company.until("2027-02-24", 7)


@pytest.mark.parametrize("is_canceled", [True, False])
async def test_the_train_leaves_once_the_emergency_has_ended_or_is_a_day_old(tmp_path: Path, is_canceled: bool) -> None:
    company = await live(tmp_path)
    await day_after_an_emergency(company)
    assert await runs(company) == "1.0.0"
    if is_canceled:
        await company.run("jo", "change cancel inc --reason unneeded")
    else:
        await company.until("2027-02-24", 9)
    assert await runs(company) == "1.1.0"


async def test_a_rollback_holds_planned_work_back_once_it_is_approved(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await candidate_is_live(company)
    await company.until("2027-03-01")
    planned = f"{await company.build('payments', '1.2.0')}-production"
    await company.run("jo", f"{NEW} payments-1.2.0")
    await company.edit("Environment", "production", hold={"reason": "The database is being restored."})
    await company.run("jo", "rollback payments --env production --reason broken --assessment small")
    assert await company.gate(planned, "Concurrency") == "Passed"
    changes = (each for each in company.cluster.all_raw() if each["kind"] == "ChangeRequest")
    (rollback,) = (each["metadata"]["name"] for each in changes if each["spec"]["reason"] == "broken")
    await board(company, rollback)
    assert await company.gate(planned, "Concurrency") == WAITS
    await company.run("jo", "abort payments-1.0.0-production-rollback")
    assert await company.gate(planned, "Concurrency") == "Passed"


async def test_an_upgrade_lists_the_promotions_that_will_wait(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await release_day(company)
    as_an_earlier_operator_leaves_it = (await company.raw("Promotion", TRAIN))["status"]
    await emergency(company)
    company.cluster.put({**await company.raw("Promotion", TRAIN), "status": as_an_earlier_operator_leaves_it})
    findings = json.loads(company.read("upgrade", "check", "-n", "payments", "-o", "json").stdout)["findings"]
    assert [each["subject"] for each in findings if each["reason"] == WAITS] == [f"Promotion {TRAIN}"]


async def test_a_build_waits_for_the_test_of_a_release_with_a_change_until_somebody_promotes_it(tmp_path: Path) -> None:
    company = await live(tmp_path)
    release = await approved(company)
    build = await company.build("payments", "1.2.0")
    assert (await runs(company, "integration"), await runs(company, "system-test")) == ("1.2.0", "1.1.0")
    assert await company.gate(f"{build}-system-test", "Concurrency") == "TestInProgress"
    said = await company.run("jo", f"promote {build} --env system-test")
    assert f"{release} has a change, and is still being tested in system-test" in said
    assert await runs(company, "system-test") == "1.2.0"
