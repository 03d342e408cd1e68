"""Planned work yields to an incident, and a build without a change to a release that has one."""

import json
from pathlib import Path

import pytest

from tests.workflow.company import Company, beginning, live
from tests.workflow.fixes import NEW

TRAIN = "payments-1.1.0-production"
WAITS = "IncidentGoesFirst"


async def runs(company: Company, environment: str = "production", application: str = "payments") -> str | None:
    targets = (await company.status("Environment", environment)).get("targets", ())
    return next((each["version"] for each in targets if each["application"] == application), None)


async def board(company: Company, change: str) -> None:
    for person in ("carl", "cora", "chris"):
        if (await company.status("ChangeRequest", change)).get("missingApprovals"):
            await company.run(person, f"approve {change} --role cab")


async def approved(company: Company) -> str:
    release = await company.build("payments", "1.1.0")
    await company.run("jo", f"{NEW} {release}")
    await board(company, f"{release}-production")
    return release


async def until_release_day(company: Company, *releases: str) -> None:
    """One hour before their train."""
    for each in releases:
        await company.run("quinn", f"sign-off {each}-system-test --role qa")
    await company.until("2027-02-16")
    for each in releases:
        await company.run("bea", f"sign-off {each}-uat --role business")
    await company.until("2027-02-23", 8)


@beginning
async def release_day(company: Company) -> None:
    await until_release_day(company, await approved(company))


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


@pytest.mark.parametrize("is_canceled", [True, False])
async def test_the_train_leaves_once_the_emergency_has_ended_or_is_a_day_old(tmp_path: Path, is_canceled: bool) -> None:
    company = await live(tmp_path)
    await release_day(company)
    await emergency(company)
    await company.until("2027-02-24", 7)
    assert await runs(company) == "1.0.0"
    if is_canceled:
        await company.run("jo", "change cancel inc --reason unneeded")
    else:
        await company.until("2027-02-24", 9)
    assert await runs(company) == "1.1.0"


async def share_namespaces(company: Company, application: str) -> None:
    for name in ("local", "integration", "system-test", "uat", "production"):
        target = (await company.raw("Environment", name))["spec"].get("target", {})
        await company.edit("Environment", name, target={**target, "namespaces": {application: f"payments-{name}"}})
    await company.settle()
    await company.approve_rules()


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


async def test_a_rollback_holds_planned_work_back_once_it_is_approved(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await release_day(company)
    await company.until("2027-02-23", 10)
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


async def test_an_emergency_that_can_be_approved_only_after_its_tests_gets_them(tmp_path: Path) -> None:
    company = await live(tmp_path)
    company.cluster.configs["Secret", "payments", "db", "values.yaml"] = b"password: a-long-password"
    await company.edit("Environment", "production", valuesFrom=[{"kind": "Secret", "name": "db"}])
    await company.settle()
    await company.approve_rules()
    await company.run("jo", f"{NEW} {await company.build('payments', '1.1.0')}")
    await company.build("payments", "1.2.0")
    assert "payments-1.1.0 has a change, and is still being tested in system-test" in await emergency(company)
    assert await company.gate(TRAIN, "Concurrency") == WAITS
    await company.run("erin", "approve inc --role ecab")
    await company.advance(minutes=5)
    assert await runs(company) == "1.0.1"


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


async def test_a_build_follows_once_that_test_is_signed_off(tmp_path: Path) -> None:
    company = await live(tmp_path)
    release = await approved(company)
    await company.build("payments", "1.2.0")
    await company.run("quinn", f"sign-off {release}-system-test --role qa")
    await company.advance(minutes=1)
    assert await runs(company, "system-test") == "1.2.0"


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
    await release_day(company)
    await company.until("2027-02-23", 10)
    await share_namespaces(company, "invoices")
    part = {"name": "app", "chart": company.chart(), "values": {"greeting": "1.2.0"}, "releaseName": "payments-app"}
    await company.build("invoices", "1.2.0", components=[part])
    await company.run("jo", f"{NEW} invoices-1.2.0 --strategy RollForward --step Fix")
    await board(company, "invoices-1.2.0-production")
    said = await company.run("jo", "rollback payments --env production --reason Broken", exit_code=None)
    assert "after this rollback, invoices-1.2.0 waits" in said


async def test_a_superseded_candidate_is_told_that_instead_of_just_to_promote(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await company.run("quinn", f"sign-off {await approved(company)}-system-test --role qa")
    await company.run("jo", f"{NEW} {await company.build('payments', '1.1.1')}")
    await company.run("quinn", "sign-off payments-1.1.1-system-test --role qa")
    await company.until("2027-02-16")
    said = " ".join((await company.run("jo", "why payments-1.1.0", exit_code=None)).split())
    assert "it was superseded there, see lockflight -n payments why payments-1.1.0-uat; only if no higher" in said


async def test_a_build_without_a_change_does_not_supersede_a_release_that_waits_for_its_test(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await approved(company)
    await company.run("jo", f"{NEW} {await company.build('payments', '1.2.0')}")
    await company.build("payments", "1.3.0")
    await company.run("quinn", "sign-off payments-1.1.0-system-test --role qa")
    await company.advance(hours=2)
    assert await runs(company, "system-test") == "1.2.0"
    await company.run("quinn", "sign-off payments-1.2.0-system-test --role qa")
    await company.advance(hours=2)
    assert await runs(company, "system-test") == "1.3.0"
