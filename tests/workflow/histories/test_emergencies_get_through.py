"""Under the generated rules, an emergency gets through whatever else waits, has failed, or cannot be planned yet."""

import pytest

from tests.workflow.company import live
from tests.workflow.fixes import NEW
from tests.workflow.histories.test_precedence import TRAIN, WAITS, emergency
from tests.workflow.reader import Reader
from tests.workflow.world import ROOT

PATCH = {"app": {"greeting": "1.0.0", "image": "registry.example/app@sha256:" + "b" * 64}}
STANDARD = {"type": "Standard", "standardChangeRef": {"name": "patch-upgrade"}}
HOTFIX = {"type": "Hotfix", "basedOn": {"name": "payments-1.0.0"}}


@pytest.fixture
async def company(tmp_path):
    return await live(tmp_path)


async def runs(company, environment):
    return (await company.running(environment))["app"]


async def approved_emergency(company, release, strategy="HelmRollback"):
    await company.emergency("inc", release, strategy)
    await company.promote(release, "production")
    await company.settle()
    await company.approve("inc", "erin", role="ecab")
    await company.advance(minutes=5)


@pytest.mark.parametrize("is_promoted", [False, True])
async def test_an_incident_that_is_too_small_for_an_emergency_is_led_to_a_normal_change(company, is_promoted):
    fix = await company.build("payments", "1.0.1", **HOTFIX)
    incident = {"id": "INC-1", "severity": "Sev3", "openedAt": "2027-01-04T08:00:00Z"}
    await company.ask("inc-1", fix, "HelmRollback", type="Emergency", incident=incident)
    if is_promoted:
        await company.promote(fix, "production")
    await company.settle()
    steps = (await company.status("Release", fix))["nextSteps"]
    commands = [each["command"] for each in steps if each["action"] != "SignOff" and not each.get("later")]
    assert commands == ["lockflight -n payments change cancel inc-1 --reason WHY"]
    await Reader(company, fix).follow()
    await company.advance(days=2)
    await Reader(company, fix).follow()
    await company.advance(days=2)
    assert await runs(company, "production") == "1.0.1"


async def test_an_emergency_passes_the_whole_queue_behind_a_closed_window(company):
    patch = await company.tested("1.0.2", values=PATCH)
    await company.ask("std", patch, "HelmRollback", **STANDARD)
    await company.accept(patch, "business")
    weekend = {"start": "2027-02-05T08:00:00Z", "end": "2027-02-08T16:00:00Z"}
    await company.ask("values", "payments-1.0.0", "HelmRollback", schedule=weekend)
    company.decide("ChangeRequest", "payments", "values", "carl", "cora", "chris")
    await company.until("2027-02-04", 23)
    await company.promote(patch, "production")
    await company.promote("payments-1.0.0", "production", name="again")
    await company.until("2027-02-06")
    assert await company.gate("again", "Concurrency") == "QueuedBehindPromotion"
    await approved_emergency(company, await company.build("payments", "1.0.3", **HOTFIX))
    assert await runs(company, "production") == "1.0.3"


@pytest.mark.parametrize("route", ["Emergency", "Standard"])
async def test_a_fix_passes_the_build_that_waits_for_the_test_of_a_candidate(company, route):
    await company.build("payments", "1.1.0")
    await company.until("2027-02-15", 18)
    later = await company.build("payments", "1.2.0")
    assert await company.gate(f"{later}-system-test", "Concurrency") == "QueuedBehindPromotion"
    await company.advance(minutes=5)
    if route == "Emergency":
        fix = await company.build("payments", "1.0.1", **HOTFIX)
        await approved_emergency(company, fix)
    else:
        fix = await company.build("payments", "1.0.1", values=PATCH)
        await company.ask("std", fix, "HelmRollback", **STANDARD)
        await company.promote(fix, "integration")
        await company.settle()
    await company.promote(fix, "system-test")
    await company.advance(minutes=5)
    assert await runs(company, "production" if route == "Emergency" else "system-test") == "1.0.1"


@pytest.mark.parametrize(("setting", "is_tested"), [({}, True), ({"testBeforeApproval": False}, False)])
async def test_an_emergency_that_cannot_be_approved_before_its_test_is_tested_first(company, setting, is_tested):
    company.cluster.configs["Secret", "payments", "db", "values.yaml"] = b"password: a-long-password"
    routes = company.cluster.raw("Environment", ROOT, "production")["spec"]["routes"] | setting
    await company.edit("Environment", "production", valuesFrom=[{"kind": "Secret", "name": "db"}], routes=routes)
    await company.settle()
    await company.approve_rules()
    await company.build("payments", "1.1.0")
    fix = await company.build("payments", "1.0.1", **HOTFIX)
    await company.emergency("inc", fix, "HelmRollback")
    for environment in ("integration", "system-test", "uat", "production"):
        await company.promote(fix, environment)
    await company.advance(minutes=5)
    assert await runs(company, "system-test") == ("1.0.1" if is_tested else "1.1.0")
    assert await runs(company, "production") == "1.0.0"
    if is_tested:
        await company.approve("inc", "erin", role="ecab")
        await company.advance(minutes=5)
        assert await runs(company, "production") == "1.0.1"


async def test_a_hotfix_rolls_forward_from_a_release_that_failed_in_production(company):
    await company.edit("Environment", "production", exit={"verification": [{"name": "smoke", "helmTest": {}}]})
    await company.settle()
    await company.approve_rules()
    release = await company.tested("1.1.0", irreversible=["app"])
    await company.until("2027-02-17")
    await company.accept(release, "business")
    promotion = await company.approved("chg-2", release, "Manual")
    company.decide("ChangeRequest", "payments", "chg-2", "chris")
    await company.build("payments", "1.2.0")
    await company.until("2027-02-22")
    company.helm.fail_test("payments-app")
    await company.until("2027-02-23")
    assert await company.phase(promotion) == "Failed"
    company.helm.pass_test("payments-app")
    fix = await company.build("payments", "1.1.1", type="Hotfix", basedOn={"name": release})
    await approved_emergency(company, fix, "Manual")
    await company.promote(fix, "system-test")
    await company.advance(minutes=5)
    assert await runs(company, "production") == "1.1.1"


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
    deployment_records = {each["name"]: each for each in (await company.status("Release", fix))["environments"]}
    assert deployment_records["system-test"]["warnings"] == [
        "web-1.0.0 requires payments >=1.1, but runs beside 1.0.1 in system-test"
    ]


async def test_an_emergency_that_can_be_approved_only_after_its_tests_gets_them(company):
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
    assert await runs(company, "production") == "1.0.1"
