"""Standard changes, hotfixes, emergencies, rollbacks, and new values reach production between the trains."""

import pytest

from tests.workflow.company import beginning, live
from tests.workflow.fixes import candidate_is_live, emergency_is_live

PATCH = {"app": {"greeting": "1.0.0", "image": "registry.example/app@sha256:" + "b" * 64}}
STANDARD = {"type": "Standard", "standardChangeRef": {"name": "patch-upgrade"}}
HOTFIX = {"type": "Hotfix", "basedOn": {"name": "payments-1.0.0"}}


@pytest.fixture
async def company(tmp_path):
    return await live(tmp_path)


async def runs(company, environment):
    return (await company.running(environment))["app"]


@beginning
async def patch_waits_for_its_window(company):
    """A standard change on Monday, February 1, which has soaked on Tuesday at ten."""
    release = await company.tested("1.0.1", values=PATCH)
    await company.ask("std", release, "HelmRollback", **STANDARD)
    assert await runs(company, "uat") == "1.0.1"
    await company.accept(release, "business")
    await company.promote(release, "production")
    await company.settle()
    return release


async def approved_emergency(company, release, name="inc"):
    await company.emergency(name, release, "HelmRollback")
    await company.promote(release, "production")
    await company.settle()
    await company.approve(name, "erin", role="ecab")
    await company.advance(minutes=5)


async def test_a_standard_change_is_live_the_next_day(company):
    release = await patch_waits_for_its_window(company)
    assert await runs(company, "production") == "1.0.0"
    await company.until("2027-02-02", 11)
    assert await runs(company, "production") == "1.0.1"
    await company.until("2027-02-10")
    route = (await company.status("Release", release))["route"]
    assert (route["kind"], route["change"]) == ("Standard", "std")


async def test_a_back_out_is_recorded_as_a_rollback_and_as_one_failed_use_of_the_pattern(company):
    await patch_waits_for_its_window(company)
    await company.until("2027-02-02", 11)
    await company.promote(
        "payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "std"}
    )
    await company.advance(minutes=5)
    assert await runs(company, "production") == "1.0.0"
    status = await company.status("Promotion", "back")
    assert (status["phase"], status["route"]["kind"]) == ("Succeeded", "Rollback")
    uses = company.cluster.raw("StandardChange", "lockflight-system", "patch-upgrade")["status"]["uses"]
    assert [use["outcome"] for use in uses] == ["Failed"]


async def test_a_standard_change_that_exceeds_its_pattern_opens_no_route(company):
    release = await company.tested("1.1.0", values=PATCH)
    await company.ask("std", release, "HelmRollback", **STANDARD)
    assert await company.gate(f"{release}-uat", "Cadence") == "TrainNotDue"
    assert (await company.status("Release", release)).get("route", {}).get("kind") != "Standard"


async def test_a_team_cannot_enable_a_route_that_the_baseline_lacks(company):
    await company.edit_rule("Environment", "production", routes={})
    await company.edit("Environment", "production", routes={"enabled": ["Standard"]})
    await company.settle()
    await company.approve_rules()
    release = await company.tested("1.0.1", values=PATCH)
    await company.ask("std", release, "HelmRollback", **STANDARD)
    assert await company.gate(f"{release}-uat", "Cadence") == "TrainNotDue"


async def test_a_team_that_only_asks_for_more_approvals_keeps_the_routes_of_the_baseline(company):
    await company.edit("Environment", "production", routes={"replacementApprovals": [{"role": "cab", "count": 2}]})
    await company.settle()
    await company.approve_rules()
    release = await company.tested("1.0.1", values=PATCH)
    await company.ask("std", release, "HelmRollback", **STANDARD)
    assert await runs(company, "uat") == "1.0.1"
    assert (await company.status("Release", release))["route"]["kind"] == "Standard"


async def test_a_rollback_three_days_later_waits_for_neither_a_lead_time_nor_a_train(company):
    await candidate_is_live(company)
    await company.until("2027-02-26")
    await company.promote("payments-1.0.0", "production", name="downgrade")
    await company.settle()
    assert "--env production --rollback" in str((await company.status("Promotion", "downgrade"))["gates"])
    await company.ask("chg-3", "payments-1.0.0", "Manual")
    company.decide("ChangeRequest", "payments", "chg-3", "carl", "cora", "chris")
    change = {"name": "chg-3"}
    await company.promote("payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef=change)
    await company.advance(minutes=5)
    assert await runs(company, "production") == "1.0.0"


async def test_new_values_for_what_runs_need_a_change_but_no_train(company):
    await company.edit("Environment", "production", values={"replicas": 3})
    await company.settle()
    await company.approve_rules()
    await company.ask("chg-2", "payments-1.0.0", "HelmRollback")
    await company.promote("payments-1.0.0", "production", name="again")
    await company.until("2027-02-04", 11)
    assert await company.phase("again") == "Waiting"
    company.decide("ChangeRequest", "payments", "chg-2", "carl", "cora")
    await company.settle()
    assert await company.phase("again") == "Succeeded"


async def test_a_backed_out_hotfix_owes_no_merge(company):
    fix = await emergency_is_live(company)
    await company.promote(
        "payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "inc"}
    )
    await company.advance(minutes=5)
    await company.until("2027-02-10")
    conditions = {each["type"]: each["reason"] for each in (await company.status("Release", fix))["conditions"]}
    assert conditions["BackMerged"] == "HotfixBackedOut"


async def test_new_values_for_an_emergency_settle_no_debt_of_the_one_before(company):
    await approved_emergency(company, await company.build("payments", "1.0.1"))
    second = await company.build("payments", "1.0.2")
    await approved_emergency(company, second, "inc-2")
    await company.sign_off(f"{second}-system-test", "quinn", "qa")
    await company.ask("values", second, "HelmRollback")
    company.decide("ChangeRequest", "payments", "values", "carl", "cora", "chris")
    await company.promote(second, "production", name="again")
    await company.until("2027-02-04", 12)
    assert await company.phase("again") == "Succeeded"
    debts = (await company.status("ChangeRequest", "inc"))["debts"]
    assert [debt.get("settledBy") for debt in debts if debt["gate"] == "Order"] == [None]


async def test_new_values_do_not_settle_what_an_emergency_owes(company):
    fix = await emergency_is_live(company)
    await company.sign_off(f"{fix}-system-test", "quinn", "qa")
    await company.settle()
    owed = (await company.status("ChangeRequest", "inc"))["debts"]
    await company.ask("values", fix, "HelmRollback")
    company.decide("ChangeRequest", "payments", "values", "carl", "cora", "chris")
    await company.promote(fix, "production", name="again", changeRequestRef={"name": "values"})
    await company.until("2027-02-04", 11)
    assert await company.phase("again") == "Succeeded"
    debts = (await company.status("ChangeRequest", "inc"))["debts"]
    assert [each | {"howToSettle": ""} for each in debts] == [each | {"howToSettle": ""} for each in owed]


async def test_the_change_of_a_train_covers_its_rollback_until_a_day_after_the_train(company):
    await candidate_is_live(company)
    await company.until("2027-02-26", 8)
    later = await company.copy()
    await company.run("jo", "rollback payments --env production")
    assert await company.running("production") == {"app": "1.0.0"}
    await later.until("2027-02-26", 9)
    assert "requires a change" in await later.run("jo", "rollback payments --env production", exit_code=1)


async def small_change(company, number, **values):
    """A Config release of 1.0.0, and what raising its standard change prints."""
    release = await company.release(
        f"1.0.0+cfg.{number}",
        name=f"payments-cfg-{number}",
        type="Config",
        basedOn={"name": "payments-1.0.0"},
        values={"app": {"greeting": "1.0.0", **values}},
    )
    return release, await company.run("jo", f"change new --release {release} --env production --standard small-config")


async def test_a_small_configuration_change_covers_only_the_listed_values(company):
    _, printed = await small_change(company, 1, debug=True)
    assert "does not cover values /debug" in printed
