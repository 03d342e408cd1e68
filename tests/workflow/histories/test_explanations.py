"""Under the generated rules, people who are stopped learn why, and auditors read what really applied."""

import re
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.insight.audit.population import recorded_changes
from lockflight.operations.audit.reports import population_csv
from lockflight.operations.common.errors import ForbiddenError
from lockflight.policy.history.deliveries import DeliveryRecords
from tests.unit.cli.fakes import FakeApi, data
from tests.workflow.company import Company, live
from tests.workflow.world import ROOT

DAY = timedelta(days=1)
PATCH = {"app": {"greeting": "1.0.0", "image": "registry.example/app@sha256:" + "b" * 64}}


@pytest.fixture
async def company(tmp_path: Path) -> Company:
    return await live(tmp_path)


async def test_a_promotion_quotes_why_its_change_was_rejected(company: Company) -> None:
    release = await company.build("payments", "1.1.0")
    await company.ask("chg-2", release, "HelmRollback")
    promotion = await company.promote(release, "production")
    await company.settle()
    company.decide("ChangeRequest", "payments", "chg-2", "carl", decision="Rejected", comment="No\nload test")
    await company.settle()
    assert 'change chg-2 was rejected by carl ("No load test")' in " ".join(
        company.read("why", promotion).stdout.split()
    )


async def test_a_developer_is_not_told_of_bulk_changes_that_do_not_concern_the_stack(
    company: Company, monkeypatch
) -> None:
    listed = FakeApi.list

    def as_developer(api, kind, namespace, *selector):
        if namespace == ROOT and kind.name in ("ChangeRequest", "Delegation"):
            raise ForbiddenError("forbidden")
        return listed(api, kind, namespace, *selector)

    monkeypatch.setattr(FakeApi, "list", as_developer)
    assert "may not read" not in company.read("train").stderr
    raw = company.cluster.raw("Release", "payments", "payments-1.0.0")
    raw["status"]["bulkChanges"] = [{"name": "all", "environments": ["production"]}]
    company.cluster.put(raw)
    assert "skipped the changerequests and delegations" in company.read("train").stderr


async def test_the_auditor_sees_which_freezes_were_over(company: Company) -> None:
    freeze = {"reason": "audit", "timeZone": "UTC", "start": "2027-01-01T00:00:00"}
    await company.create("FreezeWindow", "over", freeze | {"end": "2027-02-01T12:00:00"})
    await company.create("FreezeWindow", "later", freeze | {"start": "2027-03-01T00:00:00"})
    await company.create("FreezeWindow", "lifted", freeze)
    await company.settle()
    await company.edit("FreezeWindow", "lifted", lift={"reason": "done"})
    await company.settle()
    await company.approve_rules()
    await company.until("2027-02-03")
    rows = data(company.read("audit", "rules", "--env", "production", "--on", "2027-02-02", "-o", "json"))
    states = {each["subject"]["name"]: each["state"] for each in rows if each["subject"]["kind"] == "FreezeWindow"}
    assert states == {"over": "ended", "later": "in force", "lifted": "lifted"}


async def test_the_auditor_sees_the_pattern_of_a_standard_change_and_who_approved_it(company: Company) -> None:
    release = await company.tested("1.0.1", values=PATCH)
    await company.ask("std", release, "HelmRollback", type="Standard", standardChangeRef={"name": "patch-upgrade"})
    await company.accept(release, "business")
    await company.promote(release, "production")
    await company.until("2027-02-02", 11)
    records = company.records(AuditAction.APPLIED)
    normal, standard = recorded_changes(
        records, datetime.min.replace(tzinfo=UTC), company.clock.now() + DAY, "Production"
    )
    assert normal.pre_approval is None
    assert re.fullmatch("standard change patch-upgrade covers it: .* approved by carl, cora", standard.pre_approval)
    assert f'"{standard.pre_approval}"' in population_csv([standard], None, "")
    started = DeliveryRecords([each.spec for each in company.records()]).history((), (), ()).started_in()
    assert next(each for each in started if each.change == standard.change_uid).route.kind == "Standard"


async def test_an_emergency_says_what_it_owes_and_its_record_what_was_never_assessed(company: Company) -> None:
    fix = await company.build("payments", "1.0.1", type="Hotfix", basedOn={"name": "payments-1.0.0"})
    await company.run("jo", f"emergency deploy {fix} --env production --incident INC-1 --name inc-1 --timeout 0s")
    await company.approve("inc-1", "erin", role="ecab")
    await company.advance(minutes=5)
    why = " ".join(company.read("why", "inc-1").stdout.split())
    assert re.search("ratify change inc-1.* still to settle.*Ratification", why)
    assert why.count("still to settle") == 1
    (review,) = (
        each for each in (await company.status("ChangeRequest", "inc-1"))["nextSteps"] if each["action"] == "Review"
    )
    assert "--security-impact IMPACT" in review["command"]
    await company.advance(days=10)
    blocked = await company.promote(await company.build("payments", "1.1.0"), "production")
    await company.settle()
    gates = {each["name"]: each for each in (await company.status("Promotion", blocked))["gates"]}
    assert "--security-impact IMPACT" in gates["ReviewDebt"]["steps"][-1]["command"]

    review = "change review inc-1 --role cab --outcome Successful --summary Fixed"
    assert "state it with --security-impact" in await company.run("carl", review, exit_code=1)
    assert "says that this was never assessed" in await company.run("carl", f"{review} --yes")
    assert "Never assessed" in company.read("report", "change", "inc-1").stdout
    await company.run("cora", f"{review} --security-impact none --yes")
    assert "none (stated afterward, in the review by cora)" in company.read("report", "change", "inc-1").stdout


async def test_testers_are_not_asked_first_once_the_emergency_was_rolled_back(company: Company) -> None:
    fix = await company.build("payments", "1.0.1", type="Hotfix", basedOn={"name": "payments-1.0.0"})
    await company.run("jo", f"emergency deploy {fix} --env production --incident INC-1 --name inc-1 --timeout 0s")
    await company.approve("inc-1", "erin", role="ecab")
    await company.advance(minutes=5)
    assert (await company.status("Promotion", f"{fix}-system-test"))["nextSteps"][0]["action"] == "SignOff"

    await company.run("jo", "rollback payments --env production --reason Worse --yes")
    await company.advance(minutes=5)
    first, *others = (await company.status("Promotion", f"{fix}-system-test"))["nextSteps"]
    assert first == (await company.status("Release", fix))["nextSteps"][0]
    assert (first["insteadOf"], [(each["action"], "later" in each) for each in others]) == (fix, [("SignOff", False)])
