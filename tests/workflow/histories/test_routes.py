"""Standard changes, hotfixes, emergencies, rollbacks, and new values reach production between the trains."""

import pytest

from tests.workflow.company import beginning, live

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


async def test_one_rollback_is_one_failed_use_of_a_pattern(company):
    await patch_waits_for_its_window(company)
    await company.until("2027-02-02", 11)
    await company.promote(
        "payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "std"}
    )
    await company.advance(minutes=5)
    assert await runs(company, "production") == "1.0.0"
    uses = company.cluster.raw("StandardChange", "lockflight-system", "patch-upgrade")["status"]["uses"]
    assert [use["outcome"] for use in uses] == ["Failed"]


@pytest.mark.parametrize(
    ("version", "spec"), [("1.1.0", {}), ("1.0.1", {"hold": {"reason": "no"}}), ("1.0.1", {"cancel": {"reason": "no"}})]
)
async def test_a_standard_change_that_cannot_be_used_opens_no_route(company, version, spec):
    release = await company.tested(version, values=PATCH)
    await company.ask("std", release, "HelmRollback", **STANDARD, **spec)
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
    release = await patch_waits_for_its_window(company)
    assert (await company.status("Release", release))["route"]["kind"] == "Standard"


async def test_a_rollback_three_days_later_waits_for_neither_a_lead_time_nor_a_train(company):
    release = await company.tested("1.1.0")
    await company.until("2027-02-17")
    await company.accept(release, "business")
    await company.approved("chg-2", release, "HelmRollback")
    await company.until("2027-02-23")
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


async def test_a_config_release_is_tested_behind_the_next_build_once_its_change_is_approved(company):
    await company.build("payments", "1.1.0-rc.1")
    release = await company.release("1.0.0+cfg.1", name="cfg", type="Config", basedOn={"name": "payments-1.0.0"})
    await company.ask("chg-2", release, "HelmRollback")
    await company.promote(release, "integration", name="first")
    await company.promote(release, "system-test", name="second")
    await company.settle()
    assert await company.gate("first", "Version") == "RouteNotPermitted"
    company.decide("ChangeRequest", "payments", "chg-2", "carl", "cora")
    await company.advance(minutes=5)
    assert await runs(company, "system-test") == "1.0.0_cfg.1"
    assert (await company.status("Promotion", "first"))["route"]["displaces"] == "payments-1.1.0-rc.1"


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


async def test_what_the_next_train_requires_does_not_stop_an_emergency_in_system_test(company):
    await company.create_target_namespace("integration", "Integration", "web")
    await company.create_target_namespace("system-test", "SystemTest", "web")
    await company.build("payments", "1.1.0")
    await company.build("web", "1.0.0", requires=[{"application": "payments", "version": ">=1.1"}])
    fix = await company.build("payments", "1.0.1", **HOTFIX)
    await approved_emergency(company, fix)
    await company.promote(fix, "system-test")
    await company.advance(minutes=5)
    assert await runs(company, "production") == "1.0.1"
    passages = {each["name"]: each for each in (await company.status("Release", fix))["environments"]}
    assert passages["system-test"]["warnings"] == [
        "web-1.0.0 requires payments >=1.1, but runs beside 1.0.1 in system-test"
    ]


async def test_a_hotfix_that_is_tested_on_a_migrated_schema_says_so(company):
    await company.tested("1.1.0", irreversible=["app"])
    await company.until("2027-02-16")
    fix = await company.build("payments", "1.0.1", **HOTFIX)
    await company.approved("hotfix", fix, "HelmRollback", hotfix={"defect": "PAY-1"})
    await company.promote(fix, "system-test")
    await company.settle()
    await company.sign_off(f"{fix}-system-test", "quinn", "qa")
    await company.promote(fix, "uat")
    await company.settle()
    assert await runs(company, "uat") == "1.0.1"
    (warning,) = (await company.status("Promotion", f"{fix}-uat"))["route"]["warnings"]
    assert "uat has had 1.1.0, which cannot be rolled back" in warning


async def test_the_next_build_waits_until_a_hotfix_is_signed_off(company):
    fix = await company.build("payments", "1.0.1", **HOTFIX)
    await company.approved("hotfix", fix, "HelmRollback", hotfix={"defect": "PAY-1"})
    await company.build("payments", "1.1.0")
    assert await runs(company, "system-test") == "1.0.1"
    await company.sign_off(f"{fix}-system-test", "quinn", "qa")
    await company.settle()
    assert await runs(company, "system-test") == "1.1.0"


async def test_an_emergency_does_not_queue_behind_a_standard_change_that_waits_for_its_window(company):
    patch = await patch_waits_for_its_window(company)
    await company.until("2027-02-03")
    assert await company.gate(f"{patch}-production", "ChangeWindow") == "WindowClosed"
    await approved_emergency(company, await company.build("payments", "1.0.2", **HOTFIX))
    assert await runs(company, "production") == "1.0.2"


async def test_a_backed_out_hotfix_owes_no_merge(company):
    fix = await company.build("payments", "1.0.1", **HOTFIX)
    await approved_emergency(company, fix)
    assert await runs(company, "production") == "1.0.1"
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
